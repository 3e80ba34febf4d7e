/* worker/runner/request: a request as our engine and the proxy both take it, and the scores, sizes and load that both report. */
#ifndef SHOAL_WORKER_RUNNER_REQUEST_H
#define SHOAL_WORKER_RUNNER_REQUEST_H

#include "sched/engine/batch.h"
#include "sched/rating.h"
#include "worker/runner/binding.h"
#include "worker/runner/device_warning.h"
#include "worker/runner/sampling.h"

enum { ADJUST_BIASES_MAX = 1024 };

struct adjust_bias {
    uint32_t id;
    float bias; /* added to its logit */
};

struct adjust_rules {
    float presence;   /* subtracted once from what is in the output */
    float frequency;  /* … for each time that it is */
    float repetition; /* prompt and output: positive logits are divided by it, negative ones multiplied; 0 or 1: off */
    uint32_t min_tokens; /* before so many new ones no end id comes, unless a grammar leaves nothing else */
    const struct adjust_bias *biases;
    uint32_t biases_count; /* an id that is there twice has the sum */
};

struct engine_request {
    struct batch_request stream;
    struct plan_sampling sampling;
    struct plan_pooling pooling;
    struct adjust_rules rules;
    bool is_unseeded;           /* the seed is the router's, not the client's */
    uint32_t scores;            /* as in struct plan_row */
    bool scores_prompt;         /* of the prompt's tokens, too, but the first; none of them comes from the cache */
    struct binding *binding;    /* what its output is bound to; the engine's when engine_submit is OK; NULL: nothing */
    const uint32_t *prediction; /* text that the answer is expected to repeat: a source of drafts */
    uint32_t prediction_count;
    /* The LoRA adapter to apply, by its digest (model/formats/adapter.h). Unless the engine holds it, engine_submit reads it from
     * the path. */
    const char *adapter_path; /* NULL: none */
    uint8_t adapter[32];
};

/* What both runners check about sampling, whatever the model. */
MUST_CHECK enum status engine_check_request(const struct engine_request *request, struct error *error);

/* Log-probabilities of a token that the stream `handle` got at that position. */
struct engine_score {
    uint64_t handle;
    uint32_t position;
    bool in_prompt; /* no event tells of the token */
    struct plan_scores scores;
};

struct engine_info {
    bool has_unknown_cache; /* it may keep far more prefixes than pool_tokens */
    uint64_t class_id;
    uint32_t context_tokens;
    uint64_t pool_tokens;
    uint32_t block_tokens;
    struct prefix_kinds kinds;
    uint32_t slots; /* streams that run at once */
    uint8_t cache_salt[32];
    uint32_t vocab_size;
    char cpu_path[16];
    uint32_t blocks_kept;   /* that were found in pool_file */
    const char *weights;    /* as in struct decoder_info */
    uint32_t vector_length; /* an embedding model's: streams get vectors instead of tokens; 0: it writes text */
    bool context_cut;       /* the model's own context is longer than the memory holds */
    struct device_warning warning;
};

struct engine_load {
    uint64_t step; /* the last one's number */
    struct batch_load batch;
    struct cost_model cost;   /* of a step */
    struct cost_model rested; /* rating_rested */
    double slowdown;          /* rating_slowdown */
    uint64_t fatal_tokens;    /* as in the message, should its server die now */
    uint64_t intake_tokens;   /* that keep it busy; 0: not known */
    uint64_t begun_handle;    /* the highest of the streams that it has begun to compute */
    uint32_t batch_streams;   /* as in the message, like the next two */
    bool has_all_streams, has_few_samples, is_closed;
    uint32_t slots;       /* as in engine_report, and so is the next one; 0: engine_info has them */
    uint64_t host_tokens; /* of another server */
    struct rating_record record;
    uint32_t prompt_room;                 /* prompt tokens that a step takes */
    uint32_t adapters[PLAN_ADAPTERS_MAX]; /* that it holds: the first 4 bytes of each digest */
    uint32_t adapters_count;
};

/* How full the KV offload tier is. */
struct tier_use {
    uint64_t blocks, taken; /* places, and those that have a block */
    uint64_t got;           /* blocks that came back to the pool, ever */
};

#endif
