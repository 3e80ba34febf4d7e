/* A download's states: it ends whole whatever the connections do, and gives up where nothing helps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "hub/download.h"

static struct hub_head answer(unsigned code, uint64_t from, uint64_t total)
{
    return (struct hub_head){.code = code, .from = from, .total = total, .length = total};
}

/* Each connection brings `piece` bytes and breaks. Returns how many it took; 0: it failed. */
static unsigned break_every(uint64_t size, uint64_t piece, bool ranges)
{
    struct hub_download download;
    uint64_t wait_ms;
    hub_download_init(&download, size, 0);
    for (unsigned connections = 1; connections < 10000; connections++) {
        const bool part = ranges && download.have > 0;
        const struct hub_head head = answer(part ? 206 : 200, download.have, size);
        const enum hub_download_body body = hub_download_answer(&download, &head);
        assert_int_equal(body, part || connections == 1 ? HUB_BODY_APPEND : HUB_BODY_ANEW);
        const uint64_t came = MIN_OF(piece, size - download.have);
        assert_true(hub_download_take(&download, came));
        const enum status status = download.have == size ? STATUS_OK : STATUS_CLOSED;
        const enum hub_download_next next = hub_download_over(&download, status, &head, &wait_ms);
        if (next != HUB_DOWNLOAD_AGAIN)
            return next == HUB_DOWNLOAD_DONE ? connections : 0;
    }
    return 0;
}

static void broken_connections(void **state)
{
    (void)state;
    assert_int_equal(break_every(1000, 10, true), 100);
    assert_int_equal(break_every(1000, 1000, false), 1);
    assert_int_equal(break_every(1000, 999, false), 0); /* never gets further, and ends */
    assert_int_equal(break_every(0, 1, true), 1);
}

static void answers_that_do_not_fit(void **state)
{
    (void)state;
    struct hub_download download;
    uint64_t wait_ms;
    hub_download_init(&download, 100, 50);
    struct hub_head head = answer(206, 40, 100); /* other bytes than were asked for */
    assert_int_equal(hub_download_answer(&download, &head), HUB_BODY_USELESS);
    assert_int_equal(hub_download_over(&download, STATUS_CANCELLED, &head, &wait_ms), HUB_DOWNLOAD_AGAIN);
    assert_int_equal(download.have, 0);
    hub_download_init(&download, 100, 50);
    head = answer(416, HUB_SIZE_UNKNOWN, HUB_SIZE_UNKNOWN);
    assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms), HUB_DOWNLOAD_AGAIN);
    assert_int_equal(download.have, 0);
    hub_download_init(&download, 100, 101); /* more than the file has: another one's */
    assert_int_equal(download.have, 0);
    assert_true(hub_download_take(&download, 100));
    assert_false(hub_download_take(&download, 1));
}

static void when_to_give_up(void **state)
{
    (void)state;
    struct hub_download download;
    uint64_t wait_ms, before_ms = 0;
    struct hub_head head = answer(0, 0, 0);
    unsigned tries = 1;
    hub_download_init(&download, 100, 50);
    while (hub_download_over(&download, STATUS_UNREACHABLE, &head, &wait_ms) == HUB_DOWNLOAD_AGAIN) {
        assert_true(wait_ms > before_ms);
        before_ms = wait_ms;
        tries++;
    }
    assert_int_equal(tries, 5);
    hub_download_init(&download, 100, 50);
    assert_int_equal(hub_download_over(&download, STATUS_CANCELLED, &head, &wait_ms), HUB_DOWNLOAD_FAILED);
    head.code = 404;
    hub_download_init(&download, 100, 50);
    assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms), HUB_DOWNLOAD_FAILED);
    head.code = 429;
    head.wait_s = 30;
    hub_download_init(&download, 100, 50);
    assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms), HUB_DOWNLOAD_AGAIN);
    assert_int_equal(wait_ms, 30000);
    head.wait_s = 300;
    assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms), HUB_DOWNLOAD_AGAIN);
    assert_true(hub_download_patience(STATUS_OK, &(struct hub_head){.code = 503, .wait_s = 12}, 0, &wait_ms));
    assert_int_equal(wait_ms, 12000);
    head.wait_s = 3000;
    assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms), HUB_DOWNLOAD_FAILED);
}

static void a_size_that_nobody_says(void **state)
{
    (void)state;
    struct hub_download download;
    uint64_t wait_ms;
    const struct hub_head head = {.code = 200, .length = HUB_SIZE_UNKNOWN, .from = HUB_SIZE_UNKNOWN};
    hub_download_init(&download, HUB_SIZE_UNKNOWN, 70);
    assert_int_equal(download.have, 0);
    assert_int_equal(hub_download_answer(&download, &head), HUB_BODY_APPEND);
    assert_true(hub_download_take(&download, 10));
    assert_int_equal(hub_download_over(&download, STATUS_CLOSED, &head, &wait_ms), HUB_DOWNLOAD_AGAIN);
    assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms), HUB_DOWNLOAD_DONE);
}

static void large_files_come_in_bounded_ranges(void **state)
{
    (void)state;
    struct hub_download download;
    uint64_t wait_ms;
    const uint64_t size = 2 * HUB_RANGE_BYTES_MAX + 5, ends[] = {HUB_RANGE_BYTES_MAX, 2 * HUB_RANGE_BYTES_MAX, size};
    hub_download_init(&download, size, 0);
    for (size_t i = 0; i < COUNT_OF(ends); i++) {
        const struct hub_head head = answer(206, download.have, size);
        assert_int_equal(hub_download_until(&download), ends[i]);
        assert_int_equal(hub_download_answer(&download, &head), HUB_BODY_APPEND);
        assert_true(hub_download_take(&download, ends[i] - download.have));
        assert_int_equal(hub_download_over(&download, STATUS_OK, &head, &wait_ms),
                         ends[i] == size ? HUB_DOWNLOAD_DONE : HUB_DOWNLOAD_AGAIN);
        assert_int_equal(wait_ms, 0);
    }
    const struct hub_head refusal = {.code = 400};
    hub_download_init(&download, 100, 50);
    assert_int_equal(hub_download_until(&download), 0);
    assert_int_equal(hub_download_over(&download, STATUS_OK, &refusal, &wait_ms), HUB_DOWNLOAD_AGAIN);
    assert_int_equal(hub_download_until(&download), 100);
    assert_int_equal(hub_download_over(&download, STATUS_OK, &refusal, &wait_ms), HUB_DOWNLOAD_FAILED);
}

/* Until it is found to trickle, or for an hour. */
static unsigned seconds_at(struct hub_pace *pace, uint64_t *now_s, uint64_t bytes_per_s)
{
    unsigned seconds = 0;
    while (seconds < 3600 && !hub_pace_trickles(pace, bytes_per_s, ++*now_s * 1000000))
        seconds++;
    return seconds;
}

static void a_trickle_reconnects_and_a_slow_link_finishes(void **state)
{
    (void)state;
    struct hub_pace pace = {0};
    uint64_t now_s = 0;
    assert_int_equal(seconds_at(&pace, &now_s, 10000000), 3600);
    assert_int_equal(seconds_at(&pace, &now_s, 1000000), 3600);
    assert_in_range(seconds_at(&pace, &now_s, 50000), 9, 20);
    assert_int_equal(seconds_at(&pace, &now_s, 50000), 3600);
    assert_in_range(seconds_at(&pace, &now_s, 200), 19, 40);
    assert_in_range(seconds_at(&pace, &now_s, 200), 39, 40);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(broken_connections),      cmocka_unit_test(answers_that_do_not_fit),
        cmocka_unit_test(when_to_give_up),         cmocka_unit_test(a_trickle_reconnects_and_a_slow_link_finishes),
        cmocka_unit_test(a_size_that_nobody_says), cmocka_unit_test(large_files_come_in_bounded_ranges)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
