/* clock: see clock.h. */
#include "base/clock.h"

#include <stdlib.h>
#include <time.h>

#include "base/check.h"

enum { AHEAD_S_MAX = 1000000000 };

static uint64_t read_ns(clockid_t id)
{
    struct timespec now;
    int read = clock_gettime(id, &now);
    CHECK(read == 0);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

uint64_t clock_mono_us(void)
{
    return read_ns(CLOCK_MONOTONIC) / 1000;
}

uint64_t clock_mono_ns(void)
{
    return read_ns(CLOCK_MONOTONIC);
}

uint64_t clock_thread_us(void)
{
    return read_ns(CLOCK_THREAD_CPUTIME_ID) / 1000;
}

/* Read once: the environment does not change, and this is asked for often. */
static uint64_t ahead_us(void)
{
    static _Atomic uint64_t known = UINT64_MAX;
    if (known == UINT64_MAX) {
        const char *text = getenv("SHOAL_CLOCK_AHEAD_S");
        char *end = NULL;
        const unsigned long long ahead_s = text != NULL ? strtoull(text, &end, 10) : 0;
        known = end != NULL && end != text && *end == '\0' && ahead_s <= AHEAD_S_MAX ? ahead_s * 1000000 : 0;
    }
    return known;
}

uint64_t clock_wall_us(void)
{
    return read_ns(CLOCK_REALTIME) / 1000 + ahead_us();
}
