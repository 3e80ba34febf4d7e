/* engine_sizes: how big an engine's parts are. Whatever the configuration leaves open follows from the model, the device and
 * the memory that the process may use.
 *
 * Sizes follow from the total, which stays the same, so that an engine that starts again finds its kept pool as it left
 * it; whether there is room for them now is another question, asked before anything is taken. */
#include <inttypes.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/os/host_memory.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/compute/encoder/encoder.h"
#include "worker/engine/crew.h"
#include "worker/engine/engine_state.h"

enum {
    STREAMS_DEFAULT = 64,
    STEP_TOKENS_DEFAULT = 512,
    STEP_TOKENS_MAX = 65536,
    POOL_CONTEXTS_DEFAULT = 4,
    PROCESSORS_MEDIUM = 48,            /* from so many, a device gets twice the streams and tokens of a CPU */
    PROCESSORS_LARGE = 100,            /* and four times */
    CONTEXT_LEAST = 1024,              /* a shorter one is not offered unasked */
    CONTEXT_COUNTED = 4096,            /* a replica has to have room for so many tokens where no pool is asked for */
    ROWS_LEAST = 1 + BATCH_DRAFTS_MAX, /* of a plan, where drafts are made */
    STATES_SHARE = 8,                  /* of the memory is for live states, unless more streams are asked for */
    STATES_LEAST = 4,
    SPARE_SHARE = 20 /* of the memory stays with everybody else */
};

/* Bytes that the engine needs whatever it is asked, and of a block of the pool. */
struct needs {
    uint64_t fixed, block;
    uint64_t present; /* of the fixed ones: other engines have them in memory, and share them */
    struct prefix_kinds kinds;
    uint32_t chunk_tokens;
};

static uint64_t whole_blocks(uint64_t tokens)
{
    return (tokens + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
}

/* For one stream, with room to save its state twice: at the end of its prompt, and of its answer. */
static uint64_t stream_blocks(const struct prefix_kinds *kinds, uint64_t tokens, uint32_t chunk_tokens)
{
    return batch_blocks_needed(kinds, tokens, chunk_tokens) + 2 * (uint64_t)kinds->state_blocks;
}

/* For so many tokens in streams of any lengths: short ones lie within their windows. */
static uint64_t pool_blocks(const struct prefix_kinds *kinds, uint64_t tokens)
{
    return whole_blocks(tokens) * (1 + kinds->window_blocks) + 3 * (uint64_t)kinds->state_blocks;
}

static uint64_t kv_bytes(const struct needs *needs, uint64_t tokens)
{
    return stream_blocks(&needs->kinds, tokens, needs->chunk_tokens) * needs->block;
}

uint64_t engine_needs_bytes(const struct engine_needs *needs, uint64_t tokens)
{
    return stream_blocks(&needs->kinds, tokens, needs->chunk_tokens) * needs->block_bytes;
}

/* The longest stream, of at most `most` tokens, that so many bytes hold. */
static uint64_t tokens_within(const struct needs *needs, uint64_t bytes, uint64_t most)
{
    uint64_t low = 0, high = whole_blocks(most);
    while (low < high) {
        const uint64_t middle = (low + high + 1) / 2;
        if (kv_bytes(needs, middle * DECODER_BLOCK_TOKENS) <= bytes)
            low = middle;
        else
            high = middle - 1;
    }
    return low * DECODER_BLOCK_TOKENS;
}

static struct prefix_kinds kinds_of(const struct decoder_config *decoder)
{
    const struct kvlayout_kinds kinds = decoder_kinds(decoder);
    return (struct prefix_kinds){kinds.window_tokens, kinds.window_blocks, kinds.state_blocks};
}

static unsigned stages_of(const struct engine_config *config)
{
    return config->pipe != NULL ? config->pipe->stages : MAX_OF(config->stages, 1u);
}

static uint32_t chunk_tokens_of(const struct engine_config *config, const struct decoder_config *decoder)
{
    return decoder->tokens_max * stages_of(config);
}

/* A GPU keeps all tokens of windowed layers. The head chooses for all stages before it knows whether one is on a GPU. */
static bool keeps_windows_apart(const struct engine_config *config)
{
    const struct decoder_config on_gpu = {.desc = config->desc, .device = "cuda"};
    return config->device == NULL && (stages_of(config) == 1 || decoder_check(&on_gpu, NULL) != STATUS_OK);
}

static double gibibytes(uint64_t bytes)
{
    return (double)bytes / (1 << 30);
}

static enum status refuse(const struct needs *needs, uint64_t context, uint64_t there, const char *which,
                          struct error *error)
{
    return error_set(
        error, STATUS_LIMIT,
        "the model needs %.1f GiB, %.1f of them for a context of %" PRIu64
        " tokens, but %.1f GiB of memory %s: a shorter --context, --kv-type int8 or a smaller quantisation would help",
        gibibytes(needs->fixed + kv_bytes(needs, context)), gibibytes(kv_bytes(needs, context)), context,
        gibibytes(there), which);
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
    const uint64_t fits = tokens_within(needs, left, wanted);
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

/* Our encoder's step has room for a group of texts on each thread. */
static uint32_t default_step_tokens(const struct engine_config *config)
{
    const uint32_t tokens = engine_defaults(config->device).step_tokens;
    if (!config->desc->encoder || config->desc->is_onnx)
        return tokens;
    const uint32_t threads = config->threads != 0 ? config->threads : pool_cores();
    return MIN_OF(MAX_OF(tokens, threads * ENCODER_GROUP_TOKENS), (uint32_t)STEP_TOKENS_MAX);
}

/* A step's activations go to the next stage in one message. */
static uint32_t within_message(const struct engine_config *config, uint32_t tokens)
{
    return stages_of(config) > 1
               ? MIN_OF(tokens, (uint32_t)(PIPE_SEND_BYTES_MAX / sizeof(float) / config->desc->hidden))
               : tokens;
}

static uint32_t streams_of(const struct engine_config *config)
{
    return within_message(config,
                          config->streams_max > 0 ? config->streams_max : engine_defaults(config->device).streams);
}

/* Each running stream has a live state. The default number of streams is cut to what a share of the memory holds. */
static uint32_t slots_of(const struct engine_config *config, const struct decoder_config *decoder)
{
    const uint32_t streams = streams_of(config);
    const uint64_t state_bytes = decoder_state_bytes(decoder);
    struct host_memory memory;
    if (state_bytes == 0 || streams != STREAMS_DEFAULT)
        return streams;
    host_memory_read("", &memory);
    return (uint32_t)MIN_OF(MAX_OF(memory.total / STATES_SHARE / state_bytes, (uint64_t)STATES_LEAST),
                            (uint64_t)streams);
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
    const uint64_t usable = config->device_bytes > 0
                                ? config->device_bytes
                                : MIN_OF(total - total / 10, available - MIN_OF(available, total / SPARE_SHARE));
    struct group member = {.ranks = config->crew != NULL ? config->crew->ranks : MAX_OF(config->ranks, 1u),
                           .stages = stages_of(config)};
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

/* On the CPU four contexts, as far as an eighth of the memory goes; on a device what it holds. No more than one context for each
 * stream. */
static uint64_t default_pool_tokens(const struct engine_config *config, const struct decoder_config *decoder,
                                    const struct needs *needs, uint64_t total, uint64_t context_tokens)
{
    const uint32_t streams = streams_of(config);
    if (config->desc->encoder) /* it holds only ids, and must not bound a step */
        return POOL_CONTEXTS_DEFAULT * MAX_OF(context_tokens, (uint64_t)decoder->tokens_max);
    uint64_t blocks = total / 8 / needs->block, contexts = streams == 1 ? 1 : POOL_CONTEXTS_DEFAULT;
    if (device_blocks(config, decoder, total, &blocks))
        contexts = MAX_OF(contexts, streams);
    return MIN_OF(contexts * context_tokens, blocks / (1 + needs->kinds.window_blocks) * DECODER_BLOCK_TOKENS);
}

/* Context and pool. */
static enum status choose_tokens(const struct engine_config *config, struct decoder_config *decoder, uint64_t *context,
                                 uint64_t *pool, struct error *error)
{
    struct host_memory memory;
    struct needs needs = {.kinds = kinds_of(decoder), .chunk_tokens = chunk_tokens_of(config, decoder)};
    uint64_t shareable;
    host_memory_read("", &memory);
    decoder->blocks_per_slot_max = (uint32_t)((*context + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS);
    decoder_estimate(decoder, &needs.fixed, &needs.block);
    needs.fixed += draft_bytes(config) + slots_of(config, decoder) * decoder_state_bytes(decoder);
    /* Other stages have a part of the weights, and a device memory of its own. */
    const bool all_is_here = config->pipe == NULL && config->device == NULL && config->pool_tokens == 0;
    if (needs.block == 0 || memory.total == 0) { /* opening the decoder will say why */
        *pool = config->pool_tokens > 0 ? config->pool_tokens : *context;
        return STATUS_OK;
    }
    needs.present = all_is_here ? decoder_present(decoder, &shareable) : 0;
    enum status status = all_is_here ? fit_context(config, &needs, &memory, context, error) : STATUS_OK;
    uint64_t fit;
    if (config->context_tokens == 0 && config->pool_tokens == 0 && device_blocks(config, decoder, UINT64_MAX, &fit) &&
        fit * DECODER_BLOCK_TOKENS >= CONTEXT_LEAST)
        *context = MIN_OF(*context, tokens_within(&needs, fit * needs.block, *context));
    *pool = config->pool_tokens > 0 ? config->pool_tokens
                                    : default_pool_tokens(config, decoder, &needs, memory.total, *context);
    return status;
}

enum status engine_choose_sizes(const struct engine_config *config, struct decoder_config *decoder,
                                struct engine_sizes *out, struct error *error)
{
    uint32_t streams = streams_of(config);
    uint32_t waiting = config->waiting_max > 0 ? config->waiting_max : 4 * streams;
    uint32_t step_tokens = config->step_tokens_max > 0 ? config->step_tokens_max : default_step_tokens(config);
    if (streams > 4096 || waiting > 65536 || step_tokens > STEP_TOKENS_MAX)
        return error_set(error, STATUS_LIMIT, "at most 4096 streams, 65536 waiting and 65536 tokens per step");
    const uint64_t own = config->desc->context_tokens;
    if (config->context_tokens > own)
        return error_set(error, STATUS_LIMIT, "a context of %u tokens exceeds the model's %" PRIu64,
                         config->context_tokens, own);
    if (decoder_check(decoder, error) != STATUS_OK)
        return STATUS_UNSUPPORTED;
    if (config->draft != NULL && drafter_check(config, error) != STATUS_OK)
        return STATUS_INVALID;
    decoder->windows_apart = keeps_windows_apart(config);
    decoder->tokens_max = MAX_OF(within_message(config, step_tokens), streams);
    decoder->slots = engine_speculates(config) ? MIN_OF(MAX_OF(streams, ROWS_LEAST), decoder->tokens_max) : streams;
    uint64_t context = config->context_tokens > 0 ? config->context_tokens : own, pool;
    const uint64_t wanted = context;
    enum status status = choose_tokens(config, decoder, &context, &pool, error);
    if (status != STATUS_OK)
        return status;
    /* A pool that was asked for bounds the context; otherwise the pool holds one context at least. */
    const struct prefix_kinds kinds = kinds_of(decoder);
    const uint64_t held =
        config->pool_tokens > 0 ? MIN_OF(context, whole_blocks(pool) * DECODER_BLOCK_TOKENS) : context;
    const uint64_t blocks =
        MAX_OF(pool_blocks(&kinds, pool), stream_blocks(&kinds, held, chunk_tokens_of(config, decoder)));
    if (context == 0 || context > UINT32_MAX || blocks == 0 || blocks > UINT32_MAX / 4)
        return error_set(error, STATUS_LIMIT, "a context of %" PRIu64 " tokens over %" PRIu64 " KV blocks", context,
                         blocks);
    uint64_t fit;
    if (config->device_bytes > 0 && device_blocks(config, decoder, UINT64_MAX, &fit) && blocks > fit)
        return error_set(error, STATUS_LIMIT,
                         "beside the weights, --gpu-memory holds %" PRIu64 " of the %" PRIu64
                         " tokens of KV cache that it needs; raise it, or lower --context or --pool-tokens",
                         fit * DECODER_BLOCK_TOKENS, blocks * DECODER_BLOCK_TOKENS);
    *out = (struct engine_sizes){.slots = slots_of(config, decoder),
                                 .kinds = kinds,
                                 .pool_tokens = whole_blocks(MAX_OF(pool, held)) * DECODER_BLOCK_TOKENS,
                                 .rows = decoder->slots,
                                 .streams = streams + waiting,
                                 .step_tokens = decoder->tokens_max,
                                 .context_cut = context < wanted,
                                 .context_tokens = (uint32_t)held,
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
    const uint64_t slots = slots_of(config, &decoder);
    struct group group = group_self();
    group.stage = stage;
    group.stages = MAX_OF(config->stages, 1u);
    group.ranks = MAX_OF(config->ranks, 1u);
    decoder.group = &group;
    *out = (struct engine_needs){.context_tokens = sizes.context_tokens,
                                 .kinds = kinds_of(&decoder),
                                 .chunk_tokens = chunk_tokens_of(config, &decoder),
                                 .fixed_bytes =
                                     (stage == 0 ? draft_bytes(config) : 0) + slots * decoder_state_bytes(&decoder)};
    for (group.rank = 0; group.rank < group.ranks; group.rank++) {
        uint64_t fixed, block, shareable;
        decoder_estimate(&decoder, &fixed, &block);
        out->present_bytes += decoder_present(&decoder, &shareable);
        out->shareable_bytes += shareable;
        out->fixed_bytes += fixed;
        out->block_bytes += block;
    }
    out->token_bytes = out->block_bytes / DECODER_BLOCK_TOKENS;
    out->pool_bytes = config->pool_tokens > 0 ? pool_blocks(&out->kinds, config->pool_tokens) * out->block_bytes
                                              : engine_needs_bytes(out, MIN_OF(sizes.context_tokens, CONTEXT_COUNTED));
    return status;
}
