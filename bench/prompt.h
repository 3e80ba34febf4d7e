/* bench/prompt: text for a workload's requests, of the right length in any tokenizer, without having the tokenizer.
 *
 * Prompts are random common English words of four letters. Most tokenizers make one token of each, and a byte-level one
 * five, so probes tell the tokens per word and what the chat template adds. The words of a part follow from its content
 * and a salt: with another salt the same workload has no text in common. The text needs no escaping in JSON. Pure. */
#ifndef SHOAL_BENCH_PROMPT_H
#define SHOAL_BENCH_PROMPT_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "sim/workload.h"

enum { PROMPT_WORDS = 256 /* that prompts are made of */ };

/* A prompt of n words has template_tokens + n * tokens_per_word tokens. */
struct prompt_scale {
    double tokens_per_word, template_tokens;
};

/* What a server counted. */
struct prompt_probe {
    uint32_t words, tokens;
};

/* A token a word if the server's count doesn't grow with the prompt. */
struct prompt_scale prompt_scale_fit(const struct prompt_probe *small, const struct prompt_probe *large);
/* Exact where words differ in their tokens: `all` has PROMPT_WORDS words, and `both` those and the small probe's. */
struct prompt_scale prompt_scale_fit_all(const struct prompt_probe *small, const struct prompt_probe *all,
                                         const struct prompt_probe *both);

/* The words in their order, and again from the first. */
void prompt_write_probe(struct buf *out, size_t count);
void prompt_write(struct buf *out, const struct workload_request *request, const struct prompt_scale *scale,
                  uint64_t salt);

#endif
