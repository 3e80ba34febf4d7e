/* Whoever was there when engines died runs alone until it has shown that it does no harm; nobody waits long for that, and
 * of the harmless none is lost. Engines are played in virtual time: a step gives every stream there one token. */
#include "tests/unit/router/lab.h"

enum { STEP_US = 20000, NEW_TOKENS = 60, HARMLESS = 50, PROMPT_TOKENS = 3 };

static void restart(struct lab *lab)
{
    lab_down(lab, 0);
    lab_pass(lab, 500000);
    lab_up(lab, 0);
}

static void a_suspect_is_cleared_after_sixteen_tokens(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    uint64_t suspect = lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":60");
    restart(lab);
    assert_false(lab_last(lab, 0)->alone);
    restart(lab);
    assert_true(lab_last(lab, 0)->alone);
    lab->engines[0].running = 1;
    uint64_t other = lab_complete(lab, "abc", "");
    lab_tokens(lab, 0, suspect, 0, "0123456789abcde");
    lab_pass(lab, 40000000); /* its time to wait does not run */
    assert_null(lab_submit_of(lab, 0, other));
    assert_false(lab_of(lab, other)->over);
    lab_tokens(lab, 0, suspect, 15, "f");
    assert_non_null(lab_submit_of(lab, 0, other));
    assert_false(lab_submit_of(lab, 0, other)->alone);
    restart(lab); /* the deaths before are forgotten */
    assert_false(lab_submit_of(lab, 0, suspect)->alone);
    lab_free(lab);
}

/* The first engine answered again while the request ran on the second. So the second one's hang is its first death. */
static void broken_connections_are_forgiven_while_the_request_runs(void **state)
{
    (void)state;
    struct lab *lab = lab_new(LAB_ENGINES);
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    const size_t first = lab_where(lab, request);
    lab_down(lab, first);
    lab_pass(lab, 100000);
    const size_t second = lab_where(lab, request), third = 0 + 1 + 2 - first - second;
    lab->engines[second].running = 1;
    lab->engines[first].incarnation--; /* the same process answers */
    lab_up(lab, first);
    lab_pass(lab, 100000);
    lab_down(lab, first);
    lab->engines[second].failed = true;
    lab_pass(lab, 100000);
    assert_int_equal(lab_where(lab, request), third);
    assert_false(lab_last(lab, third)->alone);
    lab_free(lab);
}

static void the_time_of_a_suspect_is_not_taken_for_the_models_pace(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t suspect = lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":60");
    restart(lab);
    restart(lab);
    lab->engines[0].running = 1;
    lab_complete(lab, "abc", "");
    lab_tokens(lab, 0, suspect, 0, "0");
    lab_pass(lab, 60000000);
    for (int i = 0; i < 10; i++) {
        assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    }
    lab_free(lab);
}

static void say(struct lab *lab, uint64_t request, size_t position)
{
    const struct lab_submit *submit = lab_submit_of(lab, 0, request);
    const char text[] = {(char)('a' + position % 26), 0};
    lab_tokens_at(lab, 0, request, submit->attempt, position, text);
}

/* Where each stream stands at the engine; a death makes it 0, a submit sets it. */
struct engine {
    size_t position[LAB_REQUESTS];
    size_t seen; /* submits */
};

static void step(struct lab *lab, struct engine *engine)
{
    for (; engine->seen < lab->engines[0].submits_count; engine->seen++) {
        const struct lab_submit *submit = &lab->engines[0].submits[engine->seen];
        engine->position[submit->stream] = submit->ids_count;
    }
    for (uint64_t i = 1; i < LAB_REQUESTS; i++) {
        if (engine->position[i] == 0) {
            continue;
        }
        say(lab, i, engine->position[i]++);
        if (engine->position[i] == PROMPT_TOKENS + NEW_TOKENS) {
            engine->position[i] = 0;
            lab_finished(lab, 0, i, PROTO_FINISH_LENGTH, 0);
        }
    }
    lab->now_us += STEP_US;
    struct router_event tick = {.kind = ROUTER_TICK};
    lab_step(lab, &tick);
    lab_load(lab, 0, false);
}

static void die(struct lab *lab, struct engine *engine)
{
    memset(engine->position, 0, sizeof(engine->position));
    restart(lab);
}

static void assert_whole(struct lab *lab, uint64_t request)
{
    char expected[NEW_TOKENS + 1] = {0};
    for (size_t i = 0; i < NEW_TOKENS; i++) {
        expected[i] = (char)('a' + (PROMPT_TOKENS + i) % 26);
    }
    assert_true(lab_of(lab, request)->over);
    assert_text(lab, request, expected);
}

static uint64_t ask(struct lab *lab)
{
    return lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":60");
}

static void two_kills_under_fifty_streams_lose_nothing(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    struct engine engine = {0};
    for (int i = 0; i < HARMLESS; i++) {
        ask(lab);
    }
    for (int i = 0; i < 10; i++) {
        step(lab, &engine);
    }
    die(lab, &engine);
    for (int i = 0; i < 10; i++) {
        step(lab, &engine);
    }
    die(lab, &engine);
    const uint64_t begin_us = lab->now_us;
    const uint64_t late = ask(lab);
    while (!lab_of(lab, late)->begun) {
        step(lab, &engine);
    }
    assert_true(lab->now_us - begin_us < 1000000);
    while (router_open_requests(lab->router) > 0) {
        step(lab, &engine);
        assert_true(lab->now_us - begin_us < 60000000);
    }
    for (uint64_t i = 1; i <= HARMLESS + 1; i++) {
        assert_whole(lab, i);
    }
    lab_free(lab);
}

/* One of them kills whatever computes its fifth token. */
static void a_poisoned_one_takes_nobody_with_it(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    struct engine engine = {0};
    const uint64_t poison = 7;
    for (int i = 0; i < HARMLESS; i++) {
        ask(lab);
    }
    unsigned deaths = 0;
    while (router_open_requests(lab->router) > 0) {
        step(lab, &engine);
        if (engine.position[poison] >= PROMPT_TOKENS + 5) {
            deaths++;
            die(lab, &engine);
        }
        assert_true(deaths <= 3);
    }
    assert_int_equal(deaths, 3);
    for (uint64_t i = 1; i <= HARMLESS; i++) {
        if (i != poison) {
            assert_whole(lab, i);
        }
    }
    assert_true(said(lab, poison, "request_quarantined"));
    lab_free(lab);
}

static void a_draining_engine_counts_as_a_death_only_if_it_hung(void **state)
{
    (void)state;
    for (int hangs = 0; hangs < 2; hangs++) {
        struct lab *lab = lab_new(1);
        (void)ask(lab);
        restart(lab);
        lab->engines[0].running = 1;
        lab->engines[0].stands_still = hangs;
        lab_view(lab, 1, PROTO_REPLICA_DRAINING);
        lab_pass(lab, 5000000);
        restart(lab);
        lab_view(lab, 1, PROTO_REPLICA_READY);
        lab_pass(lab, 100000);
        assert_int_equal(lab_last(lab, 0)->attempt, 3);
        assert_int_equal(lab_last(lab, 0)->alone, hangs);
        lab_free(lab);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_suspect_is_cleared_after_sixteen_tokens),
        cmocka_unit_test(broken_connections_are_forgiven_while_the_request_runs),
        cmocka_unit_test(the_time_of_a_suspect_is_not_taken_for_the_models_pace),
        cmocka_unit_test(two_kills_under_fifty_streams_lose_nothing),
        cmocka_unit_test(a_poisoned_one_takes_nobody_with_it),
        cmocka_unit_test(a_draining_engine_counts_as_a_death_only_if_it_hung),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
