/* grammar/schema/schema_values: values of the schema (enum, const) compared as JSON Schema compares them, and an enum's values
 * found by hash: a list of thousands is looked into once per value of it.
 *
 * Hashes are seeded per schema, so that nobody can choose values that collide. */
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "grammar/schema/schema_parts.h"

struct value_index {
    const struct json *list;
    uint64_t *hashes; /* of the list's values */
    uint32_t *slots;  /* open addressing: index + 1, 0: free */
    size_t slots_count;
};

/* 1 is 1.0; true is not 1. */
static bool equal(const struct json *one, const struct json *other)
{
    if (json_is_number(one) && json_is_number(other)) {
        if (json_kind(one) == JSON_INTEGER && json_kind(other) == JSON_INTEGER)
            return json_integer(one, 0) == json_integer(other, 0);
        return json_number(one, 0) == json_number(other, 0);
    }
    if (json_kind(one) != json_kind(other) || json_count(one) != json_count(other))
        return false;
    if (json_kind(one) == JSON_STRING)
        return bytes_equal(json_string(one), json_string(other));
    for (size_t i = 0; json_kind(one) == JSON_ARRAY && i < json_count(one); i++)
        if (!equal(json_at(one, i), json_at(other, i)))
            return false;
    void *at = NULL;
    struct bytes key;
    const struct json *value;
    while (json_kind(one) == JSON_OBJECT && json_next(one, &at, &key, &value)) {
        const struct json *same = json_get(other, (const char *)key.data);
        if (same == NULL || !equal(value, same))
            return false;
    }
    return true;
}

bool schema_equal(const struct json *one, const struct json *other)
{
    return equal(one, other);
}

/* Equal values have equal hashes: numbers go by their double, members in any order. */
static uint64_t hash_value(const struct json *value, uint64_t seed)
{
    enum json_kind kind = json_kind(value);
    uint64_t hash = seed + (json_is_number(value) ? JSON_REAL : kind);
    if (json_is_number(value)) {
        double number = json_number(value, 0) + 0.0; /* −0 is 0 */
        return hash_xx64(&number, sizeof number, hash);
    }
    if (kind == JSON_STRING)
        return hash_xx64(json_string(value).data, json_string(value).length, hash);
    for (size_t i = 0; kind == JSON_ARRAY && i < json_count(value); i++) {
        uint64_t item = hash_value(json_at(value, i), seed);
        hash = hash_xx64(&item, sizeof item, hash);
    }
    void *at = NULL;
    struct bytes key;
    const struct json *member;
    while (kind == JSON_OBJECT && json_next(value, &at, &key, &member))
        hash += hash_xx64(key.data, key.length, hash_value(member, seed));
    return hash;
}

static struct value_index *index_of(struct schema *schema, const struct json *list)
{
    struct value_index *index = schema_alloc(schema, 1, sizeof *index);
    size_t count = json_count(list), slots = 16;
    while (slots < count * 2)
        slots *= 2;
    if (index == NULL)
        return NULL;
    *index = (struct value_index){.list = list, .slots_count = slots};
    index->hashes = schema_alloc(schema, count, sizeof *index->hashes);
    index->slots = schema_alloc(schema, slots, sizeof *index->slots);
    if (index->hashes == NULL || index->slots == NULL)
        return NULL;
    memset(index->slots, 0, slots * sizeof *index->slots);
    for (size_t i = 0; i < count; i++) {
        uint64_t at = index->hashes[i] = hash_value(json_at(list, i), schema->seed);
        for (uint32_t found; (found = index->slots[at & (slots - 1)]) != 0; at++)
            if (index->hashes[found - 1] == index->hashes[i] && equal(json_at(list, found - 1), json_at(list, i)))
                break;
        index->slots[at & (slots - 1)] = (uint32_t)i + 1;
    }
    return index;
}

bool schema_lists(struct schema *schema, uint32_t node, const struct json *value)
{
    struct schema_node *at = &schema->nodes[node];
    const struct json *list = json_get(at->json, "enum");
    if (at->values == NULL)
        at->values = index_of(schema, list);
    const struct value_index *index = at->values;
    if (index == NULL)
        return false;
    uint64_t hash = hash_value(value, schema->seed);
    for (uint64_t slot = hash;; slot++) {
        uint32_t found = index->slots[slot & (index->slots_count - 1)];
        if (found == 0)
            return false;
        if (index->hashes[found - 1] == hash && equal(json_at(list, found - 1), value))
            return true;
    }
}
