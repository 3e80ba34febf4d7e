/* bench_drafts: what it costs to verify drafts: steps of 2 to 16 tokens of one stream, each with its logits, against a step
 * of one token. The sizes alternate, so that a change of the machine's speed reaches all alike. One line of medians. */
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "tests/bench/stepper.h"

enum { TOKENS_MAX = 16, RUNS_MAX = 200, CHUNK_TOKENS = 256 };

struct bench_options {
    int64_t threads, depth, runs;
    const char *path;
};

static const struct opts_entry ENTRIES[] = {
    {"threads", 't', OPTS_INT, offsetof(struct bench_options, threads), "2", 1, 1024, NULL, "N", "compute threads"},
    {"depth", 0, OPTS_INT, offsetof(struct bench_options, depth), "256", 1, 8000, NULL, "N", "tokens before the step"},
    {"runs", 'r', OPTS_INT, offsetof(struct bench_options, runs), "15", 1, RUNS_MAX, NULL, "N", "steps of each size"},
    {"path", 0, OPTS_TEXT, offsetof(struct bench_options, path), NULL, 0, 0, NULL, "NAME",
     "kernels, as shoal run --cpu takes them"},
};
static const struct opts OPTS = {.usage = "bench_drafts [options] MODEL",
                                 .summary = "Measures steps of a few tokens of one stream against a step of one.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES),
                                 .positional_min = 1,
                                 .positional_max = 1};

/* One thread's own time counts, which others on the machine hardly change. */
static double now_ms(bool is_alone)
{
    return is_alone ? (double)clock() * 1e3 / CLOCKS_PER_SEC : (double)clock_mono_ns() * 1e-6;
}

/* Milliseconds for `count` rows of one token each; the slot's table has their blocks already. */
static double verify(struct stepper *stepper, uint32_t position, uint32_t count, bool is_alone)
{
    struct plan_row rows[TOKENS_MAX];
    uint32_t ids[TOKENS_MAX], out[TOKENS_MAX];
    struct error error = {0};
    for (uint32_t i = 0; i < count; i++) {
        ids[i] = 13 + i;
        rows[i] = (struct plan_row){.position = position + i, .count = 1, .ids = &ids[i], .want_token = true};
    }
    const struct plan plan = {.epoch = 1, .step = ++stepper->step, .rows = rows, .rows_count = count, .tokens = count};
    struct plan_result result = {.ids = out};
    const double begin_ms = now_ms(is_alone);
    if (decoder_run(stepper->decoder, &plan, &result, &error) != STATUS_OK)
        stepper_die(&error);
    return now_ms(is_alone) - begin_ms;
}

static void prefill(struct stepper *stepper, uint32_t tokens, size_t vocab)
{
    uint32_t ids[CHUNK_TOKENS];
    for (uint32_t at = 0; at < tokens; at += CHUNK_TOKENS) {
        for (uint32_t i = 0; i < CHUNK_TOKENS; i++)
            ids[i] = (uint32_t)(((at + i) * 7919ULL + 13) % vocab);
        stepper_run(stepper, ids, 1, at, MIN_OF((uint32_t)CHUNK_TOKENS, tokens - at));
    }
}

int main(int argc, char **argv)
{
    static const uint32_t sizes[] = {1, 2, 3, 4, 5, 6, 8, 12, TOKENS_MAX};
    static double times_ms[COUNT_OF(sizes)][RUNS_MAX];
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_drafts", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct model_desc *desc;
    if (model_open(positional[0], NULL, &desc, &error) != STATUS_OK)
        stepper_die(&error);
    const uint32_t depth = (uint32_t)options.depth;
    struct stepper stepper = {.per_slot = (depth + TOKENS_MAX) / DECODER_BLOCK_TOKENS + 1};
    const struct decoder_config config = {.desc = desc,
                                          .cpu_path = options.path,
                                          .threads = (unsigned)options.threads,
                                          .kv_type = DECODER_KV_F16,
                                          .blocks = stepper.per_slot,
                                          .slots = TOKENS_MAX,
                                          .tokens_max = CHUNK_TOKENS,
                                          .blocks_per_slot_max = stepper.per_slot};
    if (decoder_open(&config, &stepper.decoder, &error) != STATUS_OK)
        stepper_die(&error);
    prefill(&stepper, depth + TOKENS_MAX, desc->vocab_size);
    for (int64_t run = 0; run < options.runs; run++) {
        for (size_t i = 0; i < COUNT_OF(sizes); i++)
            times_ms[i][run] = verify(&stepper, depth, sizes[i], options.threads == 1);
    }
    const double one_ms = stepper_median(times_ms[0], (size_t)options.runs);
    printf("depth=%u one_ms=%.2f", depth, one_ms);
    for (size_t i = 1; i < COUNT_OF(sizes); i++)
        printf(" of_%u=%.2f", sizes[i], stepper_median(times_ms[i], (size_t)options.runs) / one_ms);
    printf("\n");
    decoder_close(stepper.decoder);
    model_close(desc);
    return 0;
}
