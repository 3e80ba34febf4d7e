/* Promises of net/bus, against real peers in processes of their own (bus_peer.h): who is not allowed is not heard, no
 * edge of ZeroMQ's descriptor is lost, a full queue is a status, a broken connection is seen on both sides and dialled
 * again, and one peer's fault is nobody else's. */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "tests/unit/net/bus_lab.h"
#include "tests/unit/net/bus_peer.h"

static void unknown_keys_are_refused(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    bus_allow(lab->bus, lab->peer_keys[1].identity.public_key); /* somebody is allowed, but not this one */
    start_dialling_peer(lab, 0);
    WAIT_UNTIL(&lab->loop, bus_refused(lab->bus) >= 3);
    assert_int_equal(lab->seen.frames, 0);
    bus_allow(lab->bus, lab->peer_keys[0].identity.public_key); /* it keeps trying, and gets in now */
    WAIT_UNTIL(&lab->loop, lab->seen.hellos == 1);
    assert_memory_equal(lab->seen.key, lab->peer_keys[0].identity.public_key, CURVE_KEY_BYTES);
    assert_int_equal(send_text(lab, lab->seen.channel, "E1"), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 1);
    bus_disallow(lab->bus, lab->peer_keys[0].identity.public_key);
    assert_int_equal(send_text(lab, lab->seen.channel, "E2"), STATUS_CLOSED);
    uint64_t refused = bus_refused(lab->bus);
    WAIT_UNTIL(&lab->loop, lab->seen.closed == 1 && bus_refused(lab->bus) > refused); /* it dials again */
    assert_int_equal(lab->seen.hellos, 1);
}

static void peers_without_curve_are_not_heard(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    const char *args[] = {bus_server_endpoint(lab->server), NULL};
    start_peer(lab, 0, "raw-plain", args);
    WAIT_UNTIL(&lab->loop, lab->peers_ended == 1);
    uint64_t channel = join_peer(lab, 1);
    assert_int_equal(lab->seen.frames, 1);
    assert_int_not_equal(channel, 0);
}

static void odd_peers_are_not_heard(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    const struct keys *keys = &lab->peer_keys[0];
    const char *args[] = {bus_server_endpoint(lab->server), lab->ours.public_text, keys->public_text, keys->secret_text,
                          NULL};
    bus_allow(lab->bus, keys->identity.public_key);
    start_peer(lab, 0, "raw-id", args);
    WAIT_UNTIL(&lab->loop, lab->peers_ended == 1 && lab->seen.frames == 1);
    assert_string_equal(lab->seen.last, "done");
}

/* A lost edge shows as a hang at once, mostly within the first rounds. */
static void no_edge_is_lost(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t channels[2] = {join_peer(lab, 0), join_peer(lab, 1)};
    struct rng rng;
    rng_init(&rng, 1);
    uint64_t sent = 0;
    for (int round = 0; round < 400; round++) {
        uint64_t burst = 1 + rng_below(&rng, 40);
        for (uint64_t i = 0; i < burst; i++) {
            assert_int_equal(send_text(lab, channels[rng_below(&rng, 2)], "E burst"), STATUS_OK);
        }
        sent += burst;
        WAIT_UNTIL(&lab->loop, lab->seen.echoes == sent);
    }
    assert_int_equal(lab->seen.closed, 0);
}

/* A send that lets ZeroMQ look into its mailbox takes the news of a waiting frame with it; nothing announces that frame
 * again. ZeroMQ looks once in some 3 million cycles, so the loop is held up for longer than that. */
static void a_send_swallows_no_edge(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t channel = join_peer(lab, 0);
    for (uint32_t round = 0; round < 50; round++) {
        assert_int_equal(send_text(lab, channel, "E"), STATUS_OK);
        uv_run(&lab->loop.uv, UV_RUN_NOWAIT);
        hold_up_loop(lab, 4000);
        assert_int_equal(send_number(lab, channel, round), STATUS_OK);
        WAIT_UNTIL(&lab->loop, lab->seen.echoes == round + 1);
    }
}

static void a_full_queue_is_a_status(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t stopped = join_peer(lab, 0), other = join_peer(lab, 1);
    kill(lab->peers[0].pid, SIGSTOP);
    uint32_t sent = 0;
    enum status status = STATUS_OK;
    while (status == STATUS_OK && sent < 100000) {
        status = send_number(lab, stopped, sent);
        sent += status == STATUS_OK;
        if (sent % 16 == 0) { /* lets ZeroMQ's thread fill the kernel's buffers */
            uv_run(&lab->loop.uv, UV_RUN_NOWAIT);
        }
    }
    assert_int_equal(status, STATUS_FULL);
    assert_int_equal(send_text(lab, other, "E"), STATUS_OK); /* a peer of its own queue */
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 1);
    kill(lab->peers[0].pid, SIGCONT);
    bool asked = false;
    WAIT_UNTIL(&lab->loop, (asked = asked || send_text(lab, stopped, "C") == STATUS_OK));
    WAIT_UNTIL(&lab->loop, lab->seen.reports == 1);
    assert_int_equal(lab->seen.report_count, sent); /* what was taken arrived, once and in order */
    assert_true(lab->seen.report_in_order);
}

/* One call in some thousands is interrupted. */
static void signals_close_no_channel(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t channel = join_peer(lab, 0), sent = 0;
    let_signals_rain(true);
    for (int round = 0; round < 600; round++) {
        for (int i = 0; i < 20; i++, sent++) {
            assert_int_equal(send_text(lab, channel, "E"), STATUS_OK);
        }
        WAIT_UNTIL(&lab->loop, lab->seen.echoes == sent);
    }
    (void)join_peer(lab, 1);
    let_signals_rain(false);
    assert_int_equal(lab->seen.closed, 0);
}

static void the_dead_are_seen(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t first = join_peer(lab, 0), second = join_peer(lab, 1);
    kill_peer(lab, 0);
    WAIT_UNTIL(&lab->loop, lab->seen.closed == 1);
    assert_int_equal(lab->seen.closed_channel, first);
    assert_int_equal(send_text(lab, first, "E"), STATUS_CLOSED);
    assert_int_equal(send_text(lab, 12345, "E"), STATUS_CLOSED);
    uint64_t third = join_peer(lab, 0); /* on the same descriptor number, most likely */
    assert_int_not_equal(third, first);
    assert_int_equal(send_text(lab, third, "E"), STATUS_OK);
    assert_int_equal(send_text(lab, second, "E"), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 2);
    assert_int_equal(lab->seen.closed, 1);
}

static void last_words_come_before_closed(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t quickest_us = UINT64_MAX;
    for (int round = 0; round < 10; round++) {
        uint64_t channel = join_peer(lab, 0), closed = lab->seen.closed, echoes = lab->seen.echoes;
        for (int i = 0; i < 20; i++) {
            assert_int_equal(send_text(lab, channel, "E"), STATUS_OK);
        }
        WAIT_UNTIL(&lab->loop, lab->seen.closed > closed || lab->seen.echoes > echoes);
        const uint64_t begin_us = loop_now_us(&lab->loop);
        kill_peer(lab, 0);
        WAIT_UNTIL(&lab->loop, lab->seen.closed == closed + 1);
        quickest_us = MIN_OF(quickest_us, loop_now_us(&lab->loop) - begin_us);
        echoes = lab->seen.echoes;
        uint64_t hellos = lab->seen.hellos;
        (void)join_peer(lab, 1); /* goes through the same socket: whatever had come of the dead one would be here now */
        assert_int_equal(lab->seen.echoes, echoes);
        assert_int_equal(lab->seen.hellos, hellos + 1);
        kill_peer(lab, 1);
        WAIT_UNTIL(&lab->loop, lab->seen.closed == closed + 2);
    }
    assert_true(quickest_us < 1000000); /* by the connection's end, not by heartbeats, which takes 2 s */
}

static void an_oversized_frame_costs_its_sender_only(void **state)
{
    struct lab *lab = *state;
    serve(lab);
    uint64_t good = join_peer(lab, 0), bad = join_peer(lab, 1);
    uint8_t order[9] = {'S'};
    store_u32le(order + 1, 1);
    store_u32le(order + 5, FRAME_MAX + 1);
    uint64_t frames = lab->seen.frames;
    assert_int_equal(bus_server_send(lab->server, bad, bytes_of(order, sizeof(order))), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.closed == 1);
    assert_int_equal(lab->seen.closed_channel, bad);
    WAIT_UNTIL(&lab->loop, lab->seen.hellos == 3); /* it dials again and is a new channel */
    assert_int_not_equal(lab->seen.channel, bad);
    assert_int_equal(lab->seen.frames, frames + 1);
    store_u32le(order + 5, FRAME_MAX); /* as large as may be */
    assert_int_equal(bus_server_send(lab->server, good, bytes_of(order, sizeof(order))), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.frames == frames + 2);
    assert_int_equal(lab->seen.last[0], 's');
    assert_int_equal(lab->seen.closed, 1);
    uint8_t *big = mem_alloc(FRAME_MAX + 1);
    assert_int_equal(bus_server_send(lab->server, good, bytes_of(big, FRAME_MAX + 1)), STATUS_LIMIT);
    mem_free(big);
}

/* ---- the dialling side --------------------------------------------------------------------------------------------
 */

static void a_restarted_server_is_found_again(void **state)
{
    struct lab *lab = *state;
    char endpoint[64];
    free_endpoint(lab, endpoint);
    struct bus_client *client = dial(lab, endpoint, lab->peer_keys[0].identity.public_key);
    assert_int_equal(bus_client_send(client, BYTES_LITERAL("E")), STATUS_CLOSED);
    start_serving_peer(lab, 0, endpoint); /* after the first attempts have failed */
    WAIT_UNTIL(&lab->loop, lab->seen.connected == 1);
    assert_true(bus_client_connected(client));
    assert_int_equal(bus_client_send(client, BYTES_LITERAL("E")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 1);

    /* What a stopped server never took is not for its successor. */
    kill(lab->peers[0].pid, SIGSTOP);
    uint32_t number = 0;
    enum status status;
    /* The loop does not run: on a busy machine heartbeats may find the server gone before the queue is full. */
    while ((status = client_number(client, number)) == STATUS_OK && number < 100000) {
        number++;
    }
    assert_int_equal(status, STATUS_FULL); /* then; the library's thread may make room again at any time */
    kill_peer(lab, 0);
    WAIT_UNTIL(&lab->loop, lab->seen.disconnected == 1);
    assert_false(bus_client_connected(client));
    assert_int_equal(client_number(client, number), STATUS_CLOSED);
    start_serving_peer(lab, 1, endpoint);
    WAIT_UNTIL(&lab->loop, lab->seen.connected == 2);
    assert_int_equal(client_number(client, 7), STATUS_OK);
    assert_int_equal(bus_client_send(client, BYTES_LITERAL("C")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.reports == 1);
    assert_int_equal(lab->seen.report_count, 1);
    assert_int_equal(lab->seen.disconnected, 1);
}

static void signals_break_no_connection(void **state)
{
    struct lab *lab = *state;
    char endpoint[64];
    free_endpoint(lab, endpoint);
    start_serving_peer(lab, 0, endpoint);
    let_signals_rain(true);
    struct bus_client *client = dial(lab, endpoint, lab->peer_keys[0].identity.public_key);
    WAIT_UNTIL(&lab->loop, lab->seen.connected == 1);
    for (uint64_t round = 0, sent = 0; round < 600; round++) {
        for (int i = 0; i < 20; i++, sent++) {
            assert_int_equal(bus_client_send(client, BYTES_LITERAL("E")), STATUS_OK);
        }
        if (round % 30 == 0) {
            bus_client_close(dial(lab, endpoint, lab->peer_keys[0].identity.public_key));
        }
        WAIT_UNTIL(&lab->loop, lab->seen.echoes == sent);
    }
    let_signals_rain(false);
    assert_int_equal(lab->seen.disconnected, 0);
}

static void an_oversized_answer_breaks_and_is_dialled_again(void **state)
{
    struct lab *lab = *state;
    char endpoint[64];
    free_endpoint(lab, endpoint);
    struct bus_client *client = dial(lab, endpoint, lab->peer_keys[0].identity.public_key);
    start_serving_peer(lab, 0, endpoint);
    WAIT_UNTIL(&lab->loop, lab->seen.connected == 1);
    uint8_t order[9] = {'S'};
    store_u32le(order + 1, 1);
    store_u32le(order + 5, FRAME_MAX + 1);
    assert_int_equal(bus_client_send(client, bytes_of(order, sizeof(order))), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.disconnected == 1 && lab->seen.connected == 2);
    assert_int_equal(lab->seen.frames, 0);
}

static void another_servers_key_is_refused(void **state)
{
    struct lab *lab = *state;
    char endpoint[64];
    free_endpoint(lab, endpoint);
    start_serving_peer(lab, 0, endpoint);
    struct bus_client *right = dial(lab, endpoint, lab->peer_keys[0].identity.public_key);
    WAIT_UNTIL(&lab->loop, bus_client_connected(right));
    struct bus_client *wrong = dial(lab, endpoint, lab->peer_keys[1].identity.public_key);
    for (uint64_t echo = 1; echo <= 200; echo++) { /* time enough, counted in round trips over the same threads */
        assert_int_equal(bus_client_send(right, BYTES_LITERAL("E")), STATUS_OK);
        WAIT_UNTIL(&lab->loop, lab->seen.echoes == echo);
    }
    assert_false(bus_client_connected(wrong));
    assert_int_equal(lab->seen.connected, 1);
}

/* ZeroMQ's I/O thread must survive whatever an attempt is doing when it is given up. */
static void attempts_can_be_given_up_at_any_time(void **state)
{
    struct lab *lab = *state;
    char endpoint[64];
    free_endpoint(lab, endpoint);
    start_serving_peer(lab, 0, endpoint);
    struct bus_client *right = dial(lab, endpoint, lab->peer_keys[0].identity.public_key);
    WAIT_UNTIL(&lab->loop, bus_client_connected(right));
    uint64_t echoes = 0;
    for (uint64_t attempt = 0; attempt < 300; attempt++) {
        struct bus_client *given_up = dial(lab, endpoint, lab->peer_keys[attempt % 2].identity.public_key);
        for (uint64_t turn = 0; turn < attempt % 4; turn++) { /* round trips are the clock */
            assert_int_equal(bus_client_send(right, BYTES_LITERAL("E")), STATUS_OK);
            echoes++;
            WAIT_UNTIL(&lab->loop, lab->seen.echoes == echoes);
        }
        bus_client_close(given_up);
    }
    assert_int_equal(bus_client_send(right, BYTES_LITERAL("E")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == echoes + 1);
}

struct closer {
    struct lab *lab;
    struct bus_client *client;
    uint64_t frames;
};

static void close_in_callback(void *context, struct bytes frame)
{
    struct closer *closer = context;
    (void)frame;
    closer->frames++;
    bus_client_close(closer->client);
}

static void no_callback_follows_close(void **state)
{
    struct lab *lab = *state;
    char endpoint[64];
    free_endpoint(lab, endpoint);
    start_serving_peer(lab, 0, endpoint);
    struct closer closer = {.lab = lab};
    struct bus_client_config config = {.endpoint = endpoint,
                                       .frame_bytes_max = FRAME_MAX,
                                       .queue_max = QUEUE_MAX,
                                       .context = &closer,
                                       .received = close_in_callback};
    memcpy(config.server_key, lab->peer_keys[0].identity.public_key, CURVE_KEY_BYTES);
    assert_int_equal(bus_dial(lab->bus, &config, &closer.client, NULL), STATUS_OK);
    WAIT_UNTIL(&lab->loop, bus_client_connected(closer.client));
    uint8_t order[9] = {'S'};
    store_u32le(order + 1, 50);
    store_u32le(order + 5, 10);
    assert_int_equal(bus_client_send(closer.client, bytes_of(order, sizeof(order))), STATUS_OK);
    WAIT_UNTIL(&lab->loop, closer.frames == 1);
    struct bus_client *other = dial(lab, endpoint, lab->peer_keys[0].identity.public_key);
    WAIT_UNTIL(&lab->loop, bus_client_connected(other));
    assert_int_equal(bus_client_send(other, BYTES_LITERAL("E")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 1);
    assert_int_equal(closer.frames, 1);
}

static void not_received(void *context, const struct bus_peer *peer, struct bytes frame)
{
    fail_msg("%p %p %zu", context, (const void *)peer, frame.length);
}

static void not_answered(void *context, struct bytes frame)
{
    fail_msg("%p %zu", context, frame.length);
}

static void faults_are_statuses(void **state)
{
    struct lab *lab = *state;
    struct error error = {0};
    struct bus *second;
    assert_int_equal(bus_open(&lab->loop, &lab->ours.identity, &second, &error), STATUS_BUSY);
    serve(lab);
    struct bus_server *server;
    struct bus_server_config config = {.endpoint = bus_server_endpoint(lab->server),
                                       .frame_bytes_max = FRAME_MAX,
                                       .queue_max = QUEUE_MAX,
                                       .context = lab,
                                       .received = not_received};
    assert_int_equal(bus_serve(lab->bus, &config, &server, &error), STATUS_BUSY);
    assert_non_null(strstr(error.text, config.endpoint));
    config.endpoint = "tcp://nonsense";
    assert_int_equal(bus_serve(lab->bus, &config, &server, &error), STATUS_IO);
    struct bus_client *client;
    struct bus_client_config dialling = {.endpoint = "nonsense",
                                         .frame_bytes_max = FRAME_MAX,
                                         .queue_max = QUEUE_MAX,
                                         .context = lab,
                                         .received = not_answered};
    assert_int_equal(bus_dial(lab->bus, &dialling, &client, &error), STATUS_INVALID);
}

int main(int argc, char **argv)
{
    if (argc > 2 && strcmp(argv[1], "peer") == 0) {
        return bus_peer_main(argc, argv);
    }
    CHECK(crypto_init() == STATUS_OK);
    lab_program = argv[0];
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(unknown_keys_are_refused, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(peers_without_curve_are_not_heard, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(odd_peers_are_not_heard, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(no_edge_is_lost, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(a_send_swallows_no_edge, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(a_full_queue_is_a_status, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(signals_close_no_channel, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(the_dead_are_seen, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(last_words_come_before_closed, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(an_oversized_frame_costs_its_sender_only, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(a_restarted_server_is_found_again, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(signals_break_no_connection, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(an_oversized_answer_breaks_and_is_dialled_again, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(another_servers_key_is_refused, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(attempts_can_be_given_up_at_any_time, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(no_callback_follows_close, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(faults_are_statuses, open_lab, close_lab),
    };
    return cmocka_run_group_tests_name("net.bus", tests, NULL, NULL);
}
