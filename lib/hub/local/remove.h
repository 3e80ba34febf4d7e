/* hub/local/remove: takes a model off this disk.
 *
 * Of a repository everything goes, or only the GGUF, file or revision that the name says. The cache is shared: a blob goes
 * with the last link to it, and nothing else of other models is touched. */
#ifndef SHOAL_HUB_LOCAL_REMOVE_H
#define SHOAL_HUB_LOCAL_REMOVE_H

#include <stdint.h>

#include "base/status.h"
#include "hub/name.h"
#include "hub/settings.h"

/* *bytes: what the disk has back. NOT_FOUND: nothing of it is here. */
MUST_CHECK enum status hub_remove(const struct hub_settings *settings, const struct hub_name *name, uint64_t *bytes,
                                  struct error *error);

#endif
