/* advice: see advice.h. The steps are in advice_find, at the end. */
#include "sim/advice.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"

#define GAIN_LEAST    0.15
#define EVIDENCE      0.15 /* of the prompt work or of the requests' time, from which a lever is tried */
#define HEADROOM      1.2
#define LATE_MOST     0.01
#define SLOWER_MOST   1.25
#define FURTHER_GAIN  0.9 /* of the time, that doubling a lever again must leave at most */
#define SLOWNESS_MOST 1.6 /* by which a rating may be wrong */
#define ALIKE         1.1
#define UNLIKE        2.0
#define WAKE_OF_START (1.0 / 8)
#define WAKE_CHECK_S  0.5 /* for the placement and for the probe after a wake */

enum { CORRECTIONS = 5, TIMES_MOST = 16, GROWTH_MOST = 8 };

struct search {
    const struct advice_question *question;
    struct advice *out;
    struct replay replay;
    struct replay_fleet fleet; /* as it is, with corrected prices */
    struct replay_outcome played;
};

static struct replay_outcome play(const struct search *search, const struct replay_fleet *fleet, double speed)
{
    if (search->question->on_play != NULL) {
        search->question->on_play(search->question->context);
    }
    return replay_play(&search->replay, fleet, speed);
}

/* ---- the evidence */

static void measure(struct search *search)
{
    const struct recorded *recorded = search->question->recorded;
    const struct trace_request *asked = recorded->trace.requests;
    double computed = 0;
    double repeated = 0;
    for (size_t i = search->replay.judged; i < search->replay.end; i++) {
        const struct recorded_request *got = &recorded->requests[i];
        computed += asked[i].prompt_tokens - got->cached_tokens;
        repeated += got->repeated_tokens - MIN_OF(got->cached_tokens, got->repeated_tokens);
    }
    search->out->measured = replay_measured(&search->replay, &search->fleet);
    search->out->repeated = repeated / fmax(computed, 1);
}

/* The logarithm of how much longer requests took in the play than they really did. */
static double misfit(const struct search *search, const struct replay_outcome *outcome)
{
    return log(fmax(outcome->mean_s, 1e-3) / fmax(search->out->measured.mean_s, 1e-3));
}

/* Near saturation, a tenth of the speed doubles the queue. So the speed is found by bisection. */
static void correct_speed(struct search *search)
{
    double low = -log(SLOWNESS_MOST);
    double high = -low;
    for (unsigned round = 0; round <= CORRECTIONS; round++) {
        struct replay_fleet fleet = search->question->fleet;
        for (size_t term = 0; term < RATING_TERMS; term++) {
            fleet.prices_s.of[term] *= exp((low + high) / 2);
        }
        const struct replay_outcome outcome = play(search, &fleet, 1);
        if (round == 0 || fabs(misfit(search, &outcome)) < fabs(misfit(search, &search->played))) {
            search->fleet = fleet;
            search->played = outcome;
        }
        if (fabs(misfit(search, &outcome)) <= log(ALIKE)) {
            return;
        }
        *(misfit(search, &outcome) > 0 ? &high : &low) = (low + high) / 2;
    }
}

static void find_limit(struct search *search)
{
    static const enum advice_limit of_waits[SIM_WAITS] = {
        [SIM_WAIT_STEP] = LIMIT_PREFILL, [SIM_WAIT_SLOT] = LIMIT_SLOTS, [SIM_WAIT_MEMORY] = LIMIT_MEMORY};
    const struct sim_result *result = &search->played.result;
    struct advice *out = search->out;
    enum sim_wait longest = SIM_WAIT_STEP;
    for (enum sim_wait wait = 0; wait < SIM_WAITS; wait++) {
        out->waits[wait] =
            fmin(result->waits_s[wait] / fmax(search->played.mean_s * (double)result->requests, 1e-9), 1);
        longest = result->waits_s[wait] > result->waits_s[longest] ? wait : longest;
    }
    out->prefill_share = result->prefill_share;
    if (out->repeated * out->prefill_share >= EVIDENCE) {
        out->limit = LIMIT_CACHE;
    } else if (out->waits[longest] >= EVIDENCE || out->measured.late > LATE_MOST) {
        /* Streams also wait for slots on a replica that is simply too slow, where larger batches would save nothing. */
        const bool is_slow = longest != SIM_WAIT_STEP && result->decode_step_share < EVIDENCE;
        out->limit = !is_slow ? of_waits[longest] : out->prefill_share >= 0.5 ? LIMIT_PREFILL : LIMIT_DECODE;
    }
}

/* ---- the levers */

static bool is_enough(const struct search *search, struct replay_fleet fleet, uint32_t replicas)
{
    fleet.replicas = replicas;
    const struct replay_outcome outcome = play(search, &fleet, HEADROOM);
    return outcome.late <= LATE_MOST && outcome.mean_s <= SLOWER_MOST * search->played.mean_s;
}

/* Of those above `too_few`, to within a tenth; `enough` if none below it is. */
static uint32_t fewest(const struct search *search, const struct replay_fleet *fleet, uint32_t too_few, uint32_t enough)
{
    while (enough - too_few > MAX_OF(enough / 10, 1U)) {
        const uint32_t middle = (too_few + enough) / 2;
        *(is_enough(search, *fleet, middle) ? &enough : &too_few) = middle;
    }
    return enough;
}

/* A saving under GAIN_LEAST counts as none. */
static uint32_t fewer_replicas(const struct search *search, const struct replay_fleet *fleet)
{
    const uint32_t most = (uint32_t)((1 - GAIN_LEAST) * fleet->replicas);
    const bool may_shrink = search->question->may_shrink && most >= 2;
    return may_shrink && is_enough(search, *fleet, most) ? fewest(search, fleet, 1, most) : fleet->replicas;
}

/* The measured time, changed as much as the play's. */
static double scaled_s(const struct search *search, const struct replay_outcome *outcome)
{
    return outcome->mean_s * search->out->measured.mean_s / search->played.mean_s;
}

/* Whether a full cache thrashes is a matter of chance, so a play that missed less often than the replicas did says nothing about their
 * speed. With room in the cache, they are played as they were rated. */
static double with_cache_s(const struct search *search, struct replay_fleet fleet)
{
    fleet.prices_s = search->question->fleet.prices_s;
    return play(search, &fleet, 1).mean_s;
}

static void add_change(struct search *search, struct advice_change change)
{
    if (change.replicas < search->fleet.replicas || change.mean_s <= (1 - GAIN_LEAST) * search->out->measured.mean_s) {
        search->out->changes[search->out->changes_count++] = change;
    }
}

static uint64_t move(const struct search *search, enum advice_lever lever, unsigned times, struct replay_fleet *fleet)
{
    if (lever == ADVICE_CACHE) {
        const uint64_t most = search->question->host_tokens_most;
        const uint64_t wanted = times * MAX_OF(fleet->pool_tokens, fleet->host_tokens);
        return fleet->host_tokens = most != 0 ? MIN_OF(wanted, most) : wanted;
    }
    return *(lever == ADVICE_SLOTS ? &fleet->slots : &fleet->step_tokens) *= times;
}

/* A cache that is still too small gains nothing, so the lever is moved on until it has helped. */
static void try_lever(struct search *search, enum advice_lever lever, uint32_t replicas_today)
{
    struct advice_change change = {.lever = lever};
    struct replay_outcome best = search->played;
    struct replay_fleet chosen = search->fleet;
    for (unsigned times = 2; search->question->has_lever[lever] && times <= TIMES_MOST; times *= 2) {
        struct replay_fleet fleet = search->fleet;
        const uint64_t value = move(search, lever, times, &fleet);
        const struct replay_outcome outcome = play(search, &fleet, 1);
        if (outcome.mean_s <= FURTHER_GAIN * best.mean_s) {
            best = outcome;
            chosen = fleet;
            change.value = value;
        } else if (change.value != 0 || lever != ADVICE_CACHE) {
            break;
        }
    }
    if (change.value != 0 && lever == ADVICE_CACHE) { /* faster conversations grow further, and would fill it again */
        change.value = move(search, lever, 2, &chosen);
    }
    if (change.value != 0) {
        const uint32_t replicas = fewer_replicas(search, &chosen);
        change.replicas = replicas <= (1 - GAIN_LEAST) * replicas_today ? replicas : chosen.replicas;
        change.mean_s = lever == ADVICE_CACHE ? with_cache_s(search, chosen) : scaled_s(search, &best);
        add_change(search, change);
    }
}

/* Returns how many are enough with today's settings, or how many there are. A model that scales is advised only at its range's ends. */
static uint32_t try_replicas(struct search *search)
{
    const struct advice_question *question = search->question;
    struct replay_fleet fleet = search->fleet;
    if (search->out->measured.late <= LATE_MOST) {
        const bool may_shrink = question->replicas_max == 0 || fleet.replicas <= question->replicas_min;
        fleet.replicas = may_shrink ? fewer_replicas(search, &fleet) : fleet.replicas;
    } else if (question->may_grow && search->out->limit != LIMIT_NONE && fleet.replicas >= question->replicas_max) {
        uint32_t enough = 2 * fleet.replicas;
        while (enough < GROWTH_MOST * search->fleet.replicas && !is_enough(search, fleet, enough)) {
            fleet.replicas = enough;
            enough *= 2;
        }
        fleet.replicas = fewest(search, &fleet, fleet.replicas, enough);
    }
    if (fleet.replicas != search->fleet.replicas) {
        const struct replay_outcome outcome = play(search, &fleet, 1);
        add_change(search,
                   (struct advice_change){ADVICE_REPLICAS, fleet.replicas, fleet.replicas, scaled_s(search, &outcome)});
    }
    return MIN_OF(fleet.replicas, search->fleet.replicas);
}

/* Wakes are rare, so all that was recorded counts. Returns whether they took much of the requests' time. */
static bool try_warmth(const struct advice_question *question, struct advice *out)
{
    const struct recorded *recorded = question->recorded;
    double total_s = 0;
    double wakes_s = 0;
    double woken = 0;
    for (size_t i = 0; i < recorded->trace.count; i++) {
        total_s += recorded->requests[i].total_s;
        wakes_s += recorded->requests[i].wake_s;
        woken += recorded->requests[i].wake_s > 0;
    }
    const double saved_s = (1 - WAKE_OF_START) * wakes_s - WAKE_CHECK_S * woken;
    out->woken = woken / (double)recorded->trace.count;
    out->wake_s = wakes_s / fmax(woken, 1);
    out->all_mean_s = total_s / (double)recorded->trace.count;
    if (question->has_lever[ADVICE_WARM] && saved_s >= GAIN_LEAST * total_s && saved_s > 0) {
        out->changes[out->changes_count++] =
            (struct advice_change){.lever = ADVICE_WARM,
                                   .replicas = question->fleet.replicas,
                                   .mean_s = (total_s - saved_s) / (double)recorded->trace.count};
    }
    return wakes_s > EVIDENCE * total_s;
}

static int best_first(const void *left, const void *right)
{
    const struct advice_change *one = left;
    const struct advice_change *another = right;
    if (one->replicas != another->replicas) {
        return one->replicas < another->replicas ? -1 : 1;
    }
    return (one->mean_s > another->mean_s) - (one->mean_s < another->mean_s);
}

static void try_levers(struct search *search)
{
    struct advice *out = search->out;
    correct_speed(search);
    if (fabs(misfit(search, &search->played)) > log(UNLIKE)) {
        out->verdict = ADVICE_UNLIKE;
        return;
    }
    find_limit(search);
    const uint32_t replicas = try_replicas(search);
    if (out->repeated >= EVIDENCE) {
        try_lever(search, ADVICE_CACHE, replicas);
    }
    if (out->waits[SIM_WAIT_SLOT] >= EVIDENCE) {
        try_lever(search, ADVICE_SLOTS, replicas);
    }
    if (out->waits[SIM_WAIT_STEP] >= EVIDENCE) {
        try_lever(search, ADVICE_STEP, replicas);
    }
}

void advice_find(const struct advice_question *question, struct advice *out)
{
    const struct trace *trace = &question->recorded->trace;
    struct search search = {.question = question, .out = out, .fleet = question->fleet};
    *out = (struct advice){.verdict = ADVICE_TOO_LITTLE,
                           .span_s = trace->count > 0 ? trace->requests[trace->count - 1].at_s : 0};
    if (trace->count < ADVICE_REQUESTS_LEAST || out->span_s < ADVICE_SPAN_LEAST_S) {
        return;
    }
    out->verdict = ADVICE_GIVEN;
    search.replay = replay_choose(question->recorded, MAX_OF(question->fleet.replicas, 1U), question->replicas_max > 0,
                                  question->ttft_s);
    measure(&search);
    if (question->fleet.replicas > 0) {
        try_levers(&search);
    }
    if (try_warmth(question, out) && out->limit == LIMIT_NONE) {
        out->limit = LIMIT_WAKES;
    }
    qsort(out->changes, out->changes_count, sizeof(*out->changes), best_first);
}
