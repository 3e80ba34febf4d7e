/* Promises of bus_feed: each message comes once and in order, gaps are closed by replay, and a gap that can't be closed
 * is reported. The test itself is the publisher; a message's payload is its number as text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/file.h"
#include "base/mem.h"
#include "net/bus/bus_feed.h"
#include "net/bus/bus_internal.h"
#include "tests/unit/net/wait.h"

#define END UINT64_MAX

struct lab {
    struct loop loop;
    struct bus *bus;
    struct bus_feed *feed;
    char folder[32], endpoint[64], replay_endpoint[64];
    void *publisher, *replayer;
    char asker[16]; /* of the last replay */
    int asker_length;
    struct buf seen; /* payloads, and "lost" */
};

static void on_received(void *context, struct bytes payload)
{
    buf_printf(&((struct lab *)context)->seen, "%.*s ", (int)payload.length, (const char *)payload.data);
}

static void on_lost(void *context)
{
    buf_append_text(&((struct lab *)context)->seen, "lost ");
}

static void *bind_socket(struct lab *lab, int type, const char *endpoint)
{
    void *socket = zmq_socket(lab->bus->context, type);
    assert_int_equal(zmq_setsockopt(socket, ZMQ_LINGER, &(int){0}, sizeof(int)), 0);
    assert_int_equal(zmq_setsockopt(socket, ZMQ_SNDHWM, &(int){0}, sizeof(int)), 0);
    assert_int_equal(zmq_bind(socket, endpoint), 0);
    return socket;
}

static bool is_readable(void *socket)
{
    return zmq_poll(&(zmq_pollitem_t){.socket = socket, .events = ZMQ_POLLIN}, 1, 0) == 1;
}

/* An XPUB socket tells when its subscriber comes and goes. */
static void wait_for_subscriber(struct lab *lab)
{
    for (uint8_t subscribes = 0; subscribes != 1;) {
        WAIT_UNTIL(&lab->loop, is_readable(lab->publisher));
        assert_int_equal(zmq_recv(lab->publisher, &subscribes, 1, 0), 1);
    }
}

/* The feed is there before its publisher. */
static void start(struct lab *lab, unsigned replay_timeout_ms)
{
    const struct bus_feed_config config = {.endpoint = lab->endpoint,
                                           .replay_endpoint = lab->replay_endpoint,
                                           .replay_timeout_ms = replay_timeout_ms,
                                           .context = lab,
                                           .received = on_received,
                                           .lost = on_lost};
    assert_int_equal(bus_feed_open(lab->bus, &config, &lab->feed, NULL), STATUS_OK);
    lab->publisher = bind_socket(lab, ZMQ_XPUB, lab->endpoint);
    lab->replayer = bind_socket(lab, ZMQ_ROUTER, lab->replay_endpoint);
    wait_for_subscriber(lab);
}

static int open_lab(void **state)
{
    struct lab *lab = *state = mem_new(struct lab);
    (void)snprintf(lab->folder, sizeof(lab->folder), "/tmp/shoal-feed-XXXXXX");
    assert_non_null(mkdtemp(lab->folder));
    (void)snprintf(lab->endpoint, sizeof(lab->endpoint), "ipc://%s/events", lab->folder);
    (void)snprintf(lab->replay_endpoint, sizeof(lab->replay_endpoint), "ipc://%s/replay", lab->folder);
    buf_init(&lab->seen, 1 << 16);
    assert_int_equal(loop_init(&lab->loop, NULL), STATUS_OK);
    assert_int_equal(bus_open(&lab->loop, &(struct bus_identity){0}, &lab->bus, NULL), STATUS_OK);
    return 0;
}

static int close_lab(void **state)
{
    struct lab *lab = *state;
    bus_feed_close(lab->feed);
    (void)zmq_close(lab->publisher);
    (void)zmq_close(lab->replayer);
    bus_close(lab->bus);
    loop_close(&lab->loop);
    assert_int_equal(file_remove_tree(lab->folder, NULL), STATUS_OK);
    buf_free(&lab->seen);
    mem_free(lab);
    return 0;
}

static void send_frame(void *socket, const void *data, size_t length, int flags)
{
    assert_int_equal(zmq_send(socket, data, length, flags), length);
}

static void send_head(void *socket, uint64_t sequence)
{
    const uint64_t stored = htobe64(sequence);
    send_frame(socket, "", 0, ZMQ_SNDMORE); /* the topic */
    send_frame(socket, &stored, sizeof(stored), ZMQ_SNDMORE);
}

static void send_message(void *socket, uint64_t sequence)
{
    char text[24];
    send_head(socket, sequence);
    send_frame(socket, text, (size_t)snprintf(text, sizeof(text), "%llu", (unsigned long long)sequence), 0);
}

static void publish(struct lab *lab, uint64_t first, uint64_t last)
{
    for (uint64_t sequence = first; sequence <= last; sequence++)
        send_message(lab->publisher, sequence);
}

static void expect_question(struct lab *lab, uint64_t first)
{
    uint64_t stored;
    WAIT_UNTIL(&lab->loop, is_readable(lab->replayer));
    lab->asker_length = zmq_recv(lab->replayer, lab->asker, sizeof(lab->asker), 0);
    assert_int_equal(zmq_recv(lab->replayer, &stored, sizeof(stored), 0), 0);
    assert_int_equal(zmq_recv(lab->replayer, &stored, sizeof(stored), 0), sizeof(stored));
    assert_int_equal(be64toh(stored), first);
}

static void answer(struct lab *lab, uint64_t sequence)
{
    send_frame(lab->replayer, lab->asker, (size_t)lab->asker_length, ZMQ_SNDMORE);
    send_frame(lab->replayer, "", 0, ZMQ_SNDMORE);
    send_message(lab->replayer, sequence);
}

static void expect_seen(struct lab *lab, const char *text)
{
    WAIT_UNTIL(&lab->loop, lab->seen.length >= strlen(text));
    assert_string_equal(buf_text(&lab->seen), text);
    buf_clear(&lab->seen);
}

static void a_flood_comes_whole_and_in_order(void **state)
{
    struct lab *lab = *state;
    struct buf expected;
    buf_init(&expected, 1 << 16);
    start(lab, WAIT_DEADLINE_MS);
    publish(lab, 0, 1999);
    for (int i = 0; i < 2000; i++)
        buf_printf(&expected, "%d ", i);
    expect_seen(lab, buf_text(&expected));
    assert_false(is_readable(lab->replayer));
    buf_free(&expected);
}

static void a_gap_is_closed_by_replay(void **state)
{
    struct lab *lab = *state;
    start(lab, WAIT_DEADLINE_MS);
    publish(lab, 2, 3); /* the subscriber came late */
    expect_question(lab, 0);
    for (uint64_t sequence = 0; sequence <= 3; sequence++)
        answer(lab, sequence);
    publish(lab, 4, 4);
    expect_seen(lab, "0 1 2 3 4 ");
}

static void a_replay_with_a_hole_is_asked_for_again(void **state)
{
    struct lab *lab = *state;
    start(lab, WAIT_DEADLINE_MS);
    publish(lab, 3, 3);
    expect_question(lab, 0);
    answer(lab, 0);
    answer(lab, 2);
    answer(lab, END);
    expect_question(lab, 1);
    answer(lab, 1);
    answer(lab, 2);
    answer(lab, END);
    expect_seen(lab, "0 1 2 3 ");
}

static void what_the_publisher_no_longer_has_is_reported_as_lost(void **state)
{
    struct lab *lab = *state;
    start(lab, WAIT_DEADLINE_MS);
    publish(lab, 0, 0);
    publish(lab, 5, 5);
    expect_question(lab, 1);
    answer(lab, 4);
    answer(lab, END);
    publish(lab, 7, 7);
    expect_question(lab, 6);
    answer(lab, END);
    expect_seen(lab, "0 lost 4 5 lost 7 ");
}

static void a_replay_without_an_answer_is_given_up(void **state)
{
    struct lab *lab = *state;
    start(lab, 20);
    publish(lab, 1, 2);
    expect_seen(lab, "lost 1 2 ");
}

static void a_publisher_that_starts_over_is_followed(void **state)
{
    struct lab *lab = *state;
    start(lab, WAIT_DEADLINE_MS);
    publish(lab, 0, 1);
    publish(lab, 0, 0);
    expect_seen(lab, "0 1 lost 0 ");
}

static void malformed_and_huge_messages_do_not_end_the_feed(void **state)
{
    enum { HUGE_BYTES = 9 << 20 };
    struct lab *lab = *state;
    start(lab, 20);
    send_frame(lab->publisher, "alone", 5, 0);
    send_frame(lab->publisher, "short", 5, ZMQ_SNDMORE);
    send_frame(lab->publisher, "number", 6, 0);
    send_message(lab->publisher, END);
    publish(lab, 0, 0);
    expect_seen(lab, "0 ");
    void *huge = mem_alloc(HUGE_BYTES);
    send_head(lab->publisher, 1);
    send_frame(lab->publisher, huge, HUGE_BYTES, 0);
    mem_free(huge);
    wait_for_subscriber(lab);
    publish(lab, 2, 2);
    expect_seen(lab, "lost 2 ");
}

static void only_ipc_endpoints_are_taken(void **state)
{
    struct lab *lab = *state;
    struct error error;
    const struct bus_feed_config config = {.endpoint = lab->endpoint, .replay_endpoint = "inproc://replay"};
    assert_int_equal(bus_feed_open(lab->bus, &config, &lab->feed, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "inproc://replay"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, open_lab, close_lab)
    const struct CMUnitTest tests[] = {
        TEST(a_flood_comes_whole_and_in_order),
        TEST(a_gap_is_closed_by_replay),
        TEST(a_replay_with_a_hole_is_asked_for_again),
        TEST(what_the_publisher_no_longer_has_is_reported_as_lost),
        TEST(a_replay_without_an_answer_is_given_up),
        TEST(a_publisher_that_starts_over_is_followed),
        TEST(malformed_and_huge_messages_do_not_end_the_feed),
        TEST(only_ipc_endpoints_are_taken),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
