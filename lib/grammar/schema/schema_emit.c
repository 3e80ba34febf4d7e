/* grammar/schema/schema_emit: sets of schemas as the builder's rules, in the canonical spelling.
 *
 * One rule per set. Members of an object are a chain of rules that call each other last, so that no stack is needed:
 * rule (i, c) is "what may follow when the keys before i are dealt with and c of them were written". Only as many
 * counts are told apart as minProperties and maxProperties need; without them, "none yet" and "some". */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "grammar/schema/schema_spell.h"
#include "grammar/syntax/regex.h"

enum {
    MEMBERS_MAX = 4096,
    CELLS_MAX = 40000,
    PATTERNS_MAX = 8,
    PARTS_MAX = 64,
    PREFIX_MAX = 1024,
    KEY_BYTES_MAX = 256
};

/* ---- arrays */

static uint32_t new_rule(struct schema *schema, const char *name, bool nests)
{
    return builder_rule(schema->builder, bytes_of_text(name), nests);
}

static size_t prefix_length(const struct schema *schema, const struct schema_set *set)
{
    size_t longest = 0;
    for (uint32_t i = 0; i < set->count; i++)
        longest = MAX_OF(longest, json_count(schema_get(schema, set->nodes[i], "prefixItems")));
    return longest;
}

static uint32_t bracket(struct schema *schema, const char *open, uint32_t inside, const char *close)
{
    struct builder *builder = schema->builder;
    uint32_t rule = new_rule(schema, open[0] == '{' ? "members" : "items", true);
    if (!schema_ok(schema))
        return 0;
    builder_define(builder, rule, inside);
    uint32_t parts[] = {builder_text(builder, open), spell_line_break(schema), builder_call(builder, rule),
                        spell_line_break(schema), builder_text(builder, close)};
    return builder_sequence(builder, parts, COUNT_OF(parts));
}

/* Elements behind the first `done`, of which none is special any more. */
static uint32_t further_items(struct schema *schema, const struct schema_shape *shape, size_t done)
{
    struct builder *builder = schema->builder;
    uint64_t most =
        shape->max_items == UINT64_MAX ? UINT64_MAX : MIN_OF(shape->max_items, (uint64_t)BUILDER_REPEAT_MAX);
    if (most <= done)
        return builder_empty(builder);
    struct schema_set *set = schema_for_index(schema, shape->set, MAX_OF(done, prefix_length(schema, shape->set)));
    if (set == NULL)
        return 0;
    uint32_t item = schema_emit(schema, set);
    uint32_t least =
        (uint32_t)(shape->min_items > done ? MIN_OF(shape->min_items - done, (uint64_t)UINT32_MAX - 1) : 0);
    uint32_t up_to = most == UINT64_MAX ? BUILDER_UNBOUNDED : (uint32_t)(most - done);
    if (done > 0)
        return builder_repeat(builder, builder_pair(builder, spell_comma(schema), item), least, up_to);
    uint32_t more = builder_repeat(builder, builder_pair(builder, spell_comma(schema), item), least > 0 ? least - 1 : 0,
                                   up_to == BUILDER_UNBOUNDED ? up_to : up_to - 1);
    uint32_t all = builder_pair(builder, item, more);
    return least > 0 ? all : builder_optional(builder, all);
}

static uint32_t array_node(struct schema *schema, const struct schema_shape *shape)
{
    struct builder *builder = schema->builder;
    size_t prefix = (size_t)MIN_OF((uint64_t)prefix_length(schema, shape->set), shape->max_items);
    if (shape->min_items > shape->max_items)
        return builder_never(builder);
    if (prefix > PREFIX_MAX)
        return builder_fail(builder, STATUS_LIMIT, "\"prefixItems\" has more than %d schemas", PREFIX_MAX);
    uint32_t rest = further_items(schema, shape, prefix);
    for (size_t i = prefix; i-- > 0 && schema_ok(schema);) {
        struct schema_set *set = schema_for_index(schema, shape->set, i);
        uint32_t rule = new_rule(schema, "item", false);
        if (set == NULL || rule == 0)
            return 0;
        builder_define(builder, rule, rest);
        uint32_t separator = i > 0 ? spell_comma(schema) : builder_empty(builder);
        rest = builder_sequence(builder, (uint32_t[]){separator, schema_emit(schema, set), builder_call(builder, rule)},
                                3);
        if (i >= shape->min_items)
            rest = builder_optional(builder, rest);
    }
    return bracket(schema, "[", rest, "]");
}

/* ---- objects */

struct members {
    struct bytes *keys; /* declared, then those that are required only */
    bool *required;
    struct map places; /* key → index + 1, while they are listed */
    size_t count;
    uint32_t additional; /* one more member; 0: none can be */
};

static void list_key(struct schema *schema, struct members *members, struct bytes key, bool required)
{
    uintptr_t known = (uintptr_t)map_get(&members->places, key);
    if (known != 0) {
        members->required[known - 1] |= required;
        return;
    }
    if (members->count == MEMBERS_MAX ||
        map_put(&members->places, key, (void *)(uintptr_t)(members->count + 1)) != STATUS_OK) {
        builder_fail(schema->builder, STATUS_LIMIT, "an object of the schema has more than %d properties", MEMBERS_MAX);
        return;
    }
    members->required[members->count] = required;
    members->keys[members->count++] = key;
}

static void list_keys(struct schema *schema, const struct schema_set *set, struct members *members)
{
    size_t most = 0;
    for (uint32_t i = 0; i < set->count; i++)
        most += json_count(schema_get(schema, set->nodes[i], "properties")) +
                json_count(schema_get(schema, set->nodes[i], "required"));
    map_init(&members->places, MEMBERS_MAX);
    members->keys = schema_alloc(schema, MIN_OF(most, (size_t)MEMBERS_MAX), sizeof *members->keys);
    members->required = schema_alloc(schema, MIN_OF(most, (size_t)MEMBERS_MAX), sizeof *members->required);
    for (uint32_t i = 0; schema_ok(schema) && i < set->count; i++) {
        void *at = NULL;
        struct bytes key;
        while (json_next(schema_get(schema, set->nodes[i], "properties"), &at, &key, NULL))
            list_key(schema, members, key, false);
    }
    for (uint32_t i = 0; schema_ok(schema) && i < set->count; i++) {
        const struct json *required = schema_get(schema, set->nodes[i], "required");
        for (size_t k = 0; k < json_count(required); k++)
            list_key(schema, members, json_string(json_at(required, k)), true);
    }
    map_free(&members->places);
}

/* The patterns of an alternative's patternProperties, and the keys that are sorted by them. */
struct pattern {
    uint32_t node; /* whose patternProperties */
    uint32_t child;
    uint32_t keys;
};

struct part {
    uint32_t keys;
    unsigned matches; /* bit set of the patterns */
};

static size_t list_patterns(struct schema *schema, const struct schema_set *set, struct pattern *out)
{
    size_t count = 0;
    for (uint32_t i = 0; i < set->count; i++) {
        uint32_t node = set->nodes[i];
        void *at = NULL;
        struct bytes source;
        const struct json *json;
        while (json_next(schema_get(schema, node, "patternProperties"), &at, &source, &json)) {
            if (count == PATTERNS_MAX) {
                schema_fail(schema, node, "patternProperties", STATUS_LIMIT, "has more than %d patterns", PATTERNS_MAX);
                return 0;
            }
            uint32_t keys = regex_build(schema->builder, source, REGEX_SEARCH, BUILDER_JSON);
            if (keys == 0) {
                error_prefix(&schema->builder->failure, "the schema at %.160s: \"patternProperties\"",
                             schema->nodes[node].pointer);
                return 0;
            }
            uint32_t child = schema_child(schema, node, "patternProperties", source, json);
            out[count++] = (struct pattern){node, child, keys};
        }
    }
    return count;
}

/* Splits keys until each part matches each pattern as a whole or not at all. */
static size_t split_keys(struct schema *schema, uint32_t keys, const struct pattern *patterns, size_t patterns_count,
                         struct part *parts)
{
    struct builder *builder = schema->builder;
    size_t count = 1;
    parts[0] = (struct part){.keys = keys};
    for (size_t p = 0; p < patterns_count; p++) {
        size_t before = count;
        for (size_t i = 0; i < before && schema_ok(schema); i++) {
            uint32_t inside = builder_intersect(builder, parts[i].keys, patterns[p].keys);
            if (builder_is_never(builder, inside))
                continue;
            if (count == PARTS_MAX) {
                builder_fail(builder, STATUS_LIMIT, "\"patternProperties\" overlap in more than %d ways", PARTS_MAX);
                return 0;
            }
            parts[count++] = (struct part){inside, parts[i].matches | 1u << p};
            parts[i].keys = builder_subtract(builder, parts[i].keys, patterns[p].keys);
        }
    }
    return count;
}

/* What holds for the values under a part's keys. */
static struct schema_set *set_of_part(struct schema *schema, const struct schema_set *set,
                                      const struct pattern *patterns, size_t patterns_count, unsigned matches)
{
    uint32_t nodes[PATTERNS_MAX + 256];
    size_t count = 0;
    for (uint32_t i = 0; i < MIN_OF(set->count, 256u); i++) {
        uint32_t node = set->nodes[i];
        bool matched = false;
        for (size_t p = 0; p < patterns_count; p++) {
            if (patterns[p].node != node || (matches >> p & 1) == 0)
                continue;
            matched = true;
            nodes[count++] = patterns[p].child;
        }
        const struct json *others = schema_get(schema, node, "additionalProperties");
        if (!matched && others != NULL)
            nodes[count++] = schema_child(schema, node, "additionalProperties", (struct bytes){0}, others);
    }
    return schema_ok(schema) ? schema_set_of(schema, nodes, count) : NULL;
}

static bool says_false(const struct schema *schema, const struct schema_set *set)
{
    for (uint32_t i = 0; i < set->count; i++)
        if (json_kind(schema->nodes[set->nodes[i]].json) == JSON_FALSE)
            return true;
    return false;
}

static uint32_t shape_node(struct schema *schema, const struct schema_shape *shape);

/* An alternative's strings, and its other values. */
static void split_strings(struct schema *schema, const struct schema_set *alternative, uint32_t *texts,
                          uint32_t *others)
{
    struct builder *builder = schema->builder;
    struct schema_shape shape;
    if (!schema_merge(schema, alternative, &shape))
        return;
    if (shape.values == NULL) {
        *texts = (shape.types & TYPE_STRING) != 0 ? schema_raw_text(schema, &shape) : builder_never(builder);
        shape.types &= ~(unsigned)TYPE_STRING;
        *others = shape_node(schema, &shape);
        return;
    }
    uint32_t *ways = schema_alloc(schema, shape.values_count, sizeof *ways);
    size_t strings = 0, rest = shape.values_count; /* these fill it from its end */
    for (size_t i = 0; ways != NULL && i < shape.values_count; i++) {
        if (json_kind(shape.values[i]) == JSON_STRING)
            ways[strings++] = spell_raw(schema, json_string(shape.values[i]));
        else
            ways[--rest] = spell_value(schema, shape.values[i]);
    }
    if (ways != NULL) {
        *texts = builder_choice(builder, ways, strings);
        *others = builder_choice(builder, ways + rest, shape.values_count - rest);
    }
}

/* A key, as it is written, and a value of the set. */
static uint32_t key_and_value(struct schema *schema, uint32_t key, struct schema_set *set)
{
    struct builder *builder = schema->builder;
    if (!schema->in_tags)
        return builder_sequence(builder, (uint32_t[]){key, spell_colon(schema), schema_emit(schema, set)}, 3);
    const struct schema_set **ways;
    size_t count;
    uint32_t *nodes = schema_expand(schema, set, &ways, &count) ? schema_alloc(schema, 2 * count, sizeof *nodes) : NULL;
    schema->in_tags = false;
    for (size_t i = 0; nodes != NULL && i < count; i++)
        split_strings(schema, ways[i], &nodes[i], &nodes[count + i]);
    schema->in_tags = true;
    if (nodes == NULL || !schema_ok(schema))
        return 0;
    return spell_member_in_tags(schema, key, builder_choice(builder, nodes, count),
                                builder_choice(builder, nodes + count, count));
}

/* One member whose key isn't declared; 0: there can't be any. */
static uint32_t additional_member(struct schema *schema, const struct schema_set *set, const struct members *members)
{
    struct builder *builder = schema->builder;
    struct pattern patterns[PATTERNS_MAX];
    struct part parts[PARTS_MAX];
    size_t patterns_count = list_patterns(schema, set, patterns);
    struct schema_set *unmatched = set_of_part(schema, set, patterns, 0, 0);
    if (unmatched == NULL || (patterns_count == 0 && says_false(schema, unmatched)))
        return 0;
    const bool bare = schema->in_tags || spell_has_own_quotes(schema);
    uint32_t keys = schema->any_body;
    uint32_t *declared = schema_alloc(schema, members->count, sizeof *declared);
    for (size_t i = 0; declared != NULL && i < members->count; i++)
        declared[i] = builder_spelled(builder, members->keys[i], BUILDER_JSON);
    if (declared != NULL && bare)
        keys =
            spell_other_keys(builder, members->keys, members->count, builder_choice(builder, declared, members->count));
    else if (declared != NULL && members->count > 0)
        keys = builder_subtract(builder, keys, builder_choice(builder, declared, members->count));
    size_t count = split_keys(schema, keys, patterns, patterns_count, parts);
    uint32_t ways[PARTS_MAX], ways_count = 0;
    for (size_t i = 0; i < count && schema_ok(schema); i++) {
        struct schema_set *value = set_of_part(schema, set, patterns, patterns_count, parts[i].matches);
        if (value == NULL || says_false(schema, value) ||
            (patterns_count > 0 && builder_is_never(builder, parts[i].keys)))
            continue;
        ways[ways_count++] = key_and_value(schema, bare ? parts[i].keys : spell_quoted(schema, parts[i].keys), value);
    }
    uint32_t rule = ways_count == 0 ? 0 : new_rule(schema, "additional", false);
    if (rule == 0)
        return 0;
    builder_define(builder, rule, builder_choice(builder, ways, ways_count));
    return builder_call(builder, rule);
}

/* Additional members behind `written` others, to the end. An additional key may come twice, so of them only one is
 * sure to count towards minProperties. */
static uint32_t additional_members(struct schema *schema, const struct schema_shape *shape,
                                   const struct members *members, uint64_t written)
{
    struct builder *builder = schema->builder;
    uint64_t least = shape->min_properties > written ? shape->min_properties - written : 0;
    uint64_t room = shape->max_properties == UINT64_MAX ? UINT64_MAX
                    : shape->max_properties > written   ? shape->max_properties - written
                                                        : 0;
    if (members->additional == 0 || room == 0)
        return least > 0 ? builder_never(builder) : builder_empty(builder);
    if (least > 1)
        return builder_never(builder);
    uint32_t more = builder_pair(builder, spell_comma(schema), members->additional);
    uint32_t most = room >= BUILDER_REPEAT_MAX ? BUILDER_UNBOUNDED : (uint32_t)room;
    if (written > 0)
        return builder_repeat(builder, more, (uint32_t)least, most);
    uint32_t all = builder_pair(builder, members->additional,
                                builder_repeat(builder, more, 0, most == BUILDER_UNBOUNDED ? most : most - 1));
    return least > 0 ? all : builder_optional(builder, all);
}

/* How many counts of written members are told apart, the last one meaning "or more". */
static uint64_t counts_of(const struct schema_shape *shape)
{
    uint64_t most = shape->max_properties == UINT64_MAX ? 0 : shape->max_properties;
    return MAX_OF(MAX_OF(shape->min_properties, most), (uint64_t)1) + 1;
}

static uint32_t member(struct schema *schema, const struct schema_shape *shape, struct bytes key, bool comma)
{
    struct builder *builder = schema->builder;
    struct schema_set *set = schema_for_key(schema, shape->set, key);
    if (set == NULL)
        return 0;
    const uint32_t separator = comma ? spell_comma(schema) : builder_empty(builder);
    return builder_pair(builder, separator, key_and_value(schema, spell_key(schema, key), set));
}

/* Where it makes no difference how many were written, as long as any were, the member and all behind it are one rule,
 * be it the first or not. */
static void share_row(struct schema *schema, const struct schema_shape *shape, const struct members *members, size_t i,
                      uint32_t *rules)
{
    struct builder *builder = schema->builder;
    uint32_t written = new_rule(schema, "member", false);
    if (!schema_ok(schema))
        return;
    builder_define(
        builder, written,
        builder_pair(builder, member(schema, shape, members->keys[i], false), builder_call(builder, rules[1])));
    for (int any = 0; any < 2 && schema_ok(schema); any++) {
        uint32_t way = builder_call(builder, written);
        if (any)
            way = builder_pair(builder, spell_comma(schema), way);
        if (!members->required[i])
            way = builder_either(builder, way, builder_call(builder, rules[any]));
        rules[any] = new_rule(schema, "members", false);
        if (schema_ok(schema))
            builder_define(builder, rules[any], way);
    }
}

/* One row of rules: keys from `i` on, by count; `rules` are those of the row behind, and become this one's. */
static void chain_row(struct schema *schema, const struct schema_shape *shape, const struct members *members, size_t i,
                      uint64_t counts, uint32_t *rules)
{
    struct builder *builder = schema->builder;
    bool required = members->required[i];
    if (counts == 2 && i > 0 && shape->max_properties > 1) {
        share_row(schema, shape, members, i, rules);
        return;
    }
    uint32_t first = member(schema, shape, members->keys[i], false);
    uint32_t later = counts > 1 && i > 0 ? member(schema, shape, members->keys[i], true) : 0;
    for (uint64_t c = 0; c < (i == 0 ? 1 : counts) && schema_ok(schema); c++) {
        uint64_t behind = MIN_OF(c + 1, counts - 1);
        uint32_t ways[2], count = 0;
        if (c < shape->max_properties)
            ways[count++] = builder_pair(builder, c == 0 ? first : later, builder_call(builder, rules[behind]));
        if (!required)
            ways[count++] = builder_call(builder, rules[c]);
        uint32_t rule = new_rule(schema, "member", false);
        if (!schema_ok(schema))
            return;
        builder_define(builder, rule, builder_choice(builder, ways, count));
        /* rules[c + 1] and above still are the row behind: going up, only c itself may be replaced */
        rules[c] = rule;
    }
}

static uint32_t object_node(struct schema *schema, const struct schema_shape *shape)
{
    struct builder *builder = schema->builder;
    struct members members = {0};
    list_keys(schema, shape->set, &members);
    if (!schema_ok(schema))
        return 0;
    for (size_t i = 0; schema->in_tags && i < members.count; i++)
        if (members.required[i] && !spell_fits_in_tag(members.keys[i]))
            return builder_fail(
                builder, STATUS_UNSUPPORTED,
                "the model's tool call format can't represent the key \"%.*s\"; rename it without <, > and \"",
                (int)MIN_OF(members.keys[i].length, (size_t)64), (const char *)members.keys[i].data);
    members.additional = additional_member(schema, shape->set, &members);
    if (shape->min_properties > shape->max_properties)
        return builder_never(builder);
    const uint64_t most = members.count + (members.additional != 0);
    struct schema_shape weaker = *shape;
    if (shape->min_properties > most) {
        if (!schema_pass_over(schema, shape->set->count > 0 ? shape->set->nodes[0] : 0, "minProperties",
                              "can only be enforced up to the number of declared properties, plus one if additional "
                              "ones are allowed"))
            return 0;
        weaker.min_properties = most;
        shape = &weaker;
    }
    const uint64_t counts = counts_of(shape);
    if (counts > CELLS_MAX / (members.count + 1))
        return builder_fail(builder, STATUS_LIMIT, "\"maxProperties\" or \"minProperties\" is too large");
    uint32_t *rules = schema_alloc(schema, (size_t)counts, sizeof *rules);
    for (uint64_t c = 0; rules != NULL && c < counts && schema_ok(schema); c++) {
        rules[c] = new_rule(schema, "members", false);
        if (schema_ok(schema))
            builder_define(builder, rules[c], additional_members(schema, shape, &members, c));
    }
    for (size_t i = members.count; i-- > 0 && schema_ok(schema);)
        chain_row(schema, shape, &members, i, counts, rules);
    if (!schema_ok(schema))
        return 0;
    const uint32_t inside = builder_call(builder, rules[0]);
    return schema->in_tags ? inside : bracket(schema, "{", inside, "}");
}

/* ---- sets */

/* Most schemas say no more of a string or a number than that it is one. These are written once. */
static uint32_t call_shared(struct schema *schema, uint32_t *rule, const char *name,
                            uint32_t (*make)(struct schema *schema))
{
    if (*rule == 0) {
        *rule = new_rule(schema, name, false);
        if (!schema_ok(schema))
            return 0;
        builder_define(schema->builder, *rule, make(schema));
    }
    return builder_call(schema->builder, *rule);
}

static uint32_t any_string(struct schema *schema)
{
    return spell_quoted(schema, spell_has_own_quotes(schema) ? schema->markup->text : schema->any_body);
}

static uint32_t any_number(struct schema *schema)
{
    return schema_number(schema, &(struct schema_range){0}, false);
}

static uint32_t any_integer(struct schema *schema)
{
    return schema_number(schema, &(struct schema_range){0}, true);
}

static uint32_t string_node(struct schema *schema, const struct schema_shape *shape)
{
    const bool raw = spell_has_own_quotes(schema);
    uint32_t text = raw ? schema_raw_text(schema, shape) : schema_text(schema, shape);
    return text == (raw ? schema->markup->text : schema->any_body)
               ? call_shared(schema, &schema->any_string, "string", any_string)
               : spell_quoted(schema, text);
}

static uint32_t number_node(struct schema *schema, const struct schema_range *range, bool integers_only)
{
    if (range->never || range->has_min || range->has_max || range->has_integer_min || range->has_integer_max ||
        range->multiple != 0)
        return schema_number(schema, range, integers_only);
    return integers_only ? call_shared(schema, &schema->any_integer, "integer", any_integer)
                         : call_shared(schema, &schema->any_number, "number", any_number);
}

static uint32_t shape_node(struct schema *schema, const struct schema_shape *shape)
{
    struct builder *builder = schema->builder;
    if (shape->values != NULL)
        return spell_values(schema, shape);
    uint32_t ways[8], count = 0;
    if ((shape->types & TYPE_NULL) != 0)
        ways[count++] = builder_text(builder, "null");
    if ((shape->types & TYPE_BOOLEAN) != 0)
        ways[count++] = builder_either(builder, builder_text(builder, "true"), builder_text(builder, "false"));
    if ((shape->types & (TYPE_INTEGER | TYPE_NUMBER)) != 0)
        ways[count++] = number_node(schema, &shape->range, (shape->types & TYPE_NUMBER) == 0);
    if ((shape->types & TYPE_STRING) != 0)
        ways[count++] = string_node(schema, shape);
    if ((shape->types & TYPE_ARRAY) != 0)
        ways[count++] = array_node(schema, shape);
    if ((shape->types & TYPE_OBJECT) != 0)
        ways[count++] = object_node(schema, shape);
    return schema_ok(schema) ? builder_choice(builder, ways, count) : 0;
}

static uint32_t alternative_node(struct schema *schema, const struct schema_set *alternative)
{
    struct schema_shape shape;
    return schema_merge(schema, alternative, &shape) ? shape_node(schema, &shape) : 0;
}

uint32_t schema_emit(struct schema *schema, struct schema_set *set)
{
    struct builder *builder = schema->builder;
    if (!schema_ok(schema))
        return 0;
    if (set->rule != 0)
        return builder_call(builder, set->rule);
    if (schema->depth >= SCHEMA_DEPTH_MAX)
        return builder_fail(builder, STATUS_LIMIT, "the schema is nested deeper than %d levels", SCHEMA_DEPTH_MAX);
    const char *name = set->count > 0 ? schema->nodes[set->nodes[0]].pointer : "any value";
    set->rule = new_rule(schema, name, false);
    const struct schema_set **ways;
    size_t count;
    if (!schema_ok(schema) || !schema_expand(schema, set, &ways, &count))
        return 0;
    uint32_t *nodes = schema_alloc(schema, count, sizeof *nodes);
    schema->depth++;
    for (size_t i = 0; nodes != NULL && i < count; i++)
        nodes[i] = alternative_node(schema, ways[i]);
    schema->depth--;
    if (schema_ok(schema))
        builder_define(builder, set->rule, builder_choice(builder, nodes, count));
    return builder_call(builder, set->rule);
}
