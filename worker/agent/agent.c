/* worker/agent/agent.c: the state machine of agent.h: one tick that every event re-enters. */
#include "worker/agent/agent.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "proto/settings.h"

enum { ATTACH_BACKOFF_MAX_US = 4000000 };

/* A draining SGLang lends its pages for so much longer than other engines. */
static uint64_t lend_us(const struct agent_job *job)
{
    return job->kv_host_mib > 0 && strcmp(job->kind, "sglang") == 0 ? 6000000 : 0;
}

static void set_text(char *to, size_t to_size, struct bytes text)
{
    CHECK(text.length < to_size);
    memset(to, 0, to_size);
    if (text.length > 0) { /* an absent text has no data either */
        memcpy(to, text.data, text.length);
    }
}

void agent_init(struct agent *agent, const struct agent_config *config)
{
    *agent = (struct agent){.config = *config};
}

void agent_free(struct agent *agent)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        agent_paths_free(&agent->engines[i]->paths);
        mem_free(agent->engines[i]);
    }
    agent->engines_count = 0;
}

static void act(struct agent_actions *actions, enum agent_action_kind kind, struct agent_engine *engine)
{
    CHECK(actions->count < AGENT_ACTIONS_MAX);
    actions->list[actions->count++] = (struct agent_action){.kind = kind, .engine = engine};
}

static void enter(struct agent_engine *engine, enum agent_phase phase, uint64_t now_us)
{
    engine->phase = phase;
    engine->phase_us = now_us;
}

struct agent_engine *agent_find(const struct agent *agent, struct bytes replica, uint64_t stage)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        struct agent_engine *engine = agent->engines[i];
        if (bytes_is(replica, engine->job.replica) && engine->job.stage == stage &&
            (engine->wanted || !engine->warm.is_sleeper)) {
            return engine;
        }
    }
    return NULL;
}

static struct agent_engine *add_engine(struct agent *agent)
{
    struct agent_engine *engine = mem_new(struct agent_engine);
    agent->engines[agent->engines_count++] = engine;
    return engine;
}

static void forget(struct agent *agent, struct agent_engine *engine)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        if (agent->engines[i] == engine) {
            memmove(&agent->engines[i], &agent->engines[i + 1],
                    (agent->engines_count - i - 1) * sizeof(agent->engines[0]));
            agent->engines_count--;
            agent_paths_free(&engine->paths);
            mem_free(engine);
            return;
        }
    }
    UNREACHABLE();
}

/* A try to attach costs little, and a server that is back should soon serve again. */
static uint64_t backoff_max_us(const struct agent *agent, const struct agent_engine *engine)
{
    const uint64_t most_us = agent->config.backoff_max_us;
    return agent_job_is_attached(&engine->job) ? MIN_OF(most_us, (uint64_t)ATTACH_BACKOFF_MAX_US) : most_us;
}

/* The back-off grows with every failure in a row and starts anew when an engine was ready for settled_after. */
static uint64_t backoff_us(const struct agent *agent, const struct agent_engine *engine)
{
    uint64_t wait_us = agent->config.backoff_first_us;
    for (unsigned i = 1; i < engine->failures && wait_us < agent->config.backoff_max_us; i++) {
        wait_us *= 2;
    }
    return MIN_OF(wait_us, backoff_max_us(agent, engine));
}

/* The session token of one start: unguessable without the seed, never the same twice. */
static void draw_token(const struct agent *agent, struct agent_engine *engine, uint64_t now_us)
{
    struct bytes parts[] = {bytes_of_text(engine->job.replica), bytes_of(&engine->job.epoch, sizeof(uint64_t)),
                            bytes_of(&agent->config.incarnation, sizeof(uint64_t)), bytes_of(&now_us, sizeof(now_us))};
    crypto_blake2b(engine->token, bytes_of(agent->config.token_seed, sizeof(agent->config.token_seed)), parts,
                   COUNT_OF(parts));
}

/* Threads of a process, dealt from all wanted ranks, so that neighbours don't fight for cores. An engine keeps its
 * threads for life, so those that are about to be replaced don't count. */
static uint64_t threads_of(const struct agent *agent)
{
    uint64_t wanted = 0;
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_job *job = &agent->engines[i]->job;
        wanted += agent->engines[i]->wanted && !job->is_outgoing && !agent_job_is_attached(job) ? job->ranks : 0;
    }
    return MAX_OF((uint64_t)1, agent->config.cores / MAX_OF((uint64_t)1, wanted));
}

void agent_next_job(const struct agent *agent, const struct agent_engine *engine, struct agent_job *job)
{
    *job = engine->job;
    if (job->threads == 0) {
        job->threads = threads_of(agent);
    }
    job->device = agent_deal_devices(agent, engine);
    if (job->files[0] != '\0') {
        memcpy(job->opens, engine->supply.opens, sizeof(job->opens));
    }
}

static void start(const struct agent *agent, struct agent_engine *engine, uint64_t now_us,
                  struct agent_actions *actions)
{
    CHECK(engine->pid == 0);
    agent_next_job(agent, engine, &engine->running);
    engine->epoch_highest = MAX_OF(engine->epoch_highest, engine->job.epoch);
    engine->heard_us = engine->ready_us = 0;
    engine->started_us = now_us;
    engine->adopted = engine->measured = engine->lacks_room = false;
    engine->supply.ready = false; /* the next one looks again */
    engine->spent = engine->job.stages > 1;
    engine->ranks_count = 0;
    engine->report_reason[0] = '\0';
    engine->report = (struct proto_engine_report){0};
    draw_token(agent, engine, now_us);
    enter(engine, AGENT_STARTING, now_us);
    act(actions, AGENT_PERSIST, NULL);
    act(actions, AGENT_START, engine);
}

static void stop(struct agent_engine *engine, uint64_t now_us, struct agent_actions *actions)
{
    enter(engine, AGENT_STOPPING, now_us);
    act(actions, AGENT_STOP, engine);
}

static void suspend(struct agent_engine *engine, uint64_t now_us, struct agent_actions *actions)
{
    engine->warm =
        (struct agent_warm){.is_sleeper = true, .host_bytes = engine->warm.host_bytes, .wake_us = engine->warm.wake_us};
    memcpy(engine->folder, engine->running.name, sizeof(engine->folder));
    enter(engine, AGENT_SUSPENDING, now_us);
    act(actions, AGENT_PERSIST, NULL);
    act(actions, AGENT_STOP, engine);
}

static void fence(struct agent_engine *engine, uint64_t now_us, struct agent_actions *actions)
{
    enter(engine, AGENT_FENCING, now_us);
    act(actions, AGENT_KILL, engine);
}

/* After an agent's restart, it must first have spoken. */
static void wake_if_due(const struct agent *agent, struct agent_engine *engine, uint64_t now_us,
                        struct agent_actions *actions)
{
    char why[sizeof(engine->report_reason)];
    if (!engine->wanted || engine->report.state != PROTO_ENGINE_DRAINING) {
        return;
    }
    const enum agent_room room = agent_look_for_devices(agent, engine, why, sizeof(why));
    if (room == AGENT_LACKS_ROOM) {
        agent_fence(engine, why, now_us, actions);
    } else if (room == AGENT_HAS_ROOM) {
        memcpy(engine->running.replica, engine->job.replica, sizeof(engine->job.replica));
        engine->running.epoch = engine->epoch_highest = engine->job.epoch;
        engine->report = (struct proto_engine_report){.state = PROTO_ENGINE_LOADING};
        engine->warm.is_sleeper = false;
        engine->warm.was_woken = true;
        engine->heard_us = engine->started_us = now_us;
        engine->ready_us = 0;
        enter(engine, AGENT_LIVE, now_us);
        act(actions, AGENT_PERSIST, NULL);
        act(actions, AGENT_WAKE, engine);
    }
}

static void note_reason(struct agent_engine *engine, enum proto_engine_fault fault, const char *why)
{
    engine->report.fault = fault;
    snprintf(engine->report_reason, sizeof(engine->report_reason), "%s", why);
    engine->report.reason = bytes_of_text(engine->report_reason);
}

/* No engine came to life, and the next try is later. */
static void put_off(const struct agent *agent, struct agent_engine *engine, const char *why, uint64_t now_us)
{
    engine->failures++;
    engine->failed_starts = 0; /* its devices are not the cause */
    engine->retry_us = now_us + backoff_us(agent, engine);
    engine->supply.ready = false;
    engine->spent = false; /* its peers have met nobody */
    engine->report.state = PROTO_ENGINE_FAILED;
    note_reason(engine, PROTO_FAULT_OWN, why);
    enter(engine, AGENT_WAITING, now_us);
}

static void start_where_there_is_room(const struct agent *agent, struct agent_engine *engine, uint64_t now_us,
                                      struct agent_actions *actions)
{
    char why[sizeof(engine->report_reason)];
    const enum agent_room room = agent_look_for_room(agent, engine, why, sizeof(why));
    engine->lacks_room = room == AGENT_LACKS_ROOM;
    engine->awaits_room = room == AGENT_GETS_ROOM;
    if (room == AGENT_HAS_ROOM) {
        start(agent, engine, now_us, actions);
    } else if (room == AGENT_GETS_ROOM) {
        agent_wait_for_room(engine, now_us);
    } else {
        put_off(agent, engine, why, now_us);
    }
}

/* False: it can't start yet. */
static bool gets_devices(const struct agent *agent, struct agent_engine *engine, uint64_t now_us)
{
    char why[sizeof(engine->report_reason)];
    const enum agent_room room = agent_look_for_devices(agent, engine, why, sizeof(why));
    if (room == AGENT_GETS_ROOM) {
        agent_wait_for_room(engine, now_us);
    } else if (room == AGENT_LACKS_ROOM) {
        put_off(agent, engine, why, now_us);
        engine->lacks_room = true;
    }
    return room == AGENT_HAS_ROOM;
}

/* A server's flags depend on its version. */
static bool awaits_version(const struct agent *agent, const struct agent_job *job)
{
    char server[SETTING_SERVER_BYTES];
    (void)settings_server(bytes_of_text(job->kind), bytes_of_text(job->build), server);
    const bool is_started_here = agent_job_is_foreign(job) && !agent_job_is_attached(job);
    return is_started_here && setting_word_position(agent->unversioned, bytes_of_text(server)) >= 0;
}

/* The report stays what it was: a stage that fails again for the same reason is no news. */
static void prepare(const struct agent *agent, struct agent_engine *engine, uint64_t now_us,
                    struct agent_actions *actions)
{
    if (awaits_version(agent, &engine->job) || !gets_devices(agent, engine, now_us)) {
        return;
    }
    if (engine->job.files[0] != '\0' && !engine->supply.ready) {
        engine->outdated = false;
        engine->supply = (struct agent_supply){0};
        enter(engine, AGENT_SUPPLYING, now_us);
        act(actions, AGENT_SUPPLY, engine);
        return;
    }
    if (agent->config.memory_bytes == 0 || engine->proven || agent_job_is_foreign(&engine->job)) {
        start(agent, engine, now_us, actions);
        return;
    }
    if (engine->awaits_room) {
        start_where_there_is_room(agent, engine, now_us, actions);
        return;
    }
    engine->outdated = false;
    enter(engine, AGENT_RECKONING, now_us);
    act(actions, AGENT_RECKON, engine);
}

void agent_supplied(struct agent *agent, struct agent_engine *engine, const char *opens,
                    const struct agent_no_files *why, uint64_t now_us, struct agent_actions *actions)
{
    CHECK(engine->phase == AGENT_SUPPLYING && engine->pid == 0);
    engine->supply = (struct agent_supply){0};
    if (!engine->wanted || engine->outdated) {
        engine->retry_us = now_us;
        enter(engine, AGENT_WAITING, now_us);
    } else if (opens == NULL) {
        engine->lacks_room = false;
        put_off(agent, engine, why->problem, now_us);
        engine->lacks_files = why->another_may_do;
        engine->retry_us = MAX_OF(engine->retry_us, now_us + why->pause_us);
    } else {
        engine->supply.ready = true;
        engine->lacks_files = false;
        set_text(engine->supply.opens, sizeof(engine->supply.opens), bytes_of_text(opens));
        prepare(agent, engine, now_us, actions);
    }
}

void agent_reckoned(struct agent *agent, struct agent_engine *engine, const struct agent_needs *needs,
                    const char *problem, uint64_t now_us, struct agent_actions *actions)
{
    CHECK(engine->phase == AGENT_RECKONING && engine->pid == 0);
    engine->needs = needs != NULL && !engine->outdated ? *needs : (struct agent_needs){0};
    if (!engine->wanted || engine->outdated) {
        engine->retry_us = now_us;
        enter(engine, AGENT_WAITING, now_us);
    } else if (problem != NULL) {
        engine->lacks_room = false;
        put_off(agent, engine, problem, now_us);
    } else {
        start_where_there_is_room(agent, engine, now_us, actions);
    }
}

/* An event's time may be read a little before the one that it is compared with: that is no eternity. */
static uint64_t elapsed_us(uint64_t now_us, uint64_t since_us)
{
    return now_us > since_us ? now_us - since_us : 0;
}

static bool exceeds_start_limit(const struct agent_engine *engine, uint64_t loading_us)
{
    return engine->ready_us == 0 && engine->job.start_limit_s != 0 && loading_us / 1000000 >= engine->job.start_limit_s;
}

static void end_start(struct agent_engine *engine, uint64_t now_us, struct agent_actions *actions)
{
    char why[sizeof(engine->report_reason)];
    snprintf(why, sizeof(why), "not ready within the start limit of %llu s; see `shoal logs`, or raise --start-limit",
             (unsigned long long)engine->job.start_limit_s);
    engine->report.state = PROTO_ENGINE_FAILED;
    agent_fence(engine, why, now_us, actions);
}

/* One engine's next step as of now. True when the entry is to be forgotten. */
static bool tick_engine(const struct agent *agent, struct agent_engine *engine, uint64_t now_us,
                        struct agent_actions *actions)
{
    const struct agent_config *config = &agent->config;
    bool stale = !engine->wanted || !agent_jobs_equal(&engine->job, &engine->running);
    uint64_t in_phase_us = elapsed_us(now_us, engine->phase_us);
    switch (engine->phase) {
    case AGENT_WAITING:
        if (!engine->wanted) {
            return true;
        }
        if (now_us >= engine->retry_us && !engine->spent) {
            prepare(agent, engine, now_us, actions);
        }
        break;
    case AGENT_SUPPLYING: /* the shell answers in any case, here and in the next one */
        if (!engine->wanted || engine->outdated) {
            act(actions, AGENT_END_SUPPLY, engine);
        }
        break;
    case AGENT_RECKONING:
    case AGENT_SUSPENDING:
        break;
    case AGENT_WARM:
        wake_if_due(agent, engine, now_us, actions);
        break;
    case AGENT_STARTING:
        if (engine->pid == 0) {
            break; /* the shell has not answered yet */
        }
        if (stale && engine->adopted) {
            stop(engine, now_us, actions);
        } else if (stale) {
            fence(engine, now_us, actions); /* nothing is served yet: no grace */
        } else if (in_phase_us >= (engine->adopted ? config->silent_after_us : config->start_grace_us)) {
            note_reason(engine, PROTO_FAULT_OWN,
                        engine->adopted ? "the adopted engine did not report" : "no report within the start grace");
            fence(engine, now_us, actions);
        }
        break;
    case AGENT_LIVE:
        if (stale && engine->wanted && engine->running.stages > 1) {
            fence(engine, now_us, actions); /* its chain starts anew: there is nobody left to serve with */
        } else if (stale && !agent_neighbor_loads(agent, engine)) {
            (agent_warm_may_sleep(agent, engine) ? suspend : stop)(engine, now_us, actions);
        } else if (engine->report.state == PROTO_ENGINE_FAILED) {
            fence(engine, now_us, actions); /* it has said why; should it not end by itself, it ends now */
        } else if (elapsed_us(now_us, engine->heard_us) >= config->silent_after_us) {
            note_reason(engine, PROTO_FAULT_OWN, "silent: stopped, hung or cut off");
            fence(engine, now_us, actions);
        } else if (exceeds_start_limit(engine, in_phase_us)) {
            end_start(engine, now_us, actions);
        }
        break;
    case AGENT_STOPPING:
        if (in_phase_us >= config->stop_grace_us + lend_us(&engine->running)) {
            fence(engine, now_us, actions);
        }
        break;
    case AGENT_FENCING:
        if (in_phase_us >= 1000000) { /* SIGKILL can't be refused, but the process table may lag: ask again */
            fence(engine, now_us, actions);
        }
        break;
    }
    return false;
}

/* An agent that stood still has not read what its engines said meanwhile. */
static void excuse_own_pause(struct agent *agent, uint64_t now_us)
{
    const bool counts = agent->ticked_us != 0 && agent->config.tick_max_us != 0;
    const uint64_t paused_us = counts ? elapsed_us(now_us, agent->ticked_us + agent->config.tick_max_us) : 0;
    agent->ticked_us = MAX_OF(agent->ticked_us, now_us);
    for (size_t i = 0; paused_us > 0 && i < agent->engines_count; i++) {
        struct agent_engine *engine = agent->engines[i];
        engine->phase_us = MIN_OF(engine->phase_us + paused_us, now_us);
        engine->heard_us = engine->heard_us != 0 ? MIN_OF(engine->heard_us + paused_us, now_us) : 0;
    }
}

void agent_tick(struct agent *agent, uint64_t now_us, struct agent_actions *actions)
{
    excuse_own_pause(agent, now_us);
    agent_warm_tick(agent, now_us, actions);
    for (size_t i = agent->engines_count; i-- > 0;) {
        if (tick_engine(agent, agent->engines[i], now_us, actions)) {
            forget(agent, agent->engines[i]);
            act(actions, AGENT_PERSIST, NULL);
        }
    }
}

void agent_stop_all(struct agent *agent, uint64_t now_us, struct agent_actions *actions)
{
    for (size_t i = 0; i < agent->engines_count; i++) {
        agent->engines[i]->wanted = agent->engines[i]->warm.may_stay = false;
    }
    agent_warm_end(agent, 0, "it was warm, and its node stops", now_us, actions);
    agent->assigned = false;
    act(actions, AGENT_PERSIST, NULL);
    agent_tick(agent, now_us, actions);
}

void agent_fence(struct agent_engine *engine, const char *why, uint64_t now_us, struct agent_actions *actions)
{
    note_reason(engine, PROTO_FAULT_OWN, why);
    fence(engine, now_us, actions);
}

bool agent_applies_options(const struct agent *agent)
{
    bool applies = false;
    for (size_t i = 0; i < agent->engines_count && !applies; i++) {
        const struct agent_engine *engine = agent->engines[i];
        applies = engine->wanted && engine->options != OPTIONS_CURRENT &&
                  (engine->failures == 0 || (engine->adopted && engine->spent));
    }
    return applies;
}

const char *agent_outdated_share(const struct agent *agent, const struct agent_engine *engine)
{
    const struct agent_job *running = &engine->running;
    if (!engine->wanted || agent_job_is_attached(running)) {
        return NULL;
    }
    if (engine->job.threads == 0 && running->threads > agent->config.cores) {
        return "--cores";
    }
    const uint64_t first = agent->config.device_first;
    const bool has_moved = running->devices != 0
                               ? running->device != first + (uint64_t)__builtin_ctzll(running->devices)
                               : running->device < first;
    return agent->config.on_devices && has_moved ? "--device-first" : NULL;
}

void agent_compared(struct agent_engine *engine, bool differs, uint64_t now_us, struct agent_actions *actions)
{
    engine->options = differs ? OPTIONS_CHANGED : OPTIONS_CURRENT;
    if (differs && engine->running.stages > 1) {
        agent_fence(engine, "its agent's options have changed", now_us, actions);
    } else if (differs) {
        stop(engine, now_us, actions);
    }
}

static void take_assignment(const struct agent *agent, struct agent_engine *engine, const struct proto_assignment *from)
{
    const bool has_job = engine->job.replica[0] != '\0';
    struct agent_job last = engine->job;
    if (from->epoch != last.epoch) {
        engine->failures = engine->exits = 0;
        engine->last_exit[0] = '\0';
        engine->retry_us = 0;
        engine->spent = false;
        if (engine->pid == 0) { /* what failed was another life */
            engine->report = (struct proto_engine_report){0};
            engine->lacks_room = engine->lacks_files = false;
        }
    }
    agent_job_take(&engine->job, from);
    agent_warm_name_job(agent, engine);
    engine->failed_starts *= last.devices == engine->job.devices && agent_loads_alike(&last, &engine->job);
    if (has_job && !agent_loads_alike(&last, &engine->job)) {
        engine->needs = (struct agent_needs){0};
        engine->outdated = true;
        engine->proven = engine->awaits_room = engine->supply.ready = false;
    }
    if (has_job && (strcmp(last.source, engine->job.source) != 0 || strcmp(last.files, engine->job.files) != 0)) {
        engine->outdated = engine->outdated || engine->phase == AGENT_SUPPLYING;
        engine->supply.ready = false;
        engine->retry_us = 0; /* what failed for want of files may go well now */
    }
    engine->wanted = true;
}

static bool assign_is_old(const struct agent *agent, const struct proto_assign *assign)
{
    return assign->incarnation < agent->assign_incarnation ||
           (assign->incarnation == agent->assign_incarnation && assign->index < agent->assign_index);
}

/* What no coordinator sends, and no state file could bring back. */
static bool assign_is_sound(const struct agent *agent, const struct proto_assign *assign)
{
    for (size_t i = 0; i < assign->assignments_count; i++) {
        const struct proto_assignment *one = &assign->assignments[i];
        if (one->replica.length == 0 || one->path.length == 0 || one->stage >= MAX_OF(one->stages, (uint64_t)1) ||
            settings_arguments_bytes(one->engine_args, one->engine_args_count) > SETTING_ARGUMENTS_BYTES_MAX) {
            return false;
        }
    }
    return bytes_equal(assign->node, bytes_of_text(agent->config.node));
}

enum status agent_assign(struct agent *agent, const struct proto_assign *assign, uint64_t now_us,
                         struct agent_actions *actions)
{
    if (!assign_is_sound(agent, assign)) {
        return STATUS_INVALID;
    }
    if (assign_is_old(agent, assign)) {
        return STATUS_CONFLICT;
    }
    size_t fresh = 0;
    for (size_t i = 0; i < assign->assignments_count; i++) {
        const struct agent_engine *known =
            agent_find(agent, assign->assignments[i].replica, assign->assignments[i].stage);
        fresh += known == NULL || known->warm.is_sleeper;
    }
    if (agent->engines_count + fresh > AGENT_ENGINES_MAX) {
        agent_warm_end(agent, 0, "it was warm, and its node has too many engines", now_us, actions);
        return STATUS_LIMIT;
    }
    bool counts_anew = assign->incarnation > agent->assign_incarnation;
    agent->assign_incarnation = assign->incarnation;
    agent->assign_index = assign->index;
    agent->assigned = true;
    for (size_t i = 0; i < agent->engines_count; i++) {
        agent->engines[i]->wanted = false;
        agent->engines[i]->epoch_highest = counts_anew ? 0 : agent->engines[i]->epoch_highest;
        agent->engines[i]->warm.may_stay = settings_names_have(assign->stay_warm, assign->stay_warm_count,
                                                               bytes_of_text(agent->engines[i]->running.replica));
    }
    for (size_t i = 0; i < assign->assignments_count; i++) {
        const struct proto_assignment *from = &assign->assignments[i];
        struct agent_engine *engine = agent_find(agent, from->replica, from->stage);
        engine = engine != NULL ? engine : agent_warm_find(agent, from);
        if (engine == NULL) {
            engine = add_engine(agent);
            enter(engine, AGENT_WAITING, now_us);
        }
        if (from->epoch < engine->epoch_highest) {
            continue; /* a placement that this node has outlived; it stays unwanted */
        }
        take_assignment(agent, engine, from);
    }
    act(actions, AGENT_PERSIST, NULL);
    agent_tick(agent, now_us, actions);
    return STATUS_OK;
}

void agent_started(struct agent *agent, struct agent_engine *engine, int pid, uint64_t start_ticks, uint64_t now_us,
                   struct agent_actions *actions)
{
    (void)agent;
    CHECK(engine->phase == AGENT_STARTING && engine->pid == 0);
    engine->pid = pid;
    engine->start_ticks = start_ticks;
    enter(engine, AGENT_STARTING, now_us);
    act(actions, AGENT_PERSIST, NULL);
}

void agent_start_failed(struct agent *agent, struct agent_engine *engine, const char *why, uint64_t now_us)
{
    CHECK(engine->phase == AGENT_STARTING && engine->pid == 0);
    put_off(agent, engine, why, now_us);
}

void agent_lacks_kind(struct agent *agent, struct agent_engine *engine, const char *why, uint64_t now_us)
{
    agent_start_failed(agent, engine, why, now_us);
    engine->lacks_room = true;
}

const char *agent_end_name(enum agent_end end)
{
    static const char *const names[] = {"replaced", "fenced", "signal", "exited"};
    return names[end];
}

static enum agent_end end_of(const struct agent_engine *engine, int signal_number)
{
    if (engine->phase == AGENT_STOPPING || !agent_jobs_equal(&engine->job, &engine->running)) {
        return AGENT_END_REPLACED;
    }
    if (engine->phase == AGENT_FENCING && engine->report.state != PROTO_ENGINE_FAILED) {
        return AGENT_END_FENCED;
    }
    return signal_number != 0 && engine->phase != AGENT_FENCING ? AGENT_END_SIGNAL : AGENT_END_EXITED;
}

static void note_exit(const struct agent *agent, struct agent_engine *engine, int exit_status, int signal_number)
{
    char why[320];
    if (engine->report.reason.length > 0 && engine->report.state >= PROTO_ENGINE_STOPPED) {
        return; /* it said itself why */
    }
    if (engine->phase == AGENT_FENCING && engine->report.reason.length > 0) {
        return; /* we said why when we killed it */
    }
    int length = 0;
    if (engine->running.stages > 1) {
        length = snprintf(why, sizeof(why), "stage %u on %s: ", (unsigned)engine->running.stage, agent->config.node);
    }
    char *what = why + length;
    size_t what_size = sizeof(why) - (size_t)length;
    if (engine->adopted) {
        snprintf(what, what_size, "the adopted engine (pid %d) is gone", engine->pid);
    } else if (signal_number != 0) {
        snprintf(what, what_size, "ended by signal %d", signal_number);
    } else {
        snprintf(what, what_size, "exited with status %d", exit_status);
    }
    /* A launcher's status says nothing of who was first; a signal came from outside. */
    note_reason(engine, signal_number != 0 ? PROTO_FAULT_OWN : PROTO_FAULT_UNKNOWN, why);
}

/* A server that fails after minutes of loading shows its reason for a while, before the next minutes hide it. */
static uint64_t pause_after_loading_us(const struct agent *agent, const struct agent_engine *engine, uint64_t now_us)
{
    const uint64_t lived_us = elapsed_us(now_us, engine->started_us);
    const bool is_slow = agent_job_is_foreign(&engine->running) || exceeds_start_limit(engine, lived_us);
    return is_slow && engine->ready_us == 0 && !engine->adopted ? MIN_OF(lived_us, backoff_max_us(agent, engine)) : 0;
}

void agent_exited(struct agent *agent, int pid, int exit_status, int signal_number, uint64_t now_us,
                  struct agent_actions *actions)
{
    struct agent_engine *engine = NULL;
    for (size_t i = 0; i < agent->engines_count; i++) {
        if (agent->engines[i]->pid == pid) {
            engine = agent->engines[i];
        }
    }
    if (pid == 0 || engine == NULL) {
        return;
    }
    engine->failed_starts = agent_failed_starts(engine, true);
    agent->restarts[end_of(engine, signal_number)] += engine->wanted;
    const bool was_another_life = engine->wanted && engine->running.epoch != engine->job.epoch;
    if (was_another_life) {
        engine->report = (struct proto_engine_report){0}; /* of which the coordinators know why it ended */
    } else {
        note_exit(agent, engine, exit_status, signal_number);
    }
    bool on_purpose = engine->phase == AGENT_STOPPING || was_another_life || agent_is_waking(engine);
    if (engine->wanted && end_of(engine, signal_number) != AGENT_END_REPLACED) {
        engine->exits++;
        set_text(engine->last_exit, sizeof(engine->last_exit), engine->report.reason);
    }
    engine->proven = engine->proven && engine->ready_us != 0;
    bool lived = engine->ready_us != 0 && elapsed_us(now_us, engine->ready_us) >= agent->config.settled_after_us;
    engine->failures = on_purpose || lived ? 0 : engine->failures + 1;
    engine->retry_us = now_us + (on_purpose ? 0 : lived ? agent->config.backoff_first_us : backoff_us(agent, engine));
    if (!on_purpose) {
        engine->retry_us = MAX_OF(engine->retry_us, now_us + pause_after_loading_us(agent, engine, now_us));
    }
    agent_warm_exited(agent, engine);
    engine->pid = 0;
    engine->start_ticks = 0;
    bool failed = engine->report.state == PROTO_ENGINE_FAILED || engine->heard_us == 0 || engine->spent;
    engine->report.state = failed && !on_purpose ? PROTO_ENGINE_FAILED : PROTO_ENGINE_STARTING;
    engine->report.endpoint = engine->report.link = (struct bytes){0};
    enter(engine, AGENT_WAITING, now_us);
    act(actions, AGENT_PERSIST, NULL);
    agent_tick(agent, now_us, actions);
}

struct agent_engine *agent_reporter(const struct agent *agent, const struct proto_engine_state *state)
{
    for (size_t i = 0; state->session_token.length == AGENT_TOKEN_BYTES && i < agent->engines_count; i++) {
        struct agent_engine *engine = agent->engines[i];
        if (engine->pid != 0 && engine->running.stage == state->report.stage &&
            crypto_equal(state->session_token.data, engine->token, AGENT_TOKEN_BYTES)) {
            return engine;
        }
    }
    return NULL;
}

static void note_asleep(struct agent_engine *engine, uint64_t now_us)
{
    if (engine->phase == AGENT_SUSPENDING) {
        engine->warm.sleep_us = elapsed_us(now_us, engine->phase_us);
        enter(engine, AGENT_WARM, now_us);
    }
    if (engine->phase == AGENT_WARM) { /* else it has yet to hear of its wake, and is fenced if it never does */
        engine->heard_us = now_us;
        engine->report.state = PROTO_ENGINE_DRAINING;
    }
}

/* Passed chats can't move. Their engine awaits them within a limit of its own, and its grace begins after that. */
static bool awaits_chats(const struct agent_engine *engine, const struct proto_engine_report *report)
{
    return (engine->phase == AGENT_STOPPING || engine->phase == AGENT_SUSPENDING) &&
           strcmp(engine->running.pass, "chat") == 0 && report->state == PROTO_ENGINE_DRAINING &&
           (report->running > 0 || report->stage > 0);
}

enum status agent_report(struct agent *agent, const struct proto_engine_state *state, uint64_t now_us)
{
    struct agent_engine *engine = agent_reporter(agent, state);
    if (engine != NULL && state->is_asleep) {
        note_asleep(engine, now_us);
        return STATUS_OK;
    }
    if (engine == NULL || engine->running.epoch != state->report.epoch ||
        !bytes_is(state->report.replica, engine->running.replica) ||
        (!agent_job_has_launcher(&engine->running) && state->report.pid != (uint64_t)engine->pid)) {
        return STATUS_DENIED;
    }
    if (engine->phase == AGENT_FENCING) {
        return STATUS_OK; /* last words, sent before the signal: the reason for it stands */
    }
    engine->heard_us = now_us;
    if (state->report.state == PROTO_ENGINE_READY && engine->ready_us == 0) {
        engine->warm.wake_us = agent_is_waking(engine) ? elapsed_us(now_us, engine->started_us) : engine->warm.wake_us;
        engine->ready_us = now_us;
        engine->options = engine->adopted ? engine->options : OPTIONS_CURRENT;
        engine->proven = agent_loads_alike(&engine->job, &engine->running);
    }
    if (agent->assigned && awaits_chats(engine, &state->report)) {
        engine->phase_us = now_us;
    }
    engine->report = state->report;
    set_text(engine->report_endpoint, sizeof(engine->report_endpoint), state->report.endpoint);
    set_text(engine->report_reason, sizeof(engine->report_reason), state->report.reason);
    set_text(engine->report_link, sizeof(engine->report_link), state->report.link);
    set_text(engine->report_kernels, sizeof(engine->report_kernels), state->report.kernels);
    set_text(engine->report_pull_trouble, sizeof(engine->report_pull_trouble), state->report.pull_trouble);
    set_text(engine->report_listed_name, sizeof(engine->report_listed_name), state->report.listed_name);
    engine->report.listed_name = bytes_of_text(engine->report_listed_name);
    engine->report.pull_trouble = bytes_of_text(engine->report_pull_trouble);
    engine->report.link = bytes_of_text(engine->report_link);
    engine->report.kernels = bytes_of_text(engine->report_kernels);
    agent_paths_take(&engine->paths, state->paths, state->paths_count);
    engine->report.fabric = bytes_of_text(engine->paths.summary);
    agent_take_ranks(engine, &state->report, now_us);
    engine->report.ranks = NULL; /* the frame's, not ours */
    engine->report.ranks_count = 0;
    engine->report.endpoint = bytes_of_text(engine->report_endpoint);
    engine->report.reason = bytes_of_text(engine->report_reason);
    if (engine->phase == AGENT_STARTING) {
        enter(engine, AGENT_LIVE, now_us);
    }
    return STATUS_OK;
}
