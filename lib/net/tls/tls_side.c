/* tls_side: the certificates and rules of a server's or a client's sessions. See tls.h.
 *
 * Files are read whole and then parsed, so that an error tells a file that can't be read from one that has something else
 * in it. */
#include "net/tls/tls_side.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/authorities.h"
#include "net/bus/identity.h"
#include "net/tls/tls.h"

enum { PEM_BYTES_MAX = 4 << 20, CHAIN_MAX = 16 };

const char *tls_reason(void)
{
    const unsigned long code = ERR_peek_last_error();
    const char *reason = code != 0 ? ERR_reason_error_string(code) : NULL;
    return reason != NULL ? reason : "the connection broke";
}

/* ---- files ------------------------------------------------------------------------------------------------------- */

/* The key stays in `text` until the caller wipes it. */
static enum status open_pem(const char *path, struct buf *text, BIO **out, struct error *error)
{
    buf_init(text, PEM_BYTES_MAX);
    const enum status status = file_read(path, PEM_BYTES_MAX, text, error);
    if (status == STATUS_OK) {
        *out = BIO_new_mem_buf(text->length > 0 ? (const void *)text->data : "", (int)text->length);
        CHECK(*out != NULL);
        ERR_clear_error();
    }
    return status;
}

static void close_pem(struct buf *text, BIO *bio)
{
    BIO_free(bio); /* NULL: nothing */
    crypto_wipe(text->data, text->length);
    buf_free(text);
    ERR_clear_error(); /* the end of a file counts as an error */
}

/* Hands each certificate of the file to `take`, which says whether it is of use there and keeps a share if it wants. */
static enum status read_certificates(const char *path, size_t count_max, bool (*take)(SSL_CTX *, X509 *, size_t number),
                                     SSL_CTX *context, struct error *error)
{
    struct buf text;
    BIO *bio = NULL;
    X509 *certificate;
    size_t count = 0;
    enum status status = open_pem(path, &text, &bio, error);
    while (status == STATUS_OK && (certificate = PEM_read_bio_X509_AUX(bio, NULL, NULL, NULL)) != NULL) {
        if (count == count_max) {
            status = error_set(error, STATUS_LIMIT, "%s has more than %zu certificates", path, count_max);
        } else if (!take(context, certificate, count++)) {
            status =
                error_set(error, STATUS_INVALID, "%s: certificate %zu can't be used: %s", path, count, tls_reason());
        }
        X509_free(certificate);
    }
    const bool is_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    if (status == STATUS_OK && !is_end) {
        status = error_set(error, STATUS_CORRUPT, "%s: certificate %zu is damaged: %s", path, count + 1, tls_reason());
    } else if (status == STATUS_OK && count == 0) {
        status = error_set(error, STATUS_INVALID, "%s contains no PEM certificate", path);
    }
    close_pem(&text, bio);
    return status;
}

static bool take_own(SSL_CTX *context, X509 *certificate, size_t number)
{
    return number == 0 ? SSL_CTX_use_certificate(context, certificate) == 1
                       : SSL_CTX_add1_chain_cert(context, certificate) == 1;
}

static bool take_trusted(SSL_CTX *context, X509 *certificate, size_t number)
{
    (void)number;
    return X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate) == 1;
}

static bool take_client_ca(SSL_CTX *context, X509 *certificate, size_t number)
{
    return take_trusted(context, certificate, number) && SSL_CTX_add_client_CA(context, certificate) == 1;
}

static int no_passphrase(char *to, int size, int writes, void *context)
{
    (void)to;
    (void)size;
    (void)writes;
    *(bool *)context = true;
    return -1;
}

static enum status read_key(const struct tls_files *files, SSL_CTX *context, struct error *error)
{
    struct buf text;
    BIO *bio = NULL;
    bool is_locked = false;
    enum status status = identity_check_private(files->key, error);
    if (status != STATUS_OK || (status = open_pem(files->key, &text, &bio, error)) != STATUS_OK) {
        return status;
    }
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, no_passphrase, &is_locked);
    if (is_locked) {
        status = error_set(error, STATUS_UNSUPPORTED,
                           "%s has a passphrase, which can't be entered at startup: remove it with openssl pkey",
                           files->key);
    } else if (key == NULL) {
        status = error_set(error, STATUS_INVALID, "%s contains no PEM private key", files->key);
    } else if (SSL_CTX_use_PrivateKey(context, key) != 1 || SSL_CTX_check_private_key(context) != 1) {
        status = error_set(error, STATUS_CONFLICT, "%s is not the key of the certificate in %s", files->key,
                           files->certificate);
    }
    EVP_PKEY_free(key);
    close_pem(&text, bio);
    return status;
}

/* ---- sides ------------------------------------------------------------------------------------------------------- */

static struct tls_side *side_new(const SSL_METHOD *method)
{
    struct tls_side *side = mem_new(struct tls_side);
    side->context = SSL_CTX_new(method);
    CHECK(side->context != NULL && SSL_CTX_set_min_proto_version(side->context, TLS1_2_VERSION) == 1);
    SSL_CTX_set_options(side->context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(side->context, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_session_cache_mode(side->context, SSL_SESS_CACHE_OFF); /* whoever comes back has a ticket */
    return side;
}

static const unsigned char server_protocols[] = "\x02h2\x08http/1.1\x08http/1.0", client_protocols[] = "\x08http/1.1";

static int choose_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_length, const unsigned char *offered,
                           unsigned offered_length, void *context)
{
    unsigned char *chosen;
    (void)ssl;
    (void)context;
    if (SSL_select_next_proto(&chosen, out_length, server_protocols, sizeof(server_protocols) - 1, offered,
                              offered_length) != OPENSSL_NPN_NEGOTIATED) {
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    }
    *out = chosen;
    return SSL_TLSEXT_ERR_OK;
}

static enum status want_clients(SSL_CTX *context, const char *ca, struct error *error)
{
    /* With client certificates, a ticket counts only where it was given. */
    static const unsigned char name[] = "shoal";
    CHECK(SSL_CTX_set_session_id_context(context, name, sizeof(name) - 1) == 1);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    return read_certificates(ca, SIZE_MAX, take_client_ca, context, error);
}

enum status tls_server_open(const struct tls_files *files, struct tls_side **out, struct error *error)
{
    struct tls_side *side = side_new(TLS_server_method());
    SSL_CTX_set_alpn_select_cb(side->context, files->only_http1 ? NULL : choose_protocol, NULL);
    /* For TLS 1.2; RFC 9113, 9.2.2, prohibits HTTP/2 over the others. */
    CHECK(SSL_CTX_set_cipher_list(side->context, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1);
    (void)SSL_CTX_set_num_tickets(side->context, 1);
    enum status status = read_certificates(files->certificate, CHAIN_MAX, take_own, side->context, error);
    if (status == STATUS_OK) {
        status = read_key(files, side->context, error);
    }
    if (status == STATUS_OK && files->client_ca != NULL) {
        status = want_clients(side->context, files->client_ca, error);
    }
    if (status != STATUS_OK) {
        tls_side_free(side);
        return status;
    }
    *out = side;
    return STATUS_OK;
}

int64_t tls_server_expires_s(const struct tls_side *side)
{
    const X509 *certificate = SSL_CTX_get0_certificate(side->context);
    struct tm when = {0};
    CHECK(certificate != NULL);
    return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &when) == 1 ? (int64_t)timegm(&when) : 0;
}

enum status tls_client_open(enum tls_trust trust, const char *ca, struct tls_side **out, struct error *error)
{
    struct tls_side *side = side_new(TLS_client_method());
    enum status status = STATUS_OK;
    CHECK(SSL_CTX_set_alpn_protos(side->context, client_protocols, sizeof(client_protocols) - 1) == 0);
    if (trust == TLS_TRUST_KNOWN) {
        SSL_CTX_set_verify(side->context, SSL_VERIFY_PEER, NULL);
        (void)SSL_CTX_set_default_verify_paths(side->context); /* $SSL_CERT_FILE, $SSL_CERT_DIR; none may be there */
        const char *authorities = getenv("SSL_CERT_FILE") == NULL ? authorities_file() : NULL;
        if (authorities != NULL && SSL_CTX_load_verify_file(side->context, authorities) != 1)
            ERR_clear_error();
        /* A file may have just the server's certificate: that is all that its owner has to hand out. */
        (void)X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(side->context), X509_V_FLAG_PARTIAL_CHAIN);
        status = ca != NULL ? read_certificates(ca, SIZE_MAX, take_trusted, side->context, error) : STATUS_OK;
    }
    if (status != STATUS_OK) {
        tls_side_free(side);
        return status;
    }
    *out = side;
    return STATUS_OK;
}

void tls_side_free(struct tls_side *side)
{
    if (side != NULL) {
        SSL_CTX_free(side->context);
        mem_free(side);
    }
}
