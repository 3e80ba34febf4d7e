/* router_queue: streams that wait for a replica, and which one they go to.
 *
 * The queue is ordered: who is in the middle of a text first, then by class, then by the turns that tenants take for a
 * model in that class (sched/fair), a tenant's own streams by arrival; but a ninth is for those who wait longest of the
 * lower classes. Costs are the seconds that the model's replicas take on the mean. Nobody is sent who
 * may not be taken: an engine says how many more streams it has a place for (sched/credits), the others wait here. What
 * changes places or the queue sets router->queue_is_due, and the step ends with queue_run. The time that a request may
 * wait is its time in this queue since its last token, however often it was sent in between. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "router/router_internal.h"
#include "sched/split.h"

enum { REFUSED_AGAIN_US = 100000 /* everybody refused: ask again after this */ };
enum { BEGUN = -2, LIFTED = -1 /* ranks before those of the classes */ };

#define TOKEN_S_UNKNOWN (1.0 / 1024) /* about a millisecond, and sums of it are exact: equal turns stay equal */

static void fail_poisoned(struct router *router, struct stream *stream)
{
    struct openai_error error;
    openai_fail(&error, 500, "request_quarantined", NULL,
                "The request was present at %u engine failures, the last one alone; it will not be tried again.",
                stream->deaths);
    LOG_E("router", "request_quarantined", "deaths=%u req=%s", stream->deaths, log_quoted(stream->request->access.id));
    ends_fail(router, stream, &error);
}

static bool came_before(const struct stream *a, const struct stream *b)
{
    return a->request->number != b->request->number ? a->request->number < b->request->number : a->choice < b->choice;
}

/* The lowest goes first. */
static int rank_of(const struct stream *stream)
{
    return stream_new_tokens(stream) > 0 ? BEGUN : stream->is_lifted ? LIFTED : (int)stream->request->class;
}

static bool goes_before(const struct stream *a, const struct stream *b)
{
    const int rank_a = rank_of(a), rank_b = rank_of(b);
    return rank_a != rank_b                        ? rank_a < rank_b
           : rank_a != BEGUN && a->turn != b->turn ? a->turn < b->turn
                                                   : came_before(a, b);
}

/* NULL: the model is not in the view any more. */
static struct model_words *model_of(const struct router *router, const struct stream *stream)
{
    return map_get(&router->models_by_name, bytes_of_text(stream_model(stream)));
}

static struct fair *turns_of(const struct router *router, const struct stream *stream)
{
    struct model_words *model = model_of(router, stream);
    return model != NULL ? &model->turns[stream->request->class] : NULL;
}

/* What a replica takes for the stream's tokens from `first` on; its model is in the view. */
static double seconds_from(const struct router *router, const struct stream *stream, uint64_t first)
{
    const struct cost_model *cost = &model_of(router, stream)->cost;
    const uint64_t count = stream->ids.count - first;
    return (cost->token_s > 0 ? cost->token_s : TOKEN_S_UNKNOWN) * (double)count +
           cost->kv_token_s * (double)cost_kv_tokens(first, count);
}

static uint64_t tenant_of(const struct stream *stream)
{
    return load_u64le(stream->request->cache_key);
}

/* A long text is encoded later than short ones that came after it. Its tenant's streams that did pass their turns on,
 * each to the one before it; returns the place that is left for this one, whose own would be before `at`. */
static struct list *pass_turns_on(struct router *router, struct stream *stream, struct list *at)
{
    for (struct list *node = at->prev, *before; node != &router->queue; node = before) {
        struct stream *other = LIST_ENTRY(node, struct stream, in_queue);
        before = node->prev;
        if (rank_of(other) != rank_of(stream) || tenant_of(other) != tenant_of(stream)) {
            continue;
        }
        if (came_before(other, stream)) {
            break;
        }
        const double turn = other->turn;
        other->turn = stream->turn;
        stream->turn = turn;
        struct list *behind = node->next;
        list_remove(node);
        list_insert_before(at, node);
        at = behind == at ? node : behind;
    }
    return at;
}

/* in_order: none of its tenant that came later is there. */
static void insert(struct router *router, struct stream *stream, bool in_order)
{
    struct fair *turns = turns_of(router, stream);
    const bool is_new = !stream->has_turn && turns != NULL;
    if (is_new) {
        stream->turn_s = seconds_from(router, stream, 0);
        stream->turn = fair_enter(turns, tenant_of(stream), stream->turn_s);
        stream->has_turn = true;
    }
    struct list *at = &router->queue; /* most go to its end */
    while (at->prev != &router->queue && goes_before(stream, LIST_ENTRY(at->prev, struct stream, in_queue))) {
        at = at->prev;
    }
    if (is_new && !in_order) {
        at = pass_turns_on(router, stream, at);
    }
    list_insert_before(at, &stream->in_queue);
}

/* How many of the last places are for others. */
static uint64_t leaves(const struct router *router, const struct stream *stream)
{
    const struct fair *turns = turns_of(router, stream);
    return turns != NULL && rank_of(stream) >= 0 ? fair_leaves(turns, stream->request->class, stream->turn) : 0;
}

/* Who of the lower classes has waited longest for the model; NULL: nobody. They stand at the end. */
static struct stream *longest_below(const struct router *router, const struct stream *served)
{
    struct stream *longest = NULL;
    for (struct list *node = router->queue.prev; node != &router->queue; node = node->prev) {
        struct stream *stream = LIST_ENTRY(node, struct stream, in_queue);
        if (rank_of(stream) <= rank_of(served)) {
            break;
        }
        if (strcmp(stream_model(stream), stream_model(served)) == 0 &&
            (longest == NULL || came_before(stream, longest))) {
            longest = stream;
        }
    }
    return longest;
}

/* One of a higher class was served: perhaps it is time for one of those below. */
static void lift(struct router *router, const struct stream *served)
{
    struct model_words *model = model_of(router, served);
    if (model == NULL || served->is_lifted || !fair_pass(&model->below, served->turn_s)) {
        return;
    }
    struct stream *stream = longest_below(router, served);
    if (stream == NULL) {
        fair_has_none(&model->below);
    } else if (fair_lifts(&model->below, stream->turn_s)) {
        stream->is_lifted = true;
        list_remove(&stream->in_queue);
        insert(router, stream, true);
    }
}

/* Its turn has come, and costs less where some of it is cached. */
static void serve_turn(struct router *router, const struct stream *stream, uint64_t uncached_tokens)
{
    struct fair *turns = turns_of(router, stream);
    if (turns != NULL && stream->attempt == 0) {
        fair_serve(turns, stream->turn);
        fair_take(turns, tenant_of(stream), stream->turn_s);
        fair_charge(turns, tenant_of(stream),
                    seconds_from(router, stream, stream->ids.count - uncached_tokens) - stream->turn_s);
        lift(router, stream);
    }
}

void queue_charge(struct router *router, const struct stream *stream)
{
    struct fair *turns = turns_of(router, stream);
    if (turns != NULL && stream->attempt > 0) {
        fair_charge(turns, tenant_of(stream),
                    seconds_from(router, stream, stream->ids.count - stream_new_tokens(stream)));
    } else if (turns != NULL && stream->has_turn && fair_is_shared(turns)) {
        router->turns_are_due = true;
    }
}

/* Those behind who left move up. */
static void deal_turns(struct router *router)
{
    struct list waiting;
    list_init(&waiting);
    LIST_FOR_EACH (node, &router->queue) {
        list_remove(node);
        list_push_back(&waiting, node);
    }
    LIST_FOR_EACH (node, &router->models) {
        for (size_t class = 0; class < FAIR_CLASSES; class ++) {
            fair_deal(&LIST_ENTRY(node, struct model_words, node)->turns[class]);
        }
    }
    LIST_FOR_EACH (node, &waiting) {
        struct stream *stream = LIST_ENTRY(node, struct stream, in_queue);
        stream->has_turn = stream->has_turn && stream->attempt > 0;
        list_remove(node);
        insert(router, stream, true);
    }
    router->turns_are_due = false;
}

void queue_enter(struct router *router, struct stream *stream)
{
    if (hedges_take_over(router, stream)) {
        return;
    }
    stream_leave_replica(stream);
    stream_move(stream, STREAM_WAITING, router->now_us);
    const char *ended = stream_ended_by_ids(stream);
    if (ended != NULL) {
        ends_finish(router, stream, ended, stream_new_tokens(stream));
        return;
    }
    if (stream->deaths > STREAM_SUSPECT_DEATHS) {
        fail_poisoned(router, stream);
        return;
    }
    if (!money_goes_on(router, stream)) {
        money_park(router, stream);
        return;
    }
    if (shared_serves(router, stream)) {
        return;
    }
    insert(router, stream, stream->request->number >= router->queue_last);
    router->queue_last = MAX_OF(router->queue_last, stream->request->number);
    overload_enter(router, stream);
    stream->counted_us = router->now_us;
    stream->queued_us = stream->queued_us != 0 ? stream->queued_us : router->now_us;
    router->queue_is_due = true;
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
    if (stream_new_tokens(stream) > 0) {
        return decode;
    }
    need->roles = 1U << PROTO_ROLE_PREFILL;
    need->capacity_tokens = (uint64_t)stream->prompt_tokens + 1;
    struct replica *prefill = fleet_pick(&router->fleet, need, &first);
    const uint64_t held = choice->holders_count > 0 ? choice->holders[0].blocks * PREFIX_BLOCK_TOKENS : 0;
    const struct split_question question = {
        .uncached_tokens = MIN_OF(choice->uncached_tokens, need->ids_count - MIN_OF(held, need->ids_count)),
        .new_tokens_max = stream->max_tokens,
        .decode_streams = decode->running,
        .decode_s = choice->first_s,
        .prefill_s = prefill != NULL ? first.first_s : 0,
    };
    if (prefill == NULL || !split_is_worth(&question) ||
        memcmp(prefill->cache_salt, decode->cache_salt, sizeof(decode->cache_salt)) != 0) {
        return decode;
    }
    *prefills = true;
    stream->ahead = (struct stream_ahead){.link = decode->link};
    *choice = first;
    return prefill;
}

static bool others_wait(const struct router *router, const char *model)
{
    LIST_FOR_EACH (node, &router->queue) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, in_queue);
        if (!stream_is_over(stream) && !stream_is_suspect(stream) && strcmp(stream_model(stream), model) == 0) {
            return true;
        }
    }
    return false;
}

struct replica *queue_pick(struct router *router, struct stream *stream, struct fleet_choice *choice)
{
    struct fleet_need need = stream_need(stream);
    need.leaves = need.alone == NULL ? leaves(router, stream) : 0;
    need.others_wait = need.alone != NULL && others_wait(router, stream_model(stream));
    const uint64_t left_ms = overload_left_ms(router, stream);
    if (left_ms > 0 && (need.first_s == 0 || need.first_s > (double)left_ms / 1e3)) {
        need.first_s = (double)left_ms / 1e3;
    }
    struct replica *replica = NULL;
    bool prefills = false;
    if (stream->holder[0] != '\0' && stream->ahead.link != 0) { /* its blocks are there already */
        need.link = stream->ahead.link;
        replica = fleet_pick(&router->fleet, &need, choice);
        need.link = 0;
    }
    if (replica == NULL) {
        replica = need.alone == NULL && fleet_has_role(&router->fleet, stream_model(stream), PROTO_ROLE_PREFILL)
                      ? pick_by_role(router, stream, &need, choice, &prefills)
                      : fleet_pick(&router->fleet, &need, choice);
    }
    if (replica == NULL) {
        return NULL;
    }
    stream->prefills = prefills;
    if (stream->holder[0] != '\0' && strcmp(stream->holder, replica->name) != 0) {
        fleet_choice_add_holder(choice, stream->holder, stream->holder_blocks);
    }
    return replica;
}

static void count_submission(struct router *router, const struct stream *stream)
{
    counts_submission(router, stream);
    if (stream->resuming) {
        metric_add(stream_new_tokens(stream) > 0 ? router->metrics.resumed : router->metrics.restarted, 1);
    }
    if (stream->class_id != stream->replica->class_id) {
        metric_add(router->metrics.class_changed, 1);
    }
}

/* What the model's other streams go by. */
static void note_submission(struct router *router, const struct stream *stream, const struct fleet_choice *choice)
{
    struct model_words *model = model_of(router, stream);
    if (model == NULL) {
        return;
    }
    model->cost = choice->is_guess ? model->cost : choice->usual;
    if (stream->resuming) {
        retry_spend(&model->retry, router->now_us);
    } else if (stream->attempt == 0) {
        retry_count(&model->retry);
    }
}

static void count_wait(const struct router *router, struct stream *stream)
{
    stream->waited_us += router->now_us - stream->counted_us;
}

void queue_submit(struct router *router, struct stream *stream, struct replica *replica,
                  const struct fleet_choice *choice)
{
    count_wait(router, stream);
    list_remove(&stream->in_queue);
    overload_placed(router, stream);
    replica->others_first -= replica->others_first > 0 && !stream_is_suspect(stream);
    stream_enter_replica(stream, replica, choice->uncached_tokens);
    note_submission(router, stream, choice);
    serve_turn(router, stream, choice->uncached_tokens);
    stream->epoch = replica->epoch;
    stream->attempt = MAX_OF(stream->attempt, stream->hedge.attempt) + 1;
    stream->predicted_s = choice->is_guess ? 0 : choice->first_s;
    stream->ids_at_submit = stream->ids.count;
    shared_placed(stream);
    stream->heard_us = router->now_us;
    if (stream->class_id == 0) {
        stream->class_id = replica->class_id;
    }
    if (stream->request->answer.class_id == 0) {
        stream->request->answer.class_id = replica->class_id;
    }
    if (stream->attempt == 1) {
        hedges_count(router, stream);
        copies_remember(router, stream);
    }
    access_placed(&stream->request->access, replica->name, router->now_us);
    count_submission(router, stream);
    stream->resuming = stream->is_retry = false;
    if (!stream->prefills) {
        stream->ahead = (struct stream_ahead){0};
    }
    struct resume_note note;
    struct proto_submit message = stream_submission(stream, choice);
    message.deadline_ms = overload_left_ms(router, stream);
    resume_describe(stream, &message, &note);
    actions_send(router->actions, replica->link, PROTO_SUBMIT, &message);
    buf_free(&note.record);
    replica->submits++;
    stream->holder[0] = '\0';
    stream_move(stream, STREAM_SUBMITTED, router->now_us);
}

/* Where it went; NULL: it waits on, or is over. Replicas that were not there when it came may hold less than it was
 * judged by. */
static const struct replica *place(struct router *router, struct stream *stream)
{
    struct fleet_choice choice;
    struct openai_error error;
    if (stream->attempt == 0 && stream_new_tokens(stream) == 0 && !requests_fit(router, stream, &error)) {
        ends_fail(router, stream, &error);
        return NULL;
    }
    const struct model_words *model = stream->is_retry ? model_of(router, stream) : NULL;
    if (model != NULL && !retry_may(&model->retry, router->now_us)) {
        return NULL;
    }
    struct replica *replica = queue_pick(router, stream, &choice);
    if (replica != NULL && overload_is_too_late(router, stream, &choice, &error)) {
        ends_fail(router, stream, &error);
        return NULL;
    }
    if (replica != NULL) {
        queue_submit(router, stream, replica, &choice);
    } else if (stream->refused_count > 0) {
        stream->refused_count = 0;
        stream->retry_us = router->now_us + REFUSED_AGAIN_US;
    }
    return replica;
}

/* One per model at a time, in the queue's order. True: others wait on. */
static bool place_suspects(struct router *router)
{
    bool some_wait = false;
    const char *model = NULL; /* the last one that was looked at, and whose turn it is there */
    const void *turn = NULL;
    LIST_FOR_EACH (node, &router->queue) {
        struct stream *stream = LIST_ENTRY(node, struct stream, in_queue);
        if (stream_is_over(stream) || !stream_is_suspect(stream) || router->now_us < stream->retry_us) {
            continue;
        }
        if (model == NULL || strcmp(model, stream_model(stream)) != 0) {
            model = stream_model(stream);
            turn = fleet_suspect(&router->fleet, model);
        }
        if (turn == NULL || turn == stream) {
            turn = router; /* nobody else's, now */
            some_wait = place(router, stream) == NULL || some_wait;
        } else {
            some_wait = true;
        }
    }
    return some_wait;
}

/* True: the turn has come to the suspects, who wait. */
static bool place_others(struct router *router, bool suspects_wait)
{
    const char *full = NULL; /* the last model that has no place left: those behind need not ask */
    LIST_FOR_EACH (node, &router->queue) {
        struct stream *stream = LIST_ENTRY(node, struct stream, in_queue);
        if (stream_is_over(stream) || stream_is_suspect(stream) || router->now_us < stream->retry_us ||
            (full != NULL && strcmp(full, stream_model(stream)) == 0)) {
            continue;
        }
        if (!fleet_takes(&router->fleet, stream_model(stream), leaves(router, stream))) {
            full = stream_model(stream);
            continue;
        }
        const struct replica *replica = place(router, stream);
        if (suspects_wait && replica != NULL && replica->others_first == 0) {
            return true;
        }
    }
    return false;
}

/* A suspect closes its replica to the others until it is cleared; then some of them begin before the next suspect. So
 * neither waits long, and whoever is there when an engine dies under a suspect has shown that it is harmless. */
void queue_run(struct router *router)
{
    router->queue_is_due = false;
    shared_run(router);
    while (place_others(router, place_suspects(router))) {
    }
    (void)place_suspects(router); /* if no others are left, they need not wait for them */
}

/* Whether a request's time to wait runs. */
struct clock {
    const char *model;
    bool suspects, others;
};

static struct clock clock_of(const struct router *router, const char *model)
{
    return (struct clock){.model = model,
                          .suspects = fleet_serving(&router->fleet, model) == 0, /* else they wait for their turn */
                          .others = fleet_suspect(&router->fleet, model) == NULL};
}

void queue_tick(struct router *router)
{
    struct clock clock = {0};
    if (router->turns_are_due) {
        deal_turns(router);
    }
    overload_tick(router);
    LIST_FOR_EACH (node, &router->queue) {
        struct stream *stream = LIST_ENTRY(node, struct stream, in_queue);
        if (stream_is_over(stream)) {
            continue;
        }
        if (clock.model == NULL || strcmp(clock.model, stream_model(stream)) != 0) {
            clock = clock_of(router, stream_model(stream));
        }
        if (stream_is_suspect(stream) ? clock.suspects : clock.others) {
            count_wait(router, stream);
        }
        stream->counted_us = router->now_us;
        struct openai_error error;
        if (overload_is_over(router, stream, &error)) {
            ends_fail(router, stream, &error);
            clock.model = NULL;
        } else if (stream_new_tokens(stream) == 0 && model_of(router, stream) == NULL) {
            openai_fail(&error, 404, "model_not_found", NULL, "The model `%s` has been removed.", stream_model(stream));
            ends_fail(router, stream, &error);
            clock.model = NULL;
        } else if (stream->waited_us >= router->config.wait_us) {
            openai_unavailable(&error, overload_again_s(router),
                               "No replica of the model could take the request in time.");
            error.code = fleet_serving(&router->fleet, stream_model(stream)) > 0 ? "overloaded" : error.code;
            ends_fail(router, stream, &error);
            clock.model = NULL; /* it was the stream's */
        }
    }
    router->queue_is_due = true;
}
