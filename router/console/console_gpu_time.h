/* router/console/console_gpu_time: where a model's GPU time went (traffic/gpu_time), for the console.
 *
 * It is computed in the router's loop, so it judges only the newest CONSOLE_RECORD_BYTES of all routers' records. That is about 15,000
 * short requests, or 1,000 with 100,000 tokens each. Pure. */
#ifndef SHOAL_ROUTER_CONSOLE_CONSOLE_GPU_TIME_H
#define SHOAL_ROUTER_CONSOLE_CONSOLE_GPU_TIME_H

#include "base/json/writer.h"
#include "traffic/gpu_time.h"
#include "traffic/period.h"

enum { CONSOLE_RECORD_BYTES = 1 << 20 };

/* Zeroed, it can be freed. */
struct console_gpu_time {
    struct period period; /* the caller adds the pages */
    struct gpu_holder holder;
};

/* `model` NULL: there is none of that name, so it has held nothing. */
void console_gpu_time_begin(struct console_gpu_time *it, const struct proto_view_model *model,
                            const struct proto_status *status);
/* The members "since_s", "requests", "held_s" and "parts". */
void console_gpu_time_write(struct console_gpu_time *it, uint64_t wall_us, struct json_writer *json);

#endif
