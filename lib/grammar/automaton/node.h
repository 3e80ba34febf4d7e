/* grammar/automaton/node: the builder's graph as its own room sees it: node kinds, rules, explicit automata.
 *
 * Front ends include builder.h only; this is for the builder's files and for program.c, which turns the graph into an
 * automaton. Everything lives in the builder's arena. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_NODE_H
#define SHOAL_GRAMMAR_AUTOMATON_NODE_H

#include "base/arena.h"
#include "base/buf.h"
#include "grammar/automaton/builder.h"

enum node_kind {
    NODE_FAILED, /* index 0 */
    NODE_EMPTY,
    NODE_NEVER,
    NODE_LITERAL,  /* text[at … at + count) */
    NODE_SET,      /* one byte of sets[at] */
    NODE_SEQUENCE, /* children[at … at + count) */
    NODE_CHOICE,   /* likewise */
    NODE_REPEAT,   /* node `at`, min to max times */
    NODE_CALL,     /* rule `at` */
    NODE_TOKEN,    /* special token `at` */
    NODE_AUTOMATON /* automata[at] */
};

struct node {
    uint8_t kind;
    bool regular;
    uint8_t nullable; /* of regular nodes: known when made */
    uint8_t depth;    /* nodes inside nodes */
    uint32_t at;
    union {
        uint32_t count;
        uint32_t min;
    };
    uint32_t max;
    uint32_t cost; /* about how many places of an automaton it takes, rules not counted; saturated */
};

struct rule {
    struct bytes name;
    uint32_t node;  /* 0: not defined */
    uint32_t solid; /* the rule of the same texts but the empty one; 0: not made (rule 0 is no one's) */
    bool nests;
    bool nullable; /* worked out by builder_settle */
};

/* An explicit deterministic automaton over bytes; state 0 is the start. */
struct automaton {
    uint32_t states;
    uint32_t *first_edge; /* states + 1 of them */
    struct automaton_edge *edges;
    uint8_t *accepts;
};

struct automaton_edge {
    uint8_t low, high;
    uint32_t to;
};

struct byte_set {
    uint64_t bits[4];
};

/* A class that was made before. */
struct made_class {
    const struct code_range *ranges; /* sorted as given then */
    size_t count;
    enum builder_spelling spelling;
    uint32_t node;
};

enum { BUILDER_MATCHERS = 16 };

struct matcher;

struct builder {
    struct arena arena;
    struct error failure; /* status OK: none */
    struct buf loose;     /* builder_loosen */
    struct node *nodes;
    uint32_t nodes_count, nodes_capacity;
    uint32_t *children;
    uint32_t children_count, children_capacity;
    uint8_t *text;
    uint32_t text_count, text_capacity;
    struct byte_set *sets;
    uint32_t sets_count, sets_capacity;
    uint32_t *set_slots; /* hash table over the sets, 0: free, else index + 1 */
    uint32_t set_slots_capacity;
    struct rule *rules; /* from 1 */
    uint32_t rules_count, rules_capacity;
    struct automaton **automata;
    uint32_t automata_count, automata_capacity;
    struct made_class *classes;
    uint32_t classes_count, classes_capacity;
    uint32_t nesting_max;
    uint64_t states_used, steps_used; /* by operations on regular nodes */
    struct matcher *matchers[BUILDER_MATCHERS];
    unsigned matchers_hand;
};

static inline bool byte_set_has(const struct byte_set *set, unsigned byte)
{
    return set->bits[byte >> 6] >> (byte & 63) & 1;
}

static inline void byte_set_add(struct byte_set *set, unsigned low, unsigned high)
{
    for (unsigned byte = low; byte <= high; byte++)
        set->bits[byte >> 6] |= UINT64_C(1) << (byte & 63);
}

void matchers_free(struct builder *builder);
bool builder_failed(const struct builder *builder);
/* One code point of valid UTF-8 at *at, which goes behind it; UINT32_MAX, and *at stays, when there is none. */
uint32_t builder_decode(struct bytes text, size_t *at);
/* Works out which rules match the empty string, and fails for a rule that is called and not defined. */
void builder_settle(struct builder *builder);
bool builder_nullable(const struct builder *builder, uint32_t node); /* after builder_settle */
/* The same texts but the empty one. After builder_settle. */
uint32_t builder_solid(struct builder *builder, uint32_t node);
/* Room for `more` elements behind the count of an array of the builder; false after a failure. */
bool builder_grow(struct builder *builder, void **array, uint32_t *capacity, uint32_t count, size_t more, size_t size);
uint32_t builder_automaton(struct builder *builder, struct automaton *automaton); /* takes it (arena memory) */

#endif
