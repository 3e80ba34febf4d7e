/* cli/inspect/debug: one archive for a bug report, for `shoal debug` and `shoal selftest`. */
#ifndef SHOAL_CLI_INSPECT_DEBUG_H
#define SHOAL_CLI_INSPECT_DEBUG_H

#include "cli/inspect/redact.h"

struct debug_config {
    const char *dir, *path; /* of the cluster, and of the archive */
    uint64_t timeout_ms;    /* of each answer */
    struct redact_rules rules;
    /* Files of this machine that take the place of the ends of logs: a pattern of glob(3) with braces, within a folder. NULL: none. */
    const char *folder, *pattern;
};

MUST_CHECK enum status debug_check_path(const char *path, struct error *error); /* that it can be created */
/* Shows its progress, and prints the archive's name. */
MUST_CHECK enum status debug_write(const struct debug_config *config, struct error *error);

#endif
