/* hub/cache: the models' cache that Hugging Face's own client keeps, and other programs share.
 *
 *   <cache>/models--OWNER--NAME/refs/REVISION          the commit that it was last time
 *                               blobs/ETAG             a file's bytes
 *                               snapshots/COMMIT/FILE  → ../../blobs/ETAG
 *   <cache>/blobs/XX/HASH                              the shared store: blobs/ETAG may be a link to here. HASH.refs
 *                                                      lists such links, and HASH.lock guards both
 *   <cache>/.locks/models--OWNER--NAME/ETAG.lock       held (flock) while a blob is fetched
 *
 * Files are opened through snapshots/, where only whole ones get a link. Texts that are returned are the caller's:
 * mem_free. */
#ifndef SHOAL_HUB_CACHE_H
#define SHOAL_HUB_CACHE_H

#include <stdbool.h>

#include "base/status.h"
#include "hub/fetch.h"
#include "hub/files.h"

char *hub_cache_repo(const char *cache, const char *repo);
char *hub_cache_snapshot(const char *folder, const char *commit); /* `folder`: of hub_cache_repo, from here on */
/* The commit of a revision, which may be one itself; false: it is unknown here. */
bool hub_cache_commit(const char *folder, const char *revision, char out[41]);
MUST_CHECK enum status hub_cache_put_commit(const char *folder, const char *revision, const char *commit,
                                            struct error *error);
/* Makes snapshots/COMMIT/path a link to the blob, in place of what was there. */
MUST_CHECK enum status hub_cache_link(const char *folder, const char *commit, const char *path, const char *etag,
                                      struct error *error);
/* What a snapshot has, without links that lead nowhere. */
void hub_cache_list(const char *snapshot, struct hub_files *out);
/* The lock file of a blob. */
char *hub_cache_lock_path(const char *cache, const char *repo, const char *etag);
/* Waits for another program that has the lock. It is *fd's, until that is closed. */
MUST_CHECK enum status hub_cache_lock(const char *path, const struct hub_watch *watch, int *fd, struct error *error);
/* Says to the file system that a model was used now, which `shoal models --local` shows. */
void hub_cache_touch(const char *path);

#endif
