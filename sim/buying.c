/* buying: see buying.h. */
#include "sim/buying.h"

#include <math.h>

#include "traffic/gpu_time.h"

#define USED_MOST    0.85 /* of the replicas' time, since they are never evenly full */
#define TARGET_SHARE 0.8  /* at which routers overflow the default tier */

/* The streams of a full batch. */
static double batch_of(const struct buying_question *question)
{
    double tokens = 1;
    for (const struct proto_shape *shape = question->shapes; shape < question->shapes + question->count; shape++) {
        tokens += (double)(shape->prompt_tokens + shape->output_tokens);
    }
    return fmax(fmin(question->fleet.slots, (double)question->fleet.pool_tokens * (double)question->count / tokens), 1);
}

static double work_of(const struct rating_work *prices_s, const struct proto_shape *shape, double batch)
{
    const double written = (double)shape->output_tokens;
    const double context = (double)shape->prompt_tokens + written / 2;
    return gpu_time_of_prompt(prices_s, shape) +
           written * (prices_s->of[RATING_STEPS] / batch + prices_s->of[RATING_DECODE_TOKENS] +
                      context * prices_s->of[RATING_DECODE_KV]);
}

struct buying buying_with(const struct buying_question *question, uint32_t replicas)
{
    const struct proto_shape *end = question->shapes + question->count;
    const double batch = batch_of(question);
    struct buying bought = {0};
    double mean_s = 0;
    double queue_s = 0;
    for (const struct proto_shape *shape = question->shapes; shape < end; shape++) {
        mean_s += work_of(&question->fleet.prices_s, shape, batch) / (double)question->count;
    }
    const double room_s = replicas * (TARGET_SHARE * question->ttft_s + batch * mean_s / 2);
    for (const struct proto_shape *shape = question->shapes, *last = shape; shape < end; last = shape++) {
        queue_s = fmax(queue_s - USED_MOST * replicas * (double)(shape->came_us - last->came_us) / 1e6, 0);
        if (queue_s < room_s) {
            queue_s += work_of(&question->fleet.prices_s, shape, batch);
            continue;
        }
        const struct provider_count count = {
            .input = shape->prompt_tokens, .cached = shape->cached_tokens, .output = shape->output_tokens};
        bought.share += 1 / (double)question->count;
        bought.amount += (double)provider_cost(&question->price, count);
    }
    return bought;
}
