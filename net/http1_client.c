/* net/http1_client.c: see http1_client.h. http_parser reads the answer. */
#include "net/http1_client.h"

#include <errno.h>
#include <http_parser.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"

enum { READ_BYTES = 64 << 10, BACKLOG_RETRY_MS = 5 };

struct http1_call {
    struct loop *loop;
    struct http1_call_config config;
    union {
        struct sockaddr any;
        struct sockaddr_un local;
        struct sockaddr_in inet;
    } address;
    uv_pipe_t stream; /* takes any stream socket */
    uv_write_t write;
    struct loop_timer timer; /* connects again, or reports `failure` */
    struct error failure;
    struct buf request;
    http_parser parser;
    bool is_over; /* no callback is due any more */
};

static void end(struct http1_call *call, const struct error *error)
{
    if (!call->is_over) {
        call->is_over = true;
        uv_read_stop((uv_stream_t *)&call->stream);
        call->config.ended(call->config.context, call->parser.status_code, error);
    }
}

static int on_body(http_parser *parser, const char *data, size_t length)
{
    struct http1_call *call = parser->data;
    call->config.received(call->config.context, parser->status_code, bytes_of(data, length));
    return call->is_over;
}

static int on_whole(http_parser *parser)
{
    end(parser->data, NULL);
    return 1;
}

static void on_allocate(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    static _Thread_local char memory[READ_BYTES];
    (void)handle;
    (void)suggested;
    *out = uv_buf_init(memory, sizeof(memory));
}

static void on_read(uv_stream_t *stream, ssize_t length, const uv_buf_t *data)
{
    static const http_parser_settings settings = {.on_body = on_body, .on_message_complete = on_whole};
    struct http1_call *call = stream->data;
    if (length > 0 || length == UV_EOF) { /* the end of the connection also ends a body without a length */
        (void)http_parser_execute(&call->parser, &settings, data->base, length > 0 ? (size_t)length : 0);
    }
    const enum http_errno parsed = HTTP_PARSER_ERRNO(&call->parser);
    if (length < 0) {
        (void)error_set(&call->failure, STATUS_CLOSED, "the connection closed before the answer was complete");
        end(call, &call->failure);
    } else if (parsed != HPE_OK) {
        (void)error_set(&call->failure, STATUS_CORRUPT, "the answer is not HTTP: %s", http_errno_description(parsed));
        end(call, &call->failure);
    }
}

/* A failure shows in what is read: a server may answer before it has taken the whole request. */
static void on_written(uv_write_t *write, int status)
{
    (void)status;
    buf_free(&CONTAINER_OF(write, struct http1_call, write)->request);
}

static void fail_soon(struct http1_call *call, int errno_value)
{
    (void)error_set_errno(&call->failure, STATUS_UNREACHABLE, errno_value, "can't connect");
    loop_timer_start(&call->timer, 0, 0);
}

static void dial(struct http1_call *call)
{
    const socklen_t length = call->config.port == 0 ? sizeof(call->address.local) : sizeof(call->address.inet);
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
    const uv_buf_t request = uv_buf_init((char *)call->request.data, (unsigned)call->request.length);
    CHECK(uv_pipe_open(&call->stream, fd) == 0);
    CHECK(uv_read_start((uv_stream_t *)&call->stream, on_allocate, on_read) == 0);
    CHECK(uv_write(&call->write, (uv_stream_t *)&call->stream, &request, 1, on_written) == 0);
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
        return uv_ip4_addr(address, port, &call->address.inet) == 0;
    }
    local->sun_family = AF_UNIX;
    return (size_t)snprintf(local->sun_path, sizeof(local->sun_path), "%s", address) < sizeof(local->sun_path);
}

struct http1_call *http1_call_open(struct loop *loop, const struct http1_call_config *config)
{
    struct http1_call *call = mem_new(struct http1_call);
    call->loop = loop;
    call->config = *config;
    buf_init(&call->request, INT32_MAX);
    buf_printf(&call->request, "%s %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n",
               config->body.length > 0 ? "POST" : "GET", config->path,
               config->port != 0 ? config->address : "localhost");
    if (config->body.length > 0) {
        buf_printf(&call->request, "Content-Type: application/json\r\nContent-Length: %zu\r\n", config->body.length);
    }
    buf_append_text(&call->request, "\r\n");
    buf_append_bytes(&call->request, config->body);
    CHECK(!call->request.overflow && uv_pipe_init(&loop->uv, &call->stream, 0) == 0);
    http_parser_init(&call->parser, HTTP_RESPONSE);
    call->parser.data = call;
    call->stream.data = call;
    loop_timer_init(loop, &call->timer, call, on_timer);
    if (set_address(call, config->address, config->port)) {
        dial(call);
    } else {
        fail_soon(call, EINVAL);
    }
    return call;
}

static void release(void *memory)
{
    struct http1_call *call = memory;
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
