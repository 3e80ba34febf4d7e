/* proxy_adapters: see proxy_adapters.h. */
#include "worker/proxy/proxy_adapters.h"

#include <string.h>

#include "base/check.h"

static size_t find(const struct proxy_adapters *adapters, const uint8_t digest[32])
{
    size_t at = 0;
    while (at < adapters->count && memcmp(adapters->digests[at], digest, 32) != 0) {
        at++;
    }
    return at;
}

void proxy_adapters_forget(struct proxy_adapters *adapters, const uint8_t digest[32])
{
    const size_t at = find(adapters, digest);
    if (at < adapters->count) {
        adapters->count--;
        memmove(adapters->digests + at, adapters->digests + at + 1,
                (adapters->count - at) * sizeof(adapters->digests[0]));
    }
}

void proxy_adapters_use(struct proxy_adapters *adapters, const uint8_t digest[32])
{
    proxy_adapters_forget(adapters, digest);
    CHECK(adapters->count < PLAN_ADAPTERS_MAX);
    memcpy(adapters->digests[adapters->count++], digest, 32);
}

/* ---- the proxy's calls ---- */

bool proxy_lacks_adapter(const struct proxy *proxy, const struct entry *entry)
{
    const struct engine_request *request = &entry->stream.request;
    return request->adapter_path != NULL && find(&proxy->adapters, request->adapter) == proxy->adapters.count;
}

static bool is_adapted_by(struct list *node, const uint8_t digest[32])
{
    const struct engine_request *request = &entry_of(node)->stream.request;
    return request->adapter_path != NULL && memcmp(request->adapter, digest, sizeof(request->adapter)) == 0;
}

static bool is_in_use(const struct proxy *proxy, const uint8_t digest[32])
{
    bool is = false;
    LIST_FOR_EACH (node, &proxy->sent) {
        is = is || is_adapted_by(node, digest);
    }
    return is;
}

/* Without a path it is unloaded. */
static void call_for_adapter(struct proxy *proxy, const uint8_t digest[32], const char *path)
{
    const struct kind *kind = proxy->target->kind;
    char name[PROXY_ADAPTER_NAME_BYTES];
    memcpy(proxy->adapter, digest, sizeof(proxy->adapter));
    proxy_adapters_forget(&proxy->adapters, proxy->adapter);
    proxy_adapter_name(proxy->adapter, name);
    kind_write_adapter(name, path, &proxy->body);
    buf_clear(&proxy->adapter_reply);
    proxy->is_loading = path != NULL;
    proxy->adapter_call = proxy_open_call(
        proxy, PROXY_FOR_SETUP, path != NULL ? kind->adapter_load_path : kind->adapter_unload_path, PROXY_ANY_RANK);
}

void proxy_load_adapter(struct proxy *proxy)
{
    const struct engine_request *wanted = NULL;
    LIST_FOR_EACH (node, &proxy->waiting) {
        wanted =
            wanted == NULL && proxy_lacks_adapter(proxy, entry_of(node)) ? &entry_of(node)->stream.request : wanted;
    }
    if (wanted != NULL && proxy->adapter_call == 0 && proxy->adapters.count < PLAN_ADAPTERS_MAX) {
        call_for_adapter(proxy, wanted->adapter, wanted->adapter_path);
    }
    for (size_t i = 0; wanted != NULL && proxy->adapter_call == 0 && i < proxy->adapters.count; i++) {
        if (!is_in_use(proxy, proxy->adapters.digests[i])) {
            call_for_adapter(proxy, proxy->adapters.digests[i], NULL);
        }
    }
}

enum status proxy_unload_adapters(struct proxy *proxy)
{
    if (proxy->has_failed_unload) {
        return STATUS_IO;
    }
    if (proxy->adapter_call == 0 && proxy->adapters.count > 0) {
        call_for_adapter(proxy, proxy->adapters.digests[0], NULL);
    }
    return proxy->adapter_call != 0 ? STATUS_AGAIN : STATUS_OK;
}

void proxy_end_adapter_call(struct proxy *proxy, unsigned status, const struct error *broken)
{
    struct error error = broken != NULL ? *broken : (struct error){0};
    proxy_close_call(proxy, &proxy->adapter_call, false);
    proxy->has_failed_unload |= !proxy->is_loading && status != HTTP_OK;
    if (proxy->is_loading && broken == NULL &&
        kind_read_adapter(status, buf_bytes(&proxy->adapter_reply), &error) == STATUS_OK) {
        proxy_adapters_use(&proxy->adapters, proxy->adapter);
        return;
    }
    LIST_FOR_EACH (node, &proxy->waiting) {
        if (proxy->is_loading && is_adapted_by(node, proxy->adapter)) {
            proxy_fail_stream(proxy, entry_of(node), &error);
        }
    }
}
