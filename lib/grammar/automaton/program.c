/* grammar/automaton/program: emits places from nodes, back to front: every node is told where to go on.
 *
 * A rule is emitted once; its END leaves the caller's frame. Repetitions with small bounds and small bodies are written
 * out, others count. Choices of many literals become a trie. */
#include "grammar/automaton/program.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "grammar/automaton/program_check.h"

enum { UNROLL_PLACES_MAX = 48, TRIE_LITERALS_MIN = 4, NOWHERE = UINT32_MAX };

struct emitter {
    struct builder *builder;
    struct program *program;
    uint32_t *entries; /* of rules; NOWHERE: not emitted */
    uint32_t *pending; /* rules that were called and wait for their bodies */
    uint32_t pending_count;
    uint32_t end; /* one END for all */
    bool failed;
};

static uint32_t emit(struct emitter *emitter, uint32_t index, uint32_t to);

static uint32_t out_of_room(struct emitter *emitter)
{
    emitter->failed = true;
    return 0;
}

static bool grow(struct emitter *emitter, void **array, uint32_t *capacity, uint32_t count, size_t more, size_t size)
{
    if (emitter->failed)
        return false;
    if (count + more <= *capacity)
        return true;
    size_t wanted = MAX_OF((size_t)*capacity * 2, count + more + 32);
    void *larger = wanted > UINT32_MAX / 2 ? NULL : arena_alloc_array(&emitter->program->arena, wanted, size);
    if (larger == NULL) {
        out_of_room(emitter);
        return false;
    }
    if (count > 0)
        memcpy(larger, *array, count * size);
    *array = larger;
    *capacity = (uint32_t)wanted;
    return true;
}

#define GROW(emitter, name, more)                                                                                      \
    grow(emitter, (void **)&(emitter)->program->name, &(emitter)->program->name##_capacity,                            \
         (emitter)->program->name##_count, more, sizeof *(emitter)->program->name)

static uint32_t place(struct emitter *emitter, struct place added)
{
    if (emitter->program->places_count >= PROGRAM_PLACES_MAX)
        return out_of_room(emitter);
    if (!GROW(emitter, places, 1))
        return 0;
    emitter->program->places[emitter->program->places_count] = added;
    return emitter->program->places_count++;
}

static uint32_t split(struct emitter *emitter, const uint32_t *targets, size_t count)
{
    if (count == 1)
        return targets[0];
    if (!GROW(emitter, targets, count))
        return 0;
    struct program *program = emitter->program;
    uint32_t at = program->targets_count;
    if (count > 0)
        memcpy(program->targets + at, targets, count * sizeof *targets);
    program->targets_count += (uint32_t)count;
    return place(emitter, (struct place){.kind = PLACE_SPLIT, .at = at, .count = (uint32_t)count});
}

static uint32_t emit_literal(struct emitter *emitter, const uint8_t *text, size_t length, uint32_t to)
{
    for (size_t i = length; i > 0; i--)
        to = place(emitter, (struct place){.kind = PLACE_BYTE, .at = text[i - 1], .to = to});
    return to;
}

/* Literals [first, last) sorted, the same up to `depth`: a place that reads on. */
static uint32_t emit_trie(struct emitter *emitter, const struct bytes *first, const struct bytes *last, size_t depth,
                          uint32_t to)
{
    if (last - first == 1)
        return emit_literal(emitter, first->data + depth, first->length - depth, to);
    bool ends = first->length == depth;
    while (first < last && first->length == depth)
        first++;
    if (first == last)
        return to;
    /* a common run is a chain, not a level of recursion each */
    size_t common = depth;
    while (!ends && common < first->length && common < last[-1].length && first->data[common] == last[-1].data[common])
        common++;
    if (common > depth)
        return emit_literal(emitter, first->data + depth, common - depth, emit_trie(emitter, first, last, common, to));
    struct automaton_edge edges[256];
    uint32_t count = 0;
    while (first < last) {
        const struct bytes *next = first;
        while (next < last && next->data[depth] == first->data[depth])
            next++;
        uint32_t target = emit_trie(emitter, first, next, depth + 1, to);
        edges[count++] = (struct automaton_edge){.low = first->data[depth], .high = first->data[depth], .to = target};
        first = next;
    }
    if (!GROW(emitter, edges, count))
        return 0;
    struct program *program = emitter->program;
    memcpy(program->edges + program->edges_count, edges, count * sizeof *edges);
    program->edges_count += count;
    uint32_t reads =
        place(emitter, (struct place){.kind = PLACE_EDGES, .at = program->edges_count - count, .count = count});
    return ends ? split(emitter, (uint32_t[]){reads, to}, 2) : reads;
}

static int by_bytes(const void *one, const void *other)
{
    return bytes_compare(*(const struct bytes *)one, *(const struct bytes *)other);
}

static uint32_t emit_literals(struct emitter *emitter, const struct node *node, uint32_t to)
{
    struct builder *builder = emitter->builder;
    struct bytes *texts = mem_new_array(struct bytes, node->count);
    for (uint32_t i = 0; i < node->count; i++) {
        const struct node *literal = &builder->nodes[builder->children[node->at + i]];
        texts[i] = bytes_of(builder->text + literal->at, literal->count);
    }
    qsort(texts, node->count, sizeof *texts, by_bytes);
    uint32_t result = emit_trie(emitter, texts, texts + node->count, 0, to);
    mem_free(texts);
    return result;
}

static uint32_t emit_choice(struct emitter *emitter, const struct node *node, uint32_t to)
{
    const uint32_t *children = emitter->builder->children + node->at;
    uint32_t literals = 0;
    for (uint32_t i = 0; i < node->count; i++)
        literals += emitter->builder->nodes[children[i]].kind == NODE_LITERAL;
    if (literals == node->count && literals >= TRIE_LITERALS_MIN)
        return emit_literals(emitter, node, to);
    uint32_t *targets = mem_new_array(uint32_t, node->count);
    uint32_t count = 0;
    for (uint32_t i = 0; i < node->count; i++)
        if (emitter->builder->nodes[children[i]].kind != NODE_NEVER)
            targets[count++] = emit(emitter, children[i], to);
    uint32_t result = split(emitter, targets, count);
    mem_free(targets);
    return result;
}

/* X* as a split that the body comes back to. */
static uint32_t emit_star(struct emitter *emitter, uint32_t body, uint32_t to)
{
    if (!GROW(emitter, targets, 2))
        return 0;
    struct program *program = emitter->program;
    uint32_t at = program->targets_count;
    program->targets_count += 2;
    uint32_t again = place(emitter, (struct place){.kind = PLACE_SPLIT, .at = at, .count = 2});
    uint32_t entry = emit(emitter, body, again);
    program->targets[at] = entry;
    program->targets[at + 1] = to;
    return again;
}

static uint32_t emit_counted(struct emitter *emitter, uint32_t body, uint32_t min, uint32_t max, uint32_t to)
{
    if (!GROW(emitter, loops, 1))
        return 0;
    struct program *program = emitter->program;
    uint32_t loop = program->loops_count++;
    program->loops[loop] = (struct loop){.min = min, .max = max};
    program->count_max = MAX_OF(program->count_max, max == BUILDER_UNBOUNDED ? min : max);
    uint32_t entry = emit(emitter, body, emitter->end);
    return place(emitter, (struct place){.kind = PLACE_LOOP, .at = entry, .count = loop, .to = to});
}

static uint32_t emit_repeat(struct emitter *emitter, const struct node *node, uint32_t to)
{
    uint32_t body = node->at, min = node->min, max = node->max;
    if (builder_nullable(emitter->builder, body)) {
        body = builder_solid(emitter->builder, body);
        min = 0;
        if (builder_failed(emitter->builder))
            return out_of_room(emitter);
    }
    if (max == BUILDER_UNBOUNDED && min == 0)
        return emit_star(emitter, body, to);
    uint64_t times = max == BUILDER_UNBOUNDED ? min + UINT64_C(1) : max;
    if (times > 1 && times * emitter->builder->nodes[body].cost > UNROLL_PLACES_MAX)
        return emit_counted(emitter, body, min, max, to);
    uint32_t at = to;
    if (max == BUILDER_UNBOUNDED) {
        at = emit_star(emitter, body, to);
    } else {
        for (uint32_t i = min; i < max; i++)
            at = split(emitter, (uint32_t[]){emit(emitter, body, at), to}, 2);
    }
    for (uint32_t i = 0; i < min; i++)
        at = emit(emitter, body, at);
    return at;
}

static uint32_t emit_automaton(struct emitter *emitter, const struct automaton *automaton, uint32_t to)
{
    /* An accepting state without edges is `to` itself; other accepting states are a split of their edges and `to`. */
    uint32_t *places = mem_new_array(uint32_t, automaton->states);
    struct program *program = emitter->program;
    for (uint32_t i = 0; i < automaton->states && !emitter->failed; i++) {
        uint32_t count = automaton->first_edge[i + 1] - automaton->first_edge[i];
        if (count == 0 && automaton->accepts[i]) {
            places[i] = to;
            continue;
        }
        uint32_t reads = place(emitter, (struct place){.kind = PLACE_EDGES, .count = count});
        places[i] = automaton->accepts[i] ? split(emitter, (uint32_t[]){reads, to}, 2) : reads;
    }
    for (uint32_t i = 0; i < automaton->states && !emitter->failed; i++) {
        uint32_t from = automaton->first_edge[i], count = automaton->first_edge[i + 1] - from;
        if (count == 0 || !GROW(emitter, edges, count))
            continue;
        struct place *reads = &program->places[places[i]];
        if (reads->kind == PLACE_SPLIT)
            reads = &program->places[program->targets[reads->at]];
        reads->at = program->edges_count;
        for (uint32_t k = 0; k < count; k++) {
            struct automaton_edge edge = automaton->edges[from + k];
            edge.to = places[edge.to];
            program->edges[program->edges_count++] = edge;
        }
    }
    uint32_t start = places[0];
    mem_free(places);
    return start;
}

static uint32_t emit_call(struct emitter *emitter, uint32_t rule, uint32_t to)
{
    if (emitter->entries[rule] == NOWHERE) {
        /* the entry is a split of one, filled when the body is there */
        if (!GROW(emitter, targets, 1))
            return 0;
        uint32_t at = emitter->program->targets_count++;
        emitter->entries[rule] = place(emitter, (struct place){.kind = PLACE_SPLIT, .at = at, .count = 1});
        emitter->pending[emitter->pending_count++] = rule;
    }
    return place(emitter, (struct place){.kind = PLACE_CALL, .at = emitter->entries[rule], .count = rule, .to = to});
}

static uint32_t emit(struct emitter *emitter, uint32_t index, uint32_t to)
{
    if (emitter->failed)
        return 0;
    struct builder *builder = emitter->builder;
    struct node node = builder->nodes[index];
    switch ((enum node_kind)node.kind) {
    case NODE_FAILED:
        return out_of_room(emitter);
    case NODE_EMPTY:
        return to;
    case NODE_NEVER:
        return split(emitter, NULL, 0);
    case NODE_LITERAL:
        return emit_literal(emitter, builder->text + node.at, node.count, to);
    case NODE_SET:
        return place(emitter, (struct place){.kind = PLACE_SET, .at = node.at, .to = to});
    case NODE_SEQUENCE:
        for (uint32_t i = node.count; i > 0; i--)
            to = emit(emitter, builder->children[node.at + i - 1], to);
        return to;
    case NODE_CHOICE:
        return emit_choice(emitter, &node, to);
    case NODE_REPEAT:
        return emit_repeat(emitter, &node, to);
    case NODE_CALL:
        return emit_call(emitter, node.at, to);
    case NODE_TOKEN:
        emitter->program->has_tokens = true;
        return place(emitter, (struct place){.kind = PLACE_TOKEN, .at = node.at, .to = to});
    case NODE_AUTOMATON:
        return emit_automaton(emitter, builder->automata[node.at], to);
    }
    UNREACHABLE();
}

static void emit_all(struct emitter *emitter, uint32_t root, bool opening_space)
{
    struct program *program = emitter->program;
    /* every program has both arrays, so that none of their (perhaps empty) runs begins at NULL */
    if (!GROW(emitter, targets, 1) || !GROW(emitter, edges, 1))
        return;
    emitter->end = place(emitter, (struct place){.kind = PLACE_END});
    program->start = emit(emitter, root, emitter->end);
    if (opening_space) {
        uint32_t space = place(emitter, (struct place){.kind = PLACE_BYTE, .at = ' ', .to = program->start});
        program->start = split(emitter, (uint32_t[]){program->start, space}, 2);
    }
    while (emitter->pending_count > 0 && !emitter->failed) {
        uint32_t rule = emitter->pending[--emitter->pending_count];
        uint32_t body = emit(emitter, emitter->builder->rules[rule].node, emitter->end);
        if (!emitter->failed)
            program->targets[program->places[emitter->entries[rule]].at] = body;
    }
}

/* Every rule's room for solid twins: a twin is made per nullable rule at most. */
static bool make_room(struct emitter *emitter)
{
    size_t rules = emitter->builder->rules_count * (size_t)2 + 2;
    struct arena *arena = &emitter->program->arena;
    emitter->entries = arena_alloc_array(arena, rules, sizeof *emitter->entries);
    emitter->pending = arena_alloc_array(arena, rules, sizeof *emitter->pending);
    if (emitter->entries == NULL || emitter->pending == NULL)
        return false;
    for (size_t i = 0; i < rules; i++)
        emitter->entries[i] = NOWHERE;
    return true;
}

static enum status make(struct emitter *emitter, uint32_t root, const struct alphabet *alphabet, bool opening_space,
                        struct error *error)
{
    struct builder *builder = emitter->builder;
    struct program *program = emitter->program;
    if (root != 0 && !builder->nodes[root].regular)
        builder_settle(builder);
    if (!builder_failed(builder) && root != 0) {
        if (make_room(emitter))
            emit_all(emitter, root, opening_space);
        else
            emitter->failed = true;
    }
    enum status status = builder_status(builder, error);
    if (status != STATUS_OK)
        return status;
    if (emitter->failed || root == 0)
        return error_set(error, STATUS_LIMIT,
                         "the grammar's automaton needs more than %d states or %d MiB; make it smaller",
                         PROGRAM_PLACES_MAX, BUILDER_BYTES_MAX >> 20);
    program->sets = arena_dup(&program->arena, builder->sets, builder->sets_count * sizeof *builder->sets);
    program->sets_count = builder->sets_count;
    program->nesting_max = builder->nesting_max;
    if (program->sets == NULL)
        return error_set(error, STATUS_LIMIT, "the grammar needs more than %d MiB", BUILDER_BYTES_MAX >> 20);
    return program_check(program, builder, alphabet, error);
}

enum status program_make(struct builder *builder, uint32_t root, const struct alphabet *alphabet, bool opening_space,
                         struct program **out, struct error *error)
{
    struct program *program = mem_new(struct program);
    arena_init(&program->arena, BUILDER_BYTES_MAX);
    struct emitter emitter = {.builder = builder, .program = program};
    enum status status = make(&emitter, root, alphabet, opening_space, error);
    if (status != STATUS_OK) {
        program_free(program);
        return status;
    }
    *out = program;
    return STATUS_OK;
}

void program_free(struct program *program)
{
    if (program == NULL)
        return;
    arena_free(&program->arena);
    mem_free(program);
}
