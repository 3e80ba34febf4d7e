/* operate/cost/cost_view: what was used and what it costs, as a table, JSON, CSV, or a FOCUS data set.
 *
 * Takes rows as they are added up, one stretch of time after the other, and writes them at once; only a table waits for
 * its end. */
#ifndef SHOAL_OPERATE_COST_COST_VIEW_H
#define SHOAL_OPERATE_COST_COST_VIEW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/json/writer.h"
#include "operate/cost/cost_scaling.h"
#include "operate/cost/cost_sum.h"
#include "operate/csv.h"

enum cost_format { COST_TABLE, COST_JSON, COST_CSV, COST_FOCUS };

/* What keys are called, by their ids. */
struct cost_labels {
    struct map by_id;
    struct arena arena;
};

void cost_labels_read(const struct proto_wanted *wanted, struct cost_labels *out);
void cost_labels_free(struct cost_labels *labels);
/* For a key that is gone, takes the label that its usage has. */
void cost_labels_add(struct cost_labels *labels, struct bytes id, struct bytes label);
/* Empty: it has none. */
struct bytes cost_labels_find(const struct cost_labels *labels, struct bytes id);

/* Where a view goes. A table needs `cells`, and the other formats `text`. */
struct cost_view;
struct cost_sink {
    void *context;
    void (*text)(void *context, struct bytes text);
    void (*cells)(const struct cost_view *view, const char *const *cells); /* the heads first, and the total last */
    void (*end)(const struct cost_view *view, bool is_whole);              /* may be NULL */
};

struct cost_view {
    enum cost_format format;
    struct cost_by by;
    uint64_t since_index;             /* of the coordinators' first answer */
    const struct cost_prices *prices; /* for FOCUS; otherwise NULL */
    struct cost_labels *labels;
    const char *tenant, *key;    /* only its usage; NULL: all */
    struct cost_scaling scaling; /* tables and JSON have it at their end */
    const char *currency;        /* as ISO 4217 has it; FOCUS wants to know */
    uint64_t since_s, until_s;   /* what was asked for */
    uint64_t timeout_ms;         /* of each question */
    bool prices_pins;            /* some model does: tables and CSV have a column for them */
    struct cost_sink sink;
    char missing[481]; /* what could not be read, so that the sums lack it; empty: nothing */
    /* Its own. */
    struct cost_numbers total;
    size_t rows;
    struct csv text;
    struct json_writer json;           /* into `text` */
    size_t decimals;                   /* that the table's amounts need */
    const struct cost_number *numbers; /* that rows have, the amounts last */
    size_t numbers_count;
};

void cost_view_begin(struct cost_view *view);
/* LIMIT: a table would be longer than anybody reads, or the total too large. */
MUST_CHECK enum status cost_view_add(struct cost_view *view, const struct cost_row *row, struct error *error);
/* Not whole: what could not be shown to its end gets none. */
void cost_view_end(struct cost_view *view, bool is_whole);

struct operator_channel;
/* Asks for the view's time, and writes it. `wanted` has the models and keys, and is read before the first question. */
MUST_CHECK enum status cost_report(struct operator_channel *channel, const struct proto_wanted *wanted,
                                   struct cost_view *view, struct error *error);

#endif
