/* sched/engine/batch: continuous batching over paged KV: what the next step computes, and what its results mean.
 *
 *   submit ──▶ WAITING ──admit──▶ RUNNING ──end id, limit──▶ (FINISHED event, gone)
 *                 ▲                  │ │
 *              │  └────preempt───────┘ └──cancel──▶ ENDING ──next plan──▶ (FINISHED event, gone)
 *              └─pull_begin─▶ PULLING ─pull_end─▶ WAITING, or ENDING when it was cancelled meanwhile
 *
 * One step is batch_plan, the computation by somebody else, batch_complete. A plan holds, in this order of claim on
 * the step: a decode row for every running stream that has its next token only; then chunks of prompts. The budget is a
 * predicted time (sched/cost) and a token count; one block of prefill always fits, so that long decodes cannot starve
 * prompts.
 *
 * Prompts are computed in the order of sched/waiting, and a stream is admitted when it gets its first chunk. For a stream that finds no slot or no memory,
 * another may be paused (sched/engine/pause). The account's clock is the predicted time of the steps.
 *
 * Admission takes the blocks of all ids that are known, and leaves one free when the stream will need more later.
 * The first ⌊(ids − 1)/16⌋ blocks may come from the prefix index (the last token is always computed: its logits are
 * wanted). A stream whose next block is being computed by another waits outside for it and lets others pass; one that
 * is next in line and waits for memory lets nobody pass.
 *
 * When a decode finds no block, the youngest stream of the largest holder goes back to waiting and is recomputed
 * later (its full blocks usually survive as a cached prefix). The oldest stream is never chosen, and no stream alone
 * can exceed the pool, so the oldest always goes on and everything ends.
 *
 * Up to plans_max plans are in flight at once, one for each stage of a pipeline; they are computed and completed in the
 * order in which they were made. A stream with a token outstanding is in no further plan until that came; chunks of one
 * prompt follow each other at once. So that no stage idles, a plan takes at most its share of the decodes, and of a
 * long prompt. Blocks and slots may be given back and taken again while plans that use them are in flight: whoever
 * computes the plans does so in their order, everywhere. A block is published when the plan that filled it is complete.
 *
 * A waiting stream's prefix may be pulled from another replica (PULLING): it holds its local hits and takes blocks for
 * the run behind them, into which somebody else writes; others with that prefix wait for it as for a computing one. No
 * step waits for a pull. When it ends, the leading good blocks are published, the others are free again, and the stream
 * waits for admission like any other. Whatever came or did not come, its tokens are the same. A chain may also be
 * pulled ahead of the streams that will want it; its end is no event.
 *
 * A plan of decodes alone may also verify drafts (sched/engine/draft chooses them): guesses at a stream's next tokens, each computed
 * as if those before it were right. A token is drawn after every one of them, and those up to the first that differs from its
 * draft are the stream's. So they are the tokens that it would have had without drafts.
 *
 * A model with windows or states (prefix_kinds) needs further blocks. A stream holds the window entries from its window on,
 * takes them as its rows get there, and leaves older ones to the cache. Its live state is its slot's. That is saved at marks:
 * before the prompt's last header, where the stream left a cached chain or a waiting one leaves its own, and every 8,192 tokens.
 * It is also saved at each block that decoding fills, and the last such state is published when the stream ends, is preempted,
 * or is asked for by a pull. A save is left out rather than cause a preemption. A hit ends at the last block whose window
 * and state are there.
 *
 * The marks of a prompt are pinned (sched/engine/pins) with the stream's first token, each with the window and state that a hit there
 * needs. A running stream takes pinned blocks rather than be preempted. A waiting one takes them only if no other runs, and
 * pulls, drafts and saves never do.
 *
 * Positions are absolute: a stream resumed at position n equals the one that computed its way there. Memory is bounded
 * by the configuration: streams_max streams of at most context_tokens ids. Pure; one thread. */
#ifndef SHOAL_SCHED_ENGINE_BATCH_H
#define SHOAL_SCHED_ENGINE_BATCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "sched/cost.h"
#include "sched/engine/kv.h"
#include "sched/engine/pins.h"
#include "sched/fair.h"

struct batch;

struct batch_config {
    uint32_t blocks;          /* of KV_BLOCK_TOKENS tokens */
    uint32_t slots;           /* streams that run at once */
    uint32_t streams_max;     /* running and waiting */
    uint32_t step_tokens_max; /* at least slots */
    uint32_t rows_max;        /* decodes and drafts in one plan: from slots to step_tokens_max; 0: slots */
    uint32_t plans_max;       /* in flight at once; 0: 1 */
    uint32_t plans_ahead;     /* beyond those, in the middle of a prompt: see batch_may_plan */
    uint32_t context_tokens;
    struct prefix_kinds kinds;
    bool is_in_order;        /* no shorter prompt goes first, as in the servers that sim/ imitates */
    double step_budget_s;    /* predicted time of a step with prefill in it; 0: no bound */
    bool lengthens_steps;    /* while prompts queue up: to what 256 prompt tokens take, at most tenfold */
    const uint32_t *end_ids; /* the model's own; copied */
    size_t end_ids_count;
    uint32_t vocab_size; /* ids at and above it are refused; 0: unchecked */
    uint8_t cache_salt[32];
    /* Whether a kept block's bytes are what was sealed; asked once per block, at its first hit. NULL: nothing is kept.
     */
    bool (*verify)(void *context, uint32_t block);
    void *verify_context;
};

struct batch_request {
    uint64_t handle;     /* the caller's name, unique among those alive */
    const uint32_t *ids; /* prompt, then what was already produced; copied */
    uint32_t ids_count;
    uint32_t prompt_tokens;
    uint32_t max_tokens; /* new tokens counted from the original prompt */
    const uint32_t *stop_ids;
    uint32_t stop_ids_count;
    uint8_t cache_key[32];
    uint32_t queued_behind; /* prompts that wait in its router for this engine */
    struct fair_claim claim;
    uint8_t priority; /* among its key's streams; 0 is the most important */
    bool ignore_eos;  /* the model's end ids do not end it; stop_ids do */
    bool apart;       /* each token of its prompt is a row of its own, so that all of their logits are there */
    struct pins_mark marks[PINS_MARKS_MAX]; /* the shortest first */
    uint32_t marks_count;
    uint32_t pins_permille; /* with marks: the share of the pool that all pins may take from now on */
};

enum { BATCH_STOP_IDS_MAX = 64, BATCH_DRAFTS_MAX = KV_BLOCK_TOKENS - 1 };

enum { BATCH_MARK_BLOCKS = 8192 / KV_BLOCK_TOKENS, BATCH_PULL_BLOCKS_MAX = 1 << 16 };

/* The blocks that a stream of so many tokens holds at most, with chunks of its prompt that long under way. With 0, what it
 * can't do without. */
uint32_t batch_blocks_needed(const struct prefix_kinds *kinds, uint64_t tokens, uint32_t chunk_tokens);

struct batch_blocks {
    const uint32_t *ids;
    uint32_t count;
};

/* One stream's part in a step; pointers live until the batch's next call. */
struct batch_row {
    uint64_t handle;
    uint32_t stream; /* index in [0, streams_max), the stream's own while it lives */
    uint32_t slot;   /* in [0, slots) */
    bool reset;      /* the slot's block table begins anew with new_blocks */
    bool want_token; /* the row ends at what is known: sample after its last token */
    uint32_t position;
    uint32_t count;
    const uint32_t *ids;
    const uint32_t *new_blocks;
    uint32_t new_blocks_count;
    struct batch_blocks window; /* entries for the slot, from that of block window_first on */
    uint32_t window_first;
    struct batch_blocks load, save; /* the state to begin with, and where to save it at position save_at (0: nowhere) */
    uint32_t save_at;
    uint32_t drafts;    /* so many more follow in `ids`; sample after each */
    uint32_t predicted; /* as in struct batch_drafts */
};

struct batch_drafts {
    uint32_t ids[BATCH_DRAFTS_MAX];
    uint32_t count;
    uint32_t predicted; /* a bit for each that the client's prediction has, too */
};

/* What became of drafts: of all, and of the predicted ones among them. */
struct batch_verdicts {
    uint32_t accepted, rejected;
    uint32_t predicted_accepted, predicted_rejected;
};

struct batch_plan {
    const struct batch_row *rows;
    size_t rows_count; /* 0: nothing to compute */
    uint32_t tokens;
    uint64_t kv_tokens; /* as cost.h counts them */
    uint32_t drafts;    /* not counted in either */
};

enum batch_finish { BATCH_FINISH_STOP, BATCH_FINISH_LENGTH, BATCH_FINISH_CANCELLED, BATCH_FINISH_FAULT };
enum batch_event_kind { BATCH_TOKEN, BATCH_FINISHED, BATCH_PAUSED /* only if its claim allows it */ };

struct batch_event {
    enum batch_event_kind kind;
    uint64_t handle;
    uint32_t stream;   /* as in struct batch_row */
    uint32_t position; /* TOKEN: of id */
    uint32_t id;
    struct batch_verdicts drafts; /* TOKEN: the draft that it confirmed, or those that it refuted */
    enum batch_finish finish;
    uint32_t cached_tokens;      /* prompt tokens that the prefix index gave at admission */
    bool is_cached_guess;        /* another server's TOKEN: its FINISHED may know better */
    bool is_cached_unseen;       /* its FINISHED: neither the server nor its KV events have told cached_tokens */
    uint32_t completion_tokens;  /* FINISHED: new tokens counted from the original prompt */
    uint32_t pinned_tokens;      /* the stream's first TOKEN: leading prompt tokens that are pinned, */
    uint64_t pinned_token_hours; /* and what its tenant owes for them */
};

/* Routers hear of the queue by sizes: the bits of a prompt's number of blocks. So each size is twice the one before. */
enum { BATCH_SIZES = 32, BATCH_UNBEGUN_MAX = 16 };
uint32_t batch_size_of(uint32_t tokens);

struct batch_load {
    uint32_t running, waiting;
    bool is_full;           /* a stream waits for a slot or for memory */
    uint64_t queued_tokens; /* to compute before all streams decode: what is cached, or another computes, left out */
    uint32_t blocks_total, blocks_used, blocks_cached;
    uint64_t queued_kv_tokens; /* what attention will read for these, as cost.h counts it */
    uint64_t decode_kv_tokens; /* what it reads for one token of each stream that decodes */
    uint32_t
        queued_by_size[BATCH_SIZES];     /* the queued tokens, by the size of a new prompt that no longer passes them */
    uint64_t unbegun[BATCH_UNBEGUN_MAX]; /* the handles of the oldest streams of which nothing is computed yet */
    uint32_t unbegun_count;
    struct pins_counts pins;
    uint64_t tick_due_s; /* a pin may end then; UINT64_MAX: there is none */
};

void batch_load_add_unbegun(struct batch_load *load, uint64_t handle); /* if there is room */

struct batch *batch_new(const struct batch_config *config);
void batch_free(struct batch *batch);

/* INVALID: the request breaks its own rules. LIMIT: prompt + max_tokens exceed the context or the pool; both are
 * final. EXISTS: the handle is alive. FULL: streams_max are alive; another engine could. `stream` may be NULL. */
MUST_CHECK enum status batch_submit(struct batch *batch, const struct batch_request *request, uint32_t *stream,
                                    struct error *error);
/* Takes effect at the next batch_plan. False: no such stream. */
bool batch_cancel(struct batch *batch, uint64_t handle);
bool batch_idle(const struct batch *batch); /* no stream is alive */

/* Tells the time, by any monotonic clock, and ends the pins that are over. */
void batch_tick(struct batch *batch, uint64_t now_s);

/* Whether another plan may be in flight. One beyond plans_max hides the transfers between stages, but it delays the oldest plan's
 * result by a step. So it is allowed only while no plan in flight yields a token. */
bool batch_may_plan(const struct batch *batch);
/* Ends what was cancelled, and makes the next plan; only if batch_may_plan. */
void batch_plan(struct batch *batch, const struct cost *cost, struct batch_plan *out);
/* How many more drafts the plan that was just made has room for: none if it computes a prompt. */
uint32_t batch_draft_room(const struct batch *batch);
/* Adds drafts to one of its rows, once, and updates *plan. The chain is cut before an id that would end the stream, and where
 * memory is short. */
void batch_draft(struct batch *batch, size_t index, const struct batch_drafts *drafts, struct batch_plan *plan);
/* The oldest plan in flight was computed. `ids` has for each row its sampled token, if it wanted one, and then one for each of
 * its drafts.
 *
 * BATCH_NOT_FINITE, also where no token was wanted, ends the stream with a fault. Any of its blocks may hold the NaN, so all chains
 * that begin like its own are revoked (sched/engine/kv), and the streams that run on them are computed again. */
#define BATCH_NOT_FINITE (UINT32_MAX - 1)
void batch_complete(struct batch *batch, const uint32_t *ids);
/* Does that to all chains. No stream ends. */
void batch_revoke_all(struct batch *batch);
/* What happened since the last batch_events_clear, which is due after one batch_complete at the latest. The records
 * stay where they are until a plan, a result or a pull brings new ones, also when they were cleared. */
void batch_events_clear(struct batch *batch);
const struct batch_event *batch_events(const struct batch *batch, size_t *count);
const struct kv_event *batch_kv_events(const struct batch *batch, size_t *count);

/* A pull's run of blocks; the arrays live until batch_pull_end. The window and state that are needed to resume after the
 * run follow it as if they were part of the chain, and are not counted by batch_pull_missing. */
struct batch_pull {
    uint32_t first, count;                      /* blocks of the stream's chain */
    const uint8_t (*hashes)[PREFIX_HASH_BYTES]; /* [first + count], from the chain's begin */
    const uint32_t *blocks;                     /* [count]: where the run belongs */
};
/* How many of a chain's first `there` blocks one pull can bring, if it may name `most`; 0 means BATCH_PULL_BLOCKS_MAX. */
uint32_t batch_pull_reach(const struct prefix_kinds *kinds, uint32_t there, uint32_t most);
/* How many blocks of the waiting stream's chain are not here but among the first `there`; 0 also when another stream
 * computes or pulls the next one, when memory is short, or when the stream does not wait. */
uint32_t batch_pull_missing(struct batch *batch, uint64_t handle, uint32_t there);
/* The waiting stream's chain as far as it could be pulled: its length, and how many of it are here (*hits). 0: it does
 * not wait, or another stream computes or pulls the next block. The hashes live as long as the stream. */
uint32_t batch_chain(struct batch *batch, uint64_t handle, const uint8_t (**hashes)[PREFIX_HASH_BYTES], uint32_t *hits);
/* After how many of the chain's `count` blocks a stream could resume, with the windows and states here and elsewhere. */
struct batch_elsewhere {
    bool (*has)(void *context, const uint8_t name[PREFIX_HASH_BYTES]);
    void *context;
};
uint32_t batch_resumable(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count,
                         const struct batch_elsewhere *elsewhere);
/* Begins to pull the first `count` of them (at most what batch_pull_missing says; with kinds, just that). Plans that are in flight may write
 * to the blocks yet: who fetches into them waits its turn behind those. */
void batch_pull_begin(struct batch *batch, uint64_t handle, uint32_t count, struct batch_pull *out);
/* The same for a chain of `count` hashes that no stream waits for yet: what of it is not here. False: all of it is here
 * or on its way, or there is no room. `handle` is a name like a stream's. */
bool batch_pull_ahead(struct batch *batch, uint64_t handle, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count,
                      struct batch_pull *out);
/* The stream waits until another one, or a pull, has the block that it needs next. */
bool batch_awaits_another(const struct batch *batch, uint64_t handle);
/* Nobody writes to the blocks any more; the first `good` of the run are what their hashes say. */
void batch_pull_end(struct batch *batch, uint64_t handle, uint32_t good);

/* For pulls from here: holds the leading blocks of a chain that are here, and says which; at most count. Give them back
 * with batch_unlend, with the same blocks. */
uint32_t batch_lend(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count, uint32_t *blocks);
void batch_unlend(struct batch *batch, const uint32_t *blocks, uint32_t count);

/* Takes up blocks that an earlier engine left behind (kv_adopt); before the first submit. */
uint32_t batch_adopt(struct batch *batch, const struct kv_kept *kept, uint32_t count);

void batch_load(const struct batch *batch, struct batch_load *out);
/* How many prompt tokens a step has room for beside the decodes, as things are: at least one block. */
uint32_t batch_prompt_room(const struct batch *batch, const struct cost *cost, const struct batch_load *load);
const struct kv *batch_kv(const struct batch *batch);
/* Aborts when an invariant does not hold; for tests. */
void batch_check(const struct batch *batch);

#endif
