/* cli/common/workload_options: the options that describe a workload (sim/workload), the same for every command that
 * takes one, and the reading of the files that they name.
 *
 * A command embeds `struct workload_options`, puts WORKLOAD_ENTRIES into its table and WORKLOAD_DETAILS into its help,
 * and calls workload_load. Options that contradict each other are refused, not ignored. */
#ifndef SHOAL_CLI_COMMON_WORKLOAD_OPTIONS_H
#define SHOAL_CLI_COMMON_WORKLOAD_OPTIONS_H

#include "base/options/opts.h"
#include "sim/workload.h"

/* NULL or 0: not given. */
struct workload_options {
    const char *trace, *like, *trace_model, *trace_unit, *arrivals, *prompt, *answer, *lengths, *pause, *from,
        *duration;
    double rate, cv, speed, growth;
    int64_t trace_block, prefix, prefixes, turns, requests, seed;
    const char *model; /* not an option: the command's own model, if it stands for --trace-model */
};

#define WORKLOAD_ENTRY(type, member, name, kind, field, min, max, value, help)                                         \
    {                                                                                                                  \
        name, 0, kind, offsetof(type, member) + offsetof(struct workload_options, field), NULL, min, max, NULL, value, \
            help                                                                                                       \
    }
/* clang-format off */
#define WORKLOAD_ENTRIES(type, member)                                                                                 \
    WORKLOAD_ENTRY(type, member, "trace", OPTS_TEXT, trace, 0, 0, "FILE",                                              \
                   "Play a trace, a router's log or a ServeGen folder; - is standard input"),                          \
    WORKLOAD_ENTRY(type, member, "like", OPTS_TEXT, like, 0, 0, "FILE",                                                \
                   "Generate requests with the statistics of this trace"),                                             \
    WORKLOAD_ENTRY(type, member, "trace-model", OPTS_TEXT, trace_model, 0, 0, "NAME",                                  \
                   "Take only this model's requests from a router's log"),                                             \
    WORKLOAD_ENTRY(type, member, "trace-unit", OPTS_TEXT, trace_unit, 0, 0, "UNIT",                                    \
                   "Unit of the trace's times: s, ms, us or ns (default: by its format)"),                             \
    WORKLOAD_ENTRY(type, member, "trace-block", OPTS_INT, trace_block, 1, TRACE_TOKENS_MAX, "TOKENS",                  \
                   "Prompt tokens for each of the trace's hash_ids (default: 512, or what fits)"),                     \
    WORKLOAD_ENTRY(type, member, "speed", OPTS_REAL, speed, 0.001, 100000, NULL,                                       \
                   "Speed-up factor for the trace (default: 1)"),                                                      \
    WORKLOAD_ENTRY(type, member, "growth", OPTS_REAL, growth, 0.001, 10000, "FACTOR",                                  \
                   "Multiply the number of requests, in the same time (default: 1)"),                                  \
    WORKLOAD_ENTRY(type, member, "from", OPTS_TEXT, from, 0, 0, "TIME", "Skip this much of the trace, such as 9h"),    \
    WORKLOAD_ENTRY(type, member, "rate", OPTS_REAL, rate, 0.0001, 10000000, NULL,                                      \
                   "Mean requests per second; a trace is sped up or slowed down to it"),                               \
    WORKLOAD_ENTRY(type, member, "arrivals", OPTS_TEXT, arrivals, 0, 0, "KIND",                                        \
                   "Gaps between requests: poisson, even or gamma (default: poisson)"),                                \
    WORKLOAD_ENTRY(type, member, "cv", OPTS_REAL, cv, 0.01, 20, NULL,                                                  \
                   "Burstiness of gamma arrivals: the gaps' coefficient of variation (default: 2)"),                   \
    WORKLOAD_ENTRY(type, member, "prompt", OPTS_TEXT, prompt, 0, 0, "LENGTH", "Tokens per prompt (default: 256)"),     \
    WORKLOAD_ENTRY(type, member, "answer", OPTS_TEXT, answer, 0, 0, "LENGTH", "Tokens per answer (default: 64)"),      \
    WORKLOAD_ENTRY(type, member, "lengths", OPTS_TEXT, lengths, 0, 0, "FILE",                                          \
                   "Draw the lengths of prompts and answers from this trace or data set"),                             \
    WORKLOAD_ENTRY(type, member, "prefix", OPTS_INT, prefix, 0, TRACE_TOKENS_MAX - 1, "TOKENS",                            \
                   "Begin each prompt with a shared prefix of this length"),                                           \
    WORKLOAD_ENTRY(type, member, "prefixes", OPTS_INT, prefixes, 1, 1000000, NULL,                                     \
                   "Number of different shared prefixes (default: 1)"),                                                \
    WORKLOAD_ENTRY(type, member, "turns", OPTS_INT, turns, 1, WORKLOAD_TURNS_MAX, NULL,                                \
                   "Requests per chat; each repeats the chat so far (default: 1)"),                                    \
    WORKLOAD_ENTRY(type, member, "pause", OPTS_TEXT, pause, 0, 0, "TIME",                                              \
                   "Mean time between the turns of a chat (default: 10s)"),                                            \
    WORKLOAD_ENTRY(type, member, "for", OPTS_TEXT, duration, 0, 0, "TIME", "Length of the workload, such as 2m"),      \
    WORKLOAD_ENTRY(type, member, "requests", OPTS_INT, requests, 1, 1e12, NULL, "Stop after this many requests"),      \
    WORKLOAD_ENTRY(type, member, "seed", OPTS_INT, seed, 1, 1e15, NULL, "Seed for arrivals and lengths (default: 1)")
/* clang-format on */

#define WORKLOAD_DETAILS                                                                                               \
    "A LENGTH is 1000, 500..1500, normal:MEAN,SD, lognormal:MEAN,SD or exponential:MEAN.\n"                            \
    "A trace is JSON lines with timestamp (ms), input_length, output_length and hash_ids (one per\n"                   \
    "512 prompt tokens), CSV with TIMESTAMP (seconds or a date), ContextTokens and GeneratedTokens,\n"                 \
    "or a router's log. Exports of spreadsheets, pandas and R are read as they are, also if compressed by gzip."

struct workload_loaded {
    struct workload *workload;
    struct workload_play play; /* as the options ask; for workload_start, perhaps with changes */
    bool is_recorded;          /* --trace or --like: it has a rate without --rate */
    char summary[200];         /* "20 requests/s (poisson), prompts of 1000 tokens, answers of 200" */
    /* Private: */
    struct trace *trace;
    struct servegen *clients;
};

/* Made-up requests come at 1 a second without --rate, and last default_s without --for and --requests. An error names
 * the option, or the file and its line; it is a usage error. What was found in a file is said on standard error. */
MUST_CHECK enum status workload_load(const struct workload_options *options, double default_s,
                                     struct workload_loaded *out, struct error *error);
void workload_unload(struct workload_loaded *loaded);

#endif
