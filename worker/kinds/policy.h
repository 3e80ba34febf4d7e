/* worker/kinds/policy: what a node's own settings say about other inference servers: where their programs are, and which
 * arguments models may give them.
 *
 * Arguments can run code (--trust-remote-code) and move a server's socket or files, so whoever may add a model must not be
 * able to pass any. A node allows the tuning flags of the kind's row, and what its settings add:
 *
 *   --engine-path vllm=/opt/vllm/bin/vllm     the last one for a kind counts
 *   --engine-allow vllm=--trust-remote-code   one more flag
 *   --engine-allow vllm=none                  not the row's flags, only those that are named
 *
 * Flags are compared whole, so that no abbreviation or other spelling passes. Pure. */
#ifndef SHOAL_WORKER_KINDS_POLICY_H
#define SHOAL_WORKER_KINDS_POLICY_H

#include "base/opts.h"
#include "base/status.h"
#include "worker/kinds/kind.h"

#define POLICY_PATH_HELP "Program of another inference server, such as vllm=/opt/vllm/bin/vllm (default: found on PATH)"
#define POLICY_ALLOW_HELP                                                                                              \
    "Flag that models may pass to that server besides its usual tuning flags, such as vllm=--trust-remote-code; "      \
    "KIND=none drops the usual ones"

/* STATUS_INVALID: an item is malformed or names an unknown kind. The error begins with the option. */
MUST_CHECK enum status policy_check_options(const struct opts_list *paths, const struct opts_list *allows,
                                            struct error *error);
/* The absolute path that the settings give, or else the name to look for on PATH. */
const char *policy_program(const struct opts_list *paths, const struct kind *kind);
/* `arguments`: with a zero after each. STATUS_DENIED: the error names the argument, the node and its setting. */
MUST_CHECK enum status policy_check_arguments(const struct opts_list *allows, const char *node, const struct kind *kind,
                                              struct bytes arguments, struct error *error);

#endif
