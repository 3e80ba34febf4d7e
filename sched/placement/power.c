/* sched/placement/power.c: see power.h. */
#include "sched/placement/power.h"

#include "base/check.h"

static void enter(struct power_clocks *clocks, enum power_state state, uint64_t now_us)
{
    if (!clocks->has_begun || clocks->state == POWER_AWAKE) {
        clocks->was_silent = clocks->is_off = clocks->stayed_on = false;
        clocks->off_us = now_us;
    }
    clocks->has_begun = true;
    clocks->state = state;
    clocks->state_us = clocks->spare_us = now_us;
    clocks->on_us = clocks->again_us = 0;
    clocks->is_queued = false;
    clocks->failures = 0;
}

static enum power_switch if_due(const struct power_clocks *clocks, enum power_switch run, uint64_t now_us)
{
    return !clocks->is_running && now_us >= clocks->again_us ? run : POWER_KEEP;
}

/* Of a node that is not awake, and has not fallen silent yet. */
static struct power_verdict shut_down(const struct power_config *config, struct power_clocks *clocks,
                                      const struct power_facts *facts, uint64_t now_us)
{
    if (facts->is_heard && !clocks->is_running &&
        (clocks->failures >= POWER_FAILURES_MAX || now_us - clocks->off_us >= config->timeout_us)) {
        clocks->stayed_on = true;
        return (struct power_verdict){.state = POWER_AWAKE};
    }
    return (struct power_verdict){facts->state,
                                  facts->is_heard && !clocks->is_off ? if_due(clocks, POWER_OFF, now_us) : POWER_KEEP};
}

static struct power_verdict boot(const struct power_config *config, const struct power_clocks *clocks, uint64_t now_us)
{
    if (clocks->on_us != 0 && !clocks->is_queued &&
        (clocks->failures >= POWER_FAILURES_MAX || now_us - clocks->on_us >= config->timeout_us)) {
        return (struct power_verdict){.state = POWER_STUCK};
    }
    return (struct power_verdict){POWER_WAKING, if_due(clocks, POWER_ON, now_us)};
}

struct power_verdict power_step(const struct power_config *config, struct power_clocks *clocks,
                                const struct power_facts *facts, uint64_t now_us)
{
    const bool is_handed_back = !facts->is_auto && (clocks->was_auto || facts->state == POWER_ASLEEP);
    clocks->was_auto = facts->is_auto;
    if (!clocks->has_begun || clocks->state != facts->state) {
        enter(clocks, facts->state, now_us);
    }
    if (facts->state == POWER_AWAKE) {
        clocks->spare_us = facts->is_auto && facts->is_spare ? clocks->spare_us : now_us;
        return (struct power_verdict){.state =
                                          now_us - clocks->spare_us >= config->idle_us ? POWER_ASLEEP : POWER_AWAKE};
    }
    clocks->was_silent = clocks->was_silent || facts->is_silent;
    if (facts->is_heard && (clocks->was_silent || facts->has_new_agent)) {
        clocks->booted_us = clocks->on_us != 0 ? now_us - clocks->on_us : clocks->booted_us;
        return (struct power_verdict){.state = POWER_AWAKE};
    }
    if (is_handed_back && facts->state != POWER_WAKING) { /* operators expect a node of their own to be on */
        return (struct power_verdict){.state = POWER_WAKING};
    }
    return !clocks->was_silent            ? shut_down(config, clocks, facts, now_us)
           : facts->state == POWER_WAKING ? boot(config, clocks, now_us)
                                          : (struct power_verdict){.state = facts->state};
}

void power_started(struct power_clocks *clocks, enum power_switch run, uint64_t now_us)
{
    clocks->is_running = true;
    if (run == POWER_ON && clocks->on_us == 0) {
        clocks->on_us = now_us;
        clocks->failures = 0;
    }
}

void power_ended(struct power_clocks *clocks, enum power_switch run, bool has_succeeded, uint64_t now_us)
{
    clocks->on_us = clocks->is_queued ? now_us : clocks->on_us;
    clocks->is_running = clocks->is_queued = false;
    clocks->is_off = clocks->is_off || (run == POWER_OFF && has_succeeded);
    clocks->failures = has_succeeded ? 0 : clocks->failures + 1;
    clocks->again_us = now_us + (!has_succeeded ? POWER_RETRY_US : run == POWER_ON ? POWER_REPEAT_US : 0);
}

void power_queued(struct power_clocks *clocks, uint64_t now_us)
{
    clocks->is_queued = clocks->state == POWER_WAKING && clocks->on_us != 0;
    clocks->on_us = clocks->is_queued ? now_us : clocks->on_us;
}

bool power_is_passed_over(const struct power_config *config, const struct power_clocks *clocks, uint64_t now_us)
{
    if (clocks->is_queued) {
        return now_us - clocks->state_us >= config->timeout_us;
    }
    return clocks->state == POWER_STUCK &&
           now_us - clocks->state_us < MAX_OF(config->idle_us, (uint64_t)POWER_PASSED_OVER_MIN_US);
}

uint64_t power_left_us(const struct power_clocks *clocks, uint64_t boot_us, uint64_t now_us)
{
    boot_us = boot_us != 0 ? boot_us : POWER_BOOT_GUESS_US;
    return boot_us - MIN_OF(boot_us, clocks->on_us != 0 ? now_us - clocks->on_us : 0);
}
