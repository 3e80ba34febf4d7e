/* cli/bench/bench_compare: `shoal bench compare`: the regression gate over two saved results. */
#ifndef SHOAL_CLI_BENCH_BENCH_COMPARE_H
#define SHOAL_CLI_BENCH_BENCH_COMPARE_H

#define BENCH_COMPARE_TOLERANCE "10"

/* argv[0] is "bench compare". Returns the exit code. */
int bench_compare(int argc, char **argv);

#endif
