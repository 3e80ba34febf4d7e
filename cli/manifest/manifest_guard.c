/* cli/manifest/manifest_guard.c: see manifest_guard.h. */
#include "cli/manifest/manifest_guard.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "cli/manifest/manifest_view.h"
#include "cli/tenants/budget_view.h"
#include "cli/tenants/owner.h"
#include "proto/people.h"

enum { HOUR_S = 3600 };

struct guard_budget {
    char owner[OWNER_BYTES];
    uint64_t kind, used; /* spent, and held by routers */
};

static enum status find_spent(struct manage *manage, struct manifest_guard *guard, struct error *error)
{
    struct proto_usage_ask question = {.from_hour = cost_begin(COST_MONTH, clock_wall_us() / 1000000) / HOUR_S};
    const struct proto_usage *answer;
    do {
        enum status status = OPERATOR_ASK(manage->channel, &question, manage_ms_left(manage), &answer, error);
        for (size_t i = 0; status == STATUS_OK && i < answer->rows_count; i++) {
            status =
                answer->rows[i].node.length == 0 ? cost_sum_add(&guard->spent, &answer->rows[i], error) : STATUS_OK;
        }
        if (status != STATUS_OK) {
            return status;
        }
        guard->lacks_usage |= answer->missing.length > 0;
        question.after = answer->next != question.after ? answer->next : 0;
    } while (question.after != 0);
    return STATUS_OK;
}

static int compare_budgets(const void *left, const void *right)
{
    const struct guard_budget *a = left, *b = right;
    const int order = strcmp(a->owner, b->owner);
    return order != 0 ? order : (a->kind > b->kind) - (a->kind < b->kind);
}

enum status manifest_guard_open(struct manage *manage, bool prune, struct manifest_guard *out, struct error *error)
{
    const struct cost_by by = {.columns = {COST_TENANT}, .count = 1};
    const struct proto_budgets *answer;
    *out = (struct manifest_guard){0};
    cost_sum_init(&out->spent, &by);
    enum status status = prune ? find_spent(manage, out, error) : STATUS_OK;
    if (status == STATUS_OK) {
        status = operator_budgets(manage->channel, "", manage_ms_left(manage), &answer, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    out->budgets = mem_new_array(struct guard_budget, answer->budgets_count + 1);
    for (size_t i = 0; i < answer->budgets_count; i++) {
        const struct proto_budget_report *from = &answer->budgets[i];
        struct guard_budget *to = &out->budgets[out->budgets_count++];
        snprintf(to->owner, sizeof(to->owner), "%.*s", (int)from->owner.length, (const char *)from->owner.data);
        to->kind = from->kind;
        to->used = from->spent + from->held - from->standing; /* which is recalled at once */
    }
    qsort(out->budgets, out->budgets_count, sizeof(*out->budgets), compare_budgets);
    return STATUS_OK;
}

void manifest_guard_free(struct manifest_guard *guard)
{
    cost_sum_free(&guard->spent);
    mem_free(guard->budgets);
}

/* What a tenant owes is not to be lost by a file that forgot it. */
static enum status check_spent(const struct manifest_guard *guard, const struct manifest_changes *changes,
                               struct error *error)
{
    size_t count;
    enum status status = STATUS_OK;
    const struct cost_row **rows = cost_sum_sorted(&guard->spent, &count);
    for (size_t i = 0; i < changes->count && status == STATUS_OK; i++) {
        const struct manifest_change *change = &changes->list[i];
        const bool goes = change->action == MANIFEST_REMOVE && change->present->kind == MANIFEST_TENANT;
        if (goes && guard->lacks_usage) {
            status =
                error_set(error, STATUS_DENIED,
                          "tenant %s would be removed, but some of this month's usage can't be read, so it may have "
                          "spent money. Nothing was done: see `shoal cost`, or use `shoal tenant remove`",
                          (const char *)change->present->name.data);
        }
        for (size_t j = 0; goes && j < count; j++) {
            const char *name = (const char *)change->present->name.data;
            if (rows[j]->sum.amount > 0 && bytes_equal(rows[j]->names[COST_TENANT], change->present->name)) {
                status = error_set(error, STATUS_DENIED,
                                   "tenant %s would be removed, but has spent money this month. Nothing was done: use "
                                   "`shoal tenant remove %s`",
                                   name, name);
            }
        }
    }
    mem_free(rows);
    return status;
}

/* What routers hold can't be taken from them by a lower limit. */
static void add_lower(const struct manifest_guard *guard, const struct manifest_change *change, struct buf *what)
{
    const struct manifest_item *item = change->present;
    struct guard_budget sought;
    const char *owner = sought.owner;
    snprintf(sought.owner, sizeof(sought.owner), "%s/%.64s", manifest_fields(item->kind)->name,
             (const char *)item->name.data);
    if (item->kind == MANIFEST_ALLOWANCE) {
        snprintf(sought.owner, sizeof(sought.owner), "%s", (const char *)item->name.data);
    }
    for (sought.kind = 0; sought.kind < BUDGET_KINDS; sought.kind++) {
        const uint64_t limit = change->record.budgets[sought.kind];
        const struct guard_budget *budget =
            limit != 0 && limit != change->present->record.budgets[sought.kind]
                ? bsearch(&sought, guard->budgets, guard->budgets_count, sizeof(sought), compare_budgets)
                : NULL;
        char phrase[2 * MONEY_BYTES], used[MONEY_BYTES];
        if (budget != NULL && limit - 1 < budget->used) {
            buf_printf(what,
                       "%sFor %s, %s is already spent or leased to routers, which may still spend it: %s is less.",
                       what->length > 0 ? "\n" : "", owner, budget_amount(budget->kind, budget->used, used),
                       budget_phrase(budget->kind, limit - 1, phrase));
        }
    }
}

/* "Tenant search will ", on a line of its own. */
static void begin_harm(const struct manifest_change *change, struct buf *what)
{
    const size_t first = what->length + (what->length > 0);
    buf_append_text(what, what->length > 0 ? "\n" : "");
    manifest_view_name(change, what);
    if (first < what->length) {
        what->data[first] = (uint8_t)toupper(what->data[first]);
    }
    buf_append_text(what, " will ");
}

/* A line that went missing from a file, or an older file, must delete and open nothing unasked. */
static void add_risks(const struct manifest_change *change, struct buf *what)
{
    const struct manifest_record *before = &change->present->record;
    const struct manifest_fields *fields = manifest_fields(change->present->kind);
    for (const struct setting *field = fields->list; field < fields->list + fields->count; field++) {
        if (!setting_is_risked(field, before, &change->record)) {
            continue;
        }
        begin_harm(change, what);
        buf_append_text(what, field->harm);
        if (bytes_ends_with(bytes_of_text(field->harm), BYTES_LITERAL(" "))) {
            buf_append_bytes(what, setting_text(field, before));
        } else {
            buf_printf(what, " (%s)", manifest_field_name(field, (char[32]){0}));
        }
        buf_append_u8(what, '.');
    }
    if (change->is_moved) {
        begin_harm(change, what);
        buf_printf(what, "leave tenant %.*s, and reach its new tenant's data.", (int)change->present->owner.length,
                   (const char *)change->present->owner.data);
    }
}

/* No row can tell this, since a group may move between members and leads. */
static void add_suspended(const struct manifest_change *change, struct buf *what)
{
    const struct proto_view_tenant *before = &change->present->record.tenant;
    for (size_t i = 0; i < before->members_count + before->leads_count; i++) {
        const struct bytes group =
            i < before->members_count ? before->members[i].name : before->leads[i - before->members_count].name;
        if (!people_have_group(&change->record.tenant, group)) {
            buf_printf(what, "%sThe people of %.*s will lose the use of their keys in tenant %s.",
                       what->length > 0 ? "\n" : "", (int)group.length, (const char *)group.data,
                       (const char *)change->present->name.data);
        }
    }
}

void manifest_guard_risks(const struct manifest_changes *changes, struct buf *what)
{
    for (size_t i = 0; i < changes->count; i++) {
        if (changes->list[i].action == MANIFEST_CHANGE) {
            add_risks(&changes->list[i], what);
        }
    }
}

enum status manifest_guard_ask(struct manage *manage, const struct manifest_guard *guard,
                               const struct manifest_changes *changes, struct error *error)
{
    enum status status = check_spent(guard, changes, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct buf what;
    buf_init(&what, MANAGE_QUESTION_BYTES_MAX);
    if (changes->removing > 0) {
        buf_append_text(&what, "These will be permanently removed: ");
        manifest_view_removed(changes, &what);
        buf_append_u8(&what, '.');
    }
    manifest_guard_risks(changes, &what);
    for (size_t i = 0; i < changes->count; i++) {
        if (changes->list[i].action == MANIFEST_CHANGE) {
            add_suspended(&changes->list[i], &what);
            add_lower(guard, &changes->list[i], &what);
        }
    }
    status = what.length > 0 ? manage_confirm(manage, buf_text(&what), error) : STATUS_OK;
    buf_free(&what);
    return status;
}
