/* device_tensor: see device_tensor.h. In PTX's fragments, lane 4g + t has words t and t + 4 of rows g and g + 8 of a and of
 * column g of b, and columns 2t and 2t + 1 of rows g and g + 8 of c. */
#include "tests/support/device_tensor.h"

#include <math.h>
#include <stdbool.h>

#include "base/check.h"
#include "worker/engine/compute/types/half.h"

enum { ROWS = 16, COLUMNS = 8, DEPTH = 16, NO_EXPONENT = -1000, EXPONENT_MIN = -133 };

struct tensor_rounding tensor_rounding = TENSOR_H100;

/* A row of a, or a column of b. */
union line {
    uint32_t words[8];
    uint16_t halves[DEPTH];
    int8_t bytes[32];
};

/* a's rows, then b's columns. */
static void collect(const struct tensor_lane *lanes, union line lines[ROWS + COLUMNS])
{
    for (size_t lane = 0; lane < TENSOR_LANES; lane++) {
        for (size_t i = 0; i < 4; i++) {
            lines[lane / 4 + i % 2 * 8].words[lane % 4 + i / 2 * 4] = ((const uint32_t *)lanes[lane].a)[i];
        }
        for (size_t i = 0; i < 2; i++) {
            lines[ROWS + lane / 4].words[lane % 4 + i * 4] = ((const uint32_t *)lanes[lane].b)[i];
        }
    }
}

void tensor_mma_s8(const struct tensor_lane *lanes)
{
    union line lines[ROWS + COLUMNS];
    collect(lanes, lines);
    for (size_t lane = 0; lane < TENSOR_LANES; lane++) {
        for (size_t i = 0; i < 4; i++) {
            const int8_t *row = lines[lane / 4 + i / 2 * 8].bytes, *column = lines[ROWS + lane % 4 * 2 + i % 2].bytes;
            int32_t sum = 0;
            for (size_t k = 0; k < 32; k++) {
                sum += row[k] * column[k];
            }
            ((uint32_t *)lanes[lane].c)[i] += (uint32_t)sum;
        }
    }
}

struct numbers {
    double value[DEPTH];
    int16_t exponent[DEPTH];
    bool is_finite;
};

static int16_t exponent_of(float x, int lowest)
{
    return (int16_t)(x == 0 ? NO_EXPONENT : MAX_OF((int)(half_float_bits(x) >> 23 & 255) - 127, lowest));
}

static double power_of_two(int exponent)
{
    const uint64_t bits = (uint64_t)(1023 + exponent) << 52;
    double value;
    memcpy(&value, &bits, sizeof(value));
    return value;
}

static float dot(const struct numbers *a, const struct numbers *b, float c)
{
    const struct tensor_rounding rounding = tensor_rounding;
    for (int first = 0; first < DEPTH; first += rounding.terms) {
        if (!a->is_finite || !b->is_finite || !isfinite(c)) {
            return NAN; /* where a device may give an infinity */
        }
        int16_t top = (int16_t)MAX_OF(exponent_of(c, -126), EXPONENT_MIN);
        for (int k = first; k < first + rounding.terms; k++) {
            top = (int16_t)MAX_OF(top, (int16_t)(a->exponent[k] + b->exponent[k]));
        }
        const double scale = power_of_two(rounding.bits - top);
        int32_t products = 0; /* each is below 2^27 */
        for (int k = first; k < first + rounding.terms; k++) {
            products += (int32_t)(a->value[k] * b->value[k] * scale);
        }
        const double sum = ((double)products + (int32_t)(c * scale)) * power_of_two(top - rounding.bits);
        c = (float)sum;
        c = half_bits_float(half_float_bits(c) - (fabsf(c) > fabs(sum)));
    }
    return c;
}

static void multiply_halves(const struct tensor_lane *lanes, bool bf16)
{
    union line lines[ROWS + COLUMNS];
    struct numbers numbers[ROWS + COLUMNS];
    collect(lanes, lines);
    for (size_t i = 0; i < ROWS + COLUMNS; i++) {
        numbers[i].is_finite = true;
        for (size_t k = 0; k < DEPTH; k++) {
            const float value = bf16 ? bf16_to_float(lines[i].halves[k]) : half_to_float(lines[i].halves[k]);
            numbers[i].value[k] = value;
            numbers[i].exponent[k] = exponent_of(value, bf16 ? -126 : -14);
            numbers[i].is_finite = numbers[i].is_finite && isfinite(value);
        }
    }
    for (size_t lane = 0; lane < TENSOR_LANES; lane++) {
        float *c = lanes[lane].c;
        for (size_t i = 0; i < 4; i++) {
            c[i] = dot(&numbers[lane / 4 + i / 2 * 8], &numbers[ROWS + lane % 4 * 2 + i % 2], c[i]);
        }
    }
}

void tensor_mma_f16(const struct tensor_lane *lanes)
{
    multiply_halves(lanes, false);
}

void tensor_mma_bf16(const struct tensor_lane *lanes)
{
    multiply_halves(lanes, true);
}

void tensor_load_transposed(const struct tensor_lane *lanes)
{
    for (size_t matrix = 0; matrix < 4; matrix++) {
        uint16_t rows[8][8];
        unsigned banks = 0;
        for (size_t row = 0; row < 8; row++) {
            const void *from = lanes[8 * matrix + row].a;
            CHECK((uintptr_t)from % 16 == 0);
            banks |= 1U << (uintptr_t)from / 16 % 8;
            memcpy(rows[row], from, sizeof(rows[row]));
        }
        CHECK(banks == 255);
        for (size_t lane = 0; lane < TENSOR_LANES; lane++) {
            ((uint32_t *)lanes[lane].c)[matrix] =
                rows[lane % 4 * 2][lane / 4] | (uint32_t)rows[lane % 4 * 2 + 1][lane / 4] << 16;
        }
    }
}
