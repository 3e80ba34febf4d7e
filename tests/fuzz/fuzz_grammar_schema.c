/* A client's schema: it is refused by name, or builds within the guards. What it lets in first is accepted. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "grammar/schema/schema.h"
#include "grammar/schema_tools.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2 || size > 8192)
        return 0;
    struct builder *builder = builder_new();
    struct error error = {0};
    const struct bytes source = bytes_of(data + 1, size - 1);
    const struct grammar_options options = {.space = (enum grammar_space)(data[0] % 3), .strict = data[0] & 0x20};
    const uint32_t root =
        data[0] & 0x40 ? schema_tools_build(builder, source, &options) : schema_build(builder, source, &options);
    CHECK((root == 0) == (builder_status(builder, &error) != STATUS_OK));
    CHECK(root != 0 || error.text[0] != 0);
    builder_free(builder);
    return 0;
}
