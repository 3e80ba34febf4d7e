/* Promises of the proxy before the simulated vLLM and SGLang, whose habits differ: data-parallel ranks, counts, events and flags. */
#include "tests/simserver/simserver.h"
#include "tests/unit/worker/proxy/proxy_checks.h"
#include "worker/proxy/proxy_abilities.h"
#include "worker/proxy/sleeper.h"

#define SECONDS(count) ((uint64_t)((count)*1e6))

enum { TICK_US = 50000, POOL = 160000, CONTEXT = 65536, STREAMS = 64, STALL_S = 15, OTHERS_CALLS = 1 << 20 };

static struct {
    struct simserver *server;
    struct target target;
    struct proxy *proxy;
    uint64_t now_us, other_calls;
    uint32_t open, cached[STREAMS], tokens[STREAMS]; /* by handle */
    bool has_missed;                                 /* at some tick, the server did not seem to have all streams */
    bool forgets;                                    /* the next request */
    struct sleeper sleeper;
    unsigned sleep_refusals; /* that are still to come */
} run;

static void perform(void)
{
    for (struct proxy_action action; proxy_next_action(run.proxy, &action); buf_free(&action.body)) {
        if (action.kind == PROXY_CLOSE) {
            simserver_close(run.server, action.call, run.now_us);
        } else if (action.call == run.proxy->sleep_call && run.sleep_refusals > 0) {
            run.sleep_refusals--;
            proxy_ended(run.proxy, action.call, 400, NULL, run.now_us);
        } else {
            simserver_open(run.server, action.call, action.path, buf_bytes(&action.body), action.data_rank, run.now_us);
        }
    }
}

static void tick(void)
{
    run.now_us += TICK_US;
    for (struct simserver_output output; simserver_next(run.server, run.now_us, &output); perform()) {
        if (output.kind == SIMSERVER_KV_EVENTS) {
            assert_int_equal(proxy_hear_events(run.proxy, output.data), STATUS_OK);
        } else if (output.kind == SIMSERVER_PART && output.call < OTHERS_CALLS) {
            proxy_received(run.proxy, output.call, output.status, output.data, run.now_us);
        } else if (output.call < OTHERS_CALLS) {
            proxy_ended(run.proxy, output.call, output.status, NULL, run.now_us);
        }
    }
    proxy_tick(run.proxy, run.now_us);
    if (run.sleeper.phase != SLEEPER_AWAKE && run.sleeper.phase != SLEEPER_BROKEN) {
        sleeper_step(&run.sleeper, run.now_us);
    }
    perform();
    for (struct proxy_result *result; (result = proxy_result(run.proxy)) != NULL; proxy_result_free(result)) {
        assert_null(result->error);
        run.open -= result->event.kind == BATCH_FINISHED;
        run.tokens[result->event.handle] += result->event.kind == BATCH_TOKEN;
        run.cached[result->event.handle] = result->event.cached_tokens;
    }
    run.has_missed |= run.open > 0 && !intake_has_all_streams(&run.proxy->intake);
}

static void pass(double seconds)
{
    for (const uint64_t end_us = run.now_us + SECONDS(seconds);
         run.now_us < end_us && run.proxy->phase != PROXY_BROKEN;) {
        tick();
    }
}

static void finish(void)
{
    for (const uint64_t end_us = run.now_us + SECONDS(600); run.open > 0; tick()) {
        assert_true(run.now_us < end_us && run.proxy->phase == PROXY_SERVING);
    }
}

static enum simserver_flaw begins(void *context, const struct simserver_prompt *prompt, struct bytes body)
{
    (void)context, (void)prompt, (void)body;
    const bool forgets = run.forgets;
    run.forgets = false;
    return forgets ? SIMSERVER_FORGOTTEN : SIMSERVER_SOUND;
}

/* The prices are those of tests/engines/paced. The proxy is not told of the ranks, as with --attn-dp-size. */
static void start(struct simserver_config config, bool is_attached)
{
    static uint32_t probe[] = {0, 0};
    config.slots = STREAMS;
    config.step_tokens = 8192;
    config.pool_tokens = config.pool_tokens != 0 ? config.pool_tokens : POOL;
    config.context_tokens = CONTEXT;
    config.has_events = !is_attached && config.ranks <= 1;
    config.pace = (struct simserver_pace){.step_s = 0.02, .token_s = 1e-4, .prefill_kv_s = 4e-9, .decode_kv_s = 1e-7};
    config.begins = begins;
    for (size_t i = 0; i < SIMSERVER_LETTERS; i++) {
        config.vocab.letters[i] = LAB_ASCII + 'a';
    }
    memset(&run, 0, sizeof(run));
    run.server = simserver_new(&config);
    run.target = (struct target){.kind = kind_find(bytes_of_text(config.kind == SIMSERVER_SGLANG ? "sglang" : "vllm")),
                                 .desc = lab_desc(),
                                 .caches = true,
                                 .ids_end = LAB_IDS,
                                 .probe = {.data = probe, .count = COUNT_OF(probe)}};
    run.sleeper.proxy = run.proxy = proxy_new(&(struct proxy_config){.target = &run.target,
                                                                     .stall_us = SECONDS(STALL_S),
                                                                     .streams = STREAMS,
                                                                     .lacks_events = !config.has_events,
                                                                     .is_attached = is_attached});
    pass(2);
    assert_int_equal(run.proxy->phase, PROXY_SERVING);
}

static void stop_serving(void)
{
    proxy_stop(run.proxy);
    perform();
    proxy_free(run.proxy);
    simserver_free(run.server);
}

/* All texts have the same first `shared` tokens. */
static const uint32_t *text_of(uint32_t number, uint32_t shared)
{
    static uint32_t ids[CONTEXT];
    for (uint32_t i = 0; i < CONTEXT; i++) {
        ids[i] = 2000 + (i < shared ? 0 : number + 1);
    }
    return ids;
}

static void ask(uint64_t handle, const uint32_t *ids, uint32_t count, uint32_t max_tokens, uint8_t priority)
{
    struct engine_request request = lab_request(handle, max_tokens);
    request.stream.ids = ids;
    request.stream.ids_count = request.stream.prompt_tokens = count;
    request.stream.priority = priority;
    run.open++;
    run.tokens[handle] = 0;
    proxy_submit(run.proxy, &request, &(struct request_extras){0}, run.now_us);
    perform();
}

static void ask_as_another_client(uint32_t count, uint32_t max_tokens)
{
    const struct simserver_prompt prompt = {text_of((uint32_t)++run.other_calls, 0), count, max_tokens, .priority = 5};
    simserver_submit(run.server, OTHERS_CALLS + run.other_calls, &prompt, run.now_us);
}

static const char *warning(void)
{
    static struct device_warning said;
    said = proxy_abilities(run.proxy).warning;
    return said.text;
}

static size_t known_tokens(const uint32_t *ids, uint32_t count)
{
    return mirror_cached_tokens(run.proxy->mirror, (uint8_t[32]){0}, ids, count);
}

/* ---- ranks */

static void a_hung_rank_is_found_although_the_others_work(void **state)
{
    (void)state;
    for (enum simserver_kind kind = SIMSERVER_VLLM; kind <= SIMSERVER_SGLANG; kind++) {
        start((struct simserver_config){.kind = kind, .ranks = 3}, false);
        for (uint32_t i = 1; i <= 6; i++) {
            ask(i, text_of(i, 0), 100, 5000, 5);
        }
        pass(2 * STALL_S);
        simserver_set_faults(run.server, (struct simserver_faults){.hung_ranks = 1 << 1}, run.now_us);
        pass(STALL_S - 1);
        assert_int_equal(run.proxy->phase, PROXY_SERVING);
        pass(2);
        assert_has(run.proxy->failure.text, "hangs: its data-parallel rank 1 has made no progress for 15 s");
        stop_serving();
    }
}

static void a_rank_that_forgets_a_stream_or_computes_for_long_has_not_hung(void **state)
{
    (void)state;
    for (enum simserver_kind kind = SIMSERVER_VLLM; kind <= SIMSERVER_SGLANG; kind++) {
        start((struct simserver_config){.kind = kind, .ranks = 3}, false);
        simserver_set_faults(run.server, (struct simserver_faults){.slowdown = 3}, run.now_us);
        ask(1, text_of(1, 0), 100, 5000, 5);
        pass(1);
        run.forgets = true;
        ask(2, text_of(2, 0), 100, 10, 5);
        ask(3, text_of(3, 0), 60000, 10, 5);
        pass(4 * STALL_S);
        assert_true(run.proxy->phase == PROXY_SERVING && run.tokens[2] == 0 && run.tokens[3] == 10);
        stop_serving();
    }
}

/* Returns the cached share of the later turns. Their order changes, so that dealing them in turn finds nothing by luck. */
static double converse(uint32_t conversations, uint32_t tokens, uint32_t shared, uint32_t at_once)
{
    double all = 0;
    double cached = 0;
    for (uint32_t turn = 0; turn < 5; turn++, tokens += 50) {
        for (uint32_t i = 0; i < conversations; i++) {
            ask(1 + i, text_of((i + turn) % conversations, shared), tokens, 20, 5);
            if ((i + 1) % at_once == 0) {
                finish();
            }
        }
        for (uint32_t i = 0; i < conversations && turn > 0; i++) {
            all += tokens;
            cached += run.cached[1 + i];
        }
    }
    return cached / all;
}

/* Together they fill most of the four caches. */
static void conversations_stay_on_their_ranks(void **state)
{
    (void)state;
    static const uint32_t cases[][2] = {{0, 8}, {0, 1}, {1000, 8}, {1000, 1}};
    for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        start((struct simserver_config){.kind = (enum simserver_kind)(i % 2), .ranks = 4, .pool_tokens = 48000},
              i % 4 == 1);
        assert_int_equal(run.proxy->info.pool_tokens, 4 * 48000);
        assert_in_range(100 * converse(16, 8000, cases[i / 2][0], cases[i / 2][1]), 98, 100);
        stop_serving();
    }
}

static void new_prompts_go_to_idle_ranks(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_SGLANG, .ranks = 4}, true);
    for (uint32_t i = 1; i <= 4; i++) {
        ask(i, text_of(i, 1000), 20000, 1, 5);
    }
    pass(3.5);
    assert_int_equal(run.open, 0);
    stop_serving();
}

/* ---- counts */

static void prompts_that_sglang_computes_are_not_missed_but_a_forgotten_one_is(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_SGLANG}, false);
    for (uint32_t i = 1; i <= 8; i++) {
        ask(i, text_of(i, 0), 100, 300, 5);
    }
    pass(1);
    for (uint32_t i = 9; i <= 18; i++) {
        ask(i, text_of(i, 0), 20000, 10, 5);
    }
    finish();
    assert_false(run.has_missed);
    run.forgets = true;
    ask(1, text_of(1, 0), 100, 10, 5);
    pass(7);
    assert_true(run.has_missed);
    stop_serving();
}

static void other_clients_prompts_are_seen_and_our_own_are_not_taken_for_them(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_SGLANG}, true);
    for (uint32_t i = 1; i <= 3; i++) {
        for (ask(1, text_of(100 + i, 0), 50000, 10, 5); run.open > 0; tick()) {
            assert_false(run.proxy->intake.speed.is_shared);
        }
    }
    for (uint32_t i = 0; i < 20; i++) {
        ask_as_another_client(6000, 1);
        pass(1);
    }
    pass(2);
    assert_true(run.proxy->intake.speed.is_shared);
    stop_serving();
}

static void sglang_sends_ids_in_groups_where_that_is_allowed(void **state)
{
    (void)state;
    const struct engine_request request = lab_request(1, 100);
    start((struct simserver_config){.kind = SIMSERVER_SGLANG}, false);
    proxy_submit(run.proxy, &request, &(struct request_extras){.takes_groups = true}, run.now_us);
    perform();
    pass(0.6);
    assert_int_equal(run.tokens[1], 1 + 16);
    stop_serving();
}

/* ---- events */

static void pairs_and_the_host_tier_are_read(void **state)
{
    (void)state;
    start(
        (struct simserver_config){
            .kind = SIMSERVER_SGLANG, .lists_pairs = true, .pool_tokens = 12000, .host_tokens = 60000},
        false);
    assert_int_equal(proxy_cache_tokens(run.proxy), 60000);
    assert_false(run.proxy->info.has_unknown_cache);
    for (uint32_t i = 1; i <= 12; i++) {
        ask(1, text_of(i, 0), 3201, 1, 5);
        finish();
    }
    assert_int_equal(known_tokens(text_of(1, 0), 3201), 3200);
    assert_string_equal(warning(), "");
    stop_serving();
}

static void an_attached_servers_host_tier_is_guessed(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_SGLANG, .pool_tokens = 12000, .host_tokens = 60000}, true);
    for (uint32_t i = 1; i <= 12; i++) {
        ask(1, text_of(i, 0), 3201, 1, 5);
        finish();
    }
    assert_int_equal(known_tokens(text_of(1, 0), 3201), 3200);
    stop_serving();
}

static void after_a_refused_batch_it_guesses_and_says_so(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_VLLM, .pool_tokens = 12000}, false);
    assert_int_not_equal(proxy_hear_events(run.proxy, BYTES_LITERAL("junk")), STATUS_OK);
    assert_has(warning(), "shoal guesses what it has cached, since its KV events can't be read: A batch");
    for (uint32_t i = 1; i <= 6; i++) {
        ask(1, text_of(i, 0), 3201, 1, 5);
        finish();
        assert_int_equal(known_tokens(text_of(i, 0), 3201), 3200);
    }
    assert_int_equal(known_tokens(text_of(1, 0), 3201), 0);
    stop_serving();
}

static void a_load_that_cannot_be_read_shows(void **state)
{
    (void)state;
    struct device_warning said = {0};
    lab_open_as(&lab, "sglang", true);
    lab_start(&lab, 2);
    lab_end(&lab, lab.call, 404, BYTES_LITERAL("{}"));
    lab_start(&lab, 1);
    said = proxy_abilities(lab.proxy).warning;
    assert_true(bytes_starts_with(bytes_of_text(said.text), BYTES_LITERAL("note: shoal guesses its load: ")));
    assert_has(said.text, "/v1/loads");
    lab_close(&lab);
}

/* ---- flags and sleep */

static void a_missing_default_priority_is_a_problem_once_others_use_the_server(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_SGLANG}, true);
    assert_string_equal(warning(), "");
    stop_serving();
    start((struct simserver_config){.kind = SIMSERVER_SGLANG, .lacks_flags = true}, true);
    assert_has(warning(), "note: its other clients wait");
    ask_as_another_client(100, 1000);
    pass(6);
    assert_has(warning(), "--default-priority-value=5");
    assert_null(strstr(warning(), "note: "));
    stop_serving();
}

static void sglang_is_asked_again_while_it_refuses_to_sleep(void **state)
{
    (void)state;
    start((struct simserver_config){.kind = SIMSERVER_SGLANG}, false);
    run.sleep_refusals = 2;
    sleeper_sleep(&run.sleeper, run.now_us);
    pass(2);
    assert_int_equal(run.sleeper.phase, SLEEPER_ASLEEP);
    sleeper_wake(&run.sleeper, run.now_us);
    pass(2);
    assert_int_equal(run.sleeper.phase, SLEEPER_AWAKE);
    run.sleep_refusals = 1000;
    sleeper_sleep(&run.sleeper, run.now_us);
    pass(10);
    assert_has(run.sleeper.failure.text, "sglang did not go to sleep: it answered with status 400");
    stop_serving();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hung_rank_is_found_although_the_others_work),
        cmocka_unit_test(a_rank_that_forgets_a_stream_or_computes_for_long_has_not_hung),
        cmocka_unit_test(conversations_stay_on_their_ranks),
        cmocka_unit_test(new_prompts_go_to_idle_ranks),
        cmocka_unit_test(prompts_that_sglang_computes_are_not_missed_but_a_forgotten_one_is),
        cmocka_unit_test(other_clients_prompts_are_seen_and_our_own_are_not_taken_for_them),
        cmocka_unit_test(sglang_sends_ids_in_groups_where_that_is_allowed),
        cmocka_unit_test(pairs_and_the_host_tier_are_read),
        cmocka_unit_test(an_attached_servers_host_tier_is_guessed),
        cmocka_unit_test(after_a_refused_batch_it_guesses_and_says_so),
        cmocka_unit_test(a_load_that_cannot_be_read_shows),
        cmocka_unit_test(a_missing_default_priority_is_a_problem_once_others_use_the_server),
        cmocka_unit_test(sglang_is_asked_again_while_it_refuses_to_sleep),
    };
    CHECK(crypto_init() == STATUS_OK);
    return cmocka_run_group_tests_name("worker.proxy_habits", tests, NULL, NULL);
}
