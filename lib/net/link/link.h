/* net/link/link: messages and memory between the members of a group on several hosts, over TCP.
 *
 *   peer:  GREETING ──hello, welcome──▶ JOINED ──link_disconnect, silence, deadline, breach──▶ CLOSING ──▶ gone
 *             └───────no hello in time, refused, unreachable────────────────────────────────────▲
 *          joined() ─────────────────────▲                         lost() ──────────▲   closed() ───▲
 *
 * A link belongs to one thread; only link_wake may be called from others. An engine has two: the
 * computing thread's for activations, the link thread's for pulls and heartbeats. Every callback comes from inside
 * link_progress (or link_wait), never from the call that submitted. Of a peer come, in this order: joined at most once,
 * messages, lost once, closed once; behind lost it may not be used, behind closed its pointer is gone.
 *
 * Every connection begins with a TLS 1.3 handshake in which both ends prove that they know the group's token, and stays
 * encrypted unless both are configured `plain`. A changed, repeated or reordered byte ends it.
 *
 * Members only: every message carries the group's token, its epoch and the sender's (member, incarnation), a sequence
 * and checksums (link_header.h). What does not fit is refused, counted by reason, and ends the connection it came over.
 * No address ever comes from the wire: a get is a question to the owner, who compares key, range and asker with what it
 * shared and answers with chunks; the asker compares each with what it asked and copies it.
 * So no byte lands in a buffer once its get has ended, been cancelled or timed out, not even late ones.
 *
 * Every operation has a deadline (an absolute clock_mono_us; 0: the link's silence_us from now). A send that misses it
 * costs the connection; a get that misses it ends alone, with TIMEOUT. With heartbeats (every beat_us) a peer that
 * stays silent for silence_us is lost; a link without them (beat_us 0) must be watched by another.
 *
 * How to pull (worker's kv_pull stands on this): the asker sends a message of its own kind with hashes. The owner pins
 * blocks, link_share()s their memory for this peer only, answers with lengths and keys in a message. The asker
 * link_get()s each (key, offset, length) into its buffer, verifies, and sends its acknowledgement; the owner
 * link_unshare()s, and its `released` callback says that nothing reads the memory any more: unpin. Either side's loss
 * ends all gets of that peer (CLOSED). Bulk data carries no checksum of the link: verify what you got. */
#ifndef SHOAL_NET_LINK_LINK_H
#define SHOAL_NET_LINK_LINK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "net/link/link_header.h"

struct link;
struct link_peer;
struct link_get;

struct link_message {
    uint16_t kind; /* LINK_KIND_USER … LINK_KIND_MAX; LINK_BEAT: what the peer's link_beat_tag was */
    uint64_t tag, at;
    struct bytes data; /* until the callback returns */
};

struct link_calls {
    void *context;
    void (*joined)(void *context, struct link_peer *peer);
    void (*message)(void *context, struct link_peer *peer, const struct link_message *message);
    /* `reason` reads behind "NAME: ", e.g. "silent for 0.6 s". */
    void (*lost)(void *context, struct link_peer *peer, enum status status, const char *reason);
    void (*closed)(void *context, struct link_peer *peer); /* its buffers are yours again */
    /* May be NULL. Takes each socket that dials in, for link_adopt on another thread. False: it is refused. */
    bool (*accepted)(void *context, int fd);
};

/* The option --links of agents and engines. */
enum { LINKS_ENCRYPTED, LINKS_PLAIN };
#define LINKS_CHOICES "encrypted|plain"

struct link_config {
    const char *listen_host; /* a numeric address; NULL: nobody can dial in */
    uint16_t listen_port;    /* 0: a free one */
    const char *devices;     /* interfaces that listen_host may be an address of, comma separated: "eth1"; NULL: any */
    /* Numeric addresses: packets from others are dropped before they become a connection (link_fence.h). NULL:
     * everybody may knock. */
    const char *const *admit;
    size_t admit_count;
    uint8_t token[LINK_TOKEN_BYTES];
    uint64_t epoch, incarnation;
    uint32_t member;      /* who we are, unique in the group */
    uint32_t message_max; /* bytes of a message's data; 0: 4 MiB */
    uint32_t peers_max;   /* 0: 64 */
    uint32_t beat_us;     /* 0: no heartbeats */
    uint32_t silence_us;  /* 0: 600,000 */
    bool plain;           /* connections with others that say so, too, are not encrypted */
    struct link_calls calls;
};

struct link_counters {
    uint64_t late; /* chunks of gets that had ended */
    uint64_t refused[LINK_REFUSED_COUNT];
};

/* BUSY: the port is taken. */
MUST_CHECK enum status link_open(const struct link_config *config, struct link **out, struct error *error);
/* Other addresses from now on, instead of config's; none: nobody. What is connected stays. */
MUST_CHECK enum status link_admit(struct link *link, const char *const *admit, size_t count, struct error *error);
void link_close(struct link *link);           /* closes all peers; callbacks come while it does; NULL is fine */
void link_adopt(struct link *link, int fd);   /* as if it had dialled this link */
bool link_has_peers(const struct link *link); /* in any state */
uint16_t link_port(const struct link *link);
void link_counters(const struct link *link, struct link_counters *out);

/* The deadline is for reaching the host; the handshake then has two seconds at least. */
MUST_CHECK enum status link_connect(struct link *link, const char *host, uint16_t port, uint64_t deadline_us,
                                    struct link_peer **out, struct error *error);
/* As a guest of another group, whose token and epoch the connection then carries both ways. */
struct link_host {
    const char *address;
    uint16_t port;
    const uint8_t *token; /* LINK_TOKEN_BYTES */
    uint64_t epoch;
};
MUST_CHECK enum status link_visit(struct link *link, const struct link_host *host, uint64_t deadline_us,
                                  struct link_peer **out, struct error *error);
void link_disconnect(struct link_peer *peer);            /* lost(CANCELLED) and closed() will come */
uint32_t link_peer_member(const struct link_peer *peer); /* who it is, once it has joined */
bool link_peer_is_reached(const struct link_peer *peer); /* its host has accepted the connection */
bool link_peer_is_encrypted(const struct link_peer *peer);
uint64_t link_peer_heard_us(const struct link_peer *peer);
void *link_peer_context(const struct link_peer *peer);
void link_peer_set_context(struct link_peer *peer, void *context);
/* While both ends of a connection rest, they beat a hundred times less often. Once either stops resting, silence counts as
 * usual from that moment. Not for links that use link_beat_tag. */
void link_rest(struct link *link, bool rests);
void link_beat_tag(struct link *link, uint64_t tag); /* goes out with each heartbeat from now on */

struct link_send {
    uint16_t kind; /* LINK_KIND_USER … LINK_KIND_MAX */
    uint64_t tag, at;
    struct bytes data;                               /* must stay as it is until done(), or: */
    bool copy;                                       /* the link keeps a copy */
    uint64_t deadline_us;                            /* 0: silence_us from now */
    void (*done)(void *context, enum status status); /* the data is the caller's again; NULL with copy */
    void *context;
};
/* FULL: too much is under way to this peer. CLOSED: it is lost or has not joined. Else done will be called. */
MUST_CHECK enum status link_send(struct link_peer *peer, const struct link_send *send);

bool link_busy(const struct link *link); /* sends are under way: somebody must turn the wheel */

/* `memory` may be got by `peer` under *key (unguessable) until link_unshare, whose `released` comes from link_progress
 * when nothing reads it any more. A share outlives its peer until it is unshared. */
MUST_CHECK enum status link_share(struct link_peer *peer, struct bytes memory, uint64_t *key);
void link_unshare(struct link *link, uint64_t key, void (*released)(void *context), void *context);

/* Fetches [offset, offset + length) of the peer's `key` into `to`. done(OK) after the last byte is there; NOT_FOUND:
 * the peer shares no such memory (any more); TIMEOUT, CANCELLED, CLOSED. *out lives until done. Gets of one peer are
 * asked for in their order, up to 15 MB ahead of what came: submit several. */
MUST_CHECK enum status link_get(struct link_peer *peer, uint64_t key, uint64_t offset, void *to, uint64_t length,
                                uint64_t deadline_us, void (*done)(void *context, enum status status), void *context,
                                struct link_get **out);
/* Right behind link_get: its bytes are given to `take`, with done's context, as they come, instead of copied to `to`.
 * `take` makes no calls of the link's. */
void link_get_take(struct link_get *get, void (*take)(void *context, uint64_t at, struct bytes data));
/* Nothing is written to the buffer behind this call; done(CANCELLED) follows. */
void link_get_cancel(struct link_get *get);

/* Something else that the link's thread waits for. The link turns its wheel with its own, and counts its callbacks. */
struct link_companion {
    int descriptor;
    void *context;
    unsigned (*progress)(void *context);
    bool (*may_sleep)(void *context); /* until the descriptor is readable */
    bool (*is_busy)(void *context);   /* as link_busy; NULL: never */
};
void link_accompany(struct link *link, const struct link_companion *companion); /* one at most; NULL: none any more */

/* Turns the wheel without waiting; the number of callbacks that were made. */
unsigned link_progress(struct link *link);
/* Blocks until callbacks were made, link_wake, or the timeout. Spins for `spin_us` of it first. The number of
 * callbacks; 0: woken or timed out. */
unsigned link_wait(struct link *link, uint64_t timeout_us, uint64_t spin_us);
void link_wake(struct link *link); /* any thread */

#endif
