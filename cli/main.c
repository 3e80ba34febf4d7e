/* shoal: the operator's tool: one table of subcommands, one file each. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/log.h"
#include "base/options/nearest.h"
#include "base/os/dumps.h"
#include "base/os/terminal.h"
#include "cli/common/command.h"
#include "cli/help.h"

static const struct command commands[] = {
    {"up", "Start a cluster on this machine", command_up},
    {"down", "Stop that cluster, keeping its state", command_down},
    {"status", "Show problems, models and their load", command_status},
    {"chat", "Chat with the cluster's model", command_chat},
    {"ui", "Open the web console", command_ui},
    {"env", "Print the API URL and key as environment variables", command_env},
    {"run", "Run a model locally, without a cluster", command_run},
    {"pull", "Download a model", command_pull},
    {"rm", "Delete a downloaded model", command_rm},
    {"show", "Show a model's details and memory needs", command_show},
    {"tokenize", "Convert text to token ids", command_tokenize},
    {"detokenize", "Convert token ids to text", command_detokenize},
    {"render", "Render a chat template", command_render},
    {"models", "List the models being served", command_models},
    {"model", "Manage the cluster's models", NULL},
    {"deploy", "Roll out a new version of a model through quality gates", command_deploy},
    {"export", "Print the desired state as a fleet file", command_export},
    {"plan", "Preview the changes in a fleet file", command_plan},
    {"apply", "Apply a fleet file", command_apply},
    {"history", "List revisions of the desired state", command_history},
    {"revert", "Roll back to an earlier revision", command_revert},
    {"tenant", "Manage tenants", NULL},
    {"key", "Manage API keys", NULL},
    {"person", "List and block people", NULL},
    {"login", "Sign in and get your own API key", command_login},
    {"api", "Serve sign-in and the admin API", command_api},
    {"limit", "Manage rate and concurrency limits", NULL},
    {"budget", "Manage spending and token budgets", NULL},
    {"price", "Manage token prices", NULL},
    {"cost", "Report usage and cost", command_cost},
    {"context", "Choose among this machine's clusters", NULL},
    {"node", "Manage worker nodes", NULL},
    {"coordinator", "Manage Raft voters", NULL},
    {"member", "Manage cluster members and their keys", NULL},
    {"token", "Manage join tokens", NULL},
    {"join", "Join this host to a cluster", command_join},
    {"identity", "Generate a key pair and print its public key", command_identity},
    {"audit", "Show or verify the audit log", command_audit},
    {"backup", "Save the cluster's state to an encrypted backup", command_backup},
    {"restore", "Restore from a backup", command_restore},
    {"bench", "Load test an OpenAI-compatible server", command_bench},
    {"advise", "Find what limits a model, and what would make it cheaper", command_advise},
    {"capacity", "Find how many replicas a workload needs", command_capacity},
    {"simulate", "Compare routing and scaling policies on a simulated fleet", NULL},
    {"workload", "Write a request trace: synthetic, or the cluster's own", command_workload},
    {"eval", "Measure a model's quality, or compare two models", command_eval},
    {"quantize", "Quantize a model to a smaller GGUF file", command_quantize},
    {"distill", "Teach a small model one task of a large one", command_distill},
    {"logs", "Print the logs of programs and engines", command_logs},
    {"events", "Show what happened to models, replicas and nodes", command_events},
    {"requests", "List recent requests, or explain one", command_requests},
    {"doctor", "Show the nodes' preflight results", command_doctor},
    {"preflight", "Check whether this machine is suitable as a node", command_preflight},
    {"trace", "Record an engine timeline for Perfetto", command_trace},
    {"selftest", "Test an engine and a model on this machine", command_selftest},
    {"debug", "Write an archive for a bug report", command_debug},
    {"completion", "Print a completion script for bash, zsh or fish", command_completion},
    {"help", "Show help for a command", command_help},
    {"version", "Print the version", command_version},
    {"complete", NULL, command_complete},
    {"supervise", NULL, command_supervise},
    {NULL, NULL, NULL},
};

/* In --help, each heading covers the commands from `first` to the next heading. */
static const struct {
    const char *first, *heading;
} headings[] = {
    {"up", "Get started"},
    {"run", "Work with local models"},
    {"models", "Deploy models"},
    {"tenant", "Manage tenants and costs"},
    {"context", "Operate the cluster"},
    {"bench", "Measure and optimize"},
    {"logs", "Troubleshoot and get help"},
};

static const struct {
    const char *name;
    const struct command *commands;
} groups[] = {{"model", model_commands},   {"tenant", tenant_commands},     {"key", key_commands},
              {"price", price_commands},   {"budget", budget_commands},     {"limit", limit_commands},
              {"node", node_commands},     {"member", member_commands},     {"coordinator", coordinator_commands},
              {"token", token_commands},   {"simulate", simulate_commands}, {"context", context_commands},
              {"deploy", deploy_commands}, {"bench", bench_commands},       {"person", person_commands}};

/* What other tools have taught people to type. */
static const struct {
    const char *name, *others;
} other_names[] = {{"status", "ps"},    {"models", "ls|list"}, {"add", "create"},       {"create", "add"},
                   {"ls", "list|show"}, {"show", "ls|list"},   {"remove", "rm|delete"}, {"revoke", "remove|rm|delete"}};

/* What stops or destroys something is never suggested: people run a suggestion without reading its help. */
static const char destructive[] =
    "down|rm|remove|revoke|restore|revert|apply|release|rotate|drain|rest|restart|abort|promote|block";

const struct command *command_all(void)
{
    return commands;
}

const struct command *command_group(const struct command *command)
{
    for (size_t i = 0; i < COUNT_OF(groups); i++) {
        if (command == command_find(commands, groups[i].name)) {
            return groups[i].commands;
        }
    }
    return NULL;
}

const char *command_heading(const struct command *command)
{
    for (size_t i = 0; i < COUNT_OF(headings); i++) {
        if (command == command_find(commands, headings[i].first)) {
            return headings[i].heading;
        }
    }
    return NULL;
}

const char *command_other_names(const struct command *command)
{
    /* `shoal show` lists nothing, and `shoal deploy` knows only its own verbs. */
    const bool has_none = command->run == command_show || command == deploy_commands;
    for (size_t i = 0; i < COUNT_OF(other_names) && !has_none; i++) {
        if (strcmp(other_names[i].name, command->name) == 0) {
            return other_names[i].others;
        }
    }
    return "";
}

const struct command *command_find(const struct command *list, const char *name)
{
    const struct command *otherwise = NULL;
    for (const struct command *command = list; command->name != NULL && name[0] != '\0'; command++) {
        if (strcmp(command->name, name) == 0) {
            return command;
        }
        if (otherwise == NULL && value_choice(command_other_names(command), name) >= 0) {
            otherwise = command;
        }
    }
    return otherwise;
}

/* The only group that has this command; NULL: none or several do. */
static const char *group_with(const char *name)
{
    const char *found = NULL;
    size_t count = 0;
    for (size_t i = 0; i < COUNT_OF(groups); i++) {
        if (command_find(groups[i].commands, name) != NULL) {
            found = groups[i].name;
            count++;
        }
    }
    return count == 1 ? found : NULL;
}

/* What other programs have taught people to type, where it is like none of our words or like a wrong one. */
static const char *word_for(const struct command *list, const char *typed)
{
    static const struct {
        const char *typed, *ours;
    } words[] = {{"serve", "up"},  {"start", "up"},   {"start", "wake"},    {"top", "status"},
                 {"info", "show"}, {"get", "show"},   {"describe", "show"}, {"download", "pull"},
                 {"scale", "set"}, {"update", "set"}, {"switch", "use"}};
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
    const char *elsewhere = group == NULL ? group_with(name) : NULL;
    if (nearest.word != NULL && (value_choice(destructive, nearest.word) >= 0 || strcmp(name, "stop") == 0)) {
        nearest.word = NULL;
    }
    if (name[0] == '-') {
        fprintf(stderr, "%s: the command must come before its options: %s COMMAND %s; `%s` lists them\n", within,
                within, shown, help);
    } else if (elsewhere != NULL) {
        fprintf(stderr, "shoal: there is no command %s; see `shoal help %s %s`\n", shown, elsewhere, shown);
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

/* `shoal deploy abort --help`; argv[0] is the command's name. */
static bool asks_help_of_verb(const struct command *command, int argc, char **argv)
{
    return argc > 2 && value_choice("--help|-h", argv[argc - 1]) >= 0 && command_group(command) != NULL &&
           command_find(command_group(command), argv[1]) != NULL;
}

int main(int argc, char **argv)
{
    terminal_fill_standard();
    dumps_forbid();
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
    return command->run == NULL || asks_help_of_verb(command, argc - 1, argv + 1)
               ? run_of_group(command, argc - 1, argv + 1)
               : command->run(argc - 1, argv + 1);
}
