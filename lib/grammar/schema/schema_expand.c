/* grammar/schema/schema_expand: the alternatives of a set: follows $ref and allOf, takes every choice of anyOf, oneOf and
 * nullable, and makes sure that the branches of a oneOf exclude each other where that is to be enforced. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "grammar/schema/schema_parts.h"

enum { CONJUNCTION_MAX = 128 };

/* {"type": "null"} */
static uint32_t null_node(struct schema *schema)
{
    if (schema->null_node == 0) {
        struct json *json = json_new_object();
        json_put(json, BYTES_LITERAL("type"), json_new_text(BYTES_LITERAL("null")));
        schema->null_node = schema_own(schema, json);
    }
    return schema->null_node;
}

/* The property that a discriminator tells branches by; NULL: there is none. */
static const struct json *tag_of(const struct schema *schema, uint32_t node)
{
    const struct json *name = json_get(schema_get(schema, node, "discriminator"), "propertyName");
    return json_kind(name) == JSON_STRING ? name : NULL;
}

/* {"required": [tag]}: whoever reads the document needs it, also where it has a default. */
static uint32_t tag_node(struct schema *schema, uint32_t node)
{
    if (schema->nodes[node].tag == 0) {
        struct json *json = json_new_object(), *names = json_new_array();
        json_put(json, BYTES_LITERAL("required"), names);
        json_push(names, json_share(tag_of(schema, node)));
        const uint32_t made = schema_own(schema, json);
        if (made == UINT32_MAX)
            return made;
        schema->nodes[node].tag = made + 1;
    }
    return schema->nodes[node].tag - 1;
}

struct choice {
    uint32_t node;
    const char *keyword;
};

/* One way through the choices so far. */
struct way {
    uint32_t plain[CONJUNCTION_MAX];
    uint32_t plain_count;
    uint32_t pending[CONJUNCTION_MAX];
    uint32_t pending_count;
    struct choice choices[CONJUNCTION_MAX];
    uint32_t choices_count;
};

struct expansion {
    struct schema *schema;
    const struct schema_set **found;
    size_t count;
};

static bool too_much(struct schema *schema, uint32_t node)
{
    return schema_fail(schema, node, NULL, STATUS_LIMIT, "combines more than %d schemas at once", CONJUNCTION_MAX);
}

static bool push(struct schema *schema, struct way *way, uint32_t node)
{
    if (node == UINT32_MAX)
        return false;
    if (way->pending_count == CONJUNCTION_MAX)
        return too_much(schema, node);
    way->pending[way->pending_count++] = node;
    return true;
}

static bool defer(struct schema *schema, struct way *way, uint32_t node, const char *keyword)
{
    if (schema_get(schema, node, keyword) == NULL)
        return true;
    if (way->choices_count == CONJUNCTION_MAX)
        return too_much(schema, node);
    way->choices[way->choices_count++] = (struct choice){node, keyword};
    return true;
}

static bool take_plainly(struct schema *schema, struct way *way, uint32_t node)
{
    if (way->plain_count == CONJUNCTION_MAX)
        return too_much(schema, node);
    way->plain[way->plain_count++] = node;
    if (schema_get(schema, node, "$ref") != NULL && !push(schema, way, schema_follow(schema, node)))
        return false;
    const struct json *all = schema_get(schema, node, "allOf");
    for (size_t i = 0; i < json_count(all); i++)
        if (!push(schema, way, schema_child_at(schema, node, "allOf", i, json_at(all, i))))
            return false;
    return defer(schema, way, node, "anyOf") && defer(schema, way, node, "oneOf");
}

/* Takes one node in; *never: nothing satisfies it. False after a failure. */
static bool take(struct schema *schema, struct way *way, uint32_t node, bool *never)
{
    for (uint32_t i = 0; i < way->plain_count; i++)
        if (way->plain[i] == node)
            return true;
    if (json_kind(schema->nodes[node].json) == JSON_FALSE) {
        *never = true;
        return true;
    }
    return schema_is_nullable(schema, node) ? defer(schema, way, node, "nullable") : take_plainly(schema, way, node);
}

static bool expand_way(struct expansion *expansion, struct way *way);

static bool add_alternative(struct expansion *expansion, const struct way *way)
{
    struct schema *schema = expansion->schema;
    const struct schema_set *set = schema_set_of(schema, way->plain, way->plain_count);
    if (set == NULL)
        return false;
    for (size_t i = 0; i < expansion->count; i++)
        if (expansion->found[i] == set)
            return true;
    if (expansion->count == SCHEMA_ALTERNATIVES_MAX)
        return schema_fail(schema, set->count > 0 ? set->nodes[0] : 0, NULL, STATUS_LIMIT,
                           "has more than %d combinations of alternatives", SCHEMA_ALTERNATIVES_MAX);
    expansion->found[expansion->count++] = set;
    return true;
}

/* Is what both demand, with the node's own keywords, certainly impossible? False after a failure, too. */
static bool branches_disjoint(struct schema *schema, uint32_t node, uint32_t one, uint32_t other)
{
    const struct schema_set *both = schema_set_of(schema, (uint32_t[]){one, other}, 2);
    const struct schema_set **ways = NULL;
    size_t count = 0;
    if (both == NULL || !schema_expand(schema, both, &ways, &count))
        return false;
    for (size_t i = 0; i < count; i++) {
        uint32_t nodes[CONJUNCTION_MAX + 1];
        memcpy(nodes, ways[i]->nodes, ways[i]->count * sizeof *nodes);
        nodes[ways[i]->count] = node;
        const struct schema_set *with = schema_set_of(schema, nodes, ways[i]->count + 1);
        if (with == NULL || !schema_is_empty(schema, with, 0))
            return false;
    }
    return schema_ok(schema);
}

/* Children of oneOf must exclude each other: then it is an anyOf. (Unless it is strict, it is one in any case.) */
static bool check_one_of(struct schema *schema, uint32_t node, const struct json *branches)
{
    for (size_t i = 0; i < json_count(branches); i++) {
        uint32_t one = schema_child_at(schema, node, "oneOf", i, json_at(branches, i));
        for (size_t k = i + 1; one != UINT32_MAX && k < json_count(branches); k++) {
            uint32_t other = schema_child_at(schema, node, "oneOf", k, json_at(branches, k));
            if (other != UINT32_MAX && branches_disjoint(schema, node, one, other))
                continue;
            return schema_fail(schema, node, "oneOf", STATUS_UNSUPPORTED,
                               "is only supported if its branches are mutually exclusive, which can't be shown for "
                               "branches %zu and %zu; add a required property with different constants, or use anyOf",
                               i, k);
        }
    }
    return schema_ok(schema);
}

/* Comparing branches may run into the schema's limits. Where nobody has asked for it, that comes last, and only names the keyword. */
void schema_name_overlaps(struct schema *schema)
{
    const uint32_t count = schema->nodes_count;
    for (uint32_t node = 0; node < count && schema_ok(schema); node++) {
        const struct json *branches = schema_get(schema, node, "oneOf");
        if (branches != NULL && tag_of(schema, node) == NULL && !check_one_of(schema, node, branches)) {
            (void)builder_pardon(schema->builder, schema->builder->failure.status);
            builder_loosen(schema->builder, schema->nodes[node].pointer, "oneOf");
        }
    }
}

/* Null, or what the node says otherwise. */
static bool expand_nullable(struct expansion *expansion, const struct way *way, uint32_t node)
{
    struct way *next = mem_new(struct way);
    *next = *way;
    next->choices_count--;
    bool ok = push(expansion->schema, next, null_node(expansion->schema)) && expand_way(expansion, next);
    *next = *way;
    next->choices_count--;
    ok = ok && take_plainly(expansion->schema, next, node) && expand_way(expansion, next);
    mem_free(next);
    return ok;
}

static bool expand_choice(struct expansion *expansion, const struct way *way)
{
    struct schema *schema = expansion->schema;
    struct choice choice = way->choices[way->choices_count - 1];
    if (strcmp(choice.keyword, "nullable") == 0)
        return expand_nullable(expansion, way, choice.node);
    const struct json *branches = schema_get(schema, choice.node, choice.keyword);
    const bool tagged = tag_of(schema, choice.node) != NULL;
    if (schema->strict && !tagged && strcmp(choice.keyword, "oneOf") == 0 &&
        !check_one_of(schema, choice.node, branches))
        return false;
    struct way *next = mem_new(struct way);
    bool ok = true;
    for (size_t i = 0; ok && i < json_count(branches); i++) {
        *next = *way;
        next->choices_count--;
        uint32_t branch = schema_child_at(schema, choice.node, choice.keyword, i, json_at(branches, i));
        ok = push(schema, next, branch) && (!tagged || push(schema, next, tag_node(schema, choice.node))) &&
             expand_way(expansion, next);
    }
    mem_free(next);
    return ok;
}

static bool expand_way(struct expansion *expansion, struct way *way)
{
    while (way->pending_count > 0) {
        bool never = false;
        if (!take(expansion->schema, way, way->pending[--way->pending_count], &never))
            return false;
        if (never)
            return true;
    }
    return way->choices_count == 0 ? add_alternative(expansion, way) : expand_choice(expansion, way);
}

bool schema_expand(struct schema *schema, const struct schema_set *set, const struct schema_set ***out, size_t *count)
{
    if (schema->depth >= SCHEMA_DEPTH_MAX)
        return schema_fail(schema, set->count > 0 ? set->nodes[0] : 0, NULL, STATUS_LIMIT, "nests too deeply");
    struct expansion expansion = {.schema = schema};
    expansion.found = mem_alloc_array(SCHEMA_ALTERNATIVES_MAX, sizeof(void *));
    struct way *way = mem_new(struct way);
    bool ok = true;
    for (uint32_t i = set->count; ok && i-- > 0;)
        ok = push(schema, way, set->nodes[i]);
    schema->depth++;
    ok = ok && expand_way(&expansion, way);
    schema->depth--;
    *out = ok ? schema_alloc(schema, expansion.count, sizeof(void *)) : NULL;
    *count = expansion.count;
    if (*out != NULL && expansion.count > 0)
        memcpy(*out, expansion.found, expansion.count * sizeof(void *));
    mem_free(expansion.found);
    mem_free(way);
    return *out != NULL;
}
