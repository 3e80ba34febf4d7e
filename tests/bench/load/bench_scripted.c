/* bench_scripted TTFT_US TPOT_US SLOTS JITTER: a server of OpenAI's chats whose delays are known to the microsecond.
 *
 * An answer's first token comes TTFT_US after its request got one of SLOTS (0: any number), and each further one TPOT_US
 * later. With JITTER, both are multiplied for each request by a random factor from 1 - JITTER to 1 + JITTER. A prompt has a
 * token for each space in the request. Prints its port, and runs until it is killed. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/rng.h"
#include "net/http/http1.h"
#include "net/tcp.h"

#define HEAD                                                                                                           \
    "data: {\"id\":\"chatcmpl-0123456789abcdef01234567\",\"created\":1800000000,\"model\":\"scripted\",\"object\":"    \
    "\"chat.completion.chunk\",\"system_fingerprint\":\"fp_0123456789abcdef\",\"choices\":["

static const char role[] = HEAD "{\"index\":0,\"delta\":{\"role\":\"assistant\",\"content\":\"\"}}]}\n\n";
static const char token[] =
    HEAD "{\"index\":0,\"delta\":{\"content\":\" word\"},\"logprobs\":null,\"finish_reason\":null}]}\n\n";
static const char ending[] = HEAD "{\"index\":0,\"delta\":{},\"finish_reason\":\"length\"}]}\n\n" HEAD "],\"usage\":";

struct client {
    struct list node; /* while it gets an answer */
    struct tcp *tcp;
    struct http1 *http1;
    uint64_t next_us, gap_us;
    unsigned long prompt_tokens, tokens, sent;
};

static struct {
    struct loop loop;
    struct loop_poll alarm;
    int alarm_fd;
    uint64_t alarm_us;
    double ttft_us, tpot_us, jitter;
    uint64_t *free_us; /* by slot */
    size_t slots;
    struct rng rng;
    struct list answering;
    struct buf out, text;
} server;

static void wake_by(uint64_t at_us)
{
    if (at_us < server.alarm_us) {
        const struct itimerspec when = {.it_value = {(time_t)(at_us / 1000000), (long)(at_us % 1000000 * 1000)}};
        CHECK(timerfd_settime(server.alarm_fd, TFD_TIMER_ABSTIME, &when, NULL) == 0);
        server.alarm_us = at_us;
    }
}

static void write_out(const struct client *client)
{
    const enum status status = tcp_write(client->tcp, buf_bytes(&server.out));
    CHECK(status == STATUS_OK || status == STATUS_CLOSED);
    buf_clear(&server.out);
}

static void send_token(struct client *client)
{
    http1_write_chunk(&server.out, BYTES_LITERAL(token));
    client->next_us += client->gap_us;
    if (++client->sent == client->tokens) {
        buf_clear(&server.text);
        buf_printf(&server.text, "%s{\"prompt_tokens\":%lu,\"completion_tokens\":%lu,\"total_tokens\":%lu}}\n\n",
                   ending, client->prompt_tokens, client->tokens, client->prompt_tokens + client->tokens);
        buf_append_text(&server.text, "data: [DONE]\n\n");
        http1_write_chunk(&server.out, buf_bytes(&server.text));
        http1_write_last_chunk(&server.out);
        list_remove(&client->node);
    }
}

static void on_alarm(struct loop_poll *poll)
{
    uint64_t expirations;
    (void)poll;
    if (read(server.alarm_fd, &expirations, sizeof(expirations)) < 0) {
        return;
    }
    const uint64_t now_us = loop_now_us(&server.loop);
    uint64_t next_us = server.alarm_us = UINT64_MAX;
    LIST_FOR_EACH (node, &server.answering) {
        struct client *client = LIST_ENTRY(node, struct client, node);
        if (client->next_us <= now_us) {
            while (client->sent < client->tokens && client->next_us <= now_us) {
                send_token(client);
            }
            write_out(client);
        }
        next_us = client->sent < client->tokens ? MIN_OF(next_us, client->next_us) : next_us;
    }
    wake_by(next_us);
}

/* When an answer that takes so long begins: first come, first served. */
static uint64_t take_slot(uint64_t now_us, uint64_t length_us)
{
    if (server.slots == 0) {
        return now_us;
    }
    uint64_t *slot = server.free_us;
    for (size_t i = 1; i < server.slots; i++) {
        slot = server.free_us[i] < *slot ? &server.free_us[i] : slot;
    }
    *slot = MAX_OF(*slot, now_us) + length_us;
    return *slot - length_us;
}

static void begin_answer(struct client *client, struct bytes body, uint64_t now_us)
{
    static const char field[] = "_tokens\":"; /* max_tokens or max_completion_tokens */
    const char *length = memmem(body.data, body.length, field, strlen(field));
    const double factor = 1 + server.jitter * (2 * rng_unit(&server.rng) - 1);
    const uint64_t first_us = (uint64_t)(server.ttft_us * factor);
    client->tokens = length != NULL ? MAX_OF(strtoul(length + strlen(field), NULL, 10), 1U) : 1;
    client->sent = client->prompt_tokens = 0;
    for (size_t i = 0; i < body.length; i++) {
        client->prompt_tokens += body.data[i] == ' ';
    }
    client->gap_us = (uint64_t)(server.tpot_us * factor);
    client->next_us = take_slot(now_us, first_us + (client->tokens - 1) * client->gap_us) + first_us;
    list_push_back(&server.answering, &client->node);
    wake_by(client->next_us);
    http1_write_answer(&server.out,
                       &(struct http1_answer){
                           .status = 200, .content_type = "text/event-stream", .keep_alive = true, .chunked = true});
    http1_write_chunk(&server.out, BYTES_LITERAL(role));
}

static void on_received(void *context, struct bytes data)
{
    struct client *client = context;
    const uint64_t now_us = loop_now_us(&server.loop);
    enum http1_result result = http1_feed(client->http1, data);
    result = result == HTTP1_HEAD ? http1_keep_body(client->http1) : result;
    CHECK(result != HTTP1_BAD);
    if (result != HTTP1_REQUEST) {
        return;
    }
    const struct bytes body = http1_request(client->http1)->body;
    if (body.length > 0) {
        begin_answer(client, body, now_us);
    } else {
        http1_write_answer(&server.out,
                           &(struct http1_answer){.status = 200,
                                                  .content_type = "application/json",
                                                  .keep_alive = true,
                                                  .body = BYTES_LITERAL("{\"data\":[{\"id\":\"scripted\"}]}")});
    }
    write_out(client);
    CHECK(http1_next(client->http1) == HTTP1_MORE);
}

static void on_ended(void *context)
{
    struct client *client = context;
    list_remove(&client->node);
    tcp_close(client->tcp);
}

static void on_closed(void *context)
{
    struct client *client = context;
    http1_free(client->http1);
    mem_free(client);
}

static void on_incoming(void *context, struct tcp *tcp)
{
    static const struct tcp_events events = {.received = on_received, .ended = on_ended, .closed = on_closed};
    struct client *client = mem_new(struct client);
    (void)context;
    *client = (struct client){.tcp = tcp, .http1 = http1_new(16 << 20)};
    list_init(&client->node);
    tcp_start(tcp, &events, client);
}

int main(int count, char **words)
{
    if (count != 5) {
        (void)fputs("usage: bench_scripted TTFT_US TPOT_US SLOTS JITTER\n", stderr);
        return 2;
    }
    struct error error;
    struct tcp_listener *listener;
    server.ttft_us = strtod(words[1], NULL);
    server.tpot_us = strtod(words[2], NULL);
    server.slots = strtoul(words[3], NULL, 10);
    server.jitter = strtod(words[4], NULL);
    server.free_us = mem_new_array(uint64_t, server.slots);
    server.alarm_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK);
    server.alarm_us = UINT64_MAX;
    rng_init(&server.rng, (uint64_t)getpid());
    list_init(&server.answering);
    buf_init(&server.out, 64 << 20);
    buf_init(&server.text, 1 << 10);
    (void)file_raise_open_max();
    const struct tcp_listen_config config = {.backlog = 4096, .queue_max = 64 << 20, .incoming = on_incoming};
    CHECK(loop_init(&server.loop, &error) == STATUS_OK);
    CHECK(loop_poll_init(&server.loop, &server.alarm, server.alarm_fd, NULL, on_alarm, &error) == STATUS_OK);
    CHECK(tcp_listen(&server.loop, &config, &listener, &error) == STATUS_OK);
    printf("%u\n", tcp_listener_port(listener));
    (void)fflush(stdout);
    loop_run(&server.loop);
    return 0;
}
