/* Fuzzes model/formats/safetensors: whatever is accepted lies inside of the bytes. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "model/formats/quantized.h"
#include "model/formats/safetensors.h"
#include "model/scales.h"
#include "model/view.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena;
    struct tensors tensors;
    struct error error = {0};
    arena_init(&arena, (size_t)64 << 20);
    tensors_init(&tensors, &arena);
    enum status status = safetensors_read(bytes_of(data, size), "fuzz", &tensors, &error);
    CHECK(status == STATUS_OK || error.text[0] != '\0');
    CHECK(safetensors_check_size(bytes_of(data, size), size, "fuzz", &error) == STATUS_OK || error.text[0] != '\0');
    for (const struct tensors_entry *entry = tensors.first; entry != NULL; entry = entry->next) {
        CHECK(entry->tensor.data >= data && entry->tensor.data + entry->bytes <= data + size);
        CHECK(model_tensor_bytes(&entry->tensor) == entry->bytes);
    }
    struct model_desc desc = {0};
    const bool is_joined = status == STATUS_OK && quantized_join(&tensors, &desc, &error) == STATUS_OK;
    for (const struct tensors_entry *entry = tensors.first; is_joined && entry != NULL; entry = entry->next) {
        const struct model_scales *scales = entry->tensor.scales;
        if (scales != NULL)
            CHECK(scales_at(scales, entry->tensor.data + entry->bytes - 1) + scales->element_bytes ==
                  scales->data + scales->bytes);
    }
    tensors_free(&tensors);
    arena_free(&arena);
    return 0;
}
