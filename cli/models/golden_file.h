/* cli/models/golden_file: a rollout's golden set on the operator's machine: checked before anything is loaded, and listed like a
 * model's files, so that routers can verify and fetch it. */
#ifndef SHOAL_CLI_MODELS_GOLDEN_FILE_H
#define SHOAL_CLI_MODELS_GOLDEN_FILE_H

#include <limits.h>

#include "base/status.h"
#include "proto/proto.h"

struct golden_file {
    char path[PATH_MAX]; /* absolute */
    char files[401];     /* "": it is not on this machine */
};

/* `dir`: the cluster's. An absolute path that is missing here is left to the routers, if those are on other machines. */
MUST_CHECK enum status golden_file_check(const char *dir, struct bytes path, struct golden_file *out,
                                         struct error *error);
/* The model's policy as a command carries it: with its set checked and listed, if it has one. Texts point into `model` and `file`. */
MUST_CHECK enum status golden_file_policy(const char *dir, const struct proto_view_model *model,
                                          struct golden_file *file, struct proto_rollout_policy *out,
                                          struct error *error);
/* That policy's set, as giving_open takes it; without files if there is nothing to give. */
struct proto_view_model golden_file_as_model(const struct proto_rollout_policy *policy);

#endif
