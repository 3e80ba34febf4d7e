/* router/request/money_state: how much of a stream its request's budgets cover (router_money.h), and what a provider's calls
 * may cost and have cost (router_purchase.h). */
#ifndef SHOAL_ROUTER_REQUEST_MONEY_STATE_H
#define SHOAL_ROUTER_REQUEST_MONEY_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "proto/provider_price.h"

struct stream_money {
    uint32_t covered;  /* so many of its new ids have their money; where its request has budgets */
    uint32_t made_max; /* where tokens come before their money: at most so many have come */
    bool is_lacking;   /* PARKED for that, not for its client */
};

struct request_purchase {
    bool is_on;
    bool was_refused; /* by the provider, so a request that has fallen back goes home */
    bool is_left;     /* its client is gone, and it only awaits the provider's counts */
    bool is_open;     /* it has advances that are not settled */
    struct provider_price price;
    uint32_t limit_tokens; /* of each answer */
    uint64_t owed;         /* for the calls that are over, as far as their advances cover it, */
    uint64_t overrun;      /* and beyond that */
};

enum purchase_phase { PURCHASE_UNFUNDED, PURCHASE_RESERVED, PURCHASE_PAID, PURCHASE_CALLED };

struct stream_purchase {
    enum purchase_phase phase;
    bool is_counted;
    uint64_t cost; /* of the call, by its count */
};

#endif
