/* bench_engine: how fast one decoder is: load, prefill and decode of one stream, medians of several runs, beside the
 * machine's floors (memory read bandwidth of this many threads over the weights' bytes; int8 dot peak).
 *
 * One line of logfmt per figure, for tests/bench/engine.py, which compares with llama.cpp. With --depth each run waits
 * for a line, so that llama.cpp's runs can come between without computing the long prompt again. */
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "model/view.h"
#include "tests/bench/stepper.h"
#include "worker/engine/threads/pool.h"

struct bench_options {
    int64_t threads, prompt, decode, runs, streams, depth;
    const char *path;
    int kv;
};

static const struct opts_entry ENTRIES[] = {
    {"threads", 't', OPTS_INT, offsetof(struct bench_options, threads), "2", 1, 1024, NULL, "N", "compute threads"},
    {"prompt", 'p', OPTS_INT, offsetof(struct bench_options, prompt), "512", 1, 8192, NULL, "N", "tokens of prefill"},
    {"decode", 'd', OPTS_INT, offsetof(struct bench_options, decode), "128", 1, 8192, NULL, "N", "tokens of decode"},
    {"runs", 'r', OPTS_INT, offsetof(struct bench_options, runs), "5", 1, 100, NULL, "N", "runs; medians are printed"},
    {"streams", 's', OPTS_INT, offsetof(struct bench_options, streams), "1", 1, 64, NULL, "N",
     "streams decoded at once"},
    {"depth", 0, OPTS_INT, offsetof(struct bench_options, depth), "0", 0, 8192, NULL, "N",
     "only decode, behind so many tokens, and again for each line on standard input"},
    {"path", 0, OPTS_TEXT, offsetof(struct bench_options, path), NULL, 0, 0, NULL, "NAME",
     "kernels, as shoal run --cpu takes them"},
    {"kv", 0, OPTS_CHOICE, offsetof(struct bench_options, kv), "f16", 0, 0, "f32|f16|bf16|int8", "TYPE", "KV cache"},
};
static const struct opts OPTS = {.usage = "bench_engine [options] MODEL",
                                 .summary = "Measures load, prefill and decode of one decoder.",
                                 .entries = ENTRIES,
                                 .entries_count = sizeof ENTRIES / sizeof ENTRIES[0],
                                 .positional_min = 1,
                                 .positional_max = 1};

static bool is_alone; /* one thread: its own time counts, which others on the machine hardly change */

static uint64_t now_ns(void)
{
    return is_alone ? (uint64_t)clock() * (1000000000 / CLOCKS_PER_SEC) : clock_mono_ns();
}

static double seconds_since(uint64_t begin_ns)
{
    return (double)(now_ns() - begin_ns) * 1e-9;
}

enum { LINE = 64, AHEAD = 4096, STREAMS_MAX = 8, HUGE_PAGE = 2 << 20 };

struct reading {
    const uint8_t *bytes;
    size_t lines;
    size_t streams; /* that a thread reads side by side */
    bool prefetches;
    struct pool *pool;
    _Atomic uint64_t sink;
};

/* One byte of each line brings all of it. */
static void read_all(void *context, unsigned thread)
{
    struct reading *reading = context;
    const struct pool_range range = pool_share(reading->lines, thread, pool_threads(reading->pool));
    const size_t length = (range.last - range.first) / reading->streams * LINE, all = length * reading->streams;
    const uint8_t *first = reading->bytes + range.first * LINE;
    const bool prefetches = reading->prefetches;
    uint64_t sum = 0;
    for (const uint8_t *at = first; at < first + length; at += LINE) {
        for (size_t apart = 0; apart < all; apart += length) {
            if (prefetches)
                __builtin_prefetch(at + apart + AHEAD);
            sum += at[apart];
        }
    }
    reading->sink += sum;
}

/* Bytes per second that `threads` threads can read from `bytes` of memory. To be a limit it has what the kernels have,
 * huge pages and prefetches, and is the best of all ways to read: which that is depends on the CPU. */
static double read_bandwidth(unsigned threads, size_t bytes)
{
    struct error error;
    struct reading reading = {.lines = bytes / LINE};
    if (pool_open(threads, threads, &reading.pool, &error) != STATUS_OK)
        stepper_die(&error);
    const size_t mapped = (bytes + AHEAD) / HUGE_PAGE * HUGE_PAGE + HUGE_PAGE;
    uint8_t *memory = mmap(NULL, mapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    CHECK(memory != MAP_FAILED);
    (void)madvise(memory, mapped, MADV_HUGEPAGE);
    memset(memory, 1, mapped);
    reading.bytes = memory;
    double best = 0.0;
    for (int round = 0; round < 2; round++) {
        reading.prefetches = round % 2 == 0;
        for (reading.streams = 1; reading.streams <= STREAMS_MAX; reading.streams *= 2) {
            const uint64_t begin = now_ns();
            pool_run(reading.pool, read_all, &reading);
            const double rate = (double)bytes / seconds_since(begin);
            best = rate > best ? rate : best;
        }
    }
    pool_close(reading.pool);
    munmap(memory, mapped);
    return best;
}

/* Seconds for each of `count` tokens from `position` on, one after the other. */
static double decode_alone(struct stepper *stepper, uint32_t position, uint32_t count)
{
    uint32_t id = 13;
    const uint64_t begin = now_ns();
    for (uint32_t i = 0; i < count; i++)
        stepper_run(stepper, &id, 1, position + i, 1);
    return seconds_since(begin) / count;
}

/* What a token takes longer behind many others than behind few is attention's, which reads their keys and values. Each
 * run is compared with reading as many bytes right after it. */
static void decode_deep(struct stepper *stepper, const struct bench_options *options, size_t vocab, double kv_bytes)
{
    const uint32_t depth = (uint32_t)options->depth, count = (uint32_t)options->decode;
    const uint32_t piece = (uint32_t)options->prompt; /* of the long prompt, in one step */
    double near[5];
    uint32_t *ids = mem_new_array(uint32_t, piece);
    char line[16];
    for (size_t i = 0; i < COUNT_OF(near); i++)
        near[i] = decode_alone(stepper, 0, count);
    const double near_s = stepper_median(near, COUNT_OF(near));
    for (uint32_t at = 0; at < depth; at += piece) {
        for (uint32_t i = 0; i < piece; i++)
            ids[i] = (uint32_t)(((at + i) * 7919ULL + 13) % vocab);
        stepper_run(stepper, ids, 1, at, MIN_OF(piece, depth - at));
    }
    for (int64_t run = 0; run < options->runs && fgets(line, sizeof line, stdin) != NULL; run++) {
        const uint32_t position = depth + (uint32_t)run * count;
        const double s = decode_alone(stepper, position, count), read_rate = kv_bytes * position / (s - near_s);
        const double bandwidth = read_bandwidth((unsigned)options->threads, (size_t)kv_bytes * position);
        printf(
            "decode_tok_s=%.2f near_tok_s=%.2f attention_gb_s=%.1f read_gb_s=%.1f attention_share_of_bandwidth=%.2f\n",
            1 / s, 1 / near_s, read_rate * 1e-9, bandwidth * 1e-9, read_rate / bandwidth);
        (void)fflush(stdout);
    }
    mem_free(ids);
}

/* Seconds for a step behind the prompt. The machine's bandwidth changes from one second to the next, so it is measured between
 * the steps, on as many bytes as a step reads. */
static double decode_beside_reads(struct stepper *stepper, const struct bench_options *options, uint32_t *ids,
                                  double bytes, double *bandwidth)
{
    enum { STEPS_BETWEEN = 16 };
    double seconds = 0, reads = 0;
    *bandwidth = 0;
    for (int64_t i = 0; i < options->decode; i++) {
        const uint64_t begin = now_ns();
        stepper_run(stepper, ids, (uint32_t)options->streams, (uint32_t)(options->prompt + i), 1);
        seconds += seconds_since(begin);
        if (i % STEPS_BETWEEN == STEPS_BETWEEN - 1 || i + 1 == options->decode) {
            *bandwidth += read_bandwidth((unsigned)options->threads, (size_t)bytes);
            reads++;
        }
    }
    *bandwidth /= reads;
    return seconds / (double)options->decode;
}

/* Of the weights, what each token reads: its experts, and one row of an embedding that is not the output matrix. */
static double read_bytes(const struct model_desc *desc)
{
    double bytes = (double)model_tensor_bytes(&desc->output);
    for (size_t l = 0; l < desc->layers; l++) {
        for (enum model_role role = 0; role < ROLE_COUNT; role++) {
            const bool is_chosen = role >= ROLE_EXPERT_GATE && role <= ROLE_EXPERT_DOWN_BIAS && desc->experts.count > 0;
            const double share = is_chosen ? (double)desc->experts.used / (double)desc->experts.count : 1;
            bytes += share * (double)model_tensor_bytes(&desc->layer[l].tensor[role]);
        }
    }
    return bytes;
}

int main(int argc, char **argv)
{
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_engine", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    is_alone = options.threads == 1;
    uint64_t begin = now_ns();
    struct model_desc *desc;
    if (model_open(positional[0], NULL, &desc, &error) != STATUS_OK)
        stepper_die(&error);
    const double open_s = seconds_since(begin);
    const int64_t behind = options.depth > 0 ? options.depth + options.decode * (options.runs - 1) : options.prompt;
    const uint32_t per_slot = (uint32_t)(behind + options.decode + 16) / 16;
    const struct decoder_config config = {.desc = desc,
                                          .cpu_path = options.path,
                                          .threads = (unsigned)options.threads,
                                          .kv_type = (enum decoder_kv_type)options.kv,
                                          .blocks = per_slot * (uint32_t)options.streams,
                                          .slots = (uint32_t)options.streams,
                                          .tokens_max = (uint32_t)(options.prompt * options.streams),
                                          .blocks_per_slot_max = per_slot};
    struct stepper stepper = {.per_slot = per_slot};
    begin = now_ns();
    if (decoder_open(&config, &stepper.decoder, &error) != STATUS_OK)
        stepper_die(&error);
    const double load_s = seconds_since(begin);
    struct decoder_info info;
    decoder_info(stepper.decoder, &info);
    if (options.depth > 0) {
        uint64_t fixed_bytes, block_bytes;
        decoder_estimate(&config, &fixed_bytes, &block_bytes);
        decode_deep(&stepper, &options, desc->vocab_size, (double)block_bytes / DECODER_BLOCK_TOKENS);
        decoder_close(stepper.decoder);
        model_close(desc);
        return 0;
    }
    double prefill[100], decode[100], bandwidth[100], share[100];
    uint32_t *ids = mem_new_array(uint32_t, (size_t)(options.prompt * options.streams));
    for (int64_t run = 0; run < options.runs; run++) {
        for (int64_t i = 0; i < options.prompt * options.streams; i++)
            ids[i] = (uint32_t)((i * 7919 + 13) % (int64_t)desc->vocab_size);
        begin = now_ns();
        stepper_run(&stepper, ids, (uint32_t)options.streams, 0, (uint32_t)options.prompt);
        prefill[run] = (double)(options.prompt * options.streams) / seconds_since(begin);
        const double step_s = decode_beside_reads(&stepper, &options, ids, read_bytes(desc), &bandwidth[run]);
        decode[run] = (double)options.streams / step_s;
        share[run] = read_bytes(desc) / step_s / bandwidth[run];
    }
    printf("path=%s threads=%lld model_open_ms=%.1f decoder_open_ms=%.1f weights_mb=%.1f class=%016llx\n",
           info.cpu_path, (long long)options.threads, open_s * 1e3, load_s * 1e3, (double)info.weights_bytes * 1e-6,
           (unsigned long long)info.class_id);
    printf("prefill_tokens=%lld prefill_tok_s=%.1f\n", (long long)options.prompt,
           stepper_median(prefill, (size_t)options.runs));
    const double rate = stepper_median(decode, (size_t)options.runs);
    printf("decode_tokens=%lld streams=%lld decode_tok_s=%.1f read_gb_s=%.1f decode_share_of_bandwidth=%.2f\n",
           (long long)options.decode, (long long)options.streams, rate,
           stepper_median(bandwidth, (size_t)options.runs) * 1e-9, stepper_median(share, (size_t)options.runs));
    decoder_close(stepper.decoder);
    model_close(desc);
    mem_free(ids);
    return 0;
}
