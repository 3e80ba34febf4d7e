/* router_pacing: see router_pacing.h. */
#include "router/streams/router_pacing.h"

#include "router/admission/router_room.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_queue.h"

/* By stream_weight. What waits is bounded because one step may submit all of it. */
enum { TURN_TOKENS = 128 << 10, WAITING_TOKENS = 1 << 20 };
enum { ECHO_BYTES = 512 << 10 };

/* A streamed echo is written with its stream's first token, and one turn may receive many of those. */
static bool has_unwritten_echoes(const struct request *request)
{
    const size_t each = request->asked.stream ? request->sizes.echo_bytes / openai_request_prompts(&request->asked) : 0;
    const size_t window = each > 0 ? 1 + ECHO_BYTES / each : SIZE_MAX;
    return request->streams_entered >= window && !request->streams[request->streams_entered - window]->begun;
}

void pacing_feed(struct router *router, struct request *request)
{
    for (size_t count = 0, tokens = 0; count < REQUEST_WINDOW_STREAMS && tokens < TURN_TOKENS; count++) {
        if (request->state != REQUEST_OPEN || !request_has_next_stream(request) || has_unwritten_echoes(request)) {
            return;
        }
        struct stream *stream = request->streams[request->streams_entered];
        const size_t weight = stream_weight(stream);
        if (request->streams_waiting >= REQUEST_WINDOW_STREAMS || request->streams_waiting * weight >= WAITING_TOKENS) {
            return; /* until one gets a place */
        }
        tokens += weight;
        request->streams_entered++;
        stream_take_prompt(stream);
        route_chain_resume(&stream->chain, router->chains, stream->ids.data, stream->ids.count, request->keys.blocks);
        queue_enter(router, stream);
    }
    router_continue(router, request);
}

void pacing_turn(struct router *router)
{
    struct list *node = list_first(&router->due);
    if (node == NULL) {
        return;
    }
    struct request *request = LIST_ENTRY(node, struct request, due);
    list_remove(node);
    if (router_is_pacing(request) && !request->is_full) {
        (request->whole != NULL ? ends_send_piece : pacing_feed)(router, request);
    }
}

void pacing_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        const uint64_t patience_us = request->whole != NULL ? router->config.idle_us : router->config.parked_us;
        struct openai_error error;
        if (request->is_full && router_is_pacing(request) && router->now_us - request->full_us >= patience_us) {
            actions_open(router->actions, ROUTER_ABORT, request->number);
            ends_abort(router, request);
        } else if (request->access.attempts > 0 && request->whole == NULL && !room_follow(router, request, &error)) {
            ends_refuse(router, request, &error);
        }
        router_continue(router, request);
    }
}
