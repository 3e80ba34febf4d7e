/* sched/placement/place: which node runs which replica: desired − observed, as a pure function.
 *
 * A replica is a chain of stages, each a job of `ranks` ranks inside one node. Bin-packing by memory: each stage goes
 * to a usable node that has room for it and may run another replica of that model; preferred is one that has no stage of
 * this replica yet, then, where the model is spread by a label, one whose value of it the fewest of the model's replicas share, then
 * one that runs fewer replicas of it, then one with a core for each rank, then one that has the model's files, or at least room on its disk
 * for them, then the largest free share; ties go by name, so that every coordinator decides alike. A fleet with fewer nodes than stages puts several stages on one. A chain is placed whole
 * or not at all, holds while all its nodes do, and is placed anew as a whole. Placements that still hold are not
 * rebalanced; a replica of one stage whose node is down stays that node's until another can take it. One that
 * `may_return` stays even then and gets a substitute: whichever serves first is kept. What does not fit is
 * pending, with the reason. Replicas are named model/1, model/2 … and placed in that order.
 *
 * A node with devices gives each rank one of its own, with enough memory, and may run as many replicas of a model as it has
 * devices for. One without runs one, unless it is told to run more; each then has a core for each of its ranks.
 *
 * Models with `gpu_bytes` share devices. A replica on a device that is *out* goes, never without a substitute; one that is still
 * starting, there or where its starts keep failing, moves at once if other devices are free (place_devices.c).
 *
 * A replica that shows a *fault* of its node gets a substitute if a node with a lesser fault, or none, has free room. It goes
 * when that serves. For a model's or an active rule's last one that is unreachable, others also give way.
 *
 * A model that another inference server runs goes only to nodes that have that kind and allow its flags. What is placed stays
 * if that changes.
 *
 * A model with `urls` has one replica for each, on a node that may dial it, and takes no devices. A replica keeps its URL for
 * life; if the model no longer has that one, the replica goes.
 *
 * Where a model `keeps_room`, others must not take what its replicas on any one node would need if that node were lost: a new
 * replica, of whichever model, that would do so is pending. The room is there for replicas that lost their place or have to go,
 * and the model's first one is placed in any case.
 *
 * Two things are put off, unless the model would be left without a working replica. A node that is *held out* keeps what it has
 * and gets nothing new. And lost replicas load elsewhere only so many at a time, except into room that was kept for them: each
 * load takes disks and the network from those that still serve.
 *
 * What a draining node has *goes*: it counts no more for what the model wants, so a substitute is placed elsewhere. When
 * that serves, the old replica *leaves*: its engine ends in order. Whatever takes its room waits for that at the agent.
 * Where no node has room for the substitute, the old one stays, unless the node accepts the loss; at the drain's deadline
 * whatever is left goes at once. Past a soft deadline, one that serves waits on while its substitute loads; it goes only if the loss is
 * accepted, or there is no room for both and it is not the model's last. A replica on a node without the labels that its model asks for goes likewise, but never without a
 * substitute; spreading moves nothing. Where a model has more replicas than it wants, those leave that matter least: what does not run or is out, then
 * what does not serve, then substitutes of those that stay after all, then the last ones by number.
 *
 * Room is granted in this order: the replicas within their models' minimums, then the first replica of each model that may
 * rest, then all others; each group by priority, then by last use. Where one finds no room, replicas that come later in that
 * order *give way* (place_yield.c).
 *
 * Nodes with automatic power are filled instead of evened out, so that they can be switched off: they get a replica only if no
 * other node can, those in use first, then the cheapest, and surplus leaves the dearest first. A sleeping node is woken for a
 * replica that fits on no other, before any gives way; the replica is pending until then, and its room is kept.
 *
 * Before all these preferences, a model keeps a replica inside each residency *rule* that has demand (place_rules.c). A new
 * replica goes into a rule that has none, if there is room; first into one that has just had one. The only one inside is the
 * last surplus, ranks like its model's first, and leaves a draining node only for another inside, unless the loss is accepted.
 * If a rule still has none, a replica that no rule needs is moved there; into an active rule, also one that no active rule needs.
 * A waking model whose turn inside is far off starts in free room outside for its other clients, and is moved when the turn comes.
 *
 * Each version of a model is placed like a model of its own, with names from the same series. How many replicas each wants,
 * and when old ones go, is the rolling change of place_roll.c.
 */
#ifndef SHOAL_SCHED_PLACEMENT_PLACE_H
#define SHOAL_SCHED_PLACEMENT_PLACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/input/server_url.h"
#include "sched/labels.h"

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
    PLACE_KIND_BYTES = 42
};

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
    uint64_t out;      /* unhealthy or cordoned */
    uint64_t held;     /* out, except for a model that would have no working replica */
    uint64_t crowded;  /* other processes hold some of its memory: it is taken last */
    uint64_t occupied; /* they hold most of it: it is only for models whose size is known */
};

/* Marks device `index`, and returns its device_bytes. */
uint64_t place_mark_device(struct place_marks *marks, size_t index, uint64_t memory_bytes, uint64_t foreign_bytes,
                           bool is_out, bool is_held);

/* Evidence against a node, the weakest first. */
enum place_fault { PLACE_SOUND, PLACE_FAILS_STARTS, PLACE_WAS_UNREACHABLE, PLACE_CRASHES, PLACE_UNREACHABLE };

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
    /* The replica that was placed last has a turn of its own if a rule needs it. */
    uint64_t newest_epoch, newest_stays_us;
    bool has_unconfined; /* it is waking for a client that any node could serve */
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
    uint32_t replicas;        /* wanted */
    uint64_t memory_bytes;    /* of one replica, all stages together */
    uint64_t host_bytes;      /* the part of a stage's that is never on a device */
    uint32_t ranks;           /* of each stage; 0 means 1 */
    uint32_t stages;          /* 0 means 1 */
    const struct labels *on;  /* that its nodes must have; NULL: none */
    const char *spread;       /* key of a label: replicas differ in it as far as they can; NULL or "": none */
    const uint8_t *files;     /* enum place_files for each of the nodes; NULL: they are everywhere, or nobody knows */
    bool keeps_room;          /* for the loss of any one node */
    const char *kind;         /* of engine that its nodes must have; NULL or "": shoal's own, which all have */
    const char *build;        /* of that kind; NULL or "": the default one */
    const struct bytes *urls; /* of servers that others run: as many as `replicas`, or none */
    uint32_t urls_count;
    uint64_t gpu_bytes; /* that each rank takes of a shared device; 0: it has a whole one */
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
    bool is_lost;                        /* with a node */
    bool may_return;                     /* it is lost, but its engines may still be loaded */
    bool restarts;                       /* it goes; before its substitute serves only if there is no room for both */
    bool is_starting;
    bool is_out;         /* it has failed, or rests with a node */
    bool leaving, ended; /* its engine was told to end; it has */
    struct place_retry retry;
    enum place_fault fault; /* of its node, as this replica shows it */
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
    bool is_coming; /* of PLACE_PEND: it has room once a node has booted, or others have given way */
    char instead_of[PLACE_NAME_MAX + 1]; /* a new replica's; "": nobody's */
    char url[SERVER_URL_BYTES_MAX + 1];  /* likewise */
    uint64_t expected_epoch;             /* what the replica has now; 0: unknown so far */
};

/* What a replica without a place waits for. */
enum place_wait {
    PLACE_WAITS_NOT,
    PLACE_WAITS_IN_VAIN,  /* a lost one fits on no other node. What the others wait for will come by itself: */
    PLACE_WAITS_FOR_NODE, /* that is held out */
    PLACE_WAITS_FOR_TURN,
    PLACE_WAITS_FOR_REGION, /* an old one that has a place: for a new one inside its residency rule */
    PLACE_WAITS_FOR_ROOM    /* that is kept for it: a node boots, or others give way */
};

/* What becomes of the first replica of a model that has none on a node. Zero: it is placed, or not wanted. */
struct place_outlook {
    uint64_t wait_us; /* until a node has booted, or others have given way */
    bool lacks_room;  /* neither would help */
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
