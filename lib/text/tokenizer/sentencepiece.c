/* sentencepiece: see sentencepiece.h. */
#include "text/tokenizer/sentencepiece.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "text/tokenizer/precompiled.h"
#include "text/tokenizer/trie.h"

static const uint8_t SPACE_MARK[3] = {0xe2, 0x96, 0x81};  /* U+2581 */
static const uint8_t REPLACEMENT[3] = {0xef, 0xbf, 0xbd}; /* U+FFFD */

struct sentencepiece {
    const struct vocab *vocab;
    const struct vocab_tokenizer *from;
    struct precompiled *map;
    struct trie defined; /* user-defined pieces */
    bool any_defined;
};

enum status sentencepiece_new(const struct vocab *vocab, const struct vocab_tokenizer *from, struct sentencepiece **out,
                              struct error *error)
{
    struct sentencepiece *made = mem_new(struct sentencepiece);
    made->vocab = vocab;
    made->from = from;
    size_t total = 0;
    for (size_t id = 0; id < vocab->count; id++)
        total += vocab->tokens[id].kind == VOCAB_USER_DEFINED ? vocab->tokens[id].piece.length : 0;
    trie_init(&made->defined, total);
    for (uint32_t id = 0; id < vocab->count; id++) {
        if (vocab->tokens[id].kind == VOCAB_USER_DEFINED) {
            trie_put(&made->defined, vocab->tokens[id].piece, id);
            made->any_defined = true;
        }
    }
    trie_seal(&made->defined);
    enum status status = precompiled_new(from->sentencepiece->content, &made->map, error);
    if (status != STATUS_OK) {
        sentencepiece_free(made);
        return status;
    }
    *out = made;
    return STATUS_OK;
}

void sentencepiece_free(struct sentencepiece *sentencepiece)
{
    if (sentencepiece == NULL)
        return;
    precompiled_free(sentencepiece->map);
    trie_free(&sentencepiece->defined);
    mem_free(sentencepiece);
}

/* ---- normalising -------------------------------------------------------------------------------------------- */

static size_t defined_at(const struct sentencepiece *sp, struct bytes text)
{
    size_t longest = 0;
    uint32_t node = TRIE_ROOT;
    for (size_t i = 0; sp->any_defined && i < text.length; i++) {
        node = trie_step(&sp->defined, node, text.data[i]);
        if (node == TRIE_NONE)
            break;
        if (trie_id(&sp->defined, node) >= 0)
            longest = i + 1;
    }
    return longest;
}

/* What stands at the front of `text` becomes *to; returns how much that is. */
static size_t take(const struct sentencepiece *sp, struct bytes text, struct bytes *to)
{
    size_t length = defined_at(sp, text);
    if (length == 0) {
        length = precompiled_longest(sp->map, text, to);
        if (length > 0)
            return length;
        uint32_t ignored;
        int character = utf8_decode(text, &ignored);
        CHECK(character > 0);
        length = (size_t)character;
    }
    *to = bytes_of(text.data, length);
    return length;
}

static void put_space(const struct vocab_rule *rule, struct buf *out)
{
    if (rule->split)
        buf_append(out, SPACE_MARK, sizeof SPACE_MARK);
    else
        buf_append_u8(out, ' ');
}

static void put_text(const struct vocab_rule *rule, struct bytes text, struct buf *out)
{
    for (size_t i = 0; i < text.length; i++) {
        if (text.data[i] == ' ')
            put_space(rule, out);
        else
            buf_append_u8(out, text.data[i]);
    }
}

static bool ends_with_space(const struct vocab_rule *rule, const struct buf *out, size_t from)
{
    size_t width = rule->split ? sizeof SPACE_MARK : 1;
    if (out->length - from < width)
        return false;
    const uint8_t *end = out->data + out->length - width;
    return rule->split ? memcmp(end, SPACE_MARK, width) == 0 : *end == ' ';
}

void sentencepiece_normalise(const struct sentencepiece *sp, struct bytes text, struct buf *out)
{
    const struct vocab_rule *rule = sp->from->sentencepiece;
    struct bytes to;
    size_t start = out->length;
    while (rule->clean && text.length > 0) { /* spaces in front */
        size_t taken = take(sp, text, &to);
        if (!bytes_equal(to, BYTES_LITERAL(" ")))
            break;
        text = bytes_of(text.data + taken, text.length - taken);
    }
    if (text.length == 0)
        return;
    if (rule->prepend)
        put_space(rule, out);
    bool behind_space = rule->clean;
    while (text.length > 0) {
        size_t taken = take(sp, text, &to);
        text = bytes_of(text.data + taken, text.length - taken);
        while (behind_space && to.length > 0 && to.data[0] == ' ')
            to = bytes_of(to.data + 1, to.length - 1);
        if (to.length == 0)
            continue;
        put_text(rule, to, out);
        behind_space = rule->clean && to.data[to.length - 1] == ' ';
    }
    while (rule->clean && ends_with_space(rule, out, start))
        out->length -= rule->split ? sizeof SPACE_MARK : 1;
}

/* ---- decoding ----------------------------------------------------------------------------------------------- */

/* A run of byte pieces: whole characters, and one U+FFFD for every other byte. */
static void put_bytes(struct buf *run, struct buf *out)
{
    struct bytes rest = buf_bytes(run);
    while (rest.length > 0) {
        uint32_t ignored;
        int length = utf8_decode(rest, &ignored);
        if (length > 0)
            buf_append(out, rest.data, (size_t)length);
        else
            buf_append(out, REPLACEMENT, sizeof REPLACEMENT);
        size_t used = length > 0 ? (size_t)length : 1;
        rest = bytes_of(rest.data + used, rest.length - used);
    }
    buf_clear(run);
}

static void put_piece(struct bytes piece, struct buf *out)
{
    for (size_t i = 0; i < piece.length;) {
        bool mark = piece.length - i >= sizeof SPACE_MARK && memcmp(piece.data + i, SPACE_MARK, sizeof SPACE_MARK) == 0;
        buf_append_u8(out, mark ? ' ' : piece.data[i]);
        i += mark ? sizeof SPACE_MARK : 1;
    }
}

void sentencepiece_decode(const struct sentencepiece *sp, const uint32_t *ids, size_t count, bool show_control,
                          struct buf *out)
{
    const struct vocab_rule *rule = sp->from->sentencepiece;
    struct buf run;
    size_t start = out->length;
    bool strips = rule->prepend || rule->clean, seen = false;
    buf_init(&run, out->max);
    for (size_t i = 0; i < count; i++) {
        const struct vocab_token *token = vocab_token(sp->vocab, ids[i]);
        if (token == NULL)
            continue;
        struct bytes piece = token->piece;
        if (token->kind == VOCAB_BYTE) {
            buf_append_bytes(&run, token->bytes);
            continue;
        }
        put_bytes(&run, out);
        bool front = strips && !seen && out->length == start; /* one space there is the dummy prefix */
        seen = false;
        if (token->kind == VOCAB_UNKNOWN)
            piece = rule->pattern;
        else if (token->kind == VOCAB_CONTROL && !show_control)
            piece = bytes_of(NULL, 0);
        else if (front && piece.length >= sizeof SPACE_MARK && memcmp(piece.data, SPACE_MARK, sizeof SPACE_MARK) == 0) {
            piece = bytes_of(piece.data + sizeof SPACE_MARK, piece.length - sizeof SPACE_MARK);
            seen = !rule->clean;
        }
        strips = strips && !seen;
        put_piece(piece, out);
    }
    put_bytes(&run, out);
    buf_free(&run);
}
