/* Blocks travel between replicas that are cut into stages and ranks in any way: real engines over real links
 * (replicas.h). A prompt that one replica has computed costs the other no prefill, its blocks are those of one rank
 * alone, and so are its tokens; what is damaged, cancelled or lost costs a recomputation, and nothing stays held. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crypto.h"
#include "sched/prefix.h"
#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/replicas.h"

enum { PROMPT = 150, BLOCKS = (PROMPT - 1) / 16, NEW = 12, LONG = 100, DEADLINE_S = 30 };

/* Stages, ranks. */
static const unsigned ONE[] = {1, 1}, PP2[] = {2, 1}, PP3[] = {3, 1};

/* A replica, and the stream that it has. */
struct side {
    struct replica at;
    uint8_t key; /* of the stream, like the next: blocks of another are others */
    uint32_t ids[PROMPT + LONG], count;
    uint32_t cached_tokens;
    bool finished;
};

static struct random_model *model;
static struct side alone, owner, puller;
static int files[REPLICA_STAGES_MAX]; /* that keep the pools of replicas that are opened now; 0: none do */

static void open_side(struct side *side, const char *name, uint8_t token, const unsigned *layout)
{
    *side = (struct side){.at = {.name = name,
                                 .token = token,
                                 .stages = layout[0],
                                 .ranks = layout[1],
                                 .config = {.desc = &model->desc,
                                            .threads = 1,
                                            .pool_tokens = 1024,
                                            .context_tokens = 256,
                                            .streams_max = 4,
                                            .step_tokens_max = 64}}};
    memcpy(side->at.files, files, sizeof(files));
    replica_open(&side->at);
}

static void turn(struct side *side)
{
    const struct engine_step step = replica_turn(&side->at);
    for (size_t i = 0; i < step.events_count; i++) {
        if (step.events[i].kind == BATCH_TOKEN) {
            side->ids[side->count++] = step.events[i].id;
        } else {
            side->finished = true;
            side->cached_tokens = step.events[i].cached_tokens;
        }
    }
}

/* Turns all until `done` holds for the replica. */
static void turn_until(struct side *side, bool (*done)(const struct side *side))
{
    const uint64_t end_us = clock_mono_us() + DEADLINE_S * UINT64_C(1000000);
    while (!done(side)) {
        if (clock_mono_us() > end_us)
            fail_msg("%s: not in %d s", side->at.name, DEADLINE_S);
        replica_wait();
        turn(&owner);
        turn(&puller);
    }
}

static bool has_finished(const struct side *side)
{
    return side->finished;
}

static bool has_pulled(const struct side *side)
{
    return side->at.pulling == 0;
}

static bool holds_nothing(const struct side *side)
{
    return replica_holds_nothing(&side->at);
}

/* The prompt, and `known` tokens of its answer, which has `most`. */
static void submit_known(struct side *side, uint64_t handle, uint8_t key, uint32_t known, uint32_t most)
{
    struct error error = {0};
    side->key = key;
    side->count = PROMPT + known;
    side->finished = false;
    for (uint32_t i = 0; i < PROMPT; i++)
        side->ids[i] = (i * i + 7 * i) % RANDOM_VOCAB;
    if (known > 0)
        memcpy(side->ids + PROMPT, alone.ids + PROMPT, known * sizeof(*alone.ids));
    const struct engine_request request = {.stream = {.handle = handle,
                                                      .ids = side->ids,
                                                      .ids_count = side->count,
                                                      .prompt_tokens = PROMPT,
                                                      .max_tokens = most,
                                                      .cache_key = {key},
                                                      .ignore_eos = true},
                                           .sampling = {.temperature = 0.8f, .top_p = 1, .seed = 4}};
    if (engine_submit(side->at.engine, &request, &error) != STATUS_OK)
        fail_msg("%s", error.text);
}

static void submit(struct side *side, uint64_t handle, uint8_t key)
{
    submit_known(side, handle, key, 0, NEW);
}

static void begin_pull(struct side *side, uint64_t handle)
{
    struct batch_pull pull;
    assert_int_equal(engine_pull_missing(side->at.engine, handle, BLOCKS), BLOCKS);
    engine_pull_begin(side->at.engine, handle, BLOCKS, &pull);
    replica_fetch(&side->at, handle, owner.at.name, &pull);
}

/* Streams of another key find nothing that was computed or fetched before. */
static uint8_t new_key(void)
{
    static uint8_t keys;
    return ++keys;
}

static uint8_t compute_prompt(void)
{
    submit(&owner, 1, new_key());
    turn_until(&owner, has_finished);
    return owner.key;
}

/* The puller has the first `good` blocks and its stream waits to be admitted. A machine that was too slow for a
 * deadline gets another try. `spoil` (or NULL) comes before the pull. */
static void pull(uint32_t good, void (*spoil)(void))
{
    for (int tries = 0; tries < 50; tries++) {
        const uint8_t key = compute_prompt();
        if (spoil != NULL)
            spoil();
        submit(&puller, 2, key);
        begin_pull(&puller, 2);
        turn_until(&puller, has_pulled);
        if (puller.at.last_good == good)
            return;
        printf("%u blocks of %u, again\n", puller.at.last_good, good);
        turn_until(&puller, has_finished);
    }
    fail_msg("%u blocks instead of %u, again and again", puller.at.last_good, good);
}

/* The puller's stream ends with the tokens of one rank, and it holds no block. */
static void expect_tokens(void)
{
    turn_until(&puller, has_finished);
    assert_int_equal(puller.count, PROMPT + NEW);
    assert_memory_equal(puller.ids, alone.ids, puller.count * sizeof(*alone.ids));
    turn_until(&puller, holds_nothing);
}

static void expect_equal(void)
{
    expect_tokens();
    turn_until(&owner, holds_nothing);
}

/* ── tests ───────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Which blocks of a replica hold the prompt. */
static void find_blocks(struct side *side, uint32_t blocks[BLOCKS])
{
    const uint8_t(*hashes)[16];
    uint32_t hits;
    submit(side, 7, side->key);
    assert_int_equal(engine_chain(side->at.engine, 7, &hashes, &hits), BLOCKS);
    assert_int_equal(engine_lend(side->at.engine, hashes, BLOCKS, blocks), BLOCKS);
    engine_unlend(side->at.engine, blocks, BLOCKS);
    engine_cancel(side->at.engine, 7);
    while (!engine_idle(side->at.engine))
        turn(side);
}

static void expect_blocks_equal(void)
{
    uint32_t own[BLOCKS], others[BLOCKS];
    const struct kvpool *reference = engine_pool(alone.at.engine);
    find_blocks(&alone, own);
    find_blocks(&puller, others);
    for (unsigned stage = 0; stage < puller.at.stages; stage++) {
        const struct kvpool *pool = puller.at.stage[stage].pool;
        for (uint32_t i = 0; i < BLOCKS; i++)
            assert_memory_equal(kvpool_unit(pool, others[i], 0, 0),
                                kvpool_unit(reference, own[i], pool->first_layer, 0), pool->block_bytes);
    }
}

static void run_alone(void)
{
    open_side(&alone, "m/0", 1, ONE);
    submit_known(&alone, 1, 0, 0, LONG);
    while (!alone.finished)
        turn(&alone);
}

static bool knows_owner(const struct side *side)
{
    struct pull_link link;
    return pulls_knows(side->at.stage[0].pulls, owner.at.name, &link);
}

static void open_puller(const unsigned *layout)
{
    const struct replica *const others[] = {&owner.at};
    open_side(&puller, "m/2", 22, layout);
    replica_introduce(&puller.at, others, 1);
    turn_until(&puller, knows_owner);
}

static void open_both(const unsigned *from, const unsigned *to)
{
    open_side(&owner, "m/1", 11, from);
    open_puller(to);
}

static void close_both(void)
{
    replica_close(&puller.at);
    replica_close(&owner.at);
}

static void blocks_travel_between_all_layouts(void **state)
{
    (void)state;
    /* Stages and ranks of the owner, and of the puller. */
    static const unsigned layouts[][2][2] = {{{2, 1}, {1, 1}}, {{1, 1}, {2, 1}}, {{2, 1}, {2, 1}}, {{2, 1}, {3, 1}},
                                             {{3, 1}, {2, 2}}, {{2, 2}, {1, 1}}, {{1, 1}, {2, 2}}, {{1, 2}, {2, 1}}};
    for (size_t i = 0; i < COUNT_OF(layouts); i++) {
        open_both(layouts[i][0], layouts[i][1]);
        pull(BLOCKS, NULL);
        expect_equal();
        assert_int_equal(puller.cached_tokens, 16 * BLOCKS);
        expect_blocks_equal();
        close_both();
    }
}

static void damage(void)
{
    uint32_t blocks[BLOCKS];
    find_blocks(&owner, blocks);
    kvpool_unit(owner.at.stage[1].pool, blocks[5], 0, 1)[3] ^= 1;
}

/* A byte that changed behind its seal, at one stage: the blocks before it are good at all of them. */
static void damage_at_one_stage_is_noticed(void **state)
{
    (void)state;
    open_both(PP2, PP3);
    pull(5, damage);
    expect_equal();
    assert_int_equal(puller.cached_tokens, 16 * 5);
    close_both();
}

static bool has_begun(const struct side *side)
{
    return side->count > PROMPT;
}

/* What the owner's running stream has filled is copied while it goes on; how many of its blocks are there then. */
static uint32_t copy_ahead(uint64_t handle)
{
    uint8_t hashes[(PROMPT + LONG) / 16 + 1][16] = {0};
    const uint8_t key[32] = {owner.key};
    const uint32_t count = (owner.count - 1) / 16;
    struct batch_pull pull;
    for (uint32_t i = 0; i < count; i++)
        prefix_hash_next(hashes[i + 1], hashes[i], key, engine_info(owner.at.engine)->cache_salt, owner.ids + 16 * i);
    if (!engine_pull_ahead(puller.at.engine, handle, (const uint8_t(*)[16])hashes + 1, count, &pull))
        return count;
    const uint32_t first = pull.first;
    replica_fetch(&puller.at, handle, owner.at.name, &pull);
    turn_until(&puller, has_pulled);
    return first + puller.at.last_good;
}

/* When all but a block is there, the stream moves. False: it ended before. */
static bool move_a_stream(void)
{
    uint64_t handle = 100;
    submit_known(&owner, 1, new_key(), 0, LONG);
    turn_until(&owner, has_begun);
    while (copy_ahead(handle++) + 1 < (owner.count - 1) / 16)
        continue;
    if (owner.finished)
        return false;
    const uint32_t known = owner.count - PROMPT, blocks = (owner.count - 1) / 16;
    engine_cancel(owner.at.engine, 1);
    submit_known(&puller, 2, owner.key, known, LONG);
    turn_until(&puller, has_finished);
    assert_int_equal(puller.count, PROMPT + LONG);
    assert_memory_equal(puller.ids, alone.ids, sizeof(alone.ids));
    assert_in_range(puller.cached_tokens, MIN_OF(16 * (blocks - 1), (uint32_t)PROMPT), 16 * blocks); /* of the prompt */
    turn_until(&puller, holds_nothing);
    turn_until(&owner, holds_nothing);
    return true;
}

/* What happens to the streams of a replica that drains, whatever its layout and their next one's. */
static void a_running_stream_moves_behind_its_blocks(void **state)
{
    (void)state;
    static const unsigned layouts[][2][2] = {{{2, 1}, {1, 1}}, {{1, 1}, {3, 1}}, {{2, 2}, {2, 1}}};
    for (size_t i = 0; i < COUNT_OF(layouts); i++) {
        open_both(layouts[i][0], layouts[i][1]);
        for (int tries = 0; !move_a_stream(); tries++)
            assert_true(tries < 50);
        close_both();
    }
}

static uint32_t cached_again(uint8_t key, const unsigned *layout)
{
    open_side(&owner, "m/1", 11, layout);
    submit(&owner, 1, key);
    while (!owner.finished)
        turn(&owner);
    assert_memory_equal(owner.ids, alone.ids, owner.count * sizeof(*alone.ids));
    return owner.cached_tokens;
}

/* Each stage's pool outlives it in a file of its own. What is there for the next chain is what all stages have: a byte
 * that changed, or a file that is gone, at one of them costs the prefix behind it. */
static void a_chain_that_comes_back_finds_its_blocks(void **state)
{
    (void)state;
    static const unsigned layouts[][2] = {{2, 1}, {3, 1}, {2, 2}};
    uint32_t blocks[BLOCKS];
    for (size_t i = 0; i < COUNT_OF(layouts); i++) {
        const uint8_t key = new_key();
        const unsigned last = layouts[i][0] - 1;
        for (unsigned stage = 0; stage <= last; stage++)
            files[stage] = memfd_create("kept", MFD_CLOEXEC);
        assert_int_equal(cached_again(key, layouts[i]), 0);
        replica_close(&owner.at);
        assert_int_equal(cached_again(key, layouts[i]), 16 * BLOCKS);
        find_blocks(&owner, blocks);
        kvpool_unit(owner.at.stage[last].pool, blocks[5], 0, 1)[3] ^= 1;
        replica_close(&owner.at);
        assert_int_equal(cached_again(key, layouts[i]), 16 * 5);
        replica_close(&owner.at);
        assert_int_equal(ftruncate(files[last], 0), 0);
        assert_int_equal(cached_again(key, layouts[i]), 0);
        replica_close(&owner.at);
        for (unsigned stage = 0; stage <= last; stage++)
            close(files[stage]);
        memset(files, 0, sizeof(files));
    }
}

/* One of the owner's stages goes away while the others would lend; what they hold ends with the owner. */
static void a_lost_stage_of_the_owner_costs_a_recomputation(void **state)
{
    (void)state;
    open_both(PP2, PP2);
    pull(BLOCKS, NULL); /* all are joined */
    expect_equal();
    submit(&puller, 3, compute_prompt());
    owner.at.deaf = true;
    begin_pull(&puller, 3);
    pulls_stop(owner.at.stage[1].pulls);
    owner.at.deaf = false;
    turn_until(&puller, has_pulled);
    assert_int_equal(puller.at.last_good, 0);
    expect_tokens();
    assert_int_equal(puller.cached_tokens, 0);
    close_both();
}

/* At different moments of the pull. */
static void a_cancelled_pull_gives_all_back(void **state)
{
    (void)state;
    open_both(PP2, PP2);
    for (int i = 0; i < 12; i++) {
        submit(&puller, 4, compute_prompt());
        begin_pull(&puller, 4);
        for (int turns = 0; turns < i * i; turns++) {
            turn(&owner);
            turn(&puller);
        }
        engine_cancel(puller.at.engine, 4);
        pulls_cancel(puller.at.stage[0].pulls, 4);
        turn_until(&puller, has_finished);
        turn_until(&puller, holds_nothing);
        turn_until(&owner, holds_nothing);
    }
    pull(BLOCKS, NULL);
    expect_equal();
    close_both();
}

int main(void)
{
    struct link *link;
    struct error error = {0};
    const struct link_config config = {.devices = "lo"};
    if (crypto_init() != STATUS_OK)
        return 1;
    if (link_open(&config, &link, &error) != STATUS_OK) {
        printf("SKIP unit.worker.pulls_chain: %s\n", error.text);
        return 77;
    }
    link_close(link);
    static const enum model_type types[8] = {MODEL_Q8_0, MODEL_Q4_1, MODEL_Q8_0, MODEL_Q4_0,
                                             MODEL_F32,  MODEL_Q8_0, MODEL_Q4_1, MODEL_F32};
    model = random_model_new(9, types, false, true);
    run_alone();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocks_travel_between_all_layouts),
        cmocka_unit_test(damage_at_one_stage_is_noticed),
        cmocka_unit_test(a_running_stream_moves_behind_its_blocks),
        cmocka_unit_test(a_chain_that_comes_back_finds_its_blocks),
        cmocka_unit_test(a_lost_stage_of_the_owner_costs_a_recomputation),
        cmocka_unit_test(a_cancelled_pull_gives_all_back),
    };
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    replica_close(&alone.at);
    random_model_free(model);
    return failed;
}
