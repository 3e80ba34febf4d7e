/* cli/up/ending: how a cluster's processes are ended: living ones in, signals out.
 *
 * The supervisor is asked first and ends the others in order. Where there is none, they are asked from here: routers and
 * agents, then engines, then coordinators. Whoever was asked and goes on too long is killed. */
#ifndef SHOAL_CLI_UP_ENDING_H
#define SHOAL_CLI_UP_ENDING_H

#include "base/status.h"
#include "cli/up/processes.h"

struct ending_asked {
    int pid;
    uint64_t start_ticks, at_us;
    bool denied; /* it is another user's: the rest ends without it */
};

struct ending {
    struct ending_asked asked[PROCESSES_MAX];
    size_t asked_count;
};

/* What to send to each process now; 0: nothing. */
void ending_step(struct ending *ending, const struct process *living, size_t count, uint64_t now_us, int *signals);

/* What there was to end. */
struct ending_found {
    size_t counts[PROCESS_KINDS]; /* by name, so that an engine's ranks count once */
    size_t total;
};

/* Ends all of the folder's cluster from here and waits for it. TIMEOUT: names what still runs. DENIED: another user's.
 * Nothing found: OK, with a total of 0. */
MUST_CHECK enum status ending_run(const char *dir, double timeout_s, struct ending_found *found, struct error *error);

#endif
