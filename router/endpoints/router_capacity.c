/* router_capacity: see router_capacity.h. */
#include "router/endpoints/router_capacity.h"

#include "router/streams/router_sources.h"

enum { UNKNOWN_SLOTS = 16 /* of an engine that does not say */, SLOTS_PER_SPARE = 16 };

/* Lines fill a replica's slots, or three quarters of them if they can't be paused. Beside clients, they start only while no prompts queue
 * there. Alone, a few more wait for the next free slots. */
static bool is_idle(const struct replica *replica, bool pauses)
{
    const uint64_t slots = replica->batch_streams != 0 ? replica->hold.batch_streams : UNKNOWN_SLOTS;
    const uint64_t streams = MAX_OF(route_load_streams(&replica->load), (uint64_t)replica->streams_count);
    uint64_t lines = 0;
    LIST_FOR_EACH (node, &replica->streams) {
        lines += LIST_ENTRY(node, struct stream, on_replica)->request->batch_charge != NULL;
    }
    /* The replica reports its room in conversations, and does not count lines. Any stream may be a line of another router. */
    const uint64_t room_told = replica->hold.working_set.room_told;
    if (!replica_open(replica) || (room_told > 0 && streams + 1 >= room_told - 1)) {
        return false;
    }
    if (!pauses && 4 * streams >= 3 * slots) {
        return false;
    }
    return streams == lines ? streams <= slots + slots / SLOTS_PER_SPARE
                            : streams < slots && hold_is_idle(&replica->hold);
}

bool capacity_is_idle(const struct router *router, const struct proto_view_model *entry, const char *within,
                      const struct batch_failover *batch)
{
    const struct proto_view_model *host = view_host(&router->view, entry);
    const struct router_model *model = host != NULL ? map_get(&router->models_by_name, host->name) : NULL;
    if (model == NULL || fleet_prospect_of(&router->fleet, model->name, within).when < PROSPECT_FULL) {
        return true;
    }
    const struct fleet_fence fence = sources_fence(&router->fleet, batch, model->name);
    bool any_decodes = false, prefill_is_idle = false; /* a prefill replica also decodes where it is alone */
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        if (model->waiting > 0 || !replica_is_within(replica, within) ||
            (replica->role != PROTO_ROLE_DECODE && !fleet_fence_allows(&fence, replica))) {
            continue;
        }
        if (replica->role == PROTO_ROLE_PREFILL) {
            prefill_is_idle |= is_idle(replica, !host->never_pauses);
        } else if (is_idle(replica, !host->never_pauses)) {
            return true;
        } else {
            any_decodes |= replica_open(replica);
        }
    }
    return prefill_is_idle && !any_decodes;
}

bool capacity_awaits(const struct router *router, uint64_t number)
{
    const struct request *request = map_get_u64(&router->requests_by_number, number);
    return request != NULL && request->state != REQUEST_OVER &&
           (!request->is_started || request->streams[request->streams_count - 1]->state == STREAM_WAITING);
}

bool capacity_is_claimed(const struct router *router, const struct request *request)
{
    const struct proto_view_model *host = view_model(&router->view, bytes_of_text(request->host));
    return request->is_started && host != NULL && host->rest == PROTO_REST_RESTING && host->gave_way_to.length > 0;
}

void capacity_resume(const struct router *router, struct lanes *lanes)
{
    for (size_t i = 0; i < lanes->count; i++) {
        const struct proto_view_model *awaited = view_model(&router->view, bytes_of_text(lanes->list[i]->awaited));
        if (awaited != NULL && awaited->rest == PROTO_REST_AWAKE) {
            lanes->list[i]->paused_us = 0;
        }
    }
}
