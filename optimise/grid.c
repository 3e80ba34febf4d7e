/* grid: see grid.h. The layouts of the blocks are described in worker/engine/compute/types. */
#include "optimise/grid.h"

#include <math.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/types/half.h"

enum { BLOCK = 32, TRIES = 10 /* to either side of the scale that just spans a group */ };

void grid_init(struct grid *grid, enum model_type type, size_t columns)
{
    const struct type_form form = types_form(type);
    CHECK(form.bits != 0 && columns % model_type_block(type) == 0);
    const float levels = (float)(1U << form.bits), low = form.minimum ? 0 : -levels / 2;
    *grid = (struct grid){.type = type,
                          .form = form,
                          .columns = columns,
                          .group_columns = form.scales == TYPE_SCALES_HALVES ? BLOCK / 2 : BLOCK,
                          .low = low,
                          .high = low + levels - 1};
    grid->groups = mem_new_array(struct grid_group, columns / grid->group_columns);
    grid->q = mem_alloc_array(columns, sizeof(*grid->q));
}

void grid_free(struct grid *grid)
{
    mem_free(grid->groups);
    mem_free(grid->q);
}

/* Adding 1.5 · 2^23 leaves no bits for a fraction, and unlike rintf it vectorises on any x86-64. */
static inline float nearest(float x, float low, float high)
{
    const float below = x < high ? x : high, within = below > low ? below : low;
    return (within + 12582912.0F) - 12582912.0F;
}

static inline float inverse_of(float x)
{
    return fabsf(x) > 1e-20F ? 1 / x : 0;
}

/* ---- a group's scale ---- */

struct search {
    const float (*x)[GRID_ROWS];
    const float *importance;
    float total, sum[GRID_ROWS]; /* Σ importance, Σ importance · x */
    float gain[GRID_ROWS];       /* of the best so far: Σ importance · x², less its error */
};

/* Rounds with this origin and step, fits scale and minimum to the result by least squares, and keeps them if better. */
static void try_steps(const struct grid *grid, struct search *search, const float origin[GRID_ROWS],
                      const float inverse[GRID_ROWS], struct grid_group *group)
{
    float sum_q[GRID_ROWS] = {0}, sum_qq[GRID_ROWS] = {0}, sum_qx[GRID_ROWS] = {0};
    const float low = grid->low, high = grid->high, total = search->total;
    for (size_t i = 0; i < grid->group_columns; i++) {
        const float importance = search->importance[i], *x = search->x[i];
#pragma GCC unroll 1
        for (size_t row = 0; row < GRID_ROWS; row++) {
            const float q = nearest((x[row] - origin[row]) * inverse[row], low, high), weighted = importance * q;
            sum_q[row] += weighted;
            sum_qq[row] += weighted * q;
            sum_qx[row] += weighted * x[row];
        }
    }
    for (size_t row = 0; row < GRID_ROWS; row++) {
        const float spread = total * sum_qq[row] - sum_q[row] * sum_q[row];
        float scale = sum_qx[row] * inverse_of(sum_qq[row]), minimum = 0;
        if (grid->form.minimum) {
            const bool is_determined = spread > 1e-4F * total * sum_qq[row];
            const float slope = is_determined ? (total * sum_qx[row] - sum_q[row] * search->sum[row]) / spread
                                              : inverse_of(inverse[row]);
            const float offset = (search->sum[row] - slope * sum_q[row]) / total;
            const bool is_storable = offset <= 0 || grid->form.scales == TYPE_SCALES_NONE; /* K types subtract theirs */
            scale = is_storable ? slope : scale;
            minimum = is_storable ? offset : 0;
        }
        const float gain = scale * sum_qx[row] + minimum * search->sum[row];
        if (gain > search->gain[row]) {
            search->gain[row] = gain;
            group->scale[row] = scale;
            group->minimum[row] = minimum;
        }
    }
}

static void fit_group(const struct grid *grid, const float (*x)[GRID_ROWS], const float *importance,
                      struct grid_group *group)
{
    struct search search = {.x = x, .importance = importance};
    float least[GRID_ROWS], most[GRID_ROWS], origin[GRID_ROWS], span[GRID_ROWS], inverse[GRID_ROWS];
    for (size_t row = 0; row < GRID_ROWS; row++) {
        least[row] = grid->form.scales == TYPE_SCALES_MINIMA ? 0 : x[0][row];
        most[row] = x[0][row];
        group->scale[row] = group->minimum[row] = 0;
    }
    for (size_t i = 0; i < grid->group_columns; i++) {
        search.total += importance[i];
        for (size_t row = 0; row < GRID_ROWS; row++) {
            least[row] = x[i][row] < least[row] ? x[i][row] : least[row];
            most[row] = x[i][row] > most[row] ? x[i][row] : most[row];
            search.sum[row] += importance[i] * x[i][row];
        }
    }
    /* Without a minimum, the largest weight gets the negative end, which has one step more. */
    for (size_t row = 0; row < GRID_ROWS; row++) {
        const float largest = -least[row] > most[row] ? least[row] : most[row];
        origin[row] = grid->form.minimum ? least[row] : 0;
        span[row] = grid->form.minimum ? most[row] - least[row] : -largest;
    }
    if (grid->form.bits == 8) {
        for (size_t row = 0; row < GRID_ROWS; row++) {
            group->scale[row] = fabsf(span[row]) / 127;
        }
        return;
    }
    const float steps = grid->form.minimum ? grid->high : -grid->low;
    for (int try = -TRIES; try <= TRIES; try++) {
        for (size_t row = 0; row < GRID_ROWS; row++) {
            inverse[row] = (steps + 0.1F * (float)try) * inverse_of(span[row]);
        }
        try_steps(grid, &search, origin, inverse, group);
    }
}

/* ---- scales as they are stored ---- */

static void store_plain(const struct grid *grid, struct grid_group *group, size_t row)
{
    const float exact = group->scale[row];
    group->d[row] = half_from_float(exact);
    group->m[row] = half_from_float(group->minimum[row]);
    group->scale[row] = half_to_float(group->d[row]);
    group->minimum[row] = half_to_float(group->m[row]);
    group->inverse[row] = inverse_of(grid->form.bits == 8 ? exact : group->scale[row]);
}

/* The `count` groups of a K type's block have small whole multiples of one d and one m. */
static void store_multiples(const struct grid *grid, struct grid_group *groups, size_t count, size_t row)
{
    const bool is_signed = grid->form.scales == TYPE_SCALES_HALVES;
    float largest = 0, lowest = 0;
    for (size_t i = 0; i < count; i++) {
        const float scale = groups[i].scale[row];
        largest = (is_signed ? fabsf(scale) : scale) > fabsf(largest) ? scale : largest;
        lowest = fminf(lowest, groups[i].minimum[row]);
    }
    groups->d[row] = half_from_float(largest / (is_signed ? -128.0F : 63.0F));
    groups->m[row] = half_from_float(-lowest / 63);
    const float d = half_to_float(groups->d[row]), m = half_to_float(groups->m[row]);
    for (struct grid_group *group = groups; group < groups + count; group++) {
        group->of_d[row] =
            (int8_t)nearest(group->scale[row] * inverse_of(d), is_signed ? -128 : 0, is_signed ? 127 : 63);
        group->of_m[row] = (int8_t)nearest(-group->minimum[row] * inverse_of(m), 0, 63);
        group->scale[row] = d * (float)group->of_d[row];
        group->minimum[row] = -m * (float)group->of_m[row];
        group->inverse[row] = inverse_of(group->scale[row]);
    }
}

void grid_fit(struct grid *grid, const float (*weights)[GRID_ROWS], const float *importance)
{
    const size_t count = grid->columns / grid->group_columns,
                 together = model_type_block(grid->type) / grid->group_columns;
    for (size_t i = 0; i < count; i++) {
        fit_group(grid, weights + i * grid->group_columns, importance + i * grid->group_columns, &grid->groups[i]);
    }
    for (size_t i = 0; i < count; i += together) {
        for (size_t row = 0; row < GRID_ROWS; row++) {
            if (together == 1) {
                store_plain(grid, &grid->groups[i], row);
            } else {
                store_multiples(grid, &grid->groups[i], together, row);
            }
        }
    }
}

void grid_round(struct grid *grid, size_t column, const float targets[GRID_ROWS], float values[GRID_ROWS])
{
    const struct grid_group *group = &grid->groups[column / grid->group_columns];
    const float low = grid->low, high = grid->high;
    float q[GRID_ROWS];
    for (size_t row = 0; row < GRID_ROWS; row++) {
        q[row] = nearest((targets[row] - group->minimum[row]) * group->inverse[row], low, high);
    }
    for (size_t row = 0; grid->form.bits == 8 && row < GRID_ROWS; row++) {
        q[row] = roundf(targets[row] * group->inverse[row]); /* halves go away from zero there */
    }
    for (size_t row = 0; row < GRID_ROWS; row++) {
        values[row] = group->scale[row] * q[row] + group->minimum[row];
    }
    for (size_t row = 0; row < GRID_ROWS; row++) {
        grid->q[column][row] = (int8_t)q[row];
    }
}

/* ---- blocks ---- */

/* Each writes to a zeroed block. `q` counts from 0. */
static void write_nibbles(const struct grid *grid, const uint8_t *q, uint8_t *out)
{
    uint8_t *fifth = out + (grid->form.minimum ? 4 : 2), *low = fifth + (grid->form.bits == 5 ? 4 : 0);
    for (size_t i = 0; i < BLOCK; i++) {
        low[i % 16] |= (uint8_t)((q[i] & 15) << i / 16 * 4);
        fifth[i / 8] |= (uint8_t)(q[i] >> 4 << i % 8);
    }
}

static void write_with_minima(const struct grid *grid, const struct grid_group *groups, size_t row, const uint8_t *q,
                              uint8_t *out)
{
    uint8_t *scales = out + 4, *fifth = out + 16, *low = fifth + (grid->form.bits == 5 ? 32 : 0);
    for (size_t i = 0; i < 4; i++) {
        const struct grid_group *early = &groups[i], *late = &groups[4 + i];
        scales[i] = (uint8_t)(early->of_d[row] | late->of_d[row] >> 4 << 6);
        scales[4 + i] = (uint8_t)(early->of_m[row] | late->of_m[row] >> 4 << 6);
        scales[8 + i] = (uint8_t)((late->of_d[row] & 15) | (late->of_m[row] & 15) << 4);
    }
    for (size_t i = 0; i < 256; i++) {
        low[i / 64 * 32 + i % 32] |= (uint8_t)((q[i] & 15) << i / 32 % 2 * 4);
        fifth[i % 32] |= (uint8_t)(q[i] >> 4 << i / 32);
    }
}

static void write_with_halves(const struct grid_group *groups, size_t row, const uint8_t *q, uint8_t *out)
{
    for (size_t i = 0; i < 256; i++) {
        out[i / 128 * 64 + i % 64] |= (uint8_t)((q[i] & 15) << i / 64 % 2 * 4);
        out[128 + i / 128 * 32 + i % 32] |= (uint8_t)(q[i] >> 4 << i / 32 % 4 * 2);
        out[192 + i / 16] = (uint8_t)groups[i / 16].of_d[row];
    }
}

void grid_write(const struct grid *grid, size_t row, uint8_t *out)
{
    const struct type_form form = grid->form;
    const size_t block = model_type_block(grid->type), bytes = model_type_block_bytes(grid->type);
    const int zero = form.bits == 8 ? 0 : (int)grid->low; /* 8 bits are stored signed */
    uint8_t q[256] = {0};
    for (size_t first = 0; first < grid->columns; first += block, out += bytes) {
        const struct grid_group *groups = &grid->groups[first / grid->group_columns];
        for (size_t i = 0; i < block; i++) {
            q[i] = (uint8_t)(grid->q[first + i][row] - zero);
        }
        memset(out, 0, bytes);
        store_u16le(out + form.d_at, groups->d[row]);
        if (form.minimum) {
            store_u16le(out + form.d_at + 2, groups->m[row]);
        }
        if (form.bits == 8) {
            memcpy(out + 2, q, BLOCK);
        } else if (form.scales == TYPE_SCALES_NONE) {
            write_nibbles(grid, q, out);
        } else if (form.scales == TYPE_SCALES_MINIMA) {
            write_with_minima(grid, groups, row, q, out);
        } else {
            write_with_halves(groups, row, q, out);
        }
    }
}
