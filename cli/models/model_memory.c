/* cli/models/model_memory.c: see model_memory.h. */
#include "cli/models/model_memory.h"

#include <stdio.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/local/model_facts.h"
#include "model/desc.h"
#include "proto/settings.h"
#include "sched/placement/place.h"
#include "worker/engine/engine.h"

enum { PATH_BYTES = 4097, STREAMS = 64, STEP_TOKENS = 512 }; /* as engines have them that nobody told otherwise */

/* Replicas on one machine take its weights once, and each counts its part (coordinator/control/control_memory.c). */
static uint64_t sharers_of(const struct proto_fleet *state, const struct proto_view_model *model)
{
    uint64_t beside = 0;
    for (size_t i = 0; i < state->nodes_count; i++) {
        beside += bytes_equal(state->nodes[i].host, state->nodes[0].host);
    }
    return model->stages > 1 ? 1 : MAX_OF(MIN_OF(beside, model->replicas), (uint64_t)1);
}

uint64_t model_memory_bytes(const struct proto_fleet *state, const struct proto_view_model *model)
{
    char path[PATH_BYTES];
    static const struct model_options whole = {0};
    struct engine_config config = {.kv_type = model_facts_kv_type(model->kv_type),
                                   .attention = (enum decoder_attention)settings_attention(model),
                                   .pool_tokens = model->pool_tokens,
                                   .context_tokens = (uint32_t)model->context_tokens,
                                   .streams_max = STREAMS,
                                   .step_tokens_max = STEP_TOKENS,
                                   .ranks = (unsigned)model->ranks,
                                   .stages = (unsigned)model->stages};
    const uint64_t stages = MAX_OF(model->stages, (uint64_t)1), sharers = sharers_of(state, model);
    uint64_t largest = 0;
    struct model_desc *desc = NULL;
    snprintf(path, sizeof(path), "%.*s", (int)model->path.length, (const char *)model->path.data);
    if (settings_are_foreign(model) || settings_are_of_adapter(model) || !file_exists(path) ||
        model_open(path, &whole, &desc, NULL) != STATUS_OK) {
        return 0;
    }
    config.desc = desc;
    for (unsigned stage = 0; stage < stages; stage++) {
        struct engine_needs needs = {0};
        struct error error;
        const enum status status = engine_estimate(&config, stage, &needs, &error);
        const uint64_t shared = stages > 1 ? 0 : MIN_OF(needs.shareable_bytes, needs.fixed_bytes);
        if (status == STATUS_OK || needs.fixed_bytes > 0) { /* more than this machine has, which the nodes may have */
            largest = MAX_OF(largest, needs.fixed_bytes + needs.pool_bytes - (shared - shared / sharers));
        }
    }
    model_close(desc);
    return largest * stages;
}

/* Twice the memory of the replica's GPUs. All replicas of a node together leave it half of its memory, for weights that load. */
static uint64_t host_bytes_on(const struct proto_view_node *node, const struct proto_view_model *model)
{
    const uint64_t ranks = settings_ranks(model);
    if (node->devices_count == 0) {
        return MIN_OF((uint64_t)SETTING_KV_HOST_MIB << 20, node->memory_bytes / 4);
    }
    const double whole = (double)MAX_OF(node->devices[0].memory_bytes, (uint64_t)1);
    const double gpus = (double)ranks * (model->gpu_memory_mib > 0 ? (double)(model->gpu_memory_mib << 20) / whole : 1);
    const double share = gpus / (double)node->devices_count;
    return ranks <= node->devices_count ? (uint64_t)MIN_OF(2 * gpus * whole, share * (double)node->memory_bytes / 2)
                                        : 0;
}

/* The least that any such node allows. Nodes without GPUs count only if no other one may run the model. */
static uint64_t host_bytes_in(const struct proto_fleet *state, const struct proto_view_model *model)
{
    uint64_t least[2] = {0}; /* without GPUs, and with */
    for (const struct proto_view_node *node = state->nodes; node < state->nodes + state->nodes_count; node++) {
        uint64_t bytes = host_bytes_on(node, model);
        for (size_t i = 0; i < model->on_count; i++) {
            bytes = settings_names_have(node->labels, node->labels_count, model->on[i].name) ? bytes : 0;
        }
        uint64_t *so_far = &least[node->devices_count > 0];
        *so_far = bytes > 0 && (*so_far == 0 || bytes < *so_far) ? bytes : *so_far;
    }
    return least[true] > 0 ? least[true] : least[false];
}

/* The same, as if each node's half were what its /dev/shm can spare. 0: no node tells that. */
static uint64_t shm_bytes_in(const struct proto_nodes *reports, const struct proto_view_model *model)
{
    struct proto_fleet state = {.nodes = mem_new_array(struct proto_view_node, reports->nodes_count),
                                .nodes_count = reports->nodes_count};
    for (size_t i = 0; i < reports->nodes_count; i++) {
        const struct proto_node_report *node = &reports->nodes[i];
        const uint64_t bytes = node->inventory.shm_bytes;
        state.nodes[i] = (struct proto_view_node){
            .memory_bytes = 2 * (bytes - MIN_OF(bytes / 4, (uint64_t)PLACE_SHM_SPARE_GIB << 30)),
            .labels = node->labels,
            .labels_count = node->labels_count,
            .devices = node->inventory.devices,
            .devices_count = node->inventory.devices_count};
    }
    const uint64_t least = host_bytes_in(&state, model);
    mem_free(state.nodes);
    return least;
}

enum status model_memory_find_host(struct operator_channel *channel, const struct proto_view_model *model,
                                   uint64_t *mib, struct error *error)
{
    enum { TIMEOUT_MS = 10000 };
    const struct proto_fleet *state;
    const struct proto_nodes *reports;
    enum status status = operator_fleet(channel, false, TIMEOUT_MS, &state, error);
    *mib = status == STATUS_OK ? host_bytes_in(state, model) >> 20 : 0;
    if (status == STATUS_OK && settings_tier_is_in_shm(model)) {
        status = OPERATOR_ASK(channel, NULL, TIMEOUT_MS, &reports, error);
        const uint64_t shm_mib = status == STATUS_OK ? shm_bytes_in(reports, model) >> 20 : 0;
        *mib = shm_mib > 0 ? MIN_OF(*mib, shm_mib) : *mib;
    }
    return status;
}

enum status model_memory_size_host(struct operator_channel *channel, struct proto_view_model *model,
                                   struct error *error)
{
    const enum status status = model_memory_find_host(channel, model, &model->kv_host_mib, error);
    if (status == STATUS_OK && model->kv_host_mib == 0) {
        return error_set(error, STATUS_NOT_FOUND,
                         "--kv-host-memory auto needs a node that can run the model; give a size");
    }
    if (status == STATUS_OK) {
        fprintf(stderr, "Note: --kv-host-memory auto is %s\n", amounts_memory(model->kv_host_mib << 20, (char[32]){0}));
    }
    return status;
}
