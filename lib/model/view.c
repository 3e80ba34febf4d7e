/* view: see view.h. */
#include "model/view.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "model/scales.h"

size_t model_row_bytes(const struct model_tensor *tensor)
{
    return tensor->columns / model_type_block(tensor->type) * model_type_block_bytes(tensor->type);
}

size_t model_tensor_bytes(const struct model_tensor *tensor)
{
    return tensor->data == NULL ? 0 : model_stack_count(tensor) * tensor->rows * model_row_bytes(tensor);
}

static size_t row_stride(const struct model_tensor *tensor)
{
    return tensor->row_stride != 0 ? tensor->row_stride : model_row_bytes(tensor);
}

static size_t block_stride(const struct model_tensor *tensor)
{
    return tensor->column_stride != 0 ? tensor->column_stride : model_type_block_bytes(tensor->type);
}

const uint8_t *model_row_place(const struct model_tensor *tensor, size_t row)
{
    if (tensor->run == 0)
        return tensor->data + row * row_stride(tensor);
    return tensor->data + row / tensor->run * tensor->run_stride + row % tensor->run * row_stride(tensor);
}

/* A float with a sign, 4 or 5 bits of exponent and `mantissa` bits more, at that many bits in all. */
static float small_float(unsigned value, unsigned bits, unsigned mantissa)
{
    const unsigned exponent_bits = bits - 1 - mantissa, e = value >> mantissa & ((1u << exponent_bits) - 1);
    const unsigned m = value & ((1u << mantissa) - 1), bias = (1u << (exponent_bits - 1)) - 1;
    const float size =
        (float)(e == 0 ? 2 * m : m + (1u << mantissa)) * (float)(1u << e) / (float)(1u << (bias + mantissa));
    return value >> (bits - 1) != 0 ? -size : size;
}

static float fp8_weight(const struct model_scales *scales, const uint8_t *at)
{
    const uint8_t *from = scales_at(scales, at);
    const uint32_t bits = scales->type == MODEL_F32 ? load_u32le(from) : (uint32_t)load_u16le(from) << 16;
    float scale;
    memcpy(&scale, &bits, sizeof scale);
    if (scales->type == MODEL_F16)
        scale = small_float(bits >> 16, 16, 10);
    return (*at & 0x7f) == 0x7f ? NAN : small_float(*at, 8, 3) * scale;
}

const uint8_t *model_tensor_row(const struct model_tensor *tensor, size_t row, uint8_t *scratch)
{
    const uint8_t *place = model_row_place(tensor, row);
    if (tensor->column_stride == 0)
        return place;
    const size_t size = model_type_block_bytes(tensor->type);
    for (size_t i = 0; i < tensor->columns; i++) {
        if (tensor->scales != NULL) {
            const float weight = fp8_weight(tensor->scales, place + i * tensor->column_stride);
            memcpy(scratch + sizeof weight * i, &weight, sizeof weight);
        } else if (size == 2) /* a constant size is a move, not a call */
            memcpy(scratch + 2 * i, place + i * tensor->column_stride, 2);
        else
            memcpy(scratch + size * i, place + i * tensor->column_stride, size);
    }
    return scratch;
}

float model_vector_at(const struct model_tensor *vector, size_t i)
{
    const uint8_t *place = vector->data + i * block_stride(vector);
    const uint32_t bits = vector->type == MODEL_F32 ? load_u32le(place) : (uint32_t)load_u16le(place) << 16;
    float value;
    memcpy(&value, &bits, sizeof value);
    if (vector->type != MODEL_F16)
        return value;
    const int exponent = (int)(bits >> 26 & 31), fraction = (int)(bits >> 16 & 1023);
    if (exponent == 31)
        return fraction != 0 ? NAN : copysignf(INFINITY, value);
    return copysignf(ldexpf((float)(exponent == 0 ? fraction : fraction + 1024), MAX_OF(exponent, 1) - 25), value);
}

bool model_tensor_is_contiguous(const struct model_tensor *tensor)
{
    return tensor->stack == NULL && tensor->run == 0 && tensor->column_stride == 0 &&
           row_stride(tensor) == model_row_bytes(tensor);
}

size_t model_stack_count(const struct model_tensor *tensor)
{
    return tensor->stack == NULL ? 1 : tensor->count;
}

const struct model_tensor *model_stack_at(const struct model_tensor *tensor, size_t i)
{
    CHECK(i < model_stack_count(tensor));
    return tensor->stack == NULL ? tensor : &tensor->stack[i];
}

struct model_tensor view_rows(const struct model_tensor *tensor, size_t first, size_t rows)
{
    CHECK(tensor->run == 0 && tensor->stack == NULL && first + rows <= tensor->rows);
    struct model_tensor view = *tensor;
    view.data = model_row_place(tensor, first);
    view.rows = rows;
    return view;
}

struct model_tensor view_runs(const struct model_tensor *tensor, size_t first, size_t run, size_t period)
{
    CHECK(run > 0 && first + run <= period && tensor->rows % period == 0);
    struct model_tensor view = view_rows(tensor, first, tensor->rows / period * run);
    if (run < view.rows && run < period) {
        view.run = run;
        view.run_stride = period * row_stride(tensor);
    }
    return view;
}

struct model_tensor view_columns(const struct model_tensor *tensor, size_t first, size_t columns)
{
    const size_t block = model_type_block(tensor->type);
    CHECK(first % block == 0 && columns % block == 0 && first + columns <= tensor->columns);
    struct model_tensor view = *tensor;
    view.data += first / block * block_stride(tensor);
    view.row_stride = row_stride(tensor);
    view.columns = columns;
    return view;
}

struct model_tensor view_transposed(const struct model_tensor *tensor)
{
    const bool is_fp8 = tensor->type == MODEL_FP8;
    CHECK(tensor->run == 0 && (model_type_block(tensor->type) == 1 || is_fp8));
    struct model_tensor view = *tensor;
    view.type = is_fp8 ? MODEL_F32 : tensor->type;
    view.rows = tensor->columns;
    view.columns = tensor->rows;
    view.row_stride = is_fp8 ? 1 : block_stride(tensor);
    view.column_stride = row_stride(tensor);
    return view;
}
