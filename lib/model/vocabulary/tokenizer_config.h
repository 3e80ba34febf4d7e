/* model/vocabulary/tokenizer_config: what tokenizer_config.json and its older companions change in a tokenizer, with the
 * precedence that transformers gives them. Pure. */
#ifndef SHOAL_MODEL_VOCABULARY_TOKENIZER_CONFIG_H
#define SHOAL_MODEL_VOCABULARY_TOKENIZER_CONFIG_H

#include "model/desc.h"

/* A token's text, from a string or an object with `content`. */
struct bytes tokenizer_config_token(const struct json *token);
/* Takes in special_tokens_map.json, which may be NULL. */
void tokenizer_config_merge(struct json *config, const struct json *map);
/* Adds to desc->named_tokens. One that is empty, too long or too many is left out. */
void tokenizer_config_name_token(struct model_desc *desc, struct bytes name, struct bytes text);
/* Adds those that transformers gives to chat templates. */
void tokenizer_config_name_tokens(const struct json *config, struct model_desc *desc);
/* Amends a tokenizer that has been read: added tokens, BERT's case and accents, a space in front. `added` is
 * added_tokens.json or NULL. A token whose id another one has is left out; model/formats/review names it. */
MUST_CHECK enum status tokenizer_config_apply(const struct json *config, const struct json *added,
                                              struct model_desc *desc, struct error *error);

#endif
