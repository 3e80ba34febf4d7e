/* Look-up finds the longest match, votes among equals, and stays within its capacity. */
#include "tests/unit/sched/support.h"

#include "sched/engine/lookup.h"

/* Each character is a token; '|' is a break. */
static uint32_t ids_of(const char *text, uint32_t *ids)
{
    uint32_t count = 0;
    for (; text[count] != '\0'; count++)
        ids[count] = text[count] == '|' ? LOOKUP_BREAK : (uint32_t)text[count];
    return count;
}

static void append(struct lookup *lookup, const char *text)
{
    uint32_t ids[256];
    lookup_append(lookup, ids, ids_of(text, ids));
}

static struct lookup_match find(struct lookup *lookup, const char *context)
{
    uint32_t ids[256];
    return lookup_find(lookup, ids, ids_of(context, ids));
}

static void test_the_longest_match_wins_and_equals_vote(void **state)
{
    (void)state;
    static const struct {
        const char *text, *context;
        struct lookup_match match;
    } cases[] = {
        {"", "a", {0}},
        {"abc", "x", {0}},
        {"abc", "abc", {0}}, /* nothing follows it */
        {"ab|c", "ab", {0}},
        {"abcX bcY cZ", "abc", {3, 'X', LOOKUP_ALONE}},
        {"abcX bcY cZ", "-bc", {2, 'Y', LOOKUP_DISPUTED}},
        {"aX aX aX aY", "a", {1, 'X', LOOKUP_AGREED}},
        {"0123456789X 789a 789b 789c 789d 789e 789f 789g 789h 789i 789j 789k 789l 789m 789n 789o 789p 789q",
         "0123456789",
         {10, 'X', LOOKUP_ALONE}}, /* behind more short matches than a search visits */
        {"the quick brown fox jumps over the lazy dog.",
         "the quick brown fox jumps over the lazy dog",
         {LOOKUP_LENGTH_MAX, '.', LOOKUP_ALONE}},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct lookup lookup;
        lookup_init(&lookup, 256);
        append(&lookup, cases[i].text);
        const struct lookup_match match = find(&lookup, cases[i].context);
        assert_memory_equal(&match, &cases[i].match, sizeof(match));
        lookup_free(&lookup);
    }
}

static void test_a_full_text_drops_its_older_half(void **state)
{
    (void)state;
    struct lookup lookup;
    lookup_init(&lookup, 8);
    append(&lookup, "abcdefgh");
    assert_int_equal(find(&lookup, "a").id, 'b');
    append(&lookup, "ij");
    assert_int_equal(find(&lookup, "a").length, 0);
    assert_int_equal(find(&lookup, "efgh").id, 'i');
    append(&lookup, "12345678");
    assert_int_equal(lookup.count, 8);
    assert_int_equal(find(&lookup, "i").length, 0);
    lookup_free(&lookup);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_longest_match_wins_and_equals_vote),
        cmocka_unit_test(test_a_full_text_drops_its_older_half),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
