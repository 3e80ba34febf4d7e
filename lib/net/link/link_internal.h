/* link_internal: the inside of net/link, shared by link.c (the wheel and its clock), link_socket.c (bytes in and out),
 * link_tls.c (their encryption), link_peer.c (connections and what comes over them), link_send.c (what goes out) and
 * link_get.c (shared memory and gets). */
#ifndef SHOAL_NET_LINK_LINK_INTERNAL_H
#define SHOAL_NET_LINK_LINK_INTERNAL_H

#include <sys/uio.h>

#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "net/link/link.h"
#include "net/link/link_fence.h"

enum {
    LINK_READ_BYTES = 256 << 10, /* at once from one socket: what is taken from there is still in the cache */
    LINK_CHUNK_BYTES = 480 << 10,
    LINK_AHEAD = 32,       /* chunks that we have asked one peer for, of all gets */
    LINK_SERVING_MAX = 64, /* chunks that one peer may have asked for */
    LINK_SENDS_MAX = 1024, /* to one peer */
    LINK_GET_BYTES = 36,   /* of each question: get's id u64, at u64; key u64, offset u64, length u32 */
    LINK_TICK_US = 5000
};

enum link_peer_state { LINK_PEER_GREETING, LINK_PEER_JOINED, LINK_PEER_DYING, LINK_PEER_CLOSING };

/* What the bytes of a connection are:  UNKNOWN ──connected──▶ HANDSHAKE ──▶ TLS, or PLAIN if both want it */
enum link_wire { LINK_WIRE_UNKNOWN, LINK_WIRE_HANDSHAKE, LINK_WIRE_TLS, LINK_WIRE_PLAIN };

/* Encrypted bytes on their way to the kernel. The sends that they stand for end only when it has them all. */
struct link_sealed {
    struct buf bytes;
    size_t gone;        /* of `bytes` */
    size_t text_bytes;  /* of the peer's sends */
    uint64_t key_bytes; /* sealed with the present key */
};

/* What a peer was asked for and has not answered. */
struct link_question {
    uint64_t id, at;      /* get's id, where in the get */
    uint32_t length;      /* 0: none stands here */
    struct link_get *get; /* NULL: it has ended */
};

#define LINK_TAG_RESTS UINT64_MAX /* of the beats of a link that rests */

struct link_peer {
    struct list node; /* in link->peers */
    struct link *link;
    enum link_peer_state state;
    bool dialled;              /* by us */
    struct link_expect expect; /* token and epoch of the group that the connection belongs to */
    bool was_joined;
    int fd;       /* -1: it is closed */
    bool blocked; /* the kernel takes no more just now: epoll says when */
    uint8_t *in;  /* what came and is not taken yet is at [in_first, in_end) */
    size_t in_first, in_end, in_capacity;
    enum link_wire wire;
    struct tls *tls; /* HANDSHAKE, TLS */
    struct link_sealed sealed;
    struct link_question *filling; /* whose bytes are coming; NULL: a header is next */
    uint32_t filled;
    uint32_t member;
    uint64_t incarnation;
    uint64_t sent, received; /* sequences */
    uint64_t deadline_us;    /* GREETING */
    uint64_t heard_us, beaten_us;
    bool rests; /* by its last beat */
    struct list sends, gets;
    uint32_t sends_count, serving;
    uint64_t get_ids;
    struct link_question questions[LINK_AHEAD];
    uint32_t questions_count;
    enum status why; /* DYING */
    char reason[120];
    void *context;
};

struct link_share_entry {
    struct list node;
    struct link_peer *peer; /* NULL: it is gone */
    uint64_t key;
    struct bytes memory;
    uint32_t reading; /* chunks that are being sent from it */
    bool unshared;
    void (*released)(void *context);
    void *context;
};

/* One message on its way out. */
struct link_out {
    struct list node; /* in peer->sends, or link->finished */
    struct link_peer *peer;
    struct link_share_entry *share; /* LINK_DATA */
    uint64_t deadline_us;
    void (*done)(void *context, enum status status);
    void *context;
    enum status status;
    size_t gone; /* bytes of header and data that the kernel has */
    struct bytes data;
    uint8_t *copy; /* that `data` lies in; NULL: in the caller's memory */
    uint8_t header[LINK_HEADER_BYTES];
};

struct link_get {
    struct list node; /* in peer->gets, or link->gets_over */
    struct link_peer *peer;
    uint64_t id, key, offset, length;
    uint8_t *to;
    uint64_t asked, arrived;
    uint64_t deadline_us;
    bool over;
    enum status status;
    void (*take)(void *context, uint64_t at, struct bytes data); /* NULL: to `to` */
    void (*done)(void *context, enum status status);
    void *context;
};

struct link {
    struct link_config config;
    struct link_expect expect;
    int listen_fd, poll_fd, wake_fd; /* -1: none */
    uint16_t port;
    bool deaf;  /* no descriptor was left for whoever dialled: again at the next tick */
    bool woken; /* link_wake was called */
    struct list peers;
    struct map shares;               /* by key; a long prefix has thousands */
    struct list unshared;            /* those of them that wait for their last reader */
    struct list finished, gets_over; /* whose callbacks are due */
    uint32_t peers_count;
    uint64_t now_us, due_us;
    uint64_t beat_tag;
    struct link_companion companion; /* progress NULL: none */
    uint8_t *sealed_in;              /* LINK_READ_BYTES, for what any peer sent encrypted; NULL: not needed yet */
    unsigned calls;                  /* made in this progress */
    bool asking;                     /* there are gets to ask for */
    bool closing;                    /* nobody may dial */
    struct link_counters counters;
    struct link_fence fence;
    uint32_t fenced;    /* packets that the kernel had dropped at the last look, */
    uint64_t fenced_us; /* which was then */
};

/* link.c */
void link_due_at(struct link *link, uint64_t us);

/* link_socket.c */
enum status link_socket_status(int errno_value);
MUST_CHECK enum status link_socket_listen(struct link *link, struct error *error);
void link_socket_hear(struct link *link);  /* has connections reported again */
int link_socket_accept(struct link *link); /* -1: nobody is there */
/* Begins to connect; what is sent meanwhile waits. */
MUST_CHECK enum status link_socket_dial(struct link_peer *peer, const char *host, uint16_t port, struct error *error);
MUST_CHECK enum status link_socket_watch(struct link_peer *peer);
void link_socket_event(struct link_peer *peer, uint32_t events);
void link_socket_flush(struct link_peer *peer);
void link_socket_close(struct link_peer *peer);

/* link_tls.c. Whatever fails here fails the peer. */
void link_tls_begin(struct link_peer *peer);
/* UNKNOWN, HANDSHAKE: how many of the bytes that came belong to the handshake. */
size_t link_tls_greet(struct link_peer *peer, struct bytes data);
/* Decrypts from the front of *data; the bytes of text. 0: all of it is taken. */
size_t link_tls_open(struct link_peer *peer, struct bytes *data, uint8_t *to, size_t capacity);
/* Encrypts the first of the pieces into peer->sealed, as many bytes as are sent at once. */
void link_tls_seal(struct link_peer *peer, const struct iovec *pieces, size_t count);
void link_tls_end(struct link_peer *peer);

/* link_peer.c */
void link_peers_accept(struct link *link);
/* Is a header, valid by itself, what may come now? */
enum link_refusal link_peer_check(const struct link_peer *peer, const struct link_header *header);
void link_peer_take(struct link_peer *peer, const struct link_header *header, struct bytes payload);
void link_peer_fail(struct link_peer *peer, enum status why, const char *format, ...) PRINTF_LIKE(3, 4);
void link_peer_give_time(struct link_peer *peer);                         /* for a handshake that has begun */
void link_peer_breach(struct link_peer *peer, enum link_refusal refusal); /* counts and fails */
/* Heartbeats, deadlines, silence, and the end of who has failed. */
void link_peer_tick(struct link_peer *peer);
void link_peer_free(struct link_peer *peer);
static inline bool link_peer_lives(const struct link_peer *peer)
{
    return peer->state == LINK_PEER_GREETING || peer->state == LINK_PEER_JOINED;
}

/* link_send.c */
struct link_out_spec {
    uint16_t kind;
    uint64_t tag, at;
    struct bytes data;
    bool copy;
    uint64_t deadline_us;
    struct link_share_entry *share;
    void (*done)(void *context, enum status status);
    void *context;
};
enum status link_out_send(struct link_peer *peer, const struct link_out_spec *spec);
void link_out_end(struct link_out *out, enum status status); /* takes it from its peer's list */
void link_finish_sends(struct link *link);
void link_sends_tick(struct link_peer *peer);

/* link_get.c */
void link_take_get(struct link_peer *peer, struct bytes payload);
/* The bytes behind a LINK_DATA header: `begin` at the header, `bytes` for each piece of them. */
void link_data_begin(struct link_peer *peer, const struct link_header *header);
void link_data_bytes(struct link_peer *peer, struct bytes piece);
void link_take_refused(struct link_peer *peer, const struct link_header *header);
void link_gets_tick(struct link_peer *peer);
void link_gets_fail(struct link_peer *peer);
void link_finish_gets(struct link *link);
void link_ask(struct link *link); /* what gets still need, as much as may be under way */
void link_share_read(struct link *link, struct link_share_entry *share); /* one reading has ended */
void link_shares_forget_peer(struct link_peer *peer);

#endif
