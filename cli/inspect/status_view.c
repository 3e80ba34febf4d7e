/* cli/inspect/status_view.c: see status_view.h. */
#include "cli/inspect/status_view.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/amounts.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/fill.h"
#include "base/os/terminal.h"
#include "cli/cluster/node_view.h"
#include "cli/common/table.h"
#include "cli/inspect/status_adapters.h"
#include "cli/inspect/status_rest.h"
#include "cli/inspect/status_scaling.h"
#include "cli/models/rollout_view.h"
#include "problems/status_models.h"
#include "problems/status_problems.h"

enum { TEXT_BYTES = 512, PROGRAMS_INDENT = 14, NAMED_MAX = 12, ANY_COLUMNS = 1 << 20, STATE_COLUMN = 2 };
enum { AGE_BYTES = 32, OF_A_KIND_MAX = 3 };

#define TEXT(bytes)  copy((char[TEXT_BYTES]){0}, bytes)
#define COUNT(count) amounts_count(count, (char[AMOUNTS_COUNT_BYTES]){0})

static const char *const reset = "\033[0m", *const bold = "\033[1m", *const red = "\033[31m", *const green = "\033[32m",
                         *const yellow = "\033[33m";

static const char *copy(char *to, struct bytes text)
{
    (void)bytes_to_text(to, TEXT_BYTES, text);
    terminal_clean_line(to);
    return to;
}

static bool is_well(const struct proto_status_row *row)
{
    return bytes_is(row->state, "up") || bytes_is(row->state, "ready") || bytes_is(row->state, "leader") ||
           bytes_is(row->state, "follower");
}

static const char *colour_of_state(const char *state)
{
    return status_problems_is_bad(bytes_of_text(state)) || strcmp(state, "not ready") == 0 ? red
           : strcmp(state, "ready") == 0                                                   ? green
           : strcmp(state, "scaled to zero") == 0                                          ? ""
                                                                                           : yellow;
}

/* The rest of a line on which `indent` columns are taken. */
static void say(const char *text, size_t indent, const struct status_look *look, FILE *to)
{
    struct fill fill = {
        .to = to, .indent = indent, .width = look->columns > 0 ? look->columns : ANY_COLUMNS, .column = indent};
    fill_words(&fill, text, strlen(text));
    fputc('\n', to);
}

/* Commands are never broken, so that they can be copied. */
static void show_problems(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    const char *flags = look->flags != NULL ? look->flags : "";
    struct status_problems problems = status_problems_of(status, (struct problem_rules){.flags = flags});
    size_t hidden = 0;
    for (size_t i = 0; i < problems.count; i++) {
        const struct status_problem *problem = problems.items[i];
        if (!look->shows_all && problems.count > STATUS_PROBLEMS_MAX && i >= OF_A_KIND_MAX &&
            problems.items[i - OF_A_KIND_MAX]->kind == problem->kind) {
            hidden++;
            continue;
        }
        fprintf(to, "%s%s!%s ", look->has_colour ? red : "", i == 0 ? "PROBLEMS\n" : "", look->has_colour ? reset : "");
        say(buf_text(&problem->text), 2, look, to);
        fprintf(to, "    %s%s%s\n", look->has_colour ? bold : "", buf_text(&problem->next),
                look->has_colour ? reset : "");
    }
    if (hidden > 0) {
        fprintf(to, "and %s more like these: shoal status --all%s\n", COUNT(hidden), flags);
    }
    fputs(problems.count > 0 ? "\n" : "", to);
    status_problems_free(&problems);
}

static void add_model(struct table *table, const struct proto_status *status, const struct status_model *model)
{
    const struct proto_rollout *rollout = rollout_view_find(status, TEXT(model->name));
    const char *ready = table_cell(table, "%" PRIu64 "/%" PRIu64, model->ready, model->replicas);
    const char *note = rollout != NULL && rollout_view_is_judging(rollout)
                           ? table_cell(table, "rollout %s", rollout_view_state(rollout))
                       : model->outdated > 0    ? table_cell(table, "changing, %" PRIu64 " old", model->outdated)
                       : model->base.length > 0 ? table_cell(table, "on %s", TEXT(model->base))
                                                : "";
    const bool runs = model->ready > 0;
    TABLE_ROW(table, TEXT(model->name), model->state, model->replicas > 0 ? ready : "-",
              runs ? COUNT(model->requests) : "-", runs ? table_cell(table, "%.0f", model->tokens_per_s) : "-",
              runs ? table_cell(table, "%.1f", (double)model->kv_permille / 10) : "-", COUNT(model->ended[REQUESTS_OK]),
              COUNT(model->ended[REQUESTS_LATE]), COUNT(model->ended[REQUESTS_4XX]), COUNT(model->ended[REQUESTS_5XX]),
              note);
}

/* Those that are down, then those that lack replicas, then the busiest. */
static uint64_t interest_in(const struct status_model *model)
{
    uint64_t interest = (uint64_t)model->is_down << 62 | (uint64_t)(model->ready < model->replicas) << 61;
    for (int i = 0; i < REQUEST_CLASSES; i++) {
        interest += model->ended[i];
    }
    return interest + model->ready;
}

static int by_interest(const void *left, const void *right)
{
    const struct status_model *a = left, *b = right;
    return interest_in(a) == interest_in(b)  ? bytes_compare(a->name, b->name)
           : interest_in(a) > interest_in(b) ? -1
                                             : 1;
}

static const char *colour_of_model(size_t row, size_t column, const char *cell)
{
    return row == 0 ? bold : column == 1 ? colour_of_state(cell) : "";
}

static void show_models(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    const struct status_models models = status_models_of(status);
    const bool is_capped =
        models.count > STATUS_MODELS_MAX && look->columns > 0 && !look->shows_all && look->model == NULL;
    struct table *table = table_headed("MODEL|STATE|#READY|#REQS|#TOK/S|#KV%|#OK|#LATE|#4XX|#5XX|");
    size_t unwell = 0;
    qsort(models.items, is_capped ? models.count : 0, sizeof(*models.items), by_interest);
    for (size_t i = 0; i < models.count; i++) {
        if (is_capped && i >= STATUS_MODELS_MAX / 2) {
            unwell += models.items[i].is_down || models.items[i].ready < models.items[i].replicas;
        } else if (look->model == NULL || bytes_is(models.items[i].name, look->model)) {
            add_model(table, status, &models.items[i]);
        }
    }
    if (models.count > 0) {
        table_print_as(table,
                       &(struct table_look){
                           .width = look->columns, .folds = true, .colour = look->has_colour ? colour_of_model : NULL},
                       to);
    } else {
        fputs("no model is served\n", to);
    }
    if (is_capped) {
        fprintf(to, "and %s more, %s of them short of replicas: shoal model ls%s\n",
                COUNT(models.count - STATUS_MODELS_MAX / 2), COUNT(unwell), look->flags != NULL ? look->flags : "");
    }
    table_free(table);
    mem_free(models.items);
}

static void show_requests(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    struct proto_request_count *counts = status_models_sort_counts(status, status_models_by_count);
    struct table *table = table_headed("MODEL|TENANT|#LAST 5 MIN|STATUS|");
    for (size_t i = 0; i < status->request_counts_count; i++) {
        const struct proto_request_count *one = &counts[i];
        if (i == NAMED_MAX && !look->shows_all) {
            table_note(table, "--all adds the smaller counts");
            break;
        }
        TABLE_ROW(table, table_bytes(table, one->model, "-"), table_bytes(table, one->tenant, "-"), COUNT(one->count),
                  COUNT(one->status), TEXT(one->code));
    }
    if (table->rows > 1) {
        fputc('\n', to);
        table_print_as(table, &(struct table_look){.width = look->columns, .all_give_way = true}, to);
    }
    table_free(table);
    mem_free(counts);
}

static const char *colour_of_cell(size_t row, size_t column, const char *cell)
{
    return row == 0 ? bold : column == STATE_COLUMN ? colour_of_state(cell) : "";
}

static void add_note(struct table *table, const struct proto_status_row *row, uint64_t now_s)
{
    char note[3 * TEXT_BYTES], text[TEXT_BYTES], age[AGE_BYTES];
    const bool is_same = row->life.restarts > 0 && bytes_starts_with(row->reason, row->life.last_exit);
    const size_t used = strlen(copy(note, row->reason.length > 0 && !is_same ? row->reason : row->fabric));
    if (row->life.restarts > 0) {
        snprintf(note + used, sizeof(note) - used, "%slast exit %s ago: %s", used > 0 ? "; " : "",
                 amounts_age(row->life.last_exit_s, now_s, age),
                 copy(text, is_same ? row->reason : row->life.last_exit));
    }
    if (row->pulled_tokens > 0) {
        const size_t end = strlen(note);
        snprintf(note + end, sizeof(note) - end, "%spulled %s tokens from other replicas", end > 0 ? "; " : "",
                 COUNT(row->pulled_tokens));
    }
    if (row->host_tokens > 0) {
        const size_t end = strlen(note);
        snprintf(note + end, sizeof(note) - end, "%scache: %s tokens, and %s in its offload tier", end > 0 ? "; " : "",
                 COUNT(row->pool_tokens), COUNT(row->host_tokens));
    }
    if (note[0] != '\0') {
        table_note(table, note);
    }
}

static void add_replica(struct table *table, const struct proto_status_row *row, uint64_t now_s)
{
    char name[TEXT_BYTES], detail[TEXT_BYTES], reason[TEXT_BYTES], age[AGE_BYTES];
    const bool is_stage = bytes_is(row->role, "stage");
    const uint8_t *stage = is_stage ? memmem(row->name.data, row->name.length, " stage ", 7) : NULL;
    copy(name, stage != NULL ? bytes_of(stage, row->name.length - (size_t)(stage - row->name.data)) : row->name);
    copy(detail, is_stage ? (struct bytes){0} : row->detail); /* a stage's is where it listens */
    if (row->files_from.length > 0) {
        const size_t used = strlen(detail);
        snprintf(detail + used, sizeof(detail) - used, "%sfrom %.128s", used > 0 ? ", " : "",
                 copy(reason, row->files_from));
    }
    const char *node = table_bytes(table, row->node, "-"), *state = TEXT(node_view_state(row->state));
    if (is_stage) {
        TABLE_ROW(table, name, node, state, "", "", "", "", "", detail);
    } else {
        TABLE_ROW(table, name, node, state, row->has_load ? table_cell(table, "%" PRIu64, row->requests) : "-",
                  row->has_load ? table_cell(table, "%.0f", row->tokens_per_s) : "-",
                  row->has_load ? table_cell(table, "%.1f", (double)row->kv_permille / 10) : "-",
                  amounts_age(row->life.created_s, now_s, age), table_cell(table, "%" PRIu64, row->life.restarts),
                  detail);
    }
    add_note(table, row, now_s);
}

static void show_replicas(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    struct table *table = table_headed("REPLICA|NODE|STATE|#REQS|#TOK/S|#KV%|#AGE|#RESTARTS|");
    for (size_t i = 0; i < status->rows_count; i++) {
        if (bytes_is(status->rows[i].role, "replica") || bytes_is(status->rows[i].role, "stage")) {
            add_replica(table, &status->rows[i], status->wall_s);
        }
    }
    const struct table_look table_look = {.width = look->columns, .colour = look->has_colour ? colour_of_cell : NULL};
    if (table->rows > 1) {
        fputc('\n', to);
        table_print_as(table, &table_look, to);
    }
    table_free(table);
}

/* Whoever reads "pending" wonders whether to wait. */
static void show_whether_to_wait(const struct proto_status *status, FILE *to)
{
    for (size_t i = 0; i < status->rows_count && status->is_settled; i++) {
        if (bytes_is(status->rows[i].role, "replica") && bytes_is(status->rows[i].state, "pending")) {
            fputs("\nPending replicas stay pending until nodes or models change.\n", to);
            return;
        }
    }
}

static void show_rollouts(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    for (size_t i = 0; i < status->rollouts_count; i++) {
        if (rollout_view_is_judging(&status->rollouts[i])) {
            fputc('\n', to);
            rollout_view_print(&status->rollouts[i], look->columns, look->has_colour, to);
        }
    }
}

static void show_sentences(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    struct buf text;
    buf_init(&text, PROTO_STATE_BYTES_MAX);
    for (size_t i = 0; i < status->restings_count; i++) {
        status_rest_describe(&status->restings[i], &text);
        buf_append_u8(&text, '\n');
    }
    for (size_t i = 0; i < status->scalings_count; i++) {
        status_scaling_describe(&status->scalings[i], &text);
        buf_append_u8(&text, '\n');
    }
    status_scaling_describe_holdings(status, &text);
    status_rest_describe_warm(status, &text);
    status_adapters_describe(status, &text);
    fputs(text.length > 0 ? "\n" : "", to);
    for (char *line = (char *)buf_text(&text), *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        *end = '\0';
        terminal_clean_line(line);
        say(line, 0, look, to);
    }
    buf_free(&text);
}

/* "n2 down": its name, and its state where that is worth a word. */
static void describe(const struct proto_status_row *row, char *out, size_t out_size)
{
    char name[TEXT_BYTES], state[TEXT_BYTES];
    copy(name, row->name);
    for (size_t i = 0; i < row->labels_count; i++) {
        const size_t used = strlen(name);
        snprintf(name + used, sizeof(name) - used, " %.96s", copy(state, row->labels[i].name));
    }
    copy(state, node_view_state(row->state));
    if (bytes_is(row->state, "leader")) {
        snprintf(out, out_size, "%s leads", name);
    } else if (bytes_is(row->role, "router") && row->has_load && row->requests > 0) {
        snprintf(out, out_size, "%s (%" PRIu64 " request%s)", name, row->requests, row->requests == 1 ? "" : "s");
    } else {
        snprintf(out, out_size, "%s%s%s", name, is_well(row) ? "" : " ", is_well(row) ? "" : state);
    }
}

/* "nodes         n1, n2 down, n3"; of many, "900 up, 100 down". */
static void show_members(const struct proto_status *status, const char *role, const struct status_look *look, FILE *to)
{
    struct {
        struct bytes state;
        size_t count;
    } states[2 * NAMED_MAX] = {{BYTES_LITERAL("up"), 0}};
    size_t count = 0;
    char text[2 * TEXT_BYTES + 64];
    struct buf line;
    buf_init(&line, PROTO_STATE_BYTES_MAX);
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        if (bytes_is(row->role, role)) {
            size_t at = 0;
            while (at + 1 < COUNT_OF(states) && states[at].state.length > 0 &&
                   !bytes_equal(states[at].state, row->state)) {
                at++;
            }
            states[at].state = row->state;
            states[at].count++;
            describe(row, text, sizeof(text));
            buf_printf(&line, "%s%s", count++ > 0 ? ", " : "", text);
        }
    }
    if (count > NAMED_MAX) {
        buf_clear(&line);
        for (size_t i = 0; i < COUNT_OF(states) && states[i].state.length > 0; i++) {
            buf_printf(&line, "%s%s %s", i > 0 ? ", " : "", COUNT(states[i].count),
                       TEXT(node_view_state(states[i].state)));
        }
    }
    fprintf(to, "%s%-*s", role, PROGRAMS_INDENT - (int)strlen(role), "s");
    say(count > 0 ? buf_text(&line) : "none yet", PROGRAMS_INDENT, look, to);
    buf_free(&line);
}

void status_view(const struct proto_status *status, const struct status_look *look, FILE *to)
{
    show_problems(status, look, to);
    show_models(status, look, to);
    if (look->model != NULL || look->shows_all) {
        show_replicas(status, look, to);
        show_requests(status, look, to);
        show_sentences(status, look, to);
        show_rollouts(status, look, to);
    }
    show_whether_to_wait(status, to);
    if (look->model == NULL) {
        fputc('\n', to);
        if (look->url != NULL) {
            fprintf(to, "%-*s%s\n", PROGRAMS_INDENT, "API", look->url);
        }
        show_members(status, "coordinator", look, to);
        show_members(status, "router", look, to);
        show_members(status, "node", look, to);
    }
}
