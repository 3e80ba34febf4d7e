/* log_queue: a daemon's log goes to stderr by a thread, so that a full pipe or a frozen disk stops nobody.
 *
 * Whoever logs waits for the line to be written, so that a kill loses none, but all waits together take at most 2 % of the time.
 * Lines beyond LOG_QUEUE_BYTES are dropped and counted, and the log says how many when it works again. Thread-safe. */
#ifndef SHOAL_BASE_OS_LOG_QUEUE_H
#define SHOAL_BASE_OS_LOG_QUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { LOG_QUEUE_BYTES = 1 << 20 };

void log_queue_start(void); /* once, after log_init */
/* Whole lines. Before the start, and in a forked child, they are written directly. */
void log_queue_write(const char *lines, size_t length);
bool log_queue_has_room(void); /* half of it */
uint64_t log_queue_dropped(void);

#endif
