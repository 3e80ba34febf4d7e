/* optimise/grid: the values that a quantised type can give 16 rows of weights: scales are chosen first, then each weight
 * is rounded to its group's grid, and last the rows are written as a GGUF has them.
 *
 * All arrays are [columns][GRID_ROWS], so that loops over the rows vectorise. Q8_0 has no search: it gives the same bytes
 * as llama-quantize. Pure. */
#ifndef SHOAL_OPTIMISE_GRID_H
#define SHOAL_OPTIMISE_GRID_H

#include "worker/engine/compute/types/types.h"

enum { GRID_ROWS = 16 };

/* Weights that share a scale: w = scale · q + minimum. */
struct grid_group {
    float scale[GRID_ROWS], minimum[GRID_ROWS], inverse[GRID_ROWS] /* of the scale; 0 for 0 */;
    /* As stored. K types have d and m in the first group of each 256, and multiples of them in every group. */
    uint16_t d[GRID_ROWS], m[GRID_ROWS];
    int8_t of_d[GRID_ROWS], of_m[GRID_ROWS];
};

struct grid {
    enum model_type type;
    struct type_form form;
    size_t columns, group_columns;
    float low, high; /* of q */
    struct grid_group *groups;
    int8_t (*q)[GRID_ROWS];
};

void grid_init(struct grid *grid, enum model_type type, size_t columns);
void grid_free(struct grid *grid);
/* Chooses the scales with the least squared error, where an error in a column counts `importance` times. */
void grid_fit(struct grid *grid, const float (*weights)[GRID_ROWS], const float *importance);
/* Keeps the nearest values to `targets`, and returns them in `values`. */
void grid_round(struct grid *grid, size_t column, const float targets[GRID_ROWS], float values[GRID_ROWS]);
void grid_write(const struct grid *grid, size_t row, uint8_t *out);

#endif
