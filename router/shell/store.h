/* router/shell/store: the folder of files and batches, and the thread that does the core's jobs in it (batches/store_job.h).
 *
 *   TENANT/ID.record             a kept_file or a kept_batch; without it, nothing else of that ID counts
 *   TENANT/ID.data               a file's content; of a batch, a hard link to its input
 *   TENANT/ID.output, .errors    an open batch's results
 *   open/TENANT.ID               a batch that is not over; the router that runs it has this file locked
 *   open/TENANT.ID.cancel        a client has cancelled it
 *
 * The folder is the only state, so any number of processes may share it: a router and its successor, or all routers of a
 * cluster. A lock ends with its process, and then the next poll of any of them claims the batch. */
#ifndef SHOAL_ROUTER_SHELL_STORE_H
#define SHOAL_ROUTER_SHELL_STORE_H

#include "base/map.h"
#include "net/loop.h"
#include "router/batches/store_job.h"

struct store_config {
    const char *folder; /* made when it is first needed */
    uint64_t tenant_bytes_max;
    void *context;
    void (*done)(void *context, struct store_job *job); /* on the loop's thread */
};

struct store;

struct store *store_open(struct loop *loop, const struct store_config *config);
void store_ask(struct store *store, struct store_job *job);
void store_close(struct store *store); /* does the jobs that wait, without `done` */

/* store_folder.c: the jobs themselves. Blocking. */
struct store_folder {
    char *path;
    uint64_t tenant_bytes_max;
    struct map claims; /* name in open/ → the descriptor of its lock */
};

void store_folder_open(struct store_folder *folder, const char *path, uint64_t tenant_bytes_max);
void store_folder_do(struct store_folder *folder, struct store_job *job);
void store_folder_close(struct store_folder *folder);

#endif
