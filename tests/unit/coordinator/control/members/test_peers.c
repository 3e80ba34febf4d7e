/* Promises of the coordinators' clocks: a leader that is off hands on to one that stays; old and late reports move nobody. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/rng.h"
#include "coordinator/control/members/peers.h"

enum { TICK_MS = 50, ROUND_MS = 1000, PLAY_MS = 20000, SILENT = INT32_MAX };

struct scene {
    size_t count;
    int32_t ahead_ms[5]; /* of each clock, or SILENT */
    size_t guests;       /* the last ones */
    unsigned stall_ms;   /* every so often, all reports are 2 s late; 0: never */
};

/* Who leads after a while, if that one did. Others report once a second. */
static size_t next_leader(const struct scene *scene, size_t self)
{
    struct peers peers = {.count = scene->count};
    size_t position = self;
    for (int64_t ms = ROUND_MS; ms < PLAY_MS; ms += TICK_MS) {
        for (size_t i = 0; i < scene->count; i++) {
            const int64_t late_ms = i != self && scene->stall_ms != 0 && ms % scene->stall_ms == 0 ? 2000 : 0;
            const struct proto_peer_report report = {
                .wall_us = (uint64_t)(INT64_C(1800000000000) + ms + scene->ahead_ms[i] - late_ms) * 1000};
            peers.list[i].is_guest = i + scene->guests >= scene->count;
            if (i == self || (ms % ROUND_MS == 0 && scene->ahead_ms[i] != SILENT)) {
                peers_report(&peers, i, &report, (uint64_t)ms * 1000);
            }
        }
        if (peers_clock_is_off(&peers, self, true, (uint64_t)ms * 1000, &position)) {
            break;
        }
    }
    return position;
}

static void test_a_leader_that_is_off_hands_on_to_the_median(void **state)
{
    (void)state;
    assert_int_equal(next_leader(&(struct scene){.count = 3, .ahead_ms = {520, 0, 10}}, 0), 2);
    assert_int_equal(next_leader(&(struct scene){.count = 3, .ahead_ms = {-520, 0, 10}}, 0), 1);
    assert_int_equal(next_leader(&(struct scene){.count = 3, .ahead_ms = {490, 0, 0}}, 0), 0);
    assert_int_equal(next_leader(&(struct scene){.count = 3, .ahead_ms = {0, 0, 86400000}}, 0), 0);
}

static void test_it_takes_a_majority_of_the_voters(void **state)
{
    (void)state;
    assert_int_equal(next_leader(&(struct scene){.count = 2, .ahead_ms = {9000, 0}}, 0), 0);
    assert_int_equal(next_leader(&(struct scene){.count = 3, .ahead_ms = {9000, 0, SILENT}}, 0), 0);
    assert_int_equal(next_leader(&(struct scene){.count = 5, .ahead_ms = {0, 0, 900, 900, 900}, .guests = 2}, 0), 0);
}

static void test_late_reports_move_nobody(void **state)
{
    (void)state;
    assert_int_equal(next_leader(&(struct scene){.count = 3, .stall_ms = 2000}, 0), 0);
}

static void test_nobody_hands_back(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned round = 0; round < 500; round++) {
        struct scene scene = {.count = 2 + round % 4};
        for (size_t i = 0; i < scene.count; i++) {
            scene.ahead_ms[i] = i > 0 && rng_below(&rng, 8) == 0 ? SILENT : (int32_t)rng_below(&rng, 3000);
        }
        const size_t next = next_leader(&scene, 0);
        assert_int_not_equal(scene.ahead_ms[next], SILENT);
        assert_int_equal(next_leader(&scene, next), next);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_leader_that_is_off_hands_on_to_the_median),
        cmocka_unit_test(test_it_takes_a_majority_of_the_voters),
        cmocka_unit_test(test_late_reports_move_nobody),
        cmocka_unit_test(test_nobody_hands_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
