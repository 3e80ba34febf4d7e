/* No tenant takes the router from the others: shared pools, and large requests in slices. */
#include "router/core/router_internal.h"
#include "tests/unit/router/lab.h"

enum { CHOICE_SHIFT = 48 };

static struct lab *lab_with_slots(uint64_t slots)
{
    struct lab *lab = lab_new(1);
    lab->engines[0].running = 100;
    lab->engines[0].submits_end = slots + 1;
    lab_load(lab, 0, false);
    return lab;
}

static uint64_t ask_as_other(struct lab *lab)
{
    return lab_request(lab, "POST", "/v1/completions", "sk-2", "{\"model\":\"m\",\"prompt\":\"abc\"}");
}

/* Of one token, after which the engine has a free slot. */
static void finish(struct lab *lab, uint64_t request, uint64_t choice)
{
    lab_tokens(lab, 0, request | choice << CHOICE_SHIFT, 0, "x");
    lab_finished(lab, 0, request | choice << CHOICE_SHIFT, PROTO_FINISH_LENGTH, 0);
    lab->engines[0].submits_end++;
    lab_load(lab, 0, false);
}

static void a_full_router_sheds_the_largest_tenant_until_both_hold_half(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slots(2);
    lab->router->admit.max[ADMIT_PLACES] = 10;
    uint64_t last = 0;
    for (int i = 0; i < 10; i++) {
        last = lab_complete(lab, "abc", "");
    }
    assert_int_equal(lab_of(lab, lab_complete(lab, "abc", ""))->status, 503);
    for (uint64_t i = 0; i < 5; i++) {
        assert_false(lab_of(lab, last - i)->over);
        assert_false(lab_of(lab, ask_as_other(lab))->over);
        assert_int_equal(lab_of(lab, last - i)->status, 503);
    }
    assert_int_equal(lab_of(lab, ask_as_other(lab))->status, 503);
    assert_int_equal(lab->engines[0].cancels, 0);
    lab_free(lab);
}

static void running_requests_are_shed_only_for_a_much_smaller_tenant(void **state)
{
    (void)state;
    for (size_t pool = 0; pool < ADMIT_POOLS; pool++) {
        struct lab *lab = lab_new(1);
        for (int i = 0; i < 6; i++) {
            lab_complete(lab, "abc", "");
        }
        lab->router->admit.max[pool] = lab->router->admit.used[pool];
        assert_false(lab_of(lab, ask_as_other(lab))->over);
        assert_int_equal(lab_of(lab, ask_as_other(lab))->status, 503);
        assert_int_equal(lab->engines[0].cancels, 1);
        lab_free(lab);
    }
}

static void what_could_never_fit_gets_400_before_it_is_tokenized(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->router->admit.max[ADMIT_MEMORY] = 100000;
    lab->hold_encode = true;
    const uint64_t request = lab_complete(lab, "abc", "\"n\":128");
    assert_over(lab, request, 400);
    assert_true(said(lab, request, "--requests-memory-mib"));
    lab_free(lab);
}

static void a_response_that_outgrows_the_memory_ends(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    char text[190] = "";
    memset(text, 'x', sizeof(text) - 1);
    const uint64_t request = lab_complete(lab, "a", "\"n\":128,\"max_tokens\":199");
    lab->router->admit.max[ADMIT_MEMORY] = lab->router->admit.used[ADMIT_MEMORY];
    for (uint64_t i = 0; i < 128; i++) {
        lab_tokens(lab, 0, request | i << CHOICE_SHIFT, 0, text);
    }
    lab_pass(lab, 50000);
    assert_over(lab, request, 400);
    lab_free(lab);
}

static void inputs_enter_a_few_at_a_time_and_time_out_only_without_progress(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slots(1);
    lab->router->admit.max[ADMIT_PLACES] = 200;
    const uint64_t request = lab_request(lab, "POST", "/v1/completions", "sk-1",
                                         "{\"model\":\"m\",\"prompt\":[\"a\",\"b\",\"c\"],\"n\":100,\"max_tokens\":1}");
    assert_int_equal(router_open_requests(lab->router), REQUEST_WINDOW_STREAMS);
    for (uint64_t i = 0; i < 150; i++) {
        assert_int_equal(router_model(lab->router, "m")->waiting, REQUEST_WINDOW_STREAMS);
        lab_pass(lab, i < 3 ? 20000000 : 0);
        finish(lab, request, i);
    }
    assert_int_equal(lab_last(lab, 0)->ids[0], 'b');
    lab_pass(lab, 29000000);
    assert_false(lab_of(lab, request)->over);
    lab_pass(lab, 2000000);
    assert_over(lab, request, 503);
    lab_free(lab);
}

/* About 760 kB. */
static uint64_t ask_for_echoes(struct lab *lab, bool is_streamed)
{
    struct buf body;
    lab->context = LAB_IDS_MAX;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    buf_init(&body, 1 << 16);
    buf_append_text(&body, "{\"model\":\"m\",\"n\":128,\"max_tokens\":1,\"echo\":true,\"prompt\":\"");
    for (int i = 0; i < 980; i++) {
        buf_append_text(&body, "\\u0001");
    }
    buf_append_text(&body, is_streamed ? "\",\"stream\":true}" : "\"}");
    const uint64_t request = lab_request(lab, "POST", "/v1/completions", "sk-1", buf_text(&body));
    buf_free(&body);
    return request;
}

static void streamed_echoes_begin_a_few_at_a_time(void **state)
{
    (void)state;
    struct lab *lab = lab_new(0);
    const uint64_t request = ask_for_echoes(lab, true);
    lab->engines[0].submits_end = LAB_SUBMITS_MAX;
    assert_int_equal(LIST_ENTRY(list_first(&lab->router->requests), struct request, node)->streams_entered, 90);
    for (uint64_t i = 0; i < 128; i++) {
        finish(lab, request, i);
    }
    assert_over(lab, request, 200);
    lab_free(lab);
}

/* Its first piece is out. */
static uint64_t begin_large_response(struct lab *lab)
{
    const uint64_t request = ask_for_echoes(lab, false);
    lab->hold_turns = true;
    lab->engines[0].submits_end = LAB_SUBMITS_MAX;
    for (uint64_t i = 0; i < 128; i++) {
        finish(lab, request, i);
    }
    assert_int_equal(lab->formatted, 1);
    assert_int_equal(lab_of(lab, request)->text.length, 256 << 10);
    return request;
}

static void a_large_response_leaves_one_piece_in_each_turn_while_its_client_reads(void **state)
{
    (void)state;
    struct lab *lab = lab_new(0);
    const uint64_t request = begin_large_response(lab);
    lab_step(lab, &(struct router_event){.kind = ROUTER_TURN});
    lab->hold_turns = false;
    lab_client(lab, request, ROUTER_CLIENT_FULL);
    lab_pass(lab, 100000000);
    assert_int_equal(lab_of(lab, request)->text.length, 512 << 10);
    lab_client(lab, request, ROUTER_CLIENT_WRITABLE);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "\"completion_tokens\":128"));
    lab_free(lab);
}

static void a_response_that_nobody_reads_gives_way_to_a_tenant_or_to_time(void **state)
{
    (void)state;
    for (int is_shed = 0; is_shed < 2; is_shed++) {
        struct lab *lab = lab_new(0);
        const uint64_t request = begin_large_response(lab);
        lab_client(lab, request, ROUTER_CLIENT_FULL);
        if (is_shed) {
            assert_false(lab_of(lab, ask_as_other(lab))->over);
        } else {
            lab_pass(lab, 121000000);
        }
        assert_true(lab_of(lab, request)->aborted);
        assert_int_equal(router_open_requests(lab->router), is_shed);
        lab_free(lab);
    }
}

static void choices_share_stop_strings_but_not_their_matches(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t first = lab_complete(lab, "a", "\"n\":2,\"stop\":\"xy\""), second = first | 1ULL << CHOICE_SHIFT;
    lab_tokens(lab, 0, first, 0, "x");
    lab_tokens(lab, 0, second, 0, "y");
    assert_int_equal(lab->engines[0].cancels, 0);
    lab_tokens(lab, 0, second, 1, "xy");
    assert_int_equal(lab->engines[0].cancelled_stream, second);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_router_sheds_the_largest_tenant_until_both_hold_half),
        cmocka_unit_test(running_requests_are_shed_only_for_a_much_smaller_tenant),
        cmocka_unit_test(what_could_never_fit_gets_400_before_it_is_tokenized),
        cmocka_unit_test(streamed_echoes_begin_a_few_at_a_time),
        cmocka_unit_test(a_response_that_outgrows_the_memory_ends),
        cmocka_unit_test(inputs_enter_a_few_at_a_time_and_time_out_only_without_progress),
        cmocka_unit_test(a_large_response_leaves_one_piece_in_each_turn_while_its_client_reads),
        cmocka_unit_test(a_response_that_nobody_reads_gives_way_to_a_tenant_or_to_time),
        cmocka_unit_test(choices_share_stop_strings_but_not_their_matches),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
