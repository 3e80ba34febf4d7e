/* utc: see utc.h. */
#include "base/utc.h"

#include <time.h>

#include "base/check.h"

const char *utc_text(uint64_t time_s, char out[UTC_BYTES])
{
    const time_t seconds = (time_t)MIN_OF(time_s, (uint64_t)253402300799);
    struct tm parts;
    CHECK(gmtime_r(&seconds, &parts) != NULL);
    (void)strftime(out, UTC_BYTES, "%Y-%m-%dT%H:%M:%SZ", &parts);
    return out;
}

void utc_write(struct buf *out, uint64_t time_s)
{
    char text[UTC_BYTES];
    buf_append_text(out, utc_text(time_s, text));
}
