/* http: where clients come: the listener, its connections (conn.h), and the core's actions, which name an exchange by its
 * number and find their way to the connection that carries it. One that is gone makes an action do nothing. */
#include "router/shell/http.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/log.h"
#include "base/mem.h"
#include "router/shell/conn.h"

enum {
    LAST_WORD_US = 1000000, /* at the router's end: who has just been answered may be sending again */
    KEPT_US = 16000000,     /* … where nobody waits for it: clients themselves mostly use no older ones */
};

uint64_t http_silence_us_max(const struct http *http)
{
    const uint64_t idle_us = (uint64_t)http->shell->options.idle_s * 1000000;
    if (!http->shell->stopping) {
        return idle_us;
    }
    return http->shell->succeeded ? MIN_OF(idle_us, (uint64_t)KEPT_US) : LAST_WORD_US;
}

/* ---- the core's actions ------------------------------------------------------------------------------------------ */

static struct exchange *find(const struct http *http, uint64_t request)
{
    return map_get_u64(&http->exchanges, request);
}

void http_take_body(struct http *http, uint64_t request, uint64_t tenant)
{
    struct exchange *exchange = find(http, request);
    if (exchange != NULL) {
        exchange->tenant = tenant;
        exchange->carrier->take_body(exchange);
    }
}

void http_take_piece(struct http *http, uint64_t request)
{
    struct exchange *exchange = find(http, request);
    if (exchange != NULL) {
        if (!exchange->in_pieces) {
            body_begin(&exchange->body, loop_now_us(&http->shell->loop));
        }
        exchange->in_pieces = exchange->wants_piece = true;
        exchange->carrier->take_piece(exchange);
    }
}

struct buf http_give_body(struct http *http, uint64_t request)
{
    struct exchange *exchange = find(http, request);
    struct buf none;
    buf_init(&none, 0);
    return exchange != NULL ? exchange->carrier->give_body(exchange) : none;
}

void http_change_headers(struct http *http, const struct router_action *action, struct bytes line)
{
    struct exchange *exchange = find(http, action->target);
    if (exchange == NULL) {
        return;
    }
    if (action->kind == ROUTER_KEEP_HEADERS) {
        exchange->headers_kept = exchange->headers.length;
    } else if (action->kind == ROUTER_DROP_HEADERS) {
        exchange->headers.length = MIN_OF(exchange->headers.length, exchange->headers_kept);
    } else {
        buf_append_bytes(&exchange->headers, line);
    }
}

void http_answer(struct http *http, const struct router_action *action, struct bytes body)
{
    struct exchange *exchange = find(http, action->target);
    if (exchange == NULL) {
        return;
    }
    char headers[256] = "";
    openai_retry_headers(action->http_status, action->retry_after_s, headers, sizeof(headers));
    int length = (int)strlen(headers);
    if (action->allow != NULL) {
        length += snprintf(headers + length, sizeof(headers) - (size_t)length, "Allow: %s\r\n", action->allow);
    }
    if (action->http_status == 401) {
        (void)snprintf(headers + length, sizeof(headers) - (size_t)length, "WWW-Authenticate: Bearer\r\n");
    }
    const struct exchange_answer answer = {
        .status = action->http_status, .content_type = action->content_type, .body = body, .headers = headers};
    exchange->tenant = action->tenant;
    exchange->carrier->answer(exchange, &answer);
}

void http_stream_begin(struct http *http, const struct router_action *action)
{
    struct exchange *exchange = find(http, action->target);
    if (exchange != NULL) {
        exchange->carrier->stream_begin(exchange, action->content_type, action->content_length);
    }
}

void http_stream_data(struct http *http, uint64_t request, struct bytes data, bool may_wait)
{
    struct exchange *exchange = find(http, request);
    if (exchange != NULL) {
        exchange->carrier->stream_data(exchange, data, may_wait);
    }
}

void http_stream_end(struct http *http, uint64_t request)
{
    struct exchange *exchange = find(http, request);
    if (exchange != NULL) {
        exchange->carrier->stream_end(exchange);
    }
}

void http_abort(struct http *http, uint64_t request)
{
    struct exchange *exchange = find(http, request);
    if (exchange != NULL) {
        exchange->carrier->abort(exchange);
    }
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static enum status take_certificate(struct http *http, struct error *error)
{
    struct tls_side *tls = NULL;
    char expires[32];
    const enum status status = tls_server_open(&http->shell->options.tls, &tls, error);
    if (status != STATUS_OK) {
        return status;
    }
    const time_t expires_s = (time_t)tls_server_expires_s(tls);
    struct tm parts;
    (void)strftime(expires, sizeof(expires), "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&expires_s, &parts));
    LOG_I("router", "certificate", "file=%s expires=%s", log_quoted(http->shell->options.tls.certificate), expires);
    http->shell->certificate_end_s = (uint64_t)expires_s;
    metric_set(http->expires, (double)expires_s);
    wire_port_set_tls(&http->port, tls);
    return STATUS_OK;
}

void http_reload(struct http *http)
{
    struct error error = {0};
    if (http->shell->options.tls.certificate != NULL && take_certificate(http, &error) != STATUS_OK) {
        LOG_E("router", "certificate_refused", "detail=%s", log_quoted(error.text)); /* the old one stays */
    }
}

static void incoming(void *context, struct tcp *tcp)
{
    struct http *http = context;
    if (http->conns_count < (size_t)http->shell->options.connections_max) { /* else it is not taken: closed */
        conn_open(http, tcp);
    }
}

enum status http_listen(struct http *http, struct error *error)
{
    struct shell *shell = http->shell;
    const struct tcp_listen_config config = {
        .host = shell->host,
        .port = shell->port,
        .reuse_port = shell->options.reuse_port,
        .queue_max = CONN_QUEUE_BYTES_MAX,
        .context = http,
        .incoming = incoming,
    };
    const enum status status = tcp_listen(&shell->loop, &config, &http->listener, error);
    if (status == STATUS_OK) {
        shell->port = tcp_listener_port(http->listener);
    }
    return status;
}

enum status http_open(struct shell *shell, struct http **out, struct error *error)
{
    struct http *http = mem_new(struct http);
    http->shell = shell;
    list_init(&http->conns);
    buf_init(&http->piece, CONN_ANSWER_BYTES_MAX);
    map_init(&http->exchanges, 2 * (size_t)shell->options.connections_max);
    bodies_init(&http->bodies, (uint64_t)shell->options.bodies_mib_max << 20);
    list_init(&http->conversations.lanes);
    http->conversations.bytes_max = ((size_t)shell->options.turns_mib << 20) / 12;
    wire_port_init(&http->port, &shell->loop);
    http->open = metrics_gauge(shell->metrics, "shoal_connections", "open HTTP connections", NULL, NULL);
    http->refused = metrics_counter(shell->metrics, "shoal_http_refused_total",
                                    "requests rejected as malformed, too large or too slow", NULL, NULL);
    for (enum http2_fault fault = HTTP2_FINE + 1; fault < HTTP2_FAULTS; fault++) {
        http->faults[fault] =
            metrics_counter(shell->metrics, "shoal_http2_ended_total",
                            "HTTP/2 connections closed for client misbehaviour", "reason", http2_fault_name(fault));
    }
    enum status status = STATUS_OK;
    if (shell->options.tls.certificate != NULL) {
        http->expires =
            metrics_gauge(shell->metrics, "shoal_certificate_expires_seconds",
                          "expiry time of the TLS certificate, in seconds since the Unix epoch", NULL, NULL);
        status = take_certificate(http, error);
    }
    if (status != STATUS_OK) {
        http_close(http);
        return status;
    }
    *out = http;
    return STATUS_OK;
}

void http_stop_listening(struct http *http)
{
    if (http->listener != NULL) {
        if (http->shell->stopping && !http->shell->succeeded) { /* a successor shares the backlog */
            tcp_listener_drain(http->listener);
        }
        tcp_listener_close(http->listener);
        http->listener = NULL;
    }
}

bool http_is_over(const struct http *http)
{
    return http->conns_count == 0;
}

void http_tick(struct http *http)
{
    uint64_t now_us = loop_now_us(&http->shell->loop);
    for (struct body *body; (body = bodies_resume(&http->bodies, now_us)) != NULL;) {
        struct exchange *exchange = CONTAINER_OF(body, struct exchange, body);
        exchange->carrier->read_on(exchange);
    }
    LIST_FOR_EACH (node, &http->conns) {
        struct conn *conn = LIST_ENTRY(node, struct conn, node);
        conn->kind->check_time(conn, now_us);
    }
}

static void http_gone(void *memory)
{
    struct http *http = memory;
    map_free(&http->exchanges);
    buf_free(&http->piece);
    mem_free(http);
}

void http_close(struct http *http)
{
    http_stop_listening(http);
    LIST_FOR_EACH (node, &http->conns) {
        struct conn *conn = LIST_ENTRY(node, struct conn, node);
        conn->kind->close(conn);
    }
    wire_port_close(&http->port);
    loop_release(&http->shell->loop, http, http_gone);
}
