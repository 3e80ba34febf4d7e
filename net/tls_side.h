/* net/tls_side: what tls.c and tls_side.c share. Nobody else includes it. */
#ifndef SHOAL_NET_TLS_SIDE_H
#define SHOAL_NET_TLS_SIDE_H

#include <openssl/ssl.h>

struct tls_side {
    SSL_CTX *context; /* counted by OpenSSL: each session has a share in it */
};

/* What OpenSSL says of the last call that failed, for people. */
const char *tls_reason(void);

#endif
