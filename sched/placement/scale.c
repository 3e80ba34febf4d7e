/* sched/placement/scale.c: see scale.h. `shoal simulate scale` shows what a change of the constants does. */
#include "sched/placement/scale.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"

#define SMOOTH_S        10.0
#define BACKLOG_S       30.0 /* what is queued shall be done within this time */
#define START_MAX_S     1800.0
#define MEMORY_SHARE    0.8
#define HYSTERESIS      1.1
#define UNSEEN_MAX      4.0 /* so many times the load that was served may be inferred from requests that were not */
#define NOTHING         1e-4
#define REPLICAS_MAX    1e6
#define FULL_WORK       0.8 /* a second, that a replica with a queue does at least; the rest is its steps' base time */
#define FULL_LATE_SHARE 0.1 /* of the requests, from which a queue counts as lasting */
#define EFFICIENCY_MIN  0.1
#define FORGET_WINDOWS  6.0
#define LATE_SHARE      0.005
#define HEADROOM_MAX    3.0
#define HEADROOM_GAIN   0.05
#define HEADROOM_RISE   0.35
#define RISE_PERIOD_S   600.0
#define ALLOWANCE_S     3600.0

void scale_init(struct scale *scale, double headroom)
{
    memset(scale, 0, sizeof(*scale));
    scale->efficiency = 1;
    scale->headroom = headroom > 0 ? fmin(fmax(headroom, 1), HEADROOM_MAX) : SCALE_HEADROOM;
}

/* Returns the highest of the span. Lower points that follow one closely are left out, which bounds their number. */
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
    if (peak->count == 0 ||
        (peak->count < SCALE_PEAK_POINTS && now_s - peak->points[peak->count - 1].at_s >= span_s / SCALE_PEAK_POINTS)) {
        peak->points[peak->count++] = (struct scale_point){need, now_s};
    }
    return peak->points[0].need;
}

static double backlog_s(const struct scale_config *config)
{
    return fmin(BACKLOG_S, config->window_s);
}

static double smooth_s(const struct scale_config *config)
{
    return SMOOTH_S * backlog_s(config) / BACKLOG_S;
}

/* Moves a mean towards `value`. It may fall below 0 for a moment, when queued work is cancelled. */
static double smooth(double *mean, double value, const struct scale_config *config, double seconds)
{
    *mean += (value - *mean) * fmin(1, seconds / smooth_s(config));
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

static double done_s(const struct scale_config *config, enum scale_pool pool, const struct scale_sample *sample)
{
    return !config->has_roles      ? (pool == SCALE_PREFILL ? sample->prefill_s + sample->decode_s : 0)
           : pool == SCALE_PREFILL ? sample->prefill_s
                                   : sample->decode_s;
}

/* While every replica has a queue, what the busier pool does is all that it can do. New replicas first get time to work off
 * the queue that they found. Returns that pool; SCALE_POOLS: there is no such queue. */
static enum scale_pool adapt_efficiency(struct scale *scale, const struct scale_config *config,
                                        const struct scale_sample *sample)
{
    double serving = 0, busiest = 0;
    enum scale_pool full = SCALE_PREFILL;
    for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
        serving += sample->serving[pool];
        const double its = done_s(config, pool, sample) / sample->seconds / fmax(sample->serving[pool], 1);
        full = its > busiest ? pool : full;
        busiest = fmax(busiest, its);
    }
    scale->grown_s = serving > scale->serving ? scale->now_s : scale->grown_s;
    scale->serving = serving;
    /* Held conversations are few among the requests, but each stands for all of its later turns. */
    const bool is_late = sample->held >= serving ||
                         scale->late + scale->refused > FULL_LATE_SHARE * (scale->taken + scale->refused) + NOTHING;
    const bool is_full = serving > 0 && scale->now_s >= scale->grown_s + smooth_s(config) &&
                         sample->waiting >= serving && !sample->is_partial && is_late;
    /* They wait for the caches, so they say nothing about what a replica can compute. */
    const bool computes_all = is_full && sample->waiting - sample->held >= serving;
    const double span_s = computes_all ? backlog_s(config) : FORGET_WINDOWS * config->window_s;
    scale->efficiency +=
        ((computes_all ? busiest / FULL_WORK : 1) - scale->efficiency) * fmin(1, sample->seconds / span_s);
    scale->efficiency = fmin(fmax(scale->efficiency, EFFICIENCY_MIN), 1);
    return is_full ? full : SCALE_POOLS;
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
    const double work = fmax(scale->pools[pool].work, 0), idle = fmax(0, 1 - work / fmax(sample->serving[pool], 1));
    const double factor = idle * fmin(UNSEEN_MAX, 1 + unserved / served) / MEMORY_SHARE;
    const double kv = smooth(&scale->kv, sample->kv * factor, config, sample->seconds);
    const double slots = smooth(&scale->slots, sample->slots * factor, config, sample->seconds);
    const struct scale_need need = {.replicas = kv + slots > 0 ? work + fmax(kv, slots) : 0,
                                    .cause = kv >= slots ? SCALE_KV : SCALE_SLOTS};
    /* Conversations that have just ended count too. So they keep replicas for the free share, but add one only if they don't fit at all. */
    const double caches = smooth(&scale->warm, sample->warm, config, sample->seconds);
    const double most = caches <= sample->serving[pool] ? sample->serving[pool] : INFINITY;
    const struct scale_need warm = {.replicas = fmin(caches / MEMORY_SHARE, most), .cause = SCALE_WARM};
    return peak_add(&scale->memory, warm.replicas > need.replicas ? warm : need, scale->now_s, config->window_s);
}

/* A full pool needs another replica, whatever its work seems to be. */
static struct scale_need work_need(struct scale *scale, const struct scale_config *config, enum scale_pool pool,
                                   const struct scale_sample *sample, bool is_full)
{
    const double offered_s =
        done_s(config, pool, sample) + (pool == SCALE_PREFILL ? sample->queued_s - scale->queued_s : 0);
    const double factor = fmin(UNSEEN_MAX, 1 + scale->refused / fmax(scale->taken, NOTHING)) / scale->efficiency;
    const double now = factor * smooth(&scale->pools[pool].work, offered_s / sample->seconds, config, sample->seconds);
    const double least = is_full ? (sample->serving[pool] + 0.5) / scale->headroom : 0;
    const struct scale_need peak =
        peak_add(&scale->pools[pool].works,
                 (struct scale_need){.replicas = fmax(now, least), .cause = least > now ? SCALE_FULL : SCALE_WORK},
                 scale->now_s, config->window_s);
    const double work = peak.replicas;
    const double queued_s = pool == SCALE_PREFILL ? sample->queued_s / scale->efficiency : 0,
                 steady = scale->headroom * work;
    const double replicas = steady + queued_s / backlog_s(config);
    return (struct scale_need){.replicas = replicas,
                               .cause =
                                   ceil(replicas) > ceil(steady) && peak.cause == SCALE_WORK ? SCALE_QUEUE : peak.cause,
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
    (void)smooth(&scale->late, sample->late / sample->seconds, config, sample->seconds);
    const enum scale_pool full = adapt_efficiency(scale, config, sample);
    for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
        const struct scale_need work = work_need(scale, config, pool, sample, pool == full);
        const bool holds_streams = (pool == SCALE_DECODE) == config->has_roles;
        const struct scale_need memory = holds_streams ? memory_need(scale, config, pool, sample) : work;
        (void)peak_add(&scale->pools[pool].needs, memory.replicas > work.replicas ? memory : work, scale->now_s,
                       fmin(config->start_s, START_MAX_S) + backlog_s(config));
    }
    scale->queued_s = sample->queued_s;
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

/* The highest of a shorter span than the peak's own. */
static double peak_since(const struct scale_peak *peak, double since_s)
{
    size_t i = 0;
    while (i + 1 < peak->count && peak->points[i].at_s < since_s) {
        i++;
    }
    return peak->points[i].need.replicas;
}

uint32_t scale_size_now(const struct scale *scale, const struct scale_config *config)
{
    const double span_s = fmin(config->start_s, START_MAX_S) + backlog_s(config), since_s = scale->now_s - span_s;
    double size = 0;
    for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
        const double queue = pool == SCALE_PREFILL ? scale->queued_s / scale->efficiency / backlog_s(config) : 0;
        const double work = scale->headroom * peak_since(&scale->pools[pool].works, since_s) + queue;
        const double memory = (pool == SCALE_DECODE) == config->has_roles ? peak_since(&scale->memory, since_s) : 0;
        size += ceil(fmax(work, memory));
    }
    return scale->whole_s > span_s ? (uint32_t)fmin(fmax(size, 1), REPLICAS_MAX) : 0;
}

void scale_explain(const struct scale *scale, enum scale_pool pool, char out[SCALE_REASON_BYTES])
{
    const struct scale_need need = scale_need(scale, pool);
    if (need.replicas == 0) {
        snprintf(out, SCALE_REASON_BYTES, "there is no load");
    } else if (need.cause == SCALE_FULL) {
        snprintf(out, SCALE_REASON_BYTES, "requests were late while every replica had a queue");
    } else if (need.cause == SCALE_WARM) {
        snprintf(out, SCALE_REASON_BYTES, "conversations need the KV caches of %.2f replicas, with a fifth kept free",
                 need.replicas);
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
