/* sim/fluid: a fleet of equal replicas as a fluid, in ticks of half a second, at a fixed size or under a scaling policy.
 *
 * A day's load takes milliseconds, whatever its number of requests. Steps take what sched/cost says. Prompts wait in one
 * queue, for FLUID_WAIT_MAX_S at most, and are computed in what full steps leave them; the rest of the time is decode
 * steps. A prompt starts only while there are batch slots and KV blocks for it. There is no routing and no chance: a fleet
 * that is far from full has no queue here. A replica is paid for from when it is asked for until 5 s after it was given up.
 * Pure. */
#ifndef SHOAL_SIM_FLUID_H
#define SHOAL_SIM_FLUID_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "proto/schedule.h"
#include "sched/cost.h"

#define FLUID_TICK_S     0.5
#define FLUID_WAIT_MAX_S 30.0

enum { FLUID_REPLICAS_MAX = 4096, FLUID_TICKS_MAX = 2 * 86400 * 62 };

/* The sums of the requests that came in one tick. */
struct fluid_tick {
    float requests;
    float prompt_tokens, new_tokens;
    float warm_token_s;               /* as in sim/workload */
    float computed_tokens, kv_tokens; /* of the prompts, without what is cached: the terms of sched/cost */
};

/* Zero is an empty load. */
struct fluid_load {
    struct fluid_tick *ticks;
    size_t count, capacity;
};

/* False: it comes after FLUID_TICKS_MAX ticks. */
bool fluid_load_add(struct fluid_load *load, double at_s, uint32_t prompt_tokens, uint32_t cached_tokens,
                    uint32_t new_tokens, double warm_token_s);
void fluid_load_free(struct fluid_load *load);

struct fluid_replica {
    struct cost_model cost;
    uint32_t step_tokens; /* that one step computes at most */
    uint32_t slots;       /* streams that run at once */
    uint64_t pool_tokens; /* of KV memory; 0: no limit */
    double start_s;
};

enum fluid_policy {
    FLUID_FIXED,       /* `target` replicas */
    FLUID_SHOAL,       /* sched/placement/scale; it has no target */
    FLUID_HPA,         /* Kubernetes' horizontal pod autoscaler, at `target` open requests a replica */
    FLUID_KNATIVE,     /* Knative's pod autoscaler, at `target` open requests a replica */
    FLUID_KNATIVE_RATE /* the same, at `target` requests a second a replica */
};

struct fluid_config {
    struct fluid_replica replica;
    double wait_s; /* a request is in time if its prompt is taken up within so long */
    enum fluid_policy policy;
    double target;
    double window_s;                     /* how long the policy waits before it shrinks; 0: its own default */
    bool steps_down;                     /* FLUID_HPA: it gives up one replica and 5 % a minute at most */
    uint32_t replicas_min, replicas_max; /* 0: 1, and FLUID_REPLICAS_MAX */
    const struct schedule *schedule;     /* FLUID_SHOAL: narrows that range; NULL: none */
    uint32_t week_s;                     /* at which the load begins */
};

struct fluid_result {
    double replicas_mean; /* that were paid for */
    uint32_t replicas_peak;
    double in_time;                   /* share of the requests */
    double step_mean_s;               /* time between a stream's tokens, over all tokens */
    double starts_per_h, turns_per_h; /* of replicas; changes between growing and shrinking */
    double prefill_peak, decode_peak; /* the most work of any minute, in replicas: the token terms of sched/cost */
    double kv_peak, slots_peak;       /* the most that streams held, in replicas' worth */
};

/* A policy begins with the size that the first minute needs. */
void fluid_run(const struct fluid_load *load, const struct fluid_config *config, struct fluid_result *out);
/* The fewest fixed replicas with which at least the share `in_time` of the requests is in time, and in *out that run;
 * 0: not even replicas_max are enough. */
uint32_t fluid_best_fixed(const struct fluid_load *load, const struct fluid_config *config, double in_time,
                          struct fluid_result *out);
/* Sets the target, window and steps_down of another autoscaler's policy to those that pay least while the share `in_time` of the requests
 * is in time, or else to those with the most in time; *out is that run. Takes up to 60 runs. */
void fluid_tune(const struct fluid_load *load, struct fluid_config *config, double in_time, struct fluid_result *out);

#endif
