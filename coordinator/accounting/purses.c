/* coordinator/accounting/purses.c: see purses.h. One pass (a look) goes through all lease requests (wishes), budget by
 * budget, and chooses a row for each that changes the log. */
#include "coordinator/accounting/purses.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/state/fsm_table.h"

enum {
    LEDGER_BYTES = 16,
    ROWS_MAX = 2048, /* of a command: half a MiB at most */
    STATED_MAX = 256,
    WISHES_KEPT_US = 60000000,
    STATES_MAX = 2048,  /* of an answer */
    RECALLS_MAX = 1024, /* of those */
    AHEAD_PARTS = 8     /* less than this part of what would last for a while is not worth a command */
};

struct purses_wish {
    char owner[FSM_OWNER_MAX + 1];
    enum purse_kind kind;
    uint64_t window;
    struct purse said;
    uint64_t wants, ahead;
    uint64_t since_us; /* when it began to want */
    bool is_idle;
    bool is_short, exhausted; /* as of the last look */
};

struct purses_ledger {
    char name[FSM_NAME_MAX + 1]; /* its id in hex */
    uint8_t id[LEDGER_BYTES];
    char router[65];
    uint64_t incarnation, heard_us, channel;
    uint64_t unstated;         /* purses of which the log has said nothing since it was restored */
    uint64_t sequence, looked; /* of the newest ask, and of the one that the last look saw */
    bool is_asked;             /* since the last look */
    bool is_proposed;          /* a command is under way that changes a purse of it */
    bool is_due;               /* for an answer */
    bool is_closed;            /* in the log, as of the last look at its wishes */
    struct purses_wish *wishes;
    size_t wishes_count;
    ARRAY(struct purses_wish) recalls; /* purses that it did not name and shall give back, as of the last look */
};

static struct purses_ledger *ledger_at(const struct purses *purses, size_t position)
{
    return FSM_AT(purses->ledgers, purses_ledger, position);
}

static struct purses_ledger *find(const struct purses *purses, struct bytes id)
{
    char name[2 * LEDGER_BYTES + 1];
    if (id.length != LEDGER_BYTES) {
        return NULL;
    }
    crypto_hex(name, id.data, id.length);
    return fsm_table_find(&purses->ledgers, name);
}

/* ---- asks -------------------------------------------------------------------------------------------------------- */

void purses_free(struct purses *purses)
{
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        mem_free(ledger_at(purses, i)->wishes);
        mem_free(ledger_at(purses, i)->recalls.items);
    }
    fsm_table_free(&purses->ledgers);
}

void purses_lead(struct purses *purses, bool leading, uint64_t now_us)
{
    purses_free(purses);
    *purses = (struct purses){.leading = leading, .leading_since_us = now_us, .due_us = UINT64_MAX, .routers = 1};
}

void purses_slept(struct purses *purses, uint64_t slept_us, uint64_t now_us)
{
    purses->leading_since_us = MIN_OF(purses->leading_since_us + slept_us, now_us);
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        struct purses_ledger *ledger = ledger_at(purses, i);
        ledger->heard_us = MIN_OF(ledger->heard_us + slept_us, now_us);
    }
}

static struct purses_ledger *put_ledger(struct purses *purses, const struct proto_purse_ask *ask)
{
    struct purses_ledger *ledger = find(purses, ask->ledger);
    if (ledger == NULL && purses->ledgers.count == PURSES_LEDGERS_MAX) {
        struct purses_ledger *silent = ledger_at(purses, 0);
        for (size_t i = 1; i < purses->ledgers.count; i++) {
            silent = ledger_at(purses, i)->heard_us < silent->heard_us ? ledger_at(purses, i) : silent;
        }
        mem_free(silent->wishes);
        mem_free(silent->recalls.items);
        fsm_table_remove(&purses->ledgers, silent->name);
    }
    if (ledger == NULL) {
        char name[2 * LEDGER_BYTES + 1];
        crypto_hex(name, ask->ledger.data, LEDGER_BYTES);
        ledger = fsm_table_put(&purses->ledgers, name, sizeof(*ledger));
        memcpy(ledger->id, ask->ledger.data, LEDGER_BYTES);
    }
    return ledger;
}

/* Finds the same wish in the previous ask. Their order rarely changes, so the search starts after the last match. */
static const struct purses_wish *earlier(const struct purses_ledger *ledger, const struct proto_purse *of, size_t *next)
{
    for (size_t i = 0; i < ledger->wishes_count; i++) {
        const struct purses_wish *wish = &ledger->wishes[(*next + i) % ledger->wishes_count];
        if (wish->window == of->window && (uint64_t)wish->kind == of->kind &&
            bytes_equal(bytes_of_text(wish->owner), of->owner)) {
            *next += i + 1;
            return wish;
        }
    }
    return NULL;
}

static struct purses_wish wish_of(const struct proto_purse_wish *from, const struct purses_wish *before,
                                  uint64_t now_us)
{
    struct purses_wish wish = {.kind = (enum purse_kind)from->purse.kind,
                               .window = from->purse.window,
                               .said = {.version = {.incarnation = from->purse.incarnation, .index = from->purse.index},
                                        .spent = from->purse.spent,
                                        .ceiling = MAX_OF(from->purse.ceiling, from->purse.spent)},
                               .wants = from->wants,
                               .ahead = from->ahead,
                               .is_idle = from->is_idle,
                               .since_us = now_us};
    FSM_SET(wish.owner, from->purse.owner);
    if (before != NULL) {
        const bool still_waits = before->wants > 0 && before->said.version.index == wish.said.version.index;
        wish.since_us = still_waits ? before->since_us : now_us;
        wish.is_short = before->is_short;
        wish.exhausted = before->exhausted;
    }
    return wish;
}

void purses_take(struct purses *purses, const struct proto_purse_ask *ask, uint64_t channel, uint64_t now_us)
{
    if (!purses->leading || ask->ledger.length != LEDGER_BYTES) {
        return;
    }
    struct purses_ledger *ledger = put_ledger(purses, ask);
    if (ask->sequence < ledger->sequence) {
        return; /* a stale ask: its router might never return the grant */
    }
    struct purses_wish *wishes = mem_new_array(struct purses_wish, MAX_OF(ask->wishes_count, (size_t)1));
    size_t next = 0;
    for (size_t i = 0; i < ask->wishes_count; i++) {
        wishes[i] = wish_of(&ask->wishes[i], earlier(ledger, &ask->wishes[i].purse, &next), now_us);
    }
    mem_free(ledger->wishes);
    ledger->wishes = wishes;
    ledger->wishes_count = ask->wishes_count;
    FSM_SET(ledger->router, ask->router);
    ledger->incarnation = ask->incarnation;
    ledger->unstated = ask->unstated;
    ledger->heard_us = now_us;
    ledger->channel = channel;
    ledger->sequence = ask->sequence;
    ledger->is_asked = true;
    purses->due_us = MIN_OF(purses->due_us, MAX_OF(now_us, purses->next_us));
}

uint64_t purses_silent_us(const struct purses *purses, struct bytes ledger, uint64_t now_us)
{
    const struct purses_ledger *known = find(purses, ledger);
    return known != NULL ? now_us - known->heard_us : UINT64_MAX;
}

bool purses_is_standing(const struct purses *purses, struct bytes id, const struct fsm_window *window, uint64_t now_us)
{
    const struct proto_purse of = {
        .owner = bytes_of_text(window->owner), .kind = window->kind, .window = window->window};
    size_t next = 0;
    if (purses_silent_us(purses, id, now_us) >= PURSES_SILENT_AFTER_US) {
        return false;
    }
    const struct purses_wish *wish = earlier(find(purses, id), &of, &next);
    return wish == NULL || wish->is_idle;
}

/* ---- a look ------------------------------------------------------------------------------------------------------ */

/* How a wish changes the log, in the command's order: returns come first, so that they can be granted again. */
enum change { LOWERED, RAISED, SPENT, NOTHING };

struct choice {
    struct purses_ledger *ledger;
    struct purses_wish *wish;
    const struct purse *purse; /* in the log; NULL: none */
    enum change change;
    uint64_t raise_to;
    bool may_rise;
    bool holds;
    bool is_used_up; /* and the log has to hear it */
};

/* All choices about one budget in one of its windows. */
struct group {
    const struct purses *purses;
    const struct fsm *fsm;
    uint64_t now_us;
    struct choice *choices;
    size_t count;
    const struct fsm_window *window; /* NULL: nothing is spent or held */
    uint64_t limit, held;            /* as it will be after the command */
};

static int compare_subjects(const struct purses_wish *a, const struct purses_wish *b)
{
    const int order = strcmp(a->owner, b->owner);
    if (order != 0 || a->kind != b->kind) {
        return order != 0 ? order : (int)a->kind - (int)b->kind;
    }
    return (a->window > b->window) - (a->window < b->window);
}

/* Sorts by budget and window, then by the longest wait. */
static int compare_choices(const void *left, const void *right)
{
    const struct choice *a = left, *b = right;
    const int order = compare_subjects(a->wish, b->wish);
    if (order != 0) {
        return order;
    }
    if (a->wish->since_us != b->wish->since_us) {
        return a->wish->since_us < b->wish->since_us ? -1 : 1;
    }
    return strcmp(a->ledger->name, b->ledger->name);
}

static bool is_silent(const struct group *group, const struct purses_ledger *ledger)
{
    return ledger == NULL || group->now_us - ledger->heard_us >= PURSES_SILENT_AFTER_US;
}

static uint64_t limit_of(const struct fsm *fsm, const char *owner, enum purse_kind kind)
{
    const struct fsm_budget *budget = fsm_budget(fsm, bytes_of_text(owner), kind);
    return budget != NULL ? budget->limit : 0;
}

static uint64_t free_of(const struct group *group)
{
    return group->limit > group->held ? group->limit - group->held : 0;
}

static struct proto_purse told(const struct purses_wish *wish)
{
    return (struct proto_purse){.owner = bytes_of_text(wish->owner),
                                .kind = wish->kind,
                                .window = wish->window,
                                .incarnation = wish->said.version.incarnation,
                                .index = wish->said.version.index,
                                .spent = wish->said.spent,
                                .ceiling = wish->said.ceiling};
}

/* Compares the lease that the router reported with the log's. */
static void choose_said(struct group *group, struct choice *choice)
{
    const struct purses_wish *wish = choice->wish;
    const struct purses_ledger *ledger = choice->ledger;
    const struct bytes id = bytes_of(ledger->id, LEDGER_BYTES);
    const struct purse *purse = fsm_purse(group->window, id);
    const struct proto_purse said = told(wish);
    const uint64_t incarnation = group->fsm->incarnation;
    choice->purse = purse;
    choice->change = NOTHING;
    if (said.incarnation != incarnation && (purse != NULL || said.ceiling > 0)) {
        return; /* the router will hear of this log, and state the purse for it */
    }
    if (purse == NULL && !fsm_takes_purse(group->fsm, id, &said)) {
        return;
    }
    if (purse != NULL && purse->version.incarnation != incarnation && said.index == 0) { /* which it does now */
        choice->change = LOWERED;
        group->held += MAX_OF(said.ceiling, purse->spent);
        group->held -= purse->ceiling;
        return;
    }
    const bool has_seen = purse == NULL || (!purse_version_is_newer(purse->version, wish->said.version) &&
                                            !purse_version_is_newer(wish->said.version, purse->version));
    if (wish->said.spent > (purse != NULL ? purse->spent : 0)) {
        choice->change = SPENT;
    }
    if (purse == NULL && wish->said.ceiling > 0) {
        choice->change = LOWERED; /* or first told of */
        group->held += wish->said.ceiling;
    } else if (purse != NULL && has_seen && MAX_OF(wish->said.ceiling, purse->spent) < purse->ceiling) {
        choice->change = LOWERED;
        group->held -= purse->ceiling - MAX_OF(wish->said.ceiling, purse->spent);
    } else if (purse != NULL && has_seen &&
               wish->said.ceiling > purse->ceiling) { /* overdrawn: a raise covers that, too */
        group->held += MIN_OF(wish->said.ceiling - purse->ceiling, UINT64_MAX - group->held);
    }
    choice->may_rise = has_seen && !is_silent(group, ledger) && ledger->incarnation <= group->fsm->incarnation &&
                       wish->window == purse_window(wish->kind, group->fsm->hour) && !ledger->is_closed &&
                       !fsm_awaits_purses(group->fsm, wish->kind, wish->window);
}

/* Grants what requests wait for, in full or not at all, oldest first. Returns how many wishes got nothing. */
static size_t give_wanted(struct group *group)
{
    size_t waiting = 0;
    for (size_t i = 0; i < group->count; i++) {
        struct choice *choice = &group->choices[i];
        if (!choice->may_rise || choice->wish->wants == 0) {
            continue;
        }
        if (choice->wish->wants > free_of(group)) {
            waiting++;
            continue;
        }
        choice->change = RAISED;
        choice->raise_to = choice->wish->said.ceiling + choice->wish->wants;
        group->held += choice->wish->wants;
    }
    return waiting;
}

/* Grants amounts in advance: to routers that get a grant anyway, or have less than half of their advance left. */
static void give_ahead(struct group *group)
{
    size_t spenders = 0;
    for (size_t i = 0; i < group->count; i++) {
        spenders += group->choices[i].may_rise;
    }
    const uint64_t share = spenders > 0 ? free_of(group) / 2 / spenders : 0;
    for (size_t i = 0; i < group->count && share > 0; i++) {
        struct choice *choice = &group->choices[i];
        const struct purses_wish *wish = choice->wish;
        const uint64_t more = MIN_OF(wish->ahead, share);
        const bool is_worth_it = choice->change == RAISED || (wish->ahead > wish->said.ceiling - wish->said.spent &&
                                                              more >= wish->ahead / AHEAD_PARTS);
        if (choice->may_rise && more > 0 && is_worth_it) {
            choice->raise_to = MAX_OF(choice->raise_to, wish->said.ceiling) + more;
            choice->change = RAISED;
            group->held += more;
        }
    }
}

static bool is_named_by(const struct group *group, const struct purses_ledger *ledger)
{
    size_t i = 0;
    while (i < group->count && group->choices[i].ledger != ledger) {
        i++;
    }
    return i < group->count;
}

static struct purses_wish recall_of(const struct fsm_window *window)
{
    struct purses_wish wish = {.kind = window->kind, .window = window->window, .is_short = true};
    memcpy(wish.owner, window->owner, sizeof(wish.owner));
    return wish;
}

/* Recalls the leases of routers that are in contact but did not mention this budget, and counts them. */
static size_t recall(const struct group *group)
{
    const struct fsm_window *window = group->window;
    size_t holders = 0;
    for (size_t i = 0; window != NULL && i < window->purses_count; i++) {
        const struct fsm_purse *one = &window->purses[i];
        struct purses_ledger *ledger = find(group->purses, bytes_of(one->ledger, LEDGER_BYTES));
        if (one->purse.ceiling == one->purse.spent || is_silent(group, ledger) || is_named_by(group, ledger)) {
            continue;
        }
        holders++;
        ledger->is_asked = true; /* as if: it is answered at once */
        if (ledger->recalls.count < RECALLS_MAX) {
            *ARRAY_PUSH(&ledger->recalls) = recall_of(window);
        }
    }
    return holders;
}

/* Marks and counts the routers that could still return something: those in contact that hold more than they have
 * spent. */
static size_t mark_holders(struct group *group)
{
    size_t holders = 0;
    for (size_t i = 0; i < group->count; i++) {
        struct choice *choice = &group->choices[i];
        const uint64_t spent = choice->wish->said.spent, ceiling = choice->purse != NULL ? choice->purse->ceiling : 0;
        choice->holds = !is_silent(group, choice->ledger) &&
                        (choice->change == RAISED || MAX_OF(choice->wish->said.ceiling, ceiling) > spent);
        holders += choice->holds;
    }
    return holders + recall(group);
}

/* Reports the budget as used up, once, if the window has not reached that alert threshold. */
static void tell_used_up(const struct group *group, struct choice *choice)
{
    const struct fsm_window *window = group->window;
    choice->is_used_up = choice->wish->exhausted && window != NULL &&
                         (purse_marks(window->spent, group->limit, true) & ~(unsigned)window->marks) != 0;
    if (choice->is_used_up && choice->change == NOTHING) {
        choice->change = SPENT;
    }
}

static void choose(struct group *group)
{
    const struct purses_wish *first = group->choices[0].wish;
    group->window = fsm_window(group->fsm, bytes_of_text(first->owner), first->kind, first->window);
    group->limit = limit_of(group->fsm, first->owner, first->kind);
    group->held = group->window != NULL ? group->window->held : 0;
    for (size_t i = 0; i < group->count; i++) {
        choose_said(group, &group->choices[i]);
    }
    const size_t waiting = give_wanted(group);
    if (waiting == 0) {
        give_ahead(group);
    }
    const bool is_known = group->now_us - group->purses->leading_since_us >= PURSES_SILENT_AFTER_US;
    const size_t holders = waiting > 0 || group->held > group->limit ? mark_holders(group) : 0;
    for (size_t i = 0; i < group->count; i++) {
        struct choice *choice = &group->choices[i];
        const bool waits = choice->may_rise && choice->wish->wants > 0 && choice->change != RAISED;
        choice->wish->is_short = group->held > group->limit || waiting > waits;
        choice->wish->exhausted = waits && is_known && holders == choice->holds;
        tell_used_up(group, choice);
    }
}

static int compare_to_choice(const void *wish, const void *choice)
{
    return compare_subjects(wish, ((const struct choice *)choice)->wish);
}

/* A limit was lowered or removed, and none of the sorted choices is about that budget. */
static void recall_exceeding(struct purses *purses, const struct fsm *fsm, const struct choice *choices, size_t count,
                             uint64_t now_us)
{
    size_t holders = 0;
    for (size_t i = 0; i < fsm->windows.count; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        if (window->held == window->spent || window->held <= limit_of(fsm, window->owner, window->kind)) {
            continue;
        }
        const struct purses_wish wish = recall_of(window);
        if (bsearch(&wish, choices, count, sizeof(*choices), compare_to_choice) == NULL) {
            holders += recall(&(struct group){.purses = purses, .now_us = now_us, .window = window});
        } else {
            holders++; /* its next ask may not name it */
        }
    }
    purses->may_exceed = holders > 0 || now_us - purses->leading_since_us < PURSES_SILENT_AFTER_US;
}

/* Those that are members, or more while one is handing over to its successor. */
static size_t count_routers(const struct purses *purses, const struct fsm *fsm, uint64_t now_us)
{
    size_t members = 0, heard = 0;
    for (size_t i = 0; i < fsm->members.count; i++) {
        members += FSM_AT(fsm->members, fsm_member, i)->role == PROTO_MEMBER_ROUTER;
    }
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        heard += now_us - ledger_at(purses, i)->heard_us < PURSES_SILENT_AFTER_US;
    }
    return MAX_OF(MAX_OF(members, heard), (size_t)1);
}

static size_t look(struct purses *purses, const struct fsm *fsm, uint64_t now_us, struct choice **choices)
{
    size_t count = 0, at = 0;
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        struct purses_ledger *ledger = ledger_at(purses, i);
        if (!ledger->is_asked &&
            now_us - ledger->heard_us > WISHES_KEPT_US) { /* or each look would sort those of all past routers */
            mem_free(ledger->wishes);
            ledger->wishes = NULL;
            ledger->wishes_count = 0;
        }
        count += ledger->wishes_count;
    }
    struct choice *all = mem_new_array(struct choice, MAX_OF(count, (size_t)1));
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        struct purses_ledger *ledger = ledger_at(purses, i);
        const struct fsm_ledger *known =
            ledger->wishes_count > 0 ? fsm_ledger(fsm, bytes_of(ledger->id, LEDGER_BYTES)) : NULL;
        ledger->is_closed = known != NULL && known->closed;
        ledger->recalls.count = 0;
        for (size_t j = 0; j < ledger->wishes_count; j++) {
            all[at++] = (struct choice){.ledger = ledger, .wish = &ledger->wishes[j]};
        }
    }
    qsort(all, count, sizeof(*all), compare_choices);
    for (size_t from = 0, to; from < count; from = to) {
        for (to = from + 1; to < count && compare_subjects(all[from].wish, all[to].wish) == 0;) {
            to++;
        }
        struct group group = {
            .purses = purses, .fsm = fsm, .now_us = now_us, .choices = &all[from], .count = to - from};
        choose(&group);
    }
    if (purses->may_exceed) {
        recall_exceeding(purses, fsm, all, count, now_us);
    }
    purses->routers = count_routers(purses, fsm, now_us);
    *choices = all;
    return count;
}

/* ---- commands ---------------------------------------------------------------------------------------------------- */

/* Whether the log has room for the lease. A new lease that it would refuse is not proposed. */
static bool has_room(struct purses *purses, const struct fsm *fsm, const struct choice *choice)
{
    if (choice->purse != NULL || (fsm->purses_count < fsm_purses_max(fsm) &&
                                  (fsm->ledgers.count < fsm_ledgers_max(fsm) ||
                                   fsm_ledger(fsm, bytes_of(choice->ledger->id, LEDGER_BYTES)) != NULL))) {
        return true;
    }
    memcpy(purses->without_room, choice->wish->owner, sizeof(purses->without_room));
    return false;
}

/* The rows of a command, of which `changes` are more than what was spent. Where there are too many, the next command
 * begins with those that are left. */
static size_t fill_rows(struct purses *purses, const struct fsm *fsm, const struct choice *choices, size_t count,
                        struct proto_purse_row *rows, size_t *changes)
{
    size_t rows_count = 0, left = 0;
    const size_t first = purses->first < count ? purses->first : 0;
    purses->without_room[0] = '\0';
    for (enum change change = LOWERED; change < NOTHING; change++) {
        *changes = change == SPENT ? rows_count : 0;
        for (size_t i = 0; i < count && rows_count < ROWS_MAX; i++) {
            const struct choice *choice = &choices[(first + i) % count];
            if (choice->change == change && has_room(purses, fsm, choice)) {
                choice->ledger->is_proposed |= change != SPENT;
                rows[rows_count++] = (struct proto_purse_row){.ledger = bytes_of(choice->ledger->id, LEDGER_BYTES),
                                                              .router = bytes_of_text(choice->ledger->router),
                                                              .purse = told(choice->wish),
                                                              .raise_to = choice->raise_to,
                                                              .is_used_up = choice->is_used_up};
                left = (first + i + 1) % count;
            }
        }
    }
    purses->first = rows_count == ROWS_MAX ? left : 0;
    return rows_count;
}

/* After a restore, lists the journals that have reported all their leases. The ids are borrowed. */
static size_t fill_stated(struct purses *purses, const struct fsm *fsm, struct proto_stated_ledger *stated)
{
    size_t count = 0;
    for (size_t i = 0; fsm->awaited_count > 0 && i < purses->ledgers.count && count < STATED_MAX; i++) {
        const struct purses_ledger *ledger = ledger_at(purses, i);
        const struct bytes id = bytes_of(ledger->id, LEDGER_BYTES);
        const struct fsm_ledger *known = fsm_ledger(fsm, id);
        if (known != NULL && known->awaited && ledger->incarnation == fsm->incarnation && ledger->unstated == 0) {
            stated[count++] = (struct proto_stated_ledger){.ledger = id};
        }
    }
    return count;
}

/* Each ask is answered now, or after the command that changes one of its leases. */
static void settle_asks(struct purses *purses)
{
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        struct purses_ledger *ledger = ledger_at(purses, i);
        ledger->is_due |= ledger->is_asked && !ledger->is_proposed;
        ledger->is_asked = false;
        ledger->looked = ledger->sequence;
    }
}

bool purses_step(struct purses *purses, const struct fsm *fsm, uint64_t now_us, struct buf *out)
{
    const uint64_t changed_index = MAX_OF(fsm->wanted_index, fsm->recounted_index);
    if (purses->leading && purses->wanted_index != changed_index) { /* a limit may be lower, or more be spent */
        purses->wanted_index = changed_index;
        purses->may_exceed = true;
        purses->due_us = MIN_OF(purses->due_us, MAX_OF(now_us, purses->next_us));
    }
    if (!purses->leading || purses->under_way || now_us < purses->due_us || fsm->hour == 0) {
        return false;
    }
    struct choice *choices;
    struct error error;
    struct proto_stated_ledger stated[STATED_MAX];
    size_t changes;
    const size_t count = look(purses, fsm, now_us, &choices);
    struct proto_purse_row *rows = mem_new_array(struct proto_purse_row, MIN_OF(count, (size_t)ROWS_MAX));
    const struct proto_cmd_purses command = {.incarnation = fsm->incarnation,
                                             .rows = rows,
                                             .rows_count = fill_rows(purses, fsm, choices, count, rows, &changes),
                                             .stated = stated,
                                             .stated_count = fill_stated(purses, fsm, stated)};
    settle_asks(purses);
    purses->due_us = command.rows_count > 0 ? purses->next_spent_us : UINT64_MAX;
    if (changes > 0 || command.stated_count > 0 || (command.rows_count > 0 && now_us >= purses->next_spent_us)) {
        const enum status status = proto_encode(out, PROTO_CMD_PURSES, &command, &error);
        CHECK(status == STATUS_OK);
        purses->under_way = true;
        purses->next_us = now_us + PURSES_EVERY_US;
        purses->next_spent_us = now_us + PURSES_SPENT_EVERY_US;
    }
    mem_free(rows);
    mem_free(choices);
    return purses->under_way;
}

void purses_done(struct purses *purses)
{
    for (size_t i = 0; i < purses->ledgers.count; i++) {
        struct purses_ledger *ledger = ledger_at(purses, i);
        ledger->is_due |= ledger->is_proposed;
        ledger->is_proposed = false;
    }
    purses->under_way = false;
    purses->due_us = purses->leading ? purses->next_us : UINT64_MAX; /* for those who could not be served before */
}

/* ---- answers ----------------------------------------------------------------------------------------------------- */

/* What give_ahead would give if all routers asked at once. Standing shares leave half of the log's purses to requests. */
static uint64_t offer_of(const struct purses *purses, const struct fsm *fsm, const struct purses_ledger *ledger,
                         const struct proto_purse_state *state)
{
    const bool has_room = state->purse.index != 0 || fsm->purses_count < fsm_purses_max(fsm) / 2;
    return has_room && !ledger->is_closed && !state->awaits && !state->is_short ? state->free / 2 / purses->routers : 0;
}

static struct proto_purse_state state_of(const struct purses *purses, const struct fsm *fsm,
                                         const struct purses_ledger *ledger, const struct purses_wish *wish)
{
    const struct bytes owner = bytes_of_text(wish->owner);
    const struct fsm_window *window = fsm_window(fsm, owner, wish->kind, wish->window);
    const struct purse *purse = fsm_purse(window, bytes_of(ledger->id, LEDGER_BYTES));
    const uint64_t limit = limit_of(fsm, wish->owner, wish->kind), held = window != NULL ? window->held : 0;
    const struct proto_purse none = {
        .owner = owner, .kind = wish->kind, .window = wish->window, .incarnation = fsm->incarnation};
    struct proto_purse_state state = {.purse = purse != NULL ? fsm_purse_told(window, purse) : none,
                                      .is_short = wish->is_short,
                                      .exhausted = wish->exhausted,
                                      .free = limit > held ? limit - held : 0,
                                      .excess = held > limit ? held - limit : 0,
                                      .awaits = fsm_awaits_purses(fsm, wish->kind, wish->window)};
    state.offer = offer_of(purses, fsm, ledger, &state);
    return state;
}

/* A day's purses stay in the log beside the next day's, so each counts twice. */
static size_t standing_max(const struct purses *purses, const struct fsm *fsm)
{
    return MIN_OF(fsm_purses_max(fsm) / 4 / purses->routers, (size_t)PURSE_STANDING_MAX);
}

bool purses_answer(struct purses *purses, const struct fsm *fsm, uint64_t *channel, struct buf *out)
{
    size_t at = 0;
    while (at < purses->ledgers.count && !ledger_at(purses, at)->is_due) {
        at++;
    }
    if (at == purses->ledgers.count) {
        return false;
    }
    struct purses_ledger *ledger = ledger_at(purses, at);
    const struct fsm_ledger *known = fsm_ledger(fsm, bytes_of(ledger->id, LEDGER_BYTES));
    struct proto_purse_answer answer = {.ledger = bytes_of(ledger->id, LEDGER_BYTES),
                                        .incarnation = fsm->incarnation,
                                        .hour = fsm->hour,
                                        .sequence = ledger->looked,
                                        .is_closed = known != NULL && known->closed,
                                        .is_folded = known != NULL && known->folded,
                                        .index = fsm->index,
                                        .is_awaited = known != NULL && known->awaited,
                                        .listed = ledger->sequence,
                                        .standing_max = standing_max(purses, fsm),
                                        .routers = purses->routers};
    const size_t named = ledger->wishes_count, count = MIN_OF(named + ledger->recalls.count, (size_t)STATES_MAX);
    answer.purses = mem_new_array(struct proto_purse_state, count);
    for (size_t i = 0; i < count; i++) {
        const struct proto_purse_state state =
            state_of(purses, fsm, ledger, i < named ? &ledger->wishes[i] : &ledger->recalls.items[i - named]);
        if (state.purse.ceiling > 0 || fsm_takes_purse(fsm, answer.ledger, &state.purse)) {
            answer.purses[answer.purses_count++] = state;
        }
    }
    struct error error;
    const enum status status = proto_encode(out, PROTO_PURSE_ANSWER, &answer, &error);
    CHECK(status == STATUS_OK);
    mem_free(answer.purses);
    ledger->is_due = false;
    *channel = ledger->channel;
    return true;
}
