/* coordinator/shell/hasher.c: see hasher.h. */
#include "coordinator/shell/hasher.h"

#include "base/crypto.h"
#include "base/log.h"

enum { ITEMS_AT_ONCE_MAX = 4096 }; /* a few milliseconds, which is what a copy costs, too */

static enum status write_hash(void *context, struct buf *out)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    fsm_hash(context, hash);
    buf_append(out, hash, sizeof(hash));
    return STATUS_OK;
}

static void tell_failure(uint64_t index, enum status status)
{
    LOG_W("shell", "state_not_hashed", "index=%llu status=%s", (unsigned long long)index, status_name(status));
}

void hasher_applied(struct hasher *hasher, struct peers *peers, struct fsm *fsm, uint64_t before)
{
    if (!peers_hash_is_due(peers, fsm, before)) {
        return;
    }
    if (peers_items(fsm) <= ITEMS_AT_ONCE_MAX) {
        (void)peers_hash(peers, fsm, before);
        return;
    }
    hasher_look(hasher, peers);
    if (hasher->index != 0) {
        return;
    }
    const enum status status = freeze_begin(&hasher->freeze, write_hash, fsm, CRYPTO_HASH_BYTES);
    if (status == STATUS_OK) {
        hasher->index = fsm->index;
    } else {
        tell_failure(fsm->index, status);
    }
}

void hasher_look(struct hasher *hasher, struct peers *peers)
{
    const enum status status = hasher->index != 0 ? freeze_look(&hasher->freeze) : STATUS_AGAIN;
    if (status == STATUS_AGAIN) {
        return;
    }
    if (status == STATUS_OK) {
        peers_keep_hash(peers, hasher->index, hasher->freeze.data);
    } else {
        tell_failure(hasher->index, status);
    }
    hasher_stop(hasher);
}

void hasher_stop(struct hasher *hasher)
{
    freeze_end(&hasher->freeze);
    hasher->index = 0;
}
