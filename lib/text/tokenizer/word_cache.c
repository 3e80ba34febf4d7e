/* word_cache: see word_cache.h. */
#include "text/tokenizer/word_cache.h"

#include <string.h>

#include "base/mem.h"

void word_cache_free(struct word_cache *cache)
{
    mem_free(cache->memory);
    *cache = (struct word_cache){0};
}

void word_cache_open(struct word_cache *cache)
{
    enum { LINE = sizeof(struct word_cache_entry) };
    if (cache->entries != NULL)
        return;
    cache->memory = mem_alloc((WORD_CACHE_ENTRIES + 1) * (size_t)LINE);
    cache->entries = (void *)(((uintptr_t)cache->memory + LINE - 1) / LINE * LINE);
}

struct word_cache_entry *word_cache_find(struct word_cache *cache, struct bytes word, bool control, bool *known)
{
    *known = false;
    if (word.length > WORD_CACHE_LENGTH_MAX)
        return NULL;
    word_cache_open(cache);
    struct word_cache_entry *entry = word_cache_place(cache, word_hash(word));
    *known = word_cache_has(entry, word, control);
    return entry;
}

bool word_cache_put(struct word_cache_entry *entry, struct bytes word, bool control, const uint32_t *ids, size_t count)
{
    if (count > WORD_CACHE_IDS_MAX)
        return false;
    entry->length = (uint8_t)(word.length | (control ? WORD_CACHE_CONTROL : 0));
    entry->count = (uint8_t)count;
    memcpy(entry->word, word.data, word.length);
    memcpy(entry->ids, ids, count * sizeof *ids);
    entry->unknown = false;
    return true;
}
