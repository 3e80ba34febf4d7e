/* sched/placement/place: which node runs which replica: desired − observed, as a pure function.
 *
 * Each call grades the replicas, lists what the models need, and matches replicas to needs. It searches once for each open need, by
 * rank, and stops what no need holds. It remembers nothing, so any leader goes on where the last one stopped, and all decide alike.
 *
 * A replica is a chain of stages, each a job of `ranks` ranks inside one node. It is placed whole or not at all, runs one version
 * for life, and is never moved just to balance the nodes. Replicas are named model/1, model/2 …
 *
 * docs/internals/placement.md has the design and its five invariants, which tests/cluster/check tries on every short history.
 */
#ifndef SHOAL_SCHED_PLACEMENT_PLACE_H
#define SHOAL_SCHED_PLACEMENT_PLACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/input/server_url.h"
#include "sched/labels.h"
#include "sched/sickness.h"

/* An agent runs at most PLACE_NODE_REPLICAS_MAX engines, stages of chains being one each (worker/agent's
 * AGENT_ENGINES_MAX). */
enum {
    PLACE_NAME_MAX = 128,
    PLACE_REASON_MAX = 480,
    PLACE_NODE_REPLICAS_MAX = 64,
    PLACE_STAGES_MAX = 16,
    PLACE_DEVICES_MAX = 16,
    PLACE_KINDS_MAX = 16, /* with named builds, as KIND@BUILD */
    PLACE_RULES_MAX = 64,
    PLACE_KIND_BYTES = 42,
    PLACE_SHM_SPARE_GIB = 4 /* of /dev/shm, for the buffers between a server's processes */
};

#define PLACE_NVLINK "nvlink"

/* "900 MiB" or "11.8 GiB". Round needs up and room down, so that the two never look equal. */
const char *place_memory_text(uint64_t bytes, bool rounds_up, char out[24]);

/* The share of a node's memory that replicas may take; the rest is the system's, the agent's and the page cache's. Agents
 * and coordinators go by the same. */
static inline uint64_t place_share(uint64_t memory_bytes)
{
    return memory_bytes / 10 * 9;
}

enum place_sleep { PLACE_AWAKE, PLACE_WAKING, PLACE_ASLEEP, PLACE_STUCK /* it did not wake last time */ };

/* Of a node's devices, a bit for each. */
struct place_marks {
    uint64_t out;                      /* unhealthy or cordoned */
    uint64_t held;                     /* out, except for a model that would have no working replica */
    uint64_t crowded;                  /* other processes hold some of its memory: it is taken last */
    uint64_t occupied;                 /* they hold most of it: it is only for models whose size is known */
    uint64_t warm;                     /* a warm server sleeps there, which a start might end */
    uint32_t kinds[PLACE_DEVICES_MAX]; /* not bits: equal for devices of one kind */
    bool are_foreign;                  /* they are of a maker that only other servers support */
};

/* Marks device `index`, and returns its device_bytes. */
uint64_t place_mark_device(struct place_marks *marks, size_t index, struct bytes kind, uint64_t memory_bytes,
                           uint64_t foreign_bytes, bool is_out, bool is_held);

/* Evidence against a node, the weakest first. */
enum place_fault {
    PLACE_SOUND,
    PLACE_FAILS_STARTS,
    PLACE_WAS_UNREACHABLE,
    PLACE_SICK,
    PLACE_CRASHES,
    PLACE_UNREACHABLE
};

struct place_node {
    const char *name;
    bool usable; /* up, and neither cordoned nor draining: may get replicas */
    bool down;   /* its replicas are lost */
    bool held;   /* out, for a while */
    bool drains; /* what it has goes, and, where it accepts_loss, without a substitute, too */
    bool accepts_loss;
    bool deadline_is_soft;
    bool is_over;                 /* the drain's deadline has passed */
    uint64_t memory_bytes;        /* that replicas may take in all */
    uint64_t shm_bytes;           /* of /dev/shm; 0: not known */
    const char *nvlink;           /* the domain that its GPUs share with other nodes; "": none; NULL: not known */
    uint32_t cores;               /* that engines may use */
    const struct labels *labels;  /* NULL: none */
    uint32_t copies;              /* replicas of one model that it may run; 0: one, or as many as its devices hold */
    const uint64_t *device_bytes; /* memory of each of its devices that replicas may take; 0: nothing runs there */
    uint32_t devices_count;       /* PLACE_DEVICES_MAX at most; 0: it has none, or they are not known */
    const char *kinds[PLACE_KINDS_MAX]; /* of other inference servers that it has; NULL after the last */
    const char *dials;                  /* patterns of the servers that it may attach to; NULL: none */
    bool is_unheard;                    /* asleep since before this leader: it may have any kind, and dial anything */
    struct place_marks marks;
    enum place_fault fault; /* it is chosen last */
    uint32_t policy;        /* its position in a model's `refusals` */
    bool has_auto_power;
    enum place_sleep sleep; /* one that sleeps is not `down` */
    uint64_t boot_us;       /* until it would be awake */
    uint64_t price_hour;
};

/* A model's files on a node. One that seems to lack the room is still taken where there is no other: they may lie there
 * already. The best first. */
enum place_files {
    PLACE_FILES_THERE,
    PLACE_FILES_COME, /* there is room for them */
    PLACE_FILES_LACK_ROOM,
    PLACE_FILES_MISSING /* the node could not have them when it tried */
};

/* What decides who gets room first, and who gives way (sched/placement/rest). All zero: a model of fixed size. */
struct place_standing {
    bool has_range;
    uint32_t replicas_min; /* of that range */
    uint32_t needed;       /* by its present load; it keeps any others for a past peak. 0: all */
    uint32_t priority;
    bool rests; /* it finishes its last requests, and gets no more replicas */
    bool
        is_background; /* no client needs it: it takes only free or unused room, and gives way to all that have clients */
    bool is_unused;    /* for long enough to give way to such a model */
    uint64_t unused_us; /* since its last request */
    uint64_t woken;     /* lower: it has waited for longer */
    uint64_t stays_us;  /* until it has to give way to a model of its own priority */
    uint64_t turn_us;   /* what that would be from the moment that it is placed */
    uint64_t start_us;  /* from then until it serves */
    uint64_t switch_us; /* likewise where it is warm; 0: it is not kept warm */
    uint64_t busy_us;   /* until it is expected to be without requests; 0: it is */
    uint64_t visit_us;  /* what that would be from the moment that it serves */
    /* The replica that was placed last has a turn of its own if a rule needs it, or if it is a substitute. */
    uint64_t newest_epoch, newest_stays_us;
    bool has_unconfined; /* it is awake, or waking for a client that any node could serve */
};

/* The labels that a model's confined tenants must stay within, the one asked for last first. A set of rules has a bit for each. */
struct place_rules {
    const char *labels[PLACE_RULES_MAX];
    uint32_t count;
    uint64_t active; /* those with clients now: other models give way only to these, or to a model's first replica */
    uint64_t recent; /* those with clients or batches now */
};

/* How a model, in all its versions, stands towards its rules. */
struct place_reach {
    uint64_t possible; /* a node in service could run it inside, if it had the room */
    uint64_t placed;   /* a replica is inside, and nothing tells it to go */
    uint64_t served;
    uint32_t replicas; /* that it takes to have one inside each that is possible or placed */
};

struct place_model {
    const char *name;
    uint32_t replicas;       /* wanted */
    uint64_t memory_bytes;   /* of one replica, all stages together */
    uint64_t host_bytes;     /* the part of a stage's that is never on a device */
    uint32_t ranks;          /* of each stage; 0 means 1 */
    uint32_t stages;         /* 0 means 1 */
    const struct labels *on; /* that its nodes must have; NULL: none */
    const char *spread;      /* key of a label: replicas differ in it as far as they can; NULL or "": none */
    const char *together;    /* likewise: all nodes of a replica have one value of it. Agents supply PLACE_NVLINK */
    uint64_t shm_bytes;      /* of host_bytes, those in /dev/shm */
    const uint8_t *files;    /* enum place_files for each of the nodes; NULL: they are everywhere, or nobody knows */
    const uint64_t *warm;    /* for each of the nodes, its warm servers' devices, or 1 without any; NULL: it has none */
    bool keeps_room;         /* for the loss of any one node */
    const char *kind;        /* of engine that its nodes must have; NULL or "": shoal's own, which all have */
    const char *build;       /* of that kind; NULL or "": the default one */
    const struct bytes *urls; /* of servers that others run: as many as `replicas`, or none */
    uint32_t urls_count;
    uint64_t gpu_bytes;          /* that each rank takes of a shared device; 0: it has a whole one */
    uint64_t rank_weights_bytes; /* an estimate for each device, where the model declares no memory; 0: none */
    const char *const
        *refusals; /* of its flags, by the nodes' policies: what follows "node NAME ", or NULL; NULL: none */
    const struct place_rules *rules; /* the same for all its versions; NULL: none */
    struct bytes roll_share;         /* of its replicas, that make room for this version at once; empty: a tenth */
    struct place_standing standing;
    uint64_t version, weights; /* streams can move between versions with equal weights */
    bool on_trial;             /* it gets one replica, and is promoted or withdrawn by what becomes of that */
    bool is_compared;   /* a rollout's new or old version: it wants `replicas`, and neither takes the other's place */
    bool lacks_clients; /* a rollout's new version, while no canary runs */
    bool is_waking;     /* in a change from zero replicas, the version that starts first: it gets room as in any wake */
    bool is_former;     /* another entry of this name, before it, is the current version; `replicas` means nothing */
    bool
        is_unused; /* of a former one: those of its replicas that serve are retired, and no router has requests for it */
};

/* Devices on which a replica has failed to start. */
struct place_suspect {
    char node[PLACE_NAME_MAX + 1];
    uint64_t devices;
};

/* Whether a replica may be moved to other devices. All zero: it may have streams, so it may not. */
struct place_retry {
    bool is_starting;
    bool has_failed, is_due; /* where it is now; often enough to move */
    const struct place_suspect *suspects;
    size_t suspects_count;
};

struct place_replica {
    const char *name;
    const char *model;
    const char *nodes[PLACE_STAGES_MAX]; /* of its stages */
    uint64_t devices[PLACE_STAGES_MAX];  /* of those nodes, a bit for each; 0: none, or the agent dealt them */
    uint32_t nodes_count;                /* 0: pending */
    const char *reason;                  /* why it is pending */
    const char *instead_of;              /* the one whose substitute it is; NULL or "": none's */
    const char *url;                     /* of the server that it is attached to; NULL or "": none */
    bool moves;                          /* a node found no room for it: it has to go, where another node has */
    bool serves;                         /* ready, and warm where others wait for it */
    bool may_have_streams;               /* also if it does not count as serving: routers use any that is ready */
    bool is_lost;                        /* with a node */
    bool may_return;                     /* it is lost, but its engines may still be loaded */
    bool restarts;                       /* it goes; before its substitute serves only if there is no room for both */
    bool is_starting;
    bool is_out;         /* it has failed, or rests with a node */
    bool leaving, ended; /* its engine was told to end; it has */
    struct place_retry retry;
    enum sickness_grade health;
    bool is_relied_on; /* by a router that can't reach its substitute, or as a witness in a dispute */
    uint64_t epoch;
    uint64_t version;         /* of its model */
    bool is_retired, is_idle; /* of a former version: it gets no new requests; it has no streams */
    const char *failure;      /* of a version on trial: why it will not serve; NULL: it may yet */
};

enum place_kind {
    PLACE_PUT,     /* run replica on nodes */
    PLACE_PEND,    /* replica has no node; reason says why (only when that is news) */
    PLACE_LEAVE,   /* end the replica's engine in order: its streams move */
    PLACE_REMOVE,  /* forget it: nothing is served there, or nothing shall be any more */
    PLACE_YIELD,   /* the model gives a replica's room to the model in `reason`; a LEAVE or REMOVE follows */
    PLACE_REST,    /* likewise its last one's: it has to go to rest */
    PLACE_WAKE,    /* power nodes[0] on, for the replica */
    PLACE_RETIRE,  /* it gets no new requests */
    PLACE_PROMOTE, /* the model's version has passed its trial */
    PLACE_WITHDRAW /* it has failed that; reason says how */
};

struct place_action {
    enum place_kind kind;
    char replica[PLACE_NAME_MAX + 1];
    char model[PLACE_NAME_MAX + 1];
    uint64_t version;
    char nodes[PLACE_STAGES_MAX][PLACE_NAME_MAX + 1];
    uint64_t devices[PLACE_STAGES_MAX];
    uint32_t nodes_count;
    char reason[PLACE_REASON_MAX + 1];
    char instead_of[PLACE_NAME_MAX + 1]; /* a new replica's; "": nobody's */
    char url[SERVER_URL_BYTES_MAX + 1];  /* likewise */
    uint64_t expected_epoch;             /* what the replica has now; 0: unknown so far */
};

/* What a replica waits for that has no place, or needs a substitute. */
enum place_wait {
    PLACE_WAITS_NOT,
    PLACE_WAITS_IN_VAIN,  /* no other node has room. What the others wait for will come by itself: */
    PLACE_WAITS_FOR_NODE, /* that is held out */
    PLACE_WAITS_FOR_TURN,
    PLACE_WAITS_FOR_REGION, /* an old one that has a place: for a new one inside its residency rule */
    PLACE_WAITS_FOR_ROOM    /* that is kept for it: a node boots, or others give way */
};

/* What becomes of the first replica of a model that has none on a node. Zero: it is placed, or not wanted. */
struct place_outlook {
    uint64_t wait_us;      /* until a node has booted, or others have given way */
    bool lacks_room;       /* neither would help */
    bool is_warm;          /* where it will go */
    bool waits_for_others; /* to finish their requests, for which wait_us has only a guess */
};

struct place_input {
    const struct place_node *nodes;
    size_t nodes_count;
    const struct place_model *models;
    size_t models_count;
    const struct place_replica *replicas;
    size_t replicas_count;
    /* What the state has room for in all; 0: any number. What would exceed it waits without a word until there is. */
    size_t replicas_max, stages_max;
    size_t recoveries, recoveries_max; /* lost replicas that are loading elsewhere, and that may; 0: any number */
    uint64_t wake_us;                  /* that routers hold a request for a waking model; 0: none has told */
    bool knows_nodes;                  /* all have been heard: what fits on none of them now will not fit in a moment */
    bool only_adds;                    /* many nodes are silent: no replica is stopped to make room */
    enum place_wait *waits;            /* out, for each of the replicas; zeroed by the caller. NULL: nobody asks */
    char (*lacks)[PLACE_REASON_MAX + 1]; /* with them: why one waits in vain */
    struct place_outlook *outlooks;      /* likewise for each of the models */
    uint64_t *covered;                   /* likewise: the rules that keep a replica, or get one */
};

/* Writes at most actions_max actions and returns how many; calling again with the changed state goes on. The state has
 * converged when it returns 0. */
size_t place_step(const struct place_input *input, struct place_action *actions, size_t actions_max);
/* Whether what models that keep room run on any one node would find a place on the others. `why` names nodes of which that is
 * not so, and what they run; else it is "". */
bool place_bears_loss(const struct place_input *input, char why[PLACE_REASON_MAX + 1]);

/* Returns the rule's bit; 0: there are too many. The label is borrowed. */
uint64_t place_rules_add(struct place_rules *rules, const char *label, bool is_active);
/* Fills in reaches[i] for each current version that has rules. */
void place_survey(const struct place_input *input, struct place_reach *reaches);
/* Gives a model that is awake the replicas that its rules take, within its range (0: it has none). */
void place_grow(struct place_model *model, const struct place_reach *reach, uint64_t replicas_max);

#endif
