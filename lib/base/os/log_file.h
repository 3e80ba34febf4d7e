/* base/os/log_file: bounds a file that other processes append their output to, as logrotate's copytruncate does. Lines that they
 * write during the cut may be lost. */
#ifndef SHOAL_BASE_OS_LOG_FILE_H
#define SHOAL_BASE_OS_LOG_FILE_H

#include <stdbool.h>
#include <stdint.h>

/* If it is longer than bytes_max, keeps the whole lines of its last LOG_TAIL_BYTES. False: those are lost too, and errno says why. */
bool log_file_cut(const char *path, uint64_t bytes_max);

#endif
