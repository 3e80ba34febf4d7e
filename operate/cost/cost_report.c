/* operate/cost/cost_report.c: asks the coordinators page by page, and for no more time at once than it has to add up, so that a year
 * of hours needs no more memory than a day of them. See cost_view.h. */
#include "base/check.h"
#include "base/mem.h"
#include "operate/cost/cost_view.h"
#include "operate/operator.h"
#include "proto/settings.h"

enum { HOUR_S = 3600, SKIP_S_MIN = 48 * HOUR_S };

struct range {
    uint64_t from_s, until_s;
};

/* The first of what the coordinators could not read is what is said. */
static void take_missing(struct cost_view *view, struct bytes missing)
{
    if (view->missing[0] == '\0') {
        (void)bytes_to_text(view->missing, sizeof(view->missing), missing);
    }
}

/* Moves the question on to the next page; after the last, its `after` is 0. */
static enum status ask_page(struct operator_channel *channel, struct proto_usage_ask *question, struct cost_view *view,
                            const struct proto_usage **out, struct error *error)
{
    question->since_index = view->since_index;
    const enum status status = OPERATOR_ASK(channel, question, view->timeout_ms, out, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct proto_usage *answer = *out;
    take_missing(view, answer->missing);
    view->since_index = view->since_index != 0 ? view->since_index : answer->index;
    if (answer->next != 0 && answer->next == question->after) {
        return error_set(error, STATUS_INVALID, "the coordinators returned the same page of usage twice");
    }
    question->after = answer->next;
    return STATUS_OK;
}

/* `sum` NULL: the sizes of models, into the view-> */
static enum status add_up(struct operator_channel *channel, const struct range *range, struct cost_sum *sum,
                          struct cost_view *view, struct error *error)
{
    struct proto_usage_ask question = {.from_hour = range->from_s / HOUR_S,
                                       .until_hour = range->until_s / HOUR_S,
                                       .nodes = sum != NULL && cost_by_has(&sum->by, COST_NODE),
                                       .key = bytes_of_text(view->key != NULL ? view->key : ""),
                                       .sizes = sum == NULL};
    const struct proto_usage *answer;
    do {
        const enum status status = ask_page(channel, &question, view, &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        for (size_t i = 0; i < answer->rows_count; i++) {
            if (view->tenant != NULL && !bytes_is(answer->rows[i].tenant, view->tenant)) {
                continue;
            }
            cost_labels_add(view->labels, answer->rows[i].key, answer->rows[i].label);
            const bool is_of_node = answer->rows[i].node.length > 0;
            if (sum == NULL && answer->rows[i].sized_s > 0) {
                cost_scaling_add(&view->scaling, &answer->rows[i]);
            }
            const enum status added =
                sum != NULL && is_of_node == question.nodes ? cost_sum_add(sum, &answer->rows[i], error) : STATUS_OK;
            if (added != STATUS_OK) {
                return added;
            }
        }
    } while (question.after != 0);
    return STATUS_OK;
}

static enum status has_usage(struct operator_channel *channel, const struct range *range, struct cost_view *view,
                             bool *has, struct error *error)
{
    struct proto_usage_ask question = {.from_hour = range->from_s / HOUR_S,
                                       .until_hour = range->until_s / HOUR_S,
                                       .nodes = cost_by_has(&view->by, COST_NODE)};
    const struct proto_usage *answer;
    enum status status;
    do {
        status = ask_page(channel, &question, view, &answer, error);
        *has = status == STATUS_OK && answer->rows_count > 0;
    } while (status == STATUS_OK && !*has && question.after != 0);
    return status;
}

/* Moves the range's start over time without usage, in steps that double, so that centuries take a few questions. */
static enum status skip_unused(struct operator_channel *channel, struct range *range, struct cost_view *view,
                               struct error *error)
{
    for (uint64_t step_s = SKIP_S_MIN; range->from_s < range->until_s; step_s *= 2) {
        const struct range step = {range->from_s, MIN_OF(range->from_s + step_s, range->until_s)};
        bool is_used;
        const enum status status = has_usage(channel, &step, view, &is_used, error);
        if (status != STATUS_OK || is_used) {
            return status;
        }
        range->from_s = step.until_s;
    }
    return STATUS_OK;
}

/* One stretch of time, whose rows are in order among themselves. */
static enum status show_range(struct operator_channel *channel, const struct range *range, struct cost_view *view,
                              bool *is_empty, struct error *error)
{
    struct cost_sum sum;
    cost_sum_init(&sum, &view->by);
    sum.prices = view->prices;
    enum status status = add_up(channel, range, &sum, view, error);
    if (status == STATUS_OK) {
        size_t count;
        const struct cost_row **rows = cost_sum_sorted(&sum, &count);
        for (size_t i = 0; i < count && status == STATUS_OK; i++) {
            status = cost_view_add(view, rows[i], error);
        }
        *is_empty = count == 0;
        mem_free(rows);
    }
    cost_sum_free(&sum);
    return status;
}

/* Rows by the hour are asked for day by day, those by the day or month by the month. */
static enum status show_all(struct operator_channel *channel, const struct range *range, struct cost_view *view,
                            struct error *error)
{
    const enum cost_column time = cost_by_time(&view->by);
    enum status status = STATUS_OK;
    for (struct range rest = *range; rest.from_s < rest.until_s && status == STATUS_OK;) {
        struct range part = rest;
        bool is_empty = false;
        if (time < COST_TENANT) {
            part.until_s = MIN_OF(rest.until_s, cost_next(time == COST_HOUR ? COST_DAY : COST_MONTH, part.from_s));
        }
        status = show_range(channel, &part, view, &is_empty, error);
        rest.from_s = part.until_s;
        if (status == STATUS_OK && is_empty) {
            status = skip_unused(channel, &rest, view, error);
        }
    }
    return status;
}

static bool any_scales(const struct proto_wanted *wanted)
{
    size_t i = 0;
    while (i < wanted->models_count && !settings_scale(&wanted->models[i])) {
        i++;
    }
    return i < wanted->models_count;
}

enum status cost_report(struct operator_channel *channel, const struct proto_wanted *wanted, struct cost_view *view,
                        struct error *error)
{
    const struct range range = {view->since_s, view->until_s};
    struct cost_labels labels;
    const bool shows_scaling =
        view->tenant == NULL && any_scales(wanted) && (view->format == COST_TABLE || view->format == COST_JSON);
    cost_labels_read(wanted, &labels);
    view->labels = &labels;
    for (size_t i = 0; i < wanted->models_count; i++) {
        view->prices_pins = view->prices_pins || wanted->models[i].price_pinned != 0;
    }
    cost_view_begin(view);
    enum status status = show_all(channel, &range, view, error);
    if (status == STATUS_OK && shows_scaling) {
        status = add_up(channel, &range, NULL, view, error);
    }
    cost_view_end(view, status == STATUS_OK);
    cost_labels_free(&labels);
    view->labels = NULL;
    if (status == STATUS_OK && view->missing[0] != '\0') {
        return error_set(
            error, STATUS_CORRUPT,
            "these totals are incomplete: %s. The coordinators repair this automatically: try again in a moment",
            view->missing);
    }
    return status;
}
