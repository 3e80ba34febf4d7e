/* os: see os.h. The queue is a binary heap; threads are ucontexts that return to whoever resumed them. */
#include "tests/cluster/machine/os.h"

#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "net/proc.h"

/* Above any real process ID, so that a stray kill(2) finds nobody. */
enum { PID_FIRST = 1 << 23, STACK_BYTES = 4 << 20, SWITCH_US_MAX = 400 };

struct event {
    uint64_t at_us, order;
    struct os_process *process;
    os_event *run;
    void *subject;
    uint64_t value;
};

struct os_thread {
    ucontext_t own, caller;
    void *(*run)(void *);
    void *argument;
    const void *awaited;
    uint64_t turn; /* how often it was resumed: a wake-up for an earlier wait is dropped */
    bool has_ended;
};

struct os os = {.now_us = OS_SECOND};
static ARRAY(struct event) events, overdue; /* the latter of paused processes */
static struct os_thread *running;

uint64_t os_below(uint64_t bound)
{
    return rng_below(&os.rng, bound);
}

void os_log(const char *format, ...)
{
    if (os.is_loud) {
        va_list args;
        va_start(args, format);
        dprintf(STDERR_FILENO, "%8.3f %-2s ", (double)os.now_us / 1e6,
                os.current != NULL ? os.current->host->name : "--");
        vdprintf(STDERR_FILENO, format, args);
        dprintf(STDERR_FILENO, "\n");
        va_end(args);
    }
}

/* ---- events ---- */

static bool is_earlier(const struct event *a, const struct event *b)
{
    return a->at_us != b->at_us ? a->at_us < b->at_us : a->order < b->order;
}

void os_after(struct os_process *process, uint64_t delay_us, os_event *run, void *subject, uint64_t value)
{
    static uint64_t order;
    const struct event event = {os.now_us + delay_us, ++order, process, run, subject, value};
    ARRAY_RESERVE(events.items, events.capacity, events.count + 1);
    size_t at = events.count++;
    for (; at > 0 && is_earlier(&event, &events.items[(at - 1) / 2]); at = (at - 1) / 2) {
        events.items[at] = events.items[(at - 1) / 2];
    }
    events.items[at] = event;
}

static struct event take_first(void)
{
    struct event *heap = events.items;
    const struct event first = heap[0], last = heap[--events.count];
    size_t at = 0;
    for (size_t child = 1; child < events.count; at = child, child = 2 * at + 1) {
        child += child + 1 < events.count && is_earlier(&heap[child + 1], &heap[child]);
        if (!is_earlier(&heap[child], &last)) {
            break;
        }
        heap[at] = heap[child];
    }
    heap[at] = last;
    return first;
}

void os_run(uint64_t duration_us)
{
    const uint64_t until_us = os.now_us + duration_us;
    CHECK(os.current == NULL);
    while (events.count > 0 && events.items[0].at_us <= until_us) {
        const struct event event = take_first();
        os.now_us = event.at_us;
        if (event.process != NULL && event.process->is_paused) {
            *ARRAY_PUSH(&overdue) = event;
        } else if (event.process == NULL || event.process->is_alive) {
            os.current = event.process;
            event.run(event.subject, event.value);
            os.current = NULL;
        }
    }
    os.now_us = until_us;
}

void os_continue(struct os_process *process)
{
    size_t kept = 0;
    process->is_paused = false;
    for (size_t i = 0; i < overdue.count; i++) {
        const struct event event = overdue.items[i];
        if (event.process == process) {
            os_after(process, 0, event.run, event.subject, event.value);
        } else {
            overdue.items[kept++] = event;
        }
    }
    overdue.count = kept;
}

/* ---- threads ---- */

static void look_at_descriptor(void *subject, uint64_t value)
{
    struct loop_poll *watched = os.current->poll;
    (void)subject, (void)value;
    if (watched != NULL && poll(&(struct pollfd){.fd = watched->uv.u.fd, .events = POLLIN}, 1, 0) > 0) {
        watched->readable(watched);
    }
}

static void resume(void *subject, uint64_t turn)
{
    struct os_thread *thread = subject, *before = running;
    if (thread->turn != turn || thread->has_ended) {
        return;
    }
    thread->turn++;
    running = thread;
    CHECK(swapcontext(&thread->caller, &thread->own) == 0);
    running = before;
    if (os.current->poll != NULL) { /* only a thread writes to it */
        os_after(os.current, os_below(SWITCH_US_MAX), look_at_descriptor, NULL, 0);
    }
}

static void begin_thread(void)
{
    (void)running->run(running->argument);
    running->has_ended = true;
    os_notify(running);
    os_wait(NULL, OS_NEVER);
}

static struct os_thread *start_thread(struct os_process *process, void *(*run)(void *), void *argument)
{
    struct os_thread *thread = *ARRAY_PUSH(&process->threads) = mem_new(struct os_thread);
    thread->run = run;
    thread->argument = argument;
    os_after(process, os_below(SWITCH_US_MAX), resume, thread, 0);
    CHECK(getcontext(&thread->own) == 0);
    void *stack = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    CHECK(stack != MAP_FAILED && mprotect(stack, 1, PROT_NONE) == 0);
    (void)madvise(stack, STACK_BYTES, MADV_NOHUGEPAGE);
    thread->own.uc_stack = (stack_t){.ss_sp = stack, .ss_size = STACK_BYTES};
    makecontext(&thread->own, begin_thread, 0);
    return thread;
}

struct os_thread *os_start_thread(void *(*run)(void *), void *argument)
{
    return start_thread(os.current, run, argument);
}

bool os_thread_has_ended(const struct os_thread *thread)
{
    return thread->has_ended;
}

void os_wait(const void *awaited, uint64_t deadline_us)
{
    CHECK(running != NULL); /* a callback must not sleep */
    running->awaited = awaited;
    if (deadline_us != OS_NEVER) {
        os_after(os.current, deadline_us - MIN_OF(deadline_us, os.now_us), resume, running, running->turn);
    }
    CHECK(swapcontext(&running->own, &running->caller) == 0);
}

void os_notify(const void *awaited)
{
    for (size_t i = 0; i < os.current->threads.count; i++) {
        struct os_thread *thread = os.current->threads.items[i];
        if (thread->awaited == awaited && thread != running) {
            os_after(os.current, i == 0 ? 0 : os_below(SWITCH_US_MAX), resume, thread, thread->turn);
        }
    }
}

bool os_is_loop(void)
{
    return running == NULL || running == os.current->threads.items[0];
}

bool os_yield_loop(void)
{
    const bool is_loop = os_is_loop();
    for (size_t i = 1; is_loop && i < os.current->threads.count; i++) {
        resume(os.current->threads.items[i], os.current->threads.items[i]->turn);
    }
    return is_loop;
}

/* ---- processes ---- */

typedef int program_main(int argc, char **argv);
program_main main_of_shoal, main_of_coordinator, main_of_router, main_of_worker, main_of_engine;

bool os_is(const struct os_process *process, const char *program)
{
    return strcmp(basename(process->argv[0]), program) == 0;
}

static void tell_parent(void *subject, uint64_t value)
{
    const struct os_process *child = subject;
    (void)value;
    if (child->proc != NULL) {
        child->proc->pid = 0;
        child->proc->exited(child->proc, child->exit_status, child->signal_number);
    }
}

static void end(struct os_process *process)
{
    process->is_alive = false;
    calls_forget(process);
    network_forget(process);
    os_after(process->parent, SWITCH_US_MAX, tell_parent, process, 0);
}

static void *run_main(void *argument)
{
    struct os_process *process = argument;
    program_main *program = os_is(process, "shoal")               ? main_of_shoal
                            : os_is(process, "shoal-coordinator") ? main_of_coordinator
                            : os_is(process, "shoal-router")      ? main_of_router
                            : os_is(process, "shoal-worker")      ? main_of_worker
                            : os_is(process, "shoal-engine")      ? main_of_engine
                                                                  : NULL;
    size_t count = 0;
    while (process->argv[count] != NULL) {
        count++;
    }
    CHECK(program != NULL);
    process->exit_status = program((int)count, mem_dup(process->argv, (count + 1) * sizeof(char *)));
    end(process);
    return NULL;
}

struct os_process *os_spawn(struct os_host *host, const char *const *argv)
{
    ARRAY(char *) words = {0};
    for (; *argv != NULL; argv++) {
        *ARRAY_PUSH(&words) = mem_strdup(*argv);
    }
    *ARRAY_PUSH(&words) = NULL;
    struct os_process *process = mem_new(struct os_process);
    *process = (struct os_process){.pid = PID_FIRST + (int)os.processes.count,
                                   .host = host,
                                   .argv = words.items,
                                   .is_alive = true,
                                   .begin_us = os.now_us,
                                   .parent = os.current};
    *ARRAY_PUSH(&os.processes) = process;
    (void)start_thread(process, run_main, process);
    return process;
}

struct os_process *os_find(int pid)
{
    const size_t at = (size_t)(pid - PID_FIRST);
    return at < os.processes.count && os.processes.items[at]->is_alive ? os.processes.items[at] : NULL;
}

void os_kill(struct os_process *process)
{
    if (process->is_alive) {
        process->signal_number = SIGKILL;
        end(process);
    }
}
