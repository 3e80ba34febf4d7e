/* coordinator/dry_run/world: the imagined cluster that the files of a dry run share. Private to this folder. */
#ifndef SHOAL_COORDINATOR_DRY_RUN_WORLD_H
#define SHOAL_COORDINATOR_DRY_RUN_WORLD_H

#include "base/map.h"
#include "coordinator/control/control_question.h"
#include "coordinator/dry_run/dry_run.h"

struct world {
    const struct dry_run_question *question;
    bool is_late; /* placement was given up */
    const struct fsm *before;
    struct fsm fsm;           /* the copy */
    struct control control;   /* shares the leader's tables, and must not change them; owns `zones` */
    uint64_t round;           /* of placement: the world's clock */
    struct fsm_table dues;    /* when engines have loaded or ended (world_place.c) */
    struct world_need *needs; /* one for each demand of `control` (world_tenants.c) */
    bool is_quiet;            /* later hours are being tried: what happens on the way is not news */
    struct proto_dry_run answer;
    struct buf warnings, cuts_off;
    struct arena arena; /* of the answer */
};

/* dry_run.c */
void world_warn(struct world *world, const char *format, ...) PRINTF_LIKE(2, 3);
struct bytes world_text(struct world *world, const char *text);    /* a copy that lasts as long as the answer */
void *world_array(struct world *world, size_t count, size_t size); /* likewise, zeroed */
struct fsm_outcome world_apply(struct world *world, enum proto_opcode opcode, const void *command);

/* world_place.c */
void world_settle(struct world *world); /* runs placement until it has nothing to do */
/* How many replicas of the model's current version have no node, and why. */
size_t world_pending(const struct world *world, const struct fsm_model *model, const char **reason);

/* world_tenants.c: confined tenants that the change would leave without a replica. */
void world_tenants_open(struct world *world); /* before the commands */
void world_tenants_look(struct world *world, const struct control_question *question);
void world_tenants_judge(struct world *world);

/* world_report.c: compares the replicas and the nodes' memory with those before. */
void world_report(struct world *world);

#endif
