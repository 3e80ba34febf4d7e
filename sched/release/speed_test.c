/* speed_test: see speed_test.h. Errors are those of natural logarithms, so 0.1 is about 10 %. */
#include "sched/release/speed_test.h"

#include <math.h>
#include <string.h>

#define WARM_UP_S        5.0 /* of a replica's first work, which has pauses for compilations */
#define BLOCK_S          1.0
#define MEMORY_BLOCKS    120.0
#define LEAST_BLOCKS     20.0
#define SETTLED_BLOCKS   70.0
#define NOISE_LEAST      0.02 /* of a block's time */
#define RIDGE            1e-9
#define SIGMAS           3.0
#define HOSTS_DIFFER     0.05
#define ERROR_MOST       0.15
#define LEAST_REQUESTS   50.0 /* on each side */
#define SETTLED_REQUESTS 400.0
#define UNKNOWN_CHEAPER  1.5 /* the bounds of a token's cost that the work does not tell */
#define UNKNOWN_DEARER   10.0
#define TOKEN_SIGMAS     2.5

enum { TIME = RATING_TERMS, BATCH_TOKENS, BATCH_KV };

/* Columns of the sums. */
static const size_t terms[RATING_TERMS] = {RATING_STEPS, RATING_PREFILL_TOKENS, RATING_PREFILL_KV, RATING_DECODE_TOKENS,
                                           RATING_DECODE_KV};
static const size_t instruments[RATING_TERMS] = {TIME, RATING_PREFILL_TOKENS, RATING_PREFILL_KV, BATCH_TOKENS,
                                                 BATCH_KV};

static void add_scaled(struct speed_sums *sum, double kept, const struct speed_sums *more)
{
    sum->blocks = kept * sum->blocks + more->blocks;
    for (size_t i = 0; i < SPEED_COLUMNS; i++) {
        sum->totals[i] = kept * sum->totals[i] + more->totals[i];
        for (size_t j = 0; j < SPEED_COLUMNS; j++) {
            sum->products[i][j] = kept * sum->products[i][j] + more->products[i][j];
        }
    }
}

void speed_sums_add(struct speed_sums *sum, const struct speed_sums *more)
{
    add_scaled(sum, 1, more);
}

void speed_watch_see(struct speed_watch *watch, const struct rating_work *work, double seconds)
{
    double now[TIME + 1] = {[TIME] = seconds};
    struct speed_sums block = {.blocks = 1};
    bool goes_on = watch->last[TIME] >= WARM_UP_S;
    memcpy(now, work->of, sizeof(work->of));
    for (size_t i = 0; i <= TIME; i++) {
        block.totals[i] = now[i] - watch->last[i];
        goes_on &= block.totals[i] >= 0;
    }
    if (goes_on && block.totals[TIME] < BLOCK_S) {
        return;
    }
    memcpy(watch->last, now, sizeof(now));
    if (!goes_on) {
        return;
    }
    const double batch = block.totals[RATING_DECODE_TOKENS] / fmax(block.totals[RATING_STEPS], 1);
    const double batch_kv = block.totals[RATING_DECODE_KV] / fmax(block.totals[RATING_STEPS], 1);
    block.totals[BATCH_TOKENS] = (watch->batch + batch) / 2 * block.totals[TIME];
    block.totals[BATCH_KV] = (watch->batch_kv + batch_kv) / 2 * block.totals[TIME];
    watch->batch = batch;
    watch->batch_kv = batch_kv;
    for (size_t i = 0; i < SPEED_COLUMNS; i++) {
        for (size_t j = 0; j < SPEED_COLUMNS; j++) {
            block.products[i][j] = block.totals[i] * block.totals[j] / block.totals[TIME];
        }
    }
    add_scaled(&watch->sums, 1 - 1 / MEMORY_BLOCKS, &block);
}

/* Solves the equations of these columns of the products for `right`, by Gauss-Jordan elimination. A term that the work lacks gets a huge
 * variance. */
static void solve(const struct speed_sums *sums, const size_t *down, const size_t *across,
                  const double right[RATING_TERMS], double out[RATING_TERMS])
{
    double rows[RATING_TERMS][TIME + 1];
    for (size_t i = 0; i < RATING_TERMS; i++) {
        for (size_t j = 0; j < RATING_TERMS; j++) {
            rows[i][j] = sums->products[down[i]][across[j]];
        }
        rows[i][i] += RIDGE * fmax(rows[i][i], 1);
        rows[i][TIME] = right[i];
    }
    for (size_t pivot = 0; pivot < RATING_TERMS; pivot++) {
        for (size_t i = 0; i < RATING_TERMS; i++) {
            const double factor = i != pivot ? rows[i][pivot] / rows[pivot][pivot] : 0;
            for (size_t j = 0; j <= TIME; j++) {
                rows[i][j] -= factor * rows[pivot][j];
            }
        }
    }
    for (size_t i = 0; i < RATING_TERMS; i++) {
        out[i] = rows[i][TIME] / rows[i][i];
    }
}

static double dot(const double *left, const double *right)
{
    double sum = 0;
    for (size_t i = 0; i < RATING_TERMS; i++) {
        sum += left[i] * right[i];
    }
    return sum;
}

/* The sum over the blocks of the square of these columns, weighed so. */
static double sum_squares(const struct speed_sums *sums, const size_t *columns, const double weights[RATING_TERMS])
{
    double sum = 0;
    for (size_t i = 0; i < RATING_TERMS; i++) {
        for (size_t j = 0; j < RATING_TERMS; j++) {
            sum += weights[i] * weights[j] * sums->products[columns[i]][columns[j]];
        }
    }
    return sum;
}

struct fit {
    double prices_s[RATING_TERMS];
    double variance; /* of a second's time */
};

static struct fit fit_of(const struct speed_sums *sums)
{
    struct fit fit;
    double times[RATING_TERMS];
    for (size_t i = 0; i < RATING_TERMS; i++) {
        times[i] = sums->products[TIME][instruments[i]];
    }
    solve(sums, instruments, terms, times, fit.prices_s);
    const double unexplained = sums->products[TIME][TIME] - 2 * dot(fit.prices_s, sums->products[TIME]) +
                               sum_squares(sums, terms, fit.prices_s);
    fit.variance = fmax(unexplained / (sums->blocks - RATING_TERMS), NOISE_LEAST * NOISE_LEAST);
    return fit;
}

struct estimate {
    double log, error;
};

/* The work of `doer` at the prices of `other`, over the time that it took. */
static struct estimate reprice(const struct speed_sums *doer, const struct speed_sums *other)
{
    const struct fit fit = fit_of(other);
    double leverage[RATING_TERMS];
    solve(other, terms, instruments, doer->totals, leverage);
    const double priced_s = dot(fit.prices_s, doer->totals);
    const double variance = fit.variance * fabs(sum_squares(other, instruments, leverage)) / (priced_s * priced_s) +
                            fit_of(doer).variance / doer->totals[TIME];
    const bool is_sound = priced_s > 0 && isfinite(priced_s) && isfinite(variance);
    return is_sound ? (struct estimate){log(priced_s / doer->totals[TIME]), sqrt(variance)}
                    : (struct estimate){0, INFINITY};
}

static struct speed_finding compare_speeds(const struct speed_sums sums[SIDE_COUNT], double gpus)
{
    const double blocks = fmin(sums[SIDE_OTHERS].blocks, sums[SIDE_CANDIDATE].blocks);
    if (blocks < LEAST_BLOCKS) {
        return (struct speed_finding){0};
    }
    struct estimate both[] = {reprice(&sums[SIDE_OTHERS], &sums[SIDE_CANDIDATE]),
                              reprice(&sums[SIDE_CANDIDATE], &sums[SIDE_OTHERS])};
    both[1].log = -both[1].log;
    const double error_most = fmin(fmax(2 * fmin(both[0].error, both[1].error), NOISE_LEAST), ERROR_MOST);
    double sum = 0;
    double count = 0;
    double low = INFINITY;
    double high = -INFINITY;
    for (const struct estimate *it = both; it < both + 2; it++) {
        if (it->error <= error_most) {
            sum += it->log;
            count++;
            low = fmin(low, it->log - SIGMAS * it->error - HOSTS_DIFFER);
            high = fmax(high, it->log + SIGMAS * it->error + HOSTS_DIFFER);
        }
    }
    if (count < 1) {
        return (struct speed_finding){0};
    }
    const double cost = gpus * exp(sum / count);
    return (struct speed_finding){cost, gpus * exp(low), gpus * exp(high), blocks >= SETTLED_BLOCKS, cost, 1, 1};
}

/* ---- the tokens of a request */

void speed_tokens_add(struct speed_tokens *tokens, uint64_t chat, uint64_t requests, uint64_t computed,
                      uint64_t written)
{
    struct speed_group *group = &tokens->groups[chat % SPEED_GROUPS];
    group->requests += (double)requests;
    group->computed += (double)computed;
    group->written += (double)written;
}

/* Of the old version's time. The price is fitted to both sides, since one with a good cache computes too little to show it. */
static double share_of_prompts(const struct speed_sums sums[SIDE_COUNT])
{
    const double *old = sums[SIDE_OTHERS].totals;
    struct speed_sums both = sums[SIDE_OTHERS];
    speed_sums_add(&both, &sums[SIDE_CANDIDATE]);
    const struct fit fit = fit_of(&both);
    const double prompts_s = fit.prices_s[RATING_PREFILL_TOKENS] * old[RATING_PREFILL_TOKENS] +
                             fit.prices_s[RATING_PREFILL_KV] * old[RATING_PREFILL_KV];
    return old[RATING_DECODE_TOKENS] > 0 ? fmin(fmax(prompts_s / dot(fit.prices_s, old), 0), 1) : 1;
}

/* It has the tokens of one request, and the number of all. */
static struct speed_group mean_of(const struct speed_tokens *tokens)
{
    struct speed_group all = {0};
    for (const struct speed_group *it = tokens->groups; it < tokens->groups + SPEED_GROUPS; it++) {
        all = (struct speed_group){all.requests + it->requests, all.computed + it->computed, all.written + it->written};
    }
    const double requests = fmax(all.requests, 1);
    return (struct speed_group){all.requests, fmax(all.computed / requests, 1), fmax(all.written / requests, 1)};
}

/* Of two that are independent. */
static double add_errors(double one, double other)
{
    return sqrt(one * one + other * other);
}

/* What a request of one side costs at these prices of a token. */
static struct estimate price_request(const struct speed_tokens *tokens, struct speed_group price)
{
    const struct speed_group mean = mean_of(tokens);
    const double each = price.computed * mean.computed + price.written * mean.written;
    double squares = 0;
    double groups = 0;
    for (const struct speed_group *it = tokens->groups; it < tokens->groups + SPEED_GROUPS; it++) {
        squares += pow(price.computed * it->computed + price.written * it->written - each * it->requests, 2);
        groups += it->requests > 0;
    }
    /* The divisor makes up for how little a few groups say about their spread. */
    return (struct estimate){log(each),
                             groups > 2 ? sqrt(squares * groups / (groups - 2)) / (each * mean.requests) : 1};
}

struct speed_finding speed_test_find(const struct speed_sums sums[SIDE_COUNT], const struct speed_tokens *tokens,
                                     double gpus)
{
    struct speed_finding speed = compare_speeds(sums, gpus);
    if (tokens == NULL || fmin(sums[SIDE_OTHERS].blocks, sums[SIDE_CANDIDATE].blocks) < LEAST_BLOCKS) {
        return speed;
    }
    /* If each side's requests are all alike, and unlike the other's, no price can be told apart. Far more tokens still decide. */
    if (speed.cost <= 0) {
        speed = (struct speed_finding){.cost = gpus, .low = gpus / UNKNOWN_CHEAPER, .high = gpus * UNKNOWN_DEARER};
    }
    const struct speed_group old = mean_of(&tokens[SIDE_OTHERS]);
    const struct speed_group new = mean_of(&tokens[SIDE_CANDIDATE]);
    const double requests = fmin(old.requests, new.requests);
    if (requests < LEAST_REQUESTS) {
        return (struct speed_finding){0};
    }
    const double prompts = share_of_prompts(sums);
    const struct speed_group price = {.computed = prompts / old.computed, .written = (1 - prompts) / old.written};
    const struct estimate before = price_request(&tokens[SIDE_OTHERS], price);
    const struct estimate after = price_request(&tokens[SIDE_CANDIDATE], price);
    const double margin = TOKEN_SIGMAS * add_errors(before.error, after.error);
    const double cost = speed.cost * exp(after.log - before.log);
    return (struct speed_finding){.cost = cost,
                                  .low = cost / exp(add_errors(log(speed.cost / speed.low), margin)),
                                  .high = cost * exp(add_errors(log(speed.high / speed.cost), margin)),
                                  .is_settled = speed.is_settled && requests >= SETTLED_REQUESTS,
                                  .token = speed.token,
                                  .computed = new.computed / old.computed,
                                  .written = new.written / old.written};
}

enum sequential_result speed_test_judge(const struct speed_finding *finding, double cost_max)
{
    if (finding->cost <= 0) {
        return SEQUENTIAL_UNDECIDED;
    }
    if (finding->cost <= cost_max) {
        return finding->high <= cost_max || finding->is_settled ? SEQUENTIAL_GOOD : SEQUENTIAL_UNDECIDED;
    }
    const bool is_dearer = finding->is_settled && finding->low > 1;
    return finding->low > cost_max || is_dearer ? SEQUENTIAL_WORSE : SEQUENTIAL_UNDECIDED;
}
