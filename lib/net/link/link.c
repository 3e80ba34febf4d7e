/* link: a link's descriptors, its wheel and its clock. See link.h.
 *
 * One epoll set has all that can happen: whoever dials, every peer's socket, and an eventfd for link_wake. So a turn of
 * the wheel is one epoll_wait, which sleeps or does not. */
#include "net/link/link.h"

#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "net/link/link_fence.h"
#include "net/link/link_internal.h"

enum { MESSAGE_DEFAULT = 4 << 20, PEERS_DEFAULT = 64, SILENCE_DEFAULT_US = 600000 };
enum { EVENTS_MAX = 64, TICK_MAX_US = 1000000, FENCE_LOOK_US = 500000, DEAF_US = 100000, ASLEEP_BEATS = 3 };

static enum status open_descriptors(struct link *link, struct error *error)
{
    link->poll_fd = epoll_create1(EPOLL_CLOEXEC);
    link->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &link->wake_fd};
    if (link->poll_fd < 0 || link->wake_fd < 0 || epoll_ctl(link->poll_fd, EPOLL_CTL_ADD, link->wake_fd, &event) != 0)
        return error_set_errno(error, STATUS_IO, errno, "a link's descriptors");
    return link->config.listen_host != NULL ? link_socket_listen(link, error) : STATUS_OK;
}

enum status link_open(const struct link_config *config, struct link **out, struct error *error)
{
    struct link *link = mem_new(struct link);
    link->config = *config;
    if (link->config.message_max == 0)
        link->config.message_max = MESSAGE_DEFAULT;
    if (link->config.peers_max == 0)
        link->config.peers_max = PEERS_DEFAULT;
    if (link->config.silence_us == 0)
        link->config.silence_us = SILENCE_DEFAULT_US;
    link->expect.epoch = config->epoch;
    link->expect.payload_max = MAX_OF(link->config.message_max, (uint32_t)LINK_CHUNK_BYTES);
    memcpy(link->expect.token, config->token, LINK_TOKEN_BYTES);
    link->listen_fd = link->poll_fd = link->wake_fd = -1;
    list_init(&link->peers);
    map_init(&link->shares, SIZE_MAX); /* the callers bound them */
    list_init(&link->unshared);
    list_init(&link->finished);
    list_init(&link->gets_over);
    link->now_us = clock_mono_us();
    const enum status status = open_descriptors(link, error);
    if (status != STATUS_OK) {
        link_close(link);
        return status;
    }
    *out = link;
    return STATUS_OK;
}

enum status link_admit(struct link *link, const char *const *admit, size_t count, struct error *error)
{
    return link->listen_fd < 0 ? STATUS_OK : link_fence(&link->fence, link->listen_fd, admit, count, error);
}

static void close_descriptor(int fd)
{
    if (fd >= 0)
        close(fd);
}

void link_close(struct link *link)
{
    if (link == NULL)
        return;
    link->closing = true;
    close_descriptor(link->listen_fd);
    link->listen_fd = -1;
    while (!list_empty(&link->peers)) {
        LIST_FOR_EACH (node, &link->peers)
            link_peer_fail(LIST_ENTRY(node, struct link_peer, node), STATUS_CANCELLED, "we closed");
        link->due_us = 0;
        (void)link_progress(link);
    }
    void *share;
    for (size_t at = 0; map_next(&link->shares, &at, NULL, &share);)
        mem_free(share);
    map_free(&link->shares);
    close_descriptor(link->poll_fd);
    close_descriptor(link->wake_fd);
    mem_free(link->sealed_in);
    mem_free(link);
}

uint16_t link_port(const struct link *link)
{
    return link->port;
}

void link_counters(const struct link *link, struct link_counters *out)
{
    *out = link->counters;
}

void link_rest(struct link *link, bool rests)
{
    if (rests == (link->beat_tag == LINK_TAG_RESTS))
        return;
    link->beat_tag = rests ? LINK_TAG_RESTS : 0;
    link->due_us = 0;
    link->now_us = clock_mono_us(); /* the time since its last turn was no standstill */
    LIST_FOR_EACH (node, &link->peers) {
        struct link_peer *peer = LIST_ENTRY(node, struct link_peer, node);
        peer->beaten_us = 0; /* it is told at once */
        peer->heard_us = peer->rests ? link->now_us : peer->heard_us;
    }
}

void link_beat_tag(struct link *link, uint64_t tag)
{
    link->beat_tag = tag;
}

void link_accompany(struct link *link, const struct link_companion *companion)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &link->companion};
    if (link->companion.progress != NULL)
        (void)epoll_ctl(link->poll_fd, EPOLL_CTL_DEL, link->companion.descriptor, NULL);
    link->companion = companion != NULL ? *companion : (struct link_companion){0};
    if (companion != NULL) /* if this fails, it still gets a turn at every tick */
        (void)epoll_ctl(link->poll_fd, EPOLL_CTL_ADD, companion->descriptor, &event);
}

void link_due_at(struct link *link, uint64_t us)
{
    link->due_us = MIN_OF(link->due_us, us);
}

static void count_fenced(struct link *link)
{
    if (link->listen_fd < 0 || link->now_us - link->fenced_us < FENCE_LOOK_US)
        return;
    const uint32_t fenced = link_fence_dropped(link->listen_fd);
    garbage_add(GARBAGE_CONNECTION, fenced - link->fenced);
    link->fenced = fenced;
    link->fenced_us = link->now_us;
}

/* What time brings: the next due moment is found anew. */
static void tick(struct link *link)
{
    link->due_us = link->now_us + TICK_MAX_US;
    count_fenced(link);
    if (link->deaf && link->listen_fd >= 0) {
        link_socket_hear(link);
        link_due_at(link, link->now_us + (link->deaf ? DEAF_US : TICK_MAX_US));
    }
    for (struct list *node = link->peers.next, *next; node != &link->peers; node = next) {
        next = node->next;
        struct link_peer *peer = LIST_ENTRY(node, struct link_peer, node);
        link_peer_tick(peer);
        if (peer->state != LINK_PEER_CLOSING)
            continue;
        if (list_empty(&link->finished) && list_empty(&link->gets_over))
            link_peer_free(peer);
        else
            link->due_us = 0; /* its operations' callbacks come first */
    }
}

static void turn_sockets(struct link *link, int wait_ms)
{
    struct epoll_event events[EVENTS_MAX];
    const int count = epoll_wait(link->poll_fd, events, EVENTS_MAX, wait_ms); /* interrupted is as good as woken */
    for (int i = 0; i < count; i++) {
        uint64_t wakes;
        if (events[i].data.ptr == &link->wake_fd)
            link->woken = read(link->wake_fd, &wakes, sizeof(wakes)) > 0;
        else if (events[i].data.ptr == &link->listen_fd)
            link_peers_accept(link);
        else if (events[i].data.ptr != &link->companion)
            link_socket_event(events[i].data.ptr, events[i].events);
    }
}

/* With heartbeats a link has a turn at every beat. When there was none for longer, this thread or its machine stood still,
 * and what the peers sent may not have come through yet: that time is no silence of theirs, but for one beat, so that a
 * link that never gets its turns in time still loses who is dead. */
static void look_at_clock(struct link *link)
{
    const uint64_t before_us = link->now_us, beat_us = link->config.beat_us;
    link->now_us = clock_mono_us();
    if (beat_us == 0 || link->now_us - before_us < ASLEEP_BEATS * beat_us)
        return;
    if (link->beat_tag == LINK_TAG_RESTS && link->now_us < link->due_us + beat_us)
        return; /* it had nothing to do */
    for (struct list *node = link->peers.next; node != &link->peers; node = node->next) {
        struct link_peer *peer = LIST_ENTRY(node, struct link_peer, node);
        peer->heard_us = MIN_OF(peer->heard_us + link->now_us - before_us - beat_us, link->now_us);
    }
}

static unsigned turn(struct link *link, int wait_ms)
{
    link->calls = 0;
    link_ask(link);
    turn_sockets(link, wait_ms);
    look_at_clock(link);
    if (link->now_us >= link->due_us)
        tick(link);
    if (link->companion.progress != NULL)
        link->calls += link->companion.progress(link->companion.context);
    link_finish_sends(link);
    link_finish_gets(link);
    link_ask(link);
    return link->calls;
}

unsigned link_progress(struct link *link)
{
    return turn(link, 0);
}

/* Before a sleep on the descriptor. AGAIN: go on progressing. */
static enum status link_arm(struct link *link)
{
    const bool is_idle = list_empty(&link->finished) && list_empty(&link->gets_over) && !link->asking &&
                         (link->companion.progress == NULL || link->companion.may_sleep(link->companion.context));
    return is_idle ? STATUS_OK : STATUS_AGAIN;
}

unsigned link_wait(struct link *link, uint64_t timeout_us, uint64_t spin_us)
{
    const uint64_t begin_us = clock_mono_us(), end_us = begin_us + timeout_us;
    unsigned calls = turn(link, 0);
    while (calls == 0 && !link->woken && link->now_us < end_us) {
        const uint64_t until_us = MIN_OF(end_us, link->due_us);
        const bool spins = link->now_us < begin_us + spin_us || link_arm(link) != STATUS_OK;
        calls = turn(link, spins || until_us <= link->now_us ? 0 : (int)((until_us - link->now_us + 999) / 1000));
    }
    link->woken = false;
    return calls;
}

void link_wake(struct link *link)
{
    const uint64_t one = 1;
    ssize_t written = write(link->wake_fd, &one, sizeof(one));
    (void)written; /* full means that a wake-up is already there */
}
