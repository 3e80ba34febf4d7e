/* router/fleet/fleet_prospect: the one answer to "can this be served?", for gates, fallbacks, shedding, the queue and error codes.
 *
 * Each replica is tested against all of a need (replica_fits), and is in one phase. The best phase among those that fit is the answer's
 * reason, and a table says when that serves. fleet_pick applies the same test, so a need that is served NOW has a replica to go to. */
#ifndef SHOAL_ROUTER_FLEET_FLEET_PROSPECT_H
#define SHOAL_ROUTER_FLEET_FLEET_PROSPECT_H

#include "router/fleet/fleet.h"

enum prospect_when { PROSPECT_NEVER, PROSPECT_SOON, PROSPECT_FULL, PROSPECT_NOW };

/* The worst first. */
enum replica_phase {
    PHASE_NONE,       /* no replica fits */
    PHASE_UNPLACED,   /* no node has had room for it for a while */
    PHASE_DOWN,       /* it keeps failing, is leaving, or answers wrongly */
    PHASE_UNREACHED,  /* it is ready, but has not answered for a while; the router keeps dialling */
    PHASE_PENDING,    /* the leader has begun to look for a node */
    PHASE_LOST,       /* its node is down, and the leader places it again */
    PHASE_RETURNING,  /* it served until lately */
    PHASE_LOADING,    /* it is starting, or about to be restarted */
    PHASE_CONNECTING, /* it is ready, and has served or started a moment ago */
    PHASE_FULL,       /* it serves, and has no place for this need */
    PHASE_BUSY,       /* it has a place, but no slot in its batch */
    PHASE_FREE,
    PHASE_COUNT
};

struct prospect {
    enum prospect_when when;
    enum replica_phase reason;
    uint64_t until_us;     /* SOON: it is worth waiting until then; 0: nobody knows how long */
    bool is_placed;        /* some replica that fits has a node */
    bool has_loading;      /* some replica that fits is loading; beside a free one, only if the need asks */
    bool is_crash_looping; /* all that serve or load keep dying before a stream has advanced */
};

struct prospect fleet_prospect(const struct fleet *fleet, const struct fleet_need *need);
/* For a request that may still get any version. */
struct prospect fleet_prospect_of(const struct fleet *fleet, const char *model, const char *within);
/* What a client is told of a reason: "its replicas are still loading". */
const char *prospect_text(enum replica_phase reason);

/* The need with its first_name, which replica_fits goes by. */
struct fleet_need fleet_confine(const struct fleet *fleet, const struct fleet_need *need);
/* Whatever its phase. What only an engine's hello tells is taken to fit until then. */
bool replica_fits(const struct replica *replica, const struct fleet_need *need);

#endif
