/* timeline_view: see timeline_view.h. */
#include "cli/inspect/timeline_view.h"

#include <inttypes.h>
#include <stdbool.h>

#include "base/buf.h"
#include "base/check.h"
#include "cli/common/json_output.h"
#include "worker/engine/group/group.h"

struct view {
    FILE *to;
    struct json_writer *json;
    uint64_t begin_ns;
    size_t thread;
};

static bool is_idle(const struct timeline_mark *mark)
{
    return mark->what == GROUP_IDLE || mark->what == TIMELINE_SLEEP;
}

/* Waits belong to the layer in which they are. */
static bool is_in_layer(const struct timeline_mark *mark)
{
    return (mark->what >= GROUP_QKV && mark->what <= GROUP_GATHER) || mark->what == TIMELINE_WAIT;
}

static const char *name_of(const struct view *view, const struct timeline_mark *mark)
{
    switch (mark->what) {
    case TIMELINE_WAIT:
        return "wait for threads";
    case TIMELINE_SLEEP:
        return "wait for work";
    case GROUP_IDLE:
        return view->thread == 0 ? "schedule" : "wait for a plan";
    default:
        return group_operation_name(mark->what);
    }
}

/* From 1: Perfetto takes tid 0 for the process's own id, and merges that track into thread 1's. */
static size_t tid_of(const struct view *view)
{
    return view->thread + 1;
}

/* Prints the events so far, since there may be millions. */
static struct json_writer *begin_event(const struct view *view, const char *phase, size_t thread, const char *name)
{
    struct json_writer *json = view->json;
    fputs(buf_text(json->out), view->to);
    buf_clear(json->out);
    json_break(json, "\n");
    json_begin_object(json, NULL);
    json_add_text(json, "ph", phase);
    json_add_count(json, "pid", 1);
    json_add_count(json, "tid", thread);
    json_add_text(json, "name", name);
    return json;
}

static void write_slice(const struct view *view, const char *name, const struct timeline_mark *from, uint64_t end_ns)
{
    struct json_writer *json = begin_event(view, "X", tid_of(view), name);
    json_add_fixed(json, "ts", (double)(from->at_ns - view->begin_ns) / 1000, 3);
    json_add_fixed(json, "dur", (double)(end_ns - from->at_ns) / 1000, 3);
    if (!is_idle(from)) {
        json_begin_object(json, "args");
        json_add_count(json, "step", from->step);
        json_add_count(json, "layer", from->layer);
        json_end(json);
    }
    json_end(json);
}

/* The first mark behind `from` that is of another plan, or of another layer. */
static size_t end_of(const struct timeline_track *track, size_t from, bool layer)
{
    const struct timeline_mark *const first = &track->marks[from];
    size_t i = from + 1;
    while (i < track->count && !is_idle(&track->marks[i]) && track->marks[i].step == first->step &&
           (!layer || (is_in_layer(&track->marks[i]) && track->marks[i].layer == first->layer))) {
        i++;
    }
    return i;
}

/* Whole ones only: the last mark says when the one before it ended, and no more. */
static size_t write_track(const struct view *view, const struct timeline_track *track)
{
    size_t plans = 0, plan_end = 0, layer_end = 0;
    for (size_t i = 0; i + 1 < track->count; i++) {
        const struct timeline_mark *const mark = &track->marks[i];
        char name[48];
        if (view->thread == 0 && i >= plan_end && !is_idle(mark)) {
            plan_end = MIN_OF(end_of(track, i, false), track->count - 1);
            (void)snprintf(name, sizeof(name), "plan %" PRIu32, mark->step);
            write_slice(view, name, mark, track->marks[plan_end].at_ns);
            plans++;
        }
        if (view->thread == 0 && i >= layer_end && (mark->what == GROUP_QKV || mark->what == GROUP_DEVICE)) {
            layer_end = MIN_OF(end_of(track, i, true), track->count - 1);
            (void)snprintf(name, sizeof(name), "layer %u", mark->layer);
            write_slice(view, name, mark, track->marks[layer_end].at_ns);
        }
        write_slice(view, name_of(view, mark), mark, track->marks[i + 1].at_ns);
    }
    return plans;
}

static void write_name(const struct view *view, const char *kind, size_t thread, const char *name)
{
    struct json_writer *json = begin_event(view, "M", thread, kind);
    json_begin_object(json, "args");
    json_add_text(json, "name", name);
    json_end(json);
    json_end(json);
}

size_t timeline_view_write(FILE *to, const char *replica, const struct timeline_track *tracks, size_t tracks_count)
{
    struct json_writer *json = json_output_new(JSON_COMPACT);
    struct view view = {.to = to, .json = json, .begin_ns = UINT64_MAX};
    size_t plans = 0;
    for (size_t i = 0; i < tracks_count; i++) {
        view.begin_ns = tracks[i].count > 0 ? MIN_OF(view.begin_ns, tracks[i].marks[0].at_ns) : view.begin_ns;
    }
    json_begin_object(json, NULL);
    json_add_text(json, "displayTimeUnit", "ns");
    json_begin_array(json, "traceEvents");
    write_name(&view, "process_name", 1, replica);
    for (view.thread = 0; view.thread < tracks_count; view.thread++) {
        char name[48];
        (void)snprintf(name, sizeof(name), "thread %zu", view.thread);
        write_name(&view, "thread_name", tid_of(&view), name);
        plans += write_track(&view, &tracks[view.thread]);
    }
    json_break(json, "\n");
    json_output_print(json, to);
    return plans;
}
