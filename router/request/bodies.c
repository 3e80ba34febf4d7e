/* bodies: see bodies.h. */
#include "router/request/bodies.h"

#include "base/check.h"

void bodies_init(struct bodies *bodies, uint64_t bytes_max)
{
    *bodies = (struct bodies){.bytes_max = bytes_max};
    list_init(&bodies->coming);
    list_init(&bodies->held);
}

void body_begin(struct body *body, uint64_t now_us)
{
    *body = (struct body){.mark_us = now_us};
    list_init(&body->node);
    list_init(&body->held);
}

void body_progress(struct body *body, uint64_t received, uint64_t now_us)
{
    body->received = received;
    if (received - body->mark >= BODY_PROGRESS_BYTES) {
        body->mark = received;
        body->mark_us = now_us;
    }
}

enum body_pace body_pace(const struct body *body, uint64_t now_us)
{
    uint64_t waited_us = now_us - body->mark_us;
    if (body->is_held) {
        return waited_us >= BODY_HELD_US ? BODY_STARVED : BODY_STEADY;
    }
    return waited_us >= BODY_PROGRESS_US ? BODY_SLOW : BODY_STEADY;
}

static bool is_oldest(const struct bodies *bodies, const struct body *body)
{
    return bodies->coming.next == &body->node;
}

/* Whether the body may go beyond the limit, and ahead of those that are held. */
static bool has_precedence(const struct bodies *bodies, const struct body *body)
{
    if (is_oldest(bodies, body)) {
        return true;
    }
    uint64_t own = BODY_PIECE_BYTES;
    LIST_FOR_EACH (node, &bodies->coming) {
        const struct body *other = LIST_ENTRY(node, struct body, node);
        own += other->tenant == body->tenant ? other->received + other->reserved : 0;
        if (own > bodies->bytes_max / 16) {
            return false;
        }
    }
    const struct body *oldest = LIST_ENTRY(bodies->coming.next, struct body, node);
    return bodies->bytes - oldest->received + BODY_PIECE_BYTES <= bodies->bytes_max + bodies->bytes_max / 4;
}

/* Reserves room for the next piece, if there is any. */
static bool reserve(struct bodies *bodies, struct body *body)
{
    uint64_t piece = BODY_PIECE_BYTES;
    if (body->length > 0) {
        piece = MIN_OF(piece, body->length - MIN_OF(body->length, body->received));
    }
    if (bodies->bytes + piece > bodies->bytes_max && !has_precedence(bodies, body)) {
        return false;
    }
    body->reserved = piece;
    bodies->bytes += piece;
    return true;
}

static bool reserve_or_hold(struct bodies *bodies, struct body *body, uint64_t now_us)
{
    if ((list_empty(&bodies->held) || has_precedence(bodies, body)) && reserve(bodies, body)) {
        return true;
    }
    body->is_held = true;
    body->mark_us = now_us;
    list_push_back(&bodies->held, &body->held);
    return false;
}

bool bodies_enter(struct bodies *bodies, struct body *body, uint64_t tenant, uint64_t length, uint64_t now_us)
{
    body_begin(body, now_us);
    body->length = length;
    body->tenant = tenant;
    list_push_back(&bodies->coming, &body->node);
    return reserve_or_hold(bodies, body, now_us);
}

bool bodies_grow(struct bodies *bodies, struct body *body, uint64_t received, uint64_t now_us)
{
    CHECK(received >= body->received);
    bodies->bytes += received - body->received;
    bodies->bytes -= body->reserved;
    body->reserved = 0;
    body_progress(body, received, now_us);
    return !body->is_held && reserve_or_hold(bodies, body, now_us);
}

void bodies_leave(struct bodies *bodies, struct body *body)
{
    if (list_empty(&body->node)) {
        return;
    }
    CHECK(bodies->bytes >= body->received + body->reserved);
    bodies->bytes -= body->received + body->reserved;
    list_remove(&body->node);
    list_remove(&body->held);
    body->is_held = false;
    body->reserved = 0;
}

struct body *bodies_resume(struct bodies *bodies, uint64_t now_us)
{
    struct list *oldest = list_first(&bodies->coming), *first = list_first(&bodies->held);
    struct body *body = oldest != NULL ? LIST_ENTRY(oldest, struct body, node) : NULL;
    if (first == NULL || body == NULL) {
        return NULL;
    }
    if (!body->is_held) {
        body = LIST_ENTRY(first, struct body, held);
    }
    if (!reserve(bodies, body)) {
        return NULL;
    }
    list_remove(&body->held);
    body->is_held = false;
    body->mark = body->received;
    body->mark_us = now_us;
    return body;
}
