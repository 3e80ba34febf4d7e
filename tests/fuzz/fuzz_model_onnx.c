/* Fuzzes model/onnx: the names of a graph's data files never lead out of its folder. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "model/onnx.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct error error = {0};
    struct buf names;
    buf_init(&names, ONNX_DATA_NAMES_BYTES_MAX);
    const enum status status = onnx_data_names(bytes_of(data, size), &names, &error);
    CHECK(status == STATUS_OK || error.text[0] != '\0');
    for (size_t at = 0; status == STATUS_OK && at < names.length;) {
        const char *name = (const char *)names.data + at;
        CHECK(name[0] != '\0' && name[0] != '/' && name[0] != '.' && strstr(name, "/.") == NULL);
        at += strlen(name) + 1;
    }
    buf_free(&names);
    return 0;
}
