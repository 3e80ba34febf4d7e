/* net/interface: the loopback address is found, what nobody has is not, and routes are asked for without sending. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "net/interface.h"

static void an_address_has_an_interface(void **state)
{
    (void)state;
    char name[INTERFACE_NAME_MAX];
    assert_true(interface_of("127.0.0.1", name, sizeof(name)));
    assert_string_equal(name, "lo");
    assert_true(interface_towards("127.0.0.1", name, sizeof(name)));
    assert_string_equal(name, "lo");
}

static void what_is_no_address_of_ours_has_none(void **state)
{
    (void)state;
    static const char *const bad[] = {"203.0.113.7", "", "localhost", "2001:db8::7", "127.0.0.1.1", "256.0.0.1"};
    char name[INTERFACE_NAME_MAX] = "x";
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_false(interface_of(bad[i], name, sizeof(name)));
        assert_string_equal(name, "");
    }
    assert_false(interface_towards("localhost", name, sizeof(name)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_address_has_an_interface),
        cmocka_unit_test(what_is_no_address_of_ours_has_none),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
