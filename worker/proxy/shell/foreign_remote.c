/* worker/proxy/shell/foreign_remote.c: see foreign_remote.h. */
#include "worker/proxy/shell/foreign_remote.h"

#include <ctype.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

#include "base/crypto.h"
#include "base/file.h"
#include "base/format.h"

enum { CONNECT_S = 3, HTTP_UNAUTHORIZED = 401, PATH_BYTES = 2 * SERVER_URL_BYTES_MAX };

/* One line. Anything else could end the header that it goes into. */
static enum status read_key(struct foreign_remote *remote, const char *path, struct error *error)
{
    struct buf text;
    buf_init(&text, REMOTE_KEY_BYTES_MAX);
    enum status status = file_read(path, REMOTE_KEY_BYTES_MAX, &text, error);
    const size_t length = bytes_trim_end(buf_bytes(&text), BYTES_BLANKS "\v\f").length;
    size_t sound = 0;
    for (; sound < length && isgraph(text.data[sound]); sound++) {
        remote->key[sound] = (char)text.data[sound];
    }
    if (status == STATUS_OK && (length == 0 || sound < length)) {
        status = error_set(error, STATUS_INVALID, "%s must hold one API key, without spaces, and nothing else", path);
    }
    if (status != STATUS_OK) {
        error_prefix(error, "--engine-key-file");
    }
    crypto_wipe(text.data, text.length);
    buf_free(&text);
    return status;
}

/* Returns 0, or errno. */
static int try_address(const struct addrinfo *address)
{
    const int fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){.tv_sec = CONNECT_S}, sizeof(struct timeval));
    const int failure = connect(fd, address->ai_addr, address->ai_addrlen) == 0 ? 0 : errno;
    close(fd);
    return failure == EINPROGRESS ? ETIMEDOUT : failure;
}

/* The first that accepts a connection: localhost has two, and most servers listen on one of them. */
static enum status find_address(struct foreign_remote *remote, struct error *error)
{
    struct addrinfo *addresses;
    char port[8];
    snprintf(port, sizeof(port), "%u", remote->url.port);
    const int unresolved =
        getaddrinfo(remote->url.host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &addresses);
    if (unresolved != 0) {
        return error_set(error, STATUS_UNREACHABLE, "can't resolve %s: %s", remote->url.host, gai_strerror(unresolved));
    }
    int failure = EADDRNOTAVAIL;
    for (const struct addrinfo *at = addresses; at != NULL && failure != 0; at = at->ai_next) {
        if (getnameinfo(at->ai_addr, at->ai_addrlen, remote->address, sizeof(remote->address), NULL, 0,
                        NI_NUMERICHOST) == 0) {
            failure = try_address(at);
        }
    }
    freeaddrinfo(addresses);
    return failure == 0 ? STATUS_OK : error_set_errno(error, STATUS_UNREACHABLE, failure, "can't connect");
}

enum status foreign_remote_open(struct foreign_remote *remote, const char *url, const char *key_file,
                                const char *key_headers, struct error *error)
{
    const char *fault = server_url_parse(bytes_of_text(url), &remote->url);
    enum status status = fault == NULL ? STATUS_OK : error_set(error, STATUS_INVALID, "the URL %s", fault);
    if (status == STATUS_OK && key_file != NULL) {
        status = read_key(remote, key_file, error);
    }
    if (status == STATUS_OK && key_headers != NULL) {
        (void)format_into(remote->headers, sizeof(remote->headers), "%s: %s\r\n", key_headers, remote->key);
    }
    if (status == STATUS_OK && remote->url.is_tls) {
        status = tls_client_open(TLS_TRUST_KNOWN, NULL, &remote->tls, error);
    }
    return status == STATUS_OK ? find_address(remote, error) : status;
}

void foreign_remote_close(struct foreign_remote *remote)
{
    tls_side_free(remote->tls);
    crypto_wipe(remote, sizeof(*remote));
}

struct http1_pooled *foreign_remote_call(const struct foreign_remote *remote, struct http1_pool *pool,
                                         const struct http1_call_config *config)
{
    char path[PATH_BYTES];
    struct http1_call_config aimed = *config;
    snprintf(path, sizeof(path), "%s%s", remote->url.prefix, config->path);
    aimed.address = remote->address;
    aimed.port = remote->url.port;
    aimed.host = remote->url.host;
    aimed.tls = remote->tls;
    aimed.bearer = remote->key;
    aimed.headers = remote->headers[0] != '\0' ? remote->headers : config->headers;
    aimed.path = path;
    return http1_pool_open(pool, &aimed);
}

enum status foreign_remote_check_key(const struct foreign_remote *remote, unsigned status, struct error *error)
{
    if (status != HTTP_UNAUTHORIZED) {
        return STATUS_OK;
    }
    return remote->key[0] != '\0'
               ? error_set(error, STATUS_DENIED, "it refuses the API key in the agent's --engine-key-file")
               : error_set(error, STATUS_DENIED,
                           "it needs an API key; give the agent, or `shoal up`, --engine-key-file %s=FILE",
                           remote->url.authority);
}
