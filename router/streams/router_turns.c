/* router_turns: see router_turns.h. */
#include "router/streams/router_turns.h"

enum { BEGUN = -2, LIFTED = -1 /* ranks before those of the classes */ };

#define TOKEN_S_UNKNOWN (1.0 / 1024) /* about a millisecond, and sums of it are exact: equal turns stay equal */

static bool came_before(const struct stream *a, const struct stream *b)
{
    return a->request->number != b->request->number ? a->request->number < b->request->number : a->choice < b->choice;
}

/* The lowest goes first. */
static int rank_of(const struct stream *stream)
{
    return stream_new_tokens(stream) > 0 ? BEGUN : stream->queue.is_lifted ? LIFTED : (int)stream->request->class;
}

static bool goes_before(const struct stream *a, const struct stream *b)
{
    const int rank_a = rank_of(a), rank_b = rank_of(b);
    return rank_a != rank_b                                    ? rank_a < rank_b
           : rank_a != BEGUN && a->queue.turn != b->queue.turn ? a->queue.turn < b->queue.turn
                                                               : came_before(a, b);
}

static struct fair *turns_of(const struct router *router, const struct stream *stream)
{
    struct router_model *model = router_model(router, stream_model(stream));
    return model != NULL ? &model->turns[stream->request->class] : NULL;
}

static uint64_t length_of(const struct stream *stream)
{
    return stream->ids.count + stream->request->image_tokens;
}

/* What a replica takes for the stream's tokens from `first` on; its model is in the view. */
static double seconds_from(const struct router *router, const struct stream *stream, uint64_t first)
{
    const struct cost_model *cost = &router_model(router, stream_model(stream))->cost;
    const uint64_t count = length_of(stream) - first;
    return (cost->token_s > 0 ? cost->token_s : TOKEN_S_UNKNOWN) * (double)count +
           cost->kv_token_s * (double)cost_kv_tokens(first, count);
}

static uint64_t tenant_of(const struct stream *stream)
{
    return load_u64le(stream->request->keys.cache);
}

/* A long text is encoded later than short ones that came after it. Its tenant's streams that did pass their turns on,
 * each to the one before it; returns the place that is left for this one, whose own would be before `at`. All do
 * that for the stream of an impatient tenant. */
static struct list *pass_turns_on(struct queue *queue, struct stream *stream, struct list *at)
{
    for (struct list *node = at->prev, *before; node != &queue->streams; node = before) {
        struct stream *other = LIST_ENTRY(node, struct stream, queue.node);
        before = node->prev;
        if (rank_of(other) != rank_of(stream) || tenant_of(other) != tenant_of(stream)) {
            continue;
        }
        if (came_before(other, stream) && (!stream->hold.is_impatient || other->request == stream->request)) {
            break;
        }
        const double turn = other->queue.turn;
        other->queue.turn = stream->queue.turn;
        stream->queue.turn = turn;
        struct list *behind = node->next;
        list_remove(node);
        list_insert_before(at, node);
        at = behind == at ? node : behind;
    }
    return at;
}

/* in_order: none of its tenant that came later is there. */
static void insert(struct router *router, struct queue *queue, struct stream *stream, bool in_order)
{
    struct fair *turns = turns_of(router, stream);
    const bool is_new = !stream->queue.has_turn && turns != NULL;
    if (is_new) {
        stream->queue.turn_s = seconds_from(router, stream, 0);
        stream->queue.turn = fair_enter(turns, tenant_of(stream), stream->queue.turn_s);
        stream->queue.has_turn = true;
    }
    struct list *at = &queue->streams; /* most go to its end */
    while (at->prev != &queue->streams && goes_before(stream, LIST_ENTRY(at->prev, struct stream, queue.node))) {
        at = at->prev;
    }
    if (is_new && !in_order) {
        at = pass_turns_on(queue, stream, at);
    }
    list_insert_before(at, &stream->queue.node);
}

/* In an engine's queue, a class that is being overtaken could wait for minutes. Here its wait is predicted and limited. */
uint64_t turns_places_left(const struct router *router, const struct stream *stream)
{
    const struct router_model *model = router_model(router, stream_model(stream));
    const enum fair_class class = stream->request->class;
    if (model == NULL || rank_of(stream) < 0) {
        return 0;
    }
    return router->now_us < model->classes[class].overtaken_until_us
               ? UINT32_MAX
               : fair_leaves(&model->turns[class], class, stream->queue.turn);
}

void turns_insert(struct router *router, struct queue *queue, struct stream *stream)
{
    /* The later inputs of a large request queue behind its tenant's other requests. */
    const bool is_last = stream->request->number >= router->queues.last && !stream->hold.is_impatient;
    insert(router, queue, stream, stream->choice >= REQUEST_WINDOW_STREAMS || is_last);
    router->queues.last =
        MAX_OF(router->queues.last, request_has_client(stream->request) ? stream->request->number : 0);
}

/* Whoever of the lower classes has waited longest for the model; NULL: nobody. They stand at the end. */
static struct stream *longest_below(const struct queue *queue, const struct stream *served)
{
    struct stream *longest = NULL;
    for (struct list *node = queue->streams.prev; node != &queue->streams; node = node->prev) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        if (rank_of(stream) <= rank_of(served)) {
            break;
        }
        if (longest == NULL || came_before(stream, longest)) {
            longest = stream;
        }
    }
    return longest;
}

/* One of a higher class was served: perhaps it is time for one of those below. */
static void lift(struct router *router, const struct stream *served)
{
    struct router_model *model = router_model(router, stream_model(served));
    if (model == NULL || served->queue.is_lifted || !fair_pass(&model->below, served->queue.turn_s)) {
        return;
    }
    struct queue *queue = router_queue(router, model->name);
    struct stream *stream = queue != NULL ? longest_below(queue, served) : NULL;
    if (stream == NULL) {
        fair_has_none(&model->below);
    } else if (fair_lifts(&model->below, stream->queue.turn_s)) {
        stream->queue.is_lifted = true;
        list_remove(&stream->queue.node);
        insert(router, queue, stream, true);
    }
}

void turns_serve(struct router *router, const struct stream *stream, uint64_t uncached_tokens)
{
    struct fair *turns = turns_of(router, stream);
    if (turns != NULL && stream->attempt == 0) {
        fair_serve(turns, stream->queue.turn);
        fair_take(turns, tenant_of(stream), stream->queue.turn_s);
        fair_charge(turns, tenant_of(stream),
                    seconds_from(router, stream, length_of(stream) - uncached_tokens) - stream->queue.turn_s);
        lift(router, stream);
    }
}

void turns_charge(struct router *router, const struct stream *stream)
{
    struct fair *turns = turns_of(router, stream);
    if (turns != NULL && stream->attempt > 0) {
        fair_charge(turns, tenant_of(stream),
                    seconds_from(router, stream, length_of(stream) - stream_new_tokens(stream)));
    } else if (turns != NULL && stream->queue.has_turn && fair_is_shared(turns)) {
        struct queue *queue = router_queue(router, stream_model(stream));
        if (queue != NULL) {
            queue->turns_are_due = true;
        } else {
            fair_deal(turns);
        }
    }
}

void turns_deal(struct router *router, struct queue *queue)
{
    struct router_model *model = router_model(router, queue->model);
    struct list waiting;
    list_init(&waiting);
    LIST_FOR_EACH (node, &queue->streams) {
        list_remove(node);
        list_push_back(&waiting, node);
    }
    for (size_t i = 0; model != NULL && i < FAIR_CLASSES; i++) {
        fair_deal(&model->turns[i]);
    }
    LIST_FOR_EACH (node, &waiting) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        stream->queue.has_turn = stream->queue.has_turn && stream->attempt > 0;
        list_remove(node);
        insert(router, queue, stream, true);
    }
    queue->turns_are_due = false;
}
