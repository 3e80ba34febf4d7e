/* hub/files: the files of a repository, or of a folder, as a list.
 *
 * Owns its texts. What the hub lists is checked here: a path that could leave our folders is not taken. Pure. */
#ifndef SHOAL_HUB_FILES_H
#define SHOAL_HUB_FILES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/json/json.h"
#include "base/status.h"
#include "hub/digest.h"
#include "hub/head.h"

enum { HUB_FILES_MAX = 100000 };

struct hub_file {
    char *path;
    uint64_t size;                    /* or HUB_SIZE_UNKNOWN */
    char digest[HUB_DIGEST_TEXT_MAX]; /* by which the hub names it; "": unknown */
    char *etag;                       /* of an object in a bucket, without quotes; NULL: unknown */
};

struct hub_files {
    struct hub_file *list;
    size_t count, room;
};

void hub_files_free(struct hub_files *files);
/* Copies. False: the list is full. */
bool hub_files_add(struct hub_files *files, const char *path, uint64_t size, const char *digest);
const struct hub_file *hub_files_find(const struct hub_files *files, const char *path); /* NULL: it isn't there */

/* Adds a page of the hub's /tree/, or the siblings of its /revision/. */
MUST_CHECK enum status hub_files_read(const struct json *answer, struct hub_files *into, struct error *error);

#endif
