/* Promises of the cluster's time: a leap that other members contradict is not followed, and a real one is. */
#include "coordinator/control/members/cluster_time.h"
#include "proto/clocks.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 500000, NOW = HOUR * 3600 + 100, LATER = NOW + 30 * 86400, ELECTED_US = 60000000 };

/* One letter for each of three voters, then for each node: its clock shows now (n), a month later (L) or 1970 (0), or it is
 * silent (-) or too old to report it (?). */
static uint64_t time_of(const char *clocks, uint64_t leading_us)
{
    const uint64_t now_us = ELECTED_US + leading_us;
    struct peers peers = {.count = 3};
    struct roster_member members[8];
    struct roster roster = {.list = members};
    for (size_t i = 0; clocks[i] != '\0'; i++) {
        const uint64_t wall_s = clocks[i] == 'n' ? NOW : clocks[i] == 'L' ? LATER : clocks[i] == '0';
        if (i < peers.count) {
            peers_report(&peers, i, &(struct proto_peer_report){.wall_us = wall_s * 1000000}, now_us);
        } else {
            members[roster.count++] = (struct roster_member){
                .role = PROTO_MEMBER_NODE, .clock_s = wall_s, .clock_us = clocks[i] != '-' ? now_us : 0};
        }
    }
    return cluster_time_confirmed_s(&peers, &roster, HOUR, ELECTED_US, now_us);
}

static void a_contradicted_leap_is_not_followed(void **state)
{
    (void)state;
    assert_int_equal(time_of("LLn", 1), NOW);
    assert_int_equal(time_of("LLLnn", 1), NOW);
    assert_int_equal(time_of("LLnLLnLLn", 1), NOW); /* two of three hosts that have all roles */
    assert_int_equal(time_of("nnLLLLL", 1), NOW);
}

static void a_cluster_that_was_off_catches_up(void **state)
{
    (void)state;
    assert_int_equal(time_of("LLLLL", 1), LATER);
    assert_int_equal(time_of("LLLLn", 1), LATER);
    assert_int_equal(time_of("LL000", 1), LATER);
    assert_int_equal(time_of("LLL??", 1), LATER);
}

static void a_new_leader_waits_only_before_a_leap(void **state)
{
    (void)state;
    assert_int_equal(time_of("nnn--", 1), NOW);
    assert_int_equal(time_of("LLLL-", CLOCKS_WAIT_US - 1), 0);
    assert_int_equal(time_of("LLLL-", CLOCKS_WAIT_US), LATER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_contradicted_leap_is_not_followed),
        cmocka_unit_test(a_cluster_that_was_off_catches_up),
        cmocka_unit_test(a_new_leader_waits_only_before_a_leap),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
