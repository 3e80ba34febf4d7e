/* model/view: reading a matrix whose rows may lie anywhere in a file, and making such views.
 *
 * Files fuse matrices, interleave their rows or store them transposed. A view names the part that has one role without
 * copying it; whoever packs or converts weights asks for one row at a time and never sees the difference. */
#ifndef SHOAL_MODEL_VIEW_H
#define SHOAL_MODEL_VIEW_H

#include "model/desc.h"

/* Of a row as model_tensor_row gives it. */
size_t model_row_bytes(const struct model_tensor *tensor);
/* Of all rows, and of all tensors of a stack; 0 for an absent one. */
size_t model_tensor_bytes(const struct model_tensor *tensor);
/* Where a row begins in the file. Later rows lie further on. */
const uint8_t *model_row_place(const struct model_tensor *tensor, size_t row);
/* A row in its type's blocks: in the file where it lies there in one piece, otherwise gathered into `scratch`, which
 * holds model_row_bytes. */
const uint8_t *model_tensor_row(const struct model_tensor *tensor, size_t row, uint8_t *scratch);
/* An element of a vector. */
float model_vector_at(const struct model_tensor *vector, size_t i);
/* Whether `data` is simply all rows, one after another. */
bool model_tensor_is_contiguous(const struct model_tensor *tensor);
/* The tensors of a stack; a single tensor counts as a stack of one. */
size_t model_stack_count(const struct model_tensor *tensor);
const struct model_tensor *model_stack_at(const struct model_tensor *tensor, size_t i);

/* Views of a single tensor without runs. */
struct model_tensor view_rows(const struct model_tensor *tensor, size_t first, size_t rows);
/* Of every `period` rows, `run` from `first` on. */
struct model_tensor view_runs(const struct model_tensor *tensor, size_t first, size_t run, size_t period);
/* `first` and `columns` are multiples of the type's block. */
struct model_tensor view_columns(const struct model_tensor *tensor, size_t first, size_t columns);
/* Only for types without blocks, and for FP8, which becomes F32: its scales would run the wrong way. */
struct model_tensor view_transposed(const struct model_tensor *tensor);

#endif
