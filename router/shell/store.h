/* router/shell/store: the folder of files and batches, and the thread that does the core's jobs in it (batches/store_job.h).
 *
 *   TENANT/ID.record             a kept_file or a kept_batch; without it, nothing else of that ID counts
 *   TENANT/ID.data               a file's content; of a batch, a hard link to its input
 *   TENANT/ID.output, .errors    an open batch's results
 *   open/TENANT.ID               a batch that is not over; the router that runs it has this file locked
 *   open/TENANT.ID.cancel        a client has cancelled it
 *   open/TENANT.ID.removed       its tenant was removed
 *   .time                        store_time.h
 *   responses/                   store_responses.h; they have a thread of their own, so that no request waits for a batch
 *
 * Sweeps delete what has expired or lacks a record, and then a tenant's empty folder. When a tenant has TENANT_OBJECTS_MAX records,
 * its oldest finished batches make room.
 *
 * The folder is the only state, so any number of processes may share it: a router and its successor, or all routers of a
 * cluster. A lock ends with its process, and then the next poll of any of them claims the batch.
 *
 * The core releases a batch whose commit has failed. No poll claims a batch whose files can't be written, so it is paused, and its
 * clients and `status` are told why. */
#ifndef SHOAL_ROUTER_SHELL_STORE_H
#define SHOAL_ROUTER_SHELL_STORE_H

#include "base/map.h"
#include "base/metrics/metrics.h"
#include "net/loop.h"
#include "router/shell/store_space.h"

struct store_config {
    const char *folder; /* made when it is first needed */
    uint64_t tenant_bytes_max, tenant_responses_bytes_max;
    struct metrics *metrics;
    void *context;
    void (*done)(void *context, struct store_job *job); /* on the loop's thread */
};

struct store;

struct store *store_open(struct loop *loop, const struct store_config *config);
void store_ask(struct store *store, struct store_job *job);
/* For the router's report: appends to its warning, and takes the place of its disk if the folder's is nearly full, and fuller. */
void store_report(const struct store *store, char *warning, size_t warning_size, struct proto_disk *disk);
void store_close(struct store *store); /* does the jobs that wait, without `done` */

/* store_folder.c: the jobs themselves. Blocking. */
struct store_folder {
    char *path;
    struct store_space space;
    size_t unsaved_bytes; /* of the largest commit that has failed since one succeeded */
    struct map claims;    /* name in open/ → the descriptor of its lock */
};

void store_folder_open(struct store_folder *folder, const char *path, uint64_t tenant_bytes_max);
void store_folder_do(struct store_folder *folder, struct store_job *job);
void store_folder_close(struct store_folder *folder);

#endif
