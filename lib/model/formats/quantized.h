/* model/formats/quantized: folders with a quantization_config: FP8 (methods `fp8` and `compressed-tensors`) and gpt-oss's MXFP4.
 *
 * The configuration only says whether shoal can run the folder; the tensors say the rest. Once each quantized tensor has
 * its scales (model/scales.h), it is bound like any other. Scales of activations and of the KV cache are ignored, since
 * shoal doesn't round those to FP8. */
#ifndef SHOAL_MODEL_FORMATS_QUANTIZED_H
#define SHOAL_MODEL_FORMATS_QUANTIZED_H

#include "base/json/json.h"
#include "model/tensors.h"

/* Of a quantization_config, which may be NULL. UNSUPPORTED names the method or the part of it that shoal can't run. */
MUST_CHECK enum status quantized_check(const struct json *config, struct error *error);
/* For a safetensors entry of dtype U8, whose name and shape are in the claim: sets its type and its shape in weights.
 * False: it is not a part of an MXFP4 tensor. */
bool quantized_claim_bytes(struct tensors_claim *claim);
/* Gives each quantized tensor its scales, and `X_blocks` the name X. Adds the scales to desc->weights_bytes. */
MUST_CHECK enum status quantized_join(struct tensors *tensors, struct model_desc *desc, struct error *error);

#endif
