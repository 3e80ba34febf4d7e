/* routers: the world's fleet, as its clients use it. world.c and play.c have the clients. */
#ifndef SHOAL_TESTS_UNIT_WAITING_ROUTERS_H
#define SHOAL_TESTS_UNIT_WAITING_ROUTERS_H

#include "tests/unit/waiting/world.h"

enum { ROUTERS_PASS_US = 10000, ROUTERS_KEYS_MAX = 1000, ROUTERS_ADAPTERS = 3 };

struct routers_config {
    struct routers_key {
        unsigned tenant; /* below WORLD_GROUPS */
        uint64_t tier;   /* enum proto_tier */
    } keys[ROUTERS_KEYS_MAX];
    size_t keys_count;
    uint64_t hold_us;
    void (*hear)(uint64_t request, struct bytes events); /* each token in them is a tilde */
    void (*end)(uint64_t request);
    /* A server has sent the first token of a call for the request, and had really cached so much. It may be NULL. */
    void (*note_call)(uint64_t request, uint32_t cached_tokens);
};

struct routers_request {
    uint64_t number; /* higher than that of any earlier one */
    unsigned key;
    unsigned adapter; /* 0: the base model */
    bool is_line;     /* of a batch */
    const uint32_t *ids;
    uint32_t prompt_tokens, answer_tokens;
};

void routers_open(const struct routers_config *wanted); /* with the replicas that `world` describes */
void routers_pass(void (*act)(void));                   /* ROUTERS_PASS_US go by, in which the clients act once */
void routers_idle(unsigned seconds);
void routers_ask(unsigned router, const struct routers_request *request);
void routers_leave(unsigned router, uint64_t request);
bool routers_start_line(unsigned router); /* whether it would start a line of a batch now */
void routers_close(void);                 /* fails if a request is still open */

#endif
