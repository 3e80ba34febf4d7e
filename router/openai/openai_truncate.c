/* openai_truncate: see openai_truncate.h. */
#include "router/openai/openai_truncate.h"

#include <string.h>

#include "base/check.h"
#include "router/openai/openai_values.h"

bool openai_read_truncation(struct openai_request *request, const char *name, const struct json *value,
                            struct openai_error *error)
{
    return openai_read_integer(&request->truncation.tokens, -1, UINT32_MAX, name, value, error);
}

bool openai_read_truncation_side(struct openai_request *request, const char *name, const struct json *value,
                                 struct openai_error *error)
{
    const bool is_left = json_is_string(value, "left");
    request->truncation.side = is_left ? OPENAI_SIDE_LEFT : OPENAI_SIDE_RIGHT;
    return is_left || json_is_string(value, "right") ||
           openai_fail(error, 400, "invalid_value", name, "Invalid '%s': expected \"left\" or \"right\".", name);
}

bool openai_truncates_left(const struct openai_request *request)
{
    return request->truncation.side == OPENAI_SIDE_USUAL ? request->kind != OPENAI_EMBEDDING
                                                         : request->truncation.side == OPENAI_SIDE_LEFT;
}

size_t openai_truncate_length(const struct text_model *text, const struct openai_request *request, size_t prompt,
                              size_t count, size_t special, struct openai_error *error)
{
    const size_t context = request->context_tokens != 0 ? request->context_tokens : text->desc->context_tokens;
    const bool embeds = request->kind == OPENAI_EMBEDDING;
    if (request->truncation.tokens == 0 && embeds && context > 0 && count > context) {
        char param[OPENAI_PARAM_MAX];
        (void)openai_prompt_param(request, prompt, param);
        openai_fail(error, 400, "context_length_exceeded", param,
                    "This model's maximum context length is %zu tokens. However, '%s' has %zu tokens%s. Please reduce "
                    "its length, or set %s'truncate_prompt_tokens' to -1.",
                    context, param, count, request->rerank.is_paired ? " together with the query" : "",
                    request->rerank.is_asked ? "a lower 'max_tokens_per_doc', or " : "");
        return 0;
    }
    if (request->truncation.tokens == 0) {
        return count;
    }
    /* Where the answer alone fills the context, no cut helps: that is refused later, with its numbers. */
    const size_t answer = embeds ? 0 : MAX_OF(request->clamps_max_tokens ? 0 : request->max_tokens, 1U);
    const size_t room = context > answer + special ? context - answer : count;
    const size_t most = request->truncation.tokens < 0 ? room : MIN_OF(room, (size_t)request->truncation.tokens);
    if (count > most && most <= special) {
        openai_fail(error, 400, "invalid_value", "truncate_prompt_tokens",
                    "Invalid 'truncate_prompt_tokens': %zu leaves no text, since the model adds %zu special tokens.",
                    most, special);
        return 0;
    }
    return MIN_OF(count, most);
}

bool openai_truncate(const struct text_model *text, const struct openai_request *request, size_t prompt,
                     struct ids *ids, struct openai_error *error)
{
    if (request->rerank.is_paired || ids->count == 0) {
        return true;
    }
    const uint32_t *around;
    const bool is_wrapped = request->kind != OPENAI_CHAT && request->prompts[prompt].ids == NULL && !request->bare;
    const size_t front = is_wrapped ? tokenizer_around(text->tokenizer, false, &around) : 0;
    const size_t behind = is_wrapped ? tokenizer_around(text->tokenizer, true, &around) : 0;
    const size_t own =
        prompt < request->rerank.documents_count ? request->rerank.document_tokens : request->rerank.query_tokens;
    const size_t count = own > 0 ? MIN_OF(ids->count, front + own + behind) : ids->count;
    const size_t length = openai_truncate_length(text, request, prompt, count, front + behind, error);
    if (length > 0 && length < ids->count) {
        const size_t from = openai_truncates_left(request) ? front : length - behind; /* the first id that goes */
        memmove(ids->data + from, ids->data + from + (ids->count - length), (length - from) * sizeof(*ids->data));
        ids->count = length;
    }
    return length > 0;
}
