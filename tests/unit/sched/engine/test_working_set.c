/* Promises of the working set: only conversations that return fill a cache, a shared prefix counts once, and all is forgotten. */
#include "sched/engine/working_set.h"
#include "tests/unit/sched/support.h"

enum { POOL = 10000, SHARED = 2000, TENANT = 7, SECOND_US = 1000000 };

static struct working_set set;
static uint64_t now_us;

/* One turn of each, a second after the last. */
static void take_turns(uint32_t tenant, uint32_t first, uint32_t count, uint32_t own_tokens)
{
    static uint32_t ids[POOL];
    now_us += SECOND_US;
    for (uint32_t conversation = first; conversation < first + count; conversation++) {
        ids[SHARED] = conversation;
        ids[SHARED + own_tokens - 1] = 1; /* which the next turn rewrites */
        working_set_end(&set, working_set_begin(&set, tenant, ids, SHARED + own_tokens, now_us), 10, now_us);
        ids[SHARED + own_tokens - 1] = 0;
    }
}

static struct working_set_report report_after(uint64_t seconds)
{
    struct working_set_report report;
    working_set_report(&set, POOL, now_us += seconds * SECOND_US, &report);
    return report;
}

static void returning_conversations_fill_the_cache_until_they_pause(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 10, 200);
    take_turns(TENANT, 0, 10, 400);
    assert_in_range(report_after(0).room_told, 3, 8);
    assert_int_equal(report_after(0).turn_tokens, 0);
    take_turns(TENANT + 1, 0, 1, 200);
    take_turns(TENANT, 0, 10, 700);
    const struct working_set_report full = report_after(0);
    assert_int_equal(full.room_told, 1);
    assert_in_range(full.turn_tokens, 200, 300);
    assert_int_equal(full.tenants_count, 1);
    assert_int_equal(full.tenants[0], TENANT);
    assert_int_equal(report_after(10).room_told, 0);
    (void)report_after(120);
    assert_int_equal(set.conversations.count, 0);
    working_set_free(&set);
}

static void requests_that_never_return_or_only_repeat_fill_nothing(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 2, 200);
    take_turns(TENANT, 1, 1, 400);
    take_turns(TENANT, 2, 2 * WORKING_SET_MAX, 1000);
    take_turns(TENANT, 2, 100, 1000);
    assert_int_equal(report_after(0).room_told, 0);
    assert_int_equal(set.conversations.count, WORKING_SET_MAX);
    working_set_free(&set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(returning_conversations_fill_the_cache_until_they_pause),
        cmocka_unit_test(requests_that_never_return_or_only_repeat_fill_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
