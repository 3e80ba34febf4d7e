/* net/child.c: see child.h. uv_spawn can neither make a process group nor ask for the parent's death signal. */
#include "net/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "net/proc.h"

enum { READ_BYTES = 16 << 10, LAST_READS_MAX = 64, EXIT_NOT_STARTED = 127, FAMILY_MAX = 1024 };

struct child {
    struct loop *loop;
    struct child_config config;
    int pid;
    int pid_fd, output_fd; /* -1: closed */
    struct loop_poll exit_poll, output_poll;
    int family[FAMILY_MAX]; /* itself, and then its descendants */
    size_t family_count;
    int killed; /* the one that the last call found; 0: none */
    uint64_t compilers_cpu_us;
    size_t line_length;
    char line[CHILD_LINE_BYTES_MAX];
};

static void stop_watching(struct loop_poll *poll, int *fd)
{
    if (*fd >= 0) {
        loop_poll_close(poll);
        close(*fd);
        *fd = -1;
    }
}

static void flush_line(struct child *child)
{
    if (child->line_length > 0) {
        child->config.line(child->config.context, bytes_of(child->line, child->line_length));
    }
    child->line_length = 0;
}

/* False: there is nothing to read now. */
static bool read_output(struct child *child)
{
    char data[READ_BYTES];
    const ssize_t length = child->output_fd >= 0 ? read(child->output_fd, data, sizeof(data)) : 0;
    for (ssize_t i = 0; i < length; i++) {
        const bool ends_line = data[i] == '\n' || data[i] == '\r';
        if (!ends_line) {
            child->line[child->line_length++] = data[i];
        }
        if (ends_line || child->line_length == sizeof(child->line)) {
            flush_line(child);
        }
    }
    if (length == 0) {
        stop_watching(&child->output_poll, &child->output_fd);
    }
    return length > 0;
}

static void on_output(struct loop_poll *poll)
{
    (void)read_output(poll->context);
}

static void on_exit_ready(struct loop_poll *poll)
{
    struct child *child = poll->context;
    int status = 0;
    child_signal(child, SIGKILL); /* until it is reaped, its number can't be another group's */
    (void)waitpid(child->pid, &status, 0);
    child->pid = 0;
    stop_watching(&child->exit_poll, &child->pid_fd);
    for (unsigned i = 0; i < LAST_READS_MAX && read_output(child); i++) {
    }
    stop_watching(&child->output_poll, &child->output_fd);
    flush_line(child);
    child->config.exited(child->config.context, WIFEXITED(status) ? WEXITSTATUS(status) : 0,
                         WIFSIGNALED(status) ? WTERMSIG(status) : 0);
}

/* Between fork and exec, where only async-signal-safe calls are allowed. If exec fails, errno goes to failure_fd. */
static _Noreturn void become(const struct child_config *config, char *const *env, int parent, int output_fd,
                             int failure_fd)
{
    sigset_t none;
    sigemptyset(&none);
    for (int number = 1; number < NSIG; number++) {
        (void)signal(number, SIG_DFL);
    }
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + config->nice);
    const int nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (setpgid(0, 0) == 0 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent &&
        dup2(nothing, STDIN_FILENO) >= 0 && dup2(output_fd, STDOUT_FILENO) >= 0 &&
        dup2(output_fd, STDERR_FILENO) >= 0 && (config->folder == NULL || chdir(config->folder) == 0)) {
        (void)execvpe(config->argv[0], config->argv, env);
    }
    const int failure = errno;
    _exit(write(failure_fd, &failure, sizeof(failure)) > 0 ? EXIT_NOT_STARTED : 1);
}

/* Returns 0 once the program runs, else errno. */
static int spawn(struct child *child, int output_fd)
{
    int failures[2];
    sigset_t all;
    sigset_t before;
    if (pipe2(failures, O_CLOEXEC) != 0) {
        return errno;
    }
    char **env = proc_environment((const char *const *)child->config.env);
    const int parent = getpid();
    sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before); /* our handlers must not run in the copy */
    child->pid = fork();
    if (child->pid == 0) {
        become(&child->config, env, parent, output_fd, failures[1]);
    }
    int failure = child->pid < 0 ? errno : 0;
    close(failures[1]);
    if (failure == 0 && read(failures[0], &failure, sizeof(failure)) <= 0) {
        child->pid_fd = (int)syscall(SYS_pidfd_open, child->pid, 0);
        failure = child->pid_fd < 0 ? errno : 0;
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (failure != 0 && child->pid > 0) {
        (void)kill(child->pid, SIGKILL);
        (void)waitpid(child->pid, NULL, 0);
    }
    close(failures[0]);
    mem_free(env);
    return failure;
}

enum status child_start(struct loop *loop, const struct child_config *config, struct child **out, struct error *error)
{
    int output[2];
    if (pipe2(output, O_CLOEXEC) != 0) {
        return error_set_errno(error, STATUS_IO, errno, "can't start %s", config->argv[0]);
    }
    struct child *child = mem_new(struct child);
    *child = (struct child){.loop = loop, .config = *config, .output_fd = output[0]};
    const int failure = spawn(child, output[1]);
    close(output[1]);
    if (failure != 0) {
        close(output[0]);
        mem_free(child);
        return error_set_errno(error, STATUS_IO, failure, "can't start %s", config->argv[0]);
    }
    /* Both descriptors are new and can be polled. Watching one makes it non-blocking. */
    CHECK(loop_poll_init(loop, &child->output_poll, child->output_fd, child, on_output, error) == STATUS_OK);
    CHECK(loop_poll_init(loop, &child->exit_poll, child->pid_fd, child, on_exit_ready, error) == STATUS_OK);
    *out = child;
    return STATUS_OK;
}

int child_pid(const struct child *child)
{
    return child->pid;
}

void child_signal(const struct child *child, int number)
{
    if (child->pid > 0) {
        (void)kill(-child->pid, number);
    }
}

void child_list_descendants(struct child *child)
{
    child->family[0] = child->pid;
    child->family_count = 1;
    for (size_t i = 0; i < child->family_count; i++) {
        child->family_count +=
            proc_children(child->family[i], child->family + child->family_count, FAMILY_MAX - child->family_count);
    }
}

int child_find_killed(struct child *child)
{
    const int before = child->killed;
    child->killed = 0;
    for (size_t i = 1; i < child->family_count; i++) {
        const int signal_number = proc_zombie_signal(child->family[i]);
        if (signal_number != 0 && signal_number != SIGTERM) {
            child->killed = child->family[i];
            return child->killed == before ? signal_number : 0;
        }
    }
    return 0;
}

bool child_has_compiled(struct child *child)
{
    static const char *const compilers[] = {"nvcc", "cicc", "ptxas", "cudafe++", "cc1", "cc1plus", "clang", "clang++"};
    const uint64_t before_us = child->compilers_cpu_us;
    child->compilers_cpu_us = 0;
    child_list_descendants(child);
    for (size_t i = 1; i < child->family_count; i++) {
        if (proc_is_named(child->family[i], compilers, COUNT_OF(compilers))) {
            child->compilers_cpu_us += proc_cpu_us(child->family[i]);
        }
    }
    return child->compilers_cpu_us != before_us; /* less, if one has finished */
}

void child_close(struct child *child)
{
    if (child == NULL) {
        return;
    }
    child_signal(child, SIGKILL);
    stop_watching(&child->exit_poll, &child->pid_fd);
    stop_watching(&child->output_poll, &child->output_fd);
    loop_release(child->loop, child, mem_free);
}
