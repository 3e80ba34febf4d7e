/* cli/inspect/redact: takes out of shoal's output what a bug report must not have. Pure.
 *
 * That is API keys, URLs other than the bus's, and all that another inference server said or was started with, since it may print
 * prompts and its environment. The rules go by the texts with which shoal introduces such things, and need no list of secrets.
 * Only where a server's output is kept, secrets are also found by their values (secrets.h). */
#ifndef SHOAL_CLI_INSPECT_REDACT_H
#define SHOAL_CLI_INSPECT_REDACT_H

#include "base/buf.h"
#include "cli/inspect/secrets.h"
#include "proto/proto.h"

enum redact_form { REDACT_TEXT, REDACT_JSON /* stays valid */, REDACT_LOG /* keeps only shoal's own lines */ };

struct redact_rules {
    bool keeps_output; /* of other servers, and their command lines */
    struct secrets secrets;
};

void redact_text(struct bytes text, enum redact_form form, const struct redact_rules *rules, struct buf *out);
/* Leaves the names of engine variables, and of arguments their flags and numbers; drops the chat template. Changes its lists in place. */
void redact_model(struct proto_view_model *model);

#endif
