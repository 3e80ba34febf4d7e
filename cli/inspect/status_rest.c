/* cli/inspect/status_rest.c: see status_rest.h. */
#include "cli/inspect/status_rest.h"

#include "sched/placement/place.h"

const char *status_rest_name(uint64_t rest)
{
    return rest == PROTO_REST_RESTING ? "resting" : rest == PROTO_REST_WAKING ? "waking" : "awake";
}

static void write_time(struct buf *out, const char *before, uint64_t ms)
{
    if (ms > 0) {
        buf_printf(out, "%s about %.*f s", before, ms < 10000, (double)(ms < 100 ? 100 : ms) / 1000);
    }
}

void status_rest_describe(const struct proto_resting *resting, struct buf *out)
{
    buf_append_bytes(out, resting->model);
    if (resting->gave_way_to.length > 0) {
        buf_append_text(out, resting->rest == PROTO_REST_AWAKE ? " had a replica preempted by " : " was preempted by ");
        buf_append_bytes(out, resting->gave_way_to);
        buf_append_text(out, resting->rest == PROTO_REST_AWAKE ? "" : " and");
    }
    if (resting->rest == PROTO_REST_RESTING) {
        buf_append_text(out, " is scaled to zero. The next request wakes it");
        write_time(out, ", in", resting->start_ms);
    } else if (resting->lacks_room && resting->is_background) {
        buf_append_text(out, " has no clients, and waits for free or unused room");
    } else if (resting->lacks_room) {
        buf_append_text(out, " can't wake: no node has room, and no model can be preempted");
    } else if (resting->waits_for_others) {
        buf_append_text(out, " is waking; another model must first finish its requests and make room");
    } else if (resting->rest == PROTO_REST_WAKING) {
        buf_append_text(out, " is waking");
        write_time(out, "; it should serve in", resting->left_ms);
    }
    buf_append_u8(out, '.');
}

void status_rest_describe_warm(const struct proto_status *status, struct buf *out)
{
    for (size_t i = 0; i < status->warm_servers_count; i++) {
        const struct proto_warm_server *server = &status->warm_servers[i];
        const char *before = __builtin_popcountll(server->devices) > 1 ? ", GPUs " : ", GPU ";
        buf_append_bytes(out, server->model);
        buf_append_text(out, " is warm on ");
        buf_append_bytes(out, server->node);
        for (uint64_t left = server->devices; left != 0; left &= left - 1, before = ",") {
            buf_printf(out, "%s%d", before, __builtin_ctzll(left));
        }
        write_time(out, ", and wakes in", server->wake_ms);
        buf_printf(out, ". It keeps %s of host memory", place_memory_text(server->host_bytes, true, (char[24]){0}));
        if (server->devices != 0) {
            buf_printf(out, " and %s per GPU", place_memory_text(server->gpu_bytes, true, (char[24]){0}));
        }
        buf_append_text(out, ".\n");
    }
}

static void write_warm_json(const struct proto_status *status, struct json_writer *json)
{
    json_begin_array(json, "warm");
    for (size_t i = 0; i < status->warm_servers_count; i++) {
        const struct proto_warm_server *server = &status->warm_servers[i];
        json_begin_object(json, NULL);
        json_add_optional(json, "model", server->model);
        json_add_optional(json, "node", server->node);
        json_add_count(json, "pid", server->pid);
        json_begin_array(json, "gpus");
        for (uint64_t left = server->devices; left != 0; left &= left - 1) {
            json_add_integer(json, NULL, __builtin_ctzll(left));
        }
        json_end(json);
        json_add_count(json, "gpu_bytes", server->gpu_bytes);
        json_add_count(json, "host_bytes", server->host_bytes);
        json_add_fixed(json, "wake_s", (double)server->wake_ms / 1000, 3);
        json_end(json);
    }
    json_end(json);
}

void status_rest_write_json(const struct proto_status *status, struct json_writer *json)
{
    write_warm_json(status, json);
    json_begin_array(json, "resting");
    for (size_t i = 0; i < status->restings_count; i++) {
        const struct proto_resting *resting = &status->restings[i];
        json_begin_object(json, NULL);
        json_add_optional(json, "model", resting->model);
        json_add_text(json, "state", status_rest_name(resting->rest));
        json_add_optional(json, "gave_way_to", resting->gave_way_to);
        json_add_fixed(json, "start_s", (double)resting->start_ms / 1000, 3);
        json_add_fixed(json, "left_s", (double)resting->left_ms / 1000, 3);
        json_add_bool(json, "lacks_room", resting->lacks_room);
        json_add_bool(json, "waits_for_others", resting->waits_for_others);
        json_add_bool(json, "is_background", resting->is_background);
        json_end(json);
    }
    json_end(json);
}
