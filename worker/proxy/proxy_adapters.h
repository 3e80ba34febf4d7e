/* worker/proxy/proxy_adapters: the LoRA adapters that a foreign server has loaded for us, by their last use. The server
 * decides which of them are in its memory; the list only bounds how many it knows. Pure. */
#ifndef SHOAL_WORKER_PROXY_PROXY_ADAPTERS_H
#define SHOAL_WORKER_PROXY_PROXY_ADAPTERS_H

#include "worker/proxy/proxy_state.h"

/* Makes it the last one, whether it was there or there is room for it. */
void proxy_adapters_use(struct proxy_adapters *adapters, const uint8_t digest[32]);
void proxy_adapters_forget(struct proxy_adapters *adapters, const uint8_t digest[32]);

bool proxy_lacks_adapter(const struct proxy *proxy, const struct entry *entry);
/* For the first stream that waits for one, unless a call is open; a full list loses an unused one first. */
void proxy_load_adapter(struct proxy *proxy);
void proxy_end_adapter_call(struct proxy *proxy, unsigned status, const struct error *broken);
/* While it has no streams. STATUS_AGAIN: call it again when a call has ended. STATUS_IO: the server may have kept an adapter. */
MUST_CHECK enum status proxy_unload_adapters(struct proxy *proxy);

#endif
