/* coordinator/state/fsm_usage.c: tenants' usage. Each batch of a router's journal (ledger) is counted once, into rows
 * by hour, tenant, key and model.
 *
 * A journal numbers its batches and the state keeps the last number, so duplicate and out-of-order batches change
 * nothing. When the table is full, its rows move to the segments, and whoever reads them adds up those that are alike. Up to format
 * level 7, usage went to a coarser row instead: without the key, then without the model, finally without the tenant.
 *
 * Nodes report their work per model and their idle time in the same way, in rows with a node instead of a tenant. The
 * cost follows from the node's price. */
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/usage_block.h"
#include "proto/levels.h"
#include "proto/people.h"

enum { LEDGER_BYTES = sizeof(((struct fsm_ledger *)0)->id), SPILL_LEVEL = 8 };
static const uint64_t HOUR_US = 3600000000;

/* ---- rows -------------------------------------------------------------------------------------------------------- */

static int compare(const struct fsm_usage *a, const struct fsm_usage *b)
{
    if (a->hour != b->hour) {
        return a->hour < b->hour ? -1 : 1;
    }
    int order = strcmp(a->tenant, b->tenant);
    order = order != 0 ? order : strcmp(a->key, b->key);
    order = order != 0 ? order : strcmp(a->model, b->model);
    order = order != 0 ? order : strcmp(a->alias, b->alias);
    return order != 0 ? order : strcmp(a->node, b->node);
}

/* Position of the first row that is not below `sought`. */
static size_t lower_bound(const struct fsm *fsm, const struct fsm_usage *sought)
{
    size_t low = 0, high = fsm->usage_count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (compare(fsm->usage[middle], sought) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct fsm_usage *insert(struct fsm *fsm, size_t position, const struct fsm_usage *row)
{
    ARRAY_RESERVE(fsm->usage, fsm->usage_capacity, fsm->usage_count + 1);
    memmove(&fsm->usage[position + 1], &fsm->usage[position],
            (fsm->usage_count - position) * sizeof(struct fsm_usage *));
    struct fsm_usage *made = mem_alloc(sizeof(*made));
    *made = *row;
    fsm->usage[position] = made;
    fsm->usage_count++;
    return made;
}

/* Drops the row's model, but keeps a node's working time and idle time in separate rows. */
static void forget_model(struct fsm_usage *row)
{
    const bool has_worked = row->node[0] != '\0' && row->model[0] != '\0';
    memset(row->model, 0, sizeof(row->model));
    row->model[0] = has_worked ? '*' : '\0';
}

/* The exact row for this usage, or else the finest one that fits. The coarsest rows always fit: each hour has one, and
 * two per node, and they are moved out when the next hour begins. */
static struct fsm_usage *row_for(struct fsm *fsm, struct fsm_usage *sought)
{
    static const size_t rows_max[] = {FSM_USAGE_MAX, FSM_USAGE_MAX / 4 * 5, FSM_USAGE_MAX / 2 * 3, SIZE_MAX};
    for (size_t coarseness = 0;; coarseness++) {
        const size_t position = lower_bound(fsm, sought);
        if (position < fsm->usage_count && compare(fsm->usage[position], sought) == 0) {
            return fsm->usage[position];
        }
        if (fsm->usage_count < rows_max[coarseness]) {
            fsm->usage_serial += (fsm->usage_serial + 1) % USAGE_SERIALS != 0 ? 1 : 2; /* 0 is before all others */
            sought->serial = fsm->usage_serial;
            return insert(fsm, position, sought);
        }
        memset(sought->key, 0, sizeof(sought->key));
        memset(sought->alias, 0, sizeof(sought->alias));
        if (coarseness >= 1) {
            forget_model(sought);
        }
        if (coarseness >= 2) {
            memset(sought->tenant, 0, sizeof(sought->tenant));
            sought->hour = fsm->hour;
        }
    }
}

static void add(uint64_t *sum, uint64_t more)
{
    *sum = more > UINT64_MAX - *sum ? UINT64_MAX : *sum + more;
}

static struct fsm_usage usage_of(const struct proto_usage_row *from)
{
    struct fsm_usage usage = {.hour = from->hour};
    FSM_SET(usage.tenant, from->tenant);
    FSM_SET(usage.key, from->key);
    FSM_SET(usage.model, from->model);
    FSM_SET(usage.node, from->node);
    return usage;
}

/* The cost of a fraction of an hour. */
static uint64_t part_of(uint64_t price_hour, uint64_t us)
{
    const unsigned __int128 part = (unsigned __int128)price_hour * us / HOUR_US;
    return part > UINT64_MAX ? UINT64_MAX : (uint64_t)part;
}

static uint64_t amount_of(const struct fsm *fsm, const struct proto_usage_row *row, const char *node_name)
{
    const struct fsm_node *node = node_name[0] != '\0' ? fsm_node(fsm, node_name) : NULL;
    if (node_name[0] == '\0') {
        return row->amount;
    }
    uint64_t until_us = row->node_from_us;
    add(&until_us, row->node_us);
    return node != NULL ? part_of(node->price_hour, until_us) - part_of(node->price_hour, row->node_from_us) : 0;
}

static struct bytes alias_in(const struct fsm_model *model, uint64_t mark)
{
    for (size_t i = 0; model != NULL && i < model->spec->aliases_count; i++) {
        if (people_alias_mark(model->spec->aliases[i].name) == mark) {
            return model->spec->aliases[i].name;
        }
    }
    return (struct bytes){0};
}

/* It is another model's if it has moved since, or if a fallback answered. */
static struct bytes alias_of(const struct fsm *fsm, const char *model, uint64_t mark)
{
    struct bytes alias = alias_in(fsm_model(fsm, model), mark);
    for (size_t i = 0; alias.length == 0 && i < fsm->models.count; i++) {
        alias = alias_in(FSM_AT(fsm->models, fsm_model, i), mark);
    }
    return alias.length > 0 ? alias : BYTES_LITERAL("(removed)");
}

/* A router whose clock is ahead of the cluster's must not create rows that stay open for years. */
static void count(struct fsm *fsm, const struct proto_usage_row *from)
{
    struct fsm_usage sought = usage_of(from);
    if (sought.hour == 0 || sought.hour > fsm->hour + 1) {
        sought.hour = fsm->hour;
    }
    const uint64_t amount = amount_of(fsm, from, sought.node);
    const bool has_names = fsm->level >= PROTO_FIELD_LEVEL(usage_row, label) && from->node.length == 0;
    if (has_names && from->alias_mark != 0) {
        FSM_SET(sought.alias, alias_of(fsm, sought.model, from->alias_mark));
    }
    struct fsm_usage *row = row_for(fsm, &sought);
    const char *label = has_names ? fsm_label_of(fsm, row->key) : NULL;
    if (label != NULL) {
        FSM_SET(row->label, bytes_of_text(label));
    }
    add(&row->requests, from->requests);
    add(&row->input_tokens, from->input_tokens);
    add(&row->cached_tokens, from->cached_tokens);
    add(&row->output_tokens, from->output_tokens);
    add(&row->pinned_token_hours, from->pinned_token_hours);
    add(&row->amount, amount);
    add(&row->node_us, from->node_us);
}

struct proto_usage_row fsm_usage_row(const struct fsm_usage *usage)
{
    return (struct proto_usage_row){.hour = usage->hour,
                                    .tenant = bytes_of_text(usage->tenant),
                                    .key = bytes_of_text(usage->key),
                                    .model = bytes_of_text(usage->model),
                                    .alias = bytes_of_text(usage->alias),
                                    .label = bytes_of_text(usage->label),
                                    .requests = usage->requests,
                                    .input_tokens = usage->input_tokens,
                                    .cached_tokens = usage->cached_tokens,
                                    .output_tokens = usage->output_tokens,
                                    .pinned_token_hours = usage->pinned_token_hours,
                                    .amount = usage->amount,
                                    .node = bytes_of_text(usage->node),
                                    .node_us = usage->node_us,
                                    .sized_s = usage->sized_s,
                                    .replica_s = usage->replica_s,
                                    .replicas_peak = usage->replicas_peak};
}

bool fsm_usage_take(struct fsm *fsm, const struct proto_kept_usage *from)
{
    struct fsm_usage usage = usage_of(&from->row);
    FSM_SET(usage.alias, from->row.alias);
    FSM_SET(usage.label, from->row.label);
    const size_t position = lower_bound(fsm, &usage);
    if (from->serial == 0 || from->serial > fsm->usage_serial || fsm->usage_count >= 2 * FSM_USAGE_MAX ||
        (position < fsm->usage_count && compare(fsm->usage[position], &usage) == 0)) {
        return false;
    }
    usage.serial = from->serial;
    usage.requests = from->row.requests;
    usage.input_tokens = from->row.input_tokens;
    usage.cached_tokens = from->row.cached_tokens;
    usage.output_tokens = from->row.output_tokens;
    usage.pinned_token_hours = from->row.pinned_token_hours;
    usage.amount = from->row.amount;
    usage.node_us = from->row.node_us;
    usage.sized_s = from->row.sized_s;
    usage.replica_s = from->row.replica_s;
    usage.replicas_peak = from->row.replicas_peak;
    (void)insert(fsm, position, &usage);
    return true;
}

void fsm_usage_free(struct fsm *fsm)
{
    fsm_table_free(&fsm->ledgers);
    for (size_t i = 0; i < fsm->usage_count; i++) {
        mem_free(fsm->usage[i]);
    }
    mem_free(fsm->usage);
    fsm->usage = NULL;
    fsm->usage_count = fsm->usage_capacity = 0;
}

/* ---- batches ----------------------------------------------------------------------------------------------------- */

static void make_room(struct fsm *fsm, size_t rows)
{
    if (fsm->level >= SPILL_LEVEL && fsm->usage_count + rows > FSM_USAGE_MAX) {
        fsm_hours_spill(fsm);
    }
}

void fsm_apply_usage(struct fsm *fsm, const struct proto_cmd_usage *command, struct fsm_outcome *outcome)
{
    const uint64_t last = fsm_usage_number(fsm, command->ledger);
    if (command->ledger.length != LEDGER_BYTES || command->number == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a batch of usage needs a ledger and a number");
        return;
    }
    if (fsm->hour == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the cluster does not know the hour yet");
        return;
    }
    if (command->number <= last) {
        fsm_refuse(outcome, STATUS_EXISTS, "batch %llu has been counted", (unsigned long long)command->number);
        return;
    }
    if (command->number - last > 1 && command->oldest < command->number) {
        fsm_refuse(outcome, STATUS_CONFLICT, "batch %llu comes before those after %llu",
                   (unsigned long long)command->number, (unsigned long long)last);
        return;
    }
    struct fsm_ledger *ledger = fsm_ledger_put(fsm, command->ledger, command->router, outcome);
    if (ledger == NULL) {
        return;
    }
    add(&ledger->missed, command->number - last - 1);
    ledger->number = command->number;
    make_room(fsm, command->rows_count);
    for (size_t i = 0; i < command->rows_count; i++) {
        count(fsm, &command->rows[i]);
    }
    if (last == 0 && fsm_ledgers_are_crowded(fsm)) {
        fsm_ledgers_tidy(fsm);
    }
}

/* Sizes are not billed, so there is no coarser row for them. */
void fsm_apply_sizes(struct fsm *fsm, const struct proto_cmd_sizes *command, struct fsm_outcome *outcome)
{
    if (fsm->hour == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the cluster does not know the hour yet");
        return;
    }
    make_room(fsm, command->rows_count);
    for (size_t i = 0; i < command->rows_count && fsm->usage_count < FSM_USAGE_MAX; i++) {
        const struct proto_usage_row *from = &command->rows[i];
        struct fsm_usage sought = {.hour = fsm->hour, .tenant = FSM_SIZES};
        FSM_SET(sought.model, from->model);
        if (from->sized_s > 0) {
            struct fsm_usage *row = row_for(fsm, &sought);
            add(&row->amount, from->amount);
            add(&row->sized_s, from->sized_s);
            add(&row->replica_s, from->replica_s);
            row->replicas_peak = MAX_OF(row->replicas_peak, from->replicas_peak);
        }
    }
}
