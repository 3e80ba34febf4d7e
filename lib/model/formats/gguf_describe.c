/* gguf_describe: see gguf_describe.h. */
#include "model/formats/gguf_describe.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "model/ends.h"
#include "model/formats/advice.h"
#include "model/owner.h"
#include "model/shape.h"

static const char GGML[] = "tokenizer.ggml";

const struct family *gguf_family(const struct model_desc *desc)
{
    return desc->family->gguf != NULL ? desc->family : family_of_gguf("llama");
}

/* ---- the arithmetic ---- */

/* Llama 3's scaling has no keys: it is the tensor rope_freqs.weight. */
static void describe_rope(const struct model_desc *desc, const char *arch, struct gguf_list *values)
{
    const struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL], *local = &desc->rope[MODEL_ROPE_LOCAL];
    const bool is_yarn = rope->scaling == MODEL_ROPE_YARN;
    gguf_put_u32(values, arch, "rope.dimension_count", desc->rope_dim);
    gguf_put_f32(values, arch, "rope.freq_base", rope->base);
    if (local->base != 0 && local->scaling != MODEL_ROPE_STILL) {
        gguf_put_f32(values, arch, "rope.freq_base_swa", local->base);
    }
    if (is_yarn || rope->scaling == MODEL_ROPE_LINEAR) {
        gguf_put_string(values, arch, "rope.scaling.type", bytes_of_text(is_yarn ? "yarn" : "linear"));
        gguf_put_f32(values, arch, "rope.scaling.factor", rope->factor);
    }
    if (family_has(desc->family, FAMILY_THREE_AXES)) { /* the pairs take turns; a fourth axis has none */
        gguf_put_array(values, arch, "rope.dimension_sections", GGUF_I32, 4);
        for (size_t axis = 0; axis < 4; axis++) {
            buf_append_u32le(&values->bytes, axis < 3 ? (uint32_t)(desc->rope_dim / 2 + 2 - axis) / 3 : 0);
        }
    }
    if (is_yarn || rope->scaling == MODEL_ROPE_LONG) {
        gguf_put_u32(values, arch, "rope.scaling.original_context_length", rope->original_context);
    }
    if (rope->scaling == MODEL_ROPE_LONG) {
        gguf_put_string(values, arch, "rope.scaling.type", BYTES_LITERAL("longrope"));
        gguf_put_f32(values, arch, "rope.scaling.attn_factor", rope->attention_factor);
    }
    if (is_yarn && family_has(desc->family, FAMILY_QUERY_GROWTH)) {
        gguf_put_f32(values, arch, "rope.scaling.yarn_log_multiplier", rope->magnitude_scale_all);
    }
    if (is_yarn) {
        gguf_put_f32(values, arch, "rope.scaling.yarn_beta_fast", rope->beta_fast);
        gguf_put_f32(values, arch, "rope.scaling.yarn_beta_slow", rope->beta_slow);
    }
}

static void describe_windows(const struct model_desc *desc, const char *arch, struct gguf_list *values)
{
    const struct family *family = gguf_family(desc);
    bool needs_pattern = (family->traits & FAMILY_SWITCHED) != 0;
    size_t window = 0;
    for (size_t i = 0; i < desc->layers; i++) {
        const bool usually_has_one = family->window_period == 0 || (i + 1) % family->window_period != 0;
        needs_pattern |= usually_has_one != (desc->layer[i].window > 0);
        window = MAX_OF(window, desc->layer[i].window);
    }
    if (window == 0) {
        return;
    }
    gguf_put_u32(values, arch, "attention.sliding_window", window);
    if (needs_pattern) {
        gguf_put_array(values, arch, "attention.sliding_window_pattern", GGUF_BOOL, desc->layers);
        for (size_t i = 0; i < desc->layers; i++) {
            buf_append_u8(&values->bytes, desc->layer[i].window > 0);
        }
    }
}

static void describe_arithmetic(const struct model_desc *desc, const char *arch, struct gguf_list *values)
{
    gguf_put_u32(values, arch, "block_count", desc->layers);
    gguf_put_u32(values, arch, "context_length", desc->context_tokens);
    gguf_put_u32(values, arch, "embedding_length", desc->hidden);
    gguf_put_u32(values, arch, "feed_forward_length", desc->ffn);
    gguf_put_u32(values, arch, "vocab_size", desc->vocab_size);
    gguf_put_u32(values, arch, "attention.head_count", desc->q_heads);
    gguf_put_u32(values, arch, "attention.head_count_kv", desc->kv_heads);
    gguf_put_u32(values, arch, "attention.key_length", desc->head_dim);
    gguf_put_u32(values, arch, "attention.value_length", desc->head_dim);
    gguf_put_f32(values, arch, "attention.layer_norm_rms_epsilon", desc->rms_epsilon);
    if (desc->query_scale != 0 &&
        (desc->query_scale != 1.0F / sqrtf((float)desc->head_dim) || family_has(desc->family, FAMILY_UNSCALED))) {
        gguf_put_f32(values, arch, "attention.scale", desc->query_scale);
    }
    if (desc->logit_cap != 0) {
        gguf_put_f32(values, arch, "final_logit_softcapping", desc->logit_cap);
    }
    shape_to_gguf(desc, arch, values);
    describe_rope(desc, arch, values);
    describe_windows(desc, arch, values);
}

/* ---- the tokenizer ---- */

static void describe_tokens(const struct vocab *vocab, struct gguf_list *values)
{
    static const uint32_t types[] = {[VOCAB_NORMAL] = 1,       [VOCAB_UNKNOWN] = 2, [VOCAB_CONTROL] = 3,
                                     [VOCAB_USER_DEFINED] = 4, [VOCAB_UNUSED] = 5,  [VOCAB_BYTE] = 6};
    gguf_put_array(values, GGML, "tokens", GGUF_STRING, vocab->count);
    for (size_t id = 0; id < vocab->count; id++) {
        char filler[32]; /* pieces must differ */
        (void)snprintf(filler, sizeof(filler), "[PAD%zu]", id);
        const struct bytes piece = vocab->tokens[id].piece;
        gguf_append_string(&values->bytes, piece.length > 0 ? piece : bytes_of_text(filler));
    }
    gguf_put_array(values, GGML, "token_type", GGUF_I32, vocab->count);
    for (size_t id = 0; id < vocab->count; id++) {
        buf_append_u32le(&values->bytes, types[vocab->tokens[id].kind]);
    }
}

static void describe_merges(const struct model_desc *desc, struct gguf_list *values)
{
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    struct buf pair;
    buf_init(&pair, GGUF_WRITE_HEAD_MAX);
    gguf_put_array(values, GGML, "merges", GGUF_STRING, tokenizer->merges_count);
    for (size_t i = 0; i < tokenizer->merges_count; i++) {
        buf_clear(&pair);
        buf_append_bytes(&pair, desc->vocab->tokens[tokenizer->merges[i].left].piece);
        buf_append_u8(&pair, ' ');
        buf_append_bytes(&pair, desc->vocab->tokens[tokenizer->merges[i].right].piece);
        gguf_append_string(&values->bytes, buf_bytes(&pair));
    }
    buf_free(&pair);
}

/* GGUF ranks SentencePiece's merges by the score of what they make. Where a folder lists merges instead, an earlier merge
 * gives a higher score. */
static void describe_scores(const struct model_desc *desc, struct gguf_list *values)
{
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    float *scores = mem_new_array(float, desc->vocab->count);
    for (size_t id = 0; id < desc->vocab->count; id++) {
        scores[id] = tokenizer->merges_count > 0 ? -(float)tokenizer->merges_count : desc->vocab->tokens[id].score;
    }
    for (size_t rank = tokenizer->merges_count; rank-- > 0;) {
        scores[tokenizer->merges[rank].merged] = -(float)rank;
    }
    gguf_put_array(values, GGML, "scores", GGUF_F32, desc->vocab->count);
    for (size_t id = 0; id < desc->vocab->count; id++) {
        gguf_append_f32(&values->bytes, scores[id]);
    }
    mem_free(scores);
}

/* Readers know many ends of a turn by their names, which leaves the three keys for the others. */
static void describe_special_ids(const struct model_desc *desc, struct gguf_list *values)
{
    static const char *const ends[] = {"eos_token_id", "eot_token_id", "eom_token_id"};
    for (size_t i = 0, used = 0; i < desc->eos_count && used < COUNT_OF(ends); i++) {
        if (i == 0 || !ends_is_named(desc->vocab->tokens[desc->eos_ids[i]].piece)) {
            gguf_put_u32(values, GGML, ends[used++], desc->eos_ids[i]);
        }
    }
    if (desc->bos_id >= 0) {
        gguf_put_u32(values, GGML, "bos_token_id", (uint64_t)desc->bos_id);
    }
    if (desc->tokenizer.unk_id >= 0) {
        gguf_put_u32(values, GGML, "unknown_token_id", (uint64_t)desc->tokenizer.unk_id);
    }
    gguf_put_bool(values, GGML, "add_bos_token", desc->add_bos);
}

/* Only those that a template uses. The unknown token's key also changes how texts are split, so it is not written for this. */
static void describe_named_tokens(const struct model_desc *desc, struct gguf_list *values)
{
    for (const struct model_named_token *token = desc->named_tokens; token->name[0] != '\0'; token++) {
        size_t row = 0, id = 0;
        while (row < GGUF_NAMED_TOKENS && strcmp(gguf_named_tokens[row].name, token->name) != 0) {
            row++;
        }
        while (id < desc->vocab->count && !bytes_is(desc->vocab->tokens[id].piece, token->text)) {
            id++;
        }
        const bool is_used = bytes_contains(bytes_of(desc->chat_template, desc->chat_template_length), token->name) ||
                             bytes_contains(bytes_of(desc->tool_template, desc->tool_template_length), token->name);
        if (is_used && row < GGUF_NAMED_TOKENS && id < desc->vocab->count && strcmp(token->name, "unk_token") != 0) {
            gguf_put_u32(values, GGML, gguf_named_tokens[row].key + strlen(GGML) + 1, id);
        }
    }
}

static void describe_tokenizer(const struct model_desc *desc, const char *pretokenizer, struct gguf_list *values)
{
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    const bool is_bytes = tokenizer->model == VOCAB_MODEL_BPE_BYTES;
    gguf_put_string(values, GGML, "model", bytes_of_text(is_bytes ? "gpt2" : "llama"));
    gguf_put_string(values, GGML, "pre", bytes_of_text(is_bytes ? pretokenizer : "default"));
    gguf_put_bool(values, GGML, "add_space_prefix",
                  tokenizer->sentencepiece != NULL ? tokenizer->sentencepiece->prepend
                                                   : tokenizer->prepend_space || tokenizer->add_prefix_space);
    describe_tokens(desc->vocab, values);
    (is_bytes ? describe_merges : describe_scores)(desc, values);
    describe_special_ids(desc, values);
    describe_named_tokens(desc, values);
    if (desc->chat_template != NULL) {
        gguf_put_string(values, "tokenizer", "chat_template",
                        bytes_of(desc->chat_template, desc->chat_template_length));
    }
    if (desc->tool_template != NULL) {
        gguf_put_string(values, "tokenizer", "chat_template.tool_use",
                        bytes_of(desc->tool_template, desc->tool_template_length));
    }
}

void gguf_describe(const struct model_desc *desc, const char *pretokenizer, struct gguf_list *values)
{
    const char *arch = gguf_family(desc)->gguf;
    gguf_put_string(values, "general", "architecture", bytes_of_text(arch));
    gguf_put_string(values, "general", "name", bytes_of_text(desc->id));
    advice_to_gguf(&desc->sampling, values);
    describe_arithmetic(desc, arch, values);
    if (desc->vocab != NULL && desc->tokenizer.model != VOCAB_MODEL_NONE) {
        describe_tokenizer(desc, pretokenizer, values);
    }
}

/* ---- another GGUF's ---- */

struct entry {
    struct bytes key;
    const struct gguf_value *value;
};

/* The reader keeps a file's values in one array. */
static int by_position(const void *a, const void *b)
{
    const struct gguf_value *first = ((const struct entry *)a)->value, *second = ((const struct entry *)b)->value;
    return (first > second) - (first < second);
}

static bool is_about_weights(struct bytes key)
{
    static const char *const prefixes[] = {"general.file_type", "general.quantization_version", "general.alignment",
                                           "split.", "quantize."};
    bool is_listed = false;
    for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
        is_listed |= bytes_starts_with(key, bytes_of_text(prefixes[i]));
    }
    return is_listed;
}

enum status gguf_copy_values(const char *path, struct gguf_list *values, struct error *error)
{
    struct file_map file;
    enum status status = file_map(path, &file, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct arena arena;
    struct gguf gguf;
    arena_init(&arena, MODEL_ARENA_MAX);
    status = gguf_read(bytes_of(file.data, file.length), &arena, &gguf, error);
    struct entry *entries = mem_new_array(struct entry, GGUF_VALUES_MAX);
    size_t count = 0;
    struct bytes key;
    void *value = NULL;
    for (size_t at = 0; status == STATUS_OK && map_next(&gguf.by_key, &at, &key, &value);) {
        if (!is_about_weights(key)) {
            entries[count++] = (struct entry){key, value};
        }
    }
    qsort(entries, count, sizeof(*entries), by_position);
    for (size_t i = 0; i < count; i++) {
        gguf_put_copy(values, entries[i].key, entries[i].value);
    }
    mem_free(entries);
    gguf_free(&gguf);
    arena_free(&arena);
    file_unmap(&file);
    return status;
}
