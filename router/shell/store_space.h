/* router/shell/store_space: how much room the folder of batches has, and which batches wait because it can't be written.
 *
 * Counting a tenant's files takes time in proportion to their number, so a count is reused for a number of calls that grows with
 * it. Meanwhile this process adds what it writes, but does not see what other routers write. Only a fresh count refuses anything.
 * Blocking, and for the store's thread only. */
#ifndef SHOAL_ROUTER_SHELL_STORE_SPACE_H
#define SHOAL_ROUTER_SHELL_STORE_SPACE_H

#include "base/map.h"
#include "router/batches/store_job.h"

enum { DISK_BYTES_MIN = 256 << 20 }; /* stay free for the rest of the router's state */

struct store_space {
    const char *path;
    uint64_t tenant_bytes_max;
    struct map counts;  /* by tenant; emptied after each sweep */
    uint64_t examined;  /* files, in all counts so far */
    struct map paused;  /* a batch's ID → its enum object_pause */
    struct error cause; /* of the last pause */
};

void store_space_open(struct store_space *space, const char *path, uint64_t tenant_bytes_max); /* borrows `path` */
void store_space_close(struct store_space *space);

/* FULL: the job's tenant has less than `least` bytes left, or too many files. LIMIT: the disk is nearly full. Otherwise *room,
 * which is what the caller would like, is lowered to what the tenant has left. */
MUST_CHECK enum status store_space_find(struct store_space *space, struct store_job *job, uint64_t least,
                                        uint64_t *room);
uint64_t store_space_objects(struct store_space *space,
                             const struct store_job *job); /* of its tenant, as last counted */
void store_space_add(struct store_space *space, const struct store_job *job, int64_t bytes); /* to its tenant's */
void store_space_forget_counts(struct store_space *space);

void store_space_pause(struct store_space *space, const struct store_job *job); /* its batch, for its error */
void store_space_forget_pauses(struct store_space *space);
enum object_pause store_space_pause_of(const struct store_space *space, const char *id);
struct store_health store_space_health(const struct store_space *space);

#endif
