/* gguf_keys: see gguf_keys.h. */
#include "model/formats/gguf_keys.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "model/family.h"
#include "model/shape.h"

/* Read by gguf_load.c, or without effect on the text. A point at the end: all that begin so. */
static const char *const known[] = {
    "attention.causal",
    "attention.head_count",
    "attention.head_count_kv",
    "attention.key_length",
    "attention.layer_norm_epsilon",
    "attention.layer_norm_rms_epsilon",
    "attention.scale",
    "attention.sliding_window",
    "attention.sliding_window_pattern",
    "attention.value_length",
    "block_count",
    "context_length",
    "embedding_length",
    "feed_forward_length",
    "final_logit_softcapping",
    "mm.",
    "n_deepstack_layers",
    "normalize_embeddings",
    "pooling_type",
    "rope.dimension_count",
    "rope.dimension_sections",
    "rope.freq_base",
    "rope.freq_base_swa",
    "rope.local.freq_base",
    "rope.scale_linear",
    "rope.scaling.attn_factor",
    "rope.scaling.factor",
    "rope.scaling.finetuned",
    "rope.scaling.original_context_length",
    "rope.scaling.type",
    "rope.scaling.yarn_beta_fast",
    "rope.scaling.yarn_beta_slow",
    "rope.scaling.yarn_truncate",
    "vision.",
    "vocab_size",
};

/* The same in families with a trait, besides those of model/shape. */
static const struct {
    unsigned trait;
    const char *name;
} known_with[] = {
    {FAMILY_QUERY_GROWTH, "rope.scaling.yarn_log_multiplier"},
    {FAMILY_LATENT, "rope.scaling.yarn_log_multiplier"},
    {FAMILY_EXPERTS, "leading_dense_block_count"}, /* the tensors show it */
    {FAMILY_RECURRENT, "attention.recurrent_layers"},
    {FAMILY_RECURRENT, "full_attention_interval"},
    {FAMILY_VARIED_LAYERS, "attention.key_length_swa"},
    {FAMILY_VARIED_LAYERS, "attention.shared_kv_layers"},
    {FAMILY_VARIED_LAYERS, "attention.value_length_swa"},
    {FAMILY_VARIED_LAYERS, "rope.dimension_count_swa"},
};

static bool begins(struct bytes text, const char *with)
{
    const size_t length = strlen(with);
    return text.length >= length && memcmp(text.data, with, length) == 0;
}

static bool ends(struct bytes text, const char *with)
{
    const size_t length = strlen(with);
    return text.length >= length && memcmp(text.data + text.length - length, with, length) == 0;
}

static bool is_known(const struct family *family, struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(known); i++) {
        if (known[i][strlen(known[i]) - 1] == '.' ? begins(name, known[i]) : bytes_equal(name, bytes_of_text(known[i])))
            return true;
    }
    for (size_t i = 0; i < COUNT_OF(known_with); i++) {
        if (family_has(family, known_with[i].trait) && bytes_equal(name, bytes_of_text(known_with[i].name)))
            return true;
    }
    return shape_reads(family, name);
}

/* Texts compute nothing, 0 and false switch off, and a scale of 1 changes nothing. */
static bool is_unused(struct bytes name, const struct gguf_value *value)
{
    uint64_t whole;
    double number;
    if (value->type == GGUF_STRING || gguf_is_array(value, GGUF_STRING))
        return true;
    if (value->type == GGUF_BOOL)
        return !gguf_bool(value, true);
    if (gguf_unsigned(value, &whole))
        number = (double)whole;
    else if (!gguf_real(value, &number))
        return false;
    return number == 0 || (number == 1 && (ends(name, "scale") || ends(name, "factor")));
}

enum status gguf_keys_check(const struct gguf *gguf, const struct model_desc *desc, struct error *error)
{
    const char *architecture = desc->architecture;
    const size_t prefix = strlen(architecture) + 1;
    struct bytes key;
    void *value;
    for (size_t at = 0; map_next(&gguf->by_key, &at, &key, &value);) {
        if (key.length <= prefix || !begins(key, architecture) || key.data[prefix - 1] != '.')
            continue;
        const struct bytes name = bytes_of(key.data + prefix, key.length - prefix);
        if (!is_known(desc->family, name) && !is_unused(name, value))
            return error_set(error, STATUS_UNSUPPORTED, "metadata %.*s needs a feature that shoal doesn't support yet",
                             (int)MIN_OF(key.length, (size_t)128), (const char *)key.data);
    }
    return STATUS_OK;
}
