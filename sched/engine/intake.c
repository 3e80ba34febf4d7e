/* intake: see intake.h. */
#include "sched/engine/intake.h"

#include <math.h>

#include "base/check.h"

#define HASTE     1.15 /* progress is overestimated, since an early prompt costs less than an idle server */
#define OVERDUE_S 5.0
#define KV_SHORT  0.9 /* the share of the KV cache from which it limits the batch */

enum { BLOCKED_US = 1000000, STALE_US = 10000000, EXTRA_TOKENS_MAX = 1 << 24, CAPPED_LOOKS = 4 };
enum { OVERDUE_TIMES = 4, FILLED_STEPS = 3 };

/* Each look costs vLLM's front end as much as a hundred tokens. */
enum { LOOK_SOON_US = 250000, LOOK_US = 500000 };

#define STREAM_OF(at) LIST_ENTRY(at, struct intake_stream, node)

void intake_init(struct intake *intake)
{
    *intake = (struct intake){.first = NULL};
    list_init(&intake->prompts);
    speed_init(&intake->speed);
}

static double prompt_s(const struct intake *intake, const struct intake_stream *stream)
{
    struct rating_work work = {{0}};
    rating_count(&work, RATING_PREFILL_TOKENS, stream->cached_tokens, MAX_OF(stream->tokens, 1U));
    return rating_predict(&intake->speed.rating, &work);
}

static double share_left(const struct intake *intake, const struct intake_stream *stream)
{
    return stream->spent_s > 0 ? fmax(1 - HASTE * stream->spent_s / prompt_s(intake, stream), 0) : 1;
}

double intake_share_left(const struct intake *intake, const struct intake_stream *stream)
{
    return stream->spent_s > 0 ? fmax(1 - stream->spent_s / prompt_s(intake, stream), 0) : 1;
}

void intake_tick(struct intake *intake, uint64_t now_us)
{
    const double seconds = (double)(now_us - intake->now_us) / 1e6;
    if (intake->first != NULL) {
        intake->first->spent_s += seconds;
    }
    intake->now_us = now_us;
    speed_pass(&intake->speed, seconds, intake->streams == 0, now_us);
}

/* ---- streams */

void intake_find(struct intake_stream *stream, uint32_t prompt_tokens, uint32_t cached_tokens)
{
    const uint32_t most = stream->state == INTAKE_OUTSIDE ? prompt_tokens : stream->cached_tokens;
    stream->cached_tokens = MIN_OF(cached_tokens, MIN_OF(most, prompt_tokens));
    stream->tokens = prompt_tokens - stream->cached_tokens;
}

void intake_sent(struct intake *intake, struct intake_stream *stream, uint64_t now_us)
{
    CHECK(stream->state == INTAKE_OUTSIDE);
    intake_tick(intake, now_us);
    if (intake->streams++ == 0) {
        speed_wake(&intake->speed, now_us);
    }
    intake->prompted_us = list_empty(&intake->prompts) ? now_us : intake->prompted_us;
    stream->state = INTAKE_PROMPT;
    stream->sent_us = now_us;
    list_push_back(&intake->prompts, &stream->node);
    intake->first = intake->first != NULL ? intake->first : stream;
    intake->was_used_up = intake->was_used_up || !intake_wants(intake, UINT8_MAX);
}

void intake_groups(struct intake *intake, struct intake_stream *stream)
{
    intake->grouped_streams += !stream->has_groups;
    stream->has_groups = true;
    speed_hide_steps(&intake->speed);
}

/* Progress passes over a prompt that should be done by now: the server may have forgotten it. */
static void end_prompt(struct intake *intake, struct intake_stream *stream)
{
    list_remove(&stream->node);
    intake->deferred_streams -= stream->is_deferred;
    stream->is_deferred = false;
    stream->spent_s = 0;
    intake->first = NULL;
    LIST_FOR_EACH (node, &intake->prompts) {
        if (share_left(intake, STREAM_OF(node)) > 0) {
            intake->first = STREAM_OF(node);
            return;
        }
    }
}

void intake_ids(struct intake *intake, struct intake_stream *stream, uint32_t position, uint32_t count, uint64_t now_us)
{
    CHECK(stream->state != INTAKE_OUTSIDE && count > 0);
    struct speed_sample shown = {.is_void = false};
    const bool is_first = stream->state == INTAKE_PROMPT;
    intake_tick(intake, now_us);
    if (is_first) {
        shown.has_decoders = intake->decoding_streams++ > 0;
        stream->state = INTAKE_DECODING;
        stream->step = intake->step;
        intake->prompted_us = now_us;
        intake->has_ended_prompt = true;
        intake->passed_us = MAX_OF(intake->passed_us, stream->sent_us);
        end_prompt(intake, stream);
        intake->emptied_us = list_empty(&intake->prompts) ? now_us : intake->emptied_us;
    }
    rating_count(&shown.work, RATING_DECODE_TOKENS, position, count - is_first);
    stream->step += count - is_first;
    if (stream->step > intake->step) {
        shown.work.of[RATING_STEPS] = (double)(stream->step - intake->step);
        intake->step = stream->step;
    }
    if (intake->first != NULL) {
        intake->first->spent_s -= rating_predict(&intake->speed.rating, &shown.work);
    }
    if (is_first) {
        rating_count(&shown.work, RATING_PREFILL_TOKENS, stream->cached_tokens, stream->tokens);
        shown.is_void = stream->is_untimed;
        shown.has_unrated_work = stream->has_unrated_work;
    }
    speed_hear(&intake->speed, &shown, is_first ? position : 0, is_first || list_empty(&intake->prompts), now_us);
}

void intake_left(struct intake *intake, struct intake_stream *stream, uint64_t now_us)
{
    if (stream->state == INTAKE_OUTSIDE) {
        return;
    }
    intake_tick(intake, now_us);
    if (stream->spent_s > 0) {
        speed_void(&intake->speed);
    }
    if (stream->state == INTAKE_PROMPT) {
        intake->speed.own[SERVER_COMPUTED_TOKENS] += stream->tokens; /* at most */
        end_prompt(intake, stream);
    }
    intake->decoding_streams -= stream->state == INTAKE_DECODING;
    stream->state = INTAKE_OUTSIDE;
    intake->grouped_streams -= stream->has_groups;
    stream->has_groups = false;
    intake->left_streams++;
    if (--intake->streams == 0) {
        speed_rest(&intake->speed);
    }
}

/* ---- the server's queue */

static uint64_t allowance(const struct intake *intake)
{
    const struct cost_model cost = rating_model(&intake->speed.rating, 1);
    return rating_intake(&cost, 0) + intake->extra_tokens;
}

uint64_t intake_look_us(const struct intake *intake)
{
    const struct speed *speed = &intake->speed;
    const bool needs_samples = speed->uses_counters && !speed->is_shared && speed_slowdown(speed) == 0;
    if (intake->was_used_up || intake->is_blocked || needs_samples) {
        return LOOK_SOON_US;
    }
    const bool has_work =
        intake->streams + intake->left_streams > 0 || speed->last.of[SERVER_RUNNING] > 0 || speed->is_shared;
    return has_work ? LOOK_US : UINT64_MAX;
}

static uint32_t count_of(double figure)
{
    return (uint32_t)fmin(fmax(figure, 0), UINT32_MAX);
}

/* Our open prompts. */
struct census {
    uint32_t all, old; /* the second were sent BLOCKED_US before the look */
    uint64_t tokens, mean_tokens;
};

static struct census take_census(const struct intake *intake, uint64_t asked_us)
{
    struct census prompts = {0};
    LIST_FOR_EACH (node, &intake->prompts) {
        prompts.all++;
        prompts.tokens += STREAM_OF(node)->tokens;
        prompts.old += asked_us >= STREAM_OF(node)->sent_us + BLOCKED_US;
    }
    prompts.mean_tokens = prompts.tokens / MAX_OF(prompts.all, 1U);
    return prompts;
}

/* The open prompts that the server's counts must include. One that lacks those which it computes can only be held to the prompts that
 * are long overdue, and that it is not computing: it computes none, or has just finished a later one. */
static uint32_t countable_prompts(const struct intake *intake, const struct server_load *load, struct census prompts)
{
    uint32_t overdue = 0;
    if (!load->lacks_open_prompts) {
        return prompts.old;
    }
    const bool computes = load->of[SERVER_COMPUTED_TOKENS] > intake->speed.last.of[SERVER_COMPUTED_TOKENS];
    LIST_FOR_EACH (node, &intake->prompts) {
        const struct intake_stream *stream = STREAM_OF(node);
        const double open_s = (double)(intake->now_us - stream->sent_us) / 1e6;
        const bool is_passed = intake->has_ended_prompt && intake->passed_us > stream->sent_us;
        overdue += (!computes || is_passed) && open_s > OVERDUE_S + OVERDUE_TIMES * prompt_s(intake, stream);
    }
    return overdue;
}

/* Requests also wait while steps are full of prompts, and the batch may then be at its largest by chance. A limit that is believed
 * keeps the batch from growing, so it takes several looks, or one at which the server computes no prompt. */
static void find_slots(struct intake *intake, const struct server_load *load, uint32_t decoding)
{
    const uint32_t running = count_of(load->of[SERVER_RUNNING]);
    if (running > intake->most_running) {
        intake->most_running = running;
        intake->capped_looks = 0;
        intake->is_most_all = false;
        return;
    }
    if (count_of(load->of[SERVER_WAITING]) < load->ranks || load->of[SERVER_KV_USAGE] >= KV_SHORT) {
        return;
    }
    if (running < intake->most_running || 4.0 * decoding < 3.0 * running) {
        intake->capped_looks -= intake->capped_looks > 0;
        return;
    }
    intake->capped_looks++;
    intake->is_most_all |= intake->is_full || intake->capped_looks >= CAPPED_LOOKS;
}

/* A server that does not count the prompts that it computes also decodes only while it can compute none. */
static bool computes_prompts(const struct intake *intake, const struct server_load *load, uint32_t decoding)
{
    if (load->lacks_open_prompts) {
        return !(load->of[SERVER_OUTPUT_TOKENS] > intake->speed.last.of[SERVER_OUTPUT_TOKENS]);
    }
    return load->of[SERVER_RUNNING] > decoding;
}

/* It may still count the streams that have left, and not yet the newest prompts. */
static void count_requests(struct intake *intake, const struct server_load *load, struct census prompts)
{
    const double running = load->of[SERVER_RUNNING], waiting = load->of[SERVER_WAITING];
    const uint32_t decoding = intake->streams - prompts.all - intake->deferred_streams;
    const uint32_t surplus = count_of(running + waiting - intake->streams - intake->left_streams);
    intake->others = MIN_OF(surplus, intake->surplus);
    intake->surplus = surplus;
    intake->paused = MIN_OF(count_of(decoding - running), count_of(waiting));
    const bool is_short = running + waiting < decoding + countable_prompts(intake, load, prompts);
    intake->short_looks = is_short ? intake->short_looks + 1 : 0;
    const uint32_t standing = prompts.old + intake->paused;
    intake->is_full = standing >= load->ranks && waiting >= standing && !computes_prompts(intake, load, decoding);
    find_slots(intake, load, decoding);
}

static void size_allowance(struct intake *intake, const struct server_load *load, struct census prompts,
                           uint64_t asked_us)
{
    const double waiting = load->of[SERVER_WAITING] - 2.0 * intake->others;
    const uint32_t begun = prompts.all - MIN_OF(count_of(waiting - intake->paused), prompts.all);
    const uint32_t standing = prompts.old - MIN_OF(begun, prompts.old);
    intake->is_blocked = standing > MAX_OF(begun, load->ranks) && asked_us >= intake->passed_us + BLOCKED_US;
    const bool has_long_prompts =
        prompts.all > 0 && prompts.all <= load->ranks; /* which keep it busy without a queue */
    if (waiting >= load->ranks) {
        const uint64_t needed = 2 * prompts.mean_tokens * (begun - MIN_OF(load->ranks, begun));
        intake->extra_tokens -=
            MIN_OF(allowance(intake) / 2, intake->extra_tokens - MIN_OF(needed, intake->extra_tokens));
    } else if (waiting < load->ranks && intake->was_used_up && !has_long_prompts) {
        intake->extra_tokens = MIN_OF(intake->extra_tokens + allowance(intake), (uint64_t)EXTRA_TOKENS_MAX);
    }
}

/* The server tells only how many it defers. Those are taken to be the oldest prompts that have adapters. */
static void find_deferred(struct intake *intake, uint32_t count)
{
    LIST_FOR_EACH (node, &intake->prompts) {
        struct intake_stream *stream = STREAM_OF(node);
        if (stream->has_adapter && intake->deferred_streams < count) {
            end_prompt(intake, stream);
            stream->is_deferred = true;
            intake->deferred_streams++;
        }
    }
}

void intake_published(struct intake *intake, const struct server_load *published, bool has_stepped, uint64_t asked_us)
{
    struct server_load without_deferred = *published;
    const struct server_load *load = &without_deferred;
    const uint32_t deferred = MIN_OF(count_of(published->deferred), count_of(published->of[SERVER_WAITING]));
    find_deferred(intake, deferred);
    without_deferred.of[SERVER_WAITING] -= MIN_OF(deferred, intake->deferred_streams);
    const struct census prompts = take_census(intake, asked_us);
    if (has_stepped || intake->streams == 0 || load->of[SERVER_RUNNING] == 0) {
        count_requests(intake, load, prompts);
        intake->left_streams = 0;
        intake->has_ended_prompt = false;
    }
    if (has_stepped || intake->streams == 0) {
        size_allowance(intake, load, prompts, asked_us);
        intake->was_used_up = !intake_wants(intake, UINT8_MAX);
    }
    const bool is_prompting = prompts.all > 0 && !intake->is_full;
    const struct speed_look look = {.is_idle = intake->streams == 0,
                                    .hides_steps = intake->grouped_streams + intake->paused > 0,
                                    .has_others = intake->others > 0,
                                    .open_tokens = (double)prompts.tokens,
                                    .half_done_s =
                                        is_prompting ? (double)(intake->now_us - intake->prompted_us) / 1e6 : 0};
    speed_published(&intake->speed, load, &look, intake->now_us);
}

/* ---- what follows */

static double overdue_times(const struct intake *intake)
{
    const struct speed *speed = &intake->speed;
    const struct speed_sample *sample = speed->uses_counters ? &speed->counted : &speed->timed;
    const double open_s = speed->uses_counters ? speed->busy_s : (double)(intake->now_us - speed->since_us) / 1e6;
    if (list_empty(&intake->prompts) || open_s < OVERDUE_S || sample->is_void) {
        return 1;
    }
    double most_s = rating_predict(&speed->rating, &sample->work);
    LIST_FOR_EACH (node, &intake->prompts) {
        most_s += prompt_s(intake, STREAM_OF(node));
    }
    return fmax(open_s / most_s, 1);
}

struct cost_model intake_cost(const struct intake *intake)
{
    return speed_for_streams(&intake->speed, rating_model(&intake->speed.rating, overdue_times(intake)));
}

void intake_count(const struct intake *intake, const struct intake_stream *stream, double passable_share,
                  struct batch_load *load)
{
    const double share = stream->is_deferred ? 0 : share_left(intake, stream);
    const uint32_t tokens = MAX_OF((uint32_t)(share * stream->tokens), 1U);
    load->queued_tokens += tokens;
    load->queued_by_size[batch_size_of((uint32_t)(passable_share * tokens))] += tokens;
    load->queued_kv_tokens += (uint64_t)(share * (double)cost_kv_tokens(stream->cached_tokens, stream->tokens));
}

static bool fills_steps(const struct intake *intake)
{
    const struct cost_model cost = rating_model(&intake->speed.rating, 1);
    return intake->prefill_step_tokens > 0 &&
           cost.token_s * (double)take_census(intake, intake->now_us).mean_tokens < cost.base_s;
}

uint64_t intake_tokens(const struct intake *intake)
{
    const uint64_t for_steps = fills_steps(intake) ? FILLED_STEPS * (uint64_t)intake->prefill_step_tokens : 0;
    const uint64_t for_ranks = (intake->speed.last.ranks - 1) * take_census(intake, intake->now_us).mean_tokens;
    return for_ranks + (intake->is_blocked ? 1 : MAX_OF(allowance(intake), for_steps));
}

bool intake_wants(const struct intake *intake, uint8_t priority)
{
    double left_tokens = 0;
    LIST_FOR_EACH (node, &intake->prompts) {
        const struct intake_stream *stream = STREAM_OF(node);
        left_tokens += stream->priority <= priority ? share_left(intake, stream) * stream->tokens : 0;
    }
    return left_tokens < (double)intake_tokens(intake);
}

static bool is_stale(const struct intake *intake)
{
    return intake->now_us >= intake->speed.looked_us + STALE_US;
}

uint32_t intake_slots(const struct intake *intake)
{
    const double running = intake->speed.last.of[SERVER_RUNNING], usage = intake->speed.last.of[SERVER_KV_USAGE];
    if (is_stale(intake) || isnan(running) || !(intake->is_full || usage >= KV_SHORT)) {
        return 0;
    }
    return MAX_OF(count_of((intake->is_full ? running : ceil(running / usage)) - intake->others), 1U);
}

bool intake_stands(const struct intake *intake, const struct intake_stream *stream)
{
    return intake->is_full && stream->state == INTAKE_PROMPT && intake->speed.looked_us >= stream->sent_us + BLOCKED_US;
}

/* Other clients' requests would hide one that is missing, so beside those only a queue explains a silence. */
bool intake_has_all_streams(const struct intake *intake)
{
    const double running = intake->speed.last.of[SERVER_RUNNING], waiting = intake->speed.last.of[SERVER_WAITING];
    if (is_stale(intake) || isnan(running + waiting) || intake->short_looks >= 2) {
        return false;
    }
    return !intake->speed.is_shared || waiting > 0;
}
