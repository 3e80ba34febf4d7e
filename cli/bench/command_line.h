/* cli/bench/command_line: the command that is running, for a report to show. Reports get shared, so it has no API keys. */
#ifndef SHOAL_CLI_BENCH_COMMAND_LINE_H
#define SHOAL_CLI_BENCH_COMMAND_LINE_H

#include "base/buf.h"

/* Initializes *out with "shoal" and the words, quoted for a shell. Call it before command_parse, which reorders them. */
void command_line_write(struct buf *out, int argc, char *const *argv);

#endif
