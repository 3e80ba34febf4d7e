/* cli/models/rolling.c: see rolling.h. */
#include "cli/models/rolling.h"

#include <stdio.h>
#include <unistd.h>

#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cli/client/readiness.h"
#include "cli/models/model_memory.h"
#include "cli/models/rollout_view.h"
#include "cli/models/rollout_watch.h"
#include "cli/models/served.h"

/* ---- before ------------------------------------------------------------------------------------------------------ */

enum status rolling_confirm_pause(struct manage *manage, struct error *error)
{
    const bool is_watched = isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
    return is_watched || manage->guards_pause
               ? manage_confirm(manage, "Requests will wait meanwhile, and fail if that takes too long.", error)
               : STATUS_OK;
}

enum status rolling_confirm(struct manage *manage, const struct forecast *forecast, const char *also,
                            struct error *error)
{
    const struct bytes cuts_off = forecast->told.cuts_off;
    struct buf what;
    enum status status = forecast_check(forecast, error);
    if (status != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < forecast->warnings_count; i++) {
        fprintf(stderr, "Warning: %s\n", forecast->warnings[i]);
    }
    if (cuts_off.length == 0 && also[0] == '\0') {
        return forecast->told.interrupts ? rolling_confirm_pause(manage, error) : STATUS_OK;
    }
    buf_init(&what, MANAGE_QUESTION_BYTES_MAX);
    buf_printf(&what, "%s%s", also, also[0] != '\0' && cuts_off.length > 0 ? " " : "");
    buf_append_bytes(&what, cuts_off);
    status = manage_confirm(manage, buf_text(&what), error);
    buf_free(&what);
    return status;
}

enum status rolling_confirm_command(struct manage *manage, enum proto_opcode opcode, const void *command,
                                    const char *also, struct error *error)
{
    struct forecast forecast;
    forecast_init(&forecast);
    enum status status = forecast_ask_one(manage, opcode, command, &forecast, error);
    status = status == STATUS_OK ? rolling_confirm(manage, &forecast, also, error) : status;
    forecast_free(&forecast);
    return status;
}

enum status rolling_confirm_model(struct manage *manage, const struct proto_cmd_model_put *command, struct error *error)
{
    struct proto_cmd_model_put tried = *command;
    const struct proto_fleet *state;
    if (tried.model.memory_bytes == 0) {
        const enum status status = operator_fleet(manage->channel, false, manage_ms_left(manage), &state, error);
        if (status != STATUS_OK) {
            return status;
        }
        tried.model.memory_bytes = model_memory_bytes(state, &tried.model);
    }
    return rolling_confirm_command(manage, PROTO_CMD_MODEL_PUT, &tried, "", error);
}

/* ---- after ------------------------------------------------------------------------------------------------------- */

struct rolling_model *rolling_add(struct rolling *rolling, struct bytes model, uint64_t replicas)
{
    ARRAY_RESERVE(rolling->models, rolling->capacity, rolling->count + 1);
    struct rolling_model *added = &rolling->models[rolling->count++];
    *added = (struct rolling_model){.replicas = replicas};
    snprintf(added->name, sizeof(added->name), "%.*s", (int)model.length, (const char *)model.data);
    return added;
}

void rolling_free(struct rolling *rolling)
{
    mem_free(rolling->models);
    *rolling = (struct rolling){0};
}

/* A load, and the streams that an old replica finishes, take the time that they take. */
static uint64_t patience_us(const struct manage *manage, const struct readiness *state)
{
    const uint64_t load_s = MAX_OF(state->start_limit_s, (uint64_t)SETTING_START_LIMIT_S);
    const double otherwise_s = SERVED_TIMEOUT_S + (state->loading + state->retired > 0 ? (double)load_s : 0);
    return (uint64_t)((manage->has_timeout ? manage->options->timeout_s : otherwise_s) * 1e6);
}

static enum status wait_for_model(struct manage *manage, const struct rolling_model *model, bool keeps_settings,
                                  const struct giving *giving, uint64_t index, struct error *error)
{
    struct readiness_watch watch = {0};
    struct giving_progress progress = {0};
    struct readiness last = {.ready = UINT64_MAX}, state;
    for (uint64_t moved_us = 0, loads_ended = 0;; last = state) {
        const struct proto_status *answer;
        manage->deadline_us = clock_mono_us() + patience_us(manage, &(struct readiness){0}); /* for a leader */
        enum status status = manage_status(manage, &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        readiness_read(answer, model->name, &state);
        giving_follow(manage, &state, &progress);
        if (giving_is_alone(giving, bytes_of_text(model->name))) {
            state.failed = 0; /* for want of files, before they were here */
        }
        const uint64_t now_us = clock_mono_us();
        const bool is_news = state.ready != last.ready || state.outdated != last.outdated;
        /* Its verdict takes a moment. Later ones, without news between them, are of an engine that keeps failing. */
        const bool ends_first_load = state.loading < last.loading && loads_ended++ == 0;
        loads_ended = is_news ? 0 : loads_ended;
        if (is_news || state.files_done != last.files_done || state.retired < last.retired || ends_first_load) {
            moved_us = now_us;
        }
        if (is_news && state.withdrawn < index) {
            readiness_print(&state, model->name, model->replicas, stderr);
        }
        const struct readiness_wanted wanted = {
            .replicas = model->replicas, .index = index, .is_late = now_us - moved_us >= patience_us(manage, &state)};
        status = readiness_judge(&state, &wanted, answer->is_settled, &watch, now_us, error);
        if (status == STATUS_OK && state.is_adapter && state.ready == 0 &&
            giving_is_needed(giving, bytes_of_text(model->name))) {
            return error_set(error, STATUS_TIMEOUT,
                             "the settings of %s are saved, but no node runs its base, and only this machine has its "
                             "files: start the base and run this command again, or give a source with --from",
                             model->name);
        }
        if (status == STATUS_OK && (answer->is_settled || wanted.is_late || state.is_adapter)) {
            if (state.retired > 0) {
                fprintf(stderr, "The old replicas of %s leave once their streams have ended\n", model->name);
            }
            return STATUS_OK;
        }
        if (status == STATUS_CANCELLED) {
            error_prefix(error, "%s keeps its former version", model->name);
            return STATUS_TIMEOUT;
        }
        if (status != STATUS_AGAIN && status != STATUS_OK) {
            error_prefix(error,
                         keeps_settings ? (state.ready + state.outdated > 0 ? "%s has not finished starting"
                                                                            : "%s is not serving yet")
                                        : "the settings of %s are saved, but it is not serving with them yet",
                         model->name);
            return STATUS_TIMEOUT;
        }
        manage_pause(manage);
    }
}

/* The first from `at` on that needs watching. Among many, one status answers for all that have no rollout and, unless the
 * command detaches, are serving. */
static size_t skip_finished(struct manage *manage, const struct rolling *rolling, size_t at, bool detach,
                            uint64_t last_index)
{
    enum { MANY_MODELS = 16 };
    const struct proto_status *answer;
    struct error unused;
    if (rolling->count - at <= MANY_MODELS || manage_status(manage, &answer, &unused) != STATUS_OK) {
        return at;
    }
    for (; at < rolling->count && rollout_view_find(answer, rolling->models[at].name) == NULL; at++) {
        const struct rolling_model *model = &rolling->models[at];
        const struct readiness_wanted wanted = {.replicas = model->replicas,
                                                .index = model->index != 0 ? model->index : last_index};
        struct readiness state;
        if (detach) {
            continue;
        }
        readiness_read(answer, model->name, &state);
        if (!(answer->is_settled || state.is_adapter) || state.ready == 0 || state.retired > 0 ||
            readiness_judge(&state, &wanted, answer->is_settled, &(struct readiness_watch){0}, clock_mono_us(),
                            &unused) != STATUS_OK) {
            break;
        }
        readiness_print(&state, model->name, model->replicas, stderr);
    }
    return at;
}

enum status rolling_wait(struct manage *manage, const struct rolling *rolling, struct giving *giving, bool detach,
                         struct error *error)
{
    const uint64_t last_index = operator_index(manage->channel);
    enum status status = manage_tell_routers(manage, error);
    for (size_t i = 0; status == STATUS_OK && detach && giving != NULL &&
                       (i = skip_finished(manage, rolling, i, true, last_index)) < rolling->count;
         i++) {
        status = rollout_watch_fetching(manage, rolling->models[i].name, error);
    }
    if (status != STATUS_OK || detach) {
        manage->deadline_us = clock_mono_us() + patience_us(manage, &(struct readiness){0});
        return status == STATUS_OK ? giving_hand_over(manage, giving, error) : status;
    }
    for (size_t i = 0; (status == STATUS_OK || status == STATUS_TIMEOUT) &&
                       (i = skip_finished(manage, rolling, i, false, last_index)) < rolling->count;
         i++) {
        const struct rolling_model *model = &rolling->models[i];
        const uint64_t index = model->index != 0 ? model->index : last_index;
        struct error why = {0};
        enum status its =
            rolling->keeps_settings ? STATUS_OK : rollout_watch(manage, model->name, index, !model->is_earlier, &why);
        its = its == STATUS_OK          ? wait_for_model(manage, model, rolling->keeps_settings, giving, index, &why)
              : its == STATUS_CANCELLED ? STATUS_TIMEOUT
                                        : its;
        if (its != STATUS_OK && status != STATUS_OK) { /* the last one is the command's own */
            fprintf(stderr, "shoal %s: %s\n", manage->command, error->text);
        }
        if (its != STATUS_OK) {
            status = its;
            *error = why;
        }
    }
    return status;
}

int rolling_perform(struct manage *manage, struct manage_options *options, double otherwise_s, manage_act *act)
{
    manage->has_timeout = options->timeout_s > 0;
    options->timeout_s = manage->has_timeout ? options->timeout_s : otherwise_s;
    return manage_perform(manage, act);
}
