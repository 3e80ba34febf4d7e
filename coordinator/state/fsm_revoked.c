/* coordinator/state/fsm_revoked.c: see fsm_revoked.h. */
#include "coordinator/state/fsm_revoked.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_view.h"
#include "proto/levels.h"

struct secret {
    struct list node;
    uint8_t hash[FSM_KEY_HASH_BYTES];
    enum fsm_secret_end end;
};

struct fsm_revoked_room fsm_revoked_room(unsigned level, size_t revoked_max, size_t rotated_max)
{
    return level >= PROTO_FIELD_LEVEL(revoked_secret, was_rotated)
               ? (struct fsm_revoked_room){{[FSM_REVOKED] = revoked_max, [FSM_ROTATED] = rotated_max}}
               : (struct fsm_revoked_room){{[FSM_REVOKED] = rotated_max}};
}

static struct bytes hash_at(const struct list *node)
{
    return bytes_of(LIST_ENTRY(node, struct secret, node)->hash, FSM_KEY_HASH_BYTES);
}

void fsm_revoked_add(struct fsm_revoked *revoked, const uint8_t hash[FSM_KEY_HASH_BYTES], enum fsm_secret_end end,
                     struct fsm_revoked_room room)
{
    if (revoked->queues == NULL) {
        revoked->queues = mem_new_array(struct list, FSM_SECRET_ENDS);
        list_init(&revoked->queues[FSM_REVOKED]);
        list_init(&revoked->queues[FSM_ROTATED]);
        map_init(&revoked->hashes, SIZE_MAX);
    }
    const struct bytes key = bytes_of(hash, FSM_KEY_HASH_BYTES);
    const struct secret *known = map_get(&revoked->hashes, key);
    end = room.of[end] > 0 ? end : FSM_REVOKED;
    if (known != NULL && (known->end == FSM_REVOKED || end == FSM_ROTATED)) {
        return;
    }
    fsm_revoked_remove(revoked, key);
    if (revoked->counts[end] == room.of[end]) {
        fsm_revoked_remove(revoked, hash_at(revoked->queues[end].next));
    }
    struct secret *secret = mem_new(struct secret);
    memcpy(secret->hash, hash, FSM_KEY_HASH_BYTES);
    secret->end = end;
    list_push_back(&revoked->queues[end], &secret->node);
    revoked->counts[end]++;
    CHECK(map_put(&revoked->hashes, key, secret) == STATUS_OK);
}

bool fsm_revoked_has(const struct fsm_revoked *revoked, struct bytes hash)
{
    return map_get(&revoked->hashes, hash) != NULL;
}

void fsm_revoked_make_newest(struct fsm_revoked *revoked, struct bytes hash)
{
    struct secret *secret = map_get(&revoked->hashes, hash);
    if (secret != NULL) {
        list_remove(&secret->node);
        list_push_back(&revoked->queues[secret->end], &secret->node);
    }
}

void fsm_revoked_remove(struct fsm_revoked *revoked, struct bytes hash)
{
    struct secret *secret = map_remove(&revoked->hashes, hash);
    if (secret != NULL) {
        list_remove(&secret->node);
        revoked->counts[secret->end]--;
        mem_free(secret);
    }
}

struct proto_revoked_secret *fsm_revoked_told(const struct fsm_revoked *revoked, const struct fsm_revoked_room *room,
                                              struct arena *arena)
{
    struct proto_revoked_secret *list = fsm_view_room(arena, revoked->hashes.count, sizeof(*list));
    struct proto_revoked_secret *next = list;
    for (size_t end = 0; revoked->queues != NULL && end < FSM_SECRET_ENDS; end++) {
        size_t newer = revoked->counts[end];
        LIST_FOR_EACH (node, &revoked->queues[end]) {
            newer--;
            *next++ = (struct proto_revoked_secret){.hash = hash_at(node),
                                                    .was_rotated = end == FSM_ROTATED,
                                                    .is_old = room != NULL && newer >= room->of[end] / 2};
        }
    }
    return list;
}

void fsm_revoked_free(struct fsm_revoked *revoked)
{
    void *secret;
    for (size_t at = 0; map_next(&revoked->hashes, &at, NULL, &secret);) {
        mem_free(secret);
    }
    mem_free(revoked->queues);
    map_free(&revoked->hashes);
    *revoked = (struct fsm_revoked){0};
}
