/* fleet_models: what a model's replicas can do, taken together; see fleet.h. */
#include "base/check.h"
#include "router/fleet/fleet.h"
#include "sched/engine/credits.h"

bool fleet_has_role(const struct fleet *fleet, const char *model, enum proto_replica_role role)
{
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica->role == role && replica_open(replica)) {
            return true;
        }
    }
    return false;
}

struct fleet_places fleet_places(const struct fleet *fleet, const char *model)
{
    uint64_t places = 0, streams = 0, running = 0, own = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica_open(replica)) {
            const uint64_t its = MAX_OF(route_load_streams(&replica->load), (uint64_t)replica->streams_count);
            places += MAX_OF((1 + WAITING_SHARE) * replica->batch_streams, its);
            streams += its;
            running += MIN_OF(replica->load.report.decode_streams, its);
            own += replica->streams_count;
        }
    }
    const double share = (double)(own + 1) / (double)(streams + 1);
    return (struct fleet_places){.share = share,
                                 .free = (uint64_t)(share * (double)(places - streams)),
                                 .waiting = (uint64_t)(share * (double)(streams - running)),
                                 .running = (uint64_t)(share * (double)running)};
}

size_t fleet_active(const struct fleet *fleet, const char *model, uint64_t version, const char *within)
{
    size_t count = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        count += replica_open(replica) && !replica->is_retired && replica->version == version &&
                 replica_is_within(replica, within);
    }
    return count;
}

uint64_t fleet_version_capacity(const struct fleet *fleet, const char *model, uint64_t version, const char *within)
{
    uint64_t largest = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica->version == version && replica_is_within(replica, within)) {
            largest = MAX_OF(largest, replica->capacity_tokens);
        }
    }
    return largest;
}

uint64_t fleet_lacks(const struct fleet *fleet, const char *model, uint64_t version, const char **engine)
{
    uint64_t lacks = UINT64_MAX;
    *engine = NULL;
    FLEET_FOR_EACH (replica, fleet, model) {
        if (replica->state >= REPLICA_SERVING && replica->version == version) {
            lacks &= replica->lacks;
            *engine = replica->engine;
        }
    }
    return *engine != NULL ? lacks : 0;
}

uint64_t fleet_capacity(const struct fleet *fleet, const char *model)
{
    uint64_t largest = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        if (!replica->is_retired) {
            largest = MAX_OF(largest, replica->capacity_tokens);
        }
    }
    return largest;
}

size_t fleet_serving(const struct fleet *fleet, const char *model)
{
    size_t count = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        count += replica_open(replica);
    }
    return count;
}

size_t fleet_streams(const struct fleet *fleet, const char *model)
{
    size_t count = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        count += replica->streams_count;
    }
    return count;
}
