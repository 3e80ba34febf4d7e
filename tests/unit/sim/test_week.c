/* The schedule that is proposed for a model's hourly usage. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "base/check.h"
#include "base/rng.h"
#include "sim/week.h"
#include "tests/support/seeds.h"

enum { MONDAY = 2976 * WEEK_HOURS + 4 * 24, HOUR_S = 3600 };

static void use(struct week_usage *usage, unsigned day, unsigned hour, uint64_t tokens)
{
    week_add(usage, &(struct proto_usage_row){.hour = MONDAY + 24 * day + hour, .output_tokens = tokens});
}

static void assert_window(const struct week_plan *plan, const char *expected)
{
    struct buf text;
    buf_init(&text, 256);
    week_write_window(&plan->busy, &text);
    assert_string_equal(buf_text(&text), expected);
    buf_free(&text);
}

static void an_office_keeps_its_replicas_for_its_hours(void **state)
{
    struct week_usage usage = {0};
    (void)state;
    for (unsigned hour = 0; hour < 5 * 24; hour++) {
        use(&usage, 0, hour, hour % 24 >= 8 && hour % 24 < 18 ? 1000000 : 0);
    }
    struct week_plan plan = week_plan(&usage, (struct schedule_range){8, 8});
    assert_window(&plan, "mon-fri 08:00-18:00");
    assert_int_equal(plan.least, 0);
    assert_true(fabs(plan.saved - 118.0 / 168) < 1e-9);

    for (unsigned hour = 0; hour < WEEK_HOURS; hour++) { /* a tenth of the load needs a third of the replicas */
        use(&usage, 7, hour, 100000);
    }
    plan = week_plan(&usage, (struct schedule_range){8, 8});
    assert_window(&plan, "mon-fri 08:00-18:00");
    assert_int_equal(plan.least, 3);
}

static void steady_use_has_no_plan_and_none_has_no_window(void **state)
{
    struct week_usage usage = {0};
    (void)state;
    const struct week_plan unused = week_plan(&usage, (struct schedule_range){2, 4});
    assert_true(unused.saved > 0.99 && unused.least == 0 && unused.busy.days == 0);
    for (unsigned hour = 0; hour < WEEK_HOURS; hour++) {
        use(&usage, 0, hour, hour % 24 < 8 ? 10 : 1000000);
    }
    assert_true(week_plan(&usage, (struct schedule_range){2, 2}).saved <= 0); /* two always stay */
}

/* The schedule is read back from its text, as the leader would. */
static void every_hour_keeps_the_replicas_for_its_load(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 200) {
        struct rng rng;
        struct week_usage usage = {0};
        double shares[WEEK_HOURS] = {0};
        struct schedule schedule;
        struct buf text;
        rng_init(&rng, seed);
        const uint32_t replicas = 1 + (uint32_t)rng_below(&rng, 20);
        const uint64_t days = 1 + rng_below(&rng, 127);
        const uint64_t from = rng_below(&rng, 24);
        const uint64_t length = 1 + rng_below(&rng, 24);
        const double quiet = rng_below(&rng, 2) == 0 ? 0 : rng_unit(&rng) / 4;
        for (unsigned since = 0; since < WEEK_HOURS; since++) {
            const size_t hour = (from + since) % WEEK_HOURS;
            shares[hour] = (days >> since / 24 & 1U) != 0 && since % 24 < length ? 1 : quiet * rng_unit(&rng);
            use(&usage, 0, (unsigned)hour, (uint64_t)(1e6 * shares[hour]));
        }
        const struct week_plan plan = week_plan(&usage, (struct schedule_range){replicas, replicas});
        if (plan.saved <= 0) {
            continue;
        }
        buf_init(&text, 256);
        buf_append_text(&text, "UTC ");
        week_write_window(&plan.busy, &text);
        buf_printf(&text, " %u", replicas);
        assert_null(schedule_read(buf_bytes(&text), &schedule));
        double held = 0;
        for (uint32_t hour = 0; hour < WEEK_HOURS; hour++) {
            const uint32_t least =
                schedule_range(&schedule, (struct schedule_range){plan.least, replicas}, hour * HOUR_S, 0).least;
            assert_true(least + 0.01 >= replicas * sqrt(shares[hour]));
            held += least;
        }
        assert_true(fabs(1 - held / replicas / WEEK_HOURS - plan.saved) < 1e-9);
        buf_free(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_office_keeps_its_replicas_for_its_hours),
        cmocka_unit_test(steady_use_has_no_plan_and_none_has_no_window),
        cmocka_unit_test(every_hour_keeps_the_replicas_for_its_load),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
