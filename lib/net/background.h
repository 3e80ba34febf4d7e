/* net/background: a thread for work that would block a loop. It does its jobs in order and finishes them before it closes;
 * libuv's pool promises neither.
 *
 * It works in rounds: `run` for each job that waits, then `tick`. A round begins at the start, after background_add or
 * background_wake, when the last tick's time is up, and at closing. A job is a list node inside something of the caller's,
 * who also limits how many wait. Failing to start the thread ends the process. */
#ifndef SHOAL_NET_BACKGROUND_H
#define SHOAL_NET_BACKGROUND_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

#define BACKGROUND_NEVER UINT64_MAX

struct background;
struct loop;

/* Callbacks that are not needed may be NULL. */
struct background_config {
    void *context;
    void (*run)(void *context, struct list *job); /* on the thread; without `done`, it may free the job */
    uint64_t (*tick)(void *context); /* on the thread; returns the microseconds until the next, or BACKGROUND_NEVER */
    void (*done)(void *context, struct list *job); /* on `loop`, in order */
    struct loop *loop;                             /* only for `done` */
};

struct background *background_open(const struct background_config *config);
void background_add(struct background *background, struct list *job);
void background_wake(struct background *background); /* for a tick; several calls may lead to one */
/* On the thread: waits that long, or until closing begins. */
void background_pause(struct background *background, uint64_t pause_us);
/* Blocks until the last round is over. No `done` is called any more. */
void background_close(struct background *background);

#endif
