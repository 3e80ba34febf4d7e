/* Windows and states in real engines, for every family: hits are found in the engine's own pool, in a kept one, in the tier
 * and at a sibling, and the tokens are those of an engine that computes everything. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/unit/worker/families.h"
#include "tests/unit/worker/replicas.h"
#include "worker/engine/engine_state.h"
#include "worker/engine/links/tier.h"

enum { CONTEXT = 256, PROMPT = 70, MOVED = 99, END = 120, PATIENCE_US = 60000000 };

struct text {
    uint32_t ids[CONTEXT], count, cached;
    bool finished;
};

static struct text prompt(const struct model_desc *desc, uint32_t which, uint32_t count)
{
    struct text text = {.count = count};
    for (uint32_t i = 0; i < count; i++)
        text.ids[i] = 8 + (i * i * 7 + which * 13) % (uint32_t)(desc->vocab_size / 2);
    return text;
}

static void submit(struct replica *replica, struct text *text, uint32_t end)
{
    const struct engine_request request = {.stream = {.handle = 1,
                                                      .ids = text->ids,
                                                      .ids_count = text->count,
                                                      .prompt_tokens = text->count,
                                                      .max_tokens = end - text->count,
                                                      .ignore_eos = true},
                                           .sampling = {.temperature = 1, .top_p = 1, .seed = 3}};
    struct error error = {0};
    text->finished = false;
    replica_must(engine_submit(replica->engine, &request, &error), &error);
}

/* Until the text has so many ids, or its stream has ended. */
static void run(struct replica *replica, struct text *text, uint32_t count)
{
    while (!text->finished && text->count < count) {
        const struct engine_step step = replica_turn(replica);
        for (size_t i = 0; i < step.events_count; i++) {
            text->cached = step.events[i].cached_tokens;
            text->finished = step.events[i].kind == BATCH_FINISHED;
            if (!text->finished)
                text->ids[text->count++] = step.events[i].id;
        }
    }
}

static struct replica replica_of(const struct model_desc *desc, const char *name, unsigned stages, unsigned ranks)
{
    return (struct replica){.name = name,
                            .token = (uint8_t)name[0],
                            .stages = stages,
                            .ranks = ranks,
                            .config = {.desc = desc,
                                       .threads = ranks,
                                       .never_drafts = true,
                                       .context_tokens = CONTEXT,
                                       .pool_tokens = 8 * CONTEXT,
                                       .streams_max = 2,
                                       .step_tokens_max = 32}};
}

static struct text undisturbed(const struct model_desc *desc)
{
    struct replica replica = replica_of(desc, "alone", 1, 1);
    struct text text = prompt(desc, 0, PROMPT);
    replica_open(&replica);
    submit(&replica, &text, END);
    run(&replica, &text, UINT32_MAX);
    replica_close(&replica);
    return text;
}

static void ends_alike(struct replica *replica, struct text *text, const struct text *want, uint32_t cached)
{
    run(replica, text, UINT32_MAX);
    assert_int_equal(text->count, END);
    assert_memory_equal(text->ids, want->ids, END * sizeof(*want->ids));
    assert_int_equal(text->cached, cached);
}

static void resumes_from_a_kept_pool(const struct model_desc *desc, const struct text *want)
{
    struct replica replica = replica_of(desc, "kept", 1, 2);
    struct text text = prompt(desc, 0, PROMPT);
    replica.files[0] = memfd_create("kinds", MFD_CLOEXEC);
    replica_open(&replica);
    submit(&replica, &text, END);
    run(&replica, &text, MOVED);
    engine_cancel(replica.engine, 1);
    run(&replica, &text, UINT32_MAX);
    replica_close(&replica);
    replica_open(&replica);
    submit(&replica, &text, END);
    ends_alike(&replica, &text, want, 96);
    replica_close(&replica);
    close(replica.files[0]);
}

/* The owner's stream still runs, as in a drain. */
static void moves_to_a_sibling(const struct model_desc *desc, const struct text *want, unsigned stages,
                               unsigned to_stages, uint32_t cached)
{
    struct replica from = replica_of(desc, "from", stages, 2), to = replica_of(desc, "to", to_stages, 1);
    struct text text = prompt(desc, 0, PROMPT);
    struct batch_pull pull;
    replica_open(&from);
    replica_open(&to);
    replica_introduce(&from, &(const struct replica *){&to}, 1);
    replica_introduce(&to, &(const struct replica *){&from}, 1);
    submit(&from, &text, END);
    run(&from, &text, MOVED);
    submit(&to, &text, END);
    engine_pull_begin(to.engine, 1, engine_pull_missing(to.engine, 1, MOVED / 16), &pull);
    for (unsigned i = 0; i < to_stages; i++)
        pulls_note_step(to.stage[i].pulls, PATIENCE_US / 4);
    replica_fetch(&to, 1, "from", &pull);
    for (const uint64_t deadline_us = clock_mono_us() + PATIENCE_US; to.pulling > 0; replica_wait()) {
        assert_true(clock_mono_us() < deadline_us);
        replica_take_pulls(&from);
        replica_take_pulls(&to);
    }
    ends_alike(&to, &text, want, cached);
    engine_cancel(from.engine, 1);
    while (!engine_idle(from.engine))
        (void)replica_turn(&from);
    replica_close(&from);
    replica_close(&to);
}

static bool put_in_tier(void *tier, const uint8_t hash[16], uint32_t block)
{
    return tier_put(*(struct tier **)tier, hash, block);
}

static void comes_back_from_the_tier(const struct model_desc *desc, const struct text *want)
{
    struct replica replica = replica_of(desc, "tier", 1, 1);
    struct text text = prompt(desc, 0, PROMPT);
    struct tier *tier;
    struct error error = {0};
    replica.config.pool_tokens = CONTEXT;
    replica.config.evicted = put_in_tier;
    replica.config.evicted_context = &tier;
    replica_open(&replica);
    const struct kvpool *pool = engine_pool(replica.engine);
    const struct tier_config config = {
        .bytes = 20 * pool->blocks * pool->block_bytes, .pool = pool, .notify = replica_on_news};
    replica_must(tier_open(&config, &tier, &error), &error);
    submit(&replica, &text, MOVED);
    run(&replica, &text, UINT32_MAX);
    for (uint32_t which = 1; which <= 3; which++) {
        struct text other = prompt(desc, which, CONTEXT - 20);
        submit(&replica, &other, CONTEXT - 19);
        run(&replica, &other, UINT32_MAX);
    }
    struct batch_pull pull;
    struct tier_result result;
    submit(&replica, &text, END);
    const uint32_t missing = engine_pull_missing(replica.engine, 1, tier_reach(tier, replica.engine, 1));
    assert_int_equal(missing, MOVED / 16);
    engine_pull_begin(replica.engine, 1, missing, &pull);
    tier_begin(tier, 1, pull.hashes + pull.first, pull.count, pull.blocks);
    while (!tier_receive(tier, &result))
        replica_wait();
    engine_pull_end(replica.engine, 1, result.good);
    ends_alike(&replica, &text, want, 96);
    tier_close(tier);
    replica_close(&replica);
}

static bool can_be_cut(const struct model_desc *desc)
{
    return engine_estimate(&(struct engine_config){.desc = desc, .stages = 2}, 1, &(struct engine_needs){0}, NULL) ==
               STATUS_OK &&
           desc->layers > 1;
}

static void test_family(void **state)
{
    struct model_desc *desc = family_open(*state);
    if (!decoder_kinds(&(struct decoder_config){.desc = desc, .windows_apart = true}).is_plain) {
        const struct text want = undisturbed(desc);
        resumes_from_a_kept_pool(desc, &want);
        comes_back_from_the_tier(desc, &want);
        moves_to_a_sibling(desc, &want, 1, 1, 96);
        if (can_be_cut(desc)) {
            moves_to_a_sibling(desc, &want, 2, 2, 96);
            moves_to_a_sibling(desc, &want, 1, 2, 0);
        }
    }
    model_close(desc);
}

static void gemma_3_4b_at_32k_takes_a_fifth(void **state)
{
    (void)state;
    enum { LAYERS = 34, TOKENS = 32768 };
    struct model_desc *desc = mem_new(struct model_desc);
    *desc = (struct model_desc){.layers = LAYERS,
                                .q_heads = 8,
                                .kv_heads = 4,
                                .head_dim = 256,
                                .context_tokens = 131072,
                                .layer = mem_new_array(struct model_layer, LAYERS)};
    for (size_t i = 0; i < LAYERS; i++)
        desc->layer[i].window = i % 6 == 5 ? 0 : 1024;
    struct kvlayout layout;
    kvlayout_open(&layout, &(struct kvlayout_config){.desc = desc, .type = DECODER_KV_F16, .windows_apart = true},
                  (struct group_slice){.count = LAYERS});
    const struct prefix_kinds kinds = {layout.kinds.window_tokens, layout.kinds.window_blocks, 0};
    const uint64_t blocks = batch_blocks_needed(&kinds, TOKENS, 512),
                   whole = (uint64_t)TOKENS * LAYERS * 4 * 256 * 2 * 2;
    assert_int_equal(blocks, 2636);
    assert_true(5 * blocks * layout.block_bytes < whole);
    kvlayout_close(&layout);
    mem_free(desc->layer);
    mem_free(desc);
}

static bool keeps_windows_apart(const char *name, unsigned stages)
{
    struct model_desc *desc = family_open(&(struct family){.name = name});
    const struct engine_config config = {
        .desc = desc, .stages = stages, .pool_tokens = CONTEXT, .context_tokens = CONTEXT};
    struct decoder_config decoder = {.desc = desc};
    assert_int_equal(engine_choose_sizes(&config, &decoder, &(struct engine_sizes){0}, NULL), STATUS_OK);
    model_close(desc);
    return decoder.windows_apart;
}

static void a_pipeline_that_may_have_a_gpu_keeps_the_gpus_layout(void **state)
{
    (void)state;
    assert_true(keeps_windows_apart("gemma3", 1));
    assert_false(keeps_windows_apart("gemma3", 2));
    assert_true(keeps_windows_apart("gpt-oss", 2));
}

int main(void)
{
    struct CMUnitTest tests[2 + COUNT_OF(FAMILIES)] = {
        cmocka_unit_test(gemma_3_4b_at_32k_takes_a_fifth),
        cmocka_unit_test(a_pipeline_that_may_have_a_gpu_keeps_the_gpus_layout)};
    return _cmocka_run_group_tests("kvlayout", tests, 2 + family_tests(test_family, tests + 2), NULL, NULL);
}
