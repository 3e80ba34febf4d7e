/* Compares the loads of benchmark.h with their recorded figures, so that no regression of the benchmarks goes unseen.
 *
 *   test_waiting_benchmark                  plays the loads that have recorded figures, and fails if one is worse
 *   test_waiting_benchmark TIMINGS [NAME]   prints the figures of all loads, or of those whose names begin so */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/source.h"
#include "tests/support/shared_data.h"
#include "tests/unit/waiting/benchmark.h"

enum { TIMINGS = 3, SKIPPED = 77 };

/* By which the means of so many timings differ, after a change that does no harm. */
#define TTFT_NOISE  1.1
#define TURNS_NOISE 0.97
#define LATE_NOISE  0.01

static struct trace chats, synthetic;

/* Record the figures again for each release, and whenever they get better. No constant may be tuned on the loads that have none. */
static const struct row {
    const char *name;
    struct benchmark_load load;
    struct benchmark_figures recorded;
} rows[] = {
    {.name = "chats-70",
     .load = {.trace = &chats, .speed = 0.525, .servers = 4, .pool_tokens = 1000000},
     .recorded = {.p50_s = 1.16, .p90_s = 5.7, .p99_s = 26.9}},
    {.name = "chats-100",
     .load = {.trace = &chats, .speed = 0.75, .servers = 4, .pool_tokens = 1000000},
     .recorded = {.p50_s = 1.86, .p90_s = 8.7, .p99_s = 34.3}},
    {.name = "agents-54",
     .load = {.agents = 54, .servers = 3, .pool_tokens = 200000},
     .recorded = {.finished = 1120, .late_share = 0.079}},
    {.name = "agents-70",
     .load = {.agents = 70, .servers = 4, .pool_tokens = 190000},
     .recorded = {.finished = 1453, .late_share = 0.08}},
    {.name = "later", .load = {.trace = &chats, .from_s = 600, .speed = 0.75, .servers = 4, .pool_tokens = 1000000}},
    {.name = "five", .load = {.trace = &chats, .from_s = 300, .speed = 0.9, .servers = 5, .pool_tokens = 1000000}},
    {.name = "mixed",
     .load = {.trace = &chats,
              .speed = 0.5,
              .servers = 4,
              .slow_servers = 2,
              .routers = 4,
              .pool_tokens = 1000000,
              .is_attached = true}},
    {.name = "synthetic",
     .load = {.trace = &synthetic, .speed = 0.7, .servers = 4, .pool_tokens = 1000000, .is_attached = true}},
};

static bool read_trace(const char *name, struct trace *trace)
{
    char path[SHARED_DATA_PATH_MAX];
    struct source source;
    struct error error;
    struct buf summary;
    if (!shared_data_find("unit.waiting.benchmark", name, path)) {
        return false;
    }
    buf_init(&summary, SHARED_DATA_PATH_MAX);
    CHECK(source_open(&source, (struct source_config){.path = path}, &error) == STATUS_OK);
    CHECK(trace_read(trace, &source, &(struct trace_options){0}, &summary, &error) == STATUS_OK);
    source_close(&source);
    buf_free(&summary);
    return true;
}

static bool is_as_recorded(const struct row *row, const struct benchmark_figures *got)
{
    const struct benchmark_figures *recorded = &row->recorded;
    if (row->load.trace == NULL) {
        return got->finished >= TURNS_NOISE * recorded->finished &&
               got->late_share <= recorded->late_share + LATE_NOISE;
    }
    return got->p50_s <= TTFT_NOISE * recorded->p50_s && got->p90_s <= TTFT_NOISE * recorded->p90_s &&
           got->p99_s <= TTFT_NOISE * recorded->p99_s;
}

int main(int count, char **words)
{
    const bool judges = count == 1;
    const unsigned timings = judges ? TIMINGS : (unsigned)strtoul(words[1], NULL, 10);
    const char *wanted = count > 2 ? words[2] : "";
    bool holds = true;
    (void)setenv("CMOCKA_TEST_ABORT", "1", 1); /* or a failed assertion prints nothing */
    if (!read_trace("traces/mooncake-conversation-first20min.jsonl.gz", &chats) ||
        !read_trace("traces/mooncake-synthetic.jsonl.gz", &synthetic)) {
        return SKIPPED;
    }
    for (const struct row *row = rows; row < rows + COUNT_OF(rows); row++) {
        const bool is_recorded = row->recorded.p50_s > 0 || row->recorded.finished > 0;
        if (judges ? !is_recorded : strncmp(row->name, wanted, strlen(wanted)) != 0) {
            continue;
        }
        const struct benchmark_figures got = benchmark_play(&row->load, timings);
        const bool is_worse = judges && !is_as_recorded(row, &got);
        printf("%-10s TTFT %5.2f %5.2f %5.1f s, %4.1f %% over 5 s; %4.0f finish, in %4.1f s%s\n", row->name, got.p50_s,
               got.p90_s, got.p99_s, 100 * got.late_share, got.finished, got.finish_s,
               is_worse ? ": worse than recorded" : "");
        (void)fflush(stdout);
        holds &= !is_worse;
    }
    trace_free(&chats);
    trace_free(&synthetic);
    return !holds;
}
