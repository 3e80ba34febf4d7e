/* net/tls/tls: TLS 1.2 and 1.3 (RFC 8446) over OpenSSL, without a socket: bytes of the peer go in, its text comes out, and
 * so do the bytes that the peer has to get.
 *
 * A tls_side is what all sessions of a server, or of a client, share: certificate, key, whom to trust. It may be freed
 * while sessions live, which go on with what they began with; so a new certificate cuts nobody. Files are read when a
 * side is opened (blocking), and errors name the file. A session keeps no buffers of its own between calls. ALPN
 * (RFC 7301): a server offers h2, http/1.1 and http/1.0, and what comes then says which it is; a client speaks http/1.1. One thread at a time for a side and its sessions. */
#ifndef SHOAL_NET_TLS_TLS_H
#define SHOAL_NET_TLS_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"

struct tls_side;

struct tls_files {
    const char *certificate; /* PEM: the server's own first, then those that lead to a root */
    const char *key;         /* PEM, without a passphrase, unreadable for others (net/bus/identity.h) */
    const char *client_ca;   /* PEM; clients need a certificate of one of these. NULL: they need none */
    bool only_http1;         /* no protocol is offered, so clients speak HTTP/1.1 */
};

/* The error's sentence says which file is at fault, and why. */
MUST_CHECK enum status tls_server_open(const struct tls_files *files, struct tls_side **out, struct error *error);
/* The server's certificate, in seconds since 1970. */
int64_t tls_server_expires_s(const struct tls_side *side);

enum tls_trust {
    TLS_TRUST_KNOWN, /* certificates that the system, $SSL_CERT_FILE or `ca` vouches for, of the host's name */
    TLS_TRUST_ANY    /* for a server of one's own on this machine: encrypted, but not checked */
};
/* ca: PEM, or NULL. */
MUST_CHECK enum status tls_client_open(enum tls_trust trust, const char *ca, struct tls_side **out,
                                       struct error *error);
void tls_side_free(struct tls_side *side); /* NULL: nothing */

struct tls;

/* host: the server's name or address, for a client; NULL for a server. */
struct tls *tls_new(const struct tls_side *side, const char *host);
void tls_free(struct tls *tls); /* NULL: nothing */

/* Takes all of `data`, appends what it comes to to `text`, and to `out` what the peer has to get, whatever the status.
 * A client begins with no data. CLOSED: the peer has said that nothing follows; anything else but OK: it is over, and
 * the error says why. */
MUST_CHECK enum status tls_feed(struct tls *tls, struct bytes data, struct buf *text, struct buf *out,
                                struct error *error);
bool tls_is_ready(const struct tls *tls); /* the handshake is over */
/* Appends to `out` at most tls_sealed_max(text.length) bytes. CLOSED: there is no session (yet), or it broke. */
MUST_CHECK enum status tls_seal(struct tls *tls, struct bytes text, struct buf *out);
size_t tls_sealed_max(size_t length);
/* Says to the peer that nothing follows. */
void tls_end(struct tls *tls, struct buf *out);

/* tls_feed in two steps, for a caller with a buffer of its own. Both take only what they need from the front of *data.
 * OK: the handshake is complete, or *length bytes of text are at `to`. AGAIN: all of *data is taken, and more must come. */
MUST_CHECK enum status tls_handshake(struct tls *tls, struct bytes *data, struct buf *out, struct error *error);
MUST_CHECK enum status tls_read(struct tls *tls, struct bytes *data, uint8_t *to, size_t *length, struct buf *out,
                                struct error *error);

#endif
