/* cli/inspect/debug.c: `shoal debug`; see debug.h.
 *
 * Its files are what other commands print, each run as a child with a time limit, so one that fails or hangs costs only its own
 * file. Everything goes through redact.h. The archive is built in memory, and appears whole or not at all. */
#include "cli/inspect/debug.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/input/gzip.h"
#include "base/os/progress.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/inspect/log_files.h"
#include "problems/status_problems.h"
#include "proto/json.h"

enum { DEBUG_LOGS_MAX = 64, DEBUG_FILE_BYTES_MAX = 16 << 20, DEBUG_BYTES_MAX = 128 << 20 };
enum {
    TIMEOUTS_IN_ALL = 24,
    TIMEOUTS_EACH = 4,
    WORDS_MAX = 8,
    NAMES_OF_PROBLEM = 3,
    NOTES_BYTES = 1 << 20,
    TAR_BLOCK = 512
};

struct part {
    const char *file;
    enum redact_form form;
    const char *words[WORDS_MAX];
};

/* These need a leader. Budgets are left out for their webhooks, and the fleet file for its engine settings. */
static const struct part parts[] = {
    {"status.txt", REDACT_TEXT, {"status", "--all"}},
    {"status.json", REDACT_JSON, {"status", "--json"}},
    {"events.txt", REDACT_TEXT, {"events"}},
    {"nodes.json", REDACT_JSON, {"node", "ls", "--json"}},
    {"doctor.txt", REDACT_TEXT, {"doctor"}},
    {"coordinators.txt", REDACT_TEXT, {"coordinator", "ls"}},
    {"tenants.txt", REDACT_TEXT, {"tenant", "ls"}},
    {"requests.json", REDACT_JSON, {"requests", "--json", "-n", "500"}},
    {"requests-failed.json", REDACT_JSON, {"requests", "--json", "-n", "500", "--failed"}},
};

struct debug {
    const struct debug_config *config;
    uint64_t deadline_us;
    struct buf tar, notes, output;
    struct progress_line progress;
    struct {
        char name[LOG_NAME_MAX + 1];
        bool has_crashed;
    } logs[DEBUG_LOGS_MAX];
    size_t logs_count, files;
};

static void note(struct debug *debug, const char *what, struct bytes why)
{
    buf_printf(&debug->notes, "%s: ", what);
    buf_append_bytes(&debug->notes, bytes_trim(why, BYTES_BLANKS));
    buf_append_u8(&debug->notes, '\n');
}

/* A ustar entry. `name` has at most 100 bytes. */
static void add_file(struct debug *debug, const char *name, enum redact_form form, struct bytes text)
{
    enum { MODE_AT = 100, SUM_AT = 148, MAGIC_AT = 257, FOLDER_AT = 345 };
    char head[TAR_BLOCK] = {0};
    unsigned sum = 0;
    struct buf clean;
    buf_init(&clean, DEBUG_FILE_BYTES_MAX);
    redact_text(text, form, &debug->config->rules, &clean);
    memcpy(head, name, strnlen(name, MODE_AT));
    snprintf(head + MODE_AT, MAGIC_AT - MODE_AT, "0000600 0000000 0000000 %011zo %011" PRIo64 " %8s0", clean.length,
             clock_wall_us() / 1000000, "");
    snprintf(head + MAGIC_AT, FOLDER_AT - MAGIC_AT, "ustar%c00", 0);
    snprintf(head + FOLDER_AT, TAR_BLOCK - FOLDER_AT, "shoal-debug");
    for (size_t i = 0; i < TAR_BLOCK; i++) {
        sum += (uint8_t)head[i];
    }
    snprintf(head + SUM_AT, 8, "%06o", sum & 0777777);
    buf_append(&debug->tar, head, TAR_BLOCK);
    buf_append_bytes(&debug->tar, buf_bytes(&clean));
    buf_append(&debug->tar, (char[TAR_BLOCK]){0}, -clean.length % TAR_BLOCK);
    buf_free(&clean);
    debug->files++;
}

/* Leaves what the command printed in debug->output, and its complaints in the notes. */
static void run(struct debug *debug, const struct part *part)
{
    char timeout[32], said[1024];
    const char *argv[WORDS_MAX + 6] = {"shoal"};
    size_t count = 1;
    for (; part->words[count - 1] != NULL; count++) {
        argv[count] = part->words[count - 1];
    }
    memcpy(argv + count,
           ((const char *[]){"--dir", debug->config->dir, "--timeout",
                             amounts_duration(debug->config->timeout_ms, timeout)}),
           4 * sizeof(*argv));
    int out[2] = {-1, -1}, how = 0;
    const int complaints = memfd_create("shoal-debug", MFD_CLOEXEC);
    const pid_t child = complaints >= 0 && pipe2(out, O_CLOEXEC) == 0 ? fork() : -1;
    if (child == 0) {
        (void)alarm((unsigned)(debug->config->timeout_ms * TIMEOUTS_EACH / 1000 + 1));
        if (dup2(out[1], STDOUT_FILENO) >= 0 && dup2(complaints, STDERR_FILENO) >= 0) {
            execv("/proc/self/exe", (char *const *)(void *)argv);
        }
        _exit(EXIT_FAILED);
    }
    close(out[1]);
    buf_clear(&debug->output);
    const int64_t length =
        file_read_all(out[0], buf_reserve(&debug->output, DEBUG_FILE_BYTES_MAX), DEBUG_FILE_BYTES_MAX);
    debug->output.length = length > 0 ? (size_t)length : 0;
    close(out[0]);
    const bool has_ended = child > 0 && waitpid(child, &how, 0) == child && WIFEXITED(how);
    const ssize_t said_length = pread(complaints, said, sizeof(said), 0);
    if (!has_ended || length == DEBUG_FILE_BYTES_MAX) {
        note(debug, part->file, BYTES_LITERAL("cut short: it is too large, or its command did not finish"));
    } else if (said_length > 0) {
        note(debug, part->file, bytes_of(said, (size_t)said_length));
    }
    close(complaints);
}

static void collect(struct debug *debug, const struct part *part)
{
    if (clock_mono_us() > debug->deadline_us || debug->tar.length > DEBUG_BYTES_MAX - 2 * DEBUG_FILE_BYTES_MAX) {
        note(debug, part->file, BYTES_LITERAL("left out, since the archive's time or size is used up"));
        return;
    }
    if (debug->progress.is_live || progress_line_take_turn(&debug->progress, clock_mono_us())) {
        progress_line_show(&debug->progress, "%zu files so far; reading %s", debug->files, part->file);
    }
    run(debug, part);
    if (debug->output.length > 0) {
        add_file(debug, part->file, part->form, buf_bytes(&debug->output));
    }
}

static void want_log(struct debug *debug, struct bytes name, bool has_crashed)
{
    size_t at = 0;
    while (at < debug->logs_count && !bytes_is(name, debug->logs[at].name)) {
        at++;
    }
    if (at < DEBUG_LOGS_MAX && name.length > 0 && name.data[0] != '-') {
        (void)bytes_to_text(debug->logs[at].name, sizeof(debug->logs[at].name), name);
        debug->logs[at].has_crashed |= has_crashed;
        debug->logs_count += at == debug->logs_count;
    }
}

/* In a large cluster, half of the logs may be those of members and replicas with problems. */
static void want_logs_of_problems(struct debug *debug, const struct proto_status *status)
{
    struct status_problems problems = status_problems_of(status, (struct problem_rules){0});
    want_log(debug, status->leader, false);
    for (size_t i = 0; i < problems.count && debug->logs_count < DEBUG_LOGS_MAX / 2; i++) {
        const struct status_problem *one = problems.items[i];
        for (size_t j = 0; one->kind->has_logs && j < MIN_OF(one->names.count, (size_t)NAMES_OF_PROBLEM); j++) {
            want_log(debug, one->names.items[j].name, strcmp(one->kind->name, "crash") == 0);
        }
    }
    status_problems_free(&problems);
}

static enum status ask_leader(struct debug *debug, struct error *error)
{
    struct operator_channel *channel = NULL;
    const struct proto_status *answer;
    const struct proto_wanted *wanted;
    enum status status = operator_open_dir(debug->config->dir, &channel, error);
    if (status != STATUS_OK) {
        return status;
    }
    if ((status = operator_status(channel, debug->config->timeout_ms, &answer, error)) == STATUS_OK) {
        want_logs_of_problems(debug, answer);
        status = operator_wanted(channel, OPERATOR_WITHOUT_KEYS, debug->config->timeout_ms, &wanted, error);
    }
    if (status == STATUS_OK) {
        for (size_t i = 0; i < wanted->models_count; i++) {
            redact_model(&wanted->models[i]);
        }
        proto_json_list(&debug->output, "view_model", wanted->models, wanted->models_count);
        add_file(debug, "models.json", REDACT_JSON, buf_bytes(&debug->output));
    }
    operator_close(channel);
    return status;
}

static void collect_logs(struct debug *debug)
{
    run(debug, &(struct part){"logs", REDACT_TEXT, {"logs", "--names"}});
    for (size_t at = 0, begin = 0; at < debug->output.length; at++) {
        if (debug->output.data[at] == '\n') {
            want_log(debug, bytes_of(debug->output.data + begin, at - begin), false);
            begin = at + 1;
        }
    }
    if (debug->logs_count == DEBUG_LOGS_MAX) {
        note(debug, "logs", BYTES_LITERAL("their number is at its limit; `shoal logs NAME` prints any other"));
    }
    for (size_t i = 0; i < debug->logs_count; i++) {
        for (int previous = 0; previous <= debug->logs[i].has_crashed; previous++) {
            char file[128]; /* numbered, since names are shortened */
            snprintf(file, sizeof(file), "logs/%02zu-%.72s%s.log", i, debug->logs[i].name, previous ? ".previous" : "");
            for (char *at = file + strlen("logs/"); *at != '\0'; at++) {
                *at = (char)(*at == '/' || *at <= ' ' || *at > '~' ? '_' : *at);
            }
            collect(debug, &(struct part){file,
                                          REDACT_LOG,
                                          {"logs", "-n", "2000", debug->logs[i].name, previous ? "--previous" : NULL}});
        }
    }
}

/* A log that is too large loses its beginning. */
static void collect_files(struct debug *debug)
{
    glob_t found = {0};
    char *pattern = file_join(debug->config->folder, debug->config->pattern);
    (void)glob(pattern, GLOB_BRACE, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        const char *name = found.gl_pathv[i] + strlen(debug->config->folder) + 1;
        if (debug->tar.length > DEBUG_BYTES_MAX - 2 * DEBUG_FILE_BYTES_MAX) {
            note(debug, name, BYTES_LITERAL("left out, since the archive's size is used up"));
            continue;
        }
        buf_clear(&debug->output);
        if (file_read(found.gl_pathv[i], DEBUG_BYTES_MAX, &debug->output, &(struct error){0}) == STATUS_OK &&
            debug->output.length > 0) {
            const size_t kept = MIN_OF(debug->output.length, (size_t)DEBUG_FILE_BYTES_MAX / 8 * 7);
            add_file(debug, name, REDACT_LOG, bytes_of(debug->output.data + debug->output.length - kept, kept));
        }
    }
    globfree(&found);
    mem_free(pattern);
}

enum status debug_check_path(const char *path, struct error *error)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0 || close(fd) != 0 || unlink(path) != 0) {
        return error_set_errno(error, STATUS_IO, errno, "name another file, since %s can't be created", path);
    }
    return STATUS_OK;
}

static enum status write_archive(struct debug *debug, const char *path, struct error *error)
{
    buf_append_text(&debug->notes, "Written by shoal " SHOAL_VERSION ". Any gaps are noted below.\n");
    progress_line_begin(&debug->progress, clock_mono_us() + PROGRESS_PLAIN_US);
    progress_line_show(&debug->progress, "asking the cluster");
    const enum status asked = ask_leader(debug, error);
    if (asked != STATUS_OK) {
        note(debug, "all but logs", bytes_of_text(error->text));
    }
    for (size_t i = 0; asked == STATUS_OK && i < COUNT_OF(parts); i++) {
        collect(debug, &parts[i]);
    }
    if (debug->config->pattern != NULL) {
        collect_files(debug);
    } else {
        collect_logs(debug);
    }
    progress_line_erase(&debug->progress);
    if (debug->files == 0) {
        return asked;
    }
    add_file(debug, "README.txt", REDACT_TEXT, buf_bytes(&debug->notes));
    buf_append(&debug->tar, (char[2 * TAR_BLOCK]){0}, 2 * TAR_BLOCK);
    buf_clear(&debug->output);
    gzip_pack(buf_bytes(&debug->tar), &debug->output);
    const enum status status = file_write_atomic(path, buf_bytes(&debug->output), 0600, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%zu files, %s%s.\nIt has names, addresses and paths: look at it before you share it.\n",
                debug->files, amounts_bytes(debug->output.length, (char[32]){0}),
                asked != STATUS_OK ? "; only logs, and its README.txt says why" : "");
        puts(path);
    }
    return status;
}

enum status debug_write(const struct debug_config *config, struct error *error)
{
    struct debug debug = {.config = config,
                          .deadline_us = clock_mono_us() + config->timeout_ms * 1000 * TIMEOUTS_IN_ALL};
    buf_init(&debug.tar, DEBUG_BYTES_MAX);
    buf_init(&debug.output, DEBUG_BYTES_MAX);
    buf_init(&debug.notes, NOTES_BYTES);
    const enum status status = write_archive(&debug, config->path, error);
    buf_free(&debug.tar);
    buf_free(&debug.output);
    buf_free(&debug.notes);
    return status;
}

struct debug_options {
    struct manage_options manage; /* the first, as its rows want it */
    bool keeps_output;
};

int command_debug(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"server-output", 0, OPTS_FLAG, offsetof(struct debug_options, keeps_output), NULL, 0, 0, NULL, NULL,
         "Keep the output and command lines of vLLM and other servers, which may have prompts and secrets"},
        MANAGE_DIR,
        MANAGE_TIMEOUT("5", "How long to wait for each answer; collecting ends after 24 times that")};
    static const struct opts opts = {.usage = "shoal debug [options] [FILE]",
                                     .summary = "Writes an archive for a bug report, and prints its name.",
                                     .details = "FILE must be new (default: shoal-debug-TIME.tar.gz). It has the "
                                                "status, events, models, nodes, requests and the last "
                                                "2,000 lines of up to 64 logs, which need operate access. Without a "
                                                "leader, it has the logs that can still be read.\n"
                                                "Left out: keys, prompts, HTTP URLs, texts in engine arguments "
                                                "and variables, and other servers' output.",
                                     .examples = "  shoal debug\n"
                                                 "  shoal debug outage.tar.gz",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_max = 1};
    struct debug_options options = {0};
    struct error error = {0};
    char **words, name[64];
    size_t words_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &words, &words_count, &exit_code)) {
        return exit_code;
    }
    snprintf(name, sizeof(name), "shoal-debug-%" PRIu64 ".tar.gz", clock_wall_us() / 1000000);
    char *dir = home_folder(options.manage.dir);
    struct debug_config config = {.dir = dir,
                                  .path = words_count > 0 ? words[0] : name,
                                  .timeout_ms = (uint64_t)(options.manage.timeout_s * 1000),
                                  .rules.keeps_output = options.keeps_output};
    if (options.keeps_output) {
        secrets_learn_environment(&config.rules.secrets, environ);
    }
    enum status status = debug_check_path(config.path, &error);
    status = status == STATUS_OK ? debug_write(&config, &error) : status;
    secrets_free(&config.rules.secrets);
    mem_free(dir);
    return status == STATUS_OK ? EXIT_OK : command_fail("debug", status, &error);
}
