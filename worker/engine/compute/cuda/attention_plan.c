/* cuda/attention_plan: see attention_plan.h. */
#include "worker/engine/compute/cuda/attention_plan.h"

#include "base/check.h"

/* A row is split if one thread block would have more than one of so many shares of the step. Decoding rows have few
 * partial results, so they aim at several thread blocks on each multiprocessor of a large GPU. A prompt's partial results
 * are a quarter as large as the keys and values that it reads, so it is split only if half of such a GPU would idle. */
enum { DECODE_SHARES = 512, PROMPT_SHARES = 64, PROMPT_SPANS_MIN = 3 };

struct listing {
    struct attention_plan *plan;
    const struct device_step *step;
    struct kernels_work *works;
    struct kernels_merge *merges;
    uint32_t works_count, merges_count, splits_count;
    uint32_t scratch_used; /* rows, in this round */
    uint64_t spans;        /* that all thread blocks of the step read together */
};

/* Up to `most` of the row's tokens, the last ones before its token `end`. */
static struct kernels_work tile_before(const struct listing *listing, const struct device_row *row, uint32_t end,
                                       uint32_t most)
{
    const uint32_t count = MIN_OF(end, most), token = row->token + end - count;
    const uint32_t position = listing->step->positions[token], window = listing->plan->window;
    return (struct kernels_work){.slot = row->slot,
                                 .token = token,
                                 .count = count,
                                 .position = position,
                                 .span_first = KERNELS_FIRST_SEEN(position, window) / BACKEND_SPAN,
                                 .span_last = (position + count - 1) / BACKEND_SPAN,
                                 .partial = KERNELS_WHOLE};
}

static uint32_t spans_of(struct kernels_work tile)
{
    return tile.span_last - tile.span_first + 1;
}

static bool is_long(const struct listing *listing, const struct device_row *row)
{
    const uint64_t spans = spans_of(tile_before(listing, row, row->count, 1));
    return row->count == 1 ? spans * DECODE_SHARES > listing->spans
                           : spans >= PROMPT_SPANS_MIN && spans * PROMPT_SHARES > listing->spans;
}

static void begin_round(struct listing *listing)
{
    listing->plan->rounds[listing->plan->rounds_count++] =
        (struct kernels_round){.works_first = listing->works_count, .merges_first = listing->merges_count};
    listing->scratch_used = 0;
}

static void add_work(struct listing *listing, const struct device_row *row, struct kernels_work work)
{
    struct kernels_round *round = &listing->plan->rounds[listing->plan->rounds_count - 1];
    *(row->count == 1 ? &round->decodes : &round->prompts) += 1;
    listing->works[listing->works_count++] = work;
}

/* Splits as many of the tile's last tokens as scratch memory holds, and returns how many those are. */
static uint32_t split(struct listing *listing, const struct device_row *row, struct kernels_work tile)
{
    struct attention_plan *plan = listing->plan;
    const uint32_t end = tile.token + tile.count - row->token, fit = plan->scratch_rows / spans_of(tile);
    if (spans_of(tile) == 1 || fit == 0 || listing->splits_count + spans_of(tile) > ATTENTION_PLAN_SPLITS_MAX) {
        return 0;
    }
    tile = tile_before(listing, row, end, MIN_OF(tile.count, fit));
    if (listing->scratch_used + tile.count * spans_of(tile) > plan->scratch_rows) {
        if (plan->rounds_count == ATTENTION_PLAN_ROUNDS_MAX) {
            return 0;
        }
        begin_round(listing);
    }
    for (uint32_t t = 0; t < tile.count; t++) {
        const struct kernels_work own = tile_before(listing, row, end - tile.count + t + 1, 1);
        listing->merges[listing->merges_count++] = (struct kernels_merge){
            .token = own.token,
            .partial = listing->scratch_used + (own.span_first - tile.span_first) * tile.count + t,
            .stride = tile.count,
            .spans = spans_of(own)};
    }
    for (uint32_t span = tile.span_first; span <= tile.span_last; span++) {
        struct kernels_work part = tile;
        part.span_first = part.span_last = span;
        part.partial = listing->scratch_used;
        listing->scratch_used += tile.count;
        add_work(listing, row, part);
    }
    plan->rounds[plan->rounds_count - 1].merges += tile.count;
    listing->splits_count += spans_of(tile);
    return tile.count;
}

/* A row's last tiles take longest, so they start first. */
static void list_rows(struct listing *listing, bool decoding, bool long_ones)
{
    for (size_t i = 0; i < listing->step->rows_count; i++) {
        const struct device_row *row = &listing->step->rows[i];
        if ((row->count == 1) != decoding || is_long(listing, row) != long_ones) {
            continue;
        }
        for (uint32_t end = row->count; end > 0;) {
            const struct kernels_work tile = tile_before(listing, row, end, listing->plan->tile_tokens);
            const uint32_t taken = long_ones ? split(listing, row, tile) : 0;
            if (taken == 0) {
                add_work(listing, row, tile);
            }
            end -= taken > 0 ? taken : tile.count;
        }
    }
}

size_t attention_plan_make(struct attention_plan *plan, const struct device_step *step, struct kernels_work *works,
                           struct kernels_merge *merges)
{
    struct listing listing = {.plan = plan, .step = step, .works = works, .merges = merges};
    for (const struct device_row *row = step->rows; row < step->rows + step->rows_count; row++) {
        for (uint32_t end = row->count; end > 0; end -= MIN_OF(end, plan->tile_tokens)) {
            listing.spans += (uint64_t)spans_of(tile_before(&listing, row, end, plan->tile_tokens)) * plan->kv_heads;
        }
    }
    plan->rounds_count = 0;
    begin_round(&listing);
    list_rows(&listing, false, false);
    list_rows(&listing, false, true);
    list_rows(&listing, true, false);
    list_rows(&listing, true, true);
    return listing.works_count;
}
