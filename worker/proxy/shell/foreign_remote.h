/* worker/proxy/shell/foreign_remote: how to reach a server that others run: its address, TLS and API key.
 *
 * All of it is found out once. When the server moves or its key changes, the engine fails, and the next one looks again. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_REMOTE_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_REMOTE_H

#include "base/input/server_url.h"
#include "net/http/http1_pool.h"

enum { REMOTE_ADDRESS_BYTES = 64, REMOTE_KEY_BYTES_MAX = 4096 };

struct foreign_remote {
    struct server_url url;
    char address[REMOTE_ADDRESS_BYTES]; /* numeric */
    struct tls_side *tls;
    char key[REMOTE_KEY_BYTES_MAX + 1];       /* "": none */
    char headers[REMOTE_KEY_BYTES_MAX + 128]; /* for each call; "": those of the call */
};

/* Blocks while it resolves the host and tries its addresses, for a few seconds each. `key_file` and `key_headers` (as in a kind) may be NULL.
 * Close it after a failure, too. */
MUST_CHECK enum status foreign_remote_open(struct foreign_remote *remote, const char *url, const char *key_file,
                                           const char *key_headers, struct error *error);
void foreign_remote_close(struct foreign_remote *remote);

/* As http1_pool_open, for a config that has no address yet. */
struct http1_pooled *foreign_remote_call(const struct foreign_remote *remote, struct http1_pool *pool,
                                         const struct http1_call_config *config);
/* What an answer's HTTP status says of the key. STATUS_DENIED: the error names the setting. */
MUST_CHECK enum status foreign_remote_check_key(const struct foreign_remote *remote, unsigned status,
                                                struct error *error);

#endif
