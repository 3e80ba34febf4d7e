/* cli/cluster/contexts: `shoal context`: lists, chooses and names this machine's clusters (cli/common/context.h).
 * It only reads and writes local files. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/api_access.h"
#include "cli/common/command.h"
#include "cli/common/context.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"

struct context_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *url, *tenant, *model;
};

/* manage_run without a channel. The folder is that of the context in the first word, if there is one. */
static int run(const struct opts *opts, int argc, char **argv, manage_act *act)
{
    struct context_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (manage.words_count > 0 && context_check(manage.words[0], manage.words_count > 1, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    manage.dir = manage.words_count > 0 ? context_folder(manage.words[0]) : home_folder(options.manage.dir);
    const enum status status = act(&manage, &error);
    mem_free(manage.dir);
    return status == STATUS_OK ? EXIT_OK : command_fail(manage.command, status, &error);
}

static void add_row(struct table *table, struct json_writer *json, const char *name, const char *dir, bool is_current)
{
    static const char *const keys[] = {"name", "state", "url", "tenant", "model", "folder"};
    struct home_defaults defaults;
    struct error error;
    const enum status runs = home_check_runs(dir, &error);
    const char *state = home_defaults_read(dir, &defaults, &error) != STATUS_OK ? "damaged"
                        : home_is_joined(dir)                                   ? "joined"
                        : runs == STATUS_OK                                     ? "running"
                        : runs == STATUS_UNREACHABLE                            ? "stopped"
                                                                                : "empty";
    const char *cells[] = {is_current ? "*" : "", name, state, defaults.url, defaults.tenant, defaults.model, dir};
    json_output_line(json);
    json_begin_object(json, NULL);
    for (size_t i = 1; i < COUNT_OF(cells); i++) {
        json_add_optional(json, keys[i - 1], bytes_of_text(cells[i]));
        cells[i] = cells[i][0] != '\0' ? cells[i] : "-";
    }
    json_add_bool(json, "current", is_current);
    json_end(json);
    table_add(table, cells);
}

static enum status list(struct manage *manage, struct error *error)
{
    struct table *table = table_headed("|CONTEXT|STATE|URL|TENANT|MODEL|FOLDER");
    struct json_writer *json = json_output_list();
    struct file_names names = context_list();
    const bool is_chosen = context_check(NULL, false, error) == STATUS_OK;
    char *current = is_chosen ? context_name_of(manage->dir) : NULL;
    for (size_t i = 0; i < names.count; i++) {
        char *dir = context_folder(names.items[i]);
        add_row(table, json, names.items[i], dir, current != NULL && strcmp(current, names.items[i]) == 0);
        mem_free(dir);
    }
    if (is_chosen && current == NULL) { /* SHOAL_DIR */
        add_row(table, json, "", manage->dir, true);
    }
    json_output_print(json, manage->options->output == MANAGE_JSON ? stdout : NULL);
    if (manage->options->output != MANAGE_JSON) {
        table_print_as(table, &(struct table_look){.width = terminal_columns(stdout, 0), .folds = true}, stdout);
    }
    table_free(table);
    file_names_free(&names);
    mem_free(current);
    return STATUS_OK;
}

static int context_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_OUTPUT};
    static const struct opts opts = {
        .usage = "shoal context ls [options]",
        .summary = "Lists this machine's clusters, with a * at the one that commands act on.",
        .details = "`shoal join --cluster NAME` and `shoal up --cluster NAME` create a context.",
        .examples = "  shoal context ls",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, list);
}

static enum status make_folder(struct error *error)
{
    char *folder = context_path("");
    const enum status status = file_make_dirs(folder, 0700, error);
    mem_free(folder);
    return status;
}

static enum status use(struct manage *manage, struct error *error)
{
    char *path = context_path(CONTEXT_CURRENT);
    enum status status = make_folder(error);
    if (status == STATUS_OK &&
        (status = file_write_atomic(path, bytes_of_text(manage->words[0]), 0600, error)) == STATUS_OK) {
        char *meant = home_folder(NULL);
        fprintf(stderr, "the current context is %s\n%s", manage->words[0],
                strcmp(meant, manage->dir) != 0
                    ? "Warning: in this shell, SHOAL_DIR or SHOAL_CONTEXT still selects another cluster\n"
                    : "");
        mem_free(meant);
    }
    mem_free(path);
    return status;
}

static int context_use(int argc, char **argv)
{
    static const struct opts opts = {.usage = "shoal context use NAME",
                                     .summary = "Chooses the cluster that commands act on, in all of your shells.",
                                     .details = "SHOAL_CONTEXT chooses for one shell, and --cluster for one command.",
                                     .examples = "  shoal context use prod",
                                     .positional_min = 1,
                                     .positional_max = 1};
    return run(&opts, argc, argv, use);
}

static enum status add(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    char *path = context_path(name), *dir = home_folder(manage->words[1]), *other = context_name_of(dir);
    enum status status;
    if (context_check(name, false, NULL) == STATUS_OK) {
        status = error_set(error, STATUS_EXISTS, "context %s already exists", name);
    } else if (other != NULL && strcmp(other, CONTEXT_DEFAULT) != 0) {
        status = error_set(error, STATUS_EXISTS, "%s is already the context %s", dir, other);
    } else if ((status = home_check_exists(dir, error)) == STATUS_OK && (status = make_folder(error)) == STATUS_OK &&
               symlink(dir, path) != 0) {
        status = error_set_errno(error, STATUS_IO, errno, "can't create %s", path);
    }
    if (status == STATUS_OK) {
        fprintf(stderr, "context %s is added; to choose it: shoal context use %s\n", name, name);
    }
    mem_free(path);
    mem_free(dir);
    mem_free(other);
    return status;
}

static int context_add(int argc, char **argv)
{
    static const struct opts opts = {.usage = "shoal context add NAME FOLDER",
                                     .summary = "Names a state folder that exists, which stays where it is.",
                                     .examples = "  shoal context add prod ~/.local/state/shoal",
                                     .positional_min = 2,
                                     .positional_max = 2};
    return run(&opts, argc, argv, add);
}

static enum status take_name(const char *what, const char *given, char *out, size_t size, struct error *error)
{
    if (given != NULL) {
        snprintf(out, size, "%s", given);
    }
    return given != NULL && given[0] != '\0' ? manage_check_name(what, given, size - 1, error) : STATUS_OK;
}

static enum status set(struct manage *manage, struct error *error)
{
    const struct context_options *options = (const void *)manage->options;
    struct home_defaults defaults;
    struct home_client client;
    if (options->url == NULL && options->tenant == NULL && options->model == NULL) {
        return error_set(error, STATUS_INVALID, "nothing to change: give --url, --tenant or --model");
    }
    enum status status = home_check_exists(manage->dir, error);
    if (status != STATUS_OK || (status = home_defaults_read(manage->dir, &defaults, error)) != STATUS_OK) {
        return status;
    }
    if (home_client_read(manage->dir, &client, error) == STATUS_OK && !client.is_temporary) {
        return error_set(error, STATUS_INVALID,
                         "this is for joined clusters; %s/client.json has this one's address, key and model",
                         manage->dir);
    }
    if (options->url != NULL) {
        defaults.url[0] = '\0';
        status = options->url[0] != '\0' ? api_access_take_url(options->url, defaults.url, error) : STATUS_OK;
    }
    if (status == STATUS_OK &&
        (status = take_name("tenant", options->tenant, defaults.tenant, sizeof(defaults.tenant), error)) == STATUS_OK &&
        (status = take_name("model", options->model, defaults.model, sizeof(defaults.model), error)) == STATUS_OK &&
        (status = home_defaults_write(manage->dir, &defaults, error)) == STATUS_OK) {
        char *label = context_label(manage->dir);
        fprintf(stderr, "context %s is changed\n", label);
        mem_free(label);
    }
    return status;
}

static int context_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"url", 0, OPTS_TEXT, offsetof(struct context_options, url), NULL, 0, 0, NULL, "URL",
         "Address of a load balancer or router (default: the first router that is up)"},
        {"tenant", 't', OPTS_TEXT, offsetof(struct context_options, tenant), NULL, 0, 0, NULL, "TENANT",
         "Tenant that pays for your requests (default: `default`, or the only one)"},
        {"model", 'm', OPTS_TEXT, offsetof(struct context_options, model), NULL, 0, 0, NULL, "MODEL",
         "Model to use without -m (default: the only one)"},
        MANAGE_DIR,
    };
    static const struct opts opts = {
        .usage = "shoal context set [options]",
        .summary = "Sets how chat, env, ui, bench and capacity reach a joined cluster's API. '' restores a default.",
        .examples = "  shoal context set --url https://llm.example.com --tenant platform",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, set);
}

static enum status forget(struct manage *manage, struct error *error)
{
    const char *name = manage->words[0];
    char *path = context_path(name), *current = context_current();
    const bool is_link = strcmp(path, manage->dir) != 0, is_joined = home_is_joined(manage->dir);
    enum status status = STATUS_OK;
    if (strcmp(name, CONTEXT_DEFAULT) == 0) {
        status =
            error_set(error, STATUS_INVALID, "the default context can't be removed; its files are in %s", manage->dir);
    } else if (strcmp(name, current) == 0) {
        status =
            error_set(error, STATUS_BUSY, "%s is the current context: choose another with `shoal context use`", name);
    } else if (!is_link && !is_joined && home_check_runs(path, error) == STATUS_OK) {
        status = error_set(error, STATUS_BUSY, "its cluster is running: stop it with `shoal down --cluster %s`", name);
    } else if (!is_link) {
        status = manage_confirm(manage,
                                is_joined ? "Your operator key will be deleted; joining again takes a new token."
                                          : "The cluster's keys and all of its state will be deleted.",
                                error);
    }
    if (status == STATUS_OK && (status = file_remove_tree(path, error)) == STATUS_OK) {
        fprintf(stderr, "context %s is removed%s\n", name, is_link ? "; its folder is kept" : "");
    }
    mem_free(path);
    mem_free(current);
    return status;
}

static int context_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_YES};
    static const struct opts opts = {
        .usage = "shoal context remove [options] NAME",
        .summary = "Removes a context with its keys and state. A folder from `shoal context add` only loses its name.",
        .details = "A joined cluster keeps the operator until an admin runs `shoal member remove`.",
        .examples = "  shoal context remove staging",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    return run(&opts, argc, argv, forget);
}

const struct command context_commands[] = {
    {"ls", "List this machine's clusters", context_ls},
    {"use", "Choose the cluster that commands act on", context_use},
    {"set", "Set a joined cluster's API address, tenant and model", context_set},
    {"add", "Name an existing state folder", context_add},
    {"remove", "Remove a context", context_remove},
    {NULL, NULL, NULL},
};
