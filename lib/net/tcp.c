/* tcp: see tcp.h. Two buffers make a connection's queue: one is being written by libuv, the other collects what comes
 * meanwhile, or while it gathers, so that many small writes cost neither a request nor a segment each.
 *
 *   OPEN --close_after_write--> FLUSHING --queue empty, FIN sent--> LINGERING --peer's FIN, too much, time--> CLOSED
 *
 * tcp_close leads from everywhere to CLOSED; FLUSHING and LINGERING have a deadline. A peer that is in the middle of
 * sending much reads the answer only behind that: so what lingers may take a while, as long as it comes steadily. */
#include "net/tcp.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/handover.h"

enum {
    UNSENT_BYTES = 32 << 10,
    READ_BYTES = 64 << 10,
    BACKLOG_USUAL = 511,
    ACCEPTS_PER_TURN = 64,
    READING_US_PER_TURN = 20000,
    POSTPONED_PER_TURN = 64, /* are read on top of that */
    KEEPALIVE_S = 60,
    FLUSH_MS = 10000,
    LINGER_MS = 2000,         /* without a byte */
    LINGER_US_MAX = 30000000, /* in all */
    LINGER_BYTES_MAX = 64 << 20,
    GATHERED_BYTES_FIRST = 1 << 10,
    GATHERED_BYTES_MAX = 16 << 10,
    BUFFER_KEPT_MAX = 16 << 10 /* what an idle connection may keep */
};

enum tcp_state { TCP_OPEN, TCP_FLUSHING, TCP_LINGERING, TCP_CLOSED };

struct tcp {
    uv_tcp_t uv;
    uv_idle_t gathering; /* active: `waiting` goes out in the loop's next turn */
    struct loop *loop;
    struct loop_timer timer; /* FLUSHING, LINGERING: the deadline */
    enum tcp_state state;
    const struct tcp_events *events; /* NULL until tcp_start */
    void *context;
    size_t queue_max;
    struct buf in_flight; /* libuv writes from it while write_busy */
    struct buf waiting;
    uv_write_t write;
    uv_shutdown_t shutdown;
    bool write_busy;
    bool want_writable; /* a write was refused, or more than half of queue_max waited */
    bool reading;
    struct list postponed; /* in the loop's list: it is `reading`, but not before its turn */
    bool has_turn;         /* it comes from that list */
    bool ended;            /* `ended` was called */
    size_t discarded;      /* LINGERING: so much, */
    uint64_t lingers_us;   /* since then */
};

struct tcp_listener {
    uv_tcp_t uv;
    struct loop *loop;
    struct tcp_listen_config config;
    struct loop_timer resume; /* the next turn, after ACCEPTS_PER_TURN */
    int accepts_left;
    bool held; /* libuv waits for us to take a connection */
    bool paused;
    bool closing;
    uint16_t port;
};

/* ---- writing ------------------------------------------------------------------------------------------------------
 */

static void end(struct tcp *tcp)
{
    tcp_read_pause(tcp, true);
    if (tcp->state != TCP_OPEN) {
        tcp_close(tcp);
    } else if (!tcp->ended) {
        tcp->ended = true;
        tcp->events->ended(tcp->context);
    }
}

static void buffer_done(struct buf *buffer)
{
    if (buffer->capacity > BUFFER_KEPT_MAX) {
        size_t max = buffer->max;
        buf_free(buffer);
        buf_init(buffer, max);
    } else {
        buf_clear(buffer);
    }
}

static void write_done(uv_write_t *request, int status);

static void write_in_flight(struct tcp *tcp)
{
    uv_buf_t piece = uv_buf_init((char *)tcp->in_flight.data, (unsigned)tcp->in_flight.length);
    tcp->write.data = tcp;
    tcp->write_busy = true;
    int result = uv_write(&tcp->write, (uv_stream_t *)&tcp->uv, &piece, 1, write_done);
    CHECK(result == 0); /* on an open stream it only fails later, through write_done */
}

static void shutdown_done(uv_shutdown_t *request, int status)
{
    struct tcp *tcp = request->data;
    if (tcp->state == TCP_CLOSED || status == UV_ECANCELED) {
        return;
    }
    if (status != 0 || tcp->ended) {
        tcp_close(tcp); /* the peer has closed or is gone: nothing to wait for */
        return;
    }
    tcp->state = TCP_LINGERING;
    tcp->lingers_us = loop_now_us(tcp->loop);
    loop_timer_start(&tcp->timer, LINGER_MS, 0);
    tcp_read_pause(tcp, false);
}

static void shut_down(struct tcp *tcp)
{
    tcp->shutdown.data = tcp;
    if (uv_shutdown(&tcp->shutdown, (uv_stream_t *)&tcp->uv, shutdown_done) != 0) {
        tcp_close(tcp);
    }
}

static void write_done(uv_write_t *request, int status)
{
    struct tcp *tcp = request->data;
    tcp->write_busy = false;
    if (tcp->state == TCP_CLOSED || status == UV_ECANCELED) { /* loop_close cancels for those that nobody closed */
        return;
    }
    buffer_done(&tcp->in_flight);
    if (status != 0) {
        end(tcp);
        return;
    }
    if (tcp->waiting.length > 0) {
        struct buf empty = tcp->in_flight;
        tcp->in_flight = tcp->waiting;
        tcp->waiting = empty;
        write_in_flight(tcp);
    } else if (tcp->state == TCP_FLUSHING) {
        shut_down(tcp);
        return;
    }
    if (tcp->state == TCP_OPEN && tcp->want_writable && tcp_queued(tcp) <= tcp->queue_max / 2) {
        tcp->want_writable = false;
        if (tcp->events->writable != NULL) {
            tcp->events->writable(tcp->context);
        }
    }
}

size_t tcp_queued(const struct tcp *tcp)
{
    return uv_stream_get_write_queue_size((const uv_stream_t *)&tcp->uv) + tcp->waiting.length;
}

/* libuv is not writing. */
static void write_now(struct tcp *tcp, struct bytes data)
{
    uv_buf_t piece = uv_buf_init((char *)data.data, (unsigned)data.length);
    int sent = uv_try_write((uv_stream_t *)&tcp->uv, &piece, 1);
    size_t done = sent > 0 ? (size_t)sent : 0; /* an error comes again, and to write_done */
    if (done < data.length) {
        buf_append(&tcp->in_flight, data.data + done, data.length - done);
        write_in_flight(tcp);
    }
}

void tcp_flush(struct tcp *tcp)
{
    (void)uv_idle_stop(&tcp->gathering);
    if (tcp->state == TCP_OPEN && !tcp->ended && !tcp->write_busy && tcp->waiting.length > 0) {
        write_now(tcp, buf_bytes(&tcp->waiting));
        buf_free(&tcp->waiting);
        buf_init(&tcp->waiting, tcp->queue_max);
    }
}

static void turn_is_over(uv_idle_t *gathering)
{
    tcp_flush(CONTAINER_OF(gathering, struct tcp, gathering));
}

void tcp_gather(struct tcp *tcp)
{
    if (tcp->state == TCP_OPEN) {
        (void)uv_idle_start(&tcp->gathering, turn_is_over);
    }
}

bool tcp_has_room(struct tcp *tcp, size_t length)
{
    /* What is only gathered must not look like a slow reader: no `writable` would follow. */
    if (tcp->waiting.length + length > MIN_OF((size_t)GATHERED_BYTES_MAX, tcp->queue_max / 2)) {
        tcp_flush(tcp);
    }
    const bool has_room = length <= tcp->queue_max - MIN_OF(tcp_queued(tcp), tcp->queue_max);
    tcp->want_writable = tcp->want_writable || !has_room;
    return has_room;
}

enum status tcp_write(struct tcp *tcp, struct bytes data)
{
    if (tcp->state != TCP_OPEN || tcp->ended) {
        return STATUS_CLOSED;
    }
    if (!tcp_has_room(tcp, data.length)) {
        return STATUS_FULL;
    }
    if (tcp->write_busy || uv_is_active((uv_handle_t *)&tcp->gathering)) {
        if (tcp->waiting.capacity == 0 && tcp->queue_max >= GATHERED_BYTES_FIRST) { /* more will come */
            (void)buf_reserve(&tcp->waiting, GATHERED_BYTES_FIRST - 1);
        }
        buf_append_bytes(&tcp->waiting, data);
    } else if (data.length > 0) {
        write_now(tcp, data);
    }
    CHECK(!tcp->waiting.overflow && !tcp->in_flight.overflow);
    tcp->want_writable = tcp->want_writable || tcp_queued(tcp) > tcp->queue_max / 2;
    return STATUS_OK;
}

/* ---- reading ------------------------------------------------------------------------------------------------------
 */

static void read_postponed(uv_idle_t *next_turn)
{
    struct loop_reads *reads = CONTAINER_OF(next_turn, struct loop_reads, next_turn);
    reads->first_us = 0;
    for (int i = 0; i < POSTPONED_PER_TURN && !list_empty(&reads->postponed); i++) {
        struct tcp *tcp = LIST_ENTRY(list_first(&reads->postponed), struct tcp, postponed);
        tcp->reading = false;
        tcp->has_turn = true;
        tcp_read_pause(tcp, false);
    }
    if (list_empty(&reads->postponed)) {
        (void)uv_idle_stop(next_turn);
    }
}

static bool take_turn(struct tcp *tcp)
{
    struct loop_reads *reads = &tcp->loop->reads;
    const uint64_t now_us = loop_now_us(tcp->loop);
    if (reads->first_us == 0) {
        reads->first_us = now_us;
        (void)uv_idle_start(&reads->next_turn, read_postponed);
    }
    const bool may_read = tcp->has_turn || now_us - reads->first_us < READING_US_PER_TURN;
    tcp->has_turn = false;
    return may_read;
}

/* Without a buffer, libuv reads nothing and reports UV_ENOBUFS. */
static void give_read_buffer(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    /* Between this and the callback that empties it nothing else of this thread reads. */
    static _Thread_local char buffer[READ_BYTES];
    (void)suggested;
    *out = uv_buf_init(buffer, take_turn(CONTAINER_OF(handle, struct tcp, uv)) ? sizeof(buffer) : 0);
}

static void read_done(uv_stream_t *stream, ssize_t length, const uv_buf_t *buffer)
{
    struct tcp *tcp = CONTAINER_OF(stream, struct tcp, uv);
    if (length == UV_ENOBUFS) {
        uv_read_stop(stream);
        list_push_back(&tcp->loop->reads.postponed, &tcp->postponed);
    } else if (length < 0) {
        end(tcp);
    } else if (length > 0 && tcp->state == TCP_OPEN) {
        tcp->events->received(tcp->context, bytes_of(buffer->base, (size_t)length));
    } else if (length > 0) {
        tcp->discarded += (size_t)length;
        if (tcp->discarded > LINGER_BYTES_MAX || loop_now_us(tcp->loop) - tcp->lingers_us > LINGER_US_MAX) {
            tcp_close(tcp);
        } else {
            loop_timer_start(&tcp->timer, LINGER_MS, 0);
        }
    }
}

void tcp_read_pause(struct tcp *tcp, bool paused)
{
    if (tcp->state == TCP_CLOSED || tcp->reading == !paused) {
        return;
    }
    tcp->reading = !paused;
    list_remove(&tcp->postponed);
    if (paused) {
        uv_read_stop((uv_stream_t *)&tcp->uv);
    } else if (uv_read_start((uv_stream_t *)&tcp->uv, give_read_buffer, read_done) != 0) {
        tcp->reading = false; /* the connection is broken: the next write says so */
    }
}

/* ---- life of a connection -----------------------------------------------------------------------------------------
 */

static void deadline_passed(struct loop_timer *timer)
{
    tcp_close(timer->context);
}

static struct tcp *tcp_new(struct loop *loop, size_t queue_max)
{
    struct tcp *tcp = mem_new(struct tcp);
    tcp->loop = loop;
    tcp->queue_max = queue_max;
    list_init(&tcp->postponed);
    buf_init(&tcp->in_flight, queue_max);
    buf_init(&tcp->waiting, queue_max);
    CHECK(uv_tcp_init(&loop->uv, &tcp->uv) == 0 && uv_idle_init(&loop->uv, &tcp->gathering) == 0);
    loop_timer_init(loop, &tcp->timer, tcp, deadline_passed);
    return tcp;
}

void tcp_start(struct tcp *tcp, const struct tcp_events *events, void *context)
{
    CHECK(events->received != NULL && events->ended != NULL && tcp->events == NULL);
    tcp->events = events;
    tcp->context = context;
    tcp_read_pause(tcp, false);
}

static void tcp_gone(void *memory)
{
    struct tcp *tcp = memory;
    buf_free(&tcp->in_flight);
    buf_free(&tcp->waiting);
    if (tcp->events != NULL && tcp->events->closed != NULL) {
        tcp->events->closed(tcp->context);
    }
    mem_free(tcp);
}

void tcp_close(struct tcp *tcp)
{
    if (tcp->state == TCP_CLOSED) {
        return;
    }
    tcp_flush(tcp);
    tcp->state = TCP_CLOSED;
    list_remove(&tcp->postponed);
    uv_close((uv_handle_t *)&tcp->gathering, NULL);
    uv_close((uv_handle_t *)&tcp->uv, NULL);
    loop_timer_close(&tcp->timer);
    loop_release(tcp->loop, tcp, tcp_gone);
}

void tcp_close_after_write(struct tcp *tcp)
{
    if (tcp->state != TCP_OPEN) {
        return;
    }
    tcp_flush(tcp);
    tcp->state = TCP_FLUSHING;
    tcp_read_pause(tcp, true);
    loop_timer_start(&tcp->timer, FLUSH_MS, 0);
    if (!tcp->write_busy) {
        shut_down(tcp);
    }
}

/* ---- listening ----------------------------------------------------------------------------------------------------
 */

static void hand_in(struct tcp_listener *listener, struct tcp *tcp)
{
    const int unsent = UNSENT_BYTES;
    uv_os_fd_t socket = -1;
    /* Best effort: a connection that broke meanwhile shows at the first read. */
    (void)uv_tcp_nodelay(&tcp->uv, 1);
    (void)uv_tcp_keepalive(&tcp->uv, 1, KEEPALIVE_S);
    if (uv_fileno((uv_handle_t *)&tcp->uv, &socket) == 0) {
        (void)setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof(unsent));
    }
    listener->accepts_left--;
    listener->config.incoming(listener->config.context, tcp);
    if (tcp->events == NULL) {
        tcp_close(tcp);
    }
}

static void accept_one(struct tcp_listener *listener)
{
    struct tcp *tcp = tcp_new(listener->loop, listener->config.queue_max);
    listener->held = false;
    if (uv_accept((uv_stream_t *)&listener->uv, (uv_stream_t *)&tcp->uv) == 0) {
        hand_in(listener, tcp);
    } else {
        tcp_close(tcp);
    }
}

/* libuv accepts on and on, and stops as soon as a connection is not taken from it; taking it lets it go on. */
static void connection_came(uv_stream_t *stream, int status)
{
    struct tcp_listener *listener = CONTAINER_OF(stream, struct tcp_listener, uv);
    if (status != 0) {
        /* Not for want of descriptors: libuv keeps one in reserve to accept and close with. */
        log_event(LOG_WARN, "net", "accept_failed", "port=%u error=%s", (unsigned)listener->port,
                  log_quoted(uv_strerror(status)));
        return;
    }
    listener->held = true;
    if (listener->paused) {
        return;
    }
    if (listener->accepts_left > 0) {
        accept_one(listener);
    }
    if (!listener->closing && listener->accepts_left < ACCEPTS_PER_TURN) {
        loop_timer_start(&listener->resume, 0, 0);
    }
}

static void next_turn(struct loop_timer *timer)
{
    struct tcp_listener *listener = timer->context;
    listener->accepts_left = ACCEPTS_PER_TURN;
    if (listener->held && !listener->paused) {
        accept_one(listener);
    }
}

/* A socket of its own, or the one that a predecessor listens on. */
static int open_socket(struct tcp_listener *listener, const struct addrinfo *address)
{
    int fd = handover_take(address->ai_addr), one = 1;
    if (fd >= 0) {
        if (listener->config.reuse_port) { /* the predecessor may have had the port to itself */
            (void)setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &one, sizeof(one));
        }
        CHECK(uv_tcp_init(&listener->loop->uv, &listener->uv) == 0);
        return uv_tcp_open(&listener->uv, fd);
    }
    int result = uv_tcp_init_ex(&listener->loop->uv, &listener->uv, (unsigned)address->ai_family);
    CHECK(result == 0 || result == UV_EMFILE || result == UV_ENFILE || result == UV_EAFNOSUPPORT);
    if (result == 0 && listener->config.reuse_port && uv_fileno((uv_handle_t *)&listener->uv, &fd) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &one, sizeof(one)) != 0) {
        result = -errno;
    }
    return result == 0 ? uv_tcp_bind(&listener->uv, address->ai_addr, 0) : result;
}

static enum status bind_to(struct tcp_listener *listener, const struct addrinfo *address, struct error *error)
{
    const struct tcp_listen_config *config = &listener->config;
    int result = open_socket(listener, address);
    if (result == 0) {
        result = uv_listen((uv_stream_t *)&listener->uv, config->backlog, connection_came);
    }
    if (result != 0) {
        return error_set(error, result == UV_EADDRINUSE ? STATUS_BUSY : STATUS_IO, "Can't listen on %s port %u: %s.",
                         config->host, (unsigned)config->port, uv_strerror(result));
    }
    return STATUS_OK;
}

static uint16_t bound_port(const struct tcp_listener *listener)
{
    struct sockaddr_storage address;
    int length = sizeof(address);
    CHECK(uv_tcp_getsockname(&listener->uv, (struct sockaddr *)&address, &length) == 0);
    return ntohs(address.ss_family == AF_INET6 ? ((struct sockaddr_in6 *)&address)->sin6_port
                                               : ((struct sockaddr_in *)&address)->sin_port);
}

enum status tcp_listen(struct loop *loop, const struct tcp_listen_config *config, struct tcp_listener **out,
                       struct error *error)
{
    CHECK(config->incoming != NULL && config->queue_max > 0);
    const char *host = config->host == NULL ? "127.0.0.1" : config->host;
    char service[8];
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV}, *addresses;
    (void)snprintf(service, sizeof(service), "%u", (unsigned)config->port);
    int result = getaddrinfo(host, service, &hints, &addresses);
    if (result != 0) {
        return error_set(error, STATUS_INVALID, "%s is not a valid listen address: %s.", host, gai_strerror(result));
    }
    struct tcp_listener *listener = mem_new(struct tcp_listener);
    listener->loop = loop;
    listener->config = *config;
    listener->config.host = host;
    listener->config.backlog = config->backlog > 0 ? config->backlog : BACKLOG_USUAL;
    listener->accepts_left = ACCEPTS_PER_TURN;
    loop_timer_init(loop, &listener->resume, listener, next_turn);
    enum status status = bind_to(listener, addresses, error);
    freeaddrinfo(addresses);
    if (status != STATUS_OK) {
        tcp_listener_close(listener);
        return status;
    }
    listener->port = bound_port(listener);
    *out = listener;
    return STATUS_OK;
}

uint16_t tcp_listener_port(const struct tcp_listener *listener)
{
    return listener->port;
}

void tcp_listener_pause(struct tcp_listener *listener, bool paused)
{
    listener->paused = paused;
    if (!paused && listener->held) {
        loop_timer_start(&listener->resume, 0, 0); /* not within this call */
    }
}

void tcp_listener_drain(struct tcp_listener *listener)
{
    int listening;
    CHECK(uv_fileno((uv_handle_t *)&listener->uv, &listening) == 0);
    for (int i = 0; i <= listener->config.backlog; i++) {
        const int fd = accept4(listening, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) {
            return;
        }
        struct tcp *tcp = tcp_new(listener->loop, listener->config.queue_max);
        if (uv_tcp_open(&tcp->uv, fd) == 0) {
            hand_in(listener, tcp);
        } else {
            (void)close(fd);
            tcp_close(tcp);
        }
    }
}

void tcp_listener_close(struct tcp_listener *listener)
{
    listener->closing = true;
    if (listener->held) { /* out of the kernel's queue already: nobody else could take it */
        accept_one(listener);
    }
    uv_close((uv_handle_t *)&listener->uv, NULL);
    loop_timer_close(&listener->resume);
    loop_release(listener->loop, listener, mem_free);
}
