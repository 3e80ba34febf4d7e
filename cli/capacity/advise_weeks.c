/* advise_weeks: see advise_weeks.h. */
#include "cli/capacity/advise_weeks.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/map.h"
#include "base/mem.h"
#include "proto/settings.h"

enum { HOUR_S = 3600 };

static bool may_have_plan(const struct proto_view_model *model, uint64_t hour)
{
    return model->created_s / HOUR_S + WEEK_HOURS <= hour && settings_replicas_min(model) > 0 &&
           model->schedule.length == 0 && !settings_are_attached(model);
}

/* NOT_FOUND: some rows are missing. */
static enum status add_usage(struct manage *manage, uint64_t hour, const struct map *by_name, struct error *error)
{
    struct proto_usage_ask question = {.from_hour = hour + 1 - WEEK_JUDGED_HOURS, .until_hour = hour + 1};
    const struct proto_usage *page;
    do {
        const enum status status =
            OPERATOR_ASK(manage->channel, &question, (uint64_t)(1000 * manage->options->timeout_s), &page, error);
        if (status != STATUS_OK || page->missing.length > 0) {
            return status != STATUS_OK ? status : STATUS_NOT_FOUND;
        }
        for (const struct proto_usage_row *row = page->rows; row < page->rows + page->rows_count; row++) {
            struct week_usage *usage = row->node.length == 0 ? map_get(by_name, row->model) : NULL;
            if (usage != NULL) {
                week_add(usage, row);
            }
        }
        question.since_index = question.since_index != 0 ? question.since_index : page->index;
        question.after = page->next;
    } while (question.after != 0);
    return STATUS_OK;
}

enum status weeks_plan(struct manage *manage, const struct proto_fleet *state, struct advised *models, size_t count,
                       struct error *error)
{
    const uint64_t hour = clock_wall_us() / 1000000 / HOUR_S;
    struct week_usage *usages = mem_new_array(struct week_usage, count + 1);
    struct map by_name;
    map_init(&by_name, SIZE_MAX);
    for (size_t i = 0; i < count; i++) {
        CHECK(!may_have_plan(models[i].model, hour) ||
              map_put(&by_name, models[i].model->name, &usages[i]) == STATUS_OK);
    }
    for (const struct proto_view_model *model = state->models; model < state->models + state->models_count; model++) {
        struct week_usage *base = settings_are_of_adapter(model) ? map_get(&by_name, model->base) : NULL;
        CHECK(base == NULL || map_put(&by_name, model->name, base) == STATUS_OK);
    }
    const enum status status = by_name.count > 0 ? add_usage(manage, hour, &by_name, error) : STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < count; i++) {
        const struct proto_view_model *model = models[i].model;
        if (may_have_plan(model, hour)) {
            models[i].week = week_plan(&usages[i], (struct schedule_range){(uint32_t)settings_replicas_min(model),
                                                                           (uint32_t)settings_replicas_max(model)});
        }
    }
    map_free(&by_name);
    mem_free(usages);
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}
