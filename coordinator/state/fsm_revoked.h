/* coordinator/state/fsm_revoked: secrets that must not come back with an older file: hashes of API keys, or members' public keys.
 *
 * Rotated and revoked secrets have a queue each, so routine rotations never push out a revocation. A full queue forgets its
 * oldest, because revoking must always work. Up to format level 4 there was only the smaller queue, whose entries count as
 * revoked. All zeros is an empty list. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_REVOKED_H
#define SHOAL_COORDINATOR_STATE_FSM_REVOKED_H

#include "base/list.h"
#include "coordinator/state/fsm_keys.h"

enum fsm_secret_end { FSM_REVOKED, FSM_ROTATED, FSM_SECRET_ENDS };

struct fsm_revoked {
    struct list *queues; /* [FSM_SECRET_ENDS], oldest first */
    size_t counts[FSM_SECRET_ENDS];
    struct map hashes; /* of both */
};

/* The maximums of the queues. */
struct fsm_revoked_room {
    size_t of[FSM_SECRET_ENDS];
};
struct fsm_revoked_room fsm_revoked_room(unsigned level, size_t revoked_max, size_t rotated_max);

/* A secret that is there already stays as it is, unless it was only rotated and is revoked now. */
void fsm_revoked_add(struct fsm_revoked *revoked, const uint8_t hash[FSM_KEY_HASH_BYTES], enum fsm_secret_end end,
                     struct fsm_revoked_room room);
bool fsm_revoked_has(const struct fsm_revoked *revoked, struct bytes hash);
/* Both do nothing if the secret is not there. */
void fsm_revoked_make_newest(struct fsm_revoked *revoked, struct bytes hash);
void fsm_revoked_remove(struct fsm_revoked *revoked, struct bytes hash);
/* All hashes.count of them, the revoked ones first, for a message. They point into the list. With `room`, old ones are marked. */
struct proto_revoked_secret *fsm_revoked_told(const struct fsm_revoked *revoked, const struct fsm_revoked_room *room,
                                              struct arena *arena);
void fsm_revoked_free(struct fsm_revoked *revoked);

#endif
