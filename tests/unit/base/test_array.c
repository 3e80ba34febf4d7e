/* Tests of base/array: growth, the maximum, and the comparators. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/array.h"

static void an_array_keeps_its_items_up_to_its_maximum(void **state)
{
    (void)state;
    ARRAY(uint64_t) numbers = {0};
    for (uint64_t *item; (item = ARRAY_ADD(&numbers, 1000)) != NULL;)
        *item += numbers.count;
    assert_int_equal(numbers.count, 1000);
    assert_int_equal(numbers.capacity, 1000);
    for (size_t i = 0; i < numbers.count; i++)
        assert_int_equal(numbers.items[i], i + 1);
    numbers.count = 3;
    assert_int_equal(*ARRAY_PUSH(&numbers), 0);
    ARRAY_FREE(&numbers);
    assert_null(ARRAY_ADD(&numbers, 0));
}

static void room_doubles_within_the_type_of_its_capacity(void **state)
{
    (void)state;
    uint32_t *items = NULL;
    uint8_t capacity = 0;
    const unsigned steps[][2] = {{1, 4}, {4, 4}, {5, 8}, {100, 100}, {101, 200}, {201, 255}};
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        ARRAY_RESERVE(items, capacity, steps[i][0]);
        assert_int_equal(capacity, steps[i][1]);
    }
    mem_free(items);
}

static void numbers_compare_over_their_whole_range(void **state)
{
    (void)state;
    assert_true(array_compare_u32(&(uint32_t){0}, &(uint32_t){UINT32_MAX}) < 0);
    assert_true(array_compare_u64(&(uint64_t){1ULL << 63}, &(uint64_t){0}) > 0);
    assert_true(array_compare_double(&(double){0.25}, &(double){0.5}) < 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_array_keeps_its_items_up_to_its_maximum),
        cmocka_unit_test(room_doubles_within_the_type_of_its_capacity),
        cmocka_unit_test(numbers_compare_over_their_whole_range),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
