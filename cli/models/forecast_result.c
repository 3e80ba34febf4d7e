/* cli/models/forecast_result.c: adding warnings to a forecast, and freeing it. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/os/terminal.h"
#include "cli/models/forecast.h"

void forecast_warn(struct forecast *forecast, const char *format, ...)
{
    char text[2 * PLACE_REASON_MAX];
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

void forecast_free(struct forecast *forecast)
{
    mem_free(forecast->warnings);
    buf_free(&forecast->cuts_off);
    arena_free(&forecast->arena);
    *forecast = (struct forecast){0};
}
