/* grammar/schema/schema_parts: what the schema's files share.
 *
 * A *node* is one subschema of the document, read when it is first needed. A *set* of nodes means their conjunction.
 * Expanding a set follows $ref and allOf and takes every choice of anyOf and oneOf, which gives *alternatives*: sets
 * whose nodes count with their own plain keywords only. An alternative's nodes are merged into a *shape*
 * (schema_shape), which is what gets spelled (schema_emit). Sets are interned, so recursion and repeated $ref × allOf
 * end in the same rule. Everything lives in one arena. */
#ifndef SHOAL_GRAMMAR_SCHEMA_SCHEMA_PARTS_H
#define SHOAL_GRAMMAR_SCHEMA_SCHEMA_PARTS_H

#include "base/arena.h"
#include "base/json/json.h"
#include "base/map.h"
#include "grammar/automaton/node.h"
#include "grammar/schema/schema.h"

enum {
    SCHEMA_NODES_MAX = 8192,
    SCHEMA_SETS_MAX = 8192,
    SCHEMA_ALTERNATIVES_MAX = 512, /* of one set */
    SCHEMA_DEPTH_MAX = 96,         /* of this code's own recursion */
    SCHEMA_VALIDATE_DEPTH_MAX = 64,
};
#define SCHEMA_ANY_TEXT UINT32_MAX

struct value_index;

struct schema_node {
    const struct json *json;
    const char *pointer;        /* "#/properties/a" */
    uint32_t ref;               /* node of $ref, plus one; 0: none */
    uint32_t tag;               /* node that demands the property of its discriminator, plus one; 0: not made yet */
    struct value_index *values; /* of its enum; NULL: not made yet */
    uint32_t texts;             /* builder node: what its pattern and format allow; 0: not made yet; SCHEMA_ANY_TEXT */
    uint32_t keys;              /* builder node: the keys it is for, under patternProperties; 0: not made yet */
};

struct schema_set {
    const uint32_t *nodes; /* ascending */
    uint32_t count;
    uint32_t rule; /* of the builder; 0: not begun */
};

enum schema_type {
    TYPE_NULL = 1,
    TYPE_BOOLEAN = 2,
    TYPE_INTEGER = 4,
    TYPE_NUMBER = 8, /* with TYPE_INTEGER: any number */
    TYPE_STRING = 16,
    TYPE_ARRAY = 32,
    TYPE_OBJECT = 64,
    TYPE_ALL = 127
};

typedef __int128 decimal; /* in units of 1e-17 */

struct schema_range {
    bool has_min, has_max, has_integer_min, has_integer_max;
    decimal min, max; /* inclusive */
    int64_t integer_min, integer_max;
    int64_t multiple;       /* 0: any */
    uint32_t multiple_node; /* the last that has one */
    bool never;             /* no number that can be spelled is in it */
};

/* What an alternative's nodes demand together. */
struct schema_shape {
    const struct schema_set *set;
    unsigned types;
    struct schema_range range;
    const struct json **values; /* enum and const: those that pass; NULL: anything */
    size_t values_count;
    uint64_t min_length, max_length, min_items, max_items, min_properties, max_properties;
    bool has_text_rules; /* pattern or format */
};

struct schema {
    struct builder *builder;
    enum grammar_space space;
    bool strict;                        /* what can't be enforced is a failure */
    const struct schema_markup *markup; /* NULL: JSON */
    bool in_tags;                       /* the value at work is the outermost object, and written in tags */
    struct arena arena;
    struct json *root;
    struct json *own;   /* schemas that the document doesn't have: a list */
    uint32_t null_node; /* {"type": "null"}, one of these; 0: not made yet */
    bool wide_integers; /* the source has some that int64_t can't hold, so a large double may have been an integer */
    struct schema_node *nodes;
    uint32_t nodes_count, nodes_capacity;
    struct map nodes_by_json;
    uint32_t sets_count;
    struct map sets_by_nodes;
    uint32_t any_body; /* builder node: the inside of any JSON string */
    uint32_t any_character;
    uint32_t any_string, any_number, any_integer; /* rules; 0: not made yet */
    unsigned depth;
    uint64_t seed; /* of values' hashes */
};

/* schema.c */
/* Records a failure at a node's keyword (NULL: the node itself); false, for `return`. */
bool schema_fail(struct schema *schema, uint32_t node, const char *keyword, enum status status, const char *format, ...)
    PRINTF_LIKE(5, 6);
/* As schema_fail, where the schema asks for what can't be enforced: if it needn't be, true, and it says nothing. */
bool schema_pass_over(struct schema *schema, uint32_t node, const char *keyword, const char *format, ...)
    PRINTF_LIKE(4, 5);
bool schema_ok(const struct schema *schema);
void *schema_alloc(struct schema *schema, size_t count, size_t size); /* NULL after a failure */
const struct json *schema_get(const struct schema *schema, uint32_t node, const char *keyword);
bool schema_is_nullable(const struct schema *schema, uint32_t node); /* null satisfies it, whatever else it says */
/* The node of a subschema below `parent`: `step` and `key` name the way there. UINT32_MAX after a failure. */
uint32_t schema_child(struct schema *schema, uint32_t parent, const char *step, struct bytes key,
                      const struct json *json);
uint32_t schema_child_at(struct schema *schema, uint32_t parent, const char *step, size_t index,
                         const struct json *json);
/* A node of a schema that the document doesn't have. Takes it. */
uint32_t schema_own(struct schema *schema, struct json *json);
/* Where the node's $ref leads; UINT32_MAX after a failure. */
uint32_t schema_follow(struct schema *schema, uint32_t node);
/* Interned; `nodes` in any order, repetitions allowed. NULL after a failure. */
struct schema_set *schema_set_of(struct schema *schema, const uint32_t *nodes, size_t count);

/* schema_expand.c */
/* For a schema that is built and not strict: notes each oneOf whose branches may overlap. */
void schema_name_overlaps(struct schema *schema);
/* The alternatives of a set; false after a failure. */
bool schema_expand(struct schema *schema, const struct schema_set *set, const struct schema_set ***out, size_t *count);

/* schema_shape.c */
bool schema_merge(struct schema *schema, const struct schema_set *alternative, struct schema_shape *out);
/* Certainly nothing is in it. */
bool schema_is_empty(struct schema *schema, const struct schema_set *alternative, unsigned depth);
bool schema_validates(struct schema *schema, uint32_t node, const struct json *value, unsigned depth);
/* The inside of the strings that the alternative allows, spelled for JSON. */
uint32_t schema_text(struct schema *schema, const struct schema_shape *shape);
/* Likewise, without escapes, as the markup has them. */
uint32_t schema_raw_text(struct schema *schema, const struct schema_shape *shape);
/* Nodes that hold for the value under `key`, or at `index`. NULL after a failure. */
struct schema_set *schema_for_key(struct schema *schema, const struct schema_set *alternative, struct bytes key);
struct schema_set *schema_for_index(struct schema *schema, const struct schema_set *alternative, size_t index);

/* schema_values.c */
bool schema_equal(const struct json *one, const struct json *other);
bool schema_lists(struct schema *schema, uint32_t node, const struct json *value); /* the node's enum has it */

/* schema_number.c */
bool schema_range_add(struct schema *schema, uint32_t node, struct schema_range *range);
bool schema_range_has(const struct schema_range *range, const struct json *value);
bool schema_range_empty(const struct schema_range *range, bool integers_only);
uint32_t schema_number(struct schema *schema, const struct schema_range *range, bool integers_only);

/* schema_emit.c */
uint32_t schema_emit(struct schema *schema, struct schema_set *set); /* a call of the set's rule */

#endif
