/* Recent requests: what a router remembers and counts of them, and what it must not. */
#include "base/mem.h"
#include "proto/relay.h"
#include "router/core/router_internal.h"
#include "sched/quota/purse.h"
#include "tests/unit/router/lab.h"
#include "tests/unit/router/lab_images.h"

static struct buf frame;
static struct arena arena;

#define ASK(lab, ...)          ask(lab, (struct proto_requests_ask){__VA_ARGS__})
#define assert_is(bytes, text) assert_string_equal(bytes_to_text((char[400]){0}, 400, bytes), text)

static struct proto_requests ask(struct lab *lab, struct proto_requests_ask question)
{
    struct proto_message answer;
    buf_clear(&frame);
    assert_int_equal(router_tell_requests(lab->router, &question, &frame, NULL), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &answer, NULL), STATUS_OK);
    return answer.any.requests;
}

/* The only one since the last call. */
static struct proto_request_record take(struct lab *lab)
{
    const struct proto_requests all = ASK(lab, .count = 9);
    assert_int_equal(all.requests_count, 1);
    history_free(&lab->router->history);
    history_init(&lab->router->history, 0);
    return all.requests[0];
}

static int set_up(void **state)
{
    buf_init(&frame, RELAY_ANSWER_BYTES_MAX);
    arena_init(&arena, 64 << 20);
    *state = lab_new(2);
    return 0;
}

static int tear_down(void **state)
{
    lab_free(*state);
    buf_free(&frame);
    arena_free(&arena);
    return 0;
}

static void a_slow_request_shows_its_waits_and_replicas_while_open_and_after(void **state)
{
    struct lab *lab = *state;
    lab->hold_encode = true;
    lab->engines[0].running = lab->engines[1].running = 1;
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":3");
    lab_pass(lab, 500000);
    lab_encode(lab);
    assert_int_equal(ASK(lab, .only_slow = true).requests_count, 0);
    lab->engines[1 - lab_where(lab, request)].queued_tokens = 10000; /* or the stream would be taken there */
    lab_pass(lab, 3000000);
    assert_int_equal(ASK(lab, .only_slow = true).requests_count, 1);
    struct proto_request_record one = take(lab);
    assert_int_equal(one.status, 0);
    assert_is(one.waits[1].at, "engine");
    const size_t first = lab_where(lab, request);
    lab->waited_told = 2000001;
    lab->cached_told = 2;
    lab_tokens(lab, first, request, 0, "x");
    lab_down(lab, first);
    lab_pass(lab, 1000000);
    lab_tokens(lab, 1 - first, request, 0, "yz");
    lab_finished(lab, 1 - first, request, PROTO_FINISH_LENGTH, 0);
    one = take(lab);
    assert_true(one.status == 200 && one.is_slow && one.ttft_us == 3500000 && one.total_us == 4500000);
    assert_int_equal(one.waits_count, 3);
    assert_true(bytes_is(one.waits[0].at, "tokenize") && one.waits[0].took_us == 500000);
    assert_true(bytes_is(one.waits[1].at, "engine queue") && one.waits[1].took_us == 2000000);
    assert_true(bytes_is(one.waits[2].at, "prefill") && one.waits[2].took_us == 1000000);
    assert_true(one.failovers == 1 && one.attempts_count == 2 && bytes_contains(one.attempts[0].chosen, "best of 2"));
    assert_is(one.attempts[0].left, "disconnected");
    assert_true(one.wait_us == 2500000 && one.gap_us == 1000000 && bytes_is(one.gap_cause, "failover"));
    assert_true(one.prompt_tokens == 4 && one.cached_tokens == 1 && one.output_tokens == 3);
    assert_int_equal(one.cost, 3 * LAB_PRICE_INPUT + LAB_PRICE_CACHED + 3 * LAB_PRICE_OUTPUT);
}

static void a_gap_has_its_cause_while_it_lasts_and_after_its_client_has_left(void **state)
{
    struct lab *lab = *state;
    static const char *const causes[] = {"engine", "paused", "client"};
    lab->engines[0].running = lab->engines[1].running = 1;
    for (size_t i = 0; i < COUNT_OF(causes); i++) {
        const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":3,\"stream\":true");
        const size_t engine = lab_where(lab, request);
        struct proto_stream_tokens pause = {.stream = request, .attempt = 1, .is_paused = true};
        lab_tokens(lab, engine, request, 0, "x");
        if (i == 1) {
            lab_frame(
                lab, engine, PROTO_TOKENS,
                &(struct proto_tokens){.epoch = lab->engines[engine].epoch, .streams = &pause, .streams_count = 1});
        } else if (i == 2) {
            lab_client(lab, request, ROUTER_CLIENT_FULL);
        }
        lab_pass(lab, 500000);
        assert_int_equal(take(lab).gap_us, 500000);
        lab_pass(lab, 500000);
        lab_client(lab, request, ROUTER_CLIENT_GONE);
        const struct proto_request_record one = take(lab);
        assert_is(one.gap_cause, causes[i]);
        assert_int_equal(one.gap_us, 1000000);
        assert_int_equal(one.paused_us, i == 1 ? 1000000 : 0);
    }
}

/* Tokens come 300 ms apart, so a group of them would take longer than the gap. */
static void a_gap_beside_a_queue_is_a_preemption_unless_tokens_come_in_groups(void **state)
{
    struct lab *lab = *state;
    lab->engines[0].waiting = lab->engines[1].waiting = 1;
    for (int streams = 0; streams < 2; streams++) {
        const uint64_t request =
            lab_complete(lab, "abcd", streams ? "\"max_tokens\":9,\"stream\":true" : "\"max_tokens\":9");
        for (size_t i = 0; i < 4; i++) {
            lab_pass(lab, 300000);
            lab_tokens(lab, lab_where(lab, request), request, i, "x");
        }
        lab_pass(lab, 4000000);
        lab_client(lab, request, ROUTER_CLIENT_GONE);
        assert_is(take(lab).gap_cause, streams ? "preempted" : "engine");
    }
}

static void a_wait_in_vain_counts(void **state)
{
    struct lab *lab = *state;
    lab_down(lab, 0);
    lab_down(lab, 1);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":3");
    lab_pass(lab, 1500000);
    assert_int_equal(take(lab).wait_us, 1500000);
    lab_client(lab, request, ROUTER_CLIENT_GONE);
    assert_int_equal(take(lab).wait_us, 1500000);
}

static void a_refusal_names_its_gate(void **state)
{
    struct lab *lab = *state;
    lab->budgets[0] = 1 << PURSE_TOTAL_TOKENS;
    lab_view(lab, 2, PROTO_REPLICA_READY);
    (void)lab_complete(lab, "abcd", "\"max_tokens\":3");
    lab_pass(lab, 4000000);
    const struct proto_request_record one = take(lab);
    assert_is(one.gate, "budget");
    assert_is(one.waits[0].at, "budget");
    assert_is(one.code, "budget_unavailable");
}

static void a_prompt_that_is_too_long_is_not_output(void **state)
{
    (void)lab_complete(*state, "abcd", "\"max_tokens\":9999");
    const struct proto_request_record one = take(*state);
    assert_true(bytes_contains(one.reason, "4 in the prompt"));
    assert_int_equal(one.output_tokens, 0);
}

static void only_operators_learn_whose_key_has_ended(void **state)
{
    struct lab *lab = *state;
    for (int i = 0; i < 3; i++) { /* revoked; expired by this router's clock; then removed by the leader */
        lab->expires_s = i > 0;
        lab->revoked = i != 1;
        lab_view(lab, 2, PROTO_REPLICA_READY);
        assert_true(said(lab, lab_request(lab, "GET", "/v1/models", "sk-2", ""),
                         i > 0 ? "\"This API key expired at 1970" : "\"Incorrect API key provided.\""));
        const struct proto_request_record one = take(lab);
        assert_true(one.status == 401 && bytes_is(one.tenant, "t2") && one.key.length == 12);
        assert_true(bytes_contains(one.reason, i > 0 ? "expired at 1970-01-01T00:00:01Z" : "was revoked"));
    }
    (void)lab_head(lab, "POST", "/v1/completions", "sk-3");
    assert_is(take(lab).tenant, "");
}

static void former_keys_are_bounded(void **state)
{
    struct former_keys *keys = &((struct lab *)*state)->router->view.former;
    uint8_t hash[32] = {0};
    for (uint32_t i = 0; i < 3 * FORMER_KEYS_MAX; i++) {
        store_u32le(hash + 8, i);
        former_keys_add(keys, &(struct proto_view_key){.hash = bytes_of(hash, sizeof(hash))});
    }
    assert_int_equal(keys->by_hash.count, FORMER_KEYS_MAX);
    assert_non_null(map_get(&keys->by_hash, bytes_of(hash, sizeof(hash))));
}

static void polls_leave_no_trace_and_bad_bytes_do(void **state)
{
    static const char *const paths[] = {"/health",   "/ready",       "/metrics",          "/ui",
                                        "/ui/fleet", "/favicon.ico", "/v2/models/m/ready"};
    for (size_t i = 0; i < COUNT_OF(paths); i++) {
        (void)lab_request(*state, "GET", paths[i], NULL, "");
    }
    (void)lab_request(*state, "GET", "/v1/v1/\xff", "sk-1", "");
    const struct proto_request_record one = take(*state);
    assert_true(one.status == 404 && bytes_is(one.tenant, "t1") && bytes_is(one.path, "/v1/v1/"));
    assert_is(one.reason, "Unknown request URL: GET /v1/v1/");
}

static void no_error_carries_what_the_client_wrote(void **state)
{
    static const char *const bodies[] = {
        "{\"prompt\":\"a\",\"model\":\"m\",\"MARKER\":1}",
        "{\"prompt\":\"a\",\"model\":\"my MARKER\"}",
        "{\"prompt\":\"a\",\"model\":\"m` MARKER\"}",
        "{\"prompt\":\"a\",\"model\":\"m\",\"logit_bias\":{\"MARKER\":1}}",
        "{\"prompt\":\"a\",\"model\":\"m\",\"structured_outputs\":{\"MARKER\":1}}",
        "{\"prompt\":\"a\",\"model\":\"m\",\"max_tokens\":3}", /* the engine quotes it */
    };
    struct lab *lab = *state;
    lab->router->config.strict_fields = true;
    for (size_t i = 0; i < COUNT_OF(bodies); i++) {
        const uint64_t request = lab_request(lab, "POST", "/v1/completions?MARKER", "sk-1", bodies[i]);
        const size_t at = lab_where(lab, request);
        if (at < LAB_ENGINES) {
            lab_frame(lab, at, PROTO_REFUSED,
                      &(struct proto_refused){.stream = request,
                                              .epoch = lab->engines[at].epoch,
                                              .attempt = 1,
                                              .status = bytes_of_text(status_name(STATUS_INVALID)),
                                              .detail = BYTES_LITERAL("MARKER")});
        }
        assert_true(said(lab, request, "MARKER"));
        assert_true(bytes_contains(take(lab).reason, "…"));
        assert_false(bytes_contains(buf_bytes(&frame), "MARKER"));
    }
    (void)lab_request(lab, "POST", "/v1/completions", "sk-1", "{\"prompt\":\"a\",\"model\":\"gpt-4o\"}");
    assert_true(bytes_contains(take(lab).reason, "`gpt-4o` does not exist"));
    (void)lab_complete(lab, "a", "\"temperature\":\"hot\"");
    assert_true(bytes_contains(take(lab).reason, "'temperature'"));
}

static void flood(struct lab *lab, const char *tenant, unsigned status, size_t count)
{
    static char reason[300];
    memset(reason, 'x', sizeof(reason));
    for (size_t i = 0; i < count; i++) {
        history_add(&lab->router->history, &(struct proto_request_record){.tenant = bytes_of_text(tenant),
                                                                          .status = status,
                                                                          .came_us = ++lab->now_us,
                                                                          .reason = bytes_of(reason, sizeof(reason))});
    }
}

static void floods_push_out_their_own_kind(void **state)
{
    struct lab *lab = *state;
    flood(lab, "quiet", 429, 100);
    flood(lab, "loud", 200, 10000);
    flood(lab, "", 401, 10000);
    flood(lab, "loud", 429, 10000);
    assert_int_equal(ASK(lab, .tenant = BYTES_LITERAL("quiet")).requests_count, 100);
    assert_int_equal(ASK(lab, .since_us = lab->now_us - 2).requests_count, 3);
    assert_int_equal(lab->router->history.ring_counts[HISTORY_TROUBLE], HISTORY_RING_RECORDS);
    const struct proto_requests most = ASK(lab, .count = 1000);
    assert_true(most.has_more && most.requests_count > 300 && most.requests[0].came_us == lab->now_us);
    lab->now_us += 7200000000;
    flood(lab, "loud", 429, 100);
    assert_int_equal(ASK(lab, .tenant = BYTES_LITERAL("quiet")).requests_count, 0);
}

/* `tenant` NULL: of all. Each row must have its model. */
static uint64_t counted(struct lab *lab, const char *tenant)
{
    struct proto_router_report report = {0};
    uint64_t sum = 0;
    router_report_counts(lab->router, &report);
    assert_in_range(report.counts_count, 0, TALLY_ROUTER_ROWS);
    for (size_t i = 0; i < report.counts_count; i++) {
        assert_true(report.counts[i].model.length > 0);
        sum += tenant == NULL || bytes_is(report.counts[i].tenant, tenant) ? report.counts[i].count : 0;
    }
    mem_free(report.counts);
    return sum;
}

static void counts_are_bounded_complete_and_last_five_minutes(void **state)
{
    struct lab *lab = *state;
    for (int i = 0; i < 20000; i++) {
        char model[16], tenant[16];
        (void)snprintf(model, sizeof(model), "model%d", i / 100);
        (void)snprintf(tenant, sizeof(tenant), "tenant%d", i % 100);
        tally_add(&lab->router->tally,
                  (struct proto_request_count){
                      .model = bytes_of_text(model), .tenant = bytes_of_text(tenant), .status = 200, .count = 1},
                  TALLY_ROUTER_ROWS, lab->now_us);
    }
    static const uint64_t all[] = {20001, 20002, 20003, 3, 3};
    for (uint64_t i = 0; i < COUNT_OF(all); i++) {
        (void)lab_complete(lab, "abcd", "\"max_tokens\":9999");
        assert_int_equal(counted(lab, NULL), all[i]);
        assert_int_equal(counted(lab, "t1"), MIN_OF(i + 1, 3U));
        lab_pass(lab, 100000000);
    }
    assert_int_equal(lab->router->tally.rows.count, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void a_key_is_searched_before_the_list_is_cut(void **state)
{
    struct lab *lab = *state;
    for (uint64_t i = 0; i < 5; i++) {
        history_add(&lab->router->history,
                    &(struct proto_request_record){
                        .came_us = i, .status = 200, .key = bytes_of_text(i == 0 ? "quiet" : "busy")});
    }
    const struct proto_requests found = ASK(lab, .key = BYTES_LITERAL("quiet"), .count = 2);
    assert_int_equal(found.requests_count, 1);
    assert_is(found.requests[0].key, "quiet");
}

static void a_servers_refusal_of_images_is_not_recorded(void **state)
{
    struct lab *lab = *state;
    lab_see(lab, 2);
    const uint64_t request = lab_chat(lab, LAB_SHOW(LAB_IMAGE("")));
    const size_t engine = lab_where(lab, request);
    const struct proto_refused refused = {
        .epoch = lab->engines[engine].epoch,
        .stream = request,
        .attempt = 1,
        .status = BYTES_LITERAL("invalid"),
        .detail = BYTES_LITERAL("too long: my secret"),
    };
    lab_frame(lab, engine, PROTO_REFUSED, &refused);
    assert_true(said(lab, request, "my secret"));
    (void)take(lab);
    assert_true(bytes_contains(buf_bytes(&frame), "too long with its images"));
    assert_false(bytes_contains(buf_bytes(&frame), "my secret"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_slow_request_shows_its_waits_and_replicas_while_open_and_after),
        TEST(a_servers_refusal_of_images_is_not_recorded),
        TEST(a_key_is_searched_before_the_list_is_cut),
        TEST(a_gap_has_its_cause_while_it_lasts_and_after_its_client_has_left),
        TEST(a_gap_beside_a_queue_is_a_preemption_unless_tokens_come_in_groups),
        TEST(a_wait_in_vain_counts),
        TEST(a_refusal_names_its_gate),
        TEST(a_prompt_that_is_too_long_is_not_output),
        TEST(only_operators_learn_whose_key_has_ended),
        TEST(former_keys_are_bounded),
        TEST(polls_leave_no_trace_and_bad_bytes_do),
        TEST(no_error_carries_what_the_client_wrote),
        TEST(floods_push_out_their_own_kind),
        TEST(counts_are_bounded_complete_and_last_five_minutes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
