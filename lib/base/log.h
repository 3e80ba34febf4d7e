/* log: one logfmt line per event on stderr: ts level room event key=value… req=…
 *
 * Levels are filtered by log_level (option --log-level). Lines are written with one write(2), so lines of threads and
 * processes sharing a file never mix. Where stderr is systemd's journal, each begins with its level as sd-daemon(3) has
 * it, which the journal takes off and stores. No prompt text and no secret may be logged. Thread-safe. */
#ifndef SHOAL_BASE_LOG_H
#define SHOAL_BASE_LOG_H

#include <stdbool.h>
#include <stddef.h>

#include "base/status.h"

enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR };

void log_init(enum log_level level, const char *process_name); /* name: shows as proc=… ; copied */
void log_set_level(enum log_level level);
/* In place of write(2), before any other thread logs: base/os/log_queue. */
void log_set_output(void (*write_lines)(const char *lines, size_t length));
/* "debug", "info", "warn" or "error"; anything else is STATUS_INVALID. */
MUST_CHECK enum status log_level_parse(const char *text, enum log_level *out);
const char *log_level_name(enum log_level level);
bool log_is_journal(void); /* as of log_init */

/* `format` makes the key=value part; quote texts with %s through log_quoted when they may hold spaces. */
void log_event(enum log_level level, const char *room, const char *event, const char *format, ...) PRINTF_LIKE(4, 5);
/* From here to log_flush the calling thread's lines are buffered; a warning or an error writes them out at once.
 * A process that dies meanwhile loses up to 4 KiB of them. */
void log_gather(void);
void log_flush(void);
const char *log_quoted(const char *text); /* a quoted copy in one of 8 rotating thread-local buffers */

#define LOG_D(room, event, ...) log_event(LOG_DEBUG, room, event, __VA_ARGS__)
#define LOG_I(room, event, ...) log_event(LOG_INFO, room, event, __VA_ARGS__)
#define LOG_W(room, event, ...) log_event(LOG_WARN, room, event, __VA_ARGS__)
#define LOG_E(room, event, ...) log_event(LOG_ERROR, room, event, __VA_ARGS__)

#endif
