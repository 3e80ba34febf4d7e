/* model/shape: the hyper-parameters that only some families have: of experts, recurrent layers, latent attention, and
 * constants that scale.
 *
 * One table has their keys in config.json and in a GGUF, for both readers and for the writer. The rules that hold in both
 * formats are here, too: limits, what follows from what, and which layers share keys and values. Private to model/. */
#ifndef SHOAL_MODEL_SHAPE_H
#define SHOAL_MODEL_SHAPE_H

#include "base/json/json.h"
#include "model/gguf_write.h"

/* They read the keys of desc->family, after the plain sizes and before desc_check. */
MUST_CHECK enum status shape_of_folder(const struct json *config, struct model_desc *desc, struct error *error);
MUST_CHECK enum status shape_of_gguf(const struct gguf *gguf, struct model_desc *desc, struct error *error);
void shape_to_gguf(const struct model_desc *desc, const char *architecture, struct gguf_list *values);
/* Whether shape_of_gguf reads the key, which is without the architecture's name. */
bool shape_reads(const struct family *family, struct bytes key);

/* Limits and consistency, and what follows from the keys. The rotation has been read; desc_check comes next. */
MUST_CHECK enum status shape_check(struct model_desc *desc, struct error *error);
/* Once the layers have their windows and their own sizes: checks those, and lets each of the last `shared` layers read
 * the keys and values of the last earlier one of its kind. */
MUST_CHECK enum status shape_check_layers(struct model_desc *desc, size_t shared, struct error *error);
/* Once the tensors are bound: makes the model's sizes the largest of its layers', as desc.h has them. */
void shape_settle(struct model_desc *desc);

#endif
