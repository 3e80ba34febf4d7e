/* log_file: see log_file.h. */
#include "base/os/log_file.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log_tail.h"
#include "base/mem.h"

bool log_file_cut(const char *path, uint64_t bytes_max)
{
    CHECK(bytes_max >= LOG_TAIL_BYTES);
    struct stat info;
    const bool is_long = lstat(path, &info) == 0 && (uint64_t)info.st_size > bytes_max;
    const int fd = is_long ? open(path, O_RDWR | O_APPEND | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK) : -1;
    if (fd < 0) {
        return true;
    }
    uint8_t *data = mem_alloc(LOG_TAIL_BYTES);
    const ssize_t got = pread(fd, data, LOG_TAIL_BYTES, info.st_size - LOG_TAIL_BYTES);
    const uint8_t *end = got > 0 ? memchr(data, '\n', (size_t)got) : NULL;
    const struct bytes tail = end != NULL ? bytes_of(end + 1, (size_t)(data + got - end - 1)) : (struct bytes){0};
    const bool is_kept = ftruncate(fd, 0) != 0 || file_write_all(fd, tail);
    mem_free(data);
    close(fd);
    return is_kept;
}
