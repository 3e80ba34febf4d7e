/* The leader's part in LoRA adapters, on the little cluster: an adapter starts nothing, its base's nodes are told of it, and a new
 * version is promoted when all of them have it, or withdrawn when one can't get it. */
#include <string.h>

#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000, NODES = 2 };

#define LIST(digit) "file " digit "000000000000000000000000000000000000000000000000000000000000000 9 a.gguf\n"

static struct little_cluster cluster;

static const struct fsm_model *adapter(void)
{
    return fsm_model(&cluster.fsm, "a");
}

static enum status put(const char *base, const char *files, uint64_t replicas)
{
    const struct proto_cmd_model_put command = {.model = {.name = BYTES_LITERAL("a"),
                                                          .path = BYTES_LITERAL("/a.gguf"),
                                                          .base = bytes_of_text(base),
                                                          .files = bytes_of_text(files),
                                                          .replicas = replicas}};
    return apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command);
}

/* As if the node's last heartbeat had said that it has the current version, or why not. */
static void hear(size_t node, const char *fault)
{
    uint8_t id[PROTO_FILES_ID_BYTES / 2];
    assert_int_equal(crypto_unhex(id, sizeof(id), adapter()->files_id), STATUS_OK);
    struct proto_adapter_fault told = {.files = bytes_of(id, sizeof(id)),
                                       .reason = bytes_of_text(fault != NULL ? fault : "")};
    const struct proto_heartbeat heartbeat = {.adapters = bytes_of(id, fault == NULL ? sizeof(id) : 0),
                                              .adapter_faults = &told,
                                              .adapter_faults_count = fault != NULL};
    control_take_adapters(&FSM_AT(cluster.control.nodes, control_node, node)->adapters, &heartbeat);
}

static void step(void)
{
    static struct control_commands commands;
    commands.count = 0;
    control_step_adapters(&cluster.control, &cluster.fsm, &commands);
    for (size_t i = 0; i < commands.count; i++) {
        assert_int_equal(apply(&cluster.fsm, commands.list[i].opcode, &commands.list[i].any), STATUS_OK);
    }
}

static size_t count_assigned(void)
{
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    assert_int_equal(fsm_node(&cluster.fsm, cluster.nodes[0].name)->assign_index, cluster.fsm.index);
    assert_int_equal(answer_assign(&cluster.fsm, NULL, cluster.nodes[0].name, &frame, NULL), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, NULL), STATUS_OK);
    arena_free(&arena);
    buf_free(&frame);
    return message.any.assign.adapters_count;
}

static int set_up(void **state)
{
    (void)state;
    little_cluster_open(&cluster, NODES);
    little_cluster_model(&cluster, "m", NODES, 2000);
    little_cluster_run(&cluster, 4 * SECOND);
    return put("m", LIST("1"), 0) != STATUS_OK;
}

static int tear_down(void **state)
{
    (void)state;
    little_cluster_close(&cluster);
    return 0;
}

static void nodes_are_told_of_each_version_and_nothing_starts(void **state)
{
    (void)state;
    const uint64_t starts = cluster.starts;
    assert_int_equal(count_assigned(), 1);
    assert_int_equal(put("m", LIST("2"), 0), STATUS_OK);
    assert_int_equal(count_assigned(), 2);
    little_cluster_run(&cluster, 4 * SECOND);
    assert_true(adapter()->spec->on_trial);
    little_cluster_remove_model(&cluster, "a");
    assert_int_equal(count_assigned(), 0);
    assert_int_equal(cluster.starts, starts);
    assert_int_equal(cluster.fsm.replicas.count, NODES);
}

static void a_version_is_promoted_when_all_nodes_have_it(void **state)
{
    (void)state;
    assert_int_equal(put("m", LIST("2"), 0), STATUS_OK);
    hear(0, NULL);
    step();
    assert_true(adapter()->spec->on_trial);
    hear(1, NULL);
    step();
    assert_false(adapter()->spec->on_trial);
    assert_int_equal(cluster.fsm.formers.count, 1); /* until routers could have named its streams */
    little_cluster_run(&cluster, 3000000);
    assert_int_equal(cluster.fsm.formers.count, 0);
}

static void a_version_that_a_node_cannot_get_is_withdrawn(void **state)
{
    (void)state;
    assert_int_equal(put("m", LIST("2"), 0), STATUS_OK);
    hear(0, NULL);
    hear(1, "the disk is full");
    step();
    assert_string_equal((const char *)adapter()->spec->files.data, LIST("1"));
    assert_non_null(strstr((const char *)adapter()->spec->withdrawn_reason.data, "lacks its files: the disk is full"));
}

static void a_base_on_gpus_is_named(void **state)
{
    (void)state;
    for (size_t i = 0; i < NODES; i++) {
        assert_string_equal(control_adapter_reach(&cluster.control, &cluster.fsm, adapter()).reason, "");
        FSM_AT(cluster.fsm.nodes, fsm_node, i)->devices_count = 1;
    }
    assert_non_null(strstr(control_adapter_reach(&cluster.control, &cluster.fsm, adapter()).reason, "runs on GPUs"));
}

/* Tools of release 0.2.0 drop the field that they don't know. */
static void an_adapter_stays_one(void **state)
{
    (void)state;
    assert_int_equal(put("", LIST("1"), 1), STATUS_INVALID);
    assert_int_equal(put("other", LIST("1"), 0), STATUS_INVALID);
    assert_int_equal(put("m", LIST("1"), 1), STATUS_INVALID);
    assert_int_equal(put("m", "", 0), STATUS_INVALID);
}

/* ---- with its base ---- */

/* Nodes have the adapter's current version. LIST("1") fits every base but /wide, and any other list only that one. */
static bool are_checking, lacks_files;

static void tell_fits(struct proto_heartbeat *heartbeat)
{
    static uint8_t id[PROTO_FILES_ID_BYTES / 2];
    static struct proto_adapter_misfit misfits[LITTLE_PROCESSES];
    static struct proto_adapter_fault fault;
    assert_int_equal(crypto_unhex(id, sizeof(id), adapter()->files_id), STATUS_OK);
    heartbeat->adapters = bytes_of(id, sizeof(id));
    heartbeat->adapters_unchecked = bytes_of(id, are_checking ? sizeof(id) : 0);
    heartbeat->adapter_misfits = misfits;
    for (size_t i = 0; i < cluster.fsm.replicas.count && !are_checking; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        const struct proto_view_model *base = fsm_replica_model(&cluster.fsm, replica)->spec;
        if (lacks_files && base->on_trial && bytes_is(heartbeat->node, replica->stages[0].node)) {
            fault = (struct proto_adapter_fault){.files = heartbeat->adapters, .reason = BYTES_LITERAL("full")};
            heartbeat->adapter_faults = &fault;
            heartbeat->adapter_faults_count = 1;
            heartbeat->adapters.length = 0;
        } else if (bytes_is(base->path, "/wide") == bytes_is(adapter()->spec->files, LIST("1"))) {
            misfits[heartbeat->adapter_misfits_count++] =
                (struct proto_adapter_misfit){.files = bytes_of(id, sizeof(id)),
                                              .replica = bytes_of_text(replica->name),
                                              .epoch = replica->epoch,
                                              .reason = BYTES_LITERAL("other shapes")};
        }
    }
}

static int set_up_fits(void **state)
{
    const int failed = set_up(state);
    are_checking = lacks_files = false;
    for (size_t i = 0; i < NODES; i++) {
        cluster.nodes[i].amend = tell_fits;
    }
    return failed;
}

static const struct proto_view_model *base_after(uint64_t seconds)
{
    little_cluster_run(&cluster, seconds * SECOND);
    return fsm_model(&cluster.fsm, "m")->spec;
}

static void change_base(const char *path)
{
    struct proto_cmd_model_put command = {.model = *base_after(0)};
    command.model.path = bytes_of_text(path);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
}

static void assert_base_is_promoted(const char *path)
{
    assert_false(base_after(10)->on_trial);
    assert_string_equal((const char *)base_after(0)->path.data, path);
}

static void a_base_is_on_trial_until_its_adapters_are_checked(void **state)
{
    (void)state;
    are_checking = true;
    change_base("/other");
    assert_true(base_after(10)->on_trial);
    are_checking = false;
    assert_base_is_promoted("/other");
}

static void a_base_that_an_adapter_does_not_fit_is_withdrawn(void **state)
{
    (void)state;
    change_base("/wide");
    assert_true(bytes_contains(base_after(10)->withdrawn_reason, "its adapter a does not fit"));
    assert_string_equal(control_adapter_reach(&cluster.control, &cluster.fsm, adapter()).reason, "");
}

static void a_base_whose_node_cannot_get_an_adapter_is_withdrawn(void **state)
{
    (void)state;
    lacks_files = true;
    change_base("/other");
    assert_true(base_after(10)->on_trial);
    assert_true(bytes_contains(base_after(30)->withdrawn_reason, "lacks the files of its adapter a: full"));
}

static void a_version_that_does_not_fit_its_base_is_withdrawn(void **state)
{
    (void)state;
    assert_int_equal(put("m", LIST("2"), 0), STATUS_OK);
    little_cluster_run(&cluster, SECOND);
    assert_true(bytes_contains(adapter()->spec->withdrawn_reason, "does not fit its base: other shapes"));
}

static void a_base_and_its_adapter_change_together_or_not_at_all(void **state)
{
    (void)state;
    cluster.missing_path = "/wide";
    for (int round = 0; round < 2; round++) {
        change_base("/wide");
        assert_int_equal(put("m", LIST("2"), 0), STATUS_OK);
        assert_int_equal(bytes_is(base_after(20)->path, "/wide"), round);
        assert_int_equal(bytes_is(adapter()->spec->files, LIST("2")), round);
        assert_false(adapter()->spec->on_trial);
        cluster.missing_path = NULL;
    }
}

static void an_adapter_that_never_fitted_is_named_and_blocks_nothing(void **state)
{
    (void)state;
    little_cluster_remove_model(&cluster, "a");
    assert_int_equal(put("m", LIST("2"), 0), STATUS_OK);
    change_base("/other");
    assert_base_is_promoted("/other");
    assert_non_null(strstr(control_adapter_reach(&cluster.control, &cluster.fsm, adapter()).reason, "does not fit"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nodes_are_told_of_each_version_and_nothing_starts, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_version_is_promoted_when_all_nodes_have_it, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_version_that_a_node_cannot_get_is_withdrawn, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_base_on_gpus_is_named, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_adapter_stays_one, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_base_is_on_trial_until_its_adapters_are_checked, set_up_fits, tear_down),
        cmocka_unit_test_setup_teardown(a_base_that_an_adapter_does_not_fit_is_withdrawn, set_up_fits, tear_down),
        cmocka_unit_test_setup_teardown(a_base_whose_node_cannot_get_an_adapter_is_withdrawn, set_up_fits, tear_down),
        cmocka_unit_test_setup_teardown(a_version_that_does_not_fit_its_base_is_withdrawn, set_up_fits, tear_down),
        cmocka_unit_test_setup_teardown(a_base_and_its_adapter_change_together_or_not_at_all, set_up_fits, tear_down),
        cmocka_unit_test_setup_teardown(an_adapter_that_never_fitted_is_named_and_blocks_nothing, set_up_fits,
                                        tear_down),
    };
    return crypto_init() != STATUS_OK || cmocka_run_group_tests(tests, NULL, NULL);
}
