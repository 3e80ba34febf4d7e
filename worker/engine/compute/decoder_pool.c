/* decoder_pool: a decoder's KV pool: its shape, where each layer's keys and values are in it, and its seals. */
#include "worker/engine/compute/decoder_parts.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"

static struct kvpool_shape kv_shape(const struct decoder_config *config, const struct weights_slices *slices)
{
    if (config->desc->encoder)
        return decoder_texts_shape();
    return (struct kvpool_shape){.first_layer = slices->layers.first,
                                 .layers = slices->layers.count,
                                 .kv_heads = slices->kv_heads.count,
                                 .head_dim = config->desc->head_dim,
                                 .type = config->kv_type,
                                 .has_summaries = config->attention != DECODER_DENSE};
}

uint64_t decoder_pool_block_bytes(const struct decoder_config *config, const struct weights_slices *slices)
{
    const struct kvpool_shape shape = kv_shape(config, slices);
    return kvpool_block_bytes(&shape);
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
    shape->joined = decoder->group->rank > 0;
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

/* A kept pool is this rank's again only if model, KV type, layout, numerics class and slices are equal. */
enum status decoder_pool_open(struct decoder *decoder, const struct decoder_config *config,
                              const struct weights_slices *slices, struct error *error)
{
    struct kvpool_shape shape = kv_shape(config, slices);
    struct group_slice heads = slices->kv_heads;
    if (config->pool_shared) {
        share_pool(decoder, config, slices, &shape);
        heads = (struct group_slice){.count = shape.kv_heads};
    }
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
}

struct backend_kv decoder_view(const struct decoder *decoder, size_t layer, size_t kv_head)
{
    return kvpool_view(&decoder->kv, layer, decoder_place(decoder, kv_head));
}

const uint32_t *decoder_table(const struct decoder *decoder, size_t layer, size_t token, size_t kv_head)
{
    (void)layer;
    (void)kv_head;
    const struct plan_row *row = &decoder->plan->rows[decoder->token_row[token]];
    return decoder->tables + (size_t)row->slot * decoder->config.blocks_per_slot_max;
}

bool decoder_stores(const struct decoder *decoder, size_t layer, size_t kv_head)
{
    (void)decoder;
    (void)layer;
    (void)kv_head;
    return true;
}

void decoder_seal(struct decoder *decoder, uint32_t block, const uint8_t hash[16], const uint8_t parent[16])
{
    kvpool_seal(&decoder->kv, block, hash, parent);
}

void decoder_unseal(struct decoder *decoder, uint32_t block)
{
    kvpool_unseal(&decoder->kv, block);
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
