/* dumps: see dumps.h. Not PR_SET_DUMPABLE: children would not inherit it, and agents and engines open each other's
 * descriptors in /proc. */
#include "base/os/dumps.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

void dumps_forbid(void)
{
    const char *asked = getenv("SHOAL_CORE_DUMPS");
    struct rlimit limit;
    if (asked != NULL && strcmp(asked, "1") == 0) {
        return;
    }
    /* The kernel ignores a limit of 0 where core_pattern names a program, but never dumps with a limit of 1. */
    if (getrlimit(RLIMIT_CORE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max > 0 ? 1 : 0;
        (void)setrlimit(RLIMIT_CORE, &limit);
    }
    /* Where the hard limit is 0, such a program gets a dump without memory. */
    const int filter = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
    if (filter >= 0) {
        (void)!write(filter, "0", 1);
        (void)close(filter);
    }
}
