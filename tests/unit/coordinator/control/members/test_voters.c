/* Promises of the log's members: they become the coordinators that the state names, one change at a time, in an order that
 * keeps a majority; and nobody is removed who is needed for one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "coordinator/control/members/voters.h"

/* "1v 2v! 3v+ 4": ids of the log with their roles (n, s, t, v); ! is silent, + is not wanted; 4 is wanted only. */
static struct voters voters_of(const char *text)
{
    struct voters voters = {.self = 1};
    for (; *text != '\0'; text++) {
        struct voters_one *one = voters.count > 0 ? &voters.list[voters.count - 1] : NULL;
        if (*text >= '1' && *text <= '9') {
            voters.list[voters.count++] =
                (struct voters_one){.raft_id = (uint64_t)(*text - '0'), .is_wanted = true, .is_up = true};
        } else if (one != NULL && *text == '!') {
            one->is_up = false;
        } else if (one != NULL && *text == '+') {
            one->is_wanted = false;
        } else if (one != NULL && *text != ' ') {
            one->role = *text == 'v' ? PROTO_SEAT_VOTER : *text == 't' ? PROTO_SEAT_STANDBY : PROTO_SEAT_SPARE;
        }
    }
    return voters;
}

static const char *next_of(const char *text)
{
    static char answer[16];
    const struct voters voters = voters_of(text);
    const struct voters_next next = voters_next(&voters);
    snprintf(answer, sizeof(answer),
             next.step == VOTERS_ASSIGN ? "%llu%c"
             : next.step == VOTERS_REST ? "rest"
                                        : "hand on",
             (unsigned long long)next.raft_id, "nstv"[next.role]);
    return answer;
}

static void test_newcomers_rise_step_by_step(void **state)
{
    (void)state;
    assert_string_equal(next_of("1v 2v 3v"), "rest");
    assert_string_equal(next_of("1v 2v 3v 4"), "4s");
    assert_string_equal(next_of("1v 2v 3v 4s"), "4t");
    assert_string_equal(next_of("1v 2v 3v 4t"), "4v");
    assert_string_equal(next_of("1v 2v 3v 4t!"), "rest"); /* it would take a majority away */
}

static void test_the_silent_go_before_and_the_others_after(void **state)
{
    (void)state;
    assert_string_equal(next_of("1v 2v+! 3v 4"), "2n");
    assert_string_equal(next_of("1v 2v+ 3v 4t"), "4v");
    assert_string_equal(next_of("1v 2v+ 3v 4v"), "2n");
    assert_string_equal(next_of("1v+ 2v+ 3v 4v"), "2n");
    assert_string_equal(next_of("1v+ 3v 4t"), "4v");
    assert_string_equal(next_of("1v+ 3v 4v"), "hand on");
}

static enum status remove_from(const char *text, const char *name)
{
    struct error error = {0};
    const struct voters voters = voters_of(text);
    const struct fsm fsm = {
        .coordinators = {{.name = "c1", .raft_id = 1}, {.name = "c2", .raft_id = 2}, {.name = "c3", .raft_id = 3}},
        .coordinators_count = 3};
    return voters_check_remove(&voters, &fsm, name, &error);
}

static void test_nobody_goes_who_is_needed(void **state)
{
    (void)state;
    assert_int_equal(remove_from("1v 2v! 3v", "c2"), STATUS_OK);
    assert_int_equal(remove_from("1v 2v! 3v", "c3"), STATUS_CONFLICT);
    assert_int_equal(remove_from("1v 2v! 3v 4v", "c3"), STATUS_OK);
    assert_int_equal(remove_from("1v 2v! 3v 4t", "c3"), STATUS_CONFLICT); /* whoever does not vote yet does not help */
    assert_int_equal(remove_from("1v", "c1"), STATUS_OK);                 /* which the state refuses */
}

static void test_the_state_and_the_log_are_compared(void **state)
{
    (void)state;
    struct voters voters = {
        .list = {{.raft_id = 1, .role = PROTO_SEAT_VOTER}, {.raft_id = 2, .role = PROTO_SEAT_VOTER}},
        .count = 2,
        .self = 1};
    const struct fsm fsm = {.coordinators = {{.name = "c1", .raft_id = 1},
                                             {.name = "c3", .raft_id = 3},
                                             {.name = "c4", .raft_id = 4, .awaited = true}},
                            .coordinators_count = 3};
    voters_compare(&voters, &fsm);
    assert_int_equal(voters.count, 3); /* whoever is awaited has no log yet */
    assert_true(voters.list[0].is_wanted && !voters.list[1].is_wanted && voters.list[2].is_wanted);
    assert_int_equal(voters.list[2].raft_id, 3);
    assert_int_equal(voters.list[2].role, PROTO_SEAT_AWAITED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_newcomers_rise_step_by_step),
        cmocka_unit_test(test_the_silent_go_before_and_the_others_after),
        cmocka_unit_test(test_nobody_goes_who_is_needed),
        cmocka_unit_test(test_the_state_and_the_log_are_compared),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
