/* Memory and CPU limits of machines and cgroups, from files as kernels write them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/file.h"
#include "base/os/cgroup.h"
#include "base/os/host_memory.h"

static char root[] = "/tmp/shoal-memory-XXXXXX";

static void put(const char *path, const char *text)
{
    char whole[512];
    struct error error;
    snprintf(whole, sizeof whole, "%s%s", root, path);
    char *slash = strrchr(whole, '/');
    *slash = 0;
    assert_int_equal(file_make_dirs(whole, 0700, &error), STATUS_OK);
    *slash = '/';
    FILE *file = fopen(whole, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

static void expect(uint64_t total, uint64_t available)
{
    struct host_memory memory;
    host_memory_read(root, &memory);
    assert_int_equal(memory.total, total);
    assert_int_equal(memory.available, available);
}

static void limits_of_all_groups_count(void **state)
{
    (void)state;
    expect(0, 0);
    put("/proc/meminfo", "MemTotal:       1000 kB\nMemFree:   10 kB\nMemAvailable:    900 kB\n");
    expect(1000 << 10, 900 << 10);
    put("/proc/self/cgroup", "0::/a/b\n");
    put("/sys/fs/cgroup/a/b/memory.max", "max\n");
    expect(1000 << 10, 900 << 10);
    put("/sys/fs/cgroup/a/memory.max", "500000\n");
    put("/sys/fs/cgroup/a/memory.current", "300000\n");
    put("/sys/fs/cgroup/a/memory.stat", "anon 7\nfile 9\ninactive_file 100000\n");
    expect(500000, 300000);
}

static void the_first_version_has_other_names(void **state)
{
    (void)state;
    put("/proc/self/cgroup", "4:memory:/c\n3:cpu:/c\n0::/\n");
    put("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
    put("/sys/fs/cgroup/memory/c/memory.limit_in_bytes", "400000\n");
    put("/sys/fs/cgroup/memory/c/memory.usage_in_bytes", "500000\n");
    expect(400000, 0);
}

static void a_cpu_quota_is_rounded_down_to_at_least_one_core(void **state)
{
    (void)state;
    put("/proc/self/cgroup", "3:cpuset:/d\n0::/a/b\n");
    put("/sys/fs/cgroup/a/b/cpu.max", "max 100000\n");
    put("/sys/fs/cgroup/cpu/d/cpu.cfs_quota_us", "50000\n");
    put("/sys/fs/cgroup/cpu/d/cpu.cfs_period_us", "100000\n");
    assert_int_equal(cgroup_cores(root, 8), 8);
    put("/sys/fs/cgroup/cpu.max", "390000 100000\n");
    assert_int_equal(cgroup_cores(root, 8), 3);
    assert_int_equal(cgroup_cores(root, 2), 2);
    put("/proc/self/cgroup", "2:cpu,cpuacct:/d\n");
    assert_int_equal(cgroup_cores(root, 8), 1);
    put("/sys/fs/cgroup/cpu/d/cpu.cfs_quota_us", "-1\n");
    assert_int_equal(cgroup_cores(root, 8), 8);
}

static int set_up(void **state)
{
    (void)state;
    return mkdtemp(root) == NULL;
}

static int tear_down(void **state)
{
    (void)state;
    struct error error;
    return file_remove_tree(root, &error) != STATUS_OK;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limits_of_all_groups_count),
        cmocka_unit_test(the_first_version_has_other_names),
        cmocka_unit_test(a_cpu_quota_is_rounded_down_to_at_least_one_core),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
