/* cli/help: `shoal help`: the list of commands, a command's own help, and the man pages of them all.
 *
 * Everything comes from the table of commands and from their option tables. */
#ifndef SHOAL_CLI_HELP_H
#define SHOAL_CLI_HELP_H

#include <stdio.h>

#include "cli/common/command.h"

void help_overview(FILE *to);
/* Lists a group's commands. */
void help_group(const struct command *group, FILE *to);

#endif
