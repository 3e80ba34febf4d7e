/* gguf_load: what a GGUF file's keys say about a model, as a description.
 *
 * Keys that change the arithmetic in a way shoal doesn't know are refused by name; keys without effect on it (names,
 * licences, file types) are passed over. */
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "model/family.h"
#include "model/formats/advice.h"
#include "model/formats/gguf_keys.h"
#include "model/gguf.h"
#include "model/gguf_types.h"
#include "model/owner.h"
#include "model/shape.h"

/* The value under <architecture>.<name>. */
static const struct gguf_value *get(const struct gguf *gguf, const struct model_desc *desc, const char *name)
{
    char key[128];
    snprintf(key, sizeof key, "%s.%s", desc->architecture, name);
    return gguf_get(gguf, key);
}

/* A number under <architecture>.<name>, whole or not; false: there is none. */
static bool get_number(const struct gguf *gguf, const struct model_desc *desc, const char *name, double *out)
{
    uint64_t whole;
    if (!gguf_unsigned(get(gguf, desc, name), &whole))
        return gguf_real(get(gguf, desc, name), out);
    *out = (double)whole;
    return true;
}

struct size_key {
    const char *name;
    size_t offset;
    bool required;
};

static const struct size_key size_keys[] = {
    {"block_count", offsetof(struct model_desc, layers), true},
    {"embedding_length", offsetof(struct model_desc, hidden), true},
    {"feed_forward_length", offsetof(struct model_desc, ffn), true},
    {"attention.head_count", offsetof(struct model_desc, q_heads), true},
    {"attention.head_count_kv", offsetof(struct model_desc, kv_heads), false},
    {"attention.key_length", offsetof(struct model_desc, head_dim), false},
    {"rope.dimension_count", offsetof(struct model_desc, rope_dim), false},
    {"context_length", offsetof(struct model_desc, context_tokens), true},
    {"vocab_size", offsetof(struct model_desc, vocab_size), false},
    {"rope.scaling.original_context_length", offsetof(struct model_desc, rope[MODEL_ROPE_GLOBAL].original_context),
     false},
};

static enum status load_sizes(const struct gguf *gguf, bool required, struct model_desc *desc, struct error *error)
{
    for (size_t i = 0; i < COUNT_OF(size_keys); i++) {
        const struct gguf_value *value = get(gguf, desc, size_keys[i].name);
        const size_t offset = size_keys[i].offset;
        const bool is_ffn = required && offset == offsetof(struct model_desc, ffn);
        const bool may_vary = is_ffn || (required && offset == offsetof(struct model_desc, kv_heads));
        struct gguf_value first;
        uint64_t number;
        if (value == NULL &&
            (!(size_keys[i].required && required) || (is_ffn && family_has(desc->family, FAMILY_EXPERTS))))
            continue;
        if (may_vary && family_has(desc->family, FAMILY_VARIED_LAYERS) && gguf_element(value, 0, &first))
            value = &first; /* load_varied_layers reads the others */
        if (!required && !gguf_unsigned(value, &number))
            continue; /* other families have an array here, with a size for each layer */
        if (!gguf_unsigned(value, &number))
            return error_set(error, value == NULL ? STATUS_INVALID : STATUS_UNSUPPORTED, "metadata %s.%s %s",
                             desc->architecture, size_keys[i].name,
                             value == NULL ? "is missing" : "is not a single non-negative number");
        memcpy((char *)desc + offset, &(size_t){number}, sizeof(size_t));
    }
    if (desc->kv_heads == 0)
        desc->kv_heads = desc->q_heads;
    if (desc->head_dim == 0 && desc->q_heads > 0)
        desc->head_dim = desc->hidden / desc->q_heads;
    if (desc->rope_dim == 0)
        desc->rope_dim = desc->head_dim;
    return STATUS_OK;
}

/* Settings that shoal doesn't run. */
static enum status refuse_extras(const struct gguf *gguf, const struct model_desc *desc, struct error *error)
{
    enum status status = gguf_keys_check(gguf, desc, error);
    if (status != STATUS_OK)
        return status;
    uint64_t value_length = desc->head_dim;
    const struct gguf_value *value = get(gguf, desc, "attention.value_length");
    if (value != NULL && !family_has(desc->family, FAMILY_LATENT) &&
        (!gguf_unsigned(value, &value_length) || value_length != desc->head_dim))
        return error_set(error, STATUS_UNSUPPORTED,
                         "keys of %zu and values of %llu per head: shoal only supports equal sizes", desc->head_dim,
                         (unsigned long long)value_length);
    return STATUS_OK;
}

/* Embedding models say what becomes of their tokens. */
static enum status load_pooling(const struct gguf *gguf, bool runs, struct model_desc *desc, struct error *error)
{
    static const enum model_pooling types[] = {MODEL_POOLING_NONE, MODEL_POOLING_MEAN, MODEL_POOLING_FIRST,
                                               MODEL_POOLING_LAST};
    uint64_t type = 0;
    (void)gguf_unsigned(get(gguf, desc, "pooling_type"), &type);
    desc->pooling = type < COUNT_OF(types) ? types[type] : MODEL_POOLING_NONE;
    if (desc->encoder && type == 0)
        desc->pooling = MODEL_POOLING_MEAN; /* it has no other use */
    const bool causal = gguf_bool(get(gguf, desc, "attention.causal"), !desc->encoder);
    if (runs && (causal == desc->encoder || type >= COUNT_OF(types)))
        return error_set(error, STATUS_UNSUPPORTED,
                         "an embedding or ranking model of a kind that shoal doesn't support");
    return STATUS_OK;
}

/* A factor without a type is linear; rope.scale_linear is its older name. */
static enum status load_scaling(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    const struct bytes type = gguf_string(get(gguf, desc, "rope.scaling.type"));
    const bool has_factor = get_number(gguf, desc, "rope.scaling.factor", &rope->factor) ||
                            get_number(gguf, desc, "rope.scale_linear", &rope->factor);
    if (bytes_equal(type, BYTES_LITERAL("yarn")))
        rope->scaling = MODEL_ROPE_YARN;
    else if (bytes_equal(type, BYTES_LITERAL("linear")) || (type.length == 0 && has_factor))
        rope->scaling = MODEL_ROPE_LINEAR;
    else if (type.length > 0 && !bytes_equal(type, BYTES_LITERAL("none")) &&
             !bytes_equal(type, BYTES_LITERAL("longrope")))
        return error_set(error, STATUS_UNSUPPORTED, "rope scaling %.*s isn't supported", (int)MIN_OF(type.length, 64ul),
                         (const char *)type.data);
    if (rope->scaling != MODEL_ROPE_NONE && !has_factor)
        return error_set(error, STATUS_INVALID, "metadata %s.rope.scaling.factor is missing", desc->architecture);
    if (rope->original_context == 0)
        rope->original_context = desc->context_tokens;
    rope->beta_fast = 32;
    rope->beta_slow = 1;
    (void)get_number(gguf, desc, "rope.scaling.yarn_beta_fast", &rope->beta_fast);
    (void)get_number(gguf, desc, "rope.scaling.yarn_beta_slow", &rope->beta_slow);
    return STATUS_OK;
}

/* How much longer heads get, and LongRoPE, which a file shows by its tensors. */
static enum status load_magnitude(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    double factor = 1, multiplier;
    (void)get_number(gguf, desc, "rope.scaling.attn_factor", &factor);
    if (tensors_find(&gguf->tensors, "rope_factors_long.weight") != NULL ||
        bytes_equal(gguf_string(get(gguf, desc, "rope.scaling.type")), BYTES_LITERAL("longrope"))) {
        rope->scaling = MODEL_ROPE_LONG;
        rope->attention_factor = factor;
    } else if (factor != 1 && factor != 0) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "metadata %s.rope.scaling.attn_factor is only supported with longrope", desc->architecture);
    }
    if (rope->scaling != MODEL_ROPE_YARN)
        return STATUS_OK;
    /* Early files of gpt-oss don't say it. */
    rope->unrounded =
        !gguf_bool(get(gguf, desc, "rope.scaling.yarn_truncate"), !family_has(desc->family, FAMILY_CLAMPED_EXPERTS));
    if (get_number(gguf, desc, "rope.scaling.yarn_log_multiplier", &multiplier) && multiplier != 0) {
        const bool is_tenth =
            family_has(desc->family, FAMILY_LATENT); /* of mscale_all_dim, which mscale equals there */
        rope->magnitude_scale_all = is_tenth ? 10 * multiplier : multiplier;
        rope->magnitude_scale = is_tenth ? rope->magnitude_scale_all : 1;
    }
    return STATUS_OK;
}

static enum status load_rope(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    desc->rope_layout = desc->family->gguf_rows;
    rope->base = family_rope_base(desc->family);
    if (get(gguf, desc, "rope.freq_base") != NULL && !get_number(gguf, desc, "rope.freq_base", &rope->base))
        return error_set(error, STATUS_INVALID, "metadata %s.rope.freq_base is not a number", desc->architecture);
    const enum status status = load_scaling(gguf, desc, error);
    return status == STATUS_OK ? load_magnitude(gguf, desc, error) : status;
}

/* A list says it for each layer; a number is the period whose last layer has none. The Qwen families' configurations
 * have a size that is switched off; in a GGUF of theirs it means nothing without such a list. */
static void load_window_pattern(const struct gguf *gguf, struct model_desc *desc, size_t window)
{
    const struct gguf_value *value = get(gguf, desc, "attention.sliding_window_pattern");
    uint64_t period = desc->family->window_period;
    if (gguf_is_array(value, GGUF_BOOL) && value->count == desc->layers) {
        for (size_t l = 0; l < desc->layers; l++)
            desc_set_window(desc, l, value->raw.data[l] != 0 ? window : 0);
    } else if (gguf_unsigned(value, &period) || !(desc->family->traits & FAMILY_SWITCHED)) {
        desc_set_windows(desc, window, 0, period);
    }
}

/* Without a size there are no windows, and no rotation of their own. */
static enum status load_windows(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    const struct gguf_value *value = get(gguf, desc, "attention.sliding_window");
    uint64_t window = 0;
    if (value != NULL && !gguf_unsigned(value, &window))
        return error_set(error, STATUS_INVALID, "metadata %s.attention.sliding_window is not a valid size",
                         desc->architecture);
    if (window == 0)
        return STATUS_OK;
    double base = desc->family->local_rope_base;
    if (!get_number(gguf, desc, "rope.freq_base_swa", &base))
        (void)get_number(gguf, desc, "rope.local.freq_base", &base);
    desc->rope[MODEL_ROPE_LOCAL].base = base;
    load_window_pattern(gguf, desc, window);
    return desc_check_ropes(desc, error);
}

/* The list also has the prediction heads. */
static enum status load_recurrent_layers(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    const struct gguf_value *list = get(gguf, desc, "attention.recurrent_layers");
    uint64_t period = 4;
    (void)gguf_unsigned(get(gguf, desc, "full_attention_interval"), &period);
    desc_set_recurrent(desc, period);
    if (list != NULL && (!gguf_is_array(list, GGUF_BOOL) || list->count != desc->layers + desc->predictors))
        return error_set(error, STATUS_INVALID, "metadata %s.attention.recurrent_layers is not a list of %zu flags",
                         desc->architecture, desc->layers + desc->predictors);
    for (size_t l = 0; list != NULL && l < desc->layers; l++)
        desc->layer[l].mixer = list->raw.data[l] != 0 ? MODEL_RECURRENT : MODEL_ATTENTION;
    return STATUS_OK;
}

/* One size for all layers, or a list with one for each. *out stays where there is neither. */
static enum status load_layer_size(const struct gguf *gguf, const struct model_desc *desc, const char *name,
                                   size_t layer, size_t *out, struct error *error)
{
    const struct gguf_value *value = get(gguf, desc, name);
    struct gguf_value element;
    uint64_t number = *out;
    if (gguf_element(value, layer, &element) && value->count == desc->layers)
        value = &element;
    if (value != NULL && !gguf_unsigned(value, &number))
        return error_set(error, STATUS_INVALID, "metadata %s.%s is neither a size nor a list of %zu sizes",
                         desc->architecture, name, desc->layers);
    *out = number;
    return STATUS_OK;
}

/* Keys that end in _swa are for layers with a window. Values are keys where a layer without one has no matrix for them. */
static enum status load_varied_layers(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    size_t shared = 0;
    enum status status = load_layer_size(gguf, desc, "attention.shared_kv_layers", 0, &shared, error);
    if (status == STATUS_OK)
        status = load_layer_size(gguf, desc, "rope.dimension_count_swa", 0, &desc->rope[MODEL_ROPE_LOCAL].dim, error);
    for (size_t l = 0; l < desc->layers && status == STATUS_OK; l++) {
        struct model_layer *layer = &desc->layer[l];
        char key[64], value[64];
        status = load_layer_size(gguf, desc, "feed_forward_length", l, &layer->own.ffn, error);
        if (status == STATUS_OK)
            status = load_layer_size(gguf, desc, "attention.head_count_kv", l, &layer->own.kv_heads, error);
        if (status == STATUS_OK && layer->window != 0)
            status = load_layer_size(gguf, desc, "attention.key_length_swa", l, &layer->own.head_dim, error);
        snprintf(key, sizeof key, "blk.%zu.attn_k.weight", l);
        snprintf(value, sizeof value, "blk.%zu.attn_v.weight", l);
        desc_draft(desc)->keys_are_values |= layer->window == 0 && tensors_find(&gguf->tensors, key) != NULL &&
                                             tensors_find(&gguf->tensors, value) == NULL;
    }
    if (status == STATUS_OK && desc->rope[MODEL_ROPE_LOCAL].dim > MODEL_HEAD_DIM_MAX)
        return error_set(error, STATUS_LIMIT, "metadata %s.rope.dimension_count_swa exceeds %d", desc->architecture,
                         MODEL_HEAD_DIM_MAX);
    return status == STATUS_OK ? shape_check_layers(desc, shared, error) : status;
}

static enum status load_layers(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    const struct family *family = desc->family;
    enum status status = load_windows(gguf, desc, error);
    for (size_t l = 0; l < desc->layers && family->still_period > 0; l++) {
        if ((l + 1) % family->still_period == 0)
            desc_set_still(desc, l);
    }
    if (status == STATUS_OK && family_has(family, FAMILY_RECURRENT))
        status = load_recurrent_layers(gguf, desc, error);
    if (status != STATUS_OK)
        return status;
    return family_has(family, FAMILY_VARIED_LAYERS) ? load_varied_layers(gguf, desc, error)
                                                    : shape_check_layers(desc, 0, error);
}

/* What a layer does besides its tensors. */
static enum status load_arithmetic(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    const struct family *family = desc->family;
    double real;
    desc->act = family->act;
    desc->embedding_scale = family->traits & FAMILY_EMBEDDING_SCALED ? sqrtf((float)desc->hidden) : 0;
    if (get_number(gguf, desc, "final_logit_softcapping", &real))
        desc->logit_cap = (float)real;
    if (family->finish_gguf != NULL)
        family->finish_gguf(desc, gguf->tensors_passed > 0);
    const enum status status = shape_of_gguf(gguf, desc, error);
    if (get_number(gguf, desc, "attention.scale", &real))
        desc->query_scale = (float)real;
    return status == STATUS_OK ? shape_check(desc, error) : status;
}

/* A divisor for each frequency. Converters write 1e30 for one that doesn't turn. */
static enum status load_factors(struct gguf *gguf, const char *name, bool required, struct model_desc *desc,
                                const float **out, struct error *error)
{
    struct tensors_entry *entry = tensors_find(&gguf->tensors, name);
    const size_t count = model_rope_dim(desc, MODEL_ROPE_GLOBAL) / 2;
    if (entry == NULL)
        return required ? tensors_missing(name, error) : STATUS_OK;
    if (entry->tensor.type != MODEL_F32 || entry->dims != 1 || entry->tensor.columns != count)
        return error_set(error, STATUS_INVALID, "tensor %s isn't %zu numbers in F32", name, count);
    float *factors = arena_dup(desc_arena(desc), entry->tensor.data, entry->bytes);
    if (factors == NULL)
        return desc_no_memory(error);
    for (size_t i = 0; i < count; i++) {
        if (factors[i] == 1e30F)
            factors[i] = INFINITY;
        else if (!(factors[i] >= 1e-3F && factors[i] <= 1e9F))
            return error_set(error, STATUS_INVALID, "tensor %s has %g at %zu", name, (double)factors[i], i);
    }
    *out = factors;
    entry->used = true;
    return STATUS_OK;
}

/* rope_freqs.weight is how a converter writes llama3's scaling, and a proportional rotation. */
static enum status load_rope_freqs(struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    if (desc->rope[MODEL_ROPE_GLOBAL].scaling != MODEL_ROPE_LONG)
        return load_factors(gguf, "rope_freqs.weight", family_has(desc->family, FAMILY_VARIED_LAYERS), desc,
                            &desc->rope_freq_factors, error);
    const enum status status =
        load_factors(gguf, "rope_factors_short.weight", true, desc, &desc->rope_freq_factors, error);
    return status == STATUS_OK
               ? load_factors(gguf, "rope_factors_long.weight", true, desc, &desc->rope_long_factors, error)
               : status;
}

static enum status load_epsilon(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    const char *name = desc->encoder ? "attention.layer_norm_epsilon" : "attention.layer_norm_rms_epsilon";
    double epsilon = 1e-6; /* which files with a tower leave out */
    if (!gguf_real(get(gguf, desc, name), &epsilon) && gguf->tensors_passed == 0)
        return error_set(error, STATUS_INVALID, "metadata %s.%s is missing", desc->architecture, name);
    desc->rms_epsilon = (float)epsilon;
    return STATUS_OK;
}

static enum status load_encoder(struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    desc->act = desc->family->traits & FAMILY_GATED_ENCODER ? MODEL_ACT_SILU : MODEL_ACT_GELU_ERF;
    enum status status = desc_check(desc, error);
    return status == STATUS_OK ? tensors_bind(&gguf->tensors, TENSORS_GGUF, desc, error) : status;
}

static enum status load_weights(struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    enum status status = load_epsilon(gguf, desc, error);
    if (status == STATUS_OK)
        status = refuse_extras(gguf, desc, error);
    if (status == STATUS_OK)
        status = load_rope(gguf, desc, error);
    if (status == STATUS_OK && desc->encoder)
        return load_encoder(gguf, desc, error);
    if (status == STATUS_OK)
        status = load_arithmetic(gguf, desc, error);
    if (status == STATUS_OK)
        status = desc_check(desc, error);
    if (status == STATUS_OK)
        status = load_layers(gguf, desc, error);
    if (status == STATUS_OK)
        status = load_rope_freqs(gguf, desc, error);
    return status == STATUS_OK ? tensors_bind(&gguf->tensors, TENSORS_GGUF, desc, error) : status;
}

/* Adds the tensors of the other parts of a split model, which lie beside the first: …-00002-of-00003.gguf. */
static enum status load_parts(struct gguf *gguf, uint64_t parts, struct model_desc *desc, struct error *error)
{
    char path[sizeof desc->path + 32], ending[32];
    const size_t length = strlen(desc->path);
    snprintf(ending, sizeof ending, "-00001-of-%05u.gguf", (unsigned)MIN_OF(parts, 99999u));
    if (length < strlen(ending) || strcmp(desc->path + length - strlen(ending), ending) != 0)
        return error_set(error, STATUS_INVALID,
                         "one of %llu parts of a split model: open the first one, under a name that ends in %s",
                         (unsigned long long)parts, ending);
    enum status status = STATUS_OK;
    for (unsigned part = 2; part <= parts && status == STATUS_OK; part++) {
        struct gguf other;
        struct bytes file;
        snprintf(path, sizeof path, "%.*s-%05u%s", (int)(length - strlen(ending)), desc->path, part, ending + 6);
        status = desc_map(desc, path, &file, error);
        if (status == STATUS_NOT_FOUND)
            return error_set(error, status, "%s is missing: the model is incomplete, fetch it again", path);
        if (status != STATUS_OK)
            return status;
        status = gguf_read(file, desc_arena(desc), &other, error);
        if (status == STATUS_OK)
            status = tensors_join(&gguf->tensors, &other.tensors, error);
        gguf->types_not_read |= other.types_not_read;
        gguf->tensors_passed += other.tensors_passed;
        if (status != STATUS_OK)
            error_prefix(error, "%s", path);
        gguf_free(&other);
    }
    return status;
}

/* All that keeps the model from running and can be known without reading on, so that nobody fetches another file to be
 * told the next reason. */
static enum status check_runs(const struct gguf *gguf, const struct model_desc *desc, struct error *error)
{
    char types[GGUF_TYPES_TEXT_MAX];
    const bool unread = gguf->types_not_read != 0;
    if (strcmp(desc->architecture, "clip") == 0)
        return error_set(error, STATUS_UNSUPPORTED,
                         "the file is only the model's vision or audio part: use its other GGUF");
    if (gguf->tensors.count == 0 && !unread)
        return error_set(error, STATUS_INVALID, "the file has no weights, only a vocabulary");
    if (unread)
        gguf_types_refusal(gguf->types_not_read, types);
    if (desc->family == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "architecture %s isn't supported; " FAMILY_LISTED "%s%s",
                         desc->architecture, unread ? "; " : "", unread ? types : "");
    if (unread)
        return error_set(error, STATUS_UNSUPPORTED, "%s: use a file of one of these types", types);
    return STATUS_OK;
}

static enum status load(struct gguf *gguf, const struct model_options *options, struct model_desc *desc,
                        struct error *error)
{
    uint64_t parts, experts;
    if (!options->vocab_only && gguf_unsigned(gguf_get(gguf, "split.count"), &parts) && parts > 1) {
        enum status status = load_parts(gguf, parts, desc, error);
        if (status != STATUS_OK)
            return status;
    }
    struct bytes architecture = gguf_string(gguf_get(gguf, "general.architecture"));
    if (architecture.length == 0 || architecture.length >= sizeof desc->architecture)
        return error_set(error, STATUS_INVALID, "metadata general.architecture is missing");
    memcpy(desc->architecture, architecture.data, architecture.length);
    desc->family = family_of_gguf(desc->architecture);
    if (desc->family != NULL && gguf_unsigned(get(gguf, desc, "expert_count"), &experts) && experts > 0)
        desc->family = family_with_experts(desc->family);
    desc->encoder = desc->family != NULL && desc->family->traits & FAMILY_ENCODER;
    enum status status = options->vocab_only ? STATUS_OK : check_runs(gguf, desc, error);
    if (status == STATUS_OK)
        status = load_sizes(gguf, !options->vocab_only, desc, error);
    if (status == STATUS_OK)
        status = load_pooling(gguf, !options->vocab_only, desc, error);
    struct tensors_entry *embedding = tensors_find(&gguf->tensors, "token_embd.weight");
    if (embedding != NULL)
        desc->vocab_size = embedding->tensor.rows;
    else if (!options->vocab_only && status == STATUS_OK)
        status = error_set(error, STATUS_INVALID,
                           "tensor token_embd.weight is missing: the model is incomplete, fetch "
                           "it again");
    if (status == STATUS_OK && !options->vocab_only)
        status = load_weights(gguf, desc, error);
    if (status == STATUS_OK)
        status = gguf_vocab_load(gguf, desc, error);
    return status == STATUS_OK ? desc_check_vocab(desc, error) : status;
}

enum status gguf_load(struct bytes file, const struct model_options *options, struct model_desc *desc,
                      struct error *error)
{
    struct gguf gguf;
    enum status status = gguf_read(file, desc_arena(desc), &gguf, error);
    if (status == STATUS_OK) {
        advice_of_gguf(&gguf, &desc->sampling);
        status = load(&gguf, options, desc, error);
    }
    gguf_free(&gguf);
    return status;
}
