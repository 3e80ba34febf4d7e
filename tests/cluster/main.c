/* cluster-sim: plays scripts on a simulated cluster, each in a process and a folder of its own, and shrinks those that fail. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "tests/cluster/machine/os.h"
#include "tests/cluster/pairs.h"
#include "tests/cluster/script.h"

enum { SCRIPT_BYTES_MAX = 16 << 20, CPU_S_MAX = 900 };

struct options {
    const char *models, *ignore;
    int64_t seed, seeds;
    double minutes;
    bool script, log, no_shrink, pairs;
};

/* clang-format off */
#define AT(field) offsetof(struct options, field)
static const struct opts_entry entries[] = {
    {"seed", 0, OPTS_INT, AT(seed), "1", 0, 1e15, NULL, "N", "The first seed"},
    {"seeds", 0, OPTS_INT, AT(seeds), "1", 1, 1e9, NULL, "N", "How many seeds to play"},
    {"minutes", 0, OPTS_REAL, AT(minutes), "4", 0, 1440, NULL, "N", "Cluster time in which a script has steps"},
    {"script", 0, OPTS_FLAG, AT(script), NULL, 0, 0, NULL, NULL, "Print the seeds' scripts, and play nothing"},
    {"log", 0, OPTS_FLAG, AT(log), NULL, 0, 0, NULL, NULL, "Print all programs' logs and commands' output; implies --no-shrink"},
    {"no-shrink", 0, OPTS_FLAG, AT(no_shrink), NULL, 0, 0, NULL, NULL, "Only name the promise that a seed breaks"},
    {"pairs", 0, OPTS_FLAG, AT(pairs), NULL, 0, 0, NULL, NULL, "Fail if a required pair of states is never reached"},
    {"ignore", 0, OPTS_TEXT, AT(ignore), NULL, 0, 0, NULL, "PROMISE,…", "Play on when these break, to look behind a known fault"},
    {"models", 0, OPTS_TEXT, AT(models), NULL, 0, 0, NULL, "FOLDER", "The tiny models, which chaos/simulate writes"},
};
/* clang-format on */

static const struct opts opts = {.usage = "chaos/simulate [options] [SCRIPT…]",
                                 .summary = "Runs a whole cluster on virtual time, and checks its promises.",
                                 .examples = "  chaos/simulate --seed 5000 --seeds 100\n"
                                             "  chaos/simulate --log tests/cluster/scripts/drain_confined.txt",
                                 .entries = entries,
                                 .entries_count = COUNT_OF(entries),
                                 .positional_max = 1000};

static struct options options;
struct verdict *verdict;

/* Simulated processes leave their memory. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "detect_leaks=0";
}

bool verdict_ignores(const char *promise)
{
    return options.ignore != NULL && strstr(options.ignore, promise) != NULL;
}

void verdict_break(const char *promise, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(verdict->detail, sizeof(verdict->detail), format, args);
    va_end(args);
    snprintf(verdict->promise, sizeof(verdict->promise), "%s", promise);
    verdict->end_us = os.now_us;
    os.current = NULL;
    _exit(0);
}

static struct verdict play(const struct script *script, uint64_t seed)
{
    char folder[64];
    int status;
    snprintf(folder, sizeof(folder), "%s/cluster-sim-XXXXXX", access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    *verdict = (struct verdict){0};
    CHECK(mkdtemp(folder) != NULL && fflush(NULL) == 0);
    const pid_t child = fork();
    if (child == 0) {
        CHECK(chdir(folder) == 0 && clearenv() == 0 && freopen("/dev/null", "r", stdin) != NULL);
        CHECK(setenv("HOME", folder, 1) == 0 && setenv("SHOAL_DIR", "cluster", 1) == 0);
        (void)setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_S_MAX, CPU_S_MAX});
        os.is_loud = options.log;
        script_play(script, seed, options.models);
        _exit(0);
    }
    CHECK(child > 0 && waitpid(child, &status, 0) == child && file_remove_tree(folder, NULL) == STATUS_OK);
    if (status != 0) {
        *verdict = (struct verdict){.promise = "alive", .detail = "a program crashed or hangs"};
    }
    return *verdict;
}

/* Drops runs of steps, ever shorter ones, for as long as the same promise breaks. */
static struct verdict shrink(struct script *script, uint64_t seed, struct verdict broken)
{
    for (size_t run = MAX_OF(script->steps.count / 4, (size_t)1); run > 0; run /= 2) {
        for (size_t end = script->steps.count; end > 0; end -= MIN_OF(run, end)) {
            struct script shorter = {0};
            for (size_t i = 0; i < script->steps.count; i++) {
                if (i >= end || i + run < end) {
                    *ARRAY_PUSH(&shorter.steps) = script->steps.items[i];
                }
            }
            const struct verdict again = play(&shorter, seed);
            if (strcmp(again.promise, broken.promise) == 0) {
                *script = shorter;
                broken = again;
            }
        }
        fprintf(stderr, "shrinking: %zu steps\n", script->steps.count);
    }
    return broken;
}

static void print_script(const struct script *script)
{
    for (size_t i = 0; i < script->steps.count; i++) {
        puts(script->steps.items[i]);
    }
}

static struct script read_script(const char *path)
{
    struct script script = {0};
    struct error error;
    struct buf text;
    buf_init(&text, SCRIPT_BYTES_MAX);
    if (file_read(path, SCRIPT_BYTES_MAX, &text, &error) != STATUS_OK) {
        fprintf(stderr, "%s\n", error.text);
        exit(2);
    }
    for (char *rest = mem_strdup(buf_text(&text)), *line; (line = strsep(&rest, "\r\n")) != NULL;) {
        line[strcspn(line, "#")] = '\0';
        if (line[strspn(line, " ")] != '\0') {
            *ARRAY_PUSH(&script.steps) = line;
        }
    }
    return script;
}

static double percent_of(const struct verdict *result, enum verdict_excuse excuse)
{
    uint64_t all = 0;
    for (size_t i = 0; i < VERDICT_EXCUSES; i++) {
        all += result->requests[i];
    }
    return all > 0 ? 100 * (double)result->requests[excuse] / (double)all : 100 * (excuse == VERDICT_STRICT);
}

static void print_excuses(const struct verdict *sum)
{
    static const char *const names[VERDICT_EXCUSES] = {[VERDICT_ROUTER] = "lost router",
                                                       [VERDICT_CHANGE] = "changed access",
                                                       [VERDICT_NO_ENGINE] = "no engine",
                                                       [VERDICT_OVERLOAD] = "overload",
                                                       [VERDICT_LEASE] = "withheld lease"};
    printf("%.1f %% of requests judged strictly", percent_of(sum, VERDICT_STRICT));
    for (enum verdict_excuse excuse = VERDICT_ROUTER; excuse < VERDICT_EXCUSES; excuse++) {
        printf("%s %s %.1f %%", excuse == VERDICT_ROUTER ? "; excuses:" : ",", names[excuse], percent_of(sum, excuse));
    }
    printf("\n");
}

/* `path` NULL: the seed's own script. */
static bool holds(const char *path, uint64_t seed, struct verdict *sum)
{
    struct script script = path != NULL ? read_script(path) : script_generate(seed, (uint64_t)(options.minutes * 60));
    struct verdict result = play(&script, seed);
    sum->end_us += result.end_us;
    sum->answers += result.answers;
    for (size_t i = 0; i < VERDICT_EXCUSES; i++) {
        sum->requests[i] += result.requests[i];
    }
    for (size_t i = 0; i < VERDICT_STATES_MAX; i++) {
        sum->pairs[i] |= result.pairs[i];
    }
    printf("%s%sseed %" PRIu64 ": ", path != NULL ? basename(path) : "", path != NULL ? ", " : "", seed);
    if (result.promise[0] == '\0') {
        printf("held; %" PRIu64 " answers, %.0f %% strict, history %016" PRIx64 "\n", result.answers,
               percent_of(&result, VERDICT_STRICT), result.fingerprint);
        return true;
    }
    printf("BROKEN '%s' at %" PRIu64 " s: %s\n", result.promise, result.end_us / OS_SECOND, result.detail);
    if (!options.no_shrink && !options.log) {
        result = shrink(&script, seed, result);
        printf("# chaos/simulate --seed %" PRIu64 " --log FILE\n# %.*s\n", seed, (int)strcspn(result.detail, "\n"),
               result.detail);
        print_script(&script);
    }
    return false;
}

int main(int argc, char **argv)
{
    char **paths;
    size_t paths_count, played = 0, broken = 0;
    int exit_code;
    struct verdict sum = {0};
    if (!opts_take(&opts, "cluster-sim", argc, argv, &options, &paths, &paths_count, &exit_code)) {
        return exit_code;
    }
    if (options.script) {
        for (int64_t seed = options.seed; seed < options.seed + options.seeds; seed++) {
            const struct script script = script_generate((uint64_t)seed, (uint64_t)(options.minutes * 60));
            print_script(&script);
        }
        return 0;
    }
    if (options.models == NULL || (options.models = realpath(options.models, NULL)) == NULL) {
        fprintf(stderr, "cluster-sim: --models must name a folder; chaos/simulate writes one\n");
        return 2;
    }
    verdict = mmap(NULL, sizeof(*verdict), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(verdict != MAP_FAILED);
    for (int64_t seed = options.seed; seed < options.seed + options.seeds; seed++) {
        for (size_t i = 0; i < MAX_OF(paths_count, (size_t)1); i++, played++) {
            broken += !holds(paths_count > 0 ? paths[i] : NULL, (uint64_t)seed, &sum);
        }
    }
    printf("%zu of %zu histories held: %.1f hours of cluster time, %" PRIu64 " answers\n", played - broken, played,
           (double)sum.end_us / 3.6e9, sum.answers);
    print_excuses(&sum);
    return (options.pairs && !pairs_report(sum.pairs)) || broken > 0;
}
