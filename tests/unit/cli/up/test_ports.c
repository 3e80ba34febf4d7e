/* Promises of chosen ports: nobody listens there, nobody else chooses them meanwhile, and rows are whole. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "cli/up/ports.h"

static int listen_somewhere(int64_t *port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof(address);
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&address, length), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &length), 0);
    *port = ntohs(address.sin_port);
    return listener;
}

static void who_listens_is_seen(void **state)
{
    (void)state;
    int64_t port;
    struct ports ports = {0};
    const int listener = listen_somewhere(&port);
    assert_int_equal(port_look(port), PORT_TAKEN);
    assert_int_equal(ports_take(&ports, port), PORT_TAKEN);
    const int64_t found = ports_find(&ports, port - 1, 2); /* port - 1 alone may be free */
    assert_true(found > port || found == 0);
    close(listener);
    assert_int_equal(port_look(port), PORT_FREE);
    assert_int_equal(port_look(0), PORT_TAKEN);
    assert_int_equal(port_look(65536), PORT_TAKEN);
    assert_int_equal(ports_find(&ports, 65536, 1), 0);
    ports_release(&ports);
}

static void what_one_chose_another_does_not(void **state)
{
    (void)state;
    struct ports mine = {0}, theirs = {0};
    const int64_t first = ports_find(&mine, 20000, 3);
    assert_true(first >= 20000);
    assert_int_equal(ports_take(&mine, first + 1), PORT_FREE);
    assert_int_equal(mine.count, 3);
    assert_int_equal(ports_take(&theirs, first + 1), PORT_TAKEN);
    assert_true(ports_find(&theirs, first, 3) >= first + 3);
    ports_release(&mine);
    assert_int_equal(ports_take(&theirs, first + 1), PORT_FREE);
    ports_release(&theirs);
    assert_int_equal(theirs.count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(who_listens_is_seen),
                                       cmocka_unit_test(what_one_chose_another_does_not)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
