/* cli/models/deploy: `shoal deploy`: changes a model by a rollout (sched/release/rollout.h), shows it, and steers it. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/os/terminal.h"
#include "cli/client/readiness.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/models/model.h"
#include "cli/models/rolling.h"
#include "cli/models/rollout_view.h"
#include "cli/models/rollout_watch.h"
#include "sched/release/rollout.h"

struct deploy_options {
    struct model_command model; /* the first, as its rows want it */
    bool step, watch;
    enum rollout_event event;
};

/* ---- status ------------------------------------------------------------------------------------------------------ */

static enum status find(struct manage *manage, const char *name, const struct proto_rollout **out, struct error *error)
{
    const struct proto_status *answer;
    const struct proto_wanted *wanted;
    enum status status = manage_status(manage, &answer, error);
    if (status != STATUS_OK || (*out = rollout_view_find(answer, name)) != NULL ||
        (status = manage_wanted_without_keys(manage, &wanted, error)) != STATUS_OK) {
        return status;
    }
    if (manage_find_model(wanted, bytes_of_text(name)) != NULL) {
        return error_set(error, STATUS_NOT_FOUND, "%s has no rollout: `shoal deploy %s --path NEW` begins one", name,
                         name);
    }
    return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count, error);
}

static void print(const struct manage *manage, const struct proto_rollout *rollouts, size_t count, bool as_list)
{
    if (manage->options->output == MANAGE_JSON) {
        struct json_writer *json = as_list ? json_output_list() : json_output_new(JSON_SPACED);
        for (size_t i = 0; i < count; i++) {
            json_output_line(json);
            rollout_view_json(&rollouts[i], json);
        }
        json_output_print(json, stdout);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        fputs(i > 0 ? "\n" : "", stdout);
        rollout_view_print(&rollouts[i], terminal_columns(stdout, 0), terminal_has_colour(stdout), stdout);
    }
    if (count == 0) {
        fprintf(stderr, "No model has a rollout\n");
    }
}

static enum status show_one(struct manage *manage, const char *name, struct error *error)
{
    const struct proto_rollout *rollout = NULL;
    const enum status status = find(manage, name, &rollout, error);
    if (status == STATUS_OK) {
        print(manage, rollout, 1, false);
    }
    return status;
}

/* With -o json, a command that has waited ends with the rollout, whatever became of it. */
static enum status end_with(struct manage *manage, const char *name, enum status status)
{
    if (manage->options->output == MANAGE_JSON &&
        (status == STATUS_OK || status == STATUS_CANCELLED || status == STATUS_TIMEOUT)) {
        (void)show_one(manage, name, &(struct error){0});
    }
    return status;
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct deploy_options *options = (const void *)manage->options;
    const struct proto_status *answer;
    const struct proto_rollout *rollout;
    const char *name = manage->words_count > 1 ? manage->words[1] : NULL;
    if (name != NULL && !options->watch) {
        return show_one(manage, name, error);
    }
    const enum status status =
        name != NULL ? find(manage, name, &rollout, error) : manage_status(manage, &answer, error);
    if (status == STATUS_OK && name != NULL) {
        return end_with(manage, name, rollout_watch(manage, name, 0, true, error));
    }
    if (status == STATUS_OK) {
        print(manage, answer->rollouts, answer->rollouts_count, true);
    }
    return status;
}

/* ---- pause, resume, promote, abort ------------------------------------------------------------------------------- */

/* The leader does that, and the model takes no other change before. */
static enum status await_withdrawal(struct manage *manage, const char *name, uint64_t version, struct error *error)
{
    for (;; manage_pause(manage)) {
        const struct proto_status *answer;
        struct readiness state;
        const enum status status = manage_status(manage, &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        readiness_read(answer, name, &state);
        if (state.withdrawn >= version || manage_is_late(manage)) {
            return STATUS_OK;
        }
    }
}

static enum status steer(struct manage *manage, struct error *error)
{
    const struct deploy_options *options = (const void *)manage->options;
    const char *name = manage->words[1];
    const struct proto_cmd_rollout_steer command = {.model = bytes_of_text(name), .event = options->event};
    const struct proto_rollout *rollout = NULL;
    enum status status = find(manage, name, &rollout, error);
    if (status != STATUS_OK) {
        return status;
    }
    const uint64_t version = rollout->version;
    const bool is_past = !rollout_view_is_judging(rollout) && !rollout_view_is_back(rollout);
    status = manage_propose(manage, PROTO_CMD_ROLLOUT_STEER, &command, error);
    if (status == STATUS_INVALID && options->event == ROLLOUT_ABORT && is_past) {
        const struct error said = *error;
        return error_set(error, status, "%s: go back with `shoal revert`", said.text);
    }
    if (status == STATUS_OK) {
        status = manage_tell_routers(manage, error);
    }
    if (status == STATUS_OK && options->event == ROLLOUT_ABORT) {
        status = await_withdrawal(manage, name, version, error);
    }
    return status == STATUS_OK ? show_one(manage, name, error) : status;
}

/* ---- the rollout itself ------------------------------------------------------------------------------------------ */

static enum status deploy(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_status *answer;
    enum status status = manage_status(manage, &answer, error);
    const struct proto_rollout *last = status == STATUS_OK ? rollout_view_find(answer, name) : NULL;
    const uint64_t last_version = last != NULL ? last->version : 0;
    if (last != NULL && !rollout_view_is_back(last) && strcmp(rollout_view_state(last), "done") != 0) {
        return rollout_view_refuse(last, error);
    }
    status = status == STATUS_OK ? model_change(manage, error) : status;
    if (status == STATUS_TIMEOUT && manage_status(manage, &answer, NULL) == STATUS_OK &&
        (last = rollout_view_find(answer, name)) != NULL && last->version > last_version &&
        rollout_view_is_back(last)) {
        status = STATUS_CANCELLED; /* all is as it was */
    }
    return end_with(manage, name, status);
}

/* ---- the command line -------------------------------------------------------------------------------------------- */

#define STATUS_DOES  "Show each step's verdict and counts"
#define PAUSE_DOES   "Stay at the current step, whose gate still judges"
#define RESUME_DOES  "Continue a paused rollout"
#define PROMOTE_DOES "Skip the remaining gates"
#define ABORT_DOES   "Roll back to the old version"

/* Only for help and completion. command_deploy reads every verb's line, since a model may have a verb's name. */
static int describe_verb(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"watch", 'w', OPTS_FLAG, offsetof(struct deploy_options, watch), NULL, 0, 0, NULL, NULL,
         "Follow the rollout until it ends"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_TIMEOUT(NULL, "How long to wait for the cluster"),
        {"step", 0, OPTS_FLAG, offsetof(struct deploy_options, step), NULL, 0, 0, NULL, NULL,
         "Skip only the current step's gate"},
    };
#define VERB(verb, name, does, first, count)                                                                           \
    {                                                                                                                  \
        .usage = "shoal deploy " verb " [options] " name, .summary = does ".", .details = COMMAND_EXIT_CODES,          \
        .examples = "  shoal deploy " verb " small", .entries = &entries[first], .entries_count = (count),             \
        .positional_max = 1                                                                                            \
    }
    static const struct opts verbs[] = {
        VERB("status", "[NAME]", STATUS_DOES, 0, 4), VERB("pause", "NAME", PAUSE_DOES, 1, 3),
        VERB("resume", "NAME", RESUME_DOES, 1, 3), VERB("promote", "NAME", PROMOTE_DOES, 1, 4),
        VERB("abort", "NAME", ABORT_DOES, 1, 3)};
    struct deploy_options options = {0};
    size_t at = 0;
    int exit_code;
    while (at + 1 < COUNT_OF(verbs) && strstr(argv[0], deploy_commands[at].name) == NULL) {
        at++;
    }
    (void)argc;
    (void)command_parse(&verbs[at], 2, (char *[]){argv[0], (char[]){"--help"}, NULL}, &options, NULL, NULL, &exit_code);
    return exit_code;
}

const struct command deploy_commands[] = {
    {"status", STATUS_DOES, describe_verb}, {"pause", PAUSE_DOES, describe_verb},
    {"resume", RESUME_DOES, describe_verb}, {"promote", PROMOTE_DOES, describe_verb},
    {"abort", ABORT_DOES, describe_verb},   {NULL, NULL, NULL},
};

static const struct opts *deploy_opts(struct deploy_options *options)
{
    static const struct opts_entry entries[] = {
        {"path", 0, OPTS_TEXT, offsetof(struct deploy_options, model.path), NULL, 0, 0, NULL, "MODEL",
         "New weights, given as for `shoal model add`"},
        {"detach", 'd', OPTS_FLAG, offsetof(struct deploy_options, model.detach), NULL, 0, 0, NULL, NULL,
         "Begin the rollout, and don't wait for it"},
        {"watch", 'w', OPTS_FLAG, offsetof(struct deploy_options, watch), NULL, 0, 0, NULL, NULL, NULL},
        {"step", 0, OPTS_FLAG, offsetof(struct deploy_options, step), NULL, 0, 0, NULL, NULL, NULL},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_YES,
        MANAGE_TIMEOUT(
            NULL, "How long to wait without progress (default: until the rollout is held, and on a terminal forever)"),
    };
    static const struct opts opts = {
        .usage = "shoal deploy [options] NAME\n       shoal deploy COMMAND [options] NAME",
        .summary = "Rolls out a new version of a model, which gets traffic only as it passes its gates.\n\nCommands:\n"
                   "  status   " STATUS_DOES "\n"
                   "  pause    " PAUSE_DOES "\n"
                   "  resume   " RESUME_DOES "\n"
                   "  promote  " PROMOTE_DOES "\n"
                   "  abort    " ABORT_DOES,
        .details = "The new version loads beside the old one. Then come the golden set, the shadow and the canary "
                   "steps. A failed\n"
                   "gate rolls it back. The gates' options hold for this rollout only, on top of the model's rollout "
                   "policy; without\n"
                   "any gate, --canary is 10%,50%. Other options change the model as in `shoal model set`.\n"
                   "\n"
                   "Exit codes: 0 done, 1 refused or rolled back, 2 usage, 4 no coordinator responded, 5 conflict with "
                   "a concurrent "
                   "change, 6 held or past the deadline, and still going on.",
        .examples = "  shoal deploy small --path q4.gguf --golden set.jsonl --canary 10%,50%\n"
                    "  shoal deploy small --kv-type int8 --shadow 5% --min-top1 90%\n"
                    "  shoal deploy small --engine vllm --shadow 5% --canary 10%\n"
                    "  shoal deploy small --layout tp=2 --max-cost 1.2\n"
                    "  shoal deploy status small\n"
                    "  shoal deploy abort small",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 2};
    return served_opts(&opts, 1, false, options, &options->model.served);
}

static int usage(const char *text)
{
    fprintf(stderr, "shoal deploy: %s; see --help\n", text);
    return EXIT_USAGE;
}

int command_deploy(int argc, char **argv)
{
    static const enum rollout_event events[] = {ROLLOUT_STAY, ROLLOUT_PAUSE, ROLLOUT_RESUME, ROLLOUT_PROMOTE,
                                                ROLLOUT_ABORT};
    struct deploy_options options = {.model.is_deploy = true};
    struct manage manage;
    int exit_code;
    if (!manage_parse(&manage, deploy_opts(&options), argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (!served_numbers_are_valid(manage.command, &options.model.served)) {
        return EXIT_USAGE;
    }
    const bool changes = served_is_said(&options.model.served) || options.model.path != NULL;
    const int verb = setting_word_position("status|pause|resume|promote|abort", bytes_of_text(manage.words[0]));
    const bool begins = manage.words_count == 1 && changes; /* a model may be called "status" */
    if (!begins && verb < 0) {
        return usage(manage.words_count == 1
                         ? "nothing to deploy: pass --path, or a setting such as --engine"
                         : "the word before the model must be status, pause, resume, promote or abort");
    }
    if (!begins && (changes || options.model.detach)) {
        return usage("only a new rollout takes settings and --detach");
    }
    options.event = begins ? ROLLOUT_STAY : events[verb];
    if ((options.step && options.event != ROLLOUT_PROMOTE) || (options.watch && (begins || verb != 0))) {
        return usage("--step goes with promote, and --watch with status");
    }
    if (!begins && manage.words_count == 1 && (verb != 0 || options.watch)) {
        return usage("name the model");
    }
    options.event = options.step ? ROLLOUT_SKIP : options.event;
    const double timeout_s = begins ? SERVED_TIMEOUT_S : 10;
    return rolling_perform(&manage, &options.model.manage, timeout_s, begins ? deploy : verb == 0 ? show : steer);
}
