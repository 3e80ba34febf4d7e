/* net/handover: a program that is reloaded starts its successor, which takes over the sockets that it listens on: no client
 * is refused.
 *
 *   old one      SIGUSR2 ─▶ starts it ───────────────────────────▶ hears that ─▶ succeeded(): listens no more
 *   successor        └▶ prepares, and listens to nobody ─▶ serves, and says so ─┘        └─▶ is the service
 *
 * The successor has the same command line: it reads configuration, keys and certificates again, and is the newer program
 * where one was installed. It finds the sockets with handover_take. One that ends before it serves changes nothing, and is
 * a line in the log. It leaves its parent at once, so that the service manager hears of its end. Loop's thread only. */
#ifndef SHOAL_NET_HANDOVER_H
#define SHOAL_NET_HANDOVER_H

#include <stdbool.h>

#include "net/service.h"

struct sockaddr;

struct handover {
    struct service *service;
    void *context;
    void (*succeeded)(void *context);
    uv_signal_t asked;
    struct loop_poll word;
    int fd;    /* to the other one; -1: there is none */
    int child; /* which leaves the successor and ends; 0: none */
    bool is_over;
};

/* For the first lines of main, before there is any thread: from there on SIGUSR2 is not a program's end. */
void handover_begin(void);
/* Until handover_serves. */
bool handover_is_successor(void);
/* A socket that listens on this address (port 0: on any), the caller's from here on; -1: none was handed over. */
int handover_take(const struct sockaddr *address);

/* After service_open, which is silent until a predecessor is not the service any more. */
void handover_open(struct handover *handover, struct service *service, void *context, void (*succeeded)(void *context));
/* What nobody took is closed. Does nothing in a program that succeeds nobody. */
void handover_serves(struct handover *handover);
void handover_close(struct handover *handover);

#endif
