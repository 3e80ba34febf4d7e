/* cli/client/http_socket: see http_socket.h. */
#include "cli/client/http_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"

enum { CONNECT_MS = 5000, RAW_BYTES_MAX = 16 << 20 };

/* ---- bytes ------------------------------------------------------------------------------------------------------- */

/* connect(2) with a deadline; 0 or errno. Afterwards the socket blocks, and gives up sending after the same time. */
static int connect_within(int fd, const struct addrinfo *to, int timeout_ms)
{
    int flags = fcntl(fd, F_GETFL);
    (void)fcntl(fd, F_SETFL, flags | O_NONBLOCK);
    if (connect(fd, to->ai_addr, to->ai_addrlen) != 0) {
        struct pollfd wait = {.fd = fd, .events = POLLOUT};
        int problem = errno;
        socklen_t length = sizeof(problem);
        if (problem != EINPROGRESS) {
            return problem;
        }
        int ready = poll(&wait, 1, timeout_ms);
        if (ready <= 0) {
            return ready < 0 ? errno : ETIMEDOUT;
        }
        if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &problem, &length) != 0 || problem != 0) {
            return problem != 0 ? problem : errno;
        }
    }
    const struct timeval limit = {.tv_sec = timeout_ms / 1000, .tv_usec = timeout_ms % 1000 * 1000};
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
    (void)fcntl(fd, F_SETFL, flags);
    return 0;
}

static enum status dial(const char *host, const char *port, bool secure, int *out, struct error *error)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    int fd = -1, problem = getaddrinfo(host, port, &hints, &found);
    if (problem != 0) {
        return error_set(error, STATUS_UNREACHABLE, "%s: %s", host, gai_strerror(problem));
    }
    for (const struct addrinfo *at = found; at != NULL && fd < 0; at = at->ai_next) {
        fd = socket(at->ai_family, at->ai_socktype | SOCK_CLOEXEC, at->ai_protocol);
        problem = fd >= 0 ? connect_within(fd, at, CONNECT_MS) : errno;
        if (fd >= 0 && problem != 0) {
            close(fd);
            fd = -1;
        }
    }
    freeaddrinfo(found);
    if (fd < 0) {
        return error_set_errno(error, STATUS_UNREACHABLE, problem, "%s://%s:%s does not respond",
                               secure ? "https" : "http", host, port);
    }
    *out = fd;
    return STATUS_OK;
}

static enum status send_raw(int fd, struct bytes data, struct error *error)
{
    size_t at = 0;
    while (at < data.length) {
        ssize_t sent = send(fd, data.data + at, data.length - at, MSG_NOSIGNAL);
        if (sent < 0 && errno == EINTR) {
            return error_set(error, STATUS_CANCELLED, "interrupted");
        }
        if (sent < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
            return error_set(error, STATUS_TIMEOUT, "timed out sending the request");
        }
        if (sent < 0) {
            return error_set_errno(error, STATUS_CLOSED, errno, "the connection broke while sending");
        }
        at += (size_t)sent;
    }
    return STATUS_OK;
}

/* What has come as it is; *ended: nothing will. */
static enum status receive_raw(const struct http_socket *socket, int idle_ms, struct buf *into, bool *ended,
                               struct error *error)
{
    uint8_t chunk[16384];
    struct pollfd wait = {.fd = socket->fd, .events = POLLIN};
    int ready = poll(&wait, 1, idle_ms);
    if (ready < 0) {
        return error_set(error, STATUS_CANCELLED, "interrupted");
    }
    if (ready == 0) {
        return error_set(error, STATUS_TIMEOUT, "no data received for %d s", idle_ms / 1000);
    }
    ssize_t count = recv(socket->fd, chunk, sizeof(chunk), 0);
    if (count < 0) {
        return error_set_errno(error, errno == EINTR ? STATUS_CANCELLED : STATUS_CLOSED, errno, "the connection broke");
    }
    *ended = count == 0;
    buf_append(into, chunk, (size_t)count);
    return into->overflow ? error_set(error, STATUS_LIMIT, "the response is too large") : STATUS_OK;
}

/* ---- TLS --------------------------------------------------------------------------------------------------------- */

/* Hands over what the server sent, and answers where the protocol wants it. */
static enum status feed(struct http_socket *socket, struct bytes data, struct buf *text, struct error *error)
{
    struct buf out;
    struct error ignored;
    buf_init(&out, RAW_BYTES_MAX);
    const enum status status = tls_feed(socket->tls, data, text, &out, error);
    const enum status sent = send_raw(socket->fd, buf_bytes(&out), status == STATUS_OK ? error : &ignored);
    buf_free(&out);
    return status == STATUS_OK ? sent : status;
}

static enum status shake_hands(struct http_socket *socket, struct error *error)
{
    struct buf raw, text;
    bool ended = false;
    buf_init(&raw, RAW_BYTES_MAX);
    buf_init(&text, RAW_BYTES_MAX);
    enum status status = feed(socket, (struct bytes){0}, &text, error);
    while (status == STATUS_OK && !tls_is_ready(socket->tls)) {
        buf_clear(&raw);
        status = receive_raw(socket, CONNECT_MS, &raw, &ended, error);
        if (status == STATUS_OK && ended) {
            status = error_set(error, STATUS_CLOSED, "it closed the connection during the TLS handshake");
        } else if (status == STATUS_OK && bytes_starts_with(buf_bytes(&raw), BYTES_LITERAL("HTTP/"))) {
            status = error_set(error, STATUS_INVALID, "it uses plain HTTP: write http:// in the URL");
        } else if (status == STATUS_OK) {
            status = feed(socket, buf_bytes(&raw), &text, error);
        }
    }
    buf_free(&raw);
    buf_free(&text); /* servers wait for a request */
    return status;
}

static enum status secure_it(struct http_socket *socket, const char *host, const struct http_trust *trust,
                             struct error *error)
{
    const bool is_own = trust != NULL && trust->is_own;
    enum status status = tls_client_open(is_own ? TLS_TRUST_ANY : TLS_TRUST_KNOWN, trust != NULL ? trust->ca : NULL,
                                         &socket->side, error);
    if (status != STATUS_OK) {
        return status;
    }
    socket->tls = tls_new(socket->side, host);
    status = shake_hands(socket, error);
    if (status == STATUS_DENIED) {
        const struct error cause = *error;
        (void)error_set(error, status,
                        "%.300s; for a private CA, pass its certificate (PEM) with --ca or $SSL_CERT_FILE", cause.text);
    }
    return status;
}

/* ---- both -------------------------------------------------------------------------------------------------------- */

enum status http_socket_open(const char *host, const char *port, bool secure, const struct http_trust *trust,
                             struct http_socket *out, struct error *error)
{
    *out = (struct http_socket){.fd = -1};
    enum status status = dial(host, port, secure, &out->fd, error);
    if (status == STATUS_OK && secure) {
        status = secure_it(out, host, trust, error);
        if (status != STATUS_OK) {
            error_prefix(error, "https://%s:%s", host, port);
        }
    }
    return status;
}

enum status http_socket_send(struct http_socket *socket, struct bytes data, struct error *error)
{
    if (socket->tls == NULL) {
        return send_raw(socket->fd, data, error);
    }
    struct buf out;
    buf_init(&out, tls_sealed_max(data.length));
    enum status status = tls_seal(socket->tls, data, &out);
    status = status == STATUS_OK ? send_raw(socket->fd, buf_bytes(&out), error)
                                 : error_set(error, status, "the connection broke while sending");
    buf_free(&out);
    return status;
}

enum status http_socket_receive(struct http_socket *socket, int idle_ms, struct buf *into, bool *ended,
                                struct error *error)
{
    if (socket->tls == NULL) {
        return receive_raw(socket, idle_ms, into, ended, error);
    }
    struct buf raw;
    buf_init(&raw, RAW_BYTES_MAX);
    enum status status = receive_raw(socket, idle_ms, &raw, ended, error);
    if (status == STATUS_OK && !*ended) {
        status = feed(socket, buf_bytes(&raw), into, error);
        *ended = status == STATUS_CLOSED;
    }
    buf_free(&raw);
    return *ended ? STATUS_OK : status;
}

void http_socket_close(struct http_socket *socket)
{
    tls_free(socket->tls);
    tls_side_free(socket->side);
    if (socket->fd >= 0) {
        close(socket->fd);
    }
    *socket = (struct http_socket){.fd = -1};
}
