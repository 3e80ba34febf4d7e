/* Promises of the table of kept answers: what is found is what was put there, no bound is passed, and no owner pushes out
 * the others' answers. */
#include "base/rng.h"
#include "router/request/kept.h"
#include "tests/support/seeds.h"
#include "tests/unit/router/support.h"

enum { KEYS = 400, OWNERS = 5, IDS_MAX = 600 };

/* Its ids tell whose answer it is, and which one. */
static void put(struct kept *kept, unsigned key, unsigned owner, uint32_t version, size_t count, uint64_t until_us)
{
    uint8_t key_bytes[KEPT_KEY_BYTES] = {(uint8_t)key, (uint8_t)(key >> 8)},
            owner_bytes[KEPT_KEY_BYTES] = {(uint8_t)owner};
    uint32_t ids[IDS_MAX];
    for (size_t i = 0; i < count; i++) {
        ids[i] = version + (uint32_t)i;
    }
    kept_put(kept, key_bytes, owner_bytes, &(struct kept_answer){.ids = ids, .ids_count = count}, until_us);
}

static const struct kept_answer *find(const struct kept *kept, unsigned key, uint64_t now_us)
{
    return kept_find(kept, (const uint8_t[KEPT_KEY_BYTES]){(uint8_t)key, (uint8_t)(key >> 8)}, now_us);
}

static void an_answer_is_kept_until_it_is_too_old(void **state)
{
    (void)state;
    struct kept kept;
    kept_init(&kept, 1 << 20);
    put(&kept, 1, 1, 70, 3, 1000);
    assert_int_equal(find(&kept, 1, 999)->ids_count, 3);
    assert_int_equal(find(&kept, 1, 999)->ids[2], 72);
    assert_null(find(&kept, 2, 999));
    assert_null(find(&kept, 1, 1000));
    kept_pass(&kept, 999);
    assert_int_equal(kept.answers.count, 1);
    kept_pass(&kept, 1000);
    assert_int_equal(kept.answers.count, 0);
    assert_int_equal(kept.bytes, 0);
    kept_free(&kept);
}

static void an_embedding_is_kept(void **state)
{
    (void)state;
    const float vector[] = {0.25F, -1};
    const uint8_t key[KEPT_KEY_BYTES] = {1};
    struct kept kept;
    kept_init(&kept, 1 << 20);
    kept_put(&kept, key, key, &(struct kept_answer){.vector = vector, .vector_length = 2}, 9);
    assert_memory_equal(kept_find(&kept, key, 0)->vector, vector, sizeof(vector));
    kept_free(&kept);
}

static void who_has_the_most_gives_way(void **state)
{
    (void)state;
    struct kept kept;
    kept_init(&kept, 64 << 10);
    put(&kept, 0, 1, 0, 10, 1000);
    for (unsigned key = 1; key < KEYS; key++) {
        put(&kept, key, 2, 0, 100, 1000);
    }
    assert_non_null(find(&kept, 0, 0));
    assert_null(find(&kept, 1, 0));
    assert_non_null(find(&kept, KEYS - 1, 0));
    kept_free(&kept);
}

static void what_is_too_large_pushes_nobody_out(void **state)
{
    (void)state;
    struct kept kept;
    kept_init(&kept, 8 << 10);
    put(&kept, 0, 1, 0, 10, 1000);
    put(&kept, 1, 1, 0, IDS_MAX, 1000);
    assert_non_null(find(&kept, 0, 0));
    assert_null(find(&kept, 1, 0));
    put(&kept, 0, 1, 0, IDS_MAX, 1000); /* the earlier answer was not the last word */
    assert_null(find(&kept, 0, 0));
    assert_int_equal(kept.bytes, 0);
    kept_free(&kept);
}

static void without_room_nothing_is_kept(void **state)
{
    (void)state;
    struct kept kept;
    kept_init(&kept, 0);
    put(&kept, 0, 1, 0, 1, 1000);
    assert_null(find(&kept, 0, 0));
    kept_free(&kept);
}

/* Against an array that remembers everything. */
static void random_traffic_stays_within_its_bound(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 0, 20) {
        struct {
            uint32_t version;
            uint64_t until_us;
        } last[KEYS] = {0};
        struct kept kept;
        struct rng rng;
        uint64_t now_us = 0, found = 0;
        rng_init(&rng, seed);
        const size_t bytes_max = (4 + rng_below(&rng, 200)) << 10;
        kept_init(&kept, bytes_max);
        for (uint32_t step = 1; step < 5000; step++) {
            const unsigned key = (unsigned)rng_below(&rng, KEYS);
            now_us += rng_below(&rng, 3);
            if (rng_below(&rng, 2) == 0) {
                last[key].version = step;
                last[key].until_us = now_us + rng_below(&rng, 2000);
                put(&kept, key, key % OWNERS, step, rng_below(&rng, IDS_MAX), last[key].until_us);
            } else if (rng_below(&rng, 50) == 0) {
                kept_pass(&kept, now_us);
            }
            const struct kept_answer *answer = find(&kept, key, now_us);
            if (answer != NULL) {
                found++;
                assert_true(now_us < last[key].until_us);
                assert_true(answer->ids_count == 0 || answer->ids[0] == last[key].version);
            }
            assert_true(kept.bytes <= bytes_max);
        }
        assert_true(found > 0);
        kept_pass(&kept, UINT64_MAX);
        assert_int_equal(kept.bytes, 0);
        assert_int_equal(kept.owners.count, 0);
        kept_free(&kept);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_answer_is_kept_until_it_is_too_old),
        cmocka_unit_test(an_embedding_is_kept),
        cmocka_unit_test(who_has_the_most_gives_way),
        cmocka_unit_test(what_is_too_large_pushes_nobody_out),
        cmocka_unit_test(without_room_nothing_is_kept),
        cmocka_unit_test(random_traffic_stays_within_its_bound),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
