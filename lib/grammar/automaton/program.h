/* grammar/automaton/program: a builder's graph as a nondeterministic pushdown automaton over bytes.
 *
 * Its places ("pcs") are instructions. EDGES, BYTE and TOKEN wait for input; SPLIT, CALL and LOOP are gone through
 * without; END leaves the innermost frame of the stack (a call's or a loop's), or, with an empty stack, ends the
 * document. A frame is (place to go on at, count): for a call the count is 0, for a loop it is the iteration that is
 * under way. Without input no place comes back to itself: bodies of loops never match the empty string, left recursion
 * is refused.
 *
 * `height` is how much nesting a place still needs before the END of its rule, UNREACHABLE where the given bytes and
 * ids can't get there at all; whoever never lets depth + height exceed `nesting_max` can always finish. Immutable. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_PROGRAM_H
#define SHOAL_GRAMMAR_AUTOMATON_PROGRAM_H

#include "base/arena.h"
#include "base/status.h"
#include "grammar/automaton/node.h"

enum { PROGRAM_PLACES_MAX = 400000, PROGRAM_UNREACHABLE = UINT16_MAX };

enum place_kind {
    PLACE_END,
    PLACE_EDGES, /* edges[at … at + count), sorted by byte, disjoint */
    PLACE_SET,   /* a byte of sets[at] leads to `to` */
    PLACE_BYTE,  /* the byte `at` leads to `to` */
    PLACE_TOKEN, /* the special token `at` leads to `to` */
    PLACE_SPLIT, /* targets[at … at + count) */
    PLACE_CALL,  /* the rule that starts at `at`, then `to`; to a place END: no frame. count: 1 where it nests */
    PLACE_LOOP   /* the body at `at`, loops[count] says how often, then `to` */
};

struct place {
    uint8_t kind;
    uint16_t height;
    uint32_t at;
    uint32_t count;
    uint32_t to;
};

struct loop {
    uint32_t min, max; /* max may be BUILDER_UNBOUNDED; then a count stops at max(min, 1) */
};

struct program {
    struct arena arena;
    struct place *places;
    uint32_t places_count, places_capacity;
    struct automaton_edge *edges;
    uint32_t edges_count, edges_capacity;
    uint32_t *targets;
    uint32_t targets_count, targets_capacity;
    struct loop *loops;
    uint32_t loops_count, loops_capacity;
    struct byte_set *sets;
    uint32_t sets_count;
    uint32_t start;
    uint32_t nesting_max;
    uint8_t class_of[256];      /* bytes that no place tells apart share a class */
    uint8_t byte_of_class[256]; /* one of them */
    uint32_t classes;
    bool has_tokens;
    uint32_t count_max; /* the largest finite bound of a loop that counts */
};

/* What a vocabulary can spell. */
struct alphabet {
    struct byte_set bytes; /* bytes that are tokens of their own */
    uint32_t ids;          /* special tokens below this exist */
};

/* The language of `root`, with one optional space in front if opening_space. STATUS_INVALID: a rule is undefined or
 * left recursive, or no document can be spelled; STATUS_LIMIT: too large. */
MUST_CHECK enum status program_make(struct builder *builder, uint32_t root, const struct alphabet *alphabet,
                                    bool opening_space, struct program **out, struct error *error);
void program_free(struct program *program);

#endif
