/* Patterns: whatever they are, they become nodes or a named refusal, and what they mean can be asked. */
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include "grammar/syntax/regex.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 1 || size > 200)
        return 0;
    struct builder *builder = builder_new();
    struct error error;
    const struct bytes pattern = bytes_of(data + 1, size - 1);
    const uint32_t node = regex_build(builder, pattern, data[0] & 1 ? REGEX_SEARCH : REGEX_WHOLE,
                                      data[0] & 2 ? BUILDER_JSON : BUILDER_UTF8);
    if (node != 0) {
        (void)builder_matches_empty(builder, node);
        (void)builder_matches(builder, node, pattern);
        (void)builder_is_never(builder, node);
    } else if (builder_status(builder, &error) == STATUS_OK) {
        abort(); /* a refusal without a reason */
    }
    builder_free(builder);
    return 0;
}
