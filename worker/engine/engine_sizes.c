/* engine_sizes: how big an engine's parts are. Whatever the configuration leaves open follows from the model, the device and
 * the memory that the process may use.
 *
 * Sizes follow from the total, which stays the same, so that an engine that starts again finds its kept pool as it left
 * it; whether there is room for them now is another question, asked before anything is taken. */
#include <inttypes.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/host_memory.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/crew.h"
#include "worker/engine/engine_state.h"

enum {
    STREAMS_DEFAULT = 64,
    STEP_TOKENS_DEFAULT = 512,
    POOL_CONTEXTS_DEFAULT = 4,
    PROCESSORS_MEDIUM = 48,            /* from so many, a device gets twice the streams and tokens of a CPU */
    PROCESSORS_LARGE = 100,            /* and four times */
    CONTEXT_LEAST = 1024,              /* a shorter one is not offered unasked */
    CONTEXT_COUNTED = 4096,            /* a replica has to have room for so many tokens where no pool is asked for */
    ROWS_LEAST = 1 + BATCH_DRAFTS_MAX, /* of a plan, where drafts are made */
    SPARE_SHARE = 20                   /* of the memory stays with everybody else */
};

/* Bytes that the engine needs whatever it is asked, and of 16 tokens' keys and values. */
struct needs {
    uint64_t fixed, block;
    uint64_t present; /* of the fixed ones: other engines have them in memory, and share them */
};

static uint64_t kv_bytes(const struct needs *needs, uint64_t tokens)
{
    return (tokens + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS * needs->block;
}

static double gigabytes(uint64_t bytes)
{
    return (double)bytes / 1e9;
}

static enum status refuse(const struct needs *needs, uint64_t context, uint64_t there, const char *which,
                          struct error *error)
{
    return error_set(
        error, STATUS_LIMIT,
        "the model needs %.1f GB, %.1f of them for a context of %" PRIu64
        " tokens, but %.1f GB of memory %s: a shorter --context, --kv-type int8 or a smaller quantisation would help",
        gigabytes(needs->fixed + kv_bytes(needs, context)), gigabytes(kv_bytes(needs, context)), context,
        gigabytes(there), which);
}

/* What an earlier engine left for this one counts as used, but is ours. */
static uint64_t kept_bytes(const struct engine_config *config)
{
    struct stat file;
    return config->pool_file > 0 && fstat(config->pool_file, &file) == 0 ? (uint64_t)file.st_blocks * 512 : 0;
}

/* The model's own context is cut to what the memory holds; one that was asked for fits or is refused. */
static enum status fit_context(const struct engine_config *config, const struct needs *needs,
                               const struct host_memory *memory, uint64_t *context, struct error *error)
{
    const uint64_t usable = memory->total - memory->total / SPARE_SHARE, wanted = *context;
    const uint64_t left = usable > needs->fixed ? usable - needs->fixed : 0;
    const uint64_t fits = left / needs->block * DECODER_BLOCK_TOKENS;
    if (fits < wanted && (config->context_tokens > 0 || fits < CONTEXT_LEAST))
        return refuse(needs, config->context_tokens > 0 ? wanted : MIN_OF(wanted, (uint64_t)CONTEXT_LEAST),
                      memory->total, "is all there is", error);
    *context = MIN_OF(wanted, fits);
    const uint64_t now = memory->available + kept_bytes(config) + needs->present,
                   least = MIN_OF(*context, (uint64_t)CONTEXT_LEAST);
    if (needs->fixed + kv_bytes(needs, least) > now)
        return refuse(needs, least, now, "is free now", error);
    return STATUS_OK;
}

/* False: there is none; opening the decoder will say what is wrong with one that was named. */
static bool ask_device(const char *name, const struct device_ops **ops, unsigned *index, struct device_facts *facts)
{
    return name != NULL && device_find(name, 0, ops, index, NULL) == STATUS_OK &&
           (*ops)->facts(*index, facts, NULL) == STATUS_OK;
}

struct engine_defaults engine_defaults(const char *device)
{
    const struct device_ops *ops;
    unsigned index;
    struct device_facts facts;
    const unsigned processors = ask_device(device, &ops, &index, &facts) ? facts.processors : 0;
    const uint32_t times = processors >= PROCESSORS_LARGE ? 4 : processors >= PROCESSORS_MEDIUM ? 2 : 1;
    return (struct engine_defaults){times * STREAMS_DEFAULT, times * STEP_TOKENS_DEFAULT};
}

static uint32_t streams_of(const struct engine_config *config)
{
    return config->streams_max > 0 ? config->streams_max : engine_defaults(config->device).streams;
}

bool engine_speculates(const struct engine_config *config)
{
    return !config->never_drafts && config->desc->pooling == MODEL_POOLING_NONE;
}

static uint64_t draft_bytes(const struct engine_config *config)
{
    if (predictor_is_wanted(config))
        return predictor_bytes(config);
    return config->draft != NULL && engine_speculates(config) ? drafter_bytes(config) : 0;
}

/* Blocks that fit on every member's device, if all are like the first, and in its share of half the host's memory, which
 * mirrors them. False: there is no device. */
static bool device_blocks(const struct engine_config *config, const struct decoder_config *decoder, uint64_t host_bytes,
                          uint64_t *out)
{
    const struct device_ops *ops;
    unsigned index;
    struct device_facts facts;
    uint64_t available, total;
    if (!ask_device(config->device, &ops, &index, &facts) || ops->memory(index, &available, &total, NULL) != STATUS_OK)
        return false;
    const uint64_t usable = MIN_OF(total - total / 10, available - MIN_OF(available, total / SPARE_SHARE));
    struct group member = {.ranks = config->crew != NULL ? config->crew->ranks : MAX_OF(config->ranks, 1u),
                           .stages = config->pipe != NULL ? config->pipe->stages : MAX_OF(config->stages, 1u)};
    struct decoder_config its = *decoder;
    its.group = &member;
    *out = UINT32_MAX;
    for (unsigned i = 0; i < member.ranks * member.stages; i++) {
        uint64_t fixed, block;
        member.rank = i % member.ranks;
        member.stage = i / member.ranks;
        decoder_estimate(&its, &fixed, &block);
        const uint64_t room =
            MIN_OF(usable - MIN_OF(usable, fixed + draft_bytes(config)), host_bytes / 2 / facts.devices);
        *out = MIN_OF(*out, block > 0 ? room / block : 0);
    }
    return true;
}

/* On the CPU four contexts, as far as an eighth of the memory goes; on a device what it holds. One context at least, and no
 * more than one for each stream. */
static uint64_t default_pool_tokens(const struct engine_config *config, const struct decoder_config *decoder,
                                    const struct needs *needs, uint64_t total, uint64_t context_tokens)
{
    const uint32_t streams = streams_of(config);
    uint64_t blocks = total / 8 / needs->block, contexts = streams == 1 ? 1 : POOL_CONTEXTS_DEFAULT;
    if (device_blocks(config, decoder, total, &blocks))
        contexts = MAX_OF(contexts, streams);
    return MAX_OF(MIN_OF(contexts * context_tokens, blocks * DECODER_BLOCK_TOKENS), context_tokens);
}

/* Context and pool. */
static enum status choose_tokens(const struct engine_config *config, struct decoder_config *decoder, uint64_t *context,
                                 uint64_t *pool, struct error *error)
{
    struct host_memory memory;
    struct needs needs;
    uint64_t shareable;
    host_memory_read("", &memory);
    decoder->blocks_per_slot_max = (uint32_t)((*context + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS);
    decoder_estimate(decoder, &needs.fixed, &needs.block);
    needs.fixed += draft_bytes(config);
    /* Other stages have a part of the weights, and a device memory of its own. */
    const bool all_is_here = config->pipe == NULL && config->device == NULL && config->pool_tokens == 0;
    if (needs.block == 0 || memory.total == 0) { /* opening the decoder will say why */
        *pool = config->pool_tokens > 0 ? config->pool_tokens : *context;
        return STATUS_OK;
    }
    needs.present = all_is_here ? decoder_present(decoder, &shareable) : 0;
    enum status status = all_is_here ? fit_context(config, &needs, &memory, context, error) : STATUS_OK;
    *pool = config->pool_tokens > 0 ? config->pool_tokens
                                    : default_pool_tokens(config, decoder, &needs, memory.total, *context);
    return status;
}

enum status engine_choose_sizes(const struct engine_config *config, struct decoder_config *decoder,
                                struct engine_sizes *out, struct error *error)
{
    const struct engine_defaults defaults = engine_defaults(config->device);
    uint32_t streams = streams_of(config);
    uint32_t waiting = config->waiting_max > 0 ? config->waiting_max : 4 * streams;
    uint32_t step_tokens = config->step_tokens_max > 0 ? config->step_tokens_max : defaults.step_tokens;
    if (streams > 4096 || waiting > 65536 || step_tokens > 65536)
        return error_set(error, STATUS_LIMIT, "at most 4096 streams, 65536 waiting and 65536 tokens per step");
    const uint64_t own = config->desc->context_tokens;
    if (config->context_tokens > own)
        return error_set(error, STATUS_LIMIT, "a context of %u tokens exceeds the model's %" PRIu64,
                         config->context_tokens, own);
    if (decoder_check(decoder, error) != STATUS_OK)
        return STATUS_UNSUPPORTED;
    if (config->draft != NULL && drafter_check(config, error) != STATUS_OK)
        return STATUS_INVALID;
    decoder->tokens_max = MAX_OF(step_tokens, streams);
    decoder->slots = engine_speculates(config) ? MIN_OF(MAX_OF(streams, ROWS_LEAST), decoder->tokens_max) : streams;
    uint64_t context = config->context_tokens > 0 ? config->context_tokens : own, pool;
    const uint64_t wanted = context;
    enum status status = choose_tokens(config, decoder, &context, &pool, error);
    if (status != STATUS_OK)
        return status;
    uint64_t blocks = (pool + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
    if (context == 0 || context > UINT32_MAX || blocks == 0 || blocks > UINT32_MAX / 4)
        return error_set(error, STATUS_LIMIT, "a context of %" PRIu64 " tokens over %" PRIu64 " KV blocks", context,
                         blocks);
    *out = (struct engine_sizes){.slots = streams,
                                 .rows = decoder->slots,
                                 .streams = streams + waiting,
                                 .step_tokens = decoder->tokens_max,
                                 .context_cut = context < wanted,
                                 .context_tokens = (uint32_t)MIN_OF(context, blocks * DECODER_BLOCK_TOKENS),
                                 .blocks = (uint32_t)blocks};
    decoder->blocks = out->blocks;
    decoder->blocks_per_slot_max = (out->context_tokens + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
    return STATUS_OK;
}

/* The machine holds this stage alone, or the whole model. */
static enum status choose_stage_sizes(const struct engine_config *config, struct decoder_config *decoder,
                                      struct engine_sizes *out, struct error *error)
{
    struct engine_config alone = *config;
    if (config->stages > 1 && config->pool_tokens == 0) /* what is asked for need not fit here as a whole */
        alone.pool_tokens = config->context_tokens > 0 ? config->context_tokens : config->desc->context_tokens;
    return engine_choose_sizes(&alone, decoder, out, error);
}

enum status engine_estimate(const struct engine_config *config, unsigned stage, struct engine_needs *out,
                            struct error *error)
{
    struct decoder_config decoder = {.desc = config->desc,
                                     .device = config->device,
                                     .threads = config->threads,
                                     .kv_type = config->kv_type,
                                     .attention = config->attention};
    struct engine_sizes sizes = {0};
    const enum status status = choose_stage_sizes(config, &decoder, &sizes, error);
    struct group group = group_self();
    group.stage = stage;
    group.stages = MAX_OF(config->stages, 1u);
    group.ranks = MAX_OF(config->ranks, 1u);
    decoder.group = &group;
    *out = (struct engine_needs){.context_tokens = sizes.context_tokens,
                                 .fixed_bytes = stage == 0 ? draft_bytes(config) : 0};
    for (group.rank = 0; group.rank < group.ranks; group.rank++) {
        uint64_t fixed, block, shareable;
        decoder_estimate(&decoder, &fixed, &block);
        out->present_bytes += decoder_present(&decoder, &shareable);
        out->shareable_bytes += shareable;
        out->fixed_bytes += fixed;
        out->token_bytes += block / DECODER_BLOCK_TOKENS;
    }
    out->pool_bytes = out->token_bytes *
                      (config->pool_tokens > 0 ? config->pool_tokens : MIN_OF(sizes.context_tokens, CONTEXT_COUNTED));
    return status;
}
