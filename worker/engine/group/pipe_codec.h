/* pipe_codec: plans, and orders about blocks, as bytes for members in other processes. Little endian, every count
 * bounded before it is used.
 *
 *   epoch u64, step u64, rows u32, tokens u32, then per row: slot, flags (1 reset, 2 want_token; scores from bit 8 on), position, count,
 *   new_blocks u32 each, temperature, top_k, top_p, min_p, choice u32 each, seed u64, ids [count], blocks [new_blocks]
 *
 * and, with flag 4, mask [mask_words]; with flag 8 a count and so many adjustments (id, bias, repetition, less); where scores are wanted, whose. Both go to
 * other stages, the last of which samples; a stage's own ranks are not sent any: rank 0, which samples, has the plan
 * itself. With flag 16 its adapter's number follows. With flag 32, which only models with windows or states use, a row ends
 * with window_first, save_at, journal, and for window, load and save a count and so many blocks. Changes of adapters follow the last row: number u32, digest [32],
 * length u32, and the path with its zero. Copies are not carried: nothing makes any. The reader owns its memory, sized by the limits at open, but for
 * adjustments and the blocks of flag 32. Pure. */
#ifndef SHOAL_WORKER_ENGINE_GROUP_PIPE_CODEC_H
#define SHOAL_WORKER_ENGINE_GROUP_PIPE_CODEC_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "worker/engine/group/plan.h"

struct pipe_limits {
    uint32_t rows, tokens, blocks_per_row;
    uint32_t mask_words; /* of each mask; 0: no masks are carried */
};

struct pipe_plan {
    struct pipe_limits limits;
    struct plan plan;
    struct plan_row *rows;       /* [limits.rows] */
    uint32_t *ids;               /* [limits.tokens] */
    uint32_t *blocks;            /* [limits.rows][limits.blocks_per_row] */
    uint32_t *masks;             /* [limits.rows][limits.mask_words] */
    struct plan_adjust *adjusts; /* of all rows, one behind the other */
    size_t adjusts_count, adjusts_capacity;
    uint32_t *entries; /* the blocks of windows and states, likewise */
    size_t entries_count, entries_capacity;
    struct plan_adapter adapters[PLAN_ADAPTERS_MAX];
    struct buf paths; /* theirs */
};

void pipe_plan_open(struct pipe_plan *plan, const struct pipe_limits *limits);
void pipe_plan_close(struct pipe_plan *plan);
/* Appends; mask_words 0: without masks. */
void pipe_plan_write(struct buf *out, const struct plan *plan, uint32_t mask_words);
/* INVALID: bytes missing or left over; LIMIT: more than the limits. `out` holds no plan then. */
MUST_CHECK enum status pipe_plan_read(struct bytes bytes, struct pipe_plan *out, struct error *error);

/* What a plan came to: ids u32 [rows]; an embedding model's vectors, of the rows that have an id; and for each row that wanted scores its number, their count, and so many ids and
 * log-probabilities. */
void pipe_result_write(struct buf *out, const struct plan_result *result, size_t rows);
/* False: the bytes are no result of so many rows. `scores` may be NULL where none were wanted. */
MUST_CHECK bool pipe_result_read(struct bytes bytes, struct plan_result *out, size_t rows);

/* A block that is complete, and what its content is called: block u32, hash [16], parent [16]. */
struct pipe_seal {
    uint32_t block;
    uint8_t hash[16], parent[16];
};
void pipe_seal_write(struct buf *out, const struct pipe_seal *seal);
/* The next one; false: there is none, or its block is none of `blocks`. */
bool pipe_seal_read(struct cursor *cursor, uint32_t blocks, struct pipe_seal *out);

#endif
