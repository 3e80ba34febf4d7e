/* openai_pipeline: see openai_pipeline.h. */
#include "router/openai/openai_pipeline.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "router/openai/openai_values.h"

static enum status push_around(const struct tokenizer *tokenizer, bool behind, struct ids *out)
{
    const uint32_t *ids;
    const size_t count = tokenizer_around(tokenizer, behind, &ids);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < count && status == STATUS_OK; i++) {
        status = ids_push(out, ids[i]);
    }
    return status;
}

enum status openai_pipeline_encode(const struct tokenizer *tokenizer, const char *prompt, struct bytes text,
                                   bool is_bare, struct ids *out, struct error *error)
{
    const struct span client = {strlen(prompt), strlen(prompt) + text.length};
    struct buf joined;
    buf_init(&joined, client.end + 1);
    buf_append_text(&joined, prompt);
    buf_append_bytes(&joined, text);
    enum status status = is_bare ? STATUS_OK : push_around(tokenizer, false, out);
    if (status == STATUS_OK) {
        status = tokenizer_encode(tokenizer, buf_bytes(&joined), TOKENIZER_SPECIALS_SPANS, &client, text.length > 0,
                                  out, error);
    }
    buf_free(&joined);
    return status != STATUS_OK || is_bare ? status : push_around(tokenizer, true, out);
}

/* Empty on a failure. */
static struct ids ids_of(const struct text_model *text, const char *prompt)
{
    struct ids ids;
    ids_init(&ids, TEXT_MODEL_IDS_MAX);
    if (openai_pipeline_encode(text->tokenizer, prompt, BYTES_LITERAL(""), false, &ids, &(struct error){0}) !=
        STATUS_OK) {
        ids.count = 0;
    }
    return ids;
}

/* sentence-transformers counts the prompt's tokens alone, less a special one at their end. */
void openai_pipeline_open(struct text_model *text)
{
    const struct sentence *sentence = sentence_of(text->desc);
    text->prompt_tokens = sentence->skips_prompt ? mem_new_array(uint32_t, sentence->prompts_count) : NULL;
    for (size_t i = 0; text->prompt_tokens != NULL && i < sentence->prompts_count; i++) {
        struct ids ids = ids_of(text, sentence->prompts[i].text);
        const bool ends = ids.count > 0 && tokenizer_is_control(text->tokenizer, ids.data[ids.count - 1]);
        text->prompt_tokens[i] = (uint32_t)(ids.count - ends);
        ids_free(&ids);
    }
}

/* The probe has what normalizers and pre-tokenizers disagree about: case, accents, Chinese, digits and spaces. */
static bool tokenize_alike(const struct text_model *a, const struct text_model *b)
{
    static const char probe[] = "The Quick fox's  caf\xc3\xa9, \xc3\x89T\xc3\x89 a\xe4\xb8\xad\xe6\x96\x87 12345\n";
    const struct vocab *x = a->desc->vocab, *y = b->desc->vocab;
    struct ids first = ids_of(a, probe), second = ids_of(b, probe);
    bool is_alike = x->count == y->count && bytes_equal(bytes_of(first.data, first.count * sizeof(uint32_t)),
                                                        bytes_of(second.data, second.count * sizeof(uint32_t)));
    for (size_t i = 0; is_alike && i < x->count; i++) { /* the only added tokens that match in a client's text */
        is_alike = (x->tokens[i].kind == VOCAB_USER_DEFINED) == (y->tokens[i].kind == VOCAB_USER_DEFINED);
    }
    ids_free(&first);
    ids_free(&second);
    return is_alike;
}

const char *openai_pipeline_difference(const struct text_model *full, const struct text_model *legacy)
{
    const struct sentence *sentence = sentence_of(full->desc);
    return sentence->default_prompt != NULL && sentence->default_prompt->text[0] != '\0' ? "default prompt"
           : sentence->dimensions > 0                                                    ? "truncate_dim"
           : sentence->activation > SENTENCE_IDENTITY                                    ? "activation_fn"
           : !tokenize_alike(full, legacy) ? (sentence->lowers ? "do_lower_case" : "tokenizer settings")
           : sentence->tokens_max > 0      ? "length limit"
           : sentence->truncates_left      ? "truncation_side"
                                           : NULL;
}

uint64_t openai_pipeline_context(const struct text_model *text, uint64_t capacity)
{
    const uint64_t limit = sentence_of(text->desc)->tokens_max;
    return limit > 0 && (capacity == 0 || limit < capacity) ? limit : capacity;
}

static bool refuse_name(const struct sentence *sentence, struct openai_error *error)
{
    struct buf names;
    buf_init(&names, 256);
    for (size_t i = 0; i < sentence->prompts_count; i++) {
        buf_printf(&names, "%s'%s'", i > 0 ? ", " : "", sentence->prompts[i].name);
    }
    openai_fail(error, 400, "invalid_value", "prompt_name", "Invalid 'prompt_name': the model's prompts are %s.",
                names.length > 0 ? buf_text(&names) : "none");
    buf_free(&names);
    return false;
}

/* The first of the names that the model has, or else its default. */
static const struct sentence_prompt *first_of(const struct sentence *sentence, const char *const *names)
{
    const struct sentence_prompt *found = NULL;
    for (; *names != NULL && found == NULL; names++) {
        found = sentence_find_prompt(sentence, bytes_of_text(*names));
    }
    return found != NULL ? found : sentence->default_prompt;
}

static bool choose_prompts(const struct sentence *sentence, struct openai_request *request, struct openai_error *error)
{
    const struct json *name = json_get(request->root, "prompt_name");
    const bool is_named = json_kind(name) != JSON_NULL;
    const struct sentence_prompt *chosen =
        is_named ? sentence_find_prompt(sentence, json_string(name)) : sentence->default_prompt;
    struct openai_pipeline *pipeline = &request->pipeline;
    if (is_named && chosen == NULL) {
        return refuse_name(sentence, error);
    }
    for (size_t i = 0; is_named && i < request->prompts_count; i++) {
        if (request->prompts[i].ids != NULL) {
            return openai_unsupported(error, "prompt_name", "is only supported with texts, not with token ids");
        }
    }
    pipeline->query_prompt = chosen;
    pipeline->prompt = request->rerank.is_paired ? NULL : chosen;
    if (request->rerank.is_asked && !request->rerank.is_paired) {
        pipeline->query_prompt = is_named ? chosen : first_of(sentence, (const char *[]){"query", NULL});
        pipeline->prompt = first_of(sentence, (const char *[]){"document", "passage", "corpus", NULL});
    }
    return true;
}

/* With these, other APIs choose among a model's prompts, each in words of its own. */
static bool check_purpose(const struct sentence *sentence, const struct openai_request *request,
                          struct openai_error *error)
{
    static const char *const fields[] = {"input_type", "task"};
    bool has_choice = false;
    for (size_t i = 0; i < sentence->prompts_count; i++) {
        has_choice |= sentence->prompts[i].text[0] != '\0';
    }
    if (!has_choice || request->rerank.is_asked || json_kind(json_get(request->root, "prompt_name")) != JSON_NULL) {
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        if (json_kind(json_get(request->root, fields[i])) != JSON_NULL) {
            return openai_unsupported(error, fields[i],
                                      "is not supported: choose the model's prompt with 'prompt_name'");
        }
    }
    return true;
}

bool openai_pipeline_settle(const struct text_model *text, struct openai_request *request,
                            struct openai_ignored *ignored, struct openai_error *error)
{
    const struct sentence *sentence = sentence_of(text->desc);
    const char *field = json_kind(json_get(request->root, "normalize")) != JSON_NULL ? "normalize" : "use_activation";
    const struct json *normalize = request->rerank.is_asked ? NULL : json_get(request->root, field);
    struct openai_pipeline *pipeline = &request->pipeline;
    bool normalizes = true;
    request->context_tokens = openai_pipeline_context(text, request->context_tokens);
    if (request->kind != OPENAI_EMBEDDING) {
        return true;
    }
    if (pipeline->is_legacy) {
        if (json_kind(normalize) != JSON_NULL) {
            openai_ignore(ignored, "", bytes_of_text(field));
        }
        if (json_kind(json_get(request->root, "prompt_name")) != JSON_NULL) {
            openai_ignore(ignored, "", BYTES_LITERAL("prompt_name"));
        }
        return true;
    }
    if (json_kind(normalize) != JSON_NULL && !openai_read_bool(&normalizes, field, normalize, error)) {
        return false;
    }
    pipeline->is_unscaled = !normalizes;
    pipeline->keeps_norm = !normalizes && !sentence->normalizes;
    pipeline->activation = sentence->activation == SENTENCE_IDENTITY ? SENTENCE_SIGMOID : sentence->activation;
    request->dimensions = request->dimensions > 0 ? request->dimensions : (uint32_t)sentence->dimensions;
    if (request->truncation.side == OPENAI_SIDE_USUAL && sentence->truncates_left) {
        request->truncation.side = OPENAI_SIDE_LEFT;
    }
    return check_purpose(sentence, request, error) && choose_prompts(sentence, request, error);
}

const struct sentence_prompt *openai_pipeline_prompt(const struct openai_request *request, size_t index)
{
    const bool is_query = request->rerank.is_asked && index == request->rerank.documents_count;
    const struct sentence_prompt *prompt = is_query ? request->pipeline.query_prompt : request->pipeline.prompt;
    return prompt != NULL && prompt->text[0] != '\0' && request->prompts[index].ids == NULL ? prompt : NULL;
}

uint32_t openai_pipeline_unpooled(const struct text_model *text, const struct openai_request *request, size_t index)
{
    const struct sentence_prompt *prompt = openai_pipeline_prompt(request, index);
    return prompt != NULL && text->prompt_tokens != NULL ? text->prompt_tokens[prompt - text->desc->sentence->prompts]
                                                         : 0;
}

const char *openai_pipeline_needs(const struct text_model *text, const struct openai_request *request)
{
    for (size_t i = 0; i < request->prompts_count; i++) {
        if (openai_pipeline_unpooled(text, request, i) > 0) {
            return "prompt_name";
        }
    }
    return request->pipeline.keeps_norm ? "normalize" : NULL;
}
