/* tokenizer_json: see tokenizer_json.h. Here the vocabulary, the added tokens and the merges. */
#include "model/vocabulary/tokenizer_json.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/input.h"
#include "model/owner.h"
#include "model/vocabulary/vocab_text.h"

enum { AFFIX_MAX = 64 };

/* A document, and the lists that were taken out of it. */
struct source {
    const struct json *root, *config;
    struct vocab_text lists;
};

static enum status no_id(struct bytes piece, struct error *error)
{
    return error_set(error, STATUS_INVALID, "model.vocab: '%.*s' has no id between 0 and %d",
                     (int)MIN_OF(piece.length, (size_t)64), (const char *)piece.data, MODEL_VOCAB_MAX - 1);
}

/* One past the highest id of vocabulary and added tokens. */
static enum status count_ids(const struct vocab_text *lists, const struct json *vocab, const struct json *added,
                             uint64_t *out, struct error *error)
{
    void *iterator = NULL;
    struct bytes piece;
    const struct json *value;
    if (json_kind(vocab) == JSON_ARRAY && json_count(vocab) > MODEL_VOCAB_MAX)
        return error_set(error, STATUS_LIMIT, "model.vocab has more than %d entries", MODEL_VOCAB_MAX);
    *out = json_kind(vocab) == JSON_ARRAY ? json_count(vocab) : 0;
    while (json_next(vocab, &iterator, &piece, &value)) {
        int64_t id = json_integer(value, -1);
        if (id < 0 || id >= MODEL_VOCAB_MAX)
            return no_id(piece, error);
        *out = MAX_OF(*out, (uint64_t)id + 1);
    }
    for (size_t i = 0; i < lists->vocab_count; i++) {
        if (lists->vocab[i].id >= MODEL_VOCAB_MAX)
            return no_id(lists->vocab[i].piece, error);
        *out = MAX_OF(*out, (uint64_t)lists->vocab[i].id + 1);
    }
    for (size_t i = 0; i < json_count(added); i++) {
        int64_t id = json_integer(json_get(json_at(added, i), "id"), -1);
        if (id < 0 || id >= MODEL_VOCAB_MAX)
            return error_set(error, STATUS_INVALID, "added_tokens: entry %zu has no id between 0 and %d", i,
                             MODEL_VOCAB_MAX - 1);
        *out = MAX_OF(*out, (uint64_t)id + 1);
    }
    return STATUS_OK;
}

static enum status put_copy(struct vocab_make *make, int64_t id, struct bytes piece, enum vocab_kind kind,
                            struct error *error)
{
    uint8_t *copy = arena_dup(make->arena, piece.data, piece.length);
    if (copy == NULL && piece.length > 0)
        return desc_no_memory(error);
    vocab_make_put(make, (uint32_t)id, bytes_of(copy, piece.length), kind);
    return STATUS_OK;
}

static enum status load_piece(struct vocab_make *make, int64_t id, struct bytes piece, bool byte_fallback,
                              struct error *error)
{
    if (make->tokens[id].kind != VOCAB_UNUSED)
        return error_set(error, STATUS_INVALID, "model.vocab: '%.*s' has the id %lld of another piece",
                         (int)MIN_OF(piece.length, (size_t)64), (const char *)piece.data, (long long)id);
    make->tokens[id].in_model = true;
    bool byte = byte_fallback && vocab_byte_of_piece(piece) >= 0;
    return put_copy(make, id, piece, byte ? VOCAB_BYTE : VOCAB_NORMAL, error);
}

/* As base/json refuses a key that is there twice. */
static enum status check_distinct(const struct vocab_text *lists, struct vocab_make *make, struct error *error)
{
    enum status status = vocab_make_index(make, error);
    size_t empty = 0;
    for (size_t i = 0; i < lists->vocab_count; i++)
        empty += lists->vocab[i].piece.length == 0;
    if (status == STATUS_OK && make->distinct + (empty > 0) != lists->vocab_count)
        return error_set(error, STATUS_INVALID, "model.vocab has the same piece twice");
    return status;
}

static enum status load_vocab(const struct vocab_text *lists, const struct json *vocab, bool byte_fallback,
                              struct vocab_make *make, struct error *error)
{
    void *iterator = NULL;
    struct bytes piece;
    const struct json *value;
    enum status status = STATUS_OK;
    while (status == STATUS_OK && json_next(vocab, &iterator, &piece, &value))
        status = load_piece(make, json_integer(value, -1), piece, byte_fallback, error);
    for (size_t i = 0; i < lists->vocab_count && status == STATUS_OK; i++)
        status = load_piece(make, lists->vocab[i].id, lists->vocab[i].piece, byte_fallback, error);
    return status == STATUS_OK && lists->has_vocab ? check_distinct(lists, make, error) : status;
}

/* The number that the reference's JSON reader makes of a score's shortest decimal: digits as an integer, then one
 * division by a power of ten. That is rounded twice where there are more than 15 digits, and the last bit decides ties
 * between segmentations. */
static double score_as_read(double score)
{
    char decimal[40] = "", power[24], digits[24];
    if (!isfinite(score))
        return score;
    for (int after = 14; after <= 16; after++) {
        snprintf(decimal, sizeof decimal, "%.*e", after, fabs(score));
        if (strtod(decimal, NULL) != fabs(score))
            continue;
        long exponent = strtol(strchr(decimal, 'e') + 1, NULL, 10) - after;
        if (after == 14 || exponent < -308 || exponent >= 0)
            return score; /* read exactly, or beyond what scores are */
        snprintf(digits, sizeof digits, "%c%.*s", decimal[0], after, decimal + 2);
        snprintf(power, sizeof power, "1e%ld", -exponent);
        double read = (double)strtoull(digits, NULL, 10) / strtod(power, NULL);
        return score < 0 ? -read : read;
    }
    return score;
}

/* Unigram's list of [piece, score], whose ids are their places. */
static enum status load_scored(const struct json *vocab, bool byte_fallback, struct vocab_make *make,
                               struct model_desc *desc, struct error *error)
{
    double *scores = arena_alloc_array(make->arena, make->count, sizeof *scores);
    if (scores == NULL)
        return desc_no_memory(error);
    for (size_t id = 0; id < json_count(vocab); id++) {
        const struct json *piece = json_at(json_at(vocab, id), 0), *score = json_at(json_at(vocab, id), 1);
        if (json_kind(piece) != JSON_STRING || !json_is_number(score))
            return error_set(error, STATUS_INVALID, "model.vocab: entry %zu isn't a piece and a score", id);
        bool byte = byte_fallback && vocab_byte_of_piece(json_string(piece)) >= 0;
        enum status status = put_copy(make, (int64_t)id, json_string(piece), byte ? VOCAB_BYTE : VOCAB_NORMAL, error);
        if (status != STATUS_OK)
            return status;
        make->tokens[id].in_model = true;
        scores[id] = score_as_read(json_number(score, 0));
        make->tokens[id].score = (float)scores[id];
    }
    desc->tokenizer.scores = scores;
    return STATUS_OK;
}

static enum status load_added(const struct json *added, struct vocab_make *make, struct error *error)
{
    for (size_t i = 0; i < json_count(added); i++) {
        const struct json *entry = json_at(added, i);
        int64_t id = json_integer(json_get(entry, "id"), -1);
        struct bytes content = json_string(json_get(entry, "content"));
        if (content.length == 0)
            return error_set(error, STATUS_INVALID, "added_tokens: entry %zu has no content", i);
        bool special = json_bool(json_get(entry, "special"), false);
        enum status status = put_copy(make, id, content, special ? VOCAB_CONTROL : VOCAB_USER_DEFINED, error);
        if (status != STATUS_OK)
            return status;
        struct vocab_token *token = &make->tokens[id];
        token->lstrip = json_bool(json_get(entry, "lstrip"), false);
        token->rstrip = json_bool(json_get(entry, "rstrip"), false);
        token->single_word = json_bool(json_get(entry, "single_word"), false);
        token->normalized = json_bool(json_get(entry, "normalized"), !special);
    }
    return STATUS_OK;
}

/* "left right", or ["left", "right"] since tokenizers 0.20. */
static bool merge_sides(const struct json *value, struct bytes *left, struct bytes *right)
{
    if (json_kind(value) == JSON_ARRAY && json_count(value) == 2) {
        *left = json_string(json_at(value, 0));
        *right = json_string(json_at(value, 1));
        return true;
    }
    struct bytes text = json_string(value);
    const uint8_t *space = text.length == 0 ? NULL : memchr(text.data, ' ', text.length);
    if (space == NULL)
        return false;
    *left = bytes_of(text.data, (size_t)(space - text.data));
    *right = bytes_of(space + 1, text.length - left->length - 1);
    return memchr(right->data, ' ', right->length) == NULL;
}

static enum status load_merges(const struct vocab_text *lists, const struct json *merges, const struct vocab_make *make,
                               struct model_desc *desc, struct error *error)
{
    size_t count = lists->has_merges ? lists->merges_count : json_count(merges);
    if (json_kind(merges) != JSON_ARRAY || count > MODEL_MERGES_MAX)
        return error_set(error, STATUS_INVALID, "model.merges is missing, not a list, or too long");
    struct bytes prefix = desc->tokenizer.continuing;
    struct vocab_merge *list = arena_alloc_array(make->arena, count, sizeof *list);
    if (list == NULL && count > 0)
        return desc_no_memory(error);
    for (size_t i = 0; i < count; i++) {
        struct bytes left, right;
        if (lists->has_merges) {
            left = lists->merges[i].left;
            right = lists->merges[i].right;
        } else if (!merge_sides(json_at(merges, i), &left, &right)) {
            return error_set(error, STATUS_INVALID, "model.merges: entry %zu isn't two pieces", i);
        }
        /* What merges into a word's inside keeps one prefix: the left one's. */
        struct bytes inside = right;
        if (prefix.length > 0) {
            if (right.length < prefix.length)
                return error_set(error, STATUS_INVALID, "model.merges: entry %zu is shorter than the prefix", i);
            inside = bytes_of(right.data + prefix.length, right.length - prefix.length);
        }
        list[i].merged = i > 0 ? list[i - 1].merged + 1 : 0;
        enum status status = vocab_make_merge_inside(make, left, right, inside, &list[i], error);
        if (status != STATUS_OK)
            return status;
    }
    desc->tokenizer.merges = list;
    desc->tokenizer.merges_count = count;
    return STATUS_OK;
}

/* Which model it is; older files leave out the type. */
static enum status read_model(const struct json *model, struct vocab_tokenizer *tokenizer, struct error *error)
{
    static const struct {
        const char *name;
        enum vocab_model model;
        enum json_kind vocab;
    } types[] = {{"BPE", VOCAB_MODEL_NONE, JSON_OBJECT}, /* its rules tell its form */
                 {"Unigram", VOCAB_MODEL_UNIGRAM, JSON_ARRAY},
                 {"WordPiece", VOCAB_MODEL_WORDPIECE, JSON_OBJECT},
                 {"WordLevel", VOCAB_MODEL_WORDLEVEL, JSON_OBJECT}};
    const struct json *type = json_get(model, "type");
    size_t i = 0;
    if (json_kind(type) != JSON_NULL) {
        while (i < COUNT_OF(types) && !json_is_string(type, types[i].name))
            i++;
    } else if (json_get(model, "merges") == NULL) {
        i = json_get(model, "unk_id") != NULL ? 1 : json_get(model, "max_input_chars_per_word") != NULL ? 2 : 0;
    }
    if (json_kind(model) != JSON_OBJECT || i == COUNT_OF(types))
        return error_set(error, STATUS_UNSUPPORTED, "model type %.64s isn't supported",
                         json_kind(type) == JSON_STRING ? json_text(type) : "(no name)");
    if (json_kind(json_get(model, "vocab")) != types[i].vocab)
        return error_set(error, STATUS_INVALID, "model.vocab has the wrong type for %s", types[i].name);
    tokenizer->model = types[i].model;
    if (json_number(json_get(model, "dropout"), 0) != 0)
        return error_set(error, STATUS_UNSUPPORTED, "model.dropout: encoding would be random");
    return STATUS_OK;
}

/* What a word's tokens carry besides its characters. */
static enum status read_affix(const struct json *model, const char *field, struct model_desc *desc, struct bytes *out,
                              struct error *error)
{
    struct bytes affix = json_string(json_get(model, field));
    if (affix.length > AFFIX_MAX)
        return error_set(error, STATUS_LIMIT, "model.%s is longer than %d bytes", field, AFFIX_MAX);
    const uint8_t *copy = arena_dup(desc_arena(desc), affix.data, affix.length);
    if (copy == NULL && affix.length > 0)
        return desc_no_memory(error);
    *out = bytes_of(copy, affix.length);
    return STATUS_OK;
}

static enum status read_affixes(const struct json *model, struct model_desc *desc, struct error *error)
{
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    enum status status = read_affix(model, "continuing_subword_prefix", desc, &tokenizer->continuing, error);
    if (status == STATUS_OK && tokenizer->model != VOCAB_MODEL_WORDPIECE)
        status = read_affix(model, "end_of_word_suffix", desc, &tokenizer->word_end, error);
    return status;
}

/* What the models other than BPE have besides a vocabulary. */
static enum status read_options(const struct json *model, struct vocab_make *make, struct model_desc *desc,
                                struct error *error)
{
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    const struct json *unk = json_get(model, "unk_token");
    if (json_kind(unk) == JSON_STRING)
        tokenizer->unk_id = vocab_make_find(make, json_string(unk));
    int64_t unk_id = json_integer(json_get(model, "unk_id"), -1);
    if (tokenizer->model == VOCAB_MODEL_UNIGRAM && unk_id >= 0) {
        if ((uint64_t)unk_id >= json_count(json_get(model, "vocab")))
            return error_set(error, STATUS_INVALID, "model.unk_id is beyond the vocabulary");
        tokenizer->unk_id = (int32_t)unk_id;
    }
    int64_t longest = json_integer(json_get(model, "max_input_chars_per_word"), 100);
    tokenizer->word_characters_max = (uint32_t)(longest < 0 ? 0 : MIN_OF(longest, (int64_t)UINT32_MAX));
    return STATUS_OK;
}

static enum status load(const struct source *source, struct vocab_make *make, struct model_desc *desc,
                        struct error *error)
{
    const struct json *root = source->root, *config = source->config;
    const struct json *model = json_get(root, "model"), *added = json_get(root, "added_tokens");
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    uint64_t count = 0;
    enum status status = read_model(model, tokenizer, error);
    bool bpe = tokenizer->model == VOCAB_MODEL_NONE;
    tokenizer->byte_fallback = json_bool(json_get(model, "byte_fallback"), false);
    tokenizer->fuse_unk = json_bool(json_get(model, "fuse_unk"), false);
    tokenizer->ignore_merges = json_bool(json_get(model, "ignore_merges"), false);
    snprintf(tokenizer->source_name, sizeof tokenizer->source_name, "tokenizer.json");
    if (status == STATUS_OK)
        status = read_affixes(model, desc, error);
    if (status == STATUS_OK)
        status = tokenizer_rules_read(root, desc, error);
    if (status == STATUS_OK)
        status = count_ids(&source->lists, json_get(model, "vocab"), added, &count, error);
    if (status == STATUS_OK)
        status = vocab_make_init(make, desc_arena(desc), count, error);
    bool scored = json_kind(json_get(model, "vocab")) == JSON_ARRAY;
    if (status == STATUS_OK)
        status = scored ? load_scored(json_get(model, "vocab"), tokenizer->byte_fallback, make, desc, error)
                        : load_vocab(&source->lists, json_get(model, "vocab"), tokenizer->byte_fallback, make, error);
    if (status == STATUS_OK)
        status = load_added(added, make, error);
    if (status == STATUS_OK)
        status = vocab_make_index(make, error);
    if (status == STATUS_OK && bpe)
        status = load_merges(&source->lists, json_get(model, "merges"), make, desc, error);
    if (status == STATUS_OK)
        status = read_options(model, make, desc, error);
    if (status != STATUS_OK)
        return status;
    const struct json *bos = json_get(config, "bos_token");
    bos = json_kind(bos) == JSON_OBJECT ? json_get(bos, "content") : bos;
    if (json_kind(bos) == JSON_STRING && vocab_make_find(make, json_string(bos)) >= 0)
        desc->bos_id = vocab_make_find(make, json_string(bos));
    desc->add_bos = json_bool(json_get(config, "add_bos_token"), false);
    status = tokenizer_post_read(root, make, desc, error);
    desc->add_bos = desc->add_bos && desc->bos_id >= 0;
    return status == STATUS_OK ? vocab_make_finish(make, false, desc, error) : status;
}

static enum status read_source(const struct source *source, struct model_desc *desc, struct error *error)
{
    struct vocab_make make = {0};
    enum status status = load(source, &make, desc, error);
    vocab_make_free(&make);
    return status;
}

enum status tokenizer_json_read(const struct json *root, const struct json *config, struct model_desc *desc,
                                struct error *error)
{
    const struct source source = {.root = root, .config = config};
    return read_source(&source, desc, error);
}

enum status tokenizer_json_read_text(struct bytes text, const struct json *config, struct model_desc *desc,
                                     struct error *error)
{
    struct source source = {.config = config};
    struct json *root = NULL;
    struct buf rest;
    buf_init(&rest, JSON_LENGTH_MAX);
    enum status status = STATUS_INVALID;
    if (text.length <= JSON_LENGTH_MAX && vocab_text_split(text, desc_arena(desc), &source.lists, &rest))
        status = json_parse(buf_bytes(&rest), &root, error);
    if (status != STATUS_OK) { /* as it stands, for the right line and column, too */
        vocab_text_free(&source.lists);
        status = input_json(text, &root, error);
    }
    buf_free(&rest);
    source.root = root;
    if (status == STATUS_OK && json_kind(root) != JSON_OBJECT)
        status = error_set(error, STATUS_INVALID, "not a JSON object");
    if (status == STATUS_OK)
        status = read_source(&source, desc, error);
    vocab_text_free(&source.lists);
    json_free(root);
    return status;
}
