/* intake: see intake.h. */
#include "sched/engine/intake.h"

#include <math.h>

#include "base/check.h"

#define HASTE     1.15 /* progress is overestimated, since an early prompt costs less than an idle server */
#define OVERDUE_S 5.0

/* The ids of one step arrive within this time, or on a slow server within this share of the sample. */
enum { STEP_SPREAD_US = 5000, STEP_SPREAD_SHARE = 16 };

enum { BLOCKED_US = 1000000 };

enum { UNRATED_SAMPLES_MAX = 8 }; /* after so many in a row, such work is what the server does */

#define STREAM_OF(at) LIST_ENTRY(at, struct intake_stream, node)

void intake_init(struct intake *intake)
{
    *intake = (struct intake){.first = NULL};
    list_init(&intake->prompts);
    /* Attention is priced high for a GPU, since a price that is far too low is learned last. */
    rating_init(&intake->rating, (struct cost_model){.base_s = 0.01, .token_s = 1e-4, .kv_token_s = 4e-8});
}

static double prompt_s(const struct intake *intake, const struct intake_stream *stream)
{
    struct rating_work work = {{0}};
    rating_count(&work, RATING_PREFILL_TOKENS, stream->cached_tokens, MAX_OF(stream->tokens, 1U));
    return rating_predict(&intake->rating, &work);
}

static double share_left(const struct intake *intake, const struct intake_stream *stream)
{
    return stream->spent_s > 0 ? fmax(1 - HASTE * stream->spent_s / prompt_s(intake, stream), 0) : 1;
}

static void rate_sample(struct intake *intake, double seconds)
{
    const struct intake_sample *sample = &intake->sample;
    if (sample->work.of[RATING_PREFILL_TOKENS] > 0) {
        intake->unrated_samples = sample->has_unrated_work ? intake->unrated_samples + 1 : 0;
    }
    const bool has_others = intake->rating.windows[1].measured_s > 0 && intake->unrated_samples <= UNRATED_SAMPLES_MAX;
    if (sample->has_unrated_work && has_others && seconds > rating_predict(&intake->rating, &sample->work)) {
        return;
    }
    rating_observe(&intake->rating, &sample->work, seconds);
}

static void end_sample(struct intake *intake)
{
    struct intake_sample *sample = &intake->sample;
    if (!sample->is_void && sample->whole_us != 0) {
        rate_sample(intake, (double)(intake->heard_us - sample->since_us) / 1e6);
    }
    *sample = (struct intake_sample){.since_us = intake->heard_us};
}

void intake_tick(struct intake *intake, uint64_t now_us)
{
    if (intake->first != NULL) {
        intake->first->spent_s += (double)(now_us - intake->now_us) / 1e6;
    }
    intake->now_us = now_us;
    const struct intake_sample *sample = &intake->sample;
    const uint64_t spread_us =
        MAX_OF((sample->whole_us - sample->since_us) / STEP_SPREAD_SHARE, (uint64_t)STEP_SPREAD_US);
    if (sample->whole_us != 0 && now_us >= sample->whole_us + spread_us) {
        end_sample(intake);
    }
}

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
        intake->sample.since_us = now_us;
        intake->sample.work.of[RATING_STEPS] = 1; /* no stream decodes whose ids would count it */
    }
    stream->state = INTAKE_PROMPT;
    stream->sent_us = now_us;
    list_push_back(&intake->prompts, &stream->node);
    intake->first = intake->first != NULL ? intake->first : stream;
}

/* Progress passes over a prompt that should be done by now: the server may have forgotten it. */
static void end_prompt(struct intake *intake, struct intake_stream *stream)
{
    list_remove(&stream->node);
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
    struct intake_sample *sample = &intake->sample;
    const bool is_first = stream->state == INTAKE_PROMPT;
    intake_tick(intake, now_us);
    if (is_first) {
        rating_count(&sample->work, RATING_PREFILL_TOKENS, stream->cached_tokens, stream->tokens);
        sample->is_void |= stream->is_untimed;
        sample->has_unrated_work |= stream->has_unrated_work;
        stream->state = INTAKE_DECODING;
        stream->step = intake->step;
        end_prompt(intake, stream);
    }
    const double before_s = rating_predict(&intake->rating, &sample->work);
    rating_count(&sample->work, RATING_DECODE_TOKENS, position, count - is_first);
    stream->step += count - is_first;
    if (stream->step > intake->step) {
        sample->work.of[RATING_STEPS] += (double)(stream->step - intake->step);
        intake->step = stream->step;
    }
    if (intake->first != NULL) {
        intake->first->spent_s -= rating_predict(&intake->rating, &sample->work) - before_s;
    }
    intake->heard_us = now_us;
    if (sample->whole_us == 0 && (is_first || list_empty(&intake->prompts))) {
        sample->whole_us = now_us;
    }
}

void intake_left(struct intake *intake, struct intake_stream *stream, uint64_t now_us)
{
    if (stream->state == INTAKE_OUTSIDE) {
        return;
    }
    intake_tick(intake, now_us);
    if (stream->state == INTAKE_PROMPT) {
        intake->sample.is_void |= stream->spent_s > 0; /* nobody knows how much of it was computed */
        end_prompt(intake, stream);
    }
    stream->state = INTAKE_OUTSIDE;
    if (--intake->streams == 0) {
        end_sample(intake);
    }
}

bool intake_wonders(const struct intake *intake)
{
    const struct list *oldest = intake->prompts.next;
    if (!list_empty(&intake->prompts) && intake->now_us >= STREAM_OF(oldest)->sent_us + BLOCKED_US) {
        return true;
    }
    return intake->seen_tokens > 0 || intake->is_blocked || !intake_wants(intake);
}

void intake_published(struct intake *intake, uint32_t waiting, uint64_t asked_us)
{
    uint64_t begun_tokens = 0, longest = 0, count = 0, standing = 0;
    for (const struct list *node = intake->prompts.prev; node != &intake->prompts; node = node->prev) {
        const struct intake_stream *stream = STREAM_OF(node);
        if (stream->sent_us >= asked_us) {
            continue;
        }
        if (++count <= waiting) {
            standing += asked_us >= stream->sent_us + BLOCKED_US;
        } else {
            begun_tokens += stream->tokens;
            longest = MAX_OF(longest, (uint64_t)stream->tokens);
        }
    }
    intake->is_blocked =
        standing > MAX_OF(count - MIN_OF(count, (uint64_t)waiting), 1U); /* more than its next step takes */
    intake->at_once_tokens = MIN_OF(intake->seen_tokens, begun_tokens - longest);
    intake->seen_tokens = begun_tokens - longest;
}

struct cost_model intake_cost(const struct intake *intake)
{
    const double open_s = intake->streams > 0 ? (double)(intake->now_us - intake->sample.since_us) / 1e6 : 0;
    if (open_s < OVERDUE_S || intake->sample.is_void || list_empty(&intake->prompts)) {
        return rating_model(&intake->rating, 1);
    }
    double most_s = rating_predict(&intake->rating, &intake->sample.work);
    LIST_FOR_EACH (node, &intake->prompts) {
        most_s += prompt_s(intake, STREAM_OF(node));
    }
    return rating_model(&intake->rating, fmax(open_s / most_s, 1));
}

void intake_count(const struct intake *intake, const struct intake_stream *stream, struct batch_load *load)
{
    const double share = share_left(intake, stream);
    load->queued_tokens += MAX_OF((uint64_t)(share * stream->tokens), (uint64_t)1);
    load->queued_kv_tokens += (uint64_t)(share * (double)cost_kv_tokens(stream->cached_tokens, stream->tokens));
}

uint64_t intake_tokens(const struct intake *intake)
{
    const struct cost_model cost = rating_model(&intake->rating, 1);
    return intake->is_blocked ? 1 : rating_intake(&cost, intake->at_once_tokens);
}

bool intake_wants(const struct intake *intake)
{
    double left_tokens = 0;
    LIST_FOR_EACH (node, &intake->prompts) {
        left_tokens += share_left(intake, STREAM_OF(node)) * STREAM_OF(node)->tokens;
    }
    return left_tokens < (double)intake_tokens(intake);
}
