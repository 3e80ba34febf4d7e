/* sentencepiece: see sentencepiece.h. Field numbers are those of sentencepiece_model.proto. */
#include "model/vocabulary/sentencepiece.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "model/owner.h"
#include "model/protobuf.h"
#include "model/vocabulary/vocab_make.h"

enum { MODEL_PIECES = 1, MODEL_TRAINER = 2, MODEL_NORMALIZER = 3, MODEL_DENORMALIZER = 5 };
enum { PIECE_TEXT = 1, PIECE_SCORE = 2, PIECE_TYPE = 3 };
enum {
    TRAINER_TYPE = 3,
    TRAINER_SUFFIX = 24,
    TRAINER_BYTE_FALLBACK = 35,
    TRAINER_UNK = 40,
    TRAINER_BOS = 41,
    TRAINER_UNK_SURFACE = 44
};
enum { NORMALIZER_MAP = 2, NORMALIZER_PREFIX = 3, NORMALIZER_REMOVE = 4, NORMALIZER_ESCAPE = 5 };
enum { TYPE_UNIGRAM = 1, TYPE_BPE = 2 };

/* What the messages say, with their defaults. */
struct spm {
    uint64_t type;
    bool suffix, byte_fallback, denormalizer;
    int64_t unk_id, bos_id;
    struct bytes unk_surface, map;
    bool prefix, remove, escape;
    size_t pieces;
};

static enum status damaged(struct error *error)
{
    return error_set(error, STATUS_INVALID, "it is not a SentencePiece model, or it is damaged");
}

static bool read_trainer(struct bytes text, struct spm *spm)
{
    struct cursor cursor = cursor_of(text);
    struct protobuf_field field;
    while (protobuf_next(&cursor, &field)) {
        switch (field.number) {
        case TRAINER_TYPE:
            spm->type = field.value;
            break;
        case TRAINER_SUFFIX:
            spm->suffix = field.value != 0;
            break;
        case TRAINER_BYTE_FALLBACK:
            spm->byte_fallback = field.value != 0;
            break;
        case TRAINER_UNK:
            spm->unk_id = (int32_t)field.value;
            break;
        case TRAINER_BOS:
            spm->bos_id = (int32_t)field.value;
            break;
        case TRAINER_UNK_SURFACE:
            spm->unk_surface = field.bytes;
            break;
        default:
            break;
        }
    }
    return !cursor.bad;
}

static bool read_normalizer(struct bytes text, struct spm *spm)
{
    struct cursor cursor = cursor_of(text);
    struct protobuf_field field;
    while (protobuf_next(&cursor, &field)) {
        if (field.number == NORMALIZER_MAP)
            spm->map = field.bytes;
        else if (field.number == NORMALIZER_PREFIX)
            spm->prefix = field.value != 0;
        else if (field.number == NORMALIZER_REMOVE)
            spm->remove = field.value != 0;
        else if (field.number == NORMALIZER_ESCAPE)
            spm->escape = field.value != 0;
    }
    return !cursor.bad;
}

/* A denormaliser does something when it has a map. */
static bool read_denormalizer(struct bytes text, struct spm *spm)
{
    struct spm other = {0};
    bool good = read_normalizer(text, &other);
    spm->denormalizer = other.map.length > 0;
    return good;
}

/* Everything but the pieces, which it counts. */
static enum status read_message(struct bytes text, struct spm *spm, struct error *error)
{
    struct cursor cursor = cursor_of(text);
    struct protobuf_field field;
    bool good = true;
    *spm = (struct spm){.type = TYPE_UNIGRAM,
                        .bos_id = 1,
                        .unk_surface = BYTES_LITERAL(" \xe2\x81\x87 "),
                        .prefix = true,
                        .remove = true,
                        .escape = true};
    while (good && protobuf_next(&cursor, &field)) {
        spm->pieces += field.number == MODEL_PIECES;
        if (field.number == MODEL_TRAINER)
            good = read_trainer(field.bytes, spm);
        else if (field.number == MODEL_NORMALIZER)
            good = read_normalizer(field.bytes, spm);
        else if (field.number == MODEL_DENORMALIZER)
            good = read_denormalizer(field.bytes, spm);
    }
    if (!good || cursor.bad || spm->pieces == 0)
        return damaged(error);
    if (spm->type != TYPE_UNIGRAM && spm->type != TYPE_BPE)
        return error_set(error, STATUS_UNSUPPORTED, "model type %s isn't supported; unigram and bpe are",
                         spm->type == 3   ? "word"
                         : spm->type == 4 ? "char"
                                          : "(unknown)");
    if (spm->suffix || spm->denormalizer)
        return error_set(error, STATUS_UNSUPPORTED, "%s isn't supported",
                         spm->suffix ? "treat_whitespace_as_suffix" : "a denormalizer");
    return STATUS_OK;
}

static enum status put_piece(struct vocab_make *make, const struct spm *spm, uint32_t id, struct bytes message,
                             double *scores, struct error *error)
{
    static const enum vocab_kind kinds[] = {VOCAB_UNUSED,       VOCAB_NORMAL, VOCAB_UNKNOWN, VOCAB_CONTROL,
                                            VOCAB_USER_DEFINED, VOCAB_UNUSED, VOCAB_BYTE};
    struct cursor cursor = cursor_of(message);
    struct protobuf_field field;
    struct bytes piece = {0};
    float score = 0;
    uint64_t type = 1;
    while (protobuf_next(&cursor, &field)) {
        uint32_t bits = (uint32_t)field.value;
        if (field.number == PIECE_TEXT)
            piece = field.bytes;
        else if (field.number == PIECE_SCORE)
            memcpy(&score, &bits, sizeof score);
        else if (field.number == PIECE_TYPE)
            type = field.value;
    }
    if (cursor.bad || piece.length == 0 || type < 1 || type >= COUNT_OF(kinds) || isnan(score))
        return error_set(error, STATUS_INVALID, "piece %u is damaged", id);
    if (type == 5 && spm->type == TYPE_BPE)
        return error_set(error, STATUS_UNSUPPORTED, "piece %u is unused, which isn't supported for bpe", id);
    uint8_t *copy = arena_dup(make->arena, piece.data, piece.length);
    if (copy == NULL)
        return desc_no_memory(error);
    vocab_make_put(make, id, bytes_of(copy, piece.length), kinds[type]);
    struct vocab_token *token = &make->tokens[id];
    token->score = score;
    token->in_model = type == 1 || type == 4; /* what a text may become by itself */
    token->normalized = type == 4;            /* found in the normalised text */
    scores[id] = score;
    return STATUS_OK;
}

static enum status load_pieces(struct bytes text, const struct spm *spm, struct vocab_make *make,
                               struct model_desc *desc, struct error *error)
{
    struct cursor cursor = cursor_of(text);
    struct protobuf_field field;
    uint32_t id = 0;
    enum status status = vocab_make_init(make, desc_arena(desc), spm->pieces, error);
    if (status != STATUS_OK)
        return status;
    desc->tokenizer.scores = arena_alloc_array(make->arena, spm->pieces, sizeof(double));
    if (desc->tokenizer.scores == NULL)
        return desc_no_memory(error);
    while (status == STATUS_OK && protobuf_next(&cursor, &field)) {
        if (field.number == MODEL_PIECES)
            status = put_piece(make, spm, id++, field.bytes, desc->tokenizer.scores, error);
    }
    return status == STATUS_OK ? vocab_make_index(make, error) : status;
}

static enum status load_rules(const struct spm *spm, struct model_desc *desc, struct error *error)
{
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    struct vocab_rule *rule = arena_alloc(desc_arena(desc), sizeof *rule);
    const uint8_t *map = arena_dup(desc_arena(desc), spm->map.data, spm->map.length);
    const uint8_t *unknown = arena_dup(desc_arena(desc), spm->unk_surface.data, spm->unk_surface.length);
    if (rule == NULL || (map == NULL && spm->map.length > 0) || (unknown == NULL && spm->unk_surface.length > 0))
        return desc_no_memory(error);
    *rule = (struct vocab_rule){.content = bytes_of(map, spm->map.length),
                                .pattern = bytes_of(unknown, spm->unk_surface.length),
                                .prepend = spm->prefix,
                                .clean = spm->remove,
                                .split = spm->escape};
    tokenizer->model = spm->type == TYPE_BPE ? VOCAB_MODEL_BPE_SPM : VOCAB_MODEL_UNIGRAM;
    tokenizer->general = true;
    tokenizer->sentencepiece = rule;
    tokenizer->merge_by_score = true;
    tokenizer->fuse_unk = true;
    tokenizer->byte_fallback = spm->byte_fallback;
    tokenizer->strip_leading_space = spm->prefix || spm->remove;
    tokenizer->unk_id = spm->unk_id >= 0 && (uint64_t)spm->unk_id < spm->pieces ? (int32_t)spm->unk_id : -1;
    snprintf(tokenizer->source_name, sizeof tokenizer->source_name, "tokenizer.model");
    return STATUS_OK;
}

enum status sentencepiece_read(struct bytes text, const struct json *config, struct model_desc *desc,
                               struct error *error)
{
    struct vocab_make make = {0};
    struct spm spm;
    enum status status = read_message(text, &spm, error);
    if (status == STATUS_OK)
        status = load_rules(&spm, desc, error);
    if (status == STATUS_OK)
        status = load_pieces(text, &spm, &make, desc, error);
    if (status == STATUS_OK) {
        if (spm.bos_id >= 0 && (uint64_t)spm.bos_id < spm.pieces)
            desc->bos_id = (int32_t)spm.bos_id;
        desc->add_bos = json_bool(json_get(config, "add_bos_token"), false) && desc->bos_id >= 0;
        status = vocab_make_finish(&make, true, desc, error);
    }
    vocab_make_free(&make);
    return status;
}
