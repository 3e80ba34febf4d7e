/* kvlayout: see kvlayout.h. */
#include "worker/engine/compute/kvlayout.h"

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/kvpool.h"

/* They bound the counts for a model with few global layers, or none. */
enum { WINDOW_BLOCKS_MAX = 16, STATE_BLOCKS_MAX = 512 };

static size_t divide_up(size_t value, size_t by)
{
    return by > 0 ? (value + by - 1) / by : 0;
}

size_t kvlayout_state_floats(const struct model_desc *desc)
{
    return backend_state_floats(&desc->recurrent);
}

/* All but its place. */
static struct kvlayout_layer describe(const struct kvlayout_config *config, const struct model_layer *layer)
{
    const struct model_desc *desc = config->desc;
    if (layer->mixer == MODEL_RECURRENT)
        return (struct kvlayout_layer){.kind = KVLAYOUT_STATE,
                                       .units = desc->recurrent.key_heads,
                                       .unit_bytes = divide_up(kvlayout_state_floats(desc) * sizeof(float), 64) * 64};
    const struct model_sizes sizes = model_layer_sizes(desc, layer);
    const bool is_apart = config->windows_apart && layer->window > 0 && layer->window < desc->context_tokens;
    struct kvlayout_layer out = {.kind = is_apart ? KVLAYOUT_WINDOW : KVLAYOUT_GLOBAL, .units = sizes.kv_heads};
    struct kvpool_shape shape = {
        .head_dim = sizes.head_dim, .type = config->type, .has_summaries = config->has_summaries && !is_apart};
    if (layer->mixer == MODEL_LATENT) {
        shape.head_dim = desc->rope_dim;
        shape.value_dim = desc->latent.rank;
    }
    out.unit_bytes = kvpool_unit_layout(&shape, &out.view);
    out.view.latent_dim = shape.value_dim;
    return out;
}

/* 0: no layer is kept apart. */
static size_t window_unit_bytes(const struct kvlayout_config *config)
{
    size_t bytes = 0;
    for (size_t i = 0; i < config->desc->layers; i++) {
        const struct kvlayout_layer layer = describe(config, &config->desc->layer[i]);
        bytes = MAX_OF(bytes, layer.kind == KVLAYOUT_WINDOW ? layer.unit_bytes : 0);
    }
    return bytes;
}

/* Fills `layer` and `bytes`. */
static void lay_out(struct kvlayout *layout, const struct kvlayout_config *config, struct group_slice layers)
{
    const size_t window_unit = window_unit_bytes(config);
    *layout = (struct kvlayout){.layer = mem_new_array(struct kvlayout_layer, layers.count)};
    for (size_t i = 0; i < layers.count; i++) {
        const struct model_layer *from = &config->desc->layer[layers.first + i];
        struct kvlayout_layer *layer = &layout->layer[i];
        if (from->kv_back > 0) {
            CHECK(from->kv_back <= i); /* no stage ends between the two */
            *layer = layout->layer[i - from->kv_back];
            continue;
        }
        *layer = describe(config, from);
        layer->unit_bytes = layer->kind == KVLAYOUT_WINDOW ? window_unit : layer->unit_bytes;
        layer->at = layout->bytes[layer->kind];
        layout->bytes[layer->kind] += layer->units * layer->unit_bytes;
    }
}

static bool has_own_shapes(const struct model_desc *desc)
{
    for (size_t i = 0; i < desc->layers; i++) {
        const struct model_layer *layer = &desc->layer[i];
        const struct model_sizes sizes = model_layer_sizes(desc, layer);
        if (layer->mixer != MODEL_ATTENTION || layer->kv_back > 0 || sizes.head_dim != desc->head_dim ||
            sizes.kv_heads != desc->kv_heads)
            return true;
    }
    return false;
}

struct kvlayout_kinds kvlayout_kinds(const struct kvlayout_config *config)
{
    const struct model_desc *desc = config->desc;
    if (desc->encoder || desc->layer == NULL)
        return (struct kvlayout_kinds){.is_plain = true};
    struct kvlayout whole;
    lay_out(&whole, config, (struct group_slice){.count = desc->layers});
    const size_t *bytes = whole.bytes;
    const size_t block = MAX_OF(bytes[KVLAYOUT_GLOBAL], MAX_OF(divide_up(bytes[KVLAYOUT_WINDOW], WINDOW_BLOCKS_MAX),
                                                               divide_up(bytes[KVLAYOUT_STATE], STATE_BLOCKS_MAX)));
    struct kvlayout_kinds kinds = {.is_plain = bytes[KVLAYOUT_WINDOW] == 0 && !has_own_shapes(desc),
                                   .window_blocks = (uint32_t)divide_up(bytes[KVLAYOUT_WINDOW], block),
                                   .state_blocks = (uint32_t)divide_up(bytes[KVLAYOUT_STATE], block)};
    for (size_t i = 0; i < desc->layers; i++) {
        if (whole.layer[i].kind == KVLAYOUT_WINDOW)
            kinds.window_tokens = MAX_OF(kinds.window_tokens, (uint32_t)desc->layer[i].window);
    }
    kvlayout_close(&whole);
    return kinds;
}

void kvlayout_open(struct kvlayout *layout, const struct kvlayout_config *config, struct group_slice layers)
{
    lay_out(layout, config, layers);
    layout->kinds = kvlayout_kinds(config);
    const size_t unit = window_unit_bytes(config), lines = 64 * layers.count;
    const size_t window =
        divide_up(divide_up(layout->bytes[KVLAYOUT_WINDOW], unit), layout->kinds.window_blocks) * unit;
    const size_t state = divide_up(layout->bytes[KVLAYOUT_STATE], layout->kinds.state_blocks);
    layout->block_bytes = divide_up(MAX_OF(layout->bytes[KVLAYOUT_GLOBAL], MAX_OF(window, state)), lines) * lines;
}

void kvlayout_close(struct kvlayout *layout)
{
    mem_free(layout->layer);
    layout->layer = NULL;
}

struct kvlayout_place kvlayout_place(const struct kvlayout *layout, size_t layer, size_t kv_head)
{
    const struct kvlayout_layer *own = &layout->layer[layer];
    CHECK(own->kind != KVLAYOUT_STATE && kv_head < own->units);
    const size_t at = own->at + kv_head * own->unit_bytes;
    if (own->kind == KVLAYOUT_GLOBAL)
        return (struct kvlayout_place){0, at};
    const size_t used = layout->block_bytes / own->unit_bytes * own->unit_bytes;
    return (struct kvlayout_place){at / used, at % used};
}
