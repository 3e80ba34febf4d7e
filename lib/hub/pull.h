/* hub/pull: a model by its name: found among what is here, or fetched.
 *
 * Repositories go to the cache that Hugging Face's client keeps (hub/cache), files from plain addresses below shoal's own
 * folder. A file appears there whole or not at all, and what an interruption left is gone on with. */
#ifndef SHOAL_HUB_PULL_H
#define SHOAL_HUB_PULL_H

#include "base/status.h"
#include "hub/fetch.h"
#include "hub/name.h"
#include "hub/settings.h"

/* Without the network. NOT_FOUND: not all of it is here. *path is the caller's: mem_free. */
MUST_CHECK enum status hub_pull_find(const struct hub_settings *settings, const struct hub_name *name, char **path,
                                     struct error *error);
/* Fetches what is missing or has changed. Without a network, what is here does, and the watch hears so. */
MUST_CHECK enum status hub_pull(const struct hub_settings *settings, const struct hub_name *name,
                                const struct hub_watch *watch, char **path, struct error *error);

#endif
