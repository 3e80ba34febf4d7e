/* router_holds: see router_holds.h. */
#include "router/streams/router_holds.h"

#include "base/check.h"
#include "router/admission/router_overload.h"
#include "router/streams/router_turns.h"
#include "sched/engine/credits.h"

/* NULL: the stream is not held, or its replica has closed. */
static struct replica *best_of(const struct router *router, const struct stream *stream)
{
    struct replica *best =
        stream->hold.reason != HOLD_NONE ? fleet_of_link(&router->fleet, stream->queue.best_link) : NULL;
    return best != NULL && replica_open(best) ? best : NULL;
}

/* A client that has named a time keeps half of it for the answer. */
static uint64_t caches_wait_us(const struct router *router, const struct stream *stream)
{
    const uint64_t limits_ms[] = {overload_left_ms(router, stream), stream->request->asked.first_token_ms};
    uint64_t wait_us = request_has_client(stream->request) ? router->config.hold_us : 0;
    for (size_t i = 0; i < COUNT_OF(limits_ms); i++) {
        wait_us = limits_ms[i] > 0 ? MIN_OF(wait_us, limits_ms[i] * 1000 / 2) : wait_us;
    }
    return wait_us;
}

void holds_enter(const struct router *router, struct stream *stream)
{
    stream->hold.tenant = load_u32le(stream->request->keys.cache);
    stream->hold.adapter = stream->request->adapter.path != NULL ? load_u32le(stream->request->adapter.digest) | 1 : 0;
    stream->hold.tier = stream->request->class;
    stream->hold.is_impatient = overload_is_impatient(router, stream->request);
    stream->hold.has_unrated_work = stream->request->asked.images.are_shown || stream->request->image_tokens > 0 ||
                                    stream->request->asked.passed.audio.length > 0;
    stream->hold.reason = HOLD_NONE;
    stream->queue.is_admitted = false;
    if (stream->queue.queued_us == 0) {
        stream->hold.came_us = router->now_us;
        stream->hold.caches_until_us = router->now_us + caches_wait_us(router, stream);
    }
}

void holds_allow(const struct router *router, struct stream *stream, struct fleet_need *need)
{
    struct router_model *model = router_model(router, stream_model(stream));
    if (model == NULL) {
        return;
    }
    need->answer_tokens = model->traffic.answer_tokens;
    if (stream->attempt == 0 && stream_new_tokens(stream) == 0 && !stream_is_suspect(stream)) {
        need->hold = &stream->hold;
        need->prefixes = &model->prefixes;
        need->now_us = router->now_us;
    }
}

void holds_set(struct router *router, struct stream *stream, const struct replica *best,
               const struct fleet_choice *choice)
{
    const enum hold_reason reason = best != NULL ? choice->hold : HOLD_NONE;
    if (stream->choice == 0 && (reason == HOLD_CACHES) != (stream->hold.reason == HOLD_CACHES)) {
        story_wait(stream->request, reason == HOLD_CACHES ? "full caches" : "router queue", router->now_us);
    }
    stream->hold.reason = reason;
    if (best != NULL) {
        stream->queue.best_link = best->link;
        stream_expect(stream, choice->uncached_tokens);
    }
}

/* One that is not admitted would time out while it waits for the caches, and a router that ends can't wait for them. */
void holds_tick(struct router *router, struct queue *queue)
{
    queue->admitted = 0;
    queue->has_ticked = true;
    LIST_FOR_EACH (node, &queue->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        if (stream->hold.reason == HOLD_NONE && !stream->queue.is_admitted) {
            continue;
        }
        if (stream_is_over(stream) || stream_is_suspect(stream) || best_of(router, stream) == NULL) {
            holds_set(router, stream, NULL, NULL);
            stream->queue.is_admitted = false;
        } else if (stream->hold.reason == HOLD_CACHES && (!stream->queue.is_admitted || router->ending)) {
            stream->hold.caches_until_us = 0;
        }
        queue->admitted += stream->queue.is_admitted;
    }
}

struct holds_walk holds_begin(const struct router *router, struct queue *queue)
{
    const struct replica *offered = fleet_of_link(&router->fleet, queue->offered_link);
    const struct holds_walk walk = {.queue = queue,
                                    .rules = {.offered = offered != NULL ? &offered->hold : NULL,
                                              .is_tick = queue->has_ticked,
                                              .now_us = router->now_us}};
    queue->offered_link = 0;
    queue->has_ticked = false;
    return walk;
}

bool holds_is_due(const struct router *router, const struct holds_walk *walk, const struct stream *stream)
{
    const struct replica *best = best_of(router, stream);
    return best == NULL || hold_is_due(&walk->rules, &stream->hold, &best->hold);
}

bool holds_pass(struct router *router, struct holds_walk *walk, struct stream *stream, bool was_due)
{
    struct replica *best = stream_is_over(stream) ? NULL : best_of(router, stream);
    if (best == NULL) {
        return true;
    }
    if (!walk->has_plans) {
        walk->places = fleet_places(&router->fleet, walk->queue->model);
        walk->has_plans = true;
    }
    const uint64_t admitted = walk->queue->admitted, free = walk->places.free - MIN_OF(admitted, walk->places.free);
    const bool may_admit = !stream->request->has_wait_limit || stream->hold.reason == HOLD_CACHES;
    if (!stream->queue.is_admitted && may_admit && free > 0 &&
        credits_may_take(free, walk->places.waiting + admitted, walk->places.running,
                         turns_places_left(router, stream, stream->hold.reason == HOLD_BACKLOG))) {
        stream->queue.is_admitted = true;
        walk->queue->admitted++;
        overload_placed(router, stream);
    }
    return hold_plan(&walk->rules, &best->hold, &stream->hold, was_due);
}

void holds_end(struct router *router, const struct holds_walk *walk)
{
    if (walk->has_plans) {
        FLEET_FOR_EACH (replica, &router->fleet, walk->queue->model) {
            replica->hold.planned = (struct hold_planned){0};
        }
    }
}
