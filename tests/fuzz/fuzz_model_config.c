/* Fuzzes model/formats/config: any JSON gives hyper-parameters that agree with each other, or a reason. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "model/formats/config.h"
#include "model/owner.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_layers(const struct model_desc *desc)
{
    CHECK(desc->experts.used <= desc->experts.count);
    for (size_t l = 0; l < desc->layers; l++) {
        const struct model_sizes sizes = model_layer_sizes(desc, &desc->layer[l]);
        CHECK(desc->q_heads % sizes.kv_heads == 0 && model_rope_dim(desc, desc->layer[l].rope) <= sizes.head_dim);
        CHECK(desc->layer[l].kv_back <= l);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct model_options options = {0};
    struct json *config = NULL;
    struct error error = {0};
    if (json_parse(bytes_of(data, size), &config, &error) != STATUS_OK)
        return 0;
    struct model_desc *desc = desc_new();
    if (config_read(config, &options, desc, &error) == STATUS_OK)
        check_layers(desc);
    else
        CHECK(error.text[0] != '\0');
    model_close(desc);
    json_free(config);
    return 0;
}
