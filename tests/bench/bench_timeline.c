/* bench_timeline: what it costs to record an engine's threads (`shoal trace`), and to be ready for it.
 *
 * One decoder decodes one stream in rounds of four spans: not recorded, recorded, recorded, not recorded, so that a machine
 * that gets slower or faster counts for neither side. on_cpu_ratio and on_wall_ratio are the median over the rounds of the
 * quotients of both sides. On a busy machine they move by more than a recording costs: on_share and off_share are reckoned
 * instead, from a mark's time in a loop of its own, the marks of a step, and a step's CPU time. */
#include <stdio.h>
#include <time.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "tests/bench/stepper.h"
#include "worker/engine/threads/timeline.h"

enum { ROUNDS_MAX = 1000, PROMPT = 16, MARKS = 500000 /* that a recording has room for */, MARKS_ROUNDS = 51 };

struct bench_options {
    int64_t threads, steps, rounds;
};

static const struct opts_entry ENTRIES[] = {
    {"threads", 't', OPTS_INT, offsetof(struct bench_options, threads), "1", 1, 256, NULL, "N", "compute threads"},
    {"steps", 's', OPTS_INT, offsetof(struct bench_options, steps), "50", 1, 1000, NULL, "N", "steps of a span"},
    {"rounds", 'r', OPTS_INT, offsetof(struct bench_options, rounds), "21", 1, ROUNDS_MAX, NULL, "N",
     "rounds; medians are printed"},
};
static const struct opts OPTS = {.usage = "bench_timeline [options] MODEL",
                                 .summary = "Measures what recording an engine's threads costs.",
                                 .entries = ENTRIES,
                                 .entries_count = sizeof(ENTRIES) / sizeof(ENTRIES[0]),
                                 .positional_min = 1,
                                 .positional_max = 1};

struct spent {
    double cpu_s, wall_s;
};

static double cpu_now_s(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

/* Every span decodes the same tokens, behind a prompt that is computed before. */
static void run_span(struct stepper *stepper, const struct bench_options *options, bool recorded, struct spent *spent)
{
    uint32_t ids[PROMPT] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16};
    stepper_run(stepper, ids, 1, 0, PROMPT);
    if (recorded) {
        timeline_begin((unsigned)options->threads);
    }
    const double cpu_s = cpu_now_s();
    const uint64_t begun_ns = clock_mono_ns();
    for (int64_t i = 0; i < options->steps; i++) {
        stepper_run(stepper, ids, 1, (uint32_t)(PROMPT + i), 1);
    }
    spent->wall_s += (double)(clock_mono_ns() - begun_ns) * 1e-9;
    spent->cpu_s += cpu_now_s() - cpu_s;
    if (recorded) {
        timeline_end();
    }
}

static double marks_of_a_step(const struct bench_options *options)
{
    size_t marks = 0;
    for (unsigned thread = 0; thread < (unsigned)options->threads; thread++) {
        size_t count;
        (void)timeline_marks(thread, &count);
        marks += count;
    }
    return (double)marks / (double)options->steps;
}

/* Of the first thread's; the median of several loops. */
static double mark_s(bool recorded)
{
    double seconds[MARKS_ROUNDS];
    for (size_t round = 0; round < MARKS_ROUNDS; round++) {
        if (recorded) {
            timeline_begin(1);
        }
        const double begun_s = cpu_now_s();
        for (size_t i = 0; i < MARKS; i++) {
            timeline_mark(0, 1, i, 1);
            __asm__ volatile("" ::: "memory");
        }
        seconds[round] = (cpu_now_s() - begun_s) / MARKS;
        if (recorded) {
            timeline_end();
        }
    }
    return stepper_median(seconds, MARKS_ROUNDS);
}

int main(int argc, char **argv)
{
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_timeline", argc, argv, &options, &positional, &positional_count, &exit_code)) {
        return exit_code;
    }
    struct model_desc *desc;
    if (model_open(positional[0], NULL, &desc, &error) != STATUS_OK) {
        stepper_die(&error);
    }
    struct stepper stepper = {.per_slot = (uint32_t)(PROMPT + options.steps + 16) / 16};
    const struct decoder_config config = {.desc = desc,
                                          .threads = (unsigned)options.threads,
                                          .kv_type = DECODER_KV_F16,
                                          .blocks = stepper.per_slot,
                                          .slots = 1,
                                          .tokens_max = PROMPT,
                                          .blocks_per_slot_max = stepper.per_slot};
    if (decoder_open(&config, &stepper.decoder, &error) != STATUS_OK) {
        stepper_die(&error);
    }
    static double cpu[ROUNDS_MAX], wall[ROUNDS_MAX], step[ROUNDS_MAX];
    run_span(&stepper, &options, true, &(struct spent){0}); /* all memory is there behind it */
    for (int64_t round = 0; round < options.rounds; round++) {
        struct spent spent[2] = {{0}};
        for (int span = 0; span < 4; span++) {
            const bool recorded = span == 1 || span == 2;
            run_span(&stepper, &options, recorded, &spent[recorded]);
        }
        cpu[round] = spent[1].cpu_s / spent[0].cpu_s;
        wall[round] = spent[1].wall_s / spent[0].wall_s;
        step[round] = spent[0].cpu_s / 2 / (double)options.steps;
    }
    const double marks = marks_of_a_step(&options), step_s = stepper_median(step, (size_t)options.rounds);
    const double on_s = mark_s(true), off_s = mark_s(false);
    printf("threads=%lld step_cpu_us=%.0f marks_of_a_step=%.0f on_cpu_ratio=%.4f on_wall_ratio=%.4f\n",
           (long long)options.threads, step_s * 1e6, marks, stepper_median(cpu, (size_t)options.rounds),
           stepper_median(wall, (size_t)options.rounds));
    printf("on_mark_ns=%.1f on_share=%.6f off_mark_ns=%.1f off_share=%.6f\n", on_s * 1e9, marks * on_s / step_s,
           off_s * 1e9, marks * off_s / step_s);
    decoder_close(stepper.decoder);
    model_close(desc);
    return 0;
}
