/* trio: three coordinators as processes, in a folder of their own below /tmp, for benchmarks. The program is the
 * shoal-coordinator beside the benchmark. Whatever fails ends the benchmark. */
#ifndef SHOAL_TESTS_BENCH_TRIO_H
#define SHOAL_TESTS_BENCH_TRIO_H

#include "net/bus/identity.h"
#include "net/proc.h"

enum { TRIO = 3, TRIO_PATH_BYTES = 4096 };

extern const char *const trio_names[TRIO];

struct trio {
    struct loop *loop;
    struct members members; /* the caller adds its own before the start */
    struct proc procs[TRIO];
    const char *election_ms, *heartbeat_ms;
    char folder[32], program[TRIO_PATH_BYTES];
};

void trio_make(struct trio *trio, struct loop *loop, void *context, void (*exited)(struct proc *, int, int));
const struct member *trio_member(const struct trio *trio, size_t number);
void trio_start_all(struct trio *trio);
void trio_start(struct trio *trio, size_t number); /* again */
void trio_kill(const struct trio *trio, size_t number);
/* Kills them and removes the folder; after the loop has stopped. */
void trio_end(struct trio *trio);

#endif
