/* hub/local/origin: where a model on this disk came from, told by where `shoal pull` and Hugging Face's client put it. Pure. */
#ifndef SHOAL_HUB_LOCAL_ORIGIN_H
#define SHOAL_HUB_LOCAL_ORIGIN_H

#include "hub/settings.h"

/* The address below which others find the same files: of the folder that `path` is or, of a .gguf, lies in. mem_free; NULL: it
 * was not fetched, or nobody can tell. */
char *hub_origin_of(const struct hub_settings *settings, const char *path);

#endif
