/* speed_test: see speed_test.h. Errors are those of natural logarithms, so 0.1 is about 10 %. */
#include "sched/release/speed_test.h"

#include <math.h>
#include <string.h>

#define WARM_UP_S      5.0 /* of a replica's first work, which has pauses for compilations */
#define BLOCK_S        1.0
#define MEMORY_BLOCKS  120.0
#define LEAST_BLOCKS   20.0
#define SETTLED_BLOCKS 70.0
#define NOISE_LEAST    0.02 /* of a block's time */
#define RIDGE          1e-9
#define SIGMAS         3.0
#define HOSTS_DIFFER   0.05
#define ERROR_MOST     0.15

enum { TIME = RATING_TERMS };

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
    double now[SPEED_COLUMNS] = {[TIME] = seconds};
    struct speed_sums block = {.blocks = 1};
    bool goes_on = watch->last[TIME] >= WARM_UP_S;
    memcpy(now, work->of, sizeof(work->of));
    for (size_t i = 0; i < SPEED_COLUMNS; i++) {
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
    for (size_t i = 0; i < SPEED_COLUMNS; i++) {
        for (size_t j = 0; j < SPEED_COLUMNS; j++) {
            block.products[i][j] = block.totals[i] * block.totals[j] / block.totals[TIME];
        }
    }
    add_scaled(&watch->sums, 1 - 1 / MEMORY_BLOCKS, &block);
}

/* Solves the normal equations for `right`, by Gauss-Jordan elimination. A term that the work lacks gets a huge variance. */
static void solve(const struct speed_sums *sums, const double right[RATING_TERMS], double out[RATING_TERMS])
{
    double rows[RATING_TERMS][SPEED_COLUMNS];
    for (size_t i = 0; i < RATING_TERMS; i++) {
        memcpy(rows[i], sums->products[i], sizeof(rows[i]));
        rows[i][i] += RIDGE * fmax(rows[i][i], 1);
        rows[i][TIME] = right[i];
    }
    for (size_t pivot = 0; pivot < RATING_TERMS; pivot++) {
        for (size_t i = 0; i < RATING_TERMS; i++) {
            const double factor = i != pivot ? rows[i][pivot] / rows[pivot][pivot] : 0;
            for (size_t j = 0; j < SPEED_COLUMNS; j++) {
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

struct fit {
    double prices_s[RATING_TERMS];
    double variance; /* of a second's time */
};

static struct fit fit_of(const struct speed_sums *sums)
{
    struct fit fit;
    solve(sums, sums->products[TIME], fit.prices_s);
    const double unexplained = sums->products[TIME][TIME] - dot(fit.prices_s, sums->products[TIME]);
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
    solve(other, doer->totals, leverage);
    const double priced_s = dot(fit.prices_s, doer->totals);
    const double variance = fit.variance * fabs(dot(leverage, doer->totals)) / (priced_s * priced_s) +
                            fit_of(doer).variance / doer->totals[TIME];
    const bool is_sound = priced_s > 0 && isfinite(priced_s) && isfinite(variance);
    return is_sound ? (struct estimate){log(priced_s / doer->totals[TIME]), sqrt(variance)}
                    : (struct estimate){0, INFINITY};
}

struct speed_finding speed_test_find(const struct speed_sums sums[SIDE_COUNT], double gpus)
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
    return (struct speed_finding){gpus * exp(sum / count), gpus * exp(low), gpus * exp(high), blocks >= SETTLED_BLOCKS};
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
