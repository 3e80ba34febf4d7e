/* hours: see hours.h. */
#include "worker/agent/hours.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "proto/stage_price.h"

static const uint64_t HOUR_US = 3600000000, STEADY_US = 100000, TELL_US = 300000000, FIRST_US = 1000000,
                      PATIENCE_MAX_US = 64000000;

void hours_init(struct hours *hours, const char *node, const uint8_t ledger[HOURS_LEDGER_BYTES], uint64_t now_us,
                uint64_t wall_us)
{
    *hours = (struct hours){
        .begin_us = now_us, .mono_us = now_us, .wall_us = wall_us, .batch_us = now_us, .patience_us = FIRST_US};
    memcpy(hours->ledger, ledger, sizeof(hours->ledger));
    (void)snprintf(hours->node, sizeof(hours->node), "%s", node);
}

/* Where there is no room, an earlier row of the model takes it: no moment is lost. */
static struct hours_row *row_of(struct hours *hours, uint64_t hour, const char *model, bool is_held)
{
    struct hours_row *earlier = NULL;
    for (size_t i = hours->rows_count; i > 0; i--) {
        struct hours_row *row = &hours->rows[i - 1];
        if (row->is_held == is_held && strcmp(row->model, model) == 0) {
            earlier = earlier != NULL ? earlier : row;
            if (row->hour == hour) {
                return row;
            }
        }
    }
    if (hours->rows_count == HOURS_ROWS_MAX) {
        return earlier != NULL ? earlier : &hours->rows[HOURS_ROWS_MAX - 1];
    }
    struct hours_row *row = &hours->rows[hours->rows_count++];
    *row = (struct hours_row){.hour = hour, .is_held = is_held};
    (void)snprintf(row->model, sizeof(row->model), "%s", model);
    return row;
}

/* A model's part of the time that went by until `wall_us`, cut where hours end. */
static void pass(struct hours *hours, const char *model, double part, uint64_t us, uint64_t wall_us)
{
    uint64_t from_us = wall_us - MIN_OF(us, wall_us);
    while (from_us < wall_us) {
        const uint64_t hour = from_us / HOUR_US, until_us = MIN_OF(wall_us, (hour + 1) * HOUR_US);
        row_of(hours, hour, model, model[0] != '\0')->us += (uint64_t)(part * (double)(until_us - from_us));
        from_us = until_us;
    }
}

static struct hours_engine done_by(const struct agent_engine *engine)
{
    return (struct hours_engine){.incarnation = engine->report.incarnation,
                                 .busy_us = engine->report.busy_us,
                                 .input_tokens = engine->report.input_tokens,
                                 .output_tokens = engine->report.output_tokens};
}

/* What it had done at the last look. Nothing, where it began since then; but what engines did under an earlier agent, that
 * one has told. */
static struct hours_engine before(const struct hours *hours, const struct agent_engine *engine)
{
    for (size_t i = 0; i < hours->engines_count; i++) {
        if (hours->engines[i].incarnation == engine->report.incarnation) {
            return hours->engines[i];
        }
    }
    return engine->adopted ? done_by(engine) : (struct hours_engine){0};
}

/* A warm server has given its GPUs back. */
static uint64_t gpus_of(const struct agent *agent, const struct agent_engine *engine)
{
    return engine->phase != AGENT_WARM ? agent_devices_of(agent, engine) : 0;
}

/* Of the node's GPUs; 0: it has none. */
static double part_of(const struct agent *agent, const struct agent_engine *engine, const struct stage_holders *holders)
{
    const double gpus = stage_gpus(holders, gpus_of(agent, engine));
    return agent->devices_count > 0 ? gpus / (double)agent->devices_count : 0;
}

void hours_look(struct hours *hours, const struct agent *agent, uint64_t now_us, uint64_t wall_us)
{
    struct hours_engine seen[AGENT_ENGINES_MAX];
    size_t count = 0;
    /* The clock on the wall makes whole hours of them, unless somebody sets it. */
    const uint64_t passed_us = now_us - hours->mono_us, by_wall_us = wall_us - hours->wall_us;
    const bool is_steady = by_wall_us + STEADY_US >= passed_us && by_wall_us <= passed_us + STEADY_US;
    struct stage_holders holders = {{0}};
    for (size_t i = 0; i < agent->engines_count; i++) {
        stage_holders_add(&holders, gpus_of(agent, agent->engines[i]));
    }
    pass(hours, "", 1, is_steady ? by_wall_us : passed_us, wall_us);
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        const double part = part_of(agent, engine, &holders);
        if (part > 0) {
            pass(hours, engine->running.model, part, is_steady ? by_wall_us : passed_us, wall_us);
        }
        const struct hours_engine done = done_by(engine);
        if (done.incarnation == 0) {
            continue; /* it has said nothing yet */
        }
        const struct hours_engine last = before(hours, engine);
        if (done.busy_us != last.busy_us || done.input_tokens != last.input_tokens) {
            struct hours_row *row = row_of(hours, (wall_us - 1) / HOUR_US, engine->running.model, false);
            row->us += (uint64_t)((part > 0 ? part : 1) * (double)(done.busy_us - last.busy_us));
            row->input_tokens += done.input_tokens - last.input_tokens;
            row->output_tokens += done.output_tokens - last.output_tokens;
        }
        seen[count++] = done;
    }
    memcpy(hours->engines, seen, count * sizeof(seen[0]));
    hours->engines_count = count;
    hours->mono_us = now_us;
    hours->wall_us = wall_us;
}

/* ---- batches ----------------------------------------------------------------------------------------------------- */

/* Engines' times as parts of the time that went by in that hour; what is left of it is what the node stood idle. */
static void share(struct hours_row *rows, size_t count, struct hours_row *whole)
{
    const uint64_t passed_us = whole->us;
    uint64_t busy_us = 0;
    for (size_t i = 0; i < count; i++) {
        busy_us += rows[i].hour == whole->hour && &rows[i] != whole ? rows[i].us : 0;
    }
    for (size_t i = 0; i < count; i++) {
        struct hours_row *row = &rows[i];
        if (row->hour == whole->hour && row != whole) {
            row->us = busy_us <= passed_us ? row->us : (uint64_t)((unsigned __int128)row->us * passed_us / busy_us);
            whole->us -= row->us;
        }
    }
}

static void make_batch(struct hours *hours, uint64_t now_us)
{
    for (struct hours_row *held = hours->rows; held < hours->rows + hours->rows_count; held++) {
        for (struct hours_row *work = hours->rows; held->is_held && work < hours->rows + hours->rows_count; work++) {
            if (!work->is_held && work->hour == held->hour && strcmp(work->model, held->model) == 0) {
                held->us -= MIN_OF(work->us, held->us);
            }
        }
    }
    for (size_t i = 0; i < hours->rows_count; i++) {
        if (hours->rows[i].model[0] == '\0') {
            share(hours->rows, hours->rows_count, &hours->rows[i]);
        }
    }
    memcpy(hours->batch, hours->rows, hours->rows_count * sizeof(hours->rows[0]));
    hours->batch_count = hours->rows_count;
    hours->rows_count = 0;
    for (size_t i = 0; i < hours->batch_count; i++) {
        const struct hours_row *row = &hours->batch[i];
        hours->told_us = row->hour == hours->told_hour ? hours->told_us : 0;
        hours->told_hour = row->hour;
        hours->from_us[i] = hours->told_us;
        hours->told_us += row->us;
    }
    hours->number++;
    hours->is_hurried = false;
    hours->batch_us = now_us;
    hours->sent_us = 0;
}

static bool is_due(const struct hours *hours, uint64_t now_us)
{
    const uint64_t age_us = hours->batch_us - hours->begin_us;
    return hours->rows_count > 0 &&
           (hours->is_hurried || now_us - hours->batch_us >= MIN_OF(MAX_OF(age_us, FIRST_US), TELL_US));
}

bool hours_report(struct hours *hours, uint64_t now_us, struct proto_usage_row *rows, struct proto_usage_report *out)
{
    if (hours->is_known && hours->batch_count == 0 && is_due(hours, now_us)) {
        make_batch(hours, now_us);
    }
    const bool is_waiting = hours->sent_us != 0 && now_us - hours->sent_us < hours->patience_us;
    if (is_waiting || (hours->is_known && hours->batch_count == 0)) {
        return false;
    }
    hours->patience_us = hours->sent_us != 0 ? MIN_OF(2 * hours->patience_us, PATIENCE_MAX_US) : FIRST_US;
    hours->sent_us = now_us;
    for (size_t i = 0; i < hours->batch_count; i++) {
        const struct hours_row *row = &hours->batch[i];
        rows[i] = (struct proto_usage_row){.hour = row->hour,
                                           .is_idle = row->is_held,
                                           .model = bytes_of_text(row->model),
                                           .input_tokens = row->input_tokens,
                                           .output_tokens = row->output_tokens,
                                           .node = bytes_of_text(hours->node),
                                           .node_us = row->us,
                                           .node_from_us = hours->from_us[i]};
    }
    const uint64_t number = hours->is_known ? hours->number : 0;
    *out = (struct proto_usage_report){.ledger = bytes_of(hours->ledger, sizeof(hours->ledger)),
                                       .router = bytes_of_text(hours->node),
                                       .number = number,
                                       .oldest = number,
                                       .rows = rows,
                                       .rows_count = hours->batch_count};
    return true;
}

void hours_taken(struct hours *hours, const struct proto_usage_taken *taken)
{
    if (!bytes_equal(taken->ledger, bytes_of(hours->ledger, sizeof(hours->ledger)))) {
        return;
    }
    if (!hours->is_known) {
        hours->is_known = true;
        hours->number = taken->number;
    } else if (taken->number >= hours->number) {
        hours->number = taken->number;
        hours->batch_count = 0;
    }
}

void hours_hurry(struct hours *hours)
{
    hours->is_hurried = hours->rows_count > 0;
}

bool hours_are_hurrying(const struct hours *hours)
{
    return hours->is_hurried || hours->batch_count > 0;
}
