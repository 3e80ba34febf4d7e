/* Promises of a cluster's end: its processes are known by their command lines, and by nothing that only looks alike; they
 * are asked in order, once each, and killed when they take too long. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/up/ending.h"

#define COMMAND(text) bytes_of(text, sizeof(text)) /* with the zero behind the last argument */

static void processes_are_known_by_their_command(void **state)
{
    (void)state;
    const struct {
        struct bytes command;
        enum process_kind kind;
        const char *name;
    } known[] = {
        {COMMAND("/bin/shoal\0supervise\0--dir\0/x"), PROCESS_SUPERVISOR, "supervisor"},
        {COMMAND("/bin/shoal-router\0--identity\0/x/keys/r1.key\0--members\0m"), PROCESS_ROUTER, "r1"},
        {COMMAND("ip\0netns\0exec\0h\0/b/shoal-worker\0--identity\0/x/keys/n12.key"), PROCESS_AGENT, "n12"},
        {COMMAND("/b/shoal-worker\0launch\0002\0/b/shoal-engine\0--identity\0/x/keys/n1.key"), PROCESS_ENGINE, "n1"},
        {COMMAND("shoal-coordinator\0--identity\0/x/keys/c1.key"), PROCESS_COORDINATOR, "c1"},
    };
    const struct bytes others[] = {
        {NULL, 0},
        COMMAND("/bin/shoal\0up\0--dir\0/x"),
        COMMAND("/bin/shoal\0supervise\0--dir\0/x/y"),
        COMMAND("/bin/shoal\0supervise\0--dir"),
        COMMAND("vi\0--identity\0/x/keys/r1.key"),
        COMMAND("/bin/shoal-router\0--identity\0/y/keys/r1.key"),
        COMMAND("/bin/shoal-router\0--identity\0/x/r1.key"),
        COMMAND("/bin/shoal-router\0--identity\0r1.key"),
        COMMAND("/bin/shoal-router\0--identity\0/x/keys/r1"),
        COMMAND("/bin/shoal-router\0--identity"),
        {(const uint8_t *)"shoal-router\0--identity\0/x/keys/r1.key", 38}, /* cut off */
    };
    struct process process;
    for (size_t i = 0; i < COUNT_OF(known); i++) {
        assert_true(process_recognise(known[i].command, "/x", &process));
        assert_int_equal(process.kind, known[i].kind);
        assert_string_equal(process.name, known[i].name);
    }
    for (size_t i = 0; i < COUNT_OF(others); i++)
        assert_false(process_recognise(others[i], "/x", &process));
}

static const struct process all[] = {{PROCESS_COORDINATOR, "c1", 1, 1},
                                     {PROCESS_ENGINE, "n1", 2, 1},
                                     {PROCESS_AGENT, "n1", 3, 1},
                                     {PROCESS_ROUTER, "r1", 4, 1},
                                     {PROCESS_SUPERVISOR, "", 5, 1}};

static void expect(struct ending *ending, size_t count, uint64_t now_us, const int *expected)
{
    int signals[COUNT_OF(all)];
    ending_step(ending, all, count, now_us, signals);
    assert_memory_equal(signals, expected, count * sizeof(int));
}

static void they_are_asked_in_order(void **state)
{
    (void)state;
    struct ending ending = {0};
    expect(&ending, 5, 1000, (const int[]){0, 0, 0, 0, SIGTERM});
    expect(&ending, 5, 2000, (const int[]){0, 0, 0, 0, 0});
    expect(&ending, 4, 3000, (const int[]){0, 0, SIGTERM, SIGTERM});
    expect(&ending, 3, 4000, (const int[]){0, 0, 0});
    expect(&ending, 2, 5000, (const int[]){0, SIGTERM});
    expect(&ending, 1, 6000, (const int[]){SIGTERM});
    expect(&ending, 0, 7000, NULL);
}

static void who_goes_on_is_killed(void **state)
{
    (void)state;
    struct ending ending = {0};
    expect(&ending, 2, 0, (const int[]){0, SIGTERM});
    expect(&ending, 2, 3900000, (const int[]){0, 0});
    expect(&ending, 2, 4000000, (const int[]){0, SIGKILL});
    const struct process successor = {PROCESS_ENGINE, "n1", 2, 99}; /* the same number, another process */
    int sent;
    ending_step(&ending, &successor, 1, 4000000, &sent);
    assert_int_equal(sent, SIGTERM);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(processes_are_known_by_their_command),
                                       cmocka_unit_test(they_are_asked_in_order),
                                       cmocka_unit_test(who_goes_on_is_killed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
