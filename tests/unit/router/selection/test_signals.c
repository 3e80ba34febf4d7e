/* Quality signals: what is counted by version, what the leader is told, and feedback at any router. */
#include <string.h>

#include "sched/release/sequential_test.h"
#include "tests/unit/router/lab_pair.h"

static struct proto_name best = {.name = {(const uint8_t *)"best", 4}};

static double signals_of(struct pair *pair, const char *signal)
{
    char series[128];
    (void)snprintf(series, sizeof(series), "shoal_version_signals_total{model=\"m\",version=\"0\",signal=\"%s\"}",
                   signal);
    return pair_metric(pair, series);
}

static void open_compared(struct pair *pair)
{
    pair_open(pair);
    for (size_t i = 0; i < 2; i++) {
        pair->models[i].aliases = &best;
        pair->models[i].aliases_count = 1;
        pair->models[i].weight = i == 0 ? 3 : 1;
    }
    pair->models[1].quality_aliases = &best;
    pair->models[1].quality_aliases_count = 1;
    pair_view(pair);
}

static uint64_t ask(struct pair *pair, const char *model, unsigned chat)
{
    char body[128];
    (void)snprintf(body, sizeof(body), "{\"model\":\"%s\",\"prompt\":\"ab\",\"prompt_cache_key\":\"%u\"}", model, chat);
    return lab_request(pair->lab, "POST", "/v1/completions", "sk-1", body);
}

/* What the router sends within a second; the arena holds it. */
static struct proto_signals_report next_report(struct lab *lab, struct arena *arena)
{
    struct proto_message message = {0};
    struct error why;
    for (int tick = 0; tick < 20 && message.opcode != PROTO_SIGNALS_REPORT; tick++) {
        buf_clear(&lab->question);
        lab_pass(lab, 50000);
        if (proto_peek_opcode(buf_bytes(&lab->question)) == PROTO_SIGNALS_REPORT) {
            assert_int_equal(proto_decode(buf_bytes(&lab->question), arena, &message, &why), STATUS_OK);
        }
    }
    return message.any.signals_report;
}

static void acknowledge(struct lab *lab, uint64_t number)
{
    lab_leader_says(lab, &(struct proto_message){.opcode = PROTO_SIGNALS_TAKEN, .any.signals_taken = {number}});
}

static void answers_are_counted_by_version_and_signal(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair);
    struct lab *lab = pair.lab;
    pair_answer(&pair, lab_complete(lab, "ab", ""), "fine", PROTO_FINISH_STOP);
    pair_answer(&pair, lab_complete(lab, "ab", "\"stream\":true"), "fine", PROTO_FINISH_STOP);
    pair_answer(&pair, lab_complete(lab, "ab", "\"stream\":true"), " \n", PROTO_FINISH_STOP);
    pair_answer(&pair, lab_complete(lab, "ab", "\"max_tokens\":2"), "cu", PROTO_FINISH_LENGTH);
    pair_answer(&pair, lab_complete(lab, "ab", "\"max_tokens\":2,\"ignore_eos\":true"), "cu", PROTO_FINISH_LENGTH);
    lab_refused(lab, 0, lab_complete(lab, "ab", ""), false, "internal");
    lab->timeout_ms = "100"; /* lateness is not a signal */
    lab_refused(lab, 0, lab_complete(lab, "ab", ""), false, "timeout");
    assert_true(pair_metric(&pair, "shoal_version_requests_total{model=\"m\",version=\"0\"}") == 6);
    assert_true(signals_of(&pair, "empty") == 1 && signals_of(&pair, "length") == 1);
    assert_true(signals_of(&pair, "error") == 1 && signals_of(&pair, "loop") == 0);
    struct arena arena;
    arena_init(&arena, 1 << 20);
    assert_int_equal(next_report(lab, &arena).number, 0); /* nothing is compared */
    arena_free(&arena);
    lab_free(lab);
}

static void a_batch_is_repeated_until_it_is_acknowledged(void **state)
{
    (void)state;
    struct pair pair;
    struct arena arena;
    arena_init(&arena, 1 << 20);
    open_compared(&pair);
    const size_t engine = pair_answer(&pair, ask(&pair, "best", 1), " ", PROTO_FINISH_STOP);
    pair_answer(&pair, ask(&pair, "best", 1), " ", PROTO_FINISH_STOP);
    pair_answer(&pair, ask(&pair, "m", 1), " ", PROTO_FINISH_STOP); /* it was not drawn */
    assert_int_equal(next_report(pair.lab, &arena).number, 1);
    pair_answer(&pair, ask(&pair, "best", 1), "fine", PROTO_FINISH_STOP);
    const struct proto_signals_report first = next_report(pair.lab, &arena);
    assert_int_equal(first.number, 1);
    assert_int_equal(first.rows_count, 2);
    for (size_t i = 0; i < first.rows_count; i++) {
        const struct proto_signals_row *row = &first.rows[i];
        const bool is_m = bytes_equal(row->model, BYTES_LITERAL("m"));
        assert_int_equal(row->share_ppm, is_m ? 750000 : 250000);
        assert_int_equal(row->is_candidate, is_m == (engine == 0));
        assert_true(row->count == 2 && row->chat != 0 && row->signals == 1U << SIGNAL_EMPTY);
    }
    acknowledge(pair.lab, 1);
    const struct proto_signals_report second = next_report(pair.lab, &arena);
    assert_true(second.number == 2 && second.rows[0].count == 1 && second.rows[0].signals == 0);
    acknowledge(pair.lab, 2);
    assert_int_equal(next_report(pair.lab, &arena).number, 0);
    arena_free(&arena);
    lab_free(pair.lab);
}

static unsigned rate(struct lab *lab, const char *key, const char *id, const char *rating)
{
    char body[160];
    (void)snprintf(body, sizeof(body), "{\"id\":\"%.37s\",\"rating\":\"%s\"}", id, rating);
    return lab_of(lab, lab_request(lab, "POST", "/v1/feedback", key, body))->status;
}

static void any_router_takes_feedback(void **state)
{
    (void)state;
    struct pair first, other;
    struct arena arena;
    arena_init(&arena, 1 << 20);
    open_compared(&first);
    open_compared(&other);
    uint64_t request = 0;
    for (unsigned chat = 0; request == 0 || pair_answer(&first, request, "fine", PROTO_FINISH_STOP) != 0; chat++) {
        request = ask(&first, "best", chat);
    }
    char id[38];
    (void)snprintf(id, sizeof(id), "%s", strstr(buf_text(&lab_of(first.lab, request)->text), "cmpl-"));
    assert_int_equal(rate(other.lab, "sk-1", id, "good"), 200);
    assert_int_equal(rate(other.lab, "sk-1", id, "bad"), 200);
    assert_true(signals_of(&other, "feedback") == 1);
    const struct proto_signals_report report = next_report(other.lab, &arena);
    assert_int_equal(report.rows_count, 2);
    assert_true(report.rows[0].signals == 1U << SIGNAL_FEEDBACK && report.rows[0].chat != 0);
    assert_int_equal(report.rows[0].is_candidate, report.rows[0].share_ppm == 750000);
    acknowledge(other.lab, 1);

    other.models[0].weight = 1; /* the answer was drawn with other chances */
    pair_view(&other);
    assert_int_equal(rate(other.lab, "sk-1", id, "bad"), 200);
    assert_int_equal(next_report(other.lab, &arena).number, 0);

    assert_int_equal(rate(other.lab, "sk-2", id, "bad"), 404);
    assert_int_equal(rate(other.lab, "sk-0", id, "bad"), 401);
    assert_int_equal(rate(other.lab, "sk-1", id, "poor"), 400);
    assert_int_equal(rate(other.lab, "sk-1", "cmpl-1", "bad"), 400);
    id[10] ^= 1;
    assert_int_equal(rate(other.lab, "sk-1", id, "bad"), 404);
    assert_int_equal(lab_of(other.lab, lab_request(other.lab, "POST", "/v1/feedback", "sk-1", "[1"))->status, 400);
    assert_int_equal(lab_of(other.lab, lab_request(other.lab, "POST", "/v1/feedback", "sk-1", "{}"))->status, 400);
    arena_free(&arena);
    lab_free(first.lab);
    lab_free(other.lab);
}

static void a_demoted_model_keeps_a_hundredth_of_its_weight(void **state)
{
    (void)state;
    struct pair pair;
    open_compared(&pair);
    pair.models[0].weight = 20;
    pair.models[0].demoted = &best;
    pair.models[0].demoted_count = 1;
    pair_view(&pair);
    unsigned demoted = 0;
    for (unsigned chat = 0; chat < 120; chat++) {
        demoted += pair_answer(&pair, ask(&pair, "best", chat), "fine", PROTO_FINISH_STOP) == 0;
    }
    assert_in_range(demoted, 10, 30); /* 20 against 100 */
    assert_int_equal(pair_answer(&pair, ask(&pair, "m", 0), "fine", PROTO_FINISH_STOP), 0);
    lab_free(pair.lab);
}

static void copies_of_an_answer_are_no_evidence(void **state)
{
    (void)state;
    static const char body[] = "{\"model\":\"best\",\"prompt\":\"ab\",\"temperature\":0}";
    struct pair pair;
    struct arena arena;
    arena_init(&arena, 1 << 20);
    open_compared(&pair);
    pair.models[0].keep_answers_s = pair.models[1].keep_answers_s = 60;
    pair_view(&pair);
    const uint64_t first = lab_request(pair.lab, "POST", "/v1/completions", "sk-1", body);
    const uint64_t follower = lab_request(pair.lab, "POST", "/v1/completions", "sk-1", body);
    pair_answer(&pair, first, "fine$", PROTO_FINISH_STOP);
    assert_over(pair.lab, lab_request(pair.lab, "POST", "/v1/completions", "sk-1", body), 200);
    assert_int_equal(rate(pair.lab, "sk-1", strstr(buf_text(&lab_of(pair.lab, follower)->text), "cmpl-"), "bad"), 200);
    const struct proto_signals_report report = next_report(pair.lab, &arena);
    assert_true(report.rows_count == 2 && report.rows[0].count == 1 && report.rows[1].count == 1);
    arena_free(&arena);
    lab_free(pair.lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(copies_of_an_answer_are_no_evidence),
        cmocka_unit_test(answers_are_counted_by_version_and_signal),
        cmocka_unit_test(a_batch_is_repeated_until_it_is_acknowledged),
        cmocka_unit_test(any_router_takes_feedback),
        cmocka_unit_test(a_demoted_model_keeps_a_hundredth_of_its_weight),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
