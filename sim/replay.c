/* replay: see replay.h. */
#include "sim/replay.h"

#include <math.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "sim/calibration.h"

#define STRETCH_S       600.0
#define STRETCH_LEAST_S 90.0
#define EFFORT_MOST     8e6 /* of one play, in prompt tokens: about a second */

enum { REPLICAS_MOST = 4, STRETCH_REQUESTS = 300, CACHE_TOKENS_MOST = 1 << 24 };

static double effort_of(const struct trace_request *request)
{
    return request->prompt_tokens + 3.0 * request->new_tokens + 200;
}

/* ---- the stretch */

/* Returns its effort. */
static double find_stretch(struct replay *replay, double seconds, bool takes_last)
{
    const struct trace *trace = &replay->recorded->trace;
    double effort = 0;
    double most = 0;
    for (size_t first = 0, end = 1; end <= trace->count; end++) {
        effort += effort_of(&trace->requests[end - 1]);
        while (trace->requests[end - 1].at_s - trace->requests[first].at_s > seconds &&
               end - first > STRETCH_REQUESTS) {
            effort -= effort_of(&trace->requests[first++]);
        }
        if (takes_last || effort > most) {
            most = effort;
            replay->first = first;
            replay->end = end;
        }
    }
    return most;
}

struct replay replay_choose(const struct recorded *recorded, uint32_t replicas, bool takes_last, double ttft_s)
{
    const struct trace_request *requests = recorded->trace.requests;
    struct replay replay = {.recorded = recorded, .ttft_s = ttft_s};
    double seconds = STRETCH_S;
    double effort = find_stretch(&replay, seconds, takes_last) / replicas;
    while (effort * MIN_OF(replicas, 2U) > EFFORT_MOST && seconds > STRETCH_LEAST_S) {
        seconds *= 0.8;
        effort = find_stretch(&replay, seconds, takes_last) / replicas;
    }
    replay.replicas_most = (uint32_t)fmin(fmax(EFFORT_MOST / effort, 2), REPLICAS_MOST);
    const double judged_s = (2 * requests[replay.first].at_s + requests[replay.end - 1].at_s) / 3;
    replay.judged = replay.first;
    while (replay.judged < (replay.first + replay.end) / 2 && requests[replay.judged].at_s < judged_s) {
        replay.judged++;
    }
    return replay;
}

/* ---- what requests get */

struct tally {
    const struct replay *replay;
    const struct replay_fleet *fleet;
    ARRAY(size_t) played; /* the recorded index of each request of a play */
    ARRAY(double) ttfts_s;
    double total_s, late;
};

static void count(struct tally *tally, size_t index, double first_s, double last_s)
{
    struct rating_work prompt = {{0}};
    double own_s = 0;
    if (index < tally->replay->judged || isinf(first_s)) {
        return;
    }
    rating_count(&prompt, RATING_PREFILL_TOKENS, 0, tally->replay->recorded->trace.requests[index].prompt_tokens);
    for (size_t term = 0; term < RATING_TERMS; term++) {
        own_s += prompt.of[term] * tally->fleet->prices_s.of[term];
    }
    *ARRAY_PUSH(&tally->ttfts_s) = first_s;
    tally->total_s += last_s;
    tally->late += first_s > tally->replay->ttft_s + own_s;
}

static void sum_up(struct tally *tally, struct replay_outcome *out)
{
    const size_t requests = tally->ttfts_s.count;
    if (requests > 0) {
        qsort(tally->ttfts_s.items, requests, sizeof(double), array_compare_double);
        out->mean_s = tally->total_s / (double)requests;
        out->ttft_p90_s = tally->ttfts_s.items[requests * 9 / 10];
        out->late = tally->late / (double)requests;
    }
    ARRAY_FREE(&tally->ttfts_s);
    ARRAY_FREE(&tally->played);
}

struct replay_outcome replay_measured(const struct replay *replay, const struct replay_fleet *fleet)
{
    struct tally tally = {.replay = replay, .fleet = fleet};
    struct replay_outcome outcome = {.mean_s = 0};
    for (size_t i = replay->judged; i < replay->end; i++) {
        const struct recorded_request *request = &replay->recorded->requests[i];
        count(&tally, i, request->ttft_s - request->wake_s, request->total_s - request->wake_s);
    }
    sum_up(&tally, &outcome);
    return outcome;
}

/* ---- a play */

/* Takes whole conversations, so evenly that they have the share of the effort. Returns each request's follower, for mem_free. */
static uint32_t *sample(struct tally *tally, double share, struct trace *out)
{
    const struct replay *replay = tally->replay;
    const struct trace *trace = &replay->recorded->trace;
    const struct recorded_request *requests = replay->recorded->requests;
    uint32_t *followers = mem_new_array(uint32_t, replay->end - replay->first);
    bool *is_met = mem_new_array(bool, replay->end - replay->first);
    double owed = 0;
    for (size_t first = replay->first; first < replay->end; first++) {
        double effort = 0;
        for (size_t i = first; i < replay->end && !is_met[i - replay->first];
             i = requests[i].follower != 0 ? requests[i].follower : SIZE_MAX) {
            is_met[i - replay->first] = true;
            effort += effort_of(&trace->requests[i]);
        }
        owed += share * effort;
        if (effort <= 0 || (owed < effort / 2 && out->count > 0)) {
            continue;
        }
        owed -= effort;
        double since_s = trace->requests[replay->first].at_s;
        for (size_t i = first; i < replay->end; i = requests[i].follower != 0 ? requests[i].follower : SIZE_MAX) {
            struct trace_request request = trace->requests[i];
            request.at_s = fmax(request.at_s - since_s, 0);
            since_s = trace->requests[i].at_s + requests[i].total_s;
            followers[out->count] =
                requests[i].follower != 0 && requests[i].follower < replay->end ? (uint32_t)out->count + 1 : 0;
            ARRAY_RESERVE(out->requests, out->capacity, out->count + 1);
            out->requests[out->count++] = request;
            *ARRAY_PUSH(&tally->played) = i;
        }
    }
    mem_free(is_met);
    return followers;
}

/* A host tier makes the cache larger, but streams still run in the pool. The time of its copies is left out. */
static struct calibration replica_of(const struct replay_fleet *fleet, const struct tally *tally)
{
    const struct recorded *recorded = tally->replay->recorded;
    const double *prices_s = fleet->prices_s.of;
    double tokens = 0;
    double steps = 0;
    for (size_t i = 0; i < tally->played.count; i++) {
        const struct trace_request *request = &recorded->trace.requests[tally->played.items[i]];
        tokens += (request->prompt_tokens + request->new_tokens / 2.0) * request->new_tokens;
        steps += request->new_tokens;
    }
    const double fit = fleet->host_tokens > fleet->pool_tokens ? (double)fleet->pool_tokens * steps / tokens : INFINITY;
    return (struct calibration){
        .speed.terms_s = {[SIM_PREFILL_STEP] = prices_s[RATING_STEPS],
                          [SIM_PREFILL_TOKEN] = prices_s[RATING_PREFILL_TOKENS],
                          [SIM_PREFILL_KV] = prices_s[RATING_PREFILL_KV],
                          [SIM_DECODE_STEP] = prices_s[RATING_STEPS],
                          [SIM_DECODE_TOKEN] = prices_s[RATING_DECODE_TOKENS],
                          [SIM_DECODE_KV] = prices_s[RATING_DECODE_KV]},
        .slots = (uint32_t)fmax(fmin(fmin(fleet->slots, CALIBRATION_SLOTS_MAX), fit), 1),
        .step_tokens = fleet->step_tokens,
        .pool_tokens = (uint32_t)MIN_OF(MAX_OF(fleet->pool_tokens, fleet->host_tokens), (uint64_t)CACHE_TOKENS_MOST)};
}

static bool on_end(void *context, size_t index, double first_s, double last_s)
{
    struct tally *tally = context;
    count(tally, tally->played.items[index], first_s, last_s);
    return true;
}

struct replay_outcome replay_play(const struct replay *replay, const struct replay_fleet *fleet, double speed)
{
    const uint32_t replicas = MIN_OF(fleet->replicas, replay->replicas_most);
    struct tally tally = {.replay = replay, .fleet = fleet};
    struct trace trace = {.parts = replay->recorded->trace.parts, .parts_count = replay->recorded->trace.parts_count};
    struct replay_outcome outcome = {.mean_s = 0};
    uint32_t *followers = sample(&tally, (double)replicas / fleet->replicas, &trace);
    const struct calibration replica = replica_of(fleet, &tally);
    struct sim_config config = calibration_config(&replica, replicas, 0);
    config.is_proxied = fleet->is_proxied;
    config.hold_s = HOLD_CACHES_S;
    config.speed = speed;
    config.followers = followers;
    config.on_end = on_end;
    config.context = &tally;
    sim_routes(&config, &trace, POLICY_SHOAL, &outcome.result);
    sum_up(&tally, &outcome);
    mem_free(trace.requests);
    mem_free(followers);
    return outcome;
}
