/* slowdown: see slowdown.h. */
#include "sched/slowdown.h"

#include <math.h>

#define KNOWN_S        5.0 /* of work, before there is a past, */
#define KIND_KNOWN_S   0.5 /* and of one kind */
#define SAMPLE_S_MAX   0.2
#define MEMORY_S       300.0
#define SLOWED_TIMES   2.6
#define RISEN_TIMES    1.8
#define SLOWED_S       3600.0 /* the memory then */
#define FAMILIAR_TIMES 2.5
#define GROUP_STEPS    8.0
#define GROUP_S        1.0
#define STALE_S        30.0

enum { STEPS, PREFILL_TOKENS, PREFILL_KV, DECODE_TOKENS }; /* as in sched/rating */

static double measured_s(const struct slowdown *slowdown)
{
    return slowdown->kinds[0].measured_s + slowdown->kinds[1].measured_s;
}

static bool is_known(const struct slowdown *slowdown, const struct slowdown_kind *kind)
{
    return measured_s(slowdown) >= KNOWN_S && kind->measured_s >= KIND_KNOWN_S;
}

static double usual_step_s(const struct slowdown_kind *kind, const double prices_s[SLOWDOWN_TERMS])
{
    double sum_s = 0;
    for (int i = 0; i < SLOWDOWN_TERMS; i++) {
        sum_s += prices_s[i] * expm1(kind->log_work[i]);
    }
    return sum_s;
}

double slowdown_of_prices(const struct slowdown *slowdown, const double prices_s[SLOWDOWN_TERMS])
{
    double factor = 0;
    for (const struct slowdown_kind *kind = slowdown->kinds; kind < slowdown->kinds + 2; kind++) {
        if (is_known(slowdown, kind)) {
            factor = fmax(factor, usual_step_s(kind, prices_s) / usual_step_s(kind, slowdown->prices_s));
        }
    }
    return factor;
}

/* A price that the past has not revealed may be far too low. But whatever the prices are, n times the usual work takes at most n times
 * the usual time. So longer prompts and contexts alone never make a ratio above FAMILIAR_TIMES. A larger batch can't be excused like that,
 * since a slowdown causes one. Its further tokens cost at least what a prompt's do. */
static double expect_s(const struct slowdown *slowdown, const struct slowdown_kind *kind,
                       const double work[SLOWDOWN_TERMS])
{
    const double usual_tokens = fmax(work[STEPS], 1) * fmax(expm1(kind->log_work[DECODE_TOKENS]), 1);
    const double batch_times = fmax(work[DECODE_TOKENS] / usual_tokens, 1);
    double priced_s = (batch_times - 1) * usual_tokens * slowdown->prices_s[PREFILL_TOKENS], times = 0;
    for (int i = 0; i < SLOWDOWN_TERMS; i++) {
        priced_s += slowdown->prices_s[i] * work[i];
        times = fmax(times, work[i] / fmax(expm1(kind->log_work[i]), 1) / (i >= DECODE_TOKENS ? batch_times : 1));
    }
    return fmax(priced_s, usual_step_s(kind, slowdown->prices_s) * times / FAMILIAR_TIMES);
}

static void learn(struct slowdown *slowdown, struct slowdown_kind *kind, const double work[SLOWDOWN_TERMS],
                  double seconds, const double prices_s[SLOWDOWN_TERMS], double ratio)
{
    const bool has_risen = slowdown_of_prices(slowdown, prices_s) > RISEN_TIMES;
    const bool is_slowed = has_risen || fmax(ratio, slowdown_factor(slowdown)) > SLOWED_TIMES;
    const double memory_s = fmin(measured_s(slowdown), MEMORY_S);
    const double weight = seconds / (seconds + (is_slowed ? SLOWED_S : memory_s));
    const double kind_weight = seconds / (seconds + (is_slowed ? SLOWED_S : fmin(kind->measured_s, MEMORY_S)));
    for (int i = 0; i < SLOWDOWN_TERMS; i++) {
        const double price_s = is_slowed ? fmin(prices_s[i], SLOWED_TIMES * slowdown->prices_s[i]) : prices_s[i];
        slowdown->prices_s[i] += weight * (price_s - slowdown->prices_s[i]);
        kind->log_work[i] += kind_weight * (log1p(work[i] / fmax(work[STEPS], 1)) - kind->log_work[i]);
    }
    kind->measured_s += is_slowed ? 0 : seconds;
}

/* A rating begins with a prior that may be wrong by orders of magnitude. Its prices are a past only once they have foretold several samples. */
static void begin_past(struct slowdown *slowdown, struct slowdown_kind *kind, const double work[SLOWDOWN_TERMS],
                       double seconds, const double prices_s[SLOWDOWN_TERMS])
{
    const double counted_s = fmin(seconds, SAMPLE_S_MAX), weight = counted_s / (counted_s + kind->measured_s);
    double rated_s = 0;
    for (int i = 0; i < SLOWDOWN_TERMS; i++) {
        rated_s += prices_s[i] * work[i];
    }
    if (fmax(seconds / rated_s, rated_s / seconds) > RISEN_TIMES || slowdown_factor(slowdown) > SLOWED_TIMES) {
        return;
    }
    /* A kind may first appear because of a slowdown, as when answers begin to outlast a sample. The other kind's past then stays. */
    const bool has_risen = slowdown_of_prices(slowdown, prices_s) > RISEN_TIMES;
    for (int i = 0; i < SLOWDOWN_TERMS; i++) {
        slowdown->prices_s[i] = has_risen ? slowdown->prices_s[i] : prices_s[i];
        kind->log_work[i] += weight * (log1p(work[i] / fmax(work[STEPS], 1)) - kind->log_work[i]);
    }
    kind->measured_s += counted_s;
}

void slowdown_observe(struct slowdown *slowdown, const double work[SLOWDOWN_TERMS], double seconds,
                      const double prices_s[SLOWDOWN_TERMS])
{
    const bool has_prompt = work[PREFILL_TOKENS] > 0;
    struct slowdown_kind *kind = &slowdown->kinds[has_prompt];
    slowdown->kinds[!has_prompt].age_s += seconds;
    if (!is_known(slowdown, kind)) {
        begin_past(slowdown, kind, work, seconds, prices_s);
        return;
    }
    const double expected_s = expect_s(slowdown, kind, work);
    kind->steps += work[STEPS];
    kind->seconds += seconds;
    kind->expected_s += expected_s;
    if (has_prompt || kind->steps >= GROUP_STEPS || kind->seconds >= GROUP_S) {
        kind->ratios[kind->next++ % SLOWDOWN_GROUPS] = kind->seconds / kind->expected_s;
        kind->steps = kind->seconds = kind->expected_s = kind->age_s = 0;
    }
    learn(slowdown, kind, work, seconds, prices_s, seconds / expected_s);
}

double slowdown_factor(const struct slowdown *slowdown)
{
    double factor = 0;
    for (const struct slowdown_kind *kind = slowdown->kinds; kind < slowdown->kinds + 2; kind++) {
        for (int i = 0; i < SLOWDOWN_GROUPS && kind->age_s < STALE_S; i++) {
            int as_high = 0;
            for (int j = 0; j < SLOWDOWN_GROUPS; j++) {
                as_high += kind->ratios[j] >= kind->ratios[i];
            }
            factor = as_high > SLOWDOWN_GROUPS / 2 ? fmax(factor, kind->ratios[i]) : factor;
        }
    }
    return factor;
}
