/* No rate limit lapses, however many a request or a router has. */
#include "router/accounting/shares.h"
#include "tests/unit/router/support.h"

static void each_limit_of_a_request_counts(void **state)
{
    (void)state;
    static const char *const names[REQUEST_OWNERS] = {"a", "b", "c", "d", "e"};
    for (size_t tight = 0; tight < REQUEST_OWNERS; tight++) {
        struct shares shares;
        struct shares_hold hold = {.needs = {[LIMIT_TOKENS] = 10}};
        struct shares_fault fault;
        shares_open(&shares);
        for (size_t i = 0; i < REQUEST_OWNERS; i++) {
            shares_enter(&shares, &hold, names[i], (uint64_t[LIMIT_KINDS]){[LIMIT_TOKENS] = i == tight ? 9 : 10});
        }
        assert_int_equal(shares_take(&shares, &hold, 1, &fault), SHARES_REFUSED);
        assert_string_equal(fault.owner->name, names[tight]);
        shares_leave(&hold);
        assert_int_equal(shares_owner(&shares, names[tight])->users, 0);
        shares_close(&shares);
    }
}

static enum shares_verdict try_one(struct shares *shares, const char *name)
{
    struct shares_hold hold = {.needs = {[LIMIT_REQUESTS] = 1}};
    shares_enter(shares, &hold, name, (uint64_t[LIMIT_KINDS]){[LIMIT_REQUESTS] = 1});
    const enum shares_verdict verdict = shares_take(shares, &hold, 1, &(struct shares_fault){0});
    shares_leave(&hold);
    return verdict;
}

static void limits_that_the_leader_has_no_room_for_hold_at_this_router(void **state)
{
    (void)state;
    struct shares shares;
    struct proto_limit_ask ask;
    shares_open(&shares);
    for (int i = 0; i < SHARES_OWNERS_MAX; i++) {
        char name[OWNER_NAME_BYTES];
        (void)snprintf(name, sizeof(name), "key/%d", i);
        assert_int_equal(try_one(&shares, name), SHARES_WAITS);
    }
    assert_int_equal(try_one(&shares, "key/late"), SHARES_TAKEN);
    assert_int_equal(try_one(&shares, "key/late"), SHARES_REFUSED);
    assert_true(shares_ask(&shares, 2, &ask));
    assert_int_equal(ask.shares_count, SHARES_OWNERS_MAX);
    assert_true(
        shares_answered(&shares, &(struct proto_limit_answer){.session = ask.session, .sequence = ask.sequence}, 3));
    assert_true(shares_ask(&shares, SHARES_AGAIN_US, &ask)); /* the idle ones have made room */
    assert_true(ask.shares_count == 1 && ask.shares[0].used == 1);
    shares_close(&shares);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_limit_of_a_request_counts),
        cmocka_unit_test(limits_that_the_leader_has_no_room_for_hold_at_this_router),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
