/* Promises of net/tls/tls: text arrives whole in whatever pieces the bytes come; a session outlives the certificate that it
 * began with; clients are held to versions, protocol and certificate; a client trusts whom it should and nobody else; and
 * files that can't be used are refused with a sentence that names them. The peer is OpenSSL by itself, where it has to do
 * what net/tls never would. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>
#include <openssl/ssl.h>

#include "base/file.h"
#include "base/mem.h"
#include "net/tls/tls.h"
#include "tests/unit/net/certificates.h"

enum { BYTES_MAX = 4 << 20 };

struct lab {
    char folder[64];
    struct certificate authority, own, other;
};

static const char *path_of(const struct lab *lab, const char *name)
{
    static char paths[4][128];
    static unsigned next;
    char *path = paths[next++ % 4];
    (void)snprintf(path, sizeof(paths[0]), "%s/%s", lab->folder, name);
    return path;
}

static int open_lab(void **state)
{
    struct lab *lab = mem_new(struct lab);
    (void)snprintf(lab->folder, sizeof(lab->folder), "/tmp/test_tls.XXXXXX");
    assert_non_null(mkdtemp(lab->folder));
    lab->authority = certificate_make(EVP_EC_gen("P-256"), NULL, NULL);
    lab->own = certificate_make(EVP_EC_gen("P-256"), "DNS:localhost,IP:127.0.0.1", &lab->authority);
    lab->other = certificate_make(EVP_EC_gen("P-256"), "DNS:other.example", NULL);
    certificate_write(&lab->authority, lab->folder, "authority", NULL);
    certificate_write(&lab->own, lab->folder, "own", NULL);
    certificate_write(&lab->other, lab->folder, "other", NULL);
    certificate_write(&lab->own, lab->folder, "locked", "secret");
    *state = lab;
    return 0;
}

static int close_lab(void **state)
{
    struct lab *lab = *state;
    struct error error;
    assert_int_equal(file_remove_tree(lab->folder, &error), STATUS_OK);
    certificate_free(&lab->authority);
    certificate_free(&lab->own);
    certificate_free(&lab->other);
    mem_free(lab);
    return 0;
}

static struct tls_side *open_server(const struct lab *lab, const char *client_ca)
{
    struct tls_side *side = NULL;
    struct error error = {0};
    const struct tls_files files = {
        .certificate = path_of(lab, "own.pem"), .key = path_of(lab, "own.key"), .client_ca = client_ca};
    if (tls_server_open(&files, &side, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
    }
    return side;
}

/* One end of a conversation. */
struct end {
    struct tls *tls;
    struct buf text, out;
    enum status status;
    struct error error;
};

static struct end end_open(const struct tls_side *side, const char *host)
{
    struct end end = {.tls = tls_new(side, host)};
    buf_init(&end.text, BYTES_MAX);
    buf_init(&end.out, BYTES_MAX);
    return end;
}

static void end_close(struct end *end)
{
    tls_free(end->tls);
    buf_free(&end->text);
    buf_free(&end->out);
}

/* Hands over what `from` has to say, in pieces of so many bytes. */
static void carry(struct end *from, struct end *to, size_t piece)
{
    while (from->out.length > 0) {
        const size_t length = from->out.length < piece ? from->out.length : piece;
        if (to->status == STATUS_OK) {
            to->status = tls_feed(to->tls, bytes_of(from->out.data, length), &to->text, &to->out, &to->error);
        }
        buf_consume(&from->out, length);
    }
}

static void converse(struct end *client, struct end *server, size_t piece)
{
    if (!tls_is_ready(client->tls)) {
        client->status = tls_feed(client->tls, (struct bytes){0}, &client->text, &client->out, &client->error);
    }
    while (client->out.length > 0 || server->out.length > 0) {
        carry(client, server, piece);
        carry(server, client, piece);
    }
}

static struct tls_side *open_client(enum tls_trust trust, const char *ca)
{
    struct tls_side *side = NULL;
    struct error error = {0};
    assert_int_equal(tls_client_open(trust, ca, &side, &error), STATUS_OK);
    return side;
}

static void test_text_arrives_in_any_pieces(void **state)
{
    static const size_t pieces[] = {1, 7, 1000, 1 << 20};
    struct lab *lab = *state;
    struct tls_side *servers = open_server(lab, NULL);
    struct tls_side *clients = open_client(TLS_TRUST_KNOWN, path_of(lab, "authority.pem"));
    struct buf text;
    buf_init(&text, BYTES_MAX);
    for (size_t i = 0; i < 60000; i++) {
        buf_append_u8(&text, (uint8_t)(i * 7 + i / 251));
    }
    for (size_t i = 0; i < sizeof(pieces) / sizeof(pieces[0]); i++) {
        struct end client = end_open(clients, i % 2 == 0 ? "localhost" : "127.0.0.1");
        struct end server = end_open(servers, NULL);
        assert_int_equal(tls_seal(server.tls, BYTES_LITERAL("too early"), &server.out), STATUS_CLOSED);
        converse(&client, &server, pieces[i]);
        assert_true(tls_is_ready(client.tls) && tls_is_ready(server.tls));
        assert_int_equal(tls_seal(client.tls, buf_bytes(&text), &client.out), STATUS_OK);
        assert_int_equal(tls_seal(server.tls, BYTES_LITERAL("answer"), &server.out), STATUS_OK);
        assert_true(client.out.length <= tls_sealed_max(text.length));
        assert_true(server.out.length <= tls_sealed_max(6));
        converse(&client, &server, pieces[i]);
        assert_true(bytes_equal(buf_bytes(&server.text), buf_bytes(&text)));
        assert_string_equal(buf_text(&client.text), "answer");
        tls_end(client.tls, &client.out);
        converse(&client, &server, pieces[i]);
        assert_int_equal(server.status, STATUS_CLOSED);
        end_close(&client);
        end_close(&server);
    }
    buf_free(&text);
    tls_side_free(clients);
    tls_side_free(servers);
}

static void test_sessions_outlive_their_certificate(void **state)
{
    struct lab *lab = *state;
    struct tls_side *servers = open_server(lab, NULL), *clients = open_client(TLS_TRUST_ANY, NULL);
    struct end client = end_open(clients, "127.0.0.1"), server = end_open(servers, NULL);
    converse(&client, &server, BYTES_MAX);
    tls_side_free(servers);
    tls_side_free(clients);
    assert_int_equal(tls_seal(server.tls, BYTES_LITERAL("goes on"), &server.out), STATUS_OK);
    converse(&client, &server, BYTES_MAX);
    assert_string_equal(buf_text(&client.text), "goes on");
    end_close(&client);
    end_close(&server);
}

static void test_clients_trust_whom_they_should(void **state)
{
    struct lab *lab = *state;
    const struct {
        const char *ca, *host, *problem;
    } rows[] = {
        {"authority.pem", "localhost", NULL},
        {"own.pem", "127.0.0.1", NULL}, /* the server's own: all that its owner has to hand out */
        {"authority.pem", "other.example", "hostname mismatch"},
        {"authority.pem", "127.0.0.2", "IP address mismatch"},
        {"other.pem", "localhost", "unable to get local issuer certificate"},
    };
    struct tls_side *servers = open_server(lab, NULL);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct tls_side *clients = open_client(TLS_TRUST_KNOWN, path_of(lab, rows[i].ca));
        struct end client = end_open(clients, rows[i].host), server = end_open(servers, NULL);
        converse(&client, &server, BYTES_MAX);
        assert_int_equal(client.status, rows[i].problem == NULL ? STATUS_OK : STATUS_DENIED);
        assert_true(rows[i].problem == NULL || strstr(client.error.text, rows[i].problem) != NULL);
        end_close(&client);
        end_close(&server);
        tls_side_free(clients);
    }
    tls_side_free(servers);
}

/* OpenSSL's own client against our server; what the server says of it in the end. */
static enum status greet(const struct tls_side *servers, SSL_CTX *context, struct error *error, const char **protocol)
{
    struct end server = end_open(servers, NULL);
    SSL *ssl = SSL_new(context);
    BIO *in = BIO_new(BIO_s_mem()), *out = BIO_new(BIO_s_mem());
    char bytes[16384];
    int length;
    SSL_set_bio(ssl, in, out);
    SSL_set_connect_state(ssl);
    for (int turn = 0; turn < 4; turn++) {
        (void)SSL_read(ssl, bytes, sizeof(bytes));
        while (server.status == STATUS_OK && (length = BIO_read(out, bytes, sizeof(bytes))) > 0) {
            server.status =
                tls_feed(server.tls, bytes_of(bytes, (size_t)length), &server.text, &server.out, &server.error);
        }
        (void)BIO_write(in, server.out.data, (int)server.out.length);
        buf_clear(&server.out);
    }
    const unsigned char *name = NULL;
    unsigned name_length = 0;
    SSL_get0_alpn_selected(ssl, &name, &name_length);
    *protocol = name_length == 8 && memcmp(name, "http/1.1", 8) == 0 ? "http/1.1"
                : name_length == 2 && memcmp(name, "h2", 2) == 0     ? "h2"
                                                                     : NULL;
    const enum status status = server.status == STATUS_OK && !tls_is_ready(server.tls) ? STATUS_AGAIN : server.status;
    *error = server.error;
    SSL_free(ssl);
    end_close(&server);
    return status;
}

static void test_servers_hold_clients_to_the_rules(void **state)
{
    struct lab *lab = *state;
    const struct {
        int version;
        const char *protocols, *certificate; /* NULL: none */
        bool needs_one;
        const char *chosen, *problem;
    } rows[] = {
        {TLS1_3_VERSION, NULL, NULL, false, NULL, NULL},
        {TLS1_2_VERSION, "\x08http/1.1\x02h2", NULL, false, "h2", NULL}, /* the server's choice */
        {TLS1_3_VERSION, "\x08http/1.1", NULL, false, "http/1.1", NULL},
        {TLS1_3_VERSION, "\x02h3", NULL, false, NULL, "no application protocol"},
        {TLS1_1_VERSION, NULL, NULL, false, NULL, "unsupported protocol"},
        {TLS1_3_VERSION, NULL, "own", true, NULL, NULL},
        {TLS1_2_VERSION, NULL, "own", true, NULL, NULL},
        {TLS1_3_VERSION, NULL, NULL, true, NULL, "peer did not return a certificate"},
        {TLS1_3_VERSION, NULL, "other", true, NULL, "self-signed certificate"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct tls_side *servers = open_server(lab, rows[i].needs_one ? path_of(lab, "authority.pem") : NULL);
        SSL_CTX *context = SSL_CTX_new(TLS_client_method());
        struct error error = {0};
        const char *chosen;
        SSL_CTX_set_security_level(context, 0); /* or it wouldn't even try TLS 1.1 */
        SSL_CTX_set_min_proto_version(context, rows[i].version);
        SSL_CTX_set_max_proto_version(context, rows[i].version);
        if (rows[i].protocols != NULL) {
            SSL_CTX_set_alpn_protos(context, (const unsigned char *)rows[i].protocols,
                                    (unsigned)strlen(rows[i].protocols));
        }
        if (rows[i].certificate != NULL) {
            const struct certificate *own = strcmp(rows[i].certificate, "own") == 0 ? &lab->own : &lab->other;
            assert_int_equal(SSL_CTX_use_certificate(context, own->own), 1);
            assert_int_equal(SSL_CTX_use_PrivateKey(context, own->key), 1);
        }
        const enum status status = greet(servers, context, &error, &chosen);
        if ((status == STATUS_OK) != (rows[i].problem == NULL) ||
            (rows[i].problem != NULL && strstr(error.text, rows[i].problem) == NULL)) {
            fail_msg("row %zu: %s: %s", i, status_name(status), error.text);
        }
        if (status == STATUS_OK) {
            assert_string_equal(chosen != NULL ? chosen : "none", rows[i].chosen != NULL ? rows[i].chosen : "none");
        }
        SSL_CTX_free(context);
        tls_side_free(servers);
    }
}

static void test_bad_files_are_named(void **state)
{
    struct lab *lab = *state;
    struct error error;
    const struct {
        const char *certificate, *key, *client_ca, *named, *reason;
        enum status status;
    } rows[] = {
        {"none.pem", "own.key", NULL, "none.pem", "No such file", STATUS_NOT_FOUND},
        {"own.key", "own.key", NULL, "own.key", "contains no PEM certificate", STATUS_INVALID},
        {"torn.pem", "own.key", NULL, "torn.pem", "certificate 1 is damaged", STATUS_CORRUPT},
        {"empty.pem", "own.key", NULL, "empty.pem", "contains no PEM certificate", STATUS_INVALID},
        {"own.pem", "none.key", NULL, "none.key", "No such file", STATUS_NOT_FOUND},
        {"own.pem", "own.pem", NULL, "own.pem", "contains no PEM private key", STATUS_INVALID},
        {"own.pem", "other.key", NULL, "other.key", "is not the key of the certificate in", STATUS_CONFLICT},
        {"own.pem", "locked.key", NULL, "locked.key", "has a passphrase", STATUS_UNSUPPORTED},
        {"own.pem", "open.key", NULL, "open.key", "can be read by others", STATUS_DENIED},
        {"own.pem", "own.key", "none.pem", "none.pem", "No such file", STATUS_NOT_FOUND},
        {"own.pem", "own.key", "empty.pem", "empty.pem", "contains no PEM certificate", STATUS_INVALID},
    };
    struct buf pem;
    buf_init(&pem, BYTES_MAX);
    assert_int_equal(file_read(path_of(lab, "own.pem"), BYTES_MAX, &pem, &error), STATUS_OK);
    pem.data[pem.length / 2] = '!';
    assert_int_equal(file_write_atomic(path_of(lab, "torn.pem"), buf_bytes(&pem), 0644, &error), STATUS_OK);
    assert_int_equal(file_write_atomic(path_of(lab, "empty.pem"), (struct bytes){0}, 0644, &error), STATUS_OK);
    certificate_write(&lab->own, lab->folder, "open", NULL);
    assert_int_equal(chmod(path_of(lab, "open.key"), 0644), 0);
    buf_free(&pem);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct tls_side *side = NULL;
        const struct tls_files files = {.certificate = path_of(lab, rows[i].certificate),
                                        .key = path_of(lab, rows[i].key),
                                        .client_ca =
                                            rows[i].client_ca != NULL ? path_of(lab, rows[i].client_ca) : NULL};
        error = (struct error){0};
        const enum status status = tls_server_open(&files, &side, &error);
        if (status != rows[i].status || strstr(error.text, path_of(lab, rows[i].named)) == NULL ||
            strstr(error.text, rows[i].reason) == NULL) {
            fail_msg("row %zu: %s: %s", i, status_name(status), error.text);
        }
        assert_null(side);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_text_arrives_in_any_pieces),
        cmocka_unit_test(test_sessions_outlive_their_certificate),
        cmocka_unit_test(test_clients_trust_whom_they_should),
        cmocka_unit_test(test_servers_hold_clients_to_the_rules),
        cmocka_unit_test(test_bad_files_are_named),
    };
    return cmocka_run_group_tests(tests, open_lab, close_lab);
}
