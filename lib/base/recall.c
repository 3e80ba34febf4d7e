/* recall: see recall.h. An entry is one allocation: the struct, then its owner, keys and parts. */
#include "base/recall.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"

enum { ALIGNMENT = 16, SLOT_BYTES = 128 /* what a key takes in the map */, SMALL_BYTES = 16 << 10, SMALL_SHARE = 256 };

struct entry {
    struct list node;
    size_t bytes, keys_count;
    const uint64_t *keys;
    struct bytes owner, parts[RECALL_PARTS_MAX];
    _Alignas(ALIGNMENT) uint8_t data[];
};

struct recall {
    struct map by_key;
    struct share {
        struct list entries; /* the oldest first */
        size_t bytes, bytes_max;
    } large, small;
};

struct recall *recall_new(size_t bytes_max)
{
    struct recall *recall = mem_new(struct recall);
    map_init(&recall->by_key, UINT32_MAX); /* the budget bounds it */
    list_init(&recall->large.entries);
    list_init(&recall->small.entries);
    recall->small.bytes_max = MAX_OF(bytes_max / SMALL_SHARE, MIN_OF(bytes_max / 2, (size_t)8 * SMALL_BYTES));
    recall->large.bytes_max = bytes_max - recall->small.bytes_max;
    return recall;
}

static struct share *share_of(struct recall *recall, size_t bytes)
{
    return bytes <= SMALL_BYTES ? &recall->small : &recall->large;
}

static void drop(struct recall *recall, struct entry *entry)
{
    for (size_t i = 0; i < entry->keys_count; i++) {
        if (map_get_u64(&recall->by_key, entry->keys[i]) == entry) {
            (void)map_remove_u64(&recall->by_key, entry->keys[i]);
        }
    }
    share_of(recall, entry->bytes)->bytes -= entry->bytes;
    list_remove(&entry->node);
    mem_free(entry);
}

static void shrink(struct recall *recall, struct share *share, size_t bytes)
{
    LIST_FOR_EACH (node, &share->entries) {
        if (share->bytes <= bytes) {
            return;
        }
        drop(recall, LIST_ENTRY(node, struct entry, node));
    }
}

void recall_free(struct recall *recall)
{
    if (recall != NULL) {
        shrink(recall, &recall->large, 0);
        shrink(recall, &recall->small, 0);
        map_free(&recall->by_key);
        mem_free(recall);
    }
}

/* The hashes of the string's indexed prefixes, the shortest first. The caller frees them. */
static uint64_t *keys_of(struct bytes owner, struct bytes string, size_t *count)
{
    uint64_t *keys = mem_new_array(uint64_t, string.length / RECALL_STRIDE_BYTES + 2);
    uint64_t key = hash_xx64(owner.data, owner.length, 0);
    *count = 0;
    for (size_t at = 0, end = RECALL_LENGTH_MIN; end <= string.length;
         end += MIN_OF(end, (size_t)RECALL_STRIDE_BYTES)) {
        key = keys[(*count)++] = hash_xx64(string.data + at, end - at, key);
        at = end;
    }
    return keys;
}

static struct bytes copy_to(uint8_t **to, struct bytes part)
{
    const struct bytes copy = bytes_of(part.length > 0 ? memcpy(*to, part.data, part.length) : *to, part.length);
    *to += (part.length + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    return copy;
}

static void enter(struct recall *recall, struct share *share, struct entry *entry)
{
    for (size_t i = 0; i < entry->keys_count; i++) {
        struct entry *other = map_get_u64(&recall->by_key, entry->keys[i]);
        CHECK(map_put_u64(&recall->by_key, entry->keys[i], entry) == STATUS_OK);
        if (other != NULL && other != entry && other->keys_count == i + 1) {
            drop(recall, other);
        }
    }
    shrink(recall, share, share->bytes_max - entry->bytes);
    list_push_back(&share->entries, &entry->node);
    share->bytes += entry->bytes;
}

void recall_put(struct recall *recall, struct bytes owner, const struct bytes *parts, size_t count)
{
    CHECK(count > 0 && count <= RECALL_PARTS_MAX);
    size_t keys_count;
    uint64_t *keys = keys_of(owner, parts[0], &keys_count);
    size_t size = sizeof(struct entry) + owner.length + keys_count * sizeof(*keys) + (count + 2) * ALIGNMENT;
    for (size_t i = 0; i < count; i++) {
        size += parts[i].length;
    }
    const size_t bytes = size + keys_count * SLOT_BYTES;
    if (keys_count > 0 && bytes <= share_of(recall, bytes)->bytes_max) {
        struct entry *entry = mem_realloc_array(NULL, size, 1); /* not zeroed */
        uint8_t *to = entry->data;
        *entry = (struct entry){.bytes = bytes, .keys_count = keys_count};
        entry->owner = copy_to(&to, owner);
        entry->keys = (const void *)copy_to(&to, bytes_of(keys, keys_count * sizeof(*keys))).data;
        for (size_t i = 0; i < count; i++) {
            entry->parts[i] = copy_to(&to, parts[i]);
        }
        enter(recall, share_of(recall, bytes), entry);
    }
    mem_free(keys);
}

const struct bytes *recall_find(struct recall *recall, struct bytes owner, struct bytes string, size_t *common)
{
    struct entry *entry = NULL;
    size_t count, at = 0;
    uint64_t *keys = keys_of(owner, string, &count);
    while (count > 0 && entry == NULL) {
        entry = map_get_u64(&recall->by_key, keys[--count]);
    }
    mem_free(keys);
    if (entry == NULL || !bytes_equal(entry->owner, owner)) {
        return NULL;
    }
    const size_t length = MIN_OF(entry->parts[0].length, string.length);
    for (size_t step = 1 << 16; step > 0; step /= 16) {
        while (length - at >= step && memcmp(entry->parts[0].data + at, string.data + at, step) == 0) {
            at += step;
        }
    }
    list_remove(&entry->node);
    list_push_back(&share_of(recall, entry->bytes)->entries, &entry->node);
    *common = at;
    return entry->parts;
}

static uint64_t check_of(struct bytes owner, const void *data, size_t length)
{
    return hash_xx64(data, length, hash_xx64(owner.data, owner.length, 1));
}

void recall_name(struct bytes owner, struct bytes string, uint8_t name[RECALL_NAME_BYTES])
{
    size_t count;
    uint64_t *keys = keys_of(owner, string, &count);
    CHECK(count > 0 && string.length % RECALL_STRIDE_BYTES == 0);
    store_u64le(name, keys[count - 1]);
    store_u64le(name + 8, check_of(owner, string.data, string.length));
    mem_free(keys);
}

const void *recall_named(const struct recall *recall, struct bytes owner, struct bytes name, size_t length)
{
    const struct entry *entry =
        name.length == RECALL_NAME_BYTES ? map_get_u64(&recall->by_key, load_u64le(name.data)) : NULL;
    if (entry == NULL || !bytes_equal(entry->owner, owner) || entry->parts[0].length < length) {
        return NULL;
    }
    return check_of(owner, entry->parts[0].data, length) == load_u64le(name.data + 8) ? entry->parts[0].data : NULL;
}
