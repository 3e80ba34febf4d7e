/* sched/placement/power: when a node is switched off, and how it is switched on again. Pure.
 *
 *   AWAKE ── empty for the idle time ──▶ ASLEEP ── sched/placement/place needs it ──▶ WAKING ── no heartbeat in time ──▶ STUCK
 *     ▲──────────────────────────────────────┴──── its agent is back ─────────┴────────────────────────────────┘
 *
 * The state is in the log before the operator's program runs, so a new leader goes on from there and may run it again. A
 * machine that is shutting down still sends heartbeats and would ignore "on". So a node is only switched on once it has been
 * silent, and is only back when it is heard after that, or with a new agent. One that never falls silent is back, too: switching
 * it off has failed. A stuck node is passed over for the idle time, and may then be tried again.
 *
 * A WAKING node may be queued: a batch scheduler has yet to give it a machine. Its time to boot begins when that ends. It never
 * gets stuck in the queue, but after the timeout placement looks elsewhere. */
#ifndef SHOAL_SCHED_PLACEMENT_POWER_H
#define SHOAL_SCHED_PLACEMENT_POWER_H

#include <stdbool.h>
#include <stdint.h>

enum {
    POWER_FAILURES_MAX = 3, /* of the program, in a row */
    POWER_RETRY_US = 1000000,
    POWER_REPEAT_US = 30000000, /* "on", until the node is back */
    POWER_PASSED_OVER_MIN_US = 60000000,
    POWER_BOOT_GUESS_US = 30000000 /* of a node that has never been woken */
};

struct power_config {
    uint64_t idle_us;
    uint64_t timeout_us; /* for a machine to shut down, or to boot */
};

enum power_state { POWER_AWAKE, POWER_ASLEEP, POWER_WAKING, POWER_STUCK };
enum power_switch { POWER_KEEP, POWER_ON, POWER_OFF };

/* One node's current state. */
struct power_facts {
    enum power_state state;
    bool is_auto;
    bool is_spare;            /* it runs nothing, and nothing else keeps it on */
    bool is_heard, is_silent; /* just now; for so long that it would be down */
    bool has_new_agent;       /* since it went to sleep */
};

/* A leader's own. Zeroed at first. */
struct power_clocks {
    bool has_begun, was_auto;
    bool was_silent; /* since it went to sleep */
    bool is_running; /* the program */
    bool is_queued;  /* as "on" said last */
    bool is_off;     /* "off" has succeeded */
    bool stayed_on;  /* it is back because it could not be switched off */
    unsigned failures;
    enum power_state state;
    uint64_t state_us;
    uint64_t spare_us;  /* since when it has been spare without a break */
    uint64_t off_us;    /* it went to sleep */
    uint64_t on_us;     /* "on" ran for the first time; 0: not yet */
    uint64_t again_us;  /* the program does not run before */
    uint64_t booted_us; /* how long it last took to wake; 0: not measured */
};

struct power_verdict {
    enum power_state state; /* the state that the node should have */
    enum power_switch run;  /* the program, now; then power_started, and later power_ended */
};

struct power_verdict power_step(const struct power_config *config, struct power_clocks *clocks,
                                const struct power_facts *facts, uint64_t now_us);
void power_started(struct power_clocks *clocks, enum power_switch run, uint64_t now_us);
void power_ended(struct power_clocks *clocks, enum power_switch run, bool has_succeeded, uint64_t now_us);
/* After power_ended. */
void power_queued(struct power_clocks *clocks, uint64_t now_us);

/* Whether placement must not count on it. */
bool power_is_passed_over(const struct power_config *config, const struct power_clocks *clocks, uint64_t now_us);
/* Until a node that is not awake would be, if it took `boot_us` last time (0: not known). */
uint64_t power_left_us(const struct power_clocks *clocks, uint64_t boot_us, uint64_t now_us);

#endif
