/* net/tls/tls_side: what the files of net/tls share. Nobody else includes it. */
#ifndef SHOAL_NET_TLS_TLS_SIDE_H
#define SHOAL_NET_TLS_TLS_SIDE_H

#include <openssl/ssl.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "net/tls/tls_psk.h"

struct tls_side {
    SSL_CTX *context; /* counted by OpenSSL: each session has a share in it */
};

struct tls {
    SSL *ssl;
    struct bytes in;       /* of the call that is under way; empty otherwise */
    struct buf *out;       /* NULL otherwise */
    struct tls_psk shared; /* of a session of tls_psk.h */
};

/* A session that has no role yet. */
struct tls *tls_of_context(SSL_CTX *context);

/* What OpenSSL says of the last call that failed, for people. */
const char *tls_reason(void);

#endif
