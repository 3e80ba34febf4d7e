/* cli/preflight/preflight: what is judged ok, warn and fail, at the limits; and that this very machine's facts can be had. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "cli/preflight/preflight.h"
#include "cli/preflight/preflight_peer.h"

static const struct preflight_facts sound = {.cpu = "a CPU",
                                             .cpu_path = "avx2",
                                             .cores_online = 2,
                                             .cores_usable = 2,
                                             .numa_nodes = 1,
                                             .memory_bytes = 16ull << 30,
                                             .memory_available_bytes = 12ull << 30,
                                             .transparent_huge_pages = "madvise",
                                             .files_soft = 1024,
                                             .files_hard = 65536,
                                             .state_folder = "/state",
                                             .disk_free_bytes = 10ull << 30,
                                             .fsync_median_s = 0.001,
                                             .fsync_worst_s = 0.004,
                                             .read_bytes_per_s = 2e10,
                                             .dot_ops_per_s = 2e11};

static struct preflight_row rows[PREFLIGHT_ROWS_MAX];

/* The row of that name; fails the test when there is none. */
static const struct preflight_row *judged(const struct preflight_facts *facts, const char *check)
{
    size_t count = preflight_judge(facts, rows);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(rows[i].check, check) == 0)
            return &rows[i];
    }
    fail_msg("no row %s", check);
    return NULL;
}

static void a_sound_machine_has_nothing_to_do(void **state)
{
    (void)state;
    size_t count = preflight_judge(&sound, rows);
    assert_int_equal(count, 11);
    assert_int_equal(preflight_worst(rows, count), PREFLIGHT_OK);
    for (size_t i = 0; i < count; i++)
        assert_string_equal(rows[i].advice, "");
}

struct limit {
    const char *check;
    enum preflight_level level;
    struct preflight_facts facts;
};

#define WITH(field, ...)                                                                                               \
    ({                                                                                                                 \
        struct preflight_facts changed_ = sound;                                                                       \
        changed_.field = __VA_ARGS__;                                                                                  \
        changed_;                                                                                                      \
    })

static void each_limit_is_judged(void **state)
{
    (void)state;
    struct preflight_facts slow_cpu = sound, no_huge = sound, bad_disk = sound, silent = sound;
    snprintf(slow_cpu.cpu_path, sizeof(slow_cpu.cpu_path), "c");
    snprintf(no_huge.transparent_huge_pages, sizeof(no_huge.transparent_huge_pages), "never");
    snprintf(bad_disk.disk_error, sizeof(bad_disk.disk_error), "read-only");
    silent.has_gpu_driver = true;
    struct preflight_facts without_uvm = silent;
    without_uvm.gpus.count = 1;
    without_uvm.lacks_uvm = true;
    struct preflight_facts sick = silent;
    sick.gpus = (struct gpu_survey){.count = 1, .list = {{.fault = "hot"}}};
    struct preflight_facts sick_node = sick;
    sick_node.only_node = true; /* it can use its other GPUs */
    const struct limit limits[] = {
        {"cpu", PREFLIGHT_WARN, slow_cpu},
        {"cores", PREFLIGHT_WARN, WITH(cores_usable, 1)},
        {"memory", PREFLIGHT_WARN, WITH(memory_available_bytes, 3ull << 30)},
        {"memory", PREFLIGHT_FAIL, WITH(memory_available_bytes, 511ull << 20)},
        {"huge pages", PREFLIGHT_WARN, no_huge},
        {"memory speed", PREFLIGHT_WARN, WITH(read_bytes_per_s, 3.9e9)},
        {"disk", PREFLIGHT_FAIL, bad_disk},
        {"disk", PREFLIGHT_WARN, WITH(fsync_median_s, 0.011)},
        {"disk", PREFLIGHT_FAIL, WITH(fsync_median_s, 0.11)},
        {"disk", PREFLIGHT_FAIL, WITH(disk_free_bytes, 63ull << 20)},
        {"open files", PREFLIGHT_WARN, WITH(files_hard, 16383)},
        {"open files", PREFLIGHT_FAIL, WITH(files_hard, 1023)},
        {"gpu", PREFLIGHT_WARN, silent},
        {"gpu", PREFLIGHT_FAIL, sick},
        {"gpu", PREFLIGHT_WARN, sick_node},
        {"cuda", PREFLIGHT_WARN, without_uvm},
        {"nccl", PREFLIGHT_WARN, WITH(nccl, (struct preflight_trial){.found = true})},
    };
    for (size_t i = 0; i < COUNT_OF(limits); i++) {
        const struct preflight_row *row = judged(&limits[i].facts, limits[i].check);
        assert_int_equal(row->level, limits[i].level);
        assert_string_not_equal(row->advice, "");
        assert_int_equal(preflight_worst(rows, preflight_judge(&limits[i].facts, rows)), limits[i].level);
    }
}

static void slow_memory_of_a_busy_machine_is_no_verdict(void **state)
{
    (void)state;
    struct preflight_facts facts = WITH(read_bytes_per_s, 3.9e9);
    facts.cores_share = 0.95;
    assert_false(preflight_is_disturbed(&facts));
    assert_null(strstr(judged(&facts, "memory speed")->advice, "again"));
    facts.cores_share = 0.55;
    assert_true(preflight_is_disturbed(&facts));
    assert_non_null(strstr(judged(&facts, "memory speed")->advice, "other programs used 45 % of the cores"));
    facts.read_bytes_per_s = 2e10; /* fast enough, whatever else went on */
    assert_false(preflight_is_disturbed(&facts));
}

static void clocks_are_judged_by_their_distance(void **state)
{
    (void)state;
    static const struct {
        double offset_s;
        enum preflight_level level;
    } clocks[] = {{0.4, PREFLIGHT_OK}, {-0.4, PREFLIGHT_OK}, {-0.6, PREFLIGHT_WARN}, {6, PREFLIGHT_FAIL}};
    for (size_t i = 0; i < COUNT_OF(clocks); i++) {
        struct preflight_row row;
        preflight_judge_clock(clocks[i].offset_s, &row);
        assert_int_equal(row.level, clocks[i].level);
        assert_int_equal(row.advice[0] == '\0', clocks[i].level == PREFLIGHT_OK);
    }
}

static void a_link_is_judged(void **state)
{
    (void)state;
    struct preflight_link link = {.host = "h", .half_trip_s = 499e-6, .bytes_per_s = 1e9};
    struct preflight_row found[PREFLIGHT_LINK_ROWS];
    assert_int_equal(preflight_judge_link(&link, found), 2);
    assert_int_equal(preflight_worst(found, 2), PREFLIGHT_OK);
    link = (struct preflight_link){.host = "h", .half_trip_s = 501e-6, .bytes_per_s = 0.99e9};
    (void)preflight_judge_link(&link, found);
    for (size_t i = 0; i < PREFLIGHT_LINK_ROWS; i++) {
        assert_int_equal(found[i].level, PREFLIGHT_WARN);
        assert_string_not_equal(found[i].advice, "");
    }
}

/* With or without module, driver and devices: one line that says how it is. */
static void gpus_are_tried_in_one_line(void **state)
{
    (void)state;
    char *text = NULL;
    size_t length = 0;
    FILE *out = open_memstream(&text, &length);
    assert_non_null(out);
    const bool worked = preflight_gpus(out);
    assert_int_equal(fclose(out), 0);
    assert_true(length > 1 && strchr(text, '\n') == text + length - 1);
    assert_int_equal(worked, strstr(text, "all-reduce") != NULL);
    free(text);
}

static void what_is_no_peer_is_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {"",
                                      "h",
                                      "127.0.0.1:1",
                                      "127.0.0.1:1/",
                                      "127.0.0.1:0/00112233445566778899aabbccddeeff",
                                      "127.0.0.1:65536/00112233445566778899aabbccddeeff",
                                      "127.0.0.1:1/0011",
                                      "127.0.0.1/1:00112233445566778899aabbccddeeff",
                                      "127.0.0.1:1/00112233445566778899aabbccddeeffaa"};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        struct preflight_link found;
        struct error error = {0};
        assert_int_equal(preflight_ask(bad[i], NULL, &found, &(struct preflight_fabric_link){0}, &error),
                         STATUS_INVALID);
        assert_non_null(strstr(error.text, "--peer must be"));
    }
}

/* Only a coordinator's log waits for the disk. */
static void a_worker_node_may_have_a_slow_disk(void **state)
{
    (void)state;
    struct preflight_facts slow = WITH(fsync_median_s, 0.11);
    slow.only_node = true;
    assert_int_equal(judged(&slow, "disk")->level, PREFLIGHT_WARN);
    slow.disk_free_bytes = 1 << 20;
    assert_int_equal(judged(&slow, "disk")->level, PREFLIGHT_FAIL);
}

static void this_machine_can_be_examined(void **state)
{
    (void)state;
    char folder[] = "/tmp/shoal-preflight-XXXXXX";
    assert_non_null(mkdtemp(folder));
    struct preflight_facts facts = {0};
    preflight_facts(folder, &facts);
    preflight_speed(&facts);
    preflight_programs(&facts);
    assert_int_equal(strlen(facts.boot_id), 36);
    assert_true(facts.cores_usable >= 1 && facts.cores_usable <= facts.cores_online);
    assert_true(facts.memory_bytes > facts.memory_available_bytes);
    assert_string_equal(facts.disk_error, "");
    assert_true(facts.fsync_median_s > 0 && facts.fsync_worst_s >= facts.fsync_median_s);
    assert_true(facts.read_bytes_per_s > 0 && facts.dot_ops_per_s > 0);
    assert_int_equal(rmdir(folder), 0); /* the scratch files are gone */
}

static void a_folder_that_cannot_be_is_a_failed_disk(void **state)
{
    (void)state;
    struct preflight_facts facts = {0};
    preflight_facts("/proc/nothing", &facts);
    assert_int_equal(judged(&facts, "disk")->level, PREFLIGHT_FAIL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_sound_machine_has_nothing_to_do),
        cmocka_unit_test(each_limit_is_judged),
        cmocka_unit_test(slow_memory_of_a_busy_machine_is_no_verdict),
        cmocka_unit_test(clocks_are_judged_by_their_distance),
        cmocka_unit_test(a_link_is_judged),
        cmocka_unit_test(gpus_are_tried_in_one_line),
        cmocka_unit_test(what_is_no_peer_is_refused),
        cmocka_unit_test(a_worker_node_may_have_a_slow_disk),
        cmocka_unit_test(this_machine_can_be_examined),
        cmocka_unit_test(a_folder_that_cannot_be_is_a_failed_disk),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
