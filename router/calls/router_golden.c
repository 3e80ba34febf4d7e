/* router_golden: see router_golden.h. */
#include "router/calls/router_golden.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "eval/golden.h"
#include "router/calls/router_own.h"
#include "router/dialects/dialects.h"
#include "router/selection/router_versions.h"
#include "sched/release/paired.h"
#include "sched/release/sequential_test.h"

enum { CASES_AT_ONCE = 4, LINES_MAX = 8, READ_AGAIN_US = 10000000, SEND_AGAIN_US = 1000000 };

/* One case on one version. */
struct attempt {
    const struct golden_case *item; /* NULL: the slot is free */
    uint64_t request;               /* 0: none is under way */
    uint64_t due_us;
    bool is_judged, passes;
};

struct lines {
    uint32_t list[LINES_MAX];
    size_t count;
};

struct golden_run {
    struct list node;
    char model[97];
    uint64_t version; /* the new one */
    uint64_t reading; /* the number of the LOAD_GOLDEN that is out; 0: none is */
    uint64_t failed_us;
    char why[301];         /* it could not be read */
    struct golden_set set; /* empty until it is */
    /* While this router runs it: */
    uint64_t trial; /* 0: it does not */
    size_t next;
    struct attempt slots[CASES_AT_ONCE][SIDE_COUNT];
    struct paired counts;
    struct lines lost, musts;
};

static struct golden_run *find(const struct router *router, struct bytes model)
{
    LIST_FOR_EACH (node, &router->golden_runs) {
        struct golden_run *run = LIST_ENTRY(node, struct golden_run, node);
        if (bytes_equal(model, bytes_of_text(run->model))) {
            return run;
        }
    }
    return NULL;
}

/* ---- the set */

static void read_set(struct router *router, struct golden_run *run, const struct proto_view_rollout *rollout)
{
    run->reading = ++router->own_last;
    actions_open(router->actions, ROUTER_LOAD_GOLDEN, run->reading);
    buf_append_bytes(&router->actions->payload, rollout->golden);
    buf_append_u8(&router->actions->payload, 0);
    buf_append_bytes(&router->actions->payload, rollout->golden_files);
    buf_append_u8(&router->actions->payload, 0);
    actions_close(router->actions);
}

void golden_runs_loaded(struct router *router, const struct router_event *event)
{
    LIST_FOR_EACH (node, &router->golden_runs) {
        struct golden_run *run = LIST_ENTRY(node, struct golden_run, node);
        if (run->reading != event->target) {
            continue;
        }
        run->reading = 0;
        run->set = *event->golden;
        *event->golden = (struct golden_set){0};
        run->failed_us = router->now_us;
        size_t length = run->set.count == 0 ? strnlen(event->why, sizeof(run->why) - 1) : 0;
        while (length > 0 && (unsigned char)event->why[length - 1] >= 0x80) { /* no half character */
            length--;
        }
        (void)format_into(run->why, sizeof(run->why), "%.*s", (int)length, event->why);
        if (run->set.count == 0) {
            LOG_W("router", "golden_unread", "model=%s error=%s", run->model, log_quoted(run->why));
        }
    }
}

/* Forgets what was run so far. */
static void restart(struct router *router, struct golden_run *run, uint64_t trial)
{
    for (size_t slot = 0; slot < CASES_AT_ONCE; slot++) {
        for (size_t side = 0; side < SIDE_COUNT; side++) {
            own_abandon(router, run->slots[slot][side].request);
            run->slots[slot][side] = (struct attempt){0};
        }
    }
    run->trial = trial;
    run->next = run->lost.count = run->musts.count = 0;
    run->counts = (struct paired){0};
}

static void drop(struct golden_run *run)
{
    list_remove(&run->node);
    golden_free(&run->set);
    mem_free(run);
}

void golden_runs_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->golden_runs) {
        drop(LIST_ENTRY(node, struct golden_run, node));
    }
}

void golden_runs_follow_view(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    LIST_FOR_EACH (node, &router->golden_runs) {
        struct golden_run *run = LIST_ENTRY(node, struct golden_run, node);
        const struct comparison now = versions_compared(router, bytes_of_text(run->model));
        if (now.rollout == NULL || now.rollout->golden.length == 0 || now.new->version != run->version) {
            restart(router, run, 0);
            drop(run);
        }
    }
    for (size_t i = 0; i < view->rollouts_count; i++) {
        const struct comparison now = versions_compared(router, view->rollouts[i].model);
        if (now.rollout == NULL || now.rollout->golden.length == 0) {
            continue;
        }
        struct golden_run *run = find(router, now.new->name);
        if (run == NULL) {
            run = mem_new(struct golden_run);
            memcpy(run->model, now.new->name.data, now.new->name.length);
            run->version = now.new->version;
            list_push_back(&router->golden_runs, &run->node);
            read_set(router, run, now.rollout);
        }
        const uint64_t trial =
            bytes_equal(now.rollout->runner, bytes_of_text(router->config.name)) ? now.rollout->trial : 0;
        if (trial != run->trial) {
            restart(router, run, trial);
        }
    }
}

/* ---- the run */

static void ended(struct router *router, struct request *request, unsigned http_status)
{
    struct attempt *attempt = request->watch.context;
    attempt->request = 0;
    if (http_status == 499 || http_status == 503 || http_status == 504) {
        attempt->due_us = router->now_us + SEND_AGAIN_US;
        return;
    }
    struct json *response = NULL;
    char why[GOLDEN_WHY_BYTES];
    attempt->is_judged = true;
    attempt->passes = http_status == 200 &&
                      json_parse(own_answer(router, request), &response, &(struct error){0}) == STATUS_OK &&
                      golden_judge(attempt->item, response, why);
    json_free(response);
}

static void send_case(struct router *router, const struct golden_run *run, struct attempt *attempt,
                      const struct proto_view_model *version, int64_t wall_s)
{
    if (versions_replicas(router, version, "") == 0) {
        return;
    }
    const struct router_model *found = versions_words(router, version);
    struct buf body;
    buf_init(&body, GOLDEN_BYTES_MAX);
    const char *path =
        golden_request(attempt->item, run->model,
                       found->texts.words->template != NULL || found->texts.words->task == PASSED_CHAT, &body);
    const struct own_request wanted = {.version = version,
                                       .endpoint = dialects_find_endpoint(bytes_of_text(path)),
                                       .body = buf_bytes(&body),
                                       .seed = attempt->item->line,
                                       .wall_s = wall_s,
                                       .watch = {.ended = ended, .context = attempt}};
    CHECK(wanted.endpoint != NULL);
    attempt->request = own_start(router, &wanted);
    buf_free(&body);
}

static void note_line(struct lines *lines, const struct golden_case *item)
{
    size_t at = MIN_OF(lines->count, (size_t)LINES_MAX - 1);
    if (lines->count == LINES_MAX && lines->list[at] < item->line) {
        return;
    }
    for (; at > 0 && lines->list[at - 1] > item->line; at--) {
        lines->list[at] = lines->list[at - 1];
    }
    lines->list[at] = (uint32_t)item->line;
    lines->count += lines->count < LINES_MAX;
}

/* Counts the pair if both are judged, and begins the next case in its place. */
static void turn_over(struct golden_run *run, struct attempt pair[SIDE_COUNT])
{
    const struct attempt *old = &pair[SIDE_OTHERS], *new = &pair[SIDE_CANDIDATE];
    if (old->item != NULL && !(old->is_judged && new->is_judged)) {
        return;
    }
    if (old->item != NULL) {
        paired_add(&run->counts, old->passes, new->passes, old->item->must);
        if (!new->passes && (old->passes || old->item->must)) {
            note_line(old->item->must ? &run->musts : &run->lost, old->item);
        }
    }
    const struct golden_case *item = run->next < run->set.count ? &run->set.cases[run->next++] : NULL;
    pair[SIDE_OTHERS] = pair[SIDE_CANDIDATE] = (struct attempt){.item = item};
}

void golden_runs_tick(struct router *router, int64_t wall_s)
{
    LIST_FOR_EACH (node, &router->golden_runs) {
        struct golden_run *run = LIST_ENTRY(node, struct golden_run, node);
        const struct comparison now = versions_compared(router, bytes_of_text(run->model));
        if (run->set.count == 0 && run->reading == 0 && router->now_us - run->failed_us >= READ_AGAIN_US) {
            read_set(router, run, now.rollout);
        }
        for (size_t slot = 0; run->trial != 0 && slot < CASES_AT_ONCE; slot++) {
            turn_over(run, run->slots[slot]);
            for (size_t side = 0; side < SIDE_COUNT; side++) {
                struct attempt *attempt = &run->slots[slot][side];
                if (attempt->item != NULL && !attempt->is_judged && attempt->request == 0 &&
                    router->now_us >= attempt->due_us) {
                    send_case(router, run, attempt, side == SIDE_CANDIDATE ? now.new : now.old, wall_s);
                }
            }
        }
    }
}

void golden_runs_report(const struct router *router, struct proto_rollout_report *report)
{
    const struct golden_run *run = find(router, report->model);
    if (run == NULL) {
        return;
    }
    const struct lines *lines = run->musts.count > 0 ? &run->musts : &run->lost;
    report->has_golden = run->set.count > 0;
    report->reason = bytes_of_text(run->why);
    report->lines = lines->list;
    report->lines_count = lines->count;
    report->counts = (struct proto_rollout_counts){.cases = run->set.count,
                                                   .both = run->counts.both,
                                                   .neither = run->counts.neither,
                                                   .lost = run->counts.lost,
                                                   .gained = run->counts.gained,
                                                   .musts_failed = run->counts.musts_failed};
}
