/* What is counted equals the usage of the answers, whatever becomes of them, and reaches the coordinators. */
#include "base/arena.h"
#include "proto/exchange/prepaid.h"
#include "router/console/console_costs.h"
#include "tests/unit/router/lab.h"

enum { CHOICE_SHIFT = 48 };

/* Of all rows, whatever batch they are in. */
static struct book_row sum(const struct lab *lab)
{
    struct book_row sum = {0};
    for (size_t i = 0; i < BOOK_BATCHES; i++) {
        for (size_t j = 0; j < lab->book->batches[i].rows_count; j++) {
            const struct book_row *row = &lab->book->batches[i].rows[j];
            assert_string_equal(row->whose.tenant, "t1");
            assert_string_equal(row->whose.model, "m");
            assert_int_equal(strlen(row->whose.key), 12);
            sum.requests += row->requests;
            sum.input_tokens += row->input_tokens;
            sum.cached_tokens += row->cached_tokens;
            sum.output_tokens += row->output_tokens;
            sum.amount += row->amount;
            book_row_add(&sum, &(struct book_row){.pinned_token_hours = row->pinned_token_hours});
        }
    }
    return sum;
}

static void assert_used(const struct lab *lab, uint64_t requests, uint64_t input, uint64_t cached, uint64_t output)
{
    const struct book_row used = sum(lab);
    assert_int_equal(used.requests, requests);
    assert_int_equal(used.input_tokens, input);
    assert_int_equal(used.cached_tokens, cached);
    assert_int_equal(used.output_tokens, output);
    assert_int_equal(used.amount, (input - cached) * LAB_PRICE_INPUT + cached * LAB_PRICE_CACHED +
                                      output * LAB_PRICE_OUTPUT + (uint64_t)used.pinned_token_hours * LAB_PRICE_PINNED);
}

static void an_answer_costs_what_its_usage_says(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":5");
    assert_used(lab, 0, 0, 0, 0);
    lab->cached_told = 1 + 3;
    lab_tokens(lab, 0, request, 0, "h");
    assert_used(lab, 1, 4, 3, 1);
    lab->cached_told = 0;
    lab_tokens(lab, 0, request, 1, "i$");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 3);
    assert_true(said(lab, request, "\"prompt_tokens\":4,\"completion_tokens\":3"));
    assert_used(lab, 1, 4, 3, 3);
    lab_free(lab);
}

static void a_pin_is_charged_once_and_only_if_an_engine_made_it(void **state)
{
    (void)state;
    static const char prompt[] = "a prompt of more than two blocks", members[] = "\"prompt_cache_retention\":\"24h\"";
    struct lab *lab = lab_new(2);
    lab->cached_told = 1;
    uint64_t request = lab_complete(lab, prompt, members);
    lab_tokens(lab, lab_where(lab, request), request, 0, "$"); /* an engine that does not pin */
    assert_int_equal(sum(lab).pinned_token_hours, 0);
    lab->pinned_tokens = 16;
    lab->pinned_token_hours = 16 * 24;
    request = lab_complete(lab, prompt, members);
    lab_tokens(lab, lab_where(lab, request), request, 0, "h");
    lab_down(lab, lab_where(lab, request));
    lab_pass(lab, 100000);
    lab_tokens(lab, lab_where(lab, request), request, 0, "i$");
    lab_finished(lab, lab_where(lab, request), request, PROTO_FINISH_STOP, 0);
    assert_true(said(lab, request, "\"cached_tokens\":0,\"cache_write_tokens\":16,"));
    request = lab_complete(lab, prompt, ""); /* no engine can charge for what was not asked for */
    lab_tokens(lab, lab_where(lab, request), request, 0, "h");
    assert_int_equal(sum(lab).pinned_token_hours, 16 * 24);
    assert_used(lab, 3, 3 * strlen(prompt), 0, 5);
    lab_free(lab);
}

static void an_answer_that_was_kept_costs_a_cached_prompt(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->keep_s = 60;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const char *members = "\"max_tokens\":5,\"temperature\":0";
    const uint64_t first = lab_complete(lab, "abcd", members), second = lab_complete(lab, "abcd", members);
    lab_tokens(lab, 0, first, 0, "hi$");
    assert_used(lab, 2, 8, 4, 6);
    lab_finished(lab, 0, first, PROTO_FINISH_STOP, 0);
    assert_true(said(lab, second, "\"cached_tokens\":4"));
    (void)lab_complete(lab, "abcd", members);
    assert_used(lab, 3, 12, 8, 9);
    lab_free(lab);
}

static void only_the_end_tells_of_a_stop_token_that_was_not_sent(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "ab", "\"max_tokens\":5");
    lab_tokens(lab, 0, request, 0, "hi");
    const struct proto_finished finished = {.epoch = lab->engines[0].epoch,
                                            .stream = request,
                                            .attempt = lab_last(lab, 0)->attempt,
                                            .reason = PROTO_FINISH_STOP,
                                            .completion_tokens = 3};
    lab_frame(lab, 0, PROTO_FINISHED, &finished);
    assert_true(said(lab, request, "\"completion_tokens\":3"));
    assert_used(lab, 1, 2, 0, 3);
    lab_free(lab);
}

static void a_resumed_stream_pays_for_new_positions_only(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":9");
    size_t engine = lab_where(lab, request);
    lab->cached_told = 1 + 1;
    lab_tokens(lab, engine, request, 0, "one");
    lab_down(lab, engine);
    engine = lab_where(lab, request);
    lab->cached_told = 1 + 4;
    lab_tokens_at(lab, engine, request, lab_submit_of(lab, engine, request)->attempt, 5, "ne two"); /* some again */
    lab_finished(lab, engine, request, PROTO_FINISH_LENGTH, 4);
    assert_true(said(lab, request, "\"prompt_tokens\":4,\"completion_tokens\":7"));
    assert_true(said(lab, request, "\"cached_tokens\":1"));
    assert_used(lab, 1, 4, 1, 7);
    lab_free(lab);
}

static void a_stop_string_ends_the_bill(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abc", "\"stop\":[\"END\"],\"max_tokens\":50");
    lab_tokens(lab, 0, request, 0, "one END two");
    lab_tokens(lab, 0, request, 11, "more");
    lab_finished(lab, 0, request, PROTO_FINISH_CANCELLED, 0);
    assert_true(said(lab, request, "\"completion_tokens\":7,"));
    assert_used(lab, 1, 3, 0, 7);
    lab_free(lab);
}

/* The second answer to a prompt comes first, and what was cached for the other is another number. */
static void a_prompt_with_several_answers_counts_once(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_request(lab, "POST", "/v1/completions", "sk-1",
                                         "{\"model\":\"m\",\"prompt\":[\"a\",\"bcd\"],\"n\":2,\"max_tokens\":1}");
    for (uint64_t i = 4; i-- > 0;) {
        lab->cached_told = 1 + (i == 3 ? 2 : 0);
        lab_tokens(lab, 0, request | i << CHOICE_SHIFT, 0, "x");
        lab_finished(lab, 0, request | i << CHOICE_SHIFT, PROTO_FINISH_LENGTH, 1);
    }
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "\"prompt_tokens\":4,\"completion_tokens\":4"));
    assert_true(said(lab, request, "\"cached_tokens\":2"));
    assert_used(lab, 1, 4, 2, 4);
    lab_free(lab);
}

static void who_leaves_pays_for_what_was_taken(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true"), early = lab_complete(lab, "ab", "");
    lab_tokens(lab, 0, request, 0, "xyz");
    lab_client(lab, request, ROUTER_CLIENT_GONE);
    lab_client(lab, early, ROUTER_CLIENT_GONE); /* before its first id */
    assert_used(lab, 1, 3, 0, 3);
    lab_free(lab);
}

static void what_fails_before_its_first_id_is_free(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abc", "");
    lab_refused(lab, 0, request, false, "invalid");
    assert_over(lab, request, 400);
    assert_used(lab, 0, 0, 0, 0);
    lab_free(lab);
}

/* ---- what the leading coordinator is told, and asked */

static uint64_t told_batch(struct lab *lab)
{
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(&lab->question), &arena, &message, &error), STATUS_OK);
    assert_int_equal(message.opcode, PROTO_USAGE_REPORT);
    assert_true(bytes_equal(message.any.usage_report.router, BYTES_LITERAL("r1")));
    const uint64_t number = message.any.usage_report.number;
    arena_free(&arena);
    return number;
}

static void take_batch(struct lab *lab, uint64_t number)
{
    const struct proto_message taken = {
        .opcode = PROTO_USAGE_TAKEN,
        .any.usage_taken = {.ledger = bytes_of(lab->book->head.id, BOOK_ID_BYTES), .number = number}};
    lab_leader_says(lab, &taken);
}

static void a_batch_is_told_until_it_is_taken(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab_pass(lab, 3000000);
    assert_int_equal(lab->questions, 0); /* there is nothing to tell */
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":9");
    lab_tokens(lab, 0, request, 0, "x");
    assert_false(router_usage_is_told(lab->router));
    lab_pass(lab, 1050000);
    assert_int_equal(told_batch(lab), 1);
    lab_tokens(lab, 0, request, 1, "y");
    lab_pass(lab, 3000000);
    assert_true(lab->questions >= 3);
    assert_int_equal(told_batch(lab), 1);
    assert_int_equal(lab->book->head.open, 2); /* rows come together until somebody takes them */
    take_batch(lab, 1);
    lab_pass(lab, 1050000);
    assert_int_equal(told_batch(lab), 2);
    take_batch(lab, 2);
    assert_true(router_usage_is_told(lab->router));
    assert_used(lab, 1, 3, 0, 2);
    lab_free(lab);
}

static void who_ends_tells_the_last_at_once(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab_pass(lab, 1000000);
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":1");
    lab_tokens(lab, 0, request, 0, "x");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    struct router_event event = {.kind = ROUTER_ENDS};
    lab_step(lab, &event);
    lab_pass(lab, 250000);
    assert_int_equal(lab->questions, 1);
    take_batch(lab, told_batch(lab));
    assert_true(router_usage_is_told(lab->router));
    lab_free(lab);
}

static void a_key_learns_what_it_used(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_request(lab, "GET", "/v1/usage?start_time=7200&end_time=10801", "sk-1", "");
    assert_false(lab_of(lab, request)->over);
    struct arena arena;
    struct proto_message asked;
    struct error error;
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(&lab->question), &arena, &asked, &error), STATUS_OK);
    assert_int_equal(asked.opcode, PROTO_USAGE_ASK);
    assert_int_equal(asked.any.usage_ask.from_hour, 2);
    assert_int_equal(asked.any.usage_ask.until_hour, 4);
    assert_int_equal(asked.any.usage_ask.key.length, 12);
    struct proto_usage_row row = {.hour = 2,
                                  .model = BYTES_LITERAL("m"),
                                  .requests = 1,
                                  .input_tokens = 5,
                                  .cached_tokens = 4,
                                  .output_tokens = 3,
                                  .amount = 12500000000};
    const struct proto_message usage = {
        .opcode = PROTO_USAGE,
        .any.usage = {.request = asked.any.usage_ask.request, .rows = &row, .rows_count = 1, .next = 9}};
    lab_leader_says(lab, &usage);
    lab_leader_says(lab, &usage); /* once more, as it was asked twice */
    lab_pass(lab, 3100000);       /* the next page does not come */
    assert_over(lab, request, 200);
    assert_true(said(lab, request,
                     "\"start_time\":7200,\"end_time\":10800,\"model\":\"m\",\"requests\":1,\"input_tokens\":5,"
                     "\"cached_tokens\":4,\"output_tokens\":3,\"cost\":\"1.25\"}],\"has_more\":true,\"next\":9}"));
    arena_free(&arena);
    lab_free(lab);
}

static void without_a_leader_nobody_knows(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_request(lab, "GET", "/v1/usage", "sk-1", "");
    const uint64_t gone = lab_request(lab, "GET", "/v1/usage", "sk-1", "");
    lab_client(lab, gone, ROUTER_CLIENT_GONE);
    lab_pass(lab, 3100000);
    assert_over(lab, request, 503);
    assert_true(said(lab, request, "usage_unavailable"));
    assert_false(lab_of(lab, gone)->over);
    assert_over(lab, lab_request(lab, "GET", "/v1/usage?start_time=yesterday", "sk-1", ""), 400);
    assert_over(lab, lab_request(lab, "GET", "/v1/usage", "sk-3", ""), 401);
    lab_free(lab);
}

static void metrics_add_up_by_tenant_and_model(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":2");
    lab->cached_told = 1 + 3;
    lab_tokens(lab, 0, request, 0, "hi");
    const uint64_t page = lab_request(lab, "GET", "/metrics", NULL, "");
    assert_true(said(lab, page, "shoal_tokens_total{tenant=\"t1\",model=\"m\",type=\"input\"} 4\n"));
    assert_true(said(lab, page, "shoal_tokens_total{tenant=\"t1\",model=\"m\",type=\"cached\"} 3\n"));
    assert_true(said(lab, page, "shoal_tokens_total{tenant=\"t1\",model=\"m\",type=\"output\"} 2\n"));
    lab_free(lab);
}

/* An engine without any pins bills two blocks for a day, `after_s` from the lab's time. Returns what is charged. */
static uint64_t pin(struct lab *lab, const char *prompt, uint64_t after_s)
{
    const uint64_t before = sum(lab).pinned_token_hours;
    const uint64_t request = lab_complete(lab, prompt, "\"prompt_cache_retention\":\"24h\"");
    lab->cached_told = 1;
    lab->pinned_tokens = 32;
    lab->pinned_token_hours = 32 * 24;
    lab->now_us += after_s * 1000000;
    lab_tokens(lab, 0, request, 0, "$");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    lab_load(lab, 0, false);
    return (uint64_t)sum(lab).pinned_token_hours - before;
}

#define DOCUMENT "the first block.the second one.."

static void paid_time_is_not_charged_again(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    assert_int_equal(pin(lab, DOCUMENT "?", 0), 32 * 24);
    assert_int_equal(pin(lab, DOCUMENT "!", 0), 0);
    assert_int_equal(pin(lab, "the first block.and another one.?", 0), 16 * 24);
    assert_int_equal(pin(lab, DOCUMENT "?", 3600), 32);
    assert_int_equal(pin(lab, DOCUMENT "?", 30 * 3600), 32 * 24);
    lab_free(lab);
}

static void exchange(struct lab *lab, struct prepaid *leader)
{
    for (int round = 0; round < 2; round++) {
        struct arena arena;
        struct proto_message ask, answer = {.opcode = PROTO_PINS_ANSWER};
        lab->now_us += 200000;
        lab_load(lab, 0, false);
        lab_step(lab, &(struct router_event){.kind = ROUTER_TICK, .wall_s = 1700000000});
        arena_init(&arena, 1 << 20);
        assert_int_equal(proto_decode(buf_bytes(&lab->pins_ask), &arena, &ask, NULL), STATUS_OK);
        answer.any.pins_answer = prepaid_answer(leader, &ask.any.pins_ask, 1700000000, lab->now_us);
        lab_leader_says(lab, &answer);
        arena_free(&arena);
    }
}

static void another_router_knows_what_is_paid_even_under_a_new_leader(void **state)
{
    (void)state;
    struct lab *first = lab_new(1), *second = lab_new(1);
    struct prepaid leader = {0};
    assert_int_equal(pin(first, DOCUMENT "?", 0), 32 * 24);
    exchange(first, &leader);
    prepaid_free(&leader);
    exchange(first, &leader);
    exchange(second, &leader);
    assert_int_equal(pin(second, DOCUMENT "?", 0), 0);
    prepaid_free(&leader);
    lab_free(first);
    lab_free(second);
}

/* Answers the last question, which must be for the page at `after`. */
static void send_page(struct lab *lab, uint64_t after, struct proto_usage page)
{
    struct arena arena;
    struct proto_message asked;
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(&lab->question), &arena, &asked, NULL), STATUS_OK);
    assert_int_equal(asked.any.usage_ask.after, after);
    page.request = asked.any.usage_ask.request;
    for (int copies = 0; copies < 2; copies++) {
        lab_leader_says(lab, &(struct proto_message){.opcode = PROTO_USAGE, .any.usage = page});
    }
    arena_free(&arena);
}

static void the_router_follows_the_cursor(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    struct proto_usage_row row = {.hour = 2, .requests = 1};
    const uint64_t request = lab_request(lab, "GET", "/v1/usage", "sk-1", "");
    for (uint64_t i = 0; i < 200; i++) {
        send_page(lab, i, (struct proto_usage){.rows = &row, .rows_count = i == 100, .next = (i + 1) % 200});
    }
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "}],\"has_more\":false}") && !said(lab, request, "},{"));
    lab_free(lab);
}

static void missing_rows_are_an_error(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_request(lab, "GET", "/v1/usage", "sk-1", "");
    send_page(lab, 0, (struct proto_usage){.next = 1});
    send_page(lab, 1, (struct proto_usage){.missing = BYTES_LITERAL("/state/usage-0001: damaged")});
    assert_over(lab, request, 503);
    assert_true(said(lab, request, "usage_unavailable") && !said(lab, request, "/state"));
    lab_free(lab);
}

static void the_console_gets_sums_by_day(void **state)
{
    (void)state;
    struct console_costs costs = {.daily_until_s = 47 * 3600};
    struct buf out;
    for (uint64_t hour = 24; hour < 48; hour++) {
        struct proto_usage_row row = {.hour = hour, .requests = 1};
        console_costs_add(&costs, &(struct proto_usage){.rows = &row, .rows_count = 1}, "");
    }
    buf_init(&out, 4096);
    console_costs_write(&costs, 0, &out);
    assert_non_null(strstr(buf_text(&out), "[{\"hour\":24,\"requests\":23},{\"hour\":47,\"requests\":1}]"));
    buf_free(&out);
    console_costs_free(&costs);
}

static struct lab *guessing_lab(size_t engines, uint64_t guess)
{
    struct lab *lab = lab_new(engines);
    lab->cached_told = 1 + guess;
    lab->is_cached_guess = true;
    return lab;
}

static void the_servers_own_count_replaces_a_guess(void **state)
{
    (void)state;
    for (uint64_t cached = 0; cached <= 4; cached++) {
        struct lab *lab = guessing_lab(1, 2);
        const uint64_t request = lab_complete(lab, "abcde", "\"max_tokens\":5");
        lab_tokens(lab, 0, request, 0, "h");
        lab_pass(lab, 1500000);
        assert_int_equal(book_next(lab->book), 1);
        const struct book_row sealed = lab->book->batches[1].rows[0];
        assert_used(lab, 1, 5, 2, 1); /* which a kill would leave */
        lab_tokens(lab, 0, request, 1, "$");
        lab_finished(lab, 0, request, PROTO_FINISH_STOP, cached);
        char told[32];
        snprintf(told, sizeof(told), "\"cached_tokens\":%d", (int)cached);
        assert_true(said(lab, request, told));
        assert_used(lab, 1, 5, cached, 2);
        assert_memory_equal(&sealed, &lab->book->batches[1].rows[0], sizeof(sealed));
        lab_free(lab);
    }
}

static void a_failover_keeps_the_guess_of_the_first_call(void **state)
{
    (void)state;
    struct lab *lab = guessing_lab(2, 2);
    const uint64_t request = lab_complete(lab, "abcde", "\"max_tokens\":5");
    lab_tokens(lab, lab_where(lab, request), request, 0, "h");
    lab_down(lab, lab_where(lab, request));
    lab_pass(lab, 100000);
    lab->cached_told = 1 + 4;
    lab_tokens(lab, lab_where(lab, request), request, 0, "$");
    lab_finished(lab, lab_where(lab, request), request, PROTO_FINISH_STOP, 1);
    assert_used(lab, 1, 5, 2, 2);
    lab_free(lab);
}

static void a_client_earns_no_discount_by_not_reading(void **state)
{
    (void)state;
    struct lab *lab = guessing_lab(1, 2);
    const uint64_t request = lab_complete(lab, "abcde", "\"max_tokens\":5,\"stream\":true");
    lab_tokens(lab, 0, request, 0, "h");
    lab_client(lab, request, ROUTER_CLIENT_FULL);
    lab_client(lab, request, ROUTER_CLIENT_WRITABLE);
    lab_tokens(lab, 0, request, 0, "$");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 5);
    assert_used(lab, 1, 5, 2, 2);
    lab_free(lab);
}

static void answers_to_one_prompt_get_no_discount_from_each_other(void **state)
{
    (void)state;
    struct lab *lab = guessing_lab(1, 0);
    const uint64_t first = lab_complete(lab, "abcde", "\"n\":2"), second = first | (uint64_t)1 << CHOICE_SHIFT;
    lab_tokens(lab, 0, first, 0, "$");
    lab_finished(lab, 0, first, PROTO_FINISH_STOP, 4);
    lab_tokens(lab, 0, second, 0, "$");
    lab_finished(lab, 0, second, PROTO_FINISH_STOP, 1);
    assert_used(lab, 1, 5, 1, 2);
    lab_free(lab);
}

static void each_salt_pays_for_its_own_pin(void **state)
{
    (void)state;
    static const char prompt[] = "a prompt of more than two whole blocks";
    struct lab *lab = lab_new(1);
    const uint64_t once = pin(lab, prompt, 0);
    const uint64_t request = lab_complete(lab, prompt, "\"prompt_cache_retention\":\"24h\",\"cache_salt\":\"a\"");
    lab_tokens(lab, 0, request, 0, "$");
    assert_true(once > 0);
    assert_int_equal(sum(lab).pinned_token_hours, 2 * once);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_servers_own_count_replaces_a_guess),
        cmocka_unit_test(a_client_earns_no_discount_by_not_reading),
        cmocka_unit_test(a_failover_keeps_the_guess_of_the_first_call),
        cmocka_unit_test(answers_to_one_prompt_get_no_discount_from_each_other),
        cmocka_unit_test(each_salt_pays_for_its_own_pin),
        cmocka_unit_test(paid_time_is_not_charged_again),
        cmocka_unit_test(another_router_knows_what_is_paid_even_under_a_new_leader),
        cmocka_unit_test(an_answer_costs_what_its_usage_says),
        cmocka_unit_test(a_pin_is_charged_once_and_only_if_an_engine_made_it),
        cmocka_unit_test(an_answer_that_was_kept_costs_a_cached_prompt),
        cmocka_unit_test(only_the_end_tells_of_a_stop_token_that_was_not_sent),
        cmocka_unit_test(a_resumed_stream_pays_for_new_positions_only),
        cmocka_unit_test(a_stop_string_ends_the_bill),
        cmocka_unit_test(a_prompt_with_several_answers_counts_once),
        cmocka_unit_test(who_leaves_pays_for_what_was_taken),
        cmocka_unit_test(what_fails_before_its_first_id_is_free),
        cmocka_unit_test(a_batch_is_told_until_it_is_taken),
        cmocka_unit_test(who_ends_tells_the_last_at_once),
        cmocka_unit_test(a_key_learns_what_it_used),
        cmocka_unit_test(without_a_leader_nobody_knows),
        cmocka_unit_test(metrics_add_up_by_tenant_and_model),
        cmocka_unit_test(the_router_follows_the_cursor),
        cmocka_unit_test(missing_rows_are_an_error),
        cmocka_unit_test(the_console_gets_sums_by_day),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
