/* router_turns: see router_turns.h. */
#include "router/streams/router_turns.h"

#include "base/mem.h"
#include "sched/routing/patience.h"

#define TOKEN_S_UNKNOWN (1.0 / 1024) /* about a millisecond, and sums of it are exact: equal turns stay equal */

enum { PLACES_KEPT = 2, STREAMS_PER_CHANGE = 64 };

static uint32_t length_of(const struct stream *stream)
{
    return (uint32_t)(stream->ids.count + stream->request->image_tokens);
}

static double prompt_s(const struct router *router, const struct stream *stream, uint64_t uncached_tokens)
{
    const struct router_model *model = router_model(router, stream_model(stream));
    const struct cost_model unknown = {.token_s = TOKEN_S_UNKNOWN};
    return cost_prefill_s(model != NULL && model->cost.token_s > 0 ? &model->cost : &unknown,
                          length_of(stream) - uncached_tokens, uncached_tokens);
}

/* A long text is encoded later than short ones that came after it, and still goes before them. The later inputs of a large request don't. */
static int64_t rank_of(struct router *router, const struct stream *stream)
{
    if (!request_has_client(stream->request) || stream->choice >= REQUEST_WINDOW_STREAMS) {
        return (int64_t)router->queues.last;
    }
    router->queues.last = MAX_OF(router->queues.last, stream->request->number);
    return stream->hold.is_impatient ? INT64_MAX - (int64_t)stream->request->number : (int64_t)stream->request->number;
}

void turns_insert(struct router *router, struct queue *queue, struct stream *stream)
{
    struct fair_seat *seat = &stream->hold.seat;
    if (seat->account == NULL) {
        seat->claim = router_claim(router, stream->request);
        seat->rank = rank_of(router, stream);
        seat->cost_s = prompt_s(router, stream, length_of(stream));
        fair_enter(&queue->account, seat);
    }
    fair_set(seat, FAIR_WAITS, 0);
    list_push_back(&queue->streams, &stream->queue.node);
    if (stream_new_tokens(stream) > 0) {
        queue->changes += queue->account.all.waiting;
    } else if (queue->account.keys > 1 || seat->key->queue.prev != &seat->in_queue) {
        queue->changes++;
    }
}

void turns_serve(const struct router *router, struct stream *stream, uint64_t uncached_tokens)
{
    fair_set(&stream->hold.seat, FAIR_HOLDS, 0);
    if (stream->attempt == 0) {
        fair_charge(&stream->hold.seat, prompt_s(router, stream, uncached_tokens));
    }
}

void turns_sort(struct queue *queue)
{
    const size_t count = queue->account.all.waiting;
    if (count < 2 || queue->changes * STREAMS_PER_CHANGE < count) {
        return;
    }
    struct fair_turn *turns = fair_order(&queue->account);
    struct list *first_new = &queue->streams;
    list_init(&queue->streams);
    for (size_t i = 0; i < count; i++) {
        struct stream *stream = CONTAINER_OF(turns[i].seat, struct stream, hold.seat);
        const bool has_begun = stream_new_tokens(stream) > 0;
        list_insert_before(has_begun ? first_new : &queue->streams, &stream->queue.node);
        first_new = !has_begun && first_new == &queue->streams ? &stream->queue.node : first_new;
    }
    queue->changes = 0;
    mem_free(turns);
}

/* Where a key's newest request goes first, its patient ones would otherwise wait until the overload ends. */
static void promote_patient(struct router *router, struct queue *queue)
{
    LIST_FOR_EACH (node, &queue->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        struct fair_seat *seat = &stream->hold.seat;
        const struct patience *patience = map_get_u64(&router->patience, seat->claim.key);
        if (patience == NULL || seat->state != FAIR_WAITS) {
            continue;
        }
        const bool is_impatient =
            router->now_us < patience->until_us &&
            !patience_is_outlived(patience, router->now_us - stream->hold.came_us, router->now_us);
        if (is_impatient != stream->hold.is_impatient) {
            stream->hold.is_impatient = is_impatient;
            fair_set(seat, FAIR_RESTS, 0);
            seat->rank = rank_of(router, stream);
            fair_set(seat, FAIR_WAITS, 0);
            queue->changes++;
        }
    }
}

/* The account's unit is the time of one replica. */
void turns_tick(struct router *router, struct queue *queue)
{
    struct fair *account = &queue->account;
    double replicas = 0;
    double slots = 0;
    account->is_full = account->all.waiting > 0;
    FLEET_FOR_EACH (replica, &router->fleet, queue->model) {
        if (replica_open(replica)) {
            replicas++;
            slots += (double)replica->hold.batch_streams;
            account->is_full &= !hold_has_slot(&replica->hold);
        }
    }
    account->slot_share = 1 / MAX_OF(slots, 1.0);
    fair_pass(account, replicas * (double)(router->now_us - queue->ticked_us) / 1e6);
    queue->ticked_us = router->now_us;
    if (router->patience.count > 0) {
        promote_patient(router, queue);
    }
    queue->changes += account->keys > 1 || queue->changes > 0 ? account->all.waiting : 0;
}

uint64_t turns_places_left(const struct router *router, const struct stream *stream, bool is_unbounded)
{
    const struct fair_seat *seat = &stream->hold.seat;
    if (stream_new_tokens(stream) > 0 || seat->claim.tier == FAIR_PRIORITY) {
        return 0;
    }
    const struct router_model *model = is_unbounded ? router_model(router, stream_model(stream)) : NULL;
    if (model != NULL && router->now_us < model->classes[stream->request->class].overtaken_until_us) {
        return UINT32_MAX;
    }
    return (seat->claim.tier >= FAIR_FLEX ? PLACES_KEPT : 0) + (seat->key->streams > 0 ? PLACES_KEPT : 0);
}
