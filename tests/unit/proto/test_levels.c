/* Promises of the format levels: whatever a command can say that release 44adf0e could not read has a level, so that no
 * leader proposes it before all coordinators know it; what that release said stays at level 0. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "proto/levels.h"
#include "proto/table.h"

/* The commands of release 44adf0e and the records in them; their tags were 1 to `tags`. Never changes. */
static const struct {
    const char *name;
    unsigned tags;
} first_release[] = {
    {"cmd_cluster", 2}, {"cmd_node", 1},       {"cmd_model_put", 1},      {"cmd_model_remove", 1},
    {"cmd_place", 7},   {"cmd_unplace", 2},    {"cmd_replica_state", 10}, {"cmd_tenant_put", 1},
    {"cmd_key_put", 1}, {"cmd_key_remove", 1}, {"view_coordinator", 4},   {"view_node", 9},
    {"view_model", 15}, {"view_stage", 3},     {"view_tenant", 2},        {"view_key", 3},
};

static unsigned tags_of_first_release(const char *name)
{
    for (size_t i = 0; i < COUNT_OF(first_release); i++) {
        if (strcmp(first_release[i].name, name) == 0) {
            return first_release[i].tags;
        }
    }
    return 0;
}

static void check_fields(const struct proto_table *table)
{
    const unsigned known = tags_of_first_release(table->name);
    for (size_t i = 0; i < table->fields_count; i++) {
        const struct proto_field *field = &table->fields[i];
        const unsigned level = proto_level_of_field(table->name, field->tag);
        if ((level == 0) != (field->tag <= known) || level > PROTO_LEVEL) {
            fail_msg("%s.%s needs a level in proto/levels.c", table->name, field->name);
        }
        if (field->record != NULL && tags_of_first_release(field->record()->name) > 0) {
            check_fields(field->record());
        }
    }
}

static void test_everything_new_has_a_level(void **state)
{
    (void)state;
    for (size_t i = 0; i < proto_declarations_count; i++) {
        const struct proto_table *table = proto_declarations[i].table != NULL ? proto_declarations[i].table() : NULL;
        if (table == NULL || table->kind != PROTO_TABLE_COMMAND) {
            continue;
        }
        if (tags_of_first_release(table->name) > 0) {
            check_fields(table);
        } else if (proto_level_of_field(table->name, 0) == 0) {
            fail_msg("%s needs a level in proto/levels.c", table->name);
        }
    }
}

static void test_the_level_follows_from_what_is_set(void **state)
{
    (void)state;
    struct proto_message put = {.opcode = PROTO_CMD_TENANT_PUT,
                                .any.cmd_tenant_put = {.tenant = {.name = BYTES_LITERAL("t")}}};
    assert_int_equal(proto_level_of(&put), 0);
    put.any.cmd_tenant_put.is_new = true;
    assert_int_equal(proto_level_of(&put), 1);
    struct proto_name name = {BYTES_LITERAL("m")};
    struct proto_message key = {.opcode = PROTO_CMD_KEY_PUT,
                                .any.cmd_key_put = {.key = {.tenant = BYTES_LITERAL("t")}}};
    assert_int_equal(proto_level_of(&key), 0);
    key.any.cmd_key_put.key.models = &name;
    key.any.cmd_key_put.key.models_count = 1;
    assert_int_equal(proto_level_of(&key), 1);
    const struct proto_message revocation = {.opcode = PROTO_CMD_KEY_REVOKE};
    assert_int_equal(proto_level_of(&revocation), 1);
    struct proto_view_coordinator coordinators[2] = {{.raft_id = 1}, {.raft_id = 2}};
    const struct proto_message cluster = {.opcode = PROTO_CMD_CLUSTER,
                                          .any.cmd_cluster = {.coordinators = coordinators, .coordinators_count = 2}};
    assert_int_equal(proto_level_of(&cluster), 0);
}

static struct bytes encoded(struct buf *frame, const struct proto_message *message)
{
    struct error error;
    buf_init(frame, 1 << 16);
    assert_int_equal(proto_encode(frame, message->opcode, &message->any, &error), STATUS_OK);
    return buf_bytes(frame);
}

/* Release 0.2.0 knows these tags of view_model. */
static void test_what_0_2_0_cannot_read_has_level_2(void **state)
{
    (void)state;
    const struct proto_table *model = proto_table_of_opcode(PROTO_CMD_MODEL_PUT)->fields[0].record();
    for (size_t i = 0; i < model->fields_count; i++) {
        const unsigned tag = model->fields[i].tag;
        const bool is_known = tag <= 20 || (tag >= 24 && tag <= 27) || tag == 30 || tag == 31 || tag == 36 || tag == 40;
        assert_int_equal(proto_level_of_field("view_model", tag) < 2, is_known);
    }
    assert_string_equal(proto_level_version(1), "0.2.0");
    assert_string_equal(proto_level_version(PROTO_LEVEL), PROTO_LEVEL_VERSION);
}

static void test_a_fleet_file_has_the_level_of_its_changes(void **state)
{
    (void)state;
    struct buf frame;
    struct proto_message put = {.opcode = PROTO_CMD_MODEL_PUT, .any.cmd_model_put.model.name = BYTES_LITERAL("m")};
    struct proto_change changes[2] = {{BYTES_LITERAL("garbage")}, {encoded(&frame, &put)}};
    const struct proto_message all = {.opcode = PROTO_CMD_APPLY,
                                      .any.cmd_apply = {.changes = changes, .changes_count = 2}};
    assert_int_equal(proto_level_of(&all), 1);
    buf_free(&frame);
    put.any.cmd_model_put.model.engine = BYTES_LITERAL("vllm");
    changes[1].command = encoded(&frame, &put);
    assert_int_equal(proto_level_of(&all), 2);
    buf_free(&frame);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_everything_new_has_a_level),
        cmocka_unit_test(test_the_level_follows_from_what_is_set),
        cmocka_unit_test(test_what_0_2_0_cannot_read_has_level_2),
        cmocka_unit_test(test_a_fleet_file_has_the_level_of_its_changes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
