/* hub/import: the first download of a model from the hub or a bucket, when the cluster has no list of its files yet.
 *
 * All files are of one revision: the hub is asked for one commit, and a bucket for the ETags that it has listed. It is
 * listed again afterwards. Blocking. */
#ifndef SHOAL_HUB_IMPORT_H
#define SHOAL_HUB_IMPORT_H

#include "hub/choose.h"
#include "hub/repo.h"
#include "hub/s3.h"
#include "hub/sums.h"

struct hub_import {
    char stamp[HUB_DIGEST_TEXT_MAX]; /* the same whenever the same files would be fetched */
    struct hub_choice choice;
    /* Private: */
    struct hub_name name;
    struct hub_s3_place place; /* without a bucket, it is on the hub */
    struct hub_repo repo;      /* also has a bucket's files */
    struct hub_facts *facts;   /* of each chosen file */
    const char *folder;
};

/* Lists the source and chooses the files. *out must not move, and is to be closed in any case. */
MUST_CHECK enum status hub_import_open(const char *model, enum hub_use use, const struct hub_settings *settings,
                                       const struct hub_watch *watch, struct hub_import *out, struct error *error);
/* Downloads them into a folder that is for this stamp alone, where the model is then choice.opens. It resumes an earlier try.
 * FULL: the disk would keep less than spare_bytes. CONFLICT: the source changed meanwhile. */
MUST_CHECK enum status hub_import_fetch(struct hub_import *import, const char *folder, uint64_t spare_bytes,
                                        struct hub_sums *sums, struct error *error);
/* Appends the model's path (hub/remote.h), given the list of its files. CONFLICT: another revision was asked for. */
MUST_CHECK enum status hub_import_path(const struct hub_import *import, struct bytes list, struct buf *out,
                                       struct error *error);
void hub_import_close(struct hub_import *import);

#endif
