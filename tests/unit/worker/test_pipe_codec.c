/* Plans as bytes: what is read is what was written, masks and adjustments where rows have them; every cut and every count that does not
 * fit is refused, and nothing is read beyond the bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "worker/engine/group/pipe_codec.h"

enum { ROWS = 3, TOKENS = 9, BLOCKS = 4, WORDS = 5 };

static const struct pipe_limits limits = {ROWS, TOKENS, BLOCKS, WORDS};
static const uint32_t ids[TOKENS] = {7, 8, 9, 10, 11, 12, 13, 14, 15}, blocks[BLOCKS] = {3, 1, 4, 1},
                      mask[WORDS] = {1, 0x80000000, 0, 0xffffffff, 5};

static const struct plan_adjust adjusts[] = {{.id = 4, .bias = 2, .repetition = 1.5f, .less = 1},
                                             {.id = 9, .bias = -3, .repetition = 1}};

static const struct plan_row rows[ROWS] = {
    {.slot = 2, .reset = true, .position = 32, .count = 4, .ids = ids, .new_blocks = blocks, .new_blocks_count = 4},
    {.slot = 0,
     .position = 5,
     .count = 1,
     .ids = ids + 4,
     .want_token = true,
     .sampling = {.temperature = 0.5f, .top_k = 3, .top_p = 0.9f, .min_p = 0.1f, .seed = 1ull << 60, .choice = 2},
     .mask = mask,
     .adjusts = adjusts,
     .adjusts_count = 2,
     .scores = 21},
    {.slot = 1,
     .position = 6,
     .count = 4,
     .ids = ids + 5,
     .window = {blocks, 4},
     .window_first = 3,
     .save = {blocks + 1, 2},
     .save_at = 8,
     .journal = 1,
     .want_token = true,
     .adjusts = adjusts + 1,
     .adjusts_count = 1},
};
static const struct plan plan = {
    .epoch = 5, .step = 77, .expected_us = 1234, .rows = rows, .rows_count = ROWS, .tokens = TOKENS};

static struct pipe_plan open_plan(uint32_t mask_words)
{
    struct pipe_plan out;
    struct pipe_limits own = limits;
    own.mask_words = mask_words;
    pipe_plan_open(&out, &own);
    return out;
}

static void assert_blocks_equal(struct plan_blocks got, struct plan_blocks want)
{
    assert_int_equal(got.count, want.count);
    for (uint32_t i = 0; i < want.count; i++)
        assert_int_equal(got.ids[i], want.ids[i]);
}

static void what_is_read_is_what_was_written(void **state)
{
    (void)state;
    for (uint32_t words = 0; words <= WORDS; words += WORDS) {
        struct buf bytes;
        struct error error;
        struct pipe_plan out = open_plan(words);
        buf_init(&bytes, 4096);
        pipe_plan_write(&bytes, &plan, words);
        assert_int_equal(pipe_plan_read(buf_bytes(&bytes), &out, &error), STATUS_OK);
        assert_int_equal(out.plan.epoch, 5);
        assert_int_equal(out.plan.step, 77);
        assert_int_equal(out.plan.expected_us, 1234);
        assert_int_equal(out.plan.rows_count, ROWS);
        for (size_t i = 0; i < ROWS; i++) {
            const struct plan_row *row = &out.plan.rows[i];
            assert_int_equal(row->slot, rows[i].slot);
            assert_int_equal(row->reset, rows[i].reset);
            assert_int_equal(row->want_token, rows[i].want_token);
            assert_int_equal(row->scores, rows[i].scores);
            assert_int_equal(row->position, rows[i].position);
            assert_int_equal(row->count, rows[i].count);
            assert_memory_equal(row->ids, rows[i].ids, 4 * rows[i].count);
            assert_int_equal(row->new_blocks_count, rows[i].new_blocks_count);
            for (uint32_t j = 0; j < row->new_blocks_count; j++)
                assert_int_equal(row->new_blocks[j], blocks[j]);
            assert_int_equal(row->window_first, rows[i].window_first);
            assert_int_equal(row->save_at, rows[i].save_at);
            assert_int_equal(row->journal, rows[i].journal);
            assert_blocks_equal(row->window, rows[i].window);
            assert_blocks_equal(row->load, rows[i].load);
            assert_blocks_equal(row->save, rows[i].save);
            assert_memory_equal(&row->sampling, &rows[i].sampling, sizeof(row->sampling));
            assert_int_equal(row->adjusts_count, words > 0 ? rows[i].adjusts_count : 0);
            if (row->adjusts_count > 0)
                assert_memory_equal(row->adjusts, rows[i].adjusts, row->adjusts_count * sizeof(*row->adjusts));
            if (words > 0 && rows[i].mask != NULL)
                assert_memory_equal(row->mask, mask, sizeof(mask));
            else
                assert_null(row->mask);
        }
        pipe_plan_close(&out);
        buf_free(&bytes);
    }
}

static void results_bring_scores_where_rows_have_them(void **state)
{
    (void)state;
    uint32_t drawn[ROWS] = {5, 6, 7}, read_ids[ROWS];
    struct plan_scores scores[ROWS] = {{.count = 0},
                                       {.count = 2, .ids = {6, 9}, .logprobs = {-1, -0.5f}},
                                       {.count = 0}},
                       read[ROWS];
    const struct plan_result result = {.ids = drawn, .scores = scores};
    struct plan_result out = {.ids = read_ids, .scores = read};
    struct buf bytes;
    buf_init(&bytes, 4096);
    pipe_result_write(&bytes, &result, ROWS);
    assert_true(pipe_result_read(buf_bytes(&bytes), &out, ROWS));
    assert_memory_equal(read_ids, drawn, sizeof(drawn));
    assert_true(read[0].count == 0 && read[1].count == 2 && read[2].count == 0);
    assert_true(read[1].ids[1] == 9 && read[1].logprobs[0] == -1 && read[1].logprobs[1] == -0.5f);
    for (size_t length = 0; length < bytes.length; length++) {
        if (length != sizeof(drawn)) /* that is a result without scores */
            assert_false(pipe_result_read(bytes_of(bytes.data, length), &out, ROWS));
    }
    out.scores = NULL;
    assert_false(pipe_result_read(buf_bytes(&bytes), &out, ROWS));
    buf_free(&bytes);
}

static void results_bring_vectors_where_rows_have_ids(void **state)
{
    (void)state;
    enum { LENGTH = 5 };
    uint32_t drawn[ROWS] = {0, UINT32_MAX, 0}, read_ids[ROWS];
    float vectors[ROWS * LENGTH], read[ROWS * LENGTH] = {0};
    for (size_t i = 0; i < COUNT_OF(vectors); i++)
        vectors[i] = 0.5f + (float)i;
    const struct plan_result result = {.ids = drawn, .vectors = vectors, .vector_length = LENGTH};
    struct plan_result out = {.ids = read_ids, .vectors = read, .vector_length = LENGTH};
    struct buf bytes;
    buf_init(&bytes, 4096);
    pipe_result_write(&bytes, &result, ROWS);
    assert_true(pipe_result_read(buf_bytes(&bytes), &out, ROWS));
    assert_memory_equal(read_ids, drawn, sizeof(drawn));
    for (size_t i = 0; i < COUNT_OF(vectors); i++)
        assert_true(read[i] == (i / LENGTH == 1 ? 0 : vectors[i]));
    for (size_t length = 0; length < bytes.length; length++)
        assert_false(pipe_result_read(bytes_of(bytes.data, length), &out, ROWS));
    buf_free(&bytes);
}

static void cut_bytes_are_refused(void **state)
{
    (void)state;
    struct buf bytes;
    struct error error;
    struct pipe_plan out = open_plan(WORDS);
    buf_init(&bytes, 4096);
    pipe_plan_write(&bytes, &plan, WORDS);
    for (size_t length = 0; length < bytes.length; length++) {
        uint8_t *exact = mem_dup(bytes.data, length); /* so that a sanitizer sees what is read beyond it */
        assert_int_equal(pipe_plan_read(bytes_of(exact, length), &out, &error), STATUS_INVALID);
        mem_free(exact);
    }
    buf_append_u8(&bytes, 0);
    assert_int_equal(pipe_plan_read(buf_bytes(&bytes), &out, &error), STATUS_INVALID);
    pipe_plan_close(&out);
    buf_free(&bytes);
}

static void masks_come_only_where_they_are_awaited(void **state)
{
    (void)state;
    struct buf bytes;
    struct error error;
    struct pipe_plan none = open_plan(0), longer = open_plan(WORDS + 1);
    buf_init(&bytes, 4096);
    pipe_plan_write(&bytes, &plan, WORDS);
    assert_int_equal(pipe_plan_read(buf_bytes(&bytes), &none, &error), STATUS_INVALID);
    assert_int_not_equal(pipe_plan_read(buf_bytes(&bytes), &longer, &error), STATUS_OK);
    pipe_plan_close(&none);
    pipe_plan_close(&longer);
    buf_free(&bytes);
}

static void flipped_bytes_do_no_harm(void **state)
{
    (void)state;
    struct buf bytes;
    struct error error;
    struct rng rng;
    struct pipe_plan out = open_plan(WORDS);
    rng_init(&rng, 3);
    buf_init(&bytes, 4096);
    for (int i = 0; i < 20000; i++) {
        buf_clear(&bytes);
        pipe_plan_write(&bytes, &plan, WORDS);
        for (uint64_t flips = 1 + rng_below(&rng, 4); flips > 0; flips--)
            bytes.data[rng_below(&rng, bytes.length)] = (uint8_t)rng_below(&rng, 256);
        if (pipe_plan_read(buf_bytes(&bytes), &out, &error) == STATUS_OK) {
            assert_true(out.plan.rows_count <= ROWS);
            for (size_t j = 0; j < out.plan.rows_count; j++)
                assert_true(out.plan.rows[j].new_blocks_count <= BLOCKS);
        }
    }
    pipe_plan_close(&out);
    buf_free(&bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_read_is_what_was_written),
        cmocka_unit_test(cut_bytes_are_refused),
        cmocka_unit_test(masks_come_only_where_they_are_awaited),
        cmocka_unit_test(results_bring_scores_where_rows_have_them),
        cmocka_unit_test(results_bring_vectors_where_rows_have_ids),
        cmocka_unit_test(flipped_bytes_do_no_harm),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
