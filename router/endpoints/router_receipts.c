/* router_receipts: see router_receipts.h. */
#include "router/endpoints/router_receipts.h"

#include "base/hash.h"
#include "router/admission/router_money.h"
#include "router/batches/progress.h"

uint64_t receipts_begin(struct router *router, const struct store_job *job, uint64_t ticket)
{
    struct book_head *head = &router->meter.book->head;
    _Static_assert(sizeof(job->tenant) <= sizeof(head->receipt_tenant) &&
                       sizeof(job->id) <= sizeof(head->receipt_batch),
                   "the names fit");
    memcpy(head->receipt_tenant, job->tenant, sizeof(job->tenant));
    memcpy(head->receipt_batch, job->id, sizeof(job->id));
    head->receipt =
        hash_xx64(head->id, sizeof(head->id), hash_xx64(&ticket, sizeof(ticket), router->config.incarnation)) | 1;
    return head->receipt;
}

void receipts_committed(struct router *router, const struct proto_kept_batch *record, uint64_t ticket)
{
    money_settle(router, ticket, true);
    for (size_t i = 0; i < record->charges_count; i++) {
        meter_add(&router->meter, &record->charges[i]);
    }
    router->meter.book->head.receipt = 0;
}

bool receipts_locate(const struct router *router, struct store_job *job)
{
    const struct book_head *head = &router->meter.book->head;
    memcpy(job->tenant, head->receipt_tenant, sizeof(job->tenant) - 1);
    memcpy(job->id, head->receipt_batch, sizeof(job->id) - 1);
    return head->receipt != 0 && object_is_id(bytes_of_text(job->id), OBJECT_BATCH);
}

/* The tenant's budgets count even if the key has been revoked since. */
static void count_lost(struct router *router, const struct proto_usage_row *row)
{
    const struct proto_view_key revoked = {.id = row->key, .hash = BYTES_LITERAL("revoked")};
    struct view_caller caller = {.key = &revoked, .tenant = map_get(&router->view.tenants, row->tenant)};
    for (size_t array = 0; array <= KEY_PAGES; array++) {
        size_t count;
        const struct proto_view_key *keys = view_keys(&router->view, array, &count);
        for (size_t i = 0; i < count; i++) {
            caller.key = !keys[i].replaced && bytes_equal(keys[i].id, row->key) ? &keys[i] : caller.key;
        }
    }
    if (caller.tenant != NULL) {
        money_spend_lost(router, &caller, row);
    }
    meter_add(&router->meter, row);
}

void receipts_recover(struct router *router, struct bytes record, uint64_t *receipt)
{
    struct book_head *head = &router->meter.book->head;
    struct progress progress;
    const size_t count = progress_open(&progress, record) ? progress.record.receipts_count : 0;
    for (size_t i = 0; i < count && *receipt != 0; i++) {
        const struct proto_batch_receipt *found = &progress.receipts[i];
        if (found->receipt == *receipt) {
            for (size_t j = 0; j < found->charges_count; j++) {
                count_lost(router, &found->charges[j]);
            }
            head->receipt = head->receipt != *receipt ? head->receipt : 0;
            *receipt = 0;
        }
    }
    progress_close(&progress);
}
