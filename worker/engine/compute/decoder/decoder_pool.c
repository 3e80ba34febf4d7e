/* decoder_pool: a decoder's KV pool: its shape, where each layer's keys and values are in it, and its seals. Also
 * the slots' live states, which are this rank's own memory: the pool has only saved ones. */
#include "worker/engine/compute/decoder/decoder_parts.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"

static struct kvlayout_config layout_config(const struct decoder_config *config)
{
    return (struct kvlayout_config){.desc = config->desc,
                                    .type = config->kv_type,
                                    .has_summaries = config->attention != DECODER_DENSE,
                                    .windows_apart = config->windows_apart};
}

struct kvlayout_kinds decoder_kinds(const struct decoder_config *config)
{
    const struct kvlayout_config its = layout_config(config);
    return kvlayout_kinds(&its);
}

/* Opens the layout, too. Unless the model is plain, a block has the heads of all ranks. */
static struct kvpool_shape kv_shape(const struct decoder_config *config, const struct weights_slices *slices,
                                    struct kvlayout *layout)
{
    const struct kvlayout_config its = layout_config(config);
    *layout = (struct kvlayout){.kinds = kvlayout_kinds(&its)};
    if (config->desc->encoder)
        return decoder_texts_shape();
    struct kvpool_shape shape = {.first_layer = slices->layers.first,
                                 .layers = slices->layers.count,
                                 .kv_heads = slices->kv_heads.count,
                                 .head_dim = config->desc->head_dim,
                                 .type = config->kv_type,
                                 .has_summaries = its.has_summaries};
    if (!layout->kinds.is_plain) {
        kvlayout_open(layout, &its, slices->layers);
        shape.kv_heads = 1;
        shape.unit_bytes = layout->block_bytes / shape.layers;
    }
    return shape;
}

uint64_t decoder_pool_block_bytes(const struct decoder_config *config, const struct weights_slices *slices)
{
    struct kvlayout layout;
    const struct kvpool_shape shape = kv_shape(config, slices, &layout);
    kvlayout_close(&layout);
    return layout.kinds.is_plain || slices->q_heads.first == 0 ? kvpool_block_bytes(&shape) : 0; /* counted once */
}

uint64_t decoder_state_bytes(const struct decoder_config *config)
{
    const struct group self = group_self();
    struct weights_slices slices;
    struct kvlayout layout;
    if (weights_slices(config->desc, config->group != NULL ? config->group : &self, &slices, NULL) != STATUS_OK)
        return 0;
    (void)kv_shape(config, &slices, &layout);
    kvlayout_close(&layout);
    return layout.bytes[KVLAYOUT_STATE];
}

/* One pool for all ranks of the stage. A rank's first kv head may be the last one of the rank before: then it is a
 * copy.
 */
static void share_pool(struct decoder *decoder, const struct decoder_config *config,
                       const struct weights_slices *slices, struct kvpool_shape *shape)
{
    struct group other = *decoder->group;
    struct weights_slices its;
    size_t end = 0;
    shape->kv_heads = config->desc->kv_heads;
    if (decoder->device != NULL) /* each rank's own memory has what it computes */
        return;
    decoder->first_place = decoder->other_places = slices->kv_heads.first;
    for (other.rank = 0; other.rank < decoder->group->ranks; other.rank++) {
        CHECK(weights_slices(config->desc, &other, &its, NULL) == STATUS_OK); /* as ours were */
        CHECK(its.kv_heads.first + 1 >= end && shape->copies < KVPOOL_COPIES_MAX);
        if (its.kv_heads.first < end) {
            if (other.rank == decoder->group->rank)
                decoder->first_place = shape->kv_heads + shape->copies;
            shape->copy_of[shape->copies++] = (uint32_t)its.kv_heads.first;
        }
        end = its.kv_heads.first + its.kv_heads.count;
    }
}

/* Whether the q heads of some kv head are dealt to more than one rank. */
static bool has_split_heads(const struct decoder *decoder, const struct decoder_config *config)
{
    struct group other = *decoder->group;
    struct weights_slices its;
    CHECK(decoder->layout.layer != NULL);
    for (other.rank = 1; other.rank < decoder->group->ranks; other.rank++) {
        CHECK(weights_slices(config->desc, &other, &its, NULL) == STATUS_OK); /* as ours were */
        for (size_t i = 0; i < its.layers.count; i++) {
            const struct kvlayout_layer *layer = &decoder->layout.layer[i];
            if (layer->kind != KVLAYOUT_STATE && its.q_heads.first % (config->desc->q_heads / layer->units) != 0)
                return true;
        }
    }
    return false;
}

/* A kept pool is this rank's again only if model, KV type, layout, numerics class and slices are equal. */
enum status decoder_pool_open(struct decoder *decoder, const struct decoder_config *config,
                              const struct weights_slices *slices, struct error *error)
{
    struct kvpool_shape shape = kv_shape(config, slices, &decoder->layout);
    const struct kvlayout *layout = &decoder->layout;
    decoder->states = mem_alloc_array(config->slots * layout->bytes[KVLAYOUT_STATE] + 64, 1);
    decoder->window_tables =
        mem_new_array(uint32_t, (size_t)config->slots * layout->kinds.window_blocks * config->blocks_per_slot_max);
    shape.joined = config->pool_shared && decoder->group->rank > 0;
    if (config->pool_shared && layout->kinds.is_plain)
        share_pool(decoder, config, slices, &shape);
    else if (config->pool_shared)
        decoder->kv_is_gathered = has_split_heads(decoder, config);
    const struct group_slice heads =
        config->pool_shared ? (struct group_slice){.count = shape.kv_heads} : slices->kv_heads;
    uint8_t name[KVPOOL_NAME_BYTES], place[5 * 8];
    store_u64le(place, decoder->info.class_id);
    store_u64le(place + 8, slices->layers.first);
    store_u64le(place + 16, slices->layers.count);
    store_u64le(place + 24, heads.first);
    store_u64le(place + 32, heads.count);
    const struct bytes parts[] = {BYTES_LITERAL("shoal kept pool 1"),
                                  bytes_of(decoder->info.layout_hash, sizeof(decoder->info.layout_hash)),
                                  bytes_of(place, sizeof(place))};
    crypto_blake2b(name, (struct bytes){0}, parts, COUNT_OF(parts));
    return kvpool_open(&decoder->kv, &shape, config->blocks, config->pool_file, name, error);
}

void decoder_pool_close(struct decoder *decoder)
{
    kvpool_close(&decoder->kv);
    kvlayout_close(&decoder->layout);
    mem_free(decoder->states);
    mem_free(decoder->window_tables);
}

/* ── keys and values ─────────────────────────────────────────────────────────────────────────────────────────── */

static size_t q_heads_per_kv(const struct decoder *decoder, size_t layer)
{
    return decoder->shape.q_heads / decoder->layout.layer[layer].units;
}

static struct kvlayout_place place_of(const struct decoder *decoder, size_t layer, size_t kv_head)
{
    const size_t first = decoder->weights.slices.q_heads.first / q_heads_per_kv(decoder, layer);
    return kvlayout_place(&decoder->layout, layer, first + kv_head);
}

struct backend_kv decoder_view(const struct decoder *decoder, size_t layer, size_t kv_head)
{
    if (decoder->layout.kinds.is_plain)
        return kvpool_view(&decoder->kv, layer, decoder_place(decoder, kv_head));
    struct backend_kv view = decoder->layout.layer[layer].view;
    view.blocks = decoder->kv.memory + place_of(decoder, layer, kv_head).offset;
    view.block_bytes = decoder->kv.stride_bytes;
    return view;
}

const uint32_t *decoder_table(const struct decoder *decoder, size_t layer, size_t token, size_t kv_head)
{
    const uint32_t slot = decoder->plan->rows[decoder->token_row[token]].slot;
    if (decoder->layout.kinds.is_plain || decoder->layout.layer[layer].kind == KVLAYOUT_GLOBAL)
        return decoder->tables + (size_t)slot * decoder->config.blocks_per_slot_max;
    return decoder_window_table(decoder, slot, place_of(decoder, layer, kv_head).block);
}

/* A kv head is stored by the rank that has its first q head. */
bool decoder_stores(const struct decoder *decoder, size_t layer, size_t kv_head)
{
    return !decoder->kv_is_gathered || kv_head > 0 ||
           decoder->weights.slices.q_heads.first % q_heads_per_kv(decoder, layer) == 0;
}

/* ── states ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static size_t state_at(const struct decoder *decoder, size_t layer, size_t unit)
{
    const struct kvlayout_layer *own = &decoder->layout.layer[layer];
    CHECK(own->kind == KVLAYOUT_STATE && unit < own->units);
    return own->at + unit * own->unit_bytes;
}

/* A saved state's bytes from `at` on: as many of `*bytes` as lie in one block. */
static uint8_t *saved_run(const struct decoder *decoder, const struct plan_blocks *saved, size_t at, size_t *bytes)
{
    const size_t block_bytes = decoder->kv.block_bytes;
    *bytes = MIN_OF(*bytes, block_bytes - at % block_bytes);
    return kvpool_block(&decoder->kv, saved->ids[at / block_bytes]) + at % block_bytes;
}

float *decoder_state_open(const struct decoder *decoder, const struct plan_row *row, size_t layer, size_t unit)
{
    const size_t at = state_at(decoder, layer, unit), bytes = kvlayout_state_floats(&decoder->shape) * sizeof(float);
    uint8_t *live = backend_line(decoder->states) + row->slot * decoder->layout.bytes[KVLAYOUT_STATE] + at;
    if (row->position == 0)
        memset(live, 0, bytes);
    for (size_t done = 0, run; row->load.count > 0 && done < bytes; done += run) {
        run = bytes - done;
        const uint8_t *from = saved_run(decoder, &row->load, at + done, &run);
        memcpy(live + done, from, run);
    }
    return (float *)(void *)live;
}

void decoder_state_save(const struct decoder *decoder, const struct plan_row *row, size_t layer, size_t unit,
                        const float *state)
{
    const size_t at = state_at(decoder, layer, unit), bytes = kvlayout_state_floats(&decoder->shape) * sizeof(float);
    CHECK(row->save.count > 0);
    for (size_t done = 0, run; done < bytes; done += run) {
        run = bytes - done;
        uint8_t *to = saved_run(decoder, &row->save, at + done, &run);
        memcpy(to, (const uint8_t *)state + done, run);
    }
}

/* ── seals ───────────────────────────────────────────────────────────────────────────────────────────────────── */

void decoder_seal(struct decoder *decoder, uint32_t block, const uint8_t hash[16], const uint8_t parent[16])
{
    kvpool_seal(&decoder->kv, block, hash, parent);
}

void decoder_unseal(struct decoder *decoder, uint32_t block)
{
    kvpool_unseal(&decoder->kv, block);
    kvpool_await(&decoder->kv, block);
}

bool decoder_sealed(const struct decoder *decoder, uint32_t block, uint8_t hash[16], uint8_t parent[16])
{
    return kvpool_sealed(&decoder->kv, block, hash, parent);
}

const struct kvpool *decoder_pool(const struct decoder *decoder)
{
    return &decoder->kv;
}

bool decoder_verify(const struct decoder *decoder, uint32_t block)
{
    const bool good = kvpool_verify(&decoder->kv, block);
    if (good)
        kvpool_spread(&decoder->kv, block);
    return good;
}

static void sift(void *context, unsigned thread)
{
    struct decoder *decoder = context;
    const struct pool_range share = pool_share(decoder->kv.blocks, thread, pool_threads(decoder->pool));
    for (uint32_t block = (uint32_t)share.first; block < share.last; block++) {
        if (kvpool_sealed(&decoder->kv, block, NULL, NULL) && !decoder_verify(decoder, block))
            kvpool_unseal(&decoder->kv, block);
    }
}

void decoder_sift(struct decoder *decoder)
{
    pool_run(decoder->pool, sift, decoder);
}

void decoder_spread(struct decoder *decoder, uint32_t block)
{
    kvpool_spread(&decoder->kv, block);
}
