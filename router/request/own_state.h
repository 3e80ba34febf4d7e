/* router/request/own_state: a request's part of router_own, router_golden and router_shadows. */
#ifndef SHOAL_ROUTER_REQUEST_OWN_STATE_H
#define SHOAL_ROUTER_REQUEST_OWN_STATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "proto/proto.h"

struct request;
struct router;

enum { TOKEN_NOTES_MAX = 512 };

/* What one version makes of the first tokens of an answer. */
struct token_notes {
    size_t from; /* the position of the first */
    struct token_note {
        bool is_known;
        uint32_t first_choice;
        float logprob; /* of the token that is there */
    } list[TOKEN_NOTES_MAX];
};

void token_notes_take(struct token_notes *notes, const struct proto_stream_tokens *tokens);

/* Who follows a request, besides its client. */
struct request_watch {
    /* Called when it is over, before it is freed; must not start or end requests. NULL: nobody follows it. */
    void (*ended)(struct router *router, struct request *request, unsigned http_status);
    void *context;
    struct token_notes *notes; /* the watcher's; engines are asked for the scores. NULL: none */
};

#endif
