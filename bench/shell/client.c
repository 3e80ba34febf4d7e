/* bench/shell/client.c: see client.h. */
#include "bench/shell/client.h"

#include "base/file.h"
#include "base/mem.h"
#include "bench/units.h"

enum {
    SWEEP_MS = 100,
    IDLE_US = 1000000,   /* shorter than any server's patience; llama-server ties a thread to each connection */
    CROSSED_US = 250000, /* a close that crossed the request comes within a round trip */
    OPEN_MAX = 100000,
    OTHER_FILES = 32
};

struct connection {
    struct list node; /* in `open`, or in `idle` with the last used first */
    struct client *client;
    struct http1_call *call;
    struct http1_call_config config;
    struct buf body; /* kept only while the request may have to be sent again */
    size_t number;
    struct response response;
};

uint64_t client_now_us(const struct client *client)
{
    return loop_now_us(client->loop) - client->origin_us;
}

static void drop(struct connection *connection)
{
    list_remove(&connection->node);
    http1_call_close(connection->call);
    mem_free(connection);
}

static void finish(struct connection *connection, unsigned status, const struct error *error)
{
    struct client *client = connection->client;
    buf_free(&connection->body);
    response_end(&connection->response, status, error, client_now_us(client));
    client->open_count--;
    client->ended(client->context, connection->number, &connection->response);
    if (error != NULL) {
        drop(connection);
    } else {
        list_remove(&connection->node);
        list_push_front(&client->idle, &connection->node);
    }
}

static void on_received(void *context, unsigned status, struct bytes data)
{
    struct connection *connection = context;
    const struct client *client = connection->client;
    const uint64_t now_us = client_now_us(client);
    response_feed(&connection->response, status, data, now_us);
    if (client->heard != NULL) {
        client->heard(client->context, now_us);
    }
}

static void on_ended(void *context, unsigned status, const struct error *error)
{
    struct connection *connection = context;
    struct client *client = connection->client;
    const bool has_crossed = connection->body.length > 0 && error != NULL && error->status == STATUS_CLOSED &&
                             status == 0 && client_now_us(client) - connection->response.heard_us < CROSSED_US;
    if (!has_crossed) {
        finish(connection, status, error);
        return;
    }
    client->resent++;
    http1_call_close(connection->call);
    connection->config.body = buf_bytes(&connection->body);
    connection->call = http1_call_open(client->loop, &connection->config);
    buf_free(&connection->body);
}

static void aim(struct connection *connection, const struct http1_call_config *call)
{
    connection->config = *call;
    connection->config.keeps_alive = true;
    connection->config.context = connection;
    connection->config.received = on_received;
    connection->config.ended = on_ended;
}

static struct connection *send_on_idle(struct client *client, const struct http1_call_config *call)
{
    LIST_FOR_EACH (node, &client->idle) {
        struct connection *connection = LIST_ENTRY(node, struct connection, node);
        aim(connection, call);
        if (http1_call_again(connection->call, &connection->config)) {
            list_remove(node);
            buf_init(&connection->body, call->body.length);
            buf_append_bytes(&connection->body, call->body);
            return connection;
        }
        drop(connection);
    }
    return NULL;
}

void client_send(struct client *client, const struct http1_call_config *call, size_t number,
                 const struct sample *sample)
{
    struct sample sent = *sample;
    sent.sent_us = client_now_us(client);
    if (client->open_count == client->open_max) {
        struct response response;
        struct error error;
        (void)error_set(&error, STATUS_LIMIT,
                        "%zu requests are open, which is all that this client can hold (ulimit -n)",
                        client->open_count);
        response_init(&response, &sent);
        response_end(&response, 0, &error, sent.sent_us);
        client->ended(client->context, number, &response);
        return;
    }
    struct connection *connection = send_on_idle(client, call);
    if (connection == NULL) {
        connection = mem_new(struct connection);
        connection->client = client;
        aim(connection, call);
        connection->call = http1_call_open(client->loop, &connection->config);
    }
    connection->number = number;
    response_init(&connection->response, &sent);
    list_push_back(&client->open, &connection->node);
    client->open_count++;
}

size_t client_count_misses(const struct client *client, const struct summary_target *target)
{
    const uint64_t now_us = client_now_us(client);
    size_t count = 0;
    LIST_FOR_EACH (node, &client->open) {
        struct sample sample = LIST_ENTRY(node, struct connection, node)->response.sample;
        sample.end_us = now_us;
        count += summary_is_miss(&sample, target);
    }
    return count;
}

static void on_sweep(struct loop_timer *timer)
{
    struct client *client = timer->context;
    const uint64_t now_us = client_now_us(client);
    LIST_FOR_EACH (node, &client->idle) {
        struct connection *connection = LIST_ENTRY(node, struct connection, node);
        if (now_us > connection->response.heard_us + IDLE_US) {
            drop(connection);
        }
    }
    LIST_FOR_EACH (node, &client->open) {
        struct connection *connection = LIST_ENTRY(node, struct connection, node);
        if ((double)(now_us - connection->response.heard_us) > client->timeout_s * 1e6) {
            struct error error;
            (void)error_set(&error, STATUS_TIMEOUT, "the server was silent for %s (--timeout)",
                            UNITS(client->timeout_s, UNIT_CLOCK));
            finish(connection, 0, &error);
        }
    }
}

void client_init(struct client *client)
{
    client->open_count = 0;
    client->resent = 0;
    client->open_max = MIN_OF(MAX_OF(file_raise_open_max(), OTHER_FILES + 1U) - OTHER_FILES, OPEN_MAX);
    list_init(&client->open);
    list_init(&client->idle);
    loop_timer_init(client->loop, &client->sweep, client, on_sweep);
    loop_timer_start(&client->sweep, SWEEP_MS, SWEEP_MS);
}

void client_close(struct client *client)
{
    LIST_FOR_EACH (node, &client->open) {
        finish(LIST_ENTRY(node, struct connection, node), 0, &(struct error){.status = STATUS_CANCELLED});
    }
    LIST_FOR_EACH (node, &client->idle) {
        drop(LIST_ENTRY(node, struct connection, node));
    }
    loop_timer_close(&client->sweep);
}
