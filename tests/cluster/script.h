/* script: a history as text, which the simulator and chaos/soak both play. Each line is a step: the second at which it is due, then
 * its words. Steps run in order, and a command holds up those behind it. docs/internals/simulator.md lists them.
 *
 *   0 shoal model add /models/a.gguf --name chat --replicas 1..3
 *   5 client bank chat r2 2000 plain
 *   40 kill leader
 *
 * A step may be refused, or have no effect, so any part of a script is a script. */
#ifndef SHOAL_TESTS_CLUSTER_SCRIPT_H
#define SHOAL_TESTS_CLUSTER_SCRIPT_H

#include <stdint.h>

#include "base/array.h"

struct script {
    ARRAY(char *) steps;
};

/* generate.c: the seed picks some of the features, commands and faults, and uses only those. Pure. */
struct script script_generate(uint64_t seed, uint64_t seconds);
/* play.c: on a new cluster in the working folder. Then it heals the cluster and makes the final checks. Once in a process. */
void script_play(const struct script *script, uint64_t seed, const char *models);

#endif
