/* coordinator/state/fsm_rights.c: what operators may do. One table decides, for the leader and for the state machine. */
#include <stdio.h>

#include "base/check.h"
#include "coordinator/state/commands.h"
#include "coordinator/state/fsm_rules.h"

/* Every operator may ask the questions that are not listed. A command that needs only `read` is the leader's own. */
#define PROTO_ACCESS_LEADER PROTO_ACCESS_READ
static const struct {
    int opcode;
    enum proto_access needs;
} rights[] = {
#define COMMAND(name, who, ...) {COMMAND_OPCODE(name), PROTO_ACCESS_##who},
#include "coordinator/state/commands.def"
    {PROTO_HAND_ON, PROTO_ACCESS_OPERATE},    {PROTO_OFFER, PROTO_ACCESS_OPERATE},
    {PROTO_SURVEY_ASK, PROTO_ACCESS_OPERATE}, {PROTO_FILE_PART, PROTO_ACCESS_OPERATE},
    {PROTO_LOG_ASK, PROTO_ACCESS_OPERATE},    /* another inference server may print prompts */
    {PROTO_SHAPES_ASK, PROTO_ACCESS_OPERATE}, /* they show who shares a prompt */
    {PROTO_BACKUP_ASK, PROTO_ACCESS_ADMIN},   /* it holds the tenants' secrets */
};

/* An opcode without a row needs read access. */
static enum proto_access access_needed(enum proto_opcode opcode)
{
    for (size_t i = 0; i < COUNT_OF(rights); i++) {
        if (rights[i].opcode == (int)opcode) {
            return rights[i].needs;
        }
    }
    return PROTO_ACCESS_READ;
}

const char *fsm_access_name(enum proto_access access)
{
    static const char *const names[] = {[PROTO_ACCESS_ADMIN] = "admin",
                                        [PROTO_ACCESS_OPERATE] = "operate",
                                        [PROTO_ACCESS_READ] = "read",
                                        [PROTO_ACCESS_TENANTS] = "tenants"};
    CHECK((size_t)access < COUNT_OF(names));
    return names[access];
}

bool fsm_is_operators_command(enum proto_opcode opcode)
{
    return proto_opcode_is_command(opcode) && access_needed(opcode) != PROTO_ACCESS_READ;
}

static const struct fsm_member *operator_of(const struct fsm *fsm, const char *who, char name[FSM_NAME_MAX + 1])
{
    (void)snprintf(name, FSM_NAME_MAX + 1, "operator/%.64s", who);
    return fsm_table_find(&fsm->members, name);
}

bool fsm_operator_may(const struct fsm *fsm, const char *who, enum proto_opcode opcode, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    const struct fsm_member *member = operator_of(fsm, who, name);
    const enum proto_access needs = access_needed(opcode);
    if (member == NULL || member->access <= needs || needs == PROTO_ACCESS_READ) {
        return true;
    }
    fsm_refuse(outcome, STATUS_DENIED,
               "%s has %s access, and this needs %s; an admin can run `shoal member set %s --access %s`", name,
               fsm_access_name(member->access), fsm_access_name(needs), name, fsm_access_name(needs));
    return false;
}

/* What the access `tenants` allows: nothing about models, nodes, issuers or webhooks, and nothing that keeps a tenant's prompts or
 * lets them out of its region. */
static bool is_about_tenants(const struct fsm *fsm, struct bytes frame, bool is_part, struct arena *arena)
{
    char name[FSM_NAME_MAX + 1];
    struct proto_message message;
    const union proto_any *any = &message.any;
    if (proto_decode(frame, arena, &message, NULL) != STATUS_OK) {
        return false;
    }
    switch (message.opcode) {
    case PROTO_CMD_APPLY: {
        bool may = !is_part;
        for (size_t i = 0; may && i < any->cmd_apply.changes_count; i++) {
            may = is_about_tenants(fsm, any->cmd_apply.changes[i].command, true, arena);
        }
        return may;
    }
    case PROTO_CMD_TENANT_PUT:
        return any->cmd_tenant_put.is_new;
    case PROTO_CMD_TENANT_TARGET:
        return !any->cmd_tenant_target.sets_record && !any->cmd_tenant_target.sets_within &&
               !any->cmd_tenant_target.sets_store_responses;
    case PROTO_CMD_TENANT_REMOVE: {
        const struct fsm_tenant *tenant =
            fsm_tenant(fsm, bytes_to_text(name, sizeof(name), any->cmd_tenant_remove.name));
        return tenant == NULL || tenant->spec->within.length == 0;
    }
    case PROTO_CMD_KEY_PUT: {
        const struct fsm_key *key = fsm_keys_find(&fsm->keys, any->cmd_key_put.key.hash);
        return key == NULL || bytes_is(any->cmd_key_put.key.tenant, key->tenant);
    }
    case PROTO_CMD_KEY_REVOKE:
        return !is_part; /* so that the secret can't return elsewhere */
    case PROTO_CMD_KEY_ROTATE:
    case PROTO_CMD_KEY_SET:
    case PROTO_CMD_TENANT_PEOPLE:
    case PROTO_CMD_PERSON_PUT:
    case PROTO_CMD_PERSON_KEY:
    case PROTO_CMD_PERSON_BLOCK:
    case PROTO_CMD_LIMIT_PUT:
    case PROTO_CMD_BUDGET_PUT:
    case PROTO_CMD_BUDGET_REMOVE:
        return true;
    default:
        return false;
    }
}

bool fsm_operator_may_give(const struct fsm *fsm, const char *who, struct bytes command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct arena arena;
    const struct fsm_member *member = operator_of(fsm, who, name);
    arena_init(&arena, 16 << 20);
    const bool may =
        member != NULL && member->access == PROTO_ACCESS_TENANTS && is_about_tenants(fsm, command, false, &arena);
    arena_free(&arena);
    return may || fsm_operator_may(fsm, who, (enum proto_opcode)proto_peek_opcode(command), outcome);
}
