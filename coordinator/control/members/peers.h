/* coordinator/control/members/peers: what the coordinators tell each other every second beside the log: which format levels they know,
 * what time it is for them, and a hash of their state at an agreed index. Pure: reports in, answers out.
 *
 * The voters' time is the one that a majority of the clocks has reached, so one clock that is a year off changes nothing.
 * A silent coordinator counts with the time that it last reported. A leader whose clock is off transfers leadership,
 * since agents check their clocks against the leader's. */
#ifndef SHOAL_COORDINATOR_CONTROL_MEMBERS_PEERS_H
#define SHOAL_COORDINATOR_CONTROL_MEMBERS_PEERS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "coordinator/state/fsm.h"

/* States are hashed at the first command that reaches a multiple of PEERS_HASH_EVERY (the entry there may be a read's), and of
 * more in a large state, which takes tens of milliseconds. The last few hashes are kept, since others may be a little behind. */
enum {
    PEERS_HASH_EVERY = 64,
    PEERS_HASH_EVERY_MAX = 16384,
    PEERS_HASHES = 8,
    PEERS_WARNING_BYTES = 321,
    PEERS_SILENT_AFTER_US = 3000000,
    PEERS_AGAIN_US = 5000000,
    PEERS_CLOCK_OFF_US = 500000,
    PEERS_CLOCK_DOUBT_US = 5000000 /* longer than one late report counts */
};

struct peers_one {
    const char *name;
    uint64_t heard_us; /* 0: never */
    uint64_t level;
    uint64_t wall_us;
    uint64_t hash_index; /* 0: none */
    uint8_t hash[32];
    bool is_guest; /* it has no vote: its clock does not count */
    bool has_claim;
    uint8_t claim[16]; /* of its log */
    struct proto_disk disk;
    char warning[PEERS_WARNING_BYTES];
};

struct peers {
    struct peers_one list[FSM_COORDINATORS_MAX]; /* ourselves, too */
    size_t count;
    struct {
        uint64_t index;
        uint8_t hash[32];
    } own[PEERS_HASHES]; /* a ring */
    size_t own_next;
    uint64_t told_index; /* of the last difference that was found */
    uint64_t told_us;
    size_t told_position;
    uint64_t off_since_us; /* the leader's clock has been off at every look since; 0: it is not */
};

/* position: in the list, by the caller's own order. */
void peers_report(struct peers *peers, size_t position, const struct proto_peer_report *report, uint64_t now_us);
/* Seconds since 1970 that a majority of the clocks has reached; 0 while no majority has been heard. */
uint64_t peers_time_s(const struct peers *peers);
/* For every tick. True: `self` leads, its clock has been more than PEERS_CLOCK_OFF_US from the voters' median for
 * PEERS_CLOCK_DOUBT_US, and the voter at `position` shall lead instead. That one has the median, so it will not hand back. It
 * takes a majority of all voters on one side: of two clocks that differ, neither is known to be wrong. Said again after the same
 * time. */
bool peers_clock_is_off(struct peers *peers, size_t self, bool leading, uint64_t now_us, size_t *position);

/* Remembers our own hash, where one is due at the state's index; `before` is that of the command before. True: it was, and `peers_report` may tell it. */
bool peers_hash(struct peers *peers, const struct fsm *fsm, uint64_t before);
/* The same in two steps, for a caller that makes the hash elsewhere; peers_items says roughly how much work that is. */
bool peers_hash_is_due(const struct peers *peers, const struct fsm *fsm, uint64_t before);
void peers_keep_hash(struct peers *peers, uint64_t index, const uint8_t hash[32]);
size_t peers_items(const struct fsm *fsm);
/* The newest of them, for our own report. */
void peers_fill(const struct peers *peers, struct proto_peer_report *report);
/* The index at which a majority agrees on a hash other than ours; 0: none. `position`: a member of that majority, to
 * fetch the state from. While our state is unchanged, this repeats every PEERS_AGAIN_US with the next member, in case
 * the last one did not answer. */
uint64_t peers_differ(struct peers *peers, uint64_t now_us, size_t *position);
/* Forgets our hashes, after our state was replaced. */
void peers_forget(struct peers *peers);

#endif
