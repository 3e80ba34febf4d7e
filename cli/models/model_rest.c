/* cli/models/model_rest.c: see model_rest.h. */
#include "cli/models/model_rest.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "cli/client/manage.h"
#include "cli/client/readiness.h"
#include "cli/common/command.h"
#include "cli/models/rolling.h"
#include "cli/models/served.h"
#include "proto/settings.h"

enum { REST_TIMEOUT_S = 330 }; /* a little more than the leader gives the last requests */

struct rest_options {
    struct manage_options manage; /* the first, as its rows want it */
    bool detach;
};

/* *model lives until the coordinators' next answer. */
static enum status find(struct manage *manage, const struct proto_view_model **model, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = manage_wanted_without_keys(manage, &wanted, error);
    for (size_t i = 0; status == STATUS_OK && i < wanted->models_count; i++) {
        if (bytes_equal(wanted->models[i].name, bytes_of_text(manage->words[0]))) {
            *model = &wanted->models[i];
            return STATUS_OK;
        }
    }
    return status != STATUS_OK ? status
                               : manage_unknown("model", manage->words[0], wanted->models, sizeof(wanted->models[0]),
                                                wanted->models_count, error);
}

static enum status propose(struct manage *manage, enum proto_rest_state rest, struct error *error)
{
    const struct proto_cmd_model_rest command = {.name = bytes_of_text(manage->words[0]), .rest = rest};
    return manage_propose(manage, PROTO_CMD_MODEL_REST, &command, error);
}

static enum status wake(struct manage *manage, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const struct proto_view_model *model = NULL;
    enum status status = find(manage, &model, error);
    if (model == NULL) {
        return status;
    }
    struct rolling rolling = {0};
    rolling_add(&rolling, model->name, 1);
    status = propose(manage, PROTO_REST_WAKING, error);
    rolling.keeps_settings = true;
    status = status == STATUS_OK ? rolling_wait(manage, &rolling, NULL, options->detach, error) : status;
    rolling_free(&rolling);
    return status;
}

int model_wake(int argc, char **argv)
{
    static const struct opts_entry entries[] = {ROLLING_DETACH(struct rest_options), MANAGE_DIR, ROLLING_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal model wake [options] NAME",
        .summary = "Starts a model that is scaled to zero, and waits until it serves.",
        .details =
            "It has the effect of a request: other models may be preempted, and the model's idle time starts again.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal model wake small",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {0};
    struct manage manage;
    int exit_code;
    return manage_parse(&manage, &opts, argc, argv, &options, &exit_code)
               ? rolling_perform(&manage, &options.manage, SERVED_TIMEOUT_S, wake)
               : exit_code;
}

static enum status wait_until_it_rests(struct manage *manage, const char *name, struct error *error)
{
    for (uint64_t told = 0;; manage_pause(manage)) {
        const struct proto_status *answer;
        struct readiness state;
        const enum status status = manage_status(manage, &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        readiness_read(answer, name, &state);
        if (!state.rests) {
            return error_set(error, STATUS_BUSY, "a new request has woken %s again", name);
        }
        if (state.replicas == 0) {
            readiness_print(&state, name, 0, stderr);
            return STATUS_OK;
        }
        if (manage_is_late(manage)) {
            return error_set(error, STATUS_TIMEOUT, "%s is scaling to zero, but its replicas have not left yet", name);
        }
        if (state.requests > 0 && state.requests != told) {
            fprintf(stderr, "%s is finishing %" PRIu64 " request%s\n", name, state.requests,
                    state.requests == 1 ? "" : "s");
        }
        told = state.requests;
    }
}

/* The leader would wake it again at once. */
static enum status check_schedule(struct manage *manage, const char *name, struct error *error)
{
    const struct proto_status *answer;
    const enum status status = manage_status(manage, &answer, error);
    for (size_t i = 0; status == STATUS_OK && i < answer->scalings_count; i++) {
        const uint64_t least = answer->scalings[i].replicas_min;
        if (least > 0 && bytes_is(answer->scalings[i].model, name)) {
            return error_set(error, STATUS_INVALID,
                             "the schedule of %s wants at least %" PRIu64 " replica%s now; remove it with `shoal model "
                             "set %s --schedule ''`",
                             name, least, least == 1 ? "" : "s", name);
        }
    }
    return status;
}

static enum status rest(struct manage *manage, struct error *error)
{
    const struct rest_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct proto_view_model *model = NULL;
    enum status status = find(manage, &model, error);
    if (model == NULL) {
        return status;
    }
    if (!settings_may_rest(model)) {
        return error_set(error, STATUS_INVALID,
                         "%s has a minimum of %" PRIu64 " replica%s; allow none with `shoal model set %s --replicas "
                         "0..%" PRIu64 "`",
                         name, settings_replicas_min(model), settings_replicas_min(model) == 1 ? "" : "s", name,
                         settings_replicas_max(model));
    }
    status = check_schedule(manage, name, error);
    status = status == STATUS_OK ? propose(manage, PROTO_REST_RESTING, error) : status;
    return status == STATUS_OK && !options->detach ? wait_until_it_rests(manage, name, error) : status;
}

int model_rest(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"detach", 'd', OPTS_FLAG, offsetof(struct rest_options, detach), NULL, 0, 0, NULL, NULL,
         "Don't wait until its replicas have left"},
        MANAGE_DIR,
        MANAGE_TIMEOUT(NULL, "How long to wait for its last requests (default: 330)"),
    };
    static const struct opts opts = {
        .usage = "shoal model rest [options] NAME",
        .summary = "Scales a model to zero now, without waiting for its idle time.",
        .details =
            "Its range of replicas must begin at 0. Open requests finish first, and the next one wakes it again.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal model rest small",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct rest_options options = {0};
    struct manage manage;
    int exit_code;
    return manage_parse(&manage, &opts, argc, argv, &options, &exit_code)
               ? rolling_perform(&manage, &options.manage, REST_TIMEOUT_S, rest)
               : exit_code;
}
