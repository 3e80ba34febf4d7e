/* pipe_link_pump: sending, and the thread that moves large activations while the stage computes. See pipe_link.h.
 *
 * The data link and the fabric belong to the pump while `is_on`, and otherwise to the computing thread. Only the computing thread
 * sets that flag, and only the pump clears it, when it has nothing to do. So neither ever waits for the other to let go of the
 * link, and the small messages of a pipeline that decodes wake no thread. While the pump is on, the two share only the outbox
 * and the queues of what has arrived, under the mutex.
 *
 * A stage holds the activations of no more steps than are in flight, and SPARES_MAX buffers for reuse. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "worker/engine/links/pipe_link_internal.h"

enum {
    BULK_BYTES = 256 << 10, /* a smaller message fits the sockets' buffers, and is not worth waking a thread */
    OUTBOX_MAX = 1024,
    SPARES_MAX = 3,
    BUSY_TURN_US = 1000
};

/* ── parcels ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static bool is_bulk(const struct pipe_link *self, size_t bytes)
{
    return bytes >= (self->config.bulk_bytes > 0 ? self->config.bulk_bytes : BULK_BYTES);
}

bool pipe_parcels_push(struct pipe_parcels *parcels, size_t most, struct pipe_parcel *parcel)
{
    struct pipe_link *self = parcel->owner;
    pthread_mutex_lock(&self->mutex);
    const bool fits = parcels->count < most;
    if (fits) {
        list_push_back(&parcels->list, &parcel->node);
        parcels->count++;
    }
    pthread_mutex_unlock(&self->mutex);
    return fits;
}

struct pipe_parcel *pipe_parcels_pop(struct pipe_link *self, struct pipe_parcels *parcels)
{
    pthread_mutex_lock(&self->mutex);
    struct list *node = list_first(&parcels->list);
    if (node != NULL) {
        list_remove(node);
        parcels->count--;
    }
    pthread_mutex_unlock(&self->mutex);
    return node != NULL ? LIST_ENTRY(node, struct pipe_parcel, node) : NULL;
}

/* Large buffers are reused, because the page faults of a new one cost more than the copy. */
struct pipe_parcel *pipe_parcel_new(struct pipe_link *self, unsigned stage, const struct link_message *message)
{
    const size_t length = message->data.length;
    struct pipe_parcel *parcel = is_bulk(self, length) ? pipe_parcels_pop(self, &self->spares) : NULL;
    if (parcel == NULL || parcel->capacity < length) {
        mem_free(parcel);
        parcel = mem_alloc(sizeof(*parcel) + length);
        *parcel = (struct pipe_parcel){.owner = self, .capacity = length};
    }
    if (length > 0)
        memcpy(parcel->room, message->data.data, length);
    parcel->stage = stage;
    parcel->message = *message;
    parcel->message.data.data = parcel->room;
    return parcel;
}

void pipe_parcel_free(struct pipe_parcel *parcel)
{
    if (parcel == NULL)
        return;
    if (!is_bulk(parcel->owner, parcel->capacity) || !pipe_parcels_push(&parcel->owner->spares, SPARES_MAX, parcel))
        mem_free(parcel);
}

/* ── for the thread that has the link ────────────────────────────────────────────────────────────────────────── */

static void on_sent(void *parcel, enum status status)
{
    (void)status; /* the link reports the loss of the peer */
    pipe_parcel_free(parcel);
}

/* False: the link is full, and the parcel is still the caller's. One for a lost stage is dropped: the pipe is about to fail. */
static bool hand_over(struct pipe_link *self, struct pipe_parcel *parcel)
{
    const struct link_message *message = &parcel->message;
    if (message->kind == KIND_ACTIVATIONS && self->fabric.next.peer != NULL) {
        pipe_fabric_send(self, parcel);
        return true;
    }
    const bool lends = is_bulk(self, message->data.length);
    const struct link_send send = {.kind = message->kind,
                                   .tag = message->tag,
                                   .at = message->at,
                                   .data = message->data,
                                   .copy = !lends,
                                   .done = lends ? on_sent : NULL,
                                   .context = parcel};
    struct link_peer *peer = self->data.peers[parcel->stage];
    const enum status status = peer != NULL ? link_send(peer, &send) : STATUS_CLOSED;
    if (status == STATUS_FULL)
        return false;
    if (status != STATUS_OK || !lends)
        pipe_parcel_free(parcel);
    return true;
}

/* Gives the outbox to the link, as far as that has room. True: something is still to go out. */
static bool send_outbox(struct pipe_link *self)
{
    struct pipe_parcel *parcel =
        self->pump.refused != NULL ? self->pump.refused : pipe_parcels_pop(self, &self->outbox);
    while (parcel != NULL && hand_over(self, parcel))
        parcel = pipe_parcels_pop(self, &self->outbox);
    self->pump.refused = parcel;
    return link_busy(self->data.link);
}

static bool has_work(const struct pipe_link *self)
{
    const bool sends = self->outbox.count > 0 || self->pump.refused != NULL || link_busy(self->data.link);
    return sends || self->pump.expects_bulk;
}

void pipe_pump_loop(void *argument)
{
    struct pipe_link *self = argument;
    struct pipe_pump *pump = &self->pump;
    pthread_mutex_lock(&self->mutex);
    while (!pump->ends) {
        if (!pump->is_on) {
            pthread_cond_wait(&pump->started, &self->mutex);
            continue;
        }
        pthread_mutex_unlock(&self->mutex);
        const bool is_busy = send_outbox(self);
        (void)link_wait(self->data.link, is_busy ? BUSY_TURN_US : TURN_US, 0);
        pthread_mutex_lock(&self->mutex);
        pump->is_on = has_work(self);
        pthread_cond_signal(&pump->turned);
    }
    pthread_mutex_unlock(&self->mutex);
}

/* ── for the computing thread ────────────────────────────────────────────────────────────────────────────────── */

static void wake_pump(struct pipe_link *self)
{
    pthread_mutex_lock(&self->mutex);
    self->pump.is_on = true;
    pthread_mutex_unlock(&self->mutex);
    pthread_cond_signal(&self->pump.started);
    link_wake(self->data.link);
}

void pipe_pump_wait(struct pipe_link *self, uint64_t timeout_us)
{
    if (!self->pump.is_on) {
        pthread_mutex_unlock(&self->mutex);
        (void)link_wait(self->data.link, timeout_us, self->config.spin_us);
        pthread_mutex_lock(&self->mutex);
    } else if (timeout_us > 0) {
        pthread_cond_wait(&self->pump.turned, &self->mutex);
    }
}

enum status pipe_pump_send(struct pipe_link *self, unsigned stage, const struct link_message *message,
                           struct error *error)
{
    pthread_mutex_lock(&self->mutex);
    while (self->outbox.count == OUTBOX_MAX && !atomic_load(&self->failed))
        pipe_pump_wait(self, TURN_US); /* the link drops a peer that reads nothing for PATIENCE_US */
    const bool has_link = !self->pump.is_on;
    pthread_mutex_unlock(&self->mutex);
    if (atomic_load(&self->failed))
        return pipe_link_take_failure(self, error);
    CHECK(pipe_parcels_push(&self->outbox, OUTBOX_MAX, pipe_parcel_new(self, stage, message)));
    bool needs_pump = true;
    if (has_link && !is_bulk(self, message->data.length))
        needs_pump = send_outbox(self);
    if (needs_pump)
        wake_pump(self);
    return STATUS_OK;
}

void pipe_pump_expect(struct pipe_link *self, size_t bytes)
{
    pthread_mutex_lock(&self->mutex);
    self->pump.expects_bulk = is_bulk(self, bytes);
    pthread_mutex_unlock(&self->mutex);
    if (is_bulk(self, bytes))
        wake_pump(self);
}

void pipe_pump_stop(struct pipe_link *self)
{
    if (self->pump.thread == NULL)
        return;
    pthread_mutex_lock(&self->mutex);
    self->pump.ends = true;
    pthread_mutex_unlock(&self->mutex);
    wake_pump(self);
    pool_thread_join(self->pump.thread);
    (void)send_outbox(self); /* the next stage has plans that need it */
    pipe_parcel_free(self->pump.refused);
}
