/* coordinator/accounting/purses_report.c: budgets as operators see them: what is spent, and who holds what. */
#include "base/check.h"
#include "base/mem.h"
#include "coordinator/accounting/purses.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_table.h"
#include "proto/allowance.h"

enum {
    LEDGER_BYTES = 16,
    REPORT_BUDGETS_MAX = 8192, /* of a page, */
    REPORT_PURSES_MAX = 32768  /* which ends with the budget that reaches so many */
};

bool purses_are_awaited(const struct fsm *fsm)
{
    bool are_awaited = false;
    for (size_t i = 0; fsm->awaited_count > 0 && i < fsm->budgets.count && !are_awaited; i++) {
        const enum purse_kind kind = FSM_AT(fsm->budgets, fsm_budget, i)->kind;
        are_awaited = fsm_awaits_purses(fsm, kind, purse_window(kind, fsm->hour));
    }
    return are_awaited;
}

static struct proto_budget_report report_of(const struct purses *purses, const struct fsm *fsm,
                                            const struct fsm_budget *budget, uint64_t now_us,
                                            struct proto_purse_report *rows)
{
    const struct bytes owner = bytes_of_text(budget->owner);
    const uint64_t number = purse_window(budget->kind, fsm->hour);
    const struct fsm_window *window = fsm_window(fsm, owner, budget->kind, number);
    const struct fsm_allowance *allowance = fsm_allowance(fsm, budget->owner);
    struct proto_budget_report report = {.owner = owner,
                                         .holder = bytes_of_text(allowance != NULL ? allowance->owner : ""),
                                         .model = bytes_of_text(allowance != NULL ? allowance->model : ""),
                                         .kind = budget->kind,
                                         .window = number,
                                         .limit = budget->limit,
                                         .is_uncounted = budget->is_uncounted,
                                         .purses = rows,
                                         .grace = fsm_grace(fsm, budget->owner, budget->kind)};
    for (size_t i = 0; window != NULL && i < window->purses_count; i++) {
        const struct fsm_purse *from = &window->purses[i];
        const struct bytes id = bytes_of(from->ledger, LEDGER_BYTES);
        const uint64_t silent_us = MIN_OF(purses_silent_us(purses, id, now_us), now_us - purses->leading_since_us);
        rows[report.purses_count++] = (struct proto_purse_report){.ledger = id,
                                                                  .router = bytes_of_text(fsm_ledger(fsm, id)->router),
                                                                  .spent = from->purse.spent,
                                                                  .ceiling = from->purse.ceiling,
                                                                  .silent_ms = silent_us / 1000};
        report.spent += from->purse.spent;
        report.held += from->purse.ceiling - from->purse.spent;
        report.standing += purses_is_standing(purses, id, window, now_us) ? from->purse.ceiling - from->purse.spent : 0;
    }
    return report;
}

/* The budgets of the owner and its allowances, or of all, from the cursor on. Returns the rows of their purses, to be freed. */
static struct proto_purse_report *fill_page(const struct purses *purses, const struct fsm *fsm,
                                            const struct proto_budgets_ask *ask, uint64_t now_us,
                                            struct proto_budgets *answer)
{
    char first[FSM_NAME_MAX + 1];
    const size_t rows_max = MIN_OF(fsm->purses_count, (size_t)REPORT_PURSES_MAX + FSM_LEDGERS_MAX);
    struct proto_purse_report *rows = mem_new_array(struct proto_purse_report, rows_max), *next = rows;
    const struct bytes prefix = bytes_of(ask->owner.data, MIN_OF(ask->owner.length, (size_t)ALLOWANCE_PREFIX_BYTES));
    FSM_SET(first, ask->after.length > 0 ? ask->after : prefix);
    answer->budgets = mem_new_array(struct proto_budget_report, MIN_OF(fsm->budgets.count, (size_t)REPORT_BUDGETS_MAX));
    for (size_t i = fsm_table_bound(&fsm->budgets, first); i < fsm->budgets.count; i++) {
        const struct fsm_budget *budget = FSM_AT(fsm->budgets, fsm_budget, i);
        const struct fsm_allowance *allowance = fsm_allowance(fsm, budget->owner);
        if (prefix.length > 0 && !bytes_starts_with(bytes_of_text(budget->owner), prefix)) {
            break;
        }
        if (prefix.length > 0 && !bytes_equal(ask->owner, bytes_of_text(budget->owner)) &&
            (allowance == NULL || !bytes_equal(ask->owner, bytes_of_text(allowance->owner)))) {
            continue;
        }
        if (answer->budgets_count == REPORT_BUDGETS_MAX || next - rows >= REPORT_PURSES_MAX) {
            answer->next = bytes_of_text(budget->name);
            break;
        }
        answer->budgets[answer->budgets_count] = report_of(purses, fsm, budget, now_us, next);
        next += answer->budgets[answer->budgets_count++].purses_count;
    }
    return rows;
}

enum status purses_report(const struct purses *purses, const struct fsm *fsm, const struct proto_budgets_ask *ask,
                          uint64_t now_us, struct buf *out, struct error *error)
{
    struct proto_budgets answer = {.request = ask->request, .hour = fsm->hour};
    struct proto_purse_report *rows = fill_page(purses, fsm, ask, now_us, &answer);
    answer.alerts = mem_new_array(struct proto_budget_alert, fsm->alerts.count + 1);
    answer.alerts_count = fsm->alerts.count;
    fsm_alerts_told(fsm, answer.alerts);
    answer.awaited = mem_new_array(struct proto_awaited_ledger, fsm->awaited_count + 1);
    for (size_t i = 0; fsm->awaited_count > 0 && i < fsm->ledgers.count; i++) {
        const struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        if (ledger->awaited) {
            answer.awaited[answer.awaited_count++] = (struct proto_awaited_ledger){
                .ledger = bytes_of(ledger->id, LEDGER_BYTES), .router = bytes_of_text(ledger->router)};
        }
    }
    const enum status status = proto_encode(out, PROTO_BUDGETS, &answer, error);
    mem_free(answer.alerts);
    mem_free(answer.awaited);
    mem_free(rows);
    mem_free(answer.budgets);
    return status;
}

static void add_brief(const struct fsm *fsm, const struct fsm_budget *budget, const struct fsm_window *window,
                      struct proto_budgets *answer)
{
    const struct fsm_allowance *allowance = fsm_allowance(fsm, budget->owner);
    answer->budgets[answer->budgets_count++] =
        (struct proto_budget_report){.owner = bytes_of_text(budget->owner),
                                     .kind = budget->kind,
                                     .limit = budget->limit,
                                     .spent = window != NULL ? window->spent : 0,
                                     .holder = bytes_of_text(allowance != NULL ? allowance->owner : ""),
                                     .model = bytes_of_text(allowance != NULL ? allowance->model : "")};
}

static void add_owners(const struct fsm *fsm, struct bytes owner, struct proto_budgets *answer)
{
    char first[FSM_NAME_MAX + 1];
    const struct bytes prefix = bytes_of(owner.data, MIN_OF(owner.length, (size_t)ALLOWANCE_PREFIX_BYTES));
    FSM_SET(first, prefix);
    for (size_t i = fsm_table_bound(&fsm->budgets, first); i < fsm->budgets.count; i++) {
        const struct fsm_budget *budget = FSM_AT(fsm->budgets, fsm_budget, i);
        const struct fsm_allowance *allowance = fsm_allowance(fsm, budget->owner);
        const struct bytes name = bytes_of_text(budget->owner);
        if (!bytes_starts_with(name, prefix) || answer->budgets_count == PURSES_BRIEF_MAX) {
            break;
        }
        if (bytes_is(owner, allowance != NULL ? allowance->owner : budget->owner)) {
            add_brief(fsm, budget, fsm_window(fsm, name, budget->kind, purse_window(budget->kind, fsm->hour)), answer);
        }
    }
}

/* There may be 262,144, so they are chosen by their windows' marks and not sorted. */
enum status purses_report_briefly(const struct fsm *fsm, const struct proto_budgets_ask *ask, struct buf *out,
                                  struct error *error)
{
    struct proto_budget_report budgets[PURSES_BRIEF_MAX];
    struct proto_budgets answer = {.request = ask->request, .budgets = budgets, .hour = fsm->hour};
    if (ask->owner.length > 0) {
        add_owners(fsm, ask->owner, &answer);
        if (ask->with_keys && bytes_starts_with(ask->owner, BYTES_LITERAL("tenant/"))) {
            size_t count;
            const struct fsm_key **keys =
                fsm_keys_of_tenant(&fsm->keys, bytes_of(ask->owner.data + 7, ask->owner.length - 7), &count);
            for (size_t i = 0; i < count && answer.budgets_count < PURSES_BRIEF_MAX; i++) {
                const struct fsm_owner owner = fsm_owner_of_key(keys[i]->id);
                if (!keys[i]->replaced) {
                    add_owners(fsm, bytes_of_text(owner.text), &answer);
                }
            }
            mem_free(keys);
        }
        return proto_encode(out, PROTO_BUDGETS, &answer, error);
    }
    for (unsigned mark = PURSE_MARKS; mark-- > 0;) {
        for (size_t i = 0; i < fsm->windows.count && answer.budgets_count < PURSES_BRIEF_MAX; i++) {
            const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
            const struct fsm_budget *budget =
                window->marks >> mark == 1 && window->window == purse_window(window->kind, fsm->hour)
                    ? fsm_budget(fsm, bytes_of_text(window->owner), window->kind)
                    : NULL;
            if (budget != NULL) {
                add_brief(fsm, budget, window, &answer);
            }
        }
    }
    for (size_t i = fsm->budgets.count; i-- > 0 && answer.budgets_count < PURSES_BRIEF_MAX;) { /* tenants sort last */
        const struct fsm_budget *budget = FSM_AT(fsm->budgets, fsm_budget, i);
        const struct fsm_window *window =
            fsm_window(fsm, bytes_of_text(budget->owner), budget->kind, purse_window(budget->kind, fsm->hour));
        if (window == NULL || window->marks == 0) {
            add_brief(fsm, budget, window, &answer);
        }
    }
    return proto_encode(out, PROTO_BUDGETS, &answer, error);
}

size_t purses_silent_holders(const struct purses *purses, const struct fsm *fsm, uint64_t now_us,
                             struct proto_awaited_ledger *out)
{
    struct map silent;
    size_t count = 0;
    map_init(&silent, SIZE_MAX);
    for (size_t i = 0; now_us - purses->leading_since_us > PURSES_LOST_AFTER_US && i < fsm->ledgers.count; i++) {
        struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        const struct bytes id = bytes_of(ledger->id, LEDGER_BYTES);
        if (ledger->purses > 0 && !ledger->awaited && !ledger->closed &&
            purses_silent_us(purses, id, now_us) > PURSES_LOST_AFTER_US) {
            CHECK(map_put(&silent, id, ledger) == STATUS_OK);
        }
    }
    for (size_t i = 0; silent.count > 0 && i < fsm->windows.count; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        for (size_t j = 0; j < window->purses_count && count < PURSES_HOLDERS_MAX; j++) {
            const struct fsm_purse *lease = &window->purses[j];
            const struct bytes id = bytes_of(lease->ledger, LEDGER_BYTES);
            if (lease->purse.ceiling > lease->purse.spent && map_get(&silent, id) != NULL &&
                window->window == purse_window(window->kind, fsm->hour) &&
                fsm_budget(fsm, bytes_of_text(window->owner), window->kind) != NULL) {
                const struct fsm_ledger *ledger = map_remove(&silent, id);
                out[count++] = (struct proto_awaited_ledger){id, bytes_of_text(ledger->router)};
            }
        }
    }
    map_free(&silent);
    return count;
}
