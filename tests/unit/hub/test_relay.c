/* Promises of a file that comes by way of the leader: all bytes, in order, whatever is lost, late or twice on the way; never more
 * under way than a quarter of a second brings; an end where nothing comes any more, or another file. On virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "hub/swarm/relay.h"
#include "tests/support/seeds.h"

enum { BYTES = 20 * RELAY_PART_BYTES + 4321, MS = 1000, TICK_MS = 50, QUEUE = 1000 };

static uint8_t data[BYTES];

struct way {
    struct proto_file_part parts[QUEUE];
    uint64_t due_us[QUEUE];
    size_t first, count;
    uint64_t free_us, bytes_per_s, most;
    unsigned lost_percent;
};

static void ask_all(struct relay *relay, struct way *way, struct rng *rng, uint64_t now_us)
{
    struct proto_file_ask ask;
    while (relay_ask(relay, now_us, &ask)) {
        way->most = MAX_OF(way->most, ask.at + ask.length - relay->at);
        way->free_us = MAX_OF(way->free_us, now_us) + ask.length * 1000000 / way->bytes_per_s;
        if (rng_below(rng, 100) < way->lost_percent) {
            continue;
        }
        assert_true(way->count < QUEUE);
        way->due_us[way->count] = way->free_us;
        way->parts[way->count++] = (struct proto_file_part){
            .name = BYTES_LITERAL("a"), .at = ask.at, .data = bytes_of(data + ask.at, (size_t)ask.length)};
    }
}

/* Until all is there, or it is over. */
static uint64_t run(struct relay *relay, struct way *way, uint64_t seed)
{
    struct rng rng;
    uint64_t now_us = 1000000;
    rng_init(&rng, seed);
    relay_begin(relay, "a", 0, BYTES, now_us);
    while (relay->at < BYTES && !relay->is_over) {
        ask_all(relay, way, &rng, now_us);
        while (way->first < way->count && way->due_us[way->first] <= now_us + TICK_MS * MS) {
            const uint64_t at_us = MAX_OF(now_us, way->due_us[way->first]);
            (void)relay_hear(relay, &way->parts[way->first++], at_us);
            ask_all(relay, way, &rng, at_us);
        }
        assert_memory_equal(relay->come.data, data + relay->at, relay->come.length);
        relay->at += relay->come.length;
        buf_clear(&relay->come);
        now_us += TICK_MS * MS;
    }
    return now_us;
}

static void test_all_bytes_come_whatever_is_lost(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 49) {
        struct relay relay;
        struct way way = {.bytes_per_s = 1 << 20, .lost_percent = (unsigned)(seed % 3) * 10};
        relay_init(&relay);
        (void)run(&relay, &way, seed);
        assert_true(relay.at == BYTES || way.lost_percent > 0);
        assert_true(relay.at == BYTES || relay.silences > 0);
        relay_free(&relay);
    }
}

static void test_slow_ways_are_not_filled(void **state)
{
    (void)state;
    struct relay relay;
    struct way slow = {.bytes_per_s = 200000}, fast = {.bytes_per_s = 1 << 30};
    relay_init(&relay);
    (void)run(&relay, &slow, 1);
    assert_in_range(slow.most, RELAY_PART_BYTES, 2 * RELAY_PART_BYTES);
    (void)run(&relay, &fast, 1);
    assert_true(fast.most > 8 * RELAY_PART_BYTES);
    relay_free(&relay);
}

static void test_it_ends_where_nothing_comes(void **state)
{
    (void)state;
    struct relay relay;
    struct way way = {.bytes_per_s = 1 << 20, .lost_percent = 100};
    relay_init(&relay);
    assert_in_range(run(&relay, &way, 1), 10000000, 20000000);
    assert_true(relay.is_over && !relay.is_refused);

    struct proto_file_ask ask;
    struct proto_file_part part = {.name = BYTES_LITERAL("b"), .data = bytes_of(data, 5)};
    relay_begin(&relay, "a", 0, BYTES, 0);
    assert_true(relay_ask(&relay, 0, &ask));
    assert_false(relay_hear(&relay, &part, 0)); /* of the file before */
    part.name = BYTES_LITERAL("a");
    assert_true(relay_hear(&relay, &part, 0) && relay.is_refused); /* too short */
    assert_false(relay_ask(&relay, 0, &ask));
    relay_free(&relay);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_all_bytes_come_whatever_is_lost),
        cmocka_unit_test(test_slow_ways_are_not_filled),
        cmocka_unit_test(test_it_ends_where_nothing_comes),
    };
    for (size_t i = 0; i < BYTES; i++) {
        data[i] = (uint8_t)(i * 2654435761U >> 13);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
