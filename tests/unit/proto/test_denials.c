/* Promises about denials: whoever is told twice, or late, loses nothing; a full list forgets its oldest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/exchange/denials.h"

static bool has(const struct denials *denials, uint64_t mark)
{
    const struct proto_denial_list list = denials_list(denials);
    return denials_have(&list, mark);
}

static void test_only_news_is_taken(void **state)
{
    (void)state;
    static struct denials old = {.incarnation = 1}, all, restored = {.incarnation = 2}, heard;
    denials_add(&old, 101, 5);
    all = old;
    denials_add(&all, 102, 9);
    denials_add(&all, 103, 9);
    denials_add(&restored, 104, 3);
    const struct proto_denial_list lists[] = {denials_list(&old), denials_list(&all), denials_list(&restored)};
    assert_true(denials_take(&heard, &lists[0]) && denials_take(&heard, &lists[1]));
    assert_false(denials_take(&heard, &lists[0]) || denials_take(&heard, &lists[1]));
    assert_true(heard.count == 3 && has(&heard, 101) && has(&heard, 103));
    assert_true(denials_take(&heard, &lists[2]));
    assert_false(denials_take(&heard, &lists[1]));
    assert_true(heard.count == 1 && has(&heard, 104));
}

static void test_a_full_list_forgets_its_oldest(void **state)
{
    (void)state;
    static struct denials denials;
    for (uint64_t i = 1; i <= DENIALS_MAX + 1; i++) {
        denials_add(&denials, i, i);
    }
    assert_true(!has(&denials, 1) && has(&denials, 2) && has(&denials, DENIALS_MAX + 1));
}

static void test_a_torn_entry_is_ignored(void **state)
{
    (void)state;
    static struct denials denials;
    const uint8_t entries[2 * DENIAL_BYTES - 1] = {7, [8] = 1, [16] = 8, [24] = 2};
    assert_true(denials_take(&denials, &(struct proto_denial_list){1, 2, bytes_of(entries, sizeof(entries))}));
    assert_true(denials.count == 1 && has(&denials, 7));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_news_is_taken),
        cmocka_unit_test(test_a_full_list_forgets_its_oldest),
        cmocka_unit_test(test_a_torn_entry_is_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
