/* Pins on a real sched/engine/kv, with chains that are published and dropped at once. */
#include "tests/unit/sched/support.h"

#include "base/hash.h"
#include "sched/engine/pins.h"
#include "tests/support/seeds.h"

enum { POOL = 96, LIMIT = 24, HOUR = 3600, A = 1, B = 2, C = 3 };

struct pool {
    struct kv kv;
    struct pins *pins;
};

static void pool_open(struct pool *pool)
{
    kv_init(&pool->kv, POOL);
    pool->pins = pins_new(&pool->kv);
    pins_limit(pool->pins, LIMIT);
}

static void pool_close(struct pool *pool)
{
    pins_free(pool->pins);
    kv_free(&pool->kv);
}

/* A tenant's chains all have the same first block. */
static void name_chain(uint8_t (*hashes)[PREFIX_HASH_BYTES], uint64_t tenant, uint64_t which, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t words[] = {tenant, i > 0 ? which : 0, i};
        store_u64le(hashes[i], hash_xx64(words, sizeof(words), 1));
        store_u64le(hashes[i] + 8, hash_xx64(words, sizeof(words), 2));
    }
}

static uint32_t cached(const struct pool *pool, uint64_t tenant, uint64_t which, uint32_t count)
{
    uint8_t hashes[POOL][PREFIX_HASH_BYTES];
    name_chain(hashes, tenant, which, count);
    return kv_match(&pool->kv, hashes, count).hits;
}

/* A request, which pins unless ttl_s is 0. Returns how many of its blocks are pinned. */
static uint32_t use(struct pool *pool, uint64_t tenant, uint64_t which, uint32_t count, uint32_t ttl_s)
{
    uint8_t hashes[POOL][PREFIX_HASH_BYTES];
    uint32_t blocks[POOL];
    const uint32_t hits = cached(pool, tenant, which, count);
    name_chain(hashes, tenant, which, count);
    for (uint32_t i = 0; i < count; i++) {
        blocks[i] = i < hits ? kv_share(&pool->kv, hashes[i])
                             : kv_publish(&pool->kv, kv_take(&pool->kv), i > 0 ? blocks[i - 1] : KV_NONE, hashes[i]);
    }
    const uint32_t pinned = ttl_s > 0 ? pins_add(pool->pins, tenant, blocks, count, 0, ttl_s) : 0;
    kv_drop(&pool->kv, blocks, count);
    kv_events_clear(&pool->kv);
    kv_check(&pool->kv);
    pins_check(pool->pins);
    return pinned;
}

static void flood(struct pool *pool)
{
    for (uint64_t i = 0; i < 10 * POOL / 16; i++)
        (void)use(pool, 100 + i, 0, 16, 0);
}

static void a_pin_survives_floods_until_its_time_is_over_and_each_use_renews_it(void **state)
{
    (void)state;
    struct pool pool;
    pool_open(&pool);
    assert_int_equal(use(&pool, A, 1, 10, 300), 10);
    assert_int_equal(use(&pool, B, 1, 10, 0), 0);
    pins_tick(pool.pins, 299);
    flood(&pool);
    assert_int_equal(cached(&pool, A, 1, 10), 10);
    assert_int_equal(cached(&pool, B, 1, 10), 0);
    assert_int_equal(use(&pool, A, 1, 6, 300), 6);
    pins_tick(pool.pins, 300);
    flood(&pool);
    assert_int_equal(cached(&pool, A, 1, 10), 6);
    assert_int_equal(pins_due_s(pool.pins), 599);
    pins_tick(pool.pins, 599);
    flood(&pool);
    assert_int_equal(cached(&pool, A, 1, 10), 0);
    assert_int_equal(pins_counts(pool.pins).pinned + pins_counts(pool.pins).evicted, 0);
    pool_close(&pool);
}

static void a_tenant_may_use_what_is_free_but_displaces_nobody_below_an_equal_share(void **state)
{
    (void)state;
    struct pool pool;
    pool_open(&pool);
    assert_int_equal(use(&pool, A, 1, 30, HOUR), LIMIT);
    assert_int_equal(use(&pool, A, 2, 5, HOUR), 1); /* the common first block */
    assert_int_equal(pins_counts(pool.pins).refused, 6 + 4);
    assert_int_equal(use(&pool, B, 1, 4, HOUR), 4);
    assert_int_equal(use(&pool, C, 1, 30, HOUR), 10);
    assert_int_equal(use(&pool, A, 1, 30, HOUR), 10);
    assert_int_equal(pins_counts(pool.pins).displaced, 14);
    flood(&pool);
    assert_int_equal(cached(&pool, B, 1, 4), 4);
    pins_limit(pool.pins, 12);
    flood(&pool);
    assert_int_equal(cached(&pool, A, 1, 30), 4);
    assert_int_equal(cached(&pool, B, 1, 4), 4);
    pool_close(&pool);
}

static void time_is_charged_once_and_lost_time_is_credited(void **state)
{
    (void)state;
    struct pool pool;
    pool_open(&pool);
    (void)use(&pool, A, 1, 10, HOUR);
    assert_int_equal(pins_bill(pool.pins, A), 160);
    (void)use(&pool, A, 1, 10, HOUR);
    (void)use(&pool, A, 1, 10, 300);
    assert_int_equal(pins_bill(pool.pins, A), 0);
    pins_tick(pool.pins, HOUR / 2);
    (void)use(&pool, A, 1, 10, HOUR);
    assert_int_equal(pins_bill(pool.pins, A), 80);
    (void)use(&pool, B, 1, POOL, 0); /* a stream that needs the whole pool */
    assert_int_equal(pins_counts(pool.pins).evicted, 10);
    (void)use(&pool, A, 1, 12, HOUR);
    assert_int_equal(pins_bill(pool.pins, A), 32);
    (void)use(&pool, B, 1, 40, HOUR);
    assert_int_equal(pins_bill(pool.pins, B), 12 * 16);
    pool_close(&pool);
}

/* Once all pins are over, each tenant has paid for the time that its blocks were pinned, or has credit for the rest. */
static void run_seed(uint64_t seed)
{
    enum { TENANTS = 4, ROUNDS = 120, STEP_S = HOUR / KV_BLOCK_TOKENS };
    struct pool pool;
    struct rng rng;
    uint64_t billed = 0, block_steps = 0;
    pool_open(&pool);
    rng_init(&rng, seed);
    for (uint64_t round = 0; round < ROUNDS + 20; round++) {
        const uint64_t tenant = 1 + rng_below(&rng, TENANTS);
        const uint32_t count = 1 + (uint32_t)rng_below(&rng, rng_below(&rng, 10) == 0 ? POOL : 20);
        pins_tick(pool.pins, round * STEP_S);
        if (round < ROUNDS) {
            const uint32_t pinned =
                use(&pool, tenant, rng_below(&rng, 3), count, STEP_S * (1 + (uint32_t)rng_below(&rng, 19)));
            assert_true(pinned == count || pins_room(pool.pins, tenant) == 0);
            billed += pins_bill(pool.pins, tenant);
        }
        block_steps += pins_counts(pool.pins).pinned;
    }
    assert_int_equal(pins_counts(pool.pins).pinned, 0);
    for (uint64_t tenant = 1; tenant <= TENANTS; tenant++) { /* a pin that is worth more than any credit */
        pins_tick(pool.pins, (tenant + 1) * 100 * HOUR);
        assert_int_equal(use(&pool, tenant, 0, LIMIT, 24 * HOUR), LIMIT);
        billed += pins_bill(pool.pins, tenant) - LIMIT * KV_BLOCK_TOKENS * 24;
    }
    assert_int_equal(billed, block_steps);
    pool_close(&pool);
}

static void whatever_happens_tenants_pay_for_just_the_time_that_they_had(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 40)
        run_seed(seed);
}

static void a_share_is_a_quarter_until_it_is_set(void **state)
{
    (void)state;
    uint32_t permille;
    assert_null(pins_read_share(BYTES_LITERAL(""), &permille));
    assert_int_equal(permille, 250);
    assert_null(pins_read_share(BYTES_LITERAL("0%"), &permille));
    assert_int_equal(permille, 0);
    assert_null(pins_read_share(BYTES_LITERAL("12.5%"), &permille));
    assert_int_equal(permille, 125);
    assert_non_null(pins_read_share(BYTES_LITERAL("101%"), &permille));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_pin_survives_floods_until_its_time_is_over_and_each_use_renews_it),
        cmocka_unit_test(a_tenant_may_use_what_is_free_but_displaces_nobody_below_an_equal_share),
        cmocka_unit_test(time_is_charged_once_and_lost_time_is_credited),
        cmocka_unit_test(whatever_happens_tenants_pay_for_just_the_time_that_they_had),
        cmocka_unit_test(a_share_is_a_quarter_until_it_is_set),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
