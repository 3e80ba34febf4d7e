/* period: see period.h. */
#include "traffic/period.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/settings.h"

void period_begin(struct period *period, const struct proto_view_model *model, const struct proto_status *status)
{
    *period = (struct period){.setup = 0};
    arena_init(&period->arena, SIZE_MAX);
    if (model == NULL) {
        return;
    }
    period->since_us = 1000000 * model->created_s;
    period->setup = settings_setup(model, model->version);
    for (const struct proto_status_row *row = status->rows; row < status->rows + status->rows_count; row++) {
        if (bytes_equal(row->model, model->name) && !row->is_retired && (row->on_trial || row->is_outdated)) {
            period->setup = 0; /* two versions serve */
        }
    }
}

static void begin_after(struct period *period, uint64_t time_us)
{
    period->since_us = MAX_OF(period->since_us, time_us);
}

static void end_after(struct period *period, uint64_t time_us)
{
    period->until_us = MAX_OF(period->until_us, time_us);
    if (period->length_us > 0) {
        begin_after(period, period->until_us - MIN_OF(period->length_us, period->until_us));
    }
}

/* Its router's clock was ahead then, and has been set back since. */
static bool is_ahead(const struct proto_shapes *told, uint64_t time_us)
{
    return told->now_us != 0 && time_us > told->now_us;
}

enum status period_take(struct period *period, struct period_source *source, struct bytes frame, struct error *error)
{
    const struct bytes kept = bytes_of(arena_dup(&period->arena, frame.data, frame.length), frame.length);
    struct proto_message page; /* its texts point into `kept` */
    const struct proto_shapes *told = &page.any.shapes;
    uint64_t ended_us = 0;
    if (proto_decode(kept, &period->arena, &page, NULL) != STATUS_OK || page.opcode != PROTO_SHAPES) {
        return error_set(error, STATUS_INVALID, "its response can't be read");
    }
    if (source->is_done || (source->before != 0 && told->before >= source->before)) {
        return STATUS_OK;
    }
    for (size_t i = 0; i < told->shapes_count; i++) {
        const struct proto_shape *shape = &told->shapes[i];
        if (is_ahead(told, shape->came_us)) {
            continue;
        }
        *ARRAY_PUSH(&period->shapes) = *shape;
        ended_us = shape->came_us + 1000 * shape->total_ms;
        if (period->setup != 0 && shape->setup != 0 && shape->setup != period->setup) {
            begin_after(period, ended_us);
        }
    }
    source->room_bytes -= MIN_OF(frame.length, source->room_bytes);
    source->before = told->before;
    const bool is_cut = told->before != 0 ? source->room_bytes == 0 : is_ahead(told, told->complete_since_us);
    const uint64_t complete_us = is_ahead(told, told->complete_since_us) ? 0 : told->complete_since_us;
    begin_after(period, is_cut ? ended_us : complete_us);
    end_after(period, told->now_us);
    source->is_done = told->before == 0 || ended_us <= period->since_us;
    return STATUS_OK;
}

static int by_arrival(const void *left, const void *right)
{
    return array_compare_u64(&((const struct proto_shape *)left)->came_us,
                             &((const struct proto_shape *)right)->came_us);
}

void period_end(struct period *period, uint64_t wall_us)
{
    size_t kept = 0;
    end_after(period, period->until_us == 0 ? wall_us : 0);
    period->until_us = MAX_OF(period->until_us, period->since_us + 1);
    if (period->shapes.count > 0) {
        qsort(period->shapes.items, period->shapes.count, sizeof(struct proto_shape), by_arrival);
    }
    for (size_t i = 0; i < period->shapes.count; i++) {
        const struct proto_shape shape = period->shapes.items[i];
        if (shape.came_us < period->since_us) {
            continue;
        }
        period->shapes.items[kept++] = shape;
        if (!shape.was_bought) {
            *ARRAY_PUSH(&period->served) = shape;
        }
    }
    period->shapes.count = kept;
}

double period_seconds(const struct period *period)
{
    return (double)(period->until_us - period->since_us) / 1e6;
}

void period_free(struct period *period)
{
    ARRAY_FREE(&period->shapes);
    ARRAY_FREE(&period->served);
    arena_free(&period->arena);
}
