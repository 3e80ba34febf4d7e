/* cli/cluster/node: `shoal node`: the machines that serve. What takes them out of service is in node_rest.c. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/terminal.h"
#include "cli/client/manage.h"
#include "cli/cluster/node_rest.h"
#include "cli/cluster/node_view.h"
#include "cli/common/command.h"
#include "cli/common/money.h"
#include "sched/labels.h"

struct node_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *price;
    uint64_t price_hour;
    struct opts_list labels;
    int64_t copies; /* -1: not said */
};

static enum status list_nodes(struct manage *manage, struct error *error)
{
    const struct proto_nodes *nodes;
    const enum status status = operator_nodes(manage->channel, manage_ms_left(manage), &nodes, error);
    if (status == STATUS_OK) {
        node_view_list(nodes, manage->options->output == MANAGE_JSON, terminal_columns(stdout, 0), stdout);
    }
    return status;
}

static int node_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal node ls [options]",
                                     .summary = "Lists the nodes: what they have, how many replicas run there, what "
                                                "an hour costs.",
                                     .details = "`shoal doctor` says what their preflights found.",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_nodes);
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
    for (size_t i = 0; i < options->labels.count; i++) {
        fits = fits && labels_set(&labels, bytes_of_text(options->labels.items[i]));
    }
    if (!fits) {
        return error_set(error, STATUS_INVALID, "a node has %d labels at most", LABELS_MAX);
    }
    const struct proto_cmd_node_labels command = {
        .name = bytes_of_text(manage->words[0]), .labels = names, .labels_count = labels.count};
    for (size_t i = 0; i < labels.count; i++) {
        names[i].name = bytes_of_text(labels.list[i]);
    }
    const enum status status = manage_propose(manage, PROTO_CMD_NODE_LABELS, &command, error);
    if (status == STATUS_OK) {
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
    enum status status = operator_nodes(manage->channel, manage_ms_left(manage), &nodes, error);
    if (status == STATUS_OK && node_view_find(nodes, name) == NULL) {
        return manage_unknown("node", name, nodes->nodes, sizeof(nodes->nodes[0]), nodes->nodes_count, error);
    }
    if (status == STATUS_OK && options->labels.count > 0) {
        status = set_labels(manage, node_view_find(nodes, name), error);
    }
    if (status == STATUS_OK && options->copies >= 0) {
        status = set_copies(manage, (uint64_t)options->copies, error);
    }
    const struct proto_cmd_node_price command = {.name = bytes_of_text(name), .price_hour = options->price_hour};
    if (status == STATUS_OK && options->price != NULL &&
        (status = manage_propose(manage, PROTO_CMD_NODE_PRICE, &command, error)) == STATUS_OK) {
        char text[MONEY_BYTES];
        fprintf(stderr, "an hour of %s costs %s\n", name, money_write(options->price_hour, 0, text));
    }
    return status;
}

static int node_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"price", 0, OPTS_TEXT, offsetof(struct node_options, price), NULL, 0, 0, NULL, "PRICE",
         "what an hour of it costs, such as 2.10; 0: nothing"},
        {"label", 0, OPTS_LIST, offsetof(struct node_options, labels), NULL, 0, 0, NULL, "KEY=VALUE",
         "what models can ask for by --on and --spread, such as gpu=h100; repeat it for several; KEY= takes one away"},
        {"copies", 0, OPTS_INT, offsetof(struct node_options, copies), NULL, 0, 64, NULL, "N",
         "so many replicas of one model may run there; 0: one, or as many as its GPUs have room for"},
        MANAGE_DIR,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal node set [options] NAME",
        .summary = "Says what an hour of a node costs, what labels it has, and what may run there.",
        .details = "NAME is as `shoal node ls` shows it. What no option names stays.\n"
                   "\n" COMMAND_EXIT_CODES,
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct node_options options = {.copies = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.price == NULL && options.labels.count == 0 && options.copies < 0) {
        fprintf(stderr, "shoal node set: say what to change, --price, --label or --copies; see --help\n");
        return EXIT_USAGE;
    }
    bool is_sound =
        options.price == NULL || money_read("--price", options.price, &options.price_hour, &error) == STATUS_OK;
    for (size_t i = 0; i < options.labels.count && is_sound; i++) {
        is_sound = may_set(options.labels.items[i], &error);
    }
    if (!is_sound) {
        (void)command_fail(manage.command, STATUS_INVALID, &error);
        return EXIT_USAGE;
    }
    return manage_perform(&manage, set);
}

const struct command node_commands[] = {
    {"ls", "list them", node_ls},
    {"set", "say what one costs, its labels, and what may run there", node_set},
    {"cordon", "give one nothing new", node_cordon},
    {"drain", "move all that one has to others", node_drain},
    {"undrain", "let one take part again", node_undrain},
    {"remove", "forget one that has gone", node_remove},
    {NULL, NULL, NULL},
};
