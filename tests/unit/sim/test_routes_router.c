/* Promises of routing when routers know only what replicas measure, on seeded traces that are small enough for every run. */
#include <math.h>

#include "base/crypto.h"
#include "sim/routes.h"
#include "tests/support/seeds.h"
#include "tests/unit/sched/support.h"

enum { REQUESTS = 400, SHORT_TOKENS = 20, AGENTS = 36, TURNS = 20 };

/* A token stands for about 16 of a GPU's. The mean request takes a second, and the longest three. */
static const struct sim_config servers = {.replicas = 4,
                                          .routers = 1,
                                          .speed = 1,
                                          .is_proxied = true,
                                          .learns_speed = true,
                                          .step = {.base_s = 0.02, .token_s = 1e-3, .kv_token_s = 3e-7},
                                          .step_tokens = 128,
                                          .slots = 32,
                                          .pool_tokens = 60000,
                                          .report_s = 0.1};
static struct trace trace;

static void add(double at_s, uint64_t prompt_tokens, uint64_t new_tokens)
{
    assert_int_equal(trace_add(&trace, at_s, (int64_t)prompt_tokens, (int64_t)new_tokens, &(struct error){0}),
                     STATUS_OK);
}

static void make_trace(uint64_t seed, double rate, bool has_short)
{
    struct rng rng;
    double at_s = 0;
    rng_init(&rng, seed);
    trace_free(&trace);
    trace = (struct trace){0};
    for (unsigned i = 0; i < REQUESTS; i++) {
        at_s -= log(1 - rng_unit(&rng)) / rate;
        add(at_s, has_short && i % 3 == 0 ? SHORT_TOKENS : 100 + (uint64_t)(1900 * pow(rng_unit(&rng), 2)),
            2 + rng_below(&rng, 20));
    }
}

static struct sim_result play(struct sim_config config, enum policy policy)
{
    struct sim_result result;
    sim_routes(&config, &trace, policy, &result);
    print_message("%-8s %zu routers: p50 %.2f p99 %.2f s, span %.1f s, spread %.2f\n", policy_name(policy),
                  config.routers, result.first_p50_s, result.first_p99_s, result.span_s, result.rating_spread);
    assert_int_equal(result.requests, trace.count);
    return result;
}

/* Both kinds of replica, with one router and with eight. */
static struct sim_config config_of(uint64_t seed)
{
    struct sim_config config = servers;
    config.is_proxied = seed % 2 == 0;
    config.routers = seed / 2 % 2 == 0 ? 1 : 8;
    return config;
}

/* The yardstick sends everything at once, to replicas whose true speed and load it knows. */
static void saturated_replicas_are_rated_alike_and_kept_busy(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 8) {
        struct sim_config config = config_of(seed), yardstick = servers;
        yardstick.is_proxied = yardstick.learns_speed = false;
        yardstick.slow = config.slow = seed > 4;
        make_trace(seed, 8, false);
        const struct sim_result result = play(config, POLICY_SHOAL);
        assert_in_range(100 * result.rating_spread, 100, 150);
        assert_true(result.span_s <= 1.02 * play(yardstick, POLICY_SOONEST).span_s);
    }
}

/* The load needs all four replicas. A policy that believes the rating has a queue that only grows. */
static void a_rating_that_is_wrong_by_100_times_costs_seconds(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 8) {
        struct sim_config config = config_of(seed);
        make_trace(seed, 3.6, false);
        const double right_s = play(config, POLICY_SHOAL).first_p99_s;
        config.misrated = seed > 4 ? 100 : 0.01;
        assert_true(play(config, POLICY_SHOAL).first_p99_s < right_s + 6);
        assert_true(play(config, POLICY_SOONEST).first_p99_s > right_s + 6);
    }
}

static bool note_short(void *longest_s, size_t index, double first_s, double last_s)
{
    (void)last_s;
    if (trace.requests[index].prompt_tokens == SHORT_TOKENS && trace.requests[index].at_s > 20) {
        *(double *)longest_s = fmax(*(double *)longest_s, first_s);
    }
    return true;
}

/* Once the servers are rated. They finish the prompt that they have begun. */
static void short_prompts_pass_the_long_ones_of_another_tenant(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 4) {
        double longest_s = 0;
        struct sim_config config = config_of(seed);
        config.short_tokens = SHORT_TOKENS;
        config.on_end = note_short;
        config.context = &longest_s;
        make_trace(seed, 10, true);
        assert_true(play(config, POLICY_SHOAL).first_p99_s > 20);
        assert_in_range(1000 * longest_s, 1, config.is_proxied ? 4000 : 1000);
    }
}

/* Our own engine loses less without holding, since it computes the shortest prompts first. */
static void agents_whose_contexts_overflow_the_caches_finish_much_sooner(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 4) {
        struct rng rng;
        rng_init(&rng, seed);
        trace_free(&trace);
        trace = (struct trace){0};
        for (uint32_t i = 0; i < 2 * TURNS * AGENTS; i++) {
            const uint32_t agent = i % AGENTS, turn = i / AGENTS + agent, tokens = 96 * (1 + turn % TURNS);
            add(-2 * log(1 - rng_unit(&rng)), 256 + tokens, 10 + rng_below(&rng, 40));
            assert_int_equal(trace_add_part(&trace, (struct trace_part){1, 256}, &(struct error){0}), STATUS_OK);
            assert_int_equal(
                trace_add_part(&trace, (struct trace_part){2 + 100 * agent + turn / TURNS, tokens}, &(struct error){0}),
                STATUS_OK);
        }
        struct sim_config config = config_of(seed);
        config.replicas = 2;
        config.clients = AGENTS;
        config.pool_tokens = 12500;
        const double without_s = play(config, POLICY_SHOAL).span_s;
        config.hold_s = HOLD_CACHES_S;
        assert_true(play(config, POLICY_SHOAL).span_s < (config.is_proxied ? 0.5 : 0.8) * without_s);
    }
}

int main(void)
{
    if (crypto_init() != STATUS_OK) {
        return 1;
    }
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(saturated_replicas_are_rated_alike_and_kept_busy),
        cmocka_unit_test(a_rating_that_is_wrong_by_100_times_costs_seconds),
        cmocka_unit_test(short_prompts_pass_the_long_ones_of_another_tenant),
        cmocka_unit_test(agents_whose_contexts_overflow_the_caches_finish_much_sooner),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
