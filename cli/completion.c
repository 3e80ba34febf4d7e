/* cli/completion: `shoal completion`: prints the script with which a shell completes commands, options and names. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "cli/common/command.h"
#include "cli/completion_scripts.h"

enum { COMMANDS_MAX = 128, NAME_BYTES = 48 };

/* Names of two words live here. */
struct names {
    char list[2 * COMMANDS_MAX][NAME_BYTES];
    size_t count;
};

static const char *join(struct names *names, const char *group, const char *name)
{
    if (group == NULL || name == NULL) {
        return name;
    }
    CHECK(names->count < COUNT_OF(names->list));
    char *both = names->list[names->count++];
    snprintf(both, NAME_BYTES, "%s %s", group, name);
    return both;
}

/* A table's commands, each group before its own; returns how many there are then. */
static size_t collect(const struct command *list, const char *group, struct names *names,
                      struct completion_command *commands, size_t count)
{
    for (const struct command *command = list; command->name != NULL; command++) {
        if (command->summary == NULL) {
            continue;
        }
        CHECK(count < COMMANDS_MAX);
        commands[count++] = (struct completion_command){.name = join(names, group, command->name),
                                                        .other_name = join(names, group, command_other_name(command)),
                                                        .summary = command->summary,
                                                        .opts = command->run != NULL ? command_opts(command) : NULL};
        if (command->run == NULL) {
            count = collect(command_group(command), command->name, names, commands, count);
        }
    }
    return count;
}

int command_completion(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*write)(const struct completion_command *commands, size_t count, FILE *to);
    } shells[] = {{"bash", completion_bash}, {"zsh", completion_zsh}, {"fish", completion_fish}};
    static const struct opts opts = {.usage = "shoal completion bash|zsh|fish",
                                     .summary =
                                         "Prints a shell completion script for shoal's commands, options and names.",
                                     .details = "Load it in the current shell, or from the shell's start-up file.",
                                     .examples = "  source <(shoal completion bash)\n"
                                                 "  source <(shoal completion zsh)   # after compinit\n"
                                                 "  shoal completion fish | source",
                                     .positional_min = 1,
                                     .positional_max = 1};
    char **positional;
    size_t positional_count;
    int exit_code, nothing;
    if (!command_parse(&opts, argc, argv, &nothing, &positional, &positional_count, &exit_code)) {
        return exit_code;
    }
    for (size_t i = 0; i < COUNT_OF(shells); i++) {
        if (strcmp(shells[i].name, positional[0]) == 0) {
            struct completion_command commands[COMMANDS_MAX];
            struct names names = {0};
            shells[i].write(commands, collect(command_all(), NULL, &names, commands, 0), stdout);
            return EXIT_OK;
        }
    }
    fprintf(stderr, "shoal completion: the shell must be bash, zsh or fish\n");
    return EXIT_USAGE;
}
