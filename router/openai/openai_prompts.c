/* openai_prompts: see openai_prompts.h. */
#include "router/openai/openai_prompts.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "router/openai/openai_values.h"

static bool is_text(const struct json *value)
{
    return json_kind(value) == JSON_STRING;
}

/* One prompt: a text, or an array of ids. */
static bool read_one_prompt(struct openai_prompt *prompt, const char *name, const struct json *value,
                            struct openai_error *error)
{
    if (is_text(value)) {
        prompt->text = json_string(value);
        return true;
    }
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "a string or an array of token ids", openai_kind_name(value));
    }
    for (size_t i = 0; i < json_count(value); i++) {
        int64_t id;
        if (!openai_read_integer(&id, 0, UINT32_MAX, name, json_at(value, i), error)) {
            char param[OPENAI_PARAM_MAX]; /* writing it for every id would take longer than reading them */
            (void)snprintf(param, sizeof(param), "%.64s[%zu]", name, i);
            return openai_read_integer(&id, 0, UINT32_MAX, param, json_at(value, i), error);
        }
    }
    prompt->ids = value;
    return true;
}

/* One prompt, or an array of them. */
bool openai_read_prompts(struct openai_request *request, const char *name, const struct json *value,
                         struct openai_error *error)
{
    const struct json *first = json_at(value, 0);
    const bool many = json_kind(value) == JSON_ARRAY && (is_text(first) || json_kind(first) == JSON_ARRAY);
    const size_t count = many ? json_count(value) : 1;
    if (json_kind(value) == JSON_ARRAY && json_count(value) == 0) {
        return openai_wrong_type(error, name, "a string or an array of token ids", "an empty array");
    }
    if (count > OPENAI_CHOICES_MAX) {
        return openai_fail(error, 400, "array_above_max_length", name,
                           "Invalid '%s': got %zu prompts, but the maximum is %d.", name, count, OPENAI_CHOICES_MAX);
    }
    request->prompts = mem_new_array(struct openai_prompt, count);
    request->prompts_count = count;
    for (size_t i = 0; i < count; i++) {
        char param[OPENAI_PARAM_MAX];
        (void)snprintf(param, sizeof(param), "%s[%zu]", name, i);
        if (!read_one_prompt(&request->prompts[i], many ? param : name, many ? json_at(value, i) : value, error)) {
            return false;
        }
    }
    return true;
}

const char *openai_prompt_param(const struct openai_request *request, size_t prompt, char out[OPENAI_PARAM_MAX])
{
    if (request->rerank.is_asked && prompt == request->rerank.documents_count) {
        (void)snprintf(out, OPENAI_PARAM_MAX, "query");
    } else if (request->rerank.is_asked || request->prompts_count > 1) {
        (void)snprintf(out, OPENAI_PARAM_MAX, "%s[%zu]", openai_request_param(request), prompt);
    } else {
        (void)snprintf(out, OPENAI_PARAM_MAX, "%s", openai_request_param(request));
    }
    return out;
}

bool openai_read_dimensions(struct openai_request *request, const char *name, const struct json *value,
                            struct openai_error *error)
{
    int64_t number = 0;
    const bool read = openai_read_integer(&number, 1, UINT16_MAX, name, value, error);
    request->dimensions = (uint32_t)number;
    return read;
}

bool openai_read_encoding(struct openai_request *request, const char *name, const struct json *value,
                          struct openai_error *error)
{
    request->base64 = json_is_string(value, "base64");
    return request->base64 || json_is_string(value, "float") ||
           openai_fail(error, 400, "invalid_value", name, "Invalid '%s': expected \"float\" or \"base64\".", name);
}

bool openai_read_suffix(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error)
{
    const bool echoes = json_bool(json_get(request->root, "echo"), false);
    request->suffix = json_string(value);
    if (request->suffix.length > 0 &&
        (echoes || json_kind(json_get(request->root, "truncate_prompt_tokens")) != JSON_NULL)) {
        return openai_fail(error, 400, "invalid_value", name, "Invalid 'suffix': it can't be combined with '%s'.",
                           echoes ? "echo" : "truncate_prompt_tokens");
    }
    return json_kind(value) == JSON_STRING || openai_wrong_type(error, name, "a string", openai_kind_name(value));
}

/* ---- the salt */

uint64_t openai_salt_of(struct bytes text)
{
    if (text.length == 0) {
        return 0;
    }
    uint8_t digest[CRYPTO_HASH_BYTES];
    crypto_blake2b(digest, (struct bytes){0}, &text, 1);
    return MAX_OF(load_u64le(digest), UINT64_C(1));
}

bool openai_read_salt(struct openai_request *request, const char *name, const struct json *value,
                      struct openai_error *error)
{
    if (json_kind(value) != JSON_STRING) {
        return openai_wrong_type(error, name, "a string", openai_kind_name(value));
    }
    if (json_string(value).length == 0) {
        return openai_fail(error, 400, "invalid_value", name,
                           "Invalid '%s': it is empty. Send a random text, or leave it out.", name);
    }
    request->cache_salt = openai_salt_of(json_string(value));
    return true;
}

/* What stands between the quotes of the string that the text begins with; empty: it begins with none. */
static struct bytes quoted(struct bytes text)
{
    if (!bytes_starts_with(text, BYTES_LITERAL("\""))) {
        return (struct bytes){0};
    }
    size_t end = 1;
    while (end < text.length && text.data[end] != '"') {
        end += text.data[end] == '\\' ? 2 : 1;
    }
    return bytes_of(text.data + 1, MIN_OF(end, text.length) - 1);
}

uint64_t openai_salt_of_body(struct bytes body)
{
    const struct bytes name = BYTES_LITERAL("\"cache_salt\"");
    uint64_t salt = 0;
    while (body.length > 0) {
        const uint8_t *found = memmem(body.data, body.length, name.data, name.length);
        if (found == NULL) {
            break;
        }
        const size_t used = (size_t)(found - body.data) + name.length;
        body = bytes_trim_start(bytes_of(body.data + used, body.length - used), BYTES_BLANKS ":");
        salt += openai_salt_of(quoted(body));
    }
    return salt;
}
