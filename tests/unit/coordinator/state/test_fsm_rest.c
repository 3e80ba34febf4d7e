/* Promises of the commands about nodes that rest and go: wishes are kept, also in snapshots; a replica's role goes to its
 * substitute; whoever leaves is told to nobody any more; what a state of the first release says of roles stays so. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"

static enum status wish(struct fsm *fsm, enum proto_node_wish wish, uint64_t deadline_s)
{
    const struct proto_cmd_node_wish command = {
        .name = BYTES_LITERAL("n1"), .wish = wish, .deadline_s = deadline_s, .accepts_loss = true};
    return apply(fsm, PROTO_CMD_NODE_WISH, &command);
}

static enum status place_instead(struct fsm *fsm, const char *replica, const char *node, const char *instead_of)
{
    const struct proto_cmd_place command = {.replica = bytes_of_text(replica),
                                            .model = BYTES_LITERAL("m"),
                                            .node = bytes_of_text(node),
                                            .instead_of = bytes_of_text(instead_of)};
    return apply(fsm, PROTO_CMD_PLACE, &command);
}

static enum status leave(struct fsm *fsm, const char *replica, uint64_t epoch)
{
    const struct proto_cmd_replica_leave command = {.replica = bytes_of_text(replica), .expected_epoch = epoch};
    return apply(fsm, PROTO_CMD_REPLICA_LEAVE, &command);
}

static enum status unplace(struct fsm *fsm, const char *replica)
{
    const struct proto_cmd_unplace command = {.replica = bytes_of_text(replica),
                                              .expected_epoch = fsm_replica(fsm, replica)->epoch};
    return apply(fsm, PROTO_CMD_UNPLACE, &command);
}

static enum proto_replica_role role_of(const struct fsm *fsm, const char *replica)
{
    return fsm_replica_role(fsm, fsm_replica(fsm, replica));
}

static void put_roles(struct fsm *fsm, uint64_t replicas, uint64_t prefill, uint64_t decode)
{
    const struct proto_cmd_model_put command = {.model = {.name = BYTES_LITERAL("m"),
                                                          .path = BYTES_LITERAL("/m"),
                                                          .replicas = replicas,
                                                          .prefill_replicas = prefill,
                                                          .decode_replicas = decode}};
    assert_int_equal(apply(fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
}

/* n1 to n4; m/1 prefills, m/2 decodes, m/3 does both. */
static void make(struct fsm *fsm)
{
    static const char *const nodes[] = {"n1", "n2", "n3", "n4"};
    start(fsm);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(put_node(fsm, nodes[i], PROTO_NODE_UP), STATUS_OK);
    }
    put_roles(fsm, 3, 1, 1);
    for (size_t i = 0; i < 3; i++) {
        char name[8];
        snprintf(name, sizeof(name), "m/%zu", i + 1);
        assert_int_equal(place(fsm, name, "m", nodes[i], 0), STATUS_OK);
    }
}

/* The same state, by way of its snapshot. */
static void restore(struct fsm *fsm)
{
    struct buf snapshot;
    struct error error;
    uint8_t before[32], after[32];
    buf_init(&snapshot, 1 << 20);
    fsm_hash(fsm, before);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(fsm, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(fsm, after);
    assert_memory_equal(before, after, sizeof(before));
    buf_free(&snapshot);
}

static void test_wishes_are_kept(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    assert_int_equal(wish(&fsm, PROTO_WISH_DRAINING, 600), STATUS_BUSY); /* nobody knows the time */
    assert_int_equal(fsm_node(&fsm, "n1")->wish, PROTO_WISH_OPEN);
    assert_int_equal(wish(&fsm, PROTO_WISH_DRAINING, 0), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_DOWN), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    restore(&fsm);
    assert_int_equal(fsm_node(&fsm, "n1")->wish, PROTO_WISH_DRAINING);
    assert_true(fsm_node(&fsm, "n1")->accepts_loss);
    assert_int_equal(wish(&fsm, PROTO_WISH_OPEN, 0), STATUS_OK);
    assert_false(fsm_node(&fsm, "n1")->accepts_loss);
    const uint64_t view_index = fsm.view_index;
    assert_int_equal(wish(&fsm, PROTO_WISH_OPEN, 0), STATUS_OK);
    assert_int_equal(fsm.view_index, view_index); /* no news for anybody */
    fsm_free(&fsm);
}

static void test_a_role_goes_to_the_substitute(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    assert_int_equal(role_of(&fsm, "m/1"), PROTO_ROLE_PREFILL);
    assert_int_equal(role_of(&fsm, "m/2"), PROTO_ROLE_DECODE);
    assert_int_equal(role_of(&fsm, "m/3"), PROTO_ROLE_BOTH);
    assert_int_equal(place_instead(&fsm, "m/4", "n4", "m/1"), STATUS_OK);
    assert_int_equal(role_of(&fsm, "m/4"), PROTO_ROLE_PREFILL);
    assert_int_equal(leave(&fsm, "m/1", 1), STATUS_CONFLICT);
    assert_int_equal(leave(&fsm, "m/1", fsm_replica(&fsm, "m/1")->epoch), STATUS_OK);
    restore(&fsm);
    assert_true(fsm_replica(&fsm, "m/1")->leaving);
    assert_string_equal(fsm_replica(&fsm, "m/4")->instead_of, "m/1");
    assert_int_equal(unplace(&fsm, "m/1"), STATUS_OK);
    assert_string_equal(fsm_replica(&fsm, "m/4")->instead_of, "");
    assert_int_equal(role_of(&fsm, "m/2"), PROTO_ROLE_DECODE);
    assert_int_equal(role_of(&fsm, "m/3"), PROTO_ROLE_BOTH);

    assert_int_equal(unplace(&fsm, "m/4"), STATUS_OK); /* without a substitute another one takes it */
    assert_int_equal(role_of(&fsm, "m/3"), PROTO_ROLE_PREFILL);
    put_roles(&fsm, 3, 0, 1);
    assert_int_equal(role_of(&fsm, "m/2"), PROTO_ROLE_DECODE);
    assert_int_equal(role_of(&fsm, "m/3"), PROTO_ROLE_BOTH);
    fsm_free(&fsm);
}

/* At format level 0 roles follow from numbers; they stay as they are when the level rises. */
static void test_roles_outlive_the_first_level(void **state)
{
    (void)state;
    struct fsm fsm;
    const struct proto_cmd_level command = {.level = PROTO_LEVEL, .version = BYTES_LITERAL(PROTO_LEVEL_VERSION)};
    fsm_init(&fsm);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n2", PROTO_NODE_UP), STATUS_OK);
    put_roles(&fsm, 2, 1, 0);
    assert_int_equal(place(&fsm, "m/2", "m", "n2", 0), STATUS_OK);
    assert_int_equal(role_of(&fsm, "m/2"), PROTO_ROLE_BOTH);
    assert_int_equal(place(&fsm, "m/1", "m", "n1", 0), STATUS_OK);
    assert_int_equal(role_of(&fsm, "m/1"), PROTO_ROLE_PREFILL);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &command), STATUS_OK);
    assert_int_equal(role_of(&fsm, "m/1"), PROTO_ROLE_PREFILL);
    assert_int_equal(role_of(&fsm, "m/2"), PROTO_ROLE_BOTH);
    fsm_free(&fsm);
}

static void test_a_node_with_replicas_is_forgotten_when_it_is_dead(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    struct proto_cmd_node_remove command = {.name = BYTES_LITERAL("n1")};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_REMOVE, &command), STATUS_CONFLICT);
    command.is_dead = true;
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_REMOVE, &command), STATUS_OK);
    assert_null(fsm_node(&fsm, "n1"));
    assert_int_equal(fsm_replica(&fsm, "m/1")->state, PROTO_REPLICA_LOST);
    assert_string_equal(fsm_replica(&fsm, "m/1")->reason, "node n1 was removed");
    restore(&fsm);
    fsm_free(&fsm);
}

static enum status place_on(struct fsm *fsm, const char *replica, uint64_t devices)
{
    struct proto_view_stage stage = {.node = BYTES_LITERAL("n4"), .devices = devices};
    const struct proto_cmd_place command = {.replica = bytes_of_text(replica),
                                            .model = BYTES_LITERAL("m"),
                                            .node = BYTES_LITERAL("n4"),
                                            .stages = &stage,
                                            .stages_count = 1};
    return apply(fsm, PROTO_CMD_PLACE, &command);
}

static void test_no_two_replicas_share_a_device(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    struct proto_device devices[] = {{.kind = BYTES_LITERAL("H100"), .memory_bytes = 80},
                                     {.kind = BYTES_LITERAL("H100"), .memory_bytes = 80},
                                     {.memory_bytes = 0}};
    const struct proto_cmd_node node = {
        .node = {.name = BYTES_LITERAL("n4"), .key = BYTES_LITERAL("k"), .devices = devices, .devices_count = 3}};
    assert_int_equal(place_on(&fsm, "m/4", 0), STATUS_OK);
    assert_int_equal(place_on(&fsm, "m/5", 0), STATUS_CONFLICT); /* one replica of a model, where there are none */
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE, &node), STATUS_OK);
    assert_string_equal(fsm_node(&fsm, "n4")->devices[1].kind, "H100");
    assert_int_equal(place_on(&fsm, "m/5", 1), STATUS_OK);
    assert_int_equal(place_on(&fsm, "m/6", 3), STATUS_CONFLICT);
    assert_int_equal(place_on(&fsm, "m/6", 2), STATUS_OK);
    const struct proto_cmd_node_copies copies = {.name = BYTES_LITERAL("n4"), .copies = 3};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_COPIES, &copies), STATUS_OK);
    assert_int_equal(place_on(&fsm, "m/7", 4), STATUS_CONFLICT);
    const struct proto_cmd_gpu_cordon cordon = {.name = copies.name, .devices = 2, .cordon = PROTO_CORDON_OPERATOR};
    assert_int_equal(apply(&fsm, PROTO_CMD_GPU_CORDON, &cordon), STATUS_OK);
    restore(&fsm);
    assert_int_equal(fsm_node(&fsm, "n4")->devices[1].cordon, PROTO_CORDON_OPERATOR);
    fsm_free(&fsm);
}

static enum status label(struct fsm *fsm, const char *first, const char *second)
{
    struct proto_name labels[] = {{bytes_of_text(first)}, {bytes_of_text(second)}};
    const struct proto_cmd_node_labels command = {
        .name = BYTES_LITERAL("n1"), .labels = labels, .labels_count = second[0] != '\0' ? 2 : 1};
    return apply(fsm, PROTO_CMD_NODE_LABELS, &command);
}

static void test_labels_are_kept(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_name gpu = {BYTES_LITERAL("gpu=h100")};
    struct proto_cmd_model_put put = {.model = {.name = BYTES_LITERAL("k"),
                                                .path = BYTES_LITERAL("/k"),
                                                .replicas = 1,
                                                .on = &gpu,
                                                .on_count = 1,
                                                .spread = BYTES_LITERAL("rack")}};
    make(&fsm);
    assert_int_equal(label(&fsm, "gpu=h100", "rack=r1"), STATUS_OK);
    assert_string_equal(labels_value(&fsm_node(&fsm, "n1")->labels, "rack"), "r1");
    assert_int_equal(label(&fsm, "gpu=h100", "gpu=h200"), STATUS_INVALID); /* each key once */
    assert_int_equal(label(&fsm, "gpu", ""), STATUS_INVALID);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    assert_string_equal((const char *)fsm_model(&fsm, "k")->spec->spread.data, "rack");
    assert_int_equal(fsm_model(&fsm, "k")->on.count, 1);
    put.model.spread = BYTES_LITERAL("a rack");
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_INVALID);
    restore(&fsm);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wishes_are_kept),
        cmocka_unit_test(test_labels_are_kept),
        cmocka_unit_test(test_no_two_replicas_share_a_device),
        cmocka_unit_test(test_a_role_goes_to_the_substitute),
        cmocka_unit_test(test_roles_outlive_the_first_level),
        cmocka_unit_test(test_a_node_with_replicas_is_forgotten_when_it_is_dead),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
