/* router/kserve/kserve_tensor: one input tensor of KServe's V2 protocol, as a flat JSON array.
 *
 * Its elements are either in `data`, flat or nested, or in the bytes that follow the request's JSON (the binary tensor data
 * extension): little endian, and each string after its length in 32 bits. Pure; every length is checked before it is used. */
#ifndef SHOAL_ROUTER_KSERVE_KSERVE_TENSOR_H
#define SHOAL_ROUTER_KSERVE_KSERVE_TENSOR_H

#include "base/bytes.h"
#include "base/json/json.h"
#include "router/openai/openai_error.h"

/* Takes the tensor's bytes, if it has any, from `binary`. `name` is for errors. The caller frees the array, which has as
 * many elements as the shape says, and at least one. NULL: *error says why not. */
struct json *kserve_tensor_read(const struct json *tensor, const char *name, struct cursor *binary,
                                struct openai_error *error);

#endif
