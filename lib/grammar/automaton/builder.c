/* grammar/automaton/builder: nodes in growing arrays of one arena, and what is known of each when it is made.
 *
 * Arrays grow by doubling inside the arena; what they leave behind counts towards its bound, which is the guard on
 * memory. */
#include "grammar/automaton/builder.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "grammar/automaton/node.h"

struct builder *builder_new(void)
{
    struct builder *builder = mem_new(struct builder);
    arena_init(&builder->arena, BUILDER_BYTES_MAX);
    buf_init(&builder->loose, BUILDER_LOOSE_BYTES_MAX);
    builder->nesting_max = 64;
    builder->nodes_count = 1; /* the failed node */
    builder->rules_count = 1;
    return builder;
}

void builder_free(struct builder *builder)
{
    if (builder == NULL)
        return;
    matchers_free(builder);
    buf_free(&builder->loose);
    arena_free(&builder->arena);
    mem_free(builder);
}

void builder_loosen(struct builder *builder, const char *pointer, const char *keyword)
{
    char place[256];
    int length = snprintf(place, sizeof place, "%.180s/%.64s", pointer, keyword);
    for (int i = 0; i < length; i++)
        place[i] = place[i] == '\n' ? ' ' : place[i]; /* in a name */
    memcpy(place + length, "\n", 2);
    if (strstr(buf_text(&builder->loose), place) != NULL)
        return;
    buf_append_text(&builder->loose, place);
}

bool builder_failed(const struct builder *builder)
{
    return builder->failure.status != STATUS_OK;
}

enum status builder_status(const struct builder *builder, struct error *error)
{
    if (builder_failed(builder) && error != NULL)
        *error = builder->failure;
    return builder->failure.status;
}

uint32_t builder_fail(struct builder *builder, enum status status, const char *format, ...)
{
    CHECK(status != STATUS_OK);
    if (builder_failed(builder))
        return 0;
    builder->failure.status = status;
    va_list args;
    va_start(args, format);
    vsnprintf(builder->failure.text, sizeof builder->failure.text, format, args);
    va_end(args);
    return 0;
}

bool builder_pardon(struct builder *builder, enum status status)
{
    const bool pardoned = builder->failure.status == status;
    if (pardoned)
        builder->failure = (struct error){0};
    return pardoned;
}

static uint32_t fail_memory(struct builder *builder)
{
    return builder_fail(builder, STATUS_LIMIT, "the grammar needs more than %d MiB; make it smaller",
                        BUILDER_BYTES_MAX >> 20);
}

bool builder_grow(struct builder *builder, void **array, uint32_t *capacity, uint32_t count, size_t more, size_t size)
{
    if (builder_failed(builder))
        return false;
    if (more <= *capacity - MIN_OF(count, *capacity))
        return true;
    size_t wanted = MAX_OF((size_t)*capacity * 2, (size_t)count + more);
    wanted = MAX_OF(wanted, (size_t)32);
    void *larger = wanted > UINT32_MAX / 2 ? NULL : arena_alloc_array(&builder->arena, wanted, size);
    if (larger == NULL) {
        fail_memory(builder);
        return false;
    }
    if (count > 0 && *array != NULL)
        memcpy(larger, *array, count * size);
    *array = larger;
    *capacity = (uint32_t)wanted;
    return true;
}

#define GROW(builder, name, more)                                                                                      \
    builder_grow(builder, (void **)&(builder)->name, &(builder)->name##_capacity, (builder)->name##_count, more,       \
                 sizeof *(builder)->name)

static uint32_t add(struct builder *builder, struct node node)
{
    if (builder_failed(builder))
        return 0;
    if (builder->nodes_count >= BUILDER_NODES_MAX)
        return builder_fail(builder, STATUS_LIMIT, "the grammar has more than %d parts; make it smaller",
                            BUILDER_NODES_MAX);
    if (node.depth > BUILDER_DEPTH_MAX)
        return builder_fail(builder, STATUS_LIMIT, "the grammar is nested more than %d levels deep; make it flatter",
                            BUILDER_DEPTH_MAX);
    if (!GROW(builder, nodes, 1))
        return 0;
    node.cost = MIN_OF(MAX_OF(node.cost, 1u), UINT32_MAX / 4);
    builder->nodes[builder->nodes_count] = node;
    return builder->nodes_count++;
}

uint32_t builder_empty(struct builder *builder)
{
    return add(builder, (struct node){.kind = NODE_EMPTY, .regular = true, .nullable = true});
}

uint32_t builder_never(struct builder *builder)
{
    return add(builder, (struct node){.kind = NODE_NEVER, .regular = true});
}

/* The `length` bytes that stand behind the last of the text. */
static uint32_t add_literal(struct builder *builder, size_t length)
{
    const uint32_t at = builder->text_count;
    builder->text_count += (uint32_t)length;
    return add(
        builder,
        (struct node){
            .kind = NODE_LITERAL, .regular = true, .at = at, .count = (uint32_t)length, .cost = (uint32_t)length});
}

uint32_t builder_bytes(struct builder *builder, struct bytes literal)
{
    if (literal.length == 0)
        return builder_empty(builder);
    if (literal.length > UINT32_MAX / 4)
        return fail_memory(builder);
    if (!GROW(builder, text, literal.length))
        return 0;
    memcpy(builder->text + builder->text_count, literal.data, literal.length);
    return add_literal(builder, literal.length);
}

uint32_t builder_text(struct builder *builder, const char *literal)
{
    return builder_bytes(builder, bytes_of_text(literal));
}

static bool grow_set_slots(struct builder *builder)
{
    uint32_t capacity = builder->set_slots_capacity == 0 ? 64 : builder->set_slots_capacity * 2;
    uint32_t *slots = arena_alloc_array(&builder->arena, capacity, sizeof *slots);
    if (slots == NULL) {
        fail_memory(builder);
        return false;
    }
    for (uint32_t i = 0; i < builder->sets_count; i++) {
        uint64_t at = hash_xx64(&builder->sets[i], sizeof builder->sets[i], 0);
        while (slots[at & (capacity - 1)] != 0)
            at++;
        slots[at & (capacity - 1)] = i + 1;
    }
    builder->set_slots = slots;
    builder->set_slots_capacity = capacity;
    return true;
}

uint32_t builder_byte_set(struct builder *builder, const uint64_t set[4])
{
    struct byte_set wanted;
    memcpy(wanted.bits, set, sizeof wanted.bits);
    if ((set[0] | set[1] | set[2] | set[3]) == 0)
        return builder_never(builder);
    if (builder_failed(builder))
        return 0;
    if (builder->sets_count * 2 >= builder->set_slots_capacity && !grow_set_slots(builder))
        return 0;
    uint64_t mask = builder->set_slots_capacity - 1;
    uint64_t at = hash_xx64(&wanted, sizeof wanted, 0);
    uint32_t index;
    while ((index = builder->set_slots[at & mask]) != 0 &&
           memcmp(&builder->sets[index - 1], &wanted, sizeof wanted) != 0)
        at++;
    if (index == 0) {
        if (!GROW(builder, sets, 1))
            return 0;
        builder->sets[builder->sets_count++] = wanted;
        index = builder->sets_count;
        builder->set_slots[at & mask] = index;
    }
    return add(builder, (struct node){.kind = NODE_SET, .regular = true, .at = index - 1});
}

/* SEQUENCE or CHOICE over the `count` nodes that stand behind the last of the children, and become its own. */
static uint32_t add_list(struct builder *builder, enum node_kind kind, size_t count)
{
    const uint32_t at = builder->children_count;
    bool all = true, any = false, regular = true;
    uint8_t depth = 0;
    uint32_t cost = 1;
    for (size_t i = 0; i < count; i++) {
        const struct node *child = &builder->nodes[builder->children[at + i]];
        all = all && child->nullable;
        any = any || child->nullable;
        regular = regular && child->regular;
        depth = MAX_OF(depth, child->depth);
        cost = MIN_OF(cost + child->cost, UINT32_MAX / 4);
    }
    builder->children_count += (uint32_t)count;
    return add(builder, (struct node){.kind = (uint8_t)kind,
                                      .regular = regular,
                                      .nullable = kind == NODE_SEQUENCE ? all : any,
                                      .depth = (uint8_t)(depth + 1),
                                      .at = at,
                                      .count = (uint32_t)count,
                                      .cost = cost});
}

/* False after a failure. */
static bool are_made(struct builder *builder, const uint32_t *nodes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        CHECK(nodes[i] < builder->nodes_count);
        if (nodes[i] == 0)
            builder_fail(builder, STATUS_INVALID, "a part of the grammar is missing");
    }
    return !builder_failed(builder);
}

/* The literals that `nodes` begin with, as one: choices of literals become tries. *taken: how many they are. */
static uint32_t join_literals(struct builder *builder, const uint32_t *nodes, size_t count, size_t *taken)
{
    size_t length = 0;
    for (*taken = 0; *taken < count && builder->nodes[nodes[*taken]].kind == NODE_LITERAL; ++*taken)
        length += builder->nodes[nodes[*taken]].count;
    if (*taken == 1 || !GROW(builder, text, length))
        return nodes[0];
    uint8_t *text = builder->text + builder->text_count;
    for (size_t i = 0; i < *taken; i++) {
        const struct node *literal = &builder->nodes[nodes[i]];
        memcpy(text, builder->text + literal->at, literal->count);
        text += literal->count;
    }
    return add_literal(builder, length);
}

uint32_t builder_sequence(struct builder *builder, const uint32_t *nodes, size_t count)
{
    if (count == 0)
        return builder_empty(builder);
    if (count == 1)
        return nodes[0];
    if (!are_made(builder, nodes, count) || !GROW(builder, children, count))
        return 0;
    uint32_t *kept = builder->children + builder->children_count;
    size_t kept_count = 0;
    for (size_t i = 0, taken; i < count; i += taken) {
        const enum node_kind kind = builder->nodes[nodes[i]].kind;
        taken = 1;
        if (kind != NODE_EMPTY)
            kept[kept_count++] = kind == NODE_LITERAL ? join_literals(builder, nodes + i, count - i, &taken) : nodes[i];
    }
    if (builder_failed(builder))
        return 0;
    return kept_count == 0   ? builder_empty(builder)
           : kept_count == 1 ? kept[0]
                             : add_list(builder, NODE_SEQUENCE, kept_count);
}

uint32_t builder_choice(struct builder *builder, const uint32_t *nodes, size_t count)
{
    if (count == 0)
        return builder_never(builder);
    if (count == 1)
        return nodes[0];
    if (!are_made(builder, nodes, count) || !GROW(builder, children, count))
        return 0;
    memcpy(builder->children + builder->children_count, nodes, count * sizeof *nodes);
    return add_list(builder, NODE_CHOICE, count);
}

uint32_t builder_pair(struct builder *builder, uint32_t first, uint32_t second)
{
    return builder_sequence(builder, (uint32_t[]){first, second}, 2);
}

uint32_t builder_either(struct builder *builder, uint32_t one, uint32_t other)
{
    return builder_choice(builder, (uint32_t[]){one, other}, 2);
}

uint32_t builder_repeat(struct builder *builder, uint32_t node, uint32_t min, uint32_t max)
{
    CHECK(node < builder->nodes_count);
    if (builder_failed(builder))
        return 0;
    if (min > max)
        return builder_fail(builder, STATUS_INVALID, "a repetition's minimum %u is greater than its maximum %u", min,
                            max);
    if (min > BUILDER_REPEAT_MAX || (max != BUILDER_UNBOUNDED && max > BUILDER_REPEAT_MAX))
        return builder_fail(builder, STATUS_LIMIT, "a repetition's bound is above %d", BUILDER_REPEAT_MAX);
    const struct node *child = &builder->nodes[node];
    if (max == 0)
        return builder_empty(builder);
    if (min == 1 && max == 1)
        return node;
    return add(builder, (struct node){.kind = NODE_REPEAT,
                                      .regular = child->regular,
                                      .nullable = min == 0 || child->nullable,
                                      .depth = (uint8_t)(child->depth + 1),
                                      .at = node,
                                      .min = min,
                                      .max = max,
                                      .cost = child->cost + 1});
}

uint32_t builder_optional(struct builder *builder, uint32_t node)
{
    return builder_repeat(builder, node, 0, 1);
}

uint32_t builder_star(struct builder *builder, uint32_t node)
{
    return builder_repeat(builder, node, 0, BUILDER_UNBOUNDED);
}

uint32_t builder_plus(struct builder *builder, uint32_t node)
{
    return builder_repeat(builder, node, 1, BUILDER_UNBOUNDED);
}

uint32_t builder_token(struct builder *builder, uint32_t id)
{
    return add(builder, (struct node){.kind = NODE_TOKEN, .at = id});
}

uint32_t builder_rule(struct builder *builder, struct bytes name, bool nests)
{
    if (!GROW(builder, rules, 1))
        return 0;
    if (builder->rules_count == 1 && builder->rules != NULL)
        builder->rules[0] = (struct rule){0};
    struct bytes copy = {arena_dup(&builder->arena, name.data, name.length), name.length};
    if (copy.data == NULL)
        return fail_memory(builder);
    builder->rules[builder->rules_count] = (struct rule){.name = copy, .nests = nests};
    return builder->rules_count++;
}

void builder_define(struct builder *builder, uint32_t rule, uint32_t node)
{
    if (builder_failed(builder))
        return;
    CHECK(rule > 0 && rule < builder->rules_count && node < builder->nodes_count);
    struct rule *defined = &builder->rules[rule];
    if (defined->node != 0) {
        builder_fail(builder, STATUS_INVALID, "the rule %.*s is defined twice", (int)MIN_OF(defined->name.length, 80u),
                     (const char *)defined->name.data);
        return;
    }
    defined->node = node;
}

uint32_t builder_call(struct builder *builder, uint32_t rule)
{
    if (builder_failed(builder))
        return 0;
    CHECK(rule > 0 && rule < builder->rules_count);
    return add(builder, (struct node){.kind = NODE_CALL, .at = rule});
}

void builder_set_nesting(struct builder *builder, uint32_t depth_max)
{
    CHECK(depth_max > 0 && depth_max < 60000);
    builder->nesting_max = depth_max;
}

uint32_t builder_automaton(struct builder *builder, struct automaton *automaton)
{
    if (!GROW(builder, automata, 1))
        return 0;
    builder->automata[builder->automata_count++] = automaton;
    return add(builder, (struct node){.kind = NODE_AUTOMATON,
                                      .regular = true,
                                      .nullable = automaton->accepts[0],
                                      .at = builder->automata_count - 1,
                                      .cost = automaton->states});
}

bool builder_nullable(const struct builder *builder, uint32_t index)
{
    const struct node *node = &builder->nodes[index];
    if (node->regular)
        return node->nullable;
    switch ((enum node_kind)node->kind) {
    case NODE_SEQUENCE:
        for (uint32_t i = 0; i < node->count; i++)
            if (!builder_nullable(builder, builder->children[node->at + i]))
                return false;
        return true;
    case NODE_CHOICE:
        for (uint32_t i = 0; i < node->count; i++)
            if (builder_nullable(builder, builder->children[node->at + i]))
                return true;
        return false;
    case NODE_REPEAT:
        return node->min == 0 || builder_nullable(builder, node->at);
    case NODE_CALL:
        return builder->rules[node->at].nullable;
    default:
        return false;
    }
}

bool builder_matches_empty(struct builder *builder, uint32_t node)
{
    CHECK(node < builder->nodes_count);
    return !builder_failed(builder) && builder_nullable(builder, node);
}

void builder_settle(struct builder *builder)
{
    if (builder_failed(builder))
        return;
    for (uint32_t i = 1; i < builder->nodes_count; i++) {
        const struct node *node = &builder->nodes[i];
        if (node->kind != NODE_CALL || builder->rules[node->at].node != 0)
            continue;
        struct bytes name = builder->rules[node->at].name;
        builder_fail(builder, STATUS_INVALID, "the rule %.*s is used but not defined", (int)MIN_OF(name.length, 80u),
                     (const char *)name.data);
        return;
    }
    /* A rule becomes nullable at most once, so there are at most as many rounds as rules. */
    for (bool changed = true; changed;) {
        changed = false;
        for (uint32_t i = 1; i < builder->rules_count; i++) {
            struct rule *rule = &builder->rules[i];
            if (!rule->nullable && rule->node != 0 && builder_nullable(builder, rule->node))
                rule->nullable = changed = true;
        }
    }
}

/* Parts that may all be empty: something of the first half and then the second, or of the second half alone. Halves keep
 * the nodes shallow, and few. */
static uint32_t solid_parts(struct builder *builder, const uint32_t *parts, size_t count)
{
    if (count == 1)
        return builder_solid(builder, parts[0]);
    const size_t half = count / 2;
    const uint32_t first = solid_parts(builder, parts, half),
                   rest = builder_sequence(builder, parts + half, count - half),
                   second = solid_parts(builder, parts + half, count - half);
    return builder_failed(builder) ? 0 : builder_either(builder, builder_pair(builder, first, rest), second);
}

static uint32_t solid_sequence(struct builder *builder, struct node node)
{
    /* new nodes may move `children` */
    const uint32_t *parts = arena_dup(&builder->arena, builder->children + node.at, node.count * sizeof *parts);
    return parts == NULL ? fail_memory(builder) : solid_parts(builder, parts, node.count);
}

static uint32_t solid_choice(struct builder *builder, struct node node)
{
    uint32_t *solid = arena_alloc_array(&builder->arena, node.count, sizeof *solid);
    if (solid == NULL)
        return fail_memory(builder);
    for (uint32_t i = 0; i < node.count; i++)
        solid[i] = builder_solid(builder, builder->children[node.at + i]);
    return builder_failed(builder) ? 0 : builder_choice(builder, solid, node.count);
}

/* A start of its own that doesn't accept, in front of a copy. */
static uint32_t solid_automaton(struct builder *builder, const struct automaton *old)
{
    uint32_t starts = old->first_edge[1], edges = old->first_edge[old->states];
    struct automaton *copy = arena_alloc(&builder->arena, sizeof *copy);
    if (copy == NULL)
        return fail_memory(builder);
    copy->states = old->states + 1;
    copy->first_edge = arena_alloc_array(&builder->arena, copy->states + 1, sizeof *copy->first_edge);
    copy->edges = arena_alloc_array(&builder->arena, edges + starts, sizeof *copy->edges);
    copy->accepts = arena_alloc(&builder->arena, copy->states);
    if (copy->first_edge == NULL || copy->edges == NULL || copy->accepts == NULL)
        return fail_memory(builder);
    memcpy(copy->edges, old->edges, starts * sizeof *copy->edges);
    memcpy(copy->edges + starts, old->edges, edges * sizeof *copy->edges);
    for (uint32_t i = 0; i < edges + starts; i++)
        copy->edges[i].to++;
    for (uint32_t i = 0; i <= old->states; i++)
        copy->first_edge[i + 1] = old->first_edge[i] + starts;
    memcpy(copy->accepts + 1, old->accepts, old->states);
    return builder_automaton(builder, copy);
}

static uint32_t solid_call(struct builder *builder, uint32_t called)
{
    if (builder->rules[called].solid == 0) {
        struct bytes name = builder->rules[called].name;
        uint32_t rule = builder_rule(builder, name, builder->rules[called].nests);
        if (rule == 0)
            return 0;
        builder->rules[called].solid = rule;
        builder->rules[rule].solid = rule;
        builder_define(builder, rule, builder_solid(builder, builder->rules[called].node));
    }
    return builder_call(builder, builder->rules[called].solid);
}

uint32_t builder_solid(struct builder *builder, uint32_t index)
{
    if (builder_failed(builder) || !builder_nullable(builder, index))
        return builder_failed(builder) ? 0 : index;
    struct node node = builder->nodes[index];
    switch ((enum node_kind)node.kind) {
    case NODE_SEQUENCE:
        return solid_sequence(builder, node);
    case NODE_CHOICE:
        return solid_choice(builder, node);
    case NODE_REPEAT:
        return builder_repeat(builder, builder_solid(builder, node.at), 1, node.max);
    case NODE_CALL:
        return solid_call(builder, node.at);
    case NODE_AUTOMATON:
        return solid_automaton(builder, builder->automata[node.at]);
    default:
        return builder_never(builder);
    }
}
