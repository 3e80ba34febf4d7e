/* text/tokenizer/normalize: a tokenizer's normalizers, one after the other, as `tokenizers` means them.
 *
 * Each step reads one buffer and writes the other; time and memory are linear in the text. Built from vocab_rules,
 * which it borrows; immutable; a scratch serves one thread. Input is valid UTF-8, so is what comes out. */
#ifndef SHOAL_TEXT_TOKENIZER_NORMALIZE_H
#define SHOAL_TEXT_TOKENIZER_NORMALIZE_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "model/vocab.h"
#include "text/tokenizer/regex.h"

struct normalizer;

struct normalize_scratch {
    struct buf buffers[2];
    struct regex_scratch *regex;
};
void normalize_scratch_init(struct normalize_scratch *scratch, size_t max);
void normalize_scratch_free(struct normalize_scratch *scratch);
size_t normalize_scratch_capacity(const struct normalize_scratch *scratch);

void normalize_lowercase(struct bytes text, struct buf *out); /* appends */

/* STATUS_INVALID: a compiled map whose indices leave it; a regex's own statuses. */
MUST_CHECK enum status normalizer_new(const struct vocab_rules *rules, struct normalizer **out, struct error *error);
void normalizer_free(struct normalizer *normalizer);
/* *out is `text` itself or lies in the scratch until its next use. *starts: set to false when characters at the very
 * start were removed. STATUS_LIMIT: the result is longer than the scratch may hold. */
MUST_CHECK enum status normalizer_run(const struct normalizer *normalizer, struct normalize_scratch *scratch,
                                      struct bytes text, struct bytes *out, bool *starts, struct error *error);

#endif
