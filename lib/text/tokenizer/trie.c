/* trie: see trie.h. Units are given out block by block of 256 (a base stays within its block, as only the lower byte is
 * changed); the children of a node go into the first of the last few blocks that has room for all of them. */
#include "text/tokenizer/trie.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { BLOCK = 256, OPEN_BLOCKS = 4 };

struct slot {
    uint64_t key; /* parent << 8 | byte, plus 1; 0: empty */
    uint32_t node;
};

struct trie_making {
    struct slot *slots; /* half full at most */
    size_t mask;
    uint32_t *values; /* by node: id + 1, or 0 */
    uint32_t nodes_count;
};

static size_t place(const struct trie_making *making, uint64_t key)
{
    uint64_t hash = key * 0x9e3779b97f4a7c15U;
    return (size_t)(hash ^ hash >> 32) & making->mask;
}

void trie_init(struct trie *trie, size_t bytes_total)
{
    size_t size = 16;
    while (size < 2 * bytes_total)
        size *= 2;
    struct trie_making *making = mem_new(struct trie_making);
    *making = (struct trie_making){.slots = mem_new_array(struct slot, size),
                                   .mask = size - 1,
                                   .values = mem_new_array(uint32_t, bytes_total + 1),
                                   .nodes_count = 1};
    *trie = (struct trie){.making = making};
}

static void making_free(struct trie_making *making)
{
    if (making == NULL)
        return;
    mem_free(making->slots);
    mem_free(making->values);
    mem_free(making);
}

void trie_free(struct trie *trie)
{
    making_free(trie->making);
    mem_free(trie->units);
}

void trie_put(struct trie *trie, struct bytes text, uint32_t id)
{
    struct trie_making *making = trie->making;
    uint32_t node = TRIE_ROOT;
    for (size_t i = 0; i < text.length; i++) {
        uint64_t key = ((uint64_t)node << 8 | text.data[i]) + 1;
        size_t at = place(making, key);
        while (making->slots[at].key != 0 && making->slots[at].key != key)
            at = (at + 1) & making->mask;
        if (making->slots[at].key == 0) {
            CHECK(2 * (size_t)making->nodes_count <= making->mask + 1);
            making->slots[at] = (struct slot){.key = key, .node = making->nodes_count++};
        }
        node = making->slots[at].node;
    }
    making->values[node] = id + 1;
}

/* ---- laying out ---- */

/* The children of every node of the trie that is being made: edges[first[node] … first[node + 1]). */
struct edges {
    uint32_t *first;
    struct edge {
        uint32_t node;
        uint8_t byte;
    } * list;
};

static struct edges edges_of(const struct trie_making *making)
{
    struct edges edges = {.first = mem_new_array(uint32_t, (size_t)making->nodes_count + 2),
                          .list = mem_new_array(struct edge, making->nodes_count)};
    for (size_t i = 0; i <= making->mask; i++)
        if (making->slots[i].key != 0)
            edges.first[((making->slots[i].key - 1) >> 8) + 2]++;
    for (uint32_t i = 2; i <= making->nodes_count + 1; i++)
        edges.first[i] += edges.first[i - 1];
    for (size_t i = 0; i <= making->mask; i++) {
        if (making->slots[i].key == 0)
            continue;
        uint64_t parent = (making->slots[i].key - 1) >> 8;
        edges.list[edges.first[parent + 1]++] =
            (struct edge){.node = making->slots[i].node, .byte = (uint8_t)(making->slots[i].key - 1)};
    }
    return edges;
}

/* The free units of a block, as bits. */
struct room {
    uint64_t free[BLOCK / 64];
    uint32_t count;
};

static bool is_free(const struct room *room, uint32_t low)
{
    return room->free[low / 64] >> (low % 64) & 1;
}

/* The lower byte of a base at which all of the children find free units, or BLOCK. */
static uint32_t fit(const struct room *room, const struct edge *edges, uint32_t count, bool first_block)
{
    for (uint32_t word = 0; word < BLOCK / 64; word++) {
        for (uint64_t left = room->free[word]; left != 0; left &= left - 1) {
            uint32_t low = (word * 64 + (uint32_t)__builtin_ctzll(left)) ^ edges[0].byte, i = 1;
            while (i < count && is_free(room, low ^ edges[i].byte))
                i++;
            if (i == count && !(first_block && low == 0)) /* base 0: no children */
                return low;
        }
    }
    return BLOCK;
}

/* Finds a base for the children and takes their units. `rooms`: of the last few blocks, by number modulo OPEN_BLOCKS.
 */
static uint32_t find_base(struct trie *trie, struct room *rooms, const struct edge *edges, uint32_t count)
{
    uint32_t blocks = trie->units_count / BLOCK, block = blocks > OPEN_BLOCKS ? blocks - OPEN_BLOCKS : 0, low = BLOCK;
    for (; block < blocks; block++) {
        const struct room *room = &rooms[block % OPEN_BLOCKS];
        low = room->count < count ? BLOCK : fit(room, edges, count, block == 0);
        if (low < BLOCK)
            break;
    }
    if (low == BLOCK) {
        CHECK(blocks < UINT32_MAX / BLOCK - 1);
        /* lint: allow own-array: the finished trie has no use for a capacity */
        if ((blocks & (blocks - 1)) == 0) /* room doubles */
            trie->units = mem_realloc_array(trie->units, (size_t)blocks * 2 * BLOCK, sizeof *trie->units);
        memset(trie->units + trie->units_count, 0, BLOCK * sizeof *trie->units);
        trie->units_count += BLOCK;
        struct room *fresh = &rooms[block % OPEN_BLOCKS]; /* in the place of the one that is closed now */
        fresh->count = BLOCK;
        memset(fresh->free, 0xff, sizeof fresh->free);
        low = fit(fresh, edges, count, false);
    }
    struct room *room = &rooms[block % OPEN_BLOCKS];
    for (uint32_t i = 0; i < count; i++)
        room->free[(low ^ edges[i].byte) / 64] &= ~(UINT64_C(1) << ((low ^ edges[i].byte) % 64));
    room->count -= count;
    return block * BLOCK + low;
}

void trie_seal(struct trie *trie)
{
    struct trie_making *making = trie->making;
    struct edges edges = edges_of(making);
    uint32_t nodes = making->nodes_count;
    uint32_t *queue = mem_new_array(uint32_t, nodes), *unit_of = mem_new_array(uint32_t, nodes);
    struct room rooms[OPEN_BLOCKS] = {0};
    trie->units = mem_new_array(struct trie_unit, BLOCK);
    trie->units_count = BLOCK;
    rooms[0].count = BLOCK - 1;
    memset(rooms[0].free, 0xff, sizeof rooms[0].free);
    rooms[0].free[0] &= ~UINT64_C(1); /* the root's */
    uint32_t waiting = 1;             /* breadth first: what texts begin with stands together */
    for (uint32_t at = 0; at < waiting; at++) {
        uint32_t node = queue[at], unit = unit_of[node];
        const struct edge *list = edges.list + edges.first[node];
        uint32_t count = edges.first[node + 1] - edges.first[node];
        trie->units[unit].value = making->values[node];
        uint32_t base = count == 0 ? 0 : find_base(trie, rooms, list, count);
        trie->units[unit].base = base;
        for (uint32_t i = 0; i < count; i++) {
            uint32_t child = base ^ list[i].byte;
            trie->units[child].parent = unit + 1;
            unit_of[list[i].node] = child;
            queue[waiting++] = list[i].node;
        }
    }
    trie->units = mem_realloc_array(trie->units, trie->units_count, sizeof *trie->units);
    mem_free(queue);
    mem_free(unit_of);
    mem_free(edges.first);
    mem_free(edges.list);
    making_free(making);
    trie->making = NULL;
}

uint32_t trie_walk(const struct trie *trie, uint32_t node, struct bytes text)
{
    for (size_t i = 0; i < text.length && node != TRIE_NONE; i++)
        node = trie_step(trie, node, text.data[i]);
    return node;
}
