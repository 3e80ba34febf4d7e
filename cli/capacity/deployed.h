/* cli/capacity/deployed: what the cluster knows of a model's replicas that its API does not tell. */
#ifndef SHOAL_CLI_CAPACITY_DEPLOYED_H
#define SHOAL_CLI_CAPACITY_DEPLOYED_H

#include <stdint.h>

#include "base/status.h"
#include "proto/proto.h"

/* 0: not known. */
struct deployed {
    uint32_t replicas; /* that are ready */
    uint64_t pool_tokens, context_tokens;
    double price_hour; /* of one: its share of each node that it runs on */
    double start_s;
};

/* `dir` is --dir. UNSUPPORTED: the model's replicas are not alike. */
MUST_CHECK enum status deployed_read(const char *dir, const char *model, struct deployed *out, struct error *error);
MUST_CHECK enum status deployed_of(const struct proto_fleet *fleet, const char *name, struct deployed *out,
                                   struct error *error);

#endif
