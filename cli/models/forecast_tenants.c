/* cli/models/forecast_tenants.c: see forecast_tenants.h. */
#include "cli/models/forecast_tenants.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"

/* A model as it shall be, and what becomes of its rules. */
struct followed {
    const struct proto_view_model *record;
    struct place_rules rules;
    struct place_reach before, now;
    bool rested, rests;
    uint64_t dropped; /* rules that lose their last replica with the change itself, */
    uint64_t paused;  /* or at any later step */
};

struct need {
    const struct followed *model; /* NULL: the change removes it, or the tenant's rule */
    char within[LABEL_BYTES];
    uint64_t rule;
};

struct forecast_tenants {
    const struct proto_fleet *state;
    const struct forecast_disks *disks;
    const struct forecast_wish *wish;
    struct map confined;     /* tenants that keep their rules, and are not known to be cut off */
    struct map by_name;      /* of the models, those with rules */
    struct followed *models; /* as in the wish */
    struct need *needs;      /* one for each demand */
    size_t looks;
};

struct forecast_tenants *forecast_tenants_open(const struct proto_fleet *state, const struct forecast_disks *disks,
                                               const struct forecast_wish *wish)
{
    struct forecast_tenants *tenants = mem_new(struct forecast_tenants);
    *tenants = (struct forecast_tenants){.state = state,
                                         .disks = disks,
                                         .wish = wish,
                                         .models = mem_new_array(struct followed, wish->models_count),
                                         .needs = mem_new_array(struct need, disks->demands_count)};
    map_init(&tenants->confined, SIZE_MAX);
    map_init(&tenants->by_name, SIZE_MAX);
    for (size_t i = 0; i < state->tenants_count; i++) {
        if (state->tenants[i].within.length > 0) {
            CHECK(map_put(&tenants->confined, state->tenants[i].name, &state->tenants[i]) == STATUS_OK);
        }
    }
    for (size_t i = 0; i < wish->released_count; i++) {
        (void)map_remove(&tenants->confined, wish->released[i]);
    }
    for (size_t i = 0; i < disks->demands_count; i++) {
        const struct forecast_demand *demand = &disks->demands[i];
        const struct proto_view_tenant *tenant = map_get(&tenants->confined, bytes_of_text(demand->tenant));
        for (size_t at = 0; tenant != NULL && at < wish->models_count; at++) {
            struct followed *model = &tenants->models[at];
            struct need *need = &tenants->needs[i];
            if (bytes_is(wish->models[at].name, demand->model)) {
                model->record = &wish->models[at];
                need->model = model;
                bytes_to_text(need->within, sizeof(need->within), tenant->within);
                need->rule = place_rules_add(&model->rules, need->within, demand->is_active);
                CHECK(map_put(&tenants->by_name, model->record->name, model) == STATUS_OK);
            }
        }
    }
    return tenants;
}

void forecast_tenants_look(struct forecast_tenants *tenants, const struct place_input *input,
                           struct place_model *models)
{
    if (tenants->by_name.count == 0) {
        return;
    }
    struct place_reach *reaches = mem_new_array(struct place_reach, input->models_count);
    for (size_t i = 0; i < input->models_count; i++) {
        const struct followed *model = map_get(&tenants->by_name, bytes_of_text(models[i].name));
        models[i].rules = model != NULL ? &model->rules : NULL;
    }
    place_survey(input, reaches);
    for (size_t i = 0; i < input->models_count; i++) {
        struct followed *model = map_get(&tenants->by_name, bytes_of_text(models[i].name));
        if (model == NULL || models[i].is_former) {
            continue;
        }
        model->now = reaches[i];
        model->rests = models[i].replicas == 0;
        if (tenants->looks == 0) {
            model->before = model->now;
            model->rested = model->rests;
        }
        const uint64_t missing = model->before.served & model->before.placed & ~model->now.served;
        model->dropped |= tenants->looks == 1 ? missing : 0;
        model->paused |= model->rests ? 0 : missing;
        place_grow(&models[i], &reaches[i], model->record->replicas_max);
    }
    tenants->looks++;
    mem_free(reaches);
}

/* Every one is a warning, and a line of the question. */
static void cut_off(struct forecast *out, const char *tenant, const char *within, const char *model, const char *until)
{
    char text[ERROR_TEXT_MAX];
    snprintf(text, sizeof(text), "%.64s would have no %s%.96s within %.96s%s", tenant,
             model[0] != '\0' ? "replica of " : "node", model, within, until);
    forecast_warn(out, "tenant %s", text);
    buf_printf(&out->cuts_off, "%sTenant %s.", out->cuts_off.length > 0 ? "\n" : "", text);
}

static void judge_need(struct forecast_tenants *tenants, const struct forecast_demand *demand, const struct need *need,
                       struct forecast *out)
{
    const struct followed *model = need->model;
    const uint64_t had = model->rested ? model->before.possible : model->before.placed;
    const uint64_t lost = had & ~(model->rested || model->rests ? model->now.possible : model->now.placed);
    if (((lost | model->dropped) & need->rule) != 0) {
        cut_off(out, demand->tenant, need->within, demand->model,
                (lost & need->rule) != 0 ? "" : " until one has loaded");
        (void)map_remove(&tenants->confined, bytes_of_text(demand->tenant));
    } else if ((model->paused & need->rule) != 0) {
        forecast_warn(out, "%s will not serve tenant %s until its new replica within %s has loaded", demand->model,
                      demand->tenant, need->within);
        out->interrupts = true;
    }
}

/* Whether they have asked lately or not. */
static void judge_labels(const struct forecast_tenants *tenants, struct forecast *out)
{
    const struct proto_fleet *state = tenants->state;
    struct map gone;
    map_init(&gone, SIZE_MAX);
    for (size_t i = 0; i < state->nodes_count; i++) {
        for (size_t j = 0; j < state->nodes[i].labels_count; j++) {
            CHECK(map_put(&gone, state->nodes[i].labels[j].name, &gone) == STATUS_OK);
        }
    }
    for (size_t i = 0; i < state->nodes_count; i++) {
        for (size_t j = 0; j < tenants->wish->nodes[i].labels_count; j++) {
            (void)map_remove(&gone, tenants->wish->nodes[i].labels[j].name);
        }
    }
    for (size_t i = 0; gone.count > 0 && i < state->tenants_count; i++) {
        const struct proto_view_tenant *tenant = map_get(&tenants->confined, state->tenants[i].name);
        char name[PLACE_NAME_MAX + 1], within[LABEL_BYTES];
        if (tenant != NULL && map_get(&gone, tenant->within) != NULL) {
            cut_off(out, bytes_to_text(name, sizeof(name), tenant->name),
                    bytes_to_text(within, sizeof(within), tenant->within), "", "");
        }
    }
    map_free(&gone);
}

void forecast_tenants_close(struct forecast_tenants *tenants, struct forecast *out)
{
    for (size_t i = 0; i < tenants->disks->demands_count; i++) {
        if (tenants->needs[i].model != NULL) {
            judge_need(tenants, &tenants->disks->demands[i], &tenants->needs[i], out);
        }
    }
    judge_labels(tenants, out);
    map_free(&tenants->confined);
    map_free(&tenants->by_name);
    mem_free(tenants->models);
    mem_free(tenants->needs);
    mem_free(tenants);
}
