/* kept: see kept.h. */
#include "router/request/kept.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { MAP_BYTES = 160 /* what a slot and its key take in a map that is half full */ };

struct owner {
    struct list node;    /* in kept->by_size */
    struct list answers; /* the oldest first */
    uint8_t key[KEPT_KEY_BYTES];
    size_t bytes;
};

struct entry {
    struct list node; /* in owner->answers */
    struct owner *owner;
    uint8_t key[KEPT_KEY_BYTES];
    uint64_t until_us;
    size_t bytes;
    struct kept_answer answer; /* its arrays lie behind the entry */
};

static struct bytes key_of(const uint8_t key[KEPT_KEY_BYTES])
{
    return bytes_of(key, KEPT_KEY_BYTES);
}

void kept_init(struct kept *kept, size_t bytes_max)
{
    *kept = (struct kept){.bytes_max = bytes_max};
    map_init(&kept->answers, bytes_max / KEPT_ANSWER_BYTES_MIN + 1);
    map_init(&kept->owners, bytes_max / KEPT_ANSWER_BYTES_MIN + 1);
    for (size_t i = 0; i < KEPT_SIZES; i++) {
        list_init(&kept->by_size[i]);
    }
}

static void resize(struct kept *kept, struct owner *owner, size_t bytes)
{
    kept->bytes = kept->bytes - owner->bytes + bytes;
    owner->bytes = bytes;
    list_remove(&owner->node);
    list_push_back(&kept->by_size[KEPT_SIZES - 1 - __builtin_clzll(bytes | 1)], &owner->node);
}

static struct owner *owner_of(struct kept *kept, const uint8_t key[KEPT_KEY_BYTES])
{
    struct owner *owner = map_get(&kept->owners, key_of(key));
    if (owner == NULL) {
        owner = mem_new(struct owner);
        list_init(&owner->node);
        list_init(&owner->answers);
        memcpy(owner->key, key, KEPT_KEY_BYTES);
        CHECK(map_put(&kept->owners, key_of(key), owner) == STATUS_OK);
        resize(kept, owner, sizeof(*owner) + MAP_BYTES);
    }
    return owner;
}

/* An owner goes with its last answer. */
static void drop(struct kept *kept, struct entry *entry)
{
    struct owner *owner = entry->owner;
    list_remove(&entry->node);
    (void)map_remove(&kept->answers, key_of(entry->key));
    resize(kept, owner, owner->bytes - entry->bytes);
    mem_free(entry);
    if (list_empty(&owner->answers)) {
        resize(kept, owner, 0);
        list_remove(&owner->node);
        (void)map_remove(&kept->owners, key_of(owner->key));
        mem_free(owner);
    }
}

void kept_free(struct kept *kept)
{
    for (size_t i = KEPT_SIZES; i > 0; i--) { /* an owner that shrinks is visited again */
        while (!list_empty(&kept->by_size[i - 1])) {
            struct owner *owner = LIST_ENTRY(list_first(&kept->by_size[i - 1]), struct owner, node);
            drop(kept, LIST_ENTRY(list_first(&owner->answers), struct entry, node));
        }
    }
    map_free(&kept->answers);
    map_free(&kept->owners);
}

static void make_room(struct kept *kept, size_t bytes)
{
    size_t size = KEPT_SIZES - 1;
    while (kept->bytes + bytes > kept->bytes_max) {
        while (list_empty(&kept->by_size[size])) { /* nobody grows meanwhile */
            CHECK(size > 0);
            size--;
        }
        struct owner *largest = LIST_ENTRY(list_first(&kept->by_size[size]), struct owner, node);
        drop(kept, LIST_ENTRY(list_first(&largest->answers), struct entry, node));
    }
}

static struct entry *new_entry(const struct kept_answer *answer, size_t ids_bytes, size_t vector_bytes)
{
    struct entry *entry = mem_alloc(sizeof(*entry) + ids_bytes + vector_bytes);
    *entry = (struct entry){.answer = *answer};
    uint8_t *behind = (uint8_t *)(entry + 1);
    if (ids_bytes > 0) {
        entry->answer.ids = memcpy(behind, answer->ids, ids_bytes);
    }
    if (vector_bytes > 0) {
        entry->answer.vector = memcpy(behind + ids_bytes, answer->vector, vector_bytes);
    }
    return entry;
}

void kept_put(struct kept *kept, const uint8_t key[KEPT_KEY_BYTES], const uint8_t owner[KEPT_KEY_BYTES],
              const struct kept_answer *answer, uint64_t until_us)
{
    const size_t ids_bytes = answer->ids_count * sizeof(*answer->ids),
                 vector_bytes = answer->vector_length * sizeof(*answer->vector),
                 bytes =
                     MAX_OF(sizeof(struct entry) + ids_bytes + vector_bytes + MAP_BYTES, (size_t)KEPT_ANSWER_BYTES_MIN);
    struct entry *earlier = map_get(&kept->answers, key_of(key));
    if (earlier != NULL) {
        drop(kept, earlier);
    }
    if (bytes > kept->bytes_max / KEPT_SHARE) {
        return;
    }
    make_room(kept, bytes + sizeof(struct owner) + MAP_BYTES);
    struct entry *entry = new_entry(answer, ids_bytes, vector_bytes);
    entry->owner = owner_of(kept, owner);
    entry->until_us = until_us;
    entry->bytes = bytes;
    memcpy(entry->key, key, KEPT_KEY_BYTES);
    list_push_back(&entry->owner->answers, &entry->node);
    CHECK(map_put(&kept->answers, key_of(key), entry) == STATUS_OK);
    resize(kept, entry->owner, entry->owner->bytes + bytes);
}

const struct kept_answer *kept_find(const struct kept *kept, const uint8_t key[KEPT_KEY_BYTES], uint64_t now_us)
{
    const struct entry *entry = map_get(&kept->answers, key_of(key));
    return entry != NULL && now_us < entry->until_us ? &entry->answer : NULL;
}

static void drop_old(struct kept *kept, struct owner *owner, uint64_t now_us)
{
    for (bool is_last = false; !is_last;) {
        struct entry *oldest = LIST_ENTRY(list_first(&owner->answers), struct entry, node);
        if (now_us < oldest->until_us) {
            return;
        }
        is_last = oldest->node.next == &owner->answers; /* then the owner goes, too */
        drop(kept, oldest);
    }
}

void kept_pass(struct kept *kept, uint64_t now_us)
{
    for (size_t i = 0; i < KEPT_SIZES; i++) { /* an owner that shrinks was visited already */
        LIST_FOR_EACH (node, &kept->by_size[i]) {
            drop_old(kept, LIST_ENTRY(node, struct owner, node), now_us);
        }
    }
}
