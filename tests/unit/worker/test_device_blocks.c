/* KV blocks between a device and the host's pool: saved beside the steps, sealed only when whole, loaded without looking like
 * a hang, and in memory that fits and can be pinned. The module is the real one, on the stand-in (tests/support/fake_cuda.c). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/support/fake_cuda.h"
#include "tests/unit/worker/random_model.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/engine_state.h"

enum { TABLE = 128 };

static const enum model_type types[8] = {MODEL_F32, MODEL_F32, MODEL_F32, MODEL_F32,
                                         MODEL_F32, MODEL_F32, MODEL_F32, MODEL_F32};
static const struct device_products exact; /* spares the probe */
static struct fake_cuda *stand_in;
static struct random_model *model;
static struct decoder_config config;
static struct ranks *cpu, *gpu;

static int set_up(void **state)
{
    (void)state;
    void *module = dlopen(SHOAL_TEST_MODULES "/shoal-cuda.so", RTLD_NOW);
    stand_in = module != NULL ? dlsym(module, "fake_cuda") : NULL;
    if (stand_in == NULL || setenv("SHOAL_MODULES", SHOAL_TEST_MODULES, 1) != 0) {
        return 1;
    }
    *stand_in = (struct fake_cuda){.devices = 4, .allocations_max = 1000};
    model = random_model_new(7, types, false, false);
    config = (struct decoder_config){.desc = &model->desc,
                                     .threads = 1,
                                     .kv_type = DECODER_KV_F16,
                                     .blocks = TABLE,
                                     .slots = 1,
                                     .tokens_max = 64,
                                     .blocks_per_slot_max = TABLE};
    const enum status status = ranks_open(&config, 1, 1, &cpu, NULL);
    config.device = "cuda";
    config.device_probed = &exact;
    gpu = NULL;
    return status != STATUS_OK;
}

static int tear_down(void **state)
{
    (void)state;
    stand_in->stalled = 0;
    ranks_close(cpu);
    ranks_close(gpu);
    random_model_free(model);
    return stand_in->allocated;
}

/* Returns its warning. */
static const char *open_gpu(unsigned ranks)
{
    static struct decoder_info info;
    struct error error = {0};
    if (ranks_open(&config, ranks, 1, &gpu, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
    }
    ranks_info(gpu, &info);
    return info.warning.text;
}

/* Fills the last of a table's blocks with one token. */
static enum status fill(struct ranks *ranks, const uint32_t *table, uint32_t count, uint32_t token)
{
    static uint64_t epoch;
    uint32_t ids[DECODER_BLOCK_TOKENS], drawn;
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        ids[i] = token;
    }
    const struct plan_row row = {.reset = true,
                                 .position = (count - 1) * DECODER_BLOCK_TOKENS,
                                 .count = DECODER_BLOCK_TOKENS,
                                 .ids = ids,
                                 .new_blocks = table,
                                 .new_blocks_count = count};
    const struct plan plan = {.epoch = ++epoch, .rows = &row, .rows_count = 1, .tokens = row.count};
    struct error error;
    return ranks_run(ranks, &plan, &(struct plan_result){.ids = &drawn}, &error);
}

static void fill_and_seal(const uint32_t *table, uint32_t count, uint8_t token)
{
    assert_int_equal(fill(cpu, table, count, token), STATUS_OK);
    assert_int_equal(fill(gpu, table, count, token), STATUS_OK);
    ranks_seal(gpu, &(struct pipe_seal){.block = table[count - 1], .hash = {token}}, 1, false);
}

static void assert_arrives(uint32_t block, uint8_t token)
{
    const struct kvpool *pool = ranks_pool(gpu);
    uint8_t hash[KVPOOL_HASH_BYTES];
    kvpool_await(pool, block);
    assert_true(kvpool_sealed(pool, block, hash, NULL) && hash[0] == token && kvpool_verify(pool, block));
    assert_memory_equal(kvpool_block(ranks_pool(cpu), block), kvpool_block(pool, block), pool->block_bytes);
}

static void steps_go_on_while_the_slowest_rank_saves(void **state)
{
    (void)state;
    const uint32_t table[] = {5, 2}, reused = 9, dropped = 3;
    assert_string_equal(open_gpu(4), "");
    stand_in->stalled = ~1;
    fill_and_seal(table, 1, 1);
    fill_and_seal(table, 2, 2); /* reads a block that is not saved yet */
    fill_and_seal(&reused, 1, 3);
    fill_and_seal(&reused, 1, 4);
    fill_and_seal(&dropped, 1, 5);
    assert_int_equal(fill(gpu, &dropped, 1, 6), STATUS_OK);
    for (uint32_t block = 0; block < TABLE; block++) {
        assert_false(kvpool_sealed(ranks_pool(gpu), block, NULL, NULL));
    }
    stand_in->stalled = 0;
    assert_arrives(table[0], 1);
    assert_arrives(table[1], 2);
    assert_arrives(reused, 4);
    kvpool_await(ranks_pool(gpu), dropped);
    assert_false(kvpool_sealed(ranks_pool(gpu), dropped, NULL, NULL));
    assert_true(stand_in->blocks_loaded == 0 && stand_in->blocks_unpinned == 0);
}

static void a_pull_gets_a_block_only_when_its_save_is_over(void **state)
{
    (void)state;
    const uint32_t block = 1;
    (void)open_gpu(1);
    stand_in->copy_us = 100000;
    fill_and_seal(&block, 1, 1);
    ranks_unseal(gpu, &block, 1);
    assert_false(kvpool_is_expected(ranks_pool(gpu), block));
}

static void a_failed_save_passes_for_nothing_and_ends_the_engine(void **state)
{
    (void)state;
    const uint32_t block = 1;
    (void)open_gpu(1);
    stand_in->saves_fail = 1;
    fill_and_seal(&block, 1, 1);
    kvpool_await(ranks_pool(gpu), block);
    assert_false(kvpool_verify(ranks_pool(gpu), block));
    enum status status = STATUS_OK;
    for (unsigned step = 0; step < TABLE && status == STATUS_OK; step++) {
        status = fill(gpu, &block, 1, 1);
    }
    assert_int_equal(status, STATUS_IO);
}

static void fallbacks_are_told_and_work(void **state)
{
    (void)state;
    const uint32_t block = 1;
    stand_in->unpinning = 2;
    stand_in->streams_max = 3;
    const char *warning = open_gpu(2); /* both are rank 1's */
    assert_true(strstr(warning, "can't be pinned") != NULL && strstr(warning, "a second stream failed") != NULL);
    fill_and_seal(&block, 1, 1);
    assert_arrives(block, 1);
}

static void *meet(void *decoder)
{
    return decoder_meet(decoder, NULL) == STATUS_OK ? decoder : NULL;
}

/* Rank 1 opens first, when the file has no pages yet. */
static void ranks_pin_the_pool_after_all_have_opened(void **state)
{
    (void)state;
    struct group_local *local = group_local_open(2, 1);
    struct decoder *decoders[2];
    struct decoder_info info;
    pthread_t other;
    config.pool_file = memfd_create("pool", MFD_CLOEXEC);
    config.pool_shared = true;
    for (unsigned rank = 2; rank-- > 0;) {
        config.group = group_local_member(local, rank);
        config.device_next = rank;
        assert_int_equal(decoder_open(&config, &decoders[rank], NULL), STATUS_OK);
    }
    assert_int_equal(pthread_create(&other, NULL, meet, decoders[1]), 0);
    assert_non_null(meet(decoders[0]));
    assert_int_equal(pthread_join(other, NULL), 0);
    decoder_info(decoders[0], &info);
    assert_string_equal(info.warning.text, "");
    decoder_close(decoders[0]);
    decoder_close(decoders[1]);
    group_local_close(local);
    assert_int_equal(close(config.pool_file), 0);
}

/* The memory is only reserved. A unit is made large, so that the pool has few blocks. */
static void a_pool_beyond_512_gib_is_pinned(void **state)
{
    (void)state;
    const struct kvpool_shape shape = {.layers = 1, .kv_heads = 1, .unit_bytes = (5 << 20) + 64};
    struct kvpool pool;
    struct device_warning warning = {""};
    const struct weights weights = {
        .slab = (uint8_t[1]){0}, .slab_bytes = 1, .layer = &(struct weights_layer){.window = 0}};
    const struct device_config large = {.ranks = 1,
                                        .layers = 1,
                                        .hidden = 32,
                                        .q_heads = 1,
                                        .kv_heads = 1,
                                        .head_dim = 32,
                                        .weights = &weights,
                                        .slices = {{.q_heads = {0, 1}, .kv_heads = {0, 1}}},
                                        .pool = &pool,
                                        .places = {0, 1},
                                        .saved = {0, 1},
                                        .tokens_max = 1,
                                        .slots = 1,
                                        .blocks_per_slot_max = 1,
                                        .products = &exact,
                                        .warning = &warning};
    const struct device_ops *ops;
    struct device *device;
    uint8_t *slab;
    unsigned index;
    const uint32_t blocks[] = {0, 13055, 13056, 119999}; /* with the two where pieces meet */
    stand_in->memory_mib = 1 << 20;
    assert_int_equal(kvpool_open(&pool, &shape, 120000, 0, NULL, NULL), STATUS_OK);
    assert_int_equal(device_find("cuda", 0, &ops, &index, NULL), STATUS_OK);
    assert_int_equal(ops->open(&large, &device, &slab, NULL), STATUS_OK);
    ops->pin(device);
    assert_string_equal(warning.text, "");
    assert_int_equal(ops->save(device, blocks, COUNT_OF(blocks), NULL), STATUS_OK);
    assert_int_equal(stand_in->blocks_unpinned, 0);
    ops->close(device);
    kvpool_close(&pool);
}

static void loading_blocks_is_progress(void **state)
{
    (void)state;
    static struct group_progress progress;
    uint32_t table[TABLE];
    for (uint32_t i = 0; i < TABLE; i++) {
        table[i] = i;
    }
    config.progress = &progress;
    (void)open_gpu(1);
    assert_int_equal(fill(gpu, table, 1, 1), STATUS_OK);
    const uint64_t without_loads = atomic_exchange(&progress.beats, 0);
    assert_int_equal(fill(gpu, table, TABLE, 1), STATUS_OK);
    assert_int_equal(stand_in->blocks_loaded, TABLE - 2);
    assert_true(progress.beats >= without_loads + TABLE / 32);
}

static void a_default_context_is_cut_to_the_device(void **state)
{
    (void)state;
    struct engine_config asked = {.desc = &model->desc, .device = "cuda", .streams_max = 1};
    struct engine_sizes sizes;
    struct error error;
    model->desc.context_tokens = 1 << 21;
    config.kv_type = DECODER_KV_F32;
    stand_in->memory_mib = 1300;
    assert_int_equal(engine_choose_sizes(&asked, &config, &sizes, NULL), STATUS_OK);
    assert_true(sizes.context_cut);
    (void)open_gpu(1);
    ranks_close(gpu);
    gpu = NULL;
    asked.context_tokens = 1 << 21;
    assert_int_equal(engine_choose_sizes(&asked, &config, &sizes, NULL), STATUS_OK);
    assert_int_equal(ranks_open(&config, 1, 1, &gpu, &error), STATUS_IO);
    assert_non_null(strstr(error.text, "lower --context"));
}

static void a_step_of_a_wide_pipeline_fits_one_message(void **state)
{
    (void)state;
    static struct model_desc wide; /* `config` outlives this test */
    struct pipe pipe = {.stages = 2};
    struct engine_sizes sizes;
    wide = model->desc;
    wide.hidden = 12288;
    config.desc = &wide;
    stand_in->processors = 132;
    for (uint32_t streams = 0; streams <= 4096; streams += 4096) {
        const struct engine_config asked = {.desc = &wide, .device = "cuda", .pipe = &pipe, .streams_max = streams};
        assert_int_equal(engine_choose_sizes(&asked, &config, &sizes, NULL), STATUS_OK);
        assert_int_equal(sizes.step_tokens, PIPE_SEND_BYTES_MAX / sizeof(float) / wide.hidden);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(steps_go_on_while_the_slowest_rank_saves),
                                       TEST(a_pull_gets_a_block_only_when_its_save_is_over),
                                       TEST(a_failed_save_passes_for_nothing_and_ends_the_engine),
                                       TEST(fallbacks_are_told_and_work),
                                       TEST(ranks_pin_the_pool_after_all_have_opened),
                                       TEST(a_pool_beyond_512_gib_is_pinned),
                                       TEST(loading_blocks_is_progress),
                                       TEST(a_default_context_is_cut_to_the_device),
                                       TEST(a_step_of_a_wide_pipeline_fits_one_message)};
    return cmocka_run_group_tests_name("worker.device_blocks", tests, NULL, NULL);
}
