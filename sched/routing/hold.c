/* hold: whether a stream waits for its best replica or takes another; see hold.h. */
#include "sched/routing/hold.h"

#include <math.h>

#include "base/check.h"
#include "sched/rating.h"
#include "sched/routing/hold_parts.h"

enum {
    LOOKS_MAX = 16,   /* in one walk, at streams that stay held */
    PASSED_MAX = 128, /* held streams in one walk */
    SLOT_WAITERS_LEAST = 2,
    SKIPPED_MAX = 4 /* streams of one adapter at a replica */
};

/* ---- backlogs */

bool hold_has_slot(const struct hold_replica *replica)
{
    return replica->batch_streams == 0 || route_load_streams(replica->load) < replica->batch_streams;
}

bool hold_is_idle(const struct hold_replica *replica)
{
    return hold_has_slot(replica) && route_load_queued(replica->load) < MAX_OF(replica->load->report.intake_tokens, 1U);
}

/* The streams that should wait at a full batch: as many as end there while the router reacts. */
static double slot_waiters(const struct hold_replica *replica, const struct hold_stream *stream)
{
    const struct route_report *report = &replica->load->report;
    const double slots = (double)MAX_OF(replica->batch_streams, report->decode_streams);
    const double answer_s = stream->answer_tokens * route_step_s(report);
    return answer_s > 0 ? fmax(slots * RATING_INTAKE_S / answer_s, SLOT_WAITERS_LEAST) : INFINITY;
}

/* A server that has no room for another adapter lets later prompts pass that adapter's. */
static bool is_skipped(const struct hold_replica *replica, const struct hold_stream *sent)
{
    return sent->adapter != 0 && sent->sent_us < replica->served_us;
}

/* More of them would only take the places that other streams need, however idle the replica is. */
static bool skips_adapter(const struct hold_replica *replica, const struct hold_stream *stream)
{
    unsigned skipped = 0;
    if (stream->adapter == 0 || !route_is_in_order(&replica->load->report)) {
        return false;
    }
    LIST_FOR_EACH (node, &replica->sent) {
        const struct hold_stream *other = STREAM_OF(node);
        skipped += other->adapter == stream->adapter && other->tier <= stream->tier && is_skipped(replica, other);
    }
    return skipped >= SKIPPED_MAX;
}

/* At a replica. A tenant's light keys stand for each other, and so do its heavy ones, or few streams would ever be held. */
static bool stands_for(const struct hold_replica *replica, const struct hold_stream *other,
                       const struct hold_stream *stream)
{
    const struct fair_holder *key = other->seat.key;
    if (other->tenant != stream->tenant || other->tier != stream->tier) {
        return false;
    }
    if (other->adapter != stream->adapter && is_skipped(replica, other)) {
        return false;
    }
    return key == stream->seat.key ||
           (key->parent == stream->seat.key->parent && fair_is_heavy(key) == fair_is_heavy(stream->seat.key));
}

/* It stops at `enough`, since every held stream asks at every tick. */
static uint64_t count_own_waiters(const struct hold_replica *replica, const struct hold_stream *stream, double enough)
{
    uint64_t own = 0;
    LIST_FOR_EACH (node, &replica->sent) {
        own += stands_for(replica, STREAM_OF(node), stream);
        if ((double)own >= enough) {
            break;
        }
    }
    return own;
}

/* Whoever has no stream at a full replica when a slot is freed loses the turn. So beside others a holder needs twice as many. */
static bool has_enough_waiters(const struct hold_replica *replica, const struct hold_stream *stream)
{
    const double waiters = slot_waiters(replica, stream);
    const uint64_t own = count_own_waiters(replica, stream, 2 * waiters);
    const bool has_rivals = route_load_streams(replica->load) > replica->load->report.decode_streams + own + 1;
    return (double)own >= (has_rivals ? 2 : 1) * waiters;
}

bool hold_has_enough(const struct hold_replica *replica, const struct hold_stream *stream)
{
    if (skips_adapter(replica, stream)) {
        return true;
    }
    if (replica->load->report.intake_tokens == 0 || hold_is_idle(replica)) {
        return false;
    }
    if (hold_would_be_evicted(replica, stream)) {
        return true;
    }
    if (!hold_has_slot(replica)) {
        return has_enough_waiters(replica, stream);
    }
    return stream->is_impatient && count_own_waiters(replica, stream, SLOT_WAITERS_LEAST) >= SLOT_WAITERS_LEAST;
}

static void add_planned(struct route_candidate *candidate, const struct hold_planned *planned)
{
    candidate->streams += planned->streams;
    candidate->queued_tokens += planned->tokens;
    candidate->last.queued_kv_tokens += planned->kv_tokens;
}

/* An idle replica to take instead of waiting for the best; ROUTE_NONE: waiting is still better. */
static size_t find_idle(const struct hold_question *question, size_t best)
{
    const struct route_candidate *candidates = question->candidates;
    struct hold_stream *stream = question->stream;
    size_t idle = ROUTE_NONE;
    double lowest = INFINITY;
    for (size_t i = 0; i < question->count; i++) {
        const bool is_idle = hold_is_idle(question->replicas[i]) && !skips_adapter(question->replicas[i], stream);
        if (i != best && route_kind(&candidates[i], question->need) <= route_kind(&candidates[best], question->need) &&
            is_idle && route_score(&candidates[i], question->need) < lowest) {
            idle = i;
            lowest = route_score(&candidates[i], question->need);
        }
    }
    if (idle == ROUTE_NONE) {
        return ROUTE_NONE;
    }
    if (candidates[idle].cached_tokens >= candidates[best].cached_tokens &&
        lowest <= route_score(&candidates[best], question->need) + ROUTE_TIE_S) {
        return idle;
    }
    stream->passed_us = stream->passed_us != 0 ? stream->passed_us : question->now_us;
    const double first_s =
        hold_hope(&candidates[best].last, &candidates[idle].last) * route_predict(&candidates[idle], question->need) +
        candidates[idle].overdue_s + (candidates[idle].lags ? candidates[idle].answer_s : 0);
    return since_s(stream->passed_us, question->now_us) >= PATIENCE_S + PATIENCE_TIMES * first_s ? idle : ROUTE_NONE;
}

/* A replica that is as good as the best but for its queue, and that takes the stream now. A later stream would go there otherwise. */
static size_t find_turn(const struct hold_question *question, size_t best)
{
    const struct route_candidate *candidates = question->candidates;
    for (size_t i = 0; i < question->count; i++) {
        const bool is_as_good =
            route_kind(&candidates[i], question->need) <= route_kind(&candidates[best], question->need) &&
            candidates[i].cached_tokens >= candidates[best].cached_tokens && !candidates[i].lags;
        if (is_as_good && !hold_has_enough(question->replicas[i], question->stream)) {
            return i;
        }
    }
    return ROUTE_NONE;
}

/* ---- the choice */

static enum hold_bias bias_of(const struct hold_question *question, size_t i)
{
    const enum hold_bias bias = question->replicas[i]->bias;
    return bias == HOLD_TRUE && question->candidates[i].overdue_s > 0 ? HOLD_TOO_FAST : bias;
}

static void add_own_knowledge(const struct hold_question *question)
{
    const struct cost_model *fastest = NULL, *slowest = NULL; /* of the ratings that hold */
    for (size_t i = 0; i < question->count; i++) {
        struct route_candidate *it = &question->candidates[i];
        add_planned(it, &question->replicas[i]->planned);
        it->overdue_s = hold_overdue_s(question->replicas[i], question->stream, question->now_us);
        if (bias_of(question, i) == HOLD_TRUE) {
            slowest = slowest == NULL || it->last.cost.token_s > slowest->token_s ? &it->last.cost : slowest;
            fastest = fastest == NULL || it->last.cost.token_s < fastest->token_s ? &it->last.cost : fastest;
        }
    }
    for (size_t i = 0; fastest != NULL && i < question->count; i++) {
        struct cost_model *cost = &question->candidates[i].last.cost;
        if (bias_of(question, i) == HOLD_TOO_FAST && cost->token_s < fastest->token_s) {
            *cost = *fastest;
        } else if (bias_of(question, i) == HOLD_TOO_SLOW && cost->token_s > slowest->token_s) {
            *cost = *slowest;
        }
    }
    route_weigh_answers(question->candidates, question->count, question->need);
}

static void take_best(const struct hold_question *question, size_t best, enum hold_reason reason)
{
    struct hold_stream *stream = question->stream;
    stream->cached_tokens = MIN_OF(question->candidates[best].cached_tokens, question->need->tokens);
    stream->tokens = question->need->tokens - stream->cached_tokens;
    stream->answer_tokens = question->need->answer_tokens;
    stream->reason = reason;
}

size_t hold_pick(const struct hold_question *question)
{
    struct hold_stream *stream = question->stream;
    stream->caches_until_us = question->now_us < stream->caches_until_us ? stream->caches_until_us : 0;
    if (stream->caches_until_us != 0) {
        hold_find_crowded(question);
    }
    add_own_knowledge(question);
    for (size_t i = 0; !list_empty(&stream->node) && i < question->count; i++) {
        question->candidates[i].is_crowded = !hold_is_idle(question->replicas[i]);
    }
    const size_t best = route_pick(question->candidates, question->count, question->need);
    if (best == ROUTE_NONE || !list_empty(&stream->node)) {
        return best;
    }
    const bool has_waited = stream->reason == HOLD_CACHES; /* it takes its room before another does */
    take_best(question, best, question->candidates[best].is_crowded ? HOLD_CACHES : HOLD_NONE);
    if (stream->reason == HOLD_CACHES || has_waited || !hold_has_enough(question->replicas[best], stream)) {
        return best;
    }
    size_t idle = find_idle(question, best);
    idle = idle != ROUTE_NONE ? idle : find_turn(question, best);
    if (idle == ROUTE_NONE) {
        stream->reason = HOLD_BACKLOG;
        question->candidates[best].overtaking = 0; /* few do, in the router */
        return best;
    }
    take_best(question, idle, HOLD_NONE);
    return idle;
}

bool hold_is_due(const struct hold_walk *walk, const struct hold_stream *stream, const struct hold_replica *best)
{
    const bool may_look = walk->looks[stream->reason] < LOOKS_MAX;
    if (stream->reason == HOLD_CACHES) {
        return walk->is_tick &&
               (may_look || !hold_is_crowded(best, stream, stream->tokens) || walk->now_us >= stream->caches_until_us);
    }
    if (walk->is_tick) {
        return may_look || !hold_has_enough(best, stream);
    }
    return walk->offered != NULL && (may_look || walk->offered == best) && !hold_has_enough(walk->offered, stream);
}

bool hold_plan(struct hold_walk *walk, struct hold_replica *best, const struct hold_stream *stream, bool was_due)
{
    if (stream->reason == HOLD_BACKLOG) {
        best->planned.streams++;
        best->planned.tokens += stream->tokens;
        best->planned.kv_tokens += cost_kv_tokens(stream->cached_tokens, stream->tokens);
    }
    walk->looks[stream->reason] += was_due;
    return ++walk->passed < PASSED_MAX || walk->is_tick;
}
