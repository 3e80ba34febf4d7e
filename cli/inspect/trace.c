/* cli/inspect/trace: `shoal trace`: what the threads of a replica's engine do for some seconds, as a file for Perfetto. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/common/command.h"
#include "cli/inspect/engine_channel.h"
#include "cli/inspect/timeline_view.h"

struct trace_options {
    const char *dir, *file;
    double seconds, timeout_s;
};

enum { MARK_BYTES = 16 };

static uint64_t timeout_ms(const struct trace_options *options)
{
    return (uint64_t)(options->timeout_s * 1000);
}

/* Until the engine has recorded what was asked for. */
static enum status record(struct engine_channel *channel, const struct trace_options *options, size_t *threads,
                          struct error *error)
{
    const struct timespec pause = {.tv_nsec = 100000000};
    const struct proto_timeline *answer = NULL;
    struct proto_timeline_ask ask = {.record_ms = (uint64_t)(options->seconds * 1000)};
    enum status status = engine_channel_ask(channel, &ask, timeout_ms(options), &answer, error);
    if (status == STATUS_OK && !answer->began)
        return error_set(error, STATUS_BUSY, "this replica is already being traced: try again when that has finished");
    ask.record_ms = 0;
    while (status == STATUS_OK && answer->recording) {
        (void)nanosleep(&pause, NULL); /* it goes on recording meanwhile */
        status = engine_channel_ask(channel, &ask, timeout_ms(options), &answer, error);
    }
    if (status == STATUS_OK)
        *threads = answer->threads;
    return status;
}

static enum status fetch(struct engine_channel *channel, const struct trace_options *options, size_t thread,
                         struct timeline_track *track, struct error *error)
{
    const struct proto_timeline *answer = NULL;
    enum status status = STATUS_OK;
    size_t capacity = 0;
    do {
        const struct proto_timeline_ask ask = {.thread = thread, .from = track->count};
        status = engine_channel_ask(channel, &ask, timeout_ms(options), &answer, error);
        if (status != STATUS_OK || answer->thread != thread || answer->from != track->count)
            break;
        const size_t count = answer->marks.length / MARK_BYTES;
        ARRAY_RESERVE(track->marks, capacity, track->count + count);
        for (size_t i = 0; i < count; i++) {
            const uint8_t *from = answer->marks.data + i * MARK_BYTES;
            track->marks[track->count++] = (struct timeline_mark){.at_ns = load_u64le(from),
                                                                  .step = load_u32le(from + 8),
                                                                  .layer = load_u16le(from + 12),
                                                                  .what = load_u16le(from + 14)};
        }
    } while (answer->marks.length > 0 && track->count < answer->count);
    return status;
}

static enum status write_file(const char *path, const char *replica, const struct timeline_track *tracks, size_t count,
                              struct error *error)
{
    FILE *file = fopen(path, "w");
    if (file == NULL)
        return error_set(error, STATUS_IO, "%.300s can't be written: %s", path, strerror(errno));
    const size_t plans = timeline_view_write(file, replica, tracks, count);
    const bool is_bad = ferror(file) != 0;
    if (fclose(file) != 0 || is_bad)
        return error_set(error, STATUS_IO, "%.300s can't be written: %s", path, strerror(errno));
    printf("%s: %zu plans on %zu thread%s%s\n", path, plans, count, count == 1 ? "" : "s",
           plans > 0 ? "; open it at https://ui.perfetto.dev" : ": the replica had nothing to compute");
    return STATUS_OK;
}

static char *file_of(const char *replica)
{
    const size_t size = strlen(replica) + sizeof(".json");
    char *path = mem_alloc(size);
    snprintf(path, size, "%s.json", replica);
    for (char *at = path; (at = strchr(at, '/')) != NULL;)
        *at = '-';
    return path;
}

static enum status trace(const struct trace_options *options, const char *replica, struct error *error)
{
    struct engine_channel *channel = NULL;
    struct timeline_track *tracks = NULL;
    size_t threads = 0;
    char *folder = home_folder(options->dir);
    enum status status = engine_channel_open(folder, replica, timeout_ms(options), &channel, error);
    if (status == STATUS_OK)
        status = record(channel, options, &threads, error);
    if (status == STATUS_OK)
        tracks = mem_new_array(struct timeline_track, threads);
    for (size_t i = 0; status == STATUS_OK && i < threads; i++)
        status = fetch(channel, options, i, &tracks[i], error);
    if (status == STATUS_OK) {
        char *path = options->file != NULL ? mem_strdup(options->file) : file_of(replica);
        status = write_file(path, replica, tracks, threads, error);
        mem_free(path);
    }
    for (size_t i = 0; tracks != NULL && i < threads; i++)
        mem_free(tracks[i].marks);
    mem_free(tracks);
    engine_channel_close(channel);
    mem_free(folder);
    return status;
}

int command_trace(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"dir", 0, OPTS_TEXT, offsetof(struct trace_options, dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
        {"seconds", 's', OPTS_REAL, offsetof(struct trace_options, seconds), "5", 0.1, 60, NULL, "SECONDS",
         "How long to record"},
        {"output", 'o', OPTS_TEXT, offsetof(struct trace_options, file), NULL, 0, 0, NULL, "FILE",
         "Output file (default: the replica's name plus .json, in the current folder)"},
        {"timeout", 0, OPTS_REAL, offsetof(struct trace_options, timeout_s), "10", 0.1, 600, NULL, "SECONDS",
         "How long to wait for the coordinators, and for each response from the engine"},
    };
    static const struct opts opts = {
        .usage = "shoal trace [options] REPLICA",
        .summary = "Records a timeline of a replica's engine threads: plans, layers, phases and waits.",
        .details = "REPLICA is the name shown by `shoal status`. The file is in Chrome's trace format: open it at\n"
                   "https://ui.perfetto.dev. For a replica with several processes, only the first is recorded.\n"
                   "\n"
                   "Exit codes: 0 done, 1 failed, 2 usage, 4 no response.",
        .examples = "  shoal trace smollm2-135m-instruct/1 --seconds 2",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct trace_options options = {0};
    struct error error = {0};
    char **words;
    size_t words_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &words, &words_count, &exit_code))
        return exit_code;
    const enum status status = trace(&options, words[0], &error);
    return status == STATUS_OK ? EXIT_OK : command_fail("trace", status, &error);
}
