/* traffic: see traffic.h. */
#include "cli/capacity/traffic.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/format.h"
#include "base/mem.h"
#include "base/os/progress.h"

enum { SHAPES_MAX = 1 << 20, QUESTION_BYTES = 256 };

struct fetching {
    struct manage *manage;
    struct bytes model;
    struct traffic *traffic;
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
        (proto_decode(frame, &it->traffic->arena, answer, NULL) != STATUS_OK || answer->opcode != PROTO_SHAPES)) {
        return error_set(error, STATUS_INVALID, "its response can't be read");
    }
    return status;
}

/* The newest come first, so it can stop where another router's record ends. */
static enum status ask_router(struct fetching *it, const char *router, size_t count_max, struct error *error)
{
    struct proto_message answer = {.any.shapes.before = 0};
    const struct proto_shapes *told = &answer.any.shapes;
    struct traffic *traffic = it->traffic;
    const size_t end = traffic->shapes.count + count_max;
    for (bool has_more = true; has_more;) {
        const uint64_t before = told->before;
        const enum status status = ask_part(it, router, before, &answer, error);
        if (status != STATUS_OK) {
            error_prefix(error, "router %s", router);
            return status;
        }
        uint64_t ended_us = 0;
        for (size_t i = 0; i < told->shapes_count; i++) {
            const struct proto_shape *shape = &told->shapes[i];
            *ARRAY_PUSH(&traffic->shapes) = *shape;
            ended_us = shape->came_us + 1000 * shape->total_ms;
            if (traffic->setup != 0 && shape->setup != 0 && shape->setup != traffic->setup) {
                traffic->since_us = MAX_OF(traffic->since_us, ended_us);
            }
        }
        traffic->since_us =
            MAX_OF(traffic->since_us, traffic->shapes.count >= end ? ended_us : told->complete_since_us);
        has_more = told->before != 0 && ended_us > traffic->since_us;
        if (progress_line_take_turn(&it->line, clock_mono_us())) {
            progress_line_show(&it->line, "fetching the traffic: %zu requests", traffic->shapes.count);
        }
    }
    return STATUS_OK;
}

enum status traffic_find_routers(const struct proto_status *cluster, struct traffic_routers *out, struct error *error)
{
    size_t silent = 0;
    *out = (struct traffic_routers){.missing = ""};
    for (const struct proto_status_row *row = cluster->rows; row < cluster->rows + cluster->rows_count; row++) {
        char name[129];
        (void)bytes_to_text(name, sizeof(name), row->name);
        if (bytes_is(row->role, "router") && !bytes_is(row->state, "silent")) {
            *ARRAY_PUSH(&out->names) = mem_strdup(name);
        } else if (bytes_is(row->role, "router")) {
            (void)format_into(out->missing, sizeof(out->missing),
                              "The traffic of the silent router %s%s is missing: see `shoal status`.", name,
                              silent++ > 0 ? " and of others" : "");
        }
    }
    return out->names.count > 0
               ? STATUS_OK
               : error_set(error, STATUS_UNREACHABLE, "no router can be asked for its traffic: see `shoal status`");
}

void traffic_free_routers(struct traffic_routers *routers)
{
    for (size_t i = 0; i < routers->names.count; i++) {
        mem_free(routers->names.items[i]);
    }
    ARRAY_FREE(&routers->names);
}

enum status traffic_fetch(struct manage *manage, const struct traffic_routers *routers, const char *model,
                          struct traffic *traffic, struct error *error)
{
    struct fetching it = {.manage = manage, .model = bytes_of_text(model), .traffic = traffic};
    enum status status = STATUS_OK;
    size_t kept = 0;
    arena_init(&traffic->arena, SIZE_MAX);
    progress_line_begin(&it.line, clock_mono_us() + PROGRESS_PLAIN_US);
    for (size_t i = 0; status == STATUS_OK && i < routers->names.count; i++) {
        status = ask_router(&it, routers->names.items[i], SHAPES_MAX / routers->names.count, error);
    }
    progress_line_erase(&it.line);
    recorded_sort(traffic->shapes.items, traffic->shapes.count);
    for (size_t i = 0; i < traffic->shapes.count; i++) {
        const struct proto_shape shape = traffic->shapes.items[i];
        if (shape.came_us >= traffic->since_us) {
            traffic->shapes.items[kept++] = shape;
        }
        if (shape.came_us >= traffic->since_us && !shape.was_bought) {
            *ARRAY_PUSH(&traffic->served) = shape;
        }
    }
    traffic->shapes.count = kept;
    return status == STATUS_OK ? recorded_make(traffic->served.items, traffic->served.count, &traffic->recorded, error)
                               : status;
}

void traffic_free(struct traffic *traffic)
{
    recorded_free(&traffic->recorded);
    ARRAY_FREE(&traffic->shapes);
    ARRAY_FREE(&traffic->served);
    arena_free(&traffic->arena);
}
