/* text_model: see text_model.h. */
#include "router/openai/text_model.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "model/builtin_templates.h"
#include "model/formats/config.h"
#include "model/formats/review.h"
#include "router/openai/openai_pipeline.h"
#include "router/openai/openai_truncate.h"
#include "router/openai/text_pool.h"
#include "text/chat/template.h"
#include "text/chat/toolcall_detect.h"
#include "text/tokenizer/detok.h"

static char *piece_text(const struct model_desc *desc, int64_t id)
{
    const struct vocab_token *token = id >= 0 ? vocab_token(desc->vocab, (uint32_t)id) : NULL;
    return token != NULL ? mem_strndup((const char *)token->piece.data, token->piece.length) : NULL;
}

static struct template *open_template(struct text_model *text, struct bytes source)
{
    struct template *template;
    struct error why = {0};
    if (template_parse(source, &template, &why) == STATUS_OK) {
        return template;
    }
    if (text->template_error == NULL) {
        text->template_error = mem_strdup(why.text);
    }
    return NULL;
}

/* A chat with tools takes the template that is named tool_use, if the model has it, and others the default one: as in
 * the reference. */
static void open_templates(struct text_model *text)
{
    const struct model_desc *desc = text->desc;
    struct bytes usual = bytes_of(desc->chat_template, desc->chat_template_length);
    struct bytes tools = bytes_of(desc->tool_template, desc->tool_template_length);
    if (desc->chat_template != NULL) {
        text->reasoning = reasoning_format_of(usual);
        text->template = open_template(text, usual);
        text->toolcall = toolcall_detect(text->template, usual);
        if (text->template != NULL && !template_names(text->template, "tools") &&
            !toolcall_syntax(text->toolcall)->unlisted) {
            text->toolcall = TOOLCALL_HERMES; /* the form that tools_text.h teaches */
        }
    }
    if (desc->tool_template != NULL) {
        text->tool_template = open_template(text, tools);
        text->toolcall = toolcall_detect(text->tool_template, tools);
    }
    if (text->template != NULL) {
        conversation_probe(&text->fit, text->template, text->toolcall);
    }
    if (text->tool_template != NULL) {
        conversation_probe(&text->tool_fit, text->tool_template, text->toolcall);
    }
}

static void open_images(struct text_model *text, const char *path)
{
    struct json *config = hf_peek(path, "config.json");
    const int64_t hint =
        json_integer(json_get(config, "image_token_id"), json_integer(json_get(config, "image_token_index"), -1));
    text->has_vision = json_kind(json_get(config, "vision_config")) != JSON_NULL;
    if (text->template != NULL) {
        text->image = chat_images_probe(text->template, text->desc, text->tokenizer, hint);
    }
    json_free(config);
}

/* A model that an earlier release took serves on, and `status` names it. */
static void review(struct text_model *text)
{
    struct review *found = mem_new(struct review);
    review_folder(text->desc, NULL, true, found);
    text->refusal = found->refusal.status != STATUS_OK ? mem_strdup(found->refusal.text) : NULL;
    mem_free(found);
}

static const struct conversation_fit *fit_for(const struct text_model *text, const struct openai_request *request)
{
    enum json_kind tools = json_kind(json_get(request->context, "tools"));
    return text->desc->tool_template != NULL && tools == JSON_ARRAY ? &text->tool_fit : &text->fit;
}

static void free_text(struct text_model *text)
{
    template_free(text->template);
    template_free(text->tool_template);
    grammar_maker_free(text->grammars);
    text_reuse_free(text->reuse);
    if (text->pooled != NULL) {
        text_pool_release(text->pooled);
    } else {
        tokenizer_free(text->tokenizer);
    }
    if (text->desc != NULL) {
        model_close(text->desc);
    }
    mem_free(text->prompt_tokens);
    mem_free(text->template_error);
    mem_free(text->refusal);
    mem_free(text->bos_token);
    mem_free(text->eos_token);
    mem_free(text);
}

static enum status open_tokenizer(struct text_pool *pool, struct text_model *text, struct error *error)
{
    const enum status status = pool != NULL && text->desc->vocab != NULL
                                   ? text_pool_take(pool, &text->desc, &text->pooled, error)
                                   : tokenizer_new(text->desc, &text->tokenizer, error);
    if (text->pooled != NULL) {
        text->tokenizer = text->pooled->tokenizer;
        text->marks = text->pooled->marks;
        text->infill = text->pooled->infill;
        text->reuse = text_reuse_share(text->pooled->pool->turns, text->tokenizer);
    } else if (status == STATUS_OK) {
        marks_init(&text->marks, text->tokenizer);
        infill_init(&text->infill, text->tokenizer);
        text->reuse = text_reuse_new(text->tokenizer, TEXT_MODEL_REUSE_BYTES_MAX);
    }
    return status;
}

static enum status open_text(struct text_pool *pool, const char *path, struct bytes chat_template, bool is_legacy,
                             struct text_model **out, struct error *error)
{
    struct text_model *text = mem_new(struct text_model);
    text->users = 1;
    const struct model_options options = {.vocab_only = true, .is_legacy = is_legacy};
    enum status status = model_open(path, &options, &text->desc, error);
    status = status == STATUS_OK ? builtin_templates_apply(text->desc, chat_template, error) : status;
    status = status == STATUS_OK ? open_tokenizer(pool, text, error) : status;
    if (status != STATUS_OK) {
        free_text(text);
        return status;
    }
    text->grammars = grammar_maker_new(text->desc, TEXT_MODEL_GRAMMARS_MAX);
    text->bos_token = piece_text(text->desc, text->desc->bos_id);
    text->eos_token = text->desc->eos_count > 0 ? piece_text(text->desc, text->desc->eos_ids[0]) : NULL;
    open_templates(text);
    open_images(text, path);
    review(text);
    openai_pipeline_open(text);
    *out = text;
    return STATUS_OK;
}

enum status text_model_open(const char *path, struct text_model **out, struct error *error)
{
    return text_model_open_with(NULL, path, (struct bytes){0}, out, error);
}

enum status text_model_open_with(struct text_pool *pool, const char *path, struct bytes chat_template,
                                 struct text_model **out, struct error *error)
{
    const enum status status = open_text(pool, path, chat_template, false, out, error);
    if (status == STATUS_OK && (*out)->desc->sentence != NULL &&
        open_text(pool, path, chat_template, true, &(*out)->legacy, &(struct error){0}) ==
            STATUS_OK) { /* else 0.3.0 never served it */
        (*out)->difference = openai_pipeline_difference(*out, (*out)->legacy);
    }
    return status;
}

struct text_model *text_model_as(struct text_model *text, bool is_legacy)
{
    return is_legacy && text->legacy != NULL ? text->legacy : text;
}

struct text_model *text_model_hold(struct text_model *text)
{
    CHECK(text->users > 0);
    text->users++;
    return text;
}

void text_model_drop(struct text_model *text)
{
    while (text != NULL) {
        struct text_model *legacy = text->legacy;
        CHECK(text->users > 0);
        if (--text->users > 0) {
            return;
        }
        free_text(text);
        text = legacy;
    }
}

/* What the encoder refuses is the client's text, by its length or form. */
static bool encode_failed(enum status status, const struct error *why, const char *param, struct openai_error *error)
{
    if (status == STATUS_LIMIT) {
        return openai_fail(error, 400, "context_length_exceeded", param,
                           "The prompt has more than %d tokens: far beyond the model's context.", TEXT_MODEL_IDS_MAX);
    }
    return openai_fail(error, 400, "invalid_value", param, "The prompt can't be tokenised: %.300s", why->text);
}

static enum status render(const struct text_model *text, const struct openai_request *request, int64_t wall_s,
                          struct chat_images *images, struct template_result *result, struct error *error)
{
    const struct json *traced[JINJA_TRACES] = {0};
    for (size_t i = 0; i < request->marks.count; i++) {
        traced[i] = openai_mark_value(request, i);
    }
    struct json *marked =
        request->images.are_shown ? openai_images_mark(&request->images, request->context, images) : NULL;
    const struct template_context context = {
        .root = marked != NULL ? marked : request->context,
        .images = marked != NULL ? images : NULL,
        .bos_token = text->bos_token,
        .eos_token = text->eos_token,
        .named_tokens = text->desc->named_tokens,
        .add_generation_prompt = request->add_generation_prompt,
        .continue_final_message = request->continue_final_message,
        .fit_content = true,
        .now_s = wall_s,
        .traced = request->marks.count > 0 ? traced : NULL,
    };
    const enum status status = conversation_render(fit_for(text, request), &context, result, error);
    if (status == STATUS_OK && marked != NULL) {
        chat_images_spell(images, &text->image, result);
    }
    json_free(marked);
    return status;
}

/* The client's spans are those in which no control token may match. */
static struct text_chat chat_of(const struct openai_request *request, const struct template_result *result)
{
    struct text_chat chat = {.text = buf_bytes(&result->text),
                             .spans = result->spans,
                             .spans_count = request->client_specials ? 0 : result->spans_count};
    memcpy(chat.tenant, request->cache_key, sizeof(chat.tenant));
    return chat;
}

/* After the ids are kept for later turns, whose images may differ under the same text. */
static bool place_images(const struct text_model *text, const struct openai_request *request,
                         const struct chat_images *marked, struct ids *prompt, struct openai_error *error)
{
    if (!request->images.are_shown) {
        return openai_images_omit(&request->images, request->model, "shoal's own engine has no vision encoder", NULL,
                                  error);
    }
    return request->wish != OPENAI_WISH_ANSWER ||
           openai_images_place(&request->images, marked, text->image.placeholder, prompt) ||
           openai_fail(
               error, 400, "invalid_value", "messages",
               "The prompt must have one placeholder for each image. Either a message spells %s, which the model "
               "reads as a token, or the chat template leaves an image out.",
               text->image.text);
}

static bool encode_chat(const struct text_model *text, const struct openai_request *request, int64_t wall_s,
                        struct ids *out, size_t *marked, struct openai_error *error)
{
    if (!openai_servers_fit_token_path(request, error)) {
        return false;
    }
    if (request->passed.media_count > 0) {
        return openai_fail(error, 400, "invalid_value", request->passed.media_at,
                           "Invalid '%s': audio and video need a model that is served with --pass chat.",
                           request->passed.media_at);
    }
    if (fit_for(text, request)->template == NULL) {
        return openai_fail(
            error, 400, "invalid_value", "messages",
            "The model does not support chat: %.300s. Use /v1/completions, or ask an operator to set --chat-template "
            "or --pass chat.",
            text->template_error != NULL ? text->template_error : "it has no chat template");
    }
    const uint32_t *around;
    if (json_bool(json_get(request->root, "add_special_tokens"), false) &&
        tokenizer_around(text->tokenizer, false, &around) + tokenizer_around(text->tokenizer, true, &around) > 0) {
        return openai_unsupported(error, "add_special_tokens",
                                  "is not supported for chats: the chat template adds the special tokens");
    }
    struct template_result result = {0};
    struct error why = {0};
    struct chat_images images;
    enum status status = render(text, request, wall_s, &images, &result, &why);
    bool ok = status == STATUS_OK;
    if (!ok) {
        openai_fail(error, 400, "invalid_value", "messages", "The model's chat template rejected the messages: %.300s",
                    why.text);
    } else {
        struct text_chat chat = chat_of(request, &result);
        for (chat.places = marked; chat.places_count < request->marks.count; chat.places_count++) {
            marked[chat.places_count] = openai_mark_offset(request, chat.places_count, &result);
        }
        status = text_prefix_reuse(text->reuse, &chat, out, &why);
        ok = status == STATUS_OK || encode_failed(status, &why, "messages", error);
    }
    template_result_free(&result);
    return ok && place_images(text, request, &images, out, error);
}

void text_model_encode_before(const struct text_model *text, const struct openai_request *request, struct bytes probe,
                              int64_t wall_s, struct ids *out)
{
    struct template_result result = {0};
    struct error why = {0};
    const uint8_t *found =
        render(text, request, wall_s, &(struct chat_images){0}, &result, &why) == STATUS_OK && result.text.length > 0
            ? memmem(result.text.data, result.text.length, probe.data, probe.length)
            : NULL;
    const size_t length = found != NULL ? (size_t)(found - result.text.data) : 0;
    size_t count = 0;
    for (; count < result.spans_count && result.spans[count].begin < length; count++) {
        result.spans[count].end = MIN_OF(result.spans[count].end, length);
    }
    result.text.length = length;
    result.spans_count = count;
    struct text_chat chat = chat_of(request, &result);
    chat.is_part = true;
    if (length > 0 && text_prefix_reuse(text->reuse, &chat, out, &why) != STATUS_OK) {
        out->count = 0;
    }
    template_result_free(&result);
}

/* Makes the messages uniform, as those that came with the request are. */
static bool add_messages(struct openai_request *request, struct bytes added)
{
    struct json *raw = NULL, *messages = NULL;
    struct openai_error refused;
    struct error why;
    bool ok = json_parse(added, &raw, &why) == STATUS_OK &&
              (messages = openai_messages_build(raw, request, &refused)) != NULL &&
              json_extend(request->context, "messages", messages);
    json_free(raw);
    json_free(messages);
    return ok;
}

void text_model_prepare(const struct text_model *text, struct openai_request *request, struct bytes added,
                        int64_t wall_s)
{
    struct template_result result = {0};
    struct error why;
    request->add_generation_prompt = false;
    if (add_messages(request, added) &&
        render(text, request, wall_s, &(struct chat_images){0}, &result, &why) == STATUS_OK) {
        const struct text_chat chat = chat_of(request, &result);
        text_reuse_prepare(text->reuse, &chat, TEXT_MODEL_FRESH_BYTES_MAX);
    }
    template_result_free(&result);
}

static bool encode_ids(const struct text_model *text, const struct json *ids, const char *param, struct ids *out,
                       struct openai_error *error)
{
    size_t vocab_size = tokenizer_vocab_size(text->tokenizer);
    for (size_t i = 0; i < json_count(ids); i++) {
        int64_t id = json_integer(json_at(ids, i), -1);
        if (id < 0 || (uint64_t)id >= vocab_size) {
            return openai_fail(error, 400, "invalid_value", param,
                               "Invalid '%s': token id %lld is not in the model's vocabulary of %zu.", param,
                               (long long)id, vocab_size);
        }
        if (ids_push(out, (uint32_t)id) != STATUS_OK) {
            return encode_failed(STATUS_LIMIT, NULL, param, error);
        }
    }
    return true;
}

/* A raw prompt is its client's own template, who could send the IDs as well. Beside a suffix, it is a file's text that
 * goes into ours, like a message. */
static enum tokenizer_specials specials_of(const struct openai_request *request)
{
    const bool are_tokens = request->suffix.length > 0 ? request->client_specials : !request->text_prompts;
    return are_tokens && request->kind == OPENAI_COMPLETION ? TOKENIZER_SPECIALS_ALL : TOKENIZER_SPECIALS_NONE;
}

/* A text or ids, and nothing around them. */
static bool encode_bare(const struct text_model *text, const struct openai_request *request,
                        const struct openai_prompt *prompt, const char *param, struct ids *out,
                        struct openai_error *error)
{
    struct error why = {0};
    if (prompt->ids != NULL) {
        return encode_ids(text, prompt->ids, param, out, error);
    }
    const enum status status =
        tokenizer_encode(text->tokenizer, prompt->text, specials_of(request), NULL, 0, out, &why);
    return status == STATUS_OK || encode_failed(status, &why, param, error);
}

static bool encode_infill(const struct text_model *text, const struct openai_request *request,
                          const struct openai_prompt *prompt, struct ids *out, struct openai_error *error)
{
    if (!text->infill.is_known) {
        return openai_unsupported(error, "suffix",
                                  "is not supported by this model: its vocabulary has no fill-in-the-middle tokens");
    }
    struct ids prefix, suffix;
    ids_init(&prefix, out->max);
    ids_init(&suffix, out->max);
    const bool ok =
        encode_bare(text, request, prompt, "prompt", &prefix, error) &&
        encode_bare(text, request, &(struct openai_prompt){.text = request->suffix}, "suffix", &suffix, error) &&
        (infill_prompt(&text->infill, text->tokenizer, &prefix, &suffix, out) == STATUS_OK ||
         encode_failed(STATUS_LIMIT, NULL, "prompt", error));
    ids_free(&prefix);
    ids_free(&suffix);
    return ok;
}

void text_model_add_ends(const struct text_model *text, struct openai_request *request)
{
    struct openai_sampling *sampling = &request->sampling;
    if (request->suffix.length == 0 || sampling->ignore_eos) {
        return;
    }
    size_t capacity = sampling->stop_ids_count;
    ARRAY_RESERVE(sampling->stop_ids, capacity, OPENAI_STOP_IDS_MAX);
    for (size_t i = 0; i < text->infill.ends_count && sampling->stop_ids_count < OPENAI_STOP_IDS_MAX; i++) {
        sampling->stop_ids[sampling->stop_ids_count++] = text->infill.ends[i];
    }
}

void text_model_predict(const struct text_model *text, const struct openai_request *request, struct ids *out)
{
    enum { PREDICTION_IDS_MAX = 32768, PREDICTION_BYTES_MAX = 8 * PREDICTION_IDS_MAX };
    const struct json *content = json_get(json_get(request->root, "prediction"), "content");
    struct buf joined;
    ids_init(out, TEXT_MODEL_IDS_MAX);
    buf_init(&joined, JSON_LENGTH_MAX);
    buf_append_bytes(&joined, json_string(content));
    for (size_t i = 0; json_kind(content) == JSON_ARRAY && i < json_count(content); i++) {
        buf_append_bytes(&joined, json_string(json_get(json_at(content, i), "text")));
    }
    size_t length = MIN_OF(joined.length, (size_t)PREDICTION_BYTES_MAX);
    while (length < joined.length && (joined.data[length] & 0xc0) == 0x80) { /* within a character */
        length++;
    }
    const bool is_read =
        length > 0 && tokenizer_encode(text->tokenizer, bytes_of(joined.data, length), TOKENIZER_SPECIALS_NONE, NULL, 0,
                                       out, &(struct error){0}) == STATUS_OK;
    out->count = is_read ? MIN_OF(out->count, (size_t)PREDICTION_IDS_MAX) : 0;
    buf_free(&joined);
}

/* Ids that the request names itself. */
static bool check_ids(const struct text_model *text, const struct openai_sampling *sampling, struct openai_error *error)
{
    const size_t vocab_size = tokenizer_vocab_size(text->tokenizer);
    const char *param = NULL;
    uint64_t wrong = 0;
    for (size_t i = 0; i < sampling->biases_count && param == NULL; i++) {
        wrong = sampling->biases[i].id;
        param = wrong >= vocab_size ? "logit_bias" : NULL;
    }
    for (size_t i = 0; i < sampling->stop_ids_count && param == NULL; i++) {
        wrong = sampling->stop_ids[i];
        param = wrong >= vocab_size ? "stop_token_ids" : NULL;
    }
    return param == NULL || openai_fail(error, 400, "invalid_value", param,
                                        "Invalid '%s': token id %llu is not in the model's vocabulary of %zu.", param,
                                        (unsigned long long)wrong, vocab_size);
}

/* Clients such as lm-eval learn the ids of /tokenizer_info's tokens by sending each one alone to /tokenize. -1: the prompt
 * is not such a question. */
static int64_t named_id(const struct text_model *text, const struct openai_request *request, size_t prompt)
{
    const struct bytes given = request->prompts[prompt].text;
    if (request->wish != OPENAI_WISH_IDS || !request->bare) {
        return -1;
    }
    if (text->eos_token != NULL && bytes_equal(given, bytes_of_text(text->eos_token))) {
        return text->desc->eos_ids[0];
    }
    return text->bos_token != NULL && bytes_equal(given, bytes_of_text(text->bos_token)) ? text->desc->bos_id : -1;
}

bool text_model_encode(const struct text_model *text, const struct openai_request *request, size_t prompt,
                       int64_t wall_s, struct ids *out, struct openai_error *error)
{
    return text_model_encode_marked(text, request, prompt, wall_s, out, (size_t[PINS_MARKS_MAX]){0}, error);
}

bool text_model_encode_marked(const struct text_model *text, const struct openai_request *request, size_t prompt,
                              int64_t wall_s, struct ids *out, size_t marked[PINS_MARKS_MAX],
                              struct openai_error *error)
{
    const struct sentence_prompt *lead = openai_pipeline_prompt(request, prompt);
    char param[OPENAI_PARAM_MAX];
    bool ok;
    (void)openai_prompt_param(request, prompt, param);
    if (request->kind == OPENAI_CHAT) {
        struct openai_request one = *request;
        one.context = openai_context_of(request, prompt);
        ok = encode_chat(text, &one, wall_s, out, marked, error);
        json_free(one.context);
    } else if (lead != NULL) {
        struct error why = {0};
        const enum status status = openai_pipeline_encode(text->tokenizer, lead->text, request->prompts[prompt].text,
                                                          request->bare, out, &why);
        ok = status == STATUS_OK || encode_failed(status, &why, param, error);
    } else if (request->suffix.length > 0) {
        ok = encode_infill(text, request, &request->prompts[prompt], out, error);
    } else if (request->prompts[prompt].ids == NULL && named_id(text, request, prompt) >= 0) {
        ok = ids_push(out, (uint32_t)named_id(text, request, prompt)) == STATUS_OK ||
             encode_failed(STATUS_LIMIT, NULL, param, error);
    } else if (request->prompts[prompt].ids != NULL || request->bare) {
        ok = encode_bare(text, request, &request->prompts[prompt], param, out, error);
    } else {
        struct error why = {0};
        const enum status status =
            tokenizer_encode_around(text->tokenizer, request->prompts[prompt].text, specials_of(request), out, &why);
        ok = status == STATUS_OK || encode_failed(status, &why, param, error);
    }
    ok = ok && check_ids(text, &request->sampling, error);
    if (ok && out->count == 0 && request->wish == OPENAI_WISH_ANSWER && !request->rerank.is_paired) {
        return request->kind == OPENAI_EMBEDDING
                   ? openai_fail(error, 400, "invalid_value", param, "The %s is empty.", param)
                   : openai_fail(error, 400, "invalid_value", param, "The %s is empty: there is nothing to continue.",
                                 request->kind == OPENAI_CHAT ? "prompt" : param);
    }
    return ok && openai_truncate(text, request, prompt, out, error);
}

enum toolcall_format text_model_calls(const struct text_model *text, const struct openai_request *request)
{
    if (request->tool_format >= 0) {
        return (enum toolcall_format)request->tool_format;
    }
    const struct openai_tools *tools = &request->tools;
    const bool bound = tools->choice >= OPENAI_CHOOSE_REQUIRED ||
                       (tools->choice == OPENAI_CHOOSE_AUTO && request->format.kind != PROTO_GRAMMAR_NONE);
    return text->toolcall == TOOLCALL_NONE && bound ? TOOLCALL_HERMES : text->toolcall;
}

enum reasoning_format text_model_reasoning(const struct text_model *text, const struct openai_request *request)
{
    if (request->kind != OPENAI_CHAT) {
        return REASONING_NONE;
    }
    return request->reasoning_format < 0 ? text->reasoning : (enum reasoning_format)request->reasoning_format;
}

bool text_model_is_mark(const struct text_model *text, uint32_t id, enum toolcall_format calls,
                        enum reasoning_format thinking)
{
    return marks_have(&text->marks, id, calls, thinking) ||
           marks_have(&text->marks, id, text->toolcall, text->reasoning);
}

bool text_model_thinks(const struct text_model *text, enum reasoning_format format, const struct ids *prompt)
{
    enum { LAST = 24 }; /* a tag has fewer characters, and some blanks may follow it */
    struct detok detok;
    struct buf end;
    if (format == REASONING_NONE) {
        return false;
    }
    buf_init(&end, JSON_LENGTH_MAX);
    detok_init(&detok, text->tokenizer, true);
    detok.show_control = true;
    for (size_t i = prompt->count - MIN_OF(prompt->count, LAST); i < prompt->count; i++) {
        detok_push(&detok, prompt->data[i], &end);
    }
    bool open = reasoning_is_open(format, buf_bytes(&end));
    buf_free(&end);
    return open;
}

bool text_model_is_end(const struct text_model *text, uint32_t id)
{
    for (size_t i = 0; i < text->desc->eos_count; i++) {
        if (text->desc->eos_ids[i] == id) {
            return true;
        }
    }
    return false;
}
