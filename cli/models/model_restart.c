/* cli/models/model_restart.c: see model_restart.h. */
#include "cli/models/model_restart.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "cli/client/readiness.h"
#include "cli/common/command.h"
#include "cli/models/rolling.h"
#include "cli/models/served.h"
#include "proto/foreign/abilities.h"
#include "proto/policy.h"

struct restart_options {
    struct manage_options manage; /* the first, as its rows want it */
    bool detach;
};

/* Of the replica that is replaced alone, and of its model. */
struct before {
    uint64_t abilities;
    size_t worse; /* siblings that lack some of those */
};

static bool is_worse(const struct proto_status_row *row, const struct proto_view_model *model, uint64_t abilities)
{
    return bytes_equal(row->model, model->name) && abilities_lost(model, abilities, row->lacks) != 0;
}

/* A substitute has no trial, so a loss shows only when it serves. The failure still stops whoever restarts one after the other. */
static enum status check_substitute(struct manage *manage, const struct proto_view_model *model,
                                    const struct before *before, struct error *error)
{
    const struct proto_status *answer;
    const enum status status = manage_status(manage, &answer, error);
    size_t worse = 0;
    for (size_t i = 0; status == STATUS_OK && i < answer->rows_count; i++) {
        const struct proto_status_row *row = &answer->rows[i];
        if (is_worse(row, model, before->abilities) && ++worse > before->worse) {
            char loss[ERROR_TEXT_MAX];
            abilities_explain_loss(model, abilities_lost(model, before->abilities, row->lacks), row->reason, loss,
                                   sizeof(loss));
            return error_set(error, STATUS_UNSUPPORTED, "the substitute of %s serves, but %s", manage->words[0], loss);
        }
    }
    return status;
}

/* A model's only replica restarts as the whole model does, which can start the new one on the same node. */
static enum status choose_replica(struct manage *manage, const struct proto_view_model *model, struct bytes *replica,
                                  struct before *before, struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_status *answer;
    const struct proto_status_row *row = NULL;
    struct readiness state;
    const enum status status = manage_status(manage, &answer, error);
    if (status != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < answer->rows_count; i++) {
        row =
            bytes_is(answer->rows[i].role, "replica") && bytes_is(answer->rows[i].name, name) ? &answer->rows[i] : row;
    }
    if (row == NULL) {
        return error_set(error, STATUS_NOT_FOUND, "there is no replica %s; `shoal status` lists them", name);
    }
    readiness_read(answer, (const char *)model->name.data, &state);
    if (state.replicas == 1 && row->has_load && !model->on_trial) {
        return STATUS_OK;
    }
    *replica = bytes_of_text(name);
    before->abilities = row->abilities;
    for (size_t i = 0; i < answer->rows_count; i++) {
        before->worse += is_worse(&answer->rows[i], model, row->abilities);
    }
    if (!row->has_load || state.ready + state.outdated > 1) {
        return STATUS_OK;
    }
    fprintf(stderr, "Warning: only %s serves, and it stops first unless there is room for its substitute\n", name);
    return rolling_confirm_pause(manage, error);
}

static enum status restart_model(struct manage *manage, struct proto_view_model *model, struct error *error)
{
    const struct restart_options *options = (const void *)manage->options;
    struct proto_cmd_model_restart command = {.name = model->name};
    struct before before = {0};
    enum status status = bytes_is(model->name, manage->words[0])
                             ? STATUS_OK
                             : choose_replica(manage, model, &command.replica, &before, error);
    if (status == STATUS_OK && command.replica.length == 0 && !model->on_trial && model->rest != PROTO_REST_RESTING) {
        status = rolling_confirm_command(manage, PROTO_CMD_MODEL_RESTART, &command, "", error);
    }
    if (status != STATUS_OK ||
        (status = manage_propose(manage, PROTO_CMD_MODEL_RESTART, &command, error)) != STATUS_OK) {
        return status;
    }
    struct rolling rolling = {.keeps_settings = true};
    rolling_add(&rolling, model->name, settings_scale(model) ? settings_replicas_floor(model) : model->replicas);
    status = rolling_wait(manage, &rolling, NULL, options->detach, error);
    rolling_free(&rolling);
    const bool can_compare = status == STATUS_OK && before.abilities != 0 && !options->detach;
    return can_compare ? check_substitute(manage, model, &before, error) : status;
}

static enum status restart(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0], *slash = strrchr(name, '/');
    const struct proto_wanted *wanted;
    enum status status = manage_wanted_without_keys(manage, &wanted, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct proto_view_model *found = manage_find_model(wanted, bytes_of_text(name));
    found = found == NULL && slash != NULL ? manage_find_model(wanted, bytes_of(name, (size_t)(slash - name))) : found;
    if (found == NULL) {
        return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count, error);
    }
    manage->guards_pause = true;
    struct proto_view_model *model = settings_clone(found); /* it outlives the answer */
    status = restart_model(manage, model, error);
    mem_free(model);
    return status;
}

int model_restart(int argc, char **argv)
{
    static const struct opts_entry entries[] = {ROLLING_DETACH(struct restart_options), MANAGE_DIR, MANAGE_YES,
                                                ROLLING_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal model restart [options] NAME",
        .summary = "Replaces a model's replicas, or the replica NAME/N, by new ones with the same settings.",
        .details = "It rolls as a change does, but skips a rollout's gates. If the first new replica fails, the old "
                   "ones stay.\n"
                   "A replica is stopped before its substitute serves only if there is no room for both.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal model restart small\n"
                    "  shoal model restart small/2",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct restart_options options = {0};
    struct manage manage;
    int exit_code;
    return manage_parse(&manage, &opts, argc, argv, &options, &exit_code)
               ? rolling_perform(&manage, &options.manage, SERVED_TIMEOUT_S, restart)
               : exit_code;
}

static enum status readmit(struct manage *manage, struct error *error)
{
    const struct proto_cmd_replica_readmit command = {.replica = bytes_of_text(manage->words[0])};
    const enum status status = manage_propose(manage, PROTO_CMD_REPLICA_READMIT, &command, error);
    if (status == STATUS_OK) {
        fprintf(stderr, "%s gets requests for the next hour, whatever routers find\n", manage->words[0]);
    }
    return status;
}

int model_readmit(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_DO_TIMEOUT};
    static const struct opts opts = {.usage = "shoal model readmit [options] REPLICA",
                                     .summary =
                                         "Lifts the verdict on a sick replica, and keeps it in service for an hour.",
                                     .details = "A replica that recovers needs no command. To replace one, use `shoal "
                                                "model restart`.\n\n" COMMAND_EXIT_CODES,
                                     .examples = "  shoal model readmit small/2",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, readmit);
}
