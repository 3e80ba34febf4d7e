/* outbox: see outbox.h. A request has a queue from when it spends or something is held, until a tick finds nothing held. */
#include "router/shell/outbox.h"

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/batches/store_job.h"
#include "router/shell/shell.h"

enum { STALLED_US = 2000000, MERGED_BYTES_MAX = 8192 };

struct queue {
    struct list node;
    struct list due; /* in outbox.due, or alone */
    bool has_spent, has_written;
    uint64_t request; /* 0: the commits of batches */
    struct router_actions held;
};

struct outbox {
    struct shell *shell;
    struct list queues, due; /* all, and those that go out at the end of this turn of the loop */
    struct map by_request;
    size_t held_bytes;
    bool is_committed; /* since the last step */
    uint64_t committed_us;
    bool is_stalled;
};

static void perform(struct shell *shell, const struct router_action *action, struct bytes payload, bool data_may_wait)
{
    switch (action->kind) {
    case ROUTER_TAKE_BODY:
        http_take_body(shell->http, action->target, action->tenant);
        break;
    case ROUTER_TAKE_PIECE:
        http_take_piece(shell->http, action->target);
        break;
    case ROUTER_ADD_HEADER:
    case ROUTER_KEEP_HEADERS:
    case ROUTER_DROP_HEADERS:
        http_change_headers(shell->http, action, payload);
        break;
    case ROUTER_ANSWER:
        http_answer(shell->http, action, payload);
        break;
    case ROUTER_STREAM_BEGIN:
        http_stream_begin(shell->http, action);
        break;
    case ROUTER_STREAM_DATA:
        http_stream_data(shell->http, action->target, payload, data_may_wait);
        break;
    case ROUTER_STREAM_END:
        http_stream_end(shell->http, action->target);
        break;
    case ROUTER_ABORT:
        http_abort(shell->http, action->target);
        break;
    case ROUTER_STORE:
        store_ask(shell->store, action->job);
        break;
    default:
        UNREACHABLE();
    }
}

static struct queue *queue_of(struct outbox *outbox, uint64_t request)
{
    struct queue *queue = map_get_u64(&outbox->by_request, request);
    if (queue == NULL) {
        queue = mem_new(struct queue);
        queue->request = request;
        list_init(&queue->due);
        router_actions_init(&queue->held);
        list_push_back(&outbox->queues, &queue->node);
        CHECK(map_put_u64(&outbox->by_request, request, queue) == STATUS_OK);
    }
    return queue;
}

static void clear(struct outbox *outbox, struct queue *queue)
{
    outbox->held_bytes -= queue->held.payload.length;
    router_actions_clear(&queue->held);
}

static void remove_queue(struct outbox *outbox, struct queue *queue)
{
    (void)map_remove_u64(&outbox->by_request, queue->request);
    list_remove(&queue->node);
    list_remove(&queue->due);
    router_actions_free(&queue->held);
    mem_free(queue);
}

static void hold(struct outbox *outbox, struct queue *queue, const struct router_action *action, struct bytes payload)
{
    struct router_actions *held = &queue->held;
    if (queue->has_spent && payload.length > 0 && outbox->held_bytes + payload.length > OUTBOX_BYTES_MAX) {
        clear(outbox, queue);
        http_abort(outbox->shell->http, queue->request);
        shell_step(outbox->shell, &(struct router_event){.kind = ROUTER_CLIENT_GONE, .target = queue->request});
        return;
    }
    if (action->kind != ROUTER_STREAM_DATA || held->count == 0 || held->items[held->count - 1].kind != action->kind) {
        struct router_action *copy = actions_open(held, action->kind, action->target);
        *copy = *action;
        copy->payload_begin = held->payload.length;
    }
    buf_append_bytes(&held->payload, payload);
    actions_close(held);
    outbox->held_bytes += payload.length;
}

static bool commit(struct outbox *outbox)
{
    outbox->is_committed = outbox->is_committed || ledger_commit(outbox->shell->ledger, false);
    return outbox->is_committed;
}

/* False: it must wait for the disk. */
static bool release(struct outbox *outbox, struct queue *queue)
{
    if (!commit(outbox) && queue->has_spent) {
        return false;
    }
    queue->has_spent = false;
    for (size_t i = 0; i < queue->held.count; i++) {
        const struct router_action *action = &queue->held.items[i];
        perform(outbox->shell, action, router_action_payload(&queue->held, action), i + 1 < queue->held.count);
        queue->has_written |= action->kind == ROUTER_STREAM_DATA;
    }
    clear(outbox, queue);
    return !queue->has_spent; /* performing may have stepped the core */
}

void outbox_note_step(struct outbox *outbox)
{
    struct router_actions *actions = &outbox->shell->actions;
    for (size_t i = 0; i < actions->spendings.count; i++) {
        ledger_note(outbox->shell->ledger, actions->spendings.items[i].purse);
        queue_of(outbox, actions->spendings.items[i].request)->has_spent = true;
    }
    actions->spendings.count = 0;
    outbox->is_committed = false;
    if (actions->has_advance) {
        actions->has_advance = false;
        (void)commit(outbox);
    }
}

static void ask_leader(struct shell *shell, struct bytes frame)
{
    const unsigned opcode = proto_peek_opcode(frame);
    if ((opcode != PROTO_PURSE_ASK && opcode != PROTO_USAGE_REPORT) || ledger_commit(shell->ledger, true)) {
        links_ask_leader(shell, frame); /* otherwise the core repeats it, as after any loss */
    }
}

void outbox_perform(struct outbox *outbox, const struct router_action *action, struct bytes payload, bool may_wait)
{
    if (action->kind == ROUTER_ASK_LEADER) {
        ask_leader(outbox->shell, payload);
        return;
    }
    const struct shell *shell = outbox->shell;
    const bool is_commit =
        action->kind == ROUTER_STORE && action->job->op == STORE_COMMIT; /* its receipt is in the journal */
    const bool is_output =
        action->kind != ROUTER_TAKE_BODY && action->kind != ROUTER_TAKE_PIECE && action->kind != ROUTER_STORE;
    if (!is_output && !is_commit) {
        perform(outbox->shell, action, payload, false);
        return;
    }
    struct queue *queue = is_commit || shell->defers ? queue_of(outbox, action->target)
                                                     : map_get_u64(&outbox->by_request, action->target);
    if (queue == NULL) {
        if (action->kind < ROUTER_ADD_HEADER || action->kind > ROUTER_DROP_HEADERS) { /* headers send nothing yet */
            (void)commit(outbox);
        }
        perform(outbox->shell, action, payload, may_wait);
        return;
    }
    queue->has_spent |= is_commit;
    const bool defers = shell->defers && queue->held.payload.length + payload.length <= MERGED_BYTES_MAX;
    if (!defers && queue->held.count == 0 && (commit(outbox) || !queue->has_spent)) {
        perform(outbox->shell, action, payload, may_wait);
        return;
    }
    hold(outbox, queue, action, payload);
    const bool merges = shell->is_very_busy && queue->has_written && action->kind == ROUTER_STREAM_DATA;
    if (!defers) {
        (void)release(outbox, queue);
    } else if (!merges && list_empty(&queue->due)) {
        list_push_back(&outbox->due, &queue->due);
    }
}

void outbox_end_turn(struct outbox *outbox)
{
    LIST_FOR_EACH (node, &outbox->due) {
        list_remove(node);
        (void)release(outbox, LIST_ENTRY(node, struct queue, due));
    }
}

void outbox_tick(struct outbox *outbox)
{
    const uint64_t now_us = loop_now_us(&outbox->shell->loop);
    outbox->committed_us = commit(outbox) ? now_us : outbox->committed_us;
    if (outbox->is_stalled != (now_us - outbox->committed_us >= STALLED_US)) {
        outbox->is_stalled = !outbox->is_stalled;
        LOG_W("router", outbox->is_stalled ? "journal_stalled" : "journal_resumed", "folder=%s",
              log_quoted(outbox->shell->options.state));
    }
    LIST_FOR_EACH (node, &outbox->queues) {
        struct queue *queue = LIST_ENTRY(node, struct queue, node);
        const bool is_idle = queue->held.count == 0;
        if (release(outbox, queue) && is_idle) {
            remove_queue(outbox, queue);
        }
    }
}

bool outbox_is_stalled(const struct outbox *outbox)
{
    return outbox->is_stalled;
}

struct outbox *outbox_open(struct shell *shell)
{
    struct outbox *outbox = mem_new(struct outbox);
    *outbox = (struct outbox){.shell = shell, .committed_us = loop_now_us(&shell->loop)};
    list_init(&outbox->queues);
    list_init(&outbox->due);
    map_init(&outbox->by_request, SIZE_MAX); /* the core limits requests */
    return outbox;
}

void outbox_close(struct outbox *outbox)
{
    LIST_FOR_EACH (node, &outbox->queues) {
        remove_queue(outbox, LIST_ENTRY(node, struct queue, node));
    }
    map_free(&outbox->by_request);
    mem_free(outbox);
}
