/* Replicas of the state machine stay equal: the same log gives the same bytes, also where one of them was restored from
 * the other's snapshot midway; snapshots survive the round trip; damaged ones change nothing. Routers get a new view
 * where its content changed, and only there. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "base/mem.h"
#include "base/rng.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"

enum { COMMANDS = 400, FRAME_MAX = 4096 };

static const char *pick(struct rng *rng, const char *const *list, size_t count)
{
    return list[rng_below(rng, count)];
}

/* What commands are drawn from: few names, so that they meet. */
static const char *const node_names[] = {"n1", "n2", "n3", ""}, *const model_names[] = {"a", "b", "c"};
static const char *const replica_names[] = {"a/1", "a/2", "b/1", "b/2", "c/1", ""}, *const paths[] = {"/p", "/q", ""};

static enum status draw_wish(struct rng *rng, struct buf *out, struct error *error)
{
    uint8_t bytes[32] = {(uint8_t)rng_below(rng, 4)};
    struct bytes name = bytes_of_text(pick(rng, model_names, 3));
    const struct proto_cmd_model_put put = {.model = {.name = name,
                                                      .path = bytes_of_text(pick(rng, paths, 3)),
                                                      .replicas = rng_below(rng, 4),
                                                      .ranks = rng_below(rng, 6) == 0 ? 2 : 0,
                                                      .stages = rng_below(rng, 3) == 0 ? 2 : 0,
                                                      .prefill_replicas = rng_below(rng, 8) == 0,
                                                      .client_specials = rng_below(rng, 2) == 0,
                                                      .tool_format = BYTES_LITERAL("hermes"),
                                                      .reasoning_format = BYTES_LITERAL("think"),
                                                      .keep_answers_s = 60,
                                                      .hedges = true}};
    const struct proto_cmd_model_remove removal = {.name = rng_below(rng, 4) ? BYTES_LITERAL("x") : name};
    const struct proto_cmd_tenant_put tenant = {.tenant = {.name = name, .secret = bytes_of(bytes, 32)}};
    const struct proto_cmd_key_put key = {.key = {.hash = bytes_of(bytes, 32), .tenant = name}};
    const struct proto_cmd_key_remove key_removal = {.hash = bytes_of(bytes, 32)};
    switch (rng_below(rng, 6)) {
    case 0:
        return proto_encode(out, PROTO_CMD_MODEL_REMOVE, &removal, error);
    case 1:
        return proto_encode(out, PROTO_CMD_TENANT_PUT, &tenant, error);
    case 2:
        return proto_encode(out, PROTO_CMD_KEY_PUT, &key, error);
    case 3:
        return proto_encode(out, PROTO_CMD_KEY_REMOVE, &key_removal, error);
    default:
        return proto_encode(out, PROTO_CMD_MODEL_PUT, &put, error);
    }
}

/* Keys are few, and rotated among them. */
static enum status draw_access(struct rng *rng, struct buf *out, struct error *error)
{
    uint8_t hash[32] = {(uint8_t)rng_below(rng, 4)}, new_hash[32] = {(uint8_t)rng_below(rng, 4)};
    char id[13];
    snprintf(id, sizeof(id), "%02x0000000000", (unsigned)hash[0]);
    struct bytes name = bytes_of_text(pick(rng, model_names, 3));
    struct proto_name models[2] = {{name}, {BYTES_LITERAL("b")}};
    const struct proto_cmd_key_put put = {.key = {.hash = bytes_of(hash, 32),
                                                  .tenant = name,
                                                  .models = models,
                                                  .models_count = rng_below(rng, 3),
                                                  .expires_s = rng_below(rng, 3)},
                                          .is_new = rng_below(rng, 2) == 0};
    const struct proto_cmd_key_rotate rotation = {
        .id = bytes_of_text(id), .hash = bytes_of(new_hash, 32), .overlap_end_s = rng_below(rng, 3)};
    const struct proto_cmd_key_revoke revocation = {.id = bytes_of_text(id)};
    const struct proto_cmd_key_remove expiry = {.hash = bytes_of(hash, 32), .expires_s = rng_below(rng, 3)};
    const struct proto_cmd_tenant_remove removal = {.name = name};
    const struct proto_cmd_model_memory memory = {.name = name, .memory_bytes = rng_below(rng, 3)};
    switch (rng_below(rng, 8)) {
    case 0:
        return proto_encode(out, PROTO_CMD_KEY_REVOKE, &revocation, error);
    case 1:
        return proto_encode(out, PROTO_CMD_KEY_REMOVE, &expiry, error);
    case 2:
        return proto_encode(out, PROTO_CMD_TENANT_REMOVE, &removal, error);
    case 3:
        return proto_encode(out, PROTO_CMD_MODEL_MEMORY, &memory, error);
    case 4:
    case 5:
        return proto_encode(out, PROTO_CMD_KEY_ROTATE, &rotation, error);
    default:
        return proto_encode(out, PROTO_CMD_KEY_PUT, &put, error);
    }
}

/* Epochs are often the true ones. */
static enum status draw_finding(struct rng *rng, const struct fsm *fsm, struct buf *out, struct error *error)
{
    const char *name = pick(rng, replica_names, 6);
    const struct fsm_replica *known = fsm_replica(fsm, name);
    uint64_t epoch = rng_below(rng, 4) != 0 && known != NULL ? known->epoch : rng_below(rng, 3);
    struct bytes replica = bytes_of_text(name), node = bytes_of_text(pick(rng, node_names, 4));
    struct proto_view_coordinator one = {.name = BYTES_LITERAL("c1"), .raft_id = rng_below(rng, 2)};
    const struct proto_cmd_cluster cluster = {
        .incarnation = 1 + rng_below(rng, 3), .coordinators = &one, .coordinators_count = 1};
    const struct proto_cmd_node told = {
        .node = {.name = node, .state = rng_below(rng, 4), .memory_bytes = rng_below(rng, 100)}};
    uint8_t secret[32] = {(uint8_t)rng_below(rng, 100)};
    struct proto_view_stage stages[3] = {{.node = node, .link = BYTES_LITERAL("1:2"), .incarnation = rng_below(rng, 3)},
                                         {.node = bytes_of_text(pick(rng, node_names, 4))}};
    size_t stages_count = rng_below(rng, 4);
    const struct proto_cmd_place placement = {.stages = stages,
                                              .stages_count = stages_count,
                                              .secret = bytes_of(secret, sizeof(secret)),
                                              .replica = replica,
                                              .model = bytes_of(name, name[0] != '\0'),
                                              .node = node,
                                              .reason = BYTES_LITERAL("why"),
                                              .expected_epoch = epoch};
    const struct proto_cmd_unplace unplacement = {.replica = replica, .expected_epoch = epoch};
    const struct proto_cmd_replica_state report = {.replica = replica,
                                                   .epoch = epoch,
                                                   .state = rng_below(rng, 6),
                                                   .endpoint = BYTES_LITERAL("tcp://1:2"),
                                                   .pool_tokens = rng_u64(rng),
                                                   .stages = stages,
                                                   .stages_count = stages_count};
    switch (rng_below(rng, 7)) {
    case 0:
        return proto_encode(out, PROTO_CMD_CLUSTER, &cluster, error);
    case 1:
    case 2:
        return proto_encode(out, PROTO_CMD_NODE, &told, error);
    case 3:
        return proto_encode(out, PROTO_CMD_UNPLACE, &unplacement, error);
    case 4:
        return proto_encode(out, PROTO_CMD_REPLICA_STATE, &report, error);
    default:
        return proto_encode(out, PROTO_CMD_PLACE, &placement, error);
    }
}

static void draw_command(struct rng *rng, const struct fsm *fsm, struct buf *out)
{
    struct error error;
    const uint64_t kind = rng_below(rng, 5);
    const struct proto_cmd_level level = {.level = PROTO_LEVEL, .version = BYTES_LITERAL("9")};
    enum status status = rng_below(rng, 50) == 0 ? proto_encode(out, PROTO_CMD_LEVEL, &level, &error)
                         : kind < 2              ? draw_wish(rng, out, &error)
                         : kind < 4              ? draw_finding(rng, fsm, out, &error)
                                                 : draw_access(rng, out, &error);
    if (rng_below(rng, 4) == 0) { /* as an operator's, which sometimes comes again */
        struct buf once;
        buf_init(&once, FRAME_MAX);
        const struct proto_cmd_once command = {.client = 1,
                                               .sequence = rng_below(rng, 20),
                                               .seen_index = rng_below(rng, 10) != 0 ? fsm->index : 0,
                                               .command = buf_bytes(out)};
        assert_int_equal(status, STATUS_OK);
        status = proto_encode(&once, PROTO_CMD_ONCE, &command, &error);
        buf_free(out);
        *out = once;
    }
    assert_int_equal(status, STATUS_OK);
    if (rng_below(rng, 20) == 0) { /* an entry that nobody understands is part of the log, too */
        out->data[rng_below(rng, out->length)] ^= (uint8_t)(1 + rng_below(rng, 255));
    }
}

static void assert_equal(const struct fsm *a, const struct fsm *b)
{
    uint8_t hashes[2][32];
    fsm_hash(a, hashes[0]);
    fsm_hash(b, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
}

static void copy_by_snapshot(const struct fsm *from, struct fsm *to)
{
    struct buf first, second;
    struct error error;
    buf_init(&first, PROTO_FRAME_BYTES_MAX);
    buf_init(&second, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(fsm_snapshot(from, &first, &error), STATUS_OK);
    assert_int_equal(fsm_restore(to, buf_bytes(&first), &error), STATUS_OK);
    assert_int_equal(fsm_snapshot(to, &second, &error), STATUS_OK);
    assert_true(bytes_equal(buf_bytes(&first), buf_bytes(&second)));
    buf_free(&first);
    buf_free(&second);
}

static bool is_down(const struct fsm *fsm, const struct fsm_replica *replica)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        assert_non_null(node);
        if (node->state == PROTO_NODE_DOWN) {
            return true;
        }
    }
    return false;
}

static void check_group(const struct fsm *fsm, struct fsm_table group, const char *model, const char *node)
{
    size_t count = 0, stages = 0;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *one = FSM_AT(fsm->replicas, fsm_replica, i);
        stages += one->stages_count;
        if (strcmp(one->model, model) == 0 || fsm_replica_is_on(one, node)) {
            assert_true(count < group.count && group.items[count++] == one);
        }
    }
    assert_int_equal(count, group.count);
    assert_int_equal(stages, fsm->groups.stages);
}

/* The indexes say what the tables do. */
static void check_groups(const struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        const char *model = FSM_AT(fsm->models, fsm_model, i)->name;
        check_group(fsm, fsm_replicas_of(fsm, model), model, "");
    }
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const char *node = FSM_AT(fsm->nodes, fsm_node, i)->name;
        check_group(fsm, fsm_replicas_on(fsm, node), "", node);
    }
}

/* At most one replica of a model's version per node, all stages or none, no stage on a node that is unknown, no replica but a
 * lost one with a stage on a node that is down. */
static void check_rules(const struct fsm *fsm)
{
    check_groups(fsm);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *one = FSM_AT(fsm->replicas, fsm_replica, i);
        assert_non_null(fsm_model(fsm, one->model));
        assert_true((one->stages_count == 0) == (one->state == PROTO_REPLICA_PENDING));
        assert_true(one->stages_count == 0 || one->stages_count == fsm_replica_model(fsm, one)->spec->stages);
        assert_true(!is_down(fsm, one) || one->state == PROTO_REPLICA_LOST);
        assert_true(one->epoch <= fsm->placement_index && fsm->placement_index <= fsm->index);
        for (size_t j = 0; j < i; j++) {
            const struct fsm_replica *other = FSM_AT(fsm->replicas, fsm_replica, j);
            for (size_t stage = 0; stage < one->stages_count; stage++) {
                assert_false(strcmp(one->model, other->model) == 0 && one->version == other->version &&
                             fsm_replica_is_on(other, one->stages[stage].node));
            }
        }
    }
}

/* The view without its index. */
static void view_content(const struct fsm *fsm, struct buf *out)
{
    struct error error;
    struct fsm same = *fsm;
    same.view_index = 0;
    buf_clear(out);
    assert_int_equal(fsm_view(&same, out, &error), STATUS_OK);
}

static void test_a_view_is_new_where_its_content_is(void **state)
{
    (void)state;
    struct buf frame, views[2];
    buf_init(&frame, FRAME_MAX);
    buf_init(&views[0], PROTO_FRAME_BYTES_MAX);
    buf_init(&views[1], PROTO_FRAME_BYTES_MAX);
    FOR_EACH_SEED (seed, 1, 100) {
        struct rng rng;
        struct fsm fsm;
        rng_init(&rng, seed);
        fsm_init(&fsm);
        view_content(&fsm, &views[0]);
        for (size_t i = 0; i < COMMANDS; i++) {
            struct fsm_outcome outcome;
            const unsigned level = fsm.level;
            buf_clear(&frame);
            draw_command(&rng, &fsm, &frame);
            fsm_apply(&fsm, fsm.index + 1, buf_bytes(&frame), &outcome);
            view_content(&fsm, &views[(i + 1) % 2]);
            if (fsm.level == level) { /* a new level is new to everybody, whatever there is */
                assert_int_equal(fsm.view_index != fsm.index, bytes_equal(buf_bytes(&views[0]), buf_bytes(&views[1])));
            }
        }
        fsm_free(&fsm);
    }
    buf_free(&frame);
    buf_free(&views[0]);
    buf_free(&views[1]);
}

static void test_equal_logs_give_equal_states(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 100) {
        struct rng rng;
        struct fsm one, other;
        uint64_t index = 0;
        rng_init(&rng, seed);
        fsm_init(&one);
        fsm_init(&other);
        size_t restored_at = rng_below(&rng, COMMANDS);
        for (size_t i = 0; i < COMMANDS; i++) {
            struct fsm_outcome outcomes[2];
            struct buf frame;
            buf_init(&frame, FRAME_MAX);
            draw_command(&rng, &one, &frame);
            index += 1 + rng_below(&rng, 2); /* the log holds other entries besides */
            uint64_t epochs_before = one.placement_index;
            fsm_apply(&one, index, buf_bytes(&frame), &outcomes[0]);
            fsm_apply(&other, index, buf_bytes(&frame), &outcomes[1]);
            assert_int_equal(outcomes[0].status, outcomes[1].status);
            assert_string_equal(outcomes[0].detail, outcomes[1].detail);
            assert_true(one.placement_index >= epochs_before);
            buf_free(&frame);
            check_rules(&one);
            if (i == restored_at) {
                copy_by_snapshot(&one, &other);
            }
            assert_equal(&one, &other);
        }
        fsm_free(&one);
        fsm_free(&other);
    }
}

static void test_damaged_snapshots_change_nothing(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    fsm_init(&fsm);
    fsm_init(&copy);
    buf_init(&snapshot, PROTO_FRAME_BYTES_MAX);
    (void)put_node(&fsm, "n1", PROTO_NODE_UP);
    (void)put_model(&fsm, "m", "/m", 1);
    (void)place(&fsm, "m/1", "m", "n1", 0);
    copy_by_snapshot(&fsm, &copy);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    for (size_t length = 0; length < snapshot.length; length++) {
        assert_int_not_equal(fsm_restore(&copy, bytes_of(snapshot.data, length), &error), STATUS_OK);
        assert_equal(&fsm, &copy);
    }
    struct proto_view_node twice[2] = {{.name = BYTES_LITERAL("n1")}, {.name = BYTES_LITERAL("n1")}};
    const struct proto_view view = {.index = 9, .nodes = twice, .nodes_count = 2};
    buf_clear(&snapshot);
    assert_int_equal(proto_encode(&snapshot, PROTO_VIEW, &view, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_CORRUPT);
    const struct proto_status_ask ask = {.request = 1};
    buf_clear(&snapshot);
    assert_int_equal(proto_encode(&snapshot, PROTO_STATUS_ASK, &ask, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_CORRUPT);
    assert_equal(&fsm, &copy);
    buf_free(&snapshot);
    fsm_free(&fsm);
    fsm_free(&copy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_view_is_new_where_its_content_is),
        cmocka_unit_test(test_equal_logs_give_equal_states),
        cmocka_unit_test(test_damaged_snapshots_change_nothing),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
