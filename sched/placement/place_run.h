/* sched/placement/place_run: what the parts of sched/placement/place share during one call: the graded replicas, the needs, and what
 * is taken of each node so far. Only they include this. */
#ifndef SHOAL_SCHED_PLACEMENT_PLACE_RUN_H
#define SHOAL_SCHED_PLACEMENT_PLACE_RUN_H

#include "base/check.h"
#include "base/map.h"
#include "sched/placement/place.h"

/* What placed stages take of a node, this call's included. */
struct place_use {
    uint64_t bytes, shm_bytes;
    uint64_t cores;
    uint64_t devices;                   /* that are taken whole: a bit for each */
    uint64_t shares[PLACE_DEVICES_MAX]; /* bytes of each that is shared */
    uint64_t siblings, suspects; /* devices on which the replica that is being placed has its like, or has failed */
    size_t slots;
    uint32_t failures;     /* places on this node at which that replica has failed to start */
    uint32_t placed;       /* stages that it had before this call */
    bool is_woken;         /* by this call */
    bool in_chain;         /* the chain that is being placed has a stage here */
    uint32_t mark;         /* that of the run: the next two are of the model that is being placed */
    uint32_t copies, stay; /* its replicas on this node, and those of them that stay */
    const char *value;     /* of the label that it is spread by */
    uint32_t alike;        /* replicas of it on nodes with that value */
    uint32_t group; /* 1 + the first node with its value of the label that the stages stay within; 0: it has none */
};

/* The best first. */
enum place_grade {
    GRADE_SOUND,    /* it may stay, though it may be loading, failed or in maintenance */
    GRADE_OUTDATED, /* a newer version has passed its trial */
    GRADE_GOING,
    GRADE_DOUBTED,
    GRADE_BROKEN,
    GRADE_UNREACHABLE,
    GRADE_LOST,
    GRADE_UNPLACED, /* only a name, which the next start takes */
    GRADE_RETIRED,  /* No need holds these three. */
    GRADE_LEAVING,
    GRADE_GONE
};

/* For a need whose stand-in has that grade; GRADE_GONE: it has none. */
extern const struct place_policy {
    bool preempts;
    bool needs_any_version; /* the stand-in's, if the wanted one fits nowhere */
    bool is_casualty;       /* its replacement is paced, and never pending */
    bool is_evidence;       /* of its node's fault */
} place_policies[GRADE_GONE + 1];

/* The old replicas whose room a new version may take. Each includes those before it. */
enum place_roll { ROLL_NONE, ROLL_RETIRED, ROLL_UNUSED, ROLL_SERVING, ROLL_ANY /* even a rule's last one */ };

/* Why a replica is wanted; place_compare_ranks says which gets room first. */
enum place_claim {
    CLAIM_NONE /* its model rests */,
    CLAIM_BACKGROUND,
    CLAIM_UNNEEDED,
    CLAIM_FURTHER,
    CLAIM_FIRST,
    CLAIM_MINIMUM
};

/* Where a stage goes. */
struct place_spot {
    uint32_t node;
    uint64_t devices;
};

/* The first key that differs decides; higher is better. */
struct place_worth {
    int64_t keys[12];
};

/* A replica, as this call sees it. */
struct place_seen {
    const struct place_replica *replica;
    const struct place_model *model; /* its version; NULL: that is gone */
    struct place_pool *pool;
    struct place_seen *sibling;             /* the model's next one by number, of any version */
    struct place_seen *substitute, *before; /* its best one; whose it is */
    struct place_spot *spots;
    uint64_t inside; /* the rules of its model that all its nodes are inside */
    uint32_t number;
    enum place_grade grade;
    bool is_placed; /* all its nodes and devices are there */
    bool must_go, is_on_bad_device, is_on_blamed_node;
    struct {
        bool is_on, accepts_loss, is_over, is_forced;
    } drain;
    struct place_worth worth;
    uint32_t holders; /* needs */
    bool is_next;
    bool is_released;              /* its room counts as free during a search */
    bool may_retry;                /* other devices are there for it, so its failure is not final */
    const struct place_pool *heir; /* waits for its room */
    enum place_claim heir_claim;
    uint64_t heir_us; /* until that one will have the room */
};

/* One of the replicas that a pool wants (a counted need), or a replica inside one of its rules. */
struct place_need {
    struct place_pool *pool;
    uint64_t rule;               /* 0: it is counted */
    struct place_seen *next;     /* sound or unplaced */
    struct place_seen *stand_in; /* until that serves */
    struct place_seen *stopgap;  /* an old stand-in's substitute of the same version */
    struct bytes url;
    enum place_claim claim;
    bool owns_room;            /* that N+1 has kept or its roll has cleared, so it comes first */
    bool flees;                /* it holds a faulty replica */
    bool has_room, lacks_room; /* neither: it was not searched for */
};

/* Replicas that can meet the same needs: all of a model's, or during a trial those of one version. */
struct place_pool {
    const struct place_model *model; /* the version that it wants */
    struct place_pool *current;      /* of the model's current version */
    struct place_need *needs;        /* `wanted` counted ones, then one for each rule */
    uint32_t wanted, needs_count;
    uint32_t keep, serve;     /* replicas, by place_is_kept and place_works */
    uint32_t work;            /* kept or just started, and not out */
    uint32_t trusted, proven; /* kept on nodes without blame; of those, the working ones */
    uint32_t sick;
    uint32_t coming;                    /* needs that have found room in this call */
    uint64_t unmet, had, granted, full; /* rules without `next`; with any replica; where this call found room; none */
    bool lacks_room;                    /* even by preemption, so lower needs don't try that */
    bool has_yielded;                   /* its needs are outdated: the next call goes on */
    /* Only of the current version: */
    struct place_seen *first;
    uint32_t number; /* of the last name that was tried */
    bool has_formers, wants_room;
    bool is_withdrawn; /* its rollout has given way in this call */
};

/* Over the replicas of all versions of the pool's model. */
#define EACH_SEEN(seen, pool) for (struct place_seen *seen = (pool)->current->first; seen != NULL; seen = seen->sibling)

/* The terms on which nodes are chosen for one replica. */
struct place_search {
    const struct place_pool *pool;
    uint64_t within, preferred; /* rules that it must be inside; should be */
    enum place_claim claim;     /* none: no other model gives way to it */
    enum place_roll rolls;
    bool flees, is_attached;
    bool takes_held;                /* devices that are held out */
    const uint32_t *kind;           /* of the devices of all stages; NULL: any */
    uint32_t group;                 /* of the nodes of all stages; 0: any */
    const struct place_node *first; /* of the stages that have been chosen; NULL: none has */
    struct server_url server;
    const struct place_replica *retried; /* it is moved after failed starts */
};

struct place_spare;
struct place_yield;

struct place_run {
    const struct place_input *input;
    struct map nodes, models, replicas; /* by name, to the input's, and to `seen` */
    struct place_use *uses;             /* per node */
    struct place_seen *seen;            /* per replica */
    struct place_spot *spots;           /* of those */
    struct place_seen **list;           /* scratch, as long as `seen` */
    struct place_pool *pools;           /* per model */
    struct place_need *needs;
    size_t needs_count;
    struct place_action *actions, overflow;
    size_t actions_count, actions_max;
    size_t records, stages;        /* that the state has, with this call's; what goes away makes room in the next one */
    size_t recoveries;             /* with this call's */
    uint64_t largest_device_bytes; /* of the usable nodes */
    struct place_search search;
    bool lacks_held; /* the last place_choose failed, and a node that is held out has room */
    const struct place_model *marked;
    uint32_t mark;             /* place_use.mark of nodes that run that version */
    struct place_spare *spare; /* NULL: no model keeps room */
    struct place_yield *yield; /* NULL: nothing can give way */
};

static inline const struct place_node *place_find_node(const struct place_run *run, const char *name)
{
    return map_get(&run->nodes, bytes_of_text(name));
}

static inline uint32_t place_position(const struct place_run *run, const struct place_node *node)
{
    return (uint32_t)(node - run->input->nodes);
}

static inline uint32_t place_stages(const struct place_model *model)
{
    return MAX_OF(model->stages, 1u);
}

static inline uint32_t place_ranks(const struct place_model *model)
{
    return MAX_OF(model->ranks, 1u);
}

static inline uint64_t place_stage_bytes(const struct place_model *model)
{
    return model->memory_bytes / place_stages(model) + (model->memory_bytes % place_stages(model) != 0);
}

/* The node's devices on which the model has warm servers. */
static inline uint64_t place_warm_devices(const struct place_model *model, size_t node)
{
    return model->warm != NULL ? model->warm[node] : 0;
}

static inline bool place_is_warm(const struct place_model *model, struct place_spot spot)
{
    return (place_warm_devices(model, spot.node) & (spot.devices != 0 ? spot.devices : 1)) != 0;
}

static inline struct bytes place_url(const struct place_replica *replica)
{
    return bytes_of_text(replica->url != NULL ? replica->url : "");
}

static inline int place_compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static inline const struct place_standing *place_standing(const struct place_pool *pool)
{
    return &pool->current->model->standing;
}

static inline bool place_is_changing(const struct place_pool *pool)
{
    return pool->current->has_formers || pool->model->on_trial;
}

static inline bool place_is_live(const struct place_seen *seen)
{
    return seen->grade < GRADE_RETIRED;
}

static inline bool place_is_kept(const struct place_seen *seen)
{
    return seen->grade == GRADE_SOUND && seen->is_next;
}

static inline bool place_works(const struct place_seen *seen)
{
    return seen->grade <= GRADE_GOING && seen->replica->serves;
}

static inline bool place_is_sick(const struct place_seen *seen)
{
    return seen->grade == GRADE_DOUBTED || seen->grade == GRADE_BROKEN;
}

static inline bool place_is_open(const struct place_need *need)
{
    return need->next == NULL || !need->next->is_placed;
}

/* Whether the stand-in appears as lost or faulty, so that its need takes no pending replica. */
static inline bool place_shows_need(const struct place_seen *seen)
{
    return seen != NULL && place_policies[seen->grade].is_casualty && !seen->must_go &&
           seen->model == seen->pool->model;
}

/* place.c */
/* `replica` may be NULL. Actions beyond the maximum are dropped. */
struct place_action *place_act(struct place_run *run, enum place_kind kind, const struct place_model *model,
                               const struct place_replica *replica);
void place_fill_put(struct place_run *run, struct place_action *put, const struct place_model *model,
                    const struct place_spot *spots);
/* If it `retires`, it finishes its streams first. Otherwise they move. */
void place_stop(struct place_run *run, struct place_seen *seen, bool retires, const char *why);
/* Marks the nodes that run the version, or got it in this call, and no others. */
void place_mark_nodes(struct place_run *run, const struct place_model *model);
void place_mark_spots(struct place_run *run, const struct place_spot *spots, const struct place_model *model,
                      bool stays);

/* place_grade.c */
void place_locate(const struct place_run *run, struct place_seen *seen); /* fills in what follows from its nodes */
enum place_grade place_grade_of(const struct place_seen *seen);
bool place_has_wanted_url(const struct place_seen *seen); /* or neither it nor its model has any */

/* place_needs.c */
uint32_t place_wanted(const struct place_pool *pool);
void place_match(const struct place_run *run, struct place_pool *pool);

/* place_search.c */
void place_search_all(struct place_run *run);

/* place_rules.c */
uint64_t place_node_rules(const struct place_node *node, const struct place_model *model);
/* The replica's rules in which no other of its pool `counts`. */
uint64_t place_alone_in(const struct place_seen *seen, bool (*counts)(const struct place_seen *));
void place_tell_covered(const struct place_run *run);
struct place_reach place_reach_of(const struct place_run *run, const struct place_pool *pool);

/* place_roll.c */
enum place_roll place_roll_allowance(const struct place_run *run, const struct place_pool *pool);
enum place_roll place_roll_cost(const struct place_seen *old); /* the allowance that its room takes */
void place_roll_evict(struct place_run *run, struct place_seen *old);
uint32_t place_roll_cleared(const struct place_pool *pool); /* retired replicas that this call has stopped */
bool place_has_successor(const struct place_seen *old);     /* a new replica serves on its node, or from its server */
/* Whether it only stands in for a replica that the model has no node for, in either version. */
bool place_roll_is_done_with(const struct place_run *run, const struct place_seen *old);
bool place_roll_has_finished(const struct place_seen *retired);
void place_roll_judge(struct place_run *run, const struct place_pool *pool); /* its trial, after all searches */

/* place_devices.c */
uint64_t place_rank_bytes(const struct place_model *model); /* of a device */
/* That, or its share of the weights. `node` may be NULL. */
uint64_t place_least_bytes(const struct place_run *run, const struct place_node *node, const struct place_model *model);
uint64_t place_largest_device(const struct place_node *node);
/* The node's devices that could take a rank now. */
uint64_t place_free_devices(const struct place_run *run, size_t node, const struct place_model *model);
/* Of those, one for each rank of a stage. 0: there are too few. */
uint64_t place_pick_devices(const struct place_run *run, size_t node, const struct place_model *model);
/* Lower is better: the node's pick is shared already; it is empty; other processes use it. */
int place_devices_cost(const struct place_run *run, size_t node, const struct place_model *model);
void place_use_devices(struct place_use *use, uint64_t devices, const struct place_model *model, bool takes);
/* Moves one replica that is starting to other devices. True: the counts are outdated, and the next call goes on. */
bool place_retry_one(struct place_run *run);

/* place_nodes.c */
bool place_has_labels(const struct place_node *node, const struct place_model *model);
bool place_has_kind(const struct place_node *node, const struct place_model *model);
uint64_t place_free_bytes(const struct place_run *run, size_t node);
/* Replicas of one model that the node may run. */
uint32_t place_copies_max(const struct place_node *node);
void place_use_room(struct place_run *run, const struct place_spot *spots, const struct place_model *model, bool takes);
/* Whether the node, as it is now, has room for a stage. */
bool place_fits(const struct place_run *run, const struct place_model *model, uint32_t node);
/* Places for all stages, whose room is then taken; false with the reason, and nothing taken. */
bool place_choose(struct place_run *run, const struct place_model *model, struct place_spot spots[PLACE_STAGES_MAX],
                  char *reason);
/* A step of that, within search.group. may_clear: other replicas may give way, and devices that are held out may be taken. */
bool place_choose_stages(struct place_run *run, const struct place_model *model, bool may_clear,
                         struct place_spot spots[PLACE_STAGES_MAX], char *reason);

/* place_together.c */
/* As place_choose, for a replica of several stages. */
bool place_together(struct place_run *run, const struct place_model *model, struct place_spot spots[PLACE_STAGES_MAX],
                    char *reason);
/* Whether one replica may have stages on both nodes. `one` may be NULL. */
bool place_are_together(const struct place_node *one, const struct place_node *other, const struct place_model *model);

/* place_yield.c */
void place_count(struct place_run *run, const struct place_seen *seen,
                 bool is_there); /* on its nodes, and in its pool */
void place_yield_open(struct place_run *run);
void place_yield_close(struct place_run *run);
int place_compare_standings(const struct place_standing *a,
                            const struct place_standing *b); /* above 0: `a` is higher */
/* Likewise by claim and priority. Among further replicas, the priority counts before whether they are needed. */
int place_compare_ranks(enum place_claim a, const struct place_standing *of_a, enum place_claim b,
                        const struct place_standing *of_b);
/* Of the replica that the model would have in addition to `others`. */
enum place_claim place_claim_of(const struct place_pool *pool, uint32_t others);
/* Releases the room of replicas that give way to the search, so that one node fits a stage. False: none would. */
bool place_yield_clear(struct place_run *run, const struct place_model *model);
uint64_t place_yield_delay_us(const struct place_run *run); /* until all of those have had their turn */
bool place_yield_has_victims(const struct place_run *run);
/* If none would: replaces the reason where a rolling change or clients are in the way, and not the size of the nodes. */
void place_yield_explain(struct place_run *run, const struct place_model *model, char *reason);
/* After that, one of these: no place was found, and all keep their room; */
void place_yield_cancel(struct place_run *run);
/* or these spots were taken: replicas give way, and nodes are woken. Returns how long until the spots are free, with the
 * reason; until then they are kept from others. 0: they are free. */
uint64_t place_yield_commit(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                            char *reason);

/* place_spare.c */
void place_spare_open(struct place_run *run); /* once all that holds has its room */
void place_spare_close(struct place_run *run);
/* Counts a replica that was just placed. False, with `reason`: it would use up N+1 capacity, and `may_take` doesn't
 * allow that. */
bool place_spare_take(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                      bool may_take, char *reason);
void place_spare_tell(const struct place_run *run, char why[PLACE_REASON_MAX + 1]);

#endif
