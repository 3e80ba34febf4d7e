/* tls: see tls.h. Sessions: OpenSSL reads from the bytes of the call that is under way and writes into its buffer,
 * through a BIO of our own. What a side has is in tls_side.c. */
#include "net/tls.h"

#include <limits.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "base/mem.h"
#include "net/tls_side.h"

enum { TEXT_BYTES = 16 << 10, RECORD_EXTRA_BYTES = 64 /* at most, for what stands around 16 KiB of text */ };

struct tls {
    SSL *ssl;
    struct bytes in; /* of the call that is under way; empty otherwise */
    struct buf *out; /* NULL otherwise */
};

/* ---- the BIO ----------------------------------------------------------------------------------------------------- */

static int bio_read(BIO *bio, char *to, int length)
{
    struct tls *tls = BIO_get_data(bio);
    const size_t count = MIN_OF(tls->in.length, (size_t)length);
    BIO_clear_retry_flags(bio);
    if (count == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    memcpy(to, tls->in.data, count);
    tls->in = bytes_of(tls->in.data + count, tls->in.length - count);
    return (int)count;
}

static int bio_write(BIO *bio, const char *from, int length)
{
    struct tls *tls = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (tls->out == NULL) {
        return -1;
    }
    buf_append(tls->out, from, (size_t)length);
    return tls->out->overflow ? -1 : length;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* One for the life of the process: sessions may outlive every side. */
static BIO_METHOD *bio_method(void)
{
    static BIO_METHOD *method;
    if (method == NULL) {
        method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "shoal");
        CHECK(method != NULL && BIO_meth_set_read(method, bio_read) == 1 &&
              BIO_meth_set_write(method, bio_write) == 1 && BIO_meth_set_ctrl(method, bio_control) == 1);
    }
    return method;
}

/* ---- sessions ---------------------------------------------------------------------------------------------------- */

/* A name goes out with the greeting, too (SNI), an address does not. */
static void expect_host(SSL *ssl, const char *host)
{
    X509_VERIFY_PARAM *wanted = SSL_get0_param(ssl);
    if (X509_VERIFY_PARAM_set1_ip_asc(wanted, host) != 1) {
        CHECK(SSL_set1_host(ssl, host) == 1 && SSL_set_tlsext_host_name(ssl, host) == 1);
    }
}

struct tls *tls_new(const struct tls_side *side, const char *host)
{
    struct tls *tls = mem_new(struct tls);
    BIO *bio = BIO_new(bio_method());
    tls->ssl = SSL_new(side->context);
    CHECK(tls->ssl != NULL && bio != NULL); /* only memory can be missing */
    BIO_set_data(bio, tls);
    BIO_set_init(bio, 1);
    SSL_set_bio(tls->ssl, bio, bio);
    if (host != NULL) {
        expect_host(tls->ssl, host);
        SSL_set_connect_state(tls->ssl);
    } else {
        SSL_set_accept_state(tls->ssl);
    }
    return tls;
}

void tls_free(struct tls *tls)
{
    if (tls != NULL) {
        SSL_free(tls->ssl);
        mem_free(tls);
    }
}

static enum status tell_problem(const SSL *ssl, struct error *error)
{
    const long verified = SSL_get_verify_result(ssl);
    if (verified != X509_V_OK) {
        return error_set(error, STATUS_DENIED, "the certificate is not accepted: %s",
                         X509_verify_cert_error_string(verified));
    }
    return error_set(error, STATUS_CORRUPT, "TLS failed: %s", tls_reason());
}

enum status tls_feed(struct tls *tls, struct bytes data, struct buf *text, struct buf *out, struct error *error)
{
    enum status status = STATUS_OK;
    int count;
    tls->in = data;
    tls->out = out;
    ERR_clear_error();
    do {
        uint8_t *room = buf_reserve(text, TEXT_BYTES);
        count = room != NULL ? SSL_read(tls->ssl, room, TEXT_BYTES) : 0;
        text->length += count > 0 ? (size_t)count : 0;
    } while (count > 0);
    const int problem = SSL_get_error(tls->ssl, count);
    if (problem == SSL_ERROR_ZERO_RETURN) {
        status = STATUS_CLOSED;
    } else if (problem != SSL_ERROR_WANT_READ || text->overflow || out->overflow || tls->in.length > 0) {
        status = tell_problem(tls->ssl, error);
    }
    tls->in = (struct bytes){0};
    tls->out = NULL;
    return status;
}

bool tls_is_ready(const struct tls *tls)
{
    return SSL_is_init_finished(tls->ssl) == 1;
}

size_t tls_sealed_max(size_t length)
{
    return length + (length / SSL3_RT_MAX_PLAIN_LENGTH + 1) * RECORD_EXTRA_BYTES;
}

enum status tls_seal(struct tls *tls, struct bytes text, struct buf *out)
{
    if (!tls_is_ready(tls) || text.length > INT_MAX) {
        return STATUS_CLOSED;
    }
    tls->out = out;
    ERR_clear_error();
    const int count = text.length > 0 ? SSL_write(tls->ssl, text.data, (int)text.length) : 0;
    tls->out = NULL;
    return (size_t)MAX_OF(count, 0) == text.length ? STATUS_OK : STATUS_CLOSED;
}

void tls_end(struct tls *tls, struct buf *out)
{
    if (tls_is_ready(tls)) {
        tls->out = out;
        ERR_clear_error();
        (void)SSL_shutdown(tls->ssl); /* after an error it does nothing, and there is nothing to say */
        tls->out = NULL;
    }
}
