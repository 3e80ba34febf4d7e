/* grammar/schema/schema_spell: how the parts of a document are written: white space, strings, keys and given values, in JSON
 * or in a model's markup (struct schema_markup). Functions return builder nodes; failures stay in the builder. */
#ifndef SHOAL_GRAMMAR_SCHEMA_SCHEMA_SPELL_H
#define SHOAL_GRAMMAR_SCHEMA_SCHEMA_SPELL_H

#include "grammar/schema/schema_parts.h"

uint32_t spell_line_break(struct schema *schema);
uint32_t spell_comma(struct schema *schema); /* with the white space after it */
uint32_t spell_colon(struct schema *schema);

bool spell_has_own_quotes(const struct schema *schema);
uint32_t spell_quoted(struct schema *schema, uint32_t inside);
/* Without escapes; nothing if the markup can't hold it. */
uint32_t spell_raw(struct schema *schema, struct bytes text);

bool spell_fits_in_tag(struct bytes key);
uint32_t spell_key(struct schema *schema, struct bytes key);
/* The keys that markup can have besides the declared ones, whose node is `any_declared`. JSON spells them alike. */
uint32_t spell_other_keys(struct builder *builder, const struct bytes *declared, size_t count, uint32_t any_declared);
/* Its value is one of the strings `texts` or of the JSON values `others`. */
uint32_t spell_member_in_tags(struct schema *schema, uint32_t key, uint32_t texts, uint32_t others);

uint32_t spell_value(struct schema *schema, const struct json *value);
uint32_t spell_values(struct schema *schema, const struct schema_shape *shape); /* any of its enum or const */

#endif
