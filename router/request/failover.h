/* router/request/failover: whether a stream leaves its replica, and how it goes on. Every move asks this one function.
 *
 * A stream has a bound of FAILOVER_BOUND. Each retry uses a part of it, and 16 new tokens restore it (STREAM_PROGRESS_TOKENS). So a
 * request that causes its own trouble ends soon, and a long answer outlasts any number of unrelated failures.
 *
 *   Cause       For example                                Uses   If it can't go on, or has too little left
 *   VOLUNTARY   a drain; a sibling has room                 0     it stays
 *   DOUBT       its replica is silent, stalls or crawls     8     it stays; doubts use only the first half of the bound
 *   SENT_AWAY   its replica is full, or pauses it           0     it fails
 *   LOSS        its replica or the link to it is gone       1     it fails
 *   DROP        a replica that works has forgotten it       4     it fails
 *   FAULT       a replica that works has failed at it      16     it fails
 *
 * A replica that is lost after it has brought a new token counts as SENT_AWAY: that stream gets on, however often it happens. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_FAILOVER_H
#define SHOAL_ROUTER_REQUEST_FAILOVER_H

enum { FAILOVER_BOUND = 48 };

/* What may be done with a stream. Admission sets these, and its answer clears them. */
enum stream_ability {
    STREAM_RESUME = 1,  /* another replica can go on with its answer */
    STREAM_PAUSE = 2,   /* that surely changes nothing, so it may also leave a replica that works */
    STREAM_RESTART = 4, /* its client has nothing of its answer, which can be forgotten */
    STREAM_HEDGE = 8    /* a second replica may race for its first token */
};

enum failover_cause {
    FAILOVER_VOLUNTARY,
    FAILOVER_DOUBT,
    FAILOVER_SENT_AWAY,
    FAILOVER_LOSS,
    FAILOVER_DROP,
    FAILOVER_FAULT
};

enum failover_step { FAILOVER_STAYS, FAILOVER_RESTARTS, FAILOVER_RESUMES, FAILOVER_FAILS };

/* `abilities` are of enum stream_ability. `used` is the sum of failover_use() since the stream's last progress. */
enum failover_step failover_decide(unsigned abilities, enum failover_cause cause, unsigned used);
unsigned failover_use(enum failover_cause cause);

#endif
