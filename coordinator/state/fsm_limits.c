/* coordinator/state/fsm_limits.c: rate and concurrency limits of tenants and keys, and the grace amounts of their
 * budgets. They are stored in the owner's record and removed with it; a key under rotation has them in each of its
 * hashes. Current consumption is not replicated: see coordinator/accounting/limits.h. */
#include <string.h>

#include "coordinator/state/fsm_rules.h"
#include "proto/allowance.h"

static struct fsm_tenant *tenant_of(const struct fsm *fsm, const char *owner)
{
    return strncmp(owner, "tenant/", 7) == 0 ? fsm_table_find(&fsm->tenants, owner + 7) : NULL;
}

static const struct fsm_key *key_of(const struct fsm *fsm, const char *owner, size_t position)
{
    return strncmp(owner, "key/", 4) == 0 ? fsm_keys_of_id(&fsm->keys, owner + 4, position) : NULL;
}

static uint64_t *limit_of(struct proto_view_tenant *tenant, enum limit_kind kind)
{
    return kind == LIMIT_REQUESTS ? &tenant->limit_requests
           : kind == LIMIT_TOKENS ? &tenant->limit_tokens
                                  : &tenant->limit_streams;
}

uint64_t fsm_limit(const struct fsm *fsm, struct bytes owner, enum limit_kind kind)
{
    char name[FSM_OWNER_MAX + 1];
    FSM_SET(name, owner);
    const struct fsm_tenant *tenant = tenant_of(fsm, name);
    const struct fsm_key *key = key_of(fsm, name, 0);
    const struct fsm_allowance *allowance = fsm_allowance(fsm, name);
    return allowance != NULL ? allowance->limits[kind]
           : tenant != NULL  ? *limit_of(tenant->spec, kind)
           : key != NULL     ? key->limits[kind]
                             : 0;
}

/* Changes the tenant's limits, or `limits` if the tenant is NULL. */
static void take_limits(struct fsm *fsm, struct fsm_tenant *tenant, uint64_t *limits,
                        const struct proto_cmd_limit_put *command)
{
    const uint64_t wanted[LIMIT_KINDS] = {
        [LIMIT_REQUESTS] = command->requests, [LIMIT_TOKENS] = command->tokens, [LIMIT_STREAMS] = command->streams};
    for (enum limit_kind kind = 0; kind < LIMIT_KINDS; kind++) {
        if ((command->kinds >> kind & 1) != 0 &&
            fsm_take(tenant != NULL ? limit_of(tenant->spec, kind) : &limits[kind], wanted[kind])) {
            fsm_touch(fsm);
        }
    }
}

void fsm_apply_limit_put(struct fsm *fsm, const struct proto_cmd_limit_put *command, struct fsm_outcome *outcome)
{
    char owner[FSM_OWNER_MAX + 1];
    FSM_SET(owner, command->owner);
    struct fsm_tenant *tenant = tenant_of(fsm, owner);
    const struct fsm_key *key = key_of(fsm, owner, 0);
    struct fsm_allowance *allowance = fsm_table_find(&fsm->allowances, owner);
    if (allowance != NULL) {
        take_limits(fsm, NULL, allowance->limits, command);
    } else if (tenant != NULL) {
        take_limits(fsm, tenant, NULL, command);
    } else if (key == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no %s", owner[0] != '\0' ? owner : "owner");
    }
    for (size_t i = 1; key != NULL; key = key_of(fsm, owner, i++)) {
        struct fsm_key changed = *key;
        take_limits(fsm, NULL, changed.limits, command);
        (void)fsm_keys_put(&fsm->keys, &changed, fsm->index);
    }
}

uint64_t fsm_grace(const struct fsm *fsm, const char *owner, enum purse_kind kind)
{
    const struct fsm_tenant *tenant = tenant_of(fsm, owner);
    const struct fsm_key *key = key_of(fsm, owner, 0);
    const struct fsm_allowance *allowance = fsm_allowance(fsm, owner);
    const struct purse_grace grace = allowance != NULL ? allowance->grace
                                     : tenant != NULL
                                         ? (struct purse_grace){tenant->spec->grace_money, tenant->spec->grace_tokens}
                                     : key != NULL ? key->grace
                                                   : (struct purse_grace){0};
    return purse_is_of_tokens(kind) ? grace.tokens : grace.money;
}

static void take_grace(struct fsm *fsm, uint64_t *money, uint64_t *tokens, const struct proto_cmd_grace_put *command)
{
    if (fsm_take(command->of_tokens ? tokens : money, command->amount)) {
        fsm_touch(fsm);
    }
}

void fsm_apply_grace_put(struct fsm *fsm, const struct proto_cmd_grace_put *command, struct fsm_outcome *outcome)
{
    char owner[FSM_OWNER_MAX + 1];
    FSM_SET(owner, command->owner);
    struct fsm_tenant *tenant = tenant_of(fsm, owner);
    const struct fsm_key *key = key_of(fsm, owner, 0);
    struct fsm_allowance *allowance = fsm_table_find(&fsm->allowances, owner);
    if (allowance != NULL) {
        take_grace(fsm, &allowance->grace.money, &allowance->grace.tokens, command);
    } else if (tenant != NULL) {
        take_grace(fsm, &tenant->spec->grace_money, &tenant->spec->grace_tokens, command);
    } else if (key == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no %s", owner[0] != '\0' ? owner : "owner");
    }
    for (size_t i = 1; key != NULL; key = key_of(fsm, owner, i++)) {
        struct fsm_key changed = *key;
        take_grace(fsm, &changed.grace.money, &changed.grace.tokens, command);
        (void)fsm_keys_put(&fsm->keys, &changed, fsm->index);
    }
}

/* ---- limits and budgets that name a model ------------------------------------------------------------------------ */

/* Such a command is applied to an allowance (proto/allowance.h) in place of its tenant or key, by the same rules. The first one
 * makes the allowance; it goes when nothing is left of it, or with its owner. It outlives its model, as a key's list of
 * models does. */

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
    const bool has_holder = bytes_is(owner, ALLOWANCE_OF_ALL) || fsm_has_owner(fsm, holder);
    if (fsm_allowance(fsm, holder.text) != NULL || !has_holder) {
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
