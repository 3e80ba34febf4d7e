/* Promises of cmd_apply: all of its changes or none, once however often the log has it, and none when what is wanted has
 * moved; and of the index that this goes by: only what operators want moves it. */
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"

enum { CHANGES_MAX = 8 };

struct changes {
    struct buf frames[CHANGES_MAX];
    struct proto_change list[CHANGES_MAX];
    size_t count;
};

static void add(struct changes *changes, enum proto_opcode opcode, const void *command)
{
    struct error error;
    struct buf *frame = &changes->frames[changes->count];
    buf_init(frame, 65536);
    assert_int_equal(proto_encode(frame, opcode, command, &error), STATUS_OK);
    changes->list[changes->count++].command = buf_bytes(frame);
}

static enum status apply_all(struct fsm *fsm, struct changes *changes, uint64_t check_index)
{
    const struct proto_cmd_apply command = {
        .check_index = check_index, .changes = changes->list, .changes_count = changes->count};
    const enum status status = apply(fsm, PROTO_CMD_APPLY, &command);
    for (size_t i = 0; i < changes->count; i++) {
        buf_free(&changes->frames[i]);
    }
    changes->count = 0;
    return status;
}

static void add_model(struct changes *changes, const char *name, uint64_t replicas)
{
    const struct proto_cmd_model_put put = {
        .model = {.name = bytes_of_text(name), .path = BYTES_LITERAL("/m"), .replicas = replicas}};
    add(changes, PROTO_CMD_MODEL_PUT, &put);
}

static enum status put_tenant(struct fsm *fsm, const char *name)
{
    static const uint8_t secret[32] = {7};
    const struct proto_cmd_tenant_put put = {.tenant = {.name = bytes_of_text(name), .secret = bytes_of(secret, 32)}};
    return apply(fsm, PROTO_CMD_TENANT_PUT, &put);
}

static enum status put_budget(struct fsm *fsm, const char *owner, uint64_t limit)
{
    const struct proto_cmd_budget_put put = {.owner = bytes_of_text(owner), .kind = 1, .limit = limit};
    return apply(fsm, PROTO_CMD_BUDGET_PUT, &put);
}

/* A state with something in every table that a change may touch. */
static void start_busy(struct fsm *fsm)
{
    static const uint8_t hash[32] = {9};
    struct proto_name models[] = {{BYTES_LITERAL("a")}};
    const struct proto_cmd_key_put key = {
        .key = {.hash = bytes_of(hash, 32), .tenant = BYTES_LITERAL("t"), .models = models, .models_count = 1}};
    start(fsm);
    assert_int_equal(put_node(fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(fsm, "a", "/m", 1), STATUS_OK);
    assert_int_equal(place(fsm, "a/1", "a", "n1", 0), STATUS_OK);
    assert_int_equal(put_tenant(fsm, "t"), STATUS_OK);
    assert_int_equal(apply(fsm, PROTO_CMD_KEY_PUT, &key), STATUS_OK);
    assert_int_equal(put_budget(fsm, "tenant/t", 5), STATUS_OK);
}

static void test_all_changes_or_none(void **state)
{
    (void)state;
    struct fsm fsm;
    struct changes changes = {0};
    uint8_t before[32], after[32];
    start_busy(&fsm);
    const struct proto_cmd_tenant_remove tenant = {.name = BYTES_LITERAL("t")}, unknown = {.name = BYTES_LITERAL("x")};
    const struct proto_cmd_model_remove model = {.name = BYTES_LITERAL("a")};
    add_model(&changes, "b", 2);
    add(&changes, PROTO_CMD_TENANT_REMOVE, &tenant);
    add(&changes, PROTO_CMD_MODEL_REMOVE, &model);
    add(&changes, PROTO_CMD_TENANT_REMOVE, &unknown);
    const uint64_t index = fsm.index;
    fsm_hash(&fsm, before);
    assert_int_equal(apply_all(&fsm, &changes, 0), STATUS_NOT_FOUND);
    assert_int_equal(fsm.index, index + 1);
    fsm.index = index; /* that alone has moved */
    fsm_hash(&fsm, after);
    assert_memory_equal(before, after, sizeof(before));

    add_model(&changes, "b", 2);
    add(&changes, PROTO_CMD_TENANT_REMOVE, &tenant);
    add(&changes, PROTO_CMD_MODEL_REMOVE, &model);
    assert_int_equal(apply_all(&fsm, &changes, 0), STATUS_OK);
    assert_int_equal(fsm_model(&fsm, "b")->spec->changed_index, fsm.index);
    assert_null(fsm_model(&fsm, "a"));
    assert_null(fsm_replica(&fsm, "a/1"));
    assert_null(fsm_tenant(&fsm, "t"));
    assert_int_equal(fsm.keys.count + fsm.budgets.count, 0);
    fsm_free(&fsm);
}

static void test_what_moves_the_index(void **state)
{
    (void)state;
    struct fsm fsm;
    start_busy(&fsm);
    const uint64_t index = fsm.wanted_index;
    assert_int_equal(index, fsm.index);
    assert_int_equal(put_node(&fsm, "n2", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_DOWN), STATUS_OK);
    assert_int_equal(place(&fsm, "a/1", "a", "n2", fsm_replica(&fsm, "a/1")->epoch), STATUS_OK);
    const struct proto_cmd_model_memory memory = {.name = BYTES_LITERAL("a"), .memory_bytes = 5};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_MEMORY, &memory), STATUS_OK);
    assert_int_equal(put_tenant(&fsm, "t"), STATUS_OK); /* as it is */
    assert_int_equal(put_budget(&fsm, "tenant/t", 5), STATUS_OK);
    assert_int_equal(put_budget(&fsm, "tenant/x", 5), STATUS_NOT_FOUND);
    assert_int_equal(fsm.wanted_index, index);
    assert_int_equal(put_budget(&fsm, "tenant/t", 6), STATUS_OK);
    assert_int_equal(fsm.wanted_index, fsm.index);
    assert_int_equal(put_model(&fsm, "a", "/m", 2), STATUS_OK);
    assert_int_equal(fsm.wanted_index, fsm.index);

    struct buf snapshot;
    struct error error;
    struct fsm other;
    buf_init(&snapshot, 64 << 20);
    fsm_init(&other);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&other, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_int_equal(other.wanted_index, fsm.wanted_index);
    buf_free(&snapshot);
    fsm_free(&other);
    fsm_free(&fsm);
}

static void test_one_of_two_that_saw_the_same(void **state)
{
    (void)state;
    struct fsm fsm;
    struct changes changes = {0};
    start_busy(&fsm);
    const uint64_t seen = fsm.wanted_index;
    add_model(&changes, "b", 1);
    assert_int_equal(apply_all(&fsm, &changes, seen), STATUS_OK);
    add_model(&changes, "b", 2);
    assert_int_equal(apply_all(&fsm, &changes, seen), STATUS_CONFLICT);
    assert_int_equal(fsm_model(&fsm, "b")->spec->replicas, 1);
    add_model(&changes, "b", 2);
    assert_int_equal(apply_all(&fsm, &changes, fsm.wanted_index), STATUS_OK);
    assert_int_equal(fsm_model(&fsm, "b")->spec->replicas, 2);
    fsm_free(&fsm);
}

/* An operator's key must not do the leader's work by a detour. */
static void test_only_what_operators_want(void **state)
{
    (void)state;
    struct fsm fsm;
    struct changes changes = {0};
    start_busy(&fsm);
    const struct proto_cmd_unplace unplace = {.replica = BYTES_LITERAL("a/1")};
    add(&changes, PROTO_CMD_UNPLACE, &unplace);
    assert_int_equal(apply_all(&fsm, &changes, 0), STATUS_INVALID);
    add_model(&changes, "b", 1);
    const struct proto_cmd_apply inner = {.changes = changes.list, .changes_count = 1};
    struct changes outer = {0};
    add(&outer, PROTO_CMD_APPLY, &inner);
    assert_int_equal(apply_all(&fsm, &outer, 0), STATUS_INVALID);
    buf_free(&changes.frames[0]);
    changes = (struct changes){.list = {{BYTES_LITERAL("garbage")}}, .count = 1};
    assert_int_not_equal(apply_all(&fsm, &changes, 0), STATUS_OK);
    assert_non_null(fsm_replica(&fsm, "a/1"));
    assert_null(fsm_model(&fsm, "b"));
    fsm_free(&fsm);
}

static void test_once_however_often_it_comes(void **state)
{
    (void)state;
    struct fsm fsm;
    struct changes changes = {0};
    struct buf frame;
    struct error error;
    start_busy(&fsm);
    add_model(&changes, "b", 1);
    const struct proto_cmd_apply command = {.changes = changes.list, .changes_count = 1};
    buf_init(&frame, 65536);
    assert_int_equal(proto_encode(&frame, PROTO_CMD_APPLY, &command, &error), STATUS_OK);
    const struct proto_cmd_once once = {
        .client = 1, .sequence = 1, .seen_index = fsm.index, .command = buf_bytes(&frame)};
    assert_int_equal(apply(&fsm, PROTO_CMD_ONCE, &once), STATUS_OK);
    const uint64_t index = fsm.wanted_index;
    const struct proto_cmd_model_remove removed = {.name = BYTES_LITERAL("b")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_REMOVE, &removed), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_ONCE, &once), STATUS_OK); /* as it was told the first time */
    assert_null(fsm_model(&fsm, "b"));
    assert_int_equal(fsm.wanted_index, index + 1);
    buf_free(&frame);
    buf_free(&changes.frames[0]);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_all_changes_or_none),          cmocka_unit_test(test_what_moves_the_index),
        cmocka_unit_test(test_one_of_two_that_saw_the_same), cmocka_unit_test(test_only_what_operators_want),
        cmocka_unit_test(test_once_however_often_it_comes),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
