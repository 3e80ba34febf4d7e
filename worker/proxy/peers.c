/* worker/proxy/peers.c: see peers.h. */
#include "worker/proxy/peers.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum {
    GREET_AGAIN_US = 5000000,
    TROUBLE_US = 40000000, /* vLLM gives a handshake 30 s */
    MEASURE_TOKENS = 4096, /* a pull of so many counts as much as all before it */
    IN_VAIN_MAX = 8
};

static const double SHARE_ASSUMED = 0.2, SHARE_MIN = 0.01, SHARE_MAX = 2;
static const double SHARE_DECAY = 0.97; /* with each pull that is declined, so that one is tried again */

static const struct peer *find(const struct peers *peers, const char *replica)
{
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (strcmp(peer->replica, replica) == 0) {
            return peer;
        }
    }
    return NULL;
}

static bool is_usable(const struct peers *peers, const struct peer *peer)
{
    return peer != NULL && peer->class_id == peers->class_id && peer->greetings > peers->last_rank &&
           peer->why[0] == '\0';
}

static struct kind_source source_of(struct peers *peers, const struct peer *peer)
{
    struct kind_source source = peer->source;
    source.pull = ++peers->pull;
    return source;
}

static double share_of(const struct peers *peers)
{
    return peers->share > 0 ? peers->share : SHARE_ASSUMED;
}

void peers_set(struct peers *peers, const struct peer *list, size_t count)
{
    struct peers *old = mem_dup(peers, sizeof(*peers));
    CHECK(count <= PEERS_MAX);
    for (size_t i = 0; i < count; i++) {
        const struct peer *known = find(old, list[i].replica);
        peers->list[i] = known != NULL && known->incarnation == list[i].incarnation ? *known : list[i];
    }
    peers->count = count;
    mem_free(old);
}

static bool listens_at(const struct peers *peers, const struct peer *peer, struct bytes address)
{
    bool listens = false;
    for (int rank = 0; rank <= peers->last_rank && !listens; rank++) {
        char its[sizeof(peer->source.host) + 16];
        snprintf(its, sizeof(its), "%s:%d", peer->source.host, peer->source.port + rank);
        listens = bytes_is(address, its);
    }
    return listens;
}

void peers_lose(struct peers *peers, struct bytes address, struct bytes why, uint64_t now_us)
{
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (!listens_at(peers, peer, address)) {
            continue;
        }
        bytes_to_text(peer->why, sizeof(peer->why), why);
        for (char *at = peer->why; *at != '\0'; at++) {
            *at = (char)(*at >= ' ' && *at <= '~' ? *at : '?');
        }
        peer->lost_us = now_us;
        peer->greetings = 0;
    }
}

struct kind_source peers_greet(struct peers *peers, uint64_t now_us, int *rank)
{
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (now_us - peer->lost_us >= TROUBLE_US) {
            peer->why[0] = '\0';
        }
        if (peer->greetings <= peers->last_rank && peer->class_id == peers->class_id && peers->why_off[0] == '\0' &&
            (peer->why[0] == '\0' || now_us - peer->lost_us >= GREET_AGAIN_US)) {
            struct kind_source source = source_of(peers, peer);
            *rank = peer->greetings++;
            source.port = (uint16_t)(source.port + *rank);
            return source;
        }
    }
    return (struct kind_source){0};
}

bool peers_can_pull(const struct peers *peers, const char *replica)
{
    return is_usable(peers, find(peers, replica));
}

struct kind_source peers_choose(struct peers *peers, const char *replica, uint32_t tokens, bool has_moved)
{
    const struct peer *peer = find(peers, replica);
    if (!is_usable(peers, peer) || (!has_moved && tokens < KIND_PULL_TOKENS_MIN)) {
        return (struct kind_source){0};
    }
    if (!has_moved && peers->share >= 1) {
        peers->share *= SHARE_DECAY;
        return (struct kind_source){0};
    }
    return source_of(peers, peer);
}

void peers_measure(struct peers *peers, uint32_t tokens, double share)
{
    const double weight = tokens / ((double)tokens + MEASURE_TOKENS);
    peers->share = (1 - weight) * share_of(peers) + weight * MIN_OF(MAX_OF(share, SHARE_MIN), SHARE_MAX);
}

void peers_count(struct peers *peers, uint64_t pulled_tokens, uint32_t pulls)
{
    peers->pulls_in_vain = pulled_tokens > peers->pulled_tokens ? 0 : peers->pulls_in_vain + pulls;
    peers->pulls_uncounted -= pulls;
    peers->pulled_tokens = pulled_tokens;
}

double peers_share(const struct peers *peers)
{
    for (size_t i = 0; i < peers->count; i++) {
        if (is_usable(peers, &peers->list[i])) {
            return share_of(peers);
        }
    }
    return 0;
}

void peers_write_trouble(const struct peers *peers, char out[PEERS_TROUBLE_BYTES])
{
    memcpy(out, peers->why_off, PEERS_TROUBLE_BYTES);
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count && out[0] == '\0'; peer++) {
        if (peer->class_id != peers->class_id) {
            snprintf(out, PEERS_TROUBLE_BYTES, "%.128s has another server version, other settings or other files",
                     peer->replica);
        } else if (peer->why[0] != '\0') {
            snprintf(out, PEERS_TROUBLE_BYTES, "no connection to %.64s at %.45s:%u: %s", peer->replica,
                     peer->source.host, peer->source.port, peer->why);
        }
    }
    if (out[0] == '\0' && peers->pulls_in_vain >= IN_VAIN_MAX) {
        snprintf(out, PEERS_TROUBLE_BYTES, "the last %u pulls brought nothing; --kv-host-memory may be too small",
                 peers->pulls_in_vain);
    }
}
