/* bench_encoder: how long an encoder takes for texts, which come as lines of token ids on standard input.
 *
 * Prints the median and the best of its calls in seconds, and then each text's vector, for tests/bench/encoder.py, which
 * compares them with transformers, and for onnx_runtime.py. One thread's time is that of the CPU, which others on the machine hardly change. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "worker/engine/compute/encoder/encoder.h"
#include "worker/engine/compute/encoder/onnx_encoder.h"
#include "worker/engine/compute/encoder/onnx_session.h"
#include "worker/engine/engine.h"

enum { TEXTS_MAX = 4096, LINE_MAX_BYTES = 1 << 17 };

struct bench_options {
    int64_t threads, runs, together;
    const char *onnx;
};

static const struct opts_entry ENTRIES[] = {
    {"threads", 't', OPTS_INT, offsetof(struct bench_options, threads), "2", 1, 1024, NULL, "N", "compute threads"},
    {"runs", 'r', OPTS_INT, offsetof(struct bench_options, runs), "3", 1, 100, NULL, "N", "runs over all texts"},
    {"together", 'b', OPTS_INT, offsetof(struct bench_options, together), "1", 1, ENCODER_TEXTS_MAX, NULL, "N",
     "texts in one call"},
    {"onnx", 0, OPTS_TEXT, offsetof(struct bench_options, onnx), NULL, 0, 0, NULL, "LIBRARY", "ONNX Runtime computes"},
};
static const struct opts OPTS = {.usage = "bench_encoder [options] MODEL <IDS",
                                 .summary = "Measures how long an encoder takes for texts.",
                                 .entries = ENTRIES,
                                 .entries_count = sizeof ENTRIES / sizeof ENTRIES[0],
                                 .positional_min = 1,
                                 .positional_max = 1};

static void die(const struct error *error)
{
    fprintf(stderr, "bench_encoder: %s\n", error->text);
    exit(1);
}

static size_t read_texts(struct encoder_text *texts)
{
    char *line = mem_alloc(LINE_MAX_BYTES);
    size_t count = 0;
    while (count < TEXTS_MAX && fgets(line, LINE_MAX_BYTES, stdin) != NULL) {
        uint32_t *ids = mem_new_array(uint32_t, LINE_MAX_BYTES / 2);
        char *at = line, *end;
        struct encoder_text text = {.ids = ids};
        for (unsigned long id = strtoul(at, &end, 10); end != at; id = strtoul(at, &end, 10)) {
            ids[text.count++] = (uint32_t)id;
            at = end;
        }
        texts[count++] = text;
    }
    mem_free(line);
    return count;
}

static uint64_t now_ns(const struct bench_options *options)
{
    return options->threads == 1 ? (uint64_t)clock() * (1000000000 / CLOCKS_PER_SEC) : clock_mono_ns();
}

static int compare_times(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

int main(int argc, char **argv)
{
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    int exit_code;
    if (!opts_take(&OPTS, "bench_encoder", argc, argv, &options, &positional, NULL, &exit_code))
        return exit_code;
    struct model_desc *desc;
    struct pool *pool = NULL;
    struct encoder *encoder = NULL;
    struct onnx_encoder *onnx = NULL;
    onnx_session_prepare();
    if (model_open(positional[0], &(struct model_options){.takes_onnx = options.onnx != NULL}, &desc, &error) !=
            STATUS_OK ||
        pool_open(options.onnx != NULL ? 1 : (unsigned)options.threads, 0, &pool, &error) != STATUS_OK)
        die(&error);
    const size_t together = (size_t)options.together;
    const struct encoder_config config = {.desc = desc, .pool = pool, .tokens_max = together * desc->context_tokens};
    const struct onnx_encoder_config graph = {.desc = desc,
                                              .settings = &(struct onnx_settings){.library = options.onnx},
                                              .threads = (unsigned)options.threads,
                                              .context_tokens = desc->context_tokens,
                                              .tokens_max =
                                                  MAX_OF(desc->context_tokens, engine_defaults(NULL).step_tokens)};
    if ((desc->is_onnx ? onnx_encoder_open(&graph, &onnx, &error) : encoder_open(&config, &encoder, &error)) !=
        STATUS_OK)
        die(&error);
    struct encoder_text *texts = mem_new_array(struct encoder_text, TEXTS_MAX);
    const size_t count = read_texts(texts);
    float *vectors = mem_new_array(float, count * desc->hidden);
    uint64_t *times = mem_new_array(uint64_t, (size_t)options.runs * count);
    size_t calls = 0;
    for (int64_t run = 0; run < options.runs; run++) {
        for (size_t i = 0; i < count; i += together) {
            const uint64_t begin = now_ns(&options);
            const size_t some = MIN_OF(together, count - i);
            float *out = vectors + i * desc->hidden;
            if ((onnx != NULL ? onnx_encoder_run(onnx, texts + i, some, out, &error)
                              : encoder_run(encoder, texts + i, some, out, &error)) != STATUS_OK)
                die(&error);
            times[calls++] = now_ns(&options) - begin;
        }
    }
    if (calls == 0)
        return 0;
    qsort(times, calls, sizeof *times, compare_times);
    const uint64_t median_ns = times[calls / 2];
    printf("%.6f %.6f\n", (double)median_ns * 1e-9, (double)times[0] * 1e-9);
    for (size_t i = 0; i < count * desc->hidden; i++)
        printf("%.8g%c", (double)vectors[i], (i + 1) % desc->hidden == 0 ? '\n' : ' ');
    return 0;
}
