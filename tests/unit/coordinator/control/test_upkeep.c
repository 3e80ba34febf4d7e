/* Promises of what coordinators tell each other: time is what a majority of the clocks has reached; a state that differs
 * from the majority's is found; the format level rises when every program in the cluster knows it, and not before. */
#include <string.h>

#include "base/crypto.h"
#include "coordinator/control/upkeep.h"
#include "tests/unit/coordinator/commands.h"

enum { NOW_US = 100000000, YEAR_S = 31536000 };

static void hear(struct peers *peers, size_t position, uint64_t wall_s, uint64_t level)
{
    const struct proto_peer_report report = {.level = level, .wall_us = wall_s * 1000000};
    peers_report(peers, position, &report, NOW_US);
}

static void test_time_is_the_majoritys(void **state)
{
    (void)state;
    struct peers peers = {.count = 3};
    assert_int_equal(peers_time_s(&peers), 0);
    hear(&peers, 0, 5000 + YEAR_S, 1); /* one clock a year ahead */
    assert_int_equal(peers_time_s(&peers), 0);
    hear(&peers, 1, 5000, 1);
    assert_int_equal(peers_time_s(&peers), 5000);
    hear(&peers, 2, 5002, 1);
    assert_int_equal(peers_time_s(&peers), 5002);
    hear(&peers, 0, 5, 1); /* or a year behind */
    assert_int_equal(peers_time_s(&peers), 5000);
    peers = (struct peers){.count = 5};
    const uint64_t clocks[] = {9, 5, 7, 1, 3};
    for (size_t i = 0; i < 5; i++) {
        hear(&peers, i, clocks[i], 1);
    }
    assert_int_equal(peers_time_s(&peers), 5);
    peers = (struct peers){.count = 2};
    hear(&peers, 0, 9, 1);
    hear(&peers, 1, 7, 1);
    assert_int_equal(peers_time_s(&peers), 7); /* a majority of two is both */
}

static void tell_hash(struct peers *peers, size_t position, uint64_t index, uint8_t first)
{
    uint8_t hash[32] = {first};
    const struct proto_peer_report report = {.hash_index = index, .hash = bytes_of(hash, 32)};
    peers_report(peers, position, &report, NOW_US);
}

static void test_a_state_of_its_own_is_found(void **state)
{
    (void)state;
    struct fsm fsm;
    struct peers peers = {.count = 3};
    struct proto_peer_report own = {0};
    size_t position = 0;
    start(&fsm);
    assert_false(peers_hash(&peers, &fsm, fsm.index - 1)); /* not due */
    fsm.index = PEERS_HASH_EVERY;
    assert_true(peers_hash(&peers, &fsm, fsm.index - 1));
    assert_false(peers_hash(&peers, &fsm, fsm.index - 1));
    peers_fill(&peers, &own);
    assert_int_equal(own.hash_index, PEERS_HASH_EVERY);
    peers_report(&peers, 0, &own, NOW_US);
    peers_report(&peers, 1, &own, NOW_US);
    tell_hash(&peers, 2, PEERS_HASH_EVERY, 1);
    assert_int_equal(peers_differ(&peers, NOW_US, &position), 0); /* that one has a problem, not we */
    tell_hash(&peers, 1, PEERS_HASH_EVERY, 1);
    assert_int_equal(peers_differ(&peers, NOW_US, &position), PEERS_HASH_EVERY);
    const size_t asked = position;
    assert_in_range(asked, 1, 2);                                 /* who can help */
    assert_int_equal(peers_differ(&peers, NOW_US, &position), 0); /* which takes a moment */
    assert_int_equal(peers_differ(&peers, NOW_US + PEERS_AGAIN_US, &position), PEERS_HASH_EVERY);
    assert_int_equal(position, 3 - asked); /* nothing came: the other one */
    assert_int_equal(peers_differ(&peers, NOW_US + PEERS_AGAIN_US, &position), 0);
    tell_hash(&peers, 1, 2 * PEERS_HASH_EVERY, 1);
    tell_hash(&peers, 2, 2 * PEERS_HASH_EVERY, 1);
    assert_int_equal(peers_differ(&peers, NOW_US, &position), 0); /* we are not there yet */
    fsm.index = 3 * PEERS_HASH_EVERY;
    fsm.purses_count = 10000; /* a large state is hashed less often */
    assert_false(peers_hash(&peers, &fsm, fsm.index - 1));
    fsm.purses_count = 0;
    assert_true(peers_hash(&peers, &fsm, fsm.index - 1));
    fsm_free(&fsm);
}

/* Reads are entries of the log, too. Where they take turns with commands, no command may ever have a round index. */
static void test_a_hash_is_due_whatever_has_the_round_index(void **state)
{
    (void)state;
    struct fsm fsm;
    struct peers peers = {.count = 3};
    unsigned hashes = 0;
    start(&fsm);
    for (fsm.index = 3; fsm.index < 4 * PEERS_HASH_EVERY + 2; fsm.index += 2) {
        hashes += peers_hash(&peers, &fsm, fsm.index - 2);
    }
    assert_int_equal(hashes, 4);
    fsm_free(&fsm);
}

/* A leader since long, three coordinators of this level, one node and one router. */
struct scene {
    struct fsm fsm;
    struct control control;
    struct peers peers;
    struct roster roster;
};

static void hear_node(struct scene *scene, uint64_t level)
{
    const struct proto_heartbeat heartbeat = {
        .node = BYTES_LITERAL("n1"), .incarnation = 1, .sequence = level + 10, .level = level};
    control_heartbeat(&scene->control, &heartbeat, "key", NOW_US);
}

static void hear_router(struct scene *scene, uint64_t level)
{
    const struct proto_router_report report = {.name = BYTES_LITERAL("r1"), .level = level};
    assert_int_equal(control_router_report(&scene->control, &report, 0, NOW_US), STATUS_OK);
}

static void set_scene(struct scene *scene)
{
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    static const char *const names[] = {"c1", "c2", "c3"};
    fsm_init(&scene->fsm);
    control_init(&scene->control, &health);
    control_lead(&scene->control, true, 1);
    scene->peers = (struct peers){.count = 3};
    scene->fsm.level = PROTO_LEVEL_FLOOR;
    assert_int_equal(put_node(&scene->fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&scene->fsm, "m", "/m", 1), STATUS_OK);
    for (size_t i = 0; i < 3; i++) {
        scene->peers.list[i].name = names[i];
        hear(&scene->peers, i, 1, PROTO_LEVEL);
    }
    scene->roster = (struct roster){0};
    roster_add_seed(&scene->roster, PROTO_MEMBER_NODE, "n1", (const uint8_t[FSM_CURVE_KEY_BYTES]){1});
    roster_follow(&scene->roster, &scene->fsm);
    hear_node(scene, PROTO_LEVEL);
    hear_router(scene, PROTO_LEVEL);
}

static void clear_scene(struct scene *scene)
{
    fsm_free(&scene->fsm);
    control_free(&scene->control);
    roster_free(&scene->roster);
}

static unsigned level_of(const struct scene *scene, struct upkeep_obstacle *obstacle)
{
    return upkeep_level(&scene->fsm, &scene->control, &scene->peers, &scene->roster, NOW_US, obstacle);
}

#define ASSERT_OBSTACLE(scene, who, passes)                                                                            \
    do {                                                                                                               \
        struct upkeep_obstacle obstacle_;                                                                              \
        assert_int_equal(level_of(scene, &obstacle_), PROTO_LEVEL_FLOOR);                                              \
        assert_non_null(strstr(obstacle_.text, who));                                                                  \
        assert_int_equal(obstacle_.may_pass, passes);                                                                  \
    } while (0)

static void test_the_level_waits_for_everybody(void **state)
{
    (void)state;
    struct scene scene;
    struct upkeep_obstacle obstacle;
    set_scene(&scene);
    assert_int_equal(level_of(&scene, &obstacle), PROTO_LEVEL);
    assert_string_equal(obstacle.text, "");
    hear_router(&scene, PROTO_LEVEL_FLOOR);
    ASSERT_OBSTACLE(&scene, "router r1 is too old", false);
    hear_router(&scene, PROTO_LEVEL);
    scene.peers.list[1].heard_us = 1; /* silent, and we lead since long */
    ASSERT_OBSTACLE(&scene, "coordinator c2", false);
    control_lead(&scene.control, true, NOW_US - 1000); /* it may speak yet, and so may the nodes */
    ASSERT_OBSTACLE(&scene, "coordinator c2", true);
    hear(&scene.peers, 1, 1, PROTO_LEVEL);
    ASSERT_OBSTACLE(&scene, "node n1", true);
    hear_node(&scene, PROTO_LEVEL_FLOOR);
    ASSERT_OBSTACLE(&scene, "node n1 is too old", false);
    clear_scene(&scene);
}

/* An upgrade has stopped at a host that is down: the older version can still be installed again. */
static void test_the_level_waits_for_an_old_one_that_is_silent(void **state)
{
    (void)state;
    struct scene scene;
    struct upkeep_obstacle obstacle;
    const struct proto_router_report router = {.name = BYTES_LITERAL("r2"), .level = PROTO_LEVEL_FLOOR};
    const struct proto_heartbeat node = {
        .node = BYTES_LITERAL("n2"), .incarnation = 1, .sequence = 1, .level = PROTO_LEVEL_FLOOR};
    set_scene(&scene);
    assert_int_equal(control_router_report(&scene.control, &router, 0, 2), STATUS_OK);
    control_heartbeat(&scene.control, &node, "key", 2);
    ASSERT_OBSTACLE(&scene, "router r2 is silent", false);
    control_forget_router(&scene.control, "r2");
    ASSERT_OBSTACLE(&scene, "node n2 is silent", false);
    control_forget_node(&scene.control, "n2");
    assert_int_equal(level_of(&scene, &obstacle), PROTO_LEVEL);
    clear_scene(&scene);
}

static void test_another_leader_waits_for_a_node_until_it_is_back_or_no_member(void **state)
{
    (void)state;
    struct scene scene;
    struct upkeep_obstacle obstacle;
    set_scene(&scene);
    assert_int_equal(put_node(&scene.fsm, "n1", PROTO_NODE_DOWN), STATUS_OK);
    control_lead(&scene.control, true, 2);
    ASSERT_OBSTACLE(&scene, "node n1 is silent", false);
    hear_node(&scene, PROTO_LEVEL);
    assert_int_equal(level_of(&scene, &obstacle), PROTO_LEVEL);
    control_lead(&scene.control, true, 3);
    roster_free(&scene.roster);
    scene.roster = (struct roster){0};
    assert_int_equal(level_of(&scene, &obstacle), PROTO_LEVEL);
    clear_scene(&scene);
}

static void test_keys_expire_by_the_time_given(void **state)
{
    (void)state;
    struct fsm fsm;
    const struct fsm_key *expired;
    static const uint8_t bytes[32] = {1};
    start(&fsm);
    const struct proto_cmd_tenant_put tenant = {.tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(bytes, 32)}};
    struct proto_cmd_key_put key = {.key = {.hash = bytes_of(bytes, 32), .tenant = BYTES_LITERAL("t")}};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &key), STATUS_OK);
    assert_int_equal(upkeep_expired_keys(&fsm, 0, UINT64_MAX, &expired, 1), 0); /* it never ends */
    key.key.expires_s = 100;
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_PUT, &key), STATUS_OK);
    assert_int_equal(upkeep_expired_keys(&fsm, 0, 99, &expired, 1), 0);
    struct upkeep_clock clock = {0};
    for (uint64_t s = 0; s <= 86400; s += 100) { /* after a leap over its expiry, it stays for a day */
        const uint64_t from_s = upkeep_expiry_from_s(&clock, 9000 + s, 5 + s * 1000000);
        assert_int_equal(upkeep_expired_keys(&fsm, from_s, 9000 + s, &expired, 1), s == 86400);
    }
    assert_int_equal(upkeep_expired_keys(&fsm, 0, 100, &expired, 1), 1);
    fsm_free(&fsm);
}

/* Ten seconds late, and only where the time is known. */
static void test_the_hour_is_told_once(void **state)
{
    (void)state;
    enum { HOUR = 490000, HOUR_S = 3600 };
    struct fsm fsm;
    const struct proto_cmd_hour command = {.hour = HOUR};
    start(&fsm);
    assert_int_equal(upkeep_hour(&fsm, (uint64_t)48 * HOUR_S), 48); /* midnight is not late */
    assert_int_equal(upkeep_hour(&fsm, 0), 0);                      /* no majority has said its time */
    assert_int_equal(upkeep_hour(&fsm, (uint64_t)HOUR * HOUR_S + 9), HOUR - 1);
    assert_int_equal(upkeep_hour(&fsm, (uint64_t)HOUR * HOUR_S + 10), HOUR);
    assert_int_equal(apply(&fsm, PROTO_CMD_HOUR, &command), STATUS_OK);
    assert_int_equal(upkeep_hour(&fsm, (uint64_t)HOUR * HOUR_S + 10), 0);
    assert_int_equal(upkeep_hour(&fsm, (uint64_t)(HOUR - 5) * HOUR_S), 0); /* clocks that were set back */
    assert_int_equal(upkeep_hour(&fsm, (uint64_t)(HOUR + 1) * HOUR_S + 10), HOUR + 1);
    fsm_free(&fsm);
}

static void test_only_a_restored_cluster_goes_above_what_it_hears(void **state)
{
    (void)state;
    const uint64_t low = upkeep_next_incarnation(1, 0), high = upkeep_next_incarnation(1, UINT32_MAX);
    struct fsm fsm;
    start(&fsm);
    assert_true(1 < low && low < high && high < upkeep_next_incarnation(high, 0));
    assert_false(upkeep_is_outranked(&fsm, high));
    assert_int_equal(apply(&fsm, PROTO_CMD_INCARNATION, &(struct proto_cmd_incarnation){low}), STATUS_OK);
    assert_int_equal(fsm.view_index, fsm.index);
    assert_true(upkeep_is_outranked(&fsm, high));
    assert_false(upkeep_is_outranked(&fsm, low));
    assert_false(upkeep_is_outranked(&fsm, UINT64_MAX));
    assert_int_equal(apply(&fsm, PROTO_CMD_INCARNATION, &(struct proto_cmd_incarnation){low}), STATUS_CONFLICT);
    fsm_free(&fsm);
}

/* Agents and routers can't hold that back: those below the floor are refused. */
static void test_old_state_is_first_raised_to_the_floor(void **state)
{
    (void)state;
    struct scene scene;
    struct upkeep_obstacle obstacle;
    set_scene(&scene);
    scene.fsm.level = 3;
    control_forget_node(&scene.control, "n1");
    assert_int_equal(level_of(&scene, &obstacle), PROTO_LEVEL_FLOOR);
    clear_scene(&scene);
}

static void test_a_command_below_the_floor_is_refused(void **state)
{
    (void)state;
    struct fsm fsm;
    struct error error;
    struct buf frame, all;
    struct proto_cmd_model_put put = {
        .model = {.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m"), .replicas = 1}};
    start(&fsm);
    buf_init(&frame, 1024);
    buf_init(&all, 1024);
    assert_int_equal(proto_encode(&frame, PROTO_CMD_MODEL_PUT, &put, &error), STATUS_OK);
    struct proto_change change = {buf_bytes(&frame)};
    const struct proto_cmd_apply changes = {.changes = &change, .changes_count = 1};
    assert_int_equal(proto_encode(&all, PROTO_CMD_APPLY, &changes, &error), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    assert_int_equal(upkeep_check_operator(&fsm, buf_bytes(&frame), PROTO_LEVEL_FLOOR, &error), STATUS_OK);
    put.model.engine = BYTES_LITERAL("vllm");
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    assert_int_equal(upkeep_check_operator(&fsm, buf_bytes(&frame), PROTO_LEVEL, &error), STATUS_OK);
    assert_int_not_equal(upkeep_check_operator(&fsm, buf_bytes(&all), PROTO_LEVEL_FLOOR - 1, &error), STATUS_OK);
    assert_non_null(strstr(error.text, "0.7.0"));
    buf_free(&frame);
    buf_free(&all);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_time_is_the_majoritys),
        cmocka_unit_test(test_a_state_of_its_own_is_found),
        cmocka_unit_test(test_a_hash_is_due_whatever_has_the_round_index),
        cmocka_unit_test(test_the_level_waits_for_everybody),
        cmocka_unit_test(test_keys_expire_by_the_time_given),
        cmocka_unit_test(test_the_level_waits_for_an_old_one_that_is_silent),
        cmocka_unit_test(test_another_leader_waits_for_a_node_until_it_is_back_or_no_member),
        cmocka_unit_test(test_the_hour_is_told_once),
        cmocka_unit_test(test_only_a_restored_cluster_goes_above_what_it_hears),
        cmocka_unit_test(test_old_state_is_first_raised_to_the_floor),
        cmocka_unit_test(test_a_command_below_the_floor_is_refused),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
