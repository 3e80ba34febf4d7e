/* Promises of the format levels: each released level admits exactly what its release could read, so that coordinators of two
 * releases accept and refuse the same commands. With a level as its argument, this program prints that level's schema. */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/file.h"
#include "proto/levels.h"
#include "proto/table.h"

enum { SCHEMA_BYTES_MAX = 1 << 20 };

/* One line for each field: the opcode and the tags that lead to it, its type, its maximum, and after "#" its name. */
static void write_fields(const struct proto_table *table, const char *path, unsigned level, struct buf *out)
{
    static const char *const kinds[] = {"u64", "f64", "bool", "text", "blob", "ids", "record", "list"};
    for (const struct proto_field *field = table->fields; field < table->fields + table->fields_count; field++) {
        char own[64];
        assert_true(field->level <= PROTO_LEVEL);
        if (field->level > level) {
            continue;
        }
        CHECK(snprintf(own, sizeof(own), "%s.%u", path, field->tag) < (int)sizeof(own));
        buf_printf(out, "%s %s %" PRIu64 " # %s.%s\n", own, kinds[field->kind], field->max, table->name, field->name);
        if (field->record != NULL) {
            write_fields(field->record(), own, level, out);
        }
    }
}

static void write_schema(unsigned level, struct buf *out)
{
    buf_init(out, SCHEMA_BYTES_MAX);
    for (unsigned opcode = 0; opcode <= UINT8_MAX; opcode++) {
        static struct proto_message empty;
        char path[8];
        empty.opcode = (enum proto_opcode)opcode;
        if (proto_opcode_is_command(empty.opcode) && proto_level_of(&empty) <= level) {
            (void)snprintf(path, sizeof(path), "0x%02x", opcode);
            write_fields(proto_table_of_opcode(opcode), path, level, out);
        }
    }
}

/* Names are not stored in the log, so they may differ. */
static void check_release(const char *release, unsigned level)
{
    char path[256];
    struct buf recorded, admitted;
    struct error error;
    (void)snprintf(path, sizeof(path), "tests/releases/%s/log.schema", release);
    buf_init(&recorded, SCHEMA_BYTES_MAX);
    if (file_read(path, SCHEMA_BYTES_MAX, &recorded, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
    }
    write_schema(level, &admitted);
    for (const char *was = buf_text(&recorded), *is = buf_text(&admitted); *was != '\0' || *is != '\0';) {
        const int was_length = (int)strcspn(was, "\n"), is_length = (int)strcspn(is, "\n");
        if (strncmp(was, is, strcspn(was, "#") + 1) != 0) {
            fail_msg("level %u admits \"%.*s\" where %s has \"%.*s\". In proto/messages.def, give what is new "
                     "LEVEL(%d); another type or maximum needs a new field",
                     level, is_length, is, path, was_length, was, PROTO_LEVEL);
        }
        was += was_length + 1;
        is += is_length + 1;
    }
    buf_free(&recorded);
    buf_free(&admitted);
}

static void test_each_released_level_has_its_recorded_schema(void **state)
{
    (void)state;
    char line[128];
    unsigned level = 0;
    FILE *releases = fopen("tests/releases/commits.txt", "r");
    assert_non_null(releases);
    while (fgets(line, sizeof(line), releases) != NULL) {
        line[strcspn(line, " ")] = '\0';
        if (line[0] != '#') {
            level += level < PROTO_LEVEL && strcmp(line, proto_level_version(level + 1)) == 0;
            check_release(line, level);
        }
    }
    assert_int_equal(fclose(releases), 0);
    assert_in_range(PROTO_LEVEL, level, level + 1);
}

_Static_assert(PROTO_COMMAND_LEVEL(cmd_node) == 0 && PROTO_COMMAND_LEVEL(cmd_node_stop) == 2, "as in their rows");
_Static_assert(PROTO_FIELD_LEVEL(view_model, aliases) == 1 && PROTO_FIELD_LEVEL(cmd_once, events) == 3,
               "as in their rows");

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
    for (int sleeps = 0; sleeps <= 1; sleeps++) { /* which only vLLM did before */
        put.any.cmd_model_put.model.engine = BYTES_LITERAL("sglang");
        put.any.cmd_model_put.model.keep_warm_s = (uint64_t)sleeps;
        put.any.cmd_model_put.model.transfers_kv = !sleeps;
        changes[1].command = encoded(&frame, &put);
        assert_int_equal(proto_level_of(&all), 7);
        buf_free(&frame);
    }
}

int main(int argc, char **argv)
{
    if (argc == 2) {
        struct buf schema;
        write_schema((unsigned)strtoul(argv[1], NULL, 10), &schema);
        printf("%s", buf_text(&schema));
        buf_free(&schema);
        return 0;
    }
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_released_level_has_its_recorded_schema),
        cmocka_unit_test(test_the_level_follows_from_what_is_set),
        cmocka_unit_test(test_a_fleet_file_has_the_level_of_its_changes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
