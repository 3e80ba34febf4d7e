/* cli/capacity/findings.c: see findings.h. The figures and sentences, then the table and JSON. */
#include "cli/capacity/findings.h"

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/os/terminal.h"
#include "bench/units.h"
#include "cli/common/table.h"
#include "cli/common/wrap.h"

#define FIT_ERROR_MAX 0.15 /* above it, a calibration is not to be trusted */

#define NUMBER(value)  UNITS(value, UNIT_NUMBER)
#define SECONDS(value) UNITS(1e3 * (value), UNIT_MS)
#define PERCENT(share) UNITS(share, UNIT_PERCENT)
#define CLOCK(seconds) UNITS(seconds, UNIT_CLOCK)

static const char *const percentile_names[CAPACITY_PERCENTILES] = {"p50", "p90", "p99"};

static const struct {
    const char *name, *key, *advice;
} limits[] = {
    [CAPACITY_UNKNOWN] = {"not known", NULL, ""},
    [CAPACITY_PROMPTS] = {"prompts", "prompts", "shorter or shared prompts would help most"},
    [CAPACITY_DECODING] = {"decoding", "decoding", "shorter answers or faster decode steps would help most"},
    [CAPACITY_SLOTS] = {"batch slots", "batch_slots",
                        "requests wait for a slot, so more streams per replica would help"},
    [CAPACITY_MEMORY] = {"KV memory", "kv_memory", "requests wait for KV blocks, so a larger --pool-tokens would help"},
};

const char *findings_limit_name(enum capacity_limit limit)
{
    return limits[limit].name;
}

static double known(double value)
{
    return value > 0 ? value : NAN;
}

struct findings_figures findings_figures(const struct findings *findings)
{
    const struct capacity *capacity = &findings->capacity;
    const struct capacity_load *load = &findings->load;
    const double span_s = fmax(load->profile.span_s, workload_span_s(load->workload, &load->play));
    const double month_s = FINDINGS_MONTH_H * 3600, price = known(findings->replica.price_hour) * FINDINGS_MONTH_H;
    struct findings_figures figures = {.replicas = capacity->replicas + findings->question.spare,
                                       .rate = load->is_steady ? workload_rate(load->workload, &load->play)
                                                               : (double)load->profile.requests / span_s,
                                       .scaled_replicas = known(capacity->scaled_mean) + findings->question.spare};
    const double millions = figures.rate * month_s / 1e6, answer = profile_mean(&load->profile.answers);
    figures.rate_max = figures.rate * known(capacity->headroom);
    figures.month = figures.replicas * price;
    figures.million_tokens = figures.month / (millions * (profile_mean(&load->profile.prompts) + answer));
    figures.million_answer_tokens = figures.month / (millions * answer);
    figures.scaled_month = figures.scaled_replicas * price;
    figures.saving = 1 - figures.scaled_replicas / figures.replicas;
    return figures;
}

/* ---- sentences */

/* Begins a line with a label; without one, goes on with the last. */
static PRINTF_LIKE(3, 4) void say(struct findings_lines *lines, const char *label, const char *format, ...)
{
    CHECK(label != NULL ? lines->count < FINDINGS_LINES_MAX : lines->count > 0);
    if (label != NULL) {
        lines->list[lines->count].label = label;
        lines->list[lines->count++].text[0] = '\0';
    }
    char *text = lines->list[lines->count - 1].text;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text + strlen(text), FINDINGS_TEXT_BYTES - strlen(text), format, arguments);
    va_end(arguments);
    terminal_clean(text);
}

static const char *plural(double count)
{
    return count > 1 ? "s" : "";
}

void findings_headline(const struct findings *findings, char out[FINDINGS_TEXT_BYTES])
{
    const uint32_t needed = findings->capacity.replicas, spare = findings->question.spare;
    struct findings_lines line = {0};
    say(&line, "", "%s needs %u replica%s", findings->replica.model[0] != '\0' ? findings->replica.model : "The model",
        needed + spare, plural(needed + spare));
    if (spare > 0)
        say(&line, NULL, ": %u for the load and %u to lose", needed, spare);
    memcpy(out, line.list[0].text, FINDINGS_TEXT_BYTES);
}

static void say_question(const struct findings *findings, struct findings_lines *out)
{
    const struct capacity_target *target = &findings->question.target;
    const struct capacity *capacity = &findings->capacity;
    const struct profile *profile = &findings->load.profile;
    say(out, "Workload", "%s", findings->workload);
    if (!findings->load.is_steady)
        say(out, NULL, "; %s in %s, %s/s in the busiest minute; on average %s prompt and %s answer tokens",
            NUMBER(profile->requests), CLOCK(profile->span_s), NUMBER(profile_peak_rate(profile)),
            NUMBER(profile_mean(&profile->prompts)), NUMBER(profile_mean(&profile->answers)));
    say(out, "Target", "%g%% of the requests have", 100 * target->share);
    if (target->ttft_s > 0)
        say(out, NULL, " the first token within %s%s", SECONDS(target->ttft_s), target->tpot_s > 0 ? " and" : "");
    if (target->tpot_s > 0)
        say(out, NULL, " a token every %s", SECONDS(target->tpot_s));
    if (!findings->load.is_steady && capacity->window_s < profile->span_s)
        say(out, NULL, " in the busiest %s, from %s", CLOCK(capacity->window_s), CLOCK(capacity->from_s));
    if (!findings->load.is_steady && capacity->played_s < capacity->window_s)
        say(out, NULL, ". The table's latencies are of its busiest %s; --exact simulates all of it",
            CLOCK(capacity->played_s));
}

static void say_cost(const struct findings *findings, const struct findings_figures *figures,
                     struct findings_lines *out)
{
    const struct capacity *capacity = &findings->capacity;
    if (isnan(figures->month))
        say(out, "Cost", "%s replica-hours a month; --price-hour or `shoal node set --price` turns that into money",
            NUMBER(figures->replicas * FINDINGS_MONTH_H));
    else
        say(out, "Cost", "%s a month; %s per million tokens, or %s per million answer tokens", NUMBER(figures->month),
            NUMBER(figures->million_tokens), NUMBER(figures->million_answer_tokens));
    if (isnan(figures->saving)) {
        say(out, "Scaling", "%s",
            findings->load.is_steady ? "saves nothing on a steady load"
                                     : "can't be told from this trace; it takes 30 minutes");
    } else if (figures->saving < 0.01) {
        say(out, "Scaling", "would save nothing");
    } else {
        say(out, "Scaling", "would save %.0f%%", 100 * figures->saving);
        if (!isnan(figures->month))
            say(out, NULL, ", or %s a month", NUMBER(figures->month - figures->scaled_month));
        say(out, NULL, ": %s replicas on average with --replicas %u..%u, and %s of the requests in time",
            NUMBER(figures->scaled_replicas), 1 + findings->question.spare, figures->replicas,
            PERCENT(capacity->scaled_in_time));
        if (capacity->scaled_in_time < findings->question.target.share)
            say(out, NULL, ", which misses the target; a higher minimum helps");
    }
}

static void say_replica(const struct findings *findings, struct findings_lines *out)
{
    const struct calibration *replica = &findings->replica;
    const double prompt = round(profile_mean(&findings->load.profile.prompts));
    say(out, "Replica", "%s for a prompt of %s tokens, then a token every %s alone; %u stream%s",
        SECONDS(replica->speed.terms_s[SIM_LATENCY] + calibration_prefill_s(replica, (uint32_t)prompt, 0)),
        NUMBER(prompt), SECONDS(calibration_decode_s(replica, 1, prompt)), replica->slots, plural(replica->slots));
    if (replica->pool_tokens > 0)
        say(out, NULL, ", %s KV tokens", NUMBER(replica->pool_tokens));
    if (replica->error > 0)
        say(out, NULL, "; fitted within %.0f%%", fmax(100 * replica->error, 1));
}

void findings_facts(const struct findings *findings, struct findings_lines *out)
{
    const struct capacity *capacity = &findings->capacity;
    const struct findings_figures figures = findings_figures(findings);
    const uint32_t spare = findings->question.spare;
    out->count = 0;
    say_question(findings, out);
    if (capacity->replicas_high > 0 && capacity->replicas_high == capacity->replicas_low)
        say(out, "Range", "the same if steps are %.0f%% faster or slower", 100 * CAPACITY_SPREAD);
    else if (capacity->replicas_high > 0)
        say(out, "Range", "%u to %u replicas if steps are %.0f%% faster or slower", capacity->replicas_low + spare,
            capacity->replicas_high + spare, 100 * CAPACITY_SPREAD);
    else if (capacity->is_complete)
        say(out, "Range",
            "%u replica%s if steps are %.0f%% faster; if they are that much slower, not even twice as many do",
            capacity->replicas_low + spare, plural(capacity->replicas_low + spare), 100 * CAPACITY_SPREAD);
    if (capacity->headroom > 0) {
        say(out, "Highest", "%s requests/s on %u replica%s, %.0f%% above this load", NUMBER(figures.rate_max),
            capacity->replicas, plural(capacity->replicas), 100 * (capacity->headroom - 1));
        say(out, "Limit", "%s: %s. Prefill is %.0f%% of the work", limits[capacity->limit].name,
            limits[capacity->limit].advice, 100 * capacity->prefill_share);
    }
    say_cost(findings, &figures, out);
    say_replica(findings, out);
}

void findings_warnings(const struct findings *findings, struct findings_lines *out)
{
    const struct calibration *replica = &findings->replica;
    const struct capacity *capacity = &findings->capacity;
    const double long_tokens = profile_quantile(&findings->load.profile.prompts, 0.99);
    out->count = 0;
    if (findings->is_interrupted)
        say(out, "", "The run was interrupted; this is what it had found.");
    if (replica->error > FIT_ERROR_MAX)
        say(out, "",
            "The probes' times fit badly, to %.0f%%. Calibrate again while nothing else uses the replica or its "
            "machine.",
            100 * replica->error);
    if (replica->probed_tokens > 0 && long_tokens > 2.0 * replica->probed_tokens)
        say(out, "", "Prompts were measured up to %s tokens; the times of the workload's, up to %s, are extrapolated.",
            NUMBER(replica->probed_tokens), NUMBER(long_tokens));
    if (!findings->load.is_steady && findings->load.profile.requests < CAPACITY_REQUESTS_LEAST)
        say(out, "",
            "The trace is too short to show a p99 or a rate that can be kept up. `--like FILE --for 1h` makes a longer "
            "one.");
    if (replica->pool_tokens == 0)
        say(out, "", "A replica's KV memory is not known and was taken to be enough; --pool-tokens gives it.");
    if (findings->load.play.shares_nothing)
        say(out, "", "The replica has no prefix cache, so the workload's shared prefixes save nothing.");
    if (capacity->whole_in_time > 0 && capacity->whole_in_time < findings->question.target.share)
        say(out, "", "A rougher model of the whole trace has only %s in time at this size. Try a longer --window.",
            PERCENT(capacity->whole_in_time));
    if (findings->check.failed > 0)
        say(out, "", "%zu requests of the check failed; they count as late.", findings->check.failed);
}

/* ---- tables */

/* The sizes that are shown: one too few, enough, and with spares. Returns how many runs there are. */
static size_t shown_runs(const struct findings *findings, const struct capacity_run *out[3])
{
    const uint32_t needed = findings->capacity.replicas,
                   sizes[] = {needed - 1, needed, needed + findings->question.spare};
    size_t count = 0;
    for (size_t i = 0; i < (findings->question.spare > 0 ? 3 : 2); i++)
        if ((out[count] = capacity_run_of(&findings->capacity, sizes[i])) != NULL)
            count++;
    return count;
}

void findings_sizes(const struct findings *findings, struct findings_lines *out)
{
    const struct capacity_run *runs[3];
    const size_t count = shown_runs(findings, runs);
    out->count = 0;
    say(out, "", "Replicas\tTTFT p50\tTTFT p90\tTTFT p99\tTPOT p50\tTPOT p99\tIn time");
    for (size_t i = 0; i < count; i++)
        say(out, runs[i]->passes ? "passes" : "fails", "%u\t%s\t%s\t%s\t%s\t%s\t%s", runs[i]->replicas,
            SECONDS(runs[i]->ttft_s[0]), SECONDS(runs[i]->ttft_s[1]), SECONDS(runs[i]->ttft_s[2]),
            SECONDS(runs[i]->tpot_s[0]), SECONDS(runs[i]->tpot_s[2]),
            runs[i]->is_growing ? "queue grows" : PERCENT(floor(1e3 * runs[i]->in_time + 1e-6) / 1e3));
}

static void say_pair(struct findings_lines *out, const char *name, size_t percentile, const double *predicted_s,
                     const double *measured_s)
{
    const double error = predicted_s[percentile] / measured_s[percentile] - 1;
    say(out, "", "%s %s\t%s\t%s\t", name, percentile_names[percentile], SECONDS(predicted_s[percentile]),
        SECONDS(measured_s[percentile]));
    if (isfinite(error))
        say(out, NULL, "%+.0f%%", 100 * error);
}

void findings_checked(const struct findings *findings, struct findings_lines *out, char caption[FINDINGS_TEXT_BYTES])
{
    const struct findings_check *check = &findings->check;
    (void)snprintf(caption, FINDINGS_TEXT_BYTES,
                   "%s requests in %s on %u running replica%s, at %s of the workload's rate", NUMBER(check->requests),
                   CLOCK(check->seconds), check->replicas, plural(check->replicas), PERCENT(check->part));
    out->count = 0;
    say(out, "", "Check\tPredicted\tMeasured\tError");
    for (size_t i = 0; i < CAPACITY_PERCENTILES; i++)
        say_pair(out, "TTFT", i, check->predicted.ttft_s, check->measured.ttft_s);
    for (size_t i = 0; i < CAPACITY_PERCENTILES; i++)
        say_pair(out, "TPOT", i, check->predicted.tpot_s, check->measured.tpot_s);
    say(out, "", "In time\t%s\t%s\t", PERCENT(check->predicted.in_time), PERCENT(check->measured.in_time));
}

static void print_rows(struct findings_lines *rows, FILE *to)
{
    struct table *table = NULL;
    for (char *at = rows->list[0].text; *at != '\0'; at++)
        *at = *at >= 'a' && *at <= 'z' ? (char)(*at - 'a' + 'A') : *at;
    for (size_t i = 0; i < rows->count; i++) {
        const char *cells[TABLE_COLUMNS_MAX];
        size_t count = 0;
        for (char *rest = rows->list[i].text; rest != NULL;)
            cells[count++] = strsep(&rest, "\t");
        table = table != NULL ? table : table_new(count);
        for (size_t column = 1; column < count; column++)
            table->is_number[column] = true;
        table_add(table, cells);
    }
    table_print(table, to);
    table_free(table);
}

/* On a terminal, texts are broken between words and keep to their column. */
static void print_labelled(const struct findings_lines *lines, const char *label, FILE *to)
{
    enum { INDENT = 10 };
    const size_t columns = terminal_columns(to, 0);
    for (size_t i = 0; i < lines->count; i++) {
        struct wrap wrap;
        struct buf text;
        wrap_init(&wrap, columns > (size_t)3 * INDENT ? columns - INDENT : 0);
        buf_init(&text, (size_t)4 * FINDINGS_TEXT_BYTES);
        wrap_push(&wrap, bytes_of_text(lines->list[i].text), &text);
        wrap_finish(&wrap, &text);
        const char *name = label != NULL ? label : lines->list[i].label;
        for (const char *at = buf_text(&text); *at != '\0'; name = "") {
            const size_t length = strcspn(at, "\n");
            fprintf(to, "%-*s%.*s\n", INDENT, name, (int)length, at);
            at += length + (at[length] != '\0');
        }
        buf_free(&text);
        wrap_free(&wrap);
    }
}

void findings_print(const struct findings *findings, FILE *to)
{
    char text[FINDINGS_TEXT_BYTES];
    struct findings_lines lines;
    findings_headline(findings, text);
    fprintf(to, "%s\n\n", text);
    findings_facts(findings, &lines);
    print_labelled(&lines, NULL, to);
    findings_warnings(findings, &lines);
    print_labelled(&lines, "Note", to);
    fputc('\n', to);
    findings_sizes(findings, &lines);
    print_rows(&lines, to);
    if (findings->check.requests > 0) {
        findings_checked(findings, &lines, text);
        fprintf(to, "\n%s:\n", text);
        print_rows(&lines, to);
    }
}

/* ---- JSON */

/* `before` is what stands before the name: "," or "{". */
static void put(struct buf *out, const char *before, const char *name, double value)
{
    buf_printf(out, isfinite(value) ? "%s\"%s\":%.7g" : "%s\"%s\":null", before, name, value);
}

static void put_percentiles(struct buf *out, const char *name, const double values_s[CAPACITY_PERCENTILES])
{
    buf_printf(out, ",\"%s\":", name);
    for (size_t i = 0; i < CAPACITY_PERCENTILES; i++)
        put(out, i == 0 ? "{" : ",", percentile_names[i], 1e3 * values_s[i]);
    buf_append_text(out, "}");
}

static void put_run(struct buf *out, const char *before, const struct capacity_run *run)
{
    buf_append_text(out, before);
    put(out, "{", "replicas", run->replicas);
    put(out, ",", "in_time", run->is_growing ? 0 : run->in_time);
    put_percentiles(out, "ttft_ms", run->ttft_s);
    put_percentiles(out, "tpot_ms", run->tpot_s);
    buf_append_text(out, "}");
}

static void put_question(const struct findings *findings, const struct findings_figures *figures, struct buf *out)
{
    const struct profile *profile = &findings->load.profile;
    put(out, ",\"target\":{", "ttft_ms", known(1e3 * findings->question.target.ttft_s));
    put(out, ",", "tpot_ms", known(1e3 * findings->question.target.tpot_s));
    put(out, ",", "in_time", findings->question.target.share);
    buf_printf(out, "},\"workload\":{\"requests\":%" PRIu64, profile->requests);
    put(out, ",", "span_s", profile->span_s);
    put(out, ",", "rate", figures->rate);
    put(out, ",", "peak_rate", profile_peak_rate(profile));
    put(out, ",", "prompt_tokens", profile_mean(&profile->prompts));
    put(out, ",", "answer_tokens", profile_mean(&profile->answers));
    put(out, ",", "shared", profile_shared(profile));
    put(out, "},\"window\":{", "from_s", findings->capacity.from_s);
    put(out, ",", "length_s", findings->capacity.window_s);
    put(out, "},\"simulated\":{", "from_s", findings->capacity.played_from_s);
    put(out, ",", "length_s", findings->capacity.played_s);
    put(out, ",", "requests", (double)findings->capacity.requests);
    put(out, ",", "part", 1.0 / findings->capacity.part);
    buf_append_text(out, "},\"calibration\":");
    calibration_write(&findings->replica, out);
}

static void put_details(const struct findings *findings, struct buf *out)
{
    const struct findings_check *check = &findings->check;
    const struct capacity_run *runs[3];
    const size_t count = shown_runs(findings, runs);
    struct findings_lines warnings;
    buf_append_text(out, ",\"sizes\":[");
    for (size_t i = 0; i < count; i++)
        put_run(out, i > 0 ? "," : "", runs[i]);
    buf_append_text(out, check->requests > 0 ? "],\"check\":" : "],\"check\":null");
    if (check->requests > 0) {
        put(out, "{", "requests", (double)check->requests);
        put(out, ",", "failed", (double)check->failed);
        put(out, ",", "seconds", check->seconds);
        put(out, ",", "part", check->part);
        put_run(out, ",\"predicted\":", &check->predicted);
        put_run(out, ",\"measured\":", &check->measured);
        buf_append_text(out, "}");
    }
    findings_warnings(findings, &warnings);
    buf_append_text(out, ",\"warnings\":[");
    for (size_t i = 0; i < warnings.count; i++) {
        buf_append_text(out, i > 0 ? "," : "");
        json_write_text(out, warnings.list[i].text);
    }
    buf_printf(out, "],\"interrupted\":%s", findings->is_interrupted ? "true" : "false");
}

void findings_write_json(const struct findings *findings, struct buf *out)
{
    const struct capacity *capacity = &findings->capacity;
    const struct findings_figures figures = findings_figures(findings);
    const uint32_t spare = findings->question.spare;
    buf_append_text(out, "{\"model\":");
    json_write_text(out, findings->replica.model);
    put(out, ",", "replicas", figures.replicas);
    put(out, ",", "replicas_low", known(capacity->replicas_low) + spare);
    put(out, ",", "replicas_high", known(capacity->replicas_high) + spare);
    put(out, ",", "spare", spare);
    put(out, ",", "rate_max", figures.rate_max);
    buf_printf(out, capacity->limit != CAPACITY_UNKNOWN ? ",\"limit\":\"%s\"" : ",\"limit\":null",
               limits[capacity->limit].key);
    put(out, ",", "prefill_share", capacity->limit != CAPACITY_UNKNOWN ? capacity->prefill_share : NAN);
    put(out, ",\"cost\":{", "month", figures.month);
    put(out, ",", "million_tokens", figures.million_tokens);
    put(out, ",", "million_answer_tokens", figures.million_answer_tokens);
    put(out, "},\"scaling\":{", "replicas_mean", figures.scaled_replicas);
    put(out, ",", "month", figures.scaled_month);
    put(out, ",", "saving", figures.saving);
    put(out, ",", "in_time", isnan(figures.saving) ? NAN : capacity->scaled_in_time);
    buf_append_text(out, "}");
    put_question(findings, &figures, out);
    put_details(findings, out);
    buf_append_text(out, "}\n");
}
