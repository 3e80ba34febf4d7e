/* sickness: see sickness.h. */
#include "sched/sickness.h"

#include <stddef.h>

/* One request can cause crashes, so they are only a doubt until the host is proven at fault. */
/* clang-format off */
const struct sickness_rule sickness_rules[SICKNESS_COUNT] = {
    /*                        name           use                    grade         severity  state        routers caches */
    [SICKNESS_NONE]        = {"",            SICKNESS_USE_ALWAYS,   SICKNESS_SOUND,     0, NULL,          false, false},
    [SICKNESS_CUT_OFF]     = {"cut off",     SICKNESS_USE_ALWAYS,   SICKNESS_DOUBTED,   1, NULL,          false, false},
    [SICKNESS_SLOW]        = {"slow",        SICKNESS_USE_IF_BUSY,  SICKNESS_DOUBTED,   2, "sick",        true,  false},
    [SICKNESS_CRASHES]     = {"crashing",    SICKNESS_USE_IF_BUSY,  SICKNESS_DOUBTED,   3, NULL,          false, false},
    [SICKNESS_BAD_HOST]    = {"bad host",    SICKNESS_USE_IF_BUSY,  SICKNESS_BROKEN,    4, NULL,          false, false},
    [SICKNESS_FAILING]     = {"failing",     SICKNESS_USE_IF_ALONE, SICKNESS_BROKEN,    5, "sick",        true,  false},
    [SICKNESS_UNREACHABLE] = {"unreachable", SICKNESS_USE_ALWAYS,   SICKNESS_UNREACHED, 6, "unreachable", false, false},
    [SICKNESS_WORSE]       = {"worse",       SICKNESS_USE_NEVER,    SICKNESS_BROKEN,    7, "sick",        false, false},
    [SICKNESS_WRONG]       = {"wrong",       SICKNESS_USE_NEVER,    SICKNESS_BROKEN,    8, "sick",        true,  true},
};
/* clang-format on */
