/* Promises of changes that restart engines, on the little cluster: a new replica serves before an old one goes; without room,
 * one goes at a time; a change whose first replica fails, or fits nowhere, is withdrawn; an old replica stays while a stream
 * needs it; and any leader goes on with all of that. */
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000, SMALL = 2000, LARGE = 6000, HUGE = 20000 }; /* a node has 9000 bytes for replicas */

static struct little_cluster cluster;
static struct proto_router_report router; /* without a name: there is none */

static const struct proto_view_model *model(void)
{
    return fsm_model(&cluster.fsm, "m")->spec;
}

static void open_with(size_t nodes, uint64_t replicas, uint64_t memory_bytes)
{
    little_cluster_open(&cluster, nodes);
    cluster.missing_path = "/typo";
    cluster.is_idle = true;
    router = (struct proto_router_report){0};
    little_cluster_model(&cluster, "m", replicas, memory_bytes);
    little_cluster_run(&cluster, 4 * SECOND);
}

/* Returns the command's index. */
static uint64_t put(const struct proto_view_model *record)
{
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &(struct proto_cmd_model_put){.model = *record}),
                     STATUS_OK);
    return cluster.fsm.index;
}

static uint64_t change(const char *path, uint64_t memory_bytes)
{
    struct proto_view_model record = *model();
    record.path = path != NULL ? bytes_of_text(path) : record.path;
    record.context_tokens++;
    record.memory_bytes = memory_bytes;
    return put(&record);
}

/* Replicas that take new requests; `only_current`: of the model's own version. */
static size_t count_serving(bool only_current)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        count += replica->state == PROTO_REPLICA_READY && !replica->leaving && replica->retired_index == 0 &&
                 !(only_current && fsm_replica_is_outdated(&cluster.fsm, replica));
    }
    return count;
}

/* Returns the fewest replicas that served at any moment. */
static size_t run(uint64_t duration_us)
{
    size_t fewest = count_serving(false);
    for (uint64_t end_us = cluster.now_us + duration_us; cluster.now_us < end_us;) {
        if (router.name.length > 0) {
            assert_int_equal(control_router_report(&cluster.control, &router, cluster.fsm.view_index, cluster.now_us),
                             STATUS_OK);
        }
        little_cluster_run(&cluster, LITTLE_STEP_US);
        fewest = MIN_OF(fewest, count_serving(false));
    }
    return fewest;
}

static void assert_settled_with(uint64_t version, size_t serving)
{
    assert_int_equal(model()->version, version);
    assert_false(model()->on_trial);
    assert_int_equal(cluster.fsm.formers.count, 0);
    assert_int_equal(count_serving(true), serving);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm));
}

static int close_cluster(void **state)
{
    (void)state;
    little_cluster_close(&cluster);
    return 0;
}

static void a_new_replica_serves_before_an_old_one_goes(void **state)
{
    (void)state;
    open_with(2, 2, SMALL);
    const uint64_t version = change(NULL, SMALL);
    (void)run(SECOND);
    assert_int_equal(cluster.fsm.replicas.count, 3); /* one on trial */
    assert_int_equal(run(10 * SECOND), 2);
    assert_settled_with(version, 2);
    assert_int_equal(model()->weights, 0);
    assert_int_equal(cluster.refused, 0);
}

static void the_successor_gets_the_cores_of_the_old_replica(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    (void)change(NULL, SMALL);
    assert_int_equal(run(10 * SECOND), 1);
    assert_int_equal(cluster.nodes[0].agent.engines[0]->running.threads, 2);
}

static void without_room_one_goes_at_a_time(void **state)
{
    (void)state;
    open_with(3, 3, LARGE);
    const uint64_t version = change("/new", LARGE);
    assert_int_equal(run(20 * SECOND), 2);
    assert_settled_with(version, 3);
    assert_int_equal(model()->weights, version);
}

static void without_room_a_share_goes_at_a_time(void **state)
{
    (void)state;
    open_with(4, 4, LARGE);
    (void)run(30 * SECOND);
    cluster.load_us = 30 * SECOND;
    struct proto_view_model record = *model();
    record.roll_share = BYTES_LITERAL("75%");
    (void)put(&record);
    const uint64_t version = change("/new", LARGE);
    assert_int_equal(run(30 * SECOND), 3); /* the trial is alone */
    assert_int_equal(run(40 * SECOND), 1);
    assert_settled_with(version, 4);
}

static void new_replicas_that_fail_hold_up_the_rest(void **state)
{
    (void)state;
    open_with(4, 4, LARGE);
    struct proto_view_model record = *model();
    record.roll_share = BYTES_LITERAL("50%");
    (void)put(&record);
    (void)change("/new", LARGE);
    while (model()->on_trial) {
        (void)run(LITTLE_STEP_US);
    }
    cluster.missing_path = "/new";
    assert_int_equal(run(60 * SECOND), 2);
}

static void a_restart_of_one_replica_leaves_the_others(void **state)
{
    (void)state;
    open_with(3, 2, LARGE);
    const uint64_t starts = cluster.starts;
    const struct proto_cmd_model_restart restart = {.name = BYTES_LITERAL("m"), .replica = BYTES_LITERAL("m/1")};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_RESTART, &restart), STATUS_OK);
    assert_int_equal(run(10 * SECOND), 2);
    assert_null(fsm_replica(&cluster.fsm, "m/1"));
    assert_int_equal(cluster.starts, starts + 1);
}

static void a_chain_outlives_the_silence_of_one_agent(void **state)
{
    (void)state;
    for (size_t nodes = 2; nodes <= 4; nodes++) { /* without room, with room in its own place, and beside it */
        little_cluster_open(&cluster, nodes);
        little_cluster_chain(&cluster, "m", 1, 2 * LARGE, 2);
        (void)run(4 * SECOND);
        const uint64_t epoch = fsm_replica(&cluster.fsm, "m/1")->epoch;
        cluster.nodes[1].cut = true;
        (void)run(4 * SECOND);
        assert_int_equal(fsm_replica(&cluster.fsm, "m/1")->state, PROTO_REPLICA_LOST);
        assert_int_equal(cluster.fsm.replicas.count, nodes == 4 ? 2 : 1);
        cluster.nodes[1].cut = false;
        (void)run(2 * SECOND);
        assert_settled_with(0, 1);
        assert_int_equal(fsm_replica(&cluster.fsm, "m/1")->epoch, epoch);
        assert_int_equal(cluster.refused, 0);
        little_cluster_close(&cluster);
    }
}

static void a_chain_takes_the_place_of_single_replicas(void **state)
{
    (void)state;
    open_with(4, 4, LARGE);
    struct proto_view_model record = *model();
    record.replicas = record.stages = 2;
    record.memory_bytes = 2 * LARGE;
    const uint64_t version = put(&record);
    assert_true(run(30 * SECOND) >= 1);
    assert_settled_with(version, 2);
}

static void replicas_that_never_had_a_node_hold_nothing_up(void **state)
{
    (void)state;
    open_with(2, 3, SMALL);
    const uint64_t version = change(NULL, SMALL);
    assert_int_equal(run(15 * SECOND), 2);
    assert_settled_with(version, 2);
}

static void a_change_whose_first_replica_fails_is_withdrawn(void **state)
{
    (void)state;
    open_with(2, 2, SMALL);
    const uint64_t epoch = fsm_replica(&cluster.fsm, "m/1")->epoch;
    struct proto_view_model record = *model();
    record.path = BYTES_LITERAL("/typo");
    record.replicas = 1;
    record.ranks = 2; /* the number of replicas goes back with the layout */
    const uint64_t version = put(&record);
    record = *model();
    record.price_input = 7; /* a change of its own */
    (void)put(&record);
    assert_int_equal(run(10 * SECOND), 2);
    assert_settled_with(0, 2);
    assert_int_equal(fsm_replica(&cluster.fsm, "m/1")->epoch, epoch);
    assert_string_equal((const char *)model()->path.data, "/models/x.gguf");
    assert_int_equal(model()->price_input, 7);
    assert_int_equal(model()->withdrawn, version);
    assert_string_equal((const char *)model()->withdrawn_reason.data,
                        "its first replica failed on n2: no such file"); /* after n1 */
    assert_string_equal(cluster.fsm.history[cluster.fsm.history_count - 1].command, "cmd_model_withdraw");
}

static void what_fits_nowhere_stops_nothing(void **state)
{
    (void)state;
    open_with(2, 2, LARGE);
    const uint64_t starts = cluster.starts, version = change(NULL, HUGE);
    assert_int_equal(run(3 * SECOND), 2);
    assert_settled_with(0, 2);
    assert_int_equal(cluster.starts, starts);
    assert_int_equal(model()->withdrawn, version);
    assert_non_null(strstr((const char *)model()->withdrawn_reason.data, "fits nowhere: needs"));
}

static void the_last_replica_comes_back_after_a_withdrawal(void **state)
{
    (void)state;
    open_with(1, 1, LARGE);
    (void)change("/typo", LARGE);
    assert_int_equal(run(10 * SECOND), 0);
    assert_settled_with(0, 1);
}

static void a_change_during_a_trial_falls_back_to_what_served(void **state)
{
    (void)state;
    open_with(2, 2, SMALL);
    (void)change("/new", SMALL);
    (void)run(SECOND);
    (void)change("/typo", SMALL);
    assert_int_equal(run(10 * SECOND), 2);
    assert_settled_with(0, 2);
}

static void old_replicas_stay_while_a_stream_needs_them(void **state)
{
    (void)state;
    open_with(2, 2, SMALL);
    struct proto_version_report in_use = {.model = BYTES_LITERAL("m"), .use = PROTO_VERSION_IN_USE};
    router = (struct proto_router_report){.name = BYTES_LITERAL("r1"), .versions = &in_use, .versions_count = 1};
    const uint64_t version = change("/new", SMALL);
    assert_int_equal(run(20 * SECOND), 2);
    assert_int_equal(count_serving(true), 2);
    assert_int_equal(count_serving(false), 2);
    assert_int_equal(little_cluster_processes(&cluster, "m/1") + little_cluster_processes(&cluster, "m/2"), 2);
    cluster.is_idle = false; /* as with a router that the leader doesn't hear */
    (void)run(SECOND);
    router.versions_count = 0;
    (void)run(20 * SECOND);
    assert_int_equal(cluster.fsm.replicas.count, 4);
    cluster.is_idle = true;
    (void)run(2 * SECOND);
    assert_settled_with(version, 2);
}

static void no_old_replica_goes_before_the_routers_have_the_tokenizer(void **state)
{
    (void)state;
    open_with(2, 2, SMALL);
    struct proto_version_report said = {.model = BYTES_LITERAL("m"),
                                        .version = change("/new", SMALL),
                                        .use = PROTO_VERSION_LOADING,
                                        .reason = BYTES_LITERAL("no such file")};
    router = (struct proto_router_report){.name = BYTES_LITERAL("r1"), .versions = &said, .versions_count = 1};
    (void)run(60 * SECOND);
    assert_true(model()->on_trial);
    said.use = PROTO_VERSION_UNREADABLE;
    assert_true(run(20 * SECOND) >= 2);
    router.versions_count = 0; /* it has seen that the version is gone */
    assert_true(run(3 * SECOND) >= 2);
    assert_settled_with(0, 2);
    assert_string_equal((const char *)model()->withdrawn_reason.data,
                        "router r1 can't read its tokenizer: no such file");
}

static void a_roll_is_not_settled_before_the_routers_know_of_its_end(void **state)
{
    (void)state;
    open_with(2, 1, SMALL);
    router = (struct proto_router_report){.name = BYTES_LITERAL("r1")};
    (void)change("/new", SMALL);
    while (fsm_replica(&cluster.fsm, "m/1")->retired_index == 0) {
        (void)run(LITTLE_STEP_US);
    }
    little_cluster_run(&cluster, 3 * SECOND); /* without the router's reports */
    assert_false(control_is_settled(&cluster.control, &cluster.fsm));
    (void)run(3 * SECOND);
    assert_settled_with(model()->version, 1);
}

/* It knows only what a snapshot has. */
static void elect_another_leader(void)
{
    struct buf snapshot;
    struct error error;
    uint8_t before[32], after[32];
    buf_init(&snapshot, 1 << 24);
    fsm_hash(&cluster.fsm, before);
    assert_int_equal(fsm_snapshot(&cluster.fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&cluster.fsm, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&cluster.fsm, after);
    assert_memory_equal(before, after, sizeof(before));
    little_cluster_new_leader(&cluster);
    buf_free(&snapshot);
}

static void any_changes_under_any_leaders_keep_the_model_served(void **state)
{
    (void)state;
    static const char *const paths[] = {NULL, "/a", "/b", "/typo"};
    static const uint64_t sizes[] = {SMALL, SMALL, LARGE, HUGE};
    FOR_EACH_SEED (seed, 1, 40) {
        struct rng rng;
        rng_init(&rng, seed);
        const size_t replicas = 2 + (size_t)rng_below(&rng, 2);
        open_with(replicas + (size_t)rng_below(&rng, 2), replicas, sizes[rng_below(&rng, 3)]);
        for (int round = 0; round < 8; round++) {
            if (rng_below(&rng, 3) == 0) {
                elect_another_leader();
            } else {
                (void)change(paths[rng_below(&rng, COUNT_OF(paths))], sizes[rng_below(&rng, COUNT_OF(sizes))]);
            }
            if (run(rng_below(&rng, 5 * SECOND)) < replicas - 1) {
                fail_msg("seed %d, round %d: more than one replica was missing", (int)seed, round);
            }
        }
        assert_true(run(30 * SECOND) >= replicas - 1);
        assert_settled_with(model()->version, replicas);
        assert_false(bytes_equal(model()->path, BYTES_LITERAL("/typo")));
        little_cluster_close(&cluster);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_new_replica_serves_before_an_old_one_goes, close_cluster),
        cmocka_unit_test_teardown(the_successor_gets_the_cores_of_the_old_replica, close_cluster),
        cmocka_unit_test_teardown(without_room_one_goes_at_a_time, close_cluster),
        cmocka_unit_test_teardown(without_room_a_share_goes_at_a_time, close_cluster),
        cmocka_unit_test_teardown(new_replicas_that_fail_hold_up_the_rest, close_cluster),
        cmocka_unit_test_teardown(a_restart_of_one_replica_leaves_the_others, close_cluster),
        cmocka_unit_test(a_chain_outlives_the_silence_of_one_agent),
        cmocka_unit_test_teardown(a_chain_takes_the_place_of_single_replicas, close_cluster),
        cmocka_unit_test_teardown(replicas_that_never_had_a_node_hold_nothing_up, close_cluster),
        cmocka_unit_test_teardown(a_change_whose_first_replica_fails_is_withdrawn, close_cluster),
        cmocka_unit_test_teardown(what_fits_nowhere_stops_nothing, close_cluster),
        cmocka_unit_test_teardown(the_last_replica_comes_back_after_a_withdrawal, close_cluster),
        cmocka_unit_test_teardown(a_change_during_a_trial_falls_back_to_what_served, close_cluster),
        cmocka_unit_test_teardown(old_replicas_stay_while_a_stream_needs_them, close_cluster),
        cmocka_unit_test_teardown(no_old_replica_goes_before_the_routers_have_the_tokenizer, close_cluster),
        cmocka_unit_test_teardown(a_roll_is_not_settled_before_the_routers_know_of_its_end, close_cluster),
        cmocka_unit_test(any_changes_under_any_leaders_keep_the_model_served),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
