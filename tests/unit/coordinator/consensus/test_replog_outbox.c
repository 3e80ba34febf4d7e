/* The outbox's snapshots: in parts, patient, one per peer, and none over two connections. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "coordinator/consensus/outbox.h"
#include "coordinator/consensus/rpc.h"

enum { CHUNKS = 3 * OUTBOX_CHUNKS_PER_TICK };

static struct outbox outbox;
static enum status peer_says;
static unsigned frames[2]; /* by channel */
static int ended[2];       /* by snapshot: its callback's status; 1: not yet */
static struct raft_io_send requests[2];
static uint8_t state[CHUNKS * RPC_CHUNK_BYTES_MAX];

static enum status on_send(void *context, uint64_t to, enum replog_channel channel, struct bytes frame)
{
    (void)context;
    (void)to;
    (void)frame;
    frames[channel] += peer_says == STATUS_OK;
    return peer_says;
}

static void on_end(struct raft_io_send *request, int status)
{
    ended[request - requests] = status;
}

static void add_snapshot(int which)
{
    struct raft_configuration members;
    raft_configuration_init(&members);
    assert_int_equal(raft_configuration_add(&members, 1, "c1", RAFT_VOTER), 0);
    struct raft_message message = {.type = RAFT_IO_INSTALL_SNAPSHOT,
                                   .server_id = 2,
                                   .server_address = "c2",
                                   .install_snapshot = {.term = 1,
                                                        .last_index = 10,
                                                        .last_term = 1,
                                                        .conf_index = 1,
                                                        .conf = members,
                                                        .data = {state, sizeof state}}};
    ended[which] = 1;
    assert_int_equal(outbox_add(&outbox, REPLOG_SNAPSHOTS, &message, 0, &requests[which], on_end), 0);
    raft_configuration_close(&members);
}

static void tick(void)
{
    outbox_send(&outbox, 0);
    outbox_send_chunks(&outbox, 0);
    while (outbox_run_callback(&outbox))
        continue;
}

static int set_up(void **unused)
{
    (void)unused;
    const struct replog_peers peers = {.send = on_send};
    outbox_init(&outbox, &peers);
    peer_says = STATUS_OK;
    memset(frames, 0, sizeof frames);
    add_snapshot(0);
    tick();
    assert_int_equal(frames[REPLOG_SNAPSHOTS], OUTBOX_CHUNKS_PER_TICK);
    return 0;
}

static int tear_down(void **unused)
{
    (void)unused;
    outbox_close(&outbox);
    return 0;
}

static void test_a_full_queue_only_delays(void **unused)
{
    (void)unused;
    peer_says = STATUS_FULL;
    tick();
    assert_int_equal(ended[0], 1);
    peer_says = STATUS_OK;
    tick();
    tick();
    assert_int_equal(ended[0], 0);
    assert_int_equal(frames[REPLOG_SNAPSHOTS], CHUNKS);
    assert_int_equal(frames[REPLOG_MESSAGES], 0);
}

static void test_a_broken_connection_ends_it(void **unused)
{
    (void)unused;
    peer_says = STATUS_CLOSED;
    tick();
    assert_int_equal(ended[0], RAFT_NOCONNECTION);
}

/* What has not begun yet goes out whole on the new connection. */
static void test_a_new_connection_ends_what_had_begun(void **unused)
{
    (void)unused;
    outbox_reconnected(&outbox, 3); /* another peer's */
    tick();
    assert_int_equal(ended[0], 1);
    outbox_reconnected(&outbox, 2);
    add_snapshot(1);
    outbox_reconnected(&outbox, 2);
    unsigned before = frames[REPLOG_SNAPSHOTS];
    for (int i = 0; i < 3; i++)
        tick();
    assert_int_equal(ended[0], RAFT_NOCONNECTION);
    assert_int_equal(ended[1], 0);
    assert_int_equal(frames[REPLOG_SNAPSHOTS] - before, CHUNKS);
}

static void test_a_newer_snapshot_takes_the_place(void **unused)
{
    (void)unused;
    add_snapshot(1);
    unsigned before = frames[REPLOG_SNAPSHOTS];
    for (int i = 0; i < 3; i++)
        tick();
    assert_int_equal(ended[0], 0);
    assert_int_equal(ended[1], 0);
    assert_int_equal(frames[REPLOG_SNAPSHOTS] - before, CHUNKS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_full_queue_only_delays, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_broken_connection_ends_it, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_new_connection_ends_what_had_begun, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_newer_snapshot_takes_the_place, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
