/* random_adapter: writes a PEFT folder with a random LoRA adapter on all of a model's matrices. */
#ifndef SHOAL_TESTS_UNIT_WORKER_RANDOM_ADAPTER_H
#define SHOAL_TESTS_UNIT_WORKER_RANDOM_ADAPTER_H

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/rng.h"
#include "model/formats/adapter.h"
#include "model/roles.h"

struct random_adapter {
    char path[256];
    uint8_t digest[ADAPTER_DIGEST_BYTES];
    uint64_t bytes;
};

static inline void random_adapter_tensor(struct buf *header, struct buf *data, struct rng *rng, size_t rows,
                                         size_t columns)
{
    buf_printf(header, "{\"dtype\":\"F32\",\"shape\":[%zu,%zu],\"data_offsets\":[%zu,%zu]},", rows, columns,
               data->length, data->length + rows * columns * sizeof(float));
    for (size_t i = 0; i < rows * columns; i++) {
        const float value = (float)rng_below(rng, 2001) / 5000 - 0.2F;
        buf_append(data, &value, sizeof(value));
    }
}

static inline void random_adapter_file(const char *folder, const char *name, struct bytes content)
{
    char *path = file_join(folder, name);
    FILE *file = fopen(path, "wb");
    CHECK(file != NULL && fwrite(content.data, 1, content.length, file) == content.length && fclose(file) == 0);
    mem_free(path);
}

static inline struct random_adapter random_adapter(const char *folder, const struct model_desc *desc, unsigned seed,
                                                   size_t rank)
{
    struct random_adapter made;
    struct buf header, data;
    struct rng rng;
    char config[128];
    rng_init(&rng, seed);
    buf_init(&header, 1 << 24);
    buf_init(&data, 1 << 24);
    buf_append_text(&header, "LENGTH..{");
    for (size_t i = 0; i < 2 * desc->layers * ROLE_PLAIN_COUNT; i++) {
        const struct model_role_row *row = model_role((enum model_role)(i / 2 % ROLE_PLAIN_COUNT));
        if (row->rows == DIM_ONE)
            continue;
        buf_printf(&header, "\"base_model.model.model.layers.%zu.%.*slora_%c.weight\":", i / 2 / ROLE_PLAIN_COUNT,
                   (int)(strlen(row->hf) - strlen("weight")), row->hf, "AB"[i % 2]);
        random_adapter_tensor(&header, &data, &rng, i % 2 ? model_dim(desc, row->rows) : rank,
                              i % 2 ? rank : model_dim(desc, row->columns));
    }
    header.data[header.length - 1] = '}';
    store_u64le(header.data, header.length - 8);
    buf_append_bytes(&header, buf_bytes(&data));
    snprintf(made.path, sizeof(made.path), "%s/%u", folder, seed);
    snprintf(config, sizeof(config), "{\"peft_type\":\"LORA\",\"r\":%zu,\"lora_alpha\":7}", rank);
    CHECK(file_make_dirs(made.path, 0700, NULL) == STATUS_OK);
    random_adapter_file(made.path, "adapter_config.json", bytes_of_text(config));
    random_adapter_file(made.path, "adapter_model.safetensors", buf_bytes(&header));
    struct adapter *adapter = NULL;
    CHECK(adapter_open(made.path, NULL, &adapter, NULL) == STATUS_OK);
    memcpy(made.digest, adapter->digest, sizeof(made.digest));
    made.bytes = adapter_bytes_at(made.path);
    adapter_close(adapter);
    buf_free(&header);
    buf_free(&data);
    return made;
}

#endif
