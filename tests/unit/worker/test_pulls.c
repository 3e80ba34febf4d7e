/* worker/engine/links/pulls: blocks travel between two link threads over the real link; this file plays both engines.
 * What arrives is what was lent, damage and absence are noticed, and whatever ends early gives every block back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "base/rng.h"
#include "worker/engine/links/pulls.h"

enum { BLOCKS = 40, CHAIN = 20, LONG_CHAIN = 131072 / 16, DEADLINE_MS = 10000 };

static uint32_t pool_blocks = BLOCKS;
static struct kvpool_shape shape = {.layers = 4, .kv_heads = 2, .head_dim = 64, .type = DECODER_KV_F16};

struct side {
    struct kvpool pool;
    struct pulls *pulls;
    sem_t ready;
    uint32_t pinned; /* blocks held for the other side */
    int nice;        /* of its link thread */
};

static struct side owner, puller;
static uint8_t hashes[LONG_CHAIN][16];

static void on_notify(void *context)
{
    struct side *side = context;
    side->nice = getpriority(PRIO_PROCESS, 0); /* of the thread that calls */
    sem_post(&side->ready);
}

static void open_side(struct side *side, const char *name, uint8_t token, uint8_t salt)
{
    struct error error = {0};
    *side = (struct side){0};
    assert_int_equal(sem_init(&side->ready, 0, 0), 0);
    assert_int_equal(kvpool_open(&side->pool, &shape, pool_blocks, 0, NULL, &error), STATUS_OK);
    const struct pulls_config config = {.host = "127.0.0.1",
                                        .token = {token},
                                        .epoch = 5,
                                        .incarnation = 1 + token,
                                        .replica = name,
                                        .notify = on_notify,
                                        .context = side};
    const struct pulls_memory memory = {.pool = &side->pool, .salt = {salt}};
    if (pulls_open(&config, &side->pulls, &error) != STATUS_OK ||
        pulls_start(side->pulls, &memory, &error) != STATUS_OK)
        fail_msg("%s", error.text);
}

static void close_side(struct side *side)
{
    pulls_close(side->pulls);
    kvpool_close(&side->pool);
    sem_destroy(&side->ready);
}

static void introduce(uint8_t token, uint64_t epoch)
{
    struct pulls_sibling sibling = {.epoch = epoch, .token = {token}, .stages_count = 1};
    snprintf(sibling.replica, sizeof(sibling.replica), "m/1");
    snprintf(sibling.stages[0].host, sizeof(sibling.stages[0].host), "127.0.0.1");
    sibling.stages[0].port = pulls_port(owner.pulls);
    pulls_set_siblings(puller.pulls, &sibling, 1);
}

/* Block i of the owner's chain lies in its block 2 · i; the first `there` of them are sealed. */
static void fill_owner(uint32_t there)
{
    struct rng rng;
    static const uint8_t no_parent[16];
    rng_init(&rng, 8);
    for (uint32_t i = 0; i < MAX_OF(there, (uint32_t)CHAIN); i++) {
        store_u32le(hashes[i], i + 1);
        uint8_t *bytes = owner.pool.memory + (size_t)(2 * i) * owner.pool.block_bytes;
        kvpool_unseal(&owner.pool, 2 * i);
        for (size_t at = 0; at < owner.pool.block_bytes; at += 8)
            store_u64le(bytes + at, rng_u64(&rng));
        if (i < there)
            kvpool_seal(&owner.pool, 2 * i, hashes[i], i == 0 ? no_parent : hashes[i - 1]);
    }
}

/* The owner's engine: pins what is sealed. */
static void serve(struct pulls_result *result)
{
    uint32_t blocks[LONG_CHAIN], count = 0;
    if (result->kind == PULLS_UNPIN) {
        owner.pinned -= result->count;
    } else {
        assert_int_equal(result->kind, PULLS_PIN);
        while (count < result->count && kvpool_sealed(&owner.pool, 2 * count, NULL, NULL)) {
            assert_memory_equal(result->hashes[count], hashes[count], 16);
            blocks[count] = 2 * count;
            count++;
        }
        owner.pinned += count;
        pulls_pinned(owner.pulls, result->id, blocks, count);
    }
    pulls_result_free(result);
}

static struct pulls_result *wait_for(struct side *side)
{
    struct timespec until;
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += DEADLINE_MS / 1000;
    assert_int_equal(sem_timedwait(&side->ready, &until), 0);
    struct pulls_result *result = pulls_receive(side->pulls);
    assert_non_null(result);
    return result;
}

static uint32_t receive_pulled(uint64_t handle)
{
    struct pulls_result *result = wait_for(&puller);
    assert_int_equal(result->kind, PULLS_PULLED);
    assert_int_equal(result->id, handle);
    uint32_t good = result->good;
    pulls_result_free(result);
    return good;
}

static const uint32_t TARGETS[CHAIN] = {39, 1, 38, 3, 37, 5, 36, 7, 35, 9, 34, 11, 33, 13, 32, 15, 31, 17, 30, 19};

/* Blocks [first, first + count) of the chain, while the owner's engine answers, however late. */
static uint32_t pull(uint32_t first, uint32_t count)
{
    static uint64_t handles;
    pulls_note_step(puller.pulls, DEADLINE_MS * 1000);
    pulls_begin(puller.pulls, ++handles, "m/1", (const uint8_t(*)[16])hashes, first, count, TARGETS + first);
    serve(wait_for(&owner));
    uint32_t good = receive_pulled(handles);
    pulls_note_step(puller.pulls, 0);
    while (owner.pinned > 0)
        serve(wait_for(&owner));
    return good;
}

static struct pulls_result *receive(struct side *side)
{
    if (sem_trywait(&side->ready) != 0)
        return NULL;
    struct pulls_result *result = pulls_receive(side->pulls);
    assert_non_null(result);
    return result;
}

/* The owner's engine answers until the puller has a result and nothing is held for it. */
static uint32_t serve_until_pulled(void)
{
    struct pulls_result *pulled = NULL;
    while (pulled == NULL || owner.pinned > 0) {
        struct pulls_result *asked = receive(&owner);
        if (asked != NULL)
            serve(asked);
        if (pulled == NULL)
            pulled = receive(&puller);
        sched_yield();
    }
    const uint32_t good = pulled->good;
    pulls_result_free(pulled);
    return good;
}

/* Until a block has come: a busy machine may take longer to join them than a pull waits. */
static void meet(void)
{
    const uint64_t end_us = clock_mono_us() + DEADLINE_MS * 1000;
    fill_owner(CHAIN);
    for (uint64_t handle = 1000; clock_mono_us() < end_us; handle++) {
        pulls_begin(puller.pulls, handle, "m/1", (const uint8_t(*)[16])hashes, 0, 1, TARGETS);
        if (serve_until_pulled() == 1)
            return;
    }
    fail_msg("they have not met in %d ms", DEADLINE_MS);
}

static void assert_arrived(uint32_t first, uint32_t good)
{
    for (uint32_t i = first; i < first + good; i++)
        assert_memory_equal(puller.pool.memory + (size_t)TARGETS[i] * puller.pool.block_bytes,
                            owner.pool.memory + (size_t)(2 * i) * owner.pool.block_bytes, owner.pool.block_bytes);
}

static int set_up(void **state)
{
    (void)state;
    assert_int_equal(crypto_init(), STATUS_OK);
    open_side(&owner, "m/1", 1, 7);
    open_side(&puller, "m/2", 2, 7);
    introduce(1, 5);
    meet();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    close_side(&puller);
    close_side(&owner);
    return 0;
}

static void blocks_arrive(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    assert_int_equal(pull(0, CHAIN), CHAIN);
    assert_arrived(0, CHAIN);
    assert_int_equal(pull(5, 3), 3);
    assert_arrived(5, 3);
    struct pull_link link;
    assert_true(pulls_knows(puller.pulls, "m/1", &link));
    assert_false(pulls_knows(puller.pulls, "m/9", &link));
    assert_true(pulls_counters(puller.pulls)->pulled_blocks >= CHAIN + 3);
}

static void only_what_is_there_arrives(void **state)
{
    (void)state;
    fill_owner(7);
    assert_int_equal(pull(4, 10), 3);
    assert_arrived(4, 3);
    assert_int_equal(pull(7, 5), 0);
}

/* A byte that changed behind its seal: the blocks before it are good. */
static void damage_is_noticed(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    owner.pool.memory[(size_t)(2 * 9) * owner.pool.block_bytes + 1000] ^= 1;
    assert_int_equal(pull(2, 15), 7);
    assert_arrived(2, 7);
    assert_int_equal(pulls_counters(puller.pulls)->damaged_blocks, 1);
}

static void strangers_get_nothing(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    static const struct {
        uint8_t token;
        uint64_t epoch;
    } wrong[] = {{3, 5}, {1, 6}};
    for (size_t i = 0; i < 2; i++) {
        introduce(wrong[i].token, wrong[i].epoch);
        pulls_begin(puller.pulls, 70 + i, "m/1", (const uint8_t(*)[16])hashes, 0, 4, TARGETS);
        assert_int_equal(receive_pulled(70 + i), 0);
    }
    assert_null(pulls_receive(owner.pulls)); /* its engine was asked for nothing */
    pulls_begin(puller.pulls, 80, "m/nobody", (const uint8_t(*)[16])hashes, 0, 4, TARGETS);
    assert_int_equal(receive_pulled(80), 0);
}

/* Blocks of another model, KV type or numerics class are other blocks, whatever their names. */
static void another_salt_is_another_cache(void **state)
{
    (void)state;
    close_side(&owner);
    open_side(&owner, "m/1", 1, 8);
    introduce(1, 5);
    fill_owner(CHAIN);
    pulls_begin(puller.pulls, 1, "m/1", (const uint8_t(*)[16])hashes, 0, 4, TARGETS);
    assert_int_equal(receive_pulled(1), 0);
    assert_null(pulls_receive(owner.pulls));
}

/* An owner whose engine says nothing costs its deadline, and a cancelled pull ends at once. */
static void silence_and_cancel_end_a_pull(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    assert_int_equal(pull(0, 1), 1); /* they are joined */
    uint64_t begin_us = clock_mono_us();
    pulls_begin(puller.pulls, 90, "m/1", (const uint8_t(*)[16])hashes, 0, 4, TARGETS);
    struct pulls_result *asked = wait_for(&owner);
    assert_int_equal(receive_pulled(90), 0);
    assert_true(clock_mono_us() - begin_us >= 250000);
    serve(asked); /* too late: it was told that the pull is over, and gives back at once */
    while (owner.pinned > 0)
        serve(wait_for(&owner));
    pulls_note_step(puller.pulls, 250000); /* its engine's steps may be as long as ours */
    begin_us = clock_mono_us();
    pulls_begin(puller.pulls, 92, "m/1", (const uint8_t(*)[16])hashes, 0, 4, TARGETS);
    asked = wait_for(&owner);
    assert_int_equal(receive_pulled(92), 0);
    assert_true(clock_mono_us() - begin_us >= 700000);
    serve(asked);
    while (owner.pinned > 0)
        serve(wait_for(&owner));
    pulls_note_step(puller.pulls, 60000000); /* far longer than it takes to cancel one */
    begin_us = clock_mono_us();
    pulls_begin(puller.pulls, 91, "m/1", (const uint8_t(*)[16])hashes, 0, 4, TARGETS);
    asked = wait_for(&owner);
    pulls_cancel(puller.pulls, 91);
    assert_int_equal(receive_pulled(91), 0);
    assert_true(clock_mono_us() - begin_us < 60000000);
    pulls_note_step(puller.pulls, 0);
    serve(asked);
    while (owner.pinned > 0)
        serve(wait_for(&owner));
    assert_int_equal(pull(0, 6), 6); /* nothing of it stays behind */
    assert_arrived(0, 6);
}

/* The owner's engine is in a step of 3 s, its first long one. */
static void an_owner_answers_as_long_as_the_puller_waits(void **state)
{
    (void)state;
    pulls_note_step(puller.pulls, DEADLINE_MS * 1000);
    pulls_begin(puller.pulls, 1, "m/1", (const uint8_t(*)[16])hashes, 0, CHAIN, TARGETS);
    struct pulls_result *asked = wait_for(&owner);
    struct timespec step_end;
    clock_gettime(CLOCK_REALTIME, &step_end);
    step_end.tv_sec += 3;
    assert_int_equal(sem_timedwait(&puller.ready, &step_end), -1); /* it has not given up */
    serve(asked);
    assert_int_equal(serve_until_pulled(), CHAIN);
    assert_arrived(0, CHAIN);
}

/* The owner goes away in the middle; then it comes back as another. */
static void a_lost_owner_ends_a_pull(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    assert_int_equal(pull(0, 1), 1);
    pulls_begin(puller.pulls, 5, "m/1", (const uint8_t(*)[16])hashes, 0, CHAIN, TARGETS);
    pulls_result_free(wait_for(&owner)); /* it has heard the question */
    close_side(&owner);
    assert_int_equal(receive_pulled(5), 0);
    open_side(&owner, "m/1", 1, 7);
    introduce(1, 5);
    meet();
    assert_int_equal(pull(0, CHAIN), CHAIN);
}

/* The sibling does not let us in yet, as one that has not heard of us: the pull waits for the next dial while it has
 * time, instead of ending with the first. */
static void a_dial_that_leads_nowhere_ends_no_pull(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    assert_int_equal(pull(0, 1), 1);
    const uint16_t port = pulls_port(owner.pulls);
    close_side(&owner);
    const struct pulls_sibling nobody = {
        .replica = "m/1", .epoch = 6, .token = {1}, .stages_count = 1, .stages = {{"127.0.0.1", port, 2}}};
    pulls_set_siblings(puller.pulls, &nobody, 1);
    const uint64_t begin_us = clock_mono_us();
    pulls_begin(puller.pulls, 8, "m/1", (const uint8_t(*)[16])hashes, 0, CHAIN, TARGETS);
    assert_int_equal(receive_pulled(8), 0);
    assert_true(clock_mono_us() - begin_us >= 250000); /* its own deadline, not the refusal */
    open_side(&owner, "m/1", 1, 7);
    introduce(1, 5);
    meet();
    assert_int_equal(pull(0, CHAIN), CHAIN);
}

/* The puller goes away: what it was lent is given back. */
static void a_lost_puller_frees_what_it_was_lent(void **state)
{
    (void)state;
    fill_owner(CHAIN);
    assert_int_equal(pull(0, 1), 1);
    pulls_begin(puller.pulls, 6, "m/1", (const uint8_t(*)[16])hashes, 0, CHAIN, TARGETS);
    struct pulls_result *asked = wait_for(&owner);
    close_side(&puller);
    serve(asked);
    while (owner.pinned > 0)
        serve(wait_for(&owner));
    open_side(&puller, "m/2", 2, 7);
}

/* Who decodes on the same core has most of it. */
static void link_threads_give_way(void **state)
{
    (void)state;
    const int below = MIN_OF(getpriority(PRIO_PROCESS, 0) + PULLS_NICE, 19);
    fill_owner(CHAIN);
    assert_int_equal(pull(0, 1), 1);
    assert_int_equal(owner.nice, below);
    assert_int_equal(puller.nice, below);
}

/* The seal has the checksums that were compared: it does not vouch for a byte that has changed since. */
static void a_fetched_block_is_not_hashed_again(void **state)
{
    (void)state;
    assert_int_equal(pull(0, 2), 2);
    kvpool_block(&puller.pool, TARGETS[1])[0] ^= 1;
    for (size_t i = 0; i < 2; i++) {
        kvpool_seal(&puller.pool, TARGETS[i], hashes[i], hashes[i]);
        assert_int_equal(kvpool_verify(&puller.pool, TARGETS[i]), i == 0);
    }
}

/* A second pull, of the blocks before it, overtakes the first. */
static void a_block_is_lent_when_its_device_has_saved_it(void **state)
{
    (void)state;
    pulls_note_step(puller.pulls, DEADLINE_MS * 1000);
    pulls_begin(puller.pulls, 1, "m/1", (const uint8_t(*)[16])hashes, 1, 1, TARGETS + 1);
    struct pulls_result *asked = wait_for(&owner);
    kvpool_expect(&owner.pool, 2);
    pulls_pinned(owner.pulls, asked->id, (const uint32_t[]){0, 2}, 2);
    pulls_result_free(asked);
    pulls_begin(puller.pulls, 2, "m/1", (const uint8_t(*)[16])hashes, 0, 1, TARGETS);
    serve(wait_for(&owner));
    assert_int_equal(receive_pulled(2), 1);
    kvpool_deliver(&owner.pool, 2);
    assert_int_equal(receive_pulled(1), 1);
}

/* The layers and heads of a 70B model, whose offers hold 816 blocks, with tiny units. */
static int set_up_long(void **state)
{
    shape = (struct kvpool_shape){.layers = 80, .kv_heads = 8, .unit_bytes = 16};
    pool_blocks = 2 * LONG_CHAIN;
    return set_up(state);
}

static void a_prefix_of_128k_tokens_comes_in_rounds(void **state)
{
    (void)state;
    static uint32_t targets[LONG_CHAIN];
    for (uint32_t i = 0; i < LONG_CHAIN; i++)
        targets[i] = i;
    fill_owner(LONG_CHAIN);
    pulls_note_step(owner.pulls, DEADLINE_MS * 1000);
    pulls_note_step(puller.pulls, DEADLINE_MS * 1000);
    pulls_begin(puller.pulls, 1, "m/1", (const uint8_t(*)[16])hashes, 0, LONG_CHAIN, targets);
    assert_int_equal(serve_until_pulled(), LONG_CHAIN);
    for (uint32_t i = 0; i < LONG_CHAIN; i++)
        assert_true(memcmp(kvpool_block(&puller.pool, i), kvpool_block(&owner.pool, 2 * i), owner.pool.block_bytes) ==
                    0);
    kvpool_block(&owner.pool, 2 * 5900)[0] ^= 1; /* in the second round */
    pulls_begin(puller.pulls, 2, "m/1", (const uint8_t(*)[16])hashes, 5000, 3000, targets);
    assert_int_equal(serve_until_pulled(), 900);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(blocks_arrive, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_what_is_there_arrives, set_up, tear_down),
        cmocka_unit_test_setup_teardown(damage_is_noticed, set_up, tear_down),
        cmocka_unit_test_setup_teardown(strangers_get_nothing, set_up, tear_down),
        cmocka_unit_test_setup_teardown(another_salt_is_another_cache, set_up, tear_down),
        cmocka_unit_test_setup_teardown(silence_and_cancel_end_a_pull, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_owner_answers_as_long_as_the_puller_waits, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_lost_owner_ends_a_pull, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_dial_that_leads_nowhere_ends_no_pull, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_lost_puller_frees_what_it_was_lent, set_up, tear_down),
        cmocka_unit_test_setup_teardown(link_threads_give_way, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_fetched_block_is_not_hashed_again, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_block_is_lent_when_its_device_has_saved_it, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_prefix_of_128k_tokens_comes_in_rounds, set_up_long,
                                        tear_down), /* last: it changes the shape */
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
