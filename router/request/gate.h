/* router/request/gate: one check of admission, and how far a request has come. The list is in router_gates.c. */
#ifndef SHOAL_ROUTER_REQUEST_GATE_H
#define SHOAL_ROUTER_REQUEST_GATE_H

#include <stdbool.h>
#include <stdint.h>

#include "router/openai/openai_error.h"
#include "router/openai/openai_sampling.h"

struct request;
struct router;

enum gate_verdict {
    GATE_PASS,  /* on to the next gate */
    GATE_WAIT,  /* until gates_retry asks this gate again, or the client leaves */
    GATE_REFUSE /* the request ends with *error */
};

/* A gate never ends or starts the request itself. request->admission.waits tells a retry from the first call. */
typedef enum gate_verdict gate_check(struct router *router, struct request *request, struct openai_error *error);

/* A conversation that a provider has cached, since a turn of it has overflowed there. A newer one may take its place. */
struct overflowed {
    uint64_t conversation, until_us;
};
enum { OVERFLOWED_MAX = 16384 };

struct admission {
    unsigned gate; /* enum gate: the last one that it came to */
    bool waits;    /* there */
    bool takes_limits_late;
    bool may_fall_back; /* later, too: router_targets.h */
    bool is_second;     /* it has started before, on other weights, and has been counted */
    /* As the client sent them, without its model's defaults: */
    struct openai_sampling sampling;
    int tool_format, reasoning_format;
    bool is_funded;          /* it has passed the budgets, and may yet wait for a replica */
    char instead_of[97];     /* the model that it fell back from; "": none */
    uint64_t conversation;   /* if that was to a provider: as in struct overflowed */
    uint64_t tenant_ttft_us; /* 0: its tenant has no target */
    struct {
        char model[97];
        struct bytes called;
        uint8_t alias;
    } own; /* what it had before it fell back */
};

#endif
