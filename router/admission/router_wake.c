/* router_wake: see router_wake.h. */
#include "router/admission/router_wake.h"

#include "base/check.h"
#include "base/mem.h"
#include "router/admission/router_overload.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_versions.h"

enum {
    ASK_US = 200000,
    ASK_US_MIN = 10000, /* however many requests arrive */
    UNKNOWN_RETRY_S = 10,
    NO_ROOM_RETRY_S = 30
};

static enum gate_verdict refuse(struct request *request, uint64_t left_us, const struct model_wake *wake,
                                struct openai_error *error)
{
    const unsigned left_s = (unsigned)((left_us + 999999) / 1000000);
    request->signals.has_version = false; /* it says nothing of the model's quality */
    if (wake->lacks_room) {
        openai_unavailable(error, NO_ROOM_RETRY_S,
                           "The model `%s` has no replica, and the cluster has no room to start one now.",
                           request->model);
        return GATE_REFUSE;
    }
    if (wake->waits_for_others) {
        openai_unavailable(error, left_s > 0 ? left_s : UNKNOWN_RETRY_S,
                           "The model `%s` will start when another model has finished its requests and made room.",
                           request->model);
    } else if (left_s > 0) {
        openai_unavailable(error, left_s, "The model `%s` is starting, and should be ready in %u s.", request->model,
                           left_s);
    } else {
        openai_unavailable(error, UNKNOWN_RETRY_S, "The model `%s` is still starting.", request->model);
    }
    error->code = "model_waking";
    return GATE_REFUSE;
}

enum gate_verdict wake_gate(struct router *router, struct request *request, struct openai_error *error)
{
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(request->host));
    const uint64_t now_us = router->now_us;
    const bool is_resumed = request->record != NULL; /* another router has admitted it */
    if (entry == NULL || entry->rest == PROTO_REST_AWAKE || is_resumed) {
        request->target_us += request->held_us != 0 ? now_us - request->held_us : 0; /* more replicas won't help that */
        return GATE_PASS;
    }
    router->wakes.any_waits = true;
    if (request->held_us == 0) {
        request->held_us = now_us;
        router->wakes.ask_us = router->wakes.asked_us + ASK_US_MIN;
        return GATE_WAIT;
    }
    const struct model_wake *wake = &router_model(router, request->host)->wake;
    const bool is_told = wake->told_us >= request->held_us && !(wake->is_background && request_has_client(request));
    const struct model_wake told = is_told ? *wake : (struct model_wake){0};
    const uint64_t ready_us = MAX_OF(told.ready_us, now_us);
    const uint64_t end_us = request->held_us + router->config.wake_us;
    const bool is_hopeless =
        told.lacks_room || ready_us >= (request->until_us != 0 ? MIN_OF(request->until_us, end_us) : end_us);
    return is_hopeless && !overload_has_passed(router, request) ? refuse(request, ready_us - now_us, &told, error)
                                                                : GATE_WAIT;
}

/* Its region has only the version on trial, which takes no requests yet. Bound to the old one, it would miss the promotion. */
static bool awaits_verdict(const struct router *router, const struct request *request)
{
    const char *within = request->residency.within;
    const struct comparison now =
        within[0] != '\0' ? versions_compared(router, bytes_of_text(request->host)) : (struct comparison){0};
    return now.rollout != NULL && now.rollout->canary_permille == 0 &&
           versions_replicas(router, now.old, within) == 0 && versions_replicas(router, now.new, within) > 0;
}

enum gate_verdict wake_gate_trial(struct router *router, struct request *request, struct openai_error *error)
{
    const bool has_time = router->now_us < request->arrived_us + router->config.wait_us &&
                          (request->until_us == 0 || router->now_us < request->until_us);
    if (has_time && awaits_verdict(router, request)) {
        router->demand.any_waits = true;
        return GATE_WAIT;
    }
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(request->host));
    const bool is_open = entry != NULL && entry->on_trial && entry->rest == PROTO_REST_WAKING &&
                         versions_compared(router, entry->name).rollout == NULL;
    return is_open ? wake_gate(router, request, error) : GATE_PASS;
}

void wake_answered(struct router *router, const struct proto_wake_answer *answer)
{
    for (size_t i = 0; i < answer->wakes_count; i++) {
        const struct proto_wake *wake = &answer->wakes[i];
        struct router_model *model = map_get(&router->models_by_name, wake->model);
        if (model != NULL) {
            model->wake = (struct model_wake){.told_us = router->now_us,
                                              .ready_us = wake->left_ms > 0 ? router->now_us + wake->left_ms * 1000 : 0,
                                              .lacks_room = wake->lacks_room,
                                              .waits_for_others = wake->waits_for_others,
                                              .is_background = wake->is_background};
        }
    }
}

/* A wake would keep the replica that is about to leave, outside the request's region. Once that has left, it starts inside. */
static bool lets_it_leave(const struct router *router, const struct request *request)
{
    const char *within = request->residency.within;
    const struct proto_view_model *entry =
        within[0] != '\0' ? view_model(&router->view, bytes_of_text(request->host)) : NULL;
    return entry != NULL && entry->rest == PROTO_REST_RESTING &&
           fleet_prospect_of(&router->fleet, request->host, "").when >= PROSPECT_FULL &&
           !fleet_prospect_of(&router->fleet, request->host, within).is_placed;
}

void wake_without_waiting(struct router *router, struct router_model *model)
{
    model->wake.wanted_until_us = router->now_us + 5 * ASK_US;
    router->wakes.any_waits = true;
}

void wake_ask(struct router *router)
{
    struct wakes *wakes = &router->wakes;
    if (!wakes->any_waits || router->now_us < wakes->ask_us) {
        return;
    }
    bool any_waits = false;
    struct proto_wake_ask ask = {.wakes = mem_new_array(struct proto_wake, router->view.now.models_count)};
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        const bool is_wanted =
            router->now_us < model->wake.wanted_until_us && model == router_model(router, model->name);
        model->wake.listed = is_wanted ? &ask.wakes[ask.wakes_count++] : NULL;
        if (is_wanted) {
            *model->wake.listed = (struct proto_wake){.model = bytes_of_text(model->name), .has_unconfined = true};
        }
        any_waits |= is_wanted;
    }
    LIST_FOR_EACH (node, &router->requests) {
        const struct request *request = LIST_ENTRY(node, struct request, node);
        struct router_model *model =
            request->held_us != 0 && !request->is_started ? router_model(router, request->host) : NULL;
        any_waits |= model != NULL;
        if (model == NULL || lets_it_leave(router, request)) {
            continue;
        }
        if (model->wake.listed == NULL) {
            model->wake.listed = &ask.wakes[ask.wakes_count++];
            *model->wake.listed = (struct proto_wake){
                .model = bytes_of_text(model->name), .demand = regions_demand_of(request), .is_background = true};
        }
        model->wake.listed->has_unconfined |= request_has_client(request) && request->residency.within[0] == '\0';
        if (model->wake.listed->is_background && request_has_client(request)) {
            model->wake.listed->is_background = false;
            model->wake.listed->demand = regions_demand_of(request);
        }
    }
    *wakes = (struct wakes){.any_waits = any_waits, .asked_us = router->now_us, .ask_us = router->now_us + ASK_US};
    if (ask.wakes_count > 0) {
        actions_ask_leader(router->actions, PROTO_WAKE_ASK, &ask);
    }
    mem_free(ask.wakes);
}
