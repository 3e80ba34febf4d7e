/* net/tls/tls_psk: TLS 1.3 between two ends that share a secret, in place of certificates (RFC 8446, 2.2).
 *
 * The secret only authenticates. Each session's keys come from an X25519 exchange, so a secret that leaks later opens no
 * recording. The cipher is AES-128-GCM. Sessions are those of tls.h, and any thread may make one.
 *
 * Two ends may agree to go on without TLS after the handshake. The handshake authenticates that agreement (ALPN), so
 * nobody between them can bring it about. */
#ifndef SHOAL_NET_TLS_TLS_PSK_H
#define SHOAL_NET_TLS_TLS_PSK_H

#include <stdbool.h>
#include <stdint.h>

#include "net/tls/tls.h"

enum { TLS_PSK_BYTES = 32, TLS_FIRST_BYTE = 0x16 /* of every client */ };

struct tls_psk {
    uint8_t key[TLS_PSK_BYTES];
    bool is_client;
    bool wants_plain;
};

struct tls *tls_psk_new(const struct tls_psk *shared);
/* After the handshake: both ends want to go on without TLS. */
bool tls_psk_is_plain(const struct tls *tls);
/* Changes the key for what is sealed from now on. AES-GCM is good for about 360 GB with one key (RFC 8446, 5.5). */
void tls_psk_renew(struct tls *tls, struct buf *out);

#endif
