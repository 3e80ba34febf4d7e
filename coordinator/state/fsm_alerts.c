/* coordinator/state/fsm_alerts.c: budget alerts, which are sent when 50, 80 or 100 % of a budget is spent.
 *
 * A window records which thresholds (marks) it has reached, and which alerts are still unsent. The leader sends an
 * alert and then commits that it did. So each is sent once, or twice if a leader dies between the two steps. Raising
 * the limit clears the thresholds that are no longer reached. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/input/url.h"
#include "coordinator/state/fsm_rules.h"

/* ---- marks ------------------------------------------------------------------------------------------------------- */

void fsm_set_untold(struct fsm *fsm, struct fsm_window *window, unsigned marks)
{
    fsm->untold += (marks != 0) - (size_t)(window->untold != 0);
    window->untold = (uint8_t)marks;
}

void fsm_mark(struct fsm *fsm, struct fsm_window *window, uint64_t limit, bool is_used_up)
{
    const unsigned kept = window->marks & purse_marks(window->spent, limit, true);
    const unsigned reached = purse_marks(window->spent, limit, is_used_up) & ~kept;
    fsm_set_untold(fsm, window, (window->untold & kept) | reached);
    window->marks = (uint8_t)(kept | reached);
}

void fsm_apply_budget_told(struct fsm *fsm, const struct proto_cmd_budget_told *command, struct fsm_outcome *outcome)
{
    const enum purse_kind kind = (enum purse_kind)command->kind;
    const struct fsm_budget *budget = fsm_budget(fsm, command->owner, kind);
    struct fsm_window *window = fsm_window_find(fsm, command->owner, kind, command->window);
    unsigned mark = 0;
    while (mark < PURSE_MARKS && purse_mark_percent(mark) != command->percent) {
        mark++;
    }
    if (window == NULL || (window->untold >> mark & 1) == 0) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "nothing is to be told of that");
    } else if (command->limit != (budget != NULL ? budget->limit : 0)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the limit is another one");
    } else {
        fsm_set_untold(fsm, window, window->untold & ~(1U << mark));
    }
}

/* ---- addresses --------------------------------------------------------------------------------------------------- */

const char *fsm_alert_url(const struct fsm *fsm, struct bytes owner)
{
    char name[FSM_OWNER_MAX + 1];
    FSM_SET(name, owner);
    const struct fsm_allowance *allowance = fsm_allowance(fsm, name);
    const struct fsm_alert *own = fsm_table_find(&fsm->alerts, allowance != NULL ? allowance->owner : name);
    const struct fsm_alert *alert = own != NULL ? own : fsm_table_find(&fsm->alerts, FSM_EVERYBODY);
    return alert != NULL ? alert->url : NULL;
}

void fsm_alerts_told(const struct fsm *fsm, struct proto_budget_alert *out)
{
    for (size_t i = 0; i < fsm->alerts.count; i++) {
        const struct fsm_alert *from = FSM_AT(fsm->alerts, fsm_alert, i);
        const bool is_everybodys = strcmp(from->name, FSM_EVERYBODY) == 0;
        out[i] = (struct proto_budget_alert){.owner = bytes_of_text(is_everybodys ? "" : from->name),
                                             .url = bytes_of_text(from->url)};
    }
}

bool fsm_alert_remove(struct fsm *fsm, const char *owner)
{
    if (fsm_table_find(&fsm->alerts, owner) == NULL) {
        return false;
    }
    fsm_table_remove(&fsm->alerts, owner);
    return true;
}

/* True: the owner had another address, or none. */
static bool put_alert(struct fsm *fsm, const struct proto_budget_alert *from, struct fsm_outcome *outcome)
{
    const char *fault = from->url.length > 0 ? url_fault(from->url) : NULL;
    struct fsm_owner owner = {FSM_EVERYBODY};
    if (from->owner.length > 0) {
        FSM_SET(owner.text, from->owner);
    }
    if (from->owner.length > 0 && (fsm_allowance(fsm, owner.text) != NULL || !fsm_has_owner(fsm, owner))) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no %s", owner.text);
        return false;
    }
    if (fault != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "the address for alerts %s", fault);
        return false;
    }
    if (from->url.length == 0) {
        return fsm_alert_remove(fsm, owner.text);
    }
    struct fsm_alert *alert = fsm_put(&fsm->alerts, owner.text, sizeof(*alert), FSM_ALERTS_MAX, outcome);
    return alert != NULL && FSM_TAKE_TEXT(alert->url, from->url);
}

void fsm_apply_alert_put(struct fsm *fsm, const struct proto_cmd_alert_put *command, struct fsm_outcome *outcome)
{
    if (put_alert(fsm, &command->alert, outcome)) {
        fsm->wanted_index = fsm->index; /* it is in no view */
    }
}

/* Up to format level 4, a key without a budget left its address behind. */
static bool is_of_removed_key(const struct fsm *fsm, const char *owner)
{
    return strncmp(owner, "key/", 4) == 0 && fsm_keys_of_id(&fsm->keys, owner + 4, 0) == NULL;
}

void fsm_alerts_tidy(struct fsm *fsm)
{
    for (size_t i = fsm->alerts.count; fsm->level >= FSM_TIDY_LEVEL && i-- > 0;) {
        const char *owner = FSM_AT(fsm->alerts, fsm_alert, i)->name;
        if (is_of_removed_key(fsm, owner)) {
            fsm_table_remove(&fsm->alerts, owner);
        }
    }
}

bool fsm_alert_take(struct fsm *fsm, const struct proto_budget_alert *from)
{
    struct fsm_outcome outcome = {.status = STATUS_OK};
    struct fsm_owner owner;
    FSM_SET(owner.text, from->owner);
    if (fsm->level < FSM_TIDY_LEVEL && is_of_removed_key(fsm, owner.text)) {
        struct fsm_alert *alert = fsm_put(&fsm->alerts, owner.text, sizeof(*alert), FSM_ALERTS_MAX, &outcome);
        return alert != NULL && FSM_TAKE_TEXT(alert->url, from->url);
    }
    (void)put_alert(fsm, from, &outcome);
    return outcome.status == STATUS_OK;
}
