/* Bodies on their way in: a bounded sum, nobody stuck, and slow ones told from those that wait for us. */
#include "router/request/bodies.h"
#include "tests/unit/router/support.h"

enum { MIB = 1 << 20, BODIES = 100 };

/* Every body gets whole, though all together are far beyond the limit, and the sum stays within it and one of them. */
static void all_get_whole_within_the_limit(void **state)
{
    (void)state;
    struct bodies bodies;
    struct body list[BODIES];
    bool reads[BODIES];
    size_t whole = 0;
    uint64_t most = 0;
    bodies_init(&bodies, 4 * MIB);
    for (size_t i = 0; i < BODIES; i++) {
        reads[i] = bodies_enter(&bodies, &list[i], 1, i % 2 == 0 ? MIB : 0, 0);
    }
    for (int round = 0; whole < BODIES && round < 10000; round++) {
        for (size_t i = 0; i < BODIES; i++) {
            if (!reads[i]) {
                continue;
            }
            reads[i] = bodies_grow(&bodies, &list[i], list[i].received + BODY_PIECE_BYTES, 0);
            most = MAX_OF(most, bodies.bytes);
            if (list[i].received == MIB) {
                bodies_leave(&bodies, &list[i]);
                reads[i] = false;
                whole++;
            }
        }
        for (struct body *body; (body = bodies_resume(&bodies, 0)) != NULL;) {
            reads[body - list] = true;
        }
    }
    assert_int_equal(whole, BODIES);
    assert_int_equal(bodies.bytes, 0);
    assert_in_range(most, 3 * MIB, 5 * MIB);
}

/* Short bodies reserve what they say, so thousands find room at once. */
static void short_bodies_take_little(void **state)
{
    (void)state;
    struct bodies bodies;
    static struct body list[4000];
    bodies_init(&bodies, 4 * MIB);
    for (size_t i = 0; i < COUNT_OF(list); i++) {
        assert_true(bodies_enter(&bodies, &list[i], 1, 1000, 0));
    }
    for (size_t i = 0; i < COUNT_OF(list); i++) {
        bodies_leave(&bodies, &list[i]);
        bodies_leave(&bodies, &list[i]);
    }
    assert_int_equal(bodies.bytes, 0);
}

static void a_trickle_is_slow(void **state)
{
    (void)state;
    struct bodies bodies;
    struct body body;
    uint64_t now_us = 5;
    bodies_init(&bodies, 4 * MIB);
    assert_true(bodies_enter(&bodies, &body, 1, MIB, now_us));
    for (int i = 1; i <= 100; i++) { /* 1 KiB a second is fast enough */
        now_us += 1000000;
        assert_true(bodies_grow(&bodies, &body, (uint64_t)i << 10, now_us));
        assert_int_equal(body_pace(&body, now_us), BODY_STEADY);
    }
    assert_true(bodies_grow(&bodies, &body, body.received + 1, now_us + BODY_PROGRESS_US - 1));
    assert_int_equal(body_pace(&body, now_us + BODY_PROGRESS_US - 1), BODY_STEADY);
    assert_true(bodies_grow(&bodies, &body, body.received + 1, now_us + BODY_PROGRESS_US));
    assert_int_equal(body_pace(&body, now_us + BODY_PROGRESS_US), BODY_SLOW);
}

/* Whoever waits for room is not slow, and is told after a while. */
static void who_is_held_is_not_slow(void **state)
{
    (void)state;
    struct bodies bodies;
    struct body first, second;
    bodies_init(&bodies, 1);
    assert_true(bodies_enter(&bodies, &first, 1, 0, 0));
    assert_false(bodies_enter(&bodies, &second, 1, 0, 0));
    assert_null(bodies_resume(&bodies, 0));
    assert_int_equal(body_pace(&second, BODY_PROGRESS_US), BODY_STEADY);
    assert_int_equal(body_pace(&second, BODY_HELD_US), BODY_STARVED);
    bodies_leave(&bodies, &first);
    assert_ptr_equal(bodies_resume(&bodies, BODY_HELD_US), &second);
    assert_int_equal(body_pace(&second, BODY_HELD_US), BODY_STEADY);
    assert_int_equal(body_pace(&second, BODY_HELD_US + BODY_PROGRESS_US), BODY_SLOW);
    bodies_leave(&bodies, &second);
    assert_null(bodies_resume(&bodies, 0));
}

static void a_small_tenant_passes_the_one_that_fills_the_limit(void **state)
{
    (void)state;
    struct bodies bodies;
    struct body first, second, other;
    bodies_init(&bodies, 4 * MIB);
    assert_true(bodies_enter(&bodies, &first, 1, 0, 0));
    assert_true(bodies_grow(&bodies, &first, 8 * MIB, 0));
    assert_false(bodies_enter(&bodies, &second, 1, 0, 0));
    assert_true(bodies_enter(&bodies, &other, 2, 0, 0));
    assert_true(bodies_grow(&bodies, &other, MIB / 8, 0));
    assert_false(bodies_grow(&bodies, &other, MIB / 4, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_get_whole_within_the_limit),
        cmocka_unit_test(short_bodies_take_little),
        cmocka_unit_test(a_trickle_is_slow),
        cmocka_unit_test(who_is_held_is_not_slow),
        cmocka_unit_test(a_small_tenant_passes_the_one_that_fills_the_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
