/* cli/models/model_memory: what a replica of a model would take, reckoned as engines do, so that a forecast is right about
 * nodes that have not seen the model yet. */
#ifndef SHOAL_CLI_MODELS_MODEL_MEMORY_H
#define SHOAL_CLI_MODELS_MODEL_MEMORY_H

#include "operate/operator.h"
#include "proto/proto.h"

/* Of one replica, as cmd_model_put has it; 0: its files are not on this machine, and the nodes will reckon it. */
uint64_t model_memory_bytes(const struct proto_fleet *state, const struct proto_view_model *model);
/* What --kv-host-memory auto stands for, by the nodes that may run the model; 0: none may. The channel's earlier answers end. */
MUST_CHECK enum status model_memory_find_host(struct operator_channel *channel, const struct proto_view_model *model,
                                              uint64_t *mib, struct error *error);
/* Sets kv_host_mib to that, and says so. */
MUST_CHECK enum status model_memory_size_host(struct operator_channel *channel, struct proto_view_model *model,
                                              struct error *error);

#endif
