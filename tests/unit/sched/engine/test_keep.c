/* Streams that are kept for another router: what was told and what wasn't, how far they go ahead, and who makes room. */
#include "sched/engine/keep.h"
#include "tests/unit/sched/support.h"

static const uint8_t one[KEEP_NAME_BYTES] = {1}, two[KEEP_NAME_BYTES] = {2};

static const struct keep_stream *find(const struct keep *keep, const uint8_t *name)
{
    return keep_find(keep, bytes_of(name, KEEP_NAME_BYTES));
}

static void a_stream_goes_ahead_for_a_while_when_its_router_is_gone(void **state)
{
    (void)state;
    struct keep keep;
    keep_init(&keep, KEEP_BYTES_MAX);
    keep_begin(&keep, one, 0, 7, BYTES_LITERAL("submit"), 3);
    assert_true(keep_token(&keep, 7, 100, true));
    keep_cached(&keep, 7, 16); /* it began elsewhere: the prompt was paid for there */
    assert_true(keep_leave(&keep, 7, 1000));
    for (uint32_t i = 1; i < KEEP_AHEAD_TOKENS; i++) {
        assert_true(keep_token(&keep, 7, 100 + i, false));
    }
    assert_false(keep_token(&keep, 7, 100 + KEEP_AHEAD_TOKENS, false));
    keep_end(&keep, 7, 2000);
    const struct keep_stream *stream = find(&keep, one);
    assert_non_null(stream);
    assert_int_equal(stream->handle, 0);
    assert_int_equal(stream->told, 4);
    assert_int_equal(stream->cached_told, 0);
    assert_int_equal(stream->count, 1 + KEEP_AHEAD_TOKENS);
    for (uint32_t i = 0; i < stream->count; i++) {
        assert_int_equal(stream->ids[i], 100 + i);
    }
    assert_memory_equal(stream->submit, "submit", 6);
    keep_pass(&keep, 1000 + KEEP_LEFT_US - 1);
    assert_non_null(find(&keep, one));
    keep_pass(&keep, 1000 + KEEP_LEFT_US);
    assert_null(find(&keep, one));
    assert_int_equal(keep.bytes, 0);
    keep_free(&keep);
}

static void what_is_not_kept_needs_a_router(void **state)
{
    (void)state;
    struct keep keep;
    keep_init(&keep, KEEP_BYTES_MAX);
    assert_true(keep_token(&keep, 7, 1, true));
    assert_false(keep_token(&keep, 7, 1, false));
    assert_false(keep_leave(&keep, 7, 1000));
    keep_end(&keep, 7, 1000);
    keep_free(&keep);
}

static void the_newest_attempt_takes_the_place_of_the_one_before(void **state)
{
    (void)state;
    struct keep keep;
    keep_init(&keep, KEEP_BYTES_MAX);
    keep_begin(&keep, one, 0, 7, BYTES_LITERAL("first"), 0);
    assert_true(keep_token(&keep, 7, 100, true));
    keep_cached(&keep, 7, 16);
    assert_int_equal(find(&keep, one)->cached_told, 17);
    keep_begin(&keep, one, 0, 8, BYTES_LITERAL("second"), 1);
    keep_end(&keep, 7, 1000); /* late */
    assert_int_equal(find(&keep, one)->handle, 8);
    assert_int_equal(find(&keep, one)->told, 1);
    assert_true(list_empty(&keep.left));
    keep_free(&keep);
}

static void whoever_was_left_first_makes_room_and_nobody_who_is_led(void **state)
{
    (void)state;
    struct keep keep;
    static const uint8_t submit[1000], names[4][KEEP_NAME_BYTES] = {{1}, {2}, {3}, {4}};
    const size_t each = sizeof(struct keep_stream) + sizeof(submit);
    keep_init(&keep, 2 * each);
    keep_begin(&keep, names[0], 0, 1, bytes_of(submit, sizeof(submit)), 0);
    keep_begin(&keep, names[1], 0, 2, bytes_of(submit, sizeof(submit)), 0);
    keep_end(&keep, 2, 10);
    keep_begin(&keep, names[2], 0, 3, bytes_of(submit, sizeof(submit)), 0);
    assert_non_null(find(&keep, names[0]));
    assert_null(find(&keep, names[1]));
    keep_begin(&keep, names[3], 0, 4, bytes_of(submit, sizeof(submit)), 0);
    assert_null(find(&keep, names[3]));
    keep_end(&keep, 3, 20);
    keep_end(&keep, 1, 30);
    keep_begin(&keep, names[3], 0, 4, bytes_of(submit, sizeof(submit)), 0);
    assert_null(find(&keep, names[2]));
    assert_non_null(find(&keep, names[0]));
    assert_true(keep.bytes <= keep.bytes_max);
    assert_null(find(&keep, two));
    keep_free(&keep);
}

static size_t count_kept(const struct keep *keep, uint8_t tenant)
{
    size_t count = 0;
    for (uint8_t i = 0; i < 100; i++) {
        count += find(keep, (const uint8_t[KEEP_NAME_BYTES]){tenant, i}) != NULL;
    }
    return count;
}

static void begin_many(struct keep *keep, uint8_t tenant, uint8_t count, struct bytes submit, bool do_end)
{
    for (uint8_t i = 0; i < count; i++) {
        const uint64_t handle = 1000U * tenant + i;
        keep_begin(keep, (const uint8_t[KEEP_NAME_BYTES]){tenant, i}, tenant, handle, submit, 0);
        if (do_end) {
            keep_end(keep, handle, 10);
        }
        assert_true(keep->bytes <= keep->bytes_max);
    }
}

static void each_tenant_gets_its_share_of_the_room(void **state)
{
    (void)state;
    static const uint8_t submit[1000];
    const struct bytes large = bytes_of(submit, sizeof(submit));
    for (int do_end = 0; do_end <= 1; do_end++) {
        struct keep keep;
        keep_init(&keep, 12 * (sizeof(struct keep_stream) + sizeof(submit)));
        begin_many(&keep, 1, 50, large, do_end);
        assert_int_equal(count_kept(&keep, 1), 12); /* nobody else needs any */
        begin_many(&keep, 2, 2, BYTES_LITERAL("small"), true);
        begin_many(&keep, 1, 100, large, do_end);
        assert_int_equal(count_kept(&keep, 2), 2);
        begin_many(&keep, 3, 50, large, do_end);
        assert_int_equal(count_kept(&keep, 1) + count_kept(&keep, 3), 11);
        assert_in_range(count_kept(&keep, 3), 5, 6);
        assert_int_equal(count_kept(&keep, 2), 2);
        keep_free(&keep);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_goes_ahead_for_a_while_when_its_router_is_gone),
        cmocka_unit_test(what_is_not_kept_needs_a_router),
        cmocka_unit_test(the_newest_attempt_takes_the_place_of_the_one_before),
        cmocka_unit_test(whoever_was_left_first_makes_room_and_nobody_who_is_led),
        cmocka_unit_test(each_tenant_gets_its_share_of_the_room),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
