/* net/http/http1_client.c: see http1_client.h. http_parser reads the answer. */
#include "net/http/http1_client.h"

#include <errno.h>
#include <http_parser.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"

enum { READ_BYTES = 64 << 10, BACKLOG_RETRY_MS = 5, HTTP_PORT = 80, HTTPS_PORT = 443 };

struct http1_call {
    struct loop *loop;
    struct http1_call_config config;
    union {
        struct sockaddr any;
        struct sockaddr_un local;
        struct sockaddr_in inet;
        struct sockaddr_in6 inet6;
    } address;
    uv_pipe_t stream;        /* takes any stream socket */
    struct tls *tls;         /* NULL: plain HTTP */
    struct loop_timer timer; /* connects again, or reports `failure` */
    struct error failure;
    struct buf request;    /* at most until the answer begins */
    struct piece *sending; /* NULL: no write reads from `request` */
    http_parser parser;
    char header[48]; /* the beginning of the one that is being read, as NAME:VALUE */
    bool is_in_value;
    bool is_over; /* no callback is due any more */
    bool is_reusable, is_reused;
    bool is_sealed, is_reset;
};

struct piece {
    uv_write_t write;
    struct http1_call *call;
    struct buf bytes;
};

static void end(struct http1_call *call, const struct error *error)
{
    if (!call->is_over) {
        call->is_over = true;
        uv_read_stop((uv_stream_t *)&call->stream);
        call->config.ended(call->config.context, call->parser.status_code, error);
    }
}

static void add_to_header(struct http1_call *call, const char *data, size_t length)
{
    const size_t used = strlen(call->header);
    snprintf(call->header + used, sizeof(call->header) - used, "%.*s", (int)length, data);
}

/* OpenAI sends both forms, and the one in milliseconds is exact. A date counts as no header. */
static int end_header(http_parser *parser)
{
    struct http1_call *call = parser->data;
    uint64_t *retry_ms = call->config.retry_ms;
    const bool is_in_ms = strncasecmp(call->header, "retry-after-ms:", strlen("retry-after-ms:")) == 0;
    if (is_in_ms || (strncasecmp(call->header, "retry-after:", strlen("retry-after:")) == 0 && *retry_ms == 0)) {
        const double number = strtod(strchr(call->header, ':') + 1, NULL);
        *retry_ms = number > 0 ? (uint64_t)MIN_OF(is_in_ms ? number : 1000 * number, 1e12) : 0;
    }
    call->header[0] = '\0';
    call->is_in_value = false;
    return 0;
}

static int on_header_name(http_parser *parser, const char *data, size_t length)
{
    struct http1_call *call = parser->data;
    if (call->is_in_value) {
        (void)end_header(parser);
    }
    add_to_header(call, data, length);
    return 0;
}

static int on_header_value(http_parser *parser, const char *data, size_t length)
{
    struct http1_call *call = parser->data;
    add_to_header(call, ":", !call->is_in_value);
    add_to_header(call, data, length);
    call->is_in_value = true;
    return 0;
}

static int on_body(http_parser *parser, const char *data, size_t length)
{
    struct http1_call *call = parser->data;
    call->config.received(call->config.context, parser->status_code, bytes_of(data, length));
    return call->is_over;
}

static int on_whole(http_parser *parser)
{
    struct http1_call *call = parser->data;
    call->is_reusable = call->config.keeps_alive && http_should_keep_alive(parser) &&
                        uv_stream_get_write_queue_size((uv_stream_t *)&call->stream) == 0;
    end(call, NULL);
    return 1;
}

static void on_allocate(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    static _Thread_local char memory[READ_BYTES];
    (void)handle;
    (void)suggested;
    *out = uv_buf_init(memory, sizeof(memory));
}

static bool never_connected(ssize_t uv_status)
{
    return uv_status == UV_ECONNREFUSED || uv_status == UV_EHOSTUNREACH || uv_status == UV_ENETUNREACH;
}

static void end_unconnected(struct http1_call *call, ssize_t uv_status)
{
    (void)error_set_errno(&call->failure, STATUS_UNREACHABLE, (int)-uv_status, "can't connect");
    end(call, &call->failure);
}

/* A failure shows in what is read: a server may answer before it has taken the whole request. But a connection that was never
 * made tells why only once, to whoever touches it first. */
static void on_written(uv_write_t *write, int status)
{
    struct piece *piece = CONTAINER_OF(write, struct piece, write);
    struct http1_call *call = piece->call;
    call->is_reset |= status == UV_EPIPE || status == UV_ECONNRESET;
    call->sending = call->sending == piece ? NULL : call->sending;
    if (never_connected(status)) {
        end_unconnected(call, status);
    }
    buf_free(&piece->bytes);
    mem_free(piece);
}

static void send_piece(struct http1_call *call, struct piece *piece, struct bytes bytes)
{
    const uv_buf_t data = uv_buf_init((char *)bytes.data, (unsigned)bytes.length);
    piece->call = call;
    if (data.len == 0 || uv_write(&piece->write, (uv_stream_t *)&call->stream, &data, 1, on_written) != 0) {
        on_written(&piece->write, 0);
    }
}

/* Takes the bytes. */
static void send_bytes(struct http1_call *call, struct buf *bytes)
{
    struct piece *piece = mem_new(struct piece);
    piece->bytes = *bytes;
    buf_init(bytes, 0);
    send_piece(call, piece, buf_bytes(&piece->bytes));
}

/* A write that still reads from it frees it at its end. */
static void drop_request(struct http1_call *call)
{
    if (call->sending != NULL) {
        call->sending->bytes = call->request;
        call->sending = NULL;
        buf_init(&call->request, 0);
    }
    buf_free(&call->request);
}

/* `has_ended`: nothing follows, which also ends a body without a length. */
static void parse(struct http1_call *call, struct bytes text, bool has_ended)
{
    static const http_parser_settings plain = {.on_body = on_body, .on_message_complete = on_whole};
    static const http_parser_settings with_headers = {.on_header_field = on_header_name,
                                                      .on_header_value = on_header_value,
                                                      .on_headers_complete = end_header,
                                                      .on_body = on_body,
                                                      .on_message_complete = on_whole};
    const http_parser_settings *settings = call->config.retry_ms != NULL ? &with_headers : &plain;
    if (text.length > 0) {
        drop_request(call);
        (void)http_parser_execute(&call->parser, settings, (const char *)text.data, text.length);
    }
    const enum http_errno parsed = HTTP_PARSER_ERRNO(&call->parser);
    if (parsed != HPE_OK) {
        (void)error_set(&call->failure, STATUS_CORRUPT, "the answer is not HTTP: %s", http_errno_description(parsed));
        end(call, &call->failure);
    } else if (has_ended) {
        (void)http_parser_execute(&call->parser, settings, NULL, 0);
    }
}

/* Goes on with the handshake, sends the request after it, and reads the answer. True: the session is over. */
static bool feed_tls(struct http1_call *call, struct bytes data)
{
    struct buf text;
    struct buf out;
    buf_init(&text, INT32_MAX);
    buf_init(&out, INT32_MAX);
    enum status status = tls_feed(call->tls, data, &text, &out, &call->failure);
    if (status == STATUS_OK && !call->is_sealed && tls_is_ready(call->tls)) {
        status = tls_seal(call->tls, buf_bytes(&call->request), &out);
        call->is_sealed = true;
    }
    send_bytes(call, &out);
    if (status != STATUS_OK && !call->is_sealed) {
        call->failure.status = STATUS_UNREACHABLE;
        error_prefix(&call->failure, "the TLS handshake failed");
        end(call, &call->failure);
    }
    parse(call, buf_bytes(&text), status == STATUS_CLOSED);
    buf_free(&text);
    return status != STATUS_OK;
}

static void on_read(uv_stream_t *stream, ssize_t length, const uv_buf_t *data)
{
    struct http1_call *call = stream->data;
    const struct bytes bytes = bytes_of(data->base, length > 0 ? (size_t)length : 0);
    bool is_closed = length < 0;
    call->is_reset |= length == UV_ECONNRESET || length == UV_EPIPE;
    if (call->tls == NULL) {
        parse(call, bytes, length == UV_EOF);
    } else if (length > 0) {
        is_closed = feed_tls(call, bytes);
    }
    call->is_reusable &= !is_closed;
    if (never_connected(length)) {
        end_unconnected(call, length);
    } else if (is_closed && !call->is_over) {
        (void)error_set(&call->failure, STATUS_CLOSED, "the connection closed before the answer was complete");
        end(call, &call->failure);
    }
}

static void fail_soon(struct http1_call *call, int errno_value)
{
    (void)error_set_errno(&call->failure, STATUS_UNREACHABLE, errno_value, "can't connect");
    loop_timer_start(&call->timer, 0, 0);
}

static void send_and_keep(struct http1_call *call)
{
    const uv_buf_t all = uv_buf_init((char *)call->request.data, (unsigned)call->request.length);
    const int result = uv_try_write((uv_stream_t *)&call->stream, &all, 1);
    const size_t taken = result > 0 ? (size_t)result : 0;
    call->sending = mem_new(struct piece);
    send_piece(call, call->sending, bytes_of(all.base + taken, all.len - taken));
}

static void send_request(struct http1_call *call)
{
    CHECK(uv_read_start((uv_stream_t *)&call->stream, on_allocate, on_read) == 0);
    if (call->tls != NULL) {
        CHECK(!feed_tls(call, (struct bytes){0})); /* a client speaks first */
    } else if (call->is_reused) {
        send_and_keep(call);
    } else {
        send_bytes(call, &call->request);
    }
}

static void dial(struct http1_call *call)
{
    const socklen_t length = call->config.port == 0 ? sizeof(call->address.local) : sizeof(call->address.inet6);
    const int fd = socket(call->address.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        fail_soon(call, errno);
        return;
    }
    const int failed = connect(fd, &call->address.any, length) == 0 || errno == EINPROGRESS ? 0 : errno;
    if (failed != 0) {
        close(fd);
        if (failed == EAGAIN) { /* a Unix socket doesn't wait for room in the backlog as TCP does */
            loop_timer_start(&call->timer, BACKLOG_RETRY_MS, 0);
        } else {
            fail_soon(call, failed);
        }
        return;
    }
    if (call->config.port != 0) { /* the end of a long request must not wait for an acknowledgement */
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    }
    CHECK(uv_pipe_open(&call->stream, fd) == 0);
    send_request(call);
}

static void on_timer(struct loop_timer *timer)
{
    struct http1_call *call = timer->context;
    if (call->failure.status != STATUS_OK) {
        end(call, &call->failure);
    } else {
        dial(call);
    }
}

static bool set_address(struct http1_call *call, const char *address, uint16_t port)
{
    struct sockaddr_un *local = &call->address.local;
    if (port != 0) {
        return uv_ip4_addr(address, port, &call->address.inet) == 0 ||
               uv_ip6_addr(address, port, &call->address.inet6) == 0;
    }
    local->sun_family = AF_UNIX;
    return (size_t)snprintf(local->sun_path, sizeof(local->sun_path), "%s", address) < sizeof(local->sun_path);
}

static const char *host_of(const struct http1_call_config *config)
{
    return config->host != NULL ? config->host : config->port != 0 ? config->address : "localhost";
}

/* The request takes over the body's memory. */
static void put_body_behind(struct buf *head, struct buf *body)
{
    struct buf request = *body;
    buf_init(body, body->max);
    request.max = head->max;
    CHECK(buf_reserve(&request, head->length) != NULL);
    memmove(request.data + head->length, request.data, request.length);
    memcpy(request.data, head->data, head->length);
    request.length += head->length;
    buf_free(head);
    *head = request;
}

static struct buf request_of(const struct http1_call_config *config)
{
    struct buf request, *out = &request;
    buf_init(out, INT32_MAX);
    const char *host = host_of(config);
    const bool is_v6 = strchr(host, ':') != NULL;
    buf_printf(out, "%s %s HTTP/1.1\r\nHost: %s%s%s", config->body.length > 0 ? "POST" : "GET", config->path,
               is_v6 ? "[" : "", host, is_v6 ? "]" : "");
    if (config->port != 0 && config->port != (config->tls != NULL ? HTTPS_PORT : HTTP_PORT)) {
        buf_printf(out, ":%u", config->port);
    }
    buf_append_text(out, config->keeps_alive ? "\r\n" : "\r\nConnection: close\r\n");
    if (config->bearer != NULL && config->bearer[0] != '\0') {
        buf_printf(out, "Authorization: Bearer %s\r\n", config->bearer);
    }
    buf_append_text(out, config->headers != NULL ? config->headers : "");
    if (config->body.length > 0) {
        buf_printf(out, "Content-Type: %s\r\nContent-Length: %zu\r\n",
                   config->content_type != NULL ? config->content_type : "application/json", config->body.length);
    }
    buf_append_text(out, "\r\n");
    if (config->body_buf != NULL && config->body.length > 0) {
        put_body_behind(out, config->body_buf);
    } else {
        buf_append_bytes(out, config->body);
    }
    CHECK(!out->overflow);
    return request;
}

/* Takes the request. */
static void prepare(struct http1_call *call, const struct http1_call_config *config, struct buf request)
{
    call->config = *config;
    call->failure.status = STATUS_OK;
    call->is_over = call->is_reusable = call->is_sealed = false;
    call->request = request;
    http_parser_init(&call->parser, HTTP_RESPONSE);
    call->parser.data = call;
}

static struct http1_call *open_with(struct loop *loop, const struct http1_call_config *config, struct buf request)
{
    struct http1_call *call = mem_new(struct http1_call);
    call->loop = loop;
    prepare(call, config, request);
    call->tls = config->tls != NULL ? tls_new(config->tls, host_of(config)) : NULL;
    CHECK(uv_pipe_init(&loop->uv, &call->stream, 0) == 0);
    call->stream.data = call;
    loop_timer_init(loop, &call->timer, call, on_timer);
    if (set_address(call, config->address, config->port)) {
        dial(call);
    } else {
        fail_soon(call, EINVAL);
    }
    return call;
}

struct http1_call *http1_call_open(struct loop *loop, const struct http1_call_config *config)
{
    return open_with(loop, config, request_of(config));
}

bool http1_call_is_idle(const struct http1_call *call)
{
    int fd;
    char byte;
    /* Between two answers a server has nothing to say but that it is closing. */
    return call->is_reusable && uv_fileno((const uv_handle_t *)&call->stream, &fd) == 0 &&
           recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

static bool was_unread(const struct http1_call *call)
{
    int fd, unacknowledged = 0;
    char byte;
    if (call->request.length == 0 || uv_fileno((const uv_handle_t *)&call->stream, &fd) != 0) {
        return false;
    }
    return call->is_reset || (ioctl(fd, SIOCOUTQ, &unacknowledged) == 0 && unacknowledged > 0) ||
           (recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == ECONNRESET); /* after TLS has said goodbye */
}

struct http1_call *http1_call_repeat(struct http1_call *call)
{
    if (!call->is_reused || !was_unread(call)) {
        return NULL;
    }
    struct http1_call *next = open_with(call->loop, &call->config, call->request);
    buf_init(&call->request, 0);
    http1_call_close(call);
    return next;
}

bool http1_call_again(struct http1_call *call, const struct http1_call_config *config)
{
    if (!http1_call_is_idle(call)) {
        return false;
    }
    prepare(call, config, request_of(config));
    call->is_reused = true;
    send_request(call);
    return true;
}

static void release(void *memory)
{
    struct http1_call *call = memory;
    tls_free(call->tls);
    buf_free(&call->request);
    mem_free(call);
}

void http1_call_close(struct http1_call *call)
{
    call->is_over = true;
    loop_timer_close(&call->timer);
    uv_close((uv_handle_t *)&call->stream, NULL);
    loop_release(call->loop, call, release);
}
