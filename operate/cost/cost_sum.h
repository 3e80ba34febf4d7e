/* operate/cost/cost_sum: adds up what was used, row by row as it comes, by what somebody wants to see it by.
 *
 * Keeps the sums alone, COST_ROWS_MAX at most. Pure. */
#ifndef SHOAL_OPERATE_COST_COST_SUM_H
#define SHOAL_OPERATE_COST_COST_SUM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/map.h"
#include "base/status.h"
#include "operate/cost/cost_prices.h"
#include "proto/proto.h"

enum { COST_ROWS_MAX = 250000 };

/* What --by may name. Times are in UTC; the finest comes first. By node, rows are those of nodes: what each did for which
 * model, and how long it stood idle, which is the row without a model. */
enum cost_column {
    COST_HOUR,
    COST_DAY,
    COST_MONTH,
    COST_TENANT,
    COST_KEY,
    COST_NODE,
    COST_MODEL,
    COST_ALIAS,
    COST_COLUMNS
};

struct cost_by {
    enum cost_column columns[COST_COLUMNS];
    size_t count;
};

struct cost_numbers {
    uint64_t requests, input_tokens, cached_tokens, output_tokens, pinned_token_hours;
    uint64_t amount;      /* in 10⁻¹⁰ of the currency's unit */
    uint64_t node_us;     /* of nodes' time */
    uint64_t idle_amount; /* of a node's amount, what paid for no work */
};

struct cost_row {
    uint64_t begin_s;                 /* of its hour, day or month; 0 where it is by none */
    struct bytes names[COST_COLUMNS]; /* tenant, key's id, node and model; empty where it is by none */
    const struct cost_price *price;   /* at which all of it was billed; NULL: not known */
    struct cost_numbers sum;
};

struct cost_sum {
    struct cost_by by;
    const struct cost_prices *prices; /* the caller's, if rows are also by price */
    struct map rows;
    struct arena arena;
};

const char *cost_column_name(enum cost_column column);
/* "tenant,model": in any order, each once. By node is also by model, and neither by tenant nor by key. */
MUST_CHECK enum status cost_by_read(const char *text, struct cost_by *out, struct error *error);
bool cost_by_has(const struct cost_by *by, enum cost_column column);
/* The finest time that it has; COST_TENANT: none. */
enum cost_column cost_by_time(const struct cost_by *by);
/* Where the hour, day or month begins that this second is in, or the one after it. */
uint64_t cost_begin(enum cost_column time, uint64_t seconds);
uint64_t cost_next(enum cost_column time, uint64_t seconds);

void cost_sum_init(struct cost_sum *sum, const struct cost_by *by);
void cost_sum_free(struct cost_sum *sum);
/* LIMIT: there are too many rows, or a sum is too large for its 64 bits. */
MUST_CHECK enum status cost_sum_add(struct cost_sum *sum, const struct proto_usage_row *row, struct error *error);
MUST_CHECK enum status cost_numbers_add(struct cost_numbers *to, const struct cost_numbers *more, struct error *error);
/* By time, then by names as --by has them: mem_free. They live until the sum is freed. */
const struct cost_row **cost_sum_sorted(const struct cost_sum *sum, size_t *count);

#endif
