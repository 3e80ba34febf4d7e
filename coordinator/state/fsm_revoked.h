/* coordinator/state/fsm_revoked: the hashes of API keys that an operator has revoked or rotated, so that an older fleet file
 * can't restore them. The list keeps the newest CAPACITY_REVOKED. All zeros is an empty list. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_REVOKED_H
#define SHOAL_COORDINATOR_STATE_FSM_REVOKED_H

#include "coordinator/state/fsm_keys.h"

struct fsm_revoked {
    uint8_t (*ring)[FSM_KEY_HASH_BYTES];
    size_t oldest;
    struct map hashes; /* those of the ring */
};

void fsm_revoked_add(struct fsm_revoked *revoked, const uint8_t hash[FSM_KEY_HASH_BYTES]);
bool fsm_revoked_has(const struct fsm_revoked *revoked, struct bytes hash);
/* All hashes.count of them, oldest first, for a message. They point into the list. */
struct proto_revoked_secret *fsm_revoked_told(const struct fsm_revoked *revoked, struct arena *arena);
void fsm_revoked_free(struct fsm_revoked *revoked);

#endif
