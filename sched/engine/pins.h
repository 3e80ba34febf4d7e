/* sched/engine/pins: which KV blocks are pinned, for whom and until when, and what that costs.
 *
 * sched/engine/kv evicts a pinned block only when no other is left. A pin is a deadline on each of its blocks, so prompts with a
 * common prefix share that part, and a block's time is counted once.
 *
 * All pins together take at most `limit` blocks, shared max-min fairly: a tenant may use whatever is free, and after that
 * takes blocks only from tenants that still have more than it will. Those lose the blocks that they renewed longest ago. A
 * tenant's new pins never displace its own.
 *
 * Each tenant has a balance in token-seconds. Time that is added to a block is debited, and the time that a block had left
 * when it was evicted or displaced is credited against the tenant's next pins. Pure; one thread. */
#ifndef SHOAL_SCHED_ENGINE_PINS_H
#define SHOAL_SCHED_ENGINE_PINS_H

#include <stdint.h>

#include "base/bytes.h"
#include "sched/engine/kv.h"

enum { PINS_MARKS_MAX = 4, PINS_TTL_S_MAX = 24 * 3600, PINS_TENANTS_MAX = 1024, PINS_PERMILLE_DEFAULT = 250 };

/* A prefix of a prompt that is to stay cached. */
struct pins_mark {
    uint32_t tokens, ttl_s;
};

/* All in blocks. */
struct pins_counts {
    uint32_t pinned;
    uint64_t evicted;   /* before their time, for streams */
    uint64_t displaced; /* before their time, for another tenant's pins or by a lower limit */
    uint64_t refused;   /* they were beyond their tenant's share */
};

struct pins;

/* The kv must outlive it. */
struct pins *pins_new(struct kv *kv);
void pins_free(struct pins *pins);

/* Sets the time, which is monotonic, and ends the pins that are over. */
void pins_tick(struct pins *pins, uint64_t now_s);
/* No pin ends before this. UINT64_MAX: there is none. */
uint64_t pins_due_s(const struct pins *pins);
/* Displaces what is beyond the limit, from the tenants that have the most. */
void pins_limit(struct pins *pins, uint32_t blocks);
/* How many more blocks the tenant can pin. */
uint32_t pins_room(const struct pins *pins, uint64_t tenant);

/* Pins a chain from its first block, and the `further` blocks after it in the array that a stream needs to resume there. The
 * caller holds them all. Only the chain's are charged. Returns how many of the chain's blocks are pinned: as many as there is
 * room for, but with further blocks all or none. */
uint32_t pins_add(struct pins *pins, uint64_t tenant, const uint32_t *blocks, uint32_t chain, uint32_t further,
                  uint32_t ttl_s);
/* Takes the whole token-hours that the tenant owes off its balance. */
uint64_t pins_bill(struct pins *pins, uint64_t tenant);

struct pins_counts pins_counts(const struct pins *pins);
/* Aborts when an invariant does not hold. Linear; for tests. */
void pins_check(const struct pins *pins);

/* A model's setting, such as "25%" or "0%", in thousandths; empty is the default. Returns what is wrong with it, or NULL. */
const char *pins_read_share(struct bytes text, uint32_t *permille);

#endif
