/* coordinator/state/fsm_budgets.c: budgets, and how much of each the routers' journals (ledgers) have leased and spent.
 *
 * sched/quota/purse.h has the rules of one lease (purse). This file keeps each window's leases and their sum, expires
 * windows, and releases lost journals. A window is kept until the next one has ended, even if its budget is removed, so
 * a budget that is set again finds what was spent. Rows for older windows are ignored, or a late message would recreate
 * them. A lifetime budget's window expires two months after the budget is removed. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/levels.h"

enum { LEDGER_BYTES = sizeof(((struct fsm_purse *)0)->ledger), ENDLESS_LEAVES_H = 62 * 24 };

/* ---- owners ------------------------------------------------------------------------------------------------------ */

struct fsm_owner fsm_owner_of_tenant(const char *name)
{
    struct fsm_owner owner;
    snprintf(owner.text, sizeof(owner.text), "tenant/%.64s", name);
    return owner;
}

struct fsm_owner fsm_owner_of_key(const char *id)
{
    struct fsm_owner owner;
    snprintf(owner.text, sizeof(owner.text), "key/%s", id);
    return owner;
}

/* Gives every record of the owner this set of budgets. False: there is no such owner. */
static bool tell_owner(struct fsm *fsm, const char *owner, uint64_t budgets)
{
    bool found = false;
    struct fsm_allowance *allowance = fsm_table_find(&fsm->allowances, owner);
    if (allowance != NULL) {
        allowance->budgets = budgets;
        return true;
    }
    struct fsm_tenant *tenant = strncmp(owner, "tenant/", 7) == 0 ? fsm_table_find(&fsm->tenants, owner + 7) : NULL;
    if (tenant != NULL) {
        tenant->spec->budgets = budgets;
        return true;
    }
    const struct fsm_key *key;
    for (size_t i = 0; strncmp(owner, "key/", 4) == 0 && (key = fsm_keys_of_id(&fsm->keys, owner + 4, i)) != NULL;
         i++) {
        struct fsm_key changed = *key;
        changed.budgets = budgets;
        (void)fsm_keys_put(&fsm->keys, &changed, fsm->index);
        found = true;
    }
    return found;
}

bool fsm_has_owner(struct fsm *fsm, struct fsm_owner owner)
{
    return tell_owner(fsm, owner.text, fsm_budgets_of(fsm, owner));
}

/* ---- budgets ----------------------------------------------------------------------------------------------------- */

static bool is_endless(enum purse_kind kind)
{
    return kind == PURSE_TOTAL || kind == PURSE_TOTAL_TOKENS;
}

/* "OWNER KIND"; its length. Without printf: a leader looks thousands of purses up ten times a second. */
static size_t name_budget(char name[FSM_NAME_MAX + 1], struct bytes owner, enum purse_kind kind)
{
    CHECK(owner.length <= FSM_OWNER_MAX);
    if (owner.length > 0) {
        memcpy(name, owner.data, owner.length);
    }
    name[owner.length] = ' ';
    name[owner.length + 1] = (char)('0' + kind);
    name[owner.length + 2] = '\0';
    return owner.length + 2;
}

const struct fsm_budget *fsm_budget(const struct fsm *fsm, struct bytes owner, enum purse_kind kind)
{
    char name[FSM_NAME_MAX + 1];
    (void)name_budget(name, owner, kind);
    return fsm_table_find(&fsm->budgets, name);
}

uint64_t fsm_budgets_of(const struct fsm *fsm, struct fsm_owner owner)
{
    uint64_t budgets = 0;
    for (enum purse_kind kind = PURSE_DAY; kind < PURSE_KINDS; kind++) {
        budgets |= (uint64_t)(fsm_budget(fsm, bytes_of_text(owner.text), kind) != NULL) << kind;
    }
    return budgets;
}

static struct fsm_budget *put_budget(struct fsm *fsm, struct bytes owner, enum purse_kind kind, uint64_t limit,
                                     struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    (void)name_budget(name, owner, kind);
    struct fsm_budget *budget = fsm_put(&fsm->budgets, name, sizeof(*budget), capacity_budgets(fsm->level), outcome);
    if (budget != NULL) {
        FSM_SET(budget->owner, owner);
        budget->kind = kind;
        budget->limit = limit;
    }
    return budget;
}

/* Sets the hour at which a lifetime budget's window expires; 0: never. */
static void set_leaving(const struct fsm *fsm, struct bytes owner, enum purse_kind kind, uint64_t hour)
{
    struct fsm_window *window = is_endless(kind) ? fsm_window_find(fsm, owner, kind, 0) : NULL;
    if (window != NULL) {
        window->leaves_hour = hour;
    }
}

static void remove_budget(struct fsm *fsm, const struct fsm_budget *budget)
{
    set_leaving(fsm, bytes_of_text(budget->owner), budget->kind, fsm->hour + ENDLESS_LEAVES_H);
    fsm_table_remove(&fsm->budgets, budget->name);
}

void fsm_apply_budget_put(struct fsm *fsm, const struct proto_cmd_budget_put *command, struct fsm_outcome *outcome)
{
    struct fsm_owner owner;
    FSM_SET(owner.text, command->owner);
    const uint64_t budgets = fsm_budgets_of(fsm, owner);
    if (!fsm_has_owner(fsm, owner)) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no %s", owner.text[0] != '\0' ? owner.text : "owner");
        return;
    }
    const struct fsm_budget *before = fsm_budget(fsm, command->owner, (enum purse_kind)command->kind);
    const bool differs = before == NULL || before->limit != command->limit;
    struct fsm_budget *budget =
        put_budget(fsm, command->owner, (enum purse_kind)command->kind, command->limit, outcome);
    if (budget == NULL) {
        return;
    }
    budget->is_uncounted |= before == NULL && fsm->level >= PROTO_FIELD_LEVEL(kept_budget, is_uncounted);
    if (differs) {
        fsm->wanted_index = fsm->index;
    }
    struct fsm_window *window =
        fsm_window_find(fsm, command->owner, budget->kind, purse_window(budget->kind, fsm->hour));
    if (window != NULL) {
        fsm_mark(fsm, window, budget->limit, false);
    }
    if ((budgets >> command->kind & 1) == 0) {
        set_leaving(fsm, command->owner, budget->kind, 0);
        (void)tell_owner(fsm, owner.text, budgets | UINT64_C(1) << command->kind);
        fsm_touch(fsm);
    }
}

void fsm_apply_budget_remove(struct fsm *fsm, const struct proto_cmd_budget_remove *command,
                             struct fsm_outcome *outcome)
{
    struct fsm_owner owner;
    FSM_SET(owner.text, command->owner);
    const struct fsm_budget *budget = fsm_budget(fsm, command->owner, (enum purse_kind)command->kind);
    if (budget == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "%s has no such budget", owner.text);
        return;
    }
    remove_budget(fsm, budget);
    (void)tell_owner(fsm, owner.text, fsm_budgets_of(fsm, owner));
    fsm_touch(fsm);
}

void fsm_budgets_remove(struct fsm *fsm, struct fsm_owner owner)
{
    for (enum purse_kind kind = PURSE_DAY; kind < PURSE_KINDS; kind++) {
        const struct fsm_budget *budget = fsm_budget(fsm, bytes_of_text(owner.text), kind);
        if (budget != NULL) {
            remove_budget(fsm, budget);
        }
    }
    (void)fsm_alert_remove(fsm, owner.text);
}

bool fsm_budget_take(struct fsm *fsm, const struct proto_kept_budget *from)
{
    struct fsm_owner owner;
    struct fsm_outcome outcome;
    const enum purse_kind kind = (enum purse_kind)from->kind;
    FSM_SET(owner.text, from->owner);
    struct fsm_budget *budget =
        fsm_budget(fsm, from->owner, kind) == NULL ? put_budget(fsm, from->owner, kind, from->limit, &outcome) : NULL;
    if (budget == NULL) {
        return false;
    }
    budget->is_uncounted = from->is_uncounted;
    return tell_owner(fsm, owner.text, fsm_budgets_of(fsm, owner));
}

/* ---- windows ----------------------------------------------------------------------------------------------------- */

static void name_window(char name[FSM_NAME_MAX + 1], struct bytes owner, enum purse_kind kind, uint64_t window)
{
    size_t length = name_budget(name, owner, kind), first = FSM_NAME_MAX;
    name[first] = '\0';
    do {
        name[--first] = (char)('0' + window % 10);
    } while ((window /= 10) > 0);
    name[length++] = ' ';
    memmove(name + length, name + first, FSM_NAME_MAX + 1 - first);
}

struct fsm_window *fsm_window_find(const struct fsm *fsm, struct bytes owner, enum purse_kind kind, uint64_t window)
{
    char name[FSM_NAME_MAX + 1];
    name_window(name, owner, kind, window);
    return fsm_table_find(&fsm->windows, name);
}

const struct fsm_window *fsm_window(const struct fsm *fsm, struct bytes owner, enum purse_kind kind, uint64_t window)
{
    return fsm_window_find(fsm, owner, kind, window);
}

static size_t lower_bound(const struct fsm_window *window, struct bytes ledger)
{
    size_t low = 0, high = window->purses_count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (memcmp(window->purses[middle].ledger, ledger.data, LEDGER_BYTES) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct purse *find_purse(const struct fsm_window *window, struct bytes ledger)
{
    if (window == NULL || ledger.length != LEDGER_BYTES) {
        return NULL;
    }
    const size_t at = lower_bound(window, ledger);
    const bool is_there =
        at < window->purses_count && memcmp(window->purses[at].ledger, ledger.data, LEDGER_BYTES) == 0;
    return is_there ? &window->purses[at].purse : NULL;
}

const struct purse *fsm_purse(const struct fsm_window *window, struct bytes ledger)
{
    return find_purse(window, ledger);
}

struct proto_purse fsm_purse_told(const struct fsm_window *window, const struct purse *purse)
{
    return (struct proto_purse){.owner = bytes_of_text(window->owner),
                                .kind = window->kind,
                                .window = window->window,
                                .incarnation = purse->version.incarnation,
                                .index = purse->version.index,
                                .spent = purse->spent,
                                .ceiling = purse->ceiling};
}

static void insert_purse(struct fsm *fsm, struct fsm_window *window, struct fsm_ledger *ledger, struct purse purse)
{
    /* lint: allow own-array: there is a window for each budget, and most have one or two purses */
    window->purses = mem_realloc_array(window->purses, window->purses_count + 1, sizeof(*window->purses));
    const size_t at = lower_bound(window, bytes_of(ledger->id, LEDGER_BYTES));
    memmove(&window->purses[at + 1], &window->purses[at], (window->purses_count - at) * sizeof(*window->purses));
    window->purses[at] = (struct fsm_purse){.purse = purse};
    memcpy(window->purses[at].ledger, ledger->id, LEDGER_BYTES);
    window->purses_count++;
    window->held += purse.ceiling;
    window->spent += purse.spent;
    ledger->purses++;
    fsm->purses_count++;
}

/* Adds a new lease to its window and to the window's sums. The caller has checked that there is room. */
static struct fsm_window *add_purse(struct fsm *fsm, const struct proto_purse *of, struct fsm_ledger *ledger,
                                    struct purse purse)
{
    char name[FSM_NAME_MAX + 1];
    name_window(name, of->owner, (enum purse_kind)of->kind, of->window);
    struct fsm_window *window = fsm_table_put(&fsm->windows, name, sizeof(*window));
    FSM_SET(window->owner, of->owner);
    window->kind = (enum purse_kind)of->kind;
    window->window = of->window;
    insert_purse(fsm, window, ledger, purse);
    return window;
}

static void free_window(struct fsm *fsm, struct fsm_window *window)
{
    for (size_t i = 0; i < window->purses_count; i++) {
        struct fsm_ledger *ledger = fsm_ledger_find(fsm, bytes_of(window->purses[i].ledger, LEDGER_BYTES));
        CHECK(ledger != NULL && ledger->purses > 0);
        ledger->purses--;
    }
    fsm->purses_count -= window->purses_count;
    fsm_set_untold(fsm, window, 0);
    mem_free(window->purses);
    mem_free(window);
}

/* Removes the leases of those journals, closes the journals, and returns what they had spent. */
static uint64_t remove_purses(struct fsm *fsm, struct fsm_window *window, const struct map *ledgers)
{
    uint64_t spent = 0;
    size_t kept = 0;
    for (const struct fsm_purse *one = window->purses; one < window->purses + window->purses_count; one++) {
        struct fsm_ledger *ledger = map_get(ledgers, bytes_of(one->ledger, LEDGER_BYTES));
        if (ledger == NULL) {
            window->purses[kept++] = *one;
            continue;
        }
        CHECK(one->purse.ceiling == one->purse.spent);
        spent += one->purse.spent;
        ledger->closed = ledger->folded = true;
        ledger->purses--;
        fsm->purses_count--;
    }
    window->purses_count = kept;
    return spent;
}

void fsm_purses_fold(struct fsm *fsm, const struct map *ledgers, struct fsm_ledger *sums)
{
    const struct bytes id = bytes_of(sums->id, LEDGER_BYTES);
    for (size_t i = 0; i < fsm->windows.count; i++) {
        struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        const uint64_t spent = remove_purses(fsm, window, ledgers);
        if (spent == 0 && window->purses_count > 0) {
            continue;
        }
        if (find_purse(window, id) == NULL) {
            insert_purse(fsm, window, sums, (struct purse){0});
        }
        struct purse *sum = find_purse(window, id);
        sum->spent += spent;
        sum->ceiling += spent;
    }
}

/* In one pass: at midnight half of the table may go. */
void fsm_budgets_turn(struct fsm *fsm)
{
    size_t kept = 0;
    for (size_t i = 0; i < fsm->windows.count; i++) {
        struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        const uint64_t current = purse_window(window->kind, fsm->hour);
        if (window->window + 1 < current || window->window > current ||
            (window->leaves_hour != 0 && window->leaves_hour <= fsm->hour)) {
            free_window(fsm, window);
        } else {
            fsm->windows.items[kept++] = window;
        }
    }
    fsm->windows.count = kept;
}

void fsm_budgets_free(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->windows.count; i++) {
        mem_free(FSM_AT(fsm->windows, fsm_window, i)->purses);
    }
    fsm_table_free(&fsm->windows);
    fsm_table_free(&fsm->budgets);
    fsm_table_free(&fsm->alerts);
    fsm_table_free(&fsm->allowances);
    fsm->purses_count = fsm->untold = 0;
}

/* ---- purses ------------------------------------------------------------------------------------------------------ */

size_t fsm_purses_max(const struct fsm *fsm)
{
    return fsm->level >= 2 ? (size_t)FSM_PURSES_MAX >> fsm->scale_down : (size_t)FSM_PURSES_LEVEL_1_MAX;
}

static struct purse purse_of(const struct proto_purse *from)
{
    return (struct purse){.version = {.incarnation = from->incarnation, .index = from->index},
                          .spent = from->spent,
                          .ceiling = from->ceiling};
}

/* The window before the current one still takes what was spent in it. */
static bool window_is_open(const struct fsm *fsm, const struct proto_purse *of)
{
    const uint64_t current = purse_window((enum purse_kind)of->kind, fsm->hour);
    return of->window <= current && of->window + 1 >= current;
}

bool fsm_takes_purse(const struct fsm *fsm, struct bytes ledger, const struct proto_purse *of)
{
    const enum purse_kind kind = (enum purse_kind)of->kind;
    if (ledger.length != LEDGER_BYTES || of->owner.length == 0 || !window_is_open(fsm, of)) {
        return false;
    }
    if (find_purse(fsm_window_find(fsm, of->owner, kind, of->window), ledger) != NULL) {
        return true;
    }
    const struct fsm_ledger *known = fsm_ledger(fsm, ledger);
    const bool is_closed = known != NULL && known->closed;
    return !is_closed &&
           (!is_endless(kind) || fsm_budget(fsm, of->owner, kind) != NULL); /* or it would stay for good */
}

static uint64_t raise_of(const struct fsm *fsm, const struct proto_purse_row *row, bool is_closed)
{
    const bool is_denied = is_closed || fsm_awaits_purses(fsm, (enum purse_kind)row->purse.kind, row->purse.window);
    return is_denied ? 0 : row->raise_to;
}

/* After a restore, the journal's router has reported all its leases. Frees the others that the backup lists for it. */
void fsm_purses_forgotten(struct fsm *fsm, struct bytes ledger)
{
    for (size_t i = 0; i < fsm->windows.count; i++) {
        struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        struct purse *purse = find_purse(window, ledger);
        if (purse != NULL && purse->version.incarnation != fsm->incarnation) {
            window->held -= purse->ceiling - purse->spent;
            purse->ceiling = purse->spent;
            purse->version = (struct purse_version){fsm->incarnation, fsm->index};
        }
    }
}

/* A reported lease counts only once the router knows this incarnation: a grant from the former one may be in flight. */
static bool is_stated(const struct fsm *fsm, const struct proto_purse *said)
{
    return said->incarnation == fsm->incarnation || said->ceiling == 0;
}

/* Applies a journal's first row in a window. No lease is created if the router holds nothing and is granted nothing. */
static void apply_first(struct fsm *fsm, const struct proto_purse_row *from, uint64_t limit, uint64_t held,
                        struct fsm_outcome *outcome)
{
    struct purse_row row = {.said = purse_of(&from->purse), .raise_to = raise_of(fsm, from, false)};
    struct purse purse = purse_first(&row, fsm->incarnation);
    if (purse.ceiling > 0 && purse.version.index == 0) { /* after a restore: a new version acknowledges the lease */
        purse.version.index = fsm->index;
    }
    row.said.version = purse.version; /* a new lease has no version that the router could have missed */
    held += purse.ceiling;
    (void)purse_apply(&purse, &row, (struct purse_version){fsm->incarnation, fsm->index}, limit, &held);
    if (purse.ceiling == 0) {
        return;
    }
    if (fsm->purses_count >= fsm_purses_max(fsm)) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for %.*s's purse of router %.*s: there are %zu already",
                   (int)from->purse.owner.length, (const char *)from->purse.owner.data, (int)from->router.length,
                   from->router.length > 0 ? (const char *)from->router.data : "", fsm->purses_count);
        return;
    }
    struct fsm_ledger *ledger = fsm_ledger_put(fsm, from->ledger, from->router, outcome);
    if (ledger != NULL) {
        (void)add_purse(fsm, &from->purse, ledger, purse);
    }
}

static void apply_row(struct fsm *fsm, const struct proto_purse_row *from, uint64_t limit, bool is_of_now,
                      struct fsm_outcome *outcome)
{
    struct fsm_window *window =
        fsm_window_find(fsm, from->purse.owner, (enum purse_kind)from->purse.kind, from->purse.window);
    struct purse *purse = find_purse(window, from->ledger);
    const uint64_t held = window != NULL ? window->held : 0;
    if (!fsm_takes_purse(fsm, from->ledger, &from->purse) ||
        MAX_OF(from->purse.spent, from->purse.ceiling) > UINT64_MAX - held) {
        return;
    }
    if (purse == NULL) {
        if (is_of_now && is_stated(fsm, &from->purse)) {
            apply_first(fsm, from, limit, held, outcome);
        }
        return;
    }
    const struct fsm_ledger *ledger = fsm_ledger_put(fsm, from->ledger, from->router, outcome);
    struct purse_row row = {.said = purse_of(&from->purse), .raise_to = raise_of(fsm, from, ledger->closed)};
    if (!is_of_now || row.said.version.incarnation != fsm->incarnation) {
        row.said.version = (struct purse_version){UINT64_MAX, UINT64_MAX}; /* matches no real version */
    }
    window->spent -= purse->spent;
    (void)purse_apply(purse, &row, (struct purse_version){fsm->incarnation, fsm->index}, limit, &window->held);
    window->spent += purse->spent;
}

void fsm_apply_purses(struct fsm *fsm, const struct proto_cmd_purses *command, struct fsm_outcome *outcome)
{
    if (fsm->hour == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the cluster does not know the hour yet");
        return;
    }
    const size_t ledgers = fsm->ledgers.count;
    for (size_t i = 0; i < command->rows_count; i++) {
        const struct proto_purse_row *row = &command->rows[i];
        const enum purse_kind kind = (enum purse_kind)row->purse.kind;
        const struct fsm_budget *budget = fsm_budget(fsm, row->purse.owner, kind);
        apply_row(fsm, row, budget != NULL ? budget->limit : 0, command->incarnation == fsm->incarnation, outcome);
        struct fsm_window *window = budget != NULL && row->purse.window == purse_window(kind, fsm->hour)
                                        ? fsm_window_find(fsm, row->purse.owner, kind, row->purse.window)
                                        : NULL;
        if (window != NULL) {
            fsm_mark(fsm, window, budget->limit, row->is_used_up);
        }
    }
    for (size_t i = 0; i < command->stated_count && command->incarnation == fsm->incarnation; i++) {
        fsm_ledger_stated(fsm, command->stated[i].ledger);
    }
    if (fsm->ledgers.count > ledgers) {
        fsm_ledgers_tidy(fsm);
    }
}

bool fsm_purse_take(struct fsm *fsm, const struct proto_kept_purse *from)
{
    const struct purse purse = purse_of(&from->purse);
    struct fsm_ledger *ledger = fsm_ledger_find(fsm, from->ledger);
    struct fsm_window *window =
        fsm_window_find(fsm, from->purse.owner, (enum purse_kind)from->purse.kind, from->purse.window);
    if (ledger == NULL || fsm_purse(window, from->ledger) != NULL || fsm->purses_count >= fsm_purses_max(fsm) ||
        purse.spent > purse.ceiling || purse.ceiling > UINT64_MAX - (window != NULL ? window->held : 0)) {
        return false;
    }
    window = add_purse(fsm, &from->purse, ledger, purse);
    window->leaves_hour = from->leaves_hour;
    window->marks = (uint8_t)from->marks;
    fsm_set_untold(fsm, window, (unsigned)from->untold);
    return true;
}

/* ---- what was used before a budget -------------------------------------------------------------------------------- */

/* Adds what the window's leases don't account for: they have some of it if the budget has served meanwhile, or was set before. False: there
 * is no room for that. */
static bool count_earlier(struct fsm *fsm, const struct fsm_budget *budget, const struct proto_budget_usage *usage)
{
    struct fsm_window *window = fsm_window_find(fsm, usage->owner, budget->kind, usage->window);
    if (usage->used <= (window != NULL ? window->spent : 0)) {
        return true;
    }
    struct fsm_ledger *sums = fsm_ledger_of_sums(fsm);
    const struct bytes id = bytes_of(sums->id, LEDGER_BYTES);
    if (find_purse(window, id) == NULL) {
        if (fsm->purses_count >= fsm_purses_max(fsm)) {
            return false;
        }
        const struct proto_purse of = {.owner = usage->owner, .kind = usage->kind, .window = usage->window};
        window = add_purse(fsm, &of, sums, (struct purse){0});
    }
    const uint64_t more = MIN_OF(usage->used - window->spent, UINT64_MAX - window->held);
    struct purse *sum = find_purse(window, id);
    sum->spent += more;
    sum->ceiling += more;
    window->spent += more;
    window->held += more;
    fsm->recounted_index = fsm->index;
    fsm_mark(fsm, window, budget->limit, false);
    return true;
}

void fsm_apply_budgets_count(struct fsm *fsm, const struct proto_cmd_budgets_count *command,
                             struct fsm_outcome *outcome)
{
    (void)outcome;
    for (size_t i = 0; i < command->budgets_count; i++) {
        const struct proto_budget_usage *usage = &command->budgets[i];
        char name[FSM_NAME_MAX + 1];
        (void)name_budget(name, usage->owner, (enum purse_kind)usage->kind);
        struct fsm_budget *budget = fsm_table_find(&fsm->budgets, name);
        if (budget != NULL && budget->is_uncounted && usage->window == purse_window(budget->kind, fsm->hour)) {
            budget->is_uncounted = !count_earlier(fsm, budget, usage);
        }
    }
}

/* ---- lost ledgers ------------------------------------------------------------------------------------------------ */

/* The journal's unspent leases of current money budgets: the most that a release could let be spent twice. */
static uint64_t money_held(const struct fsm *fsm, struct bytes ledger)
{
    uint64_t held = 0;
    const struct fsm_ledger *known = fsm_ledger(fsm, ledger);
    for (size_t i = 0; known != NULL && known->awaited && i < fsm->budgets.count; i++) { /* unknown: assume all */
        const struct fsm_budget *budget = FSM_AT(fsm->budgets, fsm_budget, i);
        held += purse_is_of_tokens(budget->kind) ? 0 : MIN_OF(budget->limit, UINT64_MAX - held);
    }
    for (size_t i = 0; held == 0 && i < fsm->windows.count; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        const struct purse *purse = fsm_purse(window, ledger);
        if (purse != NULL && !purse_is_of_tokens(window->kind) &&
            window->window == purse_window(window->kind, fsm->hour) &&
            fsm_budget(fsm, bytes_of_text(window->owner), window->kind) != NULL) {
            held += MIN_OF(purse->ceiling - purse->spent, UINT64_MAX - held);
        }
    }
    return held;
}

bool fsm_ledger_holds(const struct fsm *fsm, const struct fsm_ledger *ledger)
{
    bool holds = ledger->awaited;
    for (size_t i = 0; !holds && ledger->purses > 0 && i < fsm->windows.count; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        const struct purse *purse = fsm_purse(window, bytes_of(ledger->id, LEDGER_BYTES));
        holds =
            purse != NULL && purse->ceiling > purse->spent && window->window == purse_window(window->kind, fsm->hour);
    }
    return holds;
}

void fsm_apply_ledger_release(struct fsm *fsm, const struct proto_cmd_ledger_release *command,
                              struct fsm_outcome *outcome)
{
    struct fsm_ledger *ledger = fsm_ledger_find(fsm, command->ledger);
    const uint64_t held = money_held(fsm, command->ledger);
    if (ledger == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such ledger");
        return;
    }
    if (ledger->closed) {
        fsm_refuse(outcome, STATUS_EXISTS, "ledger %s was released before", ledger->name);
        return;
    }
    if (held > command->accepted) {
        fsm_refuse(outcome, STATUS_CONFLICT, "ledger %s of router %s may still spend %llu.%010llu", ledger->name,
                   ledger->router, (unsigned long long)(held / 10000000000), (unsigned long long)(held % 10000000000));
        return;
    }
    for (size_t i = 0; i < fsm->windows.count; i++) {
        struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        struct purse *purse = find_purse(window, command->ledger);
        if (purse != NULL && purse->ceiling > purse->spent) {
            window->held -= purse->ceiling - purse->spent;
            purse->ceiling = purse->spent;
            purse->version = (struct purse_version){fsm->incarnation, fsm->index};
        }
    }
    ledger->closed = true;
    fsm_await_no_more(fsm, ledger);
    fsm_ledgers_tidy(fsm);
}
