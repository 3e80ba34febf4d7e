/* The leader's counts of quality signals, and the demotions that follow from them. */
#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "coordinator/control/control.h"
#include "tests/unit/coordinator/commands.h"

enum { DAY_S = 86400, TIME_S = 1700000000 };

static const struct bytes none;

static void tell(struct signals *signals, uint64_t router, uint64_t number, struct proto_signals_row row)
{
    const struct proto_signals_report report = {BYTES_LITERAL("r"), router, number, &row, 1};
    signals_take(signals, &report, 1);
}

static void a_report_and_a_chat_count_once(void **state)
{
    (void)state;
    struct signals signals = {0};
    struct proto_signals_row row = {BYTES_LITERAL("m"), none, 7, 100000, true, 0, 1U << SIGNAL_EMPTY, 5, 0, 0, false};
    tell(&signals, 1, 1, row);
    tell(&signals, 1, 1, row);
    tell(&signals, 2, 1, row); /* the router has restarted */
    row.chat = 9;
    tell(&signals, 1, 2, row);
    row.signals |= 1U << SIGNAL_LOOP;
    tell(&signals, 2, 2, row);
    row.signals = 1U << SIGNAL_FEEDBACK;
    tell(&signals, 1, 3, row);
    tell(&signals, 2, 3, row);
    const struct sequential_test *test = signals_test(&signals, row.model, none, 7);
    assert_int_equal(test->requests[SIDE_CANDIDATE], 11);
    assert_int_equal(test->events[SIGNAL_EMPTY][SIDE_CANDIDATE], 11);
    assert_int_equal(test->events[SIGNAL_LOOP][SIDE_CANDIDATE], 1);
    assert_int_equal(test->events[SIGNAL_FEEDBACK][SIDE_CANDIDATE], 1);
    assert_int_equal(signals_test(&signals, row.model, none, 8)->requests[SIDE_CANDIDATE], 0);
    signals_restart(&signals, row.model, none, 7, UINT64_MAX);
    tell(&signals, 1, 4, row);
    assert_int_equal(signals_test(&signals, row.model, none, 7)->events[SIGNAL_FEEDBACK][SIDE_CANDIDATE], 1);
    signals_free(&signals);
}

/* Eight agents come to the new version in the middle of their conversations, and each computes its context once. */
static void later_turns_pass_a_step_and_a_move_is_no_cost(void **state)
{
    (void)state;
    struct signals signals = {0};
    double computed = 0;
    for (uint64_t turn = 0; turn < 8 * 52; turn++) {
        tell(&signals, 1, turn + 1,
             (struct proto_signals_row){BYTES_LITERAL("m"), none, 7, 500000, true, 2 * (turn % 8) + 1, 0, 1,
                                        turn < 8 ? 50000 : 100, 20, true});
    }
    assert_int_equal(sequential_judge(signals_test(&signals, BYTES_LITERAL("m"), none, 7)).result, SEQUENTIAL_GOOD);
    for (size_t i = 0; i < SPEED_GROUPS; i++) {
        computed += signals_tokens(&signals, BYTES_LITERAL("m"), 7)[SIDE_CANDIDATE].groups[i].computed;
    }
    assert_int_equal((uint64_t)computed, 8 * 51 * 100);
    signals_free(&signals);
}

/* An hour of 10 requests a second, as chats of ten turns through three routers. One in twenty fails in all its turns. */
static double false_alarms(unsigned runs, bool have_keys)
{
    struct signals signals = {0};
    struct rng rng;
    uint64_t number = 0;
    unsigned alarms = 0;
    rng_init(&rng, 1);
    for (uint64_t run = 1; run <= runs; run++) {
        struct proto_signals_row row = {.model = BYTES_LITERAL("m"), .trial = run, .share_ppm = 100000};
        enum sequential_result result = SEQUENTIAL_UNDECIDED;
        uint64_t clean[SIDE_COUNT] = {0};
        for (unsigned second = 1; second <= 3600 && result == SEQUENTIAL_UNDECIDED; second++) {
            row.is_candidate = rng_below(&rng, 10) == 0;
            if (rng_below(&rng, 20) != 0) {
                clean[row.is_candidate] += have_keys ? 1 : 10;
                continue;
            }
            for (uint64_t router = 0; router < 3; router++) {
                row.chat = have_keys ? second : 0;
                row.signals = 1U << SIGNAL_ERROR;
                row.count = 3 + (router == 0);
                tell(&signals, router, ++number, row);
            }
            for (size_t side = 0; side < SIDE_COUNT; clean[side++] = 0) {
                tell(&signals, 0, ++number,
                     (struct proto_signals_row){row.model, none, run, row.share_ppm, side, .count = clean[side]});
            }
            result = sequential_judge(signals_test(&signals, row.model, none, run)).result;
        }
        alarms += result == SEQUENTIAL_WORSE;
    }
    signals_free(&signals);
    print_message("equal, chats %s: worse %.1f %%\n", have_keys ? "with keys" : "without keys", 100.0 * alarms / runs);
    return (double)alarms / runs;
}

static void chats_that_fail_as_a_whole_raise_no_false_alarm(void **state)
{
    (void)state;
    assert_true(false_alarms(1000, true) <= 0.01);
    assert_true(false_alarms(200, false) > 0.1); /* what counting each turn would do */
}

/* ---- demotions */

struct world {
    struct fsm fsm;
    struct control control;
    uint64_t number;
};

static void put(struct world *world, const char *name, const char *path, bool by_quality)
{
    struct proto_name alias = {BYTES_LITERAL("best")};
    const struct proto_cmd_model_put command = {.model = {.name = bytes_of_text(name),
                                                          .path = bytes_of_text(path),
                                                          .replicas = 1,
                                                          .weight = 1,
                                                          .aliases = &alias,
                                                          .aliases_count = 1,
                                                          .quality_aliases = &alias,
                                                          .quality_aliases_count = by_quality}};
    assert_int_equal(apply(&world->fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
}

static void step(struct world *world)
{
    struct control_commands *commands = mem_new(struct control_commands);
    control_step_quality(&world->control, &world->fsm, 2, commands);
    for (size_t i = 0; i < commands->count; i++) {
        assert_int_equal(apply(&world->fsm, commands->list[i].opcode, &commands->list[i].any), STATUS_OK);
    }
    mem_free(commands);
}

/* Of 100 requests each, the model has 40 empty answers and the other none. */
static void fail_often(struct world *world, const char *name)
{
    const uint64_t counts[] = {100, 60, 40};
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        tell(&world->control.signals, 1, ++world->number,
             (struct proto_signals_row){bytes_of_text(name), BYTES_LITERAL("best"),
                                        fsm_model(&world->fsm, name)->spec->version, 500000, i > 0, 0,
                                        i == 2 ? 1U << SIGNAL_EMPTY : 0, counts[i], 0, 0, false});
    }
    step(world);
}

static bool is_demoted(struct world *world, const char *name)
{
    step(world);
    return fsm_model(&world->fsm, name)->spec->demoted_count > 0;
}

static void the_worse_model_of_an_alias_is_demoted_for_a_day(void **state)
{
    (void)state;
    struct world world = {.control.time_s = TIME_S};
    start(&world.fsm);
    put(&world, "a", "/a", false);
    put(&world, "b", "/b", false);
    fail_often(&world, "a");
    assert_false(is_demoted(&world, "a"));
    put(&world, "b", "/b", true); /* for the whole alias */
    assert_true(is_demoted(&world, "a"));
    assert_string_equal((const char *)fsm_model(&world.fsm, "a")->spec->demoted_reason.data,
                        "worse than the other models of best in empty answers: 40 of 100 (40.0 %), against 0 of 100 "
                        "(0.0 %)");
    fail_often(&world, "b");
    assert_false(is_demoted(&world, "b")); /* it is the last one */
    signals_free(&world.control.signals);

    struct buf snapshot;
    struct error error;
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&world.fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&world.fsm, buf_bytes(&snapshot), &error), STATUS_OK);
    buf_free(&snapshot);
    put(&world, "a", "/a", true);
    world.control.time_s += DAY_S - 1;
    assert_true(is_demoted(&world, "a"));
    world.control.time_s++;
    assert_false(is_demoted(&world, "a"));

    fail_often(&world, "a");
    assert_true(is_demoted(&world, "a"));
    put(&world, "a", "/mended", false);
    assert_false(is_demoted(&world, "a"));

    fail_often(&world, "a");
    assert_true(is_demoted(&world, "a"));
    put(&world, "b", "/b", false);
    assert_false(is_demoted(&world, "a"));
    put(&world, "b", "/b", true);
    assert_false(is_demoted(&world, "a")); /* its counts have started again */
    signals_free(&world.control.signals);
    fsm_free(&world.fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(later_turns_pass_a_step_and_a_move_is_no_cost),
        cmocka_unit_test(a_report_and_a_chat_count_once),
        cmocka_unit_test(chats_that_fail_as_a_whole_raise_no_false_alarm),
        cmocka_unit_test(the_worse_model_of_an_alias_is_demoted_for_a_day),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
