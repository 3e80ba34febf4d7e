/* Promises about hosts, on the little cluster with two scripted routers: a replica counts only if a router reaches it; when many
 * nodes are silent, only what routers can't use is replaced; and a host's fault moves replicas without blaming its GPUs. */
#include <stdlib.h>

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/control/control_reachable.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { GPUS = 8, N1 = 1, N2 = 2, ALL = 15 };

static struct little_cluster cluster;
static unsigned walls[2];                           /* for each router, a bit for each node that it can't reach */
static struct proto_finding findings[LITTLE_NODES]; /* of r1 */
static size_t findings_count;
static bool has_clients; /* for m, at both routers */

static void report(size_t router)
{
    uint32_t ids[LITTLE_PROCESSES];
    struct proto_request_count requests = {
        .model = BYTES_LITERAL("m"), .tenant = BYTES_LITERAL("t"), .status = 200, .count = 1};
    struct proto_router_report told = {.name = bytes_of_text(router == 0 ? "r1" : "r2"),
                                       .unreached = ids,
                                       .findings = findings,
                                       .findings_count = router == 0 ? findings_count : 0,
                                       .tells_counts = true,
                                       .counts = &requests,
                                       .counts_count = has_clients};
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        if (replica->state == PROTO_REPLICA_READY && (walls[router] >> (fsm_replica_node(replica)[1] - '1') & 1) != 0) {
            ids[told.unreached_count++] = health_replica_id(replica->name, replica->epoch);
        }
    }
    qsort(ids, told.unreached_count, sizeof(*ids), array_compare_u32);
    assert_int_equal(control_router_report(&cluster.control, &told, cluster.fsm.view_index, cluster.now_us), STATUS_OK);
}

/* Lets that time pass, and returns the nodes on which the model is ready for routers. */
static unsigned serving_after(unsigned seconds, const char *model)
{
    unsigned nodes = 0;
    for (unsigned i = 0; i < seconds * 1000000 / LITTLE_STEP_US; i++) {
        report(0);
        report(1);
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
    const struct fsm_table replicas = fsm_replicas_of(&cluster.fsm, model);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        nodes |= control_is_ready(&cluster.control, replica) ? 1U << (fsm_replica_node(replica)[1] - '1') : 0;
    }
    return nodes;
}

static void want(const char *name, struct proto_view_model model)
{
    model.name = bytes_of_text(name);
    model.path = BYTES_LITERAL("/m");
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &(struct proto_cmd_model_put){.model = model}),
                     STATUS_OK);
    (void)serving_after(1, name);
}
#define WANT(name, ...) want(name, (struct proto_view_model){__VA_ARGS__})

static int open_cluster(void **state)
{
    (void)state;
    walls[0] = walls[1] = 0;
    has_clients = false;
    findings_count = 0;
    little_cluster_open(&cluster, LITTLE_NODES);
    cluster.is_idle = true;
    return (int)serving_after(5, "m");
}

static int close_cluster(void **state)
{
    (void)state;
    little_cluster_close(&cluster);
    return 0;
}

static void a_replica_moves_only_if_no_router_reaches_it(void **state)
{
    (void)state;
    WANT("m", .replicas = 1);
    walls[0] = N1;
    assert_int_equal(serving_after(60, "m"), N1);
    walls[1] = N1;
    assert_int_equal(serving_after(20, "m"), N2);
    assert_int_equal(cluster.fsm.replicas.count, 1);
    WANT("k", .replicas = 3);
    assert_int_equal(serving_after(1, "k"), ALL & ~N1);
}

static void routers_that_reach_nothing_cost_one_load_on_each_node_and_stop_nothing(void **state)
{
    (void)state;
    WANT("m", .replicas = 2);
    walls[0] = walls[1] = ALL;
    assert_int_equal(serving_after(300, "m"), 0);
    assert_int_equal(cluster.starts, LITTLE_NODES);
    walls[0] = 0;
    assert_int_equal(serving_after(20, "m"), N1 | N2);
    assert_int_equal(cluster.starts, LITTLE_NODES);
}

static void silent_nodes_are_replaced_once_routers_lose_them_too(void **state)
{
    (void)state;
    WANT("m", .replicas = 2);
    cluster.nodes[0].cut = cluster.nodes[1].cut = true;
    assert_int_equal(serving_after(600, "m"), N1 | N2);
    WANT("k", .replicas = 4);
    assert_int_equal(serving_after(1, "k"), ALL & ~(N1 | N2));
    assert_int_equal(fsm_replicas_on(&cluster.fsm, "n1").count, 1);
    walls[0] = walls[1] = N1 | N2;
    assert_int_equal(serving_after(20, "m"), ALL & ~(N1 | N2));
}

static void nothing_is_preempted_for_five_minutes_after_a_mass_loss(void **state)
{
    (void)state;
    const uint64_t bytes = cluster.nodes[0].memory_bytes / 3 * 2;
    WANT("m", .replicas = 2, .memory_bytes = bytes, .priority = 5);
    WANT("k", .replicas = 2, .memory_bytes = bytes);
    cluster.nodes[0].cut = cluster.nodes[1].cut = true;
    walls[0] = walls[1] = N1 | N2;
    assert_int_equal(serving_after(290, "k"), ALL & ~(N1 | N2));
    assert_int_not_equal(serving_after(60, "m"), 0);
}

static void three_crashes_in_ten_minutes_move_a_replica(void **state)
{
    static const unsigned pauses_s[] = {400, 400, 20, 20};
    (void)state;
    WANT("m", .replicas = 1);
    for (size_t i = 0; i < COUNT_OF(pauses_s); i++) {
        little_cluster_kill_engine(&cluster, 0, "m/1");
        assert_int_equal(serving_after(pauses_s[i], "m"), i < 3 ? N1 : N2);
    }
}

static void find(const char *name, enum sickness sickness, bool is_proven)
{
    findings[findings_count++] = (struct proto_finding){bytes_of_text(name), fsm_replica(&cluster.fsm, name)->epoch,
                                                        sickness, is_proven, BYTES_LITERAL("evidence")};
}

static enum sickness verdict_on(const char *name)
{
    return fsm_replica(&cluster.fsm, name)->verdict.sickness;
}

static void only_proven_findings_become_verdicts_and_a_third_may_be_slow(void **state)
{
    (void)state;
    WANT("m", .replicas = 4);
    find("m/1", SICKNESS_SLOW, true);
    find("m/2", SICKNESS_SLOW, true);
    find("m/3", SICKNESS_WRONG, false);
    find("m/4", SICKNESS_COUNT, true);
    assert_int_equal(serving_after(10, "m"), ALL);
    assert_int_equal(verdict_on("m/1"), SICKNESS_SLOW);
    assert_int_equal(verdict_on("m/2") + verdict_on("m/3") + verdict_on("m/4"), SICKNESS_NONE);
}

static void a_verdict_is_renewed_outlasts_its_leader_and_expires_without_routers(void **state)
{
    (void)state;
    WANT("m", .replicas = 4);
    find("m/1", SICKNESS_WRONG, true);
    assert_int_equal(serving_after(1, "m"), ALL & ~N1);
    const uint64_t generation = fsm_model(&cluster.fsm, "m")->spec->cache_generation;
    findings[0].evidence = BYTES_LITERAL("");
    little_cluster_new_leader(&cluster);
    little_cluster_run(&cluster, 2000000);
    WANT("m", .replicas = 4, .priority = 1);
    assert_int_equal(serving_after(700, "m"), ALL & ~N1);
    assert_true(generation > 0 && fsm_model(&cluster.fsm, "m")->spec->cache_generation == generation);
    little_cluster_run(&cluster, 100000000);
    assert_int_equal(verdict_on("m/1"), SICKNESS_WRONG);
    little_cluster_run(&cluster, 600000000);
    assert_int_equal(verdict_on("m/1"), SICKNESS_NONE);
}

static void a_dispute_costs_one_more_replica_and_the_sound_one_stays(void **state)
{
    (void)state;
    WANT("m", .replicas = 2);
    find("m/1", SICKNESS_DISPUTED, true);
    find("m/2", SICKNESS_DISPUTED, true);
    assert_int_equal(__builtin_popcount(serving_after(100, "m")), 3);
    assert_int_equal(verdict_on("m/1"), SICKNESS_DISPUTED);
    assert_int_equal(control_node(&cluster.control, "n1")->fault, PLACE_SOUND);
    findings_count = 0;
    find("m/2", SICKNESS_WRONG, true);
    assert_int_equal(serving_after(20, "m") & (N1 | N2), N1);
    assert_int_equal(cluster.fsm.replicas.count, 2);
    assert_int_equal(cluster.starts, 3);
}

static void a_slow_replica_of_two_gets_a_substitute(void **state)
{
    (void)state;
    WANT("m", .replicas = 2);
    find("m/1", SICKNESS_LAGGING, true);
    assert_int_equal(serving_after(20, "m") & (N1 | N2), N2);
    assert_int_equal(cluster.starts, 3);
}

static void a_readmitted_replica_gets_no_substitute(void **state)
{
    (void)state;
    WANT("m", .replicas = 2);
    const struct proto_cmd_replica_readmit readmit = {.replica = BYTES_LITERAL("m/1")};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_REPLICA_READMIT, &readmit), STATUS_OK);
    find("m/1", SICKNESS_LAGGING, true);
    assert_int_equal(serving_after(20, "m"), N1 | N2);
}

static void routers_that_share_no_node_each_get_a_replica(void **state)
{
    static const uint8_t secret[32] = {1};
    const struct proto_cmd_tenant_put put = {
        .tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(secret, sizeof(secret))}};
    (void)state;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_TENANT_PUT, &put), STATUS_OK);
    WANT("m", .replicas = 1);
    has_clients = true;
    walls[0] = N1;
    walls[1] = ALL & ~N1;
    assert_int_equal(serving_after(300, "m"), N1 | N2);
    assert_int_equal(cluster.starts, 2);
    for (int flicker = 0; flicker < 5; flicker++) { /* a moment of reach does not end the verdict */
        walls[0] = 0;
        (void)serving_after(2, "m");
        walls[0] = N1;
        assert_int_equal(serving_after(20, "m"), N1 | N2);
    }
    assert_int_equal(cluster.starts, 2);
    walls[0] = walls[1] = 0;
    assert_int_equal(__builtin_popcount(serving_after(20, "m")), 1);
}

static void add_gpus(struct proto_heartbeat *heartbeat)
{
    static struct proto_device gpus[GPUS];
    for (size_t i = 0; i < GPUS; i++) {
        gpus[i].memory_bytes = 1 << 30;
    }
    heartbeat->inventory.devices = gpus;
    heartbeat->inventory.devices_count = GPUS;
}

static void a_host_on_which_nothing_starts_is_left_and_keeps_its_gpus(void **state)
{
    static const uint64_t cases[][2] = {{0, 3}, {1, 5}, {GPUS, 3}}; /* GPUs of the replica, and its starts */
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_int_equal(close_cluster(state), 0);
        assert_int_equal(open_cluster(state), 0);
        for (size_t node = 0; node < LITTLE_NODES; node++) {
            cluster.nodes[node].amend = cases[i][0] > 0 ? add_gpus : NULL;
        }
        cluster.nodes[0].broken_devices = UINT64_MAX;
        (void)serving_after(1, "m");
        WANT("m", .replicas = 1, .ranks = cases[i][0]);
        assert_int_equal(serving_after(20, "m"), N2);
        assert_int_equal(cluster.starts, cases[i][1]);
        for (size_t gpu = 0; gpu < GPUS; gpu++) {
            assert_int_equal(fsm_node(&cluster.fsm, "n1")->devices[gpu].cordon, PROTO_CORDON_NONE);
        }
        assert_int_equal(control_node(&cluster.control, "n1")->fault, PLACE_FAILS_STARTS);
    }
}

static void add_old_server(struct proto_heartbeat *heartbeat)
{
    static struct proto_engine_kind kind;
    kind = (struct proto_engine_kind){.name = BYTES_LITERAL("vllm"), .version = BYTES_LITERAL("0.33.0")};
    heartbeat->inventory.kinds = &kind;
    heartbeat->inventory.kinds_count = 1;
}

static void a_server_that_is_too_old_counts_as_absent(void **state)
{
    (void)state;
    cluster.nodes[0].amend = add_old_server;
    cluster.nodes[1].kind = "vllm";
    (void)serving_after(1, "m");
    WANT("m", .replicas = 2, .engine = BYTES_LITERAL("vllm"));
    assert_int_equal(serving_after(5, "m"), N2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_cluster, close_cluster)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_replica_moves_only_if_no_router_reaches_it),
        TEST(routers_that_reach_nothing_cost_one_load_on_each_node_and_stop_nothing),
        TEST(silent_nodes_are_replaced_once_routers_lose_them_too),
        TEST(nothing_is_preempted_for_five_minutes_after_a_mass_loss),
        TEST(three_crashes_in_ten_minutes_move_a_replica),
        TEST(a_host_on_which_nothing_starts_is_left_and_keeps_its_gpus),
        TEST(a_server_that_is_too_old_counts_as_absent),
        TEST(only_proven_findings_become_verdicts_and_a_third_may_be_slow),
        TEST(a_verdict_is_renewed_outlasts_its_leader_and_expires_without_routers),
        TEST(a_dispute_costs_one_more_replica_and_the_sound_one_stays),
        TEST(a_slow_replica_of_two_gets_a_substitute),
        TEST(a_readmitted_replica_gets_no_substitute),
        TEST(routers_that_share_no_node_each_get_a_replica),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
