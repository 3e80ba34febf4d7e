/* engine: a replica as a token server in one process: ids in, ids out. Continuous batching, chunked prefill, paged KV
 * with a tenant-keyed prefix cache, sampling, speculative decoding. No socket, no clock, no text: `shoal run` calls it directly, the shell of
 * shoal-engine wraps it in rings and the bus.
 *
 * All calls come from one thread, the engine thread. Memory is bounded at open: streams_max streams, a pool of
 * pool_tokens. engine_step computes one batch step and reports what it produced; without work it returns at once.
 * A stream's output depends on nothing but (weights, ids, sampling, seed, position): kernels sum in one order whatever
 * the batch, the chunk, the thread and the rank, and each draw's randomness is a function of seed and position.
 *
 * Requests, events, loads and pulls are sched/engine/batch's own records; what is added here is what a scheduler need not
 * know: how tokens are drawn, what they are bound to, how long steps take. */
#ifndef SHOAL_WORKER_ENGINE_ENGINE_H
#define SHOAL_WORKER_ENGINE_ENGINE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "sched/engine/pull.h"
#include "worker/engine/adjust.h"
#include "worker/engine/compute/decoder/decoder.h"
#include "worker/runner/request.h"

struct engine;
struct kvpool;

enum { ENGINE_ADAPTER_BYTES = 1 << 30 };

#define ENGINE_NOT_FINITE "the model computed a NaN or an infinity; check its weights, its adapter and the hardware"

struct engine_config {
    const struct model_desc *desc;
    const struct model_desc *draft; /* a smaller model that proposes tokens (drafter.h); NULL: look-up alone does */
    bool fails_over;                /* a NaN ends only its stream, with BATCH_FINISH_FAULT; otherwise the step fails */
    bool never_drafts;              /* no speculative decoding at all */
    const char *cpu_path;
    const char *device;               /* "cuda" or "cuda-fast:N" computes (device.h); NULL: the CPU */
    unsigned threads;                 /* 0: all cores */
    const struct onnx_settings *onnx; /* ONNX Runtime computes, on a device of its own; NULL: we do */
    enum decoder_kv_type kv_type;
    enum decoder_attention attention;
    uint64_t pool_tokens;     /* 0: a sensible size for the model and the machine's memory */
    uint32_t context_tokens;  /* 0: the model's own, at most what the pool holds */
    uint32_t streams_max;     /* running at once; 0: engine_defaults' */
    uint32_t waiting_max;     /* admitted but outside the batch; 0: 4 · streams_max */
    uint32_t step_tokens_max; /* 0: engine_defaults'; at least streams_max */
    uint64_t step_budget_us;  /* predicted time of a step with prefill in it: 100,000 when serving, 0: no bound */
    bool lengthens_steps;     /* as in struct batch_config */
    uint64_t device_bytes;    /* that each rank may take of a shared device; 0: it has the whole one */
    uint64_t adapter_bytes;   /* for the LoRA adapters that it holds at once; 0: ENGINE_ADAPTER_BYTES */
    unsigned ranks, stages;   /* in-process group of threads, for tests; 0 means 1 */
    struct pipe *pipe;        /* to the other stages of this replica, whose head we are; NULL: there are none */
    struct crew *crew;        /* the other ranks of this stage, processes whose rank 0 we are; NULL: there are none */
    struct group_progress *progress; /* of an engine of one rank, for who watches (group.h); NULL: nobody does */
    int pool_file; /* memory file that keeps the KV pool beyond this process: what an earlier engine sealed in it is
                      found again; 0: none */
    /* The block, sealed with this hash, is about to be overwritten: its bytes may be kept elsewhere. True: they are,
     * and the other stages will do the same. NULL: nobody asks. */
    bool (*evicted)(void *context, const uint8_t hash[16], uint32_t block);
    void *evicted_context;
};

/* What suits the device; NULL, or one that can't be asked: the CPU. */
struct engine_defaults {
    uint32_t streams, step_tokens;
};
struct engine_defaults engine_defaults(const char *device);

MUST_CHECK enum status engine_open(const struct engine_config *config, struct engine **out, struct error *error);

/* What a stage of a replica takes of its machine's memory, with all its config->ranks: a whole replica where
 * config->stages is 0 or 1. An error is what engine_open would say about that; the bytes are right even so. */
struct engine_needs {
    uint64_t fixed_bytes;     /* weights, and what steps work with */
    uint64_t present_bytes;   /* of them, weights that are in memory already, and would be shared */
    uint64_t shareable_bytes; /* likewise, weights that only the first engine of a machine takes memory for */
    uint64_t token_bytes;     /* of a token's keys and values, in the layers that keep all tokens */
    uint64_t block_bytes;     /* of a block of the pool */
    struct prefix_kinds kinds;
    uint32_t chunk_tokens;   /* of a prompt, that are under way at once */
    uint64_t pool_bytes;     /* of those that there has to be room for */
    uint32_t context_tokens; /* of the configuration, or as many as there is room for */
};
MUST_CHECK enum status engine_estimate(const struct engine_config *config, unsigned stage, struct engine_needs *out,
                                       struct error *error);
/* Of the pool that one stream of so many tokens needs, with its window and saved states. */
uint64_t engine_needs_bytes(const struct engine_needs *needs, uint64_t tokens);
void engine_close(struct engine *engine);
const struct engine_info *engine_info(const struct engine *engine);
/* What an engine's cache_salt is, where only a decoder is at hand: a stage's. */
void engine_cache_salt(const struct decoder_info *decoder, uint8_t out[32]);
/* Where bindings for this engine's streams are made, by any thread; lives as long as the engine. */
struct grammar_maker *engine_grammars(const struct engine *engine);

/* INVALID or LIMIT: final (prompt + max_tokens above context or pool, ids out of the vocabulary…). FULL: another
 * engine could. The request is copied. */
MUST_CHECK enum status engine_submit(struct engine *engine, const struct engine_request *request, struct error *error);
void engine_cancel(struct engine *engine, uint64_t handle); /* takes effect before the next step; unknown: ignored */
bool engine_idle(const struct engine *engine);

/* KV blocks that travel. The engine knows no network: it says what is missing, lends the blocks to write into, and
 * takes what came; or it holds blocks for somebody to read. The pool's memory may be read and written by others in
 * between: blocks of a pull until its end, lent blocks until engine_unlend. NULL: this engine's blocks don't travel. */
const struct kvpool *engine_pool(const struct engine *engine);
/* How many blocks behind the stream's own hits are among the first `there` of its chain: sched/engine/batch. 0: no pull. */
uint32_t engine_pull_missing(struct engine *engine, uint64_t handle, uint32_t there);
/* The stream's chain, and how many of its blocks are here: sched/engine/batch's batch_chain. */
uint32_t engine_chain(struct engine *engine, uint64_t handle, const uint8_t (**hashes)[16], uint32_t *hits);
/* How many of a chain's first `count` blocks a hit could have, with what is here and elsewhere: sched/engine/batch. */
uint32_t engine_resumable(struct engine *engine, const uint8_t (*hashes)[16], uint32_t count,
                          const struct batch_elsewhere *elsewhere);
/* Fetching that many of them is faster than computing them. */
bool engine_pull_is_worth(struct engine *engine, uint64_t handle, const struct pull_link *link, uint32_t there,
                          uint32_t count);
void engine_pull_begin(struct engine *engine, uint64_t handle, uint32_t count, struct batch_pull *out);
/* The same for a chain that no stream waits for yet; `handle` is a name like a stream's. False: all of it is here or on
 * its way, or there is no room. */
bool engine_pull_ahead(struct engine *engine, uint64_t handle, const uint8_t (*hashes)[16], uint32_t count,
                       struct batch_pull *out);
/* The stream waits for a block that another one computes, or that is being pulled. */
bool engine_awaits_another(const struct engine *engine, uint64_t handle);
void engine_pull_end(struct engine *engine, uint64_t handle, uint32_t good);
uint32_t engine_lend(struct engine *engine, const uint8_t (*hashes)[16], uint32_t count, uint32_t *blocks);
void engine_unlend(struct engine *engine, const uint32_t *blocks, uint32_t count);
/* A block was found damaged: no cached one is used again, and running streams are recomputed. */
void engine_revoke_blocks(struct engine *engine);

/* Those of an event's token; NULL: it has none. They come in the events' order: `next`, 0 at first, is where to look. */
const struct plan_scores *engine_scores_of(const struct engine_score *scores, size_t count,
                                           const struct batch_event *event, size_t *next);

/* What an embedding model makes of a stream: its length is 1. The stream ends with it. */
struct engine_vector {
    uint64_t handle;
    const float *values; /* [vector_length] */
};

/* One step. With a pipe, launches plans while batch_may_plan allows it, then takes the oldest result;
 * a lost stage ends the engine, and the error names who it was. `clock_us` is any monotonic clock, for fitting step
 * times (NULL: none). Events live until the next step or pull. */
struct engine_step {
    const struct batch_event *events;
    size_t events_count;
    const uint64_t *begun_us; /* by an event's `stream`: when the engine began with it, by clock_us */
    const struct kv_event *kv_events;
    size_t kv_events_count;
    const struct engine_score *scores;
    size_t scores_count;
    const struct engine_vector *vectors;
    size_t vectors_count;
    size_t tokens; /* computed in this step, without rejected drafts; 0: there was nothing to do */
};
MUST_CHECK enum status engine_step(struct engine *engine, uint64_t (*clock_us)(void), struct engine_step *out,
                                   struct error *error);
void engine_load(const struct engine *engine, struct engine_load *out);
bool engine_holds_adapter(struct engine *engine, const uint8_t digest[32]);
/* Calls `each` for every findable block. */
void engine_kv_snapshot(const struct engine *engine, void *context,
                        void (*each)(void *context, const uint8_t hash[16]));

#endif
