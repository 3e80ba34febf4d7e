/* engine_state: the inside of engine.h, shared by engine.c (streams and steps), engine_open.c (how big things are), engine_drafts.c and
 * engine_blocks.c (KV blocks that are kept or travel). */
#ifndef SHOAL_WORKER_ENGINE_ENGINE_STATE_H
#define SHOAL_WORKER_ENGINE_ENGINE_STATE_H

#include "base/map.h"
#include "sched/engine/draft.h"
#include "worker/engine/drafter.h"
#include "worker/engine/engine.h"
#include "worker/engine/group/pipe.h"
#include "worker/engine/group/pipe_codec.h"
#include "worker/engine/predictor.h"
#include "worker/engine/ranks.h"

/* A plan under way: one for each stage. */
struct engine_flight {
    uint64_t step, begin_us;
    size_t rows_count; /* with those of drafts, like the next two */
    uint32_t tokens;
    uint64_t kv_tokens;
    struct rating_work work;
    uint32_t drafts;
    bool may_draft;             /* its drafts were chosen, though they may be none */
    uint32_t *ids;              /* [rows]: its result */
    struct plan_scores *scores; /* [rows] */
    struct engine_score *asked; /* [rows]: whose scores they are; until they come, `count` is their row */
    size_t asked_count;
    float *vectors;    /* [rows][pooled_length], an embedding model's */
    bool *keeps_norm;  /* [rows] */
    uint64_t *handles; /* [rows]: whose they are; UINT64_MAX: the row has none yet */
};

/* Steps whose results came since the cost model was told the last time. With several under way, one result may come
 * just behind another whose wait was for both: only their mean says how long a step takes. */
struct engine_pace {
    uint64_t since_us;
    unsigned steps;
    uint64_t tokens, kv_tokens;
    struct rating_work work;
    bool has_drafts; /* plans are made for steps without */
};

/* What restricts or prefers a stream's next token. */
struct engine_shaped {
    struct binding *binding; /* NULL: no grammar */
    struct adjust *adjust;   /* NULL: no rules for single ids */
};

struct engine_adapter {
    char *path; /* NULL: the number is free */
    uint8_t digest[32];
    uint64_t bytes;
    uint32_t streams;   /* that use it */
    uint64_t used_step; /* when the last one ended */
    bool is_news;       /* no plan has told of it yet */
};

struct engine_adapters {
    struct engine_adapter held[PLAN_ADAPTERS_MAX]; /* by number, from 1 */
    uint64_t bytes_max;
    uint32_t *of_stream; /* by the batch's stream index: as in struct plan_row */
};

struct engine {
    struct engine_info info;
    struct ranks *ranks;
    struct batch *batch;
    struct cost cost;
    struct rating rating;
    uint64_t begun_handle;
    struct engine_adapters adapters;
    struct draft *draft;                  /* NULL: it never drafts */
    struct drafter *drafter;              /* NULL: there is no draft model */
    struct predictor *predictor;          /* NULL: no prediction head drafts */
    float *hidden;                        /* [step_tokens][hidden]: of the last plan, for the prediction head */
    uint32_t journals[PLAN_JOURNALS_MAX]; /* 1 + the stream whose last drafts are in it (plan.h); 0: it is free */
    uint64_t step;
    struct pipe *pipe;             /* NULL: no stage is in another process */
    struct engine_flight *flights; /* [flights_max], a ring */
    unsigned stages;               /* of its pipe; 1 without one */
    unsigned flights_max, flights_first, flights_count;
    struct engine_pace pace;
    struct plan_sampling *sampling; /* by the batch's stream index */
    struct grammar_maker *grammars;
    bool *scores_prompt;         /* by the batch's stream index, like the next two */
    uint32_t *scores_told;       /* up to that position: a preempted stream's prompt is computed again */
    uint32_t *scores;            /* by the batch's stream index: as in struct plan_row */
    uint64_t *begun_us;          /* by the batch's stream index: when its first plan was launched; 0: none was */
    struct engine_score *scored; /* [rows]: of the last step */
    size_t scored_count;
    struct engine_vector *vectors; /* [rows]: of the last step */
    size_t vectors_count;
    struct plan_pooling *pooling; /* by the batch's stream index */
    size_t pooled_length;         /* of a vector before the Dense steps */
    struct dense_steps *dense;    /* NULL: there are none */
    float *dense_vectors;         /* [rows][vector_length]: after them */
    struct map shaped;            /* struct engine_shaped: the streams alive whose tokens are not free, by handle */
    const struct model_desc *desc;
    /* Of one step, at their largest. */
    struct plan_row *rows;
    size_t events_followed; /* how many of the batch's events the shapes and drafts know */
    bool (*evicted)(void *context, const uint8_t hash[16], uint32_t block);
    void *evicted_context;
    bool fails_over;
    struct pipe_seal *seals; /* of one call, at their most */
    size_t seals_capacity;
    size_t kv_events_told;   /* how many of the batch's events were looked at for evictions */
    size_t kv_events_sealed; /* how many of the batch's events were looked at for sealing */
};

/* engine_sizes.c: the configuration with every 0 replaced, and what follows from it. */
struct engine_sizes {
    uint32_t slots, streams, step_tokens, context_tokens, blocks;
    uint64_t pool_tokens; /* that the blocks hold in streams of any lengths, or one context */
    struct prefix_kinds kinds;
    uint32_t rows;    /* of a plan: the slots, or more for drafts */
    bool context_cut; /* to what the memory holds */
};
MUST_CHECK enum status engine_choose_sizes(const struct engine_config *config, struct decoder_config *decoder,
                                           struct engine_sizes *out, struct error *error);

bool engine_speculates(const struct engine_config *config);

/* engine_open.c: a step's time before any was measured. */
struct cost_model engine_cost_prior(const struct decoder_info *info);

/* engine.c: */
struct engine_shaped *engine_shaped_of(const struct engine *engine, uint64_t handle); /* NULL: its tokens are free */
void engine_free_shaped(struct engine_shaped *shaped);                                /* NULL is fine */

/* engine_adapters.c. *number, 0 for a request without an adapter, is held until it is released. */
MUST_CHECK enum status engine_adapters_take(struct engine *engine, const struct engine_request *request,
                                            uint32_t *number, struct error *error);
void engine_adapters_release(struct engine *engine, uint32_t number);
/* Adds what has changed since the last plan, which then points to `out`. */
void engine_adapters_tell(struct engine *engine, struct plan_adapter out[PLAN_ADAPTERS_MAX], struct plan *plan);
void engine_adapters_list(const struct engine *engine, struct engine_load *out);
void engine_adapters_close(struct engine *engine);

/* engine_drafts.c: */
void engine_drafts_open(struct engine *engine, const struct engine_config *config, const struct engine_sizes *sizes);
void engine_drafts_begin(struct engine *engine, uint32_t stream, const struct engine_request *request);
void engine_drafts_note(struct engine *engine, const struct batch_event *event);
/* To the plan that was just made. False: it is not one that could have any. */
bool engine_drafts_add(struct engine *engine, struct batch_plan *plan, uint64_t (*clock_us)(void));
/* The plan's rows, in engine->rows, have been computed. */
void engine_drafts_show(struct engine *engine, const struct batch_plan *plan);
/* Completes rows[0], which is `from`'s own, and fills those that follow it. */
void engine_drafts_fill(const struct engine *engine, const struct batch_row *from, struct plan_row *rows);

/* engine_vectors.c: embedding models. */
void engine_vectors_open(struct engine *engine, const struct model_desc *desc, uint32_t slots);
void engine_vectors_close(struct engine *engine);
/* What such a model can't do for a stream. */
MUST_CHECK enum status engine_vectors_check(const struct engine *engine, const struct engine_request *request,
                                            struct error *error);
void engine_vectors_note(const struct engine *engine, const struct batch_plan *plan, struct engine_flight *flight);
void engine_vectors_take(struct engine *engine, const struct engine_flight *flight);

/* engine_blocks.c: */

/* What an earlier engine sealed in the pool's file is found again. */
void engine_adopt_kept(struct engine *engine, uint32_t blocks);
/* Blocks that the step filled, or that were fetched, have a name now. */
void engine_seal_published(struct engine *engine, bool fetched);
/* Blocks that the last plan or pull took from the cache: their bytes may be kept elsewhere. Before anybody writes. */
void engine_tell_evicted(struct engine *engine);

#endif
