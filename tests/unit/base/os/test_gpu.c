/* What the driver tells of GPUs, and that one which is lost doesn't affect the others. The driver is tests/support's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/os/gpu.h"

static void a_gpu_is_read_and_a_lost_one_is_named_as_that(void **state)
{
    (void)state;
    struct gpu_driver *driver = NULL;
    struct gpu_survey survey = {0};
    const struct gpu *gpu = survey.list;
    gpu_look(&driver, &survey);
    assert_string_equal(survey.version, "1.2.3");
    assert_int_equal(survey.count, 2);
    assert_true(gpu->responds && gpu->fault[0] == '\0');
    assert_string_equal(gpu->name, "Stand-in");
    assert_int_equal(gpu->memory_bytes, 80ULL << 30);
    assert_true(gpu->busy == 0.25 && gpu->celsius == 61 && gpu->watts == 350.5);
    assert_int_equal(gpu->nvlinks, 4);
    assert_false(gpu[1].responds);
    assert_int_equal(gpu[1].memory_bytes, 0);
    gpu_driver_close(driver);
}

/* One look while that file of the stand-in has these keys. */
static void look_with(const char *name, const char *keys, struct gpu_driver **driver, struct gpu_survey *survey)
{
    char folder[] = "/tmp/shoal-gpus-XXXXXX", path[64];
    assert_non_null(mkdtemp(folder));
    assert_int_equal(setenv("FAKE_GPUS", folder, 1), 0);
    snprintf(path, sizeof(path), "%s/%s", folder, name);
    FILE *file = fopen(path, "we");
    assert_true(file != NULL && fputs(keys, file) >= 0 && fclose(file) == 0);
    gpu_look(driver, survey);
    assert_true(unlink(path) == 0 && rmdir(folder) == 0 && unsetenv("FAKE_GPUS") == 0);
}

static void faults_of_the_hardware_are_told_and_those_of_programs_are_not(void **state)
{
    static const char *const steps[][2] = {
        {"unified=1", ""},
        {"xid=31", ""},
        {"ecc=2", "uncorrectable ECC errors"},
        {"remap=1", "row remapping awaits a reset"},
        {"action=1", "needs a reset or reboot, recovery action 1"},
        {"fabric=17", "not in the NVLink fabric, NVML error 17"},
        {"lost=1", "fallen off the bus, NVML error 15"},
        {"", ""},
        {"xid=119", "Xid 119, GSP timeout"},
        {"xid=45 used_gib=3", "Xid 119, GSP timeout"},
    };
    struct gpu_driver *driver = NULL;
    struct gpu_survey survey = {0};
    (void)state;
    look_with("-1", "mismatch=1", &driver, &survey);
    assert_int_equal(survey.error.status, STATUS_IO);
    for (size_t i = 0; i < COUNT_OF(steps); i++) {
        look_with("2", steps[i][0], &driver, &survey);
        assert_int_equal(survey.error.status, STATUS_OK);
        assert_string_equal(survey.list[2].fault, steps[i][1]);
        assert_string_equal(survey.list[2].uuid, "GPU-abababab-abab-abab-abab-ababababab02");
        assert_string_equal(survey.list[3].fault, "");
    }
    assert_int_equal(survey.list[2].xid, 45);
    assert_int_equal(survey.list[2].memory_used_bytes, 3ULL << 30);
    gpu_driver_close(driver);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_gpu_is_read_and_a_lost_one_is_named_as_that),
                                       cmocka_unit_test(faults_of_the_hardware_are_told_and_those_of_programs_are_not)};
    return cmocka_run_group_tests_name("base.gpu", tests, NULL, NULL);
}
