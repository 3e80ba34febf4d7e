/* cli/manifest/manifest_capacity.c: see manifest_capacity.h. */
#include "cli/manifest/manifest_capacity.h"

#include "base/amounts.h"
#include "base/check.h"
#include "proto/capacity.h"

enum amount { MODELS, REPLICAS, STAGES, MODEL_TEXTS, TENANTS, KEYS, KEY_MODELS, BUDGETS, ALLOWANCES, ALERTS, AMOUNTS };

static const char *const names[AMOUNTS] = {
    [MODELS] = "models",
    [REPLICAS] = "replicas",
    [STAGES] = "pipeline stages of all replicas",
    [MODEL_TEXTS] = "bytes of models' paths, sources, file lists and engine arguments",
    [TENANTS] = "tenants",
    [KEYS] = "API keys",
    [KEY_MODELS] = "model names in all keys",
    [BUDGETS] = "budgets",
    [ALLOWANCES] = "entries under per_model",
    [ALERTS] = "budget alert URLs",
};

static const uint64_t maximums[AMOUNTS] = {
    [MODELS] = CAPACITY_MODELS,
    [REPLICAS] = CAPACITY_REPLICAS,
    [STAGES] = CAPACITY_STAGES,
    [MODEL_TEXTS] = CAPACITY_MODEL_TEXTS,
    [TENANTS] = CAPACITY_TENANTS,
    [KEYS] = CAPACITY_KEYS,
    [KEY_MODELS] = CAPACITY_KEY_MODELS,
    [BUDGETS] = CAPACITY_BUDGETS,
    [ALLOWANCES] = CAPACITY_ALLOWANCES,
    [ALERTS] = CAPACITY_ALERTS,
};

static void add(uint64_t sums[AMOUNTS], enum manifest_kind kind, const struct manifest_record *record)
{
    const struct proto_view_model *model = &record->model;
    if (kind == MANIFEST_MODEL) {
        sums[MODELS]++;
        sums[REPLICAS] += model->replicas;
        sums[STAGES] += model->replicas * settings_stages(model);
        sums[MODEL_TEXTS] += model->path.length + model->source.length + model->files.length +
                             settings_arguments_bytes(model->engine_args, model->engine_args_count) +
                             settings_variables_bytes(model);
    }
    sums[TENANTS] += kind == MANIFEST_TENANT;
    sums[ALLOWANCES] += kind == MANIFEST_ALLOWANCE;
    sums[KEYS] += kind == MANIFEST_KEY;
    sums[KEY_MODELS] += record->key.models_count;
    sums[ALERTS] += record->alert_url.length > 0;
    for (size_t i = 0; i < BUDGET_KINDS; i++) {
        sums[BUDGETS] += record->budgets[i] != 0;
    }
}

static enum status refuse(enum amount amount, uint64_t count, struct error *error)
{
    char most[AMOUNTS_COUNT_BYTES], made[AMOUNTS_COUNT_BYTES];
    return error_set(error, STATUS_LIMIT, "a cluster can have at most %s %s; this file would make %s",
                     amounts_count(maximums[amount], most), names[amount], amounts_count(count, made));
}

enum status manifest_capacity_check(const struct proto_fleet *state, const struct manifest *present,
                                    const struct manifest_changes *changes, struct error *error)
{
    uint64_t before[AMOUNTS] = {0}, added[AMOUNTS] = {0}, removed[AMOUNTS] = {0};
    for (size_t i = 0; i < present->count; i++) {
        add(before, present->items[i].kind, &present->items[i].record);
    }
    for (size_t i = 0; i < state->keys_count; i++) { /* the earlier hashes of rotated keys are not items */
        before[KEYS] += state->keys[i].replaced;
        before[KEY_MODELS] += state->keys[i].replaced ? state->keys[i].models_count : 0;
    }
    for (size_t at = 0; at < changes->count; at++) {
        const struct manifest_change *change = &changes->list[at];
        const enum manifest_kind kind = (change->present != NULL ? change->present : change->wanted)->kind;
        if (change->present != NULL) {
            add(removed, kind, &change->present->record);
        }
        if (change->action != MANIFEST_REMOVE) {
            add(added, kind, &change->record);
        }
    }
    for (enum amount amount = MODELS; amount < AMOUNTS; amount++) {
        const uint64_t after = before[amount] + added[amount] - removed[amount];
        if (after > before[amount] && after > maximums[amount]) {
            return refuse(amount, after, error);
        }
    }
    return STATUS_OK;
}
