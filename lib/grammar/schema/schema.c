/* grammar/schema/schema: reads subschemas into nodes, follows references, and interns sets; see schema_parts.h for the words. */
#include "grammar/schema/schema.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "grammar/schema/schema_parts.h"

enum { POINTER_MAX = 400 };

/* What a keyword's value must be. */
enum expects {
    EXPECT_ANY,
    EXPECT_TYPES,
    EXPECT_VALUES,
    EXPECT_STRING,
    EXPECT_STRINGS,
    EXPECT_COUNT,
    EXPECT_NUMBER,
    EXPECT_SCHEMA,
    EXPECT_SCHEMAS,
    EXPECT_SCHEMA_MAP
};

static const struct {
    const char *name;
    enum expects expects;
} keywords[] = {
    {"type", EXPECT_TYPES},
    {"enum", EXPECT_VALUES},
    {"const", EXPECT_ANY},
    {"properties", EXPECT_SCHEMA_MAP},
    {"required", EXPECT_STRINGS},
    {"additionalProperties", EXPECT_SCHEMA},
    {"patternProperties", EXPECT_SCHEMA_MAP},
    {"minProperties", EXPECT_COUNT},
    {"maxProperties", EXPECT_COUNT},
    {"items", EXPECT_SCHEMA},
    {"prefixItems", EXPECT_SCHEMAS},
    {"minItems", EXPECT_COUNT},
    {"maxItems", EXPECT_COUNT},
    {"minLength", EXPECT_COUNT},
    {"maxLength", EXPECT_COUNT},
    {"pattern", EXPECT_STRING},
    {"format", EXPECT_STRING},
    {"minimum", EXPECT_NUMBER},
    {"maximum", EXPECT_NUMBER},
    {"exclusiveMinimum", EXPECT_NUMBER},
    {"exclusiveMaximum", EXPECT_NUMBER},
    {"multipleOf", EXPECT_NUMBER},
    {"anyOf", EXPECT_SCHEMAS},
    {"oneOf", EXPECT_SCHEMAS},
    {"allOf", EXPECT_SCHEMAS},
    {"$ref", EXPECT_STRING},
    /* Places for references; looked at when something refers to them. */
    {"$defs", EXPECT_SCHEMA_MAP},
    {"definitions", EXPECT_SCHEMA_MAP},
    /* Annotations. */
    {"title", EXPECT_ANY},
    {"description", EXPECT_ANY},
    {"default", EXPECT_ANY},
    {"examples", EXPECT_ANY},
    {"$schema", EXPECT_ANY},
    {"$id", EXPECT_ANY},
    {"$comment", EXPECT_ANY},
    {"deprecated", EXPECT_ANY},
    {"readOnly", EXPECT_ANY},
    {"writeOnly", EXPECT_ANY},
    {"example", EXPECT_ANY},
    {"externalDocs", EXPECT_ANY},
    {"contentEncoding", EXPECT_ANY},
    {"contentMediaType", EXPECT_ANY},
    /* OpenAPI's: null is allowed, too; the branches exclude each other by a property. */
    {"nullable", EXPECT_ANY},
    {"discriminator", EXPECT_ANY},
};

/* ---- small things */

static bool fail(struct schema *schema, uint32_t node, const char *keyword, enum status status, const char *text)
{
    const char *pointer = node < schema->nodes_count ? schema->nodes[node].pointer : "#";
    if (keyword == NULL)
        builder_fail(schema->builder, status, "the schema at %.160s %s", pointer, text);
    else
        builder_fail(schema->builder, status, "the schema at %.160s: \"%.60s\" %s", pointer, keyword, text);
    return false;
}

bool schema_fail(struct schema *schema, uint32_t node, const char *keyword, enum status status, const char *format, ...)
{
    char text[ERROR_TEXT_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    return fail(schema, node, keyword, status, text);
}

bool schema_pass_over(struct schema *schema, uint32_t node, const char *keyword, const char *format, ...)
{
    char text[ERROR_TEXT_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (schema->strict)
        return fail(schema, node, keyword, STATUS_UNSUPPORTED, text);
    builder_loosen(schema->builder, node < schema->nodes_count ? schema->nodes[node].pointer : "#", keyword);
    return true;
}

bool schema_ok(const struct schema *schema)
{
    return !builder_failed(schema->builder);
}

void *schema_alloc(struct schema *schema, size_t count, size_t size)
{
    void *memory = schema_ok(schema) ? arena_alloc_array(&schema->arena, MAX_OF(count, (size_t)1), size) : NULL;
    if (memory == NULL)
        builder_fail(schema->builder, STATUS_LIMIT, "the schema needs more than %d MiB to read; make it smaller",
                     SCHEMA_BYTES_MAX >> 20);
    return memory;
}

/* Generators write null for what they leave out. Of `const` it is the value. */
static bool is_absent(const struct json *value, const char *keyword)
{
    return json_kind(value) == JSON_NULL && strcmp(keyword, "const") != 0;
}

bool schema_is_nullable(const struct schema *schema, uint32_t node)
{
    return json_bool(schema_get(schema, node, "nullable"), false);
}

const struct json *schema_get(const struct schema *schema, uint32_t node, const char *keyword)
{
    const struct json *value = json_get(schema->nodes[node].json, keyword);
    return is_absent(value, keyword) ? NULL : value;
}

/* ---- nodes */

static bool is_schema(const struct json *value)
{
    enum json_kind kind = json_kind(value);
    return value != NULL && (kind == JSON_OBJECT || kind == JSON_TRUE || kind == JSON_FALSE);
}

static bool all_of_kind(const struct json *value, enum json_kind container, bool schemas)
{
    if (json_kind(value) != container)
        return false;
    void *at = NULL;
    const struct json *item;
    for (size_t i = 0; container == JSON_ARRAY && i < json_count(value); i++) {
        item = json_at(value, i);
        if (schemas ? !is_schema(item) : json_kind(item) != JSON_STRING)
            return false;
    }
    while (container == JSON_OBJECT && json_next(value, &at, NULL, &item))
        if (!is_schema(item))
            return false;
    return true;
}

static const char *const type_names[] = {"null", "boolean", "integer", "number", "string", "array", "object"};

static bool is_type_name(const struct json *value)
{
    for (size_t i = 0; i < COUNT_OF(type_names); i++)
        if (json_is_string(value, type_names[i]))
            return true;
    return false;
}

static bool are_type_names(const struct json *value)
{
    if (json_kind(value) == JSON_STRING)
        return is_type_name(value);
    if (json_kind(value) != JSON_ARRAY || json_count(value) == 0)
        return false;
    for (size_t i = 0; i < json_count(value); i++)
        if (!is_type_name(json_at(value, i)))
            return false;
    return true;
}

/* NULL: the value is as it should be; else what it must be. */
static const char *wrong(enum expects expects, const struct json *value)
{
    bool array = json_kind(value) == JSON_ARRAY;
    switch (expects) {
    case EXPECT_ANY:
        return NULL;
    case EXPECT_TYPES:
        return are_type_names(value) ? NULL : "must be a type name or a list of type names";
    case EXPECT_VALUES:
        return array && json_count(value) > 0 ? NULL : "must be a non-empty list";
    case EXPECT_STRING:
        return json_kind(value) == JSON_STRING ? NULL : "must be a string";
    case EXPECT_STRINGS:
        return all_of_kind(value, JSON_ARRAY, false) ? NULL : "must be a list of strings";
    case EXPECT_COUNT:
        return json_is_integer(value) && json_integer(value, -1) >= 0 ? NULL : "must be a whole number";
    case EXPECT_NUMBER:
        return json_is_number(value) ? NULL : "must be a number";
    case EXPECT_SCHEMA:
        return is_schema(value) ? NULL
               : array          ? "must be a schema; a list of them belongs in \"prefixItems\""
                                : "must be a schema";
    case EXPECT_SCHEMAS:
        return all_of_kind(value, JSON_ARRAY, true) && json_count(value) > 0 ? NULL
                                                                             : "must be a non-empty list of schemas";
    case EXPECT_SCHEMA_MAP:
        return all_of_kind(value, JSON_OBJECT, true) ? NULL : "must be an object of schemas";
    }
    UNREACHABLE();
}

static bool check_keywords(struct schema *schema, uint32_t node)
{
    void *at = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(schema->nodes[node].json, &at, &key, &value)) {
        size_t i = 0;
        while (i < COUNT_OF(keywords) && !bytes_equal(key, bytes_of_text(keywords[i].name)))
            i++;
        const char *name = (const char *)key.data;
        if (is_absent(value, name) || strncmp(name, "x-", 2) == 0)
            continue;
        if (i == COUNT_OF(keywords)) {
            if (!schema_pass_over(schema, node, name, "can't be enforced; remove it"))
                return false;
            continue;
        }
        const char *why = wrong(keywords[i].expects, value);
        if (why != NULL)
            return schema_fail(schema, node, name, STATUS_INVALID, "%s", why);
    }
    return true;
}

static bool grow_nodes(struct schema *schema)
{
    const uint32_t capacity = MAX_OF(schema->nodes_capacity * 2, 64u);
    struct schema_node *larger = schema_alloc(schema, capacity, sizeof *larger);
    if (larger == NULL)
        return false;
    if (schema->nodes_count > 0)
        memcpy(larger, schema->nodes, schema->nodes_count * sizeof *larger);
    schema->nodes = larger;
    schema->nodes_capacity = capacity;
    return true;
}

static uint32_t node_of(struct schema *schema, const struct json *json, const char *pointer)
{
    uint64_t key = (uint64_t)(uintptr_t)json;
    uintptr_t known = (uintptr_t)map_get_u64(&schema->nodes_by_json, key);
    if (known != 0)
        return (uint32_t)(known - 1);
    if (!schema_ok(schema) || (schema->nodes_count == schema->nodes_capacity && !grow_nodes(schema)))
        return UINT32_MAX;
    uint32_t node = schema->nodes_count;
    char *copy = arena_strndup(&schema->arena, pointer, strlen(pointer));
    if (node == SCHEMA_NODES_MAX || copy == NULL ||
        map_put_u64(&schema->nodes_by_json, key, (void *)(uintptr_t)(node + 1)) != STATUS_OK) {
        builder_fail(schema->builder, STATUS_LIMIT, "the schema has more than %d parts", SCHEMA_NODES_MAX);
        return UINT32_MAX;
    }
    schema->nodes[node] = (struct schema_node){.json = json, .pointer = copy};
    schema->nodes_count++;
    return json_kind(json) != JSON_OBJECT || check_keywords(schema, node) ? node : UINT32_MAX;
}

uint32_t schema_child(struct schema *schema, uint32_t parent, const char *step, struct bytes key,
                      const struct json *json)
{
    struct buf pointer;
    buf_init(&pointer, POINTER_MAX);
    buf_printf(&pointer, "%s/%s", schema->nodes[parent].pointer, step);
    if (key.data != NULL) {
        buf_append_u8(&pointer, '/');
        for (size_t i = 0; i < key.length; i++) {
            if (key.data[i] == '~' || key.data[i] == '/')
                buf_append_text(&pointer, key.data[i] == '~' ? "~0" : "~1");
            else
                buf_append_u8(&pointer, key.data[i]);
        }
    }
    uint32_t node = node_of(schema, json, pointer.overflow ? schema->nodes[parent].pointer : buf_text(&pointer));
    buf_free(&pointer);
    return node;
}

uint32_t schema_child_at(struct schema *schema, uint32_t parent, const char *step, size_t index,
                         const struct json *json)
{
    char text[24];
    snprintf(text, sizeof text, "%zu", index);
    return schema_child(schema, parent, step, bytes_of_text(text), json);
}

uint32_t schema_own(struct schema *schema, struct json *json)
{
    json_push(schema->own, json);
    return node_of(schema, json, "#");
}

/* ---- references */

/* Percent-decoding (RFC 3986), as far as it is well-formed. */
static void decode_fragment(struct bytes text, struct buf *out)
{
    for (size_t i = 0; i < text.length; i++) {
        if (text.data[i] == '%' && i + 2 < text.length && bytes_hex_digit(text.data[i + 1]) >= 0 &&
            bytes_hex_digit(text.data[i + 2]) >= 0) {
            buf_append_u8(out, (uint8_t)(bytes_hex_digit(text.data[i + 1]) * 16 + bytes_hex_digit(text.data[i + 2])));
            i += 2;
        } else {
            buf_append_u8(out, text.data[i]);
        }
    }
}

static const struct json *element(const struct json *array, const char *text)
{
    size_t index = 0, i = 0;
    for (; text[i] >= '0' && text[i] <= '9' && i < 8; i++)
        index = index * 10 + (size_t)(text[i] - '0');
    return i == 0 || text[i] != 0 || index >= json_count(array) ? NULL : json_at(array, index);
}

/* RFC 6901. */
static const struct json *resolve(const struct json *at, const char *pointer)
{
    while (at != NULL && *pointer == '/') {
        struct buf step;
        buf_init(&step, POINTER_MAX);
        for (pointer++; *pointer != 0 && *pointer != '/'; pointer++) {
            bool escape = *pointer == '~' && (pointer[1] == '0' || pointer[1] == '1');
            buf_append_u8(&step, (uint8_t)(escape ? (*++pointer == '0' ? '~' : '/') : *pointer));
        }
        at = step.overflow                  ? NULL
             : json_kind(at) == JSON_ARRAY  ? element(at, buf_text(&step))
             : json_kind(at) == JSON_OBJECT ? json_get(at, buf_text(&step))
                                            : NULL;
        buf_free(&step);
    }
    return *pointer == 0 ? at : NULL;
}

uint32_t schema_follow(struct schema *schema, uint32_t node)
{
    if (schema->nodes[node].ref != 0)
        return schema->nodes[node].ref - 1;
    struct bytes ref = json_string(schema_get(schema, node, "$ref"));
    struct buf pointer;
    buf_init(&pointer, POINTER_MAX);
    decode_fragment(ref, &pointer);
    const char *text = buf_text(&pointer);
    uint32_t target = UINT32_MAX;
    if (text[0] != '#' || pointer.overflow || (text[1] != 0 && text[1] != '/')) {
        schema_fail(schema, node, "$ref", STATUS_UNSUPPORTED, "must be a JSON pointer inside the schema (\"#/...\")");
    } else {
        const struct json *json = resolve(schema->root, text + 1);
        if (!is_schema(json))
            schema_fail(schema, node, "$ref", STATUS_INVALID, "does not point to a schema: %.200s", text);
        else
            target = node_of(schema, json, text);
    }
    buf_free(&pointer);
    if (target != UINT32_MAX)
        schema->nodes[node].ref = target + 1;
    return target;
}

/* ---- sets */

struct schema_set *schema_set_of(struct schema *schema, const uint32_t *nodes, size_t count)
{
    uint32_t *sorted = schema_alloc(schema, count, sizeof *sorted);
    if (sorted == NULL)
        return NULL;
    uint32_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        uint32_t at = kept;
        if (json_kind(schema->nodes[nodes[i]].json) == JSON_TRUE) /* says nothing */
            continue;
        while (at > 0 && sorted[at - 1] > nodes[i])
            at--;
        if (at > 0 && sorted[at - 1] == nodes[i])
            continue;
        memmove(sorted + at + 1, sorted + at, (kept - at) * sizeof *sorted);
        sorted[at] = nodes[i];
        kept++;
    }
    struct bytes key = bytes_of(sorted, kept * sizeof *sorted);
    struct schema_set *set = map_get(&schema->sets_by_nodes, key);
    if (set != NULL)
        return set;
    set = schema_alloc(schema, 1, sizeof *set);
    if (set == NULL)
        return NULL;
    *set = (struct schema_set){.nodes = sorted, .count = kept};
    if (schema->sets_count == SCHEMA_SETS_MAX || map_put(&schema->sets_by_nodes, key, set) != STATUS_OK) {
        builder_fail(schema->builder, STATUS_LIMIT, "the schema combines its parts in more than %d ways",
                     SCHEMA_SETS_MAX);
        return NULL;
    }
    schema->sets_count++;
    return set;
}

/* ---- the whole */

/* Whether an integer of 19 or more digits stands in the JSON text: base/json reads it as a double if it must. */
static bool has_wide_integers(struct bytes text)
{
    size_t run = 0;
    bool in_string = false, fraction = false;
    for (size_t i = 0; i <= text.length; i++) {
        uint8_t c = i < text.length ? text.data[i] : ' ';
        bool digit = !in_string && c >= '0' && c <= '9';
        run = digit ? run + 1 : run;
        if (digit)
            continue;
        if (run >= 19 && !fraction && c != '.' && c != 'e' && c != 'E')
            return true;
        fraction = !in_string && (c == '.' || c == 'e' || c == 'E' || ((c == '+' || c == '-') && fraction));
        run = 0;
        if (c == '\\' && in_string)
            i++;
        else if (c == '"')
            in_string = !in_string;
    }
    return false;
}

/* {"type": "object"}, unless the document says that itself. */
static bool add_object(struct schema *schema, uint32_t root, uint32_t *nodes, size_t *count)
{
    if (json_is_string(schema_get(schema, root, "type"), "object") && !schema_is_nullable(schema, root))
        return true;
    struct json *json = json_new_object();
    json_put(json, BYTES_LITERAL("type"), json_new_text(BYTES_LITERAL("object")));
    nodes[*count] = schema_own(schema, json);
    return nodes[(*count)++] != UINT32_MAX;
}

static uint32_t build(struct schema *schema, bool objects)
{
    struct code_range all = {0, 0x10FFFF};
    schema->any_character = builder_class(schema->builder, &all, 1, BUILDER_JSON);
    schema->any_body = builder_star(schema->builder, schema->any_character);
    uint32_t nodes[2] = {node_of(schema, schema->root, "#")};
    size_t count = 1;
    if (nodes[0] == UINT32_MAX || (objects && !add_object(schema, nodes[0], nodes, &count)))
        return 0;
    struct schema_set *set = schema_set_of(schema, nodes, count);
    return set == NULL ? 0 : schema_emit(schema, set);
}

static uint32_t build_all(struct builder *builder, struct bytes source, const struct grammar_options *options,
                          bool objects, const struct schema_markup *markup)
{
    struct error error = {0};
    struct schema schema = {.builder = builder,
                            .space = markup != NULL && markup->quote != 0 ? GRAMMAR_SPACE_COMPACT : options->space,
                            .markup = markup,
                            .in_tags = markup != NULL && markup->key != 0,
                            .strict = options->strict,
                            .wide_integers = has_wide_integers(source)};
    if (json_parse(source, &schema.root, &error) != STATUS_OK)
        return builder_fail(builder, STATUS_INVALID, "the schema is not valid JSON: %.300s", error.text);
    if (!is_schema(schema.root)) {
        json_free(schema.root);
        return builder_fail(builder, STATUS_INVALID, "a schema must be a JSON object");
    }
    schema.own = json_new_array();
    crypto_entropy(&schema.seed, sizeof schema.seed);
    arena_init(&schema.arena, SCHEMA_BYTES_MAX);
    map_init(&schema.nodes_by_json, SCHEMA_NODES_MAX);
    map_init(&schema.sets_by_nodes, SCHEMA_SETS_MAX);
    builder_set_nesting(builder, SCHEMA_NESTING_MAX);
    uint32_t root = schema_ok(&schema) ? build(&schema, objects) : 0;
    if (!schema.strict)
        schema_name_overlaps(&schema);
    map_free(&schema.nodes_by_json);
    map_free(&schema.sets_by_nodes);
    arena_free(&schema.arena);
    json_free(schema.own);
    json_free(schema.root);
    return schema_ok(&schema) ? root : 0;
}

uint32_t schema_build(struct builder *builder, struct bytes source, const struct grammar_options *options)
{
    return build_all(builder, source, options, false, NULL);
}

uint32_t schema_build_objects(struct builder *builder, struct bytes source, const struct grammar_options *options,
                              const struct schema_markup *markup)
{
    return build_all(builder, source, options, true, markup);
}
