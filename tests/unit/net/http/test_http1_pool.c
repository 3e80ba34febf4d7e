/* Promise: a server that closes a kept connection, at whatever moment, reads no request twice, and the caller hears of no failure
 * unless the server had read the request. Over TCP and over a Unix socket. */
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

#include "base/check.h"
#include "base/mem.h"
#include "net/http/http1_pool.h"
#include "tests/unit/net/wait.h"

static struct loop loop;
static struct http1_pool pool;
static struct http1_call_config config;
static struct http1_pooled *call; /* NULL: it is over */
static enum status ending;
static int listener;

/* As the proxy does at the last token, before the answer's end. */
static void on_received(void *context, unsigned status, struct bytes data)
{
    (void)context;
    assert_true(call != NULL && status == 200 && bytes_is(data, "one"));
    http1_pool_release(call);
    call = NULL;
}

static void on_ended(void *context, unsigned status, const struct error *error)
{
    (void)context;
    (void)status;
    ending = error->status;
    http1_pool_close(call);
    call = NULL;
}

static void ask(void)
{
    char path[] = "/path", body[] = "{}";
    struct http1_call_config own = config;
    own.path = path;
    own.body = bytes_of_text(body);
    ending = STATUS_OK;
    call = http1_pool_open(&pool, &own);
}

static int accepted(void)
{
    int connection = -1;
    WAIT_UNTIL(&loop, connection >= 0 || (connection = accept4(listener, NULL, NULL, SOCK_NONBLOCK)) >= 0);
    return connection;
}

static void take_request(int connection, int flags)
{
    char request[256] = {0};
    WAIT_UNTIL(&loop, request[0] != '\0' || recv(connection, request, sizeof(request) - 1, flags) > 0);
    assert_ptr_equal(strstr(request, "POST /path HTTP/1.1\r\n"), request);
    assert_string_equal(strstr(request, "\r\n\r\n"), "\r\n\r\n{}");
}

static int serve(int connection)
{
    static const char begin[] = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\none\r\n",
                      end[] = "1\r\n.\r\n0\r\n\r\n";
    take_request(connection, 0);
    assert_int_equal(write(connection, begin, strlen(begin)), strlen(begin));
    WAIT_UNTIL(&loop, call == NULL);
    assert_int_equal(write(connection, end, strlen(end)), strlen(end));
    WAIT_UNTIL(&loop, list_empty(&pool.ending));
    assert_int_equal(ending, STATUS_OK);
    return connection;
}

static void expect_closed(int connection)
{
    char byte;
    WAIT_UNTIL(&loop, read(connection, &byte, 1) == 0);
    close(connection);
}

/* The server's end of the one idle connection, which is trusted. */
static int kept_connection(void)
{
    http1_pool_tick(&pool, UINT64_MAX);
    http1_pool_init(&pool, &loop);
    uint64_t now_us = loop_now_us(&loop);
    ask();
    const int connection = serve(accepted());
    ask();
    expect_closed(serve(accepted())); /* nothing is proven yet */
    while (!pool.is_trusted && !list_empty(&pool.idle)) {
        http1_pool_tick(&pool, now_us += HTTP1_POOL_PROOF_US);
    }
    ask();
    return serve(connection);
}

static void an_idle_connection_is_closed_in_time(void **state)
{
    (void)state;
    const int connection = kept_connection();
    http1_pool_tick(&pool, loop_now_us(&loop) + HTTP1_POOL_IDLE_US);
    expect_closed(connection);
}

static void closing_a_call_reaches_the_server(void **state)
{
    (void)state;
    const int connection = kept_connection();
    ask();
    take_request(connection, 0);
    http1_pool_close(call);
    expect_closed(connection);
}

static void the_server_closes_before_the_request(void **state)
{
    (void)state;
    close(kept_connection());
    ask();
    close(serve(accepted()));
    assert_false(pool.is_trusted);
}

static void the_server_closes_with_the_request_unread(void **state)
{
    (void)state;
    const int connection = kept_connection();
    ask();
    take_request(connection, MSG_PEEK);
    close(connection);
    close(serve(accepted()));
    assert_false(pool.is_trusted);
}

static void a_request_that_was_read_is_not_repeated(void **state)
{
    (void)state;
    const int connection = kept_connection();
    ask();
    take_request(connection, 0);
    close(connection);
    WAIT_UNTIL(&loop, call == NULL);
    assert_int_equal(ending, STATUS_CLOSED);
    assert_int_equal(accept(listener, NULL, NULL), -1);
}

/* The answer begins while the kept request is still being written. */
static void a_long_request_arrives_whole_after_an_early_answer(void **state)
{
    (void)state;
    static const char head[] = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    static char body[16 << 20];
    static char part[1 << 20];
    const int connection = kept_connection();
    struct http1_call_config own = config;
    own.path = "/path";
    own.body = bytes_of(memset(body, '#', sizeof(body)), sizeof(body));
    call = http1_pool_open(&pool, &own);
    assert_int_equal(write(connection, head, strlen(head)), strlen(head));
    for (size_t count = 0; count < sizeof(body);) {
        ssize_t length = 0;
        WAIT_UNTIL(&loop, length > 0 || (length = read(connection, part, sizeof(part))) > 0);
        for (ssize_t i = 0; i < length; i++) {
            count += part[i] == '#';
        }
    }
    http1_pool_close(call);
    expect_closed(connection);
}

static int run_on(struct sockaddr *address, socklen_t length, const char *name, const uint16_t *port)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_connection_is_closed_in_time),
        cmocka_unit_test(closing_a_call_reaches_the_server),
        cmocka_unit_test(the_server_closes_before_the_request),
        cmocka_unit_test(the_server_closes_with_the_request_unread),
        cmocka_unit_test(a_request_that_was_read_is_not_repeated),
        cmocka_unit_test(a_long_request_arrives_whole_after_an_early_answer),
    };
    listener = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK, 0);
    CHECK(bind(listener, address, length) == 0 && listen(listener, 4) == 0 &&
          getsockname(listener, address, &length) == 0);
    config = (struct http1_call_config){
        .address = name, .port = ntohs(*port), .keeps_alive = true, .received = on_received, .ended = on_ended};
    const int failed = cmocka_run_group_tests_name(name, tests, NULL, NULL);
    http1_pool_tick(&pool, UINT64_MAX);
    close(listener);
    return failed;
}

int main(void)
{
    char folder[] = "/tmp/shoal-test-pool-XXXXXX";
    struct sockaddr_un local = {.sun_family = AF_UNIX};
    struct sockaddr_in inet = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    CHECK(loop_init(&loop, NULL) == STATUS_OK && mkdtemp(folder) != NULL);
    (void)snprintf(local.sun_path, sizeof(local.sun_path), "%s/server.sock", folder);
    http1_pool_init(&pool, &loop);
    int failed = run_on((struct sockaddr *)&local, sizeof(local), local.sun_path, &(uint16_t){0});
    failed += run_on((struct sockaddr *)&inet, sizeof(inet), "127.0.0.1", &inet.sin_port);
    loop_close(&loop);
    unlink(local.sun_path);
    rmdir(folder);
    return failed;
}
