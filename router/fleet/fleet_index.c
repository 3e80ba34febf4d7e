/* fleet_index: see fleet_index.h. */
#include "router/fleet/fleet_index.h"

#include "base/check.h"

enum {
    SNAPSHOTS_AT_ONCE = 4,
    PART_US = 1000000,
    DOUBLINGS_MAX = 5,            /* of the time between two asks */
    REPLICA_BYTES_MAX = 16 << 20, /* a table is rebuilt within one turn of the loop */
    TICK_BYTES_MAX = 1 << 20      /* of tables that shrink; the first may be larger */
};

static size_t share_of(const struct fleet *fleet)
{
    return MIN_OF(fleet->config.index_bytes_max / MAX_OF(fleet->by_name.count, (size_t)1), (size_t)REPLICA_BYTES_MAX);
}

static void end_turn(struct replica_snapshot *snapshot, unsigned misses, uint64_t now_us)
{
    list_remove(&snapshot->node);
    snapshot->is_asked = false;
    snapshot->misses = misses;
    snapshot->until_us =
        misses > 0 ? now_us + ((uint64_t)PART_US << MIN_OF(misses - 1, (unsigned)DOUBLINGS_MAX)) - PART_US : 0;
}

static void ask_next(struct fleet *fleet, uint64_t now_us, struct router_actions *actions)
{
    size_t asked = 0;
    LIST_FOR_EACH (node, &fleet->snapshots_asked) {
        asked++;
    }
    for (; asked < SNAPSHOTS_AT_ONCE && !list_empty(&fleet->snapshots_wanted); asked++) {
        struct replica *replica = LIST_ENTRY(fleet->snapshots_wanted.next, struct replica, snapshot.node);
        list_remove(&replica->snapshot.node);
        list_push_back(&fleet->snapshots_asked, &replica->snapshot.node);
        replica->snapshot.is_asked = true;
        replica->snapshot.until_us = now_us + PART_US;
        route_prefix_limit(&replica->held, share_of(fleet));
        actions_send(actions, replica->link, PROTO_KV_SNAPSHOT_ASK,
                     &(struct proto_kv_snapshot_ask){.epoch = replica->epoch});
    }
}

void fleet_index_forget(struct replica *replica)
{
    route_prefix_forget(&replica->held);
    end_turn(&replica->snapshot, 0, 0);
}

void fleet_index_renew(struct fleet *fleet, struct replica *replica, uint64_t now_us, struct router_actions *actions)
{
    fleet_index_forget(replica);
    list_push_back(&fleet->snapshots_wanted, &replica->snapshot.node);
    ask_next(fleet, now_us, actions);
}

void fleet_kv_events(struct fleet *fleet, struct replica *replica, const struct proto_kv_events *events,
                     uint64_t now_us, struct router_actions *actions)
{
    if (replica->state >= REPLICA_SERVING && events->epoch == replica->epoch &&
        route_prefix_events(&replica->held, events->generation, events->sequence, events->stored, events->removed)) {
        fleet_index_renew(fleet, replica, now_us, actions);
    }
}

/* A part out of its turn is not progress: the tick asks again. */
void fleet_kv_snapshot(struct fleet *fleet, struct replica *replica, const struct proto_kv_snapshot *snapshot,
                       uint64_t now_us, struct router_actions *actions)
{
    if (replica->state < REPLICA_SERVING || snapshot->epoch != replica->epoch ||
        route_prefix_snapshot(&replica->held, snapshot->generation, snapshot->sequence, snapshot->part, snapshot->parts,
                              snapshot->hashes)) {
        return;
    }
    replica->snapshot.until_us = now_us + PART_US;
    if (replica->held.fresh) {
        end_turn(&replica->snapshot, 0, now_us);
        ask_next(fleet, now_us, actions);
    }
}

static void tick_stale(struct fleet *fleet, struct replica *replica, uint64_t now_us)
{
    struct replica_snapshot *snapshot = &replica->snapshot;
    if (snapshot->is_asked && now_us >= snapshot->until_us) {
        end_turn(snapshot, snapshot->misses + 1, now_us);
    }
    if (replica->state != REPLICA_SERVING || now_us < snapshot->until_us) {
        return;
    }
    if (replica->streams_count > 0 && snapshot->misses == 0) {
        list_remove(&snapshot->node);
        list_push_front(&fleet->snapshots_wanted, &snapshot->node);
    } else if (list_empty(&snapshot->node)) {
        list_push_back(&fleet->snapshots_wanted, &snapshot->node);
    }
}

void fleet_index_tick(struct fleet *fleet, uint64_t now_us, struct router_actions *actions)
{
    const size_t share = share_of(fleet);
    size_t rebuilt = 0;
    fleet->sampled = 0;
    LIST_FOR_EACH (node, &fleet->replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        const size_t bytes = route_prefix_bytes(&replica->held);
        fleet->sampled += replica->held.fresh && replica->held.shift > 0 && share < REPLICA_BYTES_MAX;
        if (!replica->held.fresh) {
            tick_stale(fleet, replica, now_us);
        } else if (rebuilt < TICK_BYTES_MAX) {
            route_prefix_limit(&replica->held, share);
            rebuilt += route_prefix_bytes(&replica->held) < bytes ? bytes : 0;
        }
    }
    ask_next(fleet, now_us, actions);
}

void fleet_index_set_metrics(const struct fleet *fleet, struct metrics *metrics)
{
    static const char *const states[] = {"exact", "sampled", "stale"};
    size_t bytes = 0, counts[COUNT_OF(states)] = {0};
    LIST_FOR_EACH (node, &fleet->replicas) {
        const struct replica *replica = LIST_ENTRY(node, struct replica, node);
        bytes += route_prefix_bytes(&replica->held);
        counts[replica->held.fresh ? replica->held.shift > 0 : 2] += replica->state >= REPLICA_SERVING;
    }
    metric_set(metrics_gauge(metrics, "shoal_prefix_index_bytes", "memory of the prefix index", NULL, NULL),
               (double)bytes);
    for (size_t i = 0; i < COUNT_OF(states); i++) {
        metric_set(metrics_gauge(metrics, "shoal_prefix_index_replicas",
                                 "replicas by how well their cache is known: exact, sampled or stale", "state",
                                 states[i]),
                   (double)counts[i]);
    }
}
