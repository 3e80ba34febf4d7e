/* router/shell/store_responses: the jobs for stored responses, in the folder of files and batches (store.h).
 *
 * A response is one file, responses/TENANT/ID, which is written once. It has only its own turn's items and the ID of the turn before,
 * so a conversation takes linear space. Files are not synced: one that a power failure cuts short counts as missing.
 * Sweeps delete expired files, and the folders of tenants that store none.
 *
 * To keep the quota, the oldest files are deleted until a sixteenth of it is free, and the folder is counted again when this process
 * has used that up. So each further router that shares the folder may exceed the quota by a sixteenth. Blocking; for one thread. */
#ifndef SHOAL_ROUTER_SHELL_STORE_RESPONSES_H
#define SHOAL_ROUTER_SHELL_STORE_RESPONSES_H

#include "base/map.h"
#include "router/batches/store_job.h"

enum { TENANT_RESPONSES_MAX = 100000, LOADED_RESPONSES_MAX = 10000 /* for one request */ };

struct store_responses {
    char *path;
    uint64_t tenant_bytes_max;
    struct map allowances; /* by tenant: the bytes that may be written before the next count */
};

void store_responses_open(struct store_responses *store, const char *folder, uint64_t tenant_bytes_max);
void store_responses_do(struct store_responses *store, struct store_job *job);
void store_responses_close(struct store_responses *store);

#endif
