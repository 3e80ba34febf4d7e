/* router_overload: see router_overload.h. */
#include "router/admission/router_overload.h"

#include "base/check.h"
#include "base/mem.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_traffic.h"
#include "router/selection/router_versions.h"
#include "sched/routing/patience.h"

/* Of the time that a request may wait: a prediction errs, and it would be worse to wait in vain. */
#define WAIT_SHARE 0.75

enum { OVERTAKEN_US = 5000000 };

/* Prompts wait at the replicas long before any waits in the router. */
static bool are_all_busy(const struct router *router, const struct router_model *model)
{
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        if (replica_open(replica) && (list_empty(&replica->hold.sent) || hold_is_idle(&replica->hold))) {
            return false;
        }
    }
    return true;
}

/* The time for which a suspect has a replica to itself says nothing about the model's pace. Nor does a wait for a region or for
 * weights that no replica serves. */
static void note(const struct router *router, struct router_model *model, size_t waiting)
{
    model->waiting = waiting;
    const bool somebody_waits = waiting > model->waiting_unserved || are_all_busy(router, model);
    const size_t serving = somebody_waits ? fleet_serving(&router->fleet, model->name) : 0;
    pace_scale(&model->pace, serving);
    pace_pass(&model->pace, serving > 0 && fleet_suspect(&router->fleet, model->name) == NULL, router->now_us);
}

void overload_enter(struct router *router, const struct stream *stream)
{
    struct router_model *model = router_model(router, stream_model(stream));
    if (model != NULL && !stream_is_suspect(stream)) {
        note(router, model, model->waiting + 1);
        model->classes[stream->request->class].waiting++;
    }
}

void overload_placed(struct router *router, const struct stream *stream)
{
    struct router_model *model = router_model(router, stream_model(stream));
    if (model != NULL && model->waiting > 0 && !stream_is_suspect(stream)) {
        note(router, model, model->waiting - 1);
        for (size_t i = 0; i < FAIR_CLASSES; i++) {
            const bool waits = model->classes[i].waiting > 0, is_served = i == stream->request->class;
            if (waits) {
                pace_share_note(&model->classes[i].share, is_served);
            }
            if (stream->request->class < i) {
                model->classes[i].overtaken_until_us = router->now_us + OVERTAKEN_US;
            }
            model->classes[i].waiting -= waits && is_served;
        }
    }
}

void overload_left(struct router *router, const struct stream *stream)
{
    struct router_model *model = router_model(router, stream_model(stream));
    if (model != NULL && stream->replica != NULL && (stream->finish != NULL || stream_new_tokens(stream) > 0)) {
        pace_freed(&model->pace, router->now_us);
    }
}

void overload_end(struct router *router, const struct request *request, unsigned http_status)
{
    if (!request->is_started || request->streams[0]->queue.queued_us == 0) {
        return;
    }
    const uint64_t key = router_claim(router, request).key, queued_us = request->streams[0]->queue.queued_us;
    const uint64_t life_us = router->now_us - queued_us, first_us = request->access.first_us;
    const bool gave_up = http_status == 499 &&
                         patience_gave_up(first_us != 0 ? first_us - MIN_OF(queued_us, first_us) : life_us, life_us);
    struct patience *patience = map_get_u64(&router->patience, key);
    if (patience == NULL && gave_up) {
        patience = mem_new(struct patience);
        CHECK(map_put_u64(&router->patience, key, patience) == STATUS_OK);
    }
    if (patience != NULL) {
        patience_note(patience, gave_up, life_us, router->now_us);
    }
}

bool overload_is_impatient(const struct router *router, const struct request *request)
{
    const struct patience *patience = map_get_u64(&router->patience, router_claim(router, request).key);
    return patience != NULL && router->now_us < patience->until_us && request_has_client(request);
}

/* False: none has expired. */
static bool forget_one_key(struct router *router, uint64_t now_us)
{
    struct bytes key;
    void *patience;
    for (size_t at = 0; map_next(&router->patience, &at, &key, &patience);) {
        if (now_us >= ((struct patience *)patience)->forget_us) {
            mem_free(map_remove(&router->patience, key));
            return true;
        }
    }
    return false;
}

void overload_close(struct router *router)
{
    while (forget_one_key(router, UINT64_MAX)) {
    }
    map_free(&router->patience);
}

uint64_t overload_beside_tokens(const struct router *router, const struct stream *stream)
{
    const struct router_model *model = router_model(router, stream_model(stream));
    return model != NULL ? batch_limit_tokens(&model->batch_limit, router->now_us) : 0;
}

/* Whether some of the model's replicas may be of no use to it: for its region or its weights. */
static bool is_confined(const struct router *router, const struct stream *stream)
{
    const struct request *request = stream->request;
    return request->residency.within[0] != '\0' ||
           (router->view.now.formers_count > 0 && !versions_have_weights(router, request));
}

static void count_waiting(const struct router *router, struct router_model *model, const struct queue *queue)
{
    LIST_FOR_EACH (node, &queue->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        /* Suspects may wait for minutes, and others pass them. */
        if (!stream_is_suspect(stream) && !stream->queue.is_admitted) {
            model->waiting++;
            model->classes[stream->request->class].waiting++;
            const bool is_bound = is_confined(router, stream);
            model->waiting_confined += is_bound;
            model->waiting_unserved += is_bound && !versions_have_weights(router, stream->request);
        }
    }
}

void overload_tick(struct router *router)
{
    (void)forget_one_key(router, router->now_us);
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        const struct queue *queue = router_queue(router, model->name);
        for (size_t i = 0; i < FAIR_CLASSES; i++) {
            model->classes[i].waiting = 0;
            if (model->waiting == 0 && router->now_us >= model->classes[i].overtaken_until_us) {
                model->classes[i].share = (struct pace_share){0};
            }
        }
        model->waiting = model->waiting_confined = model->waiting_unserved = 0;
        if (queue != NULL && model == router_model(router, model->name)) {
            count_waiting(router, model, queue);
        }
        note(router, model, model->waiting);
        model->pace.taken =
            model->waiting > 0 && queue != NULL ? fleet_streams(&router->fleet, model->name) + queue->admitted : 0;
    }
}

/* The places that it takes to serve so many streams of a class, and one more, while others go on overtaking them. A small share is
 * a rough measurement, so up to a half is added. The first of a class is let in, or nothing would show when its share grows. */
static uint64_t places_for(const struct router_model *model, enum fair_class class, uint64_t streams)
{
    const double passed = MIN_OF(pace_share_passed(&model->classes[class].share), 0.999);
    return streams > 0 ? (uint64_t)((double)(streams + 1) * (1 + passed / 2) / (1 - passed)) - 1 : 0;
}

/* How many of the streams without a place go before one of the request's. Those with a place are the first of the queue. */
static uint64_t count_before(const struct router *router, const struct router_model *model,
                             const struct request *request)
{
    const struct queue *queue = router_queue(router, model->name);
    const struct fair_claim claim = router_claim(router, request);
    const uint64_t all =
        queue != NULL ? (uint64_t)MAX_OF(fair_ahead(&queue->account, &claim) - (double)queue->admitted, 0.0) : 0;
    const uint64_t ahead = MIN_OF(all, (uint64_t)model->waiting);
    return MAX_OF(ahead,
                  places_for(model, request->class, MIN_OF(ahead, (uint64_t)model->classes[request->class].waiting)));
}

/* Until the model has a place for one more, behind so many. */
static double wait_s(const struct router_model *model, uint64_t before)
{
    return model->waiting > 0 ? pace_wait_s(&model->pace, before) : 0;
}

double overload_wait_s(const struct router *router, const struct router_model *model, const struct request *request)
{
    if (model->waiting_confined > 0 &&
        fleet_prospect_of(&router->fleet, model->name, request->residency.within).reason == PHASE_FREE) {
        return 0; /* they wait for other replicas */
    }
    return model->waiting > 0 ? wait_s(model, count_before(router, model, request)) : 0;
}

/* A wait limit also covers the time at a replica, behind the key's streams that wait there. */
static double wait_at_replicas_s(const struct router *router, const struct router_model *model,
                                 const struct request *request)
{
    const uint64_t key = router_claim(router, request).key;
    uint64_t before = 0;
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        LIST_FOR_EACH (node, &replica->hold.sent) {
            before +=
                LIST_ENTRY(node, struct hold_stream, node)->seat.claim.key == key && !hold_is_idle(&replica->hold);
        }
    }
    return before > 0 ? pace_wait_s(&model->pace, before - 1) : 0;
}

enum gate_verdict overload_gate(struct router *router, struct request *request, struct openai_error *error)
{
    const uint64_t left_us =
        request->until_us != 0 ? request->until_us - MIN_OF(router->now_us, request->until_us) : router->config.wait_us;
    const double limit_s =
        MIN_OF(WAIT_SHARE * (double)(request->has_wait_limit ? left_us : router->config.wait_us), (double)left_us) /
        1e6;
    struct router_model *model = router_model(router, request->host);
    if (model == NULL || request->asked.wish != OPENAI_WISH_ANSWER) {
        return GATE_PASS;
    }
    const double its_s = overload_wait_s(router, model, request) +
                         (request->has_wait_limit ? wait_at_replicas_s(router, model, request) : 0);
    if (its_s <= limit_s) {
        return GATE_PASS;
    }
    openai_unavailable(error, pace_again_s(&model->pace, its_s - limit_s, router->now_us),
                       "The model `%s` is overloaded: the request would wait for %.0f s. Try again after the time in "
                       "Retry-After." OVERLOAD_ADVICE,
                       request->model, its_s);
    error->code = "overloaded";
    const char *within = request->residency.within;
    if (within[0] != '\0' && fleet_prospect_of(&router->fleet, model->name, within).when < PROSPECT_FULL) {
        regions_say_unserved(request, error);
    }
    traffic_shed(router, request);
    return GATE_REFUSE;
}

unsigned overload_again_s(struct router *router)
{
    struct router_model *busiest = NULL;
    double longest_s = 0;
    LIST_FOR_EACH (node, &router->queues.all) {
        struct router_model *model = router_model(router, LIST_ENTRY(node, struct queue, node)->model);
        const double its_s = model != NULL ? wait_s(model, model->waiting) : 0;
        if (its_s > longest_s) {
            busiest = model;
            longest_s = its_s;
        }
    }
    const unsigned again_s = busiest != NULL ? pace_again_s(&busiest->pace, 0, router->now_us) : 0;
    return MAX_OF(again_s, (unsigned)ROUTER_RETRY_AFTER_S);
}

/* ---- requests whose client or model limits their wait */

static const char *name_of_limit(const struct request *request)
{
    return request->has_wait_limit ? "the model's wait limit" : "x-request-timeout-ms";
}

uint64_t overload_left_ms(const struct router *router, const struct stream *stream)
{
    const uint64_t until_us = stream->request->until_us;
    return until_us == 0 || stream_new_tokens(stream) > 0
               ? 0
               : MAX_OF((until_us - MIN_OF(router->now_us, until_us)) / 1000, (uint64_t)1);
}

void overload_say_over(struct router *router, const struct request *request, struct openai_error *error)
{
    openai_fail(error, 504, "deadline_exceeded", NULL, "No replica started the response within %s.",
                name_of_limit(request));
    error->retry_after_s = overload_again_s(router);
}

bool overload_has_passed(const struct router *router, const struct request *request)
{
    return request->until_us != 0 && router->now_us >= request->until_us;
}

bool overload_is_over(struct router *router, const struct stream *stream, struct openai_error *error)
{
    if (stream_new_tokens(stream) > 0 || !overload_has_passed(router, stream->request)) {
        return false;
    }
    overload_say_over(router, stream->request, error);
    return true;
}

bool overload_is_too_late(struct router *router, const struct stream *stream, const struct fleet_choice *choice,
                          struct openai_error *error)
{
    const uint64_t left_ms = overload_left_ms(router, stream);
    struct router_model *model = router_model(router, stream_model(stream));
    const double first_s = choice->first_s;
    if (left_ms == 0 || model == NULL || choice->is_guess || first_s * 1e3 <= (double)left_ms) {
        return false;
    }
    openai_unavailable(error, pace_again_s(&model->pace, first_s - (double)left_ms / 1e3, router->now_us),
                       "The response would start in %.1f s, but %s leaves %.1f s.", first_s,
                       name_of_limit(stream->request), (double)left_ms / 1e3);
    error->code = "overloaded";
    return true;
}
