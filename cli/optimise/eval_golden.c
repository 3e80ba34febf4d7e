/* eval_golden: runs a golden set on one side or both, and shows the verdict with the cases behind it. */
#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "base/utf8.h"
#include "cli/common/found.h"
#include "cli/common/wrap.h"
#include "cli/optimise/eval.h"
#include "router/openai/openai_golden.h"
#include "sched/release/paired.h"
#include "text/unicode/unicode.h"

enum { WIDTH_DEFAULT = 100, WIDTH_MIN = 40, WIDTH_MAX = 160, QUESTION_LINES = 2, ANSWER_LINES = 6, MUSTS_NAMED = 8 };

struct verdict {
    bool passes;
    char why[GOLDEN_WHY_BYTES];
};

struct trial {
    const struct golden_set *set;
    size_t sides_count;
    const char *names[EVAL_SIDES];
    struct json **responses[EVAL_SIDES]; /* by case */
    struct verdict *verdicts[EVAL_SIDES];
    size_t passed[EVAL_SIDES];
    struct paired counts; /* without a reference, as if it passed every case */
};

enum status eval_golden_read(const char *path, struct golden_set *out, struct error *error)
{
    struct buf file;
    buf_init(&file, GOLDEN_BYTES_MAX);
    enum status status = file_read(path, GOLDEN_BYTES_MAX, &file, error);
    if (status == STATUS_OK && (status = openai_golden_read(buf_bytes(&file), out, error)) != STATUS_OK) {
        error_prefix(error, "%s", path);
    } else if (status == STATUS_OK) {
        found_say(path, buf_text(&out->note));
    }
    buf_free(&file);
    return status;
}

/* ---- cases for people ---- */

/* Appends the text in lines of `width`, without empty ones; the last of `lines_max` says that more follows. */
static void append_wrapped(struct bytes text, size_t width, size_t lines_max, struct buf *out)
{
    struct wrap wrap;
    struct buf all;
    wrap_init(&wrap, width - 2);
    buf_init(&all, JSON_LENGTH_MAX);
    wrap_push(&wrap, text, &all);
    wrap_finish(&wrap, &all);
    size_t lines = 0;
    for (const char *line = buf_text(&all); *(line += strspn(line, "\n")) != '\0'; lines++) {
        if (lines == lines_max) {
            out->length--;
            buf_append_text(out, " …\n");
            break;
        }
        buf_append(out, line, strcspn(line, "\n"));
        buf_append_u8(out, '\n');
        line += strcspn(line, "\n");
    }
    buf_free(&all);
    wrap_free(&wrap);
}

/* Prints as much of the next line of *text as fits, and goes past it. Returns the columns that it took. */
static size_t print_cell(const char **text, size_t width)
{
    struct bytes line = bytes_of(*text, strcspn(*text, "\n"));
    size_t used = 0;
    *text += line.length + ((*text)[line.length] != '\0');
    uint32_t code_point = 0;
    for (int length; line.length > 0 && (length = utf8_decode(line, &code_point)) > 0;) {
        const size_t columns = code_point == '\t' ? 1 : unicode_columns(code_point);
        if (used + columns > width) {
            break;
        }
        printf("%.*s", length, code_point == '\t' ? " " : (const char *)line.data);
        used += columns;
        line = bytes_of(line.data + length, line.length - (size_t)length);
    }
    return used;
}

static void describe_answer(const struct trial *trial, size_t side, size_t index, size_t width, struct buf *out)
{
    const struct verdict *verdict = &trial->verdicts[side][index];
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_printf(&text, "%s %s%s", side == EVAL_MODEL ? "Model" : "Reference",
               verdict->passes ? "passes" : "fails: ", verdict->why);
    append_wrapped(buf_bytes(&text), width, 3, out);
    buf_clear(&text);
    golden_answer(trial->responses[side][index], &text);
    append_wrapped(buf_bytes(&text), width, ANSWER_LINES, out);
    buf_free(&text);
}

static void print_case(const struct trial *trial, size_t index, const char *change)
{
    const struct golden_case *item = &trial->set->cases[index];
    const size_t whole = MIN_OF(MAX_OF(terminal_columns(stdout, WIDTH_DEFAULT), (size_t)WIDTH_MIN), (size_t)WIDTH_MAX);
    const size_t width = whole / trial->sides_count - 3;
    struct buf head, texts[EVAL_SIDES];
    buf_init(&head, JSON_LENGTH_MAX);
    for (size_t side = 0; side < EVAL_SIDES; side++) {
        buf_init(&texts[side], JSON_LENGTH_MAX);
    }
    buf_printf(&texts[0], "Line %zu, %s%s: ", item->line, item->must ? "must, " : "", change);
    golden_question(item, &texts[0]);
    append_wrapped(buf_bytes(&texts[0]), whole, QUESTION_LINES, &head);
    buf_clear(&texts[0]);
    (void)fputs(buf_text(&head), stdout);
    for (size_t side = 0; side < trial->sides_count; side++) {
        describe_answer(trial, side, index, width, &texts[side]);
    }
    for (const char *left = buf_text(&texts[trial->sides_count - 1]),
                    *right = trial->sides_count > 1 ? buf_text(&texts[EVAL_MODEL]) : "";
         *left != '\0' || *right != '\0'; putchar('\n')) {
        (void)fputs("  ", stdout);
        const size_t used = print_cell(&left, width);
        if (trial->sides_count > 1) {
            printf("%*s │%s", (int)(width - used), "", *right != '\0' ? " " : "");
            (void)print_cell(&right, width);
        }
    }
    putchar('\n');
    buf_free(&head);
    for (size_t side = 0; side < EVAL_SIDES; side++) {
        buf_free(&texts[side]);
    }
}

static bool reference_passes(const struct trial *trial, size_t index)
{
    return trial->sides_count == 1 || trial->verdicts[EVAL_REFERENCE][index].passes;
}

/* In the order in which they are shown. A case that the API refused is shown even if nothing changed. */
enum interest { INTEREST_MUST, INTEREST_LOST, INTEREST_GAINED, INTEREST_REFUSED, INTEREST_NONE };

static enum interest interest_of(const struct trial *trial, size_t index)
{
    if (trial->verdicts[EVAL_MODEL][index].passes) {
        return reference_passes(trial, index) ? INTEREST_NONE : INTEREST_GAINED;
    }
    if (trial->set->cases[index].must) {
        return INTEREST_MUST;
    }
    if (reference_passes(trial, index)) {
        return INTEREST_LOST;
    }
    return json_get(trial->responses[EVAL_MODEL][index], "choices") == NULL ? INTEREST_REFUSED : INTEREST_NONE;
}

static void print_cases(const struct trial *trial, size_t shown_max)
{
    const char *const words[] = {"failed", trial->sides_count > 1 ? "lost" : "failed", "gained", "refused"};
    size_t count = 0;
    for (enum interest interest = 0; interest < INTEREST_NONE; interest++) {
        for (size_t i = 0; i < trial->set->count; i++) {
            if (interest_of(trial, i) == interest && count++ < shown_max) {
                print_case(trial, i, words[interest]);
            }
        }
    }
    if (count > shown_max) {
        printf("%zu more not shown: see --show or -o json.\n\n", count - shown_max);
    }
}

static void print_counts(const struct trial *trial)
{
    const struct paired *counts = &trial->counts;
    const size_t cases = trial->set->count;
    for (size_t side = 0; side < trial->sides_count; side++) {
        printf("%-10s %zu of %zu passed (%.1f %%)  %s\n", side == EVAL_MODEL ? "Model" : "Reference",
               trial->passed[side], cases, 100 * (double)trial->passed[side] / (double)cases, trial->names[side]);
    }
    if (trial->sides_count == 1) {
        return;
    }
    printf("%-10s %u lost, %u gained (p = %.2g; worse at %g or below)\n", "Changed", counts->lost, counts->gained,
           paired_p_value(counts), PAIRED_FALSE_ALARMS);
    const double detectable = paired_detectable((uint32_t)cases);
    if (detectable > 0) {
        printf("%-10s a loss of %.*f points or more, in %.0f %% of runs\n", "Detects", detectable < 0.1,
               100 * detectable, 100 * PAIRED_POWER);
    } else {
        printf("%-10s no loss reliably: the set is too small; add cases, or mark them \"must\"\n", "Detects");
    }
}

/* ---- JSON ---- */

static void write_answer(const struct trial *trial, size_t side, size_t index, struct json_writer *json)
{
    const struct verdict *verdict = &trial->verdicts[side][index];
    struct buf answer;
    buf_init(&answer, JSON_LENGTH_MAX);
    golden_answer(trial->responses[side][index], &answer);
    json_begin_object(json, side == EVAL_MODEL ? "model" : "reference");
    json_add_bool(json, "passed", verdict->passes);
    json_add_text(json, "why", verdict->why);
    json_add_bytes(json, "answer", buf_bytes(&answer));
    json_end(json);
    buf_free(&answer);
}

static void write_trial(const struct trial *trial, struct json_writer *json)
{
    const struct paired *counts = &trial->counts;
    json_begin_object(json, "golden");
    json_add_count(json, "cases", trial->set->count);
    json_add_count(json, "passed", trial->passed[EVAL_MODEL]);
    json_add_count(json, "musts_failed", counts->musts_failed);
    if (trial->sides_count > 1) {
        const double detectable = paired_detectable(paired_cases(counts));
        json_add_count(json, "reference_passed", trial->passed[EVAL_REFERENCE]);
        json_add_count(json, "lost", counts->lost);
        json_add_count(json, "gained", counts->gained);
        json_add_significant(json, "p_value", paired_p_value(counts), 4);
        json_add_fixed(json, "detectable_loss", detectable > 0 ? detectable : NAN, 3);
    }
    json_begin_array(json, "results");
    for (size_t i = 0; i < trial->set->count; i++) {
        const struct golden_case *item = &trial->set->cases[i];
        json_begin_object(json, NULL);
        json_add_count(json, "line", item->line);
        json_add_bool(json, "must", item->must);
        json_write_value(json_add_raw(json, "id"), json_get(item->root, "id"));
        for (size_t side = 0; side < trial->sides_count; side++) {
            write_answer(trial, side, i, json);
        }
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

/* ---- the verdict ---- */

static void name_failed_musts(const struct trial *trial, struct buf *failures)
{
    const uint32_t count = trial->counts.musts_failed;
    buf_printf(failures, count == 1 ? "%u case marked \"must\" failed: line" : "%u cases marked \"must\" failed: lines",
               count);
    for (size_t i = 0, named = 0; i < trial->set->count && named < MUSTS_NAMED; i++) {
        if (interest_of(trial, i) == INTEREST_MUST) {
            buf_printf(failures, "%s %zu", named++ > 0 ? "," : "", trial->set->cases[i].line);
        }
    }
    buf_append_text(failures, count > MUSTS_NAMED ? ", …\n" : "\n");
}

static void apply_gates(const struct eval_options *options, const struct trial *trial, struct eval_report *report)
{
    const struct paired *counts = &trial->counts;
    const double share = (double)trial->passed[EVAL_MODEL] / (double)trial->set->count;
    report->has_gate |= trial->sides_count > 1 || !isnan(options->min_pass);
    for (size_t i = 0; i < trial->set->count; i++) {
        report->has_gate |= trial->set->cases[i].must;
    }
    if (counts->musts_failed > 0) {
        name_failed_musts(trial, &report->failures);
    }
    if (trial->sides_count > 1 && paired_p_value(counts) <= PAIRED_FALSE_ALARMS) {
        buf_printf(&report->failures, "the model is worse than the reference: %u cases lost, %u gained\n", counts->lost,
                   counts->gained);
    }
    if (share < options->min_pass) {
        buf_printf(&report->failures, "the share of cases passed is %.4g, below --min-pass %g\n", share,
                   options->min_pass);
    } else if (share == 0) { /* two sides that pass nothing are equal, but that proves nothing */
        buf_append_text(&report->failures, "the model passes no case\n");
    }
}

enum status eval_golden_run(const struct eval_options *options, struct eval_side *sides, const struct golden_set *set,
                            struct eval_report *report, struct error *error)
{
    struct trial trial = {.set = set, .sides_count = sides[EVAL_REFERENCE].name != NULL ? 2 : 1};
    enum status status = STATUS_OK;
    size_t begun = 0;
    for (; status == STATUS_OK && begun < trial.sides_count; begun++) {
        struct json **responses = trial.responses[begun] = mem_new_array(struct json *, set->count);
        struct verdict *verdicts = trial.verdicts[begun] = mem_new_array(struct verdict, set->count);
        trial.names[begun] = sides[begun].name;
        status = eval_side_answer(&sides[begun], set, &report->meter.progress, responses, error);
        for (size_t i = 0; i < set->count; i++) {
            verdicts[i].passes = golden_judge(&set->cases[i], responses[i], verdicts[i].why);
            trial.passed[begun] += verdicts[i].passes;
        }
    }
    progress_line_erase(&report->meter.line);
    if (status == STATUS_OK) {
        for (size_t i = 0; i < set->count; i++) {
            paired_add(&trial.counts, reference_passes(&trial, i), trial.verdicts[EVAL_MODEL][i].passes,
                       set->cases[i].must);
        }
        apply_gates(options, &trial, report);
        if (report->is_json) {
            write_trial(&trial, &report->json);
        } else {
            print_cases(&trial, (size_t)options->show);
            print_counts(&trial);
        }
    }
    for (size_t side = 0; side < begun; side++) {
        for (size_t i = 0; i < set->count; i++) {
            json_free(trial.responses[side][i]);
        }
        mem_free((void *)trial.responses[side]);
        mem_free(trial.verdicts[side]);
    }
    return status;
}
