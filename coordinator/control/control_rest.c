/* coordinator/control/control_rest.c: gives sched/placement/rest what the log, the routers and the engines say of each model, and proposes what
 * it decides. Placement gets each model's standing from here, and routers how long a wake will take.
 *
 * Engines count as well as routers: a router that has lost the leader still uses its models. */
#include "coordinator/control/control_rest.h"

#include <string.h>

#include "base/check.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_schedule.h"
#include "coordinator/control/control_warm.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "sched/placement/rest.h"

enum {
    ROUTERS_HEARD_US = 2000000, /* a leader has heard the routers that are there after so long */
    ROUTER_GONE_US = 10000000,
    SWITCHES_PER_START = 8, /* a guess, until a server of the model has slept */
    HANDOVER_US = 500000    /* that the agent and the leader add to a sleep and a wake */
};

_Static_assert((int)REST_RESTING == PROTO_REST_RESTING && (int)REST_WAKING == PROTO_REST_WAKING, "the same states");

/* A router's last report of a model. */
struct rest_use {
    char name[FSM_NAME_MAX + 1];
    uint64_t came, open, lines, lines_open;
    uint64_t heard_us; /* a router that has restarted leaves the model out until it has a request for it */
};

struct control_rest {
    char name[FSM_NAME_MAX + 1];
    uint64_t rest_index;
    struct rest_clocks clocks;
    struct rest_facts facts;                /* as of the last step */
    uint32_t placed;                        /* replicas that have nodes, and stay */
    uint64_t switch_us;                     /* by its last warm server; 0: it has had none */
    bool is_over, is_background, is_unused; /* as placement last had them */
    bool has_outlook;                       /* placement has looked at it since rest_index */
    bool has_unconfined;                    /* such a client has waited for it since it was last awake */
    struct place_outlook outlook;
    struct fsm_table uses; /* struct rest_use */
};

static struct control_rest *find(const struct control *control, struct bytes model)
{
    char name[FSM_NAME_MAX + 1];
    fsm_text_set(name, sizeof(name), model);
    return fsm_table_find(&control->rests, name);
}

void control_rest_free(struct control *control)
{
    for (size_t i = 0; i < control->rests.count; i++) {
        fsm_table_free(&FSM_AT(control->rests, control_rest, i)->uses);
    }
    fsm_table_free(&control->rests);
}

void control_rest_forget_router(struct control *control, const char *router)
{
    for (size_t i = 0; i < control->rests.count; i++) {
        fsm_table_remove(&FSM_AT(control->rests, control_rest, i)->uses, router);
    }
}

void control_rest_report(struct control *control, const char *router, const struct proto_router_report *report,
                         uint64_t now_us)
{
    for (size_t i = 0; i < report->traffic_count; i++) {
        const struct proto_model_traffic *traffic = &report->traffic[i];
        struct control_rest *rest = find(control, traffic->model);
        if (rest == NULL) {
            continue;
        }
        /* What a new leader hears first may have come long ago. */
        const bool is_old =
            fsm_table_find(&rest->uses, router) == NULL && now_us - control->leading_since_us < ROUTER_GONE_US;
        struct rest_use *use = fsm_table_put(&rest->uses, router, sizeof(*use));
        const uint64_t clients = traffic->came - traffic->lines;
        const bool has_open = traffic->open > traffic->lines_open || use->open > use->lines_open;
        if (has_open || (clients != use->came - use->lines && clients > 0)) {
            rest_used(&rest->clocks, is_old && !has_open ? REST_UNKNOWN : REST_CLIENT, false, now_us);
        }
        if (traffic->lines_open > 0 || use->lines_open > 0 || (traffic->lines > use->lines && !is_old)) {
            rest_used(&rest->clocks, REST_BACKGROUND, false, now_us);
        }
        use->lines = traffic->lines;
        use->lines_open = traffic->lines_open;
        use->came = traffic->came;
        use->open = traffic->open;
        use->heard_us = now_us;
    }
}

/* ---- the step ---------------------------------------------------------------------------------------------------- */

/* A record for each model, in their order; none where all have fixed sizes and equal priorities. */
static void follow_models(struct control *control, const struct fsm *fsm)
{
    bool is_needed = false;
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        is_needed = is_needed || settings_scale(model) || model->priority > 0 || model->rest != PROTO_REST_AWAKE ||
                    model->gave_way_to.length > 0;
    }
    for (size_t i = control->rests.count; i-- > 0;) {
        struct control_rest *rest = FSM_AT(control->rests, control_rest, i);
        if (!is_needed || fsm_model(fsm, rest->name) == NULL) {
            fsm_table_free(&rest->uses);
            fsm_table_remove(&control->rests, rest->name);
        }
    }
    for (size_t i = 0; is_needed && i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const struct proto_view_model *spec = model->spec;
        struct control_rest *rest = fsm_table_put(&control->rests, model->name, sizeof(*rest));
        rest->facts =
            (struct rest_facts){.state = (enum rest_state)spec->rest,
                                .may_rest = settings_may_rest(spec) && control_range_of(control, spec).now.least == 0,
                                .is_changing = spec->on_trial,
                                .has_given_way = spec->gave_way_to.length > 0,
                                .idle_us = (spec->idle_s != 0 ? spec->idle_s : SETTING_IDLE_S) * 1000000,
                                .start_us = spec->start_ms * 1000};
        rest->placed = 0;
        if (spec->keep_warm_s != 0) {
            rest->facts.switch_us =
                HANDOVER_US + (rest->switch_us != 0 ? rest->switch_us : rest->facts.start_us / SWITCHES_PER_START);
        }
    }
}

static void follow_warm_servers(struct control *control)
{
    for (size_t i = 0; control->rests.count > 0 && i < control->nodes.count; i++) {
        const struct control_node *node = FSM_AT(control->nodes, control_node, i);
        for (size_t j = 0; node->health == HEALTH_UP && j < node->warm_servers_count; j++) {
            const struct proto_warm_server *server = &node->warm_servers[j].told;
            struct control_rest *rest = find(control, server->model);
            if (rest != NULL && rest->facts.switch_us != 0) {
                rest->switch_us = (server->sleep_ms + server->wake_ms) * 1000;
                rest->facts.is_warm = true;
            }
        }
    }
}

/* An adapter on trial is background work for its base. It wakes the base, unless an operator has put that to rest since. */
static void follow_adapters(struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct proto_view_model *spec = FSM_AT(fsm->models, fsm_model, i)->spec;
        struct control_rest *base = spec->on_trial && settings_are_of_adapter(spec) ? find(control, spec->base) : NULL;
        if (base != NULL) {
            rest_used(&base->clocks, REST_BACKGROUND,
                      base->facts.has_given_way || spec->changed_index > base->rest_index, now_us);
        }
    }
}

static void count_replicas(struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    for (size_t i = 0; control->rests.count > 0 && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        struct control_rest *rest = fsm_table_find(&control->rests, replica->model);
        if (rest == NULL) {
            continue;
        }
        const bool serves = !replica->leaving && replica->state == PROTO_REPLICA_READY;
        const struct control_engine *head = serves ? control_engine(control, replica, 0) : NULL;
        rest->facts.is_changing = rest->facts.is_changing || fsm_replica_is_outdated(fsm, replica);
        rest->facts.serving += serves;
        rest->facts.loading += !replica->leaving && replica->state == PROTO_REPLICA_PLACED;
        rest->facts.leaving += replica->leaving;
        if (replica->stages_count > 0 && replica->epoch > rest->facts.newest_epoch) {
            rest->facts.newest_epoch = replica->epoch;
            rest->facts.is_warm = rest->facts.switch_us != 0 && control_warm_was_woken(control, replica);
        }
        rest->placed += !replica->leaving && replica->stages_count > 0;
        rest->facts.has_streams = rest->facts.has_streams || (head != NULL && head->running + head->waiting > 0);
        if (rest->facts.has_streams || (head != NULL && head->tokens_per_s > 0)) {
            rest_used(&rest->clocks, REST_UNKNOWN, false, now_us);
        }
    }
}

static void ask_routers(const struct control *control, struct control_rest *rest, uint64_t now_us)
{
    const bool has_heard = now_us - control->leading_since_us >= ROUTERS_HEARD_US;
    rest->facts.is_finished = has_heard && !rest->facts.has_streams;
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (now_us - MIN_OF(router->heard_us, now_us) >= ROUTER_GONE_US) {
            continue;
        }
        const struct rest_use *use =
            rest->facts.state == REST_RESTING ? fsm_table_find(&rest->uses, router->name) : NULL;
        const bool has_open = use != NULL && use->open > 0 && use->heard_us >= router->heard_us;
        rest->facts.is_watched = has_heard;
        rest->facts.is_finished = rest->facts.is_finished && router->view_index >= rest->rest_index && !has_open;
    }
}

void control_rest_propose(const struct fsm *fsm, struct bytes model, enum proto_rest_state rest,
                          struct bytes gave_way_to, struct control_commands *commands)
{
    struct control_command *command = control_add_command(commands, PROTO_CMD_MODEL_REST);
    if (command != NULL) {
        command->any.cmd_model_rest = (struct proto_cmd_model_rest){
            .name = model, .rest = rest, .gave_way_to = gave_way_to, .seen_index = fsm->index};
    }
}

/* Has placement look again at what changes without a command. */
static void follow_standing(struct control *control, struct control_rest *rest, uint64_t now_us)
{
    struct place_standing standing = {0};
    const bool is_over = rest_is_over(&rest->clocks, &rest->facts, now_us);
    rest_stand(&rest->clocks, &rest->facts, now_us, &standing);
    if (is_over != rest->is_over || standing.is_background != rest->is_background ||
        standing.is_unused != rest->is_unused) {
        control->placed_index = 0;
    }
    rest->has_outlook = rest->has_outlook && standing.is_background == rest->is_background;
    rest->is_over = is_over;
    rest->is_background = standing.is_background;
    rest->is_unused = standing.is_unused;
}

void control_step_rest(struct control *control, const struct fsm *fsm, uint64_t now_us,
                       struct control_restless *restless, struct control_commands *commands)
{
    follow_models(control, fsm);
    follow_warm_servers(control);
    follow_adapters(control, fsm, now_us);
    count_replicas(control, fsm, now_us);
    for (size_t i = 0; i < control->rests.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        struct control_rest *rest = FSM_AT(control->rests, control_rest, i);
        if (rest->rest_index != model->rest_index) { /* also when an operator wakes one that is awake */
            rest->rest_index = model->rest_index;
            rest->has_outlook = false;
            const bool is_operators = rest->clocks.has_begun && rest->clocks.state == rest->facts.state;
            rest_used(&rest->clocks, is_operators ? REST_CLIENT : REST_UNKNOWN, false, now_us);
        }
        ask_routers(control, rest, now_us);
        const enum rest_state state = rest->facts.state, next = rest_step(&rest->clocks, &rest->facts, now_us);
        rest->has_unconfined &= state != REST_AWAKE;
        const bool has_its_room = state == REST_AWAKE && rest->placed >= model->replicas;
        if (next != state || (rest->facts.has_given_way && has_its_room)) {
            const bool still_lacks = next != REST_RESTING && !has_its_room;
            control_rest_propose(fsm, model->name, (enum proto_rest_state)next,
                                 still_lacks ? model->gave_way_to : BYTES_LITERAL(""), commands);
        }
        follow_standing(control, rest, now_us);
        restless->any_waits = restless->any_waits || (state == REST_RESTING && !rest->is_over);
    }
}

/* ---- for others -------------------------------------------------------------------------------------------------- */

void control_rest_stand(const struct control *control, const struct proto_view_model *spec, struct place_model *model)
{
    const struct control_rest *rest = find(control, spec->name);
    model->standing.woken = spec->rest_index;
    if (rest != NULL) {
        rest_stand(&rest->clocks, &rest->facts, MAX_OF(control->stepped_us, rest->clocks.used_us), &model->standing);
        model->standing.needed = scaling_needed_now(&control->scaling, rest->name);
        model->standing.has_unconfined = rest->has_unconfined;
        model->standing.replicas_min = control_range_of(control, spec).now.least;
        model->replicas = rest->is_over ? 0 : model->replicas;
    }
}

void control_rest_note(struct control *control, const struct place_outlook *outlooks, bool has_placed)
{
    for (size_t i = 0; i < control->rests.count; i++) {
        struct control_rest *rest = FSM_AT(control->rests, control_rest, i);
        if (!has_placed || !outlooks[i].lacks_room) {
            rest->outlook = outlooks[i];
            rest->has_outlook = true;
        }
    }
}

/* False: it is not waking, or only just. */
static bool foresee(const struct control_rest *rest, uint64_t now_us, struct proto_wake *wake)
{
    if (rest == NULL || rest->facts.state != REST_WAKING || !rest->has_outlook ||
        rest->is_background != rest_is_background(&rest->clocks, &rest->facts)) {
        return false;
    }
    const uint64_t left_ms = rest_left_us(&rest->clocks, &rest->facts, &rest->outlook, now_us) / 1000;
    wake->left_ms = MIN_OF(left_ms, (uint64_t)UINT32_MAX);
    wake->lacks_room = rest->outlook.lacks_room && rest->facts.leaving == 0;
    wake->waits_for_others = rest->outlook.waits_for_others && rest->facts.loading == 0;
    return true;
}

size_t control_wake(struct control *control, struct proto_wake *wakes, size_t count, uint64_t now_us)
{
    size_t told = 0;
    for (size_t i = 0; i < count; i++) {
        struct proto_wake wake = {.model = wakes[i].model, .is_background = wakes[i].is_background};
        struct control_rest *rest = find(control, wake.model);
        control_demand_take(control, &wakes[i].demand, 1, now_us);
        if (rest != NULL) {
            rest_used(&rest->clocks, wake.is_background ? REST_BACKGROUND : REST_CLIENT, true, now_us);
        }
        if (rest != NULL && wakes[i].has_unconfined && !rest->has_unconfined) {
            rest->has_unconfined = true;
            rest->has_outlook = false;
            control->placed_index = 0;
        }
        if (foresee(rest, now_us, &wake)) {
            wakes[told++] = wake;
        }
    }
    return told;
}

void control_tell_restings(const struct control *control, const struct fsm *fsm, uint64_t now_us, struct arena *arena,
                           struct proto_status *status)
{
    control_warm_tell(control, arena, status);
    status->restings = arena_alloc_array(arena, MAX_OF(fsm->models.count, (size_t)1), sizeof(*status->restings));
    for (size_t i = 0; status->restings != NULL && i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        struct proto_wake wake = {0};
        const struct control_rest *rest = find(control, model->name);
        const bool is_background = foresee(rest, now_us, &wake) && rest->is_background;
        const uint64_t start_ms = rest != NULL && rest->facts.is_warm
                                      ? MIN_OF(rest->facts.switch_us / 1000, (uint64_t)UINT32_MAX)
                                      : model->start_ms;
        if (model->rest != PROTO_REST_AWAKE || model->gave_way_to.length > 0) {
            status->restings[status->restings_count++] =
                (struct proto_resting){.model = model->name,
                                       .rest = model->rest,
                                       .gave_way_to = model->gave_way_to,
                                       .start_ms = start_ms,
                                       .left_ms = wake.left_ms,
                                       .lacks_room = wake.lacks_room,
                                       .waits_for_others = wake.waits_for_others,
                                       .is_background = is_background};
        }
    }
}
