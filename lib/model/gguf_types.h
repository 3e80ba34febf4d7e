/* gguf_types: the numbers that GGUF files use for types of weights, and the names of those that shoal doesn't read. */
#ifndef SHOAL_MODEL_GGUF_TYPES_H
#define SHOAL_MODEL_GGUF_TYPES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model/desc.h"

enum { GGUF_TYPES_TEXT_MAX = 512 };

bool gguf_type_of(uint32_t number, enum model_type *out); /* false: shoal doesn't read it */
/* A set of types that shoal doesn't read: a bit for each number, one for all that are too high to be known. */
uint64_t gguf_type_bit(uint32_t number);
/* "weights of type IQ2_XS and IQ3_S aren't supported; shoal reads F32, …" */
const char *gguf_types_refusal(uint64_t bits, char out[GGUF_TYPES_TEXT_MAX]);

#endif
