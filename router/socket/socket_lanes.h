/* router/socket/socket_lanes: Responses over a WebSocket, as ordinary requests.
 *
 * A client sends `response.create` messages, each on a lane that its `stream_id` names. A lane has one turn at a time. The turn's
 * body is that of POST /v1/responses, so it passes the same gates and gives the same prompt. The answer's events go back one in each message.
 *
 * A later turn names the last response and brings only its new items. So a lane keeps the items of its last response as text, and puts
 * them before the new ones. The router has them parsed, rendered and tokenized already (base/json/memo). A response that the router
 * has stored is found in the store instead. All lanes of a router share one limit, and the least recently used forgets first. Its
 * client then gets `previous_response_not_found`, and sends everything again.
 *
 * Messages are only cut into their members here; the core's parser judges them. Pure. */
#ifndef SHOAL_ROUTER_SOCKET_SOCKET_LANES_H
#define SHOAL_ROUTER_SOCKET_SOCKET_LANES_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/list.h"
#include "router/openai/openai_error.h"

enum { SOCKET_LANES_MAX = 16, LANE_NAME_BYTES = 260, LANE_ID_BYTES = 64 };

/* Of a router. */
struct conversations {
    struct list lanes; /* idle ones that keep something, the least recently used first */
    size_t bytes, bytes_max;
};

/* Names and IDs are JSON strings, with their quotes. */
struct socket_lane {
    struct list node;
    bool is_busy;
    bool has_all_items; /* of the turn under way, so its response can be kept */
    uint64_t turn;      /* the number of its last one */
    char name[LANE_NAME_BYTES];
    char id[LANE_ID_BYTES];       /* of the response that it keeps; "": none */
    char previous[LANE_ID_BYTES]; /* the kept one that the turn under way continues; "": none */
    struct buf items;             /* each with a comma before it */
    size_t kept_bytes;            /* so many of them belong to `id` */
};

/* Of a connection. */
struct socket_lanes {
    struct conversations *conversations;
    size_t body_bytes_max;
    uint64_t turns;
    struct socket_lane of[SOCKET_LANES_MAX];
};

void socket_lanes_init(struct socket_lanes *lanes, struct conversations *conversations, size_t body_bytes_max);
void socket_lanes_free(struct socket_lanes *lanes);

enum socket_lanes_verdict {
    LANES_WAIT,  /* offer the message again when a turn has ended */
    LANES_REPLY, /* `out` is the message that answers it */
    LANES_BEGIN  /* `out` is the body of a turn on *lane */
};
/* With a `refusal`, no turn begins, and that is the reply. */
enum socket_lanes_verdict socket_lanes_take(struct socket_lanes *lanes, struct bytes text,
                                            const struct openai_error *refusal, size_t *lane, struct buf *out);

/* The message for an event of the lane's turn, or for the body of its error. */
void socket_lanes_write_event(struct socket_lanes *lanes, size_t index, struct bytes event, struct buf *out);
void socket_lanes_write_error(const struct socket_lanes *lanes, size_t lane, unsigned status, struct bytes body,
                              struct buf *out);
void socket_lanes_end(struct socket_lanes *lanes, size_t index);

#endif
