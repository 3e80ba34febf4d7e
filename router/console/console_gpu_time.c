/* console_gpu_time: see console_gpu_time.h. */
#include "router/console/console_gpu_time.h"

void console_gpu_time_begin(struct console_gpu_time *it, const struct proto_view_model *model,
                            const struct proto_status *status)
{
    period_begin(&it->period, model, status);
    it->holder = model != NULL ? gpu_holder_of(model, status) : it->holder;
}

void console_gpu_time_write(struct console_gpu_time *it, uint64_t wall_us, struct json_writer *json)
{
    struct gpu_time time;
    period_end(&it->period, wall_us);
    gpu_time_find(&it->holder, &it->period, &time);
    json_add_count(json, "since_s", it->period.since_us / 1000000);
    json_add_count(json, "requests", it->period.served.count);
    json_add_fixed(json, "held_s", time.held_s, 3);
    json_begin_array(json, "parts");
    for (enum gpu_part part = 0; part < PARTS; part++) {
        json_begin_object(json, NULL);
        json_add_text(json, "name", gpu_part_words[part].name);
        json_add_text(json, "what", gpu_part_words[part].what);
        json_add_fixed(json, "seconds", time.parts[part].seconds, 3);
        json_add_text(json, "tenant", time.parts[part].tenant);
        json_end(json);
    }
    json_end(json);
}
