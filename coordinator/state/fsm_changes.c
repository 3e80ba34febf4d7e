/* coordinator/state/fsm_changes.c: the desired state as a whole: when it last changed, and atomic changes of many
 * items.
 *
 * The commands of a cmd_apply are applied to a copy of the tables that they can change. The copy becomes the state if
 * all of them could be applied, and is forgotten at the first that is refused. Keys are too many to copy, and have a
 * transaction of their own. */
#include <string.h>

#include "base/mem.h"
#include "coordinator/state/commands.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/settings.h"

enum { CHANGE_ARENA_BYTES = 1 << 20, CHANGE_BYTES_MIN = 32 };

bool fsm_is_wish(enum proto_opcode opcode)
{
    switch ((int)opcode) {
#define DESIRED(name, ...) case COMMAND_OPCODE(name):
#include "coordinator/state/commands.def"
        return true;
    default:
        return false;
    }
}

bool fsm_ends_former_key(const struct fsm *fsm, const struct proto_message *command)
{
    const struct fsm_key *key =
        command->opcode == PROTO_CMD_KEY_REMOVE ? fsm_keys_find(&fsm->keys, command->any.cmd_key_remove.hash) : NULL;
    return key != NULL && key->replaced;
}

size_t fsm_work(const struct fsm *fsm, struct bytes command)
{
    const unsigned opcode = proto_peek_opcode(command);
    if (opcode == PROTO_CMD_APPLY) {
        return command.length / CHANGE_BYTES_MIN;
    }
    struct arena arena;
    struct proto_message message;
    size_t work = 0;
    arena_init(&arena, CHANGE_ARENA_BYTES);
    if ((opcode == PROTO_CMD_ONCE || opcode == PROTO_CMD_TENANT_REMOVE) &&
        proto_decode(command, &arena, &message, NULL) == STATUS_OK) {
        if (opcode == PROTO_CMD_TENANT_REMOVE) {
            work = fsm_keys_count_of_tenant(&fsm->keys, message.any.cmd_tenant_remove.name);
        } else if (proto_peek_opcode(message.any.cmd_once.command) != PROTO_CMD_ONCE) {
            work = fsm_work(fsm, message.any.cmd_once.command);
        }
    }
    arena_free(&arena);
    return work;
}

static struct fsm_table copy_table(const struct fsm_table *from, size_t size)
{
    struct fsm_table to = {.items = mem_new_array(void *, from->count + 1), .capacity = from->count + 1};
    for (; to.count < from->count; to.count++) {
        to.items[to.count] = mem_alloc(size);
        memcpy(to.items[to.count], from->items[to.count], size);
    }
    return to;
}

static struct fsm_table copy_models(const struct fsm_table *from)
{
    const struct fsm_table to = copy_table(from, sizeof(struct fsm_model));
    for (size_t i = 0; i < to.count; i++) {
        struct fsm_model *model = FSM_AT(to, fsm_model, i);
        model->spec = settings_clone(model->spec);
    }
    return to;
}

/* Copies the tables that operators' commands can change. The copy shares the others with the state. */
static void copy_tables(struct fsm *copy, const struct fsm *fsm)
{
    *copy = *fsm;
    copy->nodes = copy_table(&fsm->nodes, sizeof(struct fsm_node));
    copy->models = copy_models(&fsm->models);
    copy->formers = copy_models(&fsm->formers);
    copy->rollouts = copy_table(&fsm->rollouts, sizeof(struct fsm_rollout));
    copy->replicas = copy_table(&fsm->replicas, sizeof(struct fsm_replica));
    fsm_groups_build(copy);
    copy->tenants = copy_table(&fsm->tenants, sizeof(struct fsm_tenant));
    for (size_t i = 0; i < copy->tenants.count; i++) {
        struct fsm_tenant *tenant = FSM_AT(copy->tenants, fsm_tenant, i);
        tenant->spec = settings_clone_tenant(tenant->spec);
    }
    copy->budgets = copy_table(&fsm->budgets, sizeof(struct fsm_budget));
    copy->windows = copy_table(&fsm->windows, sizeof(struct fsm_window)); /* their purses stay where they are */
    copy->alerts = copy_table(&fsm->alerts, sizeof(struct fsm_alert));
    copy->allowances = copy_table(&fsm->allowances, sizeof(struct fsm_allowance));
    fsm_people_copy(copy, fsm);
}

static void free_tables(struct fsm *fsm)
{
    fsm_table_free(&fsm->nodes);
    fsm_models_free(fsm);
    fsm_table_free(&fsm->replicas);
    fsm_groups_free(fsm);
    fsm_tenants_free(fsm);
    fsm_people_free(fsm);
    fsm_table_free(&fsm->budgets);
    fsm_table_free(&fsm->windows);
    fsm_table_free(&fsm->alerts);
    fsm_table_free(&fsm->allowances);
}

static void apply_one(struct fsm *fsm, struct bytes frame, const struct fsm_entry *whole, struct fsm_outcome *outcome)
{
    const enum proto_opcode opcode = (enum proto_opcode)proto_peek_opcode(frame);
    if (!fsm_is_wish(opcode)) {
        fsm_refuse(outcome, STATUS_INVALID, "%s can't be one change of many", proto_opcode_name(opcode));
        return;
    }
    struct arena arena;
    arena_init(&arena, CHANGE_ARENA_BYTES);
    fsm_apply_frame(
        fsm, frame,
        &(struct fsm_entry){.wall_s = whole->wall_s, .person = whole->person, .arena = &arena, .is_inner = true},
        outcome);
    arena_free(&arena);
}

/* A file removes keys before their tenant, so these must be found before anything is applied. */
static void find_ending_secrets(const struct fsm *fsm, const struct proto_cmd_apply *command, struct buf *hashes)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, CHANGE_ARENA_BYTES);
    for (size_t i = 0; i < command->changes_count; i++) {
        const struct bytes frame = command->changes[i].command;
        if (proto_peek_opcode(frame) == PROTO_CMD_TENANT_REMOVE &&
            proto_decode(frame, &arena, &message, NULL) == STATUS_OK) {
            fsm_tenant_secrets(fsm, message.any.cmd_tenant_remove.name, hashes);
        }
    }
    arena_free(&arena);
}

void fsm_apply_changes(struct fsm *fsm, const struct proto_cmd_apply *command, const struct fsm_entry *entry,
                       struct fsm_outcome *outcome)
{
    const uint64_t changed = entry->person.length > 0 ? fsm->wanted_index : fsm->file_index;
    if (command->check_index != 0 && command->check_index < changed) {
        fsm_refuse(outcome, STATUS_CONFLICT, "what is wanted was changed since you looked, at index %llu",
                   (unsigned long long)changed);
        return;
    }
    struct buf secrets;
    buf_init(&secrets, PROTO_STATE_BYTES_MAX);
    find_ending_secrets(fsm, command, &secrets);
    struct fsm copy;
    copy_tables(&copy, fsm);
    fsm_keys_begin(&copy.keys);
    for (size_t i = 0; i < command->changes_count && outcome->status == STATUS_OK; i++) {
        apply_one(&copy, command->changes[i].command, entry, outcome);
    }
    fsm_keys_end(&copy.keys, outcome->status == STATUS_OK);
    fsm->keys = copy.keys;
    if (outcome->status == STATUS_OK) {
        free_tables(fsm);
        *fsm = copy;
        fsm_secrets_revoke(fsm, buf_bytes(&secrets));
    } else {
        free_tables(&copy);
    }
    buf_free(&secrets);
}
