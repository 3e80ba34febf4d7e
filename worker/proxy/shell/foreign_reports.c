/* worker/proxy/shell/foreign_reports.c: the runner's reports. They are made when the shell asks for one, so everything that
 * came in one turn of the loop goes to a router in one message. */
#include <stdio.h>

#include "base/array.h"
#include "base/log.h"
#include "base/mem.h"
#include "grammar/maker.h"
#include "worker/proxy/passed.h"
#include "worker/proxy/shell/foreign_state.h"

enum { GRAMMARS_MAX = 32, STEP_EVENTS_MAX = 2048 /* a message to a router takes twice as many */ };

static struct report *report_ready(struct foreign *foreign)
{
    struct report *report = report_new(REPORT_READY);
    static const char *const resumes[] = {"", " resumes=text", " resumes=thoughts", " resumes=thoughts,text"};
    LOG_I("engine", "server_ready", "engine=%s version=%s prefix_cache=%s%s", foreign->target.kind->name,
          foreign->target.facts.version, foreign->target.caches ? "on" : "off",
          resumes[foreign->target.probes.resumes]);
    if (foreign->target.advice != NULL) {
        LOG_W("engine", "server_limited", "detail=%s", log_quoted(foreign->target.advice));
    }
    foreign->ticks = 0;
    foreign->last_line = (struct last_line){0}; /* it has got over whatever it complained of */
    foreign->grammars = foreign->grammars != NULL ? foreign->grammars : grammar_maker_new(foreign->desc, GRAMMARS_MAX);
    report->info = foreign->proxy->info;
    report->slots = proxy_slots(foreign->proxy);
    report->link_port = foreign->launch.transfer.wanted.port;
    report->features = (target_sees(&foreign->target) ? PROTO_FEATURE_IMAGES : 0) |
                       (foreign->target.task != PASSED_NONE ? PROTO_FEATURE_PASSES | PROTO_FEATURE_BODY_BYTES : 0) |
                       (foreign->target.probes.resumes ? PROTO_FEATURE_RESUMES : 0);
    report->lacks = target_lacks(&foreign->target);
    report->desc = foreign->desc;
    report->grammars = foreign->grammars;
    proxy_load(foreign->proxy, &report->load);
    return report;
}

static void add_result(struct report *report, struct proxy_result *result)
{
    report->pieces[report->events_count] = result->piece;
    result->piece = (struct report_piece){0};
    report->begun_us[report->events_count] = result->begun_us;
    report->image_tokens[report->events_count] = result->image_tokens;
    report->events[report->events_count] = result->event;
    report->events_count += !result->is_of_prompt;
    report->computed_tokens += result->computed_tokens;
    if (result->scores.count > 0) {
        ARRAY_RESERVE(report->scores, report->scores_capacity, report->scores_count + 1);
        report->scores[report->scores_count++] = (struct engine_score){.handle = result->event.handle,
                                                                       .position = result->event.position,
                                                                       .in_prompt = result->is_of_prompt,
                                                                       .scores = result->scores};
    }
    if (result->vector != NULL) {
        report_add_vector(report, result->event.handle, result->vector, result->vector_length);
    }
}

/* The results up to the next failure of a stream, with the load and the changes of the cache. */
static struct report *report_step(struct foreign *foreign)
{
    struct report *report = report_new(REPORT_STEP);
    const size_t count = proxy_results_before_error(foreign->proxy, STEP_EVENTS_MAX);
    report->events = mem_new_array(struct batch_event, count);
    report->begun_us = mem_new_array(uint64_t, count);
    report->image_tokens = mem_new_array(uint32_t, count);
    report->pieces = mem_new_array(struct report_piece, count);
    for (size_t i = 0; i < count; i++) {
        add_result(report, proxy_result(foreign->proxy));
        proxy_result_free(proxy_result(foreign->proxy));
    }
    report->kv_events = mirror_take_changes(foreign->proxy->mirror, &report->kv_events_count);
    report->handle_last = foreign->handle_last;
    proxy_load(foreign->proxy, &report->load);
    report->pull_token_s =
        foreign->config.peers != NULL ? peers_share(foreign->config.peers) * report->load.cost.token_s : 0;
    report->busy_us = foreign->was_busy ? foreign_now_us(foreign) - foreign->stepped_us : 0;
    foreign->stepped_us = foreign_now_us(foreign);
    foreign->was_busy = report->load.batch.running > 0;
    foreign->has_news = false;
    return report;
}

static struct report *report_error(struct proxy_result *result)
{
    struct report *report = report_new(proxy_is_refusal(result->error) ? REPORT_REFUSED : REPORT_FAULT);
    report->handle = result->event.handle;
    report->error = *result->error;
    proxy_result_free(result);
    return report;
}

static struct report *report_snapshot(struct foreign *foreign, struct command *command)
{
    struct report *report = report_new(REPORT_SNAPSHOT);
    report->handle = command->handle;
    report->hashes = mirror_snapshot(foreign->proxy->mirror, &report->hashes_count);
    list_remove(&command->node);
    command_free(command);
    return report;
}

/* While it serves. A snapshot comes after the changes that it has in it. */
static struct report *next_report(struct foreign *foreign)
{
    struct proxy_result *result = proxy_result(foreign->proxy);
    struct list *snapshot = list_first(&foreign->snapshots);
    if (result != NULL && result->error != NULL) {
        return report_error(result);
    }
    if (result != NULL || foreign->has_news) {
        return report_step(foreign);
    }
    return snapshot != NULL ? report_snapshot(foreign, LIST_ENTRY(snapshot, struct command, node)) : NULL;
}

/* A stage that follows is ready when its server runs: the first stage is not until that one has loaded, too. */
static struct report *report_following(const struct foreign *foreign)
{
    struct report *report = report_new(REPORT_READY);
    report->info.weights = "foreign";
    snprintf(report->info.cpu_path, sizeof(report->info.cpu_path), "%s", foreign->target.kind->name);
    return report;
}

struct report *foreign_receive_report(void *state)
{
    struct foreign *foreign = state;
    if (foreign->phase == RUNNING && foreign->proxy == NULL) {
        return *foreign->config.phase == PROTO_ENGINE_LOADING ? report_following(foreign) : NULL;
    }
    if (foreign->phase == RUNNING && foreign->proxy->phase == PROXY_BROKEN) {
        foreign_fail_quoting(foreign, &foreign->proxy->failure);
    }
    if (foreign->phase == RUNNING && foreign->proxy->phase == PROXY_SERVING && foreign->grammars == NULL) {
        return !foreign_is_attached(foreign) || foreign->is_identified ? report_ready(foreign) : NULL;
    }
    if (foreign->phase == RUNNING && foreign->sleeper.phase != SLEEPER_AWAKE) {
        sleeper_step(&foreign->sleeper, foreign_now_us(foreign));
        foreign_perform(foreign);
        if (foreign->sleeper.phase == SLEEPER_BROKEN) {
            foreign_fail_quoting(foreign, &foreign->sleeper.failure);
        }
        if (foreign->sleeper.phase == SLEEPER_AWAKE) {
            return report_ready(foreign);
        }
        if (foreign->sleeper.phase == SLEEPER_ASLEEP && foreign->owes_asleep) {
            foreign->owes_asleep = false;
            return report_new(REPORT_ASLEEP);
        }
    }
    const bool serves = foreign->grammars != NULL && foreign->sleeper.phase == SLEEPER_AWAKE;
    struct report *report = serves ? next_report(foreign) : NULL;
    if (report == NULL) {
        report = foreign->last_report;
        foreign->last_report = NULL;
    }
    return report;
}
