/* net/service: see service.h. Datagrams to the manager's socket; one that can't be sent now is tried again with the
 * next call. */
#include "net/service.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"

enum { STATUS_PAUSE_US = 1000000, WATCHDOG_MS_MIN = 10 };

void service_ignore_hangup(void)
{
    (void)signal(SIGHUP, SIG_IGN); /* a child gets the default again: uv_spawn sees to it */
}

static void exit_at_once(int number)
{
    _exit(128 + number);
}

void service_heed_term(void)
{
    if (getpid() == 1) {
        (void)signal(SIGTERM, exit_at_once);
    }
}

/* False: the manager didn't take it. */
static bool send_text(const struct service *service, const char *text)
{
    return service->fd < 0 ||
           (!service->is_silent && sendto(service->fd, text, strlen(text), MSG_DONTWAIT | MSG_NOSIGNAL,
                                          (const struct sockaddr *)&service->address, service->address_length) >= 0);
}

/* ---- the manager's side ------------------------------------------------------------------------------------------ */

/* The socket has a path, or an abstract name, which begins with '@'. */
static void find_manager(struct service *service)
{
    const char *path = getenv("NOTIFY_SOCKET");
    service->fd = -1;
    if (path == NULL || path[0] == '\0') {
        return;
    }
    const size_t length = strlen(path);
    if ((path[0] != '/' && path[0] != '@') || length >= sizeof(service->address.sun_path)) {
        LOG_W("service", "notify_socket_refused", "path=%s", log_quoted(path));
        return;
    }
    service->address.sun_family = AF_UNIX;
    memcpy(service->address.sun_path, path, length);
    if (path[0] == '@') {
        service->address.sun_path[0] = '\0';
    }
    service->address_length =
        (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length + (path[0] == '/')); /* a path ends with a zero */
    service->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
}

/* How often the manager wants to hear of us, in milliseconds; 0: never. */
static uint64_t watchdog_ms(void)
{
    const char *period = getenv("WATCHDOG_USEC"), *pid = getenv("WATCHDOG_PID");
    if (period == NULL || (pid != NULL && strtol(pid, NULL, 10) != (long)getpid())) {
        return 0;
    }
    const unsigned long long period_us = strtoull(period, NULL, 10);
    return period_us == 0 ? 0 : period_us / 1000 / 2 < WATCHDOG_MS_MIN ? WATCHDOG_MS_MIN : period_us / 1000 / 2;
}

static void watchdog_due(struct loop_timer *timer)
{
    (void)send_text(timer->context, "WATCHDOG=1");
}

void service_tell(struct service *service, bool ready, const char *format, ...)
{
    char text[SERVICE_STATUS_MAX], message[SERVICE_STATUS_MAX + 32];
    va_list args;
    if (service->fd < 0) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    const uint64_t now_us = loop_now_us(service->loop);
    const bool begins = ready && !service->ready;
    const bool is_news = strcmp(text, service->status) != 0 && now_us - service->status_us >= STATUS_PAUSE_US;
    if (!begins && !is_news) {
        return;
    }
    (void)snprintf(message, sizeof(message), "%sSTATUS=%s", begins ? "READY=1\n" : "", text);
    if (send_text(service, message)) {
        service->ready = service->ready || ready;
        service->status_us = now_us;
        memcpy(service->status, text, sizeof(text));
    }
}

void service_stopping(struct service *service)
{
    (void)send_text(service, "STOPPING=1");
}

void service_speak(struct service *service, bool speaks)
{
    service->is_silent = !speaks;
}

void service_hand_over(struct service *service, int pid)
{
    char message[64];
    (void)snprintf(message, sizeof(message), "MAINPID=%d\nWATCHDOG=1", pid);
    (void)send_text(service, message);
    service_speak(service, false);
}

/* ---- SIGHUP ------------------------------------------------------------------------------------------------------ */

static void reload(struct service *service)
{
    struct error error = {0};
    int level;
    if (opts_choice_again(service->origin.opts, service->origin.argc, service->origin.argv, "log-level", &level,
                          &error) == STATUS_OK) {
        log_set_level((enum log_level)level);
        LOG_I("service", "reloaded", "log_level=%s", log_level_name((enum log_level)level));
    } else {
        LOG_E("service", "reload_refused", "detail=%s", log_quoted(error.text)); /* all stays as it was */
    }
    if (service->reload != NULL) {
        service->reload(service->reload_context);
    }
}

void service_on_reload(struct service *service, void *context, void (*again)(void *context))
{
    service->reload = again;
    service->reload_context = context;
}

static void hung_up(uv_signal_t *uv, int number)
{
    struct service *service = uv->data;
    char message[64];
    (void)number;
    /* With Type=notify-reload a manager waits for these two. */
    (void)snprintf(message, sizeof(message), "RELOADING=1\nMONOTONIC_USEC=%llu", (unsigned long long)clock_mono_us());
    if (service->ready) {
        (void)send_text(service, message);
    }
    reload(service);
    if (service->ready && !send_text(service, "READY=1")) {
        service->ready = false; /* the next service_tell says it */
    }
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static void keep_told(struct service *service)
{
    static const char *const names[] = {"NOTIFY_SOCKET", "WATCHDOG_USEC"};
    size_t count = 0;
    for (size_t i = 0; service->fd >= 0 && i < COUNT_OF(names); i++) {
        const char *value = getenv(names[i]);
        if (value != NULL) {
            const size_t size = strlen(names[i]) + strlen(value) + 2;
            service->told[count] = mem_alloc(size);
            (void)snprintf(service->told[count++], size, "%s=%s", names[i], value);
        }
    }
}

void service_open(struct service *service, struct loop *loop, const struct service_origin *origin)
{
    *service = (struct service){.loop = loop, .origin = *origin};
    find_manager(service);
    const uint64_t every_ms = service->fd >= 0 ? watchdog_ms() : 0;
    keep_told(service);
    (void)unsetenv("NOTIFY_SOCKET");
    (void)unsetenv("WATCHDOG_USEC");
    (void)unsetenv("WATCHDOG_PID");
    loop_timer_init(loop, &service->watchdog, service, watchdog_due);
    if (every_ms > 0) {
        loop_timer_start(&service->watchdog, 0, every_ms);
    }
    uv_unref((uv_handle_t *)&service->watchdog.uv); /* neither of them keeps a loop alive */
    uv_signal_init(&loop->uv, &service->hangup);
    service->hangup.data = service;
    (void)uv_signal_start(&service->hangup, hung_up, SIGHUP);
    uv_unref((uv_handle_t *)&service->hangup);
}

void service_close(struct service *service)
{
    loop_timer_close(&service->watchdog);
    uv_close((uv_handle_t *)&service->hangup, NULL);
    service_ignore_hangup();
    if (service->fd >= 0) {
        (void)close(service->fd);
        service->fd = -1;
    }
    for (size_t i = 0; i < COUNT_OF(service->told); i++) {
        mem_free(service->told[i]);
        service->told[i] = NULL;
    }
}
