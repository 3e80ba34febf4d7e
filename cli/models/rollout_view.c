/* cli/models/rollout_view.c: see rollout_view.h. */
#include "cli/models/rollout_view.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/os/terminal.h"
#include "cli/common/json_member.h"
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

/* ---- JSON -------------------------------------------------------------------------------------------------------- */

static void write_live(const char *side, const uint32_t *counts, size_t count, struct buf *out)
{
    for (size_t i = 0; i < MIN_OF(count, (size_t)SIGNAL_COUNT + 1); i++) {
        if (i == 0) {
            buf_printf(out, ", \"%s\": {\"requests\": %u", side, counts[0]);
        } else {
            buf_printf(out, ", \"%s\": %u", quality_signal_name((enum quality_signal)(i - 1)), counts[i]);
        }
    }
    buf_append_text(out, count > 0 ? "}" : "");
}

static void write_counts(const struct proto_rollout_step *step, struct buf *out)
{
    const struct proto_rollout_counts *counts = &step->result.counts;
    if (step->phase == ROLLOUT_GOLDEN) {
        buf_printf(out,
                   ", \"cases\": %" PRIu64 ", \"both\": %" PRIu64 ", \"neither\": %" PRIu64 ", \"lost\": %" PRIu64
                   ", \"gained\": %" PRIu64 ", \"musts_failed\": %" PRIu64,
                   counts->cases, counts->both, counts->neither, counts->lost, counts->gained, counts->musts_failed);
    } else if (step->phase == ROLLOUT_SHADOW) {
        buf_printf(out, ", \"copied\": %" PRIu64 ", \"shed\": %" PRIu64 ", \"tokens\": %" PRIu64, counts->shadows,
                   counts->shed, counts->tokens);
    }
    if (counts->tokens > 0) {
        buf_printf(out, ", \"top1\": %.4f, \"gap\": %.4f", (double)counts->agreed / (double)counts->tokens,
                   counts->gap / (double)counts->tokens);
    }
    write_live("old", step->result.old_counts, step->result.old_counts_count, out);
    write_live("new", step->result.new_counts, step->result.new_counts_count, out);
}

void rollout_view_json(const struct proto_rollout *rollout, struct buf *out)
{
    const struct proto_rollout_step *now = &rollout->steps[rollout->at];
    const bool answers = now->phase >= ROLLOUT_CANARY && !rollout_view_is_back(rollout);
    buf_append_u8(out, '{');
    json_member_text(out, "model", rollout->model);
    buf_printf(out,
               ", \"index\": %" PRIu64 ", \"state\": \"%s\", \"phase\": \"%s\", \"share\": %g, \"missing\": %" PRIu64
               ", ",
               rollout->version, rollout_view_state(rollout), rollout_phase_name((enum rollout_phase)now->phase),
               answers ? (double)now->permille / ROLLOUT_SHARE_ALL : 0, rollout->missing);
    json_member_text(out, "waits_for", rollout->waits_for);
    buf_append_text(out, ", ");
    json_member_text(out, "signal", now->result.signal);
    buf_append_text(out, ", \"steps\": [");
    for (size_t i = 0; i < rollout->steps_count; i++) {
        const struct proto_rollout_step *step = &rollout->steps[i];
        buf_printf(out, "%s{\"phase\": \"%s\", \"share\": %g, \"outcome\": \"%s\", ", i > 0 ? ", " : "",
                   rollout_phase_name((enum rollout_phase)step->phase), (double)step->permille / ROLLOUT_SHARE_ALL,
                   rollout_outcome_name((enum rollout_outcome)step->outcome));
        json_member_time(out, "began", step->began_s);
        buf_append_text(out, ", ");
        json_member_text(out, "detail", step->result.detail);
        write_counts(step, out);
        buf_append_u8(out, '}');
    }
    buf_append_text(out, "]}");
}
