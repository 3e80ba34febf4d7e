/* barriers: how often an engine's threads wait for each other while they encode texts. Link with --wrap=pool_meet. */
#ifndef SHOAL_TESTS_UNIT_WORKER_BARRIERS_H
#define SHOAL_TESTS_UNIT_WORKER_BARRIERS_H

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "worker/engine/engine.h"
#include "worker/engine/threads/pool.h"

enum { BARRIERS_TOKENS_MAX = 256 };

struct barriers {
    unsigned count, steps;
    uint32_t vectors_sum; /* of their checksums */
};

static _Thread_local unsigned barriers_met;

void barriers_real_meet(struct pool *pool) __asm__("__real_pool_meet");
void barriers_meet(struct pool *pool) __asm__("__wrap_pool_meet");

void barriers_meet(struct pool *pool)
{
    barriers_met++;
    barriers_real_meet(pool);
}

/* With an engine's default sizes, and texts of `least` to `most` tokens. */
static struct barriers barriers_count(const struct model_desc *desc, unsigned threads, uint32_t texts, uint32_t least,
                                      uint32_t most)
{
    struct engine *engine;
    struct error error = {0};
    struct barriers counted = {0};
    CHECK(most <= BARRIERS_TOKENS_MAX);
    CHECK(engine_open(&(struct engine_config){.desc = desc, .threads = threads}, &engine, &error) == STATUS_OK);
    for (uint32_t text = 0; text < texts; text++) {
        uint32_t ids[BARRIERS_TOKENS_MAX];
        const uint32_t count = least + text * 37 % (most - least + 1);
        for (uint32_t i = 0; i < count; i++)
            ids[i] = (text + i) % (uint32_t)desc->vocab_size;
        const struct engine_request request = {
            .stream = {.handle = text, .ids = ids, .ids_count = count, .prompt_tokens = count, .max_tokens = 1},
            .sampling = {.top_p = 1}};
        CHECK(engine_submit(engine, &request, &error) == STATUS_OK);
    }
    for (barriers_met = 0; !engine_idle(engine);) {
        struct engine_step step;
        CHECK(engine_step(engine, NULL, &step, &error) == STATUS_OK);
        counted.steps += step.tokens > 0;
        for (size_t i = 0; i < step.vectors_count; i++)
            counted.vectors_sum +=
                hash_crc32c((uint32_t)step.vectors[i].handle, step.vectors[i].values, desc->hidden * sizeof(float));
    }
    counted.count = barriers_met;
    engine_close(engine);
    return counted;
}

#endif
