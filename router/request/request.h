/* router/request/request: a client's request, from its body to the last word of its answer.
 *
 *   READING ──▶ ENCODING ──ids──▶ OPEN ──all choices are over──▶ OVER
 *      │            │              ▲ │                              ▲
 *      └────────────┴── 400, 404, ─┼─┴── failed; the client went ───┤
 *                           503    │                                │
 *   SEEKING ── an engine kept it ──┘        nobody has it: 404 ─────┘
 *
 * SEEKING: the client of a router that is gone wants the rest of its answer (router_resume.c).
 *
 * Each answer that is made is a choice, and a stream of its own (router/request/stream.h): n for each prompt, or more where the
 * best are wanted. What they share is here. OVER, a request and its streams live until the end of the core's step, and
 * longer while somebody works on it. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_REQUEST_H
#define SHOAL_ROUTER_REQUEST_REQUEST_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "router/accounting/maker.h"
#include "router/accounting/meter.h"
#include "router/openai/answer/dialect.h"
#include "router/openai/answer/openai_answer.h"
#include "router/openai/answer/passed_state.h"
#include "router/openai/bound.h"
#include "router/openai/openai_request.h"
#include "router/openai/text_model.h"
#include "router/request/access.h"
#include "router/request/cache_state.h"
#include "router/request/event_ids.h"
#include "router/request/failover_state.h"
#include "router/request/gate.h"
#include "router/request/money_state.h"
#include "router/request/own_state.h"
#include "router/request/shared_state.h"
#include "router/request/signals_state.h"
#include "router/request/story.h"
#include "sched/routing/admit.h"
#include "sched/routing/residency.h"

struct stream;
struct spans;
struct money;
struct limited;
struct resume;
struct whole;

enum request_state { REQUEST_READING, REQUEST_ENCODING, REQUEST_SEEKING, REQUEST_OPEN, REQUEST_OVER };

/* So many of a request's streams wait for a replica at once, and it counts as at most so many open requests. */
enum { REQUEST_WINDOW_STREAMS = 128 };

/* What has been measured of a request, for router/core/footprint.h. */
struct request_sizes {
    size_t tree_bytes;       /* of its parsed body */
    size_t first_tree_bytes; /* of those, the ones from before stored responses were loaded for it */
    size_t echo_bytes;       /* of all its prompts as JSON, if they are echoed */
    size_t bodies_bytes;     /* of what is written for its server */
    size_t vector_length;    /* of each of its results; 0: not known yet */
};

/* The LoRA adapter that a request's model is. */
struct request_adapter {
    char *path; /* NULL: the model is not one */
    uint8_t digest[32];
    uint64_t version, bytes;
};

struct request {
    struct list node; /* in the router's list; OVER: in that of those who are */
    uint64_t number;  /* the shell's */
    enum request_state state;
    bool working;     /* a PARSE, ENCODE, FORMAT or STORE is out: the request must live until that is done */
    atomic_bool gone; /* it is over meanwhile; whoever works on it sees it, too */
    bool head_sent;   /* the stream of events has begun */
    bool is_full;     /* its client does not read */
    uint64_t full_us; /* since when */
    uint64_t said_us; /* when its client last heard something */
    struct access access;
    struct story story;
    struct spans *spans;          /* NULL: nobody records them */
    struct meter_account account; /* as of when it was read */
    struct limited *limited;      /* what it takes of limits: router_limits.c; NULL: it has none */
    struct event_ids events;      /* how its client says where it was */
    struct resume *resume;        /* SEEKING: who was asked, and has what: router_resume.c */
    struct arena *record;         /* of one that goes on: what its views point into; NULL: it began here */
    struct money *money;          /* what it may cost: router_money.c; NULL: nobody limits that */
    const struct dialect_endpoint *endpoint;
    struct dialect_head head;
    struct openai_request asked;
    struct openai_answer answer;
    char answer_id[48];
    char model[97];            /* that answers it, and that keys, prices and metrics go by */
    char host[97];             /* whose tokenizer, queue and replicas it uses: an adapter's base, or else the same */
    uint64_t version, weights; /* of the host: router_versions.h */
    struct request_adapter adapter;
    uint64_t files_mark; /* of the list of its files, for the fingerprint; 0: there is none */
    size_t body_bytes;
    struct request_sizes sizes;
    struct admit_hold hold; /* router_room.h */
    bool is_shed;           /* it has lost its hold, and ends with the step */
    int64_t wall_s;
    bool hedges; /* its model's entry says that its streams may be sent twice */
    struct admission admission;
    struct request_failover failover;
    struct request_shared shared;
    struct request_signals signals;
    bool is_internal; /* the router's own: router_own.h */
    struct book_row
        *batch_charge; /* not NULL: it is a line of a batch (router_batches.h), and what it uses goes there */
    struct request_watch watch;
    uint64_t seed;
    struct request_keys keys;
    struct residency residency;
    uint8_t key_hash[32]; /* whose models it may use */
    struct maker maker;   /* of its stored response */
    enum fair_class class;
    struct text_model *words;
    const struct request_path *path; /* its model's: stream.h */
    struct bound bound;              /* what the answers are bound to */
    struct ids prediction;           /* what the client expects them to be; lost when another router resumes them */
    struct request_pins pins;
    struct request_passed passed;
    struct request_purchase purchase;
    bool has_files;          /* images or a body precede each of its submits */
    bool has_media;          /* its model gets images, audio or video in a chat */
    uint64_t image_tokens;   /* that its images add to the ids of its prompt: a guess, */
    bool knows_image_tokens; /* until a server has counted them */
    uint64_t arrived_us;
    uint64_t target_us;  /* it is late if its first token takes longer */
    uint64_t held_us;    /* since when it waits for its model to wake; 0: it never did */
    bool has_wait_limit; /* the next is its model's limit, and not its client's */
    uint64_t until_us;   /* its client waits for the first token; 0: for as long as it takes */
    /* From OPEN on: a prompt's candidates stand together. */
    struct stream **streams; /* [streams_count] */
    size_t streams_count;
    size_t streams_open;    /* whose text goes on */
    bool is_started;        /* they were let go to engines */
    size_t streams_entered; /* the first so many have been in the queue */
    size_t streams_waiting; /* so many are there now */
    uint64_t progress_us;   /* when one of several streams last got its first place, or a token; 0: never */
    struct list due;        /* in router.due or router.shed */
    struct whole *whole;    /* its response, once all streams have finished; NULL: none yet, or it is streamed */
};

struct request *request_new(uint64_t number, uint64_t now_us);
void request_free(
    struct request *request); /* nobody works on it, it has no money or limits, and its streams are on no replica */
/* Back to READING, as it was at the gate of fallbacks, for other weights. Its streams are in no queue and on no replica. */
void request_rewind(struct request *request);
void request_set_model(struct request *request, const struct proto_view_model *model); /* and its host */
void request_set_adapter(struct request *request, struct bytes path, const uint8_t digest[32], uint64_t version);
void request_block_key(const struct request *request, const uint8_t key[32], uint64_t generation, uint8_t out[32]);
uint64_t request_salt_of(const struct request *request, struct bytes submitted_key); /* of a stream that it resumes */
void request_set_keys(struct request *request,
                      const struct proto_view_model *host); /* once it has its tenant, salt, model and adapter */
uint64_t request_version(const struct request *request);    /* of its model */
/* An answer of that endpoint, whose answer_id and access are there; in place of an earlier one. */
void request_begin_answer(struct request *request, const struct dialect_endpoint *endpoint, uint64_t created_s);
/* How its answers are to be read: calls, thoughts. Its words are there. */
void request_settle_answer(struct request *request);
/* A stream for each answer, with their prompts' ids, which it takes: [openai_request_prompts]. */
void request_open(struct request *request, struct ids *prompts);

/* Somebody waits for it: it counts in latencies, in statuses and for scaling. */
static inline bool request_has_client(const struct request *request)
{
    return !request->is_internal && request->batch_charge == NULL;
}

/* A provider has it only because its own model would have been late. */
static inline bool request_overflows(const struct request *request)
{
    return request->purchase.is_on && request->admission.instead_of[0] != '\0';
}

/* Its answer takes the parts as they come: a stream's, a stored one, or one whose items have the log-probabilities of their own tokens. */
static inline bool request_takes_parts(const struct request *request)
{
    return request->asked.stream || request->asked.stored.input.length > 0 ||
           (request->asked.scores > 0 && request->answer.dialect->scores_per_text);
}

/* One more of its streams may enter the queue. A decision's later questions wait until the first has filled the prefix cache. */
static inline bool request_has_next_stream(const struct request *request)
{
    const bool awaits_first = request->asked.questions != NULL && request->streams_entered > 0 &&
                              request->streams_open == request->streams_count;
    return request->streams_entered < request->streams_count && !awaits_first;
}

/* Tokens of all prompts and candidates. */
struct openai_usage request_usage(const struct request *request);
/* The choices to answer, in their order: of each prompt's candidates the n best, by the mean of their
 * log-probabilities. `out` has room for all streams. */
size_t request_choose(const struct request *request, struct stream **out);

#endif
