/* grammar/schema/schema: a JSON schema as builder nodes.
 *
 * The documents are those that validate against the schema, in one canonical spelling: keys in the schema's order and
 * additional ones behind them, escapes only where JSON needs them, bounded digits (docs/reference/api.md has the
 * rules). A keyword that is not known, or a use of one that can't be built exactly, says nothing, unless the options
 * are strict: then it is recorded as the builder's failure with the keyword and the JSON pointer of its place. Pure;
 * bounded by the builder's guards and by SCHEMA_BYTES_MAX. */
#ifndef SHOAL_GRAMMAR_SCHEMA_SCHEMA_H
#define SHOAL_GRAMMAR_SCHEMA_SCHEMA_H

#include "grammar/automaton/builder.h"
#include "grammar/automaton/options.h"

enum { SCHEMA_BYTES_MAX = 8 << 20, SCHEMA_NESTING_MAX = 64 };

/* Root node of the documents; 0 after a failure, which builder_status tells. Sets the builder's nesting. */
uint32_t schema_build(struct builder *builder, struct bytes source, const struct grammar_options *options);

/* How a model writes a tool's arguments, where that is not JSON. All members are nodes; either `quote` or `key` is 0. */
struct schema_markup {
    uint32_t text;  /* any string: it has no escapes, so it can't contain the markup that ends it */
    uint32_t quote; /* around every string, at any depth; plain keys stand bare */
    /* The outermost object has no braces or commas. A member is key, its name, text_value, a string and value_end, or has
     * json_value and JSON in place of those two. */
    uint32_t key, text_value, json_value, value_end;
};

/* Those of the documents that are objects (of {}, any object), in that markup; NULL: as JSON. */
uint32_t schema_build_objects(struct builder *builder, struct bytes source, const struct grammar_options *options,
                              const struct schema_markup *markup);

#endif
