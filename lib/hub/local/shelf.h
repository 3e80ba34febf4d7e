/* hub/local/shelf: the models that are on this disk, by the names under which they are found again.
 *
 * Shows what Hugging Face's cache has of models that shoal can read, whoever fetched them, and shoal's own folder. */
#ifndef SHOAL_HUB_LOCAL_SHELF_H
#define SHOAL_HUB_LOCAL_SHELF_H

#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "hub/name.h"
#include "hub/settings.h"

struct hub_item {
    char *name; /* as `shoal run` takes it */
    char *path;
    char family[48], type[HUB_TAG_MAX]; /* "": unsaid */
    uint64_t bytes;
    int64_t used_s; /* since 1970 */
};

struct hub_shelf {
    struct hub_item *list; /* the last used first */
    size_t count, room;
};

void hub_shelf_read(const struct hub_settings *settings, struct hub_shelf *out);
void hub_shelf_free(struct hub_shelf *shelf);

#endif
