/* shapes: see shapes.h. */
#include "router/records/shapes.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/mem.h"
#include "proto/relay.h"
#include "proto/settings.h"
#include "router/fleet/view.h"
#include "router/request/request.h"
#include "router/request/stream.h"

#define KEPT_US (86400 * UINT64_C(1000000))

enum { HASHES_MAX = 4096, ANSWER_SHAPES_MAX = 4096, WIRE_BYTES = 192, WIRE_HASH_BYTES = 5, SAMPLE_TOKENS = 64 };

/* As struct proto_shape, but smaller. */
struct shape {
    struct list node;
    uint64_t number, model, came_us, answer;
    uint32_t prompt_tokens, cached_tokens, output_tokens;
    uint32_t ttft_ms, total_ms, wake_ms;
    uint32_t replica, setup;
    uint16_t replicas, hashes_count, samples_count;
    uint8_t tenant_bytes;
    bool was_left, was_bought;
    char key[13];
    uint32_t hashes[]; /* then the samples, then the tenant's name */
};

#define SHAPE_OF(at) LIST_ENTRY(at, struct shape, node)

static size_t bytes_of_shape(const struct shape *shape)
{
    return sizeof(*shape) + ((size_t)shape->hashes_count + shape->samples_count) * sizeof(uint32_t) +
           shape->tenant_bytes;
}

static uint32_t *tenant_of(struct shape *shape)
{
    return shape->hashes + shape->hashes_count + shape->samples_count;
}

static uint64_t end_us(const struct shape *shape)
{
    return shape->came_us + UINT64_C(1000) * shape->total_ms;
}

void shapes_init(struct shapes *shapes, size_t bytes_max, uint64_t wall_us)
{
    *shapes = (struct shapes){.bytes_max = bytes_max, .complete_since_us = wall_us};
    list_init(&shapes->all);
}

static void forget(struct shapes *shapes, struct shape *shape)
{
    shapes->bytes -= bytes_of_shape(shape);
    shapes->complete_since_us = end_us(shape);
    list_remove(&shape->node);
    mem_free(shape);
}

void shapes_free(struct shapes *shapes)
{
    LIST_FOR_EACH (node, &shapes->all) {
        forget(shapes, SHAPE_OF(node));
    }
}

static uint64_t mark(const struct request *request, uint64_t hash)
{
    uint8_t text[sizeof(hash)];
    store_u64le(text, hash);
    return crypto_mark(request->keys.tenant_secret, bytes_of(text, sizeof(text)));
}

/* From the block's highest id on. A few tokens more or less before the block seldom change where that is in the text. */
static uint64_t sample_block(const struct stream *stream, size_t block, uint64_t seed)
{
    const uint32_t *ids = stream->ids.data;
    size_t at = block * SHAPE_BLOCK_TOKENS;
    for (size_t i = at + 1; i < (block + 1) * SHAPE_BLOCK_TOKENS; i++) {
        at = ids[i] > ids[at] ? i : at;
    }
    return hash_xx64(ids + at, MIN_OF(stream->prompt_tokens - at, (size_t)SAMPLE_TOKENS) * sizeof(*ids), seed);
}

/* Each hash stands for all tokens up to the end of its block, under one salt and one model or adapter. */
static void hash_blocks(const struct stream *stream, struct shape *shape)
{
    const struct request *request = stream->request;
    const uint64_t seed = hash_xx64(request->model, strlen(request->model), request->keys.salt);
    const size_t hashed = (size_t)shape->hashes_count * SHAPE_BLOCK_TOKENS;
    uint64_t chain = seed;
    for (size_t i = 0; i < shape->hashes_count; i++) {
        chain = hash_xx64(stream->ids.data + i * SHAPE_BLOCK_TOKENS, SHAPE_BLOCK_TOKENS * sizeof(uint32_t), chain);
        shape->hashes[i] = (uint32_t)mark(request, chain);
    }
    for (size_t i = 0; i < shape->samples_count; i++) {
        const size_t block = (size_t)shape->hashes_count - shape->samples_count + i;
        shape->hashes[shape->hashes_count + i] = (uint32_t)mark(request, sample_block(stream, block, seed));
    }
    const bool may_be_kept =
        request->path->is_cacheable && !request->shared.wants_no_copy && stream_has_one_answer(stream);
    if (may_be_kept && stream_within(stream)[0] == '\0') {
        shape->answer =
            mark(request, hash_xx64(stream->ids.data + hashed, (stream->ids.count - hashed) * sizeof(uint32_t), chain));
    }
}

static uint32_t ms_between(uint64_t from_us, uint64_t until_us)
{
    return (uint32_t)MIN_OF((until_us - MIN_OF(from_us, until_us)) / 1000, (uint64_t)UINT32_MAX);
}

static struct shape *shape_of(const struct stream *stream, uint64_t now_us)
{
    const struct request *request = stream->request;
    const uint64_t tokens = MIN_OF(MAX_OF(stream_input_tokens(stream), (uint64_t)1), (uint64_t)UINT32_MAX);
    const uint64_t hashed = stream_within(stream)[0] == '\0' ? MIN_OF(tokens, (uint64_t)stream->prompt_tokens) : 0;
    const uint32_t count = (uint32_t)MIN_OF(hashed / SHAPE_BLOCK_TOKENS, (uint64_t)HASHES_MAX);
    const struct shape head = {
        .came_us = request->access.came_wall_us,
        .prompt_tokens = (uint32_t)tokens,
        .cached_tokens = (uint32_t)MIN_OF(stream->cached_tokens, tokens),
        .output_tokens = (uint32_t)stream_new_tokens(stream),
        .ttft_ms = ms_between(request->arrived_us, request->access.first_us != 0 ? request->access.first_us : now_us),
        .total_ms = ms_between(request->arrived_us, now_us),
        .wake_ms = request->held_us != 0 ? ms_between(request->held_us, stream->queue.queued_us) : 0,
        .replica = (uint32_t)hash_xx64(request->access.replica, strlen(request->access.replica), 0),
        .hashes_count = (uint16_t)count,
        .samples_count = (uint16_t)(count - MIN_OF(stream->cached_tokens / SHAPE_BLOCK_TOKENS, (uint64_t)count)),
        .tenant_bytes = (uint8_t)strlen(request->account.whose.tenant),
        .was_bought = request_overflows(request)};
    struct shape *shape = mem_alloc_array(1, bytes_of_shape(&head));
    *shape = head;
    memcpy(shape->key, request->account.whose.key, sizeof(shape->key) - 1);
    memcpy(tenant_of(shape), request->account.whose.tenant, shape->tenant_bytes);
    hash_blocks(stream, shape);
    return shape;
}

/* What a provider has answered in a model's place is still that model's traffic. */
void shapes_add(struct shapes *shapes, const struct request *request, const struct view *view, bool was_left,
                uint64_t now_us)
{
    const struct proto_view_model *host =
        view_model(view, bytes_of_text(request_overflows(request) ? request->admission.instead_of : request->host));
    for (size_t i = 0; shapes->bytes_max > 0 && request->is_started && host != NULL && i < request->streams_count;
         i++) {
        const struct stream *stream = request->streams[i];
        if (stream->attempt == 0 || (stream_new_tokens(stream) == 0 && stream->vector == NULL)) {
            continue;
        }
        struct shape *shape = shape_of(stream, now_us);
        const uint64_t wall_us = end_us(shape);
        shape->number = ++shapes->last;
        shape->model = hash_xx64(host->name.data, host->name.length, 0);
        shape->setup = settings_setup(host, shape->was_bought ? host->version : stream->version);
        shape->replicas = (uint16_t)MIN_OF(view_placed(view, host), (size_t)SHAPE_REPLICAS_MAX);
        shape->was_left = was_left;
        shapes->bytes += bytes_of_shape(shape);
        list_push_back(&shapes->all, &shape->node);
        LIST_FOR_EACH (node, &shapes->all) {
            if (shapes->bytes <= shapes->bytes_max && end_us(SHAPE_OF(node)) + KEPT_US > wall_us) {
                break;
            }
            forget(shapes, SHAPE_OF(node));
        }
    }
}

enum status shapes_answer(const struct shapes *shapes, const struct proto_shapes_ask *ask, uint64_t wall_us,
                          struct buf *out, struct error *error)
{
    const uint64_t model = hash_xx64(ask->model.data, ask->model.length, 0);
    struct proto_shapes answer = {.complete_since_us = shapes->complete_since_us, .now_us = wall_us};
    const uint64_t bytes_most =
        ask->bytes > 0 ? MIN_OF(ask->bytes, (uint64_t)RELAY_ANSWER_BYTES_MAX) : RELAY_ANSWER_BYTES_MAX;
    ARRAY(struct proto_shape) told = {0};
    size_t bytes = WIRE_BYTES;
    if (shapes->bytes_max == 0) {
        return error_set(error, STATUS_UNSUPPORTED, "it records no traffic, since it has --traffic-mib 0");
    }
    for (struct list *node = shapes->all.prev; node != &shapes->all && answer.before == 0; node = node->prev) {
        struct shape *shape = SHAPE_OF(node);
        if (shape->model != model || (ask->before != 0 && shape->number >= ask->before)) {
            continue;
        }
        bytes += WIRE_BYTES + (size_t)WIRE_HASH_BYTES * ((size_t)shape->hashes_count + shape->samples_count);
        if ((bytes > bytes_most && told.count > 0) || told.count == ANSWER_SHAPES_MAX) {
            answer.before = shape->number + 1;
            continue;
        }
        *ARRAY_PUSH(&told) = (struct proto_shape){.came_us = shape->came_us,
                                                  .prompt_tokens = shape->prompt_tokens,
                                                  .cached_tokens = shape->cached_tokens,
                                                  .output_tokens = shape->output_tokens,
                                                  .ttft_ms = shape->ttft_ms,
                                                  .total_ms = shape->total_ms,
                                                  .wake_ms = shape->wake_ms,
                                                  .hashes = shape->hashes,
                                                  .hashes_count = shape->hashes_count,
                                                  .samples = shape->hashes + shape->hashes_count,
                                                  .samples_count = shape->samples_count,
                                                  .answer = shape->answer,
                                                  .tenant = bytes_of(tenant_of(shape), shape->tenant_bytes),
                                                  .key = bytes_of_text(shape->key),
                                                  .replica = shape->replica,
                                                  .replicas = shape->replicas,
                                                  .setup = shape->setup,
                                                  .was_left = shape->was_left,
                                                  .was_bought = shape->was_bought};
    }
    answer.shapes = told.items;
    answer.shapes_count = told.count;
    const enum status status = proto_encode(out, PROTO_SHAPES, &answer, error);
    ARRAY_FREE(&told);
    return status;
}
