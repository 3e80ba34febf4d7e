/* grammar/automaton/dense: determinises by running a node's own machine over every state, multiplies tables, minimises by
 * refining a partition (Moore 1956). */
#include "grammar/automaton/dense.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "grammar/automaton/machine.h"

enum { MINIMISE_ROUNDS_MAX = 200 };

bool dense_spend(struct builder *builder, uint64_t states, uint64_t steps)
{
    builder->states_used += states;
    builder->steps_used += steps;
    if (builder->states_used <= BUILDER_STATES_MAX && builder->steps_used <= BUILDER_STEPS_MAX)
        return true;
    builder_fail(builder, STATUS_LIMIT,
                 "combining the grammar's parts needs more than %d states or %d steps; use fewer or simpler patterns, "
                 "or smaller bounds alongside them",
                 BUILDER_STATES_MAX, BUILDER_STEPS_MAX);
    return false;
}

static struct dense *dense_new(uint32_t states, uint32_t classes)
{
    struct dense *dense = mem_new(struct dense);
    dense->states = states;
    dense->classes = classes;
    dense->next = mem_new_array(uint32_t, (size_t)states * classes);
    dense->accepts = mem_alloc(states);
    return dense;
}

void dense_free(struct dense *dense)
{
    if (dense == NULL)
        return;
    mem_free(dense->next);
    mem_free(dense->accepts);
    mem_free(dense);
}

/* Visits every state of the machine: their numbers are dense, as nothing is forgotten meanwhile. */
static bool explore(struct builder *builder, struct machine *machine, uint32_t classes)
{
    uint64_t steps = 0;
    for (uint32_t at = MACHINE_FIRST; at < machine_states(machine); at++) {
        const uint32_t *table = machine_table(machine, at);
        for (uint32_t c = 0; c < classes; c++)
            if (table[c] == MACHINE_UNKNOWN)
                machine_next(machine, at, c);
        uint64_t now = machine_steps(machine) + (uint64_t)at * classes;
        if (!dense_spend(builder, 1, now - steps))
            return false;
        steps = now;
    }
    return true;
}

static struct dense *of_machine(const struct machine *machine, const struct program *program)
{
    struct dense *dense = dense_new(machine_states(machine) - MACHINE_FIRST, program->classes);
    memcpy(dense->class_of, program->class_of, sizeof dense->class_of);
    for (uint32_t i = 0; i < dense->states; i++) {
        const struct machine_state *state = machine_at(machine, i + MACHINE_FIRST);
        dense->accepts[i] = state->accepts;
        for (uint32_t c = 0; c < dense->classes; c++)
            dense->next[(size_t)i * dense->classes + c] =
                state->next[c] == MACHINE_DEAD ? DENSE_DEAD : state->next[c] - MACHINE_FIRST;
    }
    return dense;
}

struct program *dense_program(struct builder *builder, uint32_t node)
{
    if (builder_failed(builder))
        return NULL;
    CHECK(node > 0 && node < builder->nodes_count);
    if (!builder->nodes[node].regular) {
        builder_fail(builder, STATUS_UNSUPPORTED,
                     "recursive parts of the grammar can't be intersected or subtracted; write them separately");
        return NULL;
    }
    struct program *program;
    struct error error;
    enum status status = program_make(builder, node, NULL, false, &program, &error);
    if (status == STATUS_OK)
        return program;
    builder_fail(builder, status, "%s", error.text);
    return NULL;
}

struct dense *dense_of(struct builder *builder, uint32_t node)
{
    struct program *program = dense_program(builder, node);
    if (program == NULL)
        return NULL;
    struct machine *machine = machine_new(program, UINT32_MAX / 2, SIZE_MAX);
    struct dense *dense = NULL;
    if (machine_start(machine) == MACHINE_DEAD)
        dense = dense_new(0, 1);
    else if (explore(builder, machine, program->classes))
        dense = of_machine(machine, program);
    machine_free(machine);
    program_free(program);
    return dense;
}

/* ---- products ---- */

struct pair_table {
    uint64_t *keys; /* of the product's states, in order */
    uint32_t count, capacity;
    uint32_t *slots;
    uint32_t slots_count;
};

static uint32_t pair_number(struct pair_table *table, uint32_t one, uint32_t other)
{
    uint64_t key = (uint64_t)one << 32 | other;
    if ((table->count + 1) * 2 > table->slots_count) {
        mem_free(table->slots);
        table->slots_count = MAX_OF(table->slots_count * 4, 256u);
        table->slots = mem_new_array(uint32_t, table->slots_count);
        for (uint32_t i = 0; i < table->count; i++) {
            uint64_t at = hash_xx64(&table->keys[i], sizeof key, 0);
            while (table->slots[at & (table->slots_count - 1)] != 0)
                at++;
            table->slots[at & (table->slots_count - 1)] = i + 1;
        }
    }
    uint64_t at = hash_xx64(&key, sizeof key, 0);
    for (uint32_t i; (i = table->slots[at & (table->slots_count - 1)]) != 0; at++)
        if (table->keys[i - 1] == key)
            return i - 1;
    ARRAY_RESERVE(table->keys, table->capacity, table->count + 1);
    table->keys[table->count] = key;
    table->slots[at & (table->slots_count - 1)] = table->count + 1;
    return table->count++;
}

/* Classes of bytes that neither tells apart: fills class_of and one byte of each. */
static uint32_t common_classes(const struct dense *one, const struct dense *other, uint8_t class_of[256],
                               uint8_t byte_of[256])
{
    uint32_t classes = 0;
    for (unsigned byte = 0; byte < 256; byte++) {
        uint32_t c = 0;
        while (c < classes && (one->class_of[byte_of[c]] != one->class_of[byte] ||
                               other->class_of[byte_of[c]] != other->class_of[byte]))
            c++;
        if (c == classes)
            byte_of[classes++] = (uint8_t)byte;
        class_of[byte] = (uint8_t)c;
    }
    return classes;
}

static uint32_t follow(const struct dense *dense, uint32_t state, uint8_t byte)
{
    return state == DENSE_DEAD ? DENSE_DEAD : dense->next[(size_t)state * dense->classes + dense->class_of[byte]];
}

static bool pair_accepts(const struct dense *one, const struct dense *other, uint64_t key, bool subtract)
{
    uint32_t a = (uint32_t)(key >> 32), b = (uint32_t)key;
    bool in_other = b != DENSE_DEAD && other->accepts[b];
    return one->accepts[a] && in_other != subtract;
}

/* What is in `one` and, as `subtract` says, in `other` or not. */
static struct dense *product(struct builder *builder, const struct dense *one, const struct dense *other, bool subtract)
{
    if (one->states == 0 || (other->states == 0 && !subtract))
        return dense_new(0, 1);
    uint8_t class_of[256], byte_of[256];
    uint32_t classes = common_classes(one, other, class_of, byte_of);
    struct pair_table table = {0};
    uint32_t *next = NULL;
    size_t next_capacity = 0;
    pair_number(&table, 0, other->states == 0 ? DENSE_DEAD : 0);
    bool ok = true;
    for (uint32_t i = 0; i < table.count && ok; i++) {
        ok = dense_spend(builder, 1, classes);
        ARRAY_RESERVE(next, next_capacity, ((size_t)i + 1) * classes);
        for (uint32_t c = 0; c < classes && ok; c++) {
            uint32_t a = follow(one, (uint32_t)(table.keys[i] >> 32), byte_of[c]);
            uint32_t b = follow(other, (uint32_t)table.keys[i], byte_of[c]);
            bool dead = a == DENSE_DEAD || (b == DENSE_DEAD && !subtract);
            next[(size_t)i * classes + c] = dead ? DENSE_DEAD : pair_number(&table, a, b);
        }
    }
    struct dense *result = NULL;
    if (ok) {
        result = dense_new(table.count, classes);
        memcpy(result->class_of, class_of, sizeof class_of);
        memcpy(result->next, next, (size_t)table.count * classes * sizeof *next);
        for (uint32_t i = 0; i < table.count; i++)
            result->accepts[i] = pair_accepts(one, other, table.keys[i], subtract);
    }
    mem_free(next);
    mem_free(table.keys);
    mem_free(table.slots);
    return result;
}

/* ---- minimal form ---- */

/* Makes transitions into states from which nothing is accepted DENSE_DEAD; false when the start is one. */
static bool trim(struct dense *dense)
{
    uint8_t *alive = mem_dup(dense->accepts, dense->states);
    for (bool changed = true; changed;) {
        changed = false;
        for (uint32_t i = dense->states; i-- > 0;) {
            if (alive[i])
                continue;
            const uint32_t *next = dense->next + (size_t)i * dense->classes;
            for (uint32_t c = 0; c < dense->classes && !alive[i]; c++)
                alive[i] = next[c] != DENSE_DEAD && alive[next[c]];
            changed = changed || alive[i];
        }
    }
    for (size_t i = 0; i < (size_t)dense->states * dense->classes; i++)
        if (dense->next[i] != DENSE_DEAD && !alive[dense->next[i]])
            dense->next[i] = DENSE_DEAD;
    bool start = dense->states > 0 && alive[0];
    mem_free(alive);
    return start;
}

/* A table's rows as runs of classes with the same successor: rows have few. */
struct run {
    uint32_t end; /* class behind its last */
    uint32_t to;
};

struct runs {
    struct run *all;
    uint32_t *first; /* by state, and one more */
};

static struct runs runs_of(const struct dense *dense)
{
    struct runs runs = {.first = mem_new_array(uint32_t, (size_t)dense->states + 1)};
    for (int round = 0; round < 2; round++) {
        uint32_t count = 0;
        for (uint32_t i = 0; i < dense->states; i++) {
            const uint32_t *next = dense->next + (size_t)i * dense->classes;
            runs.first[i] = count;
            for (uint32_t c = 0; c < dense->classes; c++) {
                if (c + 1 < dense->classes && next[c] == next[c + 1])
                    continue;
                if (round == 1)
                    runs.all[count] = (struct run){c + 1, next[c]};
                count++;
            }
        }
        runs.first[dense->states] = count;
        if (round == 0)
            runs.all = mem_new_array(struct run, count);
    }
    return runs;
}

/* The run at *at with the blocks of successors in place of these: as many runs as have one block. Moves *at on. */
static struct run block_run(const struct runs *runs, const uint32_t *block, uint32_t *at, uint32_t end)
{
    struct run run = runs->all[(*at)++];
    run.to = run.to == DENSE_DEAD ? DENSE_DEAD : block[run.to];
    for (; *at < end; (*at)++) {
        struct run next = runs->all[*at];
        if ((next.to == DENSE_DEAD ? DENSE_DEAD : block[next.to]) != run.to)
            break;
        run.end = next.end;
    }
    return run;
}

static bool alike(const struct runs *runs, const uint32_t *block, uint32_t one, uint32_t other)
{
    uint32_t a = runs->first[one], b = runs->first[other];
    uint32_t a_end = runs->first[one + 1], b_end = runs->first[other + 1];
    if (block[one] != block[other])
        return false;
    while (a < a_end && b < b_end) {
        struct run x = block_run(runs, block, &a, a_end), y = block_run(runs, block, &b, b_end);
        if (x.end != y.end || x.to != y.to)
            return false;
    }
    return a == a_end && b == b_end;
}

/* One round: states of equal block and equal successors' blocks share a new block. Returns how many blocks there are;
 * state 0 is in block 0. `slots` has room for twice the states, rounded up to a power of two. */
static uint32_t refine(const struct runs *runs, uint32_t states, const uint32_t *block, uint32_t *refined,
                       uint32_t *slots, uint32_t slots_count)
{
    uint32_t blocks = 0;
    memset(slots, 0, slots_count * sizeof *slots);
    for (uint32_t i = 0; i < states; i++) {
        uint64_t hash = block[i];
        for (uint32_t at = runs->first[i]; at < runs->first[i + 1];) {
            struct run run = block_run(runs, block, &at, runs->first[i + 1]);
            hash = (hash ^ run.to ^ (uint64_t)run.end << 32) * UINT64_C(0x9e3779b97f4a7c15);
            hash ^= hash >> 29;
        }
        uint64_t at = hash ^ hash >> 32;
        uint32_t found;
        while ((found = slots[at & (slots_count - 1)]) != 0 && !alike(runs, block, found - 1, i))
            at++;
        if (found == 0)
            slots[at & (slots_count - 1)] = i + 1;
        refined[i] = found == 0 ? blocks++ : refined[found - 1];
    }
    return blocks;
}

static struct dense *dense_trim(struct dense *dense)
{
    if (dense == NULL || dense->states == 0 || trim(dense))
        return dense;
    dense_free(dense);
    return dense_new(0, 1);
}

struct dense *dense_minimise(struct builder *builder, struct dense *dense)
{
    dense = dense_trim(dense);
    if (dense == NULL || dense->states == 0)
        return dense;
    uint32_t states = dense->states, classes = dense->classes;
    uint32_t *block = mem_new_array(uint32_t, states), *refined = mem_new_array(uint32_t, states);
    uint32_t slots_count = 64;
    while (slots_count < states * 2)
        slots_count *= 2;
    uint32_t *slots = mem_new_array(uint32_t, slots_count);
    struct runs runs = runs_of(dense);
    uint32_t blocks = 1, rounds = 0;
    for (uint32_t i = 0; i < states; i++)
        block[i] = dense->accepts[i];
    bool stable = false;
    while (!stable && rounds++ < MINIMISE_ROUNDS_MAX && dense_spend(builder, 0, runs.first[states])) {
        uint32_t found = refine(&runs, states, block, refined, slots, slots_count);
        stable = found == blocks && rounds > 1;
        blocks = found;
        memcpy(block, refined, states * sizeof *block);
    }
    if (stable && blocks < states) {
        struct dense *small = dense_new(blocks, classes);
        memcpy(small->class_of, dense->class_of, sizeof small->class_of);
        for (uint32_t i = 0; i < states; i++) {
            small->accepts[block[i]] = dense->accepts[i];
            for (uint32_t c = 0; c < classes; c++) {
                uint32_t to = dense->next[(size_t)i * classes + c];
                small->next[(size_t)block[i] * classes + c] = to == DENSE_DEAD ? DENSE_DEAD : block[to];
            }
        }
        dense_free(dense);
        dense = small;
    }
    mem_free(block);
    mem_free(refined);
    mem_free(slots);
    mem_free(runs.all);
    mem_free(runs.first);
    return dense;
}

/* Runs of bytes of one class, in order; returns how many. */
static uint32_t class_runs(const struct dense *dense, struct automaton_edge runs[256])
{
    uint32_t count = 0;
    for (unsigned byte = 0; byte < 256; byte++) {
        if (count > 0 && runs[count - 1].to == dense->class_of[byte])
            runs[count - 1].high = (uint8_t)byte;
        else
            runs[count++] = (struct automaton_edge){(uint8_t)byte, (uint8_t)byte, dense->class_of[byte]};
    }
    return count;
}

static struct automaton *automaton_of(struct builder *builder, const struct dense *dense)
{
    struct arena *arena = &builder->arena;
    struct automaton_edge edges[256], runs[256];
    const uint32_t runs_count = class_runs(dense, runs);
    size_t total = 0;
    struct automaton *automaton = arena_alloc(arena, sizeof *automaton);
    uint32_t *first = arena_alloc_array(arena, (size_t)dense->states + 1, sizeof *first);
    uint8_t *accepts = arena_dup(arena, dense->accepts, dense->states);
    struct automaton_edge *all = NULL;
    for (int round = 0; round < 2 && automaton != NULL && first != NULL && accepts != NULL; round++) {
        if (round == 1 && (all = arena_alloc_array(arena, total, sizeof *all)) == NULL)
            break;
        total = 0;
        for (uint32_t i = 0; i < dense->states; i++) {
            uint32_t count = 0;
            for (uint32_t k = 0; k < runs_count; k++) {
                uint32_t to = dense->next[(size_t)i * dense->classes + runs[k].to];
                if (to == DENSE_DEAD)
                    continue;
                if (count > 0 && edges[count - 1].to == to && edges[count - 1].high + 1u == runs[k].low)
                    edges[count - 1].high = runs[k].high;
                else
                    edges[count++] = (struct automaton_edge){runs[k].low, runs[k].high, to};
            }
            first[i] = (uint32_t)total;
            if (all != NULL)
                memcpy(all + total, edges, count * sizeof *edges);
            total += count;
        }
        first[dense->states] = (uint32_t)total;
    }
    if (all == NULL) {
        builder_fail(builder, STATUS_LIMIT, "the grammar needs more than %d MiB; make it smaller",
                     BUILDER_BYTES_MAX >> 20);
        return NULL;
    }
    *automaton = (struct automaton){.states = dense->states, .first_edge = first, .edges = all, .accepts = accepts};
    return automaton;
}

uint32_t dense_node(struct builder *builder, struct dense *dense)
{
    uint32_t node = 0;
    if (dense != NULL && !builder_failed(builder)) {
        if (dense->states == 0) {
            node = builder_never(builder);
        } else {
            struct automaton *automaton = automaton_of(builder, dense);
            node = automaton == NULL ? 0 : builder_automaton(builder, automaton);
        }
    }
    dense_free(dense);
    return node;
}

uint32_t dense_compact(struct builder *builder, uint32_t node)
{
    return dense_node(builder, dense_minimise(builder, dense_of(builder, node)));
}

/* ---- the builder's operations ---- */

static uint32_t combine(struct builder *builder, uint32_t one, uint32_t other, bool subtract)
{
    struct dense *a = dense_of(builder, one), *b = a == NULL ? NULL : dense_of(builder, other);
    struct dense *both = b == NULL ? NULL : product(builder, a, b, subtract);
    /* what grew is worth making small; a product about as small as its parts mostly is minimal */
    bool grew = both != NULL && both->states > a->states + b->states;
    dense_free(a);
    dense_free(b);
    return dense_node(builder, grew ? dense_minimise(builder, both) : dense_trim(both));
}

uint32_t builder_intersect(struct builder *builder, uint32_t one, uint32_t other)
{
    return combine(builder, one, other, false);
}

uint32_t builder_subtract(struct builder *builder, uint32_t from, uint32_t what)
{
    return combine(builder, from, what, true);
}

bool builder_is_never(struct builder *builder, uint32_t node)
{
    struct program *program = dense_program(builder, node);
    if (program == NULL)
        return false;
    bool never = program->places[program->start].height == PROGRAM_UNREACHABLE;
    program_free(program);
    return never;
}
