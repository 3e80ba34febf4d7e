/* coordinator/state/fsm_rights.c: what operators may do. One table decides, for the leader and for the state machine. */
#include <stdio.h>

#include "base/check.h"
#include "coordinator/state/fsm_rules.h"

/* Operators set the desired state. Commands about observed state and placement are the leader's, and have no row. Every
 * operator may send the queries that are not listed. */
static const struct {
    enum proto_opcode opcode;
    enum proto_access needs;
} rights[] = {
    {PROTO_CMD_APPLY, PROTO_ACCESS_OPERATE}, /* and each change that it can hold: fsm_is_wish */
    {PROTO_CMD_ROLLOUT_STEER, PROTO_ACCESS_OPERATE},
    {PROTO_CMD_MODEL_REST, PROTO_ACCESS_OPERATE},
    {PROTO_CMD_MODEL_RESTART, PROTO_ACCESS_OPERATE},
    {PROTO_CMD_NODE_WISH, PROTO_ACCESS_OPERATE},
    {PROTO_CMD_GPU_CORDON, PROTO_ACCESS_OPERATE},
    {PROTO_CMD_NODE_REMOVE, PROTO_ACCESS_OPERATE},
    {PROTO_CMD_LEDGER_RELEASE, PROTO_ACCESS_OPERATE},
    {PROTO_HAND_ON, PROTO_ACCESS_OPERATE},
    {PROTO_OFFER, PROTO_ACCESS_OPERATE},
    {PROTO_FILE_PART, PROTO_ACCESS_OPERATE},
    {PROTO_LOG_ASK, PROTO_ACCESS_OPERATE}, /* another inference server may print prompts */
    {PROTO_CMD_MEMBER_PUT, PROTO_ACCESS_ADMIN},
    {PROTO_CMD_MEMBER_ACCESS, PROTO_ACCESS_ADMIN},
    {PROTO_CMD_MEMBER_REMOVE, PROTO_ACCESS_ADMIN},
    {PROTO_CMD_TOKEN_PUT, PROTO_ACCESS_ADMIN},
    {PROTO_CMD_TOKEN_REMOVE, PROTO_ACCESS_ADMIN},
    {PROTO_CMD_COORDINATOR_PUT, PROTO_ACCESS_ADMIN},
    {PROTO_CMD_COORDINATOR_REMOVE, PROTO_ACCESS_ADMIN},
    {PROTO_BACKUP_ASK, PROTO_ACCESS_ADMIN}, /* it holds the tenants' secrets */
};

/* An opcode without a row needs read access. */
static enum proto_access access_needed(enum proto_opcode opcode)
{
    const enum proto_opcode sought = fsm_is_wish(opcode) ? PROTO_CMD_APPLY : opcode;
    for (size_t i = 0; i < COUNT_OF(rights); i++) {
        if (rights[i].opcode == sought) {
            return rights[i].needs;
        }
    }
    return PROTO_ACCESS_READ;
}

const char *fsm_access_name(enum proto_access access)
{
    static const char *const names[] = {
        [PROTO_ACCESS_ADMIN] = "admin", [PROTO_ACCESS_OPERATE] = "operate", [PROTO_ACCESS_READ] = "read"};
    CHECK((size_t)access < COUNT_OF(names));
    return names[access];
}

bool fsm_is_operators_command(enum proto_opcode opcode)
{
    return proto_opcode_is_command(opcode) && access_needed(opcode) != PROTO_ACCESS_READ;
}

bool fsm_operator_may(const struct fsm *fsm, const char *who, enum proto_opcode opcode, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    (void)snprintf(name, sizeof(name), "operator/%.64s", who);
    const struct fsm_member *member = fsm_table_find(&fsm->members, name);
    const enum proto_access needs = access_needed(opcode);
    if (member == NULL || member->access <= needs) {
        return true;
    }
    fsm_refuse(outcome, STATUS_DENIED,
               "%s has %s access, and this needs %s; an admin can run `shoal member set %s --access %s`", name,
               fsm_access_name(member->access), fsm_access_name(needs), name, fsm_access_name(needs));
    return false;
}
