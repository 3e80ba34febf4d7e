/* coordinator/state/fsm_limits.c: what a tenant or a key may use in a minute, or at once. The limits stand with their owner,
 * and go with it; a key that is being rotated has them with each of its hashes. Who uses how much is no part of the state:
 * coordinator/accounting/limits.h. */
#include <string.h>

#include "coordinator/state/fsm_rules.h"

/* The limits of the owner's `at`-th record, [LIMIT_KINDS]; NULL: it has no more. */
static uint64_t *limits_at(const struct fsm *fsm, const char *owner, size_t *at)
{
    if (strncmp(owner, "tenant/", 7) == 0) {
        struct fsm_tenant *tenant = *at == 0 ? fsm_table_find(&fsm->tenants, owner + 7) : NULL;
        ++*at;
        return tenant != NULL ? tenant->limits : NULL;
    }
    struct fsm_key *key = strncmp(owner, "key/", 4) == 0 ? fsm_key_at(fsm, owner + 4, (*at)++) : NULL;
    return key != NULL ? key->limits : NULL;
}

uint64_t fsm_limit(const struct fsm *fsm, struct bytes owner, enum limit_kind kind)
{
    char name[FSM_OWNER_MAX + 1];
    size_t at = 0;
    FSM_SET(name, owner);
    const uint64_t *limits = limits_at(fsm, name, &at);
    return limits != NULL ? limits[kind] : 0;
}

void fsm_apply_limit_put(struct fsm *fsm, const struct proto_cmd_limit_put *command, struct fsm_outcome *outcome)
{
    const uint64_t wanted[LIMIT_KINDS] = {
        [LIMIT_REQUESTS] = command->requests, [LIMIT_TOKENS] = command->tokens, [LIMIT_STREAMS] = command->streams};
    char owner[FSM_OWNER_MAX + 1];
    bool is_there = false, differs = false;
    FSM_SET(owner, command->owner);
    uint64_t *limits;
    for (size_t at = 0; (limits = limits_at(fsm, owner, &at)) != NULL; is_there = true) {
        for (size_t kind = 0; kind < LIMIT_KINDS; kind++) {
            if ((command->kinds >> kind & 1) != 0) {
                differs |= fsm_take(&limits[kind], wanted[kind]);
            }
        }
    }
    if (!is_there) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no %s", owner[0] != '\0' ? owner : "owner");
    } else if (differs) {
        fsm_touch(fsm);
    }
}
