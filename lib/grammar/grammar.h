/* grammar: what a stream's output must look like, as masks over a model's vocabulary.
 *
 * Three things. `grammar_vocab` is the vocabulary as a trie of token bytes, made once per model. `grammar` is one
 * source (a JSON schema, a regex, …) compiled for a vocabulary: reference-counted, shared by streams and threads; it
 * holds the automaton's states and masks as far as they were needed, within GRAMMAR_BYTES_MAX. `grammar_state` is where
 * one stream stands in it: a few bytes that pin one of the automaton's states; forking is copying that pin.
 *
 * The language is one of byte strings (tokens may end in the middle of a character). An end-of-sequence id is in the
 * mask exactly where the bytes so far are a whole document; where they are and nothing can follow, it is all there is.
 * Every state that can be reached has a non-empty mask and can be finished by this vocabulary's single-byte tokens;
 * compiling fails (STATUS_INVALID) if the start can't. Control and unused ids match only where the grammar names them.
 * All limits count states, steps and bytes, never time, so any two processes agree. What is too large is refused when
 * compiling. A grammar that is so ambiguous that thousands of ways through it are open at once loses some of them
 * behind a token (MACHINE_WAYS_MAX), and its masks lose tokens of several bytes (MASK_BUDGET): every output stays in
 * the language and can be finished, and what one process allows, another does. GRAMMAR_BYTES_MAX is for everything that
 * a grammar holds, but for states that streams stand in beyond what fits.
 *
 * Calls on states of one grammar exclude each other by a spin lock in it, held no longer than one mask takes. */
#ifndef SHOAL_GRAMMAR_GRAMMAR_H
#define SHOAL_GRAMMAR_GRAMMAR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "grammar/automaton/options.h"
#include "model/vocab.h"

enum { GRAMMAR_SOURCE_MAX = 64 << 10, GRAMMAR_BYTES_MAX = 16 << 20, GRAMMAR_EOS_MAX = 16 };

/* ---- vocabulary ---- */

struct grammar_vocab;

struct grammar_vocab_options {
    const uint32_t *eos; /* ids that end a sequence */
    size_t eos_count;
    size_t ids; /* size of the logits, ≥ the vocabulary's: ids behind it are always masked; 0: the vocabulary's */
    bool opening_space; /* a document may open with one space (vocabularies with ▁, whose decoder drops it) */
};

/* Copies what it needs; `vocab` may go afterwards. */
MUST_CHECK enum status grammar_vocab_new(const struct vocab *vocab, const struct grammar_vocab_options *options,
                                         struct grammar_vocab **out, struct error *error);
struct grammar_vocab *grammar_vocab_ref(struct grammar_vocab *vocab);
void grammar_vocab_unref(struct grammar_vocab *vocab);        /* NULL is fine */
size_t grammar_mask_words(const struct grammar_vocab *vocab); /* of 32 bits, in a mask */

/* ---- compiled grammars ---- */

enum grammar_kind {
    GRAMMAR_JSON_OBJECT, /* any JSON object; the source is empty */
    GRAMMAR_JSON_SCHEMA, /* the source is the schema */
    GRAMMAR_REGEX,       /* an ECMA-262 pattern that the whole output matches */
    GRAMMAR_CHOICE,      /* the source is a JSON array of strings */
    GRAMMAR_EBNF,        /* GBNF: rules, the first or `root` is the start */
    GRAMMAR_TOOLS,       /* calls of tools: grammar/schema_tools.h */
    GRAMMAR_KINDS
};

struct grammar;

/* options may be NULL. The error is one for the client: what, where in the source, what to do. */
MUST_CHECK enum status grammar_compile(struct grammar_vocab *vocab, enum grammar_kind kind, struct bytes source,
                                       const struct grammar_options *options, struct grammar **out,
                                       struct error *error);
struct builder;
/* From a front end that stands elsewhere: the language of `root`. The builder stays the caller's. */
MUST_CHECK enum status grammar_from_builder(struct grammar_vocab *vocab, struct builder *builder, uint32_t root,
                                            struct grammar **out, struct error *error);
/* What the source demands and the grammar does not, as it wasn't strict: JSON pointers into the schema ("#/properties/n/
 * multipleOf"), each with a line break behind it; "": nothing. As long as the grammar. */
const char *grammar_loose(const struct grammar *grammar);
struct grammar *grammar_ref(struct grammar *grammar);
void grammar_unref(struct grammar *grammar); /* NULL is fine */
const char *grammar_kind_name(enum grammar_kind kind);
size_t grammar_bytes(struct grammar *grammar); /* what it holds now */

/* Compiled grammars of one vocabulary, found again by kind, options and source; the least recently used go first. Any
 * thread; compiling itself happens outside its lock, so two threads may compile the same source at once: the first to
 * finish stays. */
struct grammar_cache;
struct grammar_cache *grammar_cache_new(struct grammar_vocab *vocab, size_t count_max);
void grammar_cache_free(struct grammar_cache *cache);
/* *out is a reference of the caller's. Failures are not kept. */
MUST_CHECK enum status grammar_cache_get(struct grammar_cache *cache, enum grammar_kind kind, struct bytes source,
                                         const struct grammar_options *options, struct grammar **out,
                                         struct error *error);

/* ---- one stream ---- */

struct grammar_state {
    struct grammar *grammar; /* NULL: not begun */
    uint32_t at;             /* state of the automaton, pinned */
};

void grammar_state_init(struct grammar_state *state, struct grammar *grammar); /* takes a reference */
void grammar_state_copy(struct grammar_state *to, const struct grammar_state *from);
void grammar_state_free(struct grammar_state *state);

/* Goes on by one token. STATUS_INVALID (and the state stays): the mask doesn't have it. An EOS id that the mask has
 * ends the state: nothing is allowed behind it. */
MUST_CHECK enum status grammar_advance(struct grammar_state *state, uint32_t id);
/* Goes on by bytes that are no whole token (the rest of one that something else ended in). STATUS_INVALID: as above. */
MUST_CHECK enum status grammar_advance_bytes(struct grammar_state *state, struct bytes bytes);
/* Fills grammar_mask_words words, bit id % 32 of word id / 32, and returns how many ids are allowed; 0 only when ended.
 */
size_t grammar_mask(struct grammar_state *state, uint32_t *bits);
/* Whether grammar_advance would succeed. */
bool grammar_allows(struct grammar_state *state, uint32_t id);
bool grammar_accepting(struct grammar_state *state); /* the bytes so far are a whole document */
bool grammar_finished(struct grammar_state *state);  /* … and nothing but EOS can follow, or EOS came */

/* Appends what may still follow as GBNF, for another project's sampler: see grammar/gbnf.h. The state has not ended. */
MUST_CHECK enum status grammar_write_rest(struct grammar_state *state, const char *token_open, const char *token_close,
                                          struct buf *out);

#endif
