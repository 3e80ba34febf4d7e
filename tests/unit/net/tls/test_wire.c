/* Promises of net/tls/wire, over real sockets: the same text under TLS as in the clear; a slow reader costs a bounded queue and
 * is waited for; plain HTTP on a TLS port can still be answered; and handshakes take turns with everything else. */
#include <arpa/inet.h>
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>
#include <openssl/rsa.h>

#include "base/file.h"
#include "base/mem.h"
#include "net/tls/wire.h"
#include "tests/unit/net/certificates.h"
#include "tests/unit/net/wait.h"

enum { QUEUE_MAX = 128 << 10, BYTES_MAX = 64 << 20, CROWD = 24, PER_TURN_MAX = 4 };

struct lab;

struct side {
    struct lab *lab;
    struct wire *wire;
    struct buf text;
    int writable, ended, closed;
};

struct lab {
    char folder[64];
    struct loop loop;
    struct wire_port port;
    struct tcp_listener *listener;
    struct tls_side *clients;
    struct side sides[CROWD + 1];
    int count;
    bool echoes;
    uv_prepare_t turn;
    int crowd_fds[CROWD], crowd;
    int answered, per_turn_max;
};

static void on_received(void *context, struct bytes data)
{
    struct side *side = context;
    buf_append_bytes(&side->text, data);
    if (side->lab->echoes) {
        assert_int_equal(wire_write(side->wire, data), STATUS_OK);
    }
}

static void on_writable(void *context)
{
    struct side *side = context;
    side->writable++;
}

static void on_ended(void *context)
{
    struct side *side = context;
    side->ended++;
    wire_close(side->wire);
}

static void on_closed(void *context)
{
    struct side *side = context;
    side->closed++;
}

static const struct tcp_events events = {
    .received = on_received, .writable = on_writable, .ended = on_ended, .closed = on_closed};

static void on_incoming(void *context, struct tcp *tcp)
{
    struct lab *lab = context;
    struct side *side = &lab->sides[lab->count++];
    *side = (struct side){.lab = lab};
    buf_init(&side->text, BYTES_MAX);
    side->wire = wire_start(&lab->port, tcp, &events, side);
}

/* Clients that have an answer to their greeting, which took a signature. */
static int count_answered(const struct lab *lab)
{
    int count = 0;
    char byte;
    for (int i = 0; i < lab->crowd; i++) {
        count += recv(lab->crowd_fds[i], &byte, 1, MSG_PEEK) > 0;
    }
    return count;
}

static void on_turn(uv_prepare_t *turn)
{
    struct lab *lab = turn->data;
    const int answered = count_answered(lab), more = answered - lab->answered;
    lab->per_turn_max = more > lab->per_turn_max ? more : lab->per_turn_max;
    lab->answered = answered;
}

static int open_with(void **state, EVP_PKEY *pkey)
{
    struct lab *lab = mem_new(struct lab);
    struct error error = {0};
    char certificate[128], key[128];
    const struct tcp_listen_config config = {.queue_max = QUEUE_MAX, .context = lab, .incoming = on_incoming};
    const struct tls_files files = {.certificate = certificate, .key = key};
    struct tls_side *tls = NULL;
    (void)snprintf(lab->folder, sizeof(lab->folder), "/tmp/test_wire.XXXXXX");
    assert_non_null(mkdtemp(lab->folder));
    (void)snprintf(certificate, sizeof(certificate), "%s/own.pem", lab->folder);
    (void)snprintf(key, sizeof(key), "%s/own.key", lab->folder);
    struct certificate own = certificate_make(pkey, "IP:127.0.0.1", NULL);
    certificate_write(&own, lab->folder, "own", NULL);
    certificate_free(&own);
    assert_int_equal(loop_init(&lab->loop, &error), STATUS_OK);
    wire_port_init(&lab->port, &lab->loop);
    assert_int_equal(tls_server_open(&files, &tls, &error), STATUS_OK);
    wire_port_set_tls(&lab->port, tls);
    assert_int_equal(tls_client_open(TLS_TRUST_KNOWN, certificate, &lab->clients, &error), STATUS_OK);
    assert_int_equal(tcp_listen(&lab->loop, &config, &lab->listener, &error), STATUS_OK);
    uv_prepare_init(&lab->loop.uv, &lab->turn);
    lab->turn.data = lab;
    uv_prepare_start(&lab->turn, on_turn);
    *state = lab;
    return 0;
}

static int open_lab(void **state)
{
    return open_with(state, EVP_EC_gen("P-256"));
}

/* Such a key takes a millisecond and more to sign with, on whatever machine. */
static int open_slow_lab(void **state)
{
    return open_with(state, EVP_RSA_gen(3072));
}

static int close_lab(void **state)
{
    struct lab *lab = *state;
    struct error error;
    tcp_listener_close(lab->listener);
    for (int i = 0; i < lab->count; i++) {
        if (lab->sides[i].closed == 0) {
            wire_close(lab->sides[i].wire);
        }
    }
    wire_port_close(&lab->port);
    loop_close(&lab->loop);
    for (int i = 0; i < lab->count; i++) {
        assert_int_equal(lab->sides[i].closed, 1);
        buf_free(&lab->sides[i].text);
    }
    tls_side_free(lab->clients);
    assert_int_equal(file_remove_tree(lab->folder, &error), STATUS_OK);
    mem_free(lab);
    return 0;
}

/* ---- clients ----------------------------------------------------------------------------------------------------- */

struct client {
    int fd;
    struct tls *tls; /* NULL: in the clear */
    struct buf text, out;
    enum status status;
    bool is_over;
};

static void client_open(struct lab *lab, struct client *client, bool secure)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(tcp_listener_port(lab->listener))};
    struct error error;
    const int before = lab->count;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    *client = (struct client){.fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)};
    buf_init(&client->text, BYTES_MAX);
    buf_init(&client->out, BYTES_MAX);
    assert_true(connect(client->fd, (struct sockaddr *)&address, sizeof(address)) == 0 || errno == EINPROGRESS);
    WAIT_UNTIL(&lab->loop, lab->count > before);
    if (secure) {
        client->tls = tls_new(lab->clients, "127.0.0.1");
        client->status = tls_feed(client->tls, (struct bytes){0}, &client->text, &client->out, &error);
    }
}

/* Sends what it has and takes what came. */
static void client_turn(struct client *client)
{
    char piece[16384];
    struct error error;
    ssize_t length;
    while (client->out.length > 0 &&
           (length = send(client->fd, client->out.data, client->out.length, MSG_NOSIGNAL)) > 0) {
        buf_consume(&client->out, (size_t)length);
    }
    while (!client->is_over && (length = recv(client->fd, piece, sizeof(piece), 0)) >= 0) {
        const struct bytes data = bytes_of(piece, (size_t)length);
        client->is_over = length == 0;
        if (client->tls == NULL) {
            buf_append_bytes(&client->text, data);
        } else if (client->status == STATUS_OK) {
            client->status = tls_feed(client->tls, data, &client->text, &client->out, &error);
        }
    }
}

static bool has_text(struct client *client, size_t length)
{
    client_turn(client);
    return client->text.length >= length;
}

static bool is_greeted(struct client *client)
{
    client_turn(client);
    return tls_is_ready(client->tls) && client->out.length == 0;
}

static void client_say(struct client *client, struct bytes text)
{
    if (client->tls == NULL) {
        buf_append_bytes(&client->out, text);
    } else {
        assert_int_equal(tls_seal(client->tls, text, &client->out), STATUS_OK);
    }
}

static void client_close(struct client *client)
{
    close(client->fd);
    tls_free(client->tls);
    buf_free(&client->text);
    buf_free(&client->out);
}

/* ---- promises ---------------------------------------------------------------------------------------------------- */

static void test_text_goes_both_ways(void **state)
{
    struct lab *lab = *state;
    struct client client;
    lab->echoes = true;
    client_open(lab, &client, true);
    assert_int_equal(wire_kind(lab->sides[0].wire), WIRE_GREETING);
    WAIT_UNTIL(&lab->loop, is_greeted(&client));
    client_say(&client, BYTES_LITERAL("over and back"));
    WAIT_UNTIL(&lab->loop, has_text(&client, 13));
    assert_string_equal(buf_text(&client.text), "over and back");
    assert_int_equal(wire_kind(lab->sides[0].wire), WIRE_SECURE);
    wire_close_after_write(lab->sides[0].wire);
    WAIT_UNTIL(&lab->loop, (client_turn(&client), client.is_over));
    assert_int_equal(client.status, STATUS_CLOSED); /* the end was said, not just a cut */
    client_close(&client);
}

static void test_a_slow_reader_is_waited_for(void **state)
{
    struct lab *lab = *state;
    struct client client;
    static char piece[16 << 10];
    size_t sent = 0;
    client_open(lab, &client, true);
    WAIT_UNTIL(&lab->loop, is_greeted(&client));
    WAIT_UNTIL(&lab->loop, wire_kind(lab->sides[0].wire) == WIRE_SECURE);
    memset(piece, 'x', sizeof(piece));
    while (wire_write(lab->sides[0].wire, bytes_of(piece, sizeof(piece))) == STATUS_OK) {
        sent += sizeof(piece);
        assert_true(wire_queued(lab->sides[0].wire) <= QUEUE_MAX && sent < BYTES_MAX);
    }
    assert_int_equal(lab->sides[0].writable, 0);
    WAIT_UNTIL(&lab->loop, has_text(&client, sent) && lab->sides[0].writable > 0);
    assert_int_equal(wire_write(lab->sides[0].wire, BYTES_LITERAL("on")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, has_text(&client, sent + 2));
    client_close(&client);
    WAIT_UNTIL(&lab->loop, lab->sides[0].closed == 1);
    assert_int_equal(lab->sides[0].ended, 1);
}

static void test_plain_http_can_be_answered(void **state)
{
    struct lab *lab = *state;
    struct client client;
    client_open(lab, &client, false);
    client_say(&client, BYTES_LITERAL("GET / HTTP/1.1\r\n"));
    WAIT_UNTIL(&lab->loop, (client_turn(&client), lab->sides[0].text.length > 0));
    assert_int_equal(wire_kind(lab->sides[0].wire), WIRE_MISTAKEN);
    assert_string_equal(buf_text(&lab->sides[0].text), "GET / HTTP/1.1\r\n");
    assert_int_equal(wire_write(lab->sides[0].wire, BYTES_LITERAL("no")), STATUS_OK);
    WAIT_UNTIL(&lab->loop, has_text(&client, 2));
    client_close(&client);
}

static void test_nonsense_ends_a_connection(void **state)
{
    struct lab *lab = *state;
    struct client client;
    client_open(lab, &client, false);
    client_say(&client, BYTES_LITERAL("\x16\x03\x01\x00\x05nonsense that is no greeting"));
    WAIT_UNTIL(&lab->loop, (client_turn(&client), client.is_over));
    assert_int_equal(lab->sides[0].ended, 1);
    assert_int_equal(lab->sides[0].text.length, 0);
    assert_int_equal(client.text.data[0], 21); /* an alert says why */
    client_close(&client);
    WAIT_UNTIL(&lab->loop, lab->sides[0].closed == 1);
}

static void test_handshakes_take_turns(void **state)
{
    struct lab *lab = *state;
    struct client clients[CROWD];
    for (int i = 0; i < CROWD; i++) {
        client_open(lab, &clients[i], true);
        lab->crowd_fds[i] = clients[i].fd;
    }
    for (int i = 0; i < CROWD; i++) {
        client_turn(&clients[i]); /* all greetings are there before the loop looks */
    }
    lab->crowd = CROWD;
    WAIT_UNTIL(&lab->loop, lab->answered == CROWD);
    assert_in_range(lab->per_turn_max, 1, PER_TURN_MAX);
    for (int i = 0; i < CROWD; i++) {
        client_close(&clients[i]);
    }
    lab->crowd = 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_text_goes_both_ways, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(test_a_slow_reader_is_waited_for, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(test_plain_http_can_be_answered, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(test_nonsense_ends_a_connection, open_lab, close_lab),
        cmocka_unit_test_setup_teardown(test_handshakes_take_turns, open_slow_lab, close_lab),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
