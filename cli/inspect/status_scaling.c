/* cli/inspect/status_scaling.c: see status_scaling.h. */
#include "cli/inspect/status_scaling.h"

#include <ctype.h>
#include <inttypes.h>

#include "base/utc.h"

void status_scaling_describe(const struct proto_scaling *scaling, struct buf *out)
{
    char time[UTC_BYTES];
    buf_append_bytes(out, scaling->model);
    buf_printf(out, " scales from %" PRIu64 " to %" PRIu64 " replicas%s and wants %" PRIu64 ".", scaling->replicas_min,
               scaling->replicas_max, scaling->is_scheduled ? " now, by its schedule," : "", scaling->replicas);
    if (scaling->next_s != 0) {
        buf_printf(out, " From %s, its schedule has %" PRIu64 " to %" PRIu64 ".", utc_text(scaling->next_s, time),
                   scaling->next_min, scaling->next_max);
    }
    if (scaling->scaled_reason.length > 0) {
        buf_printf(out, " At %s it %.*s.", utc_text(scaling->scaled_s, time), (int)scaling->scaled_reason.length,
                   (const char *)scaling->scaled_reason.data);
    }
    if (scaling->held.length > 0) {
        buf_printf(out, " %c%.*s.", toupper(scaling->held.data[0]), (int)scaling->held.length - 1,
                   (const char *)scaling->held.data + 1);
    }
}

static void describe_holding(struct bytes name, const struct proto_holding *one, struct buf *out)
{
    buf_append_bytes(out, name);
    buf_append_text(out, " (");
    buf_append_bytes(out, one->tier);
    buf_printf(out, ") has %" PRIu64 " running, %" PRIu64 " waiting", one->running, one->waiting);
    if (one->paused > 0) {
        buf_printf(out, ", %" PRIu64 " paused", one->paused);
    }
}

static void describe_keys(const struct proto_status *status, struct bytes model, struct buf *out)
{
    enum { SHOWN_MAX = 3 };
    size_t shown = 0;
    for (size_t i = 0; i < status->key_holdings_count && shown < SHOWN_MAX; i++) {
        const struct proto_holding *one = &status->key_holdings[i];
        if (bytes_equal(one->model, model) && one->key.length > 0) {
            buf_append_text(out, shown++ == 0 ? "Its largest keys: " : "; ");
            buf_append_bytes(out, one->tenant);
            buf_append_u8(out, '/');
            describe_holding(one->key, one, out);
        }
    }
    buf_append_text(out, shown > 0 ? ".\n" : "");
}

void status_scaling_describe_holdings(const struct proto_status *status, struct buf *out)
{
    for (size_t i = 0; i < status->holdings_count; i++) {
        const struct proto_holding *one = &status->holdings[i];
        const bool is_last = i + 1 == status->holdings_count || !bytes_equal(one[1].model, one->model);
        if (i == 0 || !bytes_equal(one[-1].model, one->model)) {
            buf_append_bytes(out, one->model);
            buf_append_text(out, " is full: ");
        }
        describe_holding(one->tenant.length > 0 ? one->tenant : BYTES_LITERAL("shoal itself"), one, out);
        buf_append_text(out, is_last ? ".\n" : "; ");
        if (is_last) {
            describe_keys(status, one->model, out);
        }
    }
}

static void write_holdings(const char *name, const struct proto_holding *list, size_t count, struct json_writer *json)
{
    json_begin_array(json, name);
    for (size_t i = 0; i < count; i++) {
        const struct proto_holding *one = &list[i];
        json_begin_object(json, NULL);
        json_add_optional(json, "model", one->model);
        json_add_optional(json, "tenant", one->tenant);
        if (one->key.length > 0) {
            json_add_bytes(json, "key", one->key);
        }
        json_add_optional(json, "tier", one->tier);
        json_add_count(json, "running", one->running);
        json_add_count(json, "waiting", one->waiting);
        json_add_count(json, "paused", one->paused);
        json_end(json);
    }
    json_end(json);
}

void status_scaling_write_json(const struct proto_status *status, struct json_writer *json)
{
    write_holdings("holdings", status->holdings, status->holdings_count, json);
    write_holdings("key_holdings", status->key_holdings, status->key_holdings_count, json);
    json_begin_array(json, "scaling");
    for (size_t i = 0; i < status->scalings_count; i++) {
        const struct proto_scaling *scaling = &status->scalings[i];
        json_begin_object(json, NULL);
        json_add_optional(json, "model", scaling->model);
        json_add_count(json, "replicas", scaling->replicas);
        json_add_count(json, "replicas_min", scaling->replicas_min);
        json_add_count(json, "replicas_max", scaling->replicas_max);
        json_add_bool(json, "scheduled", scaling->is_scheduled);
        json_add_time(json, "schedule_changes", scaling->next_s);
        json_add_count(json, "needed", scaling->needed);
        json_add_fixed(json, "headroom", (double)scaling->headroom_permille / 1000, 3);
        json_add_time(json, "scaled", scaling->scaled_s);
        json_add_optional(json, "reason", scaling->scaled_reason);
        json_add_optional(json, "held", scaling->held);
        json_end(json);
    }
    json_end(json);
}
