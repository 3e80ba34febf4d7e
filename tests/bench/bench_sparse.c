/* bench_sparse: what each kind of sparse attention gains and loses against dense attention, after a long text.
 *
 * Facts are planted evenly in the text, which is the prompt. Then the text's next tokens are decoded one by one, for the speed
 * and the KL divergence, and the model is asked for each fact. The kinds take turns at each step, so that a change in the
 * machine's speed reaches all alike. With one thread its CPU time counts, which other work on the machine hardly changes. */
#include <math.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "tests/bench/stepper.h"
#include "text/tokenizer/tokenizer.h"

enum { CHUNK_TOKENS = 256, DECODED = 288, TEXT_BYTES_MAX = 64 << 20, KINDS = DECODER_SPARSE_EIGHTH + 1 };

static const char *const NAMES[KINDS] = {"dense", "sparse", "sparse-half", "sparse-eighth"};
static const char *const PLACES[] = {"lighthouse", "bakery",  "library", "harbor",  "observatory", "garden",
                                     "museum",     "factory", "castle",  "stadium", "hospital",    "windmill",
                                     "theater",    "airport", "cellar",  "bridge",  "tower",       "greenhouse",
                                     "workshop",   "stable",  "chapel",  "market",  "school",      "laboratory"};

struct bench_options {
    int64_t threads, depth;
};

static const struct opts_entry ENTRIES[] = {
    {"threads", 't', OPTS_INT, offsetof(struct bench_options, threads), "1", 1, 1024, NULL, "N", "compute threads"},
    {"depth", 0, OPTS_INT, offsetof(struct bench_options, depth), "7900", 2048, 1e6, NULL, "N", "tokens of the prompt"},
};
static const struct opts OPTS = {.usage = "bench_sparse [options] MODEL TEXT_FILE",
                                 .summary =
                                     "Measures speed, KL divergence and recall of sparse attention against dense.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES),
                                 .positional_min = 2,
                                 .positional_max = 2};

struct kind {
    struct stepper stepper;
    float *logits;
    double prefill_s, decode_s, kl, kl_squared, code_logprob;
    unsigned agreed, found;
    uint32_t likeliest;
};

static struct kind kinds[KINDS];
static struct bench_options options;
static struct model_desc *desc;
static struct tokenizer *tokenizer;
static struct error error;

static void must(enum status status)
{
    if (status != STATUS_OK)
        stepper_die(&error);
}

static double now_s(void)
{
    return options.threads == 1 ? (double)clock() / CLOCKS_PER_SEC : (double)clock_mono_ns() * 1e-9;
}

/* Computes ids[from, to) at these positions, and returns the seconds. The stream has all of its blocks from the start. */
static double step(struct kind *kind, const uint32_t *ids, size_t from, size_t to)
{
    const uint32_t blocks_count = from == 0 ? kind->stepper.per_slot : 0;
    uint32_t *blocks = mem_new_array(uint32_t, blocks_count + 1);
    for (uint32_t i = 0; i < blocks_count; i++)
        blocks[i] = i;
    const struct plan_row row = {.position = (uint32_t)from,
                                 .count = (uint32_t)(to - from),
                                 .ids = ids + from,
                                 .new_blocks = blocks,
                                 .new_blocks_count = blocks_count,
                                 .want_token = true};
    const struct plan plan = {.step = ++kind->stepper.step, .rows = &row, .rows_count = 1, .tokens = row.count};
    struct plan_result result = {.ids = &kind->likeliest, .logits = &kind->logits};
    const double begin_s = now_s();
    must(decoder_run(kind->stepper.decoder, &plan, &result, &error));
    mem_free(blocks);
    return now_s() - begin_s;
}

static void append(struct ids *ids, const char *text)
{
    must(tokenizer_encode(tokenizer, bytes_of_text(text), TOKENIZER_SPECIALS_NONE, NULL, 0, ids, &error));
}

/* Returns where its code begins. */
static size_t append_fact(struct ids *ids, size_t fact)
{
    char text[80];
    (void)snprintf(text, sizeof(text), "\nAccess code, %s: ", PLACES[fact]);
    append(ids, text);
    const size_t code = ids->count;
    (void)snprintf(text, sizeof(text), "%zu.", 1000 + (fact + 1) * (fact + 7) * 48271 % 9000);
    append(ids, text);
    return code;
}

/* The prompt and the tokens to decode. No fact is among the prompt's last 500 or so. */
static void read_text(const char *path, struct ids *out)
{
    const size_t depth = (size_t)options.depth, gap = (depth - 500) / COUNT_OF(PLACES);
    struct buf text;
    struct ids plain;
    buf_init(&text, TEXT_BYTES_MAX);
    ids_init(&plain, TEXT_BYTES_MAX);
    must(file_read(path, TEXT_BYTES_MAX, &text, &error));
    must(tokenizer_encode_prompt(tokenizer, buf_bytes(&text), &plain, &error));
    if (plain.count < depth + DECODED)
        must(error_set(&error, STATUS_INVALID, "%s has fewer than %zu tokens", path, depth + DECODED));
    for (size_t i = 0, fact = 0; out->count < depth + DECODED; i++) {
        must(ids_push(out, plain.data[i]));
        if (fact < COUNT_OF(PLACES) && out->count >= (fact + 1) * gap) {
            (void)append_fact(out, fact++);
            append(out, "\n");
        }
    }
    ids_free(&plain);
    buf_free(&text);
}

static void to_logprobs(float *logits, float largest)
{
    double sum = 0;
    for (size_t i = 0; i < desc->vocab_size; i++)
        sum += expf(logits[i] - largest);
    for (size_t i = 0; i < desc->vocab_size; i++)
        logits[i] -= largest + (float)log(sum);
}

static void decode(const uint32_t *ids, size_t position)
{
    const struct kind *dense = &kinds[DECODER_DENSE];
    for (struct kind *kind = kinds; kind < kinds + KINDS; kind++) {
        double kl = 0;
        kind->decode_s += step(kind, ids, position, position + 1);
        to_logprobs(kind->logits, kind->logits[kind->likeliest]);
        for (size_t i = 0; i < desc->vocab_size; i++)
            kl += expf(dense->logits[i]) * (dense->logits[i] - kind->logits[i]);
        kind->kl += kl / DECODED;
        kind->kl_squared += kl * kl / DECODED;
        kind->agreed += kind->likeliest == dense->likeliest;
    }
}

/* A fact is found if greedy decoding writes its whole code. */
static void ask(struct ids *ids, size_t fact)
{
    ids->count = (size_t)options.depth;
    const size_t code = append_fact(ids, fact), end = ids->count - 1;
    for (struct kind *kind = kinds; kind < kinds + KINDS; kind++) {
        bool is_found = true;
        for (size_t at = code; at < end; at++) {
            (void)step(kind, ids->data, at == code ? (size_t)options.depth : at - 1, at);
            to_logprobs(kind->logits, kind->logits[kind->likeliest]);
            kind->code_logprob += kind->logits[ids->data[at]];
            is_found = is_found && kind->likeliest == ids->data[at];
        }
        kind->found += is_found;
    }
}

static void report(const struct kind *kind)
{
    const struct kind *dense = &kinds[DECODER_DENSE];
    const size_t facts = COUNT_OF(PLACES);
    printf("%-14s prefill %6.1f tok/s %.2fx  decode %5.1f tok/s %.2fx  KL %.4f +- %.4f  top-1 %5.1f%%  facts %u of "
           "%zu, log-probability %.2f\n",
           NAMES[kind - kinds], (double)options.depth / kind->prefill_s, dense->prefill_s / kind->prefill_s,
           DECODED / kind->decode_s, dense->decode_s / kind->decode_s, kind->kl,
           sqrt(fmax(kind->kl_squared - kind->kl * kind->kl, 0) / (DECODED - 1)), 100.0 * kind->agreed / DECODED,
           kind->found, facts, kind->code_logprob / (double)facts);
}

int main(int argc, char **argv)
{
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_sparse", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    const size_t depth = (size_t)options.depth;
    struct ids ids;
    ids_init(&ids, depth + DECODED);
    must(model_open(positional[0], NULL, &desc, &error));
    must(tokenizer_new(desc, &tokenizer, &error));
    read_text(positional[1], &ids);
    for (struct kind *kind = kinds; kind < kinds + KINDS; kind++) {
        kind->stepper.per_slot = (uint32_t)(depth + DECODED) / DECODER_BLOCK_TOKENS + 1;
        kind->logits = mem_new_array(float, desc->vocab_size);
        const struct decoder_config config = {.desc = desc,
                                              .threads = (unsigned)options.threads,
                                              .kv_type = DECODER_KV_F16,
                                              .attention = (enum decoder_attention)(kind - kinds),
                                              .blocks = kind->stepper.per_slot,
                                              .slots = 1,
                                              .tokens_max = CHUNK_TOKENS,
                                              .blocks_per_slot_max = kind->stepper.per_slot};
        must(decoder_open(&config, &kind->stepper.decoder, &error));
    }
    for (size_t at = 0; at < depth; at += CHUNK_TOKENS) {
        for (struct kind *kind = kinds; kind < kinds + KINDS; kind++)
            kind->prefill_s += step(kind, ids.data, at, MIN_OF(at + CHUNK_TOKENS, depth));
    }
    for (size_t at = depth; at < depth + DECODED; at++)
        decode(ids.data, at);
    for (size_t fact = 0; fact < COUNT_OF(PLACES); fact++)
        ask(&ids, fact);
    for (struct kind *kind = kinds; kind < kinds + KINDS; kind++) {
        report(kind);
        decoder_close(kind->stepper.decoder);
        mem_free(kind->logits);
    }
    ids_free(&ids);
    tokenizer_free(tokenizer);
    model_close(desc);
    return 0;
}
