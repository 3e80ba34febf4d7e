/* Fuzzes model/formats/adapter: a GGUF, or PEFT's configuration, a zero, and its weights. What is accepted lies inside the bytes. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "model/formats/adapter.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_inside(const struct model_tensor *tensor, struct bytes file)
{
    const size_t bytes = tensor->rows * tensor->columns * model_type_block_bytes(tensor->type);
    return tensor->data >= file.data && tensor->data + bytes <= file.data + file.length;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *zero = size > 0 && data[0] == '{' ? memchr(data, 0, size) : NULL;
    const struct bytes config = bytes_of(data, zero != NULL ? (size_t)(zero - data) : 0);
    const struct bytes weights = zero != NULL ? bytes_of(zero + 1, size - config.length - 1) : bytes_of(data, size);
    struct adapter *adapter = NULL;
    struct error error = {0};
    CHECK(adapter_read(config, weights, &adapter, &error) == STATUS_OK || error.text[0] != '\0');
    for (size_t i = 0; adapter != NULL && i < adapter->modules_count; i++) {
        const struct adapter_module *module = &adapter->modules[i];
        CHECK(module->a.rows % module->b.columns == 0 &&
              (module->is_parameter || module->b.columns <= ADAPTER_RANK_MAX));
        CHECK(is_inside(&module->a, weights) && is_inside(&module->b, weights));
    }
    adapter_close(adapter);
    return 0;
}
