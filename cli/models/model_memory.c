/* cli/models/model_memory.c: see model_memory.h. */
#include "cli/models/model_memory.h"

#include <stdio.h>

#include "base/check.h"
#include "base/file.h"
#include "cli/local/model_facts.h"
#include "model/desc.h"
#include "proto/settings.h"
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
