/* grammar/schema/schema_spell: see schema_spell.h. */
#include "grammar/schema/schema_spell.h"

#include <math.h>
#include <string.h>

#include "base/check.h"

enum { KEY_BYTES_MAX = 256, OTHER_KEY_MAX = 64 };

/* ---- white space */

uint32_t spell_line_break(struct schema *schema)
{
    struct builder *builder = schema->builder;
    if (schema->space != GRAMMAR_SPACE_LINES)
        return builder_empty(builder);
    return builder_optional(builder, builder_pair(builder, builder_text(builder, "\n"),
                                                  builder_repeat(builder, builder_text(builder, " "), 0, 16)));
}

uint32_t spell_comma(struct schema *schema)
{
    struct builder *builder = schema->builder;
    uint32_t space = builder_optional(builder, builder_text(builder, " "));
    if (schema->in_tags)
        return builder_empty(builder);
    switch (schema->space) {
    case GRAMMAR_SPACE_COMPACT:
        return builder_text(builder, ",");
    case GRAMMAR_SPACE_OPTIONAL:
        return builder_pair(builder, builder_text(builder, ","), space);
    case GRAMMAR_SPACE_LINES:
        return builder_sequence(builder, (uint32_t[]){builder_text(builder, ","), space, spell_line_break(schema)}, 3);
    }
    UNREACHABLE();
}

uint32_t spell_colon(struct schema *schema)
{
    struct builder *builder = schema->builder;
    if (schema->space == GRAMMAR_SPACE_COMPACT)
        return builder_text(builder, ":");
    return builder_pair(builder, builder_text(builder, ":"), builder_optional(builder, builder_text(builder, " ")));
}

/* ---- strings and keys, in JSON or in a model's markup */

bool spell_has_own_quotes(const struct schema *schema)
{
    return schema->markup != NULL && schema->markup->quote != 0;
}

uint32_t spell_quoted(struct schema *schema, uint32_t inside)
{
    struct builder *builder = schema->builder;
    uint32_t quote = spell_has_own_quotes(schema) ? schema->markup->quote : builder_text(builder, "\"");
    return builder_sequence(builder, (uint32_t[]){quote, inside, quote}, 3);
}

uint32_t spell_raw(struct schema *schema, struct bytes text)
{
    struct builder *builder = schema->builder;
    return builder_matches(builder, schema->markup->text, text) ? builder_bytes(builder, text) : builder_never(builder);
}

static uint32_t string_value(struct schema *schema, struct bytes text)
{
    return spell_quoted(schema, spell_has_own_quotes(schema) ? spell_raw(schema, text)
                                                             : builder_spelled(schema->builder, text, BUILDER_JSON));
}

static bool is_plain_key(struct bytes key, const char *forbidden)
{
    for (size_t i = 0; i < key.length; i++)
        if (key.data[i] < ' ' || strchr(forbidden, key.data[i]) != NULL)
            return false;
    return key.length > 0 && key.length <= KEY_BYTES_MAX && key.data[0] != ' ';
}

bool spell_fits_in_tag(struct bytes key)
{
    return is_plain_key(key, "<>\"");
}

uint32_t spell_key(struct schema *schema, struct bytes key)
{
    if (schema->in_tags && !spell_fits_in_tag(key))
        return builder_never(schema->builder);
    if (schema->in_tags || (spell_has_own_quotes(schema) && is_plain_key(key, " <\"':,{}[]")))
        return builder_bytes(schema->builder, key);
    return string_value(schema, key);
}

/* Subtracting takes states for each length, so it is done only for the lengths that declared keys have. */
uint32_t spell_other_keys(struct builder *builder, const struct bytes *declared, size_t count, uint32_t any_declared)
{
    static const struct code_range letters[] = {{'-', '.'}, {'0', '9'}, {'A', 'Z'}, {'_', '_'}, {'a', 'z'}};
    const uint32_t letter = builder_class(builder, letters, COUNT_OF(letters), BUILDER_UTF8);
    uint32_t longest = 0;
    for (size_t i = 0; i < count; i++)
        longest = MAX_OF(longest, (uint32_t)MIN_OF(declared[i].length, (size_t)OTHER_KEY_MAX));
    const uint32_t longer =
        longest < OTHER_KEY_MAX ? builder_repeat(builder, letter, longest + 1, OTHER_KEY_MAX) : builder_never(builder);
    if (longest == 0)
        return longer;
    return builder_either(builder, longer,
                          builder_subtract(builder, builder_repeat(builder, letter, 1, longest), any_declared));
}

uint32_t spell_member_in_tags(struct schema *schema, uint32_t key, uint32_t texts, uint32_t others)
{
    struct builder *builder = schema->builder;
    const struct schema_markup *markup = schema->markup;
    const uint32_t value = builder_either(builder, builder_pair(builder, markup->text_value, texts),
                                          builder_pair(builder, markup->json_value, others));
    return builder_sequence(builder, (uint32_t[]){markup->key, key, value, markup->value_end}, 4);
}

/* ---- values of enum and const */

static uint32_t number_value(struct schema *schema, const struct json *value)
{
    struct buf text;
    buf_init(&text, 400);
    double real = json_number(value, 0);
    if (schema->wide_integers && json_kind(value) == JSON_REAL && fabs(real) >= 0x1p63) {
        buf_free(&text);
        return builder_fail(schema->builder, STATUS_UNSUPPORTED,
                            "an integer beyond 64 bits in \"enum\" or \"const\" is not supported");
    }
    if (json_kind(value) == JSON_REAL && real == floor(real) && fabs(real) < 1e16)
        buf_printf(&text, "%.1f", real);
    else
        json_write_value(&text, value);
    uint32_t node = builder_bytes(schema->builder, buf_bytes(&text));
    buf_free(&text);
    return node;
}

static uint32_t container_value(struct schema *schema, const struct json *value)
{
    struct builder *builder = schema->builder;
    bool object = json_kind(value) == JSON_OBJECT;
    uint32_t *parts = schema_alloc(schema, json_count(value) * 4 + 4, sizeof *parts);
    size_t count = 0, items = 0;
    if (parts == NULL)
        return 0;
    parts[count++] = builder_text(builder, object ? "{" : "[");
    parts[count++] = spell_line_break(schema);
    void *at = NULL;
    struct bytes key;
    const struct json *item;
    for (size_t i = 0; object ? json_next(value, &at, &key, &item) : i < json_count(value); i++) {
        if (items++ > 0)
            parts[count++] = spell_comma(schema);
        if (object) {
            parts[count++] = spell_key(schema, key);
            parts[count++] = spell_colon(schema);
        } else {
            item = json_at(value, i);
        }
        parts[count++] = spell_value(schema, item);
    }
    parts[count++] = spell_line_break(schema);
    parts[count++] = builder_text(builder, object ? "}" : "]");
    return builder_sequence(builder, parts, count);
}

static uint32_t tagged_value(struct schema *schema, const struct json *object)
{
    struct builder *builder = schema->builder;
    uint32_t *parts = schema_alloc(schema, json_count(object) + 1, sizeof *parts);
    size_t count = 0;
    void *at = NULL;
    struct bytes key;
    const struct json *item;
    while (parts != NULL && json_next(object, &at, &key, &item)) {
        const uint32_t name = spell_key(schema, key), never = builder_never(builder);
        schema->in_tags = false;
        parts[count++] = json_kind(item) == JSON_STRING
                             ? spell_member_in_tags(schema, name, spell_raw(schema, json_string(item)), never)
                             : spell_member_in_tags(schema, name, never, spell_value(schema, item));
        schema->in_tags = true;
    }
    return parts == NULL ? 0 : builder_sequence(builder, parts, count);
}

uint32_t spell_value(struct schema *schema, const struct json *value)
{
    struct builder *builder = schema->builder;
    switch (json_kind(value)) {
    case JSON_NULL:
        return builder_text(builder, "null");
    case JSON_FALSE:
        return builder_text(builder, "false");
    case JSON_TRUE:
        return builder_text(builder, "true");
    case JSON_INTEGER:
    case JSON_REAL:
        return number_value(schema, value);
    case JSON_STRING:
        return string_value(schema, json_string(value));
    case JSON_ARRAY:
    case JSON_OBJECT:
        return schema->in_tags ? tagged_value(schema, value) : container_value(schema, value);
    }
    UNREACHABLE();
}

uint32_t spell_values(struct schema *schema, const struct schema_shape *shape)
{
    uint32_t *ways = schema_alloc(schema, shape->values_count, sizeof *ways);
    for (size_t i = 0; ways != NULL && i < shape->values_count; i++)
        ways[i] = spell_value(schema, shape->values[i]);
    return ways == NULL ? 0 : builder_choice(schema->builder, ways, shape->values_count);
}
