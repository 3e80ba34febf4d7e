/* cpu: hands out the kernel tables that CPU and operating system allow.
 *
 * The tables are constants; which is the best is found out once in a process. Fails only when a path was named that can't
 * be used. */
#include "worker/engine/compute/cpu/cpu.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "worker/engine/compute/probe.h"

/* Linux gives a process the memory for tiles only when it asks; all its threads have it then. */
static bool tiles_permitted(void)
{
#if defined(__x86_64__)
    enum { REQUEST_STATE = 0x1023 /* ARCH_REQ_XCOMP_PERM */, STATE_TILES = 18 };
    return syscall(SYS_arch_prctl, REQUEST_STATE, STATE_TILES) == 0;
#else
    return false;
#endif
}

size_t cpu_backends(const struct backend *out[], size_t out_max)
{
    enum instructions best = instructions_best();
    if (best == INSTRUCTIONS_AMX && !tiles_permitted())
        best = INSTRUCTIONS_AVX512;
    const struct backend *tables[] = {cpu_table_c(),      cpu_table_avx2(), cpu_table_avx512bw(),
                                      cpu_table_avx512(), cpu_table_amx(),  cpu_table_neon()};
    size_t count = 0;
    for (size_t i = 0; i <= (size_t)best && count < out_max; i++) {
        if (tables[i] != NULL)
            out[count++] = tables[i];
    }
    return count;
}

const struct backend *cpu_best_alike(const struct backend *const have[], size_t count)
{
    for (; count > 1; count--) {
        const char *difference = probe_difference(have[count - 1], have[0]);
        if (difference == NULL)
            break;
        LOG_W("engine", "kernels_differ", "kernels=%s from=%s in=%s detail=\"they are not used\"",
              have[count - 1]->name, have[0]->name, difference);
    }
    return have[count - 1];
}

static const struct backend *best_of(const struct backend *const have[], size_t count)
{
    static _Atomic(const struct backend *) found;
    const struct backend *best = atomic_load(&found);
    if (best == NULL) {
        /* AMX must scale its sums after every block, which on some processors costs all that it gains. */
        if (count > 1 && have[count - 1] == cpu_table_amx() && !probe_is_faster(have[count - 1], have[count - 2]))
            count--;
        best = cpu_best_alike(have, count);
        atomic_store(&found, best);
    }
    return best;
}

static bool is_known(const char *name)
{
    for (int i = 0; i < INSTRUCTIONS_COUNT; i++) {
        if (strcmp(instructions_name((enum instructions)i), name) == 0)
            return true;
    }
    return false;
}

enum status cpu_backend(const char *name, const struct backend **out, struct error *error)
{
    const struct backend *have[INSTRUCTIONS_COUNT];
    size_t count = cpu_backends(have, COUNT_OF(have));
    CHECK(count > 0);
    if (name == NULL || name[0] == '\0')
        name = getenv("SHOAL_CPU");
    if (name == NULL || name[0] == '\0') {
        *out = best_of(have, count);
        return STATUS_OK;
    }
    for (size_t i = 0; i < count; i++) {
        if (strcmp(have[i]->name, name) != 0)
            continue;
        const char *difference = i > 0 ? probe_difference(have[i], have[0]) : NULL;
        if (difference != NULL)
            return error_set(error, STATUS_UNSUPPORTED,
                             "The CPU path %s gives different results from plain C on this machine (in %s).", name,
                             difference);
        *out = have[i];
        return STATUS_OK;
    }
    if (is_known(name))
        return error_set(error, STATUS_UNSUPPORTED,
                         "The CPU path %s needs instructions that this machine does not have; the best here is %s.",
                         name, have[count - 1]->name);
    return error_set(error, STATUS_INVALID,
                     "There is no CPU path '%s'; use c, avx2, avx512bw (AVX-512 without VNNI), avx512, amx or neon.",
                     name);
}
