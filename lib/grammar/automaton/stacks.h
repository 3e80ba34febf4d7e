/* grammar/automaton/stacks: the machine's stacks: interned sets of frames, each over a stack below.
 *
 * Number 0 is the bottom: one frame whose place is STACK_BOTTOM, the end of the document. A stack's frames are sorted
 * and distinct; of two that differ only in the stack below, the stacks below are united; of two iterations of one loop
 * over the same stack that may both leave it, the earlier one is kept (whatever the later can still do, it can). Not
 * thread-safe. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_STACKS_H
#define SHOAL_GRAMMAR_AUTOMATON_STACKS_H

#include "grammar/automaton/program.h"

#define STACK_BOTTOM UINT32_MAX

struct frame {
    uint32_t to;    /* place to go on at */
    uint32_t count; /* the iteration under way, where that place is a loop */
    uint32_t below;
};

struct stack {
    uint32_t hash;
    uint32_t chain;   /* next in its bucket; among the free: the next free */
    uint32_t clipped; /* counts far from their bounds replaced; UINT32_MAX: not worked out */
    uint16_t depth;   /* nesting calls on the way down */
    bool marked;
    uint32_t count;
    struct frame frames[];
};

struct stack_union {
    uint32_t one, other, both;
};

struct stacks {
    const struct program *program;
    uint32_t margin;
    struct stack **all; /* NULL: free */
    uint32_t count, capacity;
    uint32_t *buckets;
    uint32_t buckets_count; /* a power of two */
    uint32_t *free_list;    /* numbers to give out again */
    uint32_t free_count;
    struct stack_union *unions; /* a direct-mapped memory of unions */
    size_t bytes;               /* of the stacks themselves */
};

void stacks_init(struct stacks *stacks, const struct program *program, uint32_t margin);
void stacks_free(struct stacks *stacks);
uint32_t stacks_push(struct stacks *stacks, uint32_t below, uint32_t to, uint32_t count, uint32_t nests);
uint32_t stacks_unite(struct stacks *stacks, uint32_t one, uint32_t other); /* of equal depth */
uint32_t stacks_clip(struct stacks *stacks, uint32_t stack);
size_t stacks_bytes(const struct stacks *stacks);
uint32_t stacks_count(struct stacks *stacks, uint32_t stack); /* frames from it down, of stacks not yet marked; marks */
void stacks_unmark(struct stacks *stacks, uint32_t stack);
/* A selection of at most `each` of every stack's frames, the same for equal stacks. Between two calls of stacks_forget,
 * which clears what thinning and clipping remember, `each` must stay the same and nothing be clipped. */
uint32_t stacks_thin(struct stacks *stacks, uint32_t stack, uint32_t each);
void stacks_forget(struct stacks *stacks);
void stacks_mark(struct stacks *stacks, uint32_t stack); /* it and all below will survive the next sweep */
void stacks_sweep(struct stacks *stacks);                /* frees the unmarked, unmarks the others */

#endif
