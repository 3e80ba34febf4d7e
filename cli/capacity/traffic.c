/* traffic: see traffic.h. */
#include "cli/capacity/traffic.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/format.h"
#include "base/mem.h"
#include "base/os/progress.h"

enum { RECORD_BYTES = 128 << 20 /* of all routers together */, QUESTION_BYTES = 256 };

static enum status ask_page(struct manage *manage, const char *router, const struct proto_shapes_ask *page,
                            struct bytes *frame, struct error *error)
{
    struct buf question;
    buf_init(&question, QUESTION_BYTES);
    enum status status = proto_encode(&question, PROTO_SHAPES_ASK, page, error);
    const struct proto_relay_ask ask = {
        .role = PROTO_MEMBER_ROUTER, .name = bytes_of_text(router), .question = buf_bytes(&question)};
    if (status == STATUS_OK) {
        status = operator_relay(manage->channel, &ask, (uint64_t)(1000 * manage->options->timeout_s), frame, error);
    }
    buf_free(&question);
    return status;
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
                          struct period *period, struct error *error)
{
    struct progress_line line;
    enum status status = STATUS_OK;
    progress_line_begin(&line, clock_mono_us() + PROGRESS_PLAIN_US);
    for (size_t i = 0; status == STATUS_OK && i < routers->names.count; i++) {
        struct period_source source = {.room_bytes = RECORD_BYTES / routers->names.count};
        while (status == STATUS_OK && !source.is_done) {
            const struct proto_shapes_ask page = {.model = bytes_of_text(model), .before = source.before};
            struct bytes frame = {0};
            status = ask_page(manage, routers->names.items[i], &page, &frame, error);
            status = status == STATUS_OK ? period_take(period, &source, frame, error) : status;
            if (progress_line_take_turn(&line, clock_mono_us())) {
                progress_line_show(&line, "fetching the traffic: %zu requests", period->shapes.count);
            }
        }
        if (status != STATUS_OK) {
            error_prefix(error, "router %s", routers->names.items[i]);
        }
    }
    progress_line_erase(&line);
    period_end(period, clock_wall_us());
    return status;
}
