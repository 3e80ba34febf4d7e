/* advise_view: see advise_view.h. */
#include "cli/capacity/advise_view.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/format.h"
#include "base/os/quote.h"
#include "base/os/terminal.h"
#include "cli/common/wrap.h"
#include "proto/settings.h"
#include "worker/kinds/flags.h"

#define HOURS_A_MONTH 730
#define COUNT(number) amounts_count(number, (char[AMOUNTS_COUNT_BYTES]){0})

enum { TEXT_BYTES = 16384, WIDTH_MOST = 100, INDENT = 5 };

static const char *const lever_names[ADVICE_LEVERS] = {"cache", "slots", "step_tokens", "replicas", "keep_warm"};
static const char *const limit_names[] = {"none", "cache", "slots", "memory", "prefill", "decode", "wakes"};

/* Changes that only a rollout can judge. */
static const struct trial {
    unsigned limits;                                    /* a bit for each that speaks for it */
    const char *what, *vllm_argument, *sglang_argument; /* NULL: it doubles tp */
} trials[] = {
    {1U << LIMIT_MEMORY, "An FP8 KV cache holds twice the tokens", "--kv-cache-dtype=fp8", "--kv-cache-dtype=fp8_e4m3"},
    {1U << LIMIT_MEMORY | 1U << LIMIT_DECODE,
     "More GPUs for each replica leave more memory for KV blocks, and shorten steps", NULL, NULL},
    {1U << LIMIT_PREFILL | 1U << LIMIT_DECODE, "FP8 weights take less time to read and to multiply",
     "--quantization=fp8", "--quantization=fp8"},
    {1U << LIMIT_DECODE | 1U << LIMIT_SLOTS, "Speculation ends answers in fewer steps, where they repeat their prompts",
     "--speculative-config={\"method\":\"ngram\",\"num_speculative_tokens\":4}", "--speculative-algorithm=NGRAM"},
};

const char *advise_flag(const struct proto_view_model *model, enum advice_lever lever)
{
    const struct kind *kind = kind_find(model->engine);
    if (kind == NULL || lever == ADVICE_SLOTS) {
        return kind != NULL ? kind->batch_flag : NULL;
    }
    const bool is_step = lever == ADVICE_STEP;
    if (bytes_is(model->engine, "vllm")) {
        return is_step ? "--max-num-batched-tokens" : "--kv-offloading-size";
    }
    return !bytes_is(model->engine, "sglang") ? NULL : is_step ? "--chunked-prefill-size" : "--hicache-ratio";
}

static double gpus_of(const struct advised *advised, uint32_t replicas)
{
    return (double)replicas * (double)(settings_ranks(advised->model) * settings_stages(advised->model));
}

static double saved_replicas(const struct advised *advised, const struct advice_change *change)
{
    return (double)advised->fleet.replicas - change->replicas;
}

double advise_saved_gpus(const struct advised *advised)
{
    return advised->advice.changes_count > 0 ? gpus_of(advised, 1) * saved_replicas(advised, advised->advice.changes)
                                             : 0;
}

/* ---- commands */

static void begin_command(const struct advised *advised, const char *verb, struct buf *out)
{
    buf_printf(out, "shoal %s ", verb);
    quote_word(out, (const char *)advised->model->name.data);
}

/* The words after -- replace all of a model's arguments, so the others are repeated. */
static void write_arguments(const struct advised *advised, const char *argument, struct buf *out)
{
    const struct proto_view_model *model = advised->model;
    struct flags_flag flag;
    buf_append_text(out, " --");
    for (size_t at = 0;
         flags_next(kind_find(model->engine), model->engine_args, model->engine_args_count, &at, &flag);) {
        const bool is_replaced =
            strncmp(argument, flag.name, strlen(flag.name)) == 0 && argument[strlen(flag.name)] == '=';
        for (size_t i = 0; i < flag.words_count && !is_replaced; i++) {
            buf_append_u8(out, ' ');
            quote_word(out, (const char *)flag.words[i].name.data);
        }
    }
    buf_append_u8(out, ' ');
    quote_word(out, argument);
}

/* 0: not known. */
static uint64_t host_gib(const struct advised *advised, const struct advice_change *change)
{
    return (uint64_t)ceil(advised->token_bytes * (double)change->value / (1 << 30));
}

static void write_for_attached(const struct advised *advised, const struct advice_change *change, struct buf *out)
{
    const double pools = (double)change->value / (double)advised->fleet.pool_tokens;
    const char *flag = advise_flag(advised->model, change->lever);
    if (change->lever == ADVICE_REPLICAS) {
        begin_command(advised, "model set", out);
        buf_printf(out, " --url URL ...  # %" PRIu64 " of them", change->value);
    } else if (change->lever != ADVICE_CACHE) {
        buf_printf(out, "# start the servers with %s=%" PRIu64, flag, change->value);
    } else if (bytes_is(advised->model->engine, "vllm")) {
        buf_printf(out, "# start the servers with %s=GIB, at %.0f times their KV cache's size", flag, ceil(pools));
    } else {
        buf_printf(out, "# start the servers with --enable-hierarchical-cache %s=%.0f", flag, ceil(pools));
    }
}

/* A range keeps today's replicas for a busier time than any that was recorded. */
static void write_command(const struct advised *advised, const struct advice_change *change, struct buf *out)
{
    const struct proto_view_model *model = advised->model;
    char argument[FLAGS_NAME_BYTES];
    if (settings_are_attached(model)) {
        write_for_attached(advised, change, out);
        return;
    }
    begin_command(advised, change->lever < ADVICE_REPLICAS ? "deploy" : "model set", out);
    if (change->lever == ADVICE_WARM) {
        buf_append_text(out, " --keep-warm 12h");
    } else if (change->lever == ADVICE_REPLICAS) {
        buf_printf(out, " --replicas %" PRIu64 "..%" PRIu64, MIN_OF(change->value, settings_replicas_min(model)),
                   MAX_OF(change->value, settings_replicas_max(model)));
    } else if (change->lever == ADVICE_CACHE && host_gib(advised, change) > 0) {
        buf_printf(out, " --kv-host-memory %" PRIu64 "GiB", host_gib(advised, change));
    } else if (change->lever == ADVICE_CACHE) {
        buf_append_text(out, " --kv-host-memory auto");
    } else {
        (void)format_into(argument, sizeof(argument), "%s=%" PRIu64, advise_flag(model, change->lever), change->value);
        write_arguments(advised, argument, out);
    }
}

/* False: it does not apply to the model. */
static bool write_trial(const struct advised *advised, const struct trial *trial, struct buf *out)
{
    const struct proto_view_model *model = advised->model;
    const char *argument = bytes_is(model->engine, "vllm") ? trial->vllm_argument : trial->sglang_argument;
    struct proto_view_model wider = *model;
    if ((trial->limits >> advised->advice.limit & 1U) == 0 || settings_are_attached(model) ||
        advise_flag(model, ADVICE_STEP) == NULL ||
        (argument != NULL && settings_names_have((const struct proto_name *)model->engine_args,
                                                 model->engine_args_count, bytes_of_text(argument)))) {
        return false;
    }
    begin_command(advised, "deploy", out);
    buf_append_text(out, " --max-cost 1");
    if (argument != NULL) {
        write_arguments(advised, argument, out);
    } else {
        wider.ranks = 2 * MAX_OF(model->ranks, (uint64_t)1);
        buf_printf(out, " --layout %s", settings_layout(&wider, (char[SETTING_LAYOUT_BYTES]){0}));
    }
    return true;
}

/* ---- sentences */

static void write_evidence(const struct advice *advice, enum advice_limit limit, struct buf *out)
{
    if (limit == LIMIT_CACHE) {
        buf_printf(out, "%.0f %% of the prompt work repeats prefixes that were not in the cache.",
                   100 * advice->repeated);
    } else if (limit == LIMIT_SLOTS || limit == LIMIT_MEMORY) {
        buf_printf(out, "Requests spend %.0f %% of their time waiting for %s.",
                   100 * advice->waits[limit == LIMIT_SLOTS ? SIM_WAIT_SLOT : SIM_WAIT_MEMORY],
                   limit == LIMIT_SLOTS ? "a batch slot" : "KV memory");
    } else if (limit == LIMIT_WAKES) {
        buf_printf(out, "%.0f %% of the requests waited for the model to wake, for %.1f s on average.",
                   100 * advice->woken, advice->wake_s);
    } else if (limit != LIMIT_NONE) {
        buf_printf(
            out, "Prompts take %.0f %% of the replicas' time, and answers the rest. %.0f %% of the requests are late.",
            100 * advice->prefill_share, 100 * advice->measured.late);
    } else {
        buf_append_text(out, "Requests rarely wait.");
    }
}

static double before_s(const struct advice *advice, const struct advice_change *change)
{
    return change->lever == ADVICE_WARM ? advice->all_mean_s : advice->measured.mean_s;
}

static void write_change(const struct advised *advised, const struct advice_change *change, struct buf *out)
{
    static const char *const levers[ADVICE_LEVERS] = {"tokens of cache in each replica's host memory", "batch slots",
                                                      "tokens in a step", "replicas"};
    static const enum advice_limit cured[ADVICE_LEVERS] = {LIMIT_CACHE, LIMIT_SLOTS, LIMIT_PREFILL, LIMIT_NONE,
                                                           LIMIT_WAKES};
    const struct advice *advice = &advised->advice;
    const double saved = saved_replicas(advised, change);
    if (cured[change->lever] != LIMIT_NONE && cured[change->lever] != advice->limit) {
        write_evidence(advice, cured[change->lever], out);
        buf_append_u8(out, ' ');
    }
    if (change->lever == ADVICE_WARM) {
        buf_append_text(out, "If a warm server wakes in an eighth of that time");
    } else {
        buf_printf(out, "With %s %s", COUNT(change->value), levers[change->lever]);
    }
    buf_printf(out, ", a request takes %.3g s in place of %.3g s.", change->mean_s, before_s(advice, change));
    if (saved > 0 && change->lever != ADVICE_REPLICAS) {
        buf_printf(out, " Then %u replicas would do in place of %u.", change->replicas, advised->fleet.replicas);
    }
    if (fabs(saved) > 0) {
        buf_printf(out, " That is %.0f GPUs in place of %.0f", gpus_of(advised, change->replicas),
                   gpus_of(advised, advised->fleet.replicas));
        if (advised->price_hour > 0) {
            buf_printf(out, ", and %s %s a month", saved > 0 ? "saves" : "costs another",
                       COUNT((uint64_t)lround(fabs(saved) * advised->price_hour * HOURS_A_MONTH)));
        }
        buf_append_u8(out, '.');
    }
}

static const char *verdict_of(const struct advised *advised)
{
    if (advised->obstacle.status != STATUS_OK) {
        return "unknown";
    }
    static const char *const names[] = {[ADVICE_TOO_LITTLE] = "too_little_traffic", [ADVICE_UNLIKE] = "unknown"};
    return advised->advice.verdict != ADVICE_GIVEN ? names[advised->advice.verdict]
           : advised->advice.changes_count > 0     ? "advice"
                                                   : "nothing";
}

static void write_summary(const struct advised *advised, struct buf *out)
{
    static const char *const limits[] = {"Nothing", "The prefix cache", "The number of slots", "KV memory",
                                         "Prefill", "Decoding",         "Its start-up time"};
    const struct advice *advice = &advised->advice;
    if (advised->obstacle.status != STATUS_OK) {
        buf_printf(out, "No advice: %s.", advised->obstacle.text);
    } else if (advice->verdict == ADVICE_TOO_LITTLE) {
        buf_printf(out, "Too little traffic: advice needs %d requests over %d s.", ADVICE_REQUESTS_LEAST,
                   ADVICE_SPAN_LEAST_S);
    } else if (advice->verdict == ADVICE_UNLIKE) {
        buf_printf(out,
                   "No advice: requests took %.3g s, which the simulation does not reproduce. `shoal requests --slow` "
                   "shows where they waited.",
                   advice->measured.mean_s);
    } else {
        buf_printf(out, "%s limits it. ", limits[advice->limit]);
        write_evidence(advice, advice->limit, out);
        buf_append_text(out, advice->changes_count == 0 ? " No change that can be simulated gains 15 %." : "");
    }
}

/* ---- the terminal */

/* Prints the text in lines that fit, and clears it. A command stays on one line, to be copied. */
static void print_text(const char *lead, struct buf *text, bool is_command)
{
    const size_t columns = MIN_OF(terminal_columns(stdout, WIDTH_MOST), (size_t)WIDTH_MOST);
    struct wrap wrap;
    struct buf lines;
    buf_init(&lines, TEXT_BYTES);
    wrap_init(&wrap, is_command || columns < (size_t)4 * INDENT ? 0 : columns - INDENT - 1);
    wrap_push(&wrap, buf_bytes(text), &lines);
    wrap_finish(&wrap, &lines);
    for (const char *at = buf_text(&lines), *own = lead; *at != '\0'; own = "") {
        const size_t length = strcspn(at, "\n");
        printf("%-*s%.*s\n", (int)strlen(lead), own, (int)length, at);
        at += length + (at[length] != '\0');
    }
    wrap_free(&wrap);
    buf_free(&lines);
    buf_clear(text);
}

void advise_print(const struct advised *advised)
{
    const struct advice *advice = &advised->advice;
    bool has_trials = false;
    struct buf text;
    struct buf command;
    buf_init(&text, TEXT_BYTES);
    buf_init(&command, TEXT_BYTES);
    printf("%s: %u replica%s, %s requests in %.0f min\n", (const char *)advised->model->name.data,
           advised->fleet.replicas, advised->fleet.replicas == 1 ? "" : "s", COUNT(advised->requests),
           ceil(advice->span_s / 60));
    write_summary(advised, &text);
    print_text("  ", &text, false);
    for (size_t i = 0; i < advice->changes_count; i++) {
        char number[INDENT + 1];
        (void)format_into(number, sizeof(number), "  %zu. ", i + 1);
        write_change(advised, &advice->changes[i], &text);
        write_command(advised, &advice->changes[i], &command);
        print_text(number, &text, false);
        print_text("       ", &command, true);
    }
    for (const struct trial *trial = trials; trial < trials + COUNT_OF(trials); trial++) {
        if (write_trial(advised, trial, &command)) {
            printf("%s",
                   has_trials
                       ? ""
                       : "  These can't be predicted. A rollout measures each, and rolls it back if it costs more:\n");
            has_trials = true;
            buf_printf(&text, "%s.", trial->what);
            print_text("   - ", &text, false);
            print_text("       ", &command, true);
        }
    }
    buf_free(&text);
    buf_free(&command);
}

/* ---- JSON */

static void add_text(struct json_writer *json, const char *key, struct buf *text)
{
    json_add_bytes(json, key, buf_bytes(text));
    buf_clear(text);
}

static void add_changes(const struct advised *advised, struct buf *text, struct json_writer *json)
{
    const struct advice *advice = &advised->advice;
    json_begin_array(json, "advice");
    for (const struct advice_change *change = advice->changes; change < advice->changes + advice->changes_count;
         change++) {
        json_begin_object(json, NULL);
        json_add_text(json, "lever", lever_names[change->lever]);
        json_add_count(json, "value", change->value);
        json_add_count(json, "replicas", change->replicas);
        json_add_fixed(json, "saved_gpus", saved_replicas(advised, change) * gpus_of(advised, 1), 0);
        json_add_fixed(json, "saved_per_hour", saved_replicas(advised, change) * advised->price_hour, 2);
        json_add_fixed(json, "mean_s_before", before_s(advice, change), 3);
        json_add_fixed(json, "mean_s", change->mean_s, 3);
        write_change(advised, change, text);
        add_text(json, "text", text);
        write_command(advised, change, text);
        add_text(json, "command", text);
        json_end(json);
    }
    json_end(json);
}

void advise_write(const struct advised *advised, struct json_writer *json)
{
    const struct advice *advice = &advised->advice;
    struct buf text;
    buf_init(&text, TEXT_BYTES);
    json_begin_object(json, NULL);
    json_add_bytes(json, "model", advised->model->name);
    json_add_text(json, "verdict", verdict_of(advised));
    json_add_text(json, "limit", limit_names[advice->limit]);
    write_summary(advised, &text);
    add_text(json, "summary", &text);
    json_add_count(json, "replicas", advised->fleet.replicas);
    json_add_count(json, "requests", advised->requests);
    json_add_fixed(json, "span_s", advice->span_s, 1);
    json_add_fixed(json, "ttft_p90_s", advice->measured.ttft_p90_s, 3);
    json_add_fixed(json, "repeated", advice->repeated, 3);
    add_changes(advised, &text, json);
    json_begin_array(json, "to_measure");
    for (const struct trial *trial = trials; trial < trials + COUNT_OF(trials); trial++) {
        if (write_trial(advised, trial, &text)) {
            json_begin_object(json, NULL);
            json_add_text(json, "text", trial->what);
            add_text(json, "command", &text);
            json_end(json);
        }
    }
    json_end(json);
    json_end(json);
    buf_free(&text);
}
