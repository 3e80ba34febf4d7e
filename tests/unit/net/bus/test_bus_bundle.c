/* Promises of a bus that bundles: frames arrive once and in order, whatever their sizes; a full queue is a status, and
 * what it held back leaves by itself; a peer of an earlier release gets no bundle. */
#include <signal.h>
#include <string.h>

#include "base/check.h"
#include "base/rng.h"
#include "net/bus/bus_bundle.h"
#include "net/bus/bus_internal.h"
#include "tests/unit/net/bus_lab.h"
#include "tests/unit/net/bus_peer.h"

/* The lab's end of a connection, on either side. */
struct end {
    struct lab *lab;
    struct bus_client *client;
    uint64_t channel;
};

static enum status send_bytes(const struct end *end, struct bytes frame)
{
    return end->client != NULL ? bus_client_send(end->client, frame)
                               : bus_server_send(end->lab->server, end->channel, frame);
}

static enum status send_counted(const struct end *end, uint32_t number, size_t length)
{
    static uint8_t frame[FRAME_MAX] = {'N'};
    store_u32le(frame + 1, number);
    return send_bytes(end, bytes_of(frame, length));
}

/* After an echo each side has the other's first beat. */
static struct end connect_as(struct lab *lab, bool dials, bool is_old)
{
    const struct keys *keys = &lab->peer_keys[0];
    struct end end = {.lab = lab};
    char endpoint[64];
    lab->bundles = true;
    if (dials) {
        free_endpoint(lab, endpoint);
        const char *args[] = {endpoint, keys->public_text, keys->secret_text, is_old ? NULL : lab->ours.public_text,
                              NULL};
        start_peer(lab, 0, is_old ? "old-serve" : "serve", args);
        end.client = dial(lab, endpoint, keys->identity.public_key);
        WAIT_UNTIL(&lab->loop, lab->seen.connected == 1);
    } else {
        serve(lab);
        bus_allow(lab->bus, keys->identity.public_key);
        const char *args[] = {bus_server_endpoint(lab->server),
                              lab->ours.public_text,
                              keys->public_text,
                              keys->secret_text,
                              is_old ? NULL : "1048576",
                              NULL};
        start_peer(lab, 0, is_old ? "old-dial" : "dial", args);
        WAIT_UNTIL(&lab->loop, lab->seen.hellos == 1);
        end.channel = lab->seen.channel;
    }
    assert_int_equal(send_bytes(&end, BYTES_LITERAL("E")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 1);
    return end;
}

static void expect_counted(const struct end *end, uint32_t count)
{
    struct lab *lab = end->lab;
    const uint64_t reports = lab->seen.reports;
    bool asked = false;
    WAIT_UNTIL(&lab->loop, (asked = asked || send_bytes(end, BYTES_LITERAL("C")) == STATUS_OK));
    WAIT_UNTIL(&lab->loop, lab->seen.reports == reports + 1);
    assert_int_equal(lab->seen.report_count, count);
    assert_true(lab->seen.report_in_order);
}

static void keeps_the_order(struct lab *lab, bool dials)
{
    static const size_t lengths[] = {
        5, 5, 5, 5, 5, 900, 900, 20000, BUS_BUNDLE_BYTES_MAX - 4, BUS_BUNDLE_BYTES_MAX - 3, FRAME_MAX};
    const struct end end = connect_as(lab, dials, false);
    struct rng rng;
    uint32_t sent = 0;
    rng_init(&rng, 1);
    for (int round = 0; round < 60; round++) {
        for (uint64_t left = 1 + rng_below(&rng, 70); left > 0; left--) {
            const size_t length = lengths[rng_below(&rng, round % 2 == 0 ? COUNT_OF(lengths) : 5)];
            assert_int_equal(send_counted(&end, sent++, length), STATUS_OK);
        }
        expect_counted(&end, sent);
    }
}

static void frames_keep_their_order_from_a_client(void **state)
{
    keeps_the_order(*state, true);
}

static void frames_keep_their_order_from_a_server(void **state)
{
    keeps_the_order(*state, false);
}

/* The last frame that was taken is one to be echoed, and nothing is sent after it. */
static void empties_by_itself(struct lab *lab, bool dials)
{
    static uint8_t echo[2000] = {'E'};
    const struct end end = connect_as(lab, dials, false);
    uint64_t sent = 0;
    kill(lab->peers[0].pid, SIGSTOP);
    enum status status;
    while ((status = send_bytes(&end, bytes_of(echo, sizeof(echo)))) == STATUS_OK) {
        assert_true(++sent < 100000);
    }
    assert_int_equal(status, STATUS_FULL);
    assert_true(sent > 10 * QUEUE_MAX); /* the queue counts bundles */
    kill(lab->peers[0].pid, SIGCONT);
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 1 + sent);
}

static void a_full_queue_empties_by_itself_at_a_client(void **state)
{
    empties_by_itself(*state, true);
}

static void a_full_queue_empties_by_itself_at_a_server(void **state)
{
    empties_by_itself(*state, false);
}

struct retried {
    struct bus_socket *socket;
    unsigned drains;
};

static bool count_drain(void *owner)
{
    struct retried *retried = owner;
    retried->drains++;
    bus_bundle_flush_all(retried->socket);
    return false;
}

/* A socket without a peer has no room, and never announces anything: only the timer can bring another drain. */
static void a_bundle_without_room_is_tried_again_unasked(void **state)
{
    struct lab *lab = *state;
    struct retried retried = {0};
    struct bus_bundle bundle;
    struct error error;
    assert_int_equal(bus_socket_open(lab->bus, ZMQ_PUSH, &retried, count_drain, &retried.socket, &error), STATUS_OK);
    bus_bundle_init(&bundle, retried.socket, NULL, FRAME_MAX);
    bundle.is_on = true;
    assert_int_equal(bus_bundle_send(&bundle, BYTES_LITERAL("held")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, retried.drains >= 5);
    assert_int_equal(bundle.count, 1);
    bus_socket_close(retried.socket);
    assert_int_equal(bundle.count, 0);
}

static void sends_no_bundle(struct lab *lab, bool dials)
{
    const struct end end = connect_as(lab, dials, true);
    for (int i = 0; i < 50; i++) {
        assert_int_equal(send_bytes(&end, BYTES_LITERAL("E")), STATUS_OK);
    }
    WAIT_UNTIL(&lab->loop, lab->seen.echoes == 51);
}

static void an_old_server_gets_no_bundle(void **state)
{
    sends_no_bundle(*state, true);
}

static void an_old_client_gets_no_bundle(void **state)
{
    sends_no_bundle(*state, false);
}

static void lengths_are_not_trusted(void **state)
{
    (void)state;
    static const uint8_t empty_frames[4 * (BUS_BUNDLE_FRAMES_MAX + 1)];
    struct bytes frames[BUS_BUNDLE_FRAMES_MAX];
    assert_int_equal(bus_bundle_read(BYTES_LITERAL("\1\0\0\0a\2\0\0\0bc"), frames), 2);
    assert_true(bytes_equal(frames[0], BYTES_LITERAL("a")) && bytes_equal(frames[1], BYTES_LITERAL("bc")));
    assert_int_equal(bus_bundle_read(BYTES_LITERAL("\1\0\0\0a\3\0\0\0bc"), frames), 0);
    assert_int_equal(bus_bundle_read(BYTES_LITERAL("\1\0\0\0a\0\0"), frames), 0);
    assert_int_equal(bus_bundle_read(BYTES_LITERAL("\377\377\377\377a"), frames), 0);
    assert_int_equal(bus_bundle_read(BYTES_LITERAL(""), frames), 0);
    assert_int_equal(bus_bundle_read(bytes_of(empty_frames, sizeof(empty_frames) - 4), frames), BUS_BUNDLE_FRAMES_MAX);
    assert_int_equal(bus_bundle_read(bytes_of(empty_frames, sizeof(empty_frames)), frames), 0);
}

int main(int argc, char **argv)
{
    if (argc > 2 && strcmp(argv[1], "peer") == 0) {
        return bus_peer_main(argc, argv);
    }
    CHECK(crypto_init() == STATUS_OK);
    lab_program = argv[0];
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(frames_keep_their_order_from_a_client, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(frames_keep_their_order_from_a_server, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(a_full_queue_empties_by_itself_at_a_client, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(a_full_queue_empties_by_itself_at_a_server, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(a_bundle_without_room_is_tried_again_unasked, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(an_old_server_gets_no_bundle, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(an_old_client_gets_no_bundle, open_lab, close_lab),
        cmocka_unit_test(lengths_are_not_trusted),
    };
    return cmocka_run_group_tests_name("net.bus_bundle", tests, NULL, NULL);
}
