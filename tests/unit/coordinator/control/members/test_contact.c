/* How long ago a coordinator was in contact with a majority: what routers judge its "nothing newer" by. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "coordinator/control/members/contact.h"

enum { ELECTION_US = 300000 };

static void a_leader_needs_answers_of_a_majority(void **state)
{
    (void)state;
    struct contact it = {.leading = true, .members = 5, .answered_us = {900, 0, 700, 800}, .election_us = ELECTION_US};
    assert_int_equal(contact_age_us(&it, 1000), 200); /* with itself, three had answered at 800 */
    it.answered_us[0] = 0;
    assert_int_equal(contact_age_us(&it, 1000), 300);
    it.answered_us[2] = 0;
    assert_true(contact_age_us(&it, 1000) == UINT64_MAX);
    it.members = 3;
    it.answered_us[1] = 950;
    assert_int_equal(contact_age_us(&it, 1000), 50);
    it.members = 2;
    it.answered_us[0] = 990;
    assert_int_equal(contact_age_us(&it, 1000), 10);
}

static void one_alone_is_a_majority(void **state)
{
    (void)state;
    const struct contact it = {.leading = true, .members = 1};
    assert_int_equal(contact_age_us(&it, 1000), 0);
}

static void a_follower_knows_its_leader_only(void **state)
{
    (void)state;
    struct contact it = {.members = 3, .answered_us = {999, 999}, .election_us = ELECTION_US};
    assert_true(contact_age_us(&it, 1000) == UINT64_MAX); /* whoever answered it as an earlier leader says nothing */
    it.led_us = 900;
    assert_int_equal(contact_age_us(&it, 1000), 100 + 2 * ELECTION_US); /* which may lead on for so long */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_needs_answers_of_a_majority),
        cmocka_unit_test(one_alone_is_a_majority),
        cmocka_unit_test(a_follower_knows_its_leader_only),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
