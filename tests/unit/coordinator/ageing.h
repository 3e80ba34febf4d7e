/* ageing: nodes, routers, keys, models and tenants that come and go, on a virtual clock. The state machine, the leader's side of
 * leases and the routers' wallets are the real ones. It keeps its own sums of what was used. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_AGEING_H
#define SHOAL_TESTS_UNIT_COORDINATOR_AGEING_H

#include "coordinator/accounting/purses.h"
#include "router/accounting/wallet.h"

enum { AGEING_LIMIT = 1000000000, AGEING_GRACE = 100000, AGEING_NODE_US = 1000 };

struct ageing {
    struct fsm fsm;
    struct purses purses;
    uint64_t now_us;
    uint64_t serial; /* of names, keys and ids */
    uint64_t token;  /* the join token for routers; the next is for nodes */
    size_t keys;     /* of the tenant "aged"; each has a total budget of tokens */
    size_t standing; /* routers keep shares of the first so many */
    bool audits;
    uint64_t tokens, node_us;               /* used */
    uint64_t billed_tokens, billed_node_us; /* in the hours that have ended */
};

struct ageing_router {
    char name[32];
    uint64_t number; /* of its key and its journal */
    uint64_t batches;
    uint8_t id[BOOK_ID_BYTES];
    uint8_t *page;
    struct wallet wallet;
};

/* Adds the tenant and its keys to a state that knows the hour. */
void ageing_open(struct ageing *site);
void ageing_close(struct ageing *site);
/* As an operator's command, or the leader's. */
enum status ageing_apply(struct ageing *site, enum proto_opcode opcode, const void *command);
#define AGEING_DO(site, NAME, name, ...)                                                                               \
    CHECK(ageing_apply(site, PROTO_CMD_##NAME, &(struct proto_cmd_##name){__VA_ARGS__}) == STATUS_OK)
/* 32 bytes, and "key/ID". Both are valid until the next few calls. Key n starts with secret n. */
struct bytes ageing_secret(uint64_t number);
const char *ageing_owner(size_t key);

void ageing_hours(struct ageing *site, uint64_t hours);
void ageing_new_tokens(struct ageing *site);
void ageing_rotate(struct ageing *site, size_t key);
/* It joins, reports and expires. False: its report was refused. */
bool ageing_node(struct ageing *site);

/* With a new journal. Without a name it joins as a new ephemeral member. */
void ageing_boot(struct ageing *site, struct ageing_router *router, const char *name);
void ageing_restart(struct ageing *site, struct ageing_router *router); /* with the same journal */
void ageing_talk(struct ageing *site, struct ageing_router *router);    /* one question, and its answer */
/* False: the request got no lease. Without a leader, only the grace amount helps. */
bool ageing_serve(struct ageing *site, struct ageing_router *router, size_t key, uint64_t tokens, bool has_leader);
void ageing_stop(struct ageing *site, struct ageing_router *router); /* in order */
void ageing_discard(struct ageing_router *router);

#endif
