/* The speed test, on simulated replicas that batch continuously. The old one has up to ten times the load of the new one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "base/check.h"
#include "base/rng.h"
#include "sched/release/speed_test.h"

enum { SLOTS = 64, REQUESTS = 4000, CLEAN_REQUESTS = 408, RUNS = 100 };

#define COST_MAX 1.2
#define QUIET    1.1
#define NOISY    1.5

static const double prices_s[RATING_TERMS] = {0.02, 1e-4, 4e-9, 1e-4, 1e-7};

struct replica {
    double times[RATING_TERMS]; /* its prices, over those above */
    double rate, next_s, now_s;
    uint64_t prompt_most;
    double computes, writes; /* the tokens of its requests, over those of the old version's */
    uint64_t requests;
    double prompts_s;
    struct speed_tokens tokens;
    struct {
        uint64_t position, left;
    } streams[SLOTS];
    struct rating_work work;
    double seconds;
    struct speed_watch watch;
};

static double between(struct rng *rng, double least, double most)
{
    return least + rng_unit(rng) * (most - least);
}

static struct rating_work plan_step(struct replica *replica, struct rng *rng)
{
    struct rating_work step = {{0}};
    for (size_t i = 0; i < SLOTS; i++) {
        if (replica->streams[i].left > 0) {
            rating_count(&step, RATING_DECODE_TOKENS, replica->streams[i].position++, 1);
            replica->streams[i].left--;
            step.of[RATING_STEPS] = 1;
        } else if (replica->next_s <= replica->now_s) {
            replica->streams[i].position = (uint64_t)between(rng, 20, (double)replica->prompt_most);
            replica->streams[i].left = (uint64_t)(replica->writes * exp(between(rng, log(20), log(500))));
            const uint64_t computed = (uint64_t)(replica->computes * (double)replica->streams[i].position);
            speed_tokens_add(&replica->tokens, replica->requests++, 1, computed, replica->streams[i].left);
            replica->next_s -= log(1 - rng_unit(rng)) / replica->rate;
            rating_count(&step, RATING_PREFILL_TOKENS, 0, computed);
            step.of[RATING_STEPS] = 1;
        }
    }
    return step;
}

/* Each second is faster or slower by a factor of up to `spread`, and one step in 500 stalls. */
static void run_until(struct replica *replica, struct rng *rng, double spread, double until_s)
{
    const double noise = pow(spread, between(rng, -1, 1));
    while (replica->now_s < until_s) {
        const struct rating_work step = plan_step(replica, rng);
        double seconds = step.of[RATING_STEPS] > 0 && rng_unit(rng) < 0.002 ? 0.3 : 0;
        for (size_t term = 0; term < RATING_TERMS; term++) {
            seconds += step.of[term] * prices_s[term] * replica->times[term] * noise;
        }
        replica->prompts_s += step.of[RATING_PREFILL_TOKENS] * prices_s[RATING_PREFILL_TOKENS] * noise;
        rating_add(&replica->work, &step);
        replica->seconds += seconds;
        replica->now_s = seconds > 0 ? replica->now_s + seconds : replica->next_s;
    }
    speed_watch_see(&replica->watch, &replica->work, replica->seconds);
}

struct outcome {
    unsigned results[3]; /* for each sequential_result */
    unsigned covered;    /* runs whose interval has the true cost */
    double token_logs;   /* the sum of the logarithms of a token's cost */
};

enum cause { BY_SPEED, BY_CACHE, BY_LENGTH };

/* Prompts or answers grow by as much as makes a request so many times as dear, at the old version's load. */
static void make_dearer(struct replica sides[SIDE_COUNT], struct rng *rng, enum cause cause, double times)
{
    struct replica trial = sides[SIDE_OTHERS];
    run_until(&trial, rng, 1, 1000);
    const double prompts = trial.prompts_s / trial.seconds;
    sides[SIDE_CANDIDATE].computes += cause == BY_CACHE ? (times - 1) / prompts : 0;
    sides[SIDE_CANDIDATE].writes += cause == BY_LENGTH ? (times - 1) / (1 - prompts) : 0;
}

/* Equal hosts differ by up to 3 %. */
static void roll_out(uint64_t seed, enum cause cause, double times, double gpus, double spread, struct outcome *out)
{
    struct rng rng;
    rng_init(&rng, seed);
    const uint64_t prompt_most = (uint64_t)exp(between(&rng, log(200), log(8000)));
    const double rate = between(&rng, 0.2, 0.8) / (0.08 + 6e-5 * (double)prompt_most);
    struct replica sides[SIDE_COUNT] = {
        [SIDE_OTHERS] = {.rate = rate, .prompt_most = prompt_most, .computes = 1, .writes = 1},
        [SIDE_CANDIDATE] = {
            .rate = rate * between(&rng, 0.11, 1), .prompt_most = prompt_most, .computes = 1, .writes = 1}};
    const double host = between(&rng, 0.97, 1.03);
    for (size_t term = 0; term < RATING_TERMS; term++) {
        sides[SIDE_OTHERS].times[term] = 1;
        sides[SIDE_CANDIDATE].times[term] = (cause == BY_SPEED ? times : 1) * host;
    }
    make_dearer(sides, &rng, cause, times);
    enum sequential_result result = SEQUENTIAL_UNDECIDED;
    struct speed_finding finding = {0};
    for (unsigned look = 1; sides[0].requests + sides[1].requests < REQUESTS && result == SEQUENTIAL_UNDECIDED;
         look++) {
        struct speed_sums sums[SIDE_COUNT];
        struct speed_tokens tokens[SIDE_COUNT];
        for (size_t side = 0; side < SIDE_COUNT; side++) {
            run_until(&sides[side], &rng, spread, look);
            sums[side] = sides[side].watch.sums;
            tokens[side] = sides[side].tokens;
        }
        finding = speed_test_find(sums, tokens, gpus);
        result = speed_test_judge(&finding, COST_MAX);
        if (result == SEQUENTIAL_GOOD && sides[SIDE_CANDIDATE].requests < CLEAN_REQUESTS) {
            result = SEQUENTIAL_UNDECIDED; /* the step goes on for its other gates */
        }
    }
    out->results[result]++;
    out->token_logs += finding.token > 0 ? log(finding.token) : 0;
    out->covered += finding.low <= times * gpus && times * gpus <= finding.high;
}

static struct outcome roll_out_many(enum cause cause, double times, double gpus, double spread)
{
    struct outcome outcome = {.covered = 0};
    for (uint64_t seed = 1; seed <= RUNS; seed++) {
        roll_out(seed, cause, times, gpus, spread, &outcome);
    }
    print_message("%g times as long on %g times the GPUs: %u rolled back, %u passed, %u intervals have the truth\n",
                  times, gpus, outcome.results[SEQUENTIAL_WORSE], outcome.results[SEQUENTIAL_GOOD], outcome.covered);
    assert_true(outcome.covered >= 95);
    return outcome;
}

static void a_dearer_version_is_rolled_back(void **state)
{
    (void)state;
    assert_true(roll_out_many(BY_SPEED, 1.4, 1, QUIET).results[SEQUENTIAL_WORSE] >= 95);
}

static void so_is_one_that_computes_or_writes_more(void **state)
{
    (void)state;
    assert_true(roll_out_many(BY_CACHE, 1.4, 1, QUIET).results[SEQUENTIAL_WORSE] >= 95);
    assert_true(roll_out_many(BY_LENGTH, 1.4, 1, QUIET).results[SEQUENTIAL_WORSE] >= 95);
}

static void an_equal_version_passes(void **state)
{
    (void)state;
    assert_true(roll_out_many(BY_SPEED, 1, 1, QUIET).results[SEQUENTIAL_GOOD] >= 99);
}

static void a_faster_version_on_twice_the_gpus_may_be_dearer(void **state)
{
    (void)state;
    assert_true(roll_out_many(BY_SPEED, 0.7, 2, QUIET).results[SEQUENTIAL_WORSE] >= 95);
}

static void noisy_hosts_seldom_change_a_verdict(void **state)
{
    (void)state;
    assert_true(roll_out_many(BY_SPEED, 1, 1, NOISY).results[SEQUENTIAL_GOOD] >= 97);
    assert_true(roll_out_many(BY_SPEED, 1.4, 1, NOISY).results[SEQUENTIAL_WORSE] >= 95);
}

/* Least squares reads 1.07 here. */
static void less_load_does_not_look_dearer_on_noisy_hosts(void **state)
{
    (void)state;
    const struct outcome outcome = roll_out_many(BY_SPEED, 1, 1, NOISY);
    print_message("on the mean, an equal version reads %.3f\n", exp(outcome.token_logs / RUNS));
    assert_true(fabs(outcome.token_logs / RUNS) < 0.03);
}

static void a_version_that_may_be_equal_is_not_rolled_back(void **state)
{
    (void)state;
    assert_int_equal(speed_test_judge(&(struct speed_finding){1.29, 0.74, 2.26, true, 0, 0, 0}, COST_MAX),
                     SEQUENTIAL_UNDECIDED);
    assert_int_equal(speed_test_judge(&(struct speed_finding){1.29, 1.05, 1.58, true, 0, 0, 0}, COST_MAX),
                     SEQUENTIAL_WORSE);
    assert_int_equal(speed_test_judge(&(struct speed_finding){1.15, 0.91, 1.52, true, 0, 0, 0}, COST_MAX),
                     SEQUENTIAL_GOOD);
}

static void nothing_is_said_of_a_version_without_work(void **state)
{
    (void)state;
    const struct speed_sums sums[SIDE_COUNT] = {0};
    const struct speed_finding finding = speed_test_find(sums, NULL, 1);
    assert_true(finding.cost <= 0);
    assert_int_equal(speed_test_judge(&finding, COST_MAX), SEQUENTIAL_UNDECIDED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_dearer_version_is_rolled_back),
        cmocka_unit_test(so_is_one_that_computes_or_writes_more),
        cmocka_unit_test(an_equal_version_passes),
        cmocka_unit_test(a_faster_version_on_twice_the_gpus_may_be_dearer),
        cmocka_unit_test(noisy_hosts_seldom_change_a_verdict),
        cmocka_unit_test(less_load_does_not_look_dearer_on_noisy_hosts),
        cmocka_unit_test(a_version_that_may_be_equal_is_not_rolled_back),
        cmocka_unit_test(nothing_is_said_of_a_version_without_work),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
