/* cli/models/served: what can be said of a model that a cluster serves: one table of options for `shoal up`, `shoal model add`
 * and `shoal model set`, and one function that puts them into the record which the coordinators keep. */
#ifndef SHOAL_CLI_MODELS_SERVED_H
#define SHOAL_CLI_MODELS_SERVED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/opts.h"
#include "base/status.h"
#include "proto/proto.h"

enum { SERVED_REPLICAS_MAX = 4096, SERVED_STAGES_MAX = 16, SERVED_ALIASES_MAX = 16 };

struct served_options {
    const char *layout, *roles, *kv_type, *client_specials, *tool_format, *reasoning_format; /* NULL: not said */
    int64_t replicas, pool_tokens, context_tokens;                                           /* 0: not said */
};

/* clang-format off */
/* Rows of an option table whose struct `type` has a struct served_options called `member`. */
#define SERVED_ENTRY(type, member, field, name, kind, most, value, help) \
    {name, 0, kind, offsetof(type, member.field), NULL, (most) > 0, most, NULL, value, help}
#define SERVED_ENTRIES(type, member) \
    SERVED_ENTRY(type, member, layout, "layout", OPTS_TEXT, 0, "tp=N,pp=N", \
        "each replica over tp ranks, inside a node, and pp stages, on different nodes (default tp=1,pp=1)"), \
    SERVED_ENTRY(type, member, roles, "roles", OPTS_TEXT, 0, "prefill=N,decode=N", \
        "the first replicas only prefill, the next only decode, the rest do both (default: all do both)"), \
    SERVED_ENTRY(type, member, pool_tokens, "pool-tokens", OPTS_INT, 1e9, "N", \
        "KV pool of each replica (default: the engine's choice)"), \
    SERVED_ENTRY(type, member, context_tokens, "context", OPTS_INT, 1e9, "N", \
        "context of the model (default: its own)"), \
    SERVED_ENTRY(type, member, kv_type, "kv-type", OPTS_TEXT, 0, "TYPE", \
        "f32, f16, bf16 or int8 (default f16)"), \
    SERVED_ENTRY(type, member, client_specials, "client-specials", OPTS_TEXT, 0, "KIND", \
        "special tokens written in clients' messages: text (default), or tokens, which lets clients forge turns"), \
    SERVED_ENTRY(type, member, tool_format, "tool-calls", OPTS_TEXT, 0, "FORMAT", \
        "of the model: auto (default: as its template has it), none, hermes, mistral or llama3"), \
    SERVED_ENTRY(type, member, reasoning_format, "reasoning", OPTS_TEXT, 0, "FORMAT", \
        "of the model: auto (default), none, think or mistral")
/* clang-format on */

/* Puts what was said into the record; the rest of it stays. Its texts may then point into `options`. */
MUST_CHECK enum status served_apply(const struct served_options *options, struct proto_view_model *record,
                                    struct error *error);
/* Whether a replica of the one takes other memory than one of the other. */
bool served_takes_other_memory(const struct proto_view_model *a, const struct proto_view_model *b);
/* Whether anything was said. */
bool served_is_said(const struct served_options *options);

#endif
