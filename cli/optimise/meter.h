/* cli/optimise/meter: shows the progress of long work on standard error: "calibrating layer 12 of 30, 41 s left".
 *
 * On a terminal it is one line that is redrawn. Elsewhere it is a line for each phase that takes a while, and then one
 * every ten seconds. */
#ifndef SHOAL_CLI_OPTIMISE_METER_H
#define SHOAL_CLI_OPTIMISE_METER_H

#include <stdbool.h>
#include <stdint.h>

#include "optimise/progress.h"

struct meter {
    struct progress progress; /* to hand to the work */
    const char *command, *phase;
    bool is_live, is_drawn;
    size_t first, done; /* the phase's first count, and its latest */
    uint64_t begun_us, due_us;
};

void meter_init(struct meter *meter, const char *command);
/* Erases the line, before anything else is printed. */
void meter_clear(struct meter *meter);

#endif
