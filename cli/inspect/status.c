/* cli/inspect/status: `shoal status`: the cluster's table, from the leading coordinator. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/home.h"
#include "cli/client/manage.h"
#include "cli/cluster/node_view.h"
#include "cli/common/command.h"
#include "cli/common/context.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "cli/inspect/show.h"
#include "cli/inspect/status_adapters.h"
#include "cli/inspect/status_rest.h"
#include "cli/inspect/status_scaling.h"
#include "cli/inspect/status_view.h"
#include "cli/models/rollout_view.h"
#include "problems/status_models.h"
#include "problems/status_problems.h"
#include "proto/foreign/abilities.h"

enum { OUTPUT_TABLE, OUTPUT_JSON, OUTPUT_WIDE };

struct status_options {
    const char *dir, *model;
    int output;
    double timeout_s;
    bool watch, all;
};

static void show_status_wide(const struct proto_status *status, FILE *to)
{
    struct table *table = table_headed("ROLE|NAME|ADDR|STATE|MODEL|KV%|REQS|TOK/S|");
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        const bool has_pool = row->has_load && bytes_is(row->role, "replica");
        char reason[488];
        bytes_to_text(reason, sizeof(reason), row->reason.length > 0 ? row->reason : row->detail);
        if (row->reason.length == 0 && row->fabric.length > 0) {
            const size_t length = strlen(reason);
            snprintf(reason + length, sizeof(reason) - length, "%s%.*s", length > 0 ? ", " : "",
                     (int)row->fabric.length, (const char *)row->fabric.data);
        }
        for (size_t j = 0; j < row->labels_count; j++) {
            const size_t length = strlen(reason);
            snprintf(reason + length, sizeof(reason) - length, "%s%.*s", length > 0 ? ", " : "",
                     (int)row->labels[j].name.length, (const char *)row->labels[j].name.data);
        }
        TABLE_ROW(table, table_bytes(table, row->role, ""), table_bytes(table, row->name, ""),
                  table_bytes(table, row->address, "-"), table_bytes(table, row->state, ""),
                  table_bytes(table, row->model, "-"),
                  has_pool ? table_cell(table, "%.1f", (double)row->kv_permille / 10) : "-",
                  row->has_load ? table_cell(table, "%" PRIu64, row->requests) : "-",
                  has_pool ? table_cell(table, "%.0f", row->tokens_per_s) : "-", reason);
    }
    table_print(table, to);
    table_free(table);
}

static void write_demotions(struct json_writer *json, const struct proto_status *status)
{
    json_begin_array(json, "demoted");
    for (size_t i = 0; i < status->demotions_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "model", status->demotions[i].model);
        json_add_time(json, "until", status->demotions[i].until_s);
        json_add_bytes(json, "reason", status->demotions[i].reason);
        json_end(json);
    }
    json_end(json);
}

static void write_quarantined(struct json_writer *json, const struct proto_status *status)
{
    json_begin_array(json, "quarantined");
    for (size_t i = 0; i < status->quarantined_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "request_id", status->quarantined[i].request_id);
        json_add_bytes(json, "tenant", status->quarantined[i].tenant);
        json_add_bytes(json, "model", status->quarantined[i].model);
        json_add_count(json, "left_s", status->quarantined[i].left_ms / 1000);
        json_end(json);
    }
    json_end(json);
    json_begin_array(json, "blocked_keys");
    for (size_t i = 0; i < status->blocked_keys_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "key", status->blocked_keys[i].key);
        json_add_bytes(json, "tenant", status->blocked_keys[i].tenant);
        json_add_bytes(json, "model", status->blocked_keys[i].model);
        json_add_text(json, "state", status->blocked_keys[i].is_refused ? "refused" : "confined");
        json_add_count(json, "left_s", status->blocked_keys[i].left_ms / 1000);
        json_end(json);
    }
    json_end(json);
}

static void write_unserved(struct json_writer *json, const struct proto_status *status)
{
    json_begin_array(json, "unserved");
    for (size_t i = 0; i < status->unserved_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "tenant", status->unserved[i].tenant);
        json_add_bytes(json, "within", status->unserved[i].within);
        json_add_optional(json, "model", status->unserved[i].model);
        json_add_bytes(json, "reason", status->unserved[i].reason);
        json_add_bool(json, "idle", status->unserved[i].is_idle);
        json_end(json);
    }
    json_end(json);
}

static void write_withdrawals(struct json_writer *json, const struct proto_status *status)
{
    json_begin_array(json, "withdrawn");
    for (size_t i = 0; i < status->withdrawals_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "model", status->withdrawals[i].model);
        json_add_count(json, "index", status->withdrawals[i].version);
        json_add_bytes(json, "reason", status->withdrawals[i].reason);
        json_end(json);
    }
    json_end(json);
}

static void write_life(struct json_writer *json, const struct proto_replica_life *life)
{
    if (life->created_s != 0) {
        json_add_time(json, "created", life->created_s);
    }
    json_add_count(json, "restarts", life->restarts);
    if (life->restarts > 0) {
        json_begin_object(json, "last_exit");
        json_add_time(json, "time", life->last_exit_s);
        json_add_bytes(json, "reason", life->last_exit);
        json_end(json);
    }
}

static void write_abilities(struct json_writer *json, const char *key, uint64_t abilities)
{
    if (abilities != 0) {
        buf_append_text(json_add_raw(json, key), "[\"");
        abilities_write(json->out, abilities, "\", \"");
        buf_append_text(json->out, "\"]");
    }
}

static void write_row(struct json_writer *json, const struct proto_status_row *row)
{
    json_begin_object(json, NULL);
    json_add_bytes(json, "role", row->role);
    json_add_bytes(json, "name", row->name);
    json_add_bytes(json, "address", row->address);
    json_add_bytes(json, "state", row->state);
    json_add_bytes(json, "model", row->model);
    json_add_bytes(json, "reason", row->reason);
    json_add_bytes(json, "detail", row->detail);
    json_output_if_any(json, "node", row->node);
    if (bytes_is(row->role, "replica")) {
        write_life(json, &row->life);
        json_add_count(json, "pulled_tokens", row->pulled_tokens);
        json_add_count(json, "pool_tokens", row->pool_tokens);
        json_add_count(json, "host_tokens", row->host_tokens);
        write_abilities(json, "abilities", row->abilities);
        write_abilities(json, "lacks", row->lacks);
        json_output_if_any(json, "pull_trouble", row->pull_trouble);
        json_output_if_any(json, "sickness", row->sickness);
    }
    if (bytes_equal(row->role, bytes_of_text("router"))) {
        json_add_count(json, "view_index", row->view_index);
        node_view_write_labels(json, row->labels, row->labels_count);
    }
    if (row->is_outdated || row->on_trial) {
        json_add_text(json, "rollout", row->on_trial ? "trial" : row->is_retired ? "retired" : "old");
    }
    if (row->disk.size_bytes > 0) {
        json_add_count(json, "disk_bytes", row->disk.size_bytes);
        json_add_count(json, "disk_free_bytes", row->disk.free_bytes);
    }
    if (row->files_bytes > 0) {
        json_add_count(json, "files_done", row->files_done);
        json_add_count(json, "files_bytes", row->files_bytes);
    }
    json_output_if_any(json, "files_from", row->files_from);
    json_output_if_any(json, "fabric", row->fabric);
    json_output_if_any(json, "kernels", row->kernels);
    if (row->has_load && bytes_equal(row->role, bytes_of_text("replica"))) {
        json_add_number(json, "tokens_per_s", row->tokens_per_s);
    }
    if (row->has_load) {
        json_add_count(json, "requests", row->requests);
        json_add_number(json, "kv_percent", (double)row->kv_permille / 10);
    }
    json_end(json);
}

static void write_problems(struct json_writer *json, const struct proto_status *status, const char *flags)
{
    struct status_problems problems = status_problems_of(status, (struct problem_rules){.flags = flags});
    json_begin_array(json, "problems");
    for (size_t i = 0; i < problems.count; i++) {
        const struct status_problem *one = problems.items[i];
        json_begin_object(json, NULL);
        json_add_text(json, "kind", one->kind->name);
        json_output_names(json, "names", one->names.items, one->names.items[0].name.length > 0 ? one->names.count : 0);
        json_add_text(json, "text", buf_text(&one->text));
        json_add_text(json, "next", buf_text(&one->next));
        json_end(json);
    }
    json_end(json);
    status_problems_free(&problems);
}

static void write_request_counts(struct json_writer *json, const struct proto_status *status)
{
    json_begin_array(json, "request_counts");
    for (size_t i = 0; i < status->request_counts_count; i++) {
        const struct proto_request_count *one = &status->request_counts[i];
        json_begin_object(json, NULL);
        json_add_optional(json, "model", one->model);
        json_add_optional(json, "tenant", one->tenant);
        json_add_count(json, "status", one->status);
        json_add_optional(json, "code", one->code);
        json_add_count(json, "count", one->count);
        json_end(json);
    }
    json_end(json);
}

static void show_status_json(const struct proto_status *status, const char *flags, FILE *to)
{
    struct json_writer *json = json_output_object();
    json_add_bytes(json, "leader", status->leader);
    json_add_count(json, "term", status->term);
    json_add_count(json, "incarnation", status->incarnation);
    json_add_count(json, "index", status->index);
    json_add_bool(json, "settled", status->is_settled);
    json_add_bytes(json, "lacks_spare", status->lacks_spare);
    json_add_count(json, "format_level", status->level);
    json_output_if_any(json, "format_level_held_by", status->level_held_by);
    write_problems(json, status, flags);
    write_request_counts(json, status);
    write_withdrawals(json, status);
    json_begin_array(json, "rollouts");
    for (size_t i = 0; i < status->rollouts_count; i++) {
        rollout_view_json(&status->rollouts[i], json);
    }
    json_end(json);
    status_scaling_write_json(status, json);
    status_adapters_write_json(status, json);
    status_rest_write_json(status, json);
    write_demotions(json, status);
    write_unserved(json, status);
    write_quarantined(json, status);
    json_output_names(json, "awaited", status->awaited, status->awaited_count);
    json_begin_array(json, "rows");
    for (size_t i = 0; i < status->rows_count; i++) {
        json_break(json, "\n  ");
        write_row(json, &status->rows[i]);
    }
    json_output_print(json, to);
}

/* Fitted to the terminal that it will be on; nothing is cut off for programs. */
static void show(const struct proto_status *status, const struct status_options *options, const char *url, FILE *to)
{
    char *dir = home_folder(options->dir), *command = home_command(dir, "");
    const struct status_look look = {.flags = command + strlen("shoal "),
                                     .model = options->model,
                                     .shows_all = options->all,
                                     .url = url,
                                     .columns = terminal_columns(stdout, 0),
                                     .has_colour = terminal_has_colour(stdout)};
    if (options->output == OUTPUT_JSON) {
        show_status_json(status, look.flags, to);
    } else if (options->output == OUTPUT_WIDE) {
        show_status_wide(status, to);
    } else {
        status_view(status, &look, to);
    }
    mem_free(command);
    mem_free(dir);
}

void show_status_table(const struct proto_status *status, const char *dir, FILE *to)
{
    show(status, &(struct status_options){.dir = dir}, NULL, to);
}

static enum status narrow(struct proto_status *answer, const char *name, struct arena *arena, struct error *error)
{
    const struct status_models models = status_models_of(answer);
    const struct status_model *model = status_models_find(&models, bytes_of_text(name));
    enum status status = STATUS_OK;
    if (model != NULL) {
        status_models_narrow(answer, model, arena);
    } else {
        status = manage_unknown("model", name, models.items, sizeof(*model), models.count, error);
    }
    mem_free(models.items);
    return status;
}

/* A folder without a name is one that the user has spelled out. */
static void name_cluster(const struct status_options *options, FILE *to)
{
    char *dir = home_folder(options->dir), *name = context_name_of(dir);
    if (name != NULL && options->output != OUTPUT_JSON) {
        fprintf(to, "Cluster: %s\n\n", name);
    }
    mem_free(name);
    mem_free(dir);
}

static enum status ask_and_show(struct operator_channel *channel, const struct status_options *options, const char *url,
                                FILE *to, struct error *error)
{
    const struct proto_status *answer = NULL;
    enum status status = operator_status(channel, (uint64_t)(options->timeout_s * 1000), &answer, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct proto_status shown = *answer;
    struct arena arena;
    arena_init(&arena, SIZE_MAX / 2);
    if (options->model == NULL || (status = narrow(&shown, options->model, &arena, error)) == STATUS_OK) {
        name_cluster(options, to);
        show(&shown, options, url, to);
    }
    arena_free(&arena);
    return status;
}

/* Draws again each second, over what stood there, until it is interrupted. */
static void watch(struct operator_channel *channel, const struct status_options *options, const char *url)
{
    const struct timespec pause = {.tv_sec = 1};
    const bool is_terminal = isatty(STDOUT_FILENO);
    for (bool is_first = true; !ferror(stdout); is_first = false) {
        char *text = NULL;
        size_t length = 0;
        struct error error = {0};
        FILE *to = open_memstream(&text, &length);
        CHECK(to != NULL);
        if (ask_and_show(channel, options, url, to, &error) != STATUS_OK) {
            terminal_clean_line(error.text);
            fprintf(to, "%s; trying again\n", error.text); /* a leader is elected, or the cluster was stopped */
        }
        CHECK(fclose(to) == 0);
        if (is_terminal) {
            terminal_redraw(stdout, text, is_first);
        } else {
            fprintf(stdout, "%s%s", is_first || options->output == OUTPUT_JSON ? "" : "\n", text);
        }
        (void)fflush(stdout);
        free(text);
        (void)nanosleep(&pause, NULL);
    }
}

static enum status status_of(const char *dir, const struct status_options *options, struct error *error)
{
    struct operator_channel *channel = NULL;
    struct home_client client = {0};
    enum status status = operator_open_dir(dir, &channel, error);
    if (status != STATUS_OK) {
        return status;
    }
    const bool has_url =
        home_client_read(dir, &client, NULL) == STATUS_OK && client.url[0] != '\0' && !client.is_temporary;
    const char *url = has_url ? client.url : NULL;
    if (options->watch) {
        watch(channel, options, url);
    } else {
        status = ask_and_show(channel, options, url, stdout, error);
    }
    operator_close(channel);
    return status;
}

int command_status(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"dir", 0, OPTS_TEXT, offsetof(struct status_options, dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
        {"output", 'o', OPTS_CHOICE, offsetof(struct status_options, output), "table", 0, 0, "table|json|wide",
         "FORMAT", "Output format; wide is a table of all members and replicas, with addresses"},
        {"all", 'a', OPTS_FLAG, offsetof(struct status_options, all), NULL, 0, 0, NULL, NULL,
         "Show every problem, and every model's details"},
        {"watch", 'w', OPTS_FLAG, offsetof(struct status_options, watch), NULL, 0, 0, NULL, NULL,
         "Refresh every second, until Ctrl-C"},
        {"timeout", 0, OPTS_REAL, offsetof(struct status_options, timeout_s), "3", 0.1, 600, NULL, "SECONDS",
         "How long to wait for a leader"},
    };
    static const struct opts opts = {
        .usage = "shoal status [options] [MODEL]",
        .summary = "Shows the cluster's problems, each with the next command, and its models.",
        .details =
            "With MODEL, it shows that model's replicas, requests, scaling and rollout.\n"
            "REQS: running or queued requests. TOK/S: tokens generated in the last second. "
            "KV%: share of the KV cache held by requests, in a model's fullest replica.\n"
            "OK, LATE, 4XX, 5XX: requests that ended in the last 5 minutes; late ones missed their TTFT target.\n"
            "RESTARTS: how often the engine crashed or hung; `shoal events` has the reasons.\n"
            "Exit codes: 0 ok, even with problems, 1 failed, 2 usage, 4 no coordinator responded.",
        .examples = "  shoal status\n"
                    "  shoal status chat -w\n"
                    "  shoal status -o json",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    char **words;
    size_t words_count;
    struct status_options options = {0};
    struct error error = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &words, &words_count, &exit_code)) {
        return exit_code;
    }
    options.model = words_count > 0 ? words[0] : NULL;
    char *dir = home_folder(options.dir);
    const enum status status = status_of(dir, &options, &error);
    mem_free(dir);
    return status == STATUS_OK ? EXIT_OK : command_fail("status", status, &error);
}
