/* kvpool: one mapping, anonymous or of a memory file, huge pages where the kernel gives them, zeroed by the kernel.
 *
 * A file's content is not trusted beyond its size: the header must be the very one that this shape and name give, and a
 * seal counts only if its state word is exactly SEALED; everything else in it is compared before it is used. */
#include "worker/engine/compute/kvpool.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/hash.h"

enum { PAGE_BYTES = 4096 };

static const uint64_t POOL_MAGIC = 0x6c6f6f70766b6873; /* "shkvpool" */
static const uint32_t POOL_VERSION = 3;
static const uint64_t SEALED = 0x64656c616573; /* "sealed" */
/* Above it in a state word: a flag, and the number of expected parts. */
static const uint64_t VOUCHED = UINT64_C(1) << 47, EXPECTED = UINT64_C(1) << 48;

struct pool_header {
    uint64_t magic;
    uint32_t version, blocks;
    uint64_t block_bytes, stride_bytes, unit_bytes, layers, kv_heads;
    uint32_t type, head_dim;
    uint8_t name[KVPOOL_NAME_BYTES];
};

struct seal {
    _Atomic uint64_t state;
    _Atomic uint64_t arrivals;
    uint8_t hash[KVPOOL_HASH_BYTES], parent[KVPOOL_HASH_BYTES];
    uint64_t checksums[]; /* [layers · kv_heads] */
};

static size_t element_bytes(enum decoder_kv_type type)
{
    static const size_t bytes[] = {
        [DECODER_KV_F32] = 4, [DECODER_KV_F16] = 2, [DECODER_KV_BF16] = 2, [DECODER_KV_INT8] = 1};
    return bytes[type];
}

static size_t round_up(size_t value, size_t to)
{
    return (value + to - 1) / to * to;
}

size_t kvpool_unit_layout(const struct kvpool_shape *shape, struct backend_kv *view)
{
    const size_t element = element_bytes(shape->type);
    const size_t scales = shape->type == DECODER_KV_INT8 ? DECODER_BLOCK_TOKENS * sizeof(float) : 0;
    view->type = shape->type;
    view->head_dim = shape->head_dim;
    view->head_dim_padded = round_up(shape->value_dim > 0 ? shape->value_dim : shape->head_dim, 16);
    view->keys = 0;
    view->values = round_up(shape->head_dim * DECODER_BLOCK_TOKENS * element, 64);
    view->key_scales = view->values + round_up(view->head_dim_padded * DECODER_BLOCK_TOKENS * element, 64);
    view->value_scales = view->key_scales + scales;
    view->summary = view->value_scales + scales;
    if (shape->unit_bytes > 0)
        return shape->unit_bytes;
    return view->summary + (shape->has_summaries ? 2 * view->head_dim_padded * sizeof(uint16_t) : 0);
}

size_t kvpool_block_bytes(const struct kvpool_shape *shape)
{
    struct backend_kv view;
    return kvpool_unit_layout(shape, &view) * shape->layers * (shape->kv_heads + shape->copies);
}

static struct pool_header header_of(const struct kvpool *pool, const struct kvpool_shape *shape,
                                    const uint8_t name[KVPOOL_NAME_BYTES])
{
    struct pool_header header;
    memset(&header, 0, sizeof(header)); /* padding too: headers are compared as bytes */
    header.magic = POOL_MAGIC;
    header.version = POOL_VERSION;
    header.blocks = pool->blocks;
    header.block_bytes = pool->block_bytes;
    header.stride_bytes = pool->stride_bytes;
    header.unit_bytes = pool->unit_bytes;
    header.layers = shape->layers;
    header.kv_heads = shape->kv_heads;
    header.type = (uint32_t)shape->type;
    header.head_dim = (uint32_t)shape->head_dim;
    if (name != NULL)
        memcpy(header.name, name, KVPOOL_NAME_BYTES);
    return header;
}

static struct seal *seal_at(const struct kvpool *pool, uint32_t block)
{
    CHECK(block < pool->blocks);
    return (struct seal *)(void *)(pool->seals + (size_t)block * pool->seal_bytes);
}

/* Whether the file holds this very pool; empties and sizes it when not. */
static enum status take_file(struct kvpool *pool, int file, const struct pool_header *header, struct error *error)
{
    struct stat info;
    struct pool_header old;
    pool->kept = fstat(file, &info) == 0 && (uint64_t)info.st_size == pool->mapping_bytes &&
                 pread(file, &old, sizeof(old), 0) == (ssize_t)sizeof(old) && memcmp(&old, header, sizeof(old)) == 0;
    if (pool->kept)
        return STATUS_OK;
    if (ftruncate(file, 0) != 0 || ftruncate(file, (off_t)pool->mapping_bytes) != 0 ||
        pwrite(file, header, sizeof(*header), 0) != (ssize_t)sizeof(*header))
        return error_set_errno(error, STATUS_NO_MEMORY, errno, "The pool's memory file can't hold %zu bytes",
                               pool->mapping_bytes);
    return STATUS_OK;
}

enum status kvpool_open(struct kvpool *pool, const struct kvpool_shape *shape, uint32_t blocks, int file,
                        const uint8_t name[KVPOOL_NAME_BYTES], struct error *error)
{
    CHECK(shape->copies <= KVPOOL_COPIES_MAX && (file > 0 || !shape->joined));
    *pool = (struct kvpool){.blocks = blocks,
                            .is_opaque = shape->unit_bytes > 0,
                            .first_layer = shape->first_layer,
                            .layers = shape->layers,
                            .kv_heads = shape->kv_heads,
                            .copies = shape->copies};
    memcpy(pool->copy_of, shape->copy_of, sizeof(pool->copy_of));
    pool->unit_bytes = kvpool_unit_layout(shape, &pool->view);
    pool->block_bytes = pool->unit_bytes * shape->layers * shape->kv_heads;
    pool->stride_bytes = kvpool_block_bytes(shape);
    pool->seal_bytes = round_up(sizeof(struct seal) + sizeof(uint64_t) * shape->layers * shape->kv_heads, 64);
    const size_t payload_at = PAGE_BYTES + round_up(pool->seal_bytes * blocks, PAGE_BYTES);
    size_t bytes;
    if (__builtin_mul_overflow(pool->stride_bytes, (size_t)blocks, &bytes) || bytes == 0 ||
        __builtin_add_overflow(bytes, payload_at, &pool->mapping_bytes))
        return error_set(error, STATUS_INVALID, "A pool of %u KV blocks of %zu bytes is not possible.", blocks,
                         pool->stride_bytes);
    const struct pool_header header = header_of(pool, shape, name);
    if (file > 0 && !shape->joined) {
        enum status status = take_file(pool, file, &header, error);
        if (status != STATUS_OK)
            return status;
    }
    void *memory = file > 0 ? mmap(NULL, pool->mapping_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
                            : mmap(NULL, pool->mapping_bytes, PROT_READ | PROT_WRITE,
                                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED)
        return error_set_errno(error, STATUS_NO_MEMORY, errno, "Not enough memory for %u KV blocks (%zu bytes)", blocks,
                               bytes);
    (void)madvise(memory, pool->mapping_bytes, MADV_HUGEPAGE);
    pool->mapping = memory;
    pool->file = file;
    pool->seals = pool->mapping + PAGE_BYTES;
    pool->memory = pool->mapping + payload_at;
    pool->view.blocks = pool->memory;
    pool->view.block_bytes = pool->stride_bytes;
    for (uint32_t block = 0; pool->kept && block < blocks; block++) {
        if (!kvpool_sealed(pool, block, NULL, NULL)) /* what the last engine expected will never come */
            atomic_store(&seal_at(pool, block)->state, 0);
    }
    return STATUS_OK;
}

void kvpool_close(struct kvpool *pool)
{
    if (pool->mapping != NULL)
        munmap(pool->mapping, pool->mapping_bytes);
    pool->mapping = NULL;
}

/* From the block's begin. */
static size_t place_at(const struct kvpool *pool, size_t layer, size_t place)
{
    CHECK(layer < pool->layers && place < pool->kv_heads + pool->copies);
    if (place < pool->kv_heads)
        return (layer * pool->kv_heads + place) * pool->unit_bytes;
    return pool->block_bytes + (layer * pool->copies + place - pool->kv_heads) * pool->unit_bytes;
}

struct backend_kv kvpool_view(const struct kvpool *pool, size_t layer, size_t place)
{
    struct backend_kv view = pool->view;
    const size_t unit = place_at(pool, layer, place);
    view.keys += unit;
    view.values += unit;
    view.key_scales += unit;
    view.value_scales += unit;
    view.summary += unit;
    return view;
}

uint8_t *kvpool_block(const struct kvpool *pool, uint32_t block)
{
    CHECK(block < pool->blocks);
    return pool->memory + (size_t)block * pool->stride_bytes;
}

uint8_t *kvpool_unit(const struct kvpool *pool, uint32_t block, size_t layer, size_t kv_head)
{
    CHECK(kv_head < pool->kv_heads);
    return kvpool_block(pool, block) + place_at(pool, layer, kv_head);
}

void kvpool_spread(const struct kvpool *pool, uint32_t block)
{
    uint8_t *bytes = kvpool_block(pool, block);
    for (size_t layer = 0; layer < pool->layers; layer++) {
        for (size_t i = 0; i < pool->copies; i++)
            memcpy(bytes + place_at(pool, layer, pool->kv_heads + i), bytes + place_at(pool, layer, pool->copy_of[i]),
                   pool->unit_bytes);
    }
    atomic_fetch_add(&seal_at(pool, block)->arrivals, 1);
}

uint64_t kvpool_arrivals(const struct kvpool *pool, uint32_t block)
{
    return atomic_load(&seal_at(pool, block)->arrivals);
}

/* The unit's place in the model is its seed: a unit that got into another's place does not pass for it, and stages that
 * are cut elsewhere have the same checksums. */
uint64_t kvpool_checksum_of(const struct kvpool *pool, size_t unit, const void *data)
{
    CHECK(unit < pool->layers * pool->kv_heads);
    return hash_xx64(data, pool->unit_bytes, pool->first_layer * pool->kv_heads + unit);
}

uint64_t kvpool_checksum(const struct kvpool *pool, uint32_t block, size_t unit)
{
    return kvpool_checksum_of(pool, unit, kvpool_block(pool, block) + unit * pool->unit_bytes);
}

void kvpool_vouch(const struct kvpool *pool, uint32_t block)
{
    atomic_fetch_or(&seal_at(pool, block)->state, VOUCHED);
}

void kvpool_expect(const struct kvpool *pool, uint32_t block)
{
    kvpool_vouch(pool, block);
    atomic_fetch_add(&seal_at(pool, block)->state, EXPECTED);
}

void kvpool_deliver(const struct kvpool *pool, uint32_t block)
{
    atomic_fetch_sub(&seal_at(pool, block)->state, EXPECTED);
}

bool kvpool_is_expected(const struct kvpool *pool, uint32_t block)
{
    return atomic_load(&seal_at(pool, block)->state) >= EXPECTED;
}

void kvpool_await(const struct kvpool *pool, uint32_t block)
{
    const struct timespec moment = {.tv_nsec = 100000};
    while (kvpool_is_expected(pool, block))
        (void)nanosleep(&moment, NULL);
}

void kvpool_seal(struct kvpool *pool, uint32_t block, const uint8_t hash[KVPOOL_HASH_BYTES],
                 const uint8_t parent[KVPOOL_HASH_BYTES])
{
    struct seal *seal = seal_at(pool, block);
    const bool is_vouched = atomic_load(&seal->state) >= VOUCHED;
    kvpool_unseal(pool, block);
    for (size_t unit = 0; !is_vouched && unit < pool->layers * pool->kv_heads; unit++)
        seal->checksums[unit] = kvpool_checksum(pool, block, unit);
    memcpy(seal->hash, hash, KVPOOL_HASH_BYTES);
    memcpy(seal->parent, parent, KVPOOL_HASH_BYTES);
    atomic_fetch_or(&seal->state, SEALED);
}

void kvpool_unseal(struct kvpool *pool, uint32_t block)
{
    _Atomic uint64_t *state = &seal_at(pool, block)->state;
    if (atomic_load(state) % EXPECTED == 0)
        return;
    atomic_fetch_and(state, ~(EXPECTED - 1));
    atomic_thread_fence(memory_order_seq_cst); /* before any write to the payload */
}

bool kvpool_sealed(const struct kvpool *pool, uint32_t block, uint8_t hash[KVPOOL_HASH_BYTES],
                   uint8_t parent[KVPOOL_HASH_BYTES])
{
    const struct seal *seal = seal_at(pool, block);
    if (atomic_load_explicit(&seal->state, memory_order_acquire) != SEALED)
        return false;
    if (hash != NULL)
        memcpy(hash, seal->hash, KVPOOL_HASH_BYTES);
    if (parent != NULL)
        memcpy(parent, seal->parent, KVPOOL_HASH_BYTES);
    return true;
}

uint64_t *kvpool_checksums(const struct kvpool *pool, uint32_t block)
{
    return seal_at(pool, block)->checksums;
}

bool kvpool_verify(const struct kvpool *pool, uint32_t block)
{
    const struct seal *seal = seal_at(pool, block);
    if (!kvpool_sealed(pool, block, NULL, NULL))
        return false;
    for (size_t unit = 0; unit < pool->layers * pool->kv_heads; unit++) {
        if (seal->checksums[unit] != kvpool_checksum(pool, block, unit))
            return false;
    }
    return true;
}
