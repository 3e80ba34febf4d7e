/* coordinator/state/fsm_revoked.c: see fsm_revoked.h. */
#include "coordinator/state/fsm_revoked.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_view.h"

void fsm_revoked_add(struct fsm_revoked *revoked, const uint8_t hash[FSM_KEY_HASH_BYTES])
{
    if (revoked->ring == NULL) {
        revoked->ring = mem_alloc(CAPACITY_REVOKED * sizeof(*revoked->ring));
        map_init(&revoked->hashes, CAPACITY_REVOKED);
    }
    if (fsm_revoked_has(revoked, bytes_of(hash, FSM_KEY_HASH_BYTES))) {
        return;
    }
    uint8_t *slot = revoked->ring[(revoked->oldest + revoked->hashes.count) % CAPACITY_REVOKED];
    if (revoked->hashes.count == CAPACITY_REVOKED) {
        (void)map_remove(&revoked->hashes, bytes_of(slot, FSM_KEY_HASH_BYTES));
        revoked->oldest++;
    }
    memcpy(slot, hash, FSM_KEY_HASH_BYTES);
    CHECK(map_put(&revoked->hashes, bytes_of(slot, FSM_KEY_HASH_BYTES), slot) == STATUS_OK);
}

bool fsm_revoked_has(const struct fsm_revoked *revoked, struct bytes hash)
{
    return map_get(&revoked->hashes, hash) != NULL;
}

struct proto_revoked_secret *fsm_revoked_told(const struct fsm_revoked *revoked, struct arena *arena)
{
    struct proto_revoked_secret *list = fsm_view_room(arena, revoked->hashes.count, sizeof(*list));
    for (size_t i = 0; i < revoked->hashes.count; i++) {
        list[i].hash = bytes_of(revoked->ring[(revoked->oldest + i) % CAPACITY_REVOKED], FSM_KEY_HASH_BYTES);
    }
    return list;
}

void fsm_revoked_free(struct fsm_revoked *revoked)
{
    mem_free(revoked->ring);
    map_free(&revoked->hashes);
    *revoked = (struct fsm_revoked){0};
}
