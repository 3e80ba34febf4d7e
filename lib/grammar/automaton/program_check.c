/* grammar/automaton/program_check: four passes over the places of a new program, each linear or nearly so. */
#include "grammar/automaton/program_check.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"

static bool is_tail(const struct program *program, const struct place *call)
{
    return program->places[call->to].kind == PLACE_END;
}

/* ---- left recursion: a cycle of places without input ---- */

struct walk_step {
    uint32_t place;
    uint32_t next; /* which of its successors is looked at next */
};

/* The `index`-th place that is reached from `at` without input; UINT32_MAX behind the last. */
static uint32_t silent_successor(const struct program *program, const struct builder *builder, uint32_t at,
                                 uint32_t index)
{
    const struct place *place = &program->places[at];
    switch ((enum place_kind)place->kind) {
    case PLACE_SPLIT:
        return index < place->count ? program->targets[place->at + index] : UINT32_MAX;
    case PLACE_CALL:
        if (index == 0)
            return place->at;
        return index == 1 && builder->rules[place->count].nullable ? place->to : UINT32_MAX;
    case PLACE_LOOP:
        if (index == 0)
            return place->at;
        return index == 1 && program->loops[place->count].min == 0 ? place->to : UINT32_MAX;
    default:
        return UINT32_MAX;
    }
}

static enum status name_left_recursion(const struct program *program, const struct builder *builder,
                                       const struct walk_step *from, const struct walk_step *top, struct error *error)
{
    for (const struct walk_step *step = top; step >= from; step--) {
        const struct place *place = &program->places[step->place];
        if (place->kind != PLACE_CALL)
            continue;
        struct bytes name = builder->rules[place->count].name;
        return error_set(error, STATUS_INVALID,
                         "the rule %.*s is left recursive (it can begin with itself); put something in front of the "
                         "recursion or write it as a repetition",
                         (int)MIN_OF(name.length, 80u), (const char *)name.data);
    }
    return STATUS_OK; /* a star coming back to itself: harmless */
}

static enum status check_left_recursion(const struct program *program, const struct builder *builder,
                                        struct error *error)
{
    enum { NEW, OPEN, DONE };
    uint32_t count = program->places_count;
    uint8_t *colour = mem_alloc(count);
    struct walk_step *stack = mem_new_array(struct walk_step, count + 1);
    uint32_t *position = mem_new_array(uint32_t, count);
    enum status status = STATUS_OK;
    for (uint32_t root = 0; root < count && status == STATUS_OK; root++) {
        if (colour[root] != NEW)
            continue;
        uint32_t depth = 0;
        stack[0] = (struct walk_step){.place = root};
        colour[root] = OPEN;
        position[root] = 0;
        while (status == STATUS_OK) {
            struct walk_step *top = &stack[depth];
            uint32_t next = silent_successor(program, builder, top->place, top->next++);
            if (next == UINT32_MAX) {
                colour[top->place] = DONE;
                if (depth-- == 0)
                    break;
            } else if (colour[next] == OPEN) {
                status = name_left_recursion(program, builder, &stack[position[next]], top, error);
            } else if (colour[next] == NEW) {
                colour[next] = OPEN;
                position[next] = ++depth;
                stack[depth] = (struct walk_step){.place = next};
            }
        }
    }
    mem_free(colour);
    mem_free(stack);
    mem_free(position);
    return status;
}

/* ---- which calls nest ---- */

struct call_edge {
    uint32_t from, to;
};

/* Rules that call each other round a circle without one that nests; `counted` comes in as the rules that nest. Peels
 * off rules that no remaining rule calls or that call none, until none can go. */
static void count_circles(const struct call_edge *edges, size_t count, uint8_t *counted, uint32_t rules)
{
    uint8_t *gone = mem_dup(counted, rules);
    uint8_t *calls = mem_alloc(rules), *called = mem_alloc(rules);
    for (bool changed = true; changed;) {
        changed = false;
        memset(calls, 0, rules);
        memset(called, 0, rules);
        for (size_t i = 0; i < count; i++) {
            if (gone[edges[i].from] || gone[edges[i].to])
                continue;
            calls[edges[i].from] = called[edges[i].to] = 1;
        }
        for (uint32_t i = 0; i < rules; i++) {
            if (gone[i] || (calls[i] && called[i]))
                continue;
            gone[i] = 1;
            changed = true;
        }
    }
    for (uint32_t i = 0; i < rules; i++)
        counted[i] |= !gone[i];
    mem_free(gone);
    mem_free(calls);
    mem_free(called);
}

/* The places of one rule's body, found from its entry: marks each with the rule. */
static void mark_body(const struct program *program, uint32_t entry, uint32_t rule, uint32_t *owner, uint32_t *stack)
{
    size_t depth = 0;
    stack[depth++] = entry;
    owner[entry] = rule;
    while (depth > 0) {
        const struct place *place = &program->places[stack[--depth]];
        uint32_t pair[2];
        const uint32_t *next = pair;
        uint32_t count = 0;
        switch ((enum place_kind)place->kind) {
        case PLACE_END:
            break;
        case PLACE_EDGES:
            for (uint32_t i = 0; i < place->count; i++) {
                uint32_t to = program->edges[place->at + i].to;
                if (owner[to] != UINT32_MAX || program->places[to].kind == PLACE_END)
                    continue;
                owner[to] = rule;
                stack[depth++] = to;
            }
            break;
        case PLACE_SPLIT:
            next = program->targets + place->at;
            count = place->count;
            break;
        case PLACE_LOOP:
            pair[count++] = place->at;
            pair[count++] = place->to;
            break;
        case PLACE_SET:
        case PLACE_BYTE:
        case PLACE_TOKEN:
        case PLACE_CALL:
            pair[count++] = place->to;
            break;
        }
        for (uint32_t i = 0; i < count; i++) {
            if (owner[next[i]] != UINT32_MAX || program->places[next[i]].kind == PLACE_END)
                continue;
            owner[next[i]] = rule;
            stack[depth++] = next[i];
        }
    }
}

static void mark_nesting(struct program *program, const struct builder *builder)
{
    uint32_t count = program->places_count, rules = builder->rules_count;
    uint32_t *owner = mem_new_array(uint32_t, count), *stack = mem_new_array(uint32_t, count);
    memset(owner, 0xff, count * sizeof *owner);
    mark_body(program, program->start, 0, owner, stack);
    size_t calls = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct place *place = &program->places[i];
        if (place->kind == PLACE_CALL && owner[place->at] == UINT32_MAX)
            mark_body(program, place->at, place->count, owner, stack);
        calls += place->kind == PLACE_CALL;
    }
    struct call_edge *edges = mem_new_array(struct call_edge, calls);
    uint8_t *counted = mem_alloc(MAX_OF(rules, 1u));
    size_t edges_count = 0;
    for (uint32_t i = 0; i < count; i++)
        if (program->places[i].kind == PLACE_CALL && owner[i] != UINT32_MAX)
            edges[edges_count++] = (struct call_edge){owner[i], program->places[i].count};
    for (uint32_t i = 1; i < rules; i++)
        counted[i] = builder->rules[i].nests;
    count_circles(edges, edges_count, counted, rules);
    for (uint32_t i = 0; i < count; i++)
        if (program->places[i].kind == PLACE_CALL)
            program->places[i].count = counted[program->places[i].count];
    mem_free(owner);
    mem_free(stack);
    mem_free(edges);
    mem_free(counted);
}

/* ---- heights ---- */

static bool overlaps(const struct byte_set *set, unsigned low, unsigned high)
{
    for (unsigned byte = low; byte <= high; byte++)
        if (byte_set_has(set, byte))
            return true;
    return false;
}

static bool spells(const struct program *program, const struct place *place, const struct alphabet *alphabet)
{
    const uint64_t *bytes = alphabet->bytes.bits;
    switch ((enum place_kind)place->kind) {
    case PLACE_SET: {
        const uint64_t *set = program->sets[place->at].bits;
        return ((set[0] & bytes[0]) | (set[1] & bytes[1]) | (set[2] & bytes[2]) | (set[3] & bytes[3])) != 0;
    }
    case PLACE_BYTE:
        return byte_set_has(&alphabet->bytes, place->at);
    case PLACE_TOKEN:
        return place->at < alphabet->ids;
    default:
        return true;
    }
}

static uint16_t height_of(const struct program *program, uint32_t at, const struct alphabet *alphabet)
{
    const struct place *places = program->places, *place = &places[at];
    uint32_t height = PROGRAM_UNREACHABLE;
    switch ((enum place_kind)place->kind) {
    case PLACE_END:
        height = 0;
        break;
    case PLACE_EDGES:
        for (uint32_t i = 0; i < place->count; i++) {
            const struct automaton_edge *edge = &program->edges[place->at + i];
            if (places[edge->to].height < height && overlaps(&alphabet->bytes, edge->low, edge->high))
                height = places[edge->to].height;
        }
        break;
    case PLACE_SET:
    case PLACE_BYTE:
    case PLACE_TOKEN:
        height = spells(program, place, alphabet) ? places[place->to].height : PROGRAM_UNREACHABLE;
        break;
    case PLACE_SPLIT:
        for (uint32_t i = 0; i < place->count; i++)
            height = MIN_OF(height, (uint32_t)places[program->targets[place->at + i]].height);
        break;
    case PLACE_CALL:
        height = places[place->at].height + (is_tail(program, place) ? 0 : place->count);
        height = MAX_OF(height, (uint32_t)places[place->to].height);
        break;
    case PLACE_LOOP:
        height = places[place->to].height;
        if (program->loops[place->count].min > 0)
            height = MAX_OF(height, (uint32_t)places[place->at].height);
        break;
    }
    return height > program->nesting_max ? PROGRAM_UNREACHABLE : (uint16_t)height;
}

/* Calls `visit` for every place that `at`'s height depends on. */
static void for_each_need(const struct program *program, uint32_t at, void (*visit)(void *, uint32_t, uint32_t),
                          void *context)
{
    const struct place *place = &program->places[at];
    switch ((enum place_kind)place->kind) {
    case PLACE_END:
        break;
    case PLACE_EDGES:
        for (uint32_t i = 0; i < place->count; i++)
            visit(context, at, program->edges[place->at + i].to);
        break;
    case PLACE_SPLIT:
        for (uint32_t i = 0; i < place->count; i++)
            visit(context, at, program->targets[place->at + i]);
        break;
    case PLACE_CALL:
    case PLACE_LOOP:
        visit(context, at, place->at);
        visit(context, at, place->to);
        break;
    case PLACE_SET:
    case PLACE_BYTE:
    case PLACE_TOKEN:
        visit(context, at, place->to);
        break;
    }
}

/* Who depends on a place: lists in one array, `first[p]` to `first[p + 1]`. */
struct dependents {
    uint32_t *first, *who;
};

static void count_dependent(void *context, uint32_t at, uint32_t on)
{
    (void)at;
    ((struct dependents *)context)->first[on + 1]++;
}

static void put_dependent(void *context, uint32_t at, uint32_t on)
{
    struct dependents *lists = context;
    lists->who[lists->first[on]++] = at;
}

static void work_out_heights(struct program *program, const struct alphabet *alphabet)
{
    uint32_t count = program->places_count;
    struct dependents lists = {.first = mem_new_array(uint32_t, (size_t)count + 2)};
    for (uint32_t i = 0; i < count; i++) {
        program->places[i].height = PROGRAM_UNREACHABLE;
        for_each_need(program, i, count_dependent, &lists);
    }
    for (uint32_t i = 0; i < count; i++)
        lists.first[i + 1] += lists.first[i];
    lists.who = mem_new_array(uint32_t, lists.first[count]);
    for (uint32_t i = 0; i < count; i++)
        for_each_need(program, i, put_dependent, &lists);
    /* put_dependent moved every list's start to its end: list i now begins where list i - 1 ends */
    uint32_t *queue = mem_new_array(uint32_t, count);
    uint8_t *queued = mem_alloc(count);
    uint32_t head = 0, waiting = 0;
    for (uint32_t i = 0; i < count; i++) {
        queue[waiting++] = i;
        queued[i] = 1;
    }
    while (waiting > 0) {
        uint32_t at = queue[head];
        head = head + 1 == count ? 0 : head + 1;
        waiting--;
        queued[at] = 0;
        uint16_t height = height_of(program, at, alphabet);
        if (height >= program->places[at].height)
            continue;
        program->places[at].height = height;
        for (uint32_t i = at == 0 ? 0 : lists.first[at - 1]; i < lists.first[at]; i++) {
            uint32_t who = lists.who[i];
            if (queued[who])
                continue;
            queued[who] = 1;
            queue[(head + waiting++) % count] = who;
        }
    }
    mem_free(lists.first);
    mem_free(lists.who);
    mem_free(queue);
    mem_free(queued);
}

/* ---- classes of bytes ---- */

static void cut(uint8_t cuts[257], unsigned low, unsigned high)
{
    cuts[low] = 1;
    cuts[high + 1] = 1;
}

static void work_out_classes(struct program *program)
{
    uint8_t cuts[257] = {0};
    for (uint32_t i = 0; i < program->edges_count; i++)
        cut(cuts, program->edges[i].low, program->edges[i].high);
    for (uint32_t i = 0; i < program->places_count; i++) {
        const struct place *place = &program->places[i];
        if (place->kind == PLACE_BYTE)
            cut(cuts, place->at, place->at);
    }
    for (uint32_t i = 0; i < program->sets_count; i++)
        for (unsigned byte = 1; byte < 256; byte++)
            cuts[byte] |= byte_set_has(&program->sets[i], byte) != byte_set_has(&program->sets[i], byte - 1);
    uint32_t classes = 0;
    for (unsigned byte = 0; byte < 256; byte++) {
        if (byte == 0 || cuts[byte])
            program->byte_of_class[classes++] = (uint8_t)byte;
        program->class_of[byte] = (uint8_t)(classes - 1);
    }
    program->classes = classes;
}

enum status program_check(struct program *program, const struct builder *builder, const struct alphabet *alphabet,
                          struct error *error)
{
    enum status status = check_left_recursion(program, builder, error);
    if (status != STATUS_OK)
        return status;
    mark_nesting(program, builder);
    static const struct alphabet everything = {.bytes = {{UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX}},
                                               .ids = UINT32_MAX};
    work_out_heights(program, alphabet == NULL ? &everything : alphabet);
    work_out_classes(program);
    if (alphabet != NULL && program->places[program->start].height == PROGRAM_UNREACHABLE)
        return error_set(error, STATUS_INVALID,
                         "no output can ever satisfy this grammar (or none that the model's vocabulary can spell)");
    return STATUS_OK;
}
