/* sampler: see sampler.h for the rules. The candidates' order is made in batches: everything within 4 temperatures of
 * the largest logit first, then within 8, 16, 32, and then the rest; most draws end in the first batch. */
#include "worker/engine/compute/sampler.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"

enum { BLOCK = 16, RADIX_LEAST = 64 };

/* The sorted prefix of the candidates that is known so far. */
struct prefix {
    struct sampler *sampler;
    const float *logits;
    size_t limit; /* top_k, or the vocabulary */
    size_t count;
    unsigned batch;
    float temperature;
    float top;   /* the largest logit */
    float floor; /* logits ≥ this are in the prefix */
};

void sampler_open(struct sampler *sampler, size_t vocab)
{
    sampler->vocab = vocab;
    sampler->weights = mem_new_array(float, vocab);
    sampler->candidates = mem_new_array(uint64_t, vocab + 1);
    sampler->spare = mem_new_array(uint64_t, vocab);
    sampler->masked = mem_new_array(float, vocab);
}

void sampler_close(struct sampler *sampler)
{
    mem_free(sampler->weights);
    mem_free(sampler->candidates);
    mem_free(sampler->spare);
    mem_free(sampler->masked);
    *sampler = (struct sampler){0};
}

double sampler_random(const struct plan_sampling *sampling, uint32_t position, uint32_t draw)
{
    const uint32_t key[2] = {(uint32_t)sampling->seed, (uint32_t)(sampling->seed >> 32)};
    const uint32_t counter[4] = {position, draw, sampling->choice, 0};
    uint32_t out[4];
    philox4x32(key, counter, out);
    return (double)(((uint64_t)out[0] << 32 | out[1]) >> 11) * 0x1p-53;
}

/* Only an exponent of all ones carries into the sign. */
static uint32_t carries(const float *values, size_t count)
{
    uint32_t all = 0;
    for (size_t i = 0; i < count; i++) {
        uint32_t bits;
        memcpy(&bits, &values[i], sizeof bits);
        all |= (bits & 0x7f800000u) + 0x00800000u;
    }
    return all >> 31;
}

bool sampler_are_finite(const float *values, size_t count)
{
    const size_t whole = count / BLOCK * BLOCK; /* a loop without a remainder is vectorized at -O2 */
    return (carries(values, whole) | carries(values + whole, count - whole)) == 0;
}

bool sampler_can_draw(const float *logits, size_t count)
{
    if (sampler_are_finite(logits, count))
        return true;
    size_t below = 0, above = 0;
    for (size_t i = 0; i < count; i++) {
        below += logits[i] < INFINITY;
        above += logits[i] > -INFINITY;
    }
    return below == count && above > 0;
}

/* Ascending keys are (logit descending, id ascending). */
static uint64_t key_of(float logit, uint32_t id)
{
    uint32_t bits;
    logit += 0.0f; /* −0 becomes 0: they are one value */
    memcpy(&bits, &logit, sizeof bits);
    bits = bits & 0x80000000u ? ~bits : bits | 0x80000000u;
    return (uint64_t)~bits << 32 | id;
}

static uint32_t id_of(uint64_t key)
{
    return (uint32_t)key;
}

/* Sorts keys that stand by ascending id: so the logits' half alone is looked at, byte by byte from the lowest, and each
 * pass leaves equal ones in their order. */
static void sort_by_logit(uint64_t *keys, uint64_t *spare, size_t count)
{
    uint32_t places[4][256] = {0};
    if (count < RADIX_LEAST) {
        qsort(keys, count, sizeof *keys, array_compare_u64);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        for (unsigned byte = 0; byte < 4; byte++)
            places[byte][keys[i] >> (32 + 8 * byte) & 255]++;
    }
    uint64_t *from = keys, *to = spare;
    for (unsigned byte = 0; byte < 4; byte++) {
        const unsigned shift = 32 + 8 * byte;
        uint32_t *place = places[byte], next = 0;
        if (place[from[0] >> shift & 255] == count)
            continue; /* all are equal there */
        for (unsigned value = 0; value < 256; value++) {
            const uint32_t here = place[value];
            place[value] = next;
            next += here;
        }
        for (size_t i = 0; i < count; i++)
            to[place[from[i] >> shift & 255]++] = from[i];
        uint64_t *const swap = from;
        from = to;
        to = swap;
    }
    if (from != keys)
        memcpy(keys, from, count * sizeof *keys);
}

/* Keeps the `k` smallest keys of all logits: a heap with the largest kept key on top. */
static void sift_down(uint64_t *heap, size_t count, size_t at)
{
    for (;;) {
        size_t child = 2 * at + 1;
        if (child >= count)
            return;
        if (child + 1 < count && heap[child + 1] > heap[child])
            child++;
        if (heap[at] >= heap[child])
            return;
        const uint64_t swap = heap[at];
        heap[at] = heap[child];
        heap[child] = swap;
        at = child;
    }
}

static size_t select_top(struct sampler *sampler, const float *logits, size_t k)
{
    uint64_t *heap = sampler->candidates;
    size_t count = 0, i = 0;
    for (; i < sampler->vocab && count < k; i++) {
        if (logits[i] > -INFINITY)
            heap[count++] = key_of(logits[i], (uint32_t)i);
    }
    for (size_t at = count / 2; at-- > 0;)
        sift_down(heap, count, at);
    float worst = count > 0 ? logits[id_of(heap[0])] : 0.0f;
    for (; i < sampler->vocab; i++) {
        if (!(logits[i] > worst)) /* an equal logit has the higher id: not better */
            continue;
        heap[0] = key_of(logits[i], (uint32_t)i);
        sift_down(heap, count, 0);
        worst = logits[id_of(heap[0])];
    }
    qsort(heap, count, sizeof *heap, array_compare_u64);
    return count;
}

static bool has_any(const float *logits, size_t count, float floor)
{
    int any = 0;
    for (size_t i = 0; i < count; i++)
        any |= logits[i] >= floor;
    return any != 0;
}

/* Appends the keys of logits in [floor, above), but −inf, by ascending id. Mostly whole blocks have none; in the others
 * a branch for each would be guessed wrong too often, so every key is written, and stays if it belongs there. */
static size_t collect(const struct prefix *prefix, float floor, float above)
{
    const size_t vocab = prefix->sampler->vocab;
    uint64_t *keys = prefix->sampler->candidates;
    size_t count = prefix->count;
    for (size_t begin = 0; begin < vocab; begin += BLOCK) {
        const float *logits = prefix->logits + begin;
        const size_t length = MIN_OF((size_t)BLOCK, vocab - begin);
        if (!has_any(logits, length, floor))
            continue;
        for (size_t i = 0; i < length; i++) {
            keys[count] = key_of(logits[i], (uint32_t)(begin + i));
            count += (size_t)((logits[i] >= floor) & (logits[i] > -INFINITY) & !(logits[i] >= above));
        }
    }
    return count;
}

/* Appends the next batch in order; false when nothing is left. */
static bool prefix_extend(struct prefix *prefix)
{
    static const float within[] = {4.0f, 8.0f, 16.0f, 32.0f, INFINITY};
    struct sampler *sampler = prefix->sampler;
    while (prefix->batch < COUNT_OF(within)) {
        const float above = prefix->floor, reach = within[prefix->batch++];
        const size_t before = prefix->count;
        prefix->floor = isinf(reach) ? -INFINITY : prefix->top - reach * prefix->temperature;
        prefix->count = collect(prefix, prefix->floor, above);
        if (prefix->count > before) {
            sort_by_logit(sampler->candidates + before, sampler->spare, prefix->count - before);
            return true;
        }
    }
    return false;
}

/* How many candidates top_p and min_p leave, and the sum of their weights. The first always stays. */
static size_t truncate(struct prefix *prefix, const struct plan_sampling *sampling, double total, double *kept_total)
{
    const double top_p = (double)sampling->top_p * total;
    double sum = 0.0, best = 0.0;
    size_t kept = 0;
    for (; kept < prefix->limit; kept++) {
        if (kept == prefix->count && !prefix_extend(prefix))
            break;
        const double weight = (double)prefix->sampler->weights[id_of(prefix->sampler->candidates[kept])];
        if (kept == 0)
            best = weight;
        else if ((sampling->top_p < 1.0f && sum >= top_p) || weight < (double)sampling->min_p * best)
            break;
        sum += weight;
    }
    *kept_total = sum;
    return kept;
}

static uint32_t walk(struct prefix *prefix, size_t kept, double target)
{
    double sum = 0.0;
    uint32_t id = 0;
    for (size_t i = 0; i < kept; i++) {
        if (i == prefix->count && !prefix_extend(prefix))
            break;
        id = id_of(prefix->sampler->candidates[i]);
        sum += (double)prefix->sampler->weights[id];
        if (sum > target)
            break;
    }
    return id;
}

uint32_t sampler_draw(struct sampler *sampler, const struct backend *backend, const float *logits,
                      const struct plan_sampling *sampling, uint32_t position)
{
    const uint32_t best = (uint32_t)backend->argmax(logits, sampler->vocab);
    const float factor = sampling->temperature > 0.0f ? 1.0f / sampling->temperature : INFINITY;
    if (isinf(factor) || sampling->top_k == 1 || !isfinite(logits[best]))
        return best;
    double total = backend->softmax_weights(logits, sampler->vocab, logits[best], factor, sampler->weights);
    struct prefix prefix = {.sampler = sampler,
                            .logits = logits,
                            .limit = sampler->vocab,
                            .temperature = sampling->temperature,
                            .top = logits[best],
                            .floor = INFINITY};
    const bool has_top_k = sampling->top_k > 0 && sampling->top_k < sampler->vocab;
    if (has_top_k) {
        prefix.limit = prefix.count = select_top(sampler, logits, sampling->top_k);
        total = 0.0;
        for (size_t i = 0; i < prefix.count; i++)
            total += (double)sampler->weights[id_of(sampler->candidates[i])];
    }
    if (isnan(total)) /* some logits are no numbers: there is no distribution to draw from */
        return best;
    size_t kept = prefix.limit;
    if (sampling->top_p < 1.0f || sampling->min_p > 0.0f)
        kept = truncate(&prefix, sampling, total, &total);
    return walk(&prefix, kept, sampler_random(sampling, position, 0) * total);
}

static bool is_in(const uint32_t *mask, size_t id)
{
    return mask[id / 32] >> id % 32 & 1;
}

static uint32_t bits_at(const struct sampler *sampler, const uint32_t *mask, size_t begin)
{
    const size_t left = sampler->vocab - begin;
    return left < 32 ? mask[begin / 32] & ((UINT32_C(1) << left) - 1) : mask[begin / 32];
}

/* How many ids are in (no more than two are counted), and the first of them. */
static size_t count_in(const struct sampler *sampler, const uint32_t *mask, uint32_t *first)
{
    size_t count = 0;
    for (size_t begin = 0; begin < sampler->vocab && count < 2; begin += 32) {
        const uint32_t bits = bits_at(sampler, mask, begin);
        if (bits != 0 && count == 0)
            *first = (uint32_t)(begin + (size_t)__builtin_ctz(bits));
        count += (size_t)__builtin_popcount(bits);
    }
    return count;
}

/* Fills `masked`. Most words of a mask have all of their ids or none. */
static void apply(struct sampler *sampler, const float *logits, const uint32_t *mask)
{
    for (size_t begin = 0; begin < sampler->vocab; begin += 32) {
        uint32_t bits = bits_at(sampler, mask, begin);
        if (bits == UINT32_MAX) {
            memcpy(sampler->masked + begin, logits + begin, 32 * sizeof *logits);
            continue;
        }
        for (size_t id = begin; id < MIN_OF(begin + 32, sampler->vocab); id++)
            sampler->masked[id] = -INFINITY;
        for (; bits != 0; bits &= bits - 1) {
            const size_t id = begin + (size_t)__builtin_ctz(bits);
            sampler->masked[id] = logits[id];
        }
    }
}

uint32_t sampler_draw_masked(struct sampler *sampler, const struct backend *backend, const float *logits,
                             const uint32_t *mask, const struct plan_sampling *sampling, uint32_t position)
{
    if (mask == NULL)
        return sampler_draw(sampler, backend, logits, sampling, position);
    uint32_t first = 0;
    const size_t count = count_in(sampler, mask, &first);
    CHECK(count > 0);
    if (count == 1)
        return first;
    apply(sampler, logits, mask);
    const uint32_t id = sampler_draw(sampler, backend, sampler->masked, sampling, position);
    return is_in(mask, id) ? id : first; /* no number among what is in */
}

static void adjust(struct sampler *sampler, const struct plan_row *row)
{
    for (uint32_t i = 0; i < row->adjusts_count; i++) {
        const struct plan_adjust *entry = &row->adjusts[i];
        if (entry->id >= sampler->vocab)
            continue;
        float *logit = &sampler->masked[entry->id];
        const float biased = *logit + entry->bias;
        *logit = (biased > 0.0f ? biased / entry->repetition : biased * entry->repetition) - entry->less;
    }
}

uint32_t sampler_draw_row(struct sampler *sampler, const struct backend *backend, const float *logits,
                          const struct plan_row *row)
{
    const uint32_t position = row->position + row->count;
    uint32_t first = 0;
    if (row->adjusts_count == 0)
        return sampler_draw_masked(sampler, backend, logits, row->mask, &row->sampling, position);
    if (row->mask != NULL && count_in(sampler, row->mask, &first) == 1)
        return first;
    if (row->mask != NULL)
        apply(sampler, logits, row->mask);
    else
        memcpy(sampler->masked, logits, sampler->vocab * sizeof *logits);
    adjust(sampler, row);
    const uint32_t id = sampler_draw(sampler, backend, sampler->masked, &row->sampling, position);
    return row->mask == NULL || is_in(row->mask, id) ? id : first;
}

void sampler_score(struct sampler *sampler, const struct backend *backend, const float *logits,
                   const struct plan_row *row, uint32_t id, struct plan_scores *out)
{
    if (row->mask != NULL) {
        apply(sampler, logits, row->mask);
        logits = sampler->masked;
    }
    const float best = logits[backend->argmax(logits, sampler->vocab)];
    const double total = backend->softmax_weights(logits, sampler->vocab, best, 1.0f, sampler->weights);
    const size_t top = select_top(sampler, logits, row->scores - 1);
    out->count = 1 + (uint32_t)top;
    out->ids[0] = id;
    for (size_t i = 0; i < top; i++)
        out->ids[1 + i] = id_of(sampler->candidates[i]);
    for (uint32_t i = 0; i < out->count; i++)
        out->logprobs[i] = (float)((double)logits[out->ids[i]] - (double)best - log(total));
}
