/* router_parking: see router_parking.h. */
#include "router/calls/router_parking.h"

#include "base/log.h"
#include "router/admission/router_money.h"
#include "router/calls/router_gates.h"
#include "router/streams/router_ends.h"

void parking_client(struct router *router, struct request *request, bool is_full)
{
    request->is_full = is_full;
    request->full_us = router->now_us;
    router_continue(router, request);
    for (size_t i = 0; i < request->streams_count && request->state == REQUEST_OPEN; i++) {
        if (!stream_is_over(request->streams[i])) {
            request->path->flow(router, request->streams[i]);
        }
    }
}

/* Its answers that stand still go on, or end. */
static void go_on(struct router *router, struct request *request, bool has_money, const struct openai_error *error)
{
    for (size_t i = 0; i < request->streams_count && request->state == REQUEST_OPEN; i++) {
        struct stream *stream = request->streams[i];
        if (!stream->money.is_lacking || stream_is_over(stream)) {
            continue;
        }
        if (!has_money) {
            metric_add(router->metrics.unpaid, 1);
            LOG_I("router", "budget_ended", "position=%zu req=%s", stream->ids.count, log_quoted(request->access.id));
            request->path->cut(router, stream, error);
            continue;
        }
        stream->money.is_lacking = false;
        request->full_us = router->now_us; /* if it waits for its client, then from here on */
        if (request->is_full && request->path->reserves_ahead) {
            money_rest(router, stream);
        }
        request->path->flow(router, stream);
    }
}

void parking_retry_budgets(struct router *router)
{
    LIST_FOR_EACH (node, &router->wallet.waiting) {
        struct request *request = money_waiter(node);
        if (!request->is_started) {
            gates_retry(router, request, GATE_BUDGETS);
        } else if (request->state == REQUEST_OPEN) {
            struct openai_error error; /* an answer that has begun ends without one */
            const enum gate_verdict verdict = money_retry(router, request, &error);
            if (verdict == GATE_REFUSE && request->knows_image_tokens && !request->streams[0]->usage.prompt_counted) {
                ends_refuse(router, request, &error);
            } else if (verdict != GATE_WAIT) {
                go_on(router, request, verdict == GATE_PASS, &error);
            }
        }
    }
}
