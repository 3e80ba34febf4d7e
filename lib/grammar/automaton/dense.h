/* grammar/automaton/dense: regular nodes as tables, for the builder's set operations and to make large classes small.
 *
 * Every operation counts the states and transitions that it makes against the builder's guards. Tables are the caller's
 * (dense_free). */
#ifndef SHOAL_GRAMMAR_AUTOMATON_DENSE_H
#define SHOAL_GRAMMAR_AUTOMATON_DENSE_H

#include "grammar/automaton/node.h"

struct program;

enum { DENSE_DEAD = UINT32_MAX };

struct dense {
    uint32_t states; /* 0: nothing is in it; else state 0 is the start */
    uint32_t classes;
    uint8_t class_of[256];
    uint32_t *next; /* states × classes; DENSE_DEAD: none */
    uint8_t *accepts;
};

/* Counts work; false (and the builder has failed) beyond the guards. */
bool dense_spend(struct builder *builder, uint64_t states, uint64_t steps);
/* The node's program (program_free), or NULL when the builder has failed. */
struct program *dense_program(struct builder *builder, uint32_t node);
/* A table of the node, or NULL when the builder has failed. */
struct dense *dense_of(struct builder *builder, uint32_t node);
void dense_free(struct dense *dense);
/* The same texts with as few states as there can be. Takes it; NULL when the builder has failed. */
struct dense *dense_minimise(struct builder *builder, struct dense *dense);
/* A node of it; frees it. NULL gives 0. */
uint32_t dense_node(struct builder *builder, struct dense *dense);
/* `node` as a minimal automaton: worth it for choices of many pieces. */
uint32_t dense_compact(struct builder *builder, uint32_t node);

#endif
