/* What keeps coordinators right is taken out, one thing after the other, and the simulation must show it: by the random
 * histories of test_coordinators, or by a schedule. docs/internals/testing.md says what neither shows, and why.
 *
 * SHOAL_MEASURE=A3 looks at one, and tells why its schedule fails. SHOAL_SEEDS=n searches n random histories for each and says
 * how many it took. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/consensus/safe.h"
#include "tests/sim/play.h"

enum { HISTORIES_MAX = 1000 }; /* several times as many as it takes */

static const struct measure {
    const char *name;
    struct world_without without;
    schedule faults; /* NULL: random ones */
    unsigned cover;  /* a safe_measure that stands behind it, and has to go too */
    bool is_rare;    /* searched for only with SHOAL_SEEDS */
} measures[] = {
    {"A1: the first entries carry the barrier",
     {.safe = SAFE_A1},
     schedule_first_words_to_a_stale_tail,
     .cover = SAFE_A3},
    {"A2: results wait for the barrier", {.safe = SAFE_A2}, .faults = schedule_old_entry_is_counted},
    {"A3: followers report what matches", .without = {.safe = SAFE_A3}},
    {"B: no candidate with a busy disk", {.safe = SAFE_B}, .faults = schedule_timeout_during_a_write},
    {"C: a failed disk is the end", {.safe = SAFE_C, .errors = true}, .faults = schedule_all_disks_fail},
    {"D: pre-vote, staggered timeouts", {.safe = SAFE_D}, .faults = schedule_lonely_follower_returns},
    {"E: no second vote", {.safe = SAFE_E}, .faults = schedule_two_transfers_at_once},
    {"F: one batch commits after the other", {.safe = SAFE_F}, .faults = schedule_steady_load},
    {"G: truncated configurations", {.safe = SAFE_G}, .faults = schedule_change_is_truncated},
    {"H: no truncation under an old append", {.safe = SAFE_H}, .is_rare = true},
    {"I: entries before the log", {.safe = SAFE_I}, .faults = schedule_entries_before_the_log},
    {"J: refused pre-votes tell the term", {.safe = SAFE_J}, .faults = schedule_longest_log_in_lowest_term},
    {"K: stale tails name the commit index", {.safe = SAFE_K}, .faults = schedule_long_stale_tail},
    {"L: lost snapshots are sent again", {.safe = SAFE_L}, .is_rare = true},
    {"M: a stale entry at a snapshot's end", {.safe = SAFE_M}, .is_rare = true},
    {"disks sync", .without = {.sync = true}},
    {"messages wait for term and vote", {.hard_state = true}, .faults = schedule_voter_loses_power},
    {"the log takes a command once", .without = {.once = true}},
    {"reads wait for a barrier", .without = {.reads_barrier = true}},
    {"whoever has an empty log asks first", .without = {.founding = true}},
};

/* The first history that shows it; 0: none up to `last`. */
static uint64_t search(const struct measure *measure, uint64_t last)
{
    for (uint64_t seed = 1; seed <= last; seed++) {
        if (!play_without(seed, seed % 4 == 0 ? 5 : 3, &measure->without)) {
            return seed;
        }
    }
    return 0;
}

static bool is_wanted(const struct measure *measure)
{
    const char *wanted = getenv("SHOAL_MEASURE");
    return wanted == NULL || strncmp(measure->name, wanted, strlen(wanted)) == 0;
}

/* The cluster bears each schedule as it is, and not without the measure. Of two that cover each other, either is enough. */
static void test_schedules_miss_what_is_taken_out(void **state)
{
    (void)state;
    const struct world_without nothing = {0};
    for (size_t i = 0; i < COUNT_OF(measures); i++) {
        const struct measure *measure = &measures[i];
        struct world_without both = measure->without;
        if (measure->faults == NULL || !is_wanted(measure)) {
            continue;
        }
        print_message("%s\n", measure->name);
        assert_int_equal(play_schedule(measure->faults, &nothing, false), PLAY_WELL);
        if (measure->cover != 0) {
            const struct world_without cover = {.safe = measure->cover};
            assert_int_equal(play_schedule(measure->faults, &cover, false), PLAY_WELL);
            assert_int_equal(play_schedule(measure->faults, &measure->without, false), PLAY_WELL);
            both.safe |= measure->cover;
        }
        assert_int_equal(play_schedule(measure->faults, &both, getenv("SHOAL_MEASURE") == NULL), PLAY_WRONG);
    }
}

static void test_histories_miss_what_is_taken_out(void **state)
{
    (void)state;
    const char *seeds = getenv("SHOAL_SEEDS");
    for (size_t i = 0; i < COUNT_OF(measures); i++) {
        const struct measure *measure = &measures[i];
        if (!is_wanted(measure) || (seeds == NULL && (measure->faults != NULL || measure->is_rare))) {
            continue;
        }
        const uint64_t found = search(measure, seeds != NULL ? strtoull(seeds, NULL, 10) : HISTORIES_MAX);
        print_message("%-40s %llu\n", measure->name, (unsigned long long)found);
        assert_true(found != 0 || seeds != NULL);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_schedules_miss_what_is_taken_out),
        cmocka_unit_test(test_histories_miss_what_is_taken_out),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
