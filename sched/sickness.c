/* sickness: see sickness.h. */
#include "sched/sickness.h"

const struct sickness_rule sickness_rules[SICKNESS_COUNT] = {
    [SICKNESS_NONE] = {.name = "", .use = SICKNESS_USE_ALWAYS},
    [SICKNESS_SLOW] = {.name = "slow", .use = SICKNESS_USE_IF_BUSY, .is_found_by_routers = true},
    [SICKNESS_CRASHES] = {.name = "crashing", .use = SICKNESS_USE_IF_BUSY},
    [SICKNESS_FAILING] = {.name = "failing", .use = SICKNESS_USE_IF_ALONE, .is_found_by_routers = true},
    [SICKNESS_UNREACHABLE] = {.name = "unreachable", .use = SICKNESS_USE_ALWAYS}, /* by a router that does reach it */
    [SICKNESS_WRONG] = {.name = "wrong", .use = SICKNESS_USE_NEVER, .is_found_by_routers = true, .ends_caches = true},
};
