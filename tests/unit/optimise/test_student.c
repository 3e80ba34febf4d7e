/* The trainer's arithmetic, on the tiny model of each family: the loss and the gradient equal PyTorch's
 * (tests/support/gradients.py), and the gradient is the slope of the loss. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/formats/safetensors.h"
#include "optimise/student.h"
#include "tests/unit/worker/golden.h"
#include "worker/engine/compute/cpu/cpu.h"

enum { RANK = 2, PROMPT = 9, ANSWER = 100 };

static const char *const FAMILIES[] = {"llama-yarn", "mistral", "qwen2", "qwen3", "smollm3"};

struct lesson {
    struct model_desc *desc;
    struct student *student;
    struct student_pass *pass;
    uint32_t prompt[PROMPT];
    struct example_token answer[ANSWER];
    struct example example;
    size_t count;
    float *parameters, *gradient;
    float *torch_gradient, torch_kl, torch_agreed;
};

static void read_floats(const struct tensors *tensors, const char *name, float *out, size_t count)
{
    const struct tensors_entry *entry = tensors_find(tensors, name);
    assert_non_null(entry);
    assert_int_equal(entry->bytes, count * sizeof(float));
    memcpy(out, entry->tensor.data, entry->bytes);
}

static void read_reference(struct lesson *lesson, const char *family)
{
    char path[128];
    struct file_map file;
    struct arena arena;
    struct tensors tensors;
    struct error error = {0};
    float ids[PROMPT + ANSWER], top[ANSWER * EXAMPLE_TOP], probabilities[ANSWER * EXAMPLE_TOP];
    (void)snprintf(path, sizeof(path), "tests/unit/optimise/gradients/%s.safetensors", family);
    arena_init(&arena, 1 << 20);
    tensors_init(&tensors, &arena);
    assert_int_equal(file_map(path, &file, &error), STATUS_OK);
    assert_int_equal(safetensors_read(bytes_of(file.data, file.length), path, &tensors, &error), STATUS_OK);
    read_floats(&tensors, "ids", ids, COUNT_OF(ids));
    read_floats(&tensors, "top", top, COUNT_OF(top));
    read_floats(&tensors, "probabilities", probabilities, COUNT_OF(probabilities));
    read_floats(&tensors, "kl", &lesson->torch_kl, 1);
    read_floats(&tensors, "agreed", &lesson->torch_agreed, 1);
    read_floats(&tensors, "parameters", lesson->parameters, lesson->count);
    read_floats(&tensors, "gradient", lesson->torch_gradient, lesson->count);
    for (size_t i = 0; i < PROMPT; i++) {
        lesson->prompt[i] = (uint32_t)ids[i];
    }
    for (size_t i = 0; i < COUNT_OF(top); i++) {
        struct example_token *token = &lesson->answer[i / EXAMPLE_TOP];
        token->id = (uint32_t)ids[PROMPT + i / EXAMPLE_TOP];
        token->top[i % EXAMPLE_TOP] = (uint32_t)top[i];
        token->probabilities[i % EXAMPLE_TOP] = probabilities[i];
    }
    tensors_free(&tensors);
    arena_free(&arena);
    file_unmap(&file);
}

static struct model_desc *open_model(const char *family, bool is_gguf)
{
    char path[512];
    (void)snprintf(path, sizeof(path), "%s/%s%s", is_gguf ? getenv("SHOAL_TINY_MODELS") : "tests/unit/worker/families",
                   family, is_gguf ? ".gguf" : "");
    return golden_model(path);
}

static struct lesson *lesson_new(const char *family, bool is_gguf)
{
    struct lesson *lesson = mem_new(struct lesson);
    const struct backend *backend = NULL;
    struct lora lora;
    struct model_desc *folder = open_model(family, false);
    lesson->desc = open_model(family, is_gguf);
    for (size_t layer = 0; layer < folder->layers; layer++) { /* Qwen's GGUF files do not say which layers have one */
        lesson->desc->layer[layer].window = folder->layer[layer].window;
    }
    model_close(folder);
    assert_int_equal(student_check(lesson->desc, NULL), STATUS_OK);
    assert_int_equal(cpu_backend(NULL, &backend, NULL), STATUS_OK);
    lora_init(&lora, lesson->desc, RANK);
    lesson->count = lora.count;
    lesson->parameters = mem_new_array(float, 3 * lora.count);
    lesson->gradient = lesson->parameters + lora.count;
    lesson->torch_gradient = lesson->gradient + lora.count;
    lesson->student = student_new(&lora, backend, PROMPT + ANSWER, NULL);
    lesson->pass = student_pass_new(lesson->student);
    lesson->example = (struct example){lesson->prompt, lesson->answer, PROMPT, ANSWER};
    read_reference(lesson, family);
    return lesson;
}

static void lesson_free(struct lesson *lesson)
{
    student_pass_free(lesson->pass);
    student_free(lesson->student);
    model_close(lesson->desc);
    mem_free(lesson->parameters);
    mem_free(lesson);
}

/* Calls `check` with the place of each A and each B among the parameters. */
static void for_each_matrix(struct lesson *lesson, void (*check)(struct lesson *, size_t first, size_t count))
{
    for (size_t layer = 0; layer < lesson->desc->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            if (lora_adapts(role)) {
                const struct lora_pair pair = lora_pair(&lesson->student->lora, lesson->parameters, layer, role);
                check(lesson, (size_t)(pair.a.data - lesson->parameters), RANK * pair.a.columns);
                check(lesson, (size_t)(pair.b.data - lesson->parameters), RANK * pair.b.columns);
            }
        }
    }
}

static void check_against_torch(struct lesson *lesson, size_t first, size_t count)
{
    double size = 0, distance = 0;
    for (size_t i = first; i < first + count; i++) {
        size = hypot(size, lesson->torch_gradient[i]);
        distance = hypot(distance, lesson->gradient[i] - lesson->torch_gradient[i]);
    }
    if (!(distance < 2e-4 * size)) {
        fail_msg("%s: the gradient at %zu is off by %g of %g", lesson->desc->path, first, distance, size);
    }
}

/* A GGUF may have the rows of q and k in pairs; that does not change the LoRA. */
static void loss_and_gradient_equal_pytorchs(void **state)
{
    (void)state;
    for (size_t i = 0; i < 2 * COUNT_OF(FAMILIES); i++) {
        struct lesson *lesson = lesson_new(FAMILIES[i / 2], i % 2 == 1);
        const struct student_score score =
            student_pass_run(lesson->pass, &lesson->example, lesson->parameters, lesson->gradient);
        assert_int_equal(score.tokens, ANSWER);
        assert_int_equal(score.agreed, (size_t)lesson->torch_agreed);
        assert_true(fabs(score.kl - lesson->torch_kl) < 1e-5 * lesson->torch_kl);
        for_each_matrix(lesson, check_against_torch);
        lesson_free(lesson);
    }
}

/* Along the matrix's own gradient, the slope is that gradient's length. */
static void check_slope(struct lesson *lesson, size_t first, size_t count)
{
    const double step = 2e-3;
    double length = 0, losses[2];
    float *moved = mem_dup(lesson->parameters, lesson->count * sizeof(float));
    for (size_t i = first; i < first + count; i++) {
        length = hypot(length, lesson->gradient[i]);
    }
    for (size_t side = 0; side < 2; side++) {
        for (size_t i = first; i < first + count; i++) {
            moved[i] = (float)(lesson->parameters[i] + (side == 0 ? step : -step) * lesson->gradient[i] / length);
        }
        losses[side] = student_pass_run(lesson->pass, &lesson->example, moved, NULL).kl;
    }
    const double slope = (losses[0] - losses[1]) / (2 * step);
    if (!(fabs(slope - length) < 0.02 * length)) {
        fail_msg("the slope at %zu is %g, and the gradient %g", first, slope, length);
    }
    mem_free(moved);
}

/* Qwen3 has all that a layer can have: biases, norms of heads, a window, and shared key-value heads. */
static void the_gradient_is_the_slope_of_the_loss(void **state)
{
    (void)state;
    struct lesson *lesson = lesson_new("qwen3", false);
    (void)student_pass_run(lesson->pass, &lesson->example, lesson->parameters, lesson->gradient); /* leaves traces */
    lesson->example.answer_count = 12;
    lesson->answer[3].top[5] = lesson->answer[4].id = 1000; /* a padded teacher has tokens that the student lacks */
    (void)student_pass_run(lesson->pass, &lesson->example, lesson->parameters, lesson->gradient);
    for_each_matrix(lesson, check_slope);
    lesson_free(lesson);
}

static void another_family_is_refused_by_name(void **state)
{
    (void)state;
    struct error error = {0};
    struct model_desc *desc = open_model("gemma3", true);
    assert_int_equal(student_check(desc, &error), STATUS_UNSUPPORTED);
    assert_non_null(strstr(error.text, "(gemma3)"));
    model_close(desc);
}

/* The tiny models have no sum that is long enough to be made in pieces. */
static void a_long_product_equals_the_plain_sum(void **state)
{
    (void)state;
    enum { ROWS = 7, TERMS = 2000, COLUMNS = 37 };
    static float a[TERMS * ROWS], b[COLUMNS * TERMS], y[ROWS * COLUMNS];
    struct matrix_scratch scratch = {0};
    assert_int_equal(cpu_backend(NULL, &scratch.backend, NULL), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(b); i++) {
        b[i] = (float)(i * 7 % 11) - 5;
        a[i % COUNT_OF(a)] = (float)(i * 5 % 13) - 6;
        y[i % COUNT_OF(y)] = 1;
    }
    matrix_multiply(&scratch, matrix_of(y, ROWS, COLUMNS), MATRIX_SET, matrix_transposed(matrix_of(a, TERMS, ROWS)),
                    matrix_transposed(matrix_of(b, COLUMNS, TERMS)));
    for (size_t i = 0; i < COUNT_OF(y); i++) {
        float sum = 0;
        for (size_t k = 0; k < TERMS; k++) {
            sum += a[k * ROWS + i / COLUMNS] * b[i % COLUMNS * TERMS + k];
        }
        assert_true(y[i] == sum);
    }
    matrix_scratch_free(&scratch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(loss_and_gradient_equal_pytorchs),
        cmocka_unit_test(the_gradient_is_the_slope_of_the_loss),
        cmocka_unit_test(another_family_is_refused_by_name),
        cmocka_unit_test(a_long_product_equals_the_plain_sum),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
