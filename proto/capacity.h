/* capacity: how much of each kind a cluster can hold. The state machine enforces these maximums, and `shoal plan` checks a
 * file against them. Raising one needs a new format level, since all coordinators must refuse the same commands. */
#ifndef SHOAL_PROTO_CAPACITY_H
#define SHOAL_PROTO_CAPACITY_H

#include <stddef.h>
#include <stdint.h>

enum {
    CAPACITY_MODELS = 256,
    CAPACITY_REPLICAS = 3072,
    CAPACITY_STAGES = 4096, /* of all replicas together */
    CAPACITY_MODEL_TEXTS = 1 << 20,
    CAPACITY_TENANTS = 4096,
    CAPACITY_KEYS = 131072,       /* a key that is being rotated counts once for each hash */
    CAPACITY_KEY_MODELS = 262144, /* model names in all keys together */
    CAPACITY_BUDGETS = 262144,
    CAPACITY_ALLOWANCES = 2048, /* pairs of a tenant or a key, and a model that it has limits or budgets for */
    CAPACITY_ALERTS = 512
};

/* Up to format level 1, all keys had to fit one view. */
enum { CAPACITY_KEYS_LEVEL_1 = 8192, CAPACITY_KEY_MODELS_LEVEL_1 = 4096 };

static inline size_t capacity_keys(uint64_t level)
{
    return level >= 2 ? (size_t)CAPACITY_KEYS : (size_t)CAPACITY_KEYS_LEVEL_1;
}

static inline size_t capacity_key_models(uint64_t level)
{
    return level >= 2 ? (size_t)CAPACITY_KEY_MODELS : (size_t)CAPACITY_KEY_MODELS_LEVEL_1;
}

enum { CAPACITY_BUDGETS_LEVEL_1 = 8192 };

static inline size_t capacity_budgets(uint64_t level)
{
    return level >= 2 ? (size_t)CAPACITY_BUDGETS : (size_t)CAPACITY_BUDGETS_LEVEL_1;
}

#endif
