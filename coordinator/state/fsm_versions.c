/* coordinator/state/fsm_versions.c: versions of a model. From format level 2 on, a change that restarts engines begins one,
 * numbered by the command's index:
 *
 *   ON TRIAL ──promote──▶ CURRENT ──next change──▶ FORMER ──no replica, nobody's fallback──▶ gone
 *      │                     ▲                     │  ▲
 *      │                     └──── as fallback ────┘  │
 *      └──── withdraw, or the next change ────────────┘
 *
 * The model's own record is always the version that is wanted, so all that reads models needs to know nothing of this. A
 * former version is a copy of the record as it was. A replica runs one version for life. The leader decides when to promote,
 * withdraw and retire (sched/placement/place_roll.c; for an adapter, which has no replicas, control/control_adapters.c). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/levels.h"
#include "proto/trial.h"

struct former_key {
    char text[FSM_NAME_MAX + 1];
};

static struct former_key key_of(struct bytes model, uint64_t version)
{
    struct former_key key;
    snprintf(key.text, sizeof(key.text), "%.*s@%" PRIu64, (int)model.length, (const char *)model.data, version);
    return key;
}

const struct fsm_model *fsm_version(const struct fsm *fsm, const char *model, uint64_t version)
{
    const struct fsm_model *current = fsm_model(fsm, model);
    return current == NULL || current->spec->version == version
               ? current
               : fsm_table_find(&fsm->formers, key_of(bytes_of_text(model), version).text);
}

const struct fsm_model *fsm_replica_model(const struct fsm *fsm, const struct fsm_replica *replica)
{
    return fsm_version(fsm, replica->model, replica->version);
}

bool fsm_replica_is_outdated(const struct fsm *fsm, const struct fsm_replica *replica)
{
    const struct fsm_model *current = fsm_model(fsm, replica->model);
    return current != NULL && current->spec->version != replica->version;
}

void fsm_version_note_capacity(struct fsm *fsm, const struct fsm_replica *replica)
{
    const struct fsm_model *version = fsm_replica_model(fsm, replica);
    if (fsm->level < PROTO_FIELD_LEVEL(view_model, capacity_tokens) || version == NULL ||
        replica->state != PROTO_REPLICA_READY) {
        return;
    }
    if (fsm_take(&version->spec->capacity_tokens, MIN_OF(replica->context_tokens, replica->pool_tokens))) {
        fsm_touch(fsm);
    }
}

/* ---- former versions --------------------------------------------------------------------------------------------- */

static void put_former(struct fsm *fsm, const struct proto_view_model *spec, const struct labels *on)
{
    fsm_model_set(fsm_table_put(&fsm->formers, key_of(spec->name, spec->version).text, sizeof(struct fsm_model)), spec,
                  on);
}

static void keep_former(struct fsm *fsm, const struct proto_view_model *spec, const struct labels *on)
{
    struct proto_view_model copy = *spec;
    settings_copy_state(&copy, &(struct proto_view_model){.version = spec->version,
                                                          .weights = spec->weights,
                                                          .cache_generation = spec->cache_generation,
                                                          .capacity_tokens = spec->capacity_tokens});
    put_former(fsm, &copy, on);
}

bool fsm_former_take(struct fsm *fsm, const struct proto_view_model *from)
{
    struct labels on;
    if (from->name.length == 0 || fsm->formers.count == FSM_FORMERS_MAX ||
        !fsm_labels_read(from->on, from->on_count, &on, &(struct fsm_outcome){0})) {
        return false;
    }
    put_former(fsm, from, &on);
    return true;
}

static bool is_needed(const struct fsm *fsm, const struct proto_view_model *former)
{
    const struct fsm_model *current = fsm_model(fsm, (const char *)former->name.data);
    if (current == NULL || current->spec->version == former->version) {
        return false;
    }
    bool needed = current->spec->on_trial && current->spec->fallback == former->version;
    needed |= settings_are_of_adapter(former) && fsm->level >= PROTO_COMMAND_LEVEL(cmd_former_remove);
    const struct fsm_table replicas = fsm_replicas_of(fsm, current->name);
    for (size_t i = 0; i < replicas.count && !needed; i++) {
        needed = FSM_AT(replicas, fsm_replica, i)->version == former->version;
    }
    return needed;
}

void fsm_formers_sweep(struct fsm *fsm)
{
    for (size_t i = fsm->formers.count; i-- > 0;) {
        const struct fsm_model *former = FSM_AT(fsm->formers, fsm_model, i);
        if (!is_needed(fsm, former->spec)) {
            mem_free(former->spec);
            fsm_table_remove(&fsm->formers, former->name);
        }
    }
}

/* ---- from one version to another --------------------------------------------------------------------------------- */

bool fsm_version_rolls(const struct fsm *fsm, const struct fsm_model *model)
{
    const char *host = fsm_host(fsm, model->name);
    bool rolls = model->spec->on_trial, has_failed = false;
    const struct fsm_table replicas = fsm_replicas_of(fsm, host);
    for (size_t i = 0; i < replicas.count && !rolls; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        rolls = replica->stages_count > 0 && !replica->leaving &&
                (replica->state != PROTO_REPLICA_FAILED || replica->life.was_ready);
        has_failed = has_failed || replica->state == PROTO_REPLICA_FAILED;
    }
    const bool is_at_zero = fsm_model(fsm, host) != NULL && fsm_model(fsm, host)->spec->rest != PROTO_REST_AWAKE;
    return rolls ||
           (fsm->level >= TRIAL_LEVEL && !has_failed && (is_at_zero || fsm_adapters_of(fsm, model->name).count > 0));
}

/* Replaces the model's record. The replicas of the version that it had stay if they may have streams, or if they belong to
 * a proven version and have a place. */
static void switch_to(struct fsm *fsm, struct fsm_model *model, const struct proto_view_model *next,
                      const struct labels *on)
{
    const uint64_t version = model->spec->version;
    const bool was_on_trial = model->spec->on_trial;
    fsm_reassign(fsm, fsm->index, model->name);
    keep_former(fsm, model->spec, &model->on);
    fsm_model_set(model, next, on);
    model->spec->changed_index = fsm->index;
    for (size_t i = fsm->replicas.count; i-- > 0;) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const bool stays = was_on_trial ? replica->state == PROTO_REPLICA_READY : replica->stages_count > 0;
        if (strcmp(replica->model, model->name) == 0 && replica->version == version && !stays) {
            fsm_forget_replica(fsm, replica->name);
        }
    }
    fsm_formers_sweep(fsm);
    fsm_touch(fsm);
}

/* Nothing serves, so the replicas of the last version keep their names and are started again as those of the next. */
static void replace_in_place(struct fsm *fsm, struct fsm_model *model, const struct proto_view_model *next,
                             const struct labels *on)
{
    fsm_reassign(fsm, fsm->index, model->name);
    for (size_t i = fsm->replicas.count; i-- > 0;) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (strcmp(replica->model, model->name) != 0) {
            continue;
        }
        if (replica->version == model->spec->version && !replica->leaving) {
            replica->version = next->version;
            replica->life.was_ready = false;
        } else {
            fsm_forget_replica(fsm, replica->name);
        }
    }
    fsm_model_set(model, next, on);
    model->spec->changed_index = fsm->index;
    fsm_touch(fsm);
}

/* An adapter is tried on the nodes that run its base. */
static void wake_base(struct fsm *fsm, const struct fsm_model *adapter)
{
    struct fsm_model *base = fsm_table_find(&fsm->models, fsm_host(fsm, adapter->name));
    if (fsm->level >= TRIAL_LEVEL && base != NULL && base->spec->rest == PROTO_REST_RESTING) {
        base->spec->rest = PROTO_REST_WAKING;
        base->spec->rest_index = fsm->index;
    }
}

void fsm_version_begin(struct fsm *fsm, struct fsm_model *model, struct proto_view_model *after,
                       const struct labels *on, const struct proto_cmd_model_put *command)
{
    const struct proto_view_model *before = model->spec;
    after->version = fsm->index;
    after->capacity_tokens = 0;
    settings_clear_demotion(after); /* that was the last version's */
    after->on_trial = fsm_version_rolls(fsm, model);
    /* No stream may move between versions that a rollout compares. */
    const bool is_apart = command->has_new_files || (after->on_trial && fsm_rollout_is_asked(command));
    after->weights = is_apart || settings_change_weights(before, after) ? fsm->index : before->weights;
    if (after->on_trial) {
        after->fallback = before->on_trial ? before->fallback : before->version;
        switch_to(fsm, model, after, on);
        wake_base(fsm, model);
    } else {
        replace_in_place(fsm, model, after, on);
    }
}

static struct fsm_model *fallback_of(const struct fsm *fsm, const struct fsm_model *model)
{
    return fsm_table_find(&fsm->formers, key_of(model->spec->name, model->spec->fallback).text);
}

void fsm_version_amend(struct fsm *fsm, const struct fsm_model *model, const struct proto_view_model *after)
{
    struct fsm_model *fallback = model->spec->on_trial ? fallback_of(fsm, model) : NULL;
    if (fallback == NULL) {
        return;
    }
    struct proto_view_model amended = *fallback->spec;
    struct labels on;
    for (const struct setting *setting = settings; setting < settings + settings_count; setting++) {
        if (setting->effect != SETTING_FETCH && !setting_equal(setting, model->spec, after)) {
            setting_copy(setting, &amended, after);
        }
    }
    amended.cached_follows = after->cached_follows && amended.price_cached == amended.price_input;
    amended.replicas = MAX_OF(amended.replicas, amended.prefill_replicas + amended.decode_replicas);
    if (settings_scale(&amended)) {
        amended.replicas_max = MAX_OF(amended.replicas_max, settings_replicas_floor(&amended));
    } else {
        amended.replicas_min = 0;
    }
    CHECK(fsm_labels_read(amended.on, amended.on_count, &on, &(struct fsm_outcome){0})); /* both were read before */
    fsm_model_set(fallback, &amended, &on);
}

bool fsm_version_goes_back(const struct fsm *fsm, const struct fsm_model *model, const struct proto_view_model *after,
                           const struct proto_cmd_model_put *command)
{
    const struct fsm_model *fallback = model != NULL && model->spec->on_trial ? fallback_of(fsm, model) : NULL;
    return fsm->level >= TRIAL_LEVEL && fallback != NULL && !command->has_new_files &&
           (!trial_runs_alike(model->spec, after) ||
            (settings_effects(model->spec, after) & SETTING_RESTARTS_ENGINES) != 0) &&
           trial_runs_alike(fallback->spec, after);
}

void fsm_version_go_back(struct fsm *fsm, const struct fsm_model *model, struct proto_view_model *after)
{
    const struct proto_cmd_model_withdraw command = {.name = bytes_of_text(model->name),
                                                     .version = model->spec->version,
                                                     .reason = BYTES_LITERAL("an operator asked for the old version")};
    fsm_rollout_abort(fsm, model, "by a change back to the old version");
    fsm_apply_model_withdraw(fsm, &command, &(struct fsm_outcome){0});
    for (const struct setting *setting = settings; setting < settings + settings_count; setting++) {
        if ((setting->effect & SETTING_RESTARTS_ENGINES) != 0) { /* a default may be spelled out, or not */
            setting_copy(setting, after, model->spec);
        }
    }
    after->files = after->files.length > 0 ? after->files : model->spec->files;
    after->memory_bytes = model->spec->memory_bytes;
    settings_copy_state(after, model->spec);
}

/* ---- the leader's commands --------------------------------------------------------------------------------------- */

static struct fsm_model *find_trial(struct fsm *fsm, struct bytes text, uint64_t version, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(text, name) ? fsm_table_find(&fsm->models, name) : NULL;
    if (model == NULL || !model->spec->on_trial || model->spec->version != version || fallback_of(fsm, model) == NULL) {
        fsm_refuse(outcome, STATUS_CONFLICT, "version %" PRIu64 " of that model is not on trial", version);
        return NULL;
    }
    return model;
}

void fsm_apply_model_promote(struct fsm *fsm, const struct proto_cmd_model_promote *command,
                             struct fsm_outcome *outcome)
{
    struct fsm_model *model = find_trial(fsm, command->name, command->version, outcome);
    if (model != NULL && fsm_rollout_of_trial(fsm, model->spec) != NULL) {
        fsm_refuse(outcome, STATUS_CONFLICT, "version %" PRIu64 " has not passed its gates", command->version);
    } else if (model != NULL) {
        model->spec->on_trial = false;
        model->spec->fallback = 0;
        fsm_formers_sweep(fsm);
        fsm_touch(fsm);
    }
}

void fsm_apply_model_withdraw(struct fsm *fsm, const struct proto_cmd_model_withdraw *command,
                              struct fsm_outcome *outcome)
{
    struct fsm_model *model = find_trial(fsm, command->name, command->version, outcome);
    if (model == NULL) {
        return;
    }
    const struct fsm_model *fallback = fallback_of(fsm, model);
    const bool was_judged = fsm_rollout_of_trial(fsm, model->spec) != NULL;
    fsm_rollout_withdrawn(fsm, model->name, command->version, command->reason);
    struct proto_view_model back = *fallback->spec;
    back.withdrawn = command->version;
    back.withdrawn_index = fsm->index;
    back.withdrawn_reason = command->reason;
    if (fsm->level >= TRIAL_LEVEL) {
        trial_keep_settings(&back, model->spec);
    }
    settings_copy_scale(&back, model->spec);
    if (!fsm_names_are_free(fsm, model->name, &back, &(struct fsm_outcome){0})) { /* another model has taken an alias */
        back.aliases = model->spec->aliases;
        back.aliases_count = model->spec->aliases_count;
        back.weight = model->spec->weight;
    }
    switch_to(fsm, model, &back, &fallback->on);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (strcmp(replica->model, model->name) == 0 && replica->version == model->spec->version) {
            replica->retired_index = 0;
        } else if (strcmp(replica->model, model->name) == 0 && replica->version == command->version && was_judged) {
            replica->retired_index = fsm->index; /* it must not get one more request */
        }
    }
    fsm_deal_roles(fsm, model->name, true);
}

void fsm_apply_former_remove(struct fsm *fsm, const struct proto_cmd_former_remove *command,
                             struct fsm_outcome *outcome)
{
    const struct fsm_model *former = fsm_table_find(&fsm->formers, key_of(command->name, command->version).text);
    const struct fsm_model *model = former != NULL ? fsm_model(fsm, (const char *)former->spec->name.data) : NULL;
    if (model == NULL || !settings_are_of_adapter(former->spec) ||
        (model->spec->on_trial && model->spec->fallback == command->version)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "version %" PRIu64 " is gone, or still needed", command->version);
        return;
    }
    mem_free(former->spec);
    fsm_table_remove(&fsm->formers, former->name);
    fsm_reassign(fsm, fsm->index, model->name);
    fsm_touch(fsm);
}

void fsm_apply_replica_retire(struct fsm *fsm, const struct proto_cmd_replica_retire *command,
                              struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_replica *replica = fsm_name_of(command->replica, name) ? fsm_table_find(&fsm->replicas, name) : NULL;
    if (replica == NULL || !fsm_replica_is_outdated(fsm, replica)) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such replica of a former version");
    } else if (fsm_epoch_holds(fsm, name, command->expected_epoch, outcome) && replica->retired_index == 0) {
        replica->retired_index = fsm->index;
        fsm_touch(fsm);
    }
}
