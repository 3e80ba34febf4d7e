/* bench_adapters: what LoRA adapters add to a step, against the same step of the base alone. The two alternate, so that a change of
 * the machine's speed reaches both alike. Every number holds a copy of its own. One line of medians for each kind of step. */
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/options/opts.h"
#include "model/formats/adapter.h"
#include "tests/bench/stepper.h"

enum { STREAMS = 16, RUNS_MAX = 200, DEPTH_TOKENS = 64 };

struct bench_options {
    int64_t threads, runs;
};

struct step {
    const char *name;
    uint32_t streams, tokens, adapters;
};

static const struct opts_entry ENTRIES[] = {
    {"threads", 't', OPTS_INT, offsetof(struct bench_options, threads), "1", 1, 1024, NULL, "N", "compute threads"},
    {"runs", 'r', OPTS_INT, offsetof(struct bench_options, runs), "25", 1, RUNS_MAX, NULL, "N", "steps of each kind"},
};
static const struct opts OPTS = {.usage = "bench_adapters [options] MODEL ADAPTER",
                                 .summary = "Measures steps with LoRA adapters against steps without.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES),
                                 .positional_min = 2,
                                 .positional_max = 2};

/* One thread's own time counts, which others on the machine hardly change. */
static double now_ms(bool is_alone)
{
    return is_alone ? (double)clock() * 1e3 / CLOCKS_PER_SEC : (double)clock_mono_ns() * 1e-6;
}

/* Milliseconds for a step that ends at the depth; the slots' tables have their blocks already. */
static double measure(struct stepper *stepper, const struct step *step, bool is_adapted, bool is_alone)
{
    static const uint32_t ids[DEPTH_TOKENS] = {13};
    struct plan_row rows[STREAMS];
    uint32_t out[STREAMS];
    struct error error = {0};
    for (uint32_t i = 0; i < step->streams; i++) {
        rows[i] = (struct plan_row){.slot = i,
                                    .position = DEPTH_TOKENS - step->tokens,
                                    .count = step->tokens,
                                    .ids = ids,
                                    .want_token = true,
                                    .adapter = is_adapted ? 1 + i % step->adapters : 0};
    }
    const struct plan plan = {.epoch = 1,
                              .step = ++stepper->step,
                              .rows = rows,
                              .rows_count = step->streams,
                              .tokens = (size_t)step->streams * step->tokens};
    struct plan_result result = {.ids = out};
    const double begin_ms = now_ms(is_alone);
    if (decoder_run(stepper->decoder, &plan, &result, &error) != STATUS_OK)
        stepper_die(&error);
    return now_ms(is_alone) - begin_ms;
}

static void load(struct stepper *stepper, const struct model_desc *desc, const char *path, bool is_alone)
{
    double times_ms[STREAMS];
    struct error error = {0};
    for (uint32_t i = 0; i < STREAMS; i++) {
        struct adapter *adapter;
        const double begin_ms = now_ms(is_alone);
        if (adapter_open(path, NULL, &adapter, &error) != STATUS_OK ||
            adapter_check(adapter, desc, &error) != STATUS_OK ||
            decoder_adapt(stepper->decoder, i + 1, adapter, &error) != STATUS_OK)
            stepper_die(&error);
        adapter_close(adapter);
        times_ms[i] = now_ms(is_alone) - begin_ms;
    }
    printf("load: %.1f ms for %.1f MB\n", stepper_median(times_ms, STREAMS), (double)adapter_bytes_at(path) * 1e-6);
}

int main(int argc, char **argv)
{
    static const struct step steps[] = {{"decode, 1 stream", 1, 1, 1},
                                        {"decode, 16 streams of 1 adapter", STREAMS, 1, 1},
                                        {"decode, 16 streams of 16 adapters", STREAMS, 1, STREAMS},
                                        {"prefill, 63 tokens", 1, DEPTH_TOKENS - 1, 1}};
    static uint32_t ids[STREAMS * DEPTH_TOKENS];
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_adapters", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct model_desc *desc;
    if (model_open(positional[0], NULL, &desc, &error) != STATUS_OK)
        stepper_die(&error);
    struct stepper stepper = {.per_slot = DEPTH_TOKENS / DECODER_BLOCK_TOKENS};
    const struct decoder_config config = {.desc = desc,
                                          .threads = (unsigned)options.threads,
                                          .kv_type = DECODER_KV_F16,
                                          .blocks = STREAMS * stepper.per_slot,
                                          .slots = STREAMS,
                                          .tokens_max = COUNT_OF(ids),
                                          .blocks_per_slot_max = stepper.per_slot};
    if (decoder_open(&config, &stepper.decoder, &error) != STATUS_OK)
        stepper_die(&error);
    load(&stepper, desc, positional[1], options.threads == 1);
    stepper_run(&stepper, ids, STREAMS, 0, DEPTH_TOKENS);
    for (const struct step *step = steps; step < steps + COUNT_OF(steps); step++) {
        double base_ms[RUNS_MAX], ratios[RUNS_MAX];
        for (int64_t run = 0; run < options.runs; run++) {
            base_ms[run] = measure(&stepper, step, false, options.threads == 1);
            ratios[run] = measure(&stepper, step, true, options.threads == 1) / base_ms[run];
        }
        printf("%s: %.2f ms, %+.1f %%\n", step->name, stepper_median(base_ms, (size_t)options.runs),
               100 * (stepper_median(ratios, (size_t)options.runs) - 1));
    }
    decoder_close(stepper.decoder);
    model_close(desc);
    return 0;
}
