/* coordinator/state/fsm_models.c: the commands about models: what shall run, and what one replica of it takes. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"

static uint64_t one_at_least(uint64_t number)
{
    return number == 0 ? 1 : number; /* logs from before there were groups say nothing, and mean one */
}

static struct bytes files_of(const struct fsm_model *model)
{
    return bytes_of_text(model->files != NULL ? model->files : "");
}

/* Whether engines that run `model` must be started anew to run `from`. A list for files that had none changes nothing of
 * them. */
static bool runs_differently(const struct fsm_model *model, const struct proto_view_model *from)
{
    const bool other_files =
        model->files != NULL && from->files.length > 0 && !bytes_equal(files_of(model), from->files);
    return other_files || !bytes_equal(bytes_of_text(model->path), from->path) ||
           !bytes_equal(bytes_of_text(model->kv_type), from->kv_type) || model->pool_tokens != from->pool_tokens ||
           model->context_tokens != from->context_tokens;
}

static bool is_laid_out_differently(const struct fsm_model *model, const struct proto_view_model *from)
{
    return model->ranks != one_at_least(from->ranks) || model->stages != one_at_least(from->stages);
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

static bool runs_somewhere(const struct fsm *fsm, const char *model)
{
    size_t i = 0;
    while (i < fsm->replicas.count && (FSM_AT(fsm->replicas, fsm_replica, i)->stages_count == 0 ||
                                       strcmp(FSM_AT(fsm->replicas, fsm_replica, i)->model, model) != 0)) {
        i++;
    }
    return i < fsm->replicas.count;
}

/* What runs changes with this command: so do the epochs, lest streams go on with an engine of other settings. */
static void place_anew(struct fsm *fsm, uint64_t index, const char *model, bool other_layout)
{
    if (runs_somewhere(fsm, model)) {
        fsm_reassign(fsm, index, model);
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (strcmp(replica->model, model) != 0 || replica->stages_count == 0) {
            continue;
        }
        replica->epoch = index;
        forget_processes(replica);
        if (other_layout) { /* the stages that it has nodes for are no more; the control loop finds it new ones */
            memset(replica->stages, 0, sizeof(replica->stages));
            replica->stages_count = 0;
            replica->state = PROTO_REPLICA_PENDING;
            memset(replica->reason, 0, sizeof(replica->reason));
            snprintf(replica->reason, sizeof(replica->reason), "its layout changed");
        } else if (replica->state != PROTO_REPLICA_LOST) {
            replica->state = PROTO_REPLICA_PLACED;
        }
    }
}

/* Rules that look at the state: whether it is there, and who changed it last. */
static bool model_is_as_seen(const struct fsm_model *model, const char *name, const struct proto_cmd_model_put *command,
                             struct fsm_outcome *outcome)
{
    if (command->is_new && model != NULL) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a model %s already", name);
        return false;
    }
    if (command->expected_index != 0 && (model == NULL || model->changed_index != command->expected_index)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "model %s was %s since you looked", name,
                   model == NULL ? "removed" : "changed");
        return false;
    }
    return true;
}

bool fsm_model_take_aliases(struct fsm_model *model, const struct proto_name *names, size_t count)
{
    bool differs = model->aliases_count != count;
    CHECK(count <= FSM_ALIASES_MAX);
    for (size_t i = 0; i < FSM_ALIASES_MAX; i++) {
        differs |= FSM_TAKE_TEXT(model->aliases[i], i < count ? names[i].name : (struct bytes){0});
    }
    model->aliases_count = count;
    return differs;
}

bool fsm_model_take_files(struct fsm_model *model, struct bytes files)
{
    const bool differs = !bytes_equal(files_of(model), files);
    if (differs) {
        mem_free(model->files);
        model->files = files.length > 0 ? mem_strndup((const char *)files.data, files.length) : NULL;
        proto_files_id(files, model->files_id);
        model->files_bytes = proto_files_bytes(files);
    }
    return differs;
}

void fsm_models_free(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        mem_free(FSM_AT(fsm->models, fsm_model, i)->files);
    }
    fsm_table_free(&fsm->models);
}

/* Whether the state has room for the model's texts beside those of the others. */
static bool texts_fit(const struct fsm *fsm, const char *name, const struct proto_view_model *from,
                      struct fsm_outcome *outcome)
{
    size_t sum = from->path.length + from->source.length + from->files.length;
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        if (strcmp(model->name, name) != 0) {
            sum += strlen(model->path) + strlen(model->source) + files_of(model).length;
        }
    }
    if (sum > FSM_MODEL_TEXTS_MAX) {
        fsm_refuse(outcome, STATUS_LIMIT, "the models' lists of files would take more than %d KiB together",
                   FSM_MODEL_TEXTS_MAX >> 10);
    }
    return sum <= FSM_MODEL_TEXTS_MAX;
}

static bool has_alias(const struct fsm_model *model, const char *name)
{
    size_t i = 0;
    while (i < model->aliases_count && strcmp(model->aliases[i], name) != 0) {
        i++;
    }
    return i < model->aliases_count;
}

/* The model other than `self` that won't share the name; NULL: none. Models share an alias where at most one of them has no
 * weight: whoever gives it to a second one says what part of the requests that gets. `sharer` NULL: nobody shares. */
static const struct fsm_model *who_is_called(const struct fsm *fsm, const char *name, const char *self,
                                             const struct proto_view_model *sharer)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const bool shares = sharer != NULL && (sharer->weight > 0 || model->weight > 0);
        if (strcmp(model->name, self) != 0 && (strcmp(model->name, name) == 0 || (!shares && has_alias(model, name)))) {
            return model;
        }
    }
    return NULL;
}

/* Whoever asks for a name gets that model, or one of those that share it. */
static bool names_are_free(const struct fsm *fsm, const char *name, const struct proto_view_model *from,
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
        if (text.length >= sizeof(((struct fsm_model *)0)->aliases[0]) || !fsm_name_of(text, alias)) {
            fsm_refuse(outcome, STATUS_INVALID, "an alias has 1 to %d bytes",
                       (int)sizeof(((struct fsm_model *)0)->aliases[0]) - 1);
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

/* Sets what is wanted; true: something of it was different. */
static bool take_wish(struct fsm_model *model, const struct proto_view_model *from, const struct labels *on)
{
    bool differs = FSM_TAKE_TEXT(model->path, from->path);
    differs |= FSM_TAKE_TEXT(model->kv_type, from->kv_type);
    differs |= fsm_take(&model->replicas, from->replicas);
    differs |= fsm_take(&model->pool_tokens, from->pool_tokens);
    differs |= fsm_take(&model->context_tokens, from->context_tokens);
    differs |= fsm_take(&model->memory_bytes, from->memory_bytes);
    differs |= fsm_take(&model->created_s, from->created_s);
    differs |= fsm_take(&model->ranks, one_at_least(from->ranks));
    differs |= fsm_take(&model->stages, one_at_least(from->stages));
    differs |= fsm_take(&model->prefill_replicas, from->prefill_replicas);
    differs |= fsm_take(&model->decode_replicas, from->decode_replicas);
    differs |= fsm_take(&model->price_input, from->price_input);
    differs |= fsm_take(&model->price_cached, from->price_cached);
    differs |= fsm_take(&model->price_output, from->price_output);
    differs |= fsm_take(&model->keep_answers_s, from->keep_answers_s);
    differs |= fsm_take_flag(&model->hedges, from->hedges);
    differs |= fsm_take_flag(&model->client_specials, from->client_specials);
    differs |= FSM_TAKE_TEXT(model->tool_format, from->tool_format);
    differs |= FSM_TAKE_TEXT(model->reasoning_format, from->reasoning_format);
    differs |= fsm_model_take_aliases(model, from->aliases, from->aliases_count);
    differs |= fsm_take(&model->weight, from->weight);
    differs |= FSM_TAKE_TEXT(model->source, from->source);
    differs |= fsm_model_take_files(model, from->files);
    differs |= FSM_TAKE_TEXT(model->spread, from->spread);
    differs |= fsm_take_labels(&model->on, on);
    differs |= fsm_take_flag(&model->keeps_room, from->keeps_room);
    return differs;
}

void fsm_apply_model_put(struct fsm *fsm, uint64_t index, const struct proto_cmd_model_put *command,
                         struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    const struct proto_view_model *from = &command->model;
    if (!fsm_name_of(from->name, name) || from->path.length == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a model needs a name and a path");
        return;
    }
    const uint64_t roles = from->prefill_replicas + from->decode_replicas;
    if (roles > from->replicas) {
        fsm_refuse(outcome, STATUS_INVALID, "more roles (%llu) than replicas (%llu)", (unsigned long long)roles,
                   (unsigned long long)from->replicas);
        return;
    }
    struct labels on;
    if (from->spread.length > 0 && labels_key_fault(from->spread) != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "%.*s %s", (int)from->spread.length, (const char *)from->spread.data,
                   labels_key_fault(from->spread));
        return;
    }
    if (!fsm_labels_read(from->on, from->on_count, &on, outcome) ||
        !model_is_as_seen(fsm_model(fsm, name), name, command, outcome) || !names_are_free(fsm, name, from, outcome) ||
        !texts_fit(fsm, name, from, outcome)) {
        return;
    }
    struct fsm_model *model = fsm_put(&fsm->models, name, sizeof(*model), FSM_MODELS_MAX, outcome);
    if (model == NULL) {
        return;
    }
    const bool other_layout = is_laid_out_differently(model, from);
    const bool found_differently =
        !bytes_equal(bytes_of_text(model->source), from->source) || !bytes_equal(files_of(model), from->files);
    const bool runs_anew = other_layout || runs_differently(model, from);
    const bool other_roles =
        model->prefill_replicas != from->prefill_replicas || model->decode_replicas != from->decode_replicas;
    fsm_model_asks(fsm, model, &on);
    if (take_wish(model, from, &on)) {
        model->changed_index = index;
        fsm_touch(fsm);
    }
    if (other_roles) {
        fsm_deal_roles(fsm, name, true);
    }
    if (runs_anew) {
        place_anew(fsm, index, name, other_layout);
    } else if (found_differently && runs_somewhere(fsm, name)) {
        fsm_reassign(fsm, index, name);
    }
}

void fsm_apply_model_memory(struct fsm *fsm, const struct proto_cmd_model_memory *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->models, name) : NULL;
    if (model == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such model");
    } else if (fsm_take(&model->memory_bytes, command->memory_bytes)) {
        fsm_touch(fsm);
    }
}

/* A model's replicas go with it, so that none is ever routed to without its model. */
void fsm_apply_model_remove(struct fsm *fsm, uint64_t index, const struct proto_cmd_model_remove *command,
                            struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->name, name) || fsm_model(fsm, name) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such model");
        return;
    }
    (void)fsm_model_take_files(fsm_table_find(&fsm->models, name), (struct bytes){0});
    fsm_table_remove(&fsm->models, name);
    fsm_touch(fsm);
    if (runs_somewhere(fsm, name)) {
        fsm_reassign(fsm, index, name);
    }
    for (size_t i = fsm->replicas.count; i-- > 0;) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (strcmp(replica->model, name) == 0) {
            fsm_table_remove(&fsm->replicas, replica->name);
        }
    }
}
