/* router/request/money_state: how much of a stream its request's budgets cover (router_money.h). */
#ifndef SHOAL_ROUTER_REQUEST_MONEY_STATE_H
#define SHOAL_ROUTER_REQUEST_MONEY_STATE_H

#include <stdbool.h>
#include <stdint.h>

struct stream_money {
    uint32_t covered;  /* so many of its new ids have their money; where its request has budgets */
    uint32_t made_max; /* where tokens come before their money: at most so many have come */
    bool is_lacking;   /* PARKED for that, not for its client */
};

#endif
