/* router_parking: see router_parking.h. */
#include "router/calls/router_parking.h"

#include "base/log.h"
#include "router/admission/router_money.h"
#include "router/admission/router_shared.h"
#include "router/calls/router_gates.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_passed.h"
#include "router/streams/router_queue.h"

static void park(struct router *router, struct stream *stream)
{
    if (stream->state != STREAM_WAITING && stream->state != STREAM_FOLLOWING && stream->state != STREAM_SUBMITTED &&
        stream->state != STREAM_STREAMING) {
        return;
    }
    hedges_drop(router, stream);
    stream_cancel(stream, router->actions);
    stream_leave_replica(stream);
    fleet_release(&router->fleet, stream_model(stream), stream);
    list_remove(&stream->queue.node);
    shared_leave(router, stream);
    stream_move(stream, STREAM_PARKED, router->now_us);
    stream->queue.waited_us = 0; /* that was its client's time */
    if (stream_new_tokens(stream) > 0) {
        money_rest(router, stream);
    }
    stream->since_us = router->now_us;
    metric_add(router->metrics.parked, 1);
}

void parking_client(struct router *router, struct request *request, bool is_full)
{
    request->is_full = is_full;
    request->full_us = router->now_us;
    router_continue(router, request);
    for (size_t i = 0; i < request->streams_count && request->state == REQUEST_OPEN; i++) {
        struct stream *stream = request->streams[i];
        if (stream_holds_parts(stream) && !stream_is_over(stream)) {
            passed_deliver(router, stream);
        } else if (is_full) {
            park(router, stream);
        } else if (stream->state == STREAM_PARKED && !stream->money.is_lacking) {
            queue_enter(router, stream);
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
            if (stream_holds_parts(stream)) {
                passed_cut(router, stream, error);
            } else {
                ends_finish(router, stream, "length", stream_new_tokens(stream));
            }
            continue;
        }
        stream->money.is_lacking = false;
        if (stream_holds_parts(stream)) {
            passed_deliver(router, stream);
        } else if (request->is_full) { /* it waits for its client from here on */
            stream->since_us = router->now_us;
            money_rest(router, stream);
        } else {
            queue_enter(router, stream);
        }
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
