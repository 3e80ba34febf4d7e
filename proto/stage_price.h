/* stage_price: what one stage of a replica costs. `shoal cost`, scaling, `shoal capacity` and `shoal advise` share this rule.
 *
 * A stage pays for the share of its node's GPUs that it has, whether the others are in use or not. Stages that share a GPU pay equal parts
 * of it. Without GPUs, a stage pays for one of the copies of a model that the node may run. */
#ifndef SHOAL_PROTO_STAGE_PRICE_H
#define SHOAL_PROTO_STAGE_PRICE_H

#include <stddef.h>
#include <stdint.h>

/* How many stages have each of a node's GPUs. */
struct stage_holders {
    uint16_t of[64];
};

/* `devices` has a bit for each GPU of the stage. */
static inline void stage_holders_add(struct stage_holders *holders, uint64_t devices)
{
    for (; devices != 0; devices &= devices - 1) {
        holders->of[__builtin_ctzll(devices)]++;
    }
}

/* How many GPUs the stage pays for. It need not be among the holders if it is alone. */
static inline double stage_gpus(const struct stage_holders *holders, uint64_t devices)
{
    double gpus = 0;
    for (; devices != 0; devices &= devices - 1) {
        const unsigned sharers = holders->of[__builtin_ctzll(devices)];
        gpus += sharers > 1 ? 1.0 / sharers : 1;
    }
    return gpus;
}

/* In the unit of `node_price`. */
static inline double stage_price(uint64_t node_price, size_t node_devices, uint64_t node_copies, double gpus)
{
    if (gpus > 0 && node_devices > 0) {
        return (double)node_price * gpus / (double)node_devices;
    }
    return (double)node_price / (double)(node_copies > 0 ? node_copies : 1);
}

#endif
