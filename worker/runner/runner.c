/* worker/runner/runner.c: see runner.h. */
#include "worker/runner/runner.h"

#include <string.h>

#include "base/array.h"
#include "base/mem.h"

void command_free(struct command *command)
{
    binding_free(command->request.binding);
    request_extras_free(&command->extras);
    mem_free((void *)command->request.adapter_path);
    mem_free(command->hashes);
    mem_free(command->biases);
    mem_free(command);
}

struct report *report_new(enum report_kind kind)
{
    struct report *report = mem_new(struct report);
    report->kind = kind;
    return report;
}

void report_add_vector(struct report *report, uint64_t handle, const float *values, size_t length)
{
    const size_t bytes = 4 * length;
    const size_t at = report->embedded_count++;
    ARRAY_RESERVE(report->embedded, report->embedded_capacity, at + 1);
    ARRAY_RESERVE(report->vectors, report->vectors_capacity, (at + 1) * bytes);
    report->embedded[at] = handle;
    for (size_t i = 0; i < length; i++) {
        uint32_t bits;
        memcpy(&bits, &values[i], sizeof(bits));
        store_u32le(report->vectors + at * bytes + 4 * i, bits);
    }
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
