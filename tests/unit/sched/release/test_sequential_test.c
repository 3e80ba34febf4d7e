/* The sequential test, on simulated traffic: 10 requests a second, a tenth of them to the candidate, a look every 10 s. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "sched/release/sequential_test.h"

enum { SHARE = SEQUENTIAL_SHARE_ALL / 10, LOOK_S = 10, PER_LOOK = 100, LOOKS = 360 };

struct scenario {
    const char *name;
    unsigned runs;
    double rate, times; /* of bad answers; on the candidate the first signal has so many times that */
    unsigned signals;   /* that have this rate */
    bool has_outage;    /* both sides have ten times the errors for six minutes */
    double shed;        /* this part of the others' requests is never counted */
    bool goes_on;       /* after GOOD, as for an alias */
};

struct outcome {
    double worse, good; /* shares of the runs */
    double median_s;    /* until a result */
};

static uint64_t binomial(struct rng *rng, uint64_t count, double chance)
{
    uint64_t hits = 0;
    double at = 0;
    while (chance > 0 && (at += 1 + floor(log(1 - rng_unit(rng)) / log1p(-fmin(chance, 1 - 1e-12)))) <= (double)count) {
        hits++;
    }
    return hits;
}

static void pass_look(struct sequential_test *test, struct rng *rng, const struct scenario *scenario, unsigned look)
{
    const uint64_t drawn = binomial(rng, PER_LOOK, 0.1);
    const uint64_t requests[SIDE_COUNT] = {(uint64_t)((double)(PER_LOOK - drawn) * (1 - scenario->shed)), drawn};
    for (enum sequential_side side = 0; side < SIDE_COUNT; side++) {
        sequential_count_requests(test, side, requests[side]);
        for (enum quality_signal signal = 0; signal < scenario->signals; signal++) {
            double rate = scenario->rate;
            rate *= signal == 0 && side == SIDE_CANDIDATE ? scenario->times : 1;
            rate *= signal == 0 && scenario->has_outage && look >= 12 && look < 48 ? 10 : 1;
            const uint64_t events = binomial(rng, requests[side], rate);
            if (events > 0) {
                sequential_count_events(test, side, SHARE, signal, events);
            }
        }
    }
}

static struct outcome simulate(struct scenario scenario)
{
    struct rng rng;
    struct outcome outcome = {0};
    unsigned ended[LOOKS + 1] = {0};
    rng_init(&rng, 1);
    for (unsigned run = 0; run < scenario.runs; run++) {
        struct sequential_test test = {0};
        enum sequential_result result = SEQUENTIAL_UNDECIDED;
        unsigned look = 0;
        while (look < LOOKS && result != SEQUENTIAL_WORSE && (result != SEQUENTIAL_GOOD || scenario.goes_on)) {
            pass_look(&test, &rng, &scenario, look++);
            result = sequential_judge(&test).result;
        }
        outcome.worse += result == SEQUENTIAL_WORSE ? 1.0 / scenario.runs : 0;
        outcome.good += result == SEQUENTIAL_GOOD ? 1.0 / scenario.runs : 0;
        ended[look]++;
    }
    for (unsigned look = 0, runs = 0; 2 * runs < scenario.runs; runs += ended[look++]) {
        outcome.median_s = look * LOOK_S;
    }
    print_message("%-36s worse %5.1f %%, good %5.1f %%, median %4.1f min\n", scenario.name, 100 * outcome.worse,
                  100 * outcome.good, outcome.median_s / 60);
    return outcome;
}

static void equal_versions_are_seldom_rolled_back(void **state)
{
    (void)state;
    const struct scenario scenarios[] = {
        {"equal, 0.1 % bad", 1000, 0.001, 1, .signals = 1},
        {"equal, 1 % bad", 1000, 0.01, 1, .signals = 1},
        {"equal, 5 % bad", 1000, 0.05, 1, .signals = 1},
        {"equal, shared outage", 1000, 0.01, 1, .signals = 1, .has_outage = true},
        {"equal, 5 % of every signal, outage", 1000, 0.05, 1, .signals = SIGNAL_COUNT, .has_outage = true},
        {"equal, the others shed half", 200, 0.05, 1, .signals = 1, .shed = 0.5, .goes_on = true},
    };
    for (size_t i = 0; i < COUNT_OF(scenarios); i++) {
        const struct outcome outcome = simulate(scenarios[i]);
        assert_true(outcome.worse <= (scenarios[i].shed > 0 ? 0.03 : 0.01));
        assert_true(outcome.good >= 0.9 || scenarios[i].shed > 0);
    }
}

static void worse_versions_are_found_soon(void **state)
{
    (void)state;
    const struct outcome five = simulate((struct scenario){"1 % -> 5 %", 1000, 0.01, 5, .signals = 1});
    assert_true(five.worse >= 0.99 && five.median_s <= 240);
    assert_true(simulate((struct scenario){"1 % -> all", 200, 0.01, 100, .signals = 1}).median_s <= LOOK_S);
    assert_true(simulate((struct scenario){"1 % -> 2 %", 400, 0.01, 2, .signals = 1}).good <= 0.05);
}

static void it_says_how_much_traffic_is_missing(void **state)
{
    (void)state;
    struct sequential_test test = {0};
    assert_in_range(sequential_missing(&test, SHARE), 4070, 4080);
    sequential_count_requests(&test, SIDE_CANDIDATE, 407);
    assert_int_equal(sequential_judge(&test).result, SEQUENTIAL_UNDECIDED);
    assert_in_range(sequential_missing(&test, SHARE), 1, 10);
    sequential_count_requests(&test, SIDE_CANDIDATE, 1);
    assert_int_equal(sequential_judge(&test).result, SEQUENTIAL_GOOD);
    assert_int_equal(sequential_missing(&test, SHARE), 0);

    test = (struct sequential_test){0}; /* a common signal: the estimate is what equal sides then take */
    for (uint64_t requests = 0, expected = 0;; requests += 100) {
        for (enum sequential_side side = 0; side < SIDE_COUNT; side++) {
            sequential_count_requests(&test, side, side == SIDE_CANDIDATE ? 10 : 90);
            sequential_count_events(&test, side, SHARE, SIGNAL_LENGTH, side == SIDE_CANDIDATE ? 1 : 9);
        }
        expected = requests == 0 ? sequential_missing(&test, SHARE) : expected;
        if (sequential_judge(&test).result == SEQUENTIAL_GOOD) {
            assert_in_range(requests, expected, expected + 100);
            break;
        }
    }
}

static void a_finding_names_its_signal_and_counts(void **state)
{
    (void)state;
    struct sequential_test test = {0};
    char text[128];
    sequential_count_requests(&test, SIDE_OTHERS, 470);
    sequential_count_requests(&test, SIDE_CANDIDATE, 52);
    sequential_count_events(&test, SIDE_OTHERS, SHARE, SIGNAL_EMPTY, 3);
    sequential_count_events(&test, SIDE_CANDIDATE, SHARE, SIGNAL_EMPTY, 14);
    sequential_count_events(&test, SIDE_OTHERS, SHARE, SIGNAL_LENGTH, 100);
    const struct sequential_finding finding = sequential_judge(&test);
    assert_int_equal(finding.result, SEQUENTIAL_WORSE);
    sequential_describe(&finding, text, sizeof(text));
    assert_string_equal(text, "empty answers: 14 of 52 (26.9 %), against 3 of 470 (0.6 %)");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_versions_are_seldom_rolled_back),
        cmocka_unit_test(worse_versions_are_found_soon),
        cmocka_unit_test(it_says_how_much_traffic_is_missing),
        cmocka_unit_test(a_finding_names_its_signal_and_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
