/* Which requests a period has, from the pages of several routers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/check.h"
#include "traffic/period.h"

enum { SECOND_US = 1000000, NOW_US = 100 * SECOND_US };

/* One request, which takes no time. The frame is overwritten afterwards, as a channel's is. */
static void take(struct period *period, struct period_source *source, uint64_t came_s, uint64_t setup, uint64_t before)
{
    struct proto_shape shape = {.came_us = came_s * SECOND_US, .setup = setup, .tenant = BYTES_LITERAL("shop")};
    const struct proto_shapes page = {.shapes = &shape, .shapes_count = 1, .before = before, .now_us = NOW_US};
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, PROTO_SHAPES, &page, NULL), STATUS_OK);
    assert_int_equal(period_take(period, source, buf_bytes(&frame), NULL), STATUS_OK);
    memset(frame.data, 0, frame.length);
    buf_free(&frame);
}

static void assert_period(struct period *period, uint64_t since_s, size_t count)
{
    period_end(period, (uint64_t)10 * NOW_US);
    assert_int_equal(period->since_us, since_s * SECOND_US);
    assert_int_equal(period->until_us, NOW_US);
    assert_int_equal(period->served.count, count);
    for (size_t i = 0; i < count; i++) {
        assert_true(bytes_is(period->served.items[i].tenant, "shop"));
        assert_true(i == 0 || period->served.items[i - 1].came_us < period->served.items[i].came_us);
    }
    period_free(period);
}

static void a_page_counts_once_and_the_shortest_record_decides(void **state)
{
    struct period period;
    struct period_source whole = {.room_bytes = 1000};
    struct period_source cut = {.room_bytes = 1};
    (void)state;
    period_begin(&period, NULL, NULL);
    take(&period, &whole, 90, 0, 7);
    take(&period, &whole, 90, 0, 7);
    assert_false(whole.is_done);
    take(&period, &whole, 20, 0, 0);
    take(&period, &cut, 50, 0, 3);
    assert_true(whole.is_done && cut.is_done);
    assert_period(&period, 50, 2);
}

static void it_begins_after_the_last_change_or_at_the_callers_limit(void **state)
{
    (void)state;
    for (uint64_t length_s = 0; length_s <= 15; length_s += 15) {
        struct period period;
        struct period_source source = {.room_bytes = 1000};
        period_begin(&period, NULL, NULL);
        period.setup = 2;
        period.length_us = length_s * SECOND_US;
        take(&period, &source, 90, 2, 9);
        take(&period, &source, 80, 2, 8);
        take(&period, &source, 70, 1, 7);
        assert_true(source.is_done);
        assert_period(&period, length_s > 0 ? 85 : 70, length_s > 0 ? 1 : 3);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_page_counts_once_and_the_shortest_record_decides),
        cmocka_unit_test(it_begins_after_the_last_change_or_at_the_callers_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
