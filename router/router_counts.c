/* router_counts: what /metrics tells of requests by model, and of streams that moved by reason.
 *
 * A label is never a client's text: a model is one that the view has, or "other". A series begins at 0 with what it is
 * about, so that the first event shows as an increase; those of a model end when the view has lost it. */

#include "base/format.h"
#include "router/router_internal.h"

static const char *const move_reasons[] = {"disconnected", "new_incarnation", "new_epoch", "moved",     "unplaced",
                                           "removed",      "stalled",         "silent",    "forgotten", "draining",
                                           "refused",      "cancelled",       "fault",     "gap"};

static struct metric *moves(const struct router *router, const char *why)
{
    return metrics_counter(router->config.metrics, "shoal_resubmissions_total",
                           "streams that were submitted to another engine, or again, by why they left the last", "why",
                           why);
}

static struct metric *requests(const struct router *router, const char *model, unsigned http_status)
{
    char code[8];
    (void)format_into(code, sizeof(code), "%u", http_status);
    const struct metrics_label labels[] = {{"model", model}, {"code", code}};
    return metrics_series(router->config.metrics, METRIC_COUNTER, "shoal_model_requests_total",
                          "calls of the API, by model and HTTP status; 499: the client went first", labels, 2);
}

static struct metric *queued(const struct router *router, const char *model)
{
    return metrics_histogram(router->config.metrics, "shoal_queue_seconds",
                             "from ready for an engine to submitted to the first", "model", model);
}

static struct metric *first_token(const struct router *router, const char *model)
{
    return metrics_histogram(router->config.metrics, "shoal_model_ttft_seconds", "arrival to first token", "model",
                             model);
}

/* NULL: it counts as "other". */
static const struct model_words *known(const struct router *router, const char *model)
{
    return map_get(&router->models_by_name, bytes_of_text(model));
}

void counts_begin(const struct router *router)
{
    for (size_t i = 0; i < COUNT_OF(move_reasons); i++) {
        (void)moves(router, move_reasons[i]);
    }
}

void counts_model(const struct router *router, struct model_words *model)
{
    model->served = requests(router, model->name, 200);
    model->queued = queued(router, model->name);
    model->first_token = first_token(router, model->name);
}

void counts_model_gone(const struct router *router, const char *model)
{
    metrics_remove(router->config.metrics, "model", model);
}

void counts_call(const struct router *router, const char *model, unsigned http_status)
{
    const struct model_words *its = known(router, model);
    metric_add(its != NULL && http_status == 200 ? its->served
                                                 : requests(router, its != NULL ? model : "other", http_status),
               1);
}

void counts_submission(const struct router *router, const struct stream *stream)
{
    if (stream->attempt == 1) {
        const struct model_words *model = known(router, stream_model(stream));
        metric_observe(model != NULL ? model->queued : queued(router, "other"),
                       (double)(router->now_us - stream->queued_us) / 1e6);
    }
    if (stream->resuming) {
        metric_add(moves(router, stream->left_why), 1);
    }
}

void counts_first_token(const struct router *router, const struct stream *stream)
{
    const struct model_words *model = known(router, stream_model(stream));
    metric_observe(model != NULL ? model->first_token : first_token(router, "other"),
                   (double)(router->now_us - stream->request->arrived_us) / 1e6);
}
