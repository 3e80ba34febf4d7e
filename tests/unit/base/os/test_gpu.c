/* What the driver tells of GPUs, and that one which is lost is no other's trouble. The driver is tests/support's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/os/gpu.h"

static void a_gpu_is_read_and_a_lost_one_is_named_as_that(void **state)
{
    (void)state;
    char version[32];
    struct gpu gpu;
    struct gpu_driver *driver = gpu_driver_open();
    assert_non_null(driver);
    gpu_driver_version(driver, version, sizeof(version));
    assert_string_equal(version, "1.2.3");
    assert_int_equal(gpu_count(driver), 2);
    assert_true(gpu_read(driver, 0, &gpu));
    assert_string_equal(gpu.name, "Stand-in");
    assert_int_equal(gpu.memory_bytes, 1000);
    assert_int_equal(gpu.memory_used_bytes, 600);
    assert_true(gpu.busy == 0.25 && gpu.celsius == 61 && gpu.watts == 350.5);
    assert_int_equal(gpu.nvlinks, 4);
    assert_false(gpu_read(driver, 1, &gpu));
    assert_int_equal(gpu.memory_bytes, 0);
    gpu_driver_close(driver);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_gpu_is_read_and_a_lost_one_is_named_as_that)};
    return cmocka_run_group_tests_name("base.gpu", tests, NULL, NULL);
}
