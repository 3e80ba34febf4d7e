/* sim/replay: plays a stretch of recorded traffic on sim/routes, with settings that may differ from the real ones.
 *
 * A conversation's turn follows its last answer after the client's own pause, so a faster fleet gets the same requests sooner.
 * Conversations that had not ended go on beside them. To take
 * about a second, a large fleet is played as a few replicas with their share of the conversations. The stretch's first third fills the
 * caches, and is not judged. Pure. */
#ifndef SHOAL_SIM_REPLAY_H
#define SHOAL_SIM_REPLAY_H

#include "sched/rating.h"
#include "sim/recorded.h"
#include "sim/routes.h"

struct replay_fleet {
    uint32_t replicas;
    uint32_t slots, step_tokens;
    uint64_t pool_tokens, host_tokens;
    struct rating_work prices_s;
    bool is_proxied;
};

struct replay {
    const struct recorded *recorded;
    size_t first, judged, end; /* the stretch's requests, and the first one that is judged */
    uint32_t replicas_most;    /* that are played */
    double ttft_s; /* the target: a request is late if it waits longer than this, besides its own prompt's time */
};

struct replay_outcome {
    double mean_s; /* from a request's arrival to its last token */
    double ttft_p90_s;
    double late; /* a share of the requests */
    struct sim_result result;
};

/* Chooses the stretch: the busiest one, or the last one of a fleet whose size may have changed. */
struct replay replay_choose(const struct recorded *recorded, uint32_t replicas, bool takes_last, double ttft_s);
/* What the judged requests really got, without the waits for a wake. It has no `result`. */
struct replay_outcome replay_measured(const struct replay *replay, const struct replay_fleet *fleet);
/* `speed` is a factor of the load. */
struct replay_outcome replay_play(const struct replay *replay, const struct replay_fleet *fleet, double speed);

#endif
