/* Promises of net/background: jobs run and come back in order, closing finishes them and ends a pause, and ticks come when
 * they are asked for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/mem.h"
#include "net/background.h"
#include "tests/unit/net/wait.h"

enum { JOBS = 1000, TIMED_TICKS = 5, PERIOD_US = 2000 };

struct seen {
    struct loop loop;
    struct background *thread;
    struct list jobs[JOBS];
    atomic_size_t ran, ticks; /* a job that comes out of turn is not counted */
    size_t done;
};

static int set_up(void **state)
{
    struct seen *seen = *state = mem_new(struct seen);
    struct error error;
    return loop_init(&seen->loop, &error) != STATUS_OK;
}

static int tear_down(void **state)
{
    struct seen *seen = *state;
    loop_close(&seen->loop);
    mem_free(seen);
    return 0;
}

static void run(void *context, struct list *job)
{
    struct seen *seen = context;
    seen->ran += job == &seen->jobs[seen->ran];
}

static void run_and_pause(void *context, struct list *job)
{
    const struct seen *seen = context;
    run(context, job);
    background_pause(seen->thread, 3600000000);
}

static void done(void *context, struct list *job)
{
    struct seen *seen = context;
    assert_true(seen->done < seen->ran);
    assert_ptr_equal(job, &seen->jobs[seen->done++]);
}

static uint64_t tick(void *context)
{
    struct seen *seen = context;
    return ++seen->ticks < TIMED_TICKS ? PERIOD_US : BACKGROUND_NEVER;
}

static void jobs_come_back_in_order(void **state)
{
    struct seen *seen = *state;
    seen->thread =
        background_open(&(struct background_config){.context = seen, .run = run, .done = done, .loop = &seen->loop});
    for (size_t i = 0; i < JOBS; i++)
        background_add(seen->thread, &seen->jobs[i]);
    WAIT_UNTIL(&seen->loop, seen->done == JOBS);
    background_close(seen->thread);
}

static void closing_ends_a_pause_and_finishes_what_waits(void **state)
{
    struct seen *seen = *state;
    seen->thread = background_open(
        &(struct background_config){.context = seen, .run = run_and_pause, .done = done, .loop = &seen->loop});
    background_add(seen->thread, &seen->jobs[0]);
    WAIT_UNTIL(&seen->loop, seen->ran == 1);
    for (size_t i = 1; i < JOBS; i++)
        background_add(seen->thread, &seen->jobs[i]);
    assert_int_equal(seen->ran, 1);
    background_close(seen->thread);
    loop_run(&seen->loop);
    assert_int_equal(seen->ran, JOBS);
    assert_int_equal(seen->done, 0);
}

static void ticks_come_in_time_when_woken_and_at_closing(void **state)
{
    struct seen *seen = *state;
    const uint64_t begin_us = loop_now_us(&seen->loop);
    seen->thread = background_open(&(struct background_config){.context = seen, .tick = tick});
    WAIT_UNTIL(&seen->loop, seen->ticks == TIMED_TICKS);
    assert_true(loop_now_us(&seen->loop) - begin_us >= (uint64_t)(TIMED_TICKS - 1) * PERIOD_US);
    background_wake(seen->thread);
    WAIT_UNTIL(&seen->loop, seen->ticks == TIMED_TICKS + 1);
    background_close(seen->thread);
    assert_int_equal(seen->ticks, TIMED_TICKS + 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(jobs_come_back_in_order, set_up, tear_down),
        cmocka_unit_test_setup_teardown(closing_ends_a_pause_and_finishes_what_waits, set_up, tear_down),
        cmocka_unit_test_setup_teardown(ticks_come_in_time_when_woken_and_at_closing, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
