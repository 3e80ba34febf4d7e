/* cuda/kernels_sample: draws the token that sampler.h draws, so that a row's logits can stay on the device. One thread
 * block has one row.
 *
 * The host sorts the candidates and adds their weights one after the other, in doubles. Nothing is sorted here. Each
 * cut (top_k, top_p, the draw itself) is a radix select: a histogram over the next 11 bits of the keys shows in which
 * bin the running sum passes the target. Weights are added in fixed point, so the order of the threads doesn't matter.
 *
 * These sums differ from the host's only by its rounding, which has a bound (slack_of). A target that is further than
 * that from both ends of a candidate's interval selects the same candidate on both sides. Otherwise the row is left to
 * the host: at most about vocab² / 2^49 of random draws, or 1 in 30,000 for 128,000 tokens. So is a row that
 * sampler_can_draw refuses, untouched: the host ends its stream. */
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/cuda/numbers.h"

enum {
    THREADS = 512,
    GROUPS = THREADS / 32,
    LOADS = 8,   /* that a thread has in flight */
    CHUNK = 256, /* logits whose weights softmax_weights adds as floats */
    LANES = 16,
    DIGIT_BITS = 11,
    BINS = 1 << DIGIT_BITS,
    OWN_BINS = BINS / THREADS,
    ID_BITS = 23,
    KEY_BITS = 32 + ID_BITS
};

#define NO_KEY UINT64_MAX

struct sample_shared {
    uint32_t low[BINS], high[BINS]; /* a bin's sum: only atomics of 32 bits are native in shared memory */
    uint32_t member[BINS];          /* the largest id in the bin */
    uint64_t own[THREADS], group[GROUPS];
    double totals[THREADS / LANES];
};

/* A row's distribution, as far as it has been cut. */
struct row {
    float *logits;
    unsigned vocab;
    float top, factor, min_p;
    float unit;   /* weight 1 in fixed point: a power of two */
    uint64_t end; /* candidates are the keys below it */
};

/* ── keys and weights ────────────────────────────────────────────────────────────────────────────────────────── */

/* Ascending keys are (logit descending, id ascending). */
DEVICE uint64_t key_of(float logit, unsigned id)
{
    const uint32_t bits = float_bits(logit + 0.0f); /* −0 becomes 0 */
    return (uint64_t)(bits & 0x80000000u ? bits : bits ^ 0x7fffffffu) << ID_BITS | id;
}

DEVICE unsigned id_of(uint64_t key)
{
    return (unsigned)key & ((1u << ID_BITS) - 1);
}

DEVICE float weight_of(const struct row *row, float logit)
{
    const float x = (logit - row->top) * row->factor;
    return x == x ? exp_of(x) : x;
}

DEVICE uint64_t mass_of(const struct row *row, float logit)
{
    return (uint64_t)(weight_of(row, logit) * row->unit);
}

/* The sum of all weights, with softmax_weights' floats. */
DEVICE double softmax_total(const struct row *row, struct sample_shared *shared)
{
    const unsigned thread = thread_index();
    double total = 0.0;
    for (unsigned first = 0; first < row->vocab; first += THREADS / LANES * CHUNK) {
        float sum = 0.0f;
        UNROLL
        for (unsigned i = 0; i < CHUNK; i += LANES) {
            const unsigned id = first + thread / LANES * CHUNK + i + thread % LANES;
            sum = sum + (id < row->vocab ? weight_of(row, row->logits[id]) : 0.0f);
        }
        UNROLL
        for (unsigned distance = LANES / 2; distance > 0; distance /= 2)
            sum = sum + warp_xor_float(sum, distance);
        total += (double)sum;
    }
    if (thread % LANES == 0)
        shared->totals[thread / LANES] = total;
    meet();
    total = 0.0;
    for (unsigned i = 0; i < THREADS / LANES; i++)
        total += shared->totals[i];
    return total;
}

/* ── passes over the candidates ──────────────────────────────────────────────────────────────────────────────── */

/* The sum, or the smallest, of all threads' values. `own` and `group` keep the parts until the next call. */
DEVICE uint64_t fold(const bool is_sum, uint64_t value, struct sample_shared *shared)
{
    const unsigned thread = thread_index();
    meet();
    shared->own[thread] = value;
    meet();
    if (thread % 32 == 0) {
        for (unsigned i = thread + 1; i < thread + 32; i++)
            value = is_sum ? value + shared->own[i] : least(value, shared->own[i]);
        shared->group[thread / 32] = value;
    }
    meet();
    value = shared->group[0];
    for (unsigned i = 1; i < GROUPS; i++)
        value = is_sum ? value + shared->group[i] : least(value, shared->group[i]);
    return value;
}

/* The logits of ids first, first + THREADS …; NaN beyond the row, which no pass looks at. */
DEVICE void load_logits(const struct row *row, unsigned first, float logits[LOADS])
{
    UNROLL
    for (unsigned i = 0; i < LOADS; i++)
        logits[i] = first + i * THREADS < row->vocab ? row->logits[first + i * THREADS] : NAN;
}

enum question {
    FIRST_KEY,       /* NO_KEY: there is no number */
    FIRST_TOO_LIGHT, /* the first key whose weight is below min_p, or NO_KEY */
    MASS
};

DEVICE uint64_t ask(const enum question question, const struct row *row, struct sample_shared *shared)
{
    uint64_t answer = question == MASS ? 0 : NO_KEY;
    for (unsigned first = thread_index(); first < row->vocab; first += LOADS * THREADS) {
        float logits[LOADS];
        load_logits(row, first, logits);
        UNROLL
        for (unsigned i = 0; i < LOADS; i++) {
            const uint64_t key = key_of(logits[i], first + i * THREADS);
            if (logits[i] != logits[i] || key >= row->end)
                continue;
            if (question == MASS)
                answer += mass_of(row, logits[i]);
            else if (question == FIRST_KEY || weight_of(row, logits[i]) < row->min_p)
                answer = least(answer, key);
        }
    }
    return fold(question == MASS, answer, shared);
}

/* ── radix select ────────────────────────────────────────────────────────────────────────────────────────────── */

/* A candidate, and the running sum before and after it. */
struct found {
    uint64_t key, before, after;
};

DEVICE uint64_t bin_sum(const struct sample_shared *shared, unsigned bin)
{
    return (uint64_t)shared->high[bin] << 32 | shared->low[bin];
}

/* The histogram of the digit at `shift`, over the candidates whose higher digits are `prefix`. */
DEVICE void fill_bins(const bool by_mass, const struct row *row, uint64_t prefix, unsigned shift,
                      struct sample_shared *shared)
{
    meet();
    for (unsigned bin = thread_index(); bin < BINS; bin += THREADS)
        shared->low[bin] = shared->high[bin] = shared->member[bin] = 0;
    meet();
    for (unsigned first = thread_index(); first < row->vocab; first += LOADS * THREADS) {
        float logits[LOADS];
        load_logits(row, first, logits);
        UNROLL
        for (unsigned i = 0; i < LOADS; i++) {
            const uint64_t key = key_of(logits[i], first + i * THREADS);
            if (logits[i] != logits[i] || key >= row->end || key >> shift >> DIGIT_BITS != prefix)
                continue;
            const unsigned bin = (unsigned)(key >> shift) % BINS;
            const uint64_t size = by_mass ? mass_of(row, logits[i]) : 1;
            const uint64_t carried = size + atomic_add(&shared->low[bin], (uint32_t)size);
            if (carried >> 32 != 0)
                (void)atomic_add(&shared->high[bin], (uint32_t)(carried >> 32));
            atomic_max(&shared->member[bin], id_of(key));
        }
    }
    meet();
}

/* The bin in which the running sum, from *before on, exceeds the target; BINS: in none. Moves *before up to it. */
DEVICE unsigned find_bin(uint64_t target, uint64_t *before, struct sample_shared *shared)
{
    uint64_t own = 0;
    for (unsigned i = 0; i < OWN_BINS; i++)
        own += bin_sum(shared, thread_index() * OWN_BINS + i);
    if (*before + fold(true, own, shared) <= target)
        return BINS;
    unsigned at = 0;
    while (*before + shared->group[at] <= target)
        *before += shared->group[at++];
    for (at *= 32; *before + shared->own[at] <= target; at++)
        *before += shared->own[at];
    for (at *= OWN_BINS; *before + bin_sum(shared, at) <= target; at++)
        *before += bin_sum(shared, at);
    return at;
}

/* The first candidate with which the running mass, or count, exceeds the target; NO_KEY: none. It ends as soon as one
 * member makes up the whole bin, at the last digit at the latest. */
DEVICE struct found select_key(const bool by_mass, const struct row *row, uint64_t target, struct sample_shared *shared)
{
    struct found found = {NO_KEY, 0, 0};
    uint64_t prefix = 0;
    for (unsigned shift = KEY_BITS - DIGIT_BITS; shift < KEY_BITS; shift -= DIGIT_BITS) {
        fill_bins(by_mass, row, prefix, shift, shared);
        const unsigned bin = find_bin(target, &found.before, shared);
        if (bin == BINS)
            break;
        const unsigned id = shared->member[bin];
        if (bin_sum(shared, bin) == (by_mass ? mass_of(row, row->logits[id]) : 1)) {
            found.key = key_of(row->logits[id], id);
            found.after = found.before + bin_sum(shared, bin);
            break;
        }
        prefix = prefix << DIGIT_BITS | bin;
    }
    return found;
}

/* ── a draw ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* How far the host's `running sum − target` can be from ours, when no sum exceeds `total`. Each of its additions rounds
 * by 2^−53 of that at most, in the running sum and again in the total that the target is a share of; each of our
 * weights is truncated by less than one, in both. The rest covers the few products and conversions. */
DEVICE uint64_t slack_of(const struct row *row, double total)
{
    return (row->vocab + 4) * ((uint64_t)(total * 0x1p-51) + 3);
}

/* select_key by mass, but NO_KEY unless the host is sure to find the same. */
DEVICE struct found select_surely(const struct row *row, uint64_t target, uint64_t slack, struct sample_shared *shared)
{
    struct found found = select_key(true, row, target, shared);
    if (found.after <= target + slack || (found.before > 0 && found.before + slack >= target))
        found.key = NO_KEY;
    return found;
}

/* Temperature → top_k → top_p → min_p, then the draw. The last two cuts commute once top_p's target is fixed. */
DEVICE uint32_t draw_weighted(struct row *row, const struct kernels_draw *draw, uint64_t first_key,
                              struct sample_shared *shared)
{
    double total = softmax_total(row, shared);
    if (total != total)
        return KERNELS_UNDRAWN;
    row->unit = bits_float((2 * 127 + 61 - (float_bits((float)total) >> 23)) << 23); /* the total is 2^61 to 2^62 */
    total *= (double)row->unit;
    if (draw->top_k > 0 && draw->top_k < row->vocab) {
        row->end = select_key(false, row, draw->top_k, shared).key;
        total = (double)ask(MASS, row, shared);
    }
    const uint64_t slack = slack_of(row, total);
    const uint64_t nucleus = draw->top_p > 0.0f && draw->top_p < 1.0f ? (uint64_t)((double)draw->top_p * total) : 0;
    if (draw->min_p > 0.0f) {
        const uint64_t key = ask(FIRST_TOO_LIGHT, row, shared);
        row->end = least(row->end, key == first_key ? key + 1 : key); /* the first always stays */
    }
    if (draw->min_p > 0.0f || draw->top_p < 1.0f)
        total = (double)ask(MASS, row, shared);
    if (draw->top_p < 1.0f && (double)nucleus <= total + (double)slack) {
        const struct found last = select_surely(row, nucleus, slack, shared);
        if (last.key == NO_KEY)
            return KERNELS_UNDRAWN;
        row->end = last.key + 1;
        total = (double)last.after;
    }
    const uint64_t key = select_surely(row, (uint64_t)(draw->random * total), slack, shared).key;
    return key == NO_KEY ? KERNELS_UNDRAWN : id_of(key);
}

DEVICE uint32_t draw_token(struct row *row, const struct kernels_draw *draw, struct sample_shared *shared)
{
    const uint64_t first_key = ask(FIRST_KEY, row, shared);
    const unsigned best = first_key == NO_KEY ? 0 : id_of(first_key);
    row->top = row->logits[best];
    row->factor = draw->temperature > 0.0f ? 1.0f / draw->temperature : INFINITY;
    row->min_p = draw->min_p;
    if (row->factor == INFINITY || draw->top_k == 1 || !(fabsf(row->top) < INFINITY))
        return best;
    return draw_weighted(row, draw, first_key, shared);
}

/* sampler_can_draw. */
DEVICE bool can_draw(const struct row *row, struct sample_shared *shared)
{
    unsigned below = 0, above = 0;
    for (unsigned id = thread_index(); id < row->vocab; id += THREADS) {
        below += row->logits[id] < INFINITY;
        above += row->logits[id] > -INFINITY;
    }
    const uint64_t both = fold(true, (uint64_t)above << 32 | below, shared);
    return (uint32_t)both == row->vocab && both >> 32 > 0;
}

/* backend.h's softcap. */
DEVICE void cap_logits(const struct row *row, float cap)
{
    const float slope = -2.0f / cap;
    for (unsigned id = thread_index(); id < row->vocab; id += THREADS) {
        const float z = row->logits[id] * slope;
        row->logits[id] = 2.0f * cap / (1.0f + exp_of(z < 88.0f ? z : 88.0f)) - cap;
    }
    meet();
}

/* Applies the adjustments, or takes them back. */
DEVICE void adjust_logits(const bool back, const struct row *row, struct kernels_adjust *adjusts, unsigned count)
{
    if (count == 0)
        return;
    meet();
    for (unsigned i = thread_index(); i < count; i += THREADS) {
        struct kernels_adjust *entry = &adjusts[i];
        if (entry->id >= row->vocab)
            continue;
        float *logit = &row->logits[entry->id];
        if (back) {
            *logit = entry->saved;
            continue;
        }
        entry->saved = *logit;
        const float biased = *logit + entry->bias;
        *logit = (biased > 0.0f ? biased / entry->repetition : biased * entry->repetition) - entry->less;
    }
    meet();
}

KERNEL(sample_kernel, kernels_sampling, THREADS, 2)
{
    SHARED(sample_shared, shared);
    const struct kernels_draw *draw = &p->draws[block_x()];
    struct row row;
    memset(&row, 0, sizeof row);
    row.logits = p->logits.data + (size_t)block_x() * (unsigned)p->logits.stride; /* 64 bits would spill */
    row.vocab = (unsigned)p->vocab;
    row.end = NO_KEY;
    uint32_t id = KERNELS_UNDRAWN;
    const bool is_finite = can_draw(&row, shared);
    if (is_finite && p->cap != 0.0f)
        cap_logits(&row, p->cap);
    if (is_finite && !draw->is_skipped && row.vocab <= 1u << ID_BITS) {
        adjust_logits(false, &row, p->adjusts + draw->adjusts_first, draw->adjusts_count);
        id = draw_token(&row, draw, shared);
        adjust_logits(true, &row, p->adjusts + draw->adjusts_first, draw->adjusts_count);
    }
    if (thread_index() == 0)
        p->ids[block_x()] = id;
}

void kernels_sample(cudaStream_t stream, const struct kernels_sampling *sampling)
{
    struct kernels_sampling p = *sampling;
    LAUNCH(sample_kernel, p.rows, 1, 1, THREADS, sizeof(struct sample_shared), &p, stream);
}
