/* bench/shell/client: streaming requests to one server, any number at a time, each on a connection of its own.
 *
 * Connections are reused, as the clients of real users do; otherwise each first token would include a handshake. A server
 * may close an idle connection just as a request sets out on it. Only such a request is sent again, and its time still
 * counts from when it was due. Loop's thread only. */
#ifndef SHOAL_BENCH_SHELL_CLIENT_H
#define SHOAL_BENCH_SHELL_CLIENT_H

#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "bench/response.h"
#include "bench/summary.h"
#include "net/http/http1_client.h"
#include "net/loop.h"

struct client {
    /* To be set by the owner. */
    struct loop *loop;
    uint64_t origin_us; /* on the loop's clock: what samples count from */
    double timeout_s;   /* the longest silence within a request */
    void *context;
    void (*ended)(void *context, size_t number, const struct response *response); /* must not send or close */
    void (*heard)(void *context, uint64_t now_us); /* after each piece of a response; may send. NULL: none */
    /* To be read: */
    size_t open_count;
    uint64_t resent;
    /* Private: */
    size_t open_max;
    struct list open, idle;
    struct loop_timer sweep;
};

void client_init(struct client *client);
/* Cancels the open requests. The memory must live on until the loop has run once more, or is closed. */
void client_close(struct client *client);

uint64_t client_now_us(const struct client *client);
/* `sample` has what is known so far; sent_us is set here. `ended` gets `number`, at once if no connection is left. What
 * `call` points to must outlive the request, but for its body. */
void client_send(struct client *client, const struct http1_call_config *call, size_t number,
                 const struct sample *sample);
/* How many open requests have missed the target already. */
size_t client_count_misses(const struct client *client, const struct summary_target *target);

#endif
