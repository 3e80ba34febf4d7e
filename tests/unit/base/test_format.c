/* Tests of base/format: it writes and returns what the C library does, in any room. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/format.h"
#include "base/rng.h"
#include "tests/support/seeds.h"

static void compare(const char *format, ...) PRINTF_LIKE(1, 2);
static void compare(const char *format, ...)
{
    char ours[128], theirs[sizeof ours];
    for (size_t size = 0; size <= sizeof ours; size++) {
        va_list args, again;
        va_start(args, format);
        va_copy(again, args);
        memset(ours, '#', sizeof ours);
        memset(theirs, '#', sizeof theirs);
        assert_int_equal(format_into_v(size > 0 ? ours : NULL, size, format, args),
                         vsnprintf(theirs, size, format, again));
        assert_memory_equal(ours, theirs, sizeof ours);
        va_end(again);
        va_end(args);
    }
}

static void texts(void **state)
{
    (void)state;
    const char unended[3] = {'a', 'b', 'c'};
    compare("nothing to put in");
    compare("%s%s and %s", "", "one", "two");
    compare("%.3s|%.0s|%.s|%.20s", unended, "none", "none", "short");
    compare("%.*s|%.*s|%.*s", 2, unended, 0, "none", -1, "all");
}

static void numbers(void **state)
{
    (void)state;
    compare("%u %d %x %zu %lu %llu", 0U, 0, 0U, (size_t)0, 0UL, 0ULL);
    compare("%u %d %" PRIu64 " %ld %" PRIx64, UINT_MAX, INT_MAX, UINT64_MAX, LONG_MAX, UINT64_MAX);
    FOR_EACH_SEED (seed, 1, 200) {
        struct rng rng;
        rng_init(&rng, seed);
        const uint64_t value = rng_below(&rng, UINT64_MAX) >> rng_below(&rng, 64);
        compare("%016" PRIx64 "-%010" PRIx64 "-%02zx-%03u-%zu", value, value, (size_t)value, (unsigned)value,
                (size_t)value);
        compare("%d %lld", (int)value, (long long)value);
    }
}

static void all_else_is_the_librarys(void **state)
{
    (void)state;
    compare("%s: %d", "below", -1);
    compare("%s: %05ld", "below", LONG_MIN);
    compare("%u, then %.2f and %s", 7U, 0.125, "more");
    compare("%5u|%-5s|%c|100%%|%X|%.3u|%040u|%hhu", 7U, "a", 'b', 255U, 1U, 1U, (unsigned char)1);
    compare("%.*f", 1, 2.5);
    compare("%040u", 1U);
    compare("%s%%", "all");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(texts),
        cmocka_unit_test(numbers),
        cmocka_unit_test(all_else_is_the_librarys),
    };
    return cmocka_run_group_tests_name("base.format", tests, NULL, NULL);
}
