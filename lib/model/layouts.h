/* model/layouts: finds each tensor of a decoder in a file, in whichever way the file lays it out.
 *
 * A role's tensor may stand alone under the name in model/roles, have another name, or be a part of a larger one: q, k
 * and v in one matrix, gate and up in alternating rows, all experts in one tensor or each in its own. One table lists
 * these layouts for both formats. What comes out is a view for each role (model/view.h), so matrices are never copied;
 * a few short vectors are, where the file stores them in another form. Private to model/. */
#ifndef SHOAL_MODEL_LAYOUTS_H
#define SHOAL_MODEL_LAYOUTS_H

#include "model/tensors.h"

/* The part of tensors_bind for a decoder. The file decides which layers have experts, and whether there is a prediction
 * head; desc->predictors comes in as the number that the configuration claims. */
MUST_CHECK enum status layouts_bind(struct tensors *tensors, enum tensors_dialect dialect, struct model_desc *desc,
                                    struct error *error);

enum { LAYOUTS_PARTS_MAX = 4 };

/* What a matrix of a file holds. */
struct layouts_matrix {
    size_t slices;        /* experts, heads or layers */
    size_t expert;        /* the first of them */
    size_t rows, columns; /* of a slice */
    size_t parts;         /* 0: the model computes nothing with it */
    enum model_role roles[LAYOUTS_PARTS_MAX];
    size_t first[LAYOUTS_PARTS_MAX + 1]; /* each part's first row; the pattern repeats after first[parts] rows */
};

/* By what follows the layer's number in its name, in any layout that the model could have been stored in. Of the
 * matrices outside the layers, it knows the projection to per-layer embeddings. False: there is none. */
bool layouts_find_matrix(const struct model_desc *desc, size_t layer, enum tensors_dialect dialect, const char *name,
                         struct layouts_matrix *out);
const char *layouts_ple_project_name(enum tensors_dialect dialect);

#endif
