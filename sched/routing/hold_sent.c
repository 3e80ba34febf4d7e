/* hold_sent: what a stream's wait at a replica says about that one, and when the stream is taken back; see hold.h. */
#include <math.h>

#include "sched/routing/hold_parts.h"

#define BEGUN_TIMES     4.0  /* likewise, if work would be thrown away */
#define UNBEGUN_S       0.5  /* the patience if none would */
#define BIAS_TIMES      4.0  /* between a rating and what a stream took */
#define CONFIRMED_S     60.0 /* for which one stream confirms a rating */
#define OVERDUE_TIMES   2.0  /* its prediction, */
#define OVERDUE_LEAST_S 0.5  /* and so much more */

/* What the replica's rating fails to explain of the wait there. A stream that waits for room for its adapter delays only its like. */
double hold_overdue_s(const struct hold_replica *replica, const struct hold_stream *stream, uint64_t now_us)
{
    LIST_FOR_EACH (node, &replica->sent) {
        const struct hold_stream *oldest = STREAM_OF(node);
        if (oldest->tier <= stream->tier && (oldest->adapter == 0 || oldest->adapter == stream->adapter)) {
            return fmax(since_s(oldest->sent_us, now_us) - OVERDUE_TIMES * oldest->predicted_s - OVERDUE_LEAST_S, 0);
        }
    }
    return 0;
}

/* The factor that makes a time by the second rating one by the better of both. */
double hold_hope(const struct route_report *one, const struct route_report *second)
{
    return one->cost.token_s > 0 && one->cost.token_s < second->cost.token_s ? one->cost.token_s / second->cost.token_s
                                                                             : 1;
}

void hold_sent(struct hold_replica *replica, struct hold_stream *stream, uint64_t submit, double predicted_s,
               uint64_t now_us)
{
    list_push_back(&replica->sent, &stream->node);
    stream->reason = HOLD_NONE;
    stream->caches_until_us = 0;
    stream->submit = submit;
    stream->sent_us = now_us;
    stream->look_us = now_us + (uint64_t)(1e6 * UNBEGUN_S);
    stream->predicted_s = predicted_s;
    const struct route_report *report = &replica->load->report;
    stream->least_s = cost_prefill_s(&report->cost, stream->cached_tokens, stream->tokens);
    stream->most_s = stream->least_s + route_step_s(report) +
                     report->cost.token_s * (double)route_load_queued(replica->load) +
                     report->cost.kv_token_s * (double)report->queued_kv_tokens;
}

void hold_served(struct hold_replica *replica, const struct hold_stream *stream, uint64_t now_us)
{
    if (list_empty(&stream->node)) {
        return; /* its hedge has won */
    }
    const double took_s = since_s(stream->sent_us, now_us);
    replica->served_us = MAX_OF(replica->served_us, stream->sent_us);
    if (took_s < stream->least_s / BIAS_TIMES) {
        replica->bias = HOLD_TOO_SLOW;
    } else if (took_s <= BIAS_TIMES * stream->most_s) {
        replica->bias = HOLD_TRUE;
    } else if (took_s > OVERDUE_LEAST_S) {
        replica->bias = HOLD_TOO_FAST;
    }
}

void hold_left(struct hold_stream *stream)
{
    list_remove(&stream->node);
}

bool hold_looks_elsewhere(struct hold_stream *stream, uint64_t now_us)
{
    if (list_empty(&stream->node) || stream->taken_back >= HOLD_TAKEN_BACK_MAX || now_us < stream->look_us) {
        return false;
    }
    stream->look_us = now_us + MIN_OF((now_us - stream->sent_us) / 8, (uint64_t)(1e6 * UNBEGUN_S));
    return true;
}

static bool is_unbegun(const struct hold_replica *replica, const struct hold_stream *stream)
{
    const uint64_t first = replica->load->report.submits_unbegun;
    for (size_t i = 0; i < replica->unbegun_count; i++) {
        if (replica->unbegun[i] == (uint32_t)stream->submit) {
            return true;
        }
    }
    return first != 0 && stream->submit >= first;
}

/* One of this router's streams has lately taken about as long there as the rating said. */
static bool is_confirmed(const struct hold_replica *replica, uint64_t now_us)
{
    return replica->served_us != 0 && replica->bias == HOLD_TRUE && since_s(replica->served_us, now_us) < CONFIRMED_S;
}

bool hold_takes_back(const struct hold_stream *stream, const struct hold_replica *here,
                     const struct hold_replica *there, double first_s, uint64_t now_us)
{
    const struct route_report *report = &here->load->report;
    const double waited_s = since_s(stream->sent_us, now_us), left_s = stream->predicted_s - waited_s;
    const bool is_overdue = waited_s > OVERDUE_TIMES * stream->predicted_s + OVERDUE_LEAST_S;
    const bool is_overtaken = since_s(stream->sent_us, there->served_us) > waited_s / 2;
    if (!hold_is_idle(there) && !(is_overdue && is_overtaken && !hold_has_enough(there, stream))) {
        return false;
    }
    const double hoped_s = hold_hope(report, &there->load->report) * first_s;
    const double late_s = hold_overdue_s(there, stream, now_us);
    /* With nothing before it, it may be pulling its prefix, which is work too. */
    const bool is_first = hold_has_slot(here) && route_load_queued(here->load) <= stream->tokens;
    if (is_first || !is_unbegun(here, stream)) {
        if (report->has_all_streams && hold_has_slot(here) &&
            PATIENCE_TIMES * hold_hope(&there->load->report, report) > 1) {
            return false; /* a sound server is working on it */
        }
        const bool ends_sooner_there = !stream->has_unrated_work && (left_s < 0 || left_s > first_s);
        return ends_sooner_there && waited_s >= PATIENCE_S + BEGUN_TIMES * (first_s + late_s);
    }
    if (waited_s >= UNBEGUN_S + PATIENCE_TIMES * fmax(first_s + late_s - stream->least_s, 0)) {
        return true;
    }
    /* The last move believes the ratings, so that it does not end at a replica that really is slow. */
    if (stream->taken_back + 1 >= HOLD_TAKEN_BACK_MAX || is_confirmed(there, now_us)) {
        return false;
    }
    return waited_s >= PATIENCE_S + PATIENCE_TIMES * fmax(hoped_s + late_s - stream->least_s, 0);
}
