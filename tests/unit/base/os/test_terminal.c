/* Promises about terminals: closed standard descriptors are filled, what is not a terminal has the width it was given
 * and no colours, and texts keep nothing that a terminal would obey. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/os/terminal.h"

/* In a process of its own: 0 when descriptors 0 to 2 are open and the next one is free. */
static int fill(int first, int last)
{
    const pid_t child = fork();
    if (child == 0) {
        for (int fd = first; fd < 20; fd++) {
            if (fd <= last || fd > STDERR_FILENO) {
                close(fd);
            }
        }
        terminal_fill_standard();
        struct stat info;
        const int closed = (fstat(0, &info) != 0) + (fstat(1, &info) != 0) + (fstat(2, &info) != 0);
        _exit(closed + (open("/dev/null", O_RDONLY | O_CLOEXEC) != 3));
    }
    int status = -1;
    return waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

static void closed_descriptors_are_filled(void **state)
{
    (void)state;
    assert_int_equal(fill(0, 0), 0);
    assert_int_equal(fill(1, 2), 0);
    assert_int_equal(fill(0, 2), 0);
    assert_int_equal(fill(3, 2), 0); /* none is closed */
}

static void a_file_is_no_terminal(void **state)
{
    (void)state;
    FILE *file = fopen("/dev/null", "we");
    assert_non_null(file);
    assert_int_equal(terminal_columns(file, 80), 80);
    assert_false(terminal_has_colour(file));
    assert_int_equal(fclose(file), 0);
}

static void nothing_is_left_to_obey(void **state)
{
    (void)state;
    char text[] = "a\tb\n\x1b[2J\x7f\xc2\x9bm größe \xc2";
    terminal_clean(text);
    assert_string_equal(text, "a\tb\n?[2J???m größe \xc2");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(closed_descriptors_are_filled),
        cmocka_unit_test(a_file_is_no_terminal),
        cmocka_unit_test(nothing_is_left_to_obey),
    };
    return cmocka_run_group_tests_name("base.terminal", tests, NULL, NULL);
}
