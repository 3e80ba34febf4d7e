/* Promises of trials where they meet other features: a model that is scaled to zero is protected like one that runs; a withdrawal
 * takes back only the version; asking for the old version, or a restore, ends a rollout; and format level 2 has none of that. */
#include "tests/unit/coordinator/control/idle_cluster.h"

enum { WHOLE = 9000, THIRD = 3000 };

static struct idle_model *model;

static enum status put(struct proto_view_model record)
{
    return apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &(struct proto_cmd_model_put){.model = record});
}

static struct proto_view_model with_path(const char *path)
{
    struct proto_view_model record = *spec_of(model);
    record.path = bytes_of_text(path);
    return record;
}

static void open_resting(uint64_t memory_bytes, const char *canary)
{
    open_cluster(1);
    cluster.missing_path = "/typo";
    cluster.control.time_s = 1000000;
    model = add_model((struct proto_view_model){.memory_bytes = memory_bytes, .canary = bytes_of_text(canary)});
    pass((IDLE_S + 10) * SECOND);
    assert_int_equal(cluster.fsm.replicas.count, 0);
}

static const struct rollout_step *step(void)
{
    return rollout_step(&fsm_rollout(&cluster.fsm, "a")->state);
}

static void open_canary(void)
{
    open_resting(THIRD, "50%");
    assert_int_equal(put(with_path("/new")), STATUS_OK);
    pass(5 * SECOND);
    assert_int_equal(step()->phase, ROLLOUT_CANARY);
    assert_int_equal(ready(model), 2);
}

static void assert_serves(const char *path)
{
    pass(12 * SECOND);
    assert_string_equal((const char *)spec_of(model)->path.data, path);
    assert_int_equal(cluster.fsm.formers.count, 0);
    assert_int_equal(ready(model), 1);
}

static int close_cluster(void **state)
{
    (void)state;
    little_cluster_close(&cluster);
    return 0;
}

static void a_withdrawal_takes_back_only_the_version(void **state)
{
    (void)state;
    open_resting(WHOLE, "");
    struct proto_view_model record = with_path("/typo");
    record.price_input = 7;
    record.replicas_max = 3;
    record.tool_format = BYTES_LITERAL("hermes");
    assert_int_equal(put(record), STATUS_OK);
    assert_serves("/models/x.gguf");
    assert_true(spec_of(model)->price_input == 7 && spec_of(model)->replicas_max == 3);
    assert_int_equal(spec_of(model)->tool_format.length, 0);
}

static void a_change_of_a_resting_model_that_fits_nowhere_is_withdrawn(void **state)
{
    (void)state;
    open_resting(WHOLE, "");
    struct proto_view_model record = with_path("/new");
    record.memory_bytes = WHOLE + 1;
    assert_int_equal(put(record), STATUS_OK);
    assert_serves("/models/x.gguf");
}

static void a_change_during_a_crash_is_tried(void **state)
{
    (void)state;
    open_cluster(1);
    model = add_model((struct proto_view_model){.memory_bytes = THIRD, .replicas = 1});
    assert_serves("/models/x.gguf");
    const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, 0);
    const struct proto_cmd_replica_state crash = {
        .replica = bytes_of_text(replica->name), .epoch = replica->epoch, .state = PROTO_REPLICA_FAILED};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_REPLICA_STATE, &crash), STATUS_OK);
    cluster.missing_path = "/typo";
    assert_int_equal(put(with_path("/typo")), STATUS_OK);
    assert_serves("/models/x.gguf");
}

static void others_give_way_to_a_change_as_to_any_wake(void **state)
{
    for (int has_policy = 0; has_policy < 2; has_policy++) {
        open_resting(THIRD, has_policy ? "50%" : "");
        serve(add_model((struct proto_view_model){.memory_bytes = WHOLE, .idle_s = 1000}), 5 * SECOND);
        assert_int_equal(put(with_path("/new")), STATUS_OK);
        pass(15 * SECOND);
        assert_int_equal(spec_of(model)->withdrawn, 0);
        assert_int_equal(ready(model), 1 + has_policy);
        (void)close_cluster(state);
    }
}

static void a_rollout_whose_old_version_has_no_room_says_so(void **state)
{
    (void)state;
    struct arena arena;
    struct proto_status status = {0};
    open_resting(THIRD, "50%");
    serve(add_model((struct proto_view_model){.memory_bytes = WHOLE, .replicas = 1}), 5 * SECOND);
    assert_int_equal(put(with_path("/new")), STATUS_OK);
    request(model);
    pass(5 * SECOND);
    assert_true(model->is_told && model->told.lacks_room);
    arena_init(&arena, 1 << 20);
    control_tell_rollouts(&cluster.control, &cluster.fsm, cluster.now_us, &arena, &status);
    assert_true(status.rollouts[0].is_held);
    assert_true(bytes_starts_with(status.rollouts[0].waits_for, BYTES_LITERAL("the old version is waking: needs")));
    arena_free(&arena);
}

static void asking_for_the_old_version_aborts_and_starts_nothing(void **state)
{
    (void)state;
    open_canary();
    const uint64_t starts = cluster.starts;
    struct proto_view_model record = with_path("/models/x.gguf");
    record.kv_type = BYTES_LITERAL("f16"); /* the default, spelled out */
    record.price_input = 7;
    assert_int_equal(put(record), STATUS_OK);
    assert_int_equal(step()->outcome, ROLLOUT_ABORTED);
    assert_serves("/models/x.gguf");
    assert_true(cluster.starts == starts && spec_of(model)->price_input == 7);
}

static void a_restore_aborts_a_rollout(void **state)
{
    (void)state;
    open_canary();
    fsm_revive(&cluster.fsm, 1000000000);
    assert_int_equal(step()->outcome, ROLLOUT_ABORTED);
    elect();
    assert_serves("/models/x.gguf");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_withdrawal_takes_back_only_the_version, close_cluster),
        cmocka_unit_test_teardown(a_change_during_a_crash_is_tried, close_cluster),
        cmocka_unit_test_teardown(a_change_of_a_resting_model_that_fits_nowhere_is_withdrawn, close_cluster),
        cmocka_unit_test(others_give_way_to_a_change_as_to_any_wake),
        cmocka_unit_test_teardown(a_rollout_whose_old_version_has_no_room_says_so, close_cluster),
        cmocka_unit_test_teardown(asking_for_the_old_version_aborts_and_starts_nothing, close_cluster),
        cmocka_unit_test_teardown(a_restore_aborts_a_rollout, close_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
