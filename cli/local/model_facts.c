/* model_facts: see model_facts.h. */
#include "cli/local/model_facts.h"
#include "base/check.h"
#include "model/roles.h"
#include "model/view.h"
#include "proto/settings.h"

static void add(struct model_facts *facts, const struct model_tensor *tensor)
{
    if (tensor->data == NULL)
        return;
    const uint64_t weights = (uint64_t)model_stack_count(tensor) * tensor->rows * tensor->columns;
    facts->parameters += weights;
    facts->active_parameters += weights;
    facts->types[tensor->type].tensors++;
    facts->types[tensor->type].bytes += model_tensor_bytes(tensor);
}

/* A tensor that two roles or all layers have counts once. */
static void add_layer(struct model_facts *facts, const struct model_desc *desc, const struct model_layer *layer)
{
    for (enum model_role role = 0; role < ROLE_COUNT; role++) {
        const struct model_tensor *tensor = &layer->tensor[role];
        if ((role == ROLE_V && tensor->data == layer->tensor[ROLE_K].data) ||
            (role == ROLE_PLE_NORM && layer != desc->layer))
            continue;
        add(facts, tensor);
        if (model_role(role)->stack == DIM_EXPERTS)
            facts->active_parameters -=
                (uint64_t)(desc->experts.count - desc->experts.used) * tensor->rows * tensor->columns;
    }
    facts->windowed += layer->window != 0 && layer->window < desc->context_tokens;
    facts->recurrent += layer->mixer == MODEL_RECURRENT;
    facts->latent += layer->mixer == MODEL_LATENT;
    facts->sharing += layer->kv_back != 0;
}

void model_facts_read(const struct model_desc *desc, struct model_facts *out)
{
    static const enum decoder_kv_type kv_types[MODEL_FACTS_KV_TYPES] = {DECODER_KV_F16, DECODER_KV_BF16,
                                                                        DECODER_KV_INT8, DECODER_KV_F32};
    *out = (struct model_facts){0};
    add(out, &desc->embedding);
    add(out, &desc->output_norm);
    if (!desc->tied)
        add(out, &desc->output);
    for (size_t l = 0; l < desc->layers; l++)
        add_layer(out, desc, &desc->layer[l]);
    for (size_t i = 0; i < desc->encoder_tensors_count; i++)
        add(out, &desc->encoder_tensors[i]);
    out->kv_count = desc->encoder ? 1 : MODEL_FACTS_KV_TYPES;
    for (size_t i = 0; i < out->kv_count; i++) {
        const struct engine_config config = {.desc = desc, .kv_type = kv_types[i], .streams_max = 1};
        struct error error = {0};
        const struct bytes name =
            desc->encoder ? BYTES_LITERAL("none") : setting_word_at(SETTING_KV_TYPES, kv_types[i]);
        memcpy(out->kv[i].type, name.data, MIN_OF(name.length, sizeof(out->kv[i].type) - 1));
        out->kv[i].fits = engine_estimate(&config, 0, &out->kv[i].needs, &error) == STATUS_OK;
        if (i == 0)
            out->misfit = error;
    }
}

uint64_t model_facts_bytes(const struct model_facts_kv *kv, uint64_t tokens)
{
    return kv->needs.fixed_bytes + engine_needs_bytes(&kv->needs, tokens);
}

enum decoder_kv_type model_facts_kv_type(struct bytes name)
{
    const int position = setting_word_position(SETTING_KV_TYPES, name);
    return position >= 0 ? (enum decoder_kv_type)position : DECODER_KV_F16;
}
