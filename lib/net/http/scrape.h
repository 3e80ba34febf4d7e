/* net/http/scrape: a small HTTP server beside a program's work, for those who watch it: GET /metrics, and the probes /health,
 * /ready and /member.
 *
 * It runs on the program's own loop and can't hold it: a page is made at once, and goes out as its reader takes it. Each
 * connection has one request, of a head without a body, and 10 s for it; the answer has 10 s more. SCRAPE_CONNS_MAX may
 * be open; whoever comes beyond that is closed. Loop's thread only. */
#ifndef SHOAL_NET_HTTP_SCRAPE_H
#define SHOAL_NET_HTTP_SCRAPE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "net/loop.h"

enum { SCRAPE_CONNS_MAX = 16, SCRAPE_PAGE_BYTES_MAX = 64 << 20 };

struct scrape;

struct scrape_config {
    const char *address; /* HOST:PORT; port 0: a free one; NULL: nobody shall ask */
    const char *state;   /* the program's folder: its file "metrics" says where that is; NULL: nobody needs to know */
    void *context;
    void (*print)(void *context, struct buf *out); /* the page of /metrics, in Prometheus' text format */
    bool (*gather)(void *context);                 /* before a page; true: it waits for scrape_gathered. May be NULL */
    const char *(*lacks)(void *context);           /* why /ready fails, or NULL. Without it there is no /ready */
    const bool *is_refused;                        /* by the coordinators: /member fails. NULL: there is no /member */
};

/* What --metrics says. INVALID: it is not an address. */
MUST_CHECK enum status scrape_check(const char *address, struct error *error);
/* NULL without an address, and where it can't be had: that is logged, and no reason for a program not to do its work. */
struct scrape *scrape_open(struct loop *loop, const struct scrape_config *config);
/* Sends the pages that wait. Within 10 s of `gather`, and not from within it. */
void scrape_gathered(struct scrape *scrape);
uint16_t scrape_port(const struct scrape *scrape);
void scrape_close(struct scrape *scrape); /* NULL: nothing */

#endif
