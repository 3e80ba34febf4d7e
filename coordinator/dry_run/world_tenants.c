/* coordinator/dry_run/world_tenants.c: follows each confined tenant's demand for a model through placement, and names the tenants
 * that the change would leave without a replica inside their region. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/dry_run/world.h"

/* How a model stands towards one tenant's residency rule. */
struct standing {
    bool possible, placed, served; /* as in place_reach */
    bool rests;
};

struct world_need {
    struct standing before, now;
    size_t looks; /* since the commands; 0: they have ended the demand */
    bool dropped; /* it loses its last replica with the commands themselves, */
    bool paused;  /* or at any later step */
};

static struct standing standing_of(const struct control_survey *survey, const struct control_need *need,
                                   const struct fsm *fsm)
{
    const struct place_reach *reach = &survey->reaches[need->model];
    return (struct standing){.possible = (reach->possible & need->rule) != 0,
                             .placed = (reach->placed & need->rule) != 0,
                             .served = (reach->served & need->rule) != 0,
                             .rests = FSM_AT(fsm->models, fsm_model, need->model)->spec->rest == PROTO_REST_RESTING};
}

void world_tenants_open(struct world *world)
{
    struct control_survey survey = control_survey(&world->control, world->before, false);
    world->needs = world_array(world, world->control.demands.count, sizeof(*world->needs));
    for (const struct control_need *need = survey.needs; need < survey.needs + survey.needs_count; need++) {
        world->needs[need->demand - world->control.demands.items].before = standing_of(&survey, need, world->before);
    }
    control_survey_free(&survey);
}

void world_tenants_look(struct world *world, const struct control_question *question)
{
    for (size_t i = 0; i < question->survey.needs_count; i++) {
        const struct control_need *asked = &question->survey.needs[i];
        struct world_need *need = &world->needs[asked->demand - world->control.demands.items];
        need->now = standing_of(&question->survey, asked, &world->fsm);
        const bool is_missing = need->before.served && need->before.placed && !need->now.served;
        need->dropped |= is_missing && need->looks == 0;
        need->paused |= is_missing && !need->now.rests;
        need->looks++;
    }
}

/* The tenant's rule. NULL: it has none, the commands change it, or the tenant is known to be cut off. */
static const char *kept_rule(const struct world *world, const struct map *cut, const char *name)
{
    const struct fsm_tenant *before = fsm_tenant(world->before, name);
    const struct fsm_tenant *after = fsm_tenant(&world->fsm, name);
    if (before == NULL || after == NULL || map_get(cut, bytes_of_text(name)) != NULL) {
        return NULL;
    }
    const bool is_kept = after->spec->within.length > 0 && bytes_equal(before->spec->within, after->spec->within);
    return is_kept ? fsm_tenant_within(after) : NULL;
}

/* Every one is a warning, and a line of the operator's question. */
static void cut_off(struct world *world, const char *tenant, const char *within, const char *model, const char *until)
{
    char text[ERROR_TEXT_MAX];
    (void)snprintf(text, sizeof(text), "%.64s would have no %s%.96s within %.96s%s", tenant,
                   model[0] != '\0' ? "replica of " : "node", model, within, until);
    world_warn(world, "tenant %s", text);
    buf_printf(&world->cuts_off, "%sTenant %s.", world->cuts_off.length > 0 ? "\n" : "", text);
}

/* A model that rests needs only a node on which it could wake. */
static bool is_lost(const struct world_need *need)
{
    const bool had = need->before.rests ? need->before.possible : need->before.placed;
    const bool has = need->before.rests || need->now.rests ? need->now.possible : need->now.placed;
    return had && !has;
}

static void judge_demand(struct world *world, struct map *cut, const struct demand *demand,
                         const struct world_need *need)
{
    const char *within = kept_rule(world, cut, demand->tenant);
    if (within == NULL || need->looks == 0) {
        return;
    }
    if (is_lost(need) || need->dropped) {
        cut_off(world, demand->tenant, within, demand->model, is_lost(need) ? "" : " until one has loaded");
        CHECK(map_put(cut, bytes_of_text(demand->tenant), cut) == STATUS_OK);
    } else if (need->paused) {
        world_warn(world, "%s will not serve tenant %s until its new replica within %s has loaded", demand->model,
                   demand->tenant, within);
        world->answer.interrupts = true;
    }
}

static bool has_node_within(const struct fsm *fsm, const char *label)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct labels *labels = &FSM_AT(fsm->nodes, fsm_node, i)->labels;
        for (size_t j = 0; j < labels->count; j++) {
            if (strcmp(labels->list[j], label) == 0) {
                return true;
            }
        }
    }
    return false;
}

void world_tenants_judge(struct world *world)
{
    struct map cut;
    map_init(&cut, SIZE_MAX);
    for (size_t i = 0; i < world->control.demands.count; i++) {
        judge_demand(world, &cut, &world->control.demands.items[i], &world->needs[i]);
    }
    for (size_t i = 0; i < world->fsm.tenants.count; i++) { /* whether they have asked lately or not */
        const char *name = FSM_AT(world->fsm.tenants, fsm_tenant, i)->name;
        const char *within = kept_rule(world, &cut, name);
        if (within != NULL && !has_node_within(&world->fsm, within) && has_node_within(world->before, within)) {
            cut_off(world, name, within, "", "");
        }
    }
    map_free(&cut);
}
