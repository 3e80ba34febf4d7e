/* Promises about engines of other kinds: what one can't do is a 400 that names field and engine, and its own stall limit
 * counts. */
#include "base/check.h"
#include "tests/unit/router/lab.h"

static void restart(struct lab *lab, size_t engine)
{
    lab_down(lab, engine);
    lab_up(lab, engine);
}

static void what_the_engine_lacks_is_refused_by_name(void **state)
{
    (void)state;
    static const struct {
        uint64_t feature;
        const char *members, *param;
    } rows[] = {
        {PROTO_FEATURE_SCORES, "\"logprobs\":2", "\"param\":\"logprobs\""},
        {PROTO_FEATURE_PROMPT_SCORES, "\"logprobs\":2,\"echo\":true", "\"param\":\"echo\""},
        {PROTO_FEATURE_MIN_TOKENS, "\"min_tokens\":2", "\"param\":\"min_tokens\""},
        {PROTO_FEATURE_BIASES, "\"logit_bias\":{\"5\":1}", "\"param\":\"logit_bias\""},
        {PROTO_FEATURE_PENALTIES, "\"frequency_penalty\":1", "\"param\":\"frequency_penalty\""},
        {PROTO_FEATURE_GRAMMARS, "\"guided_choice\":[\"a\"]", "\"param\":\"guided_choice\""},
        {PROTO_FEATURE_IGNORE_EOS, "\"ignore_eos\":true", "\"param\":\"ignore_eos\""},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct lab *lab = lab_new(1);
        lab->keeps = true;
        lab->lacks = rows[i].feature;
        restart(lab, 0);
        const uint64_t request = lab_complete(lab, "abc", rows[i].members);
        assert_over(lab, request, 400);
        if (!said(lab, request, rows[i].param) || !said(lab, request, "engine other")) {
            fail_msg("%s: %s", rows[i].members, buf_text(&lab_of(lab, request)->text));
        }
        assert_int_equal(lab->engines[0].submits_count, 0);
        lab->lacks = 0; /* as engines of 0.2.0 say */
        restart(lab, 0);
        (void)lab_complete(lab, "abc", rows[i].members);
        assert_int_equal(lab->engines[0].submits_count, 1);
        lab_free(lab);
    }
}

static void a_plain_request_needs_no_feature(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->lacks = UINT64_MAX;
    restart(lab, 0);
    (void)lab_complete(lab, "abc", "\"max_tokens\":5");
    assert_int_equal(lab->engines[0].submits_count, 1);
    lab_free(lab);
}

static void a_replica_may_stand_still_for_as_long_as_it_said(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    lab->stall_ms = 60000;
    restart(lab, 0);
    restart(lab, 1);
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":5,\"stream\":true");
    const size_t first = lab_where(lab, request);
    lab->engines[first].running = 1;
    lab->engines[first].stands_still = true;
    lab_pass(lab, 59000000);
    assert_int_equal(lab_where(lab, request), first);
    lab_pass(lab, 2000000);
    assert_int_equal(lab_where(lab, request), 1 - first);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_the_engine_lacks_is_refused_by_name),
        cmocka_unit_test(a_plain_request_needs_no_feature),
        cmocka_unit_test(a_replica_may_stand_still_for_as_long_as_it_said),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
