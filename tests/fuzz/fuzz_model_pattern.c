/* Fuzzes model/formats/module_pattern: a pattern, a newline and a name. It ends within its steps. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/formats/module_pattern.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *end = size > 0 ? memchr(data, '\n', size) : NULL;
    if (end == NULL)
        return 0;
    char *pattern = mem_strndup((const char *)data, (size_t)(end - data));
    int64_t steps = 2000;
    const enum status status =
        module_pattern_match(pattern, bytes_of(end + 1, size - (size_t)(end + 1 - data)), &steps);
    CHECK(status == STATUS_UNSUPPORTED || (steps >= 0 && (status == STATUS_OK || status == STATUS_NOT_FOUND)));
    mem_free(pattern);
    return 0;
}
