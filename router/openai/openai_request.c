/* openai_request: see openai_request.h. The table stands first, the readers of single fields behind it. */
#include "router/openai/openai_request.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "router/openai/openai_models.h"
#include "router/openai/openai_prompts.h"
#include "router/openai/openai_rerank.h"
#include "router/openai/openai_tier.h"
#include "router/openai/openai_tokens.h"
#include "router/openai/openai_truncate.h"
#include "router/openai/openai_values.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"

enum { CHAT_TOP_MAX = 20, COMPLETION_TOP_MAX = 20 };

/* Reads one field that is present and not null. */
typedef bool field_read(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error);

static field_read read_messages, read_template_kwargs, read_stream, read_stream_options, read_max_tokens, read_sampling,
    read_stop, read_budget, read_skip_specials, read_include_stop, read_return_ids;
static field_read only_false, only_empty, only_text_modality, only_no_call, ignored, listed;
static field_read read_tools, read_generation_prompt, read_continue, read_tool_format, read_reasoning_format,
    read_format_field, read_effort, read_logprobs, read_top_logprobs, read_n, read_best_of, read_echo, read_first_token;

static const struct field {
    const char *name;
    int where;
    field_read *read;
} fields[] = {
    {"model", FOR_ALL, openai_read_model},
    {"models", FOR_ALL, openai_read_models},
    {"messages", FOR_CHAT, read_messages},
    {"prompt", FOR_COMPLETION, openai_read_prompts},
    {"input", FOR_EMBEDDING, openai_read_prompts},
    {"dimensions", FOR_EMBEDDING, openai_read_dimensions},
    {"encoding_format", FOR_EMBEDDING, openai_read_encoding},
    {"normalize", FOR_EMBEDDING, ignored}, /* both by openai_pipeline_settle */
    {"prompt_name", FOR_EMBEDDING | FOR_RERANK, ignored},
    {"query", FOR_RERANK, openai_read_query},
    {"documents", FOR_RERANK, ignored}, /* both by openai_rerank_check */
    {"rank_fields", FOR_RERANK, ignored},
    {"top_n", FOR_RERANK, openai_read_top_n},
    {"top_k", FOR_RERANK, openai_read_top_n},
    {"max_tokens_per_doc", FOR_RERANK, openai_read_document_tokens},
    {"return_documents", FOR_RERANK, openai_read_return_documents},
    {"use_activation", FOR_RERANK, openai_read_activation},
    {"stream", FOR_BOTH, read_stream},
    {"stream_options", FOR_BOTH, read_stream_options},
    {"max_tokens", FOR_BOTH, read_max_tokens},
    {"max_completion_tokens", FOR_CHAT, read_max_tokens},
    {"temperature", FOR_BOTH, read_sampling},
    {"top_p", FOR_BOTH, read_sampling},
    {"seed", FOR_BOTH, read_sampling},
    {"frequency_penalty", FOR_BOTH, read_sampling},
    {"presence_penalty", FOR_BOTH, read_sampling},
    {"logit_bias", FOR_BOTH, read_sampling},
    {"tools", FOR_CHAT, read_tools}, /* all three by openai_tools_read */
    {"tool_choice", FOR_CHAT, read_tools},
    {"parallel_tool_calls", FOR_CHAT, read_tools},
    {"stop", FOR_BOTH, read_stop},
    {"response_format", FOR_BOTH, read_format_field},
    /* Beyond the public API, as other servers of open models have them. */
    {"top_k", FOR_BOTH, read_sampling},
    {"min_p", FOR_BOTH, read_sampling},
    {"ignore_eos", FOR_BOTH, read_sampling},
    {"repetition_penalty", FOR_BOTH, read_sampling},
    {"min_tokens", FOR_BOTH, read_sampling},
    {"stop_token_ids", FOR_BOTH, read_sampling},
    {"chat_template_kwargs", FOR_CHAT, read_template_kwargs},
    {"add_generation_prompt", FOR_CHAT, read_generation_prompt},
    {"continue_final_message", FOR_CHAT, read_continue},
    {"documents", FOR_CHAT, openai_read_documents},
    {"thinking_token_budget", FOR_CHAT, read_budget},
    {"skip_special_tokens", FOR_BOTH, read_skip_specials},
    {"include_stop_str_in_output", FOR_BOTH, read_include_stop},
    {"return_token_ids", FOR_BOTH, read_return_ids},
    {"tool_call_format", FOR_CHAT, read_tool_format},
    {"reasoning_format", FOR_CHAT, read_reasoning_format},
    {"guided_json", FOR_BOTH, read_format_field},
    {"guided_regex", FOR_BOTH, read_format_field},
    {"guided_choice", FOR_BOTH, read_format_field},
    {"guided_grammar", FOR_BOTH, read_format_field},
    {"structured_outputs", FOR_BOTH, read_format_field},
    {"json_whitespace", FOR_BOTH, read_format_field},
    {"truncate_prompt_tokens", FOR_PROMPTS, openai_read_truncation},
    {"truncation_side", FOR_PROMPTS, openai_read_truncation_side},
    {"first_token_ms", FOR_BOTH, read_first_token},
    {"cache_salt", FOR_ALL, openai_read_salt},
    {"n", FOR_BOTH, read_n},
    {"best_of", FOR_COMPLETION, read_best_of},
    {"echo", FOR_COMPLETION, read_echo},
    {"suffix", FOR_COMPLETION, openai_read_suffix},
    {"logprobs", FOR_BOTH, read_logprobs},
    {"top_logprobs", FOR_CHAT, read_top_logprobs},
    {"reasoning_effort", FOR_CHAT, read_effort},
    {"service_tier", FOR_BOTH, openai_read_tier},
    {"priority", FOR_PROMPTS, openai_read_priority},
    /* Not done: the neutral value only. */
    {"functions", FOR_CHAT, only_empty},
    {"function_call", FOR_CHAT, only_no_call},
    {"modalities", FOR_CHAT, only_text_modality},
    {"audio", FOR_CHAT, only_empty},
    {"web_search_options", FOR_CHAT, only_empty},
    /* Likewise, of other servers: without them the answer would be another one. */
    {"echo", FOR_CHAT, only_false},
    {"use_beam_search", FOR_BOTH, only_false},
    {"grammar", FOR_BOTH, only_empty},
    {"json_schema", FOR_BOTH, only_empty},
    /* Of /tokenize, beside those of a chat or a completion; of /detokenize. */
    {"add_special_tokens", FOR_IDS | FOR_COMPLETION | FOR_EMBEDDING, openai_read_special_tokens},
    {"add_special_tokens", FOR_CHAT, ignored}, /* by text_model_encode */
    {"return_token_strs", FOR_IDS, openai_read_token_strings},
    {"tokens", FOR_TEXT, openai_read_tokens},
    /* Hints, and what changes nothing about the answer. */
    {"prediction", FOR_BOTH, ignored}, /* by text_model_predict */
    {"store", FOR_BOTH, ignored},
    {"user", FOR_ALL, ignored},
    {"metadata", FOR_ALL, ignored},
    {"safety_identifier", FOR_ALL, ignored},
    {"prompt_cache_key", FOR_BOTH, ignored},
    {"prompt_cache_retention", FOR_BOTH, ignored}, /* all three by openai_marks_read */
    {"prompt_cache_options", FOR_ALL, ignored},
    {"cache_control", FOR_ALL, ignored},
    /* Where they mean nothing, these count as unknown rather than as a mistake. */
    {"thinking_token_budget", FOR_ALL, listed},
    {"skip_special_tokens", FOR_ALL, listed},
    {"include_stop_str_in_output", FOR_ALL, listed},
    {"return_token_ids", FOR_ALL, listed},
    {"add_special_tokens", FOR_ALL, listed},
};

static int place_of(const struct openai_request *request)
{
    static const int places[] = {
        [OPENAI_CHAT] = FOR_CHAT, [OPENAI_COMPLETION] = FOR_COMPLETION, [OPENAI_EMBEDDING] = FOR_EMBEDDING};
    if (request->wish == OPENAI_WISH_TEXT) {
        return FOR_TEXT;
    }
    if (request->rerank.is_asked) {
        return FOR_RERANK;
    }
    return places[request->kind] | (request->wish == OPENAI_WISH_IDS ? FOR_IDS : 0);
}

static const struct field *find_field(struct bytes name, int where)
{
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        if ((fields[i].where & where) != 0 && bytes_equal(name, bytes_of_text(fields[i].name))) {
            return &fields[i];
        }
    }
    return NULL;
}

/* What else other servers know is left to openai_servers; what belongs to another endpoint that makes text is a
 * mistake. */
static bool pass_over(struct openai_request *request, struct bytes name, const struct json *value,
                      struct openai_error *error)
{
    static const struct {
        int where;
        const char *path;
    } endpoints[] = {{FOR_CHAT, "chat/completions"}, {FOR_COMPLETION, "completions"}};
    for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
        const struct field *elsewhere = find_field(name, endpoints[i].where);
        if (elsewhere != NULL) {
            return openai_fail(error, 400, "unknown_parameter", elsewhere->name,
                               "Unknown parameter: '%s'. It belongs to /v1/%s.", elsewhere->name, endpoints[i].path);
        }
    }
    return openai_servers_read(request, place_of(request), name, value, error);
}

static bool read_fields(struct openai_request *request, struct openai_error *error)
{
    void *at = NULL;
    struct bytes name;
    const struct json *value;
    if (!openai_synonyms_apply(request, place_of(request), error)) {
        return false;
    }
    while (json_next(request->root, &at, &name, &value)) {
        const struct field *field = find_field(name, place_of(request));
        if (json_kind(value) == JSON_NULL) {
            continue;
        }
        if (field == NULL && !pass_over(request, name, value, error)) {
            return false;
        }
        if (field != NULL && !field->read(request, field->name, value, error)) {
            openai_synonyms_name(request, place_of(request), error);
            return false;
        }
    }
    return true;
}

static bool check_chat(struct openai_request *request, struct openai_error *error)
{
    if (!openai_context_build(request, error)) {
        return false;
    }
    const struct json *prompt = json_get(request->root, "add_generation_prompt");
    if (request->continue_final_message) {
        if (json_bool(prompt, false)) {
            return openai_fail(error, 400, "invalid_value", "continue_final_message",
                               "Invalid 'continue_final_message': it can't be combined with 'add_generation_prompt'.");
        }
        const struct json *messages = json_get(request->context, "messages");
        if (!json_is_string(json_get(json_at(messages, json_count(messages) - 1), "role"), "assistant")) {
            return openai_fail(error, 400, "invalid_value", "continue_final_message",
                               "Invalid 'continue_final_message': the last message is not an assistant message.");
        }
        request->add_generation_prompt = false;
    }
    return true;
}

/* An answer that a grammar ends, and what would contradict it. */
static bool check_bound(const struct openai_request *request, struct openai_error *error)
{
    const struct openai_format *format = &request->format;
    const bool forced = request->tools.choice >= OPENAI_CHOOSE_REQUIRED;
    if (request->sampling.ignore_eos && (format->kind != PROTO_GRAMMAR_NONE || forced)) {
        return openai_fail(
            error, 400, "invalid_value", "ignore_eos",
            "Invalid 'ignore_eos': it can't be combined with '%s', which decides where the response ends.",
            forced ? "tool_choice" : format->param);
    }
    return true;
}

/* How many answers are made. */
static bool check_choices(struct openai_request *request, struct openai_error *error)
{
    if (request->best_of == 0) {
        request->best_of = request->n;
    }
    if (request->best_of < request->n) {
        return openai_fail(error, 400, "invalid_value", "best_of",
                           "Invalid 'best_of': it must be at least 'n', which is %u.", request->n);
    }
    if (request->best_of > request->n && request->stream) {
        return openai_fail(error, 400, "invalid_value", "best_of",
                           "Invalid 'best_of': the best of several choices can't be streamed.");
    }
    if (openai_request_prompts(request) * request->best_of > OPENAI_CHOICES_MAX) {
        return openai_fail(error, 400, "invalid_value", "n",
                           "Invalid 'n': got %zu choices in total, but the maximum is %d.",
                           openai_request_prompts(request) * request->best_of, OPENAI_CHOICES_MAX);
    }
    return true;
}

/* What only the whole request can tell. */
static bool check_whole(struct openai_request *request, struct openai_error *error)
{
    if (request->model.length == 0 && request->wish == OPENAI_WISH_ANSWER) {
        return openai_missing(error, "model"); /* others may leave it out where there is but one */
    }
    const char *asked = openai_request_param(request);
    if (json_kind(json_get(request->root, asked)) == JSON_NULL) {
        return openai_missing(error, asked);
    }
    if (request->rerank.is_asked && !openai_rerank_check(request, error)) {
        return false;
    }
    if (request->wish != OPENAI_WISH_ANSWER && !openai_tokens_check(request, error)) {
        return false;
    }
    if ((request->kind == OPENAI_CHAT && !check_chat(request, error)) || !check_bound(request, error) ||
        !check_choices(request, error)) {
        return false;
    }
    openai_marks_read(request);
    const struct json *options = json_get(request->root, "stream_options");
    if (json_kind(options) != JSON_NULL && !request->stream) {
        return openai_fail(error, 400, NULL, "stream_options",
                           "The 'stream_options' parameter is only allowed when 'stream' is enabled.");
    }
    if (request->max_tokens != 0 && request->sampling.min_tokens > request->max_tokens) {
        return openai_fail(error, 400, "invalid_value", "min_tokens",
                           "Invalid 'min_tokens': %u is greater than 'max_tokens', which is %u.",
                           request->sampling.min_tokens, request->max_tokens);
    }
    if (request->kind == OPENAI_EMBEDDING) {
        request->only_scores = true;
        request->max_tokens = 1;
        return true;
    }
    if (request->only_scores && request->kind == OPENAI_COMPLETION && !request->echo) {
        return openai_fail(error, 400, "integer_below_min_value", "max_tokens",
                           "Invalid 'max_tokens': 0 is only allowed with 'echo', to score a prompt.");
    }
    request->only_scores |= json_bool(json_get(json_get(request->root, "prompt_cache_options"), "prewarm"), false);
    if (request->only_scores) {
        request->max_tokens = 1; /* which nobody gets to see */
    }
    if (request->kind == OPENAI_COMPLETION && request->max_tokens == 0) {
        request->max_tokens = OPENAI_COMPLETION_TOKENS_DEFAULT;
    }
    return true;
}

bool openai_request_read(struct openai_request *request, enum openai_kind kind, struct bytes body,
                         struct openai_error *error)
{
    return openai_request_translate(request, kind, NULL, body, error);
}

bool openai_request_translate(struct openai_request *request, enum openai_kind kind, openai_translator *translate,
                              struct bytes body, struct openai_error *error)
{
    openai_request_init(request, kind);
    return openai_request_parse(request, body, error) && openai_request_finish(request, translate, error);
}

void openai_request_init(struct openai_request *request, enum openai_kind kind)
{
    *request = (struct openai_request){
        .kind = kind,
        .n = 1,
        .add_generation_prompt = true,
        .tool_format = -1,
        .reasoning_format = -1,
        .tools = {.parallel = true},
    };
    openai_sampling_init(&request->sampling);
}

bool openai_request_parse(struct openai_request *request, struct bytes body, struct openai_error *error)
{
    struct error why = {0};
    if (input_json(body, &request->root, &why) != STATUS_OK) {
        return openai_fail(error, 400, NULL, NULL, "We could not parse the JSON body of your request: %.300s",
                           why.text);
    }
    if (json_kind(request->root) == JSON_OBJECT) {
        return true;
    }
    openai_fail(error, 400, NULL, NULL, "The body must be a JSON object, but it is %s.",
                openai_kind_name(request->root));
    openai_request_free(request);
    return false;
}

bool openai_request_finish(struct openai_request *request, openai_translator *translate, struct openai_error *error)
{
    openai_tokens_begin(request);
    if ((translate == NULL || translate(request, error)) && read_fields(request, error) &&
        check_whole(request, error)) {
        return true;
    }
    openai_request_free(request);
    return false;
}

const char *openai_request_param(const struct openai_request *request)
{
    static const char *const params[] = {
        [OPENAI_CHAT] = "messages", [OPENAI_COMPLETION] = "prompt", [OPENAI_EMBEDDING] = "input"};
    return request->wish == OPENAI_WISH_TEXT ? "tokens"
           : request->rerank.is_asked        ? "documents"
                                             : params[request->kind];
}

size_t openai_request_prompts(const struct openai_request *request)
{
    return MAX_OF(request->prompts_count, (size_t)1);
}

void openai_request_free(struct openai_request *request)
{
    if (request->defaults != NULL) {
        openai_request_free(request->defaults);
        mem_free(request->defaults);
    }
    json_free(request->stored.body);
    buf_free(&request->stored.wanted);
    buf_free(&request->stored.input);
    buf_free(&request->passed.audio);
    json_free(request->passed.fields);
    mem_free(request->prompts);
    json_free(request->questions);
    openai_tools_free(&request->tools);
    openai_ignored_free(&request->ignored);
    openai_images_free(&request->images);
    openai_sampling_free(&request->sampling);
    json_free(request->context);
    json_free(request->root);
    json_free(request->original);
    *request = (struct openai_request){0};
}

static bool read_messages(struct openai_request *request, const char *name, const struct json *value,
                          struct openai_error *error)
{
    (void)request; /* openai_context_build takes it, when all else is known */
    (void)name;
    (void)value;
    (void)error;
    return true;
}

/* One call reads all three; whichever comes first in the body makes it. */
static bool read_tools(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error)
{
    static const char *const known[] = {"type", "function", "allowed_tools"}, *const known_inside[] = {"name"};
    if (strcmp(name, "tool_choice") == 0 && json_kind(value) == JSON_OBJECT) {
        openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
        openai_ignore_others(&request->ignored, "tool_choice.function", json_get(value, "function"), known_inside,
                             COUNT_OF(known_inside));
    }
    openai_tools_free(&request->tools);
    return openai_tools_read(&request->tools, request->root, OPENAI_AGENT_TOOLS_MAX, error);
}

static bool read_format_field(struct openai_request *request, const char *name, const struct json *value,
                              struct openai_error *error)
{
    return openai_format_read(&request->format, name, value, &request->ignored, error);
}

static bool read_generation_prompt(struct openai_request *request, const char *name, const struct json *value,
                                   struct openai_error *error)
{
    return openai_read_bool(&request->add_generation_prompt, name, value, error);
}

static bool read_continue(struct openai_request *request, const char *name, const struct json *value,
                          struct openai_error *error)
{
    return openai_read_bool(&request->continue_final_message, name, value, error);
}

/* "auto" or one of `count` names. */
static bool read_format(int *out, const char *(*name_of)(int), int count, const char *name, const struct json *value,
                        struct openai_error *error)
{
    for (int i = -1; i < count; i++) {
        if (json_is_string(value, i < 0 ? "auto" : name_of(i))) {
            *out = i;
            return true;
        }
    }
    return openai_fail(error, 400, "invalid_value", name, "Invalid '%s': unknown format '%.64s'.", name,
                       json_text(value) != NULL ? json_text(value) : openai_kind_name(value));
}

static const char *tool_format_name(int format)
{
    return toolcall_format_name((enum toolcall_format)format);
}

static const char *thinking_format_name(int format)
{
    return reasoning_format_name((enum reasoning_format)format);
}

static bool read_tool_format(struct openai_request *request, const char *name, const struct json *value,
                             struct openai_error *error)
{
    return read_format(&request->tool_format, tool_format_name, TOOLCALL_FORMAT_COUNT, name, value, error);
}

static bool read_reasoning_format(struct openai_request *request, const char *name, const struct json *value,
                                  struct openai_error *error)
{
    return read_format(&request->reasoning_format, thinking_format_name, REASONING_FORMAT_COUNT, name, value, error);
}

static int format_named(struct bytes named, const char *(*name_of)(int), int count)
{
    for (int i = 0; i < count; i++) {
        if (named.length > 0 && bytes_equal(named, bytes_of_text(name_of(i)))) {
            return i;
        }
    }
    return -1;
}

void openai_request_settle(struct openai_request *request, bool client_specials, struct bytes tool_format,
                           struct bytes reasoning_format)
{
    request->client_specials = client_specials;
    if (request->tool_format < 0) {
        request->tool_format = format_named(tool_format, tool_format_name, TOOLCALL_FORMAT_COUNT);
    }
    if (request->reasoning_format < 0) {
        request->reasoning_format = format_named(reasoning_format, thinking_format_name, REASONING_FORMAT_COUNT);
    }
}

static bool read_template_kwargs(struct openai_request *request, const char *name, const struct json *value,
                                 struct openai_error *error)
{
    (void)request; /* openai_context_build takes it */
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    return true;
}

static bool read_n(struct openai_request *request, const char *name, const struct json *value,
                   struct openai_error *error)
{
    int64_t number = 0;
    const bool read = openai_read_integer(&number, 1, OPENAI_N_MAX, name, value, error);
    request->n = (uint32_t)number;
    return read;
}

static bool read_echo(struct openai_request *request, const char *name, const struct json *value,
                      struct openai_error *error)
{
    return openai_read_bool(&request->echo, name, value, error);
}

static bool read_best_of(struct openai_request *request, const char *name, const struct json *value,
                         struct openai_error *error)
{
    int64_t number = 0;
    const bool read = openai_read_integer(&number, 1, OPENAI_BEST_OF_MAX, name, value, error);
    request->best_of = (uint32_t)number;
    return read;
}

static bool read_stream(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error)
{
    return openai_read_bool(&request->stream, name, value, error);
}

static bool read_stream_options(struct openai_request *request, const char *name, const struct json *value,
                                struct openai_error *error)
{
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    bool obfuscation; /* padding against traffic analysis: not done, and no part of the result */
    const struct {
        const char *name, *param;
        bool *into;
    } options[] = {{"include_usage", "stream_options.include_usage", &request->include_usage},
                   {"include_obfuscation", "stream_options.include_obfuscation", &obfuscation}};
    const char *known[COUNT_OF(options)];
    for (size_t i = 0; i < COUNT_OF(options); i++) {
        const struct json *option = json_get(value, options[i].name);
        known[i] = options[i].name;
        if (json_kind(option) != JSON_NULL && !openai_read_bool(options[i].into, options[i].param, option, error)) {
            return false;
        }
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    return true;
}

static bool read_first_token(struct openai_request *request, const char *name, const struct json *value,
                             struct openai_error *error)
{
    int64_t number;
    if (!openai_read_integer(&number, 1, OPENAI_FIRST_TOKEN_MS_MAX, name, value, error)) {
        return false;
    }
    request->first_token_ms = (uint32_t)number;
    return true;
}

/* max_tokens and max_completion_tokens mean the same here; both may be given if they agree. */
static bool read_max_tokens(struct openai_request *request, const char *name, const struct json *value,
                            struct openai_error *error)
{
    int64_t number = 0;
    const int least = request->kind == OPENAI_COMPLETION ? 0 : 1;
    if (!openai_read_integer(&number, least, UINT32_MAX, name, value, error)) {
        return false;
    }
    request->only_scores = number == 0;
    if (request->max_tokens != 0 && request->max_tokens != (uint32_t)number) {
        return openai_fail(error, 400, "invalid_value", name,
                           "Invalid '%s': 'max_tokens' and 'max_completion_tokens' differ; use only one of them.",
                           name);
    }
    request->max_tokens = (uint32_t)number;
    return true;
}

static bool read_sampling(struct openai_request *request, const char *name, const struct json *value,
                          struct openai_error *error)
{
    return openai_sampling_read(&request->sampling, name, value, error);
}

static bool read_one_stop(struct openai_request *request, const char *param, const struct json *value,
                          struct openai_error *error)
{
    if (json_kind(value) != JSON_STRING) {
        return openai_wrong_type(error, param, "a string", openai_kind_name(value));
    }
    struct bytes text = json_string(value);
    if (text.length == 0 || text.length > OPENAI_STOP_BYTES_MAX) {
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid '%s': a stop string must have 1 to %d bytes, but this one has %zu.", param,
                           OPENAI_STOP_BYTES_MAX, text.length);
    }
    request->stop[request->stop_count++] = text;
    return true;
}

static bool read_stop(struct openai_request *request, const char *name, const struct json *value,
                      struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY) {
        if (json_kind(value) != JSON_STRING) {
            return openai_wrong_type(error, name, "a string or an array of strings", openai_kind_name(value));
        }
        return read_one_stop(request, name, value, error);
    }
    if (json_count(value) > OPENAI_STOPS_MAX) {
        return openai_fail(error, 400, "array_above_max_length", name,
                           "Invalid 'stop': array too long. Expected an array with maximum length %d, but got one with "
                           "length %zu instead.",
                           OPENAI_STOPS_MAX, json_count(value));
    }
    for (size_t i = 0; i < json_count(value); i++) {
        char param[OPENAI_PARAM_MAX];
        (void)snprintf(param, sizeof(param), "stop[%zu]", i);
        if (!read_one_stop(request, param, json_at(value, i), error)) {
            return false;
        }
    }
    return true;
}

static bool ignored(struct openai_request *request, const char *name, const struct json *value,
                    struct openai_error *error)
{
    (void)request;
    (void)name;
    (void)value;
    (void)error;
    return true;
}

static bool neutral(bool is_neutral, const char *name, const char *why, struct openai_error *error)
{
    return is_neutral || openai_unsupported(error, name, why);
}

static bool only_false(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error)
{
    (void)request;
    return neutral(json_kind(value) == JSON_FALSE, name, "is only supported with the value false", error);
}

static bool only_empty(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error)
{
    (void)request;
    enum json_kind kind = json_kind(value);
    bool empty = (kind == JSON_ARRAY || kind == JSON_OBJECT) ? json_count(value) == 0
                                                             : kind == JSON_STRING && json_string(value).length == 0;
    return neutral(empty, name, "is not supported", error);
}

static bool only_text_modality(struct openai_request *request, const char *name, const struct json *value,
                               struct openai_error *error)
{
    (void)request;
    bool text = json_kind(value) == JSON_ARRAY && json_count(value) == 1 && json_is_string(json_at(value, 0), "text");
    return neutral(text, name, "is only supported with the value [\"text\"]", error);
}

static bool only_no_call(struct openai_request *request, const char *name, const struct json *value,
                         struct openai_error *error)
{
    (void)request;
    return neutral(json_is_string(value, "none") || json_is_string(value, "auto"), name,
                   "is not supported: use 'tools' and 'tool_choice'", error);
}

/* A completion says how many, a chat only that they are wanted. */
static bool read_logprobs(struct openai_request *request, const char *name, const struct json *value,
                          struct openai_error *error)
{
    int64_t top = 0;
    bool wanted = false;
    if (json_kind(value) == JSON_FALSE) {
        return true;
    }
    if (request->kind == OPENAI_COMPLETION && !openai_read_integer(&top, 0, COMPLETION_TOP_MAX, name, value, error)) {
        return false;
    }
    if (request->kind == OPENAI_CHAT && !openai_read_bool(&wanted, name, value, error)) {
        return false;
    }
    request->scores = MAX_OF(request->scores, 1 + (uint32_t)top);
    return true;
}

static bool read_top_logprobs(struct openai_request *request, const char *name, const struct json *value,
                              struct openai_error *error)
{
    int64_t top = 0;
    if (!openai_read_integer(&top, 0, CHAT_TOP_MAX, name, value, error)) {
        return false;
    }
    if (top > 0 && json_kind(json_get(request->root, "logprobs")) != JSON_TRUE) {
        return openai_fail(error, 400, "invalid_value", name,
                           "Invalid '%s': it is only allowed when 'logprobs' is true.", name);
    }
    request->scores = top > 0 ? 1 + (uint32_t)top : request->scores;
    return true;
}

/* A word that some templates know; openai_context_build hands it over. */
static bool read_effort(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error)
{
    (void)request;
    return json_kind(value) == JSON_STRING || openai_wrong_type(error, name, "a string", openai_kind_name(value));
}

/* -1 is no limit, as in vLLM. */
static bool read_budget(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error)
{
    int64_t number = 0;
    const bool read = openai_read_integer(&number, -1, INT32_MAX, name, value, error);
    request->thinking_budget = (uint32_t)(number + 1);
    return read;
}

static bool listed(struct openai_request *request, const char *name, const struct json *value,
                   struct openai_error *error)
{
    (void)value, (void)error;
    openai_ignore(&request->ignored, "", bytes_of_text(name));
    return true;
}

static bool read_skip_specials(struct openai_request *request, const char *name, const struct json *value,
                               struct openai_error *error)
{
    request->shows_specials = !json_bool(value, true);
    return openai_read_bool(&(bool){false}, name, value, error);
}

static bool read_include_stop(struct openai_request *request, const char *name, const struct json *value,
                              struct openai_error *error)
{
    return openai_read_bool(&request->shows_stop, name, value, error);
}

static bool read_return_ids(struct openai_request *request, const char *name, const struct json *value,
                            struct openai_error *error)
{
    return request->original != NULL ? listed(request, name, value, error)
                                     : openai_read_bool(&request->returns_ids, name, value, error);
}

bool openai_request_is_portable(const struct openai_request *asked)
{
    bool is = asked->wish == OPENAI_WISH_ANSWER && asked->kind != OPENAI_EMBEDDING && !asked->only_scores &&
              asked->suffix.length == 0 && asked->sampling.biases_count == 0 && asked->sampling.stop_ids_count == 0;
    for (size_t i = 0; i < asked->prompts_count && is; i++) {
        is = asked->prompts[i].ids == NULL;
    }
    return is;
}
