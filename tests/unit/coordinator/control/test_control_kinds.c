/* Promises about models that another inference server runs: they go only to nodes that have it, wait with the reason where
 * none does, reach the agent with their settings, and outlive a snapshot. */
#include <string.h>

#include "proto/settings.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000 };

static struct little_cluster cluster;

static struct proto_cmd_model_put model_in(const char *engine, uint64_t replicas)
{
    static struct proto_argument arguments[] = {{BYTES_LITERAL("--dtype=half")}};
    return (struct proto_cmd_model_put){.model = {.name = BYTES_LITERAL("m"),
                                                  .path = BYTES_LITERAL("/m"),
                                                  .replicas = replicas,
                                                  .engine = bytes_of_text(engine),
                                                  .engine_args = arguments,
                                                  .engine_args_count = 1,
                                                  .shares_cache = true,
                                                  .stall_s = 90}};
}

static void assert_pending(const char *replica, const char *reason)
{
    const struct fsm_replica *found = fsm_replica(&cluster.fsm, replica);
    assert_int_equal(found->state, PROTO_REPLICA_PENDING);
    if (strstr(found->reason, reason) == NULL) {
        fail_msg("\"%s\" does not say \"%s\"", found->reason, reason);
    }
}

static void test_a_model_waits_for_a_node_that_has_its_engine(void **state)
{
    (void)state;
    struct proto_cmd_model_put put = model_in("vllm", 2);
    little_cluster_open(&cluster, 3);
    cluster.nodes[0].kind = "llama.cpp";
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    little_cluster_run(&cluster, 2 * SECOND);
    assert_pending("m/1", "no node has the engine vllm");

    cluster.nodes[2].kind = "vllm"; /* installed while its agent runs */
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 2 * SECOND);
    assert_pending("m/2", "no further node has the engine vllm");
    const struct agent_job *job = &cluster.nodes[2].agent.engines[0]->running;
    assert_string_equal(job->kind, "vllm");
    assert_string_equal(job->arguments.text, "--dtype=half");
    assert_true(job->shares_cache && job->stall_s == 90);

    little_cluster_new_leader(&cluster); /* a new leader knows no node's kinds at first */
    little_cluster_run(&cluster, 2 * SECOND);
    assert_int_equal(cluster.starts, 1);

    put = model_in("llama.cpp", 1);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    cluster.is_idle = true;
    little_cluster_run(&cluster, 10 * SECOND);
    assert_true(fsm_replica_is_on(fsm_replica(&cluster.fsm, "m/2"), cluster.nodes[0].name));
    assert_int_equal(little_cluster_processes(&cluster, "m/2"), 1);
    assert_int_equal(little_cluster_processes(&cluster, "m/1"), 0);
    little_cluster_close(&cluster);
}

static void test_declared_memory_counts(void **state)
{
    (void)state;
    struct proto_cmd_model_put put = model_in("vllm", 1);
    little_cluster_open(&cluster, 1);
    cluster.nodes[0].kind = "vllm";
    put.model.memory_mib = 1000000;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    little_cluster_run(&cluster, 2 * SECOND);
    assert_pending("m/1", "needs 976.6 GiB");
    put.model.memory_mib = 0;
    put.model.memory_bytes = UINT64_MAX / 2; /* what our own engine took doesn't count */
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 2 * SECOND);
    little_cluster_close(&cluster);
}

static void test_status_tells_of_long_loading(void **state)
{
    (void)state;
    const struct proto_cmd_model_put put = model_in("vllm", 1);
    struct proto_message message;
    struct buf frame;
    struct arena arena;
    struct error error;
    little_cluster_open(&cluster, 1);
    cluster.nodes[0].kind = "vllm";
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_PLACED, 2 * SECOND);
    struct proto_engine_report report = {.replica = BYTES_LITERAL("m/1"),
                                         .epoch = fsm_replica(&cluster.fsm, "m/1")->epoch,
                                         .state = PROTO_ENGINE_LOADING,
                                         .loading_s = 125};
    const struct proto_heartbeat heartbeat = {.node = bytes_of_text(cluster.nodes[0].name),
                                              .incarnation = UINT64_MAX,
                                              .engines = &report,
                                              .engines_count = 1};
    control_heartbeat(&cluster.control, &heartbeat, "key", cluster.now_us);
    buf_init(&frame, 1 << 20);
    arena_init(&arena, 1 << 20);
    assert_int_equal(answer_status(&cluster.fsm, &cluster.control, &(struct answer_leader){.name = "c1"}, 1,
                                   cluster.now_us, &frame, &error),
                     STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    const struct proto_status_row *row = &message.any.status.rows[message.any.status.rows_count - 1];
    assert_true(bytes_equal(row->state, BYTES_LITERAL("starting")));
    assert_true(bytes_starts_with(row->reason, BYTES_LITERAL("loading for 2:05 min")));
    arena_free(&arena);
    buf_free(&frame);
    little_cluster_close(&cluster);
}

static void test_the_settings_need_level_2_and_outlive_a_snapshot(void **state)
{
    (void)state;
    struct fsm fsm, restored;
    struct buf snapshot;
    struct error error;
    const struct proto_cmd_model_put put = model_in("vllm", 1);
    fsm_init(&fsm);
    fsm_init(&restored);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 1}), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_UNSUPPORTED);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = 2}), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&restored, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_int_equal(fsm_model(&restored, "m")->spec->engine_args_count, 1);
    assert_true(settings_equal(fsm_model(&fsm, "m")->spec, fsm_model(&restored, "m")->spec));
    buf_free(&snapshot);
    fsm_free(&fsm);
    fsm_free(&restored);
}

static struct opts_list allows;

static void tell_policy(struct proto_heartbeat *heartbeat)
{
    static char policy[ALLOWED_POLICY_BYTES];
    allowed_write_policy(&allows, policy);
    heartbeat->inventory.policy = bytes_of_text(policy);
}

static void assert_withdrawn(const struct proto_cmd_model_put *put, const char *reason)
{
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, put), STATUS_OK);
    little_cluster_run(&cluster, 10 * SECOND);
    assert_true(bytes_contains(fsm_model(&cluster.fsm, "m")->spec->withdrawn_reason, reason));
    assert_int_equal(little_cluster_processes(&cluster, "m/1"), 1);
    assert_int_equal(cluster.starts, 1);
}

static void test_nothing_stops_for_settings_that_no_node_allows(void **state)
{
    (void)state;
    struct proto_cmd_model_put put = model_in("vllm", 1);
    struct proto_name variable = {BYTES_LITERAL("ODD=1")};
    little_cluster_open(&cluster, 1);
    cluster.is_idle = true;
    cluster.nodes[0].kind = "vllm";
    put.model.memory_mib = (cluster.nodes[0].memory_bytes >> 20) * 2 / 3; /* no room for two */
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 2 * SECOND);
    put.model.data_ranks = 2;
    cluster.nodes[0].amend = tell_policy;
    little_cluster_run(&cluster, SECOND);
    put.model.engine_env = &variable;
    put.model.engine_env_count = 1;
    assert_withdrawn(&put, "does not allow ODD");
    allows = (struct opts_list){{"vllm=ODD"}, 1};
    little_cluster_run(&cluster, SECOND);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    little_cluster_run(&cluster, 10 * SECOND);
    const struct agent_job *job = &cluster.nodes[0].agent.engines[0]->running;
    assert_true(job->ranks == 2 && job->data_ranks == 2 && strcmp(job->kind, "vllm") == 0);
    assert_string_equal(job->variables.text, "ODD=1");
    little_cluster_close(&cluster);
}

static void test_status_names_stored_flags_without_effect(void **state)
{
    (void)state;
    struct proto_cmd_model_put put = model_in("vllm", 1);
    struct proto_argument arguments[] = {{BYTES_LITERAL("--dtype=half")}, {BYTES_LITERAL("--api-key=secret")}};
    struct proto_message message;
    struct buf frame;
    struct arena arena;
    struct error error;
    put.model.engine_args = arguments;
    put.model.engine_args_count = 2;
    little_cluster_open(&cluster, 1);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &put), STATUS_OK);
    buf_init(&frame, 1 << 20);
    arena_init(&arena, 1 << 20);
    assert_int_equal(answer_status(&cluster.fsm, &cluster.control, &(struct answer_leader){.name = "c1"}, 1,
                                   cluster.now_us, &frame, &error),
                     STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    assert_int_equal(message.any.status.idle_flags_count, 1);
    assert_true(bytes_is(message.any.status.idle_flags[0].flags, "--api-key"));
    arena_free(&arena);
    buf_free(&frame);
    little_cluster_close(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_nothing_stops_for_settings_that_no_node_allows),
        cmocka_unit_test(test_a_model_waits_for_a_node_that_has_its_engine),
        cmocka_unit_test(test_status_names_stored_flags_without_effect),
        cmocka_unit_test(test_declared_memory_counts),
        cmocka_unit_test(test_status_tells_of_long_loading),
        cmocka_unit_test(test_the_settings_need_level_2_and_outlive_a_snapshot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
