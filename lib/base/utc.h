/* utc: a time since 1970 as a date. Pure: it reads no clock and no time zone, so cores may use it. */
#ifndef SHOAL_BASE_UTC_H
#define SHOAL_BASE_UTC_H

#include <stdint.h>

#include "base/buf.h"

enum { UTC_BYTES = 32 };

/* RFC 3339's form, such as 2026-12-26T20:00:00Z; returns `out`. Times after the year 9999 give its last second. */
const char *utc_text(uint64_t time_s, char out[UTC_BYTES]);
void utc_write(struct buf *out, uint64_t time_s); /* appends the same */

#endif
