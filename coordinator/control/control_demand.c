/* coordinator/control/control_demand.c: see control_demand.h. */
#include "coordinator/control/control_demand.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/map.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"

enum { ROUTERS_HEARD_US = 2000000, ROUTER_GONE_US = 10000000, NAMES_BYTES = 280, UNSERVED_MAX = 2 * DEMANDS_MAX };

void control_demand_take(struct control *control, const struct proto_demand *list, size_t count, uint64_t now_us)
{
    for (size_t i = 0; i < count; i++) {
        if (list[i].tenant.length > 0 && demands_note(&control->demands, list[i].tenant, list[i].model, list[i].left_ms,
                                                      list[i].active_ms, now_us)) {
            control->placed_index = 0;
        }
    }
}

/* The residency rule behind the demand. NULL: the demand has ended. */
static const char *rule_of(const struct fsm *fsm, const struct demand *demand, uint64_t now_us)
{
    const struct fsm_tenant *tenant = fsm_tenant(fsm, demand->tenant);
    const bool lasts = now_us < demand->until_us && tenant != NULL && fsm_model(fsm, demand->model) != NULL;
    return lasts && tenant->spec->within.length > 0 ? fsm_tenant_within(tenant) : NULL;
}

void control_demand_step(struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    for (size_t i = control->demands.count; i-- > 0;) {
        if (rule_of(fsm, &control->demands.items[i], now_us) == NULL) {
            demands_remove(&control->demands, i);
            control->placed_index = 0;
        }
    }
}

bool control_demand_is_awaited(const struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    if (now_us >= control->leading_since_us + ROUTERS_HEARD_US) {
        return false;
    }
    bool any_unheard = control->routers.count == 0, any_confined = false;
    for (size_t i = 0; i < fsm->members.count; i++) {
        const struct fsm_member *member = FSM_AT(fsm->members, fsm_member, i);
        any_unheard |=
            member->role == PROTO_MEMBER_ROUTER && fsm_table_find(&control->routers, fsm_member_name(member)) == NULL;
    }
    for (size_t i = 0; any_unheard && i < fsm->tenants.count; i++) {
        any_confined |= FSM_AT(fsm->tenants, fsm_tenant, i)->spec->within.length > 0;
    }
    return any_confined;
}

/* ---- for placement ----------------------------------------------------------------------------------------------- */

static int compare_needs(const void *left, const void *right)
{
    const struct demand *a = ((const struct control_need *)left)->demand;
    const struct demand *b = ((const struct control_need *)right)->demand;
    return a->until_us != b->until_us ? array_compare_u64(&b->until_us, &a->until_us) : (a > b) - (a < b);
}

/* A model that only batches use has had no client since it last rested. */
static bool is_active(const struct control *control, const struct control_need *need, const struct place_model *model)
{
    return control->stepped_us < need->demand->active_until_us && !model->standing.is_background;
}

static bool is_recent(const struct control *control, const struct control_need *need)
{
    return (need->demand->until_us - control->stepped_us) / 1000 >= DEMAND_MS - DEMAND_ACTIVE_MS;
}

void control_survey_open(struct control_survey *survey, const struct control *control, const struct fsm *fsm,
                         const struct place_input *input, struct place_model *models)
{
    *survey = (struct control_survey){0};
    if (control->demands.count == 0) {
        return;
    }
    survey->needs = mem_new_array(struct control_need, control->demands.count);
    survey->rules = mem_new_array(struct place_rules, fsm->models.count);
    survey->reaches = mem_new_array(struct place_reach, input->models_count);
    survey->covered = mem_new_array(uint64_t, input->models_count);
    for (size_t i = 0; i < control->demands.count; i++) {
        const struct demand *demand = &control->demands.items[i];
        const struct control_need need = {.demand = demand,
                                          .within = rule_of(fsm, demand, control->stepped_us),
                                          .model = fsm_table_bound(&fsm->models, demand->model)};
        survey->needs[survey->needs_count] = need;
        survey->needs_count += need.within != NULL;
    }
    qsort(survey->needs, survey->needs_count, sizeof(*survey->needs), compare_needs);
    for (struct control_need *need = survey->needs; need < survey->needs + survey->needs_count; need++) {
        need->rule =
            place_rules_add(&survey->rules[need->model], need->within, is_active(control, need, &models[need->model]));
        survey->rules[need->model].recent |= is_recent(control, need) ? need->rule : 0;
    }
    for (size_t i = 0; i < input->models_count; i++) {
        const size_t at = fsm_table_bound(&fsm->models, models[i].name);
        models[i].rules =
            fsm_model(fsm, models[i].name) != NULL && survey->rules[at].count > 0 ? &survey->rules[at] : NULL;
    }
    place_survey(input, survey->reaches);
    for (size_t i = 0; i < fsm->models.count; i++) {
        place_grow(&models[i], &survey->reaches[i], FSM_AT(fsm->models, fsm_model, i)->spec->replicas_max);
    }
}

void control_survey_free(struct control_survey *survey)
{
    mem_free(survey->needs);
    mem_free(survey->rules);
    mem_free(survey->reaches);
    mem_free(survey->covered);
}

/* ---- for operators ----------------------------------------------------------------------------------------------- */

static const struct proto_view_model *model_of(const struct fsm *fsm, const struct control_need *need)
{
    return FSM_AT(fsm->models, fsm_model, need->model)->spec;
}

static bool is_served(const struct control_survey *survey, const struct control_need *need)
{
    return (survey->reaches[need->model].served & need->rule) != 0;
}

/* It has a replica or is getting one, or its model could wake inside. */
static bool is_covered(const struct control_survey *survey, const struct fsm *fsm, const struct control_need *need)
{
    const bool rests = model_of(fsm, need)->rest == PROTO_REST_RESTING;
    return ((rests ? survey->reaches[need->model].possible : survey->covered[need->model]) & need->rule) != 0;
}

void control_demand_note(struct control *control, const struct fsm *fsm, const struct control_survey *survey)
{
    for (size_t i = 0; i < survey->needs_count; i++) {
        const struct control_need *need = &survey->needs[i];
        if (model_of(fsm, need)->rest != PROTO_REST_RESTING) {
            demand_judge(&control->demands.items[need->demand - control->demands.items], is_covered(survey, fsm, need),
                         control->stepped_us);
        }
    }
}

enum status control_survey_compare(const struct control_survey *before, const struct control_survey *after,
                                   const struct fsm *fsm, const char *node, bool drains, struct error *error)
{
    char names[NAMES_BYTES] = "";
    bool has_more = false;
    for (size_t i = 0; i < before->needs_count; i++) {
        const struct control_need *need = &before->needs[i];
        const size_t used = strlen(names);
        const bool is_cut = drains ? is_covered(before, fsm, need) && !is_covered(after, fsm, need)
                                   : is_served(before, need) && !is_served(after, need);
        if (is_cut &&
            (size_t)snprintf(names + used, sizeof(names) - used, "%stenant %s (%s) from %s", used > 0 ? ", " : "",
                             need->demand->tenant, need->within, need->demand->model) >= sizeof(names) - used) {
            names[used] = '\0';
            has_more = true;
        }
    }
    /* The Ansible module `drain` looks for "would cut off". */
    return names[0] == '\0' ? STATUS_OK
                            : error_set(error, STATUS_LIMIT, "that would cut off %s%s: no node there but %s %s", names,
                                        has_more ? " and more" : "", node, drains ? "has room for it" : "serves it");
}

/* NULL: it is served, or will be once its model has woken. */
static const char *why_unserved(const struct control_survey *survey, const struct fsm *fsm,
                                const struct control_need *need)
{
    const struct proto_view_model *model = model_of(fsm, need);
    const struct place_reach *reach = &survey->reaches[need->model];
    if (need->rule == 0 || is_served(survey, need)) {
        return NULL;
    }
    if (is_covered(survey, fsm, need)) {
        return model->rest == PROTO_REST_AWAKE ? "its replica there is not ready"
               : need->demand->unmet_us != 0
                   ? "it got no replica there when it was last awake; free memory there, or raise its --replicas"
                   : NULL;
    }
    if (model->urls_count > 0) {
        return "attached servers are outside every region; run the model on nodes with that label";
    }
    if ((reach->possible & need->rule) == 0) {
        return "no node in service there can run it; add, label or undrain one, or change the model's --on";
    }
    return reach->replicas > settings_replicas_max(model)
               ? "other regions need all of its replicas; raise the model's --replicas"
               : "no node there has room for it, or can get its files; add a node, or free memory";
}

static void add_labels(struct map *set, const struct labels *labels)
{
    for (size_t i = 0; i < labels->count; i++) {
        CHECK(map_put(set, bytes_of_text(labels->list[i]), set) == STATUS_OK);
    }
}

/* Lists the confined tenants that no model could serve, whether or not they have sent requests. */
static void tell_stranded(const struct control *control, const struct fsm *fsm, struct proto_status *status)
{
    const bool knows_routers = control->stepped_us >= control->leading_since_us + ROUTERS_HEARD_US;
    struct map of_nodes, of_routers;
    map_init(&of_nodes, SIZE_MAX);
    map_init(&of_routers, SIZE_MAX);
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        add_labels(&of_nodes, &FSM_AT(fsm->nodes, fsm_node, i)->labels);
    }
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (control->stepped_us < router->heard_us + ROUTER_GONE_US) {
            add_labels(&of_routers, &router->labels);
        }
    }
    for (size_t i = 0; i < fsm->tenants.count && status->unserved_count < UNSERVED_MAX; i++) {
        const struct fsm_tenant *tenant = FSM_AT(fsm->tenants, fsm_tenant, i);
        const struct bytes within = tenant->spec->within;
        const bool lacks_node = map_get(&of_nodes, within) == NULL;
        if (within.length > 0 && (lacks_node || (knows_routers && map_get(&of_routers, within) == NULL))) {
            status->unserved[status->unserved_count++] = (struct proto_unserved){
                .tenant = bytes_of_text(tenant->name),
                .within = within,
                .reason = bytes_of_text(lacks_node ? "no node has that label; set it with `shoal node set NODE --label`"
                                                   : "no router with that label reports; start one with --label")};
        }
    }
    map_free(&of_nodes);
    map_free(&of_routers);
}

void control_tell_unserved(const struct control *control, const struct fsm *fsm, struct arena *arena,
                           struct proto_status *status)
{
    status->unserved = arena_alloc_array(
        arena, MIN_OF(control->demands.count + fsm->tenants.count, (size_t)UNSERVED_MAX), sizeof(*status->unserved));
    if (status->unserved == NULL) {
        return;
    }
    struct control_survey survey = control_survey(control, fsm, true);
    for (size_t i = 0; i < survey.needs_count; i++) {
        const struct control_need *need = &survey.needs[i];
        const char *reason = why_unserved(&survey, fsm, need);
        if (reason != NULL) {
            status->unserved[status->unserved_count++] =
                (struct proto_unserved){.tenant = bytes_of_text(need->demand->tenant),
                                        .within = bytes_of_text(need->within),
                                        .model = bytes_of_text(need->demand->model),
                                        .reason = bytes_of_text(reason),
                                        .is_idle = !is_recent(control, need)};
        }
    }
    control_survey_free(&survey);
    tell_stranded(control, fsm, status);
}

void control_tell_demands(const struct control *control, const struct fsm *fsm, struct arena *arena,
                          struct proto_nodes *nodes)
{
    struct control_survey survey = control_survey(control, fsm, false);
    nodes->demands = arena_alloc_array(arena, survey.needs_count + 1, sizeof(*nodes->demands));
    for (size_t i = 0; nodes->demands != NULL && i < survey.needs_count; i++) {
        const struct demand *demand = survey.needs[i].demand;
        nodes->demands[nodes->demands_count++] =
            (struct proto_demand){.tenant = bytes_of_text(demand->tenant),
                                  .model = bytes_of_text(demand->model),
                                  .left_ms = demand_ms_until(demand->until_us, control->stepped_us),
                                  .active_ms = demand_ms_until(demand->active_until_us, control->stepped_us)};
    }
    control_survey_free(&survey);
}
