/* proto/foreign/quotation.c: see quotation.h. */
#include "proto/foreign/quotation.h"

#include "base/input/value.h"
#include "proto/settings.h"

bool quotation_follows(struct bytes before)
{
    if (!bytes_ends_with(before, BYTES_LITERAL(": "))) {
        return false;
    }
    const struct bytes speaker = bytes_of(before.data, before.length - 2);
    return value_ends_with_any(before, QUOTATION_OF_LOG "|" QUOTATION_OF_PROBE "|" QUOTATION_OF_ADAPTER) ||
           (value_ends_with_any(speaker, SETTING_ENGINES) && !value_ends_with_any(speaker, "shoal|.onnx"));
}
