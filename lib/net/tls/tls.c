/* tls: see tls.h. Sessions: OpenSSL reads from the bytes of the call that is under way and writes into its buffer,
 * through a BIO of our own. What a side has is in tls_side.c. */
#include "net/tls/tls.h"

#include <limits.h>
#include <pthread.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "net/tls/tls_side.h"

enum { TEXT_BYTES = 16 << 10, RECORD_EXTRA_BYTES = 64 /* at most, for what stands around 16 KiB of text */ };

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
static BIO_METHOD *method;

static void make_method(void)
{
    method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "shoal");
    CHECK(method != NULL && BIO_meth_set_read(method, bio_read) == 1 && BIO_meth_set_write(method, bio_write) == 1 &&
          BIO_meth_set_ctrl(method, bio_control) == 1);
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

struct tls *tls_of_context(SSL_CTX *context)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, make_method) == 0);
    struct tls *tls = mem_new(struct tls);
    BIO *bio = BIO_new(method);
    tls->ssl = SSL_new(context);
    CHECK(tls->ssl != NULL && bio != NULL); /* only memory can be missing */
    BIO_set_data(bio, tls);
    BIO_set_init(bio, 1);
    SSL_set_bio(tls->ssl, bio, bio);
    return tls;
}

struct tls *tls_new(const struct tls_side *side, const char *host)
{
    struct tls *tls = tls_of_context(side->context);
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
        crypto_wipe(&tls->shared, sizeof(tls->shared));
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

static void begin_call(struct tls *tls, struct bytes data, struct buf *out)
{
    tls->in = data;
    tls->out = out;
    ERR_clear_error();
}

/* `result` is what OpenSSL returned. */
static enum status end_call(struct tls *tls, int result, struct bytes *data, struct error *error)
{
    const int problem = result > 0 ? SSL_ERROR_NONE : SSL_get_error(tls->ssl, result);
    const bool is_full = tls->out->overflow;
    *data = tls->in;
    tls->in = (struct bytes){0};
    tls->out = NULL;
    if (problem == SSL_ERROR_ZERO_RETURN) {
        return STATUS_CLOSED;
    }
    if (problem == SSL_ERROR_NONE && !is_full) {
        return STATUS_OK;
    }
    return problem == SSL_ERROR_WANT_READ && !is_full && data->length == 0 ? STATUS_AGAIN
                                                                           : tell_problem(tls->ssl, error);
}

enum status tls_handshake(struct tls *tls, struct bytes *data, struct buf *out, struct error *error)
{
    begin_call(tls, *data, out);
    return end_call(tls, SSL_do_handshake(tls->ssl), data, error);
}

enum status tls_read(struct tls *tls, struct bytes *data, uint8_t *to, size_t *length, struct buf *out,
                     struct error *error)
{
    begin_call(tls, *data, out);
    return end_call(tls, SSL_read_ex(tls->ssl, to, *length, length), data, error);
}

enum status tls_feed(struct tls *tls, struct bytes data, struct buf *text, struct buf *out, struct error *error)
{
    for (;;) {
        size_t length = TEXT_BYTES;
        uint8_t *room = buf_reserve(text, length);
        if (room == NULL) {
            return error_set(error, STATUS_CORRUPT, "TLS failed: the peer sends more than is read");
        }
        const enum status status = tls_read(tls, &data, room, &length, out, error);
        if (status != STATUS_OK) {
            return status == STATUS_AGAIN ? STATUS_OK : status;
        }
        text->length += length;
    }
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
