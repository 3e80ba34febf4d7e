/* Limits at the gate: whoever reaches one learns when to come again, and nobody is refused because no leader answers. */
#include "base/arena.h"
#include "router/core/router_internal.h"
#include "sched/quota/share.h"
#include "tests/unit/router/lab_images.h"
#include "tests/unit/router/lab_pair.h"

/* The leader gives all that there is, but for what others use. */
static bool answer_one(struct lab *lab, uint64_t elsewhere)
{
    struct arena arena;
    struct proto_message ask;
    struct error error;
    struct proto_limit_given given[LIMIT_KINDS];
    if (lab->limit_ask.length == 0) {
        return false;
    }
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(&lab->limit_ask), &arena, &ask, &error), STATUS_OK);
    buf_clear(&lab->limit_ask);
    const struct proto_limit_ask *asked = &ask.any.limit_ask;
    assert_true(bytes_equal(asked->router, BYTES_LITERAL("r1")) && asked->shares_count <= LIMIT_KINDS);
    for (size_t i = 0; i < asked->shares_count; i++) {
        const struct proto_limit_share *share = &asked->shares[i];
        const uint64_t limit = lab->limits[share->kind];
        assert_true(bytes_equal(share->owner, BYTES_LITERAL("tenant/t1")));
        given[i] = (struct proto_limit_given){.owner = share->owner,
                                              .kind = share->kind,
                                              .held = limit - MIN_OF(elsewhere, limit),
                                              .keep = UINT64_MAX,
                                              .elsewhere = elsewhere};
    }
    const struct proto_message said = {.opcode = PROTO_LIMIT_ANSWER,
                                       .any.limit_answer = {.session = asked->session,
                                                            .sequence = asked->sequence,
                                                            .term = 1,
                                                            .shares = given,
                                                            .shares_count = asked->shares_count}};
    lab_leader_says(lab, &said);
    arena_free(&arena);
    return true;
}

static void answer(struct lab *lab, uint64_t elsewhere)
{
    while (answer_one(lab, elsewhere)) {
    }
}

/* "t1" has these limits. */
static struct lab *new_lab(uint64_t requests, uint64_t tokens, uint64_t streams)
{
    struct lab *lab = lab_new(1);
    lab->limits[LIMIT_REQUESTS] = requests;
    lab->limits[LIMIT_TOKENS] = tokens;
    lab->limits[LIMIT_STREAMS] = streams;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_pass(lab, 50000);
    answer(lab, 0);
    return lab;
}

static void pass(struct lab *lab, uint64_t us)
{
    for (uint64_t end_us = lab->now_us + us; lab->now_us < end_us;) {
        lab_pass(lab, 50000);
        answer(lab, 0);
    }
}

static void end_answer(struct lab *lab, uint64_t request)
{
    lab_tokens(lab, 0, request, 0, "xyz");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_int_equal(lab_of(lab, request)->status, 200);
}

static void who_reaches_a_limit_learns_when_to_come_again(void **state)
{
    (void)state;
    struct lab *lab = new_lab(2, 0, 0);
    const uint64_t first = lab_complete(lab, "abcd", "\"max_tokens\":3");
    assert_int_equal(lab->engines[0].submits_count, 0); /* the leader is asked */
    answer(lab, 0);
    assert_int_equal(lab->engines[0].submits_count, 1);
    end_answer(lab, first);
    assert_string_equal(lab_of(lab, first)->header,
                        "x-ratelimit-limit-requests: 2\r\nx-ratelimit-remaining-requests: 1\r\n"
                        "x-ratelimit-reset-requests: 1m1s\r\n");
    pass(lab, 10000000);
    const uint64_t second = lab_complete(lab, "abcd", "\"max_tokens\":3");
    end_answer(lab, second); /* from what is at hand */
    const uint64_t third = lab_complete(lab, "abcd", "\"max_tokens\":3");
    assert_over(lab, third, 429);
    assert_true(said(lab, third, "\"type\":\"rate_limit_error\",\"param\":null,\"code\":\"rate_limit_exceeded\""));
    assert_true(said(lab, third, "Rate limit reached for tenant `t1`: 2 requests per minute."));
    assert_in_range(lab_of(lab, third)->retry_after_s, 50, 51);
    const uint64_t generate = lab_request(lab, "POST", "/v2/models/m/generate", "sk-1", "{\"text_input\":\"abcd\"}");
    assert_over(lab, generate, 429);
    assert_true(said(lab, generate, "{\"error\":\"Rate limit reached") && lab_of(lab, generate)->retry_after_s >= 50);
    lab->is_anthropic = true;
    const uint64_t message =
        lab_request(lab, "POST", "/v1/messages", "sk-1",
                    "{\"model\":\"m\",\"max_tokens\":9,\"messages\":[{\"role\":\"user\",\"content\":\"abcd\"}]}");
    assert_over(lab, message, 429);
    assert_true(said(lab, message, "\"type\":\"rate_limit_error\",\"message\":\"Rate limit reached"));
    assert_non_null(strstr(lab_of(lab, message)->header, "anthropic-ratelimit-requests-limit: 2\r\n"));
    lab->is_anthropic = false;
    pass(lab, 52000000);
    const uint64_t later = lab_complete(lab, "abcd", "\"max_tokens\":3");
    end_answer(lab, later);
    const uint64_t other = lab_request(lab, "POST", "/v1/completions", "sk-2", "{\"model\":\"m\",\"prompt\":\"a\"}");
    assert_int_equal(lab_where(lab, other), 0);
    assert_string_equal(lab_of(lab, other)->header, "");
    lab_free(lab);
}

static void answers_count_and_are_never_held_up(void **state)
{
    (void)state;
    struct lab *lab = new_lab(0, 10, 0);
    const uint64_t large = lab_complete(lab, "abcdefghijk", "\"max_tokens\":3");
    answer(lab, 0);
    assert_over(lab, large, 429);
    assert_true(said(lab, large, "it needs 11, and the limit is 10 tokens per minute"));
    assert_int_equal(lab_of(lab, large)->retry_after_s, 0);
    const uint64_t long_one = lab_complete(lab, "abcd", "\"max_tokens\":30");
    answer(lab, 0);
    lab_tokens(lab, 0, long_one, 0, "123456789012345678901234567890");
    lab_finished(lab, 0, long_one, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, long_one, 200);
    pass(lab, 1000000);
    const uint64_t next = lab_complete(lab, "a", "\"max_tokens\":3");
    assert_over(lab, next, 429);
    lab_free(lab);
}

static void answers_at_once_are_limited(void **state)
{
    (void)state;
    struct lab *lab = new_lab(0, 0, 2);
    const uint64_t two = lab_complete(lab, "abcd", "\"max_tokens\":3,\"n\":2");
    answer(lab, 0);
    assert_int_equal(lab->engines[0].submits_count, 2);
    const uint64_t refused = lab_complete(lab, "abcd", "\"max_tokens\":3");
    assert_int_equal(lab_of(lab, refused)->status, 429);
    assert_int_equal(lab_of(lab, refused)->retry_after_s, 2);
    lab_client(lab, two, ROUTER_CLIENT_GONE);
    const uint64_t next = lab_complete(lab, "abcd", "\"max_tokens\":3");
    assert_int_equal(lab_where(lab, next), 0);
    lab_free(lab);
}

static void what_others_use_counts(void **state)
{
    (void)state;
    struct lab *lab = new_lab(5, 0, 0);
    const uint64_t waits = lab_complete(lab, "abcd", "\"max_tokens\":3");
    answer(lab, 5); /* they use it all */
    assert_over(lab, waits, 429);
    const uint64_t goes = lab_complete(lab, "abcd", "\"max_tokens\":3");
    answer(lab, 4);
    assert_int_equal(lab_where(lab, goes), 0);
    lab_free(lab);
}

static void without_a_leader_limits_hold_for_the_router_alone(void **state)
{
    (void)state;
    struct lab *lab = new_lab(2, 0, 0);
    const uint64_t first = lab_complete(lab, "abcd", "\"max_tokens\":3");
    lab_pass(lab, SHARE_HOLDS_US - 200000);
    assert_false(lab_of(lab, first)->over);
    assert_int_equal(lab->engines[0].submits_count, 0);
    lab->now_us += 60000000; /* the process stood still: the answer may be in its socket */
    lab_pass(lab, 50000);
    assert_int_equal(lab->engines[0].submits_count, 0);
    lab_pass(lab, 200000);
    assert_int_equal(lab_where(lab, first), 0);
    const uint64_t second = lab_complete(lab, "abcd", "\"max_tokens\":3"),
                   third = lab_complete(lab, "abcd", "\"max_tokens\":3");
    assert_int_equal(lab_where(lab, second), 0);
    assert_int_equal(lab_of(lab, third)->status, 429);
    pass(lab, 1200000);
    assert_int_equal(lab_of(lab, lab_complete(lab, "abcd", "\"max_tokens\":3"))->status,
                     429); /* nothing is forgotten */
    lab_free(lab);
}

static void without_a_leader_each_router_has_its_part_and_at_least_one_request(void **state)
{
    (void)state;
    static const struct {
        uint64_t requests, tokens, streams, routers, passes;
    } cases[] = {{10, 0, 0, 2, 5}, {10, 0, 0, 3, 3}, {2, 0, 0, 5, 1}, {0, 24, 0, 2, 3},
                 {0, 6, 0, 2, 1},  {0, 3, 0, 2, 0},  {0, 0, 4, 2, 2}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct lab *lab = new_lab(cases[i].requests, cases[i].tokens, cases[i].streams);
        uint64_t passes = 0;
        lab->router->shares.routers = cases[i].routers;
        lab_pass(lab, SHARE_HOLDS_US + 200000);
        while (lab_of(lab, lab_complete(lab, "abcd", "\"max_tokens\":3"))->status != 429) {
            assert_true(++passes <= cases[i].passes);
        }
        assert_int_equal(passes, cases[i].passes);
        lab_free(lab);
    }
}

static void an_image_counts_as_the_guess_until_the_server_has_counted(void **state)
{
    (void)state;
    struct lab *lab = new_lab(0, 3300, 0);
    lab_see(lab, 1);
    static const uint64_t counts[] = {10, 10, 10, 1700};
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        const uint64_t request = lab_chat(lab, LAB_SHOW(LAB_IMAGE("")));
        answer(lab, 0);
        lab_pass(lab, 1000000);
        lab->image_tokens = counts[i];
        lab_tokens(lab, 0, request, 0, "x");
        lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    }
    assert_over(lab, lab_chat(lab, LAB_SHOW(LAB_IMAGE(""))), 429);
    lab_free(lab);
}

static void a_request_that_moves_to_other_weights_counts_once(void **state)
{
    (void)state;
    struct lab *lab = new_lab(1, 0, 0);
    const uint64_t request = lab_complete(lab, "ab", "");
    answer(lab, 0);
    assert_int_equal(lab_where(lab, request), 0);
    lab->version = lab->weights = 9;
    lab->engines[0].is_new = lab->has_no_former = true;
    lab->engines[0].epoch++;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    pass(lab, 1000000);
    lab_tokens(lab, 0, request, 0, "x");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    assert_over(lab, request, 200);
    assert_over(lab, lab_complete(lab, "cd", ""), 429);
    lab_free(lab);
}

static void a_request_that_returns_from_its_fallback_counts_once(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair);
    pair.models[0].fallback_model = BYTES_LITERAL("o");
    pair.tenants[0].takes_fallback = true;
    pair.tenants[0].limit_requests = pair.lab->limits[LIMIT_REQUESTS] = 1;
    pair_view(&pair);
    lab_down(pair.lab, 0);
    pass(pair.lab, 100000);
    const uint64_t request = lab_complete(pair.lab, "ab", "");
    pass(pair.lab, 100000);
    assert_int_equal(lab_where(pair.lab, request), 1);
    lab_down(pair.lab, 1);
    lab_up(pair.lab, 0);
    pass(pair.lab, 200000);
    assert_int_equal(pair_answer(&pair, request, "x", PROTO_FINISH_STOP), 0);
    const uint64_t next = lab_complete(pair.lab, "ab", "");
    pass(pair.lab, 2000000);
    assert_over(pair.lab, next, 429);
    lab_free(pair.lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_that_returns_from_its_fallback_counts_once),
        cmocka_unit_test(who_reaches_a_limit_learns_when_to_come_again),
        cmocka_unit_test(answers_count_and_are_never_held_up),
        cmocka_unit_test(answers_at_once_are_limited),
        cmocka_unit_test(what_others_use_counts),
        cmocka_unit_test(without_a_leader_limits_hold_for_the_router_alone),
        cmocka_unit_test(without_a_leader_each_router_has_its_part_and_at_least_one_request),
        cmocka_unit_test(an_image_counts_as_the_guess_until_the_server_has_counted),
        cmocka_unit_test(a_request_that_moves_to_other_weights_counts_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
