/* Promises of hot: what prompts have in common is found, conversations keep all but their last turn, and what is used
 * most stays. */
#include "base/mem.h"
#include "sched/routing/hot.h"
#include "tests/unit/sched/support.h"

/* `shared` blocks of one text, then others that nobody else has. */
static void see(struct hot *hot, uint8_t text, size_t shared, size_t count)
{
    static uint8_t others;
    uint8_t hashes[HOT_BLOCKS_MAX + 9][PREFIX_HASH_BYTES] = {0};
    others++;
    for (size_t i = 0; i < count; i++) {
        hashes[i][0] = text;
        hashes[i][1] = (uint8_t)i;
        hashes[i][2] = i < shared ? 0 : others;
        hashes[i][3] = 1;
    }
    hot_see(hot, &(struct residency){0}, (const uint8_t(*)[PREFIX_HASH_BYTES])hashes, count);
}

static void what_prompts_share_is_found(void **state)
{
    (void)state;
    struct hot *hot = mem_new(struct hot);
    see(hot, 1, 30, 40);
    assert_int_equal(hot->chains[0].shared, 0);
    see(hot, 1, 30, 33);
    see(hot, 2, 2, 2);
    see(hot, 1, 30, 50);
    assert_int_equal(hot->chains[0].shared, 30);
    assert_int_equal(hot->chains[0].uses, 3);
    see(hot, 1, 4, 50); /* a few common words do not make it shorter */
    assert_int_equal(hot->chains[0].shared, 30);
    mem_free(hot);
}

static void a_conversation_grows(void **state)
{
    (void)state;
    struct hot *hot = mem_new(struct hot);
    for (size_t turn = 1; turn <= 4; turn++)
        see(hot, 1, 10 * turn, 10 * turn);
    assert_int_equal(hot->chains[0].shared, 30);
    see(hot, 1, HOT_BLOCKS_MAX + 9, HOT_BLOCKS_MAX + 9); /* as far as it is counted */
    assert_int_equal(hot->chains[0].count, HOT_BLOCKS_MAX);
    see(hot, 1, 0, 0);
    assert_int_equal(hot->prompts, 5);
    mem_free(hot);
}

static void what_is_used_most_stays(void **state)
{
    (void)state;
    struct hot *hot = mem_new(struct hot);
    see(hot, 1, 20, 20);
    see(hot, 1, 20, 20);
    for (uint8_t text = 2; text < 200; text++)
        see(hot, text, 20, 20);
    assert_int_equal(hot->chains[0].shared, 20);
    assert_int_equal(hot->chains[0].hashes[0][0], 1);
    assert_int_equal(hot->chains[1].hashes[0][0], 199);
    for (size_t i = 1; i < HOT_CHAINS; i++)
        assert_true(hot->chains[i].uses <= hot->chains[i - 1].uses);
    mem_free(hot);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_prompts_share_is_found),
        cmocka_unit_test(a_conversation_grows),
        cmocka_unit_test(what_is_used_most_stays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
