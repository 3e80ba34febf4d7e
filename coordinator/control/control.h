/* coordinator/control/control: the leader's control loop: desired − observed → commands for the log. Pure: heartbeats and the
 * applied state in, commands out; no clock, socket or thread.
 *
 * Soft state (who was heard when, what engines report, which routers asked) lives here and is never replicated; only
 * transitions become commands. The shell calls control_step about every 50 ms while leading and while none of the last
 * step's commands is outstanding, so the loop always reasons from applied state. A new leader adopts every placement
 * and gives the nodes down_after to be heard.
 *
 * A replica of several stages is one thing: it is ready when all stages are, failed when one is, and then placed anew
 * on the same nodes with a new epoch, after a back-off, so that all its stages start again together. The stages end by
 * each other's end: the reason shown is that of the one that was lost by itself, whichever reports first.
 *
 * What a replica takes of the memory is what the agents found out (control_memory). Where an agent found no room for a
 * stage, the replica goes to nodes that have it, or is pending with both numbers. What is ready stays, whatever the
 * numbers say: it has proved that it fits.
 *
 * Likewise where a node can't have the model's files, and another one may. Which other inference servers a node has is soft
 * state: a model that needs one goes only to nodes that this leader has heard to have it.
 *
 * What a draining node has goes when its substitute has been ready for a while: routers have found it then, and given it
 * prefixes that many prompts have in common (control_place).
 *
 * A rolling change goes by the log and by what routers and engines report now (control_versions), so any leader can go on
 * with it.
 *
 * Which nodes flap and which lost replicas are loading elsewhere is soft state, too: a new leader begins both counts again.
 * An item of these tables leaves with its member, model or replica at the latest. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_H

#include <stdbool.h>
#include <stdint.h>

#include "coordinator/control/latency.h"
#include "coordinator/control/scaling.h"
#include "coordinator/control/signals.h"
#include "coordinator/state/fsm.h"
#include "proto/exchange/prepaid.h"
#include "proto/exchange/quarantine.h"
#include "proto/exchange/tally.h"
#include "proto/proto.h"
#include "sched/placement/demand.h"
#include "sched/placement/health.h"
#include "sched/placement/place.h"
#include "sched/placement/power.h"
#include "worker/kinds/allowed.h"

enum { CONTROL_COMMANDS_MAX = 64, CONTROL_ENGINES_MAX = 256, CONTROL_ROUTERS_MAX = 256 };
enum { CONTROL_LOOK_US = 250000 }; /* between placements while a replica waits for something that is not in the state */

struct control_engine {
    char replica[FSM_NAME_MAX + 1];
    uint64_t stage, epoch, incarnation;
    enum proto_engine_phase state;
    char endpoint[129];
    uint64_t class_id, context_tokens, pool_tokens;
    uint64_t running, waiting, blocks_total, blocks_used;
    double tokens_per_s;
    uint64_t loading_s, loaded_ms;
    char kernels[17];
    char fabric[401];
    uint64_t pulled_tokens, warm_tokens, host_tokens, slots;
    struct proto_work_terms prices, work;
    double work_s;
    uint64_t abilities, lacks; /* enum proto_ability */
    char pull_trouble[241];
    char listed_name[256];
    char reason[481];
    enum proto_engine_fault fault;
    char link[129];
    uint64_t needs_bytes, shared_bytes;
    bool lacks_room;
    enum proto_files_step files_step; /* and how far it is */
    uint64_t files_done, files_bytes;
    char files_from[129];
    bool lacks_files;
    uint64_t devices; /* of the node, that its ranks have: a bit for each */
    uint64_t failed_starts;
    uint64_t exits;
    char last_exit[481];
    uint64_t weights_id;
    bool has_orphans, was_warm;
};

/* Lists of models' files: 16 bytes for each. */
struct control_lists {
    uint8_t ids[1024];
    size_t bytes;
};

/* An inference server that a node has. */
struct control_kind {
    char name[PLACE_KIND_BYTES], version[48];
    bool is_too_old; /* placement treats it as absent */
};

/* A row of a node's preflight. */
struct control_check {
    uint64_t level;
    char name[33], found[201], advice[201];
};

/* Why a node lacks an adapter, or why a replica there can't apply it. */
struct control_adapter_fault {
    uint8_t files[PROTO_FILES_ID_BYTES / 2];
    char reason[401];
    char replica[129]; /* "": the files are missing */
    uint64_t epoch;
};

/* What a node says of its adapters. */
struct control_adapters {
    uint8_t *lists; /* of those that it has */
    size_t lists_bytes;
    uint8_t *unchecked; /* of those that it has yet to compare with an engine */
    size_t unchecked_bytes;
    struct control_adapter_fault *faults;
    size_t faults_count;
    bool has_more_faults; /* than a heartbeat holds, perhaps */
};

/* Whether a replica of a version on trial is known to serve its model's adapters. */
struct control_fit {
    bool is_open;                     /* not yet */
    char lacks[PLACE_REASON_MAX + 1]; /* then, if its node has failed to get one that other nodes have: why; else "" */
};

/* How far a version of an adapter has got. */
struct control_reach {
    uint32_t nodes, nodes_ready;       /* that run its base and can apply it; of those, the ones that have its files */
    char reason[PLACE_REASON_MAX + 1]; /* why it won't get further by itself; "": it may */
};

/* The connection by which the shell can ask a member something, and when that was last heard. */
struct control_channel {
    uint64_t number, heard_us;
};

struct control_node {
    char name[FSM_NAME_MAX + 1];
    char host[129];
    char key[41]; /* of its engines */
    uint64_t incarnation, cores, memory_bytes, memory_free_bytes;
    uint64_t level; /* format level that its agent knows */
    char cpu[129], cpu_path[17], version[65];
    enum proto_fitness fitness;
    bool clock_known;
    double clock_offset_s;
    struct fsm_device devices[FSM_DEVICES_MAX]; /* that its engines compute on */
    size_t devices_count;
    char driver_fault[201];
    struct proto_device_load loads[FSM_DEVICES_MAX];
    size_t loads_count;
    bool seeks_devices;                          /* it does not know them yet: what was known holds */
    uint64_t models_free_bytes;                  /* room for models' files */
    struct control_lists models, models_missing; /* that it has whole; that it lately could not have */
    bool gives_files;                            /* to other nodes */
    struct control_adapters adapters;
    struct control_kind kinds[PLACE_KINDS_MAX];
    size_t kinds_count;
    char dials[SERVER_PATTERNS_BYTES_MAX + 1]; /* servers that it may attach to */
    uint64_t shm_bytes;
    char nvlink[49];
    bool seeks_nvlink;                 /* its driver has not answered */
    char policy[ALLOWED_POLICY_BYTES]; /* what models may pass to its servers */
    struct control_check *checks;      /* the last that it told */
    size_t checks_count;
    uint64_t sequence;   /* of the last heartbeat */
    uint64_t stops_in_s; /* its agent is about to exit; 0: it is not */
    uint64_t heard_us;
    uint64_t begun_us;   /* this incarnation was heard first */
    uint64_t older_us;   /* an older one spoke long after that; 0: never */
    uint64_t twin_us;    /* and then this one again: two machines have the node's key */
    char twin_host[129]; /* of that one */
    uint64_t assign_index;
    enum health_state health;
    bool was_down; /* at the last step, and no operator had taken it out */
    struct health_flaps flaps;
    enum place_fault fault; /* control_hosts.c */
    uint64_t fault_us;
    uint64_t crashed_trial; /* a hash of the last version on trial that kept crashing here */
    struct control_channel channel;
    struct control_engine *engines;
    size_t engines_count;
    struct control_warm_server *warm_servers; /* control_warm.c */
    size_t warm_servers_count;
};

/* What a router says of a version. */
struct control_version {
    char model[97], reason[301];
    uint64_t version;
    enum proto_version_use use;
};

/* What a router says of a rollout. */
struct control_rollout {
    char model[97], reason[301];
    uint64_t trial;
    bool has_golden;
    struct proto_rollout_counts counts;
    uint32_t lines[8];
    size_t lines_count;
};

struct control_router {
    char name[FSM_NAME_MAX + 1];
    char address[129];
    uint64_t requests;
    uint64_t level;                   /* format level that it obeys */
    uint64_t view_index;              /* it has the view of; 0: none of this cluster's */
    struct control_version *versions; /* as of that view */
    size_t versions_count;
    struct control_rollout *rollouts;
    size_t rollouts_count;
    uint64_t heard_us;
    struct proto_disk disk;
    char warning[321];
    uint64_t undelivered_s;
    struct control_channel channel;
    struct labels labels;
    uint64_t wake_ms;
    uint32_t *unreached; /* as in router_report */
    size_t unreached_count;
    uint64_t judged_us;                  /* when control_verdicts last compared those with the tally */
    struct tally tally;                  /* as it reported last */
    uint64_t pages_asked, pages_sent_us; /* a hash of the page indexes that it was last sent pages for, and when */
};

/* The lives of a chain of stages, or of a replica that had no room where it was placed. */
struct control_chain {
    char name[FSM_NAME_MAX + 1];
    uint64_t epoch;              /* of the life that the times below belong to */
    uint64_t ready_us, retry_us; /* ready since; failed and not started again before; 0: neither */
    unsigned failures;           /* in a row */
};

/* A substitute, or a replica of a new version, that is ready: since when this leader has seen it so. */
struct control_warming {
    char name[FSM_NAME_MAX + 1];
    uint64_t epoch, since_us;
};

/* A version on trial whose replica fails. */
struct control_trial {
    char name[FSM_NAME_MAX + 1]; /* of the model */
    uint64_t version, failing_us;
    char failure[PLACE_REASON_MAX + 1];
    uint64_t old_version, old_abilities;     /* what all replicas of that version had */
    uint64_t retried_version;                /* it has failed a gate, and got a second try: */
    char signal[33], node[FSM_NAME_MAX + 1]; /* why and where it failed */
};

/* A lost replica that was given another place, until it is loaded. */
struct control_recovery {
    char name[FSM_NAME_MAX + 1];
    uint64_t since_us;
};

/* A replica whose placement is put off. */
struct control_wait {
    char name[FSM_NAME_MAX + 1];
    enum place_wait wait;
    char lack[PLACE_REASON_MAX + 1]; /* if it waits in vain */
};

struct control {
    struct health_config health;
    struct power_config power; /* the shell sets it, and the next one */
    bool has_power_program;
    bool (*zone_offset)(const char *name, uint64_t time_s, int32_t *out); /* likewise, as in base/os/zone.h */
    uint64_t zones_minute, zones_index;                                   /* for which `zones` was filled */
    uint64_t stepped_us, placed_us; /* the last step, and the last one that asked placement */
    uint64_t time_s; /* since 1970, by cluster_time.h; 0: not confirmed yet; the shell sets it before a step */
    bool leading;
    uint64_t leading_since_us;
    bool frozen;             /* too many nodes silent at once */
    uint64_t frozen_us;      /* since when */
    uint64_t doubt_until_us; /* some of them were marked down, and placement only adds until then; else 0 */
    size_t silent;
    uint64_t idle_index;         /* the last step found nothing to do in the state of this index; 0: it did something */
    uint64_t placed_index;       /* placement had nothing to do in the state of this index, */
    uint64_t placed_time_s;      /* at this time, */
    uint64_t place_again_us;     /* and has nothing to do before this one */
    uint64_t roll_again_us;      /* while versions roll: when to look at what routers and engines report */
    uint64_t needs_index;        /* the models' numbers agree with what agents report in the state of this index */
    struct fsm_table nodes;      /* struct control_node */
    struct fsm_table routers;    /* struct control_router */
    struct fsm_table chains;     /* struct control_chain */
    struct fsm_table warming;    /* struct control_warming */
    struct fsm_table trials;     /* struct control_trial */
    struct fsm_table recoveries; /* struct control_recovery */
    struct fsm_table waits;      /* struct control_wait */
    struct fsm_table retries;    /* control_retries.c */
    struct fsm_table sightings;  /* control_reachable.c */
    struct fsm_table findings;   /* control_verdicts.c */
    struct fsm_table crashes;    /* control_hosts.c */
    struct fsm_table rests;      /* control_rest.c */
    struct fsm_table powers;     /* struct control_power */
    struct fsm_table speeds;     /* control_speeds.c */
    struct fsm_table zones;      /* control_schedule.c */
    struct demands demands;      /* control_demand.h */
    struct prepaid prepaid;
    struct quarantine quarantine;
    struct signals signals;
    struct scaling scaling;
    struct latency latency;
};

struct control_command {
    enum proto_opcode opcode;
    const char *why; /* placement's reason for a stop, for its event; NULL: none */
    union {
        struct proto_cmd_node cmd_node;
        struct proto_cmd_node_wish cmd_node_wish;
        struct proto_cmd_gpu_cordon cmd_gpu_cordon;
        struct proto_cmd_node_stop cmd_node_stop;
        struct proto_cmd_node_sleep cmd_node_sleep;
        struct proto_cmd_model_rest cmd_model_rest;
        struct proto_cmd_place cmd_place;
        struct proto_cmd_unplace cmd_unplace;
        struct proto_cmd_replica_leave cmd_replica_leave;
        struct proto_cmd_replica_retire cmd_replica_retire;
        struct proto_cmd_model_promote cmd_model_promote;
        struct proto_cmd_model_withdraw cmd_model_withdraw;
        struct proto_cmd_replica_state cmd_replica_state;
        struct proto_cmd_replica_exit cmd_replica_exit;
        struct proto_cmd_replica_verdict cmd_replica_verdict;
        struct proto_cmd_former_remove cmd_former_remove;
        struct proto_cmd_model_memory cmd_model_memory;
        struct proto_cmd_model_scale cmd_model_scale;
        struct proto_cmd_sizes cmd_sizes;
        struct proto_cmd_model_demote cmd_model_demote;
        struct proto_cmd_rollout_step cmd_rollout_step;
    } any;
    struct fsm_result result;                               /* cmd_rollout_step's */
    char reason[PLACE_REASON_MAX + 1];                      /* of a withdrawal or a verdict */
    struct proto_view_stage stages[FSM_REPLICA_STAGES_MAX]; /* cmd_place's and cmd_replica_state's */
    struct proto_device devices[FSM_DEVICES_MAX];           /* cmd_node's */
};

/* Commands of one step. Their texts are zero-terminated views into the control's, the fsm's or this struct's memory:
 * encode them before any of the three changes. */
struct control_commands {
    struct control_command list[CONTROL_COMMANDS_MAX];
    size_t count;
    void *scratch;
    char demotion[301]; /* cmd_model_demote's reason */
};

void control_init(struct control *control, const struct health_config *health);
void control_free(struct control *control);
/* Leadership came or went. What was heard as an earlier leader is forgotten. */
void control_lead(struct control *control, bool leading, uint64_t now_us);
/* The leader itself stood still for so long: what others sent meanwhile waits in its sockets, and nobody was silent. */
void control_slept(struct control *control, uint64_t slept_us);
/* A heartbeat of the node whose bus key (Z85) is `key`: that of its engines, too, unless it says another one. Older ones than what was heard lately (a repetition, or an
 * agent that another one has replaced) are dropped. */
void control_heartbeat(struct control *control, const struct proto_heartbeat *heartbeat, const char *key,
                       uint64_t now_us);
/* STATUS_LIMIT: more routers than CONTROL_ROUTERS_MAX; the report is dropped. */
MUST_CHECK enum status control_router_report(struct control *control, const struct proto_router_report *report,
                                             uint64_t view_index, uint64_t now_us);
/* It is no member any more: what was heard of it is forgotten. */
void control_forget_node(struct control *control, const char *node);
void control_forget_router(struct control *control, const char *router);
void control_step(struct control *control, const struct fsm *fsm, uint64_t now_us, struct control_commands *commands);
void control_commands_free(struct control_commands *commands);

/* Whether it has heard all nodes, and would change nothing: what is pending stays so until something happens. */
bool control_is_settled(const struct control *control, const struct fsm *fsm);
/* Whether other nodes have room for all that the node has. LIMIT: the error says for what they have none. */
MUST_CHECK enum status control_check_drain(const struct control *control, const struct fsm *fsm, const char *node,
                                           struct error *error);
/* Whether there would be room for what any one node runs of the models that keep room; see place_bears_loss. */
bool control_bears_loss(const struct control *control, const struct fsm *fsm, char why[PLACE_REASON_MAX + 1]);
/* Whether others serve all models that the node does. LIMIT: the error names those that nobody else serves. */
MUST_CHECK enum status control_check_rest(const struct control *control, const struct fsm *fsm, const char *node,
                                          struct error *error);
/* Whether the node may be forgotten: it has been silent. BUSY: it is there; UNREACHABLE: this leader can't know yet. */
MUST_CHECK enum status control_check_remove(const struct control *control, const char *node, bool is_dead,
                                            uint64_t now_us, struct error *error);
/* What the node's agent is told of the drain that it has asked for. */
enum proto_stop_state control_stop_state(const struct control *control, const struct fsm *fsm, const char *node);
/* Whether it has been examined and this leader was not told yet what was found. */
bool control_wants_checks(const struct control *control, const char *node);

const struct control_node *control_node(const struct control *control, const char *name);
/* Another machine that reports under the node's name and with its key, as one does that was copied; NULL: there is none. */
const char *control_twin(const struct control *control, const char *node, uint64_t now_us);
/* For how much longer the node is held out; 0: it is not. */
uint64_t control_held_us(const struct control *control, const char *node, uint64_t now_us);
/* Whether it is lost, and would serve again at once if its nodes came back. */
bool control_may_return(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                        uint64_t now_us);
enum place_wait control_wait_of(const struct control *control, const char *replica);
const char *control_lack_of(const struct control *control, const char *replica); /* "" unless it waits in vain */
/* The report of that stage in the replica's epoch from the node that runs it; NULL when there is none. */
const struct control_engine *control_engine(const struct control *control, const struct fsm_replica *replica,
                                            size_t stage);

/* What placement may do while many nodes are silent, and for a while after routers have confirmed their loss. */
enum control_pause { PAUSE_NONE, PAUSE_STOPS, PAUSE_ALL };
enum control_pause control_pause(const struct control *control);

/* Between the parts of the control loop. */
struct control_command *control_add_command(struct control_commands *commands, enum proto_opcode opcode);
/* Whether what was concluded from the state of that index still holds. Usage adds entries all the time, so a large cluster looks
 * again only every few seconds, unless the view has changed. */
bool control_has_seen(const struct control *control, const struct fsm *fsm, uint64_t index);
bool control_nodes_are_there(const struct fsm *fsm, const struct fsm_replica *replica);
/* This leader has heard every node that should be there, and knows what it has. */
bool control_knows_nodes(const struct control *control, const struct fsm *fsm);
/* Whether the replica has been ready for long enough that routers have found it. Asks for placement again when it will be. */
bool control_is_warm(struct control *control, const struct fsm_replica *replica, uint64_t now_us);
/* Replicas that an agent has no room for. */
struct control_restless {
    bool *moves; /* [replicas of the state]: placement finds it other nodes in this step */
    bool any_moves, any_waits;
};
/* control_hosts.c */
void control_step_hosts(struct control *control, const struct fsm *fsm);
void control_blame_host(struct control *control, const char *name, enum place_fault fault);
void control_clear_host(struct control *control, const char *name, enum place_fault fault); /* if it has that fault */
bool control_keeps_crashing(const struct control *control, const struct fsm_replica *replica);
/* control_exits.c */
void control_step_exits(const struct control *control, const struct fsm *fsm, struct control_commands *commands);
/* control_stops.c */
void control_step_stops(const struct control *control, const struct fsm *fsm, struct control_commands *commands);
/* control_chains.c */
void control_step_chains(struct control *control, const struct fsm *fsm, uint64_t now_us,
                         struct control_commands *commands, struct control_restless *restless);
/* control_question.c */
/* Whether a node that may have the files of a replica's model better than those of the replica runs no such replica yet. */
bool control_files_are_elsewhere(const struct control *control, const struct fsm *fsm,
                                 const struct fsm_replica *replica);
/* control_place.c. The list must have room. */
void control_add_placement(const struct fsm *fsm, const struct place_action *action, struct control_commands *commands);
void control_step_placement(struct control *control, const struct fsm *fsm, uint64_t now_us,
                            struct control_restless *restless, struct control_commands *commands);
/* control_pace.c: what placement puts off. Before it is asked: */
void control_pace_ask(struct control *control, const struct fsm *fsm, uint64_t now_us, struct place_input *input);
/* With its answer: keeps who waits, and when that may be over. */
void control_pace_note(struct control *control, const struct fsm *fsm, uint64_t now_us, const struct place_input *input,
                       const struct place_action *actions, size_t actions_count);
/* control_versions.c */
void control_take_versions(struct control_router *router, const struct proto_router_report *report);
/* Adds what a rolling change goes by to placement's former versions, [fsm->formers.count], and replicas. True: a replica is
 * about to serve. */
bool control_versions_ask(struct control *control, const struct fsm *fsm, uint64_t now_us, struct place_model *formers,
                          struct place_replica *replicas);
/* Whether every router has the model's current version, and its tokenizer. */
bool control_routers_know(const struct control *control, const struct proto_view_model *model, uint64_t now_us);
/* Whether a router that is there lacks the view of that index. */
bool control_is_news_to_a_router(const struct control *control, uint64_t index, uint64_t now_us);
/* Forgets adapters' former versions once no stream can fail over with them. */
void control_step_formers(const struct control *control, const struct fsm *fsm, uint64_t now_us,
                          struct control_commands *commands);
/* control_rollouts.c */
void control_take_rollouts(struct control_router *router, const struct proto_router_report *report);
void control_step_rollouts(struct control *control, const struct fsm *fsm, uint64_t now_us,
                           struct control_commands *commands);
/* Gives the versions that rollouts compare their numbers of replicas. `models`: the state's, then its former versions. */
void control_size_rollouts(const struct fsm *fsm, struct place_model *models);
/* The state's rollouts, with how far their steps are. */
void control_tell_rollouts(const struct control *control, const struct fsm *fsm, uint64_t now_us, struct arena *arena,
                           struct proto_status *status);
/* control_adapters.c */
void control_take_adapters(struct control_adapters *adapters, const struct proto_heartbeat *heartbeat);
void control_adapters_free(struct control_adapters *adapters);
struct control_reach control_adapter_reach(const struct control *control, const struct fsm *fsm,
                                           const struct fsm_model *adapter);
struct control_fit control_adapters_fit(const struct control *control, const struct fsm *fsm,
                                        const struct fsm_replica *replica);
void control_step_adapters(const struct control *control, const struct fsm *fsm, struct control_commands *commands);
void control_tell_adapters(const struct control *control, const struct fsm *fsm, uint64_t now_us, struct arena *arena,
                           struct proto_status *status);
/* control_quality.c */
void control_step_quality(struct control *control, const struct fsm *fsm, uint64_t now_us,
                          struct control_commands *commands);
void control_tell_demotions(const struct fsm *fsm, struct arena *arena, struct proto_status *status);
/* control_devices.c */
void control_take_devices(struct control_node *node, const struct proto_inventory *inventory);
/* As the log shall have them of a node that was heard, in a list of the node's own. */
void control_tell_devices(const struct fsm_node *known, const struct control_node *heard,
                          struct proto_device list[FSM_DEVICES_MAX], struct proto_view_node *to);
bool control_devices_differ(const struct fsm_node *known, const struct control_node *heard);
/* Appends "GPU 2" or "GPUs 0, 1". */
void control_name_devices(uint64_t devices, struct buf *out);
/* What is wrong with the node's driver, or which GPUs are not fully available and why; empty: nothing. `heard` may be NULL. */
struct bytes control_gpu_trouble(const struct fsm_node *node, const struct control_node *heard, struct arena *arena);
/* control_retries.c */
void control_step_retries(struct control *control, const struct fsm *fsm, struct control_commands *commands);
struct place_retry control_retry_of(const struct control *control, const struct fsm *fsm,
                                    const struct fsm_replica *replica);
/* control_memory.c. True: it proposed other numbers, by which placement will decide differently. */
bool control_step_memory(struct control *control, const struct fsm *fsm, struct control_commands *commands);

#endif
