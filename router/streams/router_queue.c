/* router_queue: see router_queue.h. */
#include "router/streams/router_queue.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "router/admission/router_images.h"
#include "router/admission/router_money.h"
#include "router/admission/router_overload.h"
#include "router/admission/router_purchase.h"
#include "router/admission/router_shared.h"
#include "router/admission/router_targets.h"
#include "router/admission/router_usage.h"
#include "router/core/router_counts.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_versions.h"
#include "router/streams/router_copies.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_followers.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_holds.h"
#include "router/streams/router_submits.h"
#include "router/streams/router_suspects.h"
#include "router/streams/router_turns.h"
#include "sched/routing/split.h"

enum { REFUSED_AGAIN_US = 100000 /* everybody refused: ask again after this */ };

void queues_open(struct router *router)
{
    list_init(&router->queues.all);
    list_init(&router->queues.due);
    map_init(&router->queues.by_model, SIZE_MAX);
}

static struct queue *queue_of(struct router *router, const char *model)
{
    struct queue *queue = router_queue(router, model);
    if (queue == NULL) {
        queue = mem_new(struct queue);
        (void)format_into(queue->model, sizeof(queue->model), "%s", model);
        list_init(&queue->streams);
        list_init(&queue->due);
        fair_init(&queue->account);
        queue->ticked_us = router->now_us;
        list_push_back(&router->queues.all, &queue->node);
        CHECK(map_put(&router->queues.by_model, bytes_of_text(queue->model), queue) == STATUS_OK);
    }
    return queue;
}

static void forget(struct router *router, struct queue *queue)
{
    CHECK(list_empty(&queue->streams));
    (void)map_remove(&router->queues.by_model, bytes_of_text(queue->model));
    list_remove(&queue->node);
    list_remove(&queue->due);
    fair_free(&queue->account);
    mem_free(queue);
}

void queues_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->queues.all) {
        forget(router, LIST_ENTRY(node, struct queue, node));
    }
    map_free(&router->queues.by_model);
}

static void make_due(struct router *router, struct queue *queue)
{
    if (queue != NULL && !list_empty(&queue->streams) && list_empty(&queue->due)) {
        list_push_back(&router->queues.due, &queue->due);
    }
}

void queues_wake(struct router *router)
{
    LIST_FOR_EACH (node, &router->queues.all) {
        make_due(router, LIST_ENTRY(node, struct queue, node));
    }
}

void queue_offer(struct router *router, const struct replica *replica)
{
    struct queue *queue = replica_has_place(replica, 0) ? router_queue(router, replica->model) : NULL;
    if (queue != NULL) {
        queue->offered_link = replica->link;
        make_due(router, queue);
    }
}

void queue_enter(struct router *router, struct stream *stream)
{
    if (hedges_take_over(router, stream)) {
        return;
    }
    stream_leave_replica(stream);
    stream_move(stream, STREAM_WAITING, router->now_us);
    purchase_end_call(router, stream);
    if (!stream->request->path->enter(router, stream)) {
        return;
    }
    struct openai_error error;
    if (suspects_is_quarantined(router, stream->request, &error)) {
        ends_fail(router, stream, &error);
        return;
    }
    if (!money_goes_on(router, stream)) {
        money_park(router, stream);
        return;
    }
    if (followers_serve(router, stream)) {
        return;
    }
    struct queue *queue = queue_of(router, stream_model(stream));
    queue->may_have_suspects |= stream_is_suspect(stream);
    holds_enter(router, stream);
    turns_insert(router, queue, stream);
    overload_enter(router, stream);
    stream->queue.counted_us = router->now_us;
    stream->queue.queued_us = stream->queue.queued_us != 0 ? stream->queue.queued_us : router->now_us;
    make_due(router, queue);
}

/* Where replicas have roles: one that goes on with streams, or, for a prompt that would disturb those that run there,
 * one that computes it first. Without either kind, whoever is there. */
static struct replica *pick_by_role(struct router *router, struct stream *stream, struct fleet_need *need,
                                    struct fleet_choice *choice, bool *prefills)
{
    struct fleet_choice first;
    need->roles = 1U << PROTO_ROLE_BOTH | 1U << PROTO_ROLE_DECODE;
    struct replica *decode = fleet_pick(&router->fleet, need, choice);
    if (decode == NULL) {
        need->roles = 0;
        return fleet_pick(&router->fleet, need, choice);
    }
    if (stream_new_tokens(stream) > 0 || !stream->request->path->may_split) {
        return decode;
    }
    need->roles = 1U << PROTO_ROLE_PREFILL;
    need->capacity_tokens = (uint64_t)stream->prompt_tokens + 1;
    struct replica *prefill = fleet_pick(&router->fleet, need, &first);
    const uint64_t held = choice->holders_count > 0 ? choice->holders[0].blocks * PREFIX_BLOCK_TOKENS : 0;
    const struct split_question question = {
        .uncached_tokens =
            MIN_OF(choice->uncached_tokens, need->image_tokens + need->ids_count - MIN_OF(held, need->ids_count)),
        .new_tokens_max = stream->max_tokens,
        .decode_streams = decode->running,
        .decode_s = choice->first_s,
        .prefill_s = prefill != NULL ? first.first_s : 0,
    };
    if (prefill == NULL || prefill->is_near != decode->is_near || !split_is_worth(&question) ||
        memcmp(prefill->cache_salt, decode->cache_salt, sizeof(decode->cache_salt)) != 0) {
        return decode;
    }
    *prefills = true;
    stream->copies.ahead = (struct stream_ahead){.link = decode->link};
    *choice = first;
    return prefill;
}

static bool others_wait(const struct queue *queue)
{
    LIST_FOR_EACH (node, &queue->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        if (!stream_is_over(stream) && !stream_is_suspect(stream) && !suspects_hold(stream) &&
            stream->request->failover.block_us == 0 && stream->hold.reason != HOLD_CACHES) {
            return true;
        }
    }
    return false;
}

static bool has_place_inside(const struct fleet_fence *fence)
{
    bool has = fence->count == 0;
    for (size_t i = 0; i < fence->count; i++) {
        has |= replica_has_place(fence->replicas[i], 0);
    }
    return has;
}

/* In place of one outside of the fence: the least busy one inside that has its role. */
static struct replica *pick_inside(struct router *router, const struct fleet_fence *fence, struct replica *picked,
                                   struct fleet_need *need, struct fleet_choice *choice)
{
    if (picked == NULL || fleet_fence_allows(fence, picked)) {
        return picked;
    }
    size_t first = 0;
    for (size_t i = 1; i < fence->count; i++) {
        first = fence->replicas[i]->streams_count < fence->replicas[first]->streams_count ? i : first;
    }
    struct replica *inside = NULL;
    need->roles = 1U << picked->role;
    for (size_t i = 0; i < fence->count && inside == NULL; i++) {
        need->link = fence->replicas[(first + i) % fence->count]->link;
        inside = fleet_pick(&router->fleet, need, choice);
    }
    return inside;
}

/* Holding keeps a replica's queue short, unless nobody knows how much keeps it busy. */
static uint64_t places_left(const struct router *router, const struct stream *stream)
{
    FLEET_FOR_EACH (replica, &router->fleet, stream_model(stream)) {
        if (replica_open(replica)) {
            return turns_places_left(router, stream, replica->load.report.intake_tokens == 0);
        }
    }
    return 0;
}

struct replica *queue_pick(struct router *router, struct stream *stream, struct fleet_choice *choice)
{
    const struct fleet_fence fence = suspects_fence(&router->fleet, stream);
    if (suspects_hold(stream) || !has_place_inside(&fence)) {
        return NULL;
    }
    struct fleet_need need = stream_need(stream);
    holds_allow(router, stream, &need);
    need.leaves = need.alone == NULL ? places_left(router, stream) : 0;
    need.others_wait = need.alone != NULL && others_wait(queue_of(router, stream_model(stream)));
    const uint64_t left_ms = overload_left_ms(router, stream);
    if (left_ms > 0 && (need.first_s == 0 || need.first_s > (double)left_ms / 1e3)) {
        need.first_s = (double)left_ms / 1e3;
    }
    struct replica *replica = NULL;
    bool prefills = false;
    const bool is_copied =
        stream->copies.holder[0] != '\0' && stream->copies.ahead.link != 0; /* its blocks are there already */
    need.link = is_copied ? stream->copies.ahead.link : need.alone == NULL ? stream->failover.apart_link : 0;
    if (need.link != 0) {
        replica = fleet_pick(&router->fleet, &need, choice);
        need.link = 0;
    }
    if (replica == NULL) {
        replica = need.alone == NULL && fleet_has_role(&router->fleet, stream_model(stream), PROTO_ROLE_PREFILL)
                      ? pick_by_role(router, stream, &need, choice, &prefills)
                      : fleet_pick(&router->fleet, &need, choice);
    }
    replica = pick_inside(router, &fence, replica, &need, choice);
    if (replica == NULL || !submits_may_send(router, stream, replica)) {
        return NULL;
    }
    stream->copies.prefills = prefills;
    const struct replica *holder = map_get(&router->fleet.by_name, bytes_of_text(stream->copies.holder));
    const bool may_ask = holder != NULL ? replica_is_within(holder, need.within) : need.within[0] == '\0';
    if (stream->copies.holder[0] != '\0' && holder != replica && may_ask) {
        fleet_choice_add_holder(choice, stream->copies.holder, stream->copies.holder_blocks);
    }
    return replica;
}

static void count_submission(struct router *router, const struct stream *stream)
{
    counts_submission(router, stream);
    if (stream->failover.resuming) {
        metric_add(stream_new_tokens(stream) > 0 ? router->metrics.resumed : router->metrics.restarted, 1);
    }
    if (stream->class_id != stream->replica->class_id) {
        metric_add(router->metrics.class_changed, 1);
    }
}

/* What the model's other streams go by. */
static void note_submission(struct router *router, const struct stream *stream, const struct fleet_choice *choice)
{
    struct router_model *model = router_model(router, stream_model(stream));
    if (model == NULL) {
        return;
    }
    model->cost = choice->is_guess ? model->cost : choice->usual;
    if (stream->failover.resuming) {
        retry_spend(&model->retry, router->now_us);
    } else if (stream->attempt == 0) {
        retry_count(&model->retry);
    }
}

static void count_wait(const struct router *router, struct stream *stream)
{
    stream->queue.waited_us += stream->queue.is_admitted ? 0 : router->now_us - stream->queue.counted_us;
}

void queue_submit(struct router *router, struct stream *stream, struct replica *replica,
                  const struct fleet_choice *choice)
{
    count_wait(router, stream);
    list_remove(&stream->queue.node);
    if (stream->queue.is_admitted) {
        stream->queue.is_admitted = false;
        queue_of(router, stream_model(stream))->admitted--;
    } else {
        overload_placed(router, stream);
    }
    replica->others_first -= replica->others_first > 0 && !stream_is_suspect(stream);
    stream_enter_replica(stream, replica, choice->uncached_tokens);
    stream_expect(stream, choice->uncached_tokens);
    hold_sent(&replica->hold, &stream->hold, stream->submit, choice->first_s, router->now_us);
    note_submission(router, stream, choice);
    turns_serve(router, stream, choice->uncached_tokens);
    stream->epoch = replica->epoch;
    stream->attempt = MAX_OF(stream->attempt, stream->hedge.attempt) + 1;
    stream->predicted_s = choice->is_guess ? 0 : choice->first_s;
    stream->ids_at_submit = stream->ids.count;
    shared_placed(stream);
    stream->heard_us = router->now_us;
    if (stream->class_id == 0) {
        stream->class_id = replica->class_id;
    }
    const bool is_untold =
        !stream->request->head_sent && stream->request->streams_count == 1 && stream_new_tokens(stream) == 0;
    if (stream->request->answer.fingerprint == 0 || is_untold) {
        stream->request->answer.fingerprint = stream_fingerprint(stream);
    }
    router_continue(router, stream->request);
    if (stream->attempt == 1) {
        stream->request->progress_us = stream->request->streams_count > 1 ? router->now_us : 0;
        hedges_count(router, stream);
        copies_remember(router, stream);
    }
    story_placed(stream, choice, router->now_us);
    access_placed(&stream->request->access, replica->name, router->now_us);
    count_submission(router, stream);
    stream->failover.resuming = stream->failover.is_retry = stream->failover.was_refused = false;
    stream->failover.is_alone = stream_is_suspect(stream);
    stream->failover.apart_link = 0;
    if (!stream->copies.prefills) {
        stream->copies.ahead = (struct stream_ahead){0};
    }
    usage_advance(router, stream);
    struct proto_submit message = stream_submission(stream, choice);
    submits_send(router, stream, replica, choice->uncached_tokens, &message);
    stream->copies.holder[0] = '\0';
    stream_move(stream, STREAM_SUBMITTED, router->now_us);
}

/* gates_readmit will take it back from a fallback. */
static bool goes_home(const struct router *router, const struct stream *stream)
{
    return targets_can_return(router, stream->request) && versions_is_stranded(router, stream->request);
}

/* Where it went; NULL: it waits on, or is over. Replicas that were not there when it came may hold less than it was
 * judged by. */
static const struct replica *place(struct router *router, struct stream *stream)
{
    struct fleet_choice choice;
    struct openai_error error;
    const struct request_purchase *purchase = &stream->request->purchase;
    if (purchase->is_left || (purchase->was_refused && goes_home(router, stream))) {
        return NULL;
    }
    if (suspects_is_quarantined(router, stream->request, &error) ||
        !purchase_is_allowed(router, stream->request, &error) ||
        (stream->attempt == 0 && stream_new_tokens(stream) == 0 && !stream_fit(stream, &router->fleet, &error))) {
        ends_fail(router, stream, &error);
        return NULL;
    }
    const struct router_model *model = stream->failover.is_retry ? router_model(router, stream_model(stream)) : NULL;
    if (model != NULL && !retry_may(&model->retry, router->now_us)) {
        return NULL;
    }
    struct replica *replica = queue_pick(router, stream, &choice);
    if (replica != NULL && overload_is_too_late(router, stream, &choice, &error)) {
        ends_fail(router, stream, &error);
        return NULL;
    }
    holds_set(router, stream, replica, &choice);
    if (stream->hold.reason != HOLD_NONE) {
        return NULL;
    }
    if (replica != NULL) {
        queue_submit(router, stream, replica, &choice);
    } else if (stream->failover.refused_count > 0) {
        stream->failover.refused_count = 0;
        stream->queue.retry_us = router->now_us + REFUSED_AGAIN_US;
    }
    return replica;
}

/* It waits for more than its turn: no replica has its weights in its region, say. */
static bool is_stranded(const struct router *router, struct stream *stream)
{
    return stream_prospect(stream, &router->fleet).when < PROSPECT_FULL;
}

/* One at a time, in the queue's order. True: others wait on. */
static bool place_suspects(struct router *router, const struct queue *queue)
{
    if (!queue->may_have_suspects) {
        return false;
    }
    bool some_wait = false;
    const void *turn = fleet_suspect(&router->fleet, queue->model);
    LIST_FOR_EACH (node, &queue->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        if (stream_is_over(stream) || !stream_is_suspect(stream) || router->now_us < stream->queue.retry_us) {
            continue;
        }
        if (suspects_hold(stream)) {
            fleet_release(&router->fleet, queue->model, stream);
            continue;
        }
        if (turn == NULL || turn == stream) {
            const bool is_placed = place(router, stream) != NULL;
            const bool passes = !is_placed && !stream_is_over(stream) && is_stranded(router, stream);
            turn = passes ? NULL : router; /* else nobody else's, now */
            some_wait |= !is_placed;
        } else {
            some_wait = true;
        }
    }
    return some_wait;
}

static bool has_place(const struct router *router, const char *model, const char *within, uint64_t leaves)
{
    const struct fleet_need need = {.model = model, .within = within, .takes_any_version = true, .leaves = leaves};
    return fleet_prospect(&router->fleet, &need).when == PROSPECT_NOW;
}

/* True: the turn has come to the suspects, who wait. */
static bool walk_others(struct router *router, struct holds_walk *walk, bool suspects_wait)
{
    const struct queue *queue = walk->queue;
    const char *full = NULL; /* the last region that has no place left: those behind need not ask */
    LIST_FOR_EACH (node, &queue->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        const char *within = stream_within(stream);
        if (stream_is_over(stream) || stream_is_suspect(stream) || router->now_us < stream->queue.retry_us ||
            (full != NULL && strcmp(full, within) == 0)) {
            continue;
        }
        const bool is_due = holds_is_due(router, walk, stream);
        const uint64_t leaves = is_due ? places_left(router, stream) : 0;
        if (is_due && !has_place(router, queue->model, "", leaves)) {
            break;
        }
        if (is_due && within[0] != '\0' && !has_place(router, queue->model, within, leaves)) {
            full = within;
            continue;
        }
        const struct replica *replica = is_due ? place(router, stream) : NULL;
        if (!holds_pass(router, walk, stream, is_due)) {
            break;
        }
        if (suspects_wait && replica != NULL && replica->others_first == 0) {
            return true;
        }
    }
    return false;
}

static bool place_others(struct router *router, struct queue *queue, bool suspects_wait)
{
    struct holds_walk walk = holds_begin(router, queue);
    const bool is_suspects_turn = walk_others(router, &walk, suspects_wait);
    holds_end(router, &walk);
    return is_suspects_turn;
}

/* A suspect closes its replica to the others until it is cleared; then some of them begin before the next suspect. So
 * neither waits long, and whoever is there when an engine dies under a suspect has shown that it is harmless. */
void queues_run(struct router *router)
{
    /* A loop, not a recursion: thousands may follow each other into the same fault. */
    for (struct stream *next; (next = shared_next_leader(router)) != NULL;) {
        queue_enter(router, next);
    }
    while (!list_empty(&router->queues.due)) {
        struct queue *queue = LIST_ENTRY(list_first(&router->queues.due), struct queue, due);
        list_remove(&queue->due);
        turns_sort(queue);
        while (place_others(router, queue, place_suspects(router, queue))) {
        }
        (void)place_suspects(router, queue); /* if no others are left, they need not wait for them */
    }
}

/* Whether a request's time to wait runs. */
struct clock {
    const char *within;
    struct prospect prospect; /* of any version, since a new request can be drawn again */
    const void *suspect;      /* whose turn it is; NULL: nobody's */
};

static struct clock clock_of(const struct router *router, const char *model, const char *within)
{
    enum { NO_LEADER_US = 30000000 };
    const struct fleet_need need = {.model = model, .within = within, .takes_any_version = true, .wants_loading = true};
    struct clock clock = {.within = within,
                          .prospect = fleet_prospect(&router->fleet, &need),
                          .suspect = fleet_suspect(&router->fleet, model)};
    /* Only a leader can tell the router that a load has ended. */
    clock.prospect.has_loading &= router->fresh_us == 0 || router->now_us - router->fresh_us < NO_LEADER_US;
    return clock;
}

static bool is_new(const struct stream *stream)
{
    return stream->attempt == 0 && stream_new_tokens(stream) == 0;
}

/* A stream that has lost its replica waits for one that loads. So does a new one while none serves it. */
static bool awaits_load(const struct router *router, const struct clock *clock, struct stream *stream)
{
    const struct request_failover *failover = &stream->request->failover;
    if (!request_has_client(stream->request)) {
        return failover->batch != NULL && failover->deaths > 0;
    }
    const bool may_be_stranded = router->view.now.formers_count > 0 || failover->block_us != 0;
    return !is_new(stream) || clock->prospect.when < PROSPECT_FULL || (may_be_stranded && is_stranded(router, stream));
}

/* New requests don't wait for a load if they could crowd other models out of the router. */
static bool clock_runs(const struct router *router, const struct clock *clock, struct stream *stream)
{
    const struct prospect *prospect = &clock->prospect;
    if (prospect->is_crash_looping || (prospect->has_loading && is_new(stream) && admit_is_half_full(&router->admit))) {
        return true;
    }
    if ((prospect->has_loading && awaits_load(router, clock, stream)) ||
        router->now_us < stream->request->failover.verdict_us) {
        return false;
    }
    const bool awaits_turn = clock->suspect != NULL && clock->suspect != stream;
    if (stream_is_suspect(stream)) {
        return (stream->failover.was_refused && !awaits_turn) || is_stranded(router, stream);
    }
    return !awaits_turn || (clock->within[0] != '\0' && prospect->when < PROSPECT_FULL);
}

/* A new request does not wait for replicas that won't come. The leader gets a moment between stopping one and placing the next. */
static bool has_waited_enough(const struct router *router, const struct clock *clock, struct stream *stream)
{
    enum { PLACING_US = 3000000 };
    const bool is_hopeless = clock->prospect.when == PROSPECT_NEVER && is_new(stream);
    if (!is_hopeless || !request_has_client(stream->request)) {
        stream->queue.hoped_us = router->now_us;
    }
    const bool has_own_limit = stream->request->has_wait_limit && stream_new_tokens(stream) == 0;
    return (stream->queue.waited_us >= router->config.wait_us && !has_own_limit) ||
           router->now_us >= MAX_OF(stream->queue.hoped_us, stream->queue.queued_us) + PLACING_US;
}

static void say_waited_in_vain(struct router *router, struct stream *stream, struct openai_error *error)
{
    const struct prospect prospect = stream_prospect(stream, &router->fleet);
    const bool is_served = prospect.when >= PROSPECT_FULL && !prospect.is_crash_looping;
    if (!is_served && stream_within(stream)[0] != '\0') {
        regions_say_unserved(stream->request, error);
        return;
    }
    openai_unavailable(error, overload_again_s(router), "No replica of the model could take the request in time: %s.%s",
                       prospect.is_crash_looping ? "its replicas keep crashing" : prospect_text(prospect.reason),
                       is_served ? OVERLOAD_ADVICE : "");
    error->code = is_served ? "overloaded" : error->code;
}

/* gates_readmit will take it to another version, or back from a fallback. */
static bool has_other_weights(const struct router *router, const struct proto_view_model *host,
                              const struct stream *stream)
{
    const bool has_versions = host->version != stream->version || router->view.now.formers_count > 0;
    return (has_versions && versions_offer_other_weights(router, stream->request)) || goes_home(router, stream);
}

/* Ends the stream if it can't be served any more, or has waited too long. `host` is its queue's model; NULL: that is gone. */
static void judge_wait(struct router *router, const struct proto_view_model *host, const struct clock *clock,
                       struct stream *stream)
{
    const bool is_removed =
        host == NULL || (stream->request->adapter.path != NULL && router_model(router, stream->request->model) == NULL);
    struct openai_error error;
    if (suspects_is_quarantined(router, stream->request, &error) || overload_is_over(router, stream, &error) ||
        !images_have_engine(router, stream, &error)) {
        ends_fail(router, stream, &error);
    } else if (is_removed && stream_new_tokens(stream) == 0) {
        openai_fail(&error, 404, "model_not_found", NULL, "The model `%s` has been removed.", stream->request->model);
        ends_fail(router, stream, &error);
    } else if (host == NULL) { /* it would hold up the queue of a new model of that name */
        openai_unavailable(&error, ROUTER_RETRY_AFTER_S, "The model `%s` has been removed.", stream->request->model);
        ends_fail(router, stream, &error);
    } else if (has_other_weights(router, host, stream)) {
        router->queues.has_stranded = true;
    } else if (host->version != stream->version && !versions_follow(router, stream)) {
        openai_unavailable(&error, ROUTER_RETRY_AFTER_S,
                           "The weights of `%s` have changed, and no replica has those that the request began with.",
                           stream_model(stream));
        ends_fail(router, stream, &error);
    } else if (stream->attempt > 0 && stream_new_tokens(stream) >= stream->max_tokens) { /* by a shorter context */
        stream->request->path->finish(router, stream, &(struct proto_finished){.reason = PROTO_FINISH_LENGTH});
    } else if (has_waited_enough(router, clock, stream)) {
        say_waited_in_vain(router, stream, &error);
        ends_fail(router, stream, &error);
    }
}

static void tick(struct router *router, struct queue *queue)
{
    const struct proto_view_model *host =
        router_model(router, queue->model) != NULL ? view_model(&router->view, bytes_of_text(queue->model)) : NULL;
    struct clock clock = {0};
    turns_tick(router, queue);
    holds_tick(router, queue);
    queue->may_have_suspects = false;
    LIST_FOR_EACH (node, &queue->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        if (stream_is_over(stream)) {
            continue;
        }
        if (clock.within == NULL || strcmp(clock.within, stream_within(stream)) != 0) {
            clock = clock_of(router, queue->model, stream_within(stream));
        }
        if (clock_runs(router, &clock, stream)) {
            count_wait(router, stream);
        }
        if (stream->request->progress_us != 0) { /* a request does not time out behind itself */
            stream->queue.waited_us = MIN_OF(stream->queue.waited_us, router->now_us - stream->request->progress_us);
        }
        stream->queue.counted_us = router->now_us;
        judge_wait(router, host, &clock, stream); /* what ends is freed only after the step */
        queue->may_have_suspects |= stream_is_suspect(stream);
    }
}

void queues_tick(struct router *router)
{
    overload_tick(router);
    LIST_FOR_EACH (node, &router->queues.all) {
        struct queue *queue = LIST_ENTRY(node, struct queue, node);
        const bool was_empty = queue->account.all.seats == 0;
        tick(router, queue);
        if (was_empty) {
            forget(router, queue);
        } else {
            make_due(router, queue);
        }
    }
}
