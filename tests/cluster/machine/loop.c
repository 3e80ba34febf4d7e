/* loop: net/loop and net/proc on the simulated operating system, and nothing in place of the service manager and of scrapes.
 * The few values that it keeps are in the unused libuv handles. */
#include <signal.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/metrics/process_facts.h"
#include "net/handover.h"
#include "net/http/scrape.h"
#include "net/proc.h"
#include "tests/cluster/machine/os.h"
#include "tests/cluster/machine/wrap.h"

enum { LATE_US_MAX = 500 };

enum status loop_init(struct loop *loop, struct error *error)
{
    return STATUS_OK;
}

void loop_run(struct loop *loop)
{
    os_wait(loop, OS_NEVER);
}

void loop_stop(struct loop *loop)
{
    os_notify(loop);
}

uint64_t loop_now_us(struct loop *loop)
{
    return os.now_us;
}

/* Outlives the timer's memory, for the events that are still queued. */
struct alarm {
    struct loop_timer *timer;
    uint64_t start, every_ms;
};

void loop_timer_init(struct loop *loop, struct loop_timer *timer, void *context, void (*fire)(struct loop_timer *))
{
    *timer = (struct loop_timer){
        .uv.data = mem_dup(&(struct alarm){.timer = timer}, sizeof(struct alarm)), .context = context, .fire = fire};
}

static void ring(void *subject, uint64_t start)
{
    struct alarm *alarm = subject;
    if (alarm->start == start) {
        if (alarm->every_ms > 0) {
            os_after(os.current, alarm->every_ms * 1000, ring, alarm, start);
        }
        alarm->timer->fire(alarm->timer);
    }
}

void loop_timer_start(struct loop_timer *timer, uint64_t after_ms, uint64_t every_ms)
{
    struct alarm *alarm = timer->uv.data;
    alarm->every_ms = every_ms;
    os_after(os.current, after_ms * 1000 + os_below(LATE_US_MAX), ring, alarm, ++alarm->start);
}

void loop_timer_stop(struct loop_timer *timer)
{
    ((struct alarm *)timer->uv.data)->start++;
}

void loop_timer_close(struct loop_timer *timer)
{
    loop_timer_stop(timer);
}

void loop_wake_init(struct loop *loop, struct loop_wake *wake, void *context, void (*woken)(struct loop_wake *))
{
    *wake = (struct loop_wake){.context = context, .woken = woken};
}

static void wake_up(void *subject, uint64_t value)
{
    ((struct loop_wake *)subject)->woken(subject);
}

void loop_wake_send(struct loop_wake *wake)
{
    os_after(os.current, os_below(LATE_US_MAX), wake_up, wake, 0);
}

enum status loop_poll_init(struct loop *loop, struct loop_poll *poll, int fd, void *context,
                           void (*readable)(struct loop_poll *), struct error *error)
{
    CHECK(os.current->poll == NULL);
    *poll = (struct loop_poll){.uv.u.fd = fd, .context = context, .readable = readable};
    os.current->poll = poll;
    return STATUS_OK;
}

void loop_poll_close(struct loop_poll *poll)
{
    os.current->poll = NULL;
}

/* Each program gives its shell as the context. */
void loop_signals_init(struct loop *loop, struct loop_signals *signals, void *context,
                       void (*stop)(struct loop_signals *, int number))
{
    *signals = (struct loop_signals){.context = context, .stop = stop};
    os.current->signals = signals;
    os.current->shell = context;
}

/* ---- children ---- */

enum status proc_start(struct loop *loop, const struct proc_config *config, struct proc *proc, struct error *error)
{
    struct os_process *child = os_spawn(os.current->host, config->argv);
    child->proc = proc;
    const char *uuid = config->env != NULL && config->env[0] != NULL ? strstr(config->env[0], "=GPU-") : NULL;
    child->gpu = uuid != NULL ? UINT64_C(1) << (uuid[strlen("=GPU-")] - '0') : 0;
    proc->pid = child->pid;
    return STATUS_OK;
}

static void terminate(void *subject, uint64_t number)
{
    ((struct loop_signals *)subject)->stop(subject, (int)number);
}

enum status proc_kill(int pid, uint64_t start_ticks, int signal_number)
{
    struct os_process *process = os_find(pid);
    if (process != NULL && signal_number == SIGTERM && process->signals != NULL) {
        os_after(process, 0, terminate, process->signals, SIGTERM);
    } else if (process != NULL) {
        os_kill(process);
    }
    return process != NULL ? STATUS_OK : STATUS_NOT_FOUND;
}

uint64_t proc_start_ticks(int pid)
{
    return os_find(pid) != NULL;
}

/* ---- nothing to do ---- */

/* clang-format off */
void loop_close(struct loop *loop) {}
void loop_release(struct loop *loop, void *memory, void (*release)(void *memory)) {}
void loop_wake_close(struct loop_wake *wake) {}
void loop_signals_close(struct loop_signals *signals) {}
void proc_detach(struct proc *proc) {}
char **proc_environment(const char *const *added) { UNREACHABLE(); }
char proc_state(int pid) { return 'S'; }
bool proc_is_named(int pid, const char *const *names, size_t count) { UNREACHABLE(); }
int proc_zombie_signal(int pid) { UNREACHABLE(); }
size_t proc_children(int pid, int *children, size_t max) { UNREACHABLE(); }
uint64_t proc_own_bytes(int pid) { return 0; }
uint64_t proc_cpu_us(int pid) { return 0; }
size_t proc_reap_orphans(struct loop *loop) { return 0; }
void service_ignore_hangup(void) {}
void service_heed_term(void) {}
void service_open(struct service *service, struct loop *loop, const struct service_origin *origin) {}
void service_on_reload(struct service *service, void *context, void (*again)(void *context)) {}
void service_tell(struct service *service, bool ready, const char *format, ...) {}
void service_stopping(struct service *service) {}
void service_close(struct service *service) {}
void handover_begin(void) {}
bool handover_is_successor(void) { return false; }
int handover_take(const struct sockaddr *address) { UNREACHABLE(); }
void handover_open(struct handover *handover, struct service *service, void *context, void (*succeeded)(void *context)) {}
void handover_serves(struct handover *handover) {}
void handover_close(struct handover *handover) {}
WRAP(struct scrape *, scrape_open, struct loop *loop, const struct scrape_config *config) { return NULL; }
WRAP(void, process_facts, struct metrics *metrics, const char *version, const char *state) {}
WRAP(bool, process_facts_disk, const char *folder, uint64_t *size_bytes, uint64_t *free_bytes) { return false; }
WRAP(int, socket, int domain, int type, int protocol) { UNREACHABLE(); } /* nothing leaves the simulation */
/* clang-format on */
