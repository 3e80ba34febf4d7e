/* Promises of the leader's scaling, on the little cluster with routers that the test plays. */
#include <string.h>

#include "base/check.h"
#include "coordinator/facts.h"
#include "proto/settings.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000, REPORT_US = 200000, WINDOW_S = 12, ROUTERS = 2 };

static struct little_cluster cluster;
static struct {
    bool reports;
    uint64_t incarnation;
    double prefill, decode; /* replicas' worth */
    struct proto_model_traffic counts;
} routers[ROUTERS];

static const struct proto_view_model *model(void)
{
    return fsm_model(&cluster.fsm, "m")->spec;
}

static const char *held(void)
{
    return scaling_held(&cluster.control.scaling, fsm_model(&cluster.fsm, "m"));
}

static void run(int seconds)
{
    for (int step = 0; step < seconds * (SECOND / REPORT_US); step++) {
        for (size_t i = 0; i < ROUTERS; i++) {
            routers[i].counts.model = BYTES_LITERAL("m");
            routers[i].counts.came += routers[i].prefill + routers[i].decode > 0;
            routers[i].counts.late += routers[i].counts.waiting > 0;
            routers[i].counts.prefill_us += (uint64_t)(routers[i].prefill * REPORT_US);
            routers[i].counts.decode_us += (uint64_t)(routers[i].decode * REPORT_US);
            const struct proto_router_report report = {.name = bytes_of_text(i == 0 ? "r1" : "r2"),
                                                       .incarnation = routers[i].incarnation,
                                                       .traffic = &routers[i].counts,
                                                       .traffic_count = 1};
            if (routers[i].reports) {
                assert_int_equal(
                    control_router_report(&cluster.control, &report, cluster.fsm.view_index, cluster.now_us),
                    STATUS_OK);
                scaling_take(&cluster.control.scaling, &cluster.fsm, &report, cluster.now_us);
            }
        }
        little_cluster_run(&cluster, REPORT_US);
    }
}

static void put(const struct proto_view_model *record)
{
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &(struct proto_cmd_model_put){.model = *record}),
                     STATUS_OK);
}

static void set_range(uint64_t least, uint64_t most, uint64_t prefill, uint64_t decode)
{
    struct proto_view_model record = *model();
    record.replicas_min = least;
    record.replicas_max = most;
    record.prefill_replicas = prefill;
    record.decode_replicas = decode;
    record.shrink_after_s = WINDOW_S;
    put(&record);
}

static int open_cluster(void **state)
{
    (void)state;
    little_cluster_open(&cluster, LITTLE_NODES);
    cluster.is_idle = true;
    memset(routers, 0, sizeof(routers));
    for (int i = 0; i < ROUTERS; i++) {
        const uint8_t key[FSM_CURVE_KEY_BYTES] = {(uint8_t)(i + 1)};
        const struct proto_cmd_member_put member = {.member = {.role = PROTO_MEMBER_ROUTER,
                                                               .name = bytes_of_text(i == 0 ? "r1" : "r2"),
                                                               .key = bytes_of(key, sizeof(key))}};
        assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MEMBER_PUT, &member), STATUS_OK);
        routers[i].reports = true;
    }
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_HOUR, &(struct proto_cmd_hour){.hour = 500000}), STATUS_OK);
    little_cluster_model(&cluster, "m", 1, 1000);
    set_range(1, 8, 0, 0);
    run(3);
    return 0;
}

static int close_cluster(void **state)
{
    (void)state;
    assert_int_equal(cluster.refused, 0);
    little_cluster_close(&cluster);
    return 0;
}

static size_t count_ready(enum proto_replica_role role)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        count += replica->state == PROTO_REPLICA_READY && replica->role == role;
    }
    return count;
}

static void grow_to_three(void)
{
    routers[0].prefill = routers[1].decode = 1;
    run(20);
    assert_int_equal(count_ready(PROTO_ROLE_BOTH), 3);
}

static void stop_load(void)
{
    routers[0].prefill = routers[1].decode = 0;
}

static void assert_metric(const char *line)
{
    struct metrics *metrics = metrics_new();
    struct buf page;
    buf_init(&page, 1 << 16);
    facts_of_scaling(&cluster.fsm, &cluster.control.scaling, metrics);
    metrics_print(metrics, &page);
    if (strstr(buf_text(&page), line) == NULL) {
        fail_msg("%s is not in\n%s", line, buf_text(&page));
    }
    buf_free(&page);
    metrics_free(metrics);
}

static void steps_follow_the_load_and_are_no_change_of_the_desired_state(void **state)
{
    (void)state;
    const uint64_t changed = model()->changed_index, wanted = cluster.fsm.wanted_index,
                   history = cluster.fsm.history_count;
    grow_to_three();
    assert_non_null(strstr((const char *)model()->scaled_reason.data, "grew from 2 to 3 replicas: the load peaks at"));
    assert_in_range(model()->start_ms, LITTLE_READY_AFTER_US / 1000, 1000);
    stop_load();
    run(WINDOW_S);
    assert_int_equal(model()->replicas, 3);
    run(30);
    assert_int_equal(cluster.fsm.replicas.count, 1);
    assert_non_null(strstr((const char *)model()->scaled_reason.data, "shrank"));
    assert_int_equal(model()->changed_index, changed);
    assert_int_equal(cluster.fsm.wanted_index, wanted);
    assert_int_equal(cluster.fsm.history_count, history);
    const struct fsm_usage *size = cluster.fsm.usage[0];
    assert_int_equal(size->replicas_peak, 3);
    assert_in_range(size->sized_s, 55, 65);
    assert_in_range(size->replica_s, 3 * (10 + WINDOW_S) + 30, 3 * 55);
}

static void a_new_leader_shrinks_nothing_for_a_window_and_takes_no_sum_for_a_rate(void **state)
{
    (void)state;
    grow_to_three();
    stop_load();
    little_cluster_new_leader(&cluster);
    run(WINDOW_S - 1);
    assert_int_equal(model()->replicas, 3);
    assert_metric("shoal_replicas_needed{model=\"m\"} 3\n");
    assert_non_null(strstr(held(), "it may shrink in"));
    run(4);
    assert_int_equal(model()->replicas, 1);
}

static void a_router_that_starts_again_or_returns_brings_no_burst(void **state)
{
    (void)state;
    routers[0].prefill = 0.5;
    run(20);
    routers[0].counts = (struct proto_model_traffic){0};
    run(5);
    routers[0].reports = false;
    run(20);
    routers[0].reports = true;
    run(5);
    routers[0].incarnation++;
    run(5);
    assert_int_equal(model()->scaled_s, 0);
}

static void missing_reports_shrink_nothing(void **state)
{
    (void)state;
    grow_to_three();
    routers[0].reports = routers[1].reports = false;
    run(60);
    assert_string_equal(held(), "it does not shrink while no router reports");
    stop_load();
    routers[0].reports = true;
    cluster.is_idle = false; /* the other router still sends streams */
    run(60);
    assert_int_equal(model()->replicas, 3);
    assert_string_equal(held(), "it does not shrink while router r2 does not report");
    cluster.is_idle = true; /* it is gone for good */
    run(100);
    assert_int_equal(model()->replicas, 1);
}

static void replicas_without_a_node_hold_up_no_step(void **state)
{
    (void)state;
    routers[0].prefill = 7.5;
    run(30);
    assert_int_equal(model()->replicas, 8);
    assert_int_equal(count_ready(PROTO_ROLE_BOTH), LITTLE_NODES);
    assert_string_equal(held(), "its load asks for 10 replicas, more than its maximum");
    assert_metric("shoal_replicas_needed{model=\"m\"} 10\n");
    assert_metric("shoal_nodes_needed 8\n");
    const uint64_t starts = cluster.starts;
    routers[0].prefill = 2;
    run(60);
    assert_int_equal(cluster.fsm.replicas.count, 3);
    assert_int_equal(cluster.starts, starts);
    assert_metric("shoal_nodes_needed 3\n");
}

/* As in a rolling upgrade. */
static void shrinking_keeps_a_replica_that_serves_while_another_node_restarts(void **state)
{
    (void)state;
    grow_to_three();
    assert_int_equal(drain_and_stay(&cluster.fsm, fsm_replica_node(fsm_replica(&cluster.fsm, "m/1"))), STATUS_OK);
    set_range(1, 1, 0, 0); /* m/1 is still ready */
    run(5);
    const struct fsm_replica *kept = fsm_replica(&cluster.fsm, "m/2");
    assert_true(kept != NULL && kept->state == PROTO_REPLICA_READY && !kept->leaving);
}

static void a_full_model_grows_by_one_replica_also_beside_a_canary(void **state)
{
    (void)state;
    routers[0].prefill = 1.4;
    run(20);
    struct proto_cmd_model_put deploy = {.model = *model(), .policy.canary = BYTES_LITERAL("50%")};
    deploy.model.path = BYTES_LITERAL("/new");
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &deploy), STATUS_OK);
    run(10);
    assert_true(model()->on_trial && model()->replicas == 2 && count_ready(PROTO_ROLE_BOTH) == 3);
    routers[0].counts.waiting = 10;
    run(2);
    assert_int_equal(model()->replicas, 3);
}

static void a_waking_model_needs_a_replica(void **state)
{
    (void)state;
    struct proto_cmd_model_rest rest = {.name = BYTES_LITERAL("m"), .rest = PROTO_REST_RESTING};
    set_range(0, 8, 0, 0);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_REST, &rest), STATUS_OK);
    run(2 * WINDOW_S);
    assert_metric("shoal_replicas_needed{model=\"m\"} 0\n");
    rest.rest = PROTO_REST_WAKING;
    cluster.load_us = 60 * SECOND;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_REST, &rest), STATUS_OK);
    run(3);
    assert_metric("shoal_replicas_needed{model=\"m\"} 1\n");
}

static void the_size_outlasts_changes_and_their_withdrawal(void **state)
{
    (void)state;
    grow_to_three();
    cluster.missing_path = "/typo";
    struct proto_view_model record = *model();
    record.replicas = 1; /* as a fleet file has it */
    record.path = BYTES_LITERAL("/typo");
    put(&record);
    assert_int_equal(model()->replicas, 3);
    run(30);
    assert_int_not_equal(model()->withdrawn, 0);
    assert_int_equal(count_ready(PROTO_ROLE_BOTH), 3);
    record = *model();
    record.context_tokens = 100;
    put(&record);
    stop_load();
    run(60);
    assert_int_equal(cluster.fsm.formers.count, 0);
    assert_int_equal(cluster.fsm.replicas.count, 1);
    assert_int_equal(model()->context_tokens, 100);
}

static void an_operators_range_applies_at_once_and_a_fixed_size_stays(void **state)
{
    (void)state;
    grow_to_three();
    const struct proto_cmd_model_scale late = {
        .name = BYTES_LITERAL("m"), .expected_index = model()->changed_index, .replicas = 2};
    set_range(1, 2, 0, 0);
    assert_int_equal(model()->replicas, 2);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_SCALE, &late), STATUS_CONFLICT);
    set_range(0, 0, 0, 0);
    run(10);
    assert_int_equal(model()->replicas, 2);
    assert_metric("shoal_replicas_needed{model=\"m\"} 3\n");
}

static void roles_grow_apart_within_the_range(void **state)
{
    (void)state;
    set_range(1, 4, 1, 1);
    routers[0].prefill = 2;
    routers[0].decode = 0.5;
    run(30);
    assert_int_equal(count_ready(PROTO_ROLE_PREFILL), 3);
    assert_int_equal(count_ready(PROTO_ROLE_DECODE), 1);
    routers[0].prefill = 0.5;
    routers[0].decode = 2;
    run(60);
    assert_int_equal(count_ready(PROTO_ROLE_PREFILL), 1);
    assert_int_equal(count_ready(PROTO_ROLE_DECODE), 3);
    routers[0].decode = 0.5;
    run(60);
    assert_int_equal(count_ready(PROTO_ROLE_PREFILL), 1);
    assert_int_equal(count_ready(PROTO_ROLE_DECODE), 1);
    assert_int_equal(model()->prefill_replicas + model()->decode_replicas, 2);
}

static void a_snapshot_has_steps_and_sizes(void **state)
{
    (void)state;
    struct fsm copy;
    struct buf snapshot;
    struct error error;
    grow_to_three();
    fsm_init(&copy);
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&cluster.fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_true(settings_equal(fsm_model(&copy, "m")->spec, model()));
    assert_int_equal(copy.usage[0]->replica_s, cluster.fsm.usage[0]->replica_s);
    buf_free(&snapshot);
    fsm_free(&copy);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_cluster, close_cluster)

static void only_the_streams_of_users_add_replicas(void **state)
{
    (void)state;
    cluster.is_idle = false;
    routers[0].counts = (struct proto_model_traffic){.batch_streams = 1, .open = 1, .origins.other_streams = 1};
    run(20);
    assert_int_equal(model()->replicas, 1);
    routers[0].counts.origins = (struct proto_traffic_origins){.user_streams = 1};
    run(20);
    assert_true(model()->replicas > 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(steps_follow_the_load_and_are_no_change_of_the_desired_state),
        TEST(only_the_streams_of_users_add_replicas),
        TEST(a_new_leader_shrinks_nothing_for_a_window_and_takes_no_sum_for_a_rate),
        TEST(a_router_that_starts_again_or_returns_brings_no_burst),
        TEST(missing_reports_shrink_nothing),
        TEST(replicas_without_a_node_hold_up_no_step),
        TEST(shrinking_keeps_a_replica_that_serves_while_another_node_restarts),
        TEST(a_full_model_grows_by_one_replica_also_beside_a_canary),
        TEST(a_waking_model_needs_a_replica),
        TEST(the_size_outlasts_changes_and_their_withdrawal),
        TEST(an_operators_range_applies_at_once_and_a_fixed_size_stays),
        TEST(roles_grow_apart_within_the_range),
        TEST(a_snapshot_has_steps_and_sizes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
