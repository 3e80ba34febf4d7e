/* coordinator/control/members/cluster_time: the time by which the leader deletes expired keys, turns budgets' periods and ends drains. None
 * of that can be undone, so routers and agents have a say in it.
 *
 * It is the time that a majority of the voters has reached (peers.h), unless a third of the members that are heard have an
 * earlier one; then it is theirs. A clock from well before the log's hour is known to be wrong, and does not count. So a leap of some
 * clocks is not followed, while a cluster that was switched off for a month catches up. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_MEMBERS_CLUSTER_TIME_H
#define SHOAL_COORDINATOR_CONTROL_MEMBERS_CLUSTER_TIME_H

#include "coordinator/control/members/peers.h"
#include "coordinator/control/members/roster.h"

/* Seconds since 1970; 0 until a majority of the voters has been heard. `hour` is the log's. */
uint64_t cluster_time_s(const struct peers *peers, const struct roster *roster, uint64_t hour, uint64_t now_us);
/* The same, but 0 while a new leader's time is well past the log's hour, and it still waits for a router's or an agent's clock. */
uint64_t cluster_time_confirmed_s(const struct peers *peers, const struct roster *roster, uint64_t hour,
                                  uint64_t leading_since_us, uint64_t now_us);
/* Marks the rows of the members whose clocks contradict status->wall_s. */
void cluster_time_tell(const struct peers *peers, const struct roster *roster, uint64_t now_us,
                       struct proto_status *status);

#endif
