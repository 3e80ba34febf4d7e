/* gzip: unpacks a file that was compressed by gzip, and names the other containers that data comes in. The only file that
 * sees zlib. Pure. */
#ifndef SHOAL_BASE_INPUT_GZIP_H
#define SHOAL_BASE_INPUT_GZIP_H

#include "base/buf.h"
#include "base/status.h"

/* In place, up to the buffer's maximum; files that were joined by cat are joined. What is not packed stays as it is.
 * UNSUPPORTED: it is zip, xz, Parquet or the like, and the error says how to unpack it. */
MUST_CHECK enum status gzip_unpack(struct buf *data, struct error *error);

#endif
