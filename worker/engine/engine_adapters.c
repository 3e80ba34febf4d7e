/* engine_adapters: which LoRA adapters a replica holds.
 *
 * An adapter is loaded when its first stream is submitted, and stays while streams use it. After that it stays until another
 * needs its memory or its number, the least recently used first. The head loads it at once, so that a bad file fails one
 * request; the other ranks and stages follow with the next plan. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/formats/adapter.h"
#include "worker/engine/engine_state.h"

enum { LOAD_BYTES_PER_US = 100 };

static struct engine_adapter *find(struct engine_adapters *adapters, const uint8_t digest[32])
{
    for (struct engine_adapter *held = adapters->held; held < adapters->held + PLAN_ADAPTERS_MAX; held++) {
        if (held->path != NULL && memcmp(held->digest, digest, sizeof(held->digest)) == 0)
            return held;
    }
    return NULL;
}

static uint32_t number_of(const struct engine *engine, const struct engine_adapter *held)
{
    return (uint32_t)(held - engine->adapters.held) + 1;
}

static void unload(struct engine *engine, struct engine_adapter *held)
{
    CHECK(ranks_adapt(engine->ranks, number_of(engine, held), NULL, NULL) == STATUS_OK);
    mem_free(held->path);
    *held = (struct engine_adapter){.is_news = true};
}

/* A free number, with `bytes` free besides. NULL: streams use too many, and nothing was unloaded. */
static struct engine_adapter *make_room(struct engine *engine, uint64_t bytes)
{
    struct engine_adapters *adapters = &engine->adapters;
    for (;;) {
        struct engine_adapter *empty = NULL, *oldest = NULL;
        uint64_t taken = bytes, in_use = bytes;
        for (struct engine_adapter *held = adapters->held; held < adapters->held + PLAN_ADAPTERS_MAX; held++) {
            taken += held->bytes;
            in_use += held->streams > 0 ? held->bytes : 0;
            if (held->path == NULL)
                empty = empty != NULL ? empty : held;
            else if (held->streams == 0 && (oldest == NULL || held->used_step < oldest->used_step))
                oldest = held;
        }
        if (empty != NULL && taken <= adapters->bytes_max)
            return empty;
        if (oldest == NULL || in_use > adapters->bytes_max)
            return NULL;
        unload(engine, oldest);
    }
}

/* Room comes first: a request that has to wait for it comes again and again, and must not cost a read each time. */
static enum status load(struct engine *engine, const struct engine_request *request, struct error *error)
{
    const uint64_t bytes = adapter_bytes_at(request->adapter_path);
    const double mib = 1 << 20, budget_mib = (double)engine->adapters.bytes_max / mib;
    if (strlen(request->adapter_path) > PLAN_ADAPTER_PATH_MAX)
        return error_set(error, STATUS_LIMIT, "the adapter's path is too long");
    if (bytes > engine->adapters.bytes_max)
        return error_set(error, STATUS_LIMIT, "the adapter takes %.1f MiB, and the base's --adapter-mib allows %.0f",
                         (double)bytes / mib, budget_mib);
    struct engine_adapter *held = make_room(engine, bytes);
    if (held == NULL)
        return error_set(error, STATUS_BUSY, "running streams use all room for adapters: %d of them, or %.0f MiB",
                         PLAN_ADAPTERS_MAX, budget_mib);
    struct adapter *adapter = NULL;
    enum status status = adapter_open(request->adapter_path, request->adapter, &adapter, error);
    if (status == STATUS_OK)
        status = ranks_adapt(engine->ranks, number_of(engine, held), adapter, error);
    if (status == STATUS_OK) {
        *held = (struct engine_adapter){.path = mem_strdup(request->adapter_path), .bytes = bytes, .is_news = true};
        memcpy(held->digest, adapter->digest, sizeof(held->digest));
    }
    adapter_close(adapter);
    return status;
}

bool engine_holds_adapter(struct engine *engine, const uint8_t digest[32])
{
    return find(&engine->adapters, digest) != NULL;
}

enum status engine_adapters_take(struct engine *engine, const struct engine_request *request, uint32_t *number,
                                 struct error *error)
{
    const bool is_missing = request->adapter_path != NULL && find(&engine->adapters, request->adapter) == NULL;
    const enum status status = is_missing ? load(engine, request, error) : STATUS_OK;
    *number = 0;
    if (status == STATUS_OK && request->adapter_path != NULL) {
        struct engine_adapter *held = find(&engine->adapters, request->adapter);
        held->streams++;
        *number = number_of(engine, held);
    }
    return status;
}

void engine_adapters_release(struct engine *engine, uint32_t number)
{
    struct engine_adapter *held = number > 0 ? &engine->adapters.held[number - 1] : NULL;
    if (held == NULL)
        return;
    held->used_step = engine->step;
    if (--held->streams == 0 && held->is_news) /* the file may be gone by the time that the others read it */
        unload(engine, held);
}

void engine_adapters_tell(struct engine *engine, struct plan_adapter out[PLAN_ADAPTERS_MAX], struct plan *plan)
{
    size_t count = 0;
    for (uint32_t i = 0; i < PLAN_ADAPTERS_MAX; i++) {
        struct engine_adapter *held = &engine->adapters.held[i];
        if (!held->is_news)
            continue;
        out[count] = (struct plan_adapter){.number = i + 1, .path = held->path != NULL ? held->path : ""};
        memcpy(out[count++].digest, held->digest, sizeof(held->digest));
        held->is_news = false;
        plan->expected_us +=
            held->bytes / LOAD_BYTES_PER_US; /* or ranks that wait for the others would count as hung */
    }
    plan->adapters = out;
    plan->adapters_count = count;
}

void engine_adapters_list(const struct engine *engine, struct engine_load *out)
{
    for (size_t i = 0; i < PLAN_ADAPTERS_MAX; i++) {
        if (engine->adapters.held[i].path != NULL)
            out->adapters[out->adapters_count++] = load_u32le(engine->adapters.held[i].digest);
    }
}

void engine_adapters_close(struct engine *engine)
{
    for (size_t i = 0; i < PLAN_ADAPTERS_MAX; i++)
        mem_free(engine->adapters.held[i].path);
    mem_free(engine->adapters.of_stream);
}
