/* cli/cluster/key_file: a program's key file, made where it is missing. */
#ifndef SHOAL_CLI_CLUSTER_KEY_FILE_H
#define SHOAL_CLI_CLUSTER_KEY_FILE_H

#include <stdbool.h>

#include "net/bus/identity.h"

/* The pair that the file has, or a new one in a new file (*is_made). name: NULL: the file must be there. EXISTS: it is
 * somebody else's. After crypto_init. */
MUST_CHECK enum status key_file_take(const char *path, const char *name, struct identity *out, bool *is_made,
                                     struct error *error);

#endif
