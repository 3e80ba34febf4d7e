/* pins: see pins.h. A chain is always renewed from its last block to its first, so in a tenant's list a block stands before
 * its parent, and never lasts longer. Unpinning in the list's order therefore keeps sched/engine/kv's chains whole. */
#include "sched/engine/pins.h"

#include "base/check.h"
#include "base/list.h"
#include "base/mem.h"
#include "sched/release/rollout.h"

enum { HOUR_S = 3600 };

struct tenant {
    uint64_t name;
    struct list blocks; /* the least recently renewed first */
    uint32_t count;
    int64_t balance_token_s;
};

struct pin {
    struct list node;
    uint64_t until_s;
    uint16_t tenant;
    uint16_t tokens; /* that are charged for it */
};

struct pins {
    struct kv *kv;
    struct pin *of_block; /* [kv->count]; valid where the block is pinned */
    struct tenant tenants[PINS_TENANTS_MAX];
    uint32_t tenants_count, limit;
    uint64_t now_s, due_s;
    struct pins_counts counts;
};

static void unpin(struct pins *pins, struct pin *pin)
{
    struct tenant *tenant = &pins->tenants[pin->tenant];
    tenant->balance_token_s -= (int64_t)(pin->tokens * (pin->until_s - MIN_OF(pin->until_s, pins->now_s)));
    tenant->count--;
    pins->counts.pinned--;
    list_remove(&pin->node);
    kv_unpin(pins->kv, (uint32_t)(pin - pins->of_block));
}

static void on_needed(void *context, uint32_t block)
{
    struct pins *pins = context;
    pins->counts.evicted++;
    unpin(pins, &pins->of_block[block]);
}

struct pins *pins_new(struct kv *kv)
{
    struct pins *pins = mem_new(struct pins);
    pins->kv = kv;
    pins->of_block = mem_new_array(struct pin, kv->count);
    pins->due_s = UINT64_MAX;
    kv->needs_pinned = on_needed;
    kv->context = pins;
    return pins;
}

void pins_free(struct pins *pins)
{
    mem_free(pins->of_block);
    mem_free(pins);
}

void pins_tick(struct pins *pins, uint64_t now_s)
{
    pins->now_s = MAX_OF(pins->now_s, now_s);
    if (pins->now_s < pins->due_s)
        return;
    pins->due_s = UINT64_MAX;
    for (uint32_t i = 0; i < pins->tenants_count; i++) {
        LIST_FOR_EACH (node, &pins->tenants[i].blocks) {
            struct pin *pin = LIST_ENTRY(node, struct pin, node);
            if (pin->until_s <= pins->now_s)
                unpin(pins, pin);
            else
                pins->due_s = MIN_OF(pins->due_s, pin->until_s);
        }
    }
}

uint64_t pins_due_s(const struct pins *pins)
{
    return pins->due_s;
}

/* Until `fresh` more blocks fit. */
static void make_room(struct pins *pins, uint32_t fresh)
{
    while (pins->counts.pinned + fresh > pins->limit) {
        struct tenant *largest = &pins->tenants[0];
        for (uint32_t i = 1; i < pins->tenants_count; i++)
            largest = pins->tenants[i].count > largest->count ? &pins->tenants[i] : largest;
        pins->counts.displaced++;
        unpin(pins, LIST_ENTRY(list_first(&largest->blocks), struct pin, node));
    }
}

void pins_limit(struct pins *pins, uint32_t blocks)
{
    pins->limit = blocks;
    make_room(pins, 0);
}

/* The tenant's place in the table, or the one that it would get. PINS_TENANTS_MAX: there is none. */
static uint32_t place_of(const struct pins *pins, uint64_t tenant)
{
    uint32_t unused = PINS_TENANTS_MAX;
    for (uint32_t i = 0; i < pins->tenants_count; i++) {
        if (pins->tenants[i].name == tenant)
            return i;
        unused = pins->tenants[i].count == 0 ? i : unused;
    }
    return pins->tenants_count < PINS_TENANTS_MAX ? pins->tenants_count : unused;
}

/* The highest level that the tenant can rise to if all others are cut down to it. */
uint32_t pins_room(const struct pins *pins, uint64_t tenant)
{
    const uint32_t own = place_of(pins, tenant);
    if (own == PINS_TENANTS_MAX)
        return 0;
    uint32_t low = pins->tenants[own].count, high = pins->limit;
    while (low < high) {
        const uint32_t level = high - (high - low) / 2;
        uint64_t sum = level;
        for (uint32_t i = 0; i < pins->tenants_count; i++)
            sum += i != own ? MIN_OF(pins->tenants[i].count, level) : 0;
        if (sum <= pins->limit)
            low = level;
        else
            high = level - 1;
    }
    return low - pins->tenants[own].count;
}

static struct tenant *open_tenant(struct pins *pins, uint64_t name)
{
    const uint32_t place = place_of(pins, name);
    struct tenant *tenant = &pins->tenants[place];
    if (place == pins->tenants_count || tenant->name != name) {
        *tenant = (struct tenant){.name = name};
        list_init(&tenant->blocks);
    }
    pins->tenants_count = MAX_OF(pins->tenants_count, place + 1);
    return tenant;
}

static void renew(struct pins *pins, struct tenant *tenant, uint32_t block, uint16_t tokens, uint64_t until_s)
{
    struct pin *pin = &pins->of_block[block];
    if (pins->kv->blocks[block].pinned) {
        list_remove(&pin->node);
    } else {
        *pin = (struct pin){.until_s = pins->now_s, .tenant = (uint16_t)(tenant - pins->tenants), .tokens = tokens};
        tenant->count++;
        pins->counts.pinned++;
        kv_pin(pins->kv, block);
    }
    list_push_back(&tenant->blocks, &pin->node);
    until_s = MAX_OF(until_s, pin->until_s);
    tenant->balance_token_s += (int64_t)(tokens * (until_s - pin->until_s));
    pin->until_s = until_s;
    pins->due_s = MIN_OF(pins->due_s, until_s);
}

uint32_t pins_add(struct pins *pins, uint64_t tenant, const uint32_t *blocks, uint32_t chain, uint32_t further,
                  uint32_t ttl_s)
{
    uint32_t fresh = 0;
    for (uint32_t i = 0; i < chain + further; i++)
        fresh += !pins->kv->blocks[blocks[i]].pinned;
    const uint32_t beyond = fresh - MIN_OF(fresh, pins_room(pins, tenant));
    pins->counts.refused += further > 0 && beyond > 0 ? fresh : beyond;
    if (beyond == chain || (further > 0 && beyond > 0) || ttl_s == 0)
        return 0;
    chain -= beyond; /* the pinned ones of a chain are its first */
    make_room(pins, fresh - beyond);
    struct tenant *owner = open_tenant(pins, tenant);
    for (uint32_t i = chain + further; i-- > 0;)
        renew(pins, owner, blocks[i], i < chain ? KV_BLOCK_TOKENS : 0, pins->now_s + ttl_s);
    return chain;
}

uint64_t pins_bill(struct pins *pins, uint64_t tenant)
{
    const uint32_t place = place_of(pins, tenant);
    if (place >= pins->tenants_count || pins->tenants[place].balance_token_s < HOUR_S)
        return 0;
    const int64_t hours = pins->tenants[place].balance_token_s / HOUR_S;
    pins->tenants[place].balance_token_s -= hours * HOUR_S;
    return (uint64_t)hours;
}

struct pins_counts pins_counts(const struct pins *pins)
{
    return pins->counts;
}

void pins_check(const struct pins *pins)
{
    const struct kv *kv = pins->kv;
    uint32_t listed = 0, pinned = 0;
    for (uint32_t i = 0; i < pins->tenants_count; i++) {
        const uint32_t before = listed;
        LIST_FOR_EACH (node, &pins->tenants[i].blocks) {
            const struct pin *pin = LIST_ENTRY(node, struct pin, node);
            const struct kv_block *block = &kv->blocks[pin - pins->of_block];
            CHECK(block->pinned && pin->tenant == i && pin->until_s > pins->now_s && pin->until_s >= pins->due_s);
            CHECK(block->parent == KV_NONE || pins->of_block[block->parent].until_s >= pin->until_s);
            listed++;
        }
        CHECK(listed - before == pins->tenants[i].count);
    }
    for (uint32_t i = 0; i < kv->count; i++)
        pinned += kv->blocks[i].pinned;
    CHECK(listed == pinned && pinned == pins->counts.pinned && pinned <= pins->limit);
}

const char *pins_read_share(struct bytes text, uint32_t *permille)
{
    const bool is_none = bytes_equal(text, BYTES_LITERAL("0%")) || bytes_equal(text, BYTES_LITERAL("0"));
    *permille = is_none ? 0 : PINS_PERMILLE_DEFAULT;
    return is_none || text.length == 0 || rollout_read_share(text, permille) == NULL
               ? NULL
               : "must be a share from 0% to 100%, such as 25%";
}
