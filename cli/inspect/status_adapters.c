/* cli/inspect/status_adapters.c: see status_adapters.h. */
#include "cli/inspect/status_adapters.h"

#include <inttypes.h>

#include "cli/common/json_member.h"

enum { NAMED_MAX = 6 };

/* Nothing unless that adapter is its base's first. */
static void describe_base(const struct proto_status *status, size_t first, struct buf *out)
{
    const struct bytes base = status->adapters[first].base;
    size_t count = 0;
    for (size_t i = 0; i < first; i++) {
        if (bytes_equal(status->adapters[i].base, base)) {
            return;
        }
    }
    buf_printf(out, "Adapters of %.*s:", (int)base.length, (const char *)base.data);
    for (size_t i = first; i < status->adapters_count; i++) {
        if (bytes_equal(status->adapters[i].base, base) && count++ < NAMED_MAX) {
            buf_append_text(out, count > 1 ? ", " : " ");
            buf_append_bytes(out, status->adapters[i].model);
        }
    }
    if (count > NAMED_MAX) {
        buf_printf(out, " and %zu more", count - NAMED_MAX);
    }
    buf_append_text(out, ".\n");
}

void status_adapters_describe(const struct proto_status *status, struct buf *out)
{
    for (size_t i = 0; i < status->adapters_count; i++) {
        describe_base(status, i, out);
    }
    for (size_t i = 0; i < status->adapters_count; i++) {
        const struct proto_adapter_status *adapter = &status->adapters[i];
        if (adapter->nodes_ready < adapter->nodes || adapter->reason.length > 0) {
            buf_append_bytes(out, adapter->model);
            buf_printf(out, " is on %" PRIu64 " of %" PRIu64 " nodes%s", adapter->nodes_ready, adapter->nodes,
                       adapter->reason.length > 0 ? ": " : "");
            buf_append_bytes(out, adapter->reason);
            buf_append_text(out, ".\n");
        }
    }
}

void status_adapters_write_json(const struct proto_status *status, struct buf *out)
{
    buf_append_text(out, ", \"adapters\": [");
    for (size_t i = 0; i < status->adapters_count; i++) {
        const struct proto_adapter_status *adapter = &status->adapters[i];
        buf_append_text(out, i > 0 ? ", {" : "{");
        json_member_text(out, "model", adapter->model);
        buf_append_text(out, ", ");
        json_member_text(out, "base", adapter->base);
        buf_printf(out, ", \"nodes\": %" PRIu64 ", \"nodes_ready\": %" PRIu64 ", ", adapter->nodes,
                   adapter->nodes_ready);
        buf_printf(out, "\"on_trial\": %s, ", adapter->on_trial ? "true" : "false");
        json_member_text(out, "reason", adapter->reason);
        buf_append_u8(out, '}');
    }
    buf_append_u8(out, ']');
}
