/* promises: what Raft promises of its servers (Ongaro 2014, figure 3.2), looked at after every event of a coordinator. An
 * operator notices a broken one only if the right faults follow; here it shows at once. */
#ifndef SHOAL_TESTS_SIM_PROMISES_H
#define SHOAL_TESTS_SIM_PROMISES_H

#include "tests/sim/world.h"

void promises_begin(void);
void promises_look(struct world_host *host);
/* The first one that was broken; NULL: none. */
const char *promises_broken(void);

#endif
