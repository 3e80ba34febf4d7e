/* router/openai/answer/dialect: what the router needs to speak one HTTP API.
 *
 * Inside the router every request is a struct openai_request, and every answer a sequence of parts. A dialect translates
 * the client's body into the first and writes the second in the client's format:
 *
 *   streamed:  begin ─▶ part ─▶ … ─▶ finish   (for each choice)   ─▶ end, or at any time failed
 *   otherwise: whole
 *
 * Each dialect is one constant in its own folder, and one row in router/dialects/dialects.c. Only the members marked
 * optional may be NULL. All functions are pure; a full buf sets its overflow. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_DIALECT_H
#define SHOAL_ROUTER_OPENAI_ANSWER_DIALECT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "router/openai/answer/openai_answer.h"
#include "router/openai/api_http.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_translate.h"

/* What an endpoint does. The first takes a POST, and the others a GET. */
enum dialect_task { DIALECT_CALL, DIALECT_MODEL, DIALECT_MODEL_READY, DIALECT_SERVER, DIALECT_LIVE, DIALECT_READY };

/* What the path and headers of a call say that its body doesn't. */
struct dialect_head {
    char model[256];
    char form_type[160];          /* the Content-Type, for an endpoint that takes a form */
    uint64_t json_bytes;          /* of the body, before its binary data; 0: all */
    bool reads_stored, may_store; /* its tenant has stored responses; and no header forbids storing this one */
    bool has_stored;              /* this is the second reading: in place of the body comes what asked->stored wanted */
};

/* As openai_request_read. */
typedef bool dialect_reader(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                            struct openai_error *error);

struct openai_vector;

/* A whole answer: texts, or a result for each input. */
struct dialect_result {
    const struct openai_request *asked;
    const struct openai_choice *choices; /* [count], or NULL */
    const struct openai_vector *vectors; /* [count], or NULL */
    const struct json *const *details;   /* with those: as in a stream */
    size_t count;
    const struct openai_usage *usage;
    struct openai_error *failure; /* a writer of texts fills it if they make no answer */
};

/* Writes the body into an empty buf, appends any header lines, and returns the content type. */
typedef const char *dialect_writer(struct buf *out, struct buf *headers, const struct openai_answer *answer,
                                   const struct dialect_result *result);

struct dialect_endpoint {
    const char *path; /* a '*' stands for a model's name; the first row that matches counts */
    const struct dialect *dialect;
    enum dialect_task task;       /* the members below are for DIALECT_CALL */
    enum openai_kind kind;        /* what the body is read as, */
    openai_translator *translate; /* after this has rewritten it; optional */
    dialect_reader *read;         /* optional, in place of that for calls that have a head */
    dialect_writer *write;        /* optional, in place of the dialect's `whole` */
    const char *id_prefix;        /* of its answers */
    bool takes_form;              /* in place of JSON */
    bool takes_socket;            /* a GET opens a WebSocket for it */
    bool is_batchable;            /* a line of `shoal run`'s input may name it */
    bool is_resumable;            /* another router can take over its streams, */
    unsigned record_kind;         /* and finds the endpoint by this number: unique, and never changed once released */
};

struct proto_view_model;

/* A model as a client may ask for it. */
struct dialect_model {
    struct bytes name; /* its own, or an alias */
    struct bytes root; /* its own */
    uint64_t created_s;
    uint64_t context_tokens; /* 0: not known */
    bool takes_images;
    const char *task; /* chat, embeddings or rerank; NULL: not known, nor are the next two */
    bool calls_tools, reasons;
    const struct proto_view_model *priced; /* NULL: it is free */
    uint64_t retires_s;                    /* 0: no end is announced */
    size_t vector_length;                  /* of its embeddings; 0: it has none. Only for DIALECT_MODEL, */
    bool only_ranks;                       /* like this one: it is a reranker */
};

struct dialect_rate_limit {
    const char *unit; /* "requests" or "tokens" */
    uint64_t limit, remaining;
    uint64_t reset_us;     /* from now */
    uint64_t reset_wall_s; /* the same moment, since 1970 */
};

struct dialect {
    /* ---- requests */
    const struct dialect_endpoint *endpoints; /* [endpoints_count]; the first generates text */
    size_t endpoints_count;
    /* Optional: is a request to a path that is not any dialect's endpoint, such as /v1/models, from one of its clients? */
    bool (*claims)(const struct api_http *http, struct bytes path);
    const char *after_model; /* optional: may follow a model's name in a path, and means nothing */
    /* Optional. `model` is the path's, still percent-encoded. A dialect that has this takes bodies of any content type. */
    bool (*read_head)(const struct api_http *http, struct bytes model, struct dialect_head *head,
                      struct openai_error *error);
    const struct openai_translation *translation; /* optional: its names for a chat's fields, for use in errors */
    bool clamps_max_tokens;                       /* a max_tokens beyond the context is lowered, not refused */
    /* Optional, both or neither: the engine that has this API itself, and what adds the members of a client's body for it. */
    const char *relays_to;
    void (*relay)(const struct json *original, struct json_writer *json);

    /* ---- answers */
    /* Optional, both or neither: answer->state. The arguments outlive it. */
    void *(*open)(const struct openai_request *asked, const char *request_id);
    void (*close)(void *state);
    void (*begin)(struct buf *events, const struct openai_answer *answer, size_t index); /* chats only */
    void (*part)(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice,
                 const struct part *part);
    void (*finish)(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice);
    void (*end)(struct buf *events, const struct openai_answer *answer, const struct openai_usage *usage);
    void (*failed)(struct buf *events, const struct openai_answer *answer, const struct openai_error *error);
    void (*ping)(struct buf *events); /* optional: an event for a stream that has been idle */
    void (*whole)(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choices,
                  size_t count, const struct openai_usage *usage);
    /* Log-probabilities belong to each text, and are repeated at its end. Then `part` is called for a whole answer that has
     * them, too, with `events` NULL. */
    bool scores_per_text;
    bool scores_have_ids; /* it writes them with logprobs_write_next */
    /* Optional: the members of the request that its answer repeats, as JSON, for a router that takes the stream over. */
    void (*repeated)(const struct openai_request *asked, struct buf *out);
    /* For requests with stored.input, before `end` or `whole`: the answer's items as a JSON array, and the whole answer. */
    void (*stored)(struct buf *items, struct buf *whole, const struct openai_answer *answer, const char *finish,
                   const struct openai_usage *usage);

    /* ---- errors and headers */
    unsigned (*status)(const struct openai_error *error);
    void (*error)(struct buf *out, const struct openai_error *error, const char *request_id);
    /* Fills *error for a prompt that doesn't fit into `capacity` tokens, with `wanted` more (0: not given). */
    void (*too_long)(struct openai_error *error, const char *param, uint64_t prompt, uint64_t wanted,
                     uint64_t capacity);
    void (*rate_limit)(struct buf *headers, const struct dialect_rate_limit *limit);
    const char *request_id_header; /* optional: where its clients look for x-request-id's value */

    /* ---- GET /v1/models */
    /* False: the query is wrong. */
    bool (*models)(struct buf *out, const struct dialect_model *models, size_t count, struct bytes query,
                   struct openai_error *error);
    void (*model)(struct buf *out, const struct dialect_model *model);
    /* Optional: the positive answer of the tasks after DIALECT_MODEL. `about` is the model's name or the router's version. */
    void (*fact)(struct buf *out, enum dialect_task task, const char *about);
};

/* As openai_request_read, for the endpoint's body. Any thread. */
static inline bool dialect_read(const struct dialect_endpoint *endpoint, struct openai_request *request,
                                struct bytes body, struct openai_error *error)
{
    return openai_request_translate(request, endpoint->kind, endpoint->translate, body, error);
}

/* The same for any endpoint, also one whose body alone doesn't say everything. */
static inline bool dialect_read_call(const struct dialect_endpoint *endpoint, const struct dialect_head *head,
                                     struct openai_request *request, struct bytes body, struct openai_error *error)
{
    return endpoint->read != NULL && head != NULL ? endpoint->read(request, head, body, error)
                                                  : dialect_read(endpoint, request, body, error);
}

#endif
