/* mask_alike: see mask_alike.h. */
#include "grammar/mask_alike.h"

#include "base/check.h"

enum { EFFORT_MAX = 20000 /* children of the trie, which has many times as many, and what heavy states weigh */ };

/* Where one of the two states stands; a dead one has no table. */
struct side {
    uint32_t state;
    const uint32_t *table;
};

struct step {
    uint32_t node, end; /* children still to look at */
    struct side sides[2];
};

static struct side side_of(struct machine *machine, uint32_t state)
{
    return (struct side){state, state == MACHINE_DEAD ? NULL : machine_table(machine, state)};
}

static uint32_t next_of(struct machine *machine, const struct side *side, uint32_t byte_class)
{
    if (side->state == MACHINE_DEAD)
        return MACHINE_DEAD;
    uint32_t to = side->table[byte_class];
    return to != MACHINE_UNKNOWN ? to : machine_next(machine, side->state, byte_class);
}

/* What it costs to look at what goes on from there. */
static uint32_t effort_of(const struct machine *machine, uint32_t state)
{
    uint32_t weight = state == MACHINE_DEAD ? 0 : machine_at(machine, state)->weight;
    return weight <= MASK_WEIGHT_LIGHT ? 0 : weight;
}

static struct step step_of(struct machine *machine, const struct token_trie_node *node, const uint32_t states[2])
{
    return (struct step){node->first, token_trie_end(node), {side_of(machine, states[0]), side_of(machine, states[1])}};
}

/* The machine is full: forgets all but the states on the way, whose tables are new then. */
static void make_room(struct masks *masks, struct step *way, size_t depth)
{
    struct machine *machine = masks->machine;
    for (size_t i = 0; i <= 2 * depth + 1; i++)
        if (way[i / 2].sides[i % 2].state != MACHINE_DEAD)
            machine_pin(machine, way[i / 2].sides[i % 2].state);
    masks_collect(masks);
    for (size_t i = 0; i <= 2 * depth + 1; i++) {
        struct side *side = &way[i / 2].sides[i % 2];
        if (side->state != MACHINE_DEAD)
            machine_unpin(machine, side->state);
        *side = side_of(machine, side->state);
    }
}

bool masks_alike(struct masks *masks, uint32_t state, uint32_t other, uint32_t *bits, uint32_t *count)
{
    const struct token_tries *tries = &masks->vocab->tries;
    struct machine *machine = masks->machine;
    const uint8_t *class_of = masks->program->class_of;
    struct step way[VOCAB_TOKEN_BYTES_MAX + 1];
    uint32_t effort = 0;
    size_t depth = 0;
    way[0] = step_of(machine, &tries->nodes[masks->vocab->all], (uint32_t[]){state, other});
    for (;;) {
        struct step *at = &way[depth];
        if (at->node == at->end) {
            if (depth-- == 0)
                return true;
            continue;
        }
        if (machine_is_full(machine))
            make_room(masks, way, depth);
        uint32_t child = at->node++, byte_class = class_of[tries->bytes[child]];
        uint32_t to[2] = {next_of(machine, &at->sides[0], byte_class), next_of(machine, &at->sides[1], byte_class)};
        if (++effort > EFFORT_MAX)
            return false;
        if (to[0] == to[1])
            continue;
        const struct token_trie_node *node = &tries->nodes[child];
        if ((to[0] == MACHINE_DEAD) != (to[1] == MACHINE_DEAD)) {
            uint32_t ids = token_trie_flip(tries, node, bits);
            *count = to[0] == MACHINE_DEAD ? *count - ids : *count + ids;
        }
        effort += effort_of(machine, to[0]) + effort_of(machine, to[1]);
        if (node->first != 0)
            way[++depth] = step_of(machine, node, to);
    }
}
