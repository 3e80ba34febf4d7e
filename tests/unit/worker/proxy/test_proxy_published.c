/* Promises of the proxy about what a server publishes: that is believed, and what is missing is guessed figure by figure. */
#include "base/file.h"
#include "tests/unit/worker/proxy/proxy_checks.h"

#define LAST_ID "data: {\"choices\":[{\"token_ids\":[5],\"finish_reason\":\"length\"}]}\n\n"

static void the_cached_tokens_come_after_the_last_id(void **state)
{
    (void)state;
    static const struct {
        const char *rest, *end;
    } cases[] = {
        {"data: {\"choices\":[],\"usage\":{\"prompt_tokens_details\":{\"cached_tokens\":2}}}\n\n", "length/1 cached=2"},
        {"data: {\"choices\":[],\"usage\":{}}\n\n", "length/1"},
        {"data: {\"error\":{\"code\":500}}\n\n", "length/1"},
        {"", "length/1"},
        {NULL, "length/1"}, /* it stays silent */
    };
    for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        serve(i % 2 == 0 ? "vllm" : "completions");
        submit(lab_request(1, 1));
        assert_string_equal(asked("stream_options"), "{\"include_usage\":true}");
        lab_send(&lab, lab.call, 200, BYTES_LITERAL(LAST_ID));
        assert_true(proxy_result(lab.proxy)->event.is_cached_guess);
        assert_string_equal(results(), "5");
        if (cases[i / 2].rest != NULL) {
            lab_answer(&lab, cases[i / 2].rest);
        } else {
            lab_pass(&lab, 1000000);
        }
        assert_string_equal(results(), cases[i / 2].end);
        lab_close(&lab);
    }
}

static const char *recorded(const char *path)
{
    buf_clear(&text);
    assert_int_equal(file_read(path, TEXT_MAX, &text, NULL), STATUS_OK);
    return buf_text(&text);
}

static void groups_are_asked_only_of_a_server_with_counters(void **state)
{
    (void)state;
    struct engine_request request = lab_request(1, 100);
    const struct request_extras extras = {.takes_groups = true};
    serve("vllm");
    lab_submit(&lab, request, extras);
    assert_string_equal(asked("stream_interval"), "");
    lab_close(&lab);
    serve_with("vllm", recorded("tests/unit/worker/exchanges/vllm-metrics.txt"));
    assert_true(lab.target.facts.load.of[SERVER_COMPUTED_TOKENS] == 664);
    lab_submit(&lab, request, extras);
    assert_string_equal(asked("stream_interval"), "16");
    submit(lab_request(2, 100));
    assert_string_equal(asked("stream_interval"), "");
    lab_close(&lab);
}

static void kv_use_is_the_mean_of_the_ranks(void **state)
{
    (void)state;
    struct engine_load load;
    serve_with("vllm",
               "vllm:iteration_tokens_total_count{engine=\"1\"} 7\nvllm:iteration_tokens_total_count{engine=\"0\"} 3\n"
               "vllm:kv_cache_usage_perc{engine=\"0\"} 0.1\nvllm:kv_cache_usage_perc{engine=\"1\"} 0.4\n"
               "vllm:num_requests_waiting 0\n");
    proxy_load(lab.proxy, &load);
    assert_int_equal(100 * load.batch.blocks_used / load.batch.blocks_total, 25);
    assert_true(lab.target.facts.load.ranks == 2 && lab.target.facts.load.steps[1] == 7);
    assert_false(load.has_all_streams); /* it does not tell how many run */
    lab_close(&lab);
}

static void sglang_tells_its_slots_and_its_newest_requests(void **state)
{
    (void)state;
    serve_with("sglang", recorded("tests/unit/worker/exchanges/sglang-loads.json"));
    assert_int_equal(proxy_slots(lab.proxy), 8);
    assert_true(lab.target.facts.load.steps[0] == 63 && lab.target.facts.load.of[SERVER_OUTPUT_TOKENS] == 226);
    lab_close(&lab);
    serve_with("sglang", "{\"loads\":[{\"total_prefill_steps\":1,\"num_waiting_reqs\":2,\"num_unreceived_reqs\":3}]}");
    assert_true(lab.target.facts.load.of[SERVER_WAITING] == 5 && isnan(lab.target.facts.load.of[SERVER_RUNNING]));
    lab_close(&lab);
}

static void questions_about_one_new_text_do_not_make_the_server_look_fast(void **state)
{
    (void)state;
    static const uint32_t ids[400];
    struct engine_load before, after;
    serve("vllm");
    proxy_load(lab.proxy, &before);
    for (uint64_t handle = 1; handle <= 8; handle++) {
        struct engine_request request = lab_request(handle, 1);
        request.stream.ids = ids;
        request.stream.ids_count = request.stream.prompt_tokens = COUNT_OF(ids);
        submit(request);
    }
    lab_pass(&lab, 100000);
    for (uint64_t call = lab.call - 7; call <= lab.call; call++) {
        lab_end(&lab, call, 200, BYTES_LITERAL(LAST_ID));
    }
    proxy_load(lab.proxy, &after);
    assert_true(after.batch.running == 0 && after.cost.token_s >= before.cost.token_s);
    lab_close(&lab);
}

static void submit_forty(uint64_t handle, uint32_t first_id)
{
    const uint32_t prompt[40] = {first_id};
    struct engine_request request = lab_request(handle, 1);
    request.stream.ids = prompt;
    request.stream.ids_count = request.stream.prompt_tokens = COUNT_OF(prompt);
    submit(request);
}

/* The guess is the bill of a stream that its router ends early, and of a server that tells no count. */
static void without_events_the_guess_is_from_recent_prompts(void **state)
{
    (void)state;
    static const struct {
        uint32_t first_id, guess;
        const char *usage, *end;
    } cases[] = {
        {7, 0, "{}", "5 length/1"},
        {7, 32, "{}", "5 length/1 cached=32"},
        {7, 32, "{\"prompt_tokens_details\":{\"cached_tokens\":0}}", "5 length/1"},
        {8, 0, "{}", "5 length/1"},
    };
    serve("completions");
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char event[128];
        submit_forty(1 + i, cases[i].first_id);
        lab_send(&lab, lab.call, 200, BYTES_LITERAL(LAST_ID));
        assert_int_equal(proxy_result(lab.proxy)->event.cached_tokens, cases[i].guess);
        (void)snprintf(event, sizeof(event), "data: {\"choices\":[],\"usage\":%s}\n\n", cases[i].usage);
        lab_answer(&lab, event);
        assert_string_equal(results(), cases[i].end);
    }
    lab_close(&lab);
}

static void the_guess_has_what_an_open_prompt_is_computing(void **state)
{
    (void)state;
    static const char *const ends[] = {"5 length/1", "5 length/1", "5 length/1 cached=32"};
    serve("vllm");
    submit_forty(1, 7);
    submit_forty(2, 8);
    submit_forty(3, 7);
    const uint64_t first = lab.call - 2;
    for (size_t i = 0; i < COUNT_OF(ends); i++) {
        lab_end(&lab, first + i, 200, BYTES_LITERAL(LAST_ID));
        assert_string_equal(results(), ends[i]);
    }
    lab_close(&lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_events_the_guess_is_from_recent_prompts),
        cmocka_unit_test(the_guess_has_what_an_open_prompt_is_computing),
        cmocka_unit_test(questions_about_one_new_text_do_not_make_the_server_look_fast),
        cmocka_unit_test(the_cached_tokens_come_after_the_last_id),
        cmocka_unit_test(groups_are_asked_only_of_a_server_with_counters),
        cmocka_unit_test(kv_use_is_the_mean_of_the_ranks),
        cmocka_unit_test(sglang_tells_its_slots_and_its_newest_requests),
    };
    buf_init(&text, TEXT_MAX);
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    buf_free(&text);
    return failed;
}
