/* router/shell/store_responses: the jobs for stored responses, in the folder of files and batches (store.h).
 *
 * A response is one file, responses/TENANT/ID, which is written once. It has only its own turn's items and the ID of the turn before,
 * so a conversation takes linear space. Files are not synced: one that a power failure cuts short counts as missing.
 *
 * Only an operator's change shortens a file's life. A tenant's folder notes the time that its files were promised. A sweep that finds a
 * lower setting, or no tenant, can't tell a restore from a change, so it keeps that promise. Then it deletes the empty folder.
 *
 * A tenant without room stores nothing more. Its folder is counted again when this process has written a sixteenth of the quota, so
 * each further router that shares the folder may exceed it by as much. Blocking; for one thread. */
#ifndef SHOAL_ROUTER_SHELL_STORE_RESPONSES_H
#define SHOAL_ROUTER_SHELL_STORE_RESPONSES_H

#include "base/map.h"
#include "router/batches/store_job.h"

enum { LOADED_RESPONSES_MAX = 10000 /* for one request */ };

struct store_responses {
    char *folder, *path; /* of files and batches, and of responses within it */
    uint64_t tenant_bytes_max;
    struct map allowances; /* by tenant */
};

void store_responses_open(struct store_responses *store, const char *folder, uint64_t tenant_bytes_max);
void store_responses_do(struct store_responses *store, struct store_job *job);
void store_responses_close(struct store_responses *store);

#endif
