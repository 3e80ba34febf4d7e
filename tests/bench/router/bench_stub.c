/* bench_stub IDENTITY MEMBERS ENGINE_PORT HTTP_PORT TOKENS STEP_US: what stands behind everybody in router.py.
 *
 * It computes nothing. To a router it is the engine of tiny/0 in epoch 10, to a proxy a server of OpenAI's chats, and both get
 * answers of TOKENS tokens. With STEP_US 0 an answer comes whole and at once. Otherwise every answer gets one token in each step
 * of that length, as from a batch; over HTTP these are events of the size that a router writes. Runs until it is killed. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/list.h"
#include "base/mem.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/http/http1.h"
#include "net/tcp.h"
#include "proto/proto.h"

enum { EPOCH = 10, STREAMS_MAX = 4096, IDS_MAX = 256, CONTEXT = 1 << 16, FIRST_ID = 1000, LOAD_MS = 100 };

#define HEAD "{\"id\":\"chatcmpl-0123456789abcdef01234567\",\"created\":1800000000,\"model\":\"tiny\",\"object\":"

static const char models[] = "{\"object\":\"list\",\"data\":[{\"id\":\"tiny\",\"object\":\"model\"}]}";
static const char whole[] =
    HEAD "\"chat.completion\",\"choices\":[{\"index\":0,\"finish_reason\":\"length\",\"message\":{\"role\":"
         "\"assistant\",\"content\":\"Winston Smith slipped quickly through the glass doors\"}}],\"usage\":{"
         "\"prompt_tokens\":220,\"completion_tokens\":8,\"total_tokens\":228}}";
static const char event[] =
    "data: " HEAD "\"chat.completion.chunk\",\"system_fingerprint\":\"fp_0123456789abcdef\",\"choices\":[{\"index\":0,"
    "\"delta\":{\"content\":\" word\"},\"logprobs\":null,\"finish_reason\":null}]}\n\n";

static const char last_event[] =
    "data: " HEAD "\"chat.completion.chunk\",\"choices\":[{\"index\":0,\"delta\":{},\"finish_reason\":\"length\"}],"
    "\"usage\":{\"prompt_tokens\":220,\"completion_tokens\":8,\"total_tokens\":228}}\n\ndata: [DONE]\n\n";

struct stream {
    uint64_t number, attempt, position, made;
};

struct client {
    struct list node;
    struct tcp *tcp;
    struct http1 *http1;
    uint64_t left; /* events of its answer */
};

static struct {
    struct loop loop;
    struct bus_server *server;
    uint64_t channel; /* of the router; 0: there is none */
    uint64_t tokens, step_us, next_step_us, steps, submits;
    struct stream streams[STREAMS_MAX];
    size_t streams_count;
    struct list clients;
    uint32_t ids[IDS_MAX];
    struct buf out;
} stub;

/* ---- as an engine */

static void send_message(enum proto_opcode opcode, const void *message)
{
    struct error error;
    buf_clear(&stub.out);
    CHECK(proto_encode(&stub.out, opcode, message, &error) == STATUS_OK);
    const enum status status = bus_server_send(stub.server, stub.channel, buf_bytes(&stub.out));
    CHECK(status == STATUS_OK || status == STATUS_CLOSED);
}

static void tell_load(struct loop_timer *timer)
{
    (void)timer;
    const struct proto_load load = {.epoch = EPOCH,
                                    .incarnation = 1,
                                    .step = stub.steps,
                                    .running = stub.streams_count,
                                    .step_token_s = 1e-6,
                                    .submits_uncounted = stub.submits + 1};
    send_message(PROTO_LOAD, &load);
}

static void finish(const struct stream *stream)
{
    const struct proto_finished end = {.epoch = EPOCH,
                                       .stream = stream->number,
                                       .attempt = stream->attempt,
                                       .reason = PROTO_FINISH_LENGTH,
                                       .completion_tokens = stream->made};
    send_message(PROTO_FINISHED, &end);
}

/* So many tokens for each stream. */
static void step_streams(size_t count)
{
    static struct proto_stream_tokens made[STREAMS_MAX];
    for (size_t i = 0; i < stub.streams_count; i++) {
        struct stream *stream = &stub.streams[i];
        made[i] = (struct proto_stream_tokens){.stream = stream->number,
                                               .attempt = stream->attempt,
                                               .position = stream->position + stream->made,
                                               .ids = stub.ids + stream->made % (IDS_MAX - count + 1),
                                               .ids_count = count,
                                               .cached_told = stream->made == 0};
        stream->made += count;
    }
    if (stub.streams_count > 0) {
        send_message(PROTO_TOKENS,
                     &(struct proto_tokens){.epoch = EPOCH, .streams = made, .streams_count = stub.streams_count});
    }
    for (size_t i = stub.streams_count; i-- > 0;) {
        if (stub.streams[i].made >= stub.tokens) {
            finish(&stub.streams[i]);
            stub.streams[i] = stub.streams[--stub.streams_count];
        }
    }
    stub.steps++;
}

static void greet(uint64_t channel)
{
    static const uint8_t salt[32] = {1};
    const struct proto_hello hello = {.replica = BYTES_LITERAL("tiny/0"),
                                      .model = BYTES_LITERAL("tiny"),
                                      .epoch = EPOCH,
                                      .incarnation = 1,
                                      .class_id = 1,
                                      .context_tokens = CONTEXT,
                                      .pool_tokens = CONTEXT,
                                      .block_tokens = 16,
                                      .cache_salt = bytes_of(salt, sizeof(salt)),
                                      .features = PROTO_FEATURE_RULES | PROTO_FEATURE_SCORES | PROTO_FEATURE_KEEPS};
    stub.channel = channel;
    stub.submits = 0;
    send_message(PROTO_HELLO, &hello);
}

static void take_submit(const struct proto_submit *submit)
{
    CHECK(stub.streams_count < STREAMS_MAX);
    stub.submits++;
    stub.streams[stub.streams_count++] =
        (struct stream){.number = submit->stream, .attempt = submit->attempt, .position = submit->ids_count};
    if (stub.step_us == 0) {
        step_streams(stub.tokens);
    }
}

static void frame_came(void *context, const struct bus_peer *peer, struct bytes frame)
{
    struct arena arena;
    struct proto_message message;
    struct error error;
    (void)context;
    arena_init(&arena, PROTO_FRAME_BYTES_MAX);
    CHECK(proto_decode(frame, &arena, &message, &error) == STATUS_OK);
    if (message.opcode == PROTO_ATTACH) {
        greet(peer->channel);
    } else if (message.opcode == PROTO_KV_SNAPSHOT_ASK) {
        send_message(PROTO_KV_SNAPSHOT, &(struct proto_kv_snapshot){.epoch = EPOCH, .generation = 1, .parts = 1});
    } else if (message.opcode == PROTO_SUBMIT) {
        take_submit(&message.any.submit);
    }
    arena_free(&arena);
}

/* ---- as a server of chats */

static void write_out(const struct client *client)
{
    const enum status status = tcp_write(client->tcp, buf_bytes(&stub.out));
    CHECK(status == STATUS_OK || status == STATUS_CLOSED);
}

static void bytes_came(void *context, struct bytes data)
{
    struct client *client = context;
    enum http1_result result = http1_feed(client->http1, data);
    result = result == HTTP1_HEAD ? http1_skip_body(client->http1) : result;
    if (result == HTTP1_BAD) { /* SMG tries gRPC, too */
        tcp_close(client->tcp);
    }
    if (result != HTTP1_REQUEST) {
        return;
    }
    const bool lists = bytes_is(http1_target(client->http1), "/v1/models"); /* SMG routes only to listed models */
    const bool streams = stub.step_us > 0 && !lists;
    const struct http1_answer answer = {.status = 200,
                                        .content_type = streams ? "text/event-stream" : "application/json",
                                        .keep_alive = true,
                                        .chunked = streams,
                                        .body = streams ? (struct bytes){0} : bytes_of_text(lists ? models : whole)};
    buf_clear(&stub.out);
    http1_write_answer(&stub.out, &answer);
    write_out(client);
    client->left = streams ? stub.tokens : 0;
    CHECK(http1_next(client->http1) == HTTP1_MORE);
}

static void step_clients(void)
{
    LIST_FOR_EACH (node, &stub.clients) {
        struct client *client = LIST_ENTRY(node, struct client, node);
        if (client->left == 0) {
            continue;
        }
        buf_clear(&stub.out);
        http1_write_chunk(&stub.out, bytes_of_text(event));
        if (--client->left == 0) {
            http1_write_chunk(&stub.out, bytes_of_text(last_event));
            http1_write_last_chunk(&stub.out);
        }
        write_out(client);
    }
}

static void client_ended(void *context)
{
    tcp_close(((struct client *)context)->tcp);
}

static void client_closed(void *context)
{
    struct client *client = context;
    list_remove(&client->node);
    http1_free(client->http1);
    mem_free(client);
}

static void client_came(void *context, struct tcp *tcp)
{
    static const struct tcp_events events = {.received = bytes_came, .ended = client_ended, .closed = client_closed};
    struct client *client = mem_new(struct client);
    (void)context;
    *client = (struct client){.tcp = tcp, .http1 = http1_new(64 << 20)};
    list_push_back(&stub.clients, &client->node);
    tcp_start(tcp, &events, client);
}

/* ---- both */

/* Timers have whole milliseconds: steps keep their pace on average. */
static void step_if_due(struct loop_timer *timer)
{
    (void)timer;
    const uint64_t now_us = loop_now_us(&stub.loop);
    if (now_us >= stub.next_step_us) {
        stub.next_step_us = MAX_OF(stub.next_step_us + stub.step_us, now_us - 10 * stub.step_us);
        step_streams(1);
        step_clients();
    }
}

static enum status listen_to_both(char **words, struct error *error)
{
    static struct identity identity;
    struct members members;
    struct bus *bus;
    struct tcp_listener *listener;
    char endpoint[64];
    (void)snprintf(endpoint, sizeof(endpoint), "tcp://127.0.0.1:%s", words[3]);
    const struct bus_server_config engine = {.endpoint = endpoint,
                                             .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                             .queue_max = 1 << 16,
                                             .bundles = true,
                                             .received = frame_came};
    const struct tcp_listen_config http = {
        .port = (uint16_t)strtoul(words[4], NULL, 10), .backlog = 4096, .queue_max = 64 << 20, .incoming = client_came};
    enum status status;
    if ((status = identity_read(words[1], &identity, error)) != STATUS_OK ||
        (status = members_read(words[2], &members, error)) != STATUS_OK ||
        (status = loop_init(&stub.loop, error)) != STATUS_OK ||
        (status = bus_open(&stub.loop, &identity.keys, &bus, error)) != STATUS_OK ||
        (status = bus_serve(bus, &engine, &stub.server, error)) != STATUS_OK) {
        return status;
    }
    members_allow(&members, bus, 1U << MEMBER_ROUTER);
    return tcp_listen(&stub.loop, &http, &listener, error);
}

int main(int count, char **words)
{
    static struct loop_timer load, step;
    struct error error = {0};
    if (count != 7) {
        (void)fprintf(stderr, "usage: bench_stub IDENTITY MEMBERS ENGINE_PORT HTTP_PORT TOKENS STEP_US\n");
        return 2;
    }
    stub.tokens = strtoull(words[5], NULL, 10);
    stub.step_us = strtoull(words[6], NULL, 10);
    CHECK(crypto_init() == STATUS_OK && stub.tokens > 0 && (stub.step_us > 0 || stub.tokens <= IDS_MAX));
    for (uint32_t i = 0; i < IDS_MAX; i++) {
        stub.ids[i] = FIRST_ID + i;
    }
    list_init(&stub.clients);
    buf_init(&stub.out, PROTO_FRAME_BYTES_MAX);
    if (listen_to_both(words, &error) != STATUS_OK) {
        (void)fprintf(stderr, "bench_stub: %s\n", error.text);
        return 1;
    }
    loop_timer_init(&stub.loop, &load, NULL, tell_load);
    loop_timer_start(&load, LOAD_MS, LOAD_MS);
    if (stub.step_us > 0) {
        loop_timer_init(&stub.loop, &step, NULL, step_if_due);
        loop_timer_start(&step, 1, 1);
    }
    loop_run(&stub.loop);
    return 0;
}
