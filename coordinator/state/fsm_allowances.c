/* coordinator/state/fsm_allowances.c: limits and budgets that name a model.
 *
 * Such a command is applied to an allowance (proto/allowance.h) in place of its tenant or key, by the same rules. The first one
 * makes the allowance; it goes when nothing is left of it, or with its owner. It outlives its model, as a key's list of
 * models does. */
#include <string.h>

#include "coordinator/state/fsm_rules.h"
#include "proto/allowance.h"

const struct fsm_allowance *fsm_allowance(const struct fsm *fsm, const char *name)
{
    return fsm_table_find(&fsm->allowances, name);
}

/* Finds or creates the allowance. NULL: the command is refused. */
static struct fsm_allowance *open_allowance(struct fsm *fsm, struct bytes owner, struct bytes model,
                                            struct fsm_outcome *outcome)
{
    char name[ALLOWANCE_NAME_BYTES];
    struct fsm_owner holder;
    FSM_SET(holder.text, owner);
    if (fsm_allowance(fsm, holder.text) != NULL || !fsm_has_owner(fsm, holder)) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no %s", holder.text[0] != '\0' ? holder.text : "owner");
        return NULL;
    }
    (void)allowance_name(owner, model, name);
    struct fsm_allowance *allowance = fsm_put(&fsm->allowances, name, sizeof(*allowance), CAPACITY_ALLOWANCES, outcome);
    if (allowance != NULL) {
        FSM_SET(allowance->owner, owner);
        FSM_SET(allowance->model, model);
    }
    return allowance;
}

bool fsm_allowance_open(struct fsm *fsm, struct bytes *owner, struct bytes model, struct fsm_outcome *outcome)
{
    const struct fsm_allowance *allowance = model.length > 0 ? open_allowance(fsm, *owner, model, outcome) : NULL;
    *owner = allowance != NULL ? bytes_of_text(allowance->name) : *owner;
    return model.length == 0 || allowance != NULL;
}

void fsm_allowance_close(struct fsm *fsm, struct bytes owner, struct bytes model)
{
    const struct fsm_allowance *allowance = model.length > 0 ? fsm_allowance(fsm, (const char *)owner.data) : NULL;
    if (allowance != NULL &&
        (allowance->budgets | allowance->limits[LIMIT_REQUESTS] | allowance->limits[LIMIT_TOKENS] |
         allowance->limits[LIMIT_STREAMS] | allowance->grace.money | allowance->grace.tokens) == 0) {
        fsm_table_remove(&fsm->allowances, allowance->name);
    }
}

size_t fsm_allowances_next(const struct fsm *fsm, struct fsm_owner owner, size_t position)
{
    struct fsm_owner prefix = owner;
    prefix.text[ALLOWANCE_PREFIX_BYTES] = '\0';
    for (size_t i = position > 0 ? position : fsm_table_bound(&fsm->allowances, prefix.text); i < fsm->allowances.count;
         i++) {
        const struct fsm_allowance *allowance = FSM_AT(fsm->allowances, fsm_allowance, i);
        if (strcmp(allowance->owner, owner.text) == 0) {
            return i;
        }
        if (strncmp(allowance->name, prefix.text, strlen(prefix.text)) != 0) {
            break;
        }
    }
    return SIZE_MAX;
}

void fsm_allowances_remove(struct fsm *fsm, struct fsm_owner owner)
{
    for (size_t at; (at = fsm_allowances_next(fsm, owner, 0)) != SIZE_MAX;) {
        struct fsm_owner gone;
        FSM_SET(gone.text, bytes_of_text(FSM_AT(fsm->allowances, fsm_allowance, at)->name));
        fsm_budgets_remove(fsm, gone);
        fsm_table_remove(&fsm->allowances, gone.text);
    }
}

struct proto_view_allowance fsm_allowance_told(const struct fsm_allowance *allowance)
{
    return (struct proto_view_allowance){.owner = bytes_of_text(allowance->owner),
                                         .model = bytes_of_text(allowance->model),
                                         .budgets = allowance->budgets,
                                         .limit_requests = allowance->limits[LIMIT_REQUESTS],
                                         .limit_tokens = allowance->limits[LIMIT_TOKENS],
                                         .limit_streams = allowance->limits[LIMIT_STREAMS],
                                         .grace_money = allowance->grace.money,
                                         .grace_tokens = allowance->grace.tokens};
}

bool fsm_allowance_take(struct fsm *fsm, const struct proto_view_allowance *from)
{
    struct fsm_allowance *allowance = open_allowance(fsm, from->owner, from->model, &(struct fsm_outcome){0});
    if (allowance != NULL) {
        allowance->limits[LIMIT_REQUESTS] = from->limit_requests;
        allowance->limits[LIMIT_TOKENS] = from->limit_tokens;
        allowance->limits[LIMIT_STREAMS] = from->limit_streams;
        allowance->grace = (struct purse_grace){from->grace_money, from->grace_tokens};
    }
    return allowance != NULL;
}
