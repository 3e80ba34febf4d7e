/* working_set: see working_set.h. */
#include "sched/engine/working_set.h"

#include <math.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "sched/prefix.h"

#define RETURNED_SHARE 0.25 /* of the cache, at least: first turns alone may be a burst of requests that never return */
#define PAUSES         5.0  /* times their geometric mean, which is about half of the mean */
#define USABLE_SHARE   0.8  /* of the cache; the rest keeps conversations that pause for longer */

enum { PREFIXES = 1 << 15, MEAN_OF_TURNS = 128, MEAN_OF_CONVERSATIONS = 16, REWRITTEN_BLOCKS = 1 };

struct conversation {
    struct list node;
    uint64_t name;
    uint32_t tenant;
    uint32_t tokens, shared_tokens;
    uint32_t running; /* turns */
    uint64_t ended_us;
    bool has_returned;
};

void working_set_init(struct working_set *set)
{
    *set = (struct working_set){.prefixes = mem_new_array(uint32_t, PREFIXES)};
    list_init(&set->all);
    map_init(&set->conversations, WORKING_SET_MAX);
}

void working_set_free(struct working_set *set)
{
    void *value;
    for (size_t at = 0; map_next(&set->conversations, &at, NULL, &value);) {
        mem_free(value);
    }
    map_free(&set->conversations);
    mem_free(set->prefixes);
}

static void add_to_mean(struct working_mean *mean, double value, double count_max)
{
    mean->count = fmin(mean->count + 1, count_max);
    mean->value += (value - mean->value) / mean->count;
}

static struct conversation *new_conversation(struct working_set *set, const uint64_t *hashes, size_t blocks)
{
    struct conversation *conversation = mem_new(struct conversation);
    list_push_back(&set->all, &conversation->node);
    for (size_t i = 0; i < blocks; i++) {
        uint32_t *slot = &set->prefixes[hashes[i] % PREFIXES];
        if (*slot == (uint32_t)(hashes[i] >> 32)) {
            conversation->shared_tokens = (uint32_t)(i + 1) * PREFIX_BLOCK_TOKENS;
        }
        *slot = (uint32_t)(hashes[i] >> 32);
    }
    return conversation;
}

/* Takes out the conversation whose last turn is over, and is the longest prefix of these blocks. NULL: there is none. */
static struct conversation *take_continued(struct working_set *set, const uint64_t *hashes, size_t blocks,
                                           uint64_t now_us)
{
    for (size_t i = blocks; i-- > 0;) {
        struct conversation *conversation = map_get_u64(&set->conversations, hashes[i]);
        if (conversation == NULL || conversation->running > 0) {
            continue;
        }
        if (!conversation->has_returned) {
            add_to_mean(&set->returns, 1, MEAN_OF_CONVERSATIONS);
        }
        conversation->has_returned = true;
        add_to_mean(&set->log_pause_us, log1p((double)(now_us - conversation->ended_us)), MEAN_OF_TURNS);
        add_to_mean(&set->tokens, conversation->tokens - conversation->shared_tokens, MEAN_OF_TURNS);
        add_to_mean(&set->turn_tokens, (double)(blocks - 1 - i) * PREFIX_BLOCK_TOKENS, MEAN_OF_TURNS);
        return map_remove_u64(&set->conversations, hashes[i]);
    }
    return NULL;
}

uint64_t working_set_begin(struct working_set *set, uint32_t tenant, const uint32_t *ids, size_t ids_count,
                           uint64_t now_us)
{
    if (ids_count / PREFIX_BLOCK_TOKENS <= REWRITTEN_BLOCKS) {
        return 0;
    }
    const size_t blocks = ids_count / PREFIX_BLOCK_TOKENS - REWRITTEN_BLOCKS;
    uint64_t *hashes = mem_alloc_array(blocks, sizeof(*hashes)), name = tenant;
    for (size_t i = 0; i < blocks; i++) {
        hashes[i] = name = hash_xx64(ids + i * PREFIX_BLOCK_TOKENS, PREFIX_BLOCK_TOKENS * sizeof(*ids), name);
    }
    struct conversation *conversation = map_remove_u64(&set->conversations, name); /* a repeat is not a return */
    if (conversation == NULL) {
        conversation = take_continued(set, hashes, blocks, now_us);
    }
    if (conversation == NULL && set->conversations.count < WORKING_SET_MAX) {
        conversation = new_conversation(set, hashes, blocks);
    }
    mem_free(hashes);
    if (conversation == NULL) {
        return 0;
    }
    conversation->name = name;
    conversation->tenant = tenant;
    conversation->tokens = (uint32_t)ids_count;
    conversation->running++;
    CHECK(map_put_u64(&set->conversations, name, conversation) == STATUS_OK);
    return name;
}

void working_set_end(struct working_set *set, uint64_t name, uint32_t answer_tokens, uint64_t now_us)
{
    struct conversation *conversation = name != 0 ? map_get_u64(&set->conversations, name) : NULL;
    if (conversation != NULL) {
        conversation->running--;
        conversation->tokens += answer_tokens;
        conversation->ended_us = now_us;
    }
}

static void add_tenant(struct working_set_report *report, uint32_t tenant)
{
    size_t at = 0;
    while (at < report->tenants_count && report->tenants[at] != tenant) {
        at++;
    }
    if (at == report->tenants_count && at < WORKING_SET_TENANTS_MAX) {
        report->tenants[report->tenants_count++] = tenant;
    }
}

static void forget(struct working_set *set, struct conversation *conversation)
{
    if (!conversation->has_returned) {
        add_to_mean(&set->returns, 0, MEAN_OF_CONVERSATIONS);
    }
    list_remove(&conversation->node);
    mem_free(map_remove_u64(&set->conversations, conversation->name));
}

void working_set_report(struct working_set *set, uint64_t pool_tokens, uint64_t now_us, struct working_set_report *out)
{
    const double active_us = fmin(PAUSES * exp(set->log_pause_us.value), WORKING_SET_PAUSE_US);
    double present = 0, grown = 0, returned = 0; /* tokens */
    out->room_told = out->turn_tokens = out->tenants_count = 0;
    LIST_FOR_EACH (node, &set->all) {
        struct conversation *conversation = LIST_ENTRY(node, struct conversation, node);
        const uint64_t pause_us = conversation->running > 0 ? 0 : now_us - conversation->ended_us;
        const double tokens = conversation->tokens - conversation->shared_tokens;
        const double weight = conversation->has_returned ? 1 : set->returns.value;
        if (conversation->has_returned) {
            returned += tokens;
            add_tenant(out, conversation->tenant);
        }
        if (pause_us > WORKING_SET_MEMORY_US) {
            forget(set, conversation);
        } else if ((double)pause_us <= active_us) {
            present += weight * tokens;
            grown += weight * fmax(tokens, set->tokens.value);
        }
    }
    const double usable = USABLE_SHARE * (double)pool_tokens;
    if (grown < usable / 2 || returned < RETURNED_SHARE * usable) {
        out->tenants_count = 0;
        return;
    }
    out->room_told = 1 + (uint64_t)ceil(fmax(usable - grown, 0) / fmax(set->tokens.value, 1));
    out->turn_tokens = present > usable ? (uint64_t)set->turn_tokens.value : 0;
}
