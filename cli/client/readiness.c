/* cli/client/readiness.c: see readiness.h. */
#include "cli/client/readiness.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "sched/release/rollout.h"

enum {
    STRAGGLERS_MAX_US = 10000000, /* what serves already doesn't wait longer for a node that doesn't come */
    FAILING_MAX_US = 2000000      /* an agent has then tried three times to start an engine that ends at once */
};

static void say_row(char *out, size_t out_size, const struct proto_status_row *row)
{
    snprintf(out, out_size, "%.*s is %.*s: %.*s", (int)row->name.length, (const char *)row->name.data,
             (int)row->state.length, (const char *)row->state.data, (int)row->reason.length,
             (const char *)row->reason.data);
}

static bool is_in_rollout(const struct proto_status *status, const char *model)
{
    bool is = false;
    for (size_t i = 0; i < status->rollouts_count && !is; i++) {
        const struct proto_rollout *rollout = &status->rollouts[i];
        is = bytes_equal(rollout->model, bytes_of_text(model)) && rollout->at < rollout->steps_count &&
             rollout->steps[rollout->at].phase != ROLLOUT_ALL && rollout->steps[rollout->at].outcome < ROLLOUT_FAILED;
    }
    return is;
}

static void count_files(const struct proto_status_row *row, struct readiness *out)
{
    out->files_done += row->files_done;
    out->files_bytes += row->files_bytes;
    out->is_checking |= row->files_done > 0 && row->state.length > 8 && memcmp(row->state.data, "checking", 8) == 0;
}

static bool is_loading(const struct proto_status_row *row)
{
    return bytes_is(row->state, "starting") &&
           (row->reason.length == 0 || bytes_starts_with(row->reason, BYTES_LITERAL("loading")));
}

static void read_adapter(const struct proto_adapter_status *adapter, struct readiness *out)
{
    out->is_adapter = true;
    out->ready = adapter->nodes_ready;
    out->pending = adapter->nodes - adapter->nodes_ready;
    out->failed = adapter->reason.length > 0;
    out->on_trial = (adapter->on_trial && !out->in_rollout) || !adapter->is_routed;
    snprintf(out->reason, sizeof(out->reason), "%.*s", (int)adapter->reason.length,
             adapter->reason.length > 0 ? (const char *)adapter->reason.data : "");
}

void readiness_read(const struct proto_status *status, const char *model, struct readiness *out)
{
    uint64_t unreachable = 0;
    *out = (struct readiness){0};
    for (size_t i = 0; i < status->restings_count; i++) {
        const struct proto_resting *resting = &status->restings[i];
        out->rests |= resting->rest == PROTO_REST_RESTING && bytes_equal(resting->model, bytes_of_text(model));
    }
    for (size_t i = 0; i < status->withdrawals_count; i++) {
        const struct proto_withdrawal *withdrawal = &status->withdrawals[i];
        if (bytes_equal(withdrawal->model, bytes_of_text(model))) {
            out->withdrawn = withdrawal->version;
            snprintf(out->withdrawn_reason, sizeof(out->withdrawn_reason), "%.*s", (int)withdrawal->reason.length,
                     (const char *)withdrawal->reason.data);
        }
    }
    out->in_rollout = is_in_rollout(status, model);
    for (size_t i = 0; i < status->adapters_count; i++) {
        if (bytes_equal(status->adapters[i].model, bytes_of_text(model))) {
            read_adapter(&status->adapters[i], out);
        }
    }
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        const bool is_unfit = bytes_equal(row->state, bytes_of_text("unfit"));
        if (bytes_equal(row->role, bytes_of_text("node"))) {
            out->nodes += is_unfit || bytes_equal(row->state, bytes_of_text("up")) ||
                          bytes_equal(row->state, bytes_of_text("asleep"));
            if (is_unfit) {
                say_row(out->unfit, sizeof(out->unfit), row);
            }
        }
        if (!bytes_equal(row->role, bytes_of_text("replica")) || !bytes_equal(row->model, bytes_of_text(model))) {
            continue;
        }
        out->replicas++;
        out->start_limit_s = row->start_limit_s;
        out->starting += is_loading(row) || row->files_bytes > 0;
        out->loaded_ms = MAX_OF(out->loaded_ms, row->loaded_ms);
        out->requests += row->requests;
        if (out->in_rollout && row->on_trial) {
            count_files(row, out);
            continue;
        }
        if (row->is_outdated && (!out->in_rollout || row->is_retired)) {
            *(row->is_retired ? &out->retired : &out->outdated) += 1;
            continue;
        }
        out->on_trial += row->on_trial;
        out->loading += is_loading(row);
        /* The log may call ready what ran before the last `shoal down`: a living engine also reports its load. */
        out->ready += bytes_equal(row->state, bytes_of_text("ready")) && row->has_load;
        out->pending += bytes_equal(row->state, bytes_of_text("pending"));
        out->failed += bytes_equal(row->state, bytes_of_text("failed"));
        unreachable += bytes_is(row->state, "unreachable") || bytes_is(row->state, "sick");
        count_files(row, out);
        if (row->reason.length > 0) {
            say_row(out->reason, sizeof(out->reason), row);
        }
    }
    out->failed += out->starting == 0 && status->is_settled ? unreachable : 0; /* no substitute is on its way */
}

void readiness_print(const struct readiness *state, const char *model, uint64_t replicas, FILE *to)
{
    if (state->rests) {
        fprintf(to, "%s is scaled to zero; the next request wakes it\n", model);
        return;
    }
    if (state->is_adapter) {
        fprintf(to, "%s is on %" PRIu64 " of the %" PRIu64 " nodes that run its base\n", model, state->ready,
                state->ready + state->pending);
        return;
    }
    if (state->ready <= replicas) { /* a model that scales may have more */
        fprintf(to, "%" PRIu64 " of ", state->ready);
    }
    fprintf(to, "%" PRIu64 " replicas of %s are ready", MAX_OF(state->ready, replicas), model);
    if (state->outdated > 0) {
        fprintf(to, "; %" PRIu64 " old one%s", state->outdated,
                state->outdated == 1 ? " still serves" : "s still serve");
    }
    fputs(state->in_rollout ? "; its rollout goes on, see `shoal deploy status`\n" : "\n", to);
}

static uint64_t since(uint64_t *begin_us, bool holds, uint64_t now_us)
{
    *begin_us = !holds ? 0 : *begin_us != 0 ? *begin_us : now_us;
    return holds ? now_us - *begin_us : 0;
}

static enum status judge_adapter(const struct readiness *state, bool is_late, bool is_settled,
                                 struct readiness_watch *watch, uint64_t now_us, struct error *error)
{
    if (state->pending + state->failed + state->on_trial == 0 && (state->ready > 0 || is_settled || is_late)) {
        return STATUS_OK;
    }
    if (since(&watch->failing_us, state->failed > 0 && state->on_trial == 0, now_us) < FAILING_MAX_US && !is_late) {
        return STATUS_AGAIN;
    }
    return error_set(error, is_late ? STATUS_TIMEOUT : STATUS_LIMIT, "%s",
                     state->reason[0] != '\0' ? state->reason : "not all nodes of its base have its files");
}

enum status readiness_judge(const struct readiness *state, const struct readiness_wanted *wanted, bool is_settled,
                            struct readiness_watch *watch, uint64_t now_us, struct error *error)
{
    if (wanted->index != 0 && state->withdrawn >= wanted->index) {
        return error_set(error, STATUS_CANCELLED, "the change was withdrawn: %s", state->withdrawn_reason);
    }
    if (state->is_adapter) {
        return judge_adapter(state, wanted->is_late, is_settled, watch, now_us, error);
    }
    if (state->rests) {
        return is_settled || wanted->is_late ? STATUS_OK : STATUS_AGAIN;
    }
    const bool makes_room = state->retired > 0 && state->pending > 0;
    const bool tells_routers = state->retired > 0 && !is_settled && !wanted->is_late; /* of the last retirement */
    const bool rolls = state->on_trial > 0 || state->outdated > 0 || makes_room || tells_routers;
    const uint64_t expected = state->on_trial > 0 ? state->on_trial : wanted->replicas;
    const bool only_pending =
        state->ready + state->pending >= expected && !makes_room && (!rolls || state->pending > 0);
    /* A node that is just joining may take what is pending. */
    const bool is_final = is_settled && state->nodes >= wanted->nodes;
    const uint64_t serving_us = since(&watch->serving_us, only_pending && state->ready > 0, now_us);
    watch->heard = watch->heard || is_settled;
    const uint64_t failing_us =
        since(&watch->failing_us, watch->heard && state->failed > 0 && state->on_trial == 0, now_us);
    if (!rolls && (state->ready >= wanted->replicas ||
                   (state->ready > 0 && only_pending && (is_final || serving_us >= STRAGGLERS_MAX_US)))) {
        return STATUS_OK;
    }
    if ((only_pending && is_final) || failing_us >= FAILING_MAX_US || wanted->is_late) {
        const bool has_unfit = state->ready == 0 && state->unfit[0] != '\0';
        return error_set(error, wanted->is_late ? STATUS_TIMEOUT : STATUS_LIMIT,
                         "only %" PRIu64 " of %" PRIu64 " replicas became ready%s%s%s%s", state->ready,
                         wanted->replicas, state->reason[0] != '\0' ? ": " : "", state->reason, has_unfit ? "; " : "",
                         has_unfit ? state->unfit : "");
    }
    return STATUS_AGAIN;
}
