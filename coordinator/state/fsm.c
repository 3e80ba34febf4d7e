/* coordinator/state/fsm.c: decodes the log's commands, and passes each to the handler that commands.def names. The codec refuses
 * malformed frames, unknown fields and values out of range, so handlers only check their rules. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/state/commands.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/levels.h"
#include "proto/people.h"

enum { FSM_COMMAND_ARENA_BYTES = 1 << 20 };

void fsm_init(struct fsm *fsm)
{
    *fsm = (struct fsm){0};
}

void fsm_free(struct fsm *fsm)
{
    fsm_table_free(&fsm->nodes);
    fsm_models_free(fsm);
    fsm_table_free(&fsm->replicas);
    fsm_table_free(&fsm->servers);
    fsm_groups_free(fsm);
    fsm_tenants_free(fsm);
    fsm_people_free(fsm);
    fsm_persons_free(fsm);
    fsm_keys_free(&fsm->keys);
    fsm_revoked_free(&fsm->revoked);
    fsm_outcomes_free(fsm);
    fsm_usage_free(fsm);
    fsm_hours_free(fsm);
    fsm_budgets_free(fsm);
    fsm_history_free(fsm);
    fsm_members_free(fsm);
    fsm_audit_free(fsm);
    fsm_events_free(fsm);
}

const struct fsm_node *fsm_node(const struct fsm *fsm, const char *name)
{
    return fsm_table_find(&fsm->nodes, name);
}

const struct fsm_model *fsm_model(const struct fsm *fsm, const char *name)
{
    return fsm_table_find(&fsm->models, name);
}

const struct fsm_replica *fsm_replica(const struct fsm *fsm, const char *name)
{
    return fsm_table_find(&fsm->replicas, name);
}

const struct fsm_tenant *fsm_tenant(const struct fsm *fsm, const char *name)
{
    return fsm_table_find(&fsm->tenants, name);
}

void fsm_deny(struct fsm *fsm, uint64_t mark)
{
    if (fsm->level >= PROTO_FIELD_LEVEL(snapshot, denials)) {
        denials_add(&fsm->denials, mark, fsm->index);
    }
}

struct proto_denial_list fsm_denials(const struct fsm *fsm)
{
    struct proto_denial_list list = denials_list(&fsm->denials);
    list.incarnation = fsm->incarnation;
    return list;
}

void fsm_refuse(struct fsm_outcome *outcome, enum status status, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    outcome->status = status;
    vsnprintf(outcome->detail, sizeof(outcome->detail), format, args);
    va_end(args);
}

bool fsm_name_of(struct bytes text, char name[FSM_NAME_MAX + 1])
{
    if (text.length == 0 || text.length > FSM_NAME_MAX) {
        return false;
    }
    fsm_text_set(name, FSM_NAME_MAX + 1, text);
    return true;
}

void *fsm_put(struct fsm_table *table, const char *name, size_t size, size_t count_max, struct fsm_outcome *outcome)
{
    if (table->count >= count_max && fsm_table_find(table, name) == NULL) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for %s: there are %zu already", name, table->count);
        return NULL;
    }
    return fsm_table_put(table, name, size);
}

/* A process that is too old for the level changes nothing and has to end. What the states of level 0 can't be expected to
 * agree on, since their snapshots don't hold it, begins at the same index everywhere. */
void fsm_apply_level(struct fsm *fsm, const struct proto_cmd_level *command, struct fsm_outcome *outcome)
{
    if (command->level <= fsm->level) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the log has format level %u already", fsm->level);
        return;
    }
    if (command->level > PROTO_LEVEL) {
        fsm_refuse(outcome, STATUS_UNSUPPORTED,
                   "the cluster went on to format level %llu, and this program knows %d: it needs shoal %.*s or newer",
                   (unsigned long long)command->level, PROTO_LEVEL, (int)command->version.length,
                   command->version.length > 0 ? (const char *)command->version.data : "");
        outcome->must_end = true;
        return;
    }
    for (size_t i = 0; fsm->level == 0 && i < fsm->models.count; i++) {
        FSM_AT(fsm->models, fsm_model, i)->spec->changed_index = fsm->index;
    }
    fsm->wanted_index = fsm->index;
    for (size_t i = 0; fsm->level == 0 && i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        replica->role = fsm_replica_role(fsm, replica);
    }
    fsm->history_from = fsm->level == 0 ? fsm->index : fsm->history_from;
    fsm->members_index = fsm->index;
    fsm->directory_index = fsm->level == 0 ? fsm->index : fsm->directory_index;
    const bool gains_records = fsm->level < PEOPLE_RECORDS_LEVEL && command->level >= PEOPLE_RECORDS_LEVEL;
    fsm->level = (unsigned)command->level;
    FSM_SET(fsm->level_version, command->version);
    fsm_touch(fsm);
    fsm_ledgers_tidy(fsm);
    fsm_alerts_tidy(fsm);
    if (gains_records) {
        fsm_persons_adopt(fsm);
    }
}

/* Only the event around it is kept. */
void fsm_apply_quorum_back(struct fsm *fsm, const struct proto_cmd_quorum_back *command, struct fsm_outcome *outcome)
{
    (void)fsm, (void)command, (void)outcome;
}

#define CALL_PLAIN(name, handler)      handler(fsm, &message->any.name, outcome);
#define CALL_WITH_ENTRY(name, handler) handler(fsm, &message->any.name, entry, outcome);
#define CALL_PER_MODEL(name, handler)                                                                                  \
    if (fsm_allowance_open(fsm, &message->any.name.owner, message->any.name.model, outcome)) {                         \
        handler(fsm, &message->any.name, outcome);                                                                     \
        fsm_allowance_close(fsm, message->any.name.owner, message->any.name.model);                                    \
    }

/* The message is not valid afterwards. */
static void apply_message(struct fsm *fsm, struct proto_message *message, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
#pragma GCC diagnostic error "-Wswitch"
    switch ((enum command_opcode)message->opcode) {
#define COMMAND(name, who, handler, call, audit)                                                                       \
    case COMMAND_OPCODE(name):                                                                                         \
        CALL_##call(name, handler) return;
#include "coordinator/state/commands.def"
    }
    fsm_refuse(outcome, STATUS_UNSUPPORTED, "%s is not a command", proto_opcode_name(message->opcode));
}

/* Whether no operator's plan can depend on the change: the admin API or the cluster itself made it, to the API's objects. */
static bool spares_files(const struct fsm *fsm, const struct fsm_entry *entry, const struct fsm_change *change)
{
    if (fsm->level < PROTO_FIELD_LEVEL(snapshot, file_index) || change->touches_files) {
        return false;
    }
    return entry->person.length > 0 || (entry->who[0] == '\0' && entry->is_inner);
}

void fsm_apply_frame(struct fsm *fsm, struct bytes frame, const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    struct proto_message message;
    struct error error = {0};
    enum status status = proto_decode(frame, entry->arena, &message, &error);
    if (status != STATUS_OK) {
        fsm_refuse(outcome, status, "%s", error.text);
        return;
    }
    const char *name = proto_opcode_name(message.opcode);
    const unsigned level = fsm->level < PROTO_LEVEL ? proto_level_of(&message) : 0; /* half the time of a large apply */
    if (entry->is_inner &&
        (message.opcode == PROTO_CMD_ONCE || message.opcode == PROTO_CMD_LEADER || message.opcode == PROTO_CMD_LEVEL)) {
        fsm_refuse(outcome, STATUS_INVALID, "%s is not a command of an operator's", name);
    } else if (level > fsm->level && message.opcode != PROTO_CMD_LEVEL) { /* older programs could not read it */
        fsm_refuse(outcome, STATUS_UNSUPPORTED, "%s needs format level %u, the log has %u", name, level, fsm->level);
    } else {
        struct fsm_change change;
        const bool is_kept = entry->who != NULL && fsm_past_take(fsm, &message, &change);
        const bool says_what_is_wanted = (fsm_is_wish(message.opcode) && !fsm_ends_former_key(fsm, &message)) ||
                                         fsm_node_of_event(fsm, &message).length > 0;
        apply_message(fsm, &message, entry, outcome);
        if (says_what_is_wanted && fsm->view_index == fsm->index) { /* limits of budgets are in no view */
            fsm->wanted_index = fsm->index;
        }
        if (is_kept) {
            outcome->spares_files = spares_files(fsm, entry, &change);
            fsm_history_add(fsm, entry, name, &change);
        }
    }
}

void fsm_apply(struct fsm *fsm, uint64_t index, struct bytes command, struct fsm_outcome *outcome)
{
    *outcome = (struct fsm_outcome){.status = STATUS_OK, .index = index};
    if (index <= fsm->index) {
        return;
    }
    fsm->index = index;
    buf_free(&fsm->closed.bytes);
    struct arena arena;
    arena_init(&arena, FSM_COMMAND_ARENA_BYTES);
    fsm_apply_frame(fsm, command, &(struct fsm_entry){.arena = &arena, .who = ""}, outcome);
    if (fsm->wanted_index == index) { /* only now, since a cmd_apply may be rolled back */
        fsm_servers_tidy(fsm);
        fsm_issuers_settle(fsm);
        fsm->file_index = outcome->spares_files ? fsm->file_index : index;
    }
    arena_free(&arena);
}
