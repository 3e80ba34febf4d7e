/* openai_responses: see openai_responses.h. */
#include "router/responses/openai_responses.h"

#include "base/check.h"
#include "router/openai/answer/openai_summary.h"
#include "router/openai/openai_values.h"
#include "router/responses/openai_responses_input.h"
#include "router/responses/openai_responses_offer.h"

static openai_field_write write_limit, write_text, write_include;
static openai_field_write nothing_kept, not_in_background, write_top, write_generate;

static const struct openai_translated fields[] = {
    {"input", openai_pass_over}, /* with the instructions: openai_responses_messages */
    {"instructions", openai_pass_over},   {"max_output_tokens", write_limit}, {"text", write_text},
    {"tools", openai_pass_over}, /* with those in the input, and the choice: openai_responses_offer */
    {"tool_choice", openai_pass_over},    {"include", write_include},         {"previous_response_id", nothing_kept},
    {"conversation", nothing_kept},       {"prompt", nothing_kept},           {"background", not_in_background},
    {"top_logprobs", write_top},          {"store", openai_pass_over}, /* by responses_stored */
    {"truncation", openai_pass_over}, /* the answer says "disabled": what is too long is refused */
    {"max_tool_calls", openai_pass_over}, {"generate", write_generate},
};

/* A chat's own names for the above, and what only a chat has. */
static const char *const chats_only[] = {"messages",
                                         "max_tokens",
                                         "max_completion_tokens",
                                         "response_format",
                                         "logprobs",
                                         "functions",
                                         "n",
                                         "function_call",
                                         "modalities",
                                         "audio",
                                         "prediction",
                                         "reasoning_effort",
                                         "verbosity"};

static const char *const names[][2] = {
    {"response_format.json_schema", "text.format"}, /* before its beginning */
    {"response_format", "text.format"},
    {"max_completion_tokens", "max_output_tokens"},
    {"reasoning_effort", "reasoning.effort"},
    {"tool_choice.function.name", "tool_choice.name"},
    {"].function.", "]."},
    {"messages", "input"},
};

const struct openai_translation openai_responses = {.fields = fields,
                                                    .fields_count = COUNT_OF(fields),
                                                    .chats_only = chats_only,
                                                    .chats_only_count = COUNT_OF(chats_only),
                                                    .names = names,
                                                    .names_count = COUNT_OF(names)};

static bool write_tools(struct openai_request *request, struct json *chat, struct openai_error *error)
{
    struct responses_offer offer;
    const bool ok = responses_offer_read(&offer, request->original, &request->ignored, error) &&
                    responses_offer_write(&offer, json_get(request->original, "tool_choice"), chat, error);
    responses_offer_free(&offer);
    return ok;
}

bool openai_responses_begin(struct openai_request *request, struct openai_error *error)
{
    struct json *chat = json_new_object();
    request->original = request->root;
    request->root = chat;
    struct json *messages = NULL;
    if (!openai_translate(&openai_responses, request, chat, error) || !write_tools(request, chat, error) ||
        (messages = openai_responses_messages(request, error)) == NULL) {
        return false;
    }
    openai_put(chat, "messages", messages);
    if (request->summarizes) {
        openai_summary_ask(request, (struct bytes){0});
    }
    return true;
}

bool openai_responses_begin_count(struct openai_request *request, struct openai_error *error)
{
    request->wish = OPENAI_WISH_IDS;
    request->only_count = true;
    request->count_object = "response.input_tokens";
    return openai_responses_begin(request, error);
}

bool openai_responses_begin_compact(struct openai_request *request, struct openai_error *error)
{
    request->summarizes = true;
    return openai_responses_begin(request, error) &&
           (!json_bool(json_get(request->root, "stream"), false) ||
            openai_unsupported(error, "stream",
                               "is not supported here: end the input of /v1/responses with a 'compaction_trigger'"));
}

/* ---- fields */

static bool nothing_kept(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                         struct openai_error *error)
{
    (void)request;
    (void)value;
    (void)chat;
    return strcmp(name, "previous_response_id") == 0
               ? openai_not_stored(error, name, name)
               : openai_unsupported(error, name, "is not supported: send the whole conversation in 'input'");
}

static bool not_in_background(struct openai_request *request, const char *name, const struct json *value,
                              struct json *chat, struct openai_error *error)
{
    (void)request;
    (void)chat;
    return json_kind(value) == JSON_FALSE ||
           openai_unsupported(error, name, "is not supported: stream the response, or use /v1/batches");
}

/* False only warms the prefix cache. */
static bool write_generate(struct openai_request *request, const char *name, const struct json *value,
                           struct json *chat, struct openai_error *error)
{
    (void)chat;
    request->only_scores = !json_bool(value, true);
    return openai_read_bool(&(bool){false}, name, value, error);
}

/* Whoever wants the likeliest tokens wants to see them, with `include` or without. */
static bool write_top(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                      struct openai_error *error)
{
    (void)request;
    (void)error;
    openai_put(chat, name, json_share(value));
    if (json_integer(value, 0) > 0) {
        openai_put(chat, "logprobs", json_new_bool(true));
    }
    return true;
}

static bool write_limit(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                        struct openai_error *error)
{
    int64_t number;
    if (!openai_read_integer(&number, 1, UINT32_MAX, name, value, error)) {
        return false;
    }
    if (json_bool(json_get(request->original, "generate"), true)) {
        openai_put(chat, "max_completion_tokens", json_share(value));
    }
    return true;
}

/* {"format": {"type", "name", "schema", "strict"}, "verbosity"}: a chat has the schema in an object of its own. */
static bool write_text(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                       struct openai_error *error)
{
    static const char *const known[] = {"format", "verbosity"}, *const inside[] = {"name", "description", "schema",
                                                                                   "strict"};
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    if (json_kind(json_get(value, "verbosity")) != JSON_NULL) {
        openai_put(chat, "verbosity", json_share(json_get(value, "verbosity")));
    }
    const struct json *format = json_get(value, "format");
    if (json_kind(format) == JSON_NULL) {
        return true;
    }
    if (json_kind(format) != JSON_OBJECT) {
        return openai_wrong_type(error, "text.format", "an object", openai_kind_name(format));
    }
    if (!json_is_string(json_get(format, "type"), "json_schema")) {
        openai_put(chat, "response_format", json_share(format));
        return true;
    }
    struct json *made = json_new_object(), *schema = json_new_object();
    openai_put(made, "type", json_share(json_get(format, "type")));
    openai_put(made, "json_schema", schema);
    for (size_t i = 0; i < COUNT_OF(inside); i++) {
        openai_put(schema, inside[i], json_share(json_get(format, inside[i])));
    }
    openai_put(chat, "response_format", made);
    return true;
}

static bool write_include(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                          struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of strings", openai_kind_name(value));
    }
    for (size_t i = 0; i < json_count(value); i++) {
        const struct json *one = json_at(value, i);
        if (json_kind(one) != JSON_STRING) {
            return openai_wrong_type(error, name, "an array of strings", openai_kind_name(one));
        }
        if (json_is_string(one, "message.output_text.logprobs")) {
            openai_put(chat, "logprobs", json_new_bool(true));
        }
        /* The others are about tools that nobody runs here. */
        request->wants_thoughts = request->wants_thoughts || json_is_string(one, "reasoning.encrypted_content");
    }
    return true;
}
