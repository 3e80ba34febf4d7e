/* --layout: what is a layout and what is not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/common/layout.h"

static void test_layouts(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        unsigned ranks, stages;
    } good[] = {{NULL, 1, 1}, {"tp=2", 2, 1}, {"pp=3", 1, 3}, {"tp=2,pp=3", 2, 3}, {"pp=64,tp=1", 1, 64}};
    for (size_t i = 0; i < COUNT_OF(good); i++) {
        unsigned ranks = 0, stages = 0;
        assert_true(layout_parse(good[i].text, &ranks, &stages));
        assert_true(ranks == good[i].ranks && stages == good[i].stages);
    }
    static const char *const bad[] = {"",
                                      "2",
                                      "tp",
                                      "tp=",
                                      "tp=0",
                                      "tp=65",
                                      "tp=2,",
                                      "tp=-1",
                                      "tp=2,tp=2",
                                      "tp=2;pp=2",
                                      "tp=2 ",
                                      "ep=2",
                                      "tp=18446744073709551617"};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        unsigned ranks = 7, stages = 9;
        assert_false(layout_parse(bad[i], &ranks, &stages));
        assert_true(ranks == 7 && stages == 9);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_layouts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
