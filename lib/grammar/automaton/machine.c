/* grammar/automaton/machine: closures over places that need no input, and the table of states.
 *
 * One scratch set per machine holds the closure that is being worked out: a worklist, a stamped hash set that keeps a
 * (place, stack) from being gone through twice, and the items found. */
#include "grammar/automaton/machine.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "grammar/automaton/stacks.h"

enum { SHARED_ITEMS_MAX = 6 };

struct seen {
    struct machine_item item;
    uint32_t stamp;
};

struct machine {
    const struct program *program;
    struct stacks stacks;
    struct machine_state **states;
    uint32_t states_count, states_capacity;
    uint32_t *free_list;
    uint32_t free_count;
    uint32_t *slots; /* hash table of state numbers, open addressing */
    uint32_t slots_count, slots_used;
    size_t bytes, bytes_max;
    uint64_t steps;
    bool clips; /* some loop's bound is farther than the margin */
    /* scratch */
    struct machine_item *work, *items;
    uint32_t work_count, work_capacity, items_count, items_capacity;
    struct seen *seen;
    uint32_t seen_size, seen_used, stamp;
    bool accepts, has_tokens;
};

struct machine *machine_new(const struct program *program, uint32_t margin, size_t bytes_max)
{
    struct machine *machine = mem_new(struct machine);
    machine->program = program;
    machine->bytes_max = bytes_max;
    machine->clips = program->count_max > margin;
    stacks_init(&machine->stacks, program, margin);
    machine->states_capacity = 256;
    machine->states = mem_new_array(struct machine_state *, machine->states_capacity);
    machine->free_list = mem_new_array(uint32_t, machine->states_capacity);
    machine->states_count = MACHINE_FIRST;
    machine->slots_count = 512;
    machine->slots = mem_new_array(uint32_t, machine->slots_count);
    machine->seen_size = 64;
    machine->seen = mem_new_array(struct seen, machine->seen_size);
    return machine;
}

static void free_state(struct machine_state *state)
{
    if (state == NULL)
        return;
    mem_free(state->next);
    mem_free(state);
}

void machine_free(struct machine *machine)
{
    if (machine == NULL)
        return;
    for (uint32_t i = MACHINE_FIRST; i < machine->states_count; i++)
        free_state(machine->states[i]);
    stacks_free(&machine->stacks);
    mem_free(machine->states);
    mem_free(machine->free_list);
    mem_free(machine->slots);
    mem_free(machine->work);
    mem_free(machine->items);
    mem_free(machine->seen);
    mem_free(machine);
}

struct machine_state *machine_at(const struct machine *machine, uint32_t state)
{
    return machine->states[state];
}

const struct stacks *machine_stacks(const struct machine *machine)
{
    return &machine->stacks;
}

/* ---- closures ---- */

static uint64_t hash_item(struct machine_item item)
{
    return (item.place * UINT64_C(0x9e3779b97f4a7c15) ^ item.stack * UINT64_C(0xc2b2ae3d27d4eb4f)) >> 29;
}

static void grow_seen(struct machine *machine)
{
    uint32_t size = machine->seen_size * 4;
    struct seen *larger = mem_new_array(struct seen, size);
    for (uint32_t i = 0; i < machine->seen_size; i++) {
        if (machine->seen[i].stamp != machine->stamp)
            continue;
        uint64_t at = hash_item(machine->seen[i].item);
        while (larger[at & (size - 1)].stamp == machine->stamp)
            at++;
        larger[at & (size - 1)] = machine->seen[i];
    }
    mem_free(machine->seen);
    machine->seen = larger;
    machine->seen_size = size;
}

static bool first_time(struct machine *machine, struct machine_item item)
{
    uint64_t at = hash_item(item);
    for (;; at++) {
        struct seen *seen = &machine->seen[at & (machine->seen_size - 1)];
        if (seen->stamp != machine->stamp) {
            *seen = (struct seen){item, machine->stamp};
            if (++machine->seen_used * 2 > machine->seen_size)
                grow_seen(machine);
            return true;
        }
        if (seen->item.place == item.place && seen->item.stack == item.stack)
            return false;
    }
}

static void append(struct machine_item **list, uint32_t *count, uint32_t *capacity, struct machine_item item)
{
    ARRAY_RESERVE(*list, *capacity, *count + 1);
    (*list)[(*count)++] = item;
}

static void begin_closure(struct machine *machine)
{
    if (++machine->stamp == 0) {
        memset(machine->seen, 0, machine->seen_size * sizeof *machine->seen);
        machine->stamp = 1;
    }
    machine->seen_used = 0;
    machine->work_count = 0;
    machine->items_count = 0;
    machine->accepts = false;
    machine->has_tokens = false;
}

/* Comes to a place; nothing happens if it could not be left again within the nesting allowed. */
static void come_to(struct machine *machine, uint32_t place, uint32_t stack)
{
    uint32_t depth = machine->stacks.all[stack]->depth;
    if (depth + machine->program->places[place].height > machine->program->nesting_max)
        return;
    append(&machine->work, &machine->work_count, &machine->work_capacity, (struct machine_item){place, stack});
}

static void leave_frame(struct machine *machine, struct frame frame)
{
    const struct program *program = machine->program;
    const struct place *place = &program->places[frame.to];
    if (place->kind != PLACE_LOOP || frame.count == 0) {
        come_to(machine, frame.to, frame.below);
        return;
    }
    const struct loop *loop = &program->loops[place->count];
    if (frame.count >= loop->min)
        come_to(machine, place->to, frame.below);
    if (frame.count >= loop->max)
        return;
    uint32_t count = frame.count + 1;
    if (loop->max == BUILDER_UNBOUNDED)
        count = MIN_OF(count, MAX_OF(loop->min, 1u));
    come_to(machine, place->at, stacks_push(&machine->stacks, frame.below, frame.to, count, 0));
}

static void leave(struct machine *machine, uint32_t number)
{
    const struct stack *stack = machine->stacks.all[number]; /* stays where it is while others are pushed */
    for (uint32_t i = 0; i < stack->count; i++) {
        if (stack->frames[i].to == STACK_BOTTOM)
            machine->accepts = true;
        else
            leave_frame(machine, stack->frames[i]);
    }
}

static void enter_loop(struct machine *machine, struct machine_item item, const struct place *place)
{
    const struct program *program = machine->program;
    if (program->loops[place->count].min == 0)
        come_to(machine, place->to, item.stack);
    uint32_t depth = machine->stacks.all[item.stack]->depth;
    if (depth + program->places[place->to].height <= program->nesting_max)
        come_to(machine, place->at, stacks_push(&machine->stacks, item.stack, item.place, 1, 0));
}

static void go_through(struct machine *machine, struct machine_item item)
{
    const struct program *program = machine->program;
    const struct place *place = &program->places[item.place];
    machine->steps++;
    switch ((enum place_kind)place->kind) {
    case PLACE_END:
        leave(machine, item.stack);
        break;
    case PLACE_TOKEN:
        machine->has_tokens = true;
        append(&machine->items, &machine->items_count, &machine->items_capacity, item);
        break;
    case PLACE_EDGES:
    case PLACE_SET:
    case PLACE_BYTE:
        append(&machine->items, &machine->items_count, &machine->items_capacity, item);
        break;
    case PLACE_SPLIT:
        for (uint32_t i = 0; i < place->count; i++)
            come_to(machine, program->targets[place->at + i], item.stack);
        machine->steps += place->count;
        break;
    case PLACE_CALL:
        if (program->places[place->to].kind == PLACE_END)
            come_to(machine, place->at, item.stack);
        else
            come_to(machine, place->at, stacks_push(&machine->stacks, item.stack, place->to, 0, place->count));
        break;
    case PLACE_LOOP:
        enter_loop(machine, item, place);
        break;
    }
}

/* ---- states ---- */

static int compare_items(const struct machine *machine, struct machine_item a, struct machine_item b)
{
    if (a.place != b.place)
        return a.place < b.place ? -1 : 1;
    return (int)machine->stacks.all[a.stack]->depth - (int)machine->stacks.all[b.stack]->depth;
}

static void sort_items(struct machine *machine, struct machine_item *items, uint32_t count)
{
    /* Shell's method with Knuth's gaps: sets are small, and this needs no context pointer. */
    uint32_t gap = 1;
    while (gap < count / 3)
        gap = gap * 3 + 1;
    for (; gap > 0; gap /= 3) {
        for (uint32_t i = gap; i < count; i++) {
            struct machine_item item = items[i];
            uint32_t at = i;
            for (; at >= gap; at -= gap) {
                int order = compare_items(machine, item, items[at - gap]);
                if (order > 0 || (order == 0 && item.stack >= items[at - gap].stack))
                    break;
                items[at] = items[at - gap];
            }
            items[at] = item;
        }
    }
}

static void grow_slots(struct machine *machine, uint32_t size)
{
    mem_free(machine->slots);
    machine->slots = mem_new_array(uint32_t, size);
    machine->slots_count = size;
    machine->slots_used = 0;
    for (uint32_t i = MACHINE_FIRST; i < machine->states_count; i++) {
        if (machine->states[i] == NULL)
            continue;
        uint32_t at = machine->states[i]->hash;
        while (machine->slots[at & (size - 1)] != 0)
            at++;
        machine->slots[at & (size - 1)] = i;
        machine->slots_used++;
    }
}

static size_t state_size(uint32_t items_count)
{
    return sizeof(struct machine_state) + items_count * sizeof(struct machine_item);
}

static uint32_t take_number(struct machine *machine)
{
    if (machine->free_count > 0)
        return machine->free_list[--machine->free_count];
    if (machine->states_count == machine->states_capacity) {
        ARRAY_RESERVE(machine->states, machine->states_capacity, machine->states_count + 1);
        machine->free_list = mem_realloc_array(machine->free_list, machine->states_capacity, sizeof(uint32_t));
    }
    return machine->states_count++;
}

static uint32_t weigh(const struct machine *machine, const struct machine_state *state)
{
    uint64_t weight = state->items_count;
    for (uint32_t i = 0; i < state->items_count; i++) {
        const struct stack *stack = machine->stacks.all[state->items[i].stack];
        for (uint32_t k = 0; k < stack->count; k++)
            weight += machine->stacks.all[stack->frames[k].below]->count;
    }
    return (uint32_t)MIN_OF(weight, (uint64_t)UINT32_MAX);
}

/* The state of the scratch items, which it brings into their final form. */
static uint32_t intern_state(struct machine *machine)
{
    if (machine->items_count == 0 && !machine->accepts)
        return MACHINE_DEAD;
    sort_items(machine, machine->items, machine->items_count);
    uint32_t count = 0;
    for (uint32_t i = 0; i < machine->items_count; i++) {
        struct machine_item item = machine->items[i];
        if (count > 0 && compare_items(machine, machine->items[count - 1], item) == 0)
            machine->items[count - 1].stack =
                stacks_unite(&machine->stacks, machine->items[count - 1].stack, item.stack);
        else
            machine->items[count++] = item;
    }
    size_t length = count * sizeof(struct machine_item);
    uint32_t hash = (uint32_t)hash_xx64(machine->items, length, machine->accepts);
    uint32_t at = hash;
    for (uint32_t i; (i = machine->slots[at & (machine->slots_count - 1)]) != 0; at++) {
        const struct machine_state *found = machine->states[i];
        if (found->hash == hash && found->items_count == count && found->accepts == machine->accepts &&
            (count == 0 || memcmp(found->items, machine->items, length) == 0))
            return i;
    }
    struct machine_state *state = mem_alloc(state_size(count));
    state->hash = hash;
    state->accepts = machine->accepts;
    state->has_tokens = machine->has_tokens;
    state->items_count = count;
    if (count > 0)
        memcpy(state->items, machine->items, length);
    state->weight = weigh(machine, state);
    uint32_t number = take_number(machine);
    machine->states[number] = state;
    machine->bytes += state_size(count) + 2 * sizeof(void *);
    machine->slots[at & (machine->slots_count - 1)] = number;
    if (++machine->slots_used * 2 > machine->slots_count)
        grow_slots(machine, machine->slots_count * 4);
    return number;
}

static uint32_t finish_closure(struct machine *machine)
{
    while (machine->work_count > 0) {
        struct machine_item item = machine->work[--machine->work_count];
        if (first_time(machine, item))
            go_through(machine, item);
    }
    return intern_state(machine);
}

uint32_t machine_start(struct machine *machine)
{
    begin_closure(machine);
    come_to(machine, machine->program->start, 0);
    return finish_closure(machine);
}

static const struct automaton_edge *find_edge(const struct program *program, const struct place *place, uint8_t byte)
{
    const struct automaton_edge *edges = program->edges + place->at;
    uint32_t low = 0, high = place->count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (edges[middle].high < byte)
            low = middle + 1;
        else
            high = middle;
    }
    return low < place->count && edges[low].low <= byte ? &edges[low] : NULL;
}

uint32_t machine_step(struct machine *machine, uint32_t from, uint8_t byte)
{
    const struct program *program = machine->program;
    const struct machine_state *state = machine->states[from];
    begin_closure(machine);
    machine->steps += state->items_count;
    for (uint32_t i = 0; i < state->items_count; i++) {
        const struct place *place = &program->places[state->items[i].place];
        if (place->kind == PLACE_EDGES) {
            const struct automaton_edge *edge = find_edge(program, place, byte);
            if (edge != NULL)
                come_to(machine, edge->to, state->items[i].stack);
        } else if (place->kind == PLACE_BYTE
                       ? place->at == byte
                       : place->kind == PLACE_SET && byte_set_has(&program->sets[place->at], byte)) {
            come_to(machine, place->to, state->items[i].stack);
        }
    }
    return finish_closure(machine);
}

uint32_t machine_step_token(struct machine *machine, uint32_t from, uint32_t id)
{
    const struct machine_state *state = machine->states[from];
    begin_closure(machine);
    for (uint32_t i = 0; i < state->items_count; i++) {
        const struct place *place = &machine->program->places[state->items[i].place];
        if (place->kind == PLACE_TOKEN && place->at == id)
            come_to(machine, place->to, state->items[i].stack);
    }
    return finish_closure(machine);
}

uint32_t machine_ahead(struct machine *machine, uint32_t number)
{
    if (!machine->clips)
        return number;
    struct machine_state *state = machine->states[number];
    if (state->ahead != 0)
        return state->ahead;
    begin_closure(machine);
    machine->accepts = state->accepts;
    machine->has_tokens = state->has_tokens;
    for (uint32_t i = 0; i < state->items_count; i++) {
        struct machine_item item = {state->items[i].place, stacks_clip(&machine->stacks, state->items[i].stack)};
        append(&machine->items, &machine->items_count, &machine->items_capacity, item);
    }
    uint32_t ahead = intern_state(machine);
    machine->states[ahead]->ahead = ahead;
    return state->ahead = ahead;
}

static uint64_t count_ways(struct machine *machine, const struct machine_state *state)
{
    uint64_t ways = state->items_count;
    for (uint32_t i = 0; i < state->items_count; i++)
        ways += stacks_count(&machine->stacks, state->items[i].stack);
    for (uint32_t i = 0; i < state->items_count; i++)
        stacks_unmark(&machine->stacks, state->items[i].stack);
    return ways;
}

uint32_t machine_prune(struct machine *machine, uint32_t number)
{
    if (number == MACHINE_DEAD || machine->states[number]->ways_fit)
        return number;
    for (uint32_t each = MACHINE_WAYS_MAX / 8; each > 0; each /= 4) {
        const struct machine_state *state = machine->states[number];
        if (count_ways(machine, state) <= MACHINE_WAYS_MAX)
            break;
        begin_closure(machine);
        machine->accepts = state->accepts;
        machine->has_tokens = state->has_tokens;
        stacks_forget(&machine->stacks);
        uint32_t kept = MIN_OF(state->items_count, each * 2);
        for (uint32_t i = 0; i < kept; i++) {
            struct machine_item item = state->items[(uint64_t)i * state->items_count / kept];
            item.stack = stacks_thin(&machine->stacks, item.stack, each);
            append(&machine->items, &machine->items_count, &machine->items_capacity, item);
        }
        stacks_forget(&machine->stacks);
        number = intern_state(machine);
    }
    machine->states[number]->ways_fit = true;
    return number;
}

/* What no item can read is dead from the beginning; classes are runs of bytes, so an edge is a run of classes. */
static void open_classes(const struct machine *machine, const struct machine_state *state, uint32_t *table)
{
    const struct program *program = machine->program;
    for (uint32_t c = 0; c < program->classes; c++)
        table[c] = MACHINE_DEAD;
    for (uint32_t i = 0; i < state->items_count; i++) {
        const struct place *place = &program->places[state->items[i].place];
        if (place->kind == PLACE_BYTE) {
            table[program->class_of[place->at]] = MACHINE_UNKNOWN;
        } else if (place->kind == PLACE_SET) {
            const struct byte_set *set = &program->sets[place->at];
            for (uint32_t c = 0; c < program->classes; c++)
                if (byte_set_has(set, program->byte_of_class[c]))
                    table[c] = MACHINE_UNKNOWN;
        } else if (place->kind == PLACE_EDGES) {
            const struct automaton_edge *edge = program->edges + place->at;
            for (const struct automaton_edge *end = edge + place->count; edge < end; edge++)
                for (uint32_t c = program->class_of[edge->low]; c <= program->class_of[edge->high]; c++)
                    table[c] = MACHINE_UNKNOWN;
        }
    }
}

uint32_t *machine_table(struct machine *machine, uint32_t number)
{
    struct machine_state *state = machine->states[number];
    if (state->next == NULL) {
        state->next = mem_new_array(uint32_t, machine->program->classes);
        machine->bytes += machine->program->classes * sizeof(uint32_t);
        open_classes(machine, state, state->next);
    }
    return state->next;
}

uint32_t machine_follow(struct machine *machine, uint32_t from, uint8_t byte)
{
    if (machine->clips)
        return machine_step(machine, from, byte);
    uint32_t byte_class = machine->program->class_of[byte];
    uint32_t to = machine_table(machine, from)[byte_class];
    return to != MACHINE_UNKNOWN ? to : machine_next(machine, from, byte_class);
}

static bool reads(const struct program *program, const struct place *place, uint8_t byte)
{
    switch ((enum place_kind)place->kind) {
    case PLACE_EDGES:
        return find_edge(program, place, byte) != NULL;
    case PLACE_SET:
        return byte_set_has(&program->sets[place->at], byte);
    case PLACE_BYTE:
        return place->at == byte;
    default:
        return false;
    }
}

/* Whether `byte` is read by the item `only` and by no other. */
static bool read_by_one(const struct program *program, const struct machine_state *state, uint32_t only, uint8_t byte)
{
    for (uint32_t i = 0; i < state->items_count; i++)
        if (i != only && reads(program, &program->places[state->items[i].place], byte))
            return false;
    return true;
}

/* Where one item alone reads a class, all classes that the same edge or set alone reads go to the same state. */
static void share(const struct machine *machine, const struct machine_state *state, uint32_t byte_class, uint32_t to)
{
    const struct program *program = machine->program;
    uint8_t byte = program->byte_of_class[byte_class];
    uint32_t only = 0;
    while (only < state->items_count && !reads(program, &program->places[state->items[only].place], byte))
        only++;
    if (only == state->items_count || !read_by_one(program, state, only, byte))
        return;
    const struct place *place = &program->places[state->items[only].place];
    if (place->kind == PLACE_EDGES) {
        /* other edges to the same place count, too */
        const struct automaton_edge *taken = find_edge(program, place, byte);
        for (uint32_t i = 0; i < place->count; i++) {
            const struct automaton_edge *edge = &program->edges[place->at + i];
            if (edge->to != taken->to)
                continue;
            for (uint32_t c = program->class_of[edge->low]; c <= program->class_of[edge->high]; c++)
                if (state->next[c] == MACHINE_UNKNOWN && read_by_one(program, state, only, program->byte_of_class[c]))
                    state->next[c] = to;
        }
    } else if (place->kind == PLACE_SET) {
        for (uint32_t c = 0; c < program->classes; c++)
            if (state->next[c] == MACHINE_UNKNOWN && reads(program, place, program->byte_of_class[c]) &&
                read_by_one(program, state, only, program->byte_of_class[c]))
                state->next[c] = to;
    }
}

uint32_t machine_next(struct machine *machine, uint32_t from, uint32_t byte_class)
{
    uint32_t *table = machine_table(machine, from);
    uint32_t to = machine_step(machine, from, machine->program->byte_of_class[byte_class]);
    if (to != MACHINE_DEAD)
        to = machine_ahead(machine, to);
    if (machine->states[from]->items_count <= SHARED_ITEMS_MAX)
        share(machine, machine->states[from], byte_class, to);
    return table[byte_class] = to;
}

/* ---- memory ---- */

void machine_pin(struct machine *machine, uint32_t state)
{
    machine->states[state]->pins++;
}

void machine_unpin(struct machine *machine, uint32_t state)
{
    CHECK(machine->states[state]->pins > 0);
    machine->states[state]->pins--;
}

bool machine_is_full(const struct machine *machine)
{
    return machine_bytes(machine) > machine->bytes_max;
}

size_t machine_bytes(const struct machine *machine)
{
    size_t tables = machine->states_capacity * (sizeof(void *) + sizeof(uint32_t)) +
                    machine->slots_count * sizeof(uint32_t) + machine->seen_size * sizeof(struct seen) +
                    ((size_t)machine->work_capacity + machine->items_capacity) * sizeof(struct machine_item);
    return machine->bytes + tables + stacks_bytes(&machine->stacks);
}

uint32_t machine_states(const struct machine *machine)
{
    return machine->states_count;
}

uint64_t machine_steps(const struct machine *machine)
{
    return machine->steps;
}

void machine_collect(struct machine *machine)
{
    machine->bytes = 0;
    for (uint32_t i = MACHINE_FIRST; i < machine->states_count; i++) {
        struct machine_state *state = machine->states[i];
        if (state == NULL)
            continue;
        if (state->pins == 0) {
            free_state(state);
            machine->states[i] = NULL;
            machine->free_list[machine->free_count++] = i;
            continue;
        }
        mem_free(state->next);
        state->next = NULL;
        state->ahead = 0;
        state->mask = 0;
        machine->bytes += state_size(state->items_count) + 2 * sizeof(void *);
        for (uint32_t k = 0; k < state->items_count; k++)
            stacks_mark(&machine->stacks, state->items[k].stack);
    }
    stacks_sweep(&machine->stacks);
    grow_slots(machine, 512 > machine->states_count * 2 ? 512 : machine->slots_count);
}
