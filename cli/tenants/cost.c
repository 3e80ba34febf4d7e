/* cli/tenants/cost: `shoal cost`: what was used, by whom, and what it costs. Asks the coordinators page by page, and for no more
 * time at once than it has to add up, so that a year of hours needs no more memory than a day of them. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/tenants/cost_view.h"
#include "cli/tenants/price.h"
#include "proto/settings.h"

enum { HOUR_S = 3600, SKIP_S_MIN = 48 * HOUR_S, CURRENCY_LETTERS = 3 };

struct range {
    uint64_t from_s, until_s;
};

struct cost_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *by, *since, *until, *currency, *tenant;
    struct range range; /* what these say, as the next */
    struct cost_view view;
};

/* "30d" ago, or a date. */
static enum status read_time(const char *option, const char *text, uint64_t now_s, uint64_t *out, struct error *error)
{
    uint64_t length_s;
    if (text == NULL || value_instant(text, out)) {
        return STATUS_OK;
    }
    if (!value_duration(text, VALUE_SECOND_US, &length_s) || length_s > now_s) {
        return error_set(error, STATUS_INVALID,
                         "%s must be a duration before now, such as 30d or 12h, or a date such as 2026-12-01, not %s",
                         option, text);
    }
    *out = now_s - length_s;
    return STATUS_OK;
}

/* Usage is counted by the hour: an hour that has begun counts whole. */
static enum status read_range(const struct cost_options *options, uint64_t now_s, struct range *out,
                              struct error *error)
{
    *out = (struct range){.from_s = cost_begin(COST_MONTH, now_s), .until_s = now_s};
    enum status status = read_time("--since", options->since, now_s, &out->from_s, error);
    if (status == STATUS_OK) {
        status = read_time("--until", options->until, now_s, &out->until_s, error);
    }
    if (status == STATUS_OK && out->from_s >= out->until_s) {
        status = error_set(error, STATUS_INVALID, "--since must be before --until, and before now");
    }
    out->from_s = cost_begin(COST_HOUR, out->from_s);
    out->until_s = cost_begin(COST_HOUR, out->until_s + HOUR_S - 1);
    return status;
}

/* The first of what the coordinators could not read is what is said. */
static void take_missing(struct cost_view *view, struct bytes missing)
{
    if (view->missing[0] == '\0') {
        snprintf(view->missing, sizeof(view->missing), "%.*s", (int)missing.length, (const char *)missing.data);
    }
}

/* Moves the question on to the next page; after the last, its `after` is 0. */
static enum status ask_page(struct manage *manage, struct proto_usage_ask *question, struct cost_view *view,
                            const struct proto_usage **out, struct error *error)
{
    question->since_index = view->since_index;
    const enum status status =
        OPERATOR_ASK(manage->channel, question, (uint64_t)(manage->options->timeout_s * 1000), out, error);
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

/* `sum` NULL: the sizes of models, into the view. */
static enum status add_up(struct manage *manage, const struct range *range, struct cost_sum *sum,
                          struct cost_view *view, struct error *error)
{
    struct proto_usage_ask question = {.from_hour = range->from_s / HOUR_S,
                                       .until_hour = range->until_s / HOUR_S,
                                       .nodes = sum != NULL && cost_by_has(&sum->by, COST_NODE),
                                       .sizes = sum == NULL};
    const struct proto_usage *answer;
    do {
        const enum status status = ask_page(manage, &question, view, &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        for (size_t i = 0; i < answer->rows_count; i++) {
            if (view->tenant != NULL && !bytes_is(answer->rows[i].tenant, view->tenant)) {
                continue;
            }
            cost_labels_add(view->labels, answer->rows[i].key, answer->rows[i].label);
            const bool is_of_node = answer->rows[i].node.length > 0; /* an older coordinator has none */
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

static enum status has_usage(struct manage *manage, const struct range *range, struct cost_view *view, bool *has,
                             struct error *error)
{
    struct proto_usage_ask question = {.from_hour = range->from_s / HOUR_S,
                                       .until_hour = range->until_s / HOUR_S,
                                       .nodes = cost_by_has(&view->by, COST_NODE)};
    const struct proto_usage *answer;
    enum status status;
    do {
        status = ask_page(manage, &question, view, &answer, error);
        *has = status == STATUS_OK && answer->rows_count > 0;
    } while (status == STATUS_OK && !*has && question.after != 0);
    return status;
}

/* Moves the range's start over time without usage, in steps that double, so that centuries take a few questions. */
static enum status skip_unused(struct manage *manage, struct range *range, struct cost_view *view, struct error *error)
{
    for (uint64_t step_s = SKIP_S_MIN; range->from_s < range->until_s; step_s *= 2) {
        const struct range step = {range->from_s, MIN_OF(range->from_s + step_s, range->until_s)};
        bool is_used;
        const enum status status = has_usage(manage, &step, view, &is_used, error);
        if (status != STATUS_OK || is_used) {
            return status;
        }
        range->from_s = step.until_s;
    }
    return STATUS_OK;
}

/* One stretch of time, whose rows are in order among themselves. */
static enum status show_range(struct manage *manage, const struct range *range, struct cost_view *view, bool *is_empty,
                              struct error *error)
{
    struct cost_sum sum;
    cost_sum_init(&sum, &view->by);
    sum.prices = view->prices;
    enum status status = add_up(manage, range, &sum, view, error);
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
static enum status show_all(struct manage *manage, const struct range *range, struct cost_view *view,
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
        status = show_range(manage, &part, view, &is_empty, error);
        rest.from_s = part.until_s;
        if (status == STATUS_OK && is_empty) {
            status = skip_unused(manage, &rest, view, error);
        }
    }
    return status;
}

static void advise_prices(const struct cost_view *view, bool is_priced)
{
    if (view->total.node_us > 0) {
        fprintf(stderr, "No node had a price; to set one from now on: shoal node set NODE --price 2.10\n");
    } else if (!is_priced && !cost_by_has(&view->by, COST_NODE)) {
        fprintf(stderr, "No model has a price; to set one: shoal price set MODEL --input 0.15 --output 0.60\n");
    }
}

static bool any_scales(const struct proto_wanted *wanted)
{
    size_t i = 0;
    while (i < wanted->models_count && !settings_scale(&wanted->models[i])) {
        i++;
    }
    return i < wanted->models_count;
}

enum status cost_report(struct manage *manage, struct cost_view view, struct error *error)
{
    const struct range range = {view.since_s, view.until_s};
    const struct proto_wanted *wanted;
    struct cost_labels labels;
    enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    const bool is_priced = price_is_any(wanted);
    const bool shows_scaling =
        view.tenant == NULL && any_scales(wanted) && (view.format == COST_TABLE || view.format == COST_JSON);
    cost_labels_read(wanted, &labels);
    view.labels = &labels;
    for (size_t i = 0; i < wanted->models_count; i++) {
        view.prices_pins = view.prices_pins || wanted->models[i].price_pinned != 0;
    }
    cost_view_begin(&view);
    status = show_all(manage, &range, &view, error);
    if (status == STATUS_OK && shows_scaling) {
        status = add_up(manage, &range, NULL, &view, error);
    }
    cost_view_end(&view, status == STATUS_OK);
    cost_labels_free(&labels);
    if (status == STATUS_OK && (fflush(view.to) != 0 || ferror(view.to) != 0)) {
        status = error_set(error, STATUS_IO, "the output can't be written");
    }
    if (status == STATUS_OK && view.missing[0] != '\0') {
        return error_set(
            error, STATUS_CORRUPT,
            "these totals are incomplete: %s. The coordinators repair this automatically: try again in a moment",
            view.missing);
    }
    if (status == STATUS_OK && view.total.amount == 0 && view.format == COST_TABLE) {
        advise_prices(&view, is_priced);
    }
    return status;
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct cost_options *options = (const void *)manage->options;
    const struct proto_fleet *fleet;
    struct cost_prices prices;
    if (options->view.format != COST_FOCUS) {
        return cost_report(manage, options->view, error);
    }
    enum status status = operator_fleet(manage->channel, true, manage_ms_left(manage), &fleet, error);
    if (status == STATUS_OK) {
        cost_prices_read(fleet, &prices);
        struct cost_view view = options->view;
        view.prices = &prices;
        status = cost_report(manage, view, error);
        cost_prices_free(&prices);
    }
    return status;
}

static bool is_currency(const char *text)
{
    return strlen(text) == CURRENCY_LETTERS && strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == CURRENCY_LETTERS;
}

static enum status read_options(struct cost_options *options, struct error *error)
{
    static const struct cost_by focus = {.columns = {COST_DAY, COST_TENANT, COST_KEY, COST_MODEL}, .count = 4};
    struct cost_view *view = &options->view;
    *view = (struct cost_view){.format = (enum cost_format)options->manage.output,
                               .by = focus,
                               .currency = options->currency,
                               .tenant = options->tenant,
                               .columns = terminal_columns(stdout, 0),
                               .to = stdout};
    if (view->format == COST_FOCUS && options->by != NULL) {
        return error_set(error, STATUS_INVALID, "-o focus always groups by day, tenant, key and model: omit --by");
    }
    if (!is_currency(options->currency)) {
        return error_set(error, STATUS_INVALID, "--currency must be three capital letters, such as USD or EUR, not %s",
                         options->currency);
    }
    enum status status = STATUS_OK;
    if (view->format != COST_FOCUS) {
        status = cost_by_read(options->by != NULL ? options->by : "tenant,model", &view->by, error);
    }
    if (status == STATUS_OK) {
        status = read_range(options, clock_wall_us() / 1000000, &options->range, error);
    }
    view->since_s = options->range.from_s;
    view->until_s = options->range.until_s;
    return status;
}

int command_cost(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"by", 0, OPTS_TEXT, offsetof(struct cost_options, by), NULL, 0, 0,
         "hour|day|month|tenant|key|model|alias|node", "WHAT,WHAT",
         "Group by any of hour, day, month, tenant, key, model, alias (default: tenant,model); node: machine cost, per "
         "model "
         "or idle"},
        {"tenant", 't', OPTS_TEXT, offsetof(struct cost_options, tenant), NULL, 0, 0, NULL, "TENANT",
         "Report only this tenant's usage"},
        {"since", 0, OPTS_TEXT, offsetof(struct cost_options, since), NULL, 0, 0, NULL, "TIME",
         "Start of the period: 30d, 12h, or a date, 2026-12-01 (default: the first day of this month)"},
        {"until", 0, OPTS_TEXT, offsetof(struct cost_options, until), NULL, 0, 0, NULL, "TIME",
         "End of the period, in the same form; a date is exclusive (default: now)"},
        {"output", 'o', OPTS_CHOICE, offsetof(struct manage_options, output), "table", 0, 0, "table|json|csv|focus",
         "FORMAT", "Output format; focus is CSV in the FinOps FOCUS 1.2 format"},
        {"currency", 0, OPTS_TEXT, offsetof(struct cost_options, currency), "USD", 0, 0, NULL, "CODE",
         "Currency of the prices; only used in FOCUS output"},
        MANAGE_DIR,
        MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal cost [options]",
        .summary = "Reports usage and cost by tenant, key, model or node.",
        .details =
            "Input includes cached tokens, as in the API's usage field. Times are whole hours in UTC.\n"
            "Amounts are exact; `shoal price` manages the prices. The last few seconds of usage may be missing.\n"
            "While a model has a range of replicas, the table and JSON also show what scaling saved.",
        .examples = "  shoal cost --since 30d --by tenant\n"
                    "  shoal cost --by day,model -o csv",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct cost_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (read_options(&options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, show);
}
