/* Promises of rounding: the engine reads what each type writes, compensation lowers the true error of the outputs, and
 * the bytes do not depend on the threads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "model/gguf_write.h"
#include "optimise/rounding.h"
#include "worker/engine/compute/cpu/cpu.h"

enum { ROWS = 21, COLUMNS = 256, TOKENS = 500, FACTORS = 24 };

static float weights[ROWS][COLUMNS], inputs[TOKENS][COLUMNS];
static const struct model_tensor TENSOR = {
    .data = (const uint8_t *)weights, .type = MODEL_F32, .rows = ROWS, .columns = COLUMNS};

static float normal(struct rng *rng)
{
    return (float)(2 * (rng_unit(rng) + rng_unit(rng) + rng_unit(rng)) - 3);
}

/* Inputs follow a few common factors, as real activations do. One column is never excited. */
static void make_data(void)
{
    struct rng rng;
    float factors[FACTORS];
    rng_init(&rng, 1);
    for (size_t token = 0; token < TOKENS; token++) {
        for (size_t i = 0; i < COLUMNS; i++) {
            factors[i % FACTORS] = i < FACTORS ? normal(&rng) : factors[i % FACTORS];
            inputs[token][i] = i == 5 ? 0 : factors[i % FACTORS] * (float)(1 + i % 3) + 0.3F * normal(&rng);
            weights[token % ROWS][i] = 0.05F * normal(&rng);
        }
    }
}

struct rounded {
    uint8_t bytes[sizeof(weights)];
    float values[ROWS][COLUMNS]; /* as the engine reads them */
    double loss;
};

static enum status round_to(enum model_type type, unsigned threads, bool compensates, struct rounded *out)
{
    struct cores cores;
    struct hessian hessian = {0};
    assert_int_equal(cpu_backend(NULL, &cores.backend, NULL), STATUS_OK);
    assert_int_equal(pool_open(threads, 0, &cores.pool, NULL), STATUS_OK);
    if (compensates) {
        assert_int_equal(hessian_init(&hessian, COLUMNS, NULL), STATUS_OK);
        hessian_add(&hessian, &cores, inputs[0], 123, NULL);
        hessian_add(&hessian, &cores, inputs[123], TOKENS - 123, NULL);
        assert_int_equal(hessian_factor(&hessian, &cores, 1e-4F, NULL), STATUS_OK);
    }
    memset(out, 0, sizeof(*out));
    const enum status status =
        rounding_run(&cores, &TENSOR, type, compensates ? &hessian : NULL, out->bytes, &out->loss, NULL);
    const struct model_tensor written = {.type = type, .columns = COLUMNS};
    for (size_t row = 0; row < ROWS; row++)
        types_row(&written, out->bytes + gguf_tensor_bytes(type, row, COLUMNS), out->values[row]);
    hessian_free(&hessian);
    pool_close(cores.pool);
    return status;
}

static double weights_error(const struct rounded *rounded)
{
    double error = 0, size = 0;
    for (size_t row = 0; row < ROWS; row++) {
        for (size_t i = 0; i < COLUMNS; i++) {
            error += pow(weights[row][i] - rounded->values[row][i], 2);
            size += pow(weights[row][i], 2);
        }
    }
    return error / size;
}

static double outputs_error(const struct rounded *rounded)
{
    double error = 0, size = 0;
    for (size_t token = 0; token < TOKENS; token++) {
        for (size_t row = 0; row < ROWS; row++) {
            double difference = 0;
            for (size_t i = 0; i < COLUMNS; i++) {
                const double term = weights[row][i] * inputs[token][i];
                difference += term - rounded->values[row][i] * inputs[token][i];
                size += term * term;
            }
            error += difference * difference;
        }
    }
    return error / size;
}

static const enum model_type LAST_WRITTEN = MODEL_Q5_K; /* later types are only read */
static struct rounded plain, compensated, other;

static void every_type_is_read_back_within_its_precision(void **state)
{
    (void)state;
    make_data();
    for (enum model_type type = 0; type <= LAST_WRITTEN; type++) {
        const unsigned bits = types_form(type).bits;
        assert_int_equal(round_to(type, 1, false, &plain), STATUS_OK);
        assert_true(weights_error(&plain) < (bits == 0 ? 1e-5 : 2 * pow(4, -(double)bits)));
        assert_true(bits == 0 || fabs(plain.loss / weights_error(&plain) - 1) < 1e-3);
    }
}

static void compensation_lowers_the_error_that_it_reports(void **state)
{
    (void)state;
    make_data();
    for (enum model_type type = MODEL_Q4_0; type <= LAST_WRITTEN; type++) {
        assert_int_equal(round_to(type, 1, false, &plain), STATUS_OK);
        assert_int_equal(round_to(type, 1, true, &compensated), STATUS_OK);
        assert_true(outputs_error(&compensated) < outputs_error(&plain) / 4);
        assert_true(fabs(compensated.loss / outputs_error(&compensated) - 1) < 0.1);
        assert_int_equal(round_to(type, 3, true, &other), STATUS_OK);
        assert_memory_equal(&other, &compensated, sizeof(other));
    }
}

static void rows_of_zeros_and_of_one_value_survive(void **state)
{
    (void)state;
    make_data();
    for (size_t i = 0; i < COLUMNS; i++) {
        weights[0][i] = 0;
        weights[1][i] = 0.25F;
        weights[2][i] = -0.25F;
    }
    for (enum model_type type = 0; type <= LAST_WRITTEN; type++) {
        assert_int_equal(round_to(type, 1, true, &compensated), STATUS_OK);
        for (size_t i = 0; i < 3 * (size_t)COLUMNS; i++) {
            assert_true(fabsf(compensated.values[i / COLUMNS][i % COLUMNS] - weights[i / COLUMNS][i % COLUMNS]) <
                        0.02F);
        }
    }
}

static void a_weight_that_does_not_fit_is_refused(void **state)
{
    (void)state;
    make_data();
    weights[ROWS - 1][7] = 1e6F;
    assert_int_equal(round_to(MODEL_F16, 1, false, &plain), STATUS_CORRUPT);
    assert_int_equal(round_to(MODEL_BF16, 1, false, &plain), STATUS_OK);
    weights[ROWS - 1][7] = NAN;
    assert_int_equal(round_to(MODEL_Q4_K, 1, false, &plain), STATUS_CORRUPT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_type_is_read_back_within_its_precision),
        cmocka_unit_test(compensation_lowers_the_error_that_it_reports),
        cmocka_unit_test(rows_of_zeros_and_of_one_value_survive),
        cmocka_unit_test(a_weight_that_does_not_fit_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
