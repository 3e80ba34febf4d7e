/* cli/models/cutoff.c: see cutoff.h. */
#include "cli/models/cutoff.h"

#include <stdio.h>

#include "base/mem.h"
#include "cli/models/rolling.h"

/* One of `labels` and `model` is NULL. */
static enum status confirm(struct manage *manage, const struct forecast_disks *disks,
                           const struct proto_cmd_node_labels *labels, const struct proto_view_model *model,
                           const char *also, struct error *error)
{
    const struct proto_fleet *state;
    const enum status status = operator_fleet(manage->channel, false, manage_ms_left(manage), &state, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct proto_view_model *models = mem_new_array(struct proto_view_model, state->models_count);
    struct proto_view_node *nodes = mem_new_array(struct proto_view_node, state->nodes_count);
    for (size_t i = 0; i < state->models_count; i++) {
        models[i] = model != NULL && bytes_equal(state->models[i].name, model->name) ? *model : state->models[i];
    }
    for (size_t i = 0; i < state->nodes_count; i++) {
        nodes[i] = state->nodes[i];
        if (labels != NULL && bytes_equal(nodes[i].name, labels->name)) {
            nodes[i].labels = labels->labels;
            nodes[i].labels_count = labels->labels_count;
        }
    }
    const struct forecast_wish wish = {.models = models, .models_count = state->models_count, .nodes = nodes};
    struct forecast forecast;
    struct buf what;
    buf_init(&what, MANAGE_QUESTION_BYTES_MAX);
    forecast_make(state, disks, &wish, &forecast);
    buf_printf(&what, "%s%s%s", also, also[0] != '\0' && forecast.cuts_off.length > 0 ? " " : "",
               buf_text(&forecast.cuts_off));
    if (manage->options->yes && forecast.cuts_off.length > 0) {
        fprintf(stderr, "Warning: %s\n", buf_text(&forecast.cuts_off));
    }
    forecast_free(&forecast);
    mem_free(models);
    mem_free(nodes);
    const enum status confirmed = what.length > 0 ? manage_confirm(manage, buf_text(&what), error) : STATUS_OK;
    buf_free(&what);
    return confirmed;
}

enum status cutoff_confirm_labels(struct manage *manage, const struct proto_cmd_node_labels *labels, const char *also,
                                  struct error *error)
{
    struct forecast_disks disks = {0};
    rolling_ask_for_disks(manage, &disks);
    const enum status status = confirm(manage, &disks, labels, NULL, also, error);
    forecast_disks_free(&disks);
    return status;
}

enum status cutoff_confirm_model(struct manage *manage, const struct proto_view_model *after, struct error *error)
{
    struct forecast_disks disks = {0};
    rolling_ask_for_disks(manage, &disks);
    const enum status status = disks.demands_count > 0 ? confirm(manage, &disks, NULL, after, "", error) : STATUS_OK;
    forecast_disks_free(&disks);
    return status;
}
