/* base/os/file_name: the name of a tenant, or the like, as one component of a path. Pure. */
#ifndef SHOAL_BASE_OS_FILE_NAME_H
#define SHOAL_BASE_OS_FILE_NAME_H

#include "base/bytes.h"

enum { FILE_NAME_BYTES = 256 };

/* Slashes, commas and the dots of "." and ".." become a comma and two hex digits: "team,2Feu". Valid names have no commas, so all
 * that can be a file's name stay as they are. Different names of up to 84 bytes stay different. Returns `out`. */
const char *file_name_of(struct bytes name, char out[FILE_NAME_BYTES]);

#endif
