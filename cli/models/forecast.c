/* cli/models/forecast.c: see forecast.h. */
#include "cli/models/forecast.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/os/terminal.h"

enum { ARENA_BYTES = 256 << 20, WARNING_BYTES = 960 };

void forecast_init(struct forecast *forecast)
{
    *forecast = (struct forecast){0};
    arena_init(&forecast->arena, ARENA_BYTES);
}

void forecast_free(struct forecast *forecast)
{
    mem_free(forecast->warnings);
    arena_free(&forecast->arena);
}

void forecast_warn(struct forecast *forecast, const char *format, ...)
{
    char text[WARNING_BYTES];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    terminal_clean_line(text); /* it may quote a fleet file */
    const char *copied = arena_strndup(&forecast->arena, text, strlen(text));
    CHECK(copied != NULL);
    ARRAY_RESERVE(forecast->warnings, forecast->warnings_capacity, forecast->warnings_count + 1);
    forecast->warnings[forecast->warnings_count++] = copied;
}

static enum status keep(struct forecast *forecast, struct bytes frame, struct error *error)
{
    struct proto_message message;
    const void *kept = arena_dup(&forecast->arena, frame.data, frame.length);
    CHECK(kept != NULL);
    const enum status status = proto_decode(bytes_of(kept, frame.length), &forecast->arena, &message, error);
    forecast->told = status == STATUS_OK ? message.any.dry_run : forecast->told;
    const struct bytes lines = forecast->told.warnings;
    for (size_t begin = 0, at = 0; at < lines.length; at++) {
        if (lines.data[at] == '\n') {
            forecast_warn(forecast, "%.*s", (int)(at - begin), (const char *)lines.data + begin);
            begin = at + 1;
        }
    }
    return status;
}

/* *answer: as in operator_dry_run. */
static enum status ask(struct manage *manage, const struct bytes *commands, size_t count, struct forecast *out,
                       const struct proto_dry_run **answer, struct error *error)
{
    const uint64_t begin_us = clock_mono_us();
    const enum status status =
        operator_dry_run(manage->channel, commands, count, manage_ms_left(manage), answer, error);
    if (*answer != NULL) {
        manage->deadline_us += clock_mono_us() - begin_us; /* a large change takes the time that it takes */
    } else if (status == STATUS_OK) {
        forecast_warn(out, "the leader runs shoal 0.8.0, which can't try changes first, so there is no forecast");
    }
    return status == STATUS_OK && *answer != NULL ? keep(out, operator_frame(manage->channel), error) : status;
}

enum status forecast_ask(struct manage *manage, const struct bytes *commands, size_t count, struct forecast *out,
                         struct error *error)
{
    const struct proto_dry_run *answer = NULL;
    return ask(manage, commands, count, out, &answer, error);
}

enum status forecast_ask_one(struct manage *manage, enum proto_opcode opcode, const void *command, struct forecast *out,
                             struct error *error)
{
    const struct proto_dry_run *answer = NULL;
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, command, error);
    const struct bytes encoded = buf_bytes(&frame);
    status = status == STATUS_OK ? ask(manage, &encoded, 1, out, &answer, error) : status;
    buf_free(&frame);
    return answer != NULL ? STATUS_OK : status;
}

enum status forecast_check(const struct forecast *forecast, struct error *error)
{
    const struct bytes refusal = forecast->told.refusal;
    return refusal.length > 0 ? error_set(error, STATUS_LIMIT, "%.*s", (int)refusal.length, (const char *)refusal.data)
                              : STATUS_OK;
}
