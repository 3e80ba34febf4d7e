/* coordinator/control/members/roster: the keys that may connect to the coordinators: the log's members, and those in our
 * members.json that the log would still accept. Below format level 1, only the file counts.
 *
 * A member that rotates its key is listed with both, until it has used the new one and has not used the old one for a
 * while: a router's former process may still be finishing responses.
 *
 * Pure: the file's members and the applied state in, a list out. Owns both lists. */
#ifndef SHOAL_COORDINATOR_CONTROL_MEMBERS_ROSTER_H
#define SHOAL_COORDINATOR_CONTROL_MEMBERS_ROSTER_H

#include "coordinator/state/fsm.h"

enum { ROSTER_SILENT_US = 5000000, ROSTER_LEFT_US = 2000000 };

struct roster_member {
    enum proto_member_role role;
    enum proto_access access;
    char name[65];
    uint8_t key[FSM_CURVE_KEY_BYTES];
    bool is_logged;             /* else only the file has it so far */
    bool is_unlisted;           /* the log has it from a members.json, and ours does not list it */
    bool is_rotated, is_former; /* this member has two keys for now; this is the one that goes */
    uint8_t former_key[FSM_CURVE_KEY_BYTES];
    uint64_t heard_us;          /* its program spoke with this key; 0: it did not */
    uint64_t clock_s, clock_us; /* the wall clock that it last reported, and when */
    uint64_t ephemeral_s;
    uint64_t level_told; /* 1 + the format level that it last reported; 0: it has not */
    bool is_leaving;     /* a router said so last */
    uint64_t listed_us;  /* when roster_expired first saw it: silence counts from then on */
};

struct roster {
    struct roster_member *seeds; /* of the file */
    size_t seeds_count, seeds_capacity;
    struct roster_member *list; /* the admitted members, sorted by key */
    size_t count;
};

void roster_free(struct roster *roster);
/* At the start, for each member of the file that is not a coordinator. The name has at most 64 bytes. */
void roster_add_seed(struct roster *roster, enum proto_member_role role, const char *name,
                     const uint8_t key[FSM_CURVE_KEY_BYTES]);
/* Rebuilds the list from the state, which invalidates pointers into it. */
void roster_follow(struct roster *roster, const struct fsm *fsm);
/* "members.json no longer lists …", with the command that removes such a member; "": there is none. */
void roster_warn(const struct roster *roster, char *out, size_t out_size);
/* Records a message from the member. */
void roster_hear(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], uint64_t now_us);
void roster_hear_clock(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], uint64_t wall_s, uint64_t now_us);
/* True: that is news. */
bool roster_hear_level(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], uint64_t level);
void roster_hear_leaving(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], bool is_leaving);
/* This process was stalled for that long, which doesn't count as the members' silence. */
void roster_slept(struct roster *roster, uint64_t slept_us);
/* A former key that nobody needs any more; NULL: there is none. since_us: we can judge silence from then on. */
const struct roster_member *roster_settled(const struct roster *roster, uint64_t since_us, uint64_t now_us);
/* An ephemeral member that has been silent for its time; NULL: there is none. A node that sleeps or is in maintenance is not
 * silent. A router that was leaving has only ROSTER_LEFT_US, since commands wait for every router. since_us: as above. */
const struct roster_member *roster_expired(struct roster *roster, const struct fsm *fsm, uint64_t since_us,
                                           uint64_t now_us);
const struct roster_member *roster_find(const struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES]);
struct proto_member roster_told(const struct roster_member *member); /* its texts are the member's own */

#endif
