/* Promises of judging a server from outside: one that always has a queue is measured, and one that works on many prompts at once is
 * not starved. */
#include "sched/engine/intake.h"
#include "tests/unit/sched/support.h"

enum { STREAMS = 256, TOKENS = 5000, TICK_US = 50000 };

/* It computes up to `lanes` prompts side by side, and each answer is one token. */
static struct server {
    struct intake intake;
    struct intake_stream streams[STREAMS];
    double done[STREAMS];
    unsigned first, end, lanes;
    uint64_t now_us;
} server;

static void open_server(unsigned lanes)
{
    server = (struct server){.lanes = lanes, .now_us = 1};
    intake_init(&server.intake);
}

static void publish(double running, double waiting, uint64_t now_us)
{
    struct server_load load = server_load_unknown();
    load.of[SERVER_RUNNING] = running;
    load.of[SERVER_WAITING] = waiting;
    intake_published(&server.intake, &load, true, now_us);
}

/* It is sent what it wants, but has at least `queue` prompts. Returns how many it has answered. */
static unsigned serve(unsigned seconds, double prompt_s, unsigned queue)
{
    const unsigned before = server.first;
    for (unsigned tick = 0; tick < seconds * (1000000 / TICK_US); tick++) {
        while (server.end - server.first < queue || intake_wants(&server.intake, 0)) {
            assert_true(server.end - server.first < STREAMS);
            server.done[server.end % STREAMS] = 0;
            intake_find(&server.streams[server.end % STREAMS], TOKENS, 0);
            intake_sent(&server.intake, &server.streams[server.end++ % STREAMS], server.now_us);
        }
        intake_tick(&server.intake, server.now_us += TICK_US);
        const unsigned begun_end = MIN_OF(server.end, server.first + server.lanes);
        if (tick % 5 == 0) {
            publish(begun_end - server.first, server.end - begun_end, server.now_us);
        }
        for (unsigned i = server.first; i < begun_end; i++) {
            if ((server.done[i % STREAMS] += TICK_US / 1e6 / prompt_s) > 0.999) {
                intake_ids(&server.intake, &server.streams[i % STREAMS], TOKENS, 1, server.now_us);
                intake_left(&server.intake, &server.streams[server.first++ % STREAMS], server.now_us);
            }
        }
    }
    return server.first - before;
}

static unsigned rated_ms(void)
{
    const struct cost_model cost = intake_cost(&server.intake);
    return (unsigned)(1000 * cost_prefill_s(&cost, 0, TOKENS));
}

static void a_server_that_always_has_a_queue_is_measured(void **state)
{
    (void)state;
    open_server(1);
    (void)serve(10, 0.25, 50);
    assert_in_range(rated_ms(), 200, 300);
    (void)serve(10, 2.5, 50);
    assert_in_range(rated_ms(), 2000, 3000);
    (void)serve(10, 0.25, 50);
    assert_in_range(rated_ms(), 200, 300);
}

static void a_server_that_finishes_nothing_is_rated_slow_meanwhile(void **state)
{
    (void)state;
    open_server(1);
    (void)serve(10, 0.5, 0);
    assert_int_equal(serve(10, 500, 0), 0);
    assert_true(rated_ms() > 3000);
    assert_in_range(server.end - server.first, 1, 3);
}

static void a_server_gets_what_keeps_all_its_lanes_busy(void **state)
{
    (void)state;
    for (unsigned lanes = 1; lanes <= 32; lanes *= 2) {
        open_server(lanes);
        (void)serve(5, 1, 0);
        assert_in_range(100 * serve(100, 1, 0), 9800 * lanes, 10100 * lanes);
        /* Twice its lanes, and 0.4 s of prompts by the price of their tokens, which leaves attention out. */
        assert_in_range(server.end - server.first, 1, 4 * lanes);
    }
}

static void a_server_whose_queue_stands_wants_nothing_however_short_the_prompts(void **state)
{
    (void)state;
    open_server(1);
    for (size_t i = 0; i < 3; i++) {
        intake_find(&server.streams[i], 10, 0);
        intake_sent(&server.intake, &server.streams[i], 1);
    }
    intake_tick(&server.intake, 2000000);
    assert_true(intake_look_us(&server.intake) < 1000000 && intake_wants(&server.intake, 0));
    publish(0, 3, 2000000);
    assert_false(intake_wants(&server.intake, 0));
    publish(2, 1, 2000000);
    assert_true(intake_wants(&server.intake, 0));
}

/* One stream on an idle server whose steps take 160 ms, like those of vLLM on a CPU. */
static void answer(uint32_t tokens, unsigned first_ms, bool has_unrated_work)
{
    struct intake_stream stream = {.has_unrated_work = has_unrated_work};
    intake_find(&stream, tokens, 0);
    intake_sent(&server.intake, &stream, server.now_us);
    for (uint32_t i = 0; i < 8; i++) {
        server.now_us += 1000ULL * (i == 0 ? first_ms : 160);
        intake_ids(&server.intake, &stream, tokens + i, 1, server.now_us);
    }
    intake_left(&server.intake, &stream, server.now_us);
}

static unsigned first_ms_of(uint32_t tokens)
{
    const struct cost_model cost = intake_cost(&server.intake);
    return (unsigned)(1000 * (cost.base_s + cost_prefill_s(&cost, 0, tokens)));
}

static void a_grammar_or_an_image_does_not_make_other_prompts_look_slow(void **state)
{
    (void)state;
    open_server(1);
    for (int round = 0; round < 20; round++) {
        answer(40, 360, false);
        answer(40, 900, true);
        answer(40, 20000, true);
        assert_in_range(first_ms_of(130), 500, 1100); /* it takes 810 */
    }
}

static void a_server_that_gets_only_such_prompts_is_rated_by_them(void **state)
{
    (void)state;
    open_server(1);
    answer(400, 2000, true);
    assert_in_range(first_ms_of(400), 1500, 2500);
    for (int round = 0; round < 20; round++) {
        answer(400, 8000, true);
    }
    assert_in_range(first_ms_of(400), 6000, 10000);
}

static void a_queue_at_a_server_that_decodes_last_shows_it_full_only_once_it_decodes(void **state)
{
    (void)state;
    struct server_load load = server_load_unknown();
    open_server(1);
    for (size_t i = 0; i < 4; i++) {
        intake_sent(&server.intake, &server.streams[i], server.now_us);
    }
    intake_ids(&server.intake, &server.streams[0], TOKENS, 1, server.now_us);
    load.lacks_open_prompts = true;
    load.of[SERVER_RUNNING] = 1;
    load.of[SERVER_WAITING] = 3;
    for (unsigned look = 0; look < 4; look++) {
        load.of[SERVER_OUTPUT_TOKENS] = look == 3;
        intake_tick(&server.intake, server.now_us += 1000000);
        intake_published(&server.intake, &load, true, server.now_us);
        assert_int_equal(server.intake.is_full, look == 3);
    }
}

static void a_forgotten_prompt_is_missed_although_later_ones_keep_the_server_computing(void **state)
{
    (void)state;
    struct server_load load = server_load_unknown();
    open_server(1);
    intake_sent(&server.intake, &server.streams[0], server.now_us);
    load.lacks_open_prompts = true;
    load.of[SERVER_RUNNING] = load.of[SERVER_WAITING] = 0;
    for (unsigned look = 0; look < 60; look++) {
        intake_find(&server.streams[1], TOKENS, 0);
        intake_sent(&server.intake, &server.streams[1], server.now_us += 500000);
        intake_ids(&server.intake, &server.streams[1], TOKENS, 1, server.now_us += 100000);
        intake_left(&server.intake, &server.streams[1], server.now_us);
        load.of[SERVER_COMPUTED_TOKENS] = look * TOKENS;
        intake_tick(&server.intake, server.now_us += 400000);
        intake_published(&server.intake, &load, true, server.now_us);
        assert_true(look > 2 || intake_has_all_streams(&server.intake));
    }
    assert_false(intake_has_all_streams(&server.intake));
}

static void short_prompts_fill_the_steps_of_a_server_that_gives_prompts_steps_of_their_own(void **state)
{
    (void)state;
    open_server(1);
    for (int round = 0; round < 20; round++) {
        answer(round % 2 == 0 ? 40 : 400, round % 2 == 0 ? 200 : 560, false);
    }
    const uint64_t usual = intake_tokens(&server.intake);
    server.intake.prefill_step_tokens = 8192;
    intake_find(&server.streams[0], 60, 0);
    intake_sent(&server.intake, &server.streams[0], server.now_us);
    assert_true(usual < 8192 && intake_tokens(&server.intake) > 2 * 8192);
    intake_find(&server.streams[1], TOKENS, 0);
    intake_sent(&server.intake, &server.streams[1], server.now_us);
    assert_int_equal(intake_tokens(&server.intake), usual);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_server_that_always_has_a_queue_is_measured),
        cmocka_unit_test(a_server_that_finishes_nothing_is_rated_slow_meanwhile),
        cmocka_unit_test(a_server_whose_queue_stands_wants_nothing_however_short_the_prompts),
        cmocka_unit_test(a_queue_at_a_server_that_decodes_last_shows_it_full_only_once_it_decodes),
        cmocka_unit_test(a_forgotten_prompt_is_missed_although_later_ones_keep_the_server_computing),
        cmocka_unit_test(short_prompts_fill_the_steps_of_a_server_that_gives_prompts_steps_of_their_own),
        cmocka_unit_test(a_server_gets_what_keeps_all_its_lanes_busy),
        cmocka_unit_test(a_grammar_or_an_image_does_not_make_other_prompts_look_slow),
        cmocka_unit_test(a_server_that_gets_only_such_prompts_is_rated_by_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
