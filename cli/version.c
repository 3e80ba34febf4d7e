/* cli/version: `shoal version`. */
#include <stdio.h>

#include "cli/common/command.h"

int command_version(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal version", .summary = "Prints the version.", .examples = "  shoal version"};
    int exit_code, nothing;
    if (!command_parse(&opts, argc, argv, &nothing, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    printf("shoal %s\n", SHOAL_VERSION);
    return EXIT_OK;
}
