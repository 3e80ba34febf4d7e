/* model/folder: opens the files in a model's folder, which people may write who can't read all that this process can.
 *
 * Clients get to see a model's texts, so a symbolic link must not make a private file one of them. A link may lead:
 *
 *   - within the folder, or from a snapshot of a Hugging Face cache to that cache's blobs;
 *   - to a file that the folder's other users can read anyway;
 *   - to part of another model, if the link belongs to that file's owner, to this process's user or to root.
 *
 * The last two never reach /proc, /sys or a protected folder. The file is judged after it has been opened, so replacing a link
 * meanwhile gains nothing. Blocking; any thread. */
#ifndef SHOAL_MODEL_FOLDER_H
#define SHOAL_MODEL_FOLDER_H

#include "base/buf.h"
#include "base/status.h"

/* No link may lead into `path` from outside. For at most two folders, before threads start; the text must stay. */
void model_folder_protect(const char *path);

/* *fd is the caller's. INVALID: it is not a regular file, or its link is refused. */
MUST_CHECK enum status model_folder_open(const char *folder, const char *name, int *fd, struct error *error);
/* The whole file; *out is empty before. */
MUST_CHECK enum status model_folder_read(const char *folder, const char *name, size_t bytes_max, struct buf *out,
                                         struct error *error);
/* INVALID: `content` is what a clone without Git LFS has in place of the file. */
MUST_CHECK enum status model_folder_check_lfs(const char *path, struct bytes content, struct error *error);

#endif
