/* Each family against transformers: a tiny model of it (tests/support/families.py) gives the logits that transformers
 * gave, at every position, as a folder and as a GGUF; and the same bits in a batch, in chunks, over ranks and stages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/formats/safetensors.h"
#include "tests/unit/worker/families.h"
#include "tests/unit/worker/golden.h"
#include "tests/unit/worker/runner.h"
#include "worker/engine/compute/types/half.h"

enum { LENGTH = 600, VOCAB_MAX = 64 };

static struct model_desc *open_form(const char *family, const char *ending)
{
    char path[512];
    snprintf(path, sizeof path, "%s/%s%s", getenv("SHOAL_TINY_MODELS"), family, ending);
    return golden_model(path);
}

/* What transformers said. */
struct expected {
    uint32_t ids[LENGTH], length;
    float logits[LENGTH][VOCAB_MAX];
};

static void read_halves(const struct tensors *tensors, const char *name, float *out, size_t rows, size_t columns,
                        size_t stride)
{
    const struct tensors_entry *entry = tensors_find(tensors, name);
    assert_non_null(entry);
    assert_int_equal(entry->tensor.type, MODEL_F16);
    assert_int_equal(entry->tensor.rows * entry->tensor.columns, rows * columns);
    for (size_t i = 0; i < rows * columns; i++) {
        uint16_t half;
        memcpy(&half, entry->tensor.data + 2 * i, 2);
        out[i / columns * stride + i % columns] = half_to_float(half);
    }
}

static void read_expected(const char *family, struct expected *out)
{
    char path[128];
    struct buf file;
    struct arena arena;
    struct tensors tensors;
    struct error error = {0};
    float ids[LENGTH] = {0};
    snprintf(path, sizeof path, "tests/unit/worker/families/%s/expected.safetensors", family);
    buf_init(&file, 1 << 20);
    arena_init(&arena, 1 << 20);
    tensors_init(&tensors, &arena);
    if (file_read(path, 1 << 20, &file, &error) != STATUS_OK ||
        safetensors_read(buf_bytes(&file), path, &tensors, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    const struct tensors_entry *entry = tensors_find(&tensors, "ids");
    assert_non_null(entry);
    out->length = (uint32_t)MIN_OF(entry->tensor.rows * entry->tensor.columns, (size_t)LENGTH);
    read_halves(&tensors, "ids", ids, 1, out->length, LENGTH);
    read_halves(&tensors, "logits", out->logits[0], out->length, FAMILY_VOCAB, VOCAB_MAX);
    for (size_t i = 0; i < out->length; i++)
        out->ids[i] = (uint32_t)ids[i];
    tensors_free(&tensors);
    arena_free(&arena);
    buf_free(&file);
}

typedef float logits_t[LENGTH][VOCAB_MAX];

/* The logits behind each of the ids, fed one by one. */
static void run(const struct model_desc *desc, const struct expected *text, logits_t logits)
{
    const struct runner_options options = {
        .threads = 1, .ranks = 1, .stages = 1, .slots = 1, .context = text->length, .tokens_max = 16};
    struct runner runner = runner_open(desc, &options);
    for (size_t i = 0; i < text->length; i++) {
        struct runner_row row = {.ids = &text->ids[i], .count = 1, .logits = logits[i]};
        runner_step(&runner, &row, 1);
    }
    runner_close(&runner);
}

static void assert_near(const struct family *family, const char *form, const struct expected *want, logits_t got)
{
    const float tolerance = family->tolerance > 0 ? family->tolerance : 2e-3F;
    float worst = 0;
    for (size_t i = 0; i < want->length; i++) {
        float largest = 0, error = 0;
        for (size_t v = 0; v < FAMILY_VOCAB; v++) {
            assert_true(isfinite(got[i][v]));
            largest = fmaxf(largest, fabsf(want->logits[i][v]));
            error = fmaxf(error, fabsf(want->logits[i][v] - got[i][v]));
        }
        worst = fmaxf(worst, error / largest);
        if (!(error <= tolerance * largest))
            fail_msg("%s, %s: position %zu is off by %g of the largest logit", family->name, form, i,
                     (double)(error / largest));
    }
    print_message("%s, %s: off by %g at most\n", family->name, form, (double)worst);
}

static void assert_same(const struct family *family, const char *how, size_t position, const void *want,
                        const void *got)
{
    if (memcmp(want, got, FAMILY_VOCAB * sizeof(float)) != 0)
        fail_msg("%s, %s: the logits at position %zu differ", family->name, how, position);
}

/* The start of the text as three streams in one batch, each in chunks of its own size. */
static void assert_same_in_chunks(const struct family *family, const struct model_desc *desc, unsigned ranks,
                                  unsigned stages, const struct expected *text, logits_t alone)
{
    enum { STREAMS = 3, TOKENS = 70 };
    static const uint32_t chunks[STREAMS] = {37, 16, 3};
    const struct runner_options options = {
        .threads = 2, .ranks = ranks, .stages = stages, .slots = STREAMS, .context = text->length, .tokens_max = 64};
    struct runner runner = runner_open(desc, &options);
    char how[64];
    snprintf(how, sizeof how, "in chunks over TP %u, PP %u", ranks, stages);
    while (runner.position[0] < TOKENS || runner.position[1] < TOKENS) {
        struct runner_row rows[STREAMS];
        float got[STREAMS][VOCAB_MAX];
        size_t count = 0;
        for (uint32_t slot = 0; slot < STREAMS; slot++) {
            if (runner.position[slot] < TOKENS)
                rows[count++] = (struct runner_row){
                    .slot = slot, .ids = &text->ids[runner.position[slot]], .count = chunks[slot], .logits = got[slot]};
        }
        runner_step(&runner, rows, count);
        for (size_t i = 0; i < count; i++) {
            const size_t last = runner.position[rows[i].slot] - 1;
            assert_same(family, how, last, alone[last], rows[i].logits);
        }
    }
    runner_close(&runner);
}

static void check_gguf(const struct family *family, struct model_desc *folder, const struct expected *want,
                       logits_t alone)
{
    static logits_t got;
    struct model_desc *gguf = open_form(family->name, ".gguf");
    run(gguf, want, got);
    model_close(gguf);
    if (family->gguf == FAMILY_NO_WINDOWS) {
        for (size_t l = 0; l < folder->layers; l++)
            folder->layer[l].window = 0;
        run(folder, want, alone);
    } else {
        assert_near(family, "GGUF", want, got);
    }
    for (size_t i = 0; i < want->length && family->gguf != FAMILY_ROUNDED; i++)
        assert_same(family, "GGUF", i, alone[i], got[i]);
}

static void check_parts(const struct family *family)
{
    struct model_desc *whole = open_form(family->name, ".gguf");
    struct model_desc *split = open_form(family->name, "-00001-of-00002.gguf");
    assert_memory_equal(split->hash, whole->hash, sizeof whole->hash);
    assert_string_equal(split->id, whole->id);
    model_close(whole);
    model_close(split);
    if (!family->is_plain)
        return;
    struct model_desc *folder = family_open(family), *text = open_form(family->name, "-part");
    assert_memory_equal(text->hash, folder->hash, sizeof folder->hash);
    model_close(folder);
    model_close(text);
}

static void test_family(void **state)
{
    const struct family *family = *state;
    static struct expected want;
    static logits_t alone;
    struct model_desc *folder = family_open(family);
    assert_int_equal(folder->vocab_size, FAMILY_VOCAB);
    read_expected(family->name, &want);
    run(folder, &want, alone);
    assert_near(family, "folder", &want, alone);
    assert_same_in_chunks(family, folder, 1, 1, &want, alone);
    assert_same_in_chunks(family, folder, (unsigned)MIN_OF(folder->q_heads, (size_t)3), 1, &want, alone);
    assert_same_in_chunks(family, folder, 2, 2, &want, alone);
    if (family->gguf != FAMILY_NO_GGUF)
        check_gguf(family, folder, &want, alone);
    if (family->gguf != FAMILY_NO_GGUF || family->is_plain)
        check_parts(family);
    model_close(folder);
}

int main(void)
{
    struct CMUnitTest tests[COUNT_OF(FAMILIES)];
    return _cmocka_run_group_tests("families", tests, family_tests(test_family, tests), NULL, NULL);
}
