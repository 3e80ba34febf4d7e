/* A tenant's backlog waits outside of a shared queue. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/inflight.h"

static void another_tenant_passes_a_backlog_which_keeps_its_order(void **state)
{
    (void)state;
    struct inflight inflight;
    struct list jobs[5], other, rest;
    inflight_init(&inflight, 2);
    for (size_t i = 0; i < 5; i++) {
        assert_int_equal(inflight_add(&inflight, 1, &jobs[i]), i < 2);
    }
    assert_true(inflight_add(&inflight, 2, &other));
    assert_null(inflight_done(&inflight, 2));
    assert_ptr_equal(inflight_done(&inflight, 1), &jobs[2]);
    assert_ptr_equal(inflight_done(&inflight, 1), &jobs[3]);
    list_init(&rest);
    inflight_free(&inflight, &rest);
    assert_ptr_equal(list_first(&rest), &jobs[4]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(another_tenant_passes_a_backlog_which_keeps_its_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
