/* bench_pulls: how fast KV blocks travel from one engine's pool to another's, and what that is worth: two link threads
 * as engines have them, with questions, pins, checksums and all, over loopback TCP. This program plays the engines'
 * threads.
 *
 *   bench_pulls blocks LAYERS KV_HEADS HEAD_DIM TOKENS ROUNDS    pools without a model: the whole pull, MB/s; beside it
 *                                                                what copying the same blocks in memory reaches, the
 *                                                                CPU time of both sides per pull
 *   bench_pulls prefix MODEL TOKENS ROUNDS                       time until the first token: computed, then pulled
 *
 * `plain` in place of `blocks` measures the same without encryption. One line per round. */
#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/engine/engine.h"
#include "worker/engine/links/pulls.h"

enum { BLOCK = DECODER_BLOCK_TOKENS };

struct side {
    struct kvpool own;
    const struct kvpool *pool;
    struct engine *engine; /* NULL: a pool without one */
    struct pulls *pulls;
    sem_t ready;
};

static struct side owner, puller;
static bool plain;

static void die(const struct error *error)
{
    fprintf(stderr, "bench_pulls: %s\n", error->text);
    exit(1);
}

static void on_notify(void *context)
{
    CHECK(sem_post(&((struct side *)context)->ready) == 0);
}

static void open_pulls(struct side *side, const char *name)
{
    struct error error = {0};
    CHECK(sem_init(&side->ready, 0, 0) == 0);
    const struct pulls_config config = {.host = "127.0.0.1",
                                        .devices = "lo",
                                        .plain = plain,
                                        .epoch = 1,
                                        .incarnation = 1,
                                        .replica = name,
                                        .notify = on_notify,
                                        .context = side};
    const struct pulls_memory memory = {.pool = side->pool};
    if (pulls_open(&config, &side->pulls, &error) != STATUS_OK ||
        pulls_start(side->pulls, &memory, &error) != STATUS_OK)
        die(&error);
}

/* Both sides would be on hosts of their own. Here the scheduler likes to put them on one core, since they wake each
 * other, where a pull takes a quarter longer. Of this thread, and of those that it starts; core -1: any. */
static void run_on(int core)
{
    cpu_set_t cores;
    CPU_ZERO(&cores);
    for (int i = 0; i < CPU_SETSIZE; i++) {
        if (core < 0 || i == core)
            CPU_SET(i, &cores);
    }
    (void)sched_setaffinity(0, sizeof(cores), &cores);
}

static void introduce(void)
{
    run_on(0);
    open_pulls(&owner, "m/1");
    run_on(1);
    open_pulls(&puller, "m/2");
    run_on(-1);
    const struct pulls_sibling sibling = {
        .replica = "m/1", .epoch = 1, .stages_count = 1, .stages = {{"127.0.0.1", pulls_port(owner.pulls), 1}}};
    pulls_set_siblings(puller.pulls, &sibling, 1);
}

static struct pulls_result *wait_for(struct side *side)
{
    while (sem_wait(&side->ready) != 0)
        ;
    struct pulls_result *result = pulls_receive(side->pulls);
    CHECK(result != NULL);
    return result;
}

/* Pulls the chain's first `count` blocks, while the owner's engine has nothing else to do. Microseconds. */
static double pull(uint64_t handle, const uint8_t (*hashes)[16], const uint32_t *blocks, uint32_t count)
{
    const uint64_t begin_ns = clock_mono_ns();
    uint32_t *pinned = mem_dup(blocks, count * sizeof(*blocks));
    pulls_begin(puller.pulls, handle, "m/1", hashes, 0, count, blocks);
    struct pulls_result *result = wait_for(&owner);
    CHECK(result->kind == PULLS_PIN);
    if (owner.engine != NULL)
        count = engine_lend(owner.engine, (const uint8_t(*)[16])result->hashes, count, pinned);
    pulls_pinned(owner.pulls, result->id, pinned, count);
    pulls_result_free(result);
    result = wait_for(&puller);
    const double us = (double)(clock_mono_ns() - begin_ns) / 1e3;
    if (result->good != count) {
        fprintf(stderr, "bench_pulls: %u of %u blocks came\n", result->good, count);
        exit(1);
    }
    if (puller.engine != NULL)
        engine_pull_end(puller.engine, handle, count);
    pulls_result_free(result);
    result = wait_for(&owner);
    if (owner.engine != NULL)
        engine_unlend(owner.engine, result->blocks, result->count);
    pulls_result_free(result);
    mem_free(pinned);
    return us;
}

/* Microseconds for the same bytes within this process. */
static double copy(const uint32_t *blocks, uint32_t count)
{
    const uint64_t begin_ns = clock_mono_ns();
    for (uint32_t i = 0; i < count; i++)
        memcpy(kvpool_block(puller.pool, blocks[i]), kvpool_block(owner.pool, blocks[i]), owner.pool->block_bytes);
    return (double)(clock_mono_ns() - begin_ns) / 1e3;
}

static double cpu_us(void)
{
    struct timespec time;
    CHECK(clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time) == 0);
    return (double)time.tv_sec * 1e6 + (double)time.tv_nsec / 1e3;
}

static void open_pool(struct side *side, const struct kvpool_shape *shape, uint32_t blocks)
{
    struct error error = {0};
    if (kvpool_open(&side->own, shape, blocks, 0, NULL, &error) != STATUS_OK)
        die(&error);
    memset(side->own.memory, 1, blocks * side->own.stride_bytes);
    side->pool = &side->own;
}

static int run_blocks(char **argv)
{
    const uint32_t count = (uint32_t)strtoul(argv[3], NULL, 10) / BLOCK;
    const struct kvpool_shape shape = {.layers = strtoul(argv[0], NULL, 10),
                                       .kv_heads = strtoul(argv[1], NULL, 10),
                                       .head_dim = strtoul(argv[2], NULL, 10),
                                       .type = DECODER_KV_F16};
    open_pool(&owner, &shape, count);
    open_pool(&puller, &shape, count);
    introduce();
    uint8_t(*hashes)[16] = mem_alloc_array(count, sizeof(*hashes));
    uint32_t *blocks = mem_new_array(uint32_t, count);
    for (uint32_t i = 0; i < count; i++) {
        static const uint8_t no_parent[16];
        memset(hashes[i], 0, sizeof(hashes[i]));
        store_u32le(hashes[i], i + 1);
        blocks[i] = i;
        kvpool_seal(&owner.own, i, hashes[i], i == 0 ? no_parent : hashes[i - 1]);
    }
    const unsigned long rounds = strtoul(argv[4], NULL, 10);
    for (unsigned long round = 0; round <= rounds; round++) {
        const double before_us = cpu_us(), us = pull(round + 1, (const uint8_t(*)[16])hashes, blocks, count);
        const double spent_us = cpu_us() - before_us, bytes = (double)count * (double)owner.pool->block_bytes;
        if (round > 0) /* the first one dials */
            printf("pull_MB=%.1f us=%.0f pull_MB_s=%.1f cpu_us=%.0f copy_MB_s=%.1f\n", bytes / 1e6, us, bytes / us,
                   spent_us, bytes / copy(blocks, count));
    }
    mem_free(hashes);
    mem_free(blocks);
    return 0;
}

static void open_engine(struct side *side, const struct model_desc *desc, uint32_t tokens)
{
    const struct engine_config config = {
        .desc = desc, .pool_tokens = 2 * tokens + 64, .context_tokens = tokens + 64, .streams_max = 2};
    struct error error = {0};
    if (engine_open(&config, &side->engine, &error) != STATUS_OK)
        die(&error);
    side->pool = engine_pool(side->engine);
}

static void submit(struct engine *engine, uint64_t handle, const uint32_t *ids, uint32_t count)
{
    struct error error = {0};
    const struct engine_request request = {.stream = {.handle = handle,
                                                      .ids = ids,
                                                      .ids_count = count,
                                                      .prompt_tokens = count,
                                                      .max_tokens = 1,
                                                      .ignore_eos = true},
                                           .sampling = {.top_p = 1}};
    if (engine_submit(engine, &request, &error) != STATUS_OK)
        die(&error);
}

static uint32_t first_token(struct engine *engine)
{
    struct error error = {0};
    struct engine_step step;
    uint32_t id = 0;
    while (!engine_idle(engine)) {
        if (engine_step(engine, clock_mono_us, &step, &error) != STATUS_OK)
            die(&error);
        for (size_t i = 0; i < step.events_count; i++)
            id = step.events[i].kind == BATCH_TOKEN ? step.events[i].id : id;
    }
    return id;
}

static int run_prefix(char **argv)
{
    struct error error = {0};
    struct model_desc *desc;
    const uint32_t blocks = (uint32_t)strtoul(argv[1], NULL, 10) / BLOCK, count = blocks * BLOCK + 1;
    if (model_open(argv[0], NULL, &desc, &error) != STATUS_OK)
        die(&error);
    open_engine(&owner, desc, count);
    open_engine(&puller, desc, count);
    introduce();
    uint32_t *ids = mem_new_array(uint32_t, count);
    for (uint64_t round = 1; round <= strtoul(argv[2], NULL, 10); round++) {
        for (uint32_t i = 0; i < count; i++)
            ids[i] = (uint32_t)((i * 7919 + round * 131) % (desc->vocab_size - 8)) + 4;
        uint64_t begin_ns = clock_mono_ns();
        submit(owner.engine, round, ids, count);
        const uint32_t computed = first_token(owner.engine);
        const double computed_ms = (double)(clock_mono_ns() - begin_ns) / 1e6;
        begin_ns = clock_mono_ns();
        submit(puller.engine, round, ids, count);
        struct batch_pull run;
        CHECK(engine_pull_missing(puller.engine, round, blocks) == blocks);
        engine_pull_begin(puller.engine, round, blocks, &run);
        const double pull_ms = pull(round, run.hashes, run.blocks, blocks) / 1e3;
        const uint32_t pulled = first_token(puller.engine);
        const double pulled_ms = (double)(clock_mono_ns() - begin_ns) / 1e6;
        printf("computed_ms=%.1f pulled_ms=%.1f pull_ms=%.1f share=%.4f equal=%d\n", computed_ms, pulled_ms, pull_ms,
               pulled_ms / computed_ms, computed == pulled);
        (void)fflush(stdout);
    }
    mem_free(ids);
    return 0;
}

int main(int argc, char **argv)
{
    int status = 2;
    if (crypto_init() != STATUS_OK)
        return 1;
    plain = argc == 7 && strcmp(argv[1], "plain") == 0;
    if (plain || (argc == 7 && strcmp(argv[1], "blocks") == 0))
        status = run_blocks(argv + 2);
    else if (argc == 5 && strcmp(argv[1], "prefix") == 0)
        status = run_prefix(argv + 2);
    if (status == 2) {
        fprintf(stderr, "Usage: bench_pulls blocks|plain LAYERS KV_HEADS HEAD_DIM TOKENS ROUNDS\n"
                        "       bench_pulls prefix MODEL TOKENS ROUNDS\n");
        return 2;
    }
    pulls_close(puller.pulls); /* write to the pools until then */
    pulls_close(owner.pulls);
    return status;
}
