/* sched/placement/health.c: see health.h. A node that was never heard counts as silent since the leader's begin, so that a new
 * leader gives everybody the same time that it gives itself. */
#include "sched/placement/health.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"

struct health_verdict health_judge(const struct health_config *config, struct health_node *nodes, size_t nodes_count,
                                   uint64_t leading_since_us, uint64_t now_us)
{
    struct health_verdict verdict = {0};
    size_t believed = 0;
    for (size_t i = 0; i < nodes_count; i++) {
        struct health_node *node = &nodes[i];
        uint64_t since_us = MAX_OF(node->heard_us, leading_since_us);
        uint64_t silence_us = now_us > since_us ? now_us - since_us : 0;
        bool heard = node->heard_us >= leading_since_us && node->heard_us != 0;
        if (node->logged_down) {
            node->state = heard && silence_us < config->suspect_after_us ? HEALTH_UP : HEALTH_DOWN;
            continue;
        }
        believed++;
        node->state = silence_us >= config->down_after_us      ? HEALTH_DOWN
                      : silence_us >= config->suspect_after_us ? HEALTH_SUSPECT
                                                               : HEALTH_UP;
        verdict.silent += node->state != HEALTH_UP;
    }
    verdict.frozen = verdict.silent > 1 && verdict.silent * 3 > believed;
    for (size_t i = 0; verdict.frozen && i < nodes_count; i++) {
        if (!nodes[i].logged_down && nodes[i].state == HEALTH_DOWN) {
            nodes[i].state = HEALTH_SUSPECT;
        }
    }
    return verdict;
}

void health_returned(struct health_flaps *flaps, uint64_t now_us)
{
    flaps->returns = now_us >= flaps->held_until_us + HEALTH_CALM_US ? 1 : flaps->returns + 1;
    uint64_t hold_us = flaps->returns > 1 ? HEALTH_HOLD_FIRST_US : 0;
    for (unsigned i = 2; i < flaps->returns && hold_us < HEALTH_HOLD_MAX_US; i++) {
        hold_us *= 2;
    }
    flaps->held_until_us = now_us + MIN_OF(hold_us, (uint64_t)HEALTH_HOLD_MAX_US);
}

uint32_t health_replica_id(const char *name, uint64_t epoch)
{
    return (uint32_t)hash_xx64(name, strlen(name), epoch);
}
