/* grammar/mask: the walk, and which slices save it. */
#include "grammar/mask.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "grammar/mask_alike.h"

enum { FOUND_MAX = 256, SLICE_LOOPS = SLICE_REACH_MAX + 1, WEIGHT_SLICED = 256, SLOTS_MIN = 8, SLOTS_MAX = 4096 };

static size_t slot_size(const struct grammar_vocab *vocab)
{
    return vocab->words * sizeof(uint32_t) + sizeof(struct mask_slot);
}

size_t masks_bytes_for(const struct grammar_vocab *vocab, size_t bytes)
{
    return MAX_OF(bytes, SLOTS_MIN * slot_size(vocab));
}

/* A class is a run of bytes; the slice may have only some of them. */
static uint32_t classes_of(const struct program *program, const struct slice *slice, uint8_t classes[256])
{
    uint32_t count = 0;
    for (unsigned byte = 0; byte < 256; byte++)
        if (byte_set_has(&slice->single, byte) && (count == 0 || classes[count - 1] != program->class_of[byte]))
            classes[count++] = program->class_of[byte];
    return count;
}

void masks_init(struct masks *masks, const struct grammar_vocab *vocab, const struct program *program,
                struct machine *machine, size_t bytes_max)
{
    size_t slots = bytes_max / slot_size(vocab);
    *masks = (struct masks){.vocab = vocab, .program = program, .machine = machine};
    masks->slots_max = (uint32_t)MIN_OF(slots, (size_t)SLOTS_MAX);
    masks->slots_count = 1;
    masks->slots = mem_new_array(struct mask_slot, (size_t)masks->slots_max + 1);
    masks->hand = 1;
    for (size_t i = 0; i < SLICES; i++)
        masks->classes_count[i] = classes_of(program, &vocab->slices[i], masks->classes[i]);
}

void masks_free(struct masks *masks)
{
    for (uint32_t i = 1; i < masks->slots_count; i++)
        mem_free(masks->slots[i].bits);
    mem_free(masks->slots);
}

size_t masks_bytes(const struct masks *masks)
{
    return (masks->slots_count - 1) * masks->vocab->words * sizeof(uint32_t) +
           (masks->slots_max + (size_t)1) * sizeof *masks->slots;
}

void masks_collect(struct masks *masks)
{
    for (uint32_t i = 1; i < masks->slots_count; i++)
        masks->slots[i].state = 0;
    machine_collect(masks->machine);
}

/* ---- walking a trie ---- */

struct step {
    uint32_t node, end; /* children still to look at */
    uint32_t state;
    const uint32_t *table;
};

/* The machine is full: forgets all but the states on the way, whose tables are new then. */
static void make_room(struct masks *masks, struct step *way, size_t depth)
{
    for (size_t i = 0; i <= depth; i++)
        machine_pin(masks->machine, way[i].state);
    masks_collect(masks);
    for (size_t i = 0; i <= depth; i++) {
        machine_unpin(masks->machine, way[i].state);
        way[i].table = machine_table(masks->machine, way[i].state);
    }
}

/* Whether it is still looked at what goes on from this state. Light states, nearly all there are, cost nothing. What
 * is spent depends on the states alone, not on what is remembered of them, so every process makes the same mask. */
static bool afford(struct masks *masks, uint32_t state)
{
    uint32_t weight = machine_at(masks->machine, state)->weight;
    if (weight <= MASK_WEIGHT_LIGHT)
        return true;
    if (masks->budget < weight)
        return false;
    masks->budget -= weight;
    return true;
}

/* Sets the bits, as yet clear, of all tokens of the trie that `state` allows; returns how many. */
static uint32_t walk(struct masks *masks, uint32_t root, uint32_t state, uint32_t *bits)
{
    const struct token_tries *tries = &masks->vocab->tries;
    const uint8_t *class_of = masks->program->class_of;
    struct step way[VOCAB_TOKEN_BYTES_MAX + 1];
    size_t depth = 0;
    uint32_t set = 0;
    way[0] = (struct step){tries->nodes[root].first, token_trie_end(&tries->nodes[root]), state,
                           machine_table(masks->machine, state)};
    for (;;) {
        struct step *at = &way[depth];
        if (at->node == at->end) {
            if (depth-- == 0)
                return set;
            continue;
        }
        uint32_t child = at->node++;
        uint32_t byte_class = class_of[tries->bytes[child]];
        uint32_t to = at->table[byte_class];
        if (to == MACHINE_DEAD)
            continue;
        if (to == MACHINE_UNKNOWN) {
            if (machine_is_full(masks->machine))
                make_room(masks, way, depth);
            to = machine_next(masks->machine, at->state, byte_class);
            if (to == MACHINE_DEAD)
                continue;
        }
        const struct token_trie_node *node = &tries->nodes[child];
        set += token_trie_flip(tries, node, bits);
        if (node->first != 0 && afford(masks, to))
            way[++depth] = (struct step){node->first, token_trie_end(node), to, machine_table(masks->machine, to)};
    }
}

/* ---- slices ---- */

/* States met on the way along a slice's characters, in order. */
struct found {
    uint32_t states[FOUND_MAX];
    uint32_t count, max;
    uint16_t slots[FOUND_MAX * 4]; /* hash table of indices + 1 */
};

/* False when there are too many, or one is heavy. */
static bool found_add(struct masks *masks, struct found *found, uint32_t state)
{
    if (machine_at(masks->machine, state)->weight > WEIGHT_SLICED || !afford(masks, state))
        return false;
    uint32_t at = state * 0x9e3779b1u >> 16;
    for (uint32_t i; (i = found->slots[at % COUNT_OF(found->slots)]) != 0; at++)
        if (found->states[i - 1] == state)
            return true;
    if (found->count == found->max)
        return false;
    found->states[found->count++] = state;
    found->slots[at % COUNT_OF(found->slots)] = (uint16_t)found->count;
    return true;
}

static uint32_t next_of(struct machine *machine, uint32_t state, uint32_t byte_class)
{
    uint32_t to = machine_table(machine, state)[byte_class];
    return to != MACHINE_UNKNOWN ? to : machine_next(machine, state, byte_class);
}

/* Adds the states behind every completion of a character: `left` more bytes, the next in low…high. False: one is dead,
 * or there are too many. */
static bool complete(struct masks *masks, uint32_t state, unsigned left, unsigned low, unsigned high,
                     struct found *found)
{
    if (left == 0)
        return found_add(masks, found, state);
    uint32_t before = MACHINE_DEAD;
    for (uint32_t c = masks->program->class_of[low]; c <= masks->program->class_of[high]; c++) {
        uint32_t to = next_of(masks->machine, state, c);
        if (to == MACHINE_DEAD)
            return false;
        if (to != before && !complete(masks, to, left - 1, 0x80, 0xbf, found))
            return false;
        before = to;
    }
    return true;
}

/* Adds the states behind every character of the slice. */
static bool add_successors(struct masks *masks, size_t slice, uint32_t state, struct found *found)
{
    uint32_t before = MACHINE_DEAD;
    for (uint32_t i = 0; i < masks->classes_count[slice]; i++) {
        uint32_t to = next_of(masks->machine, state, masks->classes[slice][i]);
        if (to == MACHINE_DEAD || (to != before && !found_add(masks, found, to)))
            return false;
        before = to;
    }
    static const struct {
        uint8_t lead_low, lead_high, left, low, high;
    } forms[] = {{0xc2, 0xdf, 1, 0x80, 0xbf}, {0xe0, 0xe0, 2, 0xa0, 0xbf}, {0xe1, 0xec, 2, 0x80, 0xbf},
                 {0xed, 0xed, 2, 0x80, 0x9f}, {0xee, 0xef, 2, 0x80, 0xbf}, {0xf0, 0xf0, 3, 0x90, 0xbf},
                 {0xf1, 0xf3, 3, 0x80, 0xbf}, {0xf4, 0xf4, 3, 0x80, 0x8f}};
    for (size_t i = 0; masks->vocab->slices[slice].multi && i < COUNT_OF(forms); i++) {
        uint32_t first = masks->program->class_of[forms[i].lead_low];
        uint32_t last = masks->program->class_of[forms[i].lead_high];
        for (uint32_t c = first; c <= last; c++) {
            uint32_t to = next_of(masks->machine, state, c);
            if (to == MACHINE_DEAD || !complete(masks, to, forms[i].left, forms[i].low, forms[i].high, found))
                return false;
        }
    }
    return true;
}

/* How far the slice's characters, any of them, can't fail: at most SLICE_REACH_MAX; SLICE_LOOPS where all of them lead
 * back to the state. Gives up where they lead to more than `max` states. */
static unsigned reach_of(struct masks *masks, size_t slice, uint32_t state, uint32_t max)
{
    const uint32_t *table = machine_table(masks->machine, state);
    for (uint32_t i = 0; i < masks->classes_count[slice]; i++)
        if (table[masks->classes[slice][i]] == MACHINE_DEAD)
            return 0;
    struct found found = {.max = max};
    if (!found_add(masks, &found, state))
        return 0;
    uint32_t begin = 0;
    for (unsigned depth = 0; depth < SLICE_REACH_MAX && begin < found.count; depth++) {
        uint32_t end = found.count;
        for (; begin < end; begin++)
            if (!add_successors(masks, slice, found.states[begin], &found))
                return depth;
    }
    return found.count == 1 ? SLICE_LOOPS : SLICE_REACH_MAX;
}

/* ---- masks ---- */

static uint32_t set_new(uint32_t *bits, uint32_t id)
{
    uint32_t was = bits[id >> 5] >> (id & 31) & 1;
    mask_set(bits, id);
    return 1 - was;
}

static uint32_t add_tokens(const struct masks *masks, const struct machine_state *state, uint32_t *bits)
{
    uint32_t added = 0;
    for (uint32_t i = 0; i < state->items_count; i++) {
        const struct place *place = &masks->program->places[state->items[i].place];
        if (place->kind == PLACE_TOKEN && place->at < masks->vocab->alphabet.ids &&
            masks->program->places[place->to].height != PROGRAM_UNREACHABLE)
            added += set_new(bits, place->at);
    }
    return added;
}

/* The slice whose characters all lead back to the state, or NULL. */
static const struct slice *looping_slice(struct masks *masks, uint32_t state)
{
    uint32_t budget = masks->budget;
    size_t slice = 0;
    while (slice < SLICES && reach_of(masks, slice, state, 1) != SLICE_LOOPS)
        slice++;
    masks->budget = budget;
    return slice < SLICES ? &masks->vocab->slices[slice] : NULL;
}

static uint32_t add_looping(struct masks *masks, const struct slice *slice, uint32_t state, uint32_t *bits)
{
    memcpy(bits, slice->whole, masks->vocab->words * sizeof *bits);
    return slice->whole_count + walk(masks, slice->tails, state, bits);
}

/* Where most characters lead to one state that they then lead back to, as any key but the declared ones does: that
 * state's mask, and what this one's has otherwise. False: there is no such state, or the two are too unlike. */
static bool add_like_another(struct masks *masks, uint32_t state, uint32_t *bits, uint32_t *count)
{
    if (machine_at(masks->machine, state)->weight > WEIGHT_SLICED)
        return false;
    uint32_t other = MACHINE_DEAD, votes = 0;
    for (uint32_t i = 0; i < masks->classes_count[0]; i++) { /* the majority, if there is one (Boyer and Moore) */
        uint32_t to = next_of(masks->machine, state, masks->classes[0][i]);
        if (votes == 0)
            other = to;
        votes = to == other ? votes + 1 : votes - 1;
    }
    const struct slice *slice =
        other == MACHINE_DEAD || other == state || votes == 0 ? NULL : looping_slice(masks, other);
    if (slice == NULL)
        return false;
    machine_pin(masks->machine, other);
    *count = add_looping(masks, slice, other, bits);
    bool alike = masks_alike(masks, state, other, bits, count);
    machine_unpin(masks->machine, other);
    return alike;
}

/* The bits of all tokens whose bytes the state allows; how many. */
static uint32_t add_texts(struct masks *masks, uint32_t state, uint32_t *bits)
{
    size_t size = masks->vocab->words * sizeof *bits;
    const struct slice *best = looping_slice(masks, state);
    if (best != NULL)
        return add_looping(masks, best, state, bits);
    uint32_t count, budget = masks->budget;
    if (add_like_another(masks, state, bits, &count))
        return count;
    masks->budget = budget;
    unsigned reach_best = slice_reach[0] - 1;
    for (size_t i = 0; i < SLICES; i++) {
        unsigned reach = reach_of(masks, i, state, FOUND_MAX);
        if (reach > reach_best) {
            best = &masks->vocab->slices[i];
            reach_best = reach;
        }
    }
    if (best != NULL) {
        size_t level = SLICE_LEVELS - 1;
        while (slice_reach[level] > reach_best)
            level--;
        memcpy(bits, best->levels[level].near, size);
        count = best->levels[level].near_count + walk(masks, best->rest, state, bits);
        return count + walk(masks, best->levels[level].far, state, bits);
    }
    memset(bits, 0, size);
    return walk(masks, masks->vocab->all, state, bits);
}

static uint32_t make(struct masks *masks, uint32_t number, uint32_t *bits)
{
    const struct grammar_vocab *vocab = masks->vocab;
    masks->budget = MASK_BUDGET;
    uint32_t allowed = add_texts(masks, number, bits);
    const struct machine_state *state = machine_at(masks->machine, number);
    if (state->has_tokens)
        allowed += add_tokens(masks, state, bits);
    for (size_t i = 0; state->accepts && i < vocab->eos_count; i++)
        allowed += set_new(bits, vocab->eos[i]);
    return allowed;
}

static uint32_t take_slot(struct masks *masks)
{
    if (masks->slots_count <= masks->slots_max) {
        masks->slots[masks->slots_count].bits = mem_new_array(uint32_t, masks->vocab->words);
        return masks->slots_count++;
    }
    uint32_t slot = masks->hand;
    masks->hand = slot == masks->slots_max ? 1 : slot + 1;
    if (masks->slots[slot].state != 0)
        machine_at(masks->machine, masks->slots[slot].state)->mask = 0;
    return slot;
}

uint32_t masks_of(struct masks *masks, uint32_t number, uint32_t *bits)
{
    if (machine_is_full(masks->machine))
        masks_collect(masks);
    number = machine_ahead(masks->machine, number);
    struct machine_state *state = machine_at(masks->machine, number);
    if (state->mask == 0) {
        machine_pin(masks->machine, number);
        uint32_t slot = take_slot(masks);
        masks->slots[slot].state = 0;
        masks->slots[slot].allowed = make(masks, number, masks->slots[slot].bits);
        masks->slots[slot].state = number;
        state->mask = slot;
        machine_unpin(masks->machine, number);
    }
    const struct mask_slot *slot = &masks->slots[state->mask];
    memcpy(bits, slot->bits, masks->vocab->words * sizeof *bits);
    return slot->allowed;
}
