/* router_sources: see router_sources.h. */
#include "router/streams/router_sources.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/hash.h"

enum {
    WATCH_DEATHS = QUARANTINE_DEATHS + 1, /* more than one request explains */
    BATCH_QUARANTINES_MAX = 2,
    BATCH_DEATHS_MAX = 6
};

/* ---- keys */

static uint64_t name_of(const struct request *request)
{
    return hash_xx64(request->model, strlen(request->model), load_u64le(request->key_hash));
}

static struct key_failover *find_key(const struct router *router, const struct request *request)
{
    const uint64_t name = router->exposed_keys.count > 0 ? name_of(request) : 0;
    for (size_t i = 0; i < router->exposed_keys.count; i++) {
        if (router->exposed_keys.items[i].name == name && router->now_us < router->exposed_keys.items[i].until_us) {
            return &router->exposed_keys.items[i];
        }
    }
    return NULL;
}

/* A full table forgets the key whose last death is the oldest. */
static struct key_failover *add_key(struct router *router, const struct request *request)
{
    struct key_failover *key =
        router->exposed_keys.count < QUARANTINE_MAX ? ARRAY_PUSH(&router->exposed_keys) : router->exposed_keys.items;
    for (size_t i = 0; i < router->exposed_keys.count; i++) {
        key = router->exposed_keys.items[i].until_us < key->until_us ? &router->exposed_keys.items[i] : key;
    }
    *key = (struct key_failover){.name = name_of(request)};
    return key;
}

static void watch(struct router *router, struct request *request)
{
    const struct key_failover *key = request_has_client(request) ? find_key(router, request) : NULL;
    const bool was_watched = request->failover.is_watched;
    request->failover.is_watched = key != NULL && key->deaths >= WATCH_DEATHS;
    for (size_t i = 0; was_watched && !request->failover.is_watched && i < request->streams_count; i++) {
        if (!stream_is_suspect(request->streams[i])) {
            fleet_release(&router->fleet, request->host, request->streams[i]);
        }
    }
}

/* The key's harmless requests may all have waited behind the deadly ones. So those that were admitted go on until the next death. */
static bool has_last_chance(const struct router *router, const struct request *request)
{
    const struct key_failover *key = find_key(router, request);
    return request->is_started && request_has_client(request) &&
           (key == NULL || key->loss <= request->failover.refused_loss);
}

bool sources_refuse_key(struct router *router, struct request *request, bool has_news, struct openai_error *error)
{
    struct request_failover *failover = &request->failover;
    watch(router, request);
    if (has_news || (failover->block_us != 0 && router->now_us >= failover->block_us)) {
        const struct proto_key_block block =
            quarantine_block(&router->quarantine, request->access.key, request->model, router->now_us);
        failover->block_us = block.left_ms > 0 ? router->now_us + 1000 * block.left_ms : 0;
        failover->refused_loss = failover->is_key_refused ? failover->refused_loss : router->losses;
        failover->is_key_refused = block.left_ms > 0 && block.is_refused;
    }
    if (!failover->is_key_refused || failover->has_progress || has_last_chance(router, request)) {
        return false;
    }
    openai_fail(error, failover->batch != NULL ? 503 : 403, "key_blocked", NULL, /* a batch tries again after a 503 */
                "Requests with this API key keep crashing the servers of `%s`, so the key is refused there for %" PRIu64
                " more minutes. Check their parameters, or ask the operator to run `shoal key unblock %s`.",
                request->model, (failover->block_us - router->now_us + 59999999) / 60000000, request->access.key);
    return true;
}

/* ---- batches */

static bool is_at_risk(const struct replica *replica, const struct batch_failover *batch)
{
    LIST_FOR_EACH (node, &replica->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, on_replica);
        if (stream->request->failover.batch == batch &&
            (stream->state == STREAM_SUBMITTED || stream->failover.is_exposed || !batch->has_progress)) {
            return replica_open(replica) || replica->failed || replica->stalled;
        }
    }
    return false;
}

/* If all replicas inside die, enough deaths are left for a first verdict. */
struct fleet_fence sources_fence(const struct fleet *fleet, const struct batch_failover *batch, const char *model)
{
    const unsigned spent = batch->deaths + (batch->quarantines == 0 ? STREAM_SUSPECT_DEATHS : 0);
    struct fleet_fence fence = {0};
    FLEET_FOR_EACH (replica, fleet, model) {
        if (is_at_risk(replica, batch)) {
            fence.replicas[fence.count++] = replica;
            if (!batch->has_progress || fence.count == FLEET_FENCE_MAX || spent + fence.count >= BATCH_DEATHS_MAX) {
                return fence;
            }
        }
    }
    return (struct fleet_fence){0};
}

static unsigned nearness(const struct request_failover *line)
{
    return line != NULL ? line->deaths + (line->barred_place != 0) + (line->inquiry.until_us != 0) : 0;
}

bool sources_hold_line(const struct batch_failover *batch, const struct request_failover *line)
{
    if (batch == NULL || batch->deaths == 0) {
        return false;
    }
    LIST_FOR_EACH (node, &batch->lines) {
        if (nearness(LIST_ENTRY(node, struct request_failover, line)) > nearness(line)) {
            return true;
        }
    }
    return sources_is_deadly(batch);
}

bool sources_is_deadly(const struct batch_failover *batch)
{
    return batch->quarantines >= BATCH_QUARANTINES_MAX || (batch->quarantines > 0 && batch->deaths >= BATCH_DEATHS_MAX);
}

/* ---- evidence */

void sources_count_death(struct router *router, const struct request *request)
{
    struct batch_failover *batch = request->failover.batch;
    if (batch != NULL) {
        batch->deaths += batch->loss != router->losses;
        batch->loss = router->losses;
    } else if (request_has_client(request)) {
        struct key_failover *key = find_key(router, request);
        key = key != NULL ? key : add_key(router, request);
        key->deaths += key->loss != router->losses;
        key->loss = router->losses;
        key->until_us = router->now_us + UINT64_C(1000) * QUARANTINE_MS;
    }
}

void sources_count_break(struct router *router, const struct request *request)
{
    struct key_failover *key = request_has_client(request) ? find_key(router, request) : NULL;
    if (key != NULL && key->deaths > 0 && key->loss == request->failover.loss) {
        key->deaths--;
        key->loss--; /* once for all of its requests */
    }
}

void sources_count_progress(struct router *router, const struct request *request)
{
    struct batch_failover *batch = request->failover.batch;
    struct key_failover *key = find_key(router, request);
    quarantine_note_success(&router->quarantine, request->access.key, request->model);
    if (key != NULL) {
        *key = router->exposed_keys.items[--router->exposed_keys.count];
    }
    if (batch != NULL) {
        batch->has_progress = true;
        batch->deaths = sources_hold_line(batch, NULL) ? batch->deaths : batch->proven_deaths;
    }
}

void sources_count_quarantine(const struct request *request)
{
    struct batch_failover *batch = request->failover.batch;
    if (batch != NULL) {
        batch->quarantines++;
        batch->proven_deaths = batch->deaths;
    }
}
