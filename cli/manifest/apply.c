/* cli/manifest/apply: `shoal export`, `shoal plan` and `shoal apply`: what operators want of a cluster, as one file.
 *
 * A file is compared with what the coordinators have, and the differences are one command of the log. It holds the index of
 * the last change that it knows of: whoever changed something since is not overwritten. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/manifest/manifest_apply.h"
#include "cli/manifest/manifest_flags.h"
#include "cli/manifest/manifest_models.h"
#include "cli/manifest/manifest_schema.h"
#include "cli/manifest/manifest_trials.h"
#include "cli/manifest/manifest_view.h"
#include "cli/models/giving.h"
#include "cli/models/model_files.h"
#include "cli/models/model_pipeline.h"
#include "cli/models/model_seed.h"
#include "model/onnx.h"
#include "operate/manifest/manifest_changes.h"

struct apply_options {
    struct manage_options manage; /* the first, as its rows want it */
    int64_t check_index;          /* 0: not said */
    bool prune, schema, detach;
    const char *seed_file;
    struct model_seed seed;
    struct manifest *wanted; /* the file's */
    bool *found;             /* whether `plan` found changes */
};

/* ---- export ------------------------------------------------------------------------------------------------------ */

static enum status export_fleet(struct manage *manage, struct error *error)
{
    const struct proto_fleet *state;
    enum status status = operator_fleet(manage->channel, false, manage_ms_left(manage), &state, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct manifest manifest;
    struct buf text;
    manifest_init(&manifest);
    buf_init(&text, YAML_BYTES_MAX);
    manifest_take(&manifest, state);
    manifest_write(&manifest, &text);
    if (text.overflow) {
        status = error_set(error, STATUS_LIMIT, "the fleet file would be larger than %d MiB", YAML_BYTES_MAX >> 20);
    } else {
        fwrite(text.data, 1, text.length, stdout);
    }
    for (size_t i = 0; i < state->models_count; i++) {
        if (state->models[i].on_trial) {
            fprintf(stderr,
                    "Warning: %.*s is exported with its version on trial, which may not work; export again when that "
                    "has ended\n",
                    (int)state->models[i].name.length, (const char *)state->models[i].name.data);
        }
    }
    buf_free(&text);
    manifest_free(&manifest);
    return status;
}

int command_export(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"schema", 0, OPTS_FLAG, offsetof(struct apply_options, schema), NULL, 0, 0, NULL, NULL,
         "Print the JSON schema of fleet files instead, for editors"},
        MANAGE_DIR,
        MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal export [options] > fleet.yaml",
        .summary = "Prints the cluster's desired state as a YAML fleet file: models, tenants, keys and prices.",
        .details = "`shoal apply` accepts the file. Keys are stored as hashes, so it contains no secrets.",
        .examples = "  shoal export > fleet.yaml",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct apply_options options = {0};
    struct manage manage;
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.schema) {
        manifest_schema_print(stdout);
        return EXIT_OK;
    }
    return manage_perform(&manage, export_fleet);
}

/* ---- what differs ------------------------------------------------------------------------------------------------ */

struct difference {
    const struct proto_fleet *state;
    struct proto_status progress;
    struct manifest present;
    struct manifest_changes changes;
    struct model_files *files; /* of each change; NULL: nobody has looked */
};

static void difference_free(struct difference *difference)
{
    for (size_t i = 0; difference->files != NULL && i < difference->changes.count; i++) {
        model_files_free(&difference->files[i]);
    }
    mem_free(difference->files);
    manifest_changes_free(&difference->changes);
    manifest_free(&difference->present);
}

/* Between the file and the cluster as it is; to be freed also on failure. */
static enum status compare(struct manage *manage, bool fetches, struct difference *out, struct error *error)
{
    const struct apply_options *options = (const void *)manage->options;
    *out = (struct difference){0};
    manifest_init(&out->present);
    enum status status = manifest_ask_progress(manage, &out->present.arena, &out->progress, error);
    if (status != STATUS_OK ||
        (status = operator_fleet(manage->channel, false, manage_ms_left(manage), &out->state, error)) != STATUS_OK) {
        return status;
    }
    manifest_take(&out->present, out->state);
    const uint64_t begin_us = clock_mono_us();
    status = manifest_translate_flags(&out->present, options->wanted, options->prune, error);
    status = status == STATUS_OK ? manifest_find_paths(manage, &out->present, options->wanted, fetches, error) : status;
    manage->deadline_us += clock_mono_us() - begin_us; /* a download takes the time that it takes */
    if (status == STATUS_OK) {
        manifest_keep_advice(&out->present, options->wanted);
        status = manifest_compare(&out->present, options->wanted, options->prune, &out->changes, error);
    }
    if (status == STATUS_OK) {
        manifest_tell_spared(&out->changes);
    }
    if (status != STATUS_OK) {
        error_prefix(error, "%s", manage->words[0]);
    }
    manifest_trials_end(out->state, false, &out->changes);
    manifest_reckon(out->state, &out->changes);
    return status;
}

static bool is_found_elsewhere(const struct manifest_change *change)
{
    const struct proto_view_model *model = &change->record.model;
    return change->present == NULL || !bytes_equal(change->present->record.model.path, model->path) ||
           !bytes_equal(change->present->record.model.source, model->source);
}

/* Whether its files can be listed, or are refused, without a download. */
static bool is_decided_here(const struct manifest_change *change)
{
    const struct proto_view_model *model = &change->record.model;
    const enum hub_use use = model_files_use(model);
    char *path = mem_strndup((const char *)model->path.data, model->path.length);
    const bool is_mismatch = use != HUB_FOR_TOKENIZER && (use == HUB_FOR_ONNX) != onnx_is_graph(path);
    const bool is_local = model->source.length > 0 ? model->source.data[0] == '/' : use == HUB_FOR_ADAPTER;
    const bool is_path = path[0] == '/'; /* and not a name */
    const bool here =
        (is_path && is_mismatch) || (is_found_elsewhere(change) && (file_exists(path) || (is_path && is_local)));
    mem_free(path);
    return here;
}

/* Gives a model that needs a new list of its files that of --seed, if it is for its path. */
static bool take_seed(const struct manage *manage, struct manifest_change *change)
{
    const struct model_seed *seed = &((const struct apply_options *)(const void *)manage->options)->seed;
    struct proto_view_model *model = &change->record.model;
    const bool takes =
        seed->files.length > 0 && bytes_equal(seed->path, model->path) &&
        (is_found_elsewhere(change) || model_files_use(model) != model_files_use(&change->present->record.model));
    model->files = takes ? seed->files : model->files;
    return takes;
}

/* Models that come, or get another path, source or engine, need a list of their files where nodes are to check or fetch them. Those that
 * are here are read once, and their digests remembered; `all`: those at a source, too. */
static enum status list_files(struct manage *manage, struct difference *difference, bool all, struct error *error)
{
    struct manifest_changes *changes = &difference->changes;
    const uint64_t begin_us = clock_mono_us();
    enum status status = STATUS_OK;
    difference->files = mem_new_array(struct model_files, changes->count);
    for (size_t i = 0; i < changes->count && status == STATUS_OK; i++) {
        struct manifest_change *change = &changes->list[i];
        const struct manifest_item *item = change->wanted != NULL ? change->wanted : change->present;
        if (item->kind != MANIFEST_MODEL || (change->action != MANIFEST_CREATE && change->action != MANIFEST_CHANGE) ||
            change->goes_back) {
            continue;
        }
        const bool is_seeded = take_seed(manage, change);
        if (!all && !is_decided_here(change)) {
            continue;
        }
        struct proto_view_model *model = &change->record.model;
        const struct bytes said = model->source;
        status = is_seeded || is_found_elsewhere(change)
                     ? model_files_complete(manage, model, &difference->files[i], error)
                     : model_files_renew(manage, &change->present->record.model, model, &difference->files[i], error);
        if (status == STATUS_OK) {
            status =
                model_pipeline_check(change->present != NULL ? &change->present->record.model : NULL, model, error);
        }
        if (status == STATUS_OK && change->present == NULL) {
            status = manifest_take_advice(change, difference->files[i].advice, &difference->present.arena, error);
        }
        if (status == STATUS_OK && said.length > 0 && !bytes_equal(said, change->record.model.source)) {
            status = error_set(error, STATUS_INVALID, "its files are in %s: set `from` to that",
                               difference->files[i].source); /* or the next plan would find a difference */
        }
        if (status != STATUS_OK) {
            error_prefix(error, "%.*s", (int)item->name.length, (const char *)item->name.data);
        }
    }
    status = status == STATUS_OK ? manifest_check_adapters(difference->state, changes, error) : status;
    manage->deadline_us += clock_mono_us() - begin_us; /* much to read takes its time */
    return status == STATUS_OK ? manifest_check_goldens(manage->dir, changes, true, &difference->present.arena, error)
                               : status;
}

static void print_warnings(const struct manage *manage, const struct manifest *wanted)
{
    for (size_t i = 0; i < MIN_OF(wanted->warnings_count, (size_t)MANIFEST_WARNINGS_MAX); i++) {
        fprintf(stderr, "Warning: %s: %s\n", manage->words[0], wanted->warnings[i].text);
    }
    if (wanted->warnings_count > MANIFEST_WARNINGS_MAX) {
        fprintf(stderr, "Warning: %s: %zu more like these\n", manage->words[0],
                wanted->warnings_count - MANIFEST_WARNINGS_MAX);
    }
}

/* Parses, and reads the file before any cluster is looked for; the exit code. */
static int run(const struct opts *opts, int argc, char **argv, struct apply_options *options, manage_act *act)
{
    struct manage manage;
    struct manifest wanted;
    struct buf text, seed;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, opts, argc, argv, options, &exit_code)) {
        return exit_code;
    }
    manifest_init(&wanted);
    buf_init(&text, YAML_BYTES_MAX);
    const char *path = strcmp(manage.words[0], "-") == 0 ? "/dev/stdin" : manage.words[0];
    enum status status = input_read(path, YAML_BYTES_MAX, &text, &error);
    if (status == STATUS_OK && (status = manifest_read(&wanted, buf_bytes(&text), &error)) != STATUS_OK) {
        error_prefix(&error, "%s", manage.words[0]);
    }
    buf_init(&seed, MODEL_SEED_BYTES_MAX);
    if (status == STATUS_OK && options->seed_file != NULL) {
        status = input_read(options->seed_file, MODEL_SEED_BYTES_MAX, &seed, &error);
        status = status == STATUS_OK ? model_seed_read(buf_bytes(&seed), &options->seed, &error) : status;
    }
    print_warnings(&manage, &wanted);
    options->wanted = &wanted;
    exit_code = status == STATUS_OK ? rolling_perform(&manage, &options->manage, MANIFEST_LEADER_S, act)
                                    : command_fail(manage.command, status, &error);
    options->wanted = NULL;
    buf_free(&seed);
    buf_free(&text);
    manifest_free(&wanted);
    return exit_code;
}

/* clang-format off */
#define PRUNE(help) {"prune", 0, OPTS_FLAG, offsetof(struct apply_options, prune), NULL, 0, 0, NULL, NULL, help}
#define SEED {"seed", 0, OPTS_TEXT, offsetof(struct apply_options, seed_file), NULL, 0, 0, NULL, "FILE", \
    "Output of `shoal model seed`, for a model that only a node has"}
/* clang-format on */

/* ---- plan -------------------------------------------------------------------------------------------------------- */

static void warn_of_unfinished(const struct difference *difference, const struct manifest *wanted,
                               struct forecast *forecast)
{
    struct rolling rolling = {0};
    manifest_trials_await(difference->state, &difference->progress, wanted, &difference->changes, &rolling);
    for (size_t i = 0; i < rolling.count; i++) {
        const struct rolling_model *model = &rolling.models[i];
        if (model->is_earlier) {
            forecast_warn(forecast, "model %s %s; `shoal apply` waits for it", model->name,
                          model->index <= difference->state->index
                              ? "has a new version on trial, which may yet be rolled back"
                              : "is not serving with its settings yet");
        }
    }
    rolling_free(&rolling);
}

static enum status show_plan(struct manage *manage, const struct manifest_guard *guard, struct error *error)
{
    const struct apply_options *options = (const void *)manage->options;
    struct difference difference;
    enum status status = compare(manage, false, &difference, error);
    if (status == STATUS_OK) {
        status = list_files(manage, &difference, false, error);
    }
    struct forecast forecast;
    forecast_init(&forecast);
    if (status == STATUS_OK) {
        status = manifest_foresee(manage, difference.state, &difference.changes, &forecast, error);
    }
    if (status == STATUS_OK) {
        const uint64_t index = difference.state->wanted_index;
        *options->found = difference.changes.changing > 0;
        warn_of_unfinished(&difference, options->wanted, &forecast);
        manifest_warn_of_absent(&difference.present, options->wanted, options->prune, &forecast);
        struct buf risks;
        buf_init(&risks, MANAGE_QUESTION_BYTES_MAX);
        manifest_guard_risks(&difference.changes, &risks);
        if (manage->options->output == MANAGE_JSON) {
            manifest_view_json(&difference.changes, &forecast, index, buf_bytes(&risks), stdout);
        } else {
            manifest_view_changes(&difference.changes, stdout);
            printf("%s%s", buf_text(&risks), risks.length > 0 ? "\n" : "");
            if (*options->found) {
                manifest_view_forecast(&forecast, terminal_columns(stdout, 0), stdout);
            } else {
                manifest_view_warnings(&forecast, stdout);
            }
            printf("%zu change%s; index %" PRIu64 "\n", difference.changes.changing,
                   difference.changes.changing == 1 ? "" : "s", index);
        }
        buf_free(&risks);
        (void)fflush(stdout);
        status = *options->found ? manifest_rehearse(manage, guard, &difference.changes, &forecast, error) : STATUS_OK;
    }
    forecast_free(&forecast);
    difference_free(&difference);
    return status;
}

static enum status plan(struct manage *manage, struct error *error)
{
    const struct apply_options *options = (const void *)manage->options;
    struct manifest_guard guard;
    enum status status = manifest_guard_open(manage, options->prune, &guard, error);
    if (status == STATUS_OK) {
        do {
            status = show_plan(manage, &guard, error);
        } while (status == STATUS_CONFLICT && !manage_is_late(manage));
    }
    manifest_guard_free(&guard);
    return status;
}

int command_plan(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        PRUNE("Show what `shoal apply --prune` would do"), SEED, MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal plan [options] FILE",
        .summary = "Shows what a fleet file would change: models, tenants, keys and prices, which replicas would "
                   "start, move or wait, and each node's memory.",
        .details = "FILE is in the format of `shoal export`; - is standard input. The last line shows the index for "
                   "`shoal apply --check-index`.\n"
                   "\n"
                   "Exit codes: 0 nothing to change, 3 there are changes, 1 the file can't be applied, 2 usage,\n"
                   "4 no coordinator responded.",
        .examples = "  shoal plan fleet.yaml",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    bool found = false;
    struct apply_options options = {.found = &found};
    const int exit_code = run(&opts, argc, argv, &options, plan);
    return exit_code == EXIT_OK && found ? EXIT_CHANGES : exit_code;
}

/* ---- apply ------------------------------------------------------------------------------------------------------- */

/* Models whose files may be here alone. */
static struct giving *give_files(struct manage *manage, const struct difference *difference)
{
    const struct manifest_changes *changes = &difference->changes;
    struct proto_view_model *named = mem_new_array(struct proto_view_model, changes->count);
    size_t count = 0;
    for (size_t i = 0; i < changes->count; i++) {
        if (difference->files[i].list.length > 0 && difference->files[i].source == NULL) {
            const struct manifest_change *change = &changes->list[i];
            named[count] = change->record.model; /* which has no name: the item has it */
            named[count].name = (change->wanted != NULL ? change->wanted : change->present)->name;
            count++;
        }
    }
    struct giving *giving = manifest_give(manage, changes, named, count);
    mem_free(named);
    return giving;
}

/* The file's revoked and rotated secrets that the cluster would forget next. The caller frees the list. */
static struct proto_cmd_secrets_keep list_old_secrets(const struct difference *difference,
                                                      const struct manifest *wanted)
{
    enum { SECRETS_MAX = 8192 }; /* of a command; the next apply takes the rest */
    struct proto_cmd_secrets_keep old = {.secrets = mem_new_array(struct proto_revoked_secret, SECRETS_MAX)};
    for (size_t i = 0; i < wanted->count && old.secrets_count < SECRETS_MAX; i++) {
        const struct manifest_item *item = &wanted->items[i];
        const struct proto_revoked_secret *secret =
            item->kind == MANIFEST_KEY ? map_get(&difference->present.revoked, item->record.key.hash) : NULL;
        if (secret != NULL && secret->is_old) {
            old.secrets[old.secrets_count++].hash = item->record.key.hash;
        }
    }
    return old;
}

/* One try. CONFLICT: something was changed meanwhile. *giving: to be closed. */
static enum status apply_once(struct manage *manage, const struct manifest_guard *guard, bool *is_done,
                              struct giving **giving, struct rolling *rolling, struct error *error)
{
    const struct apply_options *options = (const void *)manage->options;
    struct difference difference;
    enum status status = compare(manage, true, &difference, error);
    uint64_t index = 0;
    if (status == STATUS_OK) {
        index = difference.state->file_index != 0 ? difference.state->file_index : difference.state->wanted_index;
    }
    if (status == STATUS_OK && options->check_index != 0 && (uint64_t)options->check_index < index) {
        status = error_set(error, STATUS_CONFLICT,
                           "the desired state changed at index %" PRIu64 ", after the %" PRId64
                           " that you checked: nothing was done; run `shoal plan` again",
                           index, options->check_index);
    }
    if (status == STATUS_OK) {
        manifest_tell_absent(&difference.present, options->wanted, options->prune);
    }
    struct proto_cmd_secrets_keep skipped = {0};
    if (status == STATUS_OK) {
        skipped = list_old_secrets(&difference, options->wanted);
    }
    *is_done = status == STATUS_OK && difference.changes.changing == 0;
    if (status == STATUS_OK && !*is_done) {
        status = list_files(manage, &difference, true, error);
    }
    if (status == STATUS_OK) { /* now, since the proposal's answer replaces the state */
        rolling_free(rolling); /* of the last try */
        manifest_trials_await(difference.state, &difference.progress, options->wanted, &difference.changes, rolling);
    }
    if (status == STATUS_OK && !*is_done) {
        *giving = give_files(manage, &difference);
        status = manifest_apply(manage, guard, difference.state, &difference.changes, error);
    }
    if (status == STATUS_OK && skipped.secrets_count > 0) {
        status = manage_propose(manage, PROTO_CMD_SECRETS_KEEP, &skipped, error);
    }
    mem_free(skipped.secrets);
    difference_free(&difference);
    return status;
}

static enum status apply(struct manage *manage, struct error *error)
{
    const struct apply_options *options = (const void *)manage->options;
    struct manifest_guard guard;
    struct giving *giving = NULL;
    struct rolling rolling = {0};
    bool is_done = false;
    enum status status = manifest_guard_open(manage, options->prune, &guard, error);
    if (status == STATUS_OK) {
        do {
            giving_close(giving);
            giving = NULL;
            status = apply_once(manage, &guard, &is_done, &giving, &rolling, error);
        } while (status == STATUS_CONFLICT && options->check_index == 0 && !manage_is_late(manage));
    }
    manifest_guard_free(&guard);
    if (status == STATUS_OK && (!is_done || (rolling.count > 0 && !options->detach))) {
        status = rolling_wait(manage, &rolling, giving, options->detach, error);
    }
    if (status == STATUS_OK && is_done) {
        fprintf(stderr, "The cluster already matches the file\n");
    } else if (status == STATUS_OK) {
        fprintf(stderr, options->detach ? "Done; `shoal status` shows the replicas' progress\n" : "Done\n");
    }
    rolling_free(&rolling);
    giving_close(giving);
    return status;
}

int command_apply(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"check-index", 0, OPTS_INT, offsetof(struct apply_options, check_index), NULL, 1, 1e15, NULL, "N",
         "Only apply if nothing has changed since `shoal plan` printed this index"},
        PRUNE("Also remove what the file does not list, and reset omitted settings to their defaults"),
        SEED,
        ROLLING_DETACH(struct apply_options),
        MANAGE_DIR,
        MANAGE_YES,
        ROLLING_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal apply [options] FILE",
        .summary = "Applies a fleet file to the cluster, atomically for up to 1 MiB of changes.",
        .details =
            "FILE is in the format of `shoal export`, or - for standard input; `shoal plan` previews the changes.\n"
            "Anything that the file omits is unchanged. If nothing differs, nothing is done.\n"
            "It waits until the file's models are serving, also if an earlier command has changed them.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal apply fleet.yaml\n"
                    "  shoal apply --prune --yes fleet.yaml",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct apply_options options = {0};
    return run(&opts, argc, argv, &options, apply);
}
