/* net/http/http1_pool: calls to one server, on connections that are kept open between them.
 *
 *   open ─▶ BUSY ──release──▶ ENDING ──the answer's end──▶ IDLE ──open──▶ BUSY
 *             └─close─▶ gone ◀───┴──── HTTP1_POOL_IDLE_US ───┘
 *
 * A server may close an idle connection just when a request is on its way. Three rules make that harmless:
 * - Connections are idle for less time than servers commonly allow.
 * - None is reused until one has stayed open for HTTP1_POOL_PROOF_US, at first and after the server has closed one.
 * - A request that the server has not read (http1_call_repeat) goes out again on a new connection, and the caller hears
 *   only of that one. Any other is never repeated.
 *
 * The last connection to become idle is used first, so their number follows that of the calls. Loop's thread only. */
#ifndef SHOAL_NET_HTTP_HTTP1_POOL_H
#define SHOAL_NET_HTTP_HTTP1_POOL_H

#include "base/list.h"
#include "net/http/http1_client.h"

enum { HTTP1_POOL_IDLE_US = 1000000, HTTP1_POOL_PROOF_US = 100000 };

struct http1_pool {
    struct loop *loop;
    struct list ending, idle; /* the latest first */
    bool is_trusted;          /* the server keeps connections open */
};

struct http1_pooled;

void http1_pool_init(struct http1_pool *pool, struct loop *loop);
/* Closes what has waited too long: with UINT64_MAX, all but the busy ones. Call it several times a second. */
void http1_pool_tick(struct http1_pool *pool, uint64_t now_us);

/* As http1_call_open. Without keeps_alive, the call has a connection of its own. Address, host, bearer and headers must outlive it. */
struct http1_pooled *http1_pool_open(struct http1_pool *pool, const struct http1_call_config *config);
/* Each ends a call, and no callback follows. Closing stops a server that still works on it; release one that it has finished. */
void http1_pool_close(struct http1_pooled *pooled);
void http1_pool_release(struct http1_pooled *pooled);

#endif
