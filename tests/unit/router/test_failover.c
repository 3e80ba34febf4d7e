/* The router holds the stream: engines that die, fall silent, stall, forget, drain, restart or refuse, each as a
 * scenario. */
#include "tests/unit/router/lab_pair.h"

/* An unseeded request gets a seed once, and a resume carries the same. */
static void an_engines_death_is_a_pause(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":10");
    size_t first = lab_where(lab, request), second = 1 - first;
    assert_int_equal(lab_last(lab, first)->seed, 33);
    lab_tokens(lab, first, request, 0, "12");
    lab_down(lab, first);
    const struct lab_submit *again = lab_last(lab, second);
    assert_int_equal(again->attempt, 2);
    assert_int_equal(again->ids_count, 5);
    assert_int_equal(again->ids[4], '2');
    assert_int_equal(again->prompt_tokens, 3);
    assert_int_equal(again->max_tokens, 10);
    assert_int_equal(again->seed, 33);
    lab_tokens(lab, second, request, 0, "34$");
    lab_finished(lab, second, request, PROTO_FINISH_STOP, 0);
    assert_over(lab, request, 200);
    assert_text(lab, request, "1234");
    assert_true(lab_metric(lab, "shoal_streams_resumed_total") == 1);
    assert_true(lab_metric(lab, "shoal_streams_restarted_total") == 0);
    lab_free(lab);
}

static void nothing_of_another_epoch_attempt_or_position_gets_in(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":20");
    size_t first = lab_where(lab, request), second = 1 - first;
    lab_tokens_at(lab, first, request, 1, 3, "12");
    lab_tokens_at(lab, first, request, 1, 3, "XX"); /* had already */
    lab_tokens_at(lab, first, request, 1, 4, "23"); /* overlaps: only what is new */
    lab->engines[second].epoch -= 1000;             /* another engine, whatever epoch it claims */
    for (uint64_t epoch = 0; epoch < 2000; epoch++) {
        lab->engines[second].epoch++;
        lab_tokens_at(lab, second, request, 1, 6, "Z");
    }
    lab->engines[second].epoch -= 1000;
    lab_tokens_at(lab, first, request, 2, 6, "Y");  /* another attempt */
    lab_tokens_at(lab, second, request, 1, 6, "Z"); /* another engine */
    lab->engines[first].epoch += 100;
    lab_tokens_at(lab, first, request, 1, 6, "W"); /* another epoch */
    lab_finished(lab, first, request, PROTO_FINISH_STOP, 0);
    lab->engines[first].epoch -= 100;
    assert_text(lab, request, "123");
    lab_down(lab, first);
    lab_tokens_at(lab, first, request, 1, 6, "V"); /* the dead one's, late */
    lab_tokens(lab, second, request, 0, "4");
    assert_text(lab, request, "1234");
    lab_finished(lab, second, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    lab_free(lab);
}

static void a_gap_in_positions_is_submitted_again(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    lab_tokens_at(lab, 0, request, 1, 3, "1");
    lab_tokens_at(lab, 0, request, 1, 5, "3");
    assert_int_equal(lab->engines[0].cancels, 1);
    assert_int_equal(lab->engines[0].cancelled_attempt, 1);
    assert_int_equal(lab_last(lab, 0)->attempt, 2);
    lab_tokens(lab, 0, request, 0, "23$");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    assert_text(lab, request, "123");
    lab_free(lab);
}

static void silence_of_half_a_second_is_death_and_less_is_not(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    size_t first = lab_where(lab, request), second = 1 - first;
    lab_tokens(lab, first, request, 0, "1");
    lab_pass_silent(lab, 450000, first);
    assert_null(lab_submit_of(lab, second, request));
    lab_pass_silent(lab, 50000, first);
    assert_non_null(lab_submit_of(lab, second, request));
    assert_int_equal(lab->engines[first].cancels, 1); /* it may only be slow */
    /* New streams avoid it, until it speaks again. */
    uint64_t other = lab_complete(lab, "zzz", "");
    assert_int_equal(lab_where(lab, other), second);
    lab_pass(lab, 200000);
    lab->engines[second].running = 1;
    lab_pass(lab, 200000);
    assert_int_equal(lab_where(lab, lab_complete(lab, "yyy", "")), first);
    lab_free(lab);
}

/* On a machine whose cores are taken an engine may be late, and there is nobody else. */
static void without_another_replica_streams_stay_with_a_silent_one(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    lab_tokens(lab, 0, request, 0, "1");
    lab_pass_silent(lab, 5000000, 0);
    uint64_t other = lab_complete(lab, "abc", "");
    lab_tokens(lab, 0, request, 1, "2");
    assert_text(lab, request, "12");
    assert_null(lab_submit_of(lab, 0, other)); /* new ones wait until it is heard */
    lab_pass(lab, 100000);
    assert_non_null(lab_submit_of(lab, 0, other));
    assert_int_equal(lab->engines[0].submits_count, 2);
    assert_int_equal(lab->engines[0].cancels, 0);
    lab_pass_silent(lab, 11000000, 0); /* that is no pause any more */
    assert_int_equal(lab->engines[0].cancels, 2);
    lab_pass(lab, 100000);
    assert_int_equal(lab->engines[0].submits_count, 4);
    lab_free(lab);
}

static void only_whom_others_take_leaves_a_silent_replica(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    lab->engines[1].submits_end = 1;
    lab_load(lab, 1, false);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(lab_where(lab, lab_complete(lab, "abc", "\"stream\":true")), 0);
    }
    lab->engines[1].submits_end = 2;
    lab_pass_silent(lab, 3000000, 0);
    assert_int_equal(lab->engines[1].submits_count, 1);
    assert_int_equal(lab->engines[0].cancels, 1);
    lab_tokens(lab, 0, 3, 0, "1");
    assert_text(lab, 3, "1");
    lab_free(lab);
}

static bool is_serving(struct lab *lab)
{
    return lab_of(lab, lab_request(lab, "GET", "/ready?model=m", NULL, ""))->status == 200;
}

static void an_idle_engine_is_silent_half_a_second_after_its_load_was_due_or_a_submit(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].idle_ms = 1000;
    lab_load(lab, 0, false);
    lab_pass_silent(lab, 1450000, 0);
    assert_true(is_serving(lab));
    lab_pass_silent(lab, 50000, 0);
    assert_false(is_serving(lab));
    lab_load(lab, 0, false);
    lab_pass_silent(lab, 400000, 0);
    assert_int_equal(lab_where(lab, lab_complete(lab, "abc", "")), 0);
    lab_pass_silent(lab, 450000, 0);
    assert_true(is_serving(lab));
    lab_pass_silent(lab, 50000, 0);
    assert_false(is_serving(lab));
    lab_free(lab);
}

/* A router that was itself asleep must not take everybody for dead: what they sent still waits in its sockets. */
static void our_own_sleep_is_nobodys_death(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    size_t first = lab_where(lab, request);
    lab->now_us += 3000000;
    struct router_event tick = {.kind = ROUTER_TICK};
    lab_step(lab, &tick);
    assert_null(lab_submit_of(lab, 1 - first, request));
    lab_pass_silent(lab, 500000, first); /* but then it counts again */
    assert_non_null(lab_submit_of(lab, 1 - first, request));
    lab_free(lab);
}

static void an_engine_that_makes_no_step_is_left(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    size_t first = lab_where(lab, request);
    lab->engines[first].running = 1;
    for (int i = 0; i < 201; i++) {
        lab->engines[first].step--; /* lab_load adds one: it stays */
        lab_pass(lab, 50000);
    }
    assert_non_null(lab_submit_of(lab, 1 - first, request));
    lab_free(lab);
}

static void what_an_engine_forgot_is_submitted_again(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    lab->engines[0].running = 1;
    lab_pass(lab, 3000000);
    assert_int_equal(lab->engines[0].submits_count, 1);
    lab->engines[0].running = 0;
    lab_pass(lab, 100000);
    assert_int_equal(lab->engines[0].submits_count, 2);
    assert_int_equal(lab_last(lab, 0)->attempt, 2);
    assert_int_equal(lab_last(lab, 0)->stream, request);
    lab_free(lab);
}

/* The first step of an idle engine takes five seconds. */
static void what_an_engine_has_not_counted_is_not_forgotten(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    (void)lab_complete(lab, "abc", "\"stream\":true");
    lab->engines[0].submits_uncounted = 1;
    lab_pass(lab, 5000000);
    assert_int_equal(lab->engines[0].submits_count, 1);
    lab->engines[0].submits_uncounted = 2;
    lab_pass(lab, 100000);
    assert_int_equal(lab->engines[0].submits_count, 2);
    lab_free(lab);
}

static void a_death_between_the_last_id_and_its_word_ends_the_stream(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t stopped = lab_complete(lab, "abc", "");
    size_t first = lab_where(lab, stopped);
    lab_tokens(lab, first, stopped, 0, "ok$");
    lab_down(lab, first);
    assert_over(lab, stopped, 200);
    assert_true(said(lab, stopped, "\"text\":\"ok\"") && said(lab, stopped, "\"finish_reason\":\"stop\""));
    assert_null(lab_submit_of(lab, 1 - first, stopped));
    uint64_t full = lab_complete(lab, "abc", "\"max_tokens\":2");
    lab_tokens(lab, 1 - first, full, 0, "ab");
    lab_down(lab, 1 - first);
    assert_over(lab, full, 200);
    assert_true(said(lab, full, "\"finish_reason\":\"length\""));
    lab_free(lab);
}

static void without_a_replica_a_request_waits_and_then_gets_503(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab_down(lab, 0);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    lab_pass(lab, 29900000);
    assert_false(lab_of(lab, request)->over);
    lab_pass(lab, 150000);
    assert_over(lab, request, 503);
    assert_true(lab_of(lab, request)->retry_after_s > 0);
    /* One that comes back in time is enough. */
    request = lab_complete(lab, "abc", "\"stream\":true");
    lab_pass(lab, 20000000);
    lab_up(lab, 0);
    assert_int_equal(lab_last(lab, 0)->stream, request);
    lab_free(lab);
}

static void in_the_middle_of_a_stream_a_failure_is_an_event(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    lab_tokens(lab, 0, request, 0, "1");
    lab_down(lab, 0);
    lab_pass(lab, 30100000);
    assert_over(lab, request, 200);
    assert_true(said(lab, request, "data: {\"error\":{") && said(lab, request, "data: [DONE]"));
    lab_free(lab);
}

static void refusals_go_elsewhere_or_to_the_client(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "");
    size_t first = lab_where(lab, request), second = 1 - first;
    lab_refused(lab, first, request, true, "full");
    assert_int_equal(lab_where(lab, request), second);
    lab_refused(lab, second, request, true, "full");
    assert_int_equal(lab->engines[first].submits_count + lab->engines[second].submits_count, 2); /* takes a breath */
    lab_pass(lab, 150000);
    assert_int_equal(lab->engines[first].submits_count + lab->engines[second].submits_count, 3);
    lab_refused(lab, lab_where(lab, request), request, false, "limit");
    assert_over(lab, request, 400);
    assert_true(said(lab, request, "because"));
    lab_free(lab);
}

static void a_cancel_that_nobody_asked_for_goes_elsewhere(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    size_t first = lab_where(lab, request);
    lab_tokens(lab, first, request, 0, "1");
    lab_finished(lab, first, request, PROTO_FINISH_CANCELLED, 0);
    assert_int_equal(lab_where(lab, request), 1 - first);
    assert_int_equal(lab_last(lab, 1 - first)->ids_count, 4);
    lab_free(lab);
}

static void faults_are_tried_thrice(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "");
    for (int i = 0; i < 3; i++) {
        assert_false(lab_of(lab, request)->over);
        lab_finished(lab, lab_where(lab, request), request, PROTO_FINISH_FAULT, 0);
        lab_pass(lab, 150000);
    }
    assert_over(lab, request, 500);
    lab_free(lab);
}

/* The request itself may be what silences each replica. */
static void silence_moves_a_stream_thrice_and_leaves_it_a_retry(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = lab_complete(lab, "abc", "");
    lab->engines[0].running = lab->engines[1].running = 1;
    lab_tokens(lab, lab_where(lab, request), request, 0, "1"); /* one that has not begun would also be taken back */
    for (int i = 0; i < 10; i++) {
        lab_pass_silent(lab, 600000, lab_where(lab, request));
        lab_pass(lab, 200000);
    }
    const size_t last = lab_where(lab, request);
    assert_int_equal(lab_submit_of(lab, last, request)->attempt, 4);
    lab_finished(lab, last, request, PROTO_FINISH_FAULT, 0);
    lab_pass(lab, 150000);
    assert_int_equal(lab_where(lab, request), 1 - last);
    lab_free(lab);
}

static void losses_end_a_stream_only_without_progress(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":100");
    lab->engines[0].running = lab->engines[1].running = 1;
    for (int loss = 0; loss < 60; loss++) {
        const size_t engine = lab_where(lab, request);
        assert_false(lab_of(lab, request)->over);
        if (loss == 11) {
            lab_tokens(lab, engine, request, 0, "sixteen new ones");
        }
        lab_tokens(lab, engine, request, 40, "x"); /* after a gap */
        lab_pass(lab, 150000);
    }
    assert_over(lab, request, 503);
    assert_true(said(lab, request, "stream_interrupted"));
    lab_free(lab);
}

static void draining_moves_streams_and_takes_no_new_ones(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    size_t first = lab_where(lab, request);
    assert_int_equal(first, 0);
    lab_tokens(lab, 0, request, 0, "1");
    lab_view(lab, 2, PROTO_REPLICA_DRAINING);
    lab_pass(lab, 50000);
    assert_int_equal(lab_where(lab, request), 1);
    assert_int_equal(lab->engines[0].cancels, 1);
    assert_int_equal(lab_last(lab, 1)->ids_count, 4);
    lab_free(lab);
}

static void a_replaced_replica_is_left_and_attached_anew(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    assert_int_equal(lab_where(lab, request), 0);
    lab->engines[0].epoch = 99;
    lab_view(lab, 2, PROTO_REPLICA_READY);
    assert_int_equal(lab_where(lab, request), 1);
    assert_int_equal(lab->engines[0].attaches, 2);
    lab->engines[0].running = 0;
    /* Removed from the view altogether: hung up. */
    lab_view(lab, 0, PROTO_REPLICA_READY);
    assert_int_equal(lab->engines[0].link, 0);
    assert_int_equal(lab->engines[1].link, 0);
    lab_free(lab);
}

/* The leader may think a node lost; while its channel speaks, its streams stay. */
static void a_lost_mark_in_the_view_does_not_cut_a_living_channel(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    lab_view(lab, 1, PROTO_REPLICA_LOST);
    lab_pass(lab, 500000);
    assert_true(lab->engines[0].link != 0);
    lab_tokens(lab, 0, request, 0, "1$");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    assert_text(lab, request, "1");
    lab_free(lab);
}

/* The engine's own word that it drains, before any view says so. */
static void a_draining_engine_is_left(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    assert_int_equal(lab_where(lab, request), 0);
    lab_tokens(lab, 0, request, 0, "1");
    lab_load(lab, 0, true);
    assert_int_equal(lab_where(lab, lab_complete(lab, "xyz", "")), 1);
    struct router_event tick = {.kind = ROUTER_TICK};
    lab_step(lab, &tick);
    assert_int_equal(lab_where(lab, request), 1);
    lab_free(lab);
}

static const char three_blocks[] = "0123456789abcdef0123456789abcdef0123456789abcdef!";

static void tick(struct lab *lab)
{
    struct router_event event = {.kind = ROUTER_TICK};
    lab->now_us += 50000;
    lab_step(lab, &event);
}

/* A draining engine's stream stays until who will have it says that its blocks have come. */
static void blocks_go_before_their_stream(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3);
    uint64_t request = lab_complete(lab, three_blocks, "\"stream\":true");
    const struct lab_submit submit = *lab_last(lab, 0);
    lab_stored(lab, 0, &submit, 0, 3);
    lab_tokens(lab, 0, request, 0, "1");
    lab_load(lab, 0, true);
    tick(lab);
    size_t to = lab->engines[1].fetches > 0 ? 1 : 2;
    assert_int_equal(lab->engines[1].fetches + lab->engines[2].fetches, 1);
    assert_int_equal(lab->engines[to].fetch_blocks, 3);
    assert_string_equal(lab->engines[to].fetch_holder, "m/0");
    lab_tokens_at(lab, 0, request, 1, 50, "2"); /* it goes on */
    lab_stored(lab, to, &submit, 0, 1);
    tick(lab);
    assert_int_equal(lab_where(lab, request), 0);
    lab_stored(lab, to, &submit, 1, 2);
    tick(lab);
    assert_int_equal(lab_where(lab, request), 0);
    lab_stored(lab, to, &submit, 2, 3);
    tick(lab);
    assert_int_equal(lab_where(lab, request), to);
    assert_int_equal(lab->engines[0].cancels, 1);
    assert_int_equal(lab_last(lab, to)->ids_count, 51);
    assert_string_equal(lab_last(lab, to)->holder, "m/0");
    assert_int_equal(lab_last(lab, to)->holder_blocks, 3);
    lab_free(lab);
}

/* Where nobody copies, a stream leaves after half a second, and what is said to be there is what was computed. */
static void a_stream_does_not_wait_for_blocks_that_stay_away(void **state)
{
    (void)state;
    for (int begun = 0; begun < 2; begun++) {
        struct lab *lab = lab_new(2);
        uint64_t request = lab_complete(lab, three_blocks, "\"stream\":true");
        assert_int_equal(lab_where(lab, request), 0);
        lab_stored(lab, 0, lab_last(lab, 0), 0, 2);
        if (begun) { /* then all of its prompt is, whatever events still come */
            lab_tokens(lab, 0, request, 0, "1");
        }
        lab_view(lab, 2, PROTO_REPLICA_DRAINING);
        lab_pass(lab, 450000);
        assert_int_equal(lab_where(lab, request), 0);
        assert_true(lab->engines[1].fetches > 1);
        lab_pass(lab, 250000);
        assert_int_equal(lab_where(lab, request), 1);
        assert_string_equal(lab_last(lab, 1)->holder, "m/0");
        assert_int_equal(lab_last(lab, 1)->holder_blocks, begun ? 3 : 2);
        lab_free(lab);
    }
}

/* In the middle of a block it waits for the block's end, which costs it less to go on behind; but not for long. */
static void a_stream_leaves_at_a_blocks_end(void **state)
{
    (void)state;
    for (int ends = 0; ends < 2; ends++) {
        struct lab *lab = lab_new(2);
        uint64_t request = lab_complete(lab, three_blocks, "\"stream\":true,\"max_tokens\":50");
        struct lab_submit submit = *lab_last(lab, 0);
        lab_stored(lab, 0, &submit, 0, 3);
        lab_stored(lab, 1, &submit, 0, 3);
        lab_tokens(lab, 0, request, 0, "0123456789"); /* 59 ids */
        lab_view(lab, 2, PROTO_REPLICA_DRAINING);
        lab_pass(lab, 500000);
        assert_int_equal(lab_where(lab, request), 0);
        if (ends) {
            lab_tokens_at(lab, 0, request, 1, 59, "abcdef");
            for (size_t i = 0; i < 16; i++) {
                submit.ids[49 + i] = (uint8_t) "0123456789abcdef"[i];
            }
            submit.ids_count = 65;
            lab_stored(lab, 0, &submit, 3, 4);
            lab_stored(lab, 1, &submit, 3, 4);
        }
        lab_pass(lab, ends ? 50000 : 250000);
        assert_int_equal(lab_where(lab, request), 1);
        lab_free(lab);
    }
}

/* An engine that comes back gets what several prompts had in common, from who has it; and is asked no more then. */
static void a_new_engine_is_warmed(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    for (int i = 0; i < 2; i++) {
        uint64_t request = lab_complete(lab, three_blocks, "");
        size_t where = lab_where(lab, request);
        lab_tokens(lab, where, request, 0, "$");
        lab_finished(lab, where, request, PROTO_FINISH_STOP, 0);
    }
    const struct lab_submit submit = *lab_last(lab, 0);
    lab_stored(lab, 0, &submit, 0, 3);
    lab_pass(lab, 5000000);
    size_t before = lab->engines[1].fetches;
    lab_down(lab, 1);
    lab_up(lab, 1);
    lab->engines[1].blocks = 100;
    lab_load(lab, 1, false);
    tick(lab);
    assert_int_equal(lab->engines[1].fetches, before + 1);
    assert_int_equal(lab->engines[1].fetch_blocks, 3);
    assert_string_equal(lab->engines[1].fetch_holder, "m/0");
    lab_stored(lab, 1, &submit, 0, 3);
    for (int i = 0; i < 5; i++) {
        tick(lab);
    }
    assert_int_equal(lab->engines[1].fetches, before + 1);
    lab_free(lab);
}

/* Streams that leave at the same time spread as new ones do. */
static void streams_that_leave_go_to_different_replicas(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3);
    lab->engines[1].running = lab->engines[2].running = 50;
    lab_pass(lab, 50000);
    for (int i = 0; i < 4; i++) {
        uint64_t request = lab_complete(lab, three_blocks, "\"stream\":true");
        assert_int_equal(lab_where(lab, request), 0);
        lab_tokens(lab, 0, request, 0, "1");
    }
    lab_stored(lab, 0, lab_last(lab, 0), 0, 3);
    lab_load(lab, 0, true);
    tick(lab);
    assert_int_equal(lab->engines[1].fetches, 2);
    assert_int_equal(lab->engines[2].fetches, 2);
    lab_free(lab);
}

/* A process that says another epoch than the view is not the one that is meant. */
static void an_engine_of_another_epoch_gets_nothing(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab_down(lab, 0);
    lab->engines[0].epoch = 77;
    lab_up(lab, 0);
    lab->engines[0].epoch = 10;
    uint64_t request = lab_complete(lab, "abc", "");
    assert_int_equal(lab_where(lab, request), LAB_ENGINES);
    size_t attaches = lab->engines[0].attaches;
    lab_pass(lab, 600000);
    assert_true(lab->engines[0].attaches > attaches); /* asked again */
    lab_up(lab, 0);
    assert_int_equal(lab_where(lab, request), 0);
    lab_free(lab);
}

static void an_engine_that_restarted_loses_its_streams(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    size_t first = lab_where(lab, request);
    lab_up(lab, first); /* its hello has a new incarnation */
    assert_int_equal(lab_submit_of(lab, lab_where(lab, request), request)->attempt, 2);
    lab_free(lab);
}

static void a_begun_stream_ends_with_its_model(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abc", "");
    lab_tokens(lab, 0, request, 0, "x");
    struct proto_view view = *router_view(lab->router);
    view.models_count = view.replicas_count = 0;
    lab_offer_view(lab, view);
    lab_pass(lab, 50000);
    assert_over(lab, request, 503);
    lab_free(lab);
}

/* Twice dead with little in between: alone on the third try, then quarantined; bystanders go on. */
static void a_poisoned_request_ends_alone(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3);
    uint64_t poison = lab_complete(lab, "abc", "\"max_tokens\":90");
    size_t first = lab_where(lab, poison);
    lab_down(lab, first);
    size_t second = lab_where(lab, poison);
    assert_true(second != first);
    lab_up(lab, first);
    lab_down(lab, second);
    size_t third = lab_where(lab, poison);
    assert_true(third != second && lab_submit_of(lab, third, poison)->attempt == 3);
    /* While it runs alone, everybody else goes to the others. */
    lab_up(lab, second);
    for (int i = 0; i < 6; i++) {
        assert_true(lab_where(lab, lab_complete(lab, "other", "")) != third);
    }
    lab_down(lab, third);
    const struct lab_client *client = lab_of(lab, poison);
    assert_true(client->over);
    assert_int_equal(client->status, 500);
    assert_true(said(lab, poison, "request_quarantined"));
    lab_free(lab);
}

static void progress_clears_a_suspect(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":190,\"stream\":true");
    for (int i = 0; i < 5; i++) {
        size_t where = lab_where(lab, request);
        lab_tokens(lab, where, request, 0, "0123456789abcdef");
        lab_down(lab, where);
        lab_up(lab, where);
    }
    assert_false(lab_of(lab, request)->over);
    assert_int_equal(lab_submit_of(lab, lab_where(lab, request), request)->attempt, 6);
    assert_true(lab_metric(lab, "shoal_streams_resumed_total") == 5);
    lab_free(lab);
}

static void fifty_streams_spread_and_survive(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    for (int i = 0; i < 50; i++) {
        lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":8");
    }
    assert_int_equal(lab->engines[0].submits_count, 25);
    assert_int_equal(lab->engines[1].submits_count, 25);
    for (uint64_t i = 1; i <= 50; i++) {
        lab_tokens(lab, lab_where(lab, i), i, 0, "1234");
    }
    lab_down(lab, 0);
    assert_int_equal(lab->engines[1].submits_count, 50);
    assert_true(lab_metric(lab, "shoal_streams_resumed_total") == 25);
    for (uint64_t i = 1; i <= 50; i++) {
        const struct lab_submit *submit = lab_submit_of(lab, 1, i);
        lab_tokens(lab, 1, i, submit->attempt == 1 ? 4 : 0, "5678");
        lab_finished(lab, 1, i, PROTO_FINISH_LENGTH, 0);
        assert_text(lab, i, "12345678");
        assert_int_equal(lab_of(lab, i)->status, 200);
    }
    assert_int_equal(router_open_requests(lab->router), 0);
    lab_free(lab);
}

static void an_engine_that_ran_before_the_router_or_its_channel_is_not_warmed(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    for (int i = 0; i < 2; i++) {
        const uint64_t request = lab_complete(lab, three_blocks, "");
        const size_t where = lab_where(lab, request);
        lab_tokens(lab, where, request, 0, "$");
        lab_finished(lab, where, request, PROTO_FINISH_STOP, 0);
    }
    lab_stored(lab, 0, lab_last(lab, 0), 0, 3);
    lab->engines[1].blocks = 100;
    lab_pass(lab, 1000000);
    for (unsigned is_new = 0; is_new < 2; is_new++) {
        lab_down(lab, 1);
        lab->engines[1].incarnation -= !is_new; /* lab_up counts it up */
        lab_up(lab, 1);
        lab_pass(lab, 1000000);
        assert_int_equal(lab->engines[1].fetches > 0, is_new);
    }
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_engines_death_is_a_pause),
        cmocka_unit_test(nothing_of_another_epoch_attempt_or_position_gets_in),
        cmocka_unit_test(a_gap_in_positions_is_submitted_again),
        cmocka_unit_test(silence_of_half_a_second_is_death_and_less_is_not),
        cmocka_unit_test(without_another_replica_streams_stay_with_a_silent_one),
        cmocka_unit_test(only_whom_others_take_leaves_a_silent_replica),
        cmocka_unit_test(an_idle_engine_is_silent_half_a_second_after_its_load_was_due_or_a_submit),
        cmocka_unit_test(our_own_sleep_is_nobodys_death),
        cmocka_unit_test(an_engine_that_makes_no_step_is_left),
        cmocka_unit_test(what_an_engine_forgot_is_submitted_again),
        cmocka_unit_test(what_an_engine_has_not_counted_is_not_forgotten),
        cmocka_unit_test(a_death_between_the_last_id_and_its_word_ends_the_stream),
        cmocka_unit_test(without_a_replica_a_request_waits_and_then_gets_503),
        cmocka_unit_test(in_the_middle_of_a_stream_a_failure_is_an_event),
        cmocka_unit_test(refusals_go_elsewhere_or_to_the_client),
        cmocka_unit_test(a_cancel_that_nobody_asked_for_goes_elsewhere),
        cmocka_unit_test(faults_are_tried_thrice),
        cmocka_unit_test(silence_moves_a_stream_thrice_and_leaves_it_a_retry),
        cmocka_unit_test(losses_end_a_stream_only_without_progress),
        cmocka_unit_test(draining_moves_streams_and_takes_no_new_ones),
        cmocka_unit_test(a_replaced_replica_is_left_and_attached_anew),
        cmocka_unit_test(a_lost_mark_in_the_view_does_not_cut_a_living_channel),
        cmocka_unit_test(a_draining_engine_is_left),
        cmocka_unit_test(blocks_go_before_their_stream),
        cmocka_unit_test(a_stream_does_not_wait_for_blocks_that_stay_away),
        cmocka_unit_test(a_stream_leaves_at_a_blocks_end),
        cmocka_unit_test(a_new_engine_is_warmed),
        cmocka_unit_test(streams_that_leave_go_to_different_replicas),
        cmocka_unit_test(an_engine_of_another_epoch_gets_nothing),
        cmocka_unit_test(an_engine_that_restarted_loses_its_streams),
        cmocka_unit_test(a_begun_stream_ends_with_its_model),
        cmocka_unit_test(a_poisoned_request_ends_alone),
        cmocka_unit_test(progress_clears_a_suspect),
        cmocka_unit_test(fifty_streams_spread_and_survive),
        cmocka_unit_test(an_engine_that_ran_before_the_router_or_its_channel_is_not_warmed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
