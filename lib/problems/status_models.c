/* problems/status_models.c: see status_models.h. */
#include "problems/status_models.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"

const struct proto_resting *status_models_resting(const struct proto_status *status, struct bytes model)
{
    for (size_t i = 0; i < status->restings_count; i++) {
        if (bytes_equal(status->restings[i].model, model)) {
            return &status->restings[i];
        }
    }
    return NULL;
}

enum request_class status_models_class(const struct proto_request_count *count)
{
    if (bytes_is(count->code, "slow")) {
        return REQUESTS_LATE;
    }
    if (count->status >= 499) {
        return count->status == 499 ? REQUESTS_CANCELLED : REQUESTS_5XX;
    }
    return count->status >= 400 ? REQUESTS_4XX : REQUESTS_OK;
}

int status_models_by_count(const void *left, const void *right)
{
    const struct proto_request_count *a = left, *b = right;
    return array_compare_u64(&b->count, &a->count);
}

struct proto_request_count *status_models_sort_counts(const struct proto_status *status,
                                                      int (*order)(const void *, const void *))
{
    struct proto_request_count *counts = mem_new_array(struct proto_request_count, status->request_counts_count + 1);
    for (size_t i = 0; i < status->request_counts_count; i++) {
        counts[i] = status->request_counts[i];
    }
    qsort(counts, status->request_counts_count, sizeof(*counts), order);
    return counts;
}

static int by_name(const void *left, const void *right)
{
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

struct status_model *status_models_find(const struct status_models *models, struct bytes name)
{
    return bsearch(&name, models->items, models->count, sizeof(*models->items), by_name);
}

static struct status_models list_names(const struct proto_status *status)
{
    struct status_model *items =
        mem_new_array(struct status_model, status->rows_count + status->restings_count + status->adapters_count + 1);
    size_t count = 0, kept = 0;
    for (size_t i = 0; i < status->rows_count; i++) {
        items[count++].name = status->rows[i].model;
    }
    for (size_t i = 0; i < status->restings_count; i++) {
        items[count++].name = status->restings[i].model;
    }
    for (size_t i = 0; i < status->adapters_count; i++) {
        items[count++] = (struct status_model){.name = status->adapters[i].model, .base = status->adapters[i].base};
    }
    qsort(items, count, sizeof(*items), by_name);
    for (size_t i = 0; i < count; i++) {
        if (items[i].name.length > 0 && (kept == 0 || !bytes_equal(items[kept - 1].name, items[i].name))) {
            items[kept++] = items[i];
        }
    }
    return (struct status_models){items, kept};
}

struct status_models status_models_of(const struct proto_status *status)
{
    const struct status_models models = list_names(status);
    struct status_model *model;
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        if (bytes_is(row->role, "replica") && !row->is_retired &&
            (model = status_models_find(&models, row->model)) != NULL) {
            model->replicas += !row->is_substitute || bytes_is(row->state, "ready");
            model->ready += bytes_is(row->state, "ready") && row->has_load; /* the log's word alone may be stale */
            if (row->sickness.length > 0 && bytes_is(row->state, "ready") && model->suspects++ == 0) {
                model->first_suspect = row;
            }
            model->outdated += row->is_outdated;
            model->requests += row->requests;
            model->tokens_per_s += row->tokens_per_s;
            model->kv_permille = MAX_OF(model->kv_permille, row->kv_permille);
        }
    }
    for (size_t i = 0; i < status->request_counts_count; i++) {
        if ((model = status_models_find(&models, status->request_counts[i].model)) != NULL) {
            model->ended[status_models_class(&status->request_counts[i])] += status->request_counts[i].count;
        }
    }
    for (model = models.items; model < models.items + models.count; model++) {
        const struct status_model *base = status_models_find(&models, model->base), *host = base != NULL ? base : model;
        const struct proto_resting *resting = status_models_resting(status, host->name);
        const bool is_at_zero =
            resting != NULL && resting->rest != PROTO_REST_AWAKE && (!resting->lacks_room || resting->is_background);
        model->is_down = !is_at_zero && host->ready == 0;
        model->state = is_at_zero       ? (resting->rest == PROTO_REST_RESTING ? "scaled to zero" : "waking")
                       : model->is_down ? "not ready"
                       : host->ready < host->replicas ? "degraded"
                                                      : "ready";
    }
    return models;
}

static bool is_about(const struct status_model *model, struct bytes name)
{
    return name.length == 0 || bytes_equal(name, model->name) || bytes_equal(name, model->base);
}

static bool is_used(const struct proto_status *status, struct bytes node)
{
    size_t at = 0;
    while (at < status->rows_count && !bytes_equal(status->rows[at].node, node)) {
        at++;
    }
    return at < status->rows_count;
}

/* Replaces a list of `status` by a copy with each `item` that meets the condition. */
#define KEEP(list, condition)                                                                                          \
    do {                                                                                                               \
        __typeof__(status->list) kept = arena_alloc_array(arena, status->list##_count + 1, sizeof(*kept));             \
        size_t count = 0;                                                                                              \
        CHECK(kept != NULL);                                                                                           \
        for (size_t i = 0; i < status->list##_count; i++) {                                                            \
            const __typeof__(*kept) item = kept[count] = status->list[i];                                              \
            count += (condition);                                                                                      \
        }                                                                                                              \
        status->list = kept;                                                                                           \
        status->list##_count = count;                                                                                  \
    } while (0)

void status_models_narrow(struct proto_status *status, const struct status_model *model, struct arena *arena)
{
    KEEP(rows, is_about(model, item.model));
    KEEP(rows, !bytes_is(item.role, "node") || is_used(status, item.name));
    KEEP(request_counts, bytes_equal(item.model, model->name));
    KEEP(adapters, is_about(model, item.model) || bytes_equal(item.base, model->name));
    KEEP(quarantined, is_about(model, item.model));
    KEEP(blocked_keys, is_about(model, item.model));
    KEEP(withdrawals, is_about(model, item.model));
    KEEP(holdings, is_about(model, item.model));
    KEEP(key_holdings, is_about(model, item.model));
    KEEP(stalled_batches, is_about(model, item.model));
    KEEP(scalings, is_about(model, item.model));
    KEEP(rollouts, is_about(model, item.model));
    KEEP(restings, is_about(model, item.model));
    KEEP(idle_flags, is_about(model, item.model));
    KEEP(warm_servers, is_about(model, item.model));
    KEEP(demotions, is_about(model, item.model));
    KEEP(unserved, is_about(model, item.model));
}
