/* cli/inspect/status_scaling.c: see status_scaling.h. */
#include "cli/inspect/status_scaling.h"

#include <ctype.h>
#include <inttypes.h>

#include "cli/common/json_member.h"
#include "cli/common/times.h"

void status_scaling_describe(const struct proto_scaling *scaling, struct buf *out)
{
    char time[TIMES_BYTES];
    buf_append_bytes(out, scaling->model);
    buf_printf(out, " scales from %" PRIu64 " to %" PRIu64 " replicas and wants %" PRIu64 ".", scaling->replicas_min,
               scaling->replicas_max, scaling->replicas);
    if (scaling->scaled_reason.length > 0) {
        buf_printf(out, " At %s it %.*s.", times_write(scaling->scaled_s, time), (int)scaling->scaled_reason.length,
                   (const char *)scaling->scaled_reason.data);
    }
    if (scaling->held.length > 0) {
        buf_printf(out, " %c%.*s.", toupper(scaling->held.data[0]), (int)scaling->held.length - 1,
                   (const char *)scaling->held.data + 1);
    }
}

void status_scaling_write_json(const struct proto_status *status, struct buf *out)
{
    buf_append_text(out, ", \"scaling\": [");
    for (size_t i = 0; i < status->scalings_count; i++) {
        const struct proto_scaling *scaling = &status->scalings[i];
        buf_append_text(out, i > 0 ? ", {" : "{");
        json_member_text(out, "model", scaling->model);
        buf_printf(out,
                   ", \"replicas\": %" PRIu64 ", \"replicas_min\": %" PRIu64 ", \"replicas_max\": %" PRIu64
                   ", \"needed\": %" PRIu64 ", \"headroom\": %.3f, ",
                   scaling->replicas, scaling->replicas_min, scaling->replicas_max, scaling->needed,
                   (double)scaling->headroom_permille / 1000);
        json_member_time(out, "scaled", scaling->scaled_s);
        buf_append_text(out, ", ");
        json_member_text(out, "reason", scaling->scaled_reason);
        buf_append_text(out, ", ");
        json_member_text(out, "held", scaling->held);
        buf_append_u8(out, '}');
    }
    buf_append_u8(out, ']');
}
