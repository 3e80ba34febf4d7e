/* batch_state: the inside of sched/engine/batch, shared by batch.c (life of a stream), batch_plan.c (one step's plan),
 * batch_prefill.c (the prompts' part of it), batch_draft.c, batch_kinds.c, batch_pins.c and batch_pull.c. */
#ifndef SHOAL_SCHED_ENGINE_BATCH_STATE_H
#define SHOAL_SCHED_ENGINE_BATCH_STATE_H

#include "base/list.h"
#include "base/map.h"
#include "sched/engine/batch.h"

enum batch_stream_state { BATCH_SPARE, BATCH_WAITING, BATCH_RUNNING, BATCH_ENDING, BATCH_PULLING };

struct batch_stream {
    struct list node; /* in the list of its state */
    uint32_t left;    /* WAITING: ids to compute, when that was last looked up */
    uint32_t awaited; /* WAITING: number, from 1, of the block of its chain that another was computing; 0: none */
    uint64_t seen;    /* number of the last plan that has a row of it, or that it waited for another's block in */
    enum batch_stream_state state;
    uint64_t handle;
    uint64_t arrival;
    uint32_t queued_behind;
    struct fair_seat seat;
    bool is_awaited; /* RUNNING: a higher tier waits for a block of its prompt */
    uint8_t priority;
    bool ignore_eos, apart;
    bool admitted;            /* at least once */
    bool cancelled;           /* PULLING: it ends with its pull */
    bool ahead;               /* PULLING: a chain without a stream; nobody hears of its end */
    enum batch_finish finish; /* ENDING */
    uint32_t *ids;            /* [prompt_tokens + max_tokens] */
    uint32_t known;           /* ids that are there */
    uint32_t prompt_tokens, max_tokens;
    uint32_t
        planned; /* leading ids that plans hold; the step behind the last of them is known only when planned < known */
    uint32_t computed; /* leading ids whose k and v are in the table's blocks: planned, and the plan was computed */
    uint64_t life;     /* changes with every admission: rows in flight of an earlier one mean nothing any more */
    bool passed_over;  /* it had a token to decode, and the last plan had no room */
    uint32_t stop_ids[BATCH_STOP_IDS_MAX];
    uint32_t stop_ids_count;
    uint8_t cache_key[32];
    uint8_t (*hashes)[PREFIX_HASH_BYTES]; /* of the full blocks of ids, as far as hashes_count */
    uint32_t hashes_count;
    uint32_t *table; /* RUNNING and ENDING: blocks held, for ids 0 … 16 · table_count − 1 */
    uint32_t table_count;
    uint32_t table_sent; /* how many of them the slot's table has; 0 and reset: all must be sent */
    bool reset;
    uint32_t published; /* leading blocks that are findable */
    uint32_t slot;      /* with a table */
    uint32_t cached_tokens;
    struct pins_mark marks[PINS_MARKS_MAX]; /* until its first token pins them */
    uint32_t marks_count;
    /* WAITING, PULLING: of its known ids, blocks that it wants from the prefix index, and the tokens after them, which
     * are computed whatever is cached: at least one. */
    uint32_t wanted_blocks, tail_tokens;
    /* With kinds (batch_kinds.c). `loaded` and `saved` lie in the memory of `window`. */
    uint32_t *window; /* [blocks of the stream][window_blocks]: entries [window_first, window_end) are held */
    uint32_t window_first, window_end;
    uint32_t window_sent;  /* the slot has the entries before this one */
    uint32_t *loaded;      /* [state_blocks]: the hit's state, */
    bool is_loaded;        /* held until the first row is computed; */
    bool must_load;        /* that row is not planned yet */
    uint32_t *saved;       /* [state_blocks], private: the state at saved_border, once that is computed */
    uint32_t saved_border; /* 0: they are not held */
    bool saved_at_mark;
    uint32_t prompt_border, branch_border; /* marks */
    uint8_t (*pulled)[PREFIX_HASH_BYTES];  /* PULLING: the names of the table's blocks, */
    uint32_t pulled_chain;                 /* of which so many are the chain's */
};

/* A plan in flight, or the place for one. */
struct batch_flight {
    struct batch_row *rows; /* [slots] */
    uint64_t *lives;        /* [slots]: the streams' at that time */
    size_t rows_count;
};

struct batch {
    struct batch_config config;
    double budget_s; /* of the plan that is being made */
    uint32_t *end_ids;
    struct kv kv;
    struct pins *pins;
    struct batch_stream *streams; /* [streams_max] */
    struct list spare;
    struct list waiting, running; /* sorted: important first, then old first */
    struct list ending;
    struct list pulling;
    struct map by_handle;
    uint64_t arrivals;
    struct fair account;
    struct cost_model step_cost; /* as of the last plan */
    uint32_t *free_slots;
    uint32_t free_slots_count, waiting_count, running_count, pulling_count;
    uint64_t tail_tokens;         /* of all streams that wait */
    uint32_t lent;                /* holds of blocks by batch_lend */
    struct batch_flight *flights; /* [flights_max], a ring: flights_count from flights_first on are in flight */
    uint32_t flights_max, flights_first, flights_count;
    struct batch_plan plan; /* the one that is being made, or was made last */
    uint64_t lives;
    uint64_t plans;    /* made so far */
    bool admitting;    /* while planning: nobody waits for memory */
    bool prefill_open; /* while planning: the step's budget is not used up */
    bool prefill_begun;
    struct batch_event *events;
    size_t events_count;
};

#define BATCH_STREAM(list_node)   LIST_ENTRY(list_node, struct batch_stream, node)
#define BATCH_STREAM_AT(its_seat) CONTAINER_OF(its_seat, struct batch_stream, seat)

uint32_t batch_blocks_of(uint64_t tokens);
bool batch_is_prefill(const struct batch_stream *stream);
/* Puts the stream, which is in no list, where its priority and age belong. */
void batch_insert_sorted(struct list *list, struct batch_stream *stream);
/* The stream, in no list, waits for admission; its uncached tokens are queued until batch_unqueue, also while it is
 * PULLING. */
void batch_wait(struct batch *batch, struct batch_stream *stream);
void batch_unqueue(struct batch *batch, struct batch_stream *stream);
/* What a prompt's `count` ids from `position` on take of the replica. */
double batch_seconds(const struct batch *batch, uint32_t position, uint32_t count);
/* The stream has its ids from `position` on left to compute, which gives it its place in the order. */
void batch_set_prefill(const struct batch *batch, struct batch_stream *stream, uint32_t position);
/* Looks up how much of the waiting stream others have computed or are computing. */
void batch_resize(struct batch *batch, struct batch_stream *stream);
/* The waiting stream is in no list any more. */
void batch_stop_waiting(struct batch *batch, struct batch_stream *stream);
/* The next `count` ids of the running stream are part of the plan that is being made. */
void batch_add_row(struct batch *batch, struct batch_stream *stream, uint32_t count);
/* Prefill chunks, and those who are admitted for them. */
void batch_add_prompts(struct batch *batch, const struct cost *cost);
/* The place of the next plan, and the newest in flight. */
struct batch_flight *batch_next_flight(const struct batch *batch);
struct batch_flight *batch_last_flight(const struct batch *batch);
/* The stream ends if it produces this id. */
bool batch_is_end(const struct batch *batch, const struct batch_stream *stream, uint32_t id);
/* The stream holds nothing any more: blocks, last to first, and the slot. */
void batch_give_back(struct batch *batch, struct batch_stream *stream);
double batch_budget_s(const struct batch *batch, const struct cost *cost); /* of the next step */
void batch_preempt(struct batch *batch, struct batch_stream *stream);      /* a running one waits again */
void batch_pause(struct batch *batch, struct batch_stream *stream); /* likewise, and tells of it if it has begun */
/* The stream that is next to be admitted, if it finds no slot or no memory; otherwise NULL. */
struct batch_stream *batch_find_blocked(struct batch *batch);
/* Kept blocks at the head of the chain become trusted, or are forgotten. */
void batch_verify_kept(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);
/* It holds nothing, and its name is free again. */
void batch_forget(struct batch *batch, struct batch_stream *stream);
/* Reports the end and forgets the stream. */
void batch_end(struct batch *batch, struct batch_stream *stream, enum batch_finish finish);

/* batch_kinds.c. For a model without kinds they do nothing, and a hit is the chain's. */
static inline bool batch_has_kinds(const struct batch *batch)
{
    return batch->config.kinds.window_blocks > 0 || batch->config.kinds.state_blocks > 0;
}
struct batch_hit {
    uint32_t blocks; /* after which a stream can resume */
    uint32_t chain;  /* leading findable blocks: at least as many */
    uint32_t idle;   /* blocks of any kind that resuming takes from kv_available */
    uint32_t spare;  /* and from kv_spare */
    bool computing;  /* a longer hit is on its way */
};
struct batch_hit batch_find(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);
/* Blocks that a stream's window takes beyond its hit's, until it has `blocks`. */
uint32_t batch_window_growth(const struct batch *batch, uint32_t hits, uint32_t blocks);
void batch_kinds_open(const struct batch *batch, struct batch_stream *stream);
/* The stream holds its hit's window and state. */
void batch_kinds_resume(struct batch *batch, struct batch_stream *stream, const struct batch_hit *hit);
/* Whether it has window entries for its first `tokens`; takes them, and the caller has seen that there are enough. */
bool batch_window_covers(const struct batch *batch, const struct batch_stream *stream, uint32_t tokens);
void batch_window_extend(struct batch *batch, struct batch_stream *stream, uint32_t tokens);
/* How many of its next `most` tokens the running stream's next row can have. */
uint32_t batch_kinds_room(const struct batch *batch, const struct batch_stream *stream, uint32_t most);
/* Adds to the row what its positions [from, to) need. */
void batch_kinds_plan(struct batch *batch, struct batch_stream *stream, uint32_t from, uint32_t to,
                      struct batch_row *row);
void batch_window_publish(struct batch *batch, struct batch_stream *stream, uint32_t at);
/* After a row's blocks are published: lets go of what the stream no longer needs. */
void batch_kinds_advance(struct batch *batch, struct batch_stream *stream);
/* Its saved state goes to the cache, if it is complete. False: it holds none. */
bool batch_release_saved(struct batch *batch, struct batch_stream *stream);
/* The same for whichever running stream has saved its state after the block with this hash. */
void batch_offer_saved(struct batch *batch, const uint8_t hash[PREFIX_HASH_BYTES]);
void batch_kinds_give_back(struct batch *batch, struct batch_stream *stream);
void batch_kinds_check(const struct batch *batch, const struct batch_stream *stream, uint32_t *holders);

/* batch_pins.c */
void batch_pins_open(struct batch *batch, struct batch_stream *stream, const struct batch_request *request);
/* The stream is to be pinned up to this border. */
bool batch_pins_at(const struct batch_stream *stream, uint32_t border);
/* How many blocks the waiting stream may take from the prefix index. */
uint32_t batch_pins_hits_max(struct batch *batch, const struct batch_stream *stream);
/* False: it would evict pins, and has running streams to wait for. */
bool batch_pins_admit(const struct batch *batch, const struct batch_stream *stream, const struct batch_hit *hit);
/* With each token: the first one pins the marks, and tells of that in its event. */
void batch_pins_settle(struct batch *batch, struct batch_stream *stream, struct batch_event *event);

#endif
