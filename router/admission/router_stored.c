/* router_stored: see router_stored.h. */
#include "router/admission/router_stored.h"

#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "router/selection/router_regions.h"

enum { SWEEP_S = 3600, FRESH_US = 5000000, WARNING_US = 300000000 };

struct wait {
    struct list node;
    struct store_job job;
    uint64_t request, until_us;
    char tenant[65];
    bool is_late; /* its request has gone on without it */
};

struct retention {
    char tenant[65];
    uint8_t secret[CRYPTO_KEY_BYTES];
    uint64_t keep_s;
};

struct stored {
    stored_done *done;
    struct list waits;                  /* the oldest first */
    struct list expiries;               /* struct wait, without a request */
    ARRAY(struct retention) retentions; /* of the last view's tenants */
    uint64_t incarnation;               /* of that view */
    uint64_t wall_s;                    /* 0: the time is not known yet */
    struct store_job sweep;
    uint64_t sweep_s;
    char failure[200]; /* the last one */
    uint64_t warns_until_us;
    struct metric *saved, *failures;
};

static void ask(struct router *router, struct store_job *job)
{
    job->is_out = true;
    actions_open(router->actions, ROUTER_STORE, 0)->job = job;
}

static void report(struct router *router, const char *failure, struct openai_error *error)
{
    struct stored *stored = router->stored;
    LOG_E("router", "response_store_failed", "error=%s", log_quoted(failure));
    metric_add(stored->failures, 1);
    (void)bytes_to_text(stored->failure, sizeof(stored->failure), bytes_of_text(failure));
    stored->warns_until_us = router->now_us + WARNING_US;
    openai_unavailable(error, ROUTER_RETRY_AFTER_S,
                       "The router can't use its folder of stored responses; its log says why.");
}

static void report_delay(struct router *router, struct openai_error *error)
{
    report(router, "the --batches folder is too slow, or does not respond", error);
}

/* Then the tenant gets no further job, so that jobs don't pile up before a disk that hangs. */
static bool has_late_job(const struct stored *stored, const char *tenant)
{
    LIST_FOR_EACH (node, &stored->waits) {
        const struct wait *wait = LIST_ENTRY(node, struct wait, node);
        if (!wait->is_late || strcmp(wait->job.tenant, tenant) == 0) {
            return wait->is_late;
        }
    }
    return false;
}

/* The tenant's settings count as they are now. NULL: *error says why there is no job. */
static struct store_job *begin(struct router *router, struct request *request, enum store_op op,
                               struct openai_error *error)
{
    const struct proto_view_tenant *tenant = map_get(&router->view.tenants, bytes_of_text(request->access.tenant));
    char folder[STORE_TENANT_BYTES];
    if (tenant == NULL || tenant->store_responses_s == 0 ||
        !bytes_equal(tenant->secret, bytes_of(request->keys.tenant_secret, sizeof(request->keys.tenant_secret)))) {
        openai_not_stored(error, NULL, "an earlier response");
        return NULL;
    }
    if (!regions_admit(router, tenant->within, error)) {
        return NULL;
    }
    batches_tenant_folder(tenant, folder);
    if (has_late_job(router->stored, folder)) {
        report_delay(router, error);
        return NULL;
    }
    struct wait *wait = mem_new(struct wait);
    wait->request = request->number;
    wait->until_us = router->now_us + STORED_WAIT_S * UINT64_C(1000000);
    list_push_back(&router->stored->waits, &wait->node);
    store_job_init(&wait->job);
    memcpy(wait->job.tenant, folder, sizeof(folder));
    memcpy(wait->tenant, request->access.tenant, sizeof(wait->tenant));
    wait->job.op = op;
    wait->job.maker = request->maker;
    wait->job.keep_s = tenant->store_responses_s;
    wait->job.wall_s = (uint64_t)request->wall_s;
    request->working = true;
    ask(router, &wait->job);
    return &wait->job;
}

bool stored_load(struct router *router, struct request *request, struct openai_error *error)
{
    struct store_job *job = begin(router, request, STORE_LOAD_RESPONSES, error);
    if (job != NULL) {
        buf_append_bytes(&job->record, buf_bytes(&request->asked.stored.wanted));
        job->bytes = router->config.batch_line_bytes_max; /* that of a body */
    }
    return job != NULL;
}

bool stored_save(struct router *router, struct request *request)
{
    struct openai_error error;
    struct store_job *job = request->answer.is_stored ? begin(router, request, STORE_SAVE_RESPONSE, &error) : NULL;
    request->answer.is_stored = job != NULL;
    if (job != NULL) {
        const struct openai_usage usage = request_usage(request);
        (void)bytes_to_text(job->id, sizeof(job->id), bytes_of_text(request->answer_id));
        (void)bytes_to_text(job->other, sizeof(job->other), request->asked.stored.previous);
        request->answer.dialect->stored(&job->data, &job->record, &request->answer, request->streams[0]->finish,
                                        &usage);
        job->offset = job->data.length;
        buf_append_u8(&job->data, ',');
        buf_append_bytes(&job->data, buf_bytes(&request->asked.stored.input));
    }
    return job != NULL;
}

void stored_explain(struct router *router, const struct store_job *job, struct openai_error *error)
{
    const bool is_previous = job->op == STORE_LOAD_RESPONSES && job->record.data[0] != '\n';
    const char *param = is_previous ? "previous_response_id" : NULL;
    if (job->status == STATUS_NOT_FOUND) {
        openai_fail(error, is_previous ? 400 : 404, is_previous ? "previous_response_not_found" : "response_not_found",
                    param,
                    "Response not found: %.160s. It was not stored, has expired or was deleted. If there are several "
                    "routers, they need a shared --batches folder.",
                    job->error.text);
    } else if (job->status == STATUS_FULL) {
        openai_fail(error, 400, "request_too_large", param,
                    "The stored conversation is too long: %.160s. Begin a new one.", job->error.text);
    } else {
        report(router, job->error.text, error);
    }
}

static void wait_free(struct wait *wait)
{
    list_remove(&wait->node);
    store_job_free(&wait->job);
    mem_free(wait);
}

void stored_answered(struct router *router, struct store_job *job)
{
    struct stored *stored = router->stored;
    struct openai_error error;
    if (job->status == STATUS_LIMIT) {
        char failure[sizeof(stored->failure)];
        (void)format_into(failure, sizeof(failure), "tenant %s: %s", CONTAINER_OF(job, struct wait, job)->tenant,
                          job->error.text);
        report(router, failure, &error);
    } else if (job->status != STATUS_OK) {
        stored_explain(router, job, &error);
    } else if (job->op == STORE_SAVE_RESPONSE) {
        metric_add(stored->saved, 1);
    }
    if (job != &stored->sweep) {
        struct wait *wait = CONTAINER_OF(job, struct wait, job);
        if (!wait->is_late && job->op != STORE_EXPIRE_RESPONSES && job->op != STORE_REMOVE) {
            stored->done(router, wait->request, buf_bytes(&job->data), job->status != STATUS_OK ? &error : NULL);
        }
        wait_free(wait);
    }
}

static void ask_to_delete(struct router *router, enum store_op op, const struct retention *before, uint64_t keep_s)
{
    const struct proto_view_tenant tenant = {.name = bytes_of_text(before->tenant),
                                             .secret = bytes_of(before->secret, sizeof(before->secret))};
    struct wait *wait = mem_new(struct wait);
    list_push_back(&router->stored->expiries, &wait->node);
    store_job_init(&wait->job);
    batches_tenant_folder(&tenant, wait->job.tenant);
    wait->job.op = op;
    wait->job.keep_s = keep_s;
    wait->job.wall_s = router->stored->wall_s;
    ask(router, &wait->job);
}

static void follow_tenant(struct router *router, const struct retention *before)
{
    const struct proto_view_tenant *tenant = map_get(&router->view.tenants, bytes_of_text(before->tenant));
    if (tenant == NULL || !bytes_equal(tenant->secret, bytes_of(before->secret, sizeof(before->secret)))) {
        ask_to_delete(router, STORE_EXPIRE_RESPONSES, before, 0);
        ask_to_delete(router, STORE_REMOVE, before, 0);
    } else if (tenant->store_responses_s < before->keep_s) {
        ask_to_delete(router, STORE_EXPIRE_RESPONSES, before, tenant->store_responses_s);
    }
}

void stored_follow_view(struct router *router)
{
    struct stored *stored = router->stored;
    const struct proto_view *view = &router->view.now;
    for (size_t i = 0; view->incarnation == stored->incarnation && i < stored->retentions.count; i++) {
        follow_tenant(router, &stored->retentions.items[i]);
    }
    stored->incarnation = view->incarnation;
    stored->retentions.count = 0;
    for (size_t i = 0; router->config.stores_responses && i < view->tenants_count; i++) {
        if (view->tenants[i].secret.length == CRYPTO_KEY_BYTES) {
            struct retention *now = ARRAY_PUSH(&stored->retentions);
            (void)bytes_to_text(now->tenant, sizeof(now->tenant), view->tenants[i].name);
            memcpy(now->secret, view->tenants[i].secret.data, sizeof(now->secret));
            now->keep_s = view->tenants[i].store_responses_s;
        }
    }
}

/* One tenant's folder at a time. An old view lacks the changes since, so it starts no sweep. */
static void sweep(struct router *router, uint64_t wall_s)
{
    struct store_job *job = &router->stored->sweep;
    if (job->tenant[0] == '\0') {
        if (wall_s < router->stored->sweep_s || router->fresh_us == 0 || router->now_us - router->fresh_us > FRESH_US) {
            return;
        }
        router->stored->sweep_s = wall_s + SWEEP_S;
        job->wall_s = wall_s;
        buf_clear(&job->data);
        for (size_t i = 0; i < router->view.now.tenants_count; i++) {
            struct store_rule rule = {.keep_s = router->view.now.tenants[i].store_responses_s};
            if (rule.keep_s > 0) {
                batches_tenant_folder(&router->view.now.tenants[i], rule.tenant);
                buf_append(&job->data, &rule, sizeof(rule));
            }
        }
    }
    ask(router, job);
}

void stored_tick(struct router *router, uint64_t wall_s, bool awaits_time)
{
    struct stored *stored = router->stored;
    LIST_FOR_EACH (node, &stored->waits) {
        struct wait *wait = LIST_ENTRY(node, struct wait, node);
        struct openai_error error;
        if (!wait->is_late && router->now_us >= wait->until_us) {
            wait->is_late = true;
            report_delay(router, &error);
            stored->done(router, wait->request, (struct bytes){0}, &error);
        }
    }
    stored->wall_s = awaits_time ? 0 : wall_s;
    stored->sweep_s = MIN_OF(stored->sweep_s, wall_s + SWEEP_S); /* the time may have been set back */
    if (router->config.stores_responses && !stored->sweep.is_out && !awaits_time && router->view.now.index != 0) {
        sweep(router, wall_s);
    }
}

void stored_warn(const struct router *router, char *out, size_t out_size)
{
    for (size_t i = 0; !router->config.stores_responses && i < router->view.now.tenants_count; i++) {
        const struct proto_view_tenant *tenant = &router->view.now.tenants[i];
        if (tenant->store_responses_s > 0) {
            (void)format_into(out, out_size, "can't store the responses of tenant %.*s: it runs with --batches-mib 0",
                              (int)tenant->name.length, (const char *)tenant->name.data);
            return;
        }
    }
    if (router->now_us < router->stored->warns_until_us) {
        (void)format_into(out, out_size, "failed to store or load a response: %s", router->stored->failure);
        out[utf8_valid_prefix(bytes_of_text(out))] = '\0';
    }
}

void stored_open(struct router *router, stored_done *done)
{
    struct metrics *metrics = router->config.metrics;
    struct stored *stored = router->stored = mem_new(struct stored);
    stored->done = done;
    list_init(&stored->waits);
    list_init(&stored->expiries);
    store_job_init(&stored->sweep);
    stored->sweep.op = STORE_SWEEP_RESPONSES;
    stored->saved = metrics_counter(metrics, "shoal_responses_stored_total",
                                    "responses that were stored for later requests", NULL, NULL);
    stored->failures = metrics_counter(metrics, "shoal_response_store_failures_total",
                                       "failed or late operations on the folder of stored responses", NULL, NULL);
}

void stored_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->stored->waits) {
        wait_free(LIST_ENTRY(node, struct wait, node));
    }
    LIST_FOR_EACH (node, &router->stored->expiries) {
        wait_free(LIST_ENTRY(node, struct wait, node));
    }
    ARRAY_FREE(&router->stored->retentions);
    store_job_free(&router->stored->sweep);
    mem_free(router->stored);
}
