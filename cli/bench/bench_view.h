/* cli/bench/bench_view: prints the report of `shoal bench` on standard output. */
#ifndef SHOAL_CLI_BENCH_BENCH_VIEW_H
#define SHOAL_CLI_BENCH_BENCH_VIEW_H

#include "bench/report.h"

#define BENCH_VIEW_FORMATS "table|json|html"
enum bench_view_format { BENCH_VIEW_TABLE, BENCH_VIEW_JSON, BENCH_VIEW_HTML };

/* JSON and HTML go to files, so their headline and warnings are said on standard error, too. IO: it was not written. */
MUST_CHECK enum status bench_view_print(const struct report *report, enum bench_view_format format,
                                        struct error *error);

#endif
