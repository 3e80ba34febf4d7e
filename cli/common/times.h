/* cli/common/times: lengths of time and points in it, as operators write and read them. */
#ifndef SHOAL_CLI_COMMON_TIMES_H
#define SHOAL_CLI_COMMON_TIMES_H

#include <stdbool.h>
#include <stdint.h>

enum { TIMES_BYTES = 32 };

/* "90d", "1h30m": whole numbers, each with s, m, h or d behind it. False: it is none, or longer than a hundred years. */
bool times_parse_length(const char *text, uint64_t *seconds);
/* "2026-12-01", where the day begins in UTC, or a date with a time and its zone (base/input/value.h). False: it is neither. */
bool times_parse_point(const char *text, uint64_t *seconds);
/* RFC 3339 in UTC, "2027-03-01T09:30:00Z"; returns `out`. */
const char *times_write(uint64_t seconds, char out[TIMES_BYTES]);

#endif
