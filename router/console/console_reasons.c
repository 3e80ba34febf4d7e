/* router/console/console_reasons.c: see console_reasons.h. */
#include "router/console/console_reasons.h"

#include <ctype.h>

#include "base/check.h"
#include "proto/foreign/quotation.h"

enum { SECRET_BYTES_MIN = 8, REASON_BYTES_MAX = 4096 };

/* How much of the secret the text begins with. A part counts at the end, since reasons are cut to their field's size. */
static size_t match(struct bytes text, struct bytes secret)
{
    const size_t length = MIN_OF(text.length, secret.length);
    return length >= SECRET_BYTES_MIN && memcmp(text.data, secret.data, length) == 0 ? length : 0;
}

/* Of "--flag=VALUE", "NAME=VALUE" or "VALUE". */
static size_t match_value(struct bytes text, struct bytes item, bool has_name)
{
    const uint8_t *sign = item.length > 0 ? memchr(item.data, '=', item.length) : NULL;
    if (!has_name || sign == NULL) {
        return has_name ? 0 : match(text, item);
    }
    return match(text, bytes_of(sign + 1, item.length - (size_t)(sign + 1 - item.data)));
}

static size_t match_settings(const struct proto_view_model *model, struct bytes text)
{
    size_t length = MAX_OF(match(text, model->source), match(text, model->draft));
    length = MAX_OF(length, bytes_equal(model->path, model->name) ? 0 : match(text, model->path));
    for (size_t i = 0; i < model->engine_args_count; i++) {
        const struct bytes argument = model->engine_args[i].name;
        length = MAX_OF(length, match_value(text, argument, bytes_starts_with(argument, BYTES_LITERAL("-"))));
    }
    for (size_t i = 0; i < model->engine_env_count; i++) {
        length = MAX_OF(length, match_value(text, model->engine_env[i].name, true));
    }
    return length;
}

static bool is_location(struct bytes text)
{
    return bytes_starts_with(text, BYTES_LITERAL("http://")) || bytes_starts_with(text, BYTES_LITERAL("https://")) ||
           (text.data[0] == '/' && text.length > 1 && text.data[1] != ' ' &&
            !bytes_starts_with(text, BYTES_LITERAL("/v1/")));
}

struct bytes console_reason(const struct proto_view_model *model, struct bytes reason, struct arena *arena)
{
    struct buf out;
    buf_init(&out, REASON_BYTES_MAX);
    for (size_t at = 0; at < reason.length;) {
        const struct bytes rest = bytes_of(reason.data + at, reason.length - at);
        if (quotation_follows(bytes_of(reason.data, at))) {
            buf_append_text(&out, "[hidden]");
            break;
        }
        const bool begins_word = at == 0 || !isalnum(reason.data[at - 1]);
        size_t length = begins_word && model != NULL ? match_settings(model, rest) : 0;
        if (length == 0 && !(begins_word && is_location(rest))) {
            buf_append_u8(&out, reason.data[at++]);
            continue;
        }
        const size_t least = MAX_OF(length, (size_t)1);
        while (length < rest.length && rest.data[length] != ' ') {
            length++;
        }
        at += MAX_OF(least, bytes_trim_end(bytes_of(rest.data, length), ".,:;)'\"`").length);
        buf_append_text(&out, "[hidden]");
    }
    const void *copy = out.length > 0 ? arena_dup(arena, out.data, out.length) : NULL;
    reason = bytes_of(copy, copy != NULL ? out.length : 0);
    buf_free(&out);
    return reason;
}

static void redact(const struct view *view, struct bytes model, struct bytes *reason, struct arena *arena)
{
    if (reason->length > 0) {
        *reason = console_reason(model.length > 0 ? view_model(view, model) : NULL, *reason, arena);
    }
}

static void redact_status(const struct view *view, struct proto_status *status, struct arena *arena)
{
    for (size_t i = 0; i < status->rows_count; i++) {
        struct proto_status_row *row = &status->rows[i];
        row->files_from = (struct bytes){0};
        redact(view, row->model, &row->reason, arena);
        redact(view, row->model, &row->life.last_exit, arena);
        redact(view, row->model, &row->fabric, arena);
        redact(view, row->model, &row->pull_trouble, arena);
    }
    for (size_t i = 0; i < status->withdrawals_count; i++) {
        redact(view, status->withdrawals[i].model, &status->withdrawals[i].reason, arena);
    }
    for (size_t i = 0; i < status->adapters_count; i++) {
        redact(view, status->adapters[i].model, &status->adapters[i].reason, arena);
    }
    for (size_t i = 0; i < status->rollouts_count; i++) {
        struct proto_rollout *rollout = &status->rollouts[i];
        rollout->policy = (struct proto_rollout_policy){0};
        redact(view, rollout->model, &rollout->waits_for, arena);
        for (size_t step = 0; step < rollout->steps_count; step++) {
            redact(view, rollout->model, &rollout->steps[step].result.detail, arena);
        }
    }
}

void console_reasons_redact(const struct view *view, struct proto_message *message, struct arena *arena)
{
    union proto_any *any = &message->any;
    if (message->opcode == PROTO_STATUS) {
        redact_status(view, &any->status, arena);
    }
    for (size_t i = 0; message->opcode == PROTO_NODES && i < any->nodes.nodes_count; i++) {
        any->nodes.nodes[i].inventory.policy = any->nodes.nodes[i].inventory.dials = (struct bytes){0};
    }
    for (size_t i = 0; message->opcode == PROTO_EVENTS && i < any->events.events_count; i++) {
        redact(view, any->events.events[i].model, &any->events.events[i].reason, arena);
    }
    for (size_t i = 0; message->opcode == PROTO_REQUESTS && i < any->requests.requests_count; i++) {
        struct proto_request_record *request = &any->requests.requests[i];
        redact(view, request->model, &request->reason, arena);
        for (size_t attempt = 0; attempt < request->attempts_count; attempt++) {
            redact(view, request->model, &request->attempts[attempt].left, arena);
        }
    }
}
