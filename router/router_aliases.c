/* router_aliases: see router_aliases.h. */
#include "router/router_aliases.h"

#include "base/check.h"
#include "base/format.h"
#include "base/rng.h"
#include "proto/settings.h"

enum { DEMOTED_TIMES = 100 /* less */ };

static bool is_served(const struct router *router, const struct proto_view_model *model)
{
    char name[97];
    (void)format_into(name, sizeof(name), "%.*s", (int)model->name.length, (const char *)model->name.data);
    return fleet_serving(&router->fleet, name) > 0;
}

static bool is_demoted(const struct proto_view_model *model, struct bytes alias)
{
    return settings_names_have(model->demoted, model->demoted_count, alias);
}

void aliases_parts(const struct router *router, const struct proto_view_key *key, struct bytes alias,
                   struct alias_parts *out)
{
    const struct proto_view *view = &router->view.now;
    bool any_demoted = false;
    out->count = out->weights = 0;
    out->are_compared = false;
    for (int turn = 0; turn < 2 && out->count == 0; turn++) { /* if none is served, all count */
        for (size_t i = 0; i < view->models_count && out->count < COUNT_OF(out->list); i++) {
            const struct proto_view_model *model = &view->models[i];
            out->are_compared |= settings_names_have(model->quality_aliases, model->quality_aliases_count, alias);
            if (view_answers_to(key, model, alias) && (turn == 1 || is_served(router, model))) {
                out->list[out->count++].model = model;
                any_demoted |= is_demoted(model, alias);
            }
        }
    }
    for (size_t i = 0; i < out->count; i++) { /* without a demotion, routers of all releases draw alike */
        struct alias_part *part = &out->list[i];
        part->weight = MAX_OF(part->model->weight, (uint64_t)1) *
                       (any_demoted && !is_demoted(part->model, alias) ? DEMOTED_TIMES : 1);
        out->weights += part->weight;
    }
}

const struct proto_view_model *aliases_draw(const struct router *router, const struct proto_view_key *key,
                                            const struct request *request, struct bytes alias)
{
    struct alias_parts parts;
    aliases_parts(router, key, alias, &parts);
    if (parts.count == 0) {
        return NULL;
    }
    const struct bytes together = json_string(json_get(request->asked.root, "prompt_cache_key"));
    struct rng rng;
    rng_init(&rng, together.length > 0 ? crypto_mark(request->tenant_secret, together) : request->seed);
    size_t i = 0;
    for (uint64_t drawn = rng_below(&rng, parts.weights); i + 1 < parts.count && drawn >= parts.list[i].weight; i++) {
        drawn -= parts.list[i].weight;
    }
    return parts.list[i].model;
}
