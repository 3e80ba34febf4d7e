/* The leader's series of all routers' requests. */
#include "base/metrics/metrics.h"
#include "coordinator/control/latency.h"
#include "tests/unit/coordinator/commands.h"

enum { UP_TO_100_MS = 12, UP_TO_1_S = 16 }; /* buckets, from 56 and 560 ms */

struct world {
    struct fsm fsm;
    struct latency latency;
    struct arena arena;
    struct buf frame;
};

static int set_up(void **state)
{
    struct world *world = *state = mem_new(struct world);
    start(&world->fsm);
    assert_int_equal(put_model(&world->fsm, "m", "/m", 1), STATUS_OK);
    arena_init(&world->arena, 1 << 20);
    buf_init(&world->frame, 1 << 20);
    return 0;
}

static int tear_down(void **state)
{
    struct world *world = *state;
    latency_free(&world->latency);
    fsm_free(&world->fsm);
    arena_free(&world->arena);
    buf_free(&world->frame);
    mem_free(world);
    return 0;
}

/* The router's counts since it started; its slow requests were late. */
static void report(struct world *world, uint64_t step, uint64_t router, uint32_t quick, uint32_t slow, uint64_t refused)
{
    const uint32_t counts[METRICS_BUCKETS] = {[UP_TO_100_MS] = quick, [UP_TO_1_S] = slow};
    struct proto_model_traffic traffic = {.model = BYTES_LITERAL("m"),
                                          .came = quick + slow + refused,
                                          .late = slow,
                                          .refused = refused,
                                          .ttft_counts = counts,
                                          .ttft_counts_count = METRICS_BUCKETS};
    const struct proto_router_report told = {
        .name = BYTES_LITERAL("r"), .incarnation = router, .traffic = &traffic, .traffic_count = traffic.came > 0};
    latency_take(&world->latency, &world->fsm, &told, step * LATENCY_STEP_US);
}

static struct proto_latency answer(struct world *world)
{
    struct proto_message message;
    buf_clear(&world->frame);
    assert_int_equal(latency_answer(&world->latency, 1, &world->frame, NULL), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&world->frame), &world->arena, &message, NULL), STATUS_OK);
    return message.any.latency;
}

static void routers_add_up_from_their_first_report(void **state)
{
    struct world *world = *state;
    report(world, 0, 1, 0, 0, 0);
    report(world, 0, 2, 5000, 0, 0); /* before this leader's time */
    report(world, 0, 1, 40, 20, 0);
    report(world, 0, 2, 5040, 0, 3);
    report(world, 1, 2, 5040, 0, 3);
    const struct proto_latency told = answer(world);
    assert_int_equal(told.series_count, 2);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(told.series[i].steps_count, 1);
        assert_int_equal(told.series[i].steps[0].requests, 103);
        assert_int_equal(told.series[i].steps[0].missed, 23);
        assert_in_range(told.series[i].steps[0].p50_us, 83499, 83500);   /* 50 of 80 into its bucket */
        assert_in_range(told.series[i].steps[0].p99_us, 977999, 978000); /* 19 of 20 */
    }
}

static void steps_leave_the_minute_and_then_the_ring(void **state)
{
    struct world *world = *state;
    report(world, 0, 1, 0, 0, 0);
    for (uint64_t step = 0; step <= LATENCY_STEPS + 1; step++) {
        report(world, step, 1, 7, 0, 0);
        const struct proto_latency_series series = answer(world).series[0];
        assert_int_equal(series.minute.requests, step <= 12 ? 7 : 0);
        assert_true(step == 0 || series.steps[0].requests == (step <= LATENCY_STEPS ? 7 : 0));
    }
}

static void counts_that_fell_or_were_not_heard_are_no_traffic(void **state)
{
    struct world *world = *state;
    report(world, 0, 1, 900, 0, 0);
    report(world, 0, 1, 2, 0, 0);
    report(world, 5, 1, 800, 0, 0);
    report(world, 5, 1, 801, 0, 0);
    assert_int_equal(answer(world).series[0].minute.requests, 1);
    assert_int_equal(apply(&world->fsm, PROTO_CMD_MODEL_REMOVE, &(struct proto_cmd_model_remove){BYTES_LITERAL("m")}),
                     STATUS_OK);
    report(world, 6, 1, 801, 0, 0);
    assert_int_equal(answer(world).series_count, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(routers_add_up_from_their_first_report, set_up, tear_down),
        cmocka_unit_test_setup_teardown(steps_leave_the_minute_and_then_the_ring, set_up, tear_down),
        cmocka_unit_test_setup_teardown(counts_that_fell_or_were_not_heard_are_no_traffic, set_up, tear_down)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
