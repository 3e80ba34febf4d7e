/* What `safe` guards around snapshots for followers: L, M. Every script runs twice, with the measure and without: the
 * second run shows that libraft 0.15 really does what the measure is against. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "tests/unit/coordinator/consensus/fake_raft.h"

static struct fake_raft fake;
static unsigned installs; /* snapshots that were sent */
static unsigned asks;     /* questions that server 3 has answered */

static void answer(raft_index position, raft_index has)
{
    struct raft_message message = {.type = RAFT_IO_APPEND_ENTRIES_RESULT,
                                   .append_entries_result = {.term = fake.raft.current_term,
                                                             .rejected = position > has ? position : 0,
                                                             .last_log_index = has}};
    fake_raft_receive(&fake, 3, &message);
}

/* Server 3, whose log ends with entry `has`, answers everything that it was sent. */
static void three_answers(raft_index has)
{
    for (unsigned i = 0; i < fake.sent_count; i++) {
        const struct raft_message message = fake.sent[i].message;
        installs += message.type == RAFT_IO_INSTALL_SNAPSHOT;
        if (message.type == RAFT_IO_APPEND_ENTRIES && message.server_id == 3)
            answer(message.append_entries.prev_log_index, has);
    }
    fake.sent_count = 0;
    if (asks < fake.asks)
        answer(fake.ask.prev_log_index, has);
    asks = fake.asks;
}

/* Server 2 stays in touch, so that we go on leading. */
static void run(unsigned ms, raft_index has)
{
    for (unsigned i = 0; i < ms; i += 10) {
        fake_raft_tick(&fake, 10);
        fake_raft_appended(&fake, 2, raft_last_index(&fake.raft));
        three_answers(has);
    }
}

/* We lead, and our snapshot ends at entry 6, which is also our last. */
static void lead(unsigned disabled)
{
    static const struct fake_entry log[] = {{1, 0}, {1, 0}, {1, 0}, {1, 0}};
    fake.snapshot_threshold = 5;
    fake_raft_start(&fake, disabled, 1, log, 4);
    raft_set_snapshot_trailing(&fake.raft, 1);
    fake_raft_elect(&fake);
    fake_raft_complete_all(&fake);
    fake_raft_appended(&fake, 2, 6);
    assert_int_equal(fake.put_index, 6);
    fake_raft_complete_put(&fake, 0);
    installs = asks = 0;
}

/* To server 3, which has entry 1 only. */
static void send_snapshot(unsigned disabled, bool takes_long)
{
    lead(disabled);
    fake.installs_take_long = takes_long;
    for (int i = 0; i < 100 && installs == 0; i++)
        run(10, 1);
    assert_int_equal(installs, 1);
}

/* It is lost, and everything else arrives: how long until it is sent again? (An entry more, because libraft does see a
 * refusal of the snapshot's very end.) */
static unsigned ms_until_repeated(unsigned disabled)
{
    unsigned ms = 0;
    send_snapshot(disabled, false);
    fake_raft_propose(&fake);
    fake_raft_complete_all(&fake);
    for (; installs == 1 && ms < 10000; ms += 10)
        run(10, 1);
    run(100, 6); /* this one arrives */
    unsigned sent = installs;
    run(1000, 7);
    assert_int_equal(installs, sent);
    fake_raft_stop(&fake);
    return ms;
}

static void test_l_a_lost_snapshot_is_repeated(void **state)
{
    (void)state;
    assert_in_range(ms_until_repeated(0), 10, 3 * FAKE_HEARTBEAT);
    assert_int_equal(ms_until_repeated(SAFE_L), 10000);
}

/* Its chunks are still on their way, and heartbeats get lost meanwhile. */
static unsigned sent_while_under_way(unsigned disabled)
{
    send_snapshot(disabled, true);
    answer(6, 1); /* of a heartbeat from before the snapshot */
    for (int ms = 0; ms < 40000 && installs == 1; ms += 100) {
        fake.unreachable = ms == 1000;
        run(100, 1);
    }
    fake_raft_stop(&fake);
    return installs;
}

static void test_l_a_snapshot_under_way_is_not_repeated(void **state)
{
    (void)state;
    assert_int_equal(sent_while_under_way(0), 1);
    assert_true(sent_while_under_way(SAFE_L) > 1);
}

static void test_l_a_snapshot_that_can_not_be_sent_is_repeated(void **state)
{
    (void)state;
    send_snapshot(0, true);
    run(1000, 1);
    fake.unreachable = true;
    fake.installs_take_long = false;
    run(10, 1);
    fake.unreachable = false;
    run(100, 1);
    assert_true(installs > 1);
    fake_raft_stop(&fake);
}

static void refuse(raft_index position, raft_index last)
{
    struct raft_message message = {
        .type = RAFT_IO_APPEND_ENTRIES_RESULT,
        .append_entries_result = {.term = fake.raft.current_term, .rejected = position, .last_log_index = last}};
    fake_raft_receive(&fake, 3, &message);
}

/* Server 3 is known to have entry 6 when refusals, one of them old, make libraft go back until it takes the snapshot.
 * Of an answer that tells nothing new libraft takes no notice, not even that the snapshot is there. */
static raft_index next_after_known_match(unsigned disabled)
{
    lead(disabled);
    fake_raft_appended(&fake, 3, 6);
    fake_raft_propose(&fake);
    fake_raft_complete_all(&fake);
    refuse(7, 6);
    refuse(6, 1);
    const struct raft_progress *progress = &fake.raft.leader_state.progress[2];
    assert_int_equal(progress->match_index, 6);
    assert_int_equal(progress->next_index, 2);
    fake.sent_count = 0; /* what went out before is answered */
    run(1000, 6);
    assert_int_equal(installs, 1);
    raft_index next = progress->snapshot_index != 0 ? 0 : progress->next_index;
    fake_raft_stop(&fake);
    return next;
}

static void test_l_a_follower_that_had_it_already_gets_entries(void **state)
{
    (void)state;
    assert_int_equal(next_after_known_match(0), 7);
    assert_int_equal(next_after_known_match(SAFE_L), 0);
}

/* While server 3 writes the snapshot to its disk it accepts the question, and has nothing stored. */
static void test_l_a_snapshot_that_is_being_installed_is_not_repeated(void **state)
{
    (void)state;
    send_snapshot(0, false);
    for (int i = 0; i < 1000; i++) {
        fake_raft_tick(&fake, 10);
        fake_raft_appended(&fake, 2, 6);
        answer(0, 0);
    }
    assert_true(fake.asks > 1);
    assert_null(fake_raft_first(&fake, RAFT_IO_INSTALL_SNAPSHOT, 0, 0));
    fake_raft_stop(&fake);
}

/* The answer to the question may have got lost with the connection. */
static void test_l_a_new_connection_is_asked_at_once(void **state)
{
    (void)state;
    send_snapshot(0, false);
    while (fake.asks == 0)
        fake_raft_tick(&fake, 10);
    fake_raft_tick(&fake, FAKE_HEARTBEAT);
    assert_int_equal(fake.asks, 1);
    safe_reconnected(&fake.safe, 3);
    fake_raft_tick(&fake, FAKE_HEARTBEAT);
    assert_int_equal(fake.asks, 2);
    fake_raft_stop(&fake);
}

/* ---- M ----------------------------------------------------------------------------------------------------------- */

/* Our entry 3 is of term 3 and was never committed; the leader of term 4 has committed one of term 2 there. */
static void script_snapshot_at_a_stale_entry(unsigned disabled)
{
    static const struct fake_entry log[] = {{1, 0}, {3, 0}};
    fake_raft_start(&fake, disabled, 4, log, 2);
    fake_raft_install(&fake, 2, 4, 3, 2);
    const struct fake_sent *sent = fake_raft_last(&fake, RAFT_IO_APPEND_ENTRIES_RESULT, 2, 0);
    CHECK(sent != NULL && fake.puts == 0);
    CHECK(sent->message.append_entries_result.rejected == 0);
    CHECK(sent->message.append_entries_result.last_log_index == 3);
}

static void test_m_a_later_term_does_not_hide_a_snapshot(void **state)
{
    (void)state;
    assert_true(fake_raft_dies(script_snapshot_at_a_stale_entry, 0, "a stale entry"));
    assert_false(fake_raft_dies(script_snapshot_at_a_stale_entry, SAFE_M, "a stale entry"));
    static const struct fake_entry log[] = {{1, 0}};
    fake_raft_start(&fake, 0, 4, log, 1); /* the restart */
    fake_raft_install(&fake, 2, 4, 3, 2);
    assert_int_equal(fake.put_index, 3);
    fake_raft_complete_put(&fake, 0);
    fake_raft_stop(&fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_l_a_lost_snapshot_is_repeated),
        cmocka_unit_test(test_l_a_snapshot_under_way_is_not_repeated),
        cmocka_unit_test(test_l_a_snapshot_that_can_not_be_sent_is_repeated),
        cmocka_unit_test(test_l_a_snapshot_that_is_being_installed_is_not_repeated),
        cmocka_unit_test(test_l_a_follower_that_had_it_already_gets_entries),
        cmocka_unit_test(test_l_a_new_connection_is_asked_at_once),
        cmocka_unit_test(test_m_a_later_term_does_not_hide_a_snapshot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
