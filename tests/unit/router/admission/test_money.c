/* Budgets at the gate: nobody gets more than is covered, and whoever is refused learns why. */
#include "base/arena.h"
#include "model/desc.h"
#include "router/accounting/wallet.h"
#include "sched/quota/purse.h"
#include "tests/unit/router/lab_images.h"
#include "tests/unit/router/lab_leader.h"

enum { TOTAL_TOKENS = 1 << PURSE_TOTAL_TOKENS, CHOICE_SHIFT = 48 };

/* Time passes, and the leader answers. */
static void pass(struct leader *leader, uint64_t us)
{
    for (uint64_t end = leader->lab->now_us + us; leader->lab->now_us < end;) {
        lab_pass(leader->lab, 50000);
        (void)lab_leader_answer(leader);
    }
}

/* "t1" may use so many tokens. */
static struct lab *new_lab(struct leader *leader, uint64_t tokens)
{
    struct lab *lab = lab_new(1);
    lab->budgets[0] = TOTAL_TOKENS;
    lab->context = 1000;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_down(lab, 0);
    lab_up(lab, 0);
    lab_pass(lab, 50000);
    *leader = (struct leader){.lab = lab, .limit = tokens};
    return lab;
}

static void send_tokens(struct lab *lab, uint64_t request, size_t at, size_t count)
{
    for (size_t end = at + count; at < end; at += count) {
        char text[101] = "";
        count = MIN_OF(end - at, sizeof(text) - 1);
        memset(text, 'x', count);
        lab_tokens(lab, 0, request, at, text);
    }
}

static void no_request_is_dispatched_before_it_is_covered(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1000);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":9");
    assert_int_equal(lab->engines[0].submits_count, 0);
    pass(&leader, 150000);
    assert_int_equal(lab->engines[0].submits_count, 1);
    assert_true(leader.ceiling >= 13);
    send_tokens(lab, request, 0, 9);
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    (void)lab_complete(lab, "abcd", "\"max_tokens\":9");
    assert_int_equal(lab->engines[0].submits_count, 2); /* there is more at hand */
    lab_free(lab);
}

static void others_do_not_wait_for_money(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1000);
    (void)lab_request(lab, "POST", "/v1/completions", "sk-2", "{\"model\":\"m\",\"prompt\":\"a\"}");
    assert_int_equal(lab->engines[0].submits_count, 1);
    pass(&leader, 1000000);
    assert_int_equal(leader.index, 0); /* nothing was asked for */
    lab_free(lab);
}

static void a_budget_that_is_used_up_is_named(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 10);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":9");
    pass(&leader, 200000);
    assert_over(lab, request, 429);
    assert_true(said(lab, request, "\"type\":\"insufficient_quota\",\"param\":null,\"code\":\"insufficient_quota\""));
    assert_true(
        said(lab, request,
             "The total token budget of tenant `t1` is used up, or has too little left for this request. It does not"));
    const uint64_t generate = lab_request(lab, "POST", "/v2/models/m/generate", "sk-1", "{\"text_input\":\"abcd\"}");
    pass(&leader, 200000);
    assert_over(lab, generate, 429);
    assert_true(said(lab, generate, "{\"error\":\"The total token budget"));
    lab->budgets[0] = 1 << PURSE_DAY;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t other = lab_complete(lab, "abcd", "\"max_tokens\":9");
    pass(&leader, 200000);
    assert_over(lab, other, 429);
    assert_true(said(lab, other, "The daily budget of tenant `t1` is used up"));
    assert_true(said(lab, other, "It resets at 2023-11-15T00:00:00Z."));
    assert_int_equal(lab_of(lab, other)->retry_after_s, 1700006400 - WALL_S);
    lab->is_anthropic = true;
    const uint64_t message =
        lab_request(lab, "POST", "/v1/messages", "sk-1",
                    "{\"model\":\"m\",\"max_tokens\":9,\"messages\":[{\"role\":\"user\",\"content\":\"abcd\"}]}");
    pass(&leader, 200000);
    assert_over(lab, message, 429);
    assert_true(said(lab, message, "\"type\":\"rate_limit_error\",\"message\":\"The daily budget of tenant"));
    lab_free(lab);
}

static void what_others_hold_is_waited_for(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 100);
    leader.unspent = 95;
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":9");
    const uint64_t second = lab_complete(lab, "abcd", "\"max_tokens\":9");
    pass(&leader, 1900000);
    assert_false(lab_of(lab, request)->over);
    pass(&leader, 200000);
    assert_over(lab, request, 429);
    assert_over(lab, second, 429);
    assert_int_equal(lab_of(lab, request)->retry_after_s, 2);
    assert_true(said(lab, request, "is reserved by running requests"));
    const uint64_t later = lab_complete(lab, "abcd", "\"max_tokens\":9");
    pass(&leader, 1000000);
    leader.unspent = 0;
    pass(&leader, 250000);
    assert_int_equal(lab_where(lab, later), 0);
    lab_free(lab);
}

static void without_a_leader_only_the_rest_is_served(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1000);
    const uint64_t first = lab_complete(lab, "ab", "\"max_tokens\":9");
    pass(&leader, 150000);
    send_tokens(lab, first, 0, 9);
    lab_finished(lab, 0, first, PROTO_FINISH_LENGTH, 0);
    const uint64_t small = lab_complete(lab, "ab", "\"max_tokens\":9"),
                   large = lab_complete(lab, "ab", "\"max_tokens\":200");
    lab_pass(lab, 2100000);
    assert_int_equal(lab_where(lab, small), 0);
    assert_true(lab_of(lab, large)->over);
    assert_int_equal(lab_of(lab, large)->status, 503);
    assert_true(said(lab, large, "\"code\":\"budget_unavailable\""));
    lab_free(lab);
}

static void a_stopped_process_has_not_waited(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1000);
    const uint64_t request = lab_complete(lab, "ab", "\"max_tokens\":9");
    (void)lab_leader_answer(&leader); /* the hour */
    lab->now_us += 60000000;
    lab_pass(lab, 50000);
    assert_false(lab_of(lab, request)->over);
    lab_free(lab);
}

/* The budget has 4 + 300 tokens: the next step of 256 is not there. */
static void an_answer_ends_where_its_budget_does(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 304);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    pass(&leader, 150000);
    send_tokens(lab, request, 0, 200);
    send_tokens(lab, request, 200, 100);
    assert_int_equal(lab->engines[0].cancels, 1);
    assert_false(lab_of(lab, request)->over);
    pass(&leader, 2100000);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "\"finish_reason\":\"length\""));
    char text[512];
    lab_text(lab_of(lab, request), text, sizeof(text));
    assert_int_equal(strlen(text), 255); /* one was left for a stop token */
    assert_int_equal(leader.spent, 4 + 255);
    assert_true(lab_metric(lab, "shoal_streams_unpaid_total") == 1);
    lab_free(lab);
}

/* Not that of the context, though that is smaller than what was asked for. */
static void anthropics_clients_hear_of_max_tokens(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 304);
    lab->is_anthropic = true;
    const uint64_t request =
        lab_request(lab, "POST", "/v1/messages", "sk-1",
                    "{\"model\":\"m\",\"max_tokens\":5000,\"messages\":[{\"role\":\"user\",\"content\":\"abcd\"}]}");
    pass(&leader, 150000);
    send_tokens(lab, request, 0, 300);
    pass(&leader, 2100000);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "\"stop_reason\":\"max_tokens\""));
    lab_free(lab);
}

static void an_answer_goes_on_when_there_is_money(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 304);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    pass(&leader, 150000);
    leader.unspent = 30; /* so that it is not used up */
    send_tokens(lab, request, 0, 300);
    pass(&leader, 1000000);
    lab_client(lab, request, ROUTER_CLIENT_WRITABLE); /* is not what it waits for */
    assert_int_equal(lab->engines[0].submits_count, 1);
    leader.limit = 5000;
    pass(&leader, 250000);
    assert_int_equal(lab->engines[0].submits_count, 2);
    assert_int_equal(lab_last(lab, 0)->ids_count, 4 + 255);
    send_tokens(lab, request, 0, 345);
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    pass(&leader, 200000);
    assert_int_equal(leader.spent, 604);
    lab_free(lab);
}

/* With its client's choice of the moment: it has money again, but does not read. */
static void a_full_client_is_sent_nothing_for_money(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 304);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    pass(&leader, 150000);
    leader.unspent = 30;
    send_tokens(lab, request, 0, 300);
    lab_client(lab, request, ROUTER_CLIENT_FULL);
    leader.limit = 5000;
    pass(&leader, 250000);
    assert_int_equal(lab->engines[0].submits_count, 1);
    lab_client(lab, request, ROUTER_CLIENT_WRITABLE);
    assert_int_equal(lab->engines[0].submits_count, 2);
    lab_free(lab);
}

static void a_running_answer_reserves_ahead(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 5000);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    for (size_t sent = 0; sent < 600; sent += 20) {
        pass(&leader, 150000);
        send_tokens(lab, request, sent, 20);
    }
    assert_int_equal(lab->engines[0].cancels, 0);
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    lab_free(lab);
}

/* At the end nothing is reserved, and spent is what the answers' usage says. */
static void several_answers_pay_for_one_prompt(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 24);
    const uint64_t request = lab_request(lab, "POST", "/v1/completions", "sk-1",
                                         "{\"model\":\"m\",\"prompt\":[\"a\",\"bcd\"],\"n\":2,\"max_tokens\":5}");
    pass(&leader, 150000);
    for (uint64_t i = 0; i < 4; i++) {
        lab_tokens(lab, 0, request | i << CHOICE_SHIFT, 0, i == 3 ? "xy$" : "x$");
        lab_finished(lab, 0, request | i << CHOICE_SHIFT, PROTO_FINISH_STOP, 1);
    }
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "\"prompt_tokens\":4,\"completion_tokens\":9"));
    struct router_event event = {.kind = ROUTER_ENDS};
    lab_step(lab, &event);
    assert_false(router_usage_is_told(lab->router));
    pass(&leader, 500000);
    assert_int_equal(leader.spent, 4 + 9);
    assert_int_equal(leader.ceiling, 4 + 9);
    lab_free(lab);
}

static void whoever_leaves_returns_what_is_left(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 300);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":290,\"stream\":true");
    pass(&leader, 150000);
    send_tokens(lab, request, 0, 10);
    const uint64_t second = lab_complete(lab, "abcd", "\"max_tokens\":100");
    assert_int_equal(lab_where(lab, second), LAB_ENGINES);
    lab_client(lab, request, ROUTER_CLIENT_GONE);
    pass(&leader, 250000);
    assert_int_equal(lab_where(lab, second), 0);
    lab_free(lab);
}

static void an_engine_bills_nothing_that_is_not_covered(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 300);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600");
    pass(&leader, 150000);
    const struct proto_finished finished = {.epoch = lab->engines[0].epoch,
                                            .stream = request,
                                            .attempt = lab_last(lab, 0)->attempt,
                                            .reason = PROTO_FINISH_STOP,
                                            .completion_tokens = 1000};
    lab_frame(lab, 0, PROTO_FINISHED, &finished);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "\"completion_tokens\":256"));
    lab_free(lab);
}

/* Longer than a request reserves at once. */
static void a_kept_answer_is_paid_for(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1300);
    lab->keep_s = 60;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const char *members = "\"temperature\":0,\"max_tokens\":500";
    uint64_t requests[3];
    for (size_t i = 0; i < COUNT_OF(requests); i++) {
        requests[i] = lab_complete(lab, "abcd", members);
        for (size_t sent = 0; i == 0 && sent < 500; sent += 20) {
            pass(&leader, 150000);
            send_tokens(lab, requests[i], sent, 20);
        }
        if (i == 0) {
            lab_finished(lab, 0, requests[i], PROTO_FINISH_LENGTH, 0);
        }
        pass(&leader, 3000000);
        assert_over(lab, requests[i], 200);
        assert_true(said(lab, requests[i], i < 2 ? "\"completion_tokens\":500" : "\"finish_reason\":\"length\""));
    }
    assert_int_equal(lab->engines[0].submits_count, 1);
    assert_false(said(lab, requests[2], "\"completion_tokens\":500")); /* 1300 - 2 * 504 are left */
    assert_true(leader.spent <= 1300);
    lab_free(lab);
}

/* The body has two texts, of 7 tokens together. */
static void pay_for_texts(const char *path, const char *body)
{
    static const uint8_t vector[8] = {0};
    struct leader leader;
    struct lab *lab = new_lab(&leader, 7);
    lab->words->desc->pooling = MODEL_POOLING_MEAN;
    const uint64_t request = lab_request(lab, "POST", path, "sk-1", body);
    pass(&leader, 150000);
    for (uint64_t i = 0; i < 2; i++) {
        const struct lab_submit *submit = lab_submit_of(lab, 0, request | i << CHOICE_SHIFT);
        assert_non_null(submit);
        const struct proto_finished finished = {.epoch = lab->engines[0].epoch,
                                                .stream = submit->stream,
                                                .attempt = submit->attempt,
                                                .reason = PROTO_FINISH_LENGTH,
                                                .embedding = bytes_of(vector, sizeof(vector))};
        lab_frame(lab, 0, PROTO_FINISHED, &finished);
    }
    assert_over(lab, request, 200);
    const uint64_t next = lab_request(lab, "POST", path, "sk-1", body);
    pass(&leader, 300000);
    assert_int_equal(leader.spent, 7);
    assert_over(lab, next, 429);
    lab_free(lab);
}

static void embeddings_pay_for_their_texts(void **state)
{
    (void)state;
    pay_for_texts("/v1/embeddings", "{\"model\":\"m\",\"input\":[\"abc\",\"defg\"]}");
    pay_for_texts("/v1/rerank", "{\"model\":\"m\",\"query\":\"abc\",\"documents\":[\"defg\"]}");
}

static void a_removed_budget_lets_all_go_on(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 304);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    pass(&leader, 150000);
    leader.unspent = 30;
    send_tokens(lab, request, 0, 300);
    const uint64_t second = lab_complete(lab, "abcd", "\"max_tokens\":100");
    lab->budgets[0] = 0;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_pass(lab, 100000);
    assert_int_equal(lab_where(lab, second), 0);
    assert_int_equal(lab->engines[0].submits_count, 3);
    lab_free(lab);
}

/* It has 300 ids when its tenant gets a budget of 100 tokens. */
static void a_running_answer_pays_from_when_there_is_a_budget(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 100);
    lab->budgets[0] = 0;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    send_tokens(lab, request, 0, 300);
    lab->budgets[0] = TOTAL_TOKENS;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    send_tokens(lab, request, 300, 50); /* nobody pays for them yet */
    assert_int_equal(lab->engines[0].cancels, 1);
    pass(&leader, 2500000);
    assert_over(lab, request, 200); /* the budget never has a whole step */
    assert_true(said(lab, request, "\"finish_reason\":\"length\""));
    char text[512];
    lab_text(lab_of(lab, request), text, sizeof(text));
    assert_int_equal(strlen(text), 300);
    assert_int_equal(leader.spent, 0);
    lab_free(lab);
}

static void who_has_money_goes_on_with_a_new_budget(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1000);
    lab->budgets[0] = 0;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t early = lab_complete(lab, "abcd", "\"max_tokens\":9");
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    send_tokens(lab, request, 0, 300);
    lab->budgets[0] = TOTAL_TOKENS;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    pass(&leader, 250000);
    lab->budgets[1] = TOTAL_TOKENS; /* its key has one, too */
    lab_view(lab, 1, PROTO_REPLICA_READY);
    pass(&leader, 250000);
    const struct proto_finished stopped = {.epoch = lab->engines[0].epoch,
                                           .stream = early,
                                           .attempt = lab_submit_of(lab, 0, early)->attempt,
                                           .reason = PROTO_FINISH_STOP,
                                           .completion_tokens = 1};
    lab_frame(lab, 0, PROTO_FINISHED, &stopped); /* which nobody has to pay for: it was under way */
    assert_true(said(lab, early, "\"completion_tokens\":1"));
    for (size_t sent = 300; sent < 600; sent += 20) {
        send_tokens(lab, request, sent, 20);
        pass(&leader, 150000);
    }
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    assert_int_equal(lab->engines[0].cancels, 0);
    pass(&leader, 250000);
    assert_int_equal(leader.spent, 300 - 1 - 256); /* of the key's, which came when a step was paid for */
    lab_free(lab);
}

/* An operator took the router for lost. It is not, and serves on with another ledger. */
static void a_released_ledger_is_replaced(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 5000);
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":600,\"stream\":true");
    pass(&leader, 150000);
    send_tokens(lab, request, 0, 100);
    pass(&leader, 150000);
    leader.is_released = true;
    pass(&leader, 200000);
    const uint64_t other = lab_complete(lab, "abcd", "\"max_tokens\":9");
    pass(&leader, 250000);
    assert_false(leader.is_released);
    assert_int_equal(lab_where(lab, other), 0);
    assert_int_equal(leader.spent, 0); /* of the new one; the old one had paid for a whole step */
    lab_finished(lab, 0, other, PROTO_FINISH_STOP, 0);
    for (size_t sent = 100; sent < 600; sent += 20) {
        send_tokens(lab, request, sent, 20);
        pass(&leader, 150000);
    }
    assert_int_equal(lab->engines[0].cancels, 0);
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    pass(&leader, 250000);
    assert_int_equal(leader.spent, 600 - 256 + 4);
    lab_free(lab);
}

/* Two choices of a prompt of two ids, whose image the server counts as so many more. */
static uint64_t show_image(struct leader *leader, uint64_t image_tokens)
{
    struct lab *lab = leader->lab;
    lab->context = 2000;
    lab_see(lab, 1);
    const uint64_t request = lab_chat(
        lab, "'n':2,'max_tokens':1,'stream':true,'stream_options':{'include_usage':true}," LAB_SHOW(LAB_IMAGE("")));
    pass(leader, 150000);
    lab->image_tokens = image_tokens;
    return request;
}

static void answer_both(struct lab *lab, uint64_t request)
{
    for (uint64_t choice = 0; choice < 2; choice++) {
        send_tokens(lab, request | choice << CHOICE_SHIFT, 0, 1);
        lab_finished(lab, 0, request | choice << CHOICE_SHIFT, PROTO_FINISH_LENGTH, 0);
    }
}

static void an_image_costs_what_the_server_counts_or_is_refused(void **state)
{
    (void)state;
    static const struct {
        uint64_t budget, image_tokens, spent;
    } cases[] = {{1602, 0, 0}, {1603, 50, 54}, {1804, 1800, 1804}, {1803, 1800, 0}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct leader leader;
        struct lab *lab = new_lab(&leader, cases[i].budget);
        const uint64_t request = show_image(&leader, cases[i].image_tokens);
        assert_int_equal(lab->engines[0].submits_count, i > 0 ? 2 : 0);
        if (i > 0) {
            answer_both(lab, request);
        }
        pass(&leader, 3000000);
        assert_over(lab, request, cases[i].spent > 0 ? 200 : 429);
        assert_int_equal(leader.spent, cases[i].spent);
        lab_free(lab);
    }
}

static void a_large_image_waits_for_the_leader_before_its_first_token(void **state)
{
    (void)state;
    struct leader leader;
    struct lab *lab = new_lab(&leader, 1700);
    const uint64_t request = show_image(&leader, 1800);
    leader.limit = 5000;
    answer_both(lab, request);
    assert_false(lab_of(lab, request)->begun);
    pass(&leader, 250000);
    lab->cached_told = 1 + 1792; /* by its own first attempt */
    answer_both(lab, request);
    assert_true(said(lab, request, "\"prompt_tokens\":1802") && said(lab, request, "\"cached_tokens\":0"));
    pass(&leader, 3000000);
    assert_int_equal(leader.spent, 1804);
    lab_free(lab);
}

static void a_budget_covers_a_guess_however_it_is_settled(void **state)
{
    (void)state;
    enum { LIMIT = 4 * LAB_PRICE_INPUT + LAB_PRICE_OUTPUT, DISCOUNT = LAB_PRICE_INPUT - LAB_PRICE_CACHED };
    for (uint64_t cached = 0; cached <= 4; cached++) {
        struct leader leader;
        struct wallet after_kill;
        struct lab *lab = new_lab(&leader, LIMIT);
        lab->budgets[0] = 1 << PURSE_TOTAL;
        lab_view(lab, 1, PROTO_REPLICA_READY);
        lab->cached_told = 1 + 2;
        lab->is_cached_guess = true;
        const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":1");
        pass(&leader, 500000);
        send_tokens(lab, request, 0, 1);
        pass(&leader, 500000);
        assert_int_equal(leader.spent, LIMIT - 4 * DISCOUNT); /* the log can't take any of it back */
        wallet_open(&after_kill, lab->book->purses, lab->book->head.id);
        assert_int_equal(wallet_held(&after_kill, "tenant/t1", PURSE_TOTAL, 0), 2 * DISCOUNT);
        wallet_close(&after_kill);
        lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, cached);
        pass(&leader, 500000);
        assert_int_equal(leader.spent, LIMIT - cached * DISCOUNT);
        lab_free(lab);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_budget_covers_a_guess_however_it_is_settled),
        cmocka_unit_test(no_request_is_dispatched_before_it_is_covered),
        cmocka_unit_test(others_do_not_wait_for_money),
        cmocka_unit_test(a_budget_that_is_used_up_is_named),
        cmocka_unit_test(what_others_hold_is_waited_for),
        cmocka_unit_test(without_a_leader_only_the_rest_is_served),
        cmocka_unit_test(a_stopped_process_has_not_waited),
        cmocka_unit_test(an_answer_ends_where_its_budget_does),
        cmocka_unit_test(anthropics_clients_hear_of_max_tokens),
        cmocka_unit_test(an_answer_goes_on_when_there_is_money),
        cmocka_unit_test(a_full_client_is_sent_nothing_for_money),
        cmocka_unit_test(a_running_answer_reserves_ahead),
        cmocka_unit_test(several_answers_pay_for_one_prompt),
        cmocka_unit_test(whoever_leaves_returns_what_is_left),
        cmocka_unit_test(an_engine_bills_nothing_that_is_not_covered),
        cmocka_unit_test(a_kept_answer_is_paid_for),
        cmocka_unit_test(embeddings_pay_for_their_texts),
        cmocka_unit_test(a_removed_budget_lets_all_go_on),
        cmocka_unit_test(a_running_answer_pays_from_when_there_is_a_budget),
        cmocka_unit_test(who_has_money_goes_on_with_a_new_budget),
        cmocka_unit_test(a_released_ledger_is_replaced),
        cmocka_unit_test(an_image_costs_what_the_server_counts_or_is_refused),
        cmocka_unit_test(a_large_image_waits_for_the_leader_before_its_first_token),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
