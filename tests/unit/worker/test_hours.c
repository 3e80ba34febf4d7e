/* Promises of what a node did: every moment counts once, for a model or as idle; a whole hour is one; what reports, their
 * answers or coordinators lose is told again, and counts once; an agent's successor goes on. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "tests/support/seeds.h"
#include "worker/agent/hours.h"

enum { ENGINES = 3, HOUR = 490000 };
static const uint64_t SECOND = 1000000, HOUR_US = 3600000000;
static const uint8_t ledger[HOURS_LEDGER_BYTES] = {7};

/* A node, and the log as far as it takes batches. */
struct world {
    struct agent agent;
    struct agent_engine engines[ENGINES];
    struct hours hours;
    uint64_t now_us, wall_us;
    uint64_t number;                                  /* of the log's last batch */
    uint64_t hours_us[4], idle_us, busy_us[2], input; /* what the log has: by hour from HOUR on, by model */
    uint64_t held_us[2];                              /* by model, on GPUs that did not work */
    unsigned batches;
};

static void begin(struct world *world, uint64_t wall_us)
{
    *world = (struct world){.now_us = 5 * SECOND, .wall_us = wall_us};
    hours_init(&world->hours, "n1", ledger, world->now_us, world->wall_us);
}

/* Models a, b, a. */
static void add_engines(struct world *world, bool adopted)
{
    world->agent.engines_count = ENGINES;
    for (size_t i = 0; i < ENGINES; i++) {
        struct agent_engine *engine = world->agent.engines[i] = &world->engines[i];
        (void)snprintf(engine->running.model, sizeof(engine->running.model), "%s", i == 1 ? "b" : "a");
        engine->report.incarnation = i + 1;
        engine->adopted = adopted;
    }
}

static void pass(struct world *world, uint64_t us)
{
    world->now_us += us;
    world->wall_us += us;
    hours_look(&world->hours, &world->agent, world->now_us, world->wall_us);
}

static void work(struct world *world, size_t engine, uint64_t us)
{
    world->engines[engine].report.busy_us += us;
    world->engines[engine].report.input_tokens += 5;
}

static void take_up(struct world *world, const struct proto_usage_report *report)
{
    assert_int_equal(report->number, world->number + 1);
    world->number++;
    world->batches++;
    for (size_t i = 0; i < report->rows_count; i++) {
        const struct proto_usage_row *row = &report->rows[i];
        assert_true(bytes_equal(row->node, BYTES_LITERAL("n1")));
        assert_int_equal(row->tenant.length + row->key.length, 0); /* a leader refuses a node's batch with either */
        assert_in_range(row->hour, HOUR, HOUR + 3);
        assert_int_equal(row->node_from_us, world->hours_us[row->hour - HOUR]);
        world->hours_us[row->hour - HOUR] += row->node_us;
        if (row->model.length == 0) {
            world->idle_us += row->node_us;
        } else if (row->is_idle) {
            world->held_us[row->model.data[0] - 'a'] += row->node_us;
        } else {
            world->busy_us[row->model.data[0] - 'a'] += row->node_us;
        }
        world->input += row->input_tokens;
    }
}

/* False: there was nothing to tell. */
static bool tell(struct world *world, bool arrives, bool is_answered)
{
    struct proto_usage_row rows[HOURS_ROWS_MAX];
    struct proto_usage_report report;
    if (!hours_report(&world->hours, world->now_us, rows, &report)) {
        return false;
    }
    if (arrives && report.number > world->number) {
        take_up(world, &report);
    }
    if (arrives && is_answered) {
        hours_taken(&world->hours,
                    &(struct proto_usage_taken){.ledger = bytes_of(ledger, sizeof(ledger)), .number = world->number});
    }
    return true;
}

static void every_moment_counts_once(void **state)
{
    (void)state;
    struct world world;
    begin(&world, HOUR * HOUR_US - SECOND);
    add_engines(&world, false);
    pass(&world, SECOND); /* what came before the hour */
    world.hours.rows_count = 0;
    for (unsigned i = 0; i < 36000; i++) { /* 10 s in each minute a and b, the latter for half as long */
        if (i % 600 < 100) {
            work(&world, 0, 100000);
            work(&world, 1, 50000);
        }
        pass(&world, 100000);
        (void)tell(&world, true, true);
    }
    while (world.hours_us[0] < HOUR_US) { /* the rest of the hour, with some of the next */
        pass(&world, SECOND);
        (void)tell(&world, true, true);
    }
    assert_int_equal(world.hours_us[0], HOUR_US);
    assert_int_equal(world.idle_us + world.busy_us[0] + world.busy_us[1], HOUR_US + world.hours_us[1]);
    assert_int_equal(world.input, 2 * 5 * 6000);
    assert_in_range(world.busy_us[0], 580 * SECOND, 600 * SECOND); /* at first there was no more time than that */
    assert_in_range(world.busy_us[1], 290 * SECOND, 300 * SECOND);
    assert_in_range(world.batches, 12, 24); /* often at first, then every five minutes */
}

/* Of eight GPUs, a has four and half of another, and b the other half. Only the engine with four works, for a quarter of the time. */
static void a_model_has_the_time_of_its_gpus(void **state)
{
    (void)state;
    struct world world;
    begin(&world, HOUR * HOUR_US);
    add_engines(&world, false);
    world.agent.config.on_devices = true;
    world.agent.devices_count = 8;
    for (size_t i = 0; i < ENGINES; i++) {
        world.engines[i].phase = AGENT_LIVE;
        world.engines[i].running.devices = i == 0 ? 0x0f : 0x10;
    }
    assert_true(tell(&world, true, true));
    work(&world, 0, 4 * SECOND);
    pass(&world, 16 * SECOND);
    assert_true(tell(&world, true, true));
    assert_int_equal(world.busy_us[0], 2 * SECOND);
    assert_int_equal(world.held_us[0], 7 * SECOND);
    assert_int_equal(world.held_us[1], 1 * SECOND);
    assert_int_equal(world.idle_us, 6 * SECOND);
}

/* More than the time that there was is shared. */
static void engines_share_the_time(void **state)
{
    (void)state;
    struct world world;
    begin(&world, HOUR * HOUR_US);
    add_engines(&world, false);
    assert_true(tell(&world, true, true)); /* which batch is the last? */
    for (size_t i = 0; i < ENGINES; i++) {
        work(&world, i, 2 * SECOND);
    }
    pass(&world, 2 * SECOND);
    assert_true(tell(&world, true, true));
    assert_in_range(world.busy_us[0], 4 * SECOND / 3 - 2, 4 * SECOND / 3);
    assert_in_range(world.busy_us[1], 2 * SECOND / 3 - 2, 2 * SECOND / 3);
    assert_int_equal(world.idle_us + world.busy_us[0] + world.busy_us[1], 2 * SECOND);
}

static void what_is_lost_is_told_again(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 50) {
        struct world world;
        struct rng rng;
        uint64_t passed_us = 0, told = 0;
        rng_init(&rng, seed);
        begin(&world, HOUR * HOUR_US);
        add_engines(&world, false);
        for (unsigned i = 0; i < 2000; i++) {
            const uint64_t us = rng_below(&rng, 3 * SECOND);
            if (rng_below(&rng, 2) == 0) {
                work(&world, rng_below(&rng, ENGINES), rng_below(&rng, us + 1));
                told += 5;
            }
            pass(&world, us);
            passed_us += us;
            (void)tell(&world, rng_below(&rng, 3) > 0, rng_below(&rng, 3) > 0);
        }
        for (unsigned i = 0; i < 20; i++) { /* all is well again */
            pass(&world, 100 * SECOND);
            passed_us += 100 * SECOND;
            (void)tell(&world, true, true);
        }
        uint64_t sum_us = 0, waiting_us = 0;
        for (size_t i = 0; i < COUNT_OF(world.hours_us); i++) {
            sum_us += world.hours_us[i];
        }
        for (size_t i = 0; i < world.hours.rows_count; i++) {
            waiting_us += world.hours.rows[i].model[0] == '\0' ? world.hours.rows[i].us : 0;
        }
        assert_int_equal(sum_us + waiting_us, passed_us);
        assert_int_equal(world.idle_us + world.busy_us[0] + world.busy_us[1], sum_us);
        assert_int_equal(world.input, told);
    }
}

/* The successor asks what the log has, and leaves out what engines did before its time. */
static void an_agents_successor_goes_on(void **state)
{
    (void)state;
    struct world world;
    begin(&world, HOUR * HOUR_US);
    world.number = 41;
    add_engines(&world, true);
    work(&world, 0, HOUR_US);
    pass(&world, 2 * SECOND);
    work(&world, 0, SECOND);
    pass(&world, 2 * SECOND);
    assert_true(tell(&world, false, false));
    assert_false(tell(&world, true, true)); /* not at once again */
    pass(&world, SECOND);
    assert_true(tell(&world, true, true));
    assert_int_equal(world.batches, 0);
    assert_true(tell(&world, true, true));
    assert_int_equal(world.number, 42);
    assert_int_equal(world.busy_us[0], SECOND);
    assert_int_equal(world.idle_us, 4 * SECOND);
    assert_int_equal(world.input, 5);
}

/* Somebody sets the clock; and there was no coordinator for weeks. */
static void no_clock_makes_or_loses_time(void **state)
{
    (void)state;
    struct world world;
    begin(&world, HOUR * HOUR_US);
    world.wall_us += 2 * HOUR_US;
    pass(&world, SECOND);
    assert_int_equal(world.hours.rows_count, 1);
    assert_int_equal(world.hours.rows[0].hour, HOUR + 2);
    assert_int_equal(world.hours.rows[0].us, SECOND);
    world.wall_us -= 2 * HOUR_US;
    pass(&world, SECOND);
    uint64_t sum_us = 0;
    for (unsigned i = 0; i < 2 * HOURS_ROWS_MAX; i++) {
        pass(&world, HOUR_US);
    }
    assert_int_equal(world.hours.rows_count, HOURS_ROWS_MAX);
    for (size_t i = 0; i < world.hours.rows_count; i++) {
        sum_us += world.hours.rows[i].us;
    }
    assert_int_equal(sum_us, 2 * SECOND + 2 * HOURS_ROWS_MAX * HOUR_US);
}

static void an_agent_that_exits_tells_the_rest(void **state)
{
    (void)state;
    struct world world;
    begin(&world, HOUR * HOUR_US);
    for (unsigned i = 0; i < 1000; i++) {
        pass(&world, SECOND);
        (void)tell(&world, true, true);
    }
    assert_true(world.hours_us[0] < 1000 * SECOND);
    hours_hurry(&world.hours);
    assert_true(hours_are_hurrying(&world.hours));
    assert_true(tell(&world, true, true));
    assert_false(hours_are_hurrying(&world.hours));
    assert_int_equal(world.hours_us[0], 1000 * SECOND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_moment_counts_once),
        cmocka_unit_test(a_model_has_the_time_of_its_gpus),
        cmocka_unit_test(engines_share_the_time),
        cmocka_unit_test(what_is_lost_is_told_again),
        cmocka_unit_test(an_agents_successor_goes_on),
        cmocka_unit_test(no_clock_makes_or_loses_time),
        cmocka_unit_test(an_agent_that_exits_tells_the_rest),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
