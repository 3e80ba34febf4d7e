/* ranks: the decoders of all ranks and stages of one replica that live in this process, run as one.
 *
 * 1 × 1 is a decoder and nothing else. More are an in-process group: each further rank has a thread that waits for a
 * plan and runs it; the caller's thread is rank 0 of stage 0. With a crew (crew.h) this process is rank 0 of a stage
 * whose other ranks are processes. Whatever the layout, the bits are those of 1 × 1. */
#ifndef SHOAL_WORKER_ENGINE_RANKS_H
#define SHOAL_WORKER_ENGINE_RANKS_H

#include "base/status.h"
#include "model/formats/adapter.h"
#include "worker/engine/compute/decoder/decoder.h"
#include "worker/engine/group/plan.h"

struct ranks;

/* `config` is every rank's, but for the group. */
MUST_CHECK enum status ranks_open(const struct decoder_config *config, unsigned ranks, unsigned stages,
                                  struct ranks **out, struct error *error);
/* Rank 0 of the crew, returns when all its ranks are ready. */
struct crew;
MUST_CHECK enum status ranks_open_crew(const struct decoder_config *config, struct crew *crew, struct ranks **out,
                                       struct error *error);
void ranks_close(struct ranks *ranks);
void ranks_info(const struct ranks *ranks, struct decoder_info *out);
const struct decoder *ranks_first(const struct ranks *ranks); /* of this process */
/* One stage of several in other processes, which `pipe` leads to; its ranks are the crew's, or `rank_count` in this
 * process where that is NULL. The head (stage 0) tells the others the sizes in `config`; returns when all are ready. */
struct pipe;
MUST_CHECK enum status ranks_open_stage(const struct decoder_config *config, unsigned rank_count, struct crew *crew,
                                        struct pipe *pipe, struct ranks **out, struct error *error);
/* Another stage than the head: takes the sizes from the head (`config` has the rest), calls `ready`, and executes plans
 * and orders until the head ends the pipe (OK) or the group is lost. Any callback may be NULL. */
struct ranks_follower {
    unsigned rank_count;
    struct crew *crew;
    struct pipe *pipe;
    const char *adapters; /* the folder in which this stage finds them (adapter_place); NULL: where the head does */
    void (*ready)(void *context, const struct decoder_info *info, const struct kvpool *pool);
    bool (*travel)(void *context, struct bytes order); /* PIPE_ORDER_TRAVEL; false: it makes no sense */
    bool (*evicted)(void *context, const uint8_t hash[16], uint32_t block); /* engine.h */
    void (*over)(void *context); /* after `ready`: behind it the pool is gone */
    void *context;
};
MUST_CHECK enum status ranks_follow(const struct decoder_config *config, const struct ranks_follower *follower,
                                    struct error *error);
/* Begins the plan: what this process has of it is computed, the rest is under way. Its results come in order from
 * ranks_result, one for each launch; pipe.h says how many may be under way. The plan may be forgotten behind the call. */
MUST_CHECK enum status ranks_launch(struct ranks *ranks, const struct plan *plan, struct plan_result *result,
                                    struct error *error);
MUST_CHECK enum status ranks_result(struct ranks *ranks, uint64_t step, struct plan_result *result, size_t rows_count,
                                    struct error *error);
/* Runs the plan on all of them; the result is the last stage's. */
MUST_CHECK enum status ranks_run(struct ranks *ranks, const struct plan *plan, struct plan_result *result,
                                 struct error *error);
/* decoder_adapt on the head alone: a plan tells the others. */
MUST_CHECK enum status ranks_adapt(struct ranks *ranks, uint32_t number, const struct adapter *adapter,
                                   struct error *error);
/* decoder.h's, over all of them: a block is sealed on every member of every stage, and counts as kept when all of them
 * agree. */
struct pipe_seal;
void ranks_seal(struct ranks *ranks, const struct pipe_seal *seals, size_t count, bool fetched /* others wrote them */);
void ranks_unseal(struct ranks *ranks, const uint32_t *blocks, size_t count); /* somebody will write to them */
/* Tells the other stages which blocks the head has kept a copy of, for their own `evicted`. */
void ranks_evicted(struct ranks *ranks, const struct pipe_seal *seals, size_t count);
/* Only before the first plan. */
bool ranks_sealed(const struct ranks *ranks, uint32_t block, uint8_t hash[16], uint8_t parent[16]);
/* The pool of this process's stage, which its ranks share; NULL: several stages in this process have one each. */
const struct kvpool *ranks_pool(const struct ranks *ranks);
bool ranks_verify(const struct ranks *ranks, uint32_t block);

#endif
