/* advise_wastes: see advise_wastes.h. */
#include "cli/capacity/advise_wastes.h"

#include <inttypes.h>

#include "base/check.h"
#include "proto/settings.h"

#define WASTE_LEAST 0.1
#define IDLE_MOST   0.8 /* of a model that has too few requests to ask a play how many replicas they need */

enum { ANSWERS_KEPT_S = 3600 };

/* The week's usage knows more than the routers' record, which has a day at most. */
static bool has_week_plan(const struct advised *advised)
{
    return advised->week.saved > WASTE_LEAST;
}

/* Idle time between requests is the headroom for the TTFT target, unless a play finds that fewer replicas would do. */
double wastes_seconds(const struct advised *advised, enum gpu_part part)
{
    const struct gpu_time *time = &advised->time;
    const double seconds = time->parts[part].seconds;
    const bool has_traffic = advised->requests >= ADVICE_REQUESTS_LEAST;
    if (part != PART_IDLE) {
        const bool is_cured = part == PART_ANSWERED && advised->model->keep_answers_s >= ANSWERS_KEPT_S;
        return has_traffic && !is_cured ? seconds : 0;
    }
    if (advised->missing[0] != '\0' || settings_replicas_min(advised->model) == 0 ||
        advised->model->schedule.length > 0) {
        return 0;
    }
    if (has_week_plan(advised)) {
        return advised->week.saved * (double)settings_replicas_min(advised->model) * advised->period_s;
    }
    return !has_traffic && seconds >= IDLE_MOST * time->held_s ? seconds : time->quiet_s;
}

void wastes_find(struct advised *advised)
{
    for (enum gpu_part part = 0; part < PART_USEFUL; part++) {
        const bool is_known = advised->period_s >= ADVICE_SPAN_LEAST_S || (part == PART_IDLE && has_week_plan(advised));
        const double seconds = wastes_seconds(advised, part);
        if (!is_known || seconds <= WASTE_LEAST * advised->time.held_s) {
            continue;
        }
        size_t at = advised->wastes_count++;
        for (; at > 0 && wastes_seconds(advised, advised->wastes[at - 1]) < seconds; at--) {
            advised->wastes[at] = advised->wastes[at - 1];
        }
        advised->wastes[at] = part;
    }
}

const char *wastes_cache_flag(const struct proto_view_model *model)
{
    const char *flag = bytes_is(model->engine, "sglang") ? "--disable-radix-cache" : "--no-enable-prefix-caching";
    return advise_has_argument(model, flag) ? flag : NULL;
}

void wastes_describe(const struct advised *advised, enum gpu_part part, struct buf *out)
{
    const struct gpu_share *share = &advised->time.parts[part];
    const double seconds = wastes_seconds(advised, part);
    buf_printf(out, "%s: %.0f %% of its GPU time", gpu_part_words[part].what, 100 * seconds / advised->time.held_s);
    if (advised->price_hour > 0) {
        buf_printf(out, ", or %s a month", ADVISE_MONTH(advised->price_hour * seconds / advised->period_s));
    }
    if (share->tenant[0] != '\0') {
        buf_printf(out, ". Most of it is for the tenant %s", share->tenant);
    }
    if (share->key[0] != '\0') {
        buf_printf(out, ", with the key %s", share->key);
    }
    buf_append_text(out, ". ");
}

static void cure_cache(const struct advised *advised, struct buf *text, struct buf *command)
{
    const struct proto_view_model *model = advised->model;
    if (wastes_cache_flag(model) != NULL) {
        buf_printf(text, "The flag %s has switched its prefix cache off.", wastes_cache_flag(model));
        advise_begin_command(advised, "deploy", command);
        advise_write_without(advised, wastes_cache_flag(model), command);
    } else if (!advised->takes_host_memory || settings_are_attached(model)) {
        buf_append_text(text, "Its replicas need a prefix cache that holds its conversations.");
    } else if (settings_kv_host_mib(model) < advised->host_mib_most) {
        buf_append_text(text, "A larger cache in host memory would keep them.");
        advise_begin_command(advised, "deploy", command);
        buf_append_text(command, " --kv-host-memory auto");
    } else {
        buf_append_text(text,
                        "Its nodes lack the memory for a larger cache, so it needs more memory or more replicas.");
    }
}

static void cure_by_schedule(const struct advised *advised, struct buf *text, struct buf *command)
{
    const struct week_plan *week = &advised->week;
    buf_printf(text, "By its hourly usage, it needs %u of its %u replicas outside of ", week->least,
               week->busy.range.least);
    week_write_window(&week->busy, text);
    buf_append_text(text, " UTC. It would still grow with its load.");
    advise_begin_command(advised, "model set", command);
    buf_printf(command, " --replicas %u..%u --schedule 'UTC ", week->least, week->busy.range.most);
    week_write_window(&week->busy, command);
    buf_printf(command, " %u..%u'", week->busy.range.least, week->busy.range.most);
}

void wastes_cure(const struct advised *advised, enum gpu_part part, struct buf *text, struct buf *command)
{
    if (part == PART_COMPUTED) {
        cure_cache(advised, text, command);
    } else if (part == PART_ALIKE) {
        buf_append_text(text,
                        "A cache keeps only beginnings, so move what differs, such as the time, to a prompt's end.");
    } else if (part == PART_LEFT) {
        buf_append_text(text,
                        "Give those clients a longer timeout, or shorter answers. A retry computes it all again.");
    } else if (part == PART_ANSWERED) {
        buf_append_text(text, "The response cache would give them without a GPU.");
        advise_begin_command(advised, "model set", command);
        buf_append_text(command, " --response-cache 1h");
    } else if (settings_are_attached(advised->model)) {
        buf_append_text(text, "Stop some of its servers, or let shoal run them.");
    } else if (has_week_plan(advised) && advised->week.busy.days != 0) {
        cure_by_schedule(advised, text, command);
    } else {
        buf_append_text(text, "Let it rest while nobody asks. The first request then waits for its start.");
        advise_begin_command(advised, "model set", command);
        buf_printf(command, " --replicas 0..%" PRIu64, settings_replicas_max(advised->model));
    }
}
