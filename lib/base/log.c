/* log: formats one line on the stack and writes it with one write(2).
 *
 * Lines longer than LINE_MAX_BYTES are cut and end in "…". A failing stderr is ignored: logging must never take the
 * process down. */
#include "base/log.h"

#include <errno.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/format.h"
#include "base/log_tail.h"

enum { LINE_MAX_BYTES = 4096, QUOTED_COUNT = 8, QUOTED_BYTES = 512 };

static atomic_int level_min = LOG_INFO;
static char process[32];
static bool to_journal;

/* A pipe takes so much in one piece. */
static _Thread_local struct {
    bool is_on;
    size_t length;
    char lines[LINE_MAX_BYTES];
} gathered;

static const char *const level_names[] = {"debug", "info", "warn", "error"};
static const int level_priorities[] = {7, 6, 4, 3}; /* syslog(3)'s */

/* JOURNAL_STREAM is "device:inode" of what the service manager gave us as stderr; somebody may have redirected it. */
static bool find_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat own;
    char text[64];
    if (stream == NULL || fstat(STDERR_FILENO, &own) != 0)
        return false;
    snprintf(text, sizeof text, "%llu:%llu", (unsigned long long)own.st_dev, (unsigned long long)own.st_ino);
    return strcmp(text, stream) == 0;
}

void log_init(enum log_level level, const char *process_name)
{
    snprintf(process, sizeof process, "%s", process_name == NULL ? "" : process_name);
    to_journal = find_journal();
    log_tail_begin();
    log_set_level(level);
}

bool log_is_journal(void)
{
    return to_journal;
}

const char *log_level_name(enum log_level level)
{
    CHECK((unsigned)level < COUNT_OF(level_names));
    return level_names[level];
}

void log_set_level(enum log_level level)
{
    CHECK((unsigned)level < COUNT_OF(level_names));
    atomic_store_explicit(&level_min, (int)level, memory_order_relaxed);
}

enum status log_level_parse(const char *text, enum log_level *out)
{
    for (size_t i = 0; i < COUNT_OF(level_names); i++) {
        if (strcmp(text, level_names[i]) == 0) {
            *out = (enum log_level)i;
            return STATUS_OK;
        }
    }
    return STATUS_INVALID;
}

/* snprintf into what is left of the line; answers the new length, at most LINE_MAX_BYTES - 1. */
__attribute__((format(printf, 3, 0))) static size_t put(char *line, size_t length, const char *format, va_list args)
{
    int added = format_into_v(line + length, LINE_MAX_BYTES - length, format, args);
    if (added < 0)
        return length;
    return MIN_OF(length + (size_t)added, (size_t)LINE_MAX_BYTES - 1);
}

static size_t putf(char *line, size_t length, const char *format, ...) PRINTF_LIKE(3, 4);
static size_t putf(char *line, size_t length, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    length = put(line, length, format, args);
    va_end(args);
    return length;
}

/* UTC with milliseconds, as RFC 3339 has it. A thread writes each second's text once. */
static size_t put_time(char *line, size_t length)
{
    static _Thread_local char text[64];
    static _Thread_local size_t text_length;
    static _Thread_local time_t text_of;
    const uint64_t now_us = clock_wall_us();
    const time_t seconds = (time_t)(now_us / 1000000);
    const unsigned ms = (unsigned)(now_us / 1000 % 1000);
    if (text_length == 0 || seconds != text_of) {
        struct tm parts;
        gmtime_r(&seconds, &parts);
        text_length = strftime(text, sizeof text, "ts=%Y-%m-%dT%H:%M:%S.", &parts);
        text_of = seconds;
    }
    const char tail[] = {(char)('0' + ms / 100), (char)('0' + ms / 10 % 10), (char)('0' + ms % 10), 'Z'};
    memcpy(line + length, text, text_length);
    memcpy(line + length + text_length, tail, sizeof tail);
    return length + text_length + sizeof tail;
}

static void write_directly(const char *lines, size_t length)
{
    ssize_t ignored = write(STDERR_FILENO, lines, length);
    (void)ignored;
}

static void (*output)(const char *lines, size_t length) = write_directly;

void log_set_output(void (*write_lines)(const char *lines, size_t length))
{
    output = write_lines;
}

static void write_gathered(void)
{
    if (gathered.length > 0) {
        output(gathered.lines, gathered.length);
        gathered.length = 0;
    }
}

void log_gather(void)
{
    gathered.is_on = true;
}

void log_flush(void)
{
    gathered.is_on = false;
    write_gathered();
}

void log_event(enum log_level level, const char *room, const char *event, const char *format, ...)
{
    if ((int)level < atomic_load_explicit(&level_min, memory_order_relaxed))
        return;
    int errno_kept = errno;
    char line[LINE_MAX_BYTES];
    const size_t begin = to_journal ? putf(line, 0, "<%d>", level_priorities[level]) : 0;
    size_t length = put_time(line, begin);
    length = putf(line, length, " level=%s%s%s room=%s event=%s%s", level_names[level],
                  process[0] != '\0' ? " proc=" : "", process, room, event, format[0] != '\0' ? " " : "");
    va_list args;
    va_start(args, format);
    length = put(line, length, format, args);
    va_end(args);
    if (length == LINE_MAX_BYTES - 1) {
        memcpy(line + LINE_MAX_BYTES - 4, "\xe2\x80\xa6", 3);
        length = LINE_MAX_BYTES - 1;
    }
    /* One event is one line, whatever bytes a text brought along. */
    for (size_t i = 0; i < length; i++) {
        if ((unsigned char)line[i] < 0x20 || line[i] == 0x7f)
            line[i] = ' ';
    }
    line[length++] = '\n';
    log_tail_add(line + begin, length - begin);
    if (length > sizeof gathered.lines - gathered.length)
        write_gathered();
    memcpy(gathered.lines + gathered.length, line, length);
    gathered.length += length;
    if (!gathered.is_on || level >= LOG_WARN)
        write_gathered();
    errno = errno_kept;
}

static bool needs_quotes(const char *text)
{
    if (text[0] == '\0')
        return true;
    for (const char *at = text; *at != '\0'; at++) {
        unsigned char c = (unsigned char)*at;
        if (c <= ' ' || c == '"' || c == '=' || c == '\\' || c == 0x7f)
            return true;
    }
    return false;
}

const char *log_quoted(const char *text)
{
    static _Thread_local char buffers[QUOTED_COUNT][QUOTED_BYTES];
    static _Thread_local unsigned next;
    if (text == NULL)
        return "\"\"";
    char *out = buffers[next++ % QUOTED_COUNT];
    if (!needs_quotes(text)) {
        const size_t plain = strnlen(text, QUOTED_BYTES - 1);
        memcpy(out, text, plain);
        out[plain] = '\0';
        return out;
    }
    size_t length = 0;
    out[length++] = '"';
    for (const char *at = text; *at != '\0' && length < QUOTED_BYTES - 6; at++) {
        char c = *at;
        if (c == '"' || c == '\\')
            out[length++] = '\\';
        if (c == '\n' || c == '\t' || c == '\r') {
            out[length++] = '\\';
            c = c == '\n' ? 'n' : c == '\t' ? 't' : 'r';
        }
        out[length++] = (unsigned char)c < 0x20 || c == 0x7f ? '?' : c;
    }
    out[length++] = '"';
    out[length] = '\0';
    return out;
}
