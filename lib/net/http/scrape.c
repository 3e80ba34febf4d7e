/* scrape: see scrape.h. A connection is READING until its request is there, may be WAITING for its page, and is then ANSWERED: net/tcp sees to its end. */
#include "net/http/scrape.h"

#include <stdio.h>
#include <string.h>

#include "base/file.h"
#include "base/list.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "net/address.h"
#include "net/http/http1.h"
#include "net/tcp.h"

enum { REQUEST_MS = 10000, BACKLOG = 64 };

struct scrape {
    struct loop *loop;
    struct scrape_config config;
    struct tcp_listener *listener;
    struct list conns;
    size_t conns_count;
};

struct scrape_conn {
    struct list node;
    struct scrape *scrape; /* NULL: it was closed */
    struct tcp *tcp;
    struct http1 *http1; /* NULL: ANSWERED */
    struct loop_timer deadline;
    bool has_asked; /* a whole request came: anything else is garbage */
    bool is_waiting, head_only;
};

enum status scrape_check(const char *address, struct error *error)
{
    struct address parsed;
    return address_read("--metrics", address, &parsed, error);
}

/* ---- a connection ------------------------------------------------------------------------------------------------ */

static void send_answer(struct scrape_conn *conn, const struct http1_answer *answer)
{
    struct buf out;
    buf_init(&out, SCRAPE_PAGE_BYTES_MAX + HTTP_HEAD_BYTES_MAX);
    http1_write_answer(&out, answer);
    const enum status status = tcp_write(conn->tcp, buf_bytes(&out));
    buf_free(&out);
    loop_timer_stop(&conn->deadline);
    http1_free(conn->http1);
    conn->http1 = NULL;
    if (status == STATUS_OK) {
        tcp_close_after_write(conn->tcp);
    } else {
        tcp_close(conn->tcp); /* it has gone */
    }
}

static void send_text(struct scrape_conn *conn, unsigned status, const char *text, const char *extra)
{
    const struct http1_answer answer = {
        .status = status, .content_type = "text/plain", .body = bytes_of_text(text), .extra_headers = extra};
    send_answer(conn, &answer);
}

static void send_page(struct scrape_conn *conn, bool head_only)
{
    const struct scrape_config *config = &conn->scrape->config;
    struct buf page;
    buf_init(&page, SCRAPE_PAGE_BYTES_MAX);
    config->print(config->context, &page);
    const struct http1_answer answer = {
        .status = 200, .content_type = "text/plain; version=0.0.4", .body = buf_bytes(&page), .head_only = head_only};
    if (page.overflow) {
        send_text(conn, 500, "The metrics page is too large.\n", NULL);
    } else {
        send_answer(conn, &answer);
    }
    buf_free(&page);
}

static void send_probe(struct scrape_conn *conn, const char *problem, bool head_only)
{
    char body[128];
    /* lint: allow own-json: problem is NULL, or a constant without characters that JSON escapes */
    (void)snprintf(body, sizeof(body), "{\"status\":\"%s\"}", problem != NULL ? problem : "ok");
    const struct http1_answer answer = {.status = problem != NULL ? 503 : 200,
                                        .content_type = "application/json",
                                        .body = bytes_of_text(body),
                                        .head_only = head_only};
    send_answer(conn, &answer);
}

static void answer_request(struct scrape_conn *conn, const struct http_request *request)
{
    const struct scrape_config *config = &conn->scrape->config;
    const bool head_only = bytes_equal(request->method, BYTES_LITERAL("HEAD"));
    struct bytes path = request->target;
    const uint8_t *query = memchr(path.data, '?', path.length);
    path.length = query != NULL ? (size_t)(query - path.data) : path.length;
    const bool is_page = bytes_equal(path, BYTES_LITERAL("/metrics"));
    const bool is_ready = config->lacks != NULL && bytes_equal(path, BYTES_LITERAL("/ready"));
    const bool is_member = config->is_refused != NULL && bytes_equal(path, BYTES_LITERAL("/member"));
    if (!is_page && !is_ready && !is_member && !bytes_equal(path, BYTES_LITERAL("/health"))) {
        send_text(conn, 404, "Not found. Use /metrics or /health.\n", NULL);
    } else if (!head_only && !bytes_equal(request->method, BYTES_LITERAL("GET"))) {
        send_text(conn, 405, "Use GET.\n", "Allow: GET, HEAD\r\n");
    } else if (is_page && config->gather != NULL && config->gather(config->context)) {
        conn->is_waiting = true;
        conn->head_only = head_only;
        loop_timer_start(&conn->deadline, REQUEST_MS, 0);
    } else if (is_page) {
        send_page(conn, head_only);
    } else if (is_ready) {
        send_probe(conn, config->lacks(config->context), head_only);
    } else {
        send_probe(conn, is_member && *config->is_refused ? "not a member" : NULL, head_only);
    }
}

static void conn_received(void *context, struct bytes data)
{
    struct scrape_conn *conn = context;
    if (conn->has_asked || conn->http1 == NULL) {
        return;
    }
    switch (http1_feed(conn->http1, data)) {
    case HTTP1_MORE:
        break;
    case HTTP1_HEAD:
        send_text(conn, 413, "A request body is not allowed.\n", NULL);
        break;
    case HTTP1_REQUEST:
        conn->has_asked = true;
        answer_request(conn, http1_request(conn->http1));
        break;
    case HTTP1_BAD:
        send_text(conn, http1_error_status(conn->http1), "This is not an HTTP request.\n", NULL);
        break;
    }
}

static void conn_ended(void *context)
{
    struct scrape_conn *conn = context;
    if (!conn->is_waiting) { /* a client may close its half once it has asked */
        tcp_close(conn->tcp);
    }
}

static void conn_freed(void *memory)
{
    struct scrape_conn *conn = memory;
    http1_free(conn->http1);
    mem_free(conn);
}

static void conn_closed(void *context)
{
    struct scrape_conn *conn = context;
    if (conn->scrape != NULL) {
        list_remove(&conn->node);
        conn->scrape->conns_count--;
        garbage_add(GARBAGE_CONNECTION, !conn->has_asked);
        loop_timer_close(&conn->deadline);
    }
    loop_release(conn->deadline.context, conn, conn_freed);
}

static void deadline_passed(struct loop_timer *timer)
{
    struct scrape_conn *conn = CONTAINER_OF(timer, struct scrape_conn, deadline);
    tcp_close(conn->tcp);
}

static void incoming(void *context, struct tcp *tcp)
{
    static const struct tcp_events events = {.received = conn_received, .ended = conn_ended, .closed = conn_closed};
    struct scrape *scrape = context;
    if (scrape->conns_count == SCRAPE_CONNS_MAX) {
        garbage_add(GARBAGE_CONNECTION, 1);
        return; /* not taken: closed */
    }
    struct scrape_conn *conn = mem_new(struct scrape_conn);
    conn->scrape = scrape;
    conn->tcp = tcp;
    conn->http1 = http1_new(0);
    list_push_back(&scrape->conns, &conn->node);
    scrape->conns_count++;
    loop_timer_init(scrape->loop, &conn->deadline, scrape->loop, deadline_passed);
    loop_timer_start(&conn->deadline, REQUEST_MS, 0);
    tcp_start(tcp, &events, conn);
}

/* ---- the server -------------------------------------------------------------------------------------------------- */

/* For others on this machine, since a free port can't be known before. */
static void tell_address(const struct scrape *scrape, const char *host)
{
    char text[ADDRESS_TEXT_MAX];
    struct error error = {0};
    if (scrape->config.state == NULL) {
        return;
    }
    const bool is_v6 = strchr(host, ':') != NULL;
    (void)snprintf(text, sizeof(text), "%s%s%s:%u", is_v6 ? "[" : "", host, is_v6 ? "]" : "",
                   (unsigned)scrape_port(scrape));
    char *path = file_join(scrape->config.state, "metrics");
    if (file_write_atomic(path, bytes_of_text(text), 0600, &error) != STATUS_OK) {
        LOG_W("metrics", "address_unwritable", "detail=%s", log_quoted(error.text));
    }
    mem_free(path);
}

struct scrape *scrape_open(struct loop *loop, const struct scrape_config *config)
{
    struct address address;
    struct error error = {0};
    if (config->address == NULL) {
        return NULL;
    }
    struct scrape *scrape = mem_new(struct scrape);
    scrape->loop = loop;
    scrape->config = *config;
    list_init(&scrape->conns);
    enum status status = address_read("--metrics", config->address, &address, &error);
    if (status == STATUS_OK) {
        const struct tcp_listen_config listen = {.host = address.host,
                                                 .port = address.port,
                                                 .backlog = BACKLOG,
                                                 .queue_max = SCRAPE_PAGE_BYTES_MAX + HTTP_HEAD_BYTES_MAX,
                                                 .context = scrape,
                                                 .incoming = incoming};
        status = tcp_listen(loop, &listen, &scrape->listener, &error);
    }
    if (status != STATUS_OK) {
        LOG_E("metrics", "no_metrics", "address=%s detail=%s", log_quoted(config->address), log_quoted(error.text));
        mem_free(scrape);
        return NULL;
    }
    tell_address(scrape, address.host);
    LOG_I("metrics", "listens", "address=%s port=%u", log_quoted(config->address), (unsigned)scrape_port(scrape));
    return scrape;
}

void scrape_gathered(struct scrape *scrape)
{
    LIST_FOR_EACH (node, &scrape->conns) {
        struct scrape_conn *conn = LIST_ENTRY(node, struct scrape_conn, node);
        if (conn->is_waiting) {
            conn->is_waiting = false;
            send_page(conn, conn->head_only);
        }
    }
}

uint16_t scrape_port(const struct scrape *scrape)
{
    return tcp_listener_port(scrape->listener);
}

void scrape_close(struct scrape *scrape)
{
    if (scrape == NULL) {
        return;
    }
    tcp_listener_close(scrape->listener);
    LIST_FOR_EACH (node, &scrape->conns) {
        struct scrape_conn *conn = LIST_ENTRY(node, struct scrape_conn, node);
        list_remove(&conn->node);
        conn->scrape = NULL;
        loop_timer_close(&conn->deadline);
        tcp_close(conn->tcp);
    }
    loop_release(scrape->loop, scrape, mem_free);
}
