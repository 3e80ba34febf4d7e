/* fleet_reach: the replicas that are ready in the view but don't answer this router, for the leader and for status. */
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "router/fleet/fleet.h"
#include "sched/placement/health.h"

enum { WARN_AFTER_US = 10000000 };

/* A stalled engine still answers, and its agent deals with it. */
static bool is_unreached(const struct replica *replica, uint64_t now_us)
{
    const bool is_heard =
        replica->state == REPLICA_SERVING ||
        (replica->state == REPLICA_SILENT && now_us < replica->load_us + replica->fleet->config.silence_us);
    return replica->view_state == PROTO_REPLICA_READY && !is_heard;
}

void fleet_report_unreached(const struct fleet *fleet, uint64_t now_us, struct proto_router_report *out)
{
    uint32_t *ids = mem_new_array(uint32_t, fleet->by_name.count + 1);
    size_t count = 0;
    LIST_FOR_EACH (node, &fleet->replicas) {
        const struct replica *replica = LIST_ENTRY(node, struct replica, node);
        if (is_unreached(replica, now_us)) {
            ids[count++] = health_replica_id(replica->name, replica->epoch);
        }
    }
    qsort(ids, count, sizeof(*ids), array_compare_u32);
    out->tells_unreached = true;
    out->unreached = ids;
    out->unreached_count = count;
}

/* Regions may be cut off from each other on purpose. */
void fleet_warn_unreached(const struct fleet *fleet, uint64_t now_us, char *out, size_t size)
{
    const struct replica *first = NULL;
    size_t count = 0;
    LIST_FOR_EACH (node, &fleet->replicas) {
        const struct replica *replica = LIST_ENTRY(node, struct replica, node);
        if (is_unreached(replica, now_us) &&
            now_us >= MAX_OF(replica->open_us, replica->view_state_us) + WARN_AFTER_US &&
            (replica->is_near || labels_value(&replica->labels, FLEET_REGION_KEY)[0] == '\0')) {
            first = count++ == 0 ? replica : first;
        }
    }
    if (first != NULL) {
        (void)format_into(out, size, "can't reach %s at %s%s", first->name, first->endpoint,
                          count > 1 ? ", and other replicas" : "");
    }
}
