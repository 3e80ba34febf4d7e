/* cli/client/http_socket: a blocking connection to an HTTP server, in the clear or under TLS, with deadlines on everything. For
 * cli/client/http alone. */
#ifndef SHOAL_CLI_CLIENT_HTTP_SOCKET_H
#define SHOAL_CLI_CLIENT_HTTP_SOCKET_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "cli/client/http.h"
#include "net/tls.h"

struct http_socket {
    int fd; /* -1: none */
    struct tls_side *side;
    struct tls *tls; /* NULL: in the clear */
};

/* UNREACHABLE: nobody answers there. DENIED: TLS, and a certificate that `trust` doesn't accept. Close it in any case. */
MUST_CHECK enum status http_socket_open(const char *host, const char *port, bool secure, const struct http_trust *trust,
                                        struct http_socket *out, struct error *error);
MUST_CHECK enum status http_socket_send(struct http_socket *socket, struct bytes data, struct error *error);
/* Appends what comes next, which may be nothing yet; *ended when the server closed. A signal is CANCELLED, so that Ctrl-C
 * works. */
MUST_CHECK enum status http_socket_receive(struct http_socket *socket, int idle_ms, struct buf *into, bool *ended,
                                           struct error *error);
void http_socket_close(struct http_socket *socket);

#endif
