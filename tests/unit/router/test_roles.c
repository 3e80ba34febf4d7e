/* Replicas with roles: a long prompt is computed by who prefills, and goes on where streams are decoded, with the
 * first one named as holder; whatever is lost on the way, the stream goes on. */
#include <string.h>

#include "tests/unit/router/lab.h"

enum { PREFILL = 0, DECODE = 1, OTHER = 2 };

static char long_prompt[151];

/* m/0 prefills, m/1 decodes, m/2 has the given role. */
static struct lab *lab_with_roles(uint64_t other)
{
    struct lab *lab = lab_new(3);
    lab->engines[PREFILL].role = PROTO_ROLE_PREFILL;
    lab->engines[DECODE].role = PROTO_ROLE_DECODE;
    lab->engines[OTHER].role = other;
    lab_view(lab, 3, PROTO_REPLICA_READY);
    lab->engines[DECODE].running = lab->engines[OTHER].running = 5; /* others' streams, that would be disturbed */
    lab_pass(lab, 50000);
    memset(long_prompt, 'a', sizeof(long_prompt) - 1);
    return lab;
}

static void a_long_prompt_is_computed_elsewhere(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
    uint64_t request = lab_complete(lab, long_prompt, "\"stream\":true,\"max_tokens\":10");
    assert_int_equal(lab_where(lab, request), PREFILL);
    assert_int_equal(lab_last(lab, PREFILL)->max_tokens, 1);
    lab_tokens(lab, PREFILL, request, 0, "x");
    assert_text(lab, request, "x"); /* the client has it before the stream moves */
    lab_finished(lab, PREFILL, request, PROTO_FINISH_LENGTH, 16);
    size_t where = lab_where(lab, request);
    assert_true(where == DECODE || where == OTHER);
    const struct lab_submit *submit = lab_last(lab, where);
    assert_int_equal(submit->ids_count, 151);
    assert_int_equal(submit->prompt_tokens, 150);
    assert_int_equal(submit->max_tokens, 10);
    assert_string_equal(submit->holder, "m/0");
    assert_int_equal(submit->holder_blocks, 150 / 16);
    lab_tokens(lab, where, request, 0, "yz$");
    lab_finished(lab, where, request, PROTO_FINISH_STOP, 144);
    assert_over(lab, request, 200);
    assert_text(lab, request, "xyz");
    assert_true(lab_metric(lab, "shoal_streams_resumed_total") == 0); /* nothing was lost */
    assert_true(lab_metric(lab, "shoal_cached_tokens_total") == 16);  /* what was computed for it is not cached */
    lab_free(lab);
}

/* Chunk by chunk, while the rest is computed; then the stream goes where its blocks are. */
static void blocks_are_copied_as_they_are_computed(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
    uint64_t request = lab_complete(lab, long_prompt, "\"stream\":true,\"max_tokens\":10");
    const struct lab_submit submit = *lab_last(lab, PREFILL);
    lab_stored(lab, PREFILL, &submit, 0, 4);
    size_t to = lab->engines[DECODE].fetches > 0 ? DECODE : OTHER;
    assert_int_equal(lab->engines[to].fetches, 1);
    assert_int_equal(lab->engines[to].fetch_blocks, 4);
    assert_string_equal(lab->engines[to].fetch_holder, "m/0");
    lab_stored(lab, to, &submit, 0, 4);
    lab_stored(lab, PREFILL, &submit, 4, 9);
    assert_int_equal(lab->engines[to].fetches, 2);
    assert_int_equal(lab->engines[to].fetch_blocks, 9);
    lab->engines[to].running = 12; /* by now the other one would be sooner */
    lab_pass(lab, 50000);
    assert_int_equal(lab_where(lab, request), PREFILL);
    lab_tokens(lab, PREFILL, request, 0, "x");
    lab_finished(lab, PREFILL, request, PROTO_FINISH_LENGTH, 0);
    assert_int_equal(lab_where(lab, request), to);
    assert_string_equal(lab_last(lab, to)->holder, "m/0");
    lab_free(lab);
}

static void a_replica_lends_to_those_of_another_role(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
    const struct lab_engine *holder = &lab->engines[PREFILL];
    (void)lab_complete(lab, long_prompt, "\"max_tokens\":10");
    lab_stored(lab, PREFILL, lab_last(lab, PREFILL), 0, 9);
    lab_frame(lab, PREFILL, PROTO_LOAD,
              &(struct proto_load){.epoch = holder->epoch,
                                   .incarnation = holder->incarnation,
                                   .kv_sequence = holder->kv_sequence,
                                   .pull_token_s = 1e-4});
    const size_t where = lab_where(lab, lab_complete(lab, long_prompt, "\"max_tokens\":1"));
    assert_true(where == DECODE || where == OTHER);
    assert_string_equal(lab_last(lab, where)->holder, "m/0");
    lab_free(lab);
}

static void what_is_short_stays_with_who_decodes(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_PREFILL);
    uint64_t request = lab_complete(lab, "short", "\"max_tokens\":10");
    assert_int_equal(lab_where(lab, request), DECODE);
    assert_int_equal(lab_last(lab, DECODE)->max_tokens, 10);
    lab_tokens(lab, DECODE, request, 0, "x$");
    lab_finished(lab, DECODE, request, PROTO_FINISH_STOP, 0);
    assert_over(lab, request, 200);
    request = lab_complete(lab, long_prompt, "\"max_tokens\":1"); /* nothing comes behind its first token */
    assert_int_equal(lab_where(lab, request), DECODE);
    lab_free(lab);
}

static void the_first_token_may_be_the_last(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
    uint64_t request = lab_complete(lab, long_prompt, "\"max_tokens\":10");
    lab_tokens(lab, PREFILL, request, 0, "$");
    lab_finished(lab, PREFILL, request, PROTO_FINISH_STOP, 0);
    assert_over(lab, request, 200);
    lab_free(lab);
}

static void who_prefills_may_die_at_any_time(void **state)
{
    (void)state;
    for (int told = 0; told < 2; told++) { /* before and behind its token */
        struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
        uint64_t request = lab_complete(lab, long_prompt, "\"stream\":true,\"max_tokens\":10");
        assert_int_equal(lab_where(lab, request), PREFILL);
        if (told) {
            lab_tokens(lab, PREFILL, request, 0, "x");
        }
        lab_down(lab, PREFILL);
        size_t where = lab_where(lab, request); /* nobody prefills any more */
        assert_true(where == DECODE || where == OTHER);
        assert_int_equal(lab_last(lab, where)->ids_count, 150 + told);
        assert_int_equal(lab_last(lab, where)->max_tokens, 10);
        lab_tokens(lab, where, request, 0, told ? "y$" : "xy$");
        lab_finished(lab, where, request, PROTO_FINISH_STOP, 0);
        assert_over(lab, request, 200);
        assert_text(lab, request, "xy");
        lab_free(lab);
    }
}

static void without_who_decodes_the_others_do_all(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_PREFILL);
    lab_down(lab, DECODE);
    uint64_t request = lab_complete(lab, long_prompt, "\"max_tokens\":10");
    size_t where = lab_where(lab, request);
    assert_true(where == PREFILL || where == OTHER);
    assert_int_equal(lab_last(lab, where)->max_tokens, 10);
    lab_free(lab);
}

static void nobody_queues_for_long_to_spare_others(void **state)
{
    (void)state;
    struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
    size_t elsewhere = 0;
    for (int i = 0; i < 30; i++) { /* each adds its prompt to the queue of who prefills */
        uint64_t request = lab_complete(lab, long_prompt, "\"max_tokens\":10");
        elsewhere += lab_where(lab, request) != PREFILL;
    }
    assert_in_range(elsewhere, 1, 29);
    lab_free(lab);
}

static void report_rating(struct lab *lab, size_t engine, double token_s, bool has_few_samples)
{
    const struct lab_engine *it = &lab->engines[engine];
    lab_frame(lab, engine, PROTO_LOAD,
              &(struct proto_load){.epoch = it->epoch,
                                   .incarnation = it->incarnation,
                                   .kv_sequence = it->kv_sequence,
                                   .step_token_s = token_s,
                                   .has_few_samples = has_few_samples});
}

/* As after a compilation at its first prompt. No other prompt would ever correct that rating. */
static void an_early_rating_does_not_keep_prompts_from_who_prefills(void **state)
{
    (void)state;
    for (int is_early = 0; is_early < 2; is_early++) {
        struct lab *lab = lab_with_roles(PROTO_ROLE_DECODE);
        report_rating(lab, PREFILL, 0.05, is_early);
        assert_int_equal(lab_where(lab, lab_complete(lab, long_prompt, "\"max_tokens\":10")) == PREFILL, is_early);
        lab_free(lab);
    }
}

static void early_ratings_do_not_tear_a_prompt_from_its_prefix(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    lab_view(lab, 2, PROTO_REPLICA_READY);
    lab_pass(lab, 50000);
    memset(long_prompt, 'a', sizeof(long_prompt) - 1);
    const uint64_t first = lab_complete(lab, long_prompt, "\"max_tokens\":1");
    const size_t holder = lab_where(lab, first);
    lab_stored(lab, holder, lab_last(lab, holder), 0, 9);
    lab_tokens(lab, holder, first, 0, "$");
    lab_finished(lab, holder, first, PROTO_FINISH_STOP, 0);
    report_rating(lab, holder, 0.5, true);
    report_rating(lab, 1 - holder, 1e-3, true);
    assert_int_equal(lab_where(lab, lab_complete(lab, long_prompt, "\"max_tokens\":1")), holder);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_long_prompt_is_computed_elsewhere),
        cmocka_unit_test(blocks_are_copied_as_they_are_computed),
        cmocka_unit_test(a_replica_lends_to_those_of_another_role),
        cmocka_unit_test(what_is_short_stays_with_who_decodes),
        cmocka_unit_test(the_first_token_may_be_the_last),
        cmocka_unit_test(who_prefills_may_die_at_any_time),
        cmocka_unit_test(without_who_decodes_the_others_do_all),
        cmocka_unit_test(nobody_queues_for_long_to_spare_others),
        cmocka_unit_test(an_early_rating_does_not_keep_prompts_from_who_prefills),
        cmocka_unit_test(early_ratings_do_not_tear_a_prompt_from_its_prefix),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
