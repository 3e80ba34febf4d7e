/* rules: see rules.h. */
#include "tests/unit/waiting/rules.h"

#include <math.h>
#include <stdio.h>

#include "tests/unit/waiting/world.h"

enum resource { PREFILL, SLOTS, MEMORY, CACHES };
enum { RIVAL, CLAIMANT };

#define SETTLE_S   60.0
#define MEASURED_S 150.0
#define ENOUGH     0.75 /* of its share, for a holder that wants more */

static const struct limit {
    const char *name;
    uint32_t slots, pool_tokens;
    struct client_group load;
    double prompt_s; /* for its longest prompt */
} limits[] = {
    [PREFILL] = {"prefill", 256, 262144, {.clients = 60, .prompt_tokens = 1000, .answer_tokens = 2}, 1.0},
    [SLOTS] = {"slots", 16, 65536, {.clients = 48, .prompt_tokens = 100, .answer_tokens = 30}, 0.2},
    [MEMORY] = {"memory", 256, 4096, {.clients = 80, .prompt_tokens = 120, .answer_tokens = 20}, 0.2},
    [CACHES] = {"caches",
                256,
                20480,
                {.clients = 48, .prompt_tokens = 150, .answer_tokens = 2, .turns = 20, .pause_s = 2},
                2.1},
};

static const struct rivalry {
    const char *name;
    uint64_t rival_tier, claimant_tier;
    unsigned claimant_tenant;
    bool is_batch;
    double least_share, most_share; /* the rival's */
} rivalries[] = {
    {"tiers", PROTO_TIER_FLEX, PROTO_TIER_PRIORITY, 1, false, ENOUGH / 9, 1 - ENOUGH * 8 / 9},
    {"tenants", PROTO_TIER_DEFAULT, PROTO_TIER_DEFAULT, 1, false, ENOUGH / 2, 1 - ENOUGH / 2},
    {"keys", PROTO_TIER_DEFAULT, PROTO_TIER_DEFAULT, 0, false, ENOUGH / 2, 1 - ENOUGH / 2},
    {"batches", PROTO_TIER_FLEX, PROTO_TIER_DEFAULT, 1, true, 0, 0.04},
};

struct cell {
    uint64_t seed;
    enum resource resource;
    const struct rivalry *rivalry;
    bool has_long_answers, is_proxied;
    bool are_alike; /* the claimant has the rival's answers */
    unsigned routers;
};

struct outcome {
    double ttft_s, share, work_s, gap_s;
    unsigned finished; /* by the rival */
};

/* The share of a replica's time for which the group had what is short. */
static double held_s(const struct got *got, enum resource resource)
{
    switch (resource) {
    case SLOTS:
        return WORLD_STEP_S * got->tokens / world.slots;
    case MEMORY:
        return WORLD_STEP_S * got->kv_tokens / world.pool_tokens;
    case CACHES: /* a conversation also has its room during its client's pause */
        return (WORLD_STEP_S * got->kv_tokens + limits[CACHES].load.pause_s * got->prompt_tokens) / world.pool_tokens;
    default:
        return WORLD_STEP_S * (got->prompt_tokens + got->tokens) / WORLD_STEP_TOKENS;
    }
}

static struct outcome play(const struct cell *cell, bool has_one_key)
{
    const struct limit *limit = &limits[cell->resource];
    const struct rivalry *rivalry = cell->rivalry;
    struct client_group *rival = &world.groups[RIVAL];
    struct client_group *claimant = &world.groups[CLAIMANT];
    struct outcome outcome = {0};
    world = (struct world){.seed = cell->seed,
                           .routers = cell->routers,
                           .is_proxied = cell->is_proxied,
                           .has_one_key = has_one_key,
                           .slots = limit->slots,
                           .pool_tokens = limit->pool_tokens,
                           .groups = {limit->load}};
    rival->tier = rivalry->rival_tier;
    rival->is_batch = rivalry->is_batch && !has_one_key;
    if (rival->is_batch && rival->turns > 0) { /* a line is as long as a mean turn, and never returns */
        rival->prompt_tokens *= rival->turns / 2;
        rival->turns = 0;
        rival->awaits_idle = true;
    }
    rival->routers = 3;
    rival->answer_tokens *= cell->has_long_answers ? 20 : 1;
    *claimant = (struct client_group){.tenant = rivalry->claimant_tenant,
                                      .tier = rivalry->claimant_tier,
                                      .first_router = 3,
                                      .prompt_tokens = 100,
                                      .answer_tokens = 20,
                                      .pause_s = 3};
    world_open();
    world_play(15);
    claimant->clients = 1;
    world_play(has_one_key ? 0 : SETTLE_S);
    outcome.ttft_s = world_ttft_s(CLAIMANT, 0.9);
    outcome.gap_s = claimant->got.longest_gap_s;

    claimant->clients = limit->load.clients;
    claimant->prompt_tokens = limit->load.prompt_tokens;
    claimant->answer_tokens = cell->are_alike ? rival->answer_tokens : limit->load.answer_tokens;
    claimant->turns = limit->load.turns;
    claimant->pause_s = limit->load.pause_s;
    world_play(SETTLE_S);
    outcome.gap_s = fmax(outcome.gap_s, rival->tier == claimant->tier ? rival->got.longest_gap_s : 0);
    world_forget();
    world_play(MEASURED_S * (cell->resource == CACHES ? 3 : 1)); /* a conversation lasts up to 150 s */
    const double all_s = held_s(&rival->got, cell->resource) + held_s(&claimant->got, cell->resource);
    outcome.share = held_s(&rival->got, cell->resource) / all_s;
    const double token_s = cell->resource == CACHES ? 0 : WORLD_TOKEN_S;
    outcome.work_s = all_s + token_s * (rival->got.prompt_tokens + rival->got.tokens + claimant->got.prompt_tokens +
                                        claimant->got.tokens);
    outcome.finished = rival->got.finished;
    world_close();
    world_forget();
    return outcome;
}

/* Cells that differ only in who competes have the same one. */
static struct outcome play_alike(struct cell cell, bool has_long_answers)
{
    static struct outcome known[8];
    cell.seed = cell.seed % 4 + (has_long_answers ? 4 : 0);
    cell.rivalry = &rivalries[1];
    cell.has_long_answers = has_long_answers;
    cell.are_alike = true;
    if (known[cell.seed].finished == 0) {
        known[cell.seed] = play(&cell, true);
    }
    return known[cell.seed];
}

/* A conversation that has ended keeps its room for a while, so short ones get less out of a cache. With one key the long ones would have
 * most of it. So each kind plays alone, and counts by its share. */
static struct outcome play_unshared(const struct cell *cell, double share)
{
    if (cell->resource != CACHES) {
        return play(cell, true);
    }
    struct outcome outcome = play_alike(*cell, cell->has_long_answers);
    outcome.work_s = 1 / (share / outcome.work_s + (1 - share) / play_alike(*cell, false).work_s);
    return outcome;
}

static bool check(bool holds, const char *rule)
{
    printf("%s", holds ? "" : rule);
    return holds;
}

/* The same agents get up to 7 % more or less done with another seed. So eight such cells are judged by their mean. */
static bool is_enough_work(const struct cell *cell, double ratio)
{
    static double sum;
    static unsigned count;
    if (cell->resource != CACHES) {
        return ratio >= 0.95;
    }
    sum = count++ % 8 == 0 ? ratio : sum + ratio;
    return ratio >= 0.95 - 0.07 && (count % 8 != 0 || sum / 8 >= 0.95);
}

bool rules_hold(uint64_t number)
{
    const struct cell cell = {.seed = number,
                              .resource = (enum resource)(number / 32 % 4),
                              .rivalry = &rivalries[number / 8 % 4],
                              .has_long_answers = number / 4 % 2 != 0,
                              .routers = number / 2 % 2 != 0 ? 4 : 1,
                              .is_proxied = number % 2 != 0};
    const struct rivalry *rivalry = cell.rivalry;
    const struct outcome got = play(&cell, false);
    const struct outcome unshared = play_unshared(&cell, got.share);
    const bool is_lent = rivalry->rival_tier == PROTO_TIER_FLEX;
    /* Another server ends the prompt that it has begun, and one more of an equal. */
    const double prompts = cell.is_proxied ? 2 - is_lent : 0;
    /* About a second: the step under way, the one in which it finds no memory, and its own. */
    const double lent_s = 3 * (WORLD_STEP_S + (WORLD_STEP_TOKENS * WORLD_TOKEN_S));
    const double ttft_s = (is_lent ? lent_s : 3.0) + prompts * limits[cell.resource].prompt_s;
    /* Streams that outgrow the memory are preempted whoever shares it, and the rival has half as much then. */
    const double gap_s = 15 + 2 * unshared.gap_s;
    printf("%3u %-7s %-7s %-5s %u %-5s: share %.2f, TTFT %5.2f s, gap %4.1f s, work %.2f", (unsigned)number,
           limits[cell.resource].name, rivalry->name, cell.has_long_answers ? "long" : "equal", cell.routers,
           cell.is_proxied ? "proxy" : "own", got.share, got.ttft_s, got.gap_s, got.work_s / unshared.work_s);
    bool holds = check(got.share >= rivalry->least_share && got.share <= rivalry->most_share, "  1: share");
    holds &= check(got.ttft_s <= ttft_s, "  2: TTFT");
    holds &= check(got.gap_s <= gap_s, "  2: gap");
    holds &= check(got.finished > 0 || rivalry->is_batch, "  2: finish");
    holds &= check(is_enough_work(&cell, got.work_s / unshared.work_s), "  3: work");
    printf("\n");
    (void)fflush(stdout);
    return holds;
}
