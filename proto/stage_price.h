/* stage_price: what one stage of a replica costs. Scaling, `shoal capacity` and `shoal advise` share this rule.
 *
 * A stage pays for the share of its node's GPUs that it has, whether the others are in use or not. Without GPUs, it pays for one of the
 * copies of a model that the node may run. */
#ifndef SHOAL_PROTO_STAGE_PRICE_H
#define SHOAL_PROTO_STAGE_PRICE_H

#include <stddef.h>
#include <stdint.h>

/* In the unit of `node_price`. `devices` has a bit for each GPU of the stage. */
static inline double stage_price(uint64_t node_price, size_t node_devices, uint64_t node_copies, uint64_t devices)
{
    if (devices != 0 && node_devices > 0) {
        return (double)node_price * __builtin_popcountll(devices) / (double)node_devices;
    }
    return (double)node_price / (double)(node_copies > 0 ? node_copies : 1);
}

#endif
