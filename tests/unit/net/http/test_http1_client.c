/* The HTTP client against a socket of the test's: answers cut at every place, what is not HTTP, a full backlog, and calls
 * that are closed in their callbacks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "net/http/http1_client.h"
#include "tests/unit/net/wait.h"

struct heard {
    struct http1_call *call; /* NULL: it is closed */
    bool hangs_up;           /* at the first part */
    char body[64];
    unsigned status;
    enum status ending;
    uint64_t retry_ms;
};

static struct loop loop;
static char folder[] = "/tmp/shoal-test-client-XXXXXX";
static struct sockaddr_un address = {.sun_family = AF_UNIX};
static int listener;

static void on_ended(void *context, unsigned status, const struct error *error)
{
    struct heard *heard = context;
    heard->status = status;
    heard->ending = error != NULL ? error->status : STATUS_OK;
    http1_call_close(heard->call);
    heard->call = NULL;
}

static void on_received(void *context, unsigned status, struct bytes data)
{
    struct heard *heard = context;
    const size_t length = strlen(heard->body);
    assert_true(heard->call != NULL && length + data.length < sizeof(heard->body));
    memcpy(heard->body + length, data.data, data.length);
    if (heard->hangs_up) {
        on_ended(heard, status, NULL);
    }
}

static void call(struct heard *heard, const char *to, uint16_t port)
{
    *heard = (struct heard){0};
    heard->call = http1_call_open(&loop, &(struct http1_call_config){.address = to,
                                                                     .port = port,
                                                                     .bearer = "k",
                                                                     .path = "/path",
                                                                     .body = BYTES_LITERAL("{}"),
                                                                     .retry_ms = &heard->retry_ms,
                                                                     .context = heard,
                                                                     .received = on_received,
                                                                     .ended = on_ended});
}

/* Returns the connection, with its request read. */
static int take_request(int from)
{
    char request[256] = {0};
    int connection = -1;
    WAIT_UNTIL(&loop, connection >= 0 || (connection = accept4(from, NULL, NULL, SOCK_NONBLOCK)) >= 0);
    WAIT_UNTIL(&loop, request[0] != '\0' || read(connection, request, sizeof(request) - 1) > 0);
    assert_non_null(strstr(request, "POST /path HTTP/1.1\r\n"));
    assert_non_null(strstr(request, "\r\nAuthorization: Bearer k\r\n"));
    assert_non_null(strstr(request, "Content-Length: 2\r\n\r\n{}"));
    return connection;
}

/* Sends the answer up to `cut`, then up to `end`, and closes. */
static void answer(struct heard *heard, int from, const char *text, size_t cut, size_t end)
{
    const int connection = take_request(from);
    assert_int_equal(write(connection, text, cut), cut);
    uv_run(&loop.uv, UV_RUN_NOWAIT);
    assert_true(write(connection, text + cut, end - cut) >= 0 || heard->call == NULL);
    close(connection);
    WAIT_UNTIL(&loop, heard->call == NULL);
}

static const char chunked[] = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\none\r\n4\r\n two\r\n0\r\n\r\n";

static void an_answer_is_whole_or_cut_short_at_any_place(void **state)
{
    static const char *const texts[] = {chunked, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\none two"};
    struct heard heard;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        for (size_t cut = 0; cut < strlen(texts[i]); cut++) {
            call(&heard, address.sun_path, 0);
            answer(&heard, listener, texts[i], cut, strlen(texts[i]));
            assert_true(heard.status == 200 && heard.ending == STATUS_OK);
            assert_string_equal(heard.body, "one two");
            call(&heard, address.sun_path, 0);
            answer(&heard, listener, texts[i], cut, cut);
            assert_int_equal(heard.ending, STATUS_CLOSED);
        }
    }
}

static void retry_after_is_read_at_any_cut(void **state)
{
    static const struct {
        const char *headers;
        uint64_t retry_ms;
    } rows[] = {{"retry-after-ms: 1500\r\nRetry-After: 9\r\n", 1500},
                {"RETRY-AFTER: 2.5\r\n", 2500},
                {"Retry-After: Sat, 09 Jan 2027 12:00:00 GMT\r\nX-Retry-After: 4\r\n", 0},
                {"Retry-After: nan\r\n", 0}};
    struct heard heard;
    char text[256];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        snprintf(text, sizeof(text), "HTTP/1.1 429 No\r\nContent-Length: 0\r\n%s\r\n", rows[i].headers);
        for (size_t cut = 0; cut < strlen(text); cut++) {
            call(&heard, address.sun_path, 0);
            answer(&heard, listener, text, cut, strlen(text));
            assert_int_equal(heard.retry_ms, rows[i].retry_ms);
        }
    }
}

static void other_endings_have_their_status(void **state)
{
    struct heard heard;
    (void)state;
    call(&heard, address.sun_path, 0);
    answer(&heard, listener, "SSH-2.0\r\n", 9, 9);
    assert_int_equal(heard.ending, STATUS_CORRUPT);
    call(&heard, folder, 0);
    assert_non_null(heard.call); /* no callback has run yet */
    WAIT_UNTIL(&loop, heard.call == NULL);
    assert_int_equal(heard.ending, STATUS_UNREACHABLE);
}

static void nothing_comes_after_a_close(void **state)
{
    struct heard heard;
    (void)state;
    call(&heard, address.sun_path, 0);
    heard.hangs_up = true;
    answer(&heard, listener, chunked, strlen(chunked), strlen(chunked));
    assert_string_equal(heard.body, "one");
}

static void calls_wait_for_room_in_the_backlog(void **state)
{
    struct heard heard[8];
    (void)state;
    for (size_t i = 0; i < COUNT_OF(heard); i++) {
        call(&heard[i], address.sun_path, 0);
    }
    for (size_t i = 0; i < COUNT_OF(heard); i++) {
        const int connection = take_request(listener);
        assert_int_equal(write(connection, chunked, strlen(chunked)), strlen(chunked));
        close(connection);
    }
    for (size_t i = 0; i < COUNT_OF(heard); i++) {
        WAIT_UNTIL(&loop, heard[i].call == NULL);
        assert_string_equal(heard[i].body, "one two");
    }
}

static void on_ended_open(void *context, unsigned status, const struct error *error)
{
    struct heard *heard = context;
    heard->status = status;
    heard->ending = error != NULL ? error->status : STATUS_OK;
}

/* Answers on `connection` once the request is there. */
static void answer_open(struct heard *heard, int connection, const char *text)
{
    heard->status = 0;
    memset(heard->body, 0, sizeof(heard->body));
    assert_int_equal(write(connection, text, strlen(text)), strlen(text));
    WAIT_UNTIL(&loop, heard->status != 0);
    assert_int_equal(heard->ending, STATUS_OK);
    assert_string_equal(heard->body, "one two");
}

static void a_connection_is_reused_until_the_server_closes_it(void **state)
{
    static const char last[] = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 7\r\n\r\none two";
    struct heard heard = {0};
    const struct http1_call_config config = {.address = address.sun_path,
                                             .bearer = "k",
                                             .path = "/path",
                                             .body = BYTES_LITERAL("{}"),
                                             .keeps_alive = true,
                                             .context = &heard,
                                             .received = on_received,
                                             .ended = on_ended_open};
    (void)state;
    for (int says_so = 0; says_so < 2; says_so++) {
        char request[256] = {0};
        heard.call = http1_call_open(&loop, &config);
        const int connection = take_request(listener);
        assert_false(http1_call_again(heard.call, &config)); /* it is in use */
        answer_open(&heard, connection, chunked);
        assert_true(http1_call_again(heard.call, &config));
        WAIT_UNTIL(&loop, request[0] != '\0' || read(connection, request, sizeof(request) - 1) > 0);
        assert_true(strstr(request, "POST /path") == request && strstr(request, "Connection: close") == NULL);
        answer_open(&heard, connection, says_so ? last : chunked);
        assert_true(says_so || shutdown(connection, SHUT_WR) == 0);
        assert_false(http1_call_again(heard.call, &config));
        http1_call_close(heard.call);
        close(connection);
    }
}

static void it_speaks_tcp_too(void **state)
{
    static const char text[] = "HTTP/1.0 404 Not Found\r\n\r\nuntil the end";
    struct sockaddr_in inet = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof(inet);
    struct heard heard;
    (void)state;
    const int tcp = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_true(bind(tcp, (struct sockaddr *)&inet, length) == 0 && listen(tcp, 1) == 0 &&
                getsockname(tcp, (struct sockaddr *)&inet, &length) == 0);
    call(&heard, "127.0.0.1", ntohs(inet.sin_port));
    answer(&heard, tcp, text, 0, strlen(text));
    assert_true(heard.status == 404 && heard.ending == STATUS_OK);
    assert_string_equal(heard.body, "until the end");
    close(tcp);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_answer_is_whole_or_cut_short_at_any_place),
        cmocka_unit_test(retry_after_is_read_at_any_cut),
        cmocka_unit_test(other_endings_have_their_status),
        cmocka_unit_test(nothing_comes_after_a_close),
        cmocka_unit_test(calls_wait_for_room_in_the_backlog),
        cmocka_unit_test(a_connection_is_reused_until_the_server_closes_it),
        cmocka_unit_test(it_speaks_tcp_too),
    };
    CHECK(loop_init(&loop, NULL) == STATUS_OK && mkdtemp(folder) != NULL);
    snprintf(address.sun_path, sizeof(address.sun_path), "%s/server.sock", folder);
    listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    CHECK(bind(listener, (struct sockaddr *)&address, sizeof(address)) == 0 && listen(listener, 1) == 0);
    const int failed = cmocka_run_group_tests_name("net.http1_client", tests, NULL, NULL);
    loop_close(&loop);
    unlink(address.sun_path);
    rmdir(folder);
    return failed;
}
