/* bench_tokenizer: how fast one tokenizer is on one thread: loading, and encoding whole files.
 *
 * One JSON object per line, for tests/bench/tokenizer.py, which compares with the Python packages: first the load
 * (with the resident memory it added), then each file: bytes, tokens, the best CPU time of the runs, and a sum over the
 * ids by which the peers' ids are known to be the same. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/options/opts.h"
#include "model/desc.h"
#include "text/tokenizer/tokenizer.h"

enum { FILE_BYTES_MAX = 32 << 20, IDS_MAX = 64 << 20 };

struct bench_options {
    int64_t runs;
};

static const struct opts_entry ENTRIES[] = {
    {"runs", 'r', OPTS_INT, offsetof(struct bench_options, runs), "5", 1, 100, NULL, "N", "runs; the best is printed"},
};
static const struct opts OPTS = {.usage = "bench_tokenizer [options] MODEL FILE...",
                                 .summary = "Measures loading a tokenizer, and encoding files, on one thread.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES),
                                 .positional_min = 1,
                                 .positional_max = 64};

static double ms_since(uint64_t begin_ns)
{
    return (double)(clock_mono_ns() - begin_ns) * 1e-6;
}

/* What this thread computed: others may use the machine meanwhile. */
static double thread_ms(void)
{
    struct timespec now;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now) == 0);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec * 1e-6;
}

static void die(const struct error *error)
{
    fprintf(stderr, "bench_tokenizer: %s\n", error->text);
    exit(1);
}

static long resident_kib(void)
{
    long pages = 0;
    FILE *file = fopen("/proc/self/statm", "r");
    if (file == NULL || fscanf(file, "%*s %ld", &pages) != 1)
        pages = 0;
    if (file != NULL)
        fclose(file);
    return pages * (sysconf(_SC_PAGESIZE) / 1024);
}

static uint64_t sum_of(const struct ids *ids)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < ids->count; i++)
        sum = (sum * 1000003 + ids->data[i]) % 2147483647u;
    return sum;
}

static void bench_file(const struct tokenizer *tokenizer, const char *path, int64_t runs)
{
    struct buf text;
    struct error error = {0};
    double best_ms = 0;
    struct ids ids;
    buf_init(&text, FILE_BYTES_MAX);
    ids_init(&ids, IDS_MAX);
    if (file_read(path, FILE_BYTES_MAX, &text, &error) != STATUS_OK)
        die(&error);
    for (int64_t run = 0; run < runs; run++) {
        ids_free(&ids);
        double begin_ms = thread_ms();
        if (tokenizer_encode(tokenizer, buf_bytes(&text), TOKENIZER_SPECIALS_ALL, NULL, 0, &ids, &error) != STATUS_OK)
            die(&error);
        double ms = thread_ms() - begin_ms;
        best_ms = run == 0 || ms < best_ms ? ms : best_ms;
    }
    printf("{\"file\": \"%s\", \"bytes\": %zu, \"tokens\": %zu, \"ms\": %.3f, \"sum\": %" PRIu64 "}\n", path,
           text.length, ids.count, best_ms, sum_of(&ids));
    ids_free(&ids);
    buf_free(&text);
}

int main(int argc, char **argv)
{
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_tokenizer", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct model_desc *desc = NULL;
    struct tokenizer *tokenizer = NULL;
    long before_kib = resident_kib();
    uint64_t begin_ns = clock_mono_ns();
    const struct model_options vocab_only = {.vocab_only = true};
    enum status status = model_open(positional[0], &vocab_only, &desc, &error);
    if (status == STATUS_OK)
        status = tokenizer_new(desc, &tokenizer, &error);
    if (status != STATUS_OK)
        die(&error);
    printf("{\"load_ms\": %.1f, \"added_mib\": %.1f}\n", ms_since(begin_ns),
           (double)(resident_kib() - before_kib) / 1024);
    for (size_t i = 1; i < positional_count; i++)
        bench_file(tokenizer, positional[i], options.runs);
    tokenizer_free(tokenizer);
    model_close(desc);
    return 0;
}
