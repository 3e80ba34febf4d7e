/* actions: see actions.h. */
#include "router/fleet/actions.h"

#include "base/array.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"

/* Each action is bounded where it is written. Their sum is not, since one step may end any number of requests. */
#define PAYLOAD_BYTES_MAX (SIZE_MAX / 4)

void router_actions_init(struct router_actions *actions)
{
    *actions = (struct router_actions){0};
    buf_init(&actions->payload, PAYLOAD_BYTES_MAX);
}

void router_actions_free(struct router_actions *actions)
{
    mem_free(actions->items);
    ARRAY_FREE(&actions->spendings);
    buf_free(&actions->payload);
}

void router_actions_clear(struct router_actions *actions)
{
    actions->count = actions->spendings.count = 0;
    if (actions->payload.capacity > 1 << 20) {
        buf_free(&actions->payload); /* a burst's memory goes back */
        buf_init(&actions->payload, PAYLOAD_BYTES_MAX);
    } else {
        buf_clear(&actions->payload);
    }
}

struct bytes router_action_payload(const struct router_actions *actions, const struct router_action *action)
{
    return bytes_of(buf_text(&actions->payload) + action->payload_begin, action->payload_length);
}

struct router_action *actions_open(struct router_actions *actions, enum router_action_kind kind, uint64_t target)
{
    ARRAY_RESERVE(actions->items, actions->capacity, actions->count + 1);
    struct router_action *action = &actions->items[actions->count++];
    *action = (struct router_action){.kind = kind, .target = target, .payload_begin = actions->payload.length};
    return action;
}

void actions_close(struct router_actions *actions)
{
    CHECK(actions->count > 0 && !actions->payload.overflow);
    struct router_action *action = &actions->items[actions->count - 1];
    action->payload_length = actions->payload.length - action->payload_begin;
}

void actions_add_header(struct router_actions *actions, uint64_t request, const char *format, ...)
{
    va_list args;
    actions_open(actions, ROUTER_ADD_HEADER, request);
    va_start(args, format);
    buf_vprintf(&actions->payload, format, args);
    va_end(args);
    buf_append_text(&actions->payload, "\r\n");
    actions_close(actions);
}

void actions_ask_leader(struct router_actions *actions, enum proto_opcode opcode, const void *message)
{
    actions_open(actions, ROUTER_ASK_LEADER, 0);
    CHECK(proto_encode(&actions->payload, opcode, message, NULL) == STATUS_OK);
    actions_close(actions);
}

void actions_send(struct router_actions *actions, uint64_t link, enum proto_opcode opcode, const void *message)
{
    CHECK(opcode == PROTO_ATTACH || opcode == PROTO_CANCEL || opcode == PROTO_KV_SNAPSHOT_ASK ||
          opcode == PROTO_DENIALS || opcode == PROTO_RECEIPT);
    actions_send_any(actions, link, opcode, message);
}

void actions_send_any(struct router_actions *actions, uint64_t link, enum proto_opcode opcode, const void *message)
{
    actions_open(actions, ROUTER_SEND, link);
    struct error why = {0};
    if (proto_encode(&actions->payload, opcode, message, &why) != STATUS_OK) {
        /* Every field is bounded before it gets here. */
        LOG_E("router", "encode_failed", "message=%s error=%s", proto_opcode_name(opcode), log_quoted(why.text));
        actions->count--;
        return;
    }
    actions_close(actions);
}
