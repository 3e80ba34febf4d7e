/* tokenizer_decode: from ids to text, and what a vocabulary says about an id. */
#include "base/mem.h"
#include "text/tokenizer/decode.h"
#include "text/tokenizer/detok.h"
#include "text/tokenizer/sentencepiece.h"
#include "text/tokenizer/tokenizer_parts.h"

/* ---- decoding ----------------------------------------------------------------------------------------------- */

/* The token as the decoders take it. Ids were added in order. */
struct bytes tokenizer_shown(const struct tokenizer *tokenizer, uint32_t id)
{
    size_t low = 0, high = tokenizer->respelled_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (tokenizer->respelled[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    bool found = low < tokenizer->respelled_count && tokenizer->respelled[low].id == id;
    return found ? tokenizer->respelled[low].piece : tokenizer_piece(tokenizer, id);
}

static bool known(const struct tokenizer *tokenizer, uint32_t id)
{
    return id < tokenizer->vocab->count && tokenizer->vocab->tokens[id].kind != VOCAB_UNUSED;
}

static enum status decode_general(const struct tokenizer *tokenizer, const uint32_t *ids, size_t count,
                                  bool skip_control, struct buf *out, struct error *error)
{
    struct bytes *pieces = mem_new_array(struct bytes, count);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct bytes piece = tokenizer_shown(tokenizer, ids[i]);
        if (known(tokenizer, ids[i]) && !(skip_control && tokenizer_is_control(tokenizer, ids[i])))
            pieces[kept++] = piece;
    }
    enum status status = decoders_run(tokenizer->decoders, pieces, kept, out, error);
    mem_free(pieces);
    return status;
}

enum status tokenizer_decode(const struct tokenizer *tokenizer, const uint32_t *ids, size_t count, bool skip_control,
                             struct buf *out, struct error *error)
{
    enum status status = STATUS_OK;
    if (tokenizer->sentencepiece != NULL) {
        sentencepiece_decode(tokenizer->sentencepiece, ids, count, false, out);
    } else if (tokenizer->from->general) {
        status = decode_general(tokenizer, ids, count, skip_control, out, error);
    } else {
        struct detok detok;
        detok_init(&detok, tokenizer, false);
        detok.show_control = !skip_control;
        for (size_t i = 0; i < count; i++)
            detok_push(&detok, ids[i], out);
        detok_finish(&detok, out);
    }
    if (status != STATUS_OK)
        return status;
    return out->overflow ? error_set(error, STATUS_LIMIT, "the text is longer than %zu bytes", out->max) : STATUS_OK;
}

/* ---- what a vocabulary says --------------------------------------------------------------------------------- */

size_t tokenizer_vocab_size(const struct tokenizer *tokenizer)
{
    return tokenizer->vocab->count;
}

struct bytes tokenizer_bytes(const struct tokenizer *tokenizer, uint32_t id)
{
    if (id >= tokenizer->vocab->count || tokenizer_is_control(tokenizer, id))
        return bytes_of(NULL, 0);
    const struct vocab_token *token = &tokenizer->vocab->tokens[id];
    bool respelled = token->kind == VOCAB_USER_DEFINED && token->normalized && !tokenizer->from->general;
    return respelled && !bytes_equal(tokenizer_shown(tokenizer, id), token->piece) ? tokenizer_shown(tokenizer, id)
                                                                                   : token->bytes;
}

struct bytes tokenizer_piece(const struct tokenizer *tokenizer, uint32_t id)
{
    return id < tokenizer->vocab->count ? tokenizer->vocab->tokens[id].piece : bytes_of(NULL, 0);
}

bool tokenizer_is_control(const struct tokenizer *tokenizer, uint32_t id)
{
    if (id >= tokenizer->vocab->count)
        return false;
    uint8_t kind = tokenizer->vocab->tokens[id].kind;
    return kind == VOCAB_CONTROL || kind == VOCAB_UNKNOWN;
}

bool tokenizer_strips_leading_space(const struct tokenizer *tokenizer)
{
    return tokenizer->from->strip_leading_space;
}

/* Rare (at start, for a template's tokens), so the vocabulary is walked. */
int32_t tokenizer_find(const struct tokenizer *tokenizer, const char *piece)
{
    struct bytes wanted = bytes_of_text(piece);
    for (size_t id = 0; id < tokenizer->vocab->count; id++) {
        const struct vocab_token *token = &tokenizer->vocab->tokens[id];
        if (token->kind != VOCAB_UNUSED && bytes_equal(token->piece, wanted))
            return (int32_t)id;
    }
    return -1;
}
