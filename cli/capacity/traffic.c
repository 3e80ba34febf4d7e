/* traffic: see traffic.h. */
#include "cli/capacity/traffic.h"

#include "base/arena.h"
#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/os/progress.h"

enum { SHAPES_MAX = 1 << 20, QUESTION_BYTES = 256 };

struct fetching {
    struct manage *manage;
    struct bytes model;
    struct arena arena;
    ARRAY(struct proto_shape) shapes;
    uint64_t since_us; /* all routers have told all that came later */
    struct progress_line line;
};

static enum status ask_part(struct fetching *it, const char *router, uint64_t before, struct proto_message *answer,
                            struct error *error)
{
    struct buf question;
    struct bytes frame;
    buf_init(&question, QUESTION_BYTES);
    enum status status =
        proto_encode(&question, PROTO_SHAPES_ASK, &(struct proto_shapes_ask){it->model, before}, error);
    const struct proto_relay_ask ask = {
        .role = PROTO_MEMBER_ROUTER, .name = bytes_of_text(router), .question = buf_bytes(&question)};
    if (status == STATUS_OK) {
        status =
            operator_relay(it->manage->channel, &ask, (uint64_t)(1000 * it->manage->options->timeout_s), &frame, error);
    }
    buf_free(&question);
    if (status == STATUS_OK &&
        (proto_decode(frame, &it->arena, answer, NULL) != STATUS_OK || answer->opcode != PROTO_SHAPES)) {
        return error_set(error, STATUS_INVALID, "its response can't be read");
    }
    return status;
}

/* The newest come first, so it can stop where another router's record ends. */
static enum status ask_router(struct fetching *it, const char *router, size_t count_max, struct error *error)
{
    struct proto_message answer = {.any.shapes.before = 0};
    const struct proto_shapes *told = &answer.any.shapes;
    const size_t end = it->shapes.count + count_max;
    for (bool has_more = true; has_more;) {
        const uint64_t before = told->before;
        const enum status status = ask_part(it, router, before, &answer, error);
        if (status != STATUS_OK) {
            error_prefix(error, "router %s", router);
            return status;
        }
        uint64_t ended_us = 0;
        for (size_t i = 0; i < told->shapes_count; i++) {
            *ARRAY_PUSH(&it->shapes) = told->shapes[i];
            ended_us = told->shapes[i].came_us + 1000 * told->shapes[i].total_ms;
        }
        it->since_us = MAX_OF(it->since_us, it->shapes.count >= end ? ended_us : told->complete_since_us);
        has_more = told->before != 0 && ended_us > it->since_us;
        if (progress_line_take_turn(&it->line, clock_mono_us())) {
            progress_line_show(&it->line, "fetching the traffic: %zu requests", it->shapes.count);
        }
    }
    return STATUS_OK;
}

enum status traffic_fetch(struct manage *manage, const char *model, struct recorded *out, struct error *error)
{
    struct fetching it = {.manage = manage, .model = bytes_of_text(model)};
    ARRAY(const char *) routers = {0};
    const struct proto_status *cluster;
    manage->deadline_us = clock_mono_us() + (uint64_t)(1e6 * manage->options->timeout_s);
    enum status status = manage_status(manage, &cluster, error);
    *out = (struct recorded){.requests = NULL};
    arena_init(&it.arena, SIZE_MAX);
    progress_line_begin(&it.line, clock_mono_us() + PROGRESS_PLAIN_US);
    for (size_t i = 0; status == STATUS_OK && i < cluster->rows_count;
         i++) { /* the next question overwrites `cluster` */
        const struct proto_status_row *row = &cluster->rows[i];
        if (bytes_is(row->role, "router") && !bytes_is(row->state, "silent")) {
            *ARRAY_PUSH(&routers) = arena_strndup(&it.arena, (const char *)row->name.data, row->name.length);
        }
    }
    if (status == STATUS_OK && routers.count == 0) {
        status = error_set(error, STATUS_UNREACHABLE, "no router can be asked for its traffic: see `shoal status`");
    }
    for (size_t i = 0; status == STATUS_OK && i < routers.count; i++) {
        status = ask_router(&it, routers.items[i], SHAPES_MAX / routers.count, error);
    }
    progress_line_erase(&it.line);
    status = status == STATUS_OK ? recorded_make(it.shapes.items, it.shapes.count, it.since_us, out, error) : status;
    ARRAY_FREE(&routers);
    ARRAY_FREE(&it.shapes);
    arena_free(&it.arena);
    return status;
}
