/* text/tokenizer/pretok_fast: the well-known pre-tokenisers' patterns as scanners of our own.
 *
 * A handful of patterns cut the text of nearly every byte-level model: GPT-2's, cl100k's (Llama 3, Qwen 2), o200k's,
 * and single digits. Each is known by its exact source and has a scanner that finds what the regex engine finds, one
 * pass over the bytes without backtracking. Character classes are asked of the engine itself, once per process, so the
 * two can't disagree over a Unicode version. text/tokenizer/regex uses it by itself; the test compares both on random
 * texts. */
#ifndef SHOAL_TEXT_TOKENIZER_PRETOK_FAST_H
#define SHOAL_TEXT_TOKENIZER_PRETOK_FAST_H

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"
#include "base/status.h"

enum pretok_family {
    PRETOK_NONE,
    PRETOK_GPT2,   /* words with one space in front */
    PRETOK_CL100K, /* words with any one character in front, lines kept together */
    PRETOK_O200K,  /* the same, cut where lower case ends */
    PRETOK_DIGITS  /* numerals only: the rest are gaps */
};
/* How the contractions 's 't 're 've 'm 'll 'd are spelled. */
enum pretok_contractions { PRETOK_LOWER, PRETOK_LETTER_CASES, PRETOK_CASELESS };

struct pretok_classes;

struct pretok_fast {
    enum pretok_family family;
    enum pretok_contractions contractions;
    size_t digits_max; /* numerals in one piece */
    const struct pretok_classes *classes;
};

/* Fills *out when the pattern is one of them. */
bool pretok_fast_known(struct bytes pattern, struct pretok_fast *out);
/* Gives it the table of classes, which the process makes once (some 10 ms). */
MUST_CHECK enum status pretok_fast_prepare(struct pretok_fast *fast, struct error *error);
/* The leftmost match at or behind `from` in valid UTF-8: false when there is none. pretok_fast_prepare came before. */
bool pretok_fast_find(const struct pretok_fast *fast, struct bytes text, size_t from, size_t *begin, size_t *end);
/* Cuts pieces off the front of *text, at most `most`, and says how many: matches and what lies between them, none empty.
 * No pattern looks back, so what is left is a text like any other. */
size_t pretok_fast_cut(const struct pretok_fast *fast, struct bytes *text, struct bytes *pieces, size_t most);

#endif
