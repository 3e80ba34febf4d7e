/* cli/manifest/history: `shoal history` and `shoal revert`: who changed what of a cluster, and how it was before. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/manifest/manifest_apply.h"
#include "cli/manifest/manifest_history.h"
#include "cli/manifest/manifest_models.h"
#include "cli/manifest/manifest_trials.h"
#include "cli/manifest/manifest_view.h"
#include "proto/trial.h"

enum { STATUS_ARENA_BYTES = 256 << 20 };

struct history_options {
    struct manage_options manage; /* the first, as its rows want it */
    int64_t last;
    uint64_t index; /* of `revert` */
    bool detach;
};

/* ---- history ----------------------------------------------------------------------------------------------------- */

/* "+ 8,000 keys": all that is known of a change that was too large to be recorded. */
static void show_counts(const struct proto_kept_change *kept)
{
    for (size_t at = 0; at < kept->counts_count; at++) {
        const struct proto_change_count *count = &kept->counts[at];
        const uint64_t numbers[] = {count->created, count->changed, count->removed};
        for (size_t i = 0; i < COUNT_OF(numbers); i++) {
            char text[AMOUNTS_COUNT_BYTES];
            if (numbers[i] > 0) {
                printf("%c %s %s%s\n", "+~-"[i], amounts_count(numbers[i], text),
                       manifest_fields((enum manifest_kind)count->thing) -> name, numbers[i] == 1 ? "" : "s");
            }
        }
    }
}

static void write_counts(const struct proto_kept_change *kept, struct json_writer *json)
{
    json_begin_array(json, "counts");
    for (size_t i = 0; i < kept->counts_count; i++) {
        const struct proto_change_count *count = &kept->counts[i];
        json_begin_object(json, NULL);
        json_add_text(json, "kind", manifest_fields((enum manifest_kind)count->thing)->name);
        json_add_count(json, "created", count->created);
        json_add_count(json, "changed", count->changed);
        json_add_count(json, "removed", count->removed);
        json_end(json);
    }
    json_end(json);
}

/* Why the cluster withdrew a model's change; empty: the event is something else. */
static struct bytes reason_of(const struct manifest_event *event)
{
    const struct manifest_item *item = event->after.count > 0 ? &event->after.items[0] : NULL;
    const bool is_withdrawal =
        item != NULL && item->kind == MANIFEST_MODEL && item->record.model.withdrawn_index == event->kept->index;
    return is_withdrawal ? item->record.model.withdrawn_reason : (struct bytes){0};
}

static void show_event(const struct manifest_event *event)
{
    char time[UTC_BYTES] = "-";
    const struct proto_kept_change *kept = event->kept;
    if (kept->wall_s != 0) {
        (void)utc_text(kept->wall_s, time);
    }
    printf("%" PRIu64 "  %s  %.*s\n", kept->index, time, kept->who.length > 0 ? (int)kept->who.length : 11,
           kept->who.length > 0 ? (const char *)kept->who.data : "the cluster");
    if (reason_of(event).length > 0) {
        char reason[ERROR_TEXT_MAX];
        snprintf(reason, sizeof(reason), "%.*s", (int)reason_of(event).length, (const char *)reason_of(event).data);
        terminal_clean_line(reason);
        printf("  withdrawn: %s\n", reason);
    }
    if (event->after.count == 0 && event->before.count == 1 && event->before.items[0].kind == MANIFEST_NODE) {
        printf("  node %s was removed\n", (const char *)event->before.items[0].name.data);
    }
    manifest_view_changes(&event->changes, stdout);
    if (kept->past.length == 0) {
        show_counts(kept);
        puts("  too large to be recorded in detail, or to be reverted");
    } else if (event->changes.changing == 0) { /* a key's hash, of which the history has nothing */
        printf("  %.*s\n", (int)kept->command.length, (const char *)kept->command.data);
    }
}

static void show_json(const struct manifest_history *history, size_t count)
{
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < count; i++) {
        const struct proto_kept_change *kept = history->events[i].kept;
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_count(json, "index", kept->index);
        json_add_time(json, "time", kept->wall_s);
        json_add_optional(json, "who", kept->who);
        json_output_if_any(json, "person", kept->person_name);
        json_add_optional(json, "command", kept->command);
        json_output_if_any(json, "reason", reason_of(&history->events[i]));
        manifest_view_changes_json(&history->events[i].changes, json);
        if (kept->past.length == 0) {
            write_counts(kept, json);
        }
        json_end(json);
    }
    json_output_print(json, stdout);
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct history_options *options = (const void *)manage->options;
    const struct proto_fleet *state;
    struct manifest_history history;
    enum status status = operator_fleet(manage->channel, true, manage_ms_left(manage), &state, error);
    if (status != STATUS_OK) {
        return status;
    }
    status = manifest_history_read(state, &history, error);
    const size_t count = MIN_OF(history.count, (size_t)options->last);
    if (status == STATUS_OK && options->manage.output == MANAGE_JSON) {
        show_json(&history, count);
    }
    for (size_t i = 0; status == STATUS_OK && options->manage.output != MANAGE_JSON && i < count; i++) {
        show_event(&history.events[i]);
    }
    if (status == STATUS_OK && count < history.count) {
        (void)fflush(stdout);
        fprintf(stderr, "The last %zu of %zu changes; --last %zu shows all\n", count, history.count, history.count);
    }
    manifest_history_free(&history);
    return status;
}

int command_history(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"last", 'n', OPTS_INT, offsetof(struct history_options, last), "20", 1, 1000, NULL, "N",
         "Number of changes to show"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal history [options]",
        .summary = "Lists who changed models, tenants, keys, budgets, limits and prices, newest first.",
        .details =
            "Each change begins with its index: `shoal revert INDEX` rolls back to the state after that change.\n"
            "The cluster keeps the last 256 changes, or fewer if they are large.",
        .examples = "  shoal history",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct history_options options = {0};
    return manage_run(&opts, argc, argv, &options, show);
}

/* ---- revert ------------------------------------------------------------------------------------------------------ */

/* The way back must stay open on a full fleet, and that version has served before. False: no such model is left. */
static bool skip_gates_without_room(struct manage *manage, const struct proto_fleet *state,
                                    struct manifest_changes *changes)
{
    struct forecast forecast;
    bool skips = false;
    forecast_init(&forecast);
    const bool is_told = manifest_foresee(manage, state, changes, &forecast, &(struct error){0}) == STATUS_OK;
    for (size_t i = 0; is_told && i < changes->count && !skips; i++) {
        struct manifest_change *change = &changes->list[i];
        if (change->action == MANIFEST_CHANGE && change->wanted->kind == MANIFEST_MODEL && !change->skips_gates &&
            bytes_equal(change->wanted->name, forecast.told.refused)) {
            fprintf(stderr, "Warning: %s goes back without a rollout, as both versions don't fit at once\n",
                    (const char *)change->wanted->name.data);
            skips = change->skips_gates = true;
        }
    }
    forecast_free(&forecast);
    return skips;
}

static enum status revert_once(struct manage *manage, const struct manifest_guard *guard,
                               const struct proto_status *progress, bool *is_done, struct giving **giving,
                               struct rolling *rolling, struct error *error)
{
    const struct history_options *options = (const void *)manage->options;
    const struct proto_fleet *state;
    struct manifest_history history;
    struct manifest_revert revert = {0};
    enum status status = operator_fleet(manage->channel, true, manage_ms_left(manage), &state, error);
    if (status != STATUS_OK) {
        return status;
    }
    status = manifest_history_read(state, &history, error);
    if (status == STATUS_OK) {
        status = manifest_history_revert(&history, state, options->index, &revert, error);
    }
    if (revert.lost > 0) {
        fprintf(stderr, "%zu key%s revoked since then: revoked keys can't be restored\n", revert.lost,
                revert.lost == 1 ? " was" : "s were");
    }
    if (status == STATUS_OK) {
        manifest_tell_spared(&revert.changes);
        manifest_tell_absent(&revert.present, &revert.wanted, true);
        rolling_free(rolling); /* of the last try */
        manifest_trials_await(state, progress, &revert.wanted, &revert.changes, rolling);
    }
    *is_done = status == STATUS_OK && revert.changes.changing == 0;
    if (status == STATUS_OK && !*is_done &&
        (status = manifest_check_goldens(manage->dir, &revert.changes, false, &history.arena, error)) == STATUS_OK) {
        *giving = manifest_give(manage, &revert.changes, NULL, 0);
        manifest_reckon(state, &revert.changes);
        while (skip_gates_without_room(manage, state, &revert.changes)) {
        }
        status = manifest_apply(manage, guard, state, &revert.changes, error);
    }
    manifest_revert_free(&revert);
    manifest_history_free(&history);
    return status;
}

static enum status revert_to(struct manage *manage, struct error *error)
{
    const struct history_options *options = (const void *)manage->options;
    struct manifest_guard guard;
    struct giving *giving = NULL;
    struct rolling rolling = {0};
    bool is_done = false;
    struct proto_status progress;
    struct arena arena;
    arena_init(&arena, STATUS_ARENA_BYTES);
    enum status status = manifest_guard_open(manage, true, &guard, error);
    if (status == STATUS_OK && (status = manifest_ask_progress(manage, &arena, &progress, error)) == STATUS_OK) {
        do {
            giving_close(giving);
            giving = NULL;
            status = revert_once(manage, &guard, &progress, &is_done, &giving, &rolling, error);
        } while (status == STATUS_CONFLICT && !manage_is_late(manage));
    }
    manifest_guard_free(&guard);
    arena_free(&arena);
    if (status == STATUS_OK && is_done && rolling.count == 0) {
        fprintf(stderr, "The cluster already matches that revision\n");
    } else if (status == STATUS_OK) {
        status = rolling_wait(manage, &rolling, giving, options->detach, error);
    }
    rolling_free(&rolling);
    giving_close(giving);
    return status;
}

static bool read_index(const char *text, uint64_t *index)
{
    const size_t digits = strspn(text, "0123456789");
    *index = 0;
    for (size_t i = 0; i < digits && i < 18; i++) {
        *index = *index * 10 + (uint64_t)(text[i] - '0');
    }
    return digits > 0 && digits <= 18 && text[digits] == '\0';
}

int command_revert(int argc, char **argv)
{
    static const struct opts_entry entries[] = {ROLLING_DETACH(struct history_options), MANAGE_DIR, MANAGE_YES,
                                                ROLLING_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal revert [options] INDEX",
        .summary = "Rolls back to revision INDEX. The rollback is recorded as a new change.",
        .details = "INDEX is shown by `shoal history`. Keys revoked or rotated since then are not restored.\n"
                   "Nodes that were removed are skipped, and a rollout that is in the way is aborted.\n"
                   "It waits until the models that it changes are serving, as `shoal model set` does.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal revert 42",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct history_options options = {0};
    struct manage manage;
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (!read_index(manage.words[0], &options.index)) {
        fprintf(stderr, "shoal revert: INDEX must be a number from `shoal history`, not %s\n", manage.words[0]);
        return EXIT_USAGE;
    }
    return rolling_perform(&manage, &options.manage, MANIFEST_LEADER_S, revert_to);
}
