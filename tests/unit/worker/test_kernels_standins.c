/* The tests of test_kernels.c once more, for the paths with AVX-512 and AMX on any machine with AVX2: compiled with
 * stand-ins for the instructions (tests/support/standins). */
#include <stdlib.h>

#include "base/os/instructions.h"
#include "worker/engine/compute/cpu/cpu.h"

static size_t standin_paths(const struct backend *out[], size_t out_max);
#define cpu_backends standin_paths
#include "tests/unit/worker/test_kernels.c" // NOLINT(bugprone-suspicious-include): its tests, with other paths
#undef cpu_backends

static size_t standin_paths(const struct backend *out[], size_t out_max)
{
    const struct backend *const tables[] = {cpu_table_c(), cpu_table_avx512bw(), cpu_table_avx512(), cpu_table_amx()};
    if (instructions_best() < INSTRUCTIONS_AVX2)
        exit(77); /* nor can the stand-ins run */
    assert_true(COUNT_OF(tables) <= out_max);
    memcpy(out, tables, sizeof tables);
    return COUNT_OF(tables);
}
