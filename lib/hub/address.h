/* hub/address: GGUF files from plain https:// addresses, kept in shoal's own folder as HOST/PATH.
 *
 * A split file comes with all its parts. No digest is known for them; their size, their ETag and their first bytes must do.
 * What is here is not asked for again: `shoal rm` makes room for a newer one. */
#ifndef SHOAL_HUB_ADDRESS_H
#define SHOAL_HUB_ADDRESS_H

#include <stdint.h>

#include "base/status.h"
#include "hub/fetch.h"
#include "hub/settings.h"

#define HUB_PARTIAL ".shoal-partial"

/* NOT_FOUND: a part is missing. *path: mem_free. */
MUST_CHECK enum status hub_address_find(const struct hub_settings *settings, const char *address, char **path);
MUST_CHECK enum status hub_address_pull(const struct hub_settings *settings, const char *address,
                                        const struct hub_watch *watch, struct hub_http *http, char **path,
                                        struct error *error);
enum { HUB_SPARE_BYTES = 64 << 20 }; /* that a user's disk keeps */
/* FULL: the disk below `folder`, which may not be there yet, would keep less than `spare` with so many more bytes. */
MUST_CHECK enum status hub_address_room(const char *folder, uint64_t bytes, uint64_t spare, struct error *error);

#endif
