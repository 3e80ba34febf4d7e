/* Promises about the line of progress: a terminal gets one line that never wraps and is erased, and a log a few plain ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <pty.h>
#include <unistd.h>

#include "base/check.h"
#include "base/os/progress.h"

/* Reports at several times with standard error at ends[1], and compares what arrives at ends[0]. Closes both. */
static void assert_shows(const int ends[2], uint64_t plain_at_us, const char *expected)
{
    static const unsigned times_ms[] = {0, 99, 100, 1000, 10999, 11000};
    const int own = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    struct progress_line line = {0};
    dup2(ends[1], STDERR_FILENO);
    progress_line_begin(&line, plain_at_us);
    progress_line_erase(&line);
    for (size_t i = 0; i < COUNT_OF(times_ms); i++) {
        if (progress_line_take_turn(&line, 1000 * (uint64_t)times_ms[i]))
            progress_line_show(&line, "%u äöü", times_ms[i]);
    }
    progress_line_begin(&line, plain_at_us); /* a new phase remembers what is on the screen */
    progress_line_erase(&line);
    progress_line_erase(&line);
    dup2(own, STDERR_FILENO);
    close(own);
    close(ends[1]);
    char shown[200] = "";
    for (size_t length = 0; length + 1 < sizeof(shown) && read(ends[0], shown + length, 1) == 1;)
        length++;
    close(ends[0]);
    assert_string_equal(shown, expected);
}

static void a_terminal_gets_one_line_that_fits(void **state)
{
    (void)state;
    int ends[2];
    if (openpty(&ends[0], &ends[1], NULL, NULL, &(struct winsize){.ws_row = 24, .ws_col = 8}) != 0) {
        print_message("SKIP unit.base.progress::a_terminal_gets_one_line_that_fits: there is no /dev/pts\n");
        return;
    }
    assert_shows(ends, PROGRESS_NEVER, "\r0 äöü\033[K\r100 äöü\033[K\r1000 äö\033[K\r10999 ä\033[K\r\033[K");
}

static void a_log_gets_plain_lines_or_none(void **state)
{
    (void)state;
    int ends[2];
    assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
    assert_shows(ends, 1000000, "1000 äöü\n11000 äöü\n");
    assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
    assert_shows(ends, PROGRESS_NEVER, "");
}

static void the_time_left_has_a_fitting_unit(void **state)
{
    (void)state;
    char text[PROGRESS_LEFT_BYTES];
    assert_string_equal(progress_time_left(99, text), ", 99 s left");
    assert_string_equal(progress_time_left(100, text), ", 2 min left");
    assert_string_equal(progress_time_left(6000, text), ", 1.7 h left");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_terminal_gets_one_line_that_fits),
        cmocka_unit_test(a_log_gets_plain_lines_or_none),
        cmocka_unit_test(the_time_left_has_a_fitting_unit),
    };
    return cmocka_run_group_tests_name("base.progress", tests, NULL, NULL);
}
