/* net/service: what a program and the service manager that started it say to each other, and SIGHUP.
 *
 * Speaks the protocol of sd_notify(3) to the socket that $NOTIFY_SOCKET names: READY=1, STATUS=, STOPPING=1, and
 * WATCHDOG=1 from the loop's thread, so that a loop that hangs is restarted. Without that variable all of it does
 * nothing. Children don't inherit it: they aren't the service. SIGHUP reads the log level again, from the program's
 * options and their configuration file, and what the program has besides; it never ends a program. Loop's thread only; never waits for the manager. */
#ifndef SHOAL_NET_SERVICE_H
#define SHOAL_NET_SERVICE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "base/options/opts.h"
#include "net/loop.h"

enum { SERVICE_STATUS_MAX = 160 };

/* clang-format off */
/* Rows of the programs' option tables. `type` is the options' struct; its members have the options' names. */
#define SERVICE_TEXT_ENTRY(type, member, value, help) \
    {#member, 0, OPTS_TEXT, offsetof(type, member), NULL, 0, 0, NULL, value, help}
/* The first rows of every program: who it is, and whom it trusts. `whose` is a literal, such as "router". */
#define SERVICE_FIRST_ENTRIES(type, whose) \
    SERVICE_TEXT_ENTRY(type, identity, "FILE", "Key file of this " whose "; the name in it is the " whose "'s name"), \
    SERVICE_TEXT_ENTRY(type, members, "FILE", "The cluster's members file")
/* `more` is a literal that ends the help. */
#define SERVICE_METRICS_ENTRY(type, more) \
    SERVICE_TEXT_ENTRY(type, metrics, "HOST:PORT", \
        "Serve /metrics (for Prometheus), /health and other probes here, without authentication; " more)
/* The last rows. The levels are in the order of enum log_level. */
#define SERVICE_LAST_ENTRIES(type) \
    {"log-level", 0, OPTS_CHOICE, offsetof(type, log_level), "info", 0, 0, "debug|info|warn|error", "LEVEL", \
     "Lowest level that is logged to stderr"}, \
    OPTS_CONFIG_ENTRIES(type, config)
/* clang-format on */

/* What main was called with; of a table with a configuration file and the option log-level. */
struct service_origin {
    const struct opts *opts;
    int argc;
    char **argv;
};

struct service {
    struct loop *loop;
    struct service_origin origin;
    int fd; /* -1: nobody listens */
    struct sockaddr_un address;
    socklen_t address_length;
    struct loop_timer watchdog;
    char *told[2]; /* what the manager had put into our environment, for a successor; NULL: no more */
    bool is_silent;
    uv_signal_t hangup;
    void (*reload)(void *context); /* NULL: nothing besides */
    void *reload_context;
    bool ready;                      /* the manager was told so */
    char status[SERVICE_STATUS_MAX]; /* that it was told last */
    uint64_t status_us;
};

/* For the first lines of main: from there on SIGHUP is not a program's end, and service_open takes it over. */
void service_ignore_hangup(void);
/* Likewise. The kernel drops SIGTERM for a container's first process while that has no handler: this one exits. */
void service_heed_term(void);

void service_open(struct service *service, struct loop *loop, const struct service_origin *origin);
/* At SIGHUP, whatever the configuration file says by then. */
void service_on_reload(struct service *service, void *context, void (*again)(void *context));
/* Call it as often as you like, from a tick: only news is sent, and a status at most once a second. `ready`: the start
 * is over; it stays so. `format` makes a line for people, which `systemctl status` shows. */
void service_tell(struct service *service, bool ready, const char *format, ...) PRINTF_LIKE(3, 4);
void service_stopping(struct service *service);
/* False: another process is the service, and the manager would not listen. */
void service_speak(struct service *service, bool speaks);
/* Another process is the service from now on, and speaks for it. */
void service_hand_over(struct service *service, int pid);
void service_close(struct service *service);

#endif
