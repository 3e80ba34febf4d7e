/* cli/common/command.c: what every subcommand calls; see command.h. The table of commands is in cli/main.c. */
#include "cli/common/command.h"

#include <stdio.h>

#include "base/check.h"
#include "base/os/terminal.h"

/* Where command_parse leaves the table instead of parsing, while somebody wants it. */
static const struct opts **wanted_opts;

const struct opts *command_opts(const struct command *command)
{
    char name[32];
    const struct opts *opts = NULL;
    snprintf(name, sizeof(name), "%s", command->name);
    char *argv[] = {name, NULL};
    wanted_opts = &opts;
    (void)command->run(1, argv);
    wanted_opts = NULL;
    CHECK(opts != NULL);
    return opts;
}

bool command_parse(const struct opts *opts, int argc, char **argv, void *into, char ***positional,
                   size_t *positional_count, int *exit_code)
{
    if (wanted_opts != NULL) {
        *wanted_opts = opts;
        *exit_code = EXIT_OK;
        return false;
    }
    char program[64];
    snprintf(program, sizeof(program), "shoal %s", argv[0]);
    return opts_take(opts, program, argc, argv, into, positional != NULL ? positional : &(char **){NULL},
                     positional != NULL ? positional_count : &(size_t){0}, exit_code);
}

int command_fail_usage(const char *name, const struct error *error)
{
    (void)command_fail(name, STATUS_INVALID, error);
    return EXIT_USAGE;
}

int command_fail(const char *name, enum status status, const struct error *error)
{
    struct error shown = *error;
    char who[64];
    snprintf(who, sizeof(who), "shoal %s", name);
    terminal_clean(shown.text);
    terminal_say(who, shown.text[0] != '\0' ? shown.text : status_name(status));
    return status == STATUS_UNREACHABLE ? EXIT_UNREACHABLE : EXIT_FAILED;
}
