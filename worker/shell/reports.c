/* worker/shell/reports.c: the memory of a report, for every runner. */
#include "base/mem.h"
#include "worker/proxy/proxy_stream.h"
#include "worker/shell/own.h"

struct report *report_new(enum report_kind kind)
{
    struct report *report = mem_new(struct report);
    report->kind = kind;
    return report;
}

void report_free(struct report *report)
{
    for (size_t i = 0; report->pieces != NULL && i < report->events_count; i++) {
        buf_free(&report->pieces[i].json);
    }
    mem_free(report->pieces);
    mem_free(report->events);
    mem_free(report->begun_us);
    mem_free(report->image_tokens);
    mem_free(report->scores);
    mem_free(report->embedded);
    mem_free(report->vectors);
    mem_free(report->kv_events);
    mem_free(report->hashes);
    mem_free(report);
}
