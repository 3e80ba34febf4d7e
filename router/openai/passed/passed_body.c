/* passed_body: see passed_body.h. */
#include "router/openai/passed/passed_body.h"

#include <string.h>

#include "base/array.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/json/writer.h"
#include "model/passed.h"
#include "proto/settings.h"
#include "router/openai/openai_truncate.h"
#include "router/openai/passed/passed_tasks.h"
#include "text/chat/effort.h"
#include "text/chat/message.h"

enum {
    TEMPLATE_TOKENS = 1024 /* that a template may add */,
    PROVIDER_TOKENS = 4096 /* or a provider, to describe its tools */
};

enum { PREAMBLE_TOKENS = 64 /* of a template's own words, as a rule */, SCHEMA_TEXT_BYTES_MAX = 1 << 20 };

struct writing {
    const struct openai_request *asked;
    struct json_writer json;
    struct ids *ids;
    struct json *schema; /* of the answer */
    size_t images;       /* so far */
    uint8_t *digest;     /* of the body's first digested_bytes */
    size_t digested_bytes;
};

/* ---- what is served */

struct text_model *passed_body_model(const char *task_name)
{
    const enum passed_task task = passed_task_named(task_name);
    if (task == PASSED_NONE) {
        return NULL;
    }
    struct text_model *text = mem_new(struct text_model);
    *text = (struct text_model){.desc = model_passed_blank(""), .task = task, .users = 1};
    if (task != PASSED_CHAT) {
        text->desc->pooling = task == PASSED_EMBEDDINGS ? MODEL_POOLING_LAST : MODEL_POOLING_SCORE;
    }
    return text;
}

static enum passed_task task_of(const struct openai_request *asked)
{
    if (asked->passed.only != PASSED_NONE) {
        return asked->passed.only;
    }
    if (asked->kind == OPENAI_EMBEDDING) {
        return asked->rerank.is_asked ? PASSED_RERANK : PASSED_EMBEDDINGS;
    }
    return asked->kind == OPENAI_CHAT && (asked->wish == OPENAI_WISH_ANSWER || asked->only_count) ? PASSED_CHAT
                                                                                                  : PASSED_NONE;
}

bool passed_body_check(const struct openai_request *asked, enum passed_task task, const char *model,
                       struct openai_error *error)
{
    const struct passed_row *row = &passed_rows[task];
    const struct {
        bool is_given;
        const char *name;
    } lost[] = {
        {asked->returns_ids, "return_token_ids"},
        {asked->tool_format >= 0, "tool_call_format"},
        {asked->reasoning_format >= 0 && json_get(asked->root, "reasoning_format") != NULL, "reasoning_format"},
        /* These are arguments of the server's own function, and no variables of its template. */
        {json_get(asked->context, "chat_template") != NULL, "chat_template_kwargs.chat_template"},
        {json_get(asked->context, "tokenize") != NULL, "chat_template_kwargs.tokenize"},
    };
    if (task == PASSED_NONE && asked->passed.only == PASSED_NONE) {
        return openai_servers_fit_token_path(asked, error);
    }
    if (task == PASSED_NONE) {
        return openai_fail(error, 400, "invalid_value", "model",
                           "This endpoint needs a model that is served with --pass %s, and `%s` is not.",
                           passed_rows[asked->passed.only].name, model);
    }
    if (task_of(asked) != task && (row->also & 1U << task_of(asked)) == 0) {
        return openai_fail(error, 400, "invalid_value", "model", "The model `%s` is served with --pass %s: use %s.",
                           model, row->name, row->path);
    }
    for (size_t i = 0; i < COUNT_OF(lost); i++) {
        if (lost[i].is_given) {
            return openai_unsupported(error, lost[i].name, "is not supported by a model that is served with --pass");
        }
    }
    return true;
}

static bool has_remote_reference(const struct json *schema)
{
    struct bytes key;
    const struct json *value;
    bool has = false;
    for (size_t i = 0; json_kind(schema) == JSON_ARRAY && i < json_count(schema) && !has; i++) {
        has = has_remote_reference(json_at(schema, i));
    }
    for (void *at = NULL; !has && json_next(schema, &at, &key, &value);) {
        const bool is_reference = (bytes_is(key, "$ref") || bytes_is(key, "$dynamicRef")) && json_text(value) != NULL;
        has = is_reference ? json_text(value)[0] != '#' : has_remote_reference(value);
    }
    return has;
}

/* A client may send the answer's schema as a string. The caller frees *schema, also after a failure. */
static bool read_schema(const struct openai_request *asked, struct json **schema, struct openai_error *error)
{
    const struct openai_format *format = &asked->format;
    struct error why = {0};
    if (format->kind != PROTO_GRAMMAR_JSON_SCHEMA || json_kind(format->value) != JSON_STRING) {
        *schema = json_share(format->value);
    } else if (json_string(format->value).length > SCHEMA_TEXT_BYTES_MAX) {
        return openai_fail(error, 400, "invalid_value", format->param,
                           "Invalid '%s': send so long a schema as an object.", format->param);
    } else if (json_parse(json_string(format->value), schema, &why) != STATUS_OK) {
        return openai_fail(error, 400, "invalid_value", format->param, "Invalid '%s': %.200s.", format->param,
                           why.text);
    }
    return !(has_remote_reference(*schema) || has_remote_reference(asked->tools.list)) ||
           openai_fail(error, 400, "invalid_value", NULL, "A schema's '$ref' must begin with '#': nothing is fetched.");
}

/* Audio and video have prices of their own. */
static bool check_plain(const struct openai_request *asked, struct openai_ignored *ignored, struct openai_error *error)
{
    static const char why[] = "is not supported by a model of the engine openai or anthropic";
    if (json_get(asked->original != NULL ? asked->original : asked->root, "chat_template_kwargs") != NULL) {
        openai_ignore(ignored, "", BYTES_LITERAL("chat_template_kwargs"));
    }
    if (json_get(asked->context, "documents") != NULL) {
        return openai_unsupported(error, "documents", why);
    }
    return asked->passed.media_count == 0 || openai_unsupported(error, asked->passed.media_at, why);
}

bool passed_body_check_limits(const struct openai_request *asked, struct openai_ignored *ignored,
                              struct openai_error *error)
{
    static const char why[] = "is not supported by a model that is served with --pass, except on vLLM";
    if (asked->passed.has_token_limits || asked->passed.relayed_as.length > 0) {
        return true;
    }
    if (asked->passed.is_plain && !check_plain(asked, ignored, error)) {
        return false;
    }
    if (asked->rerank.query_tokens > 0 || asked->rerank.document_tokens > 0) {
        return openai_unsupported(error, asked->rerank.query_tokens > 0 ? "max_tokens_per_query" : "max_tokens_per_doc",
                                  why);
    }
    if (asked->thinking_budget == 0) {
        return true;
    }
    if (json_get(json_get(asked->original, "thinking"), "budget_tokens") != NULL) {
        openai_tolerate(ignored, "thinking", BYTES_LITERAL("budget_tokens")); /* Anthropic's API demands one */
        return true;
    }
    if (json_kind(json_get(asked->root, "thinking_token_budget")) == JSON_NULL) {
        openai_tolerate(ignored, "", BYTES_LITERAL("thinking_token_budget")); /* the model's default */
        return true;
    }
    openai_unsupported(error, "thinking_token_budget", why);
    openai_synonyms_name(asked, FOR_CHAT, error);
    return false;
}

/* ---- stand-ins */

/* None of them is an image's id. */
static void add_ids(struct writing *it, struct bytes text)
{
    _Static_assert(PASSED_TOKEN_BYTES == 4, "as hash_each_four reads them");
    struct ids *ids = it->ids;
    const size_t whole = MIN_OF(text.length / PASSED_TOKEN_BYTES, TEXT_MODEL_IDS_MAX - ids->count);
    const size_t rest = text.length % PASSED_TOKEN_BYTES;
    if (whole > 0) {
        ARRAY_RESERVE(ids->data, ids->capacity, ids->count + whole);
        hash_each_four(text.data, whole, ids->data + ids->count);
        ids->count += whole;
    }
    if (rest > 0 && ids->count < TEXT_MODEL_IDS_MAX) {
        CHECK(ids_push(ids, (uint32_t)(hash_xx64(text.data + text.length - rest, rest, 0) >> 33)) == STATUS_OK);
    }
}

static struct bytes written_since(const struct writing *it, size_t from)
{
    return bytes_of(it->json.out->data + from, it->json.out->length - from);
}

/* A member that becomes part of the prompt. NULL is left out. */
static void add_prompt_value(struct writing *it, const char *key, const struct json *value)
{
    if (value != NULL) {
        const size_t from = json_add_raw(&it->json, key)->length;
        json_write_value(it->json.out, value);
        add_ids(it, json_kind(value) == JSON_STRING ? json_string(value) : written_since(it, from));
    }
}

static void add_prompt_text(struct writing *it, const char *key, struct bytes text)
{
    json_add_bytes(&it->json, key, text);
    add_ids(it, text);
}

/* ---- a chat's messages */

static void digest_until(struct writing *it, size_t end)
{
    const struct bytes parts[] = {bytes_of(it->digest, it->digested_bytes > 0 ? IMAGE_DIGEST_BYTES : 0),
                                  bytes_of(it->json.out->data + it->digested_bytes, end - it->digested_bytes)};
    crypto_blake2b(it->digest, (struct bytes){0}, parts, COUNT_OF(parts));
    it->digested_bytes = end;
}

/* vLLM's cache of media ignores the salt, and goes by `uuid`. In the body's digest, that name stands for the medium.
 * `identity` is the medium, or its digest. */
static void end_medium(struct writing *it, size_t from, struct bytes identity)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    char name[2 * sizeof(hash) + 1];
    crypto_keyed_digest(hash, it->asked->cache_key, identity);
    digest_until(it, from);
    it->digested_bytes = it->json.out->length;
    crypto_hex(name, hash, sizeof(hash));
    if (!it->asked->passed.is_plain) {
        json_add_text(&it->json, "uuid", name);
    }
    add_ids(it, bytes_of(hash, PASSED_TOKEN_BYTES));
}

static bool is_image(const struct writing *it, const struct json *text)
{
    const struct openai_images *images = &it->asked->images;
    return it->asked->passed.shows_images && it->images < images->count && text == images->items[it->images].note;
}

static void write_image(struct writing *it, const struct openai_image *image)
{
    json_add_text(&it->json, "type", "image_url");
    json_begin_object(&it->json, "image_url");
    struct buf *url = json_add_raw(&it->json, "url");
    buf_append_u8(url, '"');
    buf_printf(url, "data:image/%s;base64,", image->type);
    crypto_base64(url, buf_bytes(&image->file));
    buf_append_u8(url, '"');
    json_end(&it->json);
}

/* A part without `text` is audio or video. */
static void write_part(struct writing *it, const struct json *part, const struct json *text)
{
    json_begin_object(&it->json, NULL);
    const size_t from = it->json.out->length;
    if (text == NULL) {
        const char *type = json_text(json_get(part, "type"));
        json_add_text(&it->json, "type", type);
        json_write_value(json_add_raw(&it->json, type), json_get(part, type));
        end_medium(it, from, written_since(it, from));
    } else if (is_image(it, text)) {
        const struct openai_image *image = &it->asked->images.items[it->images++];
        write_image(it, image);
        end_medium(it, from, bytes_of(image->digest, sizeof(image->digest)));
    } else {
        json_add_text(&it->json, "type", "text");
        add_prompt_value(it, "text", text);
    }
    json_end(&it->json);
}

static void write_content(struct writing *it, const struct json *content)
{
    if (json_kind(content) != JSON_ARRAY && !is_image(it, content)) {
        add_prompt_value(it, "content", content);
        return;
    }
    json_begin_array(&it->json, "content");
    if (json_kind(content) != JSON_ARRAY) {
        write_part(it, NULL, content);
    }
    for (size_t i = 0; i < json_count(content); i++) {
        write_part(it, json_at(content, i), json_get(json_at(content, i), "text"));
    }
    json_end(&it->json);
}

static void write_call(struct writing *it, const struct json *call)
{
    const struct json *function = json_get(call, "function");
    const struct bytes arguments = json_string(json_get(function, "arguments"));
    json_begin_object(&it->json, NULL);
    add_prompt_value(it, "id", json_get(call, "id"));
    json_add_text(&it->json, "type", "function");
    json_begin_object(&it->json, "function");
    add_prompt_value(it, "name", json_get(function, "name"));
    add_prompt_text(it, "arguments", arguments.length > 0 ? arguments : BYTES_LITERAL("{}"));
    json_end(&it->json);
    json_end(&it->json);
}

/* `given` is the client's own form of the message, which still has the calls' arguments as they were written. */
static void write_message(struct writing *it, const struct json *message, const struct json *given)
{
    static const char *const texts[] = {"role", "name", "tool_call_id"};
    const struct json *calls = json_get(message, "tool_calls");
    const struct json *thoughts = it->asked->passed.is_plain ? NULL : json_get(message, "reasoning_content");
    json_begin_object(&it->json, NULL);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        add_prompt_value(it, texts[i], json_get(message, texts[i]));
    }
    if (thoughts != NULL) {
        add_prompt_value(it, "reasoning_content", thoughts);
        json_add_bytes(&it->json, "reasoning", json_string(thoughts));
    }
    write_content(it, json_get(message, "content"));
    if (calls != NULL) {
        json_begin_array(&it->json, "tool_calls");
        for (size_t i = 0; i < json_count(calls); i++) {
            write_call(it, json_at(json_get(given, "tool_calls"), i));
        }
        json_end(&it->json);
    }
    json_end(&it->json);
}

/* ---- options */

static bool has(const struct openai_request *asked, const char *field)
{
    return json_kind(json_get(asked->root, field)) != JSON_NULL;
}

/* A rerank by cosine embeds each text alone, so a text's limit becomes a truncation, which also counts its special tokens. */
static int64_t truncation_of(const struct openai_request *asked, size_t prompt)
{
    enum { SPECIAL_TOKENS = 2 };
    const struct openai_rerank *rerank = &asked->rerank;
    const uint64_t own = prompt < rerank->documents_count ? rerank->document_tokens : rerank->query_tokens;
    if (own == 0 || rerank->is_paired || !asked->passed.has_token_limits) {
        return asked->truncation.tokens;
    }
    if (asked->truncation.tokens > 0) {
        return MIN_OF(asked->truncation.tokens, (int64_t)own + SPECIAL_TOKENS);
    }
    return asked->context_tokens > 0 && own + SPECIAL_TOKENS > asked->context_tokens ? -1
                                                                                     : (int64_t)own + SPECIAL_TOKENS;
}

static void write_options(struct json_writer *json, const struct openai_request *asked, int64_t truncation)
{
    const struct openai_sampling *sampling = &asked->sampling;
    const bool is_chat = asked->kind == OPENAI_CHAT;
    const struct json *activation = json_get(asked->root, "use_activation");
    const struct {
        bool is_given;
        const char *name;
        double value;
    } numbers[] =
        {
            {sampling->given & 1U << OPENAI_TEMPERATURE, "temperature", sampling->temperature},
            {sampling->given & 1U << OPENAI_TOP_P, "top_p", sampling->top_p},
            {sampling->given & 1U << OPENAI_MIN_P, "min_p", sampling->min_p},
            {sampling->given & 1U << OPENAI_TOP_K, "top_k", sampling->top_k > 0 ? (double)sampling->top_k : -1},
            {sampling->given & 1U << OPENAI_REPETITION, "repetition_penalty", sampling->repetition_penalty},
            {sampling->presence_penalty != 0 || has(asked, "presence_penalty"), "presence_penalty",
             sampling->presence_penalty},
            {sampling->frequency_penalty != 0 || has(asked, "frequency_penalty"), "frequency_penalty",
             sampling->frequency_penalty},
            {sampling->min_tokens > 0, "min_tokens", sampling->min_tokens},
            {asked->scores > 0 && has(asked, "top_logprobs"), "top_logprobs", asked->scores - 1},
            {asked->thinking_budget > 0 && asked->passed.has_token_limits, "thinking_token_budget",
             asked->thinking_budget - 1},
            {truncation != 0, "truncate_prompt_tokens", (double)truncation},
            {asked->rerank.is_paired && asked->rerank.query_tokens > 0, "max_tokens_per_query",
             asked->rerank.query_tokens},
            {asked->rerank.is_paired && asked->rerank.document_tokens > 0, "max_tokens_per_doc",
             asked->rerank.document_tokens},
        },
      switches[] = {
          {sampling->ignore_eos, "ignore_eos", true},
          {asked->scores > 0, "logprobs", true},
          {asked->names_by_id, "return_tokens_as_token_ids", true},
          {asked->shows_specials, "skip_special_tokens", false},
          {is_chat && !json_bool(json_get(asked->root, "separate_reasoning"), true), "separate_reasoning", false},
          {asked->shows_stop, "include_stop_str_in_output", true},
          {asked->continue_final_message, "continue_final_message", true},
          {!asked->add_generation_prompt, "add_generation_prompt", false},
          {asked->tools.count > 0 && has(asked, "parallel_tool_calls"), "parallel_tool_calls", asked->tools.parallel},
          {json_bool(json_get(asked->root, "add_special_tokens"), !is_chat) == is_chat, "add_special_tokens", is_chat},
          {!is_chat && (asked->pipeline.is_unscaled || json_kind(activation) == JSON_FALSE), "use_activation", false},
      };
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        if (numbers[i].is_given) {
            json_add_number(json, numbers[i].name, numbers[i].value);
        }
    }
    for (size_t i = 0; i < COUNT_OF(switches); i++) {
        if (switches[i].is_given) {
            json_add_bool(json, switches[i].name, switches[i].value != 0);
        }
    }
    if (truncation != 0 && asked->truncation.side != OPENAI_SIDE_USUAL) {
        json_add_text(json, "truncation_side", openai_truncates_left(asked) ? "left" : "right");
    }
}

static void write_lists(struct json_writer *json, const struct openai_request *asked)
{
    const struct openai_sampling *sampling = &asked->sampling;
    if (asked->stop_count > 0) {
        json_begin_array(json, "stop");
        for (size_t i = 0; i < asked->stop_count; i++) {
            json_add_bytes(json, NULL, asked->stop[i]);
        }
        json_end(json);
    }
    if (sampling->stop_ids_count > 0) {
        json_write_value(json_add_raw(json, "stop_token_ids"), json_get(asked->root, "stop_token_ids"));
    }
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(asked->passed.fields, &at, &name, &value);) {
        json_write_value(json_add_raw(json, (const char *)name.data), value);
    }
    if (sampling->biases_count > 0) {
        json_write_value(json_add_raw(json, "logit_bias"), json_get(asked->root, "logit_bias"));
    }
}

/* The context's messages stand where the client's do. */
static void write_developers(struct json_writer *json, const struct json *messages)
{
    size_t count = 0;
    for (size_t i = 0; i < json_count(messages); i++) {
        if (!message_is(json_at(messages, i), "developer")) {
            continue;
        }
        if (count++ == 0) {
            json_begin_array(json, PASSED_DEVELOPERS);
        }
        json_add_count(json, NULL, i);
    }
    if (count > 0) {
        json_end(json);
    }
}

static void write_tool_choice(struct json_writer *json, const struct openai_tools *tools)
{
    static const char *const words[] = {
        [OPENAI_CHOOSE_NONE] = "none", [OPENAI_CHOOSE_AUTO] = "auto", [OPENAI_CHOOSE_REQUIRED] = "required"};
    if (tools->choice == OPENAI_CHOOSE_NAMED) {
        json_begin_object(json, "tool_choice");
        json_add_text(json, "type", "function");
        json_begin_object(json, "function");
        json_add_bytes(json, "name", tools->tools[tools->named].name);
        json_end(json);
        json_end(json);
    } else {
        json_add_text(json, "tool_choice", words[tools->choice]);
    }
}

/* It ends the first line, before any member that a client has named. */
static void write_format(struct json_writer *json, const struct openai_request *asked, const struct json *schema)
{
    const struct openai_format *format = &asked->format;
    const struct json *given = json_get(json_get(asked->root, "response_format"), "json_schema");
    static const char *const members[PROTO_GRAMMAR_TOOLS + 1] = {
        [PROTO_GRAMMAR_REGEX] = "regex", [PROTO_GRAMMAR_CHOICE] = "choice", [PROTO_GRAMMAR_EBNF] = "grammar"};
    if (members[format->kind] != NULL) {
        json_begin_object(json, "structured_outputs");
        json_write_value(json_add_raw(json, members[format->kind]), format->value);
        json_end(json);
    }
    json_break(json, "\n");
    if (format->kind == PROTO_GRAMMAR_JSON_OBJECT) {
        buf_append_text(json_add_raw(json, "response_format"), "{\"type\":\"json_object\"}");
    } else if (format->kind == PROTO_GRAMMAR_JSON_SCHEMA) {
        json_begin_object(json, "response_format");
        json_add_text(json, "type", "json_schema");
        json_begin_object(json, "json_schema");
        json_add_text(json, "name",
                      json_text(json_get(given, "name")) != NULL ? json_text(json_get(given, "name")) : "response");
        if (json_text(json_get(given, "description")) != NULL) {
            json_add_bytes(json, "description", json_string(json_get(given, "description")));
        }
        if (json_kind(json_get(given, "strict")) != JSON_NULL) {
            json_add_bool(json, "strict", format->strict);
        }
        json_write_value(json_add_raw(json, "schema"), schema);
        json_end(json);
        json_end(json);
    }
}

static void write_variables(struct json_writer *json, const struct openai_request *asked)
{
    const struct json *context = asked->context;
    const struct json *value = json_get(context, "reasoning_effort");
    struct bytes key;
    if (effort_is_level(value)) {
        json_add_bytes(json, "reasoning_effort", json_string(value));
    }
    struct json *variables = json_new_object();
    for (void *at = NULL; json_next(context, &at, &key, &value);) {
        if (setting_word_position("messages|tools|documents", key) < 0) {
            json_put(variables, key, json_share(value));
        }
    }
    if (json_count(variables) > 0 && !asked->passed.is_plain) {
        json_write_value(json_add_raw(json, "chat_template_kwargs"), variables);
    }
    json_free(variables);
}

/* ---- going on in another call, where the answer so far is a part of the prompt */

static void find_abilities(const struct openai_request *asked, struct passed_body *body)
{
    const struct openai_sampling *sampling = &asked->sampling;
    const bool would_be_wrong[] = {
        asked->kind != OPENAI_CHAT,
        asked->passed.shows_images || asked->passed.media_count > 0, /* the server would ignore the IDs */
        asked->format.kind != PROTO_GRAMMAR_NONE ||
            asked->tools.choice >= OPENAI_CHOOSE_REQUIRED, /* a grammar starts again */
        asked->scores > 0 || asked->names_by_id, /* the proxy reads tokens' texts from log-probabilities of its own */
        sampling->min_tokens > 0 || asked->truncation.tokens != 0,
        asked->stop_count > 0, /* the server holds text back, but not its tokens, which confuses parsers */
        asked->passed.fields != NULL,
        asked->passed.is_plain,
    };
    const bool might_differ[] = {
        sampling->presence_penalty != 0 || sampling->frequency_penalty != 0,
        asked->thinking_budget > 0,
    };
    body->may_resume = memchr(would_be_wrong, true, sizeof(would_be_wrong)) == NULL;
    body->may_pause = body->may_resume && memchr(might_differ, true, sizeof(might_differ)) == NULL;
}

/* ---- bodies */

static void write_cache_key(struct json_writer *json, const struct openai_request *asked)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    char name[sizeof(hash) + 1];
    crypto_keyed_digest(hash, asked->cache_key, json_string(json_get(asked->root, "prompt_cache_key")));
    crypto_hex(name, hash, sizeof(hash) / 2);
    json_add_text(json, PASSED_CACHE_KEY, name);
}

static void write_tools(struct writing *it)
{
    static const char *const members[] = {"name", "description", "parameters", "strict"};
    const struct json *tools = it->asked->tools.list;
    if (!it->asked->passed.is_plain) {
        add_prompt_value(it, "tools", tools);
        return;
    }
    json_begin_array(&it->json, "tools");
    for (size_t i = 0; i < json_count(tools); i++) {
        json_begin_object(&it->json, NULL);
        json_add_text(&it->json, "type", "function");
        json_begin_object(&it->json, "function");
        for (size_t j = 0; j < COUNT_OF(members); j++) {
            add_prompt_value(it, members[j], json_get(json_get(json_at(tools, i), "function"), members[j]));
        }
        json_end(&it->json);
        json_end(&it->json);
    }
    json_end(&it->json);
}

/* In place of the chat, whose stand-ins stay. */
static void write_relayed(struct writing *it)
{
    buf_clear(it->json.out);
    it->json = json_writer_of(it->json.out, JSON_COMPACT);
    it->digested_bytes = 0;
    json_begin_object(&it->json, NULL);
    json_add_bytes(&it->json, PASSED_RELAYED, it->asked->passed.relayed_as);
    json_break(&it->json, "\n");
    it->asked->passed.relay(it->asked->original, &it->json);
    json_end(&it->json);
}

/* A token has at least one byte. Nothing but the context bounds what images become. */
static uint64_t most_input(const struct openai_request *asked, size_t body_bytes)
{
    const uint64_t margin = asked->kind == OPENAI_CHAT ? PROVIDER_TOKENS : 0;
    if (!asked->passed.shows_images) {
        return body_bytes + margin;
    }
    return body_bytes - MIN_OF(asked->images.file_bytes, body_bytes) + margin + asked->context_tokens;
}

static void write_chat(struct writing *it, size_t prompt)
{
    const struct openai_request *asked = it->asked;
    struct json *context = openai_context_of(asked, prompt);
    const struct json *messages = json_get(context, "messages");
    write_lists(&it->json, asked);
    write_developers(&it->json, json_get(asked->root, "messages"));
    if (asked->tools.count > 0 && has(asked, "tool_choice")) {
        write_tool_choice(&it->json, &asked->tools);
    }
    if (asked->passed.is_plain) {
        write_cache_key(&it->json, asked);
    }
    write_format(&it->json, asked, it->schema);
    write_variables(&it->json, asked);
    if (asked->tools.count > 0) {
        write_tools(it);
    }
    add_prompt_value(it, "documents", json_get(asked->context, "documents"));
    json_begin_array(&it->json, "messages");
    for (size_t i = 0; i < json_count(messages); i++) {
        write_message(it, json_at(messages, i), json_at(json_get(asked->root, "messages"), i));
    }
    json_end(&it->json);
    json_free(context);
    /* A server refuses a limit that exceeds its context. The proxy tries one that is left out here. */
    const uint64_t most = PASSED_TOKEN_BYTES * (it->ids->count + asked->images.guessed_tokens) + TEMPLATE_TOKENS;
    const bool is_taken = !asked->clamps_max_tokens || most + asked->max_tokens <= asked->context_tokens;
    if (asked->max_tokens > 0 && is_taken && !asked->passed.is_paid) {
        json_add_count(&it->json, "max_tokens", asked->max_tokens);
    }
}

static void write_input(struct writing *it, size_t index)
{
    const struct openai_request *asked = it->asked;
    const struct openai_prompt *prompt = &asked->prompts[index];
    json_break(&it->json, "\n");
    if (asked->rerank.is_paired) {
        const struct json *own = json_at(asked->passed.queries, index);
        add_prompt_text(it, asked->passed.task == PASSED_RERANK ? "query" : "queries",
                        own != NULL ? json_string(own) : asked->rerank.query);
        add_prompt_text(it, "documents", prompt->text);
        if (asked->passed.task == PASSED_RERANK) {
            json_add_bool(&it->json, "return_documents", false);
        }
    } else if (prompt->ids != NULL) {
        add_prompt_value(it, "input", prompt->ids);
    } else {
        add_prompt_text(it, "input", prompt->text);
    }
}

bool passed_body_write(const struct openai_request *asked, size_t prompt, struct passed_body *body, struct ids *ids,
                       struct openai_error *error)
{
    struct writing it = {
        .asked = asked, .json = json_writer_of(&body->bytes, JSON_COMPACT), .ids = ids, .digest = body->digest};
    buf_init(&body->bytes, PASSED_BODY_BYTES_MAX);
    ids_init(ids, 2 * (size_t)TEXT_MODEL_IDS_MAX);
    if (!read_schema(asked, &it.schema, error)) {
        json_free(it.schema);
        return false;
    }
    if (asked->passed.task == PASSED_TRANSCRIPTION) {
        passed_tasks_write_form(asked, &body->bytes);
    } else {
        json_begin_object(&it.json, NULL);
        write_options(&it.json, asked, truncation_of(asked, prompt));
        if (asked->kind == OPENAI_CHAT) {
            write_chat(&it, prompt);
        } else {
            write_input(&it, prompt);
        }
        json_end(&it.json);
    }
    if (asked->passed.relayed_as.length > 0) {
        write_relayed(&it);
    }
    json_free(it.schema);
    find_abilities(asked, body);
    body->input_max = most_input(asked, body->bytes.length);
    digest_until(&it, body->bytes.length);
    add_ids(&it, bytes_of(body->digest, ids->count == 0));
    const uint64_t guess = ids->count + asked->images.guessed_tokens;
    body->input_tokens = asked->context_tokens > 0 ? MIN_OF(guess, asked->context_tokens) : guess;
    const uint64_t most = PASSED_TOKEN_BYTES * guess + PREAMBLE_TOKENS;
    body->margin_tokens = (asked->context_tokens > 0 ? MIN_OF(most, asked->context_tokens) : most) - body->input_tokens;
    body->input_tokens += passed_tasks_audio_tokens(asked);
    return !body->bytes.overflow ||
           openai_fail(error, 413, "request_too_large", NULL, "The model takes requests of up to %d MiB.",
                       PASSED_BODY_BYTES_MAX >> 20);
}

void passed_bodies_free(struct passed_body *bodies, size_t count)
{
    for (size_t i = 0; bodies != NULL && i < count; i++) {
        buf_free(&bodies[i].bytes);
    }
    mem_free(bodies);
}
