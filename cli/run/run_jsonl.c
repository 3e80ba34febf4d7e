/* run_jsonl: JSON lines in, JSON lines out, in input order, batched continuously.
 *
 * Lines are taken while the engine has room and something is there to read: an idle engine waits for input, a busy one
 * only looks. So a file is batched as wide as the engine goes, and a program that writes one line and waits for its
 * answer gets it. A line that is no request answers {"id", "error"} in its place, and the exit code is 1 in the end. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/input/records.h"
#include "base/json/line.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"
#include "cli/common/command.h"
#include "cli/run/run.h"
#include "cli/run/run_batch.h"

enum { LINE_BYTES_MAX = 64 << 20, READ_BYTES = 64 << 10, ENTRIES_MAX = 256, OUTPUT_BYTES_MAX = 512 << 20 };

/* A line's place in the output. */
struct entry {
    struct list node;
    struct run_stream *stream;    /* a line of shoal's own, or none at all; */
    struct run_batch_line *batch; /* else OpenAI's */
};

struct jsonl {
    const struct run_options *options;
    struct run_model *model;
    int fd;
    struct records input;
    bool at_end;
    uint64_t taken;      /* requests, which gives each its handle */
    struct list entries; /* in input order; the first may be done */
    size_t entries_count;
    struct map entries_by_handle; /* while the engine has them */
    struct run_batch batch;
    struct run_stats stats;
    bool failed;
};

static bool entry_is_done(const struct entry *entry)
{
    return entry->batch != NULL ? run_batch_line_done(entry->batch) : entry->stream->done;
}

/* Reads once. Waits for input only where nothing else is to be done. */
static enum status read_more(struct jsonl *jsonl, bool wait, struct error *error)
{
    struct pollfd poll_fd = {.fd = jsonl->fd, .events = POLLIN};
    int ready = poll(&poll_fd, 1, wait ? -1 : 0);
    if (ready == 0 || (ready < 0 && errno == EINTR))
        return STATUS_AGAIN;
    uint8_t *room = records_room(&jsonl->input, READ_BYTES);
    if (room == NULL)
        return error_set(error, STATUS_LIMIT, "line %llu is longer than %d bytes",
                         (unsigned long long)jsonl->input.lines + 1, LINE_BYTES_MAX);
    ssize_t got = read(jsonl->fd, room, READ_BYTES);
    if (got < 0)
        return error_set_errno(error, STATUS_IO, errno, "the input cannot be read");
    return records_took(&jsonl->input, (size_t)got, error);
}

/* The next request. STATUS_AGAIN: none is there; STATUS_CLOSED: there are no more. */
static enum status next_record(struct jsonl *jsonl, bool wait, struct bytes *record, struct error *error)
{
    for (;;) {
        enum status status = records_next(&jsonl->input, record);
        if (status != STATUS_AGAIN)
            return status;
        status = read_more(jsonl, wait, error);
        if (status != STATUS_OK)
            return status;
    }
}

static enum status submit_line(struct jsonl *jsonl, struct run_stream *stream, const struct json *root,
                               struct error *error)
{
    const struct json *id = json_get(root, "id");
    if (id != NULL)
        json_write_value(&stream->id, id);
    struct run_request request;
    enum status status = run_request_of_line(jsonl->options, jsonl->model, root, &request, error);
    if (status == STATUS_OK) {
        status = run_stream_submit(stream, jsonl->model, &request, error);
        run_request_free(&request);
    }
    return status;
}

static void take_line(struct jsonl *jsonl, struct bytes line)
{
    struct entry *entry = mem_new(struct entry);
    uint64_t handle = ++jsonl->taken;
    list_init(&entry->node);
    list_push_back(&jsonl->entries, &entry->node);
    jsonl->entries_count++;
    struct json *root = NULL;
    struct error error = {0};
    enum status status = records_json(&jsonl->input, line, &root, &error);
    if (status == STATUS_OK && run_batch_is_line(root)) {
        status = run_batch_take(&jsonl->batch, root, handle, &entry->batch, &error);
    } else {
        entry->stream = run_stream_new(handle);
        if (status == STATUS_OK)
            status = submit_line(jsonl, entry->stream, root, &error);
    }
    json_free(root);
    if (status != STATUS_OK) {
        records_place(&jsonl->input, &error);
        if (entry->batch != NULL)
            run_batch_line_fail(entry->batch, &error);
        else
            run_stream_fail(entry->stream, error.text);
    }
    if (entry_is_done(entry))
        jsonl->failed = true;
    else
        CHECK(map_put_u64(&jsonl->entries_by_handle, handle, entry) == STATUS_OK); /* there are at most ENTRIES_MAX */
}

static enum status take_lines(struct jsonl *jsonl, struct error *error)
{
    while (jsonl->entries_count < ENTRIES_MAX) {
        struct bytes line;
        bool idle = engine_idle(jsonl->model->engine) && list_empty(&jsonl->entries);
        enum status status = next_record(jsonl, idle, &line, error);
        jsonl->at_end = status == STATUS_CLOSED;
        if (status == STATUS_AGAIN || status == STATUS_CLOSED)
            return STATUS_OK;
        if (status != STATUS_OK)
            return status;
        take_line(jsonl, line);
    }
    return STATUS_OK;
}

static const char *reason_of(const struct batch_event *event)
{
    return event->finish == BATCH_FINISH_STOP ? "stop" : event->finish == BATCH_FINISH_LENGTH ? "length" : NULL;
}

static void take_event(struct jsonl *jsonl, const struct batch_event *event, const struct plan_scores *scores)
{
    struct entry *entry = map_get_u64(&jsonl->entries_by_handle, event->handle);
    if (entry == NULL)
        return; /* ended by a stop string; this is the engine's last word on it */
    if (event->kind == BATCH_TOKEN) {
        if (!(entry->batch != NULL ? run_batch_line_token(entry->batch, event, scores)
                                   : run_stream_token(entry->stream, event->id)))
            return;
        engine_cancel(jsonl->model->engine, event->handle);
    } else if (entry->batch != NULL) {
        run_batch_line_finish(entry->batch, reason_of(event), event->cached_tokens, event->completion_tokens);
    } else {
        run_stream_finish(entry->stream, event);
    }
    (void)map_remove_u64(&jsonl->entries_by_handle, event->handle);
    if (entry->batch != NULL && run_batch_continue(&jsonl->batch, entry->batch))
        CHECK(map_put_u64(&jsonl->entries_by_handle, entry->batch->handle, entry) == STATUS_OK);
    else if (entry->batch != NULL)
        jsonl->failed = jsonl->failed || run_batch_line_failed(entry->batch);
}

static enum status step(struct jsonl *jsonl, struct error *error)
{
    struct engine_step out;
    uint64_t begin_us = clock_mono_us();
    enum status status = engine_step(jsonl->model->engine, clock_mono_us, &out, error);
    if (status != STATUS_OK)
        return status;
    run_stats_add(&jsonl->stats, &out, (double)(clock_mono_us() - begin_us) / 1e6);
    for (size_t i = 0; i < out.scores_count; i++) { /* a prompt's come before the token behind it */
        const struct entry *entry = map_get_u64(&jsonl->entries_by_handle, out.scores[i].handle);
        if (out.scores[i].in_prompt && entry != NULL && entry->batch != NULL)
            run_batch_line_scored(entry->batch, &out.scores[i].scores);
    }
    size_t next = 0;
    for (size_t i = 0; i < out.events_count; i++)
        take_event(jsonl, &out.events[i], engine_scores_of(out.scores, out.scores_count, &out.events[i], &next));
    return STATUS_OK;
}

static void drop_entry(struct jsonl *jsonl, struct entry *entry)
{
    list_remove(&entry->node);
    jsonl->entries_count--;
    if (entry->batch != NULL)
        run_batch_line_free(entry->batch);
    else
        run_stream_free(entry->stream);
    mem_free(entry);
}

/* Lines whose turn has come go out at once. */
static enum status write_done(struct jsonl *jsonl, struct error *error)
{
    struct buf line;
    buf_init(&line, OUTPUT_BYTES_MAX);
    for (struct list *node; (node = list_first(&jsonl->entries)) != NULL;) {
        struct entry *entry = LIST_ENTRY(node, struct entry, node);
        if (!entry_is_done(entry))
            break;
        if (entry->batch != NULL)
            run_batch_line_json(entry->batch, &line);
        else
            run_stream_json(entry->stream, true, &line);
        drop_entry(jsonl, entry);
    }
    struct buf safe;
    buf_init(&safe, 3 * line.length + 1);
    json_line_append(&safe, buf_bytes(&line));
    bool written =
        safe.length == 0 || (fwrite(safe.data, 1, safe.length, stdout) == safe.length && fflush(stdout) == 0);
    buf_free(&safe);
    buf_free(&line);
    return written ? STATUS_OK : error_set_errno(error, STATUS_IO, errno, "the output cannot be written");
}

static enum status run_lines(struct jsonl *jsonl, struct error *error)
{
    for (;;) {
        enum status status = take_lines(jsonl, error);
        if (status == STATUS_OK && !engine_idle(jsonl->model->engine))
            status = step(jsonl, error);
        if (status == STATUS_OK)
            status = write_done(jsonl, error);
        if (status != STATUS_OK)
            return status;
        if (jsonl->at_end && list_empty(&jsonl->entries))
            return STATUS_OK;
    }
}

int run_jsonl(const struct run_options *options, struct run_model *model)
{
    struct jsonl jsonl = {
        .options = options, .model = model, .fd = STDIN_FILENO, .batch = {.options = options, .model = model}};
    struct error error = {0};
    if (options->input != NULL)
        jsonl.fd = open(options->input, O_RDONLY | O_CLOEXEC);
    if (jsonl.fd < 0) {
        enum status status = error_set_errno(&error, STATUS_IO, errno, "%s cannot be read", options->input);
        return command_fail("run", status, &error);
    }
    records_init(&jsonl.input, LINE_BYTES_MAX);
    list_init(&jsonl.entries);
    map_init(&jsonl.entries_by_handle, ENTRIES_MAX);
    enum status status = run_lines(&jsonl, &error);
    if (options->stats)
        run_stats_print(&jsonl.stats, model);
    for (struct list *node; (node = list_first(&jsonl.entries)) != NULL;)
        drop_entry(&jsonl, LIST_ENTRY(node, struct entry, node));
    map_free(&jsonl.entries_by_handle);
    run_batch_free(&jsonl.batch);
    records_free(&jsonl.input);
    if (options->input != NULL)
        close(jsonl.fd);
    if (status != STATUS_OK)
        return command_fail("run", status, &error);
    return jsonl.failed ? EXIT_FAILED : EXIT_OK;
}
