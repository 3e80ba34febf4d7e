/* router/request/stream: one answer's life: it holds the prompt's ids and every id already sent, so that any engine of the model
 * can go on with it from there. What it shares with the request's other answers is the request's (router/request/request.h).
 *
 *   NEW ──▶ WAITING ──submit──▶ SUBMITTED ──first id──▶ STREAMING ──▶ FINISHED
 *            │ ▲ ▲                 │                      │ │  │         ▲
 *            │ │ └─ dead, stalled, draining, refused ─────┴─┘  │         │
 *            │ └ writable ─ PARKED ◀── the client does not read┤         │
 *            │   or money                or its budget ends    │         │
 *            │                       a stop string: cancelled ─┴▶ ENDING ┤
 *            └── 30 s without a place: 503; the client went ─────────────┘
 *
 * WAITING ◀─▶ FOLLOWING: another request's equal stream is under way, and this one gets its ids (router_shared.c).
 *
 * stream_take is the text's way: ids in order → detokeniser → stop strings → reasoning and tool calls → parts. Ids of
 * another (epoch, attempt), or not at the awaited position, never get in. Who owns what: the stream owns its ids and
 * held text, and the request's first stream the stop automaton. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_STREAM_H
#define SHOAL_ROUTER_REQUEST_STREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/list.h"
#include "router/fleet/fleet_prospect.h"
#include "router/openai/answer/openai_flaws.h"
#include "router/openai/answer/openai_logprobs.h"
#include "router/openai/answer/openai_parts.h"
#include "router/request/copies_state.h"
#include "router/request/failover.h"
#include "router/request/failover_state.h"
#include "router/request/hedge_state.h"
#include "router/request/money_state.h"
#include "router/request/queue_state.h"
#include "router/request/request.h"
#include "router/request/shared_state.h"
#include "router/request/usage_state.h"
#include "text/chat/stop.h"
#include "text/tokenizer/detok.h"

enum stream_state {
    STREAM_NEW,
    STREAM_WAITING,   /* for a replica */
    STREAM_FOLLOWING, /* an equal stream has one, or waits for one: its ids are this one's, too */
    STREAM_SUBMITTED, /* on a replica, nothing came yet at this attempt */
    STREAM_STREAMING,
    STREAM_PARKED, /* the client does not read, or its budget lacks money: no engine works for it */
    STREAM_ENDING, /* a stop string is complete; waits for the engine's last word on what was cached */
    STREAM_FINISHED
};

/* How a model's requests are served: as token IDs (router_tokens.c), or passed to its server (router_passed.h). */
struct request_path {
    bool is_cacheable;      /* its answers may be kept, and shared between equal requests */
    bool may_split;         /* one replica may compute the prompt for another */
    bool may_change_router; /* another router may take over its streams */
    bool reserves_ahead;    /* an answer needs its room and its money before it is made */

    /* Fits the request to its model, before it is encoded. False: it is refused. */
    bool (*settle)(struct router *router, struct request *request, struct openai_ignored *ignored,
                   struct openai_error *error);
    /* Sets prompt_tokens and max_tokens, for replicas of that capacity (0: not known). False: it does not fit. */
    bool (*fit)(struct stream *stream, uint64_t capacity, struct openai_error *error);
    /* It enters the queue, at first or after it has left a replica. False: it has ended instead. */
    bool (*enter)(struct router *router, struct stream *stream);
    /* Completes the submit, and sends the files that precede it. */
    void (*submit)(struct router *router, const struct stream *stream, struct replica *replica,
                   struct proto_submit *submit);

    /* What its replica says. `finish` gets no cancellation, and `refused` returns false for a reason that it does not know. */
    void (*take)(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens);
    void (*finish)(struct router *router, struct stream *stream, const struct proto_finished *message);
    bool (*refused)(struct router *router, struct stream *stream, const struct proto_refused *message);

    /* Its client has stopped reading or reads again, or the money that it lacked has come. */
    void (*flow)(struct router *router, struct stream *stream);
    /* That money will not come. */
    void (*cut)(struct router *router, struct stream *stream, const struct openai_error *error);
    /* Optional: its client has left before its end. */
    void (*abandon)(struct router *router, struct stream *stream);
};

struct stream {
    struct list node;       /* in the router's list */
    struct list on_replica; /* SUBMITTED, STREAMING, ENDING: in replica->streams */
    struct request *request;
    size_t choice;   /* among the request's streams */
    uint64_t number; /* on the wire: the first one's is the request's */
    enum stream_state state;
    unsigned abilities;       /* enum stream_ability */
    unsigned features;        /* enum proto_feature: what its path needs of a replica */
    bool begun;               /* the client knows of it */
    struct ids ids;           /* the prompt's, then every id that came, and */
    struct route_chain chain; /* the names of their blocks */
    bool borrows_ids;         /* from its prompt's last candidate, until stream_take_prompt */
    uint32_t prompt_tokens;
    uint32_t max_tokens;
    uint64_t since_us;   /* in its state */
    uint64_t heard_us;   /* last submit or id */
    uint64_t last_id_us; /* 0: none yet */
    size_t counted_ids;  /* so many are in its model's work: router_traffic.h */

    /* Its last submit. */
    struct replica *replica; /* while on one */
    uint64_t epoch;
    uint32_t attempt;
    uint64_t class_id;            /* of the first replica */
    uint64_t version, weights_id; /* of its last replica; before the first, its request's version */
    size_t ids_at_submit;
    uint64_t submit;      /* the number of its submit there, and */
    uint64_t load_tokens; /* what it has to compute of its prompt; 0: nothing any more */
    double predicted_s;   /* from the submit to the first token; 0: nobody knows */

    /* Its answer. */
    struct ids closing;  /* that end its thoughts (thinking_budget.c), */
    size_t closing_left; /* and how many of them are yet to be taken */
    size_t ids_written;  /* for return_token_ids */
    struct detok detok;
    struct stop *stop;
    struct buf text;          /* of one id, on its way to the parts */
    struct parts parts;       /* not streaming: the whole; streaming: what is not yet in a chunk */
    struct logprobs logprobs; /* if they were asked for */
    struct flaws flaws;
    size_t prompt_scored; /* so many of the prompt's tokens are in them, where it is echoed */
    double logprobs_sum;  /* of its new ids, where the best answers are wanted */
    struct parts said;    /* streaming: what was, where another turn is likely */
    bool goes_on;         /* it is: router/request/next_turn.h */
    struct bytes *tool_names;
    bool shows_marks; /* control tokens of the formats come out as text */
    uint64_t reasoning_tokens;
    size_t text_from;       /* of its ids: the first that has some of its text, and not of a thinking section alone */
    uint64_t cached_tokens; /* of the prompt, as the first attempt that brought ids found them */
    bool cached_known;      /* it came with those ids */
    float *vector;          /* an embedding, a score, or each class's probability */
    size_t vector_length;
    struct json *details; /* what a result has besides numbers: a label, or a transcription */
    const char *finish;   /* FINISHED: why, as clients are told */
    uint64_t completion_tokens;
    struct proto_draft_verdicts drafts;

    /* Each feature's own state: NAME_state.h. */
    struct stream_usage usage;
    struct stream_money money;
    struct stream_failover failover;
    struct stream_queue queue;
    struct hold_stream hold;
    struct stream_shared shared;
    struct stream_hedge hedge;
    struct stream_copies copies;
    struct stream_passed passed;
    struct stream_purchase purchase;
};

/* Answer number `choice` of the request, to a prompt whose ids it takes or borrows. */
struct stream *stream_new(struct request *request, size_t choice, struct ids *prompt, bool takes_ids);
void stream_free(struct stream *stream); /* must be on no replica */
/* Checks the diagram, and notes for the request's spans what begins. */
void stream_move(struct stream *stream, enum stream_state to, uint64_t now_us);
bool stream_on_replica(const struct stream *stream);
/* Its answer's system_fingerprint, if the replica that it is on makes it. */
uint64_t stream_fingerprint(const struct stream *stream);
const char *stream_model(const struct stream *stream);               /* the name of its request's host */
const char *stream_within(const struct stream *stream);              /* of its request's residency */
void stream_expect(struct stream *stream, uint64_t uncached_tokens); /* for sched/routing/hold */
/* On the replica's list, and in its load with so many tokens to compute; before its submit is counted. */
void stream_enter_replica(struct stream *stream, struct replica *replica, uint64_t load_tokens);
/* From its replica, if it is on one, to that of its hedge. */
void stream_change_replica(struct stream *stream, struct replica *replica);
void stream_computed(struct stream *stream);      /* its prompt is, or nobody will */
void stream_leave_replica(struct stream *stream); /* if it is on one */
/* Tells its engine, if it has one. */
void stream_cancel(const struct stream *stream, struct router_actions *actions);
/* Its request has been at so many deaths or more, and stays suspected until this stream makes progress. */
void stream_expose(struct stream *stream, unsigned deaths);

/* Whether it fits into a replica, as far as that is known. Sets its max_tokens where the client left it open. */
bool stream_fit(struct stream *stream, const struct fleet *fleet, struct openai_error *error);
/* What the stream needs for its text. False: the stop strings are no good. */
bool stream_begin_text(struct stream *stream, struct openai_error *error);

/* Then, in the order of the request's streams: copies the prompt, and echoes it. */
void stream_take_prompt(struct stream *stream);
/* The work of taking its prompt and submitting it, in tokens. */
size_t stream_weight(const struct stream *stream);
/* What it needs of a replica; views into the stream. */
struct fleet_need stream_need(struct stream *stream);
struct prospect stream_prospect(struct stream *stream, const struct fleet *fleet);
/* All that an engine is asked that decides the answer, but for its length; views into the stream. */
struct proto_submit stream_question(const struct stream *stream);
/* What its replica is asked; views into the stream and the choice. */
struct proto_submit stream_submission(const struct stream *stream, const struct fleet_choice *choice);
/* Does an answer of this replica, epoch and attempt belong to the stream as it is? */
bool stream_awaits(const struct stream *stream, const struct replica *replica, uint64_t epoch, uint64_t attempt);

enum stream_took {
    STREAM_TOOK,    /* some or none were new; text grew accordingly */
    STREAM_GAP,     /* ids are missing before these */
    STREAM_STEERED, /* the last id that was taken is not the engine's (thinking_budget.c) */
    STREAM_STOPPED, /* a stop string is complete, and the text ends before it; or the one call that was wanted is */
};
enum stream_took stream_take(struct stream *stream, uint64_t position, const uint32_t *ids, size_t count);
/* The id that the stream takes next, where its engine has drawn `id`. */
uint32_t thinking_budget_steer(struct stream *stream, uint32_t id);
/* The text is over, for the engine's reason ("stop" or "length"): what was held back comes out. */
void stream_flush(struct stream *stream, const char *reason);

/* Why it ended, as clients are told: "stop", "length" or "tool_calls". `reason` is the engine's: one of the first two.
 */
const char *stream_finish_reason(const struct stream *stream, const char *reason);
struct openai_choice stream_choice(struct stream *stream, size_t index); /* as dialects write it */
double stream_mean_logprob(const struct stream *stream);
/* Finds the last of its flaws, once: when it has finished, or its client has left. */
void stream_find_flaws(struct stream *stream);

uint64_t stream_new_tokens(const struct stream *stream);
/* Its prompt as it is billed: prompt_tokens has only one position for each image. */
uint64_t stream_input_tokens(const struct stream *stream);
/* Of those, the ones that bills and limits count: all but the input that a decision's first question has paid for. */
uint64_t stream_billed_tokens(const struct stream *stream);
uint64_t stream_billed_cached(const struct stream *stream,
                              uint64_t cached_tokens);            /* the part of them that was cached */
uint64_t stream_call_cost_max(const struct stream *stream);       /* at its provider; 0: it has none */
struct passed_body *stream_body(const struct stream *stream);     /* NULL: it is not passed */
bool stream_can(const struct stream *stream, unsigned abilities); /* any of them */
/* Whether failover_decide lets it go on elsewhere. */
bool stream_may_leave(const struct stream *stream, enum failover_cause cause);
bool stream_is_suspect(const struct stream *stream);
/* Asked again, it would get the same answer, which the response cache could keep. */
bool stream_has_one_answer(const struct stream *stream);
/* Nothing happens to it any more: it ended, or the request did. */
bool stream_is_over(const struct stream *stream);
/* By its own ids the stream is over already, though nobody said so (the engine died in between). NULL: it is not. */
const char *stream_ended_by_ids(const struct stream *stream);

#endif
