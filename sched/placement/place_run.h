/* sched/placement/place_run: what the parts of sched/placement/place share: one call's look at nodes, models and replicas, and what is taken of
 * each node so far. place.c decides which replicas are placed, place_fate.c which go, place_nodes.c which node a stage gets, place_devices.c
 * which of its devices, place_spare.c whether
 * the loss of a node could be borne, place_roll.c how one version replaces another, place_yield.c who comes first and who
 * gives way, place_surplus.c which replicas are too many, place_rules.c what confined tenants need. Only they include this. */
#ifndef SHOAL_SCHED_PLACEMENT_PLACE_RUN_H
#define SHOAL_SCHED_PLACEMENT_PLACE_RUN_H

#include "base/check.h"
#include "base/map.h"
#include "sched/placement/place.h"

/* What placed stages take of a node, this call's included. */
struct place_use {
    uint64_t bytes;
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
};

enum place_fate {
    FATE_STAYS,
    FATE_GOES, /* it makes way for a substitute */
    FATE_LEAVES,
    FATE_REMOVED
};

/* Why a replica is wanted; the higher one gets room first. */
enum place_claim { CLAIM_NONE /* its model rests */, CLAIM_BACKGROUND, CLAIM_FURTHER, CLAIM_FIRST, CLAIM_MINIMUM };

/* What a replica's names mean, and what becomes of it. */
struct place_seen {
    const struct place_replica *replica;
    const struct place_model *model;     /* NULL: it is gone */
    const struct place_seen *substitute; /* NULL: none yet */
    const struct place_seen *before;     /* whose substitute it is; NULL: nobody's */
    uint32_t next;                       /* of the model's that hold, as an index + 1; 0: there is none */
    uint32_t number;
    uint64_t inside; /* the rules of its model that all its nodes are inside */
    enum place_fate fate;
    bool holds;
    bool was_tried;                 /* this call has looked for another place for it */
    bool is_coming;                 /* and has found one that is not free yet */
    bool is_released;               /* its room counts as free while a place for another replica is looked for */
    bool may_retry;                 /* other devices are there for it, so its failure is not final */
    const struct place_model *heir; /* the model that waits for its room; NULL: none */
    enum place_claim heir_claim;
    uint64_t heir_us; /* until that one will have had its turn */
};

/* A model's replicas. */
struct place_count {
    uint32_t held; /* the first one that holds, as `next` */
    uint32_t wanted;
    bool restarts;      /* some replica restarts */
    bool awaits_return; /* one of them may_return */
    bool rolls;         /* it is taking the place of former versions */
    uint32_t stay;
    uint32_t serve;    /* replicas that serve and are not leaving */
    uint32_t go;       /* replicas that must go and have no substitute */
    uint32_t blocking; /* those of them that block a roll, and get none */
    uint32_t run;      /* have a place, by this call or before */
    uint32_t work;     /* … where they stay, and serve or are going to */
    uint32_t keep;     /* … where they stay */
    /* How far this call has come with those that run nowhere: */
    uint32_t number, left, missing; /* the next one's; wanted ones from there on; those without a name yet */
    uint64_t granted;               /* rules that they have found room inside */
    uint32_t unplaced;              /* so far */
    bool lacks_room;                /* a replica found no room, even by preemption */
    bool has_yielded;               /* the counts are outdated: the next call goes on */
};

/* Where a stage goes. */
struct place_spot {
    uint32_t node;
    uint64_t devices;
};

struct place_spare;
struct place_yield;

struct place_run {
    const struct place_input *input;
    struct map nodes, models, replicas; /* by name, to the input's, and to `seen` */
    struct place_use *uses;             /* per node */
    struct place_seen *seen;            /* per replica */
    struct place_count *counts;         /* per model */
    struct place_action *actions;
    size_t actions_count;
    size_t actions_max;
    size_t records, stages; /* that the state has, with this call's; what goes away makes room in the next one */
    const struct server_url *server;     /* of the replica that is being placed; NULL: it is not attached */
    size_t recoveries;                   /* with this call's */
    bool lacks_held;                     /* the last place_choose failed, and a node that is held out has room */
    const struct place_replica *retried; /* the replica that is moved after failed starts; else NULL */
    enum place_fault flees;              /* if set, only nodes with a lesser fault may be chosen */
    bool takes_held;                     /* devices that are held out may be picked */
    uint32_t mark;                       /* place_use.mark of nodes that run the model that is being placed */
    struct place_spare *spare;           /* NULL: no model keeps room */
    struct place_yield *yield;           /* NULL: all models are equal, and nothing gives way */
    uint64_t within, preferred;          /* rules that the replica that is being placed must be inside; should be */
    enum place_claim claim;              /* of the replica that is being placed; none: nothing gives way to it */
};

static inline const struct place_node *place_find_node(const struct place_run *run, const char *name)
{
    return map_get(&run->nodes, bytes_of_text(name));
}

static inline uint32_t place_position(const struct place_run *run, const struct place_node *node)
{
    return (uint32_t)(node - run->input->nodes);
}

static inline struct place_count *place_count_of(const struct place_run *run, const struct place_model *model)
{
    return &run->counts[model - run->input->models];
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

static inline struct bytes place_url(const struct place_replica *replica)
{
    return bytes_of_text(replica->url != NULL ? replica->url : "");
}

/* place.c */
/* NULL: there is no room for further actions. */
struct place_action *place_add_action(struct place_run *run, enum place_kind kind, const struct place_replica *replica);
void place_note_wait(const struct place_run *run, const struct place_replica *replica, enum place_wait wait);
/* Marks the nodes that run the model, or got it in this call, and no others. */
void place_mark_nodes(struct place_run *run, const struct place_model *model);
/* Finds places for all stages, whose room is then taken. `replica` is NULL for a new one. */
bool place_find_room(struct place_run *run, const struct place_model *model, const struct place_replica *replica,
                     struct bytes url, struct place_spot *spots, char *reason);
/* Whether the replica, which has no place, would find one if those of its model's former versions were gone: all of them,
 * those that don't serve, or those that are not making room already. */
enum place_gone { GONE_ALL, GONE_IDLE, GONE_ACTIVE };
bool place_would_fit(const struct place_input *input, const struct place_replica *replica, enum place_gone gone,
                     struct place_spot spots[PLACE_STAGES_MAX], char *reason);

/* place_fate.c */
enum place_fate place_fate_of(const struct place_run *run, const struct place_seen *seen);
bool place_has_substitute(const struct place_seen *seen);
void place_dismiss(struct place_run *run, struct place_seen *seen);
void place_dismiss_replaced(struct place_run *run);

/* place_surplus.c */
void place_dismiss_surplus(struct place_run *run, const struct place_model *model);

/* place_rules.c. Sets of the model's rules: those that a node or a replica is inside, */
uint64_t place_node_rules(const struct place_node *node, const struct place_model *model);
uint64_t place_replica_rules(const struct place_run *run, const struct place_replica *replica,
                             const struct place_model *model);
/* in which it is the only one of its version that stays, or the only one of any version that serves, */
uint64_t place_needed_for(const struct place_run *run, const struct place_seen *seen);
uint64_t place_serves_alone(const struct place_run *run, const struct place_seen *seen);
/* and in which the version could have a replica, and has none. */
uint64_t place_unmet_rules(const struct place_run *run, const struct place_model *model);
/* Whether it must serve on, until another replica inside its rule does. */
bool place_awaits_relief(const struct place_run *run, const struct place_seen *seen);
/* It would go only for its crashes, which a request may have caused, and a rule would lose its last replica. */
bool place_is_last_resort(const struct place_run *run, const struct place_seen *seen);
/* As place_find_room, inside an unmet rule `among` these, and `also` inside those. If it finds room, run->claim is the one that got it. */
bool place_find_inside(struct place_run *run, const struct place_model *model, const struct place_replica *replica,
                       uint64_t among, uint64_t also, struct place_spot *spots, char *reason);
/* Whether a rule is unmet although the model has all its replicas; then, room for one that makes another surplus. */
bool place_may_move(const struct place_run *run, const struct place_model *model);
bool place_find_move(struct place_run *run, const struct place_model *model, struct place_spot *spots, char *reason);
void place_tell_covered(const struct place_run *run);
struct place_reach place_reach_of(const struct place_run *run, const struct place_model *model);

/* place_roll.c */
/* Whether this old replica must go, and stays only for confined tenants that the new version can't serve yet. */
bool place_roll_is_blocked_by(const struct place_run *run, const struct place_seen *seen);
void place_roll_count(struct place_run *run); /* what each version wants */
void place_roll_step(struct place_run *run);  /* after all other actions */

/* place_devices.c */
uint64_t place_rank_bytes(const struct place_model *model); /* of a device */
/* The node's devices that could take a rank now. */
uint64_t place_free_devices(const struct place_run *run, size_t node, const struct place_model *model);
/* Of those, one for each rank of a stage. 0: there are too few. */
uint64_t place_pick_devices(const struct place_run *run, size_t node, const struct place_model *model);
/* Lower is better: the node's pick is shared already; it is empty; other processes use it. */
int place_devices_cost(const struct place_run *run, size_t node, const struct place_model *model);
void place_use_devices(struct place_use *use, uint64_t devices, const struct place_model *model, bool takes);
void place_find_siblings(struct place_run *run, const struct place_model *model);
bool place_is_on_bad_device(const struct place_run *run, const struct place_seen *seen);
/* Moves one replica that is starting to other devices. True: the counts are outdated, and the next call goes on. */
bool place_retry_one(struct place_run *run);

/* place_nodes.c */
bool place_has_labels(const struct place_node *node, const struct place_model *model);
bool place_has_kind(const struct place_node *node, const struct place_model *model);
uint64_t place_free_bytes(const struct place_run *run, size_t node);
/* Replicas of one model that the node may run. */
uint32_t place_copies_max(const struct place_node *node);
void place_take_room(struct place_run *run, const struct place_spot *spot, const struct place_model *model);
void place_give_room(struct place_run *run, const struct place_spot *spot, const struct place_model *model);
/* Another replica of the model that is being placed runs there. */
void place_mark_node(struct place_run *run, uint32_t node, bool stays);
/* Whether the node, as it is now, has room for a stage. */
bool place_fits(const struct place_run *run, const struct place_model *model, uint32_t node);
/* Above 0: removing `a` does more towards switching a node off than removing `b`. */
int place_compare_savings(const struct place_run *run, const struct place_seen *a, const struct place_seen *b);
/* Places for all stages, whose room is then taken; false with the reason, and nothing taken. */
bool place_choose(struct place_run *run, const struct place_model *model, struct place_spot spots[PLACE_STAGES_MAX],
                  char *reason);

/* place_yield.c */
void place_yield_open(struct place_run *run);
void place_yield_close(struct place_run *run);
/* The model that is granted room at this position, among those with the same claim. */
const struct place_model *place_model_at(const struct place_run *run, size_t position);
/* Of the replica that the model would have in addition to `others`. */
enum place_claim place_claim_of(const struct place_model *model, uint32_t others);
/* Releases the room of replicas that give way to run->claim, so that one node fits a stage. False: none would. */
bool place_yield_clear(struct place_run *run, const struct place_model *model);
uint64_t place_yield_delay_us(const struct place_run *run); /* until all of those have had their turn */
/* If none would: replaces the reason where a rolling change or clients are in the way, and not the size of the nodes. */
void place_yield_explain(struct place_run *run, const struct place_model *model, char *reason);
/* After that, one of these: no place was found, and all keep their room; */
void place_yield_cancel(struct place_run *run);
/* or these spots were taken: replicas give way, and nodes are woken. Returns how long until the spots are free, with the
 * reason; until then they are kept from others. 0: they are free. */
uint64_t place_yield_commit(struct place_run *run, const struct place_model *model, const char *replica,
                            const struct place_spot *spots, char *reason);

/* place_spare.c */
void place_spare_open(struct place_run *run); /* once all that holds has its room */
void place_spare_close(struct place_run *run);
/* Counts a replica that was just placed. False, with `reason`: it would use up N+1 capacity, and `may_take` doesn't
 * allow that. */
bool place_spare_take(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                      bool may_take, char *reason);
void place_spare_tell(const struct place_run *run, char why[PLACE_REASON_MAX + 1]);

#endif
