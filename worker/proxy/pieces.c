/* worker/proxy/pieces.c: see pieces.h. */
#include "worker/proxy/pieces.h"

#include <string.h>

#include "base/check.h"

enum { LOOKUPS_MAX = 1 << 14 }; /* of one search */

struct search {
    const struct pieces *pieces;
    struct bytes text;
    size_t end; /* where the last id begins */
    unsigned lookups;
};

static struct bytes text_of(const struct vocab_token *token)
{
    return token->kind == VOCAB_CONTROL ? token->piece : token->bytes;
}

void pieces_init(struct pieces *pieces, const struct vocab *vocab)
{
    *pieces = (struct pieces){.vocab = vocab};
    map_init(&pieces->tokens, vocab->count + 1);
    for (size_t id = 0; id < vocab->count; id++) {
        struct vocab_token *token = &vocab->tokens[id];
        const struct bytes text = text_of(token);
        /* <0x41> stands for "A" only where no token does. */
        if (text.length > 0 && (token->kind != VOCAB_BYTE || map_get(&pieces->tokens, text) == NULL)) {
            CHECK(map_put(&pieces->tokens, text, token) == STATUS_OK);
            pieces->length_max = MAX_OF(pieces->length_max, text.length);
        }
    }
}

void pieces_free(struct pieces *pieces)
{
    map_free(&pieces->tokens);
}

/* Cuts the text from `from` on into `count` tokens, trying the longest first. */
static bool cut(struct search *search, size_t from, uint32_t count, uint32_t *out)
{
    if (count == 0) {
        return from == search->end;
    }
    for (size_t to = MIN_OF(search->end, from + search->pieces->length_max); to > from; to--) {
        const bool is_inside = (search->text.data[to] & 0xc0) == 0x80;
        if (!is_inside || search->lookups++ >= LOOKUPS_MAX) {
            continue;
        }
        const struct vocab_token *token =
            map_get(&search->pieces->tokens, bytes_of(search->text.data + from, to - from));
        if (token != NULL && cut(search, to, count - 1, out + 1)) {
            *out = (uint32_t)(token - search->pieces->vocab->tokens);
            return true;
        }
    }
    return false;
}

bool pieces_find(const struct pieces *pieces, struct bytes text, uint32_t last_id, uint32_t count,
                 uint32_t out[PIECES_MAX])
{
    const struct vocab_token *last = vocab_token(pieces->vocab, last_id);
    if (last == NULL || last->bytes.length == 0 || last->bytes.length > text.length || count > PIECES_MAX) {
        return false;
    }
    struct search search = {.pieces = pieces, .text = text, .end = text.length - last->bytes.length};
    const struct bytes replacement = BYTES_LITERAL("\xef\xbf\xbd"); /* which stands for bytes that are lost */
    return memmem(text.data, text.length, replacement.data, replacement.length) == NULL &&
           bytes_equal(bytes_of(text.data + search.end, last->bytes.length), last->bytes) &&
           cut(&search, 0, count, out);
}

bool pieces_take(const struct pieces *pieces, struct bytes *text, uint32_t *id)
{
    for (size_t length = MIN_OF(text->length, pieces->length_max); length > 0; length--) {
        const struct vocab_token *token = map_get(&pieces->tokens, bytes_of(text->data, length));
        if (token != NULL) {
            *id = (uint32_t)(token - pieces->vocab->tokens);
            *text = bytes_of(text->data + length, text->length - length);
            return true;
        }
    }
    return false;
}

void pieces_spell(const struct pieces *pieces, const uint32_t *ids, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        const struct vocab_token *token = vocab_token(pieces->vocab, ids[i]);
        buf_append_bytes(out, token != NULL ? text_of(token) : (struct bytes){0});
    }
}

bool pieces_spell_control(const struct pieces *pieces, const uint32_t *ids, size_t count)
{
    size_t longest[256] = {0}; /* of the names that begin with each byte */
    for (const struct vocab_token *token = pieces->vocab->tokens; token < pieces->vocab->tokens + pieces->vocab->count;
         token++) {
        if (token->kind == VOCAB_CONTROL && token->piece.length > 0) {
            longest[token->piece.data[0]] = MAX_OF(longest[token->piece.data[0]], token->piece.length);
        }
    }
    struct buf text;
    buf_init(&text, count * pieces->length_max + 1);
    for (size_t i = 0; i < count; i++) {
        const struct vocab_token *token = vocab_token(pieces->vocab, ids[i]);
        buf_append_bytes(&text, token != NULL && token->kind != VOCAB_CONTROL ? token->bytes : bytes_of("", 1));
    }
    bool spells = text.overflow;
    for (size_t at = 0; at < text.length && !spells; at++) {
        for (size_t length = MIN_OF(longest[text.data[at]], text.length - at); length > 0 && !spells; length--) {
            const struct vocab_token *token = map_get(&pieces->tokens, bytes_of(text.data + at, length));
            spells = token != NULL && token->kind == VOCAB_CONTROL;
        }
    }
    buf_free(&text);
    return spells;
}
