/* store_time: see store_time.h. */
#include "router/shell/store_time.h"

#include <fcntl.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"

enum { SEEN, LEAP, SAFE, TIMES }; /* when it was last asked; when it leapt, or 0; and its answer */

static void follow(uint64_t times[TIMES], uint64_t wall_s)
{
    if (wall_s + STORE_LEAP_S < times[LEAP]) { /* the clocks were corrected */
        times[LEAP] = 0;
    }
    if (times[LEAP] != 0 && wall_s >= times[LEAP] + STORE_GRACE_S) {
        times[SAFE] = times[LEAP];
        times[LEAP] = 0;
    }
    if (times[LEAP] == 0 && times[SEEN] != 0 && wall_s > times[SEEN] + STORE_LEAP_S) {
        times[LEAP] = wall_s;
    }
    if (times[LEAP] == 0) {
        times[SAFE] = wall_s;
    }
    times[SEEN] = wall_s;
}

/* The file is written in place, since a full disk needs its sweeps most. */
uint64_t store_time(const char *folder, uint64_t wall_s)
{
    char *path = file_join(folder, ".time");
    const int fd = wall_s > 0 ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600) : -1;
    mem_free(path);
    if (fd < 0) {
        return wall_s;
    }
    uint8_t kept[TIMES][8];
    uint64_t times[TIMES] = {0};
    const bool is_known = file_read_all(fd, kept, sizeof(kept)) == (int64_t)sizeof(kept);
    for (size_t i = 0; is_known && i < TIMES; i++) {
        times[i] = load_u64le(kept[i]);
    }
    follow(times, wall_s);
    for (size_t i = 0; i < TIMES; i++) {
        store_u64le(kept[i], times[i]);
    }
    const bool is_kept = pwrite(fd, kept, sizeof(kept), 0) == (ssize_t)sizeof(kept);
    (void)close(fd);
    return is_kept ? MIN_OF(times[SAFE], wall_s) : wall_s;
}
