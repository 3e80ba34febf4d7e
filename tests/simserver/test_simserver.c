/* The rules of the simulated server that its comparison with the real ones leaves out: the host tier, adapters and ranks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/simserver/simserver.h"

enum { CALLS = 8, PROMPT_TOKENS = 161, ANSWER_TOKENS = 10, SECOND_US = 1000000 };

static struct run {
    struct simserver *server;
    uint64_t now_us, calls;
    uint64_t ended_us[CALLS];
    uint32_t tokens[CALLS], cached[CALLS];
    bool has_exited;
} run;

static void start(struct simserver_config config)
{
    config.slots = 4;
    config.step_tokens = config.context_tokens = 1024;
    config.pace.step_s = 0.01;
    run = (struct run){.server = simserver_new(&config)};
}

static void ask(uint32_t text, const char *adapter)
{
    const uint32_t ids[PROMPT_TOKENS] = {text};
    const struct simserver_prompt prompt = {
        .ids = ids, .ids_count = PROMPT_TOKENS, .max_tokens = ANSWER_TOKENS, .adapter = adapter};
    simserver_submit(run.server, run.calls++, &prompt, run.now_us);
}

static void pass(uint64_t time_us)
{
    run.now_us += time_us;
    for (struct simserver_output output; simserver_next(run.server, run.now_us, &output);) {
        run.has_exited |= output.kind == SIMSERVER_EXIT;
        if (output.kind == SIMSERVER_PART) {
            run.tokens[output.call] += output.tokens;
            run.cached[output.call] = output.cached_tokens;
        } else if (output.kind == SIMSERVER_END) {
            run.ended_us[output.call] = output.at_us;
        }
    }
}

static void an_evicted_prefix_is_found_as_far_as_the_host_tier_holds_it(void **state)
{
    (void)state;
    static const uint32_t host_tokens[] = {0, 240, 320};
    for (uint32_t i = 0; i < 3; i++) {
        start((struct simserver_config){.pool_tokens = 176, .host_tokens = host_tokens[i], .has_events = true});
        for (uint32_t turn = 0; turn < 3; turn++) {
            ask(turn % 2, NULL);
            pass(SECOND_US);
        }
        assert_int_equal(run.cached[2], 80 * i);
        simserver_free(run.server);
    }
}

static void a_request_waits_for_its_adapters_place_and_others_pass_it(void **state)
{
    (void)state;
    start((struct simserver_config){.pool_tokens = 1024, .step_adapters = 1});
    ask(1, "a");
    ask(1, "b");
    ask(1, NULL);
    pass(SECOND_US);
    assert_true(run.ended_us[1] == 2 * run.ended_us[0] && run.ended_us[2] < run.ended_us[1]);
    assert_int_equal(run.cached[1] + run.cached[2], 0);
    simserver_free(run.server);
}

static void a_lost_rank_ends_vllm_and_hangs_its_share_of_sglang(void **state)
{
    (void)state;
    for (enum simserver_kind kind = SIMSERVER_VLLM; kind <= SIMSERVER_SGLANG; kind++) {
        start((struct simserver_config){.kind = kind, .pool_tokens = 1024, .ranks = 2});
        ask(1, NULL);
        ask(2, NULL);
        simserver_lose_rank(run.server, 0, run.now_us += 1000);
        pass(SECOND_US);
        assert_int_equal(run.has_exited, kind == SIMSERVER_VLLM);
        assert_int_equal(run.ended_us[0] != 0, kind == SIMSERVER_VLLM);
        assert_int_equal(run.tokens[1], kind == SIMSERVER_VLLM ? 0 : ANSWER_TOKENS);
        simserver_free(run.server);
    }
}

/* The cluster's simulator excuses a wait by this figure, so a queue that has another cause must not set it. */
static void only_a_queue_for_memory_counts_as_a_lack_of_it(void **state)
{
    (void)state;
    static const struct {
        uint32_t pool_tokens, requests;
        bool lacks_memory;
    } cases[] = {{256, 2, true}, {4096, 5, false}};
    for (size_t i = 0; i < 2; i++) {
        start((struct simserver_config){.pool_tokens = cases[i].pool_tokens});
        for (uint32_t text = 0; text < cases[i].requests; text++) {
            ask(text, NULL);
        }
        pass(SECOND_US / 20);
        assert_int_equal(simserver_totals(run.server).waiting, 1);
        assert_int_equal(simserver_totals(run.server).lacks_memory, cases[i].lacks_memory);
        pass(SECOND_US);
        assert_false(simserver_totals(run.server).lacks_memory);
        simserver_free(run.server);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_evicted_prefix_is_found_as_far_as_the_host_tier_holds_it),
        cmocka_unit_test(a_request_waits_for_its_adapters_place_and_others_pass_it),
        cmocka_unit_test(a_lost_rank_ends_vllm_and_hangs_its_share_of_sglang),
        cmocka_unit_test(only_a_queue_for_memory_counts_as_a_lack_of_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
