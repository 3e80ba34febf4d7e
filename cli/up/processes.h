/* cli/up/processes: a cluster's processes, found in the machine's process table.
 *
 * Every program of a cluster has `--identity DIR/keys/NAME.key` in its command line, and the supervisor `supervise --dir
 * DIR`. So they are found, too, when the state folder could not be written, or is gone. */
#ifndef SHOAL_CLI_UP_PROCESSES_H
#define SHOAL_CLI_UP_PROCESSES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum { PROCESSES_MAX = 512 };

/* In the order in which they end: those that serve first, then what they need. */
enum process_kind {
    PROCESS_SUPERVISOR,
    PROCESS_ROUTER,
    PROCESS_AGENT,
    PROCESS_ENGINE,
    PROCESS_COORDINATOR,
    PROCESS_KINDS
};

struct process {
    enum process_kind kind;
    char name[32]; /* c1, r1, n1; an engine has its node's */
    int pid;
    uint64_t start_ticks;
};

/* Fills kind and name from a command line (arguments with a zero behind each); false: it is not of that cluster. */
bool process_recognise(struct bytes command, const char *dir, struct process *out);
/* All that live now, but the caller. A process has no command line in the moment in which it starts: one look that
 * finds nothing proves nothing. */
size_t processes_find(const char *dir, struct process found[PROCESSES_MAX]);
/* "engine of n1": for people. */
void process_describe(const struct process *process, char *out, size_t out_size);

#endif
