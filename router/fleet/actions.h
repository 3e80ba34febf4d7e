/* router/fleet/actions: what the router's core wants done, as data, in the order in which it must be done.
 *
 * The core appends, the shell performs each and then clears the list. Performing may step the core again: new actions
 * go to the end of the same list. Payloads lie in one buffer, named by offset, since it moves as it grows. */
#ifndef SHOAL_ROUTER_FLEET_ACTIONS_H
#define SHOAL_ROUTER_FLEET_ACTIONS_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/crypto.h"
#include "proto/proto.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "router/openai/text_model.h"

struct dialect_endpoint;
struct dialect_head;
struct next_turn;
struct request;
struct router_remains;
struct store_job;

/* Requests up to this length cost the loop's thread little enough. */
enum { ROUTER_SHORT_BODY_BYTES = 16 << 10 };

enum router_action_kind {
    ROUTER_DIAL,      /* link: dial payload (an endpoint), whose server has `key`; then LINK_UP, LINK_DOWN, FRAME, or
                            DIAL_FAILED */
    ROUTER_HANG_UP,   /* link: close it for good */
    ROUTER_SEND,      /* link: payload is a frame */
    ROUTER_LOAD_TEXT, /* model: open the model at payload (a path, the id of its list of files, its chat_template, whether it may be passed); then TEXT_LOADED */
    ROUTER_LOAD_GOLDEN, /* number: read the golden set at payload (a path, then its list of files); then GOLDEN_LOADED */
    ROUTER_PARSE,  /* request: dialect_read of its body, which is the payload or else the performer has; then PARSED */
    ROUTER_ENCODE, /* request: text_model_encode, then bound_make; then ENCODED */
    ROUTER_FORMAT, /* request: whole_write; then FORMATTED */
    ROUTER_NEXT_TURN,    /* its number: next_turn_encode, when no ENCODE waits; then NEXT_TURN_OVER */
    ROUTER_DROP,         /* router_remains_free: of a long request that takes a while */
    ROUTER_TAKE_BODY,    /* request: its head is fine: take its body; then REQUEST */
    ROUTER_TAKE_PIECE,   /* request: take the next piece of its body; then PIECE, or REQUEST with the last */
    ROUTER_STORE,        /* do `job` in the folder of files and batches; then STORED */
    ROUTER_ADD_HEADER,   /* request: payload is a header line of the answer that will come */
    ROUTER_KEEP_HEADERS, /* request: the lines so far hold whichever model answers */
    ROUTER_DROP_HEADERS, /* request: it has changed its model; remove the lines since KEEP_HEADERS */
    ROUTER_ANSWER,       /* request: a whole answer; payload is its body; the request is over */
    ROUTER_STREAM_BEGIN, /* request: 200 and the head of a stream: of server-sent events, or of `content_type` */
    ROUTER_STREAM_DATA,  /* request: payload is one or more events */
    ROUTER_STREAM_END,   /* request: the stream is whole; the request is over */
    ROUTER_ABORT,        /* request: close its connection; the request is over */
    ROUTER_SPANS,        /* payload is `spans` of them, of a request that is over: spans_write */
    ROUTER_RECORD,       /* payload is a tenant's name, a zero, and a prompt as the members of a JSON object: keep it */
    ROUTER_SAVE_VIEW,    /* payload is the newest view's frame: keep it on disk */
    ROUTER_ASK_LEADER    /* payload is a frame for the leading coordinator; dropped where none is known. Then SAID */
};

struct router_action {
    enum router_action_kind kind;
    uint64_t target; /* the link's, model's or request's number */
    size_t payload_begin;
    size_t payload_length;
    unsigned http_status;                    /* ANSWER */
    unsigned retry_after_s;                  /* ANSWER; 0: no header */
    const char *content_type;                /* ANSWER */
    size_t content_length;                   /* STREAM_BEGIN; 0: not known */
    const struct request *finished;          /* FORMAT: lives until FORMATTED */
    const char *allow;                       /* ANSWER: Allow header of a 405, or NULL */
    uint8_t key[CURVE_KEY_BYTES];            /* DIAL */
    const struct dialect_endpoint *endpoint; /* PARSE */
    struct openai_request *parsed;           /* PARSE: to be filled; lives until PARSED */
    const struct dialect_head *head;         /* PARSE, of a client's request; lives as long */
    struct router_remains *remains;          /* DROP: the performer's */
    const struct text_model *text;           /* ENCODE: these two live until ENCODED */
    const struct openai_request *request;    /* ENCODE */
    int64_t wall_s;                          /* ENCODE */
    /* PARSE, ENCODE, FORMAT: what the order of work depends on. */
    size_t body_bytes;
    uint64_t came_us;
    uint64_t tenant;             /* tells them apart; for TAKE_BODY, too */
    const atomic_bool *gone;     /* the client went: nobody needs the result, but PARSED or ENCODED is awaited */
    size_t spans;                /* SPANS */
    struct next_turn *next_turn; /* NEXT_TURN: the performer's until NEXT_TURN_OVER */
    struct store_job *job;       /* STORE: the performer's until STORED */
};

/* A request has spent from a budget: its client gets nothing more until the journal's file has that. */
struct router_spending {
    uint64_t request;
    const void *purse;
};

struct router_actions {
    struct router_action *items;
    size_t count;
    size_t capacity;
    struct buf payload;
    ARRAY(struct router_spending) spendings;
    bool has_advance; /* which must be in the journal before any of these is performed */
};

void router_actions_init(struct router_actions *actions);
void router_actions_free(struct router_actions *actions);
void router_actions_clear(struct router_actions *actions);
struct bytes router_action_payload(const struct router_actions *actions, const struct router_action *action);

/* A new action without payload; what the core appends to actions->payload until actions_close becomes its payload. The
 * pointer is good until the next call. */
struct router_action *actions_open(struct router_actions *actions, enum router_action_kind kind, uint64_t target);
void actions_close(struct router_actions *actions);
/* ADD_HEADER of one line, which is given without its end. */
void actions_add_header(struct router_actions *actions, uint64_t request, const char *format, ...) PRINTF_LIKE(3, 4);
void actions_ask_leader(struct router_actions *actions, enum proto_opcode opcode, const void *message);
/* SEND of one message that has nothing of a tenant's. All others go by replica_send (fleet.h), */
void actions_send(struct router_actions *actions, uint64_t link, enum proto_opcode opcode, const void *message);
/* which alone may call this. */
void actions_send_any(struct router_actions *actions, uint64_t link, enum proto_opcode opcode, const void *message);

#endif
