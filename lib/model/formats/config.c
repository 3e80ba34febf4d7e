/* config: see config.h. */
#include "model/formats/config.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "model/encoder.h"
#include "model/family.h"
#include "model/formats/quantized.h"
#include "model/owner.h"
#include "model/shape.h"
#include "model/text_part.h"

struct size_key {
    const char *name, *other; /* other: GPT-2's, which some still have */
    size_t offset;
    bool required;
};

static const struct size_key size_keys[] = {
    [SIZE_LAYERS] = {"num_hidden_layers", "n_layer", offsetof(struct model_desc, layers), true},
    [SIZE_HIDDEN] = {"hidden_size", "n_embd", offsetof(struct model_desc, hidden), true},
    [SIZE_FFN] = {"intermediate_size", "n_inner", offsetof(struct model_desc, ffn), true},
    [SIZE_Q_HEADS] = {"num_attention_heads", "n_head", offsetof(struct model_desc, q_heads), true},
    [SIZE_KV_HEADS] = {"num_key_value_heads", NULL, offsetof(struct model_desc, kv_heads), false},
    [SIZE_HEAD_DIM] = {"head_dim", NULL, offsetof(struct model_desc, head_dim), false},
    [SIZE_VOCAB] = {"vocab_size", NULL, offsetof(struct model_desc, vocab_size), true},
    [SIZE_CONTEXT] = {"max_position_embeddings", "n_positions", offsetof(struct model_desc, context_tokens), true},
};

static const struct json *first_of(const struct json *one, const struct json *other)
{
    return json_kind(one) != JSON_NULL ? one : other;
}

/* What the family has where the key is missing; 0 where it is null, which means that the size follows from others. */
static enum status read_size(const struct json *config, const char *name, size_t otherwise, size_t *out,
                             struct error *error)
{
    const struct json *value = json_get(config, name);
    int64_t number = json_kind(value) == JSON_NULL ? 0 : json_integer(value, -1);
    if (number < 0)
        return error_set(error, STATUS_INVALID, "%s is not a valid size", name);
    *out = value == NULL ? otherwise : (size_t)number;
    return STATUS_OK;
}

static enum status read_sizes(const struct json *config, bool required, struct model_desc *desc, struct error *error)
{
    for (size_t i = 0; i < COUNT_OF(size_keys); i++) {
        size_t size;
        const size_t otherwise = desc->family == NULL ? 0 : desc->family->sizes[i];
        const char *name = size_keys[i].name, *other = size_keys[i].other;
        if (json_get(config, name) == NULL && other != NULL && json_get(config, other) != NULL)
            name = other;
        enum status status = read_size(config, name, otherwise, &size, error);
        if (status != STATUS_OK && !required)
            continue; /* other families have a list here, with a size for each layer */
        if (status != STATUS_OK)
            return status;
        const bool may_lack = i == SIZE_FFN && required && family_has(desc->family, FAMILY_EXPERTS);
        if (size == 0 && size_keys[i].required && required && !may_lack &&
            json_kind(json_get(config, name)) == JSON_NULL)
            return error_set(error, STATUS_INVALID, "%s is missing", name);
        memcpy((char *)desc + size_keys[i].offset, &size, sizeof size);
    }
    if (desc->kv_heads == 0)
        desc->kv_heads = desc->q_heads;
    if (desc->head_dim == 0 && desc->q_heads > 0)
        desc->head_dim = desc->hidden / desc->q_heads;
    return STATUS_OK;
}

static bool is_class(const struct json *name, const struct family *family)
{
    return name == NULL || json_is_string(name, family->hf_class) ||
           (family->hf_other != NULL && json_is_string(name, family->hf_other)) ||
           (family->hf_reranker != NULL && json_is_string(name, family->hf_reranker));
}

/* `whole` names the class of the whole model, whose text part may be any family's. */
static enum status read_architecture(const struct json *whole, const struct json *config,
                                     const struct model_options *options, struct model_desc *desc, struct error *error)
{
    const char *type = json_text(json_get(config, "model_type"));
    if (type == NULL && !options->vocab_only)
        return error_set(error, STATUS_INVALID, "model_type is missing");
    snprintf(desc->architecture, sizeof desc->architecture, "%s", type == NULL ? "" : type);
    desc->family = family_of_folder(desc->architecture);
    desc->encoder = desc->family != NULL && desc->family->traits & FAMILY_ENCODER;
    if (options->vocab_only)
        return STATUS_OK;
    const struct json *name = config == whole ? json_at(json_get(config, "architectures"), 0) : NULL;
    if (desc->family != NULL && !is_class(name, desc->family))
        return error_set(error, STATUS_UNSUPPORTED, "a %.64s isn't supported; of %s models, shoal runs %s",
                         json_text(name) != NULL ? json_text(name) : "model without a class", type,
                         desc->family->hf_class);
    if (desc->family == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "model_type %.64s (%.64s) isn't supported; " FAMILY_LISTED, type,
                         name == NULL || json_kind(name) != JSON_STRING ? "no architecture" : json_text(name));
    return quantized_check(first_of(json_get(whole, "quantization_config"), json_get(config, "quantization_config")),
                           error);
}

/* What a layer does besides its tensors. */
static enum status read_arithmetic(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct family *family = desc->family;
    const struct json *act = first_of(json_get(config, "hidden_activation"), json_get(config, "hidden_act"));
    desc->act = json_is_string(act, "silu")                ? MODEL_ACT_SILU
                : json_is_string(act, "gelu_pytorch_tanh") ? MODEL_ACT_GELU
                                                           : family->act;
    if (json_kind(act) != JSON_NULL && !json_is_string(act, "silu") && !json_is_string(act, "gelu_pytorch_tanh"))
        return error_set(error, STATUS_UNSUPPORTED, "hidden_act is neither silu nor gelu_pytorch_tanh");
    if (json_kind(json_get(config, "attn_logit_softcapping")) != JSON_NULL)
        return error_set(error, STATUS_UNSUPPORTED, "attn_logit_softcapping isn't supported");
    const struct json *both_ways = json_get(config, "use_bidirectional_attention");
    if (json_bool(both_ways, false) || json_is_string(both_ways, "all"))
        return error_set(error, STATUS_UNSUPPORTED, "use_bidirectional_attention: the model does not generate text");
    const double scalar = json_number(json_get(config, "query_pre_attn_scalar"), family->query_scalar);
    if (!(scalar >= 0))
        return error_set(error, STATUS_INVALID, "query_pre_attn_scalar is %g", scalar);
    desc->query_scale = scalar == 0 ? 0 : (float)(1 / sqrt(scalar));
    desc->logit_cap = (float)json_number(json_get(config, "final_logit_softcapping"), 0);
    desc->embedding_scale = family->traits & FAMILY_EMBEDDING_SCALED ? sqrtf((float)desc->hidden) : 0;
    desc->norms_less_one = family->traits & FAMILY_NORMS_LESS_ONE;
    return STATUS_OK;
}

static void read_yarn(const struct json *scaling, const struct model_desc *desc, struct model_rope *rope)
{
    if (rope->original_context == 0)
        rope->original_context = desc->context_tokens;
    if (rope->factor == 0)
        rope->factor = (double)desc->context_tokens / (double)rope->original_context;
    rope->beta_fast = json_number(json_get(scaling, "beta_fast"), 32);
    rope->beta_slow = json_number(json_get(scaling, "beta_slow"), 1);
    rope->attention_factor = json_number(json_get(scaling, "attention_factor"), 0);
    rope->magnitude_scale = json_number(json_get(scaling, "mscale"), 0);
    rope->magnitude_scale_all = json_number(json_get(scaling, "mscale_all_dim"), 0);
    rope->unrounded = !json_bool(json_get(scaling, "truncate"), true);
}

/* rope_parameters, which may have an object for each type of layers. */
static const struct json *global_parameters(const struct json *config)
{
    const struct json *parameters = json_get(config, "rope_parameters");
    return first_of(json_get(parameters, "full_attention"), parameters);
}

/* rope_scaling as written until 2025, or rope_parameters since. */
static const struct json *global_scaling(const struct json *config)
{
    const struct json *scaling = json_get(config, "rope_scaling");
    return json_count(scaling) > 0 ? first_of(json_get(scaling, "full_attention"), scaling)
                                   : first_of(global_parameters(config), scaling);
}

/* `type` was `rope_type`'s older name. */
static const struct json *scaling_type(const struct json *scaling)
{
    return first_of(json_get(scaling, "rope_type"), json_get(scaling, "type"));
}

static double rotated_part(const struct json *config, const struct family *family)
{
    const struct json *part = first_of(json_get(global_parameters(config), "partial_rotary_factor"),
                                       json_get(config, "partial_rotary_factor"));
    part = first_of(json_get(global_scaling(config), "partial_rotary_factor"), part);
    return json_number(part, family != NULL && family->rotated != 0 ? family->rotated : 1);
}

static enum status read_scaling(const struct json *scaling, const struct model_options *options,
                                const struct model_desc *desc, struct model_rope *rope, struct error *error)
{
    static const struct {
        const char *name;
        enum model_rope_scaling scaling;
        bool needs_weights; /* unknown with vocab_only, whose hash covers what is read here and must stay */
    } types[] =
        {
            {"default", MODEL_ROPE_NONE, false},
            {"dynamic", MODEL_ROPE_NONE, false}, /* changes nothing within the model's context */
            {"linear", MODEL_ROPE_LINEAR, false},
            {"llama3", MODEL_ROPE_LLAMA3, false},
            {"yarn", MODEL_ROPE_YARN, false},
            {"mrope", MODEL_ROPE_NONE, true},        /* its three axes are equal in text */
            {"proportional", MODEL_ROPE_NONE, true}, /* read_proportional */
            {"longrope", MODEL_ROPE_LONG, true},
            {"su", MODEL_ROPE_LONG, true},
        };
    const struct json *type = scaling_type(scaling);
    if (json_kind(type) == JSON_NULL)
        return STATUS_OK;
    size_t i = 0;
    while (i < COUNT_OF(types) && !json_is_string(type, types[i].name))
        i++;
    if (i == COUNT_OF(types) || (types[i].needs_weights && options->vocab_only))
        return error_set(error, STATUS_UNSUPPORTED, "rope scaling %.64s isn't supported",
                         json_kind(type) == JSON_STRING ? json_text(type) : "without a type");
    int64_t original = json_integer(json_get(scaling, "original_max_position_embeddings"), 0);
    rope->scaling = types[i].scaling;
    rope->factor = json_number(json_get(scaling, "factor"), 0);
    rope->original_context = original < 0 ? 0 : (size_t)original;
    rope->low_freq_factor = json_number(json_get(scaling, "low_freq_factor"), 0);
    rope->high_freq_factor = json_number(json_get(scaling, "high_freq_factor"), 0);
    if (rope->scaling == MODEL_ROPE_YARN)
        read_yarn(scaling, desc, rope);
    return STATUS_OK;
}

/* Of layers with a window, in families where they have one of their own. */
static enum status read_local_rope(const struct json *config, const struct model_options *options,
                                   struct model_desc *desc, struct error *error)
{
    const struct json *local = first_of(json_get(json_get(config, "rope_scaling"), "sliding_attention"),
                                        json_get(json_get(config, "rope_parameters"), "sliding_attention"));
    const struct json *base = first_of(json_get(local, "rope_theta"), json_get(config, "rope_local_base_freq"));
    const double otherwise = desc->family == NULL ? 0 : desc->family->local_rope_base;
    desc->rope[MODEL_ROPE_LOCAL].base = json_number(base, json_kind(base) == JSON_NULL ? otherwise : NAN);
    return read_scaling(local, options, desc, &desc->rope[MODEL_ROPE_LOCAL], error);
}

static enum status read_rope(const struct json *config, const struct model_options *options, struct model_desc *desc,
                             struct error *error)
{
    const struct json *base =
        first_of(json_get(global_parameters(config), "rope_theta"), json_get(config, "rope_theta"));
    base = first_of(base, json_get(config, "rotary_emb_base"));
    if (!options->vocab_only) /* whose hash must stay */
        base = first_of(json_get(global_scaling(config), "rope_theta"), base);
    struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    desc->rope_layout = MODEL_ROPE_HALVES;
    rope->base = json_number(base, json_kind(base) == JSON_NULL ? family_rope_base(desc->family) : NAN);
    const double rotated = rotated_part(config, desc->family);
    if (!(rotated > 0 && rotated <= 1))
        return error_set(error, STATUS_INVALID, "partial_rotary_factor %g is not between 0 and 1", rotated);
    desc->rope_dim = (size_t)((double)MIN_OF(desc->head_dim, (size_t)1 << 52) * rotated);
    enum status status = read_scaling(global_scaling(config), options, desc, rope, error);
    return status == STATUS_OK ? read_local_rope(config, options, desc, error) : status;
}

static enum status read_factors(const struct json *scaling, const char *name, struct model_desc *desc,
                                const float **out, struct error *error)
{
    const struct json *list = json_get(scaling, name);
    const size_t count = model_rope_dim(desc, MODEL_ROPE_GLOBAL) / 2;
    float *factors = arena_alloc_array(desc_arena(desc), count, sizeof *factors);
    if (factors == NULL)
        return desc_no_memory(error);
    for (size_t i = 0; i < count; i++) {
        const double factor = json_number(json_at(list, i), NAN);
        if (json_count(list) != count || !(factor >= 1e-3 && factor <= 1e9))
            return error_set(error, STATUS_INVALID, "%s is not a list of %zu positive numbers", name, count);
        factors[i] = (float)factor;
    }
    *out = factors;
    return STATUS_OK;
}

/* What the rotation's keys say besides its frequencies. An original context outside them, as Phi has, wins. */
static enum status read_rope_scales(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct json *scaling = global_scaling(config);
    struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    if (family_has(desc->family, FAMILY_NAMES_ROPE) && json_kind(scaling) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "rope_parameters is missing");
    if (family_has(desc->family, FAMILY_QUERY_GROWTH))
        desc->query_growth = (float)fmin(json_number(json_get(scaling, "llama_4_scaling_beta"), 0), 1e9);
    const int64_t outer = json_integer(json_get(config, "original_max_position_embeddings"), 0);
    if ((rope->scaling == MODEL_ROPE_YARN || rope->scaling == MODEL_ROPE_LLAMA3) && outer > 0 &&
        desc->family->local_rope_base == 0)
        rope->original_context = (size_t)outer;
    if (rope->scaling != MODEL_ROPE_LONG)
        return STATUS_OK;
    const enum status status =
        read_size(config, "original_max_position_embeddings", rope->original_context, &rope->original_context, error);
    const double original = (double)MAX_OF(rope->original_context, (size_t)2);
    const double factor = rope->factor != 0 ? rope->factor : (double)desc->context_tokens / original;
    /* As a float, which is what a GGUF has. */
    rope->attention_factor = json_number(json_get(scaling, "attention_factor"),
                                         factor <= 1 ? 1 : (float)sqrt(1 + log(factor) / log(original)));
    return status;
}

/* Pairs and frequencies are those of the whole head, and only the first ones turn. */
static enum status read_proportional(const struct json *config, struct model_desc *desc, struct error *error)
{
    const size_t pairs = model_rope_dim(desc, MODEL_ROPE_GLOBAL) / 2;
    const size_t turning = (size_t)(rotated_part(config, desc->family) * (double)pairs);
    const double factor = json_number(json_get(global_scaling(config), "factor"), 1);
    float *factors = arena_alloc_array(desc_arena(desc), pairs, sizeof *factors);
    if (!(factor >= 1 && factor <= 1e6))
        return error_set(error, STATUS_INVALID, "rope scaling factor %g is not between 1 and 1e6", factor);
    for (size_t i = 0; factors != NULL && i < pairs; i++)
        factors[i] = i < turning ? (float)factor : INFINITY;
    desc->rope_freq_factors = factors;
    return factors == NULL ? desc_no_memory(error) : STATUS_OK;
}

static bool is_proportional(const struct json *config)
{
    return json_is_string(scaling_type(global_scaling(config)), "proportional");
}

/* A divisor for each frequency, once their number is known. */
static enum status read_rope_factors(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct json *scaling = global_scaling(config);
    if (is_proportional(config))
        return read_proportional(config, desc, error);
    if (desc->rope[MODEL_ROPE_GLOBAL].scaling != MODEL_ROPE_LONG)
        return STATUS_OK;
    const enum status status = read_factors(scaling, "short_factor", desc, &desc->rope_freq_factors, error);
    return status == STATUS_OK ? read_factors(scaling, "long_factor", desc, &desc->rope_long_factors, error) : status;
}

static enum status read_layer_types(const struct json *types, size_t window, struct model_desc *desc,
                                    struct error *error)
{
    if (json_kind(types) != JSON_ARRAY || json_count(types) != desc->layers)
        return error_set(error, STATUS_INVALID, "layer_types is not a list of %zu types", desc->layers);
    for (size_t l = 0; l < desc->layers; l++) {
        const struct json *type = json_at(types, l);
        const bool local = json_is_string(type, "sliding_attention");
        if (json_is_string(type, "linear_attention") && family_has(desc->family, FAMILY_RECURRENT))
            desc->layer[l].mixer = MODEL_RECURRENT;
        else if (!local && !json_is_string(type, "full_attention"))
            return error_set(error, STATUS_UNSUPPORTED, "layer_types has %.64s, which shoal doesn't support",
                             json_kind(type) == JSON_STRING ? json_text(type) : "an entry that is not a string");
        if (local && window == 0)
            return error_set(error, STATUS_INVALID,
                             "layer_types has sliding_attention, but sliding_window is not a valid size");
        desc_set_window(desc, l, local ? window : 0);
    }
    return STATUS_OK;
}

/* layer_types says which layers have a window or are recurrent, or else the family's rule. */
static enum status read_windows(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct family *family = desc->family;
    const struct json *types = json_get(config, "layer_types");
    size_t window, period, first = 0;
    enum status status = read_size(config, "sliding_window", family->sizes[SIZE_WINDOW], &window, error);
    if (status == STATUS_OK)
        status = read_size(config, "sliding_window_pattern", family->window_period, &period, error);
    if (status == STATUS_OK && family->traits & FAMILY_SWITCHED) {
        if (!family_has(family, FAMILY_EXPERTS))
            status = read_size(config, "max_window_layers", 28, &first, error);
        if (!json_bool(json_get(config, "use_sliding_window"), false))
            window = 0;
    }
    if (status != STATUS_OK)
        return status;
    if (json_kind(types) != JSON_NULL)
        return read_layer_types(types, window, desc, error);
    if (family->traits & FAMILY_WINDOWED)
        desc_set_windows(desc, window, first, period);
    if (family_has(family, FAMILY_RECURRENT)) {
        status = read_size(config, "full_attention_interval", 4, &period, error);
        desc_set_recurrent(desc, period);
    }
    return status;
}

/* The entry of per_layer_config for a layer. Its keys are numbers, perhaps with zeros in front. */
static const struct json *layer_config(const struct json *overrides, size_t layer)
{
    void *iterator = NULL;
    struct bytes key;
    const struct json *value;
    while (json_kind(overrides) == JSON_OBJECT && json_next(overrides, &iterator, &key, &value)) {
        if (strtoull((const char *)key.data, NULL, 10) == layer)
            return value;
    }
    return NULL;
}

/* per_layer_config has what differs in a layer. Older configurations have keys for all layers without a window. */
static enum status read_own_sizes(const struct json *config, size_t l, struct model_desc *desc, struct error *error)
{
    const struct json *overrides = json_get(config, "per_layer_config"), *entry = layer_config(overrides, l);
    struct model_sizes *own = &desc->layer[l].own;
    const bool is_older = overrides == NULL && desc->layer[l].window == 0;
    enum status status = is_older ? read_size(config, "global_head_dim", 512, &own->head_dim, error)
                                  : read_size(entry, "head_dim", 0, &own->head_dim, error);
    if (status == STATUS_OK)
        status = is_older && desc_draft(desc)->keys_are_values
                     ? read_size(config, "num_global_key_value_heads", 0, &own->kv_heads, error)
                     : read_size(entry, "num_key_value_heads", 0, &own->kv_heads, error);
    const size_t known =
        (size_t)(json_get(entry, "head_dim") != NULL) + (json_get(entry, "num_key_value_heads") != NULL);
    if (status == STATUS_OK && json_count(entry) > known)
        return error_set(error, STATUS_UNSUPPORTED,
                         "per_layer_config may only change head_dim and num_key_value_heads");
    return status;
}

/* Layers with a window rotate their whole heads, and so do the others unless their rotation is a partial one. */
static enum status read_varied_layers(const struct json *config, struct model_desc *desc, struct error *error)
{
    const double rotated = is_proportional(config) ? 1 : rotated_part(config, desc->family);
    size_t shared;
    enum status status = read_size(config, "num_kv_shared_layers", 0, &shared, error);
    desc_set_window(desc, desc->layers - 1, 0); /* as transformers does, whatever layer_types says */
    for (size_t l = 0; l < desc->layers && status == STATUS_OK; l++) {
        struct model_layer *layer = &desc->layer[l];
        status = read_own_sizes(config, l, desc, error);
        if (desc->layers - l <= shared && json_bool(json_get(config, "use_double_wide_mlp"), false))
            layer->own.ffn = 2 * desc->ffn;
        const size_t head_dim = MIN_OF(model_layer_sizes(desc, layer).head_dim, (size_t)MODEL_HEAD_DIM_MAX);
        desc->rope[layer->rope].dim = layer->window != 0 ? head_dim : (size_t)((double)head_dim * rotated);
    }
    return status == STATUS_OK ? shape_check_layers(desc, shared, error) : status;
}

static enum status read_eos(const struct json *value, struct model_desc *desc, struct error *error)
{
    if (json_kind(value) == JSON_NULL)
        return STATUS_OK;
    bool list = json_kind(value) == JSON_ARRAY;
    size_t count = list ? json_count(value) : 1;
    desc->eos_count = 0;
    desc->lists_ends = count > 1;
    for (size_t i = 0; i < count; i++) {
        int64_t id = json_integer(list ? json_at(value, i) : value, -1);
        enum status status = id < 0
                                 ? error_set(error, STATUS_INVALID, "eos_token_id is neither an id nor a list of ids")
                                 : desc_add_eos(desc, (uint64_t)id, error);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}

static int32_t id_of(const struct json *value)
{
    int64_t id = json_integer(value, -1);
    return id < 0 ? -1 : (int32_t)MIN_OF(id, (int64_t)INT32_MAX);
}

/* no_rope_layers has a 0 for each layer that knows no positions. Without layer_types, only those have a window. */
static enum status read_still_layers(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct json *list = json_get(config, "no_rope_layers");
    size_t period, window = 0;
    if (desc->family->still_period == 0)
        return STATUS_OK;
    enum status status = read_size(config, "no_rope_layer_interval", desc->family->still_period, &period, error);
    if (status == STATUS_OK && json_bool(json_get(config, "use_sliding_window"), false) &&
        json_kind(json_get(config, "layer_types")) == JSON_NULL)
        status = read_size(config, "sliding_window", 0, &window, error);
    for (size_t l = 0; l < desc->layers && status == STATUS_OK; l++) {
        const bool last = period > 0 && (l + 1) % period == 0;
        if (json_kind(list) == JSON_NULL ? last : json_integer(json_at(list, l), 1) == 0) {
            if (window != 0)
                desc_set_window(desc, l, window);
            desc_set_still(desc, l);
        }
    }
    return status;
}

static enum status read_decoder(const struct json *config, struct model_desc *desc, struct error *error)
{
    if (is_proportional(config))
        desc->rope_dim = desc->head_dim;
    enum status status = read_arithmetic(config, desc, error);
    if (status == STATUS_OK)
        status = read_rope_scales(config, desc, error);
    if (status == STATUS_OK)
        status = shape_of_folder(config, desc, error);
    if (status == STATUS_OK)
        status = shape_check(desc, error);
    if (status == STATUS_OK)
        status = desc_check(desc, error);
    if (status == STATUS_OK)
        status = read_windows(config, desc, error);
    if (status == STATUS_OK)
        status = read_still_layers(config, desc, error);
    if (status == STATUS_OK)
        status = family_has(desc->family, FAMILY_VARIED_LAYERS) ? read_varied_layers(config, desc, error)
                                                                : shape_check_layers(desc, 0, error);
    return status == STATUS_OK ? read_rope_factors(config, desc, error) : status;
}

enum status config_read(const struct json *whole, const struct model_options *options, struct model_desc *desc,
                        struct error *error)
{
    const struct json *config = text_part_config(whole);
    enum status status = read_architecture(whole, config, options, desc, error);
    if (status == STATUS_OK)
        status = read_sizes(config, !options->vocab_only, desc, error);
    if (status == STATUS_OK && desc->encoder)
        status = encoder_config(config, desc, error);
    if (status == STATUS_OK)
        status = read_rope(config, options, desc, error);
    if (options->vocab_only)
        status = STATUS_OK; /* another engine may know arithmetic that ours doesn't */
    if (status == STATUS_OK)
        status = read_eos(first_of(json_get(whole, "eos_token_id"), json_get(config, "eos_token_id")), desc, error);
    desc->bos_id = id_of(first_of(json_get(whole, "bos_token_id"), json_get(config, "bos_token_id")));
    if (status != STATUS_OK || options->vocab_only)
        return status;
    if (desc->encoder)
        return desc_check(desc, error);
    desc->rms_epsilon =
        (float)json_number(json_get(config, "rms_norm_eps"), desc->family->epsilon != 0 ? desc->family->epsilon : 1e-6);
    const struct json *tied = first_of(json_get(whole, "tie_word_embeddings"), json_get(config, "tie_word_embeddings"));
    desc->tied = json_bool(tied, desc->family->traits & FAMILY_TIED);
    return read_decoder(config, desc, error);
}

enum status config_read_generation(const struct json *generation, struct model_desc *desc, struct error *error)
{
    return read_eos(json_get(generation, "eos_token_id"), desc, error);
}
