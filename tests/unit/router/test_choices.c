/* Several answers to one request: streams of their own that come together in what the client reads. */
#include "router/core/router_internal.h"
#include "tests/unit/router/lab.h"

enum { CHOICE_SHIFT = 48 };

static uint64_t choice(uint64_t request, uint64_t number)
{
    return request | number << CHOICE_SHIFT;
}

static void answer(struct lab *lab, uint64_t request, uint64_t number, const char *text)
{
    lab_tokens(lab, 0, choice(request, number), 0, text);
    lab_finished(lab, 0, choice(request, number), PROTO_FINISH_LENGTH, 0);
}

static void answers_stand_in_their_order(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "ab", "\"n\":3,\"max_tokens\":2");
    assert_int_equal(lab->engines[0].submits_count, 3);
    answer(lab, request, 2, "zz");
    answer(lab, request, 0, "xx");
    assert_false(lab_of(lab, request)->over);
    answer(lab, request, 1, "yy");
    assert_over(lab, request, 200);
    assert_true(said(lab, request,
                     "[{\"index\":0,\"text\":\"xx\",\"logprobs\":null,\"finish_reason\":\"length\"},"
                     "{\"index\":1,\"text\":\"yy\""));
    assert_true(said(lab, request, "\"prompt_tokens\":2,\"completion_tokens\":6"));
    lab_free(lab);
}

static void each_prompt_has_its_answers(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request =
        lab_request(lab, "POST", "/v1/completions", "sk-1",
                    "{\"model\":\"m\",\"prompt\":[\"a\",\"bcd\"],\"n\":2,\"max_tokens\":1,\"stream\":true,"
                    "\"stream_options\":{\"include_usage\":true}}");
    assert_int_equal(lab->engines[0].submits[1].prompt_tokens, 1);
    assert_int_equal(lab->engines[0].submits[2].prompt_tokens, 3);
    for (uint64_t i = 0; i < 4; i++) {
        answer(lab, request, i, "x");
    }
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "{\"index\":3,\"text\":\"x\""));
    assert_true(said(lab, request, "\"choices\":[],\"usage\":{\"prompt_tokens\":4,\"completion_tokens\":4"));
    lab_free(lab);
}

static void a_chats_choices_open_in_order(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request =
        lab_request(lab, "POST", "/v1/chat/completions", "sk-1",
                    "{\"model\":\"m\",\"n\":3,\"stream\":true,\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]}");
    answer(lab, request, 2, "z");
    answer(lab, request, 0, "x");
    answer(lab, request, 1, "y");
    assert_over(lab, request, 200);
    char order[8] = "";
    const char *at = buf_text(&lab_of(lab, request)->text);
    for (size_t i = 0; i + 1 < sizeof(order) && (at = strstr(at + 1, ",\"delta\":{\"role\"")) != NULL; i++) {
        order[i] = at[-1]; /* its index */
    }
    assert_string_equal(order, "012");
    lab_free(lab);
}

static void who_fails_ends_the_others(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "ab", "\"n\":3");
    lab_refused(lab, 0, choice(request, 1), false, "invalid");
    assert_over(lab, request, 400);
    assert_int_equal(lab->engines[0].cancels, 2);
    lab_free(lab);
}

static void a_client_that_goes_ends_them_all(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = lab_complete(lab, "ab", "\"n\":4,\"stream\":true");
    answer(lab, request, 0, "x");
    lab_client(lab, request, ROUTER_CLIENT_GONE);
    assert_int_equal(router_open_requests(lab->router), 0);
    lab_free(lab);
}

static void a_response_that_is_too_large_fails_alone(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->router->config.whole_bytes_max = 1000;
    const uint64_t large = lab_complete(lab, "ab", "\"n\":20,\"max_tokens\":1");
    const uint64_t small = lab_complete(lab, "ab", "\"max_tokens\":1");
    for (uint64_t i = 0; i < 20; i++) {
        answer(lab, large, i, "x");
    }
    answer(lab, small, 0, "x");
    assert_over(lab, large, 400);
    assert_true(said(lab, large, "response_too_large"));
    assert_over(lab, small, 200);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(answers_stand_in_their_order),     cmocka_unit_test(each_prompt_has_its_answers),
        cmocka_unit_test(a_chats_choices_open_in_order),    cmocka_unit_test(who_fails_ends_the_others),
        cmocka_unit_test(a_client_that_goes_ends_them_all), cmocka_unit_test(a_response_that_is_too_large_fails_alone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
