/* keep: see keep.h. */
#include "sched/engine/keep.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { STREAMS_MAX = 1 << 20, IDS_FIRST = 64 };

/* Exists while it has streams. */
struct keep_tenant {
    uint64_t id;
    size_t bytes;
    struct list left, led; /* the oldest first */
};

void keep_init(struct keep *keep, size_t bytes_max)
{
    *keep = (struct keep){.bytes_max = bytes_max};
    map_init(&keep->by_name, STREAMS_MAX);
    map_init(&keep->by_handle, STREAMS_MAX);
    map_init(&keep->tenants, STREAMS_MAX);
    list_init(&keep->left);
}

static struct bytes name_of(const struct keep_stream *stream)
{
    return bytes_of(stream->name, sizeof(stream->name));
}

static size_t bytes_of_stream(const struct keep_stream *stream)
{
    return sizeof(*stream) + stream->submit_length + stream->capacity * sizeof(*stream->ids);
}

static void drop(struct keep *keep, struct keep_stream *stream)
{
    keep->bytes -= bytes_of_stream(stream);
    stream->tenant->bytes -= bytes_of_stream(stream);
    (void)map_remove(&keep->by_name, name_of(stream));
    if (stream->handle != 0) {
        (void)map_remove_u64(&keep->by_handle, stream->handle);
    }
    list_remove(&stream->node);
    list_remove(&stream->tenant_node);
    if (stream->tenant->bytes == 0) {
        mem_free(map_remove_u64(&keep->tenants, stream->tenant->id));
    }
    mem_free(stream->submit);
    mem_free(stream->ids);
    mem_free(stream);
}

void keep_free(struct keep *keep)
{
    size_t at = 0;
    void *value;
    while (map_next(&keep->by_name, &at, NULL, &value)) {
        struct keep_stream *stream = value;
        mem_free(stream->submit);
        mem_free(stream->ids);
        mem_free(stream);
    }
    for (at = 0; map_next(&keep->tenants, &at, NULL, &value);) {
        mem_free(value);
    }
    map_free(&keep->by_name);
    map_free(&keep->by_handle);
    map_free(&keep->tenants);
}

static struct keep_stream *stream_of(struct list *tenant_node)
{
    return LIST_ENTRY(tenant_node, struct keep_stream, tenant_node);
}

/* The stream that goes so that the tenant can have so many bytes more; NULL: none. */
static struct keep_stream *victim_for(const struct keep *keep, uint64_t tenant, size_t bytes)
{
    struct keep_tenant *own = map_get_u64(&keep->tenants, tenant), *largest = NULL;
    size_t most = (own != NULL ? own->bytes : 0) + bytes;
    void *value;
    for (size_t at = 0; map_next(&keep->tenants, &at, NULL, &value);) {
        struct keep_tenant *other = value;
        largest = other->bytes > most ? other : largest;
        most = MAX_OF(most, other->bytes);
    }
    if (largest != NULL) {
        return stream_of(!list_empty(&largest->left) ? list_first(&largest->left) : largest->led.prev);
    }
    return own != NULL && !list_empty(&own->left) ? stream_of(list_first(&own->left)) : NULL;
}

static bool make_room(struct keep *keep, uint64_t tenant, size_t bytes)
{
    struct keep_stream *victim;
    while (keep->bytes + bytes > keep->bytes_max && (victim = victim_for(keep, tenant, bytes)) != NULL) {
        drop(keep, victim);
    }
    return keep->bytes + bytes <= keep->bytes_max && keep->by_name.count < STREAMS_MAX;
}

static struct keep_tenant *tenant_of(struct keep *keep, uint64_t id)
{
    struct keep_tenant *tenant = map_get_u64(&keep->tenants, id);
    if (tenant == NULL) {
        tenant = mem_new(struct keep_tenant);
        tenant->id = id;
        list_init(&tenant->left);
        list_init(&tenant->led);
        CHECK(map_put_u64(&keep->tenants, id, tenant) == STATUS_OK);
    }
    return tenant;
}

static void add_bytes(struct keep *keep, const struct keep_stream *stream, size_t bytes)
{
    keep->bytes += bytes;
    stream->tenant->bytes += bytes;
}

void keep_begin(struct keep *keep, const uint8_t name[KEEP_NAME_BYTES], uint64_t tenant, uint64_t handle,
                struct bytes submit, uint32_t known)
{
    struct keep_stream *earlier = map_get(&keep->by_name, bytes_of(name, KEEP_NAME_BYTES));
    if (earlier != NULL) {
        drop(keep, earlier);
    }
    if (!make_room(keep, tenant, sizeof(struct keep_stream) + submit.length)) {
        return;
    }
    struct keep_stream *stream = mem_new(struct keep_stream);
    list_init(&stream->node);
    memcpy(stream->name, name, sizeof(stream->name));
    stream->tenant = tenant_of(keep, tenant);
    list_push_back(&stream->tenant->led, &stream->tenant_node);
    stream->handle = handle;
    stream->submit = mem_dup(submit.data, submit.length);
    stream->submit_length = submit.length;
    stream->told = known;
    CHECK(map_put(&keep->by_name, name_of(stream), stream) == STATUS_OK);
    CHECK(map_put_u64(&keep->by_handle, handle, stream) == STATUS_OK);
    add_bytes(keep, stream, bytes_of_stream(stream));
}

/* They grow beyond the maximum rather than being lost in the middle: by as much as the engine computes at once. */
static void add_id(struct keep *keep, struct keep_stream *stream, uint32_t id)
{
    if (stream->count == stream->capacity) {
        ARRAY_RESERVE(stream->ids, stream->capacity, stream->count > 0 ? stream->count + 1 : (size_t)IDS_FIRST);
        add_bytes(keep, stream, (stream->capacity - stream->count) * sizeof(*stream->ids));
    }
    stream->ids[stream->count++] = id;
}

bool keep_token(struct keep *keep, uint64_t handle, uint32_t id, bool is_told)
{
    struct keep_stream *stream = map_get_u64(&keep->by_handle, handle);
    if (stream == NULL) {
        return is_told;
    }
    add_id(keep, stream, id);
    stream->told += is_told;
    stream->ahead += !is_told;
    return is_told || stream->ahead < KEEP_AHEAD_TOKENS;
}

void keep_cached(struct keep *keep, uint64_t handle, uint64_t cached_tokens)
{
    struct keep_stream *stream = map_get_u64(&keep->by_handle, handle);
    if (stream != NULL && stream->told + stream->ahead == 1) {
        stream->cached_told = 1 + cached_tokens;
    }
}

bool keep_leave(struct keep *keep, uint64_t handle, uint64_t now_us)
{
    struct keep_stream *stream = map_get_u64(&keep->by_handle, handle);
    if (stream != NULL && list_empty(&stream->node)) { /* else it was left before */
        stream->left_us = now_us;
        list_push_back(&keep->left, &stream->node);
        list_remove(&stream->tenant_node);
        list_push_back(&stream->tenant->left, &stream->tenant_node);
    }
    return stream != NULL;
}

void keep_end(struct keep *keep, uint64_t handle, uint64_t now_us)
{
    if (keep_leave(keep, handle, now_us)) {
        struct keep_stream *stream = map_remove_u64(&keep->by_handle, handle);
        stream->handle = 0;
    }
}

const struct keep_stream *keep_find(const struct keep *keep, struct bytes name)
{
    return map_get(&keep->by_name, name);
}

void keep_pass(struct keep *keep, uint64_t now_us)
{
    LIST_FOR_EACH (node, &keep->left) {
        struct keep_stream *stream = LIST_ENTRY(node, struct keep_stream, node);
        if (now_us - stream->left_us < KEEP_LEFT_US) {
            break;
        }
        drop(keep, stream);
    }
}
