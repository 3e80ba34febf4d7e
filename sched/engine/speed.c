/* speed: see speed.h. */
#include "sched/engine/speed.h"

#include "base/check.h"

#define MEMORY_S        10.0
#define SHARED_FROM     0.1 /* of its time, for other clients */
#define OTHERS_MAX      0.9
#define SHARED_SAMPLE_S 2.0  /* at least, since their half-done prompts can't be seen */
#define HALF_DONE_MAX   0.25 /* of a sample */
#define PAUSE_S         1.0
#define PAUSED_TIMES    4.0

/* The ids of one step arrive within this time, or on a slow server within this share of the sample. */
enum { STEP_SPREAD_US = 5000, STEP_SPREAD_SHARE = 16 };

enum {
    UNRATED_SAMPLES_MAX = 8, /* after so many in a row, such work is what the server does */
    FEW_SAMPLES = 6,
    DOUBT_US = 60000000
};

/* Attention is priced high for a GPU, since a price that is far too low is learned last. */
static const struct cost_model prior = {.base_s = 0.01, .token_s = 1e-4, .kv_token_s = 4e-8};

void speed_init(struct speed *speed)
{
    *speed = (struct speed){.begun = server_load_unknown(), .last = server_load_unknown()};
    rating_init(&speed->rating, prior);
}

bool speed_has_few_samples(const struct speed *speed)
{
    return speed->prompt_samples < FEW_SAMPLES;
}

/* Ranks compute prompts side by side, so a lone prompt seems slower than many by up to their number. */
static bool shows_slowdown(const struct speed *speed, const struct rating_work *work)
{
    const struct rating_work prompts = {.of = {[RATING_PREFILL_TOKENS] = work->of[RATING_PREFILL_TOKENS],
                                               [RATING_PREFILL_KV] = work->of[RATING_PREFILL_KV]}};
    const double doubt_s = (speed->last.ranks - 1) * rating_predict(&speed->rating, &prompts);
    return !speed->is_shared && doubt_s <= rating_predict(&speed->rating, work);
}

/* The share of its output that is accepted drafts. */
static double drafted_share(const struct speed *speed)
{
    return fmin(speed->all[SERVER_DRAFT_TOKENS] / fmax(speed->all[SERVER_OUTPUT_TOKENS], 1), OTHERS_MAX);
}

/* To compare a server that drafts with one that does not, its record has the steps that the same answers would have taken. */
static void record_saved_steps(struct speed *speed, const struct rating_work *work)
{
    const double more = speed->uses_counters ? 1 / (1 - drafted_share(speed)) - 1 : 0;
    rating_add(&speed->rating.work,
               &(struct rating_work){.of = {[RATING_STEPS] = more * work->of[RATING_STEPS],
                                            [RATING_DECODE_TOKENS] = more * work->of[RATING_DECODE_TOKENS],
                                            [RATING_DECODE_KV] = more * work->of[RATING_DECODE_KV]}});
}

static void rate(struct speed *speed, const struct speed_sample *sample, double seconds)
{
    const double predicted_s = rating_predict(&speed->rating, &sample->work);
    const bool has_prompt = sample->work.of[RATING_PREFILL_TOKENS] > 0;
    if (sample->is_void || !(seconds > 0)) {
        return;
    }
    if (has_prompt) {
        speed->unrated_samples = sample->has_unrated_work ? speed->unrated_samples + 1 : 0;
    }
    const bool has_better = speed->prompt_samples > 0 && speed->unrated_samples <= UNRATED_SAMPLES_MAX;
    if (sample->has_unrated_work && has_better && seconds > predicted_s) {
        return;
    }
    const bool may_have_paused = speed_has_few_samples(speed) && speed->rating.windows[1].measured_s > PAUSE_S;
    if (has_prompt && may_have_paused && PAUSED_TIMES * seconds < predicted_s) {
        rating_init(&speed->rating, prior); /* the first samples had a pause, as for a compilation */
    }
    speed->prompt_samples += has_prompt;
    (shows_slowdown(speed, &sample->work) ? rating_observe : rating_learn)(&speed->rating, &sample->work, seconds);
    record_saved_steps(speed, &sample->work);
}

/* ---- by the ids */

static uint64_t spread_us(const struct speed *speed)
{
    return MAX_OF((speed->whole_us - speed->since_us) / STEP_SPREAD_SHARE, (uint64_t)STEP_SPREAD_US);
}

static void end_timed(struct speed *speed)
{
    if (speed->whole_us != 0 && !speed->uses_counters) {
        /* The ids of decoding streams count the steps. There are none in a step that only computes prompts, as SGLang's do. */
        const bool is_uncounted = speed->timed.has_decoders && speed->stepped_us + spread_us(speed) < speed->whole_us;
        speed->timed.work.of[RATING_STEPS] += is_uncounted;
        speed->prefills_first = speed->timed.has_decoders ? is_uncounted : speed->prefills_first;
        rate(speed, &speed->timed, (double)(speed->heard_us - speed->since_us) / 1e6);
    }
    speed->timed = (struct speed_sample){.is_void = speed->uses_counters};
    speed->since_us = speed->heard_us;
    speed->whole_us = 0;
}

void speed_pass(struct speed *speed, double seconds, bool is_idle, uint64_t now_us)
{
    *(is_idle ? &speed->idle_s : &speed->busy_s) += seconds;
    if (speed->whole_us != 0 && now_us >= speed->whole_us + spread_us(speed)) {
        end_timed(speed);
    }
}

void speed_wake(struct speed *speed, uint64_t now_us)
{
    speed->since_us = speed->stepped_us = now_us;
    speed->timed = (struct speed_sample){.work.of[RATING_STEPS] = 1}; /* no stream decodes whose ids would count it */
}

void speed_rest(struct speed *speed)
{
    end_timed(speed);
}

static void add_sample(struct speed_sample *sum, const struct speed_sample *more)
{
    rating_add(&sum->work, &more->work);
    sum->is_void |= more->is_void;
    sum->has_unrated_work |= more->has_unrated_work;
}

void speed_hear(struct speed *speed, const struct speed_sample *shown, uint32_t prompt_tokens, bool is_whole,
                uint64_t now_us)
{
    add_sample(&speed->timed, shown);
    add_sample(&speed->counted, shown);
    speed->own[SERVER_PROMPT_TOKENS] += prompt_tokens;
    speed->own[SERVER_COMPUTED_TOKENS] += shown->work.of[RATING_PREFILL_TOKENS];
    speed->own[SERVER_OUTPUT_TOKENS] += shown->work.of[RATING_DECODE_TOKENS] + (prompt_tokens > 0);
    speed->context_tokens = prompt_tokens > 0 ? prompt_tokens : speed->context_tokens;
    speed->heard_us = now_us;
    speed->stepped_us = shown->work.of[RATING_DECODE_TOKENS] > 0 ? now_us : speed->stepped_us;
    if (speed->whole_us == 0 && is_whole) {
        speed->whole_us = now_us;
        speed->timed.has_decoders = shown->has_decoders;
    }
}

void speed_void(struct speed *speed)
{
    speed->timed.is_void = speed->counted.is_void = true;
}

void speed_doubt_ids(struct speed *speed)
{
    speed->timed.is_void = true;
    speed_hide_steps(speed);
}

/* ---- by the counters */

bool speed_has_counters(const struct speed *speed)
{
    const struct server_load *last = &speed->last;
    return speed->looked_us >= speed->doubted_until_us &&
           !isnan(last->steps[0] + last->of[SERVER_COMPUTED_TOKENS] + last->of[SERVER_OUTPUT_TOKENS]);
}

void speed_hide_steps(struct speed *speed)
{
    speed->uses_counters = speed_has_counters(speed);
}

/* 0 if it is not known. */
static double growth(const struct server_load *from, const struct server_load *to, enum server_figure figure)
{
    return fmax(to->of[figure] - from->of[figure], 0);
}

/* Of the busiest rank; NAN if it is not known. */
static double rank_growth(const double from[SERVER_RANKS_MAX], const double to[SERVER_RANKS_MAX])
{
    double most = (double)NAN;
    for (int i = 0; i < SERVER_RANKS_MAX; i++) {
        most = fmax(most, to[i] - from[i]);
    }
    return most;
}

static double others_part(const struct speed *speed, enum server_figure figure)
{
    return fmax(speed->all[figure] - speed->own[figure], 0) / fmax(speed->all[figure], 1);
}

/* One look may count a prompt of ours whose first token is still on its way. */
static double others_share(const struct speed *speed)
{
    return speed_has_counters(speed) ? fmin(fmin(speed->others_shares[0], speed->others_shares[1]), OTHERS_MAX) : 0;
}

/* A server that counts no whole prompts has only its computed tokens. Those include our open prompts, and whatever it computes again. */
static double others_prompt_tokens(const struct speed *speed, const struct server_load *load, double open_tokens)
{
    if (!isnan(load->of[SERVER_PROMPT_TOKENS]) || speed->is_private) {
        return others_part(speed, SERVER_PROMPT_TOKENS) * speed->all[SERVER_COMPUTED_TOKENS];
    }
    return fmax(speed->all[SERVER_COMPUTED_TOKENS] - speed->own[SERVER_COMPUTED_TOKENS] - open_tokens, 0);
}

static void weigh_others(struct speed *speed, const struct server_load *load, double open_tokens, uint64_t now_us)
{
    const double kept = exp(-(double)(now_us - speed->looked_us) / 1e6 / MEMORY_S);
    for (enum server_figure figure = SERVER_PROMPT_TOKENS; figure < SERVER_FIGURES; figure++) {
        speed->all[figure] = kept * (speed->all[figure] + growth(&speed->last, load, figure));
        speed->own[figure] *= kept;
    }
    struct rating_work work = {{0}};
    work.of[RATING_PREFILL_TOKENS] = others_prompt_tokens(speed, load, open_tokens);
    work.of[RATING_DECODE_TOKENS] = others_part(speed, SERVER_OUTPUT_TOKENS) * speed->all[SERVER_OUTPUT_TOKENS];
    work.of[RATING_PREFILL_KV] = work.of[RATING_PREFILL_TOKENS] * speed->context_tokens / 2;
    work.of[RATING_DECODE_KV] = work.of[RATING_DECODE_TOKENS] * speed->context_tokens;
    speed->others_shares[1] = speed->others_shares[0];
    speed->others_shares[0] = rating_predict(&speed->rating, &work) / MEMORY_S;
}

static bool ends_counted(const struct speed *speed, const struct speed_look *look, bool has_ended_prompt)
{
    if (look->is_idle) {
        return true;
    }
    if (rank_growth(speed->begun.steps, speed->last.steps) < 2 || look->half_done_s > HALF_DONE_MAX * speed->busy_s) {
        return false;
    }
    return !speed->is_shared || speed->busy_s >= (has_ended_prompt ? SHARED_SAMPLE_S : MEMORY_S);
}

/* No counter tells what attention has read, so every token is taken to have read as much as ours. */
static void rate_counted(struct speed *speed)
{
    const struct server_load *from = &speed->begun, *to = &speed->last;
    const double *own = speed->counted.work.of;
    const double computed = growth(from, to, SERVER_COMPUTED_TOKENS), told_s = rank_growth(from->busy_s, to->busy_s);
    const double decoded = fmax(growth(from, to, SERVER_OUTPUT_TOKENS) - growth(from, to, SERVER_DRAFT_TOKENS), 0);
    if (own[RATING_DECODE_TOKENS] > 0) {
        speed->context_tokens = own[RATING_DECODE_KV] / own[RATING_DECODE_TOKENS];
    }
    const double prompt_context = own[RATING_PREFILL_TOKENS] > 0 ? own[RATING_PREFILL_KV] / own[RATING_PREFILL_TOKENS]
                                                                 : speed->context_tokens / 2;
    struct speed_sample sample = speed->counted;
    sample.work = (struct rating_work){.of = {[RATING_STEPS] = rank_growth(from->steps, to->steps),
                                              [RATING_PREFILL_TOKENS] = computed,
                                              [RATING_PREFILL_KV] = computed * prompt_context,
                                              [RATING_DECODE_TOKENS] = decoded,
                                              [RATING_DECODE_KV] = decoded * speed->context_tokens}};
    sample.has_unrated_work |= growth(from, to, SERVER_PREEMPTIONS) > 0; /* no counter has what it computes again */
    if (sample.work.of[RATING_STEPS] > 0) {
        rate(speed, &sample, isnan(told_s) ? speed->busy_s : told_s);
    }
}

void speed_published(struct speed *speed, const struct server_load *load, const struct speed_look *look,
                     uint64_t now_us)
{
    const bool has_ended_prompt = growth(&speed->last, load, SERVER_COMPUTED_TOKENS) > 0;
    const bool has_preempted = growth(&speed->last, load, SERVER_PREEMPTIONS) > 0;
    if (load->steps[0] < speed->last.steps[0]) { /* it has restarted, or its address has several servers */
        speed->doubted_until_us = now_us + DOUBT_US;
    }
    weigh_others(speed, load, look->open_tokens, now_us);
    speed->last = *load;
    speed->looked_us = now_us;
    speed->is_shared = look->has_others || others_share(speed) > SHARED_FROM;
    const bool is_timed = !speed->is_shared || speed->idle_s == 0; /* else nobody knows how long it has worked */
    const bool is_usable = speed->uses_counters && speed_has_counters(speed) && is_timed;
    if (is_usable && !ends_counted(speed, look, has_ended_prompt)) {
        return;
    }
    if (is_usable) {
        rate_counted(speed);
    }
    speed->counted = (struct speed_sample){.is_void = !is_usable && look->half_done_s > RATING_INTAKE_S};
    speed->begun = *load;
    speed->busy_s = speed->idle_s = 0;
    speed->uses_counters = speed_has_counters(speed) && (look->hides_steps || has_preempted || speed->is_shared);
}

/* ---- what routers are told */

double speed_slowdown(const struct speed *speed)
{
    return speed->is_shared ? 0 : rating_slowdown(&speed->rating);
}

struct cost_model speed_for_streams(const struct speed *speed, struct cost_model rated)
{
    const double drafted = drafted_share(speed);
    struct cost_model cost = {0};
    cost_model_add(&cost, &rated, speed->is_shared ? 1 / (1 - others_share(speed)) : 1);
    cost.base_s *= 1 - drafted;
    cost.decode_token_s *= 1 - drafted;
    cost.decode_kv_token_s *= 1 - drafted;
    return cost;
}
