/* lora: see lora.h. */
#include "optimise/lora.h"

#include <math.h>

#include "base/json/writer.h"
#include "base/rng.h"
#include "model/roles.h"

bool lora_adapts(enum model_role role)
{
    return model_role(role)->rows != DIM_ONE;
}

size_t lora_row_in_halves(const struct model_desc *desc, size_t row)
{
    const size_t in_head = row % desc->head_dim;
    return desc->rope_layout == MODEL_ROPE_PAIRS && in_head < desc->rope_dim
               ? row - in_head + in_head / 2 + in_head % 2 * (desc->rope_dim / 2)
               : row;
}

void lora_init(struct lora *lora, const struct model_desc *desc, size_t rank)
{
    *lora = (struct lora){.desc = desc, .rank = rank};
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        const struct model_role_row *row = model_role(role);
        lora->at[role] = lora->layer_count;
        lora->layer_count +=
            lora_adapts(role) ? rank * (model_dim(desc, row->columns) + model_dim(desc, row->rows)) : 0;
    }
    lora->count = desc->layers * lora->layer_count;
}

struct lora_pair lora_pair(const struct lora *lora, float *parameters, size_t layer, enum model_role role)
{
    const size_t inputs = model_dim(lora->desc, model_role(role)->columns);
    float *a = parameters + layer * lora->layer_count + lora->at[role];
    return (struct lora_pair){
        matrix_of(a, lora->rank, inputs),
        matrix_of(a + lora->rank * inputs, lora->rank, model_dim(lora->desc, model_role(role)->rows))};
}

void lora_start(const struct lora *lora, float *parameters, uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    memset(parameters, 0, lora->count * sizeof(float));
    for (size_t layer = 0; layer < lora->desc->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            const struct matrix a = lora_adapts(role) ? lora_pair(lora, parameters, layer, role).a : (struct matrix){0};
            for (size_t i = 0; i < a.rows * a.columns; i++) {
                a.data[i] = (float)((2 * rng_unit(&rng) - 1) / sqrt((double)a.columns));
            }
        }
    }
}

/* Such as self_attn.q_proj. */
static int module_length(enum model_role role)
{
    return (int)(strlen(model_role(role)->hf) - strlen(".weight"));
}

void lora_write_config(const struct lora *lora, const char *base_name, struct buf *out)
{
    buf_append_text(out, "{\n  \"base_model_name_or_path\": ");
    json_write_text(out, base_name);
    buf_printf(out,
               ",\n  \"peft_type\": \"LORA\",\n  \"task_type\": \"CAUSAL_LM\",\n  \"r\": %zu,\n  \"lora_alpha\": %zu,\n"
               "  \"lora_dropout\": 0.0,\n  \"bias\": \"none\",\n  \"inference_mode\": true,\n  \"target_modules\": ",
               lora->rank, LORA_SCALE * lora->rank);
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_array(&json, NULL);
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        if (lora_adapts(role)) {
            const char *name = strchr(model_role(role)->hf, '.') + 1;
            json_add_bytes(&json, NULL, bytes_of(name, strcspn(name, ".")));
        }
    }
    json_end(&json);
    buf_append_text(out, "\n}\n");
}

static void put_tensor(size_t layer, enum model_role role, char letter, struct matrix tensor, struct buf *header,
                       struct buf *data)
{
    const size_t begin = data->length;
    for (size_t i = 0; i < tensor.rows; i++) {
        for (size_t j = 0; j < tensor.columns; j++) {
            buf_append(data, matrix_row(tensor, i) + j * tensor.column_step, sizeof(float));
        }
    }
    buf_printf(header,
               ",\"base_model.model.model.layers.%zu.%.*s.lora_%c.weight\":{\"dtype\":\"F32\",\"shape\":[%zu,%zu],"
               "\"data_offsets\":[%zu,%zu]}",
               layer, module_length(role), model_role(role)->hf, letter, tensor.rows, tensor.columns, begin,
               data->length);
}

void lora_write_weights(const struct lora *lora, float *parameters, struct buf *out)
{
    struct buf header, data;
    buf_init(&header, JSON_LENGTH_MAX);
    buf_init(&data, lora->count * sizeof(float));
    buf_append_text(&header, "{\"__metadata__\":{\"format\":\"pt\"}");
    for (size_t layer = 0; layer < lora->desc->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            if (lora_adapts(role)) {
                const struct lora_pair pair = lora_pair(lora, parameters, layer, role);
                put_tensor(layer, role, 'A', pair.a, &header, &data);
                put_tensor(layer, role, 'B', matrix_transposed(pair.b), &header, &data);
            }
        }
    }
    buf_printf(&header, "}%*s", (int)(7 - header.length % 8), ""); /* which aligns the weights */
    uint8_t length[8];
    store_u64le(length, header.length);
    buf_append(out, length, sizeof(length));
    buf_append_bytes(out, buf_bytes(&header));
    buf_append_bytes(out, buf_bytes(&data));
    buf_free(&header);
    buf_free(&data);
}
