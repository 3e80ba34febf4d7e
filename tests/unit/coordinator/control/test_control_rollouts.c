/* Promises of rollouts, on the little cluster with two routers that the test plays: the old version keeps its replicas until the
 * gates have passed; each gate fails with its signal and counts, and the version is gone at once; too little traffic or room holds
 * or refuses; and any leader goes on. */
#include <string.h>

#include "base/check.h"
#include "base/metrics/metrics.h"
#include "coordinator/facts.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000, SMALL = 2000, LARGE = 6000 }; /* a node has 9000 bytes for replicas */

static struct little_cluster cluster;
static struct play {
    bool is_gone[2];                    /* routers */
    struct proto_rollout_counts counts; /* as the runner, or in the shadow phase each router, reports them */
    uint32_t requests_per_step;
    uint32_t empty_permille[SIDE_COUNT];
    struct rng rng;
    uint64_t batch;
    struct arena arena;
} play;

static const struct proto_view_model *model(void)
{
    return fsm_model(&cluster.fsm, "m")->spec;
}

static const struct fsm_rollout *rollout(void)
{
    return fsm_rollout(&cluster.fsm, "m");
}

static const struct rollout_step *step(void)
{
    return rollout_step(&rollout()->state);
}

static const struct proto_rollout *told(void)
{
    struct proto_status status = {0};
    control_tell_rollouts(&cluster.control, &cluster.fsm, cluster.now_us, &play.arena, &status);
    return &status.rollouts[0];
}

static size_t count_serving(uint64_t version)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        count += replica->state == PROTO_REPLICA_READY && !replica->leaving && replica->retired_index == 0 &&
                 replica->version == version;
    }
    return count;
}

static void report_traffic(void)
{
    struct proto_signals_row rows[64];
    for (size_t i = 0; i < play.requests_per_step; i++) {
        const bool is_new = rng_below(&play.rng, 1000) < step()->share;
        const bool is_empty = rng_below(&play.rng, 1000) < play.empty_permille[is_new];
        rows[i] = (struct proto_signals_row){.model = BYTES_LITERAL("m"),
                                             .trial = rollout()->trial,
                                             .share_ppm = step()->share * 1000,
                                             .is_candidate = is_new,
                                             .signals = is_empty ? 1U << SIGNAL_EMPTY : 0,
                                             .count = 1};
    }
    const struct proto_signals_report report = {
        .router = BYTES_LITERAL("r1"), .number = ++play.batch, .rows = rows, .rows_count = play.requests_per_step};
    signals_take(&cluster.control.signals, &report, cluster.now_us);
}

/* The signals of the copies that the routers have counted, and this leader has not heard of. */
static void report_copies(void)
{
    const struct sequential_test *test =
        signals_test(&cluster.control.signals, BYTES_LITERAL("m"), (struct bytes){0}, rollout()->trial);
    struct proto_signals_row row = {.model = BYTES_LITERAL("m"),
                                    .trial = rollout()->trial,
                                    .share_ppm = SEQUENTIAL_SHARE_ALL / 2,
                                    .is_candidate = true,
                                    .count = 2 * play.counts.shadows - test->requests[SIDE_CANDIDATE]};
    const struct proto_signals_report report = {
        .router = BYTES_LITERAL("r1"), .number = ++play.batch, .rows = &row, .rows_count = 1};
    signals_take(&cluster.control.signals, &report, cluster.now_us);
}

static void run(uint64_t duration_us)
{
    static const char *const names[] = {"r1", "r2"};
    for (uint64_t end_us = cluster.now_us + duration_us; cluster.now_us < end_us;) {
        for (size_t i = 0; rollout() != NULL && i < COUNT_OF(names); i++) {
            struct proto_rollout_report said = {
                .model = BYTES_LITERAL("m"), .trial = rollout()->trial, .has_golden = true};
            if (step()->phase == ROLLOUT_SHADOW || strcmp(rollout()->runner, names[i]) == 0) {
                said.counts = play.counts;
            }
            const struct proto_router_report report = {
                .name = bytes_of_text(names[i]), .rollouts = &said, .rollouts_count = 1};
            assert_true(play.is_gone[i] || control_router_report(&cluster.control, &report, cluster.fsm.view_index,
                                                                 cluster.now_us) == STATUS_OK);
        }
        if (rollout() != NULL && step()->phase == ROLLOUT_CANARY) {
            report_traffic();
        } else if (rollout() != NULL && step()->phase == ROLLOUT_SHADOW) {
            report_copies();
        }
        cluster.control.time_s = 1000000 + cluster.now_us / SECOND;
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
}

static void open_with(size_t nodes, uint64_t replicas, uint64_t memory_bytes)
{
    little_cluster_open(&cluster, nodes);
    cluster.missing_path = "/typo";
    cluster.is_idle = true;
    play = (struct play){.counts.cases = 100};
    rng_init(&play.rng, 1);
    arena_init(&play.arena, 1 << 20);
    little_cluster_model(&cluster, "m", replicas, memory_bytes);
    run(4 * SECOND);
}

static int close_cluster(void **state)
{
    (void)state;
    arena_free(&play.arena);
    little_cluster_close(&cluster);
    return 0;
}

static enum status deploy(const char *path, struct proto_rollout_policy policy)
{
    struct proto_cmd_model_put command = {.model = *model(), .policy = policy};
    command.model.path = bytes_of_text(path);
    return apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command);
}

static enum status steer(enum rollout_event event)
{
    return apply(&cluster.fsm, PROTO_CMD_ROLLOUT_STEER,
                 &(struct proto_cmd_rollout_steer){.model = BYTES_LITERAL("m"), .event = event});
}

#define GOLDEN       .golden = BYTES_LITERAL("/set.jsonl")
#define SHADOW       .shadow = BYTES_LITERAL("5%")
#define CANARY(text) .canary = BYTES_LITERAL(text)
#define DEPLOY(...)  assert_int_equal(deploy("/new", (struct proto_rollout_policy){__VA_ARGS__}), STATUS_OK)

static void assert_says(struct bytes text, const char *part)
{
    if (memmem(text.data, text.length, part, strlen(part)) == NULL) {
        fail_msg("'%.*s' lacks '%s'", (int)text.length, (const char *)text.data, part);
    }
}

static void assert_rolled_back(const char *signal, const char *reason)
{
    struct metrics *metrics = metrics_new();
    struct buf page;
    assert_int_equal(model()->version, 0);
    assert_int_equal(count_serving(rollout()->version), 0);
    assert_int_equal(count_serving(0), model()->replicas);
    assert_string_equal(rollout()->results[rollout()->state.at].signal, signal);
    assert_says(model()->withdrawn_reason, reason);
    buf_init(&page, 1 << 20);
    facts_of_cluster(&cluster.fsm, &cluster.control, metrics);
    metrics_print(metrics, &page);
    assert_int_equal(strstr(buf_text(&page), "shoal_rollout_failed{") != NULL, signal[0] != '\0');
    buf_free(&page);
    metrics_free(metrics);
}

static void a_good_version_passes_each_gate_while_the_old_one_keeps_its_replicas(void **state)
{
    (void)state;
    open_with(4, 4, SMALL);
    DEPLOY(GOLDEN, SHADOW, CANARY("10%,50%"));
    run(10 * SECOND);
    assert_int_equal(step()->phase, ROLLOUT_GOLDEN);
    play.counts = (struct proto_rollout_counts){.cases = 100, .both = 90, .lost = 6, .gained = 4};
    run(SECOND);
    assert_int_equal(step()->phase, ROLLOUT_SHADOW);
    play.counts.shadows = ROLLOUT_SHADOWS_DEFAULT / 2;
    play.requests_per_step = 20;
    for (run(SECOND); rollout_is_judging(&rollout()->state); run(LITTLE_STEP_US)) {
        assert_int_equal(count_serving(0), 4);
        assert_true(count_serving(rollout()->version) * 1000 >= 4 * step()->share);
        assert_true(cluster.now_us < 100 * (uint64_t)SECOND);
    }
    run(20 * SECOND);
    assert_true(rollout_is_done(&rollout()->state));
    assert_int_equal(count_serving(rollout()->version), 4);
    assert_int_equal(cluster.fsm.formers.count, 0);
    assert_int_equal(cluster.refused, 0);
}

static void each_gate_fails_with_its_signal_and_counts(void **state)
{
    (void)state;
    const struct {
        struct proto_rollout_policy policy;
        struct proto_rollout_counts counts;
        const char *signal, *reason;
    } cases[] = {
        {{GOLDEN}, {.cases = 100, .both = 80, .lost = 20}, "golden", "golden failed: 0 gained, 20 lost"},
        {{GOLDEN}, {.cases = 100, .lost = 1, .musts_failed = 1}, "must", "1 must case failed"},
        {{GOLDEN}, {.cases = 100, .neither = 100}, "golden", "passed 0, the old one 0"},
        {{SHADOW, .min_top1 = BYTES_LITERAL("90%")},
         {.shadows = 20, .tokens = 100, .agreed = 89},
         "top1",
         "178 of 200 tokens"},
        {{SHADOW, .max_gap = BYTES_LITERAL("0.1")}, {.shadows = 20, .tokens = 100, .gap = 11}, "gap", "gap 0.110"},
        {{CANARY("10%")}, {0}, "empty", "canary 10% failed: empty answers: "},
    };
    open_with(2, 2, SMALL);
    play.requests_per_step = 10;
    play.empty_permille[SIDE_CANDIDATE] = 500;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        play.counts = cases[i].counts;
        assert_int_equal(deploy("/new", cases[i].policy), STATUS_OK);
        run(6 * SECOND);
        assert_rolled_back(cases[i].signal, cases[i].reason);
    }
}

static void a_version_that_cannot_load_or_has_no_room_goes_back(void **state)
{
    (void)state;
    open_with(2, 2, LARGE);
    DEPLOY(CANARY("10%"));
    run(5 * SECOND);
    assert_rolled_back("loading", "no room beside the old version");
    struct proto_cmd_model_put command = {.model = *model(), .policy = {CANARY("10%")}};
    command.model.path = BYTES_LITERAL("/typo");
    command.model.memory_bytes = SMALL;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
    run(10 * SECOND);
    assert_rolled_back("loading", "its first replica failed");
}

static void a_later_step_without_room_holds_at_the_share_that_it_has(void **state)
{
    (void)state;
    open_with(4, 3, LARGE);
    play.requests_per_step = 60;
    DEPLOY(CANARY("10%,50%"));
    run(20 * SECOND);
    assert_true(step()->share == 100 && told()->is_held);
    assert_says(told()->waits_for, "1 of 2 new replicas ready");
    assert_int_equal(count_serving(0), 3);
    assert_int_equal(steer(ROLLOUT_PROMOTE), STATUS_OK);
    run(30 * SECOND);
    assert_true(rollout_is_done(&rollout()->state));
}

static void too_little_traffic_holds_until_more_comes(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    DEPLOY(CANARY("10%"));
    run(20 * SECOND);
    assert_false(told()->is_held);
    run(20 * SECOND);
    assert_true(told()->is_held);
    assert_in_range(told()->missing, 2000, 8000);
    assert_says(told()->waits_for, "too little traffic");
    play.requests_per_step = 60;
    run(20 * SECOND);
    assert_true(rollout_is_done(&rollout()->state));
}

static void a_version_that_nears_its_failure_is_not_held(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    DEPLOY(CANARY("25%"));
    run(4 * SECOND);
    struct proto_signals_row rows[] = {{.count = 240},
                                       {.is_candidate = true, .count = 76},
                                       {.is_candidate = true, .signals = 1U << SIGNAL_LENGTH, .count = 5}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        rows[i].model = BYTES_LITERAL("m");
        rows[i].trial = rollout()->trial;
        rows[i].share_ppm = 250000;
    }
    const struct proto_signals_report report = {
        .router = BYTES_LITERAL("r2"), .number = 1, .rows = rows, .rows_count = COUNT_OF(rows)};
    signals_take(&cluster.control.signals, &report, cluster.now_us);
    run(90 * SECOND);
    assert_true(rollout_is_starved(321, told()->missing, 90) && !told()->is_held);
    assert_says(told()->steps[told()->at].result.detail, "answers cut by length: 5 of 81");
}

static void a_threshold_that_cannot_be_measured_holds(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    play.counts.shadows = ROLLOUT_SHADOWS_DEFAULT;
    DEPLOY(SHADOW, .min_top1 = BYTES_LITERAL("90%"));
    run(10 * SECOND);
    assert_true(told()->is_held);
    assert_int_equal(steer(ROLLOUT_SKIP), STATUS_OK);
    run(10 * SECOND);
    assert_true(rollout_is_done(&rollout()->state));
}

static void a_paused_rollout_stays_but_can_still_fail(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    DEPLOY(CANARY("10%,50%"));
    run(3 * SECOND);
    assert_int_equal(steer(ROLLOUT_PAUSE), STATUS_OK);
    play.requests_per_step = 60;
    run(10 * SECOND);
    assert_true(step()->share == 100 && step()->outcome == ROLLOUT_PASSED);
    play.empty_permille[SIDE_CANDIDATE] = 1000;
    run(SECOND);
    assert_rolled_back("empty", "canary 10% failed");
    assert_int_equal(steer(ROLLOUT_RESUME), STATUS_INVALID);
}

static void no_other_version_begins_until_a_rollout_is_aborted(void **state)
{
    (void)state;
    open_with(2, 1, SMALL);
    DEPLOY(CANARY("10%"));
    run(5 * SECOND);
    assert_int_equal(deploy("/third", (struct proto_rollout_policy){0}), STATUS_BUSY);
    const struct proto_cmd_model_promote promote = {.name = BYTES_LITERAL("m"), .version = rollout()->version};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PROMOTE, &promote), STATUS_CONFLICT);
    struct proto_cmd_model_put more = {.model = *model()};
    more.model.replicas = 2;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &more), STATUS_OK);
    run(2 * SECOND);
    assert_int_equal(count_serving(0), 2);
    assert_int_equal(steer(ROLLOUT_ABORT), STATUS_OK);
    run(2 * LITTLE_STEP_US);
    assert_rolled_back("", "canary 10% was aborted");
    assert_int_equal(deploy("/third", (struct proto_rollout_policy){0}), STATUS_OK);
}

static void the_model_s_policy_gates_any_change_that_restarts_engines(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    struct proto_cmd_model_put command = {.model = *model()};
    command.model.canary = BYTES_LITERAL("25%");
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
    assert_null(rollout());
    command.model = *model();
    command.model.context_tokens = 128;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
    run(10 * SECOND);
    assert_int_equal(step()->share, 250);
    assert_int_equal(model()->weights, model()->version); /* so that no stream moves between the two */
}

static void another_router_takes_the_golden_set_over(void **state)
{
    (void)state;
    open_with(1, 1, SMALL);
    DEPLOY(GOLDEN);
    run(5 * SECOND);
    assert_string_equal(rollout()->runner, "r1");
    play.is_gone[0] = true;
    run(4 * SECOND);
    assert_string_equal(rollout()->runner, "r2");
}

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

static void kill_something(struct rng *rng)
{
    const struct fsm_replica *replica =
        FSM_AT(cluster.fsm.replicas, fsm_replica, rng_below(rng, cluster.fsm.replicas.count));
    switch (rng_below(rng, 4)) {
    case 0:
        elect_another_leader();
        break;
    case 1:
        little_cluster_restart_agent(&cluster, rng_below(rng, 3));
        break;
    case 2:
        play.is_gone[0] = !play.is_gone[0];
        break;
    default:
        if (replica->state == PROTO_REPLICA_READY && little_cluster_processes(&cluster, replica->name) > 0) {
            little_cluster_kill_stage(&cluster, replica->name, 0);
        }
    }
}

static void whatever_is_killed_the_verdict_is_the_same(void **state)
{
    FOR_EACH_SEED (seed, 1, 16) {
        struct rng rng;
        const bool is_bad = seed % 2 == 0;
        rng_init(&rng, seed);
        open_with(3, 3, SMALL);
        play.counts = (struct proto_rollout_counts){.cases = 10, .both = 10, .shadows = ROLLOUT_SHADOWS_DEFAULT};
        play.requests_per_step = 60;
        play.empty_permille[SIDE_CANDIDATE] = is_bad ? 200 : 0;
        DEPLOY(GOLDEN, SHADOW, CANARY("10%,50%"));
        for (int round = 0; round < 10; round++) {
            run(rng_below(&rng, 3 * SECOND));
            kill_something(&rng);
        }
        run(40 * SECOND);
        assert_true(is_bad ? rollout_is_back(&rollout()->state) && step()->share == 100
                           : rollout_is_done(&rollout()->state));
        assert_int_equal(count_serving(is_bad ? 0 : rollout()->version), 3);
        assert_int_equal(cluster.fsm.formers.count, 0);
        (void)close_cluster(state);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_good_version_passes_each_gate_while_the_old_one_keeps_its_replicas, close_cluster),
        cmocka_unit_test_teardown(each_gate_fails_with_its_signal_and_counts, close_cluster),
        cmocka_unit_test_teardown(a_version_that_cannot_load_or_has_no_room_goes_back, close_cluster),
        cmocka_unit_test_teardown(a_later_step_without_room_holds_at_the_share_that_it_has, close_cluster),
        cmocka_unit_test_teardown(too_little_traffic_holds_until_more_comes, close_cluster),
        cmocka_unit_test_teardown(a_version_that_nears_its_failure_is_not_held, close_cluster),
        cmocka_unit_test_teardown(a_threshold_that_cannot_be_measured_holds, close_cluster),
        cmocka_unit_test_teardown(a_paused_rollout_stays_but_can_still_fail, close_cluster),
        cmocka_unit_test_teardown(no_other_version_begins_until_a_rollout_is_aborted, close_cluster),
        cmocka_unit_test_teardown(the_model_s_policy_gates_any_change_that_restarts_engines, close_cluster),
        cmocka_unit_test_teardown(another_router_takes_the_golden_set_over, close_cluster),
        cmocka_unit_test(whatever_is_killed_the_verdict_is_the_same),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
