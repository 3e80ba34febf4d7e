/* coordinator/control/latency.c: see latency.h. */
#include "coordinator/control/latency.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "base/metrics/metrics.h"
#include "coordinator/state/fsm_table.h"

enum {
    RING = LATENCY_STEPS + 1, /* with the current step */
    MINUTE_STEPS = 60000000 / LATENCY_STEP_US,
    SENDERS_MAX = 1024,
    SILENT_STEPS = 2 /* after which a router's counts are forgotten, so that its return is not one step's traffic */
};

/* All modulo 2³². */
struct counts {
    uint32_t ttft[METRICS_BUCKETS], wait[METRICS_BUCKETS], late, refused;
};

struct series {
    char name[FSM_NAME_MAX + 1];
    struct counts ring[RING];
};

struct sender {
    char name[FSM_NAME_MAX + 1]; /* router@incarnation */
    uint64_t step;               /* of its last report */
    struct fsm_table models;     /* struct reported */
};

struct reported {
    char name[FSM_NAME_MAX + 1];
    uint64_t came;
    struct counts counts;
};

/* to += more - less */
static void add(struct counts *to, const struct counts *more, const struct counts *less)
{
    for (size_t i = 0; i < METRICS_BUCKETS; i++) {
        to->ttft[i] += more->ttft[i] - less->ttft[i];
        to->wait[i] += more->wait[i] - less->wait[i];
    }
    to->late += more->late - less->late;
    to->refused += more->refused - less->refused;
}

static const struct counts none;

void latency_free(struct latency *latency)
{
    for (size_t i = 0; i < latency->senders.count; i++) {
        fsm_table_free(&FSM_AT(latency->senders, sender, i)->models);
    }
    fsm_table_free(&latency->senders);
    fsm_table_free(&latency->models);
    *latency = (struct latency){0};
}

static void forget_senders(struct latency *latency, const struct fsm *fsm)
{
    for (size_t i = latency->senders.count; i-- > 0;) {
        struct sender *sender = FSM_AT(latency->senders, sender, i);
        if (latency->step - sender->step > SILENT_STEPS) {
            fsm_table_free(&sender->models);
            fsm_table_remove(&latency->senders, sender->name);
            continue;
        }
        for (size_t j = sender->models.count; j-- > 0;) {
            const char *model = FSM_AT(sender->models, reported, j)->name;
            if (fsm_model(fsm, model) == NULL) {
                fsm_table_remove(&sender->models, model);
            }
        }
    }
}

static void advance(struct latency *latency, const struct fsm *fsm, uint64_t step)
{
    const uint64_t passed = latency->step != 0 ? MIN_OF(step - latency->step, (uint64_t)RING) : 0;
    for (size_t i = latency->models.count; i-- > 0;) {
        struct series *series = FSM_AT(latency->models, series, i);
        for (uint64_t back = 0; back < passed; back++) {
            series->ring[(step - back) % RING] = none;
        }
        if (fsm_model(fsm, series->name) == NULL) {
            fsm_table_remove(&latency->models, series->name);
        }
    }
    latency->completed = MIN_OF(latency->completed + passed, (uint64_t)LATENCY_STEPS);
    latency->step = step;
    forget_senders(latency, fsm);
}

/* Counts that fell have begun again, as when a model was removed and added. Like a router's first report, they are only
 * where counting starts. */
static void take_model(struct latency *latency, struct sender *sender, const char *name,
                       const struct proto_model_traffic *traffic)
{
    struct counts now = {.late = (uint32_t)traffic->late, .refused = (uint32_t)traffic->refused};
    memcpy(now.ttft, traffic->ttft_counts, sizeof(now.ttft));
    if (traffic->wait_counts_count == METRICS_BUCKETS) {
        memcpy(now.wait, traffic->wait_counts, sizeof(now.wait));
    }
    struct reported *last = fsm_table_put(&sender->models, name, sizeof(*last));
    struct series *series = fsm_table_put(&latency->models, name, sizeof(*series));
    if (sender->step != 0 && traffic->came >= last->came) {
        add(&series->ring[latency->step % RING], &now, &last->counts);
    }
    last->came = traffic->came;
    last->counts = now;
}

void latency_take(struct latency *latency, const struct fsm *fsm, const struct proto_router_report *report,
                  uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    const uint64_t step = now_us / LATENCY_STEP_US + RING; /* so that none before it is 0 */
    if (step > latency->step) {
        advance(latency, fsm, step);
    }
    (void)format_into(name, sizeof(name), "%.*s@%" PRIx64, (int)report->name.length, (const char *)report->name.data,
                      report->incarnation);
    if (latency->senders.count == SENDERS_MAX && fsm_table_find(&latency->senders, name) == NULL) {
        return;
    }
    struct sender *sender = fsm_table_put(&latency->senders, name, sizeof(*sender));
    for (size_t i = 0; i < report->traffic_count; i++) {
        FSM_SET(name, report->traffic[i].model);
        if (report->traffic[i].ttft_counts_count == METRICS_BUCKETS && fsm_model(fsm, name) != NULL) {
            take_model(latency, sender, name, &report->traffic[i]);
        }
    }
    sender->step = latency->step;
}

/* ---- the answer -------------------------------------------------------------------------------------------------- */

static struct proto_latency_sum sum_of(const struct counts *counts)
{
    struct proto_latency_sum sum = {.requests = counts->refused,
                                    .p50_us = (uint64_t)(1e6 * metrics_quantile(counts->ttft, 0.5)),
                                    .p99_us = (uint64_t)(1e6 * metrics_quantile(counts->ttft, 0.99)),
                                    .wait_p90_us = (uint64_t)(1e6 * metrics_quantile(counts->wait, 0.9))};
    for (size_t i = 0; i < METRICS_BUCKETS; i++) {
        sum.requests += counts->ttft[i];
    }
    sum.missed = (uint64_t)counts->late + counts->refused;
    sum.requests = MAX_OF(sum.requests, sum.missed); /* a client that gave up waiting is late without a token */
    return sum;
}

static struct proto_latency_series tell(const struct latency *latency, const struct series *series,
                                        struct proto_latency_sum *room)
{
    struct counts minute = {0};
    for (uint64_t i = 0; i < latency->completed; i++) {
        room[i] = sum_of(&series->ring[(latency->step - latency->completed + i) % RING]);
    }
    for (uint64_t back = 0; back <= MIN_OF(latency->completed, (uint64_t)MINUTE_STEPS); back++) {
        add(&minute, &series->ring[(latency->step - back) % RING], &none);
    }
    return (struct proto_latency_series){.model = bytes_of_text(series->name),
                                         .minute = sum_of(&minute),
                                         .steps = room,
                                         .steps_count = latency->completed};
}

enum status latency_answer(const struct latency *latency, uint64_t request, struct buf *out, struct error *error)
{
    const size_t count = latency->models.count + 1;
    struct proto_latency_sum *sums = mem_new_array(struct proto_latency_sum, count * LATENCY_STEPS);
    const struct proto_latency answer = {.request = request,
                                         .step_ms = LATENCY_STEP_US / 1000,
                                         .series = mem_new_array(struct proto_latency_series, count),
                                         .series_count = count};
    struct series all = {0};
    for (size_t i = 1; i < count; i++) {
        const struct series *series = FSM_AT(latency->models, series, i - 1);
        answer.series[i] = tell(latency, series, sums + i * LATENCY_STEPS);
        for (size_t step = 0; step < RING; step++) {
            add(&all.ring[step], &series->ring[step], &none);
        }
    }
    answer.series[0] = tell(latency, &all, sums);
    const enum status status = proto_encode(out, PROTO_LATENCY, &answer, error);
    mem_free(answer.series);
    mem_free(sums);
    return status;
}
