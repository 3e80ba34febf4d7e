/* An agent's folders over three years, on virtual time, and what gives way on a full disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/log.h"
#include "worker/agent/shell/sweep.h"

enum { HOUR_S = 3600, YEAR_DAYS = 365, LIFE_DAYS = 3, NAME_BYTES = 128 };

/* Models have numbers. The first stays for good, and the last LIFE_DAYS are assigned, too. */
static struct {
    char top[NAME_BYTES];
    struct sweep sweep;
    unsigned long newest, last_here;
} node;

static bool is_assigned(unsigned long model)
{
    return model == 0 || (model <= node.newest && model + LIFE_DAYS > node.newest);
}

static bool uses(void *context, const char *name)
{
    (void)context;
    return is_assigned(strtoul(name, NULL, 10));
}

static void is_here(void *context, const char *id)
{
    (void)context;
    node.last_here = strtoul(id, NULL, 10);
}

static void stamp(const char *path)
{
    const struct timespec now = {.tv_sec = (time_t)(node.sweep.now_us / 1000000)};
    assert_int_equal(utimensat(AT_FDCWD, path, (struct timespec[]){now, now}, 0), 0);
}

/* The pattern's #s become the number's digits. */
static const char *named(const char *pattern, unsigned long number)
{
    static char name[NAME_BYTES];
    const size_t at = strcspn(pattern, "#"), width = strspn(pattern + at, "#");
    (void)format_into(name, sizeof(name), "%.*s%.*lu%s", (int)at, pattern, (int)width, number, pattern + at + width);
    return name;
}
#define ID     "################################"
#define IMPORT "models/import-################"

static void put(const char *path)
{
    char folder[NAME_BYTES];
    (void)format_into(folder, sizeof(folder), "%.*s", (int)(basename(path) - path), path);
    assert_int_equal(file_make_dirs(folder, 0700, NULL), STATUS_OK);
    assert_int_equal(close(creat(path, 0600)), 0);
    stamp(path);
    stamp(folder);
}

static void add_model(unsigned long number)
{
    static const char *const files[] = {"models/" ID "/m.gguf", "models/" ID ".files", "models/" ID ".here",
                                        "models/" ID ".lock", "jobs/#_1/engine.log"};
    char target[NAME_BYTES];
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        put(named(files[i], number));
    }
    (void)format_into(target, sizeof(target), "%s", named("../" ID, number));
    assert_int_equal(symlink(target, named("models/adapters/#", number)), 0);
}

static void pass(uint64_t hours)
{
    node.sweep.now_us += hours * HOUR_S * 1000000;
    if (sweep_models(&node.sweep)) {
        sweep_finish(node.sweep.models);
    }
    if (sweep_state(&node.sweep)) {
        sweep_finish(node.sweep.state);
    }
    node.sweep.is_first = false;
}

static size_t count_in(const char *folder)
{
    struct file_names names = file_list(folder);
    const size_t count = names.count;
    file_names_free(&names);
    return count;
}

static int set_up(void **state)
{
    (void)state;
    (void)format_into(node.top, sizeof(node.top), "/tmp/shoal-sweep-XXXXXX");
    node.newest = 0;
    node.sweep = (struct sweep){.state = ".",
                                .models = "models",
                                .now_us = UINT64_C(1800000000000000),
                                .keep_s = HOUR_S,
                                .uses_files = uses,
                                .has_job = uses,
                                .is_here = is_here};
    return mkdtemp(node.top) == NULL || chdir(node.top) != 0 ||
           file_make_dirs("models/adapters", 0700, NULL) != STATUS_OK;
}

static int tear_down(void **state)
{
    (void)state;
    return file_remove_tree(node.top, NULL) != STATUS_OK;
}

static void nothing_fills_in_three_years(void **state)
{
    (void)state;
    static const char *const kept[] = {"./agent.json", "./agent.json.backup", "./vllm-version.log", "models/sums",
                                       "models/mine/m.gguf"};
    static const char *const litter[] = {IMPORT "/m.gguf.partial", "./agent.json.aB####", "models/" ID ".files.x7YzQ1",
                                         "./vllm@#-version.log"};
    size_t settled = 0;
    add_model(0);
    for (size_t i = 0; i < COUNT_OF(kept); i++) {
        put(kept[i]);
    }
    for (unsigned day = 1; day <= 3 * YEAR_DAYS; day++) {
        add_model(node.newest = day);
        for (size_t i = 0; i < COUNT_OF(litter); i++) {
            put(named(litter[i], day));
        }
        node.sweep.is_first = day % 30 == 0;
        pass(12);
        pass(12);
        const size_t entries = count_in(".") + count_in("jobs") + count_in("models") + count_in("models/adapters");
        settled = day <= SWEEP_KEEP_DAYS ? entries : settled;
        assert_int_equal(entries, settled);
        assert_true(file_exists(named("models/" ID "/m.gguf", day - MIN_OF(day, LIFE_DAYS - 1U))));
    }
    assert_true(file_exists("jobs/0_1/engine.log") && file_exists("models/adapters/0/m.gguf"));
    for (size_t i = 0; i < COUNT_OF(kept); i++) {
        assert_true(file_exists(kept[i]));
    }
}

static void a_log_stays_for_some_days_after_its_last_line(void **state)
{
    (void)state;
    add_model(node.newest = 1);
    pass(1000);
    stamp("jobs/1_1/engine.log");
    node.newest = 0;
    pass(24 * SWEEP_KEEP_DAYS - 1);
    assert_int_equal(count_in("jobs"), 1);
    pass(1);
    assert_int_equal(count_in("jobs"), 0);
}

static void abandoned_downloads_give_way_before_archived_models(void **state)
{
    (void)state;
    const uint8_t archived[32] = {[15] = 1, [31] = 2};
    int lock = -1;
    node.sweep.archived = bytes_of(archived, sizeof(archived));
    add_model(0);
    add_model(2);
    pass(100);
    add_model(1);
    put(named(IMPORT "/.lock", 1));
    put(named(IMPORT "/.lock", 2));
    assert_int_equal(file_lock(named(IMPORT "/.lock", 2), &lock, NULL), STATUS_OK);
    pass(0);
    assert_true(file_exists(named(IMPORT, 1)));
    assert_int_equal(node.last_here, 0); /* a full heartbeat drops the first */
    node.sweep.lacks_room = true;
    pass(0);
    assert_true(!file_exists(named(IMPORT, 1)) && file_exists(named("models/" ID, 2)));
    pass(0);
    assert_true(!file_exists(named("models/" ID, 2)) && file_exists(named("models/" ID, 1)));
    assert_true(file_exists(named(IMPORT, 2)));
    close(lock);
}

static void a_model_is_not_lost_from_sight_while_its_last_copy_is_deleted(void **state)
{
    (void)state;
    add_model(1);
    put(named("models/.gone-" ID "/m.gguf", 1));
    pass(2);
    pass(2);
    assert_int_equal(count_in("models"), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nothing_fills_in_three_years, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_log_stays_for_some_days_after_its_last_line, set_up, tear_down),
        cmocka_unit_test_setup_teardown(abandoned_downloads_give_way_before_archived_models, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_model_is_not_lost_from_sight_while_its_last_copy_is_deleted, set_up,
                                        tear_down),
    };
    log_init(LOG_WARN, "test");
    return cmocka_run_group_tests(tests, NULL, NULL);
}
