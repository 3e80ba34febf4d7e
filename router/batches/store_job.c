/* store_job: see store_job.h. */
#include "router/batches/store_job.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"

#define BUFFER_BYTES_MAX (SIZE_MAX / 4) /* their writers bound them */

static void init_buffers(struct store_job *job)
{
    buf_init(&job->data, BUFFER_BYTES_MAX);
    buf_init(&job->errors, BUFFER_BYTES_MAX);
    buf_init(&job->record, BUFFER_BYTES_MAX);
}

void store_job_init(struct store_job *job)
{
    *job = (struct store_job){0};
    list_init(&job->node);
    list_init(&job->found);
    init_buffers(job);
}

void store_job_free(struct store_job *job)
{
    LIST_FOR_EACH (node, &job->found) {
        struct store_found *found = LIST_ENTRY(node, struct store_found, node);
        list_remove(node);
        buf_free(&found->record);
        mem_free(found);
    }
    buf_free(&job->data);
    buf_free(&job->errors);
    buf_free(&job->record);
    init_buffers(job);
}

/* By its secret, so that a new tenant does not inherit the files of a removed one of the same name. */
void batches_tenant_folder(const struct proto_view_tenant *tenant, char out[STORE_TENANT_BYTES])
{
    const struct bytes parts[] = {BYTES_LITERAL("batches"), tenant->name};
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, tenant->secret, parts, COUNT_OF(parts));
    crypto_hex(out, hash, STORE_TENANT_BYTES / 2);
}

const struct store_rule *store_job_rule(const struct store_job *job)
{
    const struct store_rule *rules = (const void *)job->data.data;
    for (size_t i = 0; i < job->data.length / sizeof(*rules); i++) {
        if (strcmp(rules[i].tenant, job->tenant) == 0) {
            return &rules[i];
        }
    }
    return NULL;
}
