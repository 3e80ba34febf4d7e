/* router_internal: see router_internal.h. */
#include "router/core/router_internal.h"

#include <string.h>

struct stream *router_stream(const struct router *router, uint64_t number)
{
    struct stream *stream = map_get_u64(&router->streams_by_number, number);
    return stream != NULL && !stream_is_over(stream) ? stream : NULL;
}

/* A router that starts on a kept view has no contact before the first answer: else a restart would bring back what was
 * revoked. */
bool router_keys_are_stale(const struct router *router)
{
    const uint64_t limit_us = router->config.keys_stale_us;
    return limit_us != 0 && (router->fresh_us == 0 || router->now_us - router->fresh_us >= limit_us);
}

struct router_model *router_words(const struct router *router, const char *name, uint64_t weights)
{
    struct router_model *current = router_model(router, name);
    if (current != NULL && current->weights == weights) {
        return current;
    }
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (model->weights == weights && strcmp(model->name, name) == 0) {
            return model;
        }
    }
    return NULL;
}

struct router_model *router_model(const struct router *router, const char *name)
{
    return map_get(&router->models_by_name, bytes_of_text(name));
}

struct queue *router_queue(const struct router *router, const char *model)
{
    return map_get(&router->queues.by_model, bytes_of_text(model));
}

struct fair_claim router_claim(const struct router *router, const struct request *request)
{
    const struct proto_view_tenant *tenant =
        map_get(&router->view.tenants, bytes_of_text(request->account.whose.tenant));
    const struct proto_view_model *host = view_model(&router->view, bytes_of_text(request->host));
    return (struct fair_claim){.tier = request->batch_charge != NULL ? FAIR_BATCH : request->class,
                               .weight = tenant != NULL ? (uint32_t)tenant->weight : 0,
                               .tenant = load_u64le(request->keys.cache),
                               .key = load_u64le(request->key_hash) ^ load_u64le(request->keys.cache),
                               .pauses = host != NULL && !host->never_pauses};
}

bool router_is_pacing(const struct request *request)
{
    return request->state != REQUEST_OVER && !request->working &&
           (request->whole != NULL || (request->is_started && request_has_next_stream(request)));
}

void router_continue(struct router *router, struct request *request)
{
    if (router_is_pacing(request) && !request->is_full && list_empty(&request->due)) {
        list_push_back(&router->due, &request->due);
    }
}
