/* gguf_words: see gguf_words.h. */
#include "model/formats/gguf_words.h"

#include <string.h>

#include "base/check.h"
#include "model/owner.h"

static const uint8_t SPACE_MARK[3] = {0xe2, 0x96, 0x81}; /* U+2581 */
enum { WORD_CHARACTERS_MAX = 100 /* BERT's; a longer word is unknown */ };

static struct vocab_rule *one_rule(struct model_desc *desc, struct vocab_rules *rules, struct vocab_rule rule)
{
    rules->list = arena_dup(desc_arena(desc), &rule, sizeof rule);
    rules->count = rules->list != NULL;
    return rules->list;
}

/* ---- rules -------------------------------------------------------------------------------------------------- */

enum status gguf_wordpiece_rules(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    bool lower = gguf_bool(gguf_get(gguf, "tokenizer.ggml.normalizer.lowercase"), true);
    bool accents = gguf_bool(gguf_get(gguf, "tokenizer.ggml.normalizer.strip_accents"), lower);
    tokenizer->model = VOCAB_MODEL_WORDPIECE;
    tokenizer->general = true;
    tokenizer->continuing = BYTES_LITERAL("##");
    tokenizer->word_characters_max = WORD_CHARACTERS_MAX;
    bool made =
        one_rule(
            desc, &tokenizer->normalizers,
            (struct vocab_rule){
                .kind = RULE_BERT_NORMALIZER, .clean = true, .chinese = true, .accents = accents, .lower = lower}) !=
            NULL &&
        one_rule(desc, &tokenizer->pre_tokenizers, (struct vocab_rule){.kind = RULE_BERT_PRETOKENIZER}) &&
        one_rule(desc, &tokenizer->decoders,
                 (struct vocab_rule){.kind = RULE_WORDPIECE, .content = tokenizer->continuing, .clean = true});
    return made ? STATUS_OK : desc_no_memory(error);
}

enum status gguf_unigram_rules(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    static const char map_key[] = "tokenizer.ggml.precompiled_charsmap";
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    const struct gguf_value *map = gguf_get(gguf, map_key);
    if (map != NULL && !gguf_is_array(map, GGUF_U8) && !gguf_is_array(map, GGUF_I8))
        return error_set(error, STATUS_INVALID, "metadata %s is not an array of bytes", map_key);
    if (gguf_bool(gguf_get(gguf, "tokenizer.ggml.treat_whitespace_as_suffix"), false))
        return error_set(error, STATUS_UNSUPPORTED, "tokenizer.ggml.treat_whitespace_as_suffix isn't supported");
    struct vocab_rule rule = {
        .content = map == NULL ? bytes_of(NULL, 0) : map->raw,
        .pattern = BYTES_LITERAL(" \xe2\x81\x87 "), /* what SentencePiece shows for an unknown token */
        .prepend = gguf_bool(gguf_get(gguf, "tokenizer.ggml.add_space_prefix"), false),
        .clean = gguf_bool(gguf_get(gguf, "tokenizer.ggml.remove_extra_whitespaces"), false),
        .split = gguf_bool(gguf_get(gguf, "tokenizer.ggml.escape_whitespaces"), true),
    };
    tokenizer->model = VOCAB_MODEL_UNIGRAM;
    tokenizer->general = true;
    tokenizer->fuse_unk = true;
    tokenizer->strip_leading_space = rule.prepend || rule.clean;
    tokenizer->sentencepiece = arena_dup(desc_arena(desc), &rule, sizeof rule);
    return tokenizer->sentencepiece == NULL ? desc_no_memory(error) : STATUS_OK;
}

/* ---- tokens ------------------------------------------------------------------------------------------------- */

static bool in_brackets(struct bytes piece)
{
    return piece.length >= 2 && piece.data[0] == '[' && piece.data[piece.length - 1] == ']';
}

/* As BERT spells it: "▁ab" → "ab", "ab" → "##ab". */
static bool respell(struct arena *arena, struct bytes *piece)
{
    if (piece->length >= sizeof SPACE_MARK && memcmp(piece->data, SPACE_MARK, sizeof SPACE_MARK) == 0) {
        *piece = bytes_of(piece->data + sizeof SPACE_MARK, piece->length - sizeof SPACE_MARK);
        return true;
    }
    uint8_t *spelled = arena_alloc(arena, piece->length + 2);
    if (spelled == NULL)
        return false;
    memcpy(spelled, "##", 2);
    memcpy(spelled + 2, piece->data, piece->length);
    *piece = bytes_of(spelled, piece->length + 2);
    return true;
}

static bool has_capital(struct bytes piece)
{
    for (size_t i = 0; i < piece.length; i++) {
        if (piece.data[i] >= 'A' && piece.data[i] <= 'Z')
            return true;
    }
    return false;
}

enum status gguf_wordpiece_tokens(const struct gguf *gguf, struct vocab_make *make, struct model_desc *desc,
                                  struct error *error)
{
    bool capitals = false;
    for (size_t id = 0; id < make->count; id++) {
        struct vocab_token *token = &make->tokens[id];
        token->in_model = token->kind != VOCAB_UNUSED && token->kind != VOCAB_USER_DEFINED;
        if (token->kind != VOCAB_NORMAL || token->piece.length == 0 || in_brackets(token->piece))
            continue;
        capitals = capitals || has_capital(token->piece);
        if (!respell(make->arena, &token->piece))
            return desc_no_memory(error);
    }
    struct vocab_rule *normalizer = desc->tokenizer.normalizers.list;
    if (capitals && gguf_get(gguf, "tokenizer.ggml.normalizer.lowercase") == NULL) {
        normalizer->lower = false;
        normalizer->accents = gguf_bool(gguf_get(gguf, "tokenizer.ggml.normalizer.strip_accents"), false);
    }
    return STATUS_OK;
}

enum status gguf_unigram_tokens(struct vocab_make *make, struct model_desc *desc, struct error *error)
{
    double *scores = arena_alloc_array(make->arena, make->count, sizeof *scores);
    if (scores == NULL)
        return desc_no_memory(error);
    for (size_t id = 0; id < make->count; id++) {
        struct vocab_token *token = &make->tokens[id];
        token->in_model = token->kind == VOCAB_NORMAL || token->kind == VOCAB_USER_DEFINED;
        token->normalized = token->kind == VOCAB_USER_DEFINED; /* found in the normalised text */
        scores[id] = token->score;
    }
    desc->tokenizer.scores = scores;
    return STATUS_OK;
}

/* ---- special ids -------------------------------------------------------------------------------------------- */

/* The id under the first key that is there, or else of that piece; -1: neither. */
static enum status id_of(const struct gguf *gguf, const struct vocab_make *make, const char *const keys[2],
                         const char *piece, int32_t *out, struct error *error)
{
    for (size_t i = 0; i < 2 && keys[i] != NULL; i++) {
        uint64_t id;
        if (!gguf_unsigned(gguf_get(gguf, keys[i]), &id))
            continue;
        if (id >= make->count)
            return error_set(error, STATUS_INVALID, "metadata %s is %llu, but the vocabulary has %zu tokens", keys[i],
                             (unsigned long long)id, make->count);
        *out = (int32_t)id;
        return STATUS_OK;
    }
    *out = vocab_make_find(make, bytes_of_text(piece));
    return STATUS_OK;
}

static void put_around(struct vocab_tokenizer *tokenizer, bool behind, int32_t id)
{
    if (id >= 0)
        tokenizer->around[behind][tokenizer->around_count[behind]++] = (uint32_t)id;
}

static bool wants(const struct gguf *gguf, const char *key, bool otherwise)
{
    return gguf_bool(gguf_get(gguf, key), otherwise);
}

enum status gguf_words_special(const struct gguf *gguf, const struct vocab_make *make, struct model_desc *desc,
                               struct error *error)
{
    static const char *const unknown[] = {"tokenizer.ggml.unknown_token_id", NULL};
    static const char *const first[] = {"tokenizer.ggml.cls_token_id", "tokenizer.ggml.bos_token_id"};
    static const char *const last[] = {"tokenizer.ggml.seperator_token_id", NULL}; /* as GGUF spells it */
    static const char *const end[] = {"tokenizer.ggml.eos_token_id", NULL};
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    bool words = tokenizer->model == VOCAB_MODEL_WORDPIECE;
    int32_t cls = -1, sep = -1;
    enum status status = id_of(gguf, make, unknown, words ? "[UNK]" : "<unk>", &tokenizer->unk_id, error);
    if (status == STATUS_OK && words)
        status = id_of(gguf, make, first, "[CLS]", &cls, error);
    if (status == STATUS_OK)
        status = id_of(gguf, make, words ? last : end, words ? "[SEP]" : "</s>", &sep, error);
    if (status != STATUS_OK)
        return status;
    if (words && wants(gguf, "tokenizer.ggml.add_bos_token", true))
        put_around(tokenizer, false, cls);
    if (wants(gguf, words ? "tokenizer.ggml.add_sep_token" : "tokenizer.ggml.add_eos_token", true))
        put_around(tokenizer, true, sep);
    return STATUS_OK;
}
