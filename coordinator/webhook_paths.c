/* coordinator/webhook_paths: see webhook_paths.h. */
#include "coordinator/webhook_paths.h"

#include "base/check.h"
#include "base/input/url.h"

static void hide_url(struct bytes *url, struct arena *arena)
{
    if (url->length > 0) {
        char *text = arena_alloc(arena, URL_HIDDEN_BYTES);
        CHECK(text != NULL);
        *url = url_hide(*url, text);
    }
}

/* The history has the URLs that changes have replaced. */
static enum status hide_past(struct bytes *past, struct arena *arena, struct error *error)
{
    struct proto_message message;
    if (!bytes_contains(*past, "://")) {
        return STATUS_OK;
    }
    enum status status = proto_decode(*past, arena, &message, error);
    for (size_t i = 0; status == STATUS_OK && i < message.any.past.things_count; i++) {
        hide_url(&message.any.past.things[i].alert_url, arena);
    }
    struct buf hidden;
    buf_init(&hidden, PROTO_STATE_BYTES_MAX);
    status = status == STATUS_OK ? proto_encode(&hidden, PROTO_PAST, &message.any, error) : status;
    if (status == STATUS_OK) {
        uint8_t *kept = arena_alloc(arena, hidden.length);
        CHECK(kept != NULL);
        *past = bytes_of(memcpy(kept, hidden.data, hidden.length), hidden.length);
    }
    buf_free(&hidden);
    return status;
}

static enum status hide_all(struct proto_message *message, struct arena *arena, struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; message->opcode == PROTO_BUDGETS && i < message->any.budgets.alerts_count; i++) {
        hide_url(&message->any.budgets.alerts[i].url, arena);
    }
    if (message->opcode == PROTO_FLEET) {
        struct proto_fleet *fleet = &message->any.fleet;
        for (size_t i = 0; i < fleet->alerts_count; i++) {
            hide_url(&fleet->alerts[i].url, arena);
        }
        for (size_t i = 0; i < fleet->history_count && status == STATUS_OK; i++) {
            status = hide_past(&fleet->history[i].past, arena, error);
        }
    }
    return status;
}

enum status webhook_paths_hide(const struct fsm *fsm, const char *who, struct buf *frame, struct error *error)
{
    if (!bytes_contains(buf_bytes(frame), "://") ||
        fsm_operator_may(fsm, who, PROTO_CMD_ALERT_PUT, &(struct fsm_outcome){0})) {
        return STATUS_OK;
    }
    struct arena arena;
    struct proto_message message;
    struct buf whole = *frame;
    arena_init(&arena, SIZE_MAX); /* the frame is our own */
    buf_init(frame, PROTO_STATE_BYTES_MAX);
    enum status status = proto_decode(buf_bytes(&whole), &arena, &message, error);
    status = status == STATUS_OK ? hide_all(&message, &arena, error) : status;
    status = status == STATUS_OK ? proto_encode(frame, message.opcode, &message.any, error) : status;
    arena_free(&arena);
    buf_free(&whole);
    return status;
}
