/* control_speeds: see control_speeds.h. */
#include "coordinator/control/control_speeds.h"

#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "sched/input/terms.h"

struct watched {
    char name[FSM_NAME_MAX + 1]; /* of the replica */
    uint64_t epoch;
    struct speed_watch watch;
};

/* NULL: it does not serve. */
static const struct control_engine *head_of(const struct control *control, const struct fsm_replica *replica)
{
    const bool serves = replica->state == PROTO_REPLICA_READY && replica->stages_count > 0;
    return serves ? control_engine(control, replica, 0) : NULL;
}

static void watch_replicas(struct control *control, struct fsm_table replicas)
{
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        const struct control_engine *head = head_of(control, replica);
        if (head == NULL) {
            continue;
        }
        struct watched *watched = fsm_table_put(&control->speeds, replica->name, sizeof(*watched));
        const struct rating_work work = terms_taken(&head->work);
        if (watched->epoch != replica->epoch) {
            watched->epoch = replica->epoch;
            watched->watch = (struct speed_watch){0};
        }
        speed_watch_see(&watched->watch, &work, head->work_s);
    }
}

void control_speeds_step(struct control *control, const struct fsm *fsm)
{
    for (size_t i = control->speeds.count; i-- > 0;) {
        const struct watched *watched = FSM_AT(control->speeds, watched, i);
        const struct fsm_replica *replica = fsm_table_find(&fsm->replicas, watched->name);
        const struct fsm_rollout *rollout = replica != NULL ? fsm_rollout(fsm, replica->model) : NULL;
        if (rollout == NULL || !rollout_is_judging(&rollout->state)) {
            fsm_table_remove(&control->speeds, watched->name);
        }
    }
    for (size_t i = 0; i < fsm->rollouts.count; i++) {
        const struct fsm_rollout *rollout = FSM_AT(fsm->rollouts, fsm_rollout, i);
        if (rollout_is_judging(&rollout->state)) {
            watch_replicas(control, fsm_replicas_of(fsm, rollout->name));
        }
    }
}

/* "": it computes on the CPU, or on another machine. */
static const char *card_of(const struct control *control, const struct fsm_replica *replica)
{
    const struct control_node *node = control_node(control, fsm_replica_node(replica));
    return node != NULL && node->devices_count > 0 && replica->url[0] == '\0' ? node->devices[0].kind : "";
}

/* Our own engine's record counts a draft as work, whether it is accepted or not. */
static bool draft_alike(const struct proto_view_model *one, const struct proto_view_model *another)
{
    return one->never_drafts == another->never_drafts && bytes_equal(one->draft, another->draft);
}

struct control_speed control_speeds_compare(const struct control *control, const struct fsm *fsm,
                                            const struct fsm_rollout *rollout)
{
    const struct fsm_table replicas = fsm_replicas_of(fsm, rollout->name);
    const struct proto_view_model *specs[SIDE_COUNT] = {NULL};
    struct speed_sums sums[SIDE_COUNT] = {0};
    struct control_speed speed = {.obstacle = NULL};
    double gpus[SIDE_COUNT] = {0};
    const char *card = NULL;
    for (size_t i = 0; i < replicas.count && card == NULL; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        card = replica->version == rollout->version && head_of(control, replica) != NULL ? card_of(control, replica)
                                                                                         : NULL;
    }
    for (size_t i = 0; i < replicas.count && card != NULL; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        const struct watched *watched = fsm_table_find(&control->speeds, replica->name);
        const struct control_engine *head = head_of(control, replica);
        const struct fsm_model *model = fsm_replica_model(fsm, replica);
        const enum sequential_side side = replica->version == rollout->version ? SIDE_CANDIDATE : SIDE_OTHERS;
        if (head == NULL || model == NULL || strcmp(card_of(control, replica), card) != 0) {
            continue;
        }
        const uint64_t ranks = settings_ranks(model->spec) * settings_stages(model->spec);
        specs[side] = model->spec;
        gpus[side] = (double)ranks;
        speed.cache_tokens[side] = MAX_OF(head->pool_tokens, head->host_tokens) / ranks;
        if (watched != NULL && watched->epoch == replica->epoch) {
            speed_sums_add(&sums[side], &watched->watch.sums);
        }
    }
    speed.has_gpus = card != NULL && card[0] != '\0';
    if (settings_are_of_adapter(fsm_model(fsm, rollout->name)->spec)) {
        speed.obstacle = "both versions of an adapter run on the same replicas";
    } else if (specs[SIDE_CANDIDATE] != NULL && specs[SIDE_OTHERS] == NULL) {
        speed.obstacle = "no old replica serves on the same kind of GPU";
    } else if (specs[SIDE_CANDIDATE] != NULL && !draft_alike(specs[SIDE_CANDIDATE], specs[SIDE_OTHERS])) {
        speed.obstacle = "the versions differ in --draft or --speculation";
    } else if (specs[SIDE_CANDIDATE] != NULL) {
        const struct speed_tokens *tokens = signals_tokens(&control->signals, specs[SIDE_OTHERS]->name, rollout->trial);
        speed.has_requests = rollout_step(&rollout->state)->phase == ROLLOUT_CANARY;
        speed.finding =
            speed_test_find(sums, speed.has_requests ? tokens : NULL, gpus[SIDE_CANDIDATE] / gpus[SIDE_OTHERS]);
    }
    return speed;
}
