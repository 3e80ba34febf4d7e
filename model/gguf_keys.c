/* gguf_keys: see gguf_keys.h. */
#include "model/gguf_keys.h"

#include <math.h>
#include <string.h>

#include "base/check.h"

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
    "normalize_embeddings",
    "pooling_type",
    "rope.dimension_count",
    "rope.freq_base",
    "rope.freq_base_swa",
    "rope.local.freq_base",
    "rope.scale_linear",
    "rope.scaling.factor",
    "rope.scaling.finetuned",
    "rope.scaling.original_context_length",
    "rope.scaling.type",
    "rope.scaling.yarn_beta_fast",
    "rope.scaling.yarn_beta_slow",
    "vision.",
    "vocab_size",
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

static bool is_known(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(known); i++) {
        if (known[i][strlen(known[i]) - 1] == '.' ? begins(name, known[i]) : bytes_equal(name, bytes_of_text(known[i])))
            return true;
    }
    return false;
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

enum status gguf_keys_check(const struct gguf *gguf, const char *architecture, struct error *error)
{
    const size_t prefix = strlen(architecture) + 1;
    struct bytes key;
    void *value;
    for (size_t at = 0; map_next(&gguf->by_key, &at, &key, &value);) {
        if (key.length <= prefix || !begins(key, architecture) || key.data[prefix - 1] != '.')
            continue;
        const struct bytes name = bytes_of(key.data + prefix, key.length - prefix);
        if (!is_known(name) && !is_unused(name, value))
            return error_set(error, STATUS_UNSUPPORTED, "metadata %.*s needs a feature that shoal doesn't support yet",
                             (int)MIN_OF(key.length, (size_t)128), (const char *)key.data);
    }
    return STATUS_OK;
}
