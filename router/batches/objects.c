/* objects: see objects.h. After its prefix an ID has 14 hex digits of time, 6 of its router and 12 random ones. */
#include "router/batches/objects.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/json/json.h"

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

static void write_text(struct buf *out, const char *name, struct bytes text)
{
    buf_printf(out, ",\"%s\":", name);
    if (text.length > 0) {
        json_write_string(out, text);
    } else {
        buf_append_text(out, "null");
    }
}

static void write_number(struct buf *out, const char *name, uint64_t number)
{
    if (number != 0) {
        buf_printf(out, ",\"%s\":%" PRIu64, name, number);
    } else {
        buf_printf(out, ",\"%s\":null", name);
    }
}

void object_write_file(struct buf *out, const struct proto_kept_file *file)
{
    buf_append_text(out, "{\"object\":\"file\"");
    write_text(out, "id", file->id);
    write_text(out, "filename", file->name.length > 0 ? file->name : BYTES_LITERAL("upload"));
    write_number(out, "bytes", file->bytes);
    write_number(out, "created_at", file->created_s);
    write_number(out, "expires_at", file->removed_s);
    buf_printf(out, ",\"purpose\":\"%s\",\"status\":\"processed\",\"status_details\":null}",
               file->is_output ? "batch_output" : "batch");
}

static void write_status(struct buf *out, const struct proto_kept_batch *batch, uint64_t cancelled_s)
{
    static const char *const states[] = {"validating", "in_progress", "finalizing"};
    static const char *const outcomes[] = {"completed", "failed", "expired", "cancelled"};
    static const char *const ends[] = {"completed_at", "failed_at", "expired_at", "cancelled_at"};
    const bool is_over = batch->state == PROTO_JOB_OVER;
    const uint64_t cancelling_s = is_over || batch->cancelling_s != 0 ? batch->cancelling_s : cancelled_s;
    const char *open = cancelling_s != 0 ? "cancelling" : states[is_over ? 0 : batch->state];
    write_text(out, "status", bytes_of_text(is_over ? outcomes[batch->outcome] : open));
    write_number(out, "created_at", batch->created_s);
    write_number(out, "in_progress_at", batch->started_s);
    write_number(out, "expires_at", batch->expires_s);
    write_number(out, "cancelling_at", cancelling_s);
    write_number(out, "finalizing_at", batch->finalizing_s);
    for (size_t i = 0; i < COUNT_OF(ends); i++) {
        write_number(out, ends[i], batch->outcome == i ? batch->ended_s : 0);
    }
    write_text(out, "output_file_id", is_over ? batch->output_file : (struct bytes){0});
    write_text(out, "error_file_id", is_over ? batch->error_file : (struct bytes){0});
}

void object_write_batch(struct buf *out, const struct proto_kept_batch *batch, uint64_t cancelled_s)
{
    buf_append_text(out, "{\"object\":\"batch\",\"completion_window\":\"24h\"");
    write_text(out, "id", batch->id);
    write_text(out, "endpoint", batch->endpoint);
    write_text(out, "model", batch->model);
    write_text(out, "input_file_id", batch->input_file);
    write_status(out, batch, cancelled_s);
    buf_printf(out, ",\"request_counts\":{\"total\":%" PRIu64 ",\"completed\":%" PRIu64 ",\"failed\":%" PRIu64 "}",
               batch->total, batch->completed, batch->failed);
    buf_printf(out,
               ",\"usage\":{\"input_tokens\":%" PRIu64 ",\"input_tokens_details\":{\"cached_tokens\":%" PRIu64
               "},\"output_tokens\":%" PRIu64 ",\"output_tokens_details\":{\"reasoning_tokens\":%" PRIu64
               "},\"total_tokens\":%" PRIu64 "},\"metadata\":",
               batch->input_tokens, batch->cached_tokens, batch->output_tokens, batch->reasoning_tokens,
               batch->input_tokens + batch->output_tokens);
    buf_append_bytes(out, batch->metadata.length > 0 ? batch->metadata : BYTES_LITERAL("null"));
    if (batch->errors.length > 0) {
        buf_append_text(out, ",\"errors\":{\"object\":\"list\",\"data\":[");
        buf_append_bytes(out, batch->errors);
        buf_append_text(out, "]}}");
    } else {
        buf_append_text(out, ",\"errors\":null}");
    }
}

void object_write_error(struct buf *errors, const char *code, uint64_t line, const char *param, const char *message)
{
    buf_printf(errors, "%s{\"code\":\"%s\"", errors->length > 0 ? "," : "", code);
    write_number(errors, "line", line);
    write_text(errors, "param", bytes_of_text(param));
    write_text(errors, "message", bytes_of_text(message));
    buf_append_u8(errors, '}');
}
