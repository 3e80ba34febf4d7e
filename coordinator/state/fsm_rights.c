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
    {PROTO_LOG_ASK, PROTO_ACCESS_OPERATE},  /* another inference server may print prompts */
    {PROTO_BACKUP_ASK, PROTO_ACCESS_ADMIN}, /* it holds the tenants' secrets */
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
