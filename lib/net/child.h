/* net/child: a child process that must not outlive its parent, with its output line by line.
 *
 * Unlike net/proc's children, it gets SIGKILL when the thread that started it ends. It stays in our session but leads a
 * process group of its own, and when it exits, the rest of that group is killed. Loop's thread only. */
#ifndef SHOAL_NET_CHILD_H
#define SHOAL_NET_CHILD_H

#include "base/bytes.h"
#include "base/status.h"
#include "net/loop.h"

enum { CHILD_LINE_BYTES_MAX = 4096 }; /* a longer line comes in parts */

struct child;

struct child_config {
    char *const *argv;  /* NULL-terminated; argv[0] is a path, or is looked for on PATH */
    char *const *env;   /* "NAME=value" added to ours; NULL-terminated */
    int nice;           /* added to ours */
    const char *folder; /* to work in; NULL: ours */
    void *context;
    /* Neither may close the child. A line is from stdout or stderr, is not empty, and ends at \n or \r. */
    void (*line)(void *context, struct bytes line);
    void (*exited)(void *context, int exit_status, int signal_number); /* after its last line */
};

MUST_CHECK enum status child_start(struct loop *loop, const struct child_config *config, struct child **out,
                                   struct error *error);
int child_pid(const struct child *child);                 /* 0: it has exited */
void child_signal(const struct child *child, int number); /* to its group, unless it has exited */
/* Notes the descendants that it has now, for child_find_killed. It reads a file for each of their threads. */
void child_list_descendants(struct child *child);
/* The signal, other than SIGTERM, that has ended one of those, if its parent has left it unreaped since the last call. Otherwise 0. */
int child_find_killed(struct child *child);
/* Whether a compiler of C++ or CUDA among its descendants has used processor time since the last call. It lists them again. */
bool child_has_compiled(struct child *child);
/* Kills the group if it still runs. No callback comes after it; NULL is fine. */
void child_close(struct child *child);

#endif
