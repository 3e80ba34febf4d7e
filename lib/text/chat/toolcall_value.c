/* toolcall_value: see toolcall_value.h. */
#include "text/chat/toolcall_value.h"

#include <string.h>

#include "base/check.h"

enum { SCHEMA_DEPTH_MAX = 16, SCHEMA_STEPS_MAX = 1024, LISTED_MAX = 64, POINTER_STEP_MAX = 256 };

/* ---- types from a schema */

struct walk {
    const struct json *root;
    size_t steps;
};

static unsigned type_of(const struct json *value)
{
    static const unsigned types[] = {
        [JSON_NULL] = TOOLCALL_NULL,      [JSON_FALSE] = TOOLCALL_BOOLEAN, [JSON_TRUE] = TOOLCALL_BOOLEAN,
        [JSON_INTEGER] = TOOLCALL_NUMBER, [JSON_REAL] = TOOLCALL_NUMBER,   [JSON_STRING] = TOOLCALL_STRING,
        [JSON_ARRAY] = TOOLCALL_ARRAY,    [JSON_OBJECT] = TOOLCALL_MAPPING};
    return types[json_kind(value)];
}

static unsigned type_named(const struct json *name)
{
    static const struct {
        const char *name;
        unsigned type;
    } names[] = {{"string", TOOLCALL_STRING},   {"integer", TOOLCALL_NUMBER}, {"number", TOOLCALL_NUMBER},
                 {"boolean", TOOLCALL_BOOLEAN}, {"null", TOOLCALL_NULL},      {"array", TOOLCALL_ARRAY},
                 {"object", TOOLCALL_MAPPING}};
    for (size_t i = 0; i < COUNT_OF(names); i++)
        if (json_is_string(name, names[i].name))
            return names[i].type;
    return TOOLCALL_ANY;
}

/* References can multiply the work, so all but the outermost parameters count. */
static bool spend(struct walk *walk)
{
    return walk->steps++ < SCHEMA_STEPS_MAX;
}

/* Where the schema's $ref leads; NULL: it has none, or none that leads through members with plain names. */
static const struct json *follow(struct walk *walk, const struct json *schema)
{
    const char *pointer = json_text(json_get(schema, "$ref"));
    if (pointer == NULL || *pointer++ != '#' || !spend(walk))
        return NULL;
    const struct json *at = walk->root;
    while (*pointer == '/' && at != NULL) {
        char step[POINTER_STEP_MAX] = {0};
        size_t length = 0;
        for (pointer++; *pointer != '\0' && *pointer != '/' && length < sizeof step - 1; pointer++)
            step[length++] = *pointer;
        at = json_get(at, step);
    }
    return *pointer == '\0' ? at : NULL;
}

/* The types that a list of names or of values has; all if there is no list. */
static unsigned listed(const struct json *list, unsigned (*type)(const struct json *))
{
    unsigned types = json_kind(list) == JSON_ARRAY ? 0 : TOOLCALL_ANY;
    for (size_t i = 0; types != TOOLCALL_ANY && i < MIN_OF(json_count(list), (size_t)LISTED_MAX); i++)
        types |= type(json_at(list, i));
    return types;
}

static unsigned types_of(struct walk *walk, const struct json *schema, unsigned depth)
{
    if (json_kind(schema) != JSON_OBJECT || depth > SCHEMA_DEPTH_MAX)
        return TOOLCALL_ANY;
    const struct json *type = json_get(schema, "type"), *all = json_get(schema, "allOf");
    unsigned types = json_kind(type) == JSON_ARRAY ? listed(type, type_named) : type_named(type);
    types &= listed(json_get(schema, "enum"), type_of);
    types &= json_get(schema, "const") != NULL ? type_of(json_get(schema, "const")) : TOOLCALL_ANY;
    types &= types_of(walk, follow(walk, schema), depth + 1);
    for (size_t i = 0; i < json_count(all) && spend(walk); i++)
        types &= types_of(walk, json_at(all, i), depth + 1);
    for (int one = 0; one < 2; one++) {
        const struct json *ways = json_get(schema, one ? "oneOf" : "anyOf");
        unsigned any = json_count(ways) > 0 ? 0 : TOOLCALL_ANY;
        for (size_t i = 0; any != TOOLCALL_ANY && i < json_count(ways); i++)
            any |= spend(walk) ? types_of(walk, json_at(ways, i), depth + 1) : TOOLCALL_ANY;
        types &= any;
    }
    return types | (json_bool(json_get(schema, "nullable"), false) ? TOOLCALL_NULL : 0);
}

/* A set is kept as one character, '0' + its bits. A parameter that is declared twice may have the types of either. */
static void add_types(struct json *out, struct bytes key, unsigned types)
{
    const struct bytes before = json_string(json_get(out, (const char *)key.data));
    const uint8_t set = (uint8_t)('0' + (types | (before.length > 0 ? before.data[0] - '0' : 0)));
    json_put(out, key, json_new_text(bytes_of(&set, 1)));
}

static void add_parameters(struct walk *walk, const struct json *schema, unsigned depth, struct json *out)
{
    static const char *const lists[] = {"allOf", "anyOf", "oneOf"};
    if (json_kind(schema) != JSON_OBJECT || depth > SCHEMA_DEPTH_MAX)
        return;
    void *at = NULL;
    struct bytes key;
    const struct json *member;
    while ((depth == 0 || spend(walk)) && json_next(json_get(schema, "properties"), &at, &key, &member))
        if (key.length <= TOOLCALL_WORD_MAX)
            add_types(out, key, types_of(walk, member, 0));
    if (json_kind(json_get(schema, "additionalProperties")) == JSON_OBJECT)
        add_types(out, BYTES_LITERAL(""), types_of(walk, json_get(schema, "additionalProperties"), 0));
    add_parameters(walk, follow(walk, schema), depth + 1, out);
    for (size_t k = 0; k < COUNT_OF(lists); k++)
        for (size_t i = 0; i < json_count(json_get(schema, lists[k])) && spend(walk); i++)
            add_parameters(walk, json_at(json_get(schema, lists[k]), i), depth + 1, out);
}

struct json *toolcall_types_new(const struct json *schema)
{
    struct json *types = json_new_object();
    add_parameters(&(struct walk){.root = schema}, schema, 0, types);
    return types;
}

unsigned toolcall_types_get(const struct json *types, const char *key)
{
    const struct json *own = json_get(types, key);
    const struct bytes set = json_string(own != NULL ? own : json_get(types, ""));
    const unsigned bits = set.length > 0 ? (unsigned)(set.data[0] - '0') & TOOLCALL_ANY : 0;
    return bits != 0 ? bits : TOOLCALL_ANY;
}

/* ---- values */

void toolcall_escape(struct buf *out, uint8_t byte)
{
    static const char plain[] = "\"\\\n\r\t", escaped[] = "\"\\nrt";
    const char *found = memchr(plain, byte, sizeof plain - 1);
    if (found != NULL)
        buf_append(out, (char[]){'\\', escaped[found - plain]}, 2);
    else if (byte < 0x20)
        buf_printf(out, "\\u%04x", byte);
    else
        buf_append_u8(out, byte);
}

/* Appends the text if it is JSON of one of the types, or Python's word for such. Numbers keep their spelling. */
static bool append_json(struct bytes text, unsigned types, struct buf *out)
{
    static const char *const words[][2] = {{"True", "true"}, {"False", "false"}, {"None", "null"}};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (bytes_equal(text, bytes_of_text(words[i][0])))
            text = bytes_of_text(words[i][1]);
    struct json *value = NULL;
    struct error ignored;
    const bool fits = text.length > 0 && json_parse(text, &value, &ignored) == STATUS_OK && (type_of(value) & types);
    if (fits)
        buf_append_bytes(out, text);
    json_free(value);
    return fits;
}

bool toolcall_convert(struct bytes text, unsigned types, struct buf *out)
{
    text = bytes_trim(text, BYTES_BLANKS);
    if ((types & TOOLCALL_STRING) != 0)
        return append_json(text, types & ~(unsigned)TOOLCALL_STRING, out);
    if (append_json(text, TOOLCALL_ANY, out)) /* if it has the wrong type, the client should see that */
        return true;
    struct toolcall_literal literal = {0};
    struct buf json;
    buf_init(&json, JSON_LENGTH_MAX);
    for (size_t i = 0; i < text.length; i++)
        (void)toolcall_literal_push(&literal, text.data[i], &json);
    toolcall_literal_flush(&literal, &json);
    const bool fits = append_json(buf_bytes(&json), TOOLCALL_ARRAY | TOOLCALL_MAPPING, out);
    buf_free(&json);
    return fits;
}

/* ---- literals */

static void write_word(struct toolcall_literal *literal, bool is_key, struct buf *out)
{
    const struct bytes word = bytes_trim(bytes_of(literal->word, literal->word_length), BYTES_BLANKS);
    literal->word_length = 0;
    if (word.length == 0 || (!is_key && append_json(word, TOOLCALL_ANY, out)))
        return;
    buf_append_u8(out, '"');
    for (size_t i = 0; i < word.length; i++)
        toolcall_escape(out, word.data[i]);
    buf_append_u8(out, '"');
}

void toolcall_literal_flush(struct toolcall_literal *literal, struct buf *out)
{
    write_word(literal, false, out);
}

void toolcall_literal_quote(struct toolcall_literal *literal, struct buf *out)
{
    toolcall_literal_flush(literal, out);
    literal->string = literal->string == LITERAL_OUTSIDE ? LITERAL_RAW : LITERAL_OUTSIDE;
    literal->escaped = false;
    buf_append_u8(out, '"');
}

static void push_in_string(struct toolcall_literal *literal, uint8_t byte, struct buf *out)
{
    const bool escapes = literal->string != LITERAL_RAW;
    if (literal->escaped) {
        if (byte != '\'')
            buf_append_u8(out, '\\');
        buf_append_u8(out, byte);
        literal->escaped = false;
    } else if (escapes && byte == '\\') {
        literal->escaped = true;
    } else if (escapes && byte == literal->string) {
        toolcall_literal_quote(literal, out);
    } else {
        toolcall_escape(out, byte);
    }
}

bool toolcall_literal_push(struct toolcall_literal *literal, uint8_t byte, struct buf *out)
{
    if (literal->string != LITERAL_OUTSIDE) {
        push_in_string(literal, byte, out);
    } else if (memchr("{}[],:", byte, 6) != NULL) {
        write_word(literal, byte == ':', out);
        buf_append_u8(out, byte);
        literal->depth += byte == '{' || byte == '[';
        return (byte == '}' || byte == ']') && literal->depth > 0 && --literal->depth == 0;
    } else if (literal->word_length == 0 && (byte == '"' || byte == '\'')) {
        literal->string = byte;
        buf_append_u8(out, '"');
    } else if (literal->word_length > 0 || !bytes_is_blank(byte)) {
        const bool starts_character = (byte & 0xc0) != 0x80;
        if (literal->word_length + (starts_character ? 4 : 1) > sizeof literal->word)
            toolcall_literal_flush(literal, out);
        literal->word[literal->word_length++] = byte;
    }
    return false;
}
