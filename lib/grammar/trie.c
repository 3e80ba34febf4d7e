/* grammar/trie: built from sorted entries: a node is a run of entries that agree up to its depth. */
#include "grammar/trie.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { NODES_MAX = INT32_MAX /* `first` has 31 bits */, TOKEN_MASK = (1 << 23) - 1, NOWHERE = UINT32_MAX };

/* An entry on its way through the sort: mostly its first bytes decide. */
struct key {
    uint64_t head;
    struct token_trie_entry entry;
};

static struct key key_of(const uint8_t *text, struct token_trie_entry entry)
{
    struct key key = {.entry = entry}; /* a shorter text has zeros behind it: equal heads say nothing yet */
    for (uint32_t i = 0; i < sizeof key.head; i++)
        key.head = key.head << 8 | (i < entry.length ? text[entry.at + i] : 0);
    return key;
}

static int by_text(const void *one, const void *other, void *text)
{
    const struct key *a = one, *b = other;
    if (a->head != b->head)
        return a->head < b->head ? -1 : 1;
    int order = bytes_compare(bytes_of((const uint8_t *)text + a->entry.at, a->entry.length),
                              bytes_of((const uint8_t *)text + b->entry.at, b->entry.length));
    return order != 0 ? order : a->entry.id < b->entry.id ? -1 : a->entry.id > b->entry.id;
}

void token_trie_sort(const uint8_t *text, struct token_trie_entry *entries, size_t count, size_t sorted)
{
    struct key *keys = mem_new_array(struct key, count);
    for (size_t i = 0; i < count; i++)
        keys[i] = key_of(text, entries[i]);
    void *context = (void *)(uintptr_t)text; /* qsort_r's is not const */
    qsort_r(keys + sorted, count - sorted, sizeof *keys, by_text, context);
    for (size_t i = 0, one = 0, other = sorted; i < count; i++) {
        bool first = other == count || (one < sorted && by_text(&keys[one], &keys[other], context) < 0);
        entries[i] = keys[first ? one++ : other++].entry;
    }
    mem_free(keys);
}

/* ---- building ---- */

/* A node that waits for its tokens and children: its entries, and how far they agree. */
struct run {
    size_t begin, end;
    uint32_t node;
    uint32_t like; /* the node of the first trie that the same bytes lead to, or NOWHERE */
    uint32_t depth;
};

struct runs {
    struct run *all;
    size_t count, capacity;
};

static void runs_push(struct runs *runs, struct run run)
{
    ARRAY_RESERVE(runs->all, runs->capacity, runs->count + 1);
    runs->all[runs->count++] = run;
}

static void resize(struct token_tries *tries, size_t capacity)
{
    tries->capacity = capacity;
    tries->nodes = mem_realloc_array(tries->nodes, capacity, sizeof *tries->nodes);
    tries->bytes = mem_realloc_array(tries->bytes, capacity, sizeof *tries->bytes);
}

static uint32_t new_node(struct token_tries *tries, uint8_t byte, size_t under)
{
    CHECK(tries->count < NODES_MAX);
    if (tries->count == tries->capacity) {
        ARRAY_RESERVE(tries->under, tries->capacity, tries->count + 1);
        resize(tries, tries->capacity);
    }
    tries->nodes[tries->count] = (struct token_trie_node){0};
    tries->bytes[tries->count] = byte;
    tries->under[tries->count] = (uint32_t)under;
    return (uint32_t)tries->count++;
}

static size_t new_list(struct token_tries *tries, const struct token_trie_entry *entries, size_t count)
{
    size_t list = tries->lists_count;
    ARRAY_RESERVE(tries->lists, tries->lists_capacity, list + 1 + count);
    CHECK(list <= TOKEN_MASK); /* TRIE_TOKENS_MAX in each of five tries */
    tries->lists[list] = (uint32_t)count;
    for (size_t i = 0; i < count; i++)
        tries->lists[list + 1 + i] = entries[i].id;
    tries->lists_count += 1 + count;
    return list;
}

static size_t tokens_at(const struct token_tries *tries, uint32_t node)
{
    const struct token_trie_node *at = &tries->nodes[node];
    return at->many ? tries->lists[at->token] : at->one;
}

/* The entries that end at the run's node. */
static void add_tokens(struct token_tries *tries, const struct token_trie_entry *entries, size_t count,
                       const struct run *run)
{
    struct token_trie_node *node = &tries->nodes[run->node];
    if (count == 0)
        return;
    node->one = count == 1;
    node->many = count > 1;
    if (count == 1)
        node->token = entries->id & TOKEN_MASK;
    else if (run->like != NOWHERE && tokens_at(tries, run->like) == count)
        node->token = tries->nodes[run->like].token;
    else
        node->token = new_list(tries, entries, count) & TOKEN_MASK;
}

/* The child that `byte` leads to. *at is where to look from, and moves on: bytes are asked for in order. */
static uint32_t like_child(const struct token_tries *tries, uint32_t *at, uint32_t end, uint8_t byte)
{
    while (*at < end && tries->bytes[*at] < byte)
        ++*at;
    return *at < end && tries->bytes[*at] == byte ? *at : NOWHERE;
}

/* Gives the node its tokens and children. Those that need nodes of their own are pushed for their turn, last first. */
static void add_children(struct token_tries *tries, const struct token_trie_entry *entries, struct run run,
                         struct runs *runs)
{
    size_t at = run.begin, lowest = runs->count, first = tries->count;
    const uint8_t *text = tries->text + run.depth;
    while (at < run.end && entries[at].length == run.depth)
        at++;
    add_tokens(tries, entries + run.begin, at - run.begin, &run);
    uint32_t like = run.like == NOWHERE ? 0 : tries->nodes[run.like].first;
    const uint32_t like_end = run.like == NOWHERE ? 0 : token_trie_end(&tries->nodes[run.like]);
    while (at < run.end) {
        uint8_t byte = text[entries[at].at];
        size_t next = at + 1;
        while (next < run.end && text[entries[next].at] == byte)
            next++;
        const uint32_t same = like_child(tries, &like, like_end, byte), child = new_node(tries, byte, next - at);
        if (same != NOWHERE && tries->under[same] == next - at)
            tries->nodes[child] = tries->nodes[same];
        else
            runs_push(runs, (struct run){at, next, child, same, run.depth + 1});
        at = next;
    }
    if (tries->count > first) {
        tries->nodes[run.node].first = (uint32_t)first & INT32_MAX;
        tries->nodes[run.node].more = (tries->count - first - 1) & UINT8_MAX;
    }
    for (size_t low = lowest, high = runs->count; low + 1 < high; low++, high--) {
        struct run swapped = runs->all[low];
        runs->all[low] = runs->all[high - 1];
        runs->all[high - 1] = swapped;
    }
}

uint32_t token_tries_add(struct token_tries *tries, const struct token_trie_entry *entries, size_t count, bool shares)
{
    const uint32_t root = new_node(tries, 0, count);
    struct runs runs = {0};
    runs_push(&runs, (struct run){0, count, root, shares ? 0 : NOWHERE, 0});
    while (runs.count > 0)
        add_children(tries, entries, runs.all[--runs.count], &runs);
    mem_free(runs.all);
    return root;
}

void token_tries_finish(struct token_tries *tries)
{
    mem_free(tries->under);
    tries->under = NULL;
    resize(tries, tries->count);
}

void token_tries_free(struct token_tries *tries)
{
    mem_free(tries->nodes);
    mem_free(tries->bytes);
    mem_free(tries->lists);
    mem_free(tries->under);
}
