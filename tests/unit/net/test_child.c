/* A child's lines and end are told, and neither it nor its own children outlive their parent. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "net/child.h"
#include "net/proc.h"
#include "tests/unit/net/wait.h"

static struct loop loop;
static struct buf heard;

static void on_line(void *context, struct bytes line)
{
    (void)context;
    buf_printf(&heard, "%.*s|", (int)MIN_OF(line.length, (size_t)12), (const char *)line.data);
}

static void on_exited(void *context, int exit_status, int signal_number)
{
    (void)context;
    buf_printf(&heard, "exit %d %d", exit_status, signal_number);
}

static struct child *start(struct loop *on, char *script)
{
    char *argv[] = {"sh", "-c", script, NULL};
    char *env[] = {"GREETING=hello", NULL};
    struct child *child;
    buf_clear(&heard);
    CHECK(child_start(on, &(struct child_config){argv, env, .line = on_line, .exited = on_exited}, &child, NULL) ==
          STATUS_OK);
    return child;
}

static void its_lines_come_before_its_end(void **state)
{
    (void)state;
    struct child *child = start(&loop, "echo $GREETING; printf '%04100d\\n\\na\\rlast' 7 >&2; exit 3");
    WAIT_UNTIL(&loop, child_pid(child) == 0);
    assert_string_equal(buf_text(&heard), "hello|000000000000|0007|a|last|exit 3 0");
    child_close(child);
}

static void a_missing_program_is_an_error(void **state)
{
    char *argv[] = {"/no/such/program", NULL};
    struct child *child;
    struct error error;
    (void)state;
    assert_int_equal(child_start(&loop, &(struct child_config){.argv = argv, .env = argv + 1}, &child, &error),
                     STATUS_IO);
    assert_non_null(strstr(error.text, "can't start /no/such/program: No such file"));
}

static void its_children_end_with_it(void **state)
{
    (void)state;
    struct child *child = start(&loop, "sleep 600 & echo $!; wait");
    WAIT_UNTIL(&loop, heard.length > 0);
    const int grandchild = (int)strtol(buf_text(&heard), NULL, 10);
    assert_int_equal(getsid(grandchild), getsid(0));
    assert_int_equal(kill(child_pid(child), SIGKILL), 0);
    WAIT_UNTIL(&loop, proc_start_ticks(grandchild) == 0 && child_pid(child) == 0);
    assert_non_null(strstr(buf_text(&heard), "exit 0 9"));
    child_close(child);
}

/* `sleep` never reaps the child that it inherits. It has replaced the shell once the script prints. */
static void a_descendant_that_was_killed_and_not_reaped_is_found(void **state)
{
    (void)state;
    static const int signals[][2] = {{SIGKILL, SIGKILL}, {SIGTERM, 0}};
    for (size_t i = 0; i < COUNT_OF(signals); i++) {
        struct child *child = start(&loop, "sh -c '(until grep -q sleep /proc/$$/comm; do :; done; "
                                           "exec sh -c \"echo \\$\\$; exec sleep 600\") & exec sleep 600' & wait");
        WAIT_UNTIL(&loop, heard.length > 0);
        const int descendant = (int)strtol(buf_text(&heard), NULL, 10);
        child_list_descendants(child);
        assert_int_equal(child_find_killed(child), 0);
        assert_int_equal(kill(descendant, signals[i][0]), 0);
        WAIT_UNTIL(&loop, proc_state(descendant) == 'Z');
        assert_int_equal(child_find_killed(child), 0);
        assert_int_equal(child_find_killed(child), signals[i][1]);
        child_close(child);
    }
}

static void it_ends_with_its_parent(void **state)
{
    int ends[2];
    int pid = 0;
    (void)state;
    assert_int_equal(pipe(ends), 0);
    const int parent = fork();
    if (parent == 0) {
        struct loop own;
        CHECK(loop_init(&own, NULL) == STATUS_OK);
        pid = child_pid(start(&own, "exec sleep 600"));
        CHECK(write(ends[1], &pid, sizeof(pid)) == sizeof(pid));
        raise(SIGKILL);
    }
    assert_int_equal(read(ends[0], &pid, sizeof(pid)), sizeof(pid));
    assert_int_equal(waitpid(parent, NULL, 0), parent);
    WAIT_UNTIL(&loop, proc_start_ticks(pid) == 0);
    close(ends[0]);
    close(ends[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(its_lines_come_before_its_end),
        cmocka_unit_test(a_missing_program_is_an_error),
        cmocka_unit_test(its_children_end_with_it),
        cmocka_unit_test(a_descendant_that_was_killed_and_not_reaped_is_found),
        cmocka_unit_test(it_ends_with_its_parent),
    };
    CHECK(loop_init(&loop, NULL) == STATUS_OK);
    buf_init(&heard, 1024);
    const int failed = cmocka_run_group_tests_name("net.child", tests, NULL, NULL);
    buf_free(&heard);
    loop_close(&loop);
    return failed;
}
