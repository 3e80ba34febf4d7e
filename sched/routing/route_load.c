/* route_load: see route_load.h. */
#include "sched/routing/route_load.h"

#include <string.h>

#include "base/check.h"

static uint32_t size_of(uint64_t tokens)
{
    return batch_size_of((uint32_t)MIN_OF(tokens, (uint64_t)UINT32_MAX));
}

bool route_is_in_order(const struct route_report *report)
{
    return report->intake_tokens > 0 && report->step_tokens == 0;
}

double route_step_s(const struct route_report *report)
{
    return report->cost.base_s + cost_decode_s(&report->cost, report->decode_streams, report->decode_kv_tokens);
}

static void forget_first(struct route_load *load, size_t count)
{
    load->sent_count -= count;
    memmove(load->sent, load->sent + count, load->sent_count * sizeof(*load->sent));
}

void route_load_reported(struct route_load *load, const struct route_report *report)
{
    size_t counted = 0;
    while (counted < load->sent_count && load->sent[counted].submit < report->submits_end) {
        counted++;
    }
    load->report = *report;
    forget_first(load, counted);
    struct route_sent *oldest = load->sent;
    if (load->sent_count > 0 && oldest->submit - report->submits_end < oldest->merged) { /* it has a part of these */
        const uint64_t merged = oldest->submit - report->submits_end;
        oldest->tokens = oldest->tokens * (merged + 1) / (oldest->merged + 1);
        oldest->merged = merged;
    }
}

void route_load_sent(struct route_load *load, uint64_t submit, uint64_t tokens)
{
    if (load->sent_count == ROUTE_SENT_MAX) {
        load->sent[1].tokens += load->sent[0].tokens;
        load->sent[1].merged += load->sent[0].merged + 1;
        forget_first(load, 1);
    }
    load->sent[load->sent_count++] = (struct route_sent){.submit = submit, .tokens = tokens};
    for (size_t i = 0; i < BATCH_SIZES; i++) {
        load->mix[i] = load->mix[i] < 1 ? 0 : load->mix[i] * (1 - 1.0 / ROUTE_MIX_SUBMITS);
    }
    load->mix[size_of(tokens)] += (double)tokens;
}

void route_load_done(struct route_load *load, uint64_t submit, uint64_t tokens)
{
    size_t at = 0; /* the submit's own entry, or that of the later one that it was added to */
    while (at < load->sent_count && load->sent[at].submit < submit) {
        at++;
    }
    if (submit < load->report.submits_end || at == load->sent_count) {
        return; /* the next report knows */
    }
    struct route_sent *sent = &load->sent[at];
    sent->tokens -= MIN_OF(tokens, sent->tokens);
    if (sent->tokens == 0) {
        load->sent_count--;
        memmove(sent, sent + 1, (load->sent_count - at) * sizeof(*sent));
    }
}

uint64_t route_load_queued(const struct route_load *load)
{
    uint64_t sent = 0;
    for (size_t i = 0; i < load->sent_count; i++) {
        sent += load->sent[i].tokens;
    }
    return load->report.queued_tokens + sent;
}

uint64_t route_load_queued_kv(const struct route_load *load)
{
    uint64_t kv_tokens = load->report.queued_kv_tokens;
    for (size_t i = 0; i < load->sent_count; i++) {
        kv_tokens += cost_kv_tokens(0, load->sent[i].tokens) / (load->sent[i].merged + 1);
    }
    return kv_tokens;
}

uint64_t route_load_longer(const struct route_load *load, uint64_t tokens)
{
    const uint32_t size = size_of(tokens);
    uint64_t longer = 0;
    for (uint32_t i = size + 1; i < BATCH_SIZES; i++) {
        longer += load->report.queued_by_size[i];
    }
    for (size_t i = 0; i < load->sent_count; i++) {
        const uint64_t its = load->sent[i].tokens;
        longer += size_of(its / (load->sent[i].merged + 1)) > size ? its : 0;
    }
    return MIN_OF(longer, route_load_queued(load));
}

double route_load_overtaking(const struct route_load *load, uint64_t tokens)
{
    const uint32_t size = size_of(tokens);
    double shorter = 0, all = (double)tokens;
    for (uint32_t i = 0; i < BATCH_SIZES; i++) {
        shorter += i + 1 < size ? load->mix[i] : 0;
        all += load->mix[i];
    }
    return shorter > 0 ? shorter / all : 0;
}

uint64_t route_load_streams(const struct route_load *load)
{
    return load->report.streams + load->sent_count;
}
