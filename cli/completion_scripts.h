/* cli/completion_scripts: the scripts with which bash, zsh and fish complete `shoal`, written from the option tables.
 *
 * What can stand somewhere follows from what --help calls it: PATH and FILE are files, MODEL is one or a model that was
 * fetched, FOLDER is a folder, COMMAND and PROGRAM are known names, and words with '|' between them are themselves. A
 * few commands mean the cluster's models; a table has them. Names are asked of shoal itself when Tab is pressed. */
#ifndef SHOAL_CLI_COMPLETION_SCRIPTS_H
#define SHOAL_CLI_COMPLETION_SCRIPTS_H

#include <stddef.h>
#include <stdio.h>

#include "base/options/opts.h"

struct completion_command {
    const char *name;       /* "status", or "model add" of the group "model" */
    const char *other_name; /* NULL: it has one name only */
    const char *summary;
    const struct opts *opts; /* NULL: a group, whose commands follow */
};

void completion_bash(const struct completion_command *commands, size_t count, FILE *to);
void completion_zsh(const struct completion_command *commands, size_t count, FILE *to);
void completion_fish(const struct completion_command *commands, size_t count, FILE *to);

#endif
