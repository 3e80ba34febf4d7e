/* net/handover: see handover.h. The successor's descriptors begin at FIRST_FD: the connection to the old one, then the
 * sockets. Its environment says how many there are. */
#include "net/handover.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"

#define VARIABLE "SHOAL_HANDOVER"

enum { FIRST_FD = 3, FDS_MAX = 16, ASIDE_FD = 64, VARIABLE_BYTES = 32 };

struct descriptors {
    int fds[FDS_MAX]; /* the connection is the first; -1: taken */
    size_t count;
};

/* What a predecessor has left us; read from the environment once. */
static struct descriptors *inherited(void)
{
    static struct descriptors descriptors;
    const char *text = getenv(VARIABLE);
    if (text != NULL) {
        const unsigned long count = strtoul(text, NULL, 10);
        while (descriptors.count < MIN_OF(count, (unsigned long)FDS_MAX) &&
               fcntl(FIRST_FD + (int)descriptors.count, F_SETFD, FD_CLOEXEC) == 0) {
            descriptors.fds[descriptors.count] = FIRST_FD + (int)descriptors.count;
            descriptors.count++;
        }
        (void)unsetenv(VARIABLE);
    }
    return &descriptors;
}

void handover_begin(void)
{
    (void)signal(SIGUSR2, SIG_IGN);
    if (handover_is_successor() && fork() > 0) {
        _exit(0);
    }
}

bool handover_is_successor(void)
{
    return inherited()->count > 0;
}

/* ---- the sockets ------------------------------------------------------------------------------------------------- */

static bool listens(int fd)
{
    int yes = 0;
    socklen_t length = sizeof(yes);
    return getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &yes, &length) == 0 && yes != 0;
}

static void collect(uv_handle_t *handle, void *context)
{
    struct descriptors *descriptors = context;
    int fd;
    if (handle->type == UV_TCP && !uv_is_closing(handle) && uv_fileno(handle, &fd) == 0 && listens(fd) &&
        descriptors->count < FDS_MAX) {
        descriptors->fds[descriptors->count++] = fd;
    }
}

static bool is_at(const struct sockaddr_storage *bound, const struct sockaddr *wanted)
{
    if (bound->ss_family != wanted->sa_family) {
        return false;
    }
    if (wanted->sa_family == AF_INET) {
        struct sockaddr_in a, b;
        memcpy(&a, bound, sizeof(a));
        memcpy(&b, wanted, sizeof(b));
        return (b.sin_port == 0 || a.sin_port == b.sin_port) && a.sin_addr.s_addr == b.sin_addr.s_addr;
    }
    struct sockaddr_in6 a, b;
    memcpy(&a, bound, sizeof(a));
    memcpy(&b, wanted, sizeof(b));
    return (b.sin6_port == 0 || a.sin6_port == b.sin6_port) &&
           memcmp(&a.sin6_addr, &b.sin6_addr, sizeof(a.sin6_addr)) == 0;
}

int handover_take(const struct sockaddr *address)
{
    struct descriptors *descriptors = inherited();
    for (size_t i = 1; i < descriptors->count; i++) {
        struct sockaddr_storage bound = {0};
        socklen_t length = sizeof(bound);
        const int fd = descriptors->fds[i];
        if (fd >= 0 && getsockname(fd, (struct sockaddr *)&bound, &length) == 0 && is_at(&bound, address)) {
            descriptors->fds[i] = -1;
            return fd;
        }
    }
    return -1;
}

/* ---- what the two say to each other ------------------------------------------------------------------------------ */

static void hang_up(struct handover *handover)
{
    if (handover->fd >= 0) {
        loop_poll_close(&handover->word);
        (void)close(handover->fd);
        handover->fd = -1;
    }
    if (handover->child != 0) { /* it ended before its successor could say anything */
        (void)waitpid(handover->child, NULL, 0);
        handover->child = 0;
    }
}

/* The old one is not the service any more, or is gone. */
static void was_left(struct loop_poll *poll)
{
    struct handover *handover = poll->context;
    hang_up(handover);
    service_speak(handover->service, true);
}

static void has_spoken(struct loop_poll *poll)
{
    struct handover *handover = poll->context;
    int pid;
    const ssize_t length = read(handover->fd, &pid, sizeof(pid));
    if (length < 0 && (errno == EAGAIN || errno == EINTR)) {
        return;
    }
    if (length == sizeof(pid)) {
        handover->is_over = true;
        LOG_I("service", "succeeded", "pid=%d", pid);
        service_hand_over(handover->service, pid);
        handover->succeeded(handover->context);
    } else {
        LOG_E("service", "successor_ended", "detail=%s",
              log_quoted("see the errors above; this process keeps serving"));
    }
    hang_up(handover); /* the successor takes that for an answer */
}

void handover_serves(struct handover *handover)
{
    struct descriptors *descriptors = inherited();
    struct error error = {0};
    const int pid = (int)getpid();
    if (descriptors->count == 0) {
        return;
    }
    for (size_t i = 1; i < descriptors->count; i++) {
        if (descriptors->fds[i] >= 0) {
            (void)close(descriptors->fds[i]);
        }
    }
    handover->fd = descriptors->fds[0];
    descriptors->count = 0;
    (void)!write(handover->fd, &pid, sizeof(pid)); /* nobody is there: then that is heard, too */
    CHECK(loop_poll_init(handover->service->loop, &handover->word, handover->fd, handover, was_left, &error) ==
          STATUS_OK);
}

/* ---- the old one ------------------------------------------------------------------------------------------------- */

/* Our environment, and what the service manager had told us before. */
static char **with_told(const struct service *service, char *count)
{
    size_t length = 0;
    while (environ[length] != NULL) {
        length++;
    }
    char **environment = mem_new_array(char *, length + COUNT_OF(service->told) + 2);
    memcpy(environment, environ, length * sizeof(*environ));
    environment[length++] = count;
    for (size_t i = 0; i < COUNT_OF(service->told) && service->told[i] != NULL; i++) {
        environment[length++] = service->told[i];
    }
    return environment;
}

/* Not fork: that would copy the tables of all memory, and hold every answer for so long. */
static enum status spawn(struct handover *handover, const struct descriptors *descriptors, struct error *error)
{
    const struct service *service = handover->service;
    char *const *argv = service->origin.argv;
    char count[VARIABLE_BYTES];
    posix_spawn_file_actions_t actions;
    (void)snprintf(count, sizeof(count), VARIABLE "=%zu", descriptors->count);
    char **environment = with_told(service, count);
    CHECK(posix_spawn_file_actions_init(&actions) == 0);
    int aside[FDS_MAX], failed = 0; /* where none of them is in another's place */
    for (size_t i = 0; i < descriptors->count; i++) {
        aside[i] = fcntl(descriptors->fds[i], F_DUPFD_CLOEXEC, ASIDE_FD);
        failed = aside[i] < 0 ? errno : failed;
        CHECK(posix_spawn_file_actions_adddup2(&actions, MAX_OF(aside[i], 0), FIRST_FD + (int)i) == 0);
    }
    failed = failed != 0 ? failed : posix_spawnp(&handover->child, argv[0], &actions, NULL, argv, environment);
    for (size_t i = 0; i < descriptors->count; i++) {
        if (aside[i] >= 0) {
            (void)close(aside[i]);
        }
    }
    (void)posix_spawn_file_actions_destroy(&actions);
    mem_free(environment);
    handover->child = failed == 0 ? handover->child : 0;
    return failed == 0 ? STATUS_OK : error_set_errno(error, STATUS_IO, failed, "%s can't be started", argv[0]);
}

static enum status succeed(struct handover *handover, struct error *error)
{
    struct descriptors descriptors = {.count = 1};
    int ends[2];
    if (handover->is_over || handover->fd >= 0 || handover_is_successor()) {
        return error_set(error, STATUS_BUSY, "another process is already taking over");
    }
    if (getpid() == 1) {
        return error_set(error, STATUS_DENIED, "the container would stop with this process: restart it instead");
    }
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0) {
        return error_set_errno(error, STATUS_IO, errno, "The new process can't be reached");
    }
    descriptors.fds[0] = ends[1];
    uv_walk(&handover->service->loop->uv, collect, &descriptors);
    enum status status = spawn(handover, &descriptors, error);
    (void)close(ends[1]);
    if (status == STATUS_OK) {
        status = loop_poll_init(handover->service->loop, &handover->word, ends[0], handover, has_spoken, error);
    }
    if (status == STATUS_OK) {
        LOG_I("service", "successor_started", "sockets=%zu", descriptors.count - 1);
        handover->fd = ends[0];
    } else {
        (void)close(ends[0]);
    }
    return status;
}

static void was_asked(uv_signal_t *uv, int number)
{
    struct error error = {0};
    (void)number;
    if (succeed(uv->data, &error) != STATUS_OK) {
        LOG_E("service", "successor_refused", "detail=%s", log_quoted(error.text));
    }
}

void handover_open(struct handover *handover, struct service *service, void *context, void (*succeeded)(void *context))
{
    *handover = (struct handover){.service = service, .context = context, .succeeded = succeeded, .fd = -1};
    service_speak(service, !handover_is_successor());
    uv_signal_init(&service->loop->uv, &handover->asked);
    handover->asked.data = handover;
    (void)uv_signal_start(&handover->asked, was_asked, SIGUSR2);
    uv_unref((uv_handle_t *)&handover->asked);
}

void handover_close(struct handover *handover)
{
    hang_up(handover);
    uv_close((uv_handle_t *)&handover->asked, NULL);
    (void)signal(SIGUSR2, SIG_IGN);
}
