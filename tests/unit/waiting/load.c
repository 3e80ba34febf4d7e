/* load: see load.h. */
#include "tests/unit/waiting/load.h"

#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/rng.h"

static const struct load_kind kinds[] = {
    {"chats", 100, 50, .turns = 4, .turn_tokens = 20, .pause_s = 15},
    {"questions", 600, 30, .turns = 1},
    {"agents", 1200, 12, .turns = 20, .turn_tokens = 40, .pause_s = 2.5, .clients = 1},
    {"reasoning", 100, 500, .turns = 1},
    {"completions", 400, 6, .patience_s = 2.5},
    {"labels", 150, 1, .turns = 1},
    {"scripts", 60, 60, .clients = 1},
    {"batches", 100, 30, .clients = 1, .is_batch = true},
    {"adapters", 100, 50, .first_adapter = 1, .adapters = 3}, /* the last, since only vLLM has them */
};

/* Each doubling is as likely as any other. */
static double between(struct rng *rng, double least, double most)
{
    return least * pow(most / least, rng_unit(rng));
}

/* Gives the kind so many clients that it wants this share of whatever runs out first. */
static void set_rate(struct load_kind *kind, const struct world *fleet, double share)
{
    const double turns = MAX_OF(kind->turns, 1U);
    const double length = kind->prompt_tokens + turns * (kind->turn_tokens + kind->answer_tokens) / 2;
    const double computed = kind->prompt_tokens / turns + kind->turn_tokens + kind->answer_tokens;
    const double streams = fmin(fleet->slots, fleet->pool_tokens / length);
    const double steps = fmax(kind->answer_tokens / streams, computed / WORLD_STEP_TOKENS);
    const double per_s = fleet->replicas / (computed * WORLD_TOKEN_S + steps * WORLD_STEP_S);
    if (kind->clients == 0) {
        kind->per_s = share * per_s / turns;
        return;
    }
    /* Clients that wait for their answers slow down, so it takes more of them to overload a fleet. */
    const double fit = kind->turns > 1 ? fmin(2.0 * fleet->slots, fleet->pool_tokens / length) : streams;
    kind->clients = (unsigned)ceil(1.5 * share * fleet->replicas * fit);
}

static struct world draw_fleet(struct rng *rng, uint64_t seed)
{
    struct world fleet = {.seed = seed, .is_proxied = true};
    fleet.replicas = (unsigned)between(rng, 1, WORLD_REPLICAS_MAX + 1);
    fleet.routers = (unsigned)between(rng, 1, WORLD_ROUTERS_MAX + 1);
    fleet.server_kind = rng_below(rng, 3) == 0 ? SIMSERVER_SGLANG : SIMSERVER_VLLM;
    fleet.slots = (uint32_t)between(rng, 6, 64 / sqrt(fleet.replicas));
    fleet.pool_tokens = 1024 * (uint32_t)between(rng, 6, 48);
    fleet.host_tokens = rng_below(rng, 4) == 0 ? (uint32_t)between(rng, 2, 5) * fleet.pool_tokens : 0;
    fleet.is_attached = rng_below(rng, 2) == 0;
    fleet.hides_slots = fleet.is_attached && fleet.server_kind == SIMSERVER_VLLM;
    return fleet;
}

static void draw_owner(struct rng *rng, struct load *load, unsigned number)
{
    static const uint64_t tiers[] = {PROTO_TIER_DEFAULT, PROTO_TIER_DEFAULT, PROTO_TIER_DEFAULT, PROTO_TIER_PRIORITY,
                                     PROTO_TIER_FLEX};
    struct load_kind *kind = &load->kinds[number];
    const struct load_kind *other = &load->kinds[rng_below(rng, MAX_OF(number, 1U))];
    kind->owner = number;
    kind->keys = rng_below(rng, 3) == 0 ? 1 : (unsigned)between(rng, 1, LOAD_KEYS_MAX + 1);
    kind->tenant = (unsigned)between(rng, 1, WORLD_GROUPS + 1) - 1;
    kind->tier = kind->is_batch ? PROTO_TIER_FLEX : tiers[rng_below(rng, COUNT_OF(tiers))];
    if (rng_below(rng, 3) == 0 && kind->is_batch == other->is_batch) {
        kind->owner = other->owner;
        kind->keys = other->keys;
        kind->tenant = other->tenant;
        kind->tier = other->tier;
    }
}

struct load load_draw_steady(uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    struct load load = {.fleet = draw_fleet(&rng, seed), .seconds = 150};
    load.kinds_count = 1 + (unsigned)rng_below(&rng, LOAD_KINDS_MAX);
    for (unsigned i = 0; i < load.kinds_count; i++) {
        struct load_kind *kind = &load.kinds[i];
        *kind = kinds[rng_below(&rng, COUNT_OF(kinds) - (load.fleet.server_kind != SIMSERVER_VLLM))];
        kind->prompt_tokens = (uint32_t)(kind->prompt_tokens * between(&rng, 0.7, 1.4));
        set_rate(kind, &load.fleet, between(&rng, 0.2, 2.5) / load.kinds_count);
        draw_owner(&rng, &load, i);
        if (kind->adapters > 0) {
            load.fleet.step_adapters = 1 + (uint32_t)rng_below(&rng, kind->adapters);
        }
    }
    return load;
}

struct load load_draw(uint64_t seed)
{
    struct load load = load_draw_steady(seed);
    struct rng rng;
    rng_init(&rng, ~seed);
    if (rng_below(&rng, 4) == 0) {
        load.fleet.slow_servers = load.fleet.replicas / 2;
    }
    const double capacity = 1 - load.fleet.slow_servers / 2.0 / load.fleet.replicas;
    for (struct load_kind *kind = load.kinds; kind < load.kinds + load.kinds_count; kind++) {
        kind->per_s *= capacity;
        if (rng_below(&rng, 4) == 0) {
            kind->burst = (unsigned)between(&rng, 1, 1 + 10 * kind->per_s);
        }
        if (rng_below(&rng, 4) == 0) {
            kind->system_tokens = (uint32_t)between(&rng, 32, 256);
        }
    }
    return load;
}

void load_print(const struct load *load)
{
    static const char *const tiers[] = {
        [PROTO_TIER_DEFAULT] = "default", [PROTO_TIER_PRIORITY] = "priority", [PROTO_TIER_FLEX] = "flex"};
    const struct world *fleet = &load->fleet;
    printf("  %.0f s, %u routers, %u %s%s (%u slow): %u slots, %u + %u tokens, %u adapters in a step\n", load->seconds,
           fleet->routers, fleet->replicas, fleet->is_attached ? "attached " : "",
           fleet->server_kind == SIMSERVER_VLLM ? "vLLM" : "SGLang", fleet->slow_servers, fleet->slots,
           fleet->pool_tokens, fleet->host_tokens, fleet->step_adapters);
    for (const struct load_kind *kind = load->kinds; kind < load->kinds + load->kinds_count; kind++) {
        printf("  %-11s %.3g %s, bursts of %u, %u + %u -> %u tokens, %s, tenant %u, %u keys of owner %u\n", kind->name,
               kind->clients + kind->per_s, kind->clients > 0 ? "clients" : "a second", MAX_OF(kind->burst, 1U),
               kind->system_tokens, kind->prompt_tokens, kind->answer_tokens, tiers[kind->tier], kind->tenant,
               MAX_OF(kind->keys, 1U), kind->owner);
    }
}
