/* grammar/automaton/machine: runs a program: sets of (place, stack), determinised as far as they are met.
 *
 * A stack is a set of frames with a stack below each, interned, so that ways into the same rule share everything (a
 * graph-structured stack as in Tomita's GLR parsing, 1986); all ways down a stack pass the same number of nesting
 * calls. A state is an interned set of (place, stack) that wait for input; its transitions by byte class are looked up
 * in `next`, filled when first taken. States are numbered; a pinned state keeps its number until it is unpinned.
 *
 * Counts far from their bounds (farther than `margin` bytes of input can bring them) are alike to whoever looks
 * `margin` bytes ahead. machine_ahead gives such a state's representative, and transitions by machine_next lead to
 * representatives only: for looking at tokens. machine_step is the exact successor.
 *
 * An ambiguous grammar can be in very many places at once. machine_prune keeps a fixed selection of them where they are
 * more than MACHINE_WAYS_MAX: what is kept can be finished, as every single one can.
 *
 * Memory is counted; machine_collect forgets all but pinned states. Callers do so when machine_is_full, between any two
 * calls. Not thread-safe. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_MACHINE_H
#define SHOAL_GRAMMAR_AUTOMATON_MACHINE_H

#include "grammar/automaton/program.h"

enum { MACHINE_UNKNOWN = 0, MACHINE_DEAD = 1, MACHINE_FIRST = 2 };
enum { MACHINE_WAYS_MAX = 8192 }; /* items and frames of a state, all the way down */

struct machine_item {
    uint32_t place, stack;
};

struct machine_state {
    uint32_t *next; /* by byte class; NULL: none taken yet */
    uint32_t hash;
    uint32_t pins;
    uint32_t ahead;  /* its representative, 0: not worked out */
    uint32_t mask;   /* for the mask maker: where its mask lies, 0: nowhere */
    uint32_t weight; /* about what going on from it costs: items and the frames they can come to next */
    bool accepts;
    bool has_tokens;
    bool ways_fit; /* MACHINE_WAYS_MAX is known to hold */
    uint32_t items_count;
    struct machine_item items[];
};

struct machine;
struct stacks;

struct machine *machine_new(const struct program *program, uint32_t margin, size_t bytes_max);
void machine_free(struct machine *machine);

uint32_t machine_start(struct machine *machine);
/* The exact state behind one byte, or MACHINE_DEAD. */
uint32_t machine_step(struct machine *machine, uint32_t state, uint8_t byte);
uint32_t machine_follow(struct machine *machine, uint32_t state, uint8_t byte);    /* the same, remembered */
uint32_t machine_step_token(struct machine *machine, uint32_t state, uint32_t id); /* by a special token */
uint32_t machine_ahead(struct machine *machine, uint32_t state);
/* The state, or one in at most MACHINE_WAYS_MAX of its ways; depends on nothing but what the state stands for. */
uint32_t machine_prune(struct machine *machine, uint32_t state);
/* Takes the transition and remembers it in states[state]->next; the result is a representative or MACHINE_DEAD. */
uint32_t machine_next(struct machine *machine, uint32_t state, uint32_t byte_class);
/* The table of transitions of a state, some of them MACHINE_UNKNOWN. */
uint32_t *machine_table(struct machine *machine, uint32_t state);
struct machine_state *machine_at(const struct machine *machine, uint32_t state);
const struct stacks *machine_stacks(const struct machine *machine); /* that its items name */

void machine_pin(struct machine *machine, uint32_t state);
void machine_unpin(struct machine *machine, uint32_t state);
bool machine_is_full(const struct machine *machine);
void machine_collect(struct machine *machine);
size_t machine_bytes(const struct machine *machine);
uint32_t machine_states(const struct machine *machine); /* numbers given out, DEAD and UNKNOWN included */
uint64_t machine_steps(const struct machine *machine);  /* places gone through so far */

#endif
