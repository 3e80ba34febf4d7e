/* advise_view: see advise_view.h. */
#include "cli/capacity/advise_view.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/format.h"
#include "base/os/quote.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "cli/capacity/advise_wastes.h"
#include "cli/common/wrap.h"
#include "proto/settings.h"
#include "worker/kinds/flags.h"

enum { TEXT_BYTES = 16384, WIDTH_MOST = 100, INDENT = 5, BAR_MOST = 20 };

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
    const double wasted =
        advised->wastes_count > 0 ? wastes_seconds(advised, advised->wastes[0]) / advised->period_s : 0;
    const double saved = advised->advice.changes_count > 0 ? saved_replicas(advised, advised->advice.changes) : 0;
    return gpus_of(advised, 1) * (wasted > 0 ? fmax(wasted, saved) : saved);
}

bool advise_has_argument(const struct proto_view_model *model, const char *argument)
{
    return settings_names_have((const struct proto_name *)model->engine_args, model->engine_args_count,
                               bytes_of_text(argument));
}

/* ---- commands */

void advise_begin_command(const struct advised *advised, const char *verb, struct buf *out)
{
    buf_printf(out, "shoal %s ", verb);
    quote_word(out, (const char *)advised->model->name.data);
}

static void write_arguments(const char *argument, struct buf *out)
{
    buf_append_text(out, " --keep-flags -- ");
    quote_word(out, argument);
}

/* The words after -- replace all of a model's arguments. */
void advise_write_without(const struct advised *advised, const char *flag, struct buf *out)
{
    const struct proto_view_model *model = advised->model;
    buf_append_text(out, model->engine_args_count > 1 ? " --" : " --engine-arg=");
    for (size_t i = 0; i < model->engine_args_count; i++) {
        if (!bytes_is(model->engine_args[i].name, flag)) {
            buf_append_u8(out, ' ');
            quote_word(out, (const char *)model->engine_args[i].name.data);
        }
    }
}

/* 0: not known, or all that the nodes can give. */
static uint64_t host_gib(const struct advised *advised, const struct advice_change *change)
{
    const uint64_t gib = (uint64_t)ceil(advised->token_bytes * (double)change->value / (1 << 30));
    return advised->host_mib_most == 0 || gib << 10 <= advised->host_mib_most ? gib : 0;
}

static void write_for_attached(const struct advised *advised, const struct advice_change *change, struct buf *out)
{
    const double pools = (double)change->value / (double)advised->fleet.pool_tokens;
    const char *flag = advise_flag(advised->model, change->lever);
    if (change->lever == ADVICE_REPLICAS) {
        advise_begin_command(advised, "model set", out);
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
    advise_begin_command(advised, change->lever < ADVICE_REPLICAS ? "deploy" : "model set", out);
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
        write_arguments(argument, out);
    }
}

/* False: it does not apply to the model. */
static bool write_trial(const struct advised *advised, const struct trial *trial, struct buf *out)
{
    const struct proto_view_model *model = advised->model;
    const char *argument = bytes_is(model->engine, "vllm") ? trial->vllm_argument : trial->sglang_argument;
    struct proto_view_model wider = *model;
    if ((trial->limits >> advised->advice.limit & 1U) == 0 || settings_are_attached(model) ||
        advise_flag(model, ADVICE_STEP) == NULL || (argument != NULL && advise_has_argument(model, argument))) {
        return false;
    }
    advise_begin_command(advised, "deploy", out);
    buf_append_text(out, " --max-cost 1");
    if (argument != NULL) {
        write_arguments(argument, out);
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
    if (cured[change->lever] != LIMIT_NONE && cured[change->lever] != advice->limit && out->length == 0) {
        write_evidence(advice, cured[change->lever], out);
        buf_append_u8(out, ' ');
    }
    if (change->lever == ADVICE_WARM) {
        buf_append_text(out, "If a warm server wakes in an eighth of that time");
    } else {
        buf_printf(out, "With %s %s", ADVISE_COUNT(change->value), levers[change->lever]);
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
                       ADVISE_MONTH(fabs(saved) * advised->price_hour));
        }
        buf_append_u8(out, '.');
    }
}

enum { PIECES_MAX = (int)PARTS + (int)ADVICE_LEVERS };

/* One numbered piece of advice. */
struct piece {
    enum gpu_part waste;                /* PARTS: it is about none */
    const struct advice_change *change; /* NULL: no play has predicted its gain */
};

/* The wastes come first, each with the change that cures it. Returns their number. */
static size_t list_pieces(const struct advised *advised, struct piece out[PIECES_MAX])
{
    size_t count = 0;
    for (; count < advised->wastes_count; count++) {
        out[count] = (struct piece){.waste = advised->wastes[count]};
    }
    for (size_t i = 0; i < advised->advice.changes_count; i++) {
        const struct advice_change *change = &advised->advice.changes[i];
        size_t at = 0;
        while (at < count && (change->lever != ADVICE_CACHE || out[at].waste != PART_COMPUTED)) {
            at++;
        }
        out[at] = (struct piece){at < count ? PART_COMPUTED : PARTS, change};
        count += at == count;
    }
    return count;
}

static void write_piece(const struct advised *advised, struct piece piece, struct buf *text, struct buf *command)
{
    if (piece.waste != PARTS) {
        wastes_describe(advised, piece.waste, text);
    }
    if (piece.change != NULL) {
        write_change(advised, piece.change, text);
        write_command(advised, piece.change, command);
    } else {
        wastes_cure(advised, piece.waste, text, command);
    }
}

static const char *verdict_of(const struct advised *advised)
{
    if (advised->wastes_count > 0) {
        return "advice";
    }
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
    if (advised->missing[0] != '\0') {
        buf_printf(out, "%s So nothing is advised that would shrink the model. ", advised->missing);
    }
    if (advised->obstacle.status != STATUS_OK) {
        buf_printf(out, "No advice: %s.", advised->obstacle.text);
    } else if (advised->wastes_count > 0 && (advice->changes_count == 0 || advice->limit == LIMIT_NONE)) {
        buf_append_text(out, "Part of that time is wasted.");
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

static void print_parts(const struct advised *advised)
{
    const struct gpu_time *time = &advised->time;
    printf("  It held %.3g GPU-hours", gpus_of(advised, 1) * time->held_s / 3600);
    if (advised->price_hour > 0) {
        printf(", which is %s a month", ADVISE_MONTH(advised->price_hour * time->held_s / advised->period_s));
    }
    printf(":\n");
    for (enum gpu_part part = 0; part < PARTS; part++) {
        const double share = time->parts[part].seconds / time->held_s;
        if (share >= 0.005) {
            printf("    %3.0f %%  %-*.*s  %s\n", 100 * share, BAR_MOST, (int)lround(BAR_MOST * share),
                   "####################", gpu_part_words[part].what);
        }
    }
}

static double hour_with(const struct advised *advised, const struct advise_size *size)
{
    return size->replicas * advised->price_hour + size->bought_hour;
}

static void print_sizes(const struct advised *advised)
{
    const struct advise_size *best = advised->sizes;
    const struct advise_size *end = advised->sizes + advised->sizes_count;
    for (const struct advise_size *size = advised->sizes; size < end; size++) {
        best = hour_with(advised, size) < hour_with(advised, best) ? size : best;
    }
    printf("  A month of such traffic, if a provider answers what would be late:\n    REPLICAS  BOUGHT        GPUS    "
           "PROVIDER       TOTAL\n");
    for (const struct advise_size *size = advised->sizes; size < end; size++) {
        printf("    %8u  %4.0f %%  %10s  %10s  %10s%s\n", size->replicas, 100 * size->bought,
               ADVISE_MONTH(size->replicas * advised->price_hour), ADVISE_MONTH(size->bought_hour),
               ADVISE_MONTH(hour_with(advised, size)), size == best && advised->price_hour > 0 ? "  cheapest" : "");
    }
    printf("%s", advised->price_hour > 0 ? "" : "    Its GPUs have no price yet: shoal node set NODE --price 2.10\n");
}

void advise_print(const struct advised *advised)
{
    struct piece pieces[PIECES_MAX];
    const size_t count = list_pieces(advised, pieces);
    bool has_trials = false;
    struct buf text;
    struct buf command;
    buf_init(&text, TEXT_BYTES);
    buf_init(&command, TEXT_BYTES);
    printf("%s: %u replica%s, %s request%s in the %.0f min since %s\n", (const char *)advised->model->name.data,
           advised->fleet.replicas, advised->fleet.replicas == 1 ? "" : "s", ADVISE_COUNT(advised->requests),
           advised->requests == 1 ? "" : "s", ceil(advised->period_s / 60),
           utc_text(advised->since_s, (char[UTC_BYTES]){0}));
    if (advised->time.held_s > 0) {
        print_parts(advised);
    }
    write_summary(advised, &text);
    print_text("  ", &text, false);
    for (size_t i = 0; i < count; i++) {
        char number[INDENT + 1];
        (void)format_into(number, sizeof(number), "%3zu. ", i + 1);
        write_piece(advised, pieces[i], &text, &command);
        print_text(number, &text, false);
        print_text("       ", &command, true);
    }
    if (advised->sizes_count > 0) {
        print_sizes(advised);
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

static void add_pieces(const struct advised *advised, struct buf *text, struct json_writer *json)
{
    struct piece pieces[PIECES_MAX];
    const size_t count = list_pieces(advised, pieces);
    struct buf command;
    buf_init(&command, TEXT_BYTES);
    json_begin_array(json, "advice");
    for (const struct piece *piece = pieces; piece < pieces + count; piece++) {
        const struct advice_change *change = piece->change;
        json_begin_object(json, NULL);
        json_add_optional(json, "waste", bytes_of_text(piece->waste != PARTS ? gpu_part_words[piece->waste].name : ""));
        json_add_optional(json, "lever", bytes_of_text(change != NULL ? lever_names[change->lever] : ""));
        if (change != NULL) {
            json_add_count(json, "value", change->value);
            json_add_count(json, "replicas", change->replicas);
            json_add_fixed(json, "mean_s_before", before_s(&advised->advice, change), 3);
            json_add_fixed(json, "mean_s", change->mean_s, 3);
        }
        const double saved = change != NULL ? saved_replicas(advised, change)
                                            : wastes_seconds(advised, piece->waste) / advised->period_s;
        json_add_fixed(json, "saved_gpus", saved * gpus_of(advised, 1), change != NULL ? 0 : 2);
        json_add_fixed(json, "saved_per_hour", saved * advised->price_hour, 2);
        write_piece(advised, *piece, text, &command);
        add_text(json, "text", text);
        add_text(json, "command", &command);
        json_end(json);
    }
    json_end(json);
    buf_free(&command);
}

static void add_costs(const struct advised *advised, struct json_writer *json)
{
    json_add_time(json, "since", advised->since_s);
    json_add_fixed(json, "held_gpu_s", gpus_of(advised, 1) * advised->time.held_s, 1);
    json_begin_object(json, "parts");
    for (enum gpu_part part = 0; part < PARTS; part++) {
        const struct gpu_share *share = &advised->time.parts[part];
        json_begin_object(json, gpu_part_words[part].name);
        json_add_fixed(json, "gpu_s", gpus_of(advised, 1) * share->seconds, 1);
        json_add_optional(json, "tenant", bytes_of_text(share->tenant));
        json_add_optional(json, "key", bytes_of_text(share->key));
        json_end(json);
    }
    json_end(json);
    json_begin_array(json, "sizes");
    for (const struct advise_size *size = advised->sizes; size < advised->sizes + advised->sizes_count; size++) {
        json_begin_object(json, NULL);
        json_add_count(json, "replicas", size->replicas);
        json_add_fixed(json, "bought", size->bought, 3);
        json_add_fixed(json, "per_month", ADVISE_MONTH_HOURS * hour_with(advised, size), 2);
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
    add_costs(advised, json);
    add_pieces(advised, &text, json);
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
