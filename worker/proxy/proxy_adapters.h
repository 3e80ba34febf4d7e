/* worker/proxy/proxy_adapters: the LoRA adapters that a foreign server has loaded for us, by their last use. The server
 * decides which of them are in its memory; the list only bounds how many it knows. Pure. */
#ifndef SHOAL_WORKER_PROXY_PROXY_ADAPTERS_H
#define SHOAL_WORKER_PROXY_PROXY_ADAPTERS_H

#include "worker/engine/engine.h"

enum { PROXY_ADAPTER_NAME_BYTES = 48 };

struct proxy_adapters {
    uint8_t digests[PLAN_ADAPTERS_MAX][32]; /* the least recently used first */
    size_t count;
};

/* It follows from the files, so a name never stands for other weights. */
void proxy_adapters_name(const uint8_t digest[32], char out[PROXY_ADAPTER_NAME_BYTES]);
bool proxy_adapters_have(const struct proxy_adapters *adapters, const uint8_t digest[32]);
/* Makes it the last one, whether it was there or there is room for it. */
void proxy_adapters_use(struct proxy_adapters *adapters, const uint8_t digest[32]);
void proxy_adapters_forget(struct proxy_adapters *adapters, const uint8_t digest[32]);

#endif
