/* coordinator/control/members/peers.c: see peers.h. */
#include "coordinator/control/members/peers.h"

#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_table.h"

void peers_report(struct peers *peers, size_t position, const struct proto_peer_report *report, uint64_t now_us)
{
    CHECK(position < peers->count);
    struct peers_one *one = &peers->list[position];
    one->heard_us = now_us;
    one->level = report->level;
    one->wall_us = report->wall_us;
    one->disk = report->disk;
    FSM_SET(one->warning, report->warning);
    if (report->claim.length == sizeof(one->claim)) {
        one->has_claim = true;
        memcpy(one->claim, report->claim.data, sizeof(one->claim));
    }
    if (report->hash.length == sizeof(one->hash)) {
        one->hash_index = report->hash_index;
        memcpy(one->hash, report->hash.data, sizeof(one->hash));
    }
}

uint64_t peers_time_s(const struct peers *peers)
{
    uint64_t times[FSM_COORDINATORS_MAX]; /* latest first */
    size_t count = 0;
    for (size_t i = 0; i < peers->count; i++) {
        if (peers->list[i].is_guest) {
            continue;
        }
        size_t at = count++;
        for (; at > 0 && times[at - 1] < peers->list[i].wall_us; at--) {
            times[at] = times[at - 1];
        }
        times[at] = peers->list[i].wall_us;
    }
    return count > 0 ? times[count / 2] / 1000000 : 0;
}

/* What its clock shows by now; 0: it has no vote, or has been silent. */
static uint64_t clock_of(const struct peers_one *one, uint64_t now_us)
{
    const uint64_t age_us = now_us - one->heard_us;
    return !one->is_guest && one->heard_us != 0 && age_us < PEERS_SILENT_AFTER_US ? one->wall_us + age_us : 0;
}

/* Whether a majority is too far from our clock, all on one side. `median`: of those that are heard. */
static bool is_off(const struct peers *peers, size_t self, uint64_t now_us, size_t *median)
{
    size_t order[FSM_COORDINATORS_MAX]; /* earliest first */
    size_t voters = 0, heard = 0, ahead = 0, behind = 0;
    const uint64_t own_us = clock_of(&peers->list[self], now_us);
    for (size_t i = 0; i < peers->count && own_us != 0; i++) {
        const uint64_t wall_us = clock_of(&peers->list[i], now_us);
        voters += !peers->list[i].is_guest;
        if (wall_us == 0) {
            continue;
        }
        ahead += wall_us > own_us + PEERS_CLOCK_OFF_US;
        behind += own_us > wall_us + PEERS_CLOCK_OFF_US;
        size_t at = heard++;
        for (; at > 0 && clock_of(&peers->list[order[at - 1]], now_us) > wall_us; at--) {
            order[at] = order[at - 1];
        }
        order[at] = i;
    }
    *median = heard > 0 ? order[heard / 2] : self;
    return MAX_OF(ahead, behind) > voters / 2;
}

bool peers_clock_is_off(struct peers *peers, size_t self, bool leading, uint64_t now_us, size_t *position)
{
    CHECK(self < peers->count);
    size_t median;
    if (!leading || !is_off(peers, self, now_us, &median)) {
        peers->off_since_us = 0;
        return false;
    }
    peers->off_since_us = peers->off_since_us != 0 ? peers->off_since_us : now_us;
    if (now_us - peers->off_since_us < PEERS_CLOCK_DOUBT_US) {
        return false;
    }
    peers->off_since_us = 0;
    *position = median;
    return true;
}

enum { ITEMS_PER_ENTRY = 8 }; /* of the state, that may be hashed for each entry of the log */

size_t peers_items(const struct fsm *fsm)
{
    return fsm->replicas.count + fsm->keys.count + fsm->usage_count + fsm->purses_count + fsm->audit.count +
           fsm->events_count;
}

/* The interval between hashes. It is equal for equal states; unequal ones still meet at common multiples. */
static uint64_t hash_every(const struct fsm *fsm)
{
    const size_t items = peers_items(fsm);
    uint64_t every = PEERS_HASH_EVERY;
    while (every < PEERS_HASH_EVERY_MAX && every * ITEMS_PER_ENTRY < items) {
        every *= 2;
    }
    return every;
}

static const uint8_t *own_hash(const struct peers *peers, uint64_t index)
{
    for (size_t i = 0; i < PEERS_HASHES; i++) {
        if (peers->own[i].index == index) {
            return peers->own[i].hash;
        }
    }
    return NULL;
}

bool peers_hash_is_due(const struct peers *peers, const struct fsm *fsm, uint64_t before)
{
    const uint64_t every = hash_every(fsm);
    return fsm->level > 0 && fsm->index / every > before / every && own_hash(peers, fsm->index) == NULL;
}

void peers_keep_hash(struct peers *peers, uint64_t index, const uint8_t hash[32])
{
    const size_t slot = peers->own_next++ % PEERS_HASHES;
    memcpy(peers->own[slot].hash, hash, sizeof(peers->own[slot].hash));
    peers->own[slot].index = index;
}

bool peers_hash(struct peers *peers, const struct fsm *fsm, uint64_t before)
{
    uint8_t hash[32];
    if (!peers_hash_is_due(peers, fsm, before)) {
        return false;
    }
    fsm_hash(fsm, hash);
    peers_keep_hash(peers, fsm->index, hash);
    return true;
}

void peers_fill(const struct peers *peers, struct proto_peer_report *report)
{
    for (size_t i = 0; i < PEERS_HASHES; i++) {
        if (peers->own[i].index > report->hash_index) {
            report->hash_index = peers->own[i].index;
            report->hash = bytes_of(peers->own[i].hash, sizeof(peers->own[i].hash));
        }
    }
}

/* Whether the peer's latest hash differs from ours at the same index, and a majority shares it. */
static bool has_the_right_state(const struct peers *peers, const struct peers_one *one)
{
    const uint8_t *own = own_hash(peers, one->hash_index);
    size_t agree = 0;
    for (size_t i = 0; i < peers->count; i++) {
        const struct peers_one *other = &peers->list[i];
        agree += other->hash_index == one->hash_index && memcmp(other->hash, one->hash, sizeof(one->hash)) == 0;
    }
    return one->hash_index != 0 && own != NULL && memcmp(own, one->hash, sizeof(one->hash)) != 0 &&
           agree > peers->count / 2;
}

uint64_t peers_differ(struct peers *peers, uint64_t now_us, size_t *position)
{
    for (size_t i = 1; i <= peers->count; i++) {
        const size_t at = (peers->told_position + i) % peers->count;
        const uint64_t index = peers->list[at].hash_index;
        const bool is_due =
            index > peers->told_index || (index == peers->told_index && now_us >= peers->told_us + PEERS_AGAIN_US);
        if (is_due && has_the_right_state(peers, &peers->list[at])) {
            peers->told_index = index;
            peers->told_us = now_us;
            peers->told_position = at;
            *position = at;
            return index;
        }
    }
    return 0;
}

void peers_forget(struct peers *peers)
{
    memset(peers->own, 0, sizeof(peers->own));
}
