/* coordinator/control/upkeep: what the leader proposes for the log's own sake: a higher format level once every program in the
 * cluster knows it, the removal of keys that have expired, the hour, and an incarnation after a restore. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_UPKEEP_H
#define SHOAL_COORDINATOR_CONTROL_UPKEEP_H

#include "coordinator/control/control.h"
#include "coordinator/control/members/peers.h"
#include "coordinator/control/members/roster.h"
#include "coordinator/state/fsm.h"

/* What keeps the format level from going up. */
struct upkeep_obstacle {
    char text[ERROR_TEXT_MAX]; /* "router r1 is too old": who, and what about it; "": nothing does */
    bool may_pass;             /* a newly elected leader has yet to hear some member */
};

/* The highest level that may be proposed now, and what keeps it from the next one; the state's own when there is nothing
 * to raise. All coordinators have to be heard, and all nodes of the state that are members; no router or agent may have been too old when last heard.
 * The floor needs only a majority of the coordinators. */
unsigned upkeep_level(const struct fsm *fsm, const struct control *control, const struct peers *peers,
                      const struct roster *roster, uint64_t now_us, struct upkeep_obstacle *obstacle);

/* An operator's program reads a model, changes it and proposes it whole, without the settings that it doesn't know.
 * STATUS_INVALID: the command would take such settings away. STATUS_UNSUPPORTED: the program is below the floor. `known`: the level of the operator's program. */
MUST_CHECK enum status upkeep_check_operator(const struct fsm *fsm, struct bytes command, uint64_t known,
                                             struct error *error);

/* Up to count_max keys that have expired at that time (cluster_time.h); returns how many. May look at every key. */
size_t upkeep_expired_keys(const struct fsm *fsm, uint64_t from_s, uint64_t time_s, const struct fsm_key **out,
                           size_t count_max);
/* Keys that expired up to the returned time stay for now. If the cluster's time has leapt over a key's expiry, it may be wrong, so
 * the key is only refused until the time has run steadily for a day. */
struct upkeep_clock {
    uint64_t time_s, leap_us;
};
uint64_t upkeep_expiry_from_s(struct upkeep_clock *clock, uint64_t time_s, uint64_t now_us);

/* The hour that the state should be told at that time (cluster_time.h); 0: it knows. It comes a moment late, so that the
 * routers' last batches of an hour still find it open. */
uint64_t upkeep_hour(const struct fsm *fsm, uint64_t time_s);

/* An incarnation above `before`. It has bits of `drawn`, so that none is given twice however often one backup is restored. */
uint64_t upkeep_next_incarnation(uint64_t before, uint32_t drawn);
/* Whether the cluster has to go above this incarnation, which a router or an agent obeys. A backup knows nothing of restores
 * since it was made, so a second one may begin below the first. A cluster that was never restored stays below. */
bool upkeep_is_outranked(const struct fsm *fsm, uint64_t heard);

#endif
