/* sim/fluid.c: see fluid.h. The other autoscalers are our models of them, with their default periods and thresholds. */
#include "sim/fluid.h"

#include <math.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "sched/placement/scale.h"

#define NOTHING 1e-9
#define LEAVE_S 5.0

enum { TICKS_PER_S = 2, WAIT_TICKS = 60, MINUTE_TICKS = 120, SIZES_MAX = 4096 };
enum { HPA_PERIOD_S = 15, HPA_WINDOW_S = 300, HPA_STEP_DOWN_S = 60 };
enum { KNATIVE_PERIOD_S = 2, KNATIVE_STABLE_S = 60, KNATIVE_PANIC_S = 6 };
enum { SHOAL_WINDOW_S = 300 };

bool fluid_load_add(struct fluid_load *load, double at_s, uint32_t prompt_tokens, uint32_t cached_tokens,
                    uint32_t new_tokens, double warm_token_s)
{
    if (!(at_s >= 0 && at_s / FLUID_TICK_S < FLUID_TICKS_MAX)) {
        return false;
    }
    const size_t at = (size_t)(at_s / FLUID_TICK_S);
    ARRAY_RESERVE(load->ticks, load->capacity, at + 1);
    while (load->count <= at) {
        memset(&load->ticks[load->count++], 0, sizeof(*load->ticks));
    }
    const uint32_t cached = MIN_OF(cached_tokens, MAX_OF(prompt_tokens, 1U) - 1),
                   computed = MAX_OF(prompt_tokens - cached, 1U);
    struct fluid_tick *tick = &load->ticks[at];
    tick->requests += 1;
    tick->warm_token_s += cached > 0 ? (float)warm_token_s : 0;
    tick->prompt_tokens += (float)prompt_tokens;
    tick->new_tokens += (float)MAX_OF(new_tokens, 1U);
    tick->computed_tokens += (float)computed;
    tick->kv_tokens += (float)cost_kv_tokens(cached, computed);
    return true;
}

void fluid_load_free(struct fluid_load *load)
{
    mem_free(load->ticks);
    *load = (struct fluid_load){0};
}

/* ---- the fleet --------------------------------------------------------------------------------------------------- */

struct fleet {
    const struct fluid_load *load;
    const struct fluid_config *config;
    size_t now; /* the tick */

    uint32_t ready, starting;
    size_t due[FLUID_REPLICAS_MAX]; /* when each of those is ready; the earliest first */
    int direction;                  /* of the last change */

    size_t head;                      /* the oldest tick that has prompts in the queue, */
    double head_left;                 /* this share of them */
    double waiting, queued_s;         /* in the queue */
    double streams, to_make, context; /* that decode; their tokens still to come; their KV tokens */

    struct scale_sample sample;         /* since the last whole second */
    double open_sums[MINUTE_TICKS + 1]; /* the peers' metric, added up to each of the last ticks */
    double panic_until_s;
    struct {
        double at_s, size;
    } sizes[SIZES_MAX]; /* that a peer's policy recommended within its window: a ring, falling */
    size_t sizes_first, sizes_end;
    struct scale scale;

    double requests, late, paid_s, starts, turns, tokens, steps_s;
    double minute_prefill_s, minute_decode_s;
};

static double prompts_s(const struct cost_model *cost, const struct fluid_tick *tick)
{
    return cost->token_s * tick->computed_tokens + cost->kv_token_s * tick->kv_tokens;
}

static double decode_step_s(const struct fleet *fleet)
{
    const struct cost_model *cost = &fleet->config->replica.cost;
    return cost->base_s + (cost->token_s * fleet->streams + cost->kv_token_s * fleet->context) / fleet->ready;
}

/* The share of the running streams' tokens that is left after they decoded for so long on all replicas together. Lengths
 * are taken to be exponential. */
static double share_left(const struct fleet *fleet, double decode_s, double step_s)
{
    return fleet->to_make > NOTHING ? exp(-decode_s / fleet->ready / step_s * fleet->streams / fleet->to_make) : 0;
}

/* The share of the tick's requests that finds batch slots and KV blocks. A stream that is shorter than a tick holds them
 * for a part of it only. */
static double share_with_room(const struct fleet *fleet, const struct fluid_tick *tick, double *slots, double *pool)
{
    const struct cost_model *cost = &fleet->config->replica.cost;
    const double lasts_s = (tick->new_tokens * decode_step_s(fleet) + prompts_s(cost, tick)) / tick->requests;
    const double held = fmin(1, lasts_s / FLUID_TICK_S);
    const double its_slots = held * tick->requests, its_pool = held * (tick->prompt_tokens + tick->new_tokens / 2);
    const double share = fmax(0, fmin(fleet->head_left, fmin(*slots / its_slots, *pool / its_pool)));
    *slots -= share * its_slots;
    *pool -= share * its_pool;
    return share;
}

static void leave_queue(struct fleet *fleet, const struct fluid_tick *tick, double share, bool is_refused)
{
    const size_t waited = fleet->now - fleet->head;
    const double requests = share * tick->requests, work_s = share * prompts_s(&fleet->config->replica.cost, tick);
    fleet->head_left -= share;
    fleet->waiting -= requests;
    fleet->queued_s -= work_s;
    if (is_refused) {
        fleet->late += requests;
        fleet->sample.refused += requests;
    } else if ((double)waited * FLUID_TICK_S > fleet->config->wait_s) {
        fleet->late += requests;
        fleet->sample.late += requests;
    }
}

/* Prompts get what full steps leave them. Returns the time that they took. */
static double prefill(struct fleet *fleet, double step_s)
{
    const struct fluid_replica *replica = &fleet->config->replica;
    const double chunk_s = fmax(1, replica->step_tokens - fleet->streams / fleet->ready) * replica->cost.token_s;
    const double free_s = fleet->ready * FLUID_TICK_S * (chunk_s > 0 ? chunk_s / (chunk_s + step_s) : 1);
    const double left = sqrt(share_left(fleet, fleet->ready * FLUID_TICK_S, step_s)); /* in the middle of the tick */
    double slots = (double)replica->slots * fleet->ready - left * fleet->streams;
    double pool =
        replica->pool_tokens > 0 ? (double)replica->pool_tokens * fleet->ready - left * fleet->context : HUGE_VAL;
    double used_s = 0;
    for (; fleet->head <= fleet->now; fleet->head++, fleet->head_left = 1) {
        const struct fluid_tick *tick = &fleet->load->ticks[fleet->head];
        if (tick->requests == 0) {
            continue;
        }
        if (fleet->now - fleet->head >= WAIT_TICKS) {
            leave_queue(fleet, tick, fleet->head_left, true);
            continue;
        }
        const double work_s = fmax(prompts_s(&replica->cost, tick), NOTHING);
        const double share = fmax(0, fmin(share_with_room(fleet, tick, &slots, &pool), (free_s - used_s) / work_s));
        used_s += share * work_s;
        fleet->streams += share * tick->requests;
        fleet->to_make += share * tick->new_tokens;
        fleet->context += share * (tick->prompt_tokens + tick->new_tokens / 2);
        leave_queue(fleet, tick, share, false);
        if (fleet->head_left > NOTHING) {
            break;
        }
    }
    return used_s;
}

/* The rest of the tick. Returns the mean number of streams in it. */
static double decode(struct fleet *fleet, double step_s, double prefill_s, struct fluid_result *out)
{
    const struct fluid_replica *replica = &fleet->config->replica;
    const double all_s = fleet->ready * FLUID_TICK_S, left = share_left(fleet, all_s - prefill_s, step_s);
    const double mean = left > 0 && left < 1 ? (left - 1) / log(left) : left, made = fleet->to_make * (1 - left);
    const double streams = fleet->streams * mean;
    if (made > NOTHING) {
        const double work_s =
            made * (replica->cost.token_s + replica->cost.kv_token_s * fleet->context / fleet->streams);
        const double between_s = step_s * all_s / (all_s - prefill_s);
        fleet->sample.decode_s += work_s;
        fleet->minute_decode_s += work_s;
        fleet->tokens += made;
        fleet->steps_s += made * between_s;
    }
    fleet->sample.streams = streams;
    fleet->sample.slots = streams / replica->slots;
    fleet->sample.kv = replica->pool_tokens > 0 ? fleet->context * mean / (double)replica->pool_tokens : 0;
    out->slots_peak = fmax(out->slots_peak, fleet->sample.slots);
    out->kv_peak = fmax(out->kv_peak, fleet->sample.kv);
    const double stays = fleet->to_make * left > NOTHING ? left : 0;
    fleet->streams *= stays;
    fleet->to_make *= stays;
    fleet->context *= stays;
    return streams;
}

static void serve(struct fleet *fleet, struct fluid_result *out)
{
    const struct fluid_tick *tick = &fleet->load->ticks[fleet->now];
    const double work_s = prompts_s(&fleet->config->replica.cost, tick), step_s = fmax(decode_step_s(fleet), NOTHING);
    fleet->requests += tick->requests;
    fleet->waiting += tick->requests;
    fleet->queued_s += work_s;
    fleet->sample.requests += tick->requests;
    const uint64_t pool_tokens = fleet->config->replica.pool_tokens;
    fleet->sample.warm +=
        pool_tokens > 0 ? tick->warm_token_s / (double)pool_tokens : 0; /* a sample is of one second */
    fleet->minute_prefill_s += work_s;
    const double prefill_s = prefill(fleet, step_s), streams = decode(fleet, step_s, prefill_s, out);
    fleet->sample.prefill_s += prefill_s;
    const double metric = fleet->config->policy == FLUID_KNATIVE_RATE
                              ? tick->requests / FLUID_TICK_S
                              : fmax(fleet->waiting, 0) + streams + prefill_s / FLUID_TICK_S;
    const size_t ring = COUNT_OF(fleet->open_sums);
    fleet->open_sums[(fleet->now + 1) % ring] = fleet->open_sums[fleet->now % ring] + metric;
    if ((fleet->now + 1) % MINUTE_TICKS == 0 || fleet->now + 1 == fleet->load->count) {
        const double span_s = (double)MIN_OF(fleet->now + 1, (size_t)MINUTE_TICKS) * FLUID_TICK_S;
        out->prefill_peak = fmax(out->prefill_peak, fleet->minute_prefill_s / span_s);
        out->decode_peak = fmax(out->decode_peak, fleet->minute_decode_s / span_s);
        fleet->minute_prefill_s = fleet->minute_decode_s = 0;
    }
}

static void resize(struct fleet *fleet, double size)
{
    const struct fluid_config *config = fleet->config;
    const double most = config->replicas_max > 0 ? fmin(config->replicas_max, FLUID_REPLICAS_MAX) : FLUID_REPLICAS_MAX;
    struct schedule_range range = {config->replicas_min, (uint32_t)most};
    if (config->schedule != NULL && config->policy == FLUID_SHOAL) {
        range = schedule_range(config->schedule, range, config->week_s + (uint32_t)((double)fleet->now * FLUID_TICK_S),
                               1 + (uint64_t)(1e3 * config->replica.start_s));
    }
    const uint32_t wanted = (uint32_t)fmin(fmax(size, fmax(range.least, 1)), range.most);
    if (fleet->ready == 0) { /* the first size */
        fleet->ready = wanted;
    }
    const int direction = (wanted > fleet->ready + fleet->starting) - (wanted < fleet->ready + fleet->starting);
    fleet->turns += direction != 0 && direction == -fleet->direction;
    fleet->direction = direction != 0 ? direction : fleet->direction;
    while (fleet->ready + fleet->starting < wanted) {
        fleet->due[fleet->starting++] = fleet->now + (size_t)(config->replica.start_s / FLUID_TICK_S);
        fleet->starts++;
    }
    fleet->starting = wanted - MIN_OF(wanted, fleet->ready);
    fleet->paid_s += LEAVE_S * (fleet->ready - MIN_OF(wanted, fleet->ready));
    fleet->ready = MIN_OF(wanted, fleet->ready);
}

static void finish_starts(struct fleet *fleet)
{
    uint32_t done = 0;
    while (done < fleet->starting && fleet->due[done] <= fleet->now) {
        done++;
    }
    if (done > 0) {
        fleet->ready += done;
        fleet->starting -= done;
        memmove(fleet->due, fleet->due + done, fleet->starting * sizeof(*fleet->due));
    }
}

/* ---- the policies: each returns the size that it wants ----------------------------------------------------------- */

static double now_s(const struct fleet *fleet)
{
    return (double)(fleet->now + 1) * FLUID_TICK_S;
}

static bool is_due(const struct fleet *fleet, size_t period_s)
{
    return (fleet->now + 1) % (period_s * TICKS_PER_S) == 0;
}

/* The replicas that the metric's mean over the last seconds asks for. */
static double asked_for(const struct fleet *fleet, size_t seconds)
{
    const size_t end = fleet->now + 1, ticks = MIN_OF(seconds * TICKS_PER_S, end), ring = COUNT_OF(fleet->open_sums);
    return (fleet->open_sums[end % ring] - fleet->open_sums[(end - ticks) % ring]) / (double)ticks /
           fleet->config->target;
}

/* The highest size that was recommended within the window. */
static double stabilised(struct fleet *fleet, double size, double window_s)
{
    while (fleet->sizes_end > fleet->sizes_first && fleet->sizes[(fleet->sizes_end - 1) % SIZES_MAX].size <= size) {
        fleet->sizes_end--;
    }
    fleet->sizes_first += fleet->sizes_end - fleet->sizes_first == SIZES_MAX;
    fleet->sizes[fleet->sizes_end % SIZES_MAX].size = size;
    fleet->sizes[fleet->sizes_end++ % SIZES_MAX].at_s = now_s(fleet);
    while (fleet->sizes[fleet->sizes_first % SIZES_MAX].at_s < now_s(fleet) - window_s) {
        fleet->sizes_first++;
    }
    return fleet->sizes[fleet->sizes_first % SIZES_MAX].size;
}

/* A tolerance of 10 %; it doubles, or grows by four, at most. */
static double hpa(struct fleet *fleet, double size)
{
    const double asked = asked_for(fleet, HPA_PERIOD_S), wanted = fabs(asked / size - 1) > 0.1 ? ceil(asked) : size;
    const double held = stabilised(fleet, wanted, fleet->config->window_s > 0 ? fleet->config->window_s : HPA_WINDOW_S);
    const double least = !fleet->config->steps_down       ? 0
                         : is_due(fleet, HPA_STEP_DOWN_S) ? size - 1 - floor(size / 20)
                                                          : size;
    return wanted > size ? fmin(wanted, fmax(2 * size, size + 4)) : fmin(size, fmax(held, least));
}

/* At twice the load that it is sized for, it goes by the short window and does not shrink; else it halves at most. */
static double knative(struct fleet *fleet, double size)
{
    const double stable = ceil(asked_for(fleet, KNATIVE_STABLE_S)), panic = ceil(asked_for(fleet, KNATIVE_PANIC_S));
    if (panic >= 2.0 * fleet->ready) {
        fleet->panic_until_s = now_s(fleet) + KNATIVE_STABLE_S;
    }
    const double wanted =
        now_s(fleet) < fleet->panic_until_s ? fmax(size, fmax(panic, stable)) : fmax(stable, floor(fleet->ready / 2.0));
    return stabilised(fleet, wanted, fleet->config->window_s);
}

static double shoal(struct fleet *fleet, uint32_t size)
{
    const struct fluid_config *config = fleet->config;
    const struct scale_config policy = {.window_s = config->window_s > 0 ? config->window_s : SHOAL_WINDOW_S,
                                        .start_s = config->replica.start_s};
    fleet->sample.seconds = 1;
    fleet->sample.serving[SCALE_PREFILL] = fleet->ready;
    fleet->sample.waiting = fleet->waiting > NOTHING ? fleet->waiting : 0;
    fleet->sample.queued_s = fleet->waiting > NOTHING ? fmax(fleet->queued_s, 0) : 0;
    fleet->sample.is_capped =
        config->replicas_max > 0 && scale_need(&fleet->scale, SCALE_PREFILL).replicas > config->replicas_max;
    scale_observe(&fleet->scale, &policy, &fleet->sample);
    fleet->sample = (struct scale_sample){0};
    return scale_size(&fleet->scale, &policy, SCALE_PREFILL, size);
}

static void steer(struct fleet *fleet)
{
    const enum fluid_policy policy = fleet->config->policy;
    const uint32_t size = fleet->ready + fleet->starting;
    if (policy == FLUID_SHOAL && is_due(fleet, 1)) {
        resize(fleet, shoal(fleet, size));
    } else if (policy == FLUID_HPA && is_due(fleet, HPA_PERIOD_S)) {
        resize(fleet, hpa(fleet, size));
    } else if ((policy == FLUID_KNATIVE || policy == FLUID_KNATIVE_RATE) && is_due(fleet, KNATIVE_PERIOD_S)) {
        resize(fleet, knative(fleet, size));
    }
}

/* ---- runs -------------------------------------------------------------------------------------------------------- */

static void summarise(const struct fleet *fleet, struct fluid_result *out)
{
    const double span_s = fmax((double)fleet->load->count, 1) * FLUID_TICK_S;
    out->replicas_mean = fleet->paid_s / span_s;
    out->in_time = fleet->requests > 0 ? fmax(0, 1 - fleet->late / fleet->requests) : 1;
    out->starts_per_h = fleet->starts * 3600 / span_s;
    out->turns_per_h = fleet->turns * 3600 / span_s;
    if (fleet->tokens > 0) {
        out->step_mean_s = fleet->steps_s / fleet->tokens;
    }
}

/* What is still queued at the end is late if it has waited too long already. */
static void judge_queue(struct fleet *fleet)
{
    for (; fleet->head < fleet->load->count; fleet->head++, fleet->head_left = 1) {
        if ((double)(fleet->load->count - fleet->head) * FLUID_TICK_S > fleet->config->wait_s) {
            fleet->late += fleet->head_left * fleet->load->ticks[fleet->head].requests;
        }
    }
}

static double first_size(const struct fluid_load *load, const struct fluid_config *config)
{
    const struct fluid_load minute = {.ticks = load->ticks, .count = MIN_OF(load->count, (size_t)MINUTE_TICKS)};
    struct fluid_result result;
    return config->policy == FLUID_FIXED ? config->target : fluid_best_fixed(&minute, config, 0.99, &result);
}

void fluid_run(const struct fluid_load *load, const struct fluid_config *config, struct fluid_result *out)
{
    CHECK(config->replica.slots > 0 && (config->target > 0 || config->policy == FLUID_SHOAL));
    struct fleet *fleet = mem_new(struct fleet);
    *out = (struct fluid_result){0};
    fleet->load = load;
    fleet->config = config;
    fleet->head_left = 1;
    scale_init(&fleet->scale, 0);
    const double first = first_size(load, config);
    resize(fleet, first > 0 ? first : FLUID_REPLICAS_MAX);
    for (; fleet->now < load->count; fleet->now++) {
        finish_starts(fleet);
        serve(fleet, out);
        fleet->paid_s += (fleet->ready + fleet->starting) * FLUID_TICK_S;
        out->replicas_peak = MAX_OF(out->replicas_peak, fleet->ready + fleet->starting);
        steer(fleet);
    }
    judge_queue(fleet);
    summarise(fleet, out);
    mem_free(fleet);
}

uint32_t fluid_best_fixed(const struct fluid_load *load, const struct fluid_config *config, double in_time,
                          struct fluid_result *out)
{
    const uint32_t most =
        config->replicas_max > 0 ? MIN_OF(config->replicas_max, (uint32_t)FLUID_REPLICAS_MAX) : FLUID_REPLICAS_MAX;
    struct fluid_config fixed = *config;
    fixed.policy = FLUID_FIXED;
    uint32_t too_few = MIN_OF(MAX_OF(config->replicas_min, 1U), most) - 1, enough = 0;
    while (enough != too_few + 1 && too_few < most) { /* quadruples, then bisects */
        const uint32_t size = enough == 0 ? MIN_OF(MAX_OF(4 * too_few, 1U), most) : (too_few + enough) / 2;
        struct fluid_result result;
        fixed.target = size;
        fluid_run(load, &fixed, &result);
        *(result.in_time >= in_time ? &enough : &too_few) = size;
        *out = result.in_time >= in_time || enough == 0 ? result : *out;
    }
    return enough;
}
