/* Where ranks are bound, on hwloc's synthetic topologies and the stand-in driver's GPUs. tests/e2e/test_group_ranks.py binds real ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "worker/engine/links/affinity.h"
#include "worker/engine/threads/pool.h"

#define TWO "pack:2 [numa] core:8 pu:1"

struct row {
    const char *topology;
    unsigned allowed; /* a mask of cores */
    struct affinity_rank ranks;
    const char *bound; /* for each rank MASK:THREADS, or - */
};

static void check(const struct row *row, const char *root)
{
    cpu_set_t allowed;
    struct buf bound;
    struct affinity_rank rank = row->ranks;
    CPU_ZERO(&allowed);
    for (unsigned core = 0; core < 32; core++) {
        if (row->allowed >> core & 1)
            CPU_SET(core, &allowed);
    }
    rank.root = root;
    rank.cores = rank.cores != 0 ? rank.cores : (unsigned)CPU_COUNT(&allowed);
    assert_int_equal(setenv("HWLOC_SYNTHETIC", row->topology, 1), 0);
    buf_init(&bound, 256);
    for (; rank.rank < rank.ranks; rank.rank++) {
        struct affinity chosen;
        unsigned mask = 0;
        if (!affinity_choose(&rank, &allowed, &chosen)) {
            buf_printf(&bound, " -");
            continue;
        }
        for (unsigned core = 0; core < 32; core++)
            mask |= CPU_ISSET(core, &chosen.cores) ? 1U << core : 0;
        buf_printf(&bound, " %x:%u", mask, chosen.threads);
    }
    assert_string_equal(buf_text(&bound) + 1, row->bound);
    buf_free(&bound);
}

static void test_ranks_are_bound_only_if_they_cover_the_sockets(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {TWO, 0xffff, {.ranks = 2}, "ff:8 ff00:8"},
        {TWO, 0xffff, {.ranks = 4}, "ff:4 ff:4 ff00:4 ff00:4"},
        {TWO, 0xffff, {.ranks = 1}, "-"},
        {TWO, 0xffff, {.ranks = 3}, "- - -"},
        {TWO, 0xfffc, {.ranks = 2}, "fc:6 ff00:7"},
        {TWO, 0xffc0, {.ranks = 2}, "- -"},
        {TWO, 0xff00, {.ranks = 2}, "- -"},
        {TWO, 0xffff, {.ranks = 2, .cores = 4}, "ff:2 ff00:2"}, /* a cgroup's quota */
        {TWO, 0xffff, {.ranks = 2, .threads = 3}, "ff:3 ff00:3"},
        {TWO, 0xfffc, {.ranks = 2, .threads = 7}, "- -"},
        {"pack:4 [numa] core:4 pu:1", 0xffff, {.ranks = 2}, "- -"},
        {"pack:4 [numa] core:4 pu:1", 0xf0f0, {.ranks = 2}, "f0:4 f000:4"},
        {"pack:2 [numa] core:2 pu:2(indexes=0,4,1,5,2,6,3,7)", 0xff, {.ranks = 2}, "33:4 cc:4"},
        {"pack:2 group:2 [numa] core:4 pu:1", 0xffff, {.ranks = 2}, "ff:8 ff00:8"},
        {"[numa] pack:2 core:1 pu:1", 0x3, {.ranks = 2}, "- -"}, /* virtual machines call each core a socket */
        {"group:2 [numa] pack:4 core:1 pu:1", 0xff, {.ranks = 2}, "f:4 f0:4"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++)
        check(&rows[i], "");
}

static void test_ranks_are_bound_beside_their_gpus(void **state)
{
    (void)state;
    static const char *const near[] = {"00ff\n", "00ff\n", "ff00\n", "f000\n", "ffff\n"};
    static const struct row rows[] = {
        {TWO, 0xffff, {.ranks = 1, .device = "cuda:2"}, "ff00:8"},
        {TWO, 0xffff, {.ranks = 2, .device = "cuda"}, "ff:4 ff:4"},
        {TWO, 0xffff, {.ranks = 3, .device = "cuda-fast:3,0,2"}, "ff00:4 ff:5 ff00:4"},
        {TWO, 0xffff, {.ranks = 3, .device = "cuda:4,5,9"}, "- - -"},
        {TWO, 0x00ff, {.ranks = 1, .device = "cuda:2"}, "-"},
        {TWO, 0xffff, {.ranks = 1, .device = "cuda", .threads = 12}, "-"},
    };
    char root[] = "/tmp/shoal-affinity-XXXXXX", path[128];
    struct error error = {0};
    assert_non_null(mkdtemp(root));
    for (unsigned i = 0; i < COUNT_OF(near); i++) {
        const int length = snprintf(path, sizeof(path), "%s/sys/bus/pci/devices/0000:a%u:00.0", root, i);
        assert_int_equal(file_make_dirs(path, 0700, &error), STATUS_OK);
        (void)snprintf(path + length, sizeof(path) - (size_t)length, "/local_cpus");
        assert_int_equal(file_write_atomic(path, bytes_of_text(near[i]), 0600, &error), STATUS_OK);
    }
    for (size_t i = 0; i < COUNT_OF(rows); i++)
        check(&rows[i], root);
    assert_int_equal(file_remove_tree(root, &error), STATUS_OK);
}

/* Otherwise its threads would seem too many, and would sleep at every barrier. */
static void test_a_bound_rank_still_counts_all_cores(void **state)
{
    (void)state;
    const unsigned cores = pool_cores();
    cpu_set_t one;
    CPU_ZERO(&one);
    CPU_SET(sched_getcpu(), &one);
    pool_keep_cores();
    assert_int_equal(sched_setaffinity(0, sizeof(one), &one), 0);
    assert_int_equal(pool_cores(), cores);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ranks_are_bound_only_if_they_cover_the_sockets),
        cmocka_unit_test(test_ranks_are_bound_beside_their_gpus),
        cmocka_unit_test(test_a_bound_rank_still_counts_all_cores),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
