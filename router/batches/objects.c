/* objects: see objects.h. After its prefix an ID has 14 hex digits of time, 6 of its router and 12 random ones. */
#include "router/batches/objects.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/json/writer.h"

enum { DIGITS = 32, TIME_DIGITS = 14, ROUTER_DIGITS = 6 };

static unsigned router_tag(const char *router)
{
    return (unsigned)(hash_xx64(router, strlen(router), 0) >> 40);
}

void object_make_id(char out[OBJECT_ID_BYTES], const char *prefix, uint64_t wall_us, const char *router,
                    uint64_t random)
{
    (void)snprintf(out, OBJECT_ID_BYTES, "%.6s%014" PRIx64 "%06x%012" PRIx64, prefix, wall_us << 8 >> 8,
                   router_tag(router) & 0xffffff, random >> 16);
}

bool object_is_id(struct bytes id, const char *prefix)
{
    bool is = bytes_starts_with(id, bytes_of_text(prefix)) && id.length == strlen(prefix) + DIGITS;
    for (size_t i = strlen(prefix); is && i < id.length; i++) {
        is = (id.data[i] >= '0' && id.data[i] <= '9') || (id.data[i] >= 'a' && id.data[i] <= 'f');
    }
    return is;
}

bool object_is_from(const char *id, const char *router)
{
    char tag[16];
    (void)snprintf(tag, sizeof(tag), "%06x", router_tag(router));
    return strncmp(id + strlen(id) - DIGITS + TIME_DIGITS, tag, ROUTER_DIGITS) == 0;
}

void object_result_id(char out[OBJECT_ID_BYTES], struct bytes batch, uint64_t wall_s, unsigned which)
{
    char created[TIME_DIGITS + 1] = "";
    const char *digits = (const char *)batch.data + batch.length - DIGITS;
    memcpy(created, digits, TIME_DIGITS);
    const uint64_t created_us = strtoull(created, NULL, 16), wall_us = MAX_OF(created_us, wall_s * 1000000) + 1 + which;
    (void)snprintf(out, OBJECT_ID_BYTES, OBJECT_FILE "%014" PRIx64 "%.18s", wall_us << 8 >> 8, digits + TIME_DIGITS);
}

static void write_number(struct json_writer *json, const char *name, uint64_t number)
{
    if (number != 0) {
        json_add_count(json, name, number);
    } else {
        json_add_null(json, name);
    }
}

void object_write_file(struct buf *out, const struct proto_kept_file *file)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "object", "file");
    json_add_optional(&json, "id", file->id);
    json_add_optional(&json, "filename", file->name.length > 0 ? file->name : BYTES_LITERAL("upload"));
    write_number(&json, "bytes", file->bytes);
    write_number(&json, "created_at", file->created_s);
    write_number(&json, "expires_at", file->removed_s);
    json_add_text(&json, "purpose", file->is_output ? "batch_output" : "batch");
    json_add_text(&json, "status", "processed");
    json_add_null(&json, "status_details");
    json_end(&json);
}

static void write_status(struct json_writer *json, const struct proto_kept_batch *batch, uint64_t cancelled_s)
{
    static const char *const states[] = {"validating", "in_progress", "finalizing"};
    static const char *const outcomes[] = {"completed", "failed", "expired", "cancelled"};
    static const char *const ends[] = {"completed_at", "failed_at", "expired_at", "cancelled_at"};
    const bool is_over = batch->state == PROTO_JOB_OVER;
    const uint64_t cancelling_s = is_over || batch->cancelling_s != 0 ? batch->cancelling_s : cancelled_s;
    const char *open = cancelling_s != 0 ? "cancelling" : states[is_over ? 0 : batch->state];
    json_add_optional(json, "status", bytes_of_text(is_over ? outcomes[batch->outcome] : open));
    write_number(json, "created_at", batch->created_s);
    write_number(json, "in_progress_at", batch->started_s);
    write_number(json, "expires_at", batch->expires_s);
    write_number(json, "cancelling_at", cancelling_s);
    write_number(json, "finalizing_at", batch->finalizing_s);
    for (size_t i = 0; i < COUNT_OF(ends); i++) {
        write_number(json, ends[i], batch->outcome == i ? batch->ended_s : 0);
    }
    json_add_optional(json, "output_file_id", is_over ? batch->output_file : (struct bytes){0});
    json_add_optional(json, "error_file_id", is_over ? batch->error_file : (struct bytes){0});
}

static void write_errors(struct json_writer *json, struct bytes recorded, enum object_pause pause)
{
    struct buf errors;
    buf_init(&errors, PROTO_FRAME_BYTES_MAX);
    buf_append_bytes(&errors, recorded);
    if (pause == OBJECT_DISK_FULL) {
        object_write_error(&errors, "storage_full", 0, "",
                           "The router's disk is full. The batch is paused until there is room.");
    } else if (pause == OBJECT_DISK_FAILS) {
        object_write_error(&errors, "storage_unavailable", 0, "",
                           "The router can't use the batch's files. The batch is paused until it can.");
    }
    if (errors.length > 0) {
        buf_printf(json_add_raw(json, "errors"), "{\"object\":\"list\",\"data\":[%s]}", buf_text(&errors));
    } else {
        json_add_null(json, "errors");
    }
    buf_free(&errors);
}

void object_write_batch(struct buf *out, const struct proto_kept_batch *batch, uint64_t cancelled_s,
                        enum object_pause pause)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "object", "batch");
    json_add_text(&json, "completion_window", "24h");
    json_add_optional(&json, "id", batch->id);
    json_add_optional(&json, "endpoint", batch->endpoint);
    json_add_optional(&json, "model", batch->model);
    json_add_optional(&json, "input_file_id", batch->input_file);
    write_status(&json, batch, cancelled_s);
    buf_printf(json_add_raw(&json, "request_counts"),
               "{\"total\":%" PRIu64 ",\"completed\":%" PRIu64 ",\"failed\":%" PRIu64 "}", batch->total,
               batch->completed, batch->failed);
    buf_printf(json_add_raw(&json, "usage"),
               "{\"input_tokens\":%" PRIu64 ",\"input_tokens_details\":{\"cached_tokens\":%" PRIu64
               "},\"output_tokens\":%" PRIu64 ",\"output_tokens_details\":{\"reasoning_tokens\":%" PRIu64
               "},\"total_tokens\":%" PRIu64 "}",
               batch->input_tokens, batch->cached_tokens, batch->output_tokens, batch->reasoning_tokens,
               batch->input_tokens + batch->output_tokens);
    buf_append_bytes(json_add_raw(&json, "metadata"),
                     batch->metadata.length > 0 ? batch->metadata : BYTES_LITERAL("null"));
    write_errors(&json, batch->errors, batch->state == PROTO_JOB_OVER ? OBJECT_NOT_PAUSED : pause);
    json_end(&json);
}

void object_write_error(struct buf *errors, const char *code, uint64_t line, const char *param, const char *message)
{
    struct json_writer json = json_writer_of(errors, JSON_COMPACT);
    buf_append_text(errors, errors->length > 0 ? "," : "");
    json_begin_object(&json, NULL);
    json_add_text(&json, "code", code);
    write_number(&json, "line", line);
    json_add_optional(&json, "param", bytes_of_text(param));
    json_add_optional(&json, "message", bytes_of_text(message));
    json_end(&json);
}
