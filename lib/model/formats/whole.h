/* model/formats/whole: whether a file of weights is as long as its header says. That takes no knowledge of the model's family, so
 * it also works for models that only another inference server runs. */
#ifndef SHOAL_MODEL_FORMATS_WHOLE_H
#define SHOAL_MODEL_FORMATS_WHOLE_H

#include "base/status.h"

/* Of a safetensors or GGUF file. INVALID: it is truncated, or something else, such as a Git LFS pointer. */
MUST_CHECK enum status whole_check(const char *folder, const char *name, struct error *error);

#endif
