/* router/core/router_events: what the shell gives the router's core (router.h): its configuration, and events. */
#ifndef SHOAL_ROUTER_CORE_ROUTER_EVENTS_H
#define SHOAL_ROUTER_CORE_ROUTER_EVENTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/metrics/metrics.h"
#include "proto/proto.h"
#include "router/accounting/book.h"
#include "router/openai/api_http.h"
#include "router/openai/bound.h"
#include "router/openai/passed/passed_body.h"
#include "router/openai/text_model.h"
#include "sched/labels.h"

struct golden_set;
struct store_job;

struct router_config {
    const char *name;
    const char *version; /* of shoal */
    uint64_t incarnation;
    struct labels labels;    /* where it is */
    struct metrics *metrics; /* the core registers its series in it, and prints it on GET /metrics */
    uint64_t silence_us;     /* without load: an engine is dead; 0: 500 ms */
    uint64_t stall_us;       /* without a step though streams run: an engine is stuck; 0: 10 s */
    uint64_t wait_us;        /* how long a request waits for a replica; 0: 30 s */
    uint64_t wake_us;        /* and for a model that is scaled to zero; 0: 55 s */
    uint64_t hold_us;        /* and a new conversation for room in the caches; 0: not at all */
    uint64_t parked_us;      /* how long a client may not read; 0: 60 s */
    uint64_t idle_us;        /* and one whose response is not streamed; 0: 120 s */
    uint64_t keys_stale_us;  /* without fresh contact for so long, nobody is let in: a key may be revoked; 0: never */
    size_t requests_max;     /* open; 0: 4096 */
    size_t bodies_bytes_max; /* of their bodies together; 0: 256 MiB */
    size_t memory_bytes_max; /* of their footprints together; 0: 2 GiB */
    size_t whole_bytes_max;  /* of one response; 0: WHOLE_BYTES_MAX */
    size_t chains_bytes_max; /* for the block hashes of conversations' last turns; 0: none are kept */
    size_t quiet_from;       /* as in fleet_config; 0: 65 */
    size_t index_bytes_max;  /* of the prefix index; 0: 256 MiB */
    size_t kept_bytes_max;   /* of answers that are kept; 0: none are */
    size_t shapes_bytes_max; /* of the record of traffic; 0: there is none */
    uint64_t batches_bytes_max; /* of a tenant's files; 0: there are neither files nor batches */
    uint64_t batch_file_bytes_max;
    size_t batch_line_bytes_max;
    uint64_t batches_keep_s;
    uint64_t tie_seed;     /* this router's own, to choose among equal replicas; 0: by their names */
    struct book *book;     /* what is used is counted in it; NULL: in memory of the core's own */
    bool stores_responses; /* the shell has a folder for them */
    bool strict_fields;    /* members of a request that nobody knows are an error */
    bool traces;           /* SPANS of the requests whose trace is recorded */
    bool is_successor;     /* another process is this router until ROUTER_SERVES, and ends its answers after that */
    bool is_exposed;       /* other machines reach it, so it tells nothing of tenants or models without a key */
    bool metrics_apart;    /* /metrics is not for clients: whoever wants the page asks elsewhere */
};

enum router_event_kind {
    ROUTER_TICK,          /* about every 50 ms; wall_s */
    ROUTER_TURN,          /* after router_wants_turn, once the loop has served everybody else */
    ROUTER_VIEW,          /* frame: from a coordinator, or the kept file */
    ROUTER_SAID,          /* said: by a coordinator, about an ASK_LEADER */
    ROUTER_REPORT,        /* frame: the leader's answer to a question for the web console */
    ROUTER_CONTACT,       /* fresh_us: so new is what the coordinators told, by now_us' clock */
    ROUTER_ENDS,          /* the process was told to end: balancers shall send nothing more */
    ROUTER_SERVES,        /* a successor has clients from here on */
    ROUTER_SUCCEEDED,     /* another process listens in its place: nothing new comes, and balancers need not know */
    ROUTER_TEXT_LOADED,   /* target: the model's number; words, or NULL and why */
    ROUTER_GOLDEN_LOADED, /* target: LOAD_GOLDEN's number; golden, or an empty one and why */
    ROUTER_LINK_UP,       /* target: the link */
    ROUTER_LINK_DOWN,
    ROUTER_DIAL_FAILED, /* target: the link, which is gone */
    ROUTER_FRAME,       /* target: the link; frame */
    ROUTER_HEAD,        /* target: the request's new number; http but its body, which is yet to come; wall_s */
    ROUTER_REQUEST,     /* target: the request's number, new if it has no body; http, wall_s, random */
    ROUTER_PIECE,       /* target: the request; frame: more of its body, which is not over */
    ROUTER_STORED,      /* job */
    ROUTER_COUNTED, /* target: the request; parsed->tree_bytes. Its PARSE pauses meanwhile, and ends if it is refused */
    ROUTER_PARSED,  /* target: the request; parsed */
    ROUTER_ENCODED, /* target: the request; encoded */
    ROUTER_FORMATTED,      /* target: the request */
    ROUTER_NEXT_TURN_OVER, /* target: its number */
    ROUTER_CLIENT_GONE,    /* target: the request */
    ROUTER_CLIENT_FULL,    /* too much waits to be read by the client: send it no more */
    ROUTER_CLIENT_WRITABLE /* it has read most of it */
};

struct router_parsed {
    bool ok;
    size_t tree_bytes; /* census_tree_bytes of the body */
    struct openai_error error;
};

struct router_encoded {
    bool ok;
    struct ids *prompts; /* [prompts_count]; the core takes them, and what follows */
    size_t prompts_count;
    struct passed_body *bodies; /* [prompts_count], of a passed request */
    size_t echo_bytes;          /* footprint_echo_bytes */
    struct bound bound;
    struct ids prediction;
    struct openai_pins pins;
    struct buf tokens; /* instead, where the request wants ids or a text: openai_tokens_write's */
    struct openai_error error;
};
void router_encoded_free(struct router_encoded *encoded); /* what is in it */

/* What a large request leaves for another thread to free. */
struct router_remains {
    struct openai_request request;
    struct stream **streams; /* on no list */
    size_t streams_count;
    struct whole *whole;
};
void router_remains_free(struct router_remains *remains);

struct router_event {
    enum router_event_kind kind;
    uint64_t now_us; /* monotonic, never falls */
    uint64_t target;
    struct bytes frame;
    struct text_model *words;  /* the core takes this use of it */
    struct golden_set *golden; /* the core takes what it needs, and leaves an empty one then */
    const char *why;
    const struct api_http *http;
    const struct proto_message *said;
    uint64_t fresh_us;
    uint64_t wall_s;
    bool awaits_time;        /* of a tick: a leader may yet contradict wall_s, so nothing is deleted by it */
    bool is_journal_stalled; /* likewise: the usage journal's disk does not respond */
    bool is_clock_behind;    /* likewise: wall_s is the cluster's time, which this host's clock contradicts */
    uint64_t random[3];
    const struct router_parsed *parsed;
    struct router_encoded *encoded;
    struct store_job *job;
};

#endif
