/* cli/models/rollout_watch.c: see rollout_watch.h. */
#include "cli/models/rollout_watch.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/os/terminal.h"
#include "cli/client/readiness.h"
#include "cli/models/rollout_view.h"
#include "sched/release/rollout.h"

enum { LOOK_MS = 200, PROGRESS_US = 10000000, LEADER_US = 60000000, LINE_BYTES = 2048 };

struct screen {
    size_t columns; /* 0: it is not a terminal */
    size_t lines;   /* that are drawn; otherwise, steps whose verdict is printed */
    uint64_t shown; /* a hash of the last text */
    uint64_t shown_us;
    const char *state;
};

static void redraw(struct screen *screen, const struct proto_rollout *rollout)
{
    char *text = NULL;
    size_t length = 0;
    FILE *page = open_memstream(&text, &length);
    if (page == NULL) {
        return;
    }
    rollout_view_print(rollout, screen->columns, terminal_has_colour(stderr), page);
    if (rollout_view_is_judging(rollout)) {
        fputs("Ctrl-C leaves it running; `shoal deploy abort` rolls it back.\n", page);
    }
    if (fclose(page) == 0 && hash_xx64(text, length, 0) != screen->shown) {
        screen->shown = hash_xx64(text, length, 0);
        if (screen->lines > 0) {
            fprintf(stderr, "\033[%zuF", screen->lines);
        }
        screen->lines = 0;
        for (const char *line = text; *line != '\0'; line += strcspn(line, "\n") + 1, screen->lines++) {
            /* Without autowrap: a line that took two rows would upset the count. */
            fprintf(stderr, "\033[?7l\033[2K%.*s\033[?7h\n", (int)strcspn(line, "\n"), line);
        }
        fputs("\033[J", stderr);
    }
    free(text);
}

/* Each verdict once, and the running step when its state changes or now and then. */
static void print_news(struct screen *screen, const struct proto_rollout *rollout, uint64_t now_us)
{
    struct buf line;
    buf_init(&line, LINE_BYTES);
    for (size_t at = screen->lines; at <= rollout->at; at++) {
        const bool is_final =
            at < rollout->at || rollout_view_is_back(rollout) ||
            (rollout->steps[at].phase == ROLLOUT_ALL && rollout->steps[at].outcome != ROLLOUT_RUNNING);
        buf_clear(&line);
        rollout_view_step(rollout, at, &line);
        const uint64_t hash = hash_xx64(line.data, line.length, 0);
        const bool is_due = now_us - screen->shown_us >= PROGRESS_US || screen->state != rollout_view_state(rollout);
        if (hash != screen->shown && (is_final || is_due)) {
            fprintf(stderr, "%.*s: %.*s\n", (int)rollout->model.length, (const char *)rollout->model.data,
                    (int)line.length, (const char *)line.data);
            screen->shown = hash;
            screen->shown_us = now_us;
            screen->state = rollout_view_state(rollout);
        }
        screen->lines += is_final;
    }
    buf_free(&line);
}

static enum status fail_with_step(const struct proto_rollout *rollout, enum status status, const char *what,
                                  struct error *error)
{
    struct buf line;
    buf_init(&line, LINE_BYTES);
    rollout_view_step(rollout, rollout->at, &line);
    (void)error_set(error, status, "the rollout of %.*s %s: %.*s", (int)rollout->model.length,
                    (const char *)rollout->model.data, what, (int)line.length, (const char *)line.data);
    buf_free(&line);
    return status;
}

/* Changes whenever the rollout gets anywhere. */
static uint64_t progress_of(const struct proto_rollout *rollout, const struct readiness *replicas)
{
    const struct bytes detail = rollout->steps[rollout->at].result.detail;
    return hash_xx64(detail.data, detail.length,
                     rollout->trial + replicas->ready + replicas->files_done + replicas->retired);
}

enum status rollout_watch(struct manage *manage, const char *model, uint64_t index, bool outwaits_pause,
                          struct error *error)
{
    struct screen screen = {.columns = terminal_columns(stderr, 0)};
    for (uint64_t progress = 0, moved_us = 0;; operator_rest(manage->channel, LOOK_MS)) {
        const struct proto_status *answer;
        struct readiness replicas;
        manage->deadline_us = clock_mono_us() + LEADER_US;
        const enum status status = manage_status(manage, &answer, error);
        const struct proto_rollout *rollout = status == STATUS_OK ? rollout_view_find(answer, model) : NULL;
        if (rollout == NULL || rollout->version < index) {
            return status;
        }
        const uint64_t now_us = clock_mono_us();
        if (screen.columns > 0) {
            redraw(&screen, rollout);
        } else {
            print_news(&screen, rollout, now_us);
        }
        readiness_read(answer, model, &replicas);
        moved_us = progress != progress_of(rollout, &replicas) ? now_us : moved_us;
        progress = progress_of(rollout, &replicas);
        if (rollout_view_is_back(rollout) && replicas.withdrawn >= rollout->version) {
            return fail_with_step(rollout, STATUS_CANCELLED, "was rolled back", error);
        }
        if (strcmp(rollout_view_state(rollout), "done") == 0) {
            rollout_view_tell_cost(rollout, stderr);
            return STATUS_OK;
        }
        const bool is_held = rollout->is_paused ? !outwaits_pause : rollout->is_held;
        if (manage->has_timeout ? (double)(now_us - moved_us) >= manage->options->timeout_s * 1e6
                                : is_held && screen.columns == 0) {
            return fail_with_step(rollout, STATUS_TIMEOUT, "is not finished, and goes on without this command", error);
        }
    }
}

enum status rollout_watch_fetching(struct manage *manage, const char *model, struct error *error)
{
    for (manage->deadline_us = clock_mono_us() + LEADER_US;; manage_pause(manage)) {
        const struct proto_status *answer;
        const enum status status = manage_status(manage, &answer, error);
        const struct proto_rollout *rollout = status == STATUS_OK ? rollout_view_find(answer, model) : NULL;
        if (rollout == NULL || !rollout->is_fetching) {
            return status;
        }
        if (manage_is_late(manage)) {
            return error_set(error, STATUS_TIMEOUT,
                             "the rollout of %s has begun, but not every router has its golden set", model);
        }
    }
}
