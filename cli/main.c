/* shoal: the operator's tool: one table of subcommands, one file each. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "base/nearest.h"
#include "base/terminal.h"
#include "cli/common/command.h"
#include "cli/help.h"

static const struct command commands[] = {
    {"up", "start a whole cluster on this machine and wait until it serves", command_up},
    {"down", "stop it; its state stays", command_down},
    {"status", "what is served and where, and how busy it is", command_status},
    {"logs", "what its programs and engines have logged", command_logs},
    {"env", "its URL and API key, as variables for OpenAI's clients", command_env},
    {"models", "the models that the cluster serves", command_models},
    {"model", "add, change and remove the models of a running cluster", NULL},
    {"tenant", "add and remove tenants: teams with keys of their own", NULL},
    {"key", "create, rotate and revoke API keys", NULL},
    {"price", "what the tokens of each model cost", NULL},
    {"budget", "what a tenant or a key may use in a day, in a month or altogether", NULL},
    {"limit", "what a tenant or a key may use in a minute, and at once", NULL},
    {"node", "the machines that serve, and what they cost", NULL},
    {"coordinator", "who agrees on what the cluster is: add, remove and replace them, let another one lead", NULL},
    {"member", "who belongs to the cluster: routers, nodes and operators, by their keys", NULL},
    {"token", "let new hosts join by a token", NULL},
    {"join", "make this host a member of a cluster", command_join},
    {"identity", "make a program's key pair on its own host, and print the public half", command_identity},
    {"cost", "what was used, by whom, and what it costs", command_cost},
    {"backup", "all that the coordinators know, in a file", command_backup},
    {"restore", "a stopped cluster gets it back", command_restore},
    {"export", "models, tenants, keys and prices as a file", command_export},
    {"plan", "what such a file would change, and which replicas start or move", command_plan},
    {"apply", "make the cluster as the file says", command_apply},
    {"history", "who changed what of all this", command_history},
    {"revert", "make it as it was after one of these changes", command_revert},
    {"chat", "chat with the cluster's model", command_chat},
    {"run", "run a model right here, without a cluster", command_run},
    {"pull", "fetch a model by its name", command_pull},
    {"rm", "remove a model that was fetched", command_rm},
    {"show", "what a model is, and what it needs of this machine", command_show},
    {"tokenize", "a text's token ids", command_tokenize},
    {"detokenize", "the text of token ids", command_detokenize},
    {"render", "render a chat template", command_render},
    {"preflight", "is this machine fit to be a node", command_preflight},
    {"doctor", "what the preflights of the cluster's nodes found", command_doctor},
    {"trace", "what a replica's engine does from moment to moment, as a file for Perfetto", command_trace},
    {"simulate", "how long recorded requests would wait in a fleet of any size", command_simulate},
    {"completion", "a script for bash, zsh or fish to complete all this", command_completion},
    {"help", "what a command does, and its options", command_help},
    {"version", "print the version", command_version},
    {"supervise", NULL, command_supervise},
    {NULL, NULL, NULL},
};

static const struct {
    const char *name;
    const struct command *commands;
} groups[] = {{"model", model_commands}, {"tenant", tenant_commands}, {"key", key_commands},
              {"price", price_commands}, {"budget", budget_commands}, {"limit", limit_commands},
              {"node", node_commands},   {"member", member_commands}, {"coordinator", coordinator_commands},
              {"token", token_commands}};

/* What other tools have taught people to type. */
static const struct {
    const char *other, *name;
} other_names[] = {{"ps", "status"}, {"ls", "models"}, {"rm", "remove"}};

const struct command *command_all(void)
{
    return commands;
}

const struct command *command_group(const struct command *command)
{
    for (size_t i = 0; i < COUNT_OF(groups); i++) {
        if (command->run == NULL && strcmp(groups[i].name, command->name) == 0) {
            return groups[i].commands;
        }
    }
    return NULL;
}

const char *command_other_name(const struct command *command)
{
    for (size_t i = 0; i < COUNT_OF(other_names); i++) {
        if (strcmp(other_names[i].name, command->name) == 0) {
            return other_names[i].other;
        }
    }
    return NULL;
}

const struct command *command_find(const struct command *list, const char *name)
{
    const struct command *otherwise = NULL;
    for (const struct command *command = list; command->name != NULL; command++) {
        const char *other = command_other_name(command);
        if (strcmp(command->name, name) == 0) {
            return command;
        }
        otherwise = other != NULL && strcmp(other, name) == 0 ? command : otherwise;
    }
    return otherwise;
}

/* What other programs have taught people to type, where it is like none of our words or like a wrong one. */
static const char *word_for(const struct command *list, const char *typed)
{
    static const struct {
        const char *typed, *ours;
    } words[] = {{"serve", "up"},    {"start", "up"},      {"stop", "down"},     {"kill", "down"},
                 {"list", "models"}, {"list", "ls"},       {"top", "status"},    {"info", "show"},
                 {"create", "add"},  {"add", "create"},    {"delete", "remove"}, {"delete", "revoke"},
                 {"delete", "rm"},   {"remove", "revoke"}, {"remove", "rm"},     {"download", "pull"}};
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        if (strcmp(words[i].typed, typed) == 0 && command_find(list, words[i].ours) != NULL) {
            return words[i].ours;
        }
    }
    return NULL;
}

int command_unknown(const struct command *group, const char *name)
{
    char shown[64], within[64] = "shoal", help[64] = "shoal help";
    snprintf(shown, sizeof(shown), "%s", name);
    terminal_clean(shown);
    if (group != NULL) {
        snprintf(within, sizeof(within), "shoal %s", group->name);
        snprintf(help, sizeof(help), "shoal help %s", group->name);
    }
    struct nearest nearest = nearest_begin(name, strlen(name));
    const struct command *command = group != NULL ? command_group(group) : commands;
    const char *ours = word_for(command, name);
    for (; command->name != NULL && name[0] != '-'; command++) {
        if (command->summary != NULL) {
            nearest_offer(&nearest, command->name);
        }
    }
    nearest.word = ours != NULL ? ours : nearest.word;
    if (name[0] == '-') {
        fprintf(stderr, "%s: the command comes before its options: %s COMMAND %s; `%s` lists them\n", within, within,
                shown, help);
    } else if (nearest.word != NULL) {
        fprintf(stderr, "%s: there is no command %s; did you mean %s?\n", within, shown, nearest.word);
    } else {
        fprintf(stderr, "%s: there is no command %s; `%s` lists them\n", within, shown, help);
    }
    return EXIT_USAGE;
}

/* argv[0] is the group's name. */
static int run_of_group(const struct command *group, int argc, char **argv)
{
    if (argc < 2) {
        help_group(group, stderr);
        return EXIT_USAGE;
    }
    if (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0) {
        help_group(group, stdout);
        return EXIT_OK;
    }
    const struct command *command = command_find(command_group(group), argv[1]);
    if (command == NULL) {
        return command_unknown(group, argv[1]);
    }
    char both[64];
    snprintf(both, sizeof(both), "%s %s", argv[0], argv[1]);
    argv[1] = both;
    return command->run(argc - 1, argv + 1);
}

int main(int argc, char **argv)
{
    terminal_fill_standard();
    log_set_level(LOG_WARN); /* people read this terminal; shoal supervise, which has a log, sets its own */
    const char *name = argc > 1 ? argv[1] : "";
    if (strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0) {
        name = "help";
    } else if (strcmp(name, "--version") == 0) {
        name = "version";
    } else if (argc < 2) {
        help_overview(stderr);
        return EXIT_USAGE;
    }
    const struct command *command = command_find(commands, name);
    if (command == NULL) {
        return command_unknown(NULL, name);
    }
    return command->run == NULL ? run_of_group(command, argc - 1, argv + 1) : command->run(argc - 1, argv + 1);
}
