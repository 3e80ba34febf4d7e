/* cli/selftest/selftest: `shoal selftest`: tries an engine and a model in a temporary cluster, and writes an archive of it.
 *
 * The checks run in a child, and leave their results in shared memory. So whatever hangs or crashes there, this process keeps the
 * time limit, writes the archive and ends the cluster. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "base/os/gpu_vendor.h"
#include "base/os/progress.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/table.h"
#include "cli/inspect/debug.h"
#include "cli/selftest/checks.h"
#include "cli/up/ending.h"
#include "proto/settings.h"
#include "worker/kinds/policy.h"

enum { PATH_BYTES = 4096, LINE_BYTES = 512, DEBUG_MS = 5000, END_S = 60, PAUSE_US = 100000, OWN_ENTRIES = 3 };
enum { CONFIG_BYTES_MAX = 1 << 20 };

struct selftest_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *out, *model, *engine, *device, *nodes, *layout, *context, *url, *served_name;
    struct opts_list arguments, variables, paths, allows, key_files;
};

/* The child's until it has ended, but for `done`. */
struct results {
    atomic_size_t done;
    struct error found[CHECKS];
    uint64_t took_us[CHECKS];
};

/* clang-format off */
#define ENTRY(name, letter, kind, field, otherwise, choices, value, help) \
    {name, letter, OPTS_##kind, offsetof(struct selftest_options, field), otherwise, 0, 0, choices, value, help}
/* All but the last OWN_ENTRIES go to `shoal up`. */
static const struct opts_entry entries[] = {
    ENTRY("model", 'm', TEXT, model, NULL, NULL, "MODEL", "A chat model, as for shoal up (default: the demo model)"),
    ENTRY("engine", 0, TEXT, engine, "shoal", SETTING_FILE_ENGINES, "KIND", "Inference server that runs it, such as vllm"),
    ENTRY("device", 0, TEXT, device, "cpu", GPU_DEVICE_WORDS, "WHAT", "Compute device: cpu, cuda, cuda-fast or rocm"),
    ENTRY("nodes", 0, TEXT, nodes, "1", NULL, "N", "Nodes, each with a replica and its own GPUs; with 2, a stream must fail over"),
    ENTRY("layout", 0, TEXT, layout, NULL, NULL, "tp=N,pp=N,dp=N", "Ranks and stages of a replica"),
    ENTRY("context", 0, TEXT, context, NULL, NULL, "N", "Maximum context length, of 1024 tokens or more (default: the model's own)"),
    ENTRY("url", 0, TEXT, url, NULL, NULL, "URL", "Running server to test instead; it gets load, but is never killed or put to sleep"),
    ENTRY("served-name", 0, TEXT, served_name, NULL, NULL, "NAME", "The model's name in that server, if it has several"),
    ENTRY("engine-key-file", 0, LIST, key_files, NULL, NULL, "ADDRESS=FILE", "File with the API key of the server at that host"),
    ENTRY("engine-arg", 0, LIST, arguments, NULL, NULL, "ARG", "Argument for the server, such as --max-num-seqs=64"),
    ENTRY("engine-env", 0, LIST, variables, NULL, NULL, "NAME=VALUE", "Environment variable for the server"),
    ENTRY("engine-path", 0, LIST, paths, NULL, NULL, "KIND=PROGRAM", "The server's program (default: found on PATH)"),
    ENTRY("engine-allow", 0, LIST, allows, NULL, NULL, "KIND=FLAG", "Allow a further flag or variable, such as vllm=--trust-remote-code"),
    ENTRY("out", 0, TEXT, out, NULL, NULL, "FILE", "The archive, which must be new (default: shoal-selftest-TIME.tar.gz)"),
    MANAGE_TIMEOUT("1800", "Time limit of the download and all checks"),
    MANAGE_YES,
};
/* clang-format on */

static struct opts_rest rest;
static volatile sig_atomic_t is_interrupted;

static void interrupt(int number)
{
    (void)number;
    is_interrupted = 1;
}

/* With NULL after the last, for mem_free. The cluster has one tenant, which may share a cache with itself. */
static const char **words_of_up(const struct selftest_options *options, const char *dir)
{
    static char flags[COUNT_OF(entries)][32];
    const char *const first[] = {"shoal", "up", "--coordinators=1", "--timeout=3600", "--dir", dir};
    ARRAY(const char *) words = {0};
    for (size_t i = 0; i < COUNT_OF(first); i++) {
        *ARRAY_PUSH(&words) = first[i];
    }
    if (strcmp(options->engine, "llama.cpp") == 0) {
        *ARRAY_PUSH(&words) = "--shared-cache=on";
    }
    for (const struct opts_entry *entry = entries; entry < entries + COUNT_OF(entries) - OWN_ENTRIES; entry++) {
        const void *field = (const char *)options + entry->offset;
        const char *const *values = field; /* a list begins with its items */
        const size_t count = entry->kind == OPTS_LIST ? ((const struct opts_list *)field)->count : values[0] != NULL;
        (void)snprintf(flags[entry - entries], sizeof(flags[0]), "--%s", entry->name);
        for (size_t i = 0; i < count; i++) {
            *ARRAY_PUSH(&words) = flags[entry - entries];
            *ARRAY_PUSH(&words) = values[i];
        }
    }
    for (size_t i = 0; rest.count > 0 && i <= rest.count; i++) {
        *ARRAY_PUSH(&words) = i == 0 ? "--" : rest.words[i - 1];
    }
    *ARRAY_PUSH(&words) = NULL;
    return words.items;
}

/* A pipe is left for `shoal up`, since it can be read only once. */
static void learn_file(struct secrets *secrets, const struct kind *kind, const char *path)
{
    struct stat about;
    struct buf text;
    buf_init(&text, CONFIG_BYTES_MAX);
    if (stat(path, &about) == 0 && S_ISREG(about.st_mode) &&
        input_read(path, CONFIG_BYTES_MAX, &text, &(struct error){0}) == STATUS_OK) {
        secrets_learn_file(secrets, kind, buf_bytes(&text));
    }
    buf_free(&text);
}

static struct secrets secrets_of(const struct selftest_options *options, const char *server_key)
{
    struct secrets secrets = {0};
    struct flags_flag flag;
    ARRAY(struct proto_argument) words = {0};
    const struct kind *kind = kind_find(bytes_of_text(options->engine));
    kind = kind != NULL ? kind : kind_at(0); /* our own engine refuses arguments, but the command is logged first */
    secrets_learn_key(&secrets, bytes_of_text(server_key != NULL ? server_key : ""));
    secrets_learn_environment(&secrets, environ);
    for (size_t i = 0; i < options->variables.count; i++) {
        secrets_learn_variable(&secrets, options->variables.items[i]);
    }
    for (size_t i = 0, own = options->arguments.count; i < own + rest.count; i++) {
        ARRAY_PUSH(&words)->name = bytes_of_text(i < own ? options->arguments.items[i] : rest.words[i - own]);
    }
    for (size_t at = 0; flags_next(kind, words.items, words.count, &at, &flag);) {
        secrets_learn_flag(&secrets, kind, &flag);
        if (flag.row != NULL && flag.row->fate == FLAGS_FILE) {
            learn_file(&secrets, kind, (const char *)flag.value.data);
        }
    }
    ARRAY_FREE(&words);
    return secrets;
}

/* People paste what the terminal shows, too. */
static void hide(const struct secrets *secrets, char *text, size_t size)
{
    struct buf clean;
    buf_init(&clean, size * sizeof(REDACTED));
    secrets_hide(secrets, bytes_of_text(text), false, &clean);
    (void)bytes_to_text(text, size, buf_bytes(&clean));
    buf_free(&clean);
}

static _Noreturn void run_checks(struct trial *trial, int log, struct results *results)
{
    CHECK(setsid() > 0 && dup2(log, STDOUT_FILENO) >= 0 && dup2(log, STDERR_FILENO) >= 0);
    for (size_t i = 0; i < CHECKS && results->found[0].status == STATUS_OK; i++) {
        const uint64_t begin_us = clock_mono_us();
        (void)fprintf(stderr, "== %s\n", checks[i].name);
        results->found[i].status = checks[i].run(trial, &results->found[i]);
        results->took_us[i] = clock_mono_us() - begin_us;
        results->done++;
    }
    _exit(EXIT_OK);
}

static const char *last_line(int log, const struct secrets *secrets, char out[LINE_BYTES])
{
    const ssize_t length = pread(log, out, LINE_BYTES, MAX_OF(lseek(log, 0, SEEK_END) - LINE_BYTES, (off_t)0));
    out[length > 0 ? length - 1 : 0] = '\0';
    hide(secrets, out, LINE_BYTES);
    char *line = strrchr(out, '\n');
    if (line == NULL) { /* it could begin in the middle of a secret */
        return "";
    }
    line++;
    terminal_clean_line(line);
    return line[0] != '$' ? line : "";
}

/* Afterwards every check has a result. */
static void watch_checks(struct trial *trial, int log, double limit_s, const struct secrets *secrets,
                         struct results *results)
{
    struct progress_line line = {0};
    siginfo_t ended = {0};
    const char *why = "the check has crashed: see selftest.log";
    const uint64_t begin_us = clock_mono_us();
    const pid_t child = fork();
    if (child == 0) {
        run_checks(trial, log, results);
    }
    progress_line_begin(&line, begin_us);
    while (child > 0 && waitid(P_PID, (id_t)child, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 && ended.si_pid == 0) {
        const double passed_s = (double)(clock_mono_us() - begin_us) / 1e6;
        const size_t at = results->done;
        if (is_interrupted || passed_s > limit_s) {
            why = is_interrupted ? "it was interrupted" : "the time limit has passed; --timeout raises it";
            break;
        }
        if (at < CHECKS && progress_line_take_turn(&line, clock_mono_us())) {
            progress_line_show(&line, "%.0f s, check %zu of %d: %s  %s", passed_s, at + 1, CHECKS, checks[at].name,
                               at == 0 ? last_line(log, secrets, (char[LINE_BYTES]){0}) : "");
        }
        (void)usleep(PAUSE_US);
    }
    progress_line_erase(&line);
    if (child > 0) {
        (void)kill(child, SIGKILL);
        (void)kill(-child, SIGKILL); /* the command that it runs */
        (void)waitpid(child, NULL, 0);
    }
    for (size_t i = results->done; i < CHECKS; i++) {
        const bool was_running = i == results->done && (ended.si_code != CLD_EXITED || ended.si_status != EXIT_OK);
        (void)error_set(&results->found[i], was_running ? STATUS_TIMEOUT : STATUS_UNSUPPORTED, "%s",
                        was_running ? why : "it was not reached");
    }
    for (size_t i = 0; i < CHECKS; i++) {
        hide(secrets, results->found[i].text, sizeof(results->found[i].text));
    }
}

/* Returns how many have failed. */
static size_t report(const struct results *results, FILE *to)
{
    struct utsname host = {0};
    struct table *table = table_headed("CHECK|RESULT|#TIME|DETAIL");
    size_t failed = 0;
    for (size_t i = 0; i < CHECKS; i++) {
        const struct error *found = &results->found[i];
        const char *result = found->status == STATUS_OK ? "ok" : "skipped";
        if (found->status != STATUS_OK && found->status != STATUS_UNSUPPORTED) {
            result = "FAILED";
            failed++;
        }
        TABLE_ROW(table, checks[i].name, result,
                  i < results->done ? table_cell(table, "%.0f s", (double)results->took_us[i] / 1e6) : "-",
                  found->text);
    }
    (void)uname(&host);
    (void)fprintf(to, "shoal " SHOAL_VERSION " on %s %s, %s\n", host.sysname, host.release, host.machine);
    table_print(table, to);
    (void)fflush(to);
    table_free(table);
    return failed;
}

static enum status test_in(const char *folder, const struct selftest_options *options, const char *server_key,
                           struct error *error)
{
    char dir[PATH_BYTES + 16], path[PATH_BYTES + 16];
    (void)snprintf(dir, sizeof(dir), "%s/cluster", folder);
    (void)snprintf(path, sizeof(path), "%s/selftest.log", folder);
    FILE *log = fopen(path, "a+e");
    if (log == NULL) {
        return error_set_errno(error, STATUS_IO, errno, "can't create %s", path);
    }
    struct results *results = mmap(NULL, sizeof(*results), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(results != MAP_FAILED && crypto_init() == STATUS_OK);
    struct trial trial = {.dir = dir,
                          .up = words_of_up(options, dir),
                          .engine = options->engine,
                          .url = options->url,
                          .served_name = options->served_name,
                          .server_key = server_key,
                          .has_gpu = strcmp(options->device, "cpu") != 0};
    struct secrets secrets = secrets_of(options, server_key);
    watch_checks(&trial, fileno(log), options->manage.timeout_s, &secrets, results);
    const size_t failed = report(results, stdout);
    (void)report(results, log);
    (void)fclose(log);

    struct debug_config debug = {.dir = dir,
                                 .path = options->out,
                                 .timeout_ms = DEBUG_MS,
                                 .rules = {.keeps_output = true, .secrets = secrets},
                                 .folder = folder,
                                 .pattern = "{selftest,cluster/*/*,cluster/*/jobs/*/engine}.log"};
    enum status status = debug_write(&debug, error);
    secrets_free(&secrets);
    mem_free((void *)trial.up);
    struct error ending;
    if (ending_run(dir, END_S, &(struct ending_found){0}, &ending) != STATUS_OK ||
        file_remove_tree(folder, &ending) != STATUS_OK) {
        status = error_set(error, STATUS_IO, "the cluster in %s is left: %s", dir, ending.text);
    }
    if (status == STATUS_OK && failed > 0) {
        return error_set(error, STATUS_IO, "%zu of %d checks failed; a bug report needs only the archive", failed,
                         CHECKS);
    }
    return status;
}

static enum status test(const struct selftest_options *options, struct buf *key, struct error *error)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
    char question[PATH_BYTES], folder[PATH_BYTES], secret[PATH_BYTES];
    const char *key_file = options->url != NULL ? policy_key_file(&options->key_files, options->url) : NULL;
    enum status status = debug_check_path(options->out, error);
    if (status == STATUS_OK && key_file != NULL) {
        status = input_read(key_file, PATH_BYTES, key, error);
    }
    if (status == STATUS_OK && options->url != NULL) {
        (void)snprintf(question, sizeof(question),
                       "%s will get about 200 requests, 8 at a time, which may slow its other clients.", options->url);
        status = manage_confirm(&(struct manage){.options = &options->manage}, question, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < COUNT_OF(signals); i++) {
        const struct sigaction action = {.sa_handler = interrupt, .sa_flags = SA_RESTART};
        if (signal(signals[i], SIG_IGN) != SIG_IGN || signals[i] != SIGHUP) { /* nohup keeps its effect */
            (void)sigaction(signals[i], &action, NULL);
        }
    }
    const char *temporary = getenv("TMPDIR");
    (void)snprintf(folder, sizeof(folder), "%s/shoal-XXXXXX",
                   temporary != NULL && temporary[0] == '/' ? temporary : "/tmp");
    if (mkdtemp(folder) == NULL) {
        return error_set_errno(error, STATUS_IO, errno, "set TMPDIR, since %s can't be created", folder);
    }
    (void)bytes_to_text(secret, sizeof(secret), bytes_trim(bytes_of_text(buf_text(key)), BYTES_BLANKS));
    return test_in(folder, options, key_file != NULL ? secret : NULL, error);
}

int command_selftest(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal selftest [options]",
        .summary = "Tries an engine and a model in a temporary cluster, and writes an archive of the results.",
        .details = "It checks chat, tools, a schema, a cache hit and its bill, probes, speed, a kill, and a sleep. The "
                   "archive has versions and whole logs, but no keys.\n"
                   "After --, give the flags of `vllm serve` or of another --engine.\n"
                   "Exit codes: 0 no check failed, 1 failed, 2 usage.",
        .examples = "  shoal selftest --engine vllm --model Qwen/Qwen3-8B --device cuda\n"
                    "  shoal selftest --engine vllm --model Qwen/Qwen3-8B --url http://gpu1:8000",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .rest = &rest};
    struct selftest_options options = {0};
    struct error error = {0};
    struct buf key;
    char name[64];
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    if (policy_check_dials(&(struct opts_list){0}, &options.key_files, &error) != STATUS_OK) {
        return command_fail_usage("selftest", &error);
    }
    (void)snprintf(name, sizeof(name), "shoal-selftest-%" PRIu64 ".tar.gz", clock_wall_us() / 1000000);
    options.out = options.out != NULL ? options.out : name;
    buf_init(&key, (size_t)4 * PATH_BYTES);
    const enum status status = test(&options, &key, &error);
    buf_free(&key);
    return status == STATUS_OK ? EXIT_OK : command_fail("selftest", status, &error);
}
