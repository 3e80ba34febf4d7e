/* router_batches: see router_batches.h. */
#include "router/endpoints/router_batches.h"

#include <inttypes.h>

#include "base/format.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/admission/router_money.h"
#include "router/admission/router_prepare.h"
#include "router/batches/lanes.h"
#include "router/batches/progress.h"
#include "router/calls/router_gates.h"
#include "router/calls/router_own.h"
#include "router/dialects/dialects.h"
#include "router/endpoints/router_capacity.h"
#include "router/endpoints/router_receipts.h"
#include "router/selection/router_aliases.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_sources.h"

enum {
    POLL_US = 1000000,
    FAILED_US = 10000000, /* after a failure of the folder */
    COMMIT_US = 250000,
    STALLED_US = 60000000,
    STALLS_MAX = 8,
    SWEEP_S = 3600,
    NEW_KEY_S = 10, /* another router may know a key before this one */
    RETRY_S_MAX = 60,
    READING_MAX = 32, /* batches whose lines run at a time, */
    TENANT_READING_MAX = 2,
    ATTEMPTS_MAX = 256,           /* lines of each */
    RESULTS_BYTES_MAX = 16 << 20, /* that wait for a commit */
    LONG_PAUSE_US = 10000000      /* for which a batch lets another one read */
};

/* A claimed batch. */
struct run {
    struct list node;
    struct store_job job;
    struct progress progress;
    const struct dialect_endpoint *endpoint;
    struct batch_input *input; /* NULL: it waits for its turn */
    struct lanes lanes;
    struct batch_failover failover;
    struct list attempts;
    size_t attempts_count;
    uint64_t ticket;        /* of its next commit: router_receipts.h */
    uint64_t advanced_us;   /* when a line last had a token or a result, or none was due */
    uint64_t committed_us;  /* when the last commit began, */
    uint64_t checked_bytes; /* and how long the results were when the tenant's room was last measured */
    uint8_t key_hash[CRYPTO_HASH_BYTES];
    char within[LABEL_BYTES]; /* its tenant's rule, or else the one that it was created under */
    bool is_dropped;          /* it is to be released as it is */
};

/* A line that has started. */
struct attempt {
    struct list node;
    struct run *run;
    struct lane *lane;
    struct batch_line *line;
    uint64_t request;
    struct book_row charge;
};

struct batches {
    struct list runs; /* the one whose turn it is first */
    size_t runs_count;
    struct store_job poll, sweep, recovery;
    uint64_t wall_s, poll_us, sweep_s;
    uint64_t tickets, committing; /* the last one, and that of the commit under way; 0: none */
    bool has_begun;
    uint64_t lost_receipt;                         /* of a commit that may have happened, and was not charged */
    struct proto_stalled_batch stalls[STALLS_MAX]; /* as of the last report */
    struct metric *open, *completed, *failed, *retried, *store_failures;
};

static struct run *run_at(struct list *node)
{
    return LIST_ENTRY(node, struct run, node);
}

void batches_ask_store(struct router *router, struct store_job *job, enum store_op op)
{
    CHECK(!job->is_out);
    job->op = op;
    job->is_out = true;
    job->wall_s = router->batches->wall_s;
    actions_open(router->actions, ROUTER_STORE, 0)->job = job;
}

void batches_store_failed(struct router *router, const struct store_job *job)
{
    LOG_E("router", "batch_store_failed", "error=%s", log_quoted(job->error.text));
    metric_add(router->batches->store_failures, 1);
}

/* ---- whose it is */

static bool is_runs_key(const struct run *run, const struct view_caller *caller)
{
    char tenant[STORE_TENANT_BYTES];
    batches_tenant_folder(caller->tenant, tenant);
    return strcmp(tenant, run->job.tenant) == 0;
}

/* By the key's id, which outlives rotations. False: it was revoked, or has expired. */
static bool find_caller(const struct router *router, struct run *run, struct view_caller *caller)
{
    const uint64_t wall_s = router->batches->wall_s;
    if (view_caller_by_hash(&router->view, run->key_hash, wall_s, caller) && !caller->key->replaced) {
        return true;
    }
    for (size_t array = 0; array <= KEY_PAGES; array++) {
        size_t count;
        const struct proto_view_key *keys = view_keys(&router->view, array, &count);
        for (size_t i = 0; i < count; i++) {
            char id[METER_KEY_ID_BYTES];
            meter_key_id(&keys[i], id);
            if (!keys[i].replaced && bytes_equal(bytes_of_text(id), run->progress.record.key) &&
                view_caller_by_hash(&router->view, keys[i].hash.data, wall_s, caller) && is_runs_key(run, caller)) {
                memcpy(run->key_hash, keys[i].hash.data, sizeof(run->key_hash));
                return true;
            }
        }
    }
    return false;
}

/* Whether a key or a model that the view lacks is really gone. */
static bool trusts_view(const struct router *router, const struct run *run)
{
    return router->fresh_us != 0 && router->now_us - router->fresh_us < POLL_US &&
           router->batches->wall_s >= run->progress.record.created_s + NEW_KEY_S;
}

static const struct proto_view_model *model_for(const struct router *router, const struct view_caller *caller,
                                                const char *name)
{
    return aliases_first(router, caller->key, view_residency(caller->tenant).within,
                         name[0] != '\0' ? bytes_of_text(name) : view_only_model(&router->view, caller->key));
}

/* ---- where it may run */

/* A line is interrupted only once, so that long ones still end while two batches take turns in one memory. */
static void follow_models(struct router *router, struct run *run)
{
    LIST_FOR_EACH (node, &run->attempts) {
        const struct attempt *attempt = LIST_ENTRY(node, struct attempt, node);
        struct request *request = map_get_u64(&router->requests_by_number, attempt->request);
        if (!attempt->line->has_given_way && capacity_is_claimed(router, request)) {
            attempt->line->has_given_way = true;
            ends_abort(router, request);
        }
    }
    capacity_resume(router, &run->lanes);
}

void batches_follow_view(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    for (size_t i = 0; i < view->tenants_count && router->batches->runs_count > 0; i++) {
        char folder[STORE_TENANT_BYTES];
        if (view->tenants[i].within.length == 0) {
            continue;
        }
        batches_tenant_folder(&view->tenants[i], folder);
        LIST_FOR_EACH (node, &router->batches->runs) {
            if (strcmp(run_at(node)->job.tenant, folder) == 0) {
                view_copy_label(view->tenants[i].within, run_at(node)->within);
            }
        }
    }
    LIST_FOR_EACH (node, &router->batches->runs) {
        run_at(node)->is_dropped |= !labels_allow(&router->config.labels, run_at(node)->within);
        follow_models(router, run_at(node));
    }
}

static void ask_for_batches(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    struct store_job *poll = &router->batches->poll;
    poll->labels = &router->config.labels;
    for (size_t i = 0; i < view->tenants_count; i++) {
        struct store_rule rule = {0};
        char within[LABEL_BYTES];
        if (view->tenants[i].within.length > 0) {
            batches_tenant_folder(&view->tenants[i], rule.tenant);
            rule.is_inside = labels_allow(poll->labels, view_copy_label(view->tenants[i].within, within));
            buf_append(&poll->data, &rule, sizeof(rule));
        }
    }
    batches_ask_store(router, poll, STORE_POLL);
}

/* ---- lines */

static void attempt_free(struct attempt *attempt)
{
    list_remove(&attempt->node);
    attempt->run->attempts_count--;
    mem_free(attempt);
}

/* The request may outlive its batch. */
static void detach(struct request *request)
{
    request->account.aside = NULL;
    request->failover.batch = NULL;
    list_remove(&request->failover.line);
}

static void line_ended(struct router *router, struct request *request, unsigned http_status)
{
    struct batches *batches = router->batches;
    struct attempt *attempt = request->watch.context;
    struct run *run = attempt->run;
    const struct router_action *action = own_answer_action(router, request);
    const unsigned after_s = action != NULL ? action->retry_after_s : 1;
    router->batches_are_due = true;
    if (action == NULL || http_status == 503 || (http_status == 429 && after_s > 0 && after_s <= RETRY_S_MAX)) {
        lane_push(attempt->lane, attempt->line);
        const bool awaits = request->admission.gate == GATE_WAKE || request->admission.gate == GATE_TRIAL;
        (void)format_into(attempt->lane->awaited, BATCH_MODEL_BYTES, "%s", awaits ? request->host : "");
        attempt->lane->paused_us =
            router->now_us + (uint64_t)MIN_OF(MAX_OF(after_s, 1U), (unsigned)RETRY_S_MAX) * 1000000;
        metric_add(batches->retried, 1);
    } else {
        const bool is_charged = http_status == 200 && attempt->charge.requests > 0;
        const struct progress_answer answer = {.http_status = http_status,
                                               .body = router_action_payload(router->actions, action),
                                               .ignored = http_status == 200 ? &request->asked.ignored : NULL,
                                               .charge = is_charged ? &attempt->charge : NULL,
                                               .reasoning_tokens =
                                                   is_charged ? request_usage(request).reasoning_tokens : 0};
        progress_answer(&run->progress, attempt->line, &answer);
        run->advanced_us = router->now_us;
        if (is_charged) {
            money_defer(router, request, run->ticket);
        }
        metric_add(http_status == 200 ? batches->completed : batches->failed, 1);
        batch_line_free(attempt->line);
    }
    detach(request);
    attempt_free(attempt);
}

static void recall_lines(struct router *router, struct run *run)
{
    LIST_FOR_EACH (node, &run->attempts) {
        struct attempt *attempt = LIST_ENTRY(node, struct attempt, node);
        struct request *request = map_get_u64(&router->requests_by_number, attempt->request);
        request->watch = (struct request_watch){0};
        ends_abort(router, request);
        detach(request);
        lane_push(attempt->lane, attempt->line);
        attempt_free(attempt);
    }
}

static void start_line(struct router *router, struct run *run, struct lane *lane, const struct view_caller *caller)
{
    struct batch_line *line = lane_pop(lane);
    struct attempt *attempt = mem_new(struct attempt);
    struct request *request = own_new_request(router, line->body.length);
    *attempt = (struct attempt){.run = run, .lane = lane, .line = line, .request = request->number};
    list_push_back(&run->attempts, &attempt->node);
    run->attempts_count++;
    lane->newest = request->number;
    lane->started_us = router->now_us;
    request->batch_charge = &attempt->charge;
    request->failover.batch = &run->failover;
    list_push_back(&run->failover.lines, &request->failover.line);
    request->watch = (struct request_watch){.ended = line_ended, .context = attempt};
    request->wall_s = (int64_t)router->batches->wall_s;
    request->seed = hash_xx64(run->job.id, strlen(run->job.id), line->index);
    memcpy(request->keys.tenant_secret, caller->tenant->secret.data, sizeof(request->keys.tenant_secret));
    request->residency = view_residency(caller->tenant);
    memcpy(request->residency.within, run->within, sizeof(run->within));
    memcpy(request->key_hash, run->key_hash, sizeof(request->key_hash));
    char id[ACCESS_ID_MAX + 1];
    progress_line_id(&run->progress, line, id, sizeof(id));
    const struct api_http http = {.target = bytes_of_text(run->endpoint->path), .request_id = bytes_of_text(id)};
    access_begin(&request->access, &http, caller->key);
    request->access.logs_user = caller->tenant->logs_users;
    (void)format_into(request->answer_id, sizeof(request->answer_id), "%s%s", run->endpoint->id_prefix,
                      id + strlen(id) - 32);
    request_begin_answer(request, run->endpoint, router->batches->wall_s);
    struct router_action *action = prepare_open_work(router, request, ROUTER_PARSE);
    action->endpoint = run->endpoint;
    action->parsed = &request->asked;
    buf_append_bytes(&router->actions->payload, buf_bytes(&line->body));
    actions_close(router->actions);
}

static void refuse_lines(struct router *router, struct run *run)
{
    struct openai_error error;
    struct buf body;
    openai_fail(&error, 401, "invalid_api_key", NULL, "The API key that created the batch was revoked or has expired.");
    buf_init(&body, 4096);
    openai_write_error(&body, &error);
    for (struct batch_line *line; (line = lanes_pop(&run->lanes)) != NULL;) {
        progress_answer(&run->progress, line, &(struct progress_answer){.http_status = 401, .body = buf_bytes(&body)});
        metric_add(router->batches->failed, 1);
        batch_line_free(line);
    }
    buf_free(&body);
}

static bool is_backed_up(const struct run *run)
{
    const struct progress *progress = &run->progress;
    return progress->output_lines.length + progress->error_lines.length >= RESULTS_BYTES_MAX ||
           progress->charges.count + ATTEMPTS_MAX >= BOOK_ROWS;
}

static bool try_lane(struct router *router, struct run *run, struct lane *lane)
{
    struct view_caller caller;
    if (list_empty(&lane->lines) || run->is_dropped || run->progress.record.outcome != PROTO_JOB_COMPLETED ||
        run->attempts_count == ATTEMPTS_MAX || router->now_us < lane->paused_us || is_backed_up(run) ||
        capacity_awaits(router, lane->newest) || sources_hold_line(&run->failover, NULL)) {
        return false;
    }
    if (!find_caller(router, run, &caller)) {
        if (trusts_view(router, run)) {
            refuse_lines(router, run);
        }
        return false;
    }
    const size_t body_bytes = LIST_ENTRY(lane->lines.next, struct batch_line, node)->body.length;
    if (!capacity_is_idle(router, model_for(router, &caller, lane->model), run->within, &run->failover) ||
        !own_enter(router, body_bytes)) {
        return false;
    }
    start_line(router, run, lane, &caller);
    return true;
}

static bool try_line(struct router *router, struct run *run)
{
    size_t i = 0;
    while (i < run->lanes.count && !try_lane(router, run, run->lanes.list[i])) {
        i++;
    }
    return i < run->lanes.count;
}

/* ---- a batch's next step */

static bool runs_lines(const struct run *run)
{
    return run->progress.record.state == PROTO_JOB_RUNNING && run->progress.record.outcome == PROTO_JOB_COMPLETED;
}

/* A reader may hold the longest line, so there are few. Validating and skipping are quick, and take turns of their own. */
static bool may_read(const struct router *router, const struct run *run)
{
    size_t all = 0, of_tenant = 0;
    LIST_FOR_EACH (node, &router->batches->runs) {
        const struct run *other = run_at(node);
        if (other->input != NULL && runs_lines(other) == runs_lines(run)) {
            all++;
            of_tenant += strcmp(other->job.tenant, run->job.tenant) == 0;
        }
    }
    return all < READING_MAX && of_tenant < TENANT_READING_MAX;
}

static void close_input(struct run *run)
{
    batch_input_free(run->input);
    run->input = NULL;
}

static void read_more(struct router *router, struct run *run)
{
    const bool has_one_model = run->progress.record.model.length > 0;
    const bool knows_models = has_one_model || run->input == NULL || run->input->is_over;
    if (runs_lines(run) && knows_models && lanes_are_paused(&run->lanes, router->now_us + LONG_PAUSE_US)) {
        lanes_drop(&run->lanes);
        close_input(run);
        return;
    }
    if (!lanes_want_lines(&run->lanes, has_one_model, router->now_us)) {
        return;
    }
    if ((run->input == NULL || run->input->is_over) && lanes_begin_pass(&run->lanes)) {
        close_input(run);
    }
    if (run->input == NULL && may_read(router, run)) {
        const bool checks = run->progress.record.state == PROTO_JOB_VALIDATING;
        run->input = batch_input_new(run->endpoint, checks ? router->config.batch_line_bytes_max : JSON_LENGTH_MAX,
                                     checks ? NULL : run->lanes.taken);
    }
    if (run->input != NULL && !run->input->is_over) {
        run->job.input = run->input;
        batches_ask_store(router, &run->job, STORE_INPUT);
    }
}

static void end_validation(struct router *router, struct run *run)
{
    struct batch_input *input = run->input;
    struct view_caller caller;
    const bool has_key = find_caller(router, run, &caller); /* otherwise each line fails for that */
    if (!has_key && !trusts_view(router, run)) {
        return;
    }
    for (size_t i = 0; has_key && i < input->models_count; i++) {
        if (model_for(router, &caller, input->models[i].name) == NULL) {
            batch_input_refuse_model(input, &input->models[i]);
        }
    }
    progress_validated(&run->progress, input, router->batches->wall_s);
    close_input(run);
}

static void begin_commit(struct router *router, struct run *run)
{
    struct batches *batches = router->batches;
    const struct proto_kept_batch *record = &run->progress.record;
    progress_commit(&run->progress, receipts_begin(router, &run->job, run->ticket), &run->job);
    const uint64_t bytes = record->output_bytes + record->error_bytes;
    run->job.checks_room = runs_lines(run) && bytes - run->checked_bytes >= router->config.batches_bytes_max / 256;
    run->checked_bytes = run->job.checks_room ? bytes : run->checked_bytes;
    run->committed_us = router->now_us;
    batches->committing = run->ticket;
    run->ticket = ++batches->tickets;
    batches_ask_store(router, &run->job, STORE_COMMIT);
}

static void stop_if_due(struct router *router, struct run *run)
{
    struct progress *progress = &run->progress;
    if (router->batches->wall_s >= progress->record.expires_s) {
        progress_stop(progress, PROTO_JOB_EXPIRED, router->batches->wall_s);
    }
    if (sources_is_deadly(&run->failover)) {
        progress_stop_deadly(progress);
    }
    if (run->is_dropped || router->ending || !runs_lines(run)) {
        recall_lines(router, run);
    }
    if (progress->record.outcome != PROTO_JOB_COMPLETED) {
        for (struct batch_line *line; (line = lanes_pop(&run->lanes)) != NULL;) {
            progress_skip(progress, line);
            metric_add(router->batches->failed, 1);
            batch_line_free(line);
        }
    }
}

static void advance(struct router *router, struct run *run)
{
    struct progress *progress = &run->progress;
    stop_if_due(router, run);
    if (run->job.is_out) {
        return;
    }
    if (run->is_dropped) {
        batches_ask_store(router, &run->job, STORE_RELEASE);
        return;
    }
    if (progress->record.state == PROTO_JOB_VALIDATING && run->input != NULL && run->input->is_over &&
        progress->record.outcome == PROTO_JOB_COMPLETED) {
        end_validation(router, run);
    }
    progress_advance(progress, router->batches->wall_s);
    const bool has_lines_left = progress->record.state < PROTO_JOB_FINALIZING && !router->ending;
    const bool is_due = !has_lines_left || is_backed_up(run) || router->now_us - run->committed_us >= COMMIT_US;
    if (!has_lines_left && !progress->is_changed) {
        run->is_dropped = true;
        batches_ask_store(router, &run->job, STORE_RELEASE);
    } else if (progress->is_changed && is_due) {
        if (router->batches->committing == 0 && !router->batches->recovery.is_out) {
            begin_commit(router, run);
        }
    } else {
        read_more(router, run);
    }
}

/* Tenants take turns: the runs of one that was served go to the end, in their order. */
static void pass_turn(struct batches *batches, struct run *served)
{
    struct list *node = batches->runs.next;
    for (size_t i = 0; i < batches->runs_count; i++) {
        struct run *run = run_at(node);
        node = node->next;
        if (strcmp(run->job.tenant, served->job.tenant) == 0) {
            list_remove(&run->node);
            list_push_back(&batches->runs, &run->node);
        }
    }
}

/* One line at a time: once it is encoded and placed, there is another step. */
void batches_run(struct router *router)
{
    struct batches *batches = router->batches;
    router->batches_are_due = false;
    LIST_FOR_EACH (node, &batches->runs) {
        advance(router, run_at(node));
    }
    for (int is_second = 0; is_second < 2 && !router_keys_are_stale(router); is_second++) {
        LIST_FOR_EACH (node, &batches->runs) { /* a batch that has nothing running goes first */
            if ((run_at(node)->attempts_count > 0) == is_second && try_line(router, run_at(node))) {
                pass_turn(batches, run_at(node));
                return;
            }
        }
    }
}

/* ---- the folder's answers */

static void run_free(struct router *router, struct run *run)
{
    LIST_FOR_EACH (node, &run->attempts) {
        struct attempt *attempt = LIST_ENTRY(node, struct attempt, node);
        batch_line_free(attempt->line);
        attempt_free(attempt);
    }
    lanes_free(&run->lanes);
    money_settle(router, run->ticket, false);
    batch_input_free(run->input);
    progress_close(&run->progress);
    store_job_free(&run->job);
    list_remove(&run->node);
    mem_free(run);
    metric_set(router->batches->open, (double)--router->batches->runs_count);
}

static void take_claim(struct router *router, const struct store_found *found)
{
    struct batches *batches = router->batches;
    struct run *run = mem_new(struct run);
    const struct proto_kept_batch *record = &run->progress.record;
    store_job_init(&run->job);
    memcpy(run->job.tenant, found->tenant, sizeof(found->tenant));
    memcpy(run->job.id, found->id, sizeof(found->id));
    list_init(&run->attempts);
    list_init(&run->failover.lines);
    list_push_back(&batches->runs, &run->node);
    metric_set(batches->open, (double)++batches->runs_count);
    run->endpoint =
        progress_open(&run->progress, buf_bytes(&found->record)) ? dialects_find_endpoint(record->endpoint) : NULL;
    run->is_dropped = run->endpoint == NULL;
    view_copy_label(record->within, run->within);
    memcpy(run->lanes.taken, run->progress.done, sizeof(run->lanes.taken));
    run->ticket = ++batches->tickets;
    receipts_recover(router, buf_bytes(&found->record), &batches->lost_receipt);
    LOG_I("router", "batch_claimed", "batch=%s done=%" PRIu64, found->id, record->completed + record->failed);
}

static void polled(struct router *router)
{
    struct batches *batches = router->batches;
    LIST_FOR_EACH (node, &batches->poll.found) {
        const struct store_found *found = LIST_ENTRY(node, struct store_found, node);
        if (found->record.length > 0) {
            take_claim(router, found);
            continue;
        }
        LIST_FOR_EACH (other, &batches->runs) {
            if (strcmp(run_at(other)->job.id, found->id) == 0) {
                progress_stop(&run_at(other)->progress, PROTO_JOB_CANCELLED, found->cancelled_s);
            }
        }
    }
    batches_follow_view(router); /* it may be newer than the question */
}

static void recover(struct router *router)
{
    router->batches->lost_receipt = router->meter.book->head.receipt;
    if (receipts_locate(router, &router->batches->recovery)) {
        batches_ask_store(router, &router->batches->recovery, STORE_RECORD);
    }
}

static void committed(struct router *router, struct run *run)
{
    struct arena arena;
    struct proto_message message;
    const struct proto_kept_batch *record = &message.any.kept_batch;
    const uint64_t ticket = router->batches->committing;
    router->batches->committing = 0;
    if (run->job.status != STATUS_OK) {
        money_settle(router, ticket, false);
        recover(router);
        return;
    }
    arena_init(&arena, PROTO_FRAME_BYTES_MAX);
    CHECK(proto_decode(buf_bytes(&run->job.record), &arena, &message, NULL) == STATUS_OK);
    receipts_committed(router, record, ticket);
    if (record->state == PROTO_JOB_OVER) {
        LOG_I("router", "batch_over", "batch=%s completed=%" PRIu64 " failed=%" PRIu64, run->job.id, record->completed,
              record->failed);
    }
    if (run->job.is_full) {
        progress_stop(&run->progress, PROTO_JOB_FAILED, router->batches->wall_s);
    }
    run->job.is_full = false;
    arena_free(&arena);
}

void batches_stored(struct router *router, struct store_job *job)
{
    struct batches *batches = router->batches;
    router->batches_are_due = true;
    if (job->status != STATUS_OK) {
        batches_store_failed(router, job);
        batches->poll_us = router->now_us + FAILED_US;
    }
    if (job->op == STORE_POLL) {
        polled(router);
    } else if (job->op == STORE_RECORD) {
        receipts_recover(router, buf_bytes(&job->record), &batches->lost_receipt);
    } else if (job->op == STORE_RELEASE) {
        run_free(router, CONTAINER_OF(job, struct run, job));
        return;
    } else if (job->op != STORE_SWEEP) {
        struct run *run = CONTAINER_OF(job, struct run, job);
        run->is_dropped |= job->status != STATUS_OK;
        if (job->op == STORE_COMMIT) {
            committed(router, run);
        }
        for (struct list *node; run->input != NULL && (node = list_first(&run->input->lines)) != NULL;) {
            lanes_add(&run->lanes, LIST_ENTRY(node, struct batch_line, node));
        }
    }
    store_job_free(job);
}

/* ---- life */

void batches_poll_soon(struct router *router)
{
    router->batches->poll_us = 0;
}

void batches_tick(struct router *router, const struct router_event *tick)
{
    const uint64_t wall_s = tick->wall_s;
    struct batches *batches = router->batches;
    batches->wall_s = wall_s;
    batches->sweep_s = MIN_OF(batches->sweep_s, wall_s + SWEEP_S); /* the time may have been set back */
    router->batches_are_due = batches->runs_count > 0;
    if (router->config.batches_bytes_max == 0 || router->ending || router->prepares || router->view.now.index == 0 ||
        tick->awaits_time) {
        return;
    }
    if (!batches->has_begun) {
        batches->has_begun = true;
        recover(router);
    }
    if (!batches->poll.is_out && router->now_us >= batches->poll_us) {
        batches->poll_us = router->now_us + POLL_US;
        ask_for_batches(router);
    }
    if (!batches->sweep.is_out && !tick->is_clock_behind &&
        (batches->sweep.tenant[0] != '\0' || wall_s >= batches->sweep_s)) {
        batches->sweep_s = wall_s + MIN_OF(router->config.batches_keep_s, (uint64_t)SWEEP_S);
        batches_ask_store(router, &batches->sweep, STORE_SWEEP);
    }
}

/* The lane of a line that is due, if the batch has long made no progress; otherwise NULL. */
static const struct lane *find_stall(const struct router *router, struct run *run)
{
    const struct lane *due = run->lanes.count > 0 ? run->lanes.list[0] : NULL; /* all are empty between passes */
    for (size_t i = 0; i < run->lanes.count; i++) {
        const struct lane *lane = run->lanes.list[i];
        due = lane->has_dropped || !list_empty(&lane->lines) ? lane : due;
    }
    LIST_FOR_EACH (node, &run->attempts) {
        const struct attempt *attempt = LIST_ENTRY(node, struct attempt, node);
        const struct request *request = map_get_u64(&router->requests_by_number, attempt->request);
        const uint64_t token_us = request->streams_count > 0 ? request->streams[0]->last_id_us : 0;
        run->advanced_us = MAX_OF(run->advanced_us, MAX_OF(token_us, request->progress_us));
        due = attempt->lane;
    }
    if (due == NULL || !runs_lines(run) || run->advanced_us == 0) {
        run->advanced_us = router->now_us;
    }
    return router->now_us >= run->advanced_us + STALLED_US ? due : NULL;
}

void batches_report(const struct router *router, struct proto_router_report *out)
{
    out->stalled_batches = router->batches->stalls;
    out->stalled_batches_count = 0;
    LIST_FOR_EACH (node, &router->batches->runs) {
        struct run *run = run_at(node);
        const struct lane *lane = find_stall(router, run);
        struct view_caller caller;
        const bool is_stalled = lane != NULL && find_caller(router, run, &caller);
        const struct proto_view_model *model = is_stalled ? model_for(router, &caller, lane->model) : NULL;
        if (model != NULL && out->stalled_batches_count < STALLS_MAX) {
            out->stalled_batches[out->stalled_batches_count++] =
                (struct proto_stalled_batch){.id = bytes_of_text(run->job.id),
                                             .tenant = caller.tenant->name,
                                             .model = model->name,
                                             .stalled_s = (router->now_us - run->advanced_us) / 1000000};
        }
    }
}

bool batches_are_idle(const struct router *router)
{
    return router->batches->runs_count == 0 && !router->batches->poll.is_out;
}

static struct metric *lines_metric(struct metrics *metrics, const char *result)
{
    return metrics_counter(metrics, "shoal_batch_lines_total",
                           "lines of batches by result: completed, failed, or retried later", "result", result);
}

void batches_open(struct router *router)
{
    struct metrics *metrics = router->config.metrics;
    struct batches *batches = router->batches = mem_new(struct batches);
    list_init(&batches->runs);
    store_job_init(&batches->poll);
    store_job_init(&batches->sweep);
    store_job_init(&batches->recovery);
    batches->open =
        metrics_gauge(metrics, "shoal_batches_open", "unfinished batches that this router has claimed", NULL, NULL);
    batches->completed = lines_metric(metrics, "completed");
    batches->failed = lines_metric(metrics, "failed");
    batches->retried = lines_metric(metrics, "retried");
    batches->store_failures = metrics_counter(metrics, "shoal_batch_store_failures_total",
                                              "failed operations on the folder of files and batches", NULL, NULL);
}

void batches_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->batches->runs) {
        run_free(router, run_at(node));
    }
    store_job_free(&router->batches->poll);
    store_job_free(&router->batches->sweep);
    store_job_free(&router->batches->recovery);
    money_settle(router, router->batches->committing, false);
    mem_free(router->batches);
}
