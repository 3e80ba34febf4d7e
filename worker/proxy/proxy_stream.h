/* worker/proxy/proxy_stream: one stream on a foreign server: its state, its abilities and its results.
 *
 * A stream is served by one HTTP request, a call, or by several in turn. Its path writes the calls and reads their answers. Pure. */
#ifndef SHOAL_WORKER_PROXY_PROXY_STREAM_H
#define SHOAL_WORKER_PROXY_PROXY_STREAM_H

#include "base/list.h"
#include "proto/provider_price.h"
#include "worker/proxy/resume.h"
#include "worker/proxy/target.h"
#include "worker/runner/runner.h"

enum { PROXY_ANY_RANK = -1 }; /* the server chooses the data-parallel rank for a call */
enum { PROXY_BANS_MAX = 8, PROXY_ADAPTER_NAME_BYTES = 48 };
/* A prompt's scores come in one answer: at most so many, each in so many bytes. */
enum { PROXY_PROMPT_SCORES_MAX = 262144, PROXY_SCORE_BYTES = 128 };

/* What happened to a stream. */
struct proxy_result {
    struct list node;
    struct batch_event event;
    uint64_t begun_us;         /* TOKEN: as in the stream */
    uint32_t computed_tokens;  /* TOKEN: for it, the prompt included */
    uint32_t image_tokens;     /* TOKEN: as in the stream */
    struct plan_scores scores; /* TOKEN */
    bool is_of_prompt;         /* TOKEN: it only brings the scores of one of the prompt's ids */
    struct report_piece piece; /* TOKEN */
    float *vector;             /* FINISHED: an embedding of length 1; NULL: none */
    uint32_t vector_length;
    unsigned cut_part;   /* FINISHED: the enum resume_part in which it was last cut; 0: none */
    struct error *error; /* FINISHED; NULL: event.finish says how */
};
void proxy_result_free(struct proxy_result *result); /* takes it out of its list */
/* The request is at fault, or there is no room for it (STATUS_FULL) or for its answer. False: the server could not go on. */
bool proxy_is_refusal(const struct error *error);

enum proxy_next {
    PROXY_READ,   /* the call's next event */
    PROXY_CALL,   /* close the call, and begin another */
    PROXY_DONE,   /* the FINISHED result is there */
    PROXY_FAILED, /* the error says why; there is no result for that yet */
};

/* A server that takes only text may compute on after we have closed the connection, so it is asked for a part at a time. The next
 * call begins a little before a part's end: that may cut a character in two, and Triton reports it as the end of the answer. */
enum { PROXY_PART_TOKENS = 512, PROXY_PART_TAKEN = 464 };

/* What may be done with a stream that has begun. Its submit sets these, and events clear them. A passed chat can resume only at some
 * points of its answer, so it regains them there. */
enum proxy_ability {
    PROXY_CAN_RESUME = 1,  /* it can go on in another call, with the same answer */
    PROXY_CAN_RESTART = 2, /* its router can begin it again */
    PROXY_CAN_PAUSE = 4,   /* it may have to make room for another stream, in one of those two ways */
};

struct proxy_call {
    const char *path;
    uint32_t from; /* ids in its prompt */
    uint32_t max_tokens;
    uint32_t empty_events;
    uint32_t output_events; /* of a passed chat: those with text, thoughts or calls */
    bool tries_limit;       /* the server may refuse its max_tokens, and is then asked without */
    bool suppresses_ends, unstreamed, is_part, scores_prompt;
    bool only_tokenizes; /* it asks for the length of a passed chat's prompt */
    bool is_unserved;    /* a hosted server has said that it made no answer */
    bool is_finished;    /* the server computes nothing more for it */
};

struct proxy_stream {
    const struct target *target;
    struct list *results;          /* where it puts them */
    struct engine_request request; /* owns its binding and arrays; `ids` grows */
    struct request_extras extras;  /* owns all of them */
    unsigned abilities;            /* enum proxy_ability */
    uint32_t *ids;
    char adapter[PROXY_ADAPTER_NAME_BYTES]; /* the server's name for the request's */
    uint32_t cached_tokens;                 /* of its first call: the server's count, and until then the guess */
    uint32_t guessed_tokens;                /* for its very first call, in the ids of its submit */
    uint32_t first_guess;                   /* the same in the server's tokens */
    bool was_taken_back;                    /* before its first id, so first_guess is billed */
    uint32_t told_pulled_tokens;            /* of those; 0: the server tells only its total */
    bool was_told_cached;                   /* by the server */
    bool is_guess_from_events;              /* otherwise it is from the recent prompts */
    uint32_t image_tokens;         /* by which the prompt is longer in the server; cached_tokens counts them, too */
    struct kind_source source;     /* of its first call */
    int data_rank;                 /* of all its calls */
    uint64_t begun_us;             /* when it was sent, or last seen in the server's queue */
    uint32_t group_tokens;         /* that it asks for in each event; 0 means 1 */
    bool has_groups;               /* an event has had several ids */
    struct proxy_result *held_end; /* the FINISHED result, while it waits */
    uint32_t calls;
    uint32_t misfits;              /* ids that the binding didn't allow */
    uint32_t bans[PROXY_BANS_MAX]; /* those that a call began with */
    uint32_t bans_count;
    uint32_t dropped; /* ids that the next call is to get without streaming */
    struct proxy_call call;
    /* A passed chat: */
    struct buf piece; /* the choices that were not handed on yet */
    struct resume resume;
    bool is_limit_refused;
    bool has_count, counts_late; /* an event has had the server's count; output came before any had */
    bool has_tokenized;
    uint32_t tokenized_input;    /* 0: not known */
    bool is_relayed;             /* PASSED_RELAYED */
    unsigned refused_members;    /* as in the target, with those that only this stream has seen refused */
    struct provider_count count; /* of a relayed answer so far */
    enum kind_end end;           /* that the server has named, until the FINISHED result is there */
};

/* How streams are served: with token ids (tokens.h), or with bodies that the server renders itself (passed.h). */
struct proxy_path {
    /* Refuses what our own engine would, and what the server can't do or might not survive. */
    enum status (*check)(const struct target *target, const struct engine_request *request,
                         const struct request_extras *extras, struct error *error);
    unsigned (*abilities)(const struct proxy_stream *stream); /* whether a new stream can resume or restart */
    /* Begins a call. With PROXY_READ, `body` has the request. */
    enum proxy_next (*call)(struct proxy_stream *stream, const char *cache_salt, struct buf *body, struct error *error);
    /* Takes one JSON value of the call's answer. */
    enum proxy_next (*hear)(struct proxy_stream *stream, unsigned http_status, const struct json *value,
                            struct error *error);
    /* Adds the FINISHED result of an answer that lacks only its usage. False: the answer lacks more. */
    bool (*release_end)(struct proxy_stream *stream);
};

/* Copies a request that was checked, and takes its binding, images and body. */
void proxy_stream_init(struct proxy_stream *stream, const struct target *target, const struct engine_request *request,
                       const struct request_extras *extras, struct list *results);
void proxy_stream_free(struct proxy_stream *stream);
/* The server's name for an adapter follows from its files, so a name never stands for other weights. */
void proxy_adapter_name(const uint8_t digest[32], char out[PROXY_ADAPTER_NAME_BYTES]);
enum proxy_next proxy_corrupt(struct error *error, const char *what); /* sets the error, and returns PROXY_FAILED */

struct proxy_result *proxy_stream_add(struct proxy_stream *stream, enum batch_event_kind kind);
/* Adds the FINISHED result. */
struct proxy_result *proxy_stream_finish(struct proxy_stream *stream, enum batch_finish finish);
size_t proxy_stream_value_max(const struct proxy_stream *stream); /* bytes of one JSON value of the call's answer */
uint32_t proxy_stream_made(const struct proxy_stream *stream);    /* ids after the original prompt */
/* For its bill. A prompt that is sent again may find what it has computed itself, which earns no discount. */
static inline uint32_t proxy_stream_billed_cached(const struct proxy_stream *stream)
{
    return stream->was_taken_back ? stream->first_guess : stream->cached_tokens;
}
uint32_t proxy_stream_uncached(const struct proxy_stream *stream, uint32_t ids_count); /* of so many leading ids */

#endif
