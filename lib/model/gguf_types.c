/* gguf_types: see gguf_types.h. */
#include "model/gguf_types.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { NUMBERS = 64 };

/* Known by name only, to say so. */
static const char *const not_read[NUMBERS] = {
    [9] = "Q8_1",   [15] = "Q8_K",  [16] = "IQ2_XXS", [17] = "IQ2_XS", [19] = "IQ1_S", [18] = "IQ3_XXS",
    [21] = "IQ3_S", [22] = "IQ2_S", [24] = "I8",      [25] = "I16",    [26] = "I32",   [27] = "I64",
    [28] = "F64",   [29] = "IQ1_M", [34] = "TQ1_0",   [35] = "TQ2_0",  [40] = "NVFP4", [NUMBERS - 1] = "63 or higher",
};

#define TYPE_NUMBER(name, number, block, block_bytes) number,
static const uint32_t numbers[MODEL_TYPE_COUNT] = {MODEL_TYPES(TYPE_NUMBER)};

bool gguf_type_of(uint32_t number, enum model_type *out)
{
    for (size_t i = 0; i < MODEL_TYPE_COUNT; i++) {
        if (numbers[i] != number || number == MODEL_NOT_IN_GGUF)
            continue;
        *out = (enum model_type)i;
        return true;
    }
    return false;
}

uint64_t gguf_type_bit(uint32_t number)
{
    return UINT64_C(1) << MIN_OF(number, (uint32_t)NUMBERS - 1);
}

const char *gguf_types_refusal(uint64_t bits, char out[GGUF_TYPES_TEXT_MAX])
{
    size_t length = (size_t)snprintf(out, GGUF_TYPES_TEXT_MAX, "weights of type");
    for (unsigned number = 0; number < NUMBERS; number++) {
        if ((bits & gguf_type_bit(number)) == 0)
            continue;
        bits &= ~gguf_type_bit(number);
        const char *between = length == strlen("weights of type") ? "" : bits == 0 ? " and" : ",";
        char unnamed[16];
        snprintf(unnamed, sizeof unnamed, "%u", number);
        length += (size_t)snprintf(out + length, GGUF_TYPES_TEXT_MAX - length, "%s %s", between,
                                   not_read[number] != NULL ? not_read[number] : unnamed);
    }
    for (enum model_type type = 0; type < MODEL_TYPE_COUNT && length < GGUF_TYPES_TEXT_MAX; type++) {
        if (numbers[type] != MODEL_NOT_IN_GGUF)
            length += (size_t)snprintf(out + length, GGUF_TYPES_TEXT_MAX - length, "%s %s",
                                       type == 0 ? " aren't supported; shoal reads" : ",", model_type_name(type));
    }
    return out;
}
