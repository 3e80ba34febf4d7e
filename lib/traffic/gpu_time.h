/* traffic/gpu_time: where a model's GPU time went, in parts that add up to what its replicas held. Nothing is simulated.
 *
 * A replica is busy while it has a request, and otherwise idle. Of the busy time, each prompt takes what its computed tokens cost at the
 * replicas' rated speed, corrected by the prompts that found a replica idle. The answers share the rest by their tokens. A request's time then goes to the first of these that fits:
 *
 *   LEFT       all of it     its client left before the end
 *   ANSWERED   all of it     the same question got the same answer within the hour before
 *   COMPUTED   of a prompt   what an earlier prompt began with, and the cache did not have
 *   ALIKE      of a prompt   blocks that an earlier prompt had after another beginning
 *   USEFUL     the rest
 *
 * Times are in seconds of one replica. Pure. */
#ifndef SHOAL_TRAFFIC_GPU_TIME_H
#define SHOAL_TRAFFIC_GPU_TIME_H

#include "sched/rating.h"
#include "traffic/period.h"

enum gpu_part { PART_IDLE, PART_COMPUTED, PART_ALIKE, PART_ANSWERED, PART_LEFT, PART_USEFUL, PARTS };

struct gpu_part_words {
    const char *name; /* in JSON */
    const char *what;
};
extern const struct gpu_part_words gpu_part_words[PARTS];

/* A model. */
struct gpu_holder {
    struct rating_work prices_s; /* the mean of its replicas' ratings */
    uint32_t replicas_least;     /* that it keeps without requests, */
    double rests_after_s;        /* once it has had none for so long */
};

struct gpu_time {
    double held_s;
    double quiet_s; /* of the idle time, what it would not hold if it rested */
    struct gpu_share {
        double seconds;
        char tenant[65], key[13]; /* behind more than half of it; "": none is */
    } parts[PARTS];
};

struct gpu_holder gpu_holder_of(const struct proto_view_model *model, const struct proto_status *status);
void gpu_time_find(const struct gpu_holder *holder, const struct period *period, struct gpu_time *out);
/* What the tokens of a prompt cost that were not cached. */
double gpu_time_of_prompt(const struct rating_work *prices_s, const struct proto_shape *shape);

#endif
