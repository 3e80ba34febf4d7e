/* model/sample: tells sets of weights apart without reading their tensors, for models that only another inference server can
 * open. */
#ifndef SHOAL_MODEL_SAMPLE_H
#define SHOAL_MODEL_SAMPLE_H

#include <stdint.h>

/* Mixes the sizes of the weight files at `path`, and slices from all over them, into `hash`: of a .gguf, or of a folder's
 * safetensors whose names begin with "model". Like model_desc's hash it is cheap, and not a digest. Files that can't be read add nothing. Blocking. */
void model_sample_files(const char *path, uint8_t hash[32]);

#endif
