/* text/tokenizer/tokenizer: text to token ids, equal to the reference implementations (docs/internals/text.md says what
 * that means).
 *
 * Built once per model from model/vocab, then immutable and shared by threads. Input is valid UTF-8 (broken bytes are
 * first replaced, see base/utf8.h). Work and memory are linear in the input (BPE with a heap per piece). */
#ifndef SHOAL_TEXT_TOKENIZER_TOKENIZER_H
#define SHOAL_TEXT_TOKENIZER_TOKENIZER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "model/desc.h"
#include "text/unicode/span.h"

struct tokenizer;

/* Growable array of ids; `max` bounds it. */
struct ids {
    uint32_t *data;
    size_t count;
    size_t capacity;
    size_t max;
};
void ids_init(struct ids *ids, size_t max);
void ids_free(struct ids *ids);
MUST_CHECK enum status ids_push(struct ids *ids, uint32_t id); /* STATUS_LIMIT beyond max */

MUST_CHECK enum status tokenizer_new(const struct model_desc *desc, struct tokenizer **out, struct error *error);
void tokenizer_free(struct tokenizer *tokenizer);

enum tokenizer_specials {
    TOKENIZER_SPECIALS_ALL,  /* control tokens match anywhere (the reference's encode) */
    TOKENIZER_SPECIALS_NONE, /* control tokens never match: a raw client prompt */
    TOKENIZER_SPECIALS_SPANS /* they match only outside the client's spans: a rendered chat */
};
/* Appends the ids. `spans` are sorted and disjoint, used with SPANS only. Adds no BOS: see tokenizer_encode_prompt. */
MUST_CHECK enum status tokenizer_encode(const struct tokenizer *tokenizer, struct bytes text,
                                        enum tokenizer_specials specials, const struct span *spans, size_t spans_count,
                                        struct ids *out, struct error *error);

/* Where an encode can be taken up again: behind an added token. The ids in front of it hold for every text (with the
 * same client's spans) that begins with the same `seen` bytes. */
struct tokenizer_mark {
    size_t end, ids, seen;
};
enum { TOKENIZER_MARKS_MAX = 1 << 16 };
struct tokenizer_marks {
    struct tokenizer_mark *data;
    size_t count, capacity;
};
/* The same from the last of *marks on (from the start if there is none), whose ids `out` holds already and nothing
 * more; appends its own marks. The text in front of it is known to be valid. */
MUST_CHECK enum status tokenizer_encode_on(const struct tokenizer *tokenizer, struct bytes text,
                                           enum tokenizer_specials specials, const struct span *spans,
                                           size_t spans_count, struct tokenizer_marks *marks, struct ids *out,
                                           struct error *error);
/* A raw prompt: BOS where the model asks for it, then the text without control tokens. */
MUST_CHECK enum status tokenizer_encode_prompt(const struct tokenizer *tokenizer, struct bytes text, struct ids *out,
                                               struct error *error);
/* Likewise, with control tokens in the text as `specials` says: ALL or NONE. */
MUST_CHECK enum status tokenizer_encode_around(const struct tokenizer *tokenizer, struct bytes text,
                                               enum tokenizer_specials specials, struct ids *out, struct error *error);
/* Ids that the tokenizer puts around a whole text: in front (BOS is among them where the model asks for it) or behind.
 * Returns how many; *ids is the tokenizer's. */
size_t tokenizer_around(const struct tokenizer *tokenizer, bool behind, const uint32_t **ids);
/* The text of a finished list of ids, as the reference's decoder makes it; skip_control leaves out control tokens.
 * Appends; STATUS_LIMIT when `out` can't hold it. text/tokenizer/detok is the stream. */
MUST_CHECK enum status tokenizer_decode(const struct tokenizer *tokenizer, const uint32_t *ids, size_t count,
                                        bool skip_control, struct buf *out, struct error *error);
size_t tokenizer_vocab_size(const struct tokenizer *tokenizer);
/* Bytes that a token adds to the text (empty for control tokens and unknown ids). */
struct bytes tokenizer_bytes(const struct tokenizer *tokenizer, uint32_t id);
/* The token as its file spells it; empty for unknown ids. */
struct bytes tokenizer_piece(const struct tokenizer *tokenizer, uint32_t id);
/* The token as a decoder that shows control tokens takes it: normalised, if it was added so. */
struct bytes tokenizer_shown(const struct tokenizer *tokenizer, uint32_t id);
/* The decoder drops one space at the very start of a text. */
bool tokenizer_strips_leading_space(const struct tokenizer *tokenizer);
bool tokenizer_is_control(const struct tokenizer *tokenizer, uint32_t id);
int32_t tokenizer_find(const struct tokenizer *tokenizer, const char *piece); /* -1: absent */

#endif
