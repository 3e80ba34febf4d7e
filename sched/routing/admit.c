/* admit: see admit.h. */
#include "sched/routing/admit.h"

#include "base/check.h"

bool admit_enter(struct admit *admit, size_t bytes)
{
    if (admit->open >= admit->open_max || bytes > admit->bytes_max - admit->bytes) {
        return false;
    }
    admit->open++;
    admit->bytes += bytes;
    return true;
}

bool admit_grow(struct admit *admit, size_t more)
{
    if (admit->open > 1 && admit->open + more > admit->open_max) {
        return false;
    }
    admit->open += more;
    return true;
}

void admit_leave(struct admit *admit, size_t bytes, size_t count)
{
    CHECK(admit->open >= count && admit->bytes >= bytes);
    admit->open -= count;
    admit->bytes -= bytes;
}
