/* sim/buying: what a provider would be paid for the requests that a number of replicas can't begin in time.
 *
 * The replicas are one queue of work, which they do at the speed of full batches, less a margin. A request is bought if the queue that it
 * finds is longer than its batches hold and its target allows. A provider is taken to cache what our replicas did. Pure. */
#ifndef SHOAL_SIM_BUYING_H
#define SHOAL_SIM_BUYING_H

#include "proto/provider_price.h"
#include "sim/replay.h"

struct buying_question {
    const struct proto_shape *shapes; /* by arrival, with those that were bought */
    size_t count;
    struct replay_fleet fleet;
    struct provider_price price;
    double ttft_s;
};

struct buying {
    double share;  /* of the requests */
    double amount; /* in the unit of the price */
};

struct buying buying_with(const struct buying_question *question, uint32_t replicas);

#endif
