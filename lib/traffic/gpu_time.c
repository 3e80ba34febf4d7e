/* gpu_time: see gpu_time.h. */
#include "traffic/gpu_time.h"

#include <math.h>

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "sched/input/terms.h"
#include "traffic/repeats.h"

#define ANSWER_KEPT_US  (3600 * UINT64_C(1000000))
#define RATING_OFF_MOST 1.5 /* beyond that, prompts have waited for something else */

typedef double request_parts[PARTS];

const struct gpu_part_words gpu_part_words[PARTS] = {
    [PART_IDLE] = {"idle", "Held, and idle"},
    [PART_COMPUTED] = {"computed_before", "Prompts that had been computed before"},
    [PART_ALIKE] = {"alike", "Prompts that are alike but for their beginning"},
    [PART_ANSWERED] = {"answered_before", "Answers that had been given before"},
    [PART_LEFT] = {"left", "Work for clients that had left"},
    [PART_USEFUL] = {"useful", "Useful prompts and answers"},
};

struct gpu_holder gpu_holder_of(const struct proto_view_model *model, const struct proto_status *status)
{
    struct gpu_holder holder = {.rests_after_s = (double)(model->idle_s > 0 ? model->idle_s : SETTING_IDLE_S)};
    double rated = 0;
    for (const struct proto_status_row *row = status->rows; row < status->rows + status->rows_count; row++) {
        if (!bytes_is(row->role, "replica") || !bytes_equal(row->model, model->name)) {
            continue;
        }
        holder.replicas_least += row->node.length > 0 && holder.replicas_least < settings_replicas_min(model);
        if (row->prices.steps > 0 && row->has_load && !row->is_retired) {
            const struct rating_work prices_s = terms_taken(&row->prices);
            rating_add(&holder.prices_s, &prices_s);
            rated++;
        }
    }
    for (size_t term = 0; term < RATING_TERMS; term++) {
        holder.prices_s.of[term] /= fmax(rated, 1);
    }
    return holder;
}

static uint64_t end_us(const struct proto_shape *shape)
{
    return shape->came_us + 1000 * shape->total_ms;
}

/* Between two requests, it has the replicas that it had at the first, until it rests. */
static void count_held(const struct gpu_holder *holder, const struct period *period, struct gpu_time *out)
{
    uint64_t from_us = period->since_us;
    double replicas = holder->replicas_least;
    for (size_t i = 0; i <= period->served.count; i++) {
        const bool is_last = i == period->served.count;
        const uint64_t until_us = MAX_OF(is_last ? period->until_us : period->served.items[i].came_us, from_us);
        const double gap_s = (double)(until_us - from_us) / 1e6;
        const double quiet_s = fmax(gap_s - holder->rests_after_s, 0);
        out->held_s += replicas * (gap_s - quiet_s) + holder->replicas_least * quiet_s;
        out->quiet_s += holder->replicas_least * quiet_s;
        replicas = is_last ? 0 : fmax((double)period->served.items[i].replicas, holder->replicas_least);
        from_us = until_us;
    }
}

double gpu_time_of_prompt(const struct rating_work *prices_s, const struct proto_shape *shape)
{
    const uint64_t cached = MIN_OF(shape->cached_tokens, shape->prompt_tokens);
    struct rating_work work = {{0}};
    rating_count(&work, RATING_PREFILL_TOKENS, cached, shape->prompt_tokens - cached);
    return work.of[RATING_PREFILL_TOKENS] * prices_s->of[RATING_PREFILL_TOKENS] +
           work.of[RATING_PREFILL_KV] * prices_s->of[RATING_PREFILL_KV];
}

struct busy {
    double seconds;
    double prompts_factor; /* the time that prompts took, over their rated one */
};

/* A long prompt that found its replica idle has been timed: its first token came after its computation and one step. */
static struct busy count_busy(const struct gpu_holder *holder, const struct period *period)
{
    const double step_s = holder->prices_s.of[RATING_STEPS];
    struct map latest; /* by replica, its request that ends last so far */
    uint64_t busy_us = 0;
    double timed_s = 0;
    double rated_s = 0;
    map_init(&latest, SIZE_MAX);
    for (struct proto_shape *shape = period->served.items; shape < period->served.items + period->served.count;
         shape++) {
        const struct proto_shape *last = map_get_u64(&latest, shape->replica);
        const uint64_t from_us = MAX_OF(shape->came_us + 1000 * shape->wake_ms, last != NULL ? end_us(last) : 0);
        const double prompt_s = gpu_time_of_prompt(&holder->prices_s, shape);
        if (from_us == shape->came_us && shape->ttft_ms > 0 && prompt_s > step_s) {
            timed_s += (double)shape->ttft_ms / 1e3 - step_s;
            rated_s += prompt_s;
        }
        if (end_us(shape) > from_us) {
            busy_us += end_us(shape) - from_us;
            CHECK(map_put_u64(&latest, shape->replica, shape) == STATUS_OK);
        }
    }
    map_free(&latest);
    return (struct busy){(double)busy_us / 1e6,
                         rated_s > 0 ? fmin(fmax(timed_s / rated_s, 1 / RATING_OFF_MOST), RATING_OFF_MOST) : 1};
}

/* Notes it for the later ones. */
static bool was_answered(struct map *answers, struct proto_shape *shape)
{
    const struct proto_shape *first = shape->answer != 0 ? map_get_u64(answers, shape->answer) : NULL;
    if (first != NULL && shape->came_us - first->came_us < ANSWER_KEPT_US) {
        return true;
    }
    CHECK(map_put_u64(answers, shape->answer, shape) == STATUS_OK);
    return false;
}

/* Likewise. Its samples are of its last blocks, and those within `repeated` tokens have been counted. */
static double count_alike(struct map *samples, struct proto_shape *shape, uint64_t repeated)
{
    const size_t first = shape->hashes_count - MIN_OF(shape->samples_count, shape->hashes_count);
    double tokens = 0;
    for (size_t i = 0; i < shape->samples_count; i++) {
        const struct proto_shape *earlier = map_get_u64(samples, shape->samples[i]);
        if (earlier == NULL) {
            CHECK(map_put_u64(samples, shape->samples[i], shape) == STATUS_OK);
        } else if (earlier != shape && (first + i) * REPEATS_BLOCK_TOKENS >= repeated) {
            tokens += REPEATS_BLOCK_TOKENS;
        }
    }
    return tokens;
}

/* Hashes show only whole blocks. A repeated prefix that was missed ends somewhere in the next one, so on average in its middle. */
static double count_again(const struct proto_shape *shape, uint64_t repeated)
{
    if (repeated <= shape->cached_tokens) {
        return 0;
    }
    const uint64_t unknown = repeated % REPEATS_BLOCK_TOKENS == 0
                                 ? MIN_OF(shape->prompt_tokens - repeated, (uint64_t)REPEATS_BLOCK_TOKENS)
                                 : 0;
    return (double)(repeated - shape->cached_tokens) + (double)unknown / 2;
}

static void divide_requests(const struct gpu_holder *holder, const struct period *period, struct busy busy,
                            request_parts *out)
{
    struct repeats repeats = repeats_find(period->served.items, period->served.count);
    struct map answers;
    struct map samples;
    double prompts_s = 0;
    double written = 0;
    for (size_t i = 0; i < period->served.count; i++) {
        prompts_s += gpu_time_of_prompt(&holder->prices_s, &period->served.items[i]);
        written += (double)period->served.items[i].output_tokens;
    }
    const bool take_all = prompts_s > 0 && (busy.prompts_factor * prompts_s > busy.seconds || written < 1);
    const double scale = take_all ? busy.seconds / prompts_s : busy.prompts_factor;
    const double token_s = (busy.seconds - scale * prompts_s) / fmax(written, 1);
    map_init(&answers, SIZE_MAX);
    map_init(&samples, SIZE_MAX);
    for (size_t i = 0; i < period->served.count; i++) {
        struct proto_shape *shape = &period->served.items[i];
        const uint64_t cached = MIN_OF(shape->cached_tokens, shape->prompt_tokens);
        const double prompt_s = scale * gpu_time_of_prompt(&holder->prices_s, shape);
        const double all_s = prompt_s + token_s * (double)shape->output_tokens;
        const double computed = fmax((double)(shape->prompt_tokens - cached), 1);
        const double again = count_again(shape, repeats.of[i].tokens);
        const double alike = fmin(count_alike(&samples, shape, repeats.of[i].tokens), computed - again);
        if (shape->was_left || was_answered(&answers, shape)) {
            out[i][shape->was_left ? PART_LEFT : PART_ANSWERED] = all_s;
            continue;
        }
        out[i][PART_COMPUTED] = prompt_s * again / computed;
        out[i][PART_ALIKE] = prompt_s * alike / computed;
        out[i][PART_USEFUL] = all_s - out[i][PART_COMPUTED] - out[i][PART_ALIKE];
    }
    map_free(&answers);
    map_free(&samples);
    repeats_free(&repeats);
}

/* The tenant or key that has more than half of the part, by Boyer and Moore's vote. Empty: none has. */
static struct bytes find_most(const struct period *period, request_parts *parts, enum gpu_part part, bool by_key)
{
    struct bytes most = {0};
    double lead_s = 0;
    for (unsigned round = 0; round < 2; round++) {
        lead_s = 0;
        for (size_t i = 0; i < period->served.count; i++) {
            const struct bytes name = by_key ? period->served.items[i].key : period->served.items[i].tenant;
            lead_s += bytes_equal(name, most) ? parts[i][part] : -parts[i][part];
            if (round == 0 && lead_s < 0) {
                most = name;
                lead_s = -lead_s;
            }
        }
    }
    return lead_s > 0 ? most : (struct bytes){0};
}

void gpu_time_find(const struct gpu_holder *holder, const struct period *period, struct gpu_time *out)
{
    request_parts *parts = mem_new_array(request_parts, period->served.count + 1);
    *out = (struct gpu_time){.held_s = 0};
    count_held(holder, period, out);
    struct busy busy = count_busy(holder, period);
    busy.seconds = fmin(busy.seconds, out->held_s);
    divide_requests(holder, period, busy, parts);
    out->parts[PART_IDLE].seconds = out->held_s;
    for (enum gpu_part part = PART_IDLE + 1; part < PARTS; part++) {
        struct gpu_share *share = &out->parts[part];
        for (size_t i = 0; i < period->served.count; i++) {
            share->seconds += parts[i][part];
        }
        out->parts[PART_IDLE].seconds = fmax(out->parts[PART_IDLE].seconds - share->seconds, 0);
        (void)bytes_to_text(share->tenant, sizeof(share->tenant), find_most(period, parts, part, false));
        (void)bytes_to_text(share->key, sizeof(share->key), find_most(period, parts, part, true));
    }
    mem_free(parts);
}
