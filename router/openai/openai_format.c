/* openai_format: see openai_format.h. */
#include "router/openai/openai_format.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/input/input.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_values.h"

enum { SCHEMA_NAME_MAX = 64 };

static bool bind_to(struct openai_format *format, enum proto_grammar kind, const struct json *value, const char *param,
                    struct openai_error *error)
{
    if (format->kind != PROTO_GRAMMAR_NONE) {
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid '%s': '%s' already constrains the response; use only one of them.", param,
                           format->param);
    }
    format->kind = kind;
    format->value = value;
    (void)snprintf(format->param, sizeof(format->param), "%s", param);
    return true;
}

/* An object; other servers' clients send it as a string of JSON, too, which we can't take apart here. */
static bool read_schema(struct openai_format *format, const char *param, const struct json *value,
                        struct openai_error *error)
{
    if (json_kind(value) != JSON_OBJECT && json_kind(value) != JSON_STRING) {
        return openai_wrong_type(error, param, "an object", openai_kind_name(value));
    }
    format->strict = true; /* those servers promise a valid answer */
    return bind_to(format, PROTO_GRAMMAR_JSON_SCHEMA, value, param, error);
}

static bool read_text(struct openai_format *format, enum proto_grammar kind, const char *param,
                      const struct json *value, struct openai_error *error)
{
    if (json_kind(value) != JSON_STRING) {
        return openai_wrong_type(error, param, "a string", openai_kind_name(value));
    }
    return bind_to(format, kind, value, param, error);
}

static bool read_choice(struct openai_format *format, const char *param, const struct json *value,
                        struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY || json_count(value) == 0) {
        return openai_wrong_type(error, param, "a non-empty array of strings", openai_kind_name(value));
    }
    for (size_t i = 0; i < json_count(value); i++) {
        if (json_kind(json_at(value, i)) != JSON_STRING) {
            char at[OPENAI_PARAM_MAX];
            (void)snprintf(at, sizeof(at), "%s[%zu]", param, i);
            return openai_wrong_type(error, at, "a string", openai_kind_name(json_at(value, i)));
        }
    }
    return bind_to(format, PROTO_GRAMMAR_CHOICE, value, param, error);
}

static bool is_schema_name(struct bytes name)
{
    for (size_t i = 0; i < name.length; i++) {
        const uint8_t c = name.data[i];
        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-')) {
            return false;
        }
    }
    return name.length > 0 && name.length <= SCHEMA_NAME_MAX;
}

/* The schema that `response_format` has under `param`; without one, any object will do. */
static bool bind_schema(struct openai_format *format, const struct json *schema, const char *param,
                        struct openai_error *error)
{
    if (json_kind(schema) == JSON_NULL) {
        return bind_to(format, PROTO_GRAMMAR_JSON_OBJECT, NULL, "response_format", error);
    }
    if (json_kind(schema) != JSON_OBJECT) {
        return openai_wrong_type(error, param, "an object", openai_kind_name(schema));
    }
    return bind_to(format, PROTO_GRAMMAR_JSON_SCHEMA, schema, param, error);
}

/* {"name", "description", "strict", "schema"}. Not strict means for the public API that the schema is a mere hint; here
 * it binds all the same, but for what can't be enforced. */
static bool read_json_schema(struct openai_format *format, const struct json *value, struct openai_ignored *ignored,
                             struct openai_error *error)
{
    static const char *const known[] = {"name", "description", "strict", "schema"};
    if (json_kind(value) == JSON_NULL) {
        return openai_missing(error, "response_format.json_schema");
    }
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, "response_format.json_schema", "an object", openai_kind_name(value));
    }
    const struct json *name = json_get(value, "name"), *strict = json_get(value, "strict");
    if (json_kind(name) == JSON_NULL) {
        return openai_missing(error, "response_format.json_schema.name");
    }
    if (json_kind(name) != JSON_STRING || !is_schema_name(json_string(name))) {
        return openai_fail(error, 400, "invalid_value", "response_format.json_schema.name",
                           "Invalid 'response_format.json_schema.name': string does not match pattern. Expected a "
                           "string that matches the pattern '^[a-zA-Z0-9_-]{1,64}$'.");
    }
    if (json_kind(strict) != JSON_NULL && json_kind(strict) != JSON_TRUE && json_kind(strict) != JSON_FALSE) {
        return openai_wrong_type(error, "response_format.json_schema.strict", "a boolean", openai_kind_name(strict));
    }
    format->strict = json_bool(strict, false);
    openai_ignore_others(ignored, "response_format.json_schema", value, known, COUNT_OF(known));
    return bind_schema(format, json_get(value, "schema"), "response_format.json_schema.schema", error);
}

/* llama.cpp and older clients have the schema beside the type, of either JSON type. */
static bool read_response_format(struct openai_format *format, const struct json *value, struct openai_ignored *ignored,
                                 struct openai_error *error)
{
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, "response_format", "an object", openai_kind_name(value));
    }
    const struct json *type = json_get(value, "type"), *beside = json_get(value, "schema"),
                      *named = json_get(value, "json_schema");
    if (json_kind(type) == JSON_NULL) {
        return openai_missing(error, "response_format.type");
    }
    if (json_is_string(type, "text")) {
        openai_ignore_others(ignored, "response_format", value, &(const char *){"type"}, 1);
        return true;
    }
    const bool is_object = json_is_string(type, "json_object");
    if (!is_object && !json_is_string(type, "json_schema")) {
        return openai_fail(error, 400, "invalid_value", "response_format.type",
                           "Invalid value: '%.64s'. Supported values are: 'json_object', 'json_schema', and 'text'.",
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    const bool is_beside = is_object ? json_kind(beside) != JSON_NULL || json_kind(named) == JSON_NULL
                                     : json_kind(beside) != JSON_NULL && json_kind(named) == JSON_NULL;
    const char *const read[] = {"type", is_beside ? "schema" : "json_schema"};
    openai_ignore_others(ignored, "response_format", value, read, COUNT_OF(read));
    if (is_beside) {
        return bind_schema(format, beside, "response_format.schema", error);
    }
    return is_object ? bind_schema(format, json_get(named, "schema"), "response_format.json_schema.schema", error)
                     : read_json_schema(format, named, ignored, error);
}

static bool read_space(struct openai_format *format, const char *param, const struct json *value,
                       struct openai_error *error)
{
    static const char *const names[] = {"optional", "compact", "lines"}; /* as grammar.h numbers them */
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (json_is_string(value, names[i])) {
            format->space = i;
            return true;
        }
    }
    return openai_fail(error, 400, "invalid_value", param,
                       "Invalid '%s': supported values are: 'optional', 'compact', and 'lines'.", param);
}

/* One member of structured_outputs, or the guided field that means the same. False with *known false: there is none. */
static bool read_member(struct openai_format *format, struct bytes member, const char *param, const struct json *value,
                        bool *known, struct openai_error *error)
{
    *known = true;
    if (bytes_equal(member, BYTES_LITERAL("json"))) {
        return read_schema(format, param, value, error);
    }
    if (bytes_equal(member, BYTES_LITERAL("regex"))) {
        return read_text(format, PROTO_GRAMMAR_REGEX, param, value, error);
    }
    if (bytes_equal(member, BYTES_LITERAL("choice"))) {
        return read_choice(format, param, value, error);
    }
    if (bytes_equal(member, BYTES_LITERAL("grammar"))) {
        return read_text(format, PROTO_GRAMMAR_EBNF, param, value, error);
    }
    if (bytes_equal(member, BYTES_LITERAL("json_object"))) {
        if (json_kind(value) != JSON_TRUE && json_kind(value) != JSON_FALSE) {
            return openai_wrong_type(error, param, "a boolean", openai_kind_name(value));
        }
        return !json_bool(value, false) || bind_to(format, PROTO_GRAMMAR_JSON_OBJECT, NULL, param, error);
    }
    *known = false;
    return false;
}

/* Members of other servers' that would change the answer. */
static bool is_not_done(struct bytes member)
{
    static const char *const names[] = {"structural_tag", "whitespace_pattern", "disable_additional_properties"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (bytes_equal(member, bytes_of_text(names[i]))) {
            return true;
        }
    }
    return false;
}

static bool read_structured_outputs(struct openai_format *format, const struct json *value,
                                    struct openai_ignored *ignored, struct openai_error *error)
{
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, "structured_outputs", "an object", openai_kind_name(value));
    }
    void *at = NULL;
    struct bytes key;
    const struct json *one;
    while (json_next(value, &at, &key, &one)) {
        char param[OPENAI_PARAM_MAX];
        bool known;
        (void)snprintf(param, sizeof(param), "structured_outputs.%.*s", (int)MIN_OF(key.length, 64U), key.data);
        if (json_kind(one) == JSON_NULL || (json_kind(one) == JSON_FALSE && is_not_done(key))) {
            continue;
        }
        if (is_not_done(key)) {
            return openai_unsupported(error, param, "is not supported");
        }
        if (!read_member(format, key, param, one, &known, error)) {
            if (known) {
                return false;
            }
            openai_ignore(ignored, "structured_outputs", key);
        }
    }
    return true;
}

bool openai_format_read(struct openai_format *format, const char *name, const struct json *value,
                        struct openai_ignored *ignored, struct openai_error *error)
{
    static const char guided[] = "guided_";
    if (strcmp(name, "response_format") == 0) {
        return read_response_format(format, value, ignored, error);
    }
    if (strcmp(name, "structured_outputs") == 0) {
        return read_structured_outputs(format, value, ignored, error);
    }
    if (strcmp(name, "json_whitespace") == 0) {
        return read_space(format, name, value, error);
    }
    if (strcmp(name, "regex") == 0 || strcmp(name, "ebnf") == 0) {
        return read_text(format, strcmp(name, "regex") == 0 ? PROTO_GRAMMAR_REGEX : PROTO_GRAMMAR_EBNF, name, value,
                         error);
    }
    CHECK(strncmp(name, guided, sizeof(guided) - 1) == 0);
    bool known;
    bool read = read_member(format, bytes_of_text(name + sizeof(guided) - 1), name, value, &known, error);
    CHECK(known);
    return read;
}

/* The text without the mark of the file that the client has it from, which is no part of it. */
static struct bytes text_of(const struct json *value)
{
    const struct bytes source = json_string(value);
    size_t mark;
    (void)input_encoding(source, false, &mark);
    return bytes_of(source.data + mark, source.length - mark);
}

void openai_format_write(const struct openai_format *format, struct buf *out)
{
    if (json_kind(format->value) == JSON_STRING) {
        buf_append_bytes(out, text_of(format->value));
    } else if (format->value != NULL) {
        json_write_value(out, format->value);
    }
}

void openai_format_write_value(const struct openai_format *format, struct buf *out)
{
    if (json_kind(format->value) == JSON_STRING) {
        json_write_string(out, text_of(format->value));
    } else {
        json_write_value(out, format->value);
    }
}
