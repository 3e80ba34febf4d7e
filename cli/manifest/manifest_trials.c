/* cli/manifest/manifest_trials.c: see manifest_trials.h. */
#include "cli/manifest/manifest_trials.h"

#include "base/check.h"
#include "cli/client/readiness.h"
#include "cli/models/rollout_view.h"
#include "proto/policy.h"
#include "proto/trial.h"

static bool restarts(const struct manifest_change *change)
{
    return change->action == MANIFEST_CHANGE && change->present->kind == MANIFEST_MODEL &&
           (settings_effects(&change->present->record.model, &change->record.model) & SETTING_RESTARTS_ENGINES) != 0;
}

/* NULL: the model stays as it is. Models come first among the changes. */
static const struct manifest_change *change_of(const struct manifest_changes *changes, struct bytes model)
{
    for (size_t i = 0; i < changes->count; i++) {
        const struct manifest_change *change = &changes->list[i];
        const struct manifest_item *item = change->wanted != NULL ? change->wanted : change->present;
        if (item->kind != MANIFEST_MODEL || bytes_equal(item->name, model)) {
            return item->kind == MANIFEST_MODEL && change->action != MANIFEST_STAY ? change : NULL;
        }
    }
    return NULL;
}

static const struct proto_view_model *model_of(const struct proto_fleet *state, struct bytes name)
{
    return manage_find_model(&(struct proto_wanted){.models = state->models, .models_count = state->models_count},
                             name);
}

void manifest_trials_end(const struct proto_fleet *state, bool ends_any, struct manifest_changes *changes)
{
    for (size_t i = 0; i < changes->count; i++) {
        struct manifest_change *change = &changes->list[i];
        struct proto_view_model *model = &change->record.model;
        for (size_t j = 0; model->on_trial && j < state->formers_count; j++) {
            const struct proto_view_model *former = &state->formers[j];
            if (former->version != model->fallback || !bytes_equal(former->name, model->name) || !restarts(change)) {
                continue;
            }
            change->goes_back = trial_runs_alike(former, model);
            change->fallback = change->goes_back || ends_any ? former : NULL;
            if (change->goes_back) { /* its files need not be on this machine */
                model->files = former->files;
                model->memory_bytes = former->memory_bytes;
            }
        }
    }
}

/* Replicas that have no node, or have lost theirs, don't count as long as another one serves. */
static bool serves(const struct proto_status *progress, const char *name, const struct proto_view_model *model)
{
    struct readiness state;
    readiness_read(progress, name, &state);
    if (model->on_trial || state.outdated > 0) {
        return false;
    }
    if (state.is_adapter) {
        return state.pending + state.failed == 0;
    }
    return state.rests || state.ready >= settings_replicas_floor(model) ||
           (state.ready > 0 && state.loading + state.failed == 0);
}

void manifest_trials_await(const struct proto_fleet *state, const struct proto_status *progress,
                           const struct manifest *wanted, const struct manifest_changes *changes,
                           struct rolling *rolling)
{
    for (size_t i = 0; i < wanted->count && wanted->items[i].kind == MANIFEST_MODEL; i++) {
        const struct bytes name = wanted->items[i].name;
        const struct manifest_change *change = change_of(changes, name);
        const struct proto_view_model *before = model_of(state, name);
        const struct proto_view_model *after = change != NULL ? &change->record.model : before;
        CHECK(after != NULL);
        const unsigned effects = before == NULL   ? SETTING_RESTART
                                 : change == NULL ? 0
                                                  : settings_effects(&change->present->record.model, after);
        const bool is_earlier =
            (effects & SETTING_RESTARTS_ENGINES) == 0 && !serves(progress, (const char *)name.data, before);
        if (is_earlier || (effects & ~(unsigned)SETTING_ROUTING) != 0) {
            struct rolling_model *added = rolling_add(rolling, name, settings_replicas_floor(after));
            added->is_earlier = is_earlier;
            added->index = is_earlier && before->on_trial ? before->version : state->index + 1;
        }
    }
}
