/* garbage: see garbage.h. */
#include "base/metrics/garbage.h"

#include <stdatomic.h>

#include "base/check.h"
#include "base/clock.h"

enum { LINE_EVERY_US = 1000000 };

static _Atomic uint64_t totals[GARBAGE_KINDS];
static _Atomic uint64_t next_line_us[GARBAGE_KINDS];

uint64_t garbage_count(enum garbage_kind kind)
{
    CHECK(kind < GARBAGE_KINDS);
    const uint64_t total = atomic_fetch_add(&totals[kind], 1) + 1, now_us = clock_mono_us();
    uint64_t due_us = atomic_load(&next_line_us[kind]);
    const bool is_due =
        now_us >= due_us && atomic_compare_exchange_strong(&next_line_us[kind], &due_us, now_us + LINE_EVERY_US);
    return is_due ? total : 0;
}

void garbage_add(enum garbage_kind kind, uint64_t more)
{
    CHECK(kind < GARBAGE_KINDS);
    atomic_fetch_add(&totals[kind], more);
}

uint64_t garbage_total(enum garbage_kind kind)
{
    CHECK(kind < GARBAGE_KINDS);
    return atomic_load(&totals[kind]);
}

void garbage_tell(struct metrics *metrics)
{
    static const char *const names[GARBAGE_KINDS] = {"connection", "key", "frame", "message"};
    for (size_t i = 0; i < GARBAGE_KINDS; i++) {
        struct metric *counter = metrics_counter(
            metrics, "shoal_garbage_total", "connections and messages dropped on internal ports", "kind", names[i]);
        metric_add(counter, (double)atomic_load(&totals[i]) - metric_value(counter));
    }
}
