/* Tests of model/formats/quantized: each weight finds its scale, in any view. tests/e2e/test_fp8.py runs whole folders. */
#include "tests/unit/model/support.h"

#include "model/formats/quantized.h"
#include "model/scales.h"
#include "model/view.h"

struct folder_tensors {
    struct arena arena;
    struct tensors tensors;
    uint8_t *file;
    uint64_t used;
};

enum { FILE_BYTES = 3 << 20 };

static int set_up(void **state)
{
    struct folder_tensors *made = *state = mem_new(struct folder_tensors);
    arena_init(&made->arena, 1 << 20);
    tensors_init(&made->tensors, &made->arena);
    made->file = mem_alloc(FILE_BYTES);
    return 0;
}

static int tear_down(void **state)
{
    struct folder_tensors *made = *state;
    tensors_free(&made->tensors);
    arena_free(&made->arena);
    mem_free(made->file);
    mem_free(made);
    return 0;
}

/* MODEL_TYPE_COUNT: its dtype is U8. Returns its bytes. */
static uint8_t *add(struct folder_tensors *made, const char *name, enum model_type type, struct tensors_claim claim)
{
    uint64_t bytes;
    claim.name = bytes_of_text(name);
    claim.type = type;
    claim.offset = made->used;
    assert_true(type != MODEL_TYPE_COUNT || quantized_claim_bytes(&claim));
    assert_int_equal(tensors_add(&made->tensors, &claim, bytes_of(made->file, FILE_BYTES), &bytes, NULL), STATUS_OK);
    made->used += bytes;
    return made->file + claim.offset;
}

static const struct model_tensor *joined(struct folder_tensors *made, const char *name)
{
    struct model_desc desc = {0};
    assert_int_equal(quantized_join(&made->tensors, &desc, NULL), STATUS_OK);
    return &tensors_find(&made->tensors, name)->tensor;
}

static void blocks_begin_again_with_each_expert(void **state)
{
    const uint8_t *w = add(*state, "up", MODEL_FP8, (struct tensors_claim){.dims = 3, .shape = {3, 130, 160}});
    const uint8_t *s = add(*state, "up_scale_inv", MODEL_F32, (struct tensors_claim){.dims = 3, .shape = {3, 2, 2}});
    const struct model_scales *scales = joined(*state, "up")->scales;
    assert_ptr_equal(scales_at(scales, w + 127 * 160 + 128), s + 4 * 1);
    assert_ptr_equal(scales_at(scales, w + 129 * 160), s + 4 * 2);
    assert_ptr_equal(scales_at(scales, w + 130 * 160), s + 4 * 4);
}

static void as_many_scales_as_rows_may_be_either(void **state)
{
    const struct tensors_claim wide = {.dims = 2, .shape = {2, 256}};
    const uint8_t *blocks = add(*state, "a", MODEL_FP8, wide), *rows = add(*state, "b", MODEL_FP8, wide);
    const uint8_t *of_blocks = add(*state, "a_scale", MODEL_BF16, (struct tensors_claim){.dims = 2, .shape = {1, 2}});
    const uint8_t *of_rows = add(*state, "b_scale", MODEL_BF16, (struct tensors_claim){.dims = 2, .shape = {2, 1}});
    assert_ptr_equal(scales_at(joined(*state, "a")->scales, blocks + 256), of_blocks);
    assert_ptr_equal(scales_at(joined(*state, "b")->scales, rows + 256), of_rows + 2);
}

static void mxfp4_has_an_exponent_for_each_block(void **state)
{
    const uint8_t *w =
        add(*state, "up_blocks", MODEL_TYPE_COUNT, (struct tensors_claim){.dims = 4, .shape = {2, 32, 3, 16}});
    const uint8_t *e =
        add(*state, "up_scales", MODEL_TYPE_COUNT, (struct tensors_claim){.dims = 3, .shape = {2, 32, 3}});
    const struct model_tensor *tensor = joined(*state, "up");
    assert_true(tensor->type == MODEL_MXFP4_HF && tensor->columns == 96);
    assert_ptr_equal(scales_at(tensor->scales, w + 16 * 100), e + 100);
}

/* As latent attention needs its keys' matrix. */
static void transposed_fp8_is_read_as_floats(void **state)
{
    uint8_t *w = add(*state, "kv_b", MODEL_FP8, (struct tensors_claim){.dims = 2, .shape = {3, 32}});
    uint8_t *s = add(*state, "kv_b_scale", MODEL_F16, (struct tensors_claim){.dims = 2, .shape = {3, 1}});
    static const uint8_t numbers[] = {0x01, 0xbc, 0x7e}, scales[] = {0x00, 0x40, 0x00, 0x38, 0x01, 0x00};
    const float wanted[] = {0x1p-9F * 2, -1.5F * 0.5F, 448 * 0x1p-24F};
    float got[3];
    memcpy(s, scales, sizeof scales);
    for (size_t row = 0; row < 3; row++)
        w[32 * row + 5] = numbers[row];
    const struct model_tensor view = view_transposed(joined(*state, "kv_b"));
    assert_int_equal(model_row_bytes(&view), sizeof got);
    assert_memory_equal(model_tensor_row(&view, 5, (uint8_t *)got), wanted, sizeof wanted);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(blocks_begin_again_with_each_expert, set_up, tear_down),
        cmocka_unit_test_setup_teardown(as_many_scales_as_rows_may_be_either, set_up, tear_down),
        cmocka_unit_test_setup_teardown(mxfp4_has_an_exponent_for_each_block, set_up, tear_down),
        cmocka_unit_test_setup_teardown(transposed_fp8_is_read_as_floats, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
