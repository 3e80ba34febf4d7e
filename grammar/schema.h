/* grammar/schema: a JSON schema as builder nodes.
 *
 * The documents are those that validate against the schema, in one canonical spelling: keys in the schema's order and
 * additional ones behind them, escapes only where JSON needs them, bounded digits (docs/reference/api.md has the
 * rules). A keyword
 * that is not known, or a use of one that can't be built exactly, says nothing, unless the options are strict: then it
 * is recorded as the builder's failure with the keyword and the JSON pointer of its place. Pure; bounded by the builder's
 * guards and by SCHEMA_BYTES_MAX. */
#ifndef SHOAL_GRAMMAR_SCHEMA_H
#define SHOAL_GRAMMAR_SCHEMA_H

#include "grammar/builder.h"
#include "grammar/grammar.h"

enum { SCHEMA_BYTES_MAX = 8 << 20, SCHEMA_NESTING_MAX = 64 };

/* Root node of the documents; 0 after a failure, which builder_status tells. Sets the builder's nesting. */
uint32_t schema_build(struct builder *builder, struct bytes source, const struct grammar_options *options);
/* Those of the documents that are objects: of {}, any object. */
uint32_t schema_build_objects(struct builder *builder, struct bytes source, const struct grammar_options *options);

#endif
