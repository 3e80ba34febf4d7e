/* worker/agent: a node's agent as a pure core: assignments and process events in, starts, stops and kills out.
 *
 *   assigned ──start──▶ STARTING ──first report──▶ LIVE ──────────────────────┐
 *      ▲                   │  ▲                      │ silent, or failed       │ assigned away,
 *      │ back-off is over  │  └──────────┐           ▼                         ▼ other epoch or settings
 *   WAITING ◀──exited──────┴──exited── FENCING    (SIGKILL)                 STOPPING ──exited──▶ forgotten, or WAITING
 *                                         ▲───────────────────────────────────┘ after stop_grace
 *
 * Before a start, SUPPLYING: where the coordinators have a list of the model's files, these are checked, and what is missing
 * is fetched; that goes on over new epochs of the same model. Then RECKONING: what the engine will take of the memory is
 * found out, and whether the node has it (agent_room).
 *
 * One entry per stage of a replica, which is a *job*: one process, or a launcher with a process for each rank; `pid` is
 * the first of them, and the job is gone when all are. A stage of a chain (a replica with several stages) is started
 * once in an epoch: when it ends, it says so, and waits for the epoch in which all stages start again together.
 *
 * A job may run another inference server (`kind`): then it is one engine process, whatever its ranks, with that server and all
 * its children under it. Nothing is reckoned for it, and it may load for as long as it keeps reporting. A job with a `url`
 * only connects to a server that others run, and takes neither cores nor devices.
 *
 * A server that stays warm goes from LIVE through SUSPENDING to WARM, and a later assignment takes it back to LIVE (agent_warm).
 *
 * Processes are watched (agent_watch): a rank that is stopped, gone, or without progress for max(1 s, 8 × predicted)
 * although it could have computed, is named with what it last did, and its job fenced. The receiver fences: an entry
 * starts a new engine only after the old process was seen to be gone (reaped, or, if adopted, vanished), and only with
 * an epoch that is at least the highest this node ever ran of that replica (within one incarnation of the cluster: a
 * restored cluster counts epochs anew). AGENT_PERSIST comes first whenever what must survive an agent's death changed;
 * the shell writes agent_save's text durably before it performs what follows. Engines outlive their agent: agent_load
 * takes up the living ones by (pid, start time, epoch), and heartbeats are silent about them until they have spoken, so
 * that a restarted agent changes nothing for them.
 *
 * No clock, socket or process in here; times are the caller's monotonic microseconds. */
#ifndef SHOAL_WORKER_AGENT_AGENT_H
#define SHOAL_WORKER_AGENT_AGENT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "proto/files.h"
#include "proto/proto.h"
#include "worker/agent/agent_paths.h"
#include "worker/agent/gpu_table.h"

enum { AGENT_RANKS_MAX = 64, AGENT_JOB_NAME_MAX = 140, AGENT_WORDS_BYTES = 4128 };
enum { AGENT_ENGINES_MAX = 64, AGENT_ACTIONS_MAX = 3 * AGENT_ENGINES_MAX + 1, AGENT_TOKEN_BYTES = 32 };

enum agent_phase {
    AGENT_WAITING,
    AGENT_SUPPLYING,
    AGENT_RECKONING,
    AGENT_STARTING,
    AGENT_LIVE,
    AGENT_STOPPING,
    AGENT_FENCING,
    AGENT_SUSPENDING,
    AGENT_WARM
};

/* Why an engine that is still wanted has ended. */
enum agent_end {
    AGENT_END_REPLACED, /* in order, for another epoch or other settings */
    AGENT_END_FENCED,   /* the agent killed it: silent, hung, stopped */
    AGENT_END_SIGNAL,   /* somebody else did: a crash, the kernel for want of memory */
    AGENT_END_EXITED    /* by itself, or nobody saw how */
};
enum { AGENT_ENDS = AGENT_END_EXITED + 1 };

struct agent_words {
    char text[AGENT_WORDS_BYTES]; /* a zero follows each word */
    size_t bytes;
};

/* What a change of a job's field does to its engine. After RELOADS, its memory is estimated again, too. */
enum agent_change { JOB_KEEPS, JOB_RESTARTS, JOB_RELOADS };

/* A row of agent_job.def. The table ends with a NULL name. */
extern const struct agent_field {
    const char *name, *flag;
    enum { JOB_NUMBER, JOB_BOOL, JOB_TEXT, JOB_WORDS } type;
    enum agent_change change;
    size_t offset, size;
} agent_fields[];

/* What an engine is started with. */
struct agent_job {
    char name[AGENT_JOB_NAME_MAX]; /* of its folder, its log lines: the replica's, or replica.s1 for a chain's stage */
#define JOB_TYPE_NUMBER                  uint64_t
#define JOB_TYPE_BOOL                    bool
#define JOB_TYPE_TEXT                    char
#define JOB_TYPE_WORDS                   struct agent_words
#define JOB_FIELD(name, type, size, ...) JOB_TYPE_##type name size;
#include "worker/agent/agent_job.def"
    bool is_outgoing;                   /* of a former version of its model */
    uint8_t session[AGENT_TOKEN_BYTES]; /* the replica's in this epoch */
    bool has_session;
};

/* What a rank did last, and for how long it has done nothing else. */
struct agent_rank {
    uint64_t rank, step, layer;
    int pid;
    char operation[33];
    uint64_t expected_us;
    uint64_t progress_us;        /* when it last got on */
    uint64_t watched_us, cpu_us; /* at the last look */
    uint64_t gone_us;            /* its process was missed first; 0: it is there */
    uint64_t stalled_us;         /* since progress_us, as far as it could have computed */
};

/* One process of a job, as the shell finds it. */
struct agent_process {
    int pid;
    char state;      /* as in /proc/PID/stat; Z counts as gone */
    bool runnable;   /* a thread of it wants a core */
    uint64_t cpu_us; /* used so far */
};

/* Memory that a stage takes, as its program reckons from the model's files. All 0: not known. */
struct agent_needs {
    uint64_t shared_bytes; /* weights that all engines of the model on this machine take together */
    uint64_t pool_bytes;   /* keys and values */
    uint64_t work_bytes;   /* everything else: corrected by what the engine took (agent_measured) */
};

/* The model's files, for the next start. */
struct agent_supply {
    bool ready;
    char opens[4097];
    enum proto_files_step step; /* how it goes on: the shell's to say */
    uint64_t done, bytes;
    char from[129]; /* a node, or the model's source; "": nowhere yet */
};

/* What the agent knows of a process's sleeps. */
struct agent_warm {
    bool may_stay;   /* by the last assignment */
    bool is_sleeper; /* from SUSPENDING until it is woken or gone: it is found by its model, not by a replica's name */
    bool was_woken;
    bool is_measured;
    uint64_t look;                  /* of the GPUs' driver, which the shell awaits for that; 0: none yet */
    uint64_t gpu_bytes, host_bytes; /* that it keeps on each of its devices, and on the host */
    uint64_t sleep_us, wake_us;     /* that the last ones took */
};

struct agent_engine {
    struct agent_job job;     /* wanted */
    struct agent_job running; /* what the process was started with */
    bool wanted;              /* still assigned */
    enum agent_phase phase;
    int pid; /* 0: none */
    uint64_t start_ticks;
    uint8_t token[AGENT_TOKEN_BYTES];
    uint64_t epoch_highest;
    uint64_t heard_us, ready_us, phase_us; /* last report, first one that said ready (0: none), phase begun */
    uint64_t retry_us;                     /* WAITING: not before */
    uint64_t started_us;                   /* of the process; 0: an earlier agent started it */
    unsigned failures;                     /* in a row, for the back-off */
    unsigned failed_starts;                /* processes in a row that ended on these devices before they were ready */
    unsigned exits;                        /* processes of the job's epoch that ended without being told to */
    char last_exit[481];                   /* why the last one did */
    bool adopted;
    enum {
        OPTIONS_CURRENT,
        OPTIONS_UNKNOWN,
        OPTIONS_CHANGED
    } options;  /* of an adopted one, until a current one is ready */
    bool spent; /* a chain's stage that was started in its job's epoch already */
    struct agent_supply supply;
    struct agent_needs needs;
    bool outdated;    /* SUPPLYING, RECKONING: for a job that is another by now */
    bool proven;      /* an engine of this job's files and settings was ready here */
    bool measured;    /* `needs` has what this process took, or it was adopted */
    bool lacks_room;  /* the last start was not tried for want of memory */
    bool lacks_files; /* or of the model's files, which another node may have */
    bool awaits_room; /* likewise, but those that leave will make room: `needs` are known */
    struct agent_rank ranks[AGENT_RANKS_MAX];
    size_t ranks_count;
    /* The engine's last report, its texts kept here. */
    struct proto_engine_report report;
    char report_endpoint[129], report_reason[481], report_link[129], report_kernels[17], report_pull_trouble[241];
    char report_listed_name[256];
    struct agent_paths paths;
    struct agent_warm warm;
    char folder[AGENT_JOB_NAME_MAX]; /* its jobs' name, since a warm server can't leave its folder; "": the replica's */
};

struct agent_config {
    char node[65];
    char host[129];
    uint64_t incarnation;
    uint64_t cores;            /* dealt to the engines */
    uint64_t memory_bytes;     /* the node's; 0: nobody looks whether engines fit */
    uint64_t machine_nodes;    /* that the machine may have, by this one's part of its memory; 0 means 1 */
    uint64_t device_first;     /* likewise: this machine's devices from that one on */
    bool on_devices;           /* they compute */
    uint64_t silent_after_us;  /* a live engine without a report for so long is fenced: 5 s */
    uint64_t tick_max_us;      /* of a longer time between ticks, the rest is not held against engines; 0: all is */
    uint64_t start_grace_us;   /* from start to the first report: 30 s */
    uint64_t stop_grace_us;    /* from engine_stop to SIGKILL: 5 s */
    uint64_t settled_after_us; /* ready for so long, an engine has earned a quick restart: 3 s */
    uint64_t backoff_first_us, backoff_max_us; /* 250 ms doubling to 30 s */
    uint8_t token_seed[32];                    /* secret; session tokens are derived from it */
};

enum { AGENT_SERVERS_BYTES = 2048 };

struct agent {
    struct agent_config config;
    uint64_t ticked_us;
    uint64_t assign_incarnation, assign_index; /* highest taken */
    bool assigned; /* this process has taken an assignment: the leader need not tell it again */
    struct agent_engine *engines[AGENT_ENGINES_MAX];
    size_t engines_count;
    /* The shell keeps the following up to date. Nothing starts on devices that are not listed. */
    bool seeks_devices;
    const char *lacks_devices;             /* why there is no list; NULL: there is one */
    uint64_t devices_count;                /* of the node; 0: not known */
    const struct gpu_table *gpus;          /* likewise, for warm servers; NULL: it has none */
    uint64_t memory_free_bytes;            /* 0: not known */
    char unversioned[AGENT_SERVERS_BYTES]; /* the servers whose version is being asked, as "vllm|sglang@new" */
    uint64_t heartbeats;
    uint64_t restarts[AGENT_ENDS]; /* of engines, since this process began */
};

enum agent_action_kind {
    AGENT_PERSIST, /* write agent_save's text durably before going on */
    AGENT_SUPPLY, /* have the files of engine->job, and tell how it goes on in engine->supply; answer by agent_supplied */
    AGENT_END_SUPPLY, /* they are not wanted any more, or others are: answer soon; may come again */
    AGENT_RECKON,     /* find out what an engine of agent_next_job would take; answer by agent_reckoned, in any case */
    AGENT_START,      /* start engine->running with engine->token; answer by agent_started or agent_start_failed */
    AGENT_STOP,       /* send engine_stop, with stays_warm if it is SUSPENDING */
    AGENT_WAKE,       /* send engine_wake for engine->running */
    AGENT_KILL        /* SIGKILL pid if its start time is start_ticks */
};

struct agent_action {
    enum agent_action_kind kind;
    struct agent_engine *engine; /* NULL with PERSIST; lives until the next call */
};

struct agent_actions {
    struct agent_action list[AGENT_ACTIONS_MAX];
    size_t count;
};

void agent_init(struct agent *agent, const struct agent_config *config);
void agent_free(struct agent *agent);

/* What must survive, as JSON; and back. `alive` says whether a process with that start time runs; those are adopted. */
void agent_save(const struct agent *agent, struct buf *out);
MUST_CHECK enum status agent_load(struct agent *agent, struct bytes text, uint64_t now_us,
                                  bool (*alive)(int pid, uint64_t start_ticks), struct error *error);

/* Events. Actions are appended in the order in which they must be performed. */
/* STATUS_CONFLICT: older than what was taken; STATUS_LIMIT: more than AGENT_ENGINES_MAX; STATUS_INVALID: for another
 * node, or a replica without name or path. Nothing changes then, except that warm servers end at that limit. */
MUST_CHECK enum status agent_assign(struct agent *agent, const struct proto_assign *assign, uint64_t now_us,
                                    struct agent_actions *actions);
void agent_started(struct agent *agent, struct agent_engine *engine, int pid, uint64_t start_ticks, uint64_t now_us,
                   struct agent_actions *actions);
void agent_start_failed(struct agent *agent, struct agent_engine *engine, const char *why, uint64_t now_us);
/* The same, because this node lacks the job's program or may not dial its URL: the coordinators look for another node. */
void agent_lacks_kind(struct agent *agent, struct agent_engine *engine, const char *why, uint64_t now_us);
void agent_job_take(struct agent_job *job, const struct proto_assignment *from); /* its arguments must fit */
bool agent_job_is_foreign(const struct agent_job *job);
bool agent_job_is_attached(const struct agent_job *job);
/* Whether its first process is a launcher, with a process for each rank. */
bool agent_job_has_launcher(const struct agent_job *job);
/* False: there is no room for it, and nothing was added. */
bool agent_words_add(struct agent_words *words, struct bytes word);
/* The job that the engine would be started with at this moment, with its threads and devices. */
void agent_next_job(const struct agent *agent, const struct agent_engine *engine, struct agent_job *job);
/* Why there are no files for an engine. */
struct agent_no_files {
    const char *problem;
    uint64_t pause_us;   /* another try is not worth it before, unless the model changes */
    bool another_may_do; /* another node may have them */
};
/* The engine is SUPPLYING. opens: what an engine can open; NULL: see `why`, which is not asked otherwise. */
void agent_supplied(struct agent *agent, struct agent_engine *engine, const char *opens,
                    const struct agent_no_files *why, uint64_t now_us, struct agent_actions *actions);
/* The engine is RECKONING. needs: NULL where nobody knows; problem: why no engine could open the model, or NULL. */
void agent_reckoned(struct agent *agent, struct agent_engine *engine, const struct agent_needs *needs,
                    const char *problem, uint64_t now_us, struct agent_actions *actions);
/* What a ready engine's processes have of memory that nobody shares. */
void agent_measured(struct agent_engine *engine, uint64_t own_bytes);
void agent_exited(struct agent *agent, int pid, int exit_status, int signal_number, uint64_t now_us,
                  struct agent_actions *actions);
/* STATUS_DENIED: not an engine that this node started, or not the one it thinks of. */
MUST_CHECK enum status agent_report(struct agent *agent, const struct proto_engine_state *state, uint64_t now_us);
/* What the job's processes do, about every 50 ms. Fences the job when one of them is stopped, gone or hung. */
void agent_watch(struct agent *agent, struct agent_engine *engine, const struct agent_process *processes, size_t count,
                 uint64_t now_us, struct agent_actions *actions);
/* Whether some engine may yet restart for the agent's options, or does, and has not failed since. */
bool agent_applies_options(const struct agent *agent);
/* The option by which an adopted engine has cores or GPUs that are no longer its own; NULL: none. */
const char *agent_outdated_share(const struct agent *agent, const struct agent_engine *engine);
/* Whether an adopted engine is older than the last release. Engines tell no level, but from 0.8.0 on a ready one tells its slots. */
static inline bool agent_is_below_floor(const struct agent_engine *engine)
{
    const struct proto_engine_report *report = &engine->report;
    return engine->adopted && report->state == PROTO_ENGINE_READY && report->stage == 0 && report->slots == 0;
}
/* Of a LIVE engine with OPTIONS_UNKNOWN, or below the floor. If they differ it restarts; a stage of a chain fails, so that all stages do. */
void agent_compared(struct agent_engine *engine, bool differs, uint64_t now_us, struct agent_actions *actions);
/* The node leaves: nothing is wanted any more; go on ticking until engines_count is 0. The next agent asks anew. */
void agent_stop_all(struct agent *agent, uint64_t now_us, struct agent_actions *actions);
void agent_tick(struct agent *agent, uint64_t now_us, struct agent_actions *actions);

/* Fills the heartbeat but for the inventory; the engines array is the caller's, AGENT_ENGINES_MAX long. Its
 * assign_index is 0 (tell me again, draw no conclusions) until this process has taken an assignment and every adopted
 * engine has spoken. */
void agent_heartbeat(struct agent *agent, struct proto_engine_report *engines, struct proto_heartbeat *heartbeat);
const char *agent_end_name(enum agent_end end);
/* The engine whose token the report has; NULL: none. */
struct agent_engine *agent_reporter(const struct agent *agent, const struct proto_engine_state *state);
/* NULL: it is neither assigned nor leaving. */
struct agent_engine *agent_find(const struct agent *agent, struct bytes replica, uint64_t stage);

/* Warm servers. The list is AGENT_ENGINES_MAX long. */
void agent_warm_tell(const struct agent *agent, struct proto_warm_server *list, struct proto_heartbeat *heartbeat);
/* Of a WARM engine, once agent->gpus has a look from after its sleep. */
void agent_warm_measured(const struct agent *agent, struct agent_engine *engine, uint64_t host_bytes);
/* What measured sleepers keep on that device of the machine. */
uint64_t agent_warm_gpu_bytes(const struct agent *agent, size_t device);
/* Ends the warm server with that pid, or with 0 all, unless an assignment has taken it. */
void agent_warm_end(struct agent *agent, uint32_t pid, const char *why, uint64_t now_us, struct agent_actions *actions);

/* Between the parts of the agent. */
struct bytes agent_last_exit(const struct agent_engine *engine); /* in whole characters */
/* agent_devices.c */
uint64_t agent_deal_devices(const struct agent *agent, const struct agent_engine *engine); /* the first of them */
/* Of the machine's, those of a job that has been dealt its own: a bit for each. */
uint64_t agent_job_devices(const struct agent *agent, const struct agent_job *job);
/* engine->failed_starts, with its present process if that has failed or `has_ended`. */
unsigned agent_failed_starts(const struct agent_engine *engine, bool has_ended);
/* Of the node's, those that the engine's ranks have. */
uint64_t agent_devices_of(const struct agent *agent, const struct agent_engine *engine);
void agent_fence(struct agent_engine *engine, const char *why, uint64_t now_us, struct agent_actions *actions);
/* agent_warm.c */
/* If it fails now, that is no failure of its replica or its devices: a cold start follows at once. */
bool agent_is_waking(const struct agent_engine *engine);
bool agent_warm_may_sleep(const struct agent *agent, const struct agent_engine *engine);
/* The warm server that could become this replica; NULL: none. */
struct agent_engine *agent_warm_find(const struct agent *agent, const struct proto_assignment *assignment);
void agent_warm_name_job(const struct agent *agent, struct agent_engine *engine);
/* Ends the warm servers that have failed or expired, or whose memory is needed. */
void agent_warm_tick(struct agent *agent, uint64_t now_us, struct agent_actions *actions);
bool agent_warm_is_making_room(const struct agent *agent); /* in the host's memory, for which starts must wait */
void agent_warm_exited(struct agent *agent, struct agent_engine *engine);
/* agent_job.c */
void agent_name_job(struct agent_job *job);
bool agent_jobs_equal(const struct agent_job *a, const struct agent_job *b); /* one engine could run either */
/* agent_room.c */
enum agent_room {
    AGENT_HAS_ROOM,
    AGENT_GETS_ROOM /* once others have gone */,
    AGENT_LACKS_ROOM /* `why` has numbers */
};
enum agent_room agent_look_for_room(const struct agent *agent, const struct agent_engine *engine, char *why,
                                    size_t why_size);
/* The same for its devices; in agent_devices.c. */
enum agent_room agent_look_for_devices(const struct agent *agent, const struct agent_engine *engine, char *why,
                                       size_t why_size);
/* Another server loads on one of its GPUs, and would size its cache wrongly if this one freed its memory now. */
bool agent_neighbor_loads(const struct agent *agent, const struct agent_engine *engine);
void agent_wait_for_room(struct agent_engine *engine, uint64_t now_us);
bool agent_loads_alike(const struct agent_job *a, const struct agent_job *b);
bool agent_has_other_files(const struct agent_job *a, const struct agent_job *b);
void agent_tell_needs(const struct agent_engine *engine, struct proto_engine_report *report);
/* agent_watch.c: whether it is ready and no rank computes, as last reported; and takes the ranks of a report. */
bool agent_engine_is_idle(const struct agent_engine *engine);
void agent_take_ranks(struct agent_engine *engine, const struct proto_engine_report *report, uint64_t now_us);

#endif
