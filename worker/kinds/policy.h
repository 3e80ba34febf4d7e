/* worker/kinds/policy: what a node's own settings say about other inference servers: where their programs are, and which
 * flags and variables models may give them.
 *
 *   --engine-path vllm=/opt/vllm/bin/vllm     the last one for a kind counts
 *   --engine-path vllm@nightly=/opt/n/vllm    a named build, which only models that ask for it get
 *   --engine-allow vllm=--trust-remote-code   a rule of allowed.h
 *
 * A model's URL makes the node connect somewhere and send prompts there, so a node dials only what its settings name. A key is
 * the node's, too, and goes only to the addresses that it is for:
 *
 *   --engine-dial 10.0.0.0/24:8000                      a pattern of base/input/server_url.h
 *   --engine-key-file 10.0.0.0/24=/etc/shoal/vllm.key   the last one that matches counts
 *
 * Pure. */
#ifndef SHOAL_WORKER_KINDS_POLICY_H
#define SHOAL_WORKER_KINDS_POLICY_H

#include "base/input/server_url.h"
#include "base/options/opts.h"
#include "base/status.h"
#include "worker/kinds/kind.h"

#define POLICY_PATH_HELP                                                                                               \
    "Program of another inference server, such as vllm=/opt/vllm/bin/vllm, or the library of onnx; "                   \
    "KIND@BUILD=PROGRAM names a further build (default: found on PATH)"
#define POLICY_ALLOW_HELP                                                                                              \
    "Flag or environment variable that models may pass to that server besides the usual ones for tuning, such as "     \
    "vllm=--trust-remote-code or vllm=NCCL_*; KIND=none drops the usual ones"
#define POLICY_DIAL_HELP                                                                                               \
    "Servers that a model's --url may name: a host, *.DOMAIN or a network such as 10.0.0.0/24, with an optional "      \
    ":PORT "                                                                                                           \
    "(default: none)"
#define POLICY_KEY_HELP "File with the API key of the servers at that address, which is written as for --engine-dial"

enum { POLICY_STREAMS_DEFAULT = 256, POLICY_STREAMS_MAX = 4096, POLICY_BUILDS_MAX = 8 };

/* STATUS_INVALID: an item is malformed or names an unknown kind. The error begins with the option. */
MUST_CHECK enum status policy_check_options(const struct opts_list *paths, const struct opts_list *allows,
                                            struct error *error);
/* The absolute path that the settings give, or else the name to look for on PATH. */
const char *policy_program(const struct opts_list *paths, const struct kind *kind);
/* The item, "KIND@BUILD=PROGRAM", of each named build; NULL after the last. */
const char *policy_build(const struct opts_list *paths, size_t index);
/* How many streams a server with those arguments, with a zero after each, is taken to run at once. */
uint32_t policy_streams(const struct kind *kind, struct bytes arguments);

/* As policy_check_options. */
MUST_CHECK enum status policy_check_dials(const struct opts_list *dials, const struct opts_list *keys,
                                          struct error *error);
/* With spaces between them, as in an inventory. They have passed policy_check_dials. */
void policy_join_dials(const struct opts_list *dials, char out[SERVER_PATTERNS_BYTES_MAX + 1]);
bool policy_may_dial(const struct opts_list *dials, const char *url);
const char *policy_key_file(const struct opts_list *keys, const char *url); /* NULL: none */

#endif
