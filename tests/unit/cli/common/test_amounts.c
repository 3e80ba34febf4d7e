/* Promises of sizes as people write them: decimal and binary units differ, and what is unclear is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/common/amounts.h"

static void sizes_are_read_or_refused(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint64_t bytes; /* 0: refused */
    } cases[] = {{"100MB", 100000000},
                 {"100m", 100000000},
                 {"4.5 GiB", 4831838208},
                 {"1e6", 1000000},
                 {"512B", 512},
                 {"", 0},
                 {"0", 0},
                 {"-1GB", 0},
                 {"1.5", 0},
                 {"1,5GB", 0},
                 {"GB", 0},
                 {"nan", 0},
                 {"0x10", 0},
                 {"4 bits", 0}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        uint64_t bytes = 0;
        assert_int_equal(amounts_parse_bytes(cases[i].text, &bytes), cases[i].bytes != 0);
        assert_int_equal(bytes, cases[i].bytes);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sizes_are_read_or_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
