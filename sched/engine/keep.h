/* sched/engine/keep: streams that an engine keeps for a router that has yet to come.
 *
 *   LED ──its router went──▶ ORPHAN ──it ended, or is KEEP_AHEAD_TOKENS ahead──▶ RESTS ──60 s since it was left──▶ gone
 *    └────────────────────── it ended, or was given up ──────────────────────────▶┘
 *
 * A stream is kept as the submit that it came with, and every id that was made since. Whoever asks for it must know its name,
 * which only its tenant's routers can derive. Since equal ids go on equally anywhere, an old copy is as good as a new one,
 * only shorter.
 *
 * All together take at most bytes_max. One tenant may use all of that while nobody else needs it. When it is full, the tenant
 * that has the most makes room: with the stream that was left longest ago, or else with its newest one. So each can count on
 * an equal share. A tenant's own streams that are led never make room for its new one. Pure; owns the copies. */
#ifndef SHOAL_SCHED_ENGINE_KEEP_H
#define SHOAL_SCHED_ENGINE_KEEP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"

enum { KEEP_NAME_BYTES = 16, KEEP_AHEAD_TOKENS = 256, KEEP_LEFT_US = 60000000, KEEP_BYTES_MAX = 64 << 20 };

struct keep_tenant;

struct keep_stream {
    struct list node;        /* in keep.left, the first one left first; LED: in none */
    struct list tenant_node; /* in its tenant's list: those that were left, likewise, or those that are led */
    struct keep_tenant *tenant;
    uint8_t name[KEEP_NAME_BYTES];
    uint64_t handle; /* the engine's; 0: it does not run any more */
    uint8_t *submit; /* [submit_length] */
    uint32_t *ids;   /* [count] made since */
    size_t submit_length, count, capacity;
    uint32_t told;        /* new tokens that a router was sent, here or before */
    uint32_t ahead;       /* made since nobody is told */
    uint64_t cached_told; /* 1 + what the prefix cache gave its prompt; 0: that was not here */
    uint64_t left_us;
};

struct keep {
    size_t bytes, bytes_max;
    struct map by_name, by_handle, tenants;
    struct list left;
};

void keep_init(struct keep *keep, size_t bytes_max);
void keep_free(struct keep *keep);

/* A submit came, whose ids have so many new ones in them; it takes the place of an earlier one by that name.
 * `tenant` is any number that a tenant's streams have in common. */
void keep_begin(struct keep *keep, const uint8_t name[KEEP_NAME_BYTES], uint64_t tenant, uint64_t handle,
                struct bytes submit, uint32_t known);
/* A token was made. False: nobody needs more of them, unless there is a router that `is_told`. */
bool keep_token(struct keep *keep, uint64_t handle, uint32_t id, bool is_told);
/* What the prefix cache gave, with the first token. */
void keep_cached(struct keep *keep, uint64_t handle, uint64_t cached_tokens);
/* Its router went, or gave it up. False: it is not kept. */
bool keep_leave(struct keep *keep, uint64_t handle, uint64_t now_us);
/* The engine has no stream by that handle any more. */
void keep_end(struct keep *keep, uint64_t handle, uint64_t now_us);
/* NULL: there is none. */
const struct keep_stream *keep_find(const struct keep *keep, struct bytes name);
/* Forgets what was left too long ago. */
void keep_pass(struct keep *keep, uint64_t now_us);

#endif
