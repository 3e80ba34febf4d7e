/* capacity: see capacity.h. The steps are in capacity_find, at the end. */
#include "sim/capacity.h"

#include <math.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum {
    PART_REPLICAS_MAX = 24, /* a larger fleet gains little more from sharing one queue */
    PART_REPLICAS_LEAST = 6,
    EFFORT_MAX = 8000000 /* of one simulation, in prompt tokens: about a second */
};

#define WINDOW_S        600.0
#define STRETCH_LEAST_S 30.0
#define STRETCH_TTFTS   10.0 /* in a shorter stretch, a queue that grows would make no request late */
#define WARM_UP         0.25 /* of the stretch, or */
#define SETTLE_STAYS    1.5  /* of the time that a request stays, if that is longer */
#define CUT_SHARE       0.15 /* a simulation ends when so many more are late than may be */
#define PRECISION       0.02 /* of the highest rate, and of a large fleet's size */
#define BATCHING_SHARE  0.15 /* of the time: what larger batches must be able to save */
#define START_S         60.0 /* of a replica, where that is not known */

static const double percentiles[CAPACITY_PERCENTILES] = {0.5, 0.9, 0.99};

struct search {
    const struct capacity_question *question;
    struct capacity *out;
    struct fluid_config fluid;
    uint32_t fluid_size;   /* that the window needs in that model; 0: too many */
    double weight;         /* see weigh_stretch */
    double speed;          /* see record */
    double work;           /* fewer replicas can't keep up with the window, whatever a stretch of it shows */
    bool fills_slots;      /* a replica runs out of these before it runs out of KV memory */
    struct trace requests; /* of the warm-up and the stretch */
    size_t warm_up;        /* of these */
    bool is_ended;         /* by goes_on */
};

/* ---- the workload */

enum status capacity_survey(struct capacity_load *load, struct error *error)
{
    struct workload_request request;
    load->profile = (struct profile){0};
    fluid_load_free(&load->fluid);
    workload_start(load->workload, &load->play);
    while (workload_next(load->workload, &request)) {
        profile_add(&load->profile, &request);
        if (!fluid_load_add(&load->fluid, request.at_s, request.prompt_tokens,
                            MIN_OF(request.shared_tokens, request.prompt_tokens - 1), request.new_tokens,
                            request.warm_token_s))
            return error_set(error, STATUS_LIMIT, "the workload lasts more than %.0f days: choose a part with --for",
                             FLUID_TICKS_MAX * FLUID_TICK_S / 86400);
    }
    return load->profile.requests > 0 ? STATUS_OK : error_set(error, STATUS_INVALID, "the workload has no requests");
}

enum status capacity_record(const struct capacity_load *load, double from_s, double seconds, double part,
                            struct trace *out, struct error *error)
{
    struct workload_play play = load->play;
    struct workload_request request;
    enum status status = STATUS_OK;
    *out = (struct trace){0};
    play.part = part;
    workload_start(load->workload, &play);
    while (status == STATUS_OK && workload_next(load->workload, &request) && request.at_s < from_s + seconds)
        status = request.at_s >= from_s ? workload_keep(&request, request.at_s - from_s, out, error) : STATUS_OK;
    if (status == STATUS_OK && out->count == 0)
        status = error_set(error, STATUS_INVALID, "no request comes within %.3g s", seconds);
    if (status != STATUS_OK)
        trace_free(out);
    return status;
}

/* The KV tokens that decoding these answers reads. */
static double decode_kv_tokens(const struct fluid_tick *tick)
{
    return tick->requests > 0 ? tick->new_tokens * (tick->prompt_tokens + tick->new_tokens / 2.0) / tick->requests : 0;
}

/* The most such requests that a replica runs at once. Shared prefixes are taken to need no memory. */
static double streams_max(const struct calibration *replica, double requests, double computed_tokens, double new_tokens)
{
    const double fit = replica->pool_tokens * requests / (computed_tokens + new_tokens / 2);
    return replica->pool_tokens > 0 ? fmax(fmin(replica->slots, fit), 1) : replica->slots;
}

/* The replica-seconds that a tick's requests take at least: in full steps, where decoding rides along with prompts. */
static double work_s(const struct calibration *replica, const struct fluid_tick *tick)
{
    if (tick->requests <= 0)
        return 0;
    const double *terms_s = replica->speed.terms_s;
    const double computed = fmax(tick->computed_tokens - (double)replica->speed.template_tokens * tick->requests, 0);
    const double decoded = tick->new_tokens - tick->requests;
    const double prompt_steps = computed / MAX_OF(replica->step_tokens, replica->slots);
    const double steps = tick->new_tokens / streams_max(replica, tick->requests, computed, tick->new_tokens);
    const double others = fmax(steps - prompt_steps, 0), mixed = fmin(others, tick->requests + prompt_steps);
    return terms_s[SIM_REQUEST] * tick->requests + terms_s[SIM_PREFILL_STEP] * prompt_steps +
           terms_s[SIM_PREFILL_TOKEN] * computed + terms_s[SIM_PREFILL_KV] * tick->kv_tokens +
           fmin(terms_s[SIM_PREFILL_STEP], terms_s[SIM_DECODE_STEP]) * mixed +
           terms_s[SIM_DECODE_STEP] * (others - mixed) + terms_s[SIM_DECODE_TOKEN] * decoded +
           terms_s[SIM_DECODE_KV] * decode_kv_tokens(tick) * decoded / tick->new_tokens;
}

static size_t ticks_of(const struct fluid_load *load, double seconds)
{
    return (size_t)fmin(ceil(seconds / FLUID_TICK_S), (double)load->count);
}

/* A view of some of its ticks, not to be freed. */
static struct fluid_load busiest(const struct capacity_question *question, struct fluid_load load, double seconds)
{
    const size_t ticks = ticks_of(&load, seconds);
    double sum_s = 0, most_s = -1;
    size_t first = 0;
    for (size_t i = 0; i < load.count && !question->load->is_steady; i++) {
        sum_s += work_s(question->replica, &load.ticks[i]);
        sum_s -= i >= ticks ? work_s(question->replica, &load.ticks[i - ticks]) : 0;
        if (i + 1 >= ticks && sum_s > most_s) {
            most_s = sum_s;
            first = i + 1 - ticks;
        }
    }
    return (struct fluid_load){.ticks = load.ticks + first, .count = ticks};
}

static double begin_s(const struct capacity_question *question, struct fluid_load view)
{
    return (double)(view.ticks - question->load->fluid.ticks) * FLUID_TICK_S;
}

static double length_s(struct fluid_load view)
{
    return (double)view.count * FLUID_TICK_S;
}

double capacity_busiest_s(const struct capacity_question *question, double seconds)
{
    return begin_s(question, busiest(question, question->load->fluid, seconds));
}

struct sums {
    double requests, computed_tokens, new_tokens, effort, work_s;
};

static double effort_of(double requests, double prompt_tokens, double new_tokens)
{
    return prompt_tokens + 3 * new_tokens + 200 * requests;
}

static struct sums sum_up(const struct calibration *replica, struct fluid_load load)
{
    struct sums sums = {0};
    for (const struct fluid_tick *tick = load.ticks; tick < load.ticks + load.count; tick++) {
        sums.requests += tick->requests;
        sums.computed_tokens += tick->computed_tokens;
        sums.new_tokens += tick->new_tokens;
        sums.effort += effort_of(tick->requests, tick->prompt_tokens, tick->new_tokens);
        sums.work_s += work_s(replica, tick);
    }
    return sums;
}

/* sim/fluid has one price for the tokens of prompts and answers: the mean one of this workload. */
static struct fluid_config fluid_config_of(const struct capacity_question *question)
{
    const struct calibration *replica = question->replica;
    const struct fluid_load *load = &question->load->fluid;
    const double *terms_s = replica->speed.terms_s;
    double tokens = 0, tokens_s = 0, kv_tokens = 0, kv_tokens_s = 0;
    for (const struct fluid_tick *tick = load->ticks; tick < load->ticks + load->count; tick++) {
        tokens += tick->computed_tokens + tick->new_tokens;
        tokens_s += terms_s[SIM_PREFILL_TOKEN] * tick->computed_tokens + terms_s[SIM_DECODE_TOKEN] * tick->new_tokens +
                    terms_s[SIM_REQUEST] * tick->requests;
        kv_tokens += tick->kv_tokens + decode_kv_tokens(tick);
        kv_tokens_s += terms_s[SIM_PREFILL_KV] * tick->kv_tokens + terms_s[SIM_DECODE_KV] * decode_kv_tokens(tick);
    }
    const struct cost_model cost = {
        .base_s = terms_s[SIM_DECODE_STEP], .token_s = tokens_s / tokens, .kv_token_s = kv_tokens_s / kv_tokens};
    return (struct fluid_config){.replica = {.cost = cost,
                                             .step_tokens = MAX_OF(replica->step_tokens, replica->slots),
                                             .slots = replica->slots,
                                             .pool_tokens = replica->pool_tokens,
                                             .start_s = replica->start_s > 0 ? replica->start_s : START_S},
                                 .wait_s = question->target.ttft_s > 0 ? question->target.ttft_s : FLUID_WAIT_MAX_S};
}

static struct fluid_load choose_window(const struct capacity_question *question)
{
    const struct fluid_load whole = question->load->fluid;
    if (question->window_s > 0 || question->load->is_steady)
        return busiest(question, whole, question->window_s > 0 ? question->window_s : INFINITY);
    struct fluid_load window = busiest(question, whole, WINDOW_S);
    while (window.count < whole.count && sum_up(question->replica, window).requests < CAPACITY_REQUESTS_LEAST)
        window = busiest(question, whole, 2 * length_s(window));
    return window;
}

/* How long a request stays on a full replica: until then, the load that began with it is not all there. */
static double stay_s(const struct capacity_question *question, struct sums window)
{
    const struct calibration *replica = question->replica;
    const double streams = streams_max(replica, window.requests, window.computed_tokens, window.new_tokens);
    const double full_step_s =
        calibration_prefill_s(replica, replica->step_tokens, 0) +
        calibration_decode_s(replica, (uint32_t)streams, window.computed_tokens / window.requests);
    const double step_s = question->target.tpot_s > 0 ? fmin(question->target.tpot_s, full_step_s) : full_step_s;
    return fmin(streams * window.work_s, step_s * window.new_tokens) / window.requests;
}

/* `effort` is that of the shortest simulation of the whole fleet. */
static uint32_t choose_part(const struct capacity_question *question, uint32_t replicas, double effort)
{
    if (question->is_exact)
        return (uint32_t)ceil(2.0 * replicas / SIM_REPLICAS_MAX);
    const double for_effort = fmin(round(effort / EFFORT_MAX), floor((double)replicas / PART_REPLICAS_LEAST));
    return (uint32_t)fmax(ceil((double)replicas / PART_REPLICAS_MAX), for_effort);
}

static struct fluid_load choose_stretch(const struct capacity_question *question, struct fluid_load window,
                                        uint32_t part, double least_s)
{
    struct fluid_load stretch = window;
    while (!question->is_exact && length_s(stretch) > least_s + FLUID_TICK_S) {
        const struct sums sums = sum_up(question->replica, stretch);
        if (sums.effort / part <= EFFORT_MAX || sums.requests / part <= 2 * CAPACITY_REQUESTS_LEAST)
            break;
        const double shorter_s = 0.8 * length_s(stretch), round_s = shorter_s >= 180 ? 60 : 10;
        stretch = busiest(question, window, fmax(round_s * floor(shorter_s / round_s), least_s));
    }
    return stretch;
}

/* The window's share of late requests over the stretch's, in a fleet that is just too small. Under an even load that is
 * 1; where all of them come in one burst, it is the stretch's share of the requests. */
static double weigh_stretch(const struct search *search, struct fluid_load window, struct fluid_load stretch)
{
    struct fluid_config config = search->fluid;
    struct fluid_result all, part;
    if (stretch.count == window.count || search->question->load->is_steady || search->fluid_size < 2)
        return 1;
    config.target = search->fluid_size - 1;
    fluid_run(&window, &config, &all);
    fluid_run(&stretch, &config, &part);
    const struct calibration *replica = search->question->replica;
    const double least = sum_up(replica, stretch).requests / sum_up(replica, window).requests;
    return fmin(fmax((1 - all.in_time) / fmax(1 - part.in_time, 1e-9), least), 1);
}

/* By chance a sample has more or less work than it stands for, `effort` a second. Its speed makes up for that. */
static enum status record(struct search *search, double warm_up_s, double effort, struct error *error)
{
    struct capacity_load load = *search->question->load;
    struct capacity *out = search->out;
    const struct trace *requests = &search->requests;
    if (load.is_steady) { /* it goes on for as long as it takes */
        load.play.for_s = 0;
        load.play.requests = 0;
    }
    const enum status status = capacity_record(&load, out->played_from_s - warm_up_s, warm_up_s + out->played_s,
                                               1.0 / out->part, &search->requests, error);
    while (search->warm_up + 1 < requests->count && requests->requests[search->warm_up].at_s < warm_up_s)
        search->warm_up++;
    out->requests = requests->count - search->warm_up;
    double sampled = 0;
    for (size_t i = search->warm_up; i < requests->count; i++)
        sampled += effort_of(1, requests->requests[i].prompt_tokens, requests->requests[i].new_tokens);
    search->speed = sampled > 0 && (load.is_steady || out->part > 1) ? effort * out->played_s / out->part / sampled : 1;
    return status;
}

/* Chooses what is to be simulated, and records it. *guess is a first one of the size. */
static enum status prepare(struct search *search, uint32_t *guess, struct error *error)
{
    const struct capacity_question *question = search->question;
    const struct capacity_load *load = question->load;
    const struct fluid_load window = choose_window(question);
    const struct sums sums = sum_up(question->replica, window);
    const double rate = load->is_steady ? workload_rate(load->workload, &load->play) : sums.requests / length_s(window);
    const double effort = rate * sums.effort / sums.requests, settle_s = SETTLE_STAYS * stay_s(question, sums);
    const double least_s = ceil(fmax(fmax(STRETCH_LEAST_S, STRETCH_TTFTS * question->target.ttft_s), settle_s / 2));
    struct capacity *out = search->out;
    struct fluid_result result;
    search->fluid_size = fluid_best_fixed(&window, &search->fluid, question->target.share, &result);
    search->work = load->is_steady
                       ? rate * sums.work_s / sums.requests
                       : question->target.share * sums.work_s / (length_s(window) + question->target.ttft_s + settle_s);
    search->fills_slots = streams_max(question->replica, sums.requests, sums.computed_tokens, sums.new_tokens) >=
                          question->replica->slots;
    *guess = (uint32_t)fmin(fmax(fmax(ceil(search->work), search->fluid_size), 1), 1e6);
    out->part = choose_part(question, *guess, effort * (fmin(least_s, length_s(window)) + settle_s));
    const struct fluid_load stretch = choose_stretch(question, window, out->part, least_s);
    const double warm_up_s =
        fmin(fmax(WARM_UP * length_s(stretch), settle_s), load->is_steady ? INFINITY : begin_s(question, stretch));
    search->weight = weigh_stretch(search, window, stretch);
    out->from_s = begin_s(question, window);
    out->window_s = length_s(window);
    out->played_from_s = fmax(begin_s(question, stretch), warm_up_s);
    out->played_s = fmax(length_s(stretch), load->is_steady ? CAPACITY_REQUESTS_LEAST / rate : 0);
    return record(search, warm_up_s,
                  load->is_steady ? effort : sum_up(question->replica, stretch).effort / length_s(stretch), error);
}

/* ---- targets that no size meets */

/* The requests that miss the target on an idle replica. */
struct misses {
    double requests, too_long, first, later;
    double prompt_tokens, prefill_s;   /* sums over `first` */
    struct profile_lengths ttft, tpot; /* of all, in 100 µs and in µs */
};

static uint32_t longest_allowed(const struct calibration *replica)
{
    const uint32_t context = replica->context_tokens > 0 ? replica->context_tokens : UINT32_MAX;
    return replica->pool_tokens > 0 ? MIN_OF(context, replica->pool_tokens) : context;
}

static void count_misses(const struct capacity_question *question, struct misses *misses)
{
    const struct calibration *replica = question->replica;
    const struct capacity_target *target = &question->target;
    struct workload_request request;
    workload_start(question->load->workload, &question->load->play);
    while (workload_next(question->load->workload, &request)) {
        const double prefill_s = calibration_prefill_s(replica, request.prompt_tokens, request.shared_tokens);
        const double ttft_s = replica->speed.terms_s[SIM_LATENCY] + prefill_s;
        const double tpot_s = request.new_tokens > 1
                                  ? calibration_decode_s(replica, 1, request.prompt_tokens + request.new_tokens / 2.0)
                                  : 0;
        profile_count(&misses->ttft, (uint32_t)fmin(ceil(ttft_s * 1e4), TRACE_TOKENS_MAX));
        profile_count(&misses->tpot, (uint32_t)fmin(ceil(tpot_s * 1e6), TRACE_TOKENS_MAX));
        misses->requests++;
        if (request.prompt_tokens + request.new_tokens > longest_allowed(replica)) {
            misses->too_long++;
        } else if (target->ttft_s > 0 && ttft_s > target->ttft_s) {
            misses->first++;
            misses->prompt_tokens += request.prompt_tokens;
            misses->prefill_s += prefill_s;
        } else if (target->tpot_s > 0 && tpot_s > target->tpot_s) {
            misses->later++;
        }
    }
}

/* is_sure: no size passed, so the largest cause is named, however few it has over the whole workload. */
static enum status explain(const struct capacity_question *question, const struct misses *misses, bool is_sure,
                           struct error *error)
{
    const struct calibration *replica = question->replica;
    const double share = question->target.share, most = fmax(misses->too_long, fmax(misses->first, misses->later));
    const double percent = 100 * most / misses->requests, latency_s = replica->speed.terms_s[SIM_LATENCY];
    if (!is_sure && misses->too_long + misses->first + misses->later <= (1 - share) * misses->requests + 1e-6)
        return STATUS_OK;
    if (most <= 0)
        return error_set(
            error, STATUS_LIMIT,
            "no size meets the target: an idle replica just does, but requests wait for one another's steps "
            "at every size that was tried. Raise --ttft or --tpot, or lower --in-time");
    if (misses->too_long >= most)
        return error_set(error, STATUS_LIMIT,
                         "no size meets the target: %.3g%% of the requests are longer than a replica's %s of %u tokens",
                         percent, longest_allowed(replica) == replica->context_tokens ? "context" : "KV memory",
                         longest_allowed(replica));
    if (misses->first >= most)
        return error_set(error, STATUS_LIMIT,
                         "no size meets --ttft: %s is in the way. Even on an idle replica %.3g%% of the requests are "
                         "late, with %.3g s for prompts of %.0f tokens and %.3g s outside the engine, on average. It "
                         "takes a faster replica, or --ttft above %.3gs",
                         misses->prefill_s / most > latency_s ? "prefill" : "the way to the engine", percent,
                         misses->prefill_s / most, misses->prompt_tokens / most, latency_s,
                         profile_quantile(&misses->ttft, share + (is_sure ? 0.9 * (1 - share) : 0)) / 1e4);
    return error_set(
        error, STATUS_LIMIT,
        "no size meets --tpot: the decode step is in the way. Even alone on a replica %.3g%% of the requests "
        "are too slow. It takes a faster replica, or --tpot above %.3gms",
        percent, profile_quantile(&misses->tpot, share) / 1e3);
}

/* ---- one simulation */

struct judging {
    const struct capacity_question *question;
    const struct trace *requests;
    size_t warm_up, late, late_max;
    double weight; /* of a late one */
    double *ttfts_s, *tpots_s;
    size_t ttfts, tpots;
};

static bool judge(void *context, size_t index, double first_s, double last_s)
{
    struct judging *judging = context;
    const struct capacity_target *target = &judging->question->target;
    const struct trace_request *request = &judging->requests->requests[index];
    if (index < judging->warm_up)
        return true;
    if (isinf(first_s) || request->prompt_tokens + request->new_tokens > longest_allowed(judging->question->replica))
        return ++judging->late <= judging->late_max;
    const double tpot_s = request->new_tokens > 1 ? (last_s - first_s) / (request->new_tokens - 1) : 0;
    judging->ttfts_s[judging->ttfts++] = first_s;
    if (request->new_tokens > 1)
        judging->tpots_s[judging->tpots++] = tpot_s;
    judging->late +=
        (target->ttft_s > 0 && first_s > target->ttft_s) || (target->tpot_s > 0 && tpot_s > target->tpot_s);
    return judging->late <= judging->late_max;
}

static void take_percentiles(double *values, size_t count, double out[CAPACITY_PERCENTILES])
{
    qsort(values, count, sizeof(*values), array_compare_double);
    for (size_t i = 0; i < CAPACITY_PERCENTILES; i++)
        out[i] = count > 0 ? values[(size_t)ceil(percentiles[i] * (double)count) - 1] : NAN;
    mem_free(values);
}

/* *run has its slowness. */
static void simulate(struct judging judging, uint32_t replicas, double speed, struct capacity_run *run)
{
    const struct profile *profile = &judging.question->load->profile;
    const double judged = (double)(judging.requests->count - judging.warm_up);
    struct calibration replica = *judging.question->replica;
    for (size_t term = 0; term < SIM_TERMS; term++)
        replica.speed.terms_s[term] *= run->slowness;
    struct sim_config config = calibration_config(&replica, replicas, profile->prompts.most + profile->answers.most);
    config.speed = speed;
    config.on_end = judge;
    config.context = &judging;
    judging.ttfts_s = mem_new_array(double, judging.requests->count);
    judging.tpots_s = mem_new_array(double, judging.requests->count);
    sim_routes(&config, judging.requests, POLICY_SHOAL, &run->result);
    run->is_cut = judging.late > judging.late_max;
    run->in_time = 1 - judging.weight * (double)judging.late / judged;
    run->passes = run->in_time >= judging.question->target.share - 1e-9;
    take_percentiles(judging.ttfts_s, judging.ttfts, run->ttft_s);
    take_percentiles(judging.tpots_s, judging.tpots, run->tpot_s);
}

void capacity_play(const struct capacity_question *question, const struct trace *requests, uint32_t replicas,
                   struct capacity_run *out)
{
    *out = (struct capacity_run){.replicas = replicas, .load = 1, .slowness = 1};
    const uint32_t played = MIN_OF(replicas, (uint32_t)SIM_REPLICAS_MAX);
    simulate((struct judging){.question = question, .requests = requests, .late_max = SIZE_MAX, .weight = 1}, played,
             (double)played / replicas, out);
}

static bool is_same(double a, double b)
{
    return fabs(a - b) <= 1e-9 * a;
}

/* More work arrives than the replicas can do, so their queues grow for as long as the load lasts. */
static bool grows(const struct search *search, uint32_t replicas, double load, double slowness)
{
    return load * slowness * search->work > replicas;
}

/* Each is played once. NULL: the search has been ended. */
static const struct capacity_run *run(struct search *search, uint32_t replicas, double load, double slowness,
                                      bool may_cut)
{
    const struct capacity_question *question = search->question;
    struct capacity *out = search->out;
    for (const struct capacity_run *at = out->runs; at < out->runs + out->runs_count; at++)
        if (at->replicas == replicas && is_same(at->load, load) && is_same(at->slowness, slowness) &&
            (may_cut || !at->is_cut))
            return at;
    search->is_ended = search->is_ended || out->runs_count == CAPACITY_RUNS_MAX ||
                       (question->goes_on != NULL && !question->goes_on(question->context, replicas, load));
    if (search->is_ended)
        return NULL;
    struct capacity_run *next = &out->runs[out->runs_count++];
    *next = (struct capacity_run){.replicas = replicas, .load = load, .slowness = slowness};
    /* A part of a fleet is whole replicas, with a load to match. */
    const uint32_t played = (uint32_t)fmin(fmax(round((double)replicas / out->part), 1), SIM_REPLICAS_MAX);
    const double late_max =
        may_cut ? ((1 - question->target.share) / search->weight + CUT_SHARE) * (double)out->requests : 1e18;
    simulate((struct judging){question, &search->requests, search->warm_up, .late_max = (size_t)late_max,
                              .weight = search->weight},
             played, search->speed * load * played * out->part / replicas, next);
    next->is_growing = grows(search, replicas, load, slowness);
    next->passes = next->passes && !next->is_growing;
    return next;
}

static bool passes(struct search *search, uint32_t replicas, double load, double slowness)
{
    if (grows(search, replicas, load, slowness)) /* such plays take longest, and can't pass */
        return false;
    const struct capacity_run *result = run(search, replicas, load, slowness, true);
    return result != NULL && result->passes;
}

/* ---- the searches */

/* Gallops from the guess, then bisects. `fails` is a size that is known to, or 0; `enough` likewise. 0: none passes. */
static uint32_t fewest(struct search *search, double slowness, uint32_t guess, uint32_t fails, uint32_t enough)
{
    const uint32_t found = search->out->replicas;
    const uint32_t most = MIN_OF(SIM_REPLICAS_MAX * search->out->part, found > 0 ? 2 * found + 2 : UINT32_MAX);
    uint32_t size = MIN_OF(MAX_OF(guess, fails + 1), most), stride = MAX_OF(size / 16, 1U);
    while (!search->is_ended && fails < most && (enough == 0 || enough - fails > fmax(PRECISION * enough, 1))) {
        if (passes(search, size, 1, slowness))
            enough = size;
        else
            fails = size;
        const uint32_t middle = (fails + enough) / 2;
        size = enough == 0 ? MIN_OF(fails + stride, most)
               : fails > 0 ? middle
                           : MAX_OF(enough - MIN_OF(stride, enough), middle);
        stride = MIN_OF(2 * stride, most);
    }
    return search->is_ended ? 0 : enough;
}

/* Of a run that just fails. */
static enum capacity_limit limit_of(const struct search *search, const struct capacity_run *beyond,
                                    double *prefill_share)
{
    const struct capacity_target *target = &search->question->target;
    const struct sim_result *result = &beyond->result;
    const double *waits_s = result->waits_s;
    const size_t p99 = CAPACITY_PERCENTILES - 1;
    /* No request has waited yet, but they will once the batches are full. */
    const bool fills_up = beyond->is_growing && beyond->in_time >= target->share;
    const bool is_ttft =
        fills_up || target->tpot_s <= 0 ||
        (target->ttft_s > 0 && !(beyond->tpot_s[p99] / target->tpot_s > beyond->ttft_s[p99] / target->ttft_s));
    const bool lacks_room = fills_up || waits_s[SIM_WAIT_SLOT] + waits_s[SIM_WAIT_MEMORY] > waits_s[SIM_WAIT_STEP];
    /* The fixed time of decode steps fills the gaps between prompts, but delays none of them. */
    *prefill_share = result->prefill_share / fmax(is_ttft && !lacks_room ? 1 - result->decode_step_share : 1, 1e-9);
    /* Requests also wait for slots and memory on a replica that is simply too slow. These are the limit only where larger
     * batches would save time. */
    const bool lacks_slots = fills_up ? search->fills_slots : waits_s[SIM_WAIT_SLOT] > waits_s[SIM_WAIT_MEMORY];
    if (is_ttft && lacks_room && result->decode_step_share >= BATCHING_SHARE)
        return lacks_slots ? CAPACITY_SLOTS : CAPACITY_MEMORY;
    return *prefill_share >= 0.5 ? CAPACITY_PROMPTS : CAPACITY_DECODING;
}

static void find_headroom(struct search *search)
{
    struct capacity *out = search->out;
    double carried = 1, failed = 0, stride = 1 + fmax(1.0 / out->replicas, 3 * PRECISION);
    while (!search->is_ended && carried < CAPACITY_HEADROOM_MAX &&
           (failed <= 0 || failed > carried * (1 + PRECISION))) {
        const double load = failed > 0 ? sqrt(carried * failed) : fmin(carried * stride, CAPACITY_HEADROOM_MAX);
        if (passes(search, out->replicas, load, 1))
            carried = load;
        else
            failed = load;
        stride = fmin(stride * stride, 4);
    }
    if (search->is_ended)
        return;
    const struct capacity_run *beyond = run(search, out->replicas, failed > 0 ? failed : carried, 1, true);
    out->headroom = carried;
    out->limit = limit_of(search, beyond, &out->prefill_share);
}

/* The fluid model knows no chance, so its sizes are raised by what it lacks in the window. */
static void play_whole(struct search *search)
{
    const struct capacity_question *question = search->question;
    const struct fluid_load *whole = &question->load->fluid;
    struct capacity *out = search->out;
    struct fluid_result result;
    if (question->load->is_steady || out->replicas > FLUID_REPLICAS_MAX)
        return;
    search->fluid.target = out->replicas;
    fluid_run(whole, &search->fluid, &result);
    out->whole_in_time = result.in_time;
    if ((double)whole->count * FLUID_TICK_S < CAPACITY_SCALING_S)
        return;
    const double lack = search->fluid_size > 0 ? fmax((double)out->replicas / search->fluid_size, 1) : 1;
    search->fluid.policy = FLUID_SHOAL;
    search->fluid.replicas_max = (uint32_t)round(out->replicas / lack);
    fluid_run(whole, &search->fluid, &result);
    out->scaled_mean = fmin(lack * result.replicas_mean, out->replicas);
    out->scaled_in_time = result.in_time;
}

static void refine(struct search *search)
{
    struct capacity *out = search->out;
    const uint32_t size = out->replicas;
    play_whole(search);
    find_headroom(search);
    const double exact = size / fmax(out->headroom, 1);
    out->replicas_low =
        fewest(search, 1 - CAPACITY_SPREAD, MIN_OF((uint32_t)ceil(exact * (1 - CAPACITY_SPREAD)), size - 1), 0, size);
    out->replicas_high =
        fewest(search, 1 + CAPACITY_SPREAD, (uint32_t)ceil(exact * (1 + CAPACITY_SPREAD)), size - 1, 0);
    if (size > 1 && out->part == 1)
        (void)run(search, size - 1, 1, 1, false);
    (void)run(search, size + search->question->spare, 1, 1, false);
    out->is_complete = !search->is_ended;
}

enum status capacity_find(const struct capacity_question *question, struct capacity *out, struct error *error)
{
    struct search search = {.question = question, .out = out, .fluid = fluid_config_of(question)};
    struct misses *misses = mem_new(struct misses);
    *out = (struct capacity){0};
    count_misses(question, misses);
    enum status status = explain(question, misses, false, error);
    if (status == STATUS_OK) {
        uint32_t guess;
        status = prepare(&search, &guess, error);
        out->replicas = status == STATUS_OK ? fewest(&search, 1, guess + guess / 16, 0, 0) : 0;
    }
    if (out->replicas > 0)
        refine(&search);
    else if (status == STATUS_OK && !search.is_ended)
        status = explain(question, misses, true, error);
    trace_free(&search.requests);
    mem_free(misses);
    return status;
}

const struct capacity_run *capacity_run_of(const struct capacity *capacity, uint32_t replicas)
{
    for (const struct capacity_run *at = capacity->runs; at < capacity->runs + capacity->runs_count; at++)
        if (at->replicas == replicas && is_same(at->load, 1) && is_same(at->slowness, 1) && !at->is_cut)
            return at;
    return NULL;
}
