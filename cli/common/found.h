/* cli/common/found: tells on standard error what a reader found in a file, and what it left out. */
#ifndef SHOAL_CLI_COMMON_FOUND_H
#define SHOAL_CLI_COMMON_FOUND_H

enum { FOUND_BYTES_MAX = 16 << 10 };

/* Says nothing if `summary` is empty, or was the last thing said: a command may read a file twice. Main thread only. */
void found_say(const char *name, const char *summary);

#endif
