/* What clients of vLLM and of Open Responses expect. */
#include "tests/unit/router/lab_images.h"

static void expect(struct lab *lab, uint64_t request, const char *text, const char *wanted)
{
    if (text != NULL) {
        lab_tokens(lab, 0, request, 0, text);
        lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    }
    if (!said(lab, request, wanted)) {
        fail_msg("no %s in %s", wanted, buf_text(&lab_of(lab, request)->text));
    }
}

static void stop_strings_and_ids_are_returned(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    expect(lab, lab_complete(lab, "a", "\"stop\":\"cd\",\"include_stop_str_in_output\":true"), "bcde",
           "\"text\":\"bcd\"");
    expect(lab, lab_complete(lab, "a", "\"return_token_ids\":true"), "bc",
           "\"prompt_token_ids\":[97],\"token_ids\":[98,99]");
    const uint64_t request =
        lab_chat(lab, "'return_token_ids':true,'stream':true,'messages':[{'role':'user','content':'a'}]");
    lab_tokens(lab, 0, request, 0, "b");
    expect(lab, request, "bc",
           "\"prompt_token_ids\":[97],\"choices\":[{\"index\":0,\"delta\":{\"content\":\"b\"},\"token_ids\":[98]");
    expect(lab, request, NULL, "\"c\"},\"token_ids\":[99]");
    lab_free(lab);
}

static void other_fields_are_accepted(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->keeps = true; /* such an engine has log-probabilities */
    lab_down(lab, 0);
    lab_up(lab, 0);
    const uint64_t request =
        lab_complete(lab, "a", "\"logprobs\":20,\"prompt_logprobs\":1,\"kv_transfer_params\":{\"a\":1}");
    assert_string_equal(lab_of(lab, request)->header, "x-shoal-ignored: prompt_logprobs, kv_transfer_params\r\n");
    assert_int_equal(lab_where(lab, request), 0);
    lab_free(lab);
}

static void a_long_prefill_keeps_the_stream_alive(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].running = 1;
    const uint64_t request = lab_complete(lab, "a", "\"stream\":true");
    lab_pass(lab, 29000000);
    assert_false(lab_of(lab, request)->begun);
    lab_pass(lab, 2000000);
    assert_string_equal(buf_text(&lab_of(lab, request)->text), ": keep-alive\n\n");
    expect(lab, request, "b", "[DONE]");
    lab_free(lab);
}

static void a_response_has_all_required_members(void **state)
{
    (void)state;
    static const char *const members[] = {"\"presence_penalty\":0",
                                          "\"frequency_penalty\":0",
                                          "\"max_tool_calls\":null",
                                          "\"safety_identifier\":null",
                                          "\"prompt_cache_key\":null",
                                          "\"strict\":false",
                                          "\"effort\":\"low\",\"summary\":null"};
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_request(lab, "POST", "/v1/responses", "sk-1",
                                         "{\"model\":\"m\",\"input\":\"a\",\"reasoning\":{\"effort\":\"low\"},"
                                         "\"tools\":[{\"type\":\"function\",\"name\":\"files.read\"}]}");
    expect(lab, request, "b", "\"completed_at\":1");
    for (size_t i = 0; i < COUNT_OF(members); i++) {
        expect(lab, request, NULL, members[i]);
    }
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stop_strings_and_ids_are_returned),
        cmocka_unit_test(other_fields_are_accepted),
        cmocka_unit_test(a_long_prefill_keeps_the_stream_alive),
        cmocka_unit_test(a_response_has_all_required_members),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
