/* coordinator/state/fsm_models.c: the commands about models: what shall run, and what one replica of it takes. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/levels.h"
#include "proto/settings.h"

/* Logs and snapshots from before there were groups have 0 ranks and stages, and mean 1. */
static struct proto_view_model normalised(const struct proto_view_model *from)
{
    struct proto_view_model spec = *from;
    spec.ranks = MAX_OF(spec.ranks, (uint64_t)1);
    spec.stages = MAX_OF(spec.stages, (uint64_t)1);
    return spec;
}

static size_t texts_bytes(const struct proto_view_model *spec)
{
    size_t urls_bytes = 0;
    for (size_t i = 0; i < spec->urls_count; i++) {
        urls_bytes += 2 * (spec->urls[i].name.length + 1); /* its replica has it, too */
    }
    return spec->chat_template.length + spec->path.length + spec->golden.length + spec->source.length +
           spec->files.length + spec->served_name.length + spec->draft.length + spec->base.length +
           spec->tenant.length + 66 * spec->tenants_count + urls_bytes +
           settings_arguments_bytes(spec->engine_args, spec->engine_args_count) + settings_variables_bytes(spec) +
           spec->request_defaults.length + spec->schedule.length;
}

size_t fsm_model_texts_bytes(const struct fsm *fsm)
{
    size_t sum = 0;
    for (size_t i = 0; i < fsm->formers.count; i++) {
        sum += texts_bytes(FSM_AT(fsm->formers, fsm_model, i)->spec);
    }
    for (size_t i = 0; i < fsm->models.count; i++) {
        sum += texts_bytes(FSM_AT(fsm->models, fsm_model, i)->spec);
    }
    return sum;
}

/* Nothing is known of the stages' processes any more. */
static void forget_processes(struct fsm_replica *replica)
{
    memset(replica->endpoint, 0, sizeof(replica->endpoint));
    replica->class_id = replica->context_tokens = replica->pool_tokens = replica->incarnation = 0;
    for (size_t i = 0; i < replica->stages_count; i++) {
        memset(replica->stages[i].link, 0, sizeof(replica->stages[i].link));
        replica->stages[i].incarnation = 0;
    }
}

static bool runs_somewhere(const struct fsm *fsm, const char *name)
{
    const struct fsm_table replicas = fsm_replicas_of(fsm, fsm_host(fsm, name));
    size_t i = 0;
    while (i < replicas.count && FSM_AT(replicas, fsm_replica, i)->stages_count == 0) {
        i++;
    }
    return i < replicas.count;
}

/* Gives the current version's replicas new epochs, so that no stream continues on an engine with other settings. A
 * version that rolls out has no replicas yet. */
static void place_anew(struct fsm *fsm, uint64_t index, const char *model, bool other_layout)
{
    if (runs_somewhere(fsm, model)) {
        fsm_reassign(fsm, index, model);
    }
    for (size_t i = 0; i < fsm_replicas_of(fsm, model).count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm_replicas_of(fsm, model), fsm_replica, i);
        if (replica->stages_count == 0 || fsm_replica_is_outdated(fsm, replica)) {
            continue;
        }
        replica->epoch = index;
        replica->restarts = false;
        replica->verdict = (struct fsm_verdict){0};
        forget_processes(replica);
        if (other_layout) { /* the number of stages has changed, so the control loop must choose new nodes */
            fsm_group_replica(fsm, replica, false);
            memset(replica->stages, 0, sizeof(replica->stages));
            replica->stages_count = 0;
            fsm_group_replica(fsm, replica, true);
            replica->state = PROTO_REPLICA_PENDING;
            memset(replica->reason, 0, sizeof(replica->reason));
            snprintf(replica->reason, sizeof(replica->reason), "its layout changed");
        } else if (replica->state != PROTO_REPLICA_LOST) {
            replica->state = PROTO_REPLICA_PLACED;
        }
    }
}

/* Checks the command's preconditions: whether the model exists, and which command changed it last. */
static bool model_is_as_seen(const struct fsm_model *model, const char *name, const struct proto_cmd_model_put *command,
                             struct fsm_outcome *outcome)
{
    if (command->is_new && model != NULL) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a model %s already", name);
        return false;
    }
    if (command->expected_index != 0 && (model == NULL || model->spec->changed_index != command->expected_index)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "model %s was %s since you looked", name,
                   model == NULL ? "removed" : "changed");
        return false;
    }
    return true;
}

void fsm_model_set(struct fsm_model *model, const struct proto_view_model *from, const struct labels *on)
{
    const struct proto_view_model spec = normalised(from);
    if (!bytes_equal(model->spec != NULL ? model->spec->files : (struct bytes){0}, spec.files)) {
        proto_files_id(spec.files, model->files_id);
        model->files_bytes = proto_files_bytes(spec.files);
    }
    struct proto_view_model *last = model->spec; /* `from` may point into it */
    model->spec = settings_clone(&spec);
    mem_free(last);
    model->on = *on;
}

static void free_models(struct fsm_table *table)
{
    for (size_t i = 0; i < table->count; i++) {
        mem_free(FSM_AT(*table, fsm_model, i)->spec);
    }
    fsm_table_free(table);
}

void fsm_models_free(struct fsm *fsm)
{
    free_models(&fsm->models);
    free_models(&fsm->formers);
    fsm_table_free(&fsm->rollouts);
}

/* Whether the state has room for the model's texts beside those of the others, and for its last version if it rolls. */
static bool texts_fit(const struct fsm *fsm, const char *name, const struct proto_view_model *from, bool rolls,
                      struct fsm_outcome *outcome)
{
    if (rolls && fsm->formers.count == FSM_FORMERS_MAX) {
        fsm_refuse(outcome, STATUS_LIMIT, "%d former versions of models still run: wait until their replicas have left",
                   FSM_FORMERS_MAX);
        return false;
    }
    const struct fsm_model *replaced = rolls ? NULL : fsm_model(fsm, name);
    const size_t sum =
        fsm_model_texts_bytes(fsm) + texts_bytes(from) - (replaced != NULL ? texts_bytes(replaced->spec) : 0);
    if (sum > capacity_fleet(fsm->level).model_texts) {
        fsm_refuse(outcome, STATUS_LIMIT, "the models' %s would take more than %zu KiB together",
                   fsm->level >= 8 ? "chat templates, arguments and lists of files" : "lists of files",
                   capacity_fleet(fsm->level).model_texts >> 10);
    }
    return sum <= capacity_fleet(fsm->level).model_texts;
}

static bool has_alias(const struct fsm_model *model, const char *name)
{
    size_t i = 0;
    while (i < model->spec->aliases_count && !bytes_equal(model->spec->aliases[i].name, bytes_of_text(name))) {
        i++;
    }
    return i < model->spec->aliases_count;
}

/* The model other than `self` that conflicts over the name, or NULL. Models may share an alias if at most one of them
 * lacks a weight, which is its share of the requests. With a NULL `sharer`, the name can't be shared. */
static const struct fsm_model *who_is_called(const struct fsm *fsm, const char *name, const char *self,
                                             const struct proto_view_model *sharer)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const bool shares = sharer != NULL && (sharer->weight > 0 || model->spec->weight > 0);
        if (strcmp(model->name, self) != 0 && (strcmp(model->name, name) == 0 || (!shares && has_alias(model, name)))) {
            return model;
        }
    }
    return NULL;
}

/* Each name must resolve to one model, or to models that share it by weight. */
bool fsm_names_are_free(const struct fsm *fsm, const char *name, const struct proto_view_model *from,
                        struct fsm_outcome *outcome)
{
    const struct fsm_model *other = who_is_called(fsm, name, name, NULL);
    if (other != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "%s is an alias of the model %s", name, other->name);
        return false;
    }
    for (size_t i = 0; i < from->aliases_count; i++) {
        char alias[FSM_NAME_MAX + 1];
        const struct bytes text = from->aliases[i].name;
        if (text.length > FSM_ALIAS_BYTES_MAX || !fsm_name_of(text, alias)) {
            fsm_refuse(outcome, STATUS_INVALID, "an alias has 1 to %d bytes", FSM_ALIAS_BYTES_MAX);
            return false;
        }
        bool twice = strcmp(alias, name) == 0;
        for (size_t j = 0; j < i; j++) {
            twice = twice || bytes_equal(text, from->aliases[j].name);
        }
        other = who_is_called(fsm, alias, name, from);
        if (twice || other != NULL) {
            const bool may_share = !twice && strcmp(other->name, alias) != 0;
            fsm_refuse(outcome, STATUS_INVALID, "the model %s is called %s already%s", twice ? name : other->name,
                       alias, may_share ? "; with a weight, both share the requests for it" : "");
            return false;
        }
    }
    return true;
}

static unsigned effects_of(const struct fsm_model *model, const struct proto_view_model *after,
                           const struct proto_cmd_model_put *command)
{
    static const struct proto_view_model none;
    return settings_effects(model->spec != NULL ? model->spec : &none, after) |
           (command->has_new_files ? SETTING_RESTART : 0U);
}

/* Below level 2 engines restart where they are, all at once. One cmd_apply makes one version. */
static bool begins_version(const struct fsm *fsm, const struct fsm_model *model, const struct proto_view_model *after,
                           const struct proto_cmd_model_put *command)
{
    return fsm->level >= PROTO_COMMAND_LEVEL(cmd_model_promote) && model != NULL && model->spec != NULL &&
           model->spec->version != fsm->index && (effects_of(model, after, command) & SETTING_RESTARTS_ENGINES) != 0;
}

static void change(struct fsm *fsm, uint64_t index, struct fsm_model *model, struct proto_view_model *after,
                   const struct labels *on, const struct proto_cmd_model_put *command)
{
    const unsigned effects = effects_of(model, after, command);
    const bool tells_nodes =
        (effects & SETTING_FETCH) != 0 || (model->spec != NULL && model->spec->start_limit_s != after->start_limit_s);
    fsm_model_asks(fsm, model, on);
    if ((effects & SETTING_RESTARTS_ENGINES) != 0 && after->rest == PROTO_REST_RESTING) {
        after->rest = PROTO_REST_WAKING; /* new files are fetched, and faults show, while the operator is there */
        after->rest_index = index;
    }
    if (begins_version(fsm, model, after, command)) {
        fsm_version_begin(fsm, model, after, on, command);
        fsm_rollout_begin(fsm, model, command);
    } else if (model->spec == NULL || !settings_equal(model->spec, after)) {
        if (model->spec != NULL) {
            fsm_version_amend(fsm, model, after);
        }
        after->changed_index = index;
        fsm_model_set(model, after, on);
        fsm_touch(fsm);
    }
    if ((effects & SETTING_ROLES) != 0) {
        fsm_deal_roles(fsm, model->name, true);
    }
    if ((effects & SETTING_RESTARTS_ENGINES) != 0) {
        place_anew(fsm, index, model->name, (effects & SETTING_RELAYOUT) != 0);
    } else if (tells_nodes && runs_somewhere(fsm, model->name)) {
        fsm_reassign(fsm, index, model->name);
    }
}

/* Whether its base exists is for operators' tools to ask, so that the changes of one cmd_apply may come in any order. */
static bool adapter_is_sound(const struct fsm_model *known, const struct proto_view_model *from,
                             struct fsm_outcome *outcome)
{
    if (known != NULL && !bytes_equal(known->spec->base, from->base)) {
        fsm_refuse(outcome, STATUS_INVALID, "the base of %s can't be changed: remove it and add it again", known->name);
    } else if (settings_are_of_adapter(from) && (from->replicas + from->replicas_max > 0 || from->files.length == 0)) {
        fsm_refuse(outcome, STATUS_INVALID, "an adapter has no replicas, and needs a list of its files");
    }
    return outcome->status == STATUS_OK;
}

/* Below level 3, a full table is refused by fsm_put, and is too small for an alias to fill. */
static bool counts_fit(const struct fsm *fsm, const char *name, const struct proto_view_model *from,
                       struct fsm_outcome *outcome)
{
    if (fsm->models.count == CAPACITY_MODELS && fsm_model(fsm, name) == NULL) {
        fsm_refuse(outcome, STATUS_LIMIT, "a cluster can have at most %d models and adapters: remove one first",
                   CAPACITY_MODELS);
    }
    for (size_t i = 0; fsm->level >= 3 && i < from->aliases_count && outcome->status == STATUS_OK; i++) {
        char alias[FSM_NAME_MAX + 1];
        size_t others = 0;
        FSM_SET(alias, from->aliases[i].name);
        for (size_t j = 0; j < fsm->models.count; j++) {
            const struct fsm_model *other = FSM_AT(fsm->models, fsm_model, j);
            others += has_alias(other, alias) && strcmp(other->name, name) != 0;
        }
        if (others >= CAPACITY_ALIAS_MODELS) {
            fsm_refuse(outcome, STATUS_LIMIT, "at most %d models can share the alias %s", CAPACITY_ALIAS_MODELS, alias);
        }
    }
    return outcome->status == STATUS_OK;
}

void fsm_apply_model_put(struct fsm *fsm, const struct proto_cmd_model_put *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    const struct proto_view_model *from = &command->model;
    if (!fsm_name_of(from->name, name) || from->path.length == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a model needs a name and a path");
        return;
    }
    const uint64_t roles = from->prefill_replicas + from->decode_replicas;
    if (roles > settings_replicas_max(from)) {
        fsm_refuse(outcome, STATUS_INVALID, "more roles (%llu) than replicas (%llu)", (unsigned long long)roles,
                   (unsigned long long)settings_replicas_max(from));
        return;
    }
    if (from->replicas_min > from->replicas_max) {
        fsm_refuse(outcome, STATUS_INVALID, "replicas_min is above replicas_max");
        return;
    }
    if (settings_arguments_bytes(from->engine_args, from->engine_args_count) > SETTING_ARGUMENTS_BYTES_MAX) {
        fsm_refuse(outcome, STATUS_LIMIT, "the engine's arguments take more than %d bytes",
                   SETTING_ARGUMENTS_BYTES_MAX);
        return;
    }
    struct labels on;
    if (from->spread.length > 0 && labels_key_fault(from->spread) != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "%.*s %s", (int)from->spread.length, (const char *)from->spread.data,
                   labels_key_fault(from->spread));
        return;
    }
    const struct fsm_model *known = fsm_model(fsm, name);
    struct proto_view_model after = normalised(from);
    settings_copy_state(&after, known != NULL ? known->spec : NULL);
    after.defaults_to_full |= known == NULL && fsm->level >= PROTO_FIELD_LEVEL(view_model, defaults_to_full);
    after.is_strict |= known == NULL && fsm->level >= PROTO_FIELD_LEVEL(view_model, is_strict);
    const bool goes_back = fsm_version_goes_back(fsm, known, &after, command);
    const bool begins = !goes_back && begins_version(fsm, known, &after, command),
               rolls = begins && fsm_version_rolls(fsm, known);
    if (!fsm_labels_read(from->on, from->on_count, &on, outcome) || !model_is_as_seen(known, name, command, outcome) ||
        !adapter_is_sound(known, from, outcome) || !fsm_names_are_free(fsm, name, from, outcome) ||
        !counts_fit(fsm, name, from, outcome) || !texts_fit(fsm, name, from, rolls, outcome) ||
        (begins && !fsm_rollout_allows(fsm, known, command, outcome))) {
        return;
    }
    if (goes_back) {
        fsm_version_go_back(fsm, known, &after);
    }
    struct fsm_model *model = fsm_put(&fsm->models, name, sizeof(*model), capacity_fleet(fsm->level).models, outcome);
    if (model != NULL) {
        change(fsm, fsm->index, model, &after, &on, command);
        fsm_group_model(fsm, model, true);
    }
}

static void restart_replica(struct fsm *fsm, struct bytes text, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_replica *replica = fsm_name_of(text, name) ? fsm_table_find(&fsm->replicas, name) : NULL;
    if (replica == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such replica");
    } else if (replica->stages_count == 0 || replica->leaving || replica->retired_index != 0) {
        fsm_refuse(outcome, STATUS_INVALID, "%s %s, so there is nothing to restart; see `shoal status`", name,
                   replica->stages_count == 0 ? "has no node" : "is leaving");
    } else if (fsm_take_flag(&replica->restarts, true)) {
        fsm_touch(fsm);
    }
}

void fsm_apply_model_restart(struct fsm *fsm, const struct proto_cmd_model_restart *command,
                             struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->models, name) : NULL;
    if (model == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such model");
    } else if (command->replica.length > 0) {
        restart_replica(fsm, command->replica, outcome);
    } else if (settings_are_of_adapter(model->spec)) {
        fsm_refuse(outcome, STATUS_INVALID, "%s is an adapter: restart its base, %s", name, fsm_host(fsm, name));
    } else if (model->spec->on_trial) {
        fsm_refuse(outcome, STATUS_INVALID,
                   "a new version of %s is on trial: wait for that, or restart one replica by its name", name);
    } else if (model->spec->rest != PROTO_REST_RESTING && texts_fit(fsm, name, model->spec, true, outcome)) {
        struct proto_view_model after = *model->spec;
        after.cache_generation = fsm->level >= PROTO_FIELD_LEVEL(view_model, cache_generation) ? fsm->index : 0;
        fsm_version_begin(fsm, model, &after, &model->on, &(struct proto_cmd_model_put){0});
        fsm_table_remove(&fsm->rollouts, name);
        place_anew(fsm, fsm->index, name, false);
    }
}

void fsm_apply_model_memory(struct fsm *fsm, const struct proto_cmd_model_memory *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->models, name) : NULL;
    for (size_t i = 0; model != NULL && i < fsm->formers.count; i++) {
        struct fsm_model *former = FSM_AT(fsm->formers, fsm_model, i);
        model = former->spec->version == command->version && bytes_equal(former->spec->name, command->name) ? former
                                                                                                            : model;
    }
    if (model == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such model");
    } else if (command->version != model->spec->version) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the model has another version by now");
    } else if (fsm_take(&model->spec->memory_bytes, command->memory_bytes)) {
        fsm_touch(fsm);
    }
}

void fsm_apply_model_scale(struct fsm *fsm, const struct proto_cmd_model_scale *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->models, name) : NULL;
    if (model == NULL || !settings_scale(model->spec) || model->spec->changed_index != command->expected_index) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the model was changed or removed meanwhile");
        return;
    }
    struct proto_view_model after = *model->spec;
    const uint64_t roles =
        MAX_OF(command->prefill, after.prefill_replicas) + MAX_OF(command->decode, after.decode_replicas);
    if (command->replicas < MAX_OF(settings_replicas_floor(&after), roles) || command->replicas > after.replicas_max) {
        fsm_refuse(outcome, STATUS_INVALID, "that size is outside the range of %s", name);
        return;
    }
    after.replicas = command->replicas;
    after.scaled_prefill = command->prefill;
    after.scaled_decode = command->decode;
    after.headroom_permille = command->headroom_permille;
    after.start_ms = command->start_ms;
    if (command->reason.length > 0) {
        after.scaled_s = command->time_s;
        after.scaled_reason = command->reason;
    }
    fsm_model_set(model, &after, &model->on);
    fsm_deal_roles(fsm, name, false);
    fsm_touch(fsm);
}

void fsm_apply_model_demote(struct fsm *fsm, const struct proto_cmd_model_demote *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->models, name) : NULL;
    if (model == NULL || model->spec->version != command->version) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the model was changed or removed meanwhile");
        return;
    }
    const struct proto_view_model *before = model->spec;
    struct proto_view_model after = *before;
    struct proto_name aliases[SETTING_ALIASES_MAX];
    settings_clear_demotion(&after);
    if (command->alias.length > 0) {
        after.demoted = aliases;
        after.demoted_until_s = command->until_s;
        after.demoted_reason = command->reason;
        for (size_t i = 0; i < before->aliases_count; i++) {
            const struct bytes alias = before->aliases[i].name;
            if (bytes_equal(alias, command->alias) ||
                settings_names_have(before->demoted, before->demoted_count, alias)) {
                aliases[after.demoted_count++].name = alias;
            }
        }
        if (!settings_names_have(aliases, after.demoted_count, command->alias)) {
            fsm_refuse(outcome, STATUS_CONFLICT, "the model does not have that alias");
            return;
        }
    }
    fsm_model_set(model, &after, &model->on);
    fsm_touch(fsm);
}

/* A model's replicas go with it, so that none is ever routed to without its model. */
void fsm_apply_model_remove(struct fsm *fsm, const struct proto_cmd_model_remove *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->name, name) || fsm_model(fsm, name) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such model");
        return;
    }
    if (settings_may_rest(fsm_model(fsm, name)->spec)) {
        fsm_reassign_all(fsm); /* any node may be keeping its files */
    }
    if (runs_somewhere(fsm, name)) {
        fsm_reassign(fsm, fsm->index, name);
    }
    fsm_group_model(fsm, fsm_table_find(&fsm->models, name), false);
    mem_free(fsm_model(fsm, name)->spec);
    fsm_table_remove(&fsm->models, name);
    fsm_table_remove(&fsm->rollouts, name);
    fsm_touch(fsm);
    for (size_t i = fsm_replicas_of(fsm, name).count; i-- > 0;) {
        struct fsm_replica *replica = FSM_AT(fsm_replicas_of(fsm, name), fsm_replica, i);
        fsm_group_replica(fsm, replica, false);
        fsm_table_remove(&fsm->replicas, replica->name);
    }
    fsm_formers_sweep(fsm);
}
