/* link_socket: the bytes of a link, over TCP. See link.h.
 *
 * What is sent goes to the kernel at once, from where it lies; what the kernel does not take waits in the peer's list
 * until epoll says that there is room. What comes is read in pieces of LINK_READ_BYTES at most and taken from there: a
 * message when it is whole, a get's data as it comes. The room for a message is made only when its header is a
 * member's, and says a length that may be; a stranger gets no more than a header's.
 *
 * An encrypted connection has one step more each way (link_tls.c), through a buffer.
 *
 * A connection that breaks is noticed by reading alone, so that what the peer said before it went is heard first. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "net/interface.h"
#include "net/link/link_fence.h"
#include "net/link/link_internal.h"

enum { BACKLOG = 128, PIECES_MAX = 32, DISCARD_TURNS = 64, HANDSHAKE_READ_BYTES = 4096 };

enum status link_socket_status(int errno_value)
{
    switch (errno_value) {
    case ECONNREFUSED:
    case EHOSTUNREACH:
    case ENETUNREACH:
        return STATUS_UNREACHABLE;
    case ECONNRESET:
    case EPIPE:
    case ETIMEDOUT: /* of the kernel's: it has given the connection up */
        return STATUS_CLOSED;
    case ENOMEM:
    case ENOBUFS:
        return STATUS_NO_MEMORY;
    default:
        return STATUS_IO;
    }
}

/* ── addresses ───────────────────────────────────────────────────────────────────────────────────────────────── */

static enum status parse_address(const char *host, uint16_t port, struct sockaddr_storage *out, socklen_t *length,
                                 struct error *error)
{
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_port = htons(port)};
    struct sockaddr_in6 in6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
    memset(out, 0, sizeof(*out));
    if (inet_pton(AF_INET, host, &in.sin_addr) == 1) {
        memcpy(out, &in, sizeof(in));
        *length = sizeof(in);
        return STATUS_OK;
    }
    if (inet_pton(AF_INET6, host, &in6.sin6_addr) == 1) {
        memcpy(out, &in6, sizeof(in6));
        *length = sizeof(in6);
        return STATUS_OK;
    }
    return error_set(error, STATUS_INVALID, "'%.100s' is not a numeric address", host);
}

/* Is the name one of those with commas between? */
static bool names(const char *list, const char *name)
{
    const size_t length = strlen(name);
    for (const char *at = list; at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        if (strncmp(at, name, length) == 0 && (at[length] == '\0' || at[length] == ','))
            return true;
    }
    return false;
}

static enum status check_device(const struct link_config *config, struct error *error)
{
    char name[INTERFACE_NAME_MAX];
    if (config->devices == NULL || !interface_of(config->listen_host, name, sizeof(name)) ||
        names(config->devices, name))
        return STATUS_OK;
    return error_set(error, STATUS_INVALID, "%s is an address of %s, and links may only use %s", config->listen_host,
                     name, config->devices);
}

static int new_socket(const struct sockaddr_storage *address)
{
    return socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

/* The fence stands before the first packet can come. */
enum status link_socket_listen(struct link *link, struct error *error)
{
    const struct link_config *config = &link->config;
    struct sockaddr_storage address;
    socklen_t length = 0;
    const int on = 1;
    enum status status = parse_address(config->listen_host, config->listen_port, &address, &length, error);
    if (status == STATUS_OK)
        status = check_device(config, error);
    if (status != STATUS_OK)
        return status;
    link->listen_fd = new_socket(&address);
    if (link->listen_fd < 0)
        return error_set_errno(error, STATUS_IO, errno, "a link's socket");
    (void)setsockopt(link->listen_fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    if (config->admit != NULL)
        status = link_fence(&link->fence, link->listen_fd, config->admit, config->admit_count, error);
    if (status != STATUS_OK)
        return status;
    if (bind(link->listen_fd, (const struct sockaddr *)&address, length) != 0 ||
        listen(link->listen_fd, BACKLOG) != 0 ||
        getsockname(link->listen_fd, (struct sockaddr *)&address, &length) != 0)
        return error_set_errno(error, errno == EADDRINUSE ? STATUS_BUSY : STATUS_IO, errno,
                               "cannot listen on %s port %u", config->listen_host, config->listen_port);
    link->port = ntohs(address.ss_family == AF_INET6 ? ((const struct sockaddr_in6 *)&address)->sin6_port
                                                     : ((const struct sockaddr_in *)&address)->sin_port);
    link_socket_hear(link);
    return STATUS_OK;
}

/* ── connections ─────────────────────────────────────────────────────────────────────────────────────────────── */

void link_socket_hear(struct link *link)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &link->listen_fd};
    link->deaf = epoll_ctl(link->poll_fd, EPOLL_CTL_ADD, link->listen_fd, &event) != 0;
}

int link_socket_accept(struct link *link)
{
    const int fd = accept4(link->listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0 || (errno != EMFILE && errno != ENFILE && errno != ENOBUFS && errno != ENOMEM))
        return fd;
    link->deaf = true; /* they wait in the kernel, and would be reported all the time */
    (void)epoll_ctl(link->poll_fd, EPOLL_CTL_DEL, link->listen_fd, NULL);
    return -1;
}

enum status link_socket_watch(struct link_peer *peer)
{
    const int on = 1;
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = peer};
    (void)setsockopt(peer->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    return epoll_ctl(peer->link->poll_fd, EPOLL_CTL_ADD, peer->fd, &event) == 0 ? STATUS_OK : STATUS_IO;
}

/* We come from the address that we listen on: the others admit that one, and it is the fabric's. */
static bool bind_source(const struct link_peer *peer, int family)
{
    const int on = 1;
    struct sockaddr_storage address;
    socklen_t length = 0;
    struct error error;
    const char *host = peer->link->config.listen_host;
    if (host == NULL || parse_address(host, 0, &address, &length, &error) != STATUS_OK || address.ss_family != family)
        return true;
    (void)setsockopt(peer->fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof(on));
    return bind(peer->fd, (const struct sockaddr *)&address, length) == 0;
}

enum status link_socket_dial(struct link_peer *peer, const char *host, uint16_t port, struct error *error)
{
    struct sockaddr_storage address;
    socklen_t length = 0;
    enum status status = parse_address(host, port, &address, &length, error);
    if (status != STATUS_OK)
        return status;
    peer->fd = new_socket(&address);
    if (peer->fd < 0 || !bind_source(peer, address.ss_family) ||
        (connect(peer->fd, (const struct sockaddr *)&address, length) != 0 && errno != EINPROGRESS) ||
        link_socket_watch(peer) != STATUS_OK) {
        status = error_set_errno(error, link_socket_status(errno), errno, "%s port %u", host, port);
        link_socket_close(peer);
    }
    return status;
}

/* What came and nobody read would make the kernel say goodbye with a reset, which can overtake our last words. */
void link_socket_close(struct link_peer *peer)
{
    if (peer->fd < 0)
        return;
    (void)shutdown(peer->fd, SHUT_WR);
    for (int i = 0; i < DISCARD_TURNS && peer->in != NULL; i++) {
        if (recv(peer->fd, peer->in, peer->in_capacity, MSG_DONTWAIT) <= 0)
            break;
    }
    /* Not left to close: a child that another thread has forked may hold the socket until it executes something. */
    (void)epoll_ctl(peer->link->poll_fd, EPOLL_CTL_DEL, peer->fd, NULL);
    close(peer->fd);
    peer->fd = -1;
    mem_free(peer->in);
    peer->in = NULL;
    peer->in_first = peer->in_end = peer->in_capacity = 0;
}

/* ── out ─────────────────────────────────────────────────────────────────────────────────────────────────────── */

static size_t gather(const struct link_peer *peer, struct iovec *pieces, size_t *bytes)
{
    size_t count = 0;
    *bytes = 0;
    LIST_FOR_EACH (node, &peer->sends) {
        struct link_out *out = LIST_ENTRY(node, struct link_out, node);
        const size_t header = MIN_OF(out->gone, (size_t)LINK_HEADER_BYTES), data = out->gone - header;
        if (count + 2 > PIECES_MAX)
            break;
        if (header < LINK_HEADER_BYTES)
            pieces[count++] = (struct iovec){out->header + header, LINK_HEADER_BYTES - header};
        if (data < out->data.length)
            pieces[count++] = (struct iovec){(void *)(uintptr_t)(out->data.data + data), out->data.length - data};
        *bytes += LINK_HEADER_BYTES + out->data.length - out->gone;
    }
    return count;
}

static void count_gone(struct link_peer *peer, size_t bytes)
{
    while (bytes > 0) {
        struct link_out *out = LIST_ENTRY(list_first(&peer->sends), struct link_out, node);
        const size_t left = LINK_HEADER_BYTES + out->data.length - out->gone;
        if (bytes < left) {
            out->gone += bytes;
            return;
        }
        bytes -= left;
        link_out_end(out, STATUS_OK);
    }
}

static void wait_for_room(struct link_peer *peer, bool blocked)
{
    if (peer->blocked == blocked)
        return;
    struct epoll_event event = {.events = EPOLLIN | (blocked ? EPOLLOUT : 0), .data.ptr = peer};
    CHECK(epoll_ctl(peer->link->poll_fd, EPOLL_CTL_MOD, peer->fd, &event) == 0);
    peer->blocked = blocked;
}

/* False: the kernel takes no more just now. After an error, too: reading says which, when there is nothing more to read. */
static bool send_sealed(struct link_peer *peer)
{
    struct link_sealed *sealed = &peer->sealed;
    if (sealed->bytes.length == 0)
        return true;
    const ssize_t count = send(peer->fd, sealed->bytes.data + sealed->gone, sealed->bytes.length - sealed->gone,
                               MSG_NOSIGNAL | MSG_DONTWAIT);
    sealed->gone += count > 0 ? (size_t)count : 0;
    if (sealed->gone < sealed->bytes.length)
        return false;
    count_gone(peer, sealed->text_bytes);
    sealed->bytes.length = sealed->gone = sealed->text_bytes = 0;
    return true;
}

/* Some of the sends; false likewise. */
static bool send_some(struct link_peer *peer)
{
    struct iovec pieces[PIECES_MAX];
    size_t bytes;
    const struct msghdr message = {.msg_iov = pieces, .msg_iovlen = gather(peer, pieces, &bytes)};
    if (peer->wire == LINK_WIRE_TLS) {
        link_tls_seal(peer, pieces, message.msg_iovlen);
        return link_peer_lives(peer) && send_sealed(peer);
    }
    const ssize_t count = sendmsg(peer->fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (count > 0)
        count_gone(peer, (size_t)count);
    return count == (ssize_t)bytes;
}

void link_socket_flush(struct link_peer *peer)
{
    const bool may_send = peer->wire == LINK_WIRE_TLS || peer->wire == LINK_WIRE_PLAIN;
    bool goes_on = send_sealed(peer);
    while (goes_on && may_send && !list_empty(&peer->sends))
        goes_on = send_some(peer);
    wait_for_room(peer, !goes_on || (peer->dialled && peer->wire == LINK_WIRE_UNKNOWN)); /* or for the connection */
}

/* ── in ──────────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Room for `bytes` from in_first on. */
static bool make_room(struct link_peer *peer, size_t bytes)
{
    const size_t waiting = peer->in_end - peer->in_first;
    uint8_t *to = peer->in;
    if (bytes > peer->in_capacity) {
        to = mem_try_alloc(bytes);
        if (to == NULL) {
            link_peer_fail(peer, STATUS_NO_MEMORY, "no memory for its message of %zu bytes", bytes);
            return false;
        }
    }
    if (waiting > 0)
        memmove(to, peer->in + peer->in_first, waiting);
    if (to != peer->in) {
        mem_free(peer->in);
        peer->in = to;
        peer->in_capacity = bytes;
    }
    peer->in_first = 0;
    peer->in_end = waiting;
    return true;
}

/* The next message, when all of it is there. False: more must come, or it has failed. */
static bool take_message(struct link_peer *peer)
{
    const struct bytes rest = bytes_of(peer->in + peer->in_first, peer->in_end - peer->in_first);
    struct link_header header = {0};
    if (rest.length < LINK_HEADER_BYTES)
        return false;
    enum link_refusal refusal = link_header_read(bytes_of(rest.data, LINK_HEADER_BYTES), &peer->expect, &header);
    if (refusal == LINK_REFUSED_NOT)
        refusal = link_peer_check(peer, &header);
    const size_t length = header.kind == LINK_DATA ? 0 : header.length; /* which is taken as it comes */
    if (refusal == LINK_REFUSED_NOT && rest.length - LINK_HEADER_BYTES < length) {
        if (LINK_HEADER_BYTES + length > peer->in_capacity)
            (void)make_room(peer, LINK_HEADER_BYTES + length);
        return false;
    }
    const struct bytes payload = bytes_of(rest.data + LINK_HEADER_BYTES, length);
    if (refusal == LINK_REFUSED_NOT && header.kind != LINK_DATA)
        refusal = link_header_check(&header, payload);
    if (refusal != LINK_REFUSED_NOT) {
        link_peer_breach(peer, refusal);
        return false;
    }
    peer->in_first += LINK_HEADER_BYTES + length;
    link_peer_take(peer, &header, payload);
    return true;
}

static void take_data(struct link_peer *peer)
{
    const size_t length = MIN_OF(peer->in_end - peer->in_first, (size_t)(peer->filling->length - peer->filled));
    const struct bytes piece = bytes_of(peer->in + peer->in_first, length);
    peer->in_first += length;
    link_data_bytes(peer, piece);
}

/* Bytes from the socket; 0: there are none just now, or the peer has failed. */
static size_t read_socket(struct link_peer *peer, uint8_t *to, size_t capacity, int flags)
{
    const ssize_t count = recv(peer->fd, to, capacity, MSG_DONTWAIT | flags);
    if (count < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    if (count <= 0) {
        char space[80];
        const int number = errno;
        link_peer_fail(peer, count == 0 ? STATUS_CLOSED : link_socket_status(number), "the connection broke: %s",
                       count == 0 ? "the peer closed the connection" : strerror_r(number, space, sizeof(space)));
        return 0;
    }
    peer->heard_us = clock_mono_us();
    return (size_t)count;
}

/* Whatever follows the handshake stays in the socket, since it need not be TLS. */
static void receive_handshake(struct link_peer *peer)
{
    uint8_t bytes[HANDSHAKE_READ_BYTES];
    const size_t count = read_socket(peer, bytes, sizeof(bytes), MSG_PEEK);
    if (count == 0)
        return;
    if (peer->dialled && peer->wire == LINK_WIRE_UNKNOWN) { /* it spoke first, and hung up */
        link_peer_breach(peer, LINK_REFUSED_STATE);
        return;
    }
    const size_t taken = link_tls_greet(peer, bytes_of(bytes, count));
    if (taken > 0)
        (void)read_socket(peer, bytes, taken, 0);
    link_socket_flush(peer); /* also after a failure: TLS tells the peer of it */
}

/* Room at in_end; false: the peer has failed. */
static bool has_room(struct link_peer *peer)
{
    const size_t least = peer->state == LINK_PEER_GREETING ? (size_t)LINK_HEADER_BYTES : (size_t)LINK_READ_BYTES;
    return link_peer_lives(peer) && ((peer->in_first == 0 && peer->in_capacity >= least) || make_room(peer, least));
}

/* `count` more bytes are at in_end. */
static void take(struct link_peer *peer, size_t count)
{
    peer->in_end += count;
    while (link_peer_lives(peer) && peer->in_first < peer->in_end) {
        if (peer->filling != NULL)
            take_data(peer);
        else if (!take_message(peer))
            break;
    }
}

static void receive_sealed(struct link_peer *peer)
{
    struct link *link = peer->link;
    if (link->sealed_in == NULL)
        link->sealed_in = mem_alloc(LINK_READ_BYTES);
    struct bytes sealed = bytes_of(link->sealed_in, read_socket(peer, link->sealed_in, LINK_READ_BYTES, 0));
    for (size_t count = 1; count > 0 && has_room(peer);) {
        count = link_tls_open(peer, &sealed, peer->in + peer->in_end, peer->in_capacity - peer->in_end);
        take(peer, count);
    }
}

static void receive(struct link_peer *peer)
{
    if (peer->wire == LINK_WIRE_TLS)
        receive_sealed(peer);
    else if (peer->wire != LINK_WIRE_PLAIN)
        receive_handshake(peer);
    else if (has_room(peer))
        take(peer, read_socket(peer, peer->in + peer->in_end, peer->in_capacity - peer->in_end, 0));
}

void link_socket_event(struct link_peer *peer, uint32_t events)
{
    if (link_peer_lives(peer) && peer->dialled && peer->wire == LINK_WIRE_UNKNOWN &&
        (events & (EPOLLERR | EPOLLHUP)) == 0)
        link_tls_begin(peer); /* not sooner: a key exchange is dear, and many dials lead nowhere */
    if (link_peer_lives(peer) && (events & (EPOLLIN | EPOLLERR | EPOLLHUP)) != 0)
        receive(peer);
    if (link_peer_lives(peer) && (events & EPOLLOUT) != 0)
        link_socket_flush(peer);
}
