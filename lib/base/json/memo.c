/* memo: see memo.h. One lock guards the index, the order of use and the counts. */
#include "base/json/memo.h"

#include <math.h>
#include <pthread.h>
#include <stdatomic.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"

enum { ENTRY_BYTES = 256, OBJECT_BYTES = 224, VALUE_BYTES = 72, SAMPLED_BYTES = 128, HASHED_DEPTH = 2 };

struct name {
    uint64_t owner, scope, id;
};

struct entry {
    struct list node;
    struct name name;
    struct json *json;
    void *value;
    void (*drop)(void *value);
    size_t bytes;
    uint64_t used_s;
    atomic_size_t holders; /* the index, and sessions */
};

struct memo {
    pthread_mutex_t lock;
    struct map by_name;
    struct list used; /* the oldest first */
    size_t bytes_max;
    struct memo_counts counts;
};

static _Thread_local struct session {
    struct memo *memo;
    uint64_t owner, now_s;
    bool has_room;
    ARRAY(struct entry *) held;
} session;

/* ---- trees */

/* Only chooses the entry, so it looks at the ends of strings and at the outer objects. */
static uint64_t hash_of(const struct json *json, uint64_t hash, int depth)
{
    const enum json_kind kind = json_kind(json);
    if (kind == JSON_STRING) {
        const struct bytes text = json_string(json);
        const size_t sampled = MIN_OF(text.length, (size_t)SAMPLED_BYTES);
        hash = hash_xx64(text.data, sampled, hash + text.length);
        return sampled < text.length ? hash_xx64(text.data + text.length - sampled, sampled, hash) : hash;
    }
    for (size_t i = 0; kind == JSON_ARRAY && i < json_count(json); i++) {
        hash = hash_of(json_at(json, i), hash, depth);
    }
    const struct json *member;
    for (void *at = NULL; kind == JSON_OBJECT && depth > 0 && json_next(json, &at, NULL, &member);) {
        hash = hash_of(member, hash, depth - 1);
    }
    return hash * 31 + kind;
}

static bool are_same(const struct json *a, const struct json *b)
{
    if (a == b || json_kind(a) != json_kind(b) || json_count(a) != json_count(b)) {
        return a == b;
    }
    bool same = true;
    struct bytes keys[2];
    const struct json *members[2];
    switch (json_kind(a)) {
    case JSON_STRING:
        return bytes_equal(json_string(a), json_string(b));
    case JSON_INTEGER:
        return json_integer(a, 0) == json_integer(b, 0);
    case JSON_REAL:
        return json_number(a, 0) == json_number(b, 0) && !signbit(json_number(a, 0)) == !signbit(json_number(b, 0));
    case JSON_ARRAY:
        for (size_t i = 0; same && i < json_count(a); i++) {
            same = are_same(json_at(a, i), json_at(b, i));
        }
        return same;
    default:
        for (void *at[2] = {0}; same && json_next(a, &at[0], &keys[0], &members[0]);) {
            same = json_next(b, &at[1], &keys[1], &members[1]) && bytes_equal(keys[0], keys[1]) &&
                   are_same(members[0], members[1]);
        }
        return same;
    }
}

size_t memo_tree_bytes(const struct json *json)
{
    const enum json_kind kind = json_kind(json);
    size_t bytes = kind >= JSON_ARRAY ? OBJECT_BYTES : VALUE_BYTES + json_string(json).length;
    for (size_t i = 0; kind == JSON_ARRAY && i < json_count(json); i++) {
        bytes += memo_tree_bytes(json_at(json, i));
    }
    struct bytes key;
    const struct json *member;
    for (void *at = NULL; kind == JSON_OBJECT && json_next(json, &at, &key, &member);) {
        bytes += VALUE_BYTES + key.length + memo_tree_bytes(member);
    }
    return bytes;
}

/* ---- entries */

/* The session takes over the index's hold, so that nothing is freed under the lock. */
static void evict(struct memo *memo, struct entry *entry)
{
    (void)map_remove(&memo->by_name, bytes_of(&entry->name, sizeof(entry->name)));
    list_remove(&entry->node);
    memo->counts.bytes -= entry->bytes;
    *ARRAY_PUSH(&session.held) = entry;
}

void memo_begin(struct memo *memo, uint64_t owner, uint64_t now_s)
{
    CHECK(session.memo == NULL);
    session = (struct session){.memo = memo, .owner = owner, .now_s = now_s};
    const size_t roomy_bytes = memo->bytes_max / 8 * 7;
    pthread_mutex_lock(&memo->lock);
    LIST_FOR_EACH (node, &memo->used) {
        struct entry *oldest = LIST_ENTRY(node, struct entry, node);
        if (memo->counts.bytes < roomy_bytes || now_s < oldest->used_s + MEMO_KEPT_S) {
            break;
        }
        evict(memo, oldest);
    }
    session.has_room = memo->counts.bytes < roomy_bytes;
    pthread_mutex_unlock(&memo->lock);
}

void memo_end(void)
{
    for (size_t i = 0; i < session.held.count; i++) {
        struct entry *entry = session.held.items[i];
        if (atomic_fetch_sub(&entry->holders, 1) == 1) {
            entry->drop(entry->value);
            json_free(entry->json);
            mem_free(entry);
        }
    }
    ARRAY_FREE(&session.held);
    session = (struct session){0};
}

bool memo_is_on(void)
{
    return session.memo != NULL;
}

bool memo_has_room(void)
{
    return session.has_room;
}

static struct name name_of(struct memo_key key)
{
    return (struct name){session.owner, key.scope << 4 | key.kind,
                         key.json != NULL ? hash_of(key.json, 0, HASHED_DEPTH) : key.id};
}

static void hold(struct entry *entry)
{
    entry->holders++;
    entry->used_s = session.now_s;
    *ARRAY_PUSH(&session.held) = entry;
}

const void *memo_get(struct memo_key key)
{
    struct memo *memo = session.memo;
    if (memo == NULL) {
        return NULL;
    }
    const struct name name = name_of(key);
    pthread_mutex_lock(&memo->lock);
    struct entry *entry = map_get(&memo->by_name, bytes_of(&name, sizeof(name)));
    if (entry != NULL) {
        hold(entry);
        list_remove(&entry->node);
        list_push_back(&memo->used, &entry->node);
        memo->counts.hits[key.kind]++;
    }
    pthread_mutex_unlock(&memo->lock);
    return entry != NULL && are_same(entry->json, key.json) ? entry->value : NULL;
}

void memo_put(struct memo_key key, void *value, size_t bytes, void (*drop)(void *value))
{
    struct memo *memo = session.memo;
    struct entry *entry = mem_new(struct entry);
    *entry = (struct entry){.name = name_of(key),
                            .json = key.json != NULL ? json_share(key.json) : NULL,
                            .value = value,
                            .drop = drop,
                            .bytes = ENTRY_BYTES + bytes + memo_tree_bytes(key.json)};
    hold(entry);
    const struct bytes name = bytes_of(&entry->name, sizeof(entry->name));
    pthread_mutex_lock(&memo->lock);
    struct entry *earlier = map_get(&memo->by_name, name);
    if (earlier != NULL) {
        evict(memo, earlier);
    }
    session.has_room &= entry->bytes <= memo->bytes_max - memo->counts.bytes;
    if (session.has_room) {
        CHECK(map_put(&memo->by_name, name, entry) == STATUS_OK);
        list_push_back(&memo->used, &entry->node);
        memo->counts.bytes += entry->bytes;
        entry->holders++;
    }
    pthread_mutex_unlock(&memo->lock);
}

struct memo *memo_new(size_t bytes_max)
{
    struct memo *memo = mem_new(struct memo);
    CHECK(pthread_mutex_init(&memo->lock, NULL) == 0);
    map_init(&memo->by_name, SIZE_MAX); /* the bytes bound it */
    list_init(&memo->used);
    memo->bytes_max = bytes_max;
    return memo;
}

void memo_free(struct memo *memo)
{
    memo->bytes_max = 0;
    memo_begin(memo, 0, UINT64_MAX);
    memo_end();
    map_free(&memo->by_name);
    mem_free(memo);
}

struct memo_counts memo_counts(struct memo *memo)
{
    pthread_mutex_lock(&memo->lock);
    const struct memo_counts counts = memo->counts;
    pthread_mutex_unlock(&memo->lock);
    return counts;
}
