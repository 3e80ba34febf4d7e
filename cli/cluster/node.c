/* cli/cluster/node: `shoal node`: the machines that serve. What takes them out of service is in node_rest.c. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/cluster/node_rest.h"
#include "cli/cluster/node_view.h"
#include "cli/common/command.h"
#include "cli/common/table.h"
#include "cli/models/rolling.h"
#include "operate/money.h"
#include "sched/labels.h"

struct node_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *price;
    uint64_t price_hour;
    struct opts_list labels;
    int64_t copies; /* -1: not said */
    int power;      /* enum proto_power_mode; -1: not said */
};

static enum status list_nodes(struct manage *manage, struct error *error)
{
    const struct proto_nodes *nodes;
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &nodes, error);
    if (status == STATUS_OK) {
        node_view_list(nodes, manage->options->output == MANAGE_JSON, terminal_columns(stdout, 0), stdout);
    }
    return status;
}

static int node_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal node ls [options]",
                                     .summary =
                                         "Lists the nodes with their resources, replica counts and hourly prices.",
                                     .details = "`shoal doctor` shows their preflight results.",
                                     .examples = "  shoal node ls",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_nodes);
}

static enum status show_replicas(struct manage *manage, struct error *error)
{
    const struct proto_status *answer;
    const enum status status = manage_status(manage, &answer, error);
    struct table *table = table_headed("REPLICA|STATE");
    for (size_t i = 0; status == STATUS_OK && i < answer->rows_count; i++) {
        if (bytes_equal(answer->rows[i].node, bytes_of_text(manage->words[0]))) {
            TABLE_ROW(table, table_bytes(table, answer->rows[i].name, ""),
                      table_bytes(table, answer->rows[i].state, ""));
        }
    }
    if (table->rows > 1) {
        putchar('\n');
        table_print(table, stdout);
    }
    table_free(table);
    return status;
}

static enum status show_node(struct manage *manage, struct error *error)
{
    const struct proto_nodes *nodes;
    const enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &nodes, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct proto_node_report *node = node_view_find(nodes, manage->words[0]);
    if (node == NULL) {
        return manage_unknown("node", manage->words[0], nodes->nodes, sizeof(*node), nodes->nodes_count, error);
    }
    node_view_one(node, manage->options->output == MANAGE_JSON, terminal_columns(stdout, 0), stdout);
    return manage->options->output == MANAGE_JSON ? STATUS_OK : show_replicas(manage, error);
}

static int node_show(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal node show [options] NAME",
                                     .summary = "Shows a node, its GPUs and its replicas.",
                                     .examples = "  shoal node show n1",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, show_node);
}

/* A label that a tenant must stay within comes or goes only when every router knows it. */
static enum status await_routers(struct manage *manage, const struct labels *before, const struct labels *after,
                                 struct error *error)
{
    const struct proto_wanted *wanted;
    if (labels_have(after, before) && labels_have(before, after)) {
        return STATUS_OK;
    }
    const enum status status = manage_wanted_without_keys(manage, &wanted, error);
    for (size_t i = 0; status == STATUS_OK && i < wanted->tenants_count; i++) {
        const struct bytes within = wanted->tenants[i].within;
        char label[LABEL_BYTES];
        snprintf(label, sizeof(label), "%.*s", (int)within.length, within.length > 0 ? (const char *)within.data : "");
        if (labels_allow(before, label) != labels_allow(after, label)) {
            return manage_tell_routers(manage, error);
        }
    }
    return status;
}

/* Those that were said, on top of what it has. */
static enum status set_labels(struct manage *manage, const struct proto_node_report *node, struct error *error)
{
    const struct node_options *options = (const void *)manage->options;
    struct labels labels = {0};
    struct proto_name names[LABELS_MAX];
    bool fits = true;
    for (size_t i = 0; i < node->labels_count; i++) {
        fits = fits && labels_set(&labels, node->labels[i].name);
    }
    const struct labels before = labels;
    for (size_t i = 0; i < options->labels.count; i++) {
        fits = fits && labels_set(&labels, bytes_of_text(options->labels.items[i]));
    }
    if (!fits) {
        return error_set(error, STATUS_INVALID, "a node can have at most %d labels", LABELS_MAX);
    }
    const struct proto_cmd_node_labels command = {
        .name = bytes_of_text(manage->words[0]), .labels = names, .labels_count = labels.count};
    for (size_t i = 0; i < labels.count; i++) {
        names[i].name = bytes_of_text(labels.list[i]);
    }
    enum status status = labels_have(&labels, &before)
                             ? STATUS_OK
                             : rolling_confirm_command(manage, PROTO_CMD_NODE_LABELS, &command, "", error);
    if (status == STATUS_OK) {
        status = manage_propose(manage, PROTO_CMD_NODE_LABELS, &command, error);
    }
    if (status == STATUS_OK && (status = await_routers(manage, &before, &labels, error)) == STATUS_OK) {
        fprintf(stderr, "%s has %zu label%s\n", manage->words[0], labels.count, labels.count == 1 ? "" : "s");
    }
    return status;
}

static enum status set_copies(struct manage *manage, uint64_t copies, struct error *error)
{
    const struct proto_cmd_node_copies command = {.name = bytes_of_text(manage->words[0]), .copies = copies};
    const enum status status = manage_propose(manage, PROTO_CMD_NODE_COPIES, &command, error);
    if (status == STATUS_OK && copies > 0) {
        fprintf(stderr, "%s may run %" PRIu64 " replica%s of a model\n", manage->words[0], copies,
                copies == 1 ? "" : "s");
    } else if (status == STATUS_OK) {
        fprintf(stderr, "%s may run one replica of a model, or as many as its GPUs have room for\n", manage->words[0]);
    }
    return status;
}

static enum status set_power(struct manage *manage, uint64_t power, bool has_program, struct error *error)
{
    const struct proto_cmd_node_power command = {.name = bytes_of_text(manage->words[0]), .power = power};
    const enum status status = manage_propose(manage, PROTO_CMD_NODE_POWER, &command, error);
    if (status == STATUS_OK && power == PROTO_POWER_MANUAL) {
        fprintf(stderr, "%s stays on; if it is asleep, it is woken now\n", manage->words[0]);
    } else if (status == STATUS_OK && has_program) {
        fprintf(stderr, "%s is powered off while it is empty, and on when a replica needs it\n", manage->words[0]);
    } else if (status == STATUS_OK) {
        fprintf(stderr,
                "Warning: %s has automatic power, but the leader can't switch it: set power-program in each "
                "coordinator's configuration\n",
                manage->words[0]);
    }
    return status;
}

/* A label, or a key with "=" alone, which takes it away. */
static bool may_set(const char *text, struct error *error)
{
    const struct bytes label = bytes_of_text(text);
    const bool ends = label.length > 0 && text[label.length - 1] == '=';
    const char *fault = ends ? labels_key_fault(bytes_of(label.data, label.length - 1)) : labels_fault(label);
    return fault == NULL || error_set(error, STATUS_INVALID, "--label: '%s' %s", text, fault) == STATUS_OK;
}

static enum status set(struct manage *manage, struct error *error)
{
    const struct node_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    const struct proto_nodes *nodes;
    enum status status = OPERATOR_ASK(manage->channel, NULL, manage_ms_left(manage), &nodes, error);
    if (status == STATUS_OK && node_view_find(nodes, name) == NULL) {
        return manage_unknown("node", name, nodes->nodes, sizeof(nodes->nodes[0]), nodes->nodes_count, error);
    }
    const bool has_power_program = status == STATUS_OK && nodes->has_power_program;
    if (status == STATUS_OK && options->labels.count > 0) {
        status = set_labels(manage, node_view_find(nodes, name), error);
    }
    if (status == STATUS_OK && options->copies >= 0) {
        status = set_copies(manage, (uint64_t)options->copies, error);
    }
    if (status == STATUS_OK && options->power >= 0) {
        status = set_power(manage, (uint64_t)options->power, has_power_program, error);
    }
    const struct proto_cmd_node_price command = {.name = bytes_of_text(name), .price_hour = options->price_hour};
    if (status == STATUS_OK && options->price != NULL &&
        (status = manage_propose(manage, PROTO_CMD_NODE_PRICE, &command, error)) == STATUS_OK) {
        char text[MONEY_BYTES];
        fprintf(stderr, "%s costs %s per hour\n", name, money_write(options->price_hour, 0, text));
    }
    return status;
}

static int node_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"price", 0, OPTS_TEXT, offsetof(struct node_options, price), NULL, 0, 0, NULL, "PRICE",
         "Hourly price, such as 2.10; 0: free"},
        {"label", 0, OPTS_LIST, offsetof(struct node_options, labels), NULL, 0, 0, NULL, "KEY=VALUE",
         "Label for a model's --on and --spread and a tenant's --within, such as gpu=h100; KEY= removes one"},
        {"copies", 0, OPTS_INT, offsetof(struct node_options, copies), NULL, 0, 64, NULL, "N",
         "Maximum replicas of one model on this node; 0: one, or as many as fit on its GPUs"},
        {"power", 0, OPTS_CHOICE, offsetof(struct node_options, power), NULL, 0, 0, "manual|auto", "MODE",
         "auto: the coordinators' --power-program switches it off while it is empty, and on when it is needed"},
        MANAGE_YES,
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal node set [options] NAME",
        .summary = "Sets a node's hourly price, labels, replica limit and power management.",
        .details = "NAME is shown by `shoal node ls`. Settings that you omit are unchanged.\n"
                   "It asks before a change of labels takes a confined tenant's last replica away.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal node set n1 --price 2.10 --label gpu=h100\n"
                    "  shoal node set n2 --power auto",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct node_options options = {.copies = -1, .power = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.price == NULL && options.labels.count == 0 && options.copies < 0 && options.power < 0) {
        fprintf(stderr, "shoal node set: nothing to change: pass --price, --label, --copies or --power; see --help\n");
        return EXIT_USAGE;
    }
    bool is_sound =
        options.price == NULL || money_read("--price", options.price, &options.price_hour, &error) == STATUS_OK;
    for (size_t i = 0; i < options.labels.count && is_sound; i++) {
        is_sound = may_set(options.labels.items[i], &error);
    }
    if (!is_sound) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, set);
}

const struct command node_commands[] = {
    {"ls", "List nodes", node_ls},
    {"show", "Show a node, its GPUs and its replicas", node_show},
    {"set", "Set a node's price, labels, replica limit and power", node_set},
    {"cordon", "Stop placing new replicas on a node or GPU", node_cordon},
    {"uncordon", "Return a node or GPU to service", node_uncordon},
    {"drain", "Move replicas off a node", node_drain},
    {"undrain", "Return a node to service", node_undrain},
    {"remove", "Remove a node that is gone", node_remove},
    {NULL, NULL, NULL},
};
