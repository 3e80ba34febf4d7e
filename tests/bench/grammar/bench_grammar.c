/* bench_grammar: how long grammars take to compile and masks to make, for tests/bench/grammar/grammar.py.
 *
 * Usage: bench_grammar FOLDER IDS < lines. FOLDER holds the tokenizer, IDS is the size of the logits. A line is
 * {"kind", "source", "ids"}: the grammar is compiled anew, and the ids are gone through with a mask before each.
 * Answers one line each: {"compile_us", "first_us", "mask_us": […], "allowed": […]} or {"error"}; the first line tells
 * the loading time. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "grammar/grammar.h"
#include "model/desc.h"

static double us_since(uint64_t begin_ns)
{
    return (double)(clock_mono_ns() - begin_ns) / 1000.0;
}

static enum grammar_kind kind_of(const struct json *line)
{
    for (int kind = 0; kind < GRAMMAR_KINDS; kind++)
        if (json_is_string(json_get(line, "kind"), grammar_kind_name((enum grammar_kind)kind)))
            return (enum grammar_kind)kind;
    return GRAMMAR_KINDS;
}

static void go_through(struct grammar *grammar, const struct json *ids, uint32_t *bits, double compile_us)
{
    struct grammar_state state;
    grammar_state_init(&state, grammar);
    size_t count = json_count(ids);
    double *times = mem_new_array(double, count + 1);
    size_t *allowed = mem_new_array(size_t, count + 1);
    enum status status = STATUS_OK;
    size_t steps = 0;
    for (; steps <= count && status == STATUS_OK; steps++) {
        uint64_t begin = clock_mono_ns();
        if (steps > 0)
            status = grammar_advance(&state, (uint32_t)json_integer(json_at(ids, steps - 1), 0));
        if (status == STATUS_OK)
            allowed[steps] = grammar_mask(&state, bits);
        times[steps] = us_since(begin);
    }
    if (status != STATUS_OK) {
        printf("{\"error\": \"id %zu of the document is not allowed\"}\n", steps - 2);
    } else {
        printf("{\"compile_us\": %.2f, \"accepting\": %s, \"bytes\": %zu, \"mask_us\": [", compile_us,
               grammar_accepting(&state) ? "true" : "false", grammar_bytes(grammar));
        for (size_t i = 0; i < steps; i++)
            printf("%s%.2f", i == 0 ? "" : ", ", times[i]);
        printf("], \"allowed\": [");
        for (size_t i = 0; i < steps; i++)
            printf("%s%zu", i == 0 ? "" : ", ", allowed[i]);
        printf("]}\n");
    }
    grammar_state_free(&state);
    mem_free(times);
    mem_free(allowed);
}

static void answer(struct grammar_vocab *vocab, struct bytes text, uint32_t *bits)
{
    struct error error = {0};
    struct json *line;
    if (json_parse(text, &line, &error) != STATUS_OK) {
        fprintf(stderr, "bench_grammar: %s\n", error.text);
        exit(2);
    }
    struct grammar *grammar;
    uint64_t begin = clock_mono_ns();
    enum status status =
        grammar_compile(vocab, kind_of(line), json_string(json_get(line, "source")), NULL, &grammar, &error);
    double compile_us = us_since(begin);
    if (status == STATUS_OK) {
        go_through(grammar, json_get(line, "ids"), bits, compile_us);
        grammar_unref(grammar);
    } else {
        struct buf out;
        buf_init(&out, 1 << 16);
        json_write_text(&out, error.text);
        printf("{\"compile_us\": %.2f, \"error\": %s}\n", compile_us, buf_text(&out));
        buf_free(&out);
    }
    fflush(stdout);
    json_free(line);
}

int main(int argc, char **argv)
{
    struct error error = {0};
    struct model_desc *desc;
    if (argc != 3) {
        fprintf(stderr, "usage: bench_grammar FOLDER IDS < lines\n");
        return 2;
    }
    if (model_open(argv[1], &(struct model_options){.vocab_only = true}, &desc, &error) != STATUS_OK) {
        fprintf(stderr, "bench_grammar: %s\n", error.text);
        return 1;
    }
    uint32_t eos[1] = {(uint32_t)strtoul(argv[2], NULL, 10) - 1};
    struct grammar_vocab_options options = {.eos = desc->eos_count > 0 ? desc->eos_ids : eos,
                                            .eos_count = MAX_OF(desc->eos_count, (size_t)1),
                                            .ids = strtoul(argv[2], NULL, 10)};
    struct grammar_vocab *vocab;
    uint64_t begin = clock_mono_ns();
    if (grammar_vocab_new(desc->vocab, &options, &vocab, &error) != STATUS_OK) {
        fprintf(stderr, "bench_grammar: %s\n", error.text);
        return 1;
    }
    printf("{\"vocab_us\": %.0f}\n", us_since(begin));
    fflush(stdout);
    uint32_t *bits = mem_new_array(uint32_t, grammar_mask_words(vocab));
    char *line = NULL;
    size_t capacity = 0;
    ssize_t length;
    while ((length = getline(&line, &capacity, stdin)) > 0)
        answer(vocab, bytes_of(line, (size_t)length), bits);
    free(line);
    mem_free(bits);
    grammar_vocab_unref(vocab);
    model_close(desc);
    return 0;
}
