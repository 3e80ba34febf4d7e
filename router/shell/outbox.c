/* outbox: see outbox.h. A request has a queue from when it spends until a tick finds the ledger committed. */
#include "router/shell/outbox.h"

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/batches/store_job.h"
#include "router/shell/shell.h"

enum { STALLED_US = 2000000, BATCHES = 0 /* the target of STORE, and no request's number */ };

struct queue {
    struct list node;
    uint64_t request;
    struct router_actions held;
};

struct outbox {
    struct shell *shell;
    struct list queues;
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
        http_add_header(shell->http, action->target, payload);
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
    router_actions_free(&queue->held);
    mem_free(queue);
}

static void hold(struct outbox *outbox, struct queue *queue, const struct router_action *action, struct bytes payload)
{
    struct router_actions *held = &queue->held;
    if (payload.length > OUTBOX_BYTES_MAX - outbox->held_bytes) {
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

static void release(struct outbox *outbox, struct queue *queue)
{
    for (size_t i = 0; i < queue->held.count; i++) {
        const struct router_action *action = &queue->held.items[i];
        perform(outbox->shell, action, router_action_payload(&queue->held, action), true);
    }
    clear(outbox, queue);
}

static bool commit(struct outbox *outbox)
{
    outbox->is_committed = outbox->is_committed || ledger_commit(outbox->shell->ledger, false);
    return outbox->is_committed;
}

void outbox_note_step(struct outbox *outbox)
{
    struct router_actions *actions = &outbox->shell->actions;
    for (size_t i = 0; i < actions->spendings.count; i++) {
        ledger_note(outbox->shell->ledger, actions->spendings.items[i].purse);
        (void)queue_of(outbox, actions->spendings.items[i].request);
    }
    actions->spendings.count = 0;
    outbox->is_committed = false;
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
    struct queue *queue = map_get_u64(&outbox->by_request, action->target);
    if (action->kind == ROUTER_STORE) { /* a commit's receipt is in the journal */
        queue = action->job->op == STORE_COMMIT ? queue_of(outbox, BATCHES) : NULL;
    }
    const bool is_committed = commit(outbox);
    if (queue != NULL && (!is_committed || queue->held.count > 0)) {
        hold(outbox, queue, action, payload);
    } else {
        perform(outbox->shell, action, payload, may_wait);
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
        if (commit(outbox)) {
            release(outbox, queue);
        }
        if (outbox->is_committed) { /* the release has spent nothing more */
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
