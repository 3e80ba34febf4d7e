/* batches: see clients.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "tests/cluster/clients.h"
#include "tests/cluster/cluster.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { FILE_BYTES_MAX = 16 << 20, STALL_S = 20, CANCEL_S_MAX = 120, KILLS_MAX = 6 };

static const struct json *json_of(const struct simulated_call *call)
{
    struct json *value = NULL;
    return call->status == 200 && json_parse(buf_bytes(&call->answer), &value, NULL) == STATUS_OK ? value : NULL;
}

void batches_submit(const char *tenant, const char *router, uint64_t lines, const char *model, const char *other_model,
                    const char *how)
{
    struct client_batch batch = {clients_tenant(tenant),
                                 router,
                                 model,
                                 other_model,
                                 NULL,
                                 lines,
                                 0,
                                 clients_receipt(router, CLIENTS_LINE_BYTES, CLIENTS_ANSWER_TOKENS),
                                 "",
                                 0};
    if (how[0] != '\0') {
        snprintf(batch.poison, sizeof(batch.poison), " " SIMULATED_POISON "%.8s %u.", how,
                 batch.tenant->deadly_prompts);
        batch.tenant->deadly_prompts += (unsigned)lines;
    }
    batch.receipt.is_line = true;
    batch.tenant->unseen_us = os.now_us;
    struct buf body;
    buf_init(&body, FILE_BYTES_MAX);
    buf_append_text(&body, "--cut\r\nContent-Disposition: form-data; name=\"purpose\"\r\n\r\nbatch\r\n"
                           "--cut\r\nContent-Disposition: form-data; name=\"file\"; filename=\"lines.jsonl\"\r\n\r\n");
    for (uint64_t line = 0; line < lines; line++) {
        buf_printf(
            &body,
            "{\"custom_id\":\"%" PRIu64 "\",\"method\":\"POST\",\"url\":\"/v1/chat/completions\",\"body\":{\"model\":"
            "\"%s\",\"max_tokens\":%d,\"messages\":[{\"role\":\"user\",\"content\":\"[line %s]%s %" PRIu64 "\"}]}}\n",
            line, line == 1 && other_model[0] != '\0' ? other_model : model, CLIENTS_ANSWER_TOKENS, tenant,
            batch.poison, line);
    }
    buf_append_text(&body, "\r\n--cut--\r\n");
    const struct json *file =
        json_of(clients_call(batch.tenant, router, "/v1/files", "multipart/form-data; boundary=cut", buf_text(&body)));
    if (file == NULL) {
        return;
    }
    buf_clear(&body);
    buf_printf(&body, "{\"input_file_id\":\"%s\",\"endpoint\":\"/v1/chat/completions\",\"completion_window\":\"24h\"}",
               json_text(json_get(file, "id")));
    batch.id = json_text(json_get(
        json_of(clients_call(batch.tenant, router, "/v1/batches", "application/json", buf_text(&body))), "id"));
    if (batch.id != NULL) {
        *ARRAY_PUSH(&clients.batches) = mem_dup(&batch, sizeof(batch));
    }
}

/* NULL: its tenant can't reach it any more. */
static const struct json *ask(const struct client_batch *batch, bool cancels)
{
    char target[128];
    snprintf(target, sizeof(target), "/v1/batches/%s%s", batch->id, cancels ? "/cancel" : "");
    return json_of(clients_call(batch->tenant, batch->router, target, "", cancels ? "" : NULL));
}

static bool is_over(const struct json *state)
{
    return state == NULL || strstr("completed failed cancelled expired", json_text(json_get(state, "status"))) != NULL;
}

static uint64_t lines_done(const struct json *state)
{
    const struct json *counts = json_get(state, "request_counts");
    return (uint64_t)(json_integer(json_get(counts, "completed"), 0) + json_integer(json_get(counts, "failed"), 0));
}

static bool could_run(const struct client_batch *batch)
{
    return !batch->tenant->was_limited && !clients_may_be_blocked(batch->tenant) &&
           placement_exists(batch->tenant->name, batch->model, PLACEMENT_FREE);
}

void batches_count_line(struct tenant *tenant, const char *model)
{
    tenant->line_us = tenant->unseen_us = os.now_us;
    for (size_t i = 0; i < clients.batches.count; i++) {
        struct client_batch *batch = clients.batches.items[i];
        const uint64_t full_us = cluster_process(batch->router)->host->full_us;
        if (batch->tenant == tenant && (full_us == 0 || batch->tried_us < full_us) &&
            placement_runs_on(batch->model, model)) {
            batch->tried_us = os.now_us;
        }
    }
}

/* Its router keeps the count in memory, and must see each death. */
void batches_count_kill(const struct simulated_stream *stream)
{
    for (size_t i = 0; i < clients.batches.count; i++) {
        struct client_batch *batch = clients.batches.items[i];
        const uint64_t age_us = os.now_us - batch->receipt.begin_us;
        if (batch->poison[0] != '\0' && strstr(stream->text, batch->poison) != NULL &&
            strstr(stream->text, batch->tenant->name) != NULL) {
            batch->kills++;
            PROMISE("contained", batch->kills <= KILLS_MAX || MIN_OF(faults_calm_us(), oracles_quiet_us()) < age_us,
                    "%s's batch has killed %u engines", batch->tenant->name, batch->kills);
        }
    }
}

/* A router learns of that when it has a result to save, which a hung engine does not make. */
static bool is_on_full_disk(const struct client_batch *batch)
{
    const uint64_t full_us = cluster_process(batch->router)->host->full_us;
    return full_us != 0 && batch->tried_us + OS_SECOND > full_us &&
           (clients.killed_us == 0 || clients.killed_us + ORACLES_SETTLE_US < full_us) &&
           MIN_OF(os.now_us - MAX_OF(full_us, batch->tried_us), MIN_OF(faults_calm_us(), oracles_quiet_us())) >
               ORACLES_SETTLE_US;
}

void batches_check_paused(void)
{
    for (size_t i = 0; i < clients.batches.count; i++) {
        const struct client_batch *batch = clients.batches.items[i];
        const struct json *state = is_on_full_disk(batch) && could_run(batch) ? ask(batch, false) : NULL;
        if (is_over(state) || lines_done(state) + (batch->other_model[0] != '\0') >= batch->lines) {
            continue;
        }
        bool may_run = false;
        CLUSTER_EACH (client_batch, other, clients.batches) {
            may_run |= other->tenant == batch->tenant && !is_on_full_disk(other);
        }
        PROMISE("saved", may_run || os.now_us - batch->tenant->line_us > STALL_S * OS_SECOND,
                "%s's lines run, though their results can't be saved", batch->tenant->name);
        const struct json *error = json_at(json_get(json_get(state, "errors"), "data"), 0);
        PROMISE("named", json_is_string(json_get(error, "code"), "storage_full"), "%s is not told of the full disk",
                batch->tenant->name);
        PROMISE("named", strstr(cluster_shoal("status --all").out, "no space") != NULL,
                "status does not name the full disk of %s", batch->router);
    }
}

static bool is_held_by_lifted_rule(const struct client_batch *batch)
{
    char words[96];
    snprintf(words, sizeof(words), "a batch of %s under the lifted rule", batch->tenant->name);
    return batch->tenant->within[0] == '\0' && strstr(cluster_shoal("status -o json").out, words) != NULL;
}

/* By docs/guides/tenants/regions.md, a batch takes no replica from another region. One that rests is nobody's. */
static bool is_held_by_other_region(const struct client_batch *batch)
{
    const struct fsm_model *model = fsm_model(cluster_state(), fsm_host(cluster_state(), batch->model));
    char words[384];
    snprintf(words, sizeof(words), "Tenant %s can't use %s within %s: other regions need", batch->tenant->name,
             model->name, batch->tenant->within);
    return (!settings_may_rest(model->spec) || oracles_has_answered(model->name, ORACLES_SETTLE_US)) &&
           strstr(cluster_shoal("status --all").out, words) != NULL;
}

/* By docs/guides/operate/backup.md, a router whose machine has rebooted can't report after a restore, and budgets wait for an operator. */
static bool is_held_by_restore(const struct client_batch *batch)
{
    if (faults.restored_us == 0 || CLUSTER_ROUTER(0)->host.boots + CLUSTER_ROUTER(1)->host.boots == 0) {
        return false;
    }
    return strstr(cluster_shoal("budget show --tenant %s -o json", batch->tenant->name).out, "\"limit\"") != NULL &&
           strstr(cluster_shoal("status --all").out, "no usage reported since the restore") != NULL;
}

void batches_check_progress(void)
{
    for (size_t i = 0; i < clients.batches.count; i++) {
        const struct client_batch *batch = clients.batches.items[i];
        uint64_t done = 0, stalled_s = 0;
        bool was_named = false; /* while a replica loads, `status` has nothing to say */
        for (const struct json *state; !is_over(state = ask(batch, false)) && could_run(batch); os_run(OS_SECOND)) {
            stalled_s = lines_done(state) > done ? 0 : stalled_s + 1;
            done = lines_done(state);
            was_named = stalled_s > 0 && (was_named || is_held_by_lifted_rule(batch));
            if (done + (batch->other_model[0] != '\0') >= batch->lines ||
                (stalled_s == STALL_S && (was_named || is_held_by_other_region(batch) || is_held_by_restore(batch)))) {
                break;
            }
            PROMISE("ends", stalled_s < STALL_S,
                    "%s's batch stands at %" PRIu64 " of %" PRIu64 " lines, though %s has room", batch->tenant->name,
                    done, batch->lines, batch->model);
        }
    }
}

/* Returns how many there are. */
static uint64_t read_results(const struct client_batch *batch, const struct json *file, bool *seen)
{
    char target[128];
    uint64_t count = 0;
    if (json_text(file) == NULL) {
        return 0;
    }
    snprintf(target, sizeof(target), "/v1/files/%s/content", json_text(file));
    const char *at = buf_text(&clients_call(batch->tenant, batch->router, target, "", NULL)->answer);
    for (struct json *line; (at = strchr(at, '{')) != NULL; at += strcspn(at, "\n"), json_free(line), count++) {
        const bool is_read = json_parse(bytes_of(at, strcspn(at, "\n")), &line, NULL) == STATUS_OK;
        PROMISE("whole", is_read && json_text(json_get(line, "custom_id")) != NULL, "no result: %.300s", at);
        const uint64_t number = strtoull(json_text(json_get(line, "custom_id")), NULL, 10);
        PROMISE("whole", number < batch->lines && !seen[number], "line %" PRIu64 " of a batch has two results", number);
        seen[number] = true;
        const struct json *body = json_get(json_get(line, "response"), "body");
        const char *text = json_text(json_get(json_get(json_at(json_get(body, "choices"), 0), "message"), "content"));
        if (text != NULL) {
            struct receipt receipt = batch->receipt;
            clients_receive(batch->tenant, text, body, &receipt);
            charges_add(batch->tenant, receipt);
        }
    }
    return count;
}

void batches_collect(void)
{
    for (size_t i = 0; i < clients.batches.count; i++) {
        const struct client_batch *batch = clients.batches.items[i];
        const struct json *state;
        (void)ask(batch, true);
        for (int waited_s = 0; !is_over(state = ask(batch, false)); waited_s++, os_run(OS_SECOND)) {
            PROMISE("ends", waited_s < CANCEL_S_MAX, "%s's batch can't be cancelled", batch->tenant->name);
        }
        if (state == NULL) {
            for (uint64_t line = 0; line < batch->lines; line++) {
                charges_add(batch->tenant, batch->receipt);
            }
            continue;
        }
        bool *seen = mem_new_array(bool, batch->lines);
        uint64_t results = read_results(batch, json_get(state, "output_file_id"), seen);
        results += read_results(batch, json_get(state, "error_file_id"), seen);
        const bool has_failed = (results == 0 || batch->poison[0] != '\0' || batch->tenant->framed_us != 0 ||
                                 batch->tenant->cornered_us != 0) &&
                                json_is_string(json_get(state, "status"), "failed");
        PROMISE("whole", results == batch->lines || has_failed, "a batch of %" PRIu64 " lines has %" PRIu64 " results",
                batch->lines, results);
    }
}
