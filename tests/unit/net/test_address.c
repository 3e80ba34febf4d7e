/* Promises of net/address: hosts and ports are read as people write them, and names become the numbers that a socket
 * listens on. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "net/address.h"

static void hosts_and_ports(void **state)
{
    (void)state;
    struct address address;
    struct error error;
    assert_int_equal(address_read("--listen", "host.example:8000", &address, &error), STATUS_OK);
    assert_string_equal(address.host, "host.example");
    assert_int_equal(address.port, 8000);
    assert_int_equal(address_read("--listen", "[::1]:0", &address, &error), STATUS_OK);
    assert_string_equal(address.host, "::1");
    static const char *const wrong[] = {"", "host", ":80", "host:", "host:http", "host:-1", "host:65536", "host:80 "};
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        assert_int_equal(address_read("--listen", wrong[i], &address, &error), STATUS_INVALID);
        assert_non_null(strstr(error.text, "--listen must be HOST:PORT"));
    }
    char longest[ADDRESS_HOST_MAX + 8];
    memset(longest, 'x', sizeof(longest));
    memcpy(longest + ADDRESS_HOST_MAX + 1, ":1", 3);
    assert_int_equal(address_read("--listen", longest, &address, &error), STATUS_INVALID);
    assert_int_equal(address_read("--listen", longest + 1, &address, &error), STATUS_OK);
}

static void names_become_numbers(void **state)
{
    (void)state;
    char text[64];
    struct error error;
    static const struct {
        const char *endpoint, *resolved;
    } cases[] = {{"tcp://localhost:7401", "tcp://127.0.0.1:7401"},
                 {"tcp://10.1.2.3:*", "tcp://10.1.2.3:*"},
                 {"tcp://*:7401", "tcp://0.0.0.0:7401"},
                 {"tcp://[FD77:0::1]:7401", "tcp://[fd77::1]:7401"},
                 {"tcp://lo:7401", "tcp://127.0.0.1:7401"}, /* an interface */
                 {"tcp://nonsense", "tcp://nonsense"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_int_equal(address_resolve_endpoint(cases[i].endpoint, text, sizeof(text), &error), STATUS_OK);
        assert_string_equal(text, cases[i].resolved);
    }
    char unnamed[71] = ""; /* longer than a name's part can be: no name server is asked */
    memset(unnamed, 'x', sizeof(unnamed) - 1);
    assert_int_equal(address_resolve(unnamed, text, sizeof(text), &error), STATUS_NOT_FOUND);
    assert_non_null(strstr(error.text, unnamed));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hosts_and_ports),
        cmocka_unit_test(names_become_numbers),
    };
    return cmocka_run_group_tests_name("net.address", tests, NULL, NULL);
}
