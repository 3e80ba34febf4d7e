/* router_submits: see router_submits.h. */
#include "router/streams/router_submits.h"

#include <string.h>

#include "base/check.h"
#include "base/recall.h"
#include "router/admission/router_overload.h"
#include "router/request/record.h"

enum { STRIDE_IDS = RECALL_STRIDE_BYTES / sizeof(uint32_t), KNOWN_IDS_MIN = 4096 };
enum { STEP_BYTES = 8 << 20, UNCONFIRMED_BYTES = 32 << 20 };
enum {
    BODY_PIECE_BYTES = 256 << 10
}; /* encryption copies a piece twice, and one of this size stays in the CPU's cache */

bool submits_may_send(const struct router *router, const struct stream *stream, const struct replica *replica)
{
    const struct passed_body *body = stream_body(stream);
    const bool is_short = body != NULL && body->bytes.length <= ROUTER_SHORT_BODY_BYTES;
    return !stream->request->has_files ||
           (router->actions->payload.length < STEP_BYTES && (is_short || replica->image_bytes < UNCONFIRMED_BYTES));
}

void submits_send_file(struct router *router, const struct stream *stream, struct replica *replica,
                       struct proto_image message)
{
    const struct bytes file = message.data;
    const size_t piece_bytes = stream_body(stream) != NULL ? BODY_PIECE_BYTES : IMAGE_PIECE_BYTES;
    replica->image_bytes += file.length;
    replica->image_submit = replica->submits + 1;
    for (size_t at = 0; at < file.length; at += message.data.length) {
        message.data = bytes_of(file.data + at, MIN_OF(file.length - at, piece_bytes));
        replica_send(replica, &stream->request->residency, PROTO_IMAGE, &message, router->actions);
    }
}

static uint64_t queued_per_replica(const struct router *router, const struct stream *stream)
{
    const struct queue *queue = router_queue(router, stream_model(stream));
    if (queue == NULL) {
        return 0;
    }
    const size_t count = queue->account.all.waiting;
    const size_t replicas = count > 0 ? fleet_serving(&router->fleet, stream_model(stream)) : 0;
    return replicas > 0 ? count / replicas : 0;
}

void submits_send(struct router *router, struct stream *stream, struct replica *replica, uint64_t uncached_tokens,
                  const struct proto_submit *whole)
{
    struct proto_submit message = *whole;
    struct record_note note;
    message.beside_tokens = overload_beside_tokens(router, stream);
    message.deadline_ms = overload_left_ms(router, stream);
    record_attach(stream, &message, &note);
    stream->request->path->submit(router, stream, replica, &message);
    uint8_t name[RECALL_NAME_BYTES], key[sizeof(stream->request->keys.salted)];
    memcpy(key, stream->request->keys.salted, sizeof(key));
    prefix_renew_key(key, replica->cache_generation);
    message.cache_key = bytes_of(key, sizeof(key));
    const struct fair_claim *claim = &stream->hold.seat.claim;
    message.tier = 1 + (uint64_t)claim->tier;
    message.key = claim->key;
    message.key_streams = stream->hold.seat.key != NULL ? stream->hold.seat.key->seats : 0;
    message.weight = claim->weight;
    message.pauses = claim->pauses;
    message.paused_ms = stream->queue.paused_us / 1000;
    message.waited_ms = (router->now_us - stream->hold.came_us) / 1000;
    const size_t cached = message.ids_count - MIN_OF(uncached_tokens, message.ids_count);
    const size_t known = MIN_OF(cached, stream->chain.resumed * PREFIX_BLOCK_TOKENS) / STRIDE_IDS * STRIDE_IDS;
    if (message.attempt == 1 && known >= KNOWN_IDS_MIN && (replica->features & PROTO_FEATURE_KNOWN_IDS) != 0) {
        recall_name(message.cache_key, bytes_of(message.ids, known * sizeof(*message.ids)), name);
        message.known_name = bytes_of(name, sizeof(name));
        message.known_ids = known;
        message.ids += known;
        message.ids_count -= known;
    }
    message.queued_behind = queued_per_replica(router, stream);
    replica_send(replica, &stream->request->residency, PROTO_SUBMIT, &message, router->actions);
    buf_free(&note.record);
    replica->submits++;
}

bool submits_lacked_ids(const struct proto_refused *refused)
{
    return refused->attempt == 1 && bytes_equal(refused->status, bytes_of_text(status_name(STATUS_NOT_FOUND)));
}
