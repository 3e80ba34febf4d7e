/* cli/inspect/status: `shoal status`: the cluster's table, from the leading coordinator. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/home.h"
#include "cli/client/operator.h"
#include "cli/cluster/node_view.h"
#include "cli/common/command.h"
#include "cli/common/table.h"
#include "cli/common/times.h"
#include "cli/inspect/show.h"
#include "cli/inspect/status_adapters.h"
#include "cli/inspect/status_rest.h"
#include "cli/inspect/status_scaling.h"
#include "cli/inspect/status_view.h"
#include "cli/models/rollout_view.h"

enum { OUTPUT_TABLE, OUTPUT_JSON, OUTPUT_WIDE };

struct status_options {
    const char *dir;
    int output;
    double timeout_s;
    bool watch;
};

static void copy(char *to, size_t to_size, struct bytes text)
{
    snprintf(to, to_size, "%.*s", (int)text.length, (const char *)text.data);
}

void show_status_wide(const struct proto_status *status, FILE *to)
{
    struct table *table = table_new(9);
    const char *const head[] = {"ROLE", "NAME", "ADDR", "STATE", "MODEL", "KV%", "REQS", "TOK/S", ""};
    table_add(table, head);
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        char role[20], name[132], address[132], state[36], model[100], reason[488] = "", kv[16] = "-",
                                                                       requests[24] = "-", tokens[24] = "-";
        copy(role, sizeof(role), row->role);
        copy(name, sizeof(name), row->name);
        copy(address, sizeof(address), row->address);
        copy(state, sizeof(state), row->state);
        copy(model, sizeof(model), row->model);
        copy(reason, sizeof(reason), row->reason.length > 0 ? row->reason : row->detail);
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
        if (row->has_load) {
            bool has_pool = bytes_equal(row->role, bytes_of_text("replica"));
            if (has_pool) {
                snprintf(kv, sizeof(kv), "%.1f", (double)row->kv_permille / 10);
                snprintf(tokens, sizeof(tokens), "%.0f", row->tokens_per_s);
            }
            snprintf(requests, sizeof(requests), "%" PRIu64, row->requests);
        }
        const char *const cells[] = {
            role,   name,  address[0] != '\0' ? address : "-", state, model[0] != '\0' ? model : "-", kv, requests,
            tokens, reason};
        table_add(table, cells);
    }
    table_print(table, to);
    table_free(table);
}

static void write_demotions(struct buf *out, const struct proto_status *status)
{
    buf_append_text(out, ", \"demoted\": [");
    for (size_t i = 0; i < status->demotions_count; i++) {
        char until[TIMES_BYTES];
        buf_append_text(out, i > 0 ? ", {\"model\": " : "{\"model\": ");
        json_write_string(out, status->demotions[i].model);
        buf_printf(out, ", \"until\": \"%s\", \"reason\": ", times_write(status->demotions[i].until_s, until));
        json_write_string(out, status->demotions[i].reason);
        buf_append_u8(out, '}');
    }
    buf_append_u8(out, ']');
}

static void write_withdrawals(struct buf *out, const struct proto_status *status)
{
    buf_append_text(out, ", \"withdrawn\": [");
    for (size_t i = 0; i < status->withdrawals_count; i++) {
        buf_append_text(out, i > 0 ? ", {\"model\": " : "{\"model\": ");
        json_write_string(out, status->withdrawals[i].model);
        buf_printf(out, ", \"index\": %" PRIu64 ", \"reason\": ", status->withdrawals[i].version);
        json_write_string(out, status->withdrawals[i].reason);
        buf_append_u8(out, '}');
    }
    buf_append_u8(out, ']');
}

static void write_if_any(struct buf *out, const char *name, struct bytes text)
{
    if (text.length > 0) {
        buf_printf(out, ", \"%s\": ", name);
        json_write_string(out, text);
    }
}

static void write_level(struct buf *out, const struct proto_status *status)
{
    if (status->tells_level) {
        buf_printf(out, ", \"format_level\": %" PRIu64, status->level);
        write_if_any(out, "format_level_held_by", status->level_held_by);
    }
}

static void write_row(struct buf *out, const struct proto_status_row *row)
{
    const struct {
        const char *name;
        struct bytes text;
    } fields[] = {{"role", row->role},   {"name", row->name},     {"address", row->address}, {"state", row->state},
                  {"model", row->model}, {"reason", row->reason}, {"detail", row->detail}};
    buf_append_u8(out, '{');
    for (size_t j = 0; j < COUNT_OF(fields); j++) {
        buf_printf(out, "%s\"%s\": ", j > 0 ? ", " : "", fields[j].name);
        json_write_string(out, fields[j].text);
    }
    write_if_any(out, "node", row->node);
    if (bytes_equal(row->role, bytes_of_text("router"))) {
        buf_printf(out, ", \"view_index\": %" PRIu64, row->view_index);
        node_view_write_labels(out, row->labels, row->labels_count);
    }
    if (row->is_outdated || row->on_trial) {
        buf_printf(out, ", \"rollout\": \"%s\"", row->on_trial ? "trial" : row->is_retired ? "retired" : "old");
    }
    if (row->disk.size_bytes > 0) {
        buf_printf(out, ", \"disk_bytes\": %" PRIu64 ", \"disk_free_bytes\": %" PRIu64, row->disk.size_bytes,
                   row->disk.free_bytes);
    }
    if (row->files_bytes > 0) {
        buf_printf(out, ", \"files_done\": %" PRIu64 ", \"files_bytes\": %" PRIu64, row->files_done, row->files_bytes);
    }
    write_if_any(out, "files_from", row->files_from);
    write_if_any(out, "fabric", row->fabric);
    write_if_any(out, "kernels", row->kernels);
    if (row->has_load && bytes_equal(row->role, bytes_of_text("replica"))) {
        buf_append_text(out, ", \"tokens_per_s\": ");
        json_write_number(out, row->tokens_per_s);
    }
    if (row->has_load) {
        buf_printf(out, ", \"requests\": %" PRIu64 ", \"kv_percent\": ", row->requests);
        json_write_number(out, (double)row->kv_permille / 10);
    }
    buf_append_u8(out, '}');
}

void show_status_json(const struct proto_status *status, FILE *to)
{
    struct buf out;
    buf_init(&out, 64 << 20);
    buf_append_text(&out, "{\"leader\": ");
    json_write_string(&out, status->leader);
    buf_printf(&out,
               ", \"term\": %" PRIu64 ", \"incarnation\": %" PRIu64 ", \"index\": %" PRIu64
               ", \"settled\": %s, \"lacks_spare\": ",
               status->term, status->incarnation, status->index, status->is_settled ? "true" : "false");
    json_write_string(&out, status->lacks_spare);
    write_level(&out, status);
    write_withdrawals(&out, status);
    buf_append_text(&out, ", \"rollouts\": [");
    for (size_t i = 0; i < status->rollouts_count; i++) {
        buf_append_text(&out, i > 0 ? ", " : "");
        rollout_view_json(&status->rollouts[i], &out);
    }
    buf_append_u8(&out, ']');
    status_scaling_write_json(status, &out);
    status_adapters_write_json(status, &out);
    status_rest_write_json(status, &out);
    write_demotions(&out, status);
    buf_append_text(&out, ", \"awaited\": [");
    for (size_t i = 0; i < status->awaited_count; i++) {
        buf_append_text(&out, i > 0 ? ", " : "");
        json_write_string(&out, status->awaited[i].name);
    }
    buf_append_text(&out, "], \"rows\": [");
    for (size_t i = 0; i < status->rows_count; i++) {
        buf_append_text(&out, i > 0 ? ",\n  " : "\n  ");
        write_row(&out, &status->rows[i]);
    }
    buf_append_text(&out, "]}\n");
    fwrite(out.data, 1, out.length, to);
    buf_free(&out);
}

/* Fitted to the terminal that it will be on; nothing is cut off for programs. */
static void show_to_people(const struct proto_status *status, const char *url, FILE *terminal, FILE *to)
{
    const struct status_look look = {
        .url = url, .columns = terminal_columns(terminal, 0), .has_colour = terminal_has_colour(terminal)};
    status_view(status, &look, to);
}

void show_status_table(const struct proto_status *status, FILE *to)
{
    show_to_people(status, NULL, to, to);
}

static void show(const struct proto_status *status, const struct status_options *options, const char *url, FILE *to)
{
    if (options->output == OUTPUT_JSON) {
        show_status_json(status, to);
    } else if (options->output == OUTPUT_WIDE) {
        show_status_wide(status, to);
    } else {
        show_to_people(status, url, stdout, to);
    }
}

static enum status ask_and_show(struct operator_channel *channel, const struct status_options *options, const char *url,
                                FILE *to, struct error *error)
{
    const struct proto_status *answer = NULL;
    const enum status status = operator_status(channel, (uint64_t)(options->timeout_s * 1000), &answer, error);
    if (status == STATUS_OK) {
        show(answer, options, url, to);
    }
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
    const bool has_url = home_client_read(dir, &client, NULL) == STATUS_OK && client.url[0] != '\0';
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
         "FORMAT", "Output format; wide adds addresses"},
        {"watch", 'w', OPTS_FLAG, offsetof(struct status_options, watch), NULL, 0, 0, NULL, NULL,
         "Refresh every second, until Ctrl-C"},
        {"timeout", 0, OPTS_REAL, offsetof(struct status_options, timeout_s), "3", 0.1, 600, NULL, "SECONDS",
         "How long to wait for a leader"},
    };
    static const struct opts opts = {.usage = "shoal status [options]",
                                     .summary =
                                         "Shows the state and load of the cluster's models, replicas and programs.",
                                     .details = "REQS: running or queued requests. TOK/S: tokens generated in the last "
                                                "second. KV%: share of the KV cache held by requests.\n"
                                                "Exit codes: 0 ok, 1 failed, 2 usage, 4 no coordinator responded.",
                                     .examples = "  shoal status\n"
                                                 "  shoal status -o json",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct status_options options = {0};
    struct error error = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    char *dir = home_folder(options.dir);
    const enum status status = status_of(dir, &options, &error);
    mem_free(dir);
    return status == STATUS_OK ? EXIT_OK : command_fail("status", status, &error);
}
