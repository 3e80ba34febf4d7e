/* Passed chats end, keep their text and cost what they say, whatever happens to their clients, budgets and replicas. */
#include "base/format.h"
#include "base/rng.h"
#include "router/core/router_internal.h"
#include "sched/quota/purse.h"
#include "tests/unit/router/lab_leader.h"

enum { SEEDS = 400, ENGINES = 2, CHOICE_SHIFT = 48, CONTEXT_TOKENS = 1000, EVENTS = 80, LETTERS = 26 };

/* One choice, as its server makes it. Token i of its text is the i-th letter, twice. */
struct answer {
    uint64_t attempt, made, pieces, length;
    uint64_t extra; /* tokens that the server counts beyond its IDs */
};

struct run {
    struct lab *lab;
    struct leader leader;
    struct rng rng;
    uint64_t seed, request, choices, input_tokens;
    bool is_streamed, counts_late, miscounts, has_left, has_changed_budget;
    struct answer answers[2];
};

#define EXPECT(run, condition) expect(run, condition, #condition)

static void expect(struct run *run, bool holds, const char *condition)
{
    if (!holds) {
        const struct buf *text = &lab_of(run->lab, run->request)->text;
        fail_msg("seed %llu: %s; the client's last bytes: %s", (unsigned long long)run->seed, condition,
                 buf_text(text) + text->length - MIN_OF(text->length, 500U));
    }
}

static void pass_time(struct run *run, size_t ticks)
{
    for (size_t i = 0; i < ticks; i++) {
        lab_pass(run->lab, 50000);
        (void)lab_leader_answer(&run->leader);
    }
}

static void restart_engine(struct lab *lab, size_t engine)
{
    lab_down(lab, engine);
    lab_up(lab, engine);
}

static void begin(struct run *run, uint64_t budget_tokens, unsigned max_tokens)
{
    char body[256];
    struct lab *lab = run->lab = lab_new(ENGINES);
    lab->pass = "chat";
    lab->context = CONTEXT_TOKENS;
    lab->budgets[0] = budget_tokens > 0 ? 1 << PURSE_TOTAL_TOKENS : 0;
    run->leader = (struct leader){.lab = lab, .limit = budget_tokens > 0 ? budget_tokens : CONTEXT_TOKENS};
    lab_view(lab, ENGINES, PROTO_REPLICA_READY);
    for (size_t i = 0; i < ENGINES; i++) {
        lab->engines[i].running = 1;
        restart_engine(lab, i);
    }
    (void)format_into(body, sizeof(body),
                      "{\"model\":\"m\",\"n\":%u,\"max_tokens\":%u,%s\"messages\":[{\"role\":\"user\",\"content\":"
                      "\"Say the alphabet, please.\"}]}",
                      (unsigned)run->choices, max_tokens,
                      run->is_streamed ? "\"stream\":true,\"stream_options\":{\"include_usage\":true}," : "");
    run->request = lab_request(lab, "POST", "/v1/chat/completions", "sk-1", body);
    pass_time(run, 4);
}

/* ---- the server */

static void write_piece(struct buf *piece, uint64_t from, uint64_t to, bool has_ids)
{
    buf_printf(piece, "[{\"%s\":%d,\"delta\":{\"content\":\"", has_ids ? RESUME_POINT_KEPT : "index",
               has_ids ? (int)from : 0);
    for (uint64_t i = 2 * from; i < 2 * to; i++) {
        buf_append_u8(piece, (uint8_t)('a' + i / 2 % LETTERS));
    }
    buf_printf(piece, "\"},\"" RESUME_POINT_PARTS "\":%d", has_ids ? RESUME_IN_TEXT : 0);
    for (uint64_t i = from; has_ids && i < to; i++) {
        buf_printf(piece, "%s7%s", i == from ? ",\"token_ids\":[" : ",", i + 1 == to ? "]" : "");
    }
    buf_append_text(piece, "}]");
}

/* The choice's latest attempt sends up to so many tokens, or else its end. */
static void serve(struct run *run, uint64_t choice, uint64_t count)
{
    const uint64_t stream = run->request | choice << CHOICE_SHIFT;
    const size_t engine = lab_where(run->lab, stream);
    struct answer *answer = &run->answers[choice];
    if (engine == LAB_ENGINES) {
        return;
    }
    const struct lab_submit *submit = lab_submit_of(run->lab, engine, stream);
    if (submit->attempt != answer->attempt) {
        *answer =
            (struct answer){.attempt = submit->attempt, .made = submit->answer_ids_count, .length = answer->length};
    }
    if (answer->made == answer->length) {
        lab_finished(run->lab, engine, stream, PROTO_FINISH_STOP, 2);
        return;
    }
    struct buf piece;
    const uint64_t to = MIN_OF(answer->made + count, answer->length);
    const bool is_counted = !run->counts_late || to == answer->length;
    buf_init(&piece, 1 << 16);
    write_piece(&piece, answer->made, to, !run->counts_late);
    answer->made = to;
    answer->pieces++;
    answer->extra += run->miscounts ? count : 0;
    struct proto_stream_tokens tokens = {.stream = stream,
                                         .attempt = submit->attempt,
                                         .position =
                                             submit->prompt_tokens + (is_counted ? to + answer->extra : answer->pieces),
                                         .piece = buf_bytes(&piece),
                                         .input_tokens = is_counted ? run->input_tokens : 0,
                                         .cached_told = answer->pieces == 1 ? 1 + 2 : 0,
                                         .is_cached_guess = true};
    lab_frame(run->lab, engine, PROTO_TOKENS,
              &(struct proto_tokens){.epoch = run->lab->engines[engine].epoch, .streams = &tokens, .streams_count = 1});
    buf_free(&piece);
}

/* ---- what the client has got */

struct heard {
    uint64_t bytes[2];
    struct book_row usage;
    bool has_failed;
};

static void hear(struct run *run, struct bytes text, struct heard *heard)
{
    struct json *event;
    assert_int_equal(json_parse(text, &event, &(struct error){0}), STATUS_OK);
    const struct json *usage = json_get(event, "usage");
    heard->has_failed |= json_get(event, "error") != NULL;
    heard->usage.input_tokens = (uint64_t)json_integer(json_get(usage, "prompt_tokens"), 0);
    heard->usage.output_tokens = (uint64_t)json_integer(json_get(usage, "completion_tokens"), 0);
    heard->usage.cached_tokens =
        (uint64_t)json_integer(json_get(json_get(usage, "prompt_tokens_details"), "cached_tokens"), 0);
    for (size_t i = 0; i < json_count(json_get(event, "choices")); i++) {
        const struct json *choice = json_at(json_get(event, "choices"), i);
        const int64_t index = json_integer(json_get(choice, "index"), 0);
        const struct bytes content =
            json_string(json_get(json_get(choice, run->is_streamed ? "delta" : "message"), "content"));
        for (size_t at = 0; at < content.length; at++, heard->bytes[index]++) {
            EXPECT(run, content.data[at] == 'a' + heard->bytes[index] / 2 % LETTERS);
        }
        if (json_is_string(json_get(choice, "finish_reason"), "stop")) {
            EXPECT(run, heard->bytes[index] == 2 * run->answers[index].length);
        }
    }
    json_free(event);
}

static struct book_row bill_of(const struct lab *lab)
{
    struct book_row bill = {0};
    for (size_t i = 0; i < BOOK_BATCHES; i++) {
        for (size_t j = 0; j < lab->book->batches[i].rows_count; j++) {
            book_row_add(&bill, &lab->book->batches[i].rows[j]);
        }
    }
    return bill;
}

/* Lets the request end undisturbed, checks it, and frees the lab. Returns the tokens of a successful answer's texts. */
static uint64_t conclude(struct run *run)
{
    const struct lab_client *client = lab_of(run->lab, run->request);
    struct heard heard = {.has_failed = run->has_left};
    lab_client(run->lab, run->request, ROUTER_CLIENT_WRITABLE);
    for (size_t i = 0; i < 400 && router_open_requests(run->lab->router) > 0; i++) {
        serve(run, i % run->choices, 50);
        pass_time(run, 1);
    }
    EXPECT(run, router_open_requests(run->lab->router) == 0 && (client->over || run->has_left));
    if (!client->begun && client->over) {
        hear(run, buf_bytes(&client->text), &heard);
    }
    for (const char *at = buf_text(&client->text); (at = strstr(at, "data: {")) != NULL;) {
        at += strlen("data: ");
        hear(run, bytes_of(at, strcspn(at, "\n")), &heard);
    }
    const struct book_row bill = bill_of(run->lab);
    const uint64_t tokens = (heard.bytes[0] + heard.bytes[1]) / 2;
    EXPECT(run, bill.input_tokens <= run->input_tokens && (bill.input_tokens > 0 || tokens == 0));
    EXPECT(run, run->miscounts || bill.output_tokens <= run->answers[0].length + run->answers[1].length);
    EXPECT(run, run->counts_late || bill.output_tokens >= tokens);
    if (run->lab->budgets[0] != 0 && !run->has_changed_budget) {
        EXPECT(run, bill.input_tokens + MAX_OF(bill.output_tokens, tokens) <= run->leader.limit);
    }
    if (!heard.has_failed) {
        EXPECT(run, bill.input_tokens == heard.usage.input_tokens);
        EXPECT(run, bill.cached_tokens == heard.usage.cached_tokens);
        if (run->choices == 1 && run->lab->budgets[0] == 0 && !run->has_changed_budget && tokens > 0) {
            EXPECT(run, bill.cached_tokens >= 2); /* the guess, which the server confirms at an undisturbed end */
        }
        EXPECT(run, bill.output_tokens == heard.usage.output_tokens);
    }
    lab_free(run->lab);
    return heard.has_failed ? 0 : tokens;
}

/* ---- the tests */

static void draw_event(struct run *run)
{
    struct lab *lab = run->lab;
    const uint64_t percent = rng_below(&run->rng, 100);
    const uint64_t choice = rng_below(&run->rng, run->choices);
    const uint64_t stream = run->request | choice << CHOICE_SHIFT;
    if (percent < 65) {
        serve(run, choice, 1 + rng_below(&run->rng, 60));
    } else if (percent < 80) {
        pass_time(run, percent < 78 ? 1 : 45);
    } else if (percent < 92) {
        lab_client(lab, run->request, percent % 2 == 0 ? ROUTER_CLIENT_FULL : ROUTER_CLIENT_WRITABLE);
    } else if (percent < 95) {
        restart_engine(lab, rng_below(&run->rng, ENGINES));
    } else if (percent < 97 && lab_where(lab, stream) < LAB_ENGINES) {
        lab_finished(lab, lab_where(lab, stream), stream,
                     percent % 2 == 0 ? PROTO_FINISH_FAULT : PROTO_FINISH_CANCELLED, 0);
    } else if (percent < 99) {
        lab->budgets[percent % 2] ^= 1U << PURSE_TOTAL_TOKENS;
        run->has_changed_budget = true;
        lab_view(lab, ENGINES, PROTO_REPLICA_READY);
    } else {
        run->has_left = true;
        lab_client(lab, run->request, ROUTER_CLIENT_GONE);
    }
}

static void drawn_chats_keep_their_promises(void **state)
{
    (void)state;
    size_t answered = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct run run = {.seed = seed,
                          .choices = 1 + seed % 2,
                          .is_streamed = seed % 3 > 0,
                          .counts_late = seed % 5 < 2,
                          .miscounts = seed % 7 == 0};
        rng_init(&run.rng, seed);
        run.input_tokens = 5 + rng_below(&run.rng, seed % 11 < 3 ? 400 : 20);
        for (size_t i = 0; i < run.choices; i++) {
            run.answers[i].length = 1 + rng_below(&run.rng, 600);
        }
        begin(&run, seed % 13 < 3 ? 0 : run.choices * (260 + rng_below(&run.rng, 600)), 900);
        for (size_t i = 0; i < EVENTS && router_open_requests(run.lab->router) > 0; i++) {
            draw_event(&run);
        }
        answered += conclude(&run) > 0;
    }
    assert_true(answered > SEEDS / 3);
}

/* Its client has one token, and so many more are held. */
static void hold_tokens(struct run *run, uint64_t count)
{
    serve(run, 0, 1);
    lab_client(run->lab, run->request, ROUTER_CLIENT_FULL);
    serve(run, 0, count);
}

static void held_parts_cost_no_more_than_the_resume_point(void **state)
{
    (void)state;
    struct run run = {
        .choices = 1, .input_tokens = 9, .is_streamed = true, .miscounts = true, .answers = {{.length = 201}}};
    begin(&run, 400, 900);
    hold_tokens(&run, 200);
    restart_engine(run.lab, lab_where(run.lab, run.request));
    assert_int_equal(conclude(&run), 201);
}

static void an_answer_that_ends_in_the_queue_keeps_its_held_parts(void **state)
{
    (void)state;
    struct run run = {.choices = 1, .input_tokens = 9, .is_streamed = true, .answers = {{.length = 20}}};
    begin(&run, 0, 20);
    hold_tokens(&run, 19);
    lab_down(run.lab, 1 - lab_where(run.lab, run.request));
    lab_down(run.lab, lab_where(run.lab, run.request));
    pass_time(&run, 2);
    assert_int_equal(conclude(&run), 20);
}

static void a_client_that_reads_nothing_loses_its_stream_after_a_minute(void **state)
{
    (void)state;
    struct run run = {.choices = 1, .input_tokens = 9, .is_streamed = true, .answers = {{.length = 200}}};
    begin(&run, 0, 200);
    serve(&run, 0, 1);
    lab_client(run.lab, run.request, ROUTER_CLIENT_FULL);
    for (int second = 0; second < 61; second++) {
        assert_false(second < 60 && lab_of(run.lab, run.request)->aborted);
        serve(&run, 0, 1);
        pass_time(&run, 20);
    }
    assert_true(lab_of(run.lab, run.request)->aborted);
    assert_int_equal(run.lab->engines[lab_where(run.lab, run.request)].cancels, 1);
    lab_free(run.lab);
}

static void a_body_with_media_comes_whole(void **state)
{
    (void)state;
    struct run run = {.choices = 1};
    begin(&run, 0, 1);
    const uint64_t request = lab_request(run.lab, "POST", "/v1/chat/completions", "sk-1",
                                         "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":[{\"type\":"
                                         "\"video_url\",\"video_url\":{\"url\":\"data:video/mp4;base64,BBBB\"}}]}]}");
    pass_time(&run, 4);
    assert_int_not_equal(lab_where(run.lab, request), LAB_ENGINES); /* and the lab has compared the length */
    lab_free(run.lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_answer_that_ends_in_the_queue_keeps_its_held_parts),
        cmocka_unit_test(held_parts_cost_no_more_than_the_resume_point),
        cmocka_unit_test(drawn_chats_keep_their_promises),
        cmocka_unit_test(a_client_that_reads_nothing_loses_its_stream_after_a_minute),
        cmocka_unit_test(a_body_with_media_comes_whole),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
