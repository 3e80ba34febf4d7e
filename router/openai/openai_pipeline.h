/* router/openai/openai_pipeline: the router's part of an embedding model's or a reranker's pipeline (model/sentence.h): prompts,
 * length and dimensions, and the fields prompt_name and normalize. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_PIPELINE_H
#define SHOAL_ROUTER_OPENAI_OPENAI_PIPELINE_H

#include "router/openai/openai_request.h"
#include "router/openai/text_model.h"

/* For text_model_open: fills prompt_tokens. */
void openai_pipeline_open(struct text_model *text);
/* What makes the answers to plain requests differ between the two readings of one folder; NULL: nothing does. */
const char *openai_pipeline_difference(const struct text_model *full, const struct text_model *legacy);
/* The longest text, given what the replicas take; 0: not known. */
uint64_t openai_pipeline_context(const struct text_model *text, uint64_t capacity);

/* Once the model is known. The legacy pipeline adds the two fields to *ignored. False: *error is the client's answer. */
bool openai_pipeline_settle(const struct text_model *text, struct openai_request *request,
                            struct openai_ignored *ignored, struct openai_error *error);
/* The prompt that goes in front of the request's text of that index; NULL: none. */
const struct sentence_prompt *openai_pipeline_prompt(const struct openai_request *request, size_t index);
/* How many of that text's first tokens pooling leaves out. */
uint32_t openai_pipeline_unpooled(const struct text_model *text, const struct openai_request *request, size_t index);
/* The field for which the request needs PROTO_FEATURE_POOLING; NULL: it doesn't. */
const char *openai_pipeline_needs(const struct text_model *text, const struct openai_request *request);
/* Appends the ids of a prompt and a client's text. Control tokens match only in the prompt. */
MUST_CHECK enum status openai_pipeline_encode(const struct tokenizer *tokenizer, const char *prompt, struct bytes text,
                                              bool is_bare, struct ids *out, struct error *error);

#endif
