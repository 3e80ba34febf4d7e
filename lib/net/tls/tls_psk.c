/* tls_psk: see tls_psk.h. One context serves all sessions of the process; each session carries its own secret. */
#include "net/tls/tls_psk.h"

#include <pthread.h>
#include <string.h>

#include <openssl/ssl.h>

#include "base/check.h"
#include "net/tls/tls_side.h"

static const char identity[] = "shoal link";
static const unsigned char plain_protocol[] = "\x0bshoal-plain";
enum { PLAIN_PROTOCOL_BYTES = sizeof(plain_protocol) - 1 };

static SSL_CTX *context;

static unsigned give_key(const SSL *ssl, unsigned char *key, unsigned key_max)
{
    const struct tls *tls = SSL_get_app_data(ssl);
    CHECK(key_max >= TLS_PSK_BYTES);
    memcpy(key, tls->shared.key, TLS_PSK_BYTES);
    return TLS_PSK_BYTES;
}

static unsigned client_key(SSL *ssl, const char *hint, char *name, unsigned name_max, unsigned char *key,
                           unsigned key_max)
{
    (void)hint;
    CHECK(name_max >= sizeof(identity));
    memcpy(name, identity, sizeof(identity));
    return give_key(ssl, key, key_max);
}

static unsigned server_key(SSL *ssl, const char *name, unsigned char *key, unsigned key_max)
{
    return strcmp(name, identity) == 0 ? give_key(ssl, key, key_max) : 0;
}

static int choose_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_length, const unsigned char *offered,
                           unsigned offered_length, void *unused)
{
    const struct tls *tls = SSL_get_app_data(ssl);
    (void)unused;
    if (!tls->shared.wants_plain ||
        !bytes_equal(bytes_of(offered, offered_length), bytes_of(plain_protocol, PLAIN_PROTOCOL_BYTES))) {
        return SSL_TLSEXT_ERR_NOACK;
    }
    *out = plain_protocol + 1;
    *out_length = plain_protocol[0];
    return SSL_TLSEXT_ERR_OK;
}

static void make_context(void)
{
    context = SSL_CTX_new(TLS_method());
    CHECK(context != NULL && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1 &&
          SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION) == 1 &&
          SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256") == 1 && SSL_CTX_set_num_tickets(context, 0) == 1);
    SSL_CTX_clear_options(context, SSL_OP_ENABLE_MIDDLEBOX_COMPAT | SSL_OP_ALLOW_NO_DHE_KEX);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_psk_client_callback(context, client_key);
    SSL_CTX_set_psk_server_callback(context, server_key);
    SSL_CTX_set_alpn_select_cb(context, choose_protocol, NULL);
}

struct tls *tls_psk_new(const struct tls_psk *shared)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, make_context) == 0);
    struct tls *tls = tls_of_context(context);
    tls->shared = *shared;
    CHECK(SSL_set_app_data(tls->ssl, tls) == 1);
    if (!shared->is_client) {
        SSL_set_accept_state(tls->ssl);
        return tls;
    }
    /* A server may ignore the secret and show a certificate instead. The context trusts none, so that fails. */
    SSL_set_verify(tls->ssl, SSL_VERIFY_PEER, NULL);
    if (shared->wants_plain) {
        CHECK(SSL_set_alpn_protos(tls->ssl, plain_protocol, PLAIN_PROTOCOL_BYTES) == 0);
    }
    SSL_set_connect_state(tls->ssl);
    return tls;
}

bool tls_psk_is_plain(const struct tls *tls)
{
    const unsigned char *protocol = NULL;
    unsigned length = 0;
    SSL_get0_alpn_selected(tls->ssl, &protocol, &length);
    return tls->shared.wants_plain && length > 0;
}

void tls_psk_renew(struct tls *tls, struct buf *out)
{
    struct bytes nothing = {0};
    const bool is_renewed = SSL_key_update(tls->ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1 &&
                            tls_handshake(tls, &nothing, out, NULL) == STATUS_OK;
    (void)is_renewed; /* a session that has broken says so in tls_seal */
}
