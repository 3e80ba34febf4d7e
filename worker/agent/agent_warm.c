/* worker/agent/agent_warm.c: warm servers: which may stay, which replica takes one over, and which must make room.
 *
 * A warm server is the node's cache, like a model's files. Placement does not count its memory, so it ends, the least recently used
 * first, whenever the assigned jobs might need that. What it keeps on a GPU is measured after each sleep, and nothing starts or wakes
 * there before. Its weights stay in the host's memory after a wake, so those always count. Every failure has one answer: it is
 * killed, and its replica starts cold. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "proto/settings.h"
#include "sched/placement/place.h"
#include "worker/agent/agent.h"

#define HOST_FREE_SHARE 0.05

static bool sleeps(const struct agent_engine *engine)
{
    return engine->phase == AGENT_SUSPENDING || engine->phase == AGENT_WARM;
}

static bool is_spare(const struct agent_engine *engine)
{
    return sleeps(engine) && !engine->wanted;
}

static size_t devices_count(const struct agent *agent)
{
    return agent->gpus != NULL ? agent->gpus->count : 0;
}

static bool is_on(const struct agent *agent, const struct agent_job *job, size_t device)
{
    return (agent_job_devices(agent, job) >> device & 1) != 0;
}

/* ---- sleeping and waking ----------------------------------------------------------------------------------------- */

bool agent_is_waking(const struct agent_engine *engine)
{
    return engine->warm.is_sleeper ? engine->wanted : engine->warm.was_woken && engine->ready_us == 0;
}

bool agent_warm_may_sleep(const struct agent *agent, const struct agent_engine *engine)
{
    return !engine->wanted && engine->warm.may_stay && engine->running.keep_warm_s != 0 &&
           engine->report.state == PROTO_ENGINE_READY && (engine->running.devices != 0 || !agent->config.on_devices);
}

struct agent_engine *agent_warm_find(const struct agent *agent, const struct proto_assignment *assignment)
{
    struct agent_job job;
    agent_job_take(&job, assignment);
    for (size_t i = 0; !assignment->starts_cold && i < agent->engines_count; i++) {
        struct agent_engine *engine = agent->engines[i];
        const struct agent_job *running = &engine->running;
        if (is_spare(engine) && strcmp(job.model, running->model) == 0 && job.version == running->version &&
            job.devices == running->devices && job.epoch > engine->epoch_highest && agent_loads_alike(&job, running)) {
            return engine;
        }
    }
    return NULL;
}

static bool is_name_taken(const struct agent *agent, const struct agent_engine *engine)
{
    bool is = false;
    for (size_t i = 0; i < agent->engines_count; i++) {
        is = is || (agent->engines[i] != engine && strcmp(agent->engines[i]->job.name, engine->job.name) == 0);
    }
    return is;
}

void agent_warm_name_job(const struct agent *agent, struct agent_engine *engine)
{
    if (engine->folder[0] != '\0') {
        memcpy(engine->job.name, engine->folder, sizeof(engine->folder));
    }
    for (uint8_t number = 2; is_name_taken(agent, engine); number++) {
        snprintf(engine->folder, sizeof(engine->folder), "%s.%u", engine->job.replica, number);
        memcpy(engine->job.name, engine->folder, sizeof(engine->folder));
    }
}

static bool keeps_too_much(const struct agent *agent, const struct agent_engine *engine)
{
    bool does = false;
    for (size_t i = 0; engine->warm.is_measured && i < devices_count(agent); i++) {
        const double most =
            (SETTING_USABLE_GPU_SHARE - SETTING_WARM_GPU_SHARE) * (double)agent->gpus->rows[i].memory_bytes;
        does = does || (is_on(agent, &engine->running, i) && (double)engine->warm.gpu_bytes > most);
    }
    return does;
}

/* Why an engine that sleeps must end; NULL: it need not. */
static const char *fault_of(const struct agent *agent, const struct agent_engine *engine, uint64_t now_us)
{
    const uint64_t passed_us = now_us - MIN_OF(engine->phase_us, now_us);
    if (now_us >= engine->heard_us + agent->config.silent_after_us) {
        return "silent: stopped, hung or cut off";
    }
    if (engine->phase == AGENT_SUSPENDING) { /* after its drain, the engine has a limit of its own */
        const bool is_drained = engine->report.state == PROTO_ENGINE_DRAINING && engine->report.running == 0;
        return passed_us >= agent->config.stop_grace_us && !is_drained ? "it did not go to sleep" : NULL;
    }
    if (keeps_too_much(agent, engine)) {
        return "it keeps too much GPU memory in its sleep";
    }
    const bool has_expired = !engine->wanted && passed_us / 1000000 >= engine->running.keep_warm_s;
    return has_expired && !agent_neighbor_loads(agent, engine) ? "its --keep-warm time is over" : NULL;
}

void agent_warm_end(struct agent *agent, uint32_t pid, const char *why, uint64_t now_us, struct agent_actions *actions)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        if (is_spare(agent->engines[i]) && (pid == 0 || pid == (uint32_t)agent->engines[i]->pid)) {
            agent_fence(agent->engines[i], why, now_us, actions);
        }
    }
}

/* ---- memory ------------------------------------------------------------------------------------------------------ */

/* What the job may take of that device while it is awake. */
static uint64_t share_bytes(const struct agent *agent, const struct agent_job *job, size_t device)
{
    const double whole = (double)agent->gpus->rows[device].memory_bytes;
    return !is_on(agent, job, device) ? 0
           : job->gpu_memory_mib != 0 ? job->gpu_memory_mib << 20
                                      : (uint64_t)(job->keep_warm_s != 0 ? SETTING_WARM_GPU_SHARE * whole : whole);
}

static uint64_t kept_bytes(const struct agent *agent, const struct agent_engine *engine, size_t device)
{
    return engine->phase == AGENT_WARM && is_on(agent, &engine->running, device) ? engine->warm.gpu_bytes : 0;
}

static uint64_t host_bytes_of(const struct agent_engine *engine)
{
    const uint64_t reckoned = engine->needs.shared_bytes + engine->needs.pool_bytes + engine->needs.work_bytes;
    return agent_job_is_attached(&engine->job)
               ? 0
               : MAX_OF(MAX_OF(engine->job.host_bytes, reckoned), engine->warm.host_bytes);
}

uint64_t agent_warm_gpu_bytes(const struct agent *agent, size_t device)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < agent->engines_count; i++) {
        bytes += kept_bytes(agent, agent->engines[i], device);
    }
    return bytes;
}

/* In a container the driver's process IDs are not ours, so a sleeper keeps whatever nobody else accounts for. */
void agent_warm_measured(const struct agent *agent, struct agent_engine *engine, uint64_t host_bytes)
{
    uint64_t most = 0;
    engine->warm.gpu_bytes = 0;
    for (size_t device = 0; device < devices_count(agent); device++) {
        const struct gpu_row *row = &agent->gpus->rows[device];
        uint64_t known = row->foreign_bytes + agent_warm_gpu_bytes(agent, device);
        for (size_t i = 0; i < agent->engines_count; i++) {
            const struct agent_engine *other = agent->engines[i];
            known += other->pid != 0 && other->phase != AGENT_WARM ? share_bytes(agent, &other->running, device) : 0;
        }
        const uint64_t bytes = row->tells_memory ? row->used_bytes - MIN_OF(known, row->used_bytes) : row->memory_bytes;
        most = is_on(agent, &engine->running, device) ? MAX_OF(most, bytes) : most;
    }
    engine->warm.gpu_bytes = most;
    engine->warm.host_bytes = host_bytes;
    engine->warm.is_measured = true;
}

/* A process that took less than its share has hidden some of what the sleepers beside it keep. */
void agent_warm_exited(struct agent *agent, struct agent_engine *engine)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        struct agent_engine *other = agent->engines[i];
        if ((other->running.devices & engine->running.devices) != 0) {
            other->warm.is_measured = false;
            other->warm.look = 0;
        }
    }
    agent->memory_free_bytes += agent->memory_free_bytes != 0 ? host_bytes_of(engine) : 0; /* until the next look */
    engine->warm = (struct agent_warm){0};
}

static bool is_gpu_short(const struct agent *agent, size_t device)
{
    const struct gpu_row *row = &agent->gpus->rows[device];
    uint64_t bytes = row->foreign_bytes;
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        bytes += engine->wanted ? share_bytes(agent, &engine->job, device) : kept_bytes(agent, engine, device);
    }
    return (double)bytes > SETTING_USABLE_GPU_SHARE * (double)row->memory_bytes;
}

/* Of the warm servers that are being killed. */
static uint64_t ending_bytes(const struct agent *agent)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        bytes += engine->warm.is_sleeper && !engine->wanted && !sleeps(engine) ? host_bytes_of(engine) : 0;
    }
    return bytes;
}

/* By the node's share for replicas, or by what other programs leave of it; once `freed_bytes` are free. */
static bool is_host_short(const struct agent *agent, uint64_t freed_bytes)
{
    uint64_t all = 0, coming = (uint64_t)(HOST_FREE_SHARE * (double)agent->config.memory_bytes);
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        all += engine->wanted || engine->warm.is_sleeper ? host_bytes_of(engine) : 0;
        coming += engine->wanted && engine->pid == 0 ? host_bytes_of(engine) : 0;
    }
    return (agent->config.memory_bytes != 0 && all > place_share(agent->config.memory_bytes) + freed_bytes) ||
           (agent->memory_free_bytes != 0 && coming > agent->memory_free_bytes + freed_bytes);
}

static bool is_in_the_way(const struct agent *agent, const struct agent_engine *engine)
{
    bool is = is_host_short(agent, ending_bytes(agent));
    for (size_t device = 0; device < devices_count(agent); device++) {
        is = is || (is_on(agent, &engine->running, device) && is_gpu_short(agent, device));
    }
    return is;
}

/* One that still hands over its streams may finish that. */
static struct agent_engine *next_to_go(const struct agent *agent)
{
    struct agent_engine *oldest = NULL;
    for (size_t i = 0; i < agent->engines_count; i++) {
        struct agent_engine *engine = agent->engines[i];
        const bool is_drained =
            engine->phase == AGENT_WARM || (engine->report.state != PROTO_ENGINE_READY && engine->report.running == 0);
        if (is_spare(engine) && is_drained && (oldest == NULL || engine->phase_us < oldest->phase_us) &&
            is_in_the_way(agent, engine)) {
            oldest = engine;
        }
    }
    return oldest;
}

void agent_warm_tick(struct agent *agent, uint64_t now_us, struct agent_actions *actions)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        struct agent_engine *engine = agent->engines[i];
        const char *fault = sleeps(engine) ? fault_of(agent, engine, now_us) : NULL;
        if (fault != NULL) {
            agent_fence(engine, fault, now_us, actions);
        }
    }
    for (struct agent_engine *engine; (engine = next_to_go(agent)) != NULL;) {
        agent_fence(engine, "it was warm, and its memory is needed", now_us, actions);
    }
}

bool agent_warm_is_making_room(const struct agent *agent)
{
    return ending_bytes(agent) > 0 && is_host_short(agent, 0);
}

static uint64_t ms_of(uint64_t us)
{
    return MIN_OF(us / 1000 + 1, (uint64_t)UINT32_MAX);
}

void agent_warm_tell(const struct agent *agent, struct proto_warm_server *list, struct proto_heartbeat *heartbeat)
{
    heartbeat->warm_servers = list;
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        const struct agent_warm *warm = &engine->warm;
        if (engine->phase == AGENT_WARM && !engine->wanted) {
            list[heartbeat->warm_servers_count++] =
                (struct proto_warm_server){.model = bytes_of_text(engine->running.model),
                                           .version = engine->running.version,
                                           .pid = (uint64_t)engine->pid,
                                           .devices = engine->running.devices,
                                           .gpu_bytes = warm->gpu_bytes,
                                           .host_bytes = host_bytes_of(engine),
                                           .sleep_ms = ms_of(warm->sleep_us),
                                           .wake_ms = ms_of(warm->wake_us != 0 ? warm->wake_us : warm->sleep_us)};
        }
    }
}
