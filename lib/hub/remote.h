/* hub/remote: the path of a model that nodes fetch by themselves. It names the source and its revision, and no host's
 * endpoint or folder, so it means the same everywhere:
 *
 *   hf://OWNER/NAME/resolve/[BRANCH=]COMMIT[/PATH]
 *   s3://BUCKET@REVISION/KEY
 *   https://HOST/FILE.gguf
 *
 * Pure. */
#ifndef SHOAL_HUB_REMOTE_H
#define SHOAL_HUB_REMOTE_H

#include "base/buf.h"
#include "hub/settings.h"

#define HUB_HF "hf://"

enum { HUB_REMOTE_BYTES_MAX = 1024 };

bool hub_is_remote(const char *path);
/* Whether `path` is what the name `said` has stood for at some time. */
bool hub_remote_matches(const char *path, const char *said);
/* Appends what hub/http takes on this host for such a folder. DENIED: the host's settings rule the hub out. */
MUST_CHECK enum status hub_remote_url(const struct hub_settings *settings, const char *folder, struct buf *out,
                                      struct error *error);
MUST_CHECK enum status hub_remote_check_hub(const struct hub_settings *settings, struct error *error);

#endif
