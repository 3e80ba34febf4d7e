/* grammar/schema/schema_shape: what an alternative's nodes demand together, whether that is certainly nothing, and whether a
 * value of the schema (enum, const) satisfies it. */
#include <math.h>
#include <string.h>

#include "base/check.h"
#include "grammar/schema/formats.h"
#include "grammar/schema/schema_parts.h"
#include "grammar/syntax/regex.h"

enum { EMPTY_DEPTH_MAX = 6, EMPTY_ITEMS_MAX = 32 };

static const struct {
    const char *name;
    unsigned types;
} types[] = {
    {"null", TYPE_NULL},       {"boolean", TYPE_BOOLEAN},
    {"integer", TYPE_INTEGER}, {"number", TYPE_INTEGER | TYPE_NUMBER},
    {"string", TYPE_STRING},   {"array", TYPE_ARRAY},
    {"object", TYPE_OBJECT},
};

static unsigned types_named(const struct json *name)
{
    for (size_t i = 0; i < COUNT_OF(types); i++)
        if (json_is_string(name, types[i].name))
            return types[i].types;
    return 0;
}

static unsigned types_of_node(const struct schema *schema, uint32_t node)
{
    const struct json *type = schema_get(schema, node, "type");
    if (type == NULL)
        return TYPE_ALL;
    if (json_kind(type) == JSON_STRING)
        return types_named(type);
    unsigned all = 0;
    for (size_t i = 0; i < json_count(type); i++)
        all |= types_named(json_at(type, i));
    return all;
}

static unsigned type_of_value(const struct json *value)
{
    switch (json_kind(value)) {
    case JSON_NULL:
        return TYPE_NULL;
    case JSON_FALSE:
    case JSON_TRUE:
        return TYPE_BOOLEAN;
    case JSON_INTEGER:
        return TYPE_INTEGER;
    case JSON_REAL:
        return json_number(value, 0) == floor(json_number(value, 0)) ? TYPE_INTEGER : TYPE_NUMBER;
    case JSON_STRING:
        return TYPE_STRING;
    case JSON_ARRAY:
        return TYPE_ARRAY;
    case JSON_OBJECT:
        return TYPE_OBJECT;
    }
    UNREACHABLE();
}

/* ---- strings */

/* The texts that the node's pattern and format allow; 0: it has none, or a failure. */
static uint32_t text_rules(struct schema *schema, uint32_t node, enum builder_spelling spelling)
{
    struct builder *builder = schema->builder;
    const struct json *pattern = schema_get(schema, node, "pattern"), *format = schema_get(schema, node, "format");
    uint32_t result = 0;
    if (!schema_ok(schema))
        return 0;
    if (pattern != NULL) {
        result = regex_build(builder, json_string(pattern), REGEX_SEARCH, spelling);
        if (result == 0 && (schema->strict || !builder_pardon(builder, STATUS_UNSUPPORTED))) {
            error_prefix(&builder->failure, "the schema at %.160s: \"pattern\"", schema->nodes[node].pointer);
            return 0;
        }
        if (result == 0)
            builder_loosen(builder, schema->nodes[node].pointer, "pattern");
    }
    if (format != NULL) {
        const char *source = format_pattern(json_string(format));
        if (source == NULL) {
            const bool passed =
                json_is_string(format, "password") ||
                schema_pass_over(schema, node, "format", "\"%.60s\" can't be enforced; remove it", json_text(format));
            return passed ? result : 0;
        }
        uint32_t texts = regex_build(builder, bytes_of_text(source), REGEX_WHOLE, spelling);
        result = result == 0 ? texts : builder_intersect(builder, result, texts);
    }
    return result;
}

static uint32_t bound_of(uint64_t bound)
{
    return (uint32_t)MIN_OF(bound, (uint64_t)BUILDER_UNBOUNDED);
}

uint32_t schema_text(struct schema *schema, const struct schema_shape *shape)
{
    struct builder *builder = schema->builder;
    uint32_t result = 0;
    for (uint32_t i = 0; i < shape->set->count; i++) {
        uint32_t texts = text_rules(schema, shape->set->nodes[i], BUILDER_JSON);
        if (texts != 0)
            result = result == 0 ? texts : builder_intersect(builder, result, texts);
    }
    if (shape->min_length > shape->max_length)
        return builder_never(builder);
    bool bounded = shape->min_length > 0 || shape->max_length != UINT64_MAX;
    if (!bounded)
        return result == 0 ? schema->any_body : result;
    uint64_t most =
        shape->max_length == UINT64_MAX ? UINT64_MAX : MIN_OF(shape->max_length, (uint64_t)BUILDER_REPEAT_MAX);
    uint32_t lengths =
        builder_repeat(builder, schema->any_character, bound_of(MIN_OF(shape->min_length, most)), bound_of(most));
    return result == 0 ? lengths : builder_intersect(builder, result, lengths);
}

/* Counting characters while watching for the closing markup would take too many states, so a string with a limit on its
 * length does without `<`, with which all such markup starts. */
uint32_t schema_raw_text(struct schema *schema, const struct schema_shape *shape)
{
    enum { COUNTED_MAX = 4 };
    static const struct code_range all = {0, 0x10FFFF}, plain[] = {{0, '<' - 1}, {'<' + 1, 0x10FFFF}};
    struct builder *builder = schema->builder;
    const uint64_t most =
        shape->max_length == UINT64_MAX ? UINT64_MAX : MIN_OF(shape->max_length, (uint64_t)BUILDER_REPEAT_MAX);
    uint32_t result = schema->markup->text;
    if (shape->min_length > most)
        return builder_never(builder);
    if (most != UINT64_MAX || shape->min_length > COUNTED_MAX) {
        result = builder_repeat(builder, builder_class(builder, plain, COUNT_OF(plain), BUILDER_UTF8),
                                bound_of(shape->min_length), bound_of(most));
    } else if (shape->min_length > 0) {
        const uint32_t character = builder_class(builder, &all, 1, BUILDER_UTF8);
        result = builder_intersect(builder, result,
                                   builder_repeat(builder, character, bound_of(shape->min_length), BUILDER_UNBOUNDED));
    }
    for (uint32_t i = 0; i < shape->set->count; i++) {
        const uint32_t texts = text_rules(schema, shape->set->nodes[i], BUILDER_UTF8);
        if (texts == 0)
            continue;
        /* No format has a `<`. */
        const bool is_safe =
            result == schema->markup->text && schema_get(schema, shape->set->nodes[i], "pattern") == NULL;
        result = is_safe ? texts : builder_intersect(builder, result, texts);
    }
    return result;
}

static uint64_t code_points(struct bytes text)
{
    uint64_t count = 0;
    for (size_t i = 0; i < text.length; i++)
        count += (text.data[i] & 0xC0) != 0x80;
    return count;
}

/* ---- validation of a value */

static uint64_t count_keyword(const struct schema *schema, uint32_t node, const char *keyword, uint64_t otherwise)
{
    const struct json *value = schema_get(schema, node, keyword);
    return value == NULL ? otherwise : (uint64_t)json_integer(value, 0);
}

static bool within(const struct schema *schema, uint32_t node, const char *min, const char *max, uint64_t count)
{
    return count >= count_keyword(schema, node, min, 0) && count <= count_keyword(schema, node, max, UINT64_MAX);
}

static bool validates_all(struct schema *schema, const struct schema_set *set, const struct json *value, unsigned depth)
{
    for (uint32_t i = 0; set != NULL && i < set->count; i++)
        if (!schema_validates(schema, set->nodes[i], value, depth))
            return false;
    return set != NULL;
}

static bool validates_children(struct schema *schema, const struct schema_set *self, const struct json *value,
                               unsigned depth)
{
    for (size_t i = 0; json_kind(value) == JSON_ARRAY && i < json_count(value); i++)
        if (!validates_all(schema, schema_for_index(schema, self, i), json_at(value, i), depth))
            return false;
    void *at = NULL;
    struct bytes key;
    const struct json *member;
    while (json_kind(value) == JSON_OBJECT && json_next(value, &at, &key, &member))
        if (!validates_all(schema, schema_for_key(schema, self, key), member, depth))
            return false;
    return true;
}

static bool has_required(const struct schema *schema, uint32_t node, const struct json *value)
{
    const struct json *required = schema_get(schema, node, "required");
    for (size_t i = 0; i < json_count(required); i++)
        if (json_get(value, json_text(json_at(required, i))) == NULL)
            return false;
    return true;
}

/* By the node's own keywords. */
static bool validates_plainly(struct schema *schema, uint32_t node, const struct json *value, unsigned depth)
{
    const struct schema_set *self = schema_set_of(schema, &node, 1);
    unsigned type = type_of_value(value);
    const struct json *constant = schema_get(schema, node, "const");
    if (self == NULL || (types_of_node(schema, node) & type) == 0)
        return false;
    if (schema_get(schema, node, "enum") != NULL && !schema_lists(schema, node, value))
        return false;
    if (constant != NULL && !schema_equal(constant, value))
        return false;
    if (type == TYPE_INTEGER || type == TYPE_NUMBER) {
        struct schema_range range = {0};
        return schema_range_add(schema, node, &range) && schema_range_has(&range, value);
    }
    if (type == TYPE_STRING) {
        uint32_t texts = schema->nodes[node].texts;
        if (texts == 0) {
            texts = text_rules(schema, node, BUILDER_UTF8);
            schema->nodes[node].texts = texts = texts == 0 ? SCHEMA_ANY_TEXT : texts;
        }
        return within(schema, node, "minLength", "maxLength", code_points(json_string(value))) &&
               (texts == SCHEMA_ANY_TEXT || builder_matches(schema->builder, texts, json_string(value)));
    }
    if (type == TYPE_ARRAY && !within(schema, node, "minItems", "maxItems", json_count(value)))
        return false;
    if (type == TYPE_OBJECT && (!within(schema, node, "minProperties", "maxProperties", json_count(value)) ||
                                !has_required(schema, node, value)))
        return false;
    return validates_children(schema, self, value, depth + 1);
}

static size_t validating_branches(struct schema *schema, uint32_t node, const char *keyword, const struct json *value,
                                  unsigned depth)
{
    const struct json *branches = schema_get(schema, node, keyword);
    size_t count = 0;
    for (size_t i = 0; i < json_count(branches); i++) {
        uint32_t branch = schema_child_at(schema, node, keyword, i, json_at(branches, i));
        count += branch != UINT32_MAX && schema_validates(schema, branch, value, depth + 1);
    }
    return count;
}

bool schema_validates(struct schema *schema, uint32_t node, const struct json *value, unsigned depth)
{
    if (json_kind(schema->nodes[node].json) != JSON_OBJECT)
        return json_kind(schema->nodes[node].json) == JSON_TRUE;
    if (json_kind(value) == JSON_NULL && schema_is_nullable(schema, node))
        return true;
    if (depth > SCHEMA_VALIDATE_DEPTH_MAX)
        return schema_fail(schema, node, NULL, STATUS_LIMIT, "nests too deeply around an enum or const");
    if (!validates_plainly(schema, node, value, depth))
        return false;
    if (schema_get(schema, node, "$ref") != NULL) {
        uint32_t target = schema_follow(schema, node);
        if (target == UINT32_MAX || !schema_validates(schema, target, value, depth + 1))
            return false;
    }
    const struct json *all = schema_get(schema, node, "allOf");
    if (validating_branches(schema, node, "allOf", value, depth) != json_count(all))
        return false;
    if (schema_get(schema, node, "anyOf") != NULL && validating_branches(schema, node, "anyOf", value, depth) == 0)
        return false;
    return schema_get(schema, node, "oneOf") == NULL || validating_branches(schema, node, "oneOf", value, depth) == 1;
}

/* ---- children of an alternative */

/* A list that grows in the arena. */
struct node_list {
    uint32_t nodes[512];
    size_t count;
};

static void add_node(struct schema *schema, struct node_list *list, uint32_t node)
{
    if (node == UINT32_MAX)
        return;
    if (list->count == COUNT_OF(list->nodes))
        (void)schema_fail(schema, node, NULL, STATUS_LIMIT, "combines too many schemas");
    else
        list->nodes[list->count++] = node;
}

static void add_for_key(struct schema *schema, uint32_t node, struct bytes key, struct node_list *list)
{
    const struct json *declared = json_get(schema_get(schema, node, "properties"), (const char *)key.data);
    bool known = declared != NULL;
    if (declared != NULL)
        add_node(schema, list, schema_child(schema, node, "properties", key, declared));
    void *at = NULL;
    struct bytes pattern;
    const struct json *json;
    while (json_next(schema_get(schema, node, "patternProperties"), &at, &pattern, &json)) {
        uint32_t child = schema_child(schema, node, "patternProperties", pattern, json);
        if (child == UINT32_MAX)
            return;
        if (schema->nodes[child].keys == 0)
            schema->nodes[child].keys = regex_build(schema->builder, pattern, REGEX_SEARCH, BUILDER_UTF8);
        if (schema->nodes[child].keys == 0 || !builder_matches(schema->builder, schema->nodes[child].keys, key))
            continue;
        known = true;
        add_node(schema, list, child);
    }
    const struct json *others = schema_get(schema, node, "additionalProperties");
    if (!known && others != NULL)
        add_node(schema, list, schema_child(schema, node, "additionalProperties", (struct bytes){0}, others));
}

struct schema_set *schema_for_key(struct schema *schema, const struct schema_set *alternative, struct bytes key)
{
    struct node_list list = {.count = 0};
    for (uint32_t i = 0; i < alternative->count; i++)
        add_for_key(schema, alternative->nodes[i], key, &list);
    return schema_ok(schema) ? schema_set_of(schema, list.nodes, list.count) : NULL;
}

struct schema_set *schema_for_index(struct schema *schema, const struct schema_set *alternative, size_t index)
{
    struct node_list list = {.count = 0};
    for (uint32_t i = 0; i < alternative->count; i++) {
        uint32_t node = alternative->nodes[i];
        const struct json *prefix = schema_get(schema, node, "prefixItems"), *items = schema_get(schema, node, "items");
        if (index < json_count(prefix))
            add_node(schema, &list, schema_child_at(schema, node, "prefixItems", index, json_at(prefix, index)));
        else if (items != NULL)
            add_node(schema, &list, schema_child(schema, node, "items", (struct bytes){0}, items));
    }
    return schema_ok(schema) ? schema_set_of(schema, list.nodes, list.count) : NULL;
}

/* ---- merging */

static void raise(uint64_t *to, uint64_t bound)
{
    *to = MAX_OF(*to, bound);
}

static void lower(uint64_t *to, uint64_t bound)
{
    *to = MIN_OF(*to, bound);
}

static bool allows_value(struct schema *schema, const struct schema_set *set, const struct json *value)
{
    for (uint32_t i = 0; i < set->count; i++)
        if (!validates_plainly(schema, set->nodes[i], value, 0))
            return false;
    return true;
}

/* The values of the first enum or const, as far as all nodes allow them. */
static bool merge_values(struct schema *schema, uint32_t node, struct schema_shape *shape)
{
    const struct json *constant = schema_get(schema, node, "const"), *listed = schema_get(schema, node, "enum");
    size_t count = constant != NULL ? 1 : json_count(listed);
    shape->values = schema_alloc(schema, count, sizeof *shape->values);
    for (size_t i = 0; shape->values != NULL && i < count; i++) {
        const struct json *value = constant != NULL ? constant : json_at(listed, i);
        if (allows_value(schema, shape->set, value))
            shape->values[shape->values_count++] = value;
    }
    return schema_ok(schema);
}

bool schema_merge(struct schema *schema, const struct schema_set *alternative, struct schema_shape *out)
{
    *out = (struct schema_shape){.set = alternative,
                                 .types = TYPE_ALL,
                                 .max_length = UINT64_MAX,
                                 .max_items = UINT64_MAX,
                                 .max_properties = UINT64_MAX};
    uint32_t with_values = UINT32_MAX;
    for (uint32_t i = 0; i < alternative->count; i++) {
        uint32_t node = alternative->nodes[i];
        out->types &= types_of_node(schema, node);
        if (!schema_range_add(schema, node, &out->range))
            return false;
        raise(&out->min_length, count_keyword(schema, node, "minLength", 0));
        lower(&out->max_length, count_keyword(schema, node, "maxLength", UINT64_MAX));
        raise(&out->min_items, count_keyword(schema, node, "minItems", 0));
        lower(&out->max_items, count_keyword(schema, node, "maxItems", UINT64_MAX));
        raise(&out->min_properties, count_keyword(schema, node, "minProperties", 0));
        lower(&out->max_properties, count_keyword(schema, node, "maxProperties", UINT64_MAX));
        out->has_text_rules = out->has_text_rules || schema_get(schema, node, "pattern") != NULL ||
                              schema_get(schema, node, "format") != NULL;
        if (with_values == UINT32_MAX &&
            (schema_get(schema, node, "const") != NULL || schema_get(schema, node, "enum") != NULL))
            with_values = node;
    }
    return with_values == UINT32_MAX || merge_values(schema, with_values, out);
}

/* ---- emptiness */

static bool set_is_empty(struct schema *schema, const struct schema_set *set, unsigned depth)
{
    const struct schema_set **ways;
    size_t count;
    if (set == NULL || depth > EMPTY_DEPTH_MAX || !schema_expand(schema, set, &ways, &count))
        return false;
    for (size_t i = 0; i < count; i++)
        if (!schema_is_empty(schema, ways[i], depth))
            return false;
    return true;
}

static bool object_is_empty(struct schema *schema, const struct schema_shape *shape, unsigned depth)
{
    if (shape->min_properties > shape->max_properties)
        return true;
    for (uint32_t i = 0; i < shape->set->count; i++) {
        const struct json *required = schema_get(schema, shape->set->nodes[i], "required");
        for (size_t k = 0; k < json_count(required); k++) {
            struct bytes key = json_string(json_at(required, k));
            if (set_is_empty(schema, schema_for_key(schema, shape->set, key), depth + 1))
                return true;
        }
    }
    return false;
}

static bool array_is_empty(struct schema *schema, const struct schema_shape *shape, unsigned depth)
{
    if (shape->min_items > shape->max_items)
        return true;
    for (size_t i = 0; i < MIN_OF(shape->min_items, (uint64_t)EMPTY_ITEMS_MAX); i++)
        if (set_is_empty(schema, schema_for_index(schema, shape->set, i), depth + 1))
            return true;
    return false;
}

bool schema_is_empty(struct schema *schema, const struct schema_set *alternative, unsigned depth)
{
    struct schema_shape shape;
    if (!schema_merge(schema, alternative, &shape))
        return false;
    if (shape.values != NULL)
        return shape.values_count == 0;
    if ((shape.types & (TYPE_NULL | TYPE_BOOLEAN)) != 0)
        return false;
    if ((shape.types & TYPE_INTEGER) != 0 && !schema_range_empty(&shape.range, (shape.types & TYPE_NUMBER) == 0))
        return false;
    if ((shape.types & TYPE_STRING) != 0 && shape.min_length <= shape.max_length &&
        !(shape.has_text_rules && builder_is_never(schema->builder, schema_text(schema, &shape))))
        return false;
    if ((shape.types & TYPE_ARRAY) != 0 && !array_is_empty(schema, &shape, depth))
        return false;
    return (shape.types & TYPE_OBJECT) == 0 || object_is_empty(schema, &shape, depth);
}
