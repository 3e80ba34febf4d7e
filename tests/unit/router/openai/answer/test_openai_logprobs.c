/* Log-probabilities in both of the API's shapes, for tokens with whole characters, parts of them, and no text at all. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "router/openai/answer/openai_logprobs.h"
#include "tests/unit/router/support.h"

static struct vocab_token tokens[] = {
    {.piece = {(const uint8_t *)"hi", 2}, .bytes = {(const uint8_t *)"hi", 2}},
    {.piece = {(const uint8_t *)"x", 1}, .bytes = {(const uint8_t *)"\xc3", 1}}, /* half of an \u00e9 */
    {.piece = {(const uint8_t *)"<end>", 5}, .kind = VOCAB_CONTROL},
};
static const struct vocab vocab = {.tokens = tokens, .count = COUNT_OF(tokens)};

static void add(struct logprobs *logprobs, uint32_t id, float value, uint32_t best)
{
    const uint32_t ids[] = {id, best};
    const float values[] = {value, -0.1F};
    logprobs_add(logprobs, &vocab, &(struct logprobs_token){.count = 2, .ids = ids, .logprobs = values});
}

static void expect(struct logprobs *logprobs, const char *wanted)
{
    struct buf out;
    buf_init(&out, 1 << 16);
    logprobs_write(logprobs, &out);
    assert_string_equal(buf_text(&out), wanted);
    buf_free(&out);
}

static void chats_have_a_list_of_tokens(void **state)
{
    (void)state;
    struct logprobs logprobs;
    logprobs_init(&logprobs, OPENAI_CHAT);
    expect(&logprobs, "null");
    add(&logprobs, 0, -0.1F, 0);
    add(&logprobs, 2, -INFINITY, 1);
    expect(&logprobs,
           "{\"content\":[{\"token\":\"hi\",\"logprob\":-0.1,\"bytes\":[104,105],\"top_logprobs\":[{\"token\":"
           "\"hi\",\"logprob\":-0.1,\"bytes\":[104,105]}]},{\"token\":\"<end>\",\"logprob\":-9999.0,\"bytes\":[],"
           "\"top_logprobs\":[{\"token\":\"\uFFFD\",\"logprob\":-0.1,\"bytes\":[195]}]}],\"refusal\":null}");
    expect(&logprobs, "null"); /* each comes once */
    logprobs_free(&logprobs);
}

static void completions_have_four_lists(void **state)
{
    (void)state;
    struct logprobs logprobs;
    logprobs_init(&logprobs, OPENAI_COMPLETION);
    add(&logprobs, 0, -0.1F, 0);
    add(&logprobs, 1, -2.5F, 0);
    expect(&logprobs,
           "{\"tokens\":[\"hi\",\"bytes:\\\\xc3\"],\"token_logprobs\":[-0.1,-2.5],\"top_logprobs\":[{\"hi\":-0.1},"
           "{\"bytes:\\\\xc3\":-2.5,\"hi\":-0.1}],\"text_offset\":[0,2]}");
    add(&logprobs, 0, -0.25F, 0);
    expect(&logprobs, "{\"tokens\":[\"hi\"],\"token_logprobs\":[-0.25],\"top_logprobs\":[{\"hi\":-0.1}],"
                      "\"text_offset\":[3]}");
    logprobs_free(&logprobs);
}

static void values_are_the_shortest_that_read_back(void **state)
{
    (void)state;
    for (float value = -5e-5F; value > -2e4F; value *= 1.003F) {
        struct logprobs logprobs;
        char wanted[32] = "";
        for (int digits = 1; digits <= 9 && strtof(wanted, NULL) != value; digits++) {
            (void)snprintf(wanted, sizeof(wanted), "%.*g", digits, (double)value);
        }
        logprobs_init(&logprobs, OPENAI_COMPLETION);
        add(&logprobs, 0, value, 0);
        assert_string_equal(buf_text(&logprobs.values), wanted);
        logprobs_free(&logprobs);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(chats_have_a_list_of_tokens),
        cmocka_unit_test(completions_have_four_lists),
        cmocka_unit_test(values_are_the_shortest_that_read_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
