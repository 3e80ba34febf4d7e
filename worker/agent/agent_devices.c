/* worker/agent/agent_devices.c: who computes on which of the node's devices: no two processes on one, unless
 * each has a stated share of its memory.
 *
 * The coordinators place ranks on devices; where they do not know them, the agent deals: to each engine as many in a row as it
 * has ranks, of those that no other process has. */
#include <stdio.h>

#include "base/check.h"
#include "worker/agent/agent.h"

enum { DEVICES_MAX = 64 };

uint64_t agent_job_devices(const struct agent *agent, const struct agent_job *job)
{
    const uint64_t first = job->devices != 0 ? agent->config.device_first : job->device;
    const uint64_t row = job->ranks < DEVICES_MAX ? ((uint64_t)1 << job->ranks) - 1 : UINT64_MAX;
    return first < DEVICES_MAX && !agent_job_is_attached(job) ? (job->devices != 0 ? job->devices : row) << first : 0;
}

/* `device`: a number of the machine's. */
static bool has_device(const struct agent *agent, const struct agent_engine *engine, uint64_t device)
{
    return engine->phase >= AGENT_STARTING && device < DEVICES_MAX &&
           (agent_job_devices(agent, &engine->running) >> device & 1) != 0;
}

static const struct agent_engine *who_has(const struct agent *agent, const struct agent_engine *except, uint64_t device)
{
    size_t i = 0;
    while (i < agent->engines_count && (agent->engines[i] == except || !has_device(agent, agent->engines[i], device))) {
        i++;
    }
    return i < agent->engines_count ? agent->engines[i] : NULL;
}

uint64_t agent_deal_devices(const struct agent *agent, const struct agent_engine *engine)
{
    const uint64_t first = agent->config.device_first;
    if (engine->job.devices != 0) {
        return first + (uint64_t)__builtin_ctzll(engine->job.devices);
    }
    uint64_t begin = first;
    for (uint64_t device = first; device < begin + engine->job.ranks; device++) {
        if (who_has(agent, engine, device) != NULL) {
            begin = device + 1;
        }
    }
    return begin;
}

static bool exceeds_node(const struct agent *agent, const struct agent_engine *engine)
{
    const uint64_t count = agent->devices_count;
    return count > 0 && (engine->job.devices != 0 ? engine->job.devices >> count != 0
                                                  : agent_deal_devices(agent, engine) + engine->job.ranks >
                                                        agent->config.device_first + count);
}

/* The devices that it was given may still be another's. One that ends makes room; one that stays was dealt them here, before
 * the coordinators knew: they find the stage others. Those that share a device load one at a time, since servers size their caches
 * by how its free memory changes. */
enum agent_room agent_look_for_devices(const struct agent *agent, const struct agent_engine *engine, char *why,
                                       size_t why_size)
{
    if (agent_job_is_attached(&engine->job)) {
        return AGENT_HAS_ROOM;
    }
    if (agent->seeks_devices || agent_warm_is_making_room(agent)) {
        return AGENT_GETS_ROOM;
    }
    if (agent->lacks_devices != NULL || exceeds_node(agent, engine)) {
        snprintf(why, why_size, "%s has no GPUs for it: %s", agent->config.node,
                 agent->lacks_devices != NULL ? agent->lacks_devices : "too few are free");
        return AGENT_LACKS_ROOM;
    }
    enum agent_room room = AGENT_HAS_ROOM;
    for (size_t i = 0; engine->job.devices != 0 && i < agent->engines_count; i++) {
        const struct agent_engine *other = agent->engines[i];
        if (other == engine || other->phase < AGENT_STARTING ||
            (other->phase == AGENT_WARM && other->warm.is_measured) ||
            (agent_job_devices(agent, &other->running) & agent_job_devices(agent, &engine->job)) == 0) {
            continue;
        }
        const bool stays = other->wanted && agent_jobs_equal(&other->job, &other->running);
        if (stays && (engine->job.gpu_memory_mib == 0 || other->running.gpu_memory_mib == 0)) {
            snprintf(why, why_size, "a device of %s that it was given computes for %s", agent->config.node,
                     other->job.replica);
            return AGENT_LACKS_ROOM;
        }
        room = stays && other->phase == AGENT_LIVE && other->ready_us != 0 ? room : AGENT_GETS_ROOM;
    }
    return room;
}

bool agent_neighbor_loads(const struct agent *agent, const struct agent_engine *engine)
{
    const uint64_t devices = engine->running.devices != 0 ? agent_job_devices(agent, &engine->running) : 0;
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *other = agent->engines[i];
        const bool has_begun = other->phase == AGENT_STARTING || other->phase == AGENT_LIVE;
        const bool loads = has_begun && other->wanted && other->ready_us == 0 && agent_job_is_foreign(&other->running);
        if (other != engine && loads && (agent_job_devices(agent, &other->running) & devices) != 0) {
            return true;
        }
    }
    return false;
}

unsigned agent_failed_starts(const struct agent_engine *engine, bool has_ended)
{
    if (engine->pid == 0 || agent_is_waking(engine)) {
        return engine->failed_starts;
    }
    const bool has_failed = has_ended || engine->phase == AGENT_FENCING || engine->report.state == PROTO_ENGINE_FAILED;
    const bool is_own = engine->wanted && !engine->adopted && engine->report.fault != PROTO_FAULT_FOLLOWED &&
                        (engine->running.epoch == engine->job.epoch ||
                         (engine->report.fault == PROTO_FAULT_OWN && engine->running.devices == engine->job.devices));
    return engine->ready_us != 0 ? 0 : engine->failed_starts + (has_failed && is_own);
}

uint64_t agent_devices_of(const struct agent *agent, const struct agent_engine *engine)
{
    uint64_t devices = 0;
    for (uint64_t i = 0; agent->config.on_devices && i < DEVICES_MAX; i++) {
        devices |= has_device(agent, engine, agent->config.device_first + i) ? (uint64_t)1 << i : 0;
    }
    return devices;
}
