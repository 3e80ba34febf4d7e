/* pipe: the stages of one replica as one of them sees the others: plans and results, activations, in step order.
 *
 *   head (stage 0) ──plan──▶ every stage      stage s ──activations──▶ stage s + 1      last stage ──ids──▶ head
 *                 ──order──▶ one stage
 *
 * An order is what a stage has to do besides computing: about blocks of its pool that got a name, lose it, or travel.
 * It is obeyed behind the plans that were put before it, and before those that follow: so a block that was given back
 * may be written by somebody else although a plan that used it was still under way. Orders have no answer here.
 *
 * Up to `stages` + PIPE_PLANS_AHEAD steps are under way at once, and no queue holds more. A stage works through its plans
 * strictly in order; a gap, a step that was not asked for, or a lost stage ends the pipe for good, with a reason that
 * names the stage: the replica is the failure domain. What moves the bytes fills the table (worker/shell's
 * pipe_link over net/link). Only rank 0 of a stage has the pipe; pipe_group lends it to the decoder. Calls come from
 * one thread. */
#ifndef SHOAL_WORKER_ENGINE_GROUP_PIPE_H
#define SHOAL_WORKER_ENGINE_GROUP_PIPE_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "worker/engine/group/group.h"
#include "worker/engine/group/plan.h"

enum { PIPE_WINDOWS_APART = 1 << 8 /* as in struct decoder_config */ };
enum { PIPE_SEND_BYTES_MAX = 64 << 20 /* of a step's activations */ };
enum { PIPE_PLANS_AHEAD = 1 /* beyond one for each stage: its activations travel while all stages compute */ };

struct pipe;

/* What every stage must agree on before the first plan; the head's word counts. */
struct pipe_setup {
    uint32_t blocks, slots, tokens_max, blocks_per_slot_max;
    uint32_t kv_type; /* with PIPE_WINDOWS_APART */
    uint32_t ranks, stages;
    uint64_t class_id;      /* numerics; answered by each stage */
    uint8_t model_hash[32]; /* answered by each stage */
    uint8_t build[32];      /* the pipe's own word */
    uint32_t mask_words;    /* of the vocabulary; each stage's own, by its model */
};

enum pipe_order_kind {
    PIPE_ORDER_UNSEAL,  /* these blocks will be written by somebody else: u32 each */
    PIPE_ORDER_SEAL,    /* these are complete: pipe_seal each */
    PIPE_ORDER_FETCHED, /* likewise, and came from elsewhere */
    PIPE_ORDER_EVICTED, /* they were, and will be overwritten: pipe_seal each, without parents */
    PIPE_ORDER_TRAVEL   /* for who moves blocks (worker/shell's pulls) */
};

struct pipe_order {
    enum pipe_order_kind kind;
    struct bytes data;
};

struct pipe_ops {
    /* Head: tells the others, and waits until each has answered that it is ready with the same class and model. */
    enum status (*setup)(struct pipe *pipe, const struct pipe_setup *setup, struct error *error);
    /* Others: wait for it, then answer; and say which blocks an earlier engine left here whole, pipe_seal each. */
    enum status (*setup_take)(struct pipe *pipe, struct pipe_setup *out, struct error *error);
    enum status (*setup_done)(struct pipe *pipe, const struct pipe_setup *own, struct bytes kept, struct error *error);
    /* Head, behind setup: what the stage said of blocks. Until the first plan. */
    struct bytes (*kept)(struct pipe *pipe, unsigned stage);
    /* Head: to all others. The plan may be forgotten behind the call. */
    enum status (*plan_put)(struct pipe *pipe, const struct plan *plan, struct error *error);
    /* Head: to one stage. The data may be forgotten behind the call. A stage that takes none is lost: `failure`. */
    void (*order_put)(struct pipe *pipe, unsigned stage, const struct pipe_order *order);
    /* Others: the next plan, or an order where *plan is NULL; until the next call. CLOSED: the head has ended the pipe
     * in good order. */
    enum status (*take)(struct pipe *pipe, const struct plan **plan, struct pipe_order *order, struct error *error);
    /* The running step's residual stream, [count] floats, to the next stage; from the one before. */
    enum status (*send)(struct pipe *pipe, const float *x, size_t count);
    enum status (*receive)(struct pipe *pipe, float *x, size_t count);
    /* Last stage. Head: of the oldest plan that has none yet. */
    enum status (*result_put)(struct pipe *pipe, uint64_t step, const struct plan_result *result, size_t rows,
                              struct error *error);
    enum status (*result_take)(struct pipe *pipe, uint64_t step, struct plan_result *result, size_t rows,
                               struct error *error);
    /* Why it ended, for calls without an error of their own. */
    enum status (*failure)(struct pipe *pipe, struct error *error);
};

struct pipe {
    const struct pipe_ops *ops;
    unsigned stage, stages;
    uint64_t step;        /* the running one */
    uint64_t patience_us; /* how long a result may take; 0: a minute */
};

/* A member of the stage's own ranks (`inner`; NULL: it is alone) that sees all stages: what the decoder gets. */
struct pipe_group {
    struct group group;
    struct group *inner;
    struct pipe *pipe;
};
void pipe_group_init(struct pipe_group *out, struct pipe *pipe, struct group *inner);

#endif
