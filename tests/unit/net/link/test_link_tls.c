/* The encryption of net/link, as seen by a relay between the two ends: it records what the dialler sends, and changes it. */
#include <arpa/inet.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <openssl/evp.h>

#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "net/tls/tls_psk.h"
#include "tests/unit/net/certificates.h"
#include "tests/unit/net/link_end.h"

enum { BLOCK_BYTES = 1000, RECORDING_MAX = 1 << 20 };

static struct end a, b; /* a dials b, through the relay */
static struct {
    int to_a, to_b;
    struct buf said, answered; /* by a, by b */
    size_t passed;             /* of `said` */
    bool holds;                /* what a says is not passed on */
} relay;
static uint8_t *block;

static struct sockaddr_in loopback(uint16_t port)
{
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

static int connect_to(const struct end *end)
{
    const struct sockaddr_in address = loopback(link_port(end->link));
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(fd, (const struct sockaddr *)&address, sizeof(address)), 0);
    return fd;
}

static void pass_on(int fd, const uint8_t *data, size_t length)
{
    if (length > 0)
        (void)send(fd, data, length, MSG_NOSIGNAL); /* the end may have hung up */
}

static size_t record(int fd, struct buf *to)
{
    const ssize_t count = recv(fd, buf_reserve(to, 1 << 16), 1 << 16, MSG_DONTWAIT);
    to->length += count > 0 ? (size_t)count : 0;
    return count > 0 ? (size_t)count : 0;
}

/* Always true, to stand in a condition. */
static bool relays(void)
{
    const size_t count = record(relay.to_b, &relay.answered);
    pass_on(relay.to_a, relay.answered.data + relay.answered.length - count, count);
    (void)record(relay.to_a, &relay.said);
    if (!relay.holds) {
        pass_on(relay.to_b, relay.said.data + relay.passed, relay.said.length - relay.passed);
        relay.passed = relay.said.length;
    }
    return true;
}

struct setup {
    bool a_plain, b_plain;
};

static void open_all(struct setup setup)
{
    struct link_config of_a = config_of(&a, 0), of_b = config_of(&b, 1);
    memcpy(of_a.token, block + BLOCK_BYTES, LINK_TOKEN_BYTES);
    memcpy(of_b.token, of_a.token, LINK_TOKEN_BYTES);
    of_a.plain = setup.a_plain;
    of_b.plain = setup.b_plain;
    open_end(&a, &of_a);
    open_end(&b, &of_b);

    struct sockaddr_in address = loopback(0);
    socklen_t length = sizeof(address);
    const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_true(bind(listener, (struct sockaddr *)&address, length) == 0 && listen(listener, 1) == 0 &&
                getsockname(listener, (struct sockaddr *)&address, &length) == 0);
    const struct link_host host = {"127.0.0.1", ntohs(address.sin_port), of_a.token, of_a.epoch};
    struct link_peer *peer = NULL;
    assert_int_equal(link_visit(a.link, &host, 0, &peer, NULL), STATUS_OK);
    memset(&relay, 0, sizeof(relay));
    relay.to_a = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    relay.to_b = connect_to(&b);
    close(listener);
    buf_init(&relay.said, RECORDING_MAX);
    buf_init(&relay.answered, RECORDING_MAX);
}

static void join_all(struct setup setup)
{
    open_all(setup);
    UNTIL(&a, &b, relays() && a.joined == 1 && b.joined == 1);
}

static void close_all(void)
{
    close(relay.to_a);
    close(relay.to_b);
    buf_free(&relay.said);
    buf_free(&relay.answered);
    close_end(&a);
    close_end(&b);
}

static void send_block(struct end *from, uint64_t tag)
{
    const struct link_send send = {.kind = KIND, .tag = tag, .data = bytes_of(block, BLOCK_BYTES), .copy = true};
    assert_int_equal(link_send(from->peer, &send), STATUS_OK);
}

static bool was_seen(const uint8_t *data, size_t length)
{
    return memmem(relay.said.data, relay.said.length, data, length) != NULL ||
           memmem(relay.answered.data, relay.answered.length, data, length) != NULL;
}

static uint64_t refused_by_b(enum link_refusal refusal)
{
    struct link_counters counters;
    link_counters(b.link, &counters);
    return counters.refused[refusal];
}

static void test_nothing_is_readable_unless_both_ends_want_it(void **state)
{
    (void)state;
    static const struct {
        struct setup setup;
        bool is_readable;
    } cases[] = {{{0}, false},
                 {{.a_plain = true}, false},
                 {{.b_plain = true}, false},
                 {{.a_plain = true, .b_plain = true}, true}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        join_all(cases[i].setup);
        send_block(&a, 1);
        send_block(&b, 2);
        UNTIL(&a, &b, relays() && a.messages == 1 && b.messages == 1);
        assert_memory_equal(a.data, block, BLOCK_BYTES);
        assert_memory_equal(b.data, block, BLOCK_BYTES);
        assert_int_equal(was_seen(block, 16), cases[i].is_readable);
        assert_int_equal(was_seen(block + BLOCK_BYTES, LINK_TOKEN_BYTES), cases[i].is_readable);
        assert_int_equal(link_peer_is_encrypted(a.peer), !cases[i].is_readable);
        assert_int_equal(link_peer_is_encrypted(b.peer), !cases[i].is_readable);
        close_all();
    }
}

/* Siblings give their first dials 150 ms, which a busy machine needs for the handshake alone. */
static void test_a_host_that_was_reached_gets_time_for_the_handshake(void **state)
{
    (void)state;
    struct link_config of_a = config_of(&a, 0), of_b = config_of(&b, 1);
    open_end(&a, &of_a);
    open_end(&b, &of_b);
    const uint64_t deadline_us = clock_mono_us() + 50000;
    struct link_peer *peer = NULL;
    assert_int_equal(link_connect(a.link, "127.0.0.1", link_port(b.link), deadline_us, &peer, NULL), STATUS_OK);
    UNTIL(&a, (struct end *)NULL, clock_mono_us() > deadline_us + 10000);
    assert_int_equal(a.lost, 0);
    UNTIL(&a, &b, a.joined == 1 && b.joined == 1);
    close_end(&a);
    close_end(&b);
}

static void test_a_member_without_a_handshake_is_refused(void **state)
{
    (void)state;
    open_all((struct setup){.b_plain = true});
    const uint8_t header[LINK_HEADER_BYTES] = {LINK_MAGIC & 0xff};
    pass_on(relay.to_b, header, sizeof(header));
    UNTIL(&a, &b, refused_by_b(LINK_REFUSED_VERSION) == 1);
    assert_int_equal(b.joined, 0);
    close_all();
}

/* Two messages that the relay holds back; the bytes of each. */
static size_t hold_two(void)
{
    join_all((struct setup){0});
    relay.holds = true;
    send_block(&a, 1);
    const size_t sealed = relay.passed + BLOCK_BYTES;
    UNTIL(&a, &b, relays() && relay.said.length > sealed);
    const size_t each = relay.said.length - relay.passed;
    send_block(&a, 2);
    UNTIL(&a, &b, relays() && relay.said.length == relay.passed + 2 * each);
    return each;
}

static void assert_ends_after(unsigned messages)
{
    UNTIL(&a, &b, b.lost == 1);
    assert_int_equal(b.why, STATUS_DENIED);
    assert_int_equal(refused_by_b(LINK_REFUSED_DAMAGED), 1);
    assert_int_equal(b.messages, messages);
    close_all();
}

static void test_a_changed_byte_ends_the_connection(void **state)
{
    (void)state;
    for (size_t at = 0; at < BLOCK_BYTES + LINK_HEADER_BYTES; at += 97) {
        const size_t each = hold_two();
        relay.said.data[relay.passed + at] ^= 1;
        pass_on(relay.to_b, relay.said.data + relay.passed, 2 * each);
        assert_ends_after(0);
    }
}

static void test_a_repeated_message_ends_the_connection(void **state)
{
    (void)state;
    const size_t each = hold_two();
    pass_on(relay.to_b, relay.said.data + relay.passed, each);
    pass_on(relay.to_b, relay.said.data + relay.passed, each);
    assert_ends_after(1);
}

static void test_messages_out_of_order_end_the_connection(void **state)
{
    (void)state;
    const size_t each = hold_two();
    pass_on(relay.to_b, relay.said.data + relay.passed + each, each);
    pass_on(relay.to_b, relay.said.data + relay.passed, each);
    assert_ends_after(0);
}

/* Its keys were that connection's alone. */
static void test_a_recorded_connection_cannot_be_played_again(void **state)
{
    (void)state;
    join_all((struct setup){0});
    send_block(&a, 1);
    UNTIL(&a, &b, relays() && b.messages == 1);
    const int again = connect_to(&b);
    pass_on(again, relay.said.data, relay.said.length);
    UNTIL(&a, &b, refused_by_b(LINK_REFUSED_TOKEN) == 1);
    assert_int_equal(b.joined, 1);
    assert_int_equal(b.messages, 1);
    close(again);
    close_all();
}

static void test_a_key_is_replaced_before_it_wears_out(void **state)
{
    (void)state;
    join_all((struct setup){0});
    size_t lengths[2];
    for (unsigned i = 0; i < 2; i++) {
        const size_t before = relay.said.length;
        send_block(&a, i);
        UNTIL(&a, &b, relays() && b.messages == i + 1);
        lengths[i] = relay.said.length - before;
        a.peer->sealed.key_bytes += 1ULL << 38;
    }
    assert_true(lengths[1] > lengths[0]); /* by TLS's KeyUpdate */
    assert_memory_equal(b.data, block, BLOCK_BYTES);
    close_all();
}

/* TLS lets a server pass over the shared secret and show a certificate instead. */
static void test_a_server_with_a_certificate_is_not_a_member(void **state)
{
    (void)state;
    char folder[] = "/tmp/shoal-link-XXXXXX";
    assert_non_null(mkdtemp(folder));
    struct certificate certificate = certificate_make(EVP_EC_gen("P-256"), "IP:127.0.0.1", NULL);
    certificate_write(&certificate, folder, "server", NULL);
    char *pem = file_join(folder, "server.pem"), *key = file_join(folder, "server.key");
    struct tls_side *side = NULL;
    assert_int_equal(tls_server_open(&(struct tls_files){.certificate = pem, .key = key}, &side, NULL), STATUS_OK);
    struct tls *server = tls_new(side, NULL), *client = tls_psk_new(&(struct tls_psk){.is_client = true});
    struct buf hello, answer;
    buf_init(&hello, RECORDING_MAX);
    buf_init(&answer, RECORDING_MAX);
    struct bytes data = {0};
    assert_int_equal(tls_handshake(client, &data, &hello, NULL), STATUS_AGAIN);
    data = buf_bytes(&hello);
    assert_int_equal(tls_handshake(server, &data, &answer, NULL), STATUS_AGAIN);
    data = buf_bytes(&answer);
    assert_int_equal(tls_handshake(client, &data, &hello, NULL), STATUS_DENIED);
    buf_free(&hello);
    buf_free(&answer);
    tls_free(server);
    tls_free(client);
    tls_side_free(side);
    certificate_free(&certificate);
    mem_free(pem);
    mem_free(key);
    assert_int_equal(file_remove_tree(folder, NULL), STATUS_OK);
}

int main(void)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    block = random_bytes(BLOCK_BYTES + LINK_TOKEN_BYTES, 1); /* and the token */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_nothing_is_readable_unless_both_ends_want_it),
        cmocka_unit_test(test_a_host_that_was_reached_gets_time_for_the_handshake),
        cmocka_unit_test(test_a_member_without_a_handshake_is_refused),
        cmocka_unit_test(test_a_changed_byte_ends_the_connection),
        cmocka_unit_test(test_a_repeated_message_ends_the_connection),
        cmocka_unit_test(test_messages_out_of_order_end_the_connection),
        cmocka_unit_test(test_a_recorded_connection_cannot_be_played_again),
        cmocka_unit_test(test_a_key_is_replaced_before_it_wears_out),
        cmocka_unit_test(test_a_server_with_a_certificate_is_not_a_member),
    };
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    mem_free(block);
    return failed;
}
