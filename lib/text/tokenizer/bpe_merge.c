/* bpe_merge: the merge loops: four ways to the same result, by the length of the piece.
 *
 * All merge the pair of lowest rank first, of equals the leftmost. Short pieces look at all ranks for each merge,
 * longer ones keep a heap of pairs, very long ones go rank by rank, and without any lists while they are little but one
 * symbol; tests/unit/text/test_bpe.c holds them to the plain rule. */
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "text/tokenizer/bpe_table.h"

enum { HEAP_MAX = 1024 /* symbols of a piece that a heap is good for */ };

struct bpe_symbol {
    uint32_t id;
    uint32_t rank;           /* of the pair with the next symbol, or NO_RANK */
    uint32_t previous, next; /* indices, UINT32_MAX: none */
};

/* For short pieces: the arrays stay dense, the lowest rank is found by scanning. Returns the new count. */
size_t bpe_merge_ranked(const struct bpe *bpe, uint32_t *ids, uint32_t *ranks, size_t count, bool control)
{
    while (count > 1) {
        size_t best = 0;
        uint32_t lowest = ranks[0];
        for (size_t i = 1; i + 1 < count; i++) {
            bool lower = ranks[i] < lowest;
            lowest = lower ? ranks[i] : lowest;
            best = lower ? i : best;
        }
        if (lowest == NO_RANK)
            break;
        ids[best] = merged_id(bpe, ids[best], ids[best + 1], lowest);
        count--;
        memmove(ids + best + 1, ids + best + 2, (count - best - 1) * sizeof *ids);
        memmove(ranks + best, ranks + best + 1, (count - best) * sizeof *ranks);
        if (best > 0)
            ranks[best - 1] = pair_rank(bpe, ids[best - 1], ids[best], control);
        if (best + 1 < count)
            ranks[best] = pair_rank(bpe, ids[best], ids[best + 1], control);
    }
    return count;
}

/* A binary heap of rank << 32 | index of the left symbol. */
struct heap {
    uint64_t *data;
    size_t count;
};

static void sift_down(struct heap *heap, size_t at)
{
    uint64_t value = heap->data[at];
    for (;;) {
        size_t child = 2 * at + 1;
        if (child >= heap->count)
            break;
        if (child + 1 < heap->count && heap->data[child + 1] < heap->data[child])
            child++;
        if (value <= heap->data[child])
            break;
        heap->data[at] = heap->data[child];
        at = child;
    }
    heap->data[at] = value;
}

static uint64_t heap_pop(struct heap *heap)
{
    uint64_t top = heap->data[0];
    heap->data[0] = heap->data[--heap->count];
    if (heap->count > 0)
        sift_down(heap, 0);
    return top;
}

static void heap_push(struct heap *heap, uint64_t value)
{
    size_t at = heap->count++;
    while (at > 0 && heap->data[(at - 1) / 2] > value) {
        heap->data[at] = heap->data[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    heap->data[at] = value;
}

/* Sets the rank of the pair that starts at `index` and enters it. */
static void rank_pair(const struct bpe *bpe, struct bpe_symbol *symbols, uint32_t index, bool control,
                      struct heap *heap)
{
    uint32_t next = symbols[index].next;
    symbols[index].rank = next == NO_ID ? NO_RANK : pair_rank(bpe, symbols[index].id, symbols[next].id, control);
    if (symbols[index].rank != NO_RANK)
        heap_push(heap, (uint64_t)symbols[index].rank << 32 | index);
}

/* Room for the symbols and the heap: a pair per symbol at first, and every merge (fewer than symbols) enters at most
 * two. */
static void reserve_heap(struct bpe_scratch *scratch, size_t symbols)
{
    size_t needed = symbols * 3 + 3;
    if (needed <= scratch->heap_capacity)
        return;
    ARRAY_RESERVE(scratch->heap, scratch->heap_capacity, needed);
    scratch->symbols = mem_realloc_array(scratch->symbols, scratch->heap_capacity / 3, sizeof *scratch->symbols);
}

/* Makes a list of symbols of scratch->ids, with the ranks of their pairs. */
static void link_symbols(const struct bpe *bpe, struct bpe_scratch *scratch, size_t count, bool control)
{
    struct bpe_symbol *symbols = scratch->symbols;
    const uint32_t *ids = scratch->ids;
    for (uint32_t i = 0; i < count; i++) {
        symbols[i].id = ids[i];
        symbols[i].previous = i == 0 ? NO_ID : i - 1;
        symbols[i].next = i + 1 == count ? NO_ID : i + 1;
        symbols[i].rank = i + 1 == count ? NO_RANK : pair_rank(bpe, ids[i], ids[i + 1], control);
    }
}

/* And ids of symbols again. */
static size_t unlink_symbols(struct bpe_scratch *scratch)
{
    size_t kept = 0;
    for (uint32_t at = 0; at != NO_ID; at = scratch->symbols[at].next)
        scratch->ids[kept++] = scratch->symbols[at].id;
    return kept;
}

/* For long pieces: a linked list and a heap. An entry is stale, and skipped, when its symbol is gone or the pair there
 * has another rank by now. Returns the new count; the ids are dense again. */
static size_t merge_with_heap(const struct bpe *bpe, struct bpe_scratch *scratch, size_t count, bool control)
{
    reserve_heap(scratch, count);
    struct bpe_symbol *symbols = scratch->symbols;
    struct heap heap = {.data = scratch->heap};
    link_symbols(bpe, scratch, count, control);
    for (uint32_t i = 0; i < count; i++) {
        if (symbols[i].rank != NO_RANK)
            heap.data[heap.count++] = (uint64_t)symbols[i].rank << 32 | i;
    }
    for (size_t i = heap.count / 2; i-- > 0;)
        sift_down(&heap, i);
    while (heap.count > 0) {
        uint64_t top = heap_pop(&heap);
        uint32_t left = (uint32_t)top;
        if (symbols[left].id == NO_ID || symbols[left].rank != (uint32_t)(top >> 32))
            continue;
        uint32_t right = symbols[left].next;
        symbols[left].id = merged_id(bpe, symbols[left].id, symbols[right].id, symbols[left].rank);
        symbols[left].next = symbols[right].next;
        symbols[right].id = NO_ID;
        if (symbols[left].next != NO_ID)
            symbols[symbols[left].next].previous = left;
        rank_pair(bpe, symbols, left, control, &heap);
        if (symbols[left].previous != NO_ID)
            rank_pair(bpe, symbols, symbols[left].previous, control, &heap);
    }
    return unlink_symbols(scratch);
}

/* ---- by rank: very long pieces ------------------------------------------------------------------------------ */

/* In nearly all vocabularies what a merge gives merges at higher ranks only, so all pairs of a rank are known once it
 * is the lowest. There is a list of places per rank, and a bitmap of the ranks that have one, which is walked once; a
 * rank's places merge from left to right. That is linear in the piece. A pair that turns up at the current rank or
 * below goes into a heap instead, whose top is compared with the next place: the order is exact for any vocabulary. An
 * entry of a list is its symbol's index << 32 | the entry before it in its list, plus 1. */
static void enter_pair(struct bpe_scratch *scratch, uint32_t index)
{
    uint32_t rank = scratch->symbols[index].rank;
    uint64_t *word = &scratch->ranked[rank / 64], bit = (uint64_t)1 << rank % 64;
    uint32_t before = (*word & bit) != 0 ? scratch->last[rank] : 0;
    uint32_t entry = scratch->unused; /* an entry of a list that is done, or a new one */
    if (entry != 0)
        scratch->unused = (uint32_t)scratch->heap[entry - 1];
    else
        entry = (uint32_t)++scratch->entries;
    scratch->heap[entry - 1] = (uint64_t)index << 32 | before;
    scratch->last[rank] = entry;
    *word |= bit;
}

/* The places of a rank in the text's order, in scratch->places. */
static size_t collect_places(struct bpe_scratch *scratch, uint32_t rank)
{
    size_t count = 0;
    bool sorted = true;
    for (uint32_t at = scratch->last[rank]; at != 0; at = (uint32_t)scratch->heap[at - 1])
        count++;
    ARRAY_RESERVE(scratch->places, scratch->places_capacity, count);
    size_t left = count;
    for (uint32_t at = scratch->last[rank]; at != 0; at = (uint32_t)scratch->heap[at - 1]) {
        scratch->places[--left] = (uint32_t)(scratch->heap[at - 1] >> 32);
        sorted = sorted && (left + 1 == count || scratch->places[left] <= scratch->places[left + 1]);
        if (left == 0) { /* the whole list is free now */
            scratch->heap[at - 1] = scratch->unused;
            scratch->unused = scratch->last[rank];
            break;
        }
    }
    if (!sorted)
        qsort(scratch->places, count, sizeof *scratch->places, array_compare_u32);
    return count;
}

static void enter_late(struct bpe_scratch *scratch, uint64_t entry)
{
    ARRAY_RESERVE(scratch->late, scratch->late_capacity, scratch->late_count + 1);
    struct heap heap = {.data = scratch->late, .count = scratch->late_count};
    heap_push(&heap, entry);
    scratch->late_count = heap.count;
}

static void rank_again(const struct bpe *bpe, struct bpe_scratch *scratch, uint32_t index, bool control,
                       uint32_t current)
{
    struct bpe_symbol *symbols = scratch->symbols;
    uint32_t next = symbols[index].next;
    symbols[index].rank = next == NO_ID ? NO_RANK : pair_rank(bpe, symbols[index].id, symbols[next].id, control);
    if (symbols[index].rank <= current)
        enter_late(scratch, (uint64_t)symbols[index].rank << 32 | index);
    else if (symbols[index].rank != NO_RANK)
        enter_pair(scratch, index);
}

/* Merges all places of a rank, and what turns up below it meanwhile. Returns how many symbols are gone. */
static size_t merge_rank(const struct bpe *bpe, struct bpe_scratch *scratch, uint32_t rank, bool control)
{
    struct bpe_symbol *symbols = scratch->symbols;
    size_t count = collect_places(scratch, rank), gone = 0;
    scratch->ranked[rank / 64] &= ~((uint64_t)1 << rank % 64);
    for (size_t i = 0; i < count || scratch->late_count > 0;) {
        uint64_t place = i < count ? (uint64_t)rank << 32 | scratch->places[i] : UINT64_MAX;
        if (scratch->late_count > 0 && scratch->late[0] < place) {
            struct heap heap = {.data = scratch->late, .count = scratch->late_count};
            place = heap_pop(&heap);
            scratch->late_count = heap.count;
        } else {
            i++;
        }
        uint32_t left = (uint32_t)place;
        if (symbols[left].id == NO_ID || symbols[left].rank != place >> 32)
            continue;
        uint32_t right = symbols[left].next;
        symbols[left].id = merged_id(bpe, symbols[left].id, symbols[right].id, symbols[left].rank);
        symbols[left].next = symbols[right].next;
        symbols[right].id = NO_ID;
        if (symbols[left].next != NO_ID)
            symbols[symbols[left].next].previous = left;
        rank_again(bpe, scratch, left, control, rank);
        if (symbols[left].previous != NO_ID)
            rank_again(bpe, scratch, symbols[left].previous, control, rank);
        gone++;
    }
    return gone;
}

static void enter_pairs(struct bpe_scratch *scratch, size_t count)
{
    scratch->entries = 0;
    scratch->unused = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (scratch->symbols[i].rank != NO_RANK)
            enter_pair(scratch, i);
    }
}

/* Moves the symbols that are left together, and enters their pairs anew: every later rank would else walk through as
 * much memory as the first one. */
static void close_ranks(struct bpe_scratch *scratch, size_t words)
{
    struct bpe_symbol *symbols = scratch->symbols;
    uint32_t count = 0;
    for (uint32_t at = 0; at != NO_ID; count++) {
        uint32_t next = symbols[at].next;
        symbols[count] = (struct bpe_symbol){.id = symbols[at].id,
                                             .rank = symbols[at].rank,
                                             .previous = count - 1, /* of the first: NO_ID */
                                             .next = next == NO_ID ? NO_ID : count + 1};
        at = next;
    }
    memset(scratch->ranked, 0, words * sizeof *scratch->ranked);
    enter_pairs(scratch, count);
}

static size_t merge_by_rank(const struct bpe *bpe, struct bpe_scratch *scratch, size_t count, bool control)
{
    size_t words = bpe->ranks_count / 64 + 1, left = count, room = count;
    reserve_heap(scratch, count);
    if (scratch->ranked == NULL) { /* a scratch stays with its tokenizer; all bits are clear between pieces */
        scratch->ranked = mem_new_array(uint64_t, words);
        scratch->last = mem_new_array(uint32_t, bpe->ranks_count + 1);
    }
    link_symbols(bpe, scratch, count, control);
    enter_pairs(scratch, count);
    for (size_t word = 0; word < words; word++) {
        while (scratch->ranked[word] != 0) {
            uint32_t rank = (uint32_t)(word * 64) + (uint32_t)__builtin_ctzll(scratch->ranked[word]);
            left -= merge_rank(bpe, scratch, rank, control);
            if (left <= room / 2) {
                close_ranks(scratch, words);
                room = left;
            }
        }
    }
    return unlink_symbols(scratch);
}

/* ---- runs: very long pieces of little but one symbol --------------------------------------------------------- */

/* A million spaces have the same pair everywhere, and so has what they merge to. There the lowest rank's pairs can be
 * merged from left to right without any lists, in a sixth of the memory. Where a piece doesn't repeat itself, or has
 * too many ranks to walk through it for each, the rest is left to the ways above: the ids are at any moment what the
 * plain rule has made. */
enum { RUN_MIN = 8 /* equal pairs in a row, on average */, WALKS_MAX = 16 /* through what the piece is at first */ };

struct pair {
    uint32_t left, right, rank;
};

static const struct pair NO_PAIR = {NO_ID, NO_ID, NO_RANK};

/* The pair's rank, which in a run is that of the pair before it. */
static inline uint32_t rank_like(const struct bpe *bpe, struct pair *last, uint32_t left, uint32_t right, bool control)
{
    if (left != last->left || right != last->right)
        *last = (struct pair){left, right, pair_rank(bpe, left, right, control)};
    return last->rank;
}

/* False: the piece is not made of runs. */
static bool lowest_of_runs(const struct bpe *bpe, const uint32_t *ids, size_t count, bool control, uint32_t *lowest)
{
    size_t runs = 0;
    *lowest = NO_RANK;
    for (size_t i = 0; i + 1 < count; i++) {
        if (i > 0 && ids[i - 1] == ids[i] && ids[i] == ids[i + 1])
            continue;
        if (++runs > count / RUN_MIN)
            return false;
        *lowest = MIN_OF(*lowest, pair_rank(bpe, ids[i], ids[i + 1], control));
    }
    return true;
}

/* Merges the pairs of the lowest rank, until one comes up whose turn is earlier. Returns the new count. */
static size_t merge_lowest(const struct bpe *bpe, uint32_t *ids, size_t count, uint32_t lowest, bool control)
{
    struct pair here = NO_PAIR, before = NO_PAIR, behind = NO_PAIR;
    size_t kept = 0, at = 0;
    for (bool ordered = true; at + 1 < count && ordered; kept++) {
        if (rank_like(bpe, &here, ids[at], ids[at + 1], control) != lowest) {
            ids[kept] = ids[at++];
            continue;
        }
        ids[kept] = merged_id(bpe, ids[at], ids[at + 1], lowest);
        at += 2;
        ordered = (kept == 0 || rank_like(bpe, &before, ids[kept - 1], ids[kept], control) > lowest) &&
                  (at == count || rank_like(bpe, &behind, ids[kept], ids[at], control) > lowest);
    }
    memmove(ids + kept, ids + at, (count - at) * sizeof *ids);
    return kept + count - at;
}

/* Returns the new count; what is left may still merge. */
static size_t merge_runs(const struct bpe *bpe, uint32_t *ids, size_t count, bool control)
{
    size_t left = WALKS_MAX * count;
    uint32_t lowest;
    while (left >= count && lowest_of_runs(bpe, ids, count, control, &lowest) && lowest != NO_RANK) {
        left -= count;
        count = merge_lowest(bpe, ids, count, lowest, control);
    }
    return count;
}

size_t bpe_merge(const struct bpe *bpe, struct bpe_scratch *scratch, size_t count, bool control)
{
    uint32_t ranks[SCAN_MAX], *ids = scratch->ids;
    if (count > HEAP_MAX)
        count = merge_runs(bpe, ids, count, control);
    if (count > HEAP_MAX)
        return merge_by_rank(bpe, scratch, count, control);
    if (count > SCAN_MAX)
        return merge_with_heap(bpe, scratch, count, control);
    for (size_t i = 0; i + 1 < count; i++)
        ranks[i] = pair_rank(bpe, ids[i], ids[i + 1], control);
    return bpe_merge_ranked(bpe, ids, ranks, count, control);
}
