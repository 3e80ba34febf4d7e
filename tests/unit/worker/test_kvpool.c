/* worker/engine/compute/kvpool: what a sealed block promises, in memory and in a file that outlives its process. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/rng.h"
#include "worker/engine/compute/kvpool.h"

enum { BLOCKS = 4 };

static const struct kvpool_shape shape = {.layers = 3, .kv_heads = 2, .head_dim = 8, .type = DECODER_KV_F16};
static const uint8_t name[KVPOOL_NAME_BYTES] = "a model", other_name[KVPOOL_NAME_BYTES] = "another";
static const uint8_t hash[16] = {1, 2, 3}, parent[16] = {4, 5};

static struct kvpool open_pool(int file, const struct kvpool_shape *its_shape, uint32_t blocks, const uint8_t *its_name)
{
    struct kvpool pool;
    struct error error = {0};
    if (kvpool_open(&pool, its_shape, blocks, file, its_name, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return pool;
}

static int memory_file(void)
{
    int file = memfd_create("pool", MFD_CLOEXEC);
    assert_true(file > 0);
    return file;
}

static void fill(struct kvpool *pool, uint32_t block, uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    for (size_t i = 0; i < pool->block_bytes; i++)
        pool->memory[block * pool->block_bytes + i] = (uint8_t)rng_u64(&rng);
}

static void a_seal_lasts_until_it_is_taken_back(void **state)
{
    (void)state;
    struct kvpool pool = open_pool(0, &shape, BLOCKS, name);
    uint8_t found[16], found_parent[16];
    assert_false(kvpool_sealed(&pool, 1, found, found_parent));
    assert_false(kvpool_verify(&pool, 1));
    fill(&pool, 1, 1);
    kvpool_seal(&pool, 1, hash, parent);
    assert_true(kvpool_sealed(&pool, 1, found, found_parent));
    assert_memory_equal(found, hash, 16);
    assert_memory_equal(found_parent, parent, 16);
    assert_true(kvpool_verify(&pool, 1));
    assert_false(kvpool_sealed(&pool, 0, NULL, NULL));
    kvpool_unseal(&pool, 1);
    assert_false(kvpool_sealed(&pool, 1, NULL, NULL));
    kvpool_close(&pool);
}

/* Any byte of any unit, and units that changed places, are noticed; bytes of the neighbours are not this block's. */
static void every_byte_is_sealed(void **state)
{
    (void)state;
    struct kvpool pool = open_pool(0, &shape, BLOCKS, name);
    for (uint32_t block = 0; block < BLOCKS; block++) {
        fill(&pool, block, block);
        kvpool_seal(&pool, block, hash, parent);
    }
    uint8_t *bytes = pool.memory + pool.block_bytes;
    for (size_t i = 0; i < pool.block_bytes; i++) {
        bytes[i] ^= 0x10;
        assert_false(kvpool_verify(&pool, 1));
        assert_true(kvpool_verify(&pool, 0) && kvpool_verify(&pool, 2));
        bytes[i] ^= 0x10;
    }
    assert_true(kvpool_verify(&pool, 1));
    memcpy(kvpool_unit(&pool, 2, 1, 0), kvpool_unit(&pool, 2, 1, 1), pool.unit_bytes);
    assert_false(kvpool_verify(&pool, 2));
    kvpool_close(&pool);
}

static void a_file_keeps_what_was_sealed(void **state)
{
    (void)state;
    int file = memory_file();
    struct kvpool pool = open_pool(file, &shape, BLOCKS, name);
    assert_false(pool.kept);
    fill(&pool, 2, 7);
    fill(&pool, 3, 8);
    kvpool_seal(&pool, 2, hash, parent);
    kvpool_expect(&pool, 1); /* its rank dies before it delivers */
    kvpool_seal(&pool, 1, hash, parent);
    kvpool_close(&pool);
    pool = open_pool(file, &shape, BLOCKS, name);
    assert_true(pool.kept);
    assert_true(kvpool_sealed(&pool, 2, NULL, NULL) && kvpool_verify(&pool, 2));
    assert_false(kvpool_sealed(&pool, 3, NULL, NULL));
    assert_false(kvpool_sealed(&pool, 1, NULL, NULL) || kvpool_is_expected(&pool, 1));
    kvpool_close(&pool);
    close(file);
}

static void a_file_of_something_else_is_emptied(void **state)
{
    (void)state;
    const struct kvpool_shape wider = {.layers = 3, .kv_heads = 2, .head_dim = 8, .type = DECODER_KV_BF16};
    for (int way = 0; way < 5; way++) {
        int file = memory_file();
        struct kvpool pool = open_pool(file, &shape, BLOCKS, name);
        fill(&pool, 0, 1);
        kvpool_seal(&pool, 0, hash, parent);
        kvpool_close(&pool);
        if (way == 3)
            assert_int_equal(pwrite(file, "x", 1, 9), 1); /* a damaged header */
        if (way == 4)
            assert_int_equal(ftruncate(file, 5000), 0); /* a cut file */
        pool =
            open_pool(file, way == 0 ? &wider : &shape, way == 1 ? BLOCKS + 1 : BLOCKS, way == 2 ? other_name : name);
        assert_false(pool.kept);
        for (uint32_t block = 0; block < BLOCKS; block++)
            assert_false(kvpool_sealed(&pool, block, NULL, NULL));
        fill(&pool, BLOCKS - 1, 1); /* it has its full size again */
        kvpool_close(&pool);
        close(file);
    }
}

/* Whatever a seal's bytes are, looking at them reads nothing outside. */
static void seals_of_noise_are_harmless(void **state)
{
    (void)state;
    int file = memory_file();
    struct kvpool pool = open_pool(file, &shape, BLOCKS, name);
    struct rng rng;
    rng_init(&rng, 5);
    for (int round = 0; round < 200; round++) {
        for (size_t i = 0; i < pool.seal_bytes * BLOCKS; i++)
            pool.seals[i] = (uint8_t)rng_u64(&rng);
        for (uint32_t block = 0; block < BLOCKS; block++)
            assert_false(kvpool_verify(&pool, block));
    }
    kvpool_close(&pool);
    close(file);
}

/* Two ranks' views of one file: three kv heads, the second of which both ranks compute. */
static void ranks_share_a_pool(void **state)
{
    (void)state;
    int file = memory_file();
    struct kvpool_shape shared = {
        .layers = 3, .kv_heads = 3, .head_dim = 8, .type = DECODER_KV_F16, .copies = 1, .copy_of = {1}};
    struct kvpool_shape joined = shared, alone = shared;
    joined.joined = true;
    alone.copies = 0;
    struct kvpool later = open_pool(file, &joined, BLOCKS, name); /* may come before the file has its size */
    struct kvpool pool = open_pool(file, &shared, BLOCKS, name);
    assert_int_equal(pool.block_bytes, pool.unit_bytes * 9);
    assert_int_equal(pool.stride_bytes, pool.unit_bytes * 12);
    assert_int_equal(kvpool_block_bytes(&shared), pool.stride_bytes);
    for (uint32_t block = 0; block < BLOCKS; block++) {
        struct rng rng;
        rng_init(&rng, block);
        for (size_t i = 0; i < pool.stride_bytes; i++)
            kvpool_block(&pool, block)[i] = (uint8_t)rng_u64(&rng);
    }
    kvpool_seal(&pool, 1, hash, parent);
    kvpool_spread(&later, 1); /* changes nothing that is sealed */
    assert_true(kvpool_verify(&later, 1));
    for (size_t layer = 0; layer < 3; layer++) {
        const struct backend_kv view = kvpool_view(&later, layer, 3);
        assert_ptr_equal(view.blocks, later.memory);
        assert_memory_equal(kvpool_block(&pool, 1) + view.keys, kvpool_unit(&pool, 1, layer, 1), pool.unit_bytes);
    }
    kvpool_close(&later);
    kvpool_close(&pool);
    pool = open_pool(file, &alone, BLOCKS, name); /* the ranks were other ones */
    assert_false(pool.kept);
    kvpool_close(&pool);
    close(file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_seal_lasts_until_it_is_taken_back), cmocka_unit_test(every_byte_is_sealed),
        cmocka_unit_test(a_file_keeps_what_was_sealed),        cmocka_unit_test(a_file_of_something_else_is_emptied),
        cmocka_unit_test(seals_of_noise_are_harmless),         cmocka_unit_test(ranks_share_a_pool),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
