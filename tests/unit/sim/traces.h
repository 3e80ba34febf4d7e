/* Reads a trace from a text, as if that were the file day.jsonl. */
#ifndef SHOAL_TESTS_UNIT_SIM_TRACES_H
#define SHOAL_TESTS_UNIT_SIM_TRACES_H

#include "base/input/source.h"
#include "sim/trace.h"

/* On success, `said` has the summary. */
static inline enum status traces_read(struct trace *trace, struct bytes text, struct trace_options options,
                                      struct error *said)
{
    struct source source;
    struct buf summary;
    buf_init(&summary, ERROR_TEXT_MAX - 1);
    if (source_open(&source, (struct source_config){.bytes = text}, said) != STATUS_OK) {
        source.text.length = 0; /* refused as empty */
    }
    source.name = "day.jsonl";
    const enum status status = trace_read(trace, &source, &options, &summary, said);
    if (status == STATUS_OK) {
        error_set(said, status, "%s", buf_text(&summary));
    }
    source_close(&source);
    buf_free(&summary);
    return status;
}

#endif
