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

/* Over PCIe, a token of a model of 8B to 70B is copied in about a tenth of the time that computing it takes. A server begins a copy
 * in one step, and notices its end in another. */
#define COPY_OF_PREFILL 0.1
#define COPY_STEPS      2

#define FURTHER SIZE_MAX /* a turn that was not recorded */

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
    ARRAY(size_t) played; /* the recorded index of each request of a play, or FURTHER */
    size_t unended;       /* of the recorded ones */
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

struct sampling {
    struct trace trace;
    ARRAY(uint32_t) followers;
    double steps, tokens; /* of all answers, and what their streams hold in those steps together */
};

/* SIZE_MAX: the stretch has none. */
static size_t next_turn(const struct replay *replay, size_t index)
{
    const size_t follower = replay->recorded->requests[index].follower;
    return follower != 0 && follower < replay->end ? follower : SIZE_MAX;
}

static void add_turn(struct tally *tally, struct sampling *out, struct trace_request request, size_t index,
                     bool follows)
{
    if (follows) {
        out->followers.items[out->trace.count - 1] = (uint32_t)out->trace.count;
    }
    ARRAY_RESERVE(out->trace.requests, out->trace.capacity, out->trace.count + 1);
    out->trace.requests[out->trace.count++] = request;
    *ARRAY_PUSH(&out->followers) = 0;
    *ARRAY_PUSH(&tally->played) = index;
    tally->unended += index != FURTHER;
    out->steps += request.new_tokens;
    out->tokens += (request.prompt_tokens + request.new_tokens / 2.0) * request.new_tokens;
}

/* A conversation that had not ended with the stretch repeats its last turn, until it has `turns_most`. Without that, one that was
 * starved would leave a faster fleet after its few turns, and the others would seem to have the fleet to themselves. */
static void add_conversation(struct tally *tally, size_t first, size_t turns_most, struct sampling *out)
{
    const struct replay *replay = tally->replay;
    const struct trace_request *asked = replay->recorded->trace.requests;
    struct trace_request request = {0};
    double since_s = asked[replay->first].at_s;
    size_t turns = 0;
    for (size_t i = first; i != SIZE_MAX; i = next_turn(replay, i)) {
        request = asked[i];
        request.at_s = fmax(request.at_s - since_s, 0);
        since_s = asked[i].at_s + replay->recorded->requests[i].total_s;
        add_turn(tally, out, request, i, turns++ > 0);
    }
    const bool goes_on = turns > 1 && since_s + request.at_s > asked[replay->end - 1].at_s;
    const double growth =
        goes_on ? fmax((double)request.prompt_tokens - asked[first].prompt_tokens, 0) / (double)(turns - 1) : 0;
    for (size_t further = 1; goes_on && turns + further <= turns_most; further++) {
        add_turn(tally, out, request, FURTHER, true);
        out->tokens +=
            growth * (double)further * request.new_tokens; /* the real one would take more room in each turn */
    }
}

/* Takes whole conversations, so evenly that they have the share of the effort. */
static void sample(struct tally *tally, double share, struct sampling *out)
{
    const struct replay *replay = tally->replay;
    bool *is_met = mem_new_array(bool, replay->end - replay->first);
    ARRAY(size_t) taken = {0};
    size_t turns_most = 0;
    double owed = 0;
    for (size_t first = replay->first; first < replay->end; first++) {
        double effort = 0;
        size_t turns = 0;
        for (size_t i = first; i != SIZE_MAX && !is_met[i - replay->first]; i = next_turn(replay, i), turns++) {
            is_met[i - replay->first] = true;
            effort += effort_of(&replay->recorded->trace.requests[i]);
        }
        turns_most = MAX_OF(turns_most, turns);
        owed += share * effort;
        if (effort > 0 && (owed >= effort / 2 || taken.count == 0)) {
            owed -= effort;
            *ARRAY_PUSH(&taken) = first;
        }
    }
    for (size_t i = 0; i < taken.count; i++) {
        add_conversation(tally, taken.items[i], turns_most, out);
    }
    ARRAY_FREE(&taken);
    mem_free(is_met);
}

/* A host tier makes the cache larger, but streams still run in the pool. A prompt waits for its copy from there, and has its room in the
 * pool meanwhile. */
static struct calibration replica_of(const struct replay_fleet *fleet, const struct sampling *sampled)
{
    const double *prices_s = fleet->prices_s.of;
    double copy_s = 0;
    double fit = INFINITY;
    if (fleet->host_tokens > fleet->pool_tokens && sampled->steps > 0) {
        const double length = sampled->tokens / sampled->steps;
        const double answer_s = prices_s[RATING_STEPS] * sampled->steps / (double)sampled->trace.count;
        copy_s = COPY_STEPS * prices_s[RATING_STEPS] + COPY_OF_PREFILL * length * prices_s[RATING_PREFILL_TOKENS];
        fit = (double)fleet->pool_tokens / length * answer_s / fmax(answer_s + copy_s, 1e-9);
    }
    return (struct calibration){
        .speed.terms_s = {[SIM_LATENCY] = copy_s,
                          [SIM_PREFILL_STEP] = prices_s[RATING_STEPS],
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
    if (tally->played.items[index] != FURTHER) {
        count(tally, tally->played.items[index], first_s, last_s);
        tally->unended--;
    }
    return tally->unended > 0;
}

struct replay_outcome replay_play(const struct replay *replay, const struct replay_fleet *fleet, double speed)
{
    const uint32_t replicas = MIN_OF(fleet->replicas, replay->replicas_most);
    struct tally tally = {.replay = replay, .fleet = fleet};
    struct sampling sampled = {
        .trace = {.parts = replay->recorded->trace.parts, .parts_count = replay->recorded->trace.parts_count}};
    struct replay_outcome outcome = {.mean_s = 0};
    sample(&tally, (double)replicas / fleet->replicas, &sampled);
    const struct calibration replica = replica_of(fleet, &sampled);
    struct sim_config config = calibration_config(&replica, replicas, 0);
    config.is_proxied = fleet->is_proxied;
    config.hold_s = HOLD_CACHES_S;
    config.speed = speed;
    config.followers = sampled.followers.items;
    config.on_end = on_end;
    config.context = &tally;
    sim_routes(&config, &sampled.trace, POLICY_SHOAL, &outcome.result);
    sum_up(&tally, &outcome);
    mem_free(sampled.trace.requests);
    ARRAY_FREE(&sampled.followers);
    return outcome;
}
