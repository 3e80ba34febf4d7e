/* instant_engine IDENTITY MEMBERS PORT MODEL DIMENSIONS: an engine that computes nothing, for tests of a router's limits.
 *
 * It is the replica MODEL/0 in epoch 10, for one router. In each step, every stream gets one token, or else an embedding if
 * DIMENSIONS is not 0. It ignores grammars and images, and runs until it is killed. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "proto/proto.h"

enum { EPOCH = 10, SLOTS = 256, CONTEXT = 1 << 17, STEP_MS = 5, SCORES_MAX = 21, DIMENSIONS_MAX = 4096 };

struct stream {
    uint64_t number, attempt, position, end, scores;
};

static struct {
    struct bus_server *server;
    const char *model;
    uint64_t channel, steps, submits;
    struct stream streams[SLOTS];
    size_t count, dimensions;
    uint32_t ids[SCORES_MAX];
    float numbers[DIMENSIONS_MAX];
    struct buf out;
} engine;

static void send_message(enum proto_opcode opcode, const void *message)
{
    buf_clear(&engine.out);
    CHECK(proto_encode(&engine.out, opcode, message, NULL) == STATUS_OK);
    const enum status status = bus_server_send(engine.server, engine.channel, buf_bytes(&engine.out));
    CHECK(status == STATUS_OK || status == STATUS_CLOSED);
}

static void send_tokens(void)
{
    static struct proto_stream_tokens made[SLOTS];
    static struct proto_token_scores scores[SLOTS];
    for (size_t i = 0; i < engine.count; i++) {
        struct stream *stream = &engine.streams[i];
        scores[i] = (struct proto_token_scores){.ids = engine.ids,
                                                .ids_count = stream->scores,
                                                .logprobs = bytes_of(engine.numbers, stream->scores * sizeof(float))};
        made[i] = (struct proto_stream_tokens){.stream = stream->number,
                                               .attempt = stream->attempt,
                                               .position = stream->position++,
                                               .ids = engine.ids,
                                               .ids_count = 1,
                                               .scores = &scores[i],
                                               .scores_count = stream->scores > 0};
    }
    send_message(PROTO_TOKENS, &(struct proto_tokens){.epoch = EPOCH, .streams = made, .streams_count = engine.count});
}

static void step(struct loop_timer *timer)
{
    (void)timer;
    if (engine.count > 0 && engine.dimensions == 0) {
        send_tokens();
    }
    for (size_t i = engine.count; i-- > 0;) {
        struct stream *stream = &engine.streams[i];
        if (stream->position >= stream->end || engine.dimensions > 0) {
            const struct proto_finished end = {.epoch = EPOCH,
                                               .stream = stream->number,
                                               .attempt = stream->attempt,
                                               .reason = PROTO_FINISH_LENGTH,
                                               .embedding =
                                                   bytes_of(engine.numbers, engine.dimensions * sizeof(float))};
            send_message(PROTO_FINISHED, &end);
            *stream = engine.streams[--engine.count];
        }
    }
    const struct proto_load load = {.epoch = EPOCH,
                                    .incarnation = 1,
                                    .step = ++engine.steps,
                                    .running = engine.count,
                                    .step_token_s = 1e-6,
                                    .submits_end = engine.submits + 1 + SLOTS - engine.count,
                                    .submits_uncounted = engine.submits + 1};
    send_message(PROTO_LOAD, &load);
}

static void greet(uint64_t channel)
{
    static const uint8_t salt[32] = {1};
    char replica[64];
    (void)snprintf(replica, sizeof(replica), "%.60s/0", engine.model);
    const struct proto_hello hello = {.replica = bytes_of_text(replica),
                                      .model = bytes_of_text(engine.model),
                                      .epoch = EPOCH,
                                      .incarnation = 1,
                                      .class_id = 1,
                                      .context_tokens = CONTEXT,
                                      .pool_tokens = CONTEXT,
                                      .block_tokens = 16,
                                      .submits_end = 1 + SLOTS,
                                      .cache_salt = bytes_of(salt, sizeof(salt)),
                                      .features = PROTO_FEATURE_RULES | PROTO_FEATURE_SCORES | PROTO_FEATURE_IMAGES};
    engine.channel = channel;
    engine.submits = engine.count = 0;
    send_message(PROTO_HELLO, &hello);
}

static void on_frame(void *context, const struct bus_peer *peer, struct bytes frame)
{
    struct arena arena;
    struct proto_message message;
    (void)context;
    arena_init(&arena, PROTO_FRAME_BYTES_MAX);
    CHECK(proto_decode(frame, &arena, &message, NULL) == STATUS_OK);
    if (message.opcode == PROTO_ATTACH) {
        greet(peer->channel);
    } else if (message.opcode == PROTO_KV_SNAPSHOT_ASK) {
        send_message(PROTO_KV_SNAPSHOT, &(struct proto_kv_snapshot){.epoch = EPOCH, .generation = 1, .parts = 1});
    } else if (message.opcode == PROTO_SUBMIT) {
        const struct proto_submit *submit = &message.any.submit;
        CHECK(engine.count < SLOTS);
        engine.submits++;
        engine.streams[engine.count++] = (struct stream){submit->stream, submit->attempt, submit->ids_count,
                                                         submit->prompt_tokens + submit->max_tokens, submit->scores};
    }
    for (size_t i = 0; message.opcode == PROTO_CANCEL && i < engine.count; i++) {
        if (engine.streams[i].number == message.any.cancel.stream) {
            engine.streams[i] = engine.streams[--engine.count];
        }
    }
    arena_free(&arena);
}

int main(int count, char **words)
{
    static struct loop loop;
    static struct loop_timer timer;
    static struct identity identity;
    static struct members members;
    struct error error = {0};
    struct bus *bus = NULL;
    char endpoint[64];
    CHECK(count == 6 && crypto_init() == STATUS_OK);
    (void)snprintf(endpoint, sizeof(endpoint), "tcp://127.0.0.1:%.5s", words[3]);
    engine.model = words[4];
    engine.dimensions = strtoul(words[5], NULL, 10);
    CHECK(engine.dimensions <= DIMENSIONS_MAX);
    for (uint32_t i = 0; i < DIMENSIONS_MAX; i++) {
        engine.ids[i % SCORES_MAX] = 'f' + i % SCORES_MAX; /* letters, in the tiny model's vocabulary */
        engine.numbers[i] = -1.0F / (float)(7 + i % 100);
    }
    buf_init(&engine.out, PROTO_FRAME_BYTES_MAX);
    const struct bus_server_config config = {.endpoint = endpoint,
                                             .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                             .queue_max = 1 << 16,
                                             .bundles = true,
                                             .received = on_frame};
    if (identity_read(words[1], &identity, &error) != STATUS_OK ||
        members_read(words[2], &members, &error) != STATUS_OK || loop_init(&loop, &error) != STATUS_OK ||
        bus_open(&loop, &identity.keys, &bus, &error) != STATUS_OK ||
        bus_serve(bus, &config, &engine.server, &error) != STATUS_OK) {
        (void)fprintf(stderr, "instant_engine: %s\n", error.text);
        return 1;
    }
    members_allow(&members, bus, 1U << MEMBER_ROUTER);
    loop_timer_init(&loop, &timer, NULL, step);
    loop_timer_start(&timer, STEP_MS, STEP_MS);
    loop_run(&loop);
    return 0;
}
