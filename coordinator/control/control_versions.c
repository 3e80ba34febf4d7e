/* coordinator/control/control_versions.c: what a rolling change (sched/placement/place_roll.c) needs to know beyond the log: whether a new
 * replica really serves or keeps failing, and whether any stream still needs an old one. All of it comes from the reports of
 * engines and routers, which a new leader has again within a moment. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/state/fsm_table.h"
#include "proto/foreign/abilities.h"
#include "proto/settings.h"

enum {
    LOOK_US = 100000,
    ROUTERS_HEARD_US = 2000000, /* a leader has heard the routers that are there after so long */
    ROUTER_GONE_US = 10000000,  /* one that is silent for longer holds nothing up */
    FAILING_US = 2000000,       /* an agent has then tried three times to start an engine that ends at once */
    UNREADABLE_US = 15000000,   /* a router has tried twice */
    MOVING_US = 30000000        /* for a failure that another node may not have */
};

void control_take_versions(struct control_router *router, const struct proto_router_report *report)
{
    mem_free(router->versions);
    router->versions_count = report->versions_count;
    router->versions =
        report->versions_count > 0 ? mem_new_array(struct control_version, report->versions_count) : NULL;
    for (size_t i = 0; i < report->versions_count; i++) {
        FSM_SET(router->versions[i].model, report->versions[i].model);
        FSM_SET(router->versions[i].reason, report->versions[i].reason);
        router->versions[i].version = report->versions[i].version;
        router->versions[i].use = (enum proto_version_use)report->versions[i].use;
    }
}

static bool is_there(const struct control_router *router, uint64_t now_us)
{
    return now_us - MIN_OF(router->heard_us, now_us) < ROUTER_GONE_US;
}

/* A router that holds the version up, and what it says; `said` is NULL if it lacks the view of that index. */
struct objection {
    const struct control_router *router; /* NULL: none does */
    const struct control_version *said;
};

static struct objection find_objection(const struct control *control, const struct proto_view_model *model,
                                       uint64_t index, uint64_t now_us)
{
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (!is_there(router, now_us)) {
            continue;
        }
        if (router->view_index < index) {
            return (struct objection){.router = router};
        }
        for (size_t j = 0; j < router->versions_count; j++) {
            const struct control_version *said = &router->versions[j];
            if (said->version == model->version && bytes_equal(bytes_of_text(said->model), model->name)) {
                return (struct objection){.router = router, .said = said};
            }
        }
    }
    return (struct objection){0};
}

bool control_is_news_to_a_router(const struct control *control, uint64_t index, uint64_t now_us)
{
    bool is = false;
    for (size_t i = 0; i < control->routers.count && !is; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        is = is_there(router, now_us) && router->view_index < index;
    }
    return is;
}

static bool has_heard_routers(const struct control *control, uint64_t now_us)
{
    return now_us - MIN_OF(control->leading_since_us, now_us) >= ROUTERS_HEARD_US;
}

bool control_routers_know(const struct control *control, const struct proto_view_model *model, uint64_t now_us)
{
    return has_heard_routers(control, now_us) && find_objection(control, model, model->version, now_us).router == NULL;
}

/* ---- old replicas ------------------------------------------------------------------------------------------------ */

static bool is_idle(const struct control *control, const struct fsm_replica *replica)
{
    const struct control_engine *head = control_engine(control, replica, 0);
    return replica->state != PROTO_REPLICA_READY ||
           (head != NULL && head->running + head->waiting == 0 && !head->has_orphans);
}

static bool is_unused(const struct control *control, const struct fsm *fsm, const struct fsm_model *former,
                      uint64_t now_us)
{
    uint64_t retired_index = 0;
    const struct fsm_table replicas = fsm_replicas_of(fsm, (const char *)former->spec->name.data);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        if (replica->version != former->spec->version || replica->leaving) {
            continue;
        }
        if (replica->retired_index == 0 && replica->state == PROTO_REPLICA_READY) {
            return false;
        }
        retired_index = MAX_OF(retired_index, replica->retired_index);
    }
    return has_heard_routers(control, now_us) &&
           find_objection(control, former->spec, retired_index, now_us).router == NULL;
}

void control_step_formers(const struct control *control, const struct fsm *fsm, uint64_t now_us,
                          struct control_commands *commands)
{
    for (size_t i = 0; i < fsm->formers.count && commands->count < CONTROL_COMMANDS_MAX; i++) {
        const struct proto_view_model *former = FSM_AT(fsm->formers, fsm_model, i)->spec;
        const struct proto_view_model *current = fsm_model(fsm, (const char *)former->name.data)->spec;
        const bool is_fallback = current->on_trial && current->fallback == former->version;
        if (settings_are_of_adapter(former) && !is_fallback && has_heard_routers(control, now_us) &&
            find_objection(control, former, fsm->view_index, now_us).router == NULL) {
            control_add_command(commands, PROTO_CMD_FORMER_REMOVE)->any.cmd_former_remove =
                (struct proto_cmd_former_remove){.name = former->name, .version = former->version};
        }
    }
}

/* ---- new replicas ------------------------------------------------------------------------------------------------ */

/* How long the replica may go on failing as it does now, with the reason in `why`; 0: it does not fail. An engine that dies
 * while it loads is started again without ever being called failed. */
static uint64_t patience_us(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                            char why[PLACE_REASON_MAX + 1])
{
    bool fails = replica->state == PROTO_REPLICA_FAILED, may_move = false;
    for (size_t stage = 0; stage < replica->stages_count; stage++) {
        const struct control_engine *engine = control_engine(control, replica, stage);
        if (engine != NULL) {
            fails = fails ||
                    (engine->state == PROTO_ENGINE_STARTING && engine->reason[0] != '\0' && replica->reason[0] != '\0');
            may_move = may_move || engine->lacks_room ||
                       (engine->lacks_files && control_files_are_elsewhere(control, fsm, replica));
        }
    }
    struct buf where;
    buf_init(&where, PLACE_REASON_MAX);
    buf_append_text(&where, fsm_replica_node(replica));
    if (replica->stages[0].devices != 0) {
        buf_append_text(&where, ", ");
        control_name_devices(replica->stages[0].devices, &where);
    }
    snprintf(why, PLACE_REASON_MAX + 1, "its first replica failed on %.70s: %.380s", buf_text(&where), replica->reason);
    buf_free(&where);
    return !fails ? 0 : may_move ? MOVING_US : FAILING_US;
}

/* What all ready replicas of the version have. It is kept, since they may have to stop before the first new one starts. */
static void note_abilities(struct control *control, const struct fsm *fsm, const struct proto_view_model *former)
{
    const char *name = (const char *)former->name.data;
    const struct fsm_table replicas = fsm_replicas_of(fsm, name);
    const struct proto_view_model *current = fsm_model(fsm, name)->spec;
    uint64_t common = UINT64_MAX;
    for (size_t i = 0; current->on_trial && current->fallback == former->version && i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        const bool counts = replica->version == former->version && replica->state == PROTO_REPLICA_READY;
        const struct control_engine *head = counts ? control_engine(control, replica, 0) : NULL;
        common &= head != NULL && (head->abilities | head->lacks) != 0 ? head->abilities : UINT64_MAX;
    }
    if (common != UINT64_MAX) {
        struct control_trial *trial = fsm_table_put(&control->trials, name, sizeof(*trial));
        trial->old_version = former->version;
        trial->old_abilities = common;
    }
}

/* Why a replica on trial is worse than those that it would replace; NULL: it is not. */
static const char *find_loss(struct control *control, const struct fsm_replica *replica,
                             const struct proto_view_model *model)
{
    struct control_trial *trial = fsm_table_find(&control->trials, replica->model);
    const struct control_engine *head =
        replica->state == PROTO_REPLICA_READY ? control_engine(control, replica, 0) : NULL;
    if (trial == NULL || head == NULL || trial->old_version != model->fallback) {
        return NULL;
    }
    const uint64_t lost = abilities_lost(model, trial->old_abilities, head->lacks);
    if (lost == 0) {
        return NULL;
    }
    const size_t used = (size_t)snprintf(trial->failure, sizeof(trial->failure), "its first replica ");
    abilities_explain_loss(model, lost, bytes_of_text(head->reason), trial->failure + used,
                           sizeof(trial->failure) - used);
    return trial->failure;
}

/* A replica that is started again and again is not failing at every moment, so the time runs from its first failure. */
static const char *find_failure(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                                struct objection objection, const struct control_fit *fit, uint64_t now_us)
{
    struct control_trial *trial = fsm_table_put(&control->trials, replica->model, sizeof(*trial));
    const bool is_ready = replica->state == PROTO_REPLICA_READY;
    uint64_t patience = is_ready ? 0 : patience_us(control, fsm, replica, trial->failure);
    if (is_ready && objection.said != NULL && objection.said->use == PROTO_VERSION_UNREADABLE) {
        snprintf(trial->failure, sizeof(trial->failure), "router %s can't read its tokenizer: %s",
                 objection.router->name, objection.said->reason);
        patience = UNREADABLE_US;
    } else if (control_sight_of(control, replica) == SIGHT_UNREACHABLE) {
        control_explain_unreachable(control, replica, trial->failure);
        patience = MOVING_US;
    } else if (control_is_ejected(replica)) {
        snprintf(trial->failure, sizeof(trial->failure), "its first replica is sick: %s", replica->verdict.evidence);
        patience = MOVING_US;
    } else if (fit->lacks[0] != '\0') {
        snprintf(trial->failure, sizeof(trial->failure), "%s", fit->lacks);
        patience = MOVING_US;
    }
    if (trial->version != replica->version || replica->stages_count == 0) {
        trial->version = replica->version;
        trial->failing_us = 0;
    }
    if (patience == 0) {
        return NULL;
    }
    trial->failing_us = trial->failing_us != 0 ? trial->failing_us : now_us;
    return now_us - trial->failing_us >= patience ? trial->failure : NULL;
}

static bool has_formers(const struct fsm *fsm, const char *model)
{
    size_t i = 0;
    while (i < fsm->formers.count &&
           !bytes_equal(FSM_AT(fsm->formers, fsm_model, i)->spec->name, bytes_of_text(model))) {
        i++;
    }
    return i < fsm->formers.count;
}

bool control_versions_ask(struct control *control, const struct fsm *fsm, uint64_t now_us, struct place_model *formers,
                          struct place_replica *replicas)
{
    bool is_due = false;
    control->roll_again_us = now_us + LOOK_US;
    if (fsm->formers.count == 0) {
        fsm_table_free(&control->trials);
        return false;
    }
    for (size_t i = 0; i < fsm->formers.count; i++) {
        formers[i].is_unused = is_unused(control, fsm, FSM_AT(fsm->formers, fsm_model, i), now_us);
        note_abilities(control, fsm, FSM_AT(fsm->formers, fsm_model, i)->spec);
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_outdated(fsm, replica)) {
            replicas[i].is_idle = is_idle(control, replica);
            /* Commands end when all is settled, and the next request must not get the old version. */
            is_due = is_due || control_is_news_to_a_router(control, replica->retired_index, now_us);
        } else if (has_formers(fsm, replica->model)) {
            const struct proto_view_model *model = fsm_model(fsm, replica->model)->spec;
            const struct objection objection = find_objection(control, model, model->version, now_us);
            const struct control_fit fit = control_adapters_fit(control, fsm, replica);
            const struct fsm_rollout *rollout = fsm_rollout_of_trial(fsm, model);
            const bool is_untried = model->on_trial && (rollout == NULL || rollout->state.at == 0);
            const char *loss = is_untried ? find_loss(control, replica, model) : NULL;
            const bool is_held_up = objection.router != NULL || fit.is_open || loss != NULL;
            replicas[i].serves = control_is_warm(control, replica, now_us) && !is_held_up;
            replicas[i].failure =
                is_untried && loss == NULL ? find_failure(control, fsm, replica, objection, &fit, now_us) : loss;
            is_due = is_due || (replica->state == PROTO_REPLICA_READY && !replicas[i].serves && !replicas[i].is_out);
        }
    }
    return is_due;
}
