/* fleet_metrics: the replicas' series; see fleet.h. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "router/fleet/fleet.h"

/* What an engine last reported. */
struct fact {
    const char *name, *help;
    size_t offset;   /* in struct replica, of a uint64_t */
    double per_unit; /* 0: it is told as it is */
};

static void print_fact(const struct fleet *fleet, const struct fact *fact, const char *kind, struct buf *out)
{
    buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", fact->name, fact->help, fact->name, kind);
    LIST_FOR_EACH (node, &fleet->replicas) {
        const struct replica *replica = LIST_ENTRY(node, struct replica, node);
        uint64_t value;
        memcpy(&value, (const uint8_t *)replica + fact->offset, sizeof(value));
        if (replica->state >= REPLICA_SERVING) {
            buf_printf(out, "%s{replica=\"%s\"} ", fact->name, replica->name);
            if (fact->per_unit > 0) {
                buf_printf(out, "%.9g\n", (double)value / fact->per_unit);
            } else {
                buf_printf(out, "%" PRIu64 "\n", value);
            }
        }
    }
}

void fleet_print(const struct fleet *fleet, struct buf *out)
{
    static const struct fact gauges[] = {
        {"shoal_replica_streams", "running or queued streams, from all routers", offsetof(struct replica, running), 0},
        {"shoal_replica_own_streams", "this router's current streams on the replica",
         offsetof(struct replica, streams_count), 0},
        {"shoal_replica_own_begun", "this router's streams on the replica that have produced a token",
         offsetof(struct replica, streams_begun), 0},
        {"shoal_replica_queued_tokens", "prompt tokens waiting for prefill", offsetof(struct replica, queued_tokens),
         0},
        {"shoal_replica_blocks", "KV blocks in the pool", offsetof(struct replica, blocks_total), 0},
        {"shoal_replica_blocks_used", "KV blocks held by streams", offsetof(struct replica, blocks_used), 0},
        {"shoal_replica_blocks_cached", "KV blocks held only by the prefix cache",
         offsetof(struct replica, blocks_cached), 0},
        {"shoal_replica_adapters", "LoRA adapters that are loaded", offsetof(struct replica, adapters_count), 0},
        {"shoal_replica_step_seconds", "predicted fixed time per engine step", offsetof(struct replica, base_us), 1e6},
        {"shoal_replica_token_seconds", "time per token computed", offsetof(struct replica, token_ns), 1e9},
        {"shoal_replica_kv_token_seconds", "predicted time per KV token read", offsetof(struct replica, kv_token_ps),
         1e12},
        {"shoal_replica_slowdown_ratio", "time of its recent work over what that used to take; 0: not known",
         offsetof(struct replica, slowdown_percent), 100},
    };
    static const struct fact counters[] = {
        {"shoal_replica_pulled_blocks_total", "KV blocks fetched from other replicas",
         offsetof(struct replica, blocks_pulled), 0},
        {"shoal_replica_lent_blocks_total", "KV blocks offered to other replicas",
         offsetof(struct replica, blocks_lent), 0},
        {"shoal_replica_load_refused_total", "invalid speed reports from the replica",
         offsetof(struct replica, load_refused), 0},
    };
    for (size_t i = 0; i < COUNT_OF(gauges); i++) {
        print_fact(fleet, &gauges[i], "gauge", out);
    }
    for (size_t i = 0; i < COUNT_OF(counters); i++) {
        print_fact(fleet, &counters[i], "counter", out);
    }
}
