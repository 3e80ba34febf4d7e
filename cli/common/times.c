/* cli/common/times.c: see times.h. */
#include "cli/common/times.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/input/value.h"

static const uint64_t LENGTH_MAX_S = 100ull * 365 * 86400;

static uint64_t unit_of(char letter)
{
    switch (letter) {
    case 's':
        return 1;
    case 'm':
        return 60;
    case 'h':
        return 3600;
    case 'd':
        return 86400;
    default:
        return 0;
    }
}

bool times_parse_length(const char *text, uint64_t *seconds)
{
    uint64_t sum = 0;
    const char *at = text;
    while (*at != '\0') {
        uint64_t number = 0;
        const size_t digits = strspn(at, "0123456789");
        for (size_t i = 0; i < digits; i++) {
            number = number * 10 + (uint64_t)(at[i] - '0');
            if (number > LENGTH_MAX_S) {
                return false;
            }
        }
        const uint64_t unit = unit_of(at[digits]);
        if (digits == 0 || unit == 0 || number * unit > LENGTH_MAX_S - sum) {
            return false;
        }
        sum += number * unit;
        at += digits + 1;
    }
    if (at == text) {
        return false;
    }
    *seconds = sum;
    return true;
}

bool times_parse_point(const char *text, uint64_t *seconds)
{
    struct value_time time;
    const bool is_iso = strspn(text, "0123456789-") == strlen("2026-12-01");
    if (!is_iso || !value_time(text, &time) || time.has_clock != time.has_zone || time.seconds < 0) {
        return false;
    }
    *seconds = (uint64_t)time.seconds;
    return true;
}

const char *times_write(uint64_t seconds, char out[TIMES_BYTES])
{
    const time_t when = (time_t)seconds;
    struct tm parts;
    if (gmtime_r(&when, &parts) == NULL || strftime(out, TIMES_BYTES, "%Y-%m-%dT%H:%M:%SZ", &parts) == 0) {
        snprintf(out, TIMES_BYTES, "-");
    }
    return out;
}
