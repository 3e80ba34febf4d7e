/* utc: see utc.h. */
#include "base/utc.h"

#include <time.h>

#include "base/check.h"

void utc_write(struct buf *out, uint64_t time_s)
{
    const time_t seconds = (time_t)MIN_OF(time_s, (uint64_t)253402300799);
    struct tm parts;
    char text[32];
    CHECK(gmtime_r(&seconds, &parts) != NULL);
    buf_append(out, text, strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &parts));
}
