/* cli/optimise/meter: shows the progress of long work on standard error: "calibrating layer 12 of 30, 41 s left".
 *
 * On a terminal it is one line that is redrawn. Elsewhere it is a line for each phase that takes a while, and then one
 * every ten seconds. */
#ifndef SHOAL_CLI_OPTIMISE_METER_H
#define SHOAL_CLI_OPTIMISE_METER_H

#include <stdint.h>

#include "base/os/progress.h"
#include "optimise/progress.h"

struct meter {
    struct progress progress; /* to hand to the work */
    const char *command, *phase;
    struct progress_line line; /* erase it before anything else is printed */
    size_t first, done;        /* the phase's first count, and its latest */
    uint64_t begun_us;
};

void meter_init(struct meter *meter, const char *command);

#endif
