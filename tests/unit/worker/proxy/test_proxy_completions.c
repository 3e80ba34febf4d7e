/* The proxy in front of OpenAI's /v1/completions: text instead of ids, and servers that lack the flags of their kind. */
#include "tests/unit/worker/proxy/proxy_checks.h"

/* ---- servers that send text ---- */

static void say_text(const char *json, const char *reason)
{
    char event[256];
    snprintf(event, sizeof(event), "data: {\"choices\":[{\"text\":\"%s\",\"finish_reason\":\"%s\"}]}\n\n", json,
             reason);
    lab_send(&lab, lab.call, 200, bytes_of_text(event));
}

static void text_becomes_ids_that_spell_it(void **state)
{
    (void)state;
    serve("completions");
    submit(lab_request(1, 20));
    assert_string_equal(asked("model"), "\"lab\"");
    assert_string_equal(asked("cache_prompt"), "false");
    say_text("Once upon!", "");
    say_text(" \\ud83e\\udd80", "");
    say_text("", "eos_token");
    lab_answer(&lab, "data: [DONE]\n\n");
    assert_string_equal(results(), "6403 1980 1033 15107 116 218 2 stop/7");
    submit(lab_request(2, 20));
    say_text("<", ""); /* spelled out by the model, it ends nothing */
    say_text("|im_end|>", "");
    say_text("<|im_end|>", "");
    assert_has(results(), "1124 1062 2 stop/11");
    submit(lab_request(3, 2));
    say_text("abc", "");
    assert_string_equal(results(), "1097 1098 length/2");
    submit(lab_request(4, 2));
    say_text("\\u00e9", "");
    lab_survive(&lab);
    assert_has(results(), "vocabulary can't spell");
    lab_close(&lab);
}

static void an_end_id_that_was_left_out_counts_and_can_be_ignored(void **state)
{
    static const char stop[] = "data: {\"choices\":[{\"token_ids\":[5],\"finish_reason\":\"stop\"}],"
                               "\"usage\":{\"prompt_tokens_details\":{\"cached_tokens\":2}}}\n\n";
    (void)state;
    struct engine_request request = lab_request(1, 20);
    serve("tensorrt-llm");
    submit(request);
    assert_string_equal(asked("detokenize"), "false");
    lab_answer(&lab, stop);
    assert_string_equal(results(), "5 2 stop/2 cached=2");
    request.stream.ignore_eos = true;
    submit(request);
    lab_answer(&lab, stop);
    assert_string_equal(asked("prompt"), "[7,8,9,5,2]");
    lab_cancel(&lab, 1);
    (void)results();
    submit(lab_request(2, 4));
    lab_end(&lab, lab.call, 400, BYTES_LITERAL("{\"object\":\"error\",\"message\":\"too long\",\"code\":400}"));
    assert_string_equal(results(), "invalid: tensorrt-llm: too long");
    lab_close(&lab);
}

/* ---- servers that somebody else started ---- */

static void refuse(unsigned status, const char *answer)
{
    lab_end(&lab, lab.call, status, bytes_of_text(answer));
    lab_pass(&lab, 600000);
}

static void an_attached_server_without_our_flags_is_used_as_completions(void **state)
{
    static const struct {
        const char *kind;
        unsigned good, status;
        const char *answer, *advice; /* NULL: it is refused */
    } cases[] = {
        {"vllm", 3, 403, "{\"error\":{\"code\":403,\"message\":\"disabled\"}}", "--enable-scale-out"},
        {"vllm", 0, 200, "{\"version\":\"0.9.2\"}", "0.34.0 or later"},
        {"sglang", 0, 200, "{\"version\":\"1.0.1\",\"max_req_input_len\":99}", "--incremental-streaming-output"},
        {"llama.cpp", 0, 404, "", "b9222 or later"},
        {"vllm", 0, 401, "", NULL},
        {"vllm", 1, 200, "{\"tokens\":[1098],\"max_model_len\":9}", NULL},
        {"vllm", 3, 500, "", NULL},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        lab_open_as(&lab, cases[i].kind, true);
        lab_start(&lab, cases[i].good);
        refuse(cases[i].status, cases[i].answer);
        if (cases[i].advice != NULL) {
            lab_start(&lab, 3);
            assert_string_equal(lab.path, "/v1/completions");
            assert_has(lab.target.advice, cases[i].advice);
            const bool lacks_only_a_flag = strncmp(cases[i].advice, "--", 2) == 0;
            assert_int_equal(strstr(lab.target.advice, "--pass chat") != NULL, lacks_only_a_flag);
        }
        assert_int_equal(lab.proxy->phase, cases[i].advice != NULL ? PROXY_SERVING : PROXY_BROKEN);
        lab_close(&lab);
    }
}

/* So the proxy closes none of its prompts, which would lose all of their work. */
static void an_sglang_without_chunks_takes_any_prompt_in_one_step(void **state)
{
    (void)state;
    lab_open_as(&lab, "sglang", true);
    lab_start(&lab, 0);
    refuse(200, "{\"version\":\"1.0.1\",\"max_req_input_len\":99,\"incremental_streaming_output\":true,"
                "\"chunked_prefill_size\":-1}");
    assert_true(lab.target.facts.has_no_chunks);
    assert_int_equal(lab.target.facts.prefill_step_tokens, 0); /* a larger one would let more prompts in */
    lab_close(&lab);
}

static void an_attached_server_needs_neither_metrics_nor_events(void **state)
{
    static const uint32_t ids[40];
    (void)state;
    lab_open_as(&lab, "vllm", true);
    snprintf(lab.target.served_name, sizeof(lab.target.served_name), "theirs");
    lab_start(&lab, 2);
    refuse(404, "");
    lab_start(&lab, 1);
    assert_null(lab.target.advice);
    struct engine_request request = lab_request(1, 4);
    request.stream = (struct batch_request){1, ids, COUNT_OF(ids), COUNT_OF(ids), .max_tokens = 4};
    submit(request);
    lab_pass(&lab, 1000000);
    assert_string_equal(asked("model"), "\"theirs\"");
    say("a$");
    assert_int_equal(mirror_blocks(lab.proxy->mirror), 2);
    lab_close(&lab);
}

static void a_strict_server_gets_text_and_the_basic_fields(void **state)
{
    static const uint32_t ids[] = {6403, LAB_EOS, 15107, 116, 218};
    (void)state;
    lab_open(&lab, "completions");
    lab_start(&lab, 1);
    refuse(404, ""); /* /tokenize */
    refuse(422, "Failed to deserialize the JSON body\n");
    lab_start(&lab, 2);
    assert_has(lab.target.advice, "takes only text");
    struct engine_request request = lab_request(1, 4);
    request.stream = (struct batch_request){1, ids, COUNT_OF(ids), COUNT_OF(ids), .max_tokens = 4};
    submit(request);
    assert_string_equal(asked("prompt"), "\"Once<|im_end|> \xf0\x9f\xa6\x80\"");
    assert_int_equal(json_count(lab.body), 6);
    refuse(400, "{\"detail\":\"too long\"}");
    assert_string_equal(results(), "invalid: completions: too long");
    request.rules.min_tokens = 2;
    submit(request);
    assert_string_equal(results(), "unsupported: 'min_tokens' is not supported by the engine completions");
    lab_close(&lab);
}

static void an_attached_server_must_keep_listing_its_model(void **state)
{
    (void)state;
    static const char two[] = "{\"data\":[{\"id\":\"a\"},{\"id\":\"b\"}]}";
    static const struct {
        struct target before;
        const char *answer, *after;
        enum status status;
    } cases[] = {
        {{.listed_name = ""}, two, "a", STATUS_OK},
        {{.listed_name = "b"}, two, "b", STATUS_OK},
        {{.listed_name = "c"}, two, "c", STATUS_CONFLICT},
        {{.listed_name = "c", .served_name = "b"}, two, "b", STATUS_OK},
        {{.listed_name = "c", .served_name = "c"}, two, "c", STATUS_CONFLICT},
        {{.served_name = "c"}, two, "a", STATUS_OK}, /* some servers take any name */
        {{.listed_name = ""}, "Not found", "", STATUS_OK},
        {{.listed_name = "a"}, "{\"data\":[7]}", "a", STATUS_CORRUPT},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct target target = cases[i].before;
        assert_int_equal(target_hear_models(&target, bytes_of_text(cases[i].answer), NULL), cases[i].status);
        assert_string_equal(target.listed_name, cases[i].after);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(text_becomes_ids_that_spell_it),
        cmocka_unit_test(an_end_id_that_was_left_out_counts_and_can_be_ignored),
        cmocka_unit_test(an_attached_server_without_our_flags_is_used_as_completions),
        cmocka_unit_test(an_sglang_without_chunks_takes_any_prompt_in_one_step),
        cmocka_unit_test(an_attached_server_needs_neither_metrics_nor_events),
        cmocka_unit_test(an_attached_server_must_keep_listing_its_model),
        cmocka_unit_test(a_strict_server_gets_text_and_the_basic_fields),
    };
    buf_init(&text, TEXT_MAX);
    const int failed = cmocka_run_group_tests_name("worker.proxy_completions", tests, NULL, NULL);
    buf_free(&text);
    return failed;
}
