/* cli/models/rollout_view.c: see rollout_view.h. */
#include "cli/models/rollout_view.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/os/terminal.h"
#include "sched/release/rollout.h"

enum { LINE_BYTES = 2048, DETAIL_COLUMN = 25, DETAIL_WIDTH_MIN = 12 };

const struct proto_rollout *rollout_view_find(const struct proto_status *status, const char *model)
{
    for (size_t i = 0; i < status->rollouts_count; i++) {
        const struct proto_rollout *rollout = &status->rollouts[i];
        if (bytes_equal(rollout->model, bytes_of_text(model)) && rollout->at < rollout->steps_count) {
            return rollout;
        }
    }
    return NULL;
}

bool rollout_view_is_back(const struct proto_rollout *rollout)
{
    return rollout->steps[rollout->at].outcome >= ROLLOUT_FAILED;
}

bool rollout_view_is_judging(const struct proto_rollout *rollout)
{
    return rollout->steps[rollout->at].phase != ROLLOUT_ALL && !rollout_view_is_back(rollout);
}

const char *rollout_view_state(const struct proto_rollout *rollout)
{
    const struct proto_rollout_step *step = &rollout->steps[rollout->at];
    return rollout_view_is_back(rollout)                                   ? "rolled back"
           : step->phase == ROLLOUT_ALL && step->outcome == ROLLOUT_PASSED ? "done"
           : rollout->is_paused                                            ? "paused"
           : rollout->is_held                                              ? "held"
                                                                           : "running";
}

enum status rollout_view_refuse(const struct proto_rollout *rollout, struct error *error)
{
    const int length = (int)rollout->model.length;
    const char *name = (const char *)rollout->model.data;
    return error_set(error, STATUS_BUSY,
                     "%.*s is being rolled out already (change %" PRIu64
                     ", phase %s): wait for that, or end it with `shoal deploy abort %.*s`",
                     length, name, rollout->version,
                     rollout_phase_name((enum rollout_phase)rollout->steps[rollout->at].phase), length, name);
}

static void label_of(const struct proto_rollout_step *step, char out[ROLLOUT_LABEL_BYTES])
{
    rollout_label(&(struct rollout_step){.phase = (enum rollout_phase)step->phase, .share = (uint32_t)step->permille},
                  out);
}

static const char *outcome_of(const struct proto_rollout *rollout, size_t at)
{
    const struct proto_rollout_step *step = &rollout->steps[at];
    const bool is_moot = step->outcome == ROLLOUT_PENDING && rollout_view_is_back(rollout);
    return is_moot                            ? "-"
           : step->outcome == ROLLOUT_RUNNING ? rollout_view_state(rollout)
                                              : rollout_outcome_name((enum rollout_outcome)step->outcome);
}

static void write_detail(const struct proto_rollout *rollout, size_t at, struct buf *out)
{
    const size_t begin = out->length;
    buf_append_bytes(out, rollout->steps[at].result.detail);
    if (at == rollout->at && rollout->waits_for.length > 0) {
        buf_append_text(out, out->length > begin ? "; " : "");
        buf_append_bytes(out, rollout->waits_for);
    }
    if (out->length > begin) {
        (void)buf_text(out);
        terminal_clean_line((char *)out->data + begin);
    }
}

void rollout_view_step(const struct proto_rollout *rollout, size_t step, struct buf *out)
{
    char label[ROLLOUT_LABEL_BYTES];
    label_of(&rollout->steps[step], label);
    buf_printf(out, "%s %s: ", label, outcome_of(rollout, step));
    const size_t length = out->length;
    write_detail(rollout, step, out);
    out->length -= out->length == length ? strlen(": ") : 0;
}

/* Breaks the text between words, and indents what follows. */
static void print_detail(const char *text, size_t width, FILE *to)
{
    while (width > 0 && strlen(text) > width) {
        size_t cut = width;
        while (cut > 0 && text[cut] != ' ') {
            cut--;
        }
        cut = cut > 0 ? cut : width;
        fprintf(to, "%.*s\n%*s", (int)cut, text, DETAIL_COLUMN, "");
        text += cut + (text[cut] == ' ');
    }
    fprintf(to, "%s\n", text);
}

void rollout_view_print(const struct proto_rollout *rollout, size_t columns, bool has_colour, FILE *to)
{
    static const char *const colours[] = {
        [ROLLOUT_PENDING] = "\033[2m", [ROLLOUT_RUNNING] = "\033[33m", [ROLLOUT_PASSED] = "\033[32m",
        [ROLLOUT_SKIPPED] = "\033[2m", [ROLLOUT_FAILED] = "\033[31m",  [ROLLOUT_ABORTED] = "\033[31m"};
    struct buf detail;
    buf_init(&detail, LINE_BYTES);
    fprintf(to, "Rollout of %.*s, change %" PRIu64 ": %s\n", (int)rollout->model.length,
            (const char *)rollout->model.data, rollout->version, rollout_view_state(rollout));
    for (size_t i = 0; i < rollout->steps_count; i++) {
        char label[ROLLOUT_LABEL_BYTES];
        label_of(&rollout->steps[i], label);
        buf_clear(&detail);
        write_detail(rollout, i, &detail);
        fprintf(to, "  %-13s %s%-*s%s", label, has_colour ? colours[rollout->steps[i].outcome] : "",
                detail.length > 0 ? 9 : 0, outcome_of(rollout, i), has_colour ? "\033[0m" : "");
        print_detail(buf_text(&detail), columns > DETAIL_COLUMN + DETAIL_WIDTH_MIN ? columns - DETAIL_COLUMN - 1 : 0,
                     to);
    }
    buf_free(&detail);
}

void rollout_view_tell_cost(const struct proto_rollout *rollout, FILE *to)
{
    enum { DEARER_PERMILLE = 1100 };
    const struct proto_rollout_counts *last = NULL;
    for (size_t i = 0; i < rollout->steps_count; i++) {
        last = rollout->steps[i].result.counts.cost_permille > 0 ? &rollout->steps[i].result.counts : last;
    }
    if (last == NULL) {
        fprintf(
            to,
            "Note: the new version's cost was not measured; with --canary and --max-cost, a rollout waits for that\n");
    } else if (last->cost_low_permille > DEARER_PERMILLE && rollout->policy.max_cost.length == 0) {
        fprintf(to,
                "Warning: the new version costs %.2f times as much; `shoal revert` goes back, and --max-cost stops "
                "such rollouts\n",
                (double)last->cost_permille / 1000);
    }
}

/* ---- JSON -------------------------------------------------------------------------------------------------------- */

static void write_live(const char *side, const uint32_t *counts, size_t count, struct json_writer *json)
{
    if (count > 0) {
        json_begin_object(json, side);
        for (size_t i = 0; i < MIN_OF(count, (size_t)SIGNAL_COUNT + 1); i++) {
            json_add_count(json, i == 0 ? "requests" : quality_signal_name((enum quality_signal)(i - 1)), counts[i]);
        }
        json_end(json);
    }
}

static void write_counts(const struct proto_rollout_step *step, struct json_writer *json)
{
    const struct proto_rollout_counts *counts = &step->result.counts;
    if (step->phase == ROLLOUT_GOLDEN) {
        json_add_count(json, "cases", counts->cases);
        json_add_count(json, "both", counts->both);
        json_add_count(json, "neither", counts->neither);
        json_add_count(json, "lost", counts->lost);
        json_add_count(json, "gained", counts->gained);
        json_add_count(json, "musts_failed", counts->musts_failed);
    } else if (step->phase == ROLLOUT_SHADOW) {
        json_add_count(json, "copied", counts->shadows);
        json_add_count(json, "shed", counts->shed);
        json_add_count(json, "tokens", counts->tokens);
    }
    if (counts->tokens > 0) {
        json_add_fixed(json, "top1", (double)counts->agreed / (double)counts->tokens, 4);
        json_add_fixed(json, "gap", counts->gap / (double)counts->tokens, 4);
    }
    if (counts->cost_permille > 0) {
        json_add_fixed(json, "cost", (double)counts->cost_permille / 1000, 3);
        json_add_fixed(json, "cost_low", (double)counts->cost_low_permille / 1000, 3);
        json_add_fixed(json, "cost_high", (double)counts->cost_high_permille / 1000, 3);
    }
    write_live("old", step->result.old_counts, step->result.old_counts_count, json);
    write_live("new", step->result.new_counts, step->result.new_counts_count, json);
}

void rollout_view_json(const struct proto_rollout *rollout, struct json_writer *json)
{
    const struct proto_rollout_step *now = &rollout->steps[rollout->at];
    const bool answers = now->phase >= ROLLOUT_CANARY && !rollout_view_is_back(rollout);
    json_begin_object(json, NULL);
    json_add_optional(json, "model", rollout->model);
    json_add_count(json, "index", rollout->version);
    json_add_text(json, "state", rollout_view_state(rollout));
    json_add_text(json, "phase", rollout_phase_name((enum rollout_phase)now->phase));
    json_add_number(json, "share", answers ? (double)now->permille / ROLLOUT_SHARE_ALL : 0);
    json_add_count(json, "missing", rollout->missing);
    json_add_optional(json, "waits_for", rollout->waits_for);
    json_add_optional(json, "signal", now->result.signal);
    json_begin_array(json, "steps");
    for (size_t i = 0; i < rollout->steps_count; i++) {
        const struct proto_rollout_step *step = &rollout->steps[i];
        json_begin_object(json, NULL);
        json_add_text(json, "phase", rollout_phase_name((enum rollout_phase)step->phase));
        json_add_number(json, "share", (double)step->permille / ROLLOUT_SHARE_ALL);
        json_add_text(json, "outcome", rollout_outcome_name((enum rollout_outcome)step->outcome));
        json_add_time(json, "began", step->began_s);
        json_add_optional(json, "detail", step->result.detail);
        write_counts(step, json);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}
