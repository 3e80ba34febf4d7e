/* sched/scale.c: see scale.h. `shoal simulate scale` shows what a change of the constants does. */
#include "sched/scale.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

#define SMOOTH_S      10.0
#define BACKLOG_S     30.0 /* what is queued shall be done within this time */
#define START_MAX_S   1800.0
#define MEMORY_SHARE  0.8
#define HYSTERESIS    1.1
#define UNSEEN_MAX    4.0 /* so many times the load that was served may be inferred from requests that were not */
#define NOTHING       1e-4
#define REPLICAS_MAX  1e6
#define LATE_SHARE    0.005
#define HEADROOM_MAX  3.0
#define HEADROOM_GAIN 0.05
#define HEADROOM_RISE 0.35
#define RISE_PERIOD_S 600.0
#define ALLOWANCE_S   3600.0

void scale_init(struct scale *scale, double headroom)
{
    memset(scale, 0, sizeof(*scale));
    scale->headroom = headroom > 0 ? fmin(fmax(headroom, 1), HEADROOM_MAX) : SCALE_HEADROOM;
}

/* Returns the highest of the span. Lower points that follow one closely are merged into it, which bounds their number. */
static struct scale_need peak_add(struct scale_peak *peak, struct scale_need need, double now_s, double span_s)
{
    size_t old = 0;
    while (old < peak->count && peak->points[old].at_s < now_s - span_s) {
        old++;
    }
    if (old > 0) {
        peak->count -= old;
        memmove(peak->points, peak->points + old, peak->count * sizeof(*peak->points));
    }
    while (peak->count > 0 && peak->points[peak->count - 1].need.replicas <= need.replicas) {
        peak->count--;
    }
    struct scale_point *last = peak->count > 0 ? &peak->points[peak->count - 1] : NULL;
    if (last != NULL && (peak->count == SCALE_PEAK_POINTS || now_s - last->since_s < span_s / SCALE_PEAK_POINTS)) {
        last->at_s = now_s;
    } else {
        peak->points[peak->count++] = (struct scale_point){need, now_s, now_s};
    }
    return peak->points[0].need;
}

static double backlog_s(const struct scale_config *config)
{
    return fmin(BACKLOG_S, config->window_s);
}

/* Moves a mean towards `value`. It may fall below 0 for a moment, when queued work is cancelled. */
static double smooth(double *mean, double value, const struct scale_config *config, double seconds)
{
    *mean += (value - *mean) * fmin(1, seconds / (SMOOTH_S * backlog_s(config) / BACKLOG_S));
    return *mean > NOTHING ? *mean : 0;
}

static void adapt_headroom(struct scale *scale, const struct scale_sample *sample)
{
    if (scale->now_s >= scale->headroom_max_until_s) {
        scale->headroom_max = fmin(HEADROOM_MAX, scale->headroom + HEADROOM_RISE);
        scale->headroom_max_until_s = scale->now_s + RISE_PERIOD_S;
    }
    scale->rate +=
        (sample->requests / sample->seconds - scale->rate) * fmin(1, sample->seconds / fmin(ALLOWANCE_S, scale->now_s));
    if (scale->rate > 0 && !sample->is_capped) {
        const double overspent = sample->late + sample->refused - LATE_SHARE * sample->requests;
        const double step = HEADROOM_GAIN * overspent / (LATE_SHARE * scale->rate * ALLOWANCE_S);
        scale->headroom = fmin(scale->headroom_max, fmax(1, scale->headroom + step));
    }
}

/* What streams hold depends on the fleet's size in two ways. Full replicas hold no more however many streams wait, so those
 * count like the ones that run: by Little's law, at the rate at which they would have to start. And streams last
 * 1 / (1 - work / replicas) times as long as on idle replicas. With `held` reduced to what they would hold there, n
 * replicas are enough if held / (1 - work / n) <= 0.8 n, that is n >= work + held / 0.8. */
static struct scale_need memory_need(struct scale *scale, const struct scale_config *config, enum scale_pool pool,
                                     const struct scale_sample *sample)
{
    const double unserved = sample->waiting + fmax(scale->refused, 0) * backlog_s(config);
    const double served = fmax(scale->taken * backlog_s(config) - sample->waiting, fmax(sample->streams, 1));
    const double work = fmax(scale->pools[pool].work, 0), idle = fmax(0, 1 - work / fmax(sample->serving, 1));
    const double factor = idle * fmin(UNSEEN_MAX, 1 + unserved / served) / MEMORY_SHARE;
    const double kv = smooth(&scale->kv, sample->kv * factor, config, sample->seconds);
    const double slots = smooth(&scale->slots, sample->slots * factor, config, sample->seconds);
    const struct scale_need need = {.replicas = kv + slots > 0 ? work + fmax(kv, slots) : 0,
                                    .cause = kv >= slots ? SCALE_KV : SCALE_SLOTS};
    return peak_add(&scale->memory, need, scale->now_s, config->window_s);
}

static struct scale_need work_need(struct scale *scale, const struct scale_config *config, enum scale_pool pool,
                                   const struct scale_sample *sample)
{
    const double all_s = sample->prefill_s + sample->decode_s;
    const double its_s = pool == SCALE_PREFILL ? (config->has_roles ? sample->prefill_s : all_s)
                                               : (config->has_roles ? sample->decode_s : 0);
    const double factor = fmin(UNSEEN_MAX, 1 + scale->refused / fmax(scale->taken, NOTHING));
    const double now = factor * smooth(&scale->pools[pool].work, its_s / sample->seconds, config, sample->seconds);
    const double work =
        peak_add(&scale->pools[pool].works, (struct scale_need){.replicas = now}, scale->now_s, config->window_s)
            .replicas;
    const double queued_s = pool == SCALE_PREFILL ? sample->queued_s : 0, steady = scale->headroom * work;
    const double replicas = steady + queued_s / backlog_s(config);
    return (struct scale_need){.replicas = replicas,
                               .cause = ceil(replicas) > ceil(steady) ? SCALE_QUEUE : SCALE_WORK,
                               .work = work,
                               .headroom = scale->headroom,
                               .queued_s = queued_s};
}

void scale_observe(struct scale *scale, const struct scale_config *config, const struct scale_sample *sample)
{
    CHECK(sample->seconds > 0 && config->window_s > 0);
    scale->now_s += sample->seconds;
    scale->whole_s = sample->is_partial ? 0 : scale->whole_s + sample->seconds;
    adapt_headroom(scale, sample);
    (void)smooth(&scale->taken, (sample->requests - sample->refused) / sample->seconds, config, sample->seconds);
    (void)smooth(&scale->refused, sample->refused / sample->seconds, config, sample->seconds);
    for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
        const struct scale_need work = work_need(scale, config, pool, sample);
        const bool holds_streams = (pool == SCALE_DECODE) == config->has_roles;
        const struct scale_need memory = holds_streams ? memory_need(scale, config, pool, sample) : work;
        (void)peak_add(&scale->pools[pool].needs, memory.replicas > work.replicas ? memory : work, scale->now_s,
                       fmin(config->start_s, START_MAX_S) + backlog_s(config));
    }
}

struct scale_need scale_need(const struct scale *scale, enum scale_pool pool)
{
    return scale->pools[pool].needs.points[0].need;
}

bool scale_may_shrink(const struct scale *scale, const struct scale_config *config)
{
    return scale->whole_s >= config->window_s;
}

uint32_t scale_size(const struct scale *scale, const struct scale_config *config, enum scale_pool pool,
                    uint32_t replicas)
{
    const double need = fmin(scale_need(scale, pool).replicas, REPLICAS_MAX);
    const bool shrinks = ceil(HYSTERESIS * need) < replicas && scale_may_shrink(scale, config);
    return ceil(need) > replicas || shrinks ? (uint32_t)ceil(need) : replicas;
}

void scale_explain(const struct scale *scale, enum scale_pool pool, char out[SCALE_REASON_BYTES])
{
    const struct scale_need need = scale_need(scale, pool);
    if (need.replicas == 0) {
        snprintf(out, SCALE_REASON_BYTES, "there is no load");
    } else if (need.cause == SCALE_KV || need.cause == SCALE_SLOTS) {
        snprintf(out, SCALE_REASON_BYTES, "streams need the %s of %.2f replicas, with a fifth kept free",
                 need.cause == SCALE_KV ? "KV memory" : "batch slots", need.replicas);
    } else {
        const int length = snprintf(out, SCALE_REASON_BYTES, "the load peaks at %.2f replicas, plus %.0f%% headroom",
                                    need.work, 100 * (need.headroom - 1));
        if (need.cause == SCALE_QUEUE && length > 0 && length < SCALE_REASON_BYTES) {
            snprintf(out + length, SCALE_REASON_BYTES - (size_t)length, ", and %.1f s of prompts are queued",
                     need.queued_s);
        }
    }
}
