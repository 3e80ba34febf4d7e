/* The CUDA module on a stand-in for CUDA and NCCL (tests/support): gathers bring every rank the others'
 * columns, whatever the split; what fails is named, and nothing stays allocated. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "tests/support/fake_cuda.h"
#include "worker/engine/compute/cuda/exam.h"

static void ranks_get_each_others_columns(void **state)
{
    (void)state;
    for (int devices = 1; devices <= 3; devices += 2) {
        struct cuda_exam exam;
        fake_cuda = (struct fake_cuda){.devices = devices, .allocations_max = 100};
        cuda_exam(&exam);
        assert_string_equal(exam.error, "");
        assert_true(exam.worked);
        assert_int_equal(exam.devices, devices);
        assert_true(exam.gather_bytes_per_s > 0 && exam.reduce_bytes_per_s > 0 && exam.gather_small_s > 0);
        assert_int_equal(fake_cuda.allocated, 0);
    }
}

static void what_is_missing_is_named(void **state)
{
    (void)state;
    struct cuda_exam exam;
    fake_cuda = (struct fake_cuda){.devices = 0};
    cuda_exam(&exam);
    assert_false(exam.worked);
    assert_non_null(strstr(exam.error, "no device"));
    fake_cuda = (struct fake_cuda){.devices = 2, .allocations_max = 3};
    cuda_exam(&exam);
    assert_false(exam.worked);
    assert_string_equal(exam.error, "device 1: allocating memory: out of memory");
    assert_int_equal(fake_cuda.allocated, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ranks_get_each_others_columns),
        cmocka_unit_test(what_is_missing_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
