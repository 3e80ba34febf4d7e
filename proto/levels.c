/* levels: see levels.h. */
#include "proto/levels.h"

#include <string.h>

#include "base/check.h"
#include "proto/allowance.h"
#include "proto/settings.h"
#include "proto/table.h"

enum { CHANGE_ARENA_BYTES = 1 << 20 };

static const uint8_t command_levels[UINT8_MAX + 1] = {
#define COMMAND_BEGIN(name, NAME, opcode, level, doc) [opcode] = PROTO_COMMAND_LEVEL(name),
#include "proto/messages.def"
};

const char *proto_level_version(unsigned level)
{
    static const char *const versions[PROTO_LEVEL] = {"0.2.0", "0.3.0", "0.4.0", "0.5.0",
                                                      "0.6.0", "0.7.0", "0.8.0", PROTO_LEVEL_VERSION};
    CHECK(level >= 1 && level <= PROTO_LEVEL);
    return versions[level - 1];
}

enum status proto_check_floor(const char *who, uint64_t level, const char *step, struct error *error)
{
    if (level >= PROTO_LEVEL_FLOOR) {
        return STATUS_OK;
    }
    const char *floor = proto_level_version(PROTO_LEVEL_FLOOR);
    (void)error_set(
        error, STATUS_UNSUPPORTED, "%s runs shoal %s%s, and %s works only with %s or newer: %s", who,
        proto_level_version(MAX_OF((unsigned)level, 1U)), level <= 1 ? " or older" : "", PROTO_LEVEL_VERSION, floor,
        step != NULL ? step
                     : "upgrade all members to the latter first, or stop them all, install " PROTO_LEVEL_VERSION
                       " and start them again");
    return STATUS_UNSUPPORTED;
}

static unsigned level_of_model(const struct proto_view_model *model)
{
    if (settings_are_hosted(model)) {
        return 8;
    }
    return bytes_is(model->engine, "sglang") && (model->transfers_kv || model->keep_warm_s != 0) ? 7 : 0;
}

static unsigned level_of_owner(struct bytes owner)
{
    return bytes_is(owner, ALLOWANCE_OF_ALL) ? 8 : 0;
}

/* Old fields with new values. */
static unsigned level_of_values(const struct proto_message *command)
{
    switch (command->opcode) {
    case PROTO_CMD_MODEL_PUT:
        return level_of_model(&command->any.cmd_model_put.model);
    case PROTO_CMD_BUDGET_PUT:
        return level_of_owner(command->any.cmd_budget_put.owner);
    case PROTO_CMD_LIMIT_PUT:
        return level_of_owner(command->any.cmd_limit_put.owner);
    case PROTO_CMD_GRACE_PUT:
        return level_of_owner(command->any.cmd_grace_put.owner);
    default:
        return 0;
    }
}

static unsigned level_of_record(const struct proto_table *table, const void *object)
{
    unsigned level = 0;
    for (size_t i = 0; i < table->fields_count; i++) {
        const struct proto_field *field = &table->fields[i];
        if (proto_field_is_zero(field, object)) {
            continue;
        }
        level = MAX_OF(level, (unsigned)field->level);
        const void *at = (const char *)object + field->offset;
        size_t count = field->kind == PROTO_KIND_ONE;
        if (field->kind == PROTO_KIND_LIST) {
            memcpy(&count, (const char *)object + field->count_offset, sizeof(count));
            memcpy(&at, at, sizeof(at));
        }
        for (size_t item = 0; item < count; item++) {
            const struct proto_table *record = field->record();
            level = MAX_OF(level, level_of_record(record, (const char *)at + item * record->bytes));
        }
    }
    return level;
}

static unsigned level_of_command(const struct proto_message *command)
{
    const struct proto_table *table = proto_table_of_opcode(command->opcode);
    CHECK(table != NULL);
    const unsigned of_values = level_of_values(command);
    return MAX_OF(MAX_OF((unsigned)command_levels[table->opcode], of_values), level_of_record(table, &command->any));
}

unsigned proto_level_of(const struct proto_message *command)
{
    unsigned level = level_of_command(command);
    for (size_t i = 0; command->opcode == PROTO_CMD_APPLY && i < command->any.cmd_apply.changes_count; i++) {
        struct arena arena;
        struct proto_message change;
        struct error error;
        arena_init(&arena, CHANGE_ARENA_BYTES);
        if (proto_decode(command->any.cmd_apply.changes[i].command, &arena, &change, &error) == STATUS_OK) {
            level = MAX_OF(level, level_of_command(&change)); /* the state machine refuses the others at any level */
        }
        arena_free(&arena);
    }
    return level;
}
