/* lanes: see lanes.h. */
#include "router/batches/lanes.h"

#include "base/mem.h"

enum { STALLED_US = 1000000 };

static size_t bytes_of_line(const struct batch_line *line)
{
    return sizeof(*line) + line->custom_id.length + line->body.length;
}

void lane_push(struct lane *lane, struct batch_line *line)
{
    list_push_back(&lane->lines, &line->node);
    lane->bytes += bytes_of_line(line);
}

struct batch_line *lane_pop(struct lane *lane)
{
    if (list_empty(&lane->lines)) {
        return NULL;
    }
    struct batch_line *line = LIST_ENTRY(lane->lines.next, struct batch_line, node);
    list_remove(&line->node);
    lane->bytes -= bytes_of_line(line);
    return line;
}

struct batch_line *lanes_pop(struct lanes *lanes)
{
    struct batch_line *line = NULL;
    for (size_t i = 0; i < lanes->count && line == NULL; i++) {
        line = lane_pop(lanes->list[i]);
    }
    return line;
}

void lanes_add(struct lanes *lanes, struct batch_line *line)
{
    size_t i = 0;
    while (i < lanes->count && i + 1 < BATCH_MODELS_MAX && strcmp(lanes->list[i]->model, line->model) != 0) {
        i++;
    }
    if (i == lanes->count) {
        lanes->list[lanes->count++] = mem_new(struct lane);
        memcpy(lanes->list[i]->model, line->model, sizeof(line->model));
        list_init(&lanes->list[i]->lines);
    }
    if (lanes->list[i]->bytes >= LANES_BYTES_MAX / lanes->count) {
        lanes->list[i]->has_dropped = true;
        batch_line_free(line);
        return;
    }
    lanes->taken[line->index / 8] |= (uint8_t)(1U << line->index % 8);
    list_remove(&line->node);
    lane_push(lanes->list[i], line);
}

void lanes_drop(struct lanes *lanes)
{
    for (size_t i = 0; i < lanes->count; i++) {
        for (struct batch_line *line; (line = lane_pop(lanes->list[i])) != NULL;) {
            lanes->taken[line->index / 8] &= (uint8_t) ~(1U << line->index % 8);
            lanes->list[i]->has_dropped = true;
            batch_line_free(line);
        }
    }
}

void lanes_free(struct lanes *lanes)
{
    lanes_drop(lanes);
    while (lanes->count > 0) {
        mem_free(lanes->list[--lanes->count]);
    }
}

bool lanes_want_lines(const struct lanes *lanes, bool has_one_model, uint64_t now_us)
{
    bool wants = true;
    for (size_t i = 0; i < lanes->count && wants; i++) {
        const struct lane *lane = lanes->list[i];
        const bool is_stalled = now_us < lane->paused_us || now_us - lane->started_us >= STALLED_US;
        wants = list_empty(&lane->lines) || (is_stalled && !has_one_model);
    }
    return wants;
}

bool lanes_begin_pass(struct lanes *lanes)
{
    bool is_due = false;
    for (size_t i = 0; i < lanes->count; i++) {
        is_due |= lanes->list[i]->has_dropped && list_empty(&lanes->list[i]->lines);
    }
    for (size_t i = 0; i < lanes->count && is_due; i++) {
        lanes->list[i]->has_dropped = false;
    }
    return is_due;
}

bool lanes_are_paused(const struct lanes *lanes, uint64_t until_us)
{
    size_t waiting = 0, paused = 0;
    for (size_t i = 0; i < lanes->count; i++) {
        const struct lane *lane = lanes->list[i];
        const bool waits = lane->has_dropped || !list_empty(&lane->lines);
        waiting += waits;
        paused += waits && lane->paused_us > until_us;
    }
    return waiting > 0 && paused == waiting;
}
