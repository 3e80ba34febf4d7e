/* cli/up/replaced: whether a coordinator of `shoal up` has been replaced by another one, as far as the programs of the cluster have
 * heard: they keep files of who the coordinators are (proto/directory.h). Reads them. */
#ifndef SHOAL_CLI_UP_REPLACED_H
#define SHOAL_CLI_UP_REPLACED_H

#include <stdbool.h>

#include "proto/directory.h"

/* Takes what the folder's own coordinators and agents have heard, where it is newer. */
void replaced_read_known(const char *dir, const uint8_t cluster_id[16], struct directory *newest);
/* `name`: c1. False where nobody knows. */
bool replaced_coordinator(const char *dir, const char *name);

#endif
