/* worker/agent/shell: shoal-worker's process: the agent core joined to the bus, to child processes and to its state
 * file. It translates, steps, performs; the core decides.
 *
 * Heartbeats go to the coordinator that is believed to lead; NOT_LEADER, a broken connection, or half a second without
 * an answer makes it look elsewhere. Engines report to the agent's own bus server, whose endpoint is kept over
 * restarts, so that living engines find a new agent by themselves. One thread. */
#ifndef SHOAL_WORKER_AGENT_SHELL_SHELL_H
#define SHOAL_WORKER_AGENT_SHELL_SHELL_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/metrics/metrics.h"
#include "fabric/fabric.h"
#include "hub/swarm/give.h"
#include "hub/swarm/take.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/http/scrape.h"
#include "net/loop.h"
#include "net/port.h"
#include "net/proc.h"
#include "net/service.h"
#include "proto/directory.h"
#include "proto/exchange/denials.h"
#include "proto/settings.h"
#include "worker/agent/agent.h"
#include "worker/agent/exam.h"
#include "worker/agent/gpu_table.h"
#include "worker/agent/hours.h"
#include "worker/agent/inventory.h"
#include "worker/agent/shell/gpus.h"
#include "worker/agent/shell/scope.h"
#include "worker/kinds/allowed.h"
#include "worker/kinds/policy.h"

enum {
    SHELL_COORDINATORS_MAX = 16,
    SHELL_TERM_LEAVE = 0,
    SHELL_TERM_STOP = 1,
    SHELL_TERM_DRAIN = 2,
    SHELL_DEVICE_CPU = 0,
    SHELL_DEVICES_MAX = 16,
    SHELL_KINDS_MAX = 8 + POLICY_BUILDS_MAX,
    SHELL_SURVEYS_MAX = 8,
    SHELL_LISTS_MAX = 64,
    SHELL_ADAPTER_FETCHES_MAX = 4,
    SHELL_ADAPTER_FAULTS_MAX = 16,
    SHELL_ADAPTER_MISFITS_MAX = 64
};

struct shell_options {
    const char *identity;
    const char *members;
    const char *state;
    const char *host;
    const char *listen;
    const char *engine;
    struct opts_list engine_paths, engine_allows, engine_dials, engine_keys; /* as policy.h reads them */
    const char *mpirun;                                                      /* NULL: we launch */
    const char *self;                                                        /* our program */
    const char *shoal; /* the program whose preflight examines the node */
    const char *preflight_cache;
    const char *kv_ports;
    const char *ports;   /* NULL: engines take any */
    const char *metrics; /* host:port; NULL: nowhere */
    const char *models;  /* the folder for models that are fetched; NULL: in the state folder */
    int64_t models_spare_mib, models_keep_s, models_rate_mib;
    int links;  /* LINKS_ENCRYPTED or LINKS_PLAIN */
    int fabric; /* FABRIC_TCP or FABRIC_UCX */
    const char *fabric_devices;
    bool no_preflight, forward_logs;
    int64_t cores;
    int64_t memory_mib;
    int64_t engine_nice;
    int64_t tier_mib;              /* of each engine's tier below its pool */
    int64_t device_first, devices; /* of this machine's that are ours; 0: all from that one on */
    int device;                    /* SHELL_DEVICE_CPU: none */
    int on_term;                   /* SHELL_TERM_LEAVE: engines go on; SHELL_TERM_STOP: they end too */
    int64_t drain_s;
    bool stop_engines;
    int log_level;
    struct opts_config config;
    struct service_origin origin;
};

/* A coordinator's channel. */
struct shell_coordinator {
    struct shell *shell;
    struct directory_one one;
    struct bus_client *client;
};

/* What the shell knows of one job besides the core. */
struct shell_engine {
    struct shell *shell;
    char name[AGENT_JOB_NAME_MAX]; /* of the job; "": free */
    struct proc proc;
    bool is_group;        /* a launcher and its ranks, or an engine with another server */
    bool is_leftover;     /* `ending`: what an earlier agent's job has left, whose devices the core takes for free */
    bool ending;          /* the launcher has ended, ranks may live on */
    unsigned empty_looks; /* how often in a row nothing of it was found */
    int exit_status, signal_number;
    int pids[AGENT_RANKS_MAX + 2]; /* of the group, as of the last look at the process table */
    size_t pids_count;
    uint64_t scanned_us;
    uint16_t port;         /* the first of those that it was dealt; 0: it takes any */
    uint16_t told_port;    /* the one in its folder, where routers dial; 0: none was written yet */
    uint64_t channel;      /* of its last report; 0: none */
    struct proc reckoning; /* running: finds out what the job's next engine will take */
    int needs_file;        /* where it writes that */
    uint64_t reckoning_since_us;
    struct bytes peers; /* engine_peers, encoded: who its siblings are; owned; empty: nobody said */
};

/* The node's preflight. */
struct shell_examination {
    struct proc proc; /* running: it is being looked at */
    char *result;     /* file; owned; NULL: there shall be none */
    uint64_t begun_us, ended_us;
    struct exam exam;
    bool tell; /* with the next heartbeat: there is news, or the leader asked */
};

/* Why the last write to the state folder, and to that of the models, has failed; STATUS_OK: it has not. */
struct shell_disk {
    struct error state, models;
    struct blocking *prober;
    uint64_t tried_us;
    bool has_failed; /* at some time: the checks have a row for it */
};

/* The devices that engines compute on. */
struct shell_devices {
    struct proc proc; /* running: it finds out which there are */
    int file;         /* where it writes that */
    uint64_t begun_us, ended_us;
    bool is_listed;    /* by this agent: `table` is more than what the last one saved */
    unsigned failures; /* listings in a row, and why the last one failed */
    char list_fault[201];
    char fault[201]; /* of the driver, by CUDA or NVML; "": it works */
    char nvlink[GPU_DOMAIN_BYTES];
    uint64_t looks, busy;   /* of NVML that were taken; the GPUs that engines have used since */
    uint64_t failed_starts; /* of all engines, at the last listing */
    struct gpu_table table;
};

/* The program of another inference server. */
struct shell_program {
    struct shell *shell;
    const struct kind *kind;
    char name[SETTING_SERVER_BYTES]; /* KIND, or KIND@BUILD */
    char path[PATH_MAX];
    uint64_t stamp; /* of the file, since another one may be another version; 0: it is not installed */
    char version[KIND_VERSION_MAX];
    struct proc proc; /* running: it is asked for that */
    uint64_t asked_us;
};

/* The memory file of a job's KV pool. */
struct shell_pool {
    char job[AGENT_JOB_NAME_MAX];
    int file; /* 0: free */
};

/* The memory files of a job's packed weights. */
struct shell_weights {
    char job[AGENT_JOB_NAME_MAX];
    int pid; /* of the engine that had them; 0: free */
    int files[AGENT_RANKS_MAX];
    size_t files_count;
};

struct shell_supply;

/* Lists of models' files, 16 bytes for each: the last ones. */
struct shell_lists {
    uint8_t ids[16 * SHELL_LISTS_MAX];
    size_t bytes;
};

/* The LoRA adapters that are assigned. Each assignment replaces this list and the next. */
struct shell_adapters {
    char *folder; /* where engines find them by their digests */
    struct shell_adapter *list;
    size_t count, fetches;
    struct buf here; /* as the heartbeat tells it */
};

/* Each of them with each replica of its base. */
struct shell_fits {
    struct shell_fit *list;
    size_t count;
    struct shell_fit_job *job; /* NULL until there is a pair, and the next two are not open */
    struct background *thread;
    struct buf unchecked; /* as the heartbeat tells it */
};

struct shell {
    struct shell_options options;
    char host[64]; /* options.host as a number */
    struct loop loop;
    struct loop_signals signals;
    struct service service;
    struct loop_timer heartbeat_timer, tick_timer;
    struct identity identity, engines_identity;
    char *engines_key; /* the latter's file */
    struct members members;
    struct inventory inventory;
    struct bus *bus;
    struct bus_server *server;
    struct directory directory; /* as the coordinators told last */
    struct shell_coordinator *coordinators[SHELL_COORDINATORS_MAX];
    size_t coordinators_count;
    size_t leader;          /* index of the one believed to lead */
    uint64_t answered_us;   /* when a coordinator last answered, or we last moved on */
    bool heard;             /* the leader has answered since we began */
    bool refused;           /* the coordinators do not know our key */
    char *guests_path;      /* whom engines let in, as the coordinators told; NULL: they did not */
    struct bytes guests;    /* engine_guests, encoded; owned; empty: this process was not told yet */
    struct denials denials; /* for its engines */
    struct shell_engine engines[AGENT_ENGINES_MAX]; /* a new job takes the slot of one without processes */
    struct shell_pool pools[AGENT_ENGINES_MAX];     /* these two go with their jobs */
    struct shell_weights weights[AGENT_ENGINES_MAX];
    char *models;                                                                 /* owned */
    struct shell_supply *supplies[AGENT_ENGINES_MAX + SHELL_ADAPTER_FETCHES_MAX]; /* until their threads end */
    struct shell_survey *surveys[SHELL_SURVEYS_MAX];                              /* likewise, and until nobody asks */
    struct shell_adapters adapters;
    struct shell_fits fits;
    struct loop_wake supplied;
    uint64_t swept_us;
    struct shell_lists models_here, models_missing; /* as the inventory tells them */
    uint64_t missing_us;                            /* when the last one was found missing */
    uint64_t models_free_bytes;
    struct buf archived;       /* as in assign */
    struct swarm *swarm;       /* gets files from other nodes */
    struct swarm_giver *giver; /* gives them ours; NULL: there are none yet, or it may not */
    uint64_t giver_tried_us;
    struct proto_partial_list partial[AGENT_ENGINES_MAX];
    char giver_link[80]; /* as the heartbeat tells it, and so is the next one */
    uint8_t giver_token[LINK_TOKEN_BYTES];
    struct agent agent;
    struct port_range ports; /* for engines */
    uint32_t ports_next;     /* where the next look begins */
    uint64_t ports_told_us;  /* when the leader last took a heartbeat; 0: never */
    struct shell_examination examination;
    struct shell_disk disk;
    struct shell_devices devices;
    struct shell_program programs[SHELL_KINDS_MAX]; /* the rows of worker/kinds, then named builds */
    char dials[SERVER_PATTERNS_BYTES_MAX + 1];      /* --engine-dial, as the inventory has it */
    char policy[ALLOWED_POLICY_BYTES];              /* --engine-allow, likewise */
    uint64_t programs_sought_us;
    uint64_t segments_stamp, segments_due_us;
    uint64_t logs_due_us;
    struct clock_probe clock;
    struct hours hours;
    struct metrics *metrics;
    struct scrape *scrape;                 /* NULL: nobody shall ask */
    struct server_metrics *server_metrics; /* NULL: likewise */
    struct gpus *gpus;                     /* NULL: likewise */
    int lock;                              /* of the state folder: two agents of one node would each run every engine */
    uint64_t drain_end_us;                 /* of the drain before this agent exits; 0: it has asked for none */
    uint64_t drain_heard_us;               /* when the leader last spoke of it, or else its begin */
    bool is_drained;
    bool stopping;
    uint64_t stopping_since_us;
};

MUST_CHECK enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error);
void shell_run(struct shell *shell);
void shell_close(struct shell *shell);

/* coordinators.c: the channels to them. */
MUST_CHECK enum status shell_dial_coordinators(struct shell *shell, struct error *error);
/* Who they are now: channels to the others end, that of who said it, too. */
void shell_take_directory(struct shell *shell, const struct proto_directory *told);
void shell_close_coordinators(struct shell *shell);

/* perform.c: the core's actions on processes and files. */
void shell_perform(struct shell *shell, struct agent_actions *actions);
struct shell_engine *shell_engine_of(struct shell *shell, const char *name, bool make);
/* Goes on with jobs whose launcher has ended, until nothing of them is left. */
void shell_end_jobs(struct shell *shell);
/* Ends the servers of engines that died while no agent ran. */
void shell_end_leftovers(struct shell *shell);
/* Notices adopted engines that are gone: nobody sends us their SIGCHLD. */
void shell_poll_adopted(struct shell *shell);

/* devices.c: which devices the engines compute on: listed by a child, and watched through gpus.h. */
const char *shell_device_name(const struct shell *shell); /* as in --device */
void shell_seek_devices(struct shell *shell);
void shell_devices_tick(struct shell *shell);
void shell_devices_end(struct shell *shell);
/* `list`: [SHELL_DEVICES_MAX], for the inventory, which becomes unfit if the driver does not work. */
void shell_devices_tell(const struct shell *shell, struct proto_device *list, struct proto_device_load *loads,
                        struct proto_inventory *inventory);

/* programs.c: which other inference servers are installed, and their versions; looked up again every few seconds. */
void shell_programs_tick(struct shell *shell);
void shell_programs_end(struct shell *shell);
/* `list`: [SHELL_KINDS_MAX], for the inventory. */
void shell_programs_tell(const struct shell *shell, struct proto_engine_kind *list, struct proto_inventory *inventory);
/* `kind` may be KIND@BUILD. NULL: it is not installed. */
const struct shell_program *shell_program_of(const struct shell *shell, const char *kind);

/* supply.c: the models' files: checked before an engine starts, and fetched where they are missing. */
void shell_open_supplies(struct shell *shell);
void shell_close_supplies(struct shell *shell); /* what is half there is gone on with by the next agent */
void shell_supply(struct shell *shell, const struct agent_engine *engine);
void shell_end_supply(struct shell *shell, const struct agent_engine *engine);
void shell_supply_tick(struct shell *shell);
void shell_supply_archive(struct shell *shell, struct bytes lists); /* as in assign */
/* What the next heartbeat says of them; the inventory points to the shell. */
/* Fills shell->partial with the lists whose first files can be seeded, now or soon, and returns how many. */
size_t shell_supply_partial(struct shell *shell);
void shell_supply_tell(const struct shell *shell, struct proto_inventory *inventory);
/* Writes down the lists of files that come with assignments. Before the core takes them. */
void shell_keep_lists(struct shell *shell, const struct proto_assign *assign);
/* Copies or fetches an adapter's files; shell_adapter_supplied is told the result. */
void shell_supply_adapter(struct shell *shell,
                          const struct proto_assigned_adapter *adapter); /* its texts end with a zero */
/* The node has those files at `opens`, verified, and seeds them from now on. */
void shell_supply_adopt(struct shell *shell, struct bytes files, const char *opens);
bool shell_supply_make_room(struct shell *shell); /* false: there are no unused files to remove */

/* surveys.c: models that this node fetches and lists for operators' commands. */
MUST_CHECK enum status shell_surveys_answer(struct shell *shell, const struct proto_survey_ask *ask, struct buf *answer,
                                            struct error *error);
void shell_surveys_tick(struct shell *shell);
void shell_surveys_end(struct shell *shell);

/* adapters.c: the LoRA adapters of the models that run here. */
void shell_open_adapters(struct shell *shell);
void shell_close_adapters(struct shell *shell);
void shell_take_adapters(struct shell *shell, const struct proto_assign *assign);
void shell_adapters_tick(struct shell *shell);
/* opens: NULL, and `error` says why not. */
void shell_adapter_supplied(struct shell *shell, const char *files, const char *opens, const struct error *error);
void shell_adapters_sweep(struct shell *shell); /* after files were removed */
bool shell_adapter_is_assigned(const struct shell *shell, const char *files);
bool shell_adapter_is_here(const struct shell *shell, const char *files);
void shell_adapter_reason(char *out, size_t out_size, const char *why); /* cut to whole characters, for heartbeats */
/* `faults`: [SHELL_ADAPTER_FAULTS_MAX], for the heartbeat. */
void shell_adapters_tell(struct shell *shell, struct proto_adapter_fault *faults, struct proto_heartbeat *heartbeat);

/* fits.c: whether those adapters fit the engines. */
void shell_take_fits(struct shell *shell, const struct proto_assign *assign);
void shell_fits_tick(struct shell *shell);
void shell_close_fits(struct shell *shell);
/* `list`: [SHELL_ADAPTER_MISFITS_MAX], for the heartbeat. */
void shell_fits_tell(struct shell *shell, struct proto_adapter_misfit *list, struct proto_heartbeat *heartbeat);

/* give.c: models' files from other nodes, and for them. */
void shell_give_tick(struct shell *shell);
/* What the next heartbeat says of it; the report points to the shell. */
void shell_give_tell(struct shell *shell, struct proto_giver_report *report);

/* reckon.c: what engines will take of the memory, and what they took. */
void shell_reckon(struct shell *shell, struct agent_engine *engine, struct agent_actions *actions);
void shell_reckon_tick(struct shell *shell);

/* ports.c: gives the slot the ports that the job's engine shall listen on. LIMIT: the range has none left. */
MUST_CHECK enum status shell_deal_ports(struct shell *shell, const struct agent_job *job, struct shell_engine *slot,
                                        struct error *error);
/* One for hub/swarm, from the range's end; 0: there is no range, or none is free. */
uint16_t shell_port_for_files(const struct shell *shell);
/* The leader has taken a heartbeat, and so routers will know where the engines listen now. */
void shell_ports_told(struct shell *shell);

/* pools.c: memory files that outlive the engines. */
/* A path by which the replica's next engine opens its file. False: there is none, the engine goes without. */
bool shell_pool_path(struct shell *shell, const char *job, char *out, size_t out_size);
void shell_pools_take_over(struct shell *shell); /* from engines that live already */
void shell_pools_sweep(struct shell *shell);     /* closes those of replicas that are not here any more */

/* Opens those memory files of a process whose names begin so; returns how many. */
size_t shell_memory_files(int pid, const char *name, int access, int *files, size_t files_max);

/* weights.c: packed weights that outlive the engines. */
void shell_weights_tick(struct shell *shell);

/* jobs.c: all processes of a job. */
char *shell_job_folder(const struct shell *shell, const char *name); /* mem_free */
size_t shell_job_pids(const char *job, int *pids, size_t pids_max);
size_t shell_job_kill(struct shell *shell, const char *name); /* how many there were */
/* Kills what is left of a group. True: nothing is. Asked every tick. */
bool shell_job_is_over(struct shell *shell, struct shell_engine *job);
void shell_job_clean(struct shell *shell, const char *name);
void shell_watch_jobs(struct shell *shell);

/* examine.c: the node's preflight, and what the leader is told of it. */
void shell_examine(struct shell *shell);
void shell_examine_tick(struct shell *shell);
void shell_examine_end(struct shell *shell);
/* Fills in what the next heartbeat says of it; `checks` is the caller's, EXAM_CHECKS_MAX long. */
void shell_examine_tell(struct shell *shell, struct proto_check *checks, struct proto_inventory *inventory);

/* engine_keys.c: the key pair of the engines. Once it is known which of them live already. */
MUST_CHECK enum status shell_open_engine_keys(struct shell *shell, struct error *error);
void shell_close_engine_keys(struct shell *shell);

/* guests.c: whom the engines let in. */
void shell_open_guests(struct shell *shell);
void shell_close_guests(struct shell *shell);
const char *shell_members_file(const struct shell *shell); /* for engines that start */
void shell_take_guests(struct shell *shell, const struct proto_assign *assign);
void shell_tell_guests(struct shell *shell, const struct shell_engine *engine); /* if it is connected */

/* logs.c: the engines' output, for operators and the journal. */
void shell_logs_answer(const struct shell_coordinator *through, const struct proto_relay_ask *ask);
void shell_logs_tick(struct shell *shell);
/* The job's processes have ended. `how` is logfmt; NULL: nobody saw it, and it may have been noted already. */
void shell_logs_end_attempt(struct shell *shell, const char *job, const char *how);

/* metrics.c: the page for --metrics. */
void shell_open_metrics(struct shell *shell);

/* server_metrics.c: the supervised servers' own series on that page. */
struct server_metrics *server_metrics_open(struct shell *shell);
void server_metrics_close(struct server_metrics *servers); /* NULL: nothing */
/* Asks the servers, and calls scrape_gathered when they have answered. False: there is none to ask. */
bool server_metrics_gather(struct server_metrics *servers);
/* Their series go to `out`, and whether each has answered to `own`. */
void server_metrics_print(const struct server_metrics *servers, struct metrics *own, struct buf *out);

/* messages.c: what comes over the bus. */
void shell_engine_received(void *context, const struct bus_peer *peer, struct bytes frame);
void shell_coordinator_received(void *context, struct bytes frame);
void shell_send_peers(struct shell *shell, const struct shell_engine *engine);
void shell_send_heartbeat(struct shell *shell);
/* What the node did, for the hours' prices: counts it, and tells the leader when it is time to. */
void shell_open_hours(struct shell *shell);
void shell_tell_hours(struct shell *shell);
/* What of the machine's memory is this node's. */
void shell_share_memory(const struct shell *shell, struct agent_config *config);
/* Keeps what the assignments say of the engines' siblings, and tells those that are connected. */
void shell_take_siblings(struct shell *shell, const struct proto_assign *assign);

/* disk.c */
void shell_persist(struct shell *shell);
bool shell_write_in_models(struct shell *shell, const char *path, struct bytes data);
bool shell_probe_models(struct shell *shell); /* whether their folder can be written */
void shell_disk_tick(struct shell *shell);
/* False: a write would block the loop, and with it the heartbeats. `error` may be NULL. */
bool shell_disk_responds(struct shell *shell, struct error *error);
void shell_disk_tell(const struct shell *shell, struct proto_check *checks, struct proto_inventory *inventory);

#endif
