/* Promises of routing when routers know only what replicas measure, on seeded traces that are small enough for every run. */
#include <math.h>
#include <stdlib.h>

#include "base/array.h"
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
        const uint64_t new_tokens = 2 + rng_below(&rng, 20);
        add(at_s, has_short && i % 3 == 0 ? SHORT_TOKENS : 100 + (uint64_t)(1900 * pow(rng_unit(&rng), 2)), new_tokens);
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
        /* Long prompts go last, so a replica may just have begun the longest one when the others run out. */
        const double longest_s = cost_prefill_s(&servers.step, 0, 2000) + (servers.step.base_s * 2000 / 128);
        assert_true(result.span_s <= play(yardstick, POLICY_SOONEST).span_s + longest_s);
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
            const uint64_t new_tokens = 10 + rng_below(&rng, 40);
            add(-2 * log(1 - rng_unit(&rng)), 256 + tokens, new_tokens);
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

/* Clients of one kind. Each has one conversation after the other. */
struct kind {
    uint32_t clients, turns, first_tokens, turn_tokens, answer_tokens;
    double least_pause_s, most_pause_s;
};

enum { KINDS = 2, CLIENTS_MAX = 128, ROUNDS = 200 };

struct load {
    struct cost_model step;
    uint32_t pool_tokens;
    double seconds;
    double gain; /* not 0: the first kind may be held, for so many times the turns */
    struct kind kinds[KINDS];
};

struct served {
    const struct load *load;
    double clocks_s[CLIENTS_MAX];
    ARRAY(double) firsts_s[KINDS];
    double turns[KINDS], p90_s[KINDS];
};

static uint32_t clients_of(const struct load *load)
{
    return load->kinds[0].clients + load->kinds[1].clients;
}

static void make_conversations(const struct load *load, uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    trace_free(&trace);
    trace = (struct trace){0};
    for (uint32_t i = 0; i < ROUNDS * clients_of(load); i++) {
        const uint32_t client = i % clients_of(load), turn = i / clients_of(load) + client;
        const struct kind *kind = &load->kinds[client >= load->kinds[0].clients];
        const struct trace_part part = {1 + client + CLIENTS_MAX * (turn / kind->turns),
                                        kind->first_tokens + turn % kind->turns * kind->turn_tokens};
        const double least_s = i == client ? 0 : kind->least_pause_s;
        const double pause_s = least_s + rng_unit(&rng) * (kind->most_pause_s - least_s);
        add(pause_s, part.tokens, kind->answer_tokens / 2 + rng_below(&rng, kind->answer_tokens));
        assert_int_equal(trace_add_part(&trace, part, &(struct error){0}), STATUS_OK);
    }
}

/* The first third of the time fills the caches. */
static bool note_turn(void *context, size_t index, double first_s, double last_s)
{
    struct served *served = context;
    const size_t client = index % clients_of(served->load), kind = client >= served->load->kinds[0].clients;
    served->clocks_s[client] += trace.requests[index].at_s + last_s;
    if (served->clocks_s[client] > served->load->seconds / 3) {
        *ARRAY_PUSH(&served->firsts_s[kind]) = first_s;
    }
    return served->clocks_s[client] < served->load->seconds;
}

static struct served serve(const struct load *load, enum policy policy)
{
    struct served served = {.load = load};
    struct sim_config config = servers;
    config.replicas = 2;
    config.step = load->step;
    config.pool_tokens = load->pool_tokens;
    config.hold_s = HOLD_CACHES_S;
    config.clients = clients_of(load);
    config.on_end = note_turn;
    config.context = &served;
    sim_routes(&config, &trace, policy, &(struct sim_result){0});
    for (size_t kind = 0; kind < KINDS; kind++) {
        const size_t count = served.firsts_s[kind].count;
        assert_true(count > 0);
        qsort(served.firsts_s[kind].items, count, sizeof(double), array_compare_double);
        served.turns[kind] = (double)count;
        served.p90_s[kind] = served.firsts_s[kind].items[count * 9 / 10];
        print_message("%-12s kind %zu: %zu turns, p90 %.2f s\n", policy_name(policy), kind, count, served.p90_s[kind]);
        ARRAY_FREE(&served.firsts_s[kind]);
    }
    return served;
}

/* The second kind of each load is short chats of the same tenant. A token stands for four to eight. */
static void only_agents_that_gain_turns_by_it_wait_longer_than_at_servers_asked_in_turn(void **state)
{
    (void)state;
    static const struct load loads[] = {
        /* agents with long contexts */
        {{.base_s = 0.06, .token_s = 8e-4},
         18750,
         200,
         2.5,
         {{18, ROUNDS, 1700, 16, 60, 2, 2}, {4, 2, 40, 16, 20, 2, 10}}},
        /* people, who pause for long */
        {{.base_s = 0.1, .token_s = 2e-3}, 8192, 500, 0, {{100, 6, 250, 35, 100, 30, 90}, {4, 2, 40, 16, 20, 2, 10}}},
        /* agents that pause for about as long as their misses take */
        {{.base_s = 0.1, .token_s = 2e-3}, 5120, 400, 0, {{36, 20, 42, 42, 20, 2, 10}, {4, 2, 40, 16, 20, 2, 10}}},
    };
    FOR_EACH_SEED (seed, 1, COUNT_OF(loads)) {
        const struct load *load = &loads[seed % COUNT_OF(loads)];
        make_conversations(load, seed);
        const struct served direct = serve(load, POLICY_ROUND_ROBIN), routed = serve(load, POLICY_SHOAL);
        assert_true(routed.turns[0] >= fmax(load->gain, 0.97) * direct.turns[0]);
        for (size_t kind = load->gain > 0; kind < KINDS; kind++) {
            assert_true(routed.p90_s[kind] <= 1.15 * direct.p90_s[kind] + 0.1);
        }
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
        cmocka_unit_test(only_agents_that_gain_turns_by_it_wait_longer_than_at_servers_asked_in_turn),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
