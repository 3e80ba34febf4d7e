/* link_peer: connections: dialling, admission, loss; and what comes over them. See link.h.
 *
 * A connection that comes in may say one thing: hello. It is a member when token, epoch and checksums are right; then
 * its member number and incarnation are fixed. What breaks a rule is counted and ends the connection. Its socket is
 * closed in a tick, never while something is taken from it. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "net/link/link_internal.h"

enum {
    HELLO_US = 2000000, /* how long a connection may last before it says hello */
    ACCEPTS_MAX = 16    /* in one turn of the wheel */
};

static struct link_peer *peer_new(struct link *link, bool dialled, uint64_t deadline_us)
{
    struct link_peer *peer = mem_new(struct link_peer);
    peer->link = link;
    peer->expect = link->expect;
    peer->dialled = dialled;
    peer->fd = -1;
    peer->deadline_us = deadline_us;
    peer->heard_us = clock_mono_us();
    list_init(&peer->sends);
    list_init(&peer->gets);
    list_push_back(&link->peers, &peer->node);
    link->peers_count++;
    link_due_at(link, deadline_us);
    return peer;
}

void link_peer_free(struct link_peer *peer)
{
    struct link *link = peer->link;
    CHECK(peer->fd < 0 && list_empty(&peer->sends) && list_empty(&peer->gets));
    link_shares_forget_peer(peer);
    if ((peer->was_joined || peer->dialled) && link->config.calls.closed != NULL) {
        link->config.calls.closed(link->config.calls.context, peer);
        link->calls++;
    }
    garbage_add(GARBAGE_CONNECTION, !peer->was_joined && !peer->dialled);
    list_remove(&peer->node);
    link->peers_count--;
    mem_free(peer);
}

void link_peer_fail(struct link_peer *peer, enum status why, const char *format, ...)
{
    if (!link_peer_lives(peer))
        return;
    peer->state = LINK_PEER_DYING;
    peer->why = why;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(peer->reason, sizeof(peer->reason), format, args);
    va_end(args);
    peer->link->due_us = 0;
}

void link_peer_breach(struct link_peer *peer, enum link_refusal refusal)
{
    peer->link->counters.refused[refusal]++;
    if (peer->was_joined)
        GARBAGE_DROP(GARBAGE_FRAME, "net", "link_refused", "member=%u why=%s", peer->member,
                     log_quoted(link_refusal_name(refusal)));
    link_peer_fail(peer, STATUS_DENIED, "it broke the protocol (%s)", link_refusal_name(refusal));
}

void link_adopt(struct link *link, int fd)
{
    const uint64_t hello_us = MIN_OF(link->config.silence_us, (uint32_t)HELLO_US);
    struct link_peer *peer = peer_new(link, false, clock_mono_us() + hello_us);
    peer->fd = fd;
    if (link_socket_watch(peer) != STATUS_OK)
        link_peer_fail(peer, STATUS_IO, "its socket can't be watched");
}

bool link_has_peers(const struct link *link)
{
    return link->peers_count > 0;
}

void link_peers_accept(struct link *link)
{
    const struct link_calls *calls = &link->config.calls;
    for (int i = 0, fd; i < ACCEPTS_MAX && (fd = link_socket_accept(link)) >= 0; i++) {
        const bool is_admitted = link->peers_count < link->config.peers_max && link_fence_admits(&link->fence, fd);
        if (is_admitted && calls->accepted == NULL) {
            link_adopt(link, fd);
        } else if (!is_admitted || !calls->accepted(calls->context, fd)) {
            link->counters.refused[LINK_REFUSED_STRANGER]++;
            garbage_add(GARBAGE_CONNECTION, 1);
            close(fd);
        }
    }
}

enum status link_connect(struct link *link, const char *host, uint16_t port, uint64_t deadline_us,
                         struct link_peer **out, struct error *error)
{
    const struct link_host own = {
        .address = host, .port = port, .token = link->config.token, .epoch = link->config.epoch};
    return link_visit(link, &own, deadline_us, out, error);
}

enum status link_visit(struct link *link, const struct link_host *host, uint64_t deadline_us, struct link_peer **out,
                       struct error *error)
{
    if (link->closing || link->peers_count >= link->config.peers_max)
        return error_set(error, STATUS_FULL, "a link has at most %u peers", link->closing ? 0 : link->config.peers_max);
    if (deadline_us == 0)
        deadline_us = clock_mono_us() + link->config.silence_us;
    struct link_peer *peer = peer_new(link, true, deadline_us);
    peer->expect.epoch = host->epoch;
    memcpy(peer->expect.token, host->token, LINK_TOKEN_BYTES);
    const enum status status = link_socket_dial(peer, host->address, host->port, error);
    if (status != STATUS_OK) {
        list_remove(&peer->node);
        link->peers_count--;
        mem_free(peer);
        return status;
    }
    *out = peer;
    const struct link_out_spec hello = {.kind = LINK_HELLO, .deadline_us = UINT64_MAX}; /* the peer has its own */
    CHECK(link_out_send(peer, &hello) == STATUS_OK); /* waits until we are connected */
    return STATUS_OK;
}

void link_disconnect(struct link_peer *peer)
{
    link_peer_fail(peer, STATUS_CANCELLED, "we closed");
}

uint32_t link_peer_member(const struct link_peer *peer)
{
    return peer->member;
}

bool link_peer_is_reached(const struct link_peer *peer)
{
    return peer->wire != LINK_WIRE_UNKNOWN;
}

void link_peer_give_time(struct link_peer *peer)
{
    peer->deadline_us = MAX_OF(peer->deadline_us, clock_mono_us() + HELLO_US);
}

bool link_peer_is_encrypted(const struct link_peer *peer)
{
    return peer->wire == LINK_WIRE_TLS;
}

uint64_t link_peer_heard_us(const struct link_peer *peer)
{
    return peer->heard_us;
}

void *link_peer_context(const struct link_peer *peer)
{
    return peer->context;
}

void link_peer_set_context(struct link_peer *peer, void *context)
{
    peer->context = context;
}

/* ── what comes ──────────────────────────────────────────────────────────────────────────────────────────────── */

static void join(struct link_peer *peer, const struct link_header *header)
{
    struct link *link = peer->link;
    peer->state = LINK_PEER_JOINED;
    peer->was_joined = true;
    peer->member = header->member;
    peer->incarnation = header->incarnation;
    link->due_us = 0;
    if (header->kind == LINK_HELLO) {
        const struct link_out_spec welcome = {.kind = LINK_WELCOME};
        if (link_out_send(peer, &welcome) != STATUS_OK)
            link_peer_fail(peer, STATUS_IO, "no welcome could be sent");
    }
    if (link->config.calls.joined != NULL) {
        link->config.calls.joined(link->config.calls.context, peer);
        link->calls++;
    }
}

static void deliver(struct link_peer *peer, const struct link_header *header, struct bytes payload)
{
    struct link *link = peer->link;
    const struct link_message message = {.kind = header->kind, .tag = header->tag, .at = header->at, .data = payload};
    if (link->config.calls.message != NULL) {
        link->config.calls.message(link->config.calls.context, peer, &message);
        link->calls++;
    }
}

enum link_refusal link_peer_check(const struct link_peer *peer, const struct link_header *header)
{
    if (header->sequence != peer->received + 1)
        return LINK_REFUSED_REPLAY;
    if (peer->state == LINK_PEER_GREETING)
        return header->kind == (peer->dialled ? LINK_WELCOME : LINK_HELLO) && header->length == 0 ? LINK_REFUSED_NOT
                                                                                                  : LINK_REFUSED_STATE;
    if (header->member != peer->member || header->incarnation != peer->incarnation)
        return LINK_REFUSED_MEMBER;
    return header->kind == LINK_HELLO || header->kind == LINK_WELCOME ? LINK_REFUSED_STATE : LINK_REFUSED_NOT;
}

void link_peer_take(struct link_peer *peer, const struct link_header *header, struct bytes payload)
{
    peer->received = header->sequence;
    if (peer->state == LINK_PEER_GREETING) {
        join(peer, header);
        return;
    }
    switch (header->kind) {
    case LINK_GET:
        link_take_get(peer, payload);
        return;
    case LINK_DATA:
        link_data_begin(peer, header);
        return;
    case LINK_REFUSED:
        link_take_refused(peer, header);
        return;
    case LINK_BEAT:
        if (peer->rests != (header->tag == LINK_TAG_RESTS))
            peer->link->due_us = 0;
        peer->rests = header->tag == LINK_TAG_RESTS;
        deliver(peer, header, payload);
        return;
    default: /* the user's */
        deliver(peer, header, payload);
    }
}

/* ── what time brings ────────────────────────────────────────────────────────────────────────────────────────── */

static void end(struct link_peer *peer)
{
    struct link *link = peer->link;
    peer->state = LINK_PEER_CLOSING;
    link_gets_fail(peer);
    if ((peer->was_joined || peer->dialled) && link->config.calls.lost != NULL) {
        link->config.calls.lost(link->config.calls.context, peer, peer->why, peer->reason);
        link->calls++;
    }
    link_socket_close(peer);
    link_tls_end(peer);
    for (struct list *node; (node = list_first(&peer->sends)) != NULL;)
        link_out_end(LIST_ENTRY(node, struct link_out, node), STATUS_CLOSED);
}

enum { REST_FACTOR = 100 };

static void watch(struct link_peer *peer)
{
    struct link *link = peer->link;
    const bool both_rest = peer->rests && link->beat_tag == LINK_TAG_RESTS;
    const uint64_t now_us = link->now_us, beat_us = (uint64_t)link->config.beat_us * (both_rest ? REST_FACTOR : 1);
    const uint64_t silence_us = link->config.silence_us + (both_rest ? beat_us : 0);
    if (peer->state == LINK_PEER_GREETING) {
        if (now_us >= peer->deadline_us)
            link_peer_fail(peer, STATUS_TIMEOUT, "timed out");
        else
            link_due_at(link, peer->deadline_us);
        return;
    }
    if (beat_us == 0)
        return;
    if (now_us > peer->heard_us && now_us - peer->heard_us >= silence_us) {
        link_peer_fail(peer, STATUS_TIMEOUT, "silent for %.1f s", (double)(now_us - peer->heard_us) / 1e6);
        return;
    }
    link_due_at(link, peer->heard_us + silence_us);
    if (now_us >= peer->beaten_us + beat_us) {
        const struct link_out_spec beat = {.kind = LINK_BEAT, .tag = link->beat_tag};
        peer->beaten_us = now_us;
        if (link_out_send(peer, &beat) != STATUS_OK)
            link_peer_fail(peer, STATUS_CLOSED, "the connection accepts no more data");
    }
    link_due_at(link, peer->beaten_us + beat_us);
}

void link_peer_tick(struct link_peer *peer)
{
    if (link_peer_lives(peer)) {
        watch(peer);
        link_sends_tick(peer);
        link_gets_tick(peer);
    }
    if (peer->state == LINK_PEER_DYING)
        end(peer);
}
