/* world: routers, replicas and their clients on virtual time.
 *
 * The routers' core, the engine's shell, its scheduler and the proxy are the product's. A step takes 100 ms, and 0.5 ms for each token.
 * The proxy's server is tests/simserver. All that a test may judge is in `struct got`, which only clients write.
 * There is one world at a time. */
#ifndef SHOAL_TESTS_UNIT_WAITING_WORLD_H
#define SHOAL_TESTS_UNIT_WAITING_WORLD_H

#include "base/array.h"
#include "proto/proto.h"
#include "tests/simserver/simserver.h"

#define WORLD_STEP_S  0.1
#define WORLD_TOKEN_S 5e-4

enum { WORLD_REPLICAS_MAX = 8, WORLD_ROUTERS_MAX = 4, WORLD_GROUPS = 3, WORLD_CONTEXT = 4096, WORLD_STEP_TOKENS = 512 };

enum { WORLD_BENCHMARK_SCALE = 32 }; /* tokens for which an ID of a prompt stands there */

/* What a group's clients got since world_forget. */
struct got {
    double prompt_tokens, tokens;
    double kv_tokens; /* the sum of the streams' lengths at each of their tokens */
    unsigned finished, refused, refused_late, gave_up;
    ARRAY(double) ttfts_s;
    double longest_gap_s;
    unsigned long_gaps; /* of over 5 s */
};

/* Clients with one key. Each asks again after its pause. Lengths vary by half of their mean. */
struct client_group {
    unsigned tenant;  /* below WORLD_GROUPS */
    uint64_t tier;    /* enum proto_tier */
    bool is_batch;    /* its requests reach the replicas as lines of a batch */
    bool awaits_idle; /* it asks only when its router would start such a line */
    unsigned clients;
    unsigned first_router, routers;
    uint32_t prompt_tokens, answer_tokens;
    uint32_t turns; /* of a conversation, each of which adds prompt_tokens; 0: it has none */
    double pause_s;
    double per_s;      /* set after world_open: instead of pausing, they ask at this rate together */
    uint64_t due_us;   /* of the next such request */
    double patience_s; /* for a first token; 0: no limit */
    struct got got;
};

struct world {
    uint64_t seed;
    unsigned routers, replicas; /* world_open sets two replicas */
    bool is_proxied, hides_slots;
    bool is_attached; /* the servers send no KV events */
    enum simserver_kind server_kind;
    bool has_one_key; /* all clients use that of the first group */
    uint32_t slots, pool_tokens;
    uint32_t host_tokens, step_adapters; /* as in simserver_config */
    bool tells_host;                     /* an attached vLLM publishes the size of that tier, too */
    unsigned slow_servers;               /* so many of them take twice the time */
    bool is_benchmark;                   /* they have the pace of tests/bench/routing, and its scale */
    double misrated; /* the first proxy reports prompts so many times as dear as it rates them; 0 means 1 */
    struct proto_view_model model; /* its settings */
    struct proto_view_tenant tenants[WORLD_GROUPS];
    struct client_group groups[WORLD_GROUPS]; /* a test may change their clients and lengths at any time */
    uint64_t now_us;
    bool has_held; /* a replica has asked routers to hold conversations */
};

extern struct world world;

void world_open(void);
void world_play(double seconds);
void world_forget(void);
/* The time within which that share of the group's requests began. Those that still wait count with their wait so far. */
double world_ttft_s(unsigned group, double share);
/* All clients leave. Fails unless the replicas are empty then. */
void world_close(void);

/* Between replica.c and the other files. */
void world_note_call(unsigned router, uint64_t stream_number, uint32_t cached_tokens);
struct simserver *world_new_server(unsigned number);
const char *world_replica_name(unsigned number);
void world_send_to_router(unsigned router, unsigned replica, struct bytes frame);
bool world_is_line(uint32_t first_id);
void world_replica_open(unsigned number);
void world_replica_hear(unsigned number, unsigned router, struct bytes frame);
void world_replica_pass(unsigned number); /* every 10 ms */
void world_replica_close(unsigned number);

#endif
