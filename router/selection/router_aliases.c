/* router_aliases: see router_aliases.h. */
#include "router/selection/router_aliases.h"

#include "base/check.h"
#include "base/input/value.h"
#include "base/rng.h"
#include "base/utc.h"
#include "proto/settings.h"
#include "router/selection/router_regions.h"

enum { DEMOTED_TIMES = 100 /* less */ };

static bool is_demoted(const struct proto_view_model *model, struct bytes alias)
{
    return settings_names_have(model->demoted, model->demoted_count, alias);
}

static void keep_highest(struct alias_parts *parts, const unsigned *ranks)
{
    unsigned highest = 0;
    size_t kept = 0;
    for (size_t i = 0; i < parts->count; i++) {
        highest = MAX_OF(highest, ranks[i]);
    }
    for (size_t i = 0; i < parts->count; i++) {
        if (ranks[i] == highest) {
            parts->list[kept++] = parts->list[i];
        }
    }
    parts->count = kept;
}

/* Where only some serve in this router's region: those, while they have room or no other has. */
static void keep_nearest(const struct router *router, struct bytes alias, const char *within, struct alias_parts *parts)
{
    unsigned ranks[COUNT_OF(parts->list)];
    size_t near_count = 0;
    for (size_t i = 0; i < parts->count; i++) {
        const struct router_model *model =
            map_get(&router->models_by_name, view_host(&router->view, parts->list[i].model)->name);
        struct fleet_need need = {
            .model = model != NULL ? model->name : "", .within = within, .takes_any_version = true, .is_near = true};
        need.is_near = fleet_prospect(&router->fleet, &need).when >= PROSPECT_FULL;
        const bool has_room =
            model != NULL && model->waiting == 0 && fleet_prospect(&router->fleet, &need).reason == PHASE_FREE;
        ranks[i] = is_demoted(parts->list[i].model, alias) ? 0 : 2U * has_room + need.is_near;
        near_count += need.is_near;
    }
    if (near_count > 0 && near_count < parts->count) {
        keep_highest(parts, ranks);
    }
}

void aliases_parts(const struct router *router, const struct proto_view_key *key, const char *within,
                   struct bytes alias, struct alias_parts *out)
{
    unsigned prospects[COUNT_OF(out->list)];
    bool any_demoted = false;
    out->count = out->weights = 0;
    out->are_compared = false;
    for (const struct view_called *one = view_called(&router->view, alias);
         one != NULL && out->count < COUNT_OF(out->list); one = one->next) {
        const struct proto_view_model *model = one->model;
        out->are_compared |= settings_names_have(model->quality_aliases, model->quality_aliases_count, alias);
        if (view_answers_to(key, model, alias) && view_host(&router->view, model) != NULL) {
            prospects[out->count] = view_may_buy(&router->view, key, model)
                                        ? 1U + regions_prospect(router, view_host(&router->view, model), within)
                                        : 0;
            out->list[out->count++].model = model;
        }
    }
    keep_highest(out, prospects);
    if (router->config.labels.count > 0) {
        keep_nearest(router, alias, within, out);
    }
    for (size_t i = 0; i < out->count; i++) {
        any_demoted |= is_demoted(out->list[i].model, alias);
    }
    for (size_t i = 0; i < out->count; i++) { /* without a demotion, routers of all releases draw alike */
        struct alias_part *part = &out->list[i];
        part->weight = MAX_OF(part->model->weight, (uint64_t)1) *
                       (any_demoted && !is_demoted(part->model, alias) ? DEMOTED_TIMES : 1);
        out->weights += part->weight;
    }
}

const struct proto_view_model *aliases_first(const struct router *router, const struct proto_view_key *key,
                                             const char *within, struct bytes name)
{
    if (within[0] != '\0' && router->view.has_shared) {
        struct alias_parts parts;
        aliases_parts(router, key, within, view_name_for(&router->view, key, name), &parts);
        if (parts.count > 0) {
            return parts.list[0].model;
        }
    }
    return view_model_for(&router->view, key, name);
}

const struct proto_view_model *aliases_draw(const struct router *router, const struct proto_view_key *key,
                                            const struct request *request, struct bytes alias)
{
    struct alias_parts parts;
    aliases_parts(router, key, request->residency.within, alias, &parts);
    if (parts.count == 0) {
        return NULL;
    }
    struct rng rng;
    rng_init(&rng, request->signals.chat != 0 ? request->signals.chat : request->seed);
    size_t i = 0;
    for (uint64_t drawn = rng_below(&rng, parts.weights); i + 1 < parts.count && drawn >= parts.list[i].weight; i++) {
        drawn -= parts.list[i].weight;
    }
    return parts.list[i].model;
}

uint64_t aliases_retires_s(const struct proto_view_model *model)
{
    char text[48];
    uint64_t time_s;
    return model->retires.length > 0 && value_instant(bytes_to_text(text, sizeof(text), model->retires), &time_s)
               ? time_s
               : 0;
}

void aliases_note_name(struct router *router, struct request *request, const struct proto_view_model *model,
                       struct bytes called)
{
    char date[UTC_BYTES];
    const uint64_t retires_s = aliases_retires_s(model);
    (void)bytes_to_text(request->access.alias, sizeof(request->access.alias), view_alias_of(NULL, model, called));
    if (retires_s != 0 && request_has_client(request)) {
        (void)utc_text(retires_s, date);
        const size_t month = (size_t)((date[5] - '0') * 10 + date[6] - '1');
        actions_add_header(router->actions, request->number, "Sunset: %.3s, %.2s %.3s %.4s %.8s GMT",
                           &"ThuFriSatSunMonTueWed"[retires_s / 86400 % 7 * 3], date + 8,
                           &"JanFebMarAprMayJunJulAugSepOctNovDec"[month * 3], date, date + 11);
    }
}
