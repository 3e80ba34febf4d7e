/* sched/release/rollout: the steps by which a new version of a model earns its traffic.
 *
 *   LOADING ──▶ GOLDEN ──▶ SHADOW ──▶ CANARY ──▶ … ──▶ CANARY ──▶ ALL ──▶ done
 *      └──────────┴──────────┴──────────┴── a failed gate, or abort ──▶ rolled back
 *
 * A policy may leave out any phase between the first and the last. Each step goes from PENDING over RUNNING to a verdict. A
 * step that has passed stays in effect, and can still fail, until the next one has its replicas. The old version keeps all of
 * its own until ALL, which is an ordinary rolling change (place_roll.c).
 *
 * rollout_apply is the state machine, which the log replicates. rollout_decide is the leader's part: it reads only the state and
 * what routers and engines report, so any leader can go on. Shares are in thousandths. Pure. */
#ifndef SHOAL_SCHED_RELEASE_ROLLOUT_H
#define SHOAL_SCHED_RELEASE_ROLLOUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "sched/release/sequential_test.h"

enum {
    ROLLOUT_SHARE_ALL = 1000,
    ROLLOUT_CANARIES_MAX = 8,
    ROLLOUT_STEPS_MAX = ROLLOUT_CANARIES_MAX + 4,
    ROLLOUT_LABEL_BYTES = 24,
    ROLLOUT_SHADOWS_DEFAULT = 30,
    ROLLOUT_HOLD_AFTER_S = 30, /* a step's traffic is not judged before */
    ROLLOUT_PATIENCE_S = 1800  /* a verdict that is further away holds the rollout */
};

/* The numbers of these three are part of the protocol and of the log. */
enum rollout_phase { ROLLOUT_LOADING, ROLLOUT_GOLDEN, ROLLOUT_SHADOW, ROLLOUT_CANARY, ROLLOUT_ALL };
enum rollout_outcome {
    ROLLOUT_PENDING,
    ROLLOUT_RUNNING,
    ROLLOUT_PASSED,
    ROLLOUT_SKIPPED, /* by an operator */
    ROLLOUT_FAILED,
    ROLLOUT_ABORTED
};
enum rollout_event {
    ROLLOUT_STAY,
    /* The leader's: */
    ROLLOUT_PASS,
    ROLLOUT_FAIL,
    ROLLOUT_ADVANCE,
    ROLLOUT_ASSIGN, /* another router runs the golden set */
    /* An operator's: */
    ROLLOUT_PAUSE,
    ROLLOUT_RESUME,
    ROLLOUT_SKIP,    /* the current step needs no verdict */
    ROLLOUT_PROMOTE, /* no step does */
    ROLLOUT_ABORT
};

struct rollout_step {
    enum rollout_phase phase;
    uint32_t share; /* SHADOW: of requests that are copied; CANARY: that the new version answers */
    enum rollout_outcome outcome;
};

struct rollout {
    struct rollout_step steps[ROLLOUT_STEPS_MAX];
    uint32_t count;
    uint32_t at;    /* the step in effect */
    bool is_paused; /* it does not advance; its gates still judge */
};

/* ---- policies ---- */

/* "5%", "0.5%" or "0.05", in thousandths. Returns what is wrong with the text, or NULL. */
const char *rollout_read_share(struct bytes text, uint32_t *out);
/* "0.25", in thousandths. */
const char *rollout_read_decimal(struct bytes text, uint32_t *out);

/* A rollout at its first step. `shadow` is a share, and `canary` rising shares such as "10%,50%"; empty: none. A last one of
 * 100 % is ALL, which every rollout ends with. Returns what is wrong with a text, or NULL. */
const char *rollout_plan(struct rollout *out, bool has_golden, struct bytes shadow, struct bytes canary);

/* ---- the state machine ---- */

/* Returns why the event does not apply, having changed nothing, or NULL. */
const char *rollout_apply(struct rollout *rollout, enum rollout_event event);

static inline const struct rollout_step *rollout_step(const struct rollout *rollout)
{
    return &rollout->steps[rollout->at];
}
bool rollout_is_back(const struct rollout *rollout);
bool rollout_is_done(const struct rollout *rollout);
/* Both versions stand side by side, and the gates decide. */
bool rollout_is_judging(const struct rollout *rollout);
/* The replicas that the new version needs now, of a model that wants `replicas`. */
uint32_t rollout_replicas(const struct rollout *rollout, uint32_t replicas);
/* The most that it needs while the old version has all of its own. */
uint32_t rollout_replicas_max(const struct rollout *rollout, uint32_t replicas);

const char *rollout_phase_name(enum rollout_phase phase);
void rollout_label(const struct rollout_step *step, char out[ROLLOUT_LABEL_BYTES]); /* "golden", "canary 10%" */
const char *rollout_outcome_name(enum rollout_outcome outcome);

/* ---- the leader ---- */

struct rollout_look {
    enum sequential_result verdict; /* of the step in effect */
    bool has_replicas;              /* rollout_replicas of the new version serve */
    bool needs_runner;              /* no router runs the golden set, and one could */
};
enum rollout_event rollout_decide(const struct rollout *rollout, const struct rollout_look *look);
/* Whether a step that has seen `seen` requests in `elapsed_s`, and lacks `missing` more, has too little traffic. */
bool rollout_is_starved(uint64_t seen, uint64_t missing, uint64_t elapsed_s);

#endif
