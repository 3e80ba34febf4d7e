/* sim/fluid_tune.c: the best setting of another autoscaler for a load, in hindsight; see fluid.h. With those policies a lower
 * target does not always mean more replicas, so it tries a coarse grid, and then a fine one around the best. */
#include <math.h>

#include "base/check.h"
#include "sim/fluid.h"

enum { COARSE_TARGETS = 12, FINE_BELOW = 2, FINE_ABOVE = 9 };

#define FINE_FACTOR 1.06

struct search {
    const struct fluid_load *load;
    double in_time;
    struct fluid_config *best;
    struct fluid_result *result;
};

static void try_setting(const struct search *search, double target, double window_s, bool steps_down)
{
    struct fluid_config config = *search->best;
    struct fluid_result result;
    config.target = target;
    config.window_s = window_s;
    config.steps_down = steps_down;
    fluid_run(search->load, &config, &result);
    if (search->result->in_time < search->in_time
            ? result.in_time > search->result->in_time
            : result.in_time >= search->in_time && result.replicas_mean < search->result->replicas_mean) {
        *search->best = config;
        *search->result = result;
    }
}

/* The requests a second that a replica could do if its steps had no base time. */
static double rate_max(const struct fluid_load *load, const struct cost_model *cost)
{
    double requests = 0, work_s = 0;
    for (const struct fluid_tick *tick = load->ticks; tick < load->ticks + load->count; tick++) {
        requests += tick->requests;
        work_s += cost->token_s * (tick->computed_tokens + tick->new_tokens) + cost->kv_token_s * tick->kv_tokens;
    }
    return work_s > 0 ? requests / work_s : 1;
}

void fluid_tune(const struct fluid_load *load, struct fluid_config *config, double in_time, struct fluid_result *out)
{
    static const double windows_s[] = {0, 300, 1800}; /* Knative's default, Kubernetes' default, and a long one */
    const struct search search = {load, in_time, config, out};
    const bool is_by_rate = config->policy == FLUID_KNATIVE_RATE;
    const double most = is_by_rate ? rate_max(load, &config->replica.cost) : config->replica.slots;
    const double least = is_by_rate ? most / 200 : 0.25;
    *out = (struct fluid_result){.in_time = -1};
    for (size_t i = config->policy == FLUID_HPA ? 1 : 0; i < COUNT_OF(windows_s); i++) {
        for (int step = 0; step < COARSE_TARGETS; step++) {
            const double target = least * pow(most / least, step / (COARSE_TARGETS - 1.0));
            try_setting(&search, target, windows_s[i], false);
            if (config->policy == FLUID_HPA) {
                try_setting(&search, target, windows_s[i], true);
            }
        }
    }
    const double coarse = config->target;
    for (int step = -FINE_BELOW; step <= FINE_ABOVE; step++) {
        try_setting(&search, coarse * pow(FINE_FACTOR, step), config->window_s, config->steps_down);
    }
}
