/* grammar/maker: a model's grammars: its vocabulary's tables and its cache of compiled sources, made when first needed.
 *
 * Any thread, several at once. The tables take a tenth of a second for large vocabularies. */
#ifndef SHOAL_GRAMMAR_MAKER_H
#define SHOAL_GRAMMAR_MAKER_H

#include "grammar/grammar.h"
#include "model/desc.h"

struct grammar_maker;

/* `desc` must outlive it. Keeps at most count_max compiled grammars. */
struct grammar_maker *grammar_maker_new(const struct model_desc *desc, size_t count_max);
void grammar_maker_free(struct grammar_maker *maker); /* no call may be under way; NULL is fine */
/* UNSUPPORTED: the model has no vocabulary or no end id; so say all calls then. */
MUST_CHECK enum status grammar_maker_prepare(struct grammar_maker *maker, struct error *error);
/* As grammar_cache_get. */
MUST_CHECK enum status grammar_maker_get(struct grammar_maker *maker, enum grammar_kind kind, struct bytes source,
                                         const struct grammar_options *options, struct grammar **out,
                                         struct error *error);
size_t grammar_maker_mask_words(const struct grammar_maker *maker); /* once it is prepared */

#endif
