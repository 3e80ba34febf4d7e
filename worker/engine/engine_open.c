/* engine_open: making and freeing an engine's parts. */
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/engine/crew.h"
#include "worker/engine/engine_state.h"

enum { GRAMMARS_MAX = 64, DEVICE_QUERIES_PER_READ = 4 /* of keys and values, in a prompt */ };

/* Before the first step nothing is known but the weights' size: as if memory gave 10 GB/s, a token of prefill took a
 * quarter of a pass over the weights, and attention hardly counted. A device tells its peaks, of which half is expected. */
struct cost_model engine_cost_prior(const struct decoder_info *info)
{
    if (info->byte_s > 0)
        return (struct cost_model){.base_s = 2 * info->byte_s * (double)info->weights_bytes,
                                   .token_s = 2 * info->token_s,
                                   .kv_token_s = info->byte_s * (double)info->block_bytes / DECODER_BLOCK_TOKENS /
                                                 DEVICE_QUERIES_PER_READ};
    double pass_s = (double)info->weights_bytes / 10e9 + 1e-5;
    return (struct cost_model){.base_s = pass_s, .token_s = pass_s / 4, .kv_token_s = pass_s / 1e5};
}

void engine_cache_salt(const struct decoder_info *decoder, uint8_t out[32])
{
    uint8_t class_id[8];
    store_u64le(class_id, decoder->class_id);
    const struct bytes parts[] = {BYTES_LITERAL("shoal cache salt 1"),
                                  bytes_of(decoder->layout_hash, sizeof(decoder->layout_hash)),
                                  bytes_of(class_id, sizeof(class_id))};
    crypto_blake2b(out, (struct bytes){0}, parts, COUNT_OF(parts));
}

static void fill_info(struct engine *engine, const struct engine_config *config, const struct decoder_info *decoder,
                      const struct engine_sizes *sizes)
{
    engine->info = (struct engine_info){.class_id = decoder->class_id,
                                        .context_tokens = sizes->context_tokens,
                                        .pool_tokens = sizes->pool_tokens,
                                        .kinds = sizes->kinds,
                                        .slots = sizes->slots,
                                        .block_tokens = DECODER_BLOCK_TOKENS,
                                        .vocab_size = (uint32_t)config->desc->vocab_size,
                                        .context_cut = sizes->context_cut,
                                        .warning = decoder->warning,
                                        .weights = decoder->weights};
    memcpy(engine->info.cpu_path, decoder->cpu_path, sizeof(engine->info.cpu_path));
    engine_cache_salt(decoder, engine->info.cache_salt);
}

static bool verify_block(void *context, uint32_t block)
{
    return ranks_verify(context, block);
}

static struct batch *new_batch(const struct engine *engine, const struct engine_config *config,
                               const struct engine_sizes *sizes)
{
    struct batch_config batch = {.blocks = sizes->blocks,
                                 .kinds = sizes->kinds,
                                 .slots = sizes->slots,
                                 .rows_max = sizes->rows,
                                 .streams_max = sizes->streams,
                                 .step_tokens_max = sizes->step_tokens,
                                 .plans_max = engine->stages,
                                 .plans_ahead = engine->flights_max - engine->stages,
                                 .context_tokens = sizes->context_tokens +
                                                   (config->desc->pooling != MODEL_POOLING_NONE), /* nothing follows */
                                 .step_budget_s = (double)config->step_budget_us / 1e6,
                                 .lengthens_steps = config->lengthens_steps,
                                 .end_ids = config->desc->eos_ids,
                                 .end_ids_count = config->desc->eos_count,
                                 .vocab_size = (uint32_t)config->desc->vocab_size,
                                 .verify = config->pool_file > 0 ? verify_block : NULL,
                                 .verify_context = engine->ranks};
    memcpy(batch.cache_salt, engine->info.cache_salt, sizeof(batch.cache_salt));
    return batch_new(&batch);
}

static void take_arrays(struct engine *engine, const struct engine_sizes *sizes)
{
    engine->sampling = mem_new_array(struct plan_sampling, sizes->streams);
    engine->pooling = mem_new_array(struct plan_pooling, sizes->streams);
    engine->scores = mem_new_array(uint32_t, sizes->streams);
    engine->scores_prompt = mem_new_array(bool, sizes->streams);
    engine->scores_told = mem_new_array(uint32_t, sizes->streams);
    engine->adapters.of_stream = mem_new_array(uint32_t, sizes->streams);
    engine->begun_us = mem_new_array(uint64_t, sizes->streams);
    engine->scored = mem_new_array(struct engine_score, sizes->rows);
    engine->rows = mem_new_array(struct plan_row, sizes->rows);
    engine->flights = mem_new_array(struct engine_flight, engine->flights_max);
    for (unsigned i = 0; i < engine->flights_max; i++) {
        engine->flights[i].ids = mem_new_array(uint32_t, sizes->rows);
        engine->flights[i].scores = mem_new_array(struct plan_scores, sizes->rows);
        engine->flights[i].asked = mem_new_array(struct engine_score, sizes->rows);
    }
}

enum status engine_open(const struct engine_config *config, struct engine **out, struct error *error)
{
    CHECK((int)KV_BLOCK_TOKENS == (int)DECODER_BLOCK_TOKENS);
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "the cryptography library failed to initialise");
    struct decoder_config decoder = {.desc = config->desc,
                                     .cpu_path = config->cpu_path,
                                     .device = config->device,
                                     .threads = config->threads,
                                     .kv_type = config->kv_type,
                                     .attention = config->attention,
                                     .progress = config->progress,
                                     .onnx = config->onnx,
                                     .pool_file = config->pool_file};
    struct engine_sizes sizes = {0};
    enum status status = engine_choose_sizes(config, &decoder, &sizes, error);
    if (status != STATUS_OK)
        return status;
    struct engine *engine = mem_new(struct engine);
    const unsigned ranks = config->crew != NULL ? config->crew->ranks : MAX_OF(config->ranks, 1u);
    engine->pipe = config->pipe;
    engine->adapters.bytes_max = config->adapter_bytes != 0 ? config->adapter_bytes : ENGINE_ADAPTER_BYTES;
    engine->fails_over = config->fails_over;
    engine->evicted = config->evicted;
    engine->evicted_context = config->evicted_context;
    engine->stages = config->pipe != NULL ? config->pipe->stages : 1;
    engine->flights_max = config->pipe != NULL ? engine->stages + PIPE_PLANS_AHEAD : 1;
    if (config->pipe != NULL)
        status = ranks_open_stage(&decoder, ranks, config->crew, config->pipe, &engine->ranks, error);
    else if (config->crew != NULL)
        status = ranks_open_crew(&decoder, config->crew, &engine->ranks, error);
    else
        status = ranks_open(&decoder, ranks, MAX_OF(config->stages, 1u), &engine->ranks, error);
    if (status == STATUS_OK && config->draft != NULL && engine_speculates(config))
        status = drafter_open(config, &engine->drafter, error);
    if (status == STATUS_OK && predictor_is_wanted(config))
        status = predictor_open(config, ranks_first(engine->ranks), sizes.streams, &engine->predictor, error);
    if (status != STATUS_OK) {
        ranks_close(engine->ranks);
        mem_free(engine);
        return status;
    }
    struct decoder_info info;
    ranks_info(engine->ranks, &info);
    fill_info(engine, config, &info, &sizes);
    rating_init(&engine->rating, engine_cost_prior(&info));
    cost_init(&engine->cost, engine_cost_prior(&info));
    engine->batch = new_batch(engine, config, &sizes);
    if (config->pool_file > 0)
        engine_adopt_kept(engine, sizes.blocks);
    take_arrays(engine, &sizes);
    engine_drafts_open(engine, config, &sizes);
    engine_vectors_open(engine, config->desc, sizes.rows);
    engine->grammars = grammar_maker_new(config->desc, GRAMMARS_MAX);
    map_init(&engine->shaped, sizes.streams);
    engine->desc = config->desc;
    *out = engine;
    return STATUS_OK;
}

static void free_shaped(struct engine *engine)
{
    size_t at = 0;
    void *shaped;
    while (map_next(&engine->shaped, &at, NULL, &shaped))
        engine_free_shaped(shaped);
    map_free(&engine->shaped);
    grammar_maker_free(engine->grammars);
}

void engine_close(struct engine *engine)
{
    if (engine == NULL)
        return;
    predictor_close(engine->predictor);
    mem_free(engine->hidden);
    ranks_close(engine->ranks);
    batch_free(engine->batch);
    draft_free(engine->draft);
    drafter_close(engine->drafter);
    free_shaped(engine);
    mem_free(engine->sampling);
    mem_free(engine->rows);
    for (unsigned i = 0; i < engine->flights_max; i++) {
        mem_free(engine->flights[i].ids);
        mem_free(engine->flights[i].scores);
        mem_free(engine->flights[i].asked);
    }
    engine_vectors_close(engine);
    engine_adapters_close(engine);
    mem_free(engine->pooling);
    mem_free(engine->scores);
    mem_free(engine->scores_prompt);
    mem_free(engine->scores_told);
    mem_free(engine->begun_us);
    mem_free(engine->scored);
    mem_free(engine->flights);
    mem_free(engine->seals);
    mem_free(engine);
}

const struct engine_info *engine_info(const struct engine *engine)
{
    return &engine->info;
}

struct grammar_maker *engine_grammars(const struct engine *engine)
{
    return engine->grammars;
}
