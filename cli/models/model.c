/* cli/models/model: `shoal model`: the models of a cluster that runs: added, changed and removed one by one. */
#include "cli/models/model.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/client/manage.h"
#include "cli/client/readiness.h"
#include "cli/common/command.h"
#include "cli/local/pull.h"
#include "cli/models/giving.h"
#include "cli/models/golden_file.h"
#include "cli/models/model_adapters.h"
#include "cli/models/model_files.h"
#include "cli/models/model_memory.h"
#include "cli/models/model_pipeline.h"
#include "cli/models/model_rest.h"
#include "cli/models/model_restart.h"
#include "cli/models/model_seed.h"
#include "cli/models/model_view.h"
#include "cli/models/rolling.h"
#include "cli/models/served.h"
#include "cli/tenants/price.h"
#include "hub/listing.h"
#include "model/desc.h"
#include "model/passed.h"
#include "proto/passed.h"
#include "proto/policy.h"
#include "proto/trial.h"

enum { MODEL_NAME_MAX = 96, DEPENDENTS_SHOWN = 10 };

static enum status unknown_model(const struct proto_wanted *wanted, const char *name, struct error *error)
{
    return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count, error);
}

static enum status wait_for(struct manage *manage, struct giving *giving, const char *name, uint64_t replicas,
                            struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    struct rolling rolling = {0};
    rolling_add(&rolling, bytes_of_text(name), replicas);
    const enum status status = rolling_wait(manage, &rolling, giving, options->detach, error);
    rolling_free(&rolling);
    return status;
}

/* Where a model is. */
struct found {
    char *path;
    struct buf list;                    /* of its files, if a node has fetched them */
    char advice[ADVICE_DEFAULTS_BYTES]; /* likewise */
    char name[MODEL_NAME_MAX + 1];      /* that it gets by itself */
};

static void found_free(struct found *found)
{
    mem_free(found->path);
    buf_free(&found->list);
}

/* Gives the record its path and, if that is known, its list, which point into *found. */
static enum status look_at(const struct manage *manage, const char *model, struct proto_view_model *record,
                           struct found *found, struct error *error)
{
    const enum hub_use use = model_files_use(record);
    const struct model_options how = {.vocab_only = use != HUB_FOR_SHOAL, .takes_onnx = use == HUB_FOR_ONNX};
    struct model_desc *desc = NULL;
    enum status status = STATUS_OK;
    buf_init(&found->list, HUB_LISTING_BYTES_MAX);
    const bool is_elsewhere =
        model[0] == '/' && !file_exists(model) && (record->source.length > 0 || model_files_are_elsewhere(manage->dir));
    if (is_elsewhere || settings_are_hosted(record)) {
        found->path = mem_strdup(model);
    } else {
        status = model_files_locate(manage, record, model, &found->path, &found->list, found->advice, error);
        if (status == STATUS_OK && use != HUB_FOR_ADAPTER && found->list.length == 0) {
            status = model_passed_open(found->path, passed_setting(record), &how, &desc, error);
            model_close(desc);
        }
    }
    if (status == STATUS_OK) {
        model_id_of_path(found->path, found->name, sizeof(found->name));
        record->path = bytes_of_text(found->path);
        record->files = buf_bytes(&found->list);
    }
    return status;
}

/* Another try with files that no node could get so far goes on where the last one ended. */
static bool goes_on(struct manage *manage, const struct giving *giving, const struct proto_view_model *record)
{
    const struct proto_wanted *wanted;
    char *name = mem_strndup((const char *)record->name.data, record->name.length);
    const struct proto_view_model *model =
        giving_is_alone(giving, record->name) && manage_wanted(manage, &wanted, NULL) == STATUS_OK
            ? manage_find_model(wanted, bytes_of_text(name))
            : NULL;
    const bool is_same = model != NULL && bytes_equal(model->files, record->files);
    if (is_same) {
        fprintf(stderr, "model %s already exists, but no node has its files: uploading them now\n", name);
    }
    mem_free(name);
    return is_same;
}

/* A golden set that was given is checked at once, and stored by its absolute path, which `file` has. */
static enum status check_golden(const struct manage *manage, struct golden_file *file, struct proto_view_model *model,
                                struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    if (options->served.values[served_row("golden")].text == NULL || model->golden.length == 0) {
        return STATUS_OK;
    }
    const enum status status = golden_file_check(manage->dir, model->golden, file, error);
    model->golden = bytes_of_text(file->path);
    return status;
}

/* The fallback that was given, if any, is a model, and not the one of that name. */
static enum status check_fallback(struct manage *manage, const char *name, struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    const char *fallback = options->served.values[served_row("fallback")].text;
    const struct proto_wanted *wanted;
    if (fallback == NULL || fallback[0] == '\0') {
        return STATUS_OK;
    }
    if (name != NULL && strcmp(fallback, name) == 0) {
        return error_set(error, STATUS_INVALID, "--fallback must name another model than %s", name);
    }
    const enum status status = manage_wanted_without_keys(manage, &wanted, error);
    return status != STATUS_OK || manage_find_model(wanted, bytes_of_text(fallback)) != NULL
               ? status
               : unknown_model(wanted, fallback, error);
}

/* A new adapter also gets its base's prices. */
static enum status check_adapters(struct manage *manage, const struct proto_view_model *before,
                                  struct proto_view_model *model, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = manage_wanted_without_keys(manage, &wanted, error);
    for (size_t i = 0; status == STATUS_OK && i <= model->tenants_count; i++) {
        const struct bytes tenant = i < model->tenants_count ? model->tenants[i].name : model->tenant;
        if (tenant.length > 0 && manage_find_tenant(wanted, tenant) == NULL) {
            return manage_unknown("tenant", (const char *)tenant.data, wanted->tenants, sizeof(wanted->tenants[0]),
                                  wanted->tenants_count, error);
        }
    }
    const struct proto_view_model *base =
        status == STATUS_OK && before == NULL ? manage_find_model(wanted, model->base) : NULL;
    if (base != NULL && settings_have_price(base)) {
        settings_copy_prices(model, base);
    }
    const uint64_t begin_us = clock_mono_us();
    const enum status fits =
        status == STATUS_OK ? model_adapters_check(wanted->models, wanted->models_count, before, model, error) : status;
    manage->deadline_us += clock_mono_us() - begin_us;
    return fits;
}

/* Before a download that may take hours. */
static enum status check_allowed(struct manage *manage, const struct proto_view_model *model, struct error *error)
{
    if (!settings_are_foreign(model)) {
        return STATUS_OK;
    }
    const struct model_command *options = (const void *)manage->options;
    struct proto_cmd_model_put draft = {.model = *model, .is_new = true};
    struct forecast forecast;
    draft.model.name = bytes_of_text(options->name != NULL ? options->name : "to be added");
    draft.model.path = BYTES_LITERAL("/");
    draft.model.replicas = draft.model.replicas_min = draft.model.replicas_max = 0;
    draft.model.prefill_replicas = draft.model.decode_replicas = 0;
    forecast_init(&forecast);
    enum status status = forecast_ask_one(manage, PROTO_CMD_MODEL_PUT, &draft, &forecast, error);
    status = status == STATUS_OK ? forecast_check(&forecast, error) : status;
    forecast_free(&forecast);
    return status;
}

static enum status settle_names(struct manage *manage, const struct server_flags *flags, struct proto_view_model *model,
                                struct error *error)
{
    const struct proto_wanted *wanted;
    if (!flags->is_set[served_row("alias")]) {
        return STATUS_OK;
    }
    const enum status status = manage_wanted_without_keys(manage, &wanted, error);
    return status == STATUS_OK ? server_flags_settle_names(flags, model, wanted->models, wanted->models_count, error)
                               : status;
}

static enum status add(struct manage *manage, struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    struct proto_cmd_model_put command = {.model.created_s = clock_wall_us() / 1000000, .is_new = true};
    struct found found = {0};
    const char *name = options->name != NULL ? options->name : found.name;
    struct served_lists lists;
    for (size_t i = 0; i < settings_count; i++) {
        setting_reset(&settings[i], &command.model);
    }
    const uint64_t begin_us = clock_mono_us();
    enum status status = served_apply(&options->served, &lists, &command.model, error);
    server_flags_print(&lists.flags, &command.model);
    status = status == STATUS_OK && lists.sizes_host_memory
                 ? model_memory_size_host(manage->channel, &command.model, error)
                 : status;
    status = status == STATUS_OK ? check_fallback(manage, options->name, error) : status;
    if (status == STATUS_OK && options->name != NULL) {
        status = manage_check_name("model", options->name, MODEL_NAME_MAX, error);
    }
    status = status == STATUS_OK ? check_allowed(manage, &command.model, error) : status;
    const enum hub_use use = model_files_use(&command.model);
    struct model_files files = {0};
    struct golden_file golden;
    if (status != STATUS_OK || (status = check_golden(manage, &golden, &command.model, error)) != STATUS_OK ||
        (status = look_at(manage, manage->words[0], &command.model, &found, error)) != STATUS_OK) {
        found_free(&found);
        return status;
    }
    status = model_files_complete(manage, &command.model, &files, error);
    status = status == STATUS_OK ? model_pipeline_check(NULL, &command.model, error) : status;
    status = status == STATUS_OK
                 ? server_flags_take_advice(&lists.flags, &command.model,
                                            found.advice[0] != '\0' ? found.advice : files.advice, error)
                 : status;
    manage->deadline_us += clock_mono_us() - begin_us; /* a download takes the time that it takes */
    command.model.name = bytes_of_text(name);
    status = status == STATUS_OK ? settle_names(manage, &lists.flags, &command.model, error) : status;
    if (status == STATUS_OK &&
        (use == HUB_FOR_ADAPTER || command.model.tenant.length + command.model.tenants_count > 0)) {
        status = check_adapters(manage, NULL, &command.model, error);
    }
    status = status == STATUS_OK ? rolling_confirm_model(manage, &command, error) : status;
    if (status != STATUS_OK) {
        model_files_free(&files);
        found_free(&found);
        return status;
    }
    const struct proto_view_model *const given = &command.model;
    struct giving *giving = giving_open(manage, &given, 1);
    status = manage_propose(manage, PROTO_CMD_MODEL_PUT, &command, error);
    if (status == STATUS_EXISTS) {
        status = goes_on(manage, giving, given) ? STATUS_OK
                                                : error_set(error, status,
                                                            "model %s already exists: change it with `shoal model set "
                                                            "%s`, or pass --name to add this one under another name",
                                                            name, name);
    }
    model_files_free(&files);
    if (status == STATUS_OK && (status = wait_for(manage, giving, name, command.model.replicas, error)) == STATUS_OK) {
        const struct proto_wanted *wanted;
        if (manage_wanted(manage, &wanted, NULL) == STATUS_OK) {
            price_warn_of_unpriced(wanted, name);
        }
        printf("%s\n", name);
    }
    found_free(&found);
    giving_close(giving);
    return status;
}

static int model_add(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"name", 0, OPTS_TEXT, offsetof(struct model_command, name), NULL, 0, 0, NULL, "NAME",
         "Model name for clients (default: derived from its file or folder)"},
        ROLLING_DETACH(struct model_command),
        MANAGE_DIR,
        ROLLING_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal model add [options] MODEL",
        .summary = "Adds a model to the cluster, and prints its name.",
        .details =
            "MODEL is a name (see `shoal pull`) or s3://BUCKET/FOLDER, which the nodes fetch, or the path of a .gguf\n"
            "file or a Hugging Face folder. The path may exist only on this machine, only on the nodes or, with\n"
            "--from, nowhere yet.\n"
            "With --url, only MODEL's tokenizer and chat template are used.\n"
            "With --engine openai or anthropic, MODEL is the name at that API, unless --served-name gives it.\n"
            "With --engine onnx, MODEL is a .onnx file, or a folder or a name that has one.\n"
            "With --base, MODEL is a LoRA adapter: a PEFT folder, a .gguf file or a name. It gets its base's "
            "prices.\n" SERVED_FLAGS_HELP "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal model add qwen3-0.6b --name small --replicas 2\n"
                    "  shoal model add s3://models/tuned-v3 --name tuned\n"
                    "  shoal model add ./support-lora --base small --name support\n"
                    "  shoal model add ./minilm-onnx --engine onnx --engine-arg=--pooling=mean\n"
                    "  shoal model add Qwen/Qwen3-32B --engine vllm -- -tp 2 --served-model-name chat\n"
                    "  shoal model add Qwen/Qwen3-8B --engine vllm --url http://gpu1:8000\n"
                    "  shoal model add big --engine openai --url https://llm.example --context 256k",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct model_command options = {0};
    struct manage manage;
    int exit_code;
    if (!manage_parse(&manage, served_opts(&opts, 1, false, &options, &options.served), argc, argv, &options,
                      &exit_code)) {
        return exit_code;
    }
    return served_numbers_are_valid(manage.command, &options.served)
               ? rolling_perform(&manage, &options.manage, SERVED_TIMEOUT_S, add)
               : EXIT_USAGE;
}

/* Shows all models, or the one that was named. */
static enum status show(struct manage *manage, struct error *error)
{
    const char *name = manage->words_count > 0 ? manage->words[0] : NULL;
    const struct proto_status *answer;
    const struct proto_wanted *wanted;
    struct model_ready ready;
    enum status status = manage_status(manage, &answer, error);
    if (status != STATUS_OK) {
        return status;
    }
    model_ready_read(answer, &ready);
    status = manage_wanted(manage, &wanted, error);
    const bool as_json = manage->options->output == MANAGE_JSON;
    const struct proto_view_model *model =
        status == STATUS_OK && name != NULL ? manage_find_model(wanted, bytes_of_text(name)) : NULL;
    if (status == STATUS_OK && name == NULL) {
        model_view_list(wanted, &ready, as_json);
    } else if (model != NULL) {
        model_view_one(model, &ready, as_json);
    } else if (status == STATUS_OK) {
        status = unknown_model(wanted, name, error);
    }
    model_ready_free(&ready);
    return status;
}

static int model_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal model ls [options]",
                                     .summary = "Lists the models that the cluster is configured to serve.",
                                     .details =
                                         "`shoal status` shows their replicas, and why a replica is not serving.",
                                     .examples = "  shoal model ls",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, show);
}

static int model_show(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal model show [options] NAME",
                                     .summary = "Shows all settings of a model.",
                                     .examples = "  shoal model show small",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, show);
}

/* Whoever had no list of the model's files needs one now. */
static enum status change_source(const struct manage *manage, const char *from, struct model_files *files,
                                 struct proto_view_model *model, struct error *error)
{
    char *path = mem_strndup((const char *)model->path.data, model->path.length);
    const bool is_listed = model->files.length > 0 || from[0] == '\0';
    const enum status status =
        is_listed ? model_files_source(path, from, files, error) : model_files_find(manage, model, from, files, error);
    model_files_put(files, model);
    mem_free(path);
    return status;
}

/* The files at the new path, or those that have replaced the old ones under the same name. */
static enum status change_path(struct manage *manage, const char *from, struct found *found, struct model_files *files,
                               struct proto_view_model *model, struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    const bool is_fetched_again = bytes_equal(model->path, bytes_of_text(options->path)) && !file_exists(options->path);
    if (from == NULL && !is_fetched_again) {
        model->source = (struct bytes){0}; /* of the old files */
    }
    const enum status status = look_at(manage, options->path, model, found, error);
    return status == STATUS_OK ? model_files_complete(manage, model, files, error) : status;
}

/* Puts what was said on top of `before`. *after: from settings_clone, and only on success. */
static enum status change_record(struct manage *manage, const struct proto_view_model *before,
                                 struct proto_view_model **after, struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    const char *from = options->served.values[served_row("from")].text;
    const uint64_t begin_us = clock_mono_us();
    struct proto_view_model model = *before;
    struct served_lists lists;
    struct model_files files = {0}, renewed = {0};
    struct found found = {0};
    settings_copy_state(&model, NULL); /* the coordinators' to say */
    struct golden_file golden;
    enum status status = served_apply(&options->served, &lists, &model, error);
    server_flags_print(&lists.flags, &model);
    status = status == STATUS_OK && lists.sizes_host_memory ? model_memory_size_host(manage->channel, &model, error)
                                                            : status;
    status = status == STATUS_OK ? settle_names(manage, &lists.flags, &model, error) : status;
    status = status == STATUS_OK ? check_golden(manage, &golden, &model, error) : status;
    if (status == STATUS_OK && options->path != NULL) {
        status = change_path(manage, from, &found, &files, &model, error);
    } else if (status == STATUS_OK) {
        status = from != NULL ? change_source(manage, from, &files, &model, error) : STATUS_OK;
        status = status == STATUS_OK ? model_files_renew(manage, before, &model, &renewed, error) : status;
    }
    struct proto_view_model kept = model; /* the gates of `deploy` are for one rollout */
    kept.max_cost = options->is_deploy ? before->max_cost : model.max_cost;
    kept.canary = options->is_deploy ? before->canary : model.canary;
    status = status == STATUS_OK ? model_pipeline_check(before, &kept, error) : status;
    *after = status == STATUS_OK ? settings_clone(&model) : NULL;
    manage->deadline_us += clock_mono_us() - begin_us; /* files take the time that they take */
    model_files_free(&files);
    model_files_free(&renewed);
    found_free(&found);
    return status;
}

/* A rollout needs something that differs, and an old version to compare it with. */
static enum status check_deploy(struct manage *manage, const struct proto_view_model *before, bool restarts,
                                struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_status *answer;
    struct readiness state;
    if (!restarts) {
        return error_set(error, STATUS_INVALID,
                         "nothing to deploy: %s has these weights and engine settings already; `shoal model set` "
                         "changes the others, and stores a rollout policy",
                         name);
    }
    const enum status status = manage_status(manage, &answer, error);
    if (status != STATUS_OK) {
        return status;
    }
    readiness_read(answer, name, &state);
    const struct bytes host = settings_are_of_adapter(before) ? before->base : before->name;
    for (size_t i = 0; state.failed == 0 && i < answer->restings_count; i++) {
        if (bytes_equal(answer->restings[i].model, host) && answer->restings[i].rest != PROTO_REST_AWAKE) {
            return STATUS_OK; /* the rollout wakes it */
        }
    }
    return state.ready > 0
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "no replica of %s is ready, so a new version has nothing to be compared with: "
                           "run `shoal model wake %s` if it is scaled to zero, or else use `shoal model set`",
                           name, name);
}

/* Proposes `after` for the model as it was read: whoever was quicker keeps what is theirs. *giving: to be closed. */
static enum status propose(struct manage *manage, const struct proto_view_model *before, struct proto_view_model *after,
                           struct giving **giving, struct error *error)
{
    const struct model_command *options = (const void *)manage->options;
    const bool are_listed = before->files.length > 0 && after->files.length > 0;
    const bool has_new_files = options->path != NULL && !are_listed && bytes_equal(before->path, after->path);
    const bool restarts = has_new_files || (settings_effects(before, after) & SETTING_RESTARTS_ENGINES) != 0;
    struct proto_cmd_model_put command = {.expected_index = before->changed_index, .has_new_files = has_new_files};
    struct golden_file golden;
    enum status status = options->is_deploy ? check_deploy(manage, before, restarts, error) : STATUS_OK;
    command.policy = policy_of(after);
    const bool lacks_canary = command.policy.max_cost.length > 0 && command.policy.canary.length == 0;
    if (options->is_deploy && (!policy_has_gates(&command.policy) || lacks_canary)) {
        after->canary = BYTES_LITERAL("10%,50%");
    }
    if (status == STATUS_OK && restarts) {
        after->memory_bytes = 0; /* the nodes reckon it */
        status = golden_file_policy(manage->dir, after, &golden, &command.policy, error);
    }
    command.model = *after;
    command.policy = restarts ? command.policy : (struct proto_rollout_policy){0};
    for (size_t i = 0; options->is_deploy && i < settings_count; i++) {
        if (settings[i].effect == SETTING_ROLLOUT) {
            setting_copy(&settings[i], &command.model, before);
        }
    }
    if (status == STATUS_OK &&
        (restarts || (settings_effects(before, after) & (SETTING_SCALE | SETTING_PLACEMENT)) != 0)) {
        status = rolling_confirm_model(manage, &command, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    const struct proto_view_model set = golden_file_as_model(&command.policy), *const given[] = {&set, after};
    *giving = giving_open(manage, given, options->path != NULL ? 2 : 1);
    return manage_propose(manage, PROTO_CMD_MODEL_PUT, &command, error);
}

/* CONFLICT: somebody else changed the model meanwhile. */
static enum status change_once(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_wanted *wanted;
    enum status status = manage_wanted(manage, &wanted, error);
    const struct proto_view_model *model = status == STATUS_OK ? manage_find_model(wanted, bytes_of_text(name)) : NULL;
    if (model == NULL) {
        return status != STATUS_OK ? status : unknown_model(wanted, name, error);
    }
    struct proto_view_model *before = settings_clone(model), *after; /* they outlive the answer */
    struct giving *giving = NULL;
    if ((status = change_record(manage, before, &after, error)) == STATUS_OK &&
        (status = check_adapters(manage, before, after, error)) == STATUS_OK &&
        (status = propose(manage, before, after, &giving, error)) == STATUS_OK) {
        status = wait_for(manage, giving, name, after->replicas, error);
    }
    giving_close(giving);
    mem_free(after);
    mem_free(before);
    return status;
}

enum status model_change(struct manage *manage, struct error *error)
{
    enum status status = check_fallback(manage, manage->words[0], error);
    if (status != STATUS_OK) {
        return status;
    }
    do {
        status = change_once(manage, error);
    } while (status == STATUS_CONFLICT && !manage_is_late(manage));
    return status;
}

static int model_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"path", 0, OPTS_TEXT, offsetof(struct model_command, path), NULL, 0, 0, NULL, "MODEL",
         "New weights, given as for `shoal model add`; also for files that were replaced under their old names"},
        ROLLING_DETACH(struct model_command),
        MANAGE_DIR,
        MANAGE_YES,
        ROLLING_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal model set [options] NAME",
        .summary = "Changes a model's settings. Settings that you omit are unchanged.",
        .details =
            "A change that restarts engines, such as of the weights, engine, layout or context, is rolled out: a new\n"
            "replica is ready before an old one leaves. If the first new one fails, the change is withdrawn.\n"
            "Each option replaces the previous value, and '' clears it: --alias '', --on '', --spread '', --from ''.\n"
            "Replicas on nodes without the --on labels move, each once its replacement is serving.\n" SERVED_FLAGS_HELP
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal model set small --replicas 3\n"
                    "  shoal model set small --replicas 0..8 --ttft 2s --idle 30m\n"
                    "  shoal model set small --path qwen3-1.7b",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct model_command options = {0};
    struct manage manage;
    int exit_code;
    if (!manage_parse(&manage, served_opts(&opts, 1, false, &options, &options.served), argc, argv, &options,
                      &exit_code)) {
        return exit_code;
    }
    if (!served_numbers_are_valid(manage.command, &options.served)) {
        return EXIT_USAGE;
    }
    if (!served_is_said(&options.served) && options.path == NULL) {
        fprintf(stderr, "shoal model set: nothing to change: pass an option such as --replicas 3; see --help\n");
        return EXIT_USAGE;
    }
    return rolling_perform(&manage, &options.manage, SERVED_TIMEOUT_S, model_change);
}

static void warn_of_dependent(const char *model, const char *what, struct bytes whose, size_t *count)
{
    if (++*count <= DEPENDENTS_SHOWN) {
        fprintf(stderr, "Warning: %s %s %.*s\n", model, what, (int)whose.length, (const char *)whose.data);
    }
}

static void warn_of_dependents(const struct proto_wanted *wanted, const char *name)
{
    const struct proto_view_model *model = manage_find_model(wanted, bytes_of_text(name));
    size_t count = 0;
    for (size_t i = 0; i < wanted->models_count; i++) {
        if (bytes_equal(wanted->models[i].fallback_model, model->name)) {
            warn_of_dependent(name, "is the fallback of model", wanted->models[i].name, &count);
        }
    }
    for (size_t i = 0; i < model->aliases_count; i++) {
        warn_of_dependent(name, "serves the alias", model->aliases[i].name, &count);
    }
    for (size_t i = 0; i < wanted->allowances_count; i++) {
        if (bytes_equal(wanted->allowances[i].model, model->name)) {
            warn_of_dependent(name, "has a limit or a budget for", wanted->allowances[i].owner, &count);
        }
    }
    for (size_t i = 0; i < wanted->keys_count; i++) {
        const struct proto_view_key *key = &wanted->keys[i];
        if (!key->replaced && settings_names_have(key->models, key->models_count, model->name)) {
            warn_of_dependent(name, key->models_count == 1 ? "is the only model of key" : "is a model of key", key->id,
                              &count);
        }
    }
    if (count > DEPENDENTS_SHOWN) {
        fprintf(stderr, "Warning: %zu more depend on %s; `shoal export` lists them\n", count - DEPENDENTS_SHOWN, name);
    }
}

static enum status remove_model(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    const struct proto_status *answer;
    const struct proto_wanted *wanted;
    struct readiness state;
    char what_goes[400];
    uint64_t requests = 0;
    enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK || manage_find_model(wanted, bytes_of_text(name)) == NULL) {
        return status != STATUS_OK ? status : unknown_model(wanted, name, error);
    }
    warn_of_dependents(wanted, name);
    if ((status = model_adapters_check_removal(wanted->models, wanted->models_count, bytes_of_text(name), error)) !=
            STATUS_OK ||
        (status = manage_status(manage, &answer, error)) != STATUS_OK) {
        return status;
    }
    readiness_read(answer, name, &state);
    for (size_t i = 0; i < answer->rows_count; i++) {
        const struct proto_status_row *row = &answer->rows[i];
        const bool is_its =
            bytes_equal(row->role, BYTES_LITERAL("replica")) && bytes_equal(row->model, bytes_of_text(name));
        requests += is_its ? row->requests : 0;
    }
    snprintf(what_goes, sizeof(what_goes),
             "Model %s will be removed, with %" PRIu64 " ready replica%s and %" PRIu64
             " open request%s: requests for it will get 404.",
             name, state.ready, state.ready == 1 ? "" : "s", requests, requests == 1 ? "" : "s");
    if (state.is_adapter) {
        snprintf(what_goes, sizeof(what_goes), "Adapter %s will be removed: requests for it will get 404.", name);
    }
    status = manage_confirm(manage, what_goes, error);
    const struct proto_cmd_model_remove command = {.name = bytes_of_text(name)};
    if (status == STATUS_OK &&
        (status = manage_propose(manage, PROTO_CMD_MODEL_REMOVE, &command, error)) == STATUS_OK) {
        home_up_forget(manage->dir, manage->command, name);
        status = manage_tell_routers(manage, error);
    }
    if (status == STATUS_OK) {
        fprintf(stderr, "model %s is removed\n", name);
    }
    return status;
}

static int model_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_YES, MANAGE_TOLD_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal model remove [options] NAME",
        .summary = "Stops serving a model. Its files are kept; `shoal rm` deletes downloaded ones.",
        .details = COMMAND_EXIT_CODES,
        .examples = "  shoal model remove small --yes",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, remove_model);
}

const struct command model_commands[] = {
    {"add", "Add a model to the cluster", model_add},
    {"ls", "List models", model_ls},
    {"show", "Show a model's settings", model_show},
    {"set", "Change a model's settings", model_set},
    {"rest", "Scale a model to zero now", model_rest},
    {"wake", "Start a model that is scaled to zero", model_wake},
    {"restart", "Replace a model's replicas, or one of them", model_restart},
    {"readmit", "Lift the verdict on a sick replica", model_readmit},
    {"remove", "Stop serving a model", model_remove},
    {"seed", "Offer a model on this node to the others", model_seed},
    {NULL, NULL, NULL},
};
