/* coordinator/shell/hasher: makes the hashes of the state that coordinators compare (coordinator/control/members/peers.h). A small state is
 * hashed at once. A large one would hold up commits for tens of milliseconds, so a copy of the process hashes it
 * (consensus/freeze.h); a hash that falls due before that one is done is left out. For the loop's thread. */
#ifndef SHOAL_COORDINATOR_SHELL_HASHER_H
#define SHOAL_COORDINATOR_SHELL_HASHER_H

#include "coordinator/consensus/freeze.h"
#include "coordinator/control/members/peers.h"

struct hasher { /* zeros: idle */
    struct freeze freeze;
    uint64_t index; /* of the state that the copy has; 0: there is no copy */
};

/* After each applied command; `before` is the index that the state had until then. */
void hasher_applied(struct hasher *hasher, struct peers *peers, struct fsm *fsm, uint64_t before);
/* Gives `peers` the copy's hash, if that is done. */
void hasher_look(struct hasher *hasher, struct peers *peers);
/* Drops what is under way: the state was replaced, or the program ends. */
void hasher_stop(struct hasher *hasher);

#endif
