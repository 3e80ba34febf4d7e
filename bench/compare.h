/* bench/compare: whether one run is worse than another, for a gate in CI.
 *
 * Each measure gets the ratio after / before with a 99 % interval (bench/interval). It is worse only if the whole interval
 * is beyond the tolerance, so noise widens the interval and does not fail the gate. A percentile is judged only with five
 * requests above it, and a difference that is too small to measure never counts. Pure. */
#ifndef SHOAL_BENCH_COMPARE_H
#define SHOAL_BENCH_COMPARE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json/json.h"
#include "base/status.h"
#include "bench/summary.h"
#include "bench/units.h"

enum { COMPARE_ROWS_MAX = 3 * SUMMARY_PERCENTILES + 2, COMPARE_TEXT_BYTES = 256 };

/* What is compared of one run. */
struct compare_side {
    char model[COMPARE_TEXT_BYTES], workload[COMPARE_TEXT_BYTES];
    struct summary_part all, blocks[SUMMARY_BLOCKS];
    bool is_client_limited, is_interrupted;
    bool is_search;
    double rate_low, rate_high; /* of a search */
};

enum compare_verdict { COMPARE_SAME, COMPARE_BETTER, COMPARE_UNCLEAR, COMPARE_TOO_FEW, COMPARE_WORSE };

struct compare_row {
    char key[32], name[40]; /* "ttft_ms.p99", "Time to first token, p99" */
    enum unit unit;
    double before, after;
    struct interval ratio;
    enum compare_verdict verdict;
};

struct comparison {
    double tolerance; /* 0.1: a tenth */
    bool is_paired;   /* both had the same requests in each block */
    struct compare_row rows[COMPARE_ROWS_MAX];
    size_t count, verdicts[COMPARE_WORSE + 1];
};

/* From the output of `shoal bench -o json`. INVALID names the member at fault. */
MUST_CHECK enum status compare_read(const struct json *root, struct compare_side *out, struct error *error);
/* Both are searches, or neither is. `are_rounds`: the blocks are the rounds of one alternating run. */
void compare_sides(const struct compare_side *before, const struct compare_side *after, bool are_rounds,
                   double tolerance, struct comparison *out);
const char *compare_verdict_name(enum compare_verdict verdict);

#endif
