/* schedules: see schedules.h. `first` leads at the begin; `second` and `third` follow. */
#include "tests/sim/schedules.h"

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/consensus/raft_view.h"
#include "tests/sim/operators.h"
#include "tests/sim/play.h"

enum {
    MS = 1000,
    ELECTION_US = WORLD_ELECTION_MS * MS,
    STEP_US = 50,
    PATIENCE_US = 20 * ELECTION_US,
    STRANGER = 9 /* a raft id that no coordinator has */
};

static struct world_host *first, *second, *third;
static struct world_host *candidate; /* the only one whose wish for votes is heard; NULL: everybody's is */

/* ---- means ------------------------------------------------------------------------------------------------------- */

/* Runs until the condition holds. If it never does, the schedule has not come to what it is about. */
#define AWAIT(condition)                                                                                               \
    for (const uint64_t end_us = world.now_us + PATIENCE_US; !(condition);)                                            \
    step_until(end_us, #condition)

static void step_until(uint64_t end_us, const char *awaited)
{
    if (world.now_us >= end_us) {
        play_astray(awaited);
    }
    world_run(STEP_US);
}

static uint64_t favour_candidate(const struct world_host *from, const struct world_host *to,
                                 const struct raft_message *message)
{
    (void)to;
    return message->type == RAFT_IO_REQUEST_VOTE && candidate != NULL && from != candidate ? WORLD_LOST : 0;
}

static void begin(void)
{
    world_run(ELECTION_US); /* everybody has everything */
    first = world_leader();
    CHECK(first != NULL && world.coordinators == 3);
    second = &world.hosts[(first->number + 1) % 3];
    third = &world.hosts[(first->number + 2) % 3];
    world.delay_us_max = 0;
    world.meddle = favour_candidate;
}

/* Of the coordinators, everybody but this one can talk; NULL: all. */
static void isolate(const struct world_host *host)
{
    for (unsigned i = 0; i < world.coordinators; i++) {
        for (unsigned j = 0; j < world.coordinators; j++) {
            world.cut[i][j] = host != NULL && i != j && (i == host->number || j == host->number);
        }
    }
}

static bool is_in(const struct world_host *host, unsigned state)
{
    return host->raft != NULL && host->raft->state == state;
}

static bool leads(const struct world_host *host)
{
    return host->shell != NULL && host->shell->leading;
}

static bool has_stored_all(const struct world_host *host)
{
    return host->raft != NULL && host->raft->last_stored == raft_last_index(host->raft);
}

static void forget_entry(struct replog_propose *propose, enum status status, uint64_t index)
{
    (void)status;
    (void)index;
    mem_free(propose);
}

static void append_entry(void *subject, void *payload)
{
    const struct world_host *host = subject;
    struct replog_propose *propose = mem_new(struct replog_propose);
    (void)payload;
    propose->done = forget_entry;
    if (replog_barrier(host->shell->replog, propose) != STATUS_OK) {
        play_astray("an entry is taken");
    }
}

static void append(struct world_host *leader, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        world_after(leader, 0, append_entry, leader, NULL);
    }
    world_run(0);
}

/* `first` is cut off, and stores entries that nobody else gets. */
static void leave_tail(unsigned count)
{
    isolate(first);
    append(first, count);
    AWAIT(has_stored_all(first));
}

static void add_stranger(void *subject, void *payload)
{
    const struct world_host *host = subject;
    (void)payload;
    if (replog_assign(host->shell->replog, STRANGER, REPLOG_SPARE) != STATUS_OK) {
        play_astray("a member is added");
    }
}

static void hand_on_to(void *subject, void *payload)
{
    const struct world_host *to = subject;
    (void)payload;
    if (replog_transfer(world.current->shell->replog, to->raft->id) != STATUS_OK) {
        play_astray("leadership is handed on");
    }
}

/* ---- A1: of a new leader's AppendEntries only the first arrives, at the former leader with its stale tail -------- */

static uint64_t pass_one_append(const struct world_host *from, const struct world_host *to,
                                const struct raft_message *message)
{
    static bool has_passed;
    if (message->type != RAFT_IO_APPEND_ENTRIES || from != second) {
        return favour_candidate(from, to, message);
    }
    if (to != first || has_passed) {
        return WORLD_LOST;
    }
    has_passed = true;
    return 0;
}

bool schedule_first_words_to_a_stale_tail(void)
{
    begin();
    candidate = first; /* whom nobody hears */
    world.meddle = pass_one_append;
    leave_tail(3);
    AWAIT(!is_in(first, RAFT_LEADER));
    candidate = second;
    AWAIT(second->raft->current_term > first->raft->current_term);
    isolate(NULL);
    AWAIT(is_in(second, RAFT_LEADER));
    world_run(ELECTION_US / 2);
    return true;
}

/* ---- A2: figure 3.7 of Ongaro 2014, where the leader's disk is late with its barrier ----------------------------- */

static uint64_t silence_second(const struct world_host *from, const struct world_host *to,
                               const struct raft_message *message)
{
    return from == second && message->type == RAFT_IO_APPEND_ENTRIES ? WORLD_LOST : favour_candidate(from, to, message);
}

bool schedule_old_entry_is_counted(void)
{
    begin();
    candidate = second;
    world.meddle = silence_second;
    leave_tail(1);
    AWAIT(is_in(second, RAFT_LEADER) && has_stored_all(second)); /* its barrier, where `first` has the tail */
    isolate(second);
    candidate = first;
    AWAIT(is_in(first, RAFT_LEADER) && first->raft->current_term > second->raft->current_term);
    first->disk.hangs_until_us = world.now_us + ELECTION_US;
    AWAIT(third->raft->last_stored == raft_last_index(first->raft));
    world_run(10 * MS);
    world_kill(first, true); /* with the tail, and without its barrier */
    isolate(third);
    candidate = second;
    world.meddle = favour_candidate;
    AWAIT(leads(second) && second->raft->current_term > third->raft->current_term);
    return true;
}

/* ---- B: a follower's timeout falls into the write of a configuration --------------------------------------------- */

bool schedule_timeout_during_a_write(void)
{
    begin();
    isolate(third);
    second->disk.hangs_until_us = world.now_us + 3 * ELECTION_US;
    world_after(first, 0, add_stranger, first, NULL);
    AWAIT(!has_stored_all(second));
    isolate(second);
    world.cut[first->number][third->number] = true;
    AWAIT(has_stored_all(second));
    return second->raft->configuration.n == 4; /* a server goes by the newest configuration of its log */
}

/* ---- C: every disk fails under load, and then the power ---------------------------------------------------------- */

bool schedule_all_disks_fail(void)
{
    begin();
    operators_go_on();
    for (unsigned i = 0; i < world.coordinators; i++) {
        world.hosts[i].disk.fails_permille = 1000;
    }
    world_run(2 * ELECTION_US);
    for (unsigned i = 0; i < world.coordinators; i++) {
        world.hosts[i].disk.fails_permille = 0;
        world_kill(&world.hosts[i], true);
    }
    return true;
}

/* ---- D: a follower was cut off for some election timeouts, and comes back ---------------------------------------- */

bool schedule_lonely_follower_returns(void)
{
    begin();
    const raft_term term = first->raft->current_term;
    isolate(third);
    world_run(5 * ELECTION_US);
    isolate(NULL);
    world_run(2 * ELECTION_US);
    return leads(first) && first->raft->current_term == term;
}

/* ---- E: the TimeoutNow of a transfer that was given up arrives just before that of the next one ------------------ */

/* The survivor whose timer fires first is refused, as the other still has a leader; that one is refused for its log. */
bool schedule_slower_survivor_lags(void)
{
    begin();
    const struct world_host *slower = second->number > third->number ? second : third;
    append(first, 1);
    AWAIT(raft_last_index(slower->raft) == raft_last_index(first->raft));
    isolate(slower);
    append(first, 1);
    AWAIT(first->raft->commit_index == raft_last_index(first->raft));
    isolate(first);
    world_run(2 * ELECTION_US - 10 * MS);
    return is_in(second, RAFT_LEADER) || is_in(third, RAFT_LEADER);
}

static uint64_t both_stand_us;

static uint64_t join_transfers(const struct world_host *from, const struct world_host *to,
                               const struct raft_message *message)
{
    if (message->type == RAFT_IO_TIMEOUT_NOW) {
        return both_stand_us - MIN_OF(both_stand_us, world.now_us);
    }
    if (from != first && to != first) {
        return WORLD_LOST;
    }
    if (message->type == RAFT_IO_APPEND_ENTRIES && from != first) {
        return 10 * MS; /* no winner is heard before both have asked */
    }
    return message->type == RAFT_IO_REQUEST_VOTE && from == second ? 2 * MS : 0;
}

bool schedule_two_transfers_at_once(void)
{
    begin();
    both_stand_us = world.now_us + 3 * ELECTION_US / 2;
    world.meddle = join_transfers;
    const raft_term term = first->raft->current_term;
    world_after(first, 0, hand_on_to, third, NULL);
    world_run(5 * ELECTION_US / 4);
    world_after(first, 0, hand_on_to, second, NULL);
    AWAIT(second->raft->current_term > term && third->raft->current_term > term);
    world_run(10 * MS);
    return true;
}

/* ---- F: entries come faster than the followers answer, and slower than the leader's disk does --------------------- */

static uint64_t delay_answers(const struct world_host *from, const struct world_host *to,
                              const struct raft_message *message)
{
    (void)from;
    (void)to;
    return message->type == RAFT_IO_APPEND_ENTRIES_RESULT ? 5 * MS : 0;
}

bool schedule_steady_load(void)
{
    begin();
    world.meddle = delay_answers;
    const raft_index before = first->raft->commit_index;
    for (unsigned i = 0; i < 90; i++) {
        append(first, 1);
        world_run(2 * MS);
    }
    return first->raft->commit_index > before + 5;
}

/* ---- G: a change of members is truncated, and a snapshot has replaced the configuration before it ---------------- */

bool schedule_change_is_truncated(void)
{
    begin();
    append(first, 2 * WORLD_SNAPSHOT_ENTRIES);
    AWAIT(raft_view_term(first->raft, 1) == 0);
    world_run(ELECTION_US);
    isolate(first);
    world_after(first, 0, add_stranger, first, NULL);
    AWAIT(leads(second) || leads(third));
    return true;
}

/* ---- I: a follower's answers are lost until its snapshot has replaced what the leader sends again and again ------- */

static uint64_t lose_successes(const struct world_host *from, const struct world_host *to,
                               const struct raft_message *message)
{
    const bool is_success =
        message->type == RAFT_IO_APPEND_ENTRIES_RESULT && message->append_entries_result.rejected == 0;
    return is_success && from == second ? WORLD_LOST : delay_answers(from, to, message);
}

bool schedule_entries_before_the_log(void)
{
    begin();
    const raft_index common = raft_last_index(first->raft);
    isolate(second);
    append(first, 1);
    world.meddle = lose_successes;
    isolate(NULL);
    AWAIT(raft_last_index(second->raft) > common); /* it has refused a heartbeat, and is probed from here on */
    append(first, WORLD_SNAPSHOT_ENTRIES);
    AWAIT(has_stored_all(first));
    first->disk.hangs_until_us = world.now_us + 5 * ELECTION_US; /* its own snapshot is late */
    AWAIT(raft_view_term(second->raft, common) == 0 && raft_view_term(first->raft, 1) != 0);
    world.meddle = NULL;
    world_run(ELECTION_US);
    return leads(first) && raft_view_progress(first->raft, second->raft->id)->match_index > common;
}

/* ---- J: a majority is left in which the longer log has the lower term -------------------------------------------- */

static uint64_t lose_votes(const struct world_host *from, const struct world_host *to,
                           const struct raft_message *message)
{
    (void)from;
    (void)to;
    return message->type == RAFT_IO_REQUEST_VOTE && !message->request_vote.pre_vote ? WORLD_LOST : 0;
}

bool schedule_longest_log_in_lowest_term(void)
{
    begin();
    world.meddle = lose_votes;
    leave_tail(1);
    AWAIT(second->raft->current_term >= first->raft->current_term + 3);
    world_run(10 * MS);
    world_kill(second, false); /* a candidate would go on asking in its own term */
    world.meddle = NULL;
    isolate(third);
    world_run(10 * ELECTION_US);
    return leads(first);
}

/* ---- K: a former leader comes back with a long stale tail, and the present one begins at the end of it ----------- */

bool schedule_long_stale_tail(void)
{
    enum { TAIL = 40 };
    begin();
    candidate = second;
    leave_tail(TAIL);
    AWAIT(leads(second));
    append(second, TAIL);
    AWAIT(third->raft->commit_index == raft_last_index(second->raft));
    candidate = third;
    world_after(second, 0, hand_on_to, third, NULL);
    AWAIT(leads(third));
    const raft_index wanted = third->raft->commit_index;
    isolate(NULL);
    world_run(2 * ELECTION_US); /* twelve heartbeats */
    return first->raft->commit_index >= wanted;
}

/* ---- a voter loses power before its disk has the vote, and the other candidate asks it then ---------------------- */

static uint64_t part_candidates(const struct world_host *from, const struct world_host *to,
                                const struct raft_message *message)
{
    if (message->type == RAFT_IO_APPEND_ENTRIES || (from != first && to != first)) {
        return WORLD_LOST;
    }
    return from == first && message->type == RAFT_IO_REQUEST_VOTE ? WORLD_LOST : 0;
}

bool schedule_voter_loses_power(void)
{
    begin();
    const raft_term term = first->raft->current_term;
    world.down_us_max = 1;
    world.meddle = part_candidates;
    world_kill(first, false);
    AWAIT(first->raft != NULL);
    first->disk.hangs_until_us = world.now_us + PATIENCE_US;
    AWAIT(first->raft->current_term > term && first->raft->voted_for != 0);
    world_run(MS);
    first->disk.hangs_until_us = 0;
    isolate(first->raft->voted_for == second->raft->id ? second : third);
    world_kill(first, true);
    world_run(4 * ELECTION_US);
    return true;
}
