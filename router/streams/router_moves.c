/* router_moves: see router_moves.h. */
#include "router/streams/router_moves.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "router/request/spans.h"
#include "router/selection/router_regions.h"
#include "router/streams/router_copies.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_queue.h"
#include "router/streams/router_submits.h"
#include "router/streams/router_suspects.h"

enum { FORGOTTEN_US = 2000000, UNCOUNTED_US = 10000000, NODE_LOST_US = 3000000 /* of silence */, STEPPING_US = 300000 };

enum { PACE_US = 2000000, OVERTAKEN_US = 1000000, DROPPED_US = 10000000, CRAWL_TIMES = 4 };
enum { PARSING_US = 120000000 }; /* for which a server may be silent within a tool call or a transcription */

/* The last id is known, but not computed; before the first one of an attempt, only what the replica told of is there.
 */
void moves_remember_holder(struct stream *stream)
{
    const struct replica *replica = stream->replica;
    stream->copies.holder_blocks = stream->ids.count > stream->ids_at_submit
                                       ? (stream->ids.count - 1) / PREFIX_BLOCK_TOKENS
                                       : replica_blocks(replica, &stream->chain, stream->ids.data, stream->ids.count,
                                                        stream->request->keys.blocks);
    snprintf(stream->copies.holder, sizeof(stream->copies.holder), "%s",
             stream->copies.holder_blocks > 0 ? replica->name : "");
}

static void log_move(const struct stream *stream, const char *why)
{
    LOG_I("router", "resubmit", "why=%s replica=%s position=%zu attempt=%u req=%s", why, stream->replica->name,
          stream->ids.count, stream->attempt, log_quoted(stream->request->access.id));
}

static void leave_for(const struct router *router, struct stream *stream, enum failover_cause cause, const char *why)
{
    spans_move(stream->request->spans, stream->choice, why, stream->ids.count, router->now_us);
    story_failed_over(stream, why);
    stream->failover.used += failover_use(cause);
    stream->failover.resuming = true;
    stream->failover.left_why = why;
}

void moves_give_up(struct router *router, struct stream *stream, enum failover_cause cause, struct bytes detail)
{
    char text[241];
    struct openai_error error;
    (void)bytes_to_text(text, sizeof(text), detail.length > 0 ? detail : BYTES_LITERAL("the replica was lost."));
    if (stream->failover.used + failover_use(cause) < FAILOVER_BOUND) {
        openai_unavailable(&error, ROUTER_RETRY_AFTER_S,
                           "The response was interrupted, and a model that is served with --pass can't resume this "
                           "one. Send the request again. The cause: %s",
                           text);
        error.code = "stream_interrupted";
    } else if (cause == FAILOVER_FAULT) {
        openai_fail(&error, 500, "engine_fault", NULL, "The request failed on several engines: %s", text);
    } else {
        openai_unavailable(&error, ROUTER_RETRY_AFTER_S,
                           "The request has lost one replica after another, without progress. Send it again.");
        error.code = "stream_interrupted";
    }
    ends_fail(router, stream, &error);
}

static void retry(struct router *router, struct stream *stream, enum failover_cause cause, const char *why,
                  struct bytes detail)
{
    const bool has_got_on = stream->ids.count > MAX_OF(stream->ids_at_submit, stream->failover.reached_ids);
    cause = cause == FAILOVER_LOSS && has_got_on ? FAILOVER_SENT_AWAY : cause;
    if (stream_may_leave(stream, cause)) {
        leave_for(router, stream, cause, why);
        queue_enter(router, stream);
    } else if (!hedges_take_over(router, stream)) {
        story_failed_over(stream, why);
        stream_leave_replica(stream);
        moves_give_up(router, stream, cause, detail);
    }
}

void moves_submit_again(struct router *router, struct stream *stream, enum failover_cause cause, const char *why,
                        struct bytes detail)
{
    log_move(stream, why);
    retry(router, stream, cause, why, detail);
}

static void move_to(struct router *router, struct stream *stream, struct replica *to, const struct fleet_choice *choice)
{
    stream_cancel(stream, router->actions);
    stream_leave_replica(stream);
    stream_move(stream, STREAM_WAITING, router->now_us);
    stream->queue.counted_us = router->now_us;
    queue_submit(router, stream, to, choice);
}

/* To another replica at once. False: none takes it now, and it stays where it is. */
static bool move_on(struct router *router, struct stream *stream, enum failover_cause cause, const char *why)
{
    struct fleet_choice choice;
    if (hedges_take_over(router, stream)) {
        return true;
    }
    struct replica *to = queue_pick(router, stream, &choice);
    if (to == NULL) {
        return false;
    }
    log_move(stream, why);
    leave_for(router, stream, cause, why);
    move_to(router, stream, to, &choice);
    return true;
}

/* Another server has begun a later stream or probe, and has nothing to do that would explain this one's silence. One that
 * still counts all its requests has only preempted the stream, or let a higher tier pass. */
static bool seems_dropped(const struct stream *stream)
{
    const struct replica *replica = stream->replica;
    const uint64_t probed_us = replica->probe.count > 0 ? replica->probe.trial.sent_us : 0;
    if (replica->engine[0] == '\0' || replica->load.report.has_all_streams) {
        return false;
    }
    return MAX_OF(replica->hold.served_us, probed_us) > stream->heard_us + OVERTAKEN_US &&
           route_load_queued(&replica->load) < MAX_OF(replica->load.report.intake_tokens, 1U);
}

/* Only from a replica that makes steps: the stream may be what hangs one, and must not hang the next before that is counted. */
static bool may_take_back(const struct router *router, const struct stream *stream)
{
    if (stream_new_tokens(stream) > 0 || stream->hedge.link != 0 || !suspects_may_hedge(stream->request)) {
        return false;
    }
    const uint64_t uncounted = stream->replica->load.report.submits_end;
    const uint8_t *adapter = stream->request->adapter.path != NULL ? stream->request->adapter.digest : NULL;
    if ((uncounted != 0 && stream->submit >= uncounted) || replica_lacks_adapter(stream->replica, adapter)) {
        return false; /* its images, grammar or adapter would take as long elsewhere */
    }
    return (router->now_us < stream->replica->step_us + STEPPING_US && stream->replica->running > 0) ||
           seems_dropped(stream);
}

static void take_back(struct router *router, struct stream *stream)
{
    struct fleet_choice choice;
    if (!may_take_back(router, stream) || !hold_looks_elsewhere(&stream->hold, router->now_us)) {
        return;
    }
    struct replica *to = hedges_pick(router, stream, &choice);
    const struct fleet_fence fence = suspects_fence(&router->fleet, stream);
    if (to == NULL || !fleet_fence_allows(&fence, to) ||
        !hold_takes_back(&stream->hold, &stream->replica->hold, &to->hold, choice.first_s, router->now_us) ||
        !submits_may_send(router, stream, to)) {
        return;
    }
    if (seems_dropped(stream)) {
        checkup_note(&stream->replica->checkup, SYMPTOM_DROPPED, router->now_us);
    }
    LOG_I("router", "taken_back", "replica=%s to=%s waited_ms=%llu req=%s", stream->replica->name, to->name,
          (unsigned long long)((router->now_us - stream->hold.sent_us) / 1000), log_quoted(stream->request->access.id));
    spans_move(stream->request->spans, stream->choice, "taken_back", stream->ids.count, router->now_us);
    story_left(stream, "taken_back");
    metric_add(router->metrics.taken_back, 1);
    stream->hold.taken_back += stream->hold.seat.claim.tier != FAIR_BATCH; /* a line has no share to fall back on */
    stream->class_id = 0;
    move_to(router, stream, to, &choice);
}

/* What a request can have caused. Silence is not among it: an engine reports from a thread of its own, so a silent one
 * is stopped, cut off or starved, whatever it computes. Nor is the end of a connection to a node that is lost or drained,
 * unless the drain has ended an engine that hung. */
static bool is_death(const struct router *router, const struct replica *replica, const char *why)
{
    const bool has_drained =
        replica->view_state == PROTO_REPLICA_DRAINING && replica->load_us < replica->step_us + SUSPECTS_STUCK_US;
    const bool is_excused = has_drained || router->now_us >= replica->heard_us + NODE_LOST_US;
    return replica->failed || replica->stalled ||
           (!is_excused && (strcmp(why, "disconnected") == 0 || strcmp(why, "new_incarnation") == 0));
}

/* A killer is most likely among the streams that had just begun. They go to one replica and the others avoid it, so that the
 * next death does not make suspects of those. Returns its link; 0: there is nothing to separate, or nowhere. */
static uint64_t find_apart(const struct router *router, const struct replica *dead)
{
    const struct replica *best = NULL;
    size_t count = 0;
    FLEET_FOR_EACH (replica, &router->fleet, dead->model) {
        if (replica_has_place(replica, 0) && replica->alone == NULL && replica->role == PROTO_ROLE_BOTH &&
            replica->version == dead->version && replica->is_near == dead->is_near) {
            count++;
            best = best == NULL || replica->running < best->running ? replica : best;
        }
    }
    return count > 1 && dead->streams_unproven > 0 && dead->streams_unproven < dead->streams_count ? best->link : 0;
}

static void keep_apart(struct stream_failover *failover, uint64_t link)
{
    failover->apart_link = failover->harmless ? 0 : link;
    if (link != 0 && failover->harmless && failover->refused_count < STREAM_REFUSED_MAX) {
        failover->refused_links[failover->refused_count++] = link;
    }
}

static bool has_other_place(const struct router *router, struct stream *stream)
{
    return stream_prospect(stream, &router->fleet).when == PROSPECT_NOW;
}

/* On a doubt, a suspect that runs there stays, since leaving would be its verdict. */
static void evacuate(struct router *router, struct replica *replica, enum failover_cause cause, const char *why)
{
    const bool may_recover = cause == FAILOVER_DOUBT;
    const bool death = is_death(router, replica, why);
    const uint64_t apart = death ? find_apart(router, replica) : 0;
    router->losses++;
    LIST_FOR_EACH (node, &replica->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, on_replica);
        if (may_recover &&
            (stream->failover.is_alone || !stream_may_leave(stream, cause) || !has_other_place(router, stream))) {
            continue;
        }
        stream_cancel(stream, router->actions); /* it may only be slow: what it still makes would be dropped */
        if (stream_is_over(stream)) {           /* with another stream of its request, a moment ago */
            stream_leave_replica(stream);
            continue;
        }
        if (stream->state == STREAM_ENDING) {
            ends_finish(router, stream, "stop", stream_new_tokens(stream));
            continue;
        }
        if (death) {
            suspects_count_death(router, stream, hedges_drop_dead(router, stream));
        }
        if (may_recover || replica->failed) {
            log_move(stream, why);
        }
        keep_apart(&stream->failover, apart);
        fleet_release(&router->fleet, stream_model(stream), stream);
        retry(router, stream, cause, why, (struct bytes){0});
    }
    replica->deaths += death && replica->streams_count == 0; /* while streams stay, each tick comes here */
}

void moves_replica_lost(void *context, struct replica *replica, const char *why)
{
    evacuate(context, replica, FAILOVER_LOSS, why);
}

/* Its engine may be back in a moment: only to whoever takes it at once. */
static void leave_silent(struct router *router, struct stream *stream)
{
    if (stream_is_suspect(stream) || !stream_may_leave(stream, FAILOVER_DOUBT) || !has_other_place(router, stream)) {
        return;
    }
    if (!stream_can(stream, STREAM_PAUSE)) {
        stream_cancel(stream, router->actions);
        moves_submit_again(router, stream, FAILOVER_DOUBT, "silent", (struct bytes){0});
    } else {
        (void)move_on(router, stream, FAILOVER_DOUBT, "silent");
    }
}

/* How long nothing need be heard of a stream on a replica that says it runs none. An idle engine's first step may be long,
 * and until it is over the load doesn't have the stream that it is about. Images get the time of 1 MB/s to arrive. */
static uint64_t forgotten_after_us(const struct replica *replica)
{
    const uint64_t uncounted = replica->load.report.submits_end;
    return uncounted == 0 || uncounted > replica->submits ? FORGOTTEN_US : UNCOUNTED_US + replica->image_bytes;
}

/* Of a stream that has made `ids` in `seconds`. Long prompts beside it slow it down too, but not the replica's rating. */
static bool crawls(const struct stream *stream, const struct replica *to, double first_s, double ids, double seconds)
{
    const struct replica *replica = stream->replica;
    const double there_s = route_step_s(&to->load.report), pace_s = seconds / MAX_OF(ids, 1.0);
    const double left = (double)(stream->max_tokens - stream_new_tokens(stream));
    const double gain_s = MIN_OF(left, (double)stream_new_tokens(stream) + STREAM_PROGRESS_TOKENS) * (pace_s - there_s);
    return MIN_OF(pace_s, route_step_s(&replica->load.report)) >= CRAWL_TIMES * there_s && gain_s > 2 * first_s;
}

/* Only to a replica that is idle, and within the retry budget, so that moves never add to an overload. */
static void rescue(struct router *router, struct stream *stream)
{
    struct stream_failover *failover = &stream->failover;
    struct replica *replica = stream->replica;
    const uint64_t since_us = MAX_OF(failover->timed_us, stream->hold.sent_us);
    if (router->now_us < since_us + PACE_US) {
        return;
    }
    const double ids = (double)(stream->ids.count - MAX_OF(failover->timed_ids, stream->ids_at_submit));
    const bool has_begun = stream->state == STREAM_STREAMING;
    const uint64_t silent_us = router->now_us - stream->heard_us;
    const bool may_parse = failover->may_be_silent && silent_us < PARSING_US;
    const bool is_dropped =
        silent_us >= (has_begun ? DROPPED_US : replica->stall_us) && !may_parse && seems_dropped(stream);
    const struct router_model *model = router_model(router, stream_model(stream));
    failover->timed_us = router->now_us;
    failover->timed_ids = stream->ids.count;
    if (model == NULL || !retry_may(&model->retry, router->now_us) || stream_is_suspect(stream)) {
        return;
    }
    const bool is_overdue = (double)silent_us >= PACE_US + (has_begun ? 0 : 2e6 * stream->predicted_s);
    if (is_overdue && replica->engine[0] != '\0' && router->now_us >= replica->step_us + OVERTAKEN_US) {
        checkup_ask(&replica->checkup, stream->heard_us + OVERTAKEN_US); /* whether it hangs, or has dropped this one */
    }
    if (is_dropped) {
        checkup_note(&replica->checkup, SYMPTOM_DROPPED, router->now_us);
        stream_cancel(stream, router->actions);
        moves_submit_again(router, stream, FAILOVER_DROP, "forgotten", (struct bytes){0});
        return;
    }
    struct fleet_choice choice;
    const bool may_move = stream_may_leave(stream, FAILOVER_VOLUNTARY) && stream_may_leave(stream, FAILOVER_DOUBT);
    struct replica *to = replica->checkup.lags && has_begun && may_move ? hedges_pick(router, stream, &choice) : NULL;
    if (to != NULL && hold_is_idle(&to->hold) && submits_may_send(router, stream, to) &&
        crawls(stream, to, choice.first_s, ids, (double)(router->now_us - since_us) / 1e6)) {
        log_move(stream, "slow");
        leave_for(router, stream, FAILOVER_DOUBT, "slow");
        move_to(router, stream, to, &choice);
    }
}

/* At a full replica, which has paused it, or has preempted it for lack of memory and makes steps without it. */
static bool stands_still(const struct stream *stream)
{
    const struct replica *replica = stream->replica;
    if (hold_has_slot(&replica->hold) || !stream->hold.seat.claim.pauses) {
        return false;
    }
    return stream->queue.is_paused || (stream->state == STREAM_STREAMING &&
                                       replica->step_us >= stream->heard_us + PACE_US && !seems_dropped(stream));
}

static bool has_room_for(const struct replica *replica, const struct stream *stream)
{
    const uint64_t blocks = replica->blocks_used + stream->ids.count / PREFIX_BLOCK_TOKENS;
    return hold_is_idle(&replica->hold) && (replica->blocks_total == 0 || blocks < replica->blocks_total);
}

/* A stream that stands still does not wait beside a replica that has room, and computes alike, for longer than that one needs to take it over. */
static void go_on_elsewhere(struct router *router, struct stream *stream)
{
    struct fleet_choice choice;
    if (router->now_us < MAX_OF(stream->failover.timed_us, stream->heard_us) + PACE_US || stream_is_suspect(stream)) {
        return;
    }
    stream->failover.timed_us = router->now_us;
    struct replica *to = hedges_pick(router, stream, &choice);
    if (to != NULL && has_room_for(to, stream) && to->class_id == stream->class_id &&
        1e6 * choice.first_s <= (double)(router->now_us - stream->heard_us) && submits_may_send(router, stream, to)) {
        spans_move(stream->request->spans, stream->choice, "paused", stream->ids.count, router->now_us);
        move_to(router, stream, to, &choice);
    }
}

static void tick_stream(struct router *router, struct stream *stream)
{
    struct replica *replica = stream->replica;
    if (replica->state == REPLICA_SILENT) {
        leave_silent(router, stream);
        return;
    }
    if (router->now_us - stream->heard_us >= forgotten_after_us(replica) && replica->running == 0 &&
        replica->load_us >= stream->heard_us + FORGOTTEN_US / 2) {
        checkup_note(&replica->checkup, SYMPTOM_FAILURE, router->now_us);
        moves_submit_again(router, stream, FAILOVER_DROP, "forgotten", (struct bytes){0});
    } else if (!stream_may_leave(stream, FAILOVER_VOLUNTARY)) { /* a drain waits for it */
        rescue(router, stream);
    } else if (replica->state == REPLICA_SERVING && (!replica_open(replica) || replica->is_retired) &&
               replica->alone == NULL && has_other_place(router, stream)) {
        if (stream_is_suspect(stream) || copies_ahead(router, stream)) {
            moves_remember_holder(stream); /* it lends until its streams have moved */
            (void)move_on(router, stream, FAILOVER_VOLUNTARY, "draining");
        }
    } else if (stream->copies.prefills) {
        (void)copies_ahead(router, stream);
    } else if (stands_still(stream)) {
        go_on_elsewhere(router, stream);
    } else {
        take_back(router, stream);
        rescue(router, stream);
    }
}

void moves_tick(struct router *router)
{
    suspects_tick(router);
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        struct router_model *model = replica->fatal_tokens > 0 ? router_model(router, replica->model) : NULL;
        if (model != NULL) {
            batch_limit_died(&model->batch_limit, replica->fatal_tokens, router->now_us);
            replica->fatal_tokens = 0;
        }
        if (replica->streams_count > 0 && replica_use(replica) == SICKNESS_USE_NEVER) {
            evacuate(router, replica, FAILOVER_LOSS, "sick");
        }
        if (replica->streams_count > 0 && (replica->failed || replica->stalled)) {
            evacuate(router, replica, replica->failed ? FAILOVER_LOSS : FAILOVER_DOUBT,
                     replica->failed ? "failed" : "stalled");
            continue;
        }
        LIST_FOR_EACH (on_replica, &replica->streams) {
            struct stream *stream = LIST_ENTRY(on_replica, struct stream, on_replica);
            if (stream->state != STREAM_ENDING && !stream_is_over(stream)) {
                tick_stream(router, stream);
            }
        }
    }
}

/* It does not wait for a place inside: nothing more of it may be computed there. */
static void leave_outside(struct router *router, struct stream *stream)
{
    stream_cancel(stream, router->actions);
    if (stream->state == STREAM_ENDING) {
        ends_finish(router, stream, "stop", stream_new_tokens(stream));
        return;
    }
    moves_submit_again(router, stream, FAILOVER_SENT_AWAY, "outside", (struct bytes){0});
}

void moves_follow_view(struct router *router)
{
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        struct openai_error error;
        view_confine(&router->view, &request->residency);
        if (!regions_admit(router, bytes_of_text(request->residency.within), &error)) {
            request->signals.has_version = false;
            ends_refuse(router, request, &error);
        }
    }
    LIST_FOR_EACH (node, &router->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, node);
        if (stream_is_over(stream) || stream_within(stream)[0] == '\0') {
            continue;
        }
        hedges_confine(router, stream);
        if (stream->replica != NULL && !replica_is_within(stream->replica, stream_within(stream))) {
            leave_outside(router, stream);
        }
    }
}
